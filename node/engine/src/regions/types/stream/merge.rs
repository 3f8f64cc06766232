//! Writes and removes the items of a stream that a batch brings, in any order.
//!
//! The items of a key follow each other and make a [`Run`]. At its end the stream gets its counters and its groups their positions.

use super::name::{Name, TALLIES, TOPS, group_prefix};
use super::position::{Marks, Position};
use super::replay::Run;
use super::value::{self, Counters, Delivery};
use super::{Change, implied};
use crate::settings::notify;
use storage::value::stream::{Group, Pending};
use storage::{Stream, StreamId};

/// Gives an item a valid value, or removes it. The key is a stream, or is not there.
pub(super) fn change_item(change: &mut Change<'_, '_>, key: &[u8], name: Name<'_>, value: Option<&[u8]>) {
    let mut run = match change.stream_run.take_if(|run| run.key == key) {
        Some(run) => run,
        None => begin_run(change, key),
    };
    Merge { change, run: &mut run, key }.item(name, value);
    change.stream_run = Some(run);
}

fn begin_run(change: &mut Change<'_, '_>, key: &[u8]) -> Run {
    change.end_run();
    let is_older = change.extras.hidden.get(key, TOPS).is_none();
    let stream = change.held::<Stream>(key);
    let run = Run::new(key, stream);
    let hidden: Vec<_> = match stream {
        Some(stream) if is_older => implied(stream).collect(),
        Some(_) => Vec::new(),
        None => {
            change.keys.touched(key);
            change.keys.update_or_new(key, |_: &mut Stream| {}).expect("the key is not there");
            change.keys.touched(key);
            vec![(TOPS.to_vec(), Marks::default().to_bytes())]
        }
    };
    hidden.iter().for_each(|(name, value)| change.extras.hidden.set(key, name, Some(value)));
    run
}

impl Change<'_, '_> {
    /// Completes the stream that has been changed, and replays that.
    pub fn end_stream_run(&mut self) {
        let Some(mut run) = self.stream_run.take() else { return };
        let key = run.key.clone();
        Merge { change: self, run: &mut run, key: &key }.end();
        if self.keys.engine.feed.is_attached() {
            run.replay(self.keys);
        }
    }
}

struct Merge<'m, 'a, 'g> {
    change: &'m mut Change<'a, 'g>,
    run: &'m mut Run,
    key: &'m [u8],
}

impl Merge<'_, '_, '_> {
    fn item(&mut self, name: Name<'_>, value: Option<&[u8]>) {
        match name {
            Name::Entry(id) => self.entry(id, value),
            Name::Tally(_) => self.hide(&name.to_bytes(), value),
            Name::Cursor(group, _) => {
                self.hide(&name.to_bytes(), value);
                self.run.moved.insert(group.to_vec());
            }
            Name::Group(group) => self.group(group, value),
            Name::Consumer(group, _) | Name::Pending(group, _) if self.stream().group(group).is_none() => {
                self.hide(&name.to_bytes(), value);
            }
            Name::Consumer(group, consumer) => self.consumer(group, consumer, value.is_some()),
            Name::Pending(group, id) => {
                self.pending(group, id, value.map(|value| Delivery::parse(value).expect("it was checked")));
            }
        }
    }

    fn entry(&mut self, id: StreamId, value: Option<&[u8]>) {
        let (key, thresholds) = (self.key, &self.change.keys.settings.thresholds);
        let before = self.stream().log.get(id).map(value::of_entry);
        if before.as_deref() == value {
            return;
        }
        if before.is_some() {
            self.run.note_removed(id);
            self.change
                .update(key, (notify::STREAM, "xdel"), |stream: &mut Stream| _ = stream.log.delete(id));
        }
        if let Some(pairs) = value.map(|value| value::pairs(value).expect("it was checked")) {
            self.run.added.insert(id);
            self.change.update(key, (notify::STREAM, "xadd"), |stream: &mut Stream| {
                stream.log.insert(id, &pairs, thresholds)
            });
        }
    }

    fn group(&mut self, name: &[u8], value: Option<&[u8]>) {
        self.hide(&Name::Group(name).to_bytes(), value);
        self.run.moved.insert(name.to_vec());
        match (self.stream().group(name).is_some(), value.is_some()) {
            (false, true) => self.create_group(name),
            (true, false) => self.destroy_group(name),
            _ => {}
        }
    }

    /// Consumers and pending entries may have come before their group.
    fn create_group(&mut self, name: &[u8]) {
        self.edit(|stream| stream.add_group(name, Group::new(StreamId::MIN, None)));
        self.step(b"CREATE", &[name, b"0"], "xgroup-create");
        let prefix = group_prefix(name);
        let hidden = self.change.extras.hidden.with_prefix(self.key, &prefix);
        let hidden: Vec<_> = hidden.map(|(name, value)| (name.to_vec(), value.to_vec())).collect();
        for (bytes, value) in &hidden {
            if let Some(member @ (Name::Consumer(..) | Name::Pending(..))) = Name::parse(bytes) {
                self.hide(bytes, None);
                self.item(member, Some(value));
            }
        }
    }

    /// Consumers and pending entries may outlive their group.
    fn destroy_group(&mut self, name: &[u8]) {
        let group = self.edit(|stream| stream.remove_group(name)).expect("it is there");
        self.step(b"DESTROY", &[name], "xgroup-destroy");
        for consumer in group.consumers().map(|consumer| Name::Consumer(name, consumer.name())) {
            match self.is_implied(consumer) {
                true => self.hide(&consumer.implied(), None),
                false => self.hide(&consumer.to_bytes(), Some(&[])),
            }
        }
        for (id, _) in group.pending_from(StreamId::MIN) {
            let value = Delivery::of(&group, id).map(|delivery| delivery.to_bytes());
            self.hide(&Name::Pending(name, id).to_bytes(), value.as_deref());
        }
    }

    /// A consumer is there while it is an item, or has a pending entry.
    fn consumer(&mut self, group: &[u8], name: &[u8], is_live: bool) {
        let pending =
            self.edit_group(group, |group| group.find(name).map(|id| group.by_id(id).pending_len()));
        let is_implied = !is_live && pending.is_some_and(|count| count > 0);
        self.hide(&Name::Consumer(group, name).implied(), is_implied.then_some(&[]));
        match pending {
            None if is_live => _ = self.add_consumer(group, name),
            Some(0) if !is_live => {
                self.edit_group(group, |group| group.remove_consumer(name));
                self.step(b"DELCONSUMER", &[group, name], "xgroup-delconsumer");
            }
            _ => {}
        }
    }

    /// False: it is there already.
    fn add_consumer(&mut self, group: &[u8], name: &[u8]) -> bool {
        let now_ms = self.change.keys.now_ms;
        let is_new = self.edit_group(group, |group| group.add_consumer(name, now_ms).is_some());
        if is_new {
            self.step(b"CREATECONSUMER", &[group, name], "xgroup-createconsumer");
        }
        is_new
    }

    fn pending(&mut self, name: &[u8], id: StreamId, delivery: Option<Delivery<'_>>) {
        let before = self.stream().group(name).and_then(|group| Delivery::of(group, id));
        if before == delivery {
            return;
        }
        let former = before.and_then(|before| before.owner).map(<[u8]>::to_vec);
        if let Some(owner) = delivery.as_ref().and_then(|delivery| delivery.owner)
            && self.add_consumer(name, owner)
        {
            self.hide(&Name::Consumer(name, owner).implied(), Some(&[]));
        }
        self.edit_group(name, |group| match delivery {
            Some(delivery) => assign(group, id, &delivery),
            None => _ = group.acknowledge(id),
        });
        self.run.pending.entry(name.to_vec()).or_default().insert(id);
        if let Some(former) = former.filter(|former| self.is_implied(Name::Consumer(name, former))) {
            self.consumer(name, &former, false);
        }
    }

    fn end(&mut self) {
        let (key, hidden) = (self.key, &self.change.extras.hidden);
        let mut tops = hidden.get(key, TOPS).and_then(Marks::parse).unwrap_or_default();
        self.run.added.iter().for_each(|id| tops.cover(*id));
        let tallies = hidden.with_prefix(key, &[TALLIES]).map(|(_, value)| value);
        let position = |name: &[u8]| Position::merged(hidden.with_prefix(key, &group_prefix(name)));
        let ended = self.change.keys.update(key, |stream: &mut Stream| {
            let (counters, log) = (Counters::merged(tallies, &stream.log), &mut stream.log);
            (log.last_id, log.max_deleted_id) = (counters.last_id, counters.max_deleted_id);
            log.entries_added = counters.entries_added;
            for name in &self.run.moved {
                stream.with_group(name, |_, group| {
                    let position = position(name).expect("a group has its item");
                    (group.last_id, group.entries_read) = (position.last_id, position.entries_read);
                });
            }
        });
        ended.expect("it is a stream, and in memory");
        self.hide(TOPS, Some(&tops.to_bytes()));
        self.change.keys.changed_quietly(key, 1);
        self.change.keys.serve_waiters(key);
    }

    fn stream(&mut self) -> &Stream {
        self.change.held(self.key).expect("a run has its stream")
    }
    fn edit<T>(&mut self, edit: impl FnOnce(&mut Stream) -> T) -> T {
        self.change.keys.update(self.key, edit).ok().flatten().expect("a run has its stream")
    }
    fn edit_group<T>(&mut self, name: &[u8], edit: impl FnOnce(&mut Group) -> T) -> T {
        self.edit(|stream| stream.with_group(name, |_, group| edit(group))).expect("the group is there")
    }
    fn hide(&mut self, name: &[u8], value: Option<&[u8]>) {
        self.change.extras.hidden.set(self.key, name, value);
    }
    fn is_implied(&self, consumer: Name<'_>) -> bool {
        self.change.extras.hidden.get(self.key, &consumer.implied()).is_some()
    }
    /// A change that a subcommand of XGROUP stands for.
    fn step(&mut self, verb: &'static [u8], rest: &[&[u8]], event: &'static str) {
        self.run.steps.push((verb, rest.iter().map(|arg| arg.to_vec()).collect()));
        self.change.keys.event(self.key, notify::STREAM, event);
    }
}

/// The owner is there.
fn assign(group: &mut Group, id: StreamId, delivery: &Delivery<'_>) {
    let Delivery { delivered_ms, deliveries, .. } = *delivery;
    let owner = delivery.owner.and_then(|name| group.find(name));
    if let Some(consumer) = owner.map(|owner| group.by_id_mut(owner)) {
        consumer.seen_ms = consumer.seen_ms.max(delivered_ms);
        consumer.active_ms = consumer.active_ms.max(delivered_ms);
    }
    group.assign(id, Pending { owner, delivered_ms, deliveries });
}
