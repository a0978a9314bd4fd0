//! The configs of a worker and of its connectors: their keys, their secrets, and their validation.

mod adaptation;
mod clients;
mod connector;
mod connector_keys;
mod diagnostic;
mod infos;
mod java_classes;
mod java_secrets;
mod layout;
mod originals;
mod placement;
mod references;
mod secrets;
#[cfg(test)]
mod tests;
mod topic_creation;
mod unknown_keys;
mod validation;
mod worker;
mod worker_keys;

pub use self::clients::{Clients, client_config};
pub use self::connector::{ConnectorConfig, NamedPlugin, Transform};
pub use self::connector_keys::RUNTIME_KEY;
pub use self::connector_keys::is_source_key;
pub use self::infos::describe;
pub use self::java_classes::drop_reporting_classes;
pub use self::java_secrets::JavaSecrets;
pub use self::originals::{renamed_keys, samples_of_original_keys};
pub use self::placement::{
    check_compatibility, lacks_other_class, missing_plugins, old_names, plugin_class_keys,
    providers_in, requests_java_runtime,
};
pub use self::references::{Redactor, ResolvedConfig, fuzz};
pub use self::secrets::{config_for_display, restore_secrets};
pub use self::topic_creation::TopicCreation;
pub use self::validation::{check, validate};
pub use self::worker::{Mode, WorkerConfig, is_security_key};
