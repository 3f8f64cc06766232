//! Values for the arguments of drawn commands, by their names. They fit the values of [`crate::shapes`], so most commands have an
//! effect. An argument whose name is not known here gets a small number or the name of an element.

use crate::grammar::{Draw, Line};
use crate::shapes::{letters, vector, vector_bytes};
use crate::{Command, command};
use engine::spec::{Arg, ArgKind, Group};
use proto::resp::Value;

/// Keys and fields expire within so many ms, or not during the run.
pub(crate) const SOON_MS: u64 = 3000;
const LATE_MS: u64 = 100_000_000;
/// How long a command waits that is to be served, in ms.
pub(crate) const WAIT_MS: u64 = 3000;

impl Draw<'_> {
    pub(crate) fn words(&mut self, line: &Line, arg: &Arg) -> Command {
        let before = line.words.last().map(Vec::as_slice).unwrap_or_default();
        let name = line.spec.full_name.as_str();
        let text = match (arg.name, before) {
            ("vector" | "vector_or_element", b"FP32") => return vec![vector_bytes(self.rng)],
            ("vector" | "vector_or_element", b"VALUES") => {
                format!("4 {}", vector(self.rng).map(|number| number.to_string()).join(" "))
            }
            ("serialized-value", _) => {
                return vec![self.other_value(line, "DUMP", None).pop().unwrap_or_default()];
            }
            ("iterator", _) if name.ends_with("loadchunk") => {
                let header = self.other_value(line, &name.replace("loadchunk", "scandump"), Some("0"));
                return if header.is_empty() { command("1 none") } else { header };
            }
            _ if let Some(word) = self.series_word(line, arg.name) => word,
            ("data", _) => return Vec::new(),
            _ => self.time(line, arg).unwrap_or_else(|| match arg.kind {
                ArgKind::Integer => self.integer(line, arg.name),
                ArgKind::Double => self.double(arg.name),
                ArgKind::Pattern => self.pick(&["m1*", "*", "m[0-3]"]).into(),
                _ => self.string(line, arg.name),
            }),
        };
        command(&text)
    }

    /// What a command says of another key of the line's shape, as words.
    fn other_value(&mut self, line: &Line, name: &str, more: Option<&str>) -> Command {
        fn words(value: Value) -> Command {
            match value {
                Value::Array(values) => values.into_iter().flat_map(words).collect(),
                Value::Int(number) => vec![number.to_string().into()],
                Value::Bulk(bytes) => vec![bytes],
                _ => Vec::new(),
            }
        }
        let is_fit = |key: &&String| key.starts_with(line.shape.name) && self.model.has(key.as_bytes());
        let Some(key) = self.keys.all().find(is_fit) else { return Vec::new() };
        words(self.model.run(&[name, key].into_iter().chain(more).map(Vec::from).collect()))
    }

    /// A time of expiry in ms from now: soon, or after the run.
    pub(crate) fn lifetime_ms(&mut self) -> u64 {
        match self.rng.chance(400) {
            true => self.rng.between(SOON_MS / 6, SOON_MS),
            false => self.rng.between(LATE_MS, 2 * LATE_MS),
        }
    }

    /// A time of expiry so many ms from now.
    pub(crate) fn deadline(&mut self, ms: u64) -> i64 {
        self.deadlines.push(self.now_ms + ms as i64);
        self.now_ms + ms as i64
    }

    fn time(&mut self, line: &Line, arg: &Arg) -> Option<String> {
        let wait_ms = if self.is_waiting { WAIT_MS } else { 20 };
        let number = match arg.name {
            "timeout" => return Some((wait_ms as f64 / 1000.0).to_string()),
            "milliseconds" if arg.token == Some("BLOCK") => wait_ms as i64,
            // How long an entry has been pending differs between two clocks.
            "min-idle-time" => self.pick(&[0, 0, LATE_MS as i64]),
            "unix-time-milliseconds" if line.spec.command.group == Group::Stream => self.now_ms - 5000,
            "seconds" => self.lifetime_ms().div_ceil(1000) as i64,
            "milliseconds" => self.lifetime_ms() as i64,
            "ttl" => self.pick(&[0, 0, LATE_MS as i64]),
            "unix-time-milliseconds" => {
                let ms = self.lifetime_ms();
                self.deadline(ms)
            }
            "unix-time-seconds" => {
                let at_s = (self.now_ms + self.lifetime_ms() as i64) / 1000;
                self.deadlines.push(at_s * 1000);
                at_s
            }
            "idmp-duration" => 86_400,
            _ => return None,
        };
        Some(number.to_string())
    }

    fn integer(&mut self, line: &Line, name: &str) -> String {
        let is_signed = line.spec.command.group != Group::Array;
        let number = match name {
            "start" | "index" => self.pick(&[0, 0, 1, 3, 70, if is_signed { -2 } else { 2 }]),
            "end" | "stop" => self.pick(&[2, 5, 700, if is_signed { -1 } else { 99 }]),
            "offset" => self.pick(&[0, 0, 1, 9, 300, 5000]),
            "count" | "size" => self.pick(&[1, 2, 3, 5, 40, 600]),
            "bit" | "value" => self.rng.below(2) as i64,
            "cursor" | "iterator" => 0,
            "capacity" | "width" | "compression" | "maxsize" | "entries_added" => self.pick(&[20, 200, 3000]),
            "numlinks" => 16,
            _ => self.rng.between(1, 4) as i64,
        };
        number.to_string()
    }

    fn double(&mut self, name: &str) -> String {
        match name {
            "longitude" => format!("13.{}", self.rng.draw() >> 40),
            "latitude" => format!("52.{}", self.rng.draw() >> 40),
            "radius" | "width" | "height" => self.pick(&["30", "200", "30000"]).into(),
            "min" => self.pick(&["-inf", "0", "(2"]).into(),
            "max" => self.pick(&["+inf", "3", "(40"]).into(),
            "score" | "increment" | "value" | "float" => format!("{}", self.rng.below(4000) as f64 / 40.0),
            "high_cut_quantile" | "decay" => "0.9".into(),
            _ => self.pick(&["0.01", "0.1", "0.5"]).into(),
        }
    }

    fn string(&mut self, line: &Line, name: &str) -> String {
        let (group, command) = (line.spec.command.group, line.spec.full_name.as_str());
        let among: &[&str] = match (group, name) {
            (Group::Json, "path") => {
                &["$", "$.n", "$.s", "$.b", "$.a", "$.a", "$.o", "$..n", "$.a[0]", ".a", "$.x"]
            }
            (Group::Json, _) if command.starts_with("json.num") => &["1", "2", "0.5"],
            (Group::Json, "value") => &["7", r#""more""#, r#""m1""#, "[1,2.5]", r#"{"n":3,"s":null}"#],
            (Group::Vector, "json" | "attributes") => &[r#"{"n":1}"#, r#"{"n":2,"s":"text"}"#],
            (Group::Vector, "expression") => &[".n>1"],
            (Group::Stream, _) => return self.stream_word(command, name),
            (Group::Array, "start") => &["0", "-"],
            (Group::Array, "end") => &["700", "+"],
            (Group::Vector, "start") => &["-", "[m1"],
            (Group::Vector, "end") => &["+", "(m5"],
            (Group::SortedSet, "min") if command.contains("lex") => &["-", "[m1"],
            (Group::SortedSet, "max") if command.contains("lex") => &["+", "(m3"],
            (Group::SortedSet, "min" | "start") => &["0", "0", "1", "-"],
            (Group::SortedSet, "max" | "stop") => &["-1", "2", "300", "+"],
            (Group::Hash, "field") if self.rng.chance(300) => &["n", "tag"],
            (_, "encoding") => &["u8", "i5", "i64"],
            (_, "lowerbound") => &["0"],
            (_, "upperbound") => &["1000000"],
            (_, "subcommand") => &["TODENSE", "ENCODING"],
            (_, "ifdeq-digest" | "ifdne-digest") => &["0123456789abcdef"],
            (_, "value") if line.shape.name == "counter" || self.rng.chance(250) => &["1", "42", "-7"],
            (_, "value" | "element" | "member") if line.repeats <= 3 && self.rng.chance(250) => {
                return letters(self.sizes.bytes(self.rng), self.rng);
            }
            _ => return format!("m{}", self.rng.below(6 + 2 * line.repeats as u64)),
        };
        self.pick(among).into()
    }

    fn series_word(&mut self, line: &Line, name: &str) -> Option<String> {
        let number = match (line.spec.command.group == Group::Series).then_some(name)? {
            "timestamp" | "from-timestamp" | "to-timestamp" => {
                let steps = self.pick(&[8, 80, 2000]);
                5 * self.rng.below(steps)
            }
            "retention" => self.pick(&[0, 100, 5000]),
            "size" => self.pick(&[48, 4096]),
            "bucket-duration" | "max-time-diff" => self.pick(&[20, 700]),
            "milliseconds" => 20,
            _ => return None,
        };
        Some(number.to_string())
    }

    fn stream_word(&mut self, command: &str, name: &str) -> String {
        match (command, name) {
            ("xadd", "id") | ("xsetid", "last-id") => format!("{}-{}", self.now_ms, self.rng.below(1000)),
            ("xreadgroup", "id") if self.is_waiting || self.rng.chance(700) => ">".into(),
            ("xread", "id") if self.is_waiting => "0".into(),
            (_, "group" | "groupname") if self.is_waiting => "g0".into(),
            (_, "group" | "groupname") => self.pick(&["g0", "g0", "g0", "g1"]).into(),
            (_, "consumer" | "consumername") => self.pick(&["c0", "c1"]).into(),
            (_, "start") => "-".into(),
            (_, "end") => "+".into(),
            (_, "threshold") => self.pick(&["2", "20", "100"]).into(),
            (_, "id" | "stream-id" | "max_deleted_entry_id") => format!("{}-1", self.rng.between(1, 6)),
            _ => format!("m{}", self.rng.below(4)),
        }
    }
}
