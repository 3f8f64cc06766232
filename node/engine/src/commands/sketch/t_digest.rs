//! Distributions of observations: TDIGEST.CREATE, TDIGEST.ADD, TDIGEST.MERGE. What is asked of them is in [`super::t_digest_read`], the
//! value in [`storage::value::sketch::t_digest`].

use super::{changed, room};
use crate::Error;
use crate::commands::collection::wrong_arity;
use crate::execute::command_context::Cx;
use crate::keys::Budget;
use crate::spec::{Arg, Command, Group, Handler, KeySpec, flag, key};
use crate::text::number::{parse_f64, parse_i64};
use storage::{Collection, TDigest};

pub(super) const BASE: Command = Command { group: Group::TDigest, since: "2.4.0", ..Command::BASE };

pub(super) const NO_KEY: Error = Error::text("ERR T-Digest: key does not exist");
const OVERFLOW: Error = Error::text("ERR T-Digest: overflow detected");
const COMPRESSION: u64 = 100;

fn create_digest(cx: &Cx, compression: u64) -> Result<TDigest, Error> {
    TDigest::with(compression, room(cx)()).ok_or(Error::text("ERR T-Digest: allocation failed"))
}
fn parse_compression(text: &[u8]) -> Result<u64, Error> {
    let number = parse_i64(text).ok_or(Error::text("ERR T-Digest: error parsing compression parameter"))?;
    let number = u64::try_from(number).ok().filter(|number| *number > 0);
    number.ok_or(Error::text("ERR T-Digest: compression parameter needs to be a positive integer"))
}

/// Each new node moves those behind it.
fn check_additions(budget: &Budget, digest: &TDigest, added: usize) -> Result<(), Error> {
    const MOVED_IN_NS: usize = 10;
    let nodes = digest.capacity().min(digest.nodes().len() + added);
    budget.allow_for(added * size_of::<f64>());
    budget.expect(added.saturating_mul(100 + nodes / MOVED_IN_NS))
}

pub const TDIGEST_CREATE: Command = Command {
    name: "tdigest.create",
    summary: "Creates an empty t-digest.",
    arity: -2,
    flags: flag::WRITE | flag::DENYOOM,
    keys: &[KeySpec::one(1, key::RW | key::INSERT)],
    args: &[Arg::key("key", 0), Arg::integer("compression").token("COMPRESSION").optional()],
    run: Handler::Keys(create),
    ..BASE
};
fn create(cx: &mut Cx) -> Result<(), Error> {
    let key = cx.args[1];
    if !matches!(cx.args.len(), 2 | 4) {
        return Err(wrong_arity(cx));
    }
    match cx.keys.peek(key).map(|entry| TDigest::of(entry.value()).is_some()) {
        None => {}
        Some(true) => return Err(Error::text("ERR T-Digest: key already exists")),
        Some(false) => return Err(Error::WrongType),
    }
    let compression = match cx.args.len() {
        2 => COMPRESSION,
        _ if !cx.is_word(2, "COMPRESSION") => return Err(Error::text("ERR T-Digest: wrong keyword")),
        _ => parse_compression(cx.args[3])?,
    };
    let digest = create_digest(cx, compression)?;
    cx.keys.store(key, digest.into_value(), None);
    changed(cx, key, 1);
    cx.out.ok();
    Ok(())
}

pub const TDIGEST_RESET: Command = Command {
    name: "tdigest.reset",
    summary: "Forgets all observations of a t-digest.",
    arity: 2,
    flags: flag::WRITE | flag::DENYOOM,
    keys: &[KeySpec::one(1, key::RW | key::DELETE)],
    args: &[Arg::key("key", 0)],
    run: Handler::Keys(reset),
    ..BASE
};
fn reset(cx: &mut Cx) -> Result<(), Error> {
    let key = cx.args[1];
    cx.keys.update(key, TDigest::reset)?.ok_or(NO_KEY)?;
    changed(cx, key, 1);
    cx.out.ok();
    Ok(())
}

pub const TDIGEST_ADD: Command = Command {
    name: "tdigest.add",
    summary: "Adds observations to a t-digest.",
    complexity: "O(n) where n is the number of observations",
    arity: -3,
    flags: flag::WRITE | flag::DENYOOM,
    keys: &[KeySpec::one(1, key::RW | key::UPDATE)],
    args: &[Arg::key("key", 0), Arg::double("value").multiple()],
    run: Handler::Keys(add),
    ..BASE
};
fn add(cx: &mut Cx) -> Result<(), Error> {
    let (key, texts) = (cx.args[1], &cx.args[2..]);
    let budget = cx.keys.budget();
    let digest = cx.keys.read_as::<TDigest>(key)?.ok_or(NO_KEY)?;
    check_additions(&budget, digest, texts.len())?;
    let values = texts.iter().map(|text| match parse_f64(text) {
        Some(value) if value.is_finite() => Ok(value),
        Some(value) if value.is_infinite() => {
            Err(Error::text("ERR T-Digest: val parameter needs to be a finite number"))
        }
        _ => Err(Error::text("ERR T-Digest: error parsing val parameter")),
    });
    let values = values.collect::<Result<Vec<f64>, _>>()?;
    let added = cx.keys.update(key, |digest: &mut TDigest| digest.add(&values))?.expect("it was read");
    changed(cx, key, values.len());
    added.map_err(|_| OVERFLOW)?;
    cx.out.ok();
    Ok(())
}

pub const TDIGEST_MERGE: Command = Command {
    name: "tdigest.merge",
    summary: "Adds the observations of t-digests to another, which is created if it does not exist.",
    complexity: "O(n) where n is the number of nodes of all",
    arity: -4,
    flags: flag::WRITE | flag::DENYOOM,
    keys: &[KeySpec::one(1, key::RW | key::INSERT), KeySpec::counted(2, key::RO | key::ACCESS)],
    args: &[
        Arg::key("destination-key", 0),
        Arg::integer("numkeys"),
        Arg::key("source-key", 1).multiple(),
        Arg::integer("compression").token("COMPRESSION").optional(),
        Arg::word("override", "OVERRIDE").optional(),
    ],
    run: Handler::Keys(merge),
    ..BASE
};
fn merge(cx: &mut Cx) -> Result<(), Error> {
    let key = cx.args[1];
    let (sources, options) = merge_sources(cx)?;
    let target = cx.keys.read_as::<TDigest>(key)?.cloned();
    let (compression, is_replaced) = merge_options(cx, options)?;
    let (mut all, budget) = (Vec::with_capacity(sources.len()), cx.keys.budget());
    for source in sources {
        let source = cx.keys.read_as::<TDigest>(source)?.ok_or(NO_KEY)?;
        budget.take(source.heap_bytes())?;
        all.push(source.clone());
    }
    let highest = all.iter().map(TDigest::compression).max().unwrap_or(COMPRESSION);
    let target = target.filter(|_| !is_replaced);
    let compression = compression.or(target.as_ref().map(TDigest::compression)).unwrap_or(highest);
    all.splice(..0, target);
    let mut merged = create_digest(cx, compression)?;
    let nodes = all.iter().map(|digest| digest.nodes().len()).sum();
    check_additions(&budget, &merged, nodes)?;
    all.iter().try_for_each(|digest| merged.add_all(digest)).map_err(|_| OVERFLOW)?;
    cx.keys.store(key, merged.into_value(), None);
    changed(cx, key, 1);
    cx.out.ok();
    Ok(())
}

/// The keys that are merged, and what follows them.
fn merge_sources<'a>(cx: &Cx<'a, '_>) -> Result<(&'a [&'a [u8]], &'a [&'a [u8]]), Error> {
    let count = parse_i64(cx.args[2]).ok_or(Error::text("ERR T-Digest: error parsing numkeys"))?;
    let count = usize::try_from(count).ok().filter(|count| *count > 0);
    let count = count.ok_or(Error::text("ERR T-Digest: numkeys needs to be a positive integer"))?;
    cx.args[3..].split_at_checked(count).ok_or_else(|| wrong_arity(cx))
}
/// The compression if it is given, and whether what the target had is forgotten.
fn merge_options(cx: &Cx, options: &[&[u8]]) -> Result<(Option<u64>, bool), Error> {
    let position = |word: &str| options.iter().position(|arg| arg.eq_ignore_ascii_case(word.as_bytes()));
    let compression = match position("COMPRESSION") {
        Some(at) => Some(parse_compression(options.get(at + 1).ok_or_else(|| wrong_arity(cx))?)?),
        None => None,
    };
    let is_replaced = position("OVERRIDE").is_some();
    if !options.is_empty() && compression.is_none() && !is_replaced {
        return Err(Error::text("ERR T-Digest: wrong keyword"));
    }
    Ok((compression, is_replaced))
}

pub static COMMANDS: &[Command] = &[TDIGEST_CREATE, TDIGEST_RESET, TDIGEST_ADD, TDIGEST_MERGE];

#[cfg(test)]
mod tests {
    use crate::testing::{Runner, run};

    const NO_KEY: &str = "-ERR T-Digest: key does not exist\r\n";

    #[test]
    fn observations_are_added_merged_and_forgotten() {
        let mut r = Runner::default();
        r.all(&["TDIGEST.CREATE {k}a", "TDIGEST.CREATE {k}b COMPRESSION 200"]);
        assert_eq!(r.run("TDIGEST.ADD {k}a 1 2 3"), "+OK\r\n");
        r.run("TDIGEST.ADD {k}b 10 20");
        let max = |r: &mut Runner, key: &str| r.run(&format!("TDIGEST.BYRANK {key} 0 4 5"));
        assert_eq!(r.run("TDIGEST.MERGE {k}all 2 {k}a {k}b"), "+OK\r\n");
        assert_eq!(max(&mut r, "{k}all"), "*3\r\n$1\r\n1\r\n$2\r\n20\r\n$3\r\ninf\r\n");
        r.run("TDIGEST.MERGE {k}all 1 {k}a");
        assert!(r.run("TDIGEST.INFO {k}all").contains("+Observations\r\n:8\r\n"));
        r.run("TDIGEST.MERGE {k}all 1 {k}a COMPRESSION 50 OVERRIDE");
        let info = r.run("TDIGEST.INFO {k}all");
        assert!(
            info.contains("+Observations\r\n:3\r\n") && info.contains("+Compression\r\n:50\r\n"),
            "{info}"
        );
        assert_eq!(r.all(&["TDIGEST.RESET {k}all", "TDIGEST.MAX {k}all"]), "$3\r\nnan\r\n");
        assert_eq!(r.run("TYPE {k}a"), "+TDIS-TYPE\r\n");
    }

    #[test]
    fn what_is_refused() {
        for (line, reply) in [
            ("TDIGEST.CREATE k", "-ERR T-Digest: key already exists\r\n"),
            ("TDIGEST.CREATE new x 5", "-ERR T-Digest: wrong keyword\r\n"),
            ("TDIGEST.CREATE new COMPRESSION x", "-ERR T-Digest: error parsing compression parameter\r\n"),
            (
                "TDIGEST.CREATE new COMPRESSION 0",
                "-ERR T-Digest: compression parameter needs to be a positive integer\r\n",
            ),
            ("TDIGEST.CREATE new COMPRESSION 9000000000000", "-ERR T-Digest: allocation failed\r\n"),
            (
                "TDIGEST.CREATE new COMPRESSION",
                "-ERR wrong number of arguments for 'tdigest.create' command\r\n",
            ),
            ("TDIGEST.ADD k 1 x", "-ERR T-Digest: error parsing val parameter\r\n"),
            ("TDIGEST.ADD k inf", "-ERR T-Digest: val parameter needs to be a finite number\r\n"),
            ("TDIGEST.ADD new 1", NO_KEY),
            ("TDIGEST.RESET new", NO_KEY),
            ("TDIGEST.MERGE k 1 new", NO_KEY),
            ("TDIGEST.MERGE k x k", "-ERR T-Digest: error parsing numkeys\r\n"),
            ("TDIGEST.MERGE k 0 k", "-ERR T-Digest: numkeys needs to be a positive integer\r\n"),
            ("TDIGEST.MERGE k 2 k", "-ERR wrong number of arguments for 'tdigest.merge' command\r\n"),
            ("TDIGEST.MERGE k 1 k x", "-ERR T-Digest: wrong keyword\r\n"),
        ] {
            assert_eq!(run(&["TDIGEST.CREATE k", line]), reply, "{line}");
        }
        assert_eq!(run(&["SET k v", "TDIGEST.ADD k 1"]).split(' ').next(), Some("-WRONGTYPE"));
    }
}
