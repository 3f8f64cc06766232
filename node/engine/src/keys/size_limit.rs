//! How much a command may look at where others wait for it. One that is about to look at more says so before it changes
//! anything, and runs again on a thread of its own.

use crate::Error;
use storage::{Scale, ValueRef};

/// Elements that a worker looks at for one client while its others wait: some hundred microseconds. Sorted sets that a command
/// builds take several times as long, see [`BUILT`].
const ELEMENTS_MAX: usize = 4096;
/// Bytes of a string that cost as much as an element: 8 MB take a millisecond or two.
const BYTES: usize = 2048;
/// What a member of a sorted set costs that a command makes, in elements that are read.
pub const BUILT: usize = 8;

/// See the module's head.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SizeLimit(usize);

impl SizeLimit {
    /// For what cannot run elsewhere, or does already.
    pub const NONE: SizeLimit = SizeLimit(usize::MAX);

    /// `may_move`: the command can run elsewhere.
    pub fn new(may_move: bool) -> SizeLimit {
        SizeLimit::at_scale(may_move, Scale::FULL)
    }
    /// As [`SizeLimit::new`], lower in a simulation.
    #[inline]
    pub(crate) fn at_scale(may_move: bool, scale: Scale) -> SizeLimit {
        if may_move { SizeLimit(scale.of(ELEMENTS_MAX)) } else { SizeLimit::NONE }
    }

    /// `Err`: the command, which has changed nothing, is to run elsewhere.
    #[inline]
    pub fn check(self, elements: usize) -> Result<(), Error> {
        if elements > self.0 { Err(Error::Elsewhere) } else { Ok(()) }
    }
    /// As [`SizeLimit::check`], for a value that is copied, or made a payload of.
    pub fn check_value(self, value: ValueRef<'_>) -> Result<(), Error> {
        const BYTES: usize = 32; // a choice: sorted sets take longest, some ten nanoseconds a byte
        let string = if let ValueRef::Str(bytes) = value { bytes.len() } else { 0 };
        self.check((string + value.outside_bytes()) / BYTES)
    }
    /// As [`SizeLimit::check`], for a string.
    #[inline]
    pub fn check_bytes(self, bytes: usize) -> Result<(), Error> {
        self.check(bytes / BYTES)
    }
}

#[cfg(test)]
mod tests {
    use crate::Outcome;
    use crate::testing::Runner;

    /// A key of each type with 5000 elements, a set with two of them, and a string of 20 MB.
    fn runner() -> Runner {
        let mut r = Runner::default();
        for i in 0..5000 {
            r.all(&[
                &format!("SADD set m{i}"),
                &format!("HSET hash f{i} v"),
                &format!("RPUSH list e{i}"),
                &format!("ZADD zset {i} m{i}"),
                &format!("XADD stream 1-{i}1 f v"),
            ]);
        }
        r.run("SADD few m1 m2");
        r.run("SETRANGE str 20000000 x");
        r.replayed();
        r.may_move = true;
        r
    }

    fn answer(r: &mut Runner, line: &str) -> Outcome {
        r.answer(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>()).0
    }

    #[test]
    fn what_takes_long_is_left_to_another_thread_before_anything_has_changed() {
        let mut r = runner();
        for line in [
            "SMEMBERS set",
            "SRANDMEMBER set 4500",
            "SPOP set 4500",
            "SUNION set few",
            "SDIFFSTORE d set few",
            "SINTERCARD 2 set set",
            "HGETALL hash",
            "HKEYS hash",
            "HVALS hash",
            "HRANDFIELD hash -6000",
            "LRANGE list 0 -1",
            "LREM list 0 x",
            "LINSERT list BEFORE x y",
            "LPOS list x",
            "LPOP list 4500",
            "LTRIM list 0 1",
            "ZRANGE zset 0 -1",
            "ZRANGESTORE d zset 0 1000",
            "ZREMRANGEBYRANK zset 0 4400",
            "ZREMRANGEBYRANK zset 600 -1",
            "ZPOPMIN zset 4500",
            "ZUNIONSTORE d 2 zset few",
            "ZINTER 2 zset set",
            "XRANGE stream - +",
            "DUMP zset",
            "COPY zset d",
            "GET str",
            "GETRANGE str 0 -1",
            "BITOP NOT d str",
        ] {
            assert!(matches!(answer(&mut r, line), Outcome::Elsewhere), "{line}");
        }
        assert_eq!(r.replayed(), Vec::<String>::new());
    }

    #[test]
    fn a_part_of_something_large_is_quick() {
        let mut r = runner();
        for line in [
            "SISMEMBER set m1",
            "SRANDMEMBER set 5",
            "SINTER set few",
            "SINTERCARD 2 set set LIMIT 5",
            "LRANGE list -10 -1",
            "LPOS list e10 MAXLEN 100",
            "ZRANGE zset 0 9",
            "ZREMRANGEBYRANK zset 0 9",
            "XRANGE stream - + COUNT 5",
            "XRANGE stream 1-11 1-11",
            "GETRANGE str 0 9",
            "RENAME hash d",
        ] {
            assert!(matches!(answer(&mut r, line), Outcome::Done), "{line}");
        }
        assert_eq!(r.all(&["EXPIRE zset 100", "ZREMRANGEBYRANK zset 3 -1"]), ":4987\r\n");
        assert_eq!(r.run("ZRANGE zset 0 -1"), "*3\r\n$3\r\nm10\r\n$3\r\nm11\r\n$3\r\nm12\r\n");
        assert_eq!(r.run("TTL zset"), ":100\r\n");
        r.may_move = false;
        assert!(matches!(answer(&mut r, "SMEMBERS set"), Outcome::Done), "there is no other place");
    }
}
