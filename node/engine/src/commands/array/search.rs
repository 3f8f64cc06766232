//! ARGREP: elements by their text.

use super::{Array, BASE, elements, parse_index, parse_limit, regex, reply_pair, reply_u64};
use crate::Error;
use crate::execute::command_context::Cx;
use crate::keys::Budget;
use crate::spec::{Arg, Command, Handler, KeySpec, flag, key};
use crate::text::costly_regex::CostlyRegex;
use crate::text::glob;
use memchr::memmem::Finder;

pub const ARGREP: Command = Command {
    name: "argrep",
    summary: "Returns the indexes of the elements of an array whose text matches.",
    complexity: "O(N*C) where N is the number of elements within the range and C what it takes to look at one",
    arity: -6,
    flags: flag::READONLY | flag::LONG | flag::OFTEN_SHORT,
    keys: &[KeySpec::one(1, key::RO | key::ACCESS)],
    args: &[
        Arg::key("key", 0),
        Arg::string("start"),
        Arg::string("end"),
        Arg::one_of(
            "predicate",
            &[
                Arg::block("exact", &[Arg::word("exact", "EXACT"), Arg::string("string")]),
                Arg::block("match", &[Arg::word("match", "MATCH"), Arg::string("string")]),
                Arg::block("glob", &[Arg::word("glob", "GLOB"), Arg::string("pattern")]),
                Arg::block("re", &[Arg::word("re", "RE"), Arg::string("pattern")]),
            ],
        )
        .multiple(),
        Arg::one_of(
            "options",
            &[
                Arg::word("and", "AND"),
                Arg::word("or", "OR"),
                Arg::integer("limit").token("LIMIT"),
                Arg::word("withvalues", "WITHVALUES"),
                Arg::word("nocase", "NOCASE"),
            ],
        )
        .optional()
        .multiple(),
    ],
    run: Handler::Keys(argrep),
    ..BASE
};

const PREDICATES_MAX: usize = 250;
const REGEX_BYTES_MAX: usize = 2048;

#[derive(Clone, Copy)]
enum Form {
    Exact,
    Match,
    Glob,
    Regex,
}

/// What is asked of an element's text.
enum Predicate<'a> {
    Exact(&'a [u8]),
    Match(Box<Finder<'a>>),
    Glob(&'a [u8]),
    Regex(CostlyRegex),
}

struct Search<'a> {
    predicates: Vec<Predicate<'a>>,
    /// All must hold, not one of them.
    is_all: bool,
    is_nocase: bool,
    has_values: bool,
    limit: usize,
}

impl<'a> Search<'a> {
    /// Reads the arguments from the fifth on, in any order; the last of several options of a kind counts.
    fn parse(cx: &Cx<'a, '_>, budget: &Budget) -> Result<Search<'a>, Error> {
        let mut search = Search {
            predicates: Vec::new(),
            is_all: false,
            is_nocase: false,
            has_values: false,
            limit: usize::MAX,
        };
        let mut asked = Vec::new();
        let mut at = 4;
        while at < cx.args.len() {
            let form =
                [("EXACT", Form::Exact), ("MATCH", Form::Match), ("GLOB", Form::Glob), ("RE", Form::Regex)]
                    .into_iter()
                    .find(|(word, _)| cx.is_word(at, word));
            let operand = cx.args.get(at + 1).copied();
            if let Some((_, form)) = form {
                let text = operand.ok_or(Error::Syntax)?;
                if asked.len() == PREDICATES_MAX {
                    return Err(Error::err(&format!("too many predicates, maximum is {PREDICATES_MAX}")));
                }
                if matches!(form, Form::Regex) && text.len() > REGEX_BYTES_MAX {
                    let message =
                        format!("regular expression is too long, maximum is {REGEX_BYTES_MAX} bytes");
                    return Err(Error::err(&message));
                }
                asked.push((form, text));
                at += 1;
            } else if cx.is_word(at, "LIMIT") {
                operand.ok_or(Error::Syntax)?;
                search.limit = parse_limit(cx, at + 1)?;
                at += 1;
            } else if cx.is_word(at, "WITHVALUES") {
                search.has_values = true;
            } else if cx.is_word(at, "NOCASE") {
                search.is_nocase = true;
            } else if cx.is_word(at, "AND") || cx.is_word(at, "OR") {
                search.is_all = cx.is_word(at, "AND");
            } else {
                return Err(Error::Syntax);
            }
            at += 1;
        }
        if asked.is_empty() {
            return Err(Error::Syntax);
        }
        let is_nocase = search.is_nocase;
        let predicates = asked.into_iter().map(|(form, text)| Predicate::new(form, text, is_nocase, budget));
        search.predicates = predicates.collect::<Result<_, _>>()?;
        Ok(search)
    }

    fn finds(&self, text: &[u8], budget: &Budget) -> bool {
        budget.allow_for(8 + text.len());
        let mut each = self.predicates.iter().map(|predicate| predicate.holds(text, self.is_nocase, budget));
        if self.is_all { each.all(|holds| holds) } else { each.any(|holds| holds) }
    }
}

impl<'a> Predicate<'a> {
    fn new(form: Form, text: &'a [u8], is_nocase: bool, budget: &Budget) -> Result<Predicate<'a>, Error> {
        Ok(match form {
            Form::Exact => Predicate::Exact(text),
            // Nothing finds a text in any case as fast as this one.
            Form::Match if is_nocase => {
                // Each byte becomes a class, for which all 256 are looked at.
                budget.spend(text.len().saturating_mul(2000))?;
                Predicate::Regex(regex::build_within(&regex::in_both_cases(text), budget)?)
            }
            Form::Match => Predicate::Match(Box::new(Finder::new(text))),
            Form::Glob => Predicate::Glob(text),
            Form::Regex => {
                Predicate::Regex(regex::build_within(&regex::translated(text, is_nocase)?, budget)?)
            }
        })
    }

    fn holds(&self, text: &[u8], is_nocase: bool, budget: &Budget) -> bool {
        match self {
            _ if !budget.has_time(5 + text.len() / 8) => false,
            Predicate::Exact(wanted) if is_nocase => text.eq_ignore_ascii_case(wanted),
            Predicate::Exact(wanted) => text == *wanted,
            Predicate::Match(finder) => finder.find(text).is_some(),
            Predicate::Glob(pattern) => glob::matches_within(pattern, text, is_nocase, budget),
            Predicate::Regex(regex) => regex.is_match(text, budget),
        }
    }
}

/// A bound: an index, or one of these for the end of the array.
fn parse_bound(text: &[u8]) -> Result<Option<u64>, Error> {
    match text {
        b"-" => Ok(Some(0)),
        b"+" => Ok(None),
        _ => parse_index(text).map(Some),
    }
}

fn argrep(cx: &mut Cx) -> Result<(), Error> {
    let (start, end) = (parse_bound(cx.args[2])?, parse_bound(cx.args[3])?);
    let budget = cx.keys.budget();
    let search = Search::parse(cx, &budget)?;
    let array = cx.keys.read_as::<Array>(cx.args[1])?;
    let last = array.map_or(0, |array| array.end() - 1);
    let range = (start.unwrap_or(last), end.unwrap_or(last));
    let found = array.into_iter().flat_map(|array| elements(array, range));
    let found = found
        .take_while(|_| budget.has_time(5))
        .filter(|(_, value)| value.with(|text| search.finds(text, &budget)))
        .take(search.limit);
    let (mark, mut count) = (cx.out.mark(), 0);
    for (index, value) in found {
        match search.has_values {
            true => reply_pair(cx.out, index, value),
            false => reply_u64(cx.out, index),
        }
        count += 1;
    }
    cx.out.array_at(mark, count);
    budget.verdict()
}

pub static COMMANDS: &[Command] = &[ARGREP];

#[cfg(test)]
mod tests {
    use crate::testing::run;

    fn found(search: &str) -> String {
        let elements = "ARSET a 0 apple Banana cherry 42 apricot";
        let reply = run(&[elements, &format!("ARGREP a {search}")]);
        reply.replace("\r\n", " ").trim_end().into()
    }

    #[test]
    fn texts_are_found_in_each_way() {
        assert_eq!(found("- + MATCH an"), "*1 :1");
        assert_eq!(found("- + MATCH AN NOCASE"), "*1 :1");
        assert_eq!(found("- + EXACT 42"), "*1 :3");
        assert_eq!(found("- + EXACT banana"), "*0");
        assert_eq!(found("- + NOCASE EXACT banana"), "*1 :1");
        assert_eq!(found("+ - GLOB ap*"), "*2 :4 :0");
        assert_eq!(found("- + RE ^[ab] RE ^c"), "*3 :0 :2 :4");
        assert_eq!(found("- + RE ^a GLOB *t AND"), "*1 :4");
        assert_eq!(found("1 3 MATCH e WITHVALUES"), "*1 *2 :2 $6 cherry");
        assert_eq!(found("- + MATCH a LIMIT 2"), "*2 :0 :1");
        assert_eq!(run(&["ARGREP none - + MATCH a"]), "*0\r\n");
    }

    #[test]
    fn what_is_wrong_is_said() {
        assert_eq!(found("- + LIMIT 1"), "-ERR syntax error");
        assert_eq!(found("- + MATCH a LIMIT"), "-ERR syntax error");
        assert_eq!(found("- + MATCH a LIMIT 0"), "-ERR LIMIT must be positive");
        assert_eq!(found("x + MATCH a"), "-ERR invalid array index");
        assert_eq!(found("- + RE ("), "-ERR invalid regular expression: Missing ')'");
        assert_eq!(found(r#"- + RE """#), "-ERR regular expression is empty");
        let long = format!("- + RE {}", "a".repeat(2049));
        assert_eq!(found(&long), "-ERR regular expression is too long, maximum is 2048 bytes");
        let many = format!("- + {}", "EXACT 1 ".repeat(251));
        assert_eq!(found(&many), "-ERR too many predicates, maximum is 250");
    }
}
