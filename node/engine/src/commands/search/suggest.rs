//! Suggestions for who has typed the beginning of a word: FT.SUGADD, FT.SUGGET, FT.SUGDEL and FT.SUGLEN. They are a value of a key, and
//! in a cluster where its slot is.

use super::BASE as SEARCH;
use crate::Error;
use crate::execute::command_context::Cx;
use crate::spec::{Arg, Command, Handler, KeySpec, flag, key};
use crate::text::number::{parse_f64, parse_i64};
use search::search::reply_double;
use storage::value::suggestions::{Offered, fold};
use storage::{Collection, Suggestions};

const BASE: Command =
    Command { flags: flag::READONLY, keys: &[KeySpec::one(1, key::RO | key::ACCESS)], ..SEARCH };
const KEY: Arg = Arg::key("key", 0);
const TEXT: Arg = Arg::string("string");

pub const SUGADD: Command = Command {
    name: "ft.sugadd",
    summary: "Adds a text to suggestions.",
    complexity: "O(log(N)) where N is the number of suggestions.",
    arity: -4,
    flags: flag::WRITE | flag::DENYOOM,
    keys: &[KeySpec::one(1, key::RW | key::UPDATE)],
    args: &[
        KEY,
        TEXT,
        Arg::double("score"),
        Arg::word("increment_score", "INCR").optional(),
        Arg::string("payload").token("PAYLOAD").optional(),
    ],
    run: Handler::Keys(add),
    ..BASE
};
fn add(cx: &mut Cx) -> Result<(), Error> {
    let (key, text) = (cx.args[1], cx.args[2]);
    let score = parse_f64(cx.args[3]).ok_or(Error::text("ERR invalid score"))? as f32;
    let (mut is_more, mut payload, mut at) = (false, None, 4);
    while let Some(word) = cx.args.get(at) {
        if cx.is_word(at, "INCR") {
            is_more = true;
        } else if cx.is_word(at, "PAYLOAD") {
            at += 1;
            let missing = Error::text("Invalid payload: Expected an argument, but none provided");
            payload = Some(*cx.args.get(at).ok_or(missing)?);
        } else {
            return Err(Error::Text(format!("Unknown argument `{}`", String::from_utf8_lossy(word)).into()));
        }
        at += 1;
    }
    if cx.keys.read_as::<Suggestions>(key)?.is_none() {
        cx.keys.store(key, Suggestions::default().into_value(), None);
    }
    let count = cx.keys.update(key, |suggestions: &mut Suggestions| {
        // Nobody types the beginning of nothing.
        if !text.is_empty() {
            suggestions.add(text, score, is_more, payload);
        }
        suggestions.items()
    })?;
    changed(cx, key);
    cx.out.int(count.unwrap_or(0) as i64);
    Ok(())
}

/// RediSearch notifies nobody.
fn changed(cx: &mut Cx, key: &[u8]) {
    cx.keys.touched(key);
    cx.keys.effects.dirty += 1;
}

pub const SUGGET: Command = Command {
    name: "ft.sugget",
    summary: "Returns suggestions for the beginning of a text.",
    complexity: "O(N) where N is the number of suggestions that begin so.",
    arity: -3,
    args: &[
        KEY,
        Arg::string("prefix"),
        Arg::word("fuzzy", "FUZZY").optional(),
        Arg::word("withscores", "WITHSCORES").optional(),
        Arg::word("withpayloads", "WITHPAYLOADS").optional(),
        Arg::integer("max").token("MAX").optional(),
    ],
    run: Handler::Keys(get),
    ..BASE
};
fn get(cx: &mut Cx) -> Result<(), Error> {
    let (mut is_fuzzy, mut has_scores, mut has_payloads, mut most, mut at) = (false, false, false, 5, 3);
    while let Some(word) = cx.args.get(at) {
        if cx.is_word(at, "FUZZY") {
            is_fuzzy = true;
        } else if cx.is_word(at, "WITHSCORES") {
            has_scores = true;
        } else if cx.is_word(at, "WITHPAYLOADS") {
            has_payloads = true;
        } else if cx.is_word(at, "MAX") {
            at += 1;
            most = read_most(cx.args.get(at).copied())?;
        } else if !cx.is_word(at, "TRIM") {
            let text = format!("Unrecognized argument: {}", String::from_utf8_lossy(word));
            return Err(Error::Text(text.into()));
        }
        at += 1;
    }
    let (prefix, limit) = (cx.args[2], cx.keys.size_limit);
    let Some(suggestions) = cx.keys.read_as::<Suggestions>(cx.args[1])? else {
        cx.out.array(0);
        return Ok(());
    };
    limit.check(if is_fuzzy { suggestions.items() as usize } else { suggestions.count(prefix) })?;
    let (folded, mut found) = (fold(prefix), Vec::new());
    let mut each = |offered: Offered<'_>| {
        let Offered { suggestion, distance } = offered;
        let is_whole = *suggestion.text == *folded;
        let score = score(
            if is_whole { i32::MAX as f32 } else { suggestion.score },
            &suggestion.text,
            prefix,
            distance,
        );
        let payload = suggestion.payload.as_deref().filter(|_| has_payloads).map(<[u8]>::to_vec);
        found.push((score, suggestion.text.to_vec(), payload));
        if found.len() >= most.saturating_mul(2).saturating_add(1024) {
            keep_best(&mut found, most);
        }
    };
    match is_fuzzy {
        true => suggestions.each_similar(prefix, &mut each),
        false => suggestions.each(prefix, &mut each),
    }
    keep_best(&mut found, most);
    cx.out.array(found.len() * (1 + has_scores as usize + has_payloads as usize));
    for (score, text, payload) in &found {
        cx.out.bulk(text);
        if has_scores {
            reply_double((*score).into(), cx.out);
        }
        if has_payloads {
            match payload {
                Some(payload) => cx.out.bulk(payload),
                None => cx.out.null(),
            }
        }
    }
    Ok(())
}

fn read_most(text: Option<&[u8]>) -> Result<usize, Error> {
    let text = text.ok_or(Error::text("MAX: Expected an argument, but none provided"))?;
    let number = parse_i64(text).ok_or(Error::text("MAX: Could not convert argument to expected type"))?;
    let number = usize::try_from(number).ok().filter(|most| *most > 0);
    number.ok_or(Error::text("MAX: Value is outside acceptable bounds"))
}

type Found = Vec<(f32, Vec<u8>, Option<Vec<u8>>)>;

fn keep_best(found: &mut Found, most: usize) {
    found.sort_by(|a, b| b.0.total_cmp(&a.0).then_with(|| a.1.cmp(&b.1)));
    found.truncate(most);
}

/// That of RediSearch: what was typed whole comes first, then what lacks few letters; a wrong letter costs most.
fn score(score: f32, text: &[u8], prefix: &[u8], distance: u32) -> f32 {
    let letters = String::from_utf8_lossy(text).chars().count();
    let score = (f64::from(score) * (-2.0 * f64::from(distance)).exp()) as f32;
    (f64::from(score) / (1.0 + letters.abs_diff(prefix.len()) as f64).sqrt()) as f32
}

pub const SUGDEL: Command = Command {
    name: "ft.sugdel",
    summary: "Removes a text from suggestions.",
    complexity: "O(log(N)) where N is the number of suggestions.",
    arity: 3,
    args: &[KEY, TEXT],
    run: Handler::Keys(|cx| {
        let (key, text) = (cx.args[1], cx.args[2]);
        let is_gone = cx.keys.update(key, |suggestions: &mut Suggestions| suggestions.remove(text))?;
        if is_gone == Some(true) {
            changed(cx, key);
        }
        cx.out.int(is_gone.unwrap_or(false).into());
        Ok(())
    }),
    ..SUGADD
};

pub const SUGLEN: Command = Command {
    name: "ft.suglen",
    summary: "Returns the number of suggestions.",
    complexity: "O(1)",
    arity: 2,
    args: &[KEY],
    run: Handler::Keys(|cx| {
        let count = cx.keys.read_as::<Suggestions>(cx.args[1])?.map_or(0, Suggestions::items);
        cx.out.int(count as i64);
        Ok(())
    }),
    ..BASE
};

pub static COMMANDS: &[Command] = &[SUGADD, SUGGET, SUGDEL, SUGLEN];

#[cfg(test)]
mod tests {
    use crate::testing::Runner;

    #[test]
    fn replies_are_those_of_redisearch() {
        let mut r = Runner::default();
        for (text, score) in [("hello", "1"), ("HELMET", "3 PAYLOAD p1"), ("hell", "0.5"), ("jelly", "4")] {
            r.run(&format!("FT.SUGADD s {text} {score}"));
        }
        let hel = "*6\r\n$6\r\nHELMET\r\n$3\r\n1.5\r\n$5\r\nhello\r\n$18\r\n0.5773502588272095\r\n$4\r\nhell\r\n$18\r\n0.3535533845424652\r\n";
        assert_eq!(r.run("FT.SUGGET s hel WITHSCORES"), hel);
        let fuzzy = r.run("FT.SUGGET s hell FUZZY WITHSCORES MAX 3");
        assert_eq!(
            fuzzy,
            "*6\r\n$4\r\nhell\r\n$10\r\n2147483648\r\n$5\r\nhello\r\n$18\r\n0.7071067690849304\r\n$5\r\njelly\r\n$19\r\n0.38278597593307495\r\n"
        );
        assert_eq!(r.run("FT.SUGGET s helm WITHPAYLOADS"), "*2\r\n$6\r\nHELMET\r\n$2\r\np1\r\n");
        assert_eq!(r.run("FT.SUGADD s hello 2 INCR"), ":4\r\n");
        assert_eq!(r.run("TYPE s"), "+trietype0\r\n");
        assert_eq!(
            (r.run("FT.SUGDEL s hello"), r.run("FT.SUGDEL s hello")),
            (":1\r\n".into(), ":0\r\n".into())
        );
        assert_eq!(r.run("FT.SUGLEN s"), ":3\r\n");
        for (command, error) in [
            ("FT.SUGADD s x abc", "ERR invalid score"),
            ("FT.SUGADD s x 1 foo", "Unknown argument `foo`"),
            ("FT.SUGGET s h MAX 0", "MAX: Value is outside acceptable bounds"),
            ("FT.SUGGET s h foo", "Unrecognized argument: foo"),
            ("FT.SUGLEN s s", "ERR wrong number of arguments for 'ft.suglen' command"),
        ] {
            assert_eq!(r.run(command), format!("-{error}\r\n"));
        }
    }
}
