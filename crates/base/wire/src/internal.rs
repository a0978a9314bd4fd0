//! Internals for ottla's other crates. They may change in any release.

pub use crate::common::backoff::Backoff;
pub use crate::common::lookup_map::{LookupMap, LookupState};

pub mod address {
    pub use crate::common::address::*;
}

pub mod config_def {
    pub use crate::protocol::config_def::*;
}

pub mod java {
    pub use crate::common::java::*;
}

pub mod ownership {
    pub use ottla_sys::files::{create_dirs, inherit_owner};
}

pub mod process {
    pub use ottla_sys::process::executable_path;
}

pub mod notices {
    pub use crate::protocol::notices::*;
}

pub mod retries {
    pub use crate::common::retries::*;
}

pub mod service_report {
    pub use crate::protocol::service_report::*;
}

pub mod user_store {
    pub use crate::protocol::user_store::*;
}

pub mod sync {
    pub use crate::common::sync::*;
}

pub mod topic_owner {
    pub use crate::common::topic_owner::*;
}

pub mod validation_configs {
    pub use crate::common::validation_configs::*;
}

/// Makes [`JavaOptions::from_env`](crate::common::java_options::JavaOptions::from_env) also read a
/// service-specific variable, such as `KSQL_OPTS`. Only the first call has an effect.
pub fn adopt_java_options(variable: &'static str) {
    crate::common::java_options::add_service_variable(variable);
}
