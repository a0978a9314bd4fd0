//! The process's open file limit.

pub use ottla_sys::limits::{open_files as limit, raise_open_files as raise_limit};
