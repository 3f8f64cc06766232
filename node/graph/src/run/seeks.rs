//! Looks for the values of a row in indexes and among the ids. A seek gives all entities that pass its tests, and maybe others.

use super::node_set::NodeSet;
use super::{Flow, Halt, Reader, Row, ended, tried};
use crate::Result;
use crate::check::program::Name;
use crate::functions::EARTH_RADIUS_M;
use crate::plan::moves::{Scan, Seek, Test, Via, Wanted, sides};
use crate::value::Value;
use crate::value::time::TimeKind;
use smallvec::SmallVec;
use std::ops::Range;
use storage::value::property_graph::{Entity, ListWriter, RangeIndex, Span, Stored};

/// A seek with the values of its tests in one row.
pub struct Sought<'s, 'q> {
    entity: Entity,
    seek: &'s Seek<'q>,
    operands: SmallVec<[Operands; 1]>,
}

type Operands = [Option<Value>; 2];

pub enum Lookup<'g> {
    Index(&'g RangeIndex, Span),
    Ids(Range<u32>),
}

impl Lookup<'_> {
    /// In the index, or the ids themselves.
    pub fn ranks(&self) -> Range<u64> {
        match self {
            Lookup::Index(index, span) => index.ranks(span),
            Lookup::Ids(ids) => ids.start.into()..ids.end.max(ids.start).into(),
        }
    }
}

impl Sought<'_, '_> {
    /// Else several lookups may find the same entity.
    pub fn is_one_lookup(&self) -> bool {
        let mut wanted = self.seek.iter().map(|test| test.wanted);
        matches!(
            wanted.next(),
            Some(Wanted::Equal(_) | Wanted::Between(..) | Wanted::Prefix(_) | Wanted::Present)
        ) && wanted.all(|wanted| matches!(wanted, Wanted::Unless(_)))
            && self.seek[0].via.is_none()
    }
}

impl<'g, 'q> Reader<'g, 'q> {
    pub(super) fn range_index(&self, entity: Entity, (label, key): (Name, Name)) -> Option<&'g RangeIndex> {
        self.cx.graph.range_index(entity, self.id(label)?, self.id(key)?)
    }

    /// The one that finds the fewest.
    pub(super) fn best_seek<'s>(&self, scan: &'s Scan<'q>, row: &mut Row) -> Result<Option<Sought<'s, 'q>>> {
        if let [only] = &scan.seeks[..] {
            return self.sought(scan.entity, only, row);
        }
        let (mut best, mut fewest) = (None, u64::MAX);
        for seek in &scan.seeks {
            if fewest > 1
                && let Some(sought) = self.sought(scan.entity, seek, row)?
            {
                let count = self.count_found(&sought)?;
                if count < fewest {
                    (best, fewest) = (Some(sought), count);
                }
            }
        }
        Ok(best)
    }

    /// `None`: the seek cannot serve this row.
    #[inline(never)]
    pub(super) fn sought<'s>(
        &self,
        entity: Entity,
        seek: &'s Seek<'q>,
        row: &mut Row,
    ) -> Result<Option<Sought<'s, 'q>>> {
        let (mut all, mut held) = (SmallVec::new(), self.cx.work.held());
        for test in seek {
            let mut operands = [None, None];
            for (at, expr) in test.wanted.operands().into_iter().enumerate() {
                let Some(expr) = expr else { continue };
                let Some(value) = tried(self.value(expr, row))? else { return Ok(None) };
                if !self.can_serve(entity, test, at, &value)? {
                    return Ok(None);
                }
                held.add(value.bytes())?;
                operands[at] = Some(value);
            }
            if let Wanted::Bound(place) = test.wanted {
                let Value::Node(id) = row[place] else { return Ok(None) };
                operands[0] = Some(Value::Int(id.into()));
            }
            if let Some(via) = test.via
                && !self.has_few_neighbours(test, via, &operands)?
            {
                return Ok(None);
            }
            all.push(operands);
        }
        Ok(Some(Sought { entity, seek, operands: all }))
    }

    /// Whether they are far fewer than the members that a scan would read.
    fn has_few_neighbours(&self, test: &Test, via: Via, operands: &Operands) -> Result<bool> {
        let mut left = Some(self.count(Entity::Node, via.labels.first().copied()) / 2);
        ended(self.each_start(test, operands, &mut |node| {
            left = left.and_then(|left| left.checked_sub(1));
            self.each_label(&via.edge.labels, |label| {
                for &side in sides(via.direction()) {
                    left = left
                        .and_then(|left| left.checked_sub(self.cx.graph.degree(node, side, label) as u64));
                }
                Ok(())
            })?;
            if left.is_some() { Ok(()) } else { Err(Halt::Enough) }
        }))?;
        Ok(left.is_some())
    }

    /// The nodes whose neighbours a test finds.
    fn each_start(&self, test: &Test, operands: &Operands, each: &mut dyn FnMut(u32) -> Flow) -> Flow {
        self.lookups_of(Entity::Node, test, operands, &mut |lookup| {
            self.each_id(Entity::Node, lookup, &mut *each)
        })
    }

    /// With this value of its operand `at`.
    fn can_serve(&self, entity: Entity, test: &Test, at: usize, value: &Value) -> Result<bool> {
        Ok(match (test.wanted, value) {
            (Wanted::Unless(_), _) => matches!(value, Value::Null | Value::Bool(false)),
            (Wanted::Near(..), _) if at == 0 => matches!(value, Value::Point { .. }),
            (Wanted::Near(..), _) => value.as_float().is_some_and(|distance| !distance.is_nan()),
            (Wanted::In(_) | Wanted::AnyItem(_), Value::List(items)) => {
                // To read all members costs less than a lookup for each item of a far longer list.
                let members = self.count(entity, test.index.map(|(label, _)| label));
                let is_short = items.len() as u64 <= FEW_ITEMS + members / 2;
                self.spend(if is_short { items.len() } else { 0 })?;
                is_short && items.iter().all(is_plain)
            }
            (Wanted::In(_), _) => value.is_null(),
            (Wanted::AnyItem(_), _) => false,
            _ => is_plain(value),
        })
    }

    pub(super) fn count_found(&self, sought: &Sought) -> Result<u64> {
        let mut count = 0;
        ended(self.lookups(sought, &mut |lookup| {
            let ranks = lookup.ranks();
            count += ranks.end - ranks.start;
            Ok(())
        }))?;
        Ok(count)
    }

    /// All that it finds, if they are at most so many.
    #[inline]
    pub(super) fn few_found(&self, sought: &Sought, max: usize) -> Result<Option<SmallVec<[u32; 8]>>> {
        let mut ids = SmallVec::<[u32; 8]>::new();
        ended(self.each_entry(sought, |id| {
            ids.push(id);
            if ids.len() > max { Err(Halt::Enough) } else { Ok(()) }
        }))?;
        self.spend(4 * ids.len())?;
        if ids.len() > max {
            return Ok(None);
        }
        if !sought.is_one_lookup() {
            ids.sort_unstable();
            ids.dedup();
        }
        Ok(Some(ids))
    }

    /// Each entity once.
    pub(super) fn each_found(&self, sought: &Sought, mut each: impl FnMut(u32) -> Flow) -> Flow {
        let mut seen = (!sought.is_one_lookup()).then(|| NodeSet::of(sought.entity, &self.cx));
        self.each_entry(sought, |id| match seen.as_mut().map(|seen| seen.insert(id)).transpose()? {
            Some(false) => Ok(self.spend(10)?),
            _ => each(id),
        })
    }

    #[inline]
    fn each_entry(&self, sought: &Sought, mut each: impl FnMut(u32) -> Flow) -> Flow {
        self.lookups(sought, &mut |lookup| self.each_id(sought.entity, lookup, &mut each))
    }

    #[inline]
    fn each_id(&self, entity: Entity, lookup: Lookup<'g>, each: impl FnMut(u32) -> Flow) -> Flow {
        match lookup {
            Lookup::Index(index, span) => index.ids(span).try_for_each(each),
            Lookup::Ids(ids) => {
                let existing = self.cx.graph.ids_from(entity, None, ids.start);
                existing.take_while(|id| *id < ids.end).try_for_each(each)
            }
        }
    }

    pub(super) fn lookups(&self, sought: &Sought, each: &mut dyn FnMut(Lookup<'g>) -> Flow) -> Flow {
        for (test, operands) in sought.seek.iter().zip(&sought.operands) {
            let Some(via) = test.via else {
                self.lookups_of(sought.entity, test, operands, each)?;
                continue;
            };
            self.each_start(test, operands, &mut |node| {
                self.each_label(&via.edge.labels, |label| {
                    let links = sides(via.direction())
                        .iter()
                        .flat_map(|&side| self.cx.graph.links(node, side, label));
                    for link in links {
                        self.spend(NEIGHBOUR_NS)?;
                        each(Lookup::Ids(link.other..link.other + 1))?;
                    }
                    Ok(())
                })
            })?;
        }
        Ok(())
    }

    #[inline]
    fn lookups_of(
        &self,
        entity: Entity,
        test: &Test,
        operands: &Operands,
        each: &mut dyn FnMut(Lookup<'g>) -> Flow,
    ) -> Flow {
        let [first, second] = operands.each_ref().map(Option::as_ref);
        let values = match (test.wanted, first) {
            (Wanted::Unless(_), _) => return Ok(()),
            (Wanted::In(_) | Wanted::AnyItem(_), Some(Value::List(items))) => &items[..],
            _ => operands[0].as_slice(),
        };
        let values = values.iter().filter(|value| !value.is_null());
        let has_null = [first, second].into_iter().flatten().any(Value::is_null);
        let index =
            test.index.map(|names| self.range_index(entity, names).expect("no query drops a range index"));
        let mut look = |lookup| self.spend(LOOKUP_NS).map_err(Into::into).and_then(|()| each(lookup));
        let Some(index) = index else {
            let ids = |low, high| Lookup::Ids(self.id_range(entity, low, high));
            match test.wanted {
                _ if has_null => {}
                Wanted::Between(..) => look(ids(first, second))?,
                _ => values.map(|id| ids(Some(id), Some(id))).try_for_each(look)?,
            }
            return Ok(());
        };
        let mut look = |span| look(Lookup::Index(index, span));
        let [room, other_room] = &mut <[ListWriter; 2]>::default();
        match (test.wanted, first) {
            (Wanted::Item(_) | Wanted::AnyItem(_), _) => {
                look(Span::without_items())?;
                values.into_iter().try_for_each(|item| look(Span::item(stored(item, room))))?
            }
            _ if has_null => {}
            (Wanted::Equal(_) | Wanted::In(_), _) => {
                values.into_iter().try_for_each(|value| look(Span::equal(stored(value, room))))?
            }
            (Wanted::Between(..), _) => look(Span::between(
                first.map(|low| stored(low, room)),
                second.map(|high| stored(high, other_room)),
            ))?,
            (Wanted::Prefix(_), Some(Value::Text(start))) => look(Span::prefix(start))?,
            (Wanted::Present, _) => look(Span::all())?,
            (Wanted::Near(..), Some(&Value::Point { latitude, longitude })) => {
                let angle = (second.and_then(Value::as_float).unwrap_or(0.0) / EARTH_RADIUS_M).to_degrees();
                Span::near(latitude.into(), longitude.into(), angle).into_iter().try_for_each(look)?
            }
            _ => {}
        }
        Ok(())
    }

    fn id_range(&self, entity: Entity, low: Option<&Value>, high: Option<&Value>) -> Range<u32> {
        let id = |value: &Value| value.as_float().unwrap_or(0.0) as u32;
        low.map_or(0, id)..high.map_or(u32::MAX, id).saturating_add(1).min(self.cx.graph.id_end(entity))
    }
}

/// An index can look for it, or it is null.
fn is_plain(value: &Value) -> bool {
    match value {
        Value::Float(number) => !number.is_nan(),
        Value::Null | Value::Bool(_) | Value::Int(_) | Value::Text(_) => true,
        Value::DateTime(_) | Value::Date(_) | Value::Time(_) => true,
        _ => value.as_fine_time().is_some_and(|time| time.kind() != TimeKind::Duration),
    }
}

#[inline]
fn stored<'v>(value: &'v Value, room: &'v mut ListWriter) -> Stored<'v> {
    value.to_stored(room).expect("a property can hold a plain value")
}

const LOOKUP_NS: usize = 500;
const NEIGHBOUR_NS: usize = 40;
const FEW_ITEMS: u64 = 64;
