//! This crate is empty. Its manifest says why it exists.
