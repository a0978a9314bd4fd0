//! What a command line of `kafka-consumer-groups`, `ottla groups` or `ottla lag` asks for.

use std::time::Duration;

use ottla_operations::groups::lag::LagQuery;
use ottla_operations::groups::lag_check::LagLimits;

use crate::group_tools::request::Request;

pub(super) enum Command {
    Groups(Box<Request<View>>),
    /// Checks a subscription pattern, without a cluster.
    ValidateRegex(String),
}

/// What to show of each group.
pub(super) enum View {
    Members,
    State,
    Lag(LagView),
}

impl View {
    pub(super) fn is_check(&self) -> bool {
        matches!(self, View::Lag(lag) if matches!(lag.sampling, Sampling::Check { .. }))
    }
}

pub(super) struct LagView {
    pub(super) query: LagQuery,
    pub(super) sampling: Sampling,
    pub(super) layout: Layout,
    /// Whether each topic of a group is shown as a group of its own.
    pub(super) is_by_topic: bool,
}

/// How often the lag is sampled.
#[derive(Clone, Copy)]
pub(super) enum Sampling {
    Once,
    /// Until it is within the limits, for at most `wait`.
    Check {
        limits: LagLimits,
        wait: Duration,
    },
    /// At this interval, until the user ends it.
    Watch(Duration),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Layout {
    /// A row for each partition.
    Partitions,
    /// A row for each group.
    Totals,
    /// A summary and notes for each group, in place of Kafka's columns.
    Status,
}
