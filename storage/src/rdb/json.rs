//! JSON documents in RDB files: their text, as RedisJSON 2 writes it. The trees of RedisJSON 1 and the CBOR of Redis 8.8 are read too.

use super::module::{Field, Fields, Layout, ModelFields};
use super::object::Stop;
use crate::value::json::{BYTES_MAX, DEPTH_MAX, Json, Writer};
use minicbor::Decoder;
use minicbor::data::Type;

/// Versions of the layout.
const TREE: u64 = 0;
pub(super) const CBOR: u64 = 4;

const NO_DOCUMENT: Stop = Stop::Corrupt("a JSON document that is none");

fn too_deep() -> Stop {
    Stop::Unsupported(format!("a JSON document with more than {DEPTH_MAX} levels"))
}

impl From<minicbor::decode::Error> for Stop {
    fn from(_: minicbor::decode::Error) -> Stop {
        NO_DOCUMENT
    }
}

impl Layout for Json {
    const VERSION: u64 = 3;
    const NEWEST_VERSION: u64 = CBOR;
    fn fields(&self) -> ModelFields {
        Box::new(json_fields(self).into_iter())
    }
    fn read(version: u64, fields: &mut Fields<'_, '_>) -> Result<Json, Stop> {
        read_json(version, fields)
    }
}

fn json_fields(json: &Json) -> Vec<Field> {
    vec![Field::Json(json.clone())]
}

fn read_json(version: u64, fields: &mut Fields<'_, '_>) -> Result<Json, Stop> {
    let mut out = Writer::default();
    match version {
        TREE => read_tree(fields, 0, &mut out)?,
        CBOR => read_cbor(&mut Decoder::new(&fields.bytes()?), 0, &mut out)?,
        _ => return read_text(version, fields),
    }
    if out.as_bytes().len() > BYTES_MAX {
        return Err(Stop::Unsupported("a JSON document of more than 1 GiB".into()));
    }
    Ok(Json::from_bytes(out.as_bytes()))
}

fn read_text(version: u64, fields: &mut Fields<'_, '_>) -> Result<Json, Stop> {
    let text = fields.bytes()?;
    if version == 2 && fields.unsigned()? != 0 {
        // An index of that time and the path within it.
        fields.bytes()?;
        fields.bytes()?;
    }
    // Earlier versions took names of members that were not UTF-8 from paths, and wrote them as they were.
    Json::parse(&text)
        .or_else(|_| Json::parse(String::from_utf8_lossy(&text).as_bytes()))
        .map_err(|why| if why.starts_with("recursion limit exceeded") { too_deep() } else { NO_DOCUMENT })
}

fn read_tree(fields: &mut Fields<'_, '_>, depth: usize, out: &mut Writer) -> Result<(), Stop> {
    const MEMBER: u64 = 0x80;
    let text =
        |fields: &mut Fields<'_, '_>| Ok::<_, Stop>(String::from_utf8_lossy(&fields.bytes()?).into_owned());
    match fields.unsigned()? {
        0x01 => out.null(),
        0x02 => out.string(text(fields)?.as_bytes()),
        0x04 => put_float(fields.double()?, out),
        0x08 => out.int(fields.unsigned()? as i64),
        0x10 => out.bool(*fields.bytes()? == *b"1"),
        0x20 | 0x40 if depth == DEPTH_MAX => return Err(too_deep()),
        kind @ (0x20 | 0x40) => {
            let (is_object, count, mark) = (kind == 0x20, fields.unsigned()?, out.begin());
            for _ in 0..count {
                if is_object {
                    (fields.unsigned()? == MEMBER).then_some(()).ok_or(NO_DOCUMENT)?;
                    out.name(text(fields)?.as_bytes());
                }
                read_tree(fields, depth + 1, out)?;
            }
            out.end(mark, is_object, count as usize);
            out.keep_last(mark);
        }
        _ => return Err(NO_DOCUMENT),
    }
    Ok(())
}

fn read_cbor(input: &mut Decoder<'_>, depth: usize, out: &mut Writer) -> Result<(), Stop> {
    match input.datatype()? {
        Type::Null => input.null().map(|()| out.null())?,
        Type::Bool => out.bool(input.bool()?),
        Type::U8 | Type::U16 | Type::U32 | Type::U64 => out.uint(input.u64()?),
        Type::I8 | Type::I16 | Type::I32 | Type::I64 => out.int(input.i64()?),
        Type::F16 => {
            let [_, high, low] = *input.input()[input.position()..].first_chunk().ok_or(NO_DOCUMENT)?;
            input.set_position(input.position() + 3);
            put_float(half(u16::from_be_bytes([high, low])), out);
        }
        Type::F32 | Type::F64 => put_float(input.f64()?, out),
        Type::String => out.string(input.str()?.as_bytes()),
        Type::Tag | Type::Array | Type::Map if depth == DEPTH_MAX => return Err(too_deep()),
        Type::Tag => read_numbers(input.tag()?.as_u64(), input.bytes()?, out).ok_or(NO_DOCUMENT)?,
        kind @ (Type::Array | Type::Map) => {
            let (is_object, mark) = (kind == Type::Map, out.begin());
            let count = if is_object { input.map() } else { input.array() }?.ok_or(NO_DOCUMENT)?;
            for _ in 0..count {
                if is_object {
                    out.name(input.str()?.as_bytes());
                }
                read_cbor(input, depth + 1, out)?;
            }
            out.end(mark, is_object, count as usize);
            out.keep_last(mark);
        }
        _ => return Err(NO_DOCUMENT),
    }
    Ok(())
}

/// An array of one type of numbers, by the little-endian tags of RFC 8746, and one of Redis for bfloat16.
fn read_numbers(tag: u64, bytes: &[u8], out: &mut Writer) -> Option<()> {
    let (width, put): (usize, fn(u64, &mut Writer)) = match tag {
        64 | 69..=71 => (1 << (tag & 3), |bits, out| out.uint(bits)),
        72 => (1, |bits, out| out.int((bits as i8).into())),
        77 => (2, |bits, out| out.int((bits as i16).into())),
        78 => (4, |bits, out| out.int((bits as i32).into())),
        79 => (8, |bits, out| out.int(bits as i64)),
        84 => (2, |bits, out| put_float(half(bits as u16), out)),
        85 => (4, |bits, out| put_float(f32::from_bits(bits as u32).into(), out)),
        86 => (8, |bits, out| put_float(f64::from_bits(bits), out)),
        0x10000 => (2, |bits, out| put_float(f32::from_bits((bits as u32) << 16).into(), out)),
        _ => return None,
    };
    let mark = out.begin();
    for number in bytes.chunks(width) {
        put(number.iter().rev().fold(0, |bits, byte| bits << 8 | u64::from(*byte)), out);
    }
    bytes.len().is_multiple_of(width).then(|| out.end(mark, false, bytes.len() / width))
}

/// A number of IEEE 754 with 16 bits.
fn half(bits: u16) -> f64 {
    let (exponent, fraction) = (i32::from(bits >> 10 & 0x1F), f64::from(bits & 0x3FF));
    let size = match exponent {
        0 => fraction * 2f64.powi(-24),
        0x1F => f64::NAN,
        _ => (1024.0 + fraction) * 2f64.powi(exponent - 25),
    };
    if bits >> 15 == 0 { size } else { -size }
}

/// JSON has no infinity.
fn put_float(value: f64, out: &mut Writer) {
    if value.is_finite() { out.float(value) } else { out.null() }
}

#[cfg(test)]
mod tests {
    use crate::rdb::{Format, dump, restore};
    use crate::value::json::Json;
    use crate::{Collection, Thresholds};

    /// What Redis 7.4.1 with RedisJSON 2.8.3 answers to DUMP.
    const DOCUMENT: &[u8] = b"\x07\x81\x45\xe2\x52\x38\xdf\x91\x2c\x03\x05\x2a{\"a\":[1,2.5,\"x\",null,true],\"b\":{\"c\":\"\xc3\xa9\"}}\x00\x0c\x00\x1e\x43\x6c\xdf\x74\xc4\xc6\xb8";

    /// The text of a payload with these fields in a version of the layout.
    fn text_of(version: u8, fields: &[u8]) -> Option<String> {
        let mut payload = [&DOCUMENT[..9], &[version], fields, b"\x00\x0c\x00"].concat();
        payload.extend(crate::crc64(0, &payload).to_le_bytes());
        let value = restore(&payload, &Thresholds::default()).ok()?;
        String::from_utf8(Json::of(value.as_ref())?.to_text()).ok()
    }

    #[test]
    fn the_cbor_of_newer_servers_is_read() {
        let cbor = b"\xa3\x61a\x85\xf6\xf5\x38\x63\xf9\xc1\x00\x61x\x61b\xd8\x4d\x44\xff\xff\x00\x01\x61c\xd8\x55\x44\x00\x00\xc0\x3f";
        let of = |cbor: &[u8]| text_of(4, &[&[5, cbor.len() as u8], cbor].concat());
        assert_eq!(of(cbor).as_deref(), Some(r#"{"a":[null,true,-100,-2.5,"x"],"b":[-1,256],"c":[1.5]}"#));
        assert!((0..cbor.len()).all(|len| of(&cbor[..len]).is_none()));
    }

    #[test]
    fn a_document_that_is_too_deep_is_not_called_corrupt() {
        let (text, cbor) = ([[b'['; 130], [b']'; 130]].concat(), [&[0x81; 259][..], &[0xf6]].concat());
        for (version, bytes) in [(3, text), (4, cbor)] {
            let mut payload = [&DOCUMENT[..9], &[version, 5, 0x41, 4], &bytes, b"\x00\x0c\x00"].concat();
            payload.extend(crate::crc64(0, &payload).to_le_bytes());
            let error = restore(&payload, &Thresholds::default()).err().expect("it is refused").to_string();
            assert!(error.contains("more than 127 levels"), "{error}");
        }
    }

    #[test]
    fn the_trees_of_older_servers_are_read() {
        let tree =
            b"\x02\x20\x02\x01\x02\x40\x80\x05\x01a\x02\x40\x40\x02\x02\x02\x08\x02\x07\x02\x10\x05\xc0\x01";
        assert_eq!(text_of(0, tree).as_deref(), Some(r#"{"a":[7,true]}"#));
    }

    #[test]
    fn documents_of_redis_are_read_and_written() {
        let value = restore(DOCUMENT, &Thresholds::default()).expect("a payload");
        let json = Json::of(value.as_ref()).expect("a document");
        assert_eq!(json.root().depth(), 2);
        assert_eq!(dump(value.as_ref(), &Format { version: 12, ..Format::default() }), DOCUMENT);
    }
}
