//! This crate has no API: any release may change it, and the crate `ottla` does not re-export it.
//!
//! ottla's MirrorMaker 2.
