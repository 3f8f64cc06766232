//! Makes regions of servers, cuts the links between them, and waits until they have each other's writes.

use crate::{Client, DEADLINE, Server, Value, cli, eventually_or};

/// The names that [`unite`] gives, in order.
pub const NAMES: [&str; 3] = ["eu", "us", "asia"];

/// Starts single servers with these arguments, and makes each a region.
pub fn start<const N: usize>(args: &[&str]) -> [Server; N] {
    let servers = [(); N].map(|()| Server::shoal(&[&["--save", ""], args].concat()));
    unite(&servers.each_ref());
    servers
}

/// The first creates a region, and the others join it and are filled. Each is a single server, or any node of a cluster.
pub fn unite(servers: &[&Server]) {
    tool(servers[0], &["create", NAMES[0]]);
    servers[1..].iter().zip(&NAMES[1..]).for_each(|(server, name)| join(server, name, servers[0]));
}

pub fn join(server: &Server, name: &str, other: &Server) {
    let (other, timeout) = (format!("127.0.0.1:{}", other.port), DEADLINE.as_secs().to_string());
    tool(server, &["join", name, &other, "--timeout", &timeout]);
}

/// What `shoal-cli region` prints for this server. It must succeed.
pub fn tool(server: &Server, words: &[&str]) -> String {
    cli::succeeds(cli::region(&["-p", &server.port.to_string()], words))
}

/// What `shoal-cli region` prints for this server. It must end with the exit code 1.
pub fn tool_fails(server: &Server, words: &[&str]) -> String {
    let ended = cli::region(&["-p", &server.port.to_string()], words).output().expect("it runs");
    assert_eq!(ended.status.code(), Some(1), "{words:?}: {}", cli::text(&ended));
    cli::text(&ended)
}

/// Runs `write` while two regions send each other nothing, and waits until both have everything.
pub fn apart<T>(pair: [&Server; 2], write: impl FnOnce() -> T) -> T {
    let tell = |verb| {
        for [from, to] in [pair, [pair[1], pair[0]]] {
            from.client().ok(&format!("REGION {verb} {}", status(to, "name")));
        }
    };
    tell("PAUSE");
    let result = write();
    tell("RESUME");
    settle(&pair, 1);
    result
}

/// Waits until `others` regions have the writes of each of these primaries.
pub fn settle(primaries: &[&Server], others: usize) {
    // What arrives can cause a write: a region that has prolonged a key brings it back.
    for primary in primaries.iter().chain(primaries) {
        wait_for_others(&mut primary.client(), others);
    }
}

/// Waits until `others` regions have the writes of this connection's server.
pub fn wait_for_others(client: &mut Client, others: usize) {
    let reply = client.run(&format!("REGION WAIT {others} {}", DEADLINE.as_millis() * 2 / 3));
    assert_eq!(reply, others.to_string(), "REGION WAIT: {}", client.run("REGION STATUS"));
}

/// Waits until each of these primaries knows that all regions have everything. A push then begins a new run of a list; before that it
/// stays in a row with its region's last one.
pub fn rest(primaries: &[&Server]) {
    for primary in primaries {
        let is_settled = || status(primary, "ledger_unsettled") == "0";
        eventually_or("all changes are settled", is_settled, || primary.run("REGION STATUS"));
    }
}

/// A field of REGION STATUS. Empty outside a region.
pub fn status(server: &Server, name: &str) -> String {
    text(field(&server.client().call("REGION STATUS"), name))
}

/// What REGION STATUS says about another region. Empty if it does not know that.
pub fn link(server: &Server, region: &str, name: &str) -> String {
    let status = server.client().call("REGION STATUS");
    let mut links = field(&status, "regions").and_then(Value::as_list).unwrap_or_default().iter();
    text(links.find(|link| text(field(link, "name")) == region).and_then(|link| field(link, name)))
}

/// Waits until the link to another region has this state. An empty one: until the region is gone.
pub fn wait_for_link(server: &Server, region: &str, state: &str) {
    let what = format!("the link to {region} is '{state}'");
    eventually_or(&what, || link(server, region, "state") == state, || server.run("REGION STATUS"));
}

fn field<'v>(map: &'v Value, name: &str) -> Option<&'v Value> {
    map.as_list()?.as_chunks::<2>().0.iter().find(|pair| pair[0].as_text() == Some(name)).map(|pair| &pair[1])
}

fn text(value: Option<&Value>) -> String {
    match value {
        Some(Value::Int(number)) => number.to_string(),
        other => other.and_then(Value::as_text).unwrap_or_default().to_string(),
    }
}
