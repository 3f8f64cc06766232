//! Why a query fails. Most texts are FalkorDB's and have no `ERR`, because frameworks match on them.

use crate::value::Value;
use std::fmt;

pub type Result<T> = std::result::Result<T, Error>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Error {
    /// [`crate::work::Host::go_on`] said no. The host knows why.
    Stopped,
    /// The text for the client.
    Refused(Box<str>),
}

impl Error {
    #[cold]
    pub fn new(text: impl Into<Box<str>>) -> Error {
        Error::Refused(text.into())
    }
    /// `expected` reads like `Integer, Float, or Null`.
    #[cold]
    pub(crate) fn mismatch(expected: &str, found: &Value) -> Error {
        Error::new(format!("Type mismatch: expected {expected} but was {}", found.type_name()))
    }
    #[cold]
    pub(crate) fn overflow() -> Error {
        Error::new("Integer overflow")
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Error::Stopped => "Query timed out",
            Error::Refused(text) => text,
        })
    }
}

/// Returns an [`Error::Refused`] with this text.
macro_rules! refuse {
    ($($text:tt)*) => {
        return Err($crate::Error::new(format!($($text)*)))
    };
}
pub(crate) use refuse;
