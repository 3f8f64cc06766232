//! The field `state` of OBSERVE HISTORY: what a node is like now, beside its numbers.

use crate::env::Env;
use crate::health::{self, Refuses};
use crate::regions::status;
use crate::shared::Shared;
use proto::resp::{Fields, Reply};

pub fn write<E: Env>(shared: &Shared<E>, out: &mut Reply) {
    let status = shared.status(shared.env.now().mono);
    let (space, findings) = (shared.http.disk_space(), health::findings(shared));
    let refusal = findings.first().filter(|finding| finding.refuses <= Refuses::Writes);
    let has_history = shared.config().get("http-port") != "0";
    out.fields(|f| {
        f.field("has_history").bool(has_history);
        f.text_or_null("refuses", refusal.map(|finding| finding.refuses.name()));
        f.text_or_null("refuses_because", refusal.map(|finding| &*finding.cause));
        f.text("durability", shared.config().get("durability"));
        f.field("is_link_up").bool(status.is_replica && status.is_link_up);
        f.int_or_null("disk_free_bytes", space.map(|(free, _)| free as i64));
        f.int_or_null("disk_bytes", space.map(|(_, size)| size as i64));
        files(shared, f);
        backup(shared, f);
        feeds(shared, f);
        region(shared, f.field("region"));
        f.list("findings", &findings, |out, finding| {
            out.fields(|f| {
                f.text("refuses", finding.refuses.name());
                f.text("code", finding.code);
                f.text("cause", &*finding.cause);
                f.text("advice", finding.advice);
            });
        });
    });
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
    f.int_or_null(
        "backup_age_ms",
        report.restorable.map(|_| report.lag_ms(shared.backup.clock.read(shared.env.now())) as i64),
    );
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
