//! How numbers, texts and values travel between nodes. Saved graphs have the same form.

use crate::error::{Error, Result};
use crate::value::Value;

pub const BROKEN: Error = Error::text(
    "ERR A node of another release has answered a part of this search in a form that is not known here",
);
/// Lists in lists: more than any reducer makes.
const DEPTH_MAX: usize = 16;

pub fn put_len(len: usize, out: &mut Vec<u8>) {
    out.extend_from_slice(&(len as u64).to_le_bytes());
}
pub fn put_float(number: f64, out: &mut Vec<u8>) {
    out.extend_from_slice(&number.to_bits().to_le_bytes());
}
pub fn put_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    put_len(bytes.len(), out);
    out.extend_from_slice(bytes);
}
pub fn put_option<T>(value: Option<T>, out: &mut Vec<u8>, put: impl FnOnce(T, &mut Vec<u8>)) {
    out.push(value.is_some() as u8);
    if let Some(value) = value {
        put(value, out);
    }
}
pub fn put_value(value: &Value, out: &mut Vec<u8>) {
    value.write_key(out);
}
/// Names with their values.
pub fn put_fields(fields: &[(Vec<u8>, Value)], out: &mut Vec<u8>) {
    put_len(fields.len(), out);
    for (name, value) in fields {
        put_bytes(name, out);
        put_value(value, out);
    }
}

/// Reads what the functions above have written, in their order.
pub struct Reader<'a> {
    rest: &'a [u8],
}

impl<'a> Reader<'a> {
    pub fn new(bytes: &'a [u8]) -> Reader<'a> {
        Reader { rest: bytes }
    }
    pub fn rest(&self) -> &'a [u8] {
        self.rest
    }
    pub fn take(&mut self, len: usize) -> Result<&'a [u8]> {
        let (taken, rest) = self.rest.split_at_checked(len).ok_or(BROKEN)?;
        self.rest = rest;
        Ok(taken)
    }
    pub fn byte(&mut self) -> Result<u8> {
        Ok(self.take(1)?[0])
    }
    pub fn number(&mut self) -> Result<u64> {
        Ok(u64::from_le_bytes(self.take(8)?.try_into().expect("eight bytes")))
    }
    pub fn float(&mut self) -> Result<f64> {
        Ok(f64::from_bits(self.number()?))
    }
    /// A count of things that take a byte each at least: so nobody makes room for what is not there.
    pub fn count(&mut self) -> Result<usize> {
        let len = self.number()?;
        usize::try_from(len).ok().filter(|len| *len <= self.rest.len()).ok_or(BROKEN)
    }
    pub fn bytes(&mut self) -> Result<&'a [u8]> {
        let len = self.count()?;
        self.take(len)
    }
    pub fn option<T>(&mut self, read: impl FnOnce(&mut Self) -> Result<T>) -> Result<Option<T>> {
        if self.byte()? == 0 { Ok(None) } else { read(self).map(Some) }
    }
    pub fn list<T>(&mut self, mut read: impl FnMut(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        (0..self.count()?).map(|_| read(self)).collect()
    }
    pub fn value(&mut self) -> Result<Value> {
        self.value_in(0)
    }
    fn value_in(&mut self, depth: usize) -> Result<Value> {
        Ok(match self.byte()? {
            0 => Value::Null,
            1 => Value::Number(self.float()?),
            2 => Value::text(self.bytes()?),
            3 if depth < DEPTH_MAX => Value::list(self.list(|reader| reader.value_in(depth + 1))?),
            4 => Value::text(self.bytes()?).into_matches(),
            _ => return Err(BROKEN),
        })
    }
    pub fn fields(&mut self) -> Result<Vec<(Vec<u8>, Value)>> {
        self.list(|reader| Ok((reader.bytes()?.to_vec(), reader.value()?)))
    }
}
