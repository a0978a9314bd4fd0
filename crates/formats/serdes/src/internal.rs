//! Items for ottla's other crates. They are not public API and may change in any release.

pub use crate::avro::resolve_avro;
pub use crate::cache::Cache;
pub use crate::config::{
    RULES_DISABLED, RegistryConfig, URL, USER_INFO, is_auth_property, is_credential,
    is_registry_property, registry_properties, uses_oauth,
};
pub use crate::decoder::{
    Decoded, Decoder, Envelope, Reader as RecordReader, unknown_fields_notice,
};
pub use crate::encoder::Encoder;
pub use crate::entities::{
    CompatibilityResult, Reference, References, RegisteredSchema, ResolvedSchema, SchemaText,
    Version,
};
pub use crate::error::BoxedFuture;
pub use crate::files::{SchemaFile, SharedFile, Side, load_schema};
pub use crate::local::{LocalSchema, PublishMode};
pub use crate::notices::{Notice, Notices};
pub use crate::registry::{ChangeGuard, Registry};
pub use crate::rules::{
    DISABLE_RULES_HINT, NoWriteRules, Rule, has_metadata, warn_about_read_rules,
};
pub use crate::subject::{strategy_of_class, subject_name};
pub use crate::url::RegistryUrl;
pub use crate::wire::{Frame, Framed, IdLocation, Part, SchemaId};
pub use crate::writers::{WriterSchemaCache, fetch as fetch_writer, warn_about_other_topic};

/// Checks a producer's records against their schemas.
pub mod validation {
    pub use crate::validation::{
        Attempt, BatchValidity, Rule, TopicValidator, Validator, is_validation_error,
    };
}
