//! Words that are offered to who has typed their beginning: FT.SUGADD of RediSearch. They stand in their order without case, in leaves that
//! are counted references: a copy shares them, and who changes a shared leaf copies that one first.

use crate::slab::class_size;
use std::cmp::Ordering;
use std::sync::Arc;

#[derive(Clone, Debug)]
pub struct Suggestion {
    pub text: Box<[u8]>,
    /// The text in lower case, if that differs.
    folded: Option<Box<[u8]>>,
    pub score: f32,
    pub payload: Option<Box<[u8]>>,
}

/// See the module's head.
#[derive(Clone, Default)]
pub struct Suggestions(Box<Parts>);

#[derive(Clone, Default)]
struct Parts {
    /// None is empty.
    leaves: Vec<Arc<Vec<Suggestion>>>,
    len: u64,
    bytes: usize,
}

/// What a search has found.
#[derive(Clone, Copy, Debug)]
pub struct Offered<'a> {
    pub suggestion: &'a Suggestion,
    /// Letters that were typed wrong: 0 or 1.
    pub distance: u32,
}

const LEAF_MAX: usize = 128;

pub fn fold(text: &[u8]) -> Vec<u8> {
    String::from_utf8_lossy(text).to_lowercase().into_bytes()
}

impl Suggestion {
    fn new(text: &[u8], folded: &[u8], score: f32, payload: Option<&[u8]>) -> Suggestion {
        let folded = (text != folded).then(|| folded.into());
        Suggestion { text: text.into(), folded, score, payload: payload.map(Into::into) }
    }
    fn folded(&self) -> &[u8] {
        self.folded.as_deref().unwrap_or(&self.text)
    }
    fn compare(&self, folded: &[u8], text: &[u8]) -> Ordering {
        self.folded().cmp(folded).then_with(|| (*self.text).cmp(text))
    }
    fn bytes(&self) -> usize {
        let of = |text: Option<&[u8]>| {
            text.filter(|text| !text.is_empty()).map_or(0, |text| class_size(text.len()))
        };
        size_of::<Suggestion>()
            + of(Some(&self.text))
            + of(self.folded.as_deref())
            + of(self.payload.as_deref())
    }
}

impl Suggestions {
    pub fn items(&self) -> u64 {
        self.0.len
    }
    /// Memory behind the value itself.
    pub fn heap_bytes(&self) -> usize {
        size_of::<Parts>() + self.0.bytes + self.0.leaves.capacity() * size_of::<usize>()
    }
    pub fn iter(&self) -> impl Iterator<Item = &Suggestion> {
        self.0.leaves.iter().flat_map(|leaf| leaf.iter())
    }
    /// Its leaves, each of which may be read later.
    pub fn leaves(&self) -> Vec<Arc<Vec<Suggestion>>> {
        self.0.leaves.clone()
    }

    /// The leaf and the place of a text, or where it would be.
    fn find(&self, folded: &[u8], text: &[u8]) -> (usize, Result<usize, usize>) {
        let behind = |leaf: &Arc<Vec<Suggestion>>| leaf[0].compare(folded, text).is_le();
        let leaf = self.0.leaves.partition_point(behind).saturating_sub(1);
        let place = match self.0.leaves.get(leaf) {
            Some(leaf) => leaf.binary_search_by(|other| other.compare(folded, text)),
            None => Err(0),
        };
        (leaf, place)
    }

    /// Adds a text, or changes its score; `is_more`: the score is added to that which it has. Without a payload it keeps the one it has.
    pub fn add(&mut self, text: &[u8], score: f32, is_more: bool, payload: Option<&[u8]>) {
        let folded = fold(text);
        let (leaf, place) = self.find(&folded, text);
        if self.0.leaves.is_empty() {
            self.0.leaves.push(Arc::default());
        }
        let suggestions = Arc::make_mut(&mut self.0.leaves[leaf]);
        match place {
            Ok(place) => {
                let suggestion = &mut suggestions[place];
                self.0.bytes -= suggestion.bytes();
                suggestion.score = if is_more { suggestion.score + score } else { score };
                if let Some(payload) = payload {
                    suggestion.payload = Some(payload.into());
                }
                self.0.bytes += suggestion.bytes();
            }
            Err(place) => {
                let suggestion = Suggestion::new(text, &folded, score, payload);
                self.0.bytes += suggestion.bytes();
                self.0.len += 1;
                suggestions.insert(place, suggestion);
                if suggestions.len() > LEAF_MAX {
                    let second = suggestions.split_off(LEAF_MAX / 2);
                    self.0.leaves.insert(leaf + 1, Arc::new(second));
                }
            }
        }
    }

    /// False: it was not there.
    pub fn remove(&mut self, text: &[u8]) -> bool {
        let (leaf, Ok(place)) = self.find(&fold(text), text) else { return false };
        let suggestions = Arc::make_mut(&mut self.0.leaves[leaf]);
        self.0.bytes -= suggestions.remove(place).bytes();
        self.0.len -= 1;
        if suggestions.is_empty() {
            self.0.leaves.remove(leaf);
        }
        true
    }

    /// Those from a text on, which is folded.
    fn from<'a>(&'a self, folded: &[u8]) -> impl Iterator<Item = &'a Suggestion> + use<'a> {
        let (leaf, place) = self.find(folded, b"");
        let place = place.unwrap_or_else(|place| place);
        self.0.leaves.iter().skip(leaf).flat_map(|leaf| leaf.iter()).skip(place)
    }

    /// How many begin like that, about.
    pub fn count(&self, prefix: &[u8]) -> usize {
        let folded = fold(prefix);
        let leaf = |text: &[u8]| self.0.leaves.partition_point(|leaf| leaf[0].folded() < text);
        (leaf(&after(&folded)) - leaf(&folded) + 1) * LEAF_MAX
    }

    /// Calls `each` for all that begin like a text, whatever their case.
    pub fn each(&self, prefix: &[u8], each: &mut dyn FnMut(Offered<'_>)) {
        let folded = fold(prefix);
        let begin = self.from(&folded).take_while(|suggestion| suggestion.folded().starts_with(&folded));
        begin.for_each(|suggestion| each(Offered { suggestion, distance: 0 }));
    }

    /// As [`Suggestions::each`], also for those that would begin so with a letter more, less, or another one.
    pub fn each_similar(&self, prefix: &[u8], each: &mut dyn FnMut(Offered<'_>)) {
        let wanted: Vec<char> = String::from_utf8_lossy(&fold(prefix)).chars().collect();
        let mut next = self.from(b"");
        while let Some(suggestion) = next.next() {
            match distance(&wanted, suggestion.folded()) {
                Ok(distance) => each(Offered { suggestion, distance }),
                // No text with this beginning is similar.
                Err(len) if len < suggestion.folded().len() => {
                    next = self.from(&after(&suggestion.folded()[..len]))
                }
                Err(_) => {}
            }
        }
    }
}

/// The first text behind all that begin like this one.
fn after(folded: &[u8]) -> Vec<u8> {
    let mut after = folded.to_vec();
    while after.last() == Some(&u8::MAX) {
        after.pop();
    }
    match after.last_mut() {
        Some(last) => *last += 1,
        None => after = vec![u8::MAX; 2],
    }
    after
}

/// Changes of a letter that make some beginning of a text of what is wanted, if one is enough. `Err`: after so many bytes it was known
/// that no text with this beginning is near.
fn distance(wanted: &[char], text: &[u8]) -> Result<u32, usize> {
    /// Two or more.
    const FAR: u32 = 2;
    // Only beginnings whose lengths differ by at most one can be near. These are the distances of the text so far from those of
    // `wanted` that are shorter by one, as long, and longer by one.
    let (mut band, mut best) = ([FAR, 0, 1], wanted.len() as u32);
    let text = String::from_utf8_lossy(text);
    for (count, (at, letter)) in text.char_indices().enumerate() {
        let mut left = FAR;
        for place in 0..3 {
            let len = count + place;
            let above = band.get(place + 1).copied().unwrap_or(FAR);
            let changed = len
                .checked_sub(1)
                .and_then(|last| wanted.get(last))
                .map_or(FAR, |other| band[place] + u32::from(*other != letter));
            left = if len > wanted.len() { FAR } else { changed.min(above + 1).min(left + 1).min(FAR) };
            band[place] = left;
            if len == wanted.len() {
                best = best.min(left);
            }
        }
        if best == 0 || band == [FAR; 3] {
            return if best <= 1 { Ok(best) } else { Err(at + letter.len_utf8()) };
        }
    }
    if best <= 1 { Ok(best) } else { Err(text.len()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn offered(suggestions: &Suggestions, prefix: &str, is_similar: bool) -> Vec<String> {
        let mut all = Vec::new();
        let mut each = |offered: Offered<'_>| {
            all.push(format!("{}{}", String::from_utf8_lossy(&offered.suggestion.text), offered.distance))
        };
        match is_similar {
            true => suggestions.each_similar(prefix.as_bytes(), &mut each),
            false => suggestions.each(prefix.as_bytes(), &mut each),
        }
        all
    }

    #[test]
    fn texts_are_found_by_their_beginning_without_case() {
        let mut all = Suggestions::default();
        ["hello", "HELMET", "jelly", "Äb", "hell", "he", "abcd"]
            .iter()
            .for_each(|text| all.add(text.as_bytes(), 1.0, false, None));
        assert_eq!(offered(&all, "Hel", false), ["hell0", "hello0", "HELMET0"]);
        assert_eq!(offered(&all, "ä", false), ["Äb0"]);
        assert_eq!(offered(&all, "hell", true), ["hell0", "hello0", "HELMET1", "jelly1"]);
        assert_eq!(offered(&all, "xabc", true), ["abcd1"]);
        assert_eq!(offered(&all, "", false).len(), 7);
        assert!(all.remove(b"HELMET") && !all.remove(b"helmet"));
    }

    #[test]
    fn many_are_found_as_by_looking_at_each() {
        let (mut all, mut plain, mut state) =
            (Suggestions::default(), std::collections::BTreeMap::new(), 7u64);
        let mut draw = |below: u64| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            (state >> 33) % below
        };
        for _ in 0..20_000 {
            let text: String = (0..1 + draw(6)).map(|_| ['a', 'b', 'C', 'é'][draw(4) as usize]).collect();
            if draw(4) == 0 {
                assert_eq!(all.remove(text.as_bytes()), plain.remove(&text).is_some());
            } else {
                all.add(text.as_bytes(), 1.0, true, None);
                *plain.entry(text).or_insert(0.0) += 1.0;
            }
        }
        let copy = all.clone();
        assert_eq!((all.items() as usize, all.iter().count()), (plain.len(), plain.len()));
        assert!(all.iter().all(|one| plain[std::str::from_utf8(&one.text).unwrap()] == one.score));
        let letters = |text: &str| text.to_lowercase().chars().collect::<Vec<_>>();
        for prefix in ["", "a", "ab", "éCa", "bbbb", "xab"] {
            let begins = plain.keys().filter(|text| text.to_lowercase().starts_with(&prefix.to_lowercase()));
            assert_eq!(offered(&all, prefix, false).len(), begins.count(), "{prefix}");
            let is_near = |text: &&String| distance(&letters(prefix), text.to_lowercase().as_bytes()).is_ok();
            assert_eq!(offered(&all, prefix, true).len(), plain.keys().filter(is_near).count(), "{prefix}");
        }
        plain.keys().for_each(|text| assert!(all.remove(text.as_bytes())));
        assert_eq!((all.items(), all.0.bytes, copy.items()), (0, 0, copy.iter().count() as u64));
    }
}
