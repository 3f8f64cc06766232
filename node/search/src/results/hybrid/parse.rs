//! The arguments of FT.HYBRID: SEARCH, VSIM, COMBINE, then steps and options.

use super::{Fusion, Hybrid, TEXT, VECTOR, Yield, Yielded};
use crate::args::{Args, bad, float, integer};
use crate::error::{Error, Result, shown};
use crate::matching::options::Options;
use crate::query::Nearest;
use crate::results::aggregate::{Aggregate, Step};
use crate::scorer::Scorer;
use crate::settings::Defaults;
use crate::work::RESULTS_MAX;

/// The defaults of Redis 8.4.
const COUNT: usize = 10;
const WINDOW: usize = 20;
const RANK_CONSTANT: f64 = 60.0;
const WEIGHTS: [f64; 2] = [0.3, 0.7];

const YIELD: &str = "YIELD_SCORE_AS";
const NO_DIALECT: Error = Error::text("DIALECT is not supported in FT.HYBRID or any of its subqueries");

impl Hybrid {
    /// Reads the arguments behind the name of the index.
    pub fn parse(args: &[&[u8]], defaults: Defaults) -> Result<Hybrid> {
        let mut options =
            Options::new(Defaults { dialect: defaults.dialect.max(2), scorer: Scorer::Bm25Std, ..defaults });
        options.scores_as_redis_8 = true;
        let mut hybrid = Hybrid {
            text: Vec::new(),
            filter: b"*".to_vec(),
            nearest: Nearest { count: COUNT, ..Nearest::default() },
            radius: None,
            fusion: Fusion::Ranks(RANK_CONSTANT),
            window: WINDOW,
            yielded: Vec::new(),
            aggregate: Aggregate::new(Vec::new(), options),
        };
        let args = &mut Args::new(args);
        // Early clients name the number of searches.
        args.word("2");
        hybrid.read_search(args)?;
        let vector = hybrid.read_vector_search(args)?;
        hybrid.read_rest(args)?;
        let name = vector.strip_prefix(b"$");
        let name =
            name.ok_or(Error::text("Invalid vector argument, expected a parameter name starting with $"))?;
        let value = hybrid.aggregate.options.parameters.get(name);
        hybrid.nearest.vector.value =
            value.ok_or_else(|| Error::new(format!("No such parameter `{}`", shown(name))))?.clone();
        hybrid.complete_steps();
        Ok(hybrid)
    }

    fn read_search(&mut self, args: &mut Args<'_>) -> Result<()> {
        if !args.word("SEARCH") {
            return Err(Error::text("SEARCH argument is required"));
        }
        self.text = value(args, "SEARCH")?.to_vec();
        while !args.word("VSIM") {
            match args.peek().ok_or(Error::text("VSIM argument is required"))? {
                _ if args.word(YIELD) => self.yield_as(value(args, YIELD)?, Yield::Score(TEXT))?,
                _ if args.word("DIALECT") => return Err(NO_DIALECT),
                word if word.eq_ignore_ascii_case(b"SCORER") => _ = self.aggregate.option(args)?,
                word => return Err(unknown(word, "SEARCH")),
            }
        }
        Ok(())
    }

    /// Returns the argument that names the vector.
    fn read_vector_search<'a>(&mut self, args: &mut Args<'a>) -> Result<&'a [u8]> {
        let field = value(args, "VSIM")?.strip_prefix(b"@");
        self.nearest.field = field.ok_or(Error::text("Missing @ prefix for vector field name"))?.to_vec();
        let vector = value(args, "VSIM")?;
        let missing = |name: &str| Error::new(format!("Missing required argument {name}"));
        if args.word("KNN") {
            let [count, effort, _, name] =
                pairs(args.counted("KNN")?, "KNN", ["K", "EF_RUNTIME", "SHARD_K_RATIO", YIELD])?;
            self.nearest.count = count.count()?.ok_or_else(|| missing("K"))?;
            self.nearest.effort = effort.count()?;
            name.value.into_iter().try_for_each(|name| self.yield_as(name, Yield::Score(VECTOR)))?;
        } else if args.word("RANGE") {
            let [radius, epsilon, name] =
                pairs(args.counted("RANGE")?, "RANGE", ["RADIUS", "EPSILON", YIELD])?;
            self.radius = Some(radius.number(0.0)?.ok_or_else(|| missing("RADIUS"))?);
            epsilon.number(f64::MIN_POSITIVE)?;
            name.value.into_iter().try_for_each(|name| self.yield_as(name, Yield::Score(VECTOR)))?;
        }
        // A second FILTER is a step.
        let mut has_filter = false;
        loop {
            if !has_filter && args.word("FILTER") {
                has_filter = true;
                self.read_filter(args)?;
            } else if args.word(YIELD) {
                self.yield_as(value(args, YIELD)?, Yield::Score(VECTOR))?;
            } else {
                return Ok(vector);
            }
        }
    }

    /// A query, or a count of arguments: the query and how it is applied.
    fn read_filter(&mut self, args: &mut Args<'_>) -> Result<()> {
        let all = if args.peek().and_then(integer).is_some() {
            Some(args.counted("FILTER")?)
        } else {
            args.take(1)
        };
        let (query, rest) =
            all.and_then(<[_]>::split_first).ok_or(Error::text("Missing argument count for FILTER"))?;
        let [policy, batch] = pairs(rest, "FILTER", ["POLICY", "BATCH_SIZE"])?;
        batch.count()?;
        self.filter = query.to_vec();
        self.nearest.compares_all = match policy.value.map(<[u8]>::to_ascii_uppercase).as_deref() {
            None | Some(b"BATCHES") => false,
            Some(b"ADHOC" | b"ADHOC_BF") => true,
            Some(_) => return Err(policy.invalid()),
        };
        Ok(())
    }

    fn read_fusion(&mut self, args: &mut Args<'_>) -> Result<()> {
        fn counted<'a>(args: &mut Args<'a>) -> Result<&'a [&'a [u8]]> {
            if args.peek().and_then(integer).is_some() { args.counted("COMBINE") } else { Ok(&[]) }
        }
        let (window, name) = if args.word("RRF") {
            let [constant, window, name] = pairs(counted(args)?, "RRF", ["CONSTANT", "WINDOW", YIELD])?;
            self.fusion = Fusion::Ranks(constant.number(0.0)?.unwrap_or(RANK_CONSTANT));
            (window, name)
        } else if args.word("LINEAR") {
            let [alpha, beta, window, name] =
                pairs(counted(args)?, "LINEAR", ["ALPHA", "BETA", "WINDOW", YIELD])?;
            self.fusion = Fusion::Linear(match (alpha.number(f64::MIN)?, beta.number(f64::MIN)?) {
                (None, None) => WEIGHTS,
                (Some(alpha), Some(beta)) => [alpha, beta],
                (None, _) => return Err(Error::text("Missing value for ALPHA")),
                (_, None) => return Err(Error::text("Missing value for BETA")),
            });
            (window, name)
        } else {
            return Err(bad("COMBINE", "the method is RRF or LINEAR"));
        };
        self.window = window.count()?.unwrap_or(WINDOW);
        let name = if args.word(YIELD) { Some(value(args, YIELD)?) } else { name.value };
        name.into_iter().try_for_each(|name| self.yield_as(name, Yield::Fused))
    }

    fn read_rest(&mut self, args: &mut Args<'_>) -> Result<()> {
        let mut is_unsorted = false;
        while let Some(word) = args.peek() {
            match () {
                () if args.word("COMBINE") => self.read_fusion(args)?,
                () if args.word("NOSORT") => is_unsorted = true,
                () if args.word("DIALECT") => return Err(NO_DIALECT),
                () if args.word("WITHCURSOR") => {
                    return Err(Error::text("WITHCURSOR is not supported in FT.HYBRID"));
                }
                () if self.aggregate.option(args)? => {}
                () => return Err(unknown(word, "FT.HYBRID")),
            }
        }
        if self.aggregate.steps.iter().any(|step| matches!(step, Step::Limit(1.., 0))) {
            return Err(bad("LIMIT", "the offset must be 0 when the count is 0"));
        }
        match is_unsorted && self.aggregate.steps.iter().any(|step| matches!(step, Step::Sort { .. })) {
            true => Err(Error::text("NOSORT is not allowed with SORTBY")),
            false => Ok(()),
        }
    }

    /// Adds what the arguments leave unsaid. Rows have their key and score unless LOAD names their fields. LIMIT holds for what the
    /// last step gives, wherever it stands.
    fn complete_steps(&mut self) {
        let steps = &mut self.aggregate.steps;
        let limit = steps.extract_if(.., |step| matches!(step, Step::Limit(..))).last();
        steps.push(limit.unwrap_or(Step::Limit(0, COUNT)));
        let (mut loaded, mut has_load) = (Vec::new(), false);
        for step in steps.iter_mut() {
            has_load |= matches!(step, Step::Load(_) | Step::LoadAll);
            if let Step::Load(fields) = step {
                loaded.extend(fields.extract_if(.., |(path, _)| path == b"__key" || path == b"__score"));
            }
        }
        let is_hidden = has_load && !steps.iter().any(|step| matches!(step, Step::Group { .. }));
        let is_renamed = self.yielded.iter().any(|yielded| matches!(yielded.what, Yield::Fused));
        for (own, what, is_hidden) in
            [(&b"__key"[..], Yield::Key, is_hidden), (b"__score", Yield::Fused, is_hidden || is_renamed)]
        {
            let names = loaded.iter().filter(|(path, _)| path == own).map(|(_, name)| (&name[..], false));
            for (name, is_hidden) in names.chain([(own, is_hidden)]) {
                if self.yielded.iter().all(|yielded| yielded.name != name) {
                    self.yielded.push(Yielded { name: name.to_vec(), what, is_hidden });
                }
            }
        }
    }

    fn yield_as(&mut self, name: &[u8], what: Yield) -> Result<()> {
        if self.yielded.iter().any(|yielded| yielded.name == name) {
            return Err(Error::new(format!("Property `{}` specified more than once", shown(name))));
        }
        self.yielded.push(Yielded { name: name.to_vec(), what, is_hidden: false });
        Ok(())
    }
}

fn value<'a>(args: &mut Args<'a>, of: &str) -> Result<&'a [u8]> {
    args.next().ok_or_else(|| Error::new(format!("Missing argument value for {of}")))
}

fn unknown(word: &[u8], within: &str) -> Error {
    Error::new(format!("Unknown argument `{}` in {within}", shown(word)))
}

/// An option with its value, if it was given.
struct Pair<'a> {
    name: &'static str,
    value: Option<&'a [u8]>,
}

/// The options with these names, which are all that `args` may have.
fn pairs<'a, const N: usize>(
    args: &'a [&'a [u8]],
    within: &str,
    names: [&'static str; N],
) -> Result<[Pair<'a>; N]> {
    let (mut args, mut pairs) = (Args::new(args), names.map(|name| Pair { name, value: None }));
    while let Some(word) = args.peek() {
        let pair = pairs.iter_mut().find(|pair| args.word(pair.name)).ok_or_else(|| unknown(word, within))?;
        if pair.value.replace(value(&mut args, pair.name)?).is_some() {
            return Err(Error::new(format!("Duplicate {} argument", pair.name)));
        }
    }
    Ok(pairs)
}

impl Pair<'_> {
    fn invalid(&self) -> Error {
        Error::new(format!("Invalid {} value", self.name))
    }
    fn count(&self) -> Result<Option<usize>> {
        let count = |text| integer(text).filter(|count| (1..=RESULTS_MAX as i64).contains(count));
        self.value.map(|text| Ok(count(text).ok_or_else(|| self.invalid())? as usize)).transpose()
    }
    fn number(&self, least: f64) -> Result<Option<f64>> {
        self.value
            .map(|text| float(text).filter(|number| *number >= least).ok_or_else(|| self.invalid()))
            .transpose()
    }
}
