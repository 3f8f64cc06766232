//! Digests of values, to compare copies: a primary, its replicas, and a node that has loaded a file. They are xxh3-128, which finds
//! accidents and is no defence against somebody who seeks a collision.
//!
//! Invariant: a digest covers what replication and files keep equal, and nothing else. It leaves out encodings, the order of unordered
//! things, the links of a vector set, and what each node notes by its own clock or does not replicate: times and counts of deliveries
//! of a stream, times of its consumers, and the names of messages that it remembers of producers.
//!
//! Nodes of different releases compare digests, so a change here needs a new [`VERSION`].

use crate::rdb::{self, Field};
use crate::value::property_graph::GraphFields;
use crate::value::stream::{Group, Stream};
use crate::{Model, StreamId, ValueRef, VectorSet};
use std::fmt;
use std::ops::BitXorAssign;
use xxhash_rust::xxh3::xxh3_128;

/// Digests of the same version can be compared.
pub const VERSION: u32 = 1;

/// A time at which nothing has expired.
pub const NOTHING_EXPIRED: i64 = i64::MIN;

/// The digest of a value or a key. That of several keys is the XOR of theirs.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Digest(u128);

impl Digest {
    /// That of a key which is not there.
    pub const NONE: Digest = Digest(0);

    /// Of a value in memory and the time at which its key expires. A key or field that has expired at `now_ms` counts as not there.
    pub fn of_value(value: ValueRef<'_>, expire_ms: Option<i64>, now_ms: i64) -> Digest {
        let is_live = |expire_ms: Option<i64>| expire_ms.is_none_or(|at| at > now_ms);
        if !is_live(expire_ms) {
            return Digest::NONE;
        }
        let mut hasher = Hasher::default();
        hasher.bytes(value.kind().name().as_bytes()).time(expire_ms);
        match value {
            ValueRef::Str(bytes) => _ = hasher.bytes(bytes),
            ValueRef::List(list) => list.iter().for_each(|element| _ = hasher.bytes(element)),
            ValueRef::Set(set) => _ = hasher.unordered(set.iter(), |one, member| one.bytes(&member)),
            ValueRef::Hash(hash) => {
                let fields = hash.iter().map(|(field, value)| (field, value, hash.expiry(field)));
                let live = fields.filter(|(.., at)| is_live(*at));
                if hasher.unordered(live, |one, (field, value, at)| one.bytes(field).bytes(value).time(at))
                    == 0
                {
                    return Digest::NONE;
                }
            }
            // A file has 0 in the place of -0 if the sorted set is small.
            ValueRef::ZSet(zset) => {
                zset.iter().for_each(|(member, score)| _ = hasher.bytes(member).float(score + 0.0))
            }
            ValueRef::Stream(stream) => hasher.stream(stream),
            ValueRef::Array(array) => {
                hasher.number(array.inserted().is_some().into()).number(array.inserted().unwrap_or(0));
                array
                    .iter()
                    .for_each(|(index, value)| value.with(|value| _ = hasher.number(index).bytes(value)));
            }
            ValueRef::Model(model) => hasher.model(model),
            ValueRef::Cold(_) => unreachable!("the caller has read it"),
        }
        Digest(hasher.finish())
    }

    /// Of the key that holds the value of this digest.
    pub fn at_key(self, db: u16, key: &[u8]) -> Digest {
        Digest(Hasher::default().number(db.into()).bytes(key).wide(self.0).finish())
    }

    /// As long as Redis's digests: the last four bytes are 0.
    pub fn to_bytes(self) -> [u8; 20] {
        let mut bytes = [0; 20];
        bytes[..16].copy_from_slice(&self.0.to_be_bytes());
        bytes
    }
}

impl BitXorAssign for Digest {
    fn bitxor_assign(&mut self, other: Digest) {
        self.0 ^= other.0;
    }
}

/// [`Digest::to_bytes`] as 40 hex digits.
impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}00000000", self.0)
    }
}

/// Bytes of a part above which it is hashed where it is, and not copied. Choice.
const PART_BYTES_MAX: usize = 128;
/// Bytes that are collected before they are hashed. Choice: fits a stack frame and the first-level cache.
const COLLECTED_BYTES_MAX: usize = 1024;

/// Hashes a sequence of parts without an allocation. Unlike xxh3's own streaming state it costs nothing to begin, which counts where
/// each element of a set has a hash of its own.
#[derive(Default)]
struct Hasher(arrayvec::ArrayVec<u8, COLLECTED_BYTES_MAX>);

impl Hasher {
    fn raw(&mut self, bytes: &[u8]) -> &mut Hasher {
        if self.0.remaining_capacity() < bytes.len() {
            let before = self.finish();
            self.wide(before);
        }
        self.0.try_extend_from_slice(bytes).expect("a part is short");
        self
    }
    /// Leaves it empty.
    fn finish(&mut self) -> u128 {
        let hash = xxh3_128(&self.0);
        self.0.clear();
        hash
    }

    fn number(&mut self, number: u64) -> &mut Hasher {
        self.raw(&number.to_le_bytes())
    }
    fn wide(&mut self, number: u128) -> &mut Hasher {
        self.raw(&number.to_le_bytes())
    }
    fn float(&mut self, number: f64) -> &mut Hasher {
        self.number(number.to_bits())
    }
    fn time(&mut self, ms: Option<i64>) -> &mut Hasher {
        self.number(ms.unwrap_or(i64::MIN) as u64)
    }
    fn id(&mut self, id: StreamId) -> &mut Hasher {
        self.number(id.ms).number(id.seq)
    }
    fn bytes(&mut self, bytes: &[u8]) -> &mut Hasher {
        self.number(bytes.len() as u64);
        if bytes.len() > PART_BYTES_MAX { self.wide(xxh3_128(bytes)) } else { self.raw(bytes) }
    }
    /// Elements whose order does not count. Returns how many there were.
    fn unordered<T>(
        &mut self,
        elements: impl Iterator<Item = T>,
        put: impl Fn(&mut Hasher, T) -> &mut Hasher,
    ) -> u64 {
        let (mut one, mut sum, mut count) = (Hasher::default(), 0u128, 0);
        for element in elements {
            sum = sum.wrapping_add(put(&mut one, element).finish());
            count += 1;
        }
        self.number(count).wide(sum);
        count
    }

    fn stream(&mut self, stream: &Stream) {
        let log = &stream.log;
        self.id(log.last_id).id(log.max_deleted_id).number(log.entries_added).number(log.len() as u64);
        for entry in log.range(StreamId::MIN, StreamId::MAX) {
            self.id(entry.id).number(entry.fields.len() as u64);
            entry
                .fields
                .flat_map(|(name, value)| [name, value])
                .for_each(|part| part.with(|part| _ = self.bytes(part)));
        }
        self.unordered(stream.groups(), |one, (name, group)| one.bytes(name).group(group));
    }

    fn group(&mut self, group: &Group) -> &mut Hasher {
        self.id(group.last_id).number(group.entries_read.unwrap_or(-1) as u64);
        self.unordered(group.consumers(), |one, consumer| one.bytes(consumer.name()));
        for (id, pending) in group.pending_from(StreamId::MIN) {
            self.id(id).number(pending.owner.is_some().into()).bytes(group.owner_name(pending));
        }
        self
    }

    fn model(&mut self, model: &Model) {
        match model {
            Model::VectorSet(set) => self.vector_set(set),
            Model::Suggestions(all) => {
                self.unordered(all.iter(), |one, of| {
                    one.bytes(&of.text)
                        .float(of.score.into())
                        .bytes(of.payload.as_deref().unwrap_or_default())
                });
            }
            // Without the open buckets of its rules, which regions begin at different samples.
            Model::Series(series) => {
                rdb::fields(&Model::Series(series.description())).for_each(|field| self.field(&field));
                series.iter().for_each(|sample| _ = self.number(sample.time).float(sample.value));
            }
            Model::PropertyGraph(graph) => {
                GraphFields::for_digest(graph.version().clone()).for_each(|field| _ = self.bytes(&field));
            }
            // Their fields in a file are their whole state, and the same for the same writes.
            Model::Bloom(_)
            | Model::Cuckoo(_)
            | Model::CountMin(_)
            | Model::TopK(_)
            | Model::TDigest(_)
            | Model::Json(_) => {
                rdb::fields(model).for_each(|field| self.field(&field));
            }
        }
    }

    fn field(&mut self, field: &Field) {
        match field {
            Field::Unsigned(number) => _ = self.number(*number),
            Field::Double(number) => _ = self.float(*number),
            Field::Json(json) => _ = self.bytes(&json.to_text()),
            Field::Written(bytes) => _ = self.bytes(bytes),
            Field::Bytes(pages) => {
                self.number(pages.len());
                (0..pages.count()).for_each(|page| _ = self.bytes(pages.page(page)));
            }
        }
    }

    fn vector_set(&mut self, set: &VectorSet) {
        let graph = set.graph();
        self.number(graph.quant() as u64).number(graph.dim().into()).number(graph.m().into());
        self.bytes(set.projection().map_or(&[], |projection| projection.matrix()));
        self.unordered(0..set.len(), |one, place| {
            let code = graph.code(place);
            one.bytes(set.name(place)).bytes(set.attributes(place).unwrap_or_default());
            one.bytes(code.dims()).float(code.norm().into()).float(code.range().into())
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Hash, List, Set, Thresholds};

    fn of(value: ValueRef<'_>) -> Digest {
        Digest::of_value(value, None, NOTHING_EXPIRED)
    }

    fn list(elements: &[&[u8]]) -> Digest {
        let mut list = List::new();
        elements.iter().for_each(|element| list.push_back(element, &Thresholds::default()));
        of(ValueRef::List(&list))
    }

    #[test]
    fn every_element_of_a_list_counts_with_its_position_and_its_bounds() {
        assert_ne!(list(&[b"a", b"b"]), list(&[b"b", b"a"]));
        assert_ne!(list(&[b"ab", b""]), list(&[b"a", b"b"]));
        let mut elements = vec![&[7; 200][..]; 300];
        let before = list(&elements);
        elements[0] = &[8; 200];
        assert_ne!(list(&elements), before);
    }

    #[test]
    fn the_order_and_the_encoding_of_a_set_do_not_count() {
        let (mut small, mut grown, thresholds) = (Set::new(), Set::new(), Thresholds::default());
        let members: Vec<String> = (0..1000).map(|i| i.to_string()).collect();
        members[..3].iter().for_each(|member| _ = small.insert(member.as_bytes(), &thresholds));
        members.iter().rev().for_each(|member| _ = grown.insert(member.as_bytes(), &thresholds));
        members[3..].iter().for_each(|member| _ = grown.remove(member.as_bytes()));
        assert_ne!(small.encoding(), grown.encoding());
        assert_eq!(of(ValueRef::Set(&small)), of(ValueRef::Set(&grown)));
    }

    #[test]
    fn what_has_expired_is_not_there() {
        let (mut hash, thresholds) = (Hash::new(), Thresholds::default());
        let at = |hash: &Hash, now_ms| Digest::of_value(ValueRef::Hash(hash), Some(30), now_ms);
        hash.set(b"stays", b"1", &thresholds);
        let without = at(&hash, 0);
        hash.set(b"goes", b"2", &thresholds);
        hash.set_expiry(b"goes", Some(10), &thresholds);
        assert_ne!(at(&hash, 9), without);
        assert_eq!((at(&hash, 10), at(&hash, 30)), (without, Digest::NONE));
        hash.set_expiry(b"stays", Some(20), &thresholds);
        assert_eq!(at(&hash, 20), Digest::NONE);
    }
}
