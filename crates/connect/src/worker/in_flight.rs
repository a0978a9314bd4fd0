//! The batches of a source that the brokers have not acknowledged yet, in the order of their polls.
//!
//! Source: `SubmittedRecords`.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;

use ottla_client::ClientError;
use ottla_client::producer::Delivery;
use ottla_connect_api::{Offsets, Written};

/// The bytes in flight from which on a task is not polled.
const MAX_BYTES: usize = 4 << 20;
/// What a record and a batch count besides their bytes.
const RECORD_BYTES: usize = 64;
const BATCH_BYTES: usize = 4096;

/// The topic and the future result of each record. One that was filtered or skipped has none.
pub(super) type Deliveries = Vec<Option<(Arc<str>, Delivery)>>;

/// The results of a batch.
pub(super) struct Acknowledged {
    pub(super) written: Vec<Option<Written>>,
    /// The topics of the records that the brokers do not have, with the reasons.
    pub(super) failures: Vec<(Arc<str>, ClientError)>,
    pub(super) offsets: Offsets,
}

struct Batch {
    results: Pin<Box<dyn Future<Output = Acknowledged> + Send>>,
    bytes: usize,
}

#[derive(Default)]
pub(super) struct InFlight {
    batches: VecDeque<Batch>,
    bytes: usize,
}

impl InFlight {
    pub(super) fn push(&mut self, deliveries: Deliveries, bytes: usize, offsets: Offsets) {
        let bytes = bytes + deliveries.len() * RECORD_BYTES + BATCH_BYTES;
        self.bytes += bytes;
        self.batches.push_back(Batch { results: Box::pin(results(deliveries, offsets)), bytes });
    }

    pub(super) fn is_empty(&self) -> bool {
        self.batches.is_empty()
    }

    pub(super) fn is_full(&self) -> bool {
        self.bytes >= MAX_BYTES
    }

    /// Waits for the oldest batch, if there is one. Dropping the future loses nothing.
    pub(super) async fn next(&mut self) -> Option<Acknowledged> {
        let oldest = self.batches.front_mut()?;
        let acknowledged = oldest.results.as_mut().await;
        self.bytes -= oldest.bytes;
        self.batches.pop_front();
        Some(acknowledged)
    }
}

async fn results(deliveries: Deliveries, offsets: Offsets) -> Acknowledged {
    let (mut written, mut failures) = (Vec::with_capacity(deliveries.len()), Vec::new());
    for delivery in deliveries {
        let mut place = None;
        if let Some((topic, delivery)) = delivery {
            match delivery.wait().await {
                Ok(stored) => place = stored.offset.map(|offset| Written { partition: stored.topic_partition.partition, offset }),
                Err(error) => failures.push((topic, error)),
            }
        }
        written.push(place);
    }
    Acknowledged { written, failures, offsets }
}

/// Where the records of a batch are, while its transaction is open. Records that follow each other
/// in a partition take one entry, because a snapshot may be one transaction.
pub(super) struct Runs(Vec<(Option<Written>, u32)>);

impl Runs {
    pub(super) fn new(written: &[Option<Written>]) -> Runs {
        let runs = written.chunk_by(|one, next| advanced(*one, 1) == *next);
        Runs(runs.map(|run| (run[0], run.len() as u32)).collect())
    }

    pub(super) fn written(&self) -> Vec<Option<Written>> {
        self.0.iter().flat_map(|(first, count)| (0..*count).map(|steps| advanced(*first, steps))).collect()
    }
}

fn advanced(written: Option<Written>, steps: u32) -> Option<Written> {
    written.map(|written| Written { offset: written.offset + i64::from(steps), ..written })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn runs_keep_each_place() {
        let at = |partition, offset| Some(Written { partition, offset });
        let written = [at(0, 5), at(0, 6), None, None, at(0, 7), at(1, 8), at(1, 9), at(1, 11)];
        let runs = Runs::new(&written);
        assert_eq!((runs.0.len(), runs.written()), (5, written.to_vec()));
    }
}
