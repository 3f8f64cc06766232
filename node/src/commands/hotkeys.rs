//! HOTKEYS, in the words of Redis 8.6 and in those of Valkey 9.2.
//!
//! Redis counts from HOTKEYS START to HOTKEYS STOP, and HOTKEYS GET has one map with lists. Valkey always counts, and HOTKEYS GET
//! has a map for each key. So GET answers as Redis where somebody has said START, until RESET, and otherwise as Valkey.

use crate::env::Env;
use crate::observe::hot_keys;
use crate::observe::samples::{INTERVAL_MAX, KeyName};
use crate::observe::tracking::{CpuTime, Tracking, Wanted};
use crate::observe::usage_table::Sums;
use crate::worker::host::{Functions, HostCx};
use engine::spec::{Arg, Command, Group, Handler, flag};
use engine::{Error, HostOutcome};
use proto::{Slot, SlotRange};
use std::time::Duration;

type Outcome = Result<HostOutcome, Error>;

const SUB: Command = Command {
    group: Group::Server,
    since: "8.6.0",
    complexity: "O(1)",
    arity: 2,
    flags: flag::ADMIN | flag::NOSCRIPT,
    tips: &["request_policy:special"],
    run: Handler::Host,
    ..Command::BASE
};

const METRICS: Arg = Arg::block(
    "metrics",
    &[Arg::integer("count"), Arg::word("cpu", "CPU").optional(), Arg::word("net", "NET").optional()],
);
const SLOTS: Arg = Arg::block("slots", &[Arg::integer("count"), Arg::integer("slot").multiple()]);

pub static COMMANDS: &[Command] = &[Command {
    name: "hotkeys",
    summary: "Groups the commands about the keys that clients use most.",
    complexity: "Each subcommand has its own.",
    arity: -2,
    flags: 0,
    tips: &[],
    run: Handler::Container,
    subcommands: &[
        Command {
            name: "start",
            summary: "Begins to add up the time and the traffic of each key.",
            arity: -2,
            args: &[
                METRICS.token("METRICS"),
                Arg::integer("k").token("COUNT").optional(),
                Arg::integer("seconds").token("DURATION").optional(),
                Arg::integer("ratio").token("SAMPLE").optional(),
                SLOTS.token("SLOTS").optional(),
            ],
            ..SUB
        },
        Command { name: "stop", summary: "Ends what HOTKEYS START began.", ..SUB },
        Command {
            name: "get",
            summary: "Returns the keys that clients use most: since HOTKEYS START, or in the last minute.",
            complexity: "O(K) where K is the number of keys returned.",
            tips: &["nondeterministic_output", "request_policy:special", "response_policy:special"],
            ..SUB
        },
        Command { name: "reset", summary: "Forgets what is known of the use of keys.", ..SUB },
        Command {
            name: "help",
            summary: "Lists the subcommands, each with its syntax and what it does.",
            since: "8.6.1",
            flags: flag::LOADING | flag::STALE,
            tips: &[],
            ..SUB
        },
    ],
    ..SUB
}];

const SYNTAX: Error = Error::text("ERR syntax error");

/// The arguments of HOTKEYS START, from `at` on.
struct Words<'a, 'b, 'h, E: Env> {
    cx: &'a HostCx<'b, 'h, E>,
    at: usize,
}

impl<E: Env> Words<'_, '_, '_, E> {
    fn is_end(&self) -> bool {
        self.at >= self.cx.args.len()
    }
    fn takes(&mut self, word: &str) -> bool {
        let is_it = self.cx.is_word(self.at, word);
        self.at += usize::from(is_it);
        is_it
    }
    /// The next argument, a number from `min` to `max`.
    fn number(&mut self, min: i64, max: i64, refusal: &'static str) -> Result<i64, Error> {
        if self.is_end() {
            return Err(SYNTAX);
        }
        self.at += 1;
        let number = self.cx.int(self.at - 1).ok().filter(|n| (min..=max).contains(n));
        number.ok_or(Error::text(refusal))
    }

    fn wanted(&mut self) -> Result<Wanted, Error> {
        let (is_by_time, is_by_bytes) = self.metrics()?;
        let mut wanted =
            Wanted { is_by_time, is_by_bytes, count: 10, duration: None, ratio: 1, slots: Vec::new() };
        while !self.is_end() {
            if self.takes("COUNT") {
                wanted.count = self.number(1, 64, "ERR COUNT must be between 1 and 64")? as usize;
            } else if self.takes("DURATION") {
                let s = self.number(1, 1_000_000, "ERR DURATION must be between 1 and 1000000")?;
                wanted.duration = Some(Duration::from_secs(s as u64));
            } else if self.takes("SAMPLE") {
                wanted.ratio =
                    self.number(1, i64::from(i32::MAX), "ERR SAMPLE ratio must be positive")? as u32;
            } else if self.takes("SLOTS") {
                self.slots(&mut wanted.slots)?;
            } else {
                return Err(SYNTAX);
            }
        }
        Ok(wanted)
    }

    /// Redis 8.6: among as many words as are announced it looks for those that it knows.
    fn metrics(&mut self) -> Result<(bool, bool), Error> {
        if !self.takes("METRICS") || self.is_end() {
            return Err(Error::text("ERR METRICS parameter is required"));
        }
        let (mut cpu, mut net) = (false, false);
        for _ in 0..self.number(1, 2, "ERR METRICS count must be > 0 and <= 2")? {
            if self.is_end() {
                return Err(Error::text("ERR METRICS count does not match number of metric types provided"));
            }
            if self.takes("CPU") {
                if std::mem::replace(&mut cpu, true) {
                    return Err(Error::text("ERR METRICS CPU defined more than once!"));
                }
            } else if self.takes("NET") {
                if std::mem::replace(&mut net, true) {
                    return Err(Error::text("ERR METRICS NET defined more than once!"));
                }
            } else {
                self.at += 1;
            }
        }
        match cpu || net {
            true => Ok((cpu, net)),
            false => Err(Error::text("ERR METRICS no valid metrics passed. Supported: CPU|NET")),
        }
    }

    fn slots(&mut self, slots: &mut Vec<Slot>) -> Result<(), Error> {
        const COUNT: &str = "ERR SLOTS count must be between 1 and 16384";
        const INVALID: &str = "ERR Invalid or out of range slot";
        if self.is_end() {
            return Err(SYNTAX);
        }
        let Some(view) = self.cx.host.batch_state.view else {
            return Err(Error::text("ERR SLOTS parameter cannot be used in non-cluster mode"));
        };
        if !slots.is_empty() {
            return Err(Error::text("ERR SLOTS parameter already specified"));
        }
        for _ in 0..self.number(1, Slot::COUNT as i64, COUNT)? {
            if self.is_end() {
                return Err(Error::text("ERR not enough slot numbers provided"));
            }
            let number = self.number(0, Slot::COUNT as i64 - 1, INVALID)?;
            let slot = Slot::new(number as u16).expect("in range");
            if view.owner(slot).is_none_or(|owner| owner.id != view.my_primary()) {
                return Err(Error::err(&format!("slot {number} not handled by this node")));
            }
            if let Err(place) = slots.binary_search(&slot) {
                slots.insert(place, slot);
            } else {
                return Err(Error::text("ERR duplicate slot number"));
            }
        }
        Ok(())
    }
}

fn cpu_time() -> CpuTime {
    let usage = super::info::resource_usage(libc::RUSAGE_SELF);
    let time = |t: libc::timeval| Duration::new(t.tv_sec as u64, t.tv_usec as u32 * 1000);
    CpuTime { user: time(usage.ru_utime), system: time(usage.ru_stime) }
}

fn start<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    let (shared, now) = (cx.shared().clone(), cx.shared().env.now());
    let samples = &shared.observe.samples;
    if samples.lock().tracking.as_ref().is_some_and(|t| t.is_on(now.mono)) {
        return Err(Error::text("ERR hotkey tracking session already in progress"));
    }
    let wanted = Words { cx, at: 2 }.wanted()?;
    samples.set_interval_max(wanted.ratio);
    samples.lock().tracking = Some(Tracking::new(wanted, now, cpu_time()));
    cx.ok()
}

fn stop<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    let (shared, now) = (cx.shared().clone(), cx.shared().env.now().mono);
    let mut state = shared.observe.samples.lock();
    let Some(tracking) = state.tracking.as_mut().filter(|t| t.is_on(now)) else {
        cx.out.null();
        return Ok(HostOutcome::Done);
    };
    tracking.end(now);
    tracking.cpu_spent = Some(cpu_time().since(tracking.cpu_begun));
    shared.observe.samples.set_interval_max(INTERVAL_MAX);
    cx.ok()
}

fn reset<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    let (shared, now) = (cx.shared().clone(), cx.shared().env.now().mono);
    let mut state = shared.observe.samples.lock();
    if state.tracking.as_ref().is_some_and(|t| t.is_on(now)) {
        return Err(Error::text("ERR hotkey tracking session in progress, stop tracking first"));
    }
    state.tracking = None;
    state.forget(now);
    cx.ok()
}

fn get<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    let shows_names = cx.session.may_read_any_key(cx.spec, cx.args);
    let (shared, now) = (cx.shared().clone(), cx.shared().env.now().mono);
    let mut state = shared.observe.samples.lock();
    let Some(tracking) = &mut state.tracking else {
        drop(state);
        return get_as_valkey(cx, shows_names);
    };
    if tracking.ends_by_itself(now) {
        shared.observe.samples.set_interval_max(INTERVAL_MAX);
    }
    if !tracking.is_on(now) && tracking.cpu_spent.is_none() {
        tracking.cpu_spent = Some(cpu_time().since(tracking.cpu_begun));
    }
    let ticks_per_us = shared.counters.ticks_per_us.load(std::sync::atomic::Ordering::Relaxed).max(1);
    Reply { cx, tracking, shows_names, ticks_per_us, now }.write();
    Ok(HostOutcome::Done)
}

/// What stands for a key in a reply.
fn shown(key: Option<&[u8]>, slot: Slot, kind: &str) -> Vec<u8> {
    match key {
        Some(key) => key.to_vec(),
        None if kind.is_empty() => format!("(slot {slot})").into_bytes(),
        None => format!("(slot {slot}, {kind})").into_bytes(),
    }
}

fn get_as_valkey<E: Env>(cx: &mut HostCx<E>, shows_names: bool) -> Outcome {
    let report = hot_keys::report(cx.shared(), shows_names);
    cx.out.array(report.keys.len());
    for key in report.keys {
        cx.out.fields(|f| {
            f.text("key", shown(key.key.as_deref(), key.slot, key.kind));
            f.int("db", key.db.into());
            f.int("qps", key.usage.calls_per_s.round() as i64);
        });
    }
    Ok(HostOutcome::Done)
}

/// The reply of Redis. Its fields depend on what was asked for.
struct Reply<'a, 'b, 'h, E: Env> {
    cx: &'a mut HostCx<'b, 'h, E>,
    tracking: &'a Tracking,
    shows_names: bool,
    ticks_per_us: u64,
    now: proto::Mono,
}

impl<E: Env> Reply<'_, '_, '_, E> {
    fn write(&mut self) {
        let Tracking { wanted, total, selected, begun, .. } = self.tracking;
        let per_us = self.ticks_per_us;
        let us = |sums: Sums| sums.ticks / per_us;
        let sampled = selected.divided(u64::from(wanted.ratio));
        let (is_part, is_sampled) = (!wanted.slots.is_empty(), wanted.ratio > 1);
        let cpu = self.tracking.cpu_spent.unwrap_or_else(|| cpu_time().since(self.tracking.cpu_begun));

        let (tracking, now, shows_names, slots) = (self.tracking, self.now, self.shows_names, self.slots());
        self.cx.out.array(1);
        self.cx.out.fields(|f| {
            f.int("tracking-active", tracking.is_on(now).into());
            f.int("sample-ratio", wanted.ratio.into());
            f.list("selected-slots", slots, |out, range| {
                let ends = [range.first, range.last];
                let ends = if range.first == range.last { &ends[..1] } else { &ends };
                out.array(ends.len());
                ends.iter().for_each(|slot| out.int(slot.index() as i64));
            });
            let mut add =
                |is_there: bool, name: &str, value: u64| is_there.then(|| f.int(name, value as i64));
            add(is_part && is_sampled, "sampled-commands-selected-slots-us", us(sampled));
            add(is_part, "all-commands-selected-slots-us", us(*selected));
            add(true, "all-commands-all-slots-us", us(*total));
            add(is_part && is_sampled, "net-bytes-sampled-commands-selected-slots", sampled.bytes);
            add(is_part, "net-bytes-all-commands-selected-slots", selected.bytes);
            add(true, "net-bytes-all-commands-all-slots", total.bytes);
            add(true, "collection-start-time-unix-ms", begun.wall.0 as u64);
            add(true, "collection-duration-ms", tracking.duration(now).as_millis() as u64);
            add(wanted.is_by_time, "total-cpu-time-user-ms", cpu.user.as_millis() as u64);
            add(wanted.is_by_time, "total-cpu-time-sys-ms", cpu.system.as_millis() as u64);
            add(wanted.is_by_bytes, "total-net-bytes", sampled.bytes);
            if wanted.is_by_time {
                write_keys(f.field("by-cpu-time-us"), tracking.most(us), shows_names);
            }
            if wanted.is_by_bytes {
                write_keys(f.field("by-net-bytes"), tracking.most(|sums| sums.bytes), shows_names);
            }
        });
    }

    /// The slots that were asked for, or all that this node has.
    fn slots(&self) -> Vec<SlotRange> {
        let slots = &self.tracking.wanted.slots;
        match self.cx.host.batch_state.view {
            _ if !slots.is_empty() => SlotRange::compact(slots.iter().copied()),
            Some(view) => view.node(&view.my_primary()).map_or(Vec::new(), |n| n.slots.clone()),
            None => SlotRange::compact((0..Slot::COUNT as u16).filter_map(Slot::new)),
        }
    }
}

fn write_keys(out: &mut proto::resp::Reply, keys: Vec<(&KeyName, u64)>, shows_names: bool) {
    out.array(keys.len() * 2);
    for (key, sum) in keys {
        out.bulk(&shown(shows_names.then_some(&*key.name), key.slot, key.kind));
        out.int(sum as i64);
    }
}

pub fn functions<E: Env>() -> Functions<E> {
    &[
        ("hotkeys|start", start::<E>),
        ("hotkeys|stop", stop::<E>),
        ("hotkeys|get", get::<E>),
        ("hotkeys|reset", reset::<E>),
        ("hotkeys|help", |cx| cx.help()),
    ]
}
