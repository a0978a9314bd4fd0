//! Answers statements without a server.
//!
//! A topic can be queried as a stream whose columns `offer` guesses. `reader` fetches its records, and
//! `question` passes them through the query in this process, as one task. So a join or a group sees all
//! partitions, and nothing is written to the cluster. `CREATE STREAM` and `CREATE TABLE` only declare
//! columns, for as long as the session lasts.

mod listings;
mod offer;
mod question;
mod reader;
mod statements;

pub(crate) use self::offer::with_quoted_topics;
pub(crate) use self::statements::Direct;
