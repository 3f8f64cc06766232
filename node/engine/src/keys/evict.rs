//! Room for new data when `maxmemory` is reached: keys are sampled and the best of the sample go, as in Redis. What the
//! node says it takes beside keys and values counts as well ([`ExecContext::beside_bytes`]), but not what replicas are behind by: each
//! eviction is a write, and would make that more.
//!
//! An evicted document keeps its room in an index until that is renewed, so no further key goes for that room. Keys go earlier
//! instead, as far as a renewal would pass the limit by more than a quarter. Then the number of keys is steady.
//!
//! Each key that may go has the same chance to be in a sample, whatever its slot and database ([`storage::Keyspace::draw`]).
//!
//! The streams of change feeds are not evicted. A write that needs their room gets it, and they are trimmed right after.
//!
//! The access clock of an entry is 24 bits: seconds for LRU; minutes (16 bits) and a logarithmic counter (8) for LFU.
//!
//! Invariant: no lock is held when this begins, or while it waits for another.

pub use super::lru::{fresh, idle_s, lfu_decayed, plain_clock, touched};

use super::index_filling::renew_some;
use super::{Keys, may_remove_from};
use crate::execute::conclude::conclude_removal;
use crate::execute::locks::Locks;
use crate::execute::propagate::Cause;
use crate::feeds::{Catalogue, Feeds};
use crate::settings::{EvictionPolicy, notify};
use crate::text::glob;
use crate::{Error, ExecContext, Settings, Status};
use proto::Slot;
use smallvec::SmallVec;
use std::sync::Arc;
use storage::{Among, Entry, SlotGuard};

/// Keys removed before a command goes on although more room is wanted. Bounds the pause of one command.
const EVICTIONS_PER_COMMAND_MAX: usize = 64;
/// The same while memory is overdrawn, as when large values replace small ones. Choice: some milliseconds, and more bytes than a worker reads
/// of a client at a time.
const OVERDRAWN_EVICTIONS_MAX: usize = 4096;
/// One sample yields up to so many victims. Its reads from memory then overlap, and the next writes find room. Choice: 30 draws by default, about what a core reads at a time.
const VICTIMS_MAX: usize = 6;
/// There is one victim for so many keys that may go. Memory stays within the same part of the limit, but for the last victim.
const KEYS_FOR_A_VICTIM: u64 = 1024;
/// Keys looked at for one victim, beyond `maxmemory-samples`: some may not go, or go last.
const EXTRA_KEYS_MAX: u32 = 64;
/// The same where few keys may go: for a victim on flash, and with `maxmemory-except`. A few large values among many keys may take all room.
const EXTRA_KEYS_AMONG_FEW_MAX: u32 = 2048;
/// Draws that may miss for one victim. After many keys were deleted, each slot misses once.
const MISSES_MAX: usize = 4 * Slot::COUNT;
/// Memory is *overdrawn* when it is over the limit by this part of it. Until then eviction delays no command for long, and waits for slots that
/// other commands hold.
const OVERDRAFT_DIVISOR: u64 = 16;
/// A key that other regions are to keep can go only when they have all its changes. Clients may write meanwhile, until memory is over the limit
/// by a quarter, and by so many bytes. Choice: the writes of some seconds.
const REGIONS_OVERDRAFT_BYTES: u64 = 64 << 20;

/// More is used than `maxmemory` allows.
pub fn is_over(context: &ExecContext) -> bool {
    let limit = context.settings.maxmemory;
    limit > 0 && {
        let room = context.engine.search.room();
        bytes_with(context, if is_cache(context) { room.needed } else { room.held }) > limit
    }
}

/// Whether eviction or flash can make room for writes.
pub(crate) fn can_make_room(context: &ExecContext) -> bool {
    context.status.is_room_coming || is_cache(context) && dbs_with_victims(context).1 > 0
}

/// Memory is nearly full, and no key can go for new ones.
pub(super) fn is_refusal_near(context: &ExecContext) -> bool {
    let limit = context.settings.maxmemory;
    limit > 0 && bytes_beside_feeds(context) > limit - limit / OVERDRAFT_DIVISOR && !can_make_room(context)
}

/// What counts for the limit, without the streams of change feeds.
pub(crate) fn bytes_beside_feeds(context: &ExecContext) -> u64 {
    let of_feeds = context.engine.feed.slot_state().feeds.map_or(0, Feeds::stream_bytes);
    bytes_with(context, context.engine.search.room().held).saturating_sub(of_feeds)
}

/// As [`is_over`], unless the streams of change feeds can give up the rest.
pub(crate) fn is_full(context: &ExecContext) -> bool {
    is_over(context) && !takes_room_of_feeds(context)
}

#[cold]
fn takes_room_of_feeds(context: &ExecContext) -> bool {
    let has_room = |feeds: &&Feeds| {
        feeds.is_on()
            && !context.status.is_room_coming
            && bytes_beside_feeds(context) <= context.settings.maxmemory
    };
    context.engine.feed.slot_state().feeds.filter(has_room).inspect(|feeds| feeds.want_room()).is_some()
}

fn is_cache(context: &ExecContext) -> bool {
    context.settings.maxmemory_policy != EvictionPolicy::NoEviction && !context.status.is_room_coming
}

/// What counts for the limit if the documents in indexes take so many bytes.
fn bytes_with(context: &ExecContext, index_bytes: usize) -> u64 {
    context.engine.keyspace.used_bytes() + context.beside_bytes + index_bytes as u64
}

/// Whether keys are to go, if there are any that may.
fn wants_room(context: &ExecContext) -> bool {
    let (limit, peak) = (context.settings.maxmemory, context.engine.search.room().peak());
    is_over(context)
        || peak > 0 && is_cache(context) && bytes_with(context, peak) > limit.saturating_add(limit / 4)
}

fn is_nearly_full(context: &ExecContext) -> bool {
    let limit = context.settings.maxmemory;
    bytes_with(context, context.engine.search.room().needed) > limit - limit / KEYS_FOR_A_VICTIM
}

fn is_overdrawn(context: &ExecContext) -> bool {
    let limit = context.settings.maxmemory;
    bytes_with(context, context.engine.search.room().needed) > limit.saturating_add(limit / OVERDRAFT_DIVISOR)
}

fn waits_for_regions(context: &ExecContext) -> bool {
    let limit = context.settings.maxmemory;
    let bytes = bytes_with(context, context.engine.search.room().needed);
    bytes <= limit.saturating_add(REGIONS_OVERDRAFT_BYTES.max(limit / 4))
}

/// Whether the room of ended documents is needed. A cache does not wait until the new generation has no place beside the old one.
fn wants_renewal(context: &ExecContext) -> bool {
    let (limit, room) = (context.settings.maxmemory, context.engine.search.room());
    room.is_wasted()
        && match is_cache(context) {
            true => bytes_with(context, room.held + room.needed) > limit.saturating_add(limit / 8),
            false => is_over(context),
        }
}

/// Evicts until the limit is kept. `Err`: the policy forbids it or nothing can go; or values leave memory, which is waited for
/// ([`Status::is_room_coming`]).
pub fn make_room(context: &mut ExecContext) -> Result<(), Error> {
    if context.settings.maxmemory == 0 || !may_evict(context) {
        return Ok(());
    }
    if wants_renewal(context) {
        renew_some(context);
    }
    if !wants_room(context) {
        return Ok(());
    }
    if !is_cache(context) {
        return if takes_room_of_feeds(context) { Ok(()) } else { Err(Error::Oom) };
    }
    let (dbs, keys) = dbs_with_victims(context);
    let (victims, mut failures) = ((keys / KEYS_FOR_A_VICTIM).clamp(1, VICTIMS_MAX as u64) as usize, 0);
    for count in (victims..=OVERDRAWN_EVICTIONS_MAX).step_by(victims) {
        let mut sample = Sample::drawn(context, &dbs, victims, false);
        // The keys that are left over may be those in use.
        let is_waiting = sample.unsettled > 0 && sample.best.is_empty() && waits_for_regions(context);
        if sample.held > sample.seen && !is_overdrawn(context) || is_waiting {
            break;
        }
        sample.find_any(context);
        let Some((victim, others)) = sample.best.split_first() else {
            return if is_full(context) { Err(Error::Oom) } else { Ok(()) };
        };
        failures += usize::from(!evict(context, victim));
        // Each of the others stands for as many keys of the sample as the first.
        let backed = (sample.seen / samples_for_a_victim(context.settings)).saturating_sub(1);
        for victim in others.iter().take(backed as usize) {
            if !wants_room(context) && !is_nearly_full(context) {
                break;
            }
            evict(context, victim);
        }
        if !wants_room(context)
            || failures == EVICTIONS_PER_COMMAND_MAX
            || count >= EVICTIONS_PER_COMMAND_MAX && !is_overdrawn(context)
        {
            break;
        }
    }
    Ok(())
}

/// Evicts keys whose values are on flash, as the policy chooses among them, until about `bytes` are free there or clients should have
/// their turn. False: none may go.
pub fn make_room_on_flash(context: &mut ExecContext, bytes: u64) -> bool {
    if context.settings.maxmemory_policy == EvictionPolicy::NoEviction || !may_evict(context) {
        return false;
    }
    let ((dbs, _), mut freed) = (dbs_with_victims(context), 0);
    for _ in 0..EVICTIONS_PER_COMMAND_MAX {
        let Some(victim) = Sample::drawn(context, &dbs, 1, true).best.pop() else { break };
        if evict(context, &victim) {
            freed += victim.flash_bytes;
        }
        if freed >= bytes {
            break;
        }
    }
    freed > 0
}

/// Whether the data are this node's to remove: a replica keeps what its primary keeps, as does a primary that may have
/// been replaced; nothing goes from data that are not whole, nor while writes wait, since those are to stay as they are.
pub(crate) fn may_evict(context: &ExecContext) -> bool {
    let Status { is_replica, is_loading, is_paused, has_lease, .. } = context.status;
    let is_filling = || context.engine.feed.regions().is_some_and(|regions| regions.is_filling());
    let is_whole = !(is_loading || context.status.is_region_closed && is_filling());
    !is_replica && is_whole && !is_paused && (has_lease || context.cluster.is_none())
}

/// What keeps a node of a region that evicts for itself alone from evicting a key.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Obstacle {
    /// It is a sketch, a stream, or a value that is sent whole. The next write would start from nothing, and replace it in all regions.
    Type,
    /// Some region may lack a change of it.
    Unsettled,
    /// Only this region has changed it, and a cut keeps these changes here. If nothing else can go, it is deleted in all regions.
    Unsent,
}

struct Candidate {
    db: u16,
    slot: Slot,
    key: SmallVec<[u8; 48]>,
    /// See [`goes_last`].
    is_last: bool,
    flash_bytes: u64,
    /// The higher, the sooner it goes.
    score: u64,
}

/// Databases that have keys which may go, and the number of these keys.
fn dbs_with_victims(context: &ExecContext) -> (SmallVec<[u16; 16]>, u64) {
    let (keyspace, is_volatile) =
        (&*context.engine.keyspace, context.settings.maxmemory_policy.is_volatile());
    let (mut dbs, mut all) = (SmallVec::new(), 0);
    for db in 0..keyspace.databases() {
        let keys = if is_volatile { keyspace.expires_len(db) } else { keyspace.len(db) };
        if keys > 0 {
            dbs.push(db);
            all += keys;
        }
    }
    (dbs, all)
}

/// A random policy has nothing to choose by.
fn samples_for_a_victim(settings: &Settings) -> u32 {
    match settings.maxmemory_policy {
        EvictionPolicy::AllKeysRandom | EvictionPolicy::VolatileRandom => 1,
        _ => settings.maxmemory_samples.max(1),
    }
}

/// False: the key is in use, has gone meanwhile, or has to stay for other regions.
fn evict(context: &mut ExecContext, victim: &Candidate) -> bool {
    let Ok(locks) = Locks::take_for(context, &[victim.slot]) else { return false };
    let mut keys = Keys::new(context, locks, victim.db);
    keys.sees_expired = true;
    let is_evicted =
        may_evict_from(context, keys.locks.guard(victim.slot)) && keys.evict(victim.slot, &victim.key);
    keys.sees_expired = false;
    if is_evicted {
        keys.stats.evicted.add(1);
        keys.changed(&victim.key, notify::EVICTED, "evicted");
        keys.unit.push(victim.db, &[b"DEL".as_slice(), &victim.key]);
    }
    conclude_removal(context, &mut keys, victim.slot, Cause::Eviction);
    is_evicted
}

pub(crate) fn may_evict_from(context: &ExecContext, guard: &SlotGuard<'_>) -> bool {
    may_remove_from(context.cluster, guard) && !Keys::must_stay(context.engine, guard)
}

/// What was seen of the keyspace.
struct Sample<'a> {
    dbs: &'a [u16],
    among: Among,
    /// Only keys count whose values are on flash.
    is_for_flash: bool,
    /// Patterns of keys that may not go.
    spared: Option<Arc<[Vec<u8>]>>,
    /// The streams of these change feeds may not go either.
    feeds: Option<Arc<Catalogue>>,
    /// Keys that were spared.
    spared_seen: u32,
    /// The best first, and at most `victims`.
    best: SmallVec<[Candidate; VICTIMS_MAX]>,
    victims: usize,
    /// Keys that may go, and need not go last.
    seen: u32,
    /// Draws of slots that another command holds.
    held: u32,
    /// Keys that stay because of other regions, and those of them that only wait until these have them.
    held_back: u32,
    unsettled: u32,
}

impl<'a> Sample<'a> {
    /// Draws keys until `maxmemory-samples` of them for each victim may go.
    fn drawn(context: &mut ExecContext, dbs: &'a [u16], victims: usize, is_for_flash: bool) -> Sample<'a> {
        let keyspace = &*context.engine.keyspace;
        let wanted = samples_for_a_victim(context.settings).saturating_mul(victims as u32);
        let among =
            if context.settings.maxmemory_policy.is_volatile() { Among::Expiring } else { Among::All };
        let spared = keyspace.spared_from_eviction();
        let keys_max =
            wanted + if is_for_flash || spared.is_some() { EXTRA_KEYS_AMONG_FEW_MAX } else { EXTRA_KEYS_MAX };
        let mut sample = Sample {
            dbs,
            among,
            is_for_flash,
            spared,
            feeds: context.engine.feed.slot_state().feeds.filter(|feeds| feeds.is_on()).map(Feeds::catalogue),
            spared_seen: 0,
            best: SmallVec::new(),
            victims,
            seen: 0,
            held: 0,
            held_back: 0,
            unsettled: 0,
        };
        let (mut keys, mut misses) = (0, 0);
        while sample.seen + sample.held < wanted && keys < keys_max && misses < MISSES_MAX {
            let draw = |_| keyspace.draw(dbs, among, context.local.rng.next_u64());
            let draws: SmallVec<[_; 32]> = (sample.seen + sample.held..wanted).map_while(draw).collect();
            let Some(first) = draws.first() else { break };
            let places: SmallVec<[_; 32]> = draws.iter().map(|draw| (draw.slot, draw.rand)).collect();
            keyspace.prefetch_samples(first.db, &places);
            for draw in &draws {
                let Some(guard) = keyspace.lock(draw.slot) else {
                    sample.held += 1;
                    continue;
                };
                match guard.drawn(draw) {
                    Some(entry) => {
                        keys += 1;
                        sample.consider(context, &guard, draw.db, entry);
                    }
                    None => misses += 1,
                }
            }
        }
        sample
    }

    /// If no drawn key may go: takes one from the next slot that has some. Most keys may be held, or be in slots that arrive.
    fn find_any(&mut self, context: &mut ExecContext) {
        // Where all are spared, or stay because of regions, each write would visit all slots.
        let is_for_regions = self.held_back >= EXTRA_KEYS_MAX || context.status.is_region_closed;
        if !self.best.is_empty() || self.spared_seen >= EXTRA_KEYS_AMONG_FEW_MAX || is_for_regions {
            return;
        }
        let keyspace = &*context.engine.keyspace;
        let start =
            Slot::new(context.local.rng.below(Slot::COUNT as u64) as u16).expect("below their number");
        for &db in self.dbs {
            let before = keyspace.occupied(db, Slot::default()).take_while(|slot| *slot < start);
            for slot in keyspace.occupied(db, start).chain(before) {
                let Some(guard) = keyspace.try_lock(slot) else { continue };
                if let Some(entry) = guard.db(db).sample_among(self.among, context.local.rng.next_u64()) {
                    self.consider(context, &guard, db, entry);
                }
                if !self.best.is_empty() {
                    return;
                }
            }
        }
    }

    fn consider(&mut self, context: &mut ExecContext, guard: &SlotGuard<'_>, db: u16, entry: Entry<'_>) {
        if !may_evict_from(context, guard) || self.is_for_flash && entry.cold().is_none() {
            return;
        }
        let is_spared =
            |patterns: &[Vec<u8>]| patterns.iter().any(|pattern| glob::matches(pattern, entry.key(), false));
        if self.spared.as_deref().is_some_and(is_spared)
            || self.feeds.as_ref().is_some_and(|feeds| feeds.has_stream(db, entry.key()))
        {
            self.spared_seen += 1;
            return;
        }
        let regions =
            context.engine.feed.regions().filter(|regions| regions.evicts_alone(context.settings.maxmemory));
        let obstacle = regions.and_then(|regions| regions.obstacle(guard.slot(), entry));
        let is_last_resort =
            obstacle == Some(Obstacle::Unsent) && (self.is_for_flash || !waits_for_regions(context));
        if obstacle.is_some() && !is_last_resort {
            self.held_back += 1;
            self.unsettled += u32::from(obstacle != Some(Obstacle::Type));
            return;
        }
        let is_last = is_last_resort || !self.is_for_flash && goes_last(context, entry);
        self.seen += u32::from(!is_last);
        let (now_ms, rng) = (context.now.wall.0, &mut context.local.rng);
        let score = score(context.settings, entry.clock(), entry.expire_ms(), now_ms, rng);
        let place = self.best.partition_point(|best| (!best.is_last, best.score) >= (!is_last, score));
        if place < self.victims {
            let flash_bytes = entry.wanted(db, None).map_or(0, |value| value.bytes());
            let (slot, key) = (guard.slot(), SmallVec::from_slice(entry.key()));
            self.best.truncate(self.victims - 1);
            self.best.insert(place, Candidate { db, slot, key, is_last, flash_bytes, score });
        }
    }
}

/// A key whose value is on flash frees little memory, so others go before it. That ends when such keys take a third of the memory
/// themselves: they would push out all that is in use.
fn goes_last(context: &ExecContext, entry: Entry<'_>) -> bool {
    let tier = entry.cold().and_then(|_| context.engine.keyspace.tier());
    tier.is_some_and(|tier| tier.keys() * (entry.bytes() as u64) < context.settings.maxmemory / 3)
}

fn score(settings: &Settings, clock: u32, expire: Option<i64>, now_ms: i64, rng: &mut crate::Rng) -> u64 {
    match settings.maxmemory_policy {
        EvictionPolicy::AllKeysLru | EvictionPolicy::VolatileLru => idle_s(clock, now_ms) as u64,
        EvictionPolicy::AllKeysLrm | EvictionPolicy::VolatileLrm => idle_s(clock, now_ms) as u64,
        EvictionPolicy::AllKeysLfu | EvictionPolicy::VolatileLfu => {
            255 - settings.lfu.decayed(clock, now_ms) as u64
        }
        EvictionPolicy::VolatileTtl => u64::MAX - expire.unwrap_or(i64::MAX).max(0) as u64,
        _ => rng.next_u64(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keys::lru::{CLOCK_MAX, LFU_NEW, Lfu};

    #[test]
    fn idle_time_survives_the_clock_wrapping() {
        let last_s = CLOCK_MAX as i64;
        assert_eq!(idle_s(touched(0, last_s * 1000, false), (last_s + 11) * 1000), 11);
    }

    #[test]
    fn of_few_keys_those_with_an_expiry_time_go() {
        let mut r = crate::testing::Runner::default();
        r.all(&["SET a 1", "SET b 1 EX 100", "SET c 1"]);
        r.settings.maxmemory = 1;
        r.settings.maxmemory_policy = EvictionPolicy::VolatileTtl;
        assert_eq!(r.run("SET d 1"), "-OOM command not allowed when used memory > 'maxmemory'.\r\n");
        assert_eq!(r.run("EXISTS a b c"), ":2\r\n");
        r.settings.maxmemory_policy = EvictionPolicy::AllKeysLru;
        r.run("SET d 1");
        assert_eq!(r.run("EXISTS a c"), ":0\r\n");
    }

    #[test]
    fn spared_keys_stay_and_alone_they_fill_the_server() {
        let mut r = crate::testing::Runner::hot();
        let [jobs, cached] =
            [("jobs", 3000), ("cache", 100)].map(|(prefix, count)| add_keys(&mut r, prefix, count, 100));
        r.engine.keyspace.spare_from_eviction(vec![b"lock".to_vec(), b"jobs:*".to_vec()]);
        (r.settings.maxmemory, r.settings.maxmemory_policy) = (1, EvictionPolicy::AllKeysLru);
        assert_eq!(r.make_room(), Err(Error::Oom));
        assert_eq!(r.run(&jobs), ":3000\r\n");
        assert!(r.run(&cached).len() <= ":9\r\n".len(), "only a few are not found");
    }

    #[test]
    fn what_the_node_takes_beside_keys_and_values_counts() {
        let mut r = crate::testing::Runner::default();
        r.all(&["SET a 1", "SET b 1"]);
        r.settings.maxmemory = r.engine.keyspace.used_bytes() + 100_000;
        r.settings.maxmemory_policy = EvictionPolicy::AllKeysLru;
        r.beside_bytes = 90_000;
        r.run("SET c 1");
        assert_eq!(r.run("EXISTS a b c"), ":3\r\n");
        r.beside_bytes = 200_000;
        assert_eq!(r.run("SET d 1"), "-OOM command not allowed when used memory > 'maxmemory'.\r\n");
        assert_eq!(r.run("EXISTS a b c"), ":0\r\n");
    }

    #[test]
    fn a_transaction_does_not_grow_where_there_is_no_room() {
        let mut r = crate::testing::Runner::default();
        r.run("MULTI");
        r.settings.maxmemory = 1;
        assert_eq!(r.run("GET a"), "-OOM command not allowed when used memory > 'maxmemory'.\r\n");
        assert!(r.run("EXEC").starts_with("-EXECABORT"));
    }

    #[test]
    fn while_writes_wait_nothing_goes() {
        let mut r = crate::testing::Runner::default();
        r.run("SET a 1");
        r.settings.maxmemory = 1;
        r.settings.maxmemory_policy = EvictionPolicy::AllKeysLru;
        let evicted =
            |r: &mut crate::testing::Runner| r.make_room().is_err() || r.run("EXISTS a") == ":0\r\n";
        for held in [
            Status { is_paused: true, ..Status::default() },
            Status { is_replica: true, is_link_up: true, ..Status::default() },
        ] {
            r.status = held;
            assert!(!evicted(&mut r), "{held:?}");
        }
        r.status = Status::default();
        assert!(evicted(&mut r));
    }

    #[test]
    fn frequency_decays_by_the_minute() {
        let clock = fresh(0, true);
        assert_eq!(lfu_decayed(clock, 0), LFU_NEW);
        assert_eq!(lfu_decayed(clock, 3 * 60_000), LFU_NEW - 3);
        assert_eq!(lfu_decayed(clock, 60 * 60_000), 0);
        let slow = Lfu { decay_minutes: 2, ..Lfu::default() };
        assert_eq!(slow.decayed(clock, 5 * 60_000), LFU_NEW - 2);
        assert_eq!(Lfu { decay_minutes: 0, ..slow }.decayed(clock, 60 * 60_000), LFU_NEW);
    }

    #[test]
    fn use_counts_ever_more_slowly() {
        let mut clock = fresh(0, true);
        for i in 0..1000 {
            clock = touched(clock, i, true);
        }
        let counter = clock & 0xFF;
        assert!((10..100).contains(&counter), "{counter}");
    }

    /// Adds keys `prefix:0` and so on, a minute after those before. Returns the command that counts them.
    fn add_keys(r: &mut crate::testing::Runner, prefix: &str, count: usize, value_bytes: usize) -> String {
        r.now_ms += 60_000;
        r.engine.keyspace.set_clock(fresh(r.now_ms, false));
        let (value, keys): (_, Vec<String>) =
            ("v".repeat(value_bytes), (0..count).map(|i| format!("{prefix}:{i}")).collect());
        keys.iter().for_each(|key| _ = r.run_args(&[b"SET", key.as_bytes(), value.as_bytes()]));
        format!("EXISTS {}", keys.join(" "))
    }

    #[test]
    fn a_sample_for_several_victims_takes_idle_keys_and_leaves_the_cache_full() {
        let mut r = crate::testing::Runner::hot();
        add_keys(&mut r, "idle", 9000, 100);
        let in_use = add_keys(&mut r, "used", 1000, 100);
        let limit = r.engine.keyspace.used_bytes();
        (r.settings.maxmemory, r.settings.maxmemory_policy) = (limit, EvictionPolicy::AllKeysLru);
        let mut most_at_once = 0;
        for number in 0..2000 {
            let before = r.engine.keyspace.len(0);
            assert_eq!(r.run(&format!("SET new:{number:04} {}", "v".repeat(100))), "+OK\r\n");
            most_at_once = most_at_once.max(before + 1 - r.engine.keyspace.len(0));
            assert!(r.engine.keyspace.used_bytes() > limit - limit / 500);
        }
        assert!(most_at_once >= VICTIMS_MAX as u64);
        assert_eq!(r.run(&in_use), ":1000\r\n");
    }

    /// 3,000 idle keys of one tag and 200 newer ones without, a little over the limit. Returns the command that counts the newer ones.
    fn idle_tag_beside_sessions(policy: EvictionPolicy) -> (crate::testing::Runner, String) {
        let mut r = crate::testing::Runner::hot();
        let idle = add_keys(&mut r, "{cache}", 3000, 1000);
        let sessions = add_keys(&mut r, "session", 200, 1);
        for (keys, seconds) in [(&idle, 1000), (&sessions, 2000)] {
            keys.split(' ').skip(1).for_each(|key| _ = r.run(&format!("EXPIRE {key} {seconds}")));
        }
        r.now_ms += 60_000;
        r.run(&sessions.replace("EXISTS", "TOUCH"));
        r.settings.maxmemory = r.engine.keyspace.used_bytes() - 50_000;
        r.settings.maxmemory_policy = policy;
        (r, sessions)
    }

    #[test]
    fn idle_keys_go_first_although_they_share_a_tag() {
        for policy in [EvictionPolicy::AllKeysLru, EvictionPolicy::VolatileLru, EvictionPolicy::VolatileTtl] {
            let (mut r, sessions) = idle_tag_beside_sessions(policy);
            assert_eq!(r.make_room(), Ok(()));
            assert!(r.engine.keyspace.used_bytes() <= r.settings.maxmemory);
            assert_eq!(r.run(&sessions), ":200\r\n", "{policy:?}");
        }
    }

    #[test]
    fn keys_in_use_stay_while_the_slot_of_the_idle_ones_is_held_unless_memory_runs_out() {
        let (mut r, sessions) = idle_tag_beside_sessions(EvictionPolicy::AllKeysLru);
        let keyspace = r.engine.keyspace.clone();
        let held = keyspace.lock_wait(Slot::of_key(b"cache"));
        let all = keyspace.len(0);
        assert_eq!((r.make_room(), keyspace.len(0)), (Ok(()), all));
        r.settings.maxmemory /= 2;
        assert_eq!(r.make_room(), Err(Error::Oom));
        drop(held);
        r.settings.maxmemory = 0;
        assert_eq!(r.run(&sessions), ":0\r\n");
    }

    #[test]
    fn the_limit_holds_while_large_values_replace_small_ones() {
        let mut r = crate::testing::Runner::hot();
        add_keys(&mut r, "small", 20_000, 60);
        let limit = r.engine.keyspace.used_bytes();
        (r.settings.maxmemory, r.settings.maxmemory_policy) = (limit, EvictionPolicy::AllKeysLru);
        add_keys(&mut r, "large", 20, 50_000);
        assert!(r.engine.keyspace.used_bytes() < limit + limit / OVERDRAFT_DIVISOR + 70_000);
    }

    #[test]
    fn a_full_flash_loses_its_coldest_keys_if_the_policy_allows_it() {
        let mut r = crate::testing::Runner::with_store();
        let [old, new] = ["old", "new"].map(|prefix| add_keys(&mut r, prefix, 200, 990));
        r.engine.keyspace.chill_all().unwrap();
        r.now_ms -= 600_000;
        let oldest_in_memory = add_keys(&mut r, "kept", 200, 990);
        r.now_ms += 600_000;
        r.settings.maxmemory_samples = 20;
        for policy in [EvictionPolicy::NoEviction, EvictionPolicy::VolatileLru] {
            r.settings.maxmemory_policy = policy;
            assert!(!r.make_room_on_flash(1));
        }
        r.settings.maxmemory_policy = EvictionPolicy::AllKeysLru;
        r.status.is_replica = true;
        assert!(!r.make_room_on_flash(1));
        r.status.is_replica = false;
        assert!(r.make_room_on_flash(10_000));
        assert_eq!(r.replayed().iter().filter(|unit| unit.contains("DEL old:")).count(), 10);
        assert_eq!(
            [old, new, oldest_in_memory].map(|count| r.run(&count)),
            [":190\r\n", ":200\r\n", ":200\r\n"]
        );
    }

    #[test]
    fn cold_keys_go_last_unless_they_fill_the_memory() {
        for (value_bytes, do_go) in [(3000, false), (1, true)] {
            let mut r = crate::testing::Runner::with_store();
            let cold = add_keys(&mut r, &"c".repeat(500), 6000, 1);
            r.engine.keyspace.chill_all().unwrap();
            add_keys(&mut r, "hot", 3000, value_bytes);
            r.settings.maxmemory = r.engine.keyspace.used_bytes() - 30_000;
            r.settings.maxmemory_policy = EvictionPolicy::AllKeysLru;
            assert_eq!(r.make_room(), Ok(()));
            assert_eq!(r.run(&cold) != ":6000\r\n", do_go, "beside values of {value_bytes} bytes");
        }
    }
}
