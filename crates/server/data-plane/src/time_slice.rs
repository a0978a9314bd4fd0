//! Lets a request for many partitions share its thread with other requests.
//!
//! An append that creates files takes many times as long as others, and hundreds of partitions can
//! roll in one request. Until its task yields, the thread serves no socket, and the fetches that it
//! has woken wait behind it.

use std::time::{Duration, Instant};

const SLICE: Duration = Duration::from_millis(1);
/// A request for fewer partitions never yields, so followers get its records in one response.
const PARTITIONS_PER_CHECK: u32 = 8;

#[derive(Default)]
pub(crate) struct TimeSlice {
    partitions: u32,
    /// Set at the first check, so that small requests do not read the clock.
    started: Option<Instant>,
}

impl TimeSlice {
    /// Counts a partition, and yields to other tasks if the slice is over.
    pub(crate) async fn next_partition(&mut self) {
        self.partitions += 1;
        if !self.partitions.is_multiple_of(PARTITIONS_PER_CHECK) {
            return;
        }

        if self.started.get_or_insert_with(Instant::now).elapsed() >= SLICE {
            tokio::task::yield_now().await;
            self.started = Some(Instant::now());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Waker};

    use super::*;

    #[test]
    fn only_a_request_for_many_partitions_yields_after_its_slice() {
        let mut slice = TimeSlice {
            partitions: 0,
            started: Some(Instant::now() - SLICE),
        };
        let context = &mut Context::from_waker(Waker::noop());

        for _ in 1..PARTITIONS_PER_CHECK {
            assert!(pin!(slice.next_partition()).poll(context).is_ready());
        }

        let mut last = pin!(slice.next_partition());
        assert!(last.as_mut().poll(context).is_pending());
        assert!(last.poll(context).is_ready());
    }
}
