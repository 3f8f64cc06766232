//! Mistakes in the fields of FT.CREATE and FT.ALTER. Only clients are refused for them: files of earlier releases may have such fields.

use super::definition::{ALTER, CREATE};
use crate::text::json_path::Path;
use crate::{Args, Error};
use search::Catalogue;
use search::schema::Schema;

/// Any other command passes, and so does one that the catalogue refuses anyway.
pub fn check_fields(catalogue: &Catalogue, args: Args, now_ms: i64) -> Result<(), Error> {
    let Some(schema) = new_fields(catalogue, args, now_ms) else { return Ok(()) };
    for field in &schema.fields {
        let [path, name, index] = [&field.path[..], &field.name, args[1]].map(String::from_utf8_lossy);
        if schema.is_json && Path::parse(&field.path).is_err() {
            return Err(Error::Text(
                format!("Invalid JSONPath '{path}' in attribute '{name}' in index '{index}'").into(),
            ));
        }
        if field.indexes_missing && !field.is_indexed {
            return Err(Error::Text(
                format!("'Field `{name}` cannot be defined with both `NOINDEX` and `INDEXMISSING`'").into(),
            ));
        }
    }
    Ok(())
}

fn new_fields(catalogue: &Catalogue, args: Args, now_ms: i64) -> Option<Schema> {
    let (rest, is) = (args.get(2..)?, |name: &str| args[0].eq_ignore_ascii_case(name.as_bytes()));
    if is(CREATE.name) {
        return Schema::parse(rest).ok();
    }
    let add = is(ALTER.name).then(|| rest.iter().position(|word| word.eq_ignore_ascii_case(b"ADD")))??;
    let kind = if catalogue.find(args[1], now_ms)?.schema().is_json { b"JSON" } else { b"HASH" };
    Schema::parse(&[&[b"ON".as_slice(), kind, b"SCHEMA"], &rest[add + 1..]].concat()).ok()
}
