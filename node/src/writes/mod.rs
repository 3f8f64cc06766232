//! Where the engine's writes go: to the replication stream, and before that to listeners such as the mirror.
//!
//! Invariant: a listener is called while the slots of the write are locked, so it hears the writes of one key in their order.

pub(crate) mod stamps;

use bytes::Bytes;
use engine::regions::Regions;
use engine::{Cause, Unit};
use proto::Slot;
use replication::feed::{ExactSizeOps, Feed};
use std::sync::Arc;

/// A part of the node that is told of writes. It must not wait.
pub trait Listener: Send + Sync + 'static {
    /// Whether it wants to be told at present.
    fn is_listening(&self) -> bool;
    /// `slot`: `None` for several or none.
    fn hear(&self, slot: Option<Slot>, unit: &Unit, cause: Cause);
}

impl<L: Listener> Listener for Arc<L> {
    #[inline]
    fn is_listening(&self) -> bool {
        L::is_listening(self)
    }
    fn hear(&self, slot: Option<Slot>, unit: &Unit, cause: Cause) {
        L::hear(self, slot, unit, cause);
    }
}

/// The engine's feed. Its listener is known at compile time, so that a write pays one load for it while it does not listen.
pub struct Writes<L> {
    pub stream: Arc<Feed>,
    pub listener: L,
}

/// The commands of a unit, as the stream takes them.
struct Ops<'a>(&'a Unit);

impl<'a> ExactSizeOps<'a> for Ops<'a> {
    fn count(&self) -> usize {
        self.0.len()
    }
    fn each(&self) -> impl Iterator<Item = (u16, &'a [u8])> {
        self.0.ops()
    }
}

impl<L: Listener> engine::Feed for Writes<L> {
    fn is_attached(&self) -> bool {
        self.stream.is_attached() || self.listener.is_listening()
    }
    fn append(&self, slot: Option<Slot>, unit: &Unit) -> u64 {
        self.append_caused(slot, unit, Cause::Command)
    }
    fn append_caused(&self, slot: Option<Slot>, unit: &Unit, cause: Cause) -> u64 {
        if self.listener.is_listening() {
            self.listener.hear(slot, unit, cause);
        }
        if !self.stream.is_attached() {
            return self.stream.committed_end().0;
        }
        if let Some((db, command)) = unit.only_shared() {
            return self.stream.append_shared(slot, db, Bytes::from_owner(command.clone())).0;
        }
        self.stream.append(slot, Ops(unit)).0
    }
    fn stage(&self, stage: usize, slot: Option<Slot>, unit: &Unit) -> Option<u16> {
        if !self.stream.is_attached() || unit.only_shared().is_some() {
            return None;
        }
        if self.listener.is_listening() {
            self.listener.hear(slot, unit, Cause::Command);
        }
        Some(self.stream.stage(stage, slot, Ops(unit)))
    }
    fn commit(&self, stage: usize) {
        self.stream.commit(stage);
    }
}

/// A feed whose engine can be in a region.
pub struct WithRegions<F>(pub F, pub Arc<Regions>);

impl<F: engine::Feed> engine::Feed for WithRegions<F> {
    fn is_attached(&self) -> bool {
        self.0.is_attached()
    }
    fn append(&self, slot: Option<Slot>, unit: &Unit) -> u64 {
        self.0.append(slot, unit)
    }
    fn append_caused(&self, slot: Option<Slot>, unit: &Unit, cause: Cause) -> u64 {
        self.0.append_caused(slot, unit, cause)
    }
    fn stage(&self, stage: usize, slot: Option<Slot>, unit: &Unit) -> Option<u16> {
        self.0.stage(stage, slot, unit)
    }
    fn commit(&self, stage: usize) {
        self.0.commit(stage);
    }
    fn regions(&self) -> Option<&Regions> {
        Some(&self.1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use engine::testing::Runner;
    use std::sync::Mutex;

    #[derive(Default)]
    struct Causes(Mutex<Vec<Cause>>);

    impl Listener for Causes {
        fn is_listening(&self) -> bool {
            true
        }
        fn hear(&self, _slot: Option<Slot>, _unit: &Unit, cause: Cause) {
            self.0.lock().unwrap().push(cause);
        }
    }

    #[test]
    fn a_listener_hears_each_cause_once() {
        let (mut runner, causes) = (Runner::hot(), Arc::<Causes>::default());
        runner.all(&["SET expires 1 PX 10", "SET leaves 1"]);
        runner.engine.feed = Arc::new(Writes {
            stream: Arc::new(Feed::new(proto::Offset(0), 1 << 20)),
            listener: causes.clone(),
        });
        runner.run("SET evicted 1");
        runner.now_ms += 20;
        while runner.expire_cycle() > 0 {}
        engine::keys::slot_delete::delete(&runner.engine, Slot::of_key(b"leaves"), 0, &[b"leaves"]);
        runner.settings.maxmemory = 1;
        runner.settings.maxmemory_policy = engine::settings::EvictionPolicy::AllKeysRandom;
        _ = runner.make_room();
        assert_eq!(
            *causes.0.lock().unwrap(),
            [Cause::Command, Cause::Expiry, Cause::Departure, Cause::Eviction]
        );
    }
}
