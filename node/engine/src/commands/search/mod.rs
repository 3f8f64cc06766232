//! Search: FT.* with the replies and errors of RediSearch 2.10. The indexes are in the crate `search`; here keys are read for them, and
//! commands find them.
//!
//! A command names no key: an index is of the whole node. In a cluster the nodes answer together ([`part`]).

pub mod definition;
pub mod documents;
mod fields;
pub mod legacy;
pub mod part;
mod prefetch;
pub mod query;
pub mod suggest;
pub mod variants;
pub mod words;

use crate::Error;
use crate::acl::User;
use crate::execute::command_context::Cx;
use crate::spec::key;
use crate::spec::{Arg, Command, Group, flag};
use crate::{Args, Spec};
pub use fields::check_fields;
use search::Catalogue;
use search::Index;
use std::sync::Arc;

const BASE: Command =
    Command { group: Group::Search, flags: flag::READONLY | flag::WHOLE_DB, ..Command::BASE };
/// Of those that ask all documents.
const SCATTERED: Command = Command { flags: BASE.flags | flag::SCATTERED, ..BASE };
/// Of those that change what indexes there are: under the exclusive global lock, so that they have an order with all else that is
/// replicated. The nodes of a cluster decide it together.
const CHANGE: Command =
    Command { flags: flag::WRITE | flag::EXCLUSIVE | flag::WHOLE_DB | flag::SCATTERED, ..BASE };
const INDEX: Arg = Arg::string("index");
const QUERY: Arg = Arg::string("query");

pub fn error(error: search::Error) -> Error {
    Error::Text(error.into_text())
}

/// What holds for commands that are about no single index.
fn check(cx: &Cx) -> Result<(), Error> {
    check_user(cx.keys.may_read_any)
}
/// Indexes show keys that no argument names. `may_read_any`: see [`crate::Session::may_read_any_key`].
pub fn check_user(may_read_any: bool) -> Result<(), Error> {
    const REFUSED: Error = Error::text("NOPERM This command needs permission to read all keys");
    if may_read_any { Ok(()) } else { Err(REFUSED) }
}

/// FT.DROPINDEX DD deletes keys that no argument names. `may_delete`: whether the user may delete all keys with a prefix.
pub fn check_deleter(index: &Index, may_delete: impl Fn(&[u8]) -> bool) -> Result<(), Error> {
    const REFUSED: Error =
        Error::text("NOPERM DD needs permission to write all keys with the prefixes of the index");
    if index.schema().prefixes.iter().all(|prefix| may_delete(prefix)) { Ok(()) } else { Err(REFUSED) }
}

/// What ACL DRYRUN adds to the user's rules: FT.DROPINDEX DD needs rights for keys that no argument names.
pub fn check_deleting(
    catalogue: &Catalogue,
    user: &User,
    spec: &Spec,
    args: Args,
    now_ms: i64,
) -> Result<(), Error> {
    if !search::variants::deletes_documents(&spec.full_name, args) {
        return Ok(());
    }
    check_user(user.may_use_any_key_in(Some(0), spec, args, key::ACCESS))?;
    let may_delete = |prefix: &[u8]| user.may_use_all_with(spec, args, key::DELETE, prefix);
    catalogue.find(args[1], now_ms).map_or(Ok(()), |index| check_deleter(&index, may_delete))
}

/// As [`check`], for those that change which indexes there are.
fn check_change(cx: &Cx) -> Result<(), Error> {
    part::check_alone(cx)?;
    check(cx)?;
    if cx.keys.is_replayed { Ok(()) } else { check_fields(&cx.keys.engine.search, cx.args, cx.keys.now_ms) }
}

/// As in Redis 8, an index is for the users who may read all keys with its prefixes.
fn may_ask(cx: &Cx, index: &Index) -> bool {
    cx.keys.may_read_any || index.schema().prefixes.iter().all(|prefix| cx.keys.may_read_all_with(prefix))
}

/// An index whose name is an argument, with all that was written before.
fn find(cx: &mut Cx, name: &[u8], missing: impl Fn() -> Error) -> Result<Arc<Index>, Error> {
    if !cx.keys.is_replayed {
        check_current(&cx.keys.engine.search)?;
    }
    // A node that asks the others knows the short texts, whatever its release.
    let missing = || if cx.keys.is_hop { missing() } else { index_not_found(name, missing()) };
    let index = cx.keys.engine.search.find(name, cx.keys.now_ms).ok_or_else(missing)?;
    if !may_ask(cx, &index) {
        return Err(Error::text("NOPERM User does not have the required permissions to query the index"));
    }
    cx.keys.index_changes();
    Ok(index)
}

pub fn check_current(catalogue: &Catalogue) -> Result<(), Error> {
    if catalogue.is_behind() { Err(BEHIND) } else { Ok(()) }
}
pub const BEHIND: Error = Error::text("TRYAGAIN This node has not fetched the indexes of the cluster yet");

/// See [`search::Error::index_not_found`].
#[doc(hidden)]
pub fn index_not_found(name: &[u8], earlier: Error) -> Error {
    error(search::Error::index_not_found(name, earlier))
}
pub fn no_such_index(name: &[u8]) -> Error {
    Error::Text(format!("{}: no such index", String::from_utf8_lossy(name)).into())
}
pub const UNKNOWN: Error = Error::text("Unknown index name");
/// So others of RediSearch's commands write it.
pub const UNKNOWN_INDEX: Error = Error::text("Unknown Index name");

#[cfg(test)]
mod answer_tests;
#[cfg(test)]
mod cost_tests;
#[cfg(test)]
mod tests;
