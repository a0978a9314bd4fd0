//! Runs one persistent query on the Streams test driver.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};

use ottla_sql::{Incident, PersistentQuery, ProcessingLog};
use ottla_streams_core::{RawRecord, TestDriver};
use ottla_wire::common::clock::SystemClock;

use crate::records::TopicRecord;

/// Returns the timestamp of an inserted record that has no ROWTIME.
pub(crate) fn now() -> i64 {
    SystemClock::shared().now_ms()
}

pub(crate) struct Driver {
    driver: TestDriver,
    log: ProcessingLog,
    first_incident: Arc<OnceLock<String>>,
    /// The number of records already sent or returned, per topic.
    seen: HashMap<String, usize>,
}

impl Driver {
    /// `loses_final_results` makes windows expire as Java's do, which ksqlDB's cases expect.
    pub(crate) fn start(
        query: &PersistentQuery,
        loses_final_results: bool,
    ) -> Result<Driver, String> {
        let first_incident = Arc::new(OnceLock::new());
        let first = first_incident.clone();
        let log: ProcessingLog =
            Arc::new(move |incident: Incident| drop(first.set(incident.message)));
        let mut driver = TestDriver::named(&query.application_id, |app| query.build(app, &log))
            .map_err(|error| error.to_string())?;

        for (name, value) in query.streams_properties() {
            // Ignore errors: properties were validated, and client or thread configs do not apply.
            drop(driver.set(&name, &value));
        }

        if loses_final_results {
            driver
                .set("emit.final.compat", "true")
                .map_err(|error| error.to_string())?;
        }

        Ok(Driver {
            driver,
            log,
            first_incident,
            seen: HashMap::new(),
        })
    }

    /// Replaces the query with another of the same id, and keeps its state.
    pub(crate) fn replace(&mut self, query: &PersistentQuery) -> Result<(), String> {
        self.driver
            .upgrade(|app| query.build(app, &self.log))
            .map_err(|error| error.to_string())
    }

    /// Processes a record and returns the query's output, including internal topics.
    pub(crate) fn pipe(
        &mut self,
        topic: &str,
        raw: &TopicRecord,
    ) -> Result<Vec<(String, TopicRecord)>, String> {
        let mut record = RawRecord::new(
            raw.key.clone().map(Into::into),
            raw.value.clone().map(Into::into),
            raw.timestamp,
        );
        record.headers = raw.headers.clone();
        // Count the input as seen, so that it is not returned as output.
        *self.seen.entry(topic.to_owned()).or_default() += 1;
        self.driver
            .pipe(topic, record)
            .map_err(|error| format!("Exception caught in process. {error}"))?;

        let mut written = Vec::new();
        for topic in self.driver.topics() {
            let records = self.driver.records(topic);
            let seen = self.seen.entry(topic.to_owned()).or_default();
            let already_seen = std::mem::replace(seen, records.len());
            for RawRecord {
                key,
                value,
                timestamp,
                headers,
                ..
            } in records.iter().skip(already_seen).cloned()
            {
                written.push((
                    topic.to_owned(),
                    TopicRecord {
                        key: key.map(Into::into),
                        value: value.map(Into::into),
                        timestamp,
                        headers,
                    },
                ));
            }
        }

        Ok(written)
    }

    pub(crate) fn first_incident(&self) -> Option<String> {
        self.first_incident.get().cloned()
    }
}
