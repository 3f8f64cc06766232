//! What has happened to an index at this node, for FT.INFO.

use super::Index;
use super::document::{Document, Input};
use crate::error::shown;
use crate::schema::{Kind, Schema};
use proto::lock;
use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

#[derive(Default, Debug)]
pub(crate) struct Statistics {
    /// By dialect, from 1 on.
    pub queries: [AtomicU64; 4],
    pub renewals: Mutex<Renewals>,
    /// By the field's number in the schema.
    pub misfits: Mutex<BTreeMap<usize, Misfits>>,
}

#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct Renewals {
    pub count: u64,
    pub freed_bytes: u64,
    /// Time for reading the documents again: of all renewals, and of the last one that has begun.
    pub total_us: u64,
    pub last_us: u64,
}

/// Documents that were left out for the value of a field.
#[derive(Clone, Default, Debug)]
pub(crate) struct Misfits {
    pub count: u64,
    pub last_key: Vec<u8>,
    pub last_error: Vec<u8>,
}

pub(crate) const MISFIT: &str = "A value does not fit its field";
/// Of a value in an error.
const SHOWN_BYTES_MAX: usize = 128;

impl Index {
    pub(crate) fn count_query(&self, dialect: u8) {
        self.statistics.queries[usize::from(dialect.clamp(1, 4)) - 1].fetch_add(1, Ordering::Relaxed);
    }

    /// A step of a renewal has taken so long.
    pub fn count_renewing(&self, time: Duration) {
        let mut renewals = lock(&self.statistics.renewals);
        renewals.total_us += time.as_micros() as u64;
        renewals.last_us += time.as_micros() as u64;
    }

    pub(super) fn count_misfit(&self, schema: &Schema, document: &Document<'_>, field: usize) {
        self.failures.count.fetch_add(1, Ordering::Relaxed);
        *lock(&self.failures.last_key) = document.key.to_vec();
        let error = match (&schema.fields[field].kind, &document.fields[field]) {
            (Kind::Numeric, Input::Bytes(text)) => {
                format!("Invalid numeric value: '{}'", shown(&text[..text.len().min(SHOWN_BYTES_MAX)]))
            }
            (Kind::Vector(kind), Input::Bytes(blob)) if blob.len() != kind.blob_bytes() => {
                format!(
                    "Could not add vector with blob size {} (expected size {})",
                    blob.len(),
                    kind.blob_bytes()
                )
            }
            _ => MISFIT.into(),
        };
        let mut all = lock(&self.statistics.misfits);
        let misfits = all.entry(field).or_default();
        *misfits =
            Misfits { count: misfits.count + 1, last_key: document.key.to_vec(), last_error: error.into() };
    }
}
