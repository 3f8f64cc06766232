//! Drawn patterns on graphs with hubs and frequent values, at two sizes. Each runs in all its spellings with each subset of the indexes
//! that it could use. All give the same rows. None takes more than three times the work of the best: of another spelling, of fewer
//! indexes, or of a query that forces an order of moves.
//!
//! `SHOAL_TEST_SEED` is the first seed, and `SHOAL_TEST_SEEDS` their number. Plans rest on samples, so among hundreds of seeds a few
//! take more. Rows must never differ.

use super::Graph;
use std::collections::BTreeMap;

#[test]
fn no_spelling_and_no_index_makes_a_query_three_times_dearer() {
    let number = |name, default| std::env::var(name).map_or(default, |text| text.parse().expect("a number"));
    let (first, count): (u64, u64) = (number("SHOAL_TEST_SEED", 1), number("SHOAL_TEST_SEEDS", SEEDS));
    let mut faults = Vec::new();
    for size in [400, 4000] {
        let mut graphs = Graphs(BTreeMap::from([(Vec::new(), network(size))]));
        for seed in first..first + count {
            if let Err(fault) = check(&Drawn::new(seed), &mut graphs) {
                faults.push(format!("SHOAL_TEST_SEED={seed} SHOAL_TEST_SEEDS=1, size {size}: {fault}"));
            }
        }
    }
    assert!(faults.is_empty(), "{} faults\n{}", faults.len(), faults.join("\n\n"));
}

/// Users know users and write posts, which have one of 20 topics. User 0 is known to half of all, user 1 knows a quarter and has
/// written a third of the posts. Most have the tenant 0, and most posts the topic 0.
fn network(size: u64) -> Graph {
    let properties = "{id: i, tenant: CASE WHEN i % 10 = 3 THEN i % 7 ELSE 0 END, kind: i % 23, rank: i * 7919 % 10007, \
                      tags: [i % 3, 100 + i % 97]}";
    let link = |rows: &str, from: &str, kind: &str, to: &str| {
        format!(
            "CYPHER n={size} UNWIND {rows} MATCH (a) WHERE id(a) = {from} MATCH (b) WHERE id(b) = {to} \
             CREATE (a)-[:{kind} {{kind: i % 5}}]->(b)"
        )
    };
    let all = "range(0, $n - 1) AS i";
    let texts = [
        format!("UNWIND range(0, {size} - 1) AS i CREATE (:User {properties})"),
        format!("UNWIND range(0, {size} - 1) AS i CREATE (:Post {properties})"),
        format!("UNWIND range(0, 19) AS i CREATE (:Topic {properties})"),
        link(&format!("{all} UNWIND [1, 2] AS k"), "i", "KNOWS", "(i * 31 + k * 977) % $n"),
        link("range(2, $n - 1, 2) AS i", "i", "KNOWS", "0"),
        link("range(3, $n - 1, 4) AS i", "1", "KNOWS", "i"),
        link(all, "CASE WHEN i % 3 = 0 THEN 1 ELSE i * i % $n END", "WROTE", "$n + i"),
        link(all, "$n + i", "ABOUT", "2 * $n + CASE WHEN i % 4 > 0 THEN 0 ELSE i / 4 % 20 END"),
    ];
    Graph::of(&texts.each_ref().map(String::as_str))
}

/// A label and a key.
type Index = (&'static str, &'static str);

/// One graph with different indexes.
struct Graphs(BTreeMap<Vec<Index>, Graph>);

impl Graphs {
    fn with(&mut self, indexes: &[Index]) -> &mut Graph {
        if let [others @ .., (label, key)] = indexes
            && !self.0.contains_key(indexes)
        {
            let mut graph = Graph { version: self.with(others).version.clone(), ..Graph::default() };
            assert!(
                graph
                    .ask(&format!("CREATE INDEX FOR (n:{label}) ON (n.{key})"))
                    .contains("Indices created: 1")
            );
            self.0.insert(indexes.to_vec(), graph);
        }
        self.0.get_mut(indexes).unwrap()
    }
}

fn check(drawn: &Drawn, graphs: &mut Graphs) -> Result<(), String> {
    let subsets = 0..1usize << drawn.indexes.len();
    let (mut wanted, mut best) = (None, Vec::<(usize, String)>::new());
    for subset in subsets {
        let chosen = drawn.indexes.iter().enumerate().filter(|(at, _)| subset >> at & 1 == 1);
        let indexes: Vec<Index> = chosen.map(|(_, index)| *index).collect();
        let graph = graphs.with(&indexes);
        let mut run = |text: String, ns_max: usize| {
            let rows = graph.ask_within(&text, ns_max);
            if rows != TIMEOUT && *wanted.get_or_insert(rows.clone()) != rows {
                return Err(format!("{text}\nwith {indexes:?} gives {rows}, and not {wanted:?}"));
            }
            Ok((if rows == TIMEOUT { ns_max } else { graph.spent_ns }, text))
        };
        let mut runs =
            drawn.spellings().into_iter().map(|text| run(text, NS_MAX)).collect::<Result<Vec<_>, _>>()?;
        let worst = runs.iter().max().unwrap().clone();
        runs.extend((0..subset).filter(|fewer| fewer & subset == *fewer).map(|fewer| best[fewer].clone()));
        // An order that is no cheaper than this shows nothing.
        for text in drawn.forced_orders() {
            runs.extend(Some(run(text, worst.0 / 3)?).filter(|(ns, _)| *ns < worst.0 / 3));
        }
        let least = runs.into_iter().min().unwrap();
        if worst.0 > 3 * least.0 + SLACK_NS {
            return Err(format!(
                "with {indexes:?}\n{} ns: {}\n{} ns: {}",
                worst.0, worst.1, least.0, least.1
            ));
        }
        if least.0 >= NS_MAX / 3 {
            break;
        }
        best.push(least);
    }
    Ok(())
}

struct Drawn {
    /// Node `at` has the variable `n{at}`.
    labels: Vec<&'static str>,
    edges: Vec<Edge>,
    /// With the nodes that they read.
    conditions: Vec<(String, [usize; 2])>,
    indexes: Vec<Index>,
    /// What stands before the pattern and behind it.
    opening: &'static str,
    ending: String,
}

struct Edge {
    ends: [usize; 2],
    kind: &'static str,
    length: &'static str,
}

struct Draws(u64);

impl Draws {
    fn below(&mut self, end: usize) -> usize {
        self.0 = xxhash_rust::xxh3::xxh3_64(&self.0.to_le_bytes());
        (self.0 % end as u64) as usize
    }
    fn of<T: Copy>(&mut self, all: &[T]) -> T {
        all[self.below(all.len())]
    }
}

impl Drawn {
    fn new(seed: u64) -> Drawn {
        let draws = &mut Draws(seed);
        let mut drawn = Drawn {
            labels: vec![draws.of(&["User", "User", "Post"])],
            edges: Vec::new(),
            conditions: Vec::new(),
            indexes: Vec::new(),
            opening: draws.of(&[
                "WITH 7 AS x",
                "WITH 1 AS x",
                "UNWIND [5, 0, 1] AS x",
                "UNWIND range(2, 40) AS x",
            ]),
            ending: String::new(),
        };
        for _ in 0..1 + draws.below(3) {
            drawn.add_edge(draws);
        }
        for number in 0..1 + draws.below(3) {
            drawn.add_condition(draws, number == 0);
        }
        let node = draws.below(drawn.labels.len());
        drawn.ending = match draws.below(6) {
            0 => format!("RETURN count(DISTINCT n{node})"),
            1 => format!("RETURN n{node}.rank ORDER BY n{node}.rank {} LIMIT 5", draws.of(&["ASC", "DESC"])),
            2 => format!("RETURN min(n{node}.rank), max(n{node}.rank)"),
            _ => format!("RETURN count(*), sum(id(n{node}))"),
        };
        if drawn.ending.contains("rank") {
            drawn.indexes.insert(0, (drawn.labels[node], "rank"));
        }
        drawn.indexes.truncate(3);
        drawn.indexes.sort_unstable();
        drawn.indexes.dedup();
        drawn
    }

    /// To a new node, or now and then to one that is there.
    fn add_edge(&mut self, draws: &mut Draws) {
        let kinds = [("KNOWS", ["User", "User"]), ("WROTE", ["User", "Post"]), ("ABOUT", ["Post", "Topic"])];
        loop {
            let ((kind, labels), side, old) =
                (draws.of(&kinds), draws.below(2), draws.below(self.labels.len()));
            let mut same_kind = self.edges.iter().filter(|edge| edge.kind == kind);
            // A forced order could not keep an edge out of a path.
            if self.labels[old] != labels[side] || same_kind.clone().any(|edge| !edge.length.is_empty()) {
                continue;
            }
            let is_path = kind == "KNOWS" && same_kind.next().is_none() && draws.below(3) == 0;
            let mut other = draws.below(3 * self.labels.len());
            if other == old || self.labels.get(other) != Some(&labels[1 - side]) {
                other = self.labels.len();
                self.labels.push(labels[1 - side]);
            }
            let length = if is_path { draws.of(&["*1..2", "*1..3", "*0..2"]) } else { "" };
            return self.edges.push(Edge {
                ends: if side == 0 { [old, other] } else { [other, old] },
                kind,
                length,
            });
        }
    }

    fn add_condition(&mut self, draws: &mut Draws, is_narrow: bool) {
        let [node, other] = [(); 2].map(|()| draws.below(self.labels.len()));
        let id = draws.of(&["0", "1", "7", "12", "x", "x"]);
        let (key, text) = match draws.below(if is_narrow { 5 } else { 13 }) {
            0..=2 | 12 => ("id", format!("@.id = {id}")),
            3 => ("id", format!("@.id IN [{id}, 9, 15]")),
            4 => ("rank", "@.rank < 100".into()),
            5 => ("tenant", format!("@.tenant = {}", draws.of(&[0, 0, 3]))),
            6 | 7 if node != other => ("tenant", format!("@.tenant = n{other}.tenant")),
            8 if node != other => ("kind", format!("@.kind = n{other}.kind")),
            9 => ("rank", format!("@.rank > {}", draws.of(&[50, 9900]))),
            10 => ("tags", format!("{} IN @.tags", draws.of(&[1, 107]))),
            11 => ("kind", format!("({} IS NULL OR @.kind = 4)", draws.of(&["null", "x"]))),
            _ => ("kind", "(@.kind = 2 OR @.kind = 7)".into()),
        };
        let other = if text.contains("= n") { other } else { node };
        self.conditions.push((text.replace('@', &format!("n{node}")), [node, other]));
        self.indexes.push((self.labels[node], key));
    }

    /// Parts and conditions from either end, arrows either way, in one MATCH or with the nodes in a MATCH before.
    fn spellings(&self) -> Vec<String> {
        let mut texts = Vec::new();
        for (is_backward, is_turned) in [(false, false), (true, true), (false, true), (true, false)] {
            let mut parts: Vec<_> = (0..self.edges.len()).map(|at| self.edge(at, is_turned)).collect();
            let mut conditions: Vec<_> = self.conditions.iter().map(|(text, _)| text.as_str()).collect();
            if is_backward {
                parts.reverse();
                conditions.reverse();
            }
            let first = match (is_backward, is_turned) {
                (true, false) => format!("MATCH {} ", self.node(self.labels.len() - 1)),
                _ => String::new(),
            };
            let (parts, conditions) = (parts.join(", "), conditions.join(" AND "));
            texts.push(format!("{} {first}MATCH {parts} WHERE {conditions} {}", self.opening, self.ending));
        }
        texts
    }

    /// From each node, or from each two. SKIP keeps the clauses apart.
    fn forced_orders(&self) -> Vec<String> {
        let nodes = 0..self.labels.len();
        let starts = nodes.clone().flat_map(|first| nodes.clone().map(move |second| [first, second]));
        let has_condition = |node: usize| self.conditions.iter().any(|(_, nodes)| nodes[0] == node);
        let starts = starts
            .filter(|&[first, second]| first == second || (has_condition(first) && has_condition(second)));
        starts
            .flat_map(|start| [false, true].map(|is_backward| self.forced_order(start, is_backward)))
            .collect()
    }

    fn forced_order(&self, start: [usize; 2], is_backward: bool) -> String {
        let (mut text, mut bound, mut crossed) = (self.opening.to_string(), Vec::new(), Vec::<usize>::new());
        let mut open = self.conditions.clone();
        let mut add = |pattern: String, bound: &[usize], mut conditions: Vec<String>| {
            let known = open.extract_if(.., |(_, nodes)| nodes.iter().all(|node| bound.contains(node)));
            conditions.extend(known.map(|(text, _)| text));
            let condition = if conditions.is_empty() {
                String::new()
            } else {
                format!(" WHERE {}", conditions.join(" AND "))
            };
            text += &format!(" WITH * SKIP 0 MATCH {pattern}{condition}");
        };
        for node in start {
            if !bound.contains(&node) {
                bound.push(node);
                add(self.node(node), &bound, Vec::new());
            }
        }
        while crossed.len() < self.edges.len() {
            let bound_ends =
                |at: &usize| self.edges[*at].ends.iter().filter(|end| bound.contains(end)).count();
            let open = (0..self.edges.len()).filter(|at| !crossed.contains(at));
            let at = open
                .max_by_key(|at| (bound_ends(at), if is_backward { *at } else { usize::MAX - at }))
                .unwrap();
            let same_kind = crossed.iter().filter(|other| self.edges[**other].kind == self.edges[at].kind);
            bound.extend(self.edges[at].ends);
            add(self.edge(at, false), &bound, same_kind.map(|other| format!("r{other} <> r{at}")).collect());
            crossed.push(at);
        }
        format!("{text} {}", self.ending)
    }

    fn node(&self, at: usize) -> String {
        format!("(n{at}:{})", self.labels[at])
    }
    fn edge(&self, at: usize, is_turned: bool) -> String {
        let Edge { ends, kind, length } = &self.edges[at];
        let [from, to] = ends.map(|end| self.node(end));
        match is_turned {
            true => format!("{to}<-[r{at}:{kind}{length}]-{from}"),
            false => format!("{from}-[r{at}:{kind}{length}]->{to}"),
        }
    }
}

const SEEDS: u64 = 40;
const TIMEOUT: &str = "Query timed out";
const NS_MAX: usize = 30_000_000;
/// Work is seen in slices of 50 µs, so the best may have taken that much more. And a search for a plan takes about 100 µs, of which a
/// query with hubs may need three.
const SLACK_NS: usize = 500_000;
