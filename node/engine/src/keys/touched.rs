//! Which keys a command touches, compared with those that its key specs name. Users' rights, locks and tracking go by the
//! key specs, so a key that only the command finds is one that was not checked.

use crate::Rng;
use crate::spec::table::Spec;
use crate::spec::{Arg, ArgKind, Handler, flag, key};
use crate::testing::Runner;
use std::cell::RefCell;
use std::collections::BTreeSet;

#[derive(Default)]
struct Noted {
    touched: BTreeSet<Vec<u8>>,
    /// Keys that patterns of SORT make: who may not read every key may give it no pattern.
    allowed: BTreeSet<Vec<u8>>,
    changed: BTreeSet<Vec<u8>>,
}

thread_local! {
    static NOTED: RefCell<Noted> = RefCell::default();
}

/// A command looks for this key.
pub fn note(key: &[u8]) {
    NOTED.with_borrow_mut(|noted| noted.touched.insert(key.to_vec()));
}
/// A command says that it has changed this key.
pub fn note_change(key: &[u8]) {
    NOTED.with_borrow_mut(|noted| noted.changed.insert(key.to_vec()));
}
/// A command says that it needs a key which its arguments do not name.
pub fn allow(key: &[u8]) {
    NOTED.with_borrow_mut(|noted| noted.allowed.insert(key.to_vec()));
}

/// Words that are an option in one place, and a key, an operand or a number in another.
pub(crate) struct Words {
    pub rng: Rng,
    pub options: Vec<&'static str>,
}

impl Words {
    fn below(&mut self, n: usize) -> usize {
        (self.rng.next_u64() >> 8) as usize % n
    }
    pub fn one_in(&mut self, n: usize) -> bool {
        self.below(n) == 0
    }

    fn key(&mut self) -> String {
        const KEYS: [&str; 8] = ["string", "list", "set", "zset", "hash", "stream", "1", "none"];
        match self.options.is_empty() || self.one_in(2) {
            true => KEYS[self.below(KEYS.len())].into(),
            false => {
                let place = self.below(self.options.len());
                self.options[place].into()
            }
        }
    }

    fn value(&mut self, kind: ArgKind) -> String {
        match kind {
            ArgKind::Key => self.key(),
            ArgKind::Double => ["1", "2", "0", "0.5"][self.below(4)].into(),
            ArgKind::Integer | ArgKind::UnixTime => ["1", "2", "0"][self.below(3)].into(),
            _ if self.one_in(3) => self.key(),
            _ if self.one_in(2) => ["1", "0"][self.below(2)].into(),
            _ if self.one_in(2) => ["-", "+"][self.below(2)].into(),
            _ => ["m", "0-1", "km", "1-0", "*", "LEFT", "$"][self.below(7)].into(),
        }
    }

    /// The words of one argument, as its declaration describes them.
    fn write(&mut self, arg: &Arg, out: &mut Vec<String>) {
        if arg.is_optional && self.one_in(2) {
            return;
        }
        for n in 0..if arg.is_multiple { 1 + self.below(2) } else { 1 } {
            if n == 0 || arg.is_multiple_token {
                out.extend(arg.token.map(String::from));
            }
            match arg.kind {
                ArgKind::PureToken => {}
                ArgKind::OneOf => {
                    let child = self.below(arg.children.len());
                    self.write(&arg.children[child], out);
                }
                ArgKind::Block => arg.children.iter().for_each(|child| self.write(child, out)),
                kind => out.push(self.value(kind)),
            }
        }
    }

    /// A command that is often right, and now and then has an option too many, in another place or twice.
    pub fn command(&mut self, spec: &Spec) -> Vec<String> {
        let mut line: Vec<String> = spec.full_name.split('|').map(String::from).collect();
        let names = line.len();
        spec.command.args.iter().for_each(|arg| self.write(arg, &mut line));
        for _ in 0..self.below(3) {
            let place = names + self.below(line.len() + 1 - names);
            match self.below(3) {
                0 => line.insert(place, self.key()),
                1 if place < line.len() => {
                    line.remove(place);
                }
                _ => {
                    let again: Vec<String> = line[place..].to_vec();
                    line.extend(again);
                }
            }
        }
        line
    }
}

pub(crate) fn tokens(args: &[Arg], out: &mut Vec<&'static str>) {
    for arg in args {
        out.extend(arg.token.filter(|token| !token.contains('"')));
        tokens(arg.children, out);
    }
}

/// Keys of the types that [`filled`] leaves out. A line gets one in the place of its first key half of the time.
pub(crate) const OTHER_TYPES: &[(&str, &str)] = &[
    ("json", r#"JSON.SET own $ '{"m":[1,2],"km":"a","1":{"b":true},"0":1}'"#),
    ("bf", "BF.ADD own 1"),
    ("cf", "CF.ADD own 1"),
    ("cms", "CMS.INITBYDIM own 10 2"),
    ("topk", "TOPK.RESERVE own 2"),
    ("tdigest", "TDIGEST.CREATE own"),
    ("ts.", "TS.ADD own 1 1 DUPLICATE_POLICY SUM LABELS m 1; TS.ADD own 2 5"),
    ("ft.sug", "FT.SUGADD own m 1"),
    ("v", "VADD own VALUES 2 1 2 m"),
    ("ar", "ARSET own 0 1 2 m"),
    ("pf", "PFADD own 1 2"),
    (
        "x",
        "XADD own 1-* 1 1; XADD own 2-* m 1; XGROUP CREATE own m 0; XREADGROUP GROUP m m COUNT 1 STREAMS own >",
    ),
    ("h", "HSET own 1 1 m 2 0 x; HPEXPIRE own 5000 FIELDS 1 m"),
];

/// A server with a key of each type; the options of a command are keys as well.
pub(crate) fn filled(mut runner: Runner, options: &[&str], rng: &mut Rng) -> Runner {
    let fill = |runner: &mut Runner, key: &str, kind: usize| {
        runner.run(&match kind {
            0 => format!("SET {key} 1"),
            1 => format!("RPUSH {key} 1 2 3"),
            2 => format!("SADD {key} 1 2 3"),
            3 => format!("GEOADD {key} 1 1 1 1 1 m 2 2 2"),
            4 => format!("HSET {key} 1 1 m 2"),
            _ => format!("XADD {key} 1-0 1 1"),
        });
    };
    for (kind, key) in ["string", "list", "set", "zset", "hash", "stream"].into_iter().enumerate() {
        fill(&mut runner, key, kind);
    }
    options.iter().for_each(|key| fill(&mut runner, key, (rng.next_u64() >> 8) as usize % 6));
    runner
}

/// Search commands come to their keys only if their index exists. "0" and "1" are the names that are drawn most often.
fn runner_for(spec: &Spec) -> Runner {
    let mut runner = Runner::default();
    if spec.full_name.starts_with("ft.") {
        runner.run("FT.CREATE 0 SCHEMA m TEXT");
        runner.run("FT.CREATE 1 SCHEMA m TEXT");
    }
    runner
}

const WRITES: u16 = key::INSERT | key::UPDATE | key::DELETE;

/// Redis asks only for the right to read: a HyperLogLog may be stored in another form, and a reader moves its group.
fn needs_only_reading(spec: &Spec) -> bool {
    ["pfcount", "pfdebug", "xreadgroup"].contains(&spec.command.name)
}

/// Also for the types that no drawn line finds at its keys.
#[test]
fn a_key_that_is_declared_as_changed_needs_the_right_to_write() {
    for spec in Runner::default().engine.table.specs().iter().filter(|spec| !needs_only_reading(spec)) {
        let flags = || spec.command.keys.iter().map(|key| key.flags);
        let is_right = flags().all(|flags| flags & (key::RW | key::OW | key::RM) == 0 || flags & WRITES != 0);
        let writes_one =
            flags().any(|flags| flags & WRITES != 0) || flags().all(|flags| flags & key::NOT_KEY != 0);
        assert!(is_right && (writes_one || !spec.is_write()), "{}", spec.full_name);
    }
}

#[test]
fn commands_touch_the_keys_that_their_key_specs_name_and_no_others() {
    const SEED: u64 = 7;
    const LINES: usize = 400;
    let mut never = Vec::new();
    let table = Runner::default().engine.table;
    for spec in table.specs().iter().filter(|spec| matches!(spec.command.run, Handler::Keys(_))) {
        let mut options = Vec::new();
        tokens(spec.command.args, &mut options);
        let mut words = Words { rng: Rng::new(SEED + spec.id as u64), options };
        let mut runner = filled(runner_for(spec), &words.options, &mut words.rng);
        let is_without = spec.command.keys.iter().all(|spec| spec.flags & key::NOT_KEY != 0);
        let mut has_touched_all = is_without;
        // Without keys there is one thing to see: that it touches none.
        for _ in 0..if is_without { 1 } else { LINES } {
            let line = words.command(spec);
            let args: Vec<&[u8]> = line.iter().map(|word| word.as_bytes()).collect();
            if !spec.is_arity(args.len()) {
                continue;
            }
            NOTED.take();
            let (outcome, _) = runner.answer(&args);
            let noted = NOTED.take();
            let places = spec.key_positions(&args).unwrap_or_default();
            let named: BTreeSet<Vec<u8>> = places.iter().map(|place| args[*place].to_vec()).collect();
            let other =
                noted.touched.iter().find(|key| !named.contains(*key) && !noted.allowed.contains(*key));
            let is_free = spec.has(flag::WHOLE_DB | flag::EXCLUSIVE) && spec.command.keys.is_empty();
            assert!(is_free || other.is_none(), "{line:?} touches {other:?}, its key specs name {named:?}");
            let places = spec.keys_with_flags(&args).unwrap_or_default();
            let is_written = |key: &Vec<u8>| {
                places.iter().any(|(place, flags)| args[*place] == key && flags & WRITES != 0)
            };
            let only_read = noted.changed.iter().find(|key| named.contains(*key) && !is_written(key));
            assert!(
                only_read.is_none() || needs_only_reading(spec),
                "{line:?} changes {only_read:?} without the right to write it"
            );
            has_touched_all |= !named.is_empty() && named.is_subset(&noted.touched);
            if !matches!(outcome, crate::Outcome::Done) || words.one_in(100) {
                // Who waits would be served by a later command.
                runner = filled(runner_for(spec), &words.options, &mut words.rng);
            }
        }
        if !has_touched_all {
            never.push(spec.full_name.as_str());
        }
    }
    assert!(never.is_empty(), "no line made these touch all their keys: {never:?}");
}
