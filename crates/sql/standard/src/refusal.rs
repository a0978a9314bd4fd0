//! Why a query has no plan.

use ottla_sql_language::SqlError;

#[derive(Debug)]
pub struct Refusal {
    pub error: SqlError,
    /// Whether the cause is a column or field that the tables lack, and that wider ones might have.
    pub lacks_name: bool,
}
