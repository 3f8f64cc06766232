//! How far a script may go beyond the keys that it declares, known before it runs.
//!
//! [`flow`] finds the arguments of each `redis.call` in the script's bytecode, once for each script. The command table says which
//! of them are keys. Where a command's name is an argument of the script, it is looked up for each call.
//!
//! Invariant: no run goes further than its [`Plan`] says. What cannot be proved counts as the worst.

mod bytecode;
mod flow;
#[cfg(test)]
mod tests;
mod value;

use crate::spec::{Begin, Find, Group, Handler, KeySpec, flag};
use crate::{Args, Spec, Table};
use flow::Flow;
use std::collections::BTreeMap;
use value::{Atom, List, Value};

/// What a script may use.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(super) enum Reach {
    /// The keys that it declares.
    #[default]
    Declared,
    /// Any keys that its commands name.
    AnyKey,
    /// Commands that need the exclusive global lock, too.
    Everything,
}

/// What a run may do.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Bounds {
    pub reach: Reach,
    /// It may change something or send a message, after which it cannot begin again.
    pub may_act: bool,
    /// It may use the other ends of a time series' rules.
    pub is_linked: bool,
}

impl Bounds {
    const NONE: Bounds = Bounds { reach: Reach::Everything, may_act: true, is_linked: true };

    fn join(self, other: Bounds) -> Bounds {
        Bounds {
            reach: self.reach.max(other.reach),
            may_act: self.may_act || other.may_act,
            is_linked: self.is_linked || other.is_linked,
        }
    }
}

/// What is known of a script or a function.
#[derive(Debug, Default)]
pub(super) struct Plan {
    /// Of the commands that are the same for all arguments.
    fixed: Bounds,
    /// The others.
    open: Vec<Call>,
}

/// A command that a script may call.
#[derive(PartialEq, Eq, Debug)]
struct Call {
    name: Name,
    /// The arguments, the name first. The last stands for all that follow.
    words: Vec<Word>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
enum Name {
    Text(Vec<u8>),
    /// This element of `ARGV`, from 1.
    Arg(usize),
    AnyArg,
}

/// What is known of an argument of a command.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Word {
    /// It is a declared key, if it is there.
    is_declared: bool,
    /// It is a number of the script's text, this one at most.
    count_max: Option<usize>,
    /// It may have a star, even if no argument of the script has one.
    may_be_pattern: bool,
}

impl Plan {
    /// Of a script. `dump`: its bytecode.
    pub fn of_script(dump: &[u8], table: &Table) -> Plan {
        let functions = bytecode::read(dump);
        let flow = functions.as_deref().and_then(|functions| Flow::of(functions, false));
        flow.map_or_else(Plan::unknown, |flow| Plan::of(&flow, flow.commands(), table))
    }

    /// Of each of the functions of a library.
    pub fn of_library<'a>(
        dump: &[u8],
        names: impl Iterator<Item = &'a str>,
        table: &Table,
    ) -> BTreeMap<String, Plan> {
        let functions = bytecode::read(dump);
        let flow = functions.as_deref().and_then(|functions| Flow::of(functions, true));
        let plan = |name| {
            flow.as_ref().map_or_else(Plan::unknown, |flow| Plan::of(flow, flow.commands_of(name), table))
        };
        names.map(|name| (name.to_string(), plan(name))).collect()
    }

    fn unknown() -> Plan {
        Plan { fixed: Bounds::NONE, open: Vec::new() }
    }

    fn of<'a>(flow: &Flow, commands: impl Iterator<Item = &'a List>, table: &Table) -> Plan {
        let mut plan = Plan::default();
        for args in commands {
            let words: Vec<Word> = args.values().map(|value| Word::of(value, flow)).collect();
            for atom in args.get(0).atoms() {
                let name = match atom {
                    Atom::Text(text) => Name::Text(flow.text(text).to_vec()),
                    Atom::Arg(place) if !flow.has_escaped(Atom::Argv) => Name::Arg(place as usize),
                    Atom::AnyArg if !flow.has_escaped(Atom::Argv) => Name::AnyArg,
                    // The call fails.
                    _ if atom >= Atom::Keys => continue,
                    _ => return Plan::unknown(),
                };
                plan.add(Call { name, words: words.clone() }, table);
            }
        }
        plan
    }

    fn add(&mut self, call: Call, table: &Table) {
        const OPEN_MAX: usize = 64; // a choice: each costs every call of the script a look into the table
        let bounds = |words: Args| call.bounds(table, words, &[]);
        if matches!(call.name, Name::Text(_)) && bounds(&[]) == bounds(&[b"*"]) {
            self.fixed = self.fixed.join(bounds(&[]));
        } else if self.open.len() == OPEN_MAX {
            self.fixed = Bounds::NONE;
        } else if !self.open.contains(&call) {
            self.open.push(call);
        }
    }

    /// What a run with these keys and further arguments may do.
    #[inline]
    pub fn bounds(&self, table: &Table, keys: Args, argv: Args) -> Bounds {
        self.open.iter().fold(self.fixed, |bounds, call| bounds.join(call.bounds(table, keys, argv)))
    }
}

impl Call {
    fn bounds(&self, table: &Table, keys: Args, argv: Args) -> Bounds {
        let names = match &self.name {
            Name::Text(name) => &[name.as_slice()][..],
            Name::Arg(place) => argv.get(place.wrapping_sub(1)..*place).unwrap_or_default(),
            Name::AnyArg => argv,
        };
        let has_pattern = || {
            self.words.iter().skip(2).chain(self.words.last()).any(|word| word.may_be_pattern)
                || keys.iter().chain(argv).any(|word| word.contains(&b'*'))
        };
        let specs = names.iter().filter_map(|name| table.by_name(name));
        let with_subcommands = specs.flat_map(|spec| spec.subcommands.iter().copied().chain([spec]));
        with_subcommands.fold(Bounds::default(), |bounds, spec| {
            let reach = if needs_gate(spec, has_pattern) {
                Reach::Everything
            } else if spec.command.keys.iter().all(|keys| self.declares(keys)) {
                Reach::Declared
            } else {
                Reach::AnyKey
            };
            bounds.join(Bounds {
                reach,
                may_act: spec.has(flag::WRITE | flag::MAY_REPLICATE),
                is_linked: spec.has(flag::LINKED),
            })
        })
    }

    /// Whether all arguments that a key spec may find are declared keys.
    fn declares(&self, keys: &KeySpec) -> bool {
        let end = self.words.len();
        let word = |place: usize| self.words[place.min(end - 1)];
        let are_declared = |first: usize, count: usize, step: i16| {
            (first..).step_by(step.max(1) as usize).take(count.min(end)).all(|place| word(place).is_declared)
        };
        match (keys.begin, keys.find) {
            (Begin::Index(begin @ 0..), Find::Range { last, step, .. }) => {
                let count = usize::try_from(last).map_or(end, |last| last / step.max(1) as usize + 1);
                are_declared(begin as usize, count, step)
            }
            (Begin::Index(begin @ 0..), Find::Count { count, first, step }) => {
                let count = word((begin + count) as usize).count_max.unwrap_or(end);
                are_declared((begin + first) as usize, count, step)
            }
            // Any argument may be the word before the key.
            _ => are_declared(2, end, 1),
        }
    }
}

impl Word {
    fn of(value: &Value, flow: &Flow) -> Word {
        let (has_keys, has_argv) = (!flow.has_escaped(Atom::Keys), !flow.has_escaped(Atom::Argv));
        let count = |atom| match atom {
            Atom::Int(count) => Some(count as usize),
            Atom::Text(text) => crate::text::number::parse_i64(flow.text(text))?.try_into().ok(),
            _ => None,
        };
        Word {
            is_declared: value.atoms().all(|atom| atom == Atom::Key && has_keys),
            count_max: value.atoms().try_fold(0, |max, atom| Some(count(atom)?.max(max))),
            may_be_pattern: value.atoms().any(|atom| match atom {
                Atom::Text(text) => flow.text(text).contains(&b'*'),
                Atom::Int(_) => false,
                Atom::Key => !has_keys,
                Atom::Arg(_) | Atom::AnyArg => !has_argv,
                _ => true,
            }),
        }
    }
}

/// Whether a script needs the exclusive global lock for a command. `has_pattern`: whether an argument behind its first key has a star.
#[inline]
pub(super) fn needs_gate(spec: &Spec, has_pattern: impl FnOnce() -> bool) -> bool {
    // Those of the cluster lock slots themselves.
    spec.has(flag::EXCLUSIVE | flag::WHOLE_DB)
        || spec.command.group == Group::Cluster && matches!(spec.command.run, Handler::Host)
        || spec.has(flag::ANY_KEY) && has_pattern()
}

/// Whether a command with [`flag::ANY_KEY`] may name keys by a pattern.
pub(crate) fn has_pattern(args: Args) -> bool {
    args.iter().skip(2).any(|arg| arg.contains(&b'*'))
}
