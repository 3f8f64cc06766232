//! The one list of value shapes: every type, and sizes on both sides of every threshold in the server.

use crate::{Command, command};
use engine::spec::Group;
use gossip::rng::Rng;
use storage::{Kind, Scale};

/// Bytes at which the server treats a string, an element or a whole value differently.
const BYTE_THRESHOLDS: [usize; 10] = [
    20,        // compressed in files
    44,        // embstr
    64,        // longest element of a packed collection
    256,       // stored in the key's entry
    4 << 10,   // a slab object, a block of a stream, a packed string while loading
    16 << 10,  // a collection enters a snapshot in pieces; one read from a socket
    64 << 10,  // a shared string, a shared record, freed later, decoded again only after a quarter more
    256 << 10, // a chunk of a snapshot, a reply by reference
    1 << 20,   // a long command, a filter sent in pieces, the largest collection on flash
    4 << 20,   // values read from flash at a time
];
/// The same for numbers of elements.
const COUNT_THRESHOLDS: [usize; 7] = [
    32,   // a hash with long values in one allocation
    62,   // a table segment
    128,  // a packed sorted set
    512,  // a packed hash, a set of integers, fields that expire at once
    1024, // elements replayed in one command
    2048, // arguments of a command that runs on its worker
    4096, // elements that a worker looks at
];
/// Commands that build one value, for types that take one element with each.
const COMMANDS_MAX: usize = 150;

/// A kind of value that commands are drawn for.
pub struct Shape {
    /// Its keys begin with this.
    pub name: &'static str,
    pub kind: Kind,
    /// The commands of these groups are for it.
    pub groups: &'static [Group],
    /// Commands that make a value of a size at a key that does not exist.
    build: fn(&str, Size, &mut Rng) -> Vec<Command>,
}

pub const SHAPES: [Shape; 21] = [
    Shape { name: "string", kind: Kind::Str, groups: &[Group::String, Group::Bitmap], build: string },
    Shape { name: "counter", kind: Kind::Str, groups: &[Group::String], build: counter },
    Shape { name: "hll", kind: Kind::Str, groups: &[Group::HyperLogLog], build: hyperloglog },
    Shape { name: "list", kind: Kind::List, groups: &[Group::List], build: list },
    Shape { name: "set", kind: Kind::Set, groups: &[Group::Set], build: set },
    Shape { name: "hash", kind: Kind::Hash, groups: &[Group::Hash], build: hash },
    Shape { name: "zset", kind: Kind::ZSet, groups: &[Group::SortedSet], build: sorted_set },
    Shape { name: "names", kind: Kind::ZSet, groups: &[], build: names },
    Shape { name: "geo", kind: Kind::ZSet, groups: &[Group::Geo], build: geo },
    Shape { name: "stream", kind: Kind::Stream, groups: &[Group::Stream], build: stream },
    Shape { name: "array", kind: Kind::Array, groups: &[Group::Array], build: array },
    Shape { name: "bloom", kind: Kind::Bloom, groups: &[Group::Bloom], build: bloom },
    Shape { name: "cuckoo", kind: Kind::Cuckoo, groups: &[Group::Cuckoo], build: cuckoo },
    Shape { name: "cms", kind: Kind::CountMin, groups: &[Group::CountMin], build: count_min },
    Shape { name: "topk", kind: Kind::TopK, groups: &[Group::TopK], build: top_k },
    Shape { name: "tdigest", kind: Kind::TDigest, groups: &[Group::TDigest], build: t_digest },
    Shape { name: "json", kind: Kind::Json, groups: &[Group::Json], build: json },
    Shape { name: "vectors", kind: Kind::VectorSet, groups: &[Group::Vector], build: vector_set },
    Shape { name: "suggestions", kind: Kind::Suggestions, groups: &[Group::Search], build: suggestions },
    Shape { name: "series", kind: Kind::Series, groups: &[Group::Series], build: series },
    Shape { name: "graph", kind: Kind::PropertyGraph, groups: &[Group::Graph], build: crate::graphs::build },
];

impl Shape {
    pub(crate) fn named(name: &str) -> &'static Shape {
        SHAPES.iter().find(|shape| shape.name == name).expect("a shape of the list")
    }
    pub(crate) fn build(&self, key: &str, sizes: Sizes, rng: &mut Rng) -> Vec<Command> {
        (self.build)(key, sizes.value(rng), rng)
    }
}

/// Draws sizes around the thresholds of a server.
#[derive(Clone, Copy, Debug)]
pub struct Sizes {
    pub scale: Scale,
    pub bytes_max: usize,
}

impl Sizes {
    /// Just below a threshold, at it, just above, or within a factor of two. Each threshold is drawn less often than the one before.
    fn around(self, thresholds: &[usize], max: usize, rng: &mut Rng) -> usize {
        let mut place = 0;
        while rng.chance(720) && thresholds.get(place + 1).is_some_and(|next| self.scale.of(*next) <= max) {
            place += 1;
        }
        let threshold = thresholds[place];
        let at = if threshold > max || rng.chance(500) { self.scale.of(threshold) } else { threshold } as u64;
        let size = if rng.chance(500) { rng.between(at - 1, at + 1) } else { rng.between(at / 2, at * 2) };
        size.max(1) as usize
    }
    pub(crate) fn bytes(self, rng: &mut Rng) -> usize {
        self.around(&BYTE_THRESHOLDS, self.bytes_max, rng)
    }
    pub(crate) fn count(self, rng: &mut Rng) -> usize {
        self.around(&COUNT_THRESHOLDS, self.bytes_max / 16, rng)
    }
    fn value(self, rng: &mut Rng) -> Size {
        match rng.below(4) {
            0 => Size { count: rng.between(1, 8) as usize, each: self.bytes(rng) / 4 },
            1 => Size { count: self.count(rng), each: 0 },
            _ => {
                let each = self.around(&BYTE_THRESHOLDS[..4], usize::MAX, rng).max(16);
                Size { count: self.bytes(rng).div_ceil(each), each }
            }
        }
    }
}

/// So many elements of so many bytes.
#[derive(Clone, Copy)]
pub(crate) struct Size {
    pub count: usize,
    each: usize,
}

impl Size {
    pub fn bytes(self) -> usize {
        self.count * self.each.max(8)
    }
}

/// Letters that compress well, or not at all.
pub(crate) fn letters(len: usize, rng: &mut Rng) -> String {
    const ALPHABET: &[u8; 62] = b"abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789";
    let period = if rng.chance(300) { 7 } else { len };
    let part: Vec<char> = (0..period).map(|_| ALPHABET[rng.below(62) as usize] as char).collect();
    part.iter().cycle().take(len).collect()
}

/// The first elements have the short names that drawn commands use.
fn element(number: usize, size: Size, rng: &mut Rng) -> String {
    let name = format!("m{number}");
    let rest = if number < 4 && size.count > 4 { 0 } else { size.each.saturating_sub(name.len()) };
    name + &letters(rest, rng)
}

/// One command that ends with some words for each element.
fn with_each(head: String, size: Size, mut words: impl FnMut(usize) -> String) -> Command {
    let mut all = command(&head);
    (0..size.count).for_each(|number| all.extend(command(&words(number))));
    all
}

/// Four numbers.
pub(crate) fn vector(rng: &mut Rng) -> [f32; 4] {
    [(); 4].map(|()| rng.between(1, 1000) as f32 / 8.0)
}

pub(crate) fn vector_bytes(rng: &mut Rng) -> Vec<u8> {
    vector(rng).iter().flat_map(|number| number.to_le_bytes()).collect()
}

fn string(key: &str, size: Size, rng: &mut Rng) -> Vec<Command> {
    vec![command(&format!("SET {key} {}", letters(size.bytes(), rng)))]
}

fn counter(key: &str, _: Size, rng: &mut Rng) -> Vec<Command> {
    vec![command(&format!("SET {key} {}", rng.draw() >> rng.between(2, 63)))]
}

fn hyperloglog(key: &str, size: Size, _: &mut Rng) -> Vec<Command> {
    vec![with_each(format!("PFADD {key}"), size, |number| format!("m{number}"))]
}

fn list(key: &str, size: Size, rng: &mut Rng) -> Vec<Command> {
    vec![with_each(format!("RPUSH {key}"), size, |number| element(number, size, rng))]
}

fn set(key: &str, size: Size, rng: &mut Rng) -> Vec<Command> {
    let is_of_integers = rng.chance(300);
    let member =
        |number: usize| if is_of_integers { (number * 77).to_string() } else { element(number, size, rng) };
    vec![with_each(format!("SADD {key}"), size, member)]
}

/// With the fields that the indexes are about.
fn hash(key: &str, size: Size, rng: &mut Rng) -> Vec<Command> {
    let head = format!("HSET {key} n {} tag t{}", rng.below(100), rng.below(3));
    let mut set = with_each(head, size, |number| format!("m{number} {}", element(number, size, rng)));
    set.extend([b"v".to_vec(), vector_bytes(rng)]);
    vec![set]
}

fn sorted_set(key: &str, size: Size, rng: &mut Rng) -> Vec<Command> {
    let step = [0.0, 1.0, 0.3][rng.below(3) as usize];
    with_scores(key, size, step, rng)
}

/// For ranges by name, which mean nothing unless all scores are equal.
fn names(key: &str, size: Size, rng: &mut Rng) -> Vec<Command> {
    with_scores(key, size, 0.0, rng)
}

fn with_scores(key: &str, size: Size, step: f64, rng: &mut Rng) -> Vec<Command> {
    let member = |number: usize| format!("{} {}", number as f64 * step, element(number, size, rng));
    vec![with_each(format!("ZADD {key}"), size, member)]
}

fn geo(key: &str, size: Size, rng: &mut Rng) -> Vec<Command> {
    let place = |number| format!("13.{} 52.{} m{number}", rng.draw() >> 40, rng.draw() >> 40);
    vec![with_each(format!("GEOADD {key}"), size, place)]
}

/// With a group that has pending entries.
fn stream(key: &str, size: Size, rng: &mut Rng) -> Vec<Command> {
    let count = size.count.min(COMMANDS_MAX);
    let add = |number| format!("XADD {key} {number}-1 f {}", letters((size.bytes() / count).max(1), rng));
    let group =
        [format!("XGROUP CREATE {key} g0 0"), format!("XREADGROUP GROUP g0 c0 COUNT 4 STREAMS {key} >")];
    (1..=count).map(add).chain(group).map(|line| command(&line)).collect()
}

fn array(key: &str, size: Size, rng: &mut Rng) -> Vec<Command> {
    let gap = [1, 3, 100_000][rng.below(3) as usize];
    vec![with_each(format!("ARMSET {key}"), size, |number| {
        format!("{} {}", number * gap, element(number, size, rng))
    })]
}

/// A sketch is as large as its parameters say, and gets some items.
fn sketch(create: String, add: String, size: Size, words: impl FnMut(usize) -> String) -> Vec<Command> {
    vec![command(&create), with_each(add, Size { count: size.count.min(COMMANDS_MAX), ..size }, words)]
}

fn bloom(key: &str, size: Size, _: &mut Rng) -> Vec<Command> {
    let create = format!("BF.RESERVE {key} 0.01 {}", size.bytes());
    sketch(create, format!("BF.MADD {key}"), size, |number| format!("m{number}"))
}

fn cuckoo(key: &str, size: Size, _: &mut Rng) -> Vec<Command> {
    let create = format!("CF.RESERVE {key} {}", size.bytes());
    sketch(create, format!("CF.INSERT {key} ITEMS"), size, |number| format!("m{number}"))
}

fn count_min(key: &str, size: Size, rng: &mut Rng) -> Vec<Command> {
    // Only sketches of one width can be merged.
    let create = format!("CMS.INITBYDIM {key} {} 2", if rng.chance(600) { 20 } else { size.bytes() / 8 });
    sketch(create, format!("CMS.INCRBY {key}"), size, |number| format!("m{number} {number}"))
}

fn top_k(key: &str, size: Size, _: &mut Rng) -> Vec<Command> {
    let create = format!("TOPK.RESERVE {key} 5 {} 2 0.9", size.bytes().div_ceil(16));
    sketch(create, format!("TOPK.ADD {key}"), size, |number| format!("m{}", number % 20))
}

fn t_digest(key: &str, size: Size, rng: &mut Rng) -> Vec<Command> {
    let create = command(&format!("TDIGEST.CREATE {key} COMPRESSION {}", size.count.clamp(10, 1000)));
    vec![create, with_each(format!("TDIGEST.ADD {key}"), size, |_| format!("{}.5", rng.below(10_000)))]
}

fn series(key: &str, size: Size, rng: &mut Rng) -> Vec<Command> {
    let create = format!(
        "TS.CREATE {key} DUPLICATE_POLICY SUM LABELS m0 m{} text {}",
        rng.below(3),
        letters(size.each + 1, rng)
    );
    vec![
        command(&create),
        with_each("TS.MADD".into(), size, |number| format!("{key} {} {}.25", 10 * number, rng.below(100))),
    ]
}

fn json(key: &str, size: Size, rng: &mut Rng) -> Vec<Command> {
    let items: Vec<String> =
        (0..size.count).map(|number| format!("\"{}\"", element(number, size, rng))).collect();
    let (number, items) = (rng.below(100), items.join(","));
    vec![command(&format!(
        r#"JSON.SET {key} $ {{"n":{number},"s":"text","b":true,"a":[{items}],"o":{{"n":0.5}}}}"#
    ))]
}

fn vector_set(key: &str, size: Size, rng: &mut Rng) -> Vec<Command> {
    let (count, quantization) =
        (size.count.min(COMMANDS_MAX), ["Q8", "Q8", "NOQUANT", "BIN"][rng.below(4) as usize]);
    let add = |number| {
        let ([a, b, c, d], text) = (vector(rng), letters(size.bytes() / count, rng));
        command(&format!(
            r#"VADD {key} VALUES 4 {a} {b} {c} {d} m{number} {quantization} SETATTR {{"s":"{text}"}}"#
        ))
    };
    (0..count).map(add).collect()
}

fn suggestions(key: &str, size: Size, rng: &mut Rng) -> Vec<Command> {
    let count = size.count.min(COMMANDS_MAX);
    let add = |number| {
        let payload = letters((size.bytes() / count).max(1), rng);
        command(&format!("FT.SUGADD {key} m{number} {} PAYLOAD {payload}", number + 1))
    };
    (0..count).map(add).collect()
}
