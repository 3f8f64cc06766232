//! Vector sets as Redis 8 writes them: names, vectors, and the links of the graph, so that loading measures no distances.
//!
//! Redis refuses a set with a link that has no way back. Its searches begin at the first vector with the most levels, as ours.

use super::module::{Field, Fields, Layout, ModelFields};
use super::object::Stop;
use super::write::put_len;
use crate::VectorSet;
use crate::value::vector_set::Projection;
use crate::vector::graph::{LEVEL_MAX, M_DEFAULT};
use crate::vector::{Graph, Quant, distance};
use std::collections::HashMap;

const BROKEN: Stop = Stop::Corrupt("a vector set whose parts do not fit");

/// What the third number says.
const QUANT_BITS: u32 = 8;
/// What the fourth number says.
const HAS_PROJECTION: u64 = 1;
const HAS_ATTRIBUTES: u64 = 2;
/// The layout of an element's numbers stands above its level.
const LAYOUT_BITS: u32 = 24;
const LAYOUT: u64 = 1;

impl Layout for VectorSet {
    const VERSION: u64 = 0;
    fn fields(&self) -> ModelFields {
        Box::new(vector_set_fields(self))
    }
    fn read(_version: u64, fields: &mut Fields<'_, '_>) -> Result<VectorSet, Stop> {
        read_vector_set(fields)
    }
}

/// The elements are written one by one from a copy, while the set changes.
fn vector_set_fields(set: &VectorSet) -> impl Iterator<Item = Field> + Send + use<> {
    let set = set.clone();
    let graph = set.graph();
    let has_attributes = set.with_attributes() > 0;
    let flags = if has_attributes { HAS_ATTRIBUTES } else { 0 }
        | if set.projection().is_some() { HAS_PROJECTION } else { 0 };
    let config = graph.quant() as u64 | u64::from(graph.m()) << QUANT_BITS;
    let numbers = [graph.dim().into(), set.items(), config, flags].map(Field::Unsigned);
    let projection = set.projection().map(|projection| {
        let mut matrix = Vec::new();
        put_bytes(&mut matrix, projection.matrix());
        [Field::Unsigned(projection.input_dim().into()), Field::Written(matrix)]
    });
    let elements = (0..set.len()).map(move |place| Field::Written(element(&set, place, has_attributes)));
    numbers.into_iter().chain(projection.into_iter().flatten()).chain(elements)
}

pub(super) fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_len(out, super::module::tag::STRING);
    put_len(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

/// The number by which links name an element: one more than its place. The last one says how many there ever were.
fn id_of(graph: &Graph, place: u32) -> u64 {
    if place + 1 == graph.len() { graph.added() } else { u64::from(place) + 1 }
}

fn element(set: &VectorSet, place: u32, has_attributes: bool) -> Vec<u8> {
    let (graph, mut out) = (set.graph(), Vec::new());
    put_bytes(&mut out, set.name(place));
    if has_attributes {
        put_bytes(&mut out, set.attributes(place).unwrap_or_default());
    }
    let code = graph.code(place);
    put_bytes(&mut out, code.dims());
    let level = graph.level(place);
    let mut numbers = vec![id_of(graph, place), u64::from(level) | LAYOUT << LAYOUT_BITS];
    for level in 0..=level {
        let first = numbers.len();
        numbers.extend([0, graph.links_max(level) as u64]);
        // Redis keeps in mind which link is the longest.
        let (mut longest, mut at) = (0.0, 0);
        for link in graph.links(place, level) {
            let distance = graph.distance(place, link);
            if distance > longest {
                (longest, at) = (distance, numbers[first]);
            }
            numbers[first] += 1;
            numbers.push(id_of(graph, link));
        }
        numbers.push(u64::from(f32::to_bits(longest)) << 32 | at);
    }
    numbers.push(u64::from(code.range().to_bits()) << 32 | u64::from(code.norm().to_bits()));
    for number in std::iter::once(numbers.len() as u64).chain(numbers) {
        put_len(&mut out, super::module::tag::UNSIGNED);
        put_len(&mut out, number);
    }
    out
}

/// Places of elements by their numbers in a file.
struct Ids {
    ids: Vec<u64>,
    /// Of those whose number is not one more than their place.
    others: HashMap<u64, u32>,
}

impl Ids {
    fn push(&mut self, id: u64) -> Result<(), Stop> {
        let place = self.ids.len() as u32;
        self.ids.push(id);
        if id != u64::from(place) + 1 && self.others.insert(id, place).is_some() {
            return Err(BROKEN);
        }
        Ok(())
    }
    fn place(&self, id: u64) -> Result<u32, Stop> {
        let guess = usize::try_from(id).ok().and_then(|id| id.checked_sub(1));
        match guess.filter(|place| self.ids.get(*place) == Some(&id)) {
            Some(place) => Ok(place as u32),
            None => self.others.get(&id).copied().ok_or(BROKEN),
        }
    }
}

/// Reads twice: a set that is not there whole yet is passed over quickly, and links lead to elements that stand further on.
fn read_vector_set(fields: &mut Fields<'_, '_>) -> Result<VectorSet, Stop> {
    let (dim, count) = (fields.unsigned()?, fields.unsigned()?);
    let (config, flags) = (fields.unsigned()?, fields.unsigned()?);
    let quant = Quant::from_number(config & ((1 << QUANT_BITS) - 1)).ok_or(BROKEN)?;
    // Redis 8 did not write it before its release.
    let m = Some(config >> QUANT_BITS & 0xFFFF).filter(|m| *m > 0).unwrap_or(M_DEFAULT.into()) as u32;
    let dim = u32::try_from(dim).map_err(|_| BROKEN)?;
    if !Graph::fits(dim, m) {
        return Err(BROKEN);
    }
    let projection = match flags & HAS_PROJECTION {
        0 => None,
        _ => {
            let (input_dim, matrix) = (fields.unsigned()?, fields.bytes()?);
            Some(Projection::from_parts(input_dim, dim, &matrix).ok_or(BROKEN)?)
        }
    };
    let has_attributes = flags & HAS_ATTRIBUTES != 0;
    let start = fields.at();
    let mut ids = Ids { ids: Vec::new(), others: HashMap::new() };
    for _ in 0..count {
        for _ in 0..if has_attributes { 3 } else { 2 } {
            fields.bytes()?;
        }
        let numbers = fields.unsigned()?;
        if numbers < 3 {
            return Err(BROKEN);
        }
        ids.push(fields.unsigned()?)?;
        for _ in 1..numbers {
            fields.unsigned()?;
        }
    }
    fields.go_back(start);
    let mut set = VectorSet::new(quant, dim, m, projection);
    for _ in 0..count {
        read_element(&mut set, fields, &ids, has_attributes)?;
    }
    let added = ids.ids.iter().copied().max().unwrap_or(0).max(count);
    if set.end_loading(added) { Ok(set) } else { Err(BROKEN) }
}

fn read_element(
    set: &mut VectorSet,
    fields: &mut Fields<'_, '_>,
    ids: &Ids,
    has_attributes: bool,
) -> Result<(), Stop> {
    let name = fields.bytes()?;
    let attributes = if has_attributes { fields.bytes()? } else { Default::default() };
    let dims = fields.bytes()?;
    if dims.len() != set.graph().quant().bytes(set.graph().dim()) {
        return Err(BROKEN);
    }
    let mut left = fields.unsigned()?;
    let mut next = || {
        left = left.checked_sub(1).ok_or(BROKEN)?;
        fields.unsigned()
    };
    let (_id, head) = (next()?, next()?);
    let (level, layout) = ((head & 0xFF) as u8, head >> LAYOUT_BITS & 0xFF);
    if level > LEVEL_MAX || layout > LAYOUT {
        return Err(BROKEN);
    }
    let mut links = Vec::new();
    for level in 0..=level {
        let (count, _most) = (next()?, next()?);
        for _ in 0..count {
            links.push((level, ids.place(next()?)?));
        }
        if layout > 0 {
            let _longest = next()?;
        }
    }
    let lengths = next()?;
    (0..left).try_for_each(|_| fields.unsigned().map(drop))?;
    // Redis writes what happens to be in memory where there is no range.
    let range = if set.graph().quant() == Quant::Q8 { (lengths >> 32) as u32 } else { 0 };
    let code = distance::from_parts(f32::from_bits(lengths as u32), f32::from_bits(range), &dims);
    if set.load(&name, &attributes, &code, level, &links) { Ok(()) } else { Err(BROKEN) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rdb::{Format, dump, put_footer, restore};
    use crate::vector::distance::encode;
    use crate::{Collection, Thresholds, Value};

    // What Redis 8.8 answers to DUMP.
    /// After VADD of a, b and c with 1 0 0, 0 1 0 and 1 1 0, the first with the attributes {"x":1}.
    const Q8: &str = "0781bde72da2bb1eb400020302030250010202050163050005037f7f0002080203028001000000020202200202020102813e95f61a0000\
        000002813f3504f33fb504f305016205000503007f0002080202028001000000020202200201020302813f8000000000000002813f8000\
        003f80000005016105077b2278223a317d05037f000002080201028001000000020202200202020302813f8000000000000002813f8000\
        003f800000000e001e40c724e054582b";
    /// After VADD p REDUCE 2 VALUES 4 1 2 3 4 12 NOQUANT M 8.
    const SHORTER: &str = "0781bde72da2bb1eb400020202010248000201020405c31020040000003f00e0090300bf80130100bf05c00c050856077b3fabd248be02\
        06020102800100000002000210020002813f3504f340a32b2b000e0047e43d19fb6d8146";
    /// After VADD b VALUES 4 1 -2 3 4 x BIN.
    const BIN: &str = "0781bde72da2bb1eb40002040201025002020005017805080d000000000000000209020102800100000102000220020002000210020002\
        813f7b075640af456f000e000745e37241eb2feb";

    fn bytes(digits: &str) -> Vec<u8> {
        let digits = digits.as_bytes().chunks(2).map(|byte| std::str::from_utf8(byte).unwrap());
        digits.map(|byte| u8::from_str_radix(byte, 16).unwrap()).collect()
    }
    fn restored(payload: &[u8]) -> Option<Value> {
        restore(payload, &Thresholds::default()).ok()
    }

    #[test]
    fn sets_of_redis_are_read() {
        let value = restored(&bytes(Q8)).unwrap();
        let set = VectorSet::of(value.as_ref()).unwrap();
        let names: Vec<&[u8]> = (0..3).map(|place| set.name(place)).collect();
        assert_eq!(names, [b"c", b"b", b"a"]);
        assert_eq!((set.attributes(2), set.with_attributes()), (Some(&b"{\"x\":1}"[..]), 1));
        assert!(set.graph().code(0).as_bytes() == encode(&[1.0, 1.0, 0.0], Quant::Q8));
        assert_eq!(set.graph().links(0, 0).collect::<Vec<_>>(), [1, 2]);
        assert_eq!(set.graph().added(), 3);
        let value = restored(&bytes(SHORTER)).unwrap();
        let set = VectorSet::of(value.as_ref()).unwrap();
        let projection = set.projection().unwrap();
        assert_eq!((projection.input_dim(), set.name(0), set.graph().m()), (4, &b"12"[..], 8));
        assert_eq!(projection.matrix(), Projection::new(4, 2).matrix());
        let vector = projection.apply(&[1.0, 2.0, 3.0, 4.0]);
        assert!(set.graph().code(0).dims() == &encode(&vector, Quant::F32)[8..]);
        let value = restored(&bytes(BIN)).unwrap();
        let set = VectorSet::of(value.as_ref()).unwrap();
        assert!(set.graph().code(0).as_bytes() == encode(&[1.0, -2.0, 3.0, 4.0], Quant::Bin));
    }

    /// A set that was changed often, so that its places are not those of its beginning.
    fn changed_set() -> VectorSet {
        let mut set = VectorSet::new(Quant::Q8, 4, 4, None);
        let vector = |i: u32| encode(&[i as f32, (i * i % 101) as f32, (i % 13) as f32, 1.0], Quant::Q8);
        (0..300u32).for_each(|i| _ = set.put(i.to_string().as_bytes(), &vector(i), None, 50));
        (0..300u32).step_by(3).for_each(|i| _ = set.remove(i.to_string().as_bytes()));
        (0..100u32).for_each(|i| _ = set.put(i.to_string().as_bytes(), &vector(i + 7), Some(b"{}"), 50));
        set
    }

    #[test]
    fn what_was_read_behaves_as_what_was_written() {
        let mut set = changed_set();
        let dumped = |set: &VectorSet| dump(set.clone().into_value().as_ref(), &Format::default());
        let value = restored(&dumped(&set)).unwrap();
        let mut other = VectorSet::of(value.as_ref()).unwrap().clone();
        crate::vector::tests::check(other.graph());
        assert!(dumped(&other) == dumped(&set));
        for set in [&mut set, &mut other] {
            for i in 0..200u32 {
                set.remove((i * 7 % 300).to_string().as_bytes());
                set.put(
                    format!("new{i}").as_bytes(),
                    &encode(&[1.0, i as f32, 2.0, 3.0], Quant::Q8),
                    None,
                    50,
                );
            }
        }
        assert!(dumped(&other) == dumped(&set), "a replica that began with a copy has the same links");
    }

    #[test]
    fn broken_sets_are_refused() {
        let whole = bytes(Q8);
        let body = &whole[..whole.len() - 10];
        let with = |at: usize, byte: u8| {
            let mut payload = body.to_vec();
            payload[at] = byte;
            put_footer(&mut payload, &Format::default());
            payload
        };
        assert!(restored(&with(0, 7)).is_some());
        // Whatever a byte is: refused, or a set that holds together.
        for at in 10..body.len() {
            for byte in [0, 1, 2, 3, 4, 5, 0x40, 0x7F, 0x80, 0xFF] {
                if let Some(value) = restored(&with(at, byte)) {
                    let mut set = VectorSet::of(value.as_ref()).unwrap().clone();
                    let (dim, quant) = (set.graph().dim() as usize, set.graph().quant());
                    set.put(b"new", &encode(&vec![1.0; dim], quant), None, 9);
                    set.remove(b"a");
                }
            }
        }
        // The link of the first element that leads to the second one leads to itself, and to nobody.
        let link = body.windows(4).position(|bytes| bytes == [2, 2, 2, 1]).unwrap() + 1;
        assert!(restored(&with(link, 3)).is_none() && restored(&with(link, 9)).is_none());
    }
}
