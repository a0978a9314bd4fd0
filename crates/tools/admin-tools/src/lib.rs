//! Kafka's admin tools, such as `kafka-topics` and `kafka-consumer-groups`, and their shared code.
//! Each tool's module exports a `TOOL`, which `ottla-tools` runs. That crate's invariants apply.

pub mod acls;
mod advice;
pub mod broker_api_versions;
pub mod client_compatibility;
pub mod client_metrics;
pub mod cluster;
pub mod configs;
pub mod consumer_groups;
mod data_loss;
pub mod delegation_tokens;
pub mod delete_records;
mod feature_levels;
pub mod features;
pub mod get_offsets;
pub mod group_tools;
pub mod groups;
pub mod java_class;
mod json_file;
pub mod leader_election;
pub mod log_dirs;
pub mod metadata_quorum;
pub mod metadata_shell;
pub mod moves;
mod offline_brokers;
pub mod rate_meter;
pub mod reassign_partitions;
pub mod replica_verification;
pub mod run_class;
pub mod screen;
pub mod server;
pub mod share_groups;
pub mod storage;
pub mod streams_application_reset;
pub mod streams_groups;
pub mod topic_partitions;
pub mod topics;
pub mod transactions;
pub mod verifiable;

