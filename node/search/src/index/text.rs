//! From the texts of a document to its postings. Words are looked up under the shared lock of the index, so writers do that side by
//! side. The dictionary knows the stem of each word: a word is stemmed once, not once for each document.

use crate::index::Generation;
use crate::index::dictionary::{AT_ONCE, Known};
use crate::index::postings::{FieldSet, Posting};
use crate::language::Language;
use crate::language::sound::sound;
use crate::language::words::Splitter;
use crate::schema::{Field, Kind};
use std::borrow::Cow;
use std::sync::atomic::Ordering;

/// The dictionary knows no stems of shorter words: by default they have none.
const KNOWN_STEM_MIN: usize = 4;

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

/// Where a word stands, and what it counts there.
#[derive(Clone, Copy)]
struct Occurrence {
    position: u32,
    weight: u32,
    field: u8,
}

impl Words {
    pub fn of(generation: &Generation, language: Language, texts: &[(&Field, &[u8])]) -> Words {
        if texts.is_empty() {
            return Words::default();
        }
        let count = texts.iter().map(|(_, text)| text.len() / 4).sum::<usize>().min(4096);
        let (occurrences, order) = (Vec::with_capacity(count), Vec::with_capacity(count));
        let mut reader = Reader { generation, language, occurrences, order, position: 0, len: 0 };
        reader.read(texts);
        reader.order.sort_unstable();
        Words::of_sorted(&reader)
    }

    fn of_sorted(Reader { occurrences, order, len, .. }: &Reader<'_>) -> Words {
        let (ends, bytes) = (Vec::with_capacity(order.len()), Vec::with_capacity(3 * order.len()));
        let (mut words, mut positions) = (Words { len: *len, frequency_max: 0, ends, bytes }, Vec::new());
        let occurrence = |entry: &u64| occurrences[*entry as u32 as usize];
        for group in order.chunk_by(|a, b| a >> 32 == b >> 32) {
            let word = (group[0] >> 32) as u32;
            if let [only] = group {
                let Occurrence { position, weight, field } = occurrence(only);
                words.push(word, Posting { frequency: weight, fields: 1 << field, positions: &[position] });
                continue;
            }
            let group = group.iter().map(occurrence);
            positions.clear();
            positions.extend(group.clone().map(|o| o.position));
            let frequency = group.clone().fold(0u32, |sum, o| sum.saturating_add(o.weight));
            let fields = group.fold(0, |set: FieldSet, o| set | 1 << o.field);
            words.push(word, Posting { frequency, fields, positions: &positions });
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
    /// For each of these the number of its word in the high half, and its own in the low half.
    order: Vec<u64>,
    position: u32,
    len: u32,
}

/// How the words of a field are indexed.
#[derive(Clone, Copy)]
struct Rules {
    weight: u32,
    field: u8,
    is_stemmed: bool,
    is_phonetic: bool,
}

impl Rules {
    fn of(field: &Field) -> Rules {
        let Kind::Text { weight, is_stemmed } = field.kind else { unreachable!("it is of text") };
        Rules {
            weight: (weight as u32).max(1),
            field: field.place as u8,
            is_stemmed,
            is_phonetic: field.is_phonetic,
        }
    }
}

/// Up to [`AT_ONCE`] words that wait to be looked up.
type Batch<'a> = Vec<(Cow<'a, [u8]>, Rules)>;

impl Reader<'_> {
    fn read(&mut self, texts: &[(&Field, &[u8])]) {
        let mut batch = Batch::with_capacity(AT_ONCE);
        for (field, text) in texts {
            let (rules, mut splitter) = (Rules::of(field), Splitter::new(text));
            if text.is_empty() && field.indexes_empty {
                let word = self.generation.shelf_mut().words.add(b"");
                self.push(word, Occurrence { position: 0, weight: rules.weight, field: rules.field });
            }
            if self.language.is_chinese() {
                self.language.split(text, &mut |word| self.add(&mut batch, Cow::Owned(word.text), rules));
                continue;
            }
            while let Some((word, _)) = splitter.next_word() {
                self.add(&mut batch, word, rules);
            }
        }
        self.add_all(&mut batch);
    }

    #[inline]
    fn add<'t>(&mut self, batch: &mut Batch<'t>, word: Cow<'t, [u8]>, rules: Rules) {
        batch.push((word, rules));
        if batch.len() == AT_ONCE {
            self.add_all(batch);
        }
    }

    /// Empties the batch.
    fn add_all(&mut self, batch: &mut Batch<'_>) {
        let (mut texts, schema) = ([&[][..]; AT_ONCE], &self.generation.schema);
        texts.iter_mut().zip(&*batch).for_each(|(text, (word, _))| *text = word);
        let all = self.generation.shelf().words.find_all(&texts[..batch.len()]);
        let (stop_words, is_usual) = (schema.stop_words.len(), self.language == schema.language);
        let stemmed_min = self.generation.stemmed_min.load(Ordering::Relaxed);
        for ((text, rules), known) in batch.iter().zip(&all) {
            let Known { word, stem } = known.unwrap_or_else(|| self.learn(text));
            if (word as usize) < stop_words {
                continue;
            }
            (self.position, self.len) = (self.position + 1, self.len.saturating_add(rules.weight));
            let own = Occurrence { position: self.position, weight: rules.weight, field: rules.field };
            self.push(word, own);
            let is_stemmed = rules.is_stemmed && text.len() >= stemmed_min;
            if let Some(stem) = stem.filter(|_| is_stemmed && is_usual) {
                self.push(stem, Occurrence { weight: 1, ..own });
            }
            let lacks_stem = is_stemmed && (!is_usual || text.len() < KNOWN_STEM_MIN);
            if rules.is_phonetic || lacks_stem {
                self.add_forms(text, lacks_stem, rules.is_phonetic, own);
            }
        }
        batch.clear();
    }

    #[inline]
    fn push(&mut self, word: u32, occurrence: Occurrence) {
        let number = u32::try_from(self.occurrences.len()).expect("no document has so many words");
        self.order.push(u64::from(word) << 32 | u64::from(number));
        self.occurrences.push(occurrence);
    }

    /// Adds what the dictionary does not know of a word: its sound, and its stem if it is short or of another language.
    #[cold]
    fn add_forms(&mut self, text: &[u8], has_stem: bool, has_sound: bool, own: Occurrence) {
        let forms = [has_stem.then(|| stem_of(self.language, text)), has_sound.then(|| sound(text))];
        for form in forms.into_iter().flatten().flatten() {
            let word = self.generation.shelf_mut().words.add_form(&form);
            self.push(word, Occurrence { weight: 1, ..own });
        }
    }

    /// Adds a word to the dictionary, with its stem in the language of the index.
    #[cold]
    fn learn(&self, text: &[u8]) -> Known {
        let schema = &self.generation.schema;
        let has_stems =
            schema.fields.iter().any(|field| matches!(field.kind, Kind::Text { is_stemmed: true, .. }));
        let stem =
            (has_stems && text.len() >= KNOWN_STEM_MIN).then(|| stem_of(schema.language, text)).flatten();
        let words = &mut self.generation.shelf_mut().words;
        let (word, stem) = (words.add(text), stem.map(|stem| words.add_form(&stem)));
        stem.into_iter().for_each(|stem| words.list_mut(word).set_stem(stem));
        Known { word, stem }
    }
}

/// In the dictionary stems begin with `+`.
fn stem_of(language: Language, word: &[u8]) -> Option<Vec<u8>> {
    let stem = language.stem(std::str::from_utf8(word).ok()?);
    (stem.as_bytes() != word).then(|| [b"+", stem.as_bytes()].concat())
}
