//! The values of the `ts-*` directives.

use super::{Config, Kind};
use engine::settings::series::{Compaction, SeriesSettings};
use storage::value::series::{DuplicatePolicy, Options};

pub(super) const POLICY: Kind = Kind::Enum(DuplicatePolicy::NAMES);
pub(super) const CHUNK_BYTES: Kind = Kind::Checked(
    |text| text.parse().ok().and_then(Options::chunk_bytes_of).is_some(),
    "a multiple of 8 from 48 to 1048576",
);
pub(super) const DIFFERENCE: Kind = Kind::Checked(
    |text| text.parse().is_ok_and(|number: f64| number.is_finite() && number.is_sign_positive()),
    "a number that is not negative",
);
pub(super) const COMPACTIONS: Kind = Kind::Checked(
    |text| Compaction::parse_all(text).is_some(),
    "rules such as avg:1M:7d;max:1h:0, in the units m (milliseconds), s, M (minutes), h and d",
);

pub(super) fn settings(config: &Config, is_cluster: bool) -> SeriesSettings {
    const CHECKED: &str = "checked when it was set";
    let number = |name: &str| config.get(name).parse::<u64>().expect(CHECKED);
    let options = Options {
        retention_ms: number("ts-retention-policy"),
        chunk_bytes: number("ts-chunk-size-bytes") as u32,
        is_compressed: config.get("ts-encoding") == "compressed",
        policy: DuplicatePolicy::named(config.get("ts-duplicate-policy").as_bytes()),
        ignore: (
            number("ts-ignore-max-time-diff"),
            config.get("ts-ignore-max-val-diff").parse().expect(CHECKED),
        ),
    };
    let compactions = Compaction::parse_all(config.get("ts-compaction-policy")).expect(CHECKED);
    SeriesSettings { options, compactions, is_cluster }
}
