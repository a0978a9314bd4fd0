//! The gauges that a connector or task adds to its worker's metrics.

use std::any::Any;
use std::sync::{Arc, OnceLock};

/// The name and the help text of a metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Gauge<'a> {
    pub name: &'a str,
    pub help: &'static str,
}

/// A callback that receives one value of a gauge, with its labels.
pub type SampleCallback<'a> = dyn FnMut(Gauge<'_>, &[(&str, &str)], f64) + 'a;

/// A set of gauges. Methods may be called at any time, even after task failure, and must not block.
pub trait Gauges: Any + Send + Sync {
    /// Reports all present values. The worker adds the label `connector`.
    fn read(&self, report: &mut SampleCallback<'_>);

    /// Describes what has stalled, if anything. Health probes show it without authentication.
    fn stall(&self) -> Option<&'static str> {
        None
    }

    /// Returns how far the task is behind its source now, if it can tell without new records.
    fn staleness_ms(&self) -> Option<i64> {
        None
    }
}

/// Where the worker keeps the gauges of one connector or task.
pub type GaugeSlot = OnceLock<Arc<dyn Gauges>>;
