//! Errors of commands and the only place where their texts are made. Texts are those of Redis 7.0, and
//! those about rights (`acl/`) of 7.4.

use std::borrow::Cow;
use std::fmt;

/// Why a command was not carried out. The keyspace is as it was before, unless a variant says otherwise.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Error {
    Syntax,
    WrongType,
    NotInteger,
    NotFloat,
    OutOfRange,
    NoSuchKey,
    IncrementOverflow,
    IncrementNanOrInfinity,
    StringTooLong,
    InvalidExpire(&'static str),
    TimeoutNotFloat,
    TimeoutNegative,
    TimeoutOutOfRange,
    MinOrMaxNotFloat,
    MinOrMaxNotRange,
    ScoreIsNan,
    Oom,
    ReadOnlyReplica,
    CrossSlot,
    TryAgain,
    Arity(String),
    /// A value that is not in memory cannot be read.
    Unreadable,
    /// Never shown: the command has changed nothing and runs again under the exclusive global lock
    /// ([`crate::keys::Keys::reach`]).
    NeedsGate,
    /// Never shown: the command has changed nothing and takes long ([`crate::keys::SizeLimit`]).
    Elsewhere,
    /// Never shown: the command has changed nothing and needs a value that is to be read first ([`crate::keys::guests`]).
    Cold,
    /// Whole text with its code, for what one command alone says.
    Text(Cow<'static, str>),
}

/// The reply to a command of a transaction or a script that would have to run again, but cannot: others have run before it.
pub(crate) const KEYS_IN_USE: &str = "TRYAGAIN Keys are in use";

impl Error {
    pub const CLUSTER_DOWN: Error = Error::text("CLUSTERDOWN The cluster is down");

    /// `-ERR` with this text.
    pub fn err(text: &str) -> Error {
        Error::Text(Cow::Owned(format!("ERR {text}")))
    }
    pub const fn text(text: &'static str) -> Error {
        Error::Text(Cow::Borrowed(text))
    }
    /// It says that the command did not run, and may run later or elsewhere as it is.
    pub fn is_unrun(&self) -> bool {
        const CODES: [&str; 5] = ["MOVED", "TRYAGAIN", "CLUSTERDOWN", "LOADING", "MASTERDOWN"];
        matches!(self, Error::TryAgain | Error::Text(_)) && CODES.contains(&&*self.code())
    }
    /// The code at the head of the text, as INFO errorstats counts them.
    pub fn code(&self) -> String {
        self.to_string().split(' ').next().unwrap_or("ERR").to_string()
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = match self {
            Error::Syntax => "ERR syntax error",
            Error::WrongType => "WRONGTYPE Operation against a key holding the wrong kind of value",
            Error::NotInteger => "ERR value is not an integer or out of range",
            Error::NotFloat => "ERR value is not a valid float",
            Error::OutOfRange => "ERR index out of range",
            Error::NoSuchKey => "ERR no such key",
            Error::IncrementOverflow => "ERR increment or decrement would overflow",
            Error::IncrementNanOrInfinity => "ERR increment would produce NaN or Infinity",
            Error::StringTooLong => "ERR string exceeds maximum allowed size (proto-max-bulk-len)",
            Error::InvalidExpire(command) => {
                return write!(f, "ERR invalid expire time in '{command}' command");
            }
            Error::TimeoutNotFloat => "ERR timeout is not a float or out of range",
            Error::TimeoutNegative => "ERR timeout is negative",
            Error::TimeoutOutOfRange => "ERR timeout is out of range",
            Error::MinOrMaxNotFloat => "ERR min or max is not a float",
            Error::MinOrMaxNotRange => "ERR min or max not valid string range item",
            Error::ScoreIsNan => "ERR resulting score is not a number (NaN)",
            Error::Oom => "OOM command not allowed when used memory > 'maxmemory'.",
            Error::ReadOnlyReplica => "READONLY You can't write against a read only replica.",
            Error::CrossSlot => "CROSSSLOT Keys in request don't hash to the same slot",
            Error::TryAgain => "TRYAGAIN Multiple keys request during rehashing of slot",
            Error::Arity(name) => {
                return write!(f, "ERR wrong number of arguments for '{name}' command");
            }
            Error::Unreadable => "IOERR The value of this key cannot be read from flash",
            Error::NeedsGate | Error::Elsewhere | Error::Cold => KEYS_IN_USE,
            Error::Text(text) => text,
        };
        f.write_str(text)
    }
}
