//! The Schema Registry as SQL needs it, behind a synchronous trait.

mod http;
mod memory;
mod model;

pub use self::http::HttpRegistry;
pub use self::memory::MemoryRegistry;
pub use self::model::{SchemaRegistry, StoredSchema, subject};
