//! XINFO: what is known of a stream, its groups and their consumers. Maps in RESP3.

use super::{BASE, no_group_of_key, reply_entries, reply_entry, reply_id, wrong_subcommand};
use crate::Error;
use crate::commands::collection::held;
use crate::execute::command_context::Cx;
use crate::keys::SizeLimit;
use crate::spec::{Arg, Command, Handler, KeySpec, flag, key};
use proto::resp::{Fields, Reply};
use storage::value::stream::{Consumer, Group, Log};
use storage::{Stream, StreamId};

pub const XINFO: Command = Command {
    name: "xinfo",
    summary: "Groups the commands that describe streams, their groups and consumers.",
    complexity: "Each subcommand has its own.",
    arity: -2,
    subcommands: &[CONSUMERS, GROUPS, HELP, STREAM],
    ..BASE
};

const CONSUMERS: Command = Command {
    name: "consumers",
    summary: "Describes each consumer that a group has.",
    arity: 4,
    flags: flag::READONLY,
    keys: &[KeySpec::one(2, key::RO | key::ACCESS)],
    args: &[Arg::key("key", 0), Arg::string("groupname")],
    tips: &["nondeterministic_output"],
    run: Handler::Keys(consumers),
    ..BASE
};
const GROUPS: Command = Command {
    name: "groups",
    summary: "Describes each group that reads a stream.",
    arity: 3,
    flags: flag::READONLY,
    keys: &[KeySpec::one(2, key::RO | key::ACCESS)],
    args: &[Arg::key("key", 0)],
    history: &[("7.0.0", "The reply has `entries-read` and `lag`.")],
    run: Handler::Keys(groups),
    ..BASE
};
const STREAM: Command = Command {
    name: "stream",
    summary: "Returns what is known of a stream.",
    arity: -3,
    flags: flag::READONLY,
    keys: &[KeySpec::one(2, key::RO | key::ACCESS)],
    args: &[
        Arg::key("key", 0),
        Arg::block("full", &[Arg::integer("count").token("COUNT").optional()]).token("FULL").optional(),
    ],
    history: &[
        ("6.0.0", "Takes `FULL`."),
        (
            "7.0.0",
            "The reply counts added and read entries, and has the lag, the first id and the highest deleted one.",
        ),
    ],
    run: Handler::Keys(stream),
    ..BASE
};
const HELP: Command = Command {
    name: "help",
    summary: "Lists the subcommands, each with its syntax and what it does.",
    arity: 2,
    flags: flag::LOADING | flag::STALE,
    run: Handler::Keys(|cx| {
        let lines = [
            "XINFO <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
            "CONSUMERS <key> <groupname>",
            "    Describes each consumer that the group has.",
            "GROUPS <key>",
            "    Describes each group that reads the stream.",
            "STREAM <key> [FULL [COUNT <count>]",
            "    Describes the stream. FULL adds entries, groups and consumers.",
            "HELP",
            "    Lists the subcommands, each with its syntax and what it does.",
        ];
        cx.out.array(lines.len());
        lines.iter().for_each(|l| cx.out.simple(l));
        Ok(())
    }),
    ..BASE
};

fn consumers(cx: &mut Cx) -> Result<(), Error> {
    let (key, group, now_ms) = (cx.args[2], cx.args[3], cx.keys.now_ms);
    let stream = cx.keys.read_as::<Stream>(key)?.ok_or(Error::NoSuchKey)?;
    let group = stream.group(group).ok_or_else(|| no_group_of_key(key, group))?;
    let out = &mut *cx.out;
    out.array(group.consumers_len());
    for consumer in group.consumers() {
        let since = |at_ms: i64| now_ms.saturating_sub(at_ms).max(0);
        out.fields(|f| {
            f.text("name", consumer.name());
            f.int("pending", consumer.pending_len() as i64);
            f.int("idle", since(consumer.seen_ms));
            // Redis 7.2: since it was given an entry; -1: it never was.
            f.int("inactive", if consumer.active_ms < 0 { -1 } else { since(consumer.active_ms) });
        });
    }
    Ok(())
}

fn groups(cx: &mut Cx) -> Result<(), Error> {
    let stream = cx.keys.read_as::<Stream>(cx.args[2])?.ok_or(Error::NoSuchKey)?;
    let out = &mut *cx.out;
    out.array(stream.groups_len());
    for (group_name, group) in stream.groups() {
        out.fields(|f| {
            f.text("name", group_name);
            f.int("consumers", group.consumers_len() as i64);
            f.int("pending", group.pending_len() as i64);
            reply_id(f.field("last-delivered-id"), group.last_id);
            f.int_or_null("entries-read", group.entries_read);
            f.int_or_null("lag", group.lag(&stream.log));
        });
    }
    Ok(())
}

fn stream(cx: &mut Cx) -> Result<(), Error> {
    // Redis looks for the key before it looks at the options.
    held::<Stream>(cx.keys, cx.args[2])?.ok_or(Error::NoSuchKey)?;
    let (full, limit) = (parse_full(cx)?, cx.keys.size_limit);
    let stream = cx.keys.read_as::<Stream>(cx.args[2])?.ok_or(Error::NoSuchKey)?;
    let (out, log) = (&mut *cx.out, &stream.log);
    let producers = stream.producers.as_deref();
    out.fields(|f| {
        f.int("length", log.len() as i64);
        // Blocks, and the nodes that a radix tree of them has at least.
        f.int("radix-tree-keys", log.blocks_len() as i64);
        f.int("radix-tree-nodes", log.blocks_len() as i64 + 1);
        reply_id(f.field("last-generated-id"), log.last_id);
        reply_id(f.field("max-deleted-entry-id"), log.max_deleted_id);
        f.int("entries-added", log.entries_added as i64);
        reply_id(f.field("recorded-first-entry-id"), log.first_id());
        // Redis 8.6 has these fields for every stream.
        if let Some(producers) = producers {
            f.int("idmp-duration", producers.duration_s.into());
            f.int("idmp-maxsize", producers.names_max as i64);
            f.int("pids-tracked", producers.len() as i64);
            f.int("iids-tracked", producers.names_len() as i64);
            f.int("iids-added", producers.added as i64);
            f.int("iids-duplicates", producers.duplicates as i64);
        }
        match full {
            None => ends(f, stream),
            Some(count) => everything(f, stream, count, limit)?,
        }
        Ok(())
    })
}

/// The number of COUNT, where FULL is asked for: 0 for all.
fn parse_full(cx: &Cx) -> Result<Option<usize>, Error> {
    const COUNT_DEFAULT: usize = 10;
    match cx.args.len() {
        3 => Ok(None),
        4 if cx.is_word(3, "FULL") => Ok(Some(COUNT_DEFAULT)),
        6 if cx.is_word(3, "FULL") && cx.is_word(4, "COUNT") => {
            Ok(Some(usize::try_from(cx.int(5)?).unwrap_or(COUNT_DEFAULT)))
        }
        _ => Err(wrong_subcommand(cx)),
    }
}

fn ends(f: &mut Fields, stream: &Stream) {
    let log = &stream.log;
    f.int("groups", stream.groups_len() as i64);
    for (field, entry) in [
        ("first-entry", log.range(StreamId::MIN, StreamId::MAX).next()),
        ("last-entry", log.range_rev(StreamId::MIN, StreamId::MAX).next()),
    ] {
        let out = f.field(field);
        match entry {
            Some(entry) => reply_entry(out, entry),
            None => out.null(),
        }
    }
}

fn everything(f: &mut Fields, stream: &Stream, count: usize, limit: SizeLimit) -> Result<(), Error> {
    let out = f.field("entries");
    reply_entries(out, stream.log.range(StreamId::MIN, StreamId::MAX), count, limit)?;
    let out = f.field("groups");
    out.array(stream.groups_len());
    for (group_name, group) in stream.groups() {
        full_group(out, group_name, group, &stream.log, count);
    }
    Ok(())
}

fn full_group(out: &mut Reply, group_name: &[u8], group: &Group, log: &Log, count: usize) {
    let shown = if count == 0 { usize::MAX } else { count };
    let released = group.released().len();
    out.fields(|f| {
        f.text("name", group_name);
        reply_id(f.field("last-delivered-id"), group.last_id);
        f.int_or_null("entries-read", group.entries_read);
        f.int_or_null("lag", group.lag(log));
        f.int("pel-count", group.pending_len() as i64);
        // Redis 8.8 has this field for every group.
        if released > 0 {
            f.int("nacked-count", released as i64);
        }
        let out = f.field("pending");
        out.array(group.pending_len().min(shown));
        for (id, pending) in group.pending_from(StreamId::MIN).take(shown) {
            out.array(4);
            reply_id(out, id);
            out.bulk(group.owner_name(pending));
            out.int(pending.delivered_ms);
            out.int(pending.deliveries as i64);
        }
        let out = f.field("consumers");
        out.array(group.consumers_len());
        group.consumers().for_each(|consumer| full_consumer(out, group, consumer, shown));
    });
}

fn full_consumer(out: &mut Reply, group: &Group, consumer: &Consumer, shown: usize) {
    out.fields(|f| {
        f.text("name", consumer.name());
        f.int("seen-time", consumer.seen_ms);
        f.int("active-time", consumer.active_ms);
        f.int("pel-count", consumer.pending_len() as i64);
        let out = f.field("pending");
        out.array(consumer.pending_len().min(shown));
        for id in consumer.pending_from(StreamId::MIN).take(shown) {
            let pending = group.pending(id).expect("a consumer's entry is its group's");
            out.array(3);
            reply_id(out, id);
            out.int(pending.delivered_ms);
            out.int(pending.deliveries as i64);
        }
    });
}

pub static COMMANDS: &[Command] = &[XINFO];

#[cfg(test)]
mod tests {
    use crate::testing::{Runner, run};

    #[test]
    fn a_streams_numbers() {
        assert_eq!(
            run(&["XADD s 1 f v", "XADD s 2 f v", "XDEL s 1", "XINFO STREAM s"]),
            "*20\r\n$6\r\nlength\r\n:1\r\n$15\r\nradix-tree-keys\r\n:1\r\n$16\r\nradix-tree-nodes\r\n:2\r\n\
             $17\r\nlast-generated-id\r\n$3\r\n2-0\r\n$20\r\nmax-deleted-entry-id\r\n$3\r\n1-0\r\n\
             $13\r\nentries-added\r\n:2\r\n$23\r\nrecorded-first-entry-id\r\n$3\r\n2-0\r\n$6\r\ngroups\r\n:0\r\n\
             $11\r\nfirst-entry\r\n*2\r\n$3\r\n2-0\r\n*2\r\n$1\r\nf\r\n$1\r\nv\r\n\
             $10\r\nlast-entry\r\n*2\r\n$3\r\n2-0\r\n*2\r\n$1\r\nf\r\n$1\r\nv\r\n"
        );
        assert_eq!(run(&["XINFO STREAM s"]), "-ERR no such key\r\n");
        assert!(run(&["SET s v", "XINFO STREAM s X"]).starts_with("-WRONGTYPE "));
        assert_eq!(
            run(&["XADD s 1 f v", "XINFO STREAM s FULL COUNT"]),
            "-ERR unknown subcommand or wrong number of arguments for 'STREAM'. Try XINFO HELP.\r\n"
        );
    }

    #[test]
    fn groups_and_consumers() {
        let mut r = Runner::default();
        r.all(&["XADD s 1 f v", "XADD s 2 f v", "XGROUP CREATE s g 0", "XGROUP CREATE s h 1"]);
        r.run("XREADGROUP GROUP g c COUNT 1 STREAMS s >");
        r.now_ms += 7;
        assert_eq!(
            r.run("XINFO GROUPS s"),
            "*2\r\n*12\r\n$4\r\nname\r\n$1\r\ng\r\n$9\r\nconsumers\r\n:1\r\n$7\r\npending\r\n:1\r\n\
             $17\r\nlast-delivered-id\r\n$3\r\n1-0\r\n$12\r\nentries-read\r\n:1\r\n$3\r\nlag\r\n:1\r\n\
             *12\r\n$4\r\nname\r\n$1\r\nh\r\n$9\r\nconsumers\r\n:0\r\n$7\r\npending\r\n:0\r\n\
             $17\r\nlast-delivered-id\r\n$3\r\n1-0\r\n$12\r\nentries-read\r\n$-1\r\n$3\r\nlag\r\n:1\r\n"
        );
        assert_eq!(
            r.run("XINFO CONSUMERS s g"),
            "*1\r\n*8\r\n$4\r\nname\r\n$1\r\nc\r\n$7\r\npending\r\n:1\r\n$4\r\nidle\r\n:7\r\n$8\r\ninactive\r\n:7\r\n"
        );
        assert_eq!(r.run("XINFO CONSUMERS s x"), "-NOGROUP No such consumer group 'x' for key name 's'\r\n");
        r.session.is_resp3 = true;
        assert!(r.run("XINFO STREAM s FULL").starts_with("%9\r\n$6\r\nlength\r\n:2\r\n"));
        assert!(r.run("XINFO GROUPS s").starts_with("*2\r\n%6\r\n"));
    }
}
