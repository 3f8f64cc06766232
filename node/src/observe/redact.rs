//! The one way from the arguments of a command to text for people: SLOWLOG, MONITOR, the cluster's history, and what shows these.

use engine::{Args, Spec};

/// The arguments, with passwords replaced. Commands declare which these are.
pub fn redacted<'a>(spec: &'a Spec, args: Args<'a>) -> impl Iterator<Item = &'a [u8]> {
    let is_secret = move |index| spec.command.is_secret.is_some_and(|is| is(args, index));
    args.iter().enumerate().map(move |(index, arg)| if is_secret(index) { b"(redacted)" } else { *arg })
}

/// For the declaration of a command whose arguments from `first` on are another command, as those of ACL DRYRUN.
pub fn is_in_command(args: Args, first: usize, index: usize) -> bool {
    const WITH_SECRETS: [&[u8]; 7] =
        [b"auth", b"hello", b"migrate", b"config", b"acl", b"sentinel", b"command"];
    index > first && WITH_SECRETS.iter().any(|name| args[first].eq_ignore_ascii_case(name))
}

#[cfg(test)]
mod tests;
