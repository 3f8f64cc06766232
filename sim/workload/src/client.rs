//! The clients: each draws steps, sends them, and holds the replies and the values against the model.

use crate::commands::ASIDE;
use crate::link::Links;
use crate::model::{CLOCK_MS, Dumped, State};
use crate::route::{Outcome, Route, code_of, error_of, is_missing_function};
use crate::shapes::Sizes;
use crate::step::{Freedom, Step, Steps, Wait, Wrap, preparations};
use crate::words::WAIT_MS;
use crate::{Workload, command, short, text_of};
use gossip::rng::Rng;
use proto::Slot;
use proto::resp::{Value, encode_command};
use std::time::Duration;
use storage::Kind;
use tokio::time::sleep;

/// What the servers need for the clients. A user with any limit is judged command by command, also by the owners of its keys.
pub const DIRECTIVES: &str = "--user member on >secret ~* &* +@all -shutdown";

/// What a client does, and how it reaches the servers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Role {
    /// It uses `router-port`.
    pub is_routed: bool,
    /// It sends blocking commands, and serves them from a second connection.
    pub is_waiting: bool,
}

/// Runs a client for ever. `number`: no other client of the run has it.
pub async fn run(workload: &Workload, number: usize, role: Role) {
    let setup = &workload.setup;
    let freedom = Freedom {
        mixes_slots: role.is_routed || !setup.is_cluster,
        leaves_keys_undeclared: !setup.moves_keys,
        is_single_server: !setup.is_cluster,
        is_in_region: !workload.others.is_empty(),
    };
    let sizes = Sizes { scale: setup.scale, bytes_max: setup.bytes_max };
    let mut steps = Steps::new(setup.seed, number, sizes, freedom, &workload.model.borrow());
    let mut rng = Rng::new(setup.seed ^ (0xC11E << number));
    let [mut client, mut waiter] = [(); 2].map(|()| Client::new(workload, number, role, rng.draw()));
    waiter.route.links.patience += Duration::from_millis(WAIT_MS);
    loop {
        // A slow copy takes longer with each key, and clients add keys meanwhile. So late in a run they rest more.
        const BRISK_STEPS: u64 = 10_000;
        sleep(if workload.counts().acknowledged < BRISK_STEPS { setup.pause } else { setup.pause * 200 })
            .await;
        if workload.is_paused.get() || workload.has_failed() {
            sleep(Duration::from_millis(10)).await;
            continue;
        }
        workload.busy.update(|busy| busy + 1);
        if let Some(parting) = workload.parting.get().filter(|_| role.is_waiting && role.is_routed) {
            let wait = steps.next_wait_across(parting, &mut workload.model.borrow_mut(), workload.now_ms());
            serve_waiter(&mut client, &mut waiter, wait, Duration::from_millis(rng.between(5, 40))).await;
        } else if role.is_waiting {
            let wait = steps.next_wait(&mut workload.model.borrow_mut(), workload.now_ms());
            let delay = Duration::from_millis(rng.below(WAIT_MS / 5));
            serve_waiter(&mut client, &mut waiter, wait, delay).await;
        } else {
            let step = steps.next(&mut workload.model.borrow_mut(), workload.now_ms());
            client.take(&step).await;
        }
        workload.busy.update(|busy| busy - 1);
    }
}

/// Sends the commands of [`ASIDE`] to any node, for ever.
pub async fn run_aside(workload: &Workload) {
    let (setup, lines) = (&workload.setup, Vec::from_iter(ASIDE.lines()));
    let (mut links, mut rng) = (Links::new(workload), Rng::new(setup.seed ^ 0xA51D));
    loop {
        sleep(Duration::from_millis(40)).await;
        if !workload.is_paused.get() {
            let node = setup.nodes[rng.below(setup.nodes.len() as u64) as usize];
            let to = node.router.filter(|_| rng.chance(500)).unwrap_or(node.address);
            let line = lines[rng.below(lines.len() as u64) as usize];
            workload.note(&format!("{to}: {line}"));
            links.call(to, command(line)).await;
        }
    }
}

/// One connection waits for a key, and another fills the key after `delay`.
async fn serve_waiter(client: &mut Client<'_>, waiter: &mut Client<'_>, wait: Wait, delay: Duration) {
    if let Some(before) = &wait.before
        && !client.take(before).await
    {
        return;
    }
    let push = async {
        sleep(delay).await;
        client.send(&wait.push).await
    };
    let (waited, pushed) = tokio::join!(waiter.send(&wait.waiter), push);
    let has_timed_out = matches!(&waited.outcome, Outcome::Ran(_, replies) if replies[0] == Value::Null);
    if matches!(waited.outcome, Outcome::Unknown) || !client.apply(&wait.push, &pushed) {
        return client.doubt(&wait.waiter);
    }
    if has_timed_out && is_group_read(&wait.waiter) {
        return client.doubt(&wait.waiter);
    }
    if has_timed_out || waiter.apply(&wait.waiter, &waited) || matches!(waited.outcome, Outcome::Refused(..))
    {
        waiter.audit(&wait.waiter, &waited, false).await;
    }
}

/// Such a step makes its consumer even if it reads nothing.
fn is_group_read(step: &Step) -> bool {
    step.commands.iter().any(|command| command[0].eq_ignore_ascii_case(b"xreadgroup"))
}

/// A step that was sent, and what became of it.
struct Sent {
    outcome: Outcome,
    sent_ms: i64,
    /// When its keys and their fields were to expire before it ran, and the times that it names.
    deadlines: Vec<i64>,
    flushes: u64,
}

struct Client<'a> {
    workload: &'a Workload,
    number: usize,
    role: Role,
    is_resp3: bool,
    route: Route<'a>,
    rng: Rng,
}

impl<'a> Client<'a> {
    fn new(workload: &'a Workload, number: usize, role: Role, seed: u64) -> Client<'a> {
        let turn = workload.setup.seed % 4 + number as u64;
        let (is_resp3, is_member) = (turn % 2 == 1, turn % 4 >= 2);
        let mut route = Route::new(workload, role.is_routed, seed);
        let greeting = format!(
            "HELLO {}{}",
            if is_resp3 { 3 } else { 2 },
            if is_member { " AUTH member secret" } else { "" }
        );
        route.links.greeting = (is_resp3 || is_member).then(|| command(&greeting));
        Client { workload, number, role, is_resp3, route, rng: Rng::new(!seed) }
    }

    /// Sends a step and checks it. True: it has run, and the model has it.
    async fn take(&mut self, step: &Step) -> bool {
        let sent = self.send(step).await;
        if !self.apply(step, &sent) {
            return false;
        }
        let is_rewritten = self.is_rewritten(step);
        if is_rewritten || step.is_random || self.rng.chance(100) {
            self.audit(step, &sent, is_rewritten || step.is_random).await;
        }
        true
    }

    fn deadlines(&self, step: &Step) -> Vec<i64> {
        let model = self.workload.model.borrow();
        step.keys.iter().flat_map(|key| model.deadlines(key)).map(|(at, _)| at).collect()
    }

    async fn send(&mut self, step: &Step) -> Sent {
        let deadlines = [self.deadlines(step), step.deadlines.clone()].concat();
        let (sent_ms, flushes) = (self.workload.now_ms(), self.workload.flushes.get());
        let lines: Vec<String> = step.commands.iter().take(6).map(text_of).collect();
        self.workload.note(&format!("client-{} {:?} {}", self.number, step.wrap, lines.join("; ")));
        let slot = Slot::of_key(&step.keys[0]);
        // The router splits such a command, and some of the parts may have run.
        let is_split = self.role.is_routed && step.keys.iter().any(|key| Slot::of_key(key) != slot);
        let outcome = match self.route.send(slot, &step.encoded()).await {
            Outcome::Ran(at, _) if !self.route.is_promised(at).await => Outcome::Unknown,
            Outcome::Refused(_, error)
                if is_split
                    && step.wrap == Wrap::Plain
                    && !step.is_blocking
                    && code_of(&error) != "CROSSSLOT" =>
            {
                Outcome::Unknown
            }
            // It may have made its consumer, and waited, before it was refused.
            Outcome::Refused(..) if is_group_read(step) => Outcome::Unknown,
            Outcome::Refused(at, error) if code_of(&error) == "NOSCRIPT" || is_missing_function(&error) => {
                // If this fails, the next script is refused as well and tries again.
                drop(self.route.links.pipeline(at, &preparations()).await);
                Outcome::Refused(at, error)
            }
            outcome => outcome,
        };
        let told = match &outcome {
            Outcome::Ran(at, replies) => {
                format!("ran at {at}: {}", replies.last().and_then(error_of).unwrap_or("ok"))
            }
            other => format!("{other:?}"),
        };
        self.workload.note(&format!("client-{} {told}", self.number));
        Sent { outcome, sent_ms, deadlines, flushes }
    }

    fn doubt(&self, step: &Step) {
        let mut model = self.workload.model.borrow_mut();
        step.keys.iter().for_each(|key| model.doubt(key));
        self.workload.counts.borrow_mut().unknown += 1;
    }

    /// Whether a flush or one of these times of expiry may have come before the step or behind it. `slack_ms`: the server's times
    /// may be earlier by so much.
    fn is_ambiguous(&self, sent: &Sent, deadlines: &[i64], slack_ms: i64) -> bool {
        let workload = self.workload;
        let near =
            sent.sent_ms - CLOCK_MS - workload.drift_ms.get()..=workload.now_ms() + CLOCK_MS + slack_ms;
        sent.flushes % 2 == 1
            || sent.flushes != workload.flushes.get()
            || deadlines.iter().any(|at| near.contains(at))
    }

    /// Runs a step on the model if the server has run it, and compares the replies. False: it has not run, or nobody knows.
    fn apply(&self, step: &Step, sent: &Sent) -> bool {
        let workload = self.workload;
        let shown = match &sent.outcome {
            Outcome::Ran(_, replies) => replies.last().expect("each command has a reply"),
            Outcome::Refused(..) => {
                workload.counts.borrow_mut().refused += 1;
                return false;
            }
            Outcome::Unknown => {
                self.doubt(step);
                return false;
            }
        };
        // A slot move, an expiry or a change of the primary may break a WATCH.
        if step.wrap == (Wrap::Transaction { is_watched: true }) && *shown == Value::Null {
            return false;
        }
        let is_partial = lacks_room(shown) || is_ended_as_slow(shown, workload.now_ms() - sent.sent_ms);
        if self.is_ambiguous(sent, &sent.deadlines, 0) || is_partial {
            self.doubt(step);
            return false;
        }
        let expected = {
            let mut model = workload.model.borrow_mut();
            model.set_time(workload.now_ms());
            model.expire(sent.sent_ms - CLOCK_MS - workload.drift_ms.get());
            step.keys.iter().for_each(|key| model.note_use(key));
            model.runner.session.is_resp3 = self.is_resp3;
            let expected = step.run_on(&mut model);
            model.runner.session.is_resp3 = false;
            expected
        };
        if let Err(difference) = compare(step, shown, &expected) {
            workload.fail(format!("client-{}: {:?} {difference}", self.number, step.wrap));
        }
        workload.counts.borrow_mut().acknowledged += 1;
        true
    }

    /// Whether the step that the model has just run reaches replicas as other commands. Then its effect may depend on the clock.
    fn is_rewritten(&self, step: &Step) -> bool {
        let encoded = |command| {
            let mut bytes = Vec::new();
            encode_command::<Vec<u8>>(command, &mut bytes);
            bytes
        };
        let sent: Vec<Vec<u8>> = step.commands.iter().map(|command| encoded(command)).collect();
        self.workload.model.borrow_mut().take_replayed().iter().any(|replayed| !sent.contains(replayed))
    }

    /// Reads the keys of a step and compares them with the model's. `may_differ`: the server's clock or its random numbers have
    /// had a part in the step; the model then takes the server's outcome if that is a possible one.
    async fn audit(&mut self, step: &Step, sent: &Sent, may_differ: bool) {
        const KEYS_MAX: usize = 4;
        let workload = self.workload;
        let took_ms = workload.now_ms() - sent.sent_ms;
        let deadlines = self.deadlines(step);
        for key in step.keys.iter().take(if may_differ { usize::MAX } else { KEYS_MAX }) {
            let read = self.read(key).await;
            let slack_ms = if may_differ { took_ms + CLOCK_MS } else { 0 };
            let Some(dumped) = read.filter(|_| !self.is_ambiguous(sent, &deadlines, slack_ms)) else {
                return if may_differ {
                    self.doubt(step)
                };
            };
            let mut model = workload.model.borrow_mut();
            model.expire(sent.sent_ms - CLOCK_MS - workload.drift_ms.get());
            let shown = dumped.as_ref().and_then(|dumped| dumped.state(sent.sent_ms));
            let slack_ms = slack_ms + workload.drift_ms.get();
            match (model.state(key), shown, &dumped) {
                (None, None, _) => {}
                (Some(own), Some(shown), _) if own.matches(&shown, if may_differ { 0 } else { slack_ms }) => {
                }
                (Some(own), Some(shown), Some(dumped))
                    if may_differ && is_possible(step, &own, &shown, slack_ms) =>
                {
                    model.adopt(key, dumped);
                }
                (own, shown, _) => {
                    let (key, last) = (key.escape_ascii(), text_of(step.commands.last().expect("a command")));
                    workload.fail(format!("after {last}: {key} is {shown:?}, and should be {own:?}"));
                }
            }
        }
    }

    /// `None`: the key cannot be read now.
    async fn read(&mut self, key: &[u8]) -> Option<Option<Dumped>> {
        let commands = [vec![command("MULTI")], Dumped::commands(key).into(), vec![command("EXEC")]].concat();
        match self.route.send(Slot::of_key(key), &commands).await {
            Outcome::Ran(_, replies) => Dumped::of(replies.last()?.as_list()?).ok(),
            _ => None,
        }
    }
}

/// Whether a server with another clock and other random numbers could have made `shown` of a step that made `own`.
fn is_possible(step: &Step, own: &State, shown: &State, slack_ms: i64) -> bool {
    // The times at which fields expire are a part of a hash's digest. Trimming a stream by `~` depends on its blocks.
    let may_change = step.is_random || own.kind == Kind::Hash;
    let is_alike = own.kind == shown.kind && (own.elements == shown.elements || own.kind == Kind::Stream);
    own.expires_like(shown, slack_ms) && (own.digest == shown.digest || may_change && is_alike)
}

/// Whether a script was refused a write for the state of the server. As in Redis, it goes on with its other commands.
fn lacks_room(reply: &Value) -> bool {
    let mut errors = reply.as_list().unwrap_or_default().iter().filter_map(error_of);
    errors
        .any(|error| ["OOM", "MISCONF", "NOREPLICAS"].contains(&code_of(error)) || is_sketch_too_large(error))
}

/// A script that has written gets no OOM. But no sketch may be larger than `maxmemory`, which the round of eviction sets to one byte.
fn is_sketch_too_large(error: &str) -> bool {
    error.contains("Insufficient memory to create") || error.contains("T-Digest: allocation failed")
}

/// Whether the node has ended a script that held up a change of role. `docs/errors.md` allows that after 200 ms, which a
/// script can take on a busy machine.
fn is_ended_as_slow(reply: &Value, took_ms: i64) -> bool {
    took_ms >= 200 && error_of(reply).is_some_and(|error| error.starts_with("ERR Script ended by the node"))
}

/// Compares the server's reply to a step with the model's.
fn compare(step: &Step, shown: &Value, expected: &Value) -> Result<(), String> {
    let pairs: Vec<(&Value, &Value)> = match (shown, expected) {
        (Value::Array(shown), Value::Array(expected))
            if step.wrap != Wrap::Plain && shown.len() == expected.len() =>
        {
            shown.iter().zip(expected).collect()
        }
        _ => vec![(shown, expected)],
    };
    let is_whole = pairs.len() == step.commands.len();
    for (place, (shown, expected)) in pairs.into_iter().enumerate() {
        let is_same = match (error_of(shown), error_of(expected)) {
            // Of several faults on different shards a router names any. One error of RedisJSON begins with `Err`.
            (Some(shown), Some(expected)) => code_of(shown).eq_ignore_ascii_case(code_of(expected)),
            (None, None) if is_whole && step.is_unordered[place] => sorted(shown) == sorted(expected),
            // NaN differs from itself, but its text does not.
            (None, None) => {
                is_whole && !step.is_exact[place]
                    || shown == expected
                    || format!("{shown:?}") == format!("{expected:?}")
            }
            _ => false,
        };
        if !is_same {
            let (line, shown, expected) =
                (text_of(&step.commands[place]), reply_text(shown), reply_text(expected));
            return Err(format!("{line} answers {}, and should answer {}", short(shown), short(expected)));
        }
    }
    Ok(())
}

fn sorted(reply: &Value) -> Vec<Option<&[u8]>> {
    let mut items: Vec<_> = match reply {
        Value::Map(pairs) => {
            pairs.iter().flat_map(|(name, value)| [name, value]).map(Value::as_bytes).collect()
        }
        _ => reply.as_list().unwrap_or_default().iter().map(Value::as_bytes).collect(),
    };
    items.sort_unstable();
    items
}

fn reply_text(reply: &Value) -> String {
    match (reply.as_list(), reply.as_bytes()) {
        (Some(items), _) => {
            format!("[{}]", items.iter().take(50).map(reply_text).collect::<Vec<_>>().join(" "))
        }
        (_, Some(bytes)) => bytes[..bytes.len().min(60)].escape_ascii().to_string(),
        _ => format!("{reply:?}"),
    }
}
