//! Adapts the `ottla-serdes` schema validator to the broker, keeping both crates independent.
//!
//! This file is not a part of the library: `src/bin/ottla.rs` includes it.

use std::collections::BTreeMap;

use ottla_node::schema_validation::{
    Rule, SchemaCheck, Strategy, TopicValidator, ValidationAttempt, ValidationRules, Validator,
};
use ottla_serdes_core::{SubjectNameStrategy, validation as serdes};
use ottla_wire::protocol::batch::{BatchError, BatchView};

/// Creates the validator that a broker uses for topics with schema validation.
pub(crate) fn open(
    settings: &BTreeMap<String, String>,
    warn: fn(&str),
) -> Result<Box<dyn Validator>, String> {
    let validator = serdes::Validator::new(settings, warn)?;
    Ok(Box::new(BrokerAdapter(validator)))
}

struct BrokerAdapter<T>(T);

impl Validator for BrokerAdapter<serdes::Validator> {
    fn for_topic(&self, topic: &str, rules: ValidationRules) -> Box<dyn TopicValidator> {
        let key_rule = rules.key.map(to_serdes_rule);
        let value_rule = rules.value.map(to_serdes_rule);
        Box::new(BrokerAdapter(self.0.for_topic(topic, key_rule, value_rule)))
    }

    fn lookups(&self) -> (u64, u64) {
        self.0.lookups()
    }
}

fn to_serdes_rule(Rule { strategy, is_full }: Rule) -> serdes::Rule {
    let strategy = match strategy {
        Strategy::TopicName => SubjectNameStrategy::TopicName,
        Strategy::RecordName => SubjectNameStrategy::RecordName,
        Strategy::TopicRecordName => SubjectNameStrategy::TopicRecordName,
    };

    serdes::Rule { strategy, is_full }
}

impl TopicValidator for BrokerAdapter<serdes::TopicValidator> {
    fn check(
        &self,
        batch: &BatchView<'_>,
        attempt: &ValidationAttempt,
    ) -> Result<SchemaCheck, BatchError> {
        let &ValidationAttempt {
            arrived,
            limits,
            max_errors,
            is_brief,
            may_wait,
        } = attempt;
        let attempt = serdes::Attempt {
            arrived,
            limits,
            max_errors,
            is_brief,
            may_wait,
        };

        Ok(match self.0.check(batch, &attempt)? {
            serdes::BatchValidity::Valid => SchemaCheck::Valid,
            serdes::BatchValidity::Invalid { count, errors } => {
                SchemaCheck::Invalid { count, errors }
            }
            serdes::BatchValidity::Pending(lookups) => SchemaCheck::Pending(lookups),
            serdes::BatchValidity::Unavailable(reason) => SchemaCheck::Unavailable(reason),
            serdes::BatchValidity::TooLong => SchemaCheck::TooLong,
        })
    }
}
