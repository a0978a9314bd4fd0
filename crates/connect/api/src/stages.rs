//! The stages between a connector and a topic: converters, transforms and their predicates.
//!
//! Source: `Converter`, `HeaderConverter`, `Transformation`, `Predicate`.

use async_trait::async_trait;
use bytes::Bytes;
use ottla_wire::protocol::batch::RecordHeader;

use crate::ledger::Discrepancy;
use crate::record::{Origin, Record};
use crate::{Data, Result};

/// Serializes and deserializes keys or values. Async because it may call a schema registry.
#[async_trait]
pub trait Converter: Send {
    /// Serializes the data. May add record headers.
    async fn encode(
        &mut self,
        topic: &str,
        data: &Data,
        headers: &mut Vec<RecordHeader>,
    ) -> Result<Option<Bytes>>;

    async fn decode(
        &mut self,
        topic: &str,
        bytes: Option<&Bytes>,
        headers: &[RecordHeader],
    ) -> Result<Data>;

    /// Returns the warnings raised since the last call.
    fn take_warnings(&mut self) -> Vec<String> {
        Vec::new()
    }

    /// Returns ledger entries for the data altered or dropped since the last call.
    fn take_discrepancies(&mut self) -> Vec<Discrepancy> {
        Vec::new()
    }
}

/// Serializes and deserializes header values.
pub trait HeaderConverter: Send {
    fn encode(&mut self, data: &Data) -> Result<Option<Bytes>>;

    fn decode(&mut self, bytes: Option<&Bytes>) -> Result<Data>;
}

pub trait Transformation: Send {
    /// Returns the changed record, or `None` to drop it. Only a sink's record has an `origin`.
    fn apply(&mut self, record: Record, origin: Option<&Origin>) -> Result<Option<Record>>;

    /// Returns ledger entries for the data altered or dropped since the last call.
    fn take_discrepancies(&mut self) -> Vec<Discrepancy> {
        Vec::new()
    }
}

/// Decides whether a transform applies to a record.
pub trait Predicate: Send {
    fn test(&mut self, record: &Record) -> Result<bool>;
}
