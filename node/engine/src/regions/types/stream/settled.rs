//! How far XREAD with SETTLED may read.
//!
//! An entry is settled when the cut has passed it. Every region has it then, and gives only greater ids. What a region wrote before it
//! had the entry came before its report (R4). So no entry arrives below a settled one.

use super::super::kind_of;
use super::name::Name;
use crate::keys::Keys;
use storage::StreamId;

/// The greatest id up to which all entries behind `after` are settled. The key's slot is locked.
pub(crate) fn settled_until(keys: &Keys<'_>, key: &[u8], after: StreamId) -> StreamId {
    let (kind, from) =
        (kind_of(storage::Kind::Stream), Name::Entry(after.next().unwrap_or(after)).to_bytes());
    let until =
        keys.with_ledger(key, |own, _| match Name::parse(own.ledger.first_unsettled(key, kind, &from)?)? {
            Name::Entry(id) => id.prev(),
            _ => None,
        });
    until.flatten().unwrap_or(StreamId::MAX)
}
