//! What the other crates of ottla need from this one. It is not an API: any release may change it.

pub use crate::common::backoff::Backoff;
pub use crate::common::collect::Collect;
pub use crate::common::sort::SharedSort;

pub mod address {
    pub use crate::common::address::*;
}

pub mod config_def {
    pub use crate::protocol::config_def::*;
}

pub mod connect_records {
    pub use crate::protocol::connect_records::*;
}

pub mod java {
    pub use crate::common::java::*;
}

pub mod process {
    pub use crate::common::process::*;
}

pub mod service_report {
    pub use crate::protocol::service_report::*;
}

pub mod sync {
    pub use crate::common::sync::*;
}

pub mod validation_configs {
    pub use crate::common::validation_configs::*;
}

/// Lets [`JavaOptions::of_process`](crate::common::java_options::JavaOptions::from_env) also have
/// the options of a service's own variable, such as `KSQL_OPTS`. Only the first call counts.
pub fn adopt_java_options(variable: &'static str) {
    crate::common::java_options::add_service_variable(variable);
}
