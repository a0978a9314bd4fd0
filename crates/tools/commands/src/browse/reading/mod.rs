//! The background jobs that query the cluster. They are read-only and independent of the UI.

pub(super) mod export;
pub(super) mod groups;
pub(super) mod pages;
pub(super) mod row;
mod scan;
pub(super) mod source;
pub(super) mod topics;
