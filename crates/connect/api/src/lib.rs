//! The Kafka Connect plugin API: traits, records and configs. `src/guide/connector.md` explains it.
//!
//! A [`SourceConnector`] or [`SinkConnector`] divides its work among tasks. A [`SourceTask`]
//! returns [`Record`]s, which pass [`Transformation`]s and a [`Converter`] on their way to a topic.
//! A [`SinkTask`] gets records that have come the opposite way. A [`Plugin`] gives one of these its
//! class name and its [`ConfigDef`].
//!
//! Invariant: a worker stores a position only after the records before it are safe. That is a
//! source's offset after the brokers have its records, and a sink's after [`SinkTask::pre_commit`].
//!
//! Source: `org.apache.kafka.connect.{connector,data,sink,source,storage,transforms}`.

mod chunks;
mod config;
mod connector;
mod gauges;
mod ledger;
mod near_miss;
mod nulls;
mod offsets;
mod plugin;
mod record;
mod sink;
mod snapshots;
mod source;
mod stages;

pub use async_trait::async_trait;
pub use config::{Config, ConfigDef, ConfigKey, ConfigProblem, Importance, Properties};
pub use connector::{Connector, Context};
pub use offsets::{JsonMap, Offsets};
pub use ottla_data::{
    BigDecimal, Bytes, ConnectError, Data, ErrorKind, Field, Logical, Result, Schema, SchemaRef,
    Struct, Type, Value,
};
pub use ottla_wire::common::topic_partition::TopicPartition;
pub use ottla_wire::protocol::batch::{RecordHeader, TimestampType};
pub use ottla_wire::protocol::config_type::ConfigType;
pub use plugin::Plugin;
pub use record::{Header, Origin, Record};
pub use sink::{PutProgress, Rejection, SinkConnector, SinkOffsets, SinkRecord, SinkTask};
pub use source::{SourceBatch, SourceConnector, SourceTask, Written};
pub use stages::{Converter, HeaderConverter, Predicate, Transformation};

pub use crate::chunks::Chunks;
pub use crate::config::{KeySpec, UNKNOWN_KEY};
pub use crate::gauges::{Gauge, GaugeSlot, Gauges, SampleCallback};
pub use crate::ledger::{Discrepancy, Ledger};
pub use crate::near_miss::find_near_miss;
pub use crate::nulls::{
    extract_row, has_both_null_and_default, is_envelope, null_discrepancy, nulls_with_defaults,
    table_or_topic_name,
};
pub use crate::plugin::{Factory, PluginSpec};
pub use crate::sink::SinkResponse;
pub use crate::snapshots::{SnapshotProgress, SnapshotRequest, Snapshots};
