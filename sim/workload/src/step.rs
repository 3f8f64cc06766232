//! What a client does next: some commands on its keys, sent plainly, as a transaction or through a script.

use crate::commands::{is_drawn, is_reply_exact};
use crate::grammar::Draw;
use crate::keys::{Keys, TAGS};
use crate::model::Model;
use crate::shapes::{SHAPES, Shape, Sizes};
use crate::state::Parting;
use crate::words::{SOON_MS, WAIT_MS};
use crate::{Command, args_of, command};
use engine::Spec;
use engine::spec::flag;
use gossip::rng::Rng;
use proto::resp::Value;
use sha1::{Digest, Sha1};

/// Runs the commands in ARGV, each behind the number of its words. Its text names no command and no key.
const SCRIPT_BODY: &str = "local replies, at = {}, 1 while at <= #ARGV do local count = tonumber(ARGV[at]) \
    replies[#replies + 1] = redis.pcall(unpack(ARGV, at + 1, at + count)) at = at + count + 1 end return replies";
/// Lua unpacks 8000 values at most.
const SCRIPT_WORDS_MAX: usize = 7000;

/// Commands that load the script and the functions.
pub(crate) fn preparations() -> [Command; 2] {
    let library = format!(
        "#!lua name=workload\nlocal function run(KEYS, ARGV) {SCRIPT_BODY} end\nredis.register_function('run', run)\n\
         redis.register_function{{function_name='read', callback=run, flags={{'no-writes'}}}}"
    );
    let with = |line, text: &str| [command(line), vec![text.into()]].concat();
    [with("SCRIPT LOAD", SCRIPT_BODY), with("FUNCTION LOAD REPLACE", &library)]
}

/// How the commands of a step are sent.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Wrap {
    /// There is one.
    Plain,
    Transaction {
        is_watched: bool,
    },
    /// By this command, which declares so many of the keys.
    Script {
        name: &'static str,
        declared: usize,
    },
}

/// Commands that run together or not at all.
#[derive(Clone, Debug)]
pub struct Step {
    pub commands: Vec<Command>,
    pub specs: Vec<&'static str>,
    pub wrap: Wrap,
    /// The keys that it names, each once.
    pub keys: Vec<Vec<u8>>,
    /// The times of expiry that it names.
    pub(crate) deadlines: Vec<i64>,
    /// For each command, whether its reply must equal the model's.
    pub(crate) is_exact: Vec<bool>,
    /// For each command, whether the order within its reply means nothing.
    pub(crate) is_unordered: Vec<bool>,
    pub(crate) is_blocking: bool,
    /// Chance or the server's clock decides what it changes.
    pub(crate) is_random: bool,
}

impl Step {
    /// What goes to the server. The reply to the last of these says what became of the step.
    pub fn encoded(&self) -> Vec<Command> {
        match self.wrap {
            Wrap::Plain => self.commands.clone(),
            Wrap::Transaction { is_watched } => {
                let watch = is_watched.then(|| vec!["WATCH".into(), self.keys[0].clone()]);
                let queued = self.commands.iter().cloned();
                watch.into_iter().chain([command("MULTI")]).chain(queued).chain([command("EXEC")]).collect()
            }
            Wrap::Script { name, declared } => {
                let script = match name {
                    "FCALL" => "run".into(),
                    "FCALL_RO" => "read".into(),
                    "EVAL" | "EVAL_RO" => SCRIPT_BODY.into(),
                    _ => base16ct::lower::encode_string(&Sha1::digest(SCRIPT_BODY)),
                };
                let mut call = vec![name.into(), script.into(), declared.to_string().into()];
                call.extend_from_slice(&self.keys[..declared]);
                for command in &self.commands {
                    call.push(command.len().to_string().into());
                    call.extend_from_slice(command);
                }
                vec![call]
            }
        }
    }

    /// Runs it on a model, and returns the last reply.
    pub fn run_on(&self, model: &mut Model) -> Value {
        let wrap = match self.wrap {
            // In a transaction no command waits.
            Wrap::Plain if self.is_blocking => Wrap::Transaction { is_watched: false },
            wrap => wrap,
        };
        let reply = Step { wrap, ..self.clone() }.encoded().iter().map(|command| model.run(command)).last();
        match reply.expect("a step has a command") {
            Value::Array(mut only) if wrap != self.wrap => only.remove(0),
            reply => reply,
        }
    }
}

/// A command that waits for a new key, and the writes around it.
pub struct Wait {
    /// What must be there before it waits.
    pub before: Option<Step>,
    pub waiter: Step,
    pub push: Step,
}

/// What a client may send.
#[derive(Clone, Copy, Debug)]
pub struct Freedom {
    /// The keys of one step may be in several slots.
    pub mixes_slots: bool,
    pub leaves_keys_undeclared: bool,
    /// There is no cluster: keys of any slots run together.
    pub is_single_server: bool,
    /// There is one database then, and PFCOUNT does not change a value as it does in the model.
    pub is_in_region: bool,
}

/// Draws the steps of one client.
pub struct Steps {
    rng: Rng,
    keys: Keys,
    sizes: Sizes,
    freedom: Freedom,
    specs: Vec<&'static Spec>,
}

impl Steps {
    pub fn new(seed: u64, client: usize, sizes: Sizes, freedom: Freedom, model: &Model) -> Steps {
        let rng = Rng::new(seed ^ (client as u64 + 1).wrapping_mul(0x9E37_79B9_7F4A_7C15));
        // Writes stand three times in the list.
        let drawn = model.table().specs().iter().filter(|spec| is_drawn(spec));
        let needs_home = |spec: &Spec| spec.is_write() && spec.has(flag::DETACHES);
        let drawn =
            drawn.filter(|spec| !freedom.is_in_region || spec.full_name != "pfcount" && !needs_home(spec));
        let specs = drawn.flat_map(|spec| vec![*spec; if spec.is_write() { 3 } else { 1 }]).collect();
        Steps { rng, keys: Keys::new(seed, client), sizes, freedom, specs }
    }

    fn draw<'a>(&'a mut self, model: &'a mut Model, now_ms: i64, mixed_per_mille: u64) -> Draw<'a> {
        model.set_time(now_ms);
        let Steps { rng, keys, sizes, freedom, .. } = self;
        let tag = (!freedom.mixes_slots || !rng.chance(mixed_per_mille)).then(|| rng.below(TAGS));
        let (named, deadlines) = (Vec::new(), Vec::new());
        Draw {
            rng,
            keys,
            model,
            sizes: *sizes,
            now_ms,
            tag,
            is_waiting: false,
            is_in_region: freedom.is_in_region,
            named,
            deadlines,
        }
    }

    pub fn next(&mut self, model: &mut Model, now_ms: i64) -> Step {
        let count = [1, 1, 1, 1, 2, 3, 6][self.rng.below(7) as usize];
        let any = |_| self.specs[self.rng.below(self.specs.len() as u64) as usize];
        let (specs, freedom): (Vec<_>, _) = ((0..count).map(any).collect(), self.freedom);
        let mut draw = self.draw(model, now_ms, if freedom.is_single_server { 700 } else { 150 });
        let special = match draw.rng.below(100) {
            0..12 => renewal(&mut draw),
            12..18 => Some(new_value(&mut draw, None)),
            18 if freedom.is_single_server && !freedom.is_in_region && draw.rng.chance(100) => {
                return round_trip(&mut draw);
            }
            19 if freedom.is_single_server || draw.tag.is_some() => Some(compaction(&mut draw)),
            _ => None,
        };
        let commands = special.unwrap_or_else(|| drawn(&mut draw, &specs));
        let mut step = step_of(&mut draw, commands);
        step.wrap = wrap_for(&step, &mut draw, freedom);
        step
    }

    pub fn next_wait(&mut self, model: &mut Model, now_ms: i64) -> Wait {
        // What TS.READ answers when its time is up looks like any other reply.
        let waits = |spec: &&Spec| spec.has(flag::BLOCKING) && spec.full_name != "ts.read";
        let blocking: Vec<_> = self.specs.iter().copied().filter(waits).collect();
        let mut draw = self.draw(model, now_ms, 700);
        draw.is_waiting = true;
        let spec = draw.pick(&blocking);
        let wait = draw.command(spec);
        let named = std::mem::take(&mut draw.named);
        let (key, shape) = &named[0];
        // A group waits only at streams that are there.
        let groups = named.iter().map(|(key, _)| command(&format!("XGROUP CREATE {key} g0 0 MKSTREAM")));
        let before = (shape.name == "stream").then(|| groups.collect());
        let push = match shape.name {
            "stream" => vec![command(&format!("XADD {key} 1-1 job 1"))],
            _ => shape.build(key, draw.sizes, draw.rng),
        };
        let mut step = |commands, named: &[_]| {
            draw.named = named.to_vec();
            step_of(&mut draw, commands)
        };
        let before = before.map(|commands| step(commands, &named));
        Wait { before, waiter: step(vec![wait], &named), push: step(push, &named[..1]) }
    }

    /// A wait for a job whose two lists are about to be in different shards.
    pub(crate) fn next_wait_across(&mut self, parting: Parting, model: &mut Model, now_ms: i64) -> Wait {
        let (mut draw, list) = (self.draw(model, now_ms, 0), Shape::named("list"));
        let mut named = [parting.leaving, parting.staying].map(|tag| (draw.keys.unused(tag, list), list));
        draw.rng.shuffle(&mut named);
        let ([(first, _), (second, _)], seconds) = (&named, WAIT_MS / 1000);
        let wait = match draw.rng.chance(500) {
            true => format!("BLMOVE {first} {second} LEFT RIGHT {seconds}"),
            false => format!("BRPOP {first} {second} {seconds}"),
        };
        let mut step = |line: &str, named: &[_]| {
            draw.named = named.to_vec();
            step_of(&mut draw, vec![command(line)])
        };
        Wait {
            before: None,
            waiter: step(&wait, &named),
            push: step(&format!("RPUSH {first} job"), &named[..1]),
        }
    }
}

/// Commands of these rows. Mostly a key that they lack gets a value instead, or they would all meet nothing.
fn drawn(draw: &mut Draw<'_>, specs: &[&'static Spec]) -> Vec<Command> {
    let mut commands = Vec::new();
    for spec in specs {
        commands.push(draw.command(spec));
        // The model may choose otherwise than the server, so nothing may depend on it.
        if is_random(spec) {
            break;
        }
    }
    match draw.named.iter().find(|(key, _)| !draw.model.has(key.as_bytes())).cloned() {
        Some(missing) if draw.rng.chance(750) => new_value(draw, Some(missing)),
        _ => commands,
    }
}

fn is_random(spec: &Spec) -> bool {
    // The drawn queries of graphs differ only in the time that they report.
    spec.is_write() && !spec.has(flag::DETACHES) && spec.command.tips.contains(&"nondeterministic_output")
}

/// Puts a value of any size at a key, some of them with a short life.
fn new_value(draw: &mut Draw<'_>, at: Option<(String, &'static Shape)>) -> Vec<Command> {
    let (key, shape) = at.unwrap_or_else(|| {
        let shape = &SHAPES[draw.rng.below(SHAPES.len() as u64) as usize];
        (draw.key(shape), shape)
    });
    draw.named = vec![(key.clone(), shape)];
    let mut commands = Vec::from_iter(draw.model.has(key.as_bytes()).then(|| command(&format!("DEL {key}"))));
    match shape.name {
        "graph" if draw.is_in_region => commands.push(draw.restored_graph(&key)),
        _ => commands.extend(shape.build(&key, draw.sizes, draw.rng)),
    }
    if draw.rng.chance(200) {
        let ms = draw.lifetime_ms();
        let at = draw.deadline(ms);
        commands.push(command(&match shape.name {
            "hash" => format!("HPEXPIREAT {key} {at} FIELDS 2 m0 tag"),
            _ => format!("PEXPIREAT {key} {at}"),
        }));
    }
    commands
}

/// Two new time series with a rule. No later step uses them: it would change a key that it does not name, which the model cannot doubt.
fn compaction(draw: &mut Draw<'_>) -> Vec<Command> {
    let shape = Shape::named("series");
    let keys = [0, 1, 2].map(|tag| draw.keys.unused(draw.tag.unwrap_or(tag), shape));
    draw.named = keys.iter().map(|key| (key.clone(), shape)).collect();
    let ([source, destination, renamed], aggregator) =
        (&keys, draw.pick(&["avg", "twa", "std.s", "first", "range"]));
    let mut commands = shape.build(source, draw.sizes, draw.rng);
    let rule =
        format!("TS.CREATE {destination},TS.CREATERULE {source} {destination} AGGREGATION {aggregator} 30");
    commands.splice(1..1, rule.split(',').map(command));
    let more = format!(
        "TS.ADD {source} 15 7,TS.DEL {source} 40 95,TS.GET {destination} LATEST,TS.DELETERULE {source} {destination},\
         RENAME {destination} {renamed},TS.ADD {source} 100000 1"
    );
    commands.extend(more.split(',').filter(|_| draw.rng.chance(400)).map(command));
    commands
}

/// Gives more time to the key or field that is about to expire, as the holder of a lock or a session does.
fn renewal(draw: &mut Draw<'_>) -> Option<Vec<Command>> {
    let soon = draw.now_ms + SOON_MS as i64 / 15..draw.now_ms + SOON_MS as i64;
    let deadlines_of = |key: &String| {
        let key = key.clone();
        draw.model.deadlines(key.as_bytes()).into_iter().map(move |(at, field)| (at, key.clone(), field))
    };
    let (_, key, field) =
        draw.keys.all().flat_map(deadlines_of).filter(|(at, ..)| soon.contains(at)).min()?;
    draw.named.push((key.clone(), Shape::named(key.split(':').next()?)));
    let ms = draw.rng.between(SOON_MS / 4, SOON_MS / 2);
    let line = match (&field, draw.rng.chance(100)) {
        (None, true) => format!("PERSIST {key}"),
        (None, false) => format!("PEXPIREAT {key} {}", draw.deadline(ms)),
        (Some(_), true) => format!("HPERSIST {key} FIELDS 1"),
        (Some(_), false) => format!("HPEXPIREAT {key} {} FIELDS 1", draw.deadline(ms)),
    };
    Some(vec![command(&line).into_iter().chain(field).collect()])
}

/// Takes a key to another database, and all others after it, and back.
fn round_trip(draw: &mut Draw<'_>) -> Step {
    let shape = &SHAPES[draw.rng.below(SHAPES.len() as u64) as usize];
    let key = draw.key(shape);
    let lines = format!("MOVE {key} 1,SWAPDB 0 1,MOVE {key} 1,SWAPDB 0 1");
    step_of(draw, lines.split(',').map(command).collect())
}

/// A step of one plain command, or a transaction.
fn step_of(draw: &mut Draw<'_>, commands: Vec<Command>) -> Step {
    let spec_of = |command: &Command| draw.model.table().find(&args_of(command)).ok();
    let specs: Vec<Option<&'static Spec>> = commands.iter().map(spec_of).collect();
    let mut keys: Vec<Vec<u8>> = draw.named.iter().map(|(key, _)| key.clone().into()).collect();
    let first = keys[0].clone();
    keys.sort_by(|a, b| (*a != first, a).cmp(&(*b != first, b)));
    keys.dedup();
    let has_tip = |spec: &Spec| spec.command.tips.contains(&"nondeterministic_output_order");
    Step {
        wrap: if commands.len() == 1 { Wrap::Plain } else { Wrap::Transaction { is_watched: false } },
        commands,
        specs: specs.iter().flatten().map(|spec| spec.full_name.as_str()).collect(),
        keys,
        deadlines: std::mem::take(&mut draw.deadlines),
        is_exact: specs.iter().map(|spec| spec.is_some_and(is_reply_exact)).collect(),
        is_unordered: specs.iter().map(|spec| spec.is_some_and(has_tip)).collect(),
        is_blocking: specs.iter().flatten().any(|spec| spec.has(flag::BLOCKING)),
        is_random: specs.iter().flatten().any(|spec| is_random(spec)),
    }
}

fn wrap_for(step: &Step, draw: &mut Draw<'_>, freedom: Freedom) -> Wrap {
    let fits_a_script = step.commands.iter().all(|command| command.len() < SCRIPT_WORDS_MAX)
        && !step.specs.iter().any(|name| name.starts_with("graph."));
    if step.commands.len() == 1 && draw.rng.chance(750) {
        return Wrap::Plain;
    }
    if !fits_a_script || draw.rng.chance(500) {
        return Wrap::Transaction { is_watched: draw.rng.chance(200) };
    }
    let is_write = |name: &&str| {
        draw.model.table().by_full_name(name.as_bytes()).is_some_and(|spec| !spec.has(flag::READONLY))
    };
    let is_read_only = !step.specs.iter().any(is_write) && !step.specs.contains(&"pfcount");
    let name = draw.pick(if is_read_only {
        &["EVAL_RO", "EVALSHA_RO", "FCALL_RO"]
    } else {
        &["EVAL", "EVALSHA", "FCALL"]
    });
    // In a cluster the declared keys say where a script runs, and the others must be in their slot.
    let may_hide = freedom.leaves_keys_undeclared && (freedom.is_single_server || draw.tag.is_some());
    Wrap::Script { name, declared: if may_hide && draw.rng.chance(500) { 1 } else { step.keys.len() } }
}
