//! Times with fractions and zones. The TCK has many more cases.

use super::Graph;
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

fn value(expression: &str) -> String {
    Graph::default().ask(&format!("RETURN {expression}"))
}

#[test]
fn times_without_a_zone_are_what_falkordb_makes_of_a_text() {
    assert_eq!(value("localdatetime('2020-01-02T03:04:05.678+01:00')"), "2020-01-02T03:04:05");
    assert_eq!(value("localtime('10:20:30.5') = localtime('10:20:30')"), "true");
    assert_eq!(value("localdatetime(datetime('2020-01-02T03:04:05.678+01:00'))"), "2020-01-02T03:04:05.678");
    assert_eq!(
        value("duration('PT36H'), duration('PT13H') * 2, duration({days: 1000.1})"),
        "P1DT12H, P1DT2H, P1000DT2H24M"
    );
}

#[test]
fn days_follow_the_calendar_of_a_zone_and_hours_the_clock() {
    let eve = "datetime('2024-03-30T12:00[europe/oslo]')";
    assert_eq!(value(&format!("{eve} + duration('P1D')")), "2024-03-31T12:00:00+02:00[Europe/Oslo]");
    assert_eq!(value(&format!("{eve} + duration('PT23H')")), "2024-03-31T12:00:00+02:00[Europe/Oslo]");
    assert_eq!(value("datetime('2024-03-31T02:30[Europe/Oslo]')"), "2024-03-31T03:30:00+02:00[Europe/Oslo]");
    assert_eq!(value("datetime('2024-10-27T02:30+01:00[Europe/Oslo]').epochSeconds"), "1729992600");
    assert_eq!(
        value("datetime({epochMillis: -1, timezone: 'Asia/Tokyo'})"),
        "1970-01-01T08:59:59.999+09:00[Asia/Tokyo]"
    );
}

#[test]
fn a_wrong_zone_is_named() {
    assert!(value("datetime('2024-01-01T00:00[Mars/Base]')").starts_with("Unknown time zone 'Mars/Base'"));
    assert!(
        value("datetime('2024-01-01T00:00+05:00[Europe/Oslo]')").contains("does not have the offset +05:00")
    );
    assert_eq!(value("time('10:00+19:00')"), "Invalid offset '+19:00' of a time zone");
}

#[test]
fn fine_times_are_stored_and_ordered_among_the_plain_ones() {
    let all = "[localdatetime('2020') + duration('PT0.5S'), datetime('2020-01-01T00:30+01:00'), localdatetime('2020'), \
               datetime('2019-12-31T23:45:00.000000001[Europe/London]'), time('00:10+01:00'), duration('PT-0.25S'), \
               localdatetime('2020-01-01T00:00:01'), duration.inSeconds(date('2020-01-01'), date('2020-01-03'))]";
    let mut graph = Graph::of(&[&format!("UNWIND {all} AS at CREATE ({{at: at, list: [at]}})")]);
    assert_eq!(
        graph.ask("MATCH (n) RETURN n.at ORDER BY n.list[0]"),
        "2020-01-01T00:30:00+01:00; 2019-12-31T23:45:00.000000001Z[Europe/London]; 2020-01-01T00:00:00; \
         2020-01-01T00:00:00.5; 2020-01-01T00:00:01; 00:10:00+01:00; PT-0.25S; PT48H"
    );
    assert_eq!(
        graph.ask(&format!("UNWIND {all} AS at MATCH (n {{at: at}}) RETURN count(n), count(DISTINCT n.at)")),
        "8, 8"
    );
    assert_eq!(graph.ask("MATCH (n) WHERE n.at > localdatetime('2020') RETURN count(n)"), "2");
}

#[test]
fn a_fine_time_is_no_map() {
    assert_eq!(
        value("datetime() = {}, datetime() < {}, typeOf(time()), toJSON([time('10Z')])"),
        "false, null, ZonedTime, [\"10:00:00Z\"]"
    );
    for expression in ["keys(datetime())", "datetime() + {a: 1}", "[t IN [time()] | t {.*}]", "size(time())"]
    {
        assert!(value(expression).starts_with("Type mismatch"), "{expression}");
    }
}

#[test]
fn no_operation_panics_at_extreme_times() {
    let all = [
        "datetime('9999-12-31T23:59:59.999999999-18:00')",
        "datetime('-9999-01-01T00:00[Asia/Tokyo]')",
        "date('-9999-01-01')",
        "time('00:00+18:00')",
        "duration({years: 8000, nanoseconds: 1})",
        "duration({days: -4000000})",
        "9223372036854775807",
        "1e-308",
    ];
    let forms = [
        "A + B",
        "A - B",
        "A * B",
        "A / B",
        "duration.between(A, B)",
        "duration.inSeconds(A, B).nanoseconds",
    ];
    let units =
        ["millennium", "weekYear", "week", "day"].map(|unit| format!("datetime.truncate('{unit}', A)"));
    for form in forms.into_iter().chain(units.iter().map(String::as_str)) {
        for (a, b) in all.iter().flat_map(|a| all.map(|b| (a, b))) {
            let text = format!("WITH {a} AS a, {b} AS b RETURN {}", form.replace('A', "a").replace('B', "b"));
            assert!(!Graph::default().ask(&text).starts_with("errMsg"), "{text}");
        }
    }
}
