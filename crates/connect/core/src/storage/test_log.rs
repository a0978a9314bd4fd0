//! A config topic in memory, for tests and the simulation.

use std::collections::BTreeSet;

use ottla_connect_api::Properties;
use serde_json::Value;

use super::config_record::ConfigRecord;
use super::config_state::{ConfigState, Revision};
use super::log::KeyValue;

#[derive(Default)]
pub struct TestLog {
    records: Vec<(Revision, KeyValue)>,
}

impl TestLog {
    pub fn end(&self) -> Revision {
        self.records.last().map_or(0, |(revision, _)| *revision)
    }

    pub fn append(&mut self, records: impl IntoIterator<Item = ConfigRecord>) {
        for record in records {
            self.records.push((self.end() + 1, record.encode()));
        }
    }

    pub fn compact(&mut self) {
        let mut seen = BTreeSet::new();
        self.records.reverse();
        self.records
            .retain(|(_, (key, _))| seen.insert(key.clone()));
        self.records.reverse();
    }

    /// Applies up to `count` unread records to `state`.
    pub fn feed(&self, state: &mut ConfigState, count: usize) {
        let first = self
            .records
            .partition_point(|(revision, _)| *revision <= state.revision);
        for (revision, (key, value)) in self.records[first..].iter().take(count) {
            let value = value
                .as_ref()
                .map_or(Value::Null, |value| serde_json::from_slice(value).unwrap());
            state.apply(
                *revision,
                ConfigRecord::decode(str::from_utf8(key).unwrap(), &value).unwrap(),
            );
        }
    }

    pub fn read(&self) -> ConfigState {
        let mut state = ConfigState::default();
        self.feed(&mut state, usize::MAX);
        state
    }
}

pub fn config(version: u64) -> Properties {
    [("version".to_owned(), version.to_string())].into()
}

pub fn task_records(connector: &str, configs: &[Properties]) -> Vec<ConfigRecord> {
    let tasks = (0..)
        .zip(configs)
        .map(|(task, config)| ConfigRecord::Task(connector.to_owned(), task, config.clone()));
    tasks
        .chain([ConfigRecord::Commit(
            connector.to_owned(),
            configs.len() as u32,
        )])
        .collect()
}
