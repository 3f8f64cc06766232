//! Times with fractions and zones. The TCK has many more cases.

use crate::value::Value;
use crate::value::time::{Moment, Temporal};
use jiff::civil::time;

#[test]
fn only_a_time_that_no_plain_value_holds_is_a_fine_one() {
    let at = |ns| Temporal::Moment(Moment { time: Some(time(0, 1, 0, ns)), ..Moment::default() });
    assert!(matches!(Value::from(at(0)), Value::Time(60)));
    assert_eq!(Value::from(at(1)).as_fine_time(), Some(&at(1)));
    assert!(Value::from(at(1)).as_map().is_none());
}
