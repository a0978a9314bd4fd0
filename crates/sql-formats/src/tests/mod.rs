//! Tests of the formats through the interface of the crate.
