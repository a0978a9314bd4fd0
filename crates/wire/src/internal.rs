//! What the other crates of ottla need from this one. It is not an API: any release may change it.

pub use crate::common::collect::Collect;

/// `HOST:PORT`.
pub mod address {
    pub use crate::common::address::*;
}

/// The types and validators of configs.
pub mod config_def {
    pub use crate::protocol::config_def::*;
}

/// Numbers, times and hashes as Java has them.
pub mod java {
    pub use crate::common::java::*;
}
