//! Java-compatible JSON (as in Jackson), date patterns, decimals and strings.
//!
//! Regular expressions, hashes and float formatting are in `ottla_wire::common::java`, because
//! the broker and the client need them too. That way, neither has to depend on this crate.
//!
//! `tests/golden/` has tables of Java's results for `regex`, `json`, `dates` and `decimals`. New
//! code that uses one of these formats gets a test against its table.
//!
//! This crate is internal: it may change in any release, and `ottla` does not re-export it.

pub mod decimal;
pub mod double;
pub mod json;
pub mod string;
pub mod text;
pub mod time;
