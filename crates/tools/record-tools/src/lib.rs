//! The tools that process individual records: console producers and consumers, performance tests,
//! `kafka-dump-log`, and the record paths of `ottla copy` and `ottla browse`. Not public API.
//!
//! This crate is separate from `ottla-tools` so that it can be optimized for speed, while the other
//! tools are optimized for size, which compiles faster. That crate's invariants apply here.

pub mod confluent_tools;
pub mod console_consumer;
pub mod console_producer;
pub mod console_share_consumer;
pub mod consumer_perf_test;
pub mod dump_log;
pub mod e2e_latency;
pub mod producer_perf_test;
pub mod relay;
pub mod share_consumer_perf_test;

// Code that several tools share.
mod coordinator_records;
pub mod formats;
mod json_tokens;
mod latencies;
pub mod lens;
mod metrics;
mod partitioner_flag;
mod payload;
pub mod query;
pub mod readable;
pub mod record_json;
pub mod record_row;
pub mod remote_options;
mod schema_options;
pub mod schemaless;
mod template;
mod text_search;
pub mod to_print;
mod topic_wait;
