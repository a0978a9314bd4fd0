//! The group in which distributed workers elect a leader and share their jobs.

pub(super) mod assignor;
pub(super) mod lease;
pub(super) mod member;
pub(super) mod protocol;
