//! Regions of one engine each, with a replica, and links that the test works by hand.

mod admission;
mod around_expiry;
mod clocks;
mod every_command;
mod eviction;
mod expiry;
mod graphs;
mod histories;
mod last_set;
mod manual;
mod models;
mod recall;
mod resyncs;
mod series;
mod streams;
mod table;

use super::send::{Hindrance, Progress, next_batch};
use super::{APPLY, LOAD, Regions, SlotSet, piece};
use crate::spec::{Command, Handler};
use crate::testing::Runner;
use crate::{Feed, Session, Table, Unit};
use proto::Slot;
use regions::{Region, RegionSet, Registry};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use storage::MemDisk;
use storage::digest::Digest;

static REGION: Command = Command {
    name: "region",
    arity: -2,
    run: Handler::Container,
    subcommands: &[APPLY, LOAD],
    ..Command::BASE
};

#[derive(Default)]
struct Stream {
    regions: Regions,
    /// What the replica has yet to take.
    commands: Mutex<Vec<Vec<u8>>>,
}

impl Feed for Stream {
    fn is_attached(&self) -> bool {
        true
    }
    fn append(&self, _slot: Option<Slot>, unit: &Unit) -> u64 {
        self.commands.lock().unwrap().extend(unit.ops().map(|(_, bytes)| bytes.to_vec()));
        0
    }
    fn regions(&self) -> Option<&Regions> {
        Some(&self.regions)
    }
}

thread_local! {
    /// Counts the nodes of a test, so that each has writers of its own.
    static NODES: AtomicU64 = const { AtomicU64::new(0) };
}

fn registry(number: usize, count: usize, has_writers: bool) -> Registry {
    let members: String = (0..count).map(|n| format!("region:{n} {n:x} r{n}\n")).collect();
    let mut registry = Registry::from_text(&format!("{members}region:self 1 {number} online")).unwrap();
    if has_writers {
        registry.set_writers();
    }
    registry
}

struct Node {
    runner: Runner,
    stream: Arc<Stream>,
}

impl Node {
    fn new(number: usize, count: usize) -> Node {
        let mut runner = Runner::with_table(Table::new(crate::commands::all().chain([&REGION])))
            .storing_on(&MemDisk::new());
        let stream = Arc::<Stream>::default();
        runner.engine.feed = stream.clone();
        stream.regions.set_registry(Some(registry(number, count, true)));
        stream.regions.seed_writers(NODES.with(|nodes| nodes.fetch_add(1, Relaxed)) << 32);
        stream.regions.recalls.has_link.store(true, Relaxed);
        stream.regions.recalls.is_understood.store(true, Relaxed);
        Node { runner, stream }
    }

    /// The type and the digest of each key, expired ones too.
    fn digests(&self) -> BTreeMap<String, String> {
        let (keyspace, mut all) = (&self.runner.engine.keyspace, BTreeMap::new());
        let next = |from| keyspace.next_occupied(0, Slot::new(from)?);
        for slot in std::iter::successors(next(0), |slot| next(slot.number() + 1)) {
            let (guard, mut cursor) = (keyspace.lock_wait(slot), 0);
            loop {
                cursor = guard.db(0).scan(cursor, &mut |entry| {
                    let mut fetched = None;
                    let value =
                        crate::keys::guests::in_memory(keyspace, entry, &mut fetched).unwrap().value();
                    let digest = Digest::of_value(value, entry.expire_ms(), i64::MIN);
                    all.insert(
                        entry.key().escape_ascii().to_string(),
                        format!("{} {digest}", entry.kind().name()),
                    );
                });
                if cursor == 0 {
                    break;
                }
            }
        }
        all
    }
}

struct Site {
    primary: Node,
    replica: Node,
    /// All that the replica has taken, as in an append-only file.
    log: Vec<Vec<u8>>,
}

impl Node {
    fn replay(&mut self, commands: &[Vec<u8>]) {
        let Node { runner, stream } = self;
        let own = std::mem::replace(&mut runner.session, Session::for_replay());
        for command in commands {
            let (value, _) = proto::resp::decode(command).unwrap().unwrap();
            let args: Vec<&[u8]> =
                value.as_list().unwrap().iter().map(|arg| arg.as_bytes().unwrap()).collect();
            match piece::of_command(&args) {
                Some(piece) => stream.regions.take_piece(piece, false).unwrap(),
                None => assert!(!runner.run_args(&args).starts_with('-'), "{}", command.escape_ascii()),
            }
        }
        runner.session = own;
    }
}

impl Site {
    /// The replica takes the primary's stream.
    fn replicate(&mut self) {
        let commands = std::mem::take(&mut *self.primary.stream.commands.lock().unwrap());
        self.replica.replay(&commands);
        self.log.extend(commands);
    }
}

struct World {
    sites: Vec<Site>,
    /// By sender, receiver and slot.
    links: BTreeMap<(usize, usize, Slot), Progress>,
    /// The slots that have ever had news.
    used: SlotSet,
    sent_bytes: usize,
    /// Links that have ended since the changes of a graph did not fit.
    ended: usize,
}

fn region(number: usize) -> Region {
    Region::new(number as u8).unwrap()
}

impl World {
    fn new(count: usize) -> World {
        NODES.with(|nodes| nodes.store(0, Relaxed));
        let site = |number| Site {
            primary: Node::new(number, count),
            replica: Node::new(number, count),
            log: Vec::new(),
        };
        World {
            sites: (0..count).map(site).collect(),
            links: BTreeMap::new(),
            used: SlotSet::default(),
            sent_bytes: 0,
            ended: 0,
        }
    }

    /// As regions are while one runs release 0.3.0.
    fn without_writers(count: usize) -> World {
        let world = World::new(count);
        world.set_writers(false);
        world
    }
    fn set_writers(&self, has_writers: bool) {
        for (number, site) in self.sites.iter().enumerate() {
            for node in [&site.primary, &site.replica] {
                node.stream.regions.set_registry(Some(registry(number, self.sites.len(), has_writers)));
            }
        }
    }

    fn runner(&mut self, at: usize) -> &mut Runner {
        &mut self.sites[at].primary.runner
    }
    fn regions(&self, at: usize) -> &Regions {
        &self.sites[at].primary.stream.regions
    }
    /// A millisecond passes before each line.
    fn run(&mut self, at: usize, line: &str) -> String {
        self.wait(1);
        self.runner(at).run(line)
    }
    fn wait(&mut self, ms: i64) {
        let nodes = self.sites.iter_mut().flat_map(|site| [&mut site.primary, &mut site.replica]);
        nodes.for_each(|node| node.runner.now_ms += ms);
    }

    /// One region sends another all that it has. False: there was nothing.
    fn flow(&mut self, from: usize, to: usize) -> bool {
        self.flow_up_to(from, to, usize::MAX)
    }
    fn flow_up_to(&mut self, from: usize, to: usize, batches_max: usize) -> bool {
        let mut used = std::mem::take(&mut self.used);
        self.regions(from).take_written(region(to), &SlotSet::all(), &mut used);
        let (mut batches, link) = (Vec::new(), (self.ended * self.sites.len() + to + 1) as u64);
        let mut has_acted = false;
        for slot in used.iter() {
            has_acted |= self.connect(from, to, slot);
            let Some(progress) = self.links.get_mut(&(from, to, slot)) else { continue };
            let Node { runner: Runner { engine, .. }, stream } = &self.sites[from].primary;
            let guard = engine.keyspace.lock_wait(slot);
            while batches.len() < batches_max {
                match next_batch(engine, &stream.regions, &guard, progress, link, RegionSet::default()) {
                    Ok(Some(batch)) => batches.push((slot, batch)),
                    Ok(None) => break,
                    Err(hindrance) => {
                        assert_eq!(hindrance, Hindrance::Behind);
                        self.links.remove(&(from, to, slot));
                        has_acted = true;
                        break;
                    }
                }
            }
        }
        self.used = used;
        self.sites[from].replicate();
        for (slot, batch) in &batches {
            let mut bytes = Vec::new();
            batch.encode(&mut bytes);
            self.sent_bytes += bytes.len();
            let reply = self.runner(to).run_args(&[
                b"REGION",
                b"APPLY",
                &slot.tag(),
                &(to as u64).to_be_bytes(),
                &bytes,
            ]);
            if reply.starts_with("-TRYAGAIN A graph") {
                self.links.retain(|link, _| (link.0, link.1) != (from, to));
                self.ended += 1;
                break;
            }
            assert_eq!(reply, "+OK\r\n", "{batch:?}");
        }
        has_acted || !batches.is_empty()
    }

    /// The replica takes over with what it has, and the former primary is gone.
    fn fail_over(&mut self, at: usize) {
        let count = self.sites.len();
        let site = &mut self.sites[at];
        // A new link looks at all slots.
        site.primary.stream.regions.take_written(region((at + 1) % count), &SlotSet::all(), &mut self.used);
        site.replicate();
        std::mem::swap(&mut site.primary, &mut site.replica);
        let mut next = Node::new(at, count);
        next.stream.regions.set_registry(site.primary.stream.regions.registry().as_deref().cloned());
        next.runner.now_ms = site.replica.runner.now_ms;
        // A full sync: the keys as the former primary has them, and the ledgers as the new one has.
        next.runner.engine.keyspace = site.replica.runner.engine.keyspace.clone();
        // Its clients wait no more.
        Slot::all().for_each(|slot| next.runner.engine.keyspace.lock_wait(slot).state_mut().side = None);
        let ledgers = site.primary.stream.regions.ledgers(Slot::all());
        piece::of_ledgers(ledgers, None)
            .for_each(|piece| next.stream.regions.take_piece(&piece, false).unwrap());
        site.replica = next;
        site.primary.stream.commands.lock().unwrap().clear();
        self.links.retain(|(from, to, _), _| *from != at && *to != at);
    }

    /// Lets all links work until none has news. Then all nodes must hold the same.
    fn settle(&mut self, context: &str) {
        let count = self.sites.len();
        let pairs: Vec<_> =
            (0..count * count).map(|n| (n / count, n % count)).filter(|(from, to)| from != to).collect();
        let is_quiet = (0..20).any(|_| pairs.iter().filter(|(from, to)| self.flow(*from, *to)).count() == 0);
        assert!(is_quiet, "the regions never stop sending: {context}");
        let expected = self.sites[0].primary.digests();
        for (number, site) in self.sites.iter().enumerate() {
            assert_eq!(site.primary.digests(), expected, "region {number}: {context}");
            assert_eq!(site.replica.digests(), expected, "the replica of region {number}: {context}");
        }
    }

    /// Records that have not been forgotten, at all nodes.
    fn unsettled(&self) -> u64 {
        let nodes = self.sites.iter().flat_map(|site| [&site.primary, &site.replica]);
        nodes.map(|node| node.stream.regions.totals().unsettled).sum()
    }
}
