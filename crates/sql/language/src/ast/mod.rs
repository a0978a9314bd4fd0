//! The syntax tree. Places play no part in the equality of nodes.

mod expression;
mod query;
mod statement;

pub use expression::*;
pub use query::*;
pub use statement::*;
