//! The settings of `cjson`. In Redis they hold from one script to the next, since there is one interpreter.
//!
//! Here a script takes the node's settings when it begins, and hands over its changes when it ends. So it never sees another's halfway.

use std::cell::Cell;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};

/// What scripts can change.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Settings {
    pub converts_sparse: bool,
    pub sparse_ratio: i64,
    pub sparse_safe: i64,
    pub encode_depth_max: i64,
    pub decode_depth_max: i64,
    pub encode_invalid: Invalid,
    pub decode_invalid: bool,
    pub precision: i64,
    pub keeps_buffer: bool,
    /// Decoded arrays get a metatable, by which they are encoded as arrays again even if they are empty.
    pub marks_arrays: bool,
}

/// What becomes of numbers that JSON does not have.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Invalid {
    Refused,
    Written,
    Null,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            converts_sparse: false,
            sparse_ratio: 2,
            sparse_safe: 10,
            encode_depth_max: DEPTH_MAX,
            decode_depth_max: DEPTH_MAX,
            encode_invalid: Invalid::Refused,
            decode_invalid: true,
            precision: 14,
            keeps_buffer: true,
            marks_arrays: false,
        }
    }
}

/// Tables inside one another, unless a script sets it otherwise.
const DEPTH_MAX: i64 = 1000;

/// Of a node's scripts, or of its functions.
#[derive(Default, Debug)]
pub struct NodeSettings {
    /// With the number of SCRIPT FLUSH commands before they were set.
    settings: Mutex<(u64, Settings)>,
    changes: AtomicU64,
}

/// Of one interpreter.
#[derive(Default, Debug)]
pub struct OwnSettings {
    settings: Cell<Settings>,
    /// As they were before the running script changed them first.
    before: Cell<Option<Settings>>,
    changes_seen: Cell<u64>,
}

impl OwnSettings {
    pub fn get(&self) -> Settings {
        self.settings.get()
    }
    pub fn set(&self, settings: Settings) {
        let before = self.settings.replace(settings);
        self.before.set(self.before.get().or(Some(before)));
    }

    /// `flushes`: see [`NodeSettings::settings`].
    #[inline]
    pub fn begin(&self, node: &NodeSettings, flushes: impl FnOnce() -> u64) {
        let changes = node.changes.load(Ordering::Acquire);
        if self.changes_seen.replace(changes) != changes {
            let (set_at, settings) = *node.settings.lock().unwrap_or_else(PoisonError::into_inner);
            self.settings.set(if set_at == flushes() { settings } else { Settings::default() });
        }
    }

    #[inline]
    pub fn end(&self, node: &NodeSettings, flushes: impl FnOnce() -> u64) {
        if self.before.take().is_some_and(|before| before != self.get()) {
            *node.settings.lock().unwrap_or_else(PoisonError::into_inner) = (flushes(), self.get());
            node.changes.fetch_add(1, Ordering::Release);
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::script::LocalScripts;
    use crate::testing::Runner;

    #[test]
    fn a_setting_holds_at_every_worker_until_the_scripts_are_flushed() {
        let mut r = Runner::hot();
        r.eval("cjson.encode_number_precision(5)");
        for expected in ["$6\r\n1.2346\r\n", "$10\r\n1.23456789\r\n"] {
            r.local.scripts = LocalScripts::new(1);
            assert_eq!(r.eval("return cjson.encode(1.23456789)"), expected);
            r.run("SCRIPT FLUSH");
        }
    }

    #[test]
    fn marked_arrays_stay_arrays_and_large_numbers_are_keys_of_objects() {
        let mut r = Runner::hot();
        let mut json = |script: &str| r.eval(script).lines().nth(1).unwrap_or_default().to_string();
        assert_eq!(json("return cjson.encode(cjson.decode('[[],{}]'))"), "[{},{}]");
        assert_eq!(
            json("cjson.decode_array_with_array_mt(true) return cjson.encode(cjson.decode('[[],{}]'))"),
            "[[],{}]"
        );
        assert_eq!(json("local t = cjson.decode('[1]') t[5] = 1 t.a = 1 return cjson.encode(t)"), "[1]");
        assert_eq!(json("return cjson.encode(setmetatable({a = 1}, {b = {}}))"), r#"{"a":1}"#);
        assert_eq!(json("return cjson.encode({[1700000000000] = 1})"), r#"{"1700000000000":1}"#);
    }
}
