//! EXPLAINSCORE: a score as the tree of its parts, in the lines that RediSearch has for them.

use crate::bits::Bits;
use crate::error::shown;
use crate::index::table::Page;
use crate::matching::matcher::{Matcher, MatcherKind};
use crate::matching::score::{Formula, count, of_document};
use crate::scorer::Scorer;
use proto::resp::Reply;

/// A line for each part, behind as many tabs as parts stand above it. In this form it travels between nodes.
pub fn explain(formula: &Formula, matcher: &Matcher, page: &Page, place: usize, distance: f64) -> String {
    let (columns, document) = (&page.columns, Document { formula, page, place });
    let (own, is_alone) = (of_document(&columns.scores, place), formula.scorer == Scorer::DisMax);
    let (sum, parts) = document.part(matcher, matcher.weight, usize::from(!is_alone));
    let head = |name| format!("Final {name} : words {name} {sum:.2} * document score {own:.2}");
    let tf_idf = |norm| format!("{} / norm {} / slop {distance}\n{parts}", head("TFIDF"), count(norm, place));
    match formula.scorer {
        Scorer::TfIdf => tf_idf(&columns.frequencies_max),
        Scorer::TfIdfDocNorm => tf_idf(&columns.lens),
        Scorer::Bm25 => format!("{} / slop {distance}\n{parts}", head("BM25")),
        Scorer::Bm25Std => format!("{}\n{parts}", head("BM25")),
        Scorer::Bm25StdNorm | Scorer::Bm25StdTanh => {
            format!("{} -> normalized {:.2}\n{parts}", head("BM25"), formula.of_sum(page, place, sum))
        }
        Scorer::DisMax => parts,
        Scorer::DocScore => format!("Document's score is {own:.2}"),
        Scorer::Hamming => match formula.of_sum(page, place, 0.0) {
            0.0 => "Payloads provided to scorer vary in length".into(),
            score => format!("Bit count is {:.0}. Result is (1 / count + 1) = {score:.2}", 1.0 / score - 1.0),
        },
    }
}

/// A line without parts is a string. One with parts is an array of itself and of these.
pub fn reply(lines: &[&str], out: &mut Reply) {
    let depth = |line: &str| line.bytes().take_while(|byte| *byte == b'\t').count();
    let [head, rest @ ..] = lines else { return out.null() };
    if rest.is_empty() {
        return out.bulk(head.trim_start().as_bytes());
    }
    let parts: Vec<&[&str]> = rest.chunk_by(|_, next| depth(next) > depth(rest[0])).collect();
    out.array(2);
    out.bulk(head.trim_start().as_bytes());
    out.array(parts.len());
    parts.into_iter().for_each(|part| reply(part, out));
}

struct Document<'a> {
    formula: &'a Formula,
    page: &'a Page,
    place: usize,
}

impl Document<'_> {
    /// What a part of the query adds to the sum, and its lines.
    fn part(&self, matcher: &Matcher, weight: f64, depth: usize) -> (f64, String) {
        let (score, text) = match &matcher.kind {
            MatcherKind::Maybe(part) if part.bits.has(self.place) => {
                return self.part(part, weight * part.weight, depth);
            }
            MatcherKind::Maybe(_) => self.leaf(matcher, 0.0),
            MatcherKind::And { .. } | MatcherKind::Or(_) => self.joined(matcher, weight, depth),
            _ => self.leaf(matcher, weight),
        };
        (score, "\t".repeat(depth) + &text)
    }

    fn joined(&self, matcher: &Matcher, weight: f64, depth: usize) -> (f64, String) {
        let (mut sum, mut lines) = (0.0, String::new());
        let takes_best = self.formula.takes_best() && matches!(matcher.kind, MatcherKind::Or(_));
        for part in matcher.scored_parts().filter(|part| part.bits.has(self.place)) {
            let (score, text) = self.part(part, part.weight, depth + 1);
            sum = if takes_best { score.max(sum) } else { sum + score };
            lines.extend(["\n", &text]);
        }
        let head = match self.formula.scorer {
            Scorer::TfIdf | Scorer::TfIdfDocNorm => {
                format!("(Weight {weight:.2} * total children TFIDF {sum:.2})")
            }
            Scorer::DisMax => format!("{:.2} = Weight {weight:.2} * children DISMAX {sum:.2}", weight * sum),
            _ => format!("(Weight {weight:.2} * children BM25 {sum:.2})"),
        };
        (weight * sum, head + &lines)
    }

    fn leaf(&self, matcher: &Matcher, weight: f64) -> (f64, String) {
        let (&Document { formula, page, place }, (mut f, rarity)) =
            (self, matcher.kind.frequency_and_rarity());
        let word = match &matcher.kind {
            MatcherKind::Word { reader, text, .. } if weight > 0.0 => {
                reader.each_frequency(&Bits::from_iter([place]), |_, frequency| f = frequency.into());
                Some(shown(text).replace(char::is_control, " "))
            }
            _ => None,
        };
        let (score, mean, b) = (formula.of_leaf(page, place, f, weight, rarity), formula.len_mean, formula.b);
        let bm25 = || format!("F {f} / (F {f} + k1 1.2 * (1 - b 0.5 + b 0.5 * Average Len {mean:.2})))");
        let text = match (formula.scorer, rarity.filter(|_| word.is_some()).map(|rarity| rarity.tf_idf)) {
            (Scorer::TfIdf | Scorer::TfIdfDocNorm, Some(idf)) => {
                format!("(TFIDF {score:.2} = Weight {weight:.2} * TF {f} * IDF {idf:.2})")
            }
            (Scorer::TfIdf | Scorer::TfIdfDocNorm, None) => {
                format!("(TFIDF {score:.2} = Weight {weight:.2} * Frequency {f})")
            }
            (Scorer::DisMax, _) => format!("DISMAX {score:.2} = Weight {weight:.2} * Frequency {f}"),
            (Scorer::Bm25, _) if f == 0.0 => "Frequency 0 -> value 0".into(),
            (Scorer::Bm25, Some(idf)) => format!("({score:.2} = IDF {idf:.2} * {}", bm25()),
            (Scorer::Bm25, None) => format!("({score:.2} = Weight {weight:.2} * {}", bm25()),
            _ if let Some(rarity) = rarity.filter(|_| weight > 0.0) => format!(
                "{}: ({score:.2} = {}IDF {:.2} * (F {f:.2} * (k1 1.2 + 1)) / (F {f:.2} + k1 1.2 * (1 - b {b} + b {b} * Doc Len {} / Average Doc Len {mean:.2})))",
                word.as_deref().unwrap_or("*"),
                if weight == 1.0 { String::new() } else { format!("Weight {weight:.2} * ") },
                rarity.bm25,
                count(&page.columns.lens, place),
            ),
            _ => "Irrelevant token -> score is 0".into(),
        };
        (score, text)
    }
}
