use ottla_wire::common::uuid::Uuid;

use super::*;
use crate::raft::control::{control_batch, data_batch};
use crate::raft::election::VoteAsked;
use crate::raft::fetching::{FetchAnswer, FetchAsked, FetchError, FetchedContent, SnapshotRange};
use crate::raft::log::{MemoryLog, RaftLog};
use crate::raft::reconfiguration::{VoterChange, VoterChangeRefusal};
use crate::raft::voters::Voter;

fn replica_key(id: i32) -> ReplicaKey {
    ReplicaKey {
        id,
        directory_id: Uuid::from_u128(1000 + id as u128),
    }
}

fn voter_history(ids: &[i32]) -> VoterHistory {
    let voters = ids.iter().map(|&id| Voter {
        key: replica_key(id),
        endpoints: Vec::new(),
        kraft_versions: (0, 1),
    });
    let mut history = VoterHistory::default();
    history.load_snapshot(0, 1, Some(VoterSet::new(voters)));
    history
}

const EMPTY_LOG_END: LogEnd = LogEnd {
    last_epoch: 0,
    end_offset: 0,
};

fn engine(id: i32, voters: &[i32], stored: Option<QuorumState>, log_end: LogEnd) -> Engine {
    Engine::new(
        RaftOptions::new(replica_key(id)),
        stored,
        log_end,
        voter_history(voters),
        Random::new(id as u64),
        0,
    )
}

fn vote(epoch: i32, leader_id: Option<i32>, granted: bool) -> VoteAnswer {
    VoteAnswer {
        error: ErrorCode::None,
        epoch,
        leader_id,
        granted,
    }
}

/// Elects node 1 with node 2's vote. Returns its engine, its one-batch log and the election time.
fn leader_of_three() -> (Engine, MemoryLog, u64) {
    elect(engine(1, &[1, 2, 3], None, EMPTY_LOG_END))
}

fn elect(mut engine: Engine) -> (Engine, MemoryLog, u64) {
    let now = engine.next_deadline_ms().expect("an election timeout");
    engine.handle(Event::Tick, now);

    engine.handle(
        Event::VoteAnswered {
            from: 2,
            epoch: 0,
            pre_vote: true,
            answer: vote(0, None, true),
        },
        now,
    );

    let commands = engine.handle(
        Event::VoteAnswered {
            from: 2,
            epoch: 1,
            pre_vote: false,
            answer: vote(1, None, true),
        },
        now,
    );

    let mut log = MemoryLog::default();
    for command in commands {
        if let Command::AppendControl { epoch, records } = command {
            log.append_as_leader(
                &control_batch(0, epoch, 0, &records).expect("a batch"),
                epoch,
            )
            .expect("appended");
        }
    }

    assert!(engine.is_leader());
    engine.handle(Event::Appended(log_end_of(&log)), now);
    engine.handle(
        Event::Flushed {
            end_offset: log.end_offset(),
        },
        now,
    );
    (engine, log, now)
}

fn log_end_of(log: &MemoryLog) -> LogEnd {
    LogEnd {
        last_epoch: log.last_epoch(),
        end_offset: log.end_offset(),
    }
}

fn fetch(from: ReplicaKey, epoch: i32, fetch_offset: i64, last_fetched_epoch: i32) -> FetchAsked {
    FetchAsked {
        from,
        epoch,
        fetch_offset,
        last_fetched_epoch,
        max_bytes: 1000,
    }
}

#[test]
fn the_only_voter_elects_itself_at_once() {
    let mut engine = engine(1, &[1], None, EMPTY_LOG_END);
    let commands = engine.handle(Event::Tick, 0);
    let persisted = QuorumState {
        epoch: 1,
        leader_id: Some(1),
        voted: None,
    };
    assert_eq!(commands[0], Command::Persist(persisted));

    let Command::AppendControl { epoch: 1, records } = &commands[1] else {
        panic!("{commands:?}")
    };
    assert!(matches!(
        records[..],
        [
            RaftRecord::LeaderChange(_),
            RaftRecord::KRaftVersion(1),
            RaftRecord::Voters(_)
        ]
    ));
    assert_eq!(
        commands[2],
        Command::BecameLeader {
            epoch: 1,
            epoch_start_offset: 0
        }
    );
    assert_eq!(commands.len(), 3);
    assert_eq!(engine.handle(Event::Tick, 1), []);
    assert_eq!(engine.next_deadline_ms(), None);
}

#[test]
fn only_what_is_durable_is_committed() {
    let mut engine = engine(1, &[1], None, EMPTY_LOG_END);
    engine.handle(Event::Tick, 0);
    assert_eq!(
        engine.handle(
            Event::Appended(LogEnd {
                last_epoch: 1,
                end_offset: 5
            }),
            0
        ),
        []
    );
    assert_eq!(engine.high_watermark(), None);
    assert_eq!(
        engine.handle(Event::Flushed { end_offset: 5 }, 0),
        [Command::HighWatermark(5)]
    );

    engine.handle(
        Event::Appended(LogEnd {
            last_epoch: 1,
            end_offset: 9,
        }),
        0,
    );
    assert_eq!(engine.handle(Event::Flushed { end_offset: 5 }, 0), []);
    assert_eq!(
        engine.handle(Event::Flushed { end_offset: 9 }, 0),
        [Command::HighWatermark(9)]
    );
}

#[test]
fn truncation_lowers_the_flushed_offset() {
    let mut engine = engine(
        1,
        &[1],
        None,
        LogEnd {
            last_epoch: 1,
            end_offset: 20,
        },
    );

    engine.handle(
        Event::Truncated(LogEnd {
            last_epoch: 1,
            end_offset: 10,
        }),
        0,
    );

    engine.handle(Event::Tick, 0);
    engine.handle(
        Event::Appended(LogEnd {
            last_epoch: 2,
            end_offset: 15,
        }),
        0,
    );
    assert_eq!(
        engine.handle(Event::Flushed { end_offset: 10 }, 0),
        [],
        "offsets 10 to 14 are new and not on disk"
    );
    assert_eq!(
        engine.handle(Event::Flushed { end_offset: 15 }, 0),
        [Command::HighWatermark(15)]
    );
}

#[test]
fn a_former_leader_takes_a_new_epoch() {
    let stored = Some(QuorumState {
        epoch: 4,
        leader_id: Some(1),
        voted: None,
    });

    let mut engine = engine(
        1,
        &[1],
        stored,
        LogEnd {
            last_epoch: 4,
            end_offset: 50,
        },
    );
    assert_eq!(engine.state().name(), "Resigned");

    let commands = engine.handle(Event::Tick, 0);
    assert!(commands.contains(&Command::BecameLeader {
        epoch: 5,
        epoch_start_offset: 50
    }));
}

#[test]
fn the_log_epoch_overrides_an_older_quorum_state() {
    let engine = engine(
        1,
        &[1],
        None,
        LogEnd {
            last_epoch: 7,
            end_offset: 50,
        },
    );
    assert_eq!((engine.epoch(), engine.state().name()), (7, "Unattached"));
}

#[test]
fn a_pre_vote_precedes_the_election() {
    let mut engine = engine(1, &[1, 2, 3], None, EMPTY_LOG_END);
    assert_eq!(engine.handle(Event::Tick, 0), []);
    let deadline = engine.next_deadline_ms().expect("an election timeout");
    assert_eq!(
        engine.handle(Event::Tick, deadline),
        [Command::RequestVotes {
            epoch: 0,
            pre_vote: true,
            log_end: EMPTY_LOG_END
        }]
    );

    let commands = engine.handle(
        Event::VoteAnswered {
            from: 2,
            epoch: 0,
            pre_vote: true,
            answer: vote(0, None, true),
        },
        deadline,
    );
    assert_eq!(
        commands[0],
        Command::Persist(QuorumState {
            epoch: 1,
            leader_id: None,
            voted: Some(replica_key(1))
        })
    );
    assert_eq!(
        commands[1],
        Command::RequestVotes {
            epoch: 1,
            pre_vote: false,
            log_end: EMPTY_LOG_END
        }
    );

    let commands = engine.handle(
        Event::VoteAnswered {
            from: 3,
            epoch: 1,
            pre_vote: false,
            answer: vote(1, None, true),
        },
        deadline,
    );
    assert!(
        commands.contains(&Command::AnnounceLeader {
            epoch: 1,
            to: vec![replica_key(2), replica_key(3)]
        }),
        "{commands:?}"
    );
}

#[test]
fn a_vote_is_given_once_an_epoch() {
    let mut engine = engine(1, &[1, 2, 3], None, EMPTY_LOG_END);
    let asked = VoteAsked {
        epoch: 3,
        candidate: replica_key(2),
        voter: None,
        log_end: EMPTY_LOG_END,
        pre_vote: false,
    };

    let (answer, commands) = engine.vote(asked, 0);
    assert!(answer.granted);
    assert!(commands.contains(&Command::Persist(QuorumState {
        epoch: 3,
        leader_id: None,
        voted: Some(replica_key(2))
    })));
    assert!(
        engine.vote(asked, 0).0.granted,
        "the same candidate asks again"
    );
    assert!(
        !engine
            .vote(
                VoteAsked {
                    candidate: replica_key(3),
                    ..asked
                },
                0
            )
            .0
            .granted
    );

    let old = engine.vote(VoteAsked { epoch: 2, ..asked }, 0).0;
    assert_eq!(
        (old.error, old.granted),
        (ErrorCode::FencedLeaderEpoch, false)
    );

    let other_disk = engine
        .vote(
            VoteAsked {
                epoch: 4,
                voter: Some(ReplicaKey {
                    id: 1,
                    directory_id: Uuid::from_u128(5),
                }),
                ..asked
            },
            0,
        )
        .0;
    assert_eq!(
        (other_disk.error, other_disk.granted),
        (ErrorCode::InvalidVoterKey, false)
    );
}

#[test]
fn a_shorter_log_gets_no_vote() {
    let mut engine = engine(
        1,
        &[1, 2, 3],
        None,
        LogEnd {
            last_epoch: 2,
            end_offset: 10,
        },
    );

    let shorter = LogEnd {
        last_epoch: 2,
        end_offset: 9,
    };
    let asked = VoteAsked {
        epoch: 5,
        candidate: replica_key(2),
        voter: Some(replica_key(1)),
        log_end: shorter,
        pre_vote: false,
    };
    assert!(!engine.vote(asked, 0).0.granted);

    let longer = VoteAsked {
        log_end: LogEnd {
            last_epoch: 3,
            end_offset: 1,
        },
        ..asked
    };
    assert!(engine.vote(longer, 0).0.granted);

    let illegal = VoteAsked {
        epoch: 6,
        log_end: LogEnd {
            last_epoch: 6,
            end_offset: 1,
        },
        ..asked
    };
    assert_eq!(
        engine.vote(illegal, 0).0.error,
        ErrorCode::InvalidRequest,
        "nobody has written in an epoch without a leader"
    );
}

#[test]
fn the_high_watermark_needs_a_majority_with_matching_directory_ids() {
    let (mut engine, mut log, now) = leader_of_three();
    let start = log.end_offset();
    log.append_as_leader(
        &data_batch(start, 1, 0, [vec![1].into()]).expect("a batch"),
        1,
    )
    .expect("appended");
    engine.handle(Event::Appended(log_end_of(&log)), now);
    assert_eq!(
        engine.handle(
            Event::Flushed {
                end_offset: start + 1
            },
            now
        ),
        []
    );

    let emptied = ReplicaKey {
        id: 2,
        directory_id: Uuid::from_u128(5),
    };
    let (_, commands) = engine
        .answer_fetch(fetch(emptied, 1, start + 1, 1), &log, now)
        .expect("read");
    assert_eq!(
        commands,
        [],
        "node 2 came back with an empty disk, so it is no voter"
    );

    let (answer, commands) = engine
        .answer_fetch(fetch(replica_key(3), 1, start, 1), &log, now)
        .expect("read");
    assert_eq!(commands, [Command::HighWatermark(start)]);
    assert_eq!(answer.high_watermark, Some(start));
    assert!(matches!(answer.content, FetchedContent::Records(records) if !records.is_empty()));

    let (_, commands) = engine
        .answer_fetch(fetch(replica_key(2), 1, start + 1, 1), &log, now)
        .expect("read");
    assert_eq!(commands, [Command::HighWatermark(start + 1)]);
}

#[test]
fn a_follower_keeps_a_responsive_leader() {
    let (mut leader, leader_log, _) = leader_of_three();
    let mut follower = engine(3, &[1, 2, 3], None, EMPTY_LOG_END);
    let mut log = MemoryLog::default();
    follower.handle(
        Event::LeaderAnnounced {
            leader_id: 1,
            epoch: 1,
        },
        0,
    );
    assert_eq!(
        (follower.fetch_target(), follower.next_deadline_ms()),
        (Some(FetchTarget::Leader(1)), Some(2000))
    );

    let pre_vote = VoteAsked {
        epoch: 1,
        candidate: replica_key(2),
        voter: Some(replica_key(3)),
        log_end: log_end_of(&leader_log),
        pre_vote: true,
    };
    assert!(
        follower.vote(pre_vote, 0).0.granted,
        "the leader has not answered yet"
    );

    let asked = follower.fetch(1000);
    let (answer, _) = leader.answer_fetch(asked, &leader_log, 500).expect("read");
    assert_eq!(
        follower
            .take_fetched(&asked, answer, &mut log, 500)
            .expect("appended"),
        []
    );
    assert_eq!(
        (log_end_of(&log), follower.next_deadline_ms()),
        (log_end_of(&leader_log), Some(2500))
    );
    assert!(!follower.vote(pre_vote, 500).0.granted);

    // The next fetch acknowledges the records, so its response has the new high watermark.
    let asked = follower.fetch(1000);
    let (answer, _) = leader.answer_fetch(asked, &leader_log, 600).expect("read");
    let committed = Command::HighWatermark(log.end_offset());
    assert_eq!(
        follower
            .take_fetched(&asked, answer, &mut log, 600)
            .expect("appended"),
        [committed]
    );
}

#[test]
fn a_follower_with_a_full_disk_keeps_its_leader() {
    let (mut leader, leader_log, _) = leader_of_three();
    let mut follower = engine(3, &[1, 2, 3], None, EMPTY_LOG_END);
    let mut log = MemoryLog::default();
    log.is_full = true;
    follower.handle(
        Event::LeaderAnnounced {
            leader_id: 1,
            epoch: 1,
        },
        0,
    );
    let asked = follower.fetch(1000);
    let (answer, _) = leader.answer_fetch(asked, &leader_log, 500).expect("read");
    assert!(
        follower
            .take_fetched(&asked, answer, &mut log, 500)
            .is_err()
    );
    assert_eq!(follower.next_deadline_ms(), Some(2500));
}

#[test]
fn a_follower_truncates_a_diverging_tail() {
    let (mut leader, leader_log, _) = leader_of_three();
    let mut log = MemoryLog::default();

    // Epoch 1 cannot have had another leader, so the diverging records use epoch 0.
    log.append_as_leader(
        &data_batch(0, 0, 0, vec![vec![1].into(); 9]).expect("a batch"),
        0,
    )
    .expect("appended");

    let mut follower = engine(3, &[1, 2, 3], None, log_end_of(&log));
    follower.handle(
        Event::LeaderAnnounced {
            leader_id: 1,
            epoch: 1,
        },
        0,
    );

    for _ in 0..2 {
        let asked = follower.fetch(1000);
        let (answer, _) = leader.answer_fetch(asked, &leader_log, 0).expect("read");
        follower
            .take_fetched(&asked, answer, &mut log, 0)
            .expect("taken");
    }

    assert_eq!(log_end_of(&log), log_end_of(&leader_log));

    let mut committed = follower;
    let asked = fetch(replica_key(3), 1, log.end_offset(), 1);
    let (answer, _) = leader.answer_fetch(asked, &leader_log, 0).expect("read");
    committed
        .take_fetched(&asked, answer.clone(), &mut log, 0)
        .expect("taken");

    let cut = FetchedContent::Diverging(LogEnd {
        last_epoch: 0,
        end_offset: 0,
    });
    let refused = committed.take_fetched(
        &asked,
        FetchAnswer {
            content: cut,
            ..answer
        },
        &mut log,
        0,
    );
    assert!(
        matches!(
            refused,
            Err(FetchError::TruncationBelowHighWatermark { offset: 0, .. })
        ),
        "{refused:?}"
    );
}

#[test]
fn a_replica_follows_its_leader_again_after_a_lost_pre_vote() {
    for by_time in [true, false] {
        let mut engine = engine(1, &[1, 2, 3], None, EMPTY_LOG_END);
        engine.handle(
            Event::LeaderAnnounced {
                leader_id: 2,
                epoch: 4,
            },
            0,
        );

        engine.handle(Event::Tick, 2000);
        assert_eq!(
            (engine.state().name(), engine.leader_id()),
            ("Prospective", Some(2))
        );

        let now = if by_time {
            engine.next_deadline_ms().expect("a deadline")
        } else {
            2100
        };

        if by_time {
            engine.handle(Event::Tick, now);
        } else {
            for from in [2, 3] {
                let answer = vote(4, Some(2), false);
                engine.handle(
                    Event::VoteAnswered {
                        from,
                        epoch: 4,
                        pre_vote: true,
                        answer,
                    },
                    now,
                );
            }
        }

        assert_eq!(
            (
                engine.state().name(),
                engine.epoch(),
                engine.next_deadline_ms()
            ),
            ("Follower", 4, Some(now + 2000))
        );
    }
}

#[test]
fn an_observer_looks_for_the_leader_and_never_stands_for_election() {
    let mut engine = engine(7, &[1, 2, 3], None, EMPTY_LOG_END);
    assert_eq!(
        (engine.fetch_target(), engine.next_deadline_ms()),
        (Some(FetchTarget::AnyBootstrapServer), None)
    );
    assert_eq!(engine.handle(Event::Tick, 1_000_000), []);

    let asked = engine.fetch(1000);
    let mut log = MemoryLog::default();
    let content = FetchedContent::Records(Default::default());
    let error = ErrorCode::FencedLeaderEpoch;
    let answer = FetchAnswer {
        error,
        epoch: 3,
        leader_id: Some(2),
        high_watermark: None,
        content,
    };

    engine
        .take_fetched(&asked, answer, &mut log, 0)
        .expect("nothing to append");
    assert_eq!(
        (
            engine.epoch(),
            engine.fetch_target(),
            engine.next_deadline_ms()
        ),
        (3, Some(FetchTarget::Leader(2)), None)
    );
}

/// The leader may have died after making the observer a voter, but before replicating that.
#[test]
fn an_observer_grants_pre_votes_after_the_fetch_timeout() {
    let (mut leader, leader_log, _) = leader_of_three();
    let mut observer = engine(4, &[1, 2, 3], None, EMPTY_LOG_END);
    let mut log = MemoryLog::default();
    observer.handle(
        Event::LeaderAnnounced {
            leader_id: 1,
            epoch: 1,
        },
        0,
    );

    let asked = observer.fetch(1000);
    let (answer, _) = leader.answer_fetch(asked, &leader_log, 500).expect("read");
    observer
        .take_fetched(&asked, answer, &mut log, 500)
        .expect("appended");

    let pre_vote = VoteAsked {
        epoch: 1,
        candidate: replica_key(2),
        voter: Some(replica_key(4)),
        log_end: log_end_of(&leader_log),
        pre_vote: true,
    };
    assert!(!observer.vote(pre_vote, 2499).0.granted);
    assert!(observer.vote(pre_vote, 2500).0.granted);
}

#[test]
fn a_leader_reminds_the_voters_that_do_not_fetch_and_resigns_without_a_majority() {
    let (mut engine, log, now) = leader_of_three();
    engine
        .answer_fetch(fetch(replica_key(3), 1, 3, 1), &log, now + 900)
        .expect("read");
    assert_eq!(engine.next_deadline_ms(), Some(now + 1000));
    assert_eq!(
        engine.handle(Event::Tick, now + 1000),
        [Command::AnnounceLeader {
            epoch: 1,
            to: vec![replica_key(2)]
        }]
    );

    for now in [now + 2000, now + 3000] {
        assert_eq!(
            engine.handle(Event::Tick, now),
            [Command::AnnounceLeader {
                epoch: 1,
                to: vec![replica_key(2), replica_key(3)]
            }]
        );
    }

    assert_eq!(
        engine.next_deadline_ms(),
        Some(now + 3900),
        "3 s after the last fetch of a majority"
    );

    let successors = vec![replica_key(3), replica_key(2)];
    let resigned = [
        Command::LostLeadership { epoch: 1 },
        Command::AnnounceResignation {
            epoch: 1,
            successors,
        },
    ];
    assert_eq!(engine.handle(Event::Tick, now + 3900), resigned);

    let deadline = engine.next_deadline_ms().expect("an election timeout");
    engine.handle(Event::Tick, deadline);
    assert_eq!(
        (engine.epoch(), engine.state().name()),
        (2, "Unattached"),
        "epoch 1 had its leader"
    );
}

#[test]
fn the_preferred_successor_starts_the_election_first() {
    let deadline = |id: i32, successors: Vec<ReplicaKey>| {
        let mut engine = engine(id, &[1, 2, 3], None, EMPTY_LOG_END);
        engine.handle(
            Event::LeaderAnnounced {
                leader_id: 1,
                epoch: 4,
            },
            0,
        );

        engine.handle(
            Event::LeaderResigned {
                leader_id: 1,
                epoch: 4,
                successors,
            },
            100,
        );

        engine.next_deadline_ms()
    };

    assert_eq!(deadline(3, vec![replica_key(3), replica_key(2)]), Some(100));
    assert_eq!(deadline(2, vec![replica_key(3), replica_key(2)]), Some(600));
    assert_eq!(deadline(2, vec![replica_key(3)]), Some(1100));
}

#[test]
fn unsupported_pre_vote_falls_back_to_a_real_vote() {
    let mut engine = engine(1, &[1, 2, 3], None, EMPTY_LOG_END);
    let now = engine.next_deadline_ms().expect("an election timeout");
    engine.handle(Event::Tick, now);

    let answer = VoteAnswer {
        error: ErrorCode::UnsupportedVersion,
        ..vote(-1, None, false)
    };
    let commands = engine.handle(
        Event::VoteAnswered {
            from: 2,
            epoch: 0,
            pre_vote: true,
            answer,
        },
        now,
    );
    assert_eq!(
        commands[1],
        Command::RequestVotes {
            epoch: 1,
            pre_vote: false,
            log_end: EMPTY_LOG_END
        }
    );
}

#[test]
fn a_replica_behind_the_log_start_fetches_a_snapshot() {
    let (mut leader, mut leader_log, now) = leader_of_three();
    let id = SnapshotId {
        end_offset: leader_log.end_offset(),
        epoch: 1,
    };
    leader.set_snapshots(SnapshotRange {
        earliest: Some(id),
        latest: Some(id),
    });
    leader_log.delete_before(id.end_offset).expect("deleted");

    let mut follower = engine(3, &[1, 2, 3], None, EMPTY_LOG_END);
    let mut log = MemoryLog::default();
    follower.handle(
        Event::LeaderAnnounced {
            leader_id: 1,
            epoch: 1,
        },
        0,
    );

    let asked = follower.fetch(1000);
    let (answer, _) = leader.answer_fetch(asked, &leader_log, now).expect("read");
    assert_eq!(
        follower
            .take_fetched(&asked, answer, &mut log, 0)
            .expect("taken"),
        [Command::FetchSnapshot(id)]
    );

    let voters = (1, leader.voters().latest().cloned());
    let installed = follower
        .install_snapshot(id, voters.clone(), &mut log, 0)
        .expect("installed");
    assert_eq!(installed, [Command::HighWatermark(id.end_offset)]);
    assert_eq!(
        follower
            .install_snapshot(id, voters, &mut log, 0)
            .expect("known"),
        []
    );

    let asked = follower.fetch(1000);
    assert_eq!(
        (asked.fetch_offset, asked.last_fetched_epoch),
        (id.end_offset, 1)
    );

    let (answer, commands) = leader.answer_fetch(asked, &leader_log, now).expect("read");
    assert_eq!(
        (answer.content, commands),
        (
            FetchedContent::Records(Default::default()),
            vec![Command::HighWatermark(id.end_offset)]
        )
    );
}

#[test]
fn a_static_voter_counts_toward_the_commit() {
    let voter = Voter {
        key: ReplicaKey {
            id: 1,
            directory_id: Uuid::ZERO,
        },
        endpoints: Vec::new(),
        kraft_versions: (0, 1),
    };

    let mut voters = VoterHistory::default();
    voters.load_snapshot(0, 0, Some(VoterSet::new([voter])));

    let mut engine = Engine::new(
        RaftOptions::new(replica_key(1)),
        None,
        EMPTY_LOG_END,
        voters,
        Random::new(1),
        0,
    );
    engine.handle(Event::Tick, 0);
    engine.handle(
        Event::Appended(LogEnd {
            last_epoch: 1,
            end_offset: 5,
        }),
        0,
    );

    assert_eq!(
        engine.handle(Event::Flushed { end_offset: 5 }, 0),
        [Command::HighWatermark(5)]
    );
}

#[test]
fn a_partial_batch_is_fetched_again() {
    let (mut leader, mut leader_log, now) = leader_of_three();
    let start = leader_log.end_offset();
    leader_log
        .append_as_leader(
            &data_batch(start, 1, 0, [vec![1].into()]).expect("a batch"),
            1,
        )
        .expect("appended");
    leader.handle(Event::Appended(log_end_of(&leader_log)), now);

    let mut follower = engine(3, &[1, 2, 3], None, EMPTY_LOG_END);
    let mut log = MemoryLog::default();
    follower.handle(
        Event::LeaderAnnounced {
            leader_id: 1,
            epoch: 1,
        },
        0,
    );

    let asked = follower.fetch(1000);
    let (answer, _) = leader.answer_fetch(asked, &leader_log, now).expect("read");
    let FetchedContent::Records(records) = &answer.content else {
        panic!("{answer:?}")
    };

    let cut = FetchedContent::Records(records.slice(..records.len() - 1));
    follower
        .take_fetched(
            &asked,
            FetchAnswer {
                content: cut,
                ..answer
            },
            &mut log,
            0,
        )
        .expect("appended");
    assert_eq!(log.end_offset(), start, "the whole batches count");
}

#[test]
fn a_snapshot_fetch_counts_as_contact_with_the_leader() {
    let (mut leader, _, now) = leader_of_three();
    assert_eq!(
        leader.answer_snapshot_fetch(0, replica_key(2), now + 2900),
        ErrorCode::FencedLeaderEpoch
    );
    assert_eq!(
        leader.answer_snapshot_fetch(1, replica_key(2), now + 2900),
        ErrorCode::None
    );
    leader.handle(Event::Tick, now + 3000);
    assert!(leader.is_leader(), "a majority is there");

    let mut follower = engine(3, &[1, 2, 3], None, EMPTY_LOG_END);
    assert_eq!(
        follower.answer_snapshot_fetch(0, replica_key(2), 0),
        ErrorCode::NotLeaderOrFollower
    );
    follower.handle(
        Event::LeaderAnnounced {
            leader_id: 1,
            epoch: 1,
        },
        0,
    );
    follower.handle(Event::SnapshotPartFetched { epoch: 1 }, 1500);
    assert_eq!(follower.next_deadline_ms(), Some(3500));
}

/// Appends the control batches in `commands` and syncs them on the leader and on node 2.
fn commit_with_node_2(engine: &mut Engine, log: &mut MemoryLog, commands: Vec<Command>, now: u64) {
    for command in commands {
        let Command::AppendControl { epoch, records } = command else {
            panic!("{command:?}")
        };
        log.append_as_leader(
            &control_batch(log.end_offset(), epoch, 0, &records).expect("a batch"),
            epoch,
        )
        .expect("appended");
        engine.handle(Event::Appended(log_end_of(log)), now);
    }

    engine.handle(
        Event::Flushed {
            end_offset: log.end_offset(),
        },
        now,
    );

    engine
        .answer_fetch(
            fetch(
                replica_key(2),
                engine.epoch(),
                log.end_offset(),
                log.last_epoch(),
            ),
            log,
            now,
        )
        .expect("read");
}

#[test]
fn one_voter_changes_at_a_time() {
    let (mut engine, mut log, now) = leader_of_three();
    let voter = |id| Voter {
        key: replica_key(id),
        endpoints: Vec::new(),
        kraft_versions: (0, 1),
    };
    let remove = || VoterChange::Remove(replica_key(3));
    assert_eq!(
        engine.change_voters(remove(), now),
        Err(VoterChangeRefusal::NotReady),
        "nothing of this epoch is committed"
    );
    commit_with_node_2(&mut engine, &mut log, Vec::new(), now);
    assert_eq!(
        engine.change_voters(VoterChange::Add(voter(2)), now),
        Err(VoterChangeRefusal::Duplicate)
    );
    assert_eq!(
        engine.change_voters(VoterChange::Add(voter(4)), now),
        Err(VoterChangeRefusal::Lagging)
    );
    assert_eq!(
        engine.change_voters(VoterChange::Update(voter(4)), now),
        Err(VoterChangeRefusal::NotFound)
    );

    let (offset, commands) = engine.change_voters(remove(), now).expect("removed");
    assert_eq!(
        (offset, engine.voters().latest().map(VoterSet::len)),
        (log.end_offset(), Some(2))
    );
    assert_eq!(
        engine.change_voters(VoterChange::Remove(replica_key(2)), now),
        Err(VoterChangeRefusal::NotReady),
        "the last change is not final"
    );
    commit_with_node_2(&mut engine, &mut log, commands, now);
    assert_eq!(engine.high_watermark(), Some(offset + 1));

    engine
        .answer_fetch(fetch(replica_key(4), 1, log.end_offset(), 1), &log, now)
        .expect("read");
    let (_, commands) = engine
        .change_voters(VoterChange::Add(voter(4)), now)
        .expect("it follows");
    commit_with_node_2(&mut engine, &mut log, commands, now);
    assert_eq!(engine.high_watermark(), Some(log.end_offset()));
}

fn voter_at(key: ReplicaKey, host: &str) -> Voter {
    let endpoint = VoterEndpoint {
        name: "CONTROLLER".to_owned(),
        host: host.to_owned(),
        port: 9093,
    };
    Voter {
        key,
        endpoints: vec![endpoint],
        kraft_versions: (0, 1),
    }
}

/// Like [`leader_of_three`], but at kraft.version 0 and after node 2 has reported its voter info.
fn static_leader_of_three() -> (Engine, MemoryLog, u64) {
    let configured = [1, 2, 3].map(|id| {
        voter_at(
            ReplicaKey {
                id,
                directory_id: Uuid::ZERO,
            },
            &format!("kafka-{id}"),
        )
    });

    let mut voters = VoterHistory::default();
    voters.load_snapshot(0, 0, Some(VoterSet::new(configured)));

    let (mut engine, log, now) = elect(Engine::new(
        RaftOptions::new(replica_key(1)),
        None,
        EMPTY_LOG_END,
        voters,
        Random::new(1),
        0,
    ));

    engine
        .note_reported_voter(voter_at(replica_key(2), "kafka-2"))
        .expect("a voter");
    (engine, log, now)
}

#[test]
fn a_kraft_upgrade_writes_the_reported_voter_set() {
    let (mut engine, mut log, elected) = static_leader_of_three();
    engine
        .note_reported_voter(voter_at(replica_key(3), "kafka-3"))
        .expect("a voter");
    let now = elected + 10_000;
    commit_with_node_2(&mut engine, &mut log, Vec::new(), now);

    let commands = engine.upgrade_kraft_version().expect("upgraded");
    let voters =
        VoterSet::new([1, 2, 3].map(|id| voter_at(replica_key(id), &format!("kafka-{id}"))));
    assert_eq!(
        commands,
        [Command::AppendControl {
            epoch: 1,
            records: vec![RaftRecord::KRaftVersion(1), RaftRecord::Voters(voters)]
        }]
    );

    engine.handle(Event::Tick, now);
    assert!(engine.is_leader(), "the last fetch of node 2 still counts");
    assert!(engine.upgrade_kraft_version().is_err(), "once is enough");
    assert_eq!(
        engine.change_voters(VoterChange::Remove(replica_key(3)), now),
        Err(VoterChangeRefusal::NotReady),
        "the upgrade is not final"
    );

    commit_with_node_2(&mut engine, &mut log, commands, now);
    engine
        .change_voters(VoterChange::Remove(replica_key(3)), now)
        .expect("removed");
}

#[test]
fn a_refused_upgrade_names_the_voter() {
    let (mut engine, log, now) = static_leader_of_three();
    assert_eq!(
        engine.note_reported_voter(voter_at(replica_key(4), "kafka-4")),
        Err(VoterChangeRefusal::NotFound)
    );

    let refusal = engine.upgrade_kraft_version().expect_err("refused");
    assert!(refusal.starts_with("Voter 3 has not reported"), "{refusal}");
    let lost_disk = ReplicaKey {
        id: 3,
        directory_id: Uuid::from_u128(900),
    };
    engine
        .answer_fetch(fetch(replica_key(3), 1, 0, 0), &log, now)
        .expect("read");

    for (report, reason) in [
        (
            Voter {
                kraft_versions: (0, 0),
                ..voter_at(replica_key(3), "kafka-3")
            },
            "Voter 3 only supports versions 0-0",
        ),
        (
            voter_at(replica_key(3), "localhost"),
            "Voter 3 advertises localhost:9093",
        ),
        (
            voter_at(replica_key(3), "kafka-2"),
            "Voter 3 advertises kafka-2:9093",
        ),
        (voter_at(lost_disk, "kafka-3"), "Voter 3 has not reported"),
    ] {
        engine.note_reported_voter(report).expect("a voter");
        let refusal = engine.upgrade_kraft_version().expect_err("refused");
        assert!(refusal.starts_with(reason), "{refusal}");
    }

    assert_eq!(engine.voters().kraft_version(), 0);
}

#[test]
fn a_leader_that_is_removed_leads_until_that_is_committed() {
    let (mut engine, mut log, now) = leader_of_three();
    commit_with_node_2(&mut engine, &mut log, Vec::new(), now);
    let (_, commands) = engine
        .change_voters(VoterChange::Remove(replica_key(1)), now)
        .expect("removed");
    engine.handle(Event::Tick, now);
    assert!(engine.is_leader());
    commit_with_node_2(&mut engine, &mut log, commands, now);
    assert!(
        engine.is_leader(),
        "one of the two voters that are left is not a majority"
    );
    engine
        .answer_fetch(fetch(replica_key(3), 1, log.end_offset(), 1), &log, now)
        .expect("read");
    engine.handle(Event::Tick, now);
    assert_eq!(engine.state().name(), "Resigned");
}

#[test]
fn a_dead_leader_is_detected_before_the_fetch_timeout() {
    let (leader, _, _) = leader_of_three();
    let mut followers = [2, 3].map(|id| engine(id, &[1, 2, 3], None, leader.log_end()));
    for (follower, deadline) in followers.iter_mut().zip([100, 150]) {
        follower.handle(
            Event::LeaderAnnounced {
                leader_id: 1,
                epoch: 1,
            },
            0,
        );

        follower.handle(
            Event::LeaderEnded {
                leader_id: 1,
                epoch: 0,
            },
            100,
        );
        assert_eq!(follower.next_deadline_ms(), Some(2000), "another epoch");

        follower.handle(
            Event::LeaderEnded {
                leader_id: 1,
                epoch: 1,
            },
            100,
        );
        assert_eq!(follower.next_deadline_ms(), Some(deadline));
    }

    let [first, second] = &mut followers;
    let asked = VoteAsked {
        epoch: 1,
        candidate: replica_key(2),
        voter: Some(replica_key(3)),
        log_end: first.log_end(),
        pre_vote: true,
    };
    assert!(second.vote(asked, 101).0.granted);
}

#[test]
fn voters_that_know_no_leader_elect_one_at_once() {
    for (id, deadline) in [(1, 10), (2, 60), (3, 110)] {
        let mut engine = engine(id, &[1, 2, 3], None, EMPTY_LOG_END);
        let usual = engine.next_deadline_ms();
        engine.handle(
            Event::NoLeaderKnownTo {
                voter_id: 9,
                epoch: 0,
            },
            10,
        );
        assert_eq!(engine.next_deadline_ms(), usual, "it has no vote");

        engine.handle(
            Event::NoLeaderKnownTo {
                voter_id: id % 3 + 1,
                epoch: 0,
            },
            10,
        );
        assert_eq!(engine.next_deadline_ms(), Some(deadline));
    }
}

#[test]
fn the_only_voter_does_not_depose_a_leader_that_it_follows() {
    let mut engine = engine(1, &[1], None, EMPTY_LOG_END);
    engine.handle(Event::Tick, 0);
    engine.handle(
        Event::LeaderAnnounced {
            leader_id: 2,
            epoch: 7,
        },
        10,
    );
    assert_eq!(engine.handle(Event::Tick, 11), []);
    assert_eq!(engine.leader_id(), Some(2));
    engine.handle(Event::Tick, 2010);
    assert_eq!(
        (engine.is_leader(), engine.epoch()),
        (true, 8),
        "that leader has not answered"
    );
}

#[test]
fn messages_from_another_quorum_are_ignored() {
    let other_disk = ReplicaKey {
        id: 1,
        directory_id: Uuid::from_u128(5),
    };

    let mut alone = engine(
        1,
        &[1],
        None,
        LogEnd {
            last_epoch: 4,
            end_offset: 10,
        },
    );
    alone.handle(Event::Tick, 0);

    for (epoch, voter) in [
        (2, other_disk),
        (9, other_disk),
        (
            9,
            ReplicaKey {
                id: 1,
                directory_id: Uuid::ZERO,
            },
        ),
    ] {
        let asked = VoteAsked {
            epoch,
            candidate: replica_key(2),
            voter: Some(voter),
            log_end: EMPTY_LOG_END,
            pre_vote: false,
        };
        let (answer, commands) = alone.vote(asked, 0);
        assert_eq!(
            (answer.error, answer.leader_id, commands),
            (ErrorCode::InvalidVoterKey, None, vec![])
        );
    }

    let (mut leader, _, now) = leader_of_three();
    leader.handle(
        Event::AnnouncementAnswered {
            error: ErrorCode::InvalidVoterKey,
            epoch: 9,
            leader_id: Some(2),
        },
        now,
    );
    assert!(leader.is_leader());
}

/// Node 3 after a restart, with five records of epoch 1 and five of epoch 4. It knows that the
/// first `committed` are committed, and follows node 1 in epoch 9.
fn restarted_follower(voters: &[i32], committed: i64) -> (Engine, MemoryLog) {
    let mut log = MemoryLog::default();
    for offset in 0..10 {
        log.append_as_follower(
            &data_batch(offset, if offset < 5 { 1 } else { 4 }, 0, [vec![1].into()])
                .expect("a batch"),
        )
        .expect("appended");
    }
    let mut follower = engine(3, voters, None, log_end_of(&log));
    follower.set_committed_offset(committed);
    follower.handle(
        Event::LeaderAnnounced {
            leader_id: 1,
            epoch: 9,
        },
        0,
    );
    (follower, log)
}

fn deliver_fetch_response(
    follower: &mut Engine,
    log: &mut MemoryLog,
    content: FetchedContent,
) -> Result<Vec<Command>, FetchError> {
    let answer = FetchAnswer {
        error: ErrorCode::None,
        epoch: 9,
        leader_id: Some(1),
        high_watermark: None,
        content,
    };
    follower.take_fetched(&follower.fetch(1000), answer, log, 0)
}

#[test]
fn committed_records_stay_after_a_restart() {
    let snapshot = |end_offset, epoch| FetchedContent::Snapshot(SnapshotId { end_offset, epoch });
    let cut = |end_offset| {
        FetchedContent::Diverging(LogEnd {
            last_epoch: 4,
            end_offset,
        })
    };

    for content in [cut(7), snapshot(7, 9), snapshot(8, 9), snapshot(50, 3)] {
        let (mut follower, mut log) = restarted_follower(&[1, 2, 3], 8);
        let refused = deliver_fetch_response(&mut follower, &mut log, content.clone());
        assert!(
            matches!(
                refused,
                Err(FetchError::TruncationBelowHighWatermark {
                    high_watermark: 8,
                    ..
                })
            ),
            "{content:?}: {refused:?}"
        );
        assert_eq!(log.end_offset(), 10);
    }

    for content in [cut(8), snapshot(9, 5), snapshot(50, 4), snapshot(7, 4)] {
        let (mut follower, mut log) = restarted_follower(&[1, 2, 3], 8);
        deliver_fetch_response(&mut follower, &mut log, content)
            .expect("nothing committed is lost");
    }
}

#[test]
fn a_snapshot_replaces_an_uncommitted_tail_of_a_later_epoch() {
    let (mut follower, mut log) = restarted_follower(&[1, 2, 3], 5);
    let id = SnapshotId {
        end_offset: 50,
        epoch: 3,
    };
    assert_eq!(
        deliver_fetch_response(&mut follower, &mut log, FetchedContent::Snapshot(id))
            .expect("taken"),
        [Command::FetchSnapshot(id)]
    );
    assert_eq!(
        follower
            .install_snapshot(id, (1, None), &mut log, 0)
            .expect("installed"),
        [Command::HighWatermark(50)]
    );
}

#[test]
fn a_refused_leader_is_not_followed_again() {
    for (voters, may_vote, epoch) in [([1, 2, 3], true, 9), ([1, 2, 4], false, 4)] {
        let (mut follower, _) = restarted_follower(&voters, 8);
        assert_eq!(
            follower.refuse_leader(may_vote, 0),
            [Command::Persist(QuorumState {
                epoch,
                leader_id: None,
                voted: None
            })]
        );

        follower.handle(
            Event::LeaderAnnounced {
                leader_id: 1,
                epoch: 9,
            },
            0,
        );
        assert_eq!(
            (follower.leader_id(), follower.next_deadline_ms().is_some()),
            (None, may_vote)
        );

        follower.handle(
            Event::LeaderAnnounced {
                leader_id: 2,
                epoch: epoch + 1,
            },
            0,
        );
        assert_eq!(follower.leader_id(), Some(2));
    }
}
