//! Tests of requests that mix allowed and denied topics, and of what they reveal.

use test_support::connection::{fetch_request, only_partition, produce_request};
use test_support::records::values;

use super::cases::transactional_records;
use super::*;

const DENIED: i16 = 29;

#[test]
fn records_go_only_to_and_from_allowed_topics() {
    let (node, mut alice) = start_with_alice_acls(&[(Write, topic("t")), (Read, topic("u"))]);
    let names = ["t", "u", "missing", "t"];
    let topic_data = names
        .iter()
        .flat_map(|name| produce_request(name, 0, batch(&["x"]), -1).topic_data)
        .collect();
    let produced = alice
        .call(
            &request!(ProduceRequest { acks = -1, topic_data = topic_data }),
            9,
        )
        .responses;
    assert_eq!(
        produced
            .iter()
            .map(|topic| topic.partition_responses[0].error_code)
            .collect::<Vec<_>>(),
        [0, DENIED, DENIED, 0]
    );

    let topics = names[..3]
        .iter()
        .flat_map(|name| fetch_request(name, 0, 0).topics)
        .collect();
    let fetched = alice
        .call(&request!(FetchRequest { topics = topics }), 12)
        .responses;
    let fetched = fetched
        .iter()
        .map(|topic| &topic.partitions[0])
        .map(|partition| {
            (
                partition.error_code,
                partition.high_watermark,
                values(partition).len(),
            )
        });
    assert_eq!(
        fetched.collect::<Vec<_>>(),
        [(DENIED, -1, 0), (0, 1, 1), (DENIED, -1, 0)]
    );

    alice.send(&produce_request("u", 0, batch(&["x"]), 0), 9);
    assert!(alice.is_closed());
    assert_eq!(node.connect("admin").everything("u").len(), 1);
}

#[test]
fn revoking_an_acl_affects_open_connections_and_fetch_sessions() {
    let (node, mut alice) = start_with_alice_acls(&[(All, topic("t"))]);
    let session_id = alice
        .call(
            &FetchRequest {
                session_epoch: 0,
                ..fetch_request("t", 0, 1)
            },
            12,
        )
        .session_id;

    let next = |epoch| request!(FetchRequest { session_id = session_id, session_epoch = epoch });
    assert_eq!(alice.produce("t", 0, batch(&["second"]), -1).error_code, 0);
    node.allow(&[]);
    assert_eq!(alice.errors(&next(1), 12), [TOPIC_DENIED]);
    assert_eq!(
        alice.produce("t", 0, batch(&["third"]), -1).error_code,
        DENIED
    );

    node.allow(&[(Read, topic("t"))]);
    assert_eq!(
        values(&only_partition(alice.call(&next(2), 12))),
        [(1, "second".to_owned())]
    );
}

#[test]
fn metadata_tells_nothing_about_hidden_topics() {
    let (node, mut alice) = start_with_alice_acls(&[(Read, topic("t"))]);
    let t = node.topic_id("t");
    let u = node.topic_id("u");
    let read_and_describe = 1 << 3 | 1 << 8;

    let mut ask = |request: MetadataRequest| -> Vec<_> {
        let topics = alice
            .call(
                &MetadataRequest {
                    include_topic_authorized_operations: true,
                    ..request
                },
                12,
            )
            .topics;

        topics
            .into_iter()
            .map(|topic| {
                (
                    topic.name,
                    topic.topic_id,
                    topic.error_code,
                    topic.partitions.len(),
                    topic.topic_authorized_operations,
                )
            })
            .collect()
    };

    let hidden = |name: Option<&str>, id| (name.map(str::to_owned), id, DENIED, 0, i32::MIN);
    assert_eq!(
        ask(request!(MetadataRequest { topics = None })),
        [(Some("t".to_owned()), t, 0, 1, read_and_describe)]
    );
    assert_eq!(
        ask(request!(MetadataRequest { topics[{ name: "u" }, { name: "v" }] })),
        ["u", "v"].map(|name| hidden(Some(name), Uuid::ZERO))
    );
    assert_eq!(
        ask(request!(MetadataRequest { topics[{ topic_id = u }] })),
        [hidden(None, u)]
    );

    let page = alice.call(
        &request!(DescribeTopicPartitionsRequest { response_partition_limit = 1 }),
        0,
    );
    assert_eq!(
        page.topics
            .iter()
            .map(|topic| (topic.topic_id, topic.topic_authorized_operations))
            .collect::<Vec<_>>(),
        [(t, read_and_describe)]
    );
    assert_eq!(page.next_cursor, None, "a cursor would name the next topic");
}

#[test]
fn the_operations_on_the_cluster_need_describe() {
    let (node, mut alice) = start_with_alice_acls(&[]);
    for (operation, bits) in [(Create, 0), (Alter, 1 << 7 | 1 << 8)] {
        node.allow(&[(operation, Resource::CLUSTER)]);
        let cluster = alice.call(
            &request!(DescribeClusterRequest { include_cluster_authorized_operations = true }),
            2,
        );
        let metadata = alice.call(
            &request!(MetadataRequest { include_cluster_authorized_operations = true }),
            10,
        );
        assert_eq!(
            (
                cluster.cluster_authorized_operations,
                metadata.cluster_authorized_operations
            ),
            (bits, bits)
        );
    }
}

#[test]
fn each_new_topic_is_authorized_separately() {
    let (node, mut alice) = start_with_alice_acls(&[(All, topic("a")), (Create, topic("b"))]);
    let topics = ["c", "twice", "a", "twice", "b"]
        .iter()
        .flat_map(|name| new_topic(name).topics)
        .collect();
    let results = alice
        .call(&request!(CreateTopicsRequest { topics = topics }), 7)
        .topics;

    let found = results.iter().map(|topic| {
        (
            &*topic.name,
            topic.error_code,
            topic.topic_config_error_code,
            topic.configs != Some(Vec::new()),
        )
    });

    let invalid = ErrorCode::InvalidRequest.code();
    assert_eq!(
        found.collect::<Vec<_>>(),
        [
            ("a", 0, 0, true),
            ("b", 0, DENIED, false),
            ("twice", invalid, 0, false),
            ("c", DENIED, 0, false)
        ]
    );
    assert_eq!(
        ["a", "b", "c", "twice"].map(|name| node.topic_id(name).is_zero()),
        [false, false, true, true]
    );

    let twice = request!(CreatePartitionsRequest { topics[{ name: "t", count = 2, assignments = None }, { name: "t" }] });
    assert_eq!(alice.errors(&twice, 3), [ErrorCode::InvalidRequest]);
}

#[test]
fn no_form_of_deletion_reaches_a_denied_topic() {
    let (node, mut alice) =
        start_with_alice_acls(&[(Describe, topic("t")), (Describe, topic("gone"))]);
    let t = node.topic_id("t");
    let u = node.topic_id("u");
    let each = request!(DeleteTopicsRequest { topics[{ topic_id = t }, { topic_id = u }, { name: "gone" }, { name: "v" }, { name: "u" }] });
    let results = alice.call(&each, 6).responses;
    let expected = [
        (Some("t"), DENIED),
        (None, DENIED),
        (Some("gone"), 3),
        (Some("v"), DENIED),
        (Some("u"), DENIED),
    ];
    assert_eq!(
        results
            .iter()
            .map(|result| (result.name.as_deref(), result.error_code))
            .collect::<Vec<_>>(),
        expected
    );

    let odd = request!(DeleteTopicsRequest {
        topics[{ name: "t" }, { name: "t" }, { topic_id = u }, { topic_id = u }, { name: "t", topic_id = t }, {}]
    });
    assert_eq!(alice.errors(&odd, 6), [ErrorCode::InvalidRequest; 4]);

    node.allow(&[(Delete, topic("u"))]);
    assert_eq!(
        alice.errors(
            &request!(DeleteTopicsRequest { topics[{ topic_id = t }, { topic_id = u }] }),
            6
        ),
        [TOPIC_DENIED]
    );
    assert_eq!((node.topic_id("t"), node.topic_id("u")), (t, Uuid::ZERO));
}

#[test]
fn transactions_add_and_describe_only_authorized_topics() {
    let id = Resource::transactional_id("x");
    let (node, mut alice) = start_with_alice_acls(&[(Write, id), (Write, topic("t"))]);
    let producer = alice.call(&request!(InitProducerIdRequest { transactional_id: "x", transaction_timeout_ms = 600_000 }), 5).producer_id;
    let add = request!(AddPartitionsToTxnRequest {
        v3_and_below_transactional_id: "x", v3_and_below_topics[{ name: "t", partitions = vec![0] }, { name: "u", partitions = vec![0] }]
    });
    assert_eq!(
        alice.errors(&add, 3),
        [ErrorCode::OperationNotAttempted, TOPIC_DENIED]
    );

    let records = || transactional_records(producer);
    let produce = request!(ProduceRequest {
        transactional_id: "x", acks = -1,
        topic_data[{ name: "t", partition_data[{ records = records() }] }, { name: "u", partition_data[{ records = records() }] }]
    });
    assert_eq!(alice.errors(&produce, 12), [TOPIC_DENIED]);

    for (rights, listed, topics) in [
        (&[(Describe, id), (Describe, topic("*"))][..], 1, 1),
        (&[(Describe, id)], 1, 0),
        (&[], 0, 0),
    ] {
        node.allow(rights);
        assert_eq!(
            alice
                .call(&ListTransactionsRequest::default(), 2)
                .transaction_states
                .len(),
            listed
        );

        let described = alice.call(
            &request!(DescribeTransactionsRequest {
                transactional_ids: "x"
            }),
            0,
        );
        assert_eq!(described.transaction_states[0].topics.len(), topics);
    }
}

#[test]
fn a_name_that_a_request_repeats_is_logged_once() {
    let (node, mut alice) = start_with_alice_acls(&[]);
    alice.call(
        &request!(ListOffsetsRequest { topics[{ name: "twice" }, { name: "twice" }] }),
        7,
    );
    assert_eq!(node.log().matches("Topic:LITERAL:twice").count(), 1);
}

#[cfg(target_os = "linux")]
#[test]
fn a_long_name_is_not_copied_for_each_of_its_partitions() {
    let broker = Broker::start();
    let mut client = broker.connect();
    let name = "x".repeat(32_000);
    let many = || (0..10_000).collect::<Vec<i32>>();
    client.call(
        &request!(FetchRequest { forgotten_topics_data[{ topic: &name, partitions = many() }] }),
        12,
    );
    client.call(&request!(AddPartitionsToTxnRequest { v3_and_below_topics[{ name: &name, partitions = many() }] }), 3);
    client.call(
        &request!(DescribeProducersRequest { topics[{ name: &name, partition_indexes = many() }] }),
        0,
    );
    assert!(
        broker.peak_memory_mb() < 250,
        "the copies of one request take 320 MB"
    );
}
