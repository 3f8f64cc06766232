//! The argument of CHANGES APPLY: entries for one stream.

use crate::wire::{Reader, push_number};
use crate::{Damaged, FORMAT, FeedId, Section};

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Batch<'a> {
    pub feed: FeedId,
    pub part: u16,
    pub sections: Vec<Section<'a>>,
}

impl<'a> Batch<'a> {
    /// The beginning of a batch. [`Section::write`] adds the rest.
    pub fn head(feed: &FeedId, part: u16) -> Vec<u8> {
        let mut out = vec![FORMAT];
        feed.write(&mut out);
        push_number(&mut out, part.into());
        out
    }

    /// Checks all that it holds.
    pub fn read(bytes: &'a [u8]) -> Result<Batch<'a>, Damaged> {
        let mut from = Reader(bytes.strip_prefix(&[FORMAT]).ok_or(Damaged)?);
        let (feed, part) = (FeedId::read(&mut from)?, from.number()?);
        let sections = from.items(Section::read).collect::<Result<Vec<_>, _>>()?;
        if part >= feed.parts || sections.iter().any(|section| feed.part_of(section.slot) != part) {
            return Err(Damaged);
        }
        Ok(Batch { feed, part, sections })
    }
}
