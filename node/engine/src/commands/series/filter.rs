//! Conditions on labels: `a=1`, `a!=1`, `a=(1,2)`, `a!=(1,2)`, `a=` for series without the label and `a!=` for those with it.

use crate::{Args, Error};
use storage::value::series::Labels;
use storage::{Keyspace, LabelHash};

/// All of its conditions hold.
#[derive(Default)]
pub(super) struct Filter<'a>(Vec<Condition<'a>>);

struct Condition<'a> {
    name: &'a [u8],
    /// Ascending. `None`: any value.
    values: Option<Vec<&'a [u8]>>,
    /// Whether a series is to have such a label, or to have none.
    is_wanted: bool,
}

impl<'a> Filter<'a> {
    pub fn parse(words: Args<'a>) -> Result<Filter<'a>, Error> {
        let conditions = words.iter().map(|word| Condition::parse(word)).collect::<Option<Vec<_>>>();
        let conditions = conditions.ok_or(refusal!("failed parsing labels"))?;
        match conditions.iter().any(|own| own.is_wanted && own.values.is_some() && !own.name.is_empty()) {
            true => Ok(Filter(conditions)),
            false => Err(refusal!("please provide at least one matcher")),
        }
    }

    /// Lists of labels. A series that matches has one of each.
    pub fn wanted(&self, keyspace: &Keyspace) -> Vec<Vec<LabelHash>> {
        let hashes = |own: &Condition| {
            Some(own.values.as_ref()?.iter().map(|value| keyspace.label_hash((own.name, value))).collect())
        };
        self.0.iter().filter(|own| own.is_wanted).filter_map(hashes).collect()
    }

    pub fn matches(&self, labels: &Labels) -> bool {
        self.0.iter().all(|own| {
            let has_value =
                |value| own.values.as_ref().is_none_or(|values| values.binary_search(&value).is_ok());
            labels.iter().any(|(name, value)| name == own.name && has_value(value)) == own.is_wanted
        })
    }
    /// The work of [`Filter::matches`].
    pub fn ns_for(&self, labels: &Labels) -> usize {
        self.0.len() * labels.bytes() / 2
    }
}

impl Condition<'_> {
    fn parse(word: &[u8]) -> Option<Condition<'_>> {
        let at = memchr::memchr(b'=', word)?;
        let (name, is_equal) =
            word[..at].strip_suffix(b"!").map_or((&word[..at], true), |name| (name, false));
        let mut values: Vec<&[u8]> = match &word[at + 1..] {
            [] => return Some(Condition { name, values: None, is_wanted: !is_equal }),
            b"()" => Vec::new(),
            [b'(', list @ ..] => list.strip_suffix(b")")?.split(|byte| *byte == b',').collect(),
            value => vec![value],
        };
        values.sort_unstable();
        values.first().is_none_or(|least| !least.is_empty()).then_some(Condition {
            name,
            values: Some(values),
            is_wanted: is_equal,
        })
    }
}
