//! Commands of RediSearch 1 that clients still have: FT.ADD, FT.GET, FT.MGET and FT.DEL. A document is the hash at its key, so the
//! writes are replicated as HSET and DEL.

use super::{BASE as SEARCH, INDEX, UNKNOWN, UNKNOWN_INDEX, error};
use crate::Error;
use crate::commands::hash::settle;
use crate::execute::command_context::Cx;
use crate::keys::indexing::{Content, holds};
use crate::keys::limits::Repeats;
use crate::settings::notify;
use crate::spec::{Arg, Command, Deprecated, Handler, KeySpec, flag, key};
use crate::text::number::parse_f64;
use search::expression::Expression;
use search::schema::Schema;
use std::sync::Arc;
use storage::Hash;

const KEY: Arg = Arg::key("key", 0);
/// To put a field into a reply.
const FIELD_NS: usize = 50;

const fn replaced_by(replaced_by: &'static str) -> Option<Deprecated> {
    Some(Deprecated { since: "2.0.0", replaced_by })
}

pub const ADD: Command = Command {
    name: "ft.add",
    summary: "Stores a document as a hash.",
    complexity: "O(N) where N is the number of fields.",
    arity: -5,
    flags: flag::WRITE | flag::DENYOOM,
    keys: &[KeySpec::one(2, key::RW | key::ACCESS | key::UPDATE)],
    args: &[
        INDEX,
        KEY,
        Arg::double("score"),
        Arg::word("replace", "REPLACE").optional(),
        Arg::word("partial", "PARTIAL").optional(),
        Arg::word("nocreate", "NOCREATE").optional(),
        Arg::string("language").token("LANGUAGE").optional(),
        Arg::string("payload").token("PAYLOAD").optional(),
        Arg::string("condition").token("IF").optional(),
        Arg::block("field_value", &[Arg::string("field"), Arg::string("value")]).token("FIELDS").multiple(),
    ],
    deprecated: replaced_by("`HSET`"),
    run: Handler::Keys(add),
    ..SEARCH
};
fn add(cx: &mut Cx) -> Result<(), Error> {
    let (key, schema) = (cx.args[2], schema(cx, UNKNOWN)?);
    let request = Addition::parse(&cx.args[3..], &schema)?;
    let fields: Vec<&[u8]> = request.pairs.iter().step_by(2).copied().collect();
    settle(cx.keys, key, &fields)?;
    let at_ms = cx.keys.fields_at();
    match (cx.keys.read_as::<Hash>(key)?, &request.condition) {
        (None, _) if request.must_exist => return Err(Error::text("Document does not exist")),
        (Some(_), _) if !request.replaces => return Err(Error::text("Document already exists")),
        (Some(hash), Some(condition)) if !holds(condition, &schema, key, Content::Hash(hash, at_ms)) => {
            cx.out.simple("NOADD");
            return Ok(());
        }
        _ => {}
    }
    if !request.is_partial {
        remove(cx, key);
    }
    let thresholds = &cx.settings.thresholds;
    cx.keys.update_or_new(key, |hash: &mut Hash| {
        request.pairs.as_chunks::<2>().0.iter().for_each(|pair| _ = hash.set(pair[0], pair[1], thresholds));
    })?;
    if request.is_partial {
        cx.keys.note_written(key, &fields);
    }
    cx.keys.changed(key, notify::HASH, "hset");
    cx.replay(&[&[b"HSET".as_slice(), key], &request.pairs[..]].concat());
    cx.out.ok();
    Ok(())
}

#[derive(Default)]
struct Addition<'a> {
    replaces: bool,
    is_partial: bool,
    must_exist: bool,
    condition: Option<Expression>,
    /// Fields and values in turn, with the score, the language and the payload.
    pairs: Vec<&'a [u8]>,
}

impl<'a> Addition<'a> {
    /// Reads the arguments from the score on.
    fn parse(args: &[&'a [u8]], schema: &'a Schema) -> Result<Addition<'a>, Error> {
        let score = parse_f64(args[0]).ok_or(Error::text("Could not parse document score"))?;
        if !(0.0..=1.0).contains(&score) {
            return Err(Error::text("Score must be between 0 and 1"));
        }
        let (mut request, mut rest) = (Addition::default(), args[1..].iter());
        if schema.score_field.is_some() || score != schema.score {
            request.keep(&schema.score_field, "SCORE_FIELD", args[0])?;
        }
        let mut next = || rest.next().copied().ok_or(Error::text("No field list found"));
        loop {
            let word = next()?;
            match word.to_ascii_uppercase().as_slice() {
                b"FIELDS" => break,
                b"REPLACE" => request.replaces = true,
                b"PARTIAL" => request.is_partial = true,
                b"NOCREATE" => request.must_exist = true,
                b"LANGUAGE" => request.keep(&schema.language_field, "LANGUAGE_FIELD", next()?)?,
                b"PAYLOAD" => request.keep(&schema.payload_field, "PAYLOAD_FIELD", next()?)?,
                b"IF" => request.condition = Some(Expression::parse(next()?).map_err(error)?),
                _ => {
                    return Err(Error::Text(
                        format!("Unknown keyword `{}` provided", String::from_utf8_lossy(word)).into(),
                    ));
                }
            }
        }
        request.pairs.extend(rest);
        if request.pairs.is_empty() || request.pairs.len() % 2 == 1 {
            return Err(Error::text("Fields must be specified in FIELD VALUE pairs"));
        }
        Ok(request)
    }

    /// Stores a value in the field that the index reads it from.
    fn keep(&mut self, field: &'a Option<Vec<u8>>, option: &str, value: &'a [u8]) -> Result<(), Error> {
        let missing =
            || Error::Text(format!("ERR That needs an index that was created with {option}").into());
        self.pairs.extend([field.as_deref().ok_or_else(missing)?, value]);
        Ok(())
    }
}

pub const DEL: Command = Command {
    name: "ft.del",
    summary: "Deletes the key of a document.",
    arity: -3,
    flags: flag::WRITE,
    keys: &[KeySpec::one(2, key::RM | key::DELETE)],
    args: &[INDEX, KEY, Arg::word("dd", "DD").optional()],
    deprecated: replaced_by("`DEL`"),
    run: Handler::Keys(|cx| {
        if cx.args.len() != 3 + usize::from(cx.is_word(3, "DD")) {
            return Err(Error::Syntax);
        }
        schema(cx, UNKNOWN_INDEX)?;
        let was_there = remove(cx, cx.args[2]);
        cx.out.int(was_there.into());
        Ok(())
    }),
    ..SEARCH
};
fn remove(cx: &mut Cx, key: &[u8]) -> bool {
    let was_there = cx.keys.delete(key);
    if was_there {
        cx.replay(&[b"DEL".as_slice(), key]);
    }
    was_there
}

pub const GET: Command = Command {
    name: "ft.get",
    summary: "Returns the fields of a document.",
    complexity: "O(N) where N is the number of fields.",
    arity: 3,
    flags: flag::READONLY,
    keys: &[KeySpec::one(2, key::RO | key::ACCESS)],
    args: &[INDEX, KEY],
    deprecated: replaced_by("`HGETALL`"),
    run: Handler::Keys(reply_documents),
    ..SEARCH
};
pub const MGET: Command = Command {
    name: "ft.mget",
    summary: "Returns the fields of several documents.",
    arity: -3,
    keys: &[KeySpec::range(2, -1, 1, key::RO | key::ACCESS)],
    args: &[INDEX, KEY.multiple()],
    run: Handler::Keys(|cx| {
        cx.out.array(cx.args.len() - 2);
        reply_documents(cx)
    }),
    ..GET
};
fn reply_documents(cx: &mut Cx) -> Result<(), Error> {
    let (schema, at_ms) = (schema(cx, UNKNOWN_INDEX)?, cx.keys.fields_at());
    let (budget, mut repeats) = (cx.keys.budget(), Repeats::new(cx.keys));
    for key in &cx.args[2..] {
        let Some(hash) = cx.keys.read_as::<Hash>(key)?.filter(|_| schema.covers(key)) else {
            cx.out.null();
            continue;
        };
        budget.spend(FIELD_NS * hash.len())?;
        let live = hash.live(at_ms);
        let shown = || live.iter().filter(|(name, _)| schema.hidden_fields().all(|hidden| hidden != name));
        cx.out.array(2 * shown().count());
        for text in shown().flat_map(|(name, value)| [name, value]) {
            repeats.note(text).map(|()| cx.out.bulk(text))?;
        }
    }
    Ok(())
}

/// The rights to the key are enough: these commands show nothing else of the index.
fn schema(cx: &Cx, missing: Error) -> Result<Arc<Schema>, Error> {
    Ok(cx
        .keys
        .engine
        .search
        .find(cx.args[1], cx.keys.now_ms)
        .ok_or_else(|| super::index_not_found(cx.args[1], missing))?
        .schema())
}

pub static COMMANDS: &[Command] = &[ADD, DEL, GET, MGET];
