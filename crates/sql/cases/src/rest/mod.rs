//! Runs a test case over HTTP against a temporary broker, Schema Registry and SQL server.

mod cluster;
mod http;
mod proto_text;
mod responses;
mod server;

use std::collections::BTreeSet;
use std::path::Path;
use std::time::{Duration, Instant};

use ottla_sql::Engine;
use ottla_sql_formats::HttpRegistry;
use ottla_sql_language::ast::Statement;
use serde_json::json;

use self::cluster::Cluster;
use self::http::Http;
use self::server::Server;
use crate::case::Case;
use crate::compare::{Checks, check_topic, first_mismatch};
use crate::json::{Getters, Json};
use crate::records::{Codec, DecodedRecord, topic_layout};
use crate::schedule::TIME_LIMIT;
use crate::test_env::{PresetSchema, TestEnv};

/// How long to retry on a wrong result, since state stores lag slightly behind commits.
const RETRY_PERIOD: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
const JSON: &str = "application/vnd.ksql.v1+json";
const PROTOBUF: &str = "application/vnd.ksql.v1+protobuf";

enum CaseError {
    /// The server rejected a request with this HTTP status and body.
    Refused(u16, Json),
    Failure(String),
}

impl From<String> for CaseError {
    fn from(reason: String) -> CaseError {
        CaseError::Failure(reason)
    }
}

pub(crate) fn run(case: &Case, program: Option<&Path>) -> Result<(), String> {
    // Leave time to stop the server before the case times out.
    let deadline = Instant::now() + TIME_LIMIT - server::STOP_TIMEOUT - Duration::from_secs(1);
    let is_query = |statement: &&String| statement.starts_with("SELECT ");
    let (others, queries) = case.statements.split_at(
        case.statements
            .iter()
            .take_while(|statement| !is_query(statement))
            .count(),
    );
    if !queries.iter().all(|statement| is_query(&statement)) {
        return Err("the queries must stand after all other statements".to_owned());
    }

    let (mut world, presets) = TestEnv::from_case(case)?;
    let server = Server::start(
        program.ok_or("a case over HTTP needs the program ottla")?,
        deadline,
    )?;
    let cluster = Cluster::connect(&server.broker, deadline)?;
    cluster.create(&world.topics.all())?;

    let registry = HttpRegistry::from_url(&format!("http://{}", server.registry))
        .map_err(|error| error.to_string())?;
    register_schemas(
        &presets,
        Http {
            address: &server.registry,
            deadline,
        },
    )?;

    let has_inserts = dry_run(&mut world, others, case);
    let run = RestCaseRun {
        case,
        engine: &world.engine,
        cluster,
        registry,
        sql: Http {
            address: &server.sql,
            deadline,
        },
    };

    match (
        run.requests(others, queries, has_inserts),
        case.json.object("expectedError")?,
    ) {
        (Ok(()), None) => Ok(()),
        (Ok(()), Some(expected)) => {
            Err(format!("Expected the error {expected}, but there was none"))
        }
        (Err(CaseError::Refused(status, entity)), Some(expected)) => {
            responses::check_error(expected, status, &entity, &case.statements)
        }
        (Err(CaseError::Refused(status, entity)), None) => Err(format!(
            "the server answered {status}: {}",
            entity["message"].plain()
        )),
        (Err(CaseError::Failure(reason)), _) => Err(reason + &server.log_suffix()),
    }
}

/// Registers schemas with compatibility checks off, like ksqlDB's mock registry.
fn register_schemas(presets: &[PresetSchema], http: Http<'_>) -> Result<(), String> {
    let change = |method, path: &str, body: serde_json::Value| match http
        .send(method, path, "application/json", &body.to_string())?
        .json()?
    {
        (200, _) => Ok(()),
        (status, answer) => Err(format!(
            "the registry answered {status} to {path}: {answer}"
        )),
    };
    change("PUT", "/config", json!({"compatibility": "NONE"}))?;
    change("PUT", "/mode?force=true", json!({"mode": "IMPORT"}))?;

    for PresetSchema {
        subject,
        schema,
        id,
    } in presets
    {
        let references: Vec<_> = schema
            .references
            .iter()
            .map(|reference| reference.to_json())
            .collect();
        let entity = json!({
            "schema": &*schema.text,
            "schemaType": schema.schema_type.name(),
            "references": references,
            "id": id,
            "version": 1,
        });
        let encoded_subject: String = subject.bytes().map(|byte| format!("%{byte:02X}")).collect();
        change(
            "POST",
            &format!("/subjects/{encoded_subject}/versions"),
            entity,
        )?;
    }

    change("PUT", "/mode", json!({"mode": "READWRITE"}))
}

/// Dry-runs the statements on the local engine to learn the topic formats. Returns whether one
/// writes a record.
fn dry_run(world: &mut TestEnv, statements: &[String], case: &Case) -> bool {
    let mut has_inserts = false;
    for text in statements {
        match world.engine.parse(text) {
            Ok(Statement::InsertValues(_)) => has_inserts = true,
            Ok(statement) => drop(world.execute(&statement, text, &case.properties)),
            Err(_) => {}
        }
    }
    has_inserts
}

struct RestCaseRun<'a> {
    case: &'a Case,
    engine: &'a Engine,
    cluster: Cluster,
    registry: HttpRegistry,
    sql: Http<'a>,
}

impl RestCaseRun<'_> {
    /// Sends the inputs, the `others` statements and the `queries`, and checks the responses and
    /// the output topics.
    fn requests(
        &self,
        others: &[String],
        queries: &[String],
        has_inserts: bool,
    ) -> Result<(), CaseError> {
        let case = self.case;
        let waits_for_query =
            case.json["inputConditions"].flag("waitForActivePushQuery")? == Some(true);

        // ksqlDB's queries start slowly, so they see all inputs in timestamp order. Ours start at
        // once, so write the inputs first if possible.
        let is_declared = |topic: &str| {
            self.engine
                .sources()
                .any(|source| source.topic == topic && !source.is_derived)
        };
        let writes_first = !waits_for_query
            && !has_inserts
            && case.inputs.iter().all(|record| is_declared(&record.topic));
        if writes_first {
            self.write_inputs()?;
        }

        let entities = if others.is_empty() {
            Vec::new()
        } else {
            self.statements(&others.join("\n"))?
        };
        let mut expected = case.json.list("responses")?.iter();
        for ((entity, expected), statement) in entities.iter().zip(&mut expected).zip(others) {
            responses::check_admin(expected, entity, statement)?;
        }

        if !writes_first && !waits_for_query {
            self.write_inputs()?;
        }

        if waits_for_query || !case.inputs.is_empty() || has_inserts {
            self.wait_for_queries()?;
        }

        let protobuf_queries = queries
            .iter()
            .filter(|_| case.json.flag("testPullWithProtoFormat") == Ok(Some(true)));
        for (index, (query, accept)) in queries
            .iter()
            .map(|query| (query, JSON))
            .chain(protobuf_queries.map(|query| (query, PROTOBUF)))
            .enumerate()
        {
            self.query(
                query,
                accept,
                expected.next(),
                waits_for_query && index == 0,
            )?;
        }

        if let Some(missing) = expected.next() {
            return Err(format!("there is no response for {missing}").into());
        }

        if waits_for_query {
            self.wait_for_queries()?;
        }

        Ok(case
            .outputs
            .iter()
            .map(|record| &record.topic)
            .collect::<BTreeSet<_>>()
            .into_iter()
            .try_for_each(|topic| self.check_outputs(topic))?)
    }

    fn statements(&self, text: &str) -> Result<Vec<Json>, CaseError> {
        let body = json!({"ksql": text, "streamsProperties": self.case.properties}).to_string();
        match self.sql.send("POST", "/ksql", JSON, &body)?.json()? {
            (200, Json::Array(entities)) => Ok(entities),
            (status, entity) => Err(CaseError::Refused(status, entity)),
        }
    }

    fn write_inputs(&self) -> Result<(), String> {
        let mut records = Vec::new();
        for record in &self.case.inputs {
            let layout = topic_layout(self.engine, &record.topic)?;
            records.push((
                record.topic.as_str(),
                Codec {
                    layout: &layout,
                    registry: &self.registry,
                    reads_doubles: false,
                }
                .write(record)?,
            ));
        }
        self.cluster.write(&records)
    }

    /// Waits until every persistent query is running and has committed all of its input.
    fn wait_for_queries(&self) -> Result<(), CaseError> {
        let without_number = |id: &str| {
            id.trim_end_matches(|last: char| last.is_ascii_digit())
                .to_owned()
        };
        loop {
            let listed = self.statements("SHOW QUERIES;")?;
            let mut readers = Vec::new();
            let mut is_running = true;
            let mut own: Vec<_> = self.engine.queries().collect();
            for query in listed
                .first()
                .map_or(Ok(&[][..]), |entity| entity.list("queries"))?
            {
                let id = query.required("id")?;
                if let Some(index) = own
                    .iter()
                    .position(|known| without_number(&known.id) == without_number(id))
                {
                    is_running &= query["statusCount"].get("RUNNING").is_some();
                    let sources = own
                        .remove(index)
                        .sources
                        .iter()
                        .map(|source| source.topic.clone())
                        .collect();
                    readers.push((
                        format!("_confluent-ksql-{}query_{id}", server::SERVICE_ID),
                        sources,
                    ));
                }
            }

            let behind = if is_running {
                self.cluster.first_lagging(&readers)?
            } else {
                Some("a query does not run".to_owned())
            };

            match behind {
                None => return Ok(()),
                Some(reason) if Instant::now() + POLL_INTERVAL * 10 > self.sql.deadline => {
                    return Err(format!("in the end {reason}").into());
                }
                Some(_) => std::thread::sleep(POLL_INTERVAL),
            }
        }
    }

    /// Runs a query. With `writes_inputs`, produces the inputs once the response starts.
    fn query(
        &self,
        text: &str,
        accept: &str,
        expected: Option<&Json>,
        writes_inputs: bool,
    ) -> Result<(), CaseError> {
        let (path, body) = match accept {
            JSON => (
                "/query",
                json!({"ksql": text, "streamsProperties": self.case.properties}),
            ),
            _ => (
                "/query-stream",
                json!({"sql": text, "properties": self.case.properties}),
            ),
        };

        let in_order = self.case.json["outputConditions"].flag("verifyOrder")? == Some(true);
        let retry_deadline = Instant::now() + RETRY_PERIOD;
        loop {
            let mut response = self.sql.send("POST", path, accept, &body.to_string())?;
            if writes_inputs && response.status == 200 {
                response.wait_for_entry()?;
                self.write_inputs()?;
            }

            let (result, until) = match response.json()? {
                (200, Json::Array(entries)) => {
                    let checked = expected.map_or(Ok(()), |expected| {
                        responses::check_query(
                            expected,
                            &entries,
                            accept == PROTOBUF,
                            text,
                            in_order,
                        )
                    });
                    let failed = entries
                        .iter()
                        .find_map(|entry| entry.get("errorMessage"))
                        .filter(|_| expected.is_none());
                    (
                        failed.map_or(checked.map_err(CaseError::Failure), |error| {
                            Err(format!("the query failed: {error}").into())
                        }),
                        retry_deadline,
                    )
                }
                // Retry on 503: the server is still starting the query.
                (503, entity) => (
                    Err(CaseError::Refused(503, entity)),
                    self.sql.deadline - RETRY_PERIOD,
                ),
                (status, entity) => return Err(CaseError::Refused(status, entity)),
            };
            if result.is_ok() || writes_inputs || Instant::now() > until {
                return result;
            }
            std::thread::sleep(POLL_INTERVAL * 5);
        }
    }

    /// Checks a topic's output. Record order is only enforced within each partition.
    fn check_outputs(&self, topic: &str) -> Result<(), String> {
        let layout = topic_layout(self.engine, topic)?;
        let checks = Checks {
            headers: false,
            zero_timestamps: true,
        };

        let codec = Codec {
            layout: &layout,
            registry: &self.registry,
            reads_doubles: self.case.reads_doubles,
        };
        // Each partition's records in reverse, so that `pop` returns the next one.
        let mut partitions: Vec<Vec<DecodedRecord>> = Vec::new();
        for records in self.cluster.read(topic)?.into_values() {
            partitions.push(
                records
                    .iter()
                    .rev()
                    .map(|(_, raw)| codec.read(raw))
                    .collect::<Result<_, _>>()?,
            );
        }

        let expected: Vec<_> = self
            .case
            .outputs
            .iter()
            .filter(|record| record.topic == topic)
            .collect();
        let mut actual = Vec::new();

        // Interleave the partitions in the expected order, as far as they match it.
        for record in &expected {
            let is_next = |rest: &&mut Vec<DecodedRecord>| {
                rest.last()
                    .is_some_and(|head| first_mismatch(record, head, checks).is_none())
            };
            let Some(head) = partitions.iter_mut().find(is_next).and_then(Vec::pop) else {
                break;
            };
            actual.push(head);
        }

        actual.extend(
            partitions
                .into_iter()
                .flat_map(|rest| rest.into_iter().rev()),
        );
        check_topic(topic, &expected, &actual, checks)
    }
}
