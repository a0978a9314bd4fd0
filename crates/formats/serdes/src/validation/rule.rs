//! What a topic demands of its keys or of its values.

use crate::subject::SubjectNameStrategy;

/// The schema must be registered under the subject that the strategy gives.
#[derive(Clone, Copy, Debug)]
pub struct Rule {
    pub strategy: SubjectNameStrategy,
    /// Whether the bytes must also fit the schema.
    pub is_full: bool,
}
