//! What a query has changed, as its reply counts it.

/// Labels count for each node, and indexes for each property. A value that replaces another counts as set and as removed.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct Statistics {
    pub labels_added: u64,
    pub labels_removed: u64,
    pub nodes_created: u64,
    pub properties_set: u64,
    pub properties_removed: u64,
    pub edges_created: u64,
    pub nodes_deleted: u64,
    pub edges_deleted: u64,
    pub indexes_created: u64,
    pub indexes_deleted: u64,
}

impl Statistics {
    /// In the order of the reply, without those that are 0.
    pub fn counts(&self) -> impl Iterator<Item = (&'static str, u64)> + Clone + use<> {
        let all = [
            ("Labels added", self.labels_added),
            ("Labels removed", self.labels_removed),
            ("Nodes created", self.nodes_created),
            ("Properties set", self.properties_set),
            ("Properties removed", self.properties_removed),
            ("Relationships created", self.edges_created),
            ("Nodes deleted", self.nodes_deleted),
            ("Relationships deleted", self.edges_deleted),
            ("Indices created", self.indexes_created),
            ("Indices deleted", self.indexes_deleted),
        ];
        all.into_iter().filter(|&(_, count)| count > 0)
    }
}
