//! Compact hashes of Redis 8.10, which share a *template* with the names of their fields. They become ordinary hashes.
//!
//! A file has its templates before the keys, and a hash has the number of one. A payload of DUMP has the names itself. The layouts are
//! those that Redis 8.10.2 writes.

use super::kind;
use super::object::{Build, Input, Stop, add_field, for_items};
use crate::Hash;
use std::borrow::Cow;
use std::collections::BTreeMap;

/// The names of the fields of each template, by its number.
pub(super) type Templates = BTreeMap<u64, Vec<Vec<u8>>>;

/// Reads what follows the mark of a template.
pub(super) fn read_template(input: &mut Input<'_>) -> Result<(u64, Vec<Vec<u8>>), Stop> {
    let (number, count) = (input.len()?, input.len()?);
    Ok((number, strings(input, count)?))
}

/// Reads a hash of one of the four types.
pub(super) fn read_hash(input: &mut Input<'_>, number: u8, build: &Build<'_>) -> Result<Hash, Stop> {
    let template = |number: Option<u64>| {
        let names = number.and_then(|number| build.templates.get(&number));
        names.map(Cow::from).ok_or(Stop::Corrupt("a hash without its template"))
    };
    let (names, values) = match number {
        kind::HASH_TEMPLATE_LISTPACK => (own_names(input)?.into(), packed_values(input)?.1),
        kind::HASH_TEMPLATE_LISTPACK_REF => {
            let (number, values) = packed_values(input)?;
            (template(number)?, values)
        }
        _ => {
            let is_own = number == kind::HASH_TEMPLATE_ARRAY;
            let names = if is_own { own_names(input)?.into() } else { template(Some(input.len()?))? };
            let values = strings(input, names.len() as u64)?;
            (names, values)
        }
    };
    if names.len() != values.len() {
        return Err(Stop::Corrupt("a hash that does not fit its template"));
    }
    let mut hash = Hash::new();
    for (name, value) in names.iter().zip(&values) {
        add_field(&mut hash, name, value, build.thresholds)?;
    }
    Ok(hash)
}

/// Behind 0 they are a listpack, and behind 1 a number of strings.
fn own_names(input: &mut Input<'_>) -> Result<Vec<Vec<u8>>, Stop> {
    match input.len()? {
        0 => listpack(input),
        1 => input.len().and_then(|count| strings(input, count)),
        _ => Err(Stop::Corrupt("an unknown form of a template")),
    }
}

/// The number of the template, which stands first in the listpack, and the values.
fn packed_values(input: &mut Input<'_>) -> Result<(Option<u64>, Vec<Vec<u8>>), Stop> {
    let mut items = listpack(input)?.into_iter();
    let number = items.next().and_then(|text| String::from_utf8(text).ok()?.parse().ok());
    Ok((number, items.collect()))
}

fn listpack(input: &mut Input<'_>) -> Result<Vec<Vec<u8>>, Stop> {
    let mut items = Vec::new();
    for_items(&input.string()?, true, &mut |item| {
        items.push(item.with(<[u8]>::to_vec));
        Ok(())
    })?;
    Ok(items)
}

fn strings(input: &mut Input<'_>, count: u64) -> Result<Vec<Vec<u8>>, Stop> {
    (0..count).map(|_| input.string().map(Cow::into_owned)).collect()
}

#[cfg(test)]
mod tests {
    use crate::Thresholds;
    use crate::rdb::{Event, LoadOptions, RdbError, load, restore};
    use crate::value::{Value, ValueRef};

    const NAMES: &[u8] = b"\x00\x12\x12\0\0\0\x02\0\x83age\x04\x84name\x05\xff";
    const PLAIN_NAMES: &[u8] = b"\x01\x02\x03age\x04name";
    /// Of template 0.
    const PACKED: &[u8] = b"\x10\x10\0\0\0\x03\0\0\x01$\x01\x83Ada\x04\xff";
    const STRINGS: &[u8] = b"\xc0$\x03Ada";

    fn assert_is_ada(value: &Value) {
        let ValueRef::Hash(hash) = value.as_ref() else { panic!("a hash") };
        assert_eq!([hash.get(b"name"), hash.get(b"age")], [Some(&b"Ada"[..]), Some(b"36")]);
    }

    fn keys_of(records: &[&[u8]]) -> Result<Vec<Value>, RdbError> {
        let (file, mut values) =
            ([&b"REDIS0015"[..], &records.concat(), b"\xff", &[0; 8]].concat(), Vec::new());
        load(&mut &file[..], LoadOptions::default(), &mut |event| {
            if let Event::Key(record) = event {
                values.push(record.value);
            }
            Ok::<_, RdbError>(())
        })?;
        Ok(values)
    }

    #[test]
    fn a_payload_has_its_names() {
        for names in [NAMES, PLAIN_NAMES] {
            for (number, values) in [(29, PACKED), (31, STRINGS)] {
                let payload = [&[number], names, values, b"\x0f\0", &[0; 8]].concat();
                assert_is_ada(&restore(&payload, &Thresholds::default()).unwrap());
            }
        }
    }

    #[test]
    fn a_file_has_templates() {
        let hashes = [b"\x1e\x01a", PACKED, b"\x20\x01b\x00", STRINGS].concat();
        let values = keys_of(&[b"\xf2\x01\x01\x01x\xf2\x00\x02\x03age\x04name", &hashes]).unwrap();
        assert_eq!(values.len(), 2);
        values.iter().for_each(assert_is_ada);
        for (templates, fault) in [
            (&b""[..], "without its template"),
            (b"\xf2\x00\x01\x03age", "does not fit"),
            (b"\xf2\x00\x02\x03age\x03age", "occurs twice"),
        ] {
            let error = keys_of(&[templates, &hashes]).err().unwrap().to_string();
            assert!(error.contains(fault), "{error}");
        }
    }
}
