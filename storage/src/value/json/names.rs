//! Names of members, which the documents of a keyspace have in common: a document holds their numbers. They are a third of its bytes
//! otherwise.
//!
//! Names are only added. What does not fit, or looks like data, stays in its document.

use std::sync::atomic::{AtomicU16, Ordering};
use std::sync::{Mutex, OnceLock, PoisonError};

/// Choice: the fields of some hundred kinds of documents, in less than 250 KiB.
const NAMES_MAX: usize = 4096;
const NAME_BYTES_MAX: usize = 32;
/// With more it is an id or a date, and would fill the table.
const DIGITS_MAX: usize = 2;
/// An object with more is a collection, whose names are data. Those behind so many are not added.
pub(super) const MEMBERS_MAX: usize = 64;
const PLACES: usize = 2 * NAMES_MAX;
/// Places that are tried for a name. So names that collide on purpose cost no time.
const TRIES_MAX: usize = 8;

/// See the module's head. It is read without a lock.
pub struct Names {
    by_number: Box<[OnceLock<Quoted>]>,
    /// By hash: one more than the number of a name; 0: free.
    numbers: Box<[AtomicU16]>,
    len: Mutex<usize>,
}

/// `"name":`, in which nothing is escaped.
struct Quoted {
    text: [u8; NAME_BYTES_MAX + 3],
    len: u8,
    hash: u64,
}

impl Quoted {
    fn new(name: &[u8]) -> Quoted {
        let (quoted, mut text) = ([b"\"", name, b"\":"].concat(), [0; NAME_BYTES_MAX + 3]);
        text[..quoted.len()].copy_from_slice(&quoted);
        Quoted { text, len: quoted.len() as u8, hash: hash(name) }
    }
}

impl Default for Names {
    fn default() -> Names {
        Names {
            by_number: (0..NAMES_MAX).map(|_| OnceLock::new()).collect(),
            numbers: (0..PLACES).map(|_| AtomicU16::new(0)).collect(),
            len: Mutex::new(0),
        }
    }
}

impl Names {
    #[inline]
    pub(super) fn get(&self, number: usize) -> &[u8] {
        let Quoted { text, len, .. } = self.quoted(number);
        &text[1..usize::from(*len) - 2]
    }
    /// Appends a name as a text has it, with its colon.
    #[inline]
    pub(super) fn write(&self, number: usize, out: &mut Vec<u8>) {
        let (Quoted { text, len, .. }, before) = (self.quoted(number), out.len());
        // A copy of a fixed length needs no call.
        out.extend_from_slice(text);
        out.truncate(before + usize::from(*len));
    }
    /// If a text begins with this name as [`Names::write`] writes it: the name's [`hash`], and the text behind the colon.
    #[inline(always)] // called, it takes as long as looking the name up
    pub(super) fn strip<'t>(&self, number: usize, text: &'t [u8]) -> Option<(u64, &'t [u8])> {
        let quoted = self.by_number.get(number)?.get()?;
        let len = usize::from(quoted.len);
        let is_there = match (text.first_chunk(), quoted.text.first_chunk()) {
            (Some(a), Some(b)) if len <= 16 => {
                (u128::from_le_bytes(*a) ^ u128::from_le_bytes(*b)).trailing_zeros() as usize >= 8 * len
            }
            _ => text.starts_with(&quoted.text[..len]),
        };
        is_there.then(|| (quoted.hash, &text[len..]))
    }
    #[inline]
    fn quoted(&self, number: usize) -> &Quoted {
        self.by_number[number].get().expect("a number that was given out")
    }

    /// The number of a name, which is added if it is new. `hash`: its [`hash`].
    #[inline]
    pub(super) fn number(&self, name: &[u8], hash: u64) -> Option<usize> {
        for place in (0..TRIES_MAX).map(|tried| &self.numbers[(hash as usize % PLACES + tried) % PLACES]) {
            match usize::from(place.load(Ordering::Acquire)).checked_sub(1) {
                None => return self.add(name, place),
                Some(number) if crate::is_same_key(self.get(number), name) => return Some(number),
                Some(_) => {}
            }
        }
        None
    }

    #[cold]
    fn add(&self, name: &[u8], place: &AtomicU16) -> Option<usize> {
        let is_full = self.by_number[NAMES_MAX - 1].get().is_some();
        if is_full
            || name.len() > NAME_BYTES_MAX.min(super::text::plain_len(name))
            || name.iter().filter(|c| c.is_ascii_digit()).count() > DIGITS_MAX
        {
            return None;
        }
        let mut len = self.len.lock().unwrap_or_else(PoisonError::into_inner);
        if place.load(Ordering::Relaxed) != 0 {
            // Another thread was quicker.
            return None;
        }
        self.by_number.get(*len)?.get_or_init(|| Quoted::new(name));
        *len += 1;
        place.store(*len as u16, Ordering::Release);
        Some(*len - 1)
    }
}

/// Quick for short names, and without a key.
#[inline]
pub(super) fn hash(name: &[u8]) -> u64 {
    xxhash_rust::xxh3::xxh3_64(name)
}
