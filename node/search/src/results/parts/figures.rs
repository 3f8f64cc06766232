//! How [`Figures`] travel. A question ends with [`MARK`] and one argument: the settings of the asking node, and the figures of all.
//! The answer has the node's own figures, and then its part if it has got so far.

use super::write_list;
use crate::error::Result;
use crate::matching::figures::{Among, Counts, Figures};
use crate::settings::Defaults;
use crate::value::codec::{BROKEN, Reader, put_bytes, put_float, put_len, put_option};

/// A node of an earlier release names it as an unknown argument.
pub const MARK: &str = "_FIGURES_OF_ALL_NODES_1";

impl Figures {
    /// The last argument of a question.
    pub fn question(&self, settings: &Defaults) -> Vec<u8> {
        let (mut out, all) =
            (Vec::new(), if *settings == Defaults::default() { Vec::new() } else { settings.all() });
        put_len(all.len(), &mut out);
        for (name, value) in all {
            [name, &value].iter().for_each(|text| put_bytes(text.as_bytes(), &mut out));
        }
        self.write(&mut out);
        out
    }
    pub fn of_question(argument: &[u8]) -> Result<(Defaults, Figures)> {
        let (mut reader, mut settings) = (Reader::new(argument), Defaults::default());
        reader.list(|reader| settings.set(reader.bytes()?, reader.bytes()?))?;
        Ok((settings, Figures::read(&mut reader)?))
    }

    pub fn answer(&self, part: Option<&[u8]>, out: &mut Vec<u8>) {
        self.write(out);
        put_option(part, out, put_bytes);
    }
    pub fn of_answer(answer: &[u8]) -> Result<(Figures, Option<Vec<u8>>)> {
        let mut reader = Reader::new(answer);
        Ok((Figures::read(&mut reader)?, reader.option(Reader::bytes)?.map(<[u8]>::to_vec)))
    }

    fn write(&self, out: &mut Vec<u8>) {
        put_option(self.counts.as_ref(), out, put_counts);
        put_len(self.patterns.len(), out);
        self.patterns.iter().for_each(|words| write_list(words, out));
        put_option(self.best, out, put_float);
    }
    fn read(reader: &mut Reader<'_>) -> Result<Figures> {
        Ok(Figures {
            counts: reader.option(read_counts)?,
            patterns: reader.list(|reader| reader.list(|reader| Ok(reader.bytes()?.to_vec())))?,
            best: reader.option(Reader::float)?,
        })
    }
}

fn put_counts(counts: &Counts, out: &mut Vec<u8>) {
    [counts.documents, counts.len_sum as usize, counts.lists.len()]
        .into_iter()
        .for_each(|number| put_len(number, out));
    for ((among, word), count) in &counts.lists {
        let (kind, field) = match *among {
            Among::Words => (0, 0),
            Among::Tags(place) => (1, place),
            Among::Missing(field) => (2, field),
        };
        out.push(kind);
        put_len(field, out);
        put_bytes(word, out);
        put_len(*count, out);
    }
}

fn read_counts(reader: &mut Reader<'_>) -> Result<Counts> {
    let (documents, len_sum) = (reader.number()? as usize, reader.number()?);
    let lists = reader.list(|reader| {
        let among = match (reader.byte()?, reader.number()? as usize) {
            (0, _) => Among::Words,
            (1, place) => Among::Tags(place),
            (2, field) => Among::Missing(field),
            _ => return Err(BROKEN),
        };
        Ok(((among, reader.bytes()?.to_vec()), reader.number()? as usize))
    })?;
    Ok(Counts { documents, len_sum, lists: lists.into_iter().collect() })
}
