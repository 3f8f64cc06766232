//! Limits and extreme arguments. `tests/cypher/replies/` compares ordinary calls with FalkorDB's.

use crate::tests::Graph;

#[test]
fn no_function_panics_at_extreme_arguments() {
    let values = [
        "null",
        "false",
        "0",
        "-1",
        "9223372036854775807",
        "-9223372036854775808",
        "0.0 / 0",
        "1e308",
        "''",
        "'äöü-ß'",
        "'-9999-W01'",
        "'P1e99Y'",
        "[]",
        "[1, null, 'a']",
        "{}",
        "{year: 9999, week: 52, dayOfWeek: 7}",
        "{months: -1e18}",
        "vecf32([])",
        "date('9999-12-31')",
    ];
    let mut graph = Graph::default();
    let types = values.map(|value| graph.ask(&format!("RETURN typeOf({value})")));
    for function in super::all() {
        let mut calls = vec![Vec::new()];
        for place in 0..function.parameters.len().min(3) {
            let taken = function.takes(place).to_string();
            let fitting = values.iter().zip(&types).filter(|(_, name)| taken.contains(*name));
            calls = fitting
                .flat_map(|(value, _)| calls.iter().map(|call| [call, &[*value][..]].concat()))
                .collect();
        }
        assert!(!calls.is_empty(), "{}", function.name);
        for call in calls {
            let answer = graph.ask(&format!("RETURN {}({})", function.name, call.join(", ")));
            assert!(!answer.starts_with("errMsg"), "{answer}");
        }
    }
}

#[test]
fn a_result_larger_than_the_limit_is_not_made() {
    for call in ["replace(s, 'a', s)", "string.replaceRegEx(s, 'a', s)", "string.join(split(s, ''), s)"] {
        let text = format!("WITH '{}' AS s RETURN size({call})", "a".repeat(20_000));
        assert_eq!(Graph::default().ask(&text), "Query's mem consumption exceeded capacity", "{call}");
    }
}

#[test]
fn a_regular_expression_is_checked_by_itself_and_has_limits() {
    let mut graph = Graph::default();
    assert_eq!(graph.ask("RETURN 'ab' =~ 'a|ab', 'ab' =~ 'a|b', 'AB' =~ '(?i)ab'"), "true, false, true");
    assert_eq!(
        graph.ask(r"RETURN 'a.1@b' =~ '[\w.]{1,64}@\w{1,255}', '\\w' =~ '\\\\w', 'a' =~ '(?x) a # b'"),
        "true, true, true"
    );
    assert_eq!(graph.ask("RETURN 'ab' =~ 'a)(b'"), "Invalid regex, err=unopened group");
    assert_eq!(graph.ask("RETURN 'a' =~ '(a{1000}){1000}'"), "Invalid regex, err=it is too large");
    assert!(graph.ask(&format!("RETURN '{}' =~ 'a{{20000}}'", "a".repeat(70_000))).contains("too long"));
}

#[test]
fn times_stay_within_their_range() {
    let mut graph = Graph::default();
    for text in ["date('9999-12-31') + duration('P1D')", "duration('P1Y') * 1e9", "duration({days: 0.0 / 0})"]
    {
        assert_eq!(graph.ask(&format!("RETURN {text}")), "The date or duration is out of range");
    }
    assert_eq!(
        graph.ask("RETURN duration({days: 0.7}), localtime('00:00') - duration('PT1S')"),
        "PT16H48M, 23:59:59"
    );
}
