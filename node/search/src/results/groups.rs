//! GROUPBY: the groups, and what their reducers have seen.

use crate::error::{Error, Result};
use crate::matching::matches::Matches;
use crate::matching::property::Source;
use crate::matching::query_work::QueryWork;
use crate::results::reduce::{Reducer, State};
use crate::results::rows::Item;
use crate::value::Value;
use crate::watch::Stage;
use hashbrown::HashTable;
use smallvec::SmallVec;

const GROUPS_MAX: usize = 1_000_000;
/// To find one more group of a row.
const COMBINATION_NS: usize = 50;

/// Groups in the order in which they were met.
pub(crate) struct Groups<'a> {
    by: &'a [usize],
    reducers: &'a [(Vec<usize>, Reducer)],
    places: HashTable<usize>,
    pub groups: Vec<Group>,
    key: Vec<u8>,
}
pub(crate) struct Group {
    pub key: Vec<u8>,
    pub values: Vec<Value>,
    pub states: Vec<State>,
}

fn too_many() -> Error {
    Error::new(format!("SEARCH_OOM More than {GROUPS_MAX} groups"))
}

fn hash(key: &[u8]) -> u64 {
    xxhash_rust::xxh3::xxh3_64(key)
}

impl<'a> Groups<'a> {
    pub fn new(by: &'a [usize], reducers: &'a [(Vec<usize>, Reducer)]) -> Groups<'a> {
        Groups { by, reducers, places: HashTable::new(), groups: Vec::new(), key: Vec::new() }
    }

    /// The groups of all matches, straight from the columns of the index, without rows. `None`: that takes at most one field with labels
    /// to group by, and reducers of numbers.
    pub fn of_columns(
        by: &'a [usize],
        reducers: &'a [(Vec<usize>, Reducer)],
        sources: &[(usize, Source)],
        matches: &mut Matches,
        work: &QueryWork<'_>,
    ) -> Result<Option<Groups<'a>>> {
        /// The place of a group that was not met yet.
        const NONE: u32 = u32::MAX;
        let Some((labelled, reduced)) = columns(by, reducers, sources, matches) else { return Ok(None) };
        let values = labelled.map(|field| matches.table.labels[field].values.clone()).unwrap_or_default();
        let (mut groups, mut places) = (Groups::new(by, reducers), vec![NONE; values.len() + 1]);
        let (mut members, mut bytes) = (Vec::new(), 0);
        matches.start(false, work)?;
        while let Some(bits) = matches.next_page(work)? {
            work.enter(Stage::Step(0));
            let columns = &*matches.page().columns;
            let label = columns.labels(labelled);
            members.resize(bits.len(), (0, NONE));
            for (member, place) in members.iter_mut().zip(bits.iter()) {
                *member = (place as u32, places[label(place)]);
            }
            for (place, group) in members.iter_mut().filter(|(_, group)| *group == NONE) {
                let label = label(*place as usize);
                if places[label] == NONE {
                    let value =
                        label.checked_sub(1).map_or(Value::Null, |at| Value::Text(values[at].clone()));
                    let (mut key, values) = (Vec::new(), vec![value; by.len()]);
                    values.iter().for_each(|value| value.write_key(&mut key));
                    places[label] = groups.place(&key, || values)? as u32;
                    bytes += reducers.len() * size_of::<State>();
                    work.check_memory(bytes)?;
                }
                *group = places[label];
            }
            for (reducer, field) in reduced.iter().enumerate() {
                let numbers = field.and_then(|field| columns.numbers.get(field));
                for (place, group) in &members {
                    let number = numbers.and_then(|numbers| numbers.get(*place as usize));
                    bytes += groups.groups[*group as usize].states[reducer].add_plain(number);
                }
            }
            work.spend(3 * (1 + reduced.len()) * members.len())?;
            work.check_memory(bytes)?;
        }
        Ok(Some(groups))
    }

    /// A row with lists belongs to a group for each combination of their values. Returns the bytes that it has taken.
    pub fn add(&mut self, item: &Item, work: &QueryWork<'_>) -> Result<usize> {
        let lists: SmallVec<[&[Value]; 4]> =
            self.by.iter().map(|name| item.value(*name).elements()).collect();
        if lists.iter().fold(1, |count, list| list.len().max(1).saturating_mul(count)) > GROUPS_MAX {
            return Err(too_many());
        }
        let (mut chosen, mut bytes) = (SmallVec::<[usize; 4]>::from_elem(0, lists.len()), 0);
        loop {
            let values = lists.iter().zip(&chosen).map(|(list, at)| list.get(*at).unwrap_or(&Value::Null));
            bytes += self.add_to(values, item, work)?;
            work.check_memory(bytes)?;
            let Some(last) = (0..lists.len()).rfind(|of| chosen[*of] + 1 < lists[*of].len()) else {
                return Ok(bytes);
            };
            chosen[last] += 1;
            chosen[last + 1..].fill(0);
            work.spend(COMBINATION_NS)?;
        }
    }

    /// Adds a row to the group with these values.
    fn add_to<'v>(
        &mut self,
        values: impl Iterator<Item = &'v Value> + Clone,
        item: &Item,
        work: &QueryWork<'_>,
    ) -> Result<usize> {
        let (reducers, before) = (self.reducers, self.groups.len());
        let mut key = std::mem::take(&mut self.key);
        key.clear();
        for value in values.clone() {
            value.write_key(&mut key);
            work.check_memory(2 * key.len())?;
        }
        work.spend(key.len() / 4)?;
        let place = self.place(&key, || values.cloned().collect())?;
        let mut bytes = match place == before {
            true => size_of::<Group>() + 2 * key.len() + reducers.len() * size_of::<State>(),
            false => 0,
        };
        self.key = key;
        for ((names, _), state) in reducers.iter().zip(&mut self.groups[place].states) {
            let values: SmallVec<[Option<Value>; 2]> = names.iter().map(|name| item.get(*name)).collect();
            work.spend(10 + values.iter().flatten().map(Value::bytes).sum::<usize>() / 4)?;
            bytes += state.add(&values);
            work.check_memory(bytes)?;
        }
        Ok(bytes)
    }

    /// Adds a group as another node has it.
    pub fn merge(&mut self, other: Group) -> Result<()> {
        let place = self.place(&other.key, || other.values)?;
        for (state, others) in self.groups[place].states.iter_mut().zip(other.states) {
            state.merge(others);
        }
        Ok(())
    }

    /// Where the group of a key is, which begins with these `values` if it is new.
    fn place(&mut self, key: &[u8], values: impl FnOnce() -> Vec<Value>) -> Result<usize> {
        let Groups { reducers, places, groups, .. } = self;
        let of_key = hash(key);
        if let Some(place) = places.find(of_key, |place| groups[*place].key == *key) {
            return Ok(*place);
        }
        if groups.len() == GROUPS_MAX {
            return Err(too_many());
        }
        let states = reducers.iter().map(|(_, reducer)| reducer.function.begin()).collect();
        groups.push(Group { key: key.to_vec(), values: values(), states });
        places.insert_unique(of_key, groups.len() - 1, |place| hash(&groups[*place].key));
        Ok(groups.len() - 1)
    }

    pub fn finish(self, names: &[usize]) -> Vec<Item> {
        let finish = |group: Group| {
            let mut item = Item { values: group.values.into_iter().map(Some).collect(), ..Item::default() };
            for (name, state) in names.iter().zip(group.states) {
                item.set(*name, state.finish());
            }
            item
        };
        self.groups.into_iter().map(finish).collect()
    }
}

/// The field that is grouped by and the field of each reducer, where they have one. `None`: something is in no column.
fn columns(
    by: &[usize],
    reducers: &[(Vec<usize>, Reducer)],
    sources: &[(usize, Source)],
    matches: &Matches,
) -> Option<(Option<usize>, Vec<Option<usize>>)> {
    let sources_of = |names: &[usize]| -> Option<Vec<&Source>> {
        let found: Vec<_> =
            sources.iter().filter(|(name, _)| names.contains(name)).map(|(_, of)| of).collect();
        (found.len() == names.len()).then_some(found)
    };
    let labelled = match sources_of(by)?[..] {
        [] => None,
        [Source::Labelled(field)] if !matches.table.labels[*field].is_partial => Some(*field),
        _ => return None,
    };
    let reduced = reducers.iter().map(|(names, _)| match sources_of(names)?[..] {
        [] => Some(None),
        [Source::Number(field)] => Some(Some(*field)),
        _ => None,
    });
    Some((labelled, reduced.collect::<Option<_>>()?))
}
