//! The scorers that a query or a setting can name. Their formulas are in `matching/score.rs`.

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Scorer {
    #[default]
    TfIdf,
    TfIdfDocNorm,
    Bm25,
    Bm25Std,
    /// Divided by the best score.
    Bm25StdNorm,
    Bm25StdTanh,
    DisMax,
    DocScore,
    Hamming,
}

const SCORERS: [(&str, Scorer); 9] = [
    ("TFIDF", Scorer::TfIdf),
    ("TFIDF.DOCNORM", Scorer::TfIdfDocNorm),
    ("BM25", Scorer::Bm25),
    ("BM25STD", Scorer::Bm25Std),
    ("BM25STD.NORM", Scorer::Bm25StdNorm),
    ("BM25STD.TANH", Scorer::Bm25StdTanh),
    ("DISMAX", Scorer::DisMax),
    ("DOCSCORE", Scorer::DocScore),
    ("HAMMING", Scorer::Hamming),
];

impl Scorer {
    pub fn name(self) -> &'static str {
        SCORERS.iter().find(|(_, scorer)| *scorer == self).expect("all are there").0
    }
    pub fn named(name: &[u8]) -> Option<Scorer> {
        SCORERS
            .iter()
            .find(|(known, _)| known.as_bytes().eq_ignore_ascii_case(name))
            .map(|(_, scorer)| *scorer)
    }
}
