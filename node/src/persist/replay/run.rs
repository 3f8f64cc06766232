//! Runs the units of a plan in order: short commands by the fast path, long ones on side threads, a few under the exclusive global lock.
//! Long stretches of short commands go to [`super::lanes`].

use super::host::{Failure, Failures, StreamHost, batch_state};
use super::plan::Plan;
use super::side_threads::{Job, PAUSE};
use super::{Applied, Applier, ApplyError, selected};
use crate::env::Env;
use crate::persist::values_ahead::needs_lost_value;
use crate::shared::{Shared, Thread};
use crate::verify::marks;
use engine::spec::flag;
use engine::stats::Stats;
use engine::{ExecContext, FastPath, Outcome, Session, execute};
use proto::Slot;
use proto::resp::Reply;

/// Units whose memory is asked for together. As in a worker.
pub(super) const PREFETCHED: usize = 32;

/// How far a plan has come.
pub(super) struct Progress<'a> {
    pub plan: &'a Plan<'a>,
    /// The database before each unit that has begun, and behind the last of them.
    pub dbs: Vec<u16>,
    /// Units that `each` has got.
    told: usize,
    /// The last unit, if it is a mark at which a digest is still to be taken.
    mark: Option<usize>,
    each: &'a mut dyn FnMut(&Applied<'_>),
}

impl Progress<'_> {
    /// The first unit that has not begun.
    pub fn next(&self) -> usize {
        self.dbs.len() - 1
    }

    /// Tells of all units before the one that is still `running`.
    fn tell(&mut self, running: Option<usize>, errors: &Failures) {
        if errors.has_stopped() {
            return;
        }
        while self.told < running.unwrap_or(self.next()) {
            let unit = &self.plan.units[self.told];
            self.tell_until(self.told + 1, unit.raw, unit.slot);
        }
    }

    /// Tells of all units that have begun, and at once of those between two that are not carried out.
    pub fn tell_together(&mut self) {
        while self.told < self.next() {
            let count =
                self.plan.units[self.told..self.next()].iter().take_while(|unit| unit.spec.is_some()).count();
            let end = self.told + count.max(1);
            self.tell_until(end, self.plan.raw(self.told..end), None);
        }
    }

    #[inline]
    fn tell_until(&mut self, end: usize, raw: &[u8], slot: Option<Slot>) {
        let unit = &self.plan.units[self.told];
        let link_command = Some(self.plan.args(unit)).filter(|args| unit.spec.is_none() && !args.is_empty());
        (self.each)(&Applied { raw, slot, db: self.dbs[self.told], db_after: self.dbs[end], link_command });
        self.told = end;
    }
}

impl<E: Env> Applier<E> {
    /// `each` is called for each unit in order, under the global lock.
    pub(super) fn run(
        &mut self,
        plan: &Plan<'_>,
        each: &mut dyn FnMut(&Applied<'_>),
    ) -> Result<(), ApplyError> {
        self.run_units(plan, each).inspect_err(|_| self.session.leave_lock_queue())
    }

    fn run_units(&mut self, plan: &Plan<'_>, each: &mut dyn FnMut(&Applied<'_>)) -> Result<(), ApplyError> {
        let mut progress =
            Progress { plan, dbs: Vec::with_capacity(plan.units.len() + 1), told: 0, mark: None, each };
        progress.dbs.push(self.session.db);
        if self.shared.replication.written.is_on() {
            self.note_written(plan);
        }
        let mut stretches = self.stretches(plan);
        while progress.next() < plan.units.len() {
            if let Some(stretch) = stretches.pop_front_if(|stretch| stretch.start == progress.next()) {
                self.run_lanes(&mut progress, stretch.end)?;
                continue;
            }
            let end = stretches.front().map_or(plan.units.len(), |stretch| stretch.start);
            match self.run_shared(&mut progress, end)? {
                Outcome::NeedsGate => self.run_exclusive(&mut progress)?,
                Outcome::Later => self.run_job(&progress),
                Outcome::Busy(_) => self.shared.block_stream(&self.session.ticket),
                _ => {}
            }
            self.errors.check()?;
            if let (Some(at), Some(link)) = (progress.mark.take(), self.link) {
                marks::take(&self.shared, link, plan.args(&plan.units[at]));
            }
        }
        Ok(())
    }

    /// Notes the keys of a plan for clients that compare this node with its primary.
    #[cold]
    fn note_written(&self, plan: &Plan<'_>) {
        let mut db = self.session.db;
        for (spec, args) in plan.units.iter().flat_map(|unit| plan.own(unit)) {
            if spec.full_name == "select" {
                db = selected(args, self.shared.engine.keyspace.databases()).unwrap_or(db);
            }
            for position in spec.key_positions(args).unwrap_or_default() {
                self.shared.replication.written.note(db, args[position]);
            }
        }
    }

    /// Runs units before `end` under one hold of the global lock, until one cannot run or another thread wants the lock. Returns what
    /// became of the last.
    fn run_shared(&mut self, progress: &mut Progress<'_>, end: usize) -> Result<Outcome, ApplyError> {
        let Applier { shared, gate, local, session, out, errors, side_threads, link, .. } = self;
        let (plan, keyspace) = (progress.plan, &shared.engine.keyspace);
        let Some(_inside) = gate.enter_soon() else {
            shared.queue_at_gate(&mut session.ticket);
            return Ok(Outcome::again_later());
        };
        look_at_link(shared, *link)?;
        let (settings, stats) = (shared.settings(), stream_stats(shared));
        let (batch_state, mut host) = (batch_state(shared, &settings), StreamHost::new(shared));
        local.ticked = (shared.env.ticks())();
        let mut context = batch_state.exec_context(shared, stats, local, &mut host, None);
        let has_side_threads = link.is_some() && shared.env.has_side_threads();
        let (mut fast_path, mut outcome) = (None, Outcome::Done);
        let has_losses = keyspace.tier().is_some_and(|tier| tier.has_losses());
        while let Some(unit) = plan.units[..end].get(progress.next()) {
            let at = progress.next();
            if at.is_multiple_of(PREFETCHED) {
                keyspace
                    .prefetch_with_slots(session.db, plan.keys(at..plan.units.len().min(at + PREFETCHED)));
            }
            // So that no half of a transaction runs, and nothing overtakes a long command that fails.
            if has_losses && needs_lost_value(&shared.engine, session.db, unit.raw) {
                side_threads.join(errors);
                progress.tell(None, errors);
                errors.lacks_value = true;
                break;
            }
            if let Some(spec) = unit.spec {
                let failed = stats.errors.get();
                context.may_move = has_side_threads && spec.names_its_keys();
                outcome = match has_side_threads && spec.has(flag::LONG) {
                    true => run_long_unit(&mut context, &mut fast_path, session, plan, at, out),
                    false => run_unit(&mut context, &mut fast_path, session, plan, at, out),
                };
                match outcome {
                    Outcome::Elsewhere => {
                        side_threads.begin(
                            shared,
                            Job { unit: at, spec, raw: unit.raw.to_vec(), db: session.db },
                            errors,
                        );
                        context.local.ticked = (shared.env.ticks())();
                    }
                    Outcome::Busy(_) if side_threads.oldest(errors).is_some() => {
                        shared.env.stall(PAUSE);
                        continue;
                    }
                    Outcome::Busy(_) | Outcome::NeedsGate | Outcome::Later => break,
                    _ if stats.errors.get() > failed => {
                        errors.report(Failure::new(spec, plan.args(unit), out))
                    }
                    _ => {}
                }
            } else if marks::is_mark(plan.args(unit)) {
                progress.mark = Some(at);
            }
            session.leave_lock_queue();
            progress.dbs.push(session.db);
            progress.tell(side_threads.oldest(errors), errors);
            if keyspace.gate().is_closed() || errors.has_stopped() || progress.mark.is_some() {
                break;
            }
        }
        fast_path.into_iter().for_each(|fast_path| fast_path.close(&mut context));
        side_threads.join(errors);
        progress.tell(None, errors);
        Ok(outcome)
    }

    /// Makes a graph's next version without any lock, while clients read the one before. The next unit then runs again.
    fn run_job(&mut self, progress: &Progress<'_>) {
        self.session.leave_lock_queue();
        let (_, args) =
            progress.plan.own(&progress.plan.units[progress.next()]).next().expect("it has left the job");
        let job = self.local.effects.graphs.job.as_mut().expect("it was left");
        job.run(args, false, &|| look_at_link(&self.shared, self.link).is_err());
    }

    /// Runs the next unit under the exclusive global lock, if that is to be had.
    fn run_exclusive(&mut self, progress: &mut Progress<'_>) -> Result<(), ApplyError> {
        let (shared, unit) = (&*self.shared, &progress.plan.units[progress.next()]);
        let Some(closed) = shared.engine.keyspace.close_in_turn(&mut self.session.ticket) else {
            shared.block_stream(&self.session.ticket);
            return Ok(());
        };
        look_at_link(shared, self.link)?;
        let (settings, stats) = (shared.settings(), stream_stats(shared));
        let (batch_state, mut host) = (batch_state(shared, &settings), StreamHost::new(shared));
        let mut context = batch_state.exec_context(shared, stats, &mut self.local, &mut host, Some(&closed));
        let (spec, failed) = (unit.spec.expect("it has asked for the lock"), stats.errors.get());
        execute(&mut context, &mut self.session, &Ok(spec), progress.plan.args(unit), None, &mut self.out);
        if stats.errors.get() > failed {
            self.errors.report(Failure::new(spec, progress.plan.args(unit), &self.out));
        }
        progress.dbs.push(self.session.db);
        progress.tell(None, &self.errors);
        Ok(())
    }
}

/// Runs the unit with this number, by the fast path if it can. That stays open for the next unit.
#[inline]
pub(super) fn run_unit<'g>(
    context: &mut ExecContext<'g>,
    fast_path: &mut Option<FastPath<'g>>,
    session: &mut Session,
    plan: &Plan<'_>,
    at: usize,
    out: &mut Reply,
) -> Outcome {
    let unit = &plan.units[at];
    let (spec, args) = (unit.spec.expect("it is carried out"), plan.args(unit));
    out.clear();
    let plain = spec.names_its_keys().then(|| {
        let fast_path = fast_path.get_or_insert_with(|| FastPath::open_replay(context, session));
        fast_path.run(context, session, spec, plan.keys(at..at + 1), args, unit.raw, out)
    });
    plain.flatten().unwrap_or_else(|| {
        fast_path.take().into_iter().for_each(|fast_path| fast_path.close(context));
        // A transaction that had to wait is still there.
        session.multi = session.multi.take().or_else(|| plan.transaction(unit));
        execute(context, session, &Ok(spec), args, None, out)
    })
}

/// As [`run_unit`]. [`Outcome::Later`]: its first command has left a job, and nothing was done.
#[inline(never)]
fn run_long_unit<'g>(
    context: &mut ExecContext<'g>,
    fast_path: &mut Option<FastPath<'g>>,
    session: &mut Session,
    plan: &Plan<'_>,
    at: usize,
    out: &mut Reply,
) -> Outcome {
    if !plan.own(&plan.units[at]).next().is_some_and(|(first, _)| first.has(flag::DETACHES)) {
        return run_unit(context, fast_path, session, plan, at, out);
    }
    // An open fast path has the effects.
    fast_path.take().into_iter().for_each(|fast_path| fast_path.close(context));
    context.local.effects.graphs.may_detach = true;
    let outcome = run_unit(context, fast_path, session, plan, at, out);
    let graphs = &mut context.local.effects.graphs;
    graphs.may_detach = false;
    if matches!(outcome, Outcome::Elsewhere) && graphs.job.is_some() { Outcome::Later } else { outcome }
}

/// Under the global lock: nothing is carried out for a link that has ended.
pub(super) fn look_at_link<E: Env>(shared: &Shared<E>, link: Option<u64>) -> Result<(), ApplyError> {
    match link {
        Some(link) if link != shared.replication.link_number() => Err(ApplyError::Ended),
        _ => Ok(()),
    }
}

fn stream_stats<E: Env>(shared: &Shared<E>) -> &Stats {
    shared.stats_of(Thread::Stream)
}
