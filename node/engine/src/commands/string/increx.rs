//! INCREX: counts within bounds, with an expiry that begins with the first count. Follows Redis 8.8.

use super::BASE;
use crate::Error;
use crate::commands::key::expiry::{TIMES, Unit};
use crate::execute::command_context::Cx;
use crate::settings::notify;
use crate::spec::{Arg, Command, Handler, KeySpec, flag, key};
use crate::text::long_double;
use crate::text::number::{parse_f64, parse_i64};
use storage::Expiry;

pub const INCREX: Command = Command {
    name: "increx",
    summary: "Adds to the number in a key within bounds, and sets when it expires. A missing key counts as 0.",
    since: "8.8.0",
    arity: -2,
    flags: flag::WRITE | flag::DENYOOM | flag::FAST,
    keys: &[KeySpec::one(1, key::RW | key::ACCESS | key::UPDATE)],
    args: &[
        Arg::key("key", 0),
        Arg::one_of(
            "increment",
            &[Arg::double("float").token("BYFLOAT"), Arg::integer("integer").token("BYINT")],
        )
        .optional(),
        Arg::word("saturate", "SATURATE").optional(),
        Arg::string("lowerbound").token("LBOUND").optional(),
        Arg::string("upperbound").token("UBOUND").optional(),
        Arg::one_of("expiration", &[TIMES[0], TIMES[1], TIMES[2], TIMES[3], Arg::word("persist", "PERSIST")])
            .optional(),
        Arg::word("enx", "ENX").optional(),
    ],
    run: Handler::Keys(increx),
    ..BASE
};

/// The options as they came. Redis looks at all words before it reads a bound or a time.
#[derive(Default)]
struct Options<'a> {
    by: Option<(bool, &'a [u8])>,
    lower: Option<&'a [u8]>,
    upper: Option<&'a [u8]>,
    /// What is out of bounds becomes the bound. Else nothing changes.
    is_saturating: bool,
    expire: Option<(Unit, usize)>,
    is_persist: bool,
    /// Only a key without an expiry gets one.
    is_new_expiry: bool,
}

impl<'a> Options<'a> {
    fn parse(cx: &Cx<'a, '_>) -> Result<Options<'a>, Error> {
        let mut o = Options::default();
        let mut i = 2;
        while i < cx.args.len() {
            let operand = cx.args.get(i + 1).copied();
            let unit = Unit::ALL.into_iter().find(|unit| cx.is_word(i, unit.option()));
            let has_expiration = o.expire.is_some() || o.is_persist;
            i += match operand {
                Some(by) if o.by.is_none() && (cx.is_word(i, "BYINT") || cx.is_word(i, "BYFLOAT")) => {
                    let is_float = cx.is_word(i, "BYFLOAT");
                    o.by = Some((is_float, by));
                    let alone = Options { by: o.by, ..Options::default() };
                    if is_float {
                        Floats::parse(&alone)?;
                    } else {
                        Integers::parse(&alone)?;
                    }
                    2
                }
                Some(bound) if o.lower.is_none() && cx.is_word(i, "LBOUND") => {
                    o.lower = Some(bound);
                    2
                }
                Some(bound) if o.upper.is_none() && cx.is_word(i, "UBOUND") => {
                    o.upper = Some(bound);
                    2
                }
                Some(_) if !has_expiration && unit.is_some() => {
                    o.expire = unit.map(|unit| (unit, i + 1));
                    2
                }
                _ if !has_expiration && !o.is_new_expiry && cx.is_word(i, "PERSIST") => {
                    o.is_persist = true;
                    1
                }
                _ if !o.is_saturating && cx.is_word(i, "SATURATE") => {
                    o.is_saturating = true;
                    1
                }
                _ if !o.is_new_expiry && !o.is_persist && cx.is_word(i, "ENX") => {
                    o.is_new_expiry = true;
                    1
                }
                _ => return Err(Error::Syntax),
            };
        }
        Ok(o)
    }

    fn expire_ms(&self, cx: &Cx) -> Result<Option<i64>, Error> {
        if self.is_new_expiry && self.expire.is_none() {
            return Err(Error::text("ERR ENX flag requires an expiration"));
        }
        let Some((unit, at)) = self.expire else { return Ok(None) };
        let at_ms = Some(cx.int(at)?).filter(|n| *n > 0).and_then(|n| unit.absolute_ms(n, cx.keys.now_ms));
        at_ms.map(Some).ok_or(Error::InvalidExpire("increx"))
    }
}

/// A value as it is to be, and what was added to get there.
struct Sum {
    value: String,
    added: String,
    /// Nothing changes: it would be out of bounds.
    is_refused: bool,
}

const CROSSED: Error = Error::text("ERR LBOUND can't be greater than UBOUND");

/// What INCREX does to integers.
struct Integers {
    by: i64,
    lower: i64,
    upper: i64,
}

impl Integers {
    fn parse(o: &Options) -> Result<Integers, Error> {
        let read = |text: Option<&[u8]>, otherwise, what| {
            let error = || Error::err(&format!("{what} is not an integer or out of range"));
            text.map_or(Ok(otherwise), |text| parse_i64(text).ok_or_else(error))
        };
        let by = read(o.by.map(|(_, by)| by), 1, "Increment")?;
        let (lower, upper) = (read(o.lower, i64::MIN, "LBOUND")?, read(o.upper, i64::MAX, "UBOUND")?);
        if lower > upper { Err(CROSSED) } else { Ok(Integers { by, lower, upper }) }
    }

    fn add(&self, old: &[u8], is_saturating: bool) -> Result<Sum, Error> {
        let old = parse_i64(old).ok_or(Error::NotInteger)?;
        let sum = i128::from(old) + i128::from(self.by);
        let within = sum.clamp(self.lower.into(), self.upper.into()) as i64;
        if i128::from(within) != sum && !is_saturating {
            return Ok(Sum { value: old.to_string(), added: "0".into(), is_refused: true });
        }
        let added = within.checked_sub(old).ok_or(Error::text("ERR applied increment would overflow"))?;
        Ok(Sum { value: within.to_string(), added: added.to_string(), is_refused: false })
    }
}

/// What INCREX does to floats, which are added as INCRBYFLOAT does it.
struct Floats<'a> {
    by: &'a [u8],
    lower: Option<&'a [u8]>,
    upper: Option<&'a [u8]>,
}

impl<'a> Floats<'a> {
    fn parse(o: &Options<'a>) -> Result<Floats<'a>, Error> {
        let by = o.by.map_or(&b"1"[..], |(_, by)| by);
        for (text, what) in [(Some(by), "Increment"), (o.lower, "LBOUND"), (o.upper, "UBOUND")] {
            if text.is_some_and(|text| parse_f64(text).is_none()) {
                return Err(Error::err(&format!("{what} is not a valid float")));
            }
        }
        if parse_f64(by).is_some_and(f64::is_infinite) {
            return Err(Error::text("ERR BYFLOAT increment cannot be Infinity"));
        }
        // A bound at infinity is none.
        let bound = |text: Option<&'a [u8]>| text.filter(|text| parse_f64(text).is_some_and(f64::is_finite));
        let floats = Floats { by, lower: bound(o.lower), upper: bound(o.upper) };
        match (floats.lower, floats.upper) {
            (Some(lower), Some(upper)) if is_less(upper, lower) => Err(CROSSED),
            _ => Ok(floats),
        }
    }

    fn add(&self, old: &[u8], is_saturating: bool) -> Result<Sum, Error> {
        parse_f64(old).ok_or(Error::NotFloat)?;
        let plain = |text: &[u8]| long_double::add(text, b"0").ok_or(Error::IncrementNanOrInfinity);
        let sum = long_double::add(old, self.by).ok_or(Error::IncrementNanOrInfinity)?;
        let below = self.lower.filter(|bound| is_less(sum.as_bytes(), bound));
        let bound = below.or(self.upper.filter(|bound| is_less(bound, sum.as_bytes())));
        let value = match bound {
            Some(_) if !is_saturating => {
                return Ok(Sum { value: plain(old)?, added: "0".into(), is_refused: true });
            }
            Some(bound) => plain(bound)?,
            None => sum,
        };
        let added = difference(value.as_bytes(), old).ok_or(Error::IncrementNanOrInfinity)?;
        Ok(Sum { value, added, is_refused: false })
    }
}

fn difference(a: &[u8], b: &[u8]) -> Option<String> {
    let negated = match b {
        [b'-', rest @ ..] => rest.to_vec(),
        [b'+', rest @ ..] | rest => [b"-", rest].concat(),
    };
    long_double::add(a, &negated)
}

fn is_less(a: &[u8], b: &[u8]) -> bool {
    difference(a, b).is_some_and(|difference| difference.starts_with('-') && difference != "-0")
}

fn increx(cx: &mut Cx) -> Result<(), Error> {
    let key = cx.args[1];
    let options = Options::parse(cx)?;
    let is_float = options.by.is_some_and(|(is_float, _)| is_float);
    let floats = is_float.then(|| Floats::parse(&options)).transpose()?;
    let integers = if is_float { None } else { Some(Integers::parse(&options)?) };
    let expire_ms = options.expire_ms(cx)?;
    cx.keys.exists(key); // an expired value must not lend its expiry
    let old = cx.keys.read_str_to_change(key)?.map(<[u8]>::to_vec);
    let text = old.as_deref().unwrap_or(b"0");
    let sum = match (&floats, &integers) {
        (Some(floats), _) => floats.add(text, options.is_saturating)?,
        (_, Some(integers)) => integers.add(text, options.is_saturating)?,
        _ => unreachable!("it is one of the two"),
    };
    cx.out.array(2);
    for part in [&sum.value, &sum.added] {
        match (is_float, cx.out.is_resp3()) {
            (true, true) => cx.out.raw(format!(",{part}\r\n").as_bytes()),
            (true, false) => cx.out.bulk(part.as_bytes()),
            (false, _) => cx.out.raw(format!(":{part}\r\n").as_bytes()),
        }
    }
    if !sum.is_refused {
        cx.keys.will_add(key, b"")?;
        store(cx, key, &options, expire_ms, &sum.value);
    }
    Ok(())
}

fn store(cx: &mut Cx, key: &[u8], options: &Options, expire_ms: Option<i64>, value: &str) {
    let has_expiry = cx.keys.peek(key).is_some_and(|entry| entry.expire_ms().is_some());
    let expire_ms = expire_ms.filter(|_| !(options.is_new_expiry && has_expiry));
    if expire_ms.is_some_and(|at| at <= cx.keys.now_ms) && cx.keys.may_expire {
        if cx.keys.delete(key) {
            cx.replay(&[b"DEL".as_slice(), key]);
        }
        return;
    }
    let expiry = match expire_ms {
        Some(at) => Expiry::At(at),
        None if options.is_persist => Expiry::None,
        None => Expiry::Keep,
    };
    cx.keys.renew_str(key, value.as_bytes(), expiry);
    let is_float = options.by.is_some_and(|(is_float, _)| is_float);
    cx.keys.changed(key, notify::STRING, if is_float { "incrbyfloat" } else { "incrby" });
    let value = value.as_bytes();
    match expire_ms {
        Some(at) => {
            cx.keys.event(key, notify::GENERIC, "expire");
            cx.replay(&[b"SET", key, value, b"PXAT", at.to_string().as_bytes()]);
        }
        None if options.is_persist => {
            if has_expiry {
                cx.keys.event(key, notify::GENERIC, "persist");
            }
            cx.replay(&[b"SET", key, value]);
        }
        None => cx.replay(&[b"SET", key, value, b"KEEPTTL"]),
    }
}

pub static COMMANDS: &[Command] = &[INCREX];

#[cfg(test)]
mod tests {
    use crate::testing::{Runner, run};

    #[test]
    fn integers_stay_within_bounds() {
        let mut r = Runner::default();
        assert_eq!(r.run("INCREX k"), "*2\r\n:1\r\n:1\r\n");
        assert_eq!(r.run("INCREX k BYINT 9 UBOUND 9"), "*2\r\n:1\r\n:0\r\n");
        assert_eq!(r.run("INCREX k BYINT 9 UBOUND 9 SATURATE"), "*2\r\n:9\r\n:8\r\n");
        assert_eq!(r.run("INCREX k BYINT -1 LBOUND 20 SATURATE"), "*2\r\n:20\r\n:11\r\n");
        assert_eq!(r.all(&["SET k 9223372036854775807", "INCREX k"]), "*2\r\n:9223372036854775807\r\n:0\r\n");
        assert_eq!(r.run("INCREX k BYINT -9223372036854775808"), "*2\r\n:-1\r\n:-9223372036854775808\r\n");
        assert_eq!(
            r.all(&["SET k -9223372036854775808", "INCREX k LBOUND 0 SATURATE"]),
            "-ERR applied increment would overflow\r\n"
        );
        assert_eq!(
            run(&["INCREX none UBOUND -5"]) + &run(&["INCREX none UBOUND -5", "EXISTS none"]),
            "*2\r\n:0\r\n:0\r\n:0\r\n"
        );
    }

    #[test]
    fn floats_are_those_of_incrbyfloat() {
        let mut r = Runner::default();
        assert_eq!(r.run("INCREX k BYFLOAT 0.1"), "*2\r\n$3\r\n0.1\r\n$3\r\n0.1\r\n");
        assert_eq!(r.run("INCREX k BYFLOAT 0.2"), "*2\r\n$3\r\n0.3\r\n$3\r\n0.2\r\n");
        assert_eq!(r.run("INCREX k BYFLOAT 1 UBOUND 1.25"), "*2\r\n$3\r\n0.3\r\n$1\r\n0\r\n");
        assert_eq!(r.run("INCREX k BYFLOAT 1 UBOUND 1.25 SATURATE"), "*2\r\n$4\r\n1.25\r\n$4\r\n0.95\r\n");
        r.session.is_resp3 = true;
        assert_eq!(r.run("INCREX k BYFLOAT -3 LBOUND -5"), "*2\r\n,-1.75\r\n,-3\r\n");
    }

    #[test]
    fn the_window_of_a_rate_limiter_is_not_prolonged() {
        let mut r = Runner::default();
        assert_eq!(r.run("INCREX k UBOUND 2 EX 60 ENX"), "*2\r\n:1\r\n:1\r\n");
        r.now_ms += 10_000;
        assert_eq!(r.run("INCREX k UBOUND 2 EX 60 ENX"), "*2\r\n:2\r\n:1\r\n");
        assert_eq!(r.run("INCREX k UBOUND 2 EX 60 ENX"), "*2\r\n:2\r\n:0\r\n");
        assert_eq!(r.run("TTL k"), ":50\r\n");
        assert_eq!(r.all(&["INCREX k EX 60", "TTL k"]), ":60\r\n");
        assert_eq!(r.all(&["INCREX k PERSIST", "TTL k"]), ":-1\r\n");
        assert_eq!(r.all(&["INCREX k PXAT 5", "EXISTS k"]), ":0\r\n");
        assert_eq!(
            r.replayed(),
            [
                "SET k 1 PXAT 1700000060000",
                "SET k 2 KEEPTTL",
                "SET k 3 PXAT 1700000070000",
                "SET k 4",
                "DEL k"
            ]
        );
    }

    #[test]
    fn what_increx_refuses() {
        for (line, error) in [
            ("INCREX k BYINT 1 BYFLOAT 1", "syntax error"),
            ("INCREX k UBOUND 1 UBOUND 2", "syntax error"),
            ("INCREX k EX 1 PERSIST", "syntax error"),
            ("INCREX k ENX PERSIST", "syntax error"),
            ("INCREX k ENX", "ENX flag requires an expiration"),
            ("INCREX k BYINT 1.5", "Increment is not an integer or out of range"),
            ("INCREX k LBOUND x", "LBOUND is not an integer or out of range"),
            ("INCREX k BYFLOAT x", "Increment is not a valid float"),
            ("INCREX k BYFLOAT inf", "BYFLOAT increment cannot be Infinity"),
            ("INCREX k BYFLOAT 1 UBOUND x", "UBOUND is not a valid float"),
            ("INCREX k LBOUND 5 UBOUND 4", "LBOUND can't be greater than UBOUND"),
            ("INCREX k BYFLOAT 1 LBOUND 5 UBOUND 4.5", "LBOUND can't be greater than UBOUND"),
            ("INCREX k EX 0", "invalid expire time in 'increx' command"),
        ] {
            assert_eq!(run(&[line]), format!("-ERR {error}\r\n"), "{line}");
        }
        assert_eq!(run(&["SET k 3.0", "INCREX k"]), "-ERR value is not an integer or out of range\r\n");
        assert_eq!(run(&["SET k x", "INCREX k BYFLOAT 1"]), "-ERR value is not a valid float\r\n");
    }
}
