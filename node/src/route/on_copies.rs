//! Whatever needs keys of several shards together (F11): a script, a function, a command such as LMOVE or SUNION, or a transaction with one
//! of these.
//!
//! The router holds the slots, copies the keys, and runs the commands on the copies. What they have written it sends to the owners, under
//! the same holds. Slots for which that is dear are moved to one shard ([`super::gather`]).
//!
//! Invariant: nothing of a run is seen unless its writes have been committed.

use super::answer::To;
use super::ask::{error_reply, hop};
use super::hold::target;
use super::holding::{EXEC, Holding, Offer, reply_of};
use super::join::elements;
use super::link::Link;
use super::scratch::Job;
use super::transaction::{Across, Stop};
use crate::env::Env;
use crate::worker::Worker;
use engine::Spec;
use engine::execute::lend::EVENT;
use engine::execute::on_copies::{Changes, Conditions, Dumped, Name, Verdict};
use engine::spec::{Handler, ScriptCommand, flag};
use futures_util::future::join_all;
use proto::resp::{Value, decode, encode_command};
use proto::{ClusterView, FeatureLevel, NodeId, ShardId, Slot};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use storage::meter::{self, Meter};

/// Bytes of one shard's values that are copied without asking whether their slots can move. Choice: some ten milliseconds.
pub(super) const SMALL_BYTES_MAX: usize = 16 << 20;
/// A shard's writes go with EXEC up to this size. Longer ones may meet a limit of the shard, so it takes them first.
const WITH_EXEC_BYTES_MAX: usize = 64 << 10;
/// Runs that may meet further keys one by one. After them their slots are copied whole, since a script may make new names each time.
const RUNS_BY_NAME: usize = 3;
/// Of a slot that is copied whole. Choice: some hundred milliseconds.
const SLOT_KEYS_MAX: usize = 65_536;
pub(super) const TOO_LARGE: &str =
    "CROSSSLOT The keys are of several shards, and too large to be copied: give them one tag";
const GATHERING: &[u8] = b"-TRYAGAIN The slots of the keys are being moved to one shard\r\n";

pub fn is_eval(spec: &Spec) -> bool {
    matches!(spec.command.run, Handler::Script(ScriptCommand::Eval { .. }))
}

/// Whether a command runs on copies if its keys are of several shards and it cannot be split.
pub fn runs_on_copies(spec: &Spec) -> bool {
    matches!(spec.command.run, Handler::Keys(_) | Handler::Script(_))
        && !spec.is_single_key
        && !spec.command.keys.is_empty()
}

/// What an owner has said of itself: see `CLUSTER HOP TERMS`.
struct Terms {
    now_ms: i64,
    events: u32,
    judges: bool,
    no_writes: Option<String>,
    is_full: bool,
}

impl Terms {
    fn read(reply: &[u8]) -> Option<Terms> {
        let (Value::Array(fields), _) = decode(reply).ok()?? else { return None };
        let [now_ms, events, judges, no_writes, no_room, ..] = &fields[..] else { return None };
        Some(Terms {
            now_ms: now_ms.as_int()?,
            events: events.as_int()?.try_into().ok()?,
            judges: judges.as_int()? != 0,
            no_writes: no_writes.as_text().map(String::from),
            is_full: no_room.as_text().is_some(),
        })
    }
}

/// The primaries of a run, in the order in which all routers hold them.
struct Owners<'v> {
    view: &'v ClusterView,
    nodes: Vec<NodeId>,
}

impl Owners<'_> {
    /// The place of the owner of a slot that is held.
    fn place_of(&self, slot: Slot) -> usize {
        let owner = self.view.owner(slot).map(|node| node.id);
        self.nodes.iter().position(|id| Some(*id) == owner).expect("only slots that are held are used")
    }

    fn split<'n>(&self, names: &'n BTreeSet<Name>) -> Vec<Vec<&'n Name>> {
        let mut by_owner = vec![Vec::new(); self.nodes.len()];
        names.iter().for_each(|name| by_owner[self.place_of(Slot::of_key(&name.1))].push(name));
        by_owner
    }
}

/// `CLUSTER HOP` with a database and an encoded command in each pair of arguments.
fn hop_with_commands<'c>(first: &[&[u8]], pairs: impl Iterator<Item = (Vec<u8>, &'c [u8])>) -> Vec<u8> {
    let pairs: Vec<(Vec<u8>, &[u8])> = pairs.collect();
    let rest = pairs.iter().flat_map(|(db, command)| [&db[..], command]);
    hop(&Vec::from_iter(first.iter().copied().chain(rest)))
}

pub(super) fn encoded(words: &[&[u8]]) -> Vec<u8> {
    let mut command = Vec::new();
    encode_command(words, &mut command);
    command
}

fn text(number: impl ToString) -> Vec<u8> {
    number.to_string().into_bytes()
}

/// Queues the commands that copy these keys.
fn read_command(names: &[&Name], bytes_max: usize) -> Vec<u8> {
    let commands = names
        .iter()
        .flat_map(|(db, key)| [&b"DUMP"[..], b"PEXPIRETIME"].map(|verb| (*db, encoded(&[verb, key]))));
    let commands: Vec<(u16, Vec<u8>)> = commands.collect();
    hop_with_commands(
        &[b"READ", &text(bytes_max)],
        commands.iter().map(|(db, command)| (text(db), &command[..])),
    )
}

/// The reply to the EXEC behind a [`read_command`].
enum Read {
    Copies(Vec<(u16, Dumped)>),
    /// The values have so many bytes.
    TooLarge(usize),
}

impl Read {
    fn of(names: &[&Name], reply: Vec<u8>) -> Result<Read, Stop> {
        let values = match decode(&reply) {
            Ok(Some((Value::Int(bytes), _))) => return Ok(Read::TooLarge(bytes.unsigned_abs() as usize)),
            Ok(Some((Value::Array(values), _))) if values.len() == 2 * names.len() => values,
            _ => return Err(Stop::Answer(reply)),
        };
        let (mut values, mut copies) = (values.into_iter(), Vec::new());
        for (db, key) in names {
            let (payload, expiry) = (values.next(), values.next());
            copies.push((*db, dumped(key, payload.unwrap_or(Value::Null), expiry.unwrap_or(Value::Null))?));
        }
        Ok(Read::Copies(copies))
    }

    fn bytes(&self) -> usize {
        match self {
            Read::Copies(copies) => copies.iter().flat_map(|(_, copy)| &copy.payload).map(Vec::len).sum(),
            Read::TooLarge(bytes) => *bytes,
        }
    }
}

/// Of the replies to DUMP and PEXPIRETIME.
pub(super) fn dumped(key: &[u8], payload: Value, expiry: Value) -> Result<Dumped, Stop> {
    match (payload, expiry) {
        (Value::Error(error), _) | (_, Value::Error(error)) => Err(Stop::Answer(error_reply(&error))),
        (payload, expiry) => {
            let payload = if let Value::Bulk(bytes) = payload { Some(bytes) } else { None };
            Ok(Dumped { key: key.to_vec(), payload, expire_ms: expiry.as_int().unwrap_or(-1) })
        }
    }
}

/// The keys that the commands name.
pub(super) fn declared<E: Env>(across: &Across<E>) -> BTreeSet<Name> {
    let (db, mut names) = (across.answer.connection.session.borrow().db, BTreeSet::new());
    for (spec, args) in &across.queue {
        let args: Vec<&[u8]> = args.iter().map(Vec::as_slice).collect();
        names.extend(spec.key_positions(&args).unwrap_or_default().iter().map(|at| (db, args[*at].to_vec())));
    }
    names
}

/// One attempt. `links`: gets those that it uses.
pub(super) async fn attempt<E: Env>(
    worker: &Rc<Worker<E>>,
    across: &Across<E>,
    view: &ClusterView,
    links: &mut Vec<Rc<Link<E>>>,
) -> Result<Vec<u8>, Stop> {
    let names = declared(across);
    let slots: BTreeSet<Slot> = names.iter().map(|(_, key)| Slot::of_key(key)).collect();
    let mut by_shard: BTreeMap<ShardId, NodeId> = BTreeMap::new();
    for slot in &slots {
        let node = target(view, To::Slot(*slot), b"")
            .and_then(|id| view.node(&id))
            .ok_or(Stop::Again(Vec::new()))?;
        by_shard.insert(node.shard, node.id);
    }
    for link in &across.watching {
        // What a node watched that is gone or replaced counts as changed (F9).
        let node = view.node(&link.key.node).filter(|node| node.serves_slots());
        let node = node.ok_or_else(|| Stop::Answer(across.answer.connection.nil().to_vec()))?;
        by_shard.insert(node.shard, node.id);
    }
    let owners = Owners { view, nodes: by_shard.into_values().collect() };
    if view.lowest_level(owners.nodes.iter().copied()) < Some(FeatureLevel::WHOLE_CLUSTER) {
        return super::older_copies::attempt(worker, across, view, links).await;
    }
    links.extend(owners.nodes.iter().map(|node| across.link_to(worker, *node)));
    let share = worker.shared.engine.keyspace.query_share();
    let memory = Meter::new(usize::MAX, Some(share.clone()));
    let run = Attempt { worker, across, owners, slots, holding: Holding::new(worker, across, links), memory };
    run.carry_out(names).await
}

struct Attempt<'a, E: Env> {
    worker: &'a Rc<Worker<E>>,
    across: &'a Across<E>,
    owners: Owners<'a>,
    slots: BTreeSet<Slot>,
    holding: Holding<'a, E>,
    /// Counts the copies in the memory of queries.
    memory: Meter,
}

impl<E: Env> Attempt<'_, E> {
    async fn carry_out(&self, names: BTreeSet<Name>) -> Result<Vec<u8>, Stop> {
        let names = self.owners.split(&names);
        let offer = |names: &Vec<&Name>| Offer {
            queue: (read_command(names, SMALL_BYTES_MAX), 1),
            then: vec![EXEC.to_vec(), hop(&[b"TERMS"])],
        };
        let (mut reads, mut terms) = (Vec::new(), Vec::new());
        for (names, replies) in
            names.iter().zip(self.holding.take(&Vec::from_iter(names.iter().map(offer))).await?)
        {
            let [read, said] = <[Vec<u8>; 2]>::try_from(replies).expect("two commands have followed");
            reads.push(Read::of(names, read)?);
            terms.push(Terms::read(&said).ok_or(Stop::Answer(said))?);
        }
        let bytes: Vec<(NodeId, usize)> =
            self.owners.nodes.iter().copied().zip(reads.iter().map(Read::bytes)).collect();
        let is_large = reads.iter().any(|read| matches!(read, Read::TooLarge(_)));
        if self.waits_for_a_move(&bytes, is_large) {
            return Err(Stop::Again(GATHERING.to_vec()));
        }
        let copies = self.complete(&names, reads).await?;
        let changes = self.run(copies, &terms).await?;
        self.judge(&changes, &terms).await?;
        self.write(changes, &terms).await
    }

    /// The copies of all these keys. Those that were too large at first are read again.
    async fn complete(&self, names: &[Vec<&Name>], reads: Vec<Read>) -> Result<Vec<(u16, Dumped)>, Stop> {
        // The router has the reply, the payloads and the values.
        self.memory.hold(3 * reads.iter().map(Read::bytes).sum::<usize>()).map_err(|_| self.no_room())?;
        let mut copies = Vec::new();
        for (at, read) in reads.into_iter().enumerate() {
            let read = match read {
                Read::TooLarge(_) => self.read(at, &names[at], meter::BYTES_MAX).await?,
                read => read,
            };
            let Read::Copies(more) = read else { return Err(Stop::Answer(error_reply(TOO_LARGE))) };
            copies.extend(more);
        }
        Ok(copies)
    }

    fn no_room(&self) -> Stop {
        Stop::Answer(error_reply(meter::SHARE_IS_FULL))
    }

    fn read(&self, at: usize, names: &[&Name], bytes_max: usize) -> impl Future<Output = Result<Read, Stop>> {
        let asked = self.holding.ask(at, &[&read_command(names, bytes_max), EXEC].concat(), 2);
        async move { Read::of(names, reply_of(self.holding.during(asked).await)?) }
    }

    /// Runs the commands, again and again while they meet further keys of their slots.
    async fn run(&self, copies: Vec<(u16, Dumped)>, terms: &[Terms]) -> Result<Changes, Stop> {
        // By the earliest clock none of the copies has expired.
        let now_ms = terms.iter().map(|terms| terms.now_ms).min();
        let events = terms.iter().fold(0, |all, terms| all | terms.events);
        let is_full = terms.iter().any(|terms| terms.is_full);
        let mut job =
            Job::new(self.across, copies, now_ms, Conditions { events, is_full, ..Conditions::default() });
        let mut runs = 0;
        loop {
            let (verdict, back) =
                self.holding.during(self.worker.router.scratch.run(self.worker, job)).await?;
            (job, runs) = (back, runs + 1);
            let needed = match verdict {
                Verdict::Ran(changes) => return Ok(changes),
                Verdict::Needs(needed) if runs < RUNS_BY_NAME => needed,
                Verdict::Needs(needed) => self.rest_of_slots(&mut job, &needed).await?,
            };
            let names = self.owners.split(&needed);
            let reads = names.iter().enumerate().map(|(at, names)| self.read(at, names, SMALL_BYTES_MAX));
            let reads = join_all(reads).await.into_iter().collect::<Result<_, _>>()?;
            job.copies.extend(self.complete(&names, reads).await?);
        }
    }

    /// All keys in the slots of these, as far as the job has no copies of them yet. It notes the slots as whole.
    async fn rest_of_slots(&self, job: &mut Job, needed: &BTreeSet<Name>) -> Result<BTreeSet<Name>, Stop> {
        let mut names = BTreeSet::new();
        for (db, slot) in BTreeSet::from_iter(needed.iter().map(|(db, key)| (*db, Slot::of_key(key)))) {
            let at = self.owners.place_of(slot);
            let command = hop(&[b"KEYS", &text(SLOT_KEYS_MAX), &text(db), &text(slot.number())]);
            let reply = reply_of(self.holding.during(self.holding.ask(at, &command, 1)).await)?;
            let keys = match decode(&reply) {
                Ok(Some((Value::Array(keys), _))) => keys,
                Ok(Some((Value::Int(_), _)))
                    if self.waits_for_a_move(&[(self.owners.nodes[at], meter::BYTES_MAX)], true) =>
                {
                    return Err(Stop::Again(GATHERING.to_vec()));
                }
                Ok(Some((Value::Int(_), _))) => return Err(Stop::Answer(error_reply(TOO_LARGE))),
                _ => return Err(Stop::Answer(reply)),
            };
            names.extend(keys.iter().filter_map(Value::as_bytes).map(|key| (db, key.to_vec())));
            job.conditions.whole_slots.insert((db, slot));
        }
        job.copies.iter().for_each(|(db, copy)| _ = names.remove(&(*db, copy.key.clone())));
        Ok(names)
    }

    /// Counts the bytes that are copied from each node. True: that is too much, and the slots are on their way to one shard.
    fn waits_for_a_move(&self, bytes: &[(NodeId, usize)], is_large: bool) -> bool {
        let answer = &self.across.answer;
        let session = answer.connection.session.borrow();
        let may_write =
            || session.user().is_some_and(|user| user.may_write(&self.worker.shared.engine.table));
        if !session.is_free() && (answer.is_read || !may_write()) {
            // The user may have no permission to change anything.
            return false;
        }
        let is_gathering =
            self.worker.router.gathering.note(&self.worker.shared, &self.slots, bytes, is_large);
        is_large && is_gathering && self.across.may_wait_for_a_move(self.worker)
    }

    /// F7: the owners judge the commands that have run, unless the user has no limits there.
    async fn judge(&self, changes: &Changes, terms: &[Terms]) -> Result<(), Stop> {
        let calls = || changes.calls.iter().map(|(db, command)| (text(db), &command[..]));
        let asked = Vec::from_iter(
            terms.iter().map(|terms| terms.judges.then(|| hop_with_commands(&[b"JUDGE"], calls()))),
        );
        self.holding.ask_for_consent(&asked).await
    }

    async fn write(&self, changes: Changes, terms: &[Terms]) -> Result<Vec<u8>, Stop> {
        let Changes { reply, writes, events, .. } = changes;
        // Only EXEC ends a WATCH.
        if writes.is_empty() && events.is_empty() && self.across.watching.is_empty() {
            self.holding.confirm().await?;
            self.holding.release();
            return Ok(reply);
        }
        let events =
            Vec::from_iter(events.iter().map(|(slot, channel, text)| (*slot, encoded(&[channel, text]))));
        let mut parts: Vec<Vec<(Vec<u8>, &[u8])>> = vec![Vec::new(); terms.len()];
        let mut flags = vec![0; terms.len()];
        for write in &writes {
            let at = write.slot.map_or(0, |slot| self.owners.place_of(slot));
            parts[at].push((text(write.db), &write.command));
            flags[at] |= write.flags;
        }
        events
            .iter()
            .for_each(|(slot, event)| parts[self.owners.place_of(*slot)].push((EVENT.to_vec(), event)));
        for (terms, flags) in terms.iter().zip(&flags) {
            if let Some(refusal) = terms.no_writes.as_ref().filter(|_| flags & flag::WRITE != 0) {
                return Err(Stop::Answer(self.across.refusal(refusal)));
            }
        }
        let mut queues =
            Vec::from_iter(parts.into_iter().map(|part| hop_with_commands(&[b"WRITE"], part.into_iter())));
        if queues.iter().any(|queue| queue.len() > WITH_EXEC_BYTES_MAX)
            || writes.iter().any(|write| write.needs_consent)
        {
            self.holding.ask_for_consent(&Vec::from_iter(queues.drain(..).map(Some))).await?;
        }
        let writes = Vec::from_iter(flags.iter().map(|flags| *flags != 0));
        for of_shard in self.holding.commit(self.owners.view, &queues, &writes).await? {
            let is_error = |reply: &&[u8]| reply.starts_with(b"-");
            if let Some(error) = elements(&of_shard).into_iter().chain([&of_shard[..]]).find(is_error) {
                tracing::warn!(
                    "A shard has refused a part of a command over several shards: {}",
                    error.escape_ascii()
                );
                return Err(Stop::Lost);
            }
        }
        Ok(reply)
    }
}
