//! Each element of a vector set is an item. Its value is the [`Shape`] of the set, the vector as the set keeps it, and the attributes.
//!
//! So any element can begin a set, and elements of different shapes are rivals.

use super::{Change, Item, Rule};
use crate::Settings;
use crate::commands::vector::add::EFFORT;
use regions::{Extras, Rivals, SentItem};
use storage::value::vector_set::Projection;
use storage::vector::distance::{self, Code};
use storage::vector::graph::{DIM_MAX, LEN_MAX};
use storage::vector::{Graph, Quant, source};
use storage::{Collection, ValueRef, VectorSet};

pub(super) struct VectorSets;

/// What a set is made with. In an item: five numbers of four bytes, the last of which is the length of the matrix that follows.
#[derive(Clone, Copy, PartialEq)]
struct Shape<'a> {
    quant: Quant,
    dim: u32,
    m: u32,
    /// Before REDUCE. 0: there is no projection.
    input_dim: u32,
    /// Empty if it is the one that REDUCE makes.
    matrix: &'a [u8],
}

struct Element<'a> {
    shape: Shape<'a>,
    code: &'a [u8],
    attributes: &'a [u8],
}

impl Shape<'_> {
    fn of(set: &VectorSet) -> Shape<'_> {
        let (graph, projection) = (set.graph(), set.projection());
        let input_dim = projection.map_or(0, Projection::input_dim);
        let matrix = projection.filter(|own| !own.is_usual()).map_or(&[][..], Projection::matrix);
        Shape { quant: graph.quant(), dim: graph.dim(), m: graph.m(), input_dim, matrix }
    }

    fn is_sound(&self) -> bool {
        let numbers = u64::from(self.input_dim) * u64::from(self.dim);
        let has_matrix = match self.matrix.len() as u64 {
            0 => numbers <= Projection::LEN_MAX,
            bytes => bytes / 4 == numbers && bytes % 4 == 0,
        };
        let has_input = self.input_dim == 0 || (self.dim..=DIM_MAX).contains(&self.input_dim);
        Graph::fits(self.dim, self.m) && has_input && has_matrix
    }

    fn new_set(&self) -> VectorSet {
        let projection = match (self.input_dim, self.matrix) {
            (0, _) => None,
            (input_dim, []) => Some(Projection::new(input_dim, self.dim)),
            (input_dim, matrix) => Projection::from_parts(input_dim.into(), self.dim, matrix),
        };
        VectorSet::new(self.quant, self.dim, self.m, projection)
    }
}

impl<'a> Element<'a> {
    fn of(set: &'a VectorSet, name: &[u8]) -> Option<Element<'a>> {
        let place = set.find(name)?;
        let (code, attributes) =
            (set.graph().code(place).as_bytes(), set.attributes(place).unwrap_or_default());
        Some(Element { shape: Shape::of(set), code, attributes })
    }

    fn to_bytes(&self) -> Vec<u8> {
        let Shape { quant, dim, m, input_dim, matrix } = self.shape;
        let numbers = [quant as u32, dim, m, input_dim, matrix.len() as u32].map(u32::to_le_bytes);
        [numbers.as_flattened(), matrix, self.code, self.attributes].concat()
    }

    fn parse(value: &'a [u8]) -> Option<Element<'a>> {
        let (head, rest) = value.split_first_chunk::<20>()?;
        let [quant, dim, m, input_dim, len] =
            std::array::from_fn(|at| u32::from_le_bytes(head.as_chunks().0[at]));
        let (matrix, rest) = rest.split_at_checked(len as usize)?;
        let shape = Shape { quant: Quant::from_number(quant.into())?, dim, m, input_dim, matrix };
        let (code, attributes) = rest.split_at_checked(distance::HEAD + shape.quant.bytes(dim))?;
        shape.is_sound().then_some(Element { shape, code, attributes })
    }
}

impl Rule for VectorSets {
    fn get(&self, value: ValueRef<'_>, item: &Item<'_>) -> Option<Vec<u8>> {
        Some(Element::of(VectorSet::of(value)?, item.name)?.to_bytes())
    }
    fn has(&self, value: ValueRef<'_>, item: &Item<'_>) -> bool {
        VectorSet::of(value).is_some_and(|set| set.find(item.name).is_some())
    }
    fn names(&self, value: ValueRef<'_>, _key: &[u8], _extras: &Extras) -> Vec<Vec<u8>> {
        let Some(set) = VectorSet::of(value) else { return Vec::new() };
        (0..set.len()).map(|place| set.name(place).to_vec()).collect()
    }
    fn is_valid(&self, item: &SentItem<'_>, _settings: &Settings) -> bool {
        !item.is_counter && item.value.is_none_or(|value| Element::parse(value).is_some())
    }

    fn has_rivals(&self) -> bool {
        true
    }
    fn rivals(&self, value: ValueRef<'_>, item: &Item<'_>, new: &[u8]) -> Rivals {
        let Some((set, new)) = VectorSet::of(value).zip(Element::parse(new)) else { return Rivals::NONE };
        let others = set.len() - u32::from(set.find(item.name).is_some());
        match others {
            1.. if Shape::of(set) != new.shape => Rivals::All,
            LEN_MAX => Rivals::NoRoom,
            _ => Rivals::NONE,
        }
    }

    fn set(&self, change: &mut Change<'_, '_>, key: &[u8], name: &[u8], value: &[u8]) {
        let new = Element::parse(value).expect("it was checked");
        if change.held::<VectorSet>(key).is_some_and(|set| Shape::of(set) != new.shape) {
            change.delete(key);
        }
        let own = change.held::<VectorSet>(key).and_then(|set| Element::of(set, name));
        let has_code = own.as_ref().is_some_and(|own| own.code == new.code);
        let has_attributes = own.map_or(&[][..], |own| own.attributes) == new.attributes;
        if has_code && has_attributes {
            return;
        }
        if !has_code {
            replay_vector(change, key, name, &new);
        }
        if !has_attributes {
            change.replay_part(key, &[b"VSETATTR", key, name, new.attributes]);
        }
        let put = |set: &mut VectorSet| _ = set.put(name, new.code, Some(new.attributes), EFFORT);
        change.update_model(key, || new.shape.new_set(), put);
    }

    fn remove(&self, change: &mut Change<'_, '_>, key: &[u8], name: &[u8]) {
        match change.held::<VectorSet>(key).filter(|set| set.find(name).is_some()).map(|set| set.len()) {
            None => {}
            Some(1) => change.delete(key),
            Some(_) => {
                change.replay_part(key, &[b"VREM", key, name]);
                change.update_model(
                    key,
                    || unreachable!("it is there"),
                    |set: &mut VectorSet| _ = set.remove(name),
                );
            }
        }
    }
}

/// VADD takes the vector as a client has given it. Where no such vector is found, as behind a projection, replicas get the whole set.
fn replay_vector(change: &mut Change<'_, '_>, key: &[u8], name: &[u8], new: &Element<'_>) {
    let Shape { quant, dim, m, input_dim, .. } = new.shape;
    if !change.replays_parts(key) {
        return;
    }
    let Some(vector) = (input_dim == 0).then(|| source(Code::of(new.code), quant, dim)).flatten() else {
        return change.replay_whole(key);
    };
    let vector: Vec<u8> = vector.iter().flat_map(|number| number.to_le_bytes()).collect();
    let quant: &[u8] = match quant {
        Quant::F32 => b"NOQUANT",
        Quant::Q8 => b"Q8",
        Quant::Bin => b"BIN",
    };
    change.replay(&[b"VADD", key, b"FP32", &vector, name, quant, b"M", m.to_string().as_bytes()]);
}
