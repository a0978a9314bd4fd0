//! A topic's validation rule for its keys or values.

use crate::subject::SubjectNameStrategy;

/// Requires a record's schema to be registered under the subject given by the name strategy.
#[derive(Clone, Copy, Debug)]
pub struct Rule {
    pub strategy: SubjectNameStrategy,
    /// Whether to validate the payload against the schema, in addition to the schema id.
    pub is_full: bool,
}
