//! The Kafka Connect runtime, which runs the connectors and tasks that a herder assigns.
//!
//! `runtime` starts and stops them, and a `supervisor` restarts each after a failure. `connector`,
//! `source` and `sink` are the main loops. `offsets` stores source offsets, `ledger` data
//! discrepancies, and `progress` lag. `admission`, `slots` and `threads` isolate connectors.
//!
//! A source task's loop polls the source, applies the transforms and converters, and produces. A
//! sink task's loop does the opposite. Only that loop commits offsets: a source's after the brokers
//! have acknowledged the records before them, or in their transaction, and a sink's after its
//! `pre_commit`.

mod aborts;
mod admission;
mod connector;
mod control;
mod converter_advice;
mod counts;
mod dead_letters;
mod errors;
mod in_flight;
mod initial_offsets;
mod ledger;
mod log_ends;
mod offsets;
mod poll_limit;
mod progress;
mod rejections;
mod reporter;
mod resets;
mod response_topics;
mod restarts;
mod run;
mod runtime;
mod sink;
mod sink_member;
mod slots;
mod source;
mod source_writer;
mod stages;
mod status;
mod supervisor;
mod threads;
mod topics;

pub use self::counts::{Count, Counts};
pub use self::offsets::{OffsetChanges, fuzz};
pub use self::progress::ProgressSnapshot;
pub use self::run::SourceGate;
pub use self::runtime::Worker;
pub use self::status::{Report, RunState, StatusListener, TaskId};
