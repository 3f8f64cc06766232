//! Values as text, for replies and for functions.

use crate::Result;
use crate::value::{Text, Value};
use crate::work::Work;
use smol_str::format_smolstr;

/// A string that grows within the limits of its query.
pub struct Writer<'w> {
    text: String,
    work: &'w Work<'w>,
}

impl<'w> Writer<'w> {
    pub fn new(work: &'w Work<'w>) -> Writer<'w> {
        Writer { text: String::new(), work }
    }
    pub fn text(&self) -> &str {
        &self.text
    }

    pub fn push(&mut self, part: &str) -> Result<()> {
        self.work.check_room(self.text.len() + part.len())?;
        self.work.spend(super::VALUE_NS + part.len() / 4)?;
        self.text.push_str(part);
        Ok(())
    }

    /// So many items with commas between them, inside a pair of brackets.
    pub fn items(
        &mut self,
        brackets: &str,
        count: usize,
        item: &dyn Fn(&mut Self, usize) -> Result<()>,
    ) -> Result<()> {
        self.push(&brackets[..1])?;
        for at in 0..count {
            self.push(if at == 0 { "" } else { ", " })?;
            item(self, at)?;
        }
        self.push(&brackets[1..])
    }
}

/// The fewest digits that read back as the same number, laid out as by C's `%.15g`.
pub fn float_text(number: f64) -> Text {
    if number == 0.0 || (1e-4..1e15).contains(&number.abs()) {
        return ryu::Buffer::new().format_finite(number).trim_end_matches(".0").into();
    }
    let text = format_smolstr!("{number:e}");
    let Some((digits, exponent)) = text.split_once('e') else { return text.to_ascii_lowercase().into() };
    let (sign, exponent) = exponent.strip_prefix('-').map_or(('+', exponent), |size| ('-', size));
    format_smolstr!("{digits}e{sign}{exponent:0>2}")
}

/// The node or edge at a place of a [`Value::Path`].
pub fn path_item(ids: &[u32], at: usize) -> Value {
    if at.is_multiple_of(2) { Value::Node(ids[at]) } else { Value::Edge(ids[at]) }
}

#[cfg(test)]
mod tests {
    use super::float_text;

    #[test]
    fn a_float_has_the_layout_of_c_and_all_its_digits() {
        let texts =
            "0 -0 10 100.5 0.0001 1e-05 1.5e-07 100000000000000 1e+15 1e+100 0.30000000000000004 -inf nan";
        for text in texts.split(' ') {
            assert_eq!(float_text(text.parse().unwrap()), text);
        }
    }
}
