//! Copies indexes and constraints.

use super::cells::{Cell, name};
use super::side::Graph;
use crate::cluster::{AdminError, Result};
use crate::format::quoted;

const INDEXES: &str = "CALL db.indexes() YIELD entitytype, label, types, options, language, stopwords, info \
                       RETURN collect([entitytype, label, types, options, language, stopwords, coalesce(info.fields, [])])";
const CONSTRAINTS: &str = "CALL db.constraints() YIELD type, entitytype, label, properties, status \
                           RETURN collect([type, entitytype, label, properties, status])";

/// The constraints to copy.
#[derive(Clone, Copy, PartialEq, clap::ValueEnum)]
pub enum Constraints {
    /// A graph whose data violate one is not copied.
    All,
    /// Those that the data violate are left out, with a warning.
    Valid,
    /// All are left out.
    None,
}

/// Returns their number, one for each property and kind, and the number of those that Shoal cannot make.
pub fn copy_indexes(source: &mut Graph, target: &mut Graph, warn: &dyn Fn(String)) -> Result<(usize, usize)> {
    let (mut count, mut missing) = (0, 0);
    for row in source.read(INDEXES)?.list()? {
        let [entity, label, kinds, options, language, stop_words, fields] = row.tuple()?;
        let label = name(label.text()?);
        let pattern =
            if entity.text()? == "NODE" { format!("(x:{label})") } else { format!("()-[x:{label}]-()") };
        // These belong to the label, and are given once.
        let mut text_options = vec![format!("language: {}", language.cypher())];
        if !stop_words.list()?.is_empty() {
            text_options.push(format!("stopwords: {}", stop_words.cypher()));
        }
        for (key, kinds) in kinds.map()? {
            let index = format!("INDEX FOR {pattern} ON (x.{})", name(key));
            for kind in kinds.list()? {
                let statement = match kind.text()? {
                    "RANGE" => format!("CREATE {index}"),
                    "VECTOR" => format!("CREATE VECTOR {index} OPTIONS {}", options.field(key)?.cypher()),
                    "FULLTEXT" => {
                        text_options.extend(field_options(fields, key)?);
                        format!(
                            "CREATE FULLTEXT {index} OPTIONS {{{}}}",
                            std::mem::take(&mut text_options).join(", ")
                        )
                    }
                    other => {
                        warn(format!(
                            "{} is left out: Shoal has no such index",
                            quoted(format!("{other} {index}").as_bytes())
                        ));
                        missing += 1;
                        continue;
                    }
                };
                target.write(&statement)?;
                count += 1;
            }
        }
    }
    Ok((count, missing))
}

/// The options of one property in a full-text index. FalkorDB shows them only among its statistics.
fn field_options(fields: &Cell, key: &str) -> Result<Vec<String>> {
    const FLAGS: [(i64, &str); 2] = [(4, "nostem: true"), (8, "phonetic: 'dm:en'")];
    let is_wanted = |field: &&Cell| field.field("name").and_then(Cell::text).is_ok_and(|name| name == key);
    let Some(field) = fields.list()?.iter().find(is_wanted) else { return Ok(Vec::new()) };
    let (flags, weight) = (field.field("options")?.int()?, field.field("textWeight")?.cypher());
    let set = FLAGS.iter().filter(|(bit, _)| flags & bit != 0).map(|(_, option)| option.to_string());
    Ok(set.chain([format!("weight: {weight}")]).collect())
}

/// Returns their number.
pub fn copy_constraints(
    source: &mut Graph,
    target: &mut Graph,
    wanted: Constraints,
    warn: &dyn Fn(String),
) -> Result<usize> {
    if wanted == Constraints::None {
        return Ok(0);
    }
    let mut count = 0;
    for (words, has_failed) in constraints(source)? {
        if has_failed {
            warn(format!("The constraint {} has failed at the source, and is left out", shown(&words)));
        } else {
            change(target, "GRAPH.CONSTRAINT CREATE", &words)?;
            count += 1;
        }
    }
    for (words, _) in constraints(target)?.iter().filter(|(_, has_failed)| *has_failed) {
        let violated = format!("The copy violates the constraint {}", shown(words));
        if wanted == Constraints::All {
            return Err(AdminError::Refused(format!("{violated}. To leave it out: --constraints valid")));
        }
        change(target, "GRAPH.CONSTRAINT DROP", words)?;
        warn(format!("{violated}, which is left out"));
        count -= 1;
    }
    Ok(count)
}

fn change(graph: &mut Graph, command: &str, words: &[String]) -> Result<()> {
    graph.call(command, &words.iter().map(String::as_bytes).collect::<Vec<_>>()).map(drop)
}

/// Each with its arguments for GRAPH.CONSTRAINT, and whether it has failed.
fn constraints(graph: &mut Graph) -> Result<Vec<(Vec<String>, bool)>> {
    let describe = |row: &Cell| {
        let [kind, entity, label, keys, status] = row.tuple()?;
        let count = keys.list()?.len().to_string();
        let head = [kind.text(), entity.text(), label.text(), Ok("PROPERTIES"), Ok(&count)];
        let words =
            head.into_iter().chain(keys.list()?.iter().map(Cell::text)).map(|word| word.map(String::from));
        Ok((words.collect::<Result<_>>()?, status.text()? == "FAILED"))
    };
    graph.read(CONSTRAINTS)?.list()?.iter().map(describe).collect()
}

fn shown(words: &[String]) -> String {
    quoted(words.join(" ").as_bytes())
}
