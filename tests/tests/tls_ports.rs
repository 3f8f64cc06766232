//! TLS on the ports for routers, Sentinel and HTTP; names in the handshake; certificates that change on disk.

use crate::certificates::Authority;
use crate::tls::{TlsClient, ping, start, start_as};
use std::fs;
use std::io::{Read, Write};
use std::net::TcpListener;
use std::os::unix::fs::symlink;
use std::process::Command;
use tests::server::{free_port, shoal_cli_binary};
use tests::{Client, Cluster, DEADLINE, eventually, installed, wait_for};

/// A client that shows the server's own certificate.
fn certified(port: u16, authority: &Authority) -> TlsClient {
    TlsClient::connect(port, authority, Some((authority, "server"))).unwrap()
}

fn is_plain(port: u16) -> bool {
    Client::connect(port).and_then(|mut client| client.try_call(&["PING"])).is_ok()
}

#[test]
fn ports_stay_plain_with_a_warning_until_their_directive_is_set() {
    let authority = Authority::new("doors");
    for door in ["router", "sentinel"] {
        let port = free_port();
        let (server, _) = start(&authority, &[&format!("--{door}-port"), &port.to_string()]);
        assert!(is_plain(port));
        assert!(server.log().contains(&format!("{door}-port is open in plain text")));
        server.client().ok(&format!("CONFIG SET tls-{door} yes"));
        assert!(!is_plain(port) && ping(port, &authority, None).is_err());
        assert_eq!(certified(port, &authority).call("PING").unwrap(), "PONG");
    }
}

#[test]
fn a_router_over_tls_serves_all_shards() {
    let authority = Authority::new("router");
    authority.issue("server");
    let nodes = Cluster::new().shards(2).start();
    assert!(nodes[0].client().run("CONFIG SET tls-router yes").contains("Unable to update TLS"));
    let files = authority.server_args("server").join(" ").replace("--tls", "tls");
    nodes[0].client().ok(&format!("CONFIG SET {files} tls-router yes"));
    let (mut client, long) = (certified(nodes[0].open_router(), &authority), "x".repeat(1 << 20));
    assert_eq!(client.call(&format!("MSET a {long} b {long}")).unwrap(), "OK");
    assert!(client.call("GET a").unwrap() == long && client.call("GET b").unwrap() == long);
}

#[test]
fn a_router_with_an_upstream_needs_no_plain_port() {
    let (authority, port) = (Authority::new("upstream"), free_port());
    let (server, _) = start(&authority, &["--tls-router", "yes"]);
    server
        .client()
        .ok(&format!("CONFIG SET router-upstream 127.0.0.1:{} router-port {port} port 0", free_port()));
    assert_eq!(certified(port, &authority).call("SET k v").unwrap(), "OK");
}

#[test]
fn a_sentinel_over_tls_names_the_tls_port() {
    let authority = Authority::new("sentinel");
    for is_cluster in ["no", "yes"] {
        let (port, bus) = (free_port(), free_port().to_string());
        let (server, tls_port) =
            start(&authority, &["--cluster-enabled", is_cluster, "--cluster-port", &bus]);
        server.run("CLUSTER ADDSLOTSRANGE 0 16383");
        server.client().ok(&format!("CONFIG SET sentinel-port {port} tls-sentinel yes"));
        let mut client = certified(port, &authority);
        let address = format!("127.0.0.1:{tls_port}");
        eventually(&address, || client.call("INFO sentinel").unwrap().contains(&address));
    }
}

#[test]
fn https_demands_a_certificate_for_all_but_the_probes() {
    let (authority, port) = (Authority::new("https"), free_port());
    let (server, _) = start(&authority, &["--http-port", &port.to_string(), "--tls-http", "yes"]);
    let statuses = |own| {
        ["/live", "/ready", "/metrics", "/"].map(|path| {
            let (mut client, mut answer) =
                (TlsClient::connect(port, &authority, own).unwrap(), String::new());
            write!(client.stream, "GET {path} HTTP/1.1\r\nHost: shoal.example\r\n\r\n").unwrap();
            client.stream.read_to_string(&mut answer).unwrap();
            answer[9..12].to_string()
        })
    };
    assert_eq!(statuses(None), ["200", "200", "403", "403"]);
    assert_eq!(statuses(Some((&authority, "server"))), ["200"; 4]);
    server.client().ok("CONFIG SET tls-auth-clients no");
    assert_eq!(statuses(None), ["200"; 4]);
}

#[test]
fn a_replica_sends_the_name_of_its_primary_but_no_address() {
    let authority = Authority::new("sni");
    let (server, _) = start(&authority, &["--tls-replication", "yes"]);
    for (host, sent) in [("localhost", Some("localhost")), ("127.0.0.1", None)] {
        let primary = TcpListener::bind("127.0.0.1:0").unwrap();
        primary.set_nonblocking(true).unwrap();
        server.client().ok(&format!("REPLICAOF {host} {}", primary.local_addr().unwrap().port()));
        let (mut link, _) = wait_for("the replica", || primary.accept().ok());
        link.set_read_timeout(Some(DEADLINE)).unwrap();
        let mut acceptor = rustls::server::Acceptor::default();
        let accepted = wait_for("its first message", || {
            acceptor.read_tls(&mut link).unwrap();
            acceptor.accept().ok()?
        });
        assert_eq!(accepted.client_hello().server_name(), sent);
    }
}

#[test]
fn a_secret_of_kubernetes_is_replaced_with_its_authority() {
    let [old, new, mount] = ["old-secret", "new-secret", "mount"].map(Authority::new);
    old.issue("server");
    new.issue("server");
    symlink(&old.dir, mount.path("..data")).unwrap();
    fs::remove_file(mount.path("ca.crt")).unwrap();
    for file in ["ca.crt", "server.crt", "server.key"] {
        symlink(format!("..data/{file}"), mount.path(file)).unwrap();
    }
    let (_server, port) = start_as(&mount, "server", &[]);
    let mut early = certified(port, &old);
    early.call("PING").unwrap();
    symlink(&new.dir, mount.path("..data_tmp")).unwrap();
    fs::rename(mount.path("..data_tmp"), mount.path("..data")).unwrap();
    eventually("the new files are used", || certified(port, &new).call("PING").is_ok());
    assert!(ping(port, &new, Some((&old, "server"))).is_err(), "the old authority is trusted no more");
    assert_eq!(early.call("PING").unwrap(), "PONG");
}

#[test]
fn half_a_pair_changes_nothing_until_the_key_follows() {
    let authority = Authority::new("half");
    let (server, port) = start(&authority, &["--tls-auth-clients", "no"]);
    let shown = || {
        let mut client = TlsClient::connect(port, &authority, None).unwrap();
        client.call("PING").unwrap();
        client.server_certificate()
    };
    let old = shown();
    authority.issue("next");
    fs::copy(authority.path("next.crt"), authority.path("server.crt")).unwrap();
    eventually("the log says why", || server.log().contains("it is not the key of the certificate"));
    assert_eq!(shown(), old);
    fs::copy(authority.path("next.key"), authority.path("server.key")).unwrap();
    eventually("the new certificate is shown", || shown() != old);
}

#[test]
fn what_openssl_makes_is_accepted_on_both_sides() {
    const SCRIPT: &str = "
        new() { name=$1; shift; openssl req -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout $name.key -subj /CN=$name $@; }
        new ca -x509 -out ca.crt
        new middle -x509 -CA ca.crt -CAkey ca.key -out middle.crt
        new policy -x509 -CA ca.crt -CAkey ca.key -out policy.crt -addext certificatePolicies=critical,1.2.3
        new bare | openssl x509 -req -CA middle.crt -CAkey middle.key | cat - middle.crt > bare.crt";
    let Some(_) = installed("openssl") else { return };
    let folder = Authority::new("openssl");
    let made = Command::new("sh").args(["-ec", SCRIPT]).current_dir(&folder.dir).output().unwrap();
    assert!(made.status.success(), "{made:?}");
    for name in ["middle", "policy", "bare"] {
        for version in ["TLSv1.2", "TLSv1.3"] {
            let (_server, port) = start_as(&folder, name, &["--tls-protocols", version]);
            let words = format!("-p {port} --tls --cacert ca.crt --cert {name}.crt --key {name}.key ping");
            let said = Command::new(shoal_cli_binary())
                .args(words.split(' '))
                .current_dir(&folder.dir)
                .output()
                .unwrap();
            assert_eq!(said.stdout, b"PONG\n", "{name}, {version}: {said:?}");
        }
    }
}
