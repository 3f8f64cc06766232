//! Vector sets: names with a vector each, and attributes if somebody has set them. The graph finds the nearest
//! ([`crate::vector`]), the names are in order ([`names`]).

mod names;
#[cfg(test)]
mod tests;

use crate::slab::class_size;
use crate::vector::Graph;
use crate::vector::distance::{self, Quant};
use crate::vector::rows::Rows;
use names::Names;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;

/// See the module's head. A copy shares all, until one of both changes.
#[derive(Clone)]
pub struct VectorSet(Arc<Parts>);

/// What a set consists of. A copy shares the pages of what is large.
#[derive(Clone)]
pub struct Parts {
    graph: Graph,
    /// By the vectors' places in the graph.
    texts: Rows<Option<Text>>,
    names: Names,
    with_attributes: u32,
    text_bytes: usize,
    projection: Option<Projection>,
}

/// A name and its attributes: the name's length in a byte, or 255 and its length in four; then both.
#[derive(Clone)]
struct Text(Arc<[u8]>);

impl Text {
    fn new(name: &[u8], attributes: &[u8]) -> Text {
        let short = u8::try_from(name.len()).ok().filter(|len| *len < u8::MAX);
        let long = (name.len() as u32).to_le_bytes();
        let long = if short.is_some() { &[] } else { &long[..] };
        Text([&[short.unwrap_or(u8::MAX)], long, name, attributes].concat().into())
    }
    fn parts(&self) -> (&[u8], &[u8]) {
        match *self.0 {
            [u8::MAX, a, b, c, d, ref rest @ ..] => rest.split_at(u32::from_le_bytes([a, b, c, d]) as usize),
            [len, ref rest @ ..] => rest.split_at(len.into()),
            [] => unreachable!("it begins with a length"),
        }
    }
    fn heap_bytes(&self) -> usize {
        class_size(self.0.len() + 2 * size_of::<usize>())
    }
}

/// Makes vectors shorter: multiplies them with a matrix.
#[derive(Clone)]
pub struct Projection {
    input_dim: u32,
    is_usual: bool,
    /// For each dimension of the result a row of floats, as files have them.
    matrix: Arc<[u8]>,
}

impl Projection {
    /// Most numbers of a matrix: 256 MiB. A choice: 3072 dimensions made 1024 are a twentieth of it.
    pub const LEN_MAX: u64 = 1 << 26;

    /// The rows are those of a Hadamard matrix, as in Redis 8: their signs are known, and they are at right angles.
    pub fn new(input_dim: u32, dim: u32) -> Projection {
        Projection { input_dim, is_usual: true, matrix: Projection::usual(input_dim, dim).collect() }
    }
    fn usual(input_dim: u32, dim: u32) -> impl Iterator<Item = u8> {
        let scale = 1.0 / (input_dim as f32).sqrt();
        let signs =
            (0..dim).flat_map(move |row| (0..input_dim).map(move |column| (row & column).count_ones() % 2));
        signs.flat_map(move |sign| (if sign == 0 { scale } else { -scale }).to_le_bytes())
    }
    /// As a file has it. `None`: it does not fit.
    pub fn from_parts(input_dim: u64, dim: u32, matrix: &[u8]) -> Option<Projection> {
        let fits = (u64::from(dim)..=u64::from(crate::vector::graph::DIM_MAX)).contains(&input_dim)
            && matrix.len() as u64 == 4 * input_dim * u64::from(dim);
        let is_usual = fits && Projection::usual(input_dim as u32, dim).eq(matrix.iter().copied());
        fits.then(|| Projection { input_dim: input_dim as u32, is_usual, matrix: matrix.into() })
    }
    /// Whether it is the one that [`Projection::new`] makes. A file may have any.
    pub fn is_usual(&self) -> bool {
        self.is_usual
    }
    pub fn input_dim(&self) -> u32 {
        self.input_dim
    }
    pub fn matrix(&self) -> &[u8] {
        &self.matrix
    }
    /// `vector` has `input_dim` dimensions.
    pub fn apply(&self, vector: &[f32]) -> Vec<f32> {
        let vector: Vec<u8> = vector.iter().flat_map(|a| a.to_le_bytes()).collect();
        self.matrix.chunks_exact(vector.len()).map(|row| distance::dot_f32(row, &vector)).collect()
    }
}

impl Deref for VectorSet {
    type Target = Parts;
    fn deref(&self) -> &Parts {
        &self.0
    }
}
impl DerefMut for VectorSet {
    fn deref_mut(&mut self) -> &mut Parts {
        Arc::make_mut(&mut self.0)
    }
}

impl VectorSet {
    pub fn new(quant: Quant, dim: u32, m: u32, projection: Option<Projection>) -> VectorSet {
        VectorSet(Arc::new(Parts {
            graph: Graph::new(quant, dim, m),
            texts: Rows::new(1),
            names: Names::default(),
            with_attributes: 0,
            text_bytes: 0,
            projection,
        }))
    }
}

impl Parts {
    pub fn graph(&self) -> &Graph {
        &self.graph
    }
    pub fn projection(&self) -> Option<&Projection> {
        self.projection.as_ref()
    }
    pub fn len(&self) -> u32 {
        self.graph.len()
    }
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
    pub fn items(&self) -> u64 {
        self.len().into()
    }
    /// Elements that have attributes.
    pub fn with_attributes(&self) -> u32 {
        self.with_attributes
    }
    pub fn heap_bytes(&self) -> usize {
        let matrix = self.projection.as_ref().map_or(0, |projection| class_size(projection.matrix.len()));
        let parts = class_size(size_of::<Parts>() + 2 * size_of::<usize>()) + matrix;
        self.graph.heap_bytes() + self.texts.heap_bytes() + self.names.heap_bytes() + self.text_bytes + parts
    }

    fn text(&self, place: u32) -> (&[u8], &[u8]) {
        self.texts.row(place)[0].as_ref().expect("each vector has a name").parts()
    }
    pub fn name(&self, place: u32) -> &[u8] {
        self.text(place).0
    }
    /// `None`: it has none.
    pub fn attributes(&self, place: u32) -> Option<&[u8]> {
        Some(self.text(place).1).filter(|attributes| !attributes.is_empty())
    }
    /// The place of an element in the graph, until the set changes.
    pub fn find(&self, name: &[u8]) -> Option<u32> {
        self.names.find(name, |place| self.name(place)).ok().map(|at| self.names.place(at))
    }
    /// Places of elements in the order of their names, from one on, or behind it. An empty name: all.
    pub fn from_name<'a>(&'a self, name: &[u8], is_behind: bool) -> impl Iterator<Item = u32> + 'a {
        let (at, skip) = match self.names.find(name, |place| self.name(place)) {
            Ok(at) => (at, usize::from(is_behind)),
            Err(at) => (at, 0),
        };
        self.names.places_from(at).skip(skip)
    }

    /// Adds an element, or gives one another vector. `code`: of [`distance::encode`]. `attributes`: `None` leaves them, empty ones are
    /// none. True: it is new.
    pub fn put(&mut self, name: &[u8], code: &[u8], attributes: Option<&[u8]>, effort: usize) -> bool {
        let Some(place) = self.find(name) else {
            self.graph.add(code, effort);
            self.name_next(name, attributes.unwrap_or_default());
            return true;
        };
        if self.graph.code(place).as_bytes() != code {
            let text = self.take(place);
            let (name, old) = text.parts();
            self.graph.add(code, effort);
            self.name_next(name, attributes.unwrap_or(old));
        } else if let Some(attributes) = attributes {
            self.set_attributes(place, attributes);
        }
        false
    }
    /// Adds an element of a file, whose links are known, each with its level. They may lead to elements that come later.
    /// [`VectorSet::end_loading`] checks them. False: there is such an element.
    pub(crate) fn load(
        &mut self,
        name: &[u8],
        attributes: &[u8],
        code: &[u8],
        level: u8,
        links: &[(u8, u32)],
    ) -> bool {
        self.graph.load(code, level, links);
        self.name_next(name, attributes)
    }
    /// Says how many elements were ever added. False: the links do not fit, and the set must not be used.
    pub(crate) fn end_loading(&mut self, added: u64) -> bool {
        self.graph.end_loading(added)
    }

    /// Names the first vector that has no name. False: there is such an element.
    fn name_next(&mut self, name: &[u8], attributes: &[u8]) -> bool {
        let Err(at) = self.names.find(name, |place| self.name(place)) else { return false };
        let place = self.texts.push();
        self.set_text(place, Some(Text::new(name, attributes)));
        self.names.insert(at, place);
        true
    }
    fn set_text(&mut self, place: u32, text: Option<Text>) -> Option<Text> {
        let sum = |text: &Option<Text>| {
            text.as_ref().map_or((0, 0), |text| (text.heap_bytes(), u32::from(!text.parts().1.is_empty())))
        };
        let new = sum(&text);
        let old_text = std::mem::replace(&mut self.texts.row_mut(place)[0], text);
        let old = sum(&old_text);
        self.text_bytes = self.text_bytes + new.0 - old.0;
        self.with_attributes = self.with_attributes + new.1 - old.1;
        old_text
    }
    pub fn set_attributes(&mut self, place: u32, attributes: &[u8]) {
        let text = Text::new(self.name(place), attributes);
        self.set_text(place, Some(text));
    }

    /// False: there is no such element.
    pub fn remove(&mut self, name: &[u8]) -> bool {
        self.find(name).map(|place| self.take(place)).is_some()
    }
    /// Takes an element out. The last one gets its place.
    fn take(&mut self, place: u32) -> Text {
        let last = self.len() - 1;
        let at = |place| self.names.find(self.name(place), |place| self.name(place)).expect("it has a name");
        let (of_last, of_this) = (at(last), at(place));
        self.names.replace(of_last, place);
        self.names.remove(of_this);
        self.graph.remove(place);
        let text = self.set_text(place, None).expect("each vector has a name");
        self.texts.swap_remove(place);
        text
    }
}
