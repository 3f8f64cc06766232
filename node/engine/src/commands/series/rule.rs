//! TS.CREATERULE and TS.DELETERULE.

use super::query::{AGGREGATOR, DURATION, parse_aggregation};
use super::words::{Words, parse_time};
use super::{WRITE, links, peek};
use crate::Error;
use crate::execute::command_context::Cx;
use crate::settings::notify;
use crate::spec::{Arg, Command, Handler, KeySpec, flag, key};
use storage::value::series::{Buckets, Rule};

const SOURCE: Arg = Arg::key("source", 0);
const DESTINATION: Arg = Arg::key("destination", 1);

pub const CREATERULE: Command = Command {
    name: "ts.createrule",
    summary: "Creates a rule that writes each bucket of a time series as one sample to another.",
    arity: -6,
    keys: &[KeySpec::one(1, key::RW | key::ACCESS | key::UPDATE), KeySpec::one(2, key::RW | key::UPDATE)],
    args: &[SOURCE, DESTINATION, AGGREGATOR, DURATION, Arg::integer("alignment").optional()],
    run: Handler::Keys(create_rule),
    ..WRITE
};
fn create_rule(cx: &mut Cx) -> Result<(), Error> {
    let (source, destination, rule) = (cx.args[1], cx.args[2], parse_rule(cx)?);
    if source == destination {
        return Err(refusal!("the source key and destination key should be different"));
    }
    if !cx.keys.may_link(source, destination) {
        return Err(Error::CrossSlot);
    }
    [source, destination].into_iter().try_for_each(|key| cx.keys.reach_partners(key))?;
    peek(cx.keys, source)?;
    if links::source(cx.keys, source).is_some() {
        return Err(refusal!("the source key already has a source rule"));
    }
    peek(cx.keys, destination)?;
    if !links::rules(cx.keys, destination).is_empty() {
        return Err(refusal!("the destination key already has a dst rule"));
    }
    if links::source(cx.keys, destination).is_some() {
        return Err(refusal!("the destination key already has a src rule"));
    }
    links::link(cx.keys, source, rule);
    cx.keys.changed(source, notify::MODULE, "ts.createrule:src");
    cx.keys.changed(destination, notify::MODULE, "ts.createrule:dest");
    cx.out.ok();
    Ok(())
}

fn parse_rule(cx: &Cx) -> Result<Rule, Error> {
    let words = Words::of(cx.args, 3);
    let rest =
        words.behind("AGGREGATION").filter(|_| cx.args.len() <= 7).ok_or_else(|| words.wrong_arity())?;
    let (lists, duration_ms) = parse_aggregation(rest, 1)?;
    let [aggregator] = lists[0][..] else {
        return Err(refusal!("CREATERULE requires exactly one aggregation type"));
    };
    let alignment = rest
        .get(2)
        .map_or(Some(0), |word| parse_time(word))
        .ok_or(refusal!("Couldn't parse alignTimestamp"))?;
    Ok(Rule::new(cx.args[2], aggregator, Buckets { duration_ms, alignment }))
}

pub const DELETERULE: Command = Command {
    name: "ts.deleterule",
    summary: "Deletes a rule of compaction. Its destination stays.",
    arity: 3,
    flags: flag::WRITE | flag::LINKED,
    args: &[SOURCE, DESTINATION],
    run: Handler::Keys(delete_rule),
    ..CREATERULE
};
fn delete_rule(cx: &mut Cx) -> Result<(), Error> {
    let (source, destination) = (cx.args[1], cx.args[2]);
    peek(cx.keys, source)?;
    cx.keys.reach_partners(source)?;
    let mut rules = links::rules(cx.keys, source);
    let index = rules.iter().position(|rule| *rule.destination == *destination);
    rules.remove(index.ok_or(refusal!("compaction rule does not exist"))?);
    links::set(cx.keys, source, None, rules);
    links::set(cx.keys, destination, None, Vec::new());
    cx.keys.changed(source, notify::MODULE, "ts.deleterule:src");
    cx.keys.changed(destination, notify::MODULE, "ts.deleterule:dest");
    cx.out.ok();
    Ok(())
}
