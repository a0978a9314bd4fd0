//! Defines every client metrics subscription config of Kafka 4.3.
//!
//! Source: `ClientMetricsConfigs`.

use super::ConfigType::{Int, List};
use super::Validator::AnyDistinct;
use super::setting::{Setting, define, table};

pub(crate) const CLIENT_METRICS: &[Setting] = table! {
    /// The metrics that clients push: prefixes of their names, separated by commas. `*` stands for
    /// all.
    define("metrics", List, "").valid(AnyDistinct),
    /// The time between two pushes of a client's metrics, in milliseconds.
    define("interval.ms", Int, "300000"),
    /// The clients that a subscription applies to: `parameter=regular expression`, separated by
    /// commas.
    define("match", List, "").valid(AnyDistinct),
};
