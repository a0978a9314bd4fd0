//! Tests of the producer with broker errors, leader changes, lost state and disconnects.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use ottla_client_core::ClientError;
use ottla_client_core::cluster::{AutoCreate, Cluster, Topics};
use ottla_client_core::config::{ClientConfig, ClientKind};
use ottla_client_core::pool::Use;
use ottla_client_core::producer::{Delivery, Producer, ProducerRecord};
use ottla_wire::common::clock::SystemClock;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::api_key::ApiKey;
use ottla_wire::protocol::batch::{BatchHeader, Batches};
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::produce_response::{
    LeaderIdAndEpoch, PartitionProduceResponse, TopicProduceResponse,
};
use ottla_wire::protocol::messages::{
    InitProducerIdRequest, InitProducerIdResponse, MetadataRequest, ProduceRequest, ProduceResponse,
};

use super::fake_broker::{Action, FakeBroker, FakeBrokerBuilder, Gate, metadata, metadata_for};

#[derive(Clone, Debug, PartialEq, Eq)]
struct StoredBatch {
    epoch: i16,
    base_sequence: i32,
    values: Vec<String>,
}

/// A fake log that validates producer sequence numbers like a partition leader.
#[derive(Default)]
struct FakeLog {
    taken: Vec<StoredBatch>,
    requests: usize,
}

impl FakeLog {
    fn values(&self) -> Vec<String> {
        self.taken
            .iter()
            .flat_map(|batch| batch.values.clone())
            .collect()
    }

    /// Validates and appends a batch. Returns the error code and base offset.
    fn append(&mut self, header: &BatchHeader, values: Vec<String>) -> (ErrorCode, i64) {
        let end = self.values().len() as i64;
        if header.has_producer_id() {
            // A leader remembers the last five batches of a producer.
            if self.taken.iter().rev().take(5).any(|batch| {
                (batch.epoch, batch.base_sequence) == (header.producer_epoch, header.base_sequence)
            }) {
                return (ErrorCode::DuplicateSequenceNumber, -1);
            }

            let same_epoch = self
                .taken
                .iter()
                .filter(|batch| batch.epoch == header.producer_epoch);
            let next: i32 = same_epoch.map(|batch| batch.values.len() as i32).sum();
            if header.base_sequence != next {
                return (ErrorCode::OutOfOrderSequenceNumber, -1);
            }
        }

        self.taken.push(StoredBatch {
            epoch: header.producer_epoch,
            base_sequence: header.base_sequence,
            values,
        });
        (ErrorCode::None, end)
    }
}

/// Decides whether to reject a batch, given the request's index (from 0) and the batch header.
type RejectFn = Box<dyn FnMut(usize, &BatchHeader) -> Option<PartitionProduceResponse> + Send>;

fn refuse(code: ErrorCode) -> Option<PartitionProduceResponse> {
    Some(PartitionProduceResponse {
        error_code: code.code(),
        base_offset: -1,
        log_start_offset: -1,
        ..Default::default()
    })
}

/// Handles a Produce request for topic `t`. All its partitions share one fake log.
fn produce(
    log: &Mutex<FakeLog>,
    request: &ProduceRequest,
    refusal: &mut RejectFn,
) -> ProduceResponse {
    let mut log = log.lock().expect("no panic");
    let number = log.requests;
    log.requests += 1;

    let mut response = TopicProduceResponse {
        name: "t".to_owned(),
        ..Default::default()
    };
    for partition in &request.topic_data[0].partition_data {
        let bytes = partition
            .records
            .as_ref()
            .and_then(|records| records.as_bytes())
            .expect("records");
        let batch = Batches::new(bytes)
            .next()
            .expect("a batch")
            .expect("a whole batch");
        batch.verify_crc().expect("a good checksum");

        let values = batch.records().map(|record| {
            String::from_utf8(record.expect("a record").value.expect("a value").to_vec())
                .expect("text")
        });
        let mut answer = match refusal(number, batch.header()) {
            Some(answer) => answer,
            None => {
                let (code, base_offset) = log.append(batch.header(), values.collect());
                PartitionProduceResponse {
                    error_code: code.code(),
                    base_offset,
                    log_append_time_ms: -1,
                    ..Default::default()
                }
            }
        };
        answer.index = partition.index;
        response.partition_responses.push(answer);
    }

    ProduceResponse {
        responses: vec![response],
        ..Default::default()
    }
}

struct Fixture {
    broker: FakeBroker,
    log: Arc<Mutex<FakeLog>>,
}

/// Starts a fake broker without topic ids in Produce (up to v12), as before Kafka 4.1.
async fn broker(leaders: &'static [i32], mut refusal: RejectFn) -> Fixture {
    let log = Arc::new(Mutex::new(FakeLog::default()));
    let appending = Arc::clone(&log);
    let bound = FakeBrokerBuilder::new().await;
    let bound = with_metadata(bound, leaders).on::<ProduceRequest>(move |request, _| {
        Action::Answer(produce(&appending, &request, &mut refusal))
    });
    Fixture {
        broker: bound.start(),
        log,
    }
}

fn with_metadata(bound: FakeBrokerBuilder, leaders: &'static [i32]) -> FakeBrokerBuilder {
    let port = bound.port();
    bound
        .versions(ApiKey::Produce, 3, 12)
        .on::<MetadataRequest>(move |request, _| {
            metadata_for(&request, metadata(&[(1, port)], &[("t", leaders)], 0))
        })
        .on::<InitProducerIdRequest>(|_, _| {
            Action::Answer(InitProducerIdResponse {
                producer_id: 7,
                producer_epoch: 0,
                ..Default::default()
            })
        })
}

async fn producer(servers: &str, properties: &[(&str, &str)]) -> Producer {
    let mut builder = ClientConfig::builder(ClientKind::Producer)
        .flag("bootstrap.servers", servers)
        .file([
            ("retry.backoff.ms", "1"),
            ("retry.backoff.max.ms", "1"),
            ("linger.ms", "0"),
            ("reconnect.backoff.ms", "1"),
        ]);
    for (key, value) in properties {
        builder = builder.property(*key, *value);
    }
    let config = builder.build().expect("valid");
    let cluster = Cluster::connect(&config, "test").await.expect("connects");
    Producer::start(&config, cluster, AutoCreate::Never, SystemClock::shared()).expect("starts")
}

async fn send(producer: &Producer, value: &str) -> Delivery {
    let record = ProducerRecord {
        topic: "t",
        value: Some(value.as_bytes()),
        ..Default::default()
    };
    producer.send(record).await.expect("accepted")
}

/// Sends `count` values, each in its own batch because the batch size fits only one.
async fn send_all(producer: &Producer, count: usize) -> Vec<Delivery> {
    let mut deliveries = Vec::new();
    for number in 0..count {
        deliveries.push(send(producer, &number.to_string()).await);
    }
    deliveries
}

async fn offsets(deliveries: Vec<Delivery>) -> Vec<Option<i64>> {
    let mut offsets = Vec::new();
    for delivery in deliveries {
        offsets.push(delivery.wait().await.expect("delivered").offset);
    }
    offsets
}

fn numbers(count: usize) -> Vec<String> {
    (0..count).map(|number| number.to_string()).collect()
}

#[tokio::test]
async fn a_producer_that_was_denied_an_id_works_after_the_grant() {
    let code = Arc::new(Mutex::new(ErrorCode::ClusterAuthorizationFailed));
    let answered = Arc::clone(&code);
    let log = Arc::new(Mutex::new(FakeLog::default()));
    let mut none: RejectFn = Box::new(|_, _| None);
    let broker = with_metadata(FakeBrokerBuilder::new().await, &[1])
        .on::<InitProducerIdRequest>(move |_, _| {
            let error_code = answered.lock().expect("no panic").code();
            Action::Answer(InitProducerIdResponse {
                error_code,
                producer_id: 7,
                ..Default::default()
            })
        })
        .on::<ProduceRequest>(move |request, _| Action::Answer(produce(&log, &request, &mut none)))
        .start();

    let producer = producer(&broker.servers(), &[]).await;
    assert!(
        send(&producer, "denied")
            .await
            .wait()
            .await
            .is_err_and(|error| error.is(ErrorCode::ClusterAuthorizationFailed))
    );

    *code.lock().expect("no panic") = ErrorCode::None;

    // One denial may still be in flight.
    let _ = send(&producer, "either").await.wait().await;
    send(&producer, "granted")
        .await
        .wait()
        .await
        .expect("delivered");
}

#[tokio::test]
async fn records_get_offsets_and_batches_share_them() {
    let fixture = broker(&[1], Box::new(|_, _| None)).await;
    let producer = producer(
        &fixture.broker.servers(),
        &[("linger.ms", "60000"), ("delivery.timeout.ms", "120000")],
    )
    .await;
    let deliveries = send_all(&producer, 100).await;
    producer.flush().await.expect("delivered");
    assert_eq!(
        offsets(deliveries).await,
        (0..100).map(Some).collect::<Vec<_>>()
    );
    assert_eq!(
        fixture.log.lock().expect("no panic").taken.len(),
        1,
        "one batch, as nothing was full and nothing had lingered"
    );
    producer
        .close(Duration::from_secs(60))
        .await
        .expect("closed");

    let record = ProducerRecord {
        topic: "t",
        value: Some(b"late"),
        ..Default::default()
    };
    assert_eq!(
        producer.send(record).await.expect_err("closed").to_string(),
        "the producer was closed"
    );
}

#[tokio::test]
async fn keys_choose_partitions_as_javas_do() {
    let fixture = broker(&[1, 1, 1], Box::new(|_, _| None)).await;
    let producer = producer(
        &fixture.broker.servers(),
        &[("enable.idempotence", "false")],
    )
    .await;

    for (key, partition) in [("abc", 0), ("UA", 1), ("abcd", 2)] {
        let record = ProducerRecord {
            topic: "t",
            key: Some(key.as_bytes()),
            value: Some(b"v"),
            ..Default::default()
        };
        let delivery = producer.send(record).await.expect("accepted");
        assert_eq!(
            delivery
                .wait()
                .await
                .expect("delivered")
                .topic_partition
                .partition,
            partition,
            "{key}"
        );
    }
}

#[tokio::test]
async fn order_survives_retries_with_five_requests_in_flight() {
    // The first two attempts fail retriably, so the in-flight batches after them are out of order.
    let refusal: RejectFn = Box::new(|number, _| {
        if number < 2 {
            refuse(ErrorCode::NotEnoughReplicas)
        } else {
            None
        }
    });
    let fixture = broker(&[1], refusal).await;
    let producer = producer(&fixture.broker.servers(), &[("batch.size", "1")]).await;
    let deliveries = send_all(&producer, 50).await;
    assert_eq!(
        offsets(deliveries).await,
        (0..50).map(Some).collect::<Vec<_>>()
    );
    let log = fixture.log.lock().expect("no panic");
    assert_eq!(log.values(), numbers(50));
    assert!(log.requests > 50, "some were sent again");
}

#[tokio::test]
async fn order_without_idempotence_takes_one_request_in_flight() {
    let refusal: RejectFn = Box::new(|number, _| {
        if number % 3 == 0 {
            refuse(ErrorCode::NotEnoughReplicas)
        } else {
            None
        }
    });
    let fixture = broker(&[1], refusal).await;
    let properties = [
        ("batch.size", "1"),
        ("enable.idempotence", "false"),
        ("max.in.flight.requests.per.connection", "1"),
    ];
    let producer = producer(&fixture.broker.servers(), &properties).await;
    let deliveries = send_all(&producer, 20).await;
    assert_eq!(offsets(deliveries).await.len(), 20);
    assert_eq!(fixture.log.lock().expect("no panic").values(), numbers(20));
}

#[tokio::test]
async fn a_lost_response_causes_no_duplicates() {
    let log = Arc::new(Mutex::new(FakeLog::default()));
    let appending = Arc::clone(&log);
    let bound = with_metadata(FakeBrokerBuilder::new().await, &[1]).on::<ProduceRequest>(
        move |request, _| {
            let mut none: RejectFn = Box::new(|_, _| None);
            let response = produce(&appending, &request, &mut none);
            let first = appending.lock().expect("no panic").requests == 1;
            if first {
                Action::Close
            } else {
                Action::Answer(response)
            }
        },
    );

    let broker = bound.start();
    let producer = producer(&broker.servers(), &[("batch.size", "1")]).await;
    let deliveries = send_all(&producer, 5).await;
    let offsets = offsets(deliveries).await;
    assert_eq!(
        offsets[0], None,
        "the log has it, but where is not known any more"
    );
    assert_eq!(offsets[1..], [Some(1), Some(2), Some(3), Some(4)]);
    assert_eq!(log.lock().expect("no panic").values(), numbers(5));
}

#[tokio::test]
async fn a_new_leader_is_found() {
    let old = FakeBrokerBuilder::new().await;
    let new = FakeBrokerBuilder::new().await;
    let ports = [(1, old.port()), (2, new.port())];
    let log = Arc::new(Mutex::new(FakeLog::default()));

    let moved = Arc::new(Mutex::new(false));
    let script = |bound: FakeBrokerBuilder, moved: &Arc<Mutex<bool>>| {
        let moved = Arc::clone(moved);
        bound
            .versions(ApiKey::Produce, 3, 9)
            .on::<MetadataRequest>(move |request, _| {
                let leader: (&[i32], i32) = if *moved.lock().expect("no panic") {
                    (&[2], 6)
                } else {
                    (&[1], 5)
                };
                metadata_for(&request, metadata(&ports, &[("t", leader.0)], leader.1))
            })
            .on::<InitProducerIdRequest>(|_, _| {
                Action::Answer(InitProducerIdResponse {
                    producer_id: 7,
                    ..Default::default()
                })
            })
    };

    let moving = Arc::clone(&moved);
    let unused = Arc::new(Mutex::new(FakeLog::default()));
    let appending = Arc::clone(&log);
    let old = script(old, &moved).on::<ProduceRequest>(move |request, _| {
        *moving.lock().expect("no panic") = true;
        let mut refusal: RejectFn = Box::new(|_, _| refuse(ErrorCode::NotLeaderOrFollower));
        Action::Answer(produce(&unused, &request, &mut refusal))
    });
    let new = script(new, &moved).on::<ProduceRequest>(move |request, _| {
        let mut none: RejectFn = Box::new(|_, _| None);
        Action::Answer(produce(&appending, &request, &mut none))
    });
    let old = old.start();
    let _new = new.start();
    let producer = producer(&old.servers(), &[("batch.size", "1")]).await;
    let deliveries = send_all(&producer, 3).await;
    assert_eq!(offsets(deliveries).await, [Some(0), Some(1), Some(2)]);
    assert_eq!(log.lock().expect("no panic").values(), numbers(3));
}

#[tokio::test]
async fn a_refusal_that_names_the_new_leader_needs_no_metadata() {
    let old = FakeBrokerBuilder::new().await;
    let new = FakeBrokerBuilder::new().await;
    let ports = [(1, old.port()), (2, new.port())];
    let log = Arc::new(Mutex::new(FakeLog::default()));

    let script = |bound: FakeBrokerBuilder| {
        bound
            .versions(ApiKey::Produce, 3, 12)
            .on::<MetadataRequest>(move |request, _| {
                metadata_for(&request, metadata(&ports, &[("t", &[1])], 5))
            })
            .on::<InitProducerIdRequest>(|_, _| {
                Action::Answer(InitProducerIdResponse {
                    producer_id: 7,
                    ..Default::default()
                })
            })
    };

    let unused = Arc::new(Mutex::new(FakeLog::default()));
    let appending = Arc::clone(&log);

    let old = script(old).on::<ProduceRequest>(move |request, _| {
        let mut refusal: RejectFn = Box::new(|_, _| {
            let current_leader = LeaderIdAndEpoch {
                leader_id: 2,
                leader_epoch: 6,
                ..Default::default()
            };
            refuse(ErrorCode::NotLeaderOrFollower).map(|answer| PartitionProduceResponse {
                current_leader,
                ..answer
            })
        });
        Action::Answer(produce(&unused, &request, &mut refusal))
    });

    let new = script(new).on::<ProduceRequest>(move |request, _| {
        let mut none: RejectFn = Box::new(|_, _| None);
        Action::Answer(produce(&appending, &request, &mut none))
    });
    let old = old.start();
    let _new = new.start();
    let producer = producer(&old.servers(), &[]).await;
    assert_eq!(
        send(&producer, "x")
            .await
            .wait()
            .await
            .expect("delivered")
            .offset,
        Some(0)
    );
}

#[tokio::test]
async fn a_recreated_topic_uses_its_new_leader() {
    for newest_version in [12, 13] {
        let old = FakeBrokerBuilder::new().await;
        let new = FakeBrokerBuilder::new().await;
        let ports = [(1, old.port()), (2, new.port())];
        let deleted = Uuid::from_u128(7);
        let successor = Uuid::from_u128(8);
        let is_replaced = Arc::new(AtomicBool::new(false));
        let answer_is_due = Gate::new();

        let script = |bound: FakeBrokerBuilder| {
            let is_replaced = Arc::clone(&is_replaced);
            bound
                .versions(ApiKey::Produce, 3, newest_version)
                .on::<MetadataRequest>(move |request, _| {
                    let (id, leader, epoch) = if is_replaced.load(Ordering::SeqCst) {
                        (successor, 2, 0)
                    } else {
                        (deleted, 1, 3)
                    };
                    let mut all = metadata(&ports, &[("t", &[leader])], epoch);
                    all.topics[0].topic_id = id;
                    metadata_for(&request, all)
                })
        };

        let answer = |request: &ProduceRequest, refusal: Option<PartitionProduceResponse>| {
            let mut response = produce(
                &Mutex::default(),
                request,
                &mut (Box::new(move |_, _: &_| refusal.clone()) as RejectFn),
            );
            response.responses[0].topic_id = request.topic_data[0].topic_id;
            response
        };

        let gate = answer_is_due.clone();
        let old = script(old).on::<ProduceRequest>(move |request, _| {
            let (leader_id, leader_epoch) = if request.topic_data[0].topic_id == successor {
                (2, 0)
            } else {
                (1, 4)
            };
            let current_leader = LeaderIdAndEpoch {
                leader_id,
                leader_epoch,
                ..Default::default()
            };
            let refusal =
                refuse(ErrorCode::NotLeaderOrFollower).map(|answer| PartitionProduceResponse {
                    current_leader,
                    ..answer
                });
            Action::AnswerAfter(gate.clone(), answer(&request, refusal))
        });

        let new = script(new)
            .on::<ProduceRequest>(move |request, _| Action::Answer(answer(&request, None)));
        let old = old.start();
        let _new = new.start();
        let config =
            ClientConfig::builder(ClientKind::Producer).flag("bootstrap.servers", old.servers());
        let config = config
            .property("enable.idempotence", "false")
            .property("retries", "20")
            .build()
            .expect("valid");
        let cluster = Cluster::connect(&config, "test").await.expect("connects");
        let producer = Producer::start(
            &config,
            cluster.clone(),
            AutoCreate::Never,
            SystemClock::shared(),
        )
        .expect("starts");

        let delivery = send(&producer, "x").await;
        old.wait_for::<ProduceRequest>(1).await;
        is_replaced.store(true, Ordering::SeqCst);

        // The connection to the old leader is blocked, so requests must go to the new leader.
        cluster.connection(2, Use::General).await.expect("connects");
        cluster
            .refresh(Topics::All, AutoCreate::Never)
            .await
            .expect("answered");
        answer_is_due.open();
        assert_eq!(delivery.wait().await.expect("delivered").offset, Some(0));
    }
}

#[tokio::test]
async fn a_panicking_callback_does_not_affect_other_records() {
    let fixture = broker(&[1], Box::new(|_, _| None)).await;
    let producer = producer(&fixture.broker.servers(), &[]).await;
    let record = ProducerRecord {
        topic: "t",
        value: Some(b"0"),
        ..Default::default()
    };
    let sent = producer.send_with(record, |_| panic!("a bug of the caller"));
    drop(sent.await.expect("accepted"));

    for number in 1..3 {
        assert_eq!(
            send(&producer, "x")
                .await
                .wait()
                .await
                .expect("delivered")
                .offset,
            Some(number)
        );
    }
}

#[tokio::test]
async fn a_broker_that_forgot_the_producer_gets_a_new_epoch() {
    let refusal: RejectFn = Box::new(|number, _| match number {
        1 => refuse(ErrorCode::UnknownProducerId).map(|answer| PartitionProduceResponse {
            log_start_offset: 1,
            ..answer
        }),
        _ => None,
    });

    let fixture = broker(&[1], refusal).await;
    let producer = producer(&fixture.broker.servers(), &[]).await;
    for number in 0..3 {
        send(&producer, &number.to_string())
            .await
            .wait()
            .await
            .expect("delivered");
    }

    let log = fixture.log.lock().expect("no panic");
    let stamps: Vec<(i16, i32)> = log
        .taken
        .iter()
        .map(|batch| (batch.epoch, batch.base_sequence))
        .collect();
    assert_eq!(stamps, [(0, 0), (1, 0), (1, 1)]);
    assert_eq!(log.values(), numbers(3));
}

#[tokio::test]
async fn a_batch_that_is_too_large_is_split() {
    for (idempotent, most) in [("true", 3), ("false", 1)] {
        let refusal: RejectFn = Box::new(move |_, header| {
            if header.record_count > most {
                refuse(ErrorCode::MessageTooLarge)
            } else {
                None
            }
        });

        let fixture = broker(&[1], refusal).await;
        let properties = [
            ("linger.ms", "60000"),
            ("delivery.timeout.ms", "120000"),
            ("batch.size", "100000"),
            ("enable.idempotence", idempotent),
        ];
        let producer = producer(&fixture.broker.servers(), &properties).await;
        let outcomes = Arc::new(Mutex::new(BTreeMap::new()));

        for number in 0..20_i64 {
            let outcomes = Arc::clone(&outcomes);
            let value = number.to_string();
            let record = ProducerRecord {
                topic: "t",
                value: Some(value.as_bytes()),
                ..Default::default()
            };
            let note = move |outcome: Result<ottla_client_core::producer::RecordMetadata, _>| {
                outcomes
                    .lock()
                    .expect("no panic")
                    .insert(number, outcome.expect("delivered").offset);
            };
            drop(producer.send_with(record, note).await.expect("accepted"));
        }

        producer.flush().await.expect("delivered");
        assert_eq!(fixture.log.lock().expect("no panic").values(), numbers(20));
        assert_eq!(
            *outcomes.lock().expect("no panic"),
            (0..20).map(|number| (number, Some(number))).collect()
        );
    }
}

#[tokio::test]
async fn a_delivery_timeout_reports_its_cause() {
    let fixture = broker(&[1], Box::new(|_, _| refuse(ErrorCode::NotEnoughReplicas))).await;
    let properties = [
        ("delivery.timeout.ms", "4000"),
        ("request.timeout.ms", "4000"),
        ("retry.backoff.ms", "50"),
        ("retry.backoff.max.ms", "50"),
    ];
    let producer = producer(&fixture.broker.servers(), &properties).await;
    let error = send(&producer, "x")
        .await
        .wait()
        .await
        .expect_err("never enough replicas")
        .to_string();
    let reason = ErrorCode::NotEnoughReplicas.message();
    assert!(error.contains(reason), "{error}");
}

#[tokio::test]
async fn a_non_retriable_error_fails_at_once_and_other_records_continue() {
    let refusal: RejectFn = Box::new(|number, _| {
        if number == 0 {
            refuse(ErrorCode::TopicAuthorizationFailed)
        } else {
            None
        }
    });

    let fixture = broker(&[1], refusal).await;
    let producer = producer(&fixture.broker.servers(), &[]).await;
    let error = send(&producer, "x")
        .await
        .wait()
        .await
        .expect_err("not allowed");
    assert!(error.is(ErrorCode::TopicAuthorizationFailed), "{error}");

    send(&producer, "y").await.wait().await.expect("delivered");
    let log = fixture.log.lock().expect("no panic");
    assert_eq!(
        log.taken
            .iter()
            .map(|batch| (batch.epoch, batch.base_sequence))
            .collect::<Vec<_>>(),
        [(1, 0)]
    );
}

#[tokio::test]
async fn a_full_buffer_holds_senders_back() {
    let gate = Gate::new();
    let held = gate.clone();
    let log = Arc::new(Mutex::new(FakeLog::default()));
    let appending = Arc::clone(&log);
    let bound = with_metadata(FakeBrokerBuilder::new().await, &[1]).on::<ProduceRequest>(
        move |request, _| {
            let mut none: RejectFn = Box::new(|_, _| None);
            Action::AnswerAfter(held.clone(), produce(&appending, &request, &mut none))
        },
    );
    let broker = bound.start();
    let properties = [
        ("batch.size", "100"),
        ("buffer.memory", "250"),
        ("max.block.ms", "4000"),
    ];
    let producer = producer(&broker.servers(), &properties).await;

    let value = "v".repeat(90);
    let first = send(&producer, &value).await;
    let record = ProducerRecord {
        topic: "t",
        value: Some(value.as_bytes()),
        ..Default::default()
    };
    let error = producer
        .send(record)
        .await
        .expect_err("no room")
        .to_string();
    assert!(error.starts_with("Failed to allocate "), "{error}");

    gate.open();
    first.wait().await.expect("delivered");
    send(&producer, &value)
        .await
        .wait()
        .await
        .expect("there is room again");
}

#[tokio::test]
async fn a_record_beyond_the_largest_request_is_refused() {
    let fixture = broker(&[1], Box::new(|_, _| None)).await;
    let producer = producer(&fixture.broker.servers(), &[("max.request.size", "1000")]).await;
    let record = ProducerRecord {
        topic: "t",
        value: Some(&[0; 1000]),
        ..Default::default()
    };
    let error = producer.send(record).await.expect_err("too large");
    assert!(error.is(ErrorCode::MessageTooLarge), "{error}");
    assert!(
        error
            .to_string()
            .contains("which is the value of the max.request.size configuration."),
        "{error}"
    );
}

#[tokio::test]
async fn closing_with_zero_timeout_fails_pending_records() {
    let log = Arc::new(Mutex::new(FakeLog::default()));
    let bound = with_metadata(FakeBrokerBuilder::new().await, &[1])
        .on::<ProduceRequest>(|_, _| Action::Silence);
    let broker = bound.start();
    let producer = producer(&broker.servers(), &[]).await;
    let called = Arc::clone(&log);
    let record = ProducerRecord {
        topic: "t",
        value: Some(b"x"),
        ..Default::default()
    };
    let note = move |outcome: Result<_, _>| {
        assert!(outcome.is_err());
        called.lock().expect("no panic").requests += 1;
    };
    let delivery = producer.send_with(record, note).await.expect("accepted");

    broker.wait_for::<ProduceRequest>(1).await;
    let closed = producer.close(Duration::ZERO).await;
    assert!(matches!(closed, Err(ClientError::TimedOut { .. })));
    assert_eq!(
        delivery.wait().await.expect_err("closed").to_string(),
        "the producer was closed"
    );
    assert_eq!(
        log.lock().expect("no panic").requests,
        1,
        "the callback was called once"
    );
}

#[tokio::test]
async fn a_discarding_producer_that_is_dropped_while_it_closes_sends_no_more() {
    let broker = with_metadata(FakeBrokerBuilder::new().await, &[1])
        .on::<ProduceRequest>(|_, _| Action::Silence)
        .start();
    let producer = ottla_client_core::discard_on_drop(producer(&broker.servers(), &[]).await);
    let delivery = producer
        .send(ProducerRecord {
            topic: "t",
            value: Some(b"x"),
            ..Default::default()
        })
        .await
        .expect("accepted");

    tokio::select! {
        _ = producer.close(Duration::from_secs(600)) => panic!("the broker has not answered"),
        _ = broker.wait_for::<ProduceRequest>(1) => {}
    }
    drop(producer);
    assert_eq!(
        delivery.wait().await.expect_err("closed").to_string(),
        "the producer was closed"
    );
}

#[tokio::test]
async fn acks_0_waits_for_no_response() {
    let log = Arc::new(Mutex::new(FakeLog::default()));
    let appending = Arc::clone(&log);
    let bound = with_metadata(FakeBrokerBuilder::new().await, &[1]).on::<ProduceRequest>(
        move |request, _| {
            assert_eq!(request.acks, 0);
            let mut none: RejectFn = Box::new(|_, _| None);
            produce(&appending, &request, &mut none);
            Action::Silence
        },
    );
    let broker = bound.start();
    let producer = producer(&broker.servers(), &[("acks", "0"), ("batch.size", "1")]).await;
    let deliveries = send_all(&producer, 20).await;
    assert_eq!(offsets(deliveries).await, [None; 20]);
    broker.wait_for::<ProduceRequest>(20).await;
    assert_eq!(log.lock().expect("no panic").values(), numbers(20));
}

#[tokio::test]
async fn the_producer_uses_the_api_versions_of_a_kafka_2_1_broker() {
    let log = Arc::new(Mutex::new(FakeLog::default()));
    let appending = Arc::clone(&log);
    let bound = with_metadata(FakeBrokerBuilder::new().await, &[1])
        .api_versions_up_to(2)
        .versions(ApiKey::Produce, 0, 7)
        .versions(ApiKey::Metadata, 0, 7)
        .versions(ApiKey::InitProducerId, 0, 1)
        .on::<ProduceRequest>(move |request, _| {
            let mut none: RejectFn = Box::new(|_, _| None);
            Action::Answer(produce(&appending, &request, &mut none))
        });

    let broker = bound.start();
    let producer = producer(&broker.servers(), &[("compression.type", "zstd")]).await;
    assert_eq!(
        send(&producer, "x")
            .await
            .wait()
            .await
            .expect("delivered")
            .offset,
        Some(0)
    );

    let mut versions: Vec<(ApiKey, i16)> = broker
        .seen()
        .iter()
        .map(|seen| (seen.key, seen.version))
        .collect();
    versions.sort();
    versions.dedup();

    let expected = [
        (ApiKey::Produce, 7),
        (ApiKey::Metadata, 7),
        (ApiKey::ApiVersions, 0),
        (ApiKey::ApiVersions, 4),
        (ApiKey::InitProducerId, 1),
    ];
    assert_eq!(versions, expected);
    assert_eq!(log.lock().expect("no panic").values(), ["x"]);
}

#[tokio::test]
async fn the_delivery_timeout_holds_while_a_request_is_under_way() {
    let mut requests = 0;
    let bound = with_metadata(FakeBrokerBuilder::new().await, &[1]).on::<ProduceRequest>(
        move |request, _| {
            requests += 1;
            if requests > 1 {
                return Action::Silence;
            }
            let refusal = refuse(ErrorCode::NotEnoughReplicas);
            Action::Answer(produce(
                &Mutex::default(),
                &request,
                &mut (Box::new(move |_, _: &BatchHeader| refusal.clone()) as RejectFn),
            ))
        },
    );

    let broker = bound.start();

    // The retry starts 500 ms later, so its request timeout ends 500 ms after the record's.
    let times = [
        ("request.timeout.ms", "1000"),
        ("delivery.timeout.ms", "1000"),
        ("retry.backoff.ms", "500"),
        ("retry.backoff.max.ms", "500"),
    ];
    let producer = producer(&broker.servers(), &times).await;
    let record = ProducerRecord {
        topic: "t",
        value: Some(b"v"),
        ..Default::default()
    };
    let error = producer
        .send(record)
        .await
        .expect("accepted")
        .wait()
        .await
        .expect_err("it was not delivered");

    assert!(
        error
            .to_string()
            .starts_with("Expiring 1 record(s) for t-0"),
        "{error}"
    );
}

fn store(log: &Mutex<FakeLog>, request: &ProduceRequest) -> ProduceResponse {
    produce(
        log,
        request,
        &mut (Box::new(|_, _: &BatchHeader| None) as RejectFn),
    )
}

fn first_value(request: &ProduceRequest) -> String {
    let bytes = request.topic_data[0].partition_data[0]
        .records
        .as_ref()
        .and_then(|records| records.as_bytes())
        .expect("records");
    let batch = Batches::new(bytes)
        .next()
        .expect("a batch")
        .expect("a whole batch");
    let record = batch
        .records()
        .next()
        .expect("a record")
        .expect("a whole record");
    String::from_utf8(record.value.expect("a value").to_vec()).expect("text")
}

async fn hang_up(producer: &Producer, broker: i32) {
    producer
        .cluster()
        .connection(broker, Use::General)
        .await
        .expect("open")
        .close();
}

#[tokio::test]
async fn a_batch_that_expires_on_the_wire_does_not_duplicate_the_next() {
    let log = Arc::new(Mutex::new(FakeLog::default()));
    let appending = Arc::clone(&log);
    let mut has_closed = false;
    let bound = with_metadata(FakeBrokerBuilder::new().await, &[1]).on::<ProduceRequest>(
        move |request, _| {
            let response = store(&appending, &request);
            match first_value(&request).as_str() {
                "expires" => Action::Silence,
                "younger" if !std::mem::replace(&mut has_closed, true) => Action::Close,
                _ => Action::Answer(response),
            }
        },
    );

    let broker = bound.start();
    let producer = producer(
        &broker.servers(),
        &[
            ("request.timeout.ms", "10000"),
            ("delivery.timeout.ms", "10000"),
        ],
    )
    .await;

    send(&producer, "first")
        .await
        .wait()
        .await
        .expect("delivered");

    let expires = send(&producer, "expires").await;

    // Delay the retry, so that it is in flight when the record expires.
    tokio::time::sleep(Duration::from_secs(5)).await;
    let younger = send(&producer, "younger").await;
    expires.wait().await.expect_err("never answered");
    hang_up(&producer, 1).await;

    let _ = younger.wait().await;
    send(&producer, "last")
        .await
        .wait()
        .await
        .expect("delivered");
    assert_eq!(
        log.lock().expect("no panic").values(),
        ["first", "expires", "younger", "last"]
    );
}

#[tokio::test]
async fn requests_that_arrive_after_a_batch_has_expired_do_not_duplicate_the_next() {
    let log = Arc::new(Mutex::new(FakeLog::default()));
    let appending = Arc::clone(&log);
    let mut delayed = BTreeMap::new();
    let bound = with_metadata(FakeBrokerBuilder::new().await, &[1]).on::<ProduceRequest>(
        move |request, _| {
            let value = first_value(&request);
            if value == "expires" || (value == "younger" && !delayed.contains_key(&value)) {
                delayed.insert(value, request);
                return Action::Silence;
            }
            let response = store(&appending, &request);
            delayed
                .values()
                .for_each(|late| drop(store(&appending, late)));
            Action::Answer(response)
        },
    );

    let broker = bound.start();
    let producer = producer(
        &broker.servers(),
        &[
            ("request.timeout.ms", "10000"),
            ("delivery.timeout.ms", "10000"),
        ],
    )
    .await;

    send(&producer, "first")
        .await
        .wait()
        .await
        .expect("delivered");

    let expires = send(&producer, "expires").await;
    tokio::time::sleep(Duration::from_secs(5)).await;
    let younger = send(&producer, "younger").await;
    expires.wait().await.expect_err("never answered");
    assert_eq!(
        younger
            .wait()
            .await
            .expect_err("its result is unknown")
            .code(),
        Some(ErrorCode::RequestTimedOut)
    );

    send(&producer, "last")
        .await
        .wait()
        .await
        .expect("delivered");

    let values = log.lock().expect("no panic").values();
    assert!(
        values.iter().filter(|value| *value == "younger").count() < 2,
        "{values:?}"
    );
}

/// Starts a leader that appends the value `older` but returns an error for it, delayed until the
/// next request arrives. It rejects the value `invalid`.
async fn with_ambiguous_first_write() -> (Fixture, Producer) {
    let log = Arc::new(Mutex::new(FakeLog::default()));
    let appending = Arc::clone(&log);
    let gate = Gate::new();
    let mut has_doubted = false;
    let bound = with_metadata(FakeBrokerBuilder::new().await, &[1]).on::<ProduceRequest>(
        move |request, _| {
            let value = first_value(&request);
            if has_doubted {
                gate.open();
            }

            if value == "invalid" {
                return Action::Answer(produce(
                    &appending,
                    &request,
                    &mut (Box::new(|_, _: &BatchHeader| refuse(ErrorCode::InvalidRecord))
                        as RejectFn),
                ));
            }

            let mut response = store(&appending, &request);
            if value == "older" && !std::mem::replace(&mut has_doubted, true) {
                response.responses[0].partition_responses[0].error_code =
                    ErrorCode::NotEnoughReplicasAfterAppend.code();
                return Action::AnswerAfter(gate.clone(), response);
            }

            Action::Answer(response)
        },
    );

    let broker = bound.start();
    let producer = producer(
        &broker.servers(),
        &[
            ("batch.size", "1"),
            ("retry.backoff.ms", "300"),
            ("retry.backoff.max.ms", "300"),
        ],
    )
    .await;

    send(&producer, "first")
        .await
        .wait()
        .await
        .expect("delivered");
    (Fixture { broker, log }, producer)
}

#[tokio::test]
async fn a_refused_batch_does_not_duplicate_an_older_one_that_may_be_stored() {
    let (fixture, producer) = with_ambiguous_first_write().await;
    let older = send(&producer, "older").await;
    let invalid = send(&producer, "invalid").await;
    let last = send(&producer, "last").await;
    invalid.wait().await.expect_err("refused");
    older.wait().await.expect("delivered");
    last.wait().await.expect("delivered");
    assert_eq!(
        fixture.log.lock().expect("no panic").values(),
        ["first", "older", "last"]
    );
}

#[tokio::test]
async fn a_renumbered_batch_that_is_out_of_order_gets_another_epoch() {
    let refusal: RejectFn = Box::new(|number, header| {
        if number > 0 && header.producer_epoch < 2 {
            refuse(ErrorCode::OutOfOrderSequenceNumber)
        } else {
            None
        }
    });

    let fixture = broker(&[1], refusal).await;
    let producer = producer(
        &fixture.broker.servers(),
        &[
            ("request.timeout.ms", "20000"),
            ("delivery.timeout.ms", "20000"),
        ],
    )
    .await;

    for number in 0..2 {
        send(&producer, &number.to_string())
            .await
            .wait()
            .await
            .expect("delivered");
    }
    assert_eq!(fixture.log.lock().expect("no panic").values(), numbers(2));
}

/// Sends the values, and returns them in the order of their callbacks.
async fn callback_order(producer: &Producer, values: &[String]) -> Vec<String> {
    let order = Arc::new(Mutex::new(Vec::new()));
    for value in values {
        let record = ProducerRecord {
            topic: "t",
            value: Some(value.as_bytes()),
            ..Default::default()
        };
        let order = Arc::clone(&order);
        let value = value.clone();
        let note = move |_| order.lock().expect("no panic").push(value);
        drop(producer.send_with(record, note).await.expect("accepted"));
    }
    // Some callers have a record rejected.
    let closed = producer.close(Duration::from_secs(60)).await;
    assert!(!matches!(closed, Err(ClientError::TimedOut { .. })));
    order.lock().expect("no panic").clone()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_callbacks_of_a_partition_come_in_the_order_of_its_records() {
    let fixture = broker(&[1], Box::new(|_, _| None)).await;
    let producer = producer(&fixture.broker.servers(), &[("batch.size", "1")]).await;
    assert_eq!(callback_order(&producer, &numbers(500)).await, numbers(500));
}

#[tokio::test]
async fn a_callback_waits_for_that_of_an_older_batch_which_is_sent_again() {
    for younger in ["younger", "invalid"] {
        let (_fixture, producer) = with_ambiguous_first_write().await;
        let values = ["older".to_owned(), younger.to_owned()];
        assert_eq!(callback_order(&producer, &values).await, values);
    }
}

#[tokio::test]
async fn a_new_leader_still_remembers_the_batch_that_the_old_one_did_not_answer() {
    let old = FakeBrokerBuilder::new().await;
    let new = FakeBrokerBuilder::new().await;
    let ports = [(1, old.port()), (2, new.port())];
    let log = Arc::new(Mutex::new(FakeLog::default()));
    let script = |bound: FakeBrokerBuilder, is_old: bool| {
        let watched = Arc::clone(&log);
        let appending = Arc::clone(&log);

        let bound = with_metadata(bound, &[1]).on::<MetadataRequest>(move |request, _| {
            let (leader, epoch) = if watched.lock().expect("no panic").requests < 2 {
                (1, 0)
            } else {
                (2, 1)
            };
            metadata_for(&request, metadata(&ports, &[("t", &[leader])], epoch))
        });

        let bound =
            bound.on::<ProduceRequest>(move |request, _| match store(&appending, &request) {
                _ if is_old && first_value(&request) != "0" => Action::Silence,
                response => Action::Answer(response),
            });
        bound.start()
    };

    let (old, new) = (script(old, true), script(new, false));
    let properties = [
        ("batch.size", "1"),
        ("metadata.max.age.ms", "10"),
        ("request.timeout.ms", "20000"),
        ("delivery.timeout.ms", "20000"),
    ];
    let producer = producer(&old.servers(), &properties).await;
    let mut deliveries = send_all(&producer, 2).await;

    while producer
        .cluster()
        .metadata()
        .leader(&TopicPartition::new("t", 0))
        != Some((2, 1))
    {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }

    for value in &numbers(10)[2..] {
        deliveries.push(send(&producer, value).await);
    }

    new.wait_for::<ProduceRequest>(4).await;

    // Wait, so that sending the remaining records too early would be detected.
    tokio::time::sleep(Duration::from_millis(200)).await;
    hang_up(&producer, 1).await;
    assert_eq!(offsets(deliveries).await.len(), 10);
    assert_eq!(log.lock().expect("no panic").values(), numbers(10));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_flush_waits_for_a_callback_that_is_still_running() {
    let fixture = broker(&[1], Box::new(|_, _| refuse(ErrorCode::InvalidRecord))).await;
    let producer = producer(&fixture.broker.servers(), &[]).await;
    let (began, has_begun) = std::sync::mpsc::channel();
    let (end, may_end) = std::sync::mpsc::channel();
    let callback = move |_| {
        began.send(()).expect("the test waits");
        may_end.recv().expect("the test runs");
    };

    let record = ProducerRecord {
        topic: "t",
        value: Some(b"a"),
        ..Default::default()
    };
    drop(
        producer
            .send_with(record, callback)
            .await
            .expect("accepted"),
    );

    has_begun.recv().expect("a result");
    let is_flushed = tokio::select! {
        biased;
        _ = producer.flush() => true,
        () = std::future::ready(()) => false,
    };
    end.send(()).expect("the callback waits");
    assert!(!is_flushed, "the caller would miss the failure");
    producer.flush().await.expect_err("rejected");
}

#[tokio::test]
async fn flush_and_close_return_the_first_failure_once() {
    let mut codes = [
        ErrorCode::InvalidRecord,
        ErrorCode::InvalidTimestamp,
        ErrorCode::TopicAuthorizationFailed,
    ]
    .into_iter();
    let fixture = broker(&[1], Box::new(move |_, _| codes.next().and_then(refuse))).await;
    let properties = [("enable.idempotence", "false")];
    let producer = producer(&fixture.broker.servers(), &properties).await;
    let code = |outcome: Result<(), ClientError>| outcome.map_err(|error| error.code());

    for value in ["first", "second"] {
        send(&producer, value).await.await.expect_err("rejected");
    }
    let flushed = producer.flush().await;
    assert_eq!(code(flushed), Err(Some(ErrorCode::InvalidRecord)));
    assert_eq!(producer.flush().await, Ok(()));

    drop(send(&producer, "third").await);
    let closed = producer.close(Duration::from_secs(60)).await;
    assert_eq!(code(closed), Err(Some(ErrorCode::TopicAuthorizationFailed)));
}

#[tokio::test]
async fn concurrent_flushes_all_return_the_failure() {
    let fixture = broker(&[1], Box::new(|_, _| refuse(ErrorCode::InvalidRecord))).await;
    let producer = producer(&fixture.broker.servers(), &[]).await;
    drop(send(&producer, "x").await);

    let (one, other) = tokio::join!(producer.flush(), producer.flush());
    assert!(one.is_err() && one == other, "{one:?} {other:?}");
}
