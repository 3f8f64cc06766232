//! GEOSHAPE: points and polygons in well-known text (WKT), and how two of them lie to each other.
//!
//! All is computed in the plane. On a sphere an edge becomes short pieces that follow its great circle, and longitudes go on past 180.

use crate::args::float;
use crate::error::Result;
use crate::work::Work;
use std::cell::RefCell;

type Xy = [f64; 2];
type GoesOn<'a> = &'a dyn Fn() -> bool;

/// Corners of a shape, with those that edges on a sphere get. Two shapes take the product of their corners in time.
const CORNERS_MAX: usize = 16_384;
/// Pieces of this many degrees stay within some ten metres of their great circle.
const PIECE_DEGREES: f64 = 0.25;

#[derive(Clone, Debug)]
pub struct Shape {
    /// The outline and the holes, each closed. A point is one ring of one corner.
    rings: Vec<Vec<Xy>>,
    least: Xy,
    most: Xy,
    is_flat: bool,
}

/// What a query asks of the shape of a document.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Relation {
    Within,
    Contains,
    Intersects,
    Disjoint,
}

impl Relation {
    pub fn named(name: &[u8]) -> Option<Relation> {
        let all = [Relation::Within, Relation::Contains, Relation::Intersects, Relation::Disjoint];
        all.into_iter().find(|relation| name.eq_ignore_ascii_case(format!("{relation:?}").as_bytes()))
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Side {
    Inside,
    Border,
    Outside,
}

impl Shape {
    /// `POINT (x y)` or `POLYGON ((x y, ...), ...)`.
    pub fn parse(text: &[u8], is_flat: bool) -> Option<Shape> {
        let (kind, rest) = std::str::from_utf8(text).ok()?.trim().strip_suffix(')')?.split_once('(')?;
        let corner = |text: &str| {
            let (x, y) = text.trim().split_once(char::is_whitespace)?;
            let [x, y] = [float(x.as_bytes())?, float(y.as_bytes())?];
            let is_there =
                if is_flat { x.is_finite() && y.is_finite() } else { x.abs() <= 180.0 && y.abs() <= 90.0 };
            is_there.then_some([x, y])
        };
        let (mut rings, mut room): (Vec<Vec<Xy>>, _) = (Vec::new(), CORNERS_MAX);
        match kind.trim().to_ascii_uppercase().as_str() {
            "POINT" => rings.push(vec![corner(rest)?]),
            "POLYGON" => {
                for text in rest.trim().strip_suffix(')')?.split(')') {
                    let text = if rings.is_empty() { text } else { text.trim().strip_prefix(',')? };
                    let corners = text.trim().strip_prefix('(')?.split(',').take(room + 1);
                    let mut ring: Vec<Xy> = corners.map(corner).collect::<Option<_>>()?;
                    room.checked_sub(ring.len())?;
                    ring.push(ring[0]);
                    ring.dedup();
                    ring.get(3)?;
                    if !is_flat {
                        ring = on_sphere(&ring, rings.first().unwrap_or(&ring)[0][0], room)?;
                    }
                    room = room.checked_sub(ring.len())?;
                    rings.push(ring);
                }
            }
            _ => return None,
        }
        let end = |pick: fn(f64, f64) -> f64| {
            rings[0].iter().fold(rings[0][0], |a, b| [pick(a[0], b[0]), pick(a[1], b[1])])
        };
        Some(Shape { least: end(f64::min), most: end(f64::max), rings, is_flat })
    }

    pub fn corners(&self) -> usize {
        self.rings.iter().map(Vec::len).sum()
    }
    pub fn bytes(&self) -> usize {
        size_of::<Shape>() + self.corners() * size_of::<Xy>()
    }

    /// The turns around the earth, in degrees, with which its bounding box meets that of another.
    fn turns(&self, other: &Shape) -> impl Iterator<Item = f64> {
        let meets = move |axis: usize, by: f64| {
            self.least[axis] + by <= other.most[axis] && other.least[axis] <= self.most[axis] + by
        };
        [0.0, 360.0, -360.0]
            .into_iter()
            .take(if self.is_flat { 1 } else { 3 })
            .filter(move |by| meets(0, *by) && meets(1, 0.0))
    }
    /// What [`Shape::is`] takes, about.
    pub fn cost_ns(&self, other: &Shape) -> usize {
        20 + 10 * self.turns(other).count() * self.corners() * other.corners()
    }

    pub fn is(&self, relation: Relation, other: &Shape) -> bool {
        self.is_while(relation, other, &|| true)
    }
    /// As [`Shape::is`], at the cost of a query.
    pub(crate) fn is_within_limits(
        &self,
        relation: Relation,
        other: &Shape,
        work: &Work<'_>,
    ) -> Result<bool> {
        let (point_ns, verdict) = (5 * self.corners().max(other.corners()), RefCell::new(Ok(())));
        work.spend(20 + self.turns(other).count() * self.corners())?;
        let goes_on = || {
            let mut verdict = verdict.borrow_mut();
            *verdict = verdict.clone().and_then(|()| work.spend(point_ns));
            verdict.is_ok()
        };
        let is = self.is_while(relation, other, &goes_on);
        verdict.into_inner().map(|()| is)
    }
    /// `goes_on` is asked before each point is compared with all edges. After a no the answer means nothing.
    fn is_while(&self, relation: Relation, other: &Shape, goes_on: GoesOn<'_>) -> bool {
        let holds = self.turns(other).any(|by| {
            let mut own = self.clone();
            own.rings.iter_mut().flatten().for_each(|corner| corner[0] += by);
            match relation {
                Relation::Within => own.is_within(other, goes_on),
                Relation::Contains => other.is_within(&own, goes_on),
                Relation::Intersects | Relation::Disjoint => {
                    own.reaches(other, goes_on) || other.reaches(&own, goes_on)
                }
            }
        });
        holds != (relation == Relation::Disjoint)
    }

    /// Whether its border has a point in common with another shape.
    fn reaches(&self, other: &Shape, goes_on: GoesOn<'_>) -> bool {
        self.sides(other, goes_on).any(|side| side != Side::Outside)
    }
    /// No point of it is outside the other, and some point is inside.
    fn is_within(&self, other: &Shape, goes_on: GoesOn<'_>) -> bool {
        if self.corners() == 1 {
            return other.side(self.rings[0][0]) == Side::Inside;
        }
        let is_same_outline =
            || other.rings[0].iter().all(|corner| goes_on() && self.side(*corner) == Side::Border);
        let is_hole = || {
            other.rings.len() > 1
                && self.sides(other, goes_on).all(|side| side == Side::Border)
                && !is_same_outline()
        };
        self.sides(other, goes_on).all(|side| side != Side::Outside)
            && other.sides(self, goes_on).all(|side| side != Side::Inside)
            && !is_hole()
    }

    fn edges(&self) -> impl Iterator<Item = [Xy; 2]> {
        self.rings.iter().flat_map(|ring| ring.array_windows().copied())
    }

    /// Where its corners lie in another shape, and the pieces into which the other's border cuts its edges.
    fn sides(&self, other: &Shape, goes_on: GoesOn<'_>) -> impl Iterator<Item = Side> {
        let middles = self.edges().flat_map(|[a, b]| {
            let cut = |[c, d]: [Xy; 2]| {
                let share = area(c, d, a) / (area(c, d, a) - area(c, d, b));
                (area(a, b, c) * area(a, b, d) <= 0.0 && share > 0.0 && share < 1.0).then_some(share)
            };
            let mut cuts: Vec<f64> = other.edges().filter_map(cut).chain([0.0, 1.0]).collect();
            cuts.sort_unstable_by(f64::total_cmp);
            (1..cuts.len()).map(move |at| {
                [0, 1].map(|axis| a[axis] + (b[axis] - a[axis]) * cuts[at - 1].midpoint(cuts[at]))
            })
        });
        self.rings
            .iter()
            .flatten()
            .copied()
            .chain(middles)
            .take_while(|_| goes_on())
            .map(|point| other.side(point))
    }

    /// A point is inside if a ray from it crosses an odd number of edges.
    fn side(&self, point: Xy) -> Side {
        // The middle of an edge is rounded, and has to count as on it.
        let slack = 1e-14 * (point[0].abs() + point[1].abs());
        let mut is_inside = self.rings[0] == [point];
        for [a, b] in self.edges() {
            let is_between = |axis: usize| (point[axis] - a[axis]) * (point[axis] - b[axis]) <= 0.0;
            let (area, len) = (area(a, b, point), (b[0] - a[0]).abs() + (b[1] - a[1]).abs());
            if area.abs() <= (slack + 1e-14 * len) * len && is_between(0) && is_between(1) {
                return Side::Border;
            }
            is_inside ^= (a[1] > point[1]) != (b[1] > point[1]) && (area > 0.0) == (b[1] > a[1]);
        }
        if is_inside { Side::Inside } else { Side::Outside }
    }
}

/// Twice the area of a triangle; positive if `c` is to the left of the way from `a` to `b`.
fn area(a: Xy, b: Xy, c: Xy) -> f64 {
    (b[0] - a[0]) * (c[1] - a[1]) - (b[1] - a[1]) * (c[0] - a[0])
}

/// A ring whose edges follow great circles, and which begins near `longitude`. `None`: it goes around a pole, or needs more `room`.
fn on_sphere(ring: &[Xy], longitude: f64, room: usize) -> Option<Vec<Xy>> {
    let near = |[x, y]: Xy, longitude: f64| [x + 360.0 * ((longitude - x) / 360.0).round(), y];
    let mut corners = vec![near(ring[0], longitude)];
    for corner in &ring[1..] {
        let a = corners[corners.len() - 1];
        let b = near(*corner, a[0]);
        let pieces = ((b[0] - a[0]).abs() / PIECE_DEGREES).ceil();
        let (sin, tan) = (|of: f64| of.to_radians().sin(), |of: f64| of.to_radians().tan());
        corners.extend((1..pieces as usize).map(|piece| {
            let x = a[0] + (b[0] - a[0]) * piece as f64 / pieces;
            [
                x,
                ((tan(a[1]) * sin(b[0] - x) + tan(b[1]) * sin(x - a[0])) / sin(b[0] - a[0]))
                    .atan()
                    .to_degrees(),
            ]
        }));
        corners.push(b);
        room.checked_sub(corners.len())?;
    }
    (corners.first() == corners.last()).then_some(corners)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Within, contains, intersects.
    fn relations(a: &str, b: &str, is_flat: bool) -> [bool; 3] {
        let [a, b] = [a, b].map(|text| Shape::parse(text.as_bytes(), is_flat).unwrap());
        [Relation::Within, Relation::Contains, Relation::Intersects].map(|relation| a.is(relation, &b))
    }

    #[test]
    fn holes_and_borders_count() {
        const FRAME: &str = "POLYGON((0 0, 9 0, 9 9, 0 9, 0 0), (3 3, 6 3, 6 6, 3 6, 3 3))";
        for (shape, expected) in [
            (FRAME, [true, true, true]),
            ("POINT(1 1)", [true, false, true]),
            ("POINT(0 1)", [false, false, true]),
            ("point (4 4)", [false, false, false]),
            ("POLYGON((0 0, 2 0, 2 2))", [true, false, true]),
            ("POLYGON((3 3, 6 3, 6 6, 3 6))", [false, false, true]),
            ("POLYGON((1 1, 8 1, 8 8, 1 8))", [false, false, true]),
            ("POLYGON((-1 1, 30 1, 30 2, -1 2))", [false, false, true]),
            ("POLYGON((0 0, 30 0, 0 30))", [false, true, true]),
        ] {
            assert_eq!(relations(shape, FRAME, true), expected, "{shape}");
        }
    }

    #[test]
    fn edges_on_a_sphere_take_the_shortest_way() {
        const PACIFIC: &str = "POLYGON((150 10, -150 10, -150 50, 150 50))";
        for (point, is_in) in [("POINT(-179 53)", true), ("POINT(179 11)", false), ("POINT(0 30)", false)] {
            assert_eq!(relations(point, PACIFIC, false)[0], is_in, "{point}");
        }
    }

    #[test]
    fn what_is_no_shape_is_refused() {
        for text in [
            "",
            "POINT()",
            "POINT(1)",
            "POINT(1 91)",
            "POLYGON(())",
            "POLYGON((1 1, 2 2, 1 1))",
            "LINESTRING(1 1, 2 2)",
        ] {
            assert!(Shape::parse(text.as_bytes(), false).is_none(), "{text}");
        }
    }
}
