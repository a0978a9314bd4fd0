//! Kafka Streams. `ottla-streams` exports the part of it that programs use.
//!
//! The operators in `dsl/` are closures that `topology` gathers into a `plan`, which all tasks
//! share. A `task` has the state of one partition: its `context`, with the write `buffer` over a
//! `byte_store`. The runtime and the test `driver` both drive tasks.
//!
//! Invariant: a task is synchronous, and gets the clock from its owner. Invariant: a record that
//! fails leaves nothing behind. Invariant: an operator's state is in a store with a changelog, or
//! in a register that is committed with the offsets.

#![warn(missing_docs)]

// The public API.
mod batch;
mod codec;
mod composite;
mod driver;
mod dsl;
mod error;
mod format;
mod partitioner;
mod query;
#[cfg(feature = "schema-registry")]
mod registry;
mod time;
mod topic;
mod topology;

// The implementation.
mod background;
mod barriers;
mod buffer;
mod byte_store;
mod context;
mod description;
mod extent;
mod host;
mod key_range;
mod layout;
mod naming;
mod offset_metadata;
mod order;
mod plan;
mod queue;
mod record;
mod runtime;
mod settings;
mod stores;
mod task;

pub use bytes::Bytes;
pub use ottla_wire::protocol::batch::RecordHeader;

pub use self::batch::Batch;
pub use self::codec::{AsJson, Codec, Data, Json};
pub use self::driver::{RawRecord, TestDriver};
pub use self::dsl::aggregate::{Either, GroupedStream, GroupedTable};
pub use self::dsl::lookup_join::GlobalTable;
pub use self::dsl::process::{KeyValueStore, Processed, ProcessorContext, Stores, WindowStore};
pub use self::dsl::stream::Stream;
pub use self::dsl::suppress::Buffer;
pub use self::dsl::table::Table;
pub use self::dsl::windowed::{
    Hopping, SessionStream, Sessions, Sliding, TimeWindows, Tumbling, WindowedStream, WindowedTable,
};
pub use self::dsl::within::Within;
pub use self::error::{BoxError, Stage, StreamsError, Unavailable};
pub use self::format::{Format, Windowed};
pub use self::partitioner::Partitioner;
pub use self::query::{Entries, Entry, StoreReader};
pub use self::record::RecordContext;
pub use self::runtime::{
    Endpoint, InputStatus, OffsetReset, Owner, RunningStreams, Streams, StreamsPool, StreamsState,
    TaskId, TaskRole, TaskStatus,
};
pub use self::settings::{Counters, Failure, Response};
pub use self::time::TimeUnits;
pub use self::topic::{Store, Topic};
pub use self::topology::{Topology, TopologyDescription};

// For the SQL server. `ottla-streams` does not export these.
pub use crate::dsl::shortcut::{FastPathContext, shortcut};
pub use crate::host::Host;
pub use crate::runtime::{hosted, recent_drops_of, stall_of};
pub use crate::settings::dropped_by_reason;

/// What most applications need: `use crate::prelude::*`.
pub mod prelude {
    pub use crate::{
        AsJson, BoxError, Buffer, Codec, Either, Format, Hopping, Json, Partitioner, Response,
        Sessions, Sliding, Stage, Store, Stream, Streams, StreamsError, Table, TestDriver,
        TimeUnits, Topic, Topology, Tumbling, Windowed, Within,
    };
}
