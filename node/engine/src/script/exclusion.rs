//! What a script takes before its slots, so that it gets all it asks for once it has written. See the head of [`super`].

use super::reach::{Bounds, Reach};
use crate::execute::waiting::Wanted;
use crate::execute::{Outcome, admission};
use crate::{Error, ExecContext, Session};
use proto::Slot;
use storage::TokenHeld;

/// What is known of a script that is about to run.
pub(super) struct Script<'a> {
    pub bounds: Bounds,
    /// Its text or an earlier run has shown that it needs the exclusive global lock.
    pub needs_gate: bool,
    /// Of its declared keys.
    pub slots: &'a [Slot],
}

pub(super) enum Taken<'g> {
    Runs(Option<TokenHeld<'g>>),
    /// It runs, and takes the token when it needs it.
    TakesTokenLater,
    /// It has to come again, in this way.
    Not(Outcome),
}

/// `Err`: it would have to wait for a slow script.
#[inline]
pub(super) fn take<'g>(
    context: &ExecContext<'g>,
    session: &mut Session,
    script: &Script,
) -> Result<Taken<'g>, Error> {
    let reach = match script.bounds {
        Bounds { is_linked: true, .. } if context.has_far_partners() => Reach::Everything,
        Bounds { may_act: false, .. } => Reach::Declared,
        Bounds { reach: Reach::AnyKey, .. } if is_confined(context, session, script.slots) => Reach::Declared,
        Bounds { reach, .. } => reach,
    };
    if reach == Reach::Declared && !script.needs_gate {
        return Ok(Taken::Runs(None));
    }
    if context.exclusive.is_some() {
        let waits = reach != Reach::Declared && may_meet_paused(context, session, script.slots);
        return Ok(if waits { Taken::Not(Outcome::again_later()) } else { Taken::Runs(None) });
    }
    let is_for_token = reach == Reach::AnyKey
        && !script.needs_gate
        && !context.status.is_replica
        && !session.is_primary_link;
    let keyspace = &context.engine.keyspace;
    if is_for_token && context.local.scripts.aside.is_some() {
        let is_far_off = keyspace.token().is_far_off();
        return Ok(if is_far_off { Taken::Not(Outcome::Elsewhere) } else { Taken::TakesTokenLater });
    }
    // A worker begins no such script that could not continue on another thread.
    if context.may_move && context.local.scripts.aside.is_none() {
        return Ok(Taken::Not(Outcome::Elsewhere));
    }
    // Only side threads reserve keys.
    if !is_for_token || !context.local.reserves_keys {
        return Ok(Taken::Not(Outcome::NeedsGate));
    }
    // Who closes the gate waits for one such script, and not for all that stand in line.
    match keyspace.token().take_soon().filter(|_| !keyspace.gate().is_closed()) {
        Some(token) => Ok(Taken::Runs(Some(token))),
        None if keyspace.token().is_barred() => Ok(Taken::Not(Outcome::again_later())),
        None => Wanted::by_script(script.slots, true).wait_for(context, session, None).map(Taken::Not),
    }
}

/// In a cluster a script is refused the keys of other slots than those that it has, unless its client sees one shard as one server.
fn is_confined(context: &ExecContext, session: &Session, slots: &[Slot]) -> bool {
    !admission::is_one_server(context, session) && !session.is_primary_link && !slots.is_empty()
}

/// Whether a script under the exclusive global lock may come to a slot that MIGRATE has paused. It has to wait before it begins.
/// `slots`: of its declared keys.
pub(crate) fn may_meet_paused(context: &ExecContext, session: &Session, slots: &[Slot]) -> bool {
    !session.is_primary_link
        && !is_confined(context, session, slots)
        && context.engine.keyspace.token().is_barred()
}

#[cfg(test)]
mod tests {
    use crate::testing::Runner;
    use crate::{Outcome, Session};
    use proto::Slot;
    use storage::Ownership;

    const ROAMS: &[u8] = b"redis.call('incr', KEYS[1]) return redis.call('incr', 'other')";
    const ROAMING: &[&[u8]] = &[b"EVAL", ROAMS, b"1", b"own"];
    const DECLARED: &[&[u8]] = &[b"EVAL", b"return redis.call('incr', KEYS[1])", b"1", b"own"];

    fn side_thread() -> Runner {
        let mut r = Runner::hot();
        r.local.reserves_keys = true;
        r
    }

    /// Runs [`ROAMING`] while the slot of its second key is held. `then` is called when it has written, and ends the holder.
    fn with_second_key_held(r: &mut Runner, then: impl FnOnce(&crate::script::Scripts) + Send) -> String {
        let (keyspace, scripts) = (r.engine.keyspace.clone(), r.engine.scripts.clone());
        let (is_held, is_known) = std::sync::mpsc::channel();
        std::thread::scope(|threads| {
            threads.spawn(move || {
                let _held = keyspace.lock(Slot::of_key(b"other")).unwrap();
                is_held.send(()).unwrap();
                while keyspace.len(0) == 0 {
                    std::thread::yield_now();
                }
                then(&scripts);
            });
            is_known.recv().unwrap();
            r.run_args(ROAMING)
        })
    }

    #[test]
    fn a_script_that_has_written_waits_for_a_slot() {
        let mut r = side_thread();
        let keyspace = r.engine.keyspace.clone();
        let reply = with_second_key_held(&mut r, |_| {
            // As long as several of its attempts.
            (0..5).for_each(|_| assert!(keyspace.token().take_soon().is_none()));
            assert!(keyspace.try_lock(Slot::of_key(b"own")).is_none());
        });
        assert_eq!((reply.as_str(), r.replayed()), (":1\r\n", vec!["incr own; incr other".to_string()]));
        assert!(keyspace.token().take_soon().is_some());
    }

    #[test]
    fn the_node_ends_a_script_that_waits() {
        let reply = with_second_key_held(&mut side_thread(), |scripts| {
            scripts.control.stop(proto::Mono(u64::MAX), 0);
            while scripts.control.is_any() {
                std::thread::yield_now();
            }
        });
        assert!(reply.starts_with("-ERR Script ended by the node"), "{reply}");
    }

    #[test]
    fn a_script_that_has_not_written_gives_way() {
        let mut r = side_thread();
        let keyspace = r.engine.keyspace.clone();
        let _held = keyspace.lock(Slot::of_key(b"other")).unwrap();
        assert!(matches!(
            r.first_attempt(&[b"EVAL", b"redis.call('incr', 'other')", b"0"]),
            Outcome::Busy(_)
        ));
        assert!(keyspace.token().take_soon().is_some());
    }

    #[test]
    fn only_scripts_that_may_write_and_use_other_keys_need_the_token() {
        let mut r = side_thread();
        let keyspace = r.engine.keyspace.clone();
        let _token = keyspace.token().take_soon().unwrap();
        assert!(matches!(r.first_attempt(ROAMING), Outcome::Busy(_)));
        assert!(matches!(r.first_attempt(DECLARED), Outcome::Done));
        assert!(matches!(r.first_attempt(&[b"EVAL", b"redis.call('get', 'other')", b"0"]), Outcome::Done));
        assert_eq!(r.replayed(), ["incr own"]);
    }

    #[test]
    fn no_worker_and_no_replica_waits_for_a_slot() {
        let mut r = Runner::hot();
        r.local.reserves_keys = false;
        assert!(matches!(r.first_attempt(ROAMING), Outcome::NeedsGate));
        r.may_move = true;
        assert!(matches!(r.first_attempt(ROAMING), Outcome::Elsewhere));
        assert!(matches!(r.first_attempt(DECLARED), Outcome::Done));
        let mut r = side_thread();
        (r.status.is_replica, r.status.is_link_up, r.settings.replica_read_only) = (true, true, false);
        assert!(matches!(r.first_attempt(ROAMING), Outcome::NeedsGate));
    }

    #[test]
    fn a_script_does_not_begin_while_it_may_meet_keys_that_migrate() {
        for mut r in [side_thread(), Runner::hot()] {
            let keyspace = r.engine.keyspace.clone();
            assert!(keyspace.token().bar());
            keyspace.lock_wait(Slot::of_key(b"other")).state_mut().ownership = Ownership::Paused;
            assert!(matches!(r.answer(ROAMING).0, Outcome::Busy(_)));
            assert!(matches!(r.answer(&[b"EVAL", b"redis.call('get', 'other')", b"0"]).0, Outcome::Busy(_)));
            r.run("MULTI");
            r.run_args(ROAMING);
            assert!(matches!(r.answer(&[b"EXEC"]).0, Outcome::Busy(_)));
            assert_eq!(r.run_as(&mut Session::new(2), "EXISTS own"), ":0\r\n");
            keyspace.lock_wait(Slot::of_key(b"other")).state_mut().ownership = Ownership::Serving;
            keyspace.token().unbar();
            assert_eq!(r.run("EXEC"), "*1\r\n:1\r\n");
        }
    }

    #[test]
    fn sort_without_patterns_needs_only_its_keys() {
        let mut r = Runner::hot();
        r.run("RPUSH l 2 1");
        let script = b"redis.call(ARGV[1], KEYS[1], 3) return redis.call(ARGV[2], KEYS[1])";
        assert!(matches!(r.first_attempt(&[b"EVAL", script, b"1", b"l", b"RPUSH", b"SORT"]), Outcome::Done));
    }
}
