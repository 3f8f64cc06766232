//! Cypher's three ways to compare: `=` and `<`, which may give null; grouping; and the order of ORDER BY. Each walks its values, so
//! the caller spends work for their [`Value::bytes`].

use super::Value;
use super::time::TimeKind;
use std::cmp::Ordering;
use xxhash_rust::xxh3::xxh3_64_with_seed;

impl Value {
    /// The operator `=`. `None` is null.
    #[inline]
    pub fn equals(&self, other: &Value) -> Option<bool> {
        match (self, other) {
            (Value::Int(a), Value::Int(b)) => Some(a == b),
            (Value::Text(a), Value::Text(b)) => Some(a == b),
            _ => self.equals_any(other),
        }
    }
    fn equals_any(&self, other: &Value) -> Option<bool> {
        match (self, other) {
            (Value::Null, _) | (_, Value::Null) => None,
            (Value::Float(a), Value::Float(b)) => Some(a == b),
            (Value::List(a), Value::List(b)) if a.len() == b.len() => {
                all(a.iter().zip(b.iter()).map(|(a, b)| a.equals(b)))
            }
            _ if let Some((a, b)) = self.as_map().zip(other.as_map()).filter(|(a, b)| a.len() == b.len()) => {
                let pairs = a.sorted().into_iter().zip(b.sorted());
                all(pairs.map(|(a, b)| if a.0 == b.0 { a.1.equals(&b.1) } else { Some(false) }))
            }
            _ => Some(self.order(other).is_eq()),
        }
    }

    /// For `<` and its kin. `None` is null. `Some(None)`: NaN, which makes each of them false.
    #[inline]
    pub fn compare(&self, other: &Value) -> Option<Option<Ordering>> {
        match (self, other) {
            (Value::Int(a), Value::Int(b)) => Some(Some(a.cmp(b))),
            (Value::Float(a), Value::Float(b)) => Some(a.partial_cmp(b)),
            _ => self.compare_any(other),
        }
    }
    fn compare_any(&self, other: &Value) -> Option<Option<Ordering>> {
        match (self, other) {
            _ if self.rank() != other.rank() => None,
            (Value::Float(number), _) | (_, Value::Float(number)) if number.is_nan() => Some(None),
            (Value::List(a), Value::List(b)) => {
                let mut items = a.iter().zip(b.iter()).map(|(a, b)| a.compare(b));
                let first = items.find(|found| *found != Some(Some(Ordering::Equal)));
                first.unwrap_or(Some(Some(a.len().cmp(&b.len()))))
            }
            _ if self.as_map().is_some() => None,
            (Value::Null | Value::Path(_) | Value::Vector(_) | Value::Point { .. }, _) => None,
            _ => Some(Some(self.order(other))),
        }
    }

    /// The order of all values. Those that it finds equal are one group.
    #[inline]
    pub fn order(&self, other: &Value) -> Ordering {
        match (self, other) {
            (Value::Int(a), Value::Int(b)) => a.cmp(b),
            (Value::Node(a), Value::Node(b)) | (Value::Edge(a), Value::Edge(b)) => a.cmp(b),
            _ => self.order_any(other),
        }
    }
    fn order_any(&self, other: &Value) -> Ordering {
        match (self, other) {
            (Value::Text(a), Value::Text(b)) => a.cmp(b),
            (Value::Bool(a), Value::Bool(b)) => a.cmp(b),
            (Value::Float(a), Value::Float(b)) => order_floats(*a, *b),
            (Value::Int(a), Value::Float(b)) => order_mixed(*a, *b),
            (Value::Float(a), Value::Int(b)) => order_mixed(*b, *a).reverse(),
            (Value::List(a), Value::List(b)) => order_items(a, b, Value::order),
            _ if let Some((a, b)) = self.as_map().zip(other.as_map()) => {
                a.len().cmp(&b.len()).then_with(|| {
                    order_items(&a.sorted(), &b.sorted(), |a, b| a.0.cmp(&b.0).then_with(|| a.1.order(&b.1)))
                })
            }
            (Value::Path(a), Value::Path(b)) => a.cmp(b),
            (Value::Vector(a), Value::Vector(b)) => order_vectors(a, b),
            (&Value::Point { latitude: a, longitude: b }, &Value::Point { latitude, longitude }) => {
                order_vectors(&[b, a], &[longitude, latitude])
            }
            (Value::DateTime(a), Value::DateTime(b))
            | (Value::Date(a), Value::Date(b))
            | (Value::Time(a), Value::Time(b)) => a.cmp(b),
            _ => self.rank().cmp(&other.rank()).then_with(|| {
                self.to_temporal().zip(other.to_temporal()).map_or(Ordering::Equal, |(a, b)| a.order(&b))
            }),
        }
    }
    fn rank(&self) -> u8 {
        let of_time = |kind: TimeKind| 7 + kind as u8;
        match self {
            Value::Map(_) => self.as_fine_time().map_or(0, |time| of_time(time.kind())),
            Value::Node(_) => 1,
            Value::Edge(_) => 2,
            Value::List(_) => 3,
            Value::Path(_) => 4,
            Value::Vector(_) => 5,
            Value::Point { .. } => 6,
            Value::DateTime(_) => of_time(TimeKind::DateTime),
            Value::Date(_) => of_time(TimeKind::Date),
            Value::Time(_) => of_time(TimeKind::Time),
            Value::Duration { .. } => of_time(TimeKind::Duration),
            Value::Text(_) => 13,
            Value::Bool(_) => 14,
            Value::Int(_) | Value::Float(_) => 15,
            Value::Null => 16,
        }
    }

    /// The values of one group have the same hash.
    #[inline]
    pub fn hash(&self, seed: u64) -> u64 {
        match *self {
            Value::Int(number) => mix(seed, number as u64),
            Value::Node(id) | Value::Edge(id) => mix(seed, id.into()),
            _ => self.hash_any(seed),
        }
    }
    fn hash_any(&self, seed: u64) -> u64 {
        let inner = mix(seed, self.rank().into());
        match *self {
            Value::Text(ref text) => xxh3_64_with_seed(text.as_bytes(), seed),
            Value::Float(number) => hash_float(seed, number),
            Value::Bool(fact) => mix(inner, fact.into()),
            Value::List(ref list) => mix(list.iter().fold(inner, |all, item| item.hash(all)), 0),
            _ if let Some(time) = self.as_fine_time() => mix(inner, time.key().0 as u64),
            Value::Map(ref map) => map.iter().fold(inner, |all, (key, value)| {
                all.wrapping_add(value.hash(xxh3_64_with_seed(key.as_bytes(), seed)))
            }),
            Value::Path(ref ids) => ids.iter().fold(inner, |all, &id| mix(all, id.into())),
            Value::Vector(ref vector) => vector.iter().fold(inner, |all, &x| hash_float(all, x.into())),
            Value::Point { latitude, longitude } => {
                hash_float(hash_float(inner, latitude.into()), longitude.into())
            }
            Value::DateTime(seconds) | Value::Date(seconds) | Value::Time(seconds) => {
                mix(inner, seconds as u64)
            }
            Value::Duration { months, seconds } => mix(mix(inner, months as u64), seconds as u64),
            _ => inner,
        }
    }
}

/// AND of facts that may be null.
fn all(facts: impl Iterator<Item = Option<bool>>) -> Option<bool> {
    let mut all = Some(true);
    for fact in facts {
        match fact {
            Some(false) => return fact,
            Some(true) => {}
            None => all = None,
        }
    }
    all
}

fn order_items<T>(a: &[T], b: &[T], order: impl Fn(&T, &T) -> Ordering) -> Ordering {
    a.iter().zip(b).map(|(a, b)| order(a, b)).find(|found| found.is_ne()).unwrap_or(a.len().cmp(&b.len()))
}

fn order_vectors(a: &[f32], b: &[f32]) -> Ordering {
    order_items(a, b, |&a, &b| order_floats(a.into(), b.into()))
}

/// NaN is the greatest.
fn order_floats(a: f64, b: f64) -> Ordering {
    a.partial_cmp(&b).unwrap_or(a.is_nan().cmp(&b.is_nan()))
}

/// Exact, also for integers that no float holds.
fn order_mixed(a: i64, b: f64) -> Ordering {
    order_floats(a as f64, b).then(i128::from(a).cmp(&(b as i128)))
}

fn hash_float(seed: u64, number: f64) -> u64 {
    let is_whole = number == (number as i64) as f64;
    mix(seed, if is_whole || number.is_nan() { number as i64 as u64 } else { number.to_bits() })
}

#[inline]
fn mix(seed: u64, word: u64) -> u64 {
    let product = u128::from(seed ^ word ^ 0x243f_6a88_85a3_08d3) * 0x9e37_79b9_7f4a_7c15;
    (product >> 64) as u64 ^ product as u64
}
