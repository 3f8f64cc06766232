//! Messages and invalidations from other nodes come before the reply to a command that is sent after their cause was answered.

use crate::one_server::Routers;
use crate::router_order::{routers, send};
use tests::{Client, Cluster, eventually};

/// What comes before the reply to PING.
fn pushes(client: &mut Client) -> Vec<String> {
    client.send(&["PING"]).unwrap();
    std::iter::repeat_with(|| client.receive_text()).take_while(|text| text != "PONG").collect()
}

fn listener(mut client: Client, line: &str) -> Client {
    client.ok("HELLO 3");
    client.ok(line);
    pushes(&mut client);
    client
}

#[test]
fn a_cache_hears_of_a_write_before_its_next_reply() {
    let routers = routers();
    let (mut cache, mut writer) =
        (listener(routers.client(0), "CLIENT TRACKING ON BCAST"), routers.client(2));
    for _ in 0..100 {
        writer.ok("INCR a");
        let heard = pushes(&mut cache);
        assert!(heard.iter().any(|push| push.starts_with("invalidate")), "{heard:?}");
    }
}

#[test]
fn a_cache_is_flushed_instead_of_waiting_for_a_silent_primary() {
    let routers = routers();
    let mut cache = listener(routers.client(0), "CLIENT TRACKING ON");
    routers.nodes[2].server.freeze();
    assert!(pushes(&mut cache).contains(&"invalidate (nil)".into()));
}

#[test]
fn a_blocked_client_gets_its_messages() {
    let routers = routers();
    let (mut subscriber, mut other) = (listener(routers.client(0), "SUBSCRIBE news"), routers.client(1));
    send(&mut subscriber, "BLPOP a 0; PING;");
    routers.count_blocked(2, "1");
    other.ok("PUBLISH news 1");
    assert_eq!(subscriber.receive_text(), "message news 1");
    other.ok("RPUSH a job");
    assert_eq!([subscriber.receive_text(), subscriber.receive_text()], ["a job", "PONG"]);
}

#[test]
fn a_subscriber_hears_its_own_script_before_its_next_reply() {
    let routers = routers();
    let mut subscriber = listener(routers.client(0), "SUBSCRIBE news");
    for _ in 0..40 {
        send(&mut subscriber, "EVAL redis.call([[PUBLISH]],[[news]],1) 1 a; PING;");
        assert_eq!([(); 3].map(|()| subscriber.receive_text()), ["(nil)", "message news 1", "PONG"]);
    }
}

#[test]
fn a_subscriber_hears_its_own_message_before_its_next_reply() {
    let routers = routers();
    let mut subscriber = listener(routers.client(0), "SUBSCRIBE news");
    send(&mut subscriber, "PUBLISH news a; PUBLISH news b;");
    assert_eq!([(); 4].map(|()| subscriber.receive_text()), ["1", "message news a", "1", "message news b"]);
}

#[test]
fn publishers_at_several_nodes_are_heard_in_their_order() {
    let routers = routers();
    let mut subscriber = listener(routers.client(0), "SUBSCRIBE news");
    let mut publishers = [1, 0, 2].map(|node| routers.client(node));
    for _ in 0..30 {
        for (number, publisher) in publishers.iter_mut().enumerate() {
            publisher.ok(&format!("PUBLISH news {number}"));
        }
        publishers[2].ok("EVAL redis.call('PUBLISH','news',3) 1 a");
        assert_eq!(pushes(&mut subscriber), [0, 1, 2, 3].map(|number| format!("message news {number}")));
    }
}

#[test]
fn publish_at_the_plain_port_counts_the_subscribers_of_replicas() {
    let nodes =
        Cluster::new().replicas(2).args(&["--port-face", "plain", "--cluster-node-timeout", "60000"]).start();
    let mut publisher = nodes[0].client();
    let _own = listener(nodes[0].client(), "SUBSCRIBE news");
    assert_eq!(publisher.run("PUBLISH news 1"), "1");
    assert!(!publisher.text("CLIENT LIST").contains("cmd=publish"), "it has not gone through the router");
    let _other = listener(nodes[1].client(), "PSUBSCRIBE n*");
    for node in &nodes {
        assert_eq!(node.client().run("PUBLISH news 2"), "2");
    }
}

#[test]
fn publish_counts_a_subscriber_that_comes_or_goes_meanwhile_if_it_gets_the_message() {
    let routers = routers();
    let (mut subscriber, mut publisher) = (listener(routers.client(0), "PING"), routers.client(1));
    for change in ["SUBSCRIBE news;", "UNSUBSCRIBE news;"].repeat(200) {
        send(&mut publisher, "PUBLISH other 1; PUBLISH news 1;");
        send(&mut subscriber, change);
        let counts = [publisher.receive_text(), publisher.receive_text()];
        let got = pushes(&mut subscriber).iter().filter(|push| *push == "message news 1").count();
        assert_eq!(counts, ["0".into(), got.to_string()]);
    }
}

#[test]
fn publish_counts_the_receivers_of_a_long_message_and_does_not_wait_for_a_silent_node() {
    let routers = routers();
    let _subscribers = [0, 0, 1, 2].map(|node| listener(routers.client(node), "SUBSCRIBE news"));
    assert_eq!(routers.client(1).run(&format!("PUBLISH news {}", "x".repeat(200_000))), "4");
    routers.nodes[2].server.freeze();
    assert_eq!(routers.client(1).run("PUBLISH news 1"), "3");
}

#[test]
fn publish_does_not_overtake_a_subscription_that_waits_for_other_nodes() {
    let routers = Routers::of(Cluster::new().shards(3).args(&["--workers", "1"]));
    let (mut subscriber, mut publisher) = (listener(routers.client(0), "SUBSCRIBE old"), routers.client(0));
    let id = subscriber.run("CLIENT ID");
    let bytes_read = || {
        let line = routers.nodes[0].client().run(&format!("CLIENT LIST ID {id}"));
        line.split(' ').find(|field| field.starts_with("tot-net-in=")).unwrap().to_string()
    };
    let before = bytes_read();
    routers.nodes[2].server.freeze();
    send(&mut subscriber, "SUBSCRIBE new;");
    eventually("the router has read SUBSCRIBE", || bytes_read() != before);
    assert_eq!(publisher.run("PUBLISH new 1"), "1");
    assert_eq!([subscriber.receive_text(), subscriber.receive_text()], ["subscribe new 2", "message new 1"]);
}

#[test]
fn bcast_tells_only_of_keys_that_the_user_may_read() {
    let routers = routers();
    let mut writer = routers.client(1);
    routers
        .nodes
        .iter()
        .for_each(|node| _ = node.client().ok("ACL SETUSER app on nopass +@all ~{?}app %W~*"));
    let mut cache = routers.client(0);
    cache.ok("AUTH app any");
    let mut cache = listener(cache, "CLIENT TRACKING ON BCAST");
    // At the client's node, and at another.
    for tag in ["{b}", "{a}"] {
        writer.ok(&format!("MSET {tag}app 1 {tag}secret 1"));
        writer.ok(&format!("SET {tag}secret 2"));
        let mut heard = pushes(&mut cache);
        heard.retain(|push| push != "invalidate (nil)");
        assert_eq!(heard, [format!("invalidate {tag}app")]);
    }
    routers.nodes[0].client().ok("ACL SETUSER app ~{?}secret");
    writer.ok("SET {a}secret 3");
    assert_eq!(pushes(&mut cache), ["invalidate {a}secret"]);
}
