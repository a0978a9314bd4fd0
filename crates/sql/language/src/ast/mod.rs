//! The syntax tree. Node equality ignores source positions.

mod expression;
mod query;
mod statement;

pub use expression::*;
pub use query::*;
pub use statement::*;
