//! What stands behind `=>`: the attributes of a part, and KNN.

use super::Parser;
use crate::args::{float, integer};
use crate::error::{Error, Result, shown};
use crate::query::{Attributes, Nearest};

/// Vectors that one query may ask for.
const NEAREST_MAX: i64 = 1_000_000;

impl Parser<'_> {
    /// What stands behind `=>[`: `KNN 10 @field $vector AS name]`.
    pub(super) fn nearest(&mut self) -> Result<Nearest> {
        if !self.has_later() {
            return Err(self.wrong());
        }
        let words = self.words_to(b']')?;
        let [kind, count, field, vector, options @ ..] = &words[..] else { return Err(self.wrong()) };
        let Some(field) = field.strip_prefix(b"@").filter(|_| kind.eq_ignore_ascii_case(b"KNN")) else {
            return Err(self.wrong_word(kind));
        };
        let count = integer(&self.value(count)?).filter(|count| (0..=NEAREST_MAX).contains(count));
        let count = count.ok_or(Error::text("Error parsing vector similarity query: invalid K"))? as usize;
        let vector = self.parameter_named(vector)?;
        let mut attributes = Attributes::default();
        for option in options.chunks(2) {
            let [name, value] = option else { return Err(self.wrong_word(option[0])) };
            let name = if name.eq_ignore_ascii_case(b"AS") { b"yield_distance_as" } else { *name };
            attributes.set(name, &self.value(value)?)?;
        }
        if self.arrow(b'{') {
            attributes = self.attributes(attributes)?;
        }
        let Attributes { distance_as, effort, compares_all, .. } = attributes;
        let distance_as = distance_as.unwrap_or_else(|| [b"__", field, b"_score"].concat());
        Ok(Nearest { count, field: field.to_vec(), vector, distance_as, effort, compares_all })
    }

    /// Adds `$weight: 2; $slop: 1}` to attributes.
    pub(super) fn attributes(&mut self, mut attributes: Attributes) -> Result<Attributes> {
        while !self.next_is(b"}") {
            if !self.take(b"$") {
                return Err(self.wrong());
            }
            let name = self.word()?;
            if !self.next_is(b":") {
                return Err(self.wrong());
            }
            self.skip_spaces();
            let rest = &self.text[self.at..];
            let len = rest.iter().position(|byte| b";}".contains(byte)).ok_or_else(|| self.wrong())?;
            let text = rest[..len].trim_ascii();
            self.at += len;
            self.take(b";");
            attributes.set(&name, &self.value(text)?)?;
        }
        Ok(attributes)
    }
}

impl Attributes {
    fn set(&mut self, name: &[u8], value: &[u8]) -> Result<()> {
        let name = name.to_ascii_lowercase();
        let wrong = || Error::new(format!("Invalid value ({}) for `{}`", shown(value), shown(&name)));
        let flag = || match value.to_ascii_lowercase().as_slice() {
            b"true" | b"1" => Ok(true),
            b"false" | b"0" => Ok(false),
            _ => Err(wrong()),
        };
        match name.as_slice() {
            b"weight" => {
                // `-0` passes the check, and would make scores of `-0`.
                self.weight = Some(float(value).filter(|weight| *weight >= 0.0).ok_or_else(wrong)?.abs());
            }
            b"slop" => {
                let slop = integer(value).filter(|slop| *slop >= -1).ok_or_else(wrong)?;
                self.slop = u32::try_from(slop).ok();
            }
            b"inorder" => self.in_order = Some(flag()?),
            b"phonetic" => self.is_phonetic = Some(flag()?),
            b"yield_distance_as" => self.distance_as = Some(value.to_vec()),
            b"ef_runtime" | b"search_window_size" => {
                self.effort =
                    Some(integer(value).filter(|effort| *effort > 0).ok_or_else(wrong)?.min(NEAREST_MAX)
                        as usize);
            }
            b"hybrid_policy" => match value.to_ascii_uppercase().as_slice() {
                policy @ (b"ADHOC_BF" | b"BATCHES") => self.compares_all = policy == b"ADHOC_BF",
                _ => return Err(wrong()),
            },
            // They tune ways of searching that are not used here.
            b"epsilon"
            | b"batch_size"
            | b"shard_k_ratio"
            | b"use_search_history"
            | b"search_buffer_capacity" => {}
            _ => return Err(Error::new(format!("Invalid attribute {}", shown(&name)))),
        }
        Ok(())
    }
}
