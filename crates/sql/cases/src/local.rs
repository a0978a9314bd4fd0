//! Runs a JSON test case in-process, one query at a time, each on its own test driver.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use indexmap::{IndexMap, IndexSet};
use ottla_sql::PersistentQuery;
use ottla_sql_language::ast::Statement;
use ottla_sql_language::{Grammar, SqlResult, split};
use ottla_wire::common::java::hash::sort_in_java_hash_map_order;

use crate::case::Case;
use crate::compare::{Checks, check_topic};
use crate::driver::{Driver, now};
use crate::json::{Getters, Json};
use crate::messages::contains_message;
use crate::post::{self, KnownTopic};
use crate::records::{Codec, TopicRecord, topic_layout};
use crate::test_env::TestEnv;

enum CaseError {
    /// The last statement or a query failed, which a case may expect. Holds the alternative
    /// wordings of the error.
    Error(Vec<String>),
    /// An unconditional failure, even if the case expects an error.
    Failure(String),
}

impl From<String> for CaseError {
    fn from(reason: String) -> CaseError {
        CaseError::Failure(reason)
    }
}

/// Runs a case, and checks its outputs or its expected error. Any wording of the error may match.
pub(crate) fn run(case: &Case) -> Result<(), String> {
    let expected = case.json.object("expectedException")?;
    let mut run = LocalCaseRun {
        case,
        world: TestEnv::from_case(case)?.0,
        queries: IndexMap::new(),
        written: BTreeMap::new(),
        incidents: Vec::new(),
    };

    match (run.statements().and_then(|()| run.queries()), expected) {
        (Err(CaseError::Failure(reason)), _) => Err(reason),
        (Err(CaseError::Error(wordings)), None) => {
            Err(wordings.into_iter().next().unwrap_or_default())
        }
        (Err(CaseError::Error(wordings)), Some(expected))
            if wordings
                .iter()
                .any(|wording| check_error(expected, wording).is_ok()) =>
        {
            Ok(())
        }
        (Err(CaseError::Error(wordings)), Some(expected)) => {
            check_error(expected, wordings.first().map_or("", String::as_str))
        }
        (Ok(()), Some(expected)) => Err(format!("Expected test to throw {expected}")),
        (Ok(()), None) => run.check().map_err(|reason| match run.incidents.first() {
            Some(incident) => format!("{reason}. The processing log begins: {incident}"),
            None => reason,
        }),
    }
}

/// Matches one message against both the expected Java exception and its cause. Class names are not
/// checked.
fn check_error(expected: &Json, error: &str) -> Result<(), String> {
    match [expected.text("message")?, expected.text("causeMessage")?]
        .into_iter()
        .flatten()
        .find(|part| !contains_message(error, part))
    {
        Some(part) => Err(format!(
            "Expected an error with \"{part}\" but got \"{error}\""
        )),
        None => Ok(()),
    }
}

struct LocalCaseRun<'a> {
    case: &'a Case,
    world: TestEnv,
    queries: IndexMap<String, Arc<PersistentQuery>>,
    /// The records of each topic, internal ones too.
    written: BTreeMap<String, Vec<TopicRecord>>,
    incidents: Vec<String>,
}

impl LocalCaseRun<'_> {
    /// Runs the case's statements. Only a syntax error, or an error of the last one, can be
    /// expected.
    fn statements(&mut self) -> Result<(), CaseError> {
        let script = self.case.statements.join("\n");
        let mut pieces = split(&script);
        pieces.retain(|piece| !piece.text.is_empty());

        // ksqlDB's errors end with the statement, or for a syntax error the whole script.
        for piece in &pieces {
            piece
                .check_syntax(Grammar::Server)
                .map_err(|error| CaseError::Error(vec![format!("{error}\nStatement: {script}")]))?;
        }

        for (number, piece) in (1..).zip(&pieces) {
            let statement = piece.parse(&self.world.engine, Grammar::Server);
            if let Err(error) = statement
                .clone()
                .and_then(|statement| self.statement(statement, piece.text))
            {
                if number < pieces.len() {
                    return Err(format!("statement {number} failed: {error}").into());
                }

                // ksqlDB reformats a statement before it plans the query.
                let texts = [
                    Some(piece.text.to_owned()),
                    statement
                        .ok()
                        .map(|statement| self.world.engine.canonical_text(&statement)),
                ];
                return Err(CaseError::Error(
                    texts
                        .iter()
                        .flatten()
                        .map(|text| format!("{error}\nStatement: {text}"))
                        .collect(),
                ));
            }
        }

        Ok(())
    }

    fn statement(&mut self, mut statement: Statement, text: &str) -> SqlResult<()> {
        if let Statement::InsertValues(insert) = &statement {
            let record = self
                .world
                .engine
                .insert_values(insert, &self.case.properties, now())?;
            let raw = TopicRecord {
                key: record.key,
                value: record.value,
                timestamp: record.timestamp,
                headers: Vec::new(),
            };
            self.written.entry(record.topic).or_default().push(raw);
            return Ok(());
        }

        self.world.accept_existing_topic(&mut statement);
        let applied = self
            .world
            .execute(&statement, text, &self.case.properties)?;
        self.queries
            .retain(|id, _| applied.terminated.iter().all(|query| query.id != *id));
        self.queries
            .extend(applied.started.map(|query| (query.id.clone(), query)));
        Ok(())
    }

    /// Runs each query on the case's inputs, and then on what was written earlier to its other
    /// sources.
    fn queries(&mut self) -> Result<(), CaseError> {
        let mut inputs = Vec::new();
        for record in &self.case.inputs {
            let layout = topic_layout(&self.world.engine, &record.topic)?;
            let raw = Codec {
                layout: &layout,
                registry: &*self.world.registry,
                reads_doubles: false,
            }
            .write(record)?;
            self.written
                .entry(record.topic.clone())
                .or_default()
                .push(raw.clone());
            inputs.push((record.topic.as_str(), raw));
        }

        for query in self.queries.values() {
            let sources: IndexSet<&str> = query
                .sources
                .iter()
                .map(|source| source.topic.as_str())
                .collect();
            let mut others: Vec<&str> = sources
                .iter()
                .copied()
                .filter(|topic| inputs.iter().all(|(own, _)| own != topic))
                .collect();
            sort_in_java_hash_map_order(&mut others, |topic| *topic);

            let earlier = others.into_iter().flat_map(|topic| {
                self.written
                    .get(topic)
                    .into_iter()
                    .flatten()
                    .map(move |raw| (topic, raw.clone()))
            });

            let records: Vec<_> = inputs
                .iter()
                .filter(|(topic, _)| sources.contains(topic))
                .cloned()
                .chain(earlier)
                .collect();
            let mut driver =
                Driver::start(query, true).map_err(|error| CaseError::Error(vec![error]))?;

            for (topic, raw) in records {
                for (topic, raw) in driver
                    .pipe(topic, &raw)
                    .map_err(|error| CaseError::Error(vec![error]))?
                {
                    self.written.entry(topic).or_default().push(raw);
                }
            }
            self.incidents.extend(driver.first_incident());
        }

        Ok(())
    }

    fn check(&self) -> Result<(), String> {
        let case = self.case;
        let world = &self.world;
        if self.queries.is_empty() {
            return Err("test did not generate any queries.".to_owned());
        }

        for topic in case
            .outputs
            .iter()
            .map(|record| &record.topic)
            .collect::<BTreeSet<_>>()
        {
            let layout = topic_layout(&world.engine, topic)?;
            let codec = Codec {
                layout: &layout,
                registry: &*world.registry,
                reads_doubles: case.reads_doubles,
            };
            let actual = self
                .written
                .get(topic)
                .into_iter()
                .flatten()
                .map(|raw| codec.read(raw))
                .collect::<Result<Vec<_>, _>>()?;

            let expected: Vec<_> = case
                .outputs
                .iter()
                .filter(|record| record.topic == *topic)
                .collect();

            check_topic(
                topic,
                &expected,
                &actual,
                Checks {
                    headers: true,
                    zero_timestamps: !case.inputs.is_empty(),
                },
            )?;
        }

        case.json.object("post")?.map_or(Ok(()), |post| {
            post::check_post_conditions(post, &world.engine, &self.known_topics(), &*world.registry)
        })
    }

    /// Lists the topics. Internal topics are included only after a query has written to them.
    fn known_topics(&self) -> Vec<KnownTopic<'_>> {
        let mut names: BTreeMap<String, Option<i32>> = self
            .written
            .keys()
            .map(|name| (name.clone(), None))
            .collect();
        names.extend(
            self.world
                .topics
                .all()
                .into_iter()
                .map(|(name, info)| (name, Some(info.partitions))),
        );

        let known = |(name, partitions): (String, Option<i32>)| {
            let is_sink = self
                .queries
                .values()
                .any(|query| query.sink.as_ref().is_some_and(|sink| sink.topic == name));
            let given = self
                .case
                .topics
                .iter()
                .find(|topic| topic.name == name && !is_sink);
            Some(KnownTopic {
                layout: topic_layout(&self.world.engine, &name).ok()?,
                partitions,
                given,
            })
        };

        names.into_iter().filter_map(known).collect()
    }
}
