//! The SQL engine: validates statements and compiles them to Streams topologies.
//!
//! A server takes three steps for a statement. [`Engine::plan`] checks it and changes nothing,
//! [`Plan::perform`] creates its topic and registers its schemas, and [`Engine::apply`] executes
//! its [`Command`], which every server reads from the command topic.
//!
//! A query goes from `analysis` (names) through `planner` (a tree of `step`s, with all checks) to
//! `run` (operators of Streams).
//!
//! Invariant: [`Engine::apply`] does no I/O and reads none of the server's defaults, so the same
//! commands give the same query ids, topics, stores and bytes on every server.
//!
//! This crate has no API: any release may change it, and the crate `ottla` does not re-export it.

mod admission;
mod analysis;
mod canonical;
mod catalog;
mod command;
mod dry_run;
mod engine;
mod explain;
mod feature_flags;
mod insert;
mod metastore;
mod persistent;
mod plan;
mod planner;
mod processing_log;
mod properties;
mod property_map;
mod pull;
mod run;
mod schema_mismatch;
mod source;
mod source_reader;
mod statements;
mod step;
mod streams_properties;
#[cfg(test)]
mod tests;
mod topic_settings;
mod topics;
mod transient;
mod wording;

pub use self::analysis::scope::MAX_SOURCES;
pub use self::command::{Command, QueryOwner, QueryStartParams};
pub use self::engine::{Engine, Select};
pub use self::explain::Explanation;
pub use self::insert::{Inserter, NewRecord};
pub use self::persistent::PersistentQuery;
pub use self::plan::Plan;
pub use self::processing_log::{Incident, IncidentKind, ProcessingLog};
pub use self::properties::{
    SCHEMA_MISMATCH_KEY, SYSTEM_TOPICS, check_property, default_properties, session_property,
};
pub use self::property_map::Properties;
pub use self::pull::{PullError, PullQuery, PullRows};
pub use self::run::data::{Key, Values};
pub use self::run::rows::header_column;
pub use self::source::{QueryTopic, Source, TimestampColumn, WindowInfo, WindowType};
pub use self::source_reader::{AdHocSettings, SourceReader};
pub use self::statements::change::AppliedCommand;
pub use self::topics::{DryRunTopics, MemoryTopics, NewTopic, TopicInfo, Topics};
pub use self::transient::{FinalRows, OutputRow, TransientQuery};
