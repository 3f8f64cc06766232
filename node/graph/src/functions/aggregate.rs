//! Functions of all rows of a group. The caller leaves out nulls, and repeated values under DISTINCT.

use super::{ANY, FLOAT, NUMBER, Types};
use crate::error::refuse;
use crate::value::Value;
use crate::work::{Held, Work};
use crate::{Error, Result};
use std::cmp::Ordering;
use std::ops::RangeInclusive;

pub struct Aggregate {
    pub name: &'static str,
    pub arguments: RangeInclusive<usize>,
    pub parameters: &'static [Types],
    pub result: Types,
    start: fn() -> Accumulator,
}

pub static ALL: &[Aggregate] = &[
    aggregate("count", &[ANY], Types::INT, || Accumulator::Count(0)),
    aggregate("collect", &[ANY], Types::LIST, || Accumulator::Collect(Vec::new())),
    aggregate("sum", &[NUMBER], Types::NUMBER, || Accumulator::IntSum(0)),
    aggregate("avg", &[NUMBER], FLOAT, || Accumulator::Mean { count: 0.0, sum: 0.0 }),
    aggregate("min", &[ANY], ANY, || extreme(Ordering::Less)),
    aggregate("max", &[ANY], ANY, || extreme(Ordering::Greater)),
    aggregate("stDev", &[NUMBER], Types::FLOAT, || deviation(true)),
    aggregate("stDevP", &[NUMBER], Types::FLOAT, || deviation(false)),
    aggregate("percentileCont", &[NUMBER; 2], FLOAT, || percentile(true)),
    aggregate("percentileDisc", &[NUMBER; 2], FLOAT, || percentile(false)),
];

/// The name may be in any case.
pub fn find(name: &str) -> Option<&'static Aggregate> {
    ALL.iter().find(|aggregate| aggregate.name.eq_ignore_ascii_case(name))
}

const fn aggregate(
    name: &'static str,
    parameters: &'static [Types],
    result: Types,
    start: fn() -> Accumulator,
) -> Aggregate {
    Aggregate { name, arguments: parameters.len()..=parameters.len(), parameters, result, start }
}

impl Aggregate {
    pub fn start(&self) -> Accumulator {
        (self.start)()
    }
}

pub enum Accumulator {
    Count(i64),
    Collect(Vec<Value>),
    /// Until the first float comes.
    IntSum(i64),
    FloatSum(f64),
    Mean {
        count: f64,
        sum: f64,
    },
    /// Once the sum is more than a float holds. It is then divided by [`LARGE`].
    LargeMean {
        count: f64,
        sum: f64,
    },
    Extreme {
        wanted: Ordering,
        best: Value,
        held_bytes: usize,
    },
    /// By Welford's method, which keeps its precision when the mean is large.
    Deviation {
        is_sample: bool,
        count: f64,
        mean: f64,
        squares: f64,
    },
    Percentile {
        is_continuous: bool,
        share: f64,
        numbers: Vec<f64>,
    },
}

fn extreme(wanted: Ordering) -> Accumulator {
    Accumulator::Extreme { wanted, best: Value::Null, held_bytes: 0 }
}
fn deviation(is_sample: bool) -> Accumulator {
    Accumulator::Deviation { is_sample, count: 0.0, mean: 0.0, squares: 0.0 }
}
fn percentile(is_continuous: bool) -> Accumulator {
    Accumulator::Percentile { is_continuous, share: 0.0, numbers: Vec::new() }
}

impl Accumulator {
    /// `second` is the second argument of a percentile. That of the first row counts.
    #[inline]
    pub fn add(&mut self, value: &Value, second: &Value, held: &mut Held) -> Result<()> {
        match self {
            Accumulator::Count(count) => *count += 1,
            Accumulator::Collect(items) => {
                // A list begins with room for four.
                let places = if items.is_empty() { 4 } else { 1 };
                held.add(places * size_of::<Value>() + value.bytes())?;
                items.push(value.clone());
            }
            Accumulator::IntSum(sum) => match value {
                Value::Int(more) => *sum = sum.checked_add(*more).ok_or_else(Error::overflow)?,
                _ => *self = Accumulator::FloatSum(*sum as f64 + number(value)?),
            },
            Accumulator::FloatSum(sum) => *sum += number(value)?,
            Accumulator::Mean { count, sum } => match number(value)? {
                more if (*sum + more).is_finite() => (*count, *sum) = (*count + 1.0, *sum + more),
                more => {
                    *self = Accumulator::LargeMean { count: *count + 1.0, sum: *sum / LARGE + more / LARGE }
                }
            },
            Accumulator::LargeMean { count, sum } => {
                (*count, *sum) = (*count + 1.0, *sum + number(value)? / LARGE)
            }
            Accumulator::Extreme { wanted, best, held_bytes } => {
                if best.is_null() || value.order(best) == *wanted {
                    held.add(value.bytes().saturating_sub(*held_bytes))?;
                    (*best, *held_bytes) = (value.clone(), value.bytes().max(*held_bytes));
                }
            }
            Accumulator::Deviation { count, mean, squares, .. } => {
                let (number, before) = (number(value)?, *mean);
                *count += 1.0;
                *mean += (number - before) / *count;
                *squares += (number - before) * (number - *mean);
            }
            Accumulator::Percentile { share, numbers, .. } => {
                if numbers.is_empty() {
                    *share = share_of(second)?;
                }
                held.add(size_of::<f64>())?;
                numbers.push(number(value)?);
            }
        }
        Ok(())
    }

    pub fn finish(self, work: &Work) -> Result<Value> {
        Ok(match self {
            Accumulator::Count(number) | Accumulator::IntSum(number) => Value::Int(number),
            Accumulator::Collect(items) => work.spend(2 * items.len()).and_then(|()| Value::list(items))?,
            Accumulator::FloatSum(sum) => Value::Float(sum),
            Accumulator::Mean { count: 0.0, .. } => Value::Null,
            Accumulator::Mean { count, sum } => Value::Float(sum / count),
            Accumulator::LargeMean { count, sum } => Value::Float(sum / count * LARGE),
            Accumulator::Extreme { best, .. } => best,
            Accumulator::Deviation { is_sample, count, squares, .. } => {
                Value::Float((squares / (count - f64::from(is_sample)).max(1.0)).sqrt())
            }
            Accumulator::Percentile { numbers, .. } if numbers.is_empty() => Value::Null,
            Accumulator::Percentile { is_continuous, share, mut numbers } => {
                work.spend(10 * numbers.len())?;
                let count = numbers.len() as f64;
                let place = if is_continuous { share * (count - 1.0) } else { (share * count).ceil() - 1.0 };
                let (_, &mut below, above) = numbers.select_nth_unstable_by(place as usize, f64::total_cmp);
                let above = above.iter().copied().min_by(f64::total_cmp).filter(|_| place.fract() > 0.0);
                Value::Float(
                    above.map_or(below, |above| below * (1.0 - place.fract()) + above * place.fract()),
                )
            }
        })
    }
}

#[inline]
fn number(value: &Value) -> Result<f64> {
    value.as_float().ok_or_else(|| NUMBER.mismatch(value))
}

fn share_of(value: &Value) -> Result<f64> {
    let share = value.as_float().ok_or_else(|| Types::NUMBER.mismatch(value))?;
    if !(0.0..=1.0).contains(&share) {
        refuse!(
            "Invalid input - '{share:.6}' is not a valid argument, must be a number in the range 0.0 to 1.0"
        );
    }
    Ok(share)
}

/// More than a group has rows. To divide by a power of two loses no digit.
const LARGE: f64 = (1u128 << 64) as f64;
