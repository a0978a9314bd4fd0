//! Turns expressions into closures over a row.

mod arithmetic;
mod builder;
mod calls;
mod common_type;
mod compiler;
mod node;
mod predicates;

pub use compiler::{Aggregate, CompiledExpr, Compiler, TableFunction, resolve_constant};
