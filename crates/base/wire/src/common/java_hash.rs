//! The order in which a `java.util.HashMap` lists its keys. Kafka's responses and tools show it.

pub use super::java::hash::map_order;
