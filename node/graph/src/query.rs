//! One query, from its text to its reply.

use crate::cache::{Cache, Checked};
use crate::context::Run;
use crate::csv_file::Folder;
use crate::draft::{Commit, Deleted, Draft, Statistics};
use crate::error::refuse;
use crate::functions::State;
use crate::run::{Execution, Flow, Halt, Reader, Row, Writer, ended};
use crate::value::Value;
use crate::work::Work;
use crate::{Error, Result, check, reply, syntax};
use proto::resp::Reply;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use storage::value::property_graph::Version;

/// A checked text with the values of its parameters.
pub struct Query {
    checked: Arc<Checked>,
    parameters: Vec<Value>,
    lacks_parameter: bool,
    has_times_as_text: bool,
    is_cached: bool,
    text_start: usize,
}

#[derive(Clone, Default)]
pub struct Options {
    pub mode: Mode,
    pub is_compact: bool,
    /// The reply is cut behind so many rows.
    pub rows_max: Option<u64>,
    /// Since 1970, for `timestamp()`.
    pub now_ms: i64,
    pub seed: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Mode {
    #[default]
    Rows,
    /// The plan. Nothing runs.
    Explain,
    /// The query runs, writes included. The reply is its plan with rows and times.
    Profile,
}

impl Query {
    pub fn parse(text: &[u8], cache: &Cache, work: &Work) -> Result<Query> {
        work.prepare(text.len())?;
        let text = str::from_utf8(text)
            .map_err(|error| Error::new(format!("Query is not UTF-8 at offset {}", error.valid_up_to())))?;
        let (given, text_start) = syntax::parameters(text, work)?;
        let text = &text[text_start..];
        let has_rewrites =
            !given.iter().any(|(name, value)| name == REWRITES && matches!(value, Value::Bool(false)));
        let has_times_as_text =
            given.iter().any(|(name, value)| name == TIMES_AS_TEXT && matches!(value, Value::Bool(true)));
        let cached = cache.get(text).filter(|checked| checked.program.has_rewrites == has_rewrites);
        let is_cached = cached.is_some();
        let checked = match cached {
            Some(checked) => checked,
            None => {
                let program = check::check(&syntax::parse(text, work)?, has_rewrites, work)?;
                let checked = Arc::new(Checked { program, was_long: false.into() });
                cache.insert(text, &checked);
                checked
            }
        };
        let mut parameters = vec![None; checked.program.parameters.len()];
        for (name, value) in given {
            if let Some(&number) = checked.program.parameters.get(&name) {
                parameters[number] = Some(value);
            }
        }
        let lacks_parameter = parameters.iter().any(Option::is_none);
        let parameters = parameters.into_iter().map(Option::unwrap_or_default).collect();
        Ok(Query { checked, parameters, lacks_parameter, has_times_as_text, is_cached, text_start })
    }

    /// Whether it has a clause that can change a graph.
    pub fn writes(&self) -> bool {
        self.checked.program.query.writes()
    }
    /// Whether it has LOAD CSV, and so may wait for a disk.
    #[doc(hidden)]
    pub fn reads_files(&self) -> bool {
        self.checked.program.reads_files
    }
    /// What [`Query::set_long`] last said of this text.
    pub fn was_long(&self) -> bool {
        self.checked.was_long.load(Relaxed)
    }
    pub fn set_long(&self, is_long: bool) {
        self.checked.was_long.store(is_long, Relaxed);
    }
    /// Where the text behind the parameters begins.
    pub fn text_start(&self) -> usize {
        self.text_start
    }

    /// Appends the whole reply, or with `Err` nothing. `graph` stays as it is: the commit has the next version.
    pub fn run(
        &self,
        graph: &Version,
        options: &Options,
        work: &Work,
        out: &mut Reply,
    ) -> Result<Option<Commit>> {
        self.run_with_folder(graph, options, None, work, out)
    }

    /// As [`Query::run`]. LOAD CSV reads the files of `folder`.
    #[doc(hidden)]
    pub fn run_with_folder(
        &self,
        graph: &Version,
        options: &Options,
        folder: Option<Arc<dyn Folder>>,
        mut work: &Work,
        out: &mut Reply,
    ) -> Result<Option<Commit>> {
        let start = out.len();
        self.answer(graph, options, folder, &Work::part_of(&mut work), out)
            .inspect_err(|_| out.truncate(start))
    }

    fn answer<'q>(
        &'q self,
        graph: &Version,
        options: &Options,
        folder: Option<Arc<dyn Folder>>,
        work: &'q Work<'q>,
        out: &mut Reply,
    ) -> Result<Option<Commit>> {
        let program = &self.checked.program;
        let _held = work.hold(self.parameters.iter().map(Value::bytes).sum())?;
        let run = Run {
            state: State::new(options.now_ms, options.seed),
            seed: options.seed,
            has_times_as_text: self.has_times_as_text,
            folder,
        };
        let execution = Execution::new(program, &self.parameters, work, run, options.mode == Mode::Profile);
        let row = &mut vec![Value::Null; program.variables.len()];
        let mut count = 0;
        let (_, commit) = match options.mode {
            Mode::Explain => Default::default(),
            Mode::Rows => return self.rows(graph, options, &execution, row, out),
            Mode::Profile => self.execute(graph, &execution, row, &mut |_, _| {
                count += 1;
                Ok(())
            })?,
        };
        execution.count_results(count);
        let lines = execution.reader(graph, &Deleted::default()).explain(row)?;
        out.array(lines.len());
        lines.iter().for_each(|line| out.bulk(line.as_bytes()));
        Ok(commit)
    }

    fn rows<'q>(
        &'q self,
        graph: &Version,
        options: &Options,
        execution: &Execution<'q>,
        row: &mut Row,
        out: &mut Reply,
    ) -> Result<Option<Commit>> {
        let program = &self.checked.program;
        out.array(if program.header.is_some() { 3 } else { 1 });
        if let Some(names) = &program.header {
            reply::header(out, names, options.is_compact);
        }
        let (mark, mut count, mut held) = (out.mark(), 0, execution.work.held());
        let (statistics, commit) = self.execute(graph, execution, row, &mut |reader, row| {
            if program.header.is_none() || options.rows_max == Some(count as u64) {
                return Err(Halt::Enough);
            }
            count += 1;
            out.array(program.query.columns.len());
            for &column in &program.query.columns {
                reply::cell(out, &reader.cx, &row[column], options.is_compact)?;
                held.set(out.len() - mark)?;
            }
            Ok(())
        })?;
        if program.header.is_some() {
            out.array_at(mark, count);
        }
        reply::statistics(out, &statistics, self.is_cached, execution.work.elapsed_ns());
        Ok(commit)
    }

    fn execute<'q>(
        &'q self,
        graph: &Version,
        execution: &Execution<'q>,
        row: &mut Row,
        sink: &mut dyn FnMut(&Reader, &mut Row) -> Flow,
    ) -> Result<(Statistics, Option<Commit>)> {
        if self.lacks_parameter {
            refuse!("Missing parameters");
        }
        let query = &self.checked.program.query;
        if query.writes() {
            let mut writer = Writer { execution, draft: Draft::new(graph, execution.work) };
            writer.union(query, row, sink)?;
            return writer.draft.finish();
        }
        let deleted = Deleted::default();
        let reader = execution.reader(graph, &deleted);
        ended(reader.union(query, row, &mut |row| sink(&reader, row))).map(|()| Default::default())
    }
}

/// With this parameter false a query runs as it is written. The answer must be the same.
const REWRITES: &str = "shoal_rewrites";
/// With this parameter true a compact reply has dates, times and durations as strings, which keep their fractions.
const TIMES_AS_TEXT: &str = "shoal_times_as_text";
