//! Regions of one engine each, with a replica, and links that the test works by hand.

mod clocks;
mod every_command;
mod eviction;
mod graphs;
mod histories;
mod last_set;
mod manual;
mod models;
mod recall;
mod series;
mod streams;
mod table;

use super::send::{Progress, next_batch};
use super::{APPLY, LOAD, Regions, SlotSet, piece};
use crate::spec::{Command, Handler};
use crate::testing::Runner;
use crate::{Feed, Session, Table, Unit};
use proto::Slot;
use regions::{Region, RegionSet, Registry};
use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;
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
        let members: String = (0..count).map(|n| format!("region:{n} {n:x} r{n}\n")).collect();
        stream.regions.set_registry(Registry::from_text(&format!("{members}region:self 1 {number} online")));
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
}

impl Site {
    /// The replica takes the primary's stream.
    fn replicate(&mut self) {
        let Node { runner, stream } = &mut self.replica;
        let own = std::mem::replace(&mut runner.session, Session::for_replay());
        for command in std::mem::take(&mut *self.primary.stream.commands.lock().unwrap()) {
            let (value, _) = proto::resp::decode(&command).unwrap().unwrap();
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
        let site = |number| Site { primary: Node::new(number, count), replica: Node::new(number, count) };
        World {
            sites: (0..count).map(site).collect(),
            links: BTreeMap::new(),
            used: SlotSet::default(),
            sent_bytes: 0,
            ended: 0,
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
        for slot in used.iter() {
            let positions = || {
                Progress::new(self.sites[to].primary.stream.regions.positions(slot, region(from)).unwrap())
            };
            let progress = self.links.entry((from, to, slot)).or_insert_with(positions);
            let Node { runner: Runner { engine, .. }, stream } = &self.sites[from].primary;
            let guard = engine.keyspace.lock_wait(slot);
            while batches.len() < batches_max
                && let Some(batch) =
                    next_batch(engine, &stream.regions, &guard, progress, link, RegionSet::default()).unwrap()
            {
                batches.push((slot, batch));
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
            assert_eq!(reply, "+OK\r\n");
        }
        !batches.is_empty()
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
