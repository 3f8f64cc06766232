//! Keyspace notifications, also those that name the fields of a hash: the classes `S`, `T`, `I` and `V` of Redis 8.8.

use super::Keys;
use crate::settings::notify;

/// A change that notifications tell of.
pub(super) struct Event {
    pub name: &'static str,
    pub db: u16,
    pub key: Vec<u8>,
    /// Of a hash, if there are channels that name them.
    pub fields: Vec<Vec<u8>>,
}

impl Event {
    pub(super) fn publish(&self, set: u32, send: &mut dyn FnMut(&[u8], &[u8])) {
        publish_event(set, self.name, self.db, &self.key, send);
        self.publish_fields(set, send);
    }
}

/// Tells the subscribers of an event what happened to a key. `set`: `notify-keyspace-events`.
pub fn publish_event(set: u32, name: &str, db: u16, key: &[u8], publish: &mut dyn FnMut(&[u8], &[u8])) {
    if set & notify::KEYSPACE != 0 {
        publish(&[format!("__keyspace@{db}__:").as_bytes(), key].concat(), name.as_bytes());
    }
    if set & notify::KEYEVENT != 0 {
        publish(format!("__keyevent@{db}__:{name}").as_bytes(), key);
    }
}

/// How many events a command has had so far.
#[derive(Clone, Copy)]
pub(crate) struct EventCount {
    for_subscribers: usize,
    for_feeds: usize,
}

impl Keys<'_> {
    #[cold]
    pub(super) fn note_event(&mut self, key: &[u8], class: u32, name: &'static str) {
        self.note_for_feeds(key, Some((class, name)));
        self.note_for_subscribers(key, class, name);
    }

    /// As [`Keys::event`], for a string that only other regions have.
    #[cold]
    pub(crate) fn event_of_evicted(&mut self, key: &[u8], class: u32, name: &'static str) {
        self.note_evicted_for_feeds(key, class, name);
        self.note_for_subscribers(key, class, name);
    }

    #[inline(always)]
    fn note_for_subscribers(&mut self, key: &[u8], class: u32, name: &'static str) {
        if self.settings.notify_keyspace_events & class != 0 {
            self.effects.events.push(Event { name, db: self.db, key: key.to_vec(), fields: Vec::new() });
        }
    }

    pub(crate) fn has_event_listeners(&self) -> bool {
        self.event_classes != 0
    }

    pub(crate) fn event_count(&self) -> EventCount {
        EventCount { for_subscribers: self.effects.events.len(), for_feeds: self.effects.feed_notes.count() }
    }

    /// The events since `first` are the steps by which a key was merged. An entry of a feed has the whole value, so it needs few of them.
    pub(crate) fn join_merge_steps(&mut self, first: EventCount, is_there: bool) {
        self.effects.feed_notes.join_steps(first.for_feeds, is_there);
    }

    /// Gives the events since `first` other names. `None` drops one.
    pub(crate) fn rename_events(
        &mut self,
        first: EventCount,
        rename: impl Fn(&'static str) -> Option<&'static str>,
    ) {
        let last = self.effects.events.split_off(first.for_subscribers);
        let renamed = last.into_iter().filter_map(|event| Some(Event { name: rename(event.name)?, ..event }));
        self.effects.events.extend(renamed);
        self.effects.feed_notes.rename(first.for_feeds, rename);
    }

    /// Forgets the events that the commands so far have caused. Keys that have expired meanwhile are still told of.
    pub(crate) fn forget_events(&mut self) {
        self.effects.events.retain(|event| matches!(event.name, "expired" | "hexpired"));
    }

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
    fn publish_fields(&self, set: u32, send: &mut dyn FnMut(&[u8], &[u8])) {
        if self.fields.is_empty() {
            return;
        }
        let (name, key) = (self.name.as_bytes(), &self.key[..]);
        let fields = self.fields.iter().map(|field| with_length(field)).collect::<Vec<_>>().join(&b',');
        let mut publish = |kind: &str, channel: &[&[u8]], message: &[&[u8]]| {
            let prefix = format!("__subkey{kind}@{}__:", self.db).into_bytes();
            send(&[prefix, channel.concat()].concat(), &message.concat());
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
