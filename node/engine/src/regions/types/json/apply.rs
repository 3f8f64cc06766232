//! Writes and removes items of a document, and replays that as JSON.SET and JSON.DEL.

use super::super::Change;
use super::places::{self, Node, Place, Places};
use super::{OBJECT, child, parent, steps};
use crate::settings::notify;
use storage::Collection;
use storage::value::json::{self, Json, Writer};

/// JSON.SET adds a member at the end, so those behind its place are replayed again. Choice: up to so many bytes of them. Beyond
/// that replicas get the whole document, once for a batch.
const MOVED_BYTES_MAX: usize = 16 * 1024;

const SET: &str = "json.set";
const DEL: &str = "json.del";

/// The document at a key, or none.
pub(super) struct Document<'c, 'a, 'g> {
    pub change: &'c mut Change<'a, 'g>,
    pub key: &'c [u8],
}

/// What is at a path.
#[derive(Clone, Copy)]
struct Found {
    at: usize,
    place: Place,
    /// `None`: it is no object.
    members: Option<usize>,
}

impl Document<'_, '_, '_> {
    /// The item has no rivals.
    pub fn set(&mut self, path: &[u8], rank: u64, text: &[u8]) {
        match self.find(path) {
            None => self.add(path, Place::at(rank), text),
            Some(own) => {
                let is_object = own.members.is_some();
                if is_object != (text == OBJECT) || !is_object && self.text(path) != text {
                    self.replace(path, own.at, text);
                }
                if own.place != Place::at(rank) {
                    self.move_to(path, Place::at(rank));
                }
            }
        }
    }

    pub fn remove(&mut self, path: &[u8]) {
        match self.find(path).filter(|own| !own.place.is_implied).map(|own| own.members) {
            None => {}
            Some(Some(1..)) => self.move_to(path, Place::IMPLIED),
            Some(_) => self.prune(path),
        }
    }

    /// Removes what has no members, and the implied objects that hold nothing else.
    fn prune(&mut self, path: &[u8]) {
        let Some((above, _)) = parent(path) else { return self.change.delete(self.key) };
        self.take_out(path);
        if self.find(above).is_some_and(|own| own.place.is_implied && own.members == Some(0)) {
            self.prune(above);
        }
    }

    /// Adds what is not there, and the objects around it.
    fn add(&mut self, path: &[u8], place: Place, text: &[u8]) {
        let Some((above, _)) = parent(path) else { return self.create(place, text) };
        if self.find(above).is_none() {
            self.add(above, Place::IMPLIED, OBJECT);
        }
        self.insert(path, place, text);
    }

    fn create(&mut self, place: Place, text: &[u8]) {
        let names = self.change.keys.engine.keyspace.json_names();
        let new = Json::parse_among(text, Some(names)).expect("it was checked");
        self.change.replay_whole(self.key);
        self.change.update(self.key, (notify::MODULE, SET), |json: &mut Json| *json = new);
        self.keep(&[places::root_edit(place.is_implied)]);
    }

    fn replace(&mut self, path: &[u8], at: usize, text: &[u8]) {
        self.replay(b"JSON.SET", path, &[text]);
        self.patch(at, json::Change::Replace(parse(text).into_bytes()), SET);
    }

    fn move_to(&mut self, path: &[u8], place: Place) {
        let Some((above, name)) = parent(path) else {
            return self.keep(&[places::root_edit(place.is_implied)]);
        };
        let in_place = self.look(above, |places, object| {
            let with_place = |own: Node<'_>| if own.name == name { place } else { own.place };
            let row = || places.members(above, object).map(|own| (own.name, with_place(own)));
            row().is_sorted_by_key(|(name, place)| (place.rank, name)).then(|| places.edits(above, row()))
        });
        if let Some(edits) = in_place.flatten() {
            return self.keep(&edits);
        }
        let text = self.text(path);
        self.take_out(path);
        self.insert(path, place, &text);
    }

    /// Puts a new member into an object. The places within it stay as they are.
    fn insert(&mut self, path: &[u8], place: Place, text: &[u8]) {
        let ((above, name), value) = (parent(path).expect("it is a member"), parse(text));
        let planned = self.look(above, |places, object| {
            let row: Vec<Node<'_>> = places.members(above, object).collect();
            let index = row.partition_point(|own| (own.place.rank, own.name) < (place.rank, name));
            let (before, behind) = row.split_at(index);
            let all = before.iter().map(named).chain([(name, place)]).chain(behind.iter().map(named));
            let new = [(name, value.root())].into_iter();
            let splice = object.members().expect("it has no rivals").splice(index..index, new);
            (object.value.at(), splice, places.edits(above, all), texts_if_short(behind))
        });
        let (at, splice, edits, behind) = planned.expect("its object is there");
        self.replay_insertion(path, text, behind);
        self.patch(at, splice, SET);
        self.keep(&edits);
    }

    fn replay_insertion(&mut self, path: &[u8], text: &[u8], behind: Option<Texts>) {
        let Some(((above, _), behind)) = parent(path).zip(behind) else {
            return self.change.replay_whole(self.key);
        };
        self.replay(b"JSON.SET", path, &[text]);
        for (name, text) in behind {
            self.replay(b"JSON.DEL", &child(above, &name), &[]);
            self.replay(b"JSON.SET", &child(above, &name), &[&text]);
        }
    }

    /// Takes a member out of its object. The places within it stay as they are.
    fn take_out(&mut self, path: &[u8]) {
        let ((above, name), own) = parent(path).zip(self.find(path)).expect("it is a member");
        let planned = self.look(above, |places, object| {
            let others = places.members(above, object).filter(|own| own.name != name);
            (places.edits(above, others.map(|own| named(&own))), object.members().map_or(0, |all| all.len()))
        });
        let (edits, count) = planned.expect("its object is there");
        match above.is_empty() && count == 1 {
            // So that it does not matter whether a replica keeps a document that JSON.DEL has emptied.
            true => self.replay(b"JSON.SET", above, &[OBJECT]),
            false => self.replay(b"JSON.DEL", path, &[]),
        }
        self.patch(own.at, json::Change::Remove, DEL);
        self.keep(&edits);
    }

    fn patch(&mut self, at: usize, edit: json::Change, event: &'static str) {
        self.change.update(self.key, (notify::MODULE, event), |json: &mut Json| {
            let patch = json.patch(at, edit).expect("its depth and its room were checked");
            json.apply(patch);
        });
    }

    fn keep(&mut self, edits: &[places::Edit]) {
        places::carry_out(edits, self.key, self.change.extras);
    }

    fn replay(&mut self, command: &[u8], path: &[u8], rest: &[&[u8]]) {
        match json_path(path) {
            Some(path) => self.change.replay_part(self.key, &[&[command, self.key, &path], rest].concat()),
            None => self.change.replay_whole(self.key),
        }
    }

    fn look<T>(&mut self, path: &[u8], look: impl FnOnce(Places<'_>, Node<'_>) -> T) -> Option<T> {
        let json = Json::of(self.change.keys.stored(self.key)?.value())?;
        let places = Places::of(self.change.extras, self.key);
        Some(look(places, places.find(json, path)?))
    }
    fn find(&mut self, path: &[u8]) -> Option<Found> {
        self.look(path, |_, own| Found {
            at: own.value.at(),
            place: own.place,
            members: own.members().map(|all| all.len()),
        })
    }
    fn text(&mut self, path: &[u8]) -> Vec<u8> {
        self.look(path, |_, own| own.value.to_text()).unwrap_or_default()
    }
}

/// Names and texts of members.
type Texts = Vec<(Vec<u8>, Vec<u8>)>;

fn texts_if_short(members: &[Node<'_>]) -> Option<Texts> {
    /// What two commands take beside the name and the value.
    const COMMAND_BYTES: usize = 128;
    let bytes: usize =
        members.iter().map(|own| COMMAND_BYTES + own.name.len() + own.value.as_bytes().len()).sum();
    (bytes <= MOVED_BYTES_MAX)
        .then(|| members.iter().map(|own| (own.name.to_vec(), own.value.to_text())).collect())
}

fn named<'j>(node: &Node<'j>) -> (&'j [u8], Place) {
    (node.name, node.place)
}

fn parse(text: &[u8]) -> Writer {
    Writer::parse(text).expect("it was checked, or made here")
}

/// `None`: a name would need escapes, which versions of Redis read differently.
fn json_path(path: &[u8]) -> Option<Vec<u8>> {
    let is_plain = |name: &[u8]| {
        !name.is_empty() && !name.iter().any(|byte| matches!(byte, ..b' ' | b'"' | b'\'' | b'\\'))
    };
    steps(path).try_fold(b"$".to_vec(), |text, name| {
        is_plain(name).then(|| [&text[..], b"[\"", name, b"\"]"].concat())
    })
}
