//! From the texts of a document to its postings. Words are looked up under the shared lock of the index, so writers do that side by
//! side. The dictionary knows the stem of each word: a word is stemmed once, not once for each document.

use crate::document::Stems;
use crate::index::Generation;
use crate::language::Language;
use crate::postings::{FieldSet, Posting};
use crate::schema::{Field, Kind};
use crate::sound::sound;
use crate::words::Splitter;
use smallvec::SmallVec;

/// Words that are looked up under one lock.
const AT_ONCE: usize = 32;

/// The words of a document, ready to be appended to their lists.
#[derive(Default)]
pub struct Words {
    /// Words, each as often as its field weighs.
    pub len: u32,
    /// Of the most frequent word.
    pub frequency_max: u32,
    /// The number of each word, and where its posting ends in `bytes`.
    ends: Vec<(u32, usize)>,
    bytes: Vec<u8>,
}

/// A word at a place.
struct Occurrence {
    word: u32,
    position: u32,
    weight: u32,
    field: u8,
}

impl Words {
    pub fn of(generation: &Generation, language: Language, texts: &[(&Field, &[u8])]) -> Words {
        let occurrences =
            Vec::with_capacity(texts.iter().map(|(_, text)| text.len() / 4).sum::<usize>().min(4096));
        let mut reader = Reader { generation, language, occurrences, position: 0, len: 0 };
        texts.iter().for_each(|(field, text)| reader.read(field, text));
        let Reader { mut occurrences, len, .. } = reader;
        occurrences.sort_unstable_by_key(|o| u64::from(o.word) << 32 | u64::from(o.position));
        let (ends, bytes) =
            (Vec::with_capacity(occurrences.len()), Vec::with_capacity(3 * occurrences.len()));
        let (mut words, mut positions) = (Words { len, frequency_max: 0, ends, bytes }, Vec::new());
        for group in occurrences.chunk_by(|a, b| a.word == b.word) {
            positions.clear();
            positions.extend(group.iter().map(|o| o.position));
            let frequency = group.iter().fold(0u32, |sum, o| sum.saturating_add(o.weight));
            let fields = group.iter().fold(0, |set: FieldSet, o| set | 1 << o.field);
            Posting { frequency, fields, positions: &positions }.write(&mut words.bytes);
            words.ends.push((group[0].word, words.bytes.len()));
            words.frequency_max = words.frequency_max.max(frequency);
        }
        words
    }

    /// The number of each word, with its posting.
    pub fn postings(&self) -> impl Iterator<Item = (u32, &[u8])> {
        self.ends
            .iter()
            .scan(0, |start, (word, end)| Some((*word, &self.bytes[std::mem::replace(start, *end)..*end])))
    }
}

struct Reader<'a> {
    generation: &'a Generation,
    language: Language,
    occurrences: Vec<Occurrence>,
    position: u32,
    len: u32,
}

impl Reader<'_> {
    fn read(&mut self, field: &Field, text: &[u8]) {
        let Kind::Text { weight, is_stemmed } = field.kind else { unreachable!("it is of text") };
        let (generation, weight, place) = (self.generation, (weight as u32).max(1), field.place as u8);
        if text.is_empty() && field.indexes_empty {
            let word = generation.shelf_mut().words.add(b"");
            self.occurrences.push(Occurrence { word, position: 0, weight, field: place });
        }
        let (mut splitter, mut bytes) = (Splitter::new(text), Vec::with_capacity(8 * AT_ONCE));
        loop {
            let mut ends = SmallVec::<[usize; AT_ONCE]>::new();
            while ends.len() < AT_ONCE
                && let Some((word, _)) = splitter.next_word()
            {
                bytes.extend_from_slice(word);
                ends.push(bytes.len());
            }
            let words = ends.iter().scan(0, |start, end| Some(&bytes[std::mem::replace(start, *end)..*end]));
            self.add(field, weight, is_stemmed, &words.collect::<SmallVec<[_; AT_ONCE]>>());
            if ends.len() < AT_ONCE {
                return;
            }
            bytes.clear();
        }
    }

    fn add(&mut self, field: &Field, weight: u32, is_stemmed: bool, texts: &[&[u8]]) {
        let (generation, place) = (self.generation, field.place as u8);
        let is_usual = self.language == generation.schema.language;
        let mut shelf = Some(generation.shelf()).inspect(|shelf| shelf.words.touch(texts));
        for text in texts {
            let words = &shelf.get_or_insert_with(|| generation.shelf()).words;
            let known = words.number(text).map(|word| (word, words.list(word).stem()));
            if known.is_none() || !is_usual || field.is_phonetic {
                // The dictionary is about to be changed.
                shelf = None;
            }
            let (word, stem) = known.unwrap_or_else(|| self.learn(text));
            if (word as usize) < generation.schema.stop_words.len() {
                continue;
            }
            let add = |text: Vec<u8>| generation.shelf_mut().words.add(&text);
            let mut forms = SmallVec::<[u32; 2]>::new();
            if is_stemmed
                && let Some(stem) = if is_usual { stem } else { stem_of(self.language, text).map(add) }
            {
                forms.push(stem);
            }
            if field.is_phonetic {
                forms.extend(sound(text).map(add));
            }
            (self.position, self.len) = (self.position + 1, self.len.saturating_add(weight));
            let at = |word, weight| Occurrence { word, position: self.position, weight, field: place };
            self.occurrences.push(at(word, weight));
            forms.iter().for_each(|form| self.occurrences.push(at(*form, 1)));
        }
    }

    /// Adds a word to the dictionary, with its stem in the language of the index. Returns their numbers.
    fn learn(&self, text: &[u8]) -> (u32, Option<u32>) {
        let schema = &self.generation.schema;
        let has_stems =
            schema.fields.iter().any(|field| matches!(field.kind, Kind::Text { is_stemmed: true, .. }));
        let stem = has_stems.then(|| stem_of(schema.language, text)).flatten();
        let words = &mut self.generation.shelf_mut().words;
        let (word, stem) = (words.add(text), stem.map(|stem| words.add(&stem)));
        stem.into_iter().for_each(|stem| words.list_mut(word).set_stem(stem));
        (word, stem)
    }
}

/// In the dictionary stems begin with `+`.
fn stem_of(language: Language, word: &[u8]) -> Option<Vec<u8>> {
    Stems::of(language).stem(word).map(|stem| [b"+", stem.as_slice()].concat())
}
