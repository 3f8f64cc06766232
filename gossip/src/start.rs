//! Starts that need more than the record: a node that votes while it loads its data (A19), and one with restored files (H10).
//!
//! Invariant: a node that loads reports no position, so it is not promoted. Its generation is judged when the data are loaded (D7).

use crate::config::{Config, DataClass};
use crate::core::{Core, Start, first_generation};
use crate::effect::Effect;
use crate::record::Record;
use crate::rng::Rng;
use crate::topology::Voter;
use crate::wire::v3::Position;
use proto::{Epoch, Now, Offset, StoreId};

impl Core {
    /// As [`Core::new`], before `start.recovered` is known. [`Core::finish_loading`] follows.
    #[doc(hidden)]
    pub fn loading(config: Config, start: Start, now: Now, out: &mut Vec<Effect>) -> Core {
        Core::open(config, Start { recovered: None, ..start }, true, now, out)
    }

    #[doc(hidden)]
    pub fn is_loading(&self) -> bool {
        self.is_loading
    }

    /// This process has started with [`Record::mark_restored`].
    #[doc(hidden)]
    pub fn note_restored(&mut self) {
        self.is_restored = true;
    }

    /// `recovered`: see [`Start::recovered`].
    #[doc(hidden)]
    pub fn finish_loading(&mut self, recovered: Option<(Epoch, Offset)>, now: Now, out: &mut Vec<Effect>) {
        assert!(std::mem::take(&mut self.is_loading));
        self.record.judge_copy(self.config.data_class, recovered);
        self.position = self.record.position_of(recovered);
        self.repeat_vitals(now.mono);
        if let Some(shard) = self.shard_of(self.record.node) {
            // This node may lead the failover that waits for it.
            self.forget_collecting(shard.id);
        }
        self.persist(out);
        out.push(Effect::Adopted(self.record.topology.clone()));
    }
}

impl Record {
    /// D7: in the memory class a restart is a new generation. In the fsync class the generation goes on if the log reaches the mark.
    pub(crate) fn judge_copy(&mut self, class: DataClass, recovered: Option<(Epoch, Offset)>) {
        let reaches = recovered.is_some_and(|reached| reached >= self.high_water);
        if class == DataClass::Fsync && reaches {
            return;
        }
        self.generation.0 += 1;
        // D20: the copy still has what was recorded of the earlier generations, provided that anything was recorded.
        if !reaches || self.high_water == Default::default() {
            (self.continues, self.high_water) = (self.generation, Default::default());
        }
    }

    pub(crate) fn position_of(&self, recovered: Option<(Epoch, Offset)>) -> Position {
        let (epoch, offset) = recovered.unwrap_or_default();
        Position { generation: self.generation, continues: self.continues, epoch, offset, is_draining: false }
    }

    /// H10: the files may lack votes and writes that were given in their name. So they become another store (A8) and another copy (D7).
    #[doc(hidden)]
    pub fn mark_restored(&mut self, seed: u64) {
        let store = StoreId(Rng::new(seed).draw());
        // Nobody could give the only voter its vote back.
        if self.topology.voters != [Voter { node: self.node, store: self.store }] {
            (self.store, self.accepted) = (store, None);
        }
        self.generation = first_generation(store);
        (self.continues, self.high_water) = (self.generation, Default::default());
    }
}
