use proptest::prelude::*;

use super::*;
use crate::records::SegmentState::{CopyFinished, CopyStarted, DeleteFinished, DeleteStarted};

const FINISHED: &[SegmentState] = &[CopyStarted, CopyFinished];
const DELETING: &[SegmentState] = &[CopyStarted, CopyFinished, DeleteStarted];
const FIRST_EPOCH: &[(i32, i64)] = &[(0, 0)];

/// Returns a segment of a history. Each record takes a byte, and its timestamp is its offset.
fn segment(id: u128, offsets: Range<i64>, history: &[(i32, i64)]) -> SegmentMetadata {
    let first = history.partition_point(|entry| entry.1 <= offsets.start) - 1;
    SegmentMetadata {
        topic: "t".to_owned(),
        id: Uuid::from_u128(id),
        start_offset: offsets.start,
        end_offset: offsets.end - 1,
        max_timestamp_ms: offsets.end - 1,
        leader_epochs: history[first..]
            .iter()
            .filter(|entry| entry.1 < offsets.end)
            .map(|entry| (entry.0, entry.1.max(offsets.start)))
            .collect(),
        size_bytes: offsets.end.abs_diff(offsets.start),
        ..Default::default()
    }
}

fn apply_states(list: &mut SegmentList, segment: &SegmentMetadata, states: &[SegmentState]) {
    for &state in states {
        let value = Event::new(segment, state).encode().expect("encoded");
        list.apply(
            &Event::decode(value)
                .expect("decoded")
                .expect("a known type"),
        );
    }
}

fn list_of_finished(ranges: &[(i64, i64)], history: &[(i32, i64)]) -> SegmentList {
    let mut list = SegmentList::default();
    (0..).zip(ranges).for_each(|(id, range)| {
        apply_states(&mut list, &segment(id, range.0..range.1, history), FINISHED)
    });
    list
}

fn view<'a>(list: &'a SegmentList, epochs: &'a [(i32, i64)], local: Range<i64>) -> ReplicaView<'a> {
    ReplicaView {
        list,
        epochs,
        log_start_offset: epochs[0].1,
        local_log_start_offset: local.start,
        log_end_offset: local.end,
        without: &[],
    }
}

fn expire_by_size(view: ReplicaView<'_>, bytes: i64, local: &[(i64, u64)]) -> i64 {
    view.expiry(Retention { ms: -1, bytes }, local, 0)
        .log_start_offset
}

fn deletable_ids(view: ReplicaView<'_>) -> Vec<u8> {
    view.garbage(9, true)
        .iter()
        .map(|segment| segment.id.0[15])
        .collect()
}

#[test]
fn kafka_20732_data_in_both_tiers_counts_once_for_retention() {
    let list = list_of_finished(&[(0, 10), (10, 20), (20, 30)], FIRST_EPOCH);
    let local = [(0, 10), (10, 10), (20, 10), (30, 5)];
    let starts = [35, 26, 25, 15, 0]
        .map(|bytes| expire_by_size(view(&list, FIRST_EPOCH, 0..35), bytes, &local));
    assert_eq!(starts, [0, 0, 10, 20, 30]);
}

#[test]
fn kafka_17062_failed_uploads_do_not_count_and_go_once_they_are_replaced() {
    let mut list = list_of_finished(&[(0, 10), (10, 20)], FIRST_EPOCH);
    apply_states(&mut list, &segment(7, 10..20, FIRST_EPOCH), &[CopyStarted]);
    apply_states(&mut list, &segment(8, 20..30, FIRST_EPOCH), &[CopyStarted]);
    let view = view(&list, FIRST_EPOCH, 20..30);
    assert_eq!(
        [21, 20].map(|bytes| expire_by_size(view, bytes, &[(20, 10)])),
        [0, 10]
    );
    assert_eq!(
        (view.highest_remote_offset(), deletable_ids(view)),
        (19, vec![7])
    );
}

#[test]
fn kafka_15241_diverged_segments_are_not_read_or_continued() {
    let mut list = list_of_finished(&[(0, 10), (10, 20), (20, 30)], FIRST_EPOCH);
    let elected = [(0, 0), (1, 15)];
    let unclean = view(&list, &elected, 0..40);
    assert_eq!(
        (
            unclean.highest_remote_offset(),
            unclean.span(12).map(|span| span.end_offset),
            unclean.span(15)
        ),
        (9, Some(14), None)
    );
    assert!(deletable_ids(unclean).is_empty());
    apply_states(&mut list, &segment(3, 12..25, &elected), FINISHED);
    assert_eq!(view(&list, &elected, 0..40).highest_remote_offset(), 24);
    assert_eq!(
        [0, 1].map(|choice| list
            .holding(0, 13, choice)
            .map(|segment| segment.end_offset)),
        [Some(19), Some(24)]
    );
    assert_eq!(deletable_ids(view(&list, &[(1, 16)], 25..40)), [0, 1, 2]);
}

#[test]
fn kafka_16890_16511_15479_retention_handles_overlaps_and_epoch_changes() {
    let history = [(5, 0), (6, 15), (7, 15), (9, 100)];
    let list = list_of_finished(&[(0, 51), (14, 151), (140, 200)], &history);
    let by_time = |epochs: &[(i32, i64)], now_ms| {
        view(&list, epochs, 200..200).expiry(Retention { ms: 10, bytes: -1 }, &[], now_ms)
    };
    assert_eq!(
        by_time(&[(5, 0), (7, 15), (9, 100)], 61),
        RetentionResult {
            log_start_offset: 51,
            next_ms: Some(161)
        }
    );
    let shortened = [(7, 51), (9, 100)];
    assert_eq!(
        [160, 161, 210].map(|now_ms| by_time(&shortened, now_ms).log_start_offset),
        [51, 151, 200]
    );
    assert_eq!(deletable_ids(view(&list, &shortened, 200..200)), [0]);
    assert_eq!(deletable_ids(view(&list, &[(9, 200)], 200..200)), [0, 1, 2]);
}

#[test]
fn kafka_17995_a_huge_retention_expires_nothing() {
    let list = list_of_finished(&[(0, 10)], FIRST_EPOCH);
    let expiry = view(&list, FIRST_EPOCH, 10..10).expiry(
        Retention {
            ms: i64::MAX,
            bytes: i64::MAX,
        },
        &[],
        1 << 50,
    );
    assert_eq!(
        expiry,
        RetentionResult {
            log_start_offset: 0,
            next_ms: None
        }
    );
}

#[test]
fn only_a_recorded_deletion_raises_the_log_start() {
    let mut list = list_of_finished(&[(20, 30)], FIRST_EPOCH);
    apply_states(
        &mut list,
        &segment(6, 0..10, FIRST_EPOCH),
        &[CopyStarted, DeleteStarted, DeleteFinished],
    );

    let lacking = view(&list, FIRST_EPOCH, 30..35);
    assert_eq!(
        (
            lacking.proven_log_start_offset(),
            expire_by_size(lacking, 0, &[(30, 5)])
        ),
        (None, 0)
    );
    assert_eq!(lacking.find_span(0, &mut |_, _| true), Err(0));

    apply_states(&mut list, &segment(8, 10..20, FIRST_EPOCH), DELETING);
    assert_eq!(
        view(&list, FIRST_EPOCH, 30..35).proven_log_start_offset(),
        None
    );

    apply_states(&mut list, &segment(7, 0..10, FIRST_EPOCH), DELETING);
    assert_eq!(
        view(&list, FIRST_EPOCH, 30..35).proven_log_start_offset(),
        Some(20)
    );
}

#[test]
fn a_deletion_that_a_deposed_leader_began_is_undone() {
    let mut list = SegmentList::default();
    let stored = [
        segment(0, 0..10, FIRST_EPOCH),
        segment(1, 10..20, FIRST_EPOCH),
    ];
    stored
        .iter()
        .for_each(|segment| apply_states(&mut list, segment, DELETING));
    let needy = view(&list, FIRST_EPOCH, 20..25);
    assert!(deletable_ids(needy).is_empty() && needy.repair_events(&stored[..1]).is_empty());
    needy
        .repair_events(&stored)
        .iter()
        .for_each(|event| list.apply(event));
    assert!(view(&list, FIRST_EPOCH, 20..25).holes().is_empty());
}

#[test]
fn a_leader_leaves_the_segments_of_its_successors_alone() {
    let list = list_of_finished(&[(0, 10)], &[(10, 0)]);
    assert!(view(&list, &[(9, 50)], 50..60).garbage(9, false).is_empty());
}

#[test]
fn late_records_do_not_bring_a_segment_back() {
    let mut list = SegmentList::default();
    let only = segment(0, 0..10, FIRST_EPOCH);
    apply_states(
        &mut list,
        &only,
        &[CopyStarted, CopyFinished, CopyStarted, DeleteFinished],
    );
    assert_eq!(list.state(only.id), Some(CopyFinished));
    apply_states(
        &mut list,
        &only,
        &[DeleteStarted, CopyFinished, DeleteFinished, CopyFinished],
    );
    assert!(list.is_empty());
}

proptest! {
    /// Two histories diverge at `fork`, and both have segments with arbitrary boundaries.
    #[test]
    fn decisions_match_a_per_offset_model(
        uploads in prop::collection::vec((0..50_i64, 1..12_i64, any::<bool>(), 1..4_usize), 0..40),
        fork in 6..50_i64, start in 0..5_i64, local_start in 5..60_i64, limit in 0..70_i64,
    ) {
        let (ours, theirs) = ([(0, 0), (1, 5), (3, fork)], [(0, 0), (1, 5), (2, fork + 3)]);
        let (mut list, mut has) = (SegmentList::default(), [false; 64]);
        for (id, &(from, count, is_ours, steps)) in (0..).zip(&uploads) {
            apply_states(&mut list, &segment(id, from..from + count, if is_ours { &ours } else { &theirs }), &DELETING[..steps]);
            (from..from + count).filter(|&offset| steps == 2 && (is_ours || offset < fork)).for_each(|offset| has[offset as usize] = true);
        }
        let epochs = [(0, start), ours[1], ours[2]];
        let needless: Vec<Uuid> = view(&list, &epochs, local_start..64).garbage(3, true).iter().map(|segment| segment.id).collect();
        let view = ReplicaView { without: &needless, ..view(&list, &epochs, local_start..64) };
        for offset in start..64 {
            let has = has[offset as usize];
            prop_assert_eq!(view.span(offset).is_some_and(|span| (span.start_offset..=span.end_offset).contains(&offset)), has);
            prop_assert_eq!(view.holes().iter().any(|hole| hole.contains(&offset)), !has && offset < local_start);
            prop_assert!(has || !(local_start..=view.highest_remote_offset()).contains(&offset));
        }
        let local: Vec<(i64, u64)> = (local_start..64).step_by(7).map(|base| (base, base.abs_diff(64).min(7))).collect();
        let new_start = expire_by_size(view, limit, &local);
        prop_assert!(new_start == start || 64 - new_start >= limit);
    }

    #[test]
    fn a_corrupted_record_is_rejected_or_harmless(changes in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..4)) {
        let written = Event::new(&segment(1, 3..9, &[(0, 0), (2, 5)]), CopyStarted);
        let mut value = written.encode().expect("encoded").to_vec();
        changes.iter().for_each(|(at, byte)| *at.get_mut(&mut value) = *byte);
        let read = Event::decode(value.into());
        prop_assert!(!changes.is_empty() || read == Ok(Some(written)));
        if let Ok(Some(event)) = read {
            let mut list = SegmentList::default();
            list.apply(&Event { state: CopyFinished, ..event });
            prop_assert!(view(&list, FIRST_EPOCH, 4..9).highest_remote_offset() < 9);
        }
    }
}
