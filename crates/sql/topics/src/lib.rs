//! Runs ad-hoc SQL queries directly on topics, independently of any user interface.
//!
//! [`Topics`] runs a query on a `worker` thread, whose `output` goes to a [`Sink`]; `run` holds its
//! context. `naming` resolves each name to a `table`, and `inferred` infers the columns of
//! undeclared topics. `answer` plans the query, and each `attempt` feeds it records from `reading`
//! through `decoder`. `follow` runs `EMIT CHANGES` queries. [`ServerCatalog`] decides whether a
//! local server should run a statement instead.
//!
//! Invariant: nothing here changes the cluster or the registry.
//!
//! This crate has no API: any release may change it, and the crate `ottla` does not re-export it.

mod answer;
mod attempt;
mod cell;
mod cluster;
mod confinement;
mod decoder;
mod follow;
mod inferred;
mod layout;
mod links;
mod mentions;
mod naming;
mod output;
mod reading;
mod run;
mod server_catalog;
mod stand_in;
mod statement;
mod stream_input;
mod table;
#[cfg(test)]
mod tests;
mod topics;
mod worker;

pub use self::cell::{Cell, cell_of, cell_text};
pub use self::confinement::{Confinement, DiskLimitExceeded};
pub use self::links::without_links;
pub use self::server_catalog::ServerCatalog;
pub use self::statement::{AnyType, ensure_semicolon, is_ad_hoc, normalize_for_direct, source_words, sources_in, with_quoted_topics};
pub use self::topics::{Description, FIXED_CONFIG, Request, Topics, consumer_config};
pub use self::worker::{Progress, Sink};
