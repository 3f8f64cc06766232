//! What a client of `router-upstream` is subscribed to, as its server has confirmed it, and on which side the subscribers are.

use proto::resp::{decode, encode_command};
use std::cell::Cell;
use std::collections::BTreeSet;
use std::rc::Rc;

/// The commands of the three name spaces.
const SPACES: [&str; 3] = ["subscribe", "psubscribe", "ssubscribe"];

#[derive(Default)]
pub struct Subscriptions([BTreeSet<Vec<u8>>; 3]);

/// The name space of SUBSCRIBE, UNSUBSCRIBE or one of their kin.
fn space_of(verb: &[u8]) -> Option<usize> {
    let verb = String::from_utf8_lossy(verb).to_ascii_lowercase().replacen("un", "", 1);
    SPACES.iter().position(|known| *known == verb)
}

impl Subscriptions {
    pub fn is_empty(&self) -> bool {
        self.0.iter().all(BTreeSet::is_empty)
    }

    /// How many confirmations this command gets, if it runs now.
    pub fn confirmations(&self, command: &[u8]) -> usize {
        let words = decode(command).ok().flatten().map(|(value, _)| value);
        match words.as_ref().and_then(|words| words.as_list()).unwrap_or_default() {
            [verb] => verb.as_bytes().and_then(space_of).map_or(1, |space| self.0[space].len().max(1)),
            words => words.len().saturating_sub(1),
        }
    }

    pub fn confirm(&mut self, reply: &[u8]) {
        let Ok(Some((value, _))) = decode(reply) else { return };
        let (proto::resp::Value::Array(words) | proto::resp::Value::Push(words)) = &value else { return };
        let [Some(verb), Some(name)] = [0, 1].map(|at| words.get(at).and_then(|word| word.as_bytes())) else {
            return;
        };
        match space_of(verb) {
            Some(space) if SPACES[space].as_bytes() == verb => _ = self.0[space].insert(name.to_vec()),
            Some(space) => _ = self.0[space].remove(name),
            None => {}
        }
    }

    /// Writes one command for each subscription, and returns their number.
    pub fn renew(&self, out: &mut Vec<u8>) -> usize {
        let all = SPACES
            .iter()
            .zip(&self.0)
            .flat_map(|(verb, names)| names.iter().map(|name| [verb.as_bytes(), name]));
        all.map(|command| encode_command(&command, out)).count()
    }
}

/// How many subscribers `router-upstream` has, and how many this node has.
#[derive(Default)]
pub struct Subscribers([Cell<usize>; 2]);

impl Subscribers {
    pub fn is_any_at(&self, is_here: bool) -> bool {
        self.0[usize::from(is_here)].get() > 0
    }
    /// Counts one until the result is dropped.
    pub fn add(self: &Rc<Self>, is_here: bool) -> Subscriber {
        self.0[usize::from(is_here)].update(|count| count + 1);
        Subscriber { all: self.clone(), is_here }
    }
}

pub struct Subscriber {
    all: Rc<Subscribers>,
    pub is_here: bool,
}

impl Drop for Subscriber {
    fn drop(&mut self) {
        self.all.0[usize::from(self.is_here)].update(|count| count - 1);
    }
}
