//! Answers ad-hoc queries with topics as their tables. It knows no terminal.
//!
//! [`Topics`] takes the text of a query, and runs it on a `worker` thread, whose `output` reaches a
//! [`Sink`]. Every step works with the query's `run`. `naming` finds the `table` for each name; a
//! topic that nobody has declared is an `offer`, whose columns are guessed. `answer` plans the
//! query, and each `attempt` feeds the engine with the records of a `reading`, through a `decoder`.
//! A query with `EMIT CHANGES` runs on the stream plan in `follow`.
//! Where a server runs too, its [`ServerCatalog`] tells who answers.
//!
//! Invariant: nothing here changes the cluster or the registry.
//!
//! This crate has no API: any release may change it, and the crate `ottla` does not re-export it.

mod answer;
mod attempt;
mod cell;
mod cluster;
mod confinement;
mod coverage;
mod decoder;
mod follow;
mod layout;
mod links;
mod mentions;
mod naming;
mod offer;
mod output;
mod reading;
mod run;
mod server_catalog;
mod stand_in;
mod statement;
mod table;
#[cfg(test)]
mod tests;
mod topics;
mod worker;

pub use self::cell::{Cell, cell_of, cell_text};
pub use self::confinement::{Confinement, DiskLimit, Mask};
pub use self::links::without_links;
pub use self::server_catalog::ServerCatalog;
pub use self::statement::{AnyType, for_topics, is_ad_hoc, source_words, sources_in, terminated, with_quoted_topics};
pub use self::topics::{Description, READING, Request, Topics, consumer_config};
pub use self::worker::{Progress, Sink};
