//! Continuous backup: its formats, and the choice of the objects that a restore needs. `docs/protocol.md` has the rules B1 to B12.
//!
//! A primary writes snapshots (*bases*) and its replication stream (the *log*) to a bucket or a directory (the *place*). Marks in the
//! stream give each write a *stamp*: the wall clock in ms. One primary's time of writing is a *term*.
//!
//! Invariant: nothing here does I/O, reads a clock or draws random numbers.

#![forbid(unsafe_code)]
#![doc(hidden)]

pub mod catalogue;
pub mod clock;
pub mod log;
pub mod mark;
pub mod moment;
pub mod name;
pub mod object;
pub mod own_terms;
pub mod plan;
pub mod retention;
pub mod slots;
pub mod store;
#[cfg(test)]
mod tests;

use std::fmt;

/// The wall clock in ms since 1970, as a shard counts it. It never goes back under one number of an owner.
pub type Stamp = u64;

/// Why a place cannot be read, or has not what is asked for. Each has its sentence for the user.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Error {
    /// The store has failed or refused. A later attempt may succeed.
    Store(String),
    /// An object is missing, damaged, of a later release, or sealed with another key.
    Damaged(String),
    /// The place has no backup that can be restored.
    Empty,
    /// The moment is outside of the windows.
    Outside(String),
    /// The machine that restores has failed.
    Local(String),
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Error::Empty => f.write_str("It has no backup that can be restored"),
            Error::Store(text) | Error::Damaged(text) | Error::Outside(text) | Error::Local(text) => {
                f.write_str(text)
            }
        }
    }
}

pub type Result<T> = std::result::Result<T, Error>;
