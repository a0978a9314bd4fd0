//! The broker's interface to schema validation. The executable implements it.

use std::collections::BTreeMap;
use std::pin::Pin;

use ottla_controller::schema_validation::ValidationRules;
use ottla_wire::protocol::batch::{BatchError, BatchView, DecompressionLimits};
use tokio::time::Instant;

/// Creates a validator from a node's settings, without connecting. `warn` receives log messages.
pub type ValidatorFactory =
    fn(settings: &BTreeMap<String, String>, warn: fn(&str)) -> Result<Box<dyn Validator>, String>;

/// Validates records against a Schema Registry.
pub trait Validator: Send + Sync {
    fn for_topic(&self, topic: &str, rules: ValidationRules) -> Box<dyn TopicValidator>;

    /// Returns the total and failed counts of schema id lookups.
    fn lookups(&self) -> (u64, u64);
}

pub trait TopicValidator: Send + Sync {
    /// Validates a batch without blocking. It need not detect a malformed batch.
    fn check(
        &self,
        batch: &BatchView<'_>,
        attempt: &ValidationAttempt,
    ) -> Result<SchemaCheck, BatchError>;
}

/// The parameters of one validation attempt.
#[derive(Clone, Copy)]
pub struct ValidationAttempt {
    /// When the batch arrived. Registry responses cached before this time cannot reject it.
    pub arrived: Instant,
    pub limits: DecompressionLimits,
    /// The maximum number of invalid records to report.
    pub max_errors: usize,
    /// Whether the check must be quick, because other requests wait for this thread.
    pub is_brief: bool,
    /// Whether the result may be [`SchemaCheck::Pending`].
    pub may_wait: bool,
}

pub enum SchemaCheck {
    Valid,
    /// `count` records are invalid. `errors` has the index and reason for the first few.
    Invalid {
        count: usize,
        errors: Vec<(i32, String)>,
    },
    /// A registry lookup is in progress. Await it and check again.
    Pending(Pin<Box<dyn Future<Output = ()> + Send>>),
    /// Validation is temporarily unavailable. Holds the reason.
    Unavailable(String),
    /// The validation would exceed this attempt's time budget.
    TooLong,
}
