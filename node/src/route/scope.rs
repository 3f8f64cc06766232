//! What each command means at `router-port`, where the cluster looks like one server. A command with keys belongs to their owners. Every
//! other one stands in [`SCOPES`], by its own name or by that of its container.

use engine::Spec;
use engine::execute::away::Join;
use engine::spec::key;
use std::collections::BTreeMap;
use std::sync::LazyLock;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Scope {
    Keys,
    /// Its declaration or its function asks all primaries.
    AllShards,
    /// The router asks several nodes, and joins their answers so.
    AllNodes(Join),
    /// What all nodes have alike.
    Cluster,
    Connection,
    Node,
    Refused,
}

const SCOPES: &[(Scope, &str)] = &[
    (
        Scope::AllShards,
        "dbsize flushall flushdb keys randomkey scan wait waitaof info graph.list script|exists script|flush script|kill script|load \
         function|delete function|flush function|kill function|load function|restore function|stats ft.aggregate ft.hybrid ft.info \
         ft.profile ft.search ft.spellcheck ft.tagvals ts.mget ts.mrange ts.mrevrange ts.queryindex ts.querylabels",
    ),
    (Scope::AllNodes(Join::AllSucceeded), "save bgsave bgrewriteaof client|pause client|unpause"),
    (Scope::AllNodes(Join::Min), "lastsave"),
    (Scope::AllNodes(Join::Sum), "publish"),
    (Scope::AllNodes(Join::SumByName), "pubsub|numsub pubsub|shardnumsub"),
    (Scope::AllNodes(Join::Distinct), "pubsub|channels pubsub|shardchannels"),
    (Scope::AllNodes(Join::DistinctCount), "pubsub|numpat"),
    (
        Scope::Cluster,
        "config|set function|dump function|list region ft._aliasaddifnx ft._aliasdelifx ft._alterifnx ft._createifnx ft._dropifx \
         ft._dropindexifx ft._list ft.aliasadd ft.aliasdel ft.aliasupdate ft.alter ft.config ft.create ft.dictadd ft.dictdel ft.dictdump \
         ft.drop ft.dropindex ft.explain ft.explaincli ft.syndump ft.synupdate",
    ),
    (
        Scope::Connection,
        "asking auth discard echo exec hello multi ping psubscribe punsubscribe quit replconf reset select subscribe sunsubscribe \
         unsubscribe unwatch acl|whoami script|debug client|caching client|capa client|getname client|getredir client|id \
         client|import-source client|info client|maint_notifications client|no-evict client|no-touch client|reply client|setinfo \
         client|setname client|tracking client|trackinginfo",
    ),
    (
        Scope::Node,
        "acl backup changes client|kill client|list client|unblock command commandlog config|get config|resetstat config|rewrite debug ft.cursor \
         graph.config graph.info hotkeys latency lolwut memory mirror module monitor observe pfselftest \
         role script|show shutdown slowlog time",
    ),
    (
        Scope::Refused,
        "cluster failover psync readonly readwrite replicaof sentinel slaveof ssubscribe swapdb sync trimslots",
    ),
];

impl Scope {
    /// `None`: it has no declaration.
    pub fn of(spec: &Spec) -> Option<Scope> {
        static BY_NAME: LazyLock<BTreeMap<&str, Scope>> = LazyLock::new(|| {
            SCOPES.iter().flat_map(|(scope, names)| names.split(' ').map(|name| (name, *scope))).collect()
        });
        let listed = |name: &str| BY_NAME.get(name).copied();
        if spec.command.keys.iter().any(|keys| keys.flags & key::NOT_KEY == 0) || spec.is_routed {
            return Some(Scope::Keys);
        }
        let (container, subcommand) = spec.full_name.split_once('|').unwrap_or_default();
        let found = listed(&spec.full_name).or((subcommand == "help").then_some(Scope::Node));
        found.or_else(|| listed(container)).or((!spec.command.keys.is_empty()).then_some(Scope::Keys))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use engine::execute::away::Plan;
    use engine::spec::flag;
    use proto::view::NodeView;
    use proto::{ClusterView, Epoch, NodeId};

    fn commands() -> impl Iterator<Item = &'static Spec> {
        crate::commands::table()
            .specs()
            .to_vec()
            .into_iter()
            .filter(|spec| !spec.is_container() || spec.command.arity > -2)
    }

    #[test]
    fn each_command_has_a_scope_and_none_about_data_is_one_nodes() {
        let lacking =
            Vec::from_iter(commands().filter(|spec| Scope::of(spec).is_none()).map(|spec| &spec.full_name));
        assert!(lacking.is_empty(), "SCOPES must say what these mean at the router: {lacking:?}");
        let view =
            ClusterView::new(Epoch(1), NodeId([1; 20]), vec![NodeView::primary(NodeId([1; 20]), Vec::new())]);
        let is_wrong = |spec: &&Spec| {
            let is_spread =
                matches!(Plan::of(&view, spec, &[b"", b"0"]), Plan::Everywhere(_) | Plan::Pages(_));
            let is_of_data =
                spec.has(flag::WRITE | flag::READONLY | flag::WHOLE_DB) && !spec.has(flag::ADMIN);
            match Scope::of(spec).expect("just seen") {
                Scope::AllShards => !is_spread && !spec.has(flag::SCATTERED) && spec.full_name != "info",
                Scope::Node | Scope::Connection => {
                    is_spread
                        || is_of_data && !ABOUT_NO_KEYS.iter().any(|name| spec.full_name.starts_with(name))
                }
                _ => is_spread,
            }
        };
        let wrong = Vec::from_iter(commands().filter(is_wrong).map(|spec| &spec.full_name));
        assert!(wrong.is_empty(), "{wrong:?}");
    }

    /// They have the flags of reads or writes, as in Redis and its modules.
    const ABOUT_NO_KEYS: [&str; 5] = ["lolwut", "ft.config|help", "ft.cursor", "graph.config", "graph.info"];

    #[test]
    fn each_listed_name_is_a_command() {
        let table = crate::commands::table();
        let is_known = |name: &str| table.specs().iter().any(|spec| spec.full_name == name);
        let unknown = Vec::from_iter(
            SCOPES.iter().flat_map(|(_, names)| names.split(' ')).filter(|name| !is_known(name)),
        );
        assert!(unknown.is_empty(), "{unknown:?}");
    }

    #[test]
    fn the_manual_prints_the_table() {
        let row = |meaning: &str, is_meant: fn(Scope) -> bool| {
            let names =
                SCOPES.iter().filter(|(scope, _)| is_meant(*scope)).flat_map(|(_, names)| names.split(' '));
            let mut names = Vec::from_iter(names.map(|name| name.replace('|', " ").to_uppercase()));
            names.sort();
            format!("| {meaning} | {} |\n", names.join(", "))
        };
        let table = [
            "| scope | commands |\n|---|---|\n| the owners of its keys | all that name keys |\n".to_string(),
            row("all shards", |scope| matches!(scope, Scope::AllShards | Scope::AllNodes(_))),
            row("what all nodes have alike", |scope| scope == Scope::Cluster),
            row("this connection", |scope| scope == Scope::Connection),
            row("the node that you are connected to", |scope| scope == Scope::Node),
            row("none, since they are [refused](#what-is-refused)", |scope| scope == Scope::Refused),
        ];
        let page = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/router.md"))
            .expect("the page");
        assert!(page.contains(&table.concat()), "docs/router.md needs this table:\n{}", table.concat());
    }
}
