//! The log says who has emptied or changed the server, and no password is found anywhere.

use tests::Server;

const MARK: &str = "hunter2";

#[test]
fn the_log_names_who_flushes_and_who_changes_directives_and_users() {
    let server = Server::start(&["--save", ""]);
    let mut client = server.client();
    for line in ["ACL SETUSER ops on >pw ~* +@all", "AUTH ops pw", "SELECT 3", "FLUSHDB", "SCRIPT FLUSH"] {
        client.ok(line);
    }
    for line in ["MULTI", "CONFIG SET maxmemory 1gb", "FLUSHALL", "EXEC", "ACL DELUSER a b"] {
        client.ok(line);
    }
    client.ok("EVAL return(redis.call('FLUSHDB')) 0");
    client.ok("FT.CONFIG SET TIMEOUT 900");
    assert!(client.run("CONFIG SET maxmemory much").starts_with("ERR"));
    let log = server.log();
    let said: Vec<_> =
        log.lines().filter_map(|line| line.split_once(" at 127.0.0.1:")?.0.rsplit("* ").next()).collect();
    assert_eq!(
        said,
        [
            r#"ACL SETUSER "ops" by user 'default'"#,
            "FLUSHDB of database 3 by user 'ops'",
            "SCRIPT FLUSH by user 'ops'",
            r#"CONFIG SET "maxmemory" "1gb" by user 'ops'"#,
            "FLUSHALL by user 'ops'",
            r#"ACL DELUSER "a" "b" by user 'ops'"#,
            "FLUSHDB of database 3 by user 'ops'",
            r#"FT.CONFIG SET "TIMEOUT" "900" by user 'ops'"#,
        ]
    );
}

#[test]
fn a_marked_password_is_found_nowhere_whether_its_command_runs_or_is_refused() {
    let server = Server::start(&[
        "--save",
        "",
        "--loglevel",
        "debug",
        "--slowlog-log-slower-than",
        "0",
        "--slowlog-max-len",
        "9999",
    ]);
    let (mut admin, mut limited, mut monitor) = (server.client(), server.client(), server.client());
    admin.ok("ACL SETUSER limited on nopass +ping +multi +exec");
    limited.ok("AUTH limited any");
    monitor.ok("MONITOR");
    let lines = [
        "AUTH @",
        "AUTH u @",
        "AUTH u @ more",
        "HELLO 2 AUTH u @",
        "HELLO AUTH u @",
        "MIGRATE h 1 none 0 1 AUTH @",
        "MIGRATE h 1 none 0 1 COPY AUTH2 u @ wrong",
        "CONFIG SET masterauth @",
        "CONFIG SET requirepas @",
        "CONFIG SET port masterauth @",
        "CONFIG SET mirror-auth @ maxmemory much",
        "ACL SETUSER u >@",
        "ACL SETUSER u @",
        "ACL DRYRUN u AUTH @",
        "COMMAND GETKEYS MIGRATE h 1 k 0 1 AUTH @",
        "SENTINEL SET m auth-pass @",
    ];
    for line in lines.map(|line| line.replace('@', MARK)) {
        for client in [&mut admin, &mut limited] {
            for line in [&line, "MULTI", &line, "EXEC"] {
                client.call(line);
            }
        }
    }
    // The next command lacks the user's name, and so makes a user whose name is the password.
    let users = admin.run("ACL LIST");
    admin.ok(&format!("ACL SETUSER >{MARK} on"));
    let mut seen = vec![server.log()];
    for line in ["SLOWLOG GET -1", "ACL LOG 999", "CLIENT LIST", "INFO everything", "PING last"] {
        seen.push(admin.run(line));
    }
    loop {
        let line = monitor.receive_text();
        if line.contains("\"last\"") {
            break;
        }
        seen.push(line);
    }
    seen.push(users);
    assert!(seen[1].contains("(redacted)"));
    seen.iter().for_each(|text| assert!(!text.contains(MARK), "{text}"));
}
