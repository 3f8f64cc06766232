//! Configurations that protect less than they seem to. Each is allowed, and said in the log at start;
//! `docs/security.md` lists them.

use crate::config::Config;
use crate::config::bytes::to_bytes;
use engine::acl::User;

/// What to say about a configuration, given the user of connections without a login.
pub fn warnings(config: &Config, default_user: &User) -> Vec<&'static str> {
    let is = |name: &str, value: &str| config.get(name) == value;
    let has_file = !is("aclfile", "");
    let password = to_bytes(config.get("requirepass"));
    let mut found = Vec::new();
    if has_file && default_user.is_open() {
        found.push(
            "There is an ACL file, but clients need no password: its user 'default' has none. Add 'user default off' to the file",
        );
    }
    if !password.is_empty() && (default_user.is_open() || !default_user.is_password(&password)) {
        found.push("requirepass has no effect: the password of the user 'default' comes from the ACL file, a 'user' line or the cluster's shared users");
    }
    let has_passwords = !default_user.is_open() || has_file || !config.users.is_empty();
    let is_bus_open = is("cluster-enabled", "yes") && is("cluster-secret", "") && is("tls-cluster", "no");
    if has_passwords && is_bus_open {
        found.push(
            "Clients need a password, but the cluster bus does not: whoever reaches its port can join the cluster. Set cluster-secret or tls-cluster",
        );
    }
    let is_local =
        |address: &str| matches!(address.trim_start_matches('-'), "127.0.0.1" | "::1" | "localhost");
    if !has_passwords && is_bus_open && !config.get("bind").split_whitespace().all(is_local) {
        found.push(
            "The cluster bus takes connections from all machines, also where protected-mode keeps clients out: whoever reaches its port can join the cluster. Set cluster-secret, tls-cluster or bind",
        );
    }
    if !is("durability", "async") && !is("cluster-enabled", "yes") {
        found.push(
            "durability needs cluster-enabled yes: this server acknowledges writes before a replica has them. Use WAIT, or a cluster of one shard",
        );
    }
    if !is("replicaof", "") && is("cluster-enabled", "yes") {
        found.push(
            "replicaof has no effect with cluster-enabled yes. Remove it, and use shoal-cli cluster add-node --replica or CLUSTER REPLICATE",
        );
    }
    found.extend(plain_beside_tls(config));
    found
}

/// Ports and links without encryption, at a node that offers TLS to clients.
fn plain_beside_tls(config: &Config) -> Vec<&'static str> {
    let is_on = |name: &str| !matches!(config.get(name), "" | "0" | "no");
    if !["tls-port", "tls-router", "tls-sentinel"].into_iter().any(is_on) {
        return Vec::new();
    }
    let lacks = |used: &str, tls: &str| is_on(used) && !is_on(tls);
    let traps = [
        (is_on("port"), "Clients can avoid TLS: 'port' is open in plain text. Set port 0"),
        (
            lacks("router-port", "tls-router"),
            "Clients can avoid TLS: router-port is open in plain text. Set tls-router yes",
        ),
        (
            lacks("sentinel-port", "tls-sentinel"),
            "Clients can avoid TLS: sentinel-port is open in plain text. Set tls-sentinel yes",
        ),
        (
            lacks("http-port", "tls-http"),
            "Clients can avoid TLS: http-port is open in plain text. Set tls-http yes",
        ),
        (
            lacks("cluster-enabled", "tls-cluster"),
            "Clients have TLS, but the cluster bus is in plain text. Set tls-cluster yes",
        ),
        (
            lacks("cluster-enabled", "tls-replication") || lacks("replicaof", "tls-replication"),
            "Clients have TLS, but replication is in plain text. Set tls-replication yes",
        ),
        (
            lacks("mirror-target", "tls-mirror"),
            "Clients have TLS, but the link to mirror-target is in plain text. Set tls-mirror yes",
        ),
        (
            lacks("router-upstream", "tls-upstream"),
            "Clients have TLS, but links to router-upstream are in plain text. Set tls-upstream yes",
        ),
    ];
    traps.into_iter().filter_map(|(is_met, text)| is_met.then_some(text)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use engine::acl::Rules;

    fn count(directives: &[(&str, &str)], rules: &[&[u8]]) -> usize {
        let mut config = Config::default();
        for (name, value) in directives {
            config.set(name, &[value.to_string()], true).unwrap();
        }
        let table = crate::commands::table();
        let reader = Rules { table: &table, has_all_channels: true };
        let mut user = reader.default_user();
        reader.apply_all(&mut user, rules).unwrap();
        warnings(&config, &user).len()
    }

    #[test]
    fn plain_text_is_named_only_beside_tls() {
        assert_eq!(count(&[("tls-port", "1")], &[]), 1);
        for (used, value, tls) in [
            ("router-port", "2", "tls-router"),
            ("sentinel-port", "2", "tls-sentinel"),
            ("http-port", "2", "tls-http"),
            ("replicaof", "a 2", "tls-replication"),
            ("mirror-target", "a:2", "tls-mirror"),
            ("router-upstream", "a:2", "tls-upstream"),
        ] {
            let all = [("port", "0"), (used, value), ("tls-port", "1"), (tls, "yes")];
            assert_eq!([2, 3, 4].map(|len| count(&all[..len], &[])), [0, 1, 0], "{used}");
        }
    }

    #[test]
    fn each_trap_is_said_and_nothing_else() {
        assert_eq!(count(&[], &[]), 0);
        assert_eq!(count(&[("cluster-enabled", "yes")], &[]), 1);
        assert_eq!(count(&[("cluster-enabled", "yes"), ("bind", "127.0.0.1 -::1")], &[]), 0);
        let in_sync = [("durability", "in-sync"), ("cluster-enabled", "yes"), ("bind", "::1")];
        assert_eq!([count(&in_sync[..1], &[]), count(&in_sync, &[])], [1, 0]);
        let replica = [("replicaof", "a 2"), in_sync[1], in_sync[2]];
        assert_eq!([count(&replica[..1], &[]), count(&replica, &[])], [0, 1]);
        assert_eq!(count(&[("requirepass", "x")], &[b"resetpass", b">x"]), 0);
        assert_eq!(count(&[("aclfile", "f")], &[b"off"]), 0);
        assert_eq!(count(&[("aclfile", "f")], &[]), 1);
        assert_eq!(count(&[("requirepass", "x")], &[b"resetpass", b">y"]), 1);
        let cluster = [("cluster-enabled", "yes"), ("requirepass", "x")];
        assert_eq!(count(&cluster, &[b"resetpass", b">x"]), 1);
        let secret = [cluster[0], cluster[1], ("cluster-secret", "s")];
        assert_eq!(count(&secret, &[b"resetpass", b">x"]), 0);
    }
}
