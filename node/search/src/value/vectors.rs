//! Vectors: how a field holds them, and how far two are from each other.

use crate::args::{Args, integer};
use crate::error::{Error, Result};
use storage::vector::distance::{Distance, encode_unscaled, product_of, squares_of};
use storage::vector::{self, Code, Graph, Quant};
use storage::with_wide_registers;

#[derive(Clone, PartialEq, Debug)]
pub struct VectorKind {
    /// As the schema names it.
    pub algorithm: &'static str,
    pub element: Element,
    pub dimensions: usize,
    pub metric: Metric,
    /// What else the schema says, for INFO.
    pub others: Vec<(&'static str, i64)>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Element {
    Float32,
    Float64,
    Float16,
    BFloat16,
    Int8,
    Uint8,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Metric {
    L2,
    InnerProduct,
    Cosine,
}

const ELEMENTS: [(&str, Element, usize); 6] = [
    ("FLOAT32", Element::Float32, 4),
    ("FLOAT64", Element::Float64, 8),
    ("FLOAT16", Element::Float16, 2),
    ("BFLOAT16", Element::BFloat16, 2),
    ("INT8", Element::Int8, 1),
    ("UINT8", Element::Uint8, 1),
];
const METRICS: [(&str, Metric); 3] =
    [("L2", Metric::L2), ("IP", Metric::InnerProduct), ("COSINE", Metric::Cosine)];
/// The second kind of graph of Redis 8.2. It is answered with ours.
const VAMANA: &str = "SVS-VAMANA";
/// As in RediSearch.
const DIMENSIONS_MAX: i64 = 32_768;

impl Element {
    pub fn name(self) -> &'static str {
        ELEMENTS.iter().find(|(_, element, _)| *element == self).expect("all are there").0
    }
    fn bytes(self) -> usize {
        ELEMENTS.iter().find(|(_, element, _)| *element == self).expect("all are there").2
    }
}
impl Metric {
    pub fn name(self) -> &'static str {
        METRICS.iter().find(|(_, metric)| *metric == self).expect("all are there").0
    }
}

impl VectorKind {
    /// Reads what follows VECTOR.
    pub fn parse(args: &mut Args<'_>) -> Result<VectorKind> {
        const UNKNOWN: Error = Error::text("Bad arguments for vector similarity algorithm: Unknown argument");
        let algorithm = args.next().unwrap_or_default();
        let algorithm =
            ["FLAT", "HNSW", VAMANA].into_iter().find(|a| algorithm.eq_ignore_ascii_case(a.as_bytes()));
        let algorithm = algorithm.ok_or(UNKNOWN)?;
        let count = args.count("vector similarity number of parameters")?;
        if count % 2 == 1 {
            return Err(Error::new(format!(
                "Bad number of arguments for vector similarity index: got {count} but expected even number as algorithm parameters (should be submitted as named arguments)"
            )));
        }
        let left = args.len();
        let parameters = args
            .take(count)
            .ok_or_else(|| Error::new(format!("Expected {count} parameters but got {left}")))?;
        Self::of_parameters(algorithm, parameters)
    }

    fn of_parameters(algorithm: &'static str, parameters: &[&[u8]]) -> Result<VectorKind> {
        let (mut element, mut dimensions, mut metric, mut others) = (None, None, None, Vec::new());
        let unknown = |what: &str| {
            Error::new(format!(
                "Bad arguments for vector similarity {algorithm} index {what}: Unknown argument"
            ))
        };
        for pair in parameters.as_chunks::<2>().0 {
            let (name, value) = (pair[0].to_ascii_uppercase(), pair[1]);
            let is = |known: &str| value.eq_ignore_ascii_case(known.as_bytes());
            match name.as_slice() {
                b"TYPE" => {
                    let found = ELEMENTS.iter().find(|(known, ..)| is(known));
                    element = Some(found.ok_or_else(|| unknown("type"))?.1);
                }
                b"DIM" => {
                    let number = integer(value).filter(|number| (1..=DIMENSIONS_MAX).contains(number));
                    let outside = || {
                        Error::new(format!(
                            "Bad arguments for vector similarity {algorithm} index dim: Value is outside acceptable bounds"
                        ))
                    };
                    dimensions = Some(number.ok_or_else(outside)? as usize);
                }
                b"DISTANCE_METRIC" => {
                    let found = METRICS.iter().find(|(known, _)| is(known));
                    metric = Some(found.ok_or_else(|| unknown("metric"))?.1);
                }
                b"EPSILON" => {
                    let number = crate::args::float(value).filter(|epsilon| *epsilon > 0.0);
                    number.ok_or_else(|| unknown("epsilon"))?;
                }
                b"COMPRESSION" if algorithm == VAMANA => {}
                other => others.push(Self::read_other(algorithm, other, value)?),
            }
        }
        let missing = |name: &str| {
            Error::new(format!(
                "Missing mandatory parameter: cannot create {algorithm} index without specifying {name} argument"
            ))
        };
        Ok(VectorKind {
            algorithm,
            element: element.ok_or_else(|| missing("TYPE"))?,
            dimensions: dimensions.ok_or_else(|| missing("DIM"))?,
            metric: metric.ok_or_else(|| missing("DISTANCE_METRIC"))?,
            others,
        })
    }

    /// Parameters that say how an algorithm goes about it.
    fn read_other(algorithm: &str, name: &[u8], value: &[u8]) -> Result<(&'static str, i64)> {
        const KNOWN: [(&str, &str, &str); 11] = [
            ("M", "M", "HNSW"),
            ("EF_CONSTRUCTION", "ef_construction", "HNSW"),
            ("EF_RUNTIME", "ef_runtime", "HNSW"),
            ("GRAPH_MAX_DEGREE", "graph_max_degree", VAMANA),
            ("CONSTRUCTION_WINDOW_SIZE", "ef_construction", VAMANA),
            ("SEARCH_WINDOW_SIZE", "ef_runtime", VAMANA),
            ("TRAINING_THRESHOLD", "", VAMANA),
            ("REDUCE", "", VAMANA),
            ("INITIAL_CAP", "", ""),
            ("BLOCK_SIZE", "", "FLAT"),
            ("THREADS", "", ""),
        ];
        let is_known = |(known, _, of): &&(&str, &str, &str)| {
            name == known.as_bytes() && (of.is_empty() || *of == algorithm)
        };
        let wrong =
            || Error::new(format!("Bad arguments for algorithm {algorithm}: {}", crate::error::shown(name)));
        let (_, shown, _) = KNOWN.iter().find(is_known).ok_or_else(wrong)?;
        let number = integer(value).filter(|number| *number >= 0).ok_or_else(wrong)?;
        Ok((shown, number))
    }

    pub fn has_graph(&self) -> bool {
        self.algorithm != "FLAT"
    }
    /// A parameter by its name in INFO. 0 stands for the default.
    pub fn other(&self, name: &str) -> Option<usize> {
        let found = self.others.iter().find(|(of, value)| *of == name && *value > 0);
        found.map(|(_, value)| (*value as usize).min(crate::work::RESULTS_MAX))
    }
    /// M, with RediSearch's default.
    pub fn links(&self) -> usize {
        self.other("M").or(self.other("graph_max_degree").map(|degree| degree.div_ceil(2))).unwrap_or(16)
    }
    /// EF_CONSTRUCTION, likewise.
    pub fn effort_to_link(&self) -> usize {
        self.other("ef_construction").unwrap_or(200)
    }

    /// EF_RUNTIME. The default is that of VSIM: RediSearch's 10 misses many neighbours.
    pub fn effort(&self) -> usize {
        self.other("ef_runtime").unwrap_or(100)
    }

    /// Bytes of a vector as clients send it.
    pub fn blob_bytes(&self) -> usize {
        self.dimensions * self.element.bytes()
    }

    /// A vector as clients send it. `None`: it has not that many bytes.
    pub fn of_blob(&self, blob: &[u8]) -> Option<Box<[f32]>> {
        if blob.len() != self.blob_bytes() {
            return None;
        }
        fn each<const BYTES: usize>(blob: &[u8], number: impl Fn([u8; BYTES]) -> f32) -> Vec<f32> {
            blob.as_chunks().0.iter().map(|bytes| number(*bytes)).collect()
        }
        Some(self.prepared(match self.element {
            Element::Float32 => each(blob, f32::from_le_bytes),
            Element::Float64 => {
                return Some(
                    self.of_doubles(blob.as_chunks().0.iter().copied().map(f64::from_le_bytes).collect()),
                );
            }
            Element::BFloat16 => each(blob, |[low, high]| f32::from_le_bytes([0, 0, low, high])),
            Element::Float16 => each(blob, |bytes| half(u16::from_le_bytes(bytes))),
            Element::Int8 => each(blob, |[byte]| (byte as i8).into()),
            Element::Uint8 => each(blob, |[byte]| byte.into()),
        }))
    }

    /// The prepared vector. One of FLOAT64 is followed by what each of its numbers has lost by rounding to 32 bits.
    pub fn of_doubles(&self, mut numbers: Vec<f64>) -> Box<[f32]> {
        if self.element != Element::Float64 {
            return self.prepared(numbers.iter().map(|number| *number as f32).collect());
        }
        let length = numbers.iter().map(|x| x * x).sum::<f64>().sqrt();
        if self.metric == Metric::Cosine && length > 0.0 {
            numbers.iter_mut().for_each(|x| *x /= length);
        }
        let lost = |x: &f64| if (*x as f32).is_finite() { x - f64::from(*x as f32) } else { 0.0 };
        numbers.iter().copied().chain(numbers.iter().map(lost)).map(|x| x as f32).collect()
    }

    /// As it is kept: for angles all have the length 1.
    pub fn prepared(&self, mut vector: Vec<f32>) -> Box<[f32]> {
        if self.metric == Metric::Cosine {
            with_wide_registers(
                #[inline(always)]
                || normalise(&mut vector),
            );
        }
        vector.into()
    }
}

#[inline(always)]
fn normalise(vector: &mut [f32]) {
    // Eight sums side by side, which the compiler makes one instruction of.
    let ((eights, rest), mut sums) = (vector.as_chunks::<8>(), [0.0f32; 8]);
    for eight in eights {
        for lane in 0..8 {
            sums[lane] += eight[lane] * eight[lane];
        }
    }
    let length = rest.iter().map(|x| x * x).chain(sums).sum::<f32>().sqrt();
    if length > 0.0 {
        for x in vector {
            *x /= length;
        }
    }
}

/// How the index keeps the vectors of a field: as floats, or with 8 bits a dimension.
#[derive(Clone, Copy)]
pub struct Coding {
    pub is_exact: bool,
    /// The keys have FLOAT64, of which floats lack some digits.
    pub is_rounded: bool,
    metric: Metric,
    dimensions: u32,
    of_codes: Distance,
}

impl Coding {
    /// FLAT keeps floats, since it promises exact results. So do short vectors, which lose most by 8 bits and gain least.
    pub fn of(kind: &VectorKind, must_be_exact: bool) -> Coding {
        const SHORT: usize = 32;
        let is_exact = must_be_exact || !kind.has_graph() || kind.dimensions <= SHORT;
        let (metric, dimensions) = (kind.metric, kind.dimensions as u32);
        let (quant, of_codes) = Coding::measure(metric, is_exact);
        let is_rounded = kind.element == Element::Float64 && !must_be_exact;
        Coding {
            is_exact,
            is_rounded,
            metric,
            dimensions,
            of_codes: Distance::of(quant, dimensions, of_codes),
        }
    }
    /// Between vectors of length 1 the cosine distance is half the squared one, in which near vectors suffer less from rounding.
    fn measure(metric: Metric, is_exact: bool) -> (Quant, vector::Metric) {
        let is_product = metric == Metric::InnerProduct || metric == Metric::Cosine && is_exact;
        let quant = if is_exact { Quant::F32 } else { Quant::Q8 };
        (quant, if is_product { vector::Metric::Product } else { vector::Metric::Squares })
    }

    pub fn graph(&self, links: u32) -> Graph {
        let (quant, metric) = Coding::measure(self.metric, self.is_exact);
        Graph::of(quant, self.dimensions, links, metric)
    }
    pub fn encode(&self, vector: &[f32]) -> Vec<u8> {
        encode_unscaled(&vector[..self.dimensions as usize], self.is_exact)
    }
    /// What it takes to compare two codes, about.
    #[inline]
    pub fn cost_ns(&self) -> usize {
        20 + self.dimensions as usize / if self.is_exact { 4 } else { 16 }
    }

    /// The distance of two prepared vectors.
    pub fn distance(&self, a: &[f32], b: &[f32]) -> f32 {
        let len = self.dimensions as usize;
        if a.len() == len {
            return if self.metric == Metric::L2 { squares_of(a, b) } else { product_of(a, b) };
        }
        self.double_distance(a, b) as f32
    }
    /// [`Coding::distance`] of FLOAT64 vectors. `None`: with 64 bits it is more than `radius`.
    pub(crate) fn distance_within(&self, a: &[f32], b: &[f32], radius: f64) -> Option<f32> {
        /// Two floats keep 48 bits of a number. What the others can change must not push a vector over the radius.
        const LOST: f64 = 1.0 / (1u64 << 47) as f64;
        let size = |(a, b): (f64, f64)| match self.metric {
            Metric::L2 => (a - b).abs() * (a.abs() + b.abs()),
            _ => (a * b).abs(),
        };
        let (distance, slack) =
            (self.double_distance(a, b), LOST * self.doubles(a, b).map(size).sum::<f64>());
        (distance - slack <= radius).then_some(distance as f32)
    }
    fn double_distance(&self, a: &[f32], b: &[f32]) -> f64 {
        let pairs = self.doubles(a, b);
        let distance = match self.metric {
            Metric::L2 => pairs.map(|(a, b)| (a - b) * (a - b)).sum::<f64>(),
            _ => 1.0 - pairs.map(|(a, b)| a * b).sum::<f64>(),
        };
        if distance.is_nan() { f64::INFINITY } else { distance }
    }
    /// The numbers of two vectors that [`VectorKind::of_doubles`] has prepared.
    fn doubles(&self, a: &[f32], b: &[f32]) -> impl Iterator<Item = (f64, f64)> {
        let len = self.dimensions as usize;
        let double = move |of: &[f32], at: usize| {
            f64::from(of[at]) + of.get(len + at).map_or(0.0, |lost| f64::from(*lost))
        };
        (0..len).map(move |at| (double(a, at), double(b, at)))
    }
    /// What a graph of this coding says of two codes.
    #[inline]
    pub fn between(&self, a: Code<'_>, b: Code<'_>) -> f32 {
        self.of_codes.between(a, b)
    }

    /// The least distance of two vectors whose codes have this one. Rounding moves a vector in any one direction with a standard
    /// deviation of 0.29 steps: two steps are seven times that.
    #[inline]
    pub fn distance_min(&self, distance: f32, a: Code<'_>, b: Code<'_>) -> f32 {
        if self.is_exact && !self.is_rounded || distance.is_infinite() {
            return distance;
        }
        if self.is_exact {
            let (a, b) = (a.norm(), b.norm());
            let size = if self.metric == Metric::L2 { distance.sqrt() * (a + b) } else { 1.0 + a * b };
            return distance - 8.0 * f32::EPSILON * size;
        }
        let (step_a, step_b) = (a.range() / 127.0, b.range() / 127.0);
        if self.metric == Metric::InnerProduct {
            return distance - 2.0 * (step_a * b.norm() + step_b * a.norm());
        }
        let steps = step_a * step_a + step_b * step_b;
        let least = distance - 4.0 * (distance.abs() * steps).sqrt() - self.dimensions as f32 * steps / 6.0;
        if self.metric == Metric::Cosine { least / 2.0 } else { least }
    }
    /// Whether a result of [`Coding::distance_min`] says that the codes differ by no more than rounding.
    pub fn is_blurred(&self, distance_min: f32) -> bool {
        !self.is_exact && self.metric != Metric::InnerProduct && distance_min <= 0.0
    }
}

/// IEEE 754 of 16 bits.
fn half(bits: u16) -> f32 {
    let (sign, exponent, fraction) = ((bits >> 15) as u32, (bits >> 10 & 31) as i32, (bits & 1023) as f32);
    let size = match exponent {
        0 => fraction * 2f32.powi(-24),
        31 if fraction == 0.0 => f32::INFINITY,
        31 => f32::NAN,
        _ => (1.0 + fraction / 1024.0) * 2f32.powi(exponent - 15),
    };
    if sign == 1 { -size } else { size }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kind(line: &str) -> VectorKind {
        let args: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        VectorKind::parse(&mut Args::new(&args)).expect("right")
    }

    #[test]
    fn distances() {
        let (a, b) = ([1.0f32, 2.0], [2.0f32, 1.0]);
        let blob = |v: [f32; 2]| v.iter().flat_map(|x| x.to_le_bytes()).collect::<Vec<u8>>();
        for (metric, distance) in [("L2", 2.0), ("IP", -3.0), ("COSINE", 0.2)] {
            let kind = kind(&format!("HNSW 8 TYPE FLOAT32 DIM 2 DISTANCE_METRIC {metric} M 16"));
            let (a, b) = (kind.of_blob(&blob(a)).unwrap(), kind.of_blob(&blob(b)).unwrap());
            assert!((Coding::of(&kind, false).distance(&a, &b) - distance).abs() < 1e-6, "{metric}");
        }
    }

    #[test]
    fn short_elements() {
        let halves = kind("FLAT 6 TYPE FLOAT16 DIM 2 DISTANCE_METRIC L2");
        assert_eq!(&halves.of_blob(&[0, 0x3c, 0, 0xc5]).unwrap()[..], [1.0, -5.0]);
        let brain = kind("FLAT 6 TYPE BFLOAT16 DIM 1 DISTANCE_METRIC L2");
        assert_eq!(&brain.of_blob(&[0x80, 0x3f]).unwrap()[..], [1.0]);
        assert_eq!(brain.of_blob(&[1]), None);
    }
}
