//! The jobs that ask the cluster. They know nothing of the screen, and send only requests that read.

pub(super) mod export;
pub(super) mod groups;
pub(super) mod pages;
pub(super) mod row;
mod scan;
pub(super) mod source;
pub(super) mod topics;
