//! The one way from the arguments of a command to text for people: SLOWLOG, MONITOR, the cluster's history, and what shows these.

use engine::{Args, Spec};

/// The arguments, with passwords replaced. Commands declare which these are.
pub fn redacted<'a>(spec: &'a Spec, args: Args<'a>) -> impl Iterator<Item = &'a [u8]> {
    let shown = move |index| if is_secret(spec, args, index) { b"(redacted)" } else { args[index] };
    (0..args.len()).map(shown)
}

/// Whether logs must not show an argument.
pub fn is_secret(spec: &Spec, args: Args, index: usize) -> bool {
    spec.command.is_secret.is_some_and(|is| is(args, index))
}

/// For the declaration of a command whose arguments from `first` on are another command, as those of ACL DRYRUN.
pub fn is_in_command(args: Args, first: usize, index: usize) -> bool {
    proto::secrets::is_in_command(args, first, index)
}

#[cfg(test)]
mod tests;
