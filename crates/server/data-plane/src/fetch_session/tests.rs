use ottla_replication::waiters::WaiterSet;
use ottla_wire::protocol::records::Records;

use super::*;

fn partition_fetch(partition: i32) -> PartitionFetch {
    PartitionFetch {
        topic: TopicKey::Name("t".into()),
        partition,
        current_leader_epoch: -1,
        fetch_offset: 0,
        last_fetched_epoch: -1,
        log_start_offset: -1,
        max_bytes: 100,
        session_index: 0,
    }
}

fn partition_result(
    partition: i32,
    high_watermark: i64,
    records: &'static [u8],
) -> (TopicKey, PartitionData) {
    let records = Some(Records::Bytes(bytes::Bytes::from_static(records)));
    let data = PartitionData {
        partition_index: partition,
        high_watermark,
        records,
        ..PartitionData::default()
    };
    (TopicKey::Name("t".into()), data)
}

fn partitions(results: &[(TopicKey, PartitionData)]) -> Vec<i32> {
    results
        .iter()
        .map(|(_, data)| data.partition_index)
        .collect()
}

fn sessions(max: usize) -> FetchSessions {
    FetchSessions::new(max, Random::new(1))
}

const CONSUMER: ReaderProperties = ReaderProperties {
    isolation: FetchIsolation::HighWatermark,
    follower: None,
    registered_epoch: None,
    reads_followers: true,
    place: None,
    rights: None,
};
const CLIENT: SessionParams = SessionParams {
    uses_topic_ids: false,
    is_privileged: false,
    owner: None,
    reader: CONSUMER,
};

fn new_session(sessions: &FetchSessions, count: i32, now_ms: u64) -> i32 {
    new_session_with_params(CLIENT, sessions, count, now_ms)
}

fn new_session_with_params(
    terms: SessionParams,
    sessions: &FetchSessions,
    count: i32,
    now_ms: u64,
) -> i32 {
    let context = sessions
        .open(
            0,
            0,
            terms,
            (0..count).map(partition_fetch).collect(),
            &[],
            now_ms,
        )
        .expect("a full request");
    let results = (0..count)
        .map(|partition| partition_result(partition, 0, b""))
        .collect();
    sessions.close(&context, results, now_ms).0
}

#[test]
fn only_its_owner_continues_or_closes_a_session() {
    let sessions = sessions(10);
    let of = |user| SessionParams {
        owner: Some(Arc::new(Principal::user(user))),
        ..CLIENT
    };
    let id = new_session_with_params(of("alice"), &sessions, 1, 0);
    let open = |user, epoch| sessions.open(id, epoch, of(user), vec![], &[], 0).err();
    assert_eq!(
        [open("eve", 1), open("eve", FINAL_EPOCH), open("alice", 1)],
        [Some(ErrorCode::FetchSessionIdNotFound), None, None]
    );
}

#[test]
fn an_overlong_topic_name_gets_no_session() {
    let sessions = sessions(10);
    let long = PartitionFetch {
        topic: TopicKey::Name("t".repeat(1000).into()),
        ..partition_fetch(0)
    };
    let context = sessions
        .open(0, 0, CLIENT, vec![long], &[], 0)
        .expect("a full request");
    assert_eq!(sessions.close(&context, Vec::new(), 0).0, NO_SESSION);
}

#[test]
fn an_incremental_response_leaves_out_what_did_not_change() {
    let sessions = sessions(10);
    let id = new_session(&sessions, 3, 0);
    assert_ne!(id, 0);
    let context = sessions
        .open(id, 1, CLIENT, vec![], &[], 0)
        .expect("the session");
    assert_eq!(context.wanted.len(), 3);

    let (same, told) = sessions.close(
        &context,
        vec![
            partition_result(0, 0, b""),
            partition_result(1, 5, b"x"),
            partition_result(2, 0, b""),
        ],
        0,
    );
    assert_eq!((same, partitions(&told)), (id, vec![1]));

    // The partition that had records comes last in the next request.
    let context = sessions
        .open(id, 2, CLIENT, vec![], &[], 0)
        .expect("the session");
    assert_eq!(
        context
            .wanted
            .iter()
            .map(|wanted| wanted.partition)
            .collect::<Vec<_>>(),
        [0, 2, 1]
    );
}

#[test]
fn busy_partitions_do_not_starve_an_oversized_batch() {
    const COUNT: i32 = 5;

    for (large, busy) in (0..COUNT).flat_map(|large| (0..1 << COUNT).map(move |busy| (large, busy)))
    {
        let sessions = sessions(1);
        let id = new_session(&sessions, COUNT, 0);
        let is_sent = (1..=2).any(|epoch| {
            let context = sessions
                .open(id, epoch, CLIENT, vec![], &[], 0)
                .expect("the session");
            let is_busy = |partition: i32| partition != large && busy >> partition & 1 == 1;
            let first = partitions_to_read(&context)
                .into_iter()
                .find(|&partition| partition == large || is_busy(partition));

            let answer = |partition| {
                partition_result(
                    partition,
                    1,
                    if is_busy(partition) || first == Some(partition) {
                        b"x"
                    } else {
                        b""
                    },
                )
            };

            sessions.close(
                &context,
                partitions_to_read(&context)
                    .into_iter()
                    .map(answer)
                    .collect(),
                0,
            );

            first == Some(large)
        });

        assert!(is_sent, "partition {large} beside {busy:05b}");
    }
}

#[test]
fn a_partition_error_and_its_recovery_are_both_reported() {
    let sessions = sessions(10);
    let id = new_session(&sessions, 1, 0);
    let context = sessions
        .open(id, 1, CLIENT, vec![], &[], 0)
        .expect("the session");
    let mut failed = partition_result(0, 0, b"");
    failed.1.error_code = ErrorCode::KafkaStorageError.code();
    assert_eq!(sessions.close(&context, vec![failed], 0).1.len(), 1);
    let context = sessions
        .open(id, 2, CLIENT, vec![], &[], 0)
        .expect("the session");
    assert_eq!(
        sessions
            .close(&context, vec![partition_result(0, 0, b"")], 0)
            .1
            .len(),
        1
    );
}

#[test]
fn forgotten_partitions_leave_and_an_empty_session_ends() {
    let sessions = sessions(10);
    let id = new_session(&sessions, 3, 0);
    let gone = |partition| (TopicKey::Name("t".into()), partition);
    let context = sessions
        .open(id, 1, CLIENT, vec![], &[gone(1)], 0)
        .expect("the session");
    assert_eq!(
        context
            .wanted
            .iter()
            .map(|wanted| wanted.partition)
            .collect::<Vec<_>>(),
        [0, 2]
    );

    sessions
        .open(id, 2, CLIENT, vec![], &[gone(0), gone(2)], 0)
        .expect("the session");
    assert_eq!(
        sessions.open(id, 3, CLIENT, vec![], &[], 0).err(),
        Some(ErrorCode::FetchSessionIdNotFound)
    );
}

#[test]
fn wrong_ids_epochs_and_topic_forms_are_refused() {
    let sessions = sessions(10);
    let id = new_session(&sessions, 1, 0);
    assert_eq!(
        sessions.open(id ^ 1, 1, CLIENT, vec![], &[], 0).err(),
        Some(ErrorCode::FetchSessionIdNotFound)
    );
    assert_eq!(
        sessions.open(id, 2, CLIENT, vec![], &[], 0).err(),
        Some(ErrorCode::InvalidFetchSessionEpoch)
    );
    assert_eq!(
        sessions
            .open(
                id,
                1,
                SessionParams {
                    uses_topic_ids: true,
                    ..CLIENT
                },
                vec![],
                &[],
                0
            )
            .err(),
        Some(ErrorCode::FetchSessionTopicIdError)
    );

    sessions
        .open(id, -1, CLIENT, vec![], &[], 0)
        .expect("closing");
    assert_eq!(
        sessions.open(id, 1, CLIENT, vec![], &[], 0).err(),
        Some(ErrorCode::FetchSessionIdNotFound)
    );
}

#[test]
fn a_full_cache_gives_no_session_until_one_is_stale_or_smaller() {
    let sessions = sessions(1);
    let first = new_session(&sessions, 2, 0);
    assert_eq!(new_session(&sessions, 9, 1), 0);
    assert_ne!(new_session(&sessions, 9, EVICTION_AGE_MS + 1), 0);
    assert_eq!(
        sessions.open(first, 1, CLIENT, vec![], &[], 0).err(),
        Some(ErrorCode::FetchSessionIdNotFound)
    );
}

#[test]
fn follower_sessions_evict_client_sessions_but_not_the_reverse() {
    let sessions = sessions(1);
    let follower = || SessionParams {
        is_privileged: true,
        ..CLIENT
    };
    let client = new_session(&sessions, 9, 0);
    assert_ne!(client, 0);

    let first = new_session_with_params(follower(), &sessions, 1, 1);
    assert_ne!(first, 0);
    assert_eq!(
        sessions.open(client, 1, CLIENT, vec![], &[], 1).err(),
        Some(ErrorCode::FetchSessionIdNotFound)
    );

    sessions
        .open(first, 1, follower(), vec![], &[], EVICTION_AGE_MS)
        .expect("the follower's session");
    assert_eq!(new_session(&sessions, 9, EVICTION_AGE_MS + 2), 0);
    assert_ne!(
        new_session_with_params(follower(), &sessions, 9, EVICTION_AGE_MS + 2),
        0
    );
}

fn partitions_to_read(context: &FetchContext) -> Vec<i32> {
    context
        .wanted
        .iter()
        .map(|wanted| wanted.partition)
        .collect()
}

/// Returns a session whose partitions are all idle, and their waiters. Its next epoch is 2.
fn idle_session(sessions: &FetchSessions, count: i32) -> (i32, Vec<WaiterSet>) {
    let id = new_session(sessions, count, 0);
    let context = sessions
        .open(id, 1, CLIENT, vec![], &[], 0)
        .expect("the session");
    let sets: Vec<WaiterSet> = (0..count).map(|_| WaiterSet::default()).collect();
    for (set, wanted) in sets.iter().zip(&context.wanted) {
        set.watch(context.rest(wanted).expect("the latest request"), 0);
    }
    (id, sets)
}

#[test]
fn partitions_are_still_found_after_others_were_forgotten() {
    let sessions = sessions(10);
    let (id, sets) = idle_session(&sessions, 6);
    let open = |epoch, forgotten: &[i32]| {
        let forgotten: Vec<_> = forgotten
            .iter()
            .map(|&partition| (TopicKey::Name("t".into()), partition))
            .collect();
        sessions
            .open(id, epoch, CLIENT, vec![], &forgotten, 0)
            .expect("the session")
    };

    sets[0].wake_all();
    assert!(open(2, &[0]).wanted.is_empty());
    sets[4].wake_all();
    assert_eq!(partitions_to_read(&open(3, &[])), [4]);
    assert_eq!(
        partitions_to_read(&open(4, &[1, 2, 4])),
        [3, 5],
        "the holes are closed"
    );
    assert_eq!(sessions.size(), (1, 2));
}

#[test]
fn changed_acls_or_reader_kind_wake_all_partitions() {
    let seen_from = |reader| SessionParams { reader, ..CLIENT };
    for (terms, count) in [
        (CLIENT, 0),
        (
            SessionParams {
                is_privileged: true,
                ..CLIENT
            },
            3,
        ),
        (
            seen_from(ReaderProperties {
                rights: Some((2, IpAddr::from([127, 0, 0, 1]))),
                ..CONSUMER
            }),
            3,
        ),
        (
            seen_from(ReaderProperties {
                place: Some(("rack".to_owned(), "PLAINTEXT".into())),
                ..CONSUMER
            }),
            3,
        ),
        (
            seen_from(ReaderProperties {
                isolation: FetchIsolation::TransactionCommitted,
                ..CONSUMER
            }),
            3,
        ),
    ] {
        let sessions = sessions(10);
        let (id, _sets) = idle_session(&sessions, 3);
        assert_eq!(
            sessions
                .open(id, 2, terms, vec![], &[], 0)
                .expect("the session")
                .wanted
                .len(),
            count
        );
    }
}

#[test]
fn a_superseded_request_leaves_changed_partitions_to_the_newer_one() {
    let sessions = sessions(10);
    let (id, sets) = idle_session(&sessions, 2);
    let mut earlier = sessions
        .open(id, 2, CLIENT, vec![partition_fetch(0)], &[], 0)
        .expect("the session");
    let mut later = sessions
        .open(id, 3, CLIENT, vec![], &[], 0)
        .expect("the session");
    sets[1].wake_all();
    earlier.take_changed();
    later.take_changed();
    assert_eq!(
        (partitions_to_read(&earlier), partitions_to_read(&later)),
        (vec![0], vec![0, 1])
    );
    assert!(earlier.rest(&partition_fetch(0)).is_none());
}

#[test]
fn all_idle_partitions_are_reread_a_few_per_request() {
    let sessions = sessions(10);
    let (id, _sets) = idle_session(&sessions, 4);
    let open = |epoch, now_ms| {
        partitions_to_read(
            &sessions
                .open(id, epoch, CLIENT, vec![], &[], now_ms)
                .expect("the session"),
        )
    };
    assert_eq!(
        [
            open(2, 1),
            open(3, IDLE_REREAD_INTERVAL_MS / 2),
            open(4, IDLE_REREAD_INTERVAL_MS)
        ],
        [vec![], vec![0, 1], vec![0, 1, 2, 3]]
    );
}
