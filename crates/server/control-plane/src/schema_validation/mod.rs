//! The process's connection to a Schema Registry, which the data plane uses to validate records.

pub mod registry;
pub mod validator;
