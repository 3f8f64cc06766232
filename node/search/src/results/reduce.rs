//! Reducers: what GROUPBY says of each group.

use crate::args::{Args, float, integer};
use crate::error::{Error, Result, shown};
use crate::matching::ranking::by_value;
use crate::value::Value;
use crate::value::codec::{Reader, put_bytes, put_float, put_len, put_option, put_value};
use std::collections::{BTreeMap, BTreeSet};
use xxhash_rust::xxh3::xxh3_64;

#[derive(Clone, Debug)]
pub struct Reducer {
    pub function: Function,
    pub name: Vec<u8>,
}

#[derive(Clone, PartialEq, Debug)]
pub struct Function {
    kind: Kind,
    /// Properties that it reads: the one that it is of, and that which it is chosen by.
    pub properties: Vec<Vec<u8>>,
}

#[derive(Clone, Copy, PartialEq, Debug)]
enum Kind {
    Count,
    CountDistinct,
    /// HLL: the distinct values as a text that only HLL_SUM reads. It has a hash of each, so the sum is exact.
    Hashes,
    CountHashes,
    Sum,
    Min,
    Max,
    Average,
    Deviation,
    Quantile(f64),
    ToList,
    First {
        is_descending: bool,
    },
    Sample(usize),
}

/// Values that RANDOM_SAMPLE gives.
const SAMPLE_MAX: i64 = 1000;
/// The beginning of what HLL gives.
const HASHES: &[u8] = b"HLL:";

impl Function {
    pub fn parse(name: &[u8], args: &[&[u8]]) -> Result<Function> {
        let upper = shown(name).to_ascii_uppercase();
        let kind = match upper.as_str() {
            "COUNT" if args.is_empty() => return Ok(Function { kind: Kind::Count, properties: Vec::new() }),
            "COUNT" => return Err(Error::text("Count accepts 0 values only")),
            "COUNT_DISTINCT" | "COUNT_DISTINCTISH" => Kind::CountDistinct,
            "HLL" => Kind::Hashes,
            "HLL_SUM" => Kind::CountHashes,
            "SUM" => Kind::Sum,
            "MIN" => Kind::Min,
            "MAX" => Kind::Max,
            "AVG" => Kind::Average,
            "STDDEV" => Kind::Deviation,
            "TOLIST" => Kind::ToList,
            "QUANTILE" | "RANDOM_SAMPLE" | "FIRST_VALUE" => Kind::First { is_descending: false },
            _ => return Err(Error::new(format!("No such reducer: {}", shown(name)))),
        };
        let mut args = Args::new(args);
        let of = args.next().ok_or_else(|| Error::new(format!("Missing arguments for {upper}")))?;
        let of = of.strip_prefix(b"@").unwrap_or(of);
        let mut function = Function { kind, properties: vec![of.to_vec()] };
        match upper.as_str() {
            "QUANTILE" => {
                let quantile = float(args.next().unwrap_or_default()).filter(|q| (0.0..=1.0).contains(q));
                let wrong = Error::text("Percentage must be between 0.0 and 1.0");
                function.kind = Kind::Quantile(quantile.ok_or(wrong)?);
                // How exact it is to be.
                args.next();
            }
            "RANDOM_SAMPLE" => {
                let size = integer(args.next().unwrap_or_default()).filter(|n| (1..=SAMPLE_MAX).contains(n));
                let wrong = Error::text("Sample size too large");
                function.kind = Kind::Sample(size.ok_or(wrong)? as usize);
            }
            "FIRST_VALUE" if args.word("BY") => {
                let by = args.next().ok_or_else(|| Error::new(format!("Missing arguments for {upper}")))?;
                function.properties.push(by.strip_prefix(b"@").unwrap_or(by).to_vec());
                let is_descending = args.word("DESC");
                let _ = !is_descending && args.word("ASC");
                function.kind = Kind::First { is_descending };
            }
            _ => {}
        }
        match args.next() {
            None => Ok(function),
            Some(arg) => {
                let (arg, place) = (shown(arg), args.place() - 1);
                Err(Error::new(format!("Unknown argument `{arg}` at position {place} for {upper}")))
            }
        }
    }

    /// Whether its result has values of the rows as they are.
    pub(crate) fn keeps_values(&self) -> bool {
        matches!(self.kind, Kind::ToList | Kind::First { .. } | Kind::Sample(_))
    }

    pub fn begin(&self) -> State {
        State {
            kind: self.kind,
            count: 0,
            sum: 0.0,
            mean: 0.0,
            squares: 0.0,
            values: Values::default(),
            best: None,
        }
    }
}

/// What a reducer has seen of a group.
#[derive(Clone, Debug)]
pub struct State {
    kind: Kind,
    count: u64,
    sum: f64,
    mean: f64,
    squares: f64,
    values: Values,
    best: Option<(Value, Value)>,
}

#[derive(Clone, Default, Debug)]
struct Values {
    seen: BTreeSet<Vec<u8>>,
    list: Vec<Value>,
    numbers: Vec<f64>,
    samples: BTreeMap<u64, Value>,
}

impl State {
    /// Adds a row: the values of the function's properties. Returns the bytes that it has taken.
    pub fn add(&mut self, values: &[Option<Value>]) -> usize {
        let value = values.first().and_then(Option::as_ref);
        match self.kind {
            Kind::Count => self.count += 1,
            Kind::First { .. } if value.is_none() && values.len() > 1 => {}
            Kind::First { is_descending } => self.choose(value, values.get(1), is_descending),
            Kind::CountDistinct | Kind::Hashes => {
                return value.filter(|value| !value.is_null()).map_or(0, |value| self.add_distinct(value));
            }
            Kind::ToList => {
                return value.into_iter().flat_map(Value::elements).map(|of| self.add_distinct(of)).sum();
            }
            Kind::CountHashes => {
                let Some(Value::Text(hashes)) = value else { return 0 };
                let hashes = hashes.strip_prefix(HASHES).unwrap_or_default().chunks(size_of::<u64>());
                return hashes.map(|hash| self.add_distinct(&Value::text(hash))).sum();
            }
            Kind::Sample(size) => {
                let Some(value) = value else { return 0 };
                // Which ones are kept is drawn by their number: the same rows give the same sample.
                self.count += 1;
                let place = self.count.wrapping_mul(0x9e37_79b9_7f4a_7c15);
                self.values.samples.insert(place ^ place >> 29, value.clone());
                if self.values.samples.len() > size {
                    self.values.samples.pop_last();
                }
            }
            _ => return value.and_then(Value::number).map_or(0, |number| self.add_number(number)),
        }
        0
    }

    fn add_distinct(&mut self, value: &Value) -> usize {
        let mut key = Vec::new();
        value.write_key(&mut key);
        let bytes = key.len() + 64;
        if !self.values.seen.insert(key) {
            return 0;
        }
        self.values.list.extend((self.kind == Kind::ToList).then(|| value.clone()));
        bytes
    }

    /// Adds what another node has seen of the same group.
    pub fn merge(&mut self, other: State) {
        match self.kind {
            Kind::Count | Kind::Sum => {}
            Kind::Min | Kind::Max | Kind::Average | Kind::Deviation if other.count == 0 => return,
            Kind::Min if self.count > 0 => self.mean = self.mean.min(other.mean),
            Kind::Max if self.count > 0 => self.mean = self.mean.max(other.mean),
            Kind::Min | Kind::Max => self.mean = other.mean,
            Kind::Average | Kind::Deviation => {
                // Chan: as if all had been added to one.
                let (own, others) = (self.count as f64, other.count as f64);
                let between = other.mean - self.mean;
                self.mean += between * others / (own + others);
                self.squares += other.squares + between * between * own * others / (own + others);
            }
            Kind::CountDistinct | Kind::Hashes | Kind::CountHashes => {
                self.values.seen.extend(other.values.seen)
            }
            Kind::ToList => other.values.list.into_iter().for_each(|value| _ = self.add_distinct(&value)),
            Kind::Quantile(_) => self.values.numbers.extend(other.values.numbers),
            Kind::Sample(size) => {
                for (mut place, value) in other.values.samples {
                    // Two nodes draw the same places.
                    while self.values.samples.contains_key(&place) {
                        place += 1;
                    }
                    self.values.samples.insert(place, value);
                }
                while self.values.samples.len() > size {
                    self.values.samples.pop_last();
                }
            }
            Kind::First { is_descending } => {
                if let Some((value, by)) = other.best {
                    self.choose(Some(&value), Some(&Some(by)), is_descending);
                }
            }
        }
        self.count += other.count;
        self.sum += other.sum;
    }

    /// Writes it for [`State::read`].
    pub fn write(&self, out: &mut Vec<u8>) {
        put_len(self.count as usize, out);
        [self.sum, self.mean, self.squares].iter().for_each(|number| put_float(*number, out));
        put_option(self.best.as_ref(), out, |(value, by), out| {
            put_value(value, out);
            put_value(by, out);
        });
        let Values { seen, list, numbers, samples } = &self.values;
        match self.kind {
            Kind::CountDistinct | Kind::Hashes | Kind::CountHashes => {
                put_len(seen.len(), out);
                seen.iter().for_each(|key| put_bytes(key, out));
            }
            Kind::ToList => {
                put_len(list.len(), out);
                list.iter().for_each(|value| put_value(value, out));
            }
            Kind::Quantile(_) => {
                put_len(numbers.len(), out);
                numbers.iter().for_each(|number| put_float(*number, out));
            }
            Kind::Sample(_) => {
                put_len(samples.len(), out);
                for (place, value) in samples {
                    put_len(*place as usize, out);
                    put_value(value, out);
                }
            }
            _ => {}
        }
    }

    /// What a state of this function was on another node, to be merged.
    pub fn read(function: &Function, reader: &mut Reader<'_>) -> Result<State> {
        let mut state = function.begin();
        state.count = reader.number()?;
        (state.sum, state.mean, state.squares) = (reader.float()?, reader.float()?, reader.float()?);
        state.best = reader.option(|reader| Ok((reader.value()?, reader.value()?)))?;
        match state.kind {
            Kind::CountDistinct | Kind::Hashes | Kind::CountHashes => {
                state.values.seen = reader.list(|reader| Ok(reader.bytes()?.to_vec()))?.into_iter().collect();
            }
            Kind::ToList => state.values.list = reader.list(Reader::value)?,
            Kind::Quantile(_) => state.values.numbers = reader.list(Reader::float)?,
            Kind::Sample(_) => {
                let samples = reader.list(|reader| Ok((reader.number()?, reader.value()?)))?;
                state.values.samples = samples.into_iter().collect();
            }
            _ => {}
        }
        Ok(state)
    }

    /// As [`State::add`], for a function of one number or of none.
    #[inline]
    pub fn add_plain(&mut self, number: Option<f64>) -> usize {
        match self.kind {
            Kind::Count => self.count += 1,
            Kind::CountDistinct | Kind::Hashes | Kind::ToList | Kind::First { .. } | Kind::Sample(_) => {
                return self.add(&[number.map(Value::Number)]);
            }
            _ => return number.map_or(0, |number| self.add_number(number)),
        }
        0
    }

    #[inline]
    fn add_number(&mut self, number: f64) -> usize {
        self.count += 1;
        self.sum += number;
        match self.kind {
            Kind::Sum => {}
            Kind::Min if self.count > 1 => self.mean = self.mean.min(number),
            Kind::Max if self.count > 1 => self.mean = self.mean.max(number),
            Kind::Min | Kind::Max => self.mean = number,
            Kind::Quantile(_) if number.is_nan() => {}
            Kind::Quantile(_) => {
                self.values.numbers.push(number);
                return size_of::<f64>();
            }
            Kind::Average => self.mean += (number - self.mean) / self.count as f64,
            _ => {
                // Welford: no small difference of large sums.
                let before = number - self.mean;
                self.mean += before / self.count as f64;
                self.squares += before * (number - self.mean);
            }
        }
        0
    }

    fn choose(&mut self, value: Option<&Value>, by: Option<&Option<Value>>, is_descending: bool) {
        let value = value.cloned().unwrap_or(Value::Null);
        let by = by.and_then(Option::as_ref).unwrap_or(&Value::Null);
        let is_better = self.best.as_ref().is_none_or(|(_, best)| by_value(by, best, is_descending).is_lt());
        if is_better {
            self.best = Some((value, by.clone()));
        }
    }

    pub fn finish(self) -> Value {
        match self.kind {
            Kind::Count => Value::Number(self.count as f64),
            Kind::CountDistinct | Kind::CountHashes => Value::Number(self.values.seen.len() as f64),
            Kind::Hashes => {
                let hashes = self.values.seen.iter().flat_map(|key| xxh3_64(key).to_le_bytes());
                Value::text(HASHES.iter().copied().chain(hashes).collect::<Vec<u8>>())
            }
            Kind::Sum => Value::Number(self.sum),
            // A running mean does not stay infinite.
            Kind::Average if self.mean.is_nan() && self.sum.is_infinite() => Value::Number(self.sum),
            Kind::Min | Kind::Max | Kind::Average => Value::Number(self.mean),
            Kind::Deviation if self.count < 2 => Value::Number(0.0),
            Kind::Deviation => Value::Number((self.squares / (self.count - 1) as f64).sqrt()),
            Kind::ToList => Value::list(self.values.list),
            Kind::Sample(_) => Value::list(self.values.samples.into_values().collect()),
            Kind::First { .. } => self.best.map_or(Value::Null, |(value, _)| value),
            Kind::Quantile(quantile) => {
                let mut numbers = self.values.numbers;
                numbers.sort_unstable_by(f64::total_cmp);
                let place = (quantile * numbers.len() as f64).ceil() as usize;
                let number = numbers.get(place.saturating_sub(1));
                Value::Number(number.copied().unwrap_or(0.0))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reduce(name: &str, args: &[&str], rows: &[[Value; 2]]) -> String {
        let args: Vec<&[u8]> = args.iter().map(|arg| arg.as_bytes()).collect();
        let function = match Function::parse(name.as_bytes(), &args) {
            Ok(function) => function,
            Err(error) => return error.to_string(),
        };
        let mut state = function.begin();
        for row in rows {
            state.add(&row.clone().map(Some)[..function.properties.len()]);
        }
        String::from_utf8(state.finish().as_text().into_owned()).unwrap()
    }

    #[test]
    fn groups_are_reduced() {
        let rows = [1.5, 2.5, 3.0, 3.0].map(|n| [Value::Number(n), Value::Number(-n)]);
        for (name, args, result) in [
            ("count", &[][..], "4"),
            ("COUNT_DISTINCT", &["@n"], "3"),
            ("sum", &["@n"], "10"),
            ("min", &["@n"], "1.5"),
            ("max", &["@n"], "3"),
            ("avg", &["@n"], "2.5"),
            ("stddev", &["@n"], "0.707106781187"),
            ("quantile", &["@n", "0.5"], "2.5"),
            ("tolist", &["@n"], "1.5,2.5,3"),
            ("first_value", &["@n"], "1.5"),
            ("first_value", &["@n", "BY", "@m"], "3"),
            ("first_value", &["@n", "BY", "@m", "DESC"], "1.5"),
            ("first_value", &["@n", "@m"], "Unknown argument `@m` at position 1 for FIRST_VALUE"),
            ("count", &["@n"], "Count accepts 0 values only"),
            ("sum", &[], "Missing arguments for SUM"),
            ("foo", &[], "No such reducer: foo"),
        ] {
            assert_eq!(reduce(name, args, &rows), result, "{name} {args:?}");
        }
    }
}
