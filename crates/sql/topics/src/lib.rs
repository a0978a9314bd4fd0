//! Runs ad-hoc SQL queries directly on topics, independently of any user interface.
//!
//! [`Topics`] runs a query on a `worker` thread, whose `output` goes to a [`Sink`]; `run` holds its
//! context. `naming` resolves each name to a `table`, and `inferred` infers the columns of
//! undeclared topics. `answer` plans the query, and each `attempt` feeds it records from `reading`
//! through `decoder`. `follow` runs the `EMIT CHANGES` queries that need state. [`ServerCatalog`]
//! decides whether a server should run a statement instead.
//!
//! An ad-hoc query uses no stream plan. This crate reads topics as tables, undeclared ones with the
//! consumer's decoder (`sql/formats/declared/`). `sql/standard` checks the query's types and
//! computes its values, and SQLite joins, groups and sorts for it in a temporary database.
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
mod function_help;
mod inferred;
mod layout;
mod links;
mod mentions;
mod naming;
mod output;
mod reading;
mod run;
mod server_catalog;
mod server_rows;
mod spelling;
mod stand_in;
mod statement;
mod stream_input;
mod table;
mod tail;
#[cfg(test)]
mod tests;
mod topics;
mod worker;

pub use self::cell::{Cell, cell_of, cell_text, csv_line};
pub use self::confinement::{Confinement, DiskLimitExceeded, memory_limit_cause};
pub use self::function_help::standard_function_help;
pub use self::links::without_links;
pub use self::run::Request;
pub use self::server_catalog::{Route, ServerCatalog};
pub use self::statement::{
    AnyType, as_ksql_filter, ensure_semicolon, has_query, is_ad_hoc, is_standard,
    normalize_for_direct, parse_standard, source_words, sources_in, with_quoted_topics,
};
pub use self::topics::{Description, FIXED_CONFIG, Topics, consumer_config};
pub use self::worker::{Progress, Sink};
