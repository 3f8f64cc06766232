//! INFO as Prometheus reads it. Names, labels and kinds are those of redis_exporter (`exporter/exporter.go` and `info.go` of
//! github.com/oliver006/redis_exporter at cd5941f), so that its boards and alert rules work. What only Shoal has begins with
//! `shoal_`.
//!
//! Invariant: each number stands in a text that a command answers as well. Nothing is counted twice.

use super::metric_names::{OF_FEED, OF_REDIS, OWN};
use Kind::{Counter as C, Gauge as G};
use std::collections::BTreeMap;
use std::fmt::{Display, Write};

/// Those of LATENCY HISTOGRAM, from a microsecond to 8 s.
const LATENCY_BUCKETS: u32 = 24;

/// What Prometheus takes a metric for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    Gauge,
    Counter,
    Summary,
    Histogram,
}

/// Fields of INFO that `instance_info` has as labels.
const INSTANCE: [&str; 11] = [
    "role",
    "redis_version",
    "redis_build_id",
    "redis_mode",
    "os",
    "maxmemory_policy",
    "tcp_port",
    "run_id",
    "process_id",
    "master_replid",
    "shoal_version",
];

/// Metrics that become one page. The samples of one name stand together there, as the format demands.
#[derive(Default)]
pub struct Metrics {
    /// By full name: its lines.
    families: BTreeMap<String, String>,
}

/// A line `name:value` of INFO and the section that it stands in.
struct Field<'a> {
    section: &'a str,
    name: &'a str,
    value: &'a str,
}

fn fields(info: &str) -> Vec<Field<'_>> {
    let mut section = "";
    let mut fields = Vec::new();
    for line in info.lines() {
        if let Some(title) = line.strip_prefix("# ") {
            section = title;
        } else if let Some((name, value)) = line.split_once(':') {
            fields.push(Field { section, name, value });
        }
    }
    fields
}

/// The value after `name=` in `a=1,b=2`; empty: there is none.
fn part<'a>(text: &'a str, name: &str) -> &'a str {
    let mut parts = text.split(',').filter_map(|part| part.split_once('='));
    parts.find(|(n, _)| *n == name).map_or("", |(_, value)| value)
}

/// A value of INFO as a number, in digits; `None`: it is none.
fn number(value: &str) -> Option<&str> {
    match value {
        "ok" | "true" | "yes" | "up" => Some("1"),
        "err" | "fail" | "false" | "no" | "down" => Some("0"),
        _ => value.parse::<f64>().is_ok().then_some(value),
    }
}

fn per(value: &str, divisor: f64) -> f64 {
    value.parse::<f64>().unwrap_or(0.0) / divisor
}

impl Metrics {
    /// Adds a sample. `from`: the command or field that says the same, for people who meet the name in Prometheus.
    pub fn add(&mut self, name: &str, kind: Kind, from: &str, labels: &[(&str, &str)], value: impl Display) {
        self.add_part(name, "", kind, from, labels, value);
    }

    /// As [`Metrics::add`], for what a summary or histogram consists of. `part`: what follows the name.
    fn add_part(
        &mut self,
        name: &str,
        part: &str,
        kind: Kind,
        from: &str,
        labels: &[(&str, &str)],
        value: impl Display,
    ) {
        let name = if name.starts_with("shoal_") { name.to_string() } else { format!("redis_{name}") };
        if !self.families.contains_key(&name) {
            let kind = match kind {
                Kind::Gauge => "gauge",
                Kind::Counter => "counter",
                Kind::Summary => "summary",
                Kind::Histogram => "histogram",
            };
            self.families.insert(name.clone(), format!("# HELP {name} {from}\n# TYPE {name} {kind}\n"));
        }
        let lines = self.families.get_mut(&name).expect("just inserted");
        let _ = write!(lines, "{name}{part}");
        for (i, (label, text)) in labels.iter().enumerate() {
            let _ = write!(lines, "{}{label}=\"{}\"", if i == 0 { '{' } else { ',' }, Escaped(text));
        }
        let _ = writeln!(lines, "{} {value}", if labels.is_empty() { "" } else { "}" });
    }

    /// The page, in Prometheus's text format 0.0.4.
    pub fn text(&self) -> String {
        self.families.values().map(String::as_str).collect()
    }

    /// Adds what INFO says, from the text of all its sections. `databases`: how many there are; INFO leaves out the empty
    /// ones, and boards do not.
    pub fn add_info(&mut self, text: &str, databases: u16) {
        let fields = fields(text);
        let get = |name: &str| fields.iter().find(|f| f.name == name).map_or("", |f| f.value);
        let mut runs: BTreeMap<&str, &str> = BTreeMap::new();
        // Scripts choose codes, and INFO may show two of them alike.
        let mut errors: BTreeMap<&str, u64> = BTreeMap::new();
        for Field { section, name, value } in &fields {
            match *section {
                "Commandstats" => {
                    let command = name.strip_prefix("cmdstat_").unwrap_or(name);
                    runs.insert(command, value);
                    self.add_command(command, value);
                }
                "Latencystats" => {
                    let command = name.strip_prefix("latency_percentiles_usec_").unwrap_or(name);
                    self.add_percentiles(command, value, runs.get(command).copied().unwrap_or_default());
                }
                "Errorstats" => {
                    let code = name.strip_prefix("errorstat_").unwrap_or(name);
                    *errors.entry(code).or_default() += part(value, "count").parse().unwrap_or(0);
                }
                "Keyspace" => {}
                "Clients" if *name == "refused_commands" => {
                    let from = "refused_commands: 1, with the commands on keys that the node refuses now as its label: all, writes, some or none.";
                    self.add("shoal_refused_commands", G, from, &[("commands", value)], 1)
                }
                "Cold" if *name == "cold_state" => {
                    let from = "cold_state: 1, with the state of cold-dir as its label.";
                    self.add("shoal_cold_state", G, from, &[("state", value)], 1)
                }
                "Regions" if *name == "region_state" => {
                    let from = "region_state: 1, with the state of this region as its label.";
                    self.add("shoal_region_state", G, from, &[("state", value)], 1)
                }
                "Regions" if !name.starts_with("region_") => self.add_region(value),
                "Changes" if value.starts_with("stream=") => self.add_feed(value),
                "Replication" if self.add_link(name, value, [get("master_host"), get("master_port")]) => {}
                _ => self.add_field(name, value),
            }
        }
        for (code, count) in errors {
            self.add("errors_total", C, "INFO errorstats", &[("err", code)], count);
        }
        for db in (0..databases).map(|db| format!("db{db}")) {
            self.add_database(&db, get(&db));
        }
        let labels = INSTANCE.map(|name| (name, get(name)));
        self.add("instance_info", G, "INFO", &labels, 1);
        if get("role") == "slave" {
            let labels = [("master_host", "master_host"), ("master_port", "master_port")];
            let mut labels = labels.map(|(label, field)| (label, get(field))).to_vec();
            labels.push(("read_only", get("slave_read_only")));
            self.add("slave_info", G, "INFO replication", &labels, 1);
        }
    }

    /// Adds what CLUSTER INFO says.
    pub fn add_cluster_info(&mut self, text: &str) {
        fields(text).iter().for_each(|field| self.add_field(field.name, field.value));
    }

    fn add_field(&mut self, field: &str, value: &str) {
        let Some(value) = number(value) else { return };
        if let Some((_, name, kind, meaning)) = OWN.iter().find(|(name, ..)| *name == field) {
            return self.add(name, *kind, &format!("{field}: {meaning}"), &[], value);
        }
        match OF_REDIS.iter().find(|(name, ..)| *name == field) {
            Some(("latest_fork_usec", name, kind)) => self.add(name, *kind, field, &[], per(value, 1e6)),
            Some((_, name, kind)) => self.add(name, *kind, field, &[], value),
            None if field.starts_with("cluster_") => self.add(field, G, field, &[], value),
            None => {}
        }
    }

    fn add_command(&mut self, command: &str, value: &str) {
        let (labels, from) = ([("cmd", command)], "INFO commandstats");
        self.add("commands_total", C, from, &labels, part(value, "calls"));
        self.add("commands_duration_seconds_total", C, from, &labels, per(part(value, "usec"), 1e6));
        self.add("commands_rejected_calls_total", C, from, &labels, part(value, "rejected_calls"));
        self.add("commands_failed_calls_total", C, from, &labels, part(value, "failed_calls"));
    }

    /// `value`: `p50=1.5,p99=3`. `runs`: how often the command ran, as `commandstats` says it.
    fn add_percentiles(&mut self, command: &str, value: &str, runs: &str) {
        let (name, from) = ("latency_percentiles_usec", "INFO latencystats");
        // The directive may name a percentile twice, but a series must be there once.
        let mut seen = std::collections::BTreeSet::new();
        let parts = value.split(',').filter_map(|part| part.split_once('='));
        for (percent, time) in parts.filter(|(percent, _)| seen.insert(*percent)) {
            // The exporter has percentages here, and boards ask for them.
            let quantile = percent.strip_prefix('p').unwrap_or(percent);
            self.add(name, Kind::Summary, from, &[("cmd", command), ("quantile", quantile)], time);
        }
        for (end, field) in [("_sum", "usec"), ("_count", "calls")] {
            self.add_part(name, end, Kind::Summary, from, &[("cmd", command)], part(runs, field));
        }
    }

    /// Adds how often a command took at most so many microseconds: ascending, each count with those before it. Prometheus sums
    /// histograms bucket by bucket, so all have the same buckets.
    pub fn add_latencies(&mut self, command: &str, steps: &[(u64, u64)], sum_us: u64) {
        let (name, from) = ("commands_latencies_usec", "LATENCY HISTOGRAM");
        let up_to = |limit: u64| steps.iter().rfind(|(us, _)| *us <= limit).map_or(0, |(_, count)| *count);
        let limits = (0..LATENCY_BUCKETS).map(|doublings| (1024 << doublings) / 1000);
        let (buckets, count) = (limits.map(|us: u64| (us.to_string(), up_to(us))), up_to(u64::MAX));
        for (limit, count) in buckets.chain([("+Inf".to_string(), count)]) {
            let labels = [("cmd", command), ("le", limit.as_str())];
            self.add_part(name, "_bucket", Kind::Histogram, from, &labels, count);
        }
        self.add_part(name, "_sum", Kind::Histogram, from, &[("cmd", command)], sum_us);
        self.add_part(name, "_count", Kind::Histogram, from, &[("cmd", command)], count);
    }

    /// Adds a field that says something of one link between a primary and a replica. False: this is none.
    fn add_link(&mut self, field: &str, value: &str, [host, port]: [&str; 2]) -> bool {
        let from = "INFO replication";
        let name = match field {
            "master_link_status" => "master_link_up",
            "master_last_io_seconds_ago" | "master_sync_in_progress" | "slave_repl_offset" => field,
            _ => return self.add_replica(field, value),
        };
        let labels = [("master_host", host), ("master_port", port)];
        self.add(name, G, from, &labels, number(value).unwrap_or("0"));
        true
    }

    fn add_replica(&mut self, field: &str, value: &str) -> bool {
        let is_replica = |number: &str| !number.is_empty() && number.bytes().all(|c| c.is_ascii_digit());
        if !field.strip_prefix("slave").is_some_and(is_replica) {
            return false;
        }
        let labels = [("slave_ip", "ip"), ("slave_port", "port"), ("slave_state", "state")];
        let labels = labels.map(|(label, name)| (label, part(value, name)));
        self.add("connected_slave_offset_bytes", G, "INFO replication", &labels, part(value, "offset"));
        self.add("connected_slave_lag_seconds", G, "INFO replication", &labels, part(value, "lag"));
        true
    }

    /// A line of INFO changes.
    fn add_feed(&mut self, value: &str) {
        let labels = ["stream", "db", "parts"].map(|name| (name, part(value, name)));
        for (field, name, kind, meaning) in OF_FEED {
            self.add(name, *kind, &format!("{field}: {meaning}"), &labels, part(value, field));
        }
    }

    /// `value`: `name=us,state=online,lag_ms=84` and more, of another region.
    fn add_region(&mut self, value: &str) {
        let region = ("region", part(value, "name"));
        let from = "state: 1, with the state of the link to another region as its label.";
        self.add("shoal_region_link_state", G, from, &[region, ("state", part(value, "state"))], 1);
        for (field, name, kind, meaning) in [
            (
                "lag_ms",
                "shoal_region_lag_ms",
                G,
                "Age of the oldest change that the region has not acknowledged.",
            ),
            ("rtt_ms", "shoal_region_rtt_ms", G, "Round-trip time to the region."),
            (
                "missing_ms",
                "shoal_region_missing_ms",
                G,
                "How long the region's changes have not arrived; 0 below 5 s.",
            ),
            (
                "clock_offset_ms",
                "shoal_region_clock_offset_ms",
                G,
                "How far the region's clock is ahead of this node's.",
            ),
            (
                "slots_different",
                "shoal_region_slots_different",
                G,
                "Slots of this node whose data were found to differ from the region.",
            ),
            (
                "last_compared_ms",
                "shoal_region_last_compared_ms",
                G,
                "Time since all slots were compared with the region; -1 if they never were.",
            ),
            (
                "evicted_only_there",
                "shoal_region_evicted_only_there",
                G,
                "Keys that the region's primaries with a link from this node have evicted for themselves alone.",
            ),
            (
                "sent_bytes",
                "shoal_region_sent_bytes_total",
                C,
                "Bytes sent to the region, after compression.",
            ),
            (
                "received_bytes",
                "shoal_region_received_bytes_total",
                C,
                "Bytes of changes from the region, uncompressed.",
            ),
        ] {
            self.add(name, kind, &format!("{field}: {meaning}"), &[region], part(value, field));
        }
    }

    /// `value`: `keys=1,expires=0,avg_ttl=0`; empty for a database without keys.
    fn add_database(&mut self, db: &str, value: &str) {
        let (labels, from) = ([("db", db)], "INFO keyspace");
        let count = |name| number(part(value, name)).unwrap_or("0");
        self.add("db_keys", G, from, &labels, count("keys"));
        self.add("db_keys_expiring", G, from, &labels, count("expires"));
        if !value.is_empty() {
            self.add("db_avg_ttl_seconds", G, from, &labels, per(count("avg_ttl"), 1e3));
        }
    }
}

/// The value of a label. Users choose some of them: codes of errors, names of commands, hosts.
struct Escaped<'a>(&'a str);

impl Display for Escaped<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        for c in self.0.chars() {
            match c {
                '\\' => f.write_str("\\\\")?,
                '"' => f.write_str("\\\"")?,
                '\n' => f.write_str("\\n")?,
                c => f.write_char(c)?,
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// INFO and CLUSTER INFO of a node that has all that they can say.
    const INFO: &str = "# Replication\r\nrole:slave\r\nmaster_host:db\"1\\\r\nmaster_port:6379\r\nmaster_link_status:up\r\n\
        master_last_io_seconds_ago:3\r\nmaster_sync_in_progress:0\r\nslave_repl_offset:70\r\nslave_read_only:1\r\n\
        slave0:ip=10.0.0.2,port=6380,state=online,offset=60,lag=1\r\nslave_priority:100\r\n\r\n\
        # Commandstats\r\ncmdstat_get:calls=4,usec=2000000,usec_per_call=500000.00,rejected_calls=1,failed_calls=2\r\n\r\n\
        # Latencystats\r\nlatency_percentiles_usec_get:p50=1.003,p99.9=7.5\r\n\r\n\
        # Errorstats\r\nerrorstat_MY\"CODE\\:count=2\r\nerrorstat_MY\"CODE\\:count=3\r\n\r\n\
        # Keyspace\r\ndb1:keys=9,expires=2,avg_ttl=1500,subexpiry=3\r\n";
    const CLUSTER_INFO: &str = "cluster_state:fail\r\ncluster_slots_assigned:5\r\ncluster_stats_messages_sent:8\r\n\
        cluster_can_fail_over:yes\r\ncluster_leader:-\r\ncluster_unserved_0:a sentence\r\n";

    fn shown() -> String {
        let mut metrics = Metrics::default();
        metrics.add_info(INFO, 2);
        metrics.add_cluster_info(CLUSTER_INFO);
        metrics.add_latencies("get", &[(1, 2), (4, 3)], 6);
        metrics.text()
    }

    #[test]
    fn lines_become_samples_with_labels() {
        let text = shown();
        for line in [
            r#"redis_master_link_up{master_host="db\"1\\",master_port="6379"} 1"#,
            r#"redis_slave_repl_offset{master_host="db\"1\\",master_port="6379"} 70"#,
            r#"redis_slave_info{master_host="db\"1\\",master_port="6379",read_only="1"} 1"#,
            r#"redis_connected_slave_offset_bytes{slave_ip="10.0.0.2",slave_port="6380",slave_state="online"} 60"#,
            r#"redis_connected_slave_lag_seconds{slave_ip="10.0.0.2",slave_port="6380",slave_state="online"} 1"#,
            "redis_slave_priority 100",
            r#"redis_commands_total{cmd="get"} 4"#,
            r#"redis_commands_duration_seconds_total{cmd="get"} 2"#,
            r#"redis_commands_failed_calls_total{cmd="get"} 2"#,
            r#"redis_latency_percentiles_usec{cmd="get",quantile="99.9"} 7.5"#,
            r#"redis_latency_percentiles_usec_sum{cmd="get"} 2000000"#,
            r#"redis_latency_percentiles_usec_count{cmd="get"} 4"#,
            r#"redis_commands_latencies_usec_bucket{cmd="get",le="2"} 2"#,
            r#"redis_commands_latencies_usec_bucket{cmd="get",le="4"} 3"#,
            r#"redis_commands_latencies_usec_bucket{cmd="get",le="8589934"} 3"#,
            r#"redis_commands_latencies_usec_bucket{cmd="get",le="+Inf"} 3"#,
            r#"redis_db_keys{db="db0"} 0"#,
            r#"redis_db_keys{db="db1"} 9"#,
            r#"redis_db_avg_ttl_seconds{db="db1"} 1.5"#,
            "redis_cluster_state 0",
            "redis_cluster_slots_assigned 5",
            "redis_cluster_messages_sent_total 8",
            "shoal_cluster_can_fail_over 1",
        ] {
            assert!(text.lines().any(|l| l == line), "{line}\n{text}");
        }
        assert!(!text.contains("unserved") && !text.contains("leader"), "{text}");
    }

    #[test]
    fn a_percentile_that_is_named_twice_is_one_series() {
        let mut metrics = Metrics::default();
        metrics.add_percentiles("get", "p50=1,p99=2,p50=1", "calls=1,usec=1");
        assert_eq!(metrics.text().matches("quantile=").count(), 2);
    }

    #[test]
    fn what_users_name_stays_in_its_label() {
        let text = shown();
        assert!(text.lines().any(|l| l == r#"redis_errors_total{err="MY\"CODE\\"} 5"#), "{text}");
        assert_eq!(Escaped("a\nb\\\"\u{e9}").to_string(), "a\\nb\\\\\\\"\u{e9}");
    }
}
