//! Wire-level broker tests, using a real process, real sockets and raw protocol frames.

mod admin;
mod apis;
mod cluster;
#[cfg(target_os = "linux")]
mod cold_reads;
pub(crate) mod controller_listener;
mod damage;
mod dynamic_listeners;
mod exposition;
mod flush;
mod hostile;
pub(crate) mod hung_disks;
#[cfg(target_os = "linux")]
mod idle_memory;
mod log_dirs;
mod log_format;
mod many_partitions;
pub(crate) mod metrics;
mod min_bytes;
mod missing_disk;
mod quotas;
mod record_limit;
mod refusals;
mod rejected_records;
mod restart;
mod schema_validation;
mod settings;
mod sole_node;
mod start;
mod start_check;
mod temporary;
pub(crate) mod transactions;
#[cfg(all(target_os = "linux", target_env = "gnu"))]
mod windows_drive;

use std::io::{BufRead, BufReader};

use bytes::Bytes;
use ottla::common::uuid::Uuid;
use ottla::protocol::batch::BatchBuilder;
use ottla::protocol::codec::Message;
use ottla::protocol::compression::Compression;
use ottla::protocol::error_code::ErrorCode;
use ottla::protocol::frame;
use ottla::protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use ottla::protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use ottla::protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use ottla::protocol::messages::produce_response::PartitionProduceResponse;
use ottla::protocol::messages::{CreateTopicsRequest, FetchRequest, ProduceRequest};
use ottla::protocol::records::Records;
