//! The messages of a write: its keyspace events, and what its script or transaction publishes.
//!
//! Invariant: they leave together and in their order, after the last change and before the keys are unlocked. So the events of one key
//! have the order of its writes, and a subscriber that reads a key upon a message sees the whole write.

use super::Keys;
use crate::execute::exec_context::{Host, Published, PublishedBy};

impl Keys<'_> {
    pub(crate) fn hold_message(&mut self, message: Published) {
        let effects = &mut *self.effects;
        effects.has_rest = true;
        effects.messages.bytes += size_of::<Published>() + message.channel.len() + message.text.len();
        effects.messages.list.push((effects.events.len(), message));
    }

    /// The writes and messages that leave when the script or transaction ends.
    #[inline]
    pub(crate) fn held_bytes(&self) -> usize {
        self.unit.copied_bytes() + self.effects.messages.bytes
    }

    /// Whether a script may publish once more. The messages of a transaction are no larger than its queued commands.
    pub(crate) fn has_room_for_message(&self) -> bool {
        self.effects.messages.bytes < HELD_BYTES_MAX
    }

    pub(crate) fn publish_messages(&mut self, host: &mut dyn Host) {
        let (effects, classes) = (&mut *self.effects, self.settings.notify_keyspace_events);
        if effects.events.is_empty() && effects.messages.list.is_empty() {
            return;
        }
        let is_together = host.publishes_together();
        let (mut all, mut held) =
            (Vec::new(), std::mem::take(&mut effects.messages).list.into_iter().peekable());
        for (place, event) in effects.events.drain(..).enumerate() {
            while let Some((_, message)) = held.next_if(|(events_before, _)| *events_before <= place) {
                all.push(message);
            }
            host.will_publish_about(&event.key);
            event.publish(classes, &mut |channel, text| {
                if is_together {
                    all.push(Published::new(PublishedBy::KeyspaceEvent, channel, text));
                } else {
                    host.publish(channel, text);
                }
            });
        }
        all.extend(held.map(|(_, message)| message));
        host.publish_together(&all);
    }
}

/// Nothing else bounds a script that only publishes. Choice: as the memory of Lua, and eight times what Redis lets a subscriber have unread.
const HELD_BYTES_MAX: usize = 256 << 20;
