//! A synchronous Schema Registry interface, and its implementations.

mod http;
mod memory;
mod model;

pub use self::http::HttpRegistry;
pub use self::memory::MemoryRegistry;
pub use self::model::{SchemaRegistry, StoredSchema, subject};
