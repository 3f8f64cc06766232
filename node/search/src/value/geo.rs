//! Points on the earth.

use crate::args::float;

/// Degrees.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Point {
    pub longitude: f64,
    pub latitude: f64,
}

/// Redis takes the earth for a ball of this radius, in metres.
const EARTH_RADIUS: f64 = 6_372_797.560856;
/// Latitudes that Redis's geohashes reach.
const LATITUDE_MAX: f64 = 85.05112878;

impl Point {
    pub fn new(longitude: f64, latitude: f64) -> Option<Point> {
        let is_there = (-180.0..=180.0).contains(&longitude) && latitude.abs() <= LATITUDE_MAX;
        is_there.then_some(Point { longitude, latitude })
    }
    /// Also near a pole, where no document can be.
    pub fn anywhere(longitude: f64, latitude: f64) -> Option<Point> {
        (longitude.abs() <= 180.0 && latitude.abs() <= 90.0).then_some(Point { longitude, latitude })
    }
    /// The longitude and the latitude, with a comma or a space between them.
    pub fn parse(text: &[u8]) -> Option<Point> {
        let text = text.trim_ascii();
        let between = memchr::memchr(b',', text).or_else(|| memchr::memchr(b' ', text))?;
        Point::new(float(&text[..between])?, float(&text[between + 1..])?)
    }
    /// In metres.
    pub fn distance(self, to: Point) -> f64 {
        let (a, b) = (self.latitude.to_radians(), to.latitude.to_radians());
        let u = ((b - a) / 2.0).sin();
        let v = ((to.longitude - self.longitude).to_radians() / 2.0).sin();
        2.0 * EARTH_RADIUS * (u * u + a.cos() * b.cos() * v * v).sqrt().asin()
    }
}

/// A unit of length in metres.
pub fn unit(name: &[u8]) -> Option<f64> {
    let units: [(&[u8], f64); 4] = [(b"m", 1.0), (b"km", 1000.0), (b"mi", 1609.34), (b"ft", 0.3048)];
    units.iter().find(|(known, _)| name.eq_ignore_ascii_case(known)).map(|(_, metres)| *metres)
}
