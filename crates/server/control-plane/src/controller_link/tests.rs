use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use ottla_log::metadata::cache::MetadataCache;
use ottla_log::metadata::delta::MetadataDelta;
use ottla_log::metadata::image::Provenance;
use ottla_log::metadata::publisher::Publisher;
use ottla_log::metadata::record::MetadataRecord;
use ottla_server_common::request_context::{ListenerKind, Principal, RequestContext, Waited};
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::api_key::ApiKey;
use ottla_wire::protocol::codec::{Message, Reader};
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::frame::{decode_request_header, encode_response};
use ottla_wire::protocol::messages::create_topics_request::CreatableTopic;
use ottla_wire::protocol::messages::create_topics_response::CreatableTopicResult;
use ottla_wire::protocol::messages::*;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use super::envelope;
use super::lifecycle::{Lifecycle, LifecycleOptions};
use super::link::QuorumLeader;
use super::mock::{Mock, MockRequest};
use crate::quorum::{BrokerOptions, ControllerHandle};

/// Node 1, whose active controller is another node.
struct Node {
    controller: ControllerHandle,
    leader: watch::Sender<QuorumLeader>,
    published: watch::Sender<i64>,
}

fn node(leader: &QuorumLeader) -> Node {
    let leader = watch::Sender::new(leader.clone());
    let published = watch::Sender::new(0);
    Node {
        controller: ControllerHandle::with_remote_controller(
            1,
            leader.subscribe(),
            published.subscribe(),
        ),
        leader,
        published,
    }
}

fn context(listener_kind: ListenerKind) -> RequestContext {
    RequestContext {
        api: ApiKey::CreateTopics,
        api_version: 5,
        correlation_id: 77,
        client_id: Some("me".to_owned()),
        client_address: ([10, 1, 2, 3], 5000).into(),
        listener_name: "PLAINTEXT".into(),
        listener_kind,
        served_apis: &[],
        principal: Arc::new(Principal {
            principal_type: "User".to_owned(),
            name: "alice".to_owned(),
        }),
        security_protocol: crate::config::SecurityProtocol::Plaintext,
        token_authenticated: false,
        connection: Arc::default(),
        request_bytes: 0,
        account: None,
        waited: Waited::default(),
        forwarded: None,
    }
}

fn create_topics_request(name: &str) -> CreateTopicsRequest {
    CreateTopicsRequest {
        topics: vec![CreatableTopic {
            name: name.to_owned(),
            ..Default::default()
        }],
        ..Default::default()
    }
}

fn create_topics_response(request: &CreateTopicsRequest, code: ErrorCode) -> CreateTopicsResponse {
    let topics = request.topics.iter().map(|topic| CreatableTopicResult {
        name: topic.name.clone(),
        error_code: code.code(),
        ..Default::default()
    });
    CreateTopicsResponse {
        topics: topics.collect(),
        ..Default::default()
    }
}

fn error_codes(response: &CreateTopicsResponse) -> Vec<ErrorCode> {
    response
        .topics
        .iter()
        .map(|topic| ErrorCode::from_code(topic.error_code))
        .collect()
}

#[tokio::test]
async fn a_clients_request_travels_in_an_envelope_and_is_published_before_the_answer() {
    let committed = Arc::new(Notify::new());
    let mock = {
        let committed = Arc::clone(&committed);
        Mock::start(2, move |asked: &mut MockRequest| {
            asked.on(|request: EnvelopeRequest| {
                let client =
                    envelope::original_client(&context(ListenerKind::Controller), &request)
                        .expect("a client");
                assert_eq!(
                    (
                        client.principal.to_string().as_str(),
                        client.address.ip().to_string().as_str()
                    ),
                    ("User:alice", "10.1.2.3")
                );

                let mut reader = Reader::new(request.request_data);
                let header = decode_request_header(&mut reader).expect("a header");
                assert_eq!(
                    (header.request_api_version, header.client_id.as_deref()),
                    (5, Some("me")),
                    "as the client has sent it"
                );

                let request = CreateTopicsRequest::decode(&mut reader, 5).expect("a request");
                let frame = encode_response(
                    header.correlation_id,
                    ApiKey::CreateTopics,
                    &create_topics_response(&request, ErrorCode::None),
                    5,
                );
                EnvelopeResponse {
                    response_data: Some(frame.expect("encodes").to_bytes().slice(4..)),
                    ..Default::default()
                }
            });

            asked.on(|_: DescribeQuorumRequest| {
                committed.notify_one();
                let partition = describe_quorum_response::PartitionData {
                    high_watermark: 8,
                    ..Default::default()
                };
                let topic = describe_quorum_response::TopicData {
                    partitions: vec![partition],
                    ..Default::default()
                };
                DescribeQuorumResponse {
                    topics: vec![topic],
                    ..Default::default()
                }
            });
        })
    };

    let mock = mock.await;
    let node = node(&mock.leader);
    let is_published = AtomicBool::new(false);
    let publish = async {
        committed.notified().await;
        node.published.send_replace(6);
        tokio::task::yield_now().await;
        is_published.store(true, Ordering::SeqCst);
        node.published.send_replace(7);
    };

    let create = async {
        let response = node
            .controller
            .on_behalf_of(&context(ListenerKind::Broker))
            .create_topics(create_topics_request("a"), None)
            .await;
        assert_eq!(error_codes(&response), [ErrorCode::None]);
        assert!(
            is_published.load(Ordering::SeqCst),
            "the answer came too early"
        );
    };
    tokio::join!(create, publish);
}

#[tokio::test]
async fn a_request_finds_the_next_leader() {
    let old = Mock::start(2, |asked: &mut MockRequest| {
        asked.on(|request: CreateTopicsRequest| {
            create_topics_response(&request, ErrorCode::NotController)
        })
    })
    .await;
    let new = Mock::start(3, |asked: &mut MockRequest| {
        asked.on(|request: CreateTopicsRequest| {
            create_topics_response(&request, ErrorCode::TopicAlreadyExists)
        });
    });
    let new = new.await;
    let node = node(&old.leader);

    let elected = async {
        node.leader.send_replace(QuorumLeader {
            id: -1,
            epoch: 3,
            address: None,
        });
        tokio::task::yield_now().await;
        node.leader.send_replace(new.leader.clone());
    };

    let (response, ()) = tokio::join!(
        node.controller
            .create_topics(create_topics_request("a"), None),
        elected
    );
    assert_eq!(error_codes(&response), [ErrorCode::TopicAlreadyExists]);
}

#[tokio::test]
async fn the_link_reconnects_after_a_disconnect() {
    let count = Arc::new(AtomicUsize::new(0));
    let mock = Mock::start(2, move |asked: &mut MockRequest| {
        if count.fetch_add(1, Ordering::SeqCst) > 3 {
            asked.on(|request: CreateTopicsRequest| {
                create_topics_response(&request, ErrorCode::TopicAlreadyExists)
            });
        }
    });
    let mock = mock.await;
    let response = node(&mock.leader)
        .controller
        .create_topics(create_topics_request("a"), None)
        .await;
    assert_eq!(error_codes(&response), [ErrorCode::TopicAlreadyExists]);
}

#[tokio::test]
async fn a_request_times_out_without_a_leader() {
    let node = node(&QuorumLeader {
        id: -1,
        epoch: 1,
        address: None,
    });
    let response = node
        .controller
        .create_topics(
            CreateTopicsRequest {
                timeout_ms: 30,
                ..create_topics_request("a")
            },
            None,
        )
        .await;
    assert_eq!(error_codes(&response), [ErrorCode::RequestTimedOut]);
}

#[tokio::test]
async fn a_controller_does_not_forward_what_its_own_listener_gets() {
    let mock = Mock::start(2, |asked: &mut MockRequest| {
        asked.on(|request: CreateTopicsRequest| create_topics_response(&request, ErrorCode::None))
    })
    .await;
    let controller = node(&mock.leader)
        .controller
        .on_behalf_of(&context(ListenerKind::Controller));
    assert_eq!(
        error_codes(
            &controller
                .create_topics(create_topics_request("a"), None)
                .await
        ),
        [ErrorCode::NotController]
    );
}

#[test]
fn an_envelope_carries_only_what_brokers_forward() {
    let ctx = context(ListenerKind::Broker);
    let error = |request: EnvelopeRequest| envelope::original_client(&ctx, &request).err();
    let sealed = envelope::wrap_request(&ctx, &create_topics_request("a"), 5).expect("encodes");
    assert_eq!(error(sealed.clone()), None);
    assert_eq!(
        error(envelope::wrap_request(&ctx, &MetadataRequest::default(), 9).expect("encodes")),
        Some(ErrorCode::InvalidRequest)
    );
    assert_eq!(
        error(EnvelopeRequest {
            request_data: Default::default(),
            ..sealed.clone()
        }),
        Some(ErrorCode::UnsupportedVersion)
    );
    assert_eq!(
        error(EnvelopeRequest {
            client_host_address: vec![1, 2, 3].into(),
            ..sealed.clone()
        }),
        Some(ErrorCode::InvalidRequest)
    );

    for principal in [None, Some(vec![0].into()), Some(vec![0, 9, 1].into())] {
        let request = EnvelopeRequest {
            request_principal: principal,
            ..sealed.clone()
        };
        assert_eq!(
            error(request),
            Some(ErrorCode::PrincipalDeserializationFailure)
        );
    }
}

#[tokio::test]
async fn a_broker_retries_registration_then_reports_its_metadata_offset() {
    let metadata = Arc::new(MetadataCache::new());
    let log = Arc::new(Mutex::new(Vec::new()));
    let registrations = Arc::new(AtomicUsize::new(0));

    let write = {
        let metadata = Arc::clone(&metadata);
        let offset = Arc::new(Mutex::new(0_i64));
        move |record: MetadataRecord| {
            let mut offset = offset.lock();
            *offset += 1;
            let mut delta = MetadataDelta::new(metadata.image());
            delta.replay(&record).expect("a valid record");
            metadata.publish(
                &delta,
                &Arc::new(delta.apply(Provenance {
                    offset: *offset,
                    epoch: 1,
                    timestamp_ms: 0,
                })),
            );
        }
    };

    let mock = {
        let write = write.clone();
        let log = Arc::clone(&log);
        Mock::start(2, move |asked: &mut MockRequest| {
            asked.on(|request: BrokerRegistrationRequest| {
                if registrations.fetch_add(1, Ordering::SeqCst) == 0 {
                    return BrokerRegistrationResponse {
                        error_code: ErrorCode::DuplicateBrokerRegistration.code(),
                        ..Default::default()
                    };
                }

                let record = RegisterBrokerRecord {
                    broker_id: request.broker_id,
                    broker_epoch: 40,
                    fenced: true,
                    ..Default::default()
                };
                write(record.into());
                BrokerRegistrationResponse {
                    broker_epoch: 40,
                    ..Default::default()
                }
            });

            asked.on(|request: BrokerHeartbeatRequest| {
                assert_eq!((request.broker_id, request.broker_epoch), (1, 40));
                log.lock().push(request.want_shut_down);
                let wait_until_unfenced = BrokerRegistrationChangeRecord {
                    broker_id: 1,
                    broker_epoch: 40,
                    fenced: -1,
                    ..Default::default()
                };
                write(wait_until_unfenced.into());
                BrokerHeartbeatResponse {
                    is_fenced: false,
                    should_shut_down: request.want_shut_down,
                    ..Default::default()
                }
            });
        })
    };

    let mock = mock.await;
    let node = node(&mock.leader);
    let options = lifecycle_options();
    let runtimes = ottla_server_common::runtimes::Runtimes::new(None);
    let lifecycle = Lifecycle::start(&node.controller, Arc::clone(&metadata), &runtimes, options);
    lifecycle.wait_until_unfenced().await.expect("registered");
    assert!(metadata.image().cluster.is_active(1));
    assert_eq!(node.controller.broker_epoch(), 40);

    let heartbeats = || log.lock().len();
    let before = heartbeats();

    write(
        RegisterBrokerRecord {
            broker_id: 3,
            in_controlled_shutdown: true,
            ..Default::default()
        }
        .into(),
    );

    while heartbeats() == before {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }

    lifecycle.controlled_shutdown(Duration::from_secs(60)).await;
    assert_eq!(log.lock().last(), Some(&true));
}

fn lifecycle_options() -> LifecycleOptions {
    LifecycleOptions {
        registration: BrokerOptions {
            cluster_id: "cluster".to_owned(),
            listeners: Vec::new(),
            rack: None,
            directories: vec![Uuid::from_u128(1 << 100)],
            previous_broker_epoch: -1,
            intact_logs: None,
            incarnation_id: Uuid::from_u128(1 << 101),
            has_backups: false,
        },
        // Only state changes trigger a heartbeat in these tests.
        heartbeat_interval: Duration::from_secs(3600),
        heartbeat_timeout: Duration::from_secs(5),
        registration_timeout: Duration::from_secs(60),
        waits_for_quorum: false,
        cordoned: Box::new(Vec::new),
    }
}

#[tokio::test]
async fn a_broker_that_waits_for_its_quorum_gives_up_only_when_it_is_refused() {
    let unanswered = ErrorCode::RequestTimedOut;
    let refused = ErrorCode::InconsistentClusterId;
    for (waits_for_quorum, expected) in [(false, unanswered), (true, refused)] {
        let registrations = Arc::new(AtomicUsize::new(0));
        let mock = Mock::start(2, move |asked: &mut MockRequest| {
            asked.on(|_: BrokerRegistrationRequest| {
                let is_first = registrations.fetch_add(1, Ordering::SeqCst) == 0;
                let code = if is_first { unanswered } else { refused };
                BrokerRegistrationResponse {
                    error_code: code.code(),
                    ..Default::default()
                }
            });
        });
        let mock = mock.await;
        let node = node(&mock.leader);
        let options = LifecycleOptions {
            registration_timeout: Duration::ZERO,
            waits_for_quorum,
            ..lifecycle_options()
        };

        let runtimes = ottla_server_common::runtimes::Runtimes::new(None);
        let lifecycle = Lifecycle::start(
            &node.controller,
            Arc::new(MetadataCache::new()),
            &runtimes,
            options,
        );

        assert_eq!(lifecycle.wait_until_unfenced().await, Err(expected));
    }
}

#[tokio::test]
async fn a_silent_connection_is_closed_even_after_its_caller_gave_up() {
    let heartbeats = Arc::new(AtomicUsize::new(0));
    let mock = Mock::start(2, move |asked: &mut MockRequest| {
        let mut is_first = false;
        asked.on(|_: BrokerHeartbeatRequest| {
            is_first = heartbeats.fetch_add(1, Ordering::SeqCst) == 0;
            BrokerHeartbeatResponse::default()
        });
        asked.stalls = is_first;
    });

    let mock = mock.await;

    // The request timeout is much shorter than the connection's response timeout.
    let controller = node(&mock.leader)
        .controller
        .with_timeouts(Duration::from_millis(100), Duration::from_millis(500));
    let answered = async {
        while controller
            .heartbeat(controller.heartbeat_request())
            .await
            .error_code
            != ErrorCode::None.code()
        {}
    };
    tokio::time::timeout(Duration::from_secs(20), answered)
        .await
        .expect("a heartbeat goes over a new connection");
}
