//! The record type passed between a connector and its converters.
//!
//! Source: `ConnectRecord`, `ConnectHeader`.

use std::fmt;
use std::sync::Arc;

use ottla_data::Data;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::batch::TimestampType;

#[derive(Clone, Debug, PartialEq)]
pub struct Header {
    pub key: String,
    pub data: Data,
}

#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Record {
    pub topic: Arc<str>,
    /// In a source record, `None` lets the partitioner choose.
    pub partition: Option<i32>,
    /// Milliseconds since the epoch. In a source record, `None` means the current time.
    pub timestamp: Option<i64>,
    pub key: Data,
    pub value: Data,
    pub headers: Vec<Header>,
}

impl Record {
    pub fn new(topic: impl Into<Arc<str>>, key: Data, value: Data) -> Record {
        Record {
            topic: topic.into(),
            partition: None,
            timestamp: None,
            key,
            value,
            headers: Vec::new(),
        }
    }
}

/// Where a sink's record was read. Transforms do not change it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Origin {
    pub partition: Arc<TopicPartition>,
    pub offset: i64,
    pub timestamp_type: TimestampType,
}

impl Origin {
    pub fn new(partition: impl Into<Arc<TopicPartition>>, offset: i64) -> Origin {
        Origin {
            partition: partition.into(),
            offset,
            timestamp_type: TimestampType::CreateTime,
        }
    }
}

/// Formats as `orders-0@42`.
impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.partition, self.offset)
    }
}
