//! Going through the keys of a database: SCAN, KEYS, RANDOMKEY, DBSIZE.
//!
//! A cursor is the slot in the lower 14 bits and a place within the slot above, so that it survives changes of every other
//! slot, their migration included. It fits into 31 bits, as Redis's do for tables of usual size: `redis-cli --cluster import`
//! keeps it in an `int`, and would take the end of a larger one for the end of all keys.

use crate::Error;
use crate::execute::command_context::Cx;
use crate::keys::scan_cursor::{SLOT_BITS, from_cursor, parse_cursor, reversed, to_cursor};
use crate::keys::{Budget, Collection, Keys};
use crate::spec::{Arg, Command, Group, Handler, KeySpec, acl, flag, key};
use crate::text::glob;
use proto::resp::Reply;
use proto::{ClusterView, Slot};
use storage::Among;
use xxhash_rust::xxh3::xxh3_64_with_seed;

pub use crate::keys::scan_cursor::slot_of_cursor;

const BASE: Command = Command { group: Group::Generic, ..Command::BASE };
/// Slots visited by one SCAN although they gave nothing. Bounds the time of one call over a sparse database.
const SLOTS_PER_CALL_MAX: usize = 256;
/// Keys that KEYS looks at before it lets others take the exclusive global lock: a slot or two, some ten microseconds.
const KEYS_PART: usize = 64;

/// MATCH, COUNT and TYPE, which SCAN and its kin for collections share.
pub struct Filter<'a> {
    pub pattern: Option<&'a [u8]>,
    pub count: usize,
    pub kind: Option<&'a [u8]>,
    /// Names alone are wanted: NOVALUES, NOSCORES.
    pub is_bare: bool,
}

impl Default for Filter<'_> {
    fn default() -> Self {
        Filter { pattern: None, count: 10, kind: None, is_bare: false }
    }
}

impl<'a> Filter<'a> {
    /// Parses the options from argument `from` on.
    pub fn parse(cx: &Cx<'a, '_>, from: usize, has_type: bool) -> Result<Filter<'a>, Error> {
        let mut filter = Filter::default();
        (from..cx.args.len()).step_by(2).try_for_each(|at| filter.option(cx, at, has_type))?;
        Ok(filter)
    }
    /// Parses the option at argument `at`, and its operand.
    pub fn option(&mut self, cx: &Cx<'a, '_>, at: usize, has_type: bool) -> Result<(), Error> {
        let value = *cx.args.get(at + 1).ok_or(Error::Syntax)?;
        if cx.is_word(at, "MATCH") {
            self.pattern = (value != b"*").then_some(value);
        } else if cx.is_word(at, "COUNT") {
            let count = cx.int(at + 1)?;
            if count < 1 {
                return Err(Error::Syntax);
            }
            self.count = count as usize;
        } else if has_type && cx.is_word(at, "TYPE") {
            self.kind = Some(value);
        } else {
            return Err(Error::Syntax);
        }
        Ok(())
    }

    /// Whether a key of this kind is looked for.
    pub fn takes(&self, key: &[u8], kind: &str) -> bool {
        self.kind.is_none_or(|k| k.eq_ignore_ascii_case(kind.as_bytes())) && self.is_match(key)
    }

    pub fn is_match(&self, text: &[u8]) -> bool {
        self.pattern.is_none_or(|p| glob::matches(p, text, false))
    }
    /// As [`Filter::is_match`]. False also when the budget has refused.
    pub fn is_match_within(&self, text: &[u8], budget: &Budget) -> bool {
        self.pattern.is_none_or(|p| glob::matches_within(p, text, false, budget))
    }
    /// As [`Filter::takes`]. False also when the budget has refused.
    pub fn takes_within(&self, key: &[u8], kind: &str, budget: &Budget) -> bool {
        self.kind.is_none_or(|k| k.eq_ignore_ascii_case(kind.as_bytes())) && self.is_match_within(key, budget)
    }
}

/// A page of SCAN and its kin: the next cursor, and the header of its `len` elements, which follow.
pub fn page(out: &mut Reply, next: u64, len: usize) {
    out.array(2);
    out.bulk(next.to_string().as_bytes());
    out.array(len);
}

/// What HSCAN, SSCAN and ZSCAN have in common.
pub const OF_COLLECTION: Command = Command {
    since: "2.8.0",
    complexity: "O(1) a call; O(N) for all calls over a collection of N elements",
    arity: -3,
    flags: flag::READONLY,
    keys: &[KeySpec::one(1, key::RO | key::ACCESS)],
    args: &ARGS_OF_COLLECTION,
    tips: &["nondeterministic_output"],
    ..Command::BASE
};

const ARGS_OF_COLLECTION: [Arg; 4] = [
    Arg::key("key", 0),
    Arg::integer("cursor"),
    Arg::pattern("pattern").token("MATCH").optional(),
    Arg::integer("count").token("COUNT").optional(),
];

/// The arguments of those that can leave half of their reply out.
pub const fn args_with(bare: Arg) -> [Arg; 5] {
    let [key, cursor, pattern, count] = ARGS_OF_COLLECTION;
    [key, cursor, pattern, count, bare]
}

/// The cursor and the options of HSCAN, SSCAN and ZSCAN. `None`: there is no such key, and that is answered; its
/// options have not been looked at, as in Redis. `bare`: the word that asks for names alone.
pub fn begin_of_collection<'a, C: Collection + 'static>(
    cx: &mut Cx<'a, '_>,
    bare: &str,
) -> Result<Option<(u64, Filter<'a>)>, Error> {
    let cursor = parse_cursor(cx.args[2])?;
    if cx.keys.read_as::<C>(cx.args[1])?.is_none() {
        page(cx.out, 0, 0);
        return Ok(None);
    }
    let (mut filter, mut at) = (Filter::default(), 3);
    while at < cx.args.len() {
        if !bare.is_empty() && cx.is_word(at, bare) {
            filter.is_bare = true;
            at += 1;
        } else {
            filter.option(cx, at, false)?;
            at += 2;
        }
    }
    Ok(Some((Layout::of(cx).place(cx, cursor), filter)))
}

/// Each process has its own order of elements. A client of the router cannot know that another node answers its next call, so its
/// cursors have a tag, and a scan begins again in another order. The owner of the key uses the version of the cluster, by which a later
/// owner knows that the cursor is not its own. Replicas and copies use a hash of their seed.
#[derive(Clone, Copy)]
pub(crate) struct Layout {
    tag: u64,
    tag_bits: u32,
}

impl Layout {
    /// Choice: a cursor usually keeps within the 14 digits that Lua writes.
    const TAG_BITS: u32 = 16;

    pub fn of(cx: &Cx) -> Layout {
        const VERSIONS: u64 = ClusterView::VERSIONS_KEPT;
        if !cx.keys.is_for_all_nodes {
            return Layout { tag: 0, tag_bits: 0 };
        }
        let tag = match cx.keys.cluster.filter(|view| view.is_own(Slot::of_key(cx.args[1]))) {
            Some(view) => view.epoch.0 % VERSIONS,
            None => {
                // The seed itself is secret.
                let hash = xxh3_64_with_seed(b"layout", cx.keys.settings.thresholds.hash_seed);
                VERSIONS + hash % ((1 << Layout::TAG_BITS) - VERSIONS)
            }
        };
        Layout { tag, tag_bits: Layout::TAG_BITS }
    }

    fn place(self, cx: &Cx, cursor: u64) -> u64 {
        let tag = cursor & ((1 << self.tag_bits) - 1);
        let is_own = tag == self.tag
            || tag.max(self.tag) < ClusterView::VERSIONS_KEPT
                && cx.keys.cluster.is_some_and(|view| !view.has_got_after(Slot::of_key(cx.args[1]), tag));
        if is_own { reversed(cursor >> self.tag_bits) } else { 0 }
    }

    /// As [`page`], for HSCAN, SSCAN and ZSCAN. `next`: as the collection has given it.
    pub fn page(self, out: &mut Reply, next: u64, len: usize) {
        page(out, if next == 0 { 0 } else { reversed(next) << self.tag_bits | self.tag }, len);
    }
}

pub const SCAN: Command = Command {
    name: "scan",
    summary: "Returns some keys of the database, and a cursor for the next call.",
    since: "2.8.0",
    complexity: "O(1) a call; O(N) for all calls over N keys",
    arity: -2,
    flags: flag::READONLY | flag::WHOLE_DB,
    args: &[
        Arg::integer("cursor"),
        Arg::pattern("pattern").token("MATCH").optional(),
        Arg::integer("count").token("COUNT").optional(),
        Arg::string("type").token("TYPE").since("6.0.0").optional(),
    ],
    history: &[("6.0.0", "Filters by `TYPE`.")],
    tips: &["nondeterministic_output", "request_policy:special"],
    run: Handler::Keys(scan),
    ..BASE
};
fn scan(cx: &mut Cx) -> Result<(), Error> {
    let cursor = parse_cursor(cx.args[1])?;
    let filter = Filter::parse(cx, 2, true)?;
    let (mut found, budget) = (Vec::<Vec<u8>>::new(), cx.keys.budget());
    let mut each = |key: &[u8], kind: &str| {
        if filter.takes_within(key, kind, &budget) {
            found.push(key.to_vec());
        }
    };
    let next = match cx.keys.cluster.filter(|_| cx.keys.is_for_all_nodes) {
        Some(view) => scan_all_nodes(cx.keys, view, cursor, filter.count, &mut each)?,
        None => scan_from(cx.keys, cursor, filter.count, &mut each)?,
    };
    budget.verdict()?;
    page(cx.out, next, found.len());
    found.iter().for_each(|key| cx.out.bulk(key));
    Ok(())
}

/// As [`scan_from`] for a client that sees one server: to the last of the slots that this node has in a row. The next cursor leads to
/// the owner of those behind them. A place within a slot comes with the version of the cluster: a later owner begins the slot again.
fn scan_all_nodes(
    keys: &mut Keys,
    view: &ClusterView,
    cursor: u64,
    count: usize,
    each: &mut dyn FnMut(&[u8], &str),
) -> Result<u64, Error> {
    const VERSIONS: u64 = ClusterView::VERSIONS_KEPT;
    let slot = Slot::new(cursor as u16 & (Slot::COUNT as u16 - 1)).expect("below the count");
    let (version, place) = ((cursor >> SLOT_BITS) % VERSIONS, (cursor >> SLOT_BITS) / VERSIONS);
    let place = if view.has_got_after(slot, version) { 0 } else { reversed(place) };
    // A slot that moves key by key begins a page of its own, which waits until it has moved.
    let moving = view
        .hints
        .iter()
        .filter(|hint| hint.slot > slot)
        .filter_map(|hint| Slot::new(hint.slot.number() - 1));
    let last = moving.fold(last_in_a_row(view, slot), Slot::min);
    Ok(match (Scan { slot, place, last, count }).run(keys, each)? {
        Some((slot, 0)) => slot.number().into(),
        Some((slot, place)) => {
            (reversed(place) * VERSIONS + view.epoch.0 % VERSIONS) << SLOT_BITS | u64::from(slot.number())
        }
        None => (u64::from(last.number()) + 1) % Slot::COUNT as u64,
    })
}

/// The last of the slots behind this one that have the same owner.
pub(super) fn last_in_a_row(view: &ClusterView, slot: Slot) -> Slot {
    let owner = |slot: Slot| view.owner(slot).map(|node| node.id);
    let following = |slot: &Slot| Slot::new(slot.number() + 1).filter(|next| owner(*next) == owner(*slot));
    std::iter::successors(Some(slot), following).last().expect("the slot itself")
}

/// For a client that sees one server: the cluster, if this node has keys of a slot that arrives or has left, for which it does not answer.
fn with_foreign_keys<'g>(keys: &Keys<'g>) -> Option<&'g ClusterView> {
    let view = keys.cluster.filter(|_| keys.is_for_all_nodes)?;
    let mut foreign =
        view.nodes.iter().filter(|node| node.id != view.my_primary()).flat_map(|node| &node.slots);
    foreign
        .any(|range| {
            keys.engine.keyspace.next_occupied(keys.db, range.first).is_some_and(|slot| slot <= range.last)
        })
        .then_some(view)
}

/// Whether this node answers for its keys of a slot.
fn answers_for(view: &ClusterView, slot: Slot) -> bool {
    let me = view.my_primary();
    view.owner(slot).is_none_or(|owner| owner.id == me) || view.hint(slot).is_some_and(|hint| hint.to == me)
}

/// [`Scan::run`] from a cursor to the last slot. Returns the next cursor, 0 at the end.
fn scan_from(
    keys: &mut Keys,
    cursor: u64,
    count: usize,
    each: &mut dyn FnMut(&[u8], &str),
) -> Result<u64, Error> {
    let (Some(slot), place) = from_cursor(cursor) else { return Ok(0) };
    let last = Slot::new(Slot::COUNT as u16 - 1).expect("the last slot");
    let next = Scan { slot, place, last, count }.run(keys, each)?;
    Ok(next.map_or(0, |(slot, place)| to_cursor(slot, place)))
}

/// A part of a walk over the keys of a database.
pub struct Scan {
    /// Where it begins: a slot, and a place within it.
    pub slot: Slot,
    pub place: u64,
    /// The last slot that is walked over.
    pub last: Slot,
    /// Keys to visit before it may end.
    pub count: usize,
}

impl Scan {
    /// Visits at least `count` keys (whole segments), if there are that many. Returns where to go on; `None` at the end.
    /// Expired keys are passed over. Errors as [`crate::execute::locks::Locks::visit`].
    pub fn run(
        self,
        keys: &mut Keys,
        each: &mut dyn FnMut(&[u8], &str),
    ) -> Result<Option<(Slot, u64)>, Error> {
        let Scan { mut slot, mut place, last, count } = self;
        let (db, now_ms) = (keys.db, keys.now_ms);
        let mut visited = 0;
        for _ in 0..SLOTS_PER_CALL_MAX.max(count) {
            place = keys.locks.visit(slot, |guard| {
                guard.db(db).scan(place, &mut |entry| {
                    visited += 1;
                    if entry.expire_ms().is_none_or(|at| at > now_ms) {
                        each(entry.key(), entry.kind().name());
                    }
                })
            })?;
            if place == 0 {
                let following = Slot::new(slot.number() + 1).filter(|next| *next <= last);
                match following.and_then(|s| keys.engine.keyspace.next_occupied(db, s)).filter(|s| *s <= last)
                {
                    Some(next) => slot = next,
                    None => return Ok(None),
                }
            }
            if visited >= count {
                break;
            }
        }
        Ok(Some((slot, place)))
    }
}

pub const KEYS: Command = Command {
    name: "keys",
    summary: "Lists in one reply every key whose name fits a pattern.",
    complexity: "O(N) for a database of N keys",
    arity: 2,
    flags: flag::READONLY | flag::WHOLE_DB | flag::LONG | flag::OFTEN_SHORT,
    acl: acl::KEYSPACE | acl::DANGEROUS,
    args: &[Arg::pattern("pattern")],
    tips: &["request_policy:all_shards", "nondeterministic_output_order"],
    run: Handler::Keys(keys),
    ..BASE
};
fn keys(cx: &mut Cx) -> Result<(), Error> {
    list_keys(cx, cx.args[1], None)
}

/// Answers with all keys that match. `only_kind`: as TYPE names it.
pub(crate) fn list_keys(cx: &mut Cx, pattern: &[u8], only_kind: Option<&str>) -> Result<(), Error> {
    // Each key may be in a slot of its own, which is locked for it.
    cx.keys.size_limit.check(2 * cx.keys.engine.keyspace.len(cx.keys.db) as usize)?;
    let budget = cx.keys.budget();
    let mark = cx.out.mark();
    let mut count = 0;
    let mut cursor = 0;
    // Keys may begin to arrive while it runs.
    let view = cx.keys.cluster.filter(|_| cx.keys.is_for_all_nodes);
    // What is found in a part is copied once more: the reply grows while no slot is locked.
    let (mut found, mut ends): (Vec<u8>, Vec<usize>) = Default::default();
    loop {
        cursor = scan_from(cx.keys, cursor, KEYS_PART, &mut |key, kind| {
            budget.allow_for(key.len());
            if only_kind.is_none_or(|only| only == kind)
                && glob::matches_within(pattern, key, false, &budget)
                && view.is_none_or(|view| answers_for(view, Slot::of_key(key)))
            {
                found.extend_from_slice(key);
                ends.push(found.len());
            }
        })?;
        budget.verdict()?;
        count += ends.len();
        let mut start = 0;
        for end in ends.drain(..) {
            cx.out.bulk(&found[start..end]);
            start = end;
        }
        found.clear();
        let is_to_go_on = cursor != 0 && cx.keys.yield_point.is_none_or(|yield_point| (yield_point.0)());
        if !is_to_go_on {
            break;
        }
    }
    cx.out.array_at(mark, count);
    Ok(())
}

pub const RANDOMKEY: Command = Command {
    name: "randomkey",
    summary: "Picks one key by chance, and returns its name.",
    arity: 1,
    flags: flag::READONLY | flag::WHOLE_DB,
    tips: &["request_policy:all_shards", "nondeterministic_output"],
    run: Handler::Keys(randomkey),
    ..BASE
};
fn randomkey(cx: &mut Cx) -> Result<(), Error> {
    const TRIES_MAX: usize = 100; // as Redis: then even an expired key will do
    let (db, now_ms, view) = (cx.keys.db, cx.keys.now_ms, with_foreign_keys(cx.keys));
    let keyspace = &cx.keys.engine.keyspace;
    let is_own = |slot: &Slot| view.is_none_or(|view| answers_for(view, *slot));
    let mut tries = 0;
    // A draw that misses is no try: it corrects the weight of an emptied slot, or is one of at most half.
    while tries < TRIES_MAX
        && let Some(draw) = keyspace.draw(&[db], Among::All, cx.rng.next_u64())
    {
        if !is_own(&draw.slot) {
            tries += 1;
            continue;
        }
        let found = cx.keys.locks.visit(draw.slot, |guard| {
            guard.drawn(&draw).map(|entry| (entry.key().to_vec(), entry.expire_ms()))
        })?;
        let Some((key, expire_ms)) = found else { continue };
        if expire_ms.is_none_or(|at| at > now_ms) {
            cx.out.bulk(&key);
            return Ok(());
        }
        tries += 1;
    }
    // Nearly all keys have expired, or are in slots that arrive or have left.
    for slot in keyspace.occupied(db, Slot::default()).filter(is_own) {
        let rand = cx.rng.next_u64();
        if let Some(key) =
            cx.keys.locks.visit(slot, |guard| Some(guard.db(db).sample(rand)?.key().to_vec()))?
        {
            cx.out.bulk(&key);
            return Ok(());
        }
    }
    cx.out.null();
    Ok(())
}

pub const DBSIZE: Command = Command {
    name: "dbsize",
    summary: "Says how many keys the selected database has.",
    group: Group::Server,
    arity: 1,
    flags: flag::READONLY | flag::FAST | flag::WHOLE_DB,
    acl: acl::KEYSPACE,
    tips: &["request_policy:all_shards", "response_policy:agg_sum"],
    run: Handler::Keys(dbsize),
    ..Command::BASE
};
fn dbsize(cx: &mut Cx) -> Result<(), Error> {
    let db = cx.keys.db;
    let mut count = cx.keys.engine.keyspace.len(db);
    if let Some(view) = with_foreign_keys(cx.keys) {
        count = 0;
        for slot in Slot::all().filter(|slot| answers_for(view, *slot)) {
            count += cx.keys.locks.visit(slot, |guard| guard.db(db).len())?;
        }
    }
    cx.out.int(count as i64);
    Ok(())
}

pub static COMMANDS: &[Command] = &[SCAN, KEYS, RANDOMKEY, DBSIZE];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cursors_are_small_and_lead_back() {
        for number in [0, 1, 9000, 16383] {
            let slot = Slot::new(number).expect("a slot");
            // Boundaries of a table of 2^17 segments: eight million keys in one slot.
            for place in [0, 1 << 47, 3 << 46, 1 << 31, ((1 << 17) - 1) << 31] {
                let cursor = to_cursor(slot, place);
                assert_eq!(from_cursor(cursor), (Some(slot), place));
                assert!(cursor <= i32::MAX as u64, "{cursor}");
            }
        }
        // As releases before wrote it.
        assert_eq!(from_cursor(7 << 48 | 3 << 46), (Slot::new(7), 3 << 46));
    }

    #[test]
    fn a_script_may_pass_the_cursor_of_a_collection_through_a_number_and_its_text() {
        let mut r = crate::testing::Runner::default();
        (0..3000).for_each(|n| {
            r.all(&[
                &format!("HSET HSCAN m{n} v"),
                &format!("SADD SSCAN m{n}"),
                &format!("ZADD ZSCAN 1 m{n}"),
            ]);
        });
        for (command, words) in [("HSCAN", 6000), ("SSCAN", 3000), ("ZSCAN", 6000)] {
            let script = format!(
                "local cursor, words = 0, 0 repeat local page = redis.call('{command}', '{command}', tostring(cursor)) \
                 cursor, words = tonumber(page[1]), words + #page[2] until cursor == 0 return words"
            );
            assert_eq!(r.eval(&script), format!(":{words}\r\n"), "{command}");
        }
    }
}
