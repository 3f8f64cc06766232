//! GRAPH.SLOWLOG and GRAPH.MEMORY.

use super::attached::{Attached, shown};
use super::key::peek;
use super::{KEY, NO_KEY, READ};
use crate::Error;
use crate::execute::command_context::Cx;
use crate::spec::{Arg, Command, Handler, KeySpec, flag, key};
use crate::text::number::parse_u64;
use proto::resp::{Reply, percent_g};
use storage::value::property_graph::{Entity, Version};

pub const SLOWLOG: Command = Command {
    name: "graph.slowlog",
    summary: "Returns or forgets the ten slowest queries of a graph at this node.",
    arity: -2,
    args: &[KEY, Arg::word("reset", "RESET").optional()],
    flags: READ.flags | flag::MAY_RESET,
    run: Handler::Keys(slow_log),
    ..READ
};

fn slow_log(cx: &mut Cx) -> Result<(), Error> {
    let is_reset = match cx.args.len() {
        2 => false,
        3 if cx.is_word(2, "RESET") => true,
        3 => return Err(Error::text("Unknown subcommand")),
        _ => return Err(Error::Arity("graph.SLOWLOG".into())),
    };
    let (mut attached, out) = (Attached::find(peek(cx.keys, cx.args[1])?.ok_or(NO_KEY)?), &mut *cx.out);
    if is_reset {
        attached.iter_mut().for_each(|attached| attached.slow = Vec::new());
        out.ok();
        return Ok(());
    }
    let all = attached.as_ref().map_or(&[][..], |attached| &attached.slow);
    out.array(all.len());
    for query in all {
        out.array(5);
        out.bulk_int(query.at_s);
        out.bulks(
            [&query.command, &query.text, &percent_g(query.us as f64 / 1000.0, 5)]
                .into_iter()
                .map(String::as_bytes),
        );
        if query.parameters.is_empty() { out.null() } else { out.bulk(query.parameters.as_bytes()) }
    }
    Ok(())
}

pub const MEMORY: Command = Command {
    name: "graph.memory",
    summary: "Returns the memory of a graph's parts, in whole MiB.",
    complexity: "O(N) where N is the number of labels and relationship types.",
    arity: -3,
    keys: &[KeySpec::one(2, key::RO | key::ACCESS)],
    args: &[Arg::word("usage", "USAGE"), KEY, Arg::integer("count").token("SAMPLES").optional()],
    run: Handler::Keys(memory),
    ..READ
};

fn memory(cx: &mut Cx) -> Result<(), Error> {
    check_memory_words(cx)?;
    let limit = cx.keys.size_limit;
    let graph = peek(cx.keys, cx.args[2])?.ok_or(NO_KEY)?.version();
    limit.check(graph.labels(Entity::Node).len() + graph.labels(Entity::Edge).len())?;
    let parts = graph.memory();
    // Records and their properties are one part here.
    cx.out.fields(|out| {
        out.int("total_graph_sz_mb", mib(graph.heap_bytes()));
        out.int("label_matrices_sz_mb", mib(parts.labels));
        out.int("relation_matrices_sz_mb", mib(parts.links));
        out.int("amortized_node_block_sz_mb", 0);
        let rest =
            by_label(graph, Entity::Node, parts.nodes, out.field("amortized_node_attributes_by_label_sz_mb"));
        out.int("amortized_unlabeled_nodes_attributes_sz_mb", mib(rest));
        out.int("amortized_edge_block_sz_mb", 0);
        by_label(graph, Entity::Edge, parts.edges, out.field("amortized_edge_attributes_by_type_sz_mb"));
        out.int("indices_sz_mb", mib(parts.indexes));
    });
    Ok(())
}

fn check_memory_words(cx: &Cx) -> Result<(), Error> {
    let unknown = |at: usize, more| {
        Error::err(&format!(
            "unknown subcommand '{}'. expecting GRAPH.MEMORY USAGE <key>{more}",
            shown(cx.args[at])
        ))
    };
    match cx.args.len() {
        4 | 6.. => Err(Error::Arity("graph.MEMORY".into())),
        _ if !cx.is_word(1, "USAGE") => Err(unknown(1, "")),
        5 if !cx.is_word(3, "SAMPLES") => Err(unknown(3, " SAMPLES <x>")),
        5 if parse_u64(cx.args[4]).is_none() => Err(Error::text("SAMPLES must be a non-negative integer")),
        _ => Ok(()),
    }
}

/// Divides `bytes` among the labels by their numbers of members. Returns what is left.
fn by_label(graph: &Version, entity: Entity, bytes: usize, out: &mut Reply) -> usize {
    let names = graph.labels(entity);
    let counts = (0..names.len()).map(|label| graph.count(entity, Some(label as u16)));
    let (all, mut left) = (counts.clone().sum::<u64>().max(graph.count(entity, None)).max(1), bytes);
    out.map(names.len());
    for (name, count) in names.iter().zip(counts) {
        let share = (bytes as u128 * u128::from(count) / u128::from(all)) as usize;
        left -= share;
        out.bulk(name.as_bytes());
        out.int(mib(share));
    }
    left
}

fn mib(bytes: usize) -> i64 {
    (bytes >> 20) as i64
}
