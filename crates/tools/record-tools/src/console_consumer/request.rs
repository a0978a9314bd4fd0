//! What the console consumer was asked to do, after its arguments were parsed and checked.

use std::time::Duration;

use ottla_client_core::ClientConfig;
use ottla_client_core::consumer::TimestampType;
use ottla_wire::common::clock::{Clock, SystemClock};
use ottla_wire::common::uuid::Uuid;

use super::decoding::RecordDecoder;
use super::filter::Filter;
use super::formatter::Formatter;
use super::mode::Mode;
use super::partitions::{PartitionChoice, Source};
use super::search::Search;
use crate::remote_options::RemoteOptions;

/// The client id of Kafka's console consumer too.
pub(super) const DEFAULT_CLIENT_ID: &str = "console-consumer";

/// Where to start in each partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StartPosition {
    /// At the group's committed offset, falling back to `auto.offset.reset`.
    Configured,
    Earliest,
    Latest,
    Offset(i64),
    /// At this offset or, if it was deleted, at the first remaining one.
    AtLeast(i64),
    /// This number of records before the end.
    Tail(i64),
    /// At this timestamp, in Unix milliseconds.
    Time(i64),
}

impl StartPosition {
    pub(super) fn time(self) -> Option<i64> {
        match self {
            StartPosition::Time(time) => Some(time),
            _ => None,
        }
    }
}

/// What the consumer has to do with a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum GroupRole {
    None,
    /// It starts at the group's offsets, but neither joins it nor commits.
    Observer,
    Member,
}

/// The tiered storage bucket to read instead of brokers.
pub(super) struct Remote {
    pub(super) bucket: RemoteOptions,
    /// Chooses among topics of the same name.
    pub(super) topic_id: Option<Uuid>,
}

/// Prints only the current value of each key.
#[derive(Clone, Copy)]
pub(super) struct Latest {
    pub(super) memory_limit: usize,
    /// Newer records are skipped, but do not end the read, because timestamps can be out of order.
    pub(super) before: Option<i64>,
}

pub(super) struct ConsumerRequest {
    pub(super) mode: Mode,
    pub(super) source: Source,
    pub(super) remote: Option<Remote>,
    pub(super) partitions: PartitionChoice,
    pub(super) group: GroupRole,
    /// Whether a group may be joined only if all its members are console consumers.
    pub(super) refuses_applications: bool,
    pub(super) start: StartPosition,
    /// Only records before this timestamp (Unix milliseconds) are printed.
    pub(super) to: Option<i64>,
    /// Only records before this offset are printed.
    pub(super) end_offset: Option<i64>,
    pub(super) exit_at_end: bool,
    pub(super) latest: Option<Latest>,
    /// Whether to print hints on stderr, which scripts written for Kafka's tool do not expect.
    pub(super) wants_notices: bool,
    /// Whether to report that reading continues at another offset. Scripts need to know that too.
    pub(super) reports_resets: bool,
    /// Whether records are filtered by their content.
    pub(super) is_search: bool,
    /// Whether to print a hint when an undecoded value seems to have a schema.
    pub(super) hints_at_schemas: bool,
    pub(super) max_messages: Option<u64>,
    /// Whether it is a failure if waiting for new records ends with fewer than `max_messages`.
    pub(super) awaits_max_messages: bool,
    /// The longest time to wait for a record.
    pub(super) timeout: Option<Duration>,
    /// Whether only records that pass the filters reset the timeout.
    pub(super) awaits_matches: bool,
    pub(super) skip_errors: bool,
    pub(super) systest_events: bool,
    pub(super) filter: Filter,
    /// The search and the schema decoder change with each record, so the printer takes them.
    pub(super) search: Search,
    pub(super) decoding: Option<Box<RecordDecoder>>,
    pub(super) formatter: Formatter,
    pub(super) config: ClientConfig,
}

impl ConsumerRequest {
    /// Returns whether the consumer joins a group. Otherwise it assigns the partitions to itself.
    pub(super) fn by_group(&self) -> bool {
        self.group == GroupRole::Member
    }

    /// Returns whether this is a bounded read, whose end is known at the start.
    pub(super) fn has_fixed_end(&self) -> bool {
        self.exit_at_end
            || self.end_offset.is_some()
            || self.to.is_some_and(|to| to <= SystemClock::new().now_ms())
    }

    pub(super) fn is_too_new(&self, timestamp: i64) -> bool {
        self.to.is_some_and(|to| timestamp >= to)
    }

    /// Returns whether this record and all later ones are too new. Only the broker's timestamps are
    /// in order.
    pub(super) fn ends_at(&self, timestamp: i64, timestamp_type: TimestampType) -> bool {
        self.is_too_new(timestamp) && timestamp_type == TimestampType::LogAppendTime
    }

    /// Returns whether the consumer joins its group without waiting for the topic, as Kafka's does.
    pub(super) fn joins_before_topic_exists(&self) -> bool {
        self.by_group() && !self.mode.reports_missing_topics
    }
}
