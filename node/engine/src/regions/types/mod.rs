//! What the items of each type are, how they are read, and how they are written by commands that Redis knows.
//!
//! Invariant: names and values of items are part of what regions exchange and store. Their layout is frozen with the wire's version.

pub(super) mod array;
pub(super) mod bloom;
pub(super) mod graph;
mod hash;
pub(super) mod json;
mod list;
mod numbers;
pub(super) mod series;
mod set;
pub(super) mod stream;
pub(super) mod string;
mod vector;
mod whole;
mod zset;

use super::DB;
use crate::Settings;
use crate::keys::Keys;
use crate::settings::notify;
use regions::{Amount, Extras, Kind, Region, Rivals, SentItem};
use storage::{Collection, ValueRef};

/// One item of a key.
pub(super) struct Item<'a> {
    pub key: &'a [u8],
    pub name: &'a [u8],
    pub extras: &'a Extras,
}

/// The items of one type. A value that is given to it is of this type, and in memory.
pub(super) trait Rule: Sync {
    /// False: the value is one item, whose name is empty.
    fn is_collection(&self) -> bool {
        true
    }
    /// Whether commands name items that they are about to change.
    fn has_named_items(&self) -> bool {
        true
    }
    fn get(&self, value: ValueRef<'_>, item: &Item<'_>) -> Option<Vec<u8>>;
    /// The same, for one of many items that are read in a row.
    fn get_next(&self, value: ValueRef<'_>, item: &Item<'_>, _reader: &mut json::Reader) -> Option<Vec<u8>> {
        self.get(value, item)
    }
    fn has(&self, value: ValueRef<'_>, item: &Item<'_>) -> bool {
        self.get(value, item).is_some()
    }
    fn names(&self, _value: ValueRef<'_>, _key: &[u8], _extras: &Extras) -> Vec<Vec<u8>> {
        vec![Vec::new()]
    }

    /// Makes the hidden items of a value that a command has put at a key as a whole.
    fn hide(&self, _value: ValueRef<'_>, _key: &[u8], _me: Region, _extras: &mut Extras) {}

    /// Whether an item from another region is one of this type.
    fn is_valid(&self, item: &SentItem<'_>, settings: &Settings) -> bool;
    /// Writes a valid item. The key is of this type, or is not there.
    fn set(&self, change: &mut Change<'_, '_>, key: &[u8], name: &[u8], value: &[u8]);
    /// Removes an item, if it is there. The key is there.
    fn remove(&self, change: &mut Change<'_, '_>, key: &[u8], _name: &[u8]) {
        change.delete(key);
    }

    /// See [`regions::Values::has_rivals`].
    fn has_rivals(&self) -> bool {
        false
    }
    /// See [`regions::Values::rivals`]. `new`: a valid value for the item.
    fn rivals(&self, _value: ValueRef<'_>, _item: &Item<'_>, _new: &[u8]) -> Rivals {
        Rivals::NONE
    }
    /// See [`regions::Values::show_all`].
    fn show_all(&self, _change: &mut Change<'_, '_>, _key: &[u8], _items: &[(&[u8], Option<&[u8]>)]) -> bool {
        false
    }
    /// See [`regions::Values::attached`].
    fn attached(&self) -> Option<&'static [u8]> {
        None
    }

    /// What an increment has added. `None`: that cannot be said exactly.
    fn difference(&self, _old: Option<&[u8]>, _new: &[u8]) -> Option<Amount> {
        None
    }
    /// See [`regions::Values::sum`]. `None`: the value is no number.
    fn sum(&self, _written: Option<&[u8]>, _added: Amount) -> Option<Vec<u8>> {
        None
    }
    /// See [`regions::Values::with_time_of`]. `None`: its items have no times.
    fn with_time_of(&self, _value: Option<&[u8]>, _timed: &[u8]) -> Option<Vec<u8>> {
        None
    }
    /// See [`regions::Values::time_of`].
    fn time_of(&self, _value: &[u8]) -> Option<i64> {
        None
    }
    /// See [`regions::Values::union`].
    fn union(&self, _later: &[u8], _earlier: &[u8], _settings: &Settings) -> Option<Vec<u8>> {
        None
    }
    /// See [`regions::Values::with_marks`].
    fn with_marks(&self, _value: &[u8], _marks: &[u8]) -> Option<Vec<u8>> {
        None
    }
    /// See [`regions::Values::with_only`].
    fn with_only(&self, _value: &[u8], _additions: &[&[u8]], _settings: &Settings) -> Option<Vec<u8>> {
        None
    }
}

pub(super) fn rule_of(kind: storage::Kind) -> &'static dyn Rule {
    use storage::Kind::*;
    match kind {
        Str => &string::Strings,
        Hash => &hash::Hashes,
        Set => &set::Sets,
        ZSet => &zset::SortedSets,
        List => &list::Lists,
        Stream => &stream::Streams,
        Array => &array::Arrays,
        Bloom => &bloom::BloomFilters,
        Cuckoo => &whole::Whole(Cuckoo),
        CountMin => &whole::Whole(CountMin),
        TopK => &whole::Whole(TopK),
        TDigest => &whole::Whole(TDigest),
        Json => &json::Documents,
        VectorSet => &vector::VectorSets,
        Suggestions => &whole::Whole(Suggestions),
        Series => &series::TimeSeries,
        PropertyGraph => &graph::PropertyGraphs,
    }
}

#[inline]
pub(super) fn kind_of(kind: storage::Kind) -> Kind {
    if kind != storage::Kind::Str && rule_of(kind).is_collection() {
        Kind::Collection(kind as u8)
    } else {
        Kind::Whole(kind as u8)
    }
}

/// `None`: no type is of this kind.
pub(super) fn rule_of_kind(kind: Kind) -> Option<&'static dyn Rule> {
    let (Kind::Whole(number) | Kind::Collection(number)) = kind;
    storage::Kind::ALL.get(usize::from(number)).filter(|own| kind_of(**own) == kind).map(|own| rule_of(*own))
}

/// The keys of a slot while a batch changes them.
pub(super) struct Change<'a, 'g> {
    pub keys: &'a mut Keys<'g>,
    pub extras: &'a mut Extras,
    pub reader: json::Reader,
    /// Changes of a list that are made, and not yet replayed.
    run: Option<list::Run>,
    /// The same of a stream.
    stream_run: Option<stream::Run>,
    /// A key that replicas are to get as a whole, once its changes are made.
    stale: Option<Vec<u8>>,
    /// The names of samples that a retention has passed.
    pub dropped: Vec<[u8; 8]>,
    pub graphs: graph::Arrivals,
    /// Then graphs are read and set whole, and none is built ahead.
    pub is_resync: bool,
    /// Before the merge of a key: the number of events, and whether the key was there. `None`: no events are sent.
    pub before: Option<(crate::keys::EventCount, bool)>,
}

impl<'a, 'g> Change<'a, 'g> {
    pub fn new(keys: &'a mut Keys<'g>, extras: &'a mut Extras) -> Change<'a, 'g> {
        Change {
            keys,
            extras,
            reader: Default::default(),
            run: None,
            stream_run: None,
            stale: None,
            dropped: Vec::new(),
            graphs: Default::default(),
            is_resync: false,
            before: None,
        }
    }

    /// Adds a command for replicas and the log. To be called before the change that it stands for.
    pub fn replay(&mut self, args: &[&[u8]]) {
        self.end_run();
        if self.keys.engine.feed.is_attached() {
            self.keys.unit.push(DB, args);
        }
    }

    pub fn delete(&mut self, key: &[u8]) {
        self.replay(&[b"DEL", key]);
        self.keys.delete_quietly(key);
        self.keys.changed(key, notify::GENERIC, "del");
        self.extras.delete(key);
    }

    /// Changes the collection at a key, which is made if there is none. `event`: class and name of the notification.
    fn update<C: Collection + Default>(
        &mut self,
        key: &[u8],
        event: (u32, &'static str),
        f: impl FnOnce(&mut C),
    ) {
        self.keys.changed(key, event.0, event.1);
        self.keys.update_or_new(key, f).expect("it is of this type, and in memory");
        // Who watches the key has seen it as it was.
        self.keys.touched(key);
    }

    /// The same for a type without notifications. `new` makes the value if there is none.
    fn update_model<C: Collection + 'static>(
        &mut self,
        key: &[u8],
        new: impl FnOnce() -> C,
        f: impl FnOnce(&mut C),
    ) {
        if self.held::<C>(key).is_some() {
            self.keys.update(key, f).expect("it is in memory");
        } else {
            let mut value = new();
            f(&mut value);
            self.keys.store(key, value.into_value(), None);
        }
        self.keys.touched(key);
        self.keys.effects.dirty += 1;
    }

    fn held<C: Collection + 'static>(&mut self, key: &[u8]) -> Option<&C> {
        C::of(self.keys.stored(key)?.value())
    }
}
