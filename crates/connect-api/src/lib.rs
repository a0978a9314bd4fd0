//! This crate has no API: any release may change it, and the crate `ottla` does not re-export it.
//!
//! What a connector of ottla's Kafka Connect implements: records, schemas, settings and traits. Use it through the crate ottla.
