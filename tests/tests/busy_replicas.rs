//! Replicas that are busy with long commands of their primary's stream still take part in the cluster.

use tests::{Client, Server, wait_for};

const MEMBERS: usize = 20_000;
/// Together they take a replica several times as long as a lease lasts.
const COMMANDS: usize = 40;

/// A primary and two replicas, which are its only voters.
fn shard() -> Vec<Server> {
    let nodes = tests::Cluster::new().replicas(2).args(&["--workers", "2"]).start();
    nodes.into_iter().map(|node| node.server).collect()
}

fn offset(client: &mut Client) -> u64 {
    client.info("master_repl_offset").trim().parse().expect("an offset")
}

/// Adds members of a sorted set, many at a time.
fn fill(client: &mut Client, key: &str) {
    let members: Vec<String> = (0..MEMBERS).map(|i| format!("member:{i}")).collect();
    for some in members.chunks(10_000) {
        let mut args = vec!["ZADD", key];
        some.iter().for_each(|member| args.extend(["1", member]));
        assert!(!client.try_call(&args).expect("an answer").is_error());
    }
}

#[test]
fn a_shard_serves_while_its_replicas_are_busy() {
    let nodes = shard();
    let mut primary = nodes[0].client();
    let mut replicas: Vec<Client> = nodes[1..].iter().map(Server::client).collect();
    wait_for("replicas that follow", || {
        replicas.iter_mut().all(|r| r.info("master_link_status").trim() == "up").then_some(())
    });
    ["{t}a", "{t}b"].iter().for_each(|key| fill(&mut primary, key));
    let mut are_behind = |primary: &mut Client| {
        let end = offset(primary);
        replicas.iter_mut().all(|replica| offset(replica) < end)
    };
    wait_for("replicas that have the sets", || (!are_behind(&mut primary)).then_some(()));

    // A replica may keep up with a primary that gets less of the processors. Then the commands are sent again.
    wait_for("replicas that are both busy", || {
        for _ in 0..COMMANDS {
            primary.send(&["ZINTERSTORE", "{t}out", "2", "{t}a", "{t}b"]).expect("the server reads");
        }
        for _ in 0..COMMANDS {
            assert_eq!(primary.receive().expect("an answer").as_int(), Some(MEMBERS as i64));
        }
        let mut served = 0;
        while are_behind(&mut primary) {
            let reply = primary.call("SET elsewhere v");
            assert!(!reply.is_error(), "write {served} while both replicas were busy: {reply:?}");
            served += 1;
        }
        (served > 0).then_some(())
    });
    assert_eq!(primary.info("role").trim(), "master", "nobody took over");
}
