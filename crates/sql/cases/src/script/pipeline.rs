//! The running queries of a `.sql` test, and the records of its topics.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use indexmap::IndexMap;
use ottla_sql::{AppliedCommand, PersistentQuery};

use crate::driver::Driver;
use crate::records::TopicRecord;

struct RunningQuery {
    query: Arc<PersistentQuery>,
    driver: Driver,
    /// The records buffered while the query is paused, or `None` while it runs.
    held: Option<Vec<(String, TopicRecord)>>,
}

#[derive(Default)]
pub(super) struct Pipeline {
    queries: IndexMap<String, RunningQuery>,
    /// The records not yet consumed by an assertion, per topic.
    unread: HashMap<String, VecDeque<TopicRecord>>,
}

impl Pipeline {
    /// Applies a command. New queries see only later records; replaced queries keep their state.
    pub(super) fn apply(&mut self, applied: AppliedCommand) -> Result<(), String> {
        self.queries
            .retain(|id, _| applied.terminated.iter().all(|query| query.id != *id));

        if let Some(query) = applied.started {
            match self.queries.get_mut(&query.id) {
                Some(running) => {
                    running.driver.replace(&query)?;
                    running.query = query;
                }
                None => drop(self.queries.insert(
                    query.id.clone(),
                    RunningQuery {
                        driver: Driver::start(&query, false)?,
                        query,
                        held: None,
                    },
                )),
            }
        }

        for query in applied.paused {
            self.queries
                .entry(query.id.clone())
                .and_modify(|running| running.held = running.held.take().or(Some(Vec::new())));
        }

        for index in applied
            .resumed
            .iter()
            .filter_map(|query| self.queries.get_index_of(&query.id))
            .collect::<Vec<_>>()
        {
            for (topic, raw) in self.queries[index].held.take().unwrap_or_default() {
                self.feed(index, &topic, &raw, &mut vec![topic.clone()])?;
            }
        }

        Ok(())
    }

    pub(super) fn send(&mut self, topic: &str, raw: TopicRecord) -> Result<(), String> {
        self.write(topic, raw, &mut Vec::new())
    }

    pub(super) fn next(&mut self, topic: &str) -> Option<TopicRecord> {
        self.unread.get_mut(topic)?.pop_front()
    }

    /// Returns the first entry of the processing log, which often explains a missing record.
    pub(super) fn first_incident(&self) -> Option<String> {
        self.queries
            .values()
            .find_map(|running| running.driver.first_incident())
    }

    /// Writes a record. `path` lists the topics it has already passed through.
    fn write(
        &mut self,
        topic: &str,
        raw: TopicRecord,
        path: &mut Vec<String>,
    ) -> Result<(), String> {
        if path.iter().any(|earlier| earlier == topic) {
            return Err(format!(
                "Detected illegal cycle in topology: {}->{topic}",
                path.join("->")
            ));
        }

        self.unread
            .entry(topic.to_owned())
            .or_default()
            .push_back(raw.clone());
        path.push(topic.to_owned());

        for index in 0..self.queries.len() {
            if self.queries[index]
                .query
                .sources
                .iter()
                .any(|source| source.topic == topic)
            {
                self.feed(index, topic, &raw, path)?;
            }
        }

        path.pop();
        Ok(())
    }

    /// Passes a record to the query at `index`, and writes its sink records on. A paused query
    /// holds the record until it resumes.
    fn feed(
        &mut self,
        index: usize,
        topic: &str,
        raw: &TopicRecord,
        path: &mut Vec<String>,
    ) -> Result<(), String> {
        let running = &mut self.queries[index];
        if let Some(held) = &mut running.held {
            held.push((topic.to_owned(), raw.clone()));
            return Ok(());
        }
        let sink = running.query.sink.clone();
        let mut results = running
            .driver
            .pipe(topic, raw)?
            .into_iter()
            .filter(|(topic, _)| sink.as_ref().is_some_and(|sink| sink.topic == *topic));
        results.try_for_each(|(topic, raw)| self.write(&topic, raw, path))
    }
}
