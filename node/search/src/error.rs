//! What a client is told of a command that was not carried out. Texts are those of RediSearch 2.10, which has no code before them.

use std::borrow::Cow;
use std::fmt;

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Error(Cow<'static, str>);

pub type Result<T> = std::result::Result<T, Error>;

impl Error {
    pub const fn text(text: &'static str) -> Error {
        Error(Cow::Borrowed(text))
    }
    pub fn new(text: String) -> Error {
        Error(Cow::Owned(text))
    }
    /// As Redis 8.8 begins it. Programs that were written for RediSearch 2 look for the words of `earlier`.
    #[doc(hidden)]
    pub fn index_not_found(name: &[u8], earlier: impl fmt::Display) -> Error {
        Error::new(format!("SEARCH_INDEX_NOT_FOUND Index not found: {}; {earlier}", shown(name)))
    }
    pub fn into_text(self) -> Cow<'static, str> {
        self.0
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Bytes of a client, as they stand in an error.
pub fn shown(bytes: &[u8]) -> Cow<'_, str> {
    String::from_utf8_lossy(bytes)
}
