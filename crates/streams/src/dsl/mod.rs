//! The operators. Each is a closure that hands typed keys and values to the next one's closure.
//!
//! The rules are those of the classes in Java's `org.apache.kafka.streams.kstream.internals`.
//! `settings.compat` reproduces Java's bugs; docs/rust/streams.md lists those places.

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
