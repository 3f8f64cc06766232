use super::distance::{Distance, encode};
use super::*;

/// Draws from a seed (xorshift).
pub struct Draws(pub u64);

impl Draws {
    pub fn next(&mut self) -> u64 {
        for shift in [13, -7, 17i32] {
            self.0 ^= if shift > 0 { self.0 << shift } else { self.0 >> -shift };
        }
        self.0
    }
    pub fn below(&mut self, bound: u32) -> u32 {
        ((self.next() >> 32) % u64::from(bound)) as u32
    }
    /// From -1 to 1.
    fn float(&mut self) -> f32 {
        (self.next() >> 40) as f32 / (1 << 23) as f32 - 1.0
    }
    pub fn vector(&mut self, dim: usize) -> Vec<f32> {
        (0..dim).map(|_| self.float()).collect()
    }
    /// Vectors around centres, as those of texts and pictures are.
    fn clusters(&mut self, count: usize, dim: usize) -> Vec<Vec<f32>> {
        let centres: Vec<Vec<f32>> = (0..20).map(|_| self.vector(dim)).collect();
        let near = |draws: &mut Draws| {
            let centre = &centres[draws.below(20) as usize];
            centre.iter().map(|a| a + 0.5 * draws.float()).collect()
        };
        (0..count).map(|_| near(self)).collect()
    }
}

const DIM: usize = 24;

fn graph_of(vectors: &[Vec<f32>], quant: Quant, m: u32) -> Graph {
    let mut graph = Graph::new(quant, vectors[0].len() as u32, m);
    vectors.iter().for_each(|vector| _ = graph.add(&encode(vector, quant), 100));
    graph
}

/// Checks what the module's head promises, and that links lead from each vector to all.
pub fn check(graph: &Graph) {
    let levels: Vec<u8> = (0..graph.len()).map(|node| graph.level(node)).collect();
    let top = levels.iter().copied().max().unwrap_or(0);
    assert_eq!(graph.top(), top);
    assert_eq!(graph.entry() as usize, levels.iter().position(|level| *level == top).unwrap_or(0));
    for node in 0..graph.len() {
        for level in 0..=graph.level(node) {
            let mut links: Vec<u32> = graph.links(node, level).collect();
            links.iter().for_each(|link| assert!(*link != node && graph.is_linked(*link, node, level)));
            links.sort_unstable();
            links.dedup();
            assert_eq!(links.len(), graph.links(node, level).count(), "a link twice");
        }
    }
    let (mut reached, mut ways) = (vec![false; graph.len() as usize], Vec::new());
    ways.extend((!graph.is_empty()).then_some(0));
    while let Some(node) = ways.pop() {
        if !std::mem::replace(&mut reached[node as usize], true) {
            ways.extend(graph.links(node, 0));
        }
    }
    assert!(reached.iter().all(|is_reached| *is_reached), "some are cut off");
}

/// The part of the ten nearest that a search finds.
fn recall(graph: &Graph, draws: &mut Draws, effort: usize) -> f64 {
    let queries = 200;
    let mut found = 0;
    for _ in 0..queries {
        let near = graph.code(draws.below(graph.len())).vector(graph.quant(), graph.dim());
        let query: Vec<f32> = near.iter().map(|a| a + 0.3 * draws.float()).collect();
        let query = encode(&query, graph.quant());
        let search = Search { effort, is_exact: false, judged_max: 0 };
        let exact = graph.nearest(&query, &Search { is_exact: true, ..search }, None);
        // Of several that are equally far, any will do.
        let farthest = exact[9].distance;
        let nearest = graph.nearest(&query, &search, None);
        found += nearest[..10].iter().filter(|found| found.distance <= farthest).count();
    }
    found as f64 / (10 * queries) as f64
}

#[test]
fn searches_find_nearly_all_that_are_nearest() {
    for (quant, least) in [(Quant::F32, 0.99), (Quant::Q8, 0.99), (Quant::Bin, 0.97)] {
        let mut draws = Draws(11);
        let graph = graph_of(&draws.clusters(1500, DIM), quant, 16);
        check(&graph);
        let recall = recall(&graph, &mut draws, 50);
        assert!(recall >= least, "{quant:?}: {recall}");
    }
}

#[test]
fn they_do_after_every_vector_was_replaced_several_times() {
    let mut draws = Draws(12);
    let vectors = draws.clusters(6000, DIM);
    let mut graph = graph_of(&vectors[..1000], Quant::Q8, 16);
    let before = recall(&graph, &mut draws, 40);
    for vector in &vectors[1000..] {
        graph.remove(draws.below(graph.len()));
        graph.add(&encode(vector, Quant::Q8), 100);
    }
    check(&graph);
    let after = recall(&graph, &mut draws, 40);
    assert!(before >= 0.98 && after >= 0.98, "{before} {after}");
    assert_eq!(graph.added(), 6000);
}

#[test]
fn small_graphs_hold_together_while_they_change() {
    for (seed, m) in [(1, 4), (2, 4), (3, 5), (4, 16)] {
        let mut draws = Draws(seed);
        let mut graph = Graph::new(Quant::Q8, 3, m);
        for step in 0..1200 {
            // It grows, and then shrinks to nothing.
            let grows = if step < 600 { 8 } else { 1 };
            if draws.below(10) < grows || graph.is_empty() {
                // Many are the same.
                let vector = [draws.below(4) as f32, draws.below(3) as f32, 1.0];
                graph.add(&encode(&vector, Quant::Q8), 20);
            } else {
                graph.remove(draws.below(graph.len()));
            }
            if step % 10 == 0 {
                check(&graph);
            }
        }
        while !graph.is_empty() {
            graph.remove(draws.below(graph.len()));
        }
        check(&graph);
    }
}

#[test]
fn a_cluster_of_equal_vectors_is_not_cut_off() {
    let mut draws = Draws(5);
    let mut graph = graph_of(&draws.clusters(300, DIM), Quant::Q8, 8);
    let (one, other) = (encode(&[1.0; DIM], Quant::Q8), encode(&[-1.0; DIM], Quant::Q8));
    (0..500).for_each(|_| _ = graph.add(&one, 50));
    (0..100).for_each(|_| _ = graph.add(&other, 50));
    check(&graph);
    (0..700).for_each(|_| graph.remove(draws.below(graph.len())));
    check(&graph);
}

/// 600 different vectors, and 200 times each of `repeated`, in a drawn order.
fn with_copies(draws: &mut Draws, repeated: &[Vec<f32>]) -> Vec<Vec<f32>> {
    let mut vectors: Vec<Vec<f32>> = (0..600).map(|_| draws.vector(DIM)).collect();
    (0..200).for_each(|_| vectors.extend_from_slice(repeated));
    (1..vectors.len()).for_each(|at| vectors.swap(at, draws.below(at as u32 + 1) as usize));
    vectors
}

/// Of every third vector, a search finds ten that are as near as those of an exact one, or nearly always the nearest.
fn check_none_is_hidden(graph: &Graph) {
    check(graph);
    let (search, mut hidden) = (Search { effort: 20, is_exact: false, judged_max: 0 }, 0);
    for node in (0..graph.len()).step_by(3) {
        let code = graph.code(node).as_bytes();
        let exact = graph.nearest(code, &Search { is_exact: true, ..search }, None);
        let found = graph.nearest(code, &search, None);
        let ties = exact.iter().take_while(|other| other.distance == exact[0].distance).count();
        hidden += usize::from(found.len() < 20 || found[ties - 1].distance != exact[0].distance);
    }
    assert!(hidden <= 2, "{hidden} of {} are hidden", graph.len() / 3);
}

fn loaded(graph: &Graph) -> Graph {
    let mut loaded = Graph::new(graph.quant(), graph.dim(), graph.m());
    for node in 0..graph.len() {
        let on = |level| graph.links(node, level).map(move |link| (level, link));
        let links: Vec<_> = (0..=graph.level(node)).flat_map(on).collect();
        loaded.load(graph.code(node).as_bytes(), graph.level(node), &links);
    }
    assert!(loaded.end_loading(graph.added()));
    loaded
}

#[test]
fn equal_vectors_hide_nothing_also_after_a_load_and_after_removals() {
    for quant in [Quant::F32, Quant::Q8] {
        let mut draws = Draws(21);
        let mut repeated: Vec<_> = (0..8).map(|_| draws.vector(DIM)).collect();
        repeated.extend([repeated[0].iter().map(|a| 2.0 * a).collect(), vec![0.0; DIM]]);
        let graph = graph_of(&with_copies(&mut draws, &repeated), quant, 16);
        check_none_is_hidden(&graph);
        assert!((0..graph.len()).filter(|node| graph.is_copy(*node)).count() > 1950);
        let mut graph = loaded(&graph);
        (0..1500).for_each(|_| graph.remove(draws.below(graph.len())));
        check_none_is_hidden(&graph);
        with_copies(&mut draws, &repeated)
            .iter()
            .for_each(|vector| _ = graph.add(&encode(vector, quant), 100));
        check_none_is_hidden(&graph);
    }
}

#[test]
fn equal_vectors_hide_nothing_in_a_graph_that_is_mended() {
    let mut draws = Draws(22);
    let repeated: Vec<_> = (0..10).map(|_| draws.vector(DIM)).collect();
    let saved = graph_of(&with_copies(&mut draws, &repeated), Quant::Q8, 16);
    let (mut graph, mut places, mut had) = (Graph::new(Quant::Q8, DIM as u32, 16), Vec::new(), Vec::new());
    for old in 0..saved.len() {
        let is_kept = draws.below(5) > 0;
        places.push(is_kept.then(|| graph.add_unlinked(saved.code(old).as_bytes(), Some(saved.level(old)))));
        let Some(node) = places[old as usize] else { continue };
        had.push(saved.degree(old, 0));
        for level in 0..=saved.level(old) {
            let placed = saved.links(old, level).filter_map(|link| *places.get(link as usize)?);
            placed.for_each(|link| graph.restore_link(node, link, level));
        }
    }
    for vector in with_copies(&mut draws, &repeated) {
        graph.add_unlinked(&encode(&vector, Quant::Q8), None);
        had.push(u16::MAX.into());
    }
    (0..).zip(had).for_each(|(node, had)| _ = graph.mend(node, had, 100));
    check_none_is_hidden(&graph);
}

#[test]
fn a_few_vectors_with_many_copies_are_all_found_while_they_change() {
    let mut draws = Draws(23);
    let codes: Vec<_> = (0..4).map(|_| encode(&draws.vector(DIM), Quant::Q8)).collect();
    let (mut graph, search) =
        (Graph::new(Quant::Q8, DIM as u32, 4), Search { effort: 5, is_exact: false, judged_max: 0 });
    (0..400).for_each(|at| _ = graph.add(&codes[at / 100], 20));
    while graph.len() > 100 {
        graph.remove(if graph.len() % 2 == 0 { graph.entry() } else { draws.below(graph.len()) });
        check(&graph);
        for code in &codes {
            let [found, exact] =
                [false, true].map(|is_exact| graph.nearest(code, &Search { is_exact, ..search }, None));
            assert!(found.iter().map(|found| found.distance).eq(exact.iter().map(|found| found.distance)));
        }
    }
}

#[test]
fn a_filter_finds_the_copy_that_it_wants() {
    let mut draws = Draws(24);
    let repeated = [draws.vector(DIM)];
    let vectors = with_copies(&mut draws, &repeated);
    let (graph, code) = (graph_of(&vectors, Quant::Q8, 16), encode(&repeated[0], Quant::Q8));
    for wanted in (0..graph.len()).filter(|node| vectors[*node as usize] == repeated[0]) {
        let search = Search { effort: 5, is_exact: false, judged_max: 500 };
        let mut accept = |node: u32| node == wanted || vectors[node as usize] != repeated[0];
        assert_eq!(graph.nearest(&code, &search, Some(&mut accept))[0].node, wanted);
    }
}

#[test]
fn a_filter_leaves_the_nearest_that_it_wants() {
    let mut draws = Draws(13);
    let graph = graph_of(&draws.clusters(2000, DIM), Quant::Q8, 16);
    let query = encode(&draws.vector(DIM), Quant::Q8);
    let mut is_wanted = |node: u32| node.is_multiple_of(5);
    let search = Search { effort: 50, is_exact: false, judged_max: 1500 };
    let exact = graph.nearest(&query, &Search { is_exact: true, ..search }, Some(&mut is_wanted));
    let found = graph.nearest(&query, &search, Some(&mut is_wanted));
    assert!(exact.len() == 50 && exact.iter().all(|found| found.node.is_multiple_of(5)));
    assert!(exact.is_sorted_by(|a, b| a.distance <= b.distance));
    let same = found.iter().filter(|found| exact.contains(found)).count();
    assert!(same >= 45, "{same}");
    // Who judges few may find few, and stops.
    let few = graph.nearest(&query, &Search { judged_max: 100, ..search }, Some(&mut |_| false));
    assert!(few.is_empty());
}

#[test]
fn a_copy_does_not_change() {
    let mut draws = Draws(14);
    let mut graph = graph_of(&draws.clusters(400, DIM), Quant::Q8, 8);
    let of = |graph: &Graph| {
        let node = |node| (graph.code(node).as_bytes().to_vec(), graph.links(node, 0).collect::<Vec<_>>());
        (0..graph.len()).map(node).collect::<Vec<_>>()
    };
    let (copy, before) = (graph.clone(), of(&graph));
    for _ in 0..300 {
        graph.remove(draws.below(graph.len()));
        graph.add(&encode(&draws.vector(DIM), Quant::Q8), 50);
    }
    assert!(of(&copy) == before && of(&graph) != before);
    check(&copy);
}

#[test]
fn distances_are_the_same_on_every_cpu() {
    let mut draws = Draws(15);
    for dim in [1, 3, 16, 31, 64, 100, 129] {
        for quant in [Quant::F32, Quant::Q8, Quant::Bin] {
            let [a, b] = [0; 2].map(|_| encode(&draws.vector(dim), quant));
            let (a, b) = (Code::of(&a), Code::of(&b));
            let measured = Distance::new(quant, dim as u32).between(a, b);
            for metric in [Metric::Angle, Metric::Squares, Metric::Product, Metric::Inverted] {
                let all = Distance::all(quant, dim as u32, metric);
                let bits: Vec<u32> = all.map(|distance| distance.between(a, b).to_bits()).collect();
                assert!(bits.iter().all(|of| *of == bits[0]), "{quant:?} {metric:?} {dim}: {bits:?}");
            }
            assert!((0.0..=2.0).contains(&measured));
            assert!(Distance::new(quant, dim as u32).between(a, a) < 0.02);
        }
    }
}

#[test]
fn distances_to_many_are_those_to_each() {
    let mut draws = Draws(17);
    for (dim, quant) in
        [1, 15, 16, 33, 64, 100, 128].into_iter().flat_map(|dim| [(dim, Quant::Q8), (dim, Quant::F32)])
    {
        let codes: Vec<Vec<u8>> = (0..13).map(|_| encode(&draws.vector(dim), quant)).collect();
        let codes: Vec<Code<'_>> = codes.iter().map(|code| Code::of(code)).collect();
        for metric in [Metric::Angle, Metric::Squares, Metric::Product, Metric::Inverted] {
            for distance in Distance::all(quant, dim as u32, metric) {
                let mut found = [0.0; 12];
                distance.to_each(codes[0], &codes[1..], 11, &mut found);
                let expected = codes[1..12].iter().map(|code| distance.between(codes[0], *code).to_bits());
                assert!(expected.eq(found[..11].iter().map(|of| of.to_bits())), "{quant:?} {metric:?} {dim}");
            }
        }
    }
}

/// CPUs of other kinds cannot be compared in one run. They all give this digest of codes and distances.
#[test]
fn distances_are_those_that_were_recorded() {
    let (mut draws, mut digest) = (Draws(16), 0u64);
    for dim in (1..=70).chain([127, 128, 129, 768, 1537]) {
        for quant in [Quant::F32, Quant::Q8, Quant::Bin] {
            let [a, mut b] = [0; 2].map(|_| encode(&draws.vector(dim), quant));
            if quant == Quant::Q8 {
                // Only files have it.
                b[distance::HEAD + dim / 2] = i8::MIN as u8;
            }
            let unscaled = [0; 2].map(|_| distance::encode_unscaled(&draws.vector(dim), quant == Quant::F32));
            for metric in [Metric::Angle, Metric::Squares, Metric::Product, Metric::Inverted] {
                let [a, b] = if metric == Metric::Angle || quant == Quant::Bin {
                    [&a, &b]
                } else {
                    unscaled.each_ref()
                };
                let all = Distance::all(quant, dim as u32, metric);
                let bits: Vec<u32> = all.map(|of| of.between(Code::of(a), Code::of(b)).to_bits()).collect();
                assert!(bits.iter().all(|of| *of == bits[0]), "{quant:?} {metric:?} {dim}: {bits:?}");
                digest = digest.wrapping_mul(0x9e37_79b9_7f4a_7c15) ^ u64::from(bits[0]);
            }
        }
    }
    assert_eq!(digest, 7_678_880_649_150_181_036);
}

#[test]
fn vectors_come_back_about_as_they_were() {
    let vector = [3.0, -4.0, 0.0, 12.0];
    let back = |quant| Code::of(&encode(&vector, quant)).vector(quant, 4);
    assert_eq!(back(Quant::Bin), [1.0, -1.0, -1.0, 1.0]);
    for quant in [Quant::F32, Quant::Q8] {
        let far = back(quant).iter().zip(vector).map(|(a, b)| (a - b).abs()).fold(0.0, f32::max);
        assert!(far < 0.05, "{quant:?} {far}");
    }
    // What has no direction is at a right angle to all.
    let zero = encode(&[0.0; 4], Quant::Q8);
    let distance =
        Distance::new(Quant::Q8, 4).between(Code::of(&zero), Code::of(&encode(&vector, Quant::Q8)));
    assert_eq!((distance, Code::of(&zero).norm()), (1.0, 1.0));
    for bad in [f32::NAN, f32::INFINITY, f32::MAX] {
        let bad = encode(&[bad, 1.0, -1.0, bad], Quant::F32);
        let distance = Distance::new(Quant::F32, 4).between(Code::of(&bad), Code::of(&bad));
        assert!((0.0..=2.0).contains(&distance));
    }
}
