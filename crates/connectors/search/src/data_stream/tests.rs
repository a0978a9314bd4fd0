//! Runs tasks of both connector classes against a mock of a data stream.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard};

use ottla_connect_api::{
    Context, Data, Origin, Record, SinkConnector, SinkRecord, SinkTask, TopicPartition,
};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

use crate::settings::Flavor;
use crate::{SearchSink, keys};

const BACKING_INDEX: &str = ".ds-events-000001";
const IGNORE_KEYS: &[(&str, &str)] = &[("key.ignore", "true")];

#[derive(Default)]
struct State {
    documents: BTreeMap<String, Value>,
    pipeline: Option<fn(&mut Value)>,
    denies_reads: bool,
    /// The type of the error for each document of `_mget`.
    read_error: Option<&'static str>,
    /// The type of the error for each write whose id is not a key.
    write_error: Option<&'static str>,
    /// A context without a ledger reports its entries as warnings.
    warnings: Vec<String>,
}

impl State {
    fn respond(&mut self, path: &str, body: &[u8]) -> (u16, Value) {
        let lines: Vec<Value> = serde_json::Deserializer::from_slice(body)
            .into_iter()
            .map(Result::unwrap)
            .collect();
        if path.starts_with("/_bulk") {
            let items = lines
                .chunks(2)
                .map(|pair| json!({"create": self.create(&pair[0]["create"], pair[1].clone())}));
            return (200, json!({"items": Value::from_iter(items)}));
        }

        match path.rsplit('/').next().unwrap() {
            "_mget" | "_settings" if self.denies_reads => (403, json!({})),
            "_mget" => (
                200,
                json!({"docs": Value::from_iter(lines[0]["docs"].as_array().unwrap().iter().map(|it| self.read(it)))}),
            ),
            "_settings" => (
                200,
                json!({BACKING_INDEX: {"settings": {"index": {"default_pipeline": self.pipeline.map(|_| "tidy")}}}}),
            ),
            _ => (200, json!({})),
        }
    }

    fn create(&mut self, action: &Value, mut document: Value) -> Value {
        let id = action["_id"].as_str().unwrap();
        if let Some(kind) = self.write_error.filter(|_| id.contains('+')) {
            return json!({"status": 400, "error": {"type": kind}});
        }
        if self.documents.contains_key(id) {
            return json!({"status": 409, "error": {"type": "version_conflict_engine_exception", "index": BACKING_INDEX}});
        }

        if let Some(pipeline) = self.pipeline {
            pipeline(&mut document);
        }
        self.documents.insert(id.to_owned(), document);
        json!({"status": 201})
    }

    fn read(&self, wanted: &Value) -> Value {
        assert_eq!(wanted["_index"], BACKING_INDEX);
        match self.read_error {
            Some(kind) => json!({"error": {"type": kind}}),
            None => json!({"_source": self.documents[wanted["_id"].as_str().unwrap()]}),
        }
    }
}

#[derive(Clone)]
struct Server {
    url: String,
    state: Arc<Mutex<State>>,
}

impl Server {
    async fn start(state: State) -> Server {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let server = Server {
            url: format!("http://{}", listener.local_addr().unwrap()),
            state: Arc::new(Mutex::new(state)),
        };
        let serving = server.clone();
        tokio::spawn(async move {
            while let Ok((socket, _)) = listener.accept().await {
                tokio::spawn(serving.clone().serve(BufReader::new(socket)));
            }
        });
        server
    }

    async fn serve(self, mut socket: BufReader<TcpStream>) -> std::io::Result<()> {
        loop {
            let mut head = String::new();
            while !head.ends_with("\r\n\r\n") {
                if socket.read_line(&mut head).await? == 0 {
                    return Ok(());
                }
            }
            let length = head
                .to_lowercase()
                .lines()
                .find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
            let mut body = vec![0; length.unwrap_or(0)];
            socket.read_exact(&mut body).await?;

            let (status, json) = self.state().respond(head.split(' ').nth(1).unwrap(), &body);
            let text = if head.starts_with("HEAD") {
                String::new()
            } else {
                json.to_string()
            };
            socket
                .write_all(
                    format!(
                        "HTTP/1.1 {status} -\r\nContent-Length: {}\r\n\r\n{text}",
                        text.len()
                    )
                    .as_bytes(),
                )
                .await?;
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    async fn task(&self, flavor: Flavor, more: &[(&str, &str)]) -> Box<dyn SinkTask> {
        let (keys, mut pairs) = match flavor {
            Flavor::Confluent => (
                keys::confluent(),
                vec![
                    ("data.stream.type", "logs"),
                    ("data.stream.dataset", "shop"),
                ],
            ),
            Flavor::Aiven => (keys::aiven(), vec![("data.stream.enabled", "true")]),
        };
        pairs.push(("connection.url", &self.url));
        pairs.extend_from_slice(more);
        let config = keys
            .parse(
                &pairs
                    .into_iter()
                    .map(|(key, value)| (key.to_owned(), value.to_owned()))
                    .collect(),
            )
            .unwrap();

        let server = self.clone();
        let context = Context::new("sink", Some(0), move |warning| {
            server.state().warnings.push(warning.to_owned())
        });
        SearchSink(flavor)
            .start_task(&config, context)
            .await
            .unwrap()
    }

    /// Writes the records with a new task, as after a restart.
    async fn run(&self, flavor: Flavor, more: &[(&str, &str)], records: &[SinkRecord]) {
        let mut task = self.task(flavor, more).await;
        for poll in records.chunks(150) {
            assert_eq!(task.put(poll).await.unwrap(), []);
        }
    }

    #[track_caller]
    fn assert_has(&self, numbers: impl IntoIterator<Item = i64>) {
        let mut found: Vec<i64> = self
            .state()
            .documents
            .values()
            .map(|document| document["n"].as_i64().unwrap())
            .collect();
        found.sort_unstable();
        assert_eq!(found, Vec::from_iter(numbers));
    }
}

/// Returns an event of one of two hosts.
fn event(offset: i64, number: i64, timestamp: i64) -> SinkRecord {
    let value = ottla_connect_api::Value::Map(vec![
        ("n".into(), number.into()),
        ("cookie".into(), "secret".into()),
    ]);
    let mut record = Record::new(
        "web",
        Data::schemaless(format!("host{}", offset % 2)),
        Data::schemaless(value),
    );
    record.timestamp = Some(timestamp);
    SinkRecord {
        record,
        origin: Origin::new(TopicPartition::new("web", 0), offset),
    }
}

fn events(offsets: Range<i64>) -> Vec<SinkRecord> {
    offsets.map(|offset| event(offset, offset, 99)).collect()
}

fn mask_cookie(document: &mut Value) {
    document["cookie"] = json!("***");
}

#[tokio::test]
async fn a_keyed_stream_has_each_event_once_after_restarts_and_replays() {
    let enrich: fn(&mut Value) = |document| document["ingested"] = json!(true);
    for (flavor, pipeline) in [
        (Flavor::Confluent, None),
        (Flavor::Aiven, None),
        (Flavor::Confluent, Some(enrich)),
    ] {
        let server = Server::start(State {
            pipeline,
            ..State::default()
        })
        .await;
        for offsets in [0..200, 200..210, 50..220] {
            server.run(flavor, &[], &events(offsets.clone())).await;
            server.assert_has(0..offsets.end);
        }
        assert_eq!(server.state().warnings.len(), 0);
        assert_eq!(server.state().documents["host1"]["n"], 1);
        assert_eq!(server.state().documents["web+0+3+99"]["n"], 3);

        server.run(flavor, &[], &events(0..230)).await;
        server.assert_has(0..230);
    }
}

#[tokio::test]
async fn equal_events_with_one_key_are_all_kept_once() {
    let server = Server::start(State::default()).await;
    let heartbeats: Vec<_> = (0..200).map(|offset| event(offset, 7, 99)).collect();
    for first in [0, 0, 50] {
        server
            .run(Flavor::Confluent, &[], &heartbeats[first..])
            .await;
        server.assert_has([7; 200]);
    }
}

#[tokio::test]
async fn a_replay_that_cannot_be_compared_repeats_only_the_first_event_of_each_key() {
    let states = [
        State {
            denies_reads: true,
            ..State::default()
        },
        State {
            read_error: Some("security_exception"),
            ..State::default()
        },
        State {
            pipeline: Some(mask_cookie),
            ..State::default()
        },
    ];
    for state in states {
        let server = Server::start(state).await;
        for end in [3, 4, 5] {
            server.run(Flavor::Confluent, &[], &events(0..end)).await;
        }
        server.assert_has([0, 0, 1, 1, 2, 3, 4]);
    }
}

#[tokio::test]
async fn a_replay_with_offsets_as_ids_adds_nothing_and_is_reported_only_if_unproven() {
    let cases = [
        (State::default(), 0),
        (
            State {
                denies_reads: true,
                ..State::default()
            },
            4,
        ),
        (
            State {
                pipeline: Some(mask_cookie),
                ..State::default()
            },
            4,
        ),
        (
            State {
                pipeline: Some(|document| document["@timestamp"] = json!("2026-01-01")),
                ..State::default()
            },
            4,
        ),
    ];
    for (state, assumed_replays) in cases {
        let server = Server::start(state).await;
        for end in [4, 6] {
            server
                .run(Flavor::Aiven, IGNORE_KEYS, &events(0..end))
                .await;
        }
        server.assert_has(0..6);
        assert_eq!(server.state().warnings.len(), assumed_replays);
    }
}

#[tokio::test]
async fn the_events_of_a_recreated_topic_are_added_once() {
    let masking: Option<fn(&mut Value)> = Some(mask_cookie);
    for (config, pipeline, timestamp) in [
        (&[][..], None, 100),
        (IGNORE_KEYS, None, 99),
        (IGNORE_KEYS, masking, 100),
    ] {
        let server = Server::start(State {
            pipeline,
            ..State::default()
        })
        .await;
        let recreated: Vec<_> = (0..4)
            .map(|offset| event(offset, 4 + offset, timestamp))
            .collect();
        for records in [&events(0..4), &recreated, &recreated] {
            server.run(Flavor::Confluent, config, records).await;
        }
        server.assert_has(0..8);
        assert_eq!(server.state().warnings.len(), 0);
    }
}

#[tokio::test]
async fn a_conflicting_record_is_not_done_until_it_is_written() {
    let server = Server::start(State::default()).await;
    server.run(Flavor::Confluent, &[], &events(0..1)).await;
    let mut task = server.task(Flavor::Confluent, &[]).await;

    for (read_error, write_error) in [
        (Some("no_shard_available_action_exception"), None),
        (None, Some("index_closed_exception")),
    ] {
        server.state().read_error = read_error;
        server.state().write_error = write_error;
        task.put(&events(1..4)).await.unwrap_err();
        assert_eq!(task.take_progress().unwrap().done, [true, false, false]);
    }

    server.state().write_error = None;
    assert_eq!(task.put(&events(1..4)).await.unwrap(), []);
    server.assert_has(0..4);
}

#[tokio::test]
async fn a_record_that_is_malformed_under_its_fallback_id_is_rejected() {
    let server = Server::start(State {
        write_error: Some("mapper_parsing_exception"),
        ..State::default()
    })
    .await;
    let rejections = server
        .task(Flavor::Confluent, &[])
        .await
        .put(&events(0..3))
        .await
        .unwrap();
    assert_eq!(Vec::from_iter(rejections.iter().map(|it| it.index)), [2]);
}

#[tokio::test]
async fn a_configured_behavior_on_conflicts_applies_to_repeated_keys() {
    let server = Server::start(State::default()).await;
    server
        .run(
            Flavor::Aiven,
            &[("behavior.on.version.conflict", "ignore")],
            &events(0..5),
        )
        .await;
    server.assert_has(0..2);
    assert_eq!(server.state().warnings.len(), 3);
}
