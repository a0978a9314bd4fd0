//! Tests of balancer steps that were planned on outdated metadata.

use ottla_balance::PartitionName;
use ottla_balance::throttle_markers::{FOLLOWER, LEADER};

use super::*;
use crate::balancer::{BalancerOutcome, BalancerStep, Reassignment, Throttles};

fn single_reassignment(from: &[i32], to: &[i32]) -> Vec<Reassignment> {
    vec![Reassignment {
        name: PartitionName {
            topic: "t".into(),
            partition: 0,
        },
        from: from.to_vec(),
        to: to.to_vec(),
    }]
}

impl Cluster {
    fn with_partition() -> Cluster {
        let mut cluster = Cluster::new(&[1, 2, 3, 4, 5]);
        cluster.create_one(topic_with_assignment("t", &[(0, &[1, 2, 3])]));
        cluster
    }

    fn step(&mut self, cancel: Vec<Reassignment>, begin: Vec<Reassignment>) -> BalancerOutcome {
        self.run(|controller| {
            controller.balance(&BalancerStep::Move {
                cancel,
                begin,
                elect: Vec::new(),
                settings: Box::default(),
            })
        })
    }

    fn store(&mut self, resource: &ConfigResource, name: &str, value: &str) {
        let resource_type = resource.type_.code();
        let resource_name = resource.name.clone();
        let record = ConfigRecord {
            resource_type,
            resource_name,
            name: name.to_owned(),
            value: Some(value.to_owned()),
            ..Default::default()
        };
        self.apply(&[VersionedRecord::new(record, 0)]);
    }

    fn force_isr(&mut self, isr: &[i32]) {
        let topic_id = self
            .controller
            .image()
            .topics
            .topic("t")
            .expect("a topic")
            .id;
        self.apply(&[VersionedRecord::new(
            PartitionChangeRecord {
                topic_id,
                partition_id: 0,
                isr: Some(isr.to_vec()),
                ..Default::default()
            },
            2,
        )]);
    }
}

#[test]
fn an_outdated_or_paused_move_does_not_start() {
    let mut cluster = Cluster::with_partition();
    assert_eq!(
        cluster
            .step(Vec::new(), single_reassignment(&[2, 1, 3], &[2, 1, 4]))
            .outdated
            .len(),
        1
    );
    assert_eq!(
        cluster
            .step(Vec::new(), single_reassignment(&[1, 2, 3], &[1, 2]))
            .refused
            .len(),
        1,
        "the replication factor"
    );
    assert_eq!(
        cluster.step(Vec::new(), single_reassignment(&[1, 2, 3], &[1, 2, 4])),
        BalancerOutcome::default()
    );
    assert_eq!(
        cluster
            .step(Vec::new(), single_reassignment(&[1, 2, 4, 3], &[1, 2, 5]))
            .outdated
            .len(),
        1
    );
    assert_eq!(cluster.partition("t", 0).adding_replicas, [4]);

    let mut cluster = Cluster::with_partition();
    cluster.store(&ConfigResource::broker_default(), "balancer.paused", "true");
    assert_eq!(
        cluster
            .step(Vec::new(), single_reassignment(&[1, 2, 3], &[1, 2, 4]))
            .outdated
            .len(),
        1
    );
    assert!(!cluster.partition("t", 0).is_reassigning());
}

#[test]
fn cancel_ignores_other_reassignments_and_keeps_a_lost_replicas_replacement() {
    let mut cluster = Cluster::with_partition();
    cluster.heartbeat(3, true);
    cluster.step(Vec::new(), single_reassignment(&[1, 2, 3], &[1, 4, 5]));
    cluster.force_isr(&[1, 4]);
    cluster.step(single_reassignment(&[1, 2, 3], &[1, 2, 5]), Vec::new());
    assert!(cluster.partition("t", 0).is_reassigning());
    cluster.step(single_reassignment(&[1, 2, 3], &[1, 4, 5]), Vec::new());
    let partition = cluster.partition("t", 0);
    assert_eq!(
        (
            &partition.replicas,
            &partition.isr,
            partition.is_reassigning()
        ),
        (&vec![1, 2, 4], &vec![1, 4], false)
    );
}

#[test]
fn a_cancellation_never_elects_an_unclean_leader() {
    let mut cluster = Cluster::with_partition();
    cluster.store(
        &ConfigResource::topic("t"),
        "unclean.leader.election.enable",
        "true",
    );
    cluster.step(Vec::new(), single_reassignment(&[1, 2, 3], &[1, 2, 4]));
    cluster.force_isr(&[]);
    let before = cluster.partition("t", 0);
    cluster.step(single_reassignment(&[1, 2, 3], &[1, 2, 4]), Vec::new());
    assert_eq!(cluster.partition("t", 0), before);
}

#[test]
fn operator_throttles_set_after_planning_are_kept() {
    let mut cluster = Cluster::with_partition();
    let topic = ConfigResource::topic("t");
    cluster.store(&topic, FOLLOWER.replicas, "0:9,0000:5,000:2");
    cluster.store(&topic, LEADER.replicas, "*");
    for (id, rate) in [(1, "7"), (2, "7"), (3, "0007")] {
        cluster.store(&ConfigResource::broker(id), LEADER.rate, rate);
    }

    let lists = [FOLLOWER.replicas, LEADER.replicas]
        .map(|list| (("t".to_owned(), list), ["0000:4".to_owned()].into()));
    let rates = [(1, Some("0009")), (2, None), (3, None), (4, Some("0009"))]
        .map(|(id, rate)| ((id, LEADER.rate), rate.map(str::to_owned)));
    let outcome = cluster.run(|controller| {
        controller.balance(&BalancerStep::Throttle(Throttles {
            lists: lists.into(),
            rates: rates.into(),
        }))
    });
    let configs = &cluster.controller.image().configs;
    assert_eq!(
        [FOLLOWER.replicas, LEADER.replicas].map(|list| configs.value(&topic, list)),
        [Some("0:9,000:2,0000:4"), Some("*")]
    );
    assert_eq!(
        [1, 2, 3, 4].map(|id| configs.value(&ConfigResource::broker(id), LEADER.rate)),
        [Some("7"), Some("7"), None, Some("0009")]
    );
    assert_eq!(outcome.unthrottled.into_keys().collect::<Vec<_>>(), ["t"]);
}

#[test]
fn a_cancellation_restores_the_order_and_a_lost_replica_need_not_be_registered() {
    let mut cluster = Cluster::with_partition();
    cluster.run(|controller| {
        controller.unregister_broker(&UnregisterBrokerRequest {
            broker_id: 3,
            ..Default::default()
        })
    });
    assert_eq!(
        cluster.step(Vec::new(), single_reassignment(&[1, 2, 3], &[4, 2, 3])),
        BalancerOutcome::default()
    );

    cluster.step(single_reassignment(&[1, 2, 3], &[4, 2, 3]), Vec::new());
    assert_eq!(cluster.partition("t", 0).replicas, [1, 2, 3]);
    cluster.heartbeat(5, true);
    assert_eq!(
        cluster
            .step(Vec::new(), single_reassignment(&[1, 2, 3], &[1, 2, 5]))
            .outdated
            .len(),
        1,
        "the target is stopping"
    );
}

#[test]
fn a_topic_with_an_invalid_config_is_still_throttled() {
    let mut cluster = Cluster::with_partition();
    let topic = ConfigResource::topic("t");
    cluster.store(&topic, "retention.ms", "soon");
    let lists = [(
        ("t".to_owned(), FOLLOWER.replicas),
        ["0000:4".to_owned()].into(),
    )]
    .into();
    cluster.run(|controller| {
        controller.balance(&BalancerStep::Throttle(Throttles {
            lists,
            ..Throttles::default()
        }))
    });
    assert_eq!(
        cluster
            .controller
            .image()
            .configs
            .value(&topic, FOLLOWER.replicas),
        Some("0000:4")
    );
}
