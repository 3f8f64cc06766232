//! What only this node knows, and may soon make it fail.

use super::{Finding, Refuses};
use crate::env::Env;
use crate::shared::Shared;

pub(super) fn find<E: Env>(shared: &Shared<E>) -> Vec<Finding> {
    let mut findings = Vec::new();
    if let Some(tls) = &*shared.tls.load() {
        for (kind, serial) in tls.expired(shared.env.now().wall) {
            let cause = format!("the {kind} certificate with the serial number {serial} has expired");
            let finding = Finding::new(Refuses::None, "certificate", cause);
            findings.push(finding.advise("Replace it, or new connections may fail."));
        }
    }
    let status = shared.persist.status();
    for (is_ok, cause) in [
        (status.is_last_save_ok, "it could not save its RDB file"),
        (
            status.is_log_ok && status.is_last_rewrite_ok || !shared.settings().appendonly,
            "it could not write its AOF",
        ),
    ] {
        if !is_ok {
            findings.push(Finding::new(Refuses::None, "files", cause).advise("Its log says why."));
        }
    }
    findings
}
