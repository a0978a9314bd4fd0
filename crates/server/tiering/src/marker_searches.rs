//! Caches the outcomes of transactions that are open at the end of a remote segment, so that each
//! fetch need not scan for their markers again.

use std::collections::{BTreeMap, VecDeque};

use ottla_log::storage::log::Log;
use ottla_wire::common::uuid::Uuid;
use parking_lot::Mutex;

const SEGMENTS_KEPT: usize = 4096;

#[derive(Clone)]
pub struct MarkerSearch {
    pub next_offset: i64,
    /// The leader epoch just before `next_offset`. A log with another epoch there has diverged.
    pub epoch: Option<i32>,
    /// For each producer id, whether its first transaction marker is an abort.
    pub aborts: BTreeMap<i64, bool>,
}

#[derive(Default)]
pub struct MarkerSearches(Mutex<VecDeque<(Uuid, MarkerSearch)>>);

impl MarkerSearches {
    /// Resumes the cached marker search after a segment, or starts a new one at `from`.
    pub fn resume(&self, segment_id: Uuid, log: &Log, from: i64) -> MarkerSearch {
        let known = self
            .0
            .lock()
            .iter()
            .find(|(id, _)| *id == segment_id)
            .map(|(_, search)| search.clone());
        let known = known.filter(|search| {
            search.next_offset <= log.high_watermark()
                && log.epoch_of(search.next_offset - 1) == search.epoch
        });
        known.unwrap_or(MarkerSearch {
            next_offset: from,
            epoch: None,
            aborts: BTreeMap::new(),
        })
    }

    pub fn keep(&self, segment_id: Uuid, search: &MarkerSearch) {
        let mut all = self.0.lock();
        all.retain(|(id, _)| *id != segment_id);
        all.truncate(SEGMENTS_KEPT - 1);
        all.push_front((segment_id, search.clone()));
    }
}
