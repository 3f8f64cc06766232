use super::*;
use crate::digest::{Digest, NOTHING_EXPIRED};
use crate::rdb::{Format, dump, restore};
use crate::{Collection, Thresholds, Value};
use proptest::prelude::*;
use std::collections::BTreeMap;

fn empty(options: Options) -> Series {
    Series::new(Labels::new(b"key", [(&b"name"[..], &[b'v'; 300][..])]), options)
}

fn through_file(series: &Series) -> Series {
    let value = series.clone().into_value();
    let loaded =
        restore(&dump(value.as_ref(), &Format::default()), &Thresholds::default()).expect("a payload");
    let digest = |value: &Value| Digest::of_value(value.as_ref(), None, NOTHING_EXPIRED);
    assert_eq!(digest(&value), digest(&loaded));
    Series::of(loaded.as_ref()).expect("a series").clone()
}

fn value_of(form: u8, random: u64) -> f64 {
    match form {
        0 => (random % 10_000) as f64 / 100.0,
        1 => (random as i64 >> 20 << 12) as f64,
        2 => [f64::NAN, -0.0, f64::MAX, f64::NEG_INFINITY, 0.1][(random % 40).min(4) as usize],
        _ => f64::from_bits(random),
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]
    #[test]
    fn a_series_and_its_copy_from_a_file_hold_what_a_map_does(
        steps in prop::collection::vec((0..5u8, 0..3000u64, 1..500u64, 1..4u64, any::<u64>()), 1..10),
        retention in prop::sample::select(&[0u64, 0, 900][..]),
        unit in prop::sample::select(&[1u64, 1000, 1 << 50][..]),
        aggregator in prop::sample::select(&Aggregator::ALL[..]),
        is_compressed: bool,
    ) {
        let mut series = empty(Options { retention_ms: retention * unit, is_compressed, ..Options::default() });
        series.set_links(None, vec![Rule::new(b"to", aggregator, Buckets { duration_ms: 7 * unit, alignment: 3 })]);
        let mut model = BTreeMap::new();
        for (form, from, len, step, mut random) in steps {
            let (mut copy, from, to) = (through_file(&series), from * unit, (from + len * step) * unit);
            if form == 4 {
                prop_assert_eq!(format!("{:?}", series.remove(from, to)), format!("{:?}", copy.remove(from, to)));
                model.retain(|time, _| !(from..=to).contains(time));
            }
            for time in (from..to).step_by((step * unit) as usize).filter(|_| form < 4) {
                random = random.wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(29) ^ time;
                let sample = Sample { time, value: value_of(form, random) };
                prop_assert_eq!(format!("{:?}", series.put(sample)), format!("{:?}", copy.put(sample)));
                model.insert(time, sample.value.to_bits());
            }
            let last = model.keys().next_back().copied().unwrap_or(0);
            model.retain(|time, _| retention == 0 || time + retention * unit >= last);
            for own in [&series, &copy] {
                prop_assert!(own.iter().map(|sample| (sample.time, sample.value.to_bits())).eq(model.clone()));
                for time in (from..to).step_by(7 * unit as usize) {
                    prop_assert_eq!(own.get(time).map(f64::to_bits), model.get(&time).copied());
                }
                prop_assert_eq!(own.items(), model.len() as u64);
            }
        }
    }
}

#[test]
fn two_decimals_take_less_than_two_bytes_and_the_retention_frees_them() {
    let mut series = empty(Options { retention_ms: 20_000 * 1000, ..Options::default() });
    for index in 0..100_000 {
        assert!(
            series.try_append(Sample {
                time: index * 1000,
                value: (5000 + index * index % 499) as f64 / 100.0
            })
        );
    }
    assert!(series.heap_bytes() < 20_000 * 17 / 10, "{}", series.heap_bytes());
}
