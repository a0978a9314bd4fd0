//! The API routes, one file per page, and their shared checks for internal topics and dependents.

pub(crate) mod access;
pub(crate) mod brokers;
pub(crate) mod configs;
pub(crate) mod connect;
mod dependents;
pub(crate) mod groups;
mod internal_topics;
pub(crate) mod overview;
mod permissions;
pub(crate) mod produce;
pub(crate) mod records;
pub(crate) mod schemas;
pub(crate) mod sql;
pub(crate) mod topics;
pub(crate) mod transactions;
