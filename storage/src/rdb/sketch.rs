//! Sketches as RedisBloom writes them: the fields of each type in their order.

use super::module::{Field, Fields, Layout, ModelFields};
use super::object::Stop;
use crate::value::pages::Pages;
use crate::value::sketch::bloom::Filter;
use crate::value::sketch::t_digest::Node;
use crate::value::sketch::top_k::Place;
use crate::{Bloom, CountMin, Cuckoo, CuckooParams, TDigest, TopK, TopKParams};

const BROKEN: Stop = Stop::Corrupt("a sketch whose parts do not fit");

impl Layout for Bloom {
    const VERSION: u64 = 4;
    fn fields(&self) -> ModelFields {
        Box::new(bloom_fields(self).into_iter())
    }
    fn read(version: u64, fields: &mut Fields<'_, '_>) -> Result<Bloom, Stop> {
        read_bloom(version, fields)
    }
}

fn bloom_fields(bloom: &Bloom) -> Vec<Field> {
    let numbers =
        [bloom.items(), bloom.filters().len() as u64, bloom.options().into(), bloom.growth().into()];
    let mut fields = Vec::from(numbers.map(Field::Unsigned));
    for filter in bloom.filters() {
        fields.extend([
            Field::Unsigned(filter.capacity),
            Field::Double(filter.error_rate),
            Field::Unsigned(filter.hashes.into()),
            Field::Double(filter.bits_per_item),
            Field::Unsigned(filter.bits),
            Field::Unsigned(filter.bits_log2.into()),
            Field::Bytes(filter.bytes.clone()),
            Field::Unsigned(filter.items),
        ]);
    }
    fields
}

/// Options came with version 2, the growth with version 4.
fn read_bloom(version: u64, fields: &mut Fields<'_, '_>) -> Result<Bloom, Stop> {
    let (items, filters) = (fields.unsigned()?, fields.unsigned()?);
    let options = if version >= 2 { narrow(fields.unsigned()?)? } else { 0 };
    let growth = if version >= 4 { narrow(fields.unsigned()?)? } else { 2 };
    let mut chain = Vec::new();
    for _ in 0..filters {
        chain.push(read_filter(version, fields)?);
    }
    Bloom::from_parts(items, options, growth, chain).ok_or(BROKEN)
}

fn read_filter(version: u64, fields: &mut Fields<'_, '_>) -> Result<Filter, Stop> {
    let (capacity, error_rate) = (fields.unsigned()?, fields.double()?);
    let (hashes, bits_per_item) = (narrow(fields.unsigned()?)?, fields.double()?);
    let (bits, bits_log2) = match version {
        0 => ((capacity as f64 * bits_per_item) as u64, 0),
        _ => (fields.unsigned()?, narrow(fields.unsigned()?)?),
    };
    let (bytes, items) = (Pages::from_bytes(&fields.bytes()?), fields.unsigned()?);
    Ok(Filter { capacity, error_rate, hashes, bits_per_item, bits, bits_log2, items, bytes })
}

/// A number that the module keeps in fewer bits than it writes.
fn narrow<T: TryFrom<u64>>(number: u64) -> Result<T, Stop> {
    T::try_from(number).map_err(|_| BROKEN)
}

impl Layout for Cuckoo {
    const VERSION: u64 = 4;
    fn fields(&self) -> ModelFields {
        Box::new(cuckoo_fields(self).into_iter())
    }
    fn read(version: u64, fields: &mut Fields<'_, '_>) -> Result<Cuckoo, Stop> {
        read_cuckoo(version, fields)
    }
}

fn cuckoo_fields(filter: &Cuckoo) -> Vec<Field> {
    let CuckooParams { buckets, bucket_len, moves_max, growth } = *filter.params();
    let numbers = [
        filter.tables().len() as u64,
        buckets,
        filter.items(),
        filter.deletes(),
        bucket_len.into(),
        moves_max.into(),
        growth.into(),
    ];
    let mut fields = Vec::from(numbers.map(Field::Unsigned));
    for table in filter.tables() {
        fields.extend([Field::Unsigned(table.len() / u64::from(bucket_len)), Field::Bytes(table.clone())]);
    }
    fields
}

/// Before version 4 all tables were of one size, and the rest was fixed.
fn read_cuckoo(version: u64, fields: &mut Fields<'_, '_>) -> Result<Cuckoo, Stop> {
    let (count, buckets, items) = (fields.unsigned()?, fields.unsigned()?, fields.unsigned()?);
    let mut params = CuckooParams { buckets, bucket_len: 2, moves_max: 20, growth: 1 };
    let mut deletes = 0;
    if version >= 4 {
        deletes = fields.unsigned()?;
        params.bucket_len = narrow(fields.unsigned()?)?;
        params.moves_max = narrow(fields.unsigned()?)?;
        params.growth = narrow(fields.unsigned()?)?;
    }
    let mut tables = Vec::new();
    for _ in 0..count {
        if version >= 4 {
            // Its buckets, which follow from the others.
            fields.unsigned()?;
        }
        tables.push(Pages::from_bytes(&fields.bytes()?));
    }
    Cuckoo::from_parts(params, items, deletes, tables).ok_or(BROKEN)
}

impl Layout for CountMin {
    const VERSION: u64 = 0;
    const NEWEST_VERSION: u64 = 1;
    fn fields(&self) -> ModelFields {
        Box::new(count_min_fields(self).into_iter())
    }
    fn read(version: u64, fields: &mut Fields<'_, '_>) -> Result<CountMin, Stop> {
        read_count_min(version, fields)
    }
}

fn count_min_fields(sketch: &CountMin) -> Vec<Field> {
    let numbers = [sketch.width(), sketch.depth(), sketch.total()];
    let mut fields = Vec::from(numbers.map(Field::Unsigned));
    fields.push(Field::Bytes(sketch.counters().clone()));
    fields
}

fn read_count_min(version: u64, fields: &mut Fields<'_, '_>) -> Result<CountMin, Stop> {
    let (width, depth, total) = (fields.unsigned()?, fields.unsigned()?, fields.unsigned()?);
    // Redis 8.12 says how many bytes a counter has.
    let cell_bytes = if version >= 1 { fields.unsigned()? } else { 4 };
    if cell_bytes != 4 {
        return Err(Stop::Unsupported(format!(
            "a count-min sketch with CELL_SIZE {cell_bytes}, which is not supported"
        )));
    }
    let counters = Pages::from_bytes(&fields.bytes()?);
    CountMin::from_parts(width, depth, total, counters).ok_or(BROKEN)
}

/// Bytes of a place in the heap: fingerprint, length of the item, eight bytes, count, four bytes. The eight are a pointer in
/// RedisBloom, which does not read them. Here those of the first place are the state of the generator.
const PLACE_BYTES: usize = 24;

impl Layout for TopK {
    const VERSION: u64 = 0;
    fn fields(&self) -> ModelFields {
        Box::new(top_k_fields(self).into_iter())
    }
    fn read(_version: u64, fields: &mut Fields<'_, '_>) -> Result<TopK, Stop> {
        read_top_k(fields)
    }
}

fn top_k_fields(top: &TopK) -> Vec<Field> {
    let TopKParams { k, width, depth, decay } = *top.params();
    let mut fields = Vec::from([k, width, depth].map(|number| Field::Unsigned(number.into())));
    let (mut heap, mut items) = (Vec::new(), Vec::new());
    let mut random = top.random();
    for place in top.heap() {
        let item = place.item.as_deref().unwrap_or_default();
        heap.extend_from_slice(&place.fingerprint.to_le_bytes());
        heap.extend_from_slice(&(item.len() as u32).to_le_bytes());
        heap.extend_from_slice(&std::mem::take(&mut random).to_le_bytes());
        heap.extend_from_slice(&u64::from(place.count).to_le_bytes());
        // With a closing zero; a free place has nothing but that.
        items.push(Field::Bytes(Pages::from_bytes(&[item, b"\0"].concat())));
    }
    fields.extend([
        Field::Double(decay),
        Field::Bytes(top.cells().clone()),
        Field::Bytes(Pages::from_bytes(&heap)),
    ]);
    fields.append(&mut items);
    fields
}

fn read_top_k(fields: &mut Fields<'_, '_>) -> Result<TopK, Stop> {
    let (k, width, depth) =
        (narrow(fields.unsigned()?)?, narrow(fields.unsigned()?)?, narrow(fields.unsigned()?)?);
    let params = TopKParams { k, width, depth, decay: fields.double()? };
    let cells = Pages::from_bytes(&fields.bytes()?);
    let heap = fields.bytes()?;
    let (places, []) = heap.as_chunks::<PLACE_BYTES>() else { return Err(BROKEN) };
    let number = |place: &[u8; PLACE_BYTES], at: usize| {
        u64::from_le_bytes(place[at..at + 8].try_into().expect("eight bytes"))
    };
    let mut heap = Vec::new();
    for place in places {
        let (fingerprint, count) = (number(place, 0) as u32, number(place, 16) as u32);
        let item = fields.bytes()?;
        let (_, item) = item.split_last().ok_or(BROKEN)?;
        let is_free = item.is_empty() && count == 0;
        heap.push(Place { fingerprint, count, item: (!is_free).then(|| item.into()) });
    }
    let random = places.first().map_or(0, |place| number(place, 8));
    TopK::from_parts(params, cells, heap, random).ok_or(BROKEN)
}

impl Layout for TDigest {
    const VERSION: u64 = 0;
    fn fields(&self) -> ModelFields {
        Box::new(t_digest_fields(self).into_iter())
    }
    fn read(_version: u64, fields: &mut Fields<'_, '_>) -> Result<TDigest, Stop> {
        read_t_digest(fields)
    }
}

/// All nodes are merged.
fn t_digest_fields(digest: &TDigest) -> Vec<Field> {
    let [min, max] = digest.ends();
    let mut fields = Vec::from([digest.compression() as f64, min, max].map(Field::Double));
    let numbers = [digest.capacity() as u64, digest.nodes().len() as u64, 0, digest.merges()];
    fields.extend(numbers.map(Field::Unsigned));
    fields.extend([digest.items() as f64, 0.0].map(Field::Double));
    fields.extend(digest.nodes().iter().map(|node| Field::Double(node.mean)));
    fields.extend(digest.nodes().iter().map(|node| Field::Double(node.weight as f64)));
    fields
}

fn read_t_digest(fields: &mut Fields<'_, '_>) -> Result<TDigest, Stop> {
    let (compression, ends) = (fields.double()?, [fields.double()?, fields.double()?]);
    let (_capacity, count) = (fields.unsigned()?, fields.unsigned()?);
    let (unmerged, merges) = (fields.unsigned()?, fields.unsigned()?);
    let _weights = (fields.double()?, fields.double()?);
    let mut nodes = Vec::new();
    for _ in 0..count {
        nodes.push(Node { mean: fields.double()?, weight: 0 });
    }
    for node in &mut nodes {
        node.weight = fields.double()? as i64;
    }
    if nodes.is_empty() && unmerged == 1 {
        // RedisBloom does not merge a single observation, and leaves it out. The ends have it.
        nodes.push(Node { mean: ends[0], weight: 1 });
    }
    TDigest::from_parts(compression as u64, ends, nodes, merges).ok_or(BROKEN)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rdb::{Format, RdbError, dump, kind, put_footer, restore};
    use crate::{Collection, Thresholds, Value};

    // What Redis 7.4.1 with RedisBloom 2.8.2 answers to DUMP.
    /// After BF.MADD key a b c.
    const BLOOM: &str = "07813016e5a289bef8040203020102050202024064047b14ae47e17a743f020804e9862fb2350e2640024480020005c34047\
        4090010000e002000040a00b005060070004400500024004e00a0005084020000082601800086005e00a0004100001011060\
        170001202ce008000080603a000480622020200f0100000203000c0024e16f7e28719186";
    /// After CF.RESERVE key 8 BUCKETSIZE 1 EXPANSION 2, i0 to i11 and without i3.
    const CUCKOO: &str = "07813016e5a28982140402020208020b020102010214020202080508ad7000ec\
        b600bd7b021005106d9d000000000000006e00004a006b00000c001d501e9ded9d5454";
    /// After CMS.INITBYDIM key 8 2, with 5 of a and 300 of b.
    const COUNT_MIN: &str = "078108c4a4f9360f10000208020202413105c31c4040010000e00500012c0180\
        0f000580066000c0134000e0031720000000000c00c0d1bef153d1dc6a";
    /// After TOPK.RESERVE key 3 4 2 0.9 and TOPK.ADD key a b a.
    const TOP_K: &str = "07814e8a4af9360f100002030204020204cdccccccccccec3f05c32040400597\
        eddf2a0100e001000417f53cf202e0010ee0000f0097e00627800001000005c32e4048010000e00d000417f53cf201201a08\
        9014d4601a7f000002200b40000397eddf2a40170148128017400b200000000501000502610005026200000c0038fb037502\
        86c169";
    /// After TDIGEST.CREATE key COMPRESSION 20 and TDIGEST.ADD key 0 1 2 3 4.
    const T_DIGEST: &str = "07814c3212f9360f100004000000000000344004000000000000000004000000\
        000000104002408202050200020104000000000000144004000000000000000004000000000000000004000000000000f03f\
        04000000000000004004000000000000084004000000000000104004000000000000f03f04000000000000f03f0400000000\
        0000f03f04000000000000f03f04000000000000f03f000c00555460ba11f864d1";
    /// After TDIGEST.ADD key 7.
    const ONE_OBSERVATION: &str = "07814c3212f9360f1000040000000000005940040000000000001c4004000000\
        0000001c4002426202000201020004000000000000000004000000000000f03f000c00aa11e18e16900555";

    fn bytes(digits: &str) -> Vec<u8> {
        let digits = digits.as_bytes().chunks(2).map(|byte| std::str::from_utf8(byte).unwrap());
        digits.map(|byte| u8::from_str_radix(byte, 16).unwrap()).collect()
    }
    fn restored(digits: &str) -> Value {
        restore(&bytes(digits), &Thresholds::default()).unwrap()
    }

    #[test]
    fn sketches_of_redis_are_read() {
        let value = restored(BLOOM);
        let bloom = Bloom::of(value.as_ref()).unwrap();
        assert_eq!((bloom.items(), bloom.capacity()), (3, 100));
        assert!(["a", "b", "c"].iter().all(|item| bloom.contains(item.as_bytes())) && !bloom.contains(b"d"));
        let value = restored(CUCKOO);
        let cuckoo = Cuckoo::of(value.as_ref()).unwrap();
        assert_eq!((cuckoo.items(), cuckoo.deletes(), cuckoo.tables().len()), (11, 1, 2));
        let found = (0..13).filter(|i| cuckoo.contains(format!("i{i}").as_bytes()));
        assert_eq!(found.collect::<Vec<_>>(), [0, 1, 2, 4, 5, 6, 7, 8, 9, 10, 11]);
        let value = restored(COUNT_MIN);
        let counts = CountMin::of(value.as_ref()).unwrap();
        assert_eq!((counts.count(b"a"), counts.count(b"b"), counts.total()), (5, 300, 305));
        let value = restored(TOP_K);
        assert_eq!(TopK::of(value.as_ref()).unwrap().list(), [(&b"a"[..], 2), (&b"b"[..], 1)]);
        let value = restored(T_DIGEST);
        let digest = TDigest::of(value.as_ref()).unwrap();
        assert_eq!((digest.items(), digest.quantile(0.5), digest.compression()), (5, 2.0, 20));
        let value = restored(ONE_OBSERVATION);
        assert_eq!(TDigest::of(value.as_ref()).unwrap().quantile(0.5), 7.0);
    }

    #[test]
    fn the_same_bytes_are_written() {
        for payload in [BLOOM, CUCKOO, COUNT_MIN, TOP_K, T_DIGEST] {
            let bytes = bytes(payload);
            let value = restored(payload);
            // From the first compressed string on, another compression has other bytes.
            let end = bytes.iter().position(|byte| *byte == 0xC3).unwrap_or(bytes.len() - 10);
            assert_eq!(dump(value.as_ref(), &Format::default())[..end], bytes[..end]);
        }
    }

    #[test]
    fn a_count_min_sketch_with_a_cell_size_is_read_if_that_is_four() {
        let with_cell_size = |size: &str| {
            let mut payload =
                bytes(&COUNT_MIN.replace("0f1000020802020241310", &format!("0f10010208020202413102{size}0")));
            payload.truncate(payload.len() - 10);
            put_footer(&mut payload, &Format::default());
            restore(&payload, &Thresholds::default())
        };
        assert_eq!(CountMin::of(with_cell_size("04").unwrap().as_ref()).unwrap().count(b"b"), 300);
        assert!(with_cell_size("02").err().unwrap().to_string().contains("CELL_SIZE 2"));
    }

    #[test]
    fn older_layouts_of_bloom_filters_are_read() {
        // Without options and growth the items are hashed with 32 bits; the first layout does not say the number of bits.
        let mut filter = Vec::from(b"\x02\x00\x02\x01\x02\x0a\x04");
        let error_rate = 0.01f64;
        let bits_per_item = -error_rate.ln() / 0.480453013918201;
        filter.extend_from_slice(&error_rate.to_le_bytes());
        filter.extend_from_slice(b"\x02\x07\x04");
        filter.extend_from_slice(&bits_per_item.to_le_bytes());
        for (version, bits) in [(0, &b""[..]), (1, b"\x02\x40\x80\x02\x07")] {
            let id = (0x3016_e5a2_89be_f804u64 & !1023 | version).to_be_bytes();
            let bytes = b"\x05\x10................\x02\x00\x00";
            let mut payload = [&[kind::MODULE_2, 0x81], &id[..], &filter, bits, bytes].concat();
            put_footer(&mut payload, &Format::default());
            let value = restore(&payload, &Thresholds::default()).unwrap();
            let bloom = Bloom::of(value.as_ref()).unwrap();
            assert_eq!((bloom.options(), bloom.growth(), bloom.filters()[0].hashes), (0, 2, 7));
            let places = [(0, 95, 0), (1, 128, 7)][version as usize];
            assert_eq!((version, bloom.filters()[0].bits, bloom.filters()[0].bits_log2), places);
            let mut newer = payload[..payload.len() - 10].to_vec();
            newer[9] = newer[9] & !7 | 5;
            put_footer(&mut newer, &Format::default());
            assert!(matches!(restore(&newer, &Thresholds::default()), Err(RdbError::Unsupported { .. })));
        }
    }
}
