//! Kafka's wire format: primitive types, messages, frames, record batches, error codes.
//!
//! Invariant: no received data is trusted; see [`codec`].
//!
//! The messages are generated from `definitions/` by `cargo run --example protocol_generator`. Each
//! API has a file there; `.ci/protocol-generator/definition.rs` describes the grammar.

pub mod acls;
pub mod api_key;
pub mod batch;
pub mod codec;
pub mod compression;
pub mod config_def;
pub mod config_type;
pub mod error_code;
pub mod frame;
pub mod messages;
pub mod notices;
pub mod records;
pub mod registry;
pub mod service_report;
pub mod user_store;
