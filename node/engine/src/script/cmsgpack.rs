//! The library `cmsgpack`: values as MessagePack. Behaves as lua-cmsgpack 0.4.0, which Redis carries.
//!
//! Invariant: no length that the input claims makes room for anything; depth is bounded both ways.

use super::direct::{self, Results, Seen, Stack, Step, Stop};
use super::limits::RESULTS_MAX;
use mlua::{Lua, Table};

pub fn library(lua: &Lua) -> mlua::Result<Table> {
    let functions: [(&'static str, direct::Run); 4] = [
        ("pack", pack),
        ("unpack", |s, results| unpack(results, &s.bytes(0)?, 0, 0)),
        ("unpack_one", |s, results| unpack(results, &s.bytes(0)?, 1, s.integer(1, Some(0))?)),
        ("unpack_limit", |s, results| {
            unpack(results, &s.bytes(0)?, s.integer(1, None)?, s.integer(2, Some(0))?)
        }),
    ];
    let table = direct::library(lua, &functions)?;
    for (name, text) in [
        ("_NAME", "cmsgpack"),
        ("_VERSION", "lua-cmsgpack 0.4.0"),
        ("_COPYRIGHT", "Copyright (C) 2012, Salvatore Sanfilippo"),
        ("_DESCRIPTION", "MessagePack C implementation for Lua"),
    ] {
        table.raw_set(name, text)?;
    }
    Ok(table)
}

/// Tables inside one another that are packed; deeper ones become nil. The number is the library's.
const PACK_DEPTH_MAX: usize = 16;
/// Values inside one another that are unpacked. Choice: some times what can be packed, and safe for the thread's stack.
const UNPACK_DEPTH_MAX: usize = 100;

fn pack(stack: &mut Stack, results: &mut Results) -> Result<(), Stop> {
    if stack.args() == 0 {
        return Stop::at("bad argument #0 to 'pack' (MessagePack pack needs input.)");
    }
    for index in 0..stack.args() {
        let value = stack.arg(index)?;
        put(results, stack, value, 0)?;
    }
    results.push(Step::String(results.bytes.len()))
}

fn put(results: &mut Results, stack: &mut Stack, value: Seen, depth: usize) -> Result<(), Stop> {
    // A table may stand in another many times over.
    let out = results.text()?;
    match value {
        Seen::String(bytes) => put_bytes(out, bytes),
        Seen::Boolean(b) => out.push(if b { 0xC3 } else { 0xC2 }),
        Seen::Number(n) => match n == (n as i64) as f64 && n != 9223372036854775808.0 {
            true => put_integer(out, n as i64),
            false => put_double(out, n),
        },
        Seen::Table(table) if depth < PACK_DEPTH_MAX => put_table(results, stack, table, depth)?,
        _ => out.push(0xC0),
    }
    Ok(())
}

fn put_table(
    results: &mut Results,
    stack: &mut Stack,
    table: direct::Table,
    depth: usize,
) -> Result<(), Stop> {
    // An array: whole numbers from 1 without a hole.
    let (mut count, mut max) = (0usize, Some(0i64));
    while let Some((key, _)) = stack.next_pair(table)? {
        max = max.zip(key.index()).map(|(max, index)| max.max(index));
        count += 1;
    }
    if max == Some(count as i64) {
        put_header(&mut results.bytes, count, (0x90, 0xDC, 0xDD));
        for index in 1..=count as i64 {
            let element = stack.element(table, index)?;
            put(results, stack, element, depth + 1)?;
        }
        return Ok(());
    }
    put_header(&mut results.bytes, count, (0x80, 0xDE, 0xDF));
    while let Some((key, value)) = stack.next_pair(table)? {
        put(results, stack, key, depth + 1)?;
        put(results, stack, value, depth + 1)?;
    }
    Ok(())
}

fn put_header(out: &mut Vec<u8>, count: usize, (short, half, full): (u8, u8, u8)) {
    match count {
        0..16 => out.push(short | count as u8),
        16..0x1_0000 => {
            out.push(half);
            out.extend((count as u16).to_be_bytes());
        }
        _ => {
            out.push(full);
            out.extend((count as u32).to_be_bytes());
        }
    }
}

fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    let len = bytes.len();
    match len {
        0..32 => out.push(0xA0 | len as u8),
        32..0x100 => out.extend([0xD9, len as u8]),
        0x100..0x1_0000 => {
            out.push(0xDA);
            out.extend((len as u16).to_be_bytes());
        }
        _ => {
            out.push(0xDB);
            out.extend((len as u32).to_be_bytes());
        }
    }
    out.extend_from_slice(bytes);
}

fn put_integer(out: &mut Vec<u8>, n: i64) {
    match n {
        0..=0x7F => out.push(n as u8),
        0x80..=0xFF => out.extend([0xCC, n as u8]),
        0x100..=0xFFFF => {
            out.push(0xCD);
            out.extend((n as u16).to_be_bytes());
        }
        0x1_0000..=0xFFFF_FFFF => {
            out.push(0xCE);
            out.extend((n as u32).to_be_bytes());
        }
        0x1_0000_0000.. => {
            out.push(0xCF);
            out.extend(n.to_be_bytes());
        }
        -32..=-1 => out.push(n as u8),
        -0x80..=-33 => out.extend([0xD0, n as u8]),
        -0x8000..=-0x81 => {
            out.push(0xD1);
            out.extend((n as i16).to_be_bytes());
        }
        -0x8000_0000..=-0x8001 => {
            out.push(0xD2);
            out.extend((n as i32).to_be_bytes());
        }
        _ => {
            out.push(0xD3);
            out.extend(n.to_be_bytes());
        }
    }
}

fn put_double(out: &mut Vec<u8>, n: f64) {
    if f64::from(n as f32) == n {
        out.push(0xCA);
        out.extend((n as f32).to_be_bytes());
    } else {
        out.push(0xCB);
        out.extend(n.to_be_bytes());
    }
}

fn unpack(results: &mut Results, data: &[u8], limit: i64, offset: i64) -> Result<(), Stop> {
    let len = data.len();
    let is_all = limit == 0 && offset == 0;
    if offset < 0 || limit < 0 {
        return Stop::at(format!("Invalid request to unpack with offset of {offset} and limit of {len}."));
    }
    if offset > len as i64 {
        return Stop::at(format!("Start offset {offset} greater than input length {len}."));
    }
    let limit = if is_all { i64::MAX } else { limit };
    let (mut input, mut count) = (Input { data, at: offset as usize, results }, 0);
    while input.at < len && (count as i64) < limit {
        if count >= RESULTS_MAX {
            return Stop::at(
                "stack overflow (too many return values at once; use unpack_one or unpack_limit instead.)",
            );
        }
        input.value(0)?;
        count += 1;
    }
    if !is_all {
        let next = if input.at == len { -1.0 } else { input.at as f64 };
        results.steps.insert(0, Step::Number(next));
    }
    Ok(())
}

struct Input<'a> {
    data: &'a [u8],
    at: usize,
    results: &'a mut Results,
}

impl<'a> Input<'a> {
    fn take(&mut self, len: usize) -> Result<&'a [u8], Stop> {
        let bytes = self.at.checked_add(len).and_then(|end| self.data.get(self.at..end));
        let Some(bytes) = bytes else { return Stop::at("Missing bytes in input.") };
        self.at += len;
        Ok(bytes)
    }
    fn array<const N: usize>(&mut self) -> Result<[u8; N], Stop> {
        Ok(self.take(N)?.try_into().expect("as many as were taken"))
    }
    fn len16(&mut self) -> Result<usize, Stop> {
        Ok(u16::from_be_bytes(self.array()?).into())
    }
    fn len32(&mut self) -> Result<usize, Stop> {
        Ok(u32::from_be_bytes(self.array()?) as usize)
    }

    fn value(&mut self, depth: usize) -> Result<(), Stop> {
        if depth > UNPACK_DEPTH_MAX {
            return Stop::at("Bad data format in input.");
        }
        let [kind] = self.array()?;
        let step = match kind {
            0x00..=0x7F | 0xE0..=0xFF => Step::Number((kind as i8).into()),
            0x80..=0x8F => return self.map((kind & 0xF).into(), depth),
            0x90..=0x9F => return self.list((kind & 0xF).into(), depth),
            0xA0..=0xBF => self.string((kind & 0x1F).into())?,
            0xC0 => Step::Nil,
            0xC2 => Step::Boolean(false),
            0xC3 => Step::Boolean(true),
            0xCA => Step::Number(f32::from_be_bytes(self.array()?).into()),
            0xCB => Step::Number(f64::from_be_bytes(self.array()?)),
            0xCC => Step::Number(u8::from_be_bytes(self.array()?).into()),
            0xCD => Step::Number(u16::from_be_bytes(self.array()?).into()),
            0xCE => Step::Number(u32::from_be_bytes(self.array()?).into()),
            // The library has no unsigned integers.
            0xCF | 0xD3 => Step::Number(i64::from_be_bytes(self.array()?) as f64),
            0xD0 => Step::Number(i8::from_be_bytes(self.array()?).into()),
            0xD1 => Step::Number(i16::from_be_bytes(self.array()?).into()),
            0xD2 => Step::Number(i32::from_be_bytes(self.array()?).into()),
            0xD9 => self.array().and_then(|[len]| self.string(len.into()))?,
            0xDA => self.len16().and_then(|len| self.string(len))?,
            0xDB => self.len32().and_then(|len| self.string(len))?,
            0xDC => return self.len16().and_then(|len| self.list(len, depth)),
            0xDD => return self.len32().and_then(|len| self.list(len, depth)),
            0xDE => return self.len16().and_then(|len| self.map(len, depth)),
            0xDF => return self.len32().and_then(|len| self.map(len, depth)),
            _ => return Stop::at("Bad data format in input."),
        };
        self.results.push(step)
    }

    fn string(&mut self, len: usize) -> Result<Step, Stop> {
        let bytes = self.take(len)?;
        self.results.bytes.extend_from_slice(bytes);
        Ok(Step::String(len))
    }

    fn list(&mut self, len: usize, depth: usize) -> Result<(), Stop> {
        self.results.push(Step::Table)?;
        for index in 1..=len {
            self.value(depth + 1)?;
            self.results.push(Step::SetElement(index as i64))?;
        }
        Ok(())
    }

    fn map(&mut self, len: usize, depth: usize) -> Result<(), Stop> {
        self.results.push(Step::Table)?;
        for _ in 0..len {
            let key = self.results.steps.len();
            self.value(depth + 1)?;
            self.value(depth + 1)?;
            match self.results.steps[key] {
                Step::Nil => return Stop::at("table index is nil"),
                Step::Number(n) if n.is_nan() => return Stop::at("table index is NaN"),
                _ => self.results.push(Step::SetPair)?,
            }
        }
        Ok(())
    }
}
