//! A whole graph at one instant, and all that readers may ask of it. No reader panics for an id or a label that does not exist.

use super::account::{Account, COUNTS, allocated};
use super::adjacency::{Adjacency, Direction, Links};
use super::constraint::Constraint;
use super::ids::{Ids, IdsFrom};
use super::index::{Index, IndexKind, Indexed, Indexes};
use super::names::Names;
use super::range_index::RangeIndex;
use super::records::{Ends, Entity, Record, Records};
use super::tree::Tree;
use std::sync::Arc;

/// A clone takes a dozen references.
#[derive(Clone, Default)]
pub struct Version {
    pub(super) tables: [Table; 2],
    /// By [`Direction`].
    pub(super) adjacency: [Adjacency; 2],
    /// Labels, types and keys.
    pub(super) names: [Names; 3],
    pub(super) indexes: Indexes,
    pub(super) constraints: Option<Arc<[Constraint]>>,
    pub(super) links_account: Account,
    /// Of names and constraints.
    pub(super) schema_account: Account,
    pub(super) serial: u64,
}

/// The place of the keys among the tables of names.
pub(super) const KEYS: usize = 2;

/// The nodes, or the edges.
#[derive(Clone, Default)]
pub(super) struct Table {
    pub records: Records,
    pub ids: Ids,
    /// By label.
    pub members: Tree<Ids>,
    pub id_end: u32,
    /// All lower ids are in use.
    pub free_from: u32,
    pub records_account: Account,
    pub ids_account: Account,
}

/// Bytes by part. Their sum is [`Version::heap_bytes`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Memory {
    /// Records, with their properties.
    pub nodes: usize,
    pub edges: usize,
    /// Which nodes there are, and which have each label.
    pub labels: usize,
    /// The same for edges, and the edges of each node.
    pub links: usize,
    pub indexes: usize,
    /// With constraints and the version itself.
    pub names: usize,
}

const OWN_BYTES: usize = allocated(COUNTS + size_of::<Version>());

impl Version {
    #[inline]
    pub fn labels(&self, entity: Entity) -> &Names {
        &self.names[entity as usize]
    }
    #[inline]
    pub fn keys(&self) -> &Names {
        &self.names[KEYS]
    }
    /// A checksum of its labels, types and keys, by which clients check the names that they have cached. It is 0 without any.
    #[doc(hidden)]
    pub fn schema_version(&self) -> u32 {
        if self.names.iter().all(Names::is_empty) {
            return 0;
        }
        let checksums = self.names.each_ref().map(|names| names.checksum().to_le_bytes());
        crc32c::crc32c(checksums.as_flattened()).max(1)
    }

    #[inline]
    pub(super) fn table(&self, entity: Entity) -> &Table {
        &self.tables[entity as usize]
    }
    #[inline]
    pub(super) fn members(&self, entity: Entity, label: Option<u16>) -> Option<&Ids> {
        let table = self.table(entity);
        label.map_or(Some(&table.ids), |label| table.members.get(label.into()))
    }
    #[inline]
    pub fn count(&self, entity: Entity, label: Option<u16>) -> u64 {
        self.members(entity, label).map_or(0, |ids| ids.len().into())
    }
    /// Ascending.
    #[inline]
    pub fn ids(&self, entity: Entity, label: Option<u16>) -> impl Iterator<Item = u32> {
        self.ids_from(entity, label, 0)
    }
    /// Those that are at least `first`.
    #[inline]
    pub fn ids_from(&self, entity: Entity, label: Option<u16>, first: u32) -> impl Iterator<Item = u32> {
        IdsFrom::new(self.members(entity, label), first)
    }
    /// Above all ids. It may be far above their number, and differ on a replica.
    #[inline]
    pub fn id_end(&self, entity: Entity) -> u32 {
        self.table(entity).id_end
    }
    #[inline]
    pub fn has(&self, entity: Entity, label: Option<u16>, id: u32) -> bool {
        self.members(entity, label).is_some_and(|ids| ids.has(id))
    }

    #[inline(always)]
    pub fn record(&self, entity: Entity, id: u32) -> Option<Record<'_>> {
        self.table(entity).records.get(entity, id)
    }
    /// As [`Version::record`], and faster for ids that ascend.
    #[inline]
    pub fn records_in_order<'a>(&'a self, entity: Entity) -> impl FnMut(u32) -> Option<Record<'a>> {
        self.table(entity).records.in_order(entity)
    }
    #[inline]
    pub fn ends(&self, edge: u32) -> Option<Ends> {
        Ends::of(self.table(Entity::Edge).records.bytes(edge))
    }
    /// By type, other end and id.
    #[inline(always)]
    pub fn links(&self, node: u32, direction: Direction, label: Option<u16>) -> Links<'_> {
        self.adjacency[direction as usize].list(node).links(label)
    }
    #[inline(always)]
    pub fn links_to(&self, node: u32, direction: Direction, label: Option<u16>, other: u32) -> Links<'_> {
        self.adjacency[direction as usize].list(node).links_to(label, other)
    }
    #[inline]
    pub fn degree(&self, node: u32, direction: Direction, label: Option<u16>) -> usize {
        self.links(node, direction, label).size_hint().0
    }
    /// Asks the CPU for what [`Version::record`] will read.
    #[inline]
    pub fn prefetch_record(&self, entity: Entity, id: u32) {
        self.table(entity).records.runs.prefetch(id);
    }
    /// The same for [`Version::links`].
    #[inline]
    pub fn prefetch_links(&self, node: u32, direction: Direction) {
        self.adjacency[direction as usize].runs.prefetch(node);
    }

    #[inline]
    pub fn indexes(&self) -> &[Index] {
        self.indexes.all()
    }
    #[inline]
    pub fn indexes_of(&self, entity: Entity, label: u16) -> &[Index] {
        &self.indexes()[self.indexes.places(entity, label)]
    }
    pub fn index(&self, on: Indexed) -> Option<&Index> {
        self.indexes.search(on).ok().map(|place| &self.indexes()[place])
    }
    #[inline]
    pub fn range_index(&self, entity: Entity, label: u16, key: u16) -> Option<&RangeIndex> {
        self.index(Indexed { entity, label, key, kind: IndexKind::Range })?.range()
    }
    /// What an index is given of an entity: nothing if it lacks the label.
    pub fn indexed_value(&self, on: Indexed, id: u32) -> Option<super::Stored<'_>> {
        self.record(on.entity, id)
            .filter(|record| record.labels().any(|label| label == on.label))?
            .get(on.key)
    }
    /// Sorted.
    pub fn constraints(&self) -> &[Constraint] {
        self.constraints.as_deref().unwrap_or_default()
    }

    /// How many versions there were before it. Below 2^63.
    #[inline]
    pub fn serial(&self) -> u64 {
        self.serial
    }
    /// As if it shared nothing.
    #[inline]
    pub fn heap_bytes(&self) -> usize {
        self.account().bytes
    }
    #[inline]
    pub(super) fn account(&self) -> Account {
        let [nodes, edges] = &self.tables;
        let mut sum = Account { bytes: OWN_BYTES, released: 0 };
        for part in [
            nodes.records_account,
            nodes.ids_account,
            edges.records_account,
            edges.ids_account,
            self.links_account,
            self.schema_account,
            self.indexes.account,
        ] {
            sum.bytes += part.bytes;
            sum.release(part.released);
        }
        sum
    }
    pub fn memory(&self) -> Memory {
        let [nodes, edges] = &self.tables;
        Memory {
            nodes: nodes.records_account.bytes,
            edges: edges.records_account.bytes,
            labels: nodes.ids_account.bytes,
            links: edges.ids_account.bytes + self.links_account.bytes,
            indexes: self.indexes.account.bytes,
            names: OWN_BYTES + self.schema_account.bytes,
        }
    }
}
