//! Vectors, and points on the earth.

use super::numbers::haversine;
use super::{Distance, FLOAT, Function, LIST, MAP, Types, function};
use crate::context::Context;
use crate::error::refuse;
use crate::value::Value;
use crate::{Error, Result};
use storage::vector::distance::{angle_of, squares_of};

const VECTOR: Types = Types::VECTOR.or(Types::NULL);
const POINT: Types = Types::POINT.or(Types::NULL);

pub const ALL: &[Function] = &[
    function("vecf32", &[LIST], VECTOR, vector),
    function("vec.cosineDistance", &[VECTOR; 2], FLOAT, |cx, x| measure(cx, x, angle_of)).measuring(angle_of),
    function("vec.euclideanDistance", &[VECTOR; 2], FLOAT, |cx, x| measure(cx, x, euclidean))
        .measuring(euclidean),
    function("point", &[MAP], POINT, point),
    function("distance", &[POINT; 2], FLOAT, distance),
];

fn vector(cx: &Context, arguments: &[Value]) -> Result<Value> {
    let [Value::List(list)] = arguments else { return Ok(Value::Null) };
    cx.work.prepare(size_of::<f32>() * list.len())?;
    if list.iter().any(|item| item.as_float().is_none()) {
        refuse!("vectorf32 expects an array of numbers");
    }
    Ok(Value::Vector(list.iter().map(|item| item.as_float().unwrap_or_default() as f32).collect()))
}

fn euclidean(a: &[f32], b: &[f32]) -> f32 {
    squares_of(a, b).sqrt()
}

fn measure(cx: &Context, arguments: &[Value], distance: Distance) -> Result<Value> {
    let [Value::Vector(a), Value::Vector(b)] = arguments else { return Ok(Value::Null) };
    if a.len() != b.len() {
        refuse!("Vector dimension mismatch, expected {} but got {}", a.len(), b.len());
    }
    cx.work.spend(a.len() / 2)?;
    Ok(Value::Float(distance(a, b).into()))
}

fn point(_: &Context, arguments: &[Value]) -> Result<Value> {
    let [Value::Map(map)] = arguments else { return Ok(Value::Null) };
    if map.len() != 2 {
        refuse!("A point map should have 2 elements, latitude and longitude");
    }
    let degrees = |name: &str, max: f64| match map.value(name).map(Value::as_float) {
        Some(Some(degrees)) if degrees.abs() <= max => Ok(degrees as f32),
        Some(Some(_)) => refuse!("{name} should be within the -{max} to {max} range"),
        Some(None) => {
            Err(Error::new("'latitude' and 'longitude' values in point map were not both valid numerics"))
        }
        None => refuse!("Did not find '{name}' value in point map"),
    };
    Ok(Value::Point { latitude: degrees("latitude", 90.0)?, longitude: degrees("longitude", 180.0)? })
}

/// It follows from FalkorDB's answer for two opposite points.
pub const EARTH_RADIUS_M: f64 = 6_378_140.0;

/// In metres.
fn distance(_: &Context, arguments: &[Value]) -> Result<Value> {
    let radians = |point: &Value| match *point {
        Value::Point { latitude, longitude } => {
            Some([latitude, longitude].map(|x| f64::from(x).to_radians()))
        }
        _ => None,
    };
    let Some((a, b)) = radians(&arguments[0]).zip(radians(&arguments[1])) else { return Ok(Value::Null) };
    let of_angle = haversine(b[0] - a[0]) + a[0].cos() * b[0].cos() * haversine(b[1] - a[1]);
    Ok(Value::Float(2.0 * EARTH_RADIUS_M * of_angle.min(1.0).sqrt().asin()))
}
