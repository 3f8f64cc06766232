//! Notifications that name the fields of a hash: the classes `S`, `T`, `I` and `V` of Redis 8.8.

use super::{Event, Keys};
use crate::execute::exec_context::Host;
use crate::settings::notify;

impl Keys<'_> {
    /// Whether [`Keys::name_fields`] has an effect.
    #[inline]
    pub(crate) fn are_fields_told(&self) -> bool {
        let set = self.settings.notify_keyspace_events;
        set & notify::SUBKEYS != 0 && set & notify::HASH != 0
    }

    /// Says which fields the last event of a hash is about.
    #[inline]
    pub(crate) fn name_fields(&mut self, fields: impl IntoIterator<Item = impl AsRef<[u8]>>) {
        // A hash that has lost its last field has a `del` behind that event.
        if self.are_fields_told()
            && let Some(event) = self.effects.events.iter_mut().rfind(|event| event.name != "del")
        {
            event.fields.extend(fields.into_iter().map(|field| field.as_ref().to_vec()));
        }
    }
}

impl Event {
    pub(super) fn publish_fields(&self, set: u32, host: &mut dyn Host) {
        if self.fields.is_empty() {
            return;
        }
        let (name, key) = (self.name.as_bytes(), &self.key[..]);
        let fields = self.fields.iter().map(|field| with_length(field)).collect::<Vec<_>>().join(&b',');
        let mut publish = |kind: &str, channel: &[&[u8]], message: &[&[u8]]| {
            let prefix = format!("__subkey{kind}@{}__:", self.db).into_bytes();
            host.publish(&[prefix, channel.concat()].concat(), &message.concat());
        };
        if set & notify::SUBKEYSPACE != 0 {
            publish("space", &[key], &[name, b"|", &fields]);
        }
        if set & notify::SUBKEYEVENT != 0 {
            publish("event", &[name], &[&with_length(key), b"|", &fields]);
        }
        // A line feed ends the key in these channels.
        if set & notify::SUBKEYSPACE_ITEM != 0 && !key.contains(&b'\n') {
            self.fields.iter().for_each(|field| publish("spaceitem", &[key, b"\n", field], &[name]));
        }
        if set & notify::SUBKEYSPACE_EVENT != 0 {
            publish("spaceevent", &[name, b"|", key], &[&fields]);
        }
    }
}

fn with_length(text: &[u8]) -> Vec<u8> {
    [format!("{}:", text.len()).as_bytes(), text].concat()
}
