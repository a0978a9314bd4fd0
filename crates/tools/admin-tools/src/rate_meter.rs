//! Measures produce rates from recent samples of log end offsets.

use std::collections::{BTreeMap, VecDeque};

use ottla_wire::common::topic_partition::TopicPartition;

/// The number of samples to average, so that one slow response does not distort the rate.
const WINDOW_SAMPLES: usize = 5;

type Offsets = BTreeMap<TopicPartition, i64>;

/// Measures how fast offsets advance.
#[derive(Debug, Default)]
pub struct Meter(VecDeque<(u64, Offsets)>);

impl Meter {
    /// Adds a sample of offsets. `at_ms` is monotonic time.
    pub fn add(&mut self, at_ms: u64, offsets: Offsets) {
        self.0.push_back((at_ms, offsets));
        while self.0.len() > WINDOW_SAMPLES + 1 {
            self.0.pop_front();
        }
    }

    /// Returns the rate in records per second, or `None` until a partition has two samples.
    pub fn per_second(&self) -> Option<f64> {
        let (start_ms, before) = self.0.front()?;
        let (end_ms, now) = self.0.back()?;
        let seconds = end_ms.saturating_sub(*start_ms) as f64 / 1000.0;
        let advanced: Vec<i64> = now
            .iter()
            .filter_map(|(partition, offset)| Some(offset - before.get(partition)?))
            .collect();
        (seconds > 0.0 && !advanced.is_empty())
            .then(|| advanced.iter().sum::<i64>() as f64 / seconds)
    }
}
