//! Restarts that take long (A19), come in a row (A18), or begin with restored files (H10).

use super::data::DataNode;
use super::world::{Happening, World};
use gossip::{DataClass, Record};

/// A snapshot of one node's disk.
pub(super) struct CopiedFiles {
    node: usize,
    record: Record,
    data: DataNode,
}

impl World {
    /// False: the node starts with its data loaded.
    pub(super) fn begin_loading(&mut self, i: usize) -> bool {
        let mut lasts_us = std::mem::take(&mut self.nodes[i].loading_us);
        if self.plan.loading_us > 0 && self.nodes[i].disk.is_some() && self.fault_rng.chance(700) {
            lasts_us = self.fault_rng.below(self.plan.loading_us);
        }
        if lasts_us > 0 {
            self.schedule(self.now + lasts_us, Happening::Loaded { node: i, life: self.nodes[i].life });
        }
        lasts_us > 0
    }

    pub(super) fn finish_loading(&mut self, i: usize) {
        let (node, mut out) = (&mut self.nodes[i], Vec::new());
        let now = node.clock(self.now);
        let core = node.core.as_mut().expect("it runs");
        let has_moved =
            node.data.shard.is_some_and(|of| core.shard_of(node.id).is_none_or(|own| own.id != of));
        let recovered =
            if has_moved { Default::default() } else { (node.position.epoch, node.position.offset) };
        core.finish_loading(Some(recovered), now, &mut out);
        (node.is_copy_lost, node.has_stepped) = (false, true);
        node.pending.extend(out);
    }

    pub(super) fn shut_down_in_a_row(&mut self, first: usize) {
        let mut at = self.now;
        for step in 0..self.fault_rng.between(2, self.nodes.len() as u64) as usize {
            self.schedule(at, Happening::ShutDown { node: (first + step) % self.nodes.len() });
            at += self.fault_rng.below(150_000);
        }
    }

    pub(super) fn copy_or_restore(&mut self, target: usize, down: u64) {
        let Some(CopiedFiles { node: i, mut record, data }) = self.copied_files.take() else {
            return self.copy_files(target);
        };
        if !self.may_lose_store(i) {
            return;
        }
        self.crash_for(i, down);
        let node = &mut self.nodes[i];
        record.mark_restored(self.plan.seed);
        (node.disk, node.data, node.disk_order, node.stores_lost) =
            (Some(record), data, Default::default(), 1);
    }

    fn copy_files(&mut self, i: usize) {
        let node = &self.nodes[i];
        let DataNode { shard, is_whole, on_disk, .. } = node.data;
        let mut data = DataNode { log: node.data.log.clone(), shard, is_whole, ..DataNode::new(node.id) };
        data.restart(node.id, if self.plan.data_class == DataClass::Fsync { on_disk } else { 0 });
        self.copied_files = node.disk.clone().map(|record| CopiedFiles { node: i, record, data });
    }
}
