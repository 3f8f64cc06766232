//! Channels: SUBSCRIBE and its kin, PUBLISH, PUBSUB.

use crate::client::pubsub::{Receiver, Space};
use crate::cluster::messages::state::Outbox;
use crate::env::Env;
use crate::worker::host::{Functions, HostCx};
use engine::execute::exec_context::PublishedBy;
use engine::spec::{Arg, Channels, Command, Group, Handler, KeySpec, acl, channel, flag, key};
use engine::text::glob;
use engine::{Error, HostOutcome};

type Outcome = Result<HostOutcome, Error>;

const BASE: Command = Command {
    group: Group::PubSub,
    since: "2.0.0",
    complexity: "O(N) where N is the number of channels.",
    arity: -2,
    flags: flag::PUBSUB | flag::NOSCRIPT | flag::LOADING | flag::STALE | flag::SUBSCRIBED,
    run: Handler::Host,
    ..Command::BASE
};
const CHANNELS: &[Arg] = &[Arg::string("channel").multiple()];

pub static COMMANDS: &[Command] = &[
    Command {
        name: "subscribe",
        channels: Channels::all(channel::SUBSCRIBE),
        summary: "Makes this client receive what is published on the named channels.",
        args: CHANNELS,
        ..BASE
    },
    Command {
        name: "unsubscribe",
        channels: Channels::all(channel::UNSUBSCRIBE),
        summary: "Ends SUBSCRIBE for the named channels, or for all.",
        arity: -1,
        args: &[Arg::string("channel").multiple().optional()],
        ..BASE
    },
    Command {
        name: "psubscribe",
        channels: Channels::all(channel::PATTERN | channel::SUBSCRIBE),
        summary: "Makes this client receive what is published on any channel whose name fits a pattern.",
        args: &[Arg::pattern("pattern").multiple()],
        ..BASE
    },
    Command {
        name: "punsubscribe",
        channels: Channels::all(channel::PATTERN | channel::UNSUBSCRIBE),
        summary: "Ends PSUBSCRIBE for the named patterns, or for all.",
        arity: -1,
        args: &[Arg::pattern("pattern").multiple().optional()],
        ..BASE
    },
    Command {
        name: "ssubscribe",
        channels: Channels::all(channel::SUBSCRIBE),
        summary: "Makes this client receive what SPUBLISH sends on the named channels.",
        since: "7.0.0",
        keys: &[KeySpec::range(1, -1, 1, key::NOT_KEY)],
        args: &[Arg::string("shardchannel").multiple()],
        ..BASE
    },
    Command {
        name: "sunsubscribe",
        channels: Channels::all(channel::UNSUBSCRIBE),
        summary: "Ends SSUBSCRIBE for the named channels, or for all.",
        since: "7.0.0",
        arity: -1,
        keys: &[KeySpec::range(1, -1, 1, key::NOT_KEY)],
        args: &[Arg::string("shardchannel").multiple().optional()],
        ..BASE
    },
    Command {
        name: "publish",
        channels: Channels::one(channel::PUBLISH),
        summary: "Sends a message to all subscribers of a channel, by name or by pattern.",
        complexity: "O(N+M) where N is the number of receivers and M the number of patterns.",
        arity: 3,
        flags: flag::PUBSUB | flag::LOADING | flag::STALE | flag::FAST | flag::MAY_REPLICATE,
        args: &[Arg::string("channel"), Arg::string("message")],
        ..BASE
    },
    Command {
        name: "spublish",
        channels: Channels::one(channel::PUBLISH),
        summary: "Sends a message to a channel's subscribers within the shard that owns its slot.",
        since: "7.0.0",
        complexity: "O(N) where N is the number of receivers.",
        arity: 3,
        flags: flag::PUBSUB | flag::LOADING | flag::STALE | flag::FAST | flag::MAY_REPLICATE,
        keys: &[KeySpec::one(1, key::NOT_KEY)],
        args: &[Arg::string("shardchannel"), Arg::string("message")],
        ..BASE
    },
    Command {
        name: "pubsub",
        summary: "Groups the commands that show channels and subscriptions.",
        since: "2.8.0",
        complexity: "Each subcommand has its own.",
        flags: 0,
        run: Handler::Container,
        subcommands: &[
            Command {
                name: "channels",
                summary: "Lists the channels that have a subscriber, or those of them that fit a pattern.",
                arity: -2,
                args: &[Arg::pattern("pattern").optional()],
                ..INFO
            },
            Command {
                name: "numpat",
                summary: "Says how many different patterns have a subscriber.",
                arity: 2,
                ..INFO
            },
            Command {
                name: "numsub",
                summary: "Says for each named channel how many clients subscribe to it.",
                arity: -2,
                args: &[Arg::string("channel").multiple().optional()],
                ..INFO
            },
            Command {
                name: "shardchannels",
                summary: "Lists the shard channels that have a subscriber, or those of them that fit a pattern.",
                since: "7.0.0",
                arity: -2,
                args: &[Arg::pattern("pattern").optional()],
                ..INFO
            },
            Command {
                name: "shardnumsub",
                summary: "Says for each named shard channel how many clients subscribe to it.",
                since: "7.0.0",
                arity: -2,
                args: &[Arg::string("shardchannel").multiple().optional()],
                ..INFO
            },
            Command {
                name: "help",
                summary: "Lists the subcommands, each with its syntax and what it does.",
                since: "6.2.0",
                arity: 2,
                not_acl: acl::PUBSUB,
                ..INFO
            },
        ],
        ..BASE
    },
];
const INFO: Command = Command { since: "2.8.0", flags: flag::PUBSUB | flag::LOADING | flag::STALE, ..BASE };

const SPACES: [(Space, &str, &str); 3] = [
    (Space::Channel, "subscribe", "unsubscribe"),
    (Space::Pattern, "psubscribe", "punsubscribe"),
    (Space::Sharded, "ssubscribe", "sunsubscribe"),
];

fn subscribe<E: Env>(cx: &mut HostCx<E>, space: Space) -> Outcome {
    // Redis: a RESP2 client inside MULTI could not tell messages from replies.
    if cx.session.in_multi() && !cx.session.is_resp3 {
        return Err(Error::text("ERR SUBSCRIBE isn't allowed for a DENY BLOCKING client"));
    }
    if space == Space::Sharded {
        check_slots(cx)?;
    }
    let verb = SPACES[space as usize].1;
    let receiver = Receiver { client: cx.host.client.clone(), is_resp3: cx.session.is_resp3 };
    for name in &cx.args[1..] {
        let connection = cx.connection().clone();
        let mut subscriptions = connection.subscriptions.borrow_mut();
        if subscriptions.insert(space, name) {
            cx.shared().pubsub_at(receiver.client.door).subscribe(space, name, receiver.clone());
            cx.session.subscriptions[space as usize] += 1;
        }
        drop(subscriptions);
        confirm(cx, verb, Some(name), space);
    }
    Ok(HostOutcome::Done)
}

fn moved<E: Env>(cx: &HostCx<E>, slot: proto::Slot, to: &proto::view::NodeView) -> Error {
    let port = to.client_port(cx.session.is_tls);
    let endpoint = to.endpoint(cx.host.batch_state.settings.engine.preferred_endpoint);
    Error::Text(format!("MOVED {slot} {endpoint}:{port}").into())
}

/// Sharded channels live where their slot does.
fn check_slots<E: Env>(cx: &HostCx<E>) -> Result<(), Error> {
    let Some(view) = cx.host.batch_state.view else { return Ok(()) };
    if cx.session.is_routed() && view.has_all_slots(view.my_primary()) {
        return Ok(());
    }
    let slots: std::collections::BTreeSet<_> = cx.args[1..].iter().map(|n| proto::Slot::of_key(n)).collect();
    if slots.len() > 1 {
        return Err(Error::CrossSlot);
    }
    let slot = *slots.first().expect("at least one channel");
    match view.owner(slot) {
        None => Err(Error::text("CLUSTERDOWN Hash slot not served")),
        Some(owner) if owner.id == view.my_primary() => Ok(()),
        Some(owner) => Err(moved(cx, slot, owner)),
    }
}

fn confirm<E: Env>(cx: &mut HostCx<E>, verb: &str, name: Option<&[u8]>, space: Space) {
    let counts = &cx.session.subscriptions;
    let count = if space == Space::Sharded { counts[2] } else { counts[0] + counts[1] };
    cx.out.push(3);
    cx.out.bulk(verb.as_bytes());
    match name {
        Some(name) => cx.out.bulk(name),
        None => cx.out.null(),
    }
    cx.out.int(count as i64);
}

fn unsubscribe<E: Env>(cx: &mut HostCx<E>, space: Space) -> Outcome {
    let verb = SPACES[space as usize].2;
    let names: Vec<Vec<u8>> = match cx.args.len() {
        1 => cx.connection().subscriptions.borrow().spaces[space as usize].iter().cloned().collect(),
        _ => cx.args[1..].iter().map(|n| n.to_vec()).collect(),
    };
    if names.is_empty() {
        confirm(cx, verb, None, space);
    }
    for name in names {
        remove(cx, space, &name);
        confirm(cx, verb, Some(&name), space);
    }
    Ok(HostOutcome::Done)
}

fn remove<E: Env>(cx: &mut HostCx<E>, space: Space, name: &[u8]) {
    if cx.connection().subscriptions.borrow_mut().remove(space, name) {
        cx.shared().pubsub_at(cx.host.client.door).unsubscribe(space, name, cx.session.id);
        cx.session.subscriptions[space as usize] -= 1;
        cx.connection().note_ended_subscription(cx.session.is_resp3);
    }
}

/// Ends all subscriptions without a word.
pub fn unsubscribe_all<E: Env>(cx: &mut HostCx<E>) {
    let connection = cx.connection();
    cx.shared()
        .pubsub_at(cx.host.client.door)
        .unsubscribe_all(cx.session.id, &connection.subscriptions.take());
    if cx.session.is_subscribed() {
        connection.note_ended_subscription(cx.session.is_resp3);
    }
    cx.session.subscriptions = [0; 3];
}

/// Changes the protocol of the client's replies and of its pushed messages.
pub(super) fn set_protocol<E: Env>(cx: &mut HostCx<E>, is_resp3: bool) {
    if cx.session.is_subscribed() && cx.session.is_resp3 != is_resp3 {
        let (connection, pubsub) = (cx.connection(), cx.shared().pubsub_at(cx.host.client.door));
        pubsub.set_protocol(cx.session.id, &connection.subscriptions.borrow(), is_resp3);
        connection.note_ended_subscription(cx.session.is_resp3);
    }
    cx.session.is_resp3 = is_resp3;
    cx.out.set_resp3(is_resp3);
    // A later command of the same pipeline may cause an invalidation.
    cx.host.client.show(cx.session, false);
}

fn publish<E: Env>(cx: &mut HostCx<E>, space: Space) -> Outcome {
    if super::sentinel::is_asked(cx) {
        // Sentinels introduce themselves to each other there. This one knows its own from the cluster.
        return match cx.args[1] {
            b"__sentinel__:hello" => {
                cx.out.int(1);
                Ok(HostOutcome::Done)
            }
            _ => Err(Error::text("ERR Only HELLO messages are accepted by Sentinel instances.")),
        };
    }
    if space == Space::Sharded {
        let view = cx.host.batch_state.view;
        if let Some(view) = view {
            let slot = proto::Slot::of_key(cx.args[1]);
            match view.owner(slot) {
                Some(owner) if owner.id == view.my_primary() => {}
                Some(owner) => return Err(moved(cx, slot, owner)),
                None => return Err(Error::text("CLUSTERDOWN Hash slot not served")),
            }
        }
    }
    let (channel, message, shared) = (cx.args[1], cx.args[2], cx.host.shared);
    let is_cluster = cx.host.batch_state.settings.is_cluster;
    if is_cluster {
        Outbox::check_size(channel, message)?;
    }
    let outcome =
        if !is_cluster && shared.feed.is_backlog_on() { HostOutcome::Replayed } else { HostOutcome::Done };
    if cx.session.is_message_held {
        let receivers = match space {
            Space::Sharded => shared.pubsub.count(space, channel),
            _ => shared.pubsub.receivers(channel)?,
        };
        cx.out.int(receivers as i64);
        return Ok(outcome);
    }
    let receivers = shared.try_publish(space, channel, message)? as i64;
    let backlog = shared.forward(PublishedBy::command(cx.spec, cx.session), channel, message, is_cluster);
    if Outbox::is_full(backlog) && !cx.is_nested() {
        let reply = cx.pending_reply();
        shared.control.outbox.when_room(move || reply.answer(|out| out.int(receivers)));
        return Ok(HostOutcome::Later);
    }
    shared.throttle_for_messages(backlog);
    cx.out.int(receivers);
    Ok(outcome)
}

fn channels<E: Env>(cx: &mut HostCx<E>, space: Space) -> Outcome {
    let mut names = cx.shared().pubsub.names(space, None);
    if let Some(pattern) = cx.args.get(2) {
        names = glob::select(&[pattern], false, names, |name| name)?;
    }
    cx.out.array(names.len());
    names.iter().for_each(|n| cx.out.bulk(n));
    Ok(HostOutcome::Done)
}

fn numsub<E: Env>(cx: &mut HostCx<E>, space: Space) -> Outcome {
    cx.out.array((cx.args.len() - 2) * 2);
    for name in &cx.args[2..] {
        let count = cx.shared().pubsub.count(space, name);
        cx.out.bulk(name);
        cx.out.int(count as i64);
    }
    Ok(HostOutcome::Done)
}

pub fn functions<E: Env>() -> Functions<E> {
    &[
        ("subscribe", |cx| subscribe(cx, Space::Channel)),
        ("unsubscribe", |cx| unsubscribe(cx, Space::Channel)),
        ("psubscribe", |cx| subscribe(cx, Space::Pattern)),
        ("punsubscribe", |cx| unsubscribe(cx, Space::Pattern)),
        ("ssubscribe", |cx| subscribe(cx, Space::Sharded)),
        ("sunsubscribe", |cx| unsubscribe(cx, Space::Sharded)),
        ("publish", |cx| publish(cx, Space::Channel)),
        ("spublish", |cx| publish(cx, Space::Sharded)),
        ("pubsub|channels", |cx| channels(cx, Space::Channel)),
        ("pubsub|numpat", |cx| {
            cx.out.int(cx.shared().pubsub.patterns().len() as i64);
            Ok(HostOutcome::Done)
        }),
        ("pubsub|numsub", |cx| numsub(cx, Space::Channel)),
        ("pubsub|shardchannels", |cx| channels(cx, Space::Sharded)),
        ("pubsub|shardnumsub", |cx| numsub(cx, Space::Sharded)),
        ("pubsub|help", |cx| cx.help()),
    ]
}
