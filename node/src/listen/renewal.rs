//! Takes up certificates that were replaced on disk (`tls-auto-reload-interval`).
//!
//! Invariant: files come into force only if they fit together, and did not change from the look before until they were read.
//! Half a chain or half a list of authorities would load without an error.

use crate::env::Env;
use crate::shared::Shared;
use crate::tls::{Stamp, TlsSettings};
use std::time::Duration;

/// What earlier looks have found.
#[derive(Default)]
pub struct Renewal {
    seen: Stamp,
    /// The log has said what is wrong with these files.
    refused: Option<Stamp>,
}

/// Waits until it is time to look; for ever if there is nothing to look at.
pub async fn due<E: Env>(shared: &Shared<E>) {
    let interval_s = shared.settings().tls_reload_s;
    if interval_s == 0 || !TlsSettings::is_wanted(&shared.config()) {
        return std::future::pending().await;
    }
    tokio::time::sleep(shared.env.until_next(Duration::from_secs(interval_s))).await;
}

impl Renewal {
    pub async fn look<E: Env>(&mut self, shared: &Shared<E>) {
        let before = std::mem::replace(&mut self.seen, stamp(shared).await);
        if before != self.seen || shared.tls.load().as_ref().is_none_or(|tls| tls.stamp == self.seen) {
            return;
        }
        let config = shared.config().clone();
        let loaded = super::load(&shared.env, &config).await;
        if stamp(shared).await != self.seen {
            return;
        }
        match loaded {
            Ok(tls) => {
                shared.tls.store(Some(tls));
                tracing::info!("The TLS files have changed. New connections use them");
            }
            Err(why) if self.refused.as_ref() != Some(&self.seen) => {
                self.refused = Some(self.seen.clone());
                tracing::warn!("The TLS files have changed, but the old certificates stay in use. {why}");
            }
            Err(_) => {}
        }
    }
}

async fn stamp<E: Env>(shared: &Shared<E>) -> Stamp {
    let (settings, env) = (TlsSettings::from(&shared.config()), shared.env.clone());
    shared.env.blocking(move || env.tls_stamp(&settings)).await
}
