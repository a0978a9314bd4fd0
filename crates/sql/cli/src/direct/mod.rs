//! Answers statements without a server.
//!
//! The crate `sql-topics` answers queries, and the `printer` shows them. `CREATE STREAM` and
//! `CREATE TABLE` only declare columns, for as long as the session lasts.

mod listings;
mod printer;
mod statements;

pub(crate) use self::statements::DirectBackend;
