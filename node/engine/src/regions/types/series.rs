//! Each sample of a time series is an item: its name is its time, and its value its bits, both in eight bytes with the highest first.
//! One more item, without a name, is the *description*: the payload of an empty series with the same options, labels and rules.
//! The retention is an item of its own, of eight bytes: it has to arrive before the samples that it allows, and a later change of the
//! description must not move it behind them.
//!
//! The region whose client closes a bucket writes it to the rule's destination, and sends that sample like any other.
//!
//! Invariant: a region whose retention passes a sample removes it as TS.DEL would. The others may never see the retention and the last
//! sample that have passed it, since both can change meanwhile.

use super::whole::FORMAT;
use super::{Change, Item, Rule};
use crate::Settings;
use crate::commands::series::add::MERGED;
use crate::commands::series::redescribe;
use crate::commands::series::words::text_of;
use crate::keys::Keys;
use crate::settings::notify;
use regions::{Extras, SentItem};
use storage::rdb::{dump, restore};
use storage::value::series::{Compactions, Labels, Options, Sample};
use storage::{Collection, Entry, Series, Thresholds, ValueRef};

pub(super) struct TimeSeries;

const DESCRIPTION: &[u8] = b"";
const RETENTION: &[u8] = b"r";

impl Keys<'_> {
    #[inline]
    pub(crate) fn note_sample(&mut self, key: &[u8], time: u64) {
        self.note_written(key, [time.to_be_bytes()]);
    }
    pub(crate) fn note_created(&mut self, key: &[u8], options: Options) {
        self.note_written(key, (options.retention_ms > 0).then_some(RETENTION));
        self.note_described(key);
    }
    pub(crate) fn note_described(&mut self, key: &[u8]) {
        self.note_written(key, [DESCRIPTION]);
    }

    /// A series is about to get a sample of this time, and perhaps another retention. Notes the samples that then go.
    #[inline]
    pub(crate) fn will_pass(&mut self, key: &[u8], time: u64, retention_ms: Option<u64>) {
        let names = self.noted_series(key).map(|series| passed(series, time, retention_ms));
        names.into_iter().for_each(|names| self.note_written(key, names));
    }

    /// Other regions must not apply one retention to the samples of another. So they get the samples that go, then the retention, and
    /// then all that stay.
    pub(crate) fn will_change_retention(&mut self, key: &[u8], retention_ms: u64) {
        let Some(series) = self.noted_series(key) else { return };
        let (gone, all) = (passed(series, 0, Some(retention_ms)), names_between(series, 0, u64::MAX));
        self.note_gone(key, &gone);
        match retention_ms {
            0 => self.note_gone(key, [RETENTION]),
            _ => self.note_written(key, [RETENTION]),
        }
        self.note_written(key, &all[gone.len()..]);
    }

    /// [`Series::remove`], of a series that was found.
    pub(crate) fn remove_samples(&mut self, key: &[u8], from: u64, to: u64) -> (usize, Compactions) {
        let names = self.noted_series(key).map(|series| names_between(series, from, to));
        self.note_written(key, names.unwrap_or_default());
        self.update(key, |series: &mut Series| series.remove(from, to)).ok().flatten().expect("it was found")
    }

    /// Whether the key has a series that is [`undescribed`].
    #[inline]
    pub(crate) fn lacks_description(&mut self, key: &[u8]) -> bool {
        self.noted_series(key).is_some_and(|series| other_names(series).next().is_none())
    }

    /// `None` outside of regions.
    #[inline]
    fn noted_series(&mut self, key: &[u8]) -> Option<&Series> {
        self.regions?;
        Series::of(self.stored(key)?.value())
    }
}

fn names_between(series: &Series, from: u64, to: u64) -> Vec<[u8; 8]> {
    let (mut runs, mut names) = (series.runs(from, to, false), Vec::new());
    while let Some(run) = runs.next_run() {
        names.extend(run.iter().map(|sample| sample.time.to_be_bytes()));
    }
    names
}

/// See [`Keys::will_pass`].
fn passed(series: &Series, time: u64, retention_ms: Option<u64>) -> Vec<[u8; 8]> {
    let retention_ms = retention_ms.unwrap_or(series.options().retention_ms);
    let time_min = time.max(series.last().unwrap_or_default().time).saturating_sub(retention_ms);
    match retention_ms > 0 && time_min > series.time_min() {
        true => names_between(series, 0, time_min - 1),
        false => Vec::new(),
    }
}

fn number_of(bytes: &[u8]) -> Option<u64> {
    Some(u64::from_be_bytes(bytes.try_into().ok()?))
}

/// What holds samples whose description has not come yet, or was deleted with the key while they were added.
fn undescribed(key: &[u8]) -> Series {
    Series::new(
        Labels::new(key, []),
        Options { policy: None, chunk_bytes: *Options::CHUNK_BYTES.start(), ..Options::default() },
    )
}

fn is_described(series: &Series) -> bool {
    undescribed(b"").options() != Options { retention_ms: 0, ..series.options() }
        || series.labels().iter().next().is_some()
        || series.partners().next().is_some()
}

fn with_retention(mut series: Series, retention_ms: u64) -> Series {
    series.set_options(Options { retention_ms, ..series.options() });
    series
}

/// The items that it has beside its samples.
fn other_names(series: &Series) -> impl Iterator<Item = &'static [u8]> {
    [(series.options().retention_ms > 0).then_some(RETENTION), is_described(series).then_some(DESCRIPTION)]
        .into_iter()
        .flatten()
}

/// Whether it is an [`undescribed`] series without samples.
#[inline]
pub(in crate::regions) fn has_no_item(entry: Entry<'_>) -> bool {
    entry.kind() == storage::Kind::Series
        && Series::of(entry.value())
            .is_some_and(|own| own.last().is_none() && other_names(own).next().is_none())
}

fn parse_description(payload: &[u8]) -> Option<Series> {
    Series::of(restore(payload, &Thresholds::default()).ok()?.as_ref())
        .filter(|series| is_described(series))
        .cloned()
}

impl Rule for TimeSeries {
    fn get(&self, value: ValueRef<'_>, item: &Item<'_>) -> Option<Vec<u8>> {
        let series = Series::of(value)?;
        match item.name {
            DESCRIPTION => is_described(series)
                .then(|| dump(with_retention(series.description(), 0).into_value().as_ref(), &FORMAT)),
            RETENTION => {
                Some(series.options().retention_ms).filter(|ms| *ms > 0).map(|ms| ms.to_be_bytes().into())
            }
            name => Some(series.get(number_of(name)?)?.to_be_bytes().into()),
        }
    }
    fn names(&self, value: ValueRef<'_>, _key: &[u8], _extras: &Extras) -> Vec<Vec<u8>> {
        let Some(series) = Series::of(value) else { return Vec::new() };
        let samples = series.iter().map(|sample| sample.time.to_be_bytes().into());
        other_names(series).map(Vec::from).chain(samples).collect()
    }
    fn is_valid(&self, item: &SentItem<'_>, _settings: &Settings) -> bool {
        !item.is_counter
            && match item.name {
                DESCRIPTION => item.value.is_none_or(|payload| parse_description(payload).is_some()),
                RETENTION => item.value.is_none_or(|ms| matches!(number_of(ms), Some(1..=Sample::TIME_MAX))),
                name => {
                    number_of(name).is_some_and(|time| time <= Sample::TIME_MAX)
                        && item.value.is_none_or(|bits| bits.len() == 8)
                }
            }
    }

    /// Only so that [`Rule::show_all`] is asked.
    fn has_rivals(&self) -> bool {
        true
    }
    /// The order keeps the retention from passing what it has not passed at the sender. Removals of old samples come last: mostly the
    /// new samples have passed them by then, and replicas need no command.
    fn show_all(&self, change: &mut Change<'_, '_>, key: &[u8], items: &[(&[u8], Option<&[u8]>)]) -> bool {
        let first_written = items.iter().filter_map(|(name, value)| value.and(number_of(name))).min();
        let mut items = items.to_vec();
        items.sort_by_key(|(name, value)| match (number_of(name), value) {
            (time @ Some(_), None) if time > first_written => 0,
            (None, _) => 1,
            (Some(_), Some(_)) => 2,
            (Some(_), None) => 3,
        });
        for (name, value) in items {
            match value {
                Some(value) => self.set(change, key, name, value),
                None => self.remove(change, key, name),
            }
        }
        true
    }

    fn set(&self, change: &mut Change<'_, '_>, key: &[u8], name: &[u8], value: &[u8]) {
        let Some((time, bits)) = number_of(name).zip(number_of(value)) else {
            return describe(change, key, name, Some(value));
        };
        let sample = Sample::new(time, f64::from_bits(bits));
        match change.held::<Series>(key) {
            Some(own) if time < own.time_min() => return change.dropped.push(time.to_be_bytes()),
            Some(own) if own.get(time).map(f64::to_bits) == Some(bits) => return,
            Some(_) if !sample.value.is_infinite() => {
                let (time, value) = (time.to_string(), text_of(sample.value));
                change.replay_part(
                    key,
                    &[b"TS.ADD", key, time.as_bytes(), &value, b"ON_DUPLICATE", b"LAST", MERGED],
                );
            }
            _ => change.replay_whole(key),
        }
        change.will_pass(key, time, None);
        change.update_model(key, || undescribed(key), |series| _ = series.put(sample));
        change.keys.event(key, notify::MODULE, "ts.add");
    }

    fn remove(&self, change: &mut Change<'_, '_>, key: &[u8], name: &[u8]) {
        let Some(series) = change.held::<Series>(key) else { return };
        let is_last = other_names(series).all(|own| own == name);
        let Some(time) = number_of(name) else {
            return if is_last && series.last().is_none() {
                change.delete(key)
            } else {
                describe(change, key, name, None)
            };
        };
        match series.get(time) {
            None => return,
            Some(_) if is_last && series.items() == 1 => return change.delete(key),
            // TS.DEL would change the destinations.
            Some(_) if !series.rules().is_empty() => change.replay_whole(key),
            Some(_) => change.replay_part(
                key,
                &[b"TS.DEL", key, time.to_string().as_bytes(), time.to_string().as_bytes()],
            ),
        }
        change.update_model(key, || undescribed(key), |series| _ = series.remove(time, time));
        change.keys.event(key, notify::MODULE, "ts.del");
    }
}

impl Change<'_, '_> {
    /// As [`Keys::will_pass`].
    fn will_pass(&mut self, key: &[u8], time: u64, retention_ms: Option<u64>) {
        let names = self.held(key).map(|series| passed(series, time, retention_ms));
        self.dropped.extend(names.unwrap_or_default());
    }
}

/// Writes or removes the description or the retention.
fn describe(change: &mut Change<'_, '_>, key: &[u8], name: &[u8], value: Option<&[u8]>) {
    change.replay_whole(key);
    change.will_pass(key, 0, value.filter(|_| name == RETENTION).and_then(number_of));
    change.update_model(key, || undescribed(key), |_| {});
    redescribe(change.keys, key, |series| {
        let (description, retention_ms) = match name {
            RETENTION => (series.description(), value.and_then(number_of).unwrap_or(0)),
            _ => (
                value.and_then(parse_description).unwrap_or_else(|| undescribed(key)),
                series.options().retention_ms,
            ),
        };
        series.describe_as(&with_retention(description, retention_ms));
    });
    change.keys.event(key, notify::MODULE, "ts.alter");
}
