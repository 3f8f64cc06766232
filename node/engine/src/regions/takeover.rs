//! Keys whose home has moved to this region. Their writes wait until the former home has stopped writing them, and this region has its writes.
//!
//! The node notes each change of `region-home` here, asks the former homes, and ends their takeovers.

use super::abroad::{home_in, home_of, is_other};
use crate::{Engine, Error, Settings};
use proto::lock;
use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// The former homes that this node has not heard from since `region-home` changed.
#[derive(Default)]
pub struct Takeovers {
    /// `State::by_home` is not empty.
    is_any: AtomicBool,
    /// The number of `State::change`, for who must not take the lock.
    changes: AtomicU64,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    change: Change,
    by_home: BTreeMap<String, Takeover>,
}

/// The last change of `region-home`.
#[derive(Clone, Default)]
pub struct Change {
    number: u64,
    /// The new value, as it is written.
    pub homes: String,
}

#[derive(Default)]
struct Takeover {
    /// The earlier values of `region-home` by which that region may still write. Each is there once.
    values: Vec<Vec<(Vec<u8>, String)>>,
    /// The cause and the remedy, once writes have waited for long enough.
    failure: Option<String>,
}

/// Why a key that has its home here cannot be written yet.
pub(super) struct Delay {
    /// The write is to fail, and not to wait.
    pub is_overdue: bool,
    pub error: Error,
}

impl Takeovers {
    /// Notes a change before commands see it. `is_member`: a name is that of another region.
    pub fn begin(&self, former: &Settings, homes: &str, is_member: impl Fn(&str) -> bool) {
        let mut state = lock(&self.state);
        state.change = Change { number: state.change.number + 1, homes: homes.into() };
        self.changes.store(state.change.number, Ordering::Release);
        state.by_home.values_mut().for_each(|takeover| takeover.failure = None);
        for (_, home) in former.region_homes.iter().filter(|(_, home)| is_member(home)) {
            let values = &mut state.by_home.entry(home.clone()).or_default().values;
            if !values.contains(&former.region_homes) {
                values.push(former.region_homes.clone());
            }
        }
        self.is_any.store(!state.by_home.is_empty(), Ordering::Release);
    }

    /// Another region has other `homes` than this node has started with. `own`: these. Returns whether that region is to be asked now.
    pub fn contest(&self, own: &str, region: &str, homes: Vec<(Vec<u8>, String)>) -> bool {
        let mut state = lock(&self.state);
        // After a change here this node is the one with the newer value.
        if state.change.number > 0 || !homes.iter().any(|(_, home)| home == region) {
            return false;
        }
        state.change.homes = own.into();
        let values = &mut state.by_home.entry(region.into()).or_default().values;
        let is_new = !values.contains(&homes);
        values.extend(is_new.then_some(homes));
        self.is_any.store(true, Ordering::Release);
        is_new
    }

    /// The last change, and the names of the regions that are to be asked about it.
    pub fn pending(&self) -> (Change, Vec<String>) {
        let state = lock(&self.state);
        (state.change.clone(), state.by_home.keys().cloned().collect())
    }

    /// Lets the keys of a former home be written. Does nothing after a later change.
    pub fn end(&self, change: &Change, home: &str) {
        let mut state = lock(&self.state);
        if state.change.number == change.number {
            state.by_home.remove(home);
            self.is_any.store(!state.by_home.is_empty(), Ordering::Release);
        }
    }

    /// Has writes to the keys of a former home fail with this cause, until [`Takeovers::end`]. Does nothing after a later change.
    pub fn fail(&self, change: &Change, home: &str, cause: &str) {
        let mut state = lock(&self.state);
        if state.change.number == change.number
            && let Some(takeover) = state.by_home.get_mut(home)
        {
            takeover.failure = Some(cause.into());
        }
    }
}

/// How often `region-home` has changed since the node's start.
#[inline]
pub(crate) fn home_changes(engine: &Engine) -> u64 {
    engine.feed.regions().map_or(0, |regions| regions.takeovers.changes.load(Ordering::Acquire))
}

#[inline]
pub(super) fn is_any(engine: &Engine) -> bool {
    engine.feed.regions().is_some_and(|regions| regions.takeovers.is_any.load(Ordering::Acquire))
}

/// `None`: the key may be written here, or has its home elsewhere.
#[cold]
pub(super) fn delay_of(engine: &Engine, settings: &Settings, key: &[u8]) -> Option<Delay> {
    let own = home_of(settings, key).filter(|home| !is_other(engine, home))?;
    let state = lock(&engine.feed.regions()?.takeovers.state);
    let (former, takeover) = state.by_home.iter().find(|(former, takeover)| {
        takeover.values.iter().any(|value| home_in(value, key) == Some(former.as_str()))
    })?;
    let cause = takeover.failure.as_deref().unwrap_or("has not handed it over yet. Send the command again");
    let text = format!(
        "HOMEDOWN The home of this key, region {own}, waits for the former home, region {former}, which {cause}"
    );
    Some(Delay { is_overdue: takeover.failure.is_some(), error: Error::Text(text.into()) })
}
