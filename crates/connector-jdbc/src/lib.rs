//! This crate has no API: any release may change it, and the crate `ottla` does not re-export it.
//!
//! The JDBC source and sink of ottla's Kafka Connect, without their drivers.
