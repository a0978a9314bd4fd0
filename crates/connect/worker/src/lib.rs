//! The Kafka Connect runtime, which runs the connectors and tasks that a herder assigns.
//!
//! `runtime` starts and stops them, and a `supervisor` restarts each after a failure. `connector`,
//! `source` and `sink` are the main loops. `offsets` stores source offsets, `ledger` data
//! discrepancies, and `progress` lag. `admission`, `seats` and `threads` isolate connectors.

mod aborts;
mod admission;
mod beginnings;
mod connector;
mod control;
mod counts;
mod dead_letters;
mod errors;
mod in_flight;
mod ledger;
mod log_ends;
mod offsets;
mod pace;
mod progress;
mod refusals;
mod reporter;
mod resets;
mod restarts;
mod run;
mod runtime;
mod seats;
mod sink;
mod sink_member;
mod source;
mod source_writer;
mod stages;
mod status;
mod supervisor;
mod threads;
mod topics;

pub use self::counts::{Count, Counts};
pub use self::offsets::{OffsetChanges, fuzz};
pub use self::progress::Standing;
pub use self::run::SourceGate;
pub use self::runtime::Worker;
pub use self::status::{Report, RunState, StatusListener, TaskId};
