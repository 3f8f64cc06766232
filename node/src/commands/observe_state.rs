//! The field `state` of OBSERVE HISTORY: what a node is like now, beside its numbers.

use crate::env::Env;
use crate::memory::usage;
use crate::regions::status;
use crate::shared::Shared;
use engine::execute::sharing::Sharing;
use engine::settings::EvictionPolicy;
use proto::resp::{Fields, Reply};

pub(super) const IS_FULL: &str = "maxmemory is reached, and no key may be evicted";
pub(super) const IS_DOWN: &str = "the cluster is down";
pub(super) const LACKS_LEASE: &str = "the primary has no lease from the voters";
pub(super) const LACKS_REPLICAS: &str = "too few replicas are in sync";
pub(super) const IS_BEHIND: &str = "the region is behind, or is a copy";

pub fn write<E: Env>(shared: &Shared<E>, out: &mut Reply) {
    let status = shared.status(shared.env.now().mono);
    let (space, refusal) = (shared.http.disk_space(), refusal(shared));
    let has_history = shared.config().get("http-port") != "0";
    out.fields(|f| {
        f.field("has_history").bool(has_history);
        f.text_or_null("refuses", refusal.map(|(what, _)| what));
        f.text_or_null("refuses_because", refusal.map(|(_, why)| why));
        f.text("durability", shared.config().get("durability"));
        f.field("is_link_up").bool(status.is_replica && status.is_link_up);
        f.int_or_null("disk_free_bytes", space.map(|(free, _)| free as i64));
        f.int_or_null("disk_bytes", space.map(|(_, size)| size as i64));
        files(shared, f);
        backup(shared, f);
        feeds(shared, f);
        region(shared, f.field("region"));
    });
}

/// Whether a primary refuses `all` commands on its keys or only `writes`, and why. Follows `engine::execute::admission`.
pub(super) fn refusal<E: Env>(shared: &Shared<E>) -> Option<(&'static str, &'static str)> {
    let (status, settings) = (shared.status(shared.env.now().mono), shared.settings());
    let is_down = settings.engine.cluster_require_full_coverage
        && shared.view.load().as_ref().is_some_and(|view| !view.is_ok);
    let lacks_lease = settings.is_cluster && !status.is_replica && !status.has_lease;
    let is_behind = shared.regions.data.registry().is_some_and(|known| known.phase == regions::Phase::Behind);
    Some(match () {
        () if status.is_loading => ("all", "data are being loaded"),
        () if shared.backup.is_restoring.load(std::sync::atomic::Ordering::Relaxed) => {
            ("all", "restore-from has not filled them yet")
        }
        () if status.is_busy => ("all", "a script runs for too long"),
        () if is_down && !settings.engine.cluster_allow_reads_when_down => ("all", IS_DOWN),
        () if lacks_lease => ("all", LACKS_LEASE),
        () if is_down => ("writes", IS_DOWN),
        () if status.sharing == Sharing::Unconfirmed => {
            ("all", "the latest users and functions may be missing")
        }
        () if status.is_replica => return None,
        () if status.is_log_failing => ("writes", "the AOF cannot be written"),
        () if status.is_save_failing => ("writes", "the RDB file cannot be saved"),
        () if status.is_short_of_copies || settings.engine.min_replicas_to_write > status.good_replicas => {
            ("writes", LACKS_REPLICAS)
        }
        () if is_behind => ("writes", IS_BEHIND),
        () if shared.regions.data.is_ledger_full.load(std::sync::atomic::Ordering::Relaxed) => {
            ("writes", "the changes kept for an unreachable region exceed region-ledger-max")
        }
        () if shared.pause.holds_writes(shared.env.now().mono) => ("writes", "CLIENT PAUSE holds them"),
        () if is_full(shared) => ("writes", IS_FULL),
        () => return None,
    })
}

fn is_full<E: Env>(shared: &Shared<E>) -> bool {
    let (settings, keyspace) = (shared.settings(), &shared.engine.keyspace);
    let (limit, policy) = (settings.engine.maxmemory, settings.engine.maxmemory_policy);
    let has_expiring = || (0..keyspace.databases()).any(|db| keyspace.expires_len(db) > 0);
    let may_evict = policy != EvictionPolicy::NoEviction && (!policy.is_volatile() || has_expiring());
    let may_make_room = may_evict || shared.cold.makes_room(shared.env.now().mono);
    let lost = shared.room.lost.load(std::sync::atomic::Ordering::Relaxed);
    limit > 0 && !may_make_room && keyspace.used_bytes() + usage::counted(shared) + lost > limit
}

/// `rdb` and `aof` are `off`, `ok`, `writing` or `failed`.
fn files<E: Env>(shared: &Shared<E>, f: &mut Fields) {
    let (status, settings) = (shared.persist.status().clone(), shared.settings());
    let rdb = match () {
        () if !status.is_last_save_ok => "failed",
        () if status.is_saving => "writing",
        () if settings.save.is_empty() => "off",
        () => "ok",
    };
    let aof = match () {
        () if !settings.appendonly => "off",
        () if !status.is_log_ok || !status.is_last_rewrite_ok => "failed",
        () if status.is_rewriting || !status.is_log_complete => "writing",
        () => "ok",
    };
    f.text("rdb", rdb);
    // Until the first save LASTSAVE is the time of the start.
    let age_s = (shared.env.now().wall.0 / 1000 - status.last_save_s).max(0);
    f.int_or_null("rdb_age_s", (status.saves > 0).then_some(age_s));
    f.text("aof", aof);
    f.int("aof_bytes", status.log_bytes as i64);
}

/// `backup` is `backup_state` of INFO.
fn backup<E: Env>(shared: &Shared<E>, f: &mut Fields) {
    let report = shared.backup.report().clone();
    f.text("backup", report.state());
    f.int_or_null("backup_age_ms", report.restorable.map(|_| report.lag_ms(shared.env.now().wall) as i64));
    f.text("backup_error", &report.last_error);
}

/// As in INFO changes.
fn feeds<E: Env>(shared: &Shared<E>, f: &mut Fields) {
    // The patterns are for administrators alone.
    let digest =
        xxhash_rust::xxh3::xxh3_64(shared.config().get(crate::config::changes::DIRECTIVE).as_bytes());
    f.text(
        "feeds_digest",
        &if shared.changes.feeds.is_on() { format!("{digest:016x}") } else { String::new() },
    );
    f.list("feeds", &crate::changes::report::all(shared), |out, feed| {
        out.fields(|f| {
            f.text("stream", &feed.stream);
            f.int("db", feed.db.into());
            f.text("state", feed.state);
            f.int("waiting_bytes", feed.waiting_bytes as i64);
            f.int("lag_ms", feed.lag_ms as i64);
            feed.counters.iter().for_each(|(name, count)| f.int(name, *count as i64));
            f.int_or_null("loss_age_ms", feed.loss_age_ms);
            f.text("last_error", &feed.last_error);
        });
    });
}

/// Null for a node that belongs to no region.
fn region<E: Env>(shared: &Shared<E>, out: &mut Reply) {
    let Some(own) = status::of(shared) else { return out.null() };
    out.fields(|f| {
        f.text("name", &own.name);
        f.text("state", own.state);
        f.list("others", &own.others, |out, other| {
            out.fields(|f| {
                f.text("name", &other.name);
                f.text("address", &other.address);
                f.text("state", other.state);
                f.int("lag_ms", other.lag_ms as i64);
                f.int("missing_ms", status::missing_ms(shared, other) as i64);
                other.numbers.iter().for_each(|(name, number)| f.int(name, *number));
                f.text("last_error", &other.last_error);
            });
        });
    });
}
