//! Rows that wait. They count against the query's memory.

use super::{Execution, Flow, Row, Sink};
use crate::Result;
use crate::check::program::Place;
use crate::value::Value;
use crate::work::{Held, Work};
use hashbrown::HashTable;
use std::cell::RefCell;
use std::mem::take;

/// Some places of each row.
pub struct Rows<'q> {
    pub places: Vec<Place>,
    values: Vec<Value>,
    pub len: usize,
    work: &'q Work<'q>,
    held: Held<'q>,
}

impl<'q> Rows<'q> {
    pub fn new(places: Vec<Place>, work: &'q Work<'q>) -> Rows<'q> {
        Rows { places, values: Vec::new(), len: 0, work, held: work.held() }
    }

    pub fn push(&mut self, row: &Row) -> Result<()> {
        self.values.extend(self.places.iter().map(|&place| row[place].clone()));
        self.count_row()
    }

    /// Keeps these rows only, in this order.
    pub fn keep(&mut self, chosen: &[usize]) -> Result<()> {
        let (mut all, width) = (take(&mut self.values), self.places.len());
        (self.len, self.held) = (0, self.work.held());
        self.values.reserve(all.len());
        chosen.iter().try_for_each(|at| {
            self.values.extend(all[at * width..][..width].iter_mut().map(take));
            self.count_row()
        })
    }

    /// What rows in succession share counts once.
    fn count_row(&mut self) -> Result<()> {
        let width = self.places.len();
        let mut bytes = ROW_BYTES + width * size_of::<Value>();
        for (at, value) in self.get(self.len).iter().enumerate().filter(|(_, value)| value.bytes() > 0) {
            if self.len == 0 || !value.shares(&self.get(self.len - 1)[at]) {
                bytes += value.bytes();
            }
        }
        self.len += 1;
        self.held.add(bytes)?;
        self.work.spend(20 + 30 * width)
    }

    #[inline]
    pub fn get(&self, at: usize) -> &[Value] {
        &self.values[at * self.places.len()..][..self.places.len()]
    }
    pub fn load(&self, at: usize, row: &mut Row) {
        self.places.iter().zip(self.get(at)).for_each(|(&place, value)| row[place] = value.clone());
    }

    /// Hands on these rows. Their places are null afterwards.
    pub fn give(&self, chosen: &mut dyn Iterator<Item = usize>, row: &mut Row, sink: Sink) -> Flow {
        for at in chosen {
            self.work.spend(10 + 10 * self.places.len())?;
            self.load(at, row);
            sink(row)?;
        }
        self.places.iter().for_each(|&place| row[place] = Value::Null);
        Ok(())
    }
    pub fn give_all(&self, row: &mut Row, sink: Sink) -> Flow {
        self.give(&mut (0..self.len), row, sink)
    }
}

/// Distinct rows, in the order in which they came first.
pub struct RowSet<'q> {
    pub rows: Rows<'q>,
    /// The hash and the number of each row.
    table: HashTable<(u64, usize)>,
    seed: u64,
    /// For some of its places, the last long list and its hash. Rows in succession mostly share it.
    long: RefCell<Vec<(usize, Value, u64)>>,
}

impl<'q> RowSet<'q> {
    pub fn new(places: &[Place], execution: &Execution<'q>) -> RowSet<'q> {
        RowSet {
            rows: Rows::new(places.to_vec(), execution.work),
            table: HashTable::new(),
            seed: execution.run.seed,
            long: RefCell::default(),
        }
    }

    /// The hash of a row, and its number if it is there.
    #[inline]
    pub fn find(&self, row: &Row) -> Result<(u64, Option<usize>)> {
        let values = || self.rows.places.iter().map(|&place| &row[place]);
        let mut hash = self.seed;
        for (at, value) in values().enumerate() {
            if let Value::List(_) = value {
                hash = Value::Int(self.hash_of_list(at, value)? as i64).hash(hash);
                continue;
            }
            self.rows.work.spend(15 + value.bytes() / 4)?;
            hash = value.hash(hash);
        }
        let is_same = |at| values().zip(self.rows.get(at)).all(|(a, b)| a.shares(b) || a.order(b).is_eq());
        Ok((hash, self.table.find(hash, |&(other, at)| other == hash && is_same(at)).map(|&(_, at)| at)))
    }

    fn hash_of_list(&self, at: usize, list: &Value) -> Result<u64> {
        const LONG_BYTES: usize = 512;
        let mut long = self.long.borrow_mut();
        if let Some((.., hash)) = long.iter().find(|(place, last, _)| *place == at && last.shares(list)) {
            return self.rows.work.spend(15).map(|()| *hash);
        }
        self.rows.work.spend(15 + list.bytes() / 4)?;
        let hash = list.hash(self.seed);
        if list.bytes() >= LONG_BYTES {
            long.retain(|(place, ..)| *place != at);
            long.push((at, list.clone(), hash));
        }
        Ok(hash)
    }

    /// The number of the row, and whether it is new.
    pub fn insert(&mut self, row: &Row) -> Result<(usize, bool)> {
        let (hash, found) = self.find(row)?;
        if let Some(at) = found {
            return Ok((at, false));
        }
        self.rows.push(row)?;
        self.table.insert_unique(hash, (hash, self.rows.len - 1), |&(hash, _)| hash);
        Ok((self.rows.len - 1, true))
    }
}

/// Its share of a hash table or of a sort.
const ROW_BYTES: usize = 24;
