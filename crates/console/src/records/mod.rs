//! Reads records without a consumer, so that browsing joins no group and commits nothing.
//!
//! `fetch` gets batches, `scan` reads all partitions and resumes from a `cursor`, `secrets` redacts
//! records, `matcher` applies the `filter`, and `show` or `csv` renders them in the `formats`.
//! `columns` computes the fields that the user has chosen.
//!
//! For producing, `typed` encodes with a topic's schemas and `placement` chooses partitions.

pub(crate) mod columns;
pub(crate) mod csv;
pub(crate) mod cursor;
pub(crate) mod fetch;
pub(crate) mod filter;
pub(crate) mod formats;
pub(crate) mod losses;
pub(crate) mod matcher;
pub(crate) mod order;
pub(crate) mod placement;
pub(crate) mod record_type;
pub(crate) mod scan;
pub(crate) mod schema_file;
pub(crate) mod secrets;
pub(crate) mod show;
pub(crate) mod typed;
