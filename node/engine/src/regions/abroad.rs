//! Which region is the home of a key, by `region-home`.

use crate::text::glob;
use crate::{Engine, Settings};

/// The home of a key. The first pattern that matches counts.
#[doc(hidden)]
pub fn home_of<'a>(settings: &'a Settings, key: &[u8]) -> Option<&'a str> {
    home_in(&settings.region_homes, key)
}

pub(super) fn home_in<'a>(homes: &'a [(Vec<u8>, String)], key: &[u8]) -> Option<&'a str> {
    homes.iter().find(|(pattern, _)| glob::matches(pattern, key, false)).map(|(_, home)| &**home)
}

pub(super) fn is_other(engine: &Engine, home: &str) -> bool {
    engine
        .feed
        .regions()
        .and_then(|regions| regions.registry())
        .is_some_and(|registry| registry.own().name != home)
}

/// Whether the key has its home in another region.
#[inline]
#[doc(hidden)]
pub fn is_abroad(engine: &Engine, settings: &Settings, key: &[u8]) -> bool {
    home_of(settings, key).is_some_and(|home| is_other(engine, home))
}
