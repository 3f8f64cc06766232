//! Follows the wall clock (B10). A step back or a large step that lasts ends the term, so that no log spans it.

use super::LOOK;
use super::state::Phase;
use crate::env::Env;
use crate::shared::Shared;
use backup::clock::STEP_MS_MAX;
use std::convert::Infallible;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// A step that is taken back sooner leaves no trace. Choice: NTP corrects a false step within it, and a true one costs only this.
const GRACE: Duration = Duration::from_secs(30);

pub async fn watch<E: Env>(shared: &Shared<E>) -> Infallible {
    let (state, mut agreed) = (&shared.backup, shared.env.now().mono);
    loop {
        tokio::time::sleep(shared.env.until_next(10 * LOOK)).await;
        let now = shared.env.now();
        if state.clock.has_stepped(now) && !shared.env.lacks_rule("B10") {
            if now.mono.since(agreed) < GRACE {
                continue;
            }
            let step_ms = now.wall.0 - state.clock.read(now) as i64;
            // Its next writes would otherwise count later than they happen.
            let has_stepped_back = step_ms < 0 && state.report().phase == Phase::Sending;
            if has_stepped_back || step_ms.unsigned_abs() > STEP_MS_MAX {
                state.has_stepped_back.fetch_or(has_stepped_back, Ordering::Relaxed);
                state.forget_stream();
                let mut report = state.report();
                report.forget_moments(now.wall.0.max(0) as u64);
                report.note_gap(&format!("this node's clock has stepped by {} s", step_ms / 1000));
            }
        }
        state.clock.accept(now);
        agreed = now.mono;
    }
}
