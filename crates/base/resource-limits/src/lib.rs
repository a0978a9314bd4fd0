//! Keeps one job, which is a connector or a persistent query, from ending its service again and
//! again, and from holding up the others.
//!
//! | File | Job |
//! |---|---|
//! | `limits` | how many files and how much memory the process may have |
//! | `aside` | long work that leaves the threads of a runtime to others |
//! | `job`, `account`, `turns` | a job, what is known of it, and the thread on which it runs |
//! | `watcher`, `growth`, `aborts` | finding the job that is about to end the process |
//! | `marks` | the files that tell the next process |
//!
//! Invariant: only evidence about one job counts against it. That a process has ended without a
//! clean stop is not evidence. Without Linux's `/proc` there is none, and no job is set aside.
//!
//! This crate has no API: any release may change it, and the crate `ottla` does not re-export it.

mod aborts;
mod account;
mod aside;
mod growth;
mod job;
mod limits;
mod marks;
mod turns;
mod watcher;

pub use aside::{aside, polled_aside};
pub use job::{Job, Jobs};
pub use limits::{files_for_jobs, memory_limit};
pub use marks::SetAside;
