//! How vectors are kept, and how far they are from each other.
//!
//! A vector is kept as floats, or with 8 bits or one bit for each dimension. Distances are those of what is kept, as in Redis 8, and
//! the same on every CPU: which links a graph has follows from them, and replicas must have the same.

pub use super::sums::dot_f32;
use super::sums::{self, floats};
use crate::with_wide_registers;

/// What a distance is. Codes of one bit know angles only.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Metric {
    /// One minus the cosine, from 0 to 2. For codes of [`encode`].
    Angle,
    /// The square of the Euclidean distance. For codes of [`encode_unscaled`].
    Squares,
    /// One minus the inner product. For codes of [`encode_unscaled`].
    Product,
    /// `Squares` after each vector is divided by the square of its length. Links by it lead to the largest inner products.
    Inverted,
}

/// See the module's head.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(u8)]
pub enum Quant {
    F32 = 0,
    Q8 = 1,
    Bin = 2,
}

/// Bytes before the dimensions: the length that the vector had, and what 127 stands for.
pub const HEAD: usize = 8;

impl Quant {
    /// As files name them.
    pub fn from_number(number: u64) -> Option<Quant> {
        [Quant::F32, Quant::Q8, Quant::Bin].into_iter().find(|quant| *quant as u64 == number)
    }
    /// Bytes that so many dimensions take.
    pub fn bytes(self, dim: u32) -> usize {
        match self {
            Quant::F32 => 4 * dim as usize,
            Quant::Q8 => dim as usize,
            Quant::Bin => 8 * dim.div_ceil(64) as usize,
        }
    }
}

/// A vector as a graph keeps it.
#[derive(Clone, Copy)]
pub struct Code<'a>(&'a [u8]);

/// [`Code::norm`] and [`Code::range`].
#[derive(Clone, Copy)]
struct Head {
    norm: f32,
    range: f32,
}

impl<'a> Code<'a> {
    #[inline]
    pub fn of(bytes: &'a [u8]) -> Code<'a> {
        Code(bytes)
    }
    /// All of its bytes.
    pub fn as_bytes(self) -> &'a [u8] {
        self.0
    }
    #[inline]
    fn number(self, at: usize) -> f32 {
        f32::from_le_bytes(self.0[at..at + 4].try_into().expect("four bytes"))
    }
    /// The length that the vector had.
    #[inline]
    pub fn norm(self) -> f32 {
        self.number(0)
    }
    /// The largest component, for which 127 stands with 8 bits.
    #[inline]
    pub fn range(self) -> f32 {
        self.number(4)
    }
    #[inline(always)]
    fn head(self) -> Head {
        Head { norm: self.norm(), range: self.range() }
    }
    /// The bytes of the dimensions.
    #[inline]
    pub fn dims(self) -> &'a [u8] {
        &self.0[HEAD..]
    }

    /// The vector, about as it was given. Of one bit for each dimension nothing but the signs is left.
    pub fn vector(self, quant: Quant, dim: u32) -> Vec<f32> {
        let (norm, range, dims) = (self.norm(), self.range(), self.dims());
        match quant {
            Quant::F32 => floats(dims).iter().map(|bytes| f32::from_le_bytes(*bytes) * norm).collect(),
            Quant::Q8 => dims.iter().map(|byte| f32::from(*byte as i8) * range / 127.0 * norm).collect(),
            Quant::Bin => {
                (0..dim as usize).map(|i| if dims[i / 8] & 1 << (i % 8) != 0 { 1.0 } else { -1.0 }).collect()
            }
        }
    }
}

/// The length of a vector, summed in the order of Redis 8.
pub(super) fn length(vector: &[f32]) -> f32 {
    let mut sum = 0.0f32;
    let (fours, rest) = vector.as_chunks::<4>();
    fours.iter().for_each(|[a, b, c, d]| sum += a * a + b * b + c * c + d * d);
    rest.iter().for_each(|a| sum += a * a);
    sum.sqrt()
}

/// Scales a vector to length 1, and writes it as [`Code`] reads it. Follows Redis 8 to the last digit.
pub fn encode(vector: &[f32], quant: Quant) -> Vec<u8> {
    let norm = Some(length(vector)).filter(|length| *length != 0.0).unwrap_or(1.0);
    let scaled = || vector.iter().map(|a| a / norm);
    let mut code = Vec::with_capacity(HEAD + quant.bytes(vector.len() as u32));
    code.extend_from_slice(&norm.to_le_bytes());
    code.extend_from_slice(&[0; 4]);
    match quant {
        Quant::F32 => scaled().for_each(|a| code.extend_from_slice(&a.to_le_bytes())),
        Quant::Q8 => {
            let range = scaled().fold(0.0, |range, a| if a.abs() > range { a.abs() } else { range });
            let scale = if range == 0.0 { 0.0 } else { 127.0 / range };
            code[4..HEAD].copy_from_slice(&range.to_le_bytes());
            code.extend(scaled().map(|a| (a * scale).round() as i8 as u8));
        }
        Quant::Bin => {
            code.resize(HEAD + quant.bytes(vector.len() as u32), 0);
            let positive = scaled().enumerate().filter(|(_, a)| *a > 0.0);
            positive.for_each(|(i, _)| code[HEAD + i / 8] |= 1 << (i % 8));
        }
    }
    code
}

/// Writes a vector with the length that it has: as floats if `is_exact`, else with 8 bits. [`Code::norm`] is that of what is kept.
pub fn encode_unscaled(vector: &[f32], is_exact: bool) -> Vec<u8> {
    if is_exact {
        let mut code = encode_floats(vector);
        let norm = dot_f32(&code[HEAD..], &code[HEAD..]).sqrt();
        code[..4].copy_from_slice(&norm.to_le_bytes());
        return code;
    }
    // The bits of positive floats have their order. What is no number counts as 0.
    let size = |a: &f32| if a.is_nan() { 0 } else { a.abs().to_bits() as i32 };
    let range = f32::from_bits(vector.iter().map(size).fold(0, i32::max) as u32);
    let scale = if range == 0.0 { 0.0 } else { 127.0 / range };
    let dims: Vec<u8> = vector.iter().map(|a| (a * scale + 0.5f32.copysign(*a)) as i8 as u8).collect();
    from_parts((sums::dot_q8(&dims, &dims) as f32).sqrt() * (range / 127.0), range, &dims)
}

/// Writes a vector as floats, without its [`Code::norm`]: [`Metric::Squares`] and [`Metric::Product`] need none.
pub fn encode_floats(vector: &[f32]) -> Vec<u8> {
    let mut words = Vec::with_capacity(HEAD / 4 + vector.len());
    words.extend([[0; 4]; HEAD / 4]);
    words.extend(vector.iter().map(|a| a.to_le_bytes()));
    words.into_flattened()
}

/// What [`Metric::Squares`] says of these vectors as codes of floats.
pub fn squares_of(a: &[f32], b: &[f32]) -> f32 {
    or_far(with_wide_registers(
        #[inline(always)]
        || sums::in_lanes(a, b, |number| number, sums::square),
    ))
}
/// The same for [`Metric::Product`].
pub fn product_of(a: &[f32], b: &[f32]) -> f32 {
    or_far(
        1.0 - with_wide_registers(
            #[inline(always)]
            || sums::in_lanes(a, b, |number| number, sums::product),
        ),
    )
}
/// One minus the cosine of two vectors of any length. NaN if one of them is all zeros.
pub fn angle_of(a: &[f32], b: &[f32]) -> f32 {
    let sums = with_wide_registers(
        #[inline(always)]
        || sums::three_products(a, b),
    );
    let [both, of_a, of_b] = sums.map(f64::from);
    1.0 - (both / (of_a * of_b).sqrt()).clamp(-1.0, 1.0) as f32
}

/// A code of its parts, as a file has them.
pub fn from_parts(norm: f32, range: f32, dims: &[u8]) -> Vec<u8> {
    [&norm.to_le_bytes(), &range.to_le_bytes(), dims].concat()
}

/// Measures the distance of two codes, in the way that is quickest on this CPU.
#[derive(Clone, Copy)]
pub struct Distance {
    dim: u32,
    measure: Measure,
    /// `None`: several take as long as one after the other.
    each: Option<MeasureEach>,
}
type Measure = fn(u32, Code<'_>, Code<'_>) -> f32;
type MeasureEach = fn(Code<'_>, &[[Code<'_>; 4]], &mut [[f32; 4]]);

/// Declares a function that returns the measures for a set of instructions. They inherit its `target_feature`.
macro_rules! measures {
    ($($(#[$attribute:meta])* $name:ident: $dot_q8:path, $dots_q8:path;)*) => {
        $($(#[$attribute])*
        fn $name(quant: Quant, dim: u32, metric: Metric) -> Distance {
            macro_rules! of_q8 {
                ($of_product:ident) => {{
                    let measure: Measure = |_, a, b| $of_product($dot_q8(a.dims(), b.dims()), a.head(), b.head());
                    let each: MeasureEach = |a, others, distances| {
                        for (&[b, c, d, e], distances) in others.iter().zip(distances) {
                            let products = $dots_q8(a.dims(), [b.dims(), c.dims(), d.dims(), e.dims()]);
                            let (a, heads) = (a.head(), [b.head(), c.head(), d.head(), e.head()]);
                            for at in 0..4 {
                                distances[at] = $of_product(products[at], a, heads[at]);
                            }
                        }
                    };
                    Distance { dim, measure, each: Some(each) }
                }};
            }
            let single = |measure: Measure| Distance { dim, measure, each: None };
            match (quant, metric) {
                (Quant::Bin, _) => single(|dim, a, b| sums::opposite(a.dims(), b.dims()) as f32 * 2.0 / dim as f32),
                (Quant::F32, Metric::Angle) => single(|_, a, b| of_cosine(dot_f32(a.dims(), b.dims()))),
                (Quant::F32, Metric::Squares) => single(|_, a, b| or_far(sums::squares_f32(a.dims(), b.dims()))),
                (Quant::F32, Metric::Product) => single(|_, a, b| or_far(1.0 - dot_f32(a.dims(), b.dims()))),
                (Quant::F32, Metric::Inverted) => single(|_, a, b| inverted(sums::squares_f32(a.dims(), b.dims()), a.head(), b.head())),
                (Quant::Q8, Metric::Angle) => of_q8!(angle_q8),
                (Quant::Q8, Metric::Squares) => of_q8!(squares_q8),
                (Quant::Q8, Metric::Product) => of_q8!(product_q8),
                (Quant::Q8, Metric::Inverted) => of_q8!(inverted_q8),
            }
        })*
    };
}
measures! {
    // With SSE2 or NEON, which every CPU of their kinds has.
    plain: sums::dot_q8, sums::dots_q8;
    #[cfg(all(target_arch = "x86_64", not(miri)))]
    #[target_feature(enable = "avx2,popcnt")]
    avx2: sums::x86::dot_q8_avx2, sums::x86::dots_q8_avx2;
    #[cfg(all(target_arch = "x86_64", not(miri)))]
    #[target_feature(enable = "avx512bw,popcnt")]
    avx512: sums::x86::dot_q8_avx512, sums::x86::dots_q8_avx512;
    // The compiler makes `sdot` of the plain loop.
    #[cfg(all(target_arch = "aarch64", not(miri)))]
    #[target_feature(enable = "neon,dotprod")]
    neon_dot: sums::dot_q8, sums::dots_q8;
}

impl Distance {
    /// Of angles.
    pub fn new(quant: Quant, dim: u32) -> Distance {
        Distance::of(quant, dim, Metric::Angle)
    }
    pub fn of(quant: Quant, dim: u32, metric: Metric) -> Distance {
        Distance::all(quant, dim, metric).last().expect("the plain one")
    }
    /// One for each set of instructions that this CPU has, from the plain one to the quickest.
    pub(super) fn all(quant: Quant, dim: u32, metric: Metric) -> impl Iterator<Item = Distance> {
        #[cfg(all(target_arch = "x86_64", not(miri)))]
        use std::arch::is_x86_feature_detected as has;
        // SAFETY: each function is called only if the CPU has its instructions.
        let measures = [
            Some(plain(quant, dim, metric)),
            #[cfg(all(target_arch = "x86_64", not(miri)))]
            (has!("avx2") && has!("popcnt")).then(|| unsafe { avx2(quant, dim, metric) }),
            #[cfg(all(target_arch = "x86_64", not(miri)))]
            (has!("avx512bw") && has!("popcnt")).then(|| unsafe { avx512(quant, dim, metric) }),
            #[cfg(all(target_arch = "aarch64", not(miri)))]
            std::arch::is_aarch64_feature_detected!("dotprod")
                .then(|| unsafe { neon_dot(quant, dim, metric) }),
        ];
        measures.into_iter().flatten()
    }

    #[inline]
    pub fn between(&self, a: Code<'_>, b: Code<'_>) -> f32 {
        (self.measure)(self.dim, a, b)
    }

    /// As [`Distance::between`], of one code and the first `count` others. Both lists go on to a multiple of four: those may be measured
    /// as well, since a branch for the last few could not be predicted.
    #[inline]
    pub(super) fn to_each(self, a: Code<'_>, others: &[Code<'_>], count: usize, distances: &mut [f32]) {
        let fours = count.div_ceil(4);
        match self.each {
            Some(each) => each(a, &others.as_chunks().0[..fours], &mut distances.as_chunks_mut().0[..fours]),
            None => others[..count]
                .iter()
                .zip(distances)
                .for_each(|(b, distance)| *distance = self.between(a, *b)),
        }
    }
}

// The distances of two codes of 8 bits, from the product of their bytes.
#[inline(always)]
fn angle_q8(product: i32, a: Head, b: Head) -> f32 {
    of_cosine(scaled(product, a, b))
}
#[inline(always)]
fn squares_q8(product: i32, a: Head, b: Head) -> f32 {
    or_far(squares(product, a, b))
}
#[inline(always)]
fn product_q8(product: i32, a: Head, b: Head) -> f32 {
    or_far(1.0 - scaled(product, a, b))
}
#[inline(always)]
fn inverted_q8(product: i32, a: Head, b: Head) -> f32 {
    inverted(squares(product, a, b), a, b)
}

/// The product of two codes of 8 bits, from that of their bytes.
#[inline(always)]
fn scaled(product: i32, a: Head, b: Head) -> f32 {
    product as f32 * ((a.range / 127.0) * (b.range / 127.0))
}

/// Likewise the square of their distance.
#[inline(always)]
fn squares(product: i32, a: Head, b: Head) -> f32 {
    a.norm * a.norm + b.norm * b.norm - 2.0 * scaled(product, a, b)
}

#[inline(always)]
fn inverted(squares: f32, a: Head, b: Head) -> f32 {
    let norms = a.norm * b.norm;
    or_far(squares / (norms * norms))
}

#[inline(always)]
fn or_far(distance: f32) -> f32 {
    if distance.is_nan() { f32::INFINITY } else { distance }
}

/// What is no number is as far as can be.
#[inline(always)]
fn of_cosine(cosine: f32) -> f32 {
    let distance = 1.0 - cosine;
    if distance <= 0.0 {
        0.0
    } else if distance <= 2.0 {
        distance
    } else {
        2.0
    }
}
