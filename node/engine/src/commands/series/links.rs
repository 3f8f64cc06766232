//! The two ends of rules of compaction. Callers have locked the partners ([`crate::keys::partners`]).
//!
//! Invariant: a rule holds while its source has it and its destination names that source. So deleting a key needs no second key,
//! and the two series may be restored in any order. A rule that does not hold is dropped when its source gets another.

use super::{peek, redescribe};
use crate::Error;
use crate::keys::Keys;
use crate::settings::notify;
use std::sync::Arc;
use storage::value::series::{Compacted, Compactions, Rule, Sample};
use storage::{Linking, Series};

fn is_destination(keys: &mut Keys<'_>, source: &[u8], key: &[u8]) -> bool {
    keys.may_link(source, key)
        && peek(keys, key).is_ok_and(|series| series.source().is_some_and(|own| **own == *source))
}

/// The rules of a series that hold.
pub(super) fn rules(keys: &mut Keys<'_>, key: &[u8]) -> Vec<Rule> {
    let mut rules = peek(keys, key).map(|series| series.rules().to_vec()).unwrap_or_default();
    rules.retain(|rule| is_destination(keys, key, &rule.destination));
    rules
}

/// The source of a series, if its rule holds.
pub(super) fn source(keys: &mut Keys<'_>, key: &[u8]) -> Option<Arc<[u8]>> {
    let source = peek(keys, key).ok()?.source()?.clone();
    (keys.may_link(key, &source) && peek(keys, &source).ok()?.rule_for(key).is_some()).then_some(source)
}

/// The open bucket of the rule that writes to a series. It locks the source.
pub(super) fn latest(keys: &mut Keys<'_>, key: &[u8]) -> Result<Option<Sample>, Error> {
    keys.reach_partners(key)?;
    Ok(source(keys, key).and_then(|source| peek(keys, &source).ok()?.rule_for(key)?.latest()))
}

pub(super) fn set(keys: &mut Keys<'_>, key: &[u8], source: Option<&[u8]>, rules: Vec<Rule>) {
    redescribe(keys, key, |series| series.set_links(source.map(Arc::from), rules));
    keys.note_described(key);
    keys.touched(key);
}

/// Gives a series one more rule. Its destination is a series without partners.
pub(super) fn link(keys: &mut Keys<'_>, key: &[u8], rule: Rule) {
    let mut rules = rules(keys, key);
    set(keys, &rule.destination, Some(key), Vec::new());
    rules.push(rule);
    set(keys, key, None, rules);
}

/// Changes the destinations of a series.
pub(super) fn carry_out(keys: &mut Keys<'_>, source: &[u8], compactions: Compactions) {
    for (key, change) in compactions {
        if !is_destination(keys, source, &key) {
            continue;
        }
        match change {
            Compacted::Put(sample) => {
                keys.will_pass(&key, sample.time, None);
                keys.update(&key, |series: &mut Series| series.put(sample)).expect("it is a series");
                keys.note_sample(&key, sample.time);
                keys.changed(&key, notify::MODULE, "ts.add:dest");
            }
            Compacted::Remove(from, to) => {
                keys.remove_samples(&key, from, to);
                keys.touched(&key);
            }
        }
    }
}

/// A key is about to be renamed. If it is a series, its partners learn the new name. `Err`: nothing has changed.
pub(crate) fn will_rename(keys: &mut Keys<'_>, from: &[u8], to: &[u8]) -> Result<(), Error> {
    if keys.engine.keyspace.linking() == Linking::None || peek(keys, from).is_err() {
        return Ok(());
    }
    keys.reach_partners(from)?;
    let (source, mut rules) = (source(keys, from).filter(|source| **source != *to), rules(keys, from));
    rules.retain(|rule| *rule.destination != *to);
    if (source.is_some() || !rules.is_empty()) && !keys.may_link(from, to) {
        return Err(super::KEEPS_SLOT);
    }
    if let Some(source) = &source {
        let mut rules = peek(keys, source)?.rules().to_vec();
        rules.retain(|rule| *rule.destination != *to);
        rules
            .iter_mut()
            .filter(|rule| *rule.destination == *from)
            .for_each(|rule| rule.destination = to.into());
        set(keys, source, None, rules);
    }
    rules.iter().for_each(|rule| set(keys, &rule.destination, Some(to), Vec::new()));
    // The index has it by its old key until it is taken from there.
    let rename = |series: &mut Series| {
        series.rename(to);
        series.set_links(source, rules);
    };
    keys.update(from, rename).map(drop)
}
