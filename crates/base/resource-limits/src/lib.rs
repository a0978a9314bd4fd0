//! Keeps one job (a connector or persistent query) from crash-looping or starving its service.
//!
//! | File | Purpose |
//! |---|---|
//! | `limits` | the process's file and memory limits |
//! | `blocking` | blocking work on an async runtime |
//! | `job`, `account`, `threads` | a job, its resource use, and the thread that runs it |
//! | `watcher`, `growth` | identifying the job that is about to crash the process |
//! | `crash_markers` | crash marker files for the next process |
//!
//! Invariant: a job is quarantined only on evidence against that job, never for an unclean shutdown
//! alone. The evidence needs Linux's `/proc`.
//!
//! This crate has no API: any release may change it, and the crate `ottla` does not re-export it.

mod account;
mod blocking;
mod crash_markers;
mod growth;
mod job;
mod limits;
mod threads;
mod watcher;

pub use blocking::{poll_blocking, run_blocking};
pub use crash_markers::Quarantine;
pub use job::{Job, Jobs};
pub use limits::{max_job_fds, memory_limit};
