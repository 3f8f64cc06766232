//! Flags of commands. Those up to `NO_MULTI` have the names that COMMAND shows.

pub const WRITE: u64 = 1 << 0;
pub const READONLY: u64 = 1 << 1;
pub const DENYOOM: u64 = 1 << 2;
pub const ADMIN: u64 = 1 << 3;
pub const PUBSUB: u64 = 1 << 4;
pub const NOSCRIPT: u64 = 1 << 5;
pub const BLOCKING: u64 = 1 << 6;
pub const LOADING: u64 = 1 << 7;
pub const STALE: u64 = 1 << 8;
pub const SKIP_MONITOR: u64 = 1 << 9;
pub const SKIP_SLOWLOG: u64 = 1 << 10;
pub const ASKING: u64 = 1 << 11;
pub const FAST: u64 = 1 << 12;
pub const NO_AUTH: u64 = 1 << 13;
pub const MAY_REPLICATE: u64 = 1 << 14;
pub const NO_MULTI: u64 = 1 << 15;
pub const ALLOW_BUSY: u64 = 1 << 16;
pub const NO_MANDATORY_KEYS: u64 = 1 << 17;
/// Keys cannot be told from the key specs alone.
pub const MOVABLE_KEYS: u64 = 1 << 18;
/// Needs every slot: runs under the exclusive global lock.
pub const EXCLUSIVE: u64 = 1 << 19;
/// Runs at once inside MULTI instead of being queued (EXEC, DISCARD, MULTI, WATCH, QUIT, RESET).
pub const NOT_QUEUED: u64 = 1 << 20;
/// Allowed while a RESP2 connection is subscribed.
pub const SUBSCRIBED: u64 = 1 << 21;
/// Touches data or slots without naming keys: refused where this node may not serve.
pub const WHOLE_DB: u64 = 1 << 22;
/// Runs a script, which may use any key: in a transaction the global lock is held exclusively for it.
pub const SCRIPT: u64 = 1 << 23;
/// May take long: a node may run it beside the worker that serves its client.
pub const LONG: u64 = 1 << 24;

/// May use keys that are not among its arguments ([`crate::keys::Keys::reach`]): in a transaction or a script the gate
/// is closed for it.
pub const ANY_KEY: u64 = 1 << 25;

/// May use the other ends of a time series' rules, which it locks by itself ([`crate::keys::partners`]).
pub const LINKED: u64 = 1 << 48;

/// A command with none of these uses only the keys that its arguments name.
pub const UNNAMED_KEYS: u64 = EXCLUSIVE | WHOLE_DB | SCRIPT | ANY_KEY;

/// Of a container: to users' rights any word may be its subcommand, as where its commands are plain arguments.
pub const OPEN_SUBCOMMANDS: u64 = 1 << 26;

/// About its client: states that hold for one command outlive it.
pub const KEEPS_STATES: u64 = 1 << 27;

/// Refused while a primary's data are loaded beside ours.
pub const NO_ASYNC_LOADING: u64 = 1 << 29;

/// Answered later, also in a transaction, which then has no other commands.
pub const LATER: u64 = 1 << 30;

/// In a cluster the node has all primaries carry it out, and joins their answers.
pub const SCATTERED: u64 = 1 << 32;

/// If it is refused, its connection ends: what was sent behind it must not run without it.
pub const ENDS_IF_REFUSED: u64 = 1 << 33;

/// It says the same of each key, so a router may split it. Commands with the tip `multi_shard` need no flag.
pub const PER_KEY: u64 = 1 << 34;

/// It takes from the first key that has something, so a router may try its keys one after the other.
pub const FIRST_KEY: u64 = 1 << 35;

/// It changes all its keys or none. With [`crate::keys::Keys::is_probe`] it answers as it would, and changes nothing.
pub const ALL_OR_NOTHING: u64 = 1 << 36;

/// A router sends it on its own account: on its connections it needs no rights.
pub const FOR_ROUTER: u64 = 1 << 37;

/// It may use a key in another database than its client's. While a slot moves key by key, nobody knows at which node that key is.
pub const OTHER_DB: u64 = 1 << 38;

/// With LONG: it looks at its size limit, so a worker tries it in line first.
pub const OFTEN_SHORT: u64 = 1 << 39;

/// A write whose time grows with its arguments alone, although Redis does not call it FAST.
pub const SHORT: u64 = 1 << 40;

/// It changes users, libraries or scripts. Where a cluster shares them, the node has the voters decide the change.
pub const SHARED: u64 = 1 << 41;

/// With LONG: it may leave a job that holds no lock, and run again with its result ([`crate::commands::graph::Job`]).
pub const DETACHES: u64 = 1 << 42;
/// A read whose last word may be RESET. With that it changes what is kept about its key, and needs the right to write the key.
#[doc(hidden)]
pub const MAY_RESET: u64 = 1 << 43;
/// The log says who has run it.
#[doc(hidden)]
pub const LOGGED: u64 = 1 << 44;
/// A step of a link between regions, which builds on those before. After one has failed, the connection's later ones are refused.
pub(crate) const IN_SEQUENCE: u64 = 1 << 45;
/// Ends the link to the primary, so it waits for the writes that this replica has received before it.
#[doc(hidden)]
pub const ENDS_STREAM: u64 = 1 << 46;
/// Counts as set on every command.
pub const ANY: u64 = 1 << 31;
/// While its answer is made elsewhere, its client counts as blocked.
pub const WAITS: u64 = 1 << 28;

/// Names in the order in which COMMAND INFO shows them. Redis keeps `MAY_REPLICATE` to itself.
pub const NAMES: &[(u64, &str)] = &[
    (WRITE, "write"),
    (READONLY, "readonly"),
    (DENYOOM, "denyoom"),
    (ADMIN, "admin"),
    (PUBSUB, "pubsub"),
    (NOSCRIPT, "noscript"),
    (BLOCKING, "blocking"),
    (LOADING, "loading"),
    (STALE, "stale"),
    (SKIP_MONITOR, "skip_monitor"),
    (SKIP_SLOWLOG, "skip_slowlog"),
    (ASKING, "asking"),
    (FAST, "fast"),
    (NO_AUTH, "no_auth"),
    (NO_MANDATORY_KEYS, "no_mandatory_keys"),
    (NO_ASYNC_LOADING, "no_async_loading"),
    (NO_MULTI, "no_multi"),
    (MOVABLE_KEYS, "movablekeys"),
    (ALLOW_BUSY, "allow_busy"),
];
