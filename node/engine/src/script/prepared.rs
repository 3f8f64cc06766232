//! Libraries are compiled before their command takes the exclusive global lock. Under the lock the result only takes the place of the
//! old libraries. If those have changed in between, it is worked out again.

use super::library::LibrarySet;
use crate::{Args, Error, ExecContext};
use std::sync::Arc;

/// What a command makes of the libraries, and the name of the one that it has added, if that is its reply.
pub(crate) type Changed = Result<(LibrarySet, Option<String>), Error>;
pub(crate) type Change = fn(&LibrarySet, Args) -> Changed;

/// The result of a command that has not run yet.
pub(super) struct Prepared {
    args: Vec<Vec<u8>>,
    before: Arc<LibrarySet>,
    result: Changed,
}

/// Works out what a command will do. Nothing changes.
pub(crate) fn prepare(context: &mut ExecContext, args: Args, change: Change) {
    context.local.scripts.prepared = Some(take_or_make(context, args, change));
}

/// Carries a command out, under the exclusive global lock. Nothing is changed on an error.
pub(crate) fn apply(context: &mut ExecContext, args: Args, change: Change) -> Result<Option<String>, Error> {
    let (after, name) = take_or_make(context, args, change).result?;
    context.engine.scripts.libraries.replace(after);
    Ok(name)
}

fn take_or_make(context: &mut ExecContext, args: Args, change: Change) -> Prepared {
    let before = context.engine.scripts.libraries.of_data();
    match context.local.scripts.prepared.take() {
        Some(known) if Arc::ptr_eq(&known.before, &before) && known.args == args => known,
        _ => Prepared {
            args: args.iter().map(|arg| arg.to_vec()).collect(),
            result: change(&before, args),
            before,
        },
    }
}

#[cfg(test)]
mod tests {
    use crate::Outcome;
    use crate::testing::Runner;

    fn library(name: &str, function: &str) -> String {
        format!("#!lua name={name}\nredis.register_function('{function}', function() return 1 end)")
    }

    fn prepare(r: &mut Runner, text: &str) {
        assert!(matches!(r.first_attempt(&[b"FUNCTION", b"LOAD", text.as_bytes()]), Outcome::NeedsGate));
    }

    fn load(r: &mut Runner, text: &str) -> String {
        r.run_args(&[b"FUNCTION", b"LOAD", text.as_bytes()])
    }

    #[test]
    fn a_library_is_compiled_once_before_the_global_lock() {
        let (mut r, text) = (Runner::default(), library("a", "f"));
        prepare(&mut r, &text);
        let prepared = r.local.scripts.prepared.as_ref().expect("it was compiled");
        let compiled = prepared.result.as_ref().unwrap().0.libraries["a"].clone();
        assert_eq!(r.run("FUNCTION LIST"), "*0\r\n");
        assert_eq!(load(&mut r, &text), "$1\r\na\r\n");
        assert!(r.engine.scripts.libraries.set().has(&compiled));
    }

    #[test]
    fn what_others_did_meanwhile_counts() {
        let mut r = Runner::default();
        prepare(&mut r, &library("a", "f"));
        r.engine.scripts.libraries.load(library("b", "f").as_bytes(), false).unwrap();
        assert_eq!(load(&mut r, &library("a", "f")), "-ERR Function f already exists\r\n");
        prepare(&mut r, &library("c", "g"));
        assert_eq!(load(&mut r, &library("d", "h")), "$1\r\nd\r\n");
        assert!(r.engine.scripts.libraries.set().libraries.keys().eq(["b", "d"]));
    }
}
