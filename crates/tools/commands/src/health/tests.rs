use std::collections::BTreeMap;

use ottla_cli::suggestion::complete_advice;
use ottla_log::storage::damage::report::DamageReport;
use ottla_log::storage::quarantine::report::ReportedEntry;
use ottla_operations::health::before_stop::{Decision, decide};
use ottla_operations::health::facts::{
    AddingReplicas, Broker, DataGap, Disk, Fetched, Quorum, Snapshot, Topic, Unreachable, Upload,
};
use ottla_operations::health::report::{Report, Status};
use ottla_operations::health::{can_stop, checks, redundancy};
use ottla_security::tls::CertificateInfo;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::messages::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsTopic,
};
use ottla_wire::protocol::messages::describe_quorum_response::{PartitionData, ReplicaState};
use ottla_wire::protocol::messages::metadata_response::MetadataResponsePartition;
use ottla_wire::protocol::notices::{ABOUT_TO_STOP, EXPECTED_SERVICES};
use ottla_wire::protocol::service_report::{DROPPING, ServiceReport, State};

use super::screen;

const NOW_MS: i64 = 1_800_000_000_000;
const DAY_MS: i64 = 86_400_000;
const GIB: i64 = 1 << 30;

fn disk(total_bytes: i64, usable_bytes: i64) -> Disk {
    Disk {
        path: "/data".to_owned(),
        is_offline: false,
        total_bytes,
        usable_bytes,
        is_cordoned: false,
        topics: Vec::new(),
    }
}

fn with_disks(disks: Fetched<Vec<Disk>>) -> Broker {
    Broker::Running {
        disks,
        certificates: None,
    }
}

fn with_certificate(subject: &str, days: i64) -> Broker {
    let certificate = CertificateInfo {
        store: "peer",
        subject: subject.to_owned(),
        not_after_ms: NOW_MS + days * DAY_MS,
    };
    Broker::Running {
        disks: Ok(vec![disk(100, 50)]),
        certificates: Some(Ok(vec![certificate])),
    }
}

fn unreachable_broker() -> Broker {
    Broker::Unreachable(Unreachable {
        reason: "connection refused".to_owned(),
        ..Default::default()
    })
}

fn voter(
    replica_id: i32,
    log_end_offset: i64,
    fetched_ago_ms: i64,
    caught_up_ago_ms: i64,
) -> ReplicaState {
    let last_fetch_timestamp = NOW_MS - fetched_ago_ms;
    let last_caught_up_timestamp = NOW_MS - caught_up_ago_ms;
    ReplicaState {
        replica_id,
        log_end_offset,
        last_fetch_timestamp,
        last_caught_up_timestamp,
        ..Default::default()
    }
}

/// Returns a quorum whose leader is the first voter.
fn quorum(current_voters: Vec<ReplicaState>) -> Quorum {
    Quorum::from_response(PartitionData {
        leader_id: current_voters[0].replica_id,
        high_watermark: 100,
        current_voters,
        ..Default::default()
    })
}

/// Returns a topic with these replicas and ISRs. The first in an ISR is the leader.
fn topic(name: &str, partitions: &[(&[i32], &[i32])]) -> Topic {
    let mut topic = Topic {
        name: name.to_owned(),
        min_isr: Ok(2),
        partitions: Vec::new(),
    };
    for (partition_index, (replicas, isr)) in (0..).zip(partitions) {
        topic.partitions.push(MetadataResponsePartition {
            partition_index,
            leader_id: isr.first().copied().unwrap_or(-1),
            replica_nodes: replicas.to_vec(),
            isr_nodes: isr.to_vec(),
            ..Default::default()
        });
    }
    topic
}

const ALL_NODES: &[i32] = &[1, 2, 3];

/// Returns a healthy cluster of three combined broker and controller nodes.
fn healthy_snapshot() -> Snapshot {
    Snapshot {
        now_ms: NOW_MS,
        cluster_id: None,
        brokers: BTreeMap::from([1, 2, 3].map(|id| (id, with_disks(Ok(vec![disk(100, 50)]))))),
        racks: BTreeMap::new(),
        unlisted_brokers: None,
        damage: Default::default(),
        quarantine: Default::default(),
        services: Default::default(),
        notices: Default::default(),
        quorum: quorum(vec![
            voter(1, 100, 0, 0),
            voter(2, 100, 400, 400),
            voter(3, 99, 400, 900),
        ]),
        topics: vec![topic("t", &[(ALL_NODES, ALL_NODES)])],
        default_min_isr: 2,
        unlisted_topics: None,
        adding: Ok(AddingReplicas::new()),
        balancer: Default::default(),
        hanging: Vec::new(),
        unlisted_hanging: None,
        incomplete: Vec::new(),
        tiers: Default::default(),
        uploads: Vec::new(),
        unlisted_uploads: None,
    }
}

fn messages(report: &Report) -> Vec<&str> {
    report
        .checks
        .iter()
        .flat_map(|check| &check.findings)
        .map(|finding| finding.message.as_str())
        .collect()
}

fn kinds(report: &Report) -> Vec<&'static str> {
    report
        .checks
        .iter()
        .flat_map(|check| &check.findings)
        .map(|finding| finding.kind)
        .collect()
}

#[test]
fn a_healthy_cluster_has_a_line_for_each_check() {
    assert_eq!(
        screen::lines(&checks::check_cluster(&healthy_snapshot()), Some(80), false),
        [
            "The cluster is healthy.",
            "",
            "nodes            ok       3 brokers running, none fenced",
            "quorum           ok       node 1 leads, 3 voters up to date",
            "partitions       ok       1 partition in sync",
            "disks            ok       3 disks online, the fullest at 50 %",
            "certificates     n/a      not checked, because this listener has no TLS",
            "transactions     ok       none hangs",
            "internal topics  ok       none exists yet",
            "balance          ok       the load is spread evenly enough",
            "redundancy       ok       any one node can fail",
        ]
    );
}

#[test]
fn a_partition_counts_once_under_its_worst_state() {
    let mut facts = healthy_snapshot();
    facts.topics = vec![topic(
        "t",
        &[
            (ALL_NODES, &[]),
            (ALL_NODES, &[1]),
            (ALL_NODES, &[1, 2]),
            (ALL_NODES, ALL_NODES),
            (&[1], &[1]),
        ],
    )];
    assert_eq!(
        messages(&checks::check_cluster(&facts)),
        [
            "1 partition offline: t-0",
            "1 partition below min.insync.replicas: t-1",
            "1 partition under-replicated: t-2",
            "1 topic would be unavailable if one broker failed: t (1 replica)"
        ]
    );
}

#[test]
fn an_offline_partition_asks_for_brokers_only_if_one_is_down() {
    let mut facts = healthy_snapshot();
    facts.topics = vec![topic("t", &[(&[3], &[])])];

    let advice = |facts: &Snapshot| {
        let mut findings = checks::check_cluster(facts)
            .checks
            .into_iter()
            .flat_map(|check| check.findings);
        findings
            .find(|finding| finding.kind == "offline")
            .expect("a finding")
            .advice
    };
    assert!(advice(&facts).contains("unclean election"));

    facts.brokers.insert(3, unreachable_broker());
    assert_eq!(
        advice(&facts),
        "nobody can read or write them; bring back broker 3"
    );

    facts.topics = vec![topic("t", &[(ALL_NODES, &[])])];
    assert!(
        advice(&facts)
            .contains("bring back broker 3. If that is impossible, elect running replicas")
    );
}

#[test]
fn a_replica_that_a_move_adds_is_not_missing() {
    let mut facts = healthy_snapshot();
    facts.topics = vec![topic("t", &[(ALL_NODES, &[1, 2]), (ALL_NODES, &[1, 3])])];
    facts.adding = Ok(AddingReplicas::from([(
        "t".to_owned(),
        BTreeMap::from([(0, vec![3]), (1, vec![3])]),
    )]));
    assert_eq!(
        messages(&checks::check_cluster(&facts)),
        ["1 partition under-replicated: t-1"]
    );
}

#[test]
fn dead_isr_members_do_not_count_without_a_quorum() {
    let mut facts = healthy_snapshot();
    facts
        .brokers
        .extend([(2, unreachable_broker()), (3, unreachable_broker())]);
    facts.quorum = quorum(vec![
        voter(2, -1, 0, 0),
        voter(1, -1, 0, 0),
        voter(3, -1, 0, 0),
    ]);
    facts.topics = vec![topic(
        "t",
        &[(ALL_NODES, ALL_NODES), (ALL_NODES, &[2, 3, 1])],
    )];
    assert_eq!(
        kinds(&checks::check_cluster(&facts)),
        [
            "brokerUnreachable",
            "noQuorumLeader",
            "offline",
            "underMinIsr"
        ]
    );
}

#[test]
fn voter_lag_uses_the_leaders_clock() {
    let mut facts = healthy_snapshot();
    facts.now_ms += DAY_MS;
    facts.quorum = quorum(vec![
        voter(1, 100, 0, 0),
        voter(2, 100, 7_000, 7_000),
        voter(3, 40, 100, 6_000),
    ]);
    assert_eq!(
        messages(&checks::check_cluster(&facts)),
        [
            "1 voter silent: 2 (for 7 s)",
            "1 voter behind: 3 (by 60 records)"
        ]
    );
}

#[test]
fn the_quarantine_is_a_warning_only_if_its_space_is_needed() {
    for (bytes, usable_bytes, status) in [
        (60, 31, Status::Ok),
        (9, 15, Status::Ok),
        (10, 30, Status::Warning),
    ] {
        let mut facts = healthy_snapshot();
        facts
            .brokers
            .insert(2, with_disks(Ok(vec![disk(100, usable_bytes)])));

        facts.quarantine.insert(
            2,
            vec![ReportedEntry {
                path: "/data/t-0.1-stray".to_owned(),
                bytes,
                ..Default::default()
            }],
        );
        assert_eq!(
            checks::check_cluster(&facts)
                .checks
                .iter()
                .find(|check| check.name == "quarantine")
                .map(|check| check.status()),
            Some(status)
        );
    }
}

#[test]
fn filling_disk_is_a_warning_then_a_problem() {
    for (disk, status, expected) in [
        (disk(100 * GIB, 11 * GIB), Status::Ok, None),
        (
            disk(100 * GIB, 10 * GIB),
            Status::Warning,
            Some("diskNearlyFull"),
        ),
        (disk(100 * GIB, GIB - 1), Status::Problem, Some("diskFull")),
        (
            Disk {
                is_offline: true,
                ..disk(-1, -1)
            },
            Status::Problem,
            Some("diskOffline"),
        ),
        (disk(-1, -1), Status::Ok, None),
    ] {
        let mut facts = healthy_snapshot();
        facts.brokers.insert(2, with_disks(Ok(vec![disk])));
        let report = checks::check_cluster(&facts);
        assert_eq!((report.status(), kinds(&report).pop()), (status, expected));
    }
}

#[test]
fn a_log_without_space_for_compaction_is_a_warning() {
    let sent = DamageReport {
        blocked_compactions: vec!["t-0".to_owned()],
        ..Default::default()
    };
    let mut facts = healthy_snapshot();
    facts.damage.insert(
        2,
        DamageReport::from_fields(&sent.to_fields()).expect("a report"),
    );

    let report = checks::check_cluster(&facts);

    assert_eq!(report.status(), Status::Warning);
    assert_eq!(
        messages(&report),
        ["1 replica without space for compaction: t-0 on broker 2"]
    );
}

#[test]
fn a_certificate_that_brokers_share_is_named_once() {
    let mut facts = healthy_snapshot();
    facts.brokers.extend([
        (1, with_certificate("CN=a", 29)),
        (2, with_certificate("CN=a", 29)),
        (3, with_certificate("CN=b", 31)),
    ]);
    let mut report = checks::check_cluster(&facts);
    assert_eq!(
        messages(&report),
        ["1 certificate expiring within 30 days: CN=a of broker 1 (2027-02-13T08:00:00Z)"]
    );
    assert_eq!(
        (report.status(), report.obstacle()),
        (Status::Warning, None)
    );
    report.count_warnings_as_problems();
    assert_eq!(report.status(), Status::Problem);

    facts.brokers.insert(
        3,
        Broker::Unreachable(Unreachable {
            reason: "expired".to_owned(),
            has_expired: true,
            listeners: None,
        }),
    );
    assert!(kinds(&checks::check_cluster(&facts)).contains(&"certificateExpired"));
}

#[test]
fn topics_that_cannot_lose_a_broker_are_named_with_their_fix() {
    let mut facts = healthy_snapshot();
    facts.topics = vec![
        topic("_schemas", &[(&[1, 2], &[1, 2])]),
        topic("single", &[(&[3], &[3])]),
        Topic {
            min_isr: Ok(1),
            ..topic("pair", &[(&[2, 3], &[2, 3])])
        },
        Topic {
            min_isr: Ok(3),
            ..topic("strict", &[(ALL_NODES, ALL_NODES)])
        },
    ];

    let mut report = checks::check_cluster(&facts);
    report.complete_advice(|text| complete_advice(text, ""));

    assert_eq!(
        messages(&report),
        [
            "1 topic would be unavailable if one broker failed: _schemas (2 replicas)",
            "1 topic would be unavailable if one broker failed: single (1 replica)",
            "1 topic would reject writes with acks=all if one broker failed: strict (3 replicas)",
        ]
    );
    assert_eq!(report.checks[6].name, "internal topics");
    assert_eq!(
        report.checks[6].findings[0].commands,
        ["ottla reassign-partitions --topic _schemas --replication-factor 3 --execute"]
    );
    assert_eq!(
        (report.status(), report.is_final()),
        (Status::Warning, false)
    );
}

#[test]
fn redundancy_warns_exactly_if_some_node_of_several_cannot_stop() {
    for (voters, brokers) in [(1, 1), (1, 3), (2, 3), (3, 1), (3, 2), (3, 3), (4, 4)] {
        for (replicas, min_isr) in [(1, 1), (1, 2), (2, 1), (2, 2), (3, 2), (3, 3)] {
            let ids: Vec<i32> = (1..=brokers).take(replicas).collect();
            let facts = Snapshot {
                brokers: (1..=brokers)
                    .map(|id| (id, with_disks(Ok(Vec::new()))))
                    .collect(),
                quorum: quorum((1..=voters).map(|id| voter(id, 100, 0, 0)).collect()),
                topics: vec![Topic {
                    min_isr: Ok(min_isr),
                    ..topic("t", &[(&ids[..], &ids[..])])
                }],
                ..healthy_snapshot()
            };
            let nodes = i32::max(voters, brokers);
            let can_all_stop =
                (1..=nodes).all(|node| can_stop::evaluate(&facts, node).status() == Status::Ok);

            let (_, check) = redundancy::evaluate(&facts);

            let expected = if can_all_stop {
                Status::Ok
            } else {
                Status::Warning
            };
            assert_eq!(
                check.map(|check| check.status()),
                (nodes > 1).then_some(expected),
                "{voters} voters, {brokers} brokers, {replicas} replicas, {min_isr} in sync"
            );
        }
    }
}

#[test]
fn a_dead_machine_is_one_finding_with_advice_that_can_be_followed() {
    let mut facts = healthy_snapshot();
    facts.brokers.insert(3, Broker::Fenced);
    facts.topics = vec![topic("t", &[(ALL_NODES, &[1, 2])])];
    facts.quorum = quorum(vec![
        voter(1, 100, 0, 0),
        voter(2, 100, 0, 0),
        voter(3, 100, 9_000, 9_000),
    ]);

    let report = checks::check_cluster(&facts);
    let lines = screen::lines(&report, None, false);
    assert_eq!(
        lines[2],
        "nodes            problem  broker 3 is down. 1 voter is silent. 1 partition is \
         under-replicated"
    );
    assert!(!lines[3].contains("decommission"), "{lines:#?}");
    assert_eq!(
        lines[4..6],
        [
            "quorum           problem  see nodes",
            "partitions       problem  see nodes"
        ]
    );
    assert_eq!(
        kinds(&report),
        ["brokerFenced", "voterSilent", "underReplicated"]
    );

    facts.brokers.insert(4, with_disks(Ok(Vec::new())));
    assert!(
        checks::check_cluster(&facts).checks[0].findings[0]
            .advice
            .contains("decommission --id 3")
    );

    // Broker 2 runs, so the outage does not explain its lag.
    facts.topics = vec![topic("t", &[(ALL_NODES, &[1])])];
    assert!(!checks::check_cluster(&facts).checks[2].findings[0].is_effect);
}

#[test]
fn a_voter_that_runs_as_an_observer_is_not_to_be_started() {
    let mut facts = healthy_snapshot();
    for (observed_ago_ms, kind) in [(100, "voterReplaced"), (9_000, "voterSilent")] {
        facts.quorum = Quorum::from_response(PartitionData {
            leader_id: 1,
            current_voters: vec![
                voter(1, 100, 0, 0),
                voter(2, 100, 0, 0),
                voter(3, 100, 9_000, 9_000),
            ],
            observers: vec![voter(3, 100, observed_ago_ms, observed_ago_ms)],
            ..Default::default()
        });
        assert_eq!(kinds(&checks::check_cluster(&facts)), [kind]);
    }
}

#[test]
fn missing_data_is_never_reported_as_ok() {
    fn gap() -> DataGap {
        DataGap::permanent("of a reason")
    }

    let changes: [fn(&mut Snapshot); 6] = [
        |facts| facts.unlisted_brokers = Some(gap()),
        |facts| facts.unlisted_topics = Some(gap()),
        |facts| facts.unlisted_hanging = Some(gap()),
        |facts| facts.quorum = Quorum::Unknown(gap()),
        |facts| facts.brokers.extend([(1, with_disks(Err(gap())))]),
        |facts| {
            facts.brokers.extend([(
                1,
                Broker::Running {
                    disks: Ok(Vec::new()),
                    certificates: Some(Err(gap())),
                },
            )])
        },
    ];

    for change in changes {
        let mut facts = healthy_snapshot();
        change(&mut facts);
        let report = checks::check_cluster(&facts);
        assert_eq!(
            (report.status(), report.obstacle()),
            (Status::Unknown, None)
        );
        assert!(
            screen::lines(&report, None, false)
                .iter()
                .any(|line| line.ends_with("not checked, because of a reason"))
        );
    }

    let transient = checks::check_cluster(&Snapshot {
        unlisted_hanging: Some(DataGap::transient("loading")),
        ..healthy_snapshot()
    });
    assert_eq!(transient.obstacle(), Some(("notChecked", "loading")));

    let old = ReplicaState {
        last_fetch_timestamp: -1,
        ..voter(1, 100, 0, 0)
    };
    assert!(matches!(quorum(vec![old]), Quorum::Unknown(_)));
}

#[test]
fn a_node_can_stop_unless_that_makes_something_worse() {
    let mut facts = healthy_snapshot();
    assert_eq!(can_stop::evaluate(&facts, 2).status(), Status::Ok);
    assert_eq!(kinds(&can_stop::evaluate(&facts, 9)), ["unknownNode"]);

    facts.topics = vec![topic("t", &[(ALL_NODES, &[1, 2]), (&[1], &[1])])];
    assert_eq!(
        kinds(&can_stop::evaluate(&facts, 1)),
        ["wouldGoOffline", "wouldFallBelowMinIsr"]
    );
    assert_eq!(
        messages(&can_stop::evaluate(&facts, 2)),
        ["1 partition would fall below min.insync.replicas: t-0"]
    );
    assert_eq!(can_stop::evaluate(&facts, 3).status(), Status::Ok);

    facts.topics[0].min_isr = Err(DataGap::permanent("of a right"));
    assert_eq!(can_stop::evaluate(&facts, 2).status(), Status::Unknown);
}

#[test]
fn only_permanent_problems_end_the_wait() {
    let mut facts = healthy_snapshot();
    facts.topics = vec![topic(
        "t",
        &[(ALL_NODES, &[1, 2]), (&[1], &[1]), (&[1, 3], &[1, 3])],
    )];
    assert_eq!(
        [1, 2, 3, 9].map(|node| can_stop::evaluate(&facts, node).is_final()),
        [true, false, true, true]
    );
    assert_eq!(
        messages(&can_stop::evaluate(&facts, 1)),
        [
            "1 partition with no replica to spare would go offline: t-1",
            "1 partition with no replica to spare would fall below min.insync.replicas: t-2",
            "1 partition would fall below min.insync.replicas: t-0",
        ]
    );

    let two_voters = Snapshot {
        quorum: quorum(vec![voter(1, 100, 0, 0), voter(2, 100, 0, 0)]),
        ..healthy_snapshot()
    };
    assert_eq!(
        [2, 3].map(|node| can_stop::evaluate(&two_voters, node).is_final()),
        [true, false]
    );
}

#[test]
fn a_node_that_will_be_stopped_waits_only_while_that_helps() {
    let outcome = |node: i32, down: &[i32], stopping: &[i32]| {
        let mut facts = healthy_snapshot();
        facts.topics = vec![topic("t", &[(ALL_NODES, ALL_NODES), (&[1], &[1])])];
        for id in down {
            facts.brokers.insert(*id, Broker::Fenced);
        }
        for id in stopping {
            let notice = [ABOUT_TO_STOP.to_owned(), id.to_string(), String::new()];
            facts.notices.insert(notice);
        }
        match decide(facts, node) {
            Decision::Stop => "stop",
            Decision::GiveUp(_) => "give up",
            Decision::Wait(..) => "wait",
        }
    };
    assert_eq!(outcome(2, &[], &[2]), "stop");
    assert_eq!(outcome(2, &[3], &[2]), "wait");

    // Node 1 has a partition's only replica, and waits for the other partition all the same.
    assert_eq!(outcome(1, &[], &[1]), "give up");
    assert_eq!(outcome(1, &[3], &[1]), "wait");

    // Two nodes take turns, unless no other stays.
    assert_eq!(outcome(3, &[], &[2, 3]), "stop");
    assert_eq!(outcome(2, &[], &[2, 3]), "wait");
    assert_eq!(outcome(2, &[1], &[2, 3]), "give up");
    assert_eq!(outcome(2, &[], ALL_NODES), "give up");
    assert_eq!(outcome(2, &[1, 3], &[2]), "give up");
}

#[test]
fn can_stop_does_not_count_a_node_that_just_died() {
    let mut facts = healthy_snapshot();
    facts.brokers.insert(3, unreachable_broker());
    assert_eq!(
        kinds(&can_stop::evaluate(&facts, 2)),
        ["wouldLoseMajority", "wouldFallBelowMinIsr"]
    );
    assert_eq!(can_stop::evaluate(&facts, 3).status(), Status::Ok);
}

#[test]
fn can_stop_does_not_count_a_broker_whose_log_dirs_time_out() {
    let mut facts = healthy_snapshot();
    facts
        .brokers
        .insert(3, with_disks(Err(DataGap::transient("of a timeout"))));
    assert_eq!(
        [2, 3].map(|node| can_stop::evaluate(&facts, node).status()),
        [Status::Unknown, Status::Ok]
    );
    facts
        .brokers
        .insert(3, with_disks(Err(DataGap::permanent("of a right"))));
    assert_eq!(can_stop::evaluate(&facts, 2).status(), Status::Ok);
}

#[test]
fn a_controller_can_stop_if_a_majority_is_left_up_to_date() {
    for third in [voter(13, 100, 9_000, 9_000), voter(13, 5, 0, 9_000)] {
        let facts = Snapshot {
            quorum: quorum(vec![voter(11, 100, 0, 0), voter(12, 100, 0, 0), third]),
            ..healthy_snapshot()
        };
        let statuses = [11, 12, 13, 1].map(|node| can_stop::evaluate(&facts, node).status());
        assert_eq!(
            statuses,
            [Status::Problem, Status::Problem, Status::Ok, Status::Ok]
        );
    }
    let leaderless = Snapshot {
        quorum: Quorum::Leaderless(String::new()),
        ..healthy_snapshot()
    };
    assert_eq!(
        kinds(&can_stop::evaluate(&leaderless, 1)),
        ["noQuorumLeader"]
    );
}

#[test]
fn worst_case_report_for_200_000_partitions_fits_one_screen() {
    let mut facts = healthy_snapshot();
    let states: [(&[i32], &[i32]); 4] = [
        (ALL_NODES, &[]),
        (ALL_NODES, &[1]),
        (ALL_NODES, &[1, 2]),
        (ALL_NODES, &[]),
    ];
    facts.topics = vec![
        topic(&"long\n\u{1b}".repeat(40), &states.repeat(50_000)),
        topic("__transaction_state", &[(&[1], &[1])]),
    ];

    facts.brokers.extend((10..100).map(|id| {
        (
            id,
            if id < 50 {
                unreachable_broker()
            } else {
                Broker::Fenced
            },
        )
    }));

    facts.brokers.extend([
        (4, with_certificate("CN=a", -1)),
        (5, with_certificate("CN=b", 1)),
    ]);

    facts.brokers.insert(
        6,
        with_disks(Ok(vec![
            disk(100, 0),
            disk(100 * GIB, 5 * GIB),
            Disk {
                is_offline: true,
                ..disk(1, 1)
            },
        ])),
    );

    facts.quorum = quorum(vec![
        voter(1, 100, 0, 0),
        voter(2, 100, 7_000, 7_000),
        voter(3, 40, 100, 6_000),
    ]);
    facts.hanging = vec![TopicPartition::new("t", 0); 1000];

    let report = checks::check_cluster(&facts);
    assert_eq!(kinds(&report).len(), 14);

    for width in [Some(80), None] {
        let lines = screen::lines(&report, width, false);
        assert!(
            lines.len() < 24
                && lines
                    .iter()
                    .any(|line| line.contains("100000 partitions offline")),
            "{lines:#?}"
        );
        assert!(
            lines
                .iter()
                .all(|line| line.chars().count() <= width.unwrap_or(1000)
                    && !line.contains(char::is_control)),
            "{lines:#?}"
        );
    }

    let json = report.to_json();
    let offline = &json["checks"][2]["findings"][0];
    assert_eq!(
        (
            offline["count"].as_u64(),
            offline["items"].as_array().map(Vec::len)
        ),
        (Some(100_000), Some(100))
    );
}

#[test]
fn offset_only_uploads_are_late_above_three_pending_segments() {
    let upload = |partition, pending| Upload {
        partition: TopicPartition::new("t", partition),
        leader: 1,
        segment_bytes: GIB,
        local_bytes: 10 * GIB,
        local: 1000,
        pending,
    };
    let facts = Snapshot {
        uploads: vec![upload(0, 300), upload(1, 400)],
        ..healthy_snapshot()
    };
    assert_eq!(
        messages(&checks::check_cluster(&facts)),
        ["1 partition behind with uploads: t-1 (about 4.00 GiB)"]
    );
}

/// Returns a volume of 10 GiB plus `extra` bytes, holding these 1 GiB partitions of topic `t`.
fn disk_with_partitions(extra: i64, partitions: std::ops::Range<i32>) -> Disk {
    let stored = |partition_index| DescribeLogDirsPartition {
        partition_index,
        partition_size: GIB,
        ..Default::default()
    };
    let topic = DescribeLogDirsTopic {
        name: "t".to_owned(),
        partitions: partitions.clone().map(stored).collect(),
        ..Default::default()
    };
    Disk {
        topics: vec![topic],
        ..disk(10 * GIB + extra, (10 - partitions.len() as i64) * GIB)
    }
}

#[test]
fn skew_is_a_warning_that_never_becomes_a_problem() {
    let mut facts = healthy_snapshot();
    facts.topics = vec![topic("t", &[(ALL_NODES, ALL_NODES); 6])];
    let mut report = checks::check_cluster(&facts);
    assert_eq!(
        messages(&report),
        [
            "3 brokers with much more or less than the average of 2 leaders: 1 (has 6), 2 (has 0), \
             3 (has 0)"
        ]
    );
    report.complete_advice(|text| complete_advice(text, " --bootstrap-server kafka:9092"));
    let screen = screen::lines(&report, Some(80), false).join("\n");
    assert!(
        screen.contains("'ottla cluster rebalance --leaders-only --bootstrap-server kafka:9092'"),
        "{screen}"
    );
    report.count_warnings_as_problems();
    assert_eq!(
        (report.status(), report.obstacle()),
        (Status::Warning, None)
    );

    facts.topics = vec![topic("t", &[(ALL_NODES, ALL_NODES); 3])];
    let unmended = [serde_json::json!({"cause": "diskLimit", "message": "at the limit"})];
    facts.balancer = serde_json::json!({"mode": "heal", "state": "moving", "unmended": unmended});
    assert_eq!(
        messages(&checks::check_cluster(&facts)),
        [
            "at the limit",
            "1 broker with much more or less than the average of 1 leader: 1 (has 3)"
        ]
    );
    facts.balancer.take();

    facts.topics = vec![topic(
        "t",
        &[(&[1, 2], &[1, 2]), (&[2, 3], &[2, 3]), (&[3, 1], &[3, 1])],
    )];
    facts.topics[0].min_isr = Ok(1);
    facts.racks = [(1, "a"), (2, "a"), (3, "b")]
        .map(|(id, rack)| (id, rack.to_owned()))
        .into();
    assert_eq!(
        messages(&checks::check_cluster(&facts)),
        ["1 partition unevenly spread over the racks: t-0"]
    );
    facts.brokers.insert(3, Broker::Fenced);
    assert_eq!(
        checks::check_cluster(&facts).checks[7].status(),
        Status::NotApplicable
    );
}

#[test]
fn a_dead_broker_with_offline_partitions_gets_each_advice_once() {
    let mut facts = healthy_snapshot();
    facts.brokers.insert(3, unreachable_broker());
    facts.topics = vec![topic("t", &[(&[3], &[3]), (&[3], &[3])])];

    let report = checks::check_cluster(&facts);
    let finding = &report.checks[0].findings[0];
    assert_eq!(
        finding.message,
        "broker 3 (connection refused) is unreachable. 2 partitions are offline: t-0, t-1"
    );
    assert_eq!(
        finding.advice,
        "check the process, the network and advertised.listeners, and stop no other node"
    );
}

#[test]
fn a_default_min_isr_that_is_too_high_is_one_finding_with_a_command() {
    let mut facts = healthy_snapshot();
    facts
        .topics
        .push(topic("__consumer_offsets", &[(&[2, 1, 3], &[2, 1, 3])]));
    for topic in &mut facts.topics {
        topic.min_isr = Ok(3);
    }
    let as_overrides = checks::check_cluster(&facts);
    assert_eq!(kinds(&as_overrides), ["minIsrTooHigh", "minIsrTooHigh"]);

    facts.default_min_isr = 3;
    let report = checks::check_cluster(&facts);
    assert_eq!(kinds(&report), ["minIsrTooHigh"]);
    let text = screen::lines(&report, None, false).join("\n");
    for part in [
        "internal topics  n/a      see redundancy",
        "2 topics would reject writes",
        "--broker-defaults --add-config min.insync.replicas=2'",
    ] {
        assert!(text.contains(part), "{text}");
    }
}

#[test]
fn bytes_and_directories_are_skewed_only_if_a_move_would_help() {
    let mut facts = healthy_snapshot();
    let on_first: (&[i32], &[i32]) = (&[1], &[1]);
    facts.topics = vec![topic("t", &[on_first])];
    facts.brokers.extend([1, 2, 3].map(|id| {
        (
            id,
            with_disks(Ok(vec![disk_with_partitions(0, 0..i32::from(id == 1))])),
        )
    }));
    assert_eq!(kinds(&checks::check_cluster(&facts)), ["tooFewReplicas"]);
    facts.topics = vec![topic("t", &[on_first; 6])];
    facts
        .brokers
        .insert(1, with_disks(Ok(vec![disk_with_partitions(0, 0..6)])));
    assert_eq!(
        kinds(&checks::check_cluster(&facts)),
        ["leaderSkew", "byteSkew", "tooFewReplicas"]
    );

    facts.brokers.retain(|id, _| *id == 1);
    facts.quorum = quorum(vec![voter(1, 100, 0, 0)]);
    assert_eq!(
        checks::check_cluster(&facts).checks.len(),
        7,
        "one directory has nothing to balance"
    );
    facts.brokers.insert(
        1,
        with_disks(Ok(vec![
            disk_with_partitions(0, 0..6),
            disk_with_partitions(1, 0..0),
        ])),
    );
    assert_eq!(
        messages(&checks::check_cluster(&facts)),
        ["1 broker with one log directory much fuller than another: 1"]
    );
}

#[test]
fn can_stop_reports_the_nodes_reassignments() {
    let mut facts = healthy_snapshot();
    facts.topics = vec![topic("t", &[(ALL_NODES, &[1, 2]), (&[1, 2], &[1, 2])])];
    facts.adding = Ok(AddingReplicas::from([(
        "t".to_owned(),
        BTreeMap::from([(0, vec![3])]),
    )]));
    let report = can_stop::evaluate(&facts, 3);
    assert!(
        report.status() == Status::Ok
            && report.checks[1]
                .summary
                .contains("it takes part in 1 move,")
    );
}

fn status_of(facts: &Snapshot, name: &str) -> Option<Status> {
    let report = checks::check_cluster(facts);
    let check = report.checks.iter().find(|check| check.name == name);
    check.map(|check| check.status())
}

fn sql_service(queries: &[[&str; 2]]) -> ServiceReport {
    ServiceReport {
        name: "sql".to_owned(),
        state: State::Running,
        ends: 0,
        last_end: None,
        failed: Vec::new(),
        queries: queries
            .iter()
            .map(|query| query.map(str::to_owned))
            .collect(),
    }
}

#[test]
fn no_check_is_ok_without_its_partitions_or_brokers() {
    let statuses = |facts: &Snapshot| {
        ["internal topics", "services", "transactions"]
            .map(|name| status_of(facts, name).expect("a check"))
    };
    let mut facts = healthy_snapshot();
    facts.services.insert(sql_service(&[]));

    facts.topics = vec![topic("__consumer_offsets", &[(ALL_NODES, ALL_NODES)])];
    assert_eq!(statuses(&facts), [Status::Ok; 3]);

    facts.topics.push(topic("t", &[(ALL_NODES, &[])]));
    assert_eq!(statuses(&facts), [Status::Ok, Status::Ok, Status::Unknown]);

    facts.topics = vec![topic("__consumer_offsets", &[(ALL_NODES, &[])])];
    assert_eq!(statuses(&facts), [Status::Unknown; 3]);

    facts.topics = vec![topic("__consumer_offsets", &[(ALL_NODES, &[1, 2])])];
    facts.brokers.insert(3, Broker::Fenced);
    assert_eq!(
        statuses(&facts),
        [Status::NotApplicable, Status::Unknown, Status::Unknown]
    );
}

#[test]
fn what_a_cluster_tells_nobody_is_named_but_blocks_only_can_stop() {
    let gap = || DataGap::unserved("of its provider");
    let mut facts = healthy_snapshot();
    facts.unlisted_brokers = Some(gap());
    facts.quorum = Quorum::Unknown(gap());
    facts.brokers = BTreeMap::from([1, 2, 3].map(|id| (id, with_disks(Err(gap())))));

    let report = checks::check_cluster(&facts);
    assert_eq!(report.status(), Status::Ok);
    assert_eq!(
        screen::lines(&report, None, false)[..7],
        [
            "The cluster is healthy, as far as it can be checked.",
            "",
            "nodes            ok       3 brokers running",
            "                 n/a      not checked, because of its provider",
            "quorum           n/a      not checked, because of its provider",
            "partitions       ok       1 partition in sync",
            "disks            n/a      not checked, because of its provider",
        ]
    );
    assert_eq!(
        report.to_json()["checks"][1]["notChecked"][0],
        "of its provider"
    );
    assert_eq!(can_stop::evaluate(&facts, 2).status(), Status::Unknown);

    facts.topics = vec![topic("t", &[(ALL_NODES, &[1, 2])])];
    assert_eq!(checks::check_cluster(&facts).status(), Status::Problem);
}

#[test]
fn a_broker_without_a_rack_is_a_warning_only_if_others_have_one() {
    let mut facts = healthy_snapshot();
    facts.racks = [(1, "a"), (2, "b")]
        .map(|(id, rack)| (id, rack.to_owned()))
        .into();
    let mut report = checks::check_cluster(&facts);
    assert_eq!(
        messages(&report),
        ["broker.rack is not set on broker 3, but on the others"]
    );
    report.count_warnings_as_problems();
    assert_eq!(report.status(), Status::Problem);

    // An unset variable in a template leaves an empty name.
    facts.racks.insert(3, String::new());
    assert_eq!(kinds(&checks::check_cluster(&facts)), ["rackMissing"]);
    facts.racks.remove(&3);

    // The metadata has no rack for a fenced broker.
    facts.brokers.insert(3, Broker::Fenced);
    assert!(!kinds(&checks::check_cluster(&facts)).contains(&"rackMissing"));
}

#[test]
fn a_service_is_absent_if_no_node_reports_it() {
    let mut facts = healthy_snapshot();
    facts
        .notices
        .insert([EXPECTED_SERVICES, "connect,sql", ""].map(str::to_owned));
    assert_eq!(
        messages(&checks::check_cluster(&facts)),
        ["2 services not running: connect, sql"]
    );

    facts.services.insert(sql_service(&[]));
    assert_eq!(
        messages(&checks::check_cluster(&facts)),
        ["1 service not running: connect"]
    );

    facts.brokers.insert(3, unreachable_broker());
    assert!(!kinds(&checks::check_cluster(&facts)).contains(&"serviceAbsent"));
}

#[test]
fn the_queries_of_all_nodes_are_merged() {
    let mut facts = healthy_snapshot();
    facts.services.extend([
        sql_service(&[["ERROR", "A"], ["PAUSED", "C"]]),
        sql_service(&[["ERROR", "A"], ["ERROR", "B"], [DROPPING, "D"]]),
    ]);

    let report = checks::check_cluster(&facts);

    assert_eq!(
        messages(&report),
        [
            "2 queries failed: A, B",
            "1 query dropping or skipping records: D",
            "1 query paused: C"
        ]
    );
    assert_eq!(report.status(), Status::Warning);
    assert!(
        screen::lines(&report, None, false)
            .contains(&"services         ok       sql running".to_owned())
    );
}
