//! What a command does with a version of a graph. It is the same on a worker and in a job, and uses no key.

use super::{Graphs, NO_KEY};
use crate::execute::command_context::Cx;
use crate::{Args, Error};
use graph::draft::{self, Commit, ConstraintStatement};
use graph::work::Work;
use graph::{Cache, Folder, Mode, Options, Query};
use proto::resp::Reply;
use std::sync::Arc;
use storage::value::property_graph::Version;

pub(super) enum Action {
    Query { options: Options, may_write: bool, schema_version: Option<u32> },
    Constrain { is_create: bool, statement: ConstraintStatement },
    Bulk { is_begin: bool },
    Apply { serial: u64 },
}

pub(super) struct Task {
    pub action: Action,
    pub query: Option<Query>,
    /// Of a query this is known once it is parsed.
    pub writes: bool,
    /// Where the query begins, behind its parameters.
    pub text_start: usize,
    /// 0: none.
    pub timeout_ms: u64,
    pub bytes_max: usize,
    /// For a query with LOAD CSV.
    pub folder: Option<Arc<dyn Folder>>,
}

impl Task {
    /// With the limits of the directives. What a primary has accepted has none.
    pub fn new(cx: &Cx, action: Action) -> Task {
        let settings = &cx.settings.graph;
        let timeout_ms =
            [settings.timeout_ms, settings.timeout_max_ms].into_iter().filter(|ms| *ms > 0).min();
        let (timeout_ms, bytes_max) = match cx.keys.is_replayed {
            true => (0, usize::MAX),
            false => (timeout_ms.unwrap_or(0), settings.query_bytes_max),
        };
        let writes = !matches!(action, Action::Query { .. });
        Task { action, query: None, writes, text_start: 0, timeout_ms, bytes_max, folder: None }
    }

    pub fn key<'a>(&self, args: Args<'a>) -> &'a [u8] {
        args[if matches!(self.action, Action::Constrain { .. }) { 2 } else { 1 }]
    }

    /// The parameters and the text of a query. Other commands show their name.
    pub fn text<'a>(&self, args: Args<'a>) -> (&'a [u8], &'a [u8]) {
        if matches!(self.action, Action::Query { .. }) {
            args[2].split_at(self.text_start)
        } else {
            (b"", args[0])
        }
    }

    /// The changes that a commit of this task has made.
    pub fn effects<'a>(&self, args: Args<'a>, commit: &'a Commit) -> Vec<&'a [u8]> {
        match self.action {
            Action::Apply { .. } => args[3..].to_vec(),
            _ => commit.effects.iter().map(Vec::as_slice).collect(),
        }
    }

    /// Refuses a command that needs the key to be there, or to be missing.
    pub fn check_key(&self, key: &[u8], is_there: bool) -> Result<(), Error> {
        use Action::*;
        match (&self.action, is_there) {
            (
                Query { may_write: false, .. }
                | Constrain { is_create: false, .. }
                | Bulk { is_begin: false },
                false,
            ) => Err(NO_KEY),
            (Bulk { is_begin: true }, true) => {
                let key = super::attached::shown(key);
                Err(Error::Text(
                    format!("Graph with name '{key}' cannot be created, as key '{key}' already exists.")
                        .into(),
                ))
            }
            _ => Ok(()),
        }
    }

    /// Parses a query, unless that is done.
    pub fn prepare(
        &mut self,
        args: Args,
        graphs: Option<&Graphs>,
        cache: &Cache,
        work: &Work,
    ) -> graph::Result<()> {
        let (Action::Query { options, may_write, .. }, None) = (&self.action, &self.query) else {
            return Ok(());
        };
        let query = Query::parse(args[2], cache, work)?;
        self.writes = query.writes() && !matches!(options.mode, Mode::Explain);
        if self.writes && !may_write {
            return Err(graph::Error::new("graph.RO_QUERY is to be executed only on read-only queries"));
        }
        self.folder = graphs.filter(|_| query.reads_files()).and_then(|graphs| graphs.folder.clone());
        (self.text_start, self.query) = (query.text_start(), Some(query));
        Ok(())
    }

    /// Writes the reply. `version`: `None` for a missing key.
    pub fn run<'a>(
        &self,
        args: Args,
        version: Option<&Version>,
        work: &'a Work<'a>,
        out: &mut Reply,
    ) -> graph::Result<Option<Commit>> {
        let Some(version) = version else { return self.run(args, Some(&Version::default()), work, out) };
        match &self.action {
            Action::Query { schema_version: Some(cached), .. } if *cached != version.schema_version() => {
                out.array(2);
                out.error("version mismatch");
                out.int(version.schema_version().into());
                Ok(None)
            }
            Action::Query { options, .. } => {
                let query = self.query.as_ref().expect("it is prepared");
                query.run_with_folder(version, options, self.folder.clone(), work, out)
            }
            Action::Constrain { is_create, statement } => {
                out.simple(if *is_create { "PENDING" } else { "OK" });
                draft::constrain(version, *is_create, statement, work).map(Some)
            }
            Action::Bulk { is_begin } => {
                let (commit, nodes, edges) =
                    graph::bulk::insert(version, &args[2 + usize::from(*is_begin)..], work)?;
                out.bulk(format!("{nodes} nodes created, {edges} edges created").as_bytes());
                Ok(commit)
            }
            Action::Apply { serial } => {
                out.ok();
                match &args[3..] {
                    [] if *serial == version.serial() => Ok(None),
                    effects => draft::apply(version, *serial, effects, work).map(Some),
                }
            }
        }
    }
}
