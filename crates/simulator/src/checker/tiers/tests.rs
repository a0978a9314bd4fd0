use ottla_wire::protocol::batch::BatchBuilder;
use ottla_wire::protocol::compression::Compression;
use serde_json::json;

use super::*;

const TIER_INVARIANT: Option<&str> = Some("records_are_on_disk_or_in_the_store");

/// Builds one batch per offset at leader epoch `epoch`, which is also embedded in the value.
fn log(offsets: Range<i64>, epoch: i32) -> Bytes {
    let batch = |offset: i64| {
        let mut batch = BatchBuilder::new(Compression::None)
            .base_offset(offset)
            .partition_leader_epoch(epoch);
        batch
            .append(
                0,
                None,
                Some(format!("{offset} in {epoch}").as_bytes()),
                &[],
            )
            .expect("appended");
        batch.finish_vec().expect("a batch")
    };
    offsets.flat_map(batch).collect()
}

fn records(offsets: Range<i64>, epoch: i32) -> Records {
    offsets
        .flat_map(|offset| segments::decode_records(&log(offset..offset + 1, epoch)))
        .collect()
}

fn with_flipped_bit(bytes: &Bytes) -> Bytes {
    let mut damaged = bytes.to_vec();
    damaged[bytes.len() - 2] ^= 1;
    damaged.into()
}

/// Builds a reference log of ten epoch-0 records, with `uploads` as remote segments 0, 1, ….
fn ledger(uploads: &[(Range<i64>, i32)]) -> ReferenceLog {
    let mut ledger = ReferenceLog {
        records: records(0..10, 0),
        was_tiered: true,
        ..Default::default()
    };
    (0..10).for_each(|offset| {
        ledger
            .retention
            .appended(offset, offset, offset * 1000, 100)
    });

    for (id, (offsets, epoch)) in (0..).zip(uploads) {
        let log = log(offsets.clone(), *epoch);
        let manifest = json!({
            "compression": false,
            "chunkIndex": { "originalFileSize": log.len() },
            "segmentIndexes": { "offset": { "size": 5 }, "transaction": null },
            "remoteLogSegmentMetadata": { "startOffset": offsets.start, "endOffset": offsets.end - 1 },
        });
        for (place, content) in [log, Bytes::from("index"), Bytes::from(manifest.to_string())]
            .into_iter()
            .enumerate()
        {
            ledger.object_changed(Uuid::from_u128(id), place, Some(content));
        }
    }

    ledger
}

fn violated_invariant(ledger: &mut ReferenceLog) -> Option<&'static str> {
    ledger
        .suspect_violation
        .take()
        .map(|suspect_violation| suspect_violation.invariant)
}

#[test]
fn local_segment_may_be_deleted_only_after_a_complete_upload() {
    let with = |place: usize, content: Option<Bytes>| {
        let mut ledger = ledger(&[(0..5, 0)]);
        ledger.object_changed(Uuid::ZERO, place, content);
        assert_eq!(
            violated_invariant(&mut ledger),
            None,
            "the disks still have the records"
        );
        ledger.offloaded(1, 0..5);
        violated_invariant(&mut ledger)
    };
    assert_eq!(with(0, Some(log(0..5, 0))), None);
    assert_eq!(
        [0, 1, 2].map(|place| with(place, None)),
        [TIER_INVARIANT; 3]
    );
    assert_eq!(
        [log(0..4, 0), log(0..5, 1), with_flipped_bit(&log(0..5, 0))].map(|log| with(0, Some(log))),
        [TIER_INVARIANT; 3]
    );
    assert_eq!(with(1, Some(Bytes::from("ind"))), TIER_INVARIANT);
}

#[test]
fn remote_object_is_deletable_only_if_its_retained_records_exist_elsewhere() {
    let deleting_first = |second: Range<i64>, deletable_below: i64| {
        let mut ledger = ReferenceLog {
            deletable_below,
            offloaded_below: 8,
            ..ledger(&[(0..5, 0), (second, 0)])
        };
        ledger.object_changed(Uuid::ZERO, 2, None);
        violated_invariant(&mut ledger)
    };
    assert_eq!(
        [
            deleting_first(0..8, 0),
            deleting_first(3..8, 3),
            deleting_first(3..8, 2)
        ],
        [None, None, TIER_INVARIANT]
    );
}

#[test]
fn leader_epochs_select_between_divergent_remote_histories() {
    let ledger = ledger(&[(0..5, 0), (3..5, 1)]);
    let of = |epochs: &[(i64, i32)]| ledger.remote_records(3..5, &epochs.iter().copied().collect());
    assert_eq!(
        [of(&[(0, 0)]), of(&[(0, 0), (3, 1)]), of(&[(0, 2)])],
        [records(3..5, 0), records(3..5, 1), Records::new()]
    );
}

#[test]
fn log_start_may_advance_only_as_retention_allows() {
    let highest_start = |is_tiered: bool, ms: Option<i64>, bytes: Option<i64>| {
        let mut ledger = ledger(&[(0..5, 0)]);
        ledger.apply_tier_configs(is_tiered, Limits { ms, bytes }, false);
        ledger.expire(10_000);
        (0..10).find(|start| {
            ledger.check_log_start(1, start + 1);
            violated_invariant(&mut ledger) == Some("the_log_start_obeys_retention")
        })
    };
    assert_eq!(highest_start(true, None, None), Some(0));
    assert_eq!(highest_start(true, Some(7500), None), Some(3));
    assert_eq!(highest_start(true, None, Some(400)), Some(6));
    assert_eq!(highest_start(false, None, None), Some(5));
}

#[test]
fn a_remote_read_has_the_committed_bytes() {
    let reading = |batches: Bytes| {
        let mut ledger = ledger(&[]);
        ledger.check_remote_read(1, &batches, None);
        violated_invariant(&mut ledger)
    };
    assert_eq!(reading(log(0..5, 0)), None);
    assert_eq!(
        [log(0..5, 1), with_flipped_bit(&log(0..5, 0))].map(reading),
        [Some("remote_reads_are_true"); 2]
    );
}

#[test]
fn a_remote_read_names_the_aborted_transactions_and_no_others() {
    let reading = |commits: bool, aborted: &AbortedTransactions| {
        let mut batch = BatchBuilder::new(Compression::None)
            .producer(7, 0, 0)
            .transactional(true);
        batch.append(0, None, None, &[]).expect("appended");
        let batch = batch.finish().expect("a batch");

        let marker = segments::Record {
            kind: RecordKind::Marker {
                producer_id: 7,
                commits,
            },
            key: None,
            value: None,
        };

        let mut ledger = ReferenceLog {
            records: segments::decode_records(&batch)
                .into_iter()
                .chain([(9, marker)])
                .collect(),
            ..Default::default()
        };
        ledger.check_remote_read(1, &batch, Some(aborted));
        violated_invariant(&mut ledger)
    };

    assert_eq!([reading(true, &[]), reading(false, &[(7, 0)])], [None; 2]);
    assert_eq!(
        [
            reading(false, &[]),
            reading(false, &[(7, 1)]),
            reading(true, &[(7, 0)])
        ],
        [Some("aborted_records_stay_hidden"); 3]
    );
}

#[test]
fn unreachable_segments_are_reported_as_orphans() {
    let reason = |ledger: ReferenceLog, is_listed: bool| {
        ledger
            .find_orphan_segment(|_| is_listed)
            .map(|(_, reason)| reason)
    };
    let sound = || ledger(&[(0..5, 0)]);
    assert_eq!(
        reason(
            ReferenceLog {
                log_start_offset: 4,
                ..sound()
            },
            true
        ),
        None
    );
    assert_eq!(
        reason(
            ReferenceLog {
                log_start_offset: 5,
                ..sound()
            },
            true
        ),
        Some("lies below the log start")
    );

    assert_eq!(reason(sound(), false), Some("is not listed as finished"));
    assert_eq!(
        reason(ledger(&[(0..5, 1)]), true),
        Some("has records that were never committed")
    );

    let mut halved = sound();
    let mut old = sound();
    halved.object_changed(Uuid::ZERO, 2, None);
    assert_eq!(reason(halved, true), Some("is not whole"));

    old.apply_tier_configs(
        true,
        Limits {
            ms: Some(1),
            bytes: None,
        },
        true,
    );

    old.expire(10_000);
    assert_eq!(reason(old, true), Some("has expired"));
}

#[test]
fn objects_of_unknown_topics_are_reported_as_orphans() {
    let mut checker = InvariantChecker::new(false);
    let id = Uuid::from_u128(5);
    checker.ledgers.insert((id, 0), ledger(&[]));
    checker.object_changed("ottla/owner", Some(Bytes::new()));
    for (name, words) in [
        ("stray".to_owned(), "belongs to no partition"),
        (format!("t-{id}/0/{:020}-{id}.log", 0), "is deleted"),
    ] {
        checker.object_changed(&name, Some(Bytes::new()));
        assert!(
            checker
                .unfinished_tiering(&[])
                .is_some_and(|violation| violation.detail.contains(words)),
            "{name}"
        );
        checker.object_changed(&name, None);
        assert!(checker.unfinished_tiering(&[]).is_none());
    }
}
