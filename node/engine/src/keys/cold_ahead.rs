//! Asking for values that commands will need and that are not in memory: all that one needs at once, before it has begun, and those of
//! commands that follow.

use super::Keys;
use super::guests::Guests;
use crate::spec::table::Spec;
use crate::spec::{Group, key};
use crate::{Args, Engine, Error};
use proto::Slot;
use storage::KeyAhead;

/// Values that a command notes which finds out only by and by what it needs. Choice: as many as are read in some milliseconds.
const NOTED_MAX: usize = 1024;

/// Whether a command needs the value of a key that it uses like this.
fn needs_value(spec: &Spec, flags: u16) -> bool {
    // Those for keys of any type (EXPIRE, PERSIST) change what the entry says.
    let changes_value = flags & key::RW != 0 && spec.command.group != Group::Generic;
    flags & key::ACCESS != 0 || changes_value
}

impl Keys<'_> {
    /// Whether values have to be read before this command, whose slots are locked, can run: it then gives up. Those of all its keys
    /// are noted as wanted.
    #[inline]
    pub(crate) fn lacks_values(&mut self, spec: &Spec, args: Args) -> bool {
        self.effects.guests.gives_up && self.notes_values(spec, args)
    }
    #[cold]
    fn notes_values(&mut self, spec: &Spec, args: Args) -> bool {
        if self.engine.keyspace.tier().is_none_or(|tier| tier.keys() == 0) {
            return false;
        }
        let mut is_lacking = false;
        for (place, flags) in spec.keys_with_flags(args).unwrap_or_default() {
            if needs_value(spec, flags) {
                let at = self.place(args[place]);
                let Keys { locks, effects, db, .. } = self;
                let entry = locks.guard_at(at).db(*db).get(args[place], at.hash);
                is_lacking |= entry.is_some_and(|entry| effects.guests.lacks(entry, *db));
            }
        }
        is_lacking
    }

    /// The command met a value that is to be read, and may look on for others, as if there were none at this key.
    pub fn may_note_more(&self) -> bool {
        self.effects.guests.wanted_len() < NOTED_MAX
    }
    /// `Err`: the command has noted values that are to be read first.
    pub fn has_noted_none(&self) -> Result<(), Error> {
        if self.effects.guests.lacks_any() { Err(Error::Cold) } else { Ok(()) }
    }
}

/// Notes values that a command will need which is to run later, in database `db`. What others hold is passed over.
pub fn note_for(engine: &Engine, guests: &mut Guests, db: u16, spec: &Spec, args: Args) {
    for (place, flags) in spec.keys_with_flags(args).unwrap_or_default() {
        let key = args[place];
        if needs_value(spec, flags)
            && let Some(guard) = engine.keyspace.try_lock(Slot::of_key(key))
            && let Some(entry) = guard.db(db).get(key, engine.keyspace.hash(key))
        {
            guests.lacks(entry, db);
        }
    }
}

/// A quick look before [`note_for`], where a key was hashed already: most keys of a pipeline have their values in memory.
pub fn is_in_memory(engine: &Engine, db: u16, key: &[u8], at: KeyAhead) -> bool {
    let Some(guard) = engine.keyspace.try_lock(at.slot) else { return false };
    guard.db(db).get(key, at.hash).is_some_and(|entry| entry.cold().is_none())
}
