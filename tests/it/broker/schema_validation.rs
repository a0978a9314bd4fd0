//! Tests of schema validation with a real registry whose topic is on the same broker.

use std::net::SocketAddr;

use bytes::Bytes;
use ottla::broker::TemporaryBroker;
use ottla_wire::protocol::batch::{BatchBuilder, RecordHeader};
use ottla_wire::protocol::compression::Compression;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::ProduceRequest;
use ottla_wire::protocol::messages::produce_response::PartitionProduceResponse;
use rustix::process::Signal;
use serde_json::json;
use test_support::broker::Broker;
use test_support::call::call;
use test_support::connection::{Connection, produce_request};
use test_support::files::data_dir;
use test_support::ports::free_address;
use test_support::records::batch;
use test_support::wait::eventually;

use super::admin::{alter, describe};
use super::metrics;
use super::transactions::Producer;
use crate::registry::Registry;

const TOPIC: i8 = 2;
const SET: i8 = 0;
const DELETE: i8 = 1;
const VALUES: (&str, &str) = ("confluent.value.schema.validation", "true");
const FULL: (&str, &str) = ("value.schema.validation.mode", "full");
const STRATEGY: &str = "confluent.value.subject.name.strategy";
const NONE: [i32; 0] = [];
const CODECS: [Compression; 5] = [
    Compression::None,
    Compression::Gzip,
    Compression::Snappy,
    Compression::Lz4,
    Compression::Zstd,
];
const ORDER: &str = r#"{"type":"record","name":"Order","namespace":"shop","fields":[{"name":"item","type":"string"}]}"#;
const MESSAGES: &str = "syntax = \"proto3\"; package shop; message Bill { string item = 1; } \
                        message Refund { int32 cents = 1; }";

struct Cluster {
    broker: Broker,
    registry: Registry,
    client: Connection,
    metrics: SocketAddr,
}

impl Cluster {
    fn start(properties: &[&str]) -> Cluster {
        let url = format!("http://{}", free_address());
        let metrics = free_address();
        let own = [
            format!("confluent.schema.registry.url={url}"),
            format!("metrics.listener={metrics}"),
        ];
        let overrides = own
            .iter()
            .map(String::as_str)
            .chain(properties.iter().copied())
            .flat_map(|property| ["--override", property]);
        let broker = Broker::start_with(&overrides.chain(["--ephemeral"]).collect::<Vec<_>>());
        let registry = Registry::start(&broker, &[&format!("listeners={url}")]);
        Cluster {
            client: broker.connect(),
            broker,
            registry,
            metrics,
        }
    }

    /// Produces a batch, retrying while the broker's registry lookup times out.
    fn send(&mut self, topic: &str, records: &Bytes) -> PartitionProduceResponse {
        let mut attempt = || Some(self.client.produce(topic, 0, records.clone(), -1));
        eventually("the registry answers", || {
            attempt().filter(|response| code(response) != ErrorCode::NotEnoughReplicas)
        })
    }

    /// Produces a batch, and returns the index and error message of each rejected record.
    fn faults(&mut self, topic: &str, records: &Bytes) -> Vec<(i32, String)> {
        let response = self.send(topic, records);
        assert_eq!(
            code(&response),
            if response.record_errors.is_empty() {
                ErrorCode::None
            } else {
                ErrorCode::InvalidRecord
            }
        );
        response
            .record_errors
            .into_iter()
            .map(|error| {
                (
                    error.batch_index,
                    error.batch_index_error_message.expect("a reason"),
                )
            })
            .collect()
    }

    fn refused(&mut self, topic: &str, values: &[Vec<u8>]) -> Vec<i32> {
        self.faults(topic, &batch_from_values(Compression::None, values))
            .into_iter()
            .map(|(index, _)| index)
            .collect()
    }

    fn end_offset(&mut self, topic: &str) -> i64 {
        self.client.fetch(topic, 0, 0).high_watermark
    }

    fn metric(&self, series: &str) -> f64 {
        metrics::value(
            &self.metrics.to_string(),
            &format!("ottla_schema_validation_{series}"),
        )
    }
}

fn code(response: &PartitionProduceResponse) -> ErrorCode {
    ErrorCode::from_code(response.error_code)
}

fn framed(id: i64, data: &[u8]) -> Vec<u8> {
    [
        &[0][..],
        &i32::try_from(id).expect("an id").to_be_bytes(),
        data,
    ]
    .concat()
}

fn batch_from_values(codec: Compression, values: &[Vec<u8>]) -> Bytes {
    build(BatchBuilder::new(codec), values)
}

fn build(mut builder: BatchBuilder, values: &[Vec<u8>]) -> Bytes {
    for value in values {
        builder
            .append(-1, None, Some(value), &[])
            .expect("a record");
    }
    builder.finish().expect("a batch")
}

#[test]
fn a_batch_with_a_wrong_id_is_refused_whole_and_names_its_records() {
    let mut cluster = Cluster::start(&["log.trust.compressed.batches=true"]);
    cluster.client.create_topic_with("orders", 1, &[VALUES]);
    let own = cluster.registry.register("orders-value", "AVRO", ORDER);
    let foreign = cluster.registry.register("other", "AVRO", "\"int\"");
    for codec in CODECS {
        let mut builder = BatchBuilder::new(codec);
        for value in [
            Some(framed(own, b"?")),
            Some(b"text".to_vec()),
            None,
            Some(framed(foreign, b"")),
            Some(framed(999, b"")),
        ] {
            builder
                .append(-1, Some(b"unchecked"), value.as_deref(), &[])
                .expect("a record");
        }
        let faults = cluster.faults("orders", &builder.finish().expect("a batch"));
        assert!(
            faults[0].0 == 1 && faults[0].1.starts_with("Invalid value: no schema id"),
            "{faults:?}"
        );
        let not_registered = format!(
            "Invalid value: schema {foreign} is not registered under the subject orders-value"
        );
        assert_eq!(
            faults[1..],
            [
                (3, not_registered),
                (
                    4,
                    "Invalid value: the registry has no schema 999".to_owned()
                )
            ]
        );
    }
    assert_eq!(
        (
            cluster.end_offset("orders"),
            cluster.metric("invalid_records_total{topic=\"orders\"}")
        ),
        (0, 15.0)
    );
    for (offset, codec) in (0..).zip(CODECS) {
        assert_eq!(
            cluster
                .send("orders", &batch_from_values(codec, &[framed(own, b"?")]))
                .base_offset,
            offset
        );
    }

    cluster.registry.call(
        "PUT",
        "/config/orders-value",
        Some(&json!({"compatibility": "NONE"})),
    );
    assert_eq!(
        cluster.registry.register("orders-value", "AVRO", "\"int\""),
        foreign
    );
    assert_eq!(
        cluster.refused("orders", &[framed(foreign, b"")]),
        NONE,
        "no refusal is remembered"
    );

    let mut damaged = batch(&["text"]).to_vec();
    *damaged.iter_mut().nth_back(1).expect("a letter") = b'!';
    assert_eq!(
        code(&cluster.send("orders", &damaged.into())),
        ErrorCode::CorruptMessage
    );
}

#[test]
fn keys_and_guids_in_headers_are_checked() {
    let mut cluster = Cluster::start(&[]);
    cluster
        .client
        .create_topic_with("t", 1, &[("confluent.key.schema.validation", "true")]);
    let id = cluster.registry.register("t-key", "AVRO", ORDER);
    cluster.registry.register("t-value", "AVRO", "\"int\"");

    let mut builder = BatchBuilder::new(Compression::None);
    for subject in ["t-key", "t-value"] {
        let guid = cluster
            .registry
            .get(&format!("/subjects/{subject}/versions/1"))["guid"]
            .as_str()
            .expect("a GUID")
            .replace('-', "");
        let value = [
            &[1][..],
            &u128::from_str_radix(&guid, 16)
                .expect("hexadecimal")
                .to_be_bytes(),
        ]
        .concat();

        let header = RecordHeader {
            key: "__key_schema_id".into(),
            value: Some(value.into()),
        };

        // A schema id in a header takes precedence over the id prefix, as it does for consumers.
        builder
            .append(-1, Some(&framed(id, b"")), Some(b"unchecked"), &[header])
            .expect("a record");
    }

    let faults = cluster.faults("t", &builder.finish().expect("a batch"));
    assert!(
        matches!(&faults[..], [(1, reason)] if reason.starts_with("Invalid key") && reason.ends_with("t-key")),
        "{faults:?}"
    );
}

#[tokio::test]
async fn a_rejected_topic_copy_prints_a_hint() {
    let mut cluster = Cluster::start(&[]);
    let state = tempfile::tempdir().expect("a directory");
    cluster.client.create_topic("plain", 1);
    cluster.client.create_topic_with("checked", 1, &[VALUES]);
    assert_eq!(cluster.refused("plain", &[b"text".to_vec()]), NONE);
    let copy = call(&format!(
        "ottla copy --bootstrap-server {} plain checked",
        cluster.broker.address
    ));
    let output = copy
        .variable("XDG_STATE_HOME", &state.path().display().to_string())
        .output()
        .await;
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(
        said.contains("disable the target's schema validation for the copy"),
        "{said}"
    );
}

#[test]
fn the_subject_name_strategy_is_applied() {
    let mut cluster = Cluster::start(&[]);
    let package = "io.confluent.kafka.serializers.subject";
    cluster.client.create_topic_with(
        "a",
        1,
        &[VALUES, (STRATEGY, &format!("{package}.RecordNameStrategy"))],
    );
    cluster
        .client
        .create_topic_with("b", 1, &[VALUES, (STRATEGY, "TopicRecordNameStrategy")]);

    let order = framed(cluster.registry.register("shop.Order", "AVRO", ORDER), b"");
    let nameless = framed(cluster.registry.register("a-value", "AVRO", "\"int\""), b"");
    let id = cluster.registry.register("shop.Bill", "PROTOBUF", MESSAGES);
    let values = [
        order,
        nameless,
        framed(id, b"\0"),
        framed(id, b"\x02\x02"),
        framed(id, b"\x02\x08"),
    ];
    assert_eq!(cluster.refused("a", &values), [1, 3, 4]);
    assert_eq!(cluster.refused("b", &values), [0, 1, 2, 3, 4]);

    cluster.registry.register("b-shop.Order", "AVRO", ORDER);
    cluster
        .registry
        .register("b-shop.Refund", "PROTOBUF", MESSAGES);
    assert_eq!(cluster.refused("b", &values), [1, 2, 4]);
}

#[test]
fn a_subject_alias_is_accepted_and_another_context_is_not() {
    let mut cluster = Cluster::start(&[]);
    for topic in ["aliased", "staged"] {
        cluster.client.create_topic_with(topic, 1, &[VALUES]);
    }

    let record = [framed(
        cluster.registry.register("shared", "AVRO", ORDER),
        b"",
    )];
    assert_eq!(
        cluster
            .registry
            .call(
                "PUT",
                "/config/aliased-value",
                Some(&json!({"alias": "shared"}))
            )
            .0,
        200
    );
    assert_eq!(cluster.refused("aliased", &record), NONE);
    assert_eq!(
        record,
        [framed(
            cluster
                .registry
                .register(":.staging:staged-value", "AVRO", "\"int\""),
            b""
        )]
    );
    assert_eq!(cluster.refused("staged", &record), [0]);
}

#[test]
fn full_mode_validates_the_payload() {
    let mut cluster = Cluster::start(&[]);
    let object = r#"{"type":"object","properties":{"cents":{"type":"integer"}}}"#;
    let cases = [
        (
            "AVRO",
            ORDER,
            &b"\x02a"[..],
            &b"\x04a"[..],
            "Order.item: the record ends too early",
        ),
        (
            "PROTOBUF",
            MESSAGES,
            b"\0\x0a\x01a",
            b"\0\x0a\x01\xff",
            "Bill",
        ),
        (
            "JSON",
            object,
            br#"{"cents":1}"#,
            br#"{"cents":"1"}"#,
            "#/cents",
        ),
    ];

    for (topic, schema, good, bad, place) in cases {
        cluster.client.create_topic_with(topic, 1, &[VALUES, FULL]);
        let id = cluster
            .registry
            .register(&format!("{topic}-value"), topic, schema);
        for codec in [Compression::None, Compression::Lz4] {
            let faults = cluster.faults(
                topic,
                &batch_from_values(codec, &[framed(id, good), framed(id, bad)]),
            );
            assert!(
                matches!(&faults[..], [(1, reason)] if reason.contains(place)),
                "{faults:?}"
            );
            assert_eq!(
                cluster.faults(topic, &batch_from_values(codec, &[framed(id, good)])),
                []
            );
        }
    }

    // A batch that decompresses to more than 1 MiB takes the streaming path.
    let id = cluster.registry.register("AVRO-value", "AVRO", ORDER);
    let mut values = vec![framed(id, &[&b"\x80\x80\x01"[..], &[b'a'; 8192]].concat()); 200];
    assert_eq!(
        cluster.faults("AVRO", &batch_from_values(Compression::Zstd, &values)),
        []
    );

    values[199].push(0);
    assert!(matches!(
        cluster.faults("AVRO", &batch_from_values(Compression::Zstd, &values))[..],
        [(199, _)]
    ));
}

#[test]
fn every_kind_of_producer_is_checked() {
    let mut cluster = Cluster::start(&[]);
    cluster.client.create_topic_with("t", 1, &[VALUES]);
    let value = framed(cluster.registry.register("t-value", "AVRO", ORDER), b"");
    assert_eq!(cluster.refused("t", std::slice::from_ref(&value)), NONE);

    let old = cluster
        .client
        .call(&produce_request("t", 0, batch(&["text"]), 1), 3);
    assert_eq!(
        code(&old.responses[0].partition_responses[0]),
        ErrorCode::InvalidRecord
    );
    let mut silent = cluster.broker.connect();
    silent.send(&produce_request("t", 0, batch(&["text"]), 0), 9);
    assert!(silent.is_closed());

    let mut connection = cluster.broker.connect();
    let mut producer = Producer::new(&mut connection, "shop", true);
    assert_eq!(producer.send("t", 0, "text"), ErrorCode::InvalidRecord);
    let text = String::from_utf8(value).expect("a small id");
    eventually("the record is taken", || {
        (producer.send("t", 0, &text) == ErrorCode::None).then_some(())
    });
    producer.finish(true);
    eventually("the marker is written", || {
        (cluster.end_offset("t") == 3).then_some(())
    });
}

#[test]
#[ignore = "slow"]
fn while_the_registry_is_away_known_ids_pass_and_the_others_keep_their_order() {
    let mut cluster = Cluster::start(&["schema.validation.cache.ttl.ms=1"]);
    cluster.client.create_topic_with("t", 1, &[VALUES]);
    cluster.client.create_topic("plain", 1);
    let known = [framed(
        cluster.registry.register("t-value", "AVRO", "\"int\""),
        b"",
    )];
    let new = [framed(
        cluster.registry.register("t-value", "AVRO", "\"long\""),
        b"",
    )];
    assert_eq!(cluster.refused("t", &known), NONE);
    let numbered = |sequence, values| {
        build(
            BatchBuilder::new(Compression::None).producer(7_000, 0, sequence),
            values,
        )
    };
    let first = numbered(0, &new);
    let second = numbered(1, &known);

    cluster.registry.signal(Signal::STOP);
    let mut waiting = cluster.broker.connect();
    waiting.send(&produce_request("t", 0, first.clone(), -1), 9);
    assert_eq!(
        cluster
            .client
            .produce("plain", 0, batch(&["text"]), -1)
            .base_offset,
        0
    );
    let response = waiting
        .receive::<ProduceRequest>(9)
        .expect("a response")
        .responses
        .remove(0)
        .partition_responses
        .remove(0);
    assert_eq!(code(&response), ErrorCode::NotEnoughReplicas);
    assert!(
        response
            .error_message
            .is_some_and(|message| message.contains("schema registry"))
    );
    assert_eq!(
        code(&waiting.produce("t", 0, second.clone(), -1)),
        ErrorCode::NotEnoughReplicas
    );
    assert_eq!(cluster.refused("t", &known), NONE);
    assert!(cluster.metric("deferred_batches_total{topic=\"t\"}") >= 1.0);
    eventually("a lookup has failed", || {
        (cluster.metric("failed_lookups_total") > 0.0).then_some(())
    });

    cluster.registry.signal(Signal::CONT);
    assert_eq!(
        [
            cluster.send("t", &first).base_offset,
            cluster.send("t", &second).base_offset
        ],
        [2, 3]
    );
    assert_eq!(
        cluster
            .registry
            .call("DELETE", "/subjects/t-value/versions/1", None)
            .0,
        200
    );
    eventually("the deleted version is refused", || {
        (cluster.refused("t", &known) == [0]).then_some(())
    });
}

#[test]
fn a_deferred_batch_keeps_its_place_when_validation_is_turned_off() {
    let mut cluster = Cluster::start(&[]);
    cluster.client.create_topic_with("t", 1, &[VALUES]);
    let value = [framed(
        cluster.registry.register("t-value", "AVRO", ORDER),
        b"",
    )];
    let [first, second] = [0, 1].map(|sequence| {
        build(
            BatchBuilder::new(Compression::None).producer(7_000, 0, sequence),
            &value,
        )
    });
    cluster.registry.signal(Signal::STOP);
    assert_eq!(
        code(&cluster.client.produce("t", 0, first.clone(), -1)),
        ErrorCode::NotEnoughReplicas
    );

    assert_eq!(
        alter(&mut cluster.client, (TOPIC, "t"), VALUES.0, DELETE, None).0,
        ErrorCode::None
    );
    assert_eq!(
        code(&cluster.client.produce("t", 0, second.clone(), -1)),
        ErrorCode::NotEnoughReplicas
    );
    assert_eq!(
        [first, second].map(|records| cluster.client.produce("t", 0, records, -1).base_offset),
        [0, 1]
    );
    cluster.registry.signal(Signal::CONT);
}

#[test]
fn a_request_does_not_overtake_one_that_waits_for_the_registry() {
    let mut cluster = Cluster::start(&[]);
    cluster.client.create_topic_with("t", 1, &[VALUES]);
    let value = [framed(
        cluster.registry.register("t-value", "AVRO", ORDER),
        b"",
    )];
    let mut tombstone = BatchBuilder::new(Compression::None).producer(7_000, 0, 1);
    tombstone
        .append(-1, Some(b"key"), None, &[])
        .expect("a record");

    let batches = [
        build(
            BatchBuilder::new(Compression::None).producer(7_000, 0, 0),
            &value,
        ),
        tombstone.finish().expect("a batch"),
    ];

    let offset = eventually("both are taken", || {
        batches.iter().for_each(|records| {
            cluster
                .client
                .send(&produce_request("t", 0, records.clone(), -1), 9)
        });
        cluster.client.read_frame().expect("the first response");

        let last = cluster
            .client
            .receive::<ProduceRequest>(9)
            .expect("a response")
            .responses
            .remove(0)
            .partition_responses
            .remove(0);
        (code(&last) == ErrorCode::None).then_some(last.base_offset)
    });

    assert_eq!(offset, 1);
}

#[test]
fn ineffective_validation_configs_are_rejected() {
    let mut cluster = Cluster::start(&[]);
    cluster.client.create_topic("t", 1);
    let mut set =
        |topic, (name, value)| alter(&mut cluster.client, (TOPIC, topic), name, SET, Some(value));
    let assert_refused = |(code, message): (ErrorCode, String), words| {
        assert!(
            code == ErrorCode::InvalidConfig && message.contains(words),
            "{message}"
        )
    };
    assert_refused(
        set("t", FULL),
        "set confluent.value.schema.validation=true too",
    );
    assert_refused(set("_schemas", VALUES), "internal topic");
    assert_eq!(set("t", VALUES).0, ErrorCode::None);
    assert_refused(
        set("t", (STRATEGY, "com.example.Strategy")),
        "no Java classes",
    );

    let described = describe(&mut cluster.client, (TOPIC, "t"))
        .configs
        .into_iter()
        .map(|config| config.name);
    assert_eq!(
        described
            .filter(|name| name.contains("schema") || name.contains("subject"))
            .collect::<Vec<_>>(),
        [VALUES.0]
    );
}

#[test]
fn a_broker_without_a_registry_refuses_the_config_or_else_the_records() {
    let (_dir, data) = data_dir();
    let data = data.to_str().expect("UTF-8");
    let url = format!("confluent.schema.registry.url=http://{}", free_address());
    let broker = Broker::start_with(&["--data", data, "--override", &url]);
    broker.connect().create_topic_with("t", 1, &[VALUES]);
    broker.terminate();

    let (name, value) = url.split_once('=').expect("a property");
    let embedded =
        TemporaryBroker::start_with(&[("log.dirs", data), (name, value)]).expect("started");
    let mut client = Connection::open(embedded.address().parse().expect("an address"));
    let response = client.produce("t", 0, batch(&["text"]), -1);
    assert_eq!(code(&response), ErrorCode::NotEnoughReplicas);
    assert!(
        response
            .error_message
            .is_some_and(|message| message.contains("has no schema registry"))
    );
    assert_eq!(
        alter(&mut client, (TOPIC, "t"), "retention.ms", SET, Some("-1")).0,
        ErrorCode::None
    );
    assert_eq!(
        alter(&mut client, (TOPIC, "t"), VALUES.0, DELETE, None).0,
        ErrorCode::None
    );
    assert_eq!(client.produce("t", 0, batch(&["text"]), -1).base_offset, 0);
    let (code, message) = alter(&mut client, (TOPIC, "t"), VALUES.0, SET, Some("true"));
    assert!(
        code == ErrorCode::InvalidConfig && message.starts_with("Broker 1 cannot validate schemas"),
        "{message}"
    );
}
