//! docs/metrics.md, made from the metrics of a node that has everything.

use crate::env::Env;
use crate::observe::metric_names::{OF_REDIS, OWN};
use crate::shared::Shared;

const HEAD: &str = "\
# Metrics

All metrics of `/metrics`. [Monitoring](monitoring.md#prometheus-and-grafana) says how to scrape them, and has alerts and a dashboard.
A node shows only those that apply to it: the metrics of flash need `cold-dir`, and those of a cluster need `cluster-enabled`.
Counters start at 0 with the process. `shoal-server --print metrics` prints this page.
";

/// The lines of INFO that are more than a number, or that stand in no table.
const OTHER_LINES: &str = "\
# Clients\nrefused_commands:\ncluster_connections:0\ncluster_enabled:0
# Replication\nrole:slave\nmaster_link_status:up\nmaster_last_io_seconds_ago:0\nmaster_sync_in_progress:0\nslave_repl_offset:0\nslave0:
# Commandstats\ncmdstat_get:
# Latencystats\nlatency_percentiles_usec_get:p50=0
# Errorstats\nerrorstat_ERR:
# Keyspace\ndb0:keys=0
# Cold\ncold_state:
# Changes\nchange_feed0:stream=
# Regions\nregion_state:\nregion0:
";

/// `shared` is a node that has not started.
pub(crate) fn page<E: Env>(shared: &Shared<E>) -> String {
    let text = of_everything(shared);
    let families = Vec::from_iter(text.split("# HELP ").filter_map(Family::parse));
    let (own, others): (Vec<_>, Vec<_>) = families.iter().partition(|family| family.is_own());
    let mut page = format!("{HEAD}\n## Only in Shoal\n\n");
    page.push_str("| metric | type | field of INFO or CLUSTER INFO | meaning |\n|---|---|---|---|\n");
    for family in own {
        let (field, meaning) = family.help.split_once(": ").unwrap_or_default();
        page.push_str(&format!("| `{}` | {} | `{field}` | {meaning} |\n", family.with_labels(), family.kind));
    }
    page.push_str("\n## As in redis_exporter\n\nThese mean what they mean for Redis, with [some differences](monitoring.md#fields-of-info).\n\n");
    page.push_str("| metric | type | field or command that it comes from |\n|---|---|---|\n");
    for family in others {
        page.push_str(&format!("| `{}` | {} | {} |\n", family.with_labels(), family.kind, family.help));
    }
    page
}

fn of_everything<E: Env>(shared: &Shared<E>) -> String {
    shared.observe.events.add("command", 0, 0);
    let fields = OF_REDIS.iter().map(|row| row.0).chain(OWN.iter().map(|row| row.0));
    let info = String::from_iter(fields.map(|field| format!("{field}:0\n"))) + OTHER_LINES;
    let mut metrics = super::metrics::all(shared, &info);
    metrics.add_latencies("get", &[], 0);
    metrics.text()
}

/// All samples of one name.
struct Family<'a> {
    name: &'a str,
    help: &'a str,
    kind: &'a str,
    first_sample: &'a str,
}

impl Family<'_> {
    /// `text` begins behind `# HELP `.
    fn parse(text: &str) -> Option<Family<'_>> {
        let mut lines = text.lines();
        let (name, help) = lines.next()?.split_once(' ')?;
        Some(Family { name, help, kind: lines.next()?.rsplit(' ').next()?, first_sample: lines.next()? })
    }

    fn is_own(&self) -> bool {
        self.help.contains(": ")
    }

    fn with_labels(&self) -> String {
        let Some((_, pairs)) = self.first_sample.split_once('{') else { return self.name.into() };
        let labels = Vec::from_iter(pairs.split(',').filter_map(|pair| Some(pair.split_once('=')?.0)));
        format!("{}{{{}}}", self.name, labels.join(", "))
    }
}
