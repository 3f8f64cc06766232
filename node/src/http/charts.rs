//! `/api/history` and `/api/nodes`: what the nodes answer to OBSERVE HISTORY, as JSON.

use super::api::{Answer, failure};
use super::json;
use super::roster::Roster;
use super::sums::{Part, Past, Sum, Sums, column};
use crate::commands::observe::{field, read_series};
use crate::observe::history::{GAP, METRICS, Point, Series};
use proto::resp::Value;
use proto::view::ClusterView;

/// What the sums are made with, beside the answers.
pub struct Context<'a> {
    /// `None`: every node that answers counts as a primary.
    pub view: Option<&'a ClusterView>,
    pub roster: &'a Roster,
    pub past: &'a mut Past,
    pub since_s: i64,
}

/// One series for all, and the last point of each node in the same order. `Err`: why no node has answered.
pub fn history(answers: &[Answer], context: Context, out: &mut String) -> Result<(), String> {
    let all: Vec<_> = answers.iter().map(|(id, answer)| (id.as_str(), series_of(answer))).collect();
    let parts = all.iter().filter_map(|(id, series)| {
        Some(Part { id, series: series.as_ref().ok()?, is_owner: is_owner(context.view, id) })
    });
    let excused = answers.iter().filter(|(_, answer)| is_refusal(answer) || keeps_no_history(answer));
    let excused: Vec<&str> = excused.map(|(id, _)| id.as_str()).collect();
    // A user whom a node refuses sees no kept sums with that node, and leaves none without it.
    let mut apart = Past::default();
    let past = if answers.iter().any(|(_, answer)| is_refusal(answer)) { &mut apart } else { context.past };
    let Some(sums) = past.sums(&parts.collect::<Vec<_>>(), context.roster, &excused, context.since_s) else {
        return Err(all
            .into_iter()
            .find_map(|(_, series)| series.err())
            .unwrap_or("ERR no such node".into()));
    };
    write_sums(&sums, out);
    out.push_str(",\"nodes\":");
    by_node(all.iter().map(|(id, series)| (*id, series)), out, |series, out| {
        let last = series.points.last().unwrap_or(&GAP);
        json::list(last.iter(), '[', ']', out, |number, out| write_number(*number, out));
    });
    out.push('}');
    Ok(())
}

/// Of each node its latest `numbers` and its `state`. Either is null if the node has none.
pub fn nodes(answers: &[Answer], out: &mut String) {
    by_node(answers.iter().map(|(id, answer)| (id.as_str(), answer)), out, |reply, out| {
        out.push_str("{\"numbers\":");
        match read_series(reply).and_then(|series| series.points.last().copied()) {
            None => out.push_str("null"),
            Some(point) => {
                json::list(METRICS.iter().zip(point), '{', '}', out, |((name, _), number), out| {
                    json::text(name, out);
                    out.push(':');
                    write_number(number, out);
                })
            }
        }
        out.push_str(",\"state\":");
        json::write(field(reply, "state").unwrap_or(&Value::Null), out);
        out.push('}');
    });
}

fn series_of(answer: &Result<Value, String>) -> Result<Series, String> {
    let series = read_series(answer.as_ref().map_err(String::clone)?);
    series.filter(|series| series.step_s > 0).ok_or("It has no history.".into())
}

fn is_owner(view: Option<&ClusterView>, id: &str) -> bool {
    let Some(view) = view.filter(|view| view.slots_assigned() > 0) else { return true };
    view.nodes.iter().any(|node| !node.slots.is_empty() && node.id.to_string() == id)
}

fn is_refusal(answer: &Result<Value, String>) -> bool {
    let codes = ["NOPERM", "NOAUTH", "WRONGPASS"];
    answer.as_ref().is_err_and(|text| codes.iter().any(|code| text.starts_with(code)))
}

/// An older node has no `state`. There a history that has never begun is the sign.
fn keeps_no_history(answer: &Result<Value, String>) -> bool {
    answer.as_ref().is_ok_and(|reply| match field(reply, "state") {
        Some(state) => field(state, "has_history") == Some(&Value::Bool(false)),
        None => field(reply, "from").and_then(Value::as_int) == Some(0),
    })
}

/// Leaves the object open. `incomplete` has the sums of the known nodes. It is there only if some point lacks a node.
fn write_sums(sums: &Sums, out: &mut String) {
    out.push_str(&format!("{{\"step\":{},\"from\":{},", sums.step_s, sums.from_s));
    write_columns(&sums.points.iter().map(|sum| sum.or_gap()).collect::<Vec<_>>(), out);
    out.push_str(",\"missing\":");
    json::list(sums.points.iter(), '[', ']', out, |sum, out| write_number(sum.missing as f32, out));
    if sums.points.iter().any(|sum| sum.missing > 0) {
        out.push_str(",\"incomplete\":{");
        write_columns(&sums.points, out);
        out.push('}');
    }
}

fn write_columns(points: &[Sum], out: &mut String) {
    let columns = |names: &[&str], point_of: fn(&Sum) -> &Point, out: &mut String| {
        json::list(names.iter(), '{', '}', out, |name, out| {
            json::text(name, out);
            out.push(':');
            let i = column(name);
            json::list(points.iter(), '[', ']', out, |sum, out| write_number(point_of(sum)[i], out));
        });
    };
    out.push_str("\"series\":");
    columns(&METRICS.map(|(name, _)| name), |sum| &sum.all, out);
    out.push_str(",\"primaries\":");
    columns(&["memory", "memory_max", "rss", "keys"], |sum| &sum.primaries, out);
}

/// As precise as OBSERVE HISTORY has it.
fn write_number(number: f32, out: &mut String) {
    let number = f64::from(number);
    json::write(
        &Value::Double(if number >= 100.0 { number.round() } else { (number * 8.0).round() / 8.0 }),
        out,
    );
}

/// Appends an object with each node's answer, or its error.
fn by_node<'a, T: 'a>(
    all: impl Iterator<Item = (&'a str, &'a Result<T, String>)>,
    out: &mut String,
    write: impl Fn(&T, &mut String),
) {
    json::list(all, '{', '}', out, |(id, answer), out| {
        json::text(id, out);
        out.push(':');
        match answer {
            Ok(value) => write(value, out),
            Err(text) => failure(text, out),
        }
    });
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::observe::write_series;
    use proto::resp::{Reply, decode};

    /// The answer of a node that is too old to have a `state`.
    fn older(id: &str, from_s: i64, count: usize) -> Answer {
        let mut reply = Reply::new(true);
        write_series(&Series { step_s: 1, from_s, points: vec![[2.0; METRICS.len()]; count] }, &mut reply);
        (id.into(), Ok(decode(reply.as_bytes()).expect("a reply").expect("whole").0))
    }
    fn json(answers: &[Answer], past: &mut Past) -> Result<String, String> {
        let (mut roster, mut out) = (Roster::default(), String::new());
        roster.note_members(vec![("a".into(), true), ("b".into(), true)], 5);
        history(answers, Context { view: None, roster: &roster, past, since_s: 0 }, &mut out).map(|()| out)
    }

    #[test]
    fn a_node_that_is_silent_is_named_and_its_sums_are_gaps() {
        let answers = [older("a", 5, 1), ("b".into(), Err("It is silent.".into()))];
        let out = json(&answers, &mut Past::default()).expect("one answered");
        assert!(out.starts_with(r#"{"step":1,"from":5,"series":{"reads":[null],"#), "{out}");
        assert!(out.contains(r#""missing":[1],"incomplete":{"series":{"reads":[2],"#), "{out}");
        assert!(out.ends_with(r#",2,2],"b":{"error":"It is silent."}}}"#), "{out}");
        assert_eq!(json(&answers[1..], &mut Past::default()), Err("It is silent.".into()));
    }

    #[test]
    fn a_user_whom_a_node_refuses_sees_no_kept_sums() {
        let mut past = Past::default();
        let both = [older("a", 5, 1), older("b", 5, 1)];
        let refused = [older("a", 5, 1), ("b".into(), Err("NOPERM no".into()))];
        for (answers, reads) in [(&refused, 2), (&both, 4), (&refused, 2)] {
            let out = json(answers, &mut past).expect("one answered");
            assert!(out.contains(&format!(r#""series":{{"reads":[{reads}],"#)), "{out}");
        }
    }

    #[test]
    fn an_older_node_has_no_state() {
        let (answers, mut out) = ([older("a", 5, 1), older("b", 0, 0)], String::new());
        nodes(&answers, &mut out);
        assert!(out.starts_with(r#"{"a":{"numbers":{"reads":2,"#), "{out}");
        assert!(out.ends_with(r#""state":null},"b":{"numbers":null,"state":null}}"#), "{out}");
        let out = json(&answers, &mut Past::default()).expect("both answered");
        assert!(out.contains(r#""missing":[0],"nodes""#), "{out}");
    }
}
