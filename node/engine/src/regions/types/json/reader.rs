//! Finds many items of one document, without passing the members of a wide object for each.

use super::places::{Node, Place, Places};
use super::steps;
use std::collections::BTreeMap;
use storage::value::json::Json;

/// Choice: an index takes about as long as so many searches.
const READS_WITHOUT_INDEX: usize = 16;
/// Choice: fewer members are passed in the time of one look into an index.
const WIDE: usize = 32;

/// Where each member of an object begins, and its place.
type Index = BTreeMap<Vec<u8>, (usize, Place)>;

/// What is known of the document that was read last. Whoever changes a document begins another.
#[derive(Default)]
pub(in crate::regions) struct Reader {
    key: Vec<u8>,
    reads: usize,
    /// By where the objects begin.
    objects: BTreeMap<usize, Index>,
}

impl Reader {
    pub(super) fn find<'j>(
        &mut self,
        places: Places<'_>,
        key: &[u8],
        json: &'j Json,
        path: &'j [u8],
    ) -> Option<Node<'j>> {
        if self.key != key {
            *self = Reader { key: key.into(), ..Reader::default() };
        }
        self.reads += 1;
        let (mut len, mut node) = (0, places.root(json));
        for name in steps(path) {
            let members = || places.members(&path[..len], node);
            node = if self.reads > READS_WITHOUT_INDEX && node.members()?.len() > WIDE {
                let index = || members().map(|own| (own.name.into(), (own.value.at(), own.place))).collect();
                let (at, place) = *self.objects.entry(node.value.at()).or_insert_with(index).get(name)?;
                Node { name, value: json.item_at(at), place }
            } else {
                members().find(|own| own.name == name)?
            };
            len += 1 + name.len();
        }
        Some(node)
    }
}
