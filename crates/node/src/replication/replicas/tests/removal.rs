//! What becomes of a log when the cluster takes its replica from a running broker.

use super::*;
use crate::protocol::messages::BrokerRegistrationChangeRecord;

fn change(leader: i32, isr: &[i32]) -> PartitionChangeRecord {
    PartitionChangeRecord { partition_id: 0, topic_id: TOPIC, leader, isr: Some(isr.to_vec()), ..Default::default() }
}

fn election(leader: i32, isr: &[i32]) -> MetadataRecord {
    change(leader, isr).into()
}

fn removal(recovery_state: i8) -> MetadataRecord {
    let (replicas, directories) = (Some(vec![2]), Some(vec![Uuid::from_u128(888)]));
    PartitionChangeRecord { replicas, directories, leader_recovery_state: recovery_state, ..change(2, &[2]) }.into()
}

fn fencing(fenced: i8) -> MetadataRecord {
    BrokerRegistrationChangeRecord { broker_id: BROKER, broker_epoch: 7, fenced, ..Default::default() }.into()
}

/// Lets this broker lead and write a record. Returns whether the log is a stray after `history`.
fn is_kept(history: impl FnOnce(&mut Fixture)) -> bool {
    let dir = tempfile::tempdir().expect("a directory");
    let mut it = open(dir.path());
    let registration = RegisterBrokerRecord { broker_id: BROKER, broker_epoch: 7, fenced: false, ..Default::default() };
    it.publish(&[registration.into(), topic(TOPIC), partition(TOPIC, BROKER, &[BROKER, 2])]);
    it.append().expect("appended");
    assert_eq!(it.replicas.stray_bytes(dir.path(), false), 0);
    history(&mut it);
    assert!(!dir.path().join("t-0").exists());
    it.replicas.stray_bytes(dir.path(), false) > 0
}

#[test]
fn a_replica_that_may_have_missed_an_unclean_election_is_set_aside() {
    let history = [fencing(1), election(2, &[2]), removal(-1), fencing(-1)];
    assert!(is_kept(|it| it.publish(&history)), "read at once");
    assert!(is_kept(|it| history.chunks(1).for_each(|record| it.publish(record))), "read one by one");
    assert!(is_kept(|it| it.publish(&[removal(1)])), "a cancellation with an unclean election");
    assert!(is_kept(|it| {
        let mut skipped = MetadataDelta::new(Arc::clone(&it.image));
        history.iter().for_each(|record| skipped.replay(record).expect("a valid record"));
        let image = skipped.apply(Provenance::default());
        it.replicas.publish(&MetadataDelta::between(Arc::clone(&it.image), image.clone()), &Arc::new(image));
    }));
}

#[test]
fn any_other_replica_is_deleted_as_in_kafka() {
    assert!(!is_kept(|it| it.publish(&[removal(-1)])));
    assert!(!is_kept(|it| it.publish(&[election(2, &[BROKER, 2]), removal(-1)])), "in sync, and late with the metadata");
    assert!(!is_kept(|it| it.publish(&[fencing(1), removal(-1), fencing(-1)])), "away, but without an election");
    assert!(!is_kept(|it| {
        it.publish(&[fencing(1), election(2, &[2]), fencing(-1)]);
        let fetched = FetchedRecords { fetch_offset: 1, records: &[], high_watermark: 1, log_start_offset: 0 };
        it.replicas.partition("t", 0).expect("the partition").append_as_follower(4, &fetched).expect("accepted");
        it.publish(&[removal(-1)]);
    }));
}
