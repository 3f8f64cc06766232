//! What an index knows of its documents by their numbers, in pages of columns. A query shares the table of its instant. A writer
//! copies what is shared before it changes it.
//!
//! A column ends with the last document that has a value in it, so an index pays only for what it uses.

use crate::bits::{Bits, PAGE, locate};
use crate::index::column::put;
use crate::index::counts::Counts;
use crate::index::document::{Entry, Extra, NEVER, Record};
use crate::index::linked::Unlinked;
use crate::index::numbers::Numbers;
use crate::index::slots::Slots;
use crate::value::Value;
use crate::value::geo::Point;
use proto::Slot;
use std::sync::Arc;

#[derive(Clone, Default, Debug)]
pub struct Table {
    pub pages: Vec<Page>,
    /// Numbers that were given, also to documents that have ended.
    pub given: u32,
    pub living: usize,
    /// Sum of the lengths of living documents.
    pub len_sum: u64,
    /// Some document has had a score other than 1.
    pub has_scores: bool,
    /// Some document has had several vectors in a field.
    pub has_several_vectors: bool,
    /// By the field's number in the schema.
    pub labels: Vec<Labels>,
    /// By the field's place among those of vectors.
    pub unlinked: Vec<Unlinked>,
    /// The slots that have had a document.
    slots: [Bits; Slot::COUNT / PAGE],
    /// Of the pages, about.
    pub bytes: usize,
}

#[derive(Clone, Default, Debug)]
pub struct Page {
    pub life: Arc<Life>,
    pub columns: Arc<Columns>,
}

/// What changes while a document has its number.
#[derive(Clone, Default, Debug)]
pub struct Life {
    pub living: Bits,
    expire_ms: Vec<i64>,
    /// No document expires before this time.
    pub soonest_ms: Option<i64>,
    extras: Vec<Option<Arc<Extra>>>,
}

/// What never changes.
#[derive(Clone, Default, Debug)]
pub struct Columns {
    keys: Vec<u8>,
    key_ends: Counts,
    digests: Vec<u64>,
    pub slots: Vec<Slot>,
    /// See [`Entry`].
    pub lens: Counts,
    pub frequencies_max: Counts,
    /// The part of these that is [`Entry::vectors_behind_text`].
    pub vectors_behind_text: Counts,
    pub scores: Vec<f32>,
    /// By the field's place among its kind.
    pub numbers: Vec<Numbers>,
    pub points: Vec<Vec<(u16, Point)>>,
    /// By the field's number in the schema: see [`Labels`].
    labels: Vec<Vec<u16>>,
}

/// The different values of a field of tags or of a sortable field. Documents name them by a label, their place here plus one. So they
/// are sorted and grouped without being read.
#[derive(Clone, Default, Debug)]
pub struct Labels {
    pub values: Arc<Vec<Arc<[u8]>>>,
    /// Some value has no label: it is long, or there are too many.
    pub is_partial: bool,
}

fn column_of<T: Default>(columns: &mut Vec<T>, field: usize) -> &mut T {
    columns.resize_with(columns.len().max(field + 1), T::default);
    &mut columns[field]
}

impl Page {
    /// Some bits of the memory that is needed to match and score a document, which is read for that.
    #[inline]
    pub fn touch(&self, place: usize) -> usize {
        let Page { life, columns } = self;
        let living = [0, PAGE / 2, PAGE - 1].map(|place| life.living.has(place));
        let of_life = living[0] ^ living[1] ^ living[2] ^ life.soonest_ms.is_some();
        usize::from(of_life) ^ columns.frequencies_max.get(place) ^ columns.scores.len()
    }
}

impl Life {
    #[inline]
    pub fn expire_ms(&self, place: usize) -> i64 {
        self.expire_ms.get(place).copied().unwrap_or(NEVER)
    }
    fn set_expiry(&mut self, place: usize, expire_ms: i64) {
        if expire_ms != self.expire_ms(place) {
            put(&mut self.expire_ms, place, expire_ms, NEVER);
            self.soonest_ms = Some(self.soonest_ms.unwrap_or(NEVER).min(expire_ms));
        }
    }
    pub fn extra(&self, place: usize) -> Option<&Extra> {
        self.extras.get(place)?.as_deref()
    }
}

impl Columns {
    #[inline]
    pub fn key(&self, place: usize) -> &[u8] {
        &self.keys
            [place.checked_sub(1).map_or(0, |before| self.key_ends.get(before))..self.key_ends.get(place)]
    }
    /// 0: the document has none.
    #[inline]
    pub fn label(&self, field: usize, place: usize) -> usize {
        self.labels(Some(field))(place)
    }
    /// [`Columns::label`] for many places. Without a field no document has one.
    #[inline]
    pub(crate) fn labels(&self, field: Option<usize>) -> impl Fn(usize) -> usize {
        let labels = field.and_then(|field| self.labels.get(field)).map_or(&[][..], Vec::as_slice);
        move |place| labels.get(place).map_or(0, |label| usize::from(*label))
    }

    /// Returns the bytes that it has taken.
    fn push(&mut self, slot: Slot, entry: &Entry, labels: &[(usize, u16)]) -> usize {
        let place = self.slots.len();
        self.keys.extend_from_slice(&entry.record.key);
        self.digests.push(entry.record.digest);
        self.slots.push(slot);
        let mut bytes = entry.record.key.len() + size_of::<u64>() + size_of::<Slot>();
        bytes += self.key_ends.push(place, self.keys.len());
        if entry.vectors_behind_text > 0 {
            bytes += self.vectors_behind_text.push(place, entry.vectors_behind_text as usize);
        }
        if entry.words.frequency_max > 0 {
            bytes += self.lens.push(place, entry.words.len as usize);
            bytes += self.frequencies_max.push(place, entry.words.frequency_max as usize);
        }
        if entry.score != 1.0 {
            put(&mut self.scores, place, entry.score, 1.0);
        }
        for (field, numbers) in &entry.numbers {
            column_of(&mut self.numbers, *field).push(place, numbers);
            bytes += numbers.len() * (size_of::<f64>() + size_of::<u16>());
        }
        for (field, point) in &entry.points {
            column_of(&mut self.points, *field).push((place as u16, *point));
        }
        labels.iter().for_each(|(field, label)| put(column_of(&mut self.labels, *field), place, *label, 0));
        if place + 1 == PAGE {
            self.keys.shrink_to_fit();
            self.numbers.iter_mut().for_each(Numbers::seal);
        }
        bytes + size_of_val(&entry.points[..]) + labels.len() * size_of::<u16>()
    }
}

impl Table {
    pub fn new(fields: usize, vector_fields: usize) -> Table {
        let mut table = Table::default();
        table.labels.resize(fields, Labels::default());
        table.unlinked.resize(vector_fields, Unlinked::default());
        table
    }
    /// The page of a document, and its place there.
    #[inline]
    pub fn page(&self, document: u32) -> (&Page, usize) {
        let (page, place) = locate(document);
        (&self.pages[page], place)
    }
    #[inline]
    pub fn is_living(&self, document: u32) -> bool {
        let (page, place) = self.page(document);
        page.life.living.has(place)
    }
    #[inline]
    pub fn key(&self, document: u32) -> &[u8] {
        let (page, place) = self.page(document);
        page.columns.key(place)
    }
    pub fn digest(&self, document: u32) -> u64 {
        let (page, place) = self.page(document);
        page.columns.digests[place]
    }
    pub fn record(&self, document: u32) -> Arc<Record> {
        Arc::new(Record { key: self.key(document).into(), digest: self.digest(document) })
    }
    /// The value of a field with [`Labels`].
    pub fn labelled(&self, field: usize, document: u32) -> Option<Value> {
        let (page, place) = self.page(document);
        let text = match page.columns.label(field, place) {
            0 => &page.life.extra(place)?.sortables.iter().find(|(of, _)| *of == field)?.1,
            label => &self.labels[field].values[label - 1],
        };
        Some(Value::Text(text.clone()))
    }
    /// Whether all documents that it ever had are of these slots.
    pub fn is_within(&self, slots: &Slots) -> bool {
        let next = |from: usize| {
            let mut parts = self.slots.iter().enumerate().skip(from / PAGE);
            parts.find_map(|(part, bits)| Some(part * PAGE + bits.next(from.saturating_sub(part * PAGE))?))
        };
        let mut from = 0;
        for range in slots.0.iter() {
            if next(from).is_some_and(|slot| slot < range.first.index()) {
                return false;
            }
            from = range.last.index() + 1;
        }
        next(from).is_none()
    }

    /// Gives a document the next number. `labels`: by the field's number.
    pub fn push(&mut self, slot: Slot, entry: Entry, labels: &[(usize, u16)]) {
        let (number, place) = locate(self.given);
        let page = column_of(&mut self.pages, number);
        self.bytes += Arc::make_mut(&mut page.columns).push(slot, &entry, labels) + entry.extra.bytes();
        let life = Arc::make_mut(&mut page.life);
        life.living.add(place);
        life.set_expiry(place, entry.expire_ms);
        if entry.extra.bytes() > 0 {
            put(&mut life.extras, place, Some(Arc::new(entry.extra)), None);
        }
        entry.vectors.iter().for_each(|(field, code)| self.unlinked[*field].push(self.given, code));
        self.has_several_vectors |= entry.vectors.windows(2).any(|two| two[0].0 == two[1].0);
        self.slots[slot.index() / PAGE].add(slot.index() % PAGE);
        self.len_sum += u64::from(entry.words.len);
        self.has_scores |= entry.score != 1.0;
        self.living += 1;
        self.given = self.given.checked_add(1).expect("an index is renewed long before");
    }

    pub fn end(&mut self, document: u32) {
        let (number, place) = locate(document);
        let page = &mut self.pages[number];
        let life = Arc::make_mut(&mut page.life);
        life.living.remove(place);
        self.bytes -= life.extras.get_mut(place).and_then(Option::take).map_or(0, |extra| extra.bytes());
        self.len_sum -= page.columns.lens.get(place) as u64;
        self.living -= 1;
    }

    pub fn set_expiry(&mut self, document: u32, expire_ms: i64) {
        let (number, place) = locate(document);
        Arc::make_mut(&mut self.pages[number].life).set_expiry(place, expire_ms);
    }
}
