//! Tests of the log lines for controller decisions.

use super::*;
use crate::decision::{Decision, WORDS};
use crate::operation::{EndedBroker, Operation, PeriodicTask};

/// A test cluster that records its decision log lines.
struct LoggedCluster {
    cluster: Cluster,
    texts: Vec<String>,
}

impl LoggedCluster {
    fn new(brokers: &[i32]) -> LoggedCluster {
        LoggedCluster {
            cluster: Cluster::new(brokers),
            texts: Vec::new(),
        }
    }

    /// Runs an operation, and returns its log line (`LEVEL text | cause | partitions`) or "".
    fn decide(&mut self, operation: Operation) -> String {
        let records = self
            .cluster
            .controller
            .execute(&operation, &mut unlimited)
            .records;
        self.commit(&operation, &records)
    }

    fn commit(&mut self, operation: &Operation, records: &[VersionedRecord]) -> String {
        let decision = Decision::of(&self.cluster.controller, operation, records);
        self.cluster.apply(records);
        let Some(Decision {
            text,
            cause,
            partitions,
            is_warning,
        }) = decision
        else {
            return String::new();
        };
        let line = format!(
            "{} {text} | {cause} | {partitions}",
            if is_warning { "WARN" } else { "INFO" }
        );
        self.texts.push(text);
        line
    }

    /// Asserts that `record` is logged as `text`.
    fn expect(&mut self, record: impl Into<MetadataRecord>, text: &str) {
        self.commit(
            &Operation::from(CreateAclsRequest::default()),
            &[VersionedRecord::new(record, 0)],
        );
        assert_eq!(self.texts.last().map(String::as_str), Some(text));
    }

    fn heartbeat(&mut self, broker_id: i32, request: BrokerHeartbeatRequest) -> String {
        let broker_epoch = self.cluster.epoch(broker_id);
        let current_metadata_offset = self.cluster.controller.next_offset();
        self.decide(
            BrokerHeartbeatRequest {
                broker_id,
                broker_epoch,
                current_metadata_offset,
                ..request
            }
            .into(),
        )
    }

    fn kill(&mut self, broker_id: i32) -> String {
        self.decide(
            EndedBroker {
                broker_id,
                broker_epoch: None,
            }
            .into(),
        )
    }

    fn create(&mut self, topic: CreatableTopic) -> String {
        self.decide(
            CreateTopicsRequest {
                topics: vec![topic],
                ..Default::default()
            }
            .into(),
        )
    }

    /// Moves the partition u-0.
    fn reassign(&mut self, replicas: Option<Vec<i32>>) -> String {
        use alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
        let partitions = vec![ReassignablePartition {
            partition_index: 0,
            replicas,
            ..Default::default()
        }];
        let topics = vec![ReassignableTopic {
            name: "u".to_owned(),
            partitions,
            ..Default::default()
        }];
        self.decide(
            AlterPartitionReassignmentsRequest {
                topics,
                ..Default::default()
            }
            .into(),
        )
    }
}

#[track_caller]
fn assert_starts_with(line: String, beginning: &str) {
    assert!(
        line.starts_with(beginning),
        "{line:?} does not begin with {beginning:?}"
    );
}

fn check_broker_failure_logs(log: &mut LoggedCluster) {
    let created = log.create(topic_with_assignment("t", &[(0, &[1, 2]), (1, &[2, 1])]));
    assert_eq!(
        created,
        "INFO created topic t with 2 partitions and replication factor 2 | the request \
         CreateTopics | 2"
    );
    assert_eq!(
        log.kill(1),
        "WARN fenced broker 1; elected a leader for 1 partition (t-0 on broker 2); shrank the ISR \
         of 2 partitions (t-0 to [2], t-1 to [2]) | the broker's process has ended | 2"
    );
    assert_starts_with(
        log.kill(2),
        "WARN fenced broker 2; found no leader for 2 partitions (t-0, t-1)",
    );
    assert_starts_with(
        log.heartbeat(1, Default::default()),
        "INFO unfenced broker 1 | the broker sends heartbeats",
    );
    assert_eq!(log.heartbeat(1, Default::default()), "");

    let unclean = ElectLeadersRequest {
        election_type: 1,
        topic_partitions: None,
        ..Default::default()
    };
    assert_starts_with(
        log.decide(unclean.into()),
        "WARN elected an unclean leader for 2 partitions (t-0 on broker 1, t-1 on broker 1)",
    );
    assert!(
        log.decide(registration(2, 2, -1).into())
            .contains("| the broker has started after an unclean stop |")
    );
}

fn check_broker_lifecycle_logs(log: &mut LoggedCluster) {
    let first = directory(4);
    let second = directory(44);
    let joining = BrokerRegistrationRequest {
        log_dirs: vec![first, second],
        ..registration(4, 1, -1)
    };
    assert_starts_with(
        log.decide(joining.into()),
        "INFO registered broker 4 with epoch ",
    );

    log.heartbeat(4, Default::default());
    log.create(topic_with_assignment("u", &[(0, &[3])]));
    assert_starts_with(
        log.reassign(Some(vec![4])),
        "INFO began to move 1 partition (u-0 to [4]) | the request AlterPartitionReassignments",
    );
    assert_starts_with(
        log.reassign(None),
        "INFO cancelled the move of 1 partition (u-0 to [3])",
    );

    log.reassign(Some(vec![4]));

    let known = log.cluster.partition("u", 0);
    let partitions = vec![alter_partition_request::PartitionData {
        new_isr: vec![3, 4],
        leader_epoch: known.leader_epoch,
        partition_epoch: known.partition_epoch,
        ..Default::default()
    }];

    let topic_id = log
        .cluster
        .controller
        .image()
        .topics
        .topic("u")
        .expect("created")
        .id;

    let topics = vec![alter_partition_request::TopicData {
        topic_id,
        partitions,
        ..Default::default()
    }];
    let caught_up = AlterPartitionRequest {
        broker_id: 3,
        broker_epoch: log.cluster.epoch(3),
        topics,
        ..Default::default()
    };
    assert_starts_with(
        log.decide(caught_up.into()),
        "INFO finished the move of 1 partition (u-0 to [4]); elected a leader for 1 partition",
    );

    let cordon = |directories: Vec<Uuid>| BrokerHeartbeatRequest {
        cordoned_log_dirs: Some(directories),
        ..Default::default()
    };
    assert_starts_with(
        log.heartbeat(4, cordon(vec![second])),
        &format!("INFO cordoned the log directory {second} of broker 4 |"),
    );
    assert_starts_with(
        log.heartbeat(4, cordon(Vec::new())),
        &format!("INFO reopened the log directory {second} of broker 4 |"),
    );

    let failed = BrokerHeartbeatRequest {
        offline_log_dirs: vec![second],
        ..Default::default()
    };
    assert_starts_with(
        log.heartbeat(4, failed),
        &format!(
            "WARN gave up the log directory {second} of broker 4 | the broker reported a failed"
        ),
    );

    let stopping = BrokerHeartbeatRequest {
        want_shut_down: true,
        ..Default::default()
    };
    assert_starts_with(
        log.heartbeat(4, stopping),
        "WARN began the controlled shutdown of broker 4; found no leader for 1 partition (u-0)",
    );
    assert_starts_with(
        log.decide(
            UnregisterBrokerRequest {
                broker_id: 4,
                ..Default::default()
            }
            .into(),
        ),
        "INFO unregistered broker 4",
    );
}

fn check_topic_and_config_logs(log: &mut LoggedCluster) {
    let grown = create_partitions_request::CreatePartitionsTopic {
        name: "t".to_owned(),
        count: 3,
        assignments: None,
        ..Default::default()
    };
    let grown = CreatePartitionsRequest {
        topics: vec![grown],
        ..Default::default()
    };
    assert_starts_with(
        log.decide(grown.into()),
        "INFO grew topic t from 2 to 3 partitions |",
    );

    let set =
        log.decide(alter_configs_request(2, "t", &[("min.insync.replicas", 0, Some("2"))]).into());
    assert_starts_with(
        set,
        "INFO set the config min.insync.replicas of topic t to 2; cleared the eligible leader \
         replicas of topic t |",
    );
    assert_starts_with(
        log.decide(alter_configs_request(2, "t", &[("min.insync.replicas", 1, None)]).into()),
        "INFO removed the config min.insync.replicas of topic t",
    );

    for name in [
        "ssl.key.password",
        "listener.name.ssl.plain.sasl.jaas.config",
        "of.a.plug.in",
    ] {
        let resource_name = "1".to_owned();
        let value = Some("hunter2".to_owned());
        let record = ConfigRecord {
            resource_type: 4,
            resource_name,
            name: name.to_owned(),
            value,
            ..Default::default()
        };
        log.expect(
            record,
            &format!("set the config {name} of broker 1 to [hidden]"),
        );
    }

    let deleted = DeleteTopicsRequest {
        topic_names: vec!["t".to_owned()],
        ..Default::default()
    };
    assert_eq!(
        log.decide(deleted.into()),
        "INFO deleted topic t with 3 partitions | the request DeleteTopics | 3"
    );

    let feature = FeatureLevelRecord {
        name: "share.version".to_owned(),
        feature_level: 0,
        ..Default::default()
    };
    log.expect(feature, "changed the feature share.version from 1 to 0");
    log.expect(
        RegisterControllerRecord {
            controller_id: 100,
            ..Default::default()
        },
        "registered controller 100",
    );

    log.expect(
        UnregisterControllerRecord {
            controller_id: 100,
            ..Default::default()
        },
        "unregistered controller 100",
    );
}

fn check_permission_logs(log: &mut LoggedCluster) {
    let entity = vec![client_quota_record::EntityData {
        entity_type: "user".to_owned(),
        entity_name: None,
        ..Default::default()
    }];
    let quota = ClientQuotaRecord {
        entity,
        key: "producer_byte_rate".to_owned(),
        value: 1024.0,
        ..Default::default()
    };
    log.expect(
        quota.clone(),
        "set the quota producer_byte_rate of user=<default> to 1024",
    );
    log.expect(
        ClientQuotaRecord {
            remove: true,
            ..quota
        },
        "removed the quota producer_byte_rate of user=<default>",
    );

    let id = Uuid::from_u128(777);
    let acl = AccessControlEntryRecord {
        id,
        resource_type: 2,
        resource_name: "t".to_owned(),
        pattern_type: 3,
        principal: "User:alice".to_owned(),
        host: "*".to_owned(),
        operation: 3,
        permission_type: 3,
        ..Default::default()
    };
    log.expect(
        acl,
        "created the ACL ALLOW User:alice from * to READ TOPIC:LITERAL:t",
    );
    log.expect(
        RemoveAccessControlEntryRecord {
            id,
            ..Default::default()
        },
        "deleted the ACL ALLOW User:alice from * to READ TOPIC:LITERAL:t",
    );

    let user = UserScramCredentialRecord {
        name: "alice".to_owned(),
        mechanism: 1,
        iterations: 4096,
        ..Default::default()
    };
    log.expect(user, "set the password of alice for SCRAM-SHA-256");
    let user = RemoveUserScramCredentialRecord {
        name: "alice".to_owned(),
        mechanism: 1,
        ..Default::default()
    };
    log.expect(user, "removed the password of alice for SCRAM-SHA-256");

    let owner = "User:alice".to_owned();
    let requester = "User:alice".to_owned();
    let token = DelegationTokenRecord {
        token_id: "x".to_owned(),
        owner,
        requester,
        ..Default::default()
    };
    log.expect(token.clone(), "issued the delegation token x of User:alice");
    log.expect(
        token,
        "changed the expiry of the delegation token x of User:alice",
    );
    log.expect(
        RemoveDelegationTokenRecord {
            token_id: "x".to_owned(),
            ..Default::default()
        },
        "removed the delegation token x",
    );
}

#[test]
fn every_decision_kind_is_logged_and_documented() {
    let mut log = LoggedCluster::new(&[1, 2, 3]);
    check_broker_failure_logs(&mut log);
    check_broker_lifecycle_logs(&mut log);
    check_topic_and_config_logs(&mut log);
    check_permission_logs(&mut log);
    let manual = include_str!("../../../../../docs/broker/monitoring.md");
    for words in WORDS {
        assert!(
            log.texts
                .iter()
                .flat_map(|text| text.split("; "))
                .any(|clause| clause.starts_with(words)),
            "nothing above {words}"
        );
        assert!(
            manual.contains(&format!("`{words}`")),
            "docs/broker/monitoring.md lacks `{words}`"
        );
    }
}

#[test]
fn a_decision_about_thousands_of_partitions_is_one_short_line() {
    let mut log = LoggedCluster::new(&[1, 2]);
    log.create(topic("a", 5000, 2));
    log.cluster.controller.set_time(9000);
    log.heartbeat(2, Default::default());
    let line = log.decide(PeriodicTask::FenceStaleBroker.into());
    assert!(
        line.ends_with(
            " and 4997 more) | no heartbeat for 9000 ms (broker.session.timeout.ms) | 5000"
        ),
        "{line}"
    );
    assert!(
        line.starts_with("WARN fenced broker 1; elected a leader for ") && line.len() < 400,
        "{line}"
    );
}

#[test]
fn a_long_value_is_truncated_at_a_character_boundary() {
    let mut log = LoggedCluster::new(&[1]);
    log.create(topic("t", 1, 1));
    for value in ["é".repeat(1000), format!("x{}", "é".repeat(1000))] {
        let line = log.decide(
            alter_configs_request(2, "t", &[("cleanup.policy", 0, Some(value.as_str()))]).into(),
        );
        assert!(line.contains("é... |") && line.len() < 400, "{line}");
    }
}
