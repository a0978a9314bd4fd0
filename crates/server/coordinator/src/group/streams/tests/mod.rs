//! Tests of streams groups. Many cases come from Kafka's `GroupMetadataManagerTest`.

mod descriptions;
mod placement;
mod static_members;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::messages::streams_group_heartbeat_request::{
    Endpoint, KeyValue, Subtopology, TaskIds, TaskOffset, TopicInfo, Topology,
};
use ottla_wire::protocol::messages::streams_group_heartbeat_response as heartbeat_response;
use ottla_wire::protocol::messages::{
    OffsetCommitRequest, StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse,
};

use super::tasks::{TaskSets, Tasks};
use super::*;
use crate::group::config::{Bounded, GroupCoordinatorConfig};
use crate::group::modern::topics::TopicsDelta;
use crate::group::records::GroupRecord;
use crate::group::tests::{Harness, image_with_topics};
use crate::group::{Group, GroupShard};

const SOURCE: &str = "in";
pub(super) const CHANGELOG: &str = "app-store-changelog";
pub(super) const TASKS: i32 = 4;
const REBALANCE_TIMEOUT_MS: i32 = 10_000;
pub(super) const SESSION_TIMEOUT_MS: u64 = 45_000;

/// Returns a topology with one stateful subtopology, which reads SOURCE and writes CHANGELOG.
pub(super) fn topology(epoch: i32) -> Topology {
    Topology {
        epoch,
        subtopologies: vec![Subtopology {
            subtopology_id: "0".to_owned(),
            source_topics: vec![SOURCE.to_owned()],
            state_changelog_topics: vec![TopicInfo {
                name: CHANGELOG.to_owned(),
                ..Default::default()
            }],
            ..Default::default()
        }],
        ..Default::default()
    }
}

/// A simulated Kafka Streams client thread.
#[derive(Clone, Debug)]
pub(super) struct Client {
    pub(super) id: String,
    pub(super) process: String,
    pub(super) instance: Option<String>,
    pub(super) zone: Option<&'static str>,
    pub(super) epoch: i32,
    pub(super) owned: Tasks,
}

impl Client {
    pub(super) fn new(id: &str, process: &str) -> Client {
        Client {
            id: id.to_owned(),
            process: process.to_owned(),
            instance: None,
            zone: None,
            epoch: 0,
            owned: Tasks::default(),
        }
    }

    pub(super) fn request(&self) -> StreamsGroupHeartbeatRequest {
        let ids = |tasks: &TaskSets| {
            let id = |(subtopology, partitions): (&String, &BTreeSet<i32>)| TaskIds {
                subtopology_id: subtopology.clone(),
                partitions: partitions.iter().copied().collect(),
                ..Default::default()
            };
            Some(tasks.iter().map(id).collect())
        };

        let is_joining = self.epoch == 0;
        StreamsGroupHeartbeatRequest {
            group_id: "g".to_owned(),
            member_id: self.id.clone(),
            member_epoch: self.epoch,
            instance_id: self.instance.clone(),
            client_tags: self.zone.map(|zone| {
                vec![KeyValue {
                    key: "zone".to_owned(),
                    value: zone.to_owned(),
                    ..Default::default()
                }]
            }),
            endpoint_information_epoch: 0,
            rebalance_timeout_ms: if is_joining { REBALANCE_TIMEOUT_MS } else { -1 },
            topology: is_joining.then(|| topology(1)),
            active_tasks: ids(&self.owned.active),
            standby_tasks: ids(&self.owned.standby),
            warmup_tasks: ids(&self.owned.warmup),
            process_id: is_joining.then(|| self.process.clone()),
            ..Default::default()
        }
    }

    pub(super) fn leaving(&self, member_epoch: i32) -> StreamsGroupHeartbeatRequest {
        StreamsGroupHeartbeatRequest {
            member_epoch,
            topology: None,
            process_id: None,
            ..self.request()
        }
    }

    /// Applies the assignment in a heartbeat response.
    pub(super) fn follow(&mut self, response: &StreamsGroupHeartbeatResponse) {
        if response.error_code != 0 {
            // The member was fenced or is unknown. It releases everything and joins again.
            self.epoch = 0;
            self.owned = Tasks::default();
            return;
        }

        self.epoch = response.member_epoch;
        let sets = |tasks: &Option<Vec<heartbeat_response::TaskIds>>| -> Option<TaskSets> {
            let tasks = tasks.as_ref()?.iter();
            Some(
                tasks
                    .map(|task| {
                        (
                            task.subtopology_id.clone(),
                            task.partitions.iter().copied().collect(),
                        )
                    })
                    .collect(),
            )
        };

        if let (Some(active), Some(standby)) =
            (sets(&response.active_tasks), sets(&response.standby_tasks))
        {
            self.owned = Tasks {
                active,
                standby,
                warmup: TaskSets::new(),
            };
        }
    }
}

pub(super) fn send(
    harness: &mut Harness,
    request: StreamsGroupHeartbeatRequest,
) -> StreamsHeartbeatAnswer {
    let (answer, effects) =
        harness
            .shard
            .streams_group_heartbeat(harness.now, &harness.client(), request);
    harness.apply(effects);
    answer
}

fn heartbeat_once(harness: &mut Harness, client: &mut Client) -> StreamsGroupHeartbeatResponse {
    let answer = send(harness, client.request());
    client.follow(&answer.response);
    answer.response
}

fn run_until_stable(harness: &mut Harness, clients: &mut [Client]) {
    for _ in 0..5 {
        for client in &mut *clients {
            assert_eq!(heartbeat_once(harness, client).error_code, 0);
        }
    }
    assert_eq!(group(&harness.shard).state(), StreamsGroupState::Stable);
}

pub(super) fn set_topics(harness: &mut Harness, topics: &[(&str, i32)]) {
    let version = harness.shard.topics().image().provenance.offset + 1;
    let id = |name: &str| Uuid::from_u128(name.bytes().map(u128::from).sum());
    let with_ids: Vec<(&str, Uuid, i32)> = topics
        .iter()
        .map(|&(name, partitions)| (name, id(name), partitions))
        .collect();
    let image = image_with_topics(version, &with_ids);
    let changed = [SOURCE, CHANGELOG].map(str::to_owned).into();
    harness.shard.on_new_metadata_image(
        Arc::clone(&image),
        &TopicsDelta {
            changed,
            created: true,
        },
    );
}

fn new_harness(initial_delay_ms: i32) -> Harness {
    let config = GroupCoordinatorConfig {
        streams_initial_rebalance_delay_ms: Bounded {
            default: initial_delay_ms,
            min: 0,
            max: i32::MAX,
        },
        streams_assignment_interval_ms: Bounded {
            default: 0,
            min: 0,
            max: 0,
        },
        ..GroupCoordinatorConfig::default()
    };
    let mut harness = Harness::with_config(config);
    set_topics(&mut harness, &[(SOURCE, TASKS), (CHANGELOG, TASKS)]);
    harness
}

pub(super) fn group(shard: &GroupShard) -> &StreamsGroup {
    shard.streams_group("g").expect("a streams group")
}

fn statuses(response: &StreamsGroupHeartbeatResponse) -> Vec<i8> {
    response
        .status
        .iter()
        .flatten()
        .map(|status| status.status_code)
        .collect()
}

fn tasks(partitions: &[i32]) -> TaskSets {
    if partitions.is_empty() {
        TaskSets::new()
    } else {
        BTreeMap::from([("0".to_owned(), partitions.iter().copied().collect())])
    }
}

fn error(response: &StreamsGroupHeartbeatResponse) -> (ErrorCode, &str) {
    (
        ErrorCode::from_code(response.error_code),
        response.error_message.as_deref().unwrap_or(""),
    )
}

#[test]
fn a_new_group_waits_for_its_topics_and_for_its_members() {
    let mut harness = new_harness(3_000);
    set_topics(&mut harness, &[]);
    let mut a = Client::new("a", "p");
    let mut b = Client::new("b", "q");
    let first = send(&mut harness, a.request());
    assert_eq!(statuses(&first.response), [5, 1]);
    assert!(first.topics_to_create.is_empty());
    a.follow(&first.response);
    assert_eq!(
        (a.epoch, group(&harness.shard).state()),
        (1, StreamsGroupState::NotReady)
    );

    set_topics(&mut harness, &[(SOURCE, TASKS)]);
    let second = send(&mut harness, a.request());
    assert_eq!(statuses(&second.response), [5, 3]);
    let [topic] = second.topics_to_create.as_slice() else {
        panic!("a topic to create")
    };
    assert_eq!(
        (
            topic.name.as_str(),
            topic.num_partitions,
            topic.replication_factor
        ),
        (CHANGELOG, TASKS, -1)
    );

    set_topics(&mut harness, &[(SOURCE, TASKS), (CHANGELOG, TASKS)]);
    assert_eq!(statuses(&heartbeat_once(&mut harness, &mut a)), [5]);
    assert_eq!(statuses(&heartbeat_once(&mut harness, &mut b)), [5]);
    assert_eq!(group(&harness.shard).state(), StreamsGroupState::Assigning);
    harness.advance(3_000);
    assert_eq!(
        group(&harness.shard).state(),
        StreamsGroupState::Reconciling
    );
    for client in [&mut a, &mut b] {
        assert_eq!(statuses(&heartbeat_once(&mut harness, client)), [0i8; 0]);
    }
    assert_eq!(
        (a.owned.active.clone(), b.owned.active.clone()),
        (tasks(&[0, 2]), tasks(&[1, 3]))
    );
    assert_eq!(group(&harness.shard).state(), StreamsGroupState::Stable);
}

#[test]
fn new_member_gets_tasks_after_revocation() {
    let mut harness = new_harness(0);
    let mut a = Client::new("a", "p");
    let mut b = Client::new("b", "q");
    heartbeat_once(&mut harness, &mut a);
    assert_eq!(a.owned.active, tasks(&[0, 1, 2, 3]));

    heartbeat_once(&mut harness, &mut b);
    assert!(b.owned.active.is_empty());
    let before = a.epoch;
    let revoking = heartbeat_once(&mut harness, &mut a);
    assert_eq!(
        (revoking.member_epoch, a.owned.active.clone()),
        (before, tasks(&[0, 1]))
    );

    // The coordinator has not yet seen the revocation.
    heartbeat_once(&mut harness, &mut b);
    assert!(b.owned.active.is_empty());
    heartbeat_once(&mut harness, &mut a);
    heartbeat_once(&mut harness, &mut b);
    assert_eq!(
        (b.owned.active.clone(), a.epoch, b.epoch),
        (tasks(&[2, 3]), 3, 3)
    );
    assert_eq!(group(&harness.shard).state(), StreamsGroupState::Stable);

    // Nothing has changed, so the response contains nothing.
    let quiet = heartbeat_once(&mut harness, &mut a);
    assert_eq!((quiet.active_tasks, quiet.status), (None, Some(Vec::new())));
}

#[test]
fn member_that_does_not_revoke_in_time_is_fenced() {
    let mut harness = new_harness(0);
    let mut a = Client::new("a", "p");
    let mut b = Client::new("b", "q");
    heartbeat_once(&mut harness, &mut a);
    heartbeat_once(&mut harness, &mut b);
    send(&mut harness, a.request());
    harness.advance(REBALANCE_TIMEOUT_MS as u64);
    let fenced = heartbeat_once(&mut harness, &mut a);
    assert_eq!(
        error(&fenced),
        (
            ErrorCode::UnknownMemberId,
            "Member a is not a member of group g."
        )
    );
    heartbeat_once(&mut harness, &mut b);
    assert_eq!(b.owned.active, tasks(&[0, 1, 2, 3]));
}

#[test]
fn members_are_removed_on_session_timeout_or_leave() {
    let mut harness = new_harness(0);
    let mut a = Client::new("a", "p");
    let mut b = Client::new("b", "q");
    heartbeat_once(&mut harness, &mut a);
    heartbeat_once(&mut harness, &mut b);
    harness.advance(SESSION_TIMEOUT_MS - 1);
    heartbeat_once(&mut harness, &mut b);
    harness.advance(1);
    assert_eq!(
        group(&harness.shard).members().keys().collect::<Vec<_>>(),
        ["b"]
    );

    let leave = StreamsGroupHeartbeatRequest {
        member_epoch: -1,
        topology: None,
        process_id: None,
        ..b.request()
    };
    let left = send(&mut harness, leave.clone()).response;
    assert_eq!(
        (left.member_id.as_str(), left.member_epoch, left.error_code),
        ("b", -1, 0)
    );
    assert_eq!(group(&harness.shard).state(), StreamsGroupState::Empty);
    assert_eq!(
        error(&send(&mut harness, leave).response).0,
        ErrorCode::UnknownMemberId
    );
}

#[test]
fn a_member_whose_leave_cannot_be_written_still_expires() {
    let mut harness = new_harness(0);
    let mut a = Client::new("a", "p");
    heartbeat_once(&mut harness, &mut a);
    let leave = StreamsGroupHeartbeatRequest {
        member_epoch: -1,
        topology: None,
        process_id: None,
        ..a.request()
    };
    let (_, unwritten) =
        harness
            .shard
            .streams_group_heartbeat(harness.now, &harness.client(), leave);
    assert!(!unwritten.records.is_empty());
    harness.advance(SESSION_TIMEOUT_MS);
    assert_eq!(group(&harness.shard).state(), StreamsGroupState::Empty);
}

#[test]
fn wrong_member_epochs_are_fenced() {
    let mut harness = new_harness(0);
    let mut a = Client::new("a", "p");
    let mut b = Client::new("b", "q");
    heartbeat_once(&mut harness, &mut a);
    let old = a.request();
    let ahead = StreamsGroupHeartbeatRequest {
        member_epoch: a.epoch + 1,
        ..a.request()
    };
    let text = "The streams group member has a greater member epoch (3) than the one known by the \
                group coordinator (2). The member must abandon all its partitions and rejoin.";
    assert_eq!(
        error(&send(&mut harness, ahead).response),
        (ErrorCode::FencedMemberEpoch, text)
    );

    heartbeat_once(&mut harness, &mut b);
    for _ in 0..2 {
        heartbeat_once(&mut harness, &mut a);
    }

    assert_eq!(a.epoch, 3);

    // The member claims tasks of the previous epoch.
    let text = "The streams group member has a smaller member epoch (2) than the one known by the \
                group coordinator (3). The member must abandon all its partitions and rejoin.";
    assert_eq!(
        error(&send(&mut harness, old).response),
        (ErrorCode::FencedMemberEpoch, text)
    );

    // Simulate a lost response: the member sends its old epoch but owns only assigned tasks.
    let lost = StreamsGroupHeartbeatRequest {
        member_epoch: 2,
        ..a.request()
    };
    assert_eq!(error(&send(&mut harness, lost).response).0, ErrorCode::None);
}

#[test]
fn lost_assignment_is_resent() {
    let mut harness = new_harness(0);
    let mut a = Client::new("a", "p");
    let lost = send(&mut harness, a.request()).response;
    a.epoch = lost.member_epoch;
    let told = heartbeat_once(&mut harness, &mut a);
    assert_eq!(
        (told.member_epoch, a.owned.active.clone()),
        (lost.member_epoch, tasks(&[0, 1, 2, 3]))
    );
    assert_eq!(heartbeat_once(&mut harness, &mut a).active_tasks, None);
}

#[test]
fn topology_cannot_be_changed() {
    let mut harness = new_harness(0);
    let mut a = Client::new("a", "p");
    heartbeat_once(&mut harness, &mut a);
    let joining = |epoch| StreamsGroupHeartbeatRequest {
        topology: Some(topology(epoch)),
        ..Client::new("b", "q").request()
    };
    let updated = send(&mut harness, joining(2)).response;
    assert_eq!(
        error(&updated),
        (
            ErrorCode::InvalidRequest,
            "Topology updates are not supported yet."
        )
    );
    let stale = send(&mut harness, joining(0)).response;
    assert_eq!((stale.error_code, statuses(&stale)), (0, vec![0]));
    let detail = "The member's topology epoch 0 is behind the group's topology epoch 1.";
    assert_eq!(stale.status.unwrap_or_default()[0].status_detail, detail);
}

#[test]
fn topic_creation_and_deletion_are_detected() {
    let mut harness = new_harness(0);
    let mut a = Client::new("a", "p");
    heartbeat_once(&mut harness, &mut a);
    assert_eq!(a.owned.active, tasks(&[0, 1, 2, 3]));
    set_topics(&mut harness, &[(CHANGELOG, TASKS)]);
    assert_eq!(statuses(&heartbeat_once(&mut harness, &mut a)), [1]);
    assert_eq!(group(&harness.shard).state(), StreamsGroupState::NotReady);
    assert!(a.owned.active.is_empty());
    set_topics(&mut harness, &[(SOURCE, TASKS + 1), (CHANGELOG, TASKS)]);
    assert_eq!(statuses(&heartbeat_once(&mut harness, &mut a)), [2]);
    set_topics(&mut harness, &[(SOURCE, TASKS), (CHANGELOG, TASKS)]);
    heartbeat_once(&mut harness, &mut a);
    heartbeat_once(&mut harness, &mut a);
    assert_eq!(
        (a.owned.active.clone(), group(&harness.shard).state()),
        (tasks(&[0, 1, 2, 3]), StreamsGroupState::Stable)
    );
}

#[test]
fn standby_replicas_are_given_when_the_group_asks_for_them() {
    let mut harness = new_harness(0);
    let mut a = Client::new("a", "p");
    let mut b = Client::new("b", "q");
    for _ in 0..2 {
        heartbeat_once(&mut harness, &mut a);
        heartbeat_once(&mut harness, &mut b);
    }

    assert!(a.owned.standby.is_empty() && b.owned.standby.is_empty());
    harness.shard.config.streams_num_standby_replicas.default = 1;

    for _ in 0..3 {
        heartbeat_once(&mut harness, &mut a);
        heartbeat_once(&mut harness, &mut b);
    }

    assert_eq!(
        (a.owned.standby.clone(), b.owned.standby.clone()),
        (b.owned.active.clone(), a.owned.active.clone())
    );

    let configs = &group(&harness.shard).last_assignment_configs;
    assert_eq!(
        configs.get("num.standby.replicas").map(String::as_str),
        Some("1")
    );
}

#[test]
fn assignment_interval_is_respected() {
    let mut harness = new_harness(0);
    harness.shard.config.streams_assignment_interval_ms = Bounded {
        default: 1_000,
        min: 0,
        max: 1_000,
    };

    let mut a = Client::new("a", "p");
    let mut b = Client::new("b", "q");
    heartbeat_once(&mut harness, &mut a);
    let delayed = heartbeat_once(&mut harness, &mut b);
    assert_eq!(statuses(&delayed), [5]);
    assert_eq!(
        delayed.status.unwrap_or_default()[0].status_detail,
        "Assignment delayed due to the configured assignment interval."
    );

    harness.advance(1_000);
    assert_eq!(statuses(&heartbeat_once(&mut harness, &mut b)), [0i8; 0]);
    assert_eq!(
        group(&harness.shard).assignment_epoch,
        group(&harness.shard).group_epoch
    );

    // A backward clock jump must not delay the assignment.
    harness.now.wall_ms -= 3_600_000;
    assert_eq!(
        statuses(&heartbeat_once(&mut harness, &mut Client::new("c", "r"))),
        [0i8; 0]
    );
    assert_eq!(
        group(&harness.shard).assignment_epoch,
        group(&harness.shard).group_epoch
    );
}

#[test]
fn a_shutdown_reaches_every_member_until_all_are_gone() {
    let mut harness = new_harness(0);
    let mut a = Client::new("a", "p");
    let mut b = Client::new("b", "q");
    heartbeat_once(&mut harness, &mut a);
    heartbeat_once(&mut harness, &mut b);

    let leave = |client: &Client| StreamsGroupHeartbeatRequest {
        member_epoch: -1,
        topology: None,
        process_id: None,
        ..client.request()
    };
    send(
        &mut harness,
        StreamsGroupHeartbeatRequest {
            shutdown_application: true,
            ..leave(&a)
        },
    );

    let told = heartbeat_once(&mut harness, &mut b);
    assert_eq!(statuses(&told), [4]);
    let detail = "Streams group member a encountered a fatal error and requested a shutdown for \
                  the entire application.";
    assert_eq!(told.status.unwrap_or_default()[0].status_detail, detail);

    send(&mut harness, leave(&b));
    assert_eq!(
        statuses(&heartbeat_once(&mut harness, &mut Client::new("c", "p"))),
        [0i8; 0]
    );
}

#[test]
fn response_lists_partitions_by_endpoint() {
    let mut harness = new_harness(0);
    let mut a = Client::new("a", "p");
    let mut b = Client::new("b", "q");
    heartbeat_once(&mut harness, &mut b);

    let endpoint = Some(Endpoint {
        host: "host".to_owned(),
        port: 7,
        ..Default::default()
    });
    let joined = send(
        &mut harness,
        StreamsGroupHeartbeatRequest {
            user_endpoint: endpoint,
            ..a.request()
        },
    )
    .response;
    a.follow(&joined);
    heartbeat_once(&mut harness, &mut b);

    heartbeat_once(&mut harness, &mut b);
    let given = heartbeat_once(&mut harness, &mut a);
    assert_eq!(given.endpoint_information_epoch, 2);
    let told = send(&mut harness, b.request())
        .response
        .partitions_by_user_endpoint
        .unwrap_or_default();
    let [by_endpoint] = told.as_slice() else {
        panic!("one endpoint: {told:?}")
    };

    assert_eq!(
        (
            by_endpoint.user_endpoint.host.as_str(),
            by_endpoint.user_endpoint.port
        ),
        ("host", 7)
    );

    let [topic] = by_endpoint.active_partitions.as_slice() else {
        panic!("one topic")
    };
    assert_eq!(
        (topic.topic.as_str(), topic.partitions.clone()),
        (
            SOURCE,
            a.owned.active["0"].iter().copied().collect::<Vec<_>>()
        )
    );

    let known = StreamsGroupHeartbeatRequest {
        endpoint_information_epoch: 2,
        ..b.request()
    };
    assert_eq!(
        send(&mut harness, known)
            .response
            .partitions_by_user_endpoint,
        None
    );
}

#[test]
fn tasks_that_do_not_exist_cannot_be_owned() {
    let mut harness = new_harness(0);
    let mut a = Client::new("a", "p");
    heartbeat_once(&mut harness, &mut a);
    a.owned.active = tasks(&[4]);
    let text = "Task 4 for subtopology 0 is invalid. Number of tasks for this subtopology: 4";
    assert_eq!(
        error(&send(&mut harness, a.request()).response),
        (ErrorCode::InvalidRequest, text)
    );
    a.owned.active = BTreeMap::from([("1".to_owned(), BTreeSet::from([0]))]);
    assert_eq!(
        error(&send(&mut harness, a.request()).response),
        (
            ErrorCode::InvalidRequest,
            "Subtopology 1 does not exist in the topology."
        )
    );
}

#[test]
fn a_full_group_takes_no_new_member() {
    let mut harness = new_harness(0);
    harness.shard.config.streams_max_size = 1;
    let mut a = Client::new("a", "p");
    let mut b = Client::new("b", "q");
    heartbeat_once(&mut harness, &mut a);
    let text = "The streams group has reached its maximum capacity of 1 members.";
    assert_eq!(
        error(&heartbeat_once(&mut harness, &mut b)),
        (ErrorCode::GroupMaxSizeReached, text)
    );
    assert_eq!(
        heartbeat_once(&mut harness, &mut Client::new("a", "p")).error_code,
        0,
        "a member may join again"
    );
}

#[test]
fn invalid_heartbeats_are_rejected() {
    let joining = || Client::new("a", "p").request();
    let living = || {
        Client {
            epoch: 3,
            ..Client::new("a", "p")
        }
        .request()
    };

    let text =
        |request: StreamsGroupHeartbeatRequest| match validate_streams_group_heartbeat(&request) {
            Ok(()) => String::new(),
            Err(error) => format!(
                "{}: {}",
                error.code.name(),
                error.message.unwrap_or_default()
            ),
        };
    assert_eq!(text(joining()), "");
    assert_eq!(text(living()), "");

    type Change = fn(&mut StreamsGroupHeartbeatRequest);

    let refused: &[(bool, Change, &str)] = &[
        (
            true,
            |request| request.instance_id = Some(String::new()),
            "InstanceId can't be empty.",
        ),
        (
            true,
            |request| {
                request.topology.iter_mut().for_each(|topology| {
                    topology.subtopologies[0].source_topic_regex = vec!["a.*".to_owned()]
                })
            },
            "Regular expressions for source topics are not supported yet.",
        ),
        (
            true,
            |request| request.member_id = " ".to_owned(),
            "MemberId can't be empty.",
        ),
        (
            true,
            |request| request.group_id.clear(),
            "GroupId can't be empty.",
        ),
        (
            true,
            |request| request.rack_id = Some(String::new()),
            "RackId can't be empty.",
        ),
        (
            true,
            |request| request.rebalance_timeout_ms = -1,
            "RebalanceTimeoutMs must be provided in first request.",
        ),
        (
            true,
            |request| request.active_tasks = Some(vec![TaskIds::default()]),
            "ActiveTasks must be empty when (re-)joining.",
        ),
        (
            true,
            |request| request.standby_tasks = None,
            "StandbyTasks must be empty when (re-)joining.",
        ),
        (
            true,
            |request| request.warmup_tasks = None,
            "WarmupTasks must be empty when (re-)joining.",
        ),
        (
            true,
            |request| request.topology = None,
            "Topology must be non-null when (re-)joining.",
        ),
        (
            false,
            |request| request.member_epoch = -2,
            "InstanceId can't be null.",
        ),
        (
            false,
            |request| request.member_epoch = -3,
            "MemberEpoch is -3, but must be greater than or equal to -2.",
        ),
        (
            false,
            |request| request.active_tasks = None,
            "If one task-type is non-null, all must be non-null.",
        ),
        (
            false,
            |request| request.topology = Some(Topology::default()),
            "Topology can only be provided when (re-)joining.",
        ),
    ];

    for (is_joining, change, expected) in refused {
        let mut request = if *is_joining { joining() } else { living() };
        change(&mut request);
        assert_eq!(text(request), format!("INVALID_REQUEST: {expected}"));
    }

    let mut counted = joining();
    counted
        .topology
        .iter_mut()
        .for_each(|topology| topology.subtopologies[0].state_changelog_topics[0].partitions = 2);

    let expected = "Changelog topic app-store-changelog must have an undefined partition count, \
                    but it is set to 2.";
    assert_eq!(
        text(counted),
        format!("STREAMS_INVALID_TOPOLOGY: {expected}")
    );
}

#[test]
fn only_empty_groups_change_their_type() {
    let mut harness = new_harness(0);
    let mut a = Client::new("a", "p");
    assert_eq!(
        error(
            &send(
                &mut harness,
                StreamsGroupHeartbeatRequest {
                    member_epoch: 1,
                    topology: None,
                    ..a.request()
                }
            )
            .response
        )
        .1,
        "Streams group g not found."
    );

    // The offsets of a simple consumer create an empty classic group.
    commit(&mut harness, "", -1, 0).expect("nobody is there");
    assert!(matches!(harness.shard.group("g"), Some(Group::Classic(_))));
    heartbeat_once(&mut harness, &mut a);
    assert!(matches!(harness.shard.group("g"), Some(Group::Streams(_))));
    assert_eq!(
        harness
            .shard
            .offsets()
            .get("g", SOURCE, 0)
            .map(|offset| offset.committed_offset),
        Some(5)
    );

    let mut harness = new_harness(0);
    let waiter = harness.send_join(harness.join_request(""));
    let _ = harness.answers.remove(&waiter);
    harness.send_join(ottla_wire::protocol::messages::JoinGroupRequest {
        group_instance_id: Some("i".to_owned()),
        ..harness.join_request("")
    });

    let refused = heartbeat_once(&mut harness, &mut Client::new("a", "p"));
    assert_eq!(
        error(&refused),
        (
            ErrorCode::GroupIdNotFound,
            "Group g is not a streams group."
        )
    );
}

fn commit(
    harness: &mut Harness,
    member_id: &str,
    epoch: i32,
    partition: i32,
) -> Result<(), ErrorCode> {
    let request: OffsetCommitRequest =
        harness.commit_request(member_id, epoch, SOURCE, partition, 5);
    harness.commit(&request).map(|_| ())
}

#[test]
fn commits_are_validated_by_task_assignment_epoch() {
    let mut harness = new_harness(0);
    let mut a = Client::new("a", "p");
    let mut b = Client::new("b", "q");
    heartbeat_once(&mut harness, &mut a);
    heartbeat_once(&mut harness, &mut b);

    for _ in 0..2 {
        heartbeat_once(&mut harness, &mut a);
        heartbeat_once(&mut harness, &mut b);
    }

    assert_eq!((a.epoch, b.epoch), (3, 3));

    // Member a has had task 0 since epoch 2, and member b task 2 since epoch 3.
    assert_eq!(commit(&mut harness, "a", 3, 0), Ok(()));
    assert_eq!(commit(&mut harness, "a", 2, 0), Ok(()));
    assert_eq!(
        commit(&mut harness, "a", 1, 0),
        Err(ErrorCode::StaleMemberEpoch)
    );
    assert_eq!(
        commit(&mut harness, "a", 4, 0),
        Err(ErrorCode::StaleMemberEpoch)
    );
    assert_eq!(
        commit(&mut harness, "a", 2, 2),
        Err(ErrorCode::StaleMemberEpoch)
    );
    assert_eq!(
        commit(&mut harness, "b", 2, 2),
        Err(ErrorCode::StaleMemberEpoch)
    );
    assert_eq!(
        commit(&mut harness, "c", 3, 0),
        Err(ErrorCode::UnknownMemberId)
    );

    harness.api_version = 8;
    assert_eq!(
        commit(&mut harness, "a", 3, 0),
        Err(ErrorCode::UnsupportedVersion)
    );

    let group = group(&harness.shard);
    assert_eq!(group.validate_offset_fetch(None, -1), Ok(()));
    assert_eq!(group.validate_offset_fetch(Some("a"), 3), Ok(()));
    assert_eq!(
        group.validate_offset_fetch(Some("a"), 2),
        Err(ErrorCode::StaleMemberEpoch)
    );
    assert_eq!(
        group.validate_offset_fetch(Some("c"), 3),
        Err(ErrorCode::UnknownMemberId)
    );
    assert!(group.is_subscribed_to(SOURCE) && !group.is_subscribed_to(CHANGELOG));
}

#[test]
fn group_can_be_described_and_deleted_when_empty() {
    let mut harness = new_harness(0);
    let mut a = Client::new("a", "p");
    let tags = Some(vec![KeyValue {
        key: "zone".to_owned(),
        value: "z".to_owned(),
        ..Default::default()
    }]);

    let joined = send(
        &mut harness,
        StreamsGroupHeartbeatRequest {
            client_tags: tags,
            ..a.request()
        },
    )
    .response;
    a.follow(&joined);

    // As in Kafka, a new group is not configured before its next heartbeat.
    heartbeat_once(&mut harness, &mut a);
    commit(&mut harness, "a", a.epoch, 0).expect("a member");
    let described = harness.shard.describe_streams_group("g");
    assert_eq!(
        (
            described.group_state.as_str(),
            described.group_epoch,
            described.assignment_epoch
        ),
        ("Stable", 2, 2)
    );

    let topology = described.topology.expect("a topology");
    let subtopology = &topology.subtopologies.expect("configured")[0];
    assert_eq!(
        (
            subtopology.source_topics.clone(),
            subtopology.state_changelog_topics[0].partitions
        ),
        (vec![SOURCE.to_owned()], TASKS)
    );

    let member = &described.members[0];
    assert_eq!(
        (
            member.member_id.as_str(),
            member.process_id.as_str(),
            member.client_tags[0].key.as_str()
        ),
        ("a", "p", "zone")
    );
    assert_eq!(
        (
            member.assignment.active_tasks[0].partitions.as_slice(),
            &member.assignment
        ),
        ([0, 1, 2, 3].as_slice(), &member.target_assignment)
    );

    let unknown = harness.shard.describe_streams_group("x");
    assert_eq!(
        (unknown.error_code, unknown.error_message.as_deref()),
        (
            ErrorCode::GroupIdNotFound.code(),
            Some("Group x not found.")
        )
    );

    let listed = harness.shard.list_groups(&[], &["streams".to_owned()]);
    let shown: Vec<_> = listed
        .iter()
        .map(|group| {
            (
                group.group_type.as_str(),
                group.protocol_type.as_str(),
                group.group_state.as_str(),
            )
        })
        .collect();
    assert_eq!(shown, [("streams", "streams", "Stable")]);

    let delete = |harness: &mut Harness| {
        let (results, effects) = harness.shard.delete_groups(&["g".to_owned()]);
        harness.apply(effects);
        ErrorCode::from_code(results[0].error_code)
    };
    assert_eq!(delete(&mut harness), ErrorCode::NonEmptyGroup);

    send(
        &mut harness,
        StreamsGroupHeartbeatRequest {
            member_epoch: -1,
            topology: None,
            process_id: None,
            ..a.request()
        },
    );
    assert_eq!(delete(&mut harness), ErrorCode::None);
    assert!(harness.shard.group("g").is_none() && !harness.shard.offsets().has_any("g"));
    assert!(harness.restarted().shard.group("g").is_none());
}

#[test]
fn replay_restores_the_group() {
    let mut harness = new_harness(0);
    let mut a = Client::new("a", "p");
    let mut b = Client::new("b", "q");
    heartbeat_once(&mut harness, &mut a);
    heartbeat_once(&mut harness, &mut b);
    heartbeat_once(&mut harness, &mut a);

    let types: Vec<i16> = harness
        .log
        .iter()
        .map(|(key, _)| i16::from_be_bytes([key[0], key[1]]))
        .collect();

    // Member a's join writes these records: member, topology, group, target, target epoch, current
    // assignment. Then come the records for b's join and for a's task revocation.
    assert_eq!(types, [19, 23, 17, 21, 20, 22, 19, 17, 21, 21, 20, 22, 22]);
    let again = harness.restarted();
    assert_eq!(
        without_soft_state(group(&again.shard)),
        without_soft_state(group(&harness.shard))
    );

    // A compacted log may have records in any order, and tombstones for unknown keys.
    let mut shard = GroupShard::new(
        GroupCoordinatorConfig::default(),
        Arc::default(),
        ottla_wire::common::random::Random::new(1),
    );
    let mut latest = BTreeMap::new();
    for (key, value) in &harness.log {
        latest.insert(key.clone(), value.clone());
    }

    for (key, value) in latest.into_iter().rev() {
        let record = GroupRecord::decode(key, value)
            .expect("readable")
            .expect("known");
        shard.replay_record(0, None, record);
    }

    assert_eq!(
        without_soft_state(group(&shard)),
        without_soft_state(group(&harness.shard))
    );

    for record in records::remove_group(&StreamsGroup::new("nowhere"))
        .into_iter()
        .chain(records::remove_member("g", "nobody"))
    {
        shard.replay_record(0, None, record);
    }

    assert_eq!(
        without_soft_state(group(&shard)),
        without_soft_state(group(&harness.shard))
    );
}

/// Returns a copy of the group with only its persisted state.
pub(super) fn without_soft_state(group: &StreamsGroup) -> StreamsGroup {
    let mut group = group.clone();
    group.configured = None;
    group.task_offsets.clear();
    group.description = Default::default();
    group.request_metadata_refresh();
    group.shutdown_requested_by = None;
    group.endpoint_information_epoch = 0;
    group
}

#[test]
fn the_retention_of_old_offsets_begins_when_the_last_member_leaves() {
    for leaves in [true, false] {
        let mut harness = new_harness(0);
        let mut clients = [Client::new("a", "p")];
        run_until_stable(&mut harness, &mut clients);
        commit(&mut harness, "a", clients[0].epoch, 0).expect("a member");
        harness.now.wall_ms += 30 * 24 * 3_600_000;
        if leaves {
            assert_eq!(
                send(&mut harness, clients[0].leaving(-1))
                    .response
                    .error_code,
                0
            );
        }

        harness.assert_offsets_last_a_week();
    }
}
