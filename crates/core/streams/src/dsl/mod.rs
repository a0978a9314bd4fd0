//! The DSL operators. Each is a closure that passes typed records directly downstream.
//!
//! Semantics follow Java's `org.apache.kafka.streams.kstream.internals`. `settings.compat` also
//! reproduces the Java bugs listed in src/guide/streams.md.

pub(crate) mod aggregate;
mod foreign_key;
pub(crate) mod lookup_join;
mod outlet;
pub(crate) mod process;
mod rows;
pub(crate) mod shortcut;
mod sinks;
mod sliding;
pub(crate) mod stream;
pub(crate) mod suppress;
pub(crate) mod table;
mod table_join;
mod window_store;
pub(crate) mod windowed;
pub(crate) mod within;
