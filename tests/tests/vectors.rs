//! Vector sets on replicas, in files and in the append-only file have the same links as those that commands made.

use tests::{Client, Server};

const SETS: [(&str, &str); 3] = [("int8", ""), ("float", " NOQUANT M 5"), ("bits", " BIN")];

/// Sixteen numbers that a seed mixes.
fn vector(seed: u32) -> String {
    let mixed = |i: u32| {
        let number = (seed * 16 + i + 1).wrapping_mul(0x9E37_79B1);
        (number ^ number >> 15).wrapping_mul(0x85EB_CA77) >> 20
    };
    let numbers: Vec<String> = (0..16).map(|i| (mixed(i) as i32 - 2048).to_string()).collect();
    format!("VALUES 16 {}", numbers.join(" "))
}

/// Adds elements, gives others new vectors and attributes, and removes some.
fn change(client: &mut Client, steps: std::ops::Range<u32>) {
    for step in steps {
        for (key, options) in SETS {
            let (new, old, gone) = (step % 150, step * 7 % 150, step * 11 % 150);
            for line in [
                format!("VADD {key} {} e{new}{options}", vector(step)),
                format!("VADD {key} {} e{old}{options} CAS SETATTR {step}", vector(step + 1000)),
                format!("VSETATTR {key} e{new} {{\"n\":{step}}}"),
                format!("VREM {key} e{gone}"),
            ] {
                let reply = client.run(&line);
                assert!(["0", "1"].contains(&&*reply), "{line}: {reply}");
            }
        }
    }
}

fn digest(server: &Server) -> String {
    server.run("DEBUG DIGEST")
}

#[test]
fn replicas_and_files_have_the_same_links() {
    let mut primary = Server::shoal(&["--save", ""]);
    let replica = Server::shoal(&["--save", ""]);
    let mut client = primary.client();
    change(&mut client, 0..200);
    replica.replicate(&primary);
    replica.catch_up(&primary);
    assert_eq!(digest(&replica), digest(&primary), "after a full sync");
    change(&mut client, 200..300);
    assert_eq!(client.run("COPY int8 copy"), "1");
    assert_eq!(client.run(&format!("VADD copy {} new", vector(5))), "1");
    replica.catch_up(&primary);
    assert_eq!(digest(&replica), digest(&primary), "after commands");
    let found = client.run("VSIM int8 ELE e1 WITHSCORES WITHATTRIBS");
    assert!(found.starts_with("e1 "), "{found}");
    assert_eq!(replica.run("VSIM int8 ELE e1 WITHSCORES WITHATTRIBS"), found);
    let before = digest(&primary);
    primary.save_and_restart();
    assert_eq!(digest(&primary), before, "from an RDB file");
    for (key, _) in SETS {
        let count: usize = primary.run(&format!("VCARD {key}")).parse().unwrap();
        (0..150).for_each(|i| _ = primary.run(&format!("VREM {key} e{i}")));
        assert!(count > 50 && primary.run(&format!("EXISTS {key}")) == "0");
    }
}

#[test]
fn a_rewritten_log_has_the_same_links() {
    let mut server = Server::shoal(&["--appendonly", "yes", "--save", ""]);
    let mut client = server.client();
    change(&mut client, 0..150);
    client.run("BGREWRITEAOF");
    change(&mut client, 150..300);
    let before = digest(&server);
    server.save_and_restart();
    assert_eq!(digest(&server), before);
}
