//! Where another server is, and as whom this node logs in there.

use crate::config::NodeSettings;
use crate::config::bytes::to_bytes;
use proto::ClusterView;
use proto::view::NodeView;

/// How the password begins with which a node logs in at a member (H9).
pub(super) const PREFIX: &[u8] = b"\0shoal-node 1\0";
/// Instead of [`PREFIX`] if the node has neither a secret nor a login. The connection keeps its user, such as that of a certificate.
pub(super) const PREFIX_WITHOUT_LOGIN: &[u8] = b"\0shoal-node 0\0";

/// Address, TLS and login of a server.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Target {
    pub host: String,
    pub port: u16,
    pub is_tls: bool,
    /// The words after AUTH; empty: no login.
    pub login: Vec<Vec<u8>>,
    /// The address of this machine to connect from; empty: any.
    pub from: String,
}

impl Target {
    /// A server without a login.
    pub fn new(host: &str, port: u16, is_tls: bool) -> Target {
        Target { host: host.into(), port, is_tls, login: Vec::new(), from: String::new() }
    }

    /// Logs in with a password, unless that is empty. Without a user it is the form that servers before Redis 6 know too.
    pub fn with_login(self, user: &str, password: &str) -> Target {
        let login = match (user, password) {
            (_, "") => Vec::new(),
            ("", _) => vec![to_bytes(password)],
            _ => vec![to_bytes(user), to_bytes(password)],
        };
        Target { login, ..self }
    }

    /// This node's primary, which may be any server that speaks Redis's replication.
    pub fn of_primary(settings: &NodeSettings, host: &str, port: u16) -> Target {
        Target::new(host, port, settings.is_replication_tls)
            .with_login(&settings.masteruser, &settings.masterauth)
    }

    /// Another node of the cluster. `port_for`: its port with TLS, or without.
    pub fn of_node(settings: &NodeSettings, host: &str, port_for: impl FnOnce(bool) -> u16) -> Target {
        let is_tls = settings.is_replication_tls;
        Target::new(host, port_for(is_tls), is_tls).with_login(node_user(settings), &settings.masterauth)
    }

    /// As [`Target::of_node`], of any member. This node's own announced address may not lead back to it.
    pub fn of_member(settings: &NodeSettings, view: &ClusterView, node: &NodeView) -> Target {
        let host = if node.id == view.myself { own_host(settings) } else { &node.ip };
        Target::of_node(settings, host, |is_tls| node.client_port(is_tls))
    }

    /// Logs in also where nodes have no password: on a connection that is used again, that ends the rights of its last user.
    pub fn with_node_login(self, settings: &NodeSettings) -> Target {
        Target { login: vec![to_bytes(node_user(settings)), to_bytes(&settings.masterauth)], ..self }
    }
}

/// A server whose default user has no password accepts a login only if it names that user.
pub(super) fn node_user(settings: &NodeSettings) -> &str {
    if settings.masteruser.is_empty() { "default" } else { &settings.masteruser }
}

/// Whether these words of AUTH name the node that is meant.
pub(super) fn has_proof(login: &[Vec<u8>]) -> bool {
    login.last().is_some_and(|password| without_prefix(password).is_some())
}

pub(super) fn without_prefix(password: &[u8]) -> Option<&[u8]> {
    password.strip_prefix(PREFIX).or_else(|| password.strip_prefix(PREFIX_WITHOUT_LOGIN))
}

/// An address at which this node listens.
pub fn own_host<'a>(settings: &'a NodeSettings) -> &'a str {
    let bound = settings.bind.iter().map(|address| address.trim_start_matches('-'));
    let bound = bound.filter(|address| !address.is_empty());
    let rank = |address: &'a str| match address {
        "*" | "0.0.0.0" => (0, "127.0.0.1"),
        "::" | "::*" => (2, "::1"),
        single => (1, single),
    };
    bound.map(rank).min_by_key(|(rank, _)| *rank).map_or("127.0.0.1", |(_, host)| host)
}

/// The command that logs in with these words. `None`: there are none.
pub fn auth_command(login: &[Vec<u8>]) -> Option<Vec<&[u8]>> {
    (!login.is_empty())
        .then(|| std::iter::once(&b"AUTH"[..]).chain(login.iter().map(Vec::as_slice)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Config;

    fn settings(pairs: &[(&str, &str)]) -> NodeSettings {
        let mut config = Config::default();
        for (name, value) in pairs {
            config.reset_and_set(name, &value.split(' ').map(String::from).collect::<Vec<_>>()).unwrap();
        }
        NodeSettings::from(&config)
    }

    #[test]
    fn nodes_name_the_default_user_and_replicas_do_not() {
        let settings = settings(&[("masterauth", "pw")]);
        assert_eq!(Target::of_node(&settings, "h", |_| 1).login, [&b"default"[..], b"pw"]);
        assert_eq!(Target::of_primary(&settings, "h", 1).login, [b"pw"]);
    }

    #[test]
    fn a_node_reaches_itself_where_it_listens() {
        for (bind, host) in [
            ("* -::*", "127.0.0.1"),
            ("-::* 10.0.0.1 ::1", "10.0.0.1"),
            ("-::*", "::1"),
            ("::1 0.0.0.0", "127.0.0.1"),
        ] {
            assert_eq!(own_host(&settings(&[("bind", bind)])), host, "{bind}");
        }
    }
}
