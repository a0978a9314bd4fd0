//! Direct mode: runs statements without a server.
//!
//! The `sql-topics` crate executes queries, and `printer` displays the results. `CREATE STREAM` and
//! `CREATE TABLE` only declare columns for the current session.

mod listings;
mod printer;
mod statements;

pub(crate) use self::statements::{DirectBackend, DirectSettings};
