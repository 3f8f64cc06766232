//! Words beside documents: FT.SYNUPDATE, FT.SYNDUMP, FT.DICTADD, FT.DICTDEL, FT.DICTDUMP and FT.SPELLCHECK.

use super::documents::KeyDocuments;
use super::part::Part;
use super::{BASE, CHANGE, INDEX, QUERY, SCATTERED, UNKNOWN, UNKNOWN_INDEX, check, check_change, find};
use crate::Error;
use crate::execute::command_context::Cx;
use crate::spec::{Arg, Command, Handler, flag};
use search::Catalogue;
use search::spelling::Checked;

const WORD: Arg = Arg::string("term").multiple();
const DICTIONARY: Arg = Arg::string("dict");

pub const SYNUPDATE: Command = Command {
    name: "ft.synupdate",
    summary: "Adds words to a group of synonyms.",
    arity: -4,
    flags: CHANGE.flags | flag::DENYOOM,
    args: &[
        INDEX,
        Arg::string("synonym_group_id"),
        Arg::word("skipinitialscan", "SKIPINITIALSCAN").optional(),
        WORD,
    ],
    run: Handler::Keys(|cx| {
        check_change(cx)?;
        let name = cx.args[1];
        let index = find(cx, name, || UNKNOWN)?;
        let from = 3 + cx.is_word(3, "SKIPINITIALSCAN") as usize;
        cx.keys.budget().expect_bytes(Catalogue::synonym_bytes(cx.args[2], &cx.args[from..]))?;
        cx.keys.engine.search.add_synonyms(&index, cx.args[2], &cx.args[from..]);
        cx.keys.effects.dirty += 1;
        cx.out.ok();
        Ok(())
    }),
    ..CHANGE
};

pub const SYNDUMP: Command = Command {
    name: "ft.syndump",
    summary: "Returns words with the groups of synonyms that they belong to.",
    arity: 2,
    args: &[INDEX],
    run: Handler::Keys(|cx| {
        let name = cx.args[1];
        let synonyms = find(cx, name, || UNKNOWN)?.synonyms();
        cx.out.map(synonyms.len());
        for (word, groups) in synonyms.iter() {
            cx.out.bulk(word);
            cx.out.array(groups.len());
            groups.iter().for_each(|group| cx.out.bulk(group));
        }
        Ok(())
    }),
    ..BASE
};

pub const DICTADD: Command = Command {
    name: "ft.dictadd",
    summary: "Adds words to a dictionary.",
    arity: -3,
    flags: CHANGE.flags | flag::DENYOOM,
    args: &[DICTIONARY, WORD],
    run: Handler::Keys(|cx| {
        check_change(cx)?;
        let added = cx.keys.engine.search.add_words(cx.args[1], &cx.args[2..]);
        answer_count(cx, added)
    }),
    ..CHANGE
};
pub const DICTDEL: Command = Command {
    name: "ft.dictdel",
    summary: "Removes words from a dictionary.",
    flags: CHANGE.flags,
    run: Handler::Keys(|cx| {
        check_change(cx)?;
        let removed = cx.keys.engine.search.remove_words(cx.args[1], &cx.args[2..]);
        answer_count(cx, removed)
    }),
    ..DICTADD
};
fn answer_count(cx: &mut Cx, count: usize) -> Result<(), Error> {
    cx.keys.effects.dirty += count as u64;
    cx.out.int(count as i64);
    Ok(())
}

pub const DICTDUMP: Command = Command {
    name: "ft.dictdump",
    summary: "Returns the words of a dictionary.",
    arity: 2,
    args: &[DICTIONARY],
    run: Handler::Keys(|cx| {
        check(cx)?;
        let words = cx.keys.engine.search.dictionary(cx.args[1]).unwrap_or_default();
        cx.out.set(words.len());
        words.iter().for_each(|word| cx.out.bulk(word));
        Ok(())
    }),
    ..BASE
};

pub const SPELLCHECK: Command = Command {
    name: "ft.spellcheck",
    summary: "Returns words of a query that no document has, with what may have been meant.",
    complexity: "O(N) where N is the number of words of the index.",
    arity: -3,
    args: &[INDEX, QUERY, Arg::string("option").optional().multiple()],
    run: Handler::Keys(|cx| {
        let part = Part::begin(cx)?;
        let name = cx.args[1];
        let index = find(cx, name, || UNKNOWN_INDEX)?;
        // Words of dictionaries may be among the answers.
        if (3..cx.args.len()).any(|at| cx.is_word(at, "TERMS")) {
            check(cx)?;
        }
        let (catalogue, args) = (&cx.keys.engine.search, &cx.args[2..]);
        let checked = KeyDocuments::new(cx.keys, index.clone())
            .run(0, |documents| Checked::of_with(catalogue, &index, args, documents))?;
        if let Some(part) = part {
            return part.answer(cx, |out| checked.write(out));
        }
        checked.reply(cx.out);
        Ok(())
    }),
    ..SCATTERED
};

pub static COMMANDS: &[Command] = &[SYNUPDATE, SYNDUMP, DICTADD, DICTDEL, DICTDUMP, SPELLCHECK];
