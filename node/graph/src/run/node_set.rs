//! A set of nodes, or of edges: a hash table while they are few, and then a bit for each id of the graph.

use crate::Result;
use crate::context::Context;
use crate::value::Value;
use crate::work::Held;
use hashbrown::HashTable;
use storage::value::property_graph::Entity;

pub struct NodeSet<'q> {
    few: HashTable<u32>,
    bits: Vec<u64>,
    words: usize,
    seed: u64,
    held: Held<'q>,
}

impl<'q> NodeSet<'q> {
    pub fn new(cx: &Context<'_, 'q>) -> NodeSet<'q> {
        NodeSet::of(Entity::Node, cx)
    }
    pub fn of(entity: Entity, cx: &Context<'_, 'q>) -> NodeSet<'q> {
        let words = cx.graph.id_end(entity).div_ceil(64) as usize;
        NodeSet { few: HashTable::new(), bits: Vec::new(), words, seed: cx.run.seed, held: cx.work.held() }
    }

    pub fn has(&self, id: u32) -> bool {
        match self.bits.get(id as usize / 64) {
            Some(word) => word >> (id % 64) & 1 != 0,
            None => self.few.find(Value::Node(id).hash(self.seed), |other| *other == id).is_some(),
        }
    }

    /// Whether it is new.
    #[inline]
    pub fn insert(&mut self, id: u32) -> Result<bool> {
        let Some(word) = self.bits.get_mut(id as usize / 64) else { return self.insert_among_few(id) };
        let bit = 1 << (id % 64);
        Ok(std::mem::replace(word, *word | bit) & bit == 0)
    }

    #[inline(never)]
    fn insert_among_few(&mut self, id: u32) -> Result<bool> {
        let hash = |id: &u32| Value::Node(*id).hash(self.seed);
        if self.few.find(hash(&id), |other| *other == id).is_some() {
            return Ok(false);
        }
        self.few.reserve(if self.few.is_empty() { 100 } else { 0 }, hash);
        self.few.insert_unique(hash(&id), id, hash);
        self.held.add(3 * size_of::<u32>())?;
        if self.few.len() * WORDS_FOR_A_NODE >= self.words && self.bits.is_empty() {
            self.held.set(self.words * size_of::<u64>())?;
            self.bits = vec![0; self.words];
            std::mem::take(&mut self.few).into_iter().try_for_each(|id| self.insert(id).map(drop))?;
        }
        Ok(true)
    }
}

/// To clear so many words takes about as long as to put one node into the table.
const WORDS_FOR_A_NODE: usize = 32;
