//! The SQL editor. Queries run on a SQL server or directly on topics. Changes need a server.
//!
//! Invariant: each statement is parsed and sent separately, so SQL cannot bypass read-only mode,
//! create a connector without `--allow-connectors`, or change client settings.

mod changes;
mod query;
mod rows;
mod server;
mod statements;
mod topics;

pub(crate) use self::changes::execute;
pub(crate) use self::query::{query, script_kind};
pub(crate) use self::server::{catalog, drops_records};
pub(crate) use self::statements::preview_query;
