//! The groups of commands, one row each. COMMAND DOCS, ACL categories, MODULE LIST and HOTKEYS read this table.

use super::acl;
use storage::Kind;

/// A module of Redis whose commands are part of this server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Module {
    pub name: &'static str,
    /// Whose commands, replies and files these are: 2.8.2 is 20802. Vector sets are part of Redis 8, which calls them 1.
    pub version: u32,
}

const BLOOM: Module = Module { name: "bf", version: 20_802 };
const JSON: Module = Module { name: "ReJSON", version: 20_803 };
const SERIES: Module = Module { name: "timeseries", version: 81_000 };
const VECTOR_SET: Module = Module { name: "vectorset", version: 1 };
const SEARCH: Module = Module { name: "search", version: 21_005 };
const GRAPH: Module = Module { name: "graph", version: 42_201 };

impl Module {
    /// Each once, in the order of their groups.
    pub fn all() -> Vec<Module> {
        let mut all: Vec<Module> = ROWS.iter().filter_map(|row| row.2).collect();
        all.dedup();
        all
    }
}

macro_rules! groups {
    ($($group:ident => $row:expr,)*) => {
        /// Section of the command reference that a command belongs to.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub enum Group {
            $($group),*
        }

        impl Group {
            pub const ALL: &[Group] = &[$(Group::$group),*];
        }

        /// Name, ACL category, module, and the type of the values. Groups of one module stand together.
        const ROWS: &[(&str, u64, Option<Module>, Option<Kind>)] = &[$($row),*];
    };
}

groups! {
    Generic => ("generic", acl::KEYSPACE, None, None),
    String => ("string", acl::STRING, None, Some(Kind::Str)),
    List => ("list", acl::LIST, None, Some(Kind::List)),
    Set => ("set", acl::SET, None, Some(Kind::Set)),
    SortedSet => ("sorted-set", acl::SORTEDSET, None, Some(Kind::ZSet)),
    Hash => ("hash", acl::HASH, None, Some(Kind::Hash)),
    Stream => ("stream", acl::STREAM, None, Some(Kind::Stream)),
    Array => ("array", acl::ARRAY, None, Some(Kind::Array)),
    Bitmap => ("bitmap", acl::BITMAP, None, Some(Kind::Str)),
    HyperLogLog => ("hyperloglog", acl::HYPERLOGLOG, None, Some(Kind::Str)),
    Bloom => ("bf", acl::BLOOM, Some(BLOOM), Some(Kind::Bloom)),
    Cuckoo => ("cf", acl::CUCKOO, Some(BLOOM), Some(Kind::Cuckoo)),
    CountMin => ("cms", acl::CMS, Some(BLOOM), Some(Kind::CountMin)),
    TopK => ("topk", acl::TOPK, Some(BLOOM), Some(Kind::TopK)),
    TDigest => ("tdigest", acl::TDIGEST, Some(BLOOM), Some(Kind::TDigest)),
    Json => ("json", acl::JSON, Some(JSON), Some(Kind::Json)),
    // Vector sets have no category in Redis either.
    Vector => ("vector_set", 0, Some(VECTOR_SET), Some(Kind::VectorSet)),
    Search => ("search", acl::SEARCH, Some(SEARCH), None),
    Series => ("timeseries", acl::TIMESERIES, Some(SERIES), Some(Kind::Series)),
    Graph => ("graph", acl::GRAPH, Some(GRAPH), Some(Kind::PropertyGraph)),
    Geo => ("geo", acl::GEO, None, Some(Kind::ZSet)),
    PubSub => ("pubsub", acl::PUBSUB, None, None),
    Transactions => ("transactions", acl::TRANSACTION, None, None),
    Connection => ("connection", acl::CONNECTION, None, None),
    Server => ("server", 0, None, None),
    Cluster => ("cluster", 0, None, None),
    Scripting => ("scripting", acl::SCRIPTING, None, None),
}

impl Group {
    pub const fn name(self) -> &'static str {
        ROWS[self as usize].0
    }
    pub(crate) const fn acl(self) -> u64 {
        ROWS[self as usize].1
    }
    /// The module that has these commands in Redis.
    pub const fn module(self) -> Option<&'static str> {
        match ROWS[self as usize].2 {
            Some(module) => Some(module.name),
            None => None,
        }
    }
    /// The type that its commands are for.
    pub const fn kind(self) -> Option<Kind> {
        ROWS[self as usize].3
    }
}
