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
    /// The status, type and reason of the error for each write whose id is not a key.
    write_error: Option<(u16, &'static str, &'static str)>,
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
            "_mget" if self.denies_reads => (403, json!({})),
            "_mget" => (
                200,
                json!({"docs": Value::from_iter(lines[0]["docs"].as_array().unwrap().iter().map(|document| self.read(document)))}),
            ),
            _ => (200, json!({})),
        }
    }

    fn create(&mut self, action: &Value, mut document: Value) -> Value {
        let id = action["_id"].as_str().unwrap();
        if let Some((status, kind, reason)) = self.write_error.filter(|_| id.contains('+')) {
            return json!({"status": status, "error": {"type": kind, "reason": reason}});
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
async fn a_keyed_stream_has_each_event_and_replays_repeat_only_the_first_of_a_key() {
    for flavor in [Flavor::Confluent, Flavor::Aiven] {
        let server = Server::start(State::default()).await;
        for offsets in [0..200, 200..210, 50..220] {
            server.run(flavor, &[], &events(offsets.clone())).await;
            server.assert_has(0..offsets.end);
        }
        assert_eq!(server.state().documents["host1"]["n"], 1);
        assert_eq!(server.state().documents["web+0+3+99"]["n"], 3);

        for _ in 0..2 {
            server.run(flavor, &[], &events(0..230)).await;
            server.assert_has([0, 0, 1, 1].into_iter().chain(2..230));
        }
        assert_eq!(server.state().warnings.len(), 0);
    }
}

#[tokio::test]
async fn equal_events_with_one_key_are_all_kept_across_a_restart() {
    let server = Server::start(State::default()).await;
    let heartbeats: Vec<_> = (0..200).map(|offset| event(offset, 7, 99)).collect();
    for records in [&heartbeats[..100], &heartbeats[50..]] {
        server.run(Flavor::Confluent, &[], records).await;
    }
    server.assert_has([7; 200]);
}

#[tokio::test]
async fn a_replay_with_offsets_as_ids_adds_nothing_if_a_pipeline_adds_and_removes_fields() {
    let tidy: fn(&mut Value) = |document| {
        document["ingested"] = json!(true);
        document.as_object_mut().unwrap().remove("cookie");
    };
    for pipeline in [None, Some(tidy)] {
        let server = Server::start(State {
            pipeline,
            ..State::default()
        })
        .await;
        for end in [4, 6] {
            server
                .run(Flavor::Aiven, IGNORE_KEYS, &events(0..end))
                .await;
        }
        server.assert_has(0..6);
        assert_eq!(server.state().warnings.len(), 0);
    }
}

#[tokio::test]
async fn a_record_that_cannot_be_compared_with_its_offsets_document_is_added_once() {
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
            pipeline: Some(|document| document["@timestamp"] = json!("2026-01-01")),
            ..State::default()
        },
    ];

    for state in states {
        let server = Server::start(state).await;
        let recreated = vec![event(0, 2, 100), event(1, 3, 100)];
        for records in [&events(0..2), &recreated, &recreated] {
            server.run(Flavor::Confluent, IGNORE_KEYS, records).await;
        }
        server.assert_has(0..4);
    }
}

#[tokio::test]
async fn the_events_of_a_recreated_topic_are_added_once() {
    let masking: Option<fn(&mut Value)> = Some(mask_cookie);
    for (config, pipeline, timestamp) in [
        (&[][..], None, 100),
        (IGNORE_KEYS, None, 99),
        (IGNORE_KEYS, masking, 99),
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

    server.state().write_error = Some((400, "index_closed_exception", ""));
    task.put(&events(1..4)).await.unwrap_err();
    assert_eq!(task.take_progress().unwrap().done, [true, false, false]);

    server.state().write_error = None;
    assert_eq!(task.put(&events(2..4)).await.unwrap(), []);
    server.assert_has(0..4);
}

#[tokio::test]
async fn a_conflicting_record_is_not_done_until_it_is_compared() {
    let server = Server::start(State::default()).await;
    let mut task = server.task(Flavor::Confluent, IGNORE_KEYS).await;
    task.put(&events(1..2)).await.unwrap();

    server.state().read_error = Some("no_shard_available_action_exception");
    task.put(&events(0..2)).await.unwrap_err();
    assert_eq!(task.take_progress().unwrap().done, [true, false]);
}

#[tokio::test]
async fn an_error_rejects_the_record_unless_it_concerns_the_whole_index() {
    for (error, is_rejected) in [
        ((400, "mapper_parsing_exception", "'no write index'"), true),
        ((400, "script_exception", "runtime error"), true),
        ((400, "illegal_argument_exception", "field [op_type]"), true),
        ((500, "fail_processor_exception", "no level"), true),
        ((400, "illegal_argument_exception", "no write index"), false),
        ((400, "validation_exception", "maximum shards open"), false),
        ((400, "invalid_index_name_exception", ""), false),
        ((403, "cluster_block_exception", ""), false),
    ] {
        let server = Server::start(State {
            write_error: Some(error),
            ..State::default()
        })
        .await;
        let mut task = server.task(Flavor::Confluent, &[]).await;
        let rejections = task.put(&events(0..3)).await.ok();
        let indexes =
            rejections.map(|all| Vec::from_iter(all.iter().map(|rejection| rejection.index)));
        assert_eq!(indexes, is_rejected.then(|| vec![2]), "{error:?}");
    }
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
