//! A seeded simulation that runs random valid and invalid operations with broker restarts and
//! controller failovers. It checks [`super::invariants`] after each, and prints the seed on
//! failure.

use ottla_wire::common::histories;

use super::invariants::{self, ExecutedOperation};
use super::*;
use crate::operation::{AlterClientQuotasOperation, EndedBroker, Operation, PeriodicTask};

const SIMULATION_RUNS: u64 = 100;
const STEPS_PER_RUN: usize = 80;

/// Two of these names collide.
const TOPICS: [&str; 5] = ["a", "b", "c.d", "c_d", "e"];
const BROKERS: [i32; 4] = [1, 2, 3, 4];
const CONFIGS: [(&str, &str); 4] = [
    ("retention.ms", "5"),
    ("min.insync.replicas", "2"),
    ("cleanup.policy", "compact"),
    ("unclean.leader.election.enable", "true"),
];

struct Sim {
    random: Random,
    cluster: Cluster,
    log: Vec<(i64, Vec<MetadataRecord>)>,
    now_ms: u64,
    /// Each broker's current incarnation number.
    incarnations: BTreeMap<i32, u64>,
}

impl Sim {
    fn new(seed: u64) -> Sim {
        let cluster = Cluster::new(&[]);

        // The records of the activation are already replayed.
        let image = cluster.controller.image();
        let records = ottla_log::metadata::snapshot::records(image)
            .into_iter()
            .map(|record| record.record)
            .collect();
        let incarnations = BROKERS.iter().map(|&id| (id, 1)).collect();
        let mut sim = Sim {
            random: Random::new(seed),
            cluster,
            log: vec![(0, records)],
            now_ms: 0,
            incarnations,
        };

        for id in BROKERS {
            let request = registration(id, 1, -1);
            sim.perform(request.into());
            let heartbeat = sim.heartbeat(id);
            sim.perform(heartbeat.into());
        }

        sim
    }

    /// Executes `operation`, appends its records, and checks all invariants.
    fn perform(&mut self, operation: Operation) {
        let before = Arc::clone(self.cluster.controller.image());
        let limit = if self.random.one_in(4) {
            self.random.below(6) as usize
        } else {
            usize::MAX
        };
        let mut charged = 0;
        let mut is_over_quota = false;

        let mut quota = |partitions: usize| {
            let allowed = charged + partitions <= limit;
            if allowed {
                charged += partitions;
            }
            is_over_quota |= !allowed;
            allowed
        };

        let ControllerResult { records, response } =
            self.cluster.controller.execute(&operation, &mut quota);
        assert!(
            Arc::ptr_eq(&before, self.cluster.controller.image()),
            "{operation:?} changed the image before its records did"
        );

        self.append(&records);
        let after = Arc::clone(self.cluster.controller.image());
        let step = ExecutedOperation {
            operation,
            response,
            records,
            charged,
            before,
            after,
        };
        step.check();
        if step.is_idempotent() && !is_over_quota && self.random.one_in(2) {
            self.repeat(&step);
        }

        if self.random.one_in(8) {
            invariants::the_image_is_replay_of_the_log(&self.log, &step.after);
            invariants::a_snapshot_holds_the_whole_image(&step.after);
        }
    }

    /// Retries the operation, as a client would, and checks that nothing changes.
    fn repeat(&mut self, step: &ExecutedOperation) {
        let records = self
            .cluster
            .controller
            .execute(&step.operation, &mut unlimited)
            .records;
        self.append(&records);
        let again = self.cluster.controller.image();
        assert!(
            again.same_state(&step.after),
            "{:?} changed more when it was repeated: {records:?}",
            step.operation
        );
    }

    fn append(&mut self, records: &[VersionedRecord]) {
        let base_offset = self.cluster.controller.next_offset();
        self.cluster.apply(records);
        self.log.push((
            base_offset,
            records.iter().map(|record| record.record.clone()).collect(),
        ));
    }

    /// Fails over to a new controller, which rebuilds its state from the snapshot and the log.
    fn fail_over(&mut self) {
        let image = Arc::clone(self.cluster.controller.image());
        let next_offset = self.cluster.controller.next_offset();
        self.cluster.controller = controller(self.random.next_u64());
        self.cluster.controller.set_time(self.now_ms);
        self.cluster.controller.load_snapshot(image, next_offset);
        assert_eq!(self.cluster.controller.activation_records(&[]), []);
    }

    fn step(&mut self) {
        self.now_ms += self.random.below(2_000);
        self.cluster.controller.set_time(self.now_ms);
        if self.random.one_in(40) {
            self.fail_over();
        }
        let operation = self.operation();
        self.perform(operation);
    }

    fn pick<T: Copy>(&mut self, items: &[T]) -> T {
        items[self.random.below(items.len() as u64) as usize]
    }

    fn brokers(&mut self) -> Vec<i32> {
        let mut ids = BROKERS.to_vec();
        self.random.shuffle(&mut ids);
        ids.truncate(1 + self.random.below(3) as usize);
        ids
    }

    fn operation(&mut self) -> Operation {
        match self.random.below(28) {
            0..=3 => self.create_topics().into(),
            4 => self.delete_topics().into(),
            5 => self.create_partitions().into(),
            6 | 7 => self.incremental_alter_configs().into(),
            8 => self.alter_configs().into(),
            9 => self.alter_client_quotas().into(),
            10 => self.alter_user_scram_credentials().into(),
            11 | 12 => self.alter_partition_reassignments().into(),
            13 => self.elect_leaders().into(),
            14 => self.update_features().into(),
            15 => self.assign_replicas_to_directories().into(),
            16 => self.restart_broker().into(),
            17 if self.random.one_in(3) => UnregisterBrokerRequest {
                broker_id: self.pick(&BROKERS),
                ..Default::default()
            }
            .into(),
            18 => self
                .pick(&[
                    PeriodicTask::FenceStaleBroker,
                    PeriodicTask::BalanceLeaders,
                    PeriodicTask::ElectUncleanLeaders,
                ])
                .into(),
            19 => {
                let broker_id = self.pick(&BROKERS);
                let broker_epoch = self.broker_epoch(broker_id);
                AllocateProducerIdsRequest {
                    broker_id,
                    broker_epoch,
                    ..Default::default()
                }
                .into()
            }
            20..=22 => self.alter_partition().into(),
            23 if self.random.one_in(4) => {
                let broker_id = self.pick(&BROKERS);
                let broker_epoch = self
                    .random
                    .one_in(2)
                    .then_some(self.broker_epoch(broker_id));
                EndedBroker {
                    broker_id,
                    broker_epoch,
                }
                .into()
            }
            _ => {
                let id = self.pick(&BROKERS);
                let heartbeat = self.heartbeat(id);
                let want_shut_down = self.random.one_in(6);
                let want_fence = self.random.one_in(10);
                let offline_log_dirs = if self.random.one_in(20) {
                    vec![directory(id)]
                } else {
                    Vec::new()
                };
                BrokerHeartbeatRequest {
                    want_shut_down,
                    want_fence,
                    offline_log_dirs,
                    ..heartbeat
                }
                .into()
            }
        }
    }

    fn broker_epoch(&self, id: i32) -> i64 {
        self.cluster
            .controller
            .image()
            .cluster
            .broker(id)
            .map_or(-1, |broker| broker.epoch)
    }

    fn heartbeat(&self, id: i32) -> BrokerHeartbeatRequest {
        BrokerHeartbeatRequest {
            broker_id: id,
            broker_epoch: self.broker_epoch(id),
            current_metadata_offset: self.cluster.controller.next_offset() - 1,
            ..Default::default()
        }
    }

    /// Stops a broker, cleanly or not, and returns its next registration request.
    fn restart_broker(&mut self) -> BrokerRegistrationRequest {
        let id = self.pick(&BROKERS);
        if self.random.one_in(2) {
            self.cluster.controller.expire_session(id);
        }
        let incarnation = self.incarnations.entry(id).or_default();
        *incarnation += 1;
        let incarnation = *incarnation;
        let previous_epoch = if self.random.one_in(2) {
            self.broker_epoch(id)
        } else {
            -1
        };
        registration(id, incarnation, previous_epoch)
    }

    fn create_topics(&mut self) -> CreateTopicsRequest {
        let topics = (0..1 + self.random.below(3)).map(|_| {
            let name = self.pick(&TOPICS);
            let mut topic = match self.random.one_in(2) {
                true => topic(
                    name,
                    self.random.below(5) as i32 - 1,
                    self.random.below(4) as i16,
                ),
                false => {
                    let replicas: Vec<Vec<i32>> = (0..1 + self.random.below(2))
                        .map(|_| self.brokers())
                        .collect();
                    let assignments: Vec<(i32, &[i32])> =
                        (0..).zip(replicas.iter().map(Vec::as_slice)).collect();
                    topic_with_assignment(name, &assignments)
                }
            };

            if self.random.one_in(3) {
                let (name, value) = self.pick(&CONFIGS);
                topic.configs.push(CreatableTopicConfig {
                    name: name.to_owned(),
                    value: Some(value.to_owned()),
                    ..Default::default()
                });
            }

            topic
        });

        let topics = topics.collect();
        CreateTopicsRequest {
            topics,
            validate_only: self.random.one_in(10),
            ..Default::default()
        }
    }

    fn delete_topics(&mut self) -> DeleteTopicsRequest {
        let name = self.pick(&TOPICS);
        match self
            .cluster
            .controller
            .image()
            .topics
            .topic(name)
            .map(|topic| topic.id)
        {
            Some(topic_id) if self.random.one_in(2) => {
                let topic = delete_topics_request::DeleteTopicState {
                    name: None,
                    topic_id,
                    ..Default::default()
                };
                DeleteTopicsRequest {
                    topics: vec![topic],
                    ..Default::default()
                }
            }
            _ => {
                let topic_names = vec![name.to_owned(), self.pick(&TOPICS).to_owned()];
                DeleteTopicsRequest {
                    topic_names,
                    ..Default::default()
                }
            }
        }
    }

    fn create_partitions(&mut self) -> CreatePartitionsRequest {
        let topic = create_partitions_request::CreatePartitionsTopic {
            name: self.pick(&TOPICS).to_owned(),
            count: self.random.below(6) as i32,
            assignments: None,
            ..Default::default()
        };
        CreatePartitionsRequest {
            topics: vec![topic],
            validate_only: self.random.one_in(10),
            ..Default::default()
        }
    }

    /// Returns the type and the name of a resource that may not exist.
    fn config_resource(&mut self) -> (i8, String) {
        match self.random.below(4) {
            0 => (4, String::new()),
            1 => (4, self.pick(&[1, 9]).to_string()),
            _ => (2, self.pick(&TOPICS).to_owned()),
        }
    }

    fn incremental_alter_configs(&mut self) -> IncrementalAlterConfigsRequest {
        let (type_, name) = self.config_resource();
        let (config, value) = self.pick(&CONFIGS);
        let operation = self.random.below(4) as i8;
        let request = alter_configs_request(
            type_,
            &name,
            &[(config, operation, (operation != 1).then_some(value))],
        );
        IncrementalAlterConfigsRequest {
            validate_only: self.random.one_in(10),
            ..request
        }
    }

    fn alter_configs(&mut self) -> AlterConfigsRequest {
        use alter_configs_request::{AlterConfigsResource, AlterableConfig};

        let (resource_type, resource_name) = self.config_resource();
        let (name, value) = self.pick(&CONFIGS);
        let config = AlterableConfig {
            name: name.to_owned(),
            value: Some(value.to_owned()),
            ..Default::default()
        };
        let configs = if self.random.one_in(3) {
            Vec::new()
        } else {
            vec![config]
        };
        let resource = AlterConfigsResource {
            resource_type,
            resource_name,
            configs,
            ..Default::default()
        };
        AlterConfigsRequest {
            resources: vec![resource],
            validate_only: self.random.one_in(10),
            ..Default::default()
        }
    }

    fn alter_client_quotas(&mut self) -> AlterClientQuotasOperation {
        use alter_client_quotas_request::{EntityData, EntryData, OpData};

        let (entity_type, key) = self.pick(&[
            ("user", "producer_byte_rate"),
            ("ip", "connection_creation_rate"),
            ("user", "nonsense"),
        ]);
        let entity_name = self
            .pick(&[None, Some("alice"), Some("nowhere")])
            .map(str::to_owned);
        let entity = EntityData {
            entity_type: entity_type.to_owned(),
            entity_name,
            ..Default::default()
        };
        let value = self.random.below(3) as f64;
        let remove = self.random.one_in(3);
        let op = OpData {
            key: key.to_owned(),
            value,
            remove,
            ..Default::default()
        };
        let entry = EntryData {
            entity: vec![entity],
            ops: vec![op],
            ..Default::default()
        };
        let request = AlterClientQuotasRequest {
            entries: vec![entry],
            validate_only: self.random.one_in(10),
            ..Default::default()
        };
        AlterClientQuotasOperation {
            request,
            unresolvable: BTreeSet::from(["nowhere".to_owned()]),
        }
    }

    fn alter_user_scram_credentials(&mut self) -> AlterUserScramCredentialsRequest {
        use alter_user_scram_credentials_request::{
            ScramCredentialDeletion, ScramCredentialUpsertion,
        };

        let name = self.pick(&["alice", "bob"]).to_owned();
        let mechanism = 1 + self.random.below(2) as i8;
        if self.random.one_in(3) {
            let deletion = ScramCredentialDeletion {
                name,
                mechanism,
                ..Default::default()
            };
            return AlterUserScramCredentialsRequest {
                deletions: vec![deletion],
                ..Default::default()
            };
        }

        let iterations = self.pick(&[4096, 1]);
        let salted_password = vec![7; 32].into();
        let upsertion = ScramCredentialUpsertion {
            name,
            mechanism,
            iterations,
            salted_password,
            ..Default::default()
        };

        AlterUserScramCredentialsRequest {
            upsertions: vec![upsertion],
            ..Default::default()
        }
    }

    fn alter_partition_reassignments(&mut self) -> AlterPartitionReassignmentsRequest {
        use alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};

        let replicas = if self.random.one_in(4) {
            None
        } else {
            Some(self.brokers())
        };
        let partition = ReassignablePartition {
            partition_index: self.random.below(3) as i32,
            replicas,
            ..Default::default()
        };
        let topic = ReassignableTopic {
            name: self.pick(&TOPICS).to_owned(),
            partitions: vec![partition],
            ..Default::default()
        };

        let allow_replication_factor_change = !self.random.one_in(4);
        AlterPartitionReassignmentsRequest {
            topics: vec![topic],
            allow_replication_factor_change,
            ..Default::default()
        }
    }

    /// Generates an AlterPartition request with a random ISR, sometimes from a non-leader.
    fn alter_partition(&mut self) -> AlterPartitionRequest {
        use alter_partition_request::{BrokerState, PartitionData, TopicData};

        let name = self.pick(&TOPICS);
        let partition_index = self.random.below(2) as i32;
        let image = Arc::clone(self.cluster.controller.image());
        let topic_id = image
            .topics
            .topic(name)
            .map_or(Uuid::from_u128(5), |topic| topic.id);
        let partition = image.topics.partition(name, partition_index);
        let leader = partition.map_or(-1, |partition| partition.leader);
        let broker_id = if self.random.one_in(10) {
            self.pick(&BROKERS)
        } else {
            leader
        };
        let mut isr = if self.random.one_in(4) {
            self.brokers()
        } else {
            partition.map_or_else(Vec::new, |partition| partition.replicas.clone())
        };
        if self.random.one_in(3) {
            isr.retain(|&id| id == leader);
        }

        let members = isr.into_iter().map(|id| {
            let broker_epoch = if self.random.one_in(10) {
                -1
            } else {
                self.broker_epoch(id)
            };
            BrokerState {
                broker_id: id,
                broker_epoch,
                ..Default::default()
            }
        });

        let partition = PartitionData {
            partition_index,
            new_isr_with_epochs: members.collect(),
            leader_epoch: partition.map_or(0, |partition| partition.leader_epoch),
            partition_epoch: partition.map_or(0, |partition| partition.partition_epoch),
            leader_recovery_state: i8::from(self.random.one_in(20)),
            ..Default::default()
        };

        let topic = TopicData {
            topic_id,
            partitions: vec![partition],
            ..Default::default()
        };
        AlterPartitionRequest {
            broker_id,
            broker_epoch: self.broker_epoch(broker_id),
            topics: vec![topic],
            ..Default::default()
        }
    }

    fn elect_leaders(&mut self) -> ElectLeadersRequest {
        ElectLeadersRequest {
            election_type: self.random.below(3) as i8,
            topic_partitions: None,
            ..Default::default()
        }
    }

    fn update_features(&mut self) -> UpdateFeaturesRequest {
        let (name, range) = self.pick(&features::SUPPORTED);
        let update = update_features_request::FeatureUpdateKey {
            feature: name.to_owned(),
            max_version_level: range.max - self.random.below(3) as i16,
            upgrade_type: 1 + self.random.below(3) as i8,
            ..Default::default()
        };
        UpdateFeaturesRequest {
            feature_updates: vec![update],
            validate_only: self.random.one_in(10),
            ..Default::default()
        }
    }

    fn assign_replicas_to_directories(&mut self) -> AssignReplicasToDirsRequest {
        use assign_replicas_to_dirs_request::{DirectoryData, PartitionData, TopicData};

        let broker_id = self.pick(&BROKERS);
        let name = self.pick(&TOPICS);
        let topic_id = self
            .cluster
            .controller
            .image()
            .topics
            .topic(name)
            .map_or(Uuid::from_u128(5), |topic| topic.id);

        let partition = PartitionData {
            partition_index: self.random.below(3) as i32,
            ..Default::default()
        };
        let topic = TopicData {
            topic_id,
            partitions: vec![partition],
            ..Default::default()
        };
        let id = self.pick(&[directory(broker_id), Uuid::from_u128(1 << 90)]);

        AssignReplicasToDirsRequest {
            broker_id,
            broker_epoch: self.broker_epoch(broker_id),
            directories: vec![DirectoryData {
                id,
                topics: vec![topic],
                ..Default::default()
            }],
            ..Default::default()
        }
    }
}

#[test]
#[ignore = "slow"]
fn every_operation_keeps_the_invariants_in_random_histories() {
    histories::play(
        "controller::tests::sim::every_operation_keeps_the_invariants_in_random_histories",
        SIMULATION_RUNS,
        |seed| {
            let mut sim = Sim::new(seed);
            for _ in 0..STEPS_PER_RUN {
                sim.step();
            }
        },
    );
}
