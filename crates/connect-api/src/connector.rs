//! What sources and sinks have in common.
//!
//! Source: `Connector`, `SourceTaskContext`, `SinkTaskContext`.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;

use crate::Result;
use crate::config::{Config, ConfigProblem, Properties};

/// What the worker tells a connector or a task.
#[derive(Clone)]
#[non_exhaustive]
pub struct Context {
    pub connector: String,
    /// The task's number. The connector itself has none.
    pub task: Option<u32>,
    /// Whether the worker writes a source's records and offsets in transactions.
    pub exactly_once: bool,
    /// The properties of an admin client of the worker's cluster. They may hold secrets.
    pub admin: Properties,
    warn: Arc<dyn Fn(&str) + Send + Sync>,
}

impl Context {
    /// Makes a context, as the worker or a test does. `warn` gets what [`Context::warn`] is told.
    pub fn new(connector: impl Into<String>, task: Option<u32>, warn: impl Fn(&str) + Send + Sync + 'static) -> Context {
        Context { connector: connector.into(), task, exactly_once: false, admin: Properties::new(), warn: Arc::new(warn) }
    }

    /// Reports trouble that the task survives. The log has it, and the status shows the last one.
    pub fn warn(&self, message: &str) {
        (self.warn)(message);
    }
}

/// Checks a config, and divides the work. The worker makes a new value for each validation, each
/// start of the connector and each start of a task, so only `task_configs` can keep state in it.
#[async_trait]
pub trait Connector: Send + Sync {
    /// Returns what is wrong with a config whose keys are each valid. It may ask the other system,
    /// and changes nothing there.
    async fn validate(&self, _config: &Config) -> Vec<ConfigProblem> {
        Vec::new()
    }

    /// Returns for each task the properties that it gets besides the connector's. They are stored
    /// and shown, so they hold no secret. There are at most `max_tasks`. The default is one task.
    async fn task_configs(&mut self, _config: &Config, _context: &Context, _max_tasks: usize) -> Result<Vec<Properties>> {
        Ok(vec![Properties::new()])
    }

    /// Returns how long after each call of `task_configs` the worker calls it again. If the result
    /// differs then, the tasks restart.
    fn refresh_interval(&self, _config: &Config) -> Option<Duration> {
        None
    }
}
