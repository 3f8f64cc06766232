//! `CYPHER a=1 b=[2]` before a query. Whole batches of rows come this way, so bytes become values without tokens.

use super::TOO_DEEP;
use super::scanner::Scanner;
use crate::Result;
use crate::value::{DEPTH_MAX, Text, Value};
use crate::work::{Held, Work};

/// The parameters, and where the query behind them begins.
pub fn parameters(text: &str, work: &Work) -> Result<(Vec<(Text, Value)>, usize)> {
    let mut reader = Reader { scanner: Scanner { text, at: 0 }, work, held: work.held() };
    let (mut found, mut has_prefix) = (Vec::new(), false);
    loop {
        work.spend(VALUE_NS)?;
        reader.scanner.skip_blanks()?;
        let start = reader.scanner.at;
        match reader.scanner.name()? {
            Some(name) if has_prefix && reader.take(b'=')? => found.push((name, reader.value(0)?)),
            Some(name) if name.eq_ignore_ascii_case("CYPHER") => has_prefix = true,
            _ => return Ok((found, if has_prefix { start } else { 0 })),
        }
    }
}

struct Reader<'a, 'w> {
    scanner: Scanner<'a>,
    work: &'a Work<'w>,
    held: Held<'a>,
}

impl Reader<'_, '_> {
    #[inline]
    fn take(&mut self, byte: u8) -> Result<bool> {
        self.scanner.skip_blanks().map(|()| self.scanner.take(byte))
    }

    fn value(&mut self, depth: usize) -> Result<Value> {
        self.work.spend(VALUE_NS)?;
        self.held.add(2 * size_of::<Value>())?;
        let is_negative = self.take(b'-')?;
        if self.scanner.is_at_number() {
            return self.scanner.number(is_negative);
        }
        match self.scanner.byte(0) {
            _ if is_negative => self.word(true),
            b'"' | b'\'' => self.scanner.string().map(Value::Text),
            b'[' | b'{' if depth == DEPTH_MAX => Err(self.scanner.expected(TOO_DEEP)),
            b'[' => Value::list(self.items(b']', |reader| reader.value(depth + 1))?),
            b'{' => Value::map(self.items(b'}', |reader| Ok((reader.key()?, reader.value(depth + 1)?)))?),
            _ => self.word(false),
        }
    }

    fn items<T>(&mut self, end: u8, item: impl Fn(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        let mut items = Vec::new();
        self.held.add(4 * size_of::<T>())?;
        self.scanner.at += 1;
        while !self.take(end)? {
            if !items.is_empty() && !self.scanner.take(b',') {
                return Err(self.scanner.expected(&format!("',' or '{}'", char::from(end))));
            }
            items.push(item(self)?);
        }
        Ok(items)
    }

    fn key(&mut self) -> Result<Text> {
        self.scanner.skip_blanks()?;
        let key = self.scanner.name()?.ok_or_else(|| self.scanner.expected("a key"))?;
        if self.take(b':')? { Ok(key) } else { Err(self.scanner.expected("':'")) }
    }

    fn word(&mut self, is_negative: bool) -> Result<Value> {
        let start = self.scanner;
        Ok(match (self.scanner.word().to_ascii_lowercase().as_str(), is_negative) {
            ("null", false) => Value::Null,
            ("true", false) => Value::Bool(true),
            ("false", false) => Value::Bool(false),
            ("nan", _) => Value::Float(f64::NAN),
            ("inf" | "infinity", false) => Value::Float(f64::INFINITY),
            ("inf" | "infinity", true) => Value::Float(f64::NEG_INFINITY),
            _ => return Err(start.expected("a literal as the value of the parameter")),
        })
    }
}

const VALUE_NS: usize = 40;
