//! Units of commands as they stand in a buffer: one command, or those between MULTI and EXEC.

use std::ops::Range;

/// Units that were read together, in the order of the file. Their bytes stand in the reader's buffer.
pub struct Units<'a> {
    buffer: &'a [u8],
    found: &'a Found,
}

impl<'a> Units<'a> {
    pub fn iter(&self) -> impl Iterator<Item = Unit<'a>> {
        let Units { buffer, found } = *self;
        found.units.iter().map(move |unit| Unit { buffer, found, commands: &found.commands[unit.clone()] })
    }
}

/// Commands to be executed all or none: one, or those between MULTI and EXEC (without these two).
#[derive(Clone, Copy)]
pub struct Unit<'a> {
    buffer: &'a [u8],
    found: &'a Found,
    commands: &'a [Place],
}

impl<'a> Unit<'a> {
    /// How many there are. A transaction may be empty.
    pub fn len(&self) -> usize {
        self.commands.len()
    }
    pub fn is_empty(&self) -> bool {
        self.commands.is_empty()
    }
    /// For each command its arguments, the name first.
    pub fn commands(&self) -> impl Iterator<Item = impl Iterator<Item = &'a [u8]>> {
        let Unit { buffer, found, commands } = *self;
        commands.iter().map(move |c| found.args[c.args.clone()].iter().map(|arg| &buffer[arg.clone()]))
    }
    /// The first command as it stands in the file. Panics if there is none.
    pub fn raw(&self) -> &'a [u8] {
        &self.buffer[self.commands[0].raw.clone()]
    }
}

/// Where a command is.
struct Place {
    /// Its arguments, in [`Found::args`].
    args: Range<usize>,
    /// Its bytes in the buffer.
    raw: Range<usize>,
}

/// Where units, their commands and arguments are in a buffer.
#[derive(Default)]
pub(super) struct Found {
    args: Vec<Range<usize>>,
    commands: Vec<Place>,
    /// Their commands.
    units: Vec<Range<usize>>,
    /// The first command behind a MULTI without EXEC.
    open: Option<usize>,
}

impl Found {
    /// Where the places of the next command's arguments are to be appended.
    pub(super) fn args(&mut self) -> &mut Vec<Range<usize>> {
        &mut self.args
    }
    pub(super) fn units<'a>(&'a self, buffer: &'a [u8]) -> Units<'a> {
        Units { buffer, found: self }
    }
    pub(super) fn len(&self) -> usize {
        self.units.len()
    }
    /// Whether a transaction has begun that has not ended.
    pub(super) fn is_open(&self) -> bool {
        self.open.is_some()
    }

    /// Takes in the command at `raw`, whose arguments were appended. `Err`: it does not belong there.
    pub(super) fn take(&mut self, buffer: &[u8], raw: Range<usize>) -> Result<(), &'static str> {
        let first = self.commands.last().map_or(0, |last| last.args.end);
        let name = &buffer[self.args[first].clone()];
        let next = self.commands.len();
        if name.eq_ignore_ascii_case(b"MULTI") {
            self.args.truncate(first);
            if self.open.replace(next).is_some() {
                return Err("MULTI inside a transaction");
            }
        } else if name.eq_ignore_ascii_case(b"EXEC") {
            self.args.truncate(first);
            self.units.push(self.open.take().ok_or("EXEC without MULTI")?..next);
        } else {
            self.commands.push(Place { args: first..self.args.len(), raw });
            if self.open.is_none() {
                self.units.push(next..next + 1);
            }
        }
        Ok(())
    }

    /// Forgets all units, behind which `cut` bytes of the buffer go. A transaction without end stays.
    pub(super) fn forget_units(&mut self, cut: usize) {
        self.units.clear();
        let Some(open) = &mut self.open else {
            self.args.clear();
            return self.commands.clear();
        };
        if cut == 0 {
            return;
        }
        let first = self.commands.get(*open).map_or(self.args.len(), |command| command.args.start);
        self.args.drain(..first);
        self.commands.drain(..std::mem::take(open));
        let back = |place: &mut Range<usize>, by| *place = place.start - by..place.end - by;
        self.args.iter_mut().for_each(|arg| back(arg, cut));
        for command in &mut self.commands {
            back(&mut command.args, first);
            back(&mut command.raw, cut);
        }
    }
}
