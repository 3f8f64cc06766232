//! `/api/…`: replies of commands as JSON, for the page. The asked node answers for itself, and asks the others.

use super::access::Visitor;
use super::charts::{self, Context};
use super::json;
use super::peers::{Peers, target};
use super::roster::Roster;
use super::sums::Past;
use crate::commands::observe;
use crate::env::Env;
use crate::peer::target::{Target, own_host};
use crate::shared::Shared;
use engine::Spec;
use proto::resp::{Reply, Value, decode};
use proto::view::Health;
use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use tokio::task::JoinSet;

/// What the HTTP thread keeps from one request to the next.
#[derive(Default)]
pub struct Kept {
    peers: Peers,
    roster: RefCell<Roster>,
    past: RefCell<Past>,
}

impl Kept {
    /// Notes the present members of the cluster. It is called once a second.
    pub fn note<E: Env>(&self, shared: &Shared<E>) {
        let now_s = shared.env.now().wall.0 / 1000;
        self.past.borrow_mut().forget_after(now_s);
        if let Some(view) = &*shared.view.load() {
            self.roster.borrow_mut().note(view, now_s);
        }
    }
}

/// What a path asks for.
pub struct Question {
    words: Vec<String>,
    reach: Reach,
    /// One node alone, by its id.
    node: Option<String>,
}

/// Which nodes are asked.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Reach {
    /// This one.
    Own,
    /// All: each with its own reply.
    Each,
    /// All, as one series.
    Joined,
    /// All: each with its latest numbers and its state.
    Latest,
}

/// How far back a node is asked for its latest numbers. Choice: enough for a busy node, and for clocks that differ a little.
const LATEST_S: i64 = 10;

/// What a node answered. `Err`: why it did not, for people.
pub type Answer = (String, Result<Value, String>);

impl Question {
    /// `None`: there is no such page.
    pub fn of(path: &str, query: &str) -> Option<Question> {
        let parameter = |name: &str| {
            let mut pairs = query.split('&').filter_map(|pair| pair.split_once('='));
            pairs.find(|(known, _)| *known == name).map(|(_, value)| value.to_string())
        };
        let (words, reach) = match path {
            "cluster" => ("observe cluster", Reach::Own),
            "commands" => ("observe commands", Reach::Each),
            "explain" => ("cluster explain", Reach::Own),
            "history" => ("observe history", Reach::Joined),
            "keys" => ("observe keys", Reach::Each),
            "moves" => ("observe moves", Reach::Each),
            "nodes" => ("observe history 1", Reach::Latest),
            "slow" => ("observe slow", Reach::Each),
            "unused" => ("observe unused", Reach::Own),
            _ => return None,
        };
        let mut words: Vec<String> = words.split(' ').map(String::from).collect();
        if reach == Reach::Joined {
            words.extend([("step", "1"), ("since", "0")].map(|(name, usual)| {
                let is_number =
                    |value: &String| value.bytes().all(|c| c.is_ascii_digit()) && value.len() < 16;
                parameter(name).filter(is_number).unwrap_or_else(|| usual.into())
            }));
        }
        Some(Question { words, reach, node: parameter("node").filter(|_| reach != Reach::Own) })
    }

    /// The command that it runs, if this version has it.
    pub fn spec<E: Env>(&self, shared: &Shared<E>) -> Option<&'static Spec> {
        shared.engine.table.declared(self.words[..2].join("|").as_bytes())
    }

    /// The JSON. `Err`: the text of an error reply of this node.
    pub async fn answer<E: Env>(
        mut self,
        shared: &Arc<Shared<E>>,
        kept: &Rc<Kept>,
        visitor: &Visitor,
    ) -> Result<String, String> {
        if self.reach == Reach::Latest {
            self.words.push((shared.env.now().wall.0 / 1000 - LATEST_S).to_string());
        }
        let mut answers = self.ask(shared, kept, visitor).await;
        // A node may have joined or got its name within this second.
        kept.note(shared);
        answers.sort_by(|(a, _), (b, _)| a.cmp(b));
        let mut out = String::new();
        match self.reach {
            Reach::Own => json::write(&answers.pop().ok_or("ERR no such node")?.1?, &mut out),
            Reach::Each => json::list(answers.iter(), '{', '}', &mut out, |(node, answer), out| {
                json::text(node, out);
                out.push(':');
                match answer {
                    Ok(value) => json::write(value, out),
                    Err(text) => failure(text, out),
                }
            }),
            Reach::Joined => self.join(shared, kept, &answers, &mut out)?,
            Reach::Latest => charts::nodes(&answers, &mut out),
        }
        if self.words == ["observe", "cluster"] {
            assert_eq!(out.pop(), Some('}'), "the reply is a map");
            out.push_str(",\"names\":");
            kept.roster.borrow().write_names(&mut out);
            out.push('}');
        }
        Ok(out)
    }

    fn join<E: Env>(
        &self,
        shared: &Shared<E>,
        kept: &Kept,
        answers: &[Answer],
        out: &mut String,
    ) -> Result<(), String> {
        let since_s = self.words[3].parse().unwrap_or(0);
        if self.node.is_some() {
            let (roster, past) = (&Roster::default(), &mut Past::default());
            return charts::history(answers, Context { view: None, roster, past, since_s }, out);
        }
        let (view, roster, mut past) =
            (shared.view.load_full(), kept.roster.borrow(), kept.past.borrow_mut());
        charts::history(
            answers,
            Context { view: view.as_deref(), roster: &roster, past: &mut past, since_s },
            out,
        )
    }

    async fn ask<E: Env>(&self, shared: &Arc<Shared<E>>, kept: &Rc<Kept>, visitor: &Visitor) -> Vec<Answer> {
        let view = shared.view.load_full();
        let me = view.as_ref().map_or_else(|| shared.run_id.clone(), |view| view.myself.to_string());
        let is_asked = |id: &String| self.node.as_ref().is_none_or(|node| node == id);
        let (mut asked, mut answers) = (JoinSet::new(), Vec::new());
        let settings = shared.settings.load_full();
        for node in view.iter().flat_map(|view| &view.nodes).filter(|_| self.reach != Reach::Own) {
            let id = node.id.to_string();
            if id == me || !is_asked(&id) {
                continue;
            }
            if node.health == Health::Failed {
                answers.push((id, Err("It has failed.".into())));
                continue;
            }
            let address = target(&settings, &node.ip, node.port, node.tls_port);
            let (shared, kept, login) = (shared.clone(), kept.clone(), visitor.login.clone());
            let words = self.words.clone();
            asked.spawn_local(async move { (id, kept.peers.ask(&shared, address, login, &words).await) });
        }
        if is_asked(&me) {
            answers.push((me, self.own(shared, &kept.peers, visitor).await));
        }
        while let Some(answer) = asked.join_next().await {
            answers.extend(answer);
        }
        answers
    }

    /// What this node answers. It is no client of itself, so that it answers also when it takes no more clients.
    async fn own<E: Env>(
        &self,
        shared: &Arc<Shared<E>>,
        peers: &Peers,
        visitor: &Visitor,
    ) -> Result<Value, String> {
        let spec = self.spec(shared).ok_or("ERR unknown command")?;
        if self.words[0] != "observe" {
            // Such a command may ask other nodes itself, and answer its client later.
            let address = own_address(shared);
            return peers.ask(shared, address, visitor.login.clone(), &self.words).await;
        }
        let args: Vec<&[u8]> = self.words.iter().map(String::as_bytes).collect();
        let mut reply = Reply::new(true);
        observe::answer(shared, Some(&visitor.user), spec, &args, &mut reply).map_err(|e| e.to_string())?;
        let value = decode(reply.as_bytes()).ok().flatten();
        Ok(value.expect("a whole reply was written").0)
    }
}

/// Where this node takes clients.
fn own_address<E: Env>(shared: &Shared<E>) -> Target {
    let settings = shared.settings();
    target(&settings, own_host(&settings), settings.port, settings.tls_port)
}

/// Appends why a node has not answered.
pub fn failure(text: &str, out: &mut String) {
    out.push_str("{\"error\":");
    json::text(text, out);
    out.push('}');
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_are_numbers_or_left_out() {
        let words = |query: &str| Question::of("history", query).expect("a page").words.join(" ");
        assert_eq!(words("step=10&since=1700000000"), "observe history 10 1700000000");
        assert_eq!(words("since=1%0d&step=-1&x"), "observe history 1 0");
        assert!(Question::of("nonsense", "").is_none());
        assert_eq!(Question::of("slow", "node=abc").expect("a page").node.as_deref(), Some("abc"));
    }
}
