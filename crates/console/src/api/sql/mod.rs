//! The SQL editor. Queries run on a SQL server or directly on topics. Changes need a server.
//!
//! Invariant: the console parses each statement and sends it alone. So a statement cannot do what
//! the console's own routes refuse: a change while it is read-only, a connector without
//! `--allow-connectors`, or a client setting.

mod changes;
mod query;
mod rows;
mod server;
mod statements;
mod topics;

pub(crate) use self::changes::execute;
pub(crate) use self::query::{script_kind, query};
pub(crate) use self::server::catalog;
pub(crate) use self::statements::preview_query;
