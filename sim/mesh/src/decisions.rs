//! A model of one transaction over several shards with `durability in-sync`: the rules X1 to X7 of `docs/protocol.md`.
//!
//! It is small, so it draws nothing: it tries every order of steps, with failures of the router, of links and of primaries at every point.
//! A shard is a stream of records, of which its replica has a prefix. What shards conclude from each other's answers is the node's own
//! code, [`proto::decision`].

use proto::decision::{Fate, Known};
use std::collections::{BTreeSet, VecDeque};

/// The first shard decides.
const DECIDER: usize = 0;

/// A rule that the model lacks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Lack {
    /// EXEC commits although the transaction was not open all the time.
    X1,
    /// PREPARE is answered before the replica has the record.
    X2,
    /// So is the EXEC that commits.
    X3,
    /// A record holds no slots.
    X4,
    /// OUTCOME is answered before the replica knows as much.
    X5Replicas,
    /// A former primary answers OUTCOME.
    X5Lease,
    /// A part is dropped while the transaction is open.
    X6,
    /// The decision is forgotten without asking.
    X7,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Record {
    Prepared,
    /// With the part of the deciding shard.
    Committed,
    /// The part has run, and is done.
    Ran,
    /// The part is dropped, or the decision is forgotten.
    Forgotten,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Request {
    Prepare,
    Commit,
    Run,
    Forget,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
struct Shard {
    stream: Vec<Record>,
    /// Records that the replica has.
    copied: usize,
    /// The router's connection has not ended here. It holds the slots.
    is_open: bool,
    /// On its way from the router. It may arrive after the router has given up.
    request: Option<Request>,
    /// The reply to the router leaves when the replica has so many records.
    reply_at: Option<usize>,
    /// The reply to its question about the decision: the fate, and the records that the deciding shard's replica must have first.
    answer: Option<(bool, usize)>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Router {
    Preparing,
    Committing,
    Running,
    /// Its client has the reply.
    Answered,
    Gone,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct State {
    shards: Vec<Shard>,
    router: Router,
    /// The stream of the deciding shard's last primary, which may still be running.
    former: Option<Vec<Record>>,
    failures_left: u8,
}

fn known_from(stream: &[Record]) -> Known {
    match stream.last() {
        Some(Record::Prepared) => Known::Prepared,
        Some(Record::Committed) => Known::Committed,
        _ => Known::Nothing,
    }
}

impl Shard {
    fn known(&self) -> Known {
        if self.is_open { Known::Open } else { known_from(&self.stream) }
    }
    fn is_copied(&self) -> bool {
        self.copied == self.stream.len()
    }
    fn runs(&self) -> usize {
        self.stream.iter().filter(|record| matches!(record, Record::Committed | Record::Ran)).count()
    }
}

struct Model {
    lack: Option<Lack>,
}

impl Model {
    /// Returns the number of states. `Err`: what is wrong, and the shortest way there.
    fn explore(&self, shards: usize, failures: u8) -> Result<usize, String> {
        // All shards hold their slots. A failure before that leaves nothing behind.
        let held = |at| Shard {
            is_open: true,
            request: (at != DECIDER).then_some(Request::Prepare),
            ..Shard::default()
        };
        let first = State {
            shards: (0..shards).map(held).collect(),
            router: Router::Preparing,
            former: None,
            failures_left: failures,
        };
        let (mut seen, mut queue) =
            (BTreeSet::from([first.clone()]), VecDeque::from([(first, String::new())]));
        while let Some((state, way)) = queue.pop_front() {
            let steps = self.steps(&state);
            if let Err(wrong) = self.check(&state, steps.is_empty()) {
                return Err(format!("{wrong}:{way} {state:?}"));
            }
            for (name, next) in steps.into_iter().chain(self.failures(&state)) {
                if seen.insert(next.clone()) {
                    queue.push_back((next, format!("{way} {name};")));
                }
            }
        }
        Ok(seen.len())
    }

    fn lacks(&self, rule: Lack) -> bool {
        self.lack == Some(rule)
    }

    /// `is_end`: nothing more happens without a failure.
    fn check(&self, state: &State, is_end: bool) -> Result<(), &'static str> {
        let decider = &state.shards[DECIDER];
        let is_decided = decider.stream[..decider.copied].contains(&Record::Committed);
        let holds =
            |shard: &Shard| shard.is_open || shard.known() == Known::Prepared && !self.lacks(Lack::X4);
        if is_decided && state.shards.iter().any(|shard| shard.runs() == 0 && !holds(shard)) {
            return Err("a client sees half of the transaction");
        }
        if state.shards.iter().any(|shard| shard.runs() > 1) {
            return Err("a part has run twice");
        }
        if is_end && state.shards.iter().any(|shard| shard.runs() != decider.runs()) {
            return Err("the transaction stays half done");
        }
        if is_end && state.router == Router::Answered && decider.runs() == 0 {
            return Err("an acknowledged transaction is lost");
        }
        if is_end && state.shards.iter().any(|shard| shard.known() != Known::Nothing) {
            return Err("a record stays for ever");
        }
        Ok(())
    }

    /// All that may happen next without a failure.
    fn steps(&self, state: &State) -> Vec<(String, State)> {
        let mut steps =
            Vec::from_iter(self.router_goes_on(state).map(|next| ("the router goes on".into(), next)));
        for at in 0..state.shards.len() {
            let of_shard = [
                ("copies", copy(state, at)),
                ("takes a request", self.take_request(state, at)),
                ("closes", close(state, at)),
                ("asks", self.ask(state, at, state.shards[DECIDER].known())),
                ("hears", self.hear(state, at)),
                ("forgets", self.forget(state, at)),
            ];
            steps.extend(
                of_shard.into_iter().filter_map(|(name, next)| Some((format!("{at} {name}"), next?))),
            );
            if let Some(former) = state.former.as_ref().filter(|_| self.lacks(Lack::X5Lease)) {
                steps.extend(
                    self.ask(state, at, known_from(former))
                        .map(|next| (format!("{at} asks the former"), next)),
                );
            }
        }
        steps
    }

    fn router_goes_on(&self, state: &State) -> Option<State> {
        let (decider, others) = (DECIDER..DECIDER + 1, DECIDER + 1..state.shards.len());
        let (asked, router, to, request) = match state.router {
            Router::Preparing => (others, Router::Committing, decider, Request::Commit),
            Router::Committing => (decider, Router::Running, others, Request::Run),
            Router::Running => (others, Router::Answered, decider, Request::Forget),
            Router::Answered | Router::Gone => return None,
        };
        let shards = &state.shards[asked.clone()];
        if shards.iter().any(|shard| shard.request.is_none() && shard.reply_at.is_none()) {
            // A refusal, or a connection that has ended.
            return Some(State { router: Router::Gone, ..state.clone() });
        }
        shards.iter().all(|shard| shard.reply_at.is_some_and(|at| shard.copied >= at)).then_some(())?;
        let mut next = State { router, ..state.clone() };
        next.shards[asked].iter_mut().for_each(|shard| shard.reply_at = None);
        next.shards[to].iter_mut().for_each(|shard| shard.request = Some(request));
        Some(next)
    }

    fn take_request(&self, state: &State, at: usize) -> Option<State> {
        let mut next = state.clone();
        let shard = &mut next.shards[at];
        let (record, waits) = match shard.request.take()? {
            Request::Prepare if shard.is_open => (Record::Prepared, !self.lacks(Lack::X2)),
            Request::Commit if shard.is_open || self.lacks(Lack::X1) => {
                (Record::Committed, !self.lacks(Lack::X3))
            }
            Request::Run if shard.is_open => (Record::Ran, true),
            Request::Forget if shard.known() == Known::Committed => (Record::Forgotten, false),
            _ => return Some(next),
        };
        shard.stream.push(record);
        shard.is_open &= record == Record::Prepared;
        shard.reply_at = Some(if waits { shard.stream.len() } else { 0 });
        Some(next)
    }

    /// A shard with a part and no router asks the deciding one, which knows this.
    fn ask(&self, state: &State, at: usize, known: Known) -> Option<State> {
        let shard = &state.shards[at];
        (shard.known() == Known::Prepared && shard.answer.is_none()).then_some(())?;
        let fate = known.fate_of_part().or(self.lacks(Lack::X6).then_some(Fate::Drop))?;
        let needed = if self.lacks(Lack::X5Replicas) { 0 } else { state.shards[DECIDER].stream.len() };
        let mut next = state.clone();
        next.shards[at].answer = Some((fate == Fate::Run, needed));
        Some(next)
    }

    fn hear(&self, state: &State, at: usize) -> Option<State> {
        let mut next = state.clone();
        let (runs, _) =
            next.shards[at].answer.take().filter(|(_, needed)| state.shards[DECIDER].copied >= *needed)?;
        next.shards[at].stream.push(if runs { Record::Ran } else { Record::Forgotten });
        Some(next)
    }

    /// The deciding shard asks the others. What they answer once their replicas know it stays true, so one step does for all.
    fn forget(&self, state: &State, at: usize) -> Option<State> {
        let is_over = |shard: &Shard| !shard.known().needs_decision() && shard.is_copied();
        let may_forget = state.shards[DECIDER + 1..].iter().all(is_over) || self.lacks(Lack::X7);
        (state.shards[at].known() == Known::Committed && may_forget).then_some(())?;
        let mut next = state.clone();
        next.shards[at].stream.push(Record::Forgotten);
        Some(next)
    }

    fn failures(&self, state: &State) -> Vec<(String, State)> {
        let Some(failures_left) = state.failures_left.checked_sub(1) else { return Vec::new() };
        let state = State { failures_left, ..state.clone() };
        let router = if state.router == Router::Answered { Router::Answered } else { Router::Gone };
        let mut failures = vec![("the router fails".into(), State { router, ..state.clone() })];
        for at in 0..state.shards.len() {
            // The router does not know yet.
            let mut next = state.clone();
            next.shards[at].is_open = false;
            failures.push((format!("{at} ends its hold"), next.clone()));
            let shard = &state.shards[at];
            let has_left = shard.reply_at.filter(|at| shard.copied >= *at);
            let stream = shard.stream[..shard.copied].to_vec();
            next.shards[at] = Shard {
                stream,
                copied: shard.copied,
                reply_at: has_left,
                request: shard.request,
                ..Shard::default()
            };
            if at == DECIDER {
                next.former = Some(shard.stream.clone());
                // Answers that still waited for the replica never leave.
                next.shards
                    .iter_mut()
                    .for_each(|other| _ = other.answer.take_if(|(_, needed)| *needed > shard.copied));
            }
            failures.push((format!("{at} fails over"), next));
        }
        failures
    }
}

fn copy(state: &State, at: usize) -> Option<State> {
    let mut next = (!state.shards[at].is_copied()).then(|| state.clone())?;
    next.shards[at].copied += 1;
    Some(next)
}

/// The shard notices that the router is gone.
fn close(state: &State, at: usize) -> Option<State> {
    let mut next = (state.router == Router::Gone && state.shards[at].is_open).then(|| state.clone())?;
    next.shards[at].is_open = false;
    Some(next)
}

#[test]
fn a_transaction_is_whole_or_absent_in_every_order_of_steps_and_failures() {
    for (shards, failures, states_min) in [(2, 3, 500), (3, 3, 2000)] {
        let states = Model { lack: None }.explore(shards, failures).unwrap_or_else(|wrong| panic!("{wrong}"));
        println!("{shards} shards, {failures} failures: {states} states");
        assert!(states > states_min, "{states}");
    }
}

#[test]
fn each_rule_that_is_taken_out_is_missed() {
    use Lack::*;
    for lack in [X1, X2, X3, X4, X5Replicas, X5Lease, X6, X7] {
        let found = Model { lack: Some(lack) }.explore(2, 2);
        println!("{lack:?}: {found:?}");
        assert!(found.is_err_and(|wrong| wrong.contains("half")), "{lack:?}");
    }
}
