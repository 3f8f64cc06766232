//! Questions to other members, over the cluster bus. The clients' port would need a login, which is what may just have changed.
//!
//! A message is a RESP array: the sender, the number of the call, then a question, `+` and an answer, or `-` and an error. A question
//! is repeated until it is answered. Older releases ignore it.
//!
//! Invariant: messages go only to the decided addresses of members that are no guests.

use super::list::{Words, join, split};
use super::{Sharer, TICK};
use crate::env::Env;
use crate::env::task::spawn_local;
use crate::peer::older;
use futures_util::future::join_all;
use proto::NodeId;
use proto::view::Health;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::str::FromStr;
use std::time::Duration;
use tokio::sync::oneshot;

/// The first byte of these messages among the data of the bus.
pub const BUS_DATA: u8 = 16;
/// Questions that are worked on at once; others are repeated by their senders.
const SERVED_MAX: usize = 4096;
const REPEAT_MAX: Duration = Duration::from_millis(800);

/// `STATUS number node-timeout-ms`: see [`super::confirm::Status`].
pub const STATUS: &str = "STATUS";
/// `HOLD id`: fetch a list from the sender, and write it.
pub const HOLD: &str = "HOLD";
/// `READ id offset`: a piece of a list; an empty one at its end.
pub const READ: &str = "READ";
/// `OWN`: the names of the lists of a node that shares nothing yet.
pub const OWN: &str = "OWN";
/// `INDEXES`: only a node that knows lists of indexes agrees.
pub const INDEXES: &str = "INDEXES";

type Answer = Result<Words, String>;

#[derive(Default)]
pub struct Calls {
    open: BTreeMap<(NodeId, u64), oneshot::Sender<Answer>>,
    served: BTreeSet<(NodeId, u64)>,
}

pub enum NoAnswer {
    /// The node is down or out of reach.
    Away,
    /// A sentence that names the node.
    Failed(String),
}

pub fn word(value: impl ToString) -> Vec<u8> {
    value.to_string().into_bytes()
}

pub fn parsed<T: FromStr>(word: &[u8]) -> Option<T> {
    std::str::from_utf8(word).ok()?.parse().ok()
}

impl<E: Env> Sharer<E> {
    /// All but guests, this node included.
    pub(super) fn members(&self) -> Vec<NodeId> {
        let topology = self.topology();
        topology.members.iter().map(|member| member.id).filter(|id| !topology.is_guest(*id)).collect()
    }

    /// The answers of all members that are not away. `Err`: one of them has failed.
    pub(super) async fn call_all(
        self: &Rc<Self>,
        question: &[Vec<u8>],
    ) -> Result<BTreeMap<NodeId, Words>, String> {
        let members = self.members();
        let answers = join_all(members.iter().map(|node| self.call(*node, question))).await;
        let answers = members.into_iter().zip(answers).filter_map(|(node, answer)| match answer {
            Ok(words) => Some(Ok((node, words))),
            Err(NoAnswer::Away) => None,
            Err(NoAnswer::Failed(reason)) => Some(Err(reason)),
        });
        answers.collect()
    }

    pub(super) async fn call(self: &Rc<Self>, to: NodeId, question: &[Vec<u8>]) -> Result<Words, NoAnswer> {
        let (number, begun) = (self.shared.env.rand(), self.shared.env.now());
        let (sender, mut answer) = oneshot::channel();
        self.calls.borrow_mut().open.retain(|_, sender| !sender.is_closed());
        self.calls.borrow_mut().open.insert((to, number), sender);
        let failed = |what: &str| NoAnswer::Failed(format!("{} {what}", self.topology().place_of(to)));
        let mut pause = TICK;
        loop {
            self.send(to, number, question);
            if let Ok(Ok(answer)) = tokio::time::timeout(pause, &mut answer).await {
                return answer.map_err(|reason| failed(&format!("refuses: {reason}")));
            }
            pause = (pause * 2).min(REPEAT_MAX);
            let pong_ms = self.last_pong_ms(to).ok_or(NoAnswer::Away)?;
            let level = self.shared.lowest_level([to]);
            if question[0] == STATUS.as_bytes() && older::lacks_sharing(level, pong_ms - begun.wall.0) {
                return Err(failed(
                    "seems to run an older release. All nodes must be upgraded to share users and functions",
                ));
            }
            if self.now().since(begun.mono) > self.patience() {
                return Err(failed("does not answer in time"));
            }
        }
    }

    /// `None`: the node is away.
    fn last_pong_ms(&self, node: NodeId) -> Option<i64> {
        let view = self.shared.view.load();
        view.as_ref()?
            .node(&node)
            .filter(|node| node.health == Health::Online)
            .map(|node| node.pong_received_ms)
    }

    fn send(self: &Rc<Self>, to: NodeId, number: u64, words: &[Vec<u8>]) {
        let (topology, head) = (self.topology(), [word(self.me.get()), word(number)]);
        let message = join(&head.iter().chain(words).collect::<Vec<_>>());
        if to == self.me.get() {
            self.hear(&message);
        } else if let Some(member) = topology.member(to).filter(|_| !topology.is_guest(to)) {
            let frame = self.bus.encode_data(topology.cluster, &[&[BUS_DATA][..], &message].concat());
            self.bus.send(&member.address.ip, member.address.bus_port, frame);
        }
    }

    /// Takes a message of the bus, without its first byte.
    pub fn hear(self: &Rc<Self>, message: &[u8]) {
        let (words, topology) = (split(message).unwrap_or_default(), self.topology());
        let [from, number, verb, rest @ ..] = &words[..] else { return };
        let from =
            NodeId::from_hex(from).filter(|id| topology.member(*id).is_some() && !topology.is_guest(*id));
        let Some(call) = from.zip(parsed(number)) else { return };
        let mut calls = self.calls.borrow_mut();
        let answer = match &verb[..] {
            b"+" => Ok(rest.to_vec()),
            b"-" => Err(String::from_utf8_lossy(&rest.concat()).replace(char::is_control, " ")),
            _ => {
                if calls.served.len() < SERVED_MAX && calls.served.insert(call) {
                    spawn_local(self.clone().serve(call, words));
                }
                return;
            }
        };
        if let Some(caller) = calls.open.remove(&call) {
            // The caller may have enough answers already.
            let _ = caller.send(answer);
        }
    }

    async fn serve(self: Rc<Self>, (from, number): (NodeId, u64), message: Words) {
        let answer = self.answer(from, &message[2..]).await;
        let words = match answer.unwrap_or_else(|| Err("it does not know the question".into())) {
            Ok(words) => [vec![word("+")], words].concat(),
            Err(reason) => vec![word("-"), word(reason)],
        };
        self.calls.borrow_mut().served.remove(&(from, number));
        self.send(from, number, &words);
    }

    async fn answer(self: &Rc<Self>, from: NodeId, question: &[Vec<u8>]) -> Option<Answer> {
        let words: Vec<&str> =
            question.iter().map(|word| std::str::from_utf8(word).ok()).collect::<Option<_>>()?;
        let list = super::version::ListId::parse;
        Some(match words[..] {
            [STATUS, number, ms] => {
                let timeout = Duration::from_millis(ms.parse::<u32>().ok()?.into());
                Ok(self.status_for(from, number.parse().ok()?, timeout).words())
            }
            [HOLD, id] => self.hold(&list(id)?, &[from]).await.map(|is_written| vec![word(is_written)]),
            [READ, id, offset] => self.piece(&list(id)?, offset.parse().ok()?).await.map(|piece| vec![piece]),
            [INDEXES] => Ok(Words::new()),
            [OWN] if !self.has_data.get() => Err("it is loading its data".into()),
            [OWN] => Ok(self.offer_own().await),
            _ => return None,
        })
    }
}
