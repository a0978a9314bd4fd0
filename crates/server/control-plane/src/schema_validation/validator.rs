//! The broker's interface to schema validation. The executable implements it.

use std::collections::BTreeMap;
use std::pin::Pin;

use ottla_controller::schema_validation::ValidationRules;
use ottla_wire::protocol::batch::{BatchError, BatchView, DecompressionLimits};
use tokio::time::Instant;

/// Returns a validator for a node's settings without connecting, or what is wrong with them. It gives
/// `warn` its lines for the log.
pub type ValidatorFactory = fn(settings: &BTreeMap<String, String>, warn: fn(&str)) -> Result<Box<dyn Validator>, String>;

/// A node's client of its registry.
pub trait Validator: Send + Sync {
    fn for_topic(&self, topic: &str, rules: ValidationRules) -> Box<dyn TopicValidator>;

    /// Returns how many ids were looked up, and how many of those lookups have failed.
    fn lookups(&self) -> (u64, u64);
}

pub trait TopicValidator: Send + Sync {
    /// Validates a batch without blocking. It need not detect a malformed batch.
    fn check(&self, batch: &BatchView<'_>, attempt: &ValidationAttempt) -> Result<SchemaCheck, BatchError>;
}

/// The parameters of one validation attempt.
#[derive(Clone, Copy)]
pub struct ValidationAttempt {
    /// When the batch arrived. Older registry responses are never grounds for rejection.
    pub arrived: Instant,
    pub limits: DecompressionLimits,
    /// The maximum number of invalid records to report.
    pub max_errors: usize,
    /// Whether the check must be quick, because other requests wait for this thread.
    pub is_brief: bool,
    /// Whether the verdict may be [`SchemaCheck::Pending`].
    pub may_wait: bool,
}

pub enum SchemaCheck {
    Valid,
    /// `errors` has the index and the reason of the first of `count` records.
    Invalid {
        count: usize,
        errors: Vec<(i32, String)>,
    },
    /// A registry lookup is in progress. Await it and check again.
    Pending(Pin<Box<dyn Future<Output = ()> + Send>>),
    /// Validation is impossible for now, for this reason.
    Unavailable(String),
    /// The check needs more time than the attempt has.
    TooLong,
}
