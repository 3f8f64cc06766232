//! The server under the unit that Debian has for Redis: with a filter that ends a process for a system call, and with few files.

use std::fs;
use tests::{Server, Value};

/// `SystemCallFilter=~ @privileged @resources`, as far as a server could come to make such calls.
const REFUSED: [libc::c_long; 24] = [
    libc::SYS_ioprio_set,
    libc::SYS_mbind,
    libc::SYS_migrate_pages,
    libc::SYS_move_pages,
    libc::SYS_sched_setaffinity,
    libc::SYS_sched_setattr,
    libc::SYS_sched_setparam,
    libc::SYS_sched_setscheduler,
    libc::SYS_set_mempolicy,
    libc::SYS_setpriority,
    libc::SYS_setrlimit,
    libc::SYS_fchown,
    libc::SYS_fchownat,
    libc::SYS_clock_settime,
    libc::SYS_clock_adjtime,
    libc::SYS_settimeofday,
    libc::SYS_quotactl,
    libc::SYS_bpf,
    libc::SYS_capset,
    libc::SYS_chroot,
    libc::SYS_setgroups,
    libc::SYS_setresuid,
    libc::SYS_setuid,
    libc::SYS_swapon,
];

/// From now on this thread and what it starts are ended for such a call.
fn filter_system_calls() {
    let step = |code: u32, k: u32, jt: u8| libc::sock_filter { code: code as u16, jt, jf: 0, k };
    const NUMBER: u32 = 0; // of the call, in `struct seccomp_data`
    let mut program = vec![step(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, NUMBER, 0)];
    for (i, call) in REFUSED.iter().enumerate() {
        let to_the_end = (REFUSED.len() - i) as u8;
        program.push(step(libc::BPF_JMP | libc::BPF_JEQ | libc::BPF_K, *call as u32, to_the_end));
    }
    program.push(step(libc::BPF_RET | libc::BPF_K, libc::SECCOMP_RET_ALLOW, 0));
    program.push(step(libc::BPF_RET | libc::BPF_K, libc::SECCOMP_RET_KILL_PROCESS, 0));
    let program = libc::sock_fprog { len: program.len() as u16, filter: program.as_mut_ptr() };
    // SAFETY: the program lives through the call.
    let is_set = unsafe {
        libc::prctl(libc::PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0
            && libc::prctl(libc::PR_SET_SECCOMP, libc::SECCOMP_MODE_FILTER, &raw const program) == 0
    };
    assert!(is_set, "{}", std::io::Error::last_os_error());
}

#[test]
fn it_makes_no_system_call_that_ends_a_service() {
    // The filter ends with its thread, and the other tests may run on this one.
    std::thread::spawn(serve_under_the_filter).join().expect("the server serves");
}

fn serve_under_the_filter() {
    let home = Server::start(&[]);
    let (config, users) = (home.dir.join("shoal.conf"), home.dir.join("users.acl"));
    fs::write(&config, "maxmemory 1gb\n").expect("the folder is ours");
    fs::write(&users, "user default on nopass ~* &* +@all\n").expect("the folder is ours");
    filter_system_calls();
    for mode in ["no", "yes"] {
        let mut server = Server::start(&["--save", "3600 1"]);
        server.shut_down("NOSAVE");
        server.restart_with_file(
            &config,
            &["--appendonly", "yes", "--cluster-enabled", mode, "--aclfile", users.to_str().expect("text")],
        );
        let mut client = server.client();
        for line in
            ["CONFIG SET maxmemory 2gb", "CONFIG REWRITE", "ACL SAVE", "BGREWRITEAOF", "CONFIG SET hz 20"]
        {
            client.ok(line);
        }
        if mode == "no" {
            client.ok("SET key value");
            client.ok("EVAL return(1) 0");
            client.ok("FLUSHALL ASYNC");
        }
        server.shut_down("SAVE");
    }
}

#[test]
fn as_many_clients_are_served_as_files_may_be_open() {
    let maxclients = |server: &Server| match &server.client().ok("CONFIG GET maxclients") {
        Value::Array(pair) => pair[1].as_text().expect("text").to_string(),
        other => panic!("{other:?}"),
    };
    assert_eq!(maxclients(&Server::start_with_open_files(1024, 4096, &["--maxclients", "3000"])), "3000");
    let server = Server::start_with_open_files(1024, 4096, &["--maxclients", "100"]);
    server.client().ok("CONFIG SET maxclients 3000");
    let server = Server::start_with_open_files(1024, 2000, &["--workers", "4"]);
    assert_eq!(maxclients(&server), "1872");
    assert!(server.log().contains("maxclients has been reduced to 1872"), "{}", server.log());
}
