//! The definitions of broker, topic, group and client metrics configs: names, types, defaults,
//! validators, update modes and synonyms. Their tables are in the crate `ottla-config`.

pub mod container;
pub mod directory_names;

pub use ottla_config::*;
use ottla_wire::protocol::error_code::ErrorCode;

use super::schema::InvalidConfig;

impl From<ConfigError> for InvalidConfig {
    /// Returns the error code that the controller uses for each of Kafka's exceptions.
    fn from(error: ConfigError) -> InvalidConfig {
        let code = match &error {
            ConfigError::Config(_)
            | ConfigError::InvalidConfiguration(_)
            | ConfigError::Requirement(_) => ErrorCode::InvalidConfig,
            ConfigError::InvalidRequest(_) => ErrorCode::InvalidRequest,
            ConfigError::InvalidTopic(_) => ErrorCode::InvalidTopicException,
        };
        InvalidConfig {
            code,
            message: error.to_string(),
        }
    }
}
