//! Units of a stream or a log that are ready to run: their commands are looked up, and their keys hashed.

use super::{ApplyError, selected};
use engine::execute::session::Multi;
use engine::{Args, Engine, Error, Spec};
use proto::Slot;
use std::ops::Range;
use storage::KeyAhead;

/// Units in their order.
#[derive(Default)]
pub(super) struct Plan<'a> {
    pub units: Vec<Unit<'a>>,
    /// The bytes of a stream, in which those of the units follow one another. Empty for the append-only file.
    pub stream: &'a [u8],
    /// The numbers of the units in each lane, if the thread that made the plan could divide them: see [`super::lanes::Division`].
    pub lanes: Option<Vec<Vec<usize>>>,
    args: Vec<&'a [u8]>,
    /// The commands of transactions, and where their arguments are.
    queued: Vec<(&'static Spec, Range<usize>)>,
    keys: Vec<KeyAhead>,
}

pub(super) struct Unit<'a> {
    /// Its bytes as they came.
    pub raw: &'a [u8],
    /// Its command, or EXEC. `None`: it is not carried out.
    pub spec: Option<&'static Spec>,
    /// The slot of all its keys; `None`: of several, or none.
    pub slot: Option<Slot>,
    args: Range<usize>,
    /// `None`: it is no transaction.
    queued: Option<Range<usize>>,
    keys: Range<usize>,
}

impl<'a> Plan<'a> {
    /// With room for about so many units.
    pub fn with_capacity(units: usize) -> Plan<'a> {
        let (args, keys) = (Vec::with_capacity(3 * units), Vec::with_capacity(units));
        Plan { units: Vec::with_capacity(units), args, keys, ..Plan::default() }
    }

    /// Adds one command. `Err`: no unit was added.
    pub fn push(
        &mut self,
        engine: &Engine,
        args: impl Iterator<Item = &'a [u8]>,
        raw: &'a [u8],
    ) -> Result<(), ApplyError> {
        let ((spec, args), first) = (self.resolve(engine, args)?, self.keys.len());
        let own = &self.args[args.clone()];
        spec.keys_ahead(own.len()).each(|at| self.keys.push(engine.keyspace.key_for_later(own[at])));
        let slot = match spec.is_single_key {
            true => Some(self.keys[first].slot),
            false => common(spec.slots(own).into_iter().flatten()),
        };
        self.units.push(Unit {
            raw,
            spec: Some(spec),
            slot,
            args,
            queued: None,
            keys: first..self.keys.len(),
        });
        Ok(())
    }

    /// As [`Plan::push`], the commands between MULTI and EXEC.
    pub fn push_transaction(
        &mut self,
        engine: &Engine,
        commands: impl Iterator<Item = impl Iterator<Item = &'a [u8]>>,
        raw: &'a [u8],
    ) -> Result<(), ApplyError> {
        let first = self.queued.len();
        for args in commands {
            let command = self.resolve(engine, args)?;
            self.queued.push(command);
        }
        self.push(engine, [b"EXEC".as_slice()].into_iter(), raw)?;
        let slots =
            self.queued[first..].iter().filter_map(|(spec, args)| spec.slots(&self.args[args.clone()]));
        let unit = self.units.last_mut().expect("just added");
        (unit.slot, unit.queued) = (common(slots.flatten()), Some(first..self.queued.len()));
        Ok(())
    }

    /// Adds a unit that is dropped. What follows is meant for the database that it has selected.
    pub fn push_dropped(
        &mut self,
        engine: &Engine,
        commands: impl Iterator<Item = impl Iterator<Item = &'a [u8]>>,
        raw: &'a [u8],
    ) -> Result<(), ApplyError> {
        let is_select =
            |args: &Vec<&[u8]>| matches!(args[..], [name, _] if name.eq_ignore_ascii_case(b"SELECT"));
        match commands.map(Vec::from_iter).filter(is_select).last() {
            Some(select) => self.push_transaction(engine, [select.into_iter()].into_iter(), raw)?,
            None => self.push_passed(std::iter::empty(), raw),
        }
        Ok(())
    }

    /// Adds bytes that are only passed on.
    pub fn push_passed(&mut self, args: impl Iterator<Item = &'a [u8]>, raw: &'a [u8]) {
        let (args, keys) = (self.add_args(args), self.keys.len()..self.keys.len());
        self.units.push(Unit { raw, spec: None, slot: None, args, queued: None, keys });
    }

    /// One plan with the units of plans that follow one another.
    pub fn joined(parts: Vec<Plan<'a>>) -> Plan<'a> {
        let mut parts = parts.into_iter();
        let mut plan = Plan { lanes: None, ..parts.next().unwrap_or_default() };
        parts.for_each(|next| plan.append(next));
        plan
    }

    fn append(&mut self, next: Plan<'a>) {
        let (args, queued, keys) = (self.args.len(), self.queued.len(), self.keys.len());
        let behind = |range: Range<usize>, len: usize| range.start + len..range.end + len;
        self.units.extend(next.units.into_iter().map(|unit| Unit {
            args: behind(unit.args, args),
            queued: unit.queued.map(|range| behind(range, queued)),
            keys: behind(unit.keys, keys),
            ..unit
        }));
        self.queued.extend(next.queued.into_iter().map(|(spec, range)| (spec, behind(range, args))));
        self.args.extend(next.args);
        self.keys.extend(next.keys);
    }

    fn add_args(&mut self, args: impl Iterator<Item = &'a [u8]>) -> Range<usize> {
        let first = self.args.len();
        self.args.extend(args);
        first..self.args.len()
    }

    fn resolve(
        &mut self,
        engine: &Engine,
        args: impl Iterator<Item = &'a [u8]>,
    ) -> Result<(&'static Spec, Range<usize>), ApplyError> {
        let range = self.add_args(args);
        let args = &self.args[range.clone()];
        let spec = match args {
            [] => Err(Error::text("ERR an empty command")),
            args => engine.table.resolve_replayed(args),
        };
        let spec = spec.map_err(|e| ApplyError::Unknown(e.to_string()))?;
        // Data that would go into another database than it came from is worse than none.
        if spec.full_name == "select" && selected(args, engine.keyspace.databases()).is_none() {
            let db = String::from_utf8_lossy(args[1]);
            return Err(ApplyError::Command(format!("database {db} is out of range: raise 'databases'")));
        }
        Ok((spec, range))
    }

    pub fn args(&self, unit: &Unit) -> Args<'_> {
        &self.args[unit.args.clone()]
    }

    /// The command of a unit, or those of its transaction.
    #[inline]
    pub fn own(&self, unit: &Unit) -> impl Iterator<Item = (&'static Spec, Args<'_>)> {
        let queued = &self.queued[unit.queued.clone().unwrap_or_default()];
        let queued = queued.iter().map(|(spec, args)| (*spec, &self.args[args.clone()]));
        queued.chain(unit.spec.filter(|_| unit.queued.is_none()).map(|spec| (spec, self.args(unit))))
    }

    /// The bytes of units that follow one another in a stream.
    pub fn raw(&self, units: Range<usize>) -> &'a [u8] {
        let start = |unit: &Unit| self.stream.element_offset(unit.raw.first()?);
        let (first, last) = (&self.units[units.start], &self.units[units.end - 1]);
        start(first).zip(start(last)).map_or(&[], |(first, at)| &self.stream[first..at + last.raw.len()])
    }

    /// The first keys of units that follow one another.
    pub fn keys(&self, units: Range<usize>) -> &[KeyAhead] {
        &self.keys[self.units[units.start].keys.start..self.units[units.end - 1].keys.end]
    }

    /// What a client's session would hold before this unit's command.
    pub fn transaction(&self, unit: &Unit) -> Option<Box<Multi>> {
        let (queued, mut multi) = (&self.queued[unit.queued.clone()?], Box::<Multi>::default());
        queued.iter().for_each(|(spec, args)| multi.push(spec, &self.args[args.clone()]));
        Some(multi)
    }
}

fn common(mut slots: impl Iterator<Item = Slot>) -> Option<Slot> {
    slots.next().filter(|first| slots.all(|slot| slot == *first))
}
