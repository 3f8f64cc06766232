//! FT.AGGREGATE: what it says, as steps that rows go through.

use crate::args::{Args, bad, integer, unknown};
use crate::error::{Error, Result, shown};
use crate::expression::Expression;
use crate::index::{Generation, Index};
use crate::matching::documents::Documents;
use crate::matching::matches::Matches;
use crate::matching::options::Options;
use crate::matching::query_work::QueryWork;
use crate::results::format::Format;
use crate::results::reduce::{Function, Reducer};
use crate::results::search::read_limit;
use crate::settings::Defaults;
use std::collections::BTreeSet;
use std::sync::Arc;

#[derive(Clone, Debug)]
pub struct Aggregate {
    text: Vec<u8>,
    pub(crate) options: Arc<Options>,
    pub steps: Vec<Step>,
    pub has_scores: bool,
    pub cursor: Option<CursorOptions>,
    pub format: Format,
    /// The matches of a JSON path stay text, because a node of an earlier release takes part, which knows no [`Value::Json`](crate::value::Value).
    pub keeps_json_as_text: bool,
}

#[derive(Clone, Copy, Debug)]
pub struct CursorOptions {
    /// Rows of each answer.
    pub count: usize,
    /// For how long it is kept without being read, in ms.
    pub idle_ms: Option<u64>,
    pub format: Format,
}

#[derive(Clone, Debug)]
pub enum Step {
    /// Fields of the documents, and the names that they get.
    Load(Vec<(Vec<u8>, Vec<u8>)>),
    LoadAll,
    Group {
        by: Vec<Vec<u8>>,
        reducers: Vec<Reducer>,
    },
    /// Names, and whether the highest comes first.
    Sort {
        by: Vec<(Vec<u8>, bool)>,
        most: Option<usize>,
    },
    Apply {
        expression: Expression,
        name: Vec<u8>,
    },
    Filter(Expression),
    Limit(usize, usize),
}

/// Rows that a cursor gives at a time, where the command does not say it.
const CURSOR_COUNT: usize = 1000;
const STEPS_MAX: usize = 1024;
/// Rows that SORTBY passes on, where neither MAX nor LIMIT says it.
const SORTED_COUNT: usize = 10;
const SORTED_TWICE: Error =
    Error::text("Multiple SORTBY steps are not allowed. Sort multiple fields in a single step");

/// `@name`, without the sign.
fn property<'a>(name: &'a [u8], of: &str) -> Result<&'a [u8]> {
    name.strip_prefix(b"@").ok_or_else(|| {
        let name = shown(name);
        Error::new(format!("Bad arguments for {of}: Unknown property `{name}`. Did you mean `@{name}`?"))
    })
}

impl Aggregate {
    pub(crate) fn new(text: Vec<u8>, options: Options) -> Aggregate {
        Aggregate {
            text,
            options: Arc::new(options),
            steps: Vec::new(),
            has_scores: false,
            keeps_json_as_text: false,
            cursor: None,
            format: Format::default(),
        }
    }

    /// Reads the arguments behind the name of the index.
    pub fn parse(args: &[&[u8]], defaults: Defaults) -> Result<Aggregate> {
        let mut args = Args::new(args);
        let text = args.next().ok_or(Error::text("No query string provided"))?.to_vec();
        let mut aggregate = Aggregate::new(text, Options::new(defaults));
        while !args.is_empty() {
            let place = args.place();
            if !aggregate.option(&mut args)? {
                return Err(unknown(args.peek().unwrap_or_default(), place));
            }
        }
        aggregate.steps = arranged(aggregate.steps)?;
        aggregate.cursor.iter_mut().for_each(|cursor| cursor.format = aggregate.format);
        let has_limit = aggregate.steps.iter().any(|step| matches!(step, Step::Limit(..)));
        if !has_limit && defaults.rows_max < crate::settings::UNLIMITED {
            aggregate.steps.push(Step::Limit(0, defaults.rows_max));
        }
        Ok(aggregate)
    }

    /// Reads an option or a step. False: the next argument begins none.
    pub(crate) fn option(&mut self, args: &mut Args<'_>) -> Result<bool> {
        if Arc::make_mut(&mut self.options).read(args)? {
            return Ok(true);
        }
        let step = if args.word("LOAD") {
            read_load(args)?
        } else if args.word("GROUPBY") {
            read_group(args)?
        } else if args.word("SORTBY") {
            if matches!(self.steps.last(), Some(Step::Sort { .. })) {
                return Err(SORTED_TWICE);
            }
            read_sort(args)?
        } else if args.word("APPLY") {
            let text = args.next().ok_or_else(|| bad("APPLY", "Expected an argument, but none provided"))?;
            let expression = Expression::parse(text)?;
            let name = match args.word("AS") {
                true => args.next().ok_or_else(|| bad("AS", "Expected an argument, but none provided"))?,
                false => text,
            };
            Step::Apply { expression, name: name.to_vec() }
        } else if args.word("FILTER") {
            let text = args.next().ok_or_else(|| bad("FILTER", "Expected an argument, but none provided"))?;
            Step::Filter(Expression::parse(text)?)
        } else if args.word("LIMIT") {
            let (offset, count) = self.options.settings.limit_of_rows(read_limit(args)?)?;
            Step::Limit(offset, count)
        } else if args.word("WITHCURSOR") {
            self.cursor = Some(read_cursor(args)?);
            return Ok(true);
        } else if args.word("ADDSCORES") {
            self.has_scores = true;
            return Ok(true);
        } else if args.word("FORMAT") {
            self.format = Format::parse(args)?;
            return Ok(true);
        } else {
            return Ok(false);
        };
        // A second limit behind the first takes its place.
        if matches!((&step, self.steps.last()), (Step::Limit(..), Some(Step::Limit(..)))) {
            self.steps.pop();
        }
        if self.steps.len() == STEPS_MAX {
            return Err(Error::new(format!("More than {STEPS_MAX} steps")));
        }
        self.steps.push(step);
        Ok(true)
    }

    /// 0: none.
    pub fn timeout_ms(&self) -> u64 {
        self.options.timeout_ms
    }
    /// See [`Options::size_ahead`].
    pub fn size_ahead(&self, index: &Index) -> usize {
        Options::size_ahead(index, &self.text)
    }
    /// As [`Self::begin_with`], without limits and for vectors that the index has exactly.
    pub fn begin(&self, index: &Index, now_ms: i64) -> Result<Matches> {
        self.plan(index, now_ms, &QueryWork::default())
    }
    /// Finds the lists of the query.
    pub fn begin_with(&self, index: &Index, now_ms: i64, documents: &mut dyn Documents) -> Result<Matches> {
        self.plan(index, now_ms, &QueryWork::new(documents))
    }
    pub(crate) fn plan(&self, index: &Index, now_ms: i64, work: &QueryWork<'_>) -> Result<Matches> {
        self.options.run(index, index.current(), &self.text, now_ms, work)
    }
    /// The query over no documents, which is all that [`Self::join`] needs.
    pub fn outline(&self, index: &Index) -> Result<Matches> {
        self.options.run(
            index,
            Arc::new(Generation::apart(index.schema())),
            &self.text,
            0,
            &QueryWork::default(),
        )
    }
    pub fn dialect(&self) -> u8 {
        self.options.dialect
    }
}

/// The SORTBY and the LIMIT between two GROUPBY. RediSearch carries them out together, where the first of them stands.
#[derive(Default)]
struct Arrangement {
    place: usize,
    by: Option<Vec<(Vec<u8>, bool)>>,
    offset: Option<usize>,
    /// Of LIMIT or MAX, whichever came last.
    count: Option<usize>,
}

fn arranged(steps: Vec<Step>) -> Result<Vec<Step>> {
    let (mut out, mut open) = (Vec::new(), None::<Arrangement>);
    for step in steps {
        if let Some(done) = open.take_if(|open| open.ends_before(&step, &out)) {
            done.insert_into(&mut out);
        }
        let begin = || Arrangement { place: out.len(), ..Arrangement::default() };
        match step {
            Step::Sort { by, most } => {
                let open = open.get_or_insert_with(begin);
                // As in RediSearch, `LIMIT 0 0` asks for no rows at all.
                if (open.offset, open.count) != (Some(0), Some(0)) {
                    open.count = most.or(open.count);
                }
                if open.by.replace(by).is_some() {
                    return Err(SORTED_TWICE);
                }
            }
            Step::Limit(offset, count) => {
                let open = open.get_or_insert_with(begin);
                (open.offset, open.count) = (Some(offset), Some(count));
            }
            step => out.push(step),
        }
    }
    open.into_iter().for_each(|last| last.insert_into(&mut out));
    Ok(out)
}

impl Arrangement {
    /// Two pipelines that RediSearch refuses run in their order here: sorting the best rows again, and sorting by what was
    /// computed behind a LIMIT.
    fn ends_before(&self, step: &Step, before: &[Step]) -> bool {
        match step {
            Step::Sort { .. } if self.by.is_some() => self.count.is_some(),
            Step::Sort { by, .. } => {
                let names: BTreeSet<&Vec<u8>> = by.iter().map(|(name, _)| name).collect();
                before[self.place..].iter().any(|step| match step {
                    Step::Apply { name, .. } => names.contains(name),
                    Step::Load(fields) => {
                        fields.iter().any(|(path, name)| path != name && names.contains(name))
                    }
                    _ => false,
                })
            }
            step => matches!(step, Step::Group { .. }),
        }
    }

    fn insert_into(self, steps: &mut Vec<Step>) {
        let (count, offset) = (self.count.unwrap_or(SORTED_COUNT), self.offset);
        let sort = self.by.map(|by| Step::Sort { by, most: Some(count.saturating_add(offset.unwrap_or(0))) });
        steps.splice(
            self.place..self.place,
            sort.into_iter().chain(offset.map(|offset| Step::Limit(offset, count))),
        );
    }
}

fn read_load(args: &mut Args<'_>) -> Result<Step> {
    if args.word("*") {
        return Ok(Step::LoadAll);
    }
    let mut taken = Args::new(args.counted("LOAD")?);
    let mut fields = Vec::new();
    while let Some(path) = taken.next() {
        let path = path.strip_prefix(b"@").unwrap_or(path);
        let name = match taken.word("AS") {
            true => taken.next().ok_or(Error::text("LOAD path AS name - must be accompanied with NAME"))?,
            false => path,
        };
        fields.push((path.to_vec(), name.to_vec()));
    }
    Ok(Step::Load(fields))
}

fn read_group(args: &mut Args<'_>) -> Result<Step> {
    let by = args.counted("GROUPBY")?.iter();
    let by = by.map(|name| property(name, "GROUPBY").map(<[u8]>::to_vec)).collect::<Result<_>>()?;
    let mut reducers = Vec::new();
    while args.word("REDUCE") {
        let name = args.next().ok_or_else(|| bad("REDUCE", "Expected an argument, but none provided"))?;
        let own = args.counted(&shown(name).to_ascii_uppercase())?;
        let function = Function::parse(name, own)?;
        let name = match args.word("AS") {
            true => args.next().ok_or_else(|| bad("AS", "Expected an argument, but none provided"))?.to_vec(),
            false => {
                let words: Vec<Vec<u8>> = own
                    .iter()
                    .map(|arg| arg.strip_prefix(b"@").unwrap_or(arg).to_ascii_lowercase())
                    .collect();
                [b"__generated_alias", name.to_ascii_lowercase().as_slice(), &words.join(&b","[..])].concat()
            }
        };
        reducers.push(Reducer { function, name });
    }
    Ok(Step::Group { by, reducers })
}

fn read_sort(args: &mut Args<'_>) -> Result<Step> {
    let mut taken = Args::new(args.counted("SORTBY")?);
    let mut by: Vec<(Vec<u8>, bool)> = Vec::new();
    while let Some(name) = taken.next() {
        let Some(name) = name.strip_prefix(b"@") else {
            return Err(Error::new(format!("MISSING ASC or DESC after sort field ({})", shown(name))));
        };
        let is_descending = taken.word("DESC");
        let _ = !is_descending && taken.word("ASC");
        by.push((name.to_vec(), is_descending));
    }
    let most = match args.word("MAX") {
        true => Some(args.count("MAX")?).filter(|most| *most > 0),
        false => None,
    };
    Ok(Step::Sort { by, most })
}

fn read_cursor(args: &mut Args<'_>) -> Result<CursorOptions> {
    let mut options = CursorOptions { count: CURSOR_COUNT, idle_ms: None, format: Format::default() };
    loop {
        let (is_count, name) = match () {
            () if args.word("COUNT") => (true, "COUNT"),
            () if args.word("MAXIDLE") => (false, "MAXIDLE"),
            () => return Ok(options),
        };
        let number = integer(args.next().unwrap_or_default()).and_then(|n| u64::try_from(n).ok());
        let number = number.ok_or_else(|| bad(name, "Could not convert argument to expected type"))?;
        if number == 0 {
            return Err(bad(name, "Value is outside acceptable bounds"));
        }
        if is_count { options.count = number as usize } else { options.idle_ms = Some(number) }
    }
}
