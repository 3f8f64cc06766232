//! Sketches: small summaries of many items that answer approximately. HyperLogLogs are strings; the others are values of their own,
//! with the commands, replies and errors of RedisBloom 2.8. There are no notifications of their changes, as there.

pub mod bloom;
pub mod bloom_dump;
pub mod count_min;
pub mod cuckoo;
pub mod cuckoo_dump;
pub mod hll;
pub mod hyperloglog;
pub mod piece;
pub mod t_digest;
pub mod t_digest_read;
pub mod top_k;

use crate::Error;
use crate::execute::command_context::Cx;
use crate::settings::EvictionPolicy;
use proto::resp::Reply;
use storage::Collection;
use storage::value::sketch::SKETCH_BYTES_MAX;

const NOT_FOUND: Error = Error::text("ERR not found");
const NO_MEMORY: Error = Error::text("ERR Insufficient memory to create filter");

/// How many bytes a new sketch may take: what `maxmemory` leaves. One that a primary has made is made here as well.
fn room<'g>(cx: &Cx<'_, 'g>) -> impl Fn() -> u64 + use<'g> {
    let (engine, settings, is_replayed) = (cx.keys.engine, cx.settings, cx.keys.is_replayed);
    move || match settings.maxmemory {
        _ if is_replayed => SKETCH_BYTES_MAX,
        0 => SKETCH_BYTES_MAX,
        max if settings.maxmemory_policy != EvictionPolicy::NoEviction => max,
        max => max.saturating_sub(engine.keyspace.used_bytes()),
    }
}

/// Tells of each item whether a filter has it. A key that holds something else has none.
fn mexists<F: Collection + 'static>(cx: &mut Cx, has: fn(&F, &[u8]) -> bool) -> Result<(), Error> {
    let items = &cx.args[2..];
    cx.keys.size_limit.check(items.len())?;
    let filter = cx.keys.read_as::<F>(cx.args[1]).ok().flatten();
    cx.out.array(items.len());
    items.iter().for_each(|item| cx.out.bool(filter.is_some_and(|filter| has(filter, item))));
    Ok(())
}

fn total_ns(each: impl Iterator<Item = usize>) -> usize {
    each.fold(0, usize::saturating_add)
}

/// Counts the change of a sketch.
fn changed(cx: &mut Cx, key: &[u8], items: usize) {
    cx.keys.touched(key);
    cx.keys.effects.dirty += items as u64;
}

/// What an INFO command says.
fn reply_numbers(out: &mut Reply, fields: &[(&str, u64)]) {
    out.map(fields.len());
    for (name, value) in fields {
        out.simple(name);
        out.int(*value as i64);
    }
}
