//! A job is the unit that a worker runs: a connector, or one of its tasks.

use std::collections::BTreeSet;
use std::fmt;

/// A connector sorts before its tasks.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Job {
    pub connector: String,
    /// `None` for the connector itself.
    pub task: Option<u32>,
}

pub type Jobs = BTreeSet<Job>;

impl Job {
    pub fn connector(name: &str) -> Job {
        Job {
            connector: name.to_owned(),
            task: None,
        }
    }

    pub fn task(connector: &str, task: u32) -> Job {
        Job {
            connector: connector.to_owned(),
            task: Some(task),
        }
    }

    /// Returns the key range that covers a connector and all its tasks.
    pub fn connector_range(connector: &str) -> std::ops::RangeInclusive<Job> {
        Job::connector(connector)..=Job::task(connector, u32::MAX)
    }

    /// Parses a task id in the record key format `CONNECTOR-NUMBER`.
    pub(super) fn parse_task(text: &str) -> Option<Job> {
        let (connector, task) = text.rsplit_once('-')?;
        Some(Job::task(
            connector,
            task.parse::<i32>().ok()?.unsigned_abs(),
        ))
    }
}

impl fmt::Display for Job {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.task {
            Some(task) => write!(f, "{}-{task}", self.connector),
            None => f.write_str(&self.connector),
        }
    }
}
