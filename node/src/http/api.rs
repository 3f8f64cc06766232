//! `/api/…`: replies of commands as JSON, for the page. The asked node answers for itself, and asks the others.

use super::access::Visitor;
use super::json;
use super::peers::{Peers, target};
use crate::commands::observe;
use crate::env::Env;
use crate::observe::history::{METRICS, join};
use crate::peer::target::{Target, own_host};
use crate::shared::Shared;
use engine::Spec;
use proto::resp::{Reply, Value, decode};
use proto::view::Health;
use std::rc::Rc;
use std::sync::Arc;
use tokio::task::JoinSet;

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
}

/// What a node answered. `Err`: why it did not, for people.
type Answer = (String, Result<Value, String>);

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
        self,
        shared: &Arc<Shared<E>>,
        peers: &Rc<Peers>,
        visitor: &Visitor,
    ) -> Result<String, String> {
        let mut answers = self.ask(shared, peers, visitor).await;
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
            Reach::Joined => joined(&answers, &mut out)?,
        }
        Ok(out)
    }

    async fn ask<E: Env>(
        &self,
        shared: &Arc<Shared<E>>,
        peers: &Rc<Peers>,
        visitor: &Visitor,
    ) -> Vec<Answer> {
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
            let (shared, peers, login) = (shared.clone(), peers.clone(), visitor.login.clone());
            let words = self.words.clone();
            asked.spawn_local(async move { (id, peers.ask(&shared, address, login, &words).await) });
        }
        if is_asked(&me) {
            answers.push((me, self.own(shared, peers, visitor).await));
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

fn failure(text: &str, out: &mut String) {
    out.push_str("{\"error\":");
    json::text(text, out);
    out.push('}');
}

/// One series for all, and the last point of each node in the same order.
fn joined(answers: &[Answer], out: &mut String) -> Result<(), String> {
    let all: Vec<_> = answers
        .iter()
        .map(|(node, answer)| {
            let series = answer.as_ref().map_err(String::clone);
            (node, series.and_then(|value| observe::read_series(value).ok_or("It has no history.".into())))
        })
        .collect();
    let known: Vec<_> = all.iter().filter_map(|(_, series)| series.as_ref().ok().cloned()).collect();
    let Some(series) = join(&known) else {
        return Err(all
            .into_iter()
            .find_map(|(_, series)| series.err())
            .unwrap_or("ERR no such node".into()));
    };
    let mut reply = Reply::new(true);
    observe::write_series(&series, &mut reply);
    let (value, _) = decode(reply.as_bytes()).ok().flatten().expect("a whole reply was written");
    json::write(&value, out);
    out.pop();
    out.push_str(",\"nodes\":");
    json::list(all.iter(), '{', '}', out, |(node, series), out| {
        json::text(node, out);
        out.push(':');
        match series {
            Ok(series) => {
                let last = series.points.last().copied().unwrap_or([f32::NAN; METRICS.len()]);
                json::list(last.iter(), '[', ']', out, |number, out| {
                    json::write(&Value::Double((f64::from(*number) * 8.0).round() / 8.0), out);
                });
            }
            Err(text) => failure(text, out),
        }
    });
    out.push('}');
    Ok(())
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

    #[test]
    fn a_node_that_is_silent_is_named() {
        let mut reply = Reply::new(true);
        let points = vec![[2.0; METRICS.len()]];
        observe::write_series(&crate::observe::history::Series { step_s: 1, from_s: 5, points }, &mut reply);
        let value = decode(reply.as_bytes()).expect("a reply").expect("whole").0;
        let answers = [("a".into(), Ok(value)), ("b".into(), Err("It is silent.".into()))];
        let mut out = String::new();
        joined(&answers, &mut out).expect("one answered");
        assert!(out.starts_with("{\"step\":1,\"from\":5,\"series\":{\"reads\":[2],"), "{out}");
        assert!(out.ends_with(",2,2],\"b\":{\"error\":\"It is silent.\"}}}"), "{out}");
        assert_eq!(joined(&answers[1..], &mut out), Err("It is silent.".into()));
    }
}
