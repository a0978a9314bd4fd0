//! The routes, in one file for each page.

pub(crate) mod access;
pub(crate) mod brokers;
pub(crate) mod configs;
pub(crate) mod connect;
pub(crate) mod groups;
pub(crate) mod overview;
pub(crate) mod produce;
pub(crate) mod records;
pub(crate) mod schemas;
pub(crate) mod sql;
pub(crate) mod topics;
pub(crate) mod transactions;
