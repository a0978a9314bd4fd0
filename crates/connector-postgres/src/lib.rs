//! This crate has no API: any release may change it, and the crate `ottla` does not re-export it.
//!
//! PostgreSQL for ottla's Kafka Connect.
