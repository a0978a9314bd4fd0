//! A topic's validation rule for its keys or values.

use crate::subject::SubjectNameStrategy;

/// The schema must be registered under the subject that the strategy gives.
#[derive(Clone, Copy, Debug)]
pub struct Rule {
    pub strategy: SubjectNameStrategy,
    /// Whether the bytes must also fit the schema.
    pub is_full: bool,
}
