//! Runs test cases of ottla's SQL: ksqlDB's JSON files, on the test driver or over HTTP, and `.sql`
//! files with assertions. [`run`] is `ottla sql test`, and [`run_files`] is `ksql-test-runner`.
//!
//! Invariant: each case has its own engine, topics and registry, so a panic or hang affects no
//! other case.
//!
//! This crate has no API: any release may change it, and the crate `ottla` does not re-export it.

mod case;
mod compare;
mod driver;
mod files;
mod json;
mod local;
mod messages;
mod outcome;
mod post;
mod records;
mod rest;
mod schedule;
mod script;
mod test_env;
#[cfg(test)]
mod tests;

pub use self::files::{Options, run, run_files};
pub use self::outcome::{CaseStatus, Outcome, Summary};
