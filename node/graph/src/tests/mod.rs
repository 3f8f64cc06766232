//! Queries on a graph without a server. The TCK and drawn queries are in `tests/cypher/`.

mod drawn_plans;
mod growth;
mod language;
mod limits;
mod load_csv;
mod plans;
mod shortcuts;
mod times;

use crate::work::{Host, Work};
use crate::{Cache, Folder, Mode, Options, Query};
use proto::resp::{self, Reply};
use std::sync::Arc;
use storage::value::property_graph::Version;

#[derive(Default)]
pub struct Graph {
    pub version: Arc<Version>,
    cache: Cache,
    folder: Option<Arc<dyn Folder>>,
    /// By the last query.
    pub spent_ns: usize,
    has_answered: bool,
    /// In the place of [`NS_MAX`].
    ns_max: Option<usize>,
}

/// Ends a query after so much work.
struct Meter(usize, usize);
const NS_MAX: usize = 100_000_000;
const BYTES_MAX: usize = 64 << 20;

impl Host for Meter {
    fn go_on(&mut self, ns: usize, _: usize) -> bool {
        self.0 += ns;
        self.0 < self.1
    }
    fn elapsed_ns(&mut self) -> u64 {
        0
    }
}

impl Graph {
    pub fn of(texts: &[&str]) -> Graph {
        let mut graph = Graph::default();
        for text in texts {
            graph.reply(text, Mode::Rows).expect(text);
        }
        graph
    }

    /// Rows as `1, a; 2, b`, or the counts of the statistics, or the error.
    pub fn ask(&mut self, text: &str) -> String {
        match self.reply(text, Mode::Rows).as_ref().map(|reply| reply.as_list().unwrap()) {
            Ok([_, rows, _]) => joined(rows.as_list().unwrap(), "; "),
            Ok(statistics) => {
                joined(statistics[0].as_list().unwrap().split_last_chunk::<2>().unwrap().0, ", ")
            }
            Err(error) => error.to_string(),
        }
    }

    pub fn ask_within(&mut self, text: &str, ns_max: usize) -> String {
        self.ns_max = Some(ns_max);
        self.ask(text)
    }

    /// The operators of a plan, the first one first.
    pub fn plan(&mut self, text: &str, mode: Mode) -> Vec<String> {
        let reply = self.reply(text, mode).unwrap();
        reply.as_list().unwrap().iter().rev().map(|line| line.as_text().unwrap().trim().into()).collect()
    }

    fn reply(&mut self, text: &str, mode: Mode) -> crate::Result<resp::Value> {
        let (mut meter, mut reply) = (Meter(0, self.ns_max.take().unwrap_or(NS_MAX)), Reply::new(false));
        self.has_answered = false;
        let work = Work::new(&mut meter, BYTES_MAX);
        let query = Query::parse(text.as_bytes(), &self.cache, &work)?;
        let options = Options { mode, ..Options::default() };
        let commit = query.run_with_folder(&self.version, &options, self.folder.clone(), &work, &mut reply);
        assert_eq!(commit.is_err(), reply.is_empty());
        (self.spent_ns, self.has_answered) = (meter.0, commit.is_ok());
        if let Some(commit) = commit? {
            self.version = commit.version;
        }
        Ok(resp::decode(reply.as_bytes()).unwrap().unwrap().0)
    }
}

fn joined(values: &[resp::Value], separator: &str) -> String {
    let text = |value: &resp::Value| match value {
        resp::Value::Array(items) => joined(items, ", "),
        resp::Value::Int(number) => number.to_string(),
        _ => value.as_text().unwrap_or("null").to_string(),
    };
    values.iter().map(text).collect::<Vec<_>>().join(separator)
}
