//! Parses a topic's schema validation configs, and checks whether they may be enabled.
//!
//! Apache Kafka does not know these configs. Its brokers append any record, and its controllers
//! cannot change or delete the configs. Nodes therefore advertise support when they register, and
//! validation can be enabled only if all nodes do.

use std::collections::BTreeMap;

use ottla_wire::common::topic_name;
use ottla_wire::common::validation_configs::{KEY_CONFIGS, VALUE_CONFIGS};
use ottla_wire::protocol::error_code::ErrorCode;

use super::Controller;
use super::api_error::ApiError;

/// The feature advertised by nodes that have a schema registry. It is never finalized, or a node
/// without a registry could not start, even to disable validation.
pub const VALIDATION_FEATURE: &str = "ottla.schema.validation";
/// The suggested fix for a node that lacks [`VALIDATION_FEATURE`].
pub const MISSING_FEATURE_ADVICE: &str = "it must be an `ottla serve` that was started with a \
                                          valid confluent.schema.registry.url or with --with \
                                          schema-registry";

/// The registry's own topic. Its records have no schemas.
pub const SCHEMAS_TOPIC: &str = "_schemas";

/// The subject name strategy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Strategy {
    TopicName,
    RecordName,
    TopicRecordName,
}

/// The schema validation rule for a topic's keys or values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rule {
    pub strategy: Strategy,
    /// Whether the payload is validated against the schema, not just the schema id.
    pub is_full: bool,
}

/// A topic's validation rules. Keys or values without a rule are not validated.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ValidationRules {
    pub key: Option<Rule>,
    pub value: Option<Rule>,
}

impl ValidationRules {
    /// Reads the configs that are set on a topic.
    pub fn of(configs: &BTreeMap<String, String>) -> Result<ValidationRules, String> {
        Ok(ValidationRules {
            key: parse_rule(KEY_CONFIGS, configs)?,
            value: parse_rule(VALUE_CONFIGS, configs)?,
        })
    }

    pub fn is_empty(&self) -> bool {
        *self == ValidationRules::default()
    }
}

/// Parses the rule for keys or for values, given the names of its three configs.
fn parse_rule(
    [switch, strategy, mode]: [&str; 3],
    configs: &BTreeMap<String, String>,
) -> Result<Option<Rule>, String> {
    let text = |name: &str| configs.get(name).map(|text| text.trim());
    let invalid = |name: &str, expected: &str| {
        format!(
            "Invalid value {} for configuration {name}: {expected}",
            text(name).unwrap_or_default()
        )
    };

    // An invalid mode is an error only if validation is enabled.
    let is_full = match text(mode) {
        None | Some("id") => Ok(false),
        Some("full") => Ok(true),
        Some(_) => Err(invalid(mode, "String must be one of: id, full")),
    };
    match text(switch).map(str::to_ascii_lowercase).as_deref() {
        Some("true") => {}
        None if is_full == Ok(true) => {
            return Err(format!(
                "{mode}=full would check nothing; set {switch}=true too"
            ));
        }
        None | Some("false") => return Ok(None),
        Some(_) => return Err(invalid(switch, "Expected value to be either true or false")),
    }

    let class = text(strategy)
        .map(|class| class.trim_start_matches("io.confluent.kafka.serializers.subject."));
    let strategy = match class {
        None | Some("TopicNameStrategy") => Strategy::TopicName,
        Some("RecordNameStrategy") => Strategy::RecordName,
        Some("TopicRecordNameStrategy") => Strategy::TopicRecordName,
        Some(_) => {
            let known = "ottla loads no Java classes; use TopicNameStrategy, RecordNameStrategy or \
                         TopicRecordNameStrategy";
            return Err(invalid(strategy, known));
        }
    };

    Ok(Some(Rule {
        strategy,
        is_full: is_full?,
    }))
}

/// Returns whether a topic is never validated, as the cluster or registry depends on it.
pub fn is_exempt(topic: &str) -> bool {
    topic_name::is_internal(topic) || topic == SCHEMAS_TOPIC
}

impl Controller {
    /// Sets the other current voters, since the metadata also lists former controllers.
    pub fn set_other_voters(&mut self, ids: Vec<i32>) {
        self.other_voters = ids;
    }

    /// Checks a topic's new `configs`. Validation that is already enabled is always accepted.
    pub(super) fn check_schema_validation(
        &self,
        topic: &str,
        configs: &BTreeMap<String, String>,
        existing: &BTreeMap<String, String>,
    ) -> Result<(), ApiError> {
        let refuse = |text: String| ApiError::new(ErrorCode::InvalidConfig, text);
        let new = ValidationRules::of(configs).map_err(refuse)?;
        let old = ValidationRules::of(existing).unwrap_or_default();
        let enables_validation = (new.key.is_some() && old.key.is_none())
            || (new.value.is_some() && old.value.is_none());
        if !enables_validation {
            return Ok(());
        }

        if is_exempt(topic) {
            return Err(refuse(format!(
                "The records of the internal topic {topic} have no schemas to validate."
            )));
        }
        match self.node_without_validation() {
            Some(node) => Err(refuse(format!(
                "{node} cannot validate schemas: {MISSING_FEATURE_ADVICE}."
            ))),
            None => Ok(()),
        }
    }

    fn node_without_validation(&self) -> Option<String> {
        let cluster = &self.image.cluster;
        if let Some(broker) = cluster
            .brokers
            .values()
            .find(|broker| !broker.supported_features.contains_key(VALIDATION_FEATURE))
        {
            return Some(format!("Broker {}", broker.id));
        }

        // A voter that is also a broker was checked above.
        let can_validate = |id: i32| {
            cluster.broker(id).is_some()
                || cluster
                    .controllers
                    .get(&id)
                    .is_some_and(|voter| voter.supported_features.contains_key(VALIDATION_FEATURE))
        };
        self.other_voters
            .iter()
            .find(|&&id| !can_validate(id))
            .map(|id| format!("Controller {id}"))
    }
}
