//! What asks an index: FT.SEARCH, FT.AGGREGATE, FT.HYBRID, FT.PROFILE, FT.CURSOR, FT.EXPLAIN, FT.EXPLAINCLI and FT.TAGVALS.

use super::documents::KeyDocuments;
use super::part::{Part, check_alone};
use super::{BASE, INDEX, QUERY, SCATTERED, UNKNOWN_INDEX, error, find, no_such_index};
use crate::execute::command_context::Cx;
use crate::spec::{Arg, Command, Handler};
use crate::text::number::{parse_u64, parse_within};
use crate::{Args, Error};
use proto::resp::Reply;
use search::Index;
use search::aggregate::Aggregate;
use search::hybrid::{Candidate, Hybrid};
use search::options::Matches;
use search::parts::Slots;
use search::profile::Profile;
use search::reply_style::ReplyStyle;
use search::rows::Rows;
use search::schema::Kind;
use search::search::Search;
use std::sync::Arc;

const OPTIONS: Arg = Arg::string("option").optional().multiple();

pub const SEARCH: Command = Command {
    name: "ft.search",
    summary: "Returns the documents of an index that match a query.",
    complexity: "O(N) where N is the number of documents that have the rarest word of the query.",
    arity: -2,
    args: &[INDEX, QUERY, OPTIONS],
    run: Handler::Keys(run_search),
    ..SCATTERED
};
fn run_search(cx: &mut Cx) -> Result<(), Error> {
    let name = cx.args[1];
    let index = find(cx, name, || no_such_index(name))?;
    let ((part, search), now_ms) = (Part::begin_query(cx, Search::parse)?, cx.keys.now_ms);
    if let Some(part) = part {
        return part.answer_query(cx, &index, search.timeout_ms(), |documents, slots, out| {
            let matches = within(search.begin_with(&index, now_ms, documents)?, slots);
            search.run(matches, documents).map(|found| found.write(out))
        });
    }
    let found = KeyDocuments::new(cx.keys, index.clone()).run(search.timeout_ms(), |documents| {
        search.run(search.begin_with(&index, now_ms, documents)?, documents)
    })?;
    cx.keys.engine.search.reply_style().write(cx.out, |out| search.reply(&found, out));
    Ok(())
}

/// Limits the matches to the part of this node.
fn within(mut matches: Matches, slots: &Slots) -> Matches {
    matches.set_slots(slots.clone());
    matches
}

pub const PROFILE: Command = Command {
    name: "ft.profile",
    summary: "Runs a query, and shows what it looked at.",
    complexity: "As the query.",
    arity: -5,
    args: &[
        INDEX,
        Arg::one_of("querytype", &[Arg::word("search", "SEARCH"), Arg::word("aggregate", "AGGREGATE")]),
        Arg::word("limited", "LIMITED").optional(),
        QUERY.token("QUERY"),
        OPTIONS,
    ],
    run: Handler::Keys(profile),
    ..SCATTERED
};

/// The arguments of FT.PROFILE.
#[doc(hidden)]
pub struct Profiled<'a> {
    pub is_search: bool,
    pub is_limited: bool,
    /// From the query on.
    pub args: Args<'a>,
}

impl<'a> Profiled<'a> {
    pub fn parse(args: Args<'a>) -> Result<Profiled<'a>, Error> {
        let is_word = |at: usize, word: &str| args[at].eq_ignore_ascii_case(word.as_bytes());
        let (is_search, is_limited) = (is_word(2, "SEARCH"), is_word(3, "LIMITED"));
        let at = 3 + is_limited as usize;
        if !is_word(at, "QUERY") {
            return Err(Error::text("The QUERY keyword is expected"));
        }
        if !is_search && !is_word(2, "AGGREGATE") {
            return Err(Error::text("No `SEARCH` or `AGGREGATE` provided"));
        }
        Ok(Profiled { is_search, is_limited, args: &args[at + 1..] })
    }
}

/// In a cluster it answers for this node's documents, and the node that has asked replaces the results.
fn profile(cx: &mut Cx) -> Result<(), Error> {
    let name = cx.args[1];
    let index = find(cx, name, || no_such_index(name))?;
    if cx.keys.is_in_one_slot() {
        check_alone(cx)?;
    }
    let Profiled { is_search, is_limited, args } = Profiled::parse(cx.args)?;
    let mut answer = Reply::new(cx.out.is_resp3());
    let profile = match is_search {
        true => profile_search(cx, &index, args, &mut answer)?,
        false => profile_aggregate(cx, &index, args, &mut answer)?,
    };
    match cx.keys.engine.search.reply_style() {
        ReplyStyle::RedisStack => profile.reply(is_limited, &answer, cx.out),
        ReplyStyle::Redis | ReplyStyle::Valkey => profile.reply_as_redis_8(is_limited, &answer, cx.out),
    }
    Ok(())
}

fn profile_search(cx: &mut Cx, index: &Arc<Index>, args: Args, answer: &mut Reply) -> Result<Profile, Error> {
    let (catalogue, now_ms) = (&cx.keys.engine.search, cx.keys.now_ms);
    let search = Search::parse(args, catalogue.defaults()).map_err(error)?;
    let (found, profile) = KeyDocuments::new(cx.keys, index.clone())
        .run(search.timeout_ms(), |documents| {
            Profile::of_search(&search, index, now_ms, documents, &|| catalogue.now())
        })?;
    search.reply(&found, answer);
    Ok(profile)
}

fn profile_aggregate(
    cx: &mut Cx,
    index: &Arc<Index>,
    args: Args,
    answer: &mut Reply,
) -> Result<Profile, Error> {
    let (catalogue, now_ms) = (&cx.keys.engine.search, cx.keys.now_ms);
    let aggregate = Aggregate::parse(args, catalogue.defaults()).map_err(error)?;
    let (rows, profile) = KeyDocuments::new(cx.keys, index.clone())
        .run(aggregate.timeout_ms(), |documents| {
            Profile::of_aggregate(&aggregate, index, now_ms, documents, &|| catalogue.now())
        })?;
    Rows::reply_with(aggregate.format, &rows.rows, rows.total, profile.warnings(), answer);
    Ok(profile)
}

pub const AGGREGATE: Command = Command {
    name: "ft.aggregate",
    summary: "Groups, computes and sorts what matches a query.",
    complexity: "O(N) where N is the number of documents that match.",
    arity: -2,
    args: &[INDEX, QUERY, OPTIONS],
    run: Handler::Keys(aggregate),
    ..SCATTERED
};
fn aggregate(cx: &mut Cx) -> Result<(), Error> {
    let name = cx.args[1];
    let index = find(cx, name, || no_such_index(name))?;
    let (part, mut aggregate) = Part::begin_query(cx, Aggregate::parse)?;
    aggregate.keeps_json_as_text = part.as_ref().is_some_and(Part::has_older_nodes);
    let (catalogue, now_ms) = (&cx.keys.engine.search, cx.keys.now_ms);
    let begin = |documents: &mut KeyDocuments| {
        aggregate.begin_with(&index, now_ms, documents).inspect(|matches| documents.expect(matches.size()))
    };
    if let Some(part) = part {
        return part.answer_query(cx, &index, aggregate.timeout_ms(), |documents, slots, out| {
            aggregate.write_part(within(begin(documents)?, slots), documents, out)
        });
    }
    let (warnings, rows) =
        KeyDocuments::new(cx.keys, index.clone()).run(aggregate.timeout_ms(), |documents| {
            let matches = begin(documents)?;
            Ok((matches.warnings, aggregate.run(matches, documents)?))
        })?;
    if let Some(cursor) = aggregate.cursor {
        return catalogue
            .open_cursor_within(cx.keys.settings.maxmemory, &index, rows, cursor, now_ms, cx.out)
            .map_err(error);
    }
    catalogue
        .reply_style()
        .write(cx.out, |out| Rows::reply_with(aggregate.format, &rows.rows, rows.total, warnings, out));
    Ok(())
}

pub const HYBRID: Command = Command {
    name: "ft.hybrid",
    summary: "Searches by text and by a vector, and ranks the results of both together.",
    complexity: "As the two searches.",
    arity: -7,
    args: &[INDEX, QUERY.token("SEARCH"), Arg::string("field").token("VSIM"), Arg::string("vector"), OPTIONS],
    run: Handler::Keys(hybrid),
    ..SCATTERED
};
fn hybrid(cx: &mut Cx) -> Result<(), Error> {
    let (name, catalogue, now_ms) = (cx.args[1], &cx.keys.engine.search, cx.keys.now_ms);
    let (index, begun) = (find(cx, name, || no_such_index(name))?, catalogue.now());
    let (part, hybrid) = Part::begin_query(cx, Hybrid::parse)?;
    if let Some(part) = part {
        return part.answer_query(cx, &index, hybrid.timeout_ms(), |documents, slots, out| {
            hybrid.find(&index, Some(slots), now_ms, documents).map(|found| Candidate::write(&found, out))
        });
    }
    let rows = KeyDocuments::new(cx.keys, index.clone()).run(hybrid.timeout_ms(), |of| {
        hybrid.fuse(&index, hybrid.find(&index, None, now_ms, of)?, Some(of))
    })?;
    Hybrid::reply(&rows, catalogue.now().since(begun), cx.out);
    Ok(())
}

pub const CURSOR: Command = Command {
    name: "ft.cursor",
    summary: "Groups the commands about cursors.",
    complexity: "Each subcommand has its own.",
    arity: -2,
    flags: 0,
    subcommands: &[
        Command {
            name: "read",
            summary: "Returns the next rows of a cursor.",
            complexity: "O(N) where N is the number of rows.",
            arity: -4,
            args: &[INDEX, Arg::integer("cursor"), Arg::integer("count").token("COUNT").optional()],
            run: Handler::Keys(read_cursor),
            ..BASE
        },
        Command {
            name: "gc",
            summary: "Frees the cursors that were idle for too long.",
            arity: 4,
            args: &[INDEX, Arg::integer("cursor")],
            run: Handler::Keys(|cx| {
                let catalogue = &cx.keys.engine.search;
                let before = catalogue.open_cursors(cx.args[2]).1;
                catalogue.close_idle_cursors(cx.keys.now_ms);
                cx.out.int(before.saturating_sub(catalogue.open_cursors(cx.args[2]).1) as i64);
                Ok(())
            }),
            ..BASE
        },
        Command {
            name: "del",
            summary: "Forgets a cursor.",
            arity: 4,
            args: &[INDEX, Arg::integer("cursor")],
            run: Handler::Keys(|cx| {
                let (name, number) = cursor(cx, "Cursor does not exist")?;
                cx.keys.engine.search.close_cursor(&name, number).map_err(error)?;
                cx.out.ok();
                Ok(())
            }),
            ..BASE
        },
    ],
    run: Handler::Container,
    ..BASE
};
/// The name of its index, and its number.
fn cursor(cx: &mut Cx, missing: &'static str) -> Result<(Vec<u8>, u64), Error> {
    let (name, number) = (cx.args[2], parse_u64(cx.args[3]).ok_or(Error::text("Bad cursor ID"))?);
    Ok((find(cx, name, || Error::text(missing))?.name.clone(), number))
}
fn read_cursor(cx: &mut Cx) -> Result<(), Error> {
    let (name, number) = cursor(cx, "Cursor not found")?;
    let count = match cx.args[4..] {
        [] => None,
        [_, count] if cx.is_word(4, "COUNT") => Some(parse_within(count, 1..=i64::MAX)? as usize),
        _ => return Err(Error::Syntax),
    };
    cx.keys.engine.search.read_cursor(&name, number, count, cx.keys.now_ms, cx.out).map_err(error)
}

pub const EXPLAIN: Command = Command {
    name: "ft.explain",
    summary: "Shows how a query is understood.",
    arity: -3,
    args: &[INDEX, QUERY, OPTIONS],
    run: Handler::Keys(|cx| {
        let text = explain(cx)?;
        cx.out.bulk(text.as_bytes());
        Ok(())
    }),
    ..BASE
};
pub const EXPLAINCLI: Command = Command {
    name: "ft.explaincli",
    summary: "Shows how a query is understood, line by line.",
    run: Handler::Keys(|cx| {
        let text = explain(cx)?;
        let lines: Vec<&str> = text.split('\n').collect();
        cx.out.array(lines.len());
        lines.iter().for_each(|line| cx.out.bulk(line.as_bytes()));
        Ok(())
    }),
    ..EXPLAIN
};
fn explain(cx: &mut Cx) -> Result<String, Error> {
    let name = cx.args[1];
    let index = find(cx, name, || no_such_index(name))?;
    let search = Search::parse(&cx.args[2..], cx.keys.engine.search.defaults()).map_err(error)?;
    search.explain(&index).map_err(error)
}

pub const TAGVALS: Command = Command {
    name: "ft.tagvals",
    summary: "Returns all tags of a field.",
    complexity: "O(N) where N is the number of tags.",
    arity: 3,
    args: &[INDEX, Arg::string("field")],
    run: Handler::Keys(tagvals),
    ..SCATTERED
};
fn tagvals(cx: &mut Cx) -> Result<(), Error> {
    let part = Part::begin(cx)?;
    let name = cx.args[1];
    let index = find(cx, name, || UNKNOWN_INDEX)?;
    let schema = index.schema();
    let field = schema.field(cx.args[2]).ok_or(Error::text("No such field"))?;
    if !matches!(field.kind, Kind::Tag { .. }) {
        return Err(Error::text("Not a tag field"));
    }
    cx.keys.fill(&index)?;
    cx.keys.size_limit.check(index.current().given())?;
    let tags = index.current().tags(field.place);
    if let Some(part) = part {
        return part.answer(cx, |out| search::parts::write_list(&tags, out));
    }
    cx.out.set(tags.len());
    tags.iter().for_each(|tag| cx.out.bulk(tag));
    Ok(())
}

pub static COMMANDS: &[Command] = &[SEARCH, AGGREGATE, HYBRID, PROFILE, CURSOR, EXPLAIN, EXPLAINCLI, TAGVALS];
