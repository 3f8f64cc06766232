//! LMOVEM and BLMOVEM: several elements from one list to another. Follow Redis 8.10.
//!
//! What is replayed are a pop and a push, which older versions know.

use super::blocking::BLMOVE;
use super::{BASE, End, LMOVE};
use crate::Error;
use crate::commands::collection::{at_least, held};
use crate::execute::command_context::Cx;
use crate::keys::notes::ListEdit;
use crate::keys::waiters::{Nothing, WaitRequest};
use crate::settings::notify;
use crate::spec::{Arg, Command, Handler};
use storage::List;

const ENDS: &[Arg] = &[Arg::word("left", "LEFT"), Arg::word("right", "RIGHT")];
const HOW_MANY: Arg = Arg::block(
    "how-many",
    &[
        Arg::one_of(
            "selector",
            &[Arg::integer("count").token("COUNT"), Arg::integer("exactly").token("EXACTLY")],
        ),
        Arg::one_of("ordering", &[Arg::word("obo", "OBO"), Arg::word("bulk", "BULK")]),
    ],
)
.optional();

pub const LMOVEM: Command = Command {
    name: "lmovem",
    summary: "Takes elements from one end of a list, puts them at an end of another, and returns them.",
    since: "8.10.0",
    complexity: "O(N) where N is the number of elements moved.",
    arity: -5,
    flags: LMOVE.flags,
    keys: LMOVE.keys,
    args: &[
        Arg::key("source", 0),
        Arg::key("destination", 1),
        Arg::one_of("wherefrom", ENDS),
        Arg::one_of("whereto", ENDS),
        HOW_MANY,
    ],
    run: Handler::Keys(lmovem),
    ..BASE
};

pub const BLMOVEM: Command = Command {
    name: "blmovem",
    summary: "Takes elements from one end of a list and puts them at an end of another, waiting until there are enough.",
    since: "8.10.0",
    complexity: "O(N) where N is the number of elements moved.",
    arity: -6,
    flags: BLMOVE.flags,
    keys: BLMOVE.keys,
    args: &[
        Arg::key("source", 0),
        Arg::key("destination", 1),
        Arg::one_of("wherefrom", ENDS),
        Arg::one_of("whereto", ENDS),
        Arg::double("timeout"),
        HOW_MANY,
    ],
    run: Handler::Keys(blmovem),
    ..BASE
};

/// What to move, and how.
struct Request {
    from: End,
    to: End,
    /// At least 1.
    count: usize,
    /// All of them or none.
    is_exact: bool,
    /// As if each element were moved by itself. Else they keep the order that they have.
    is_one_by_one: bool,
}

impl Request {
    /// Parses the ends at arguments 3 and 4 and the options from `at` on.
    fn parse(cx: &Cx, at: usize) -> Result<Request, Error> {
        let (from, to) = (End::parse(cx, 3)?, End::parse(cx, 4)?);
        let mut request = Request { from, to, count: 1, is_exact: false, is_one_by_one: true };
        if cx.args.len() == at {
            return Ok(request);
        }
        request.is_exact = cx.is_word(at, "EXACTLY");
        request.is_one_by_one = cx.is_word(at + 2, "OBO");
        let is_known = (request.is_exact || cx.is_word(at, "COUNT"))
            && (request.is_one_by_one || cx.is_word(at + 2, "BULK"));
        if !is_known || cx.args.len() != at + 3 {
            return Err(Error::Syntax);
        }
        request.count = at_least(cx, at + 1, 1, "ERR count should be greater than 0")?;
        Ok(request)
    }

    /// Moves the elements and replies with them in the order in which they now stand. False: there are not enough, and
    /// nothing was done.
    fn run(&self, cx: &mut Cx) -> Result<bool, Error> {
        let (source, target, thresholds) = (cx.args[1], cx.args[2], &cx.settings.thresholds);
        let Some(list) = held::<List>(cx.keys, source)? else { return Ok(false) };
        if self.is_exact && list.len() < self.count {
            return Ok(false);
        }
        let count = self.count.min(list.len());
        let place = if self.from == End::Left { 0 } else { list.len() - count };
        let mut moved: Vec<Vec<u8>> = list.range(place, place + count).map(<[u8]>::to_vec).collect();
        // From here on in the order in which they are pushed: as they are popped, or so that they stand as before.
        if (self.from == End::Right) != (self.from == self.to && !self.is_one_by_one) {
            moved.reverse();
        }
        let push = |list: &mut List| moved.iter().for_each(|value| self.to.push(list, value, thresholds));
        if source == target {
            cx.keys.update(source, |list: &mut List| {
                list.remove_range(place, count);
                push(list);
            })?;
        } else {
            cx.keys.update_or_new(target, push)?;
        }
        cx.keys.note_list(source, ListEdit::Removed(place, count));
        cx.keys.note_list(target, self.to.pushed(count));
        // The order of Redis: the elements arrive before they leave.
        cx.keys.touched(target);
        cx.keys.event(target, notify::LIST, self.to.push_event());
        cx.keys.changed(source, notify::LIST, self.from.pop_event());
        if source != target {
            cx.keys.update(source, |list: &mut List| list.remove_range(place, count))?;
        }
        self.replay(cx, &moved);
        cx.out.array(count);
        match self.to {
            End::Left => moved.iter().rev().for_each(|value| cx.out.bulk(value)),
            End::Right => moved.iter().for_each(|value| cx.out.bulk(value)),
        }
        Ok(true)
    }

    fn replay(&self, cx: &mut Cx, moved: &[Vec<u8>]) {
        let (source, target) = (cx.args[1], cx.args[2]);
        if source == target && self.from == self.to {
            // A list that was empty in between would lose its expiry. They are elsewhere at the same end, the last one
            // that was pushed being the outermost.
            cx.replay_nothing();
            for (i, value) in moved.iter().rev().enumerate() {
                let index = if self.to == End::Left { i as i64 } else { -1 - i as i64 };
                cx.replay(&[b"LSET", source, index.to_string().as_bytes(), value]);
            }
            return;
        }
        let push = self.to.push_command().as_bytes();
        let args: Vec<&[u8]> = [push, target].into_iter().chain(moved.iter().map(Vec::as_slice)).collect();
        cx.replay(&args);
        cx.replay(&[self.from.pop_command().as_bytes(), source, moved.len().to_string().as_bytes()]);
    }
}

fn lmovem(cx: &mut Cx) -> Result<(), Error> {
    let request = Request::parse(cx, 5)?;
    if !request.run(cx)? {
        if request.is_exact { cx.out.null_array() } else { cx.out.array(0) }
    }
    Ok(())
}

fn blmovem(cx: &mut Cx) -> Result<(), Error> {
    let request = Request::parse(cx, 6)?;
    let timeout_ms = cx.timeout_ms(5)?;
    let source = cx.args[1];
    // Who waits already goes on waiting when the source becomes something else than a list.
    let is_other = cx.is_resumed && held::<List>(cx.keys, source).is_err();
    if is_other || !request.run(cx)? {
        let keys = vec![source.to_vec()];
        let wait = WaitRequest { keys, timeout_ms, args: None, ends_on_error: true, runs_again: false };
        cx.block_with(wait, Nothing::Array);
    }
    Ok(())
}

pub static COMMANDS: &[Command] = &[LMOVEM, BLMOVEM];

#[cfg(test)]
mod tests {
    use crate::Session;
    use crate::testing::{Runner, run};

    fn words(reply: &str) -> String {
        reply.split("\r\n").filter(|w| !w.is_empty() && !w.starts_with(['*', '$'])).collect()
    }

    /// The reply and both lists, after a move from `12345` to `xy`.
    fn moved(rest: &str) -> [String; 3] {
        let mut r = Runner::default();
        r.all(&["RPUSH a 1 2 3 4 5", "RPUSH b x y"]);
        [format!("LMOVEM a b {rest}").as_str(), "LRANGE a 0 -1", "LRANGE b 0 -1"]
            .map(|line| words(&r.run(line)))
    }

    #[test]
    fn elements_keep_their_order_or_are_moved_one_by_one() {
        assert_eq!(moved("LEFT RIGHT"), ["1", "2345", "xy1"]);
        assert_eq!(moved("LEFT LEFT COUNT 3 OBO"), ["321", "45", "321xy"]);
        assert_eq!(moved("LEFT LEFT COUNT 3 BULK"), ["123", "45", "123xy"]);
        assert_eq!(moved("RIGHT RIGHT COUNT 3 OBO"), ["543", "12", "xy543"]);
        assert_eq!(moved("RIGHT RIGHT EXACTLY 3 BULK"), ["345", "12", "xy345"]);
        assert_eq!(moved("RIGHT LEFT COUNT 3 OBO"), ["345", "12", "345xy"]);
        assert_eq!(moved("LEFT RIGHT COUNT 9 BULK"), ["12345", "", "xy12345"]);
        assert_eq!(moved("LEFT RIGHT EXACTLY 9 BULK"), ["", "12345", "xy"]);
    }

    #[test]
    fn what_there_is_not_is_not_moved() {
        assert_eq!(run(&["LMOVEM a b LEFT LEFT"]), "*0\r\n");
        assert_eq!(run(&["LMOVEM a b LEFT LEFT EXACTLY 1 OBO"]), "*-1\r\n");
        for rest in
            ["UP LEFT", "LEFT LEFT COUNT", "LEFT LEFT COUNT 1", "LEFT LEFT COUNT 1 UP", "LEFT LEFT OBO 1 OBO"]
        {
            assert_eq!(run(&[&format!("LMOVEM a b {rest}")]), "-ERR syntax error\r\n", "{rest}");
        }
        assert_eq!(run(&["LMOVEM a b LEFT LEFT COUNT 0 OBO"]), "-ERR count should be greater than 0\r\n");
        let wrong = "-WRONGTYPE Operation against a key holding the wrong kind of value\r\n";
        assert_eq!(run(&["RPUSH a 1", "SET b x", "LMOVEM a b LEFT LEFT"]), wrong);
    }

    #[test]
    fn a_replica_comes_to_the_same_lists() {
        for ends in ["LEFT LEFT", "LEFT RIGHT", "RIGHT LEFT", "RIGHT RIGHT"] {
            for how in ["COUNT 2 OBO", "EXACTLY 3 BULK", "COUNT 9 OBO"] {
                for target in ["a", "b"] {
                    let (mut primary, mut replica) = (Runner::default(), Runner::default());
                    let line = format!("LMOVEM a {target} {ends} {how}");
                    primary.all(&["RPUSH a 1 2 3 4", "EXPIRE a 100", &line]);
                    for unit in primary.replayed() {
                        unit.split("; ").for_each(|line| drop(replica.run(line)));
                    }
                    for look in ["LRANGE a 0 -1", "LRANGE b 0 -1", "TTL a"] {
                        assert_eq!(primary.run(look), replica.run(look), "{line}: {look}");
                    }
                }
            }
        }
        let mut r = Runner::default();
        assert_eq!(words(&r.all(&["RPUSH a 1 2 3", "LMOVEM a a LEFT LEFT EXACTLY 2 OBO"])), "21");
        assert_eq!(words(&r.run("LRANGE a 0 -1")), "213");
    }

    #[test]
    fn a_waiter_gets_what_it_asked_for_when_there_is_enough() {
        let mut r = Runner::default();
        let (mut a, mut b) = (Session::new(2), Session::new(3));
        assert_eq!(r.run_as(&mut a, "BLMOVEM l m LEFT RIGHT 0 EXACTLY 3 BULK"), "blocked");
        r.run("RPUSH l 1 2");
        assert!(r.letters.0.lock().unwrap().is_empty());
        assert_eq!(r.run_as(&mut b, "BLMOVEM n m LEFT RIGHT 0 COUNT 3 BULK"), "blocked");
        r.all(&["RPUSH l 3 4", "RPUSH n 5"]);
        let letters = r.letters.0.lock().unwrap().clone();
        assert_eq!(
            letters.iter().map(|(id, reply)| (*id, words(reply))).collect::<Vec<_>>(),
            [(2, "123".into()), (3, "5".into())]
        );
        assert_eq!(words(&r.run("LRANGE m 0 -1")), "1235");
        assert_eq!(r.all(&["MULTI", "BLMOVEM x y LEFT LEFT 0", "EXEC"]), "*1\r\n*-1\r\n");
    }
}
