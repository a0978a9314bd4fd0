//! Test harness: an engine with in-memory topics and registry, running on the test driver.

use std::collections::HashMap;
use std::sync::Arc;

use ottla_sql_formats::{
    MemoryRegistry, RegistryError, SchemaId, SchemaRegistry, SchemaText, StoredSchema,
};
use ottla_sql_language::SqlResult;
use ottla_sql_language::ast::{Query, SourceKind, Statement};
use ottla_streams_core::{Bytes, RawRecord, TestDriver};
use parking_lot::Mutex;

use crate::processing_log::row_text;
use crate::{
    AppliedCommand, Command, Engine, FinalRows, Incident, MemoryTopics, OutputRow, ProcessingLog,
    Properties, PullQuery, Select, TransientQuery,
};

/// A mock registry that can reject a subject's schemas or be unavailable.
#[derive(Default)]
pub(super) struct Registry {
    inner: MemoryRegistry,
    refused: Mutex<String>,
    pub(super) is_down: Mutex<bool>,
}

impl SchemaRegistry for Registry {
    fn schema(
        &self,
        id: SchemaId,
        subject: Option<&str>,
    ) -> Result<Option<StoredSchema>, RegistryError> {
        if *self.is_down.lock() {
            Err(RegistryError::Unavailable("no answer".into()))
        } else {
            self.inner.schema(id, subject)
        }
    }

    fn latest(&self, subject: &str) -> Result<Option<StoredSchema>, RegistryError> {
        self.inner.latest(subject)
    }

    fn register(&self, subject: &str, schema: &SchemaText) -> Result<i32, RegistryError> {
        self.check(subject, schema)
            .and_then(|()| self.inner.register(subject, schema))
    }

    fn check(&self, subject: &str, _: &SchemaText) -> Result<(), RegistryError> {
        if *self.refused.lock() == subject {
            Err(RegistryError::Refused("incompatible".into()))
        } else {
            Ok(())
        }
    }

    fn subjects(&self, prefix: &str) -> Result<Vec<String>, RegistryError> {
        self.inner.subjects(prefix)
    }

    fn delete_subject(&self, subject: &str, permanent: bool) -> Result<(), RegistryError> {
        self.inner.delete_subject(subject, permanent)
    }
}

pub(super) struct TestEngine {
    pub(super) engine: Engine,
    pub(super) topics: MemoryTopics,
    pub(super) registry: Arc<Registry>,
    pub(super) session: Properties,
    pub(super) commands: Vec<Command>,
}

impl TestEngine {
    pub(super) fn from_sql(script: &str) -> TestEngine {
        let registry = Arc::new(Registry::default());
        let engine = Engine::new(&Properties::new(), Some(registry.clone())).unwrap();
        let mut rig = TestEngine {
            engine,
            topics: MemoryTopics::default(),
            registry,
            session: Properties::new(),
            commands: Vec::new(),
        };
        rig.run(script);
        rig
    }

    pub(super) fn refuse_schemas(&self, subject: &str) {
        *self.registry.refused.lock() = subject.to_owned();
    }

    pub(super) fn run(&mut self, script: &str) {
        for text in script
            .split_inclusive(';')
            .filter(|text| !text.trim().is_empty())
        {
            self.execute(text)
                .unwrap_or_else(|error| panic!("{text}: {error}"));
        }
    }

    pub(super) fn execute(&mut self, text: &str) -> SqlResult<AppliedCommand> {
        let statement = self.engine.parse(text)?;
        let command = self
            .engine
            .plan(&statement, text, &self.session, &self.topics)?
            .command;
        self.engine
            .execute(&statement, text, &self.session, &self.topics)
            .inspect(|_| self.commands.push(command))
    }

    #[track_caller]
    pub(super) fn assert_rejects(&mut self, text: &str, reason: &str) {
        let error = self
            .execute(text)
            .err()
            .unwrap_or_else(|| panic!("{text} was taken"));
        assert!(error.message.contains(reason), "{text}: {error}");
    }

    /// Starts the query that writes to `name`.
    pub(super) fn start(&self, name: &str) -> QueryRun {
        self.start_on(name, 1)
    }

    pub(super) fn start_on(&self, name: &str, partitions: usize) -> QueryRun {
        let query = self
            .engine
            .queries()
            .find(|query| &*query.sink.as_ref().unwrap_or(&query.sources[0]).name == name)
            .unwrap();
        let (incidents, log) = capturing_log();
        let driver = TestDriver::named(&query.application_id, |app| query.build(app, &log))
            .unwrap()
            .partitions(partitions);
        let driver = driver.property(
            "deserialization.exception.handler",
            &query.streams_properties()["deserialization.exception.handler"],
        );
        let sink = query
            .sink
            .as_ref()
            .map(|sink| sink.topic.clone())
            .unwrap_or_default();

        QueryRun {
            driver,
            sink,
            has_windows: query
                .sink
                .as_ref()
                .is_some_and(|sink| sink.window.is_some()),
            read: HashMap::new(),
            incidents,
        }
    }

    pub(super) fn query(&self, select: &str) -> Box<Query> {
        let Statement::Query(query) = self.engine.parse(&format!("{select};")).unwrap() else {
            panic!("{select} is no query")
        };
        query
    }

    pub(super) fn pull(&self, select: &str) -> PullQuery {
        let Select::Pull(pull) = self
            .engine
            .select(&self.query(select), &self.session, &self.topics)
            .unwrap()
        else {
            panic!("{select} reads no table")
        };
        pull
    }

    pub(super) fn push(&self, select: &str, records: &[&str]) -> Vec<String> {
        let Select::Transient(push) = self
            .engine
            .select(&self.query(select), &self.session, &self.topics)
            .unwrap()
        else {
            panic!("{select} has no EMIT")
        };
        rows(&push, records)
            .iter()
            .map(|row| {
                format!(
                    "{}{}",
                    if row.tombstone { "deleted " } else { "" },
                    row_text(&row.columns)
                )
            })
            .collect()
    }

    pub(super) fn one_off(&self, select: &str, records: &[&str]) -> Vec<String> {
        let query = self
            .engine
            .one_off(&self.query(select), &self.session, &self.topics)
            .unwrap();
        let (rows, mut last) = (rows(&query, records), FinalRows::default());
        if query.kind == SourceKind::Stream {
            return rows.iter().map(|row| row_text(&row.columns)).collect();
        }
        rows.into_iter().for_each(|row| last.add(row));
        last.into_rows().iter().map(|row| row_text(row)).collect()
    }
}

pub(super) fn capturing_log() -> (Arc<Mutex<Vec<Incident>>>, ProcessingLog) {
    let incidents = Arc::new(Mutex::new(Vec::new()));
    (
        incidents.clone(),
        Arc::new(move |incident| incidents.lock().push(incident)),
    )
}

fn rows(query: &TransientQuery, records: &[&str]) -> Vec<OutputRow> {
    let rows = Arc::new(Mutex::new(Vec::new()));
    let taken = rows.clone();
    let mut driver = TestDriver::new(|app| {
        query.build(
            app,
            &capturing_log().1,
            Arc::new(move |row| taken.lock().push(row)),
        )
    });
    records
        .iter()
        .for_each(|records| pipe(&mut driver, records));
    driver.end_input();
    rows.lock().clone()
}

/// Sends records that are written as `TOPIC KEY=VALUE@TIME KEY=VALUE …`.
fn pipe(driver: &mut TestDriver, records: &str) {
    let (topic, records) = records.split_once(' ').unwrap();
    for record in records.split(' ') {
        let (record, time) = record.split_once('@').unwrap_or((record, "0"));
        let (key, value) = record.split_once('=').unwrap();
        let [key, value] =
            [key, value].map(|text| (text != "null").then(|| Bytes::from(text.to_owned())));
        driver
            .pipe(topic, RawRecord::new(key, value, time.parse().unwrap()))
            .unwrap();
    }
}

pub(super) struct QueryRun {
    pub(super) driver: TestDriver,
    sink: String,
    has_windows: bool,
    read: HashMap<String, usize>,
    incidents: Arc<Mutex<Vec<Incident>>>,
}

impl QueryRun {
    pub(super) fn send(&mut self, records: &str) -> Vec<String> {
        pipe(&mut self.driver, records);
        self.read(&self.sink.clone())
    }

    /// The new records of a topic, as `KEY=VALUE` or `KEY[WINDOW START]=VALUE`.
    pub(super) fn read(&mut self, topic: &str) -> Vec<String> {
        let records = self.driver.records(topic);
        let start = self
            .read
            .insert(topic.to_owned(), records.len())
            .unwrap_or(0);
        let text = |bytes: Option<&[u8]>| {
            bytes.map_or("null".into(), |bytes| {
                String::from_utf8_lossy(bytes).into_owned()
            })
        };
        let key = |key: Option<&[u8]>| match key
            .and_then(<[u8]>::split_last_chunk)
            .filter(|_| self.has_windows)
        {
            Some((key, start)) => format!("{}[{}]", text(Some(key)), i64::from_be_bytes(*start)),
            None => text(key),
        };

        records[start..]
            .iter()
            .map(|record| {
                format!(
                    "{}={}",
                    key(record.key.as_deref()),
                    text(record.value.as_deref())
                )
            })
            .collect()
    }

    /// The rows of a pull query, sorted.
    pub(super) fn pull(&mut self, pull: &PullQuery) -> Vec<String> {
        let mut found = pull.rows(
            self.driver.store(pull.typed_store()).unwrap(),
            &capturing_log().1,
        );
        let mut rows: Vec<_> = std::iter::from_fn(|| found.step(None))
            .filter_map(Result::unwrap)
            .map(|row| row_text(&row))
            .collect();
        rows.sort();
        rows
    }

    pub(super) fn incidents(&self) -> Vec<Incident> {
        self.incidents.lock().clone()
    }
}
