//! Tests of append validation and producer snapshots.

use super::*;
use crate::storage::errors::AppendError;
use crate::storage::log::AppendOrigin;

fn state(dir: &Path) -> ProducerState {
    ProducerState::with_snapshots(
        dir,
        TopicPartition::new("t", 0),
        1000,
        &fs::list(dir).expect("listed"),
    )
}

fn batch(epoch: i16, base_sequence: i32, base_offset: i64, count: i32) -> ProducerBatch {
    ProducerBatch {
        producer_id: 7,
        producer_epoch: epoch,
        base_sequence,
        last_sequence: base_sequence.wrapping_add(count - 1) & i32::MAX,
        base_offset,
        last_offset: base_offset + i64::from(count) - 1,
        max_timestamp: 5,
        leader_epoch: 0,
        is_transactional: false,
        kind: BatchKind::Data,
    }
}

fn marker(epoch: i16, offset: i64, commit: bool, coordinator_epoch: i32) -> ProducerBatch {
    let kind = BatchKind::Control(Some(EndTxnMarker {
        commit,
        coordinator_epoch,
        timestamp: 6,
    }));
    ProducerBatch {
        base_sequence: -1,
        last_sequence: -1,
        is_transactional: true,
        kind,
        ..batch(epoch, 0, offset, 1)
    }
}

fn append(
    state: &mut ProducerState,
    batch: ProducerBatch,
    origin: AppendOrigin,
) -> Result<Option<CompletedTxn>, AppendError> {
    let mut append = state.prepare_update(batch.producer_id);
    let completed = append.append(&batch, origin, &TopicPartition::new("t", 0))?;
    state.update(append);
    state.set_map_end_offset(batch.last_offset + 1);
    Ok(completed)
}

#[test]
fn sequences_must_be_consecutive_and_wrap_around() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let mut state = state(dir.path());
    // An unknown producer may start with any sequence number.
    append(
        &mut state,
        batch(0, i32::MAX - 1, 0, 2),
        AppendOrigin::Client,
    )
    .expect("appended");
    append(&mut state, batch(0, 0, 2, 3), AppendOrigin::Client).expect("wraps to 0");
    let gap = append(&mut state, batch(0, 4, 5, 1), AppendOrigin::Client);
    assert!(
        matches!(gap, Err(AppendError::OutOfOrderSequence(_))),
        "{gap:?}"
    );
    append(&mut state, batch(0, 4, 5, 1), AppendOrigin::Replication)
        .expect("followers do not check");
}

#[test]
fn a_new_epoch_starts_at_sequence_0_and_fences_the_old() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let mut state = state(dir.path());
    append(&mut state, batch(3, 0, 0, 2), AppendOrigin::Client).expect("appended");
    let wrong = append(&mut state, batch(4, 2, 2, 1), AppendOrigin::Client);
    assert!(
        matches!(wrong, Err(AppendError::OutOfOrderSequence(_))),
        "{wrong:?}"
    );
    append(&mut state, batch(4, 0, 2, 1), AppendOrigin::Client).expect("appended");
    let old = append(&mut state, batch(3, 2, 3, 1), AppendOrigin::Client);
    assert!(
        matches!(old, Err(AppendError::InvalidProducerEpoch(_))),
        "{old:?}"
    );
}

#[test]
fn the_last_five_batches_are_known_duplicates() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let mut state = state(dir.path());
    for n in 0..7 {
        append(
            &mut state,
            batch(0, n * 2, i64::from(n) * 2, 2),
            AppendOrigin::Client,
        )
        .expect("appended");
    }
    assert_eq!(state.find_same_sequence(&batch(0, 2, 99, 2)), None);
    let Some(SameSequence::Recent(known)) = state.find_same_sequence(&batch(0, 4, 99, 2)) else {
        panic!("it is among the last five")
    };
    assert_eq!((known.first_offset(), known.last_offset), (4, 5));
    assert_eq!(state.find_same_sequence(&batch(0, 4, 99, 3)), None);
    assert_eq!(state.find_same_sequence(&batch(1, 4, 99, 2)), None);
}

#[test]
fn a_duplicate_is_recognised_across_the_wrap() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let mut state = state(dir.path());
    append(&mut state, batch(0, i32::MAX, 0, 4), AppendOrigin::Client).expect("appended");
    assert!(
        state
            .find_same_sequence(&batch(0, i32::MAX, 50, 4))
            .is_some()
    );
}

#[test]
fn transactions_hold_the_first_unstable_offset_until_the_marker_is_replicated() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let mut state = state(dir.path());
    let data = ProducerBatch {
        is_transactional: true,
        ..batch(0, 0, 10, 2)
    };
    append(&mut state, data, AppendOrigin::Client).expect("appended");

    let plain = append(&mut state, batch(0, 2, 12, 1), AppendOrigin::Client);
    assert!(
        matches!(plain, Err(AppendError::InvalidTxnState(_))),
        "{plain:?}"
    );
    assert_eq!(state.first_unstable_offset(), Some(10));

    let completed = append(
        &mut state,
        marker(0, 12, false, 3),
        AppendOrigin::Coordinator,
    )
    .expect("appended")
    .expect("completed");
    assert_eq!(
        completed,
        CompletedTxn {
            producer_id: 7,
            first_offset: 10,
            last_offset: 12,
            is_aborted: true
        }
    );
    assert_eq!(state.last_stable_offset_after(&completed), 13);

    state.complete_txn(&completed);
    state.on_high_watermark_updated(12);
    assert_eq!(state.first_unstable_offset(), Some(10));
    state.on_high_watermark_updated(13);
    assert_eq!(state.first_unstable_offset(), None);

    let zombie = append(
        &mut state,
        marker(0, 13, false, 2),
        AppendOrigin::Coordinator,
    );
    assert!(
        matches!(zombie, Err(AppendError::TransactionCoordinatorFenced(_))),
        "{zombie:?}"
    );
}

#[test]
fn a_snapshot_has_kafkas_bytes() {
    let mut entry = ProducerEntry::empty();
    entry.producer_epoch = 2;
    entry.last_timestamp = 0x0000_01a2_05c0_2cf0;
    entry.coordinator_epoch = 0;
    let bytes = snapshot_bytes(&BTreeMap::from([(1000, entry.clone())]));
    let expected = "00011957e6770000000100000000000003e80002ffffffffffffffffffffffff\
                    00000000000001a205c02cf000000000ffffffffffffffff";
    assert_eq!(
        bytes.iter().map(|b| format!("{b:02x}")).collect::<String>(),
        expected
    );
    assert_eq!(parse_snapshot(&bytes), Ok(vec![(1000, entry)]));
    for cut in 0..bytes.len() {
        assert!(parse_snapshot(&bytes[..cut]).is_err());
    }
}

#[test]
fn state_comes_back_from_the_newest_whole_snapshot() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let mut before = state(dir.path());
    append(&mut before, batch(0, 0, 0, 3), AppendOrigin::Client).expect("appended");
    before.take_snapshot(true).expect("written");
    append(&mut before, batch(0, 3, 3, 3), AppendOrigin::Client).expect("appended");

    let torn = before.take_snapshot(true).expect("written").expect("new");
    fs::write_synced(&torn, b"torn").expect("written");
    let mut after = state(dir.path());
    after.truncate_and_reload(-1, 6).expect("reloaded");
    assert_eq!(
        (
            after.map_end_offset(),
            after.active_producers()[0].last_sequence
        ),
        (3, 2)
    );
    assert!(!fs::exists(&torn));
}

#[test]
fn the_last_entry_of_a_producer_in_a_snapshot_is_the_one_that_kafka_writes() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let mut state = state(dir.path());
    for n in 0..7 {
        let batch = ProducerBatch {
            is_transactional: true,
            max_timestamp: 100 - i64::from(n),
            ..batch(0, n, i64::from(n), 1)
        };
        append(&mut state, batch, AppendOrigin::Client).expect("appended");
    }

    let bytes = snapshot_bytes(&state.producers);
    let entries = snapshot_entries(&bytes).expect("valid");
    let last = SnapshotProducer {
        producer_id: 7,
        producer_epoch: 0,
        coordinator_epoch: -1,
        current_txn_first_offset: Some(0),
        last_timestamp: 94,
        last_batch: Some((6, 6, 6, 0)),
    };
    assert_eq!((entries.len(), entries.last()), (5, Some(&last)));
    assert!(entries.iter().all(|entry| entry.last_timestamp <= 94));
    assert_eq!(snapshot_producers(&bytes), Ok(vec![last]));
}

#[test]
fn stray_snapshots_are_removed_except_the_last_shutdown_snapshot() {
    let dir = tempfile::tempdir().expect("temporary directory");
    for offset in [0, 5, 10, 15, 20, 25] {
        fs::write_synced(&dir.path().join(format!("{offset:020}.snapshot")), b"").expect("written");
    }
    let mut state = state(dir.path());
    state.remove_stray_snapshots(&[0, 10, 20]).expect("removed");
    assert_eq!(state.snapshots, BTreeSet::from([0, 10, 20, 25]));
    state.remove_stray_snapshots(&[0, 10, 30]).expect("removed");
    assert_eq!(state.snapshots, BTreeSet::from([0, 10]));
}
