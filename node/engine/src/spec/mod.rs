//! What a command is. Each is declared once, as a `const` beside its function, and all else derives from it: arity
//! checks, key extraction, routing, COMMAND and its subcommands, ACL categories, admission and propagation.
//!
//! Invariant: no code asks *which* command it has; it asks a flag, and a flag is added where none fits.

pub mod acl;
pub mod channel;
pub mod flag;
mod group;
pub mod key;
pub mod table;

pub use group::{Group, Module};

use crate::error::Error;
use crate::execute::command_context::Cx;

/// Declaration of one command or subcommand.
#[derive(Clone, Copy)]
pub struct Command {
    /// Lower case; of a subcommand without its container's name.
    pub name: &'static str,
    pub summary: &'static str,
    pub since: &'static str,
    pub group: Group,
    pub complexity: &'static str,
    /// Number of arguments with the name; negative: at least that many.
    pub arity: i16,
    /// Set of [`flag`]s.
    pub flags: u64,
    /// Set of [`acl`] categories beyond those that flags and group imply.
    pub acl: u64,
    /// Those of them that it does not belong to all the same, as in Redis.
    pub not_acl: u64,
    pub keys: &'static [KeySpec],
    /// What the flags of a key spec with [`key::VARIABLE_FLAGS`] are for these arguments.
    pub vary: Option<fn(&[&[u8]]) -> u16>,
    pub channels: Channels,
    /// Whether logs must not show this argument of these; `None`: they may show all.
    pub is_secret: Option<fn(&[&[u8]], usize) -> bool>,
    /// Number of the argument that names an element of the collection at the first key, whose memory is asked for ahead;
    /// 0: none.
    pub element: u8,
    /// Number of the argument that is the score which that element gets, where there are no options; 0: none.
    pub score: u8,
    pub args: &'static [Arg],
    pub tips: &'static [&'static str],
    /// The reply holds times of expiry, in units of so many ms: copies differ by what they are behind. 0: it holds none.
    pub time_unit_ms: u16,
    pub history: &'static [(&'static str, &'static str)],
    pub deprecated: Option<Deprecated>,
    pub subcommands: &'static [Command],
    /// Of a command with [`flag::EXCLUSIVE`]: does ahead what takes long, while others still run. It changes nothing that they see.
    pub prepare: Option<fn(&mut crate::ExecContext<'_>, crate::Args<'_>)>,
    pub run: Handler,
}

#[derive(Clone, Copy)]
pub struct Deprecated {
    pub since: &'static str,
    pub replaced_by: &'static str,
}

impl Command {
    /// Rest of a declaration: `Command { name: "get", ..Command::BASE }`.
    pub const BASE: Command = Command {
        name: "",
        summary: "",
        since: "1.0.0",
        group: Group::Generic,
        complexity: "O(1)",
        arity: 1,
        flags: 0,
        acl: 0,
        not_acl: 0,
        keys: &[],
        vary: None,
        channels: Channels::NONE,
        is_secret: None,
        element: 0,
        score: 0,
        args: &[],
        tips: &[],
        time_unit_ms: 0,
        history: &[],
        deprecated: None,
        subcommands: &[],
        prepare: None,
        run: Handler::Container,
    };

    pub const fn has(&self, flags: u64) -> bool {
        self.flags & flags != 0
    }

    /// Categories of ACL that the command belongs to.
    pub fn acl_categories(&self) -> u64 {
        // What a container's subcommands belong to is told by each of them.
        if matches!(self.run, Handler::Container) && !self.has(flag::OPEN_SUBCOMMANDS) {
            return acl::SLOW;
        }
        let mut set = self.acl | self.group.acl();
        for (flag, category) in [
            (flag::WRITE, acl::WRITE),
            (flag::ADMIN, acl::ADMIN | acl::DANGEROUS),
            (flag::PUBSUB, acl::PUBSUB),
            (flag::BLOCKING, acl::BLOCKING),
        ] {
            if self.has(flag) {
                set |= category;
            }
        }
        if self.has(flag::READONLY) && set & acl::SCRIPTING == 0 {
            set |= acl::READ;
        }
        set & !self.not_acl | if self.has(flag::FAST) { acl::FAST } else { acl::SLOW }
    }
}

/// How a command runs.
#[derive(Clone, Copy)]
pub enum Handler {
    /// In the engine, with the slots of its keys locked.
    Keys(fn(&mut Cx<'_, '_>) -> Result<(), Error>),
    /// In the engine, part of the control flow of a connection (MULTI, EXEC, WATCH ...).
    Flow(FlowCommand),
    /// In the engine, without keys: it changes what is beside the keyspace, such as the cached scripts.
    Engine(fn(&mut crate::execute::command_context::EngineCx<'_, '_>) -> Result<(), Error>),
    /// In the engine: a script or function, whose commands run under its locks.
    Script(ScriptCommand),
    /// In the node, which registers a function for it.
    Host,
    /// Only its subcommands run.
    Container,
}

/// Where keys stand among the arguments. Follows Redis 7.0's key specifications.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct KeySpec {
    pub begin: Begin,
    pub find: Find,
    /// Set of [`key`] flags.
    pub flags: u16,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Begin {
    /// At this argument; the command's name is number 0.
    Index(i16),
    /// After this word, searched from `start` on (from the end when negative).
    Keyword { word: &'static str, start: i16 },
    /// As `Keyword`, but found as the command finds it: past these options, each with so many operands. An operand that
    /// is spelled like the word does not count.
    AfterOptions { word: &'static str, start: i16, options: &'static [(&'static str, usize)] },
    /// As `AfterOptions`, where the options begin at argument `first`.
    AfterOptionsFrom {
        word: &'static str,
        start: i16,
        first: usize,
        options: &'static [(&'static str, usize)],
    },
    /// The operand of one of these options, which begin at argument `start`; of the last one if it is repeated.
    Option { word: &'static str, start: i16, options: &'static [(&'static str, usize)] },
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Find {
    /// From the beginning to `last` (relative; negative: from the last argument), each `step`-th one.
    /// `limit` 2: only the first half of what is left.
    Range { last: i16, step: i16, limit: i16 },
    /// A count stands `count` after the beginning, the keys `first` after it.
    Count { count: i16, first: i16, step: i16 },
}

/// Which arguments name channels, and what for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Channels {
    /// Set of [`channel`] flags; 0: the command has none.
    pub flags: u8,
    /// Argument 1 alone, or all from 1 on.
    pub is_one: bool,
}

impl Channels {
    pub const NONE: Channels = Channels { flags: 0, is_one: false };

    /// One channel at argument 1.
    pub const fn one(flags: u8) -> Channels {
        Channels { flags, is_one: true }
    }
    /// All arguments.
    pub const fn all(flags: u8) -> Channels {
        Channels { flags, is_one: false }
    }
    /// Their places among so many arguments.
    pub fn places(&self, args: usize) -> std::ops::Range<usize> {
        1..if self.is_one { args.min(2) } else { args }
    }
}

impl KeySpec {
    /// One key at argument `index`.
    pub const fn one(index: i16, flags: u16) -> KeySpec {
        KeySpec { begin: Begin::Index(index), find: Find::Range { last: 0, step: 1, limit: 0 }, flags }
    }
    /// Keys from argument `index` to the one `last` after it; negative `last`: counted from the last argument.
    pub const fn range(index: i16, last: i16, step: i16, flags: u16) -> KeySpec {
        KeySpec { begin: Begin::Index(index), find: Find::Range { last, step, limit: 0 }, flags }
    }
    /// A number of keys at argument `index`, and the keys behind it.
    pub const fn counted(index: i16, flags: u16) -> KeySpec {
        KeySpec { begin: Begin::Index(index), find: Find::Count { count: 0, first: 1, step: 1 }, flags }
    }
    /// One key behind a word.
    pub const fn keyword(word: &'static str, start: i16, flags: u16) -> KeySpec {
        KeySpec {
            begin: Begin::Keyword { word, start },
            find: Find::Range { last: 0, step: 1, limit: 0 },
            flags,
        }
    }

    /// Pushes the places of the keys in `args`; `None` when the arguments do not fit the specification.
    pub fn positions(&self, args: &[&[u8]], out: &mut impl FnMut(usize)) -> Option<()> {
        let argc = args.len() as i64;
        let begin = match self.begin {
            Begin::Index(index) => index as i64,
            Begin::Keyword { word, start } => match find_keyword(args, word, start) {
                Some(place) => place as i64 + 1,
                None => return Some(()),
            },
            Begin::AfterOptions { word, options, .. } => match after_options(args, word, 1, options) {
                Some(begin) => begin as i64,
                None => return Some(()),
            },
            Begin::AfterOptionsFrom { word, first, options, .. } => {
                match after_options(args, word, first, options) {
                    Some(begin) => begin as i64,
                    None => return Some(()),
                }
            }
            Begin::Option { word, start, options } => {
                match last_option(args, word, start as usize, options) {
                    Some(begin) => begin as i64,
                    None => return Some(()),
                }
            }
        };
        let (first, last, step) = match self.find {
            Find::Range { last, step, limit } => {
                let last = if last >= 0 {
                    begin + last as i64
                } else if limit <= 1 {
                    argc + last as i64
                } else {
                    begin + (argc - begin) / limit as i64 + last as i64
                };
                (begin, last, step)
            }
            Find::Count { count, first, step } => {
                let text = args.get((begin + count as i64) as usize)?;
                let keys = crate::text::number::parse_i64(text).filter(|n| *n >= 0 && *n < argc)?;
                let first = begin + first as i64;
                (first, first + (keys - 1) * step as i64, step)
            }
        };
        if last < first {
            return Some(());
        }
        if last >= argc {
            return None;
        }
        let is_key = |i: &i64| self.flags & key::NOT_EMPTY == 0 || !args[*i as usize].is_empty();
        let mut i = first;
        while i <= last {
            if is_key(&i) {
                out(i as usize);
            }
            i += step.max(1) as i64;
        }
        Some(())
    }
}

fn find_keyword(args: &[&[u8]], word: &str, start: i16) -> Option<usize> {
    let is = |i: &usize| args[*i].eq_ignore_ascii_case(word.as_bytes());
    if start >= 0 {
        (start as usize..args.len().saturating_sub(1)).find(is)
    } else {
        (1..args.len().saturating_sub((-start) as usize - 1)).rev().find(is)
    }
}

/// The place behind `word`; `None` when another argument than the options comes first.
fn after_options(args: &[&[u8]], word: &str, first: usize, options: &[(&str, usize)]) -> Option<usize> {
    let mut at = first;
    while at < args.len() {
        if args[at].eq_ignore_ascii_case(word.as_bytes()) {
            return Some(at + 1);
        }
        let option = options.iter().find(|(name, _)| args[at].eq_ignore_ascii_case(name.as_bytes()))?;
        at += 1 + option.1;
    }
    None
}

/// The place of the last operand of `word`, as far as there are only options.
fn last_option(args: &[&[u8]], word: &str, start: usize, options: &[(&str, usize)]) -> Option<usize> {
    let (mut at, mut found) = (start, None);
    while let Some(arg) = args.get(at) {
        let option = options.iter().find(|(name, _)| arg.eq_ignore_ascii_case(name.as_bytes()));
        let Some((name, operands)) = option else { break };
        // One without its operand is for the command to refuse, which may look at other keys before.
        if *name == word && at + 1 < args.len() {
            found = Some(at + 1);
        }
        at += 1 + operands;
    }
    found
}

/// One argument as COMMAND DOCS describes it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Arg {
    pub name: &'static str,
    pub kind: ArgKind,
    pub token: Option<&'static str>,
    pub since: Option<&'static str>,
    pub key_spec: Option<u8>,
    pub is_optional: bool,
    pub is_multiple: bool,
    pub is_multiple_token: bool,
    pub children: &'static [Arg],
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ArgKind {
    String,
    Integer,
    Double,
    Key,
    Pattern,
    UnixTime,
    PureToken,
    OneOf,
    Block,
}

impl ArgKind {
    pub const fn name(self) -> &'static str {
        match self {
            ArgKind::String => "string",
            ArgKind::Integer => "integer",
            ArgKind::Double => "double",
            ArgKind::Key => "key",
            ArgKind::Pattern => "pattern",
            ArgKind::UnixTime => "unix-time",
            ArgKind::PureToken => "pure-token",
            ArgKind::OneOf => "oneof",
            ArgKind::Block => "block",
        }
    }
}

impl Arg {
    pub(crate) const fn new(name: &'static str, kind: ArgKind) -> Arg {
        Arg {
            name,
            kind,
            token: None,
            since: None,
            key_spec: None,
            is_optional: false,
            is_multiple: false,
            is_multiple_token: false,
            children: &[],
        }
    }
    /// A key that key spec number `spec` finds.
    pub const fn key(name: &'static str, spec: u8) -> Arg {
        Arg { key_spec: Some(spec), ..Arg::new(name, ArgKind::Key) }
    }
    pub const fn string(name: &'static str) -> Arg {
        Arg::new(name, ArgKind::String)
    }
    pub const fn integer(name: &'static str) -> Arg {
        Arg::new(name, ArgKind::Integer)
    }
    pub const fn double(name: &'static str) -> Arg {
        Arg::new(name, ArgKind::Double)
    }
    pub const fn pattern(name: &'static str) -> Arg {
        Arg::new(name, ArgKind::Pattern)
    }
    pub const fn unix_time(name: &'static str) -> Arg {
        Arg::new(name, ArgKind::UnixTime)
    }
    /// A word that stands for itself.
    pub const fn word(name: &'static str, token: &'static str) -> Arg {
        Arg { token: Some(token), ..Arg::new(name, ArgKind::PureToken) }
    }
    pub const fn one_of(name: &'static str, children: &'static [Arg]) -> Arg {
        Arg { children, ..Arg::new(name, ArgKind::OneOf) }
    }
    pub const fn block(name: &'static str, children: &'static [Arg]) -> Arg {
        Arg { children, ..Arg::new(name, ArgKind::Block) }
    }
    pub const fn token(self, token: &'static str) -> Arg {
        Arg { token: Some(token), ..self }
    }
    pub const fn since(self, since: &'static str) -> Arg {
        Arg { since: Some(since), ..self }
    }
    pub const fn optional(self) -> Arg {
        Arg { is_optional: true, ..self }
    }
    pub const fn multiple(self) -> Arg {
        Arg { is_multiple: true, ..self }
    }
    pub const fn multiple_token(self) -> Arg {
        Arg { is_multiple: true, is_multiple_token: true, ..self }
    }
}

/// The commands that steer a connection's transaction.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FlowCommand {
    Multi,
    Exec,
    Discard,
    Watch,
    Unwatch,
    /// CLUSTER HOP, which routers send.
    Hop,
}

/// The commands that run a script.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ScriptCommand {
    Eval { is_sha: bool, is_ro: bool },
    Function { is_ro: bool },
}

impl ScriptCommand {
    pub(crate) fn is_ro(self) -> bool {
        match self {
            ScriptCommand::Eval { is_ro, .. } | ScriptCommand::Function { is_ro } => is_ro,
        }
    }
}
