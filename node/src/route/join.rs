//! One answer of several nodes' answers.

use super::ask::is_nil;
use engine::execute::away::Join;
use proto::resp::{Reply, ReplyEnd, decode};
use std::collections::BTreeSet;

/// Joins answers as they came, of which there is at least one. `keys`: which keys of the command each of them is about. `pick`: says
/// which answer counts where any does.
pub fn join(how: Join, answers: &[Vec<u8>], keys: &[Vec<usize>], pick: u64, is_resp3: bool) -> Vec<u8> {
    let is_error = |answer: &&Vec<u8>| answer.first() == Some(&b'-');
    if how == Join::OneSucceeded {
        return answers.iter().find(|a| !is_error(a)).unwrap_or(&answers[0]).clone();
    }
    if let Some(error) = answers.iter().find(is_error) {
        return error.clone();
    }
    let mut out = Reply::new(is_resp3);
    let int = |answer: &Vec<u8>| int(answer);
    match how {
        Join::Sum => out.int(answers.iter().map(int).sum()),
        Join::Min if answers[0].starts_with(b"*") => least(answers, &mut out),
        Join::Min => out.int(answers.iter().map(int).min().unwrap_or(0)),
        Join::And => least(answers, &mut out),
        Join::Lists => list(answers.iter().flat_map(|answer| elements(answer)), &mut out),
        Join::ByKey => {
            let mut all: Vec<(usize, &[u8])> = answers
                .iter()
                .zip(keys)
                .flat_map(|(a, keys)| keys.iter().copied().zip(elements(a)))
                .collect();
            all.sort_unstable_by_key(|(key, _)| *key);
            list(all.into_iter().map(|(_, element)| element), &mut out);
        }
        Join::Any => {
            let there: Vec<&Vec<u8>> = answers.iter().filter(|answer| !is_nil(answer)).collect();
            out.raw(there.get(pick as usize % there.len().max(1)).copied().unwrap_or(&answers[0]));
        }
        Join::Streams if answers.iter().all(|answer| is_nil(answer)) => out.raw(&answers[0]),
        Join::Streams => {
            let all: Vec<&[u8]> = answers.iter().flat_map(|answer| elements(answer)).collect();
            if is_resp3 {
                out.map(all.len() / 2)
            } else {
                out.array(all.len())
            }
            all.iter().for_each(|element| out.raw(element));
        }
        Join::Distinct => list(distinct(answers).into_iter(), &mut out),
        Join::DistinctCount => out.int(distinct(answers).len() as i64),
        Join::SumByName => {
            let all: Vec<Vec<&[u8]>> = answers.iter().map(|answer| elements(answer)).collect();
            out.array(all[0].len());
            for (at, pair) in all[0].as_chunks::<2>().0.iter().enumerate() {
                out.raw(pair[0]);
                out.int(
                    all.iter().filter_map(|one| one.get(2 * at + 1)).map(|number| self::int(number)).sum(),
                );
            }
        }
        Join::AllSucceeded | Join::OneSucceeded => out.raw(&answers[0]),
    }
    out.take()
}

/// Adds to the error of a write that some of its parts have run.
pub fn say_if_partial(whole: &mut Vec<u8>, answers: &[Vec<u8>]) {
    const PARTLY: &[u8] = b" (other shards have carried out their parts)\r\n";
    let is_error = |answer: &Vec<u8>| answer.starts_with(b"-");
    if is_error(whole) && !answers.iter().all(is_error) && !whole.ends_with(PARTLY) {
        whole.splice(whole.len() - 2.., PARTLY.iter().copied());
    }
}

fn list<'a>(elements: impl Iterator<Item = &'a [u8]>, out: &mut Reply) {
    let elements: Vec<&[u8]> = elements.collect();
    out.array(elements.len());
    elements.iter().for_each(|element| out.raw(element));
}

fn distinct(answers: &[Vec<u8>]) -> BTreeSet<&[u8]> {
    answers.iter().flat_map(|answer| elements(answer)).collect()
}

fn int(answer: &[u8]) -> i64 {
    decode(answer).ok().flatten().and_then(|(value, _)| value.as_int()).unwrap_or(0)
}

/// Of lists of numbers: the least at each place.
fn least(answers: &[Vec<u8>], out: &mut Reply) {
    let all: Vec<Vec<&[u8]>> = answers.iter().map(|answer| elements(answer)).collect();
    let at = |i: usize| all.iter().map(|one| one.get(i).map_or(0, |number| int(number))).min();
    out.array(all[0].len());
    (0..all[0].len()).for_each(|i| out.int(at(i).unwrap_or(0)));
}

/// What stands in a list, as it came.
pub(super) fn elements(answer: &[u8]) -> Vec<&[u8]> {
    memchr::memchr(b'\n', answer).map_or(Vec::new(), |header| values(&answer[header + 1..]))
}

/// Splits replies that follow each other.
pub(super) fn values(mut rest: &[u8]) -> Vec<&[u8]> {
    let (mut found, mut end) = (Vec::new(), ReplyEnd::default());
    while let Ok(Some(len)) = end.find(rest) {
        let (element, others) = rest.split_at(len);
        found.push(element);
        rest = others;
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    fn joined(how: Join, answers: &[&str], keys: &[&[usize]]) -> String {
        let answers: Vec<Vec<u8>> = answers.iter().map(|a| a.as_bytes().to_vec()).collect();
        let keys: Vec<Vec<usize>> = keys.iter().map(|k| k.to_vec()).collect();
        String::from_utf8(join(how, &answers, &keys, 1, false)).expect("text")
    }

    #[test]
    fn join_follows_the_tips() {
        assert_eq!(joined(Join::Sum, &[":1\r\n", ":2\r\n"], &[]), ":3\r\n");
        assert_eq!(joined(Join::Min, &[":3\r\n", ":2\r\n"], &[]), ":2\r\n");
        let pairs = ["*2\r\n:1\r\n:2\r\n", "*2\r\n:0\r\n:3\r\n"];
        assert_eq!(joined(Join::Min, &pairs, &[]), "*2\r\n:0\r\n:2\r\n");
        assert_eq!(
            joined(Join::And, &["*2\r\n:1\r\n:1\r\n", "*2\r\n:0\r\n:1\r\n"], &[]),
            "*2\r\n:0\r\n:1\r\n"
        );
        assert_eq!(joined(Join::AllSucceeded, &["+OK\r\n", "-OOM no\r\n"], &[]), "-OOM no\r\n");
        assert_eq!(joined(Join::OneSucceeded, &["-NOTBUSY no\r\n", "+OK\r\n"], &[]), "+OK\r\n");
        assert_eq!(joined(Join::Lists, &["*1\r\n$1\r\na\r\n", "*0\r\n"], &[]), "*1\r\n$1\r\na\r\n");
        assert_eq!(joined(Join::Any, &["$-1\r\n", "$1\r\na\r\n"], &[]), "$1\r\na\r\n");
        assert_eq!(joined(Join::Any, &["$-1\r\n", "$-1\r\n"], &[]), "$-1\r\n");
    }

    #[test]
    fn values_stand_in_the_order_of_their_keys() {
        let answers = ["*2\r\n$1\r\na\r\n$-1\r\n", "*1\r\n$1\r\nb\r\n"];
        assert_eq!(joined(Join::ByKey, &answers, &[&[0, 2], &[1]]), "*3\r\n$1\r\na\r\n$1\r\nb\r\n$-1\r\n");
    }
}
