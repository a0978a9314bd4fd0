//! This crate has no API: any release may change it, and the crate `ottla` does not re-export it.
//!
//! SQLite for ottla's Kafka Connect.
