//! The error for arithmetic on incompatible types.

use ottla_sql_language::SqlError;
use ottla_sql_language::ast::ArithmeticOperator;

use crate::types::Type;

pub(super) fn unsupported(
    operator: ArithmeticOperator,
    left: &Type,
    right: &Type,
    advice: &str,
) -> SqlError {
    SqlError::new(format!(
        "Cannot compute {left} {} {right}. {advice}",
        operator.symbol()
    ))
}
