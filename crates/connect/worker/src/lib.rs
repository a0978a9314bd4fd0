//! Runs the connectors and tasks that a herder gives it.
//!
//! `runtime` starts and stops them, and each has a `supervisor`, which restarts it after a failure.
//! `connector`, `source` and `sink` are their loops. `offsets` keeps the positions of sources,
//! `ledger` what they have changed or missed, and `progress` how far they have come.
//! `admission`, `seats` and `threads` keep one connector from harming the worker or the others.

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
