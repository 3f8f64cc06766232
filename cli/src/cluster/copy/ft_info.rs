//! The commands that make an index again, from what FT.INFO and FT.SYNDUMP show in RESP2. Follows the replies of RediSearch 2.10
//! and Redis 8. An index with anything that is not known here is left out.

use super::indexes::Command;
use super::servers::{Attempt, ask};
use super::{LeftOut, shown};
use crate::client::Client;
use crate::cluster::fields::Map;
use proto::resp::Value;
use std::collections::BTreeMap;

/// Options of a field without a value, in the order in which FT.CREATE takes them.
const FLAGS: [&str; 8] =
    ["NOSTEM", "CASESENSITIVE", "WITHSUFFIXTRIE", "INDEXEMPTY", "INDEXMISSING", "SORTABLE", "UNF", "NOINDEX"];

/// `Err`: what is not understood.
type Read<T> = Result<T, String>;

pub fn indexes(client: &mut Client, left_out: &mut LeftOut) -> Attempt<BTreeMap<Vec<u8>, Vec<Command>>> {
    let (address, mut all) = (client.address.clone(), BTreeMap::new());
    let names = match ask(client, &["FT._LIST"])? {
        Value::Error(text) if text.contains("unknown command") => return Ok(all),
        list => list_of(&list).and_then(texts),
    };
    let names = names.unwrap_or_else(|why| {
        left_out.add("any indexes, aliases and dictionaries", format!("FT._LIST at {address}: {why}"));
        Vec::new()
    });
    if !names.is_empty() {
        let why = format!("{address} does not show them. If it has some, make them again in the cluster.");
        left_out.add("any aliases, dictionaries, and options PHONETIC and TEMPORARY", why);
    }
    for name in names {
        let info = ask(client, &[&b"FT.INFO"[..], &name])?;
        let mut commands = match create(&name, &info) {
            Ok(command) => vec![command],
            Err(why) => {
                left_out.add(format!("index {}", shown(&name)), format!("FT.INFO at {address}: {why}"));
                continue;
            }
        };
        match synonyms(&name, &ask(client, &[&b"FT.SYNDUMP"[..], &name])?) {
            Ok(more) => commands.extend(more),
            Err(why) => left_out.add(
                format!("any synonyms of index {}", shown(&name)),
                format!("FT.SYNDUMP at {address}: {why}"),
            ),
        }
        all.insert(name, commands);
    }
    Ok(all)
}

/// Strings and numbers as the words of a command.
pub fn words(values: &[Value]) -> Option<Command> {
    let word = |value: &Value| match value {
        Value::Int(number) => Some(number.to_string().into_bytes()),
        other => other.as_bytes().map(<[u8]>::to_vec),
    };
    values.iter().map(word).collect()
}

fn texts(values: &[Value]) -> Read<Command> {
    words(values).ok_or_else(|| "the reply has an unknown form".into())
}

fn list_of(value: &Value) -> Read<&[Value]> {
    match value {
        Value::Error(text) => Err(text.clone()),
        other => other.as_list().ok_or_else(|| "the reply has an unknown form".into()),
    }
}

fn counted(option: &str, values: Command) -> Command {
    [vec![option.into(), values.len().to_string().into()], values].concat()
}

fn create(name: &[u8], info: &Value) -> Read<Command> {
    list_of(info)?;
    let info = Map::of(info);
    let part = |name: &str| list_of(info.get(name).ok_or_else(|| format!("it shows no {name}"))?);
    let mut command = vec![b"FT.CREATE".to_vec(), name.to_vec()];
    let definition = part("index_definition")?;
    for pair in definition.as_chunks::<2>().0 {
        command.extend(index_option(pair[0].as_text().unwrap_or_default(), &pair[1])?);
    }
    // RediSearch does not show a score of 0.
    if !definition.iter().step_by(2).any(|name| name.as_text() == Some("default_score")) {
        command.extend(["SCORE".into(), "0".into()]);
    }
    command.extend(texts(part("index_options")?)?);
    if info.get("stopwords_list").is_some() {
        command.extend(counted("STOPWORDS", texts(part("stopwords_list")?)?));
    }
    command.push("SCHEMA".into());
    for attribute in part("attributes")? {
        command.extend(field(&texts(list_of(attribute)?)?)?);
    }
    Ok(command)
}

fn index_option(name: &str, value: &Value) -> Read<Command> {
    let option = match name {
        "prefixes" => return Ok(counted("PREFIX", texts(list_of(value)?)?)),
        "indexes_all" if value.as_text() == Some("false") => return Ok(Vec::new()),
        "indexes_all" => return Ok(vec!["INDEXALL".into(), "ENABLE".into()]),
        "key_type" => "ON",
        "filter" => "FILTER",
        "default_language" => "LANGUAGE",
        "language_field" => "LANGUAGE_FIELD",
        "default_score" => "SCORE",
        "score_field" => "SCORE_FIELD",
        "payload_field" => "PAYLOAD_FIELD",
        _ => return Err(format!("the option {name} is not known")),
    };
    Ok([vec![option.into()], texts(std::slice::from_ref(value))?].concat())
}

/// A field is shown as names with their values, and then its flags.
fn field(shown_as: &[Vec<u8>]) -> Read<Command> {
    let [identifier, path, _, name, _, kind, rest @ ..] = shown_as else {
        return Err("a field has an unknown form".into());
    };
    if identifier != b"identifier" {
        return Err("a field has an unknown form".into());
    }
    let mut command = vec![path.clone(), "AS".into(), name.clone(), kind.clone()];
    let (mut rest, mut flags, mut vector) = (rest.iter(), Vec::new(), Command::new());
    while let Some(option) = rest.next() {
        let option = shown(option);
        if FLAGS.contains(&option.as_str()) {
            flags.push(option);
            continue;
        }
        let unknown = || format!("the option {option} of the field {} is not known", shown(name));
        let value = rest.next().ok_or_else(unknown)?.clone();
        match option.as_str() {
            // A tag of a JSON document has no separator unless it was given one.
            "SEPARATOR" if value.is_empty() => {}
            "WEIGHT" | "SEPARATOR" => command.extend([option.into(), value]),
            "coord_system" | "algorithm" => command.push(value),
            "data_type" => vector.extend(["TYPE".into(), value]),
            "dim"
            | "distance_metric"
            | "M"
            | "ef_construction"
            | "ef_runtime"
            | "graph_max_degree"
            | "construction_window_size" => vector.extend([option.to_uppercase().into(), value]),
            // They say how RediSearch stores vectors, which Shoal does in its own way.
            "compression" | "training_threshold" | "reduced_dim" => {}
            _ => return Err(unknown()),
        }
    }
    if kind == b"VECTOR" {
        if vector.is_empty() {
            return Err(format!("it does not show the parameters of the field {}", shown(name)));
        }
        command.push(vector.len().to_string().into());
        command.extend(vector);
    }
    command
        .extend(FLAGS.iter().filter(|flag| flags.iter().any(|set| set == *flag)).map(|flag| (*flag).into()));
    Ok(command)
}

/// FT.SYNDUMP shows each word with its groups.
fn synonyms(index: &[u8], dump: &Value) -> Read<Vec<Command>> {
    let mut groups: BTreeMap<Vec<u8>, Command> = BTreeMap::new();
    for pair in list_of(dump)?.as_chunks::<2>().0 {
        for group in texts(list_of(&pair[1])?)? {
            groups.entry(group).or_default().extend(texts(&pair[..1])?);
        }
    }
    let update = |(group, mut words): (Vec<u8>, Command)| {
        words.sort();
        [vec![b"FT.SYNUPDATE".to_vec(), index.to_vec(), group], words].concat()
    };
    Ok(groups.into_iter().map(update).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn made(shown_as: &str) -> Read<String> {
        let words: Command = shown_as.split(' ').map(Into::into).collect();
        field(&words).map(|command| shown(&command.join(&b' ')))
    }

    #[test]
    fn flags_come_in_the_order_of_ft_create() {
        let command = made("identifier t attribute title type TEXT WEIGHT 2 SORTABLE UNF NOSTEM");
        assert_eq!(command.unwrap(), "t AS title TEXT WEIGHT 2 NOSTEM SORTABLE UNF");
    }

    #[test]
    fn a_field_that_is_not_understood_is_not_guessed() {
        assert!(
            made("identifier v attribute v type VECTOR").unwrap_err().contains("parameters of the field v")
        );
        assert!(made("identifier t attribute t type TEXT SHINY").unwrap_err().contains("option SHINY"));
    }
}
