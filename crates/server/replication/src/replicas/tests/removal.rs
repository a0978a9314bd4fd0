//! Tests of what happens to a log when its replica is reassigned.

use ottla_wire::protocol::messages::RemoveTopicRecord;

use super::*;

fn change(leader: i32, isr: &[i32]) -> PartitionChangeRecord {
    PartitionChangeRecord {
        partition_id: 0,
        topic_id: TOPIC,
        leader,
        isr: Some(isr.to_vec()),
        ..Default::default()
    }
}

fn election(leader: i32, isr: &[i32]) -> MetadataRecord {
    change(leader, isr).into()
}

fn unclean_election() -> MetadataRecord {
    PartitionChangeRecord {
        leader_recovery_state: 1,
        ..change(2, &[2])
    }
    .into()
}

fn removal() -> MetadataRecord {
    PartitionChangeRecord {
        replicas: Some(vec![2]),
        adding_replicas: Some(Vec::new()),
        leader_recovery_state: 0,
        ..change(2, &[2])
    }
    .into()
}

/// Returns a reassignment record that adds replica `id`, with only this broker in the ISR.
fn add_replica_record(id: i32) -> MetadataRecord {
    PartitionChangeRecord {
        adding_replicas: Some(vec![id]),
        ..change(BROKER, &[BROKER])
    }
    .into()
}

/// Leads in epoch 3 and writes a record. Returns whether the log is a stray after `history`.
fn is_kept_as_stray(history: impl FnOnce(&mut Fixture)) -> bool {
    let dir = tempfile::tempdir().expect("a directory");
    let mut fixture = open(dir.path());
    fixture.publish(&[topic(TOPIC), partition(TOPIC, BROKER, &[BROKER, 2])]);
    fixture.append().expect("appended");
    assert!(fixture.replicas.retained_quarantine(false).is_empty());
    history(&mut fixture);
    assert!(!dir.path().join("t-0").exists());
    !fixture.replicas.retained_quarantine(false).is_empty()
}

/// Returns whether the log is kept as a stray when `history` is applied [in one delta, one by one].
fn is_kept_after(history: &[MetadataRecord]) -> [bool; 2] {
    [history.len(), 1].map(|size| {
        is_kept_as_stray(|fixture| {
            history
                .chunks(size)
                .for_each(|records| fixture.publish(records))
        })
    })
}

#[test]
fn a_replica_that_missed_a_possibly_unclean_election_is_quarantined() {
    assert_eq!(is_kept_after(&[unclean_election(), removal()]), [true; 2]);
    assert_eq!(
        is_kept_after(&[election(-1, &[2]), election(2, &[2]), removal()]),
        [true; 2],
        "a leader that may have lost its tail"
    );
    assert_eq!(
        is_kept_after(&[add_replica_record(BROKER), removal()]),
        [true; 2],
        "a cancellation that drops the whole ISR"
    );
}

#[test]
fn an_election_hidden_by_a_snapshot_counts_as_possibly_unclean() {
    assert!(is_kept_as_stray(|fixture| {
        let mut skipped = MetadataDelta::new(Arc::clone(&fixture.image));
        [unclean_election(), removal()]
            .iter()
            .for_each(|record| skipped.replay(record).expect("a valid record"));
        let image = skipped.apply(Provenance::default());
        fixture.replicas.publish(
            &MetadataDelta::between(Arc::clone(&fixture.image), image.clone()),
            &Arc::new(image),
        );
    }));
}

#[test]
fn an_offline_replica_on_a_healthy_disk_is_quarantined() {
    assert!(is_kept_as_stray(|fixture| {
        fixture
            .replicas
            .partition("t", 0)
            .expect("the partition")
            .set_offline();
        fixture.publish(&[unclean_election(), removal()]);
    }));
}

#[test]
fn any_other_replica_is_deleted_as_in_kafka() {
    assert_eq!(is_kept_after(&[removal()]), [false; 2]);
    assert_eq!(
        is_kept_after(&[election(2, &[2]), election(2, &[2]), removal()]),
        [false; 2],
        "clean elections"
    );
    assert_eq!(
        is_kept_after(&[add_replica_record(2), removal()]),
        [false; 2],
        "the move of a single replica"
    );
    assert!(!is_kept_as_stray(|fixture| [
        election(-1, &[BROKER]),
        election(BROKER, &[BROKER]),
        removal()
    ]
    .chunks(1)
    .for_each(|one| fixture.publish(one))));
    assert!(!is_kept_as_stray(|fixture| {
        fixture.publish(&[unclean_election()]);
        let fetched = FetchedRecords {
            fetch_offset: 1,
            records: &[],
            high_watermark: 1,
            log_start_offset: 0,
        };
        fixture
            .replicas
            .partition("t", 0)
            .expect("the partition")
            .append_as_follower(4, &fetched)
            .expect("accepted");
        fixture.publish(&[removal()]);
    }));
}

/// Returns a stopped broker's directory with a record of epoch 3, and the metadata until then.
fn stopped_broker() -> (tempfile::TempDir, Vec<MetadataRecord>) {
    let dir = tempfile::tempdir().expect("a directory");
    let history = vec![topic(TOPIC), partition(TOPIC, BROKER, &[BROKER, 2])];
    let mut fixture = open(dir.path());
    fixture.publish(&history);
    fixture.append().expect("appended");
    fixture.replicas.log_dirs().shutdown(1);
    (dir, history)
}

/// Starts a broker from a metadata snapshot and the log after it. Returns whether
/// `balancer.delete.strays` applies to its stray.
fn is_deletable(dir: &Path, snapshot: &[MetadataRecord], log: &[MetadataRecord]) -> bool {
    let fixture = open(dir);
    let mut state = MetadataDelta::new(Arc::default());
    snapshot
        .iter()
        .for_each(|record| state.replay(record).expect("a valid record"));
    let mut delta = MetadataDelta::between(Arc::default(), state.apply(Provenance::default()));
    log.iter()
        .for_each(|record| delta.replay(record).expect("a valid record"));
    fixture
        .replicas
        .publish(&delta, &Arc::new(delta.apply(Provenance::default())));
    assert_eq!(fixture.replicas.retained_quarantine(false).len(), 1);
    fixture.replicas.retained_quarantine(true).is_empty()
}

#[test]
fn a_stray_is_deletable_only_if_all_later_elections_are_known_to_be_clean() {
    for (hidden, log, expected) in [
        (vec![], vec![election(2, &[2]), removal()], true),
        (vec![election(2, &[BROKER, 2])], vec![removal()], true),
        (vec![election(2, &[2])], vec![removal()], false),
        (vec![], vec![unclean_election(), removal()], false),
        (
            vec![],
            vec![removal(), election(-1, &[2]), election(2, &[2])],
            false,
        ),
    ] {
        let (dir, history) = stopped_broker();
        let snapshot = [history, hidden].concat();
        assert_eq!(
            is_deletable(dir.path(), &snapshot, &log),
            expected,
            "{log:?}"
        );
        assert!(
            !is_deletable(dir.path(), &snapshot[..2], &[]),
            "outdated metadata"
        );

        let snapshot = [snapshot, log].concat();
        std::fs::remove_dir_all(dir.path().join("t-0")).expect("removed");
        assert_eq!(
            is_deletable(dir.path(), &snapshot, &[]),
            expected,
            "after a restart"
        );
        assert!(!is_deletable(dir.path(), &snapshot, &[unclean_election()]));
    }
}

#[test]
fn an_entry_expires_neither_by_a_clock_jump_nor_with_another_topic_of_its_name() {
    for (id, remaining) in [(TOPIC, 0), (Uuid::from_u128(1001), 1)] {
        let ((dir, _), clock) = (stopped_broker(), Arc::new(ManualClock::new(0)));
        let mut fixture = open_with_clock(&[dir.path()], clock.clone());
        let retention_ms = LogConfig::default().retention_ms;
        let removal = PartitionChangeRecord {
            topic_id: id,
            replicas: Some(vec![2]),
            ..change(2, &[2])
        };
        fixture.publish(&[topic(id), partition(id, 2, &[2]), removal.into()]);

        for (jump_ms, elapsed_ms, expected) in [
            (0, 0, 1),
            (i64::MAX / 2, retention_ms, 1),
            (0, 1, remaining),
        ] {
            clock.jump(jump_ms);
            clock.advance(elapsed_ms);
            fixture.replicas.expire_quarantine(0);
            assert_eq!(fixture.replicas.retained_quarantine(false).len(), expected);
        }
    }
}

#[test]
fn an_entry_expires_after_its_topics_deletion_but_not_if_the_topic_is_only_absent() {
    const GRACE_MS: i64 = 1000;
    let deletion = || {
        MetadataRecord::from(RemoveTopicRecord {
            topic_id: TOPIC,
            ..Default::default()
        })
    };
    let moved = PartitionChangeRecord {
        replicas: Some(vec![2]),
        ..change(2, &[2])
    };
    let elsewhere = [topic(TOPIC), partition(TOPIC, 2, &[2]), moved.into()];

    for case in ["deleted", "lost", "restored", "restored and lost"] {
        let ((dir, _), clock) = (stopped_broker(), Arc::new(ManualClock::new(0)));
        let mut fixture = open_with_clock(&[dir.path()], clock.clone());
        fixture.publish(&elsewhere);
        let remains_after = |fixture: &Fixture, elapsed_ms: i64| {
            fixture.replicas.retained_quarantine(false);
            clock.advance(elapsed_ms);
            fixture.replicas.expire_quarantine(GRACE_MS);
            fixture.replicas.retained_quarantine(false).len() == 1
        };

        if case != "lost" {
            fixture.publish(&[deletion()]);
            assert!(remains_after(&fixture, 0) && remains_after(&fixture, GRACE_MS));
        }
        if case.starts_with("restored") {
            fixture.publish(&elsewhere);
            assert!(remains_after(&fixture, 1));
        }
        if case.ends_with("lost") {
            let empty = MetadataImage::default();
            let delta = MetadataDelta::between(Arc::clone(&fixture.image), empty.clone());
            fixture.replicas.publish(&delta, &Arc::new(empty));
            assert!(remains_after(&fixture, 0));
        }

        assert_eq!(
            remains_after(&fixture, GRACE_MS + 1),
            case != "deleted",
            "{case}"
        );
    }
}
