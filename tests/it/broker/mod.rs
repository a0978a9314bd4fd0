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
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::batch::BatchBuilder;
use ottla_wire::protocol::codec::Message;
use ottla_wire::protocol::compression::Compression;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::frame;
use ottla_wire::protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use ottla_wire::protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use ottla_wire::protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use ottla_wire::protocol::messages::produce_response::PartitionProduceResponse;
use ottla_wire::protocol::messages::{CreateTopicsRequest, FetchRequest, ProduceRequest};
use ottla_wire::protocol::records::Records;
