//! Commands that may wait for keys of several shards: BLPOP and its relatives, BLMOVE, XREAD and XREADGROUP.
//!
//! The command is tried without waiting: at one moment, or with `router-consistency per-shard` key by key. If it finds nothing, the router
//! waits at all owners until one of the keys has news, and tries again.
//!
//! Invariant: one command that takes an element is under way at a time, and its reply goes to the client. A wait takes nothing.

use super::answer::{Answer, Heard};
use super::ask::{OLDER_NODE, error_reply, hop, is_nil};
use super::hold::{LOOK, moves_by_keys, target};
use super::join::join;
use super::link::WAITS;
use super::on_copies::encoded;
use super::spanning::Spanning;
use super::transaction::Across;
use crate::env::Env;
use crate::peer::older;
use crate::worker::Worker;
use engine::execute::away::{Join, Part, Plan, by_owner, each_key, in_order, wait_of};
use engine::spec::{Group, key};
use engine::text::number::parse_i64;
use engine::{Error, Spec};
use futures_util::future::select_all;
use proto::resp::{Value, decode, encode_command};
use proto::{ClusterView, NodeId, Slot};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

/// What a round has come to.
enum Found {
    Reply(Vec<u8>),
    Nothing,
    /// Nobody knows whether an element was taken.
    Lost,
}

impl Found {
    fn of(reply: Vec<u8>) -> Found {
        if is_nil(&reply) { Found::Nothing } else { Found::Reply(reply) }
    }
}

/// After an owner has refused to wait, as it does while a slot moves, or has had news that were of no use.
const PAUSE: Duration = LOOK.saturating_mul(5);
/// A reader of a group also looks this often: its stream may go, and entries of others may become idle.
const GROUP_LOOK: Duration = Duration::from_secs(1);

impl<E: Env> Worker<E> {
    /// `is_whole`: the command cannot be tried key by key.
    pub(super) async fn run_in_turn(
        self: Rc<Self>,
        spec: &'static Spec,
        mut args: Vec<Vec<u8>>,
        is_whole: bool,
        answer: Answer<E>,
    ) {
        let (connection, wait) = (answer.connection.clone(), wait_of(spec, &slices(&args)));
        let begun = self.shared.env.now().mono;
        let left = || match wait {
            None => Some(Duration::ZERO),
            Some(wait) if wait.ms == 0 => None,
            Some(wait) => {
                Some(Duration::from_millis(wait.ms).saturating_sub(self.shared.env.now().mono.since(begun)))
            }
        };
        let is_over = || left() == Some(Duration::ZERO) || connection.routed().unblocked.get().is_some();
        let places = spec.key_positions(&slices(&args)).unwrap_or_default();
        let is_of_streams = spec.command.group == Group::Stream;
        // `$` stands for what is there now, and not at each try.
        for place in
            places.iter().filter(|_| is_of_streams && answer.is_read && !self.shared.regions.data.is_on())
        {
            if args.get(place + places.len()).is_some_and(|id| id == b"$") {
                args[place + places.len()] = self.last_id(&args[*place], &answer).await;
            }
        }
        let whole = is_whole
            .then(|| Across::new(vec![(spec, args.clone())], true, Vec::new(), answer.like(answer.to)));
        let (args, mut has_waited) = (slices(&args), false);
        // Otherwise the reply of the first owner that has news is the client's.
        let is_one_read = answer.is_read && !args.contains(&&b"$"[..]) && self.is_at_one_moment(spec, &args);
        let reply = loop {
            // An entry that comes behind the try is news.
            let mut last_ids = Vec::new();
            for place in places.iter().filter(|_| is_of_streams && is_whole && has_waited) {
                last_ids.push(self.last_id(args[*place], &answer).await);
            }
            let found = match &whole {
                Some(across) => self.reply_to(across).await.map_or(Found::Lost, Found::of),
                None if is_one_read => self.read_streams(spec, &args, &answer).await,
                None if answer.is_read => self.try_each(spec, &args, &in_order(spec, &args), &answer).await,
                None => self.try_pop(spec, &args, &answer, || !is_over()).await,
            };
            match found {
                Found::Reply(reply) if is_whole && is_of_streams && !answer.is_read => {
                    // Only in one shard do the consumers of a group take turns.
                    let slots = spec.slots(&args).unwrap_or_default().into_iter().collect();
                    self.router.gathering.note(&self.shared, &slots, &[], false);
                    break reply;
                }
                Found::Reply(reply) => break reply,
                Found::Lost => return self.disconnect(&connection),
                Found::Nothing if is_over() => break connection.nil().to_vec(),
                Found::Nothing => {}
            }
            let (waits, left) = match (is_whole, is_of_streams) {
                (true, true) if !std::mem::replace(&mut has_waited, true) => continue,
                (true, true) => {
                    let streams = places.iter().map(|place| args[*place]).zip(&last_ids);
                    let view = self.shared.view.load_full();
                    let waits = view.map(|view| waits_for_entries(&view, streams)).unwrap_or_default();
                    (waits, Some(left().map_or(GROUP_LOOK, |left| left.min(GROUP_LOOK))))
                }
                (true, false) => {
                    if std::mem::replace(&mut has_waited, true) {
                        tokio::time::sleep(PAUSE).await;
                    }
                    (waits_for_keys(spec, &args), left())
                }
                (false, _) => (self.waits_by_owner(spec, &args, answer.is_read), left()),
            };
            match self.wait_at_all(&waits, &answer, left).await {
                Some(reply) if answer.is_read && !is_whole && (!is_one_read || reply.starts_with(b"-")) => {
                    break reply;
                }
                _ if is_over() || connection.is_closed() => break connection.nil().to_vec(),
                _ => {}
            }
        };
        self.answer_later(answer, &reply);
    }

    /// Of the last entry of a stream. `$` if its owner does not say.
    async fn last_id(self: &Rc<Self>, key: &[u8], answer: &Answer<E>) -> Vec<u8> {
        let (read, command) = (
            Answer { is_read: true, ..answer.like(answer.to) },
            encoded(&[b"XREVRANGE", key, b"+", b"-", b"COUNT", b"1"]),
        );
        let Heard::Reply(reply) = self.ask_owner(&read, Slot::of_key(key), &command).await else {
            return b"$".into();
        };
        match decode(&reply) {
            Ok(Some((Value::Array(entries), _))) => {
                let id = entries.first().and_then(|entry| entry.as_list()?.first()?.as_bytes());
                id.unwrap_or(b"0-0").into()
            }
            _ => b"$".into(),
        }
    }

    /// XREAD without its BLOCK, at one moment (F16).
    async fn read_streams(self: &Rc<Self>, spec: &'static Spec, args: &[&[u8]], answer: &Answer<E>) -> Found {
        let mut args = args.to_vec();
        while let Some(wait) = wait_of(spec, &args) {
            if parse_i64(args[wait.place]).is_none_or(|ms| ms < 0) {
                // The first owner answers with the error.
                return self.try_each(spec, &args, &in_order(spec, &args), answer).await;
            }
            args.drain(wait.place - 1..=wait.place);
        }
        let read = Spanning { raw: encoded(&args), count: 1, answer: answer.like(answer.to) };
        if let Some(reply) = self.try_snapshot(&read).await {
            return Found::of(reply);
        }
        let across = Across::new(
            vec![(spec, args.iter().map(|arg| arg.to_vec()).collect())],
            true,
            Vec::new(),
            read.answer,
        );
        self.reply_to(&across).await.map_or(Found::Lost, Found::of)
    }

    fn is_at_one_moment(&self, spec: &Spec, args: &[&[u8]]) -> bool {
        let plan = Plan::Parts(in_order(spec, args), Join::Streams);
        self.shared.view.load().as_ref().is_some_and(|view| self.is_spanning(view, spec, &plan))
    }

    async fn try_pop(
        self: &Rc<Self>,
        spec: &'static Spec,
        args: &[&[u8]],
        answer: &Answer<E>,
        will_wait: impl Fn() -> bool,
    ) -> Found {
        if self.shared.view.load().as_ref().is_some_and(|view| moves_by_keys(view, spec, args)) {
            return self.try_each(spec, args, &each_key(spec, args), answer).await;
        }
        let parts = in_order(spec, args);
        if parts.len() < 2 || !self.is_at_one_moment(spec, args) {
            return self.try_each(spec, args, &parts, answer).await;
        }
        match self.try_each(spec, args, &parts[..1], answer).await {
            Found::Nothing => {
                self.pop_under_holds((spec, args), answer, will_wait).await.map_or(Found::Lost, Found::of)
            }
            found => found,
        }
    }

    /// A pop ends at the first key that has something. A read goes on to the last.
    async fn try_each(
        self: &Rc<Self>,
        spec: &Spec,
        args: &[&[u8]],
        parts: &[Part],
        answer: &Answer<E>,
    ) -> Found {
        let mut found = Vec::new();
        if !parts.iter().all(|part| spec.is_arity(part.args.len())) {
            // What follows the keys is missing.
            return Found::Reply(error_reply(&Error::Syntax.to_string()));
        }
        for part in parts {
            if answer.connection.is_closed() {
                return Found::Nothing;
            }
            let words = part.words(spec, args);
            let words: Vec<&[u8]> =
                [&b"NOW"[..]].into_iter().chain(words.iter().map(|word| &**word)).collect();
            match self.ask_owner(answer, part.slot, &hop(&words)).await {
                Heard::Reply(reply) if is_nil(&reply) => {}
                Heard::Reply(reply) if older::lacks_hop(self.shared.level_of_owner(part.slot), &reply) => {
                    return Found::Reply(error_reply(OLDER_NODE));
                }
                Heard::Reply(reply) if answer.is_read => found.push(reply),
                Heard::Reply(reply) => return Found::Reply(reply),
                Heard::Unrun(_) | Heard::Unknown => return Found::Lost,
            }
        }
        match found.is_empty() {
            true => Found::Nothing,
            false => Found::Reply(join(Join::Streams, &found, &[], 0, answer.connection.is_resp3())),
        }
    }

    /// For a command that is tried key by key. The reply to a read is the client's.
    fn waits_by_owner(&self, spec: &Spec, args: &[&[u8]], is_read: bool) -> Vec<Wait> {
        let Some(view) = self.shared.view.load_full() else { return Vec::new() };
        let places = spec.key_positions(args).unwrap_or_default();
        let wait = |part: Part| {
            let words = match is_read {
                true => part.words(spec, args),
                false => {
                    let keys = part.keys.iter().map(|number| args[places[*number]]);
                    [&b"CLUSTER"[..], b"AWAIT"].into_iter().chain(keys).map(Into::into).collect()
                }
            };
            let mut command = Vec::new();
            encode_command(&words, &mut command);
            (part.slot, command)
        };
        by_owner(&view, spec, args).into_iter().map(wait).collect()
    }

    /// Waits until an owner has news, for `left` at most. Returns what it has said.
    async fn wait_at_all(
        self: &Rc<Self>,
        waits: &[Wait],
        answer: &Answer<E>,
        mut left: Option<Duration>,
    ) -> Option<Vec<u8>> {
        let (view, connection) = (self.shared.view.load_full()?, &answer.connection);
        let (mut links, mut asked) = (Vec::new(), Vec::new());
        for (slot, command) in waits.iter().filter(|_| !connection.is_closed()) {
            let Some(node) = target(&view, super::To::Slot(*slot), b"") else {
                left = Some(left.map_or(PAUSE, |left| left.min(PAUSE)));
                continue;
            };
            let client = if self.can_share_wait(&view, answer, node) { WAITS } else { connection.id };
            let link = self.router.links.of(self, connection, node, client);
            asked.push(Box::pin(self.ask_link(answer, &link, command, 1)));
            links.push(link);
        }
        self.router.links.flush();
        let first = async {
            match asked.is_empty() {
                true => std::future::pending().await,
                false => select_all(asked).await.0,
            }
        };
        let heard = tokio::select! {
            biased;
            heard = first => Some(heard),
            () = connection.routed().wait_ends.notified() => None,
            () = tokio::time::sleep(left.unwrap_or(Duration::MAX).min(Duration::from_secs(3600))) => None,
        };
        for link in links.iter().filter(|link| link.key.client != WAITS && !link.is_idle()) {
            self.release(answer, link);
        }
        self.end_shared_waits(connection);
        self.router.links.flush();
        match heard? {
            Heard::Reply(reply) if is_nil(&reply) => None,
            Heard::Reply(reply) if answer.is_read || !reply.starts_with(b"-") => Some(reply),
            _ => {
                tokio::time::sleep(PAUSE).await;
                None
            }
        }
    }
}

fn slices(args: &[Vec<u8>]) -> Vec<&[u8]> {
    args.iter().map(Vec::as_slice).collect()
}

/// A command that waits at the owner of a slot.
type Wait = (Slot, Vec<u8>);

/// For the key that a command takes from.
fn waits_for_keys(spec: &Spec, args: &[&[u8]]) -> Vec<Wait> {
    let sources = spec
        .keys_with_flags(args)
        .unwrap_or_default()
        .into_iter()
        .filter(|(_, flags)| flags & key::DELETE != 0);
    sources.map(|(at, _)| (Slot::of_key(args[at]), encoded(&[b"CLUSTER", b"AWAIT", args[at]]))).collect()
}

/// For an entry behind each of these ids: one command for each owner.
fn waits_for_entries<'a>(
    view: &ClusterView,
    streams: impl Iterator<Item = (&'a [u8], &'a Vec<u8>)>,
) -> Vec<Wait> {
    let mut by_owner: BTreeMap<Option<NodeId>, [Vec<&[u8]>; 2]> = BTreeMap::new();
    for (key, id) in streams {
        let [keys, ids] = by_owner.entry(view.owner(Slot::of_key(key)).map(|node| node.id)).or_default();
        keys.push(key);
        ids.push(id);
    }
    let read: &[&[u8]] = &[b"XREAD", b"COUNT", b"1", b"BLOCK", b"0", b"STREAMS"];
    by_owner
        .into_values()
        .map(|[keys, ids]| (Slot::of_key(keys[0]), encoded(&[read, &keys, &ids].concat())))
        .collect()
}
