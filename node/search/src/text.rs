//! From the texts of a document to its postings. Words are looked up under the shared lock of the index, so writers do that side by
//! side. The dictionary knows the stem of each word: a word is stemmed once, not once for each document.

use crate::dictionary::AT_ONCE;
use crate::document::Stems;
use crate::index::Generation;
use crate::language::Language;
use crate::postings::{FieldSet, Posting};
use crate::schema::{Field, Kind};
use crate::sound::sound;
use crate::words::Splitter;
use std::borrow::Cow;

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
#[derive(Clone, Copy)]
struct Occurrence {
    word: u32,
    position: u32,
    weight: u32,
    field: u8,
}

impl Words {
    pub fn of(generation: &Generation, language: Language, texts: &[(&Field, &[u8])]) -> Words {
        if texts.is_empty() {
            return Words::default();
        }
        let occurrences =
            Vec::with_capacity(texts.iter().map(|(_, text)| text.len() / 4).sum::<usize>().min(4096));
        let mut reader = Reader { generation, language, occurrences, position: 0, len: 0 };
        reader.read(texts);
        let Reader { mut occurrences, len, .. } = reader;
        occurrences.sort_unstable_by_key(|o| u64::from(o.word) << 32 | u64::from(o.position));
        let (ends, bytes) =
            (Vec::with_capacity(occurrences.len()), Vec::with_capacity(3 * occurrences.len()));
        let (mut words, mut positions) = (Words { len, frequency_max: 0, ends, bytes }, Vec::new());
        for group in occurrences.chunk_by(|a, b| a.word == b.word) {
            if let [only] = group {
                let positions = &[only.position];
                words.push(only.word, Posting { frequency: only.weight, fields: 1 << only.field, positions });
                continue;
            }
            positions.clear();
            positions.extend(group.iter().map(|o| o.position));
            let frequency = group.iter().fold(0u32, |sum, o| sum.saturating_add(o.weight));
            let fields = group.iter().fold(0, |set: FieldSet, o| set | 1 << o.field);
            words.push(group[0].word, Posting { frequency, fields, positions: &positions });
        }
        words
    }

    #[inline]
    fn push(&mut self, word: u32, posting: Posting<'_>) {
        posting.write(&mut self.bytes);
        self.ends.push((word, self.bytes.len()));
        self.frequency_max = self.frequency_max.max(posting.frequency);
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

/// Up to [`AT_ONCE`] words that wait to be looked up, with their fields.
type Batch<'a> = Vec<(Cow<'a, [u8]>, &'a Field)>;

impl Occurrence {
    /// Without its position.
    fn of(word: u32, field: &Field) -> Occurrence {
        let Kind::Text { weight, .. } = field.kind else { unreachable!("it is of text") };
        Occurrence { word, position: 0, weight: (weight as u32).max(1), field: field.place as u8 }
    }
}

impl Reader<'_> {
    fn read(&mut self, texts: &[(&Field, &[u8])]) {
        let mut batch = Batch::with_capacity(AT_ONCE);
        for (field, text) in texts {
            if text.is_empty() && field.indexes_empty {
                self.occurrences.push(Occurrence::of(self.generation.shelf_mut().words.add(b""), field));
            }
            let mut splitter = Splitter::new(text);
            while let Some((word, _)) = splitter.next_word() {
                batch.push((word, field));
                if batch.len() == AT_ONCE {
                    self.add_all(&mut batch);
                }
            }
        }
        self.add_all(&mut batch);
    }

    /// Empties the batch.
    fn add_all(&mut self, batch: &mut Batch<'_>) {
        let mut texts = [&[][..]; AT_ONCE];
        texts.iter_mut().zip(&*batch).for_each(|(text, (word, _))| *text = word);
        let known = self.look_up(&texts[..batch.len()]);
        for ((text, field), known) in batch.iter().zip(known) {
            let (word, stem) = known.unwrap_or_else(|| self.learn(text));
            if word as usize >= self.generation.schema.stop_words.len() {
                self.add(field, text, word, stem);
            }
        }
        batch.clear();
    }

    /// The numbers of the words that the dictionary has, and of their stems.
    fn look_up(&self, texts: &[&[u8]]) -> [Option<(u32, Option<u32>)>; AT_ONCE] {
        let (shelf, mut numbers) = (self.generation.shelf(), [None; AT_ONCE]);
        shelf.words.find_all(texts, &mut numbers);
        numbers.map(|word| word.map(|word| (word, shelf.words.list(word).stem())))
    }

    /// Adds a word at the next position, with its other forms. `stem`: in the language of the index.
    #[inline]
    fn add(&mut self, field: &Field, text: &[u8], word: u32, stem: Option<u32>) {
        let (generation, position) = (self.generation, self.position + 1);
        let own = Occurrence { position, ..Occurrence::of(word, field) };
        let add = |form: Vec<u8>| generation.shelf_mut().words.add_form(&form);
        let stem = match field.kind {
            Kind::Text { is_stemmed: false, .. } => None,
            _ if self.language == generation.schema.language => stem,
            _ => stem_of(self.language, text).map(add),
        };
        let sound = if field.is_phonetic { sound(text).map(add) } else { None };
        (self.position, self.len) = (position, self.len.saturating_add(own.weight));
        self.occurrences.push(own);
        for word in [stem, sound].into_iter().flatten() {
            self.occurrences.push(Occurrence { word, weight: 1, ..own });
        }
    }

    /// Adds a word to the dictionary, with its stem in the language of the index. Returns their numbers.
    #[cold]
    fn learn(&self, text: &[u8]) -> (u32, Option<u32>) {
        let schema = &self.generation.schema;
        let has_stems =
            schema.fields.iter().any(|field| matches!(field.kind, Kind::Text { is_stemmed: true, .. }));
        let stem = has_stems.then(|| stem_of(schema.language, text)).flatten();
        let words = &mut self.generation.shelf_mut().words;
        let (word, stem) = (words.add(text), stem.map(|stem| words.add_form(&stem)));
        stem.into_iter().for_each(|stem| words.list_mut(word).set_stem(stem));
        (word, stem)
    }
}

/// In the dictionary stems begin with `+`.
fn stem_of(language: Language, word: &[u8]) -> Option<Vec<u8>> {
    Stems::of(language).stem(word).map(|stem| [b"+", stem.as_slice()].concat())
}
