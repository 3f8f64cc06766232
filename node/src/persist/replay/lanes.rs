//! Runs a long stretch of units on several threads. Units that share a slot go to the same *lane*, and keep their order there.
//! Where each unit has one slot, the threads that parse a stream also divide it, and no thread looks at all units.
//!
//! Invariant: no client sees that units of different lanes have changed their order. A replica holds the exclusive global lock for the
//! stretch, and a node that loads its log serves nobody.
//! Invariant: while clients wait for that lock, only commands run that take little time.

use super::host::{Failure, Nobody, StreamHost, batch_state};
use super::plan::{Plan, Unit};
use super::run::{PREFETCHED, Progress, look_at_link, run_unit};
use super::side_threads::PAUSE;
use super::{Applied, Applier, ApplyError, selected};
use crate::env::Env;
use crate::shared::Shared;
use crate::shared::batch_state::BatchState;
use crate::verify::marks;
use engine::spec::flag;
use engine::{FastPath, Local, Outcome, Session, Spec};
use proto::Slot;
use proto::resp::Reply;
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use storage::KeyAhead;

/// Units of a lane at least, on average. Choice: as long as it takes to wake a thread.
const LANE_UNITS: usize = 128;
/// Lanes for each thread: one that comes late leaves its lanes to the others.
const LANES_EACH: usize = 2;
/// Slots in a row that go to the same lane: their counters share cache lines.
const NEIGHBOURS: u16 = 16;
/// The longest unit for which clients wait.
const UNIT_BYTES_MAX: usize = 64 * 1024;
/// Stretches that run on one thread after a long command has kept the global lock from being taken. Each attempt holds clients up.
const PASSED_STRETCHES: u32 = 256;
/// Stands for a slot in all units without keys, so that messages keep their order.
const NO_SLOT: u16 = Slot::COUNT as u16;

/// Which units may run in lanes, and in how many lanes.
#[derive(Clone, Copy)]
pub(super) struct Division {
    /// No client looks at the data.
    is_alone: bool,
    /// The two series of a rule share a slot.
    is_cluster: bool,
    /// 0: there are no lanes.
    count: usize,
}

impl Division {
    /// Notes the lanes of a plan in it, if each of its units may run in one and uses one slot.
    pub fn divide(self, plan: &mut Plan<'_>) {
        let mut lanes = empty_lanes(self.count, plan.units.len());
        for (at, unit) in plan.units.iter().enumerate() {
            let has_only_keys = plan.own(unit).all(|(spec, _)| spec.names_its_keys());
            match unit.slot.filter(|_| self.count > 0 && has_only_keys && !self.is_in_order(plan, unit)) {
                Some(slot) => lanes[lane_of(slot.number(), self.count)].push(at),
                None => return,
            }
        }
        plan.lanes = Some(lanes);
    }

    /// Whether all units before this one must have run before it, and none behind it.
    fn is_in_order(self, plan: &Plan<'_>, unit: &Unit) -> bool {
        let fits = |spec: &Spec| match spec.names_its_keys() {
            true if spec.has(flag::LINKED) && !self.is_cluster => false,
            true => self.is_alone || spec.has(flag::FAST | flag::SHORT),
            false => matches!(spec.full_name.as_str(), "select" | "publish" | "spublish"),
        };
        match unit.spec {
            None => marks::is_mark(plan.args(unit)),
            Some(_) => {
                unit.raw.len() > UNIT_BYTES_MAX && !self.is_alone
                    || !plan.own(unit).all(|(spec, _)| fits(spec))
            }
        }
    }
}

/// The units of a lane: their numbers in each of some plans.
type Lane<'a> = Vec<(&'a Plan<'a>, &'a [usize])>;

impl<E: Env> Applier<E> {
    /// Whether stretches may run in lanes. With `cold-dir` a command may fail for its value, and nothing may overtake it then.
    pub fn has_lanes(&self) -> bool {
        self.shared.inboxes.len() > 1 && self.shared.engine.keyspace.tier().is_none()
    }

    /// The stretches of a plan that are worth several threads, in order.
    pub(super) fn stretches(&self, plan: &Plan<'_>) -> VecDeque<Range<usize>> {
        let len_min = 2 * self.shared.env.scale().of(LANE_UNITS);
        let (mut stretches, mut start) = (VecDeque::new(), 0);
        if plan.units.len() < len_min || !self.has_lanes() {
            return stretches;
        }
        let division = self.division();
        let is_in_order = |unit| division.is_in_order(plan, unit);
        for end in (0..=plan.units.len()).filter(|at| plan.units.get(*at).is_none_or(is_in_order)) {
            stretches.extend((end - start >= len_min).then_some(start..end));
            start = end + 1;
        }
        stretches
    }

    pub(super) fn division(&self) -> Division {
        Division {
            is_alone: self.link.is_none() && self.shared.state.is_loading.load(Ordering::Acquire),
            is_cluster: self.shared.settings().engine.series.is_cluster,
            count: if self.has_lanes() { LANES_EACH * self.shared.inboxes.len() } else { 0 },
        }
    }

    /// Runs plans that follow one another in the lanes that they have. False: nothing has run, since that cannot be done now.
    pub(super) fn run_divided(
        &mut self,
        plans: &[Plan<'_>],
        each: &mut dyn FnMut(&Applied<'_>),
    ) -> Result<bool, ApplyError> {
        let units: usize = plans.iter().map(|plan| plan.units.len()).sum();
        if units < 2 * self.shared.env.scale().of(LANE_UNITS)
            || plans.iter().any(|plan| plan.lanes.is_none())
            || self.shared.replication.written.is_on()
        {
            return Ok(false);
        }
        let lane = |number: usize| {
            plans.iter().filter_map(|plan| Some((plan, &plan.lanes.as_ref()?[number][..]))).collect()
        };
        let (lanes, db): (Vec<Lane>, _) = ((0..self.division().count).map(lane).collect(), self.session.db);
        self.run_together(&lanes, &|_| db, || {
            for plan in plans.iter().filter(|plan| !plan.units.is_empty()) {
                each(&Applied {
                    raw: plan.raw(0..plan.units.len()),
                    slot: None,
                    db,
                    db_after: db,
                    link_command: None,
                });
            }
        })
    }

    /// Runs the next units, up to `end`, in lanes; or none of them, if that cannot be done now.
    pub(super) fn run_lanes(&mut self, progress: &mut Progress<'_>, end: usize) -> Result<(), ApplyError> {
        let (plan, start) = (progress.plan, progress.next());
        if !self.may_share() {
            self.passed_stretches = self.passed_stretches.saturating_sub(1);
            return Ok(());
        }
        let count = ((end - start) / self.shared.env.scale().of(LANE_UNITS)).min(self.division().count);
        let numbers = lanes(plan, start..end, count);
        let lanes: Vec<Lane> = numbers.iter().map(|numbers| vec![(plan, &numbers[..])]).collect();
        let (mut db, databases) = (self.session.db, self.shared.engine.keyspace.databases());
        let mut dbs = vec![db];
        for unit in &plan.units[start..end] {
            for (_, args) in plan.own(unit).filter(|(spec, _)| spec.full_name == "select") {
                db = selected(args, databases).expect("the plan has checked it");
            }
            dbs.push(db);
        }
        let tell = || {
            progress.dbs.extend(&dbs[1..]);
            progress.tell_together();
        };
        if self.run_together(&lanes, &|at| dbs[at - start], tell)? {
            self.session.db = db;
        }
        Ok(())
    }

    fn may_share(&self) -> bool {
        // Subscribers would see the order of the notifications.
        let is_seen = self.shared.settings().engine.notify_keyspace_events != 0 && !self.division().is_alone;
        self.passed_stretches == 0 && !is_seen
    }

    /// Runs lanes on all threads, and `then` under the same hold of the global lock. False: nothing has run, since that cannot be done
    /// now. `db_of`: the database before the unit with this number.
    fn run_together(
        &mut self,
        lanes: &[Lane<'_>],
        db_of: &(dyn Fn(usize) -> u16 + Sync),
        then: impl FnOnce(),
    ) -> Result<bool, ApplyError> {
        if !self.may_share() {
            return Ok(false);
        }
        let is_alone = self.division().is_alone;
        let Applier { shared, gate, local, errors, link, pool, passed_stretches, .. } = self;
        let (_inside, _closed) = match is_alone {
            true => (Some(gate.enter_wait()), None),
            false if let Some(closed) = shared.engine.keyspace.gate().try_close() => (None, Some(closed)),
            false => {
                *passed_stretches = PASSED_STRETCHES;
                return Ok(false);
            }
        };
        look_at_link(shared, *link)?;
        let settings = shared.settings.load_full();
        let (state, seed) = (batch_state(shared, &settings), local.rng.next_u64());
        let failures =
            pool.map(shared, lanes, |thread, lane| run_lane(shared, &state, thread, seed, db_of, lane));
        failures.into_iter().flatten().for_each(|failure| errors.report(failure));
        errors.check()?;
        then();
        Ok(true)
    }
}

fn empty_lanes(count: usize, units: usize) -> Vec<Vec<usize>> {
    (0..count).map(|_| Vec::with_capacity(2 * units / count)).collect()
}

fn lane_of(slot: u16, count: usize) -> usize {
    usize::from(slot / NEIGHBOURS) % count
}

/// The numbers of these units in so many lanes.
fn lanes(plan: &Plan<'_>, units: Range<usize>, count: usize) -> Vec<Vec<usize>> {
    let mut groups = Groups((0..=NO_SLOT).collect());
    let mut slot_of = |unit: &Unit| {
        let mut slots = plan.own(unit).flat_map(|(spec, args)| match spec.names_its_keys() {
            true => spec.slots(args).unwrap_or_default().iter().map(|slot| slot.number()).collect(),
            false => smallvec::SmallVec::<[u16; 4]>::from_slice(&[NO_SLOT]),
        });
        let first = slots.next().unwrap_or(NO_SLOT);
        slots.for_each(|slot| groups.join(first, slot));
        first
    };
    let slots: Vec<u16> = (plan.units[units.clone()].iter())
        .map(|unit| match (unit.spec, unit.slot) {
            (Some(spec), Some(slot)) if spec.is_plain => slot.number(),
            _ => slot_of(unit),
        })
        .collect();
    let mut lanes = empty_lanes(count, units.len());
    for (at, slot) in units.zip(slots) {
        lanes[lane_of(groups.root(slot), count)].push(at);
    }
    lanes
}

/// Slots that units use together: a union-find structure.
struct Groups(Vec<u16>);

impl Groups {
    fn root(&mut self, mut slot: u16) -> u16 {
        while self.0[usize::from(slot)] != slot {
            let grandparent = self.0[usize::from(self.0[usize::from(slot)])];
            self.0[usize::from(slot)] = grandparent;
            slot = grandparent;
        }
        slot
    }
    fn join(&mut self, one: u16, other: u16) {
        let (one, other) = (self.root(one), self.root(other));
        self.0[usize::from(other)] = one;
    }
}

/// Returns the commands that failed, with their replies.
fn run_lane<E: Env>(
    shared: &Shared<E>,
    state: &BatchState<'_>,
    thread: usize,
    seed: u64,
    db_of: &dyn Fn(usize) -> u16,
    lane: &Lane<'_>,
) -> Vec<Failure> {
    // No long command runs on a side thread meanwhile, so their counters are free.
    let stats = super::side_threads::stats(shared, thread);
    let (mut local, mut host) = (Local::new(seed, Arc::new(Nobody)), StreamHost::new(shared));
    local.ticked = (shared.env.ticks())();
    let mut context = state.exec_context(shared, stats, &mut local, &mut host, None);
    let (mut session, mut out, mut failures) = (Session::for_replay(), Reply::new(false), Vec::new());
    let (mut fast_path, mut keys): (Option<FastPath>, Vec<KeyAhead>) = (None, Vec::new());
    let chunks = lane
        .iter()
        .flat_map(|(plan, numbers)| numbers.chunks(PREFETCHED).map(move |together| (*plan, together)));
    for (plan, together) in chunks {
        keys.clear();
        together.iter().for_each(|at| keys.extend_from_slice(plan.keys(*at..at + 1)));
        // Another core may have parsed them. In one loop their reads overlap.
        let args = together.iter().flat_map(|at| plan.args(&plan.units[*at]).iter().take(3));
        std::hint::black_box(args.filter_map(|arg| arg.last()).fold(0, |all, byte| all ^ byte));
        shared.engine.keyspace.prefetch_with_slots(db_of(together[0]), &keys);
        for at in together.iter().copied() {
            let (Some(spec), failed) = (plan.units[at].spec, stats.errors.get()) else { continue };
            if session.db != db_of(at) {
                fast_path.take().into_iter().for_each(|fast_path| fast_path.close(&mut context));
                session.db = db_of(at);
            }
            loop {
                match run_unit(&mut context, &mut fast_path, &mut session, plan, at, &mut out) {
                    Outcome::Done => break,
                    // Background work holds the slot for a moment.
                    Outcome::Busy(_) => shared.env.stall(PAUSE),
                    _ => break super::host::refuse_unfinished(stats, &mut out),
                }
            }
            session.leave_lock_queue();
            if stats.errors.get() > failed {
                failures.push(Failure::new(spec, plan.args(&plan.units[at]), &out));
            }
        }
    }
    fast_path.into_iter().for_each(|fast_path| fast_path.close(&mut context));
    failures
}
