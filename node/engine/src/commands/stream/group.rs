//! Consumer groups: XGROUP, and acknowledgements (XACK, XACKDEL).

use super::delete::{Deletion, Fate, IDS, REFERENCES, delete_entry, reply_fates, said_deleted};
use super::removal::Removal;
use super::{BASE, group_changed, no_group_of_key, parse_id, parse_id_or_edge, parse_ids, wrong_subcommand};
use crate::Error;
use crate::commands::collection::held;
use crate::execute::command_context::Cx;
use crate::regions::StreamNotes;
use crate::settings::notify;
use crate::spec::{Arg, Command, Handler, KeySpec, flag, key};
use storage::value::stream::Group;
use storage::{Stream, StreamId};

pub const XGROUP: Command = Command {
    name: "xgroup",
    summary: "Groups the commands that change consumer groups.",
    complexity: "Each subcommand has its own.",
    arity: -2,
    subcommands: &[CREATE, CREATECONSUMER, DELCONSUMER, DESTROY, HELP, SETID],
    ..BASE
};

const ID: Arg = Arg::one_of("id", &[Arg::string("id"), Arg::word("new_id", "$")]);
const ENTRIESREAD: Arg = Arg::integer("entries_read").token("ENTRIESREAD").optional();

const CREATE: Command = Command {
    name: "create",
    summary: "Gives a stream a consumer group that reads what follows an id.",
    arity: -5,
    flags: flag::WRITE | flag::DENYOOM,
    keys: &[KeySpec::one(2, key::RW | key::INSERT)],
    args: &[
        Arg::key("key", 0),
        Arg::string("groupname"),
        ID,
        Arg::word("mkstream", "MKSTREAM").optional(),
        ENTRIESREAD,
    ],
    history: &[("7.0.0", "Takes `ENTRIESREAD`.")],
    run: Handler::Keys(create),
    ..BASE
};
const SETID: Command = Command {
    name: "setid",
    summary: "Sets how far a consumer group has read.",
    arity: -5,
    flags: flag::WRITE,
    keys: &[KeySpec::one(2, key::RW | key::UPDATE)],
    args: &[Arg::key("key", 0), Arg::string("groupname"), ID, ENTRIESREAD],
    history: &[("7.0.0", "Takes `ENTRIESREAD`.")],
    run: Handler::Keys(setid),
    ..BASE
};
const DESTROY: Command = Command {
    name: "destroy",
    summary: "Deletes a group with its consumers and pending entries.",
    complexity: "O(N) for a group with N pending entries",
    arity: 4,
    flags: flag::WRITE,
    keys: &[KeySpec::one(2, key::RW | key::DELETE)],
    args: &[Arg::key("key", 0), Arg::string("groupname")],
    run: Handler::Keys(destroy),
    ..BASE
};
const CREATECONSUMER: Command = Command {
    name: "createconsumer",
    summary: "Adds a consumer to a group before it has read anything.",
    since: "6.2.0",
    arity: 5,
    flags: flag::WRITE | flag::DENYOOM,
    keys: &[KeySpec::one(2, key::RW | key::INSERT)],
    args: &[Arg::key("key", 0), Arg::string("groupname"), Arg::string("consumername")],
    run: Handler::Keys(createconsumer),
    ..BASE
};
const DELCONSUMER: Command = Command {
    name: "delconsumer",
    summary: "Takes a consumer out of a group, with its pending entries.",
    arity: 5,
    flags: flag::WRITE,
    keys: &[KeySpec::one(2, key::RW | key::DELETE)],
    args: &[Arg::key("key", 0), Arg::string("groupname"), Arg::string("consumername")],
    run: Handler::Keys(delconsumer),
    ..BASE
};
const HELP: Command = Command {
    name: "help",
    summary: "Lists the subcommands, each with its syntax and what it does.",
    arity: 2,
    flags: flag::LOADING | flag::STALE,
    run: Handler::Keys(|cx| {
        let lines = [
            "XGROUP <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
            "CREATE <key> <groupname> <id|$> [option]",
            "    Gives the stream a group that reads what follows the id. It takes:",
            "    * MKSTREAM",
            "      A missing key becomes a stream without entries.",
            "    * ENTRIESREAD entries_read",
            "      How many entries count as read, from which the lag follows.",
            "CREATECONSUMER <key> <groupname> <consumer>",
            "    Adds a consumer to the group before it has read anything.",
            "DELCONSUMER <key> <groupname> <consumer>",
            "    Takes a consumer out of the group, with its pending entries.",
            "DESTROY <key> <groupname>",
            "    Deletes the group with its consumers and pending entries.",
            "SETID <key> <groupname> <id|$> [ENTRIESREAD entries_read]",
            "    Makes the group go on reading after the id.",
            "HELP",
            "    Lists the subcommands, each with its syntax and what it does.",
        ];
        cx.out.array(lines.len());
        lines.iter().for_each(|l| cx.out.simple(l));
        Ok(())
    }),
    ..BASE
};

/// The options of CREATE and SETID.
#[derive(Default)]
struct Options {
    is_mkstream: bool,
    entries_read: Option<i64>,
}

impl Options {
    fn parse(cx: &Cx, is_create: bool) -> Result<Options, Error> {
        let mut o = Options::default();
        let mut i = 5;
        while i < cx.args.len() {
            if is_create && cx.is_word(i, "MKSTREAM") {
                o.is_mkstream = true;
                i += 1;
            } else if cx.is_word(i, "ENTRIESREAD") && i + 1 < cx.args.len() {
                let read = cx.int(i + 1)?;
                if read < -1 {
                    return Err(Error::text("ERR value for ENTRIESREAD must be positive or -1"));
                }
                o.entries_read = (read >= 0).then_some(read);
                i += 2;
            } else {
                return Err(wrong_subcommand(cx));
            }
        }
        Ok(o)
    }
}

/// The stream of a subcommand, which must be there.
fn stream_of<'k>(cx: &'k mut Cx) -> Result<&'k Stream, Error> {
    held::<Stream>(cx.keys, cx.args[2])?.ok_or(Error::text(
        "ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to use the MKSTREAM option to create an empty stream automatically.",
    ))
}

/// Stream and group must be there.
fn need_group(cx: &mut Cx) -> Result<(), Error> {
    let (key, group) = (cx.args[2], cx.args[3]);
    stream_of(cx)?.group(group).map(|_| ()).ok_or_else(|| no_group_of_key(key, group))
}

fn create(cx: &mut Cx) -> Result<(), Error> {
    let options = Options::parse(cx, true)?;
    let (key, name) = (cx.args[2], cx.args[3]);
    let is_there = if options.is_mkstream {
        held::<Stream>(cx.keys, key)?.is_some()
    } else {
        stream_of(cx)?;
        true
    };
    const ARGS_MAX: usize = 8; // as Redis: each option once
    if cx.args.len() > ARGS_MAX {
        return Err(wrong_subcommand(cx));
    }
    let id = if cx.args[4] == b"$" { None } else { Some(parse_id(cx.args[4], 0)?) };
    let notes = StreamNotes::of_group(cx.keys, key, name)?;
    let is_added = cx.keys.update_or_new(key, |stream: &mut Stream| {
        let group = Group::new(id.unwrap_or(stream.log.last_id), options.entries_read);
        stream.add_group(name, group)
    })?;
    if !is_added {
        return Err(Error::text("BUSYGROUP Consumer Group name already exists"));
    }
    if let Some(notes) = notes {
        notes.end_with_new_position(cx.keys, name, id.is_none());
    }
    if is_there {
        group_changed(cx.keys, key, "xgroup-create");
    } else {
        cx.keys.changed(key, notify::STREAM, "xgroup-create");
    }
    cx.out.ok();
    Ok(())
}

fn setid(cx: &mut Cx) -> Result<(), Error> {
    let options = Options::parse(cx, false)?;
    need_group(cx)?;
    if !matches!(cx.args.len(), 5 | 7) {
        return Err(wrong_subcommand(cx));
    }
    let (key, name) = (cx.args[2], cx.args[3]);
    let id = if cx.args[4] == b"$" { None } else { Some(parse_id_or_edge(cx.args[4], 0)?) };
    let notes = StreamNotes::of_group(cx.keys, key, name)?;
    cx.keys.update(key, |stream: &mut Stream| {
        stream.with_group(name, |log, group| {
            group.last_id = id.unwrap_or(log.last_id);
            group.entries_read = options.entries_read;
        })
    })?;
    if let Some(notes) = notes {
        notes.end_with_new_position(cx.keys, name, id.is_none());
    }
    group_changed(cx.keys, key, "xgroup-setid");
    cx.out.ok();
    Ok(())
}

fn destroy(cx: &mut Cx) -> Result<(), Error> {
    const FREED_HERE_MAX: usize = 64 * 1024; // bytes, as for values
    stream_of(cx)?;
    let (key, name) = (cx.args[2], cx.args[3]);
    let notes = StreamNotes::of_group(cx.keys, key, name)?;
    let group = cx.keys.update(key, |stream: &mut Stream| stream.remove_group(name))?.flatten();
    cx.out.int(group.is_some() as i64);
    let Some(group) = group else { return Ok(()) };
    if let Some(mut notes) = notes {
        notes.destroyed(name, &group);
        notes.end(cx.keys);
    }
    if group.heap_bytes() > FREED_HERE_MAX {
        cx.keys.effects.garbage.push(Box::new(group));
    }
    group_changed(cx.keys, key, "xgroup-destroy");
    // Who waits for the group is told.
    cx.keys.touched(key);
    Ok(())
}

fn createconsumer(cx: &mut Cx) -> Result<(), Error> {
    need_group(cx)?;
    let (key, name, consumer, now_ms) = (cx.args[2], cx.args[3], cx.args[4], cx.keys.now_ms);
    let notes = StreamNotes::of_entries(cx.keys, key)?;
    let created = cx.keys.update(key, |stream: &mut Stream| {
        stream.with_group(name, |_, group| group.add_consumer(consumer, now_ms).is_some())
    })?;
    let is_created = created.flatten() == Some(true);
    if is_created {
        if let Some(mut notes) = notes {
            notes.consumer(name, consumer);
            notes.end(cx.keys);
        }
        group_changed(cx.keys, key, "xgroup-createconsumer");
    }
    cx.out.int(is_created as i64);
    Ok(())
}

fn delconsumer(cx: &mut Cx) -> Result<(), Error> {
    need_group(cx)?;
    let (key, name, consumer) = (cx.args[2], cx.args[3], cx.args[4]);
    let mut notes = StreamNotes::of_entries(cx.keys, key)?;
    let removed = cx.keys.update(key, |stream: &mut Stream| {
        stream.with_group(name, |_, group| {
            if let Some(notes) = &mut notes {
                notes.pending(name, group.by_id(group.find(consumer)?).pending_from(StreamId::MIN));
                notes.consumer(name, consumer);
            }
            group.remove_consumer(consumer)
        })
    })?;
    let pending = removed.flatten().flatten();
    if pending.is_some() {
        notes.into_iter().for_each(|notes| notes.end(cx.keys));
        group_changed(cx.keys, key, "xgroup-delconsumer");
    }
    cx.out.int(pending.unwrap_or(0) as i64);
    Ok(())
}

pub const XACK: Command = Command {
    name: "xack",
    summary: "Says that a consumer group is done with entries, and returns how many were pending.",
    complexity: "O(N) for N named ids",
    arity: -4,
    flags: flag::WRITE | flag::FAST,
    keys: &[KeySpec::one(1, key::RW | key::UPDATE)],
    args: &[Arg::key("key", 0), Arg::string("group"), Arg::string("id").multiple()],
    run: Handler::Keys(xack),
    ..BASE
};
pub(super) fn xack(cx: &mut Cx) -> Result<(), Error> {
    let (key, name) = (cx.args[1], cx.args[2]);
    if !has_group(cx, key, name)? {
        cx.out.int(0);
        return Ok(());
    }
    let mut ids = parse_ids(cx, 3)?;
    let notes = StreamNotes::of_entries(cx.keys, key)?;
    cx.keys.update(key, |stream: &mut Stream| {
        stream.with_group(name, |_, group| ids.retain(|id| group.acknowledge(*id)))
    })?;
    let acknowledged = ids.len();
    if let Some(mut notes) = notes.filter(|_| acknowledged > 0) {
        notes.pending(name, ids);
        notes.end(cx.keys);
    }
    // Redis: no event, and no matter for WATCH.
    cx.keys.changed_quietly(key, acknowledged as u64);
    cx.out.int(acknowledged as i64);
    Ok(())
}

fn has_group(cx: &mut Cx, key: &[u8], name: &[u8]) -> Result<bool, Error> {
    Ok(cx.keys.read_as::<Stream>(key)?.is_some_and(|stream| stream.group(name).is_some()))
}

pub const XACKDEL: Command = Command {
    name: "xackdel",
    summary: "Acknowledges entries and removes them from the stream, with a choice of what becomes of other references.",
    since: "8.2.0",
    complexity: "O(N) for N named ids",
    arity: -6,
    flags: flag::WRITE | flag::FAST,
    keys: &[KeySpec::one(1, key::RW | key::UPDATE | key::DELETE)],
    args: &[Arg::key("key", 0), Arg::string("group"), REFERENCES, IDS],
    run: Handler::Keys(xackdel),
    ..BASE
};
fn xackdel(cx: &mut Cx) -> Result<(), Error> {
    let (key, name) = (cx.args[1], cx.args[2]);
    let is_there = has_group(cx, key, name)?;
    let deletion = Deletion::parse(cx, 3)?;
    if !is_there {
        reply_fates(cx, &vec![Fate::NotThere; deletion.texts.len()]);
        return Ok(());
    }
    let ids = deletion.ids()?;
    let (mut deleted, mut removal) = (0, Removal::default());
    let notes = StreamNotes::of_removal(cx.keys, key, deletion.references)?;
    let fates = cx.keys.update(key, |stream: &mut Stream| {
        let read = notes.as_ref().map(|notes| notes.read_by_all(stream));
        let mut each = |id: &StreamId| {
            if !removal.acknowledge(stream, name, *id) {
                return Fate::NotThere;
            }
            let (fate, was_there) =
                delete_entry(stream, *id, deletion.references, read.as_ref(), &mut removal);
            deleted += was_there as usize;
            fate
        };
        ids.iter().map(&mut each).collect::<Vec<Fate>>()
    })?;
    let fates = fates.expect("the stream is there");
    said_deleted(cx.keys, key, deleted);
    let acknowledged = fates.iter().filter(|fate| **fate != Fate::NotThere).count();
    cx.keys.changed_quietly(key, acknowledged as u64);
    removal.tell(cx.keys, notes.filter(|_| acknowledged > 0));
    cx.replay_nothing();
    removal.replay(cx);
    reply_fates(cx, &fates);
    Ok(())
}

pub static COMMANDS: &[Command] = &[XGROUP, XACK, XACKDEL];

#[cfg(test)]
mod tests {
    use crate::testing::{Runner, run};

    #[test]
    fn groups_come_and_go() {
        let mut r = Runner::default();
        assert_eq!(
            r.run("XGROUP CREATE s g $"),
            "-ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to use the MKSTREAM option to create an empty stream automatically.\r\n"
        );
        assert_eq!(r.run("XGROUP CREATE s g $ MKSTREAM ENTRIESREAD 3"), "+OK\r\n");
        assert_eq!(r.run("XGROUP CREATE s g $"), "-BUSYGROUP Consumer Group name already exists\r\n");
        assert_eq!(r.run("XGROUP CREATECONSUMER s g c"), ":1\r\n");
        assert_eq!(r.run("XGROUP CREATECONSUMER s g c"), ":0\r\n");
        assert_eq!(r.run("XGROUP DELCONSUMER s g d"), ":0\r\n");
        assert_eq!(
            r.run("XGROUP DELCONSUMER s x d"),
            "-NOGROUP No such consumer group 'x' for key name 's'\r\n"
        );
        assert_eq!(r.run("XGROUP SETID s g 5-5 ENTRIESREAD 2"), "+OK\r\n");
        assert_eq!(r.run("XGROUP DESTROY s g"), ":1\r\n");
        assert_eq!(r.run("XGROUP DESTROY s g"), ":0\r\n");
        assert_eq!(
            r.replayed(),
            [
                "XGROUP CREATE s g $ MKSTREAM ENTRIESREAD 3",
                "XGROUP CREATECONSUMER s g c",
                "XGROUP SETID s g 5-5 ENTRIESREAD 2",
                "XGROUP DESTROY s g"
            ]
        );
    }

    #[test]
    fn options_of_groups() {
        let wrong = "-ERR unknown subcommand or wrong number of arguments for 'CREATE'. Try XGROUP HELP.\r\n";
        assert_eq!(run(&["XADD s 1 f v", "XGROUP CREATE s g $ X"]), wrong);
        assert_eq!(run(&["XADD s 1 f v", "XGROUP CREATE s g $ ENTRIESREAD"]), wrong);
        assert_eq!(
            run(&["XADD s 1 f v", "XGROUP CREATE s g $ ENTRIESREAD -2"]),
            "-ERR value for ENTRIESREAD must be positive or -1\r\n"
        );
        assert_eq!(
            run(&["XADD s 1 f v", "XGROUP CREATE s g x"]),
            "-ERR Invalid stream ID specified as stream command argument\r\n"
        );
    }

    #[test]
    fn acknowledged_entries_are_no_longer_pending() {
        let lines =
            ["XADD s 1 f v", "XADD s 2 f v", "XGROUP CREATE s g 0", "XREADGROUP GROUP g c STREAMS s >"];
        let mut r = Runner::default();
        r.all(&lines);
        r.replayed();
        assert_eq!(r.run("XACK s g 1 1 7"), ":1\r\n");
        assert_eq!(r.run("XACK s g 1"), ":0\r\n");
        assert_eq!(r.run("XACK s x 1"), ":0\r\n");
        assert_eq!(r.run("XACK s g x"), "-ERR Invalid stream ID specified as stream command argument\r\n");
        assert_eq!(r.run("XGROUP DELCONSUMER s g c"), ":1\r\n");
        assert_eq!(r.replayed(), ["XACK s g 1 1 7", "XGROUP DELCONSUMER s g c"]);
    }
}
