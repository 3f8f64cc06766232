//! T-digests (Dunning and Ertl 2019): how observations are distributed, from some hundred nodes, each the mean of some of them. Near
//! the lowest and the highest a node stands for few, so that the ends are exact.
//!
//! Neighbours are merged by the rule of RedisBloom's library, in its steps, for the same digits (unless observations are equal, whose
//! nodes it puts into another order). That one merges when it is asked, which changes the value. Here each command that adds
//! observations ends with it: reads change nothing, and all copies agree.

use crate::slab::class_size;

/// See the module's head.
#[derive(Clone)]
pub struct TDigest(Box<Parts>);

#[derive(Clone)]
struct Parts {
    /// How many nodes are left about when they are merged. 1 and up.
    compression: u64,
    min: f64,
    max: f64,
    /// By their means.
    nodes: Vec<Node>,
    /// Sum of their weights.
    weight: i64,
    /// How often nodes were merged.
    merges: u64,
}

#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Node {
    pub mean: f64,
    /// Observations that it stands for, 1 and up.
    pub weight: i64,
}

/// There would be more observations than numbers.
#[derive(PartialEq, Eq, Debug)]
pub struct Overflow;

impl TDigest {
    /// `None`: it could take more than `bytes_max`.
    pub fn with(compression: u64, bytes_max: u64) -> Option<TDigest> {
        assert!(compression > 0);
        let bytes = compression.checked_mul(6 * size_of::<Node>() as u64);
        bytes.filter(|bytes| *bytes <= bytes_max)?;
        let (min, max) = (f64::MAX, f64::MIN);
        Some(TDigest(Box::new(Parts { compression, min, max, nodes: Vec::new(), weight: 0, merges: 0 })))
    }

    /// A digest of nodes that came from elsewhere. `None`: they do not fit together.
    pub fn from_parts(
        compression: u64,
        mut ends: [f64; 2],
        mut nodes: Vec<Node>,
        merges: u64,
    ) -> Option<TDigest> {
        if ends.iter().any(|end| end.is_nan()) {
            return None;
        }
        mend(&mut ends, &mut nodes);
        let mut digest = TDigest::with(Some(compression).filter(|number| *number > 0)?, u64::MAX)?;
        let mut weights = nodes.iter().map(|node| Some(node.weight).filter(|weight| *weight > 0));
        digest.0.weight = weights.try_fold(0i64, |sum, weight| sum.checked_add(weight?))?;
        let is_sound = nodes.len() <= digest.capacity();
        ([digest.0.min, digest.0.max], digest.0.nodes, digest.0.merges) = (ends, nodes, merges);
        is_sound.then_some(digest)
    }

    pub fn compression(&self) -> u64 {
        self.0.compression
    }
    /// The lowest observation and the highest.
    pub fn ends(&self) -> [f64; 2] {
        [self.0.min, self.0.max]
    }
    pub fn nodes(&self) -> &[Node] {
        &self.0.nodes
    }
    pub fn merges(&self) -> u64 {
        self.0.merges
    }
    /// Most nodes.
    pub fn capacity(&self) -> usize {
        6 * self.0.compression as usize + 10
    }
    /// Number of observations.
    pub fn items(&self) -> u64 {
        self.0.weight as u64
    }
    /// Memory behind the value itself.
    pub fn heap_bytes(&self) -> usize {
        size_of::<Parts>()
            + if self.0.nodes.capacity() == 0 {
                0
            } else {
                class_size(self.0.nodes.capacity() * size_of::<Node>())
            }
    }

    /// Forgets all observations.
    pub fn reset(&mut self) {
        *self = TDigest::with(self.0.compression, u64::MAX).expect("there is one");
    }

    /// Adds observations, which are finite numbers. `Err`: some of them were added.
    pub fn add(&mut self, values: &[f64]) -> Result<(), Overflow> {
        let added = values.iter().try_for_each(|value| self.add_node(Node { mean: *value, weight: 1 }));
        self.merge_nodes();
        added
    }
    fn add_node(&mut self, node: Node) -> Result<(), Overflow> {
        if self.0.nodes.len() >= self.capacity() - 1 {
            self.merge_nodes();
        }
        self.0.weight = self.0.weight.checked_add(node.weight).ok_or(Overflow)?;
        self.0.min = self.0.min.min(node.mean);
        self.0.max = self.0.max.max(node.mean);
        let at = self.0.nodes.partition_point(|other| other.mean <= node.mean);
        self.0.nodes.insert(at, node);
        Ok(())
    }
    /// Adds the observations of another digest. `Err`: some of them were added.
    pub fn add_all(&mut self, other: &TDigest) -> Result<(), Overflow> {
        let added = other.0.nodes.iter().try_for_each(|node| self.add_node(*node));
        self.merge_nodes();
        added
    }

    /// Merges neighbours as long as a node stands for no more than it may where it is.
    fn merge_nodes(&mut self) {
        if self.0.weight <= 1 {
            return;
        }
        let total = self.0.weight as f64;
        let normalizer = self.0.compression as f64 / (2.0 * std::f64::consts::PI * total * total.ln());
        let (mut last, mut weight_before) = (0, 0.0);
        for i in 1..self.0.nodes.len() {
            let (node, next) = (self.0.nodes[last], self.0.nodes[i]);
            let weight = node.weight as f64 + next.weight as f64;
            let size = weight * normalizer;
            let (from, to) = (weight_before / total, (weight_before + weight) / total);
            if size <= from * (1.0 - from) && size <= to * (1.0 - to) {
                let weight = node.weight + next.weight;
                self.0.nodes[last] = Node { mean: merged_mean(node, next), weight };
            } else {
                weight_before += node.weight as f64;
                last += 1;
                self.0.nodes[last] = next;
            }
        }
        self.0.nodes.truncate(last + 1);
        self.0.merges += 1;
    }
}

/// It lies between both means, also where their difference is beyond the largest number, or rounding would take it further.
fn merged_mean(low: Node, high: Node) -> f64 {
    let weight = (low.weight + high.weight) as f64;
    let mut mean = low.mean + (high.mean - low.mean) * high.weight as f64 / weight;
    if !mean.is_finite() {
        mean = low.mean * (low.weight as f64 / weight) + high.mean * (high.weight as f64 / weight);
    }
    mean.clamp(low.mean, high.mean)
}

/// Older releases let means overflow, or leave their order by rounding, and saved them so. Such a mean moves to the nearest possible
/// place, so that the file loads.
fn mend(ends: &mut [f64; 2], nodes: &mut [Node]) {
    *ends = ends.map(|end| end.clamp(f64::MIN, f64::MAX));
    let mut before = ends[0];
    for node in nodes.iter_mut() {
        if !node.mean.is_finite() {
            node.mean = if node.mean == f64::INFINITY { ends[1] } else { before };
        }
        before = node.mean;
    }
    nodes.sort_by(|a, b| a.mean.partial_cmp(&b.mean).expect("all are finite"));
}

/// What is asked of a digest. `NaN`: there are no observations.
impl TDigest {
    /// The part of the observations that are below a value, with half of those that are equal to it.
    pub fn part_below(&self, value: f64) -> f64 {
        let ([min, max], total) = (self.ends(), self.0.weight as f64);
        let [first, .., last] = self.0.nodes[..] else {
            return match self.0.nodes.len() {
                0 => f64::NAN,
                _ if value < min => 0.0,
                _ if value > max => 1.0,
                _ => 0.5,
            };
        };
        // One observation stands exactly at each end.
        let tail = |distance: f64, width: f64, weight: i64| match distance {
            0.0 => 0.5 / total,
            _ => (1.0 + distance / width * (weight as f64 / 2.0 - 1.0)) / total,
        };
        if value < min {
            0.0
        } else if value > max {
            1.0
        } else if value < first.mean {
            tail(value - min, first.mean - min, first.weight)
        } else if value > last.mean {
            1.0 - tail(max - value, max - last.mean, last.weight)
        } else {
            self.part_between(value)
        }
    }

    /// As [`TDigest::part_below`], for a value between the means of the first node and the last.
    fn part_between(&self, value: f64) -> f64 {
        let (total, mut before) = (self.0.weight as f64, 0.0);
        for (i, pair) in self.0.nodes.windows(2).enumerate() {
            let [node, next] = [pair[0], pair[1]];
            let weight = node.weight as f64;
            if node.mean == value {
                let equal = self.0.nodes[i..].iter().take_while(|node| node.mean == value);
                return (before + equal.map(|node| node.weight as f64).sum::<f64>() / 2.0) / total;
            }
            if node.mean < value && value < next.mean {
                // A single observation is at its node: nothing of it is between the two.
                let (is_single, is_next_single) = (node.weight == 1, next.weight == 1);
                if is_single && is_next_single {
                    return (before + 1.0) / total;
                }
                let [own, others] = [is_single, is_next_single].map(|is| if is { 0.5 } else { 0.0 });
                let between = (weight + next.weight as f64) / 2.0 - own - others;
                let from = before + weight / 2.0 + own;
                return (from + between * (value - node.mean) / (next.mean - node.mean)) / total;
            }
            before += weight;
        }
        1.0 - 0.5 / total
    }

    /// The value below which a part of the observations is, from 0 to 1.
    pub fn quantile(&self, part: f64) -> f64 {
        let [first, .., last] = self.0.nodes[..] else {
            return self.0.nodes.first().map_or(f64::NAN, |node| node.mean);
        };
        let ([min, max], total) = (self.ends(), self.0.weight as f64);
        let index = part * total;
        let [first_half, last_half] = [first, last].map(|node| node.weight as f64 / 2.0);
        if index < 1.0 {
            min
        } else if first.weight > 1 && index < first_half {
            min + (index - 1.0) / (first_half - 1.0) * (first.mean - min)
        } else if index > total - 1.0 {
            max
        } else if last.weight > 1 && total - index <= last_half {
            max - (total - index - 1.0) / (last_half - 1.0) * (max - last.mean)
        } else {
            self.value_between(index).unwrap_or(max)
        }
    }

    /// The value that would have this place among all, if it is between the means of the first node and the last.
    fn value_between(&self, index: f64) -> Option<f64> {
        let mut before = self.0.nodes.first()?.weight as f64 / 2.0;
        for pair in self.0.nodes.windows(2) {
            let [node, next] = [pair[0], pair[1]];
            let step = (node.weight as f64 + next.weight as f64) / 2.0;
            if before + step <= index {
                before += step;
                continue;
            }
            let (from, to) = (index - before, before + step - index);
            if node.weight == 1 && from < 0.5 {
                return Some(node.mean);
            }
            if next.weight == 1 && to <= 0.5 {
                return Some(next.mean);
            }
            let from = from - if node.weight == 1 { 0.5 } else { 0.0 };
            let to = to - if next.weight == 1 { 0.5 } else { 0.0 };
            let value = (node.mean * to + next.mean * from) / (to + from);
            return Some(value.min(next.mean).max(node.mean));
        }
        None
    }

    /// The mean of the observations between two parts, from 0 to 1.
    pub fn trimmed_mean(&self, from: f64, to: f64) -> f64 {
        if let [node] = self.0.nodes[..] {
            return node.mean;
        }
        let total = self.0.weight as f64;
        let (from, to) = ((total * from).floor(), (total * to).ceil());
        let (mut before, mut sum, mut count) = (0.0, 0.0, 0.0);
        for node in &self.0.nodes {
            let weight = node.weight as f64;
            let behind = weight - (from - before).max(0.0).min(weight);
            let inside = (to - before).max(0.0).min(behind);
            before += weight;
            sum += node.mean * inside;
            count += inside;
            if before >= to {
                break;
            }
        }
        sum / count
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn digest(values: impl IntoIterator<Item = f64>) -> TDigest {
        let mut digest = TDigest::with(100, u64::MAX).unwrap();
        digest.add(&values.into_iter().collect::<Vec<_>>()).unwrap();
        digest
    }

    #[test]
    fn quantiles_are_close_and_the_ends_exact() {
        // Each number up to 99,999 once, in an order that jumps.
        let all = digest((0..100_000u64).map(|i| (i * 7919 % 100_000) as f64));
        assert_eq!((all.items(), all.ends()), (100_000, [0.0, 99_999.0]));
        assert!(all.nodes().len() < 100 && all.merges() > 100);
        for part in [0.001, 0.01, 0.1, 0.5, 0.9, 0.99, 0.999] {
            let (value, expected) = (all.quantile(part), part * 100_000.0);
            let error_max = 1000.0 * (part * (1.0 - part)).sqrt() + 10.0;
            assert!((value - expected).abs() < error_max, "{part}: {value}");
            assert!((all.part_below(expected) - part).abs() < 0.01, "{part}");
        }
        assert_eq!([0.0, 1.0].map(|part| all.quantile(part)), [0.0, 99_999.0]);
        assert!((all.trimmed_mean(0.1, 0.9) - 50_000.0).abs() < 100.0);
    }

    /// The digits are RedisBloom's.
    #[test]
    fn answers_are_those_of_redisbloom() {
        let all = digest((0..100_000u64).map(|i| (i * 7919 % 100_000) as f64));
        let answers = [0.001, 0.1, 0.5, 0.999].map(|part| all.quantile(part));
        assert_eq!(answers, [104.71827442506559, 10225.547602790275, 49789.144430425426, 99897.33706293708]);
        assert_eq!((all.nodes().len(), all.merges()), (60, 182));
    }

    #[test]
    fn observations_may_come_one_by_one() {
        let mut digest = digest([]);
        (0..30_000u64).for_each(|i| digest.add(&[(i * 7919 % 30_000) as f64]).unwrap());
        for part in [0.1, 0.5, 0.9] {
            assert!((digest.quantile(part) / 30_000.0 - part).abs() < 0.01, "{part}");
        }
    }

    #[test]
    fn few_observations_are_kept_exactly() {
        let few = digest([3.0, 1.0, 2.0, 5.0, 4.0]);
        assert_eq!([0.0, 0.2, 0.5, 0.9, 1.0].map(|part| few.quantile(part)), [1.0, 2.0, 3.0, 5.0, 5.0]);
        assert_eq!(
            [0.0, 1.0, 3.0, 3.5, 5.0, 6.0].map(|value| few.part_below(value)),
            [0.0, 0.1, 0.5, 0.6, 0.9, 1.0]
        );
        assert_eq!(few.trimmed_mean(0.2, 0.8), 3.0);
    }

    #[test]
    fn one_observation_and_none() {
        let one = digest([5.0]);
        assert_eq!([0.0, 0.5, 1.0].map(|part| one.quantile(part)), [5.0; 3]);
        assert_eq!([4.0, 5.0, 6.0].map(|value| one.part_below(value)), [0.0, 0.5, 1.0]);
        let none = digest([]);
        assert!(
            none.quantile(0.5).is_nan()
                && none.part_below(1.0).is_nan()
                && none.trimmed_mean(0.0, 1.0).is_nan()
        );
    }

    #[test]
    fn digests_are_added() {
        let (mut low, high) = (digest((0..1000).map(f64::from)), digest((1000..2000).map(f64::from)));
        low.add_all(&high).unwrap();
        assert_eq!((low.items(), low.ends()), (2000, [0.0, 1999.0]));
        assert!((low.quantile(0.5) - 1000.0).abs() < 20.0);
        let most =
            TDigest::from_parts(100, [1.0, 1.0], vec![Node { mean: 1.0, weight: i64::MAX }], 0).unwrap();
        assert_eq!(low.add_all(&most), Err(Overflow));
    }

    #[test]
    fn parts_that_do_not_fit_are_refused() {
        let nodes =
            |means: &[f64], weight| means.iter().map(|mean| Node { mean: *mean, weight }).collect::<Vec<_>>();
        let is_taken = |compression, ends, nodes| TDigest::from_parts(compression, ends, nodes, 1).is_some();
        assert!(is_taken(100, [1.0, 2.0], nodes(&[1.0, 2.0], 1)));
        assert!(!is_taken(0, [1.0, 2.0], nodes(&[1.0, 2.0], 1)));
        assert!(!is_taken(u64::MAX, [1.0, 2.0], nodes(&[1.0, 2.0], 1)));
        assert!(!is_taken(100, [1.0, f64::NAN], nodes(&[1.0, 2.0], 1)));
        // Earlier versions wrote such means when their sums overflowed.
        for means in [[2.0, 1.0], [1.0, f64::NAN], [f64::INFINITY, 2.0]] {
            let mended = TDigest::from_parts(100, [1.0, 2.0], nodes(&means, 1), 1).unwrap();
            assert!(mended.nodes().is_sorted_by(|a, b| 1.0 <= a.mean && a.mean <= b.mean && b.mean <= 2.0));
        }
        assert!(!is_taken(100, [1.0, 2.0], nodes(&[1.0, 2.0], 0)));
        assert!(!is_taken(100, [1.0, 2.0], nodes(&[1.0, 2.0], i64::MAX)));
        assert!(!is_taken(1, [1.0, 2.0], nodes(&[1.0; 20], 1)));
    }
}
