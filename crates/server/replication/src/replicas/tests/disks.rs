//! Tests of broker startup with failed, missing or returning disks.

use std::path::PathBuf;

use super::*;

const FIRST_DIR_ID: Uuid = Uuid::from_u128(777);
const SECOND_DIR_ID: Uuid = Uuid::from_u128(778);

/// Two formatted log directories.
struct Disks {
    first: PathBuf,
    second: PathBuf,
    _root: tempfile::TempDir,
}

impl Disks {
    /// Creates two log directories, with three records of `t-0` in the second.
    fn with_records() -> Disks {
        let root = tempfile::tempdir().expect("a directory");
        let [first, second] = ["a", "b"].map(|name| root.path().join(name));
        [&first, &second]
            .iter()
            .for_each(|dir| std::fs::create_dir(dir).expect("created"));
        let disks = Disks {
            first,
            second,
            _root: root,
        };
        let fixture = disks.start(TOPIC, SECOND_DIR_ID);
        (0..3).for_each(|_| drop(fixture.append()));
        fixture.replicas.log_dirs().shutdown(1);
        disks
    }

    /// Starts a broker that leads `t-0`, which the metadata assigns to `directory`.
    fn start(&self, id: Uuid, directory: Uuid) -> Fixture {
        let mut fixture = open_all(&[&self.first, &self.second]);
        fixture.publish(&[topic(id), replica(id, directory, BROKER)]);
        fixture
    }

    /// Makes opening the second directory fail, or succeed again.
    fn set_broken(&self, is_broken: bool) {
        let lock = self.second.join(".lock");
        let changed = if is_broken {
            std::fs::remove_file(&lock).and_then(|()| std::fs::create_dir(&lock))
        } else {
            std::fs::remove_dir(&lock)
        };
        changed.expect("changed");
    }
}

fn replica(topic_id: Uuid, directory: Uuid, leader: i32) -> MetadataRecord {
    let replicas = vec![BROKER, 2];
    let directories = vec![directory, Uuid::from_u128(888)];
    PartitionRecord {
        partition_id: 0,
        topic_id,
        replicas,
        directories,
        isr: vec![leader],
        leader,
        leader_epoch: 3,
        ..Default::default()
    }
    .into()
}

#[test]
fn no_empty_log_replaces_one_on_a_disk_that_cannot_be_opened() {
    // The assigned directory is correct, not reported yet, or stale after a move.
    for (assigned, reported) in [
        (SECOND_DIR_ID, None),
        (directory::UNASSIGNED, Some(directory::LOST)),
        (FIRST_DIR_ID, Some(directory::LOST)),
    ] {
        let disks = Disks::with_records();
        disks.set_broken(true);
        let fixture = disks.start(TOPIC, assigned);
        fixture.replicas.open_missing_logs();
        assert_eq!(
            fixture.append().map_err(|error| error.error_code()),
            Err(ErrorCode::KafkaStorageError)
        );
        assert!(!disks.first.join("t-0").exists());
        assert_eq!(fixture.replicas.log_dirs().previous_broker_epoch(), -1);
        assert_eq!(
            fixture
                .replicas
                .directory_to_report(&fixture.replicas.partition("t", 0).expect("the partition")),
            reported
        );

        drop(fixture);
        disks.set_broken(false);
        assert_eq!(
            disks
                .start(TOPIC, reported.unwrap_or(assigned))
                .append()
                .expect("appended"),
            3
        );
    }
}

#[test]
fn new_replicas_are_created_while_another_disk_is_offline() {
    let disks = Disks::with_records();
    disks.set_broken(true);
    let again = Uuid::from_u128(2000);
    let mut fixture = open_all(&[&disks.first, &disks.second]);

    // A replica assigned while the broker was down must catch up before it can lead.
    fixture.publish(&[topic(TOPIC), replica(TOPIC, directory::UNASSIGNED, 2)]);
    assert!(
        fixture
            .replicas
            .partition("t", 0)
            .expect("the partition")
            .log()
            .is_ok()
    );

    fixture.publish(&[
        RemoveTopicRecord {
            topic_id: TOPIC,
            ..Default::default()
        }
        .into(),
        topic(again),
        replica(again, directory::UNASSIGNED, BROKER),
    ]);
    assert_eq!(fixture.append().expect("appended"), 0);
}

fn count_strays(dir: &Path) -> usize {
    let names = std::fs::read_dir(dir)
        .expect("a directory")
        .map(|entry| entry.expect("an entry").file_name());
    names
        .filter(|name| name.to_string_lossy().ends_with("-stray"))
        .count()
}

#[test]
fn a_disk_that_returns_does_not_displace_the_topic_that_was_made_again() {
    let disks = Disks::with_records();
    let again = Uuid::from_u128(2000);
    let mut without = open(&disks.first);
    without.publish(&[topic(again), replica(again, FIRST_DIR_ID, BROKER)]);
    without.append().expect("appended");
    drop(without);
    assert_eq!(
        disks.start(again, FIRST_DIR_ID).append().expect("appended"),
        1
    );
    assert_eq!(
        (count_strays(&disks.first), count_strays(&disks.second)),
        (0, 1)
    );
}

#[test]
fn a_disk_that_returns_does_not_displace_the_records_of_a_later_leader() {
    let disks = Disks::with_records();
    let mut without = open(&disks.first);
    without.publish(&[topic(TOPIC), replica(TOPIC, FIRST_DIR_ID, BROKER)]);
    without.publish(&[PartitionChangeRecord {
        partition_id: 0,
        topic_id: TOPIC,
        leader: BROKER,
        ..Default::default()
    }
    .into()]);

    without.append().expect("appended");
    drop(without);
    let fixture = disks.start(TOPIC, FIRST_DIR_ID);
    assert_eq!(
        fixture
            .replicas
            .log_dirs()
            .directory_of(&TopicPartition::new("t", 0)),
        Some(FIRST_DIR_ID)
    );
    assert_eq!(
        (count_strays(&disks.first), count_strays(&disks.second)),
        (0, 1)
    );
}
