//! The library `bit`: operations on 32 bits. Behaves as LuaBitOp 1.0.2, which Redis carries.

use super::direct::{self, Results, Stack, Step, Stop};
use mlua::{Lua, Table};

pub fn library(lua: &Lua) -> mlua::Result<Table> {
    let functions: [(&'static str, direct::Run); 12] = [
        ("tobit", |s, out| signed(out, bits(s, 0)?)),
        ("bnot", |s, out| signed(out, !bits(s, 0)?)),
        ("band", |s, out| fold(s, out, |x, y| x & y)),
        ("bor", |s, out| fold(s, out, |x, y| x | y)),
        ("bxor", |s, out| fold(s, out, |x, y| x ^ y)),
        ("lshift", |s, out| shift(s, out, |b, n| b << n)),
        ("rshift", |s, out| shift(s, out, |b, n| b >> n)),
        ("arshift", |s, out| shift(s, out, |b, n| ((b as i32) >> n) as u32)),
        ("rol", |s, out| shift(s, out, u32::rotate_left)),
        ("ror", |s, out| shift(s, out, u32::rotate_right)),
        ("bswap", |s, out| signed(out, bits(s, 0)?.swap_bytes())),
        ("tohex", to_hex),
    ];
    direct::library(lua, &functions)
}

/// An argument modulo 2^32. Fractions round to even, as adding 2^52 + 2^51 does.
fn bits(stack: &mut Stack, index: usize) -> Result<u32, Stop> {
    Ok((stack.number(index)? + 6755399441055744.0).to_bits() as u32)
}

fn signed(results: &mut Results, value: u32) -> Result<(), Stop> {
    results.push(Step::Number((value as i32).into()))
}

fn fold(stack: &mut Stack, results: &mut Results, f: fn(u32, u32) -> u32) -> Result<(), Stop> {
    let first = bits(stack, 0)?;
    signed(results, (1..stack.args()).try_fold(first, |b, i| bits(stack, i).map(|next| f(b, next)))?)
}

fn shift(stack: &mut Stack, results: &mut Results, f: fn(u32, u32) -> u32) -> Result<(), Stop> {
    signed(results, f(bits(stack, 0)?, bits(stack, 1)? & 31))
}

fn to_hex(stack: &mut Stack, results: &mut Results) -> Result<(), Stop> {
    let value = bits(stack, 0)?;
    let digits = if stack.args() > 1 { bits(stack, 1)? as i32 } else { 8 };
    let text = format!("{value:08x}");
    let text = if digits < 0 { text.to_uppercase() } else { text };
    results.push_string(&text.as_bytes()[8 - digits.unsigned_abs().min(8) as usize..])
}
