//! The error for a query that cannot be planned.

use ottla_sql_language::SqlError;

#[derive(Debug)]
pub struct PlanError {
    pub error: SqlError,
    /// Whether the cause is an unknown column or field, which a larger sample might reveal.
    pub lacks_name: bool,
}
