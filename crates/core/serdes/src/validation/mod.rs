//! Broker-side schema validation of produced records. See `docs/registry/first-steps.md`.
//!
//! | File | Purpose |
//! |---|---|
//! | `settings` | the broker's registry properties |
//! | `scan`, `common_ids` | batch validation, and its fast path |
//! | `lookups` | caching and scheduling of id lookups |
//! | `id_query` | the registry requests for one id |
//!
//! Invariant: a check never blocks. It starts the lookups that it needs, and the broker waits.
//! Invariant: an id is rejected only by a lookup that started after its batch arrived. So an id is
//! accepted as soon as it is registered, and an outage never looks like an invalid record.

mod common_ids;
mod id_query;
mod lookups;
mod rule;
mod scan;
mod settings;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_wire::protocol::batch::{BatchError, BatchView};

use self::lookups::{Lookups, TopicLookups};
pub use self::rule::Rule;
pub use self::scan::{Attempt, BatchValidity, is_validation_error};
use self::settings::Settings;

/// The broker-wide schema validator, which holds the registry client and its caches.
pub struct Validator(Arc<Lookups>);

impl Validator {
    /// Creates a validator from broker properties. It connects lazily and logs through `warn`.
    pub fn new(properties: &BTreeMap<String, String>, warn: fn(&str)) -> Result<Validator, String> {
        let settings = Settings::read(properties)?;
        settings.warnings.iter().for_each(|warning| warn(warning));
        Ok(Validator(Arc::new(Lookups::new(settings, warn))))
    }

    /// Creates the validator for one topic. Keys or values whose rule is `None` are not checked.
    pub fn for_topic(&self, topic: &str, key: Option<Rule>, value: Option<Rule>) -> TopicValidator {
        TopicValidator(TopicLookups::new(Arc::clone(&self.0), topic, [key, value]))
    }

    /// Returns how many ids were looked up, and how many of those lookups have failed.
    pub fn lookups(&self) -> (u64, u64) {
        self.0.counts()
    }
}

pub struct TopicValidator(Arc<TopicLookups>);

impl TopicValidator {
    /// Validates a batch. Must be called on a Tokio runtime. A malformed batch may pass, so the
    /// caller must check its structure separately.
    pub fn check(
        &self,
        batch: &BatchView<'_>,
        attempt: &Attempt,
    ) -> Result<BatchValidity, BatchError> {
        scan::check(&self.0, batch, attempt)
    }
}
