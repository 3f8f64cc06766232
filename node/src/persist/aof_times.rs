//! Times in the append-only file (`aof-timestamp-enabled`): lines `#TS:seconds`, at which `redis-check-aof` can cut the file.
//! They are not in the replication stream.
//!
//! Invariant: a line stands between two units, never inside a command or a transaction.
//! Invariant: the last line before a command is no earlier than the command. So a cut at a time keeps nothing that ran later.

/// The wall clock, in seconds.
pub(super) type Clock = Box<dyn Fn() -> i64 + Send>;

/// What a file needs to get its next line.
#[derive(Clone, Copy)]
pub(super) struct Times {
    /// An offset of the feed at which a unit ends. The last line holds for all before it.
    pub until: u64,
    /// What that line says. `None`: the file has none.
    pub last_s: Option<i64>,
}

impl Times {
    /// The line that is due at `position`, or nothing. `end`: where the feed ends. The caller writes no further than `until`.
    pub fn line(&mut self, position: u64, end: u64, clock: &Clock) -> Option<String> {
        if position < self.until || end <= position {
            return None;
        }
        // Otherwise times were switched on in the middle of a long write.
        let is_between_units = std::mem::replace(&mut self.until, end) == position;
        let now_s = clock();
        if !is_between_units || self.last_s >= Some(now_s) {
            return None;
        }
        self.last_s = Some(now_s);
        Some(format!("#TS:{now_s}\r\n"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_has_one_line_between_units() {
        let mut times = Times { until: 0, last_s: None };
        let mut line = |position, end, now_s: i64| {
            times.line(position, end, &(Box::new(move || now_s) as Clock)).unwrap_or_default()
        };
        assert_eq!(line(0, 0, 6), "", "nothing is written");
        assert_eq!(line(0, 10, 7), "#TS:7\r\n");
        assert_eq!(line(10, 90, 7), "");
        assert_eq!(line(50, 99, 8), "", "inside a unit");
        assert_eq!(line(90, 99, 8), "#TS:8\r\n");
        assert_eq!(line(150, 200, 9), "", "perhaps inside a unit");
    }
}
