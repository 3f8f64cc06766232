//! All tests with real processes. One executable is compiled and linked in a fraction of the time of forty.
//!
//! A new file is named here, or `house.rs` fails.

#[path = "../src/certificates.rs"]
mod certificates;
mod change_feeds;

mod acl_databases;
mod across_shards;
mod addresses;
mod any_router;
mod audit;
mod backup;
mod backup_owner;
mod backup_place;
mod backup_start;
mod broken_links;
mod builds;
mod busy_replicas;
mod clients;
mod cluster_commands;
mod cluster_secret;
mod cluster_tool;
mod containers;
mod continuous_backup;
mod debugger;
mod decisions;
mod durability;
mod errands;
mod everything;
mod extremes;
mod failover;
mod flash;
mod flash_disk;
mod full_sync;
mod graph_jobs;
mod graphs;
mod guards;
mod hand_over;
mod health;
mod hot_keys;
mod house;
mod http;
mod import;
mod imports;
mod joining;
mod key_by_key;
mod leaving;
mod loading;
mod local_cluster;
mod logs_of_redis;
mod lost_shards;
mod memory;
mod messages;
mod mirror;
mod notifications;
mod odd_words;
mod old_habits;
mod older_replicas;
mod one_server;
mod operators;
mod order;
mod own_copies;
mod persistence;
mod plain_port;
mod readiness;
mod recovery;
mod redirects;
mod regions;
mod regions_compression;
mod regions_copies;
mod regions_home;
mod regions_indexes;
mod regions_local;
mod regions_memory;
mod regions_mending;
mod regions_merging;
mod regions_repair;
mod regions_resyncs;
mod regions_shards;
mod regions_under_load;
mod replicas_first;
mod replication;
mod reply_fields;
mod reserved_connections;
mod rights;
mod rolling_restart;
mod router;
mod router_links;
mod router_order;
mod router_pops;
mod router_pushes;
mod search;
mod search_in_cluster;
mod seeds;
mod sentinel;
mod series;
mod service;
mod shared_functions;
mod shared_users;
mod sketches;
mod slot_room;
mod strangers;
mod tls;
mod tls_ports;
mod turns;
mod upstream;
mod valkey_words;
mod vectors;
mod verify;
mod versions;
mod wait;
mod ways;
mod whole_cluster;
mod whole_copies;
mod whole_scripts;
mod workers;
mod zones;

/// These tests mostly wait, so two run on each core. Cargo's settings could only name a fixed number.
extern "C" fn double_test_threads() {
    if std::env::var_os("RUST_TEST_THREADS").is_none() {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        // SAFETY: this runs before `main`, so there is no other thread.
        unsafe { std::env::set_var("RUST_TEST_THREADS", (2 * cores).to_string()) };
    }
}

#[used]
#[unsafe(link_section = ".init_array")]
static BEFORE_MAIN: extern "C" fn() = double_test_threads;
