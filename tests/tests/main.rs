//! All tests with real processes. One executable is compiled and linked in a fraction of the time of forty.
//!
//! A new file is named here, or `house.rs` fails.

#[path = "../src/certificates.rs"]
mod certificates;

mod backup;
mod busy_replicas;
mod clients;
mod cluster_commands;
mod cluster_tool;
mod debugger;
mod durability;
mod errands;
mod everything;
mod extremes;
mod failover;
mod flash;
mod flash_disk;
mod full_sync;
mod guards;
mod hand_over;
mod hot_keys;
mod house;
mod http;
mod import;
mod imports;
mod joining;
mod leaving;
mod loading;
mod local_cluster;
mod lost_shards;
mod memory;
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
mod redirects;
mod replicas_first;
mod replication;
mod reply_fields;
mod rights;
mod rolling_restart;
mod router;
mod search;
mod search_in_cluster;
mod sentinel;
mod service;
mod sketches;
mod strangers;
mod tls;
mod upstream;
mod valkey_words;
mod vectors;
mod verify;
mod wait;
mod whole_copies;
mod whole_scripts;
mod workers;
mod zones;
