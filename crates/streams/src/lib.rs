//! Kafka Streams as a Rust library. Depend on this crate directly or use it as `ottla::streams`;
//! its public paths are stable across releases. The manual is `docs/rust/streams.md`.
//!
//! The features `schema-registry` (`Format::registry` and `serdes`) and `metrics` are on by
//! default.
//!
//! | To | Use |
//! |---|---|
//! | name a topic, and serialize its types | [`Topic`], [`Json`], [`AsJson`], [`Codec`], [`Format`] |
//! | read topics | [`Topology`] |
//! | filter, map, join | [`Stream`], [`Table`], [`GlobalTable`] |
//! | count and add up | [`GroupedStream`], [`GroupedTable`], [`Tumbling`], [`Sessions`] |
//! | write an operator with stores and timers | [`Stream::process`] |
//! | run, and query stores | [`Streams`], [`RunningStreams`] |
//! | test | [`TestDriver`] |

pub use ottla_client as client;
#[cfg(feature = "schema-registry")]
pub use ottla_serdes as serdes;
#[doc(inline)]
pub use ottla_streams_core::{
    AsJson, Batch, BoxError, Buffer, Bytes, Codec, Counters, Data, Either, Endpoint, Entries,
    Entry, Failure, Format, GlobalTable, GroupedStream, GroupedTable, Hopping, InputStatus, Json,
    KeyValueStore, OffsetReset, Owner, Partitioner, Processed, ProcessorContext, RawRecord,
    RecordContext, RecordHeader, Response, RunningStreams, SessionStream, Sessions, Sliding, Stage,
    Store, StoreReader, Stores, Stream, Streams, StreamsError, StreamsPool, StreamsState, Table,
    TaskId, TaskRole, TaskStatus, TestDriver, TimeUnits, TimeWindows, Topic, Topology,
    TopologyDescription, Tumbling, Unavailable, WindowStore, Windowed, WindowedStream,
    WindowedTable, Within, prelude,
};
