//! Java-compatible JSON (as in Jackson), date patterns, decimals and strings.
//!
//! Regular expressions, hashes and float formatting are in `ottla_wire::internal::java`, because
//! the broker and the client need them too. They need nothing from here, so they do not compile it.
//!
//! This crate has no API: any release may change it, and the crate `ottla` does not re-export it.

pub mod decimal;
pub mod double;
pub mod json;
pub mod string;
pub mod time;
