//! Simulates a quorum in memory, over a network with delays, losses and partitions. Replicas crash,
//! lose unsynced data and restart, at most once per run with an empty disk. Voters are added and
//! removed. Some runs start at kraft.version 0 and upgrade it.
//!
//! Each invariant is a function that runs whenever it could be violated. After all faults are
//! healed, the replicas must converge on one leader and one log within a time limit, unless a lost
//! disk has left no voter that can win an election.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use ottla_wire::common::histories;
use ottla_wire::common::random::Random;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::error_code::ErrorCode;

use super::control::{BatchContent, control_batch, data_batch};
use super::election::{VoteAnswer, VoteAsked};
use super::engine::{Command, Engine, Event, FetchTarget, LogEnd, RaftOptions};
use super::fetching::{FetchAnswer, FetchAsked, SnapshotRange, note_voters};
use super::log::{MemoryLog, RaftLog};
use super::quorum_state::QuorumState;
use super::reconfiguration::VoterChange;
use super::snapshot::SnapshotId;
use super::voters::{KRAFT_VERSIONS, ReplicaKey, Voter, VoterHistory, VoterSet};

const SIMULATION_RUNS: u64 = 60;
/// The duration of fault injection, in virtual time.
const FAULT_PHASE_MS: u64 = 30_000;
/// The time limit for convergence after healing. It allows for a few failed elections.
const CONVERGENCE_TIMEOUT_MS: u64 = 60_000;
/// An observer, with an ID that no voter has.
const OBSERVER_ID: i32 = 9;

#[derive(Debug, Clone)]
enum Message {
    Vote(VoteAsked),
    VoteAnswered {
        epoch: i32,
        pre_vote: bool,
        answer: VoteAnswer,
    },
    Fetch(FetchAsked),
    FetchAnswered(FetchAsked, FetchAnswer),
    FetchSnapshot(SnapshotId),
    SnapshotFetched(SnapshotId),
    Report(Voter),
    LeaderAnnounced {
        epoch: i32,
    },
    LeaderResigned {
        epoch: i32,
        successors: Vec<ReplicaKey>,
    },
    AnnouncementAnswered {
        error: ErrorCode,
        epoch: i32,
        leader_id: Option<i32>,
    },
}

#[derive(Debug, Clone)]
enum SimEvent {
    Message {
        from: i32,
        to: i32,
        message: Message,
    },
    Tick(i32),
    /// The replica sends its next fetch, unless a newer fetch has superseded this event.
    Fetch {
        id: i32,
        number: u64,
    },
    Flush(i32),
    /// A client writes to the replicas that consider themselves leader.
    Write,
    /// Some replica takes a snapshot, and may delete the log before it.
    Snapshot,
    /// A leader receives a request to add or remove a voter.
    ChangeVoters,
    Fault,
    /// The replica crashes and restarts shortly afterwards.
    Crash(i32),
    Restart(i32),
}

/// A replica's persistent state, and its engine while it runs.
struct Replica {
    key: ReplicaKey,
    log: MemoryLog,
    /// Oldest first.
    snapshots: Vec<SnapshotId>,
    quorum_state: Option<QuorumState>,
    engine: Option<Engine>,
    fetches: u64,
    /// The highest epoch that this replica has reached.
    epoch: i32,
    /// The last high watermark that this process reported.
    high_watermark: i64,
    /// The committed offset known before the last crash.
    committed: i64,
}

impl Replica {
    fn new(key: ReplicaKey) -> Replica {
        let log = MemoryLog::default();
        let snapshots = Vec::new();
        Replica {
            key,
            log,
            snapshots,
            quorum_state: None,
            engine: None,
            fetches: 0,
            epoch: 0,
            high_watermark: 0,
            committed: 0,
        }
    }

    fn publish_snapshots(&mut self) {
        let snapshots = SnapshotRange {
            earliest: self.snapshots.first().copied(),
            latest: self.snapshots.last().copied(),
        };
        if let Some(engine) = &mut self.engine {
            engine.set_snapshots(snapshots);
        }
    }
}

/// A batch, which must be identical on all replicas once committed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Entry {
    base_offset: i64,
    last_offset: i64,
    epoch: i32,
    /// The number that a client wrote; 0 in a control batch.
    written: u64,
}

/// A disk fault that violates a durability assumption of Raft.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum BrokenDisk {
    ForgetsVotes,
    LosesSyncedRecords,
}

struct Sim {
    random: Random,
    broken: Option<BrokenDisk>,
    now_ms: u64,
    /// Pending events, keyed by (time, sequence number).
    event_queue: BTreeMap<(u64, u64), SimEvent>,
    scheduled: u64,
    /// The initial kraft.version and voter set.
    first: (i16, VoterSet),
    /// The kraft.version and the voters in each snapshot.
    snapshot_voters: BTreeMap<SnapshotId, (i16, VoterSet)>,
    replicas: BTreeMap<i32, Replica>,
    /// The directed network links that are down.
    cut: BTreeSet<(i32, i32)>,
    is_healed: bool,
    has_lost_a_disk: bool,
    written: u64,
    /// The number of voter set changes.
    changes: u64,
    /// The number of kraft.version upgrades started.
    upgrades: u64,
    leaders: BTreeMap<i32, i32>,
    votes: BTreeMap<(ReplicaKey, i32), ReplicaKey>,
    /// Every batch that was ever reported as committed, by base offset.
    committed: BTreeMap<i64, Entry>,
}

fn replica_key(id: i32) -> ReplicaKey {
    ReplicaKey {
        id,
        directory_id: Uuid::from_u128(100 + id as u128),
    }
}

fn entries(log: &MemoryLog) -> impl Iterator<Item = Entry> + '_ {
    log.batches().map(|batch| {
        let written = match &batch.content {
            BatchContent::Data(values) => {
                u64::from_be_bytes(values[0][..].try_into().expect("eight bytes"))
            }
            BatchContent::Control(_) => 0,
        };
        Entry {
            base_offset: batch.base_offset,
            last_offset: batch.last_offset,
            epoch: batch.epoch,
            written,
        }
    })
}

impl Sim {
    fn new(seed: u64, kraft_version: i16, broken: Option<BrokenDisk>) -> Sim {
        let mut random = Random::new(seed);
        let ids: Vec<i32> = if random.one_in(4) {
            (1..=5).collect()
        } else {
            (1..=3).collect()
        };

        let named = |id| {
            if kraft_version == 0 {
                ReplicaKey {
                    id,
                    directory_id: Uuid::ZERO,
                }
            } else {
                replica_key(id)
            }
        };

        let voters = VoterSet::new(ids.iter().map(|&id| Voter {
            key: named(id),
            endpoints: Vec::new(),
            kraft_versions: (0, 1),
        }));
        let replicas = ids
            .iter()
            .copied()
            .chain([OBSERVER_ID])
            .map(|id| (id, Replica::new(replica_key(id))))
            .collect();

        let mut sim = Sim {
            random,
            broken,
            now_ms: 0,
            event_queue: BTreeMap::new(),
            scheduled: 0,
            first: (kraft_version, voters),
            snapshot_voters: BTreeMap::new(),
            replicas,
            cut: BTreeSet::new(),
            is_healed: false,
            has_lost_a_disk: false,
            written: 0,
            changes: 0,
            upgrades: 0,
            leaders: BTreeMap::new(),
            votes: BTreeMap::new(),
            committed: BTreeMap::new(),
        };

        let ids: Vec<i32> = sim.replicas.keys().copied().collect();
        ids.into_iter().for_each(|id| sim.start(id));
        sim.schedule_after(100, SimEvent::Write);
        sim.schedule_after(2_000, SimEvent::Fault);
        sim.schedule_after(3_000, SimEvent::Snapshot);
        sim.schedule_after(4_000, SimEvent::ChangeVoters);
        sim
    }

    fn schedule_after(&mut self, delay_ms: u64, happening: SimEvent) {
        self.scheduled += 1;
        self.event_queue
            .insert((self.now_ms + delay_ms, self.scheduled), happening);
    }

    /// Starts or restarts a replica from what is on its disk.
    fn start(&mut self, id: i32) {
        let seed = self.random.next_u64();
        let replica = self.replicas.get_mut(&id).expect("a replica");
        let mut voters = VoterHistory::default();
        let latest = replica.snapshots.last().copied().unwrap_or(SnapshotId {
            end_offset: 0,
            epoch: 0,
        });
        let (kraft_version, set) = self
            .snapshot_voters
            .get(&latest)
            .unwrap_or(&self.first)
            .clone();
        voters.load_snapshot(latest.end_offset, kraft_version, Some(set));
        replica
            .log
            .batches()
            .for_each(|batch| note_voters(&mut voters, batch));

        let log_end = LogEnd {
            last_epoch: replica.log.last_epoch().max(latest.epoch),
            end_offset: replica.log.end_offset(),
        };
        let mut engine = Engine::new(
            RaftOptions::new(replica.key),
            replica.quorum_state,
            log_end,
            voters,
            Random::new(seed),
            self.now_ms,
        );
        engine.set_committed_offset(replica.committed);
        assert!(
            engine.epoch() >= replica.epoch,
            "the epoch of replica {id} decreased after a restart"
        );

        replica.engine = Some(engine);
        replica.high_watermark = 0;
        replica.publish_snapshots();
        replica.fetches += 1;
        let number = replica.fetches;
        self.schedule_after(1, SimEvent::Fetch { id, number });
        self.execute_commands(id, Vec::new());
    }

    fn crash(&mut self, id: i32) {
        let replica = self.replicas.get_mut(&id).expect("a replica");
        if let Some(engine) = replica.engine.take() {
            replica.committed = engine.committed_offset();
            replica.log.crash(&mut self.random);

            match self.broken {
                Some(BrokenDisk::ForgetsVotes) => {
                    replica.quorum_state = replica.quorum_state.map(|state| QuorumState {
                        voted: None,
                        ..state
                    });
                }
                Some(BrokenDisk::LosesSyncedRecords) => {
                    let start = replica.log.start_offset();
                    let end = replica.log.end_offset();
                    replica
                        .log
                        .truncate_to(start + self.random.below((end - start) as u64 + 1) as i64)
                        .expect("cut");
                }
                None => {}
            }
        }
    }

    fn send(&mut self, from: i32, to: i32, message: Message) {
        if !self.is_healed && (self.cut.contains(&(from, to)) || self.random.one_in(50)) {
            return;
        }
        let delay_ms = if !self.is_healed && self.random.one_in(30) {
            self.random.below(4_000)
        } else {
            1 + self.random.below(20)
        };
        self.schedule_after(delay_ms, SimEvent::Message { from, to, message });
    }

    /// Passes an event to a running replica and executes the resulting commands.
    fn handle(&mut self, id: i32, event: Event) {
        let now_ms = self.now_ms;
        if let Some(engine) = self
            .replicas
            .get_mut(&id)
            .and_then(|replica| replica.engine.as_mut())
        {
            let commands = engine.handle(event, now_ms);
            self.execute_commands(id, commands);
        }
    }

    /// Executes the commands of replica `id`, and schedules its next tick.
    fn execute_commands(&mut self, id: i32, commands: Vec<Command>) {
        let mut commands = VecDeque::from(commands);
        while let Some(command) = commands.pop_front() {
            let replica = self.replicas.get_mut(&id).expect("a replica");
            let voters = replica
                .engine
                .as_ref()
                .and_then(|engine| engine.voters().latest())
                .into_iter()
                .flat_map(VoterSet::iter);
            let voters: Vec<ReplicaKey> = voters
                .map(|voter| voter.key)
                .filter(|voter| voter.id != id)
                .collect();

            match command {
                Command::Persist(state) => {
                    replica.quorum_state = Some(state);
                    let key = replica.key;
                    self.check_single_vote(key, state);
                    if !self.is_healed && self.random.one_in(8) {
                        // A crash right after persisting the quorum state is the critical case.
                        let delay_ms = self.random.below(20);
                        self.schedule_after(delay_ms, SimEvent::Crash(id));
                    }
                }
                Command::AppendControl { epoch, records } => {
                    let batch = control_batch(replica.log.end_offset(), epoch, 0, &records)
                        .expect("a batch");
                    commands.extend(self.append(id, epoch, &batch));
                }
                Command::BecameLeader { epoch, .. } => self.check_single_leader(epoch, id),
                Command::LostLeadership { .. } => {}
                Command::HighWatermark(offset) => self.check_committed_records(id, offset),
                Command::FetchSnapshot(snapshot) => {
                    if let Some(leader) = replica.engine.as_ref().and_then(Engine::leader_id) {
                        self.send(id, leader, Message::FetchSnapshot(snapshot));
                    }
                }
                Command::RequestVotes {
                    epoch,
                    pre_vote,
                    log_end,
                } => {
                    let candidate = replica.key;
                    for voter in voters {
                        let asked = VoteAsked {
                            epoch,
                            candidate,
                            voter: Some(voter),
                            log_end,
                            pre_vote,
                        };
                        self.send(id, voter.id, Message::Vote(asked));
                    }
                }
                Command::AnnounceLeader { epoch, to } => to
                    .into_iter()
                    .for_each(|voter| self.send(id, voter.id, Message::LeaderAnnounced { epoch })),
                Command::AnnounceResignation { epoch, successors } => {
                    for voter in voters {
                        self.send(
                            id,
                            voter.id,
                            Message::LeaderResigned {
                                epoch,
                                successors: successors.clone(),
                            },
                        );
                    }
                }
            }
        }

        let replica = self.replicas.get_mut(&id).expect("a replica");
        let Some(engine) = &replica.engine else {
            return;
        };

        assert!(
            engine.epoch() >= replica.epoch,
            "the epoch of replica {id} decreased"
        );

        replica.epoch = engine.epoch();
        if let Some(deadline_ms) = engine.next_deadline_ms() {
            let delay_ms = deadline_ms.saturating_sub(self.now_ms);
            self.schedule_after(delay_ms, SimEvent::Tick(id));
        }
    }

    /// Appends a leader's batch, which is synced a little later.
    fn append(&mut self, id: i32, epoch: i32, batch: &Bytes) -> Vec<Command> {
        let replica = self.replicas.get_mut(&id).expect("a replica");
        replica
            .log
            .append_as_leader(batch, epoch)
            .expect("appended");

        let log_end = LogEnd {
            last_epoch: epoch,
            end_offset: replica.log.end_offset(),
        };
        let commands = replica
            .engine
            .as_mut()
            .map(|engine| engine.handle(Event::Appended(log_end), self.now_ms));
        let delay_ms = if self.random.one_in(20) {
            self.random.below(2_000)
        } else {
            self.random.below(10)
        };
        self.schedule_after(delay_ms, SimEvent::Flush(id));
        commands.unwrap_or_default()
    }

    /// Delivers a message to replica `to`.
    fn receive(&mut self, from: i32, to: i32, message: Message) {
        let now_ms = self.now_ms;
        let Some(Replica {
            log,
            snapshots,
            engine: Some(engine),
            fetches,
            ..
        }) = self.replicas.get_mut(&to)
        else {
            if let Message::Fetch(asked) = message {
                // The target is down, so the connection is refused.
                self.handle(
                    from,
                    Event::LeaderEnded {
                        leader_id: to,
                        epoch: asked.epoch,
                    },
                );
            }
            return;
        };

        match message {
            Message::Vote(asked) => {
                let (answer, commands) = engine.vote(asked, now_ms);
                self.execute_commands(to, commands);
                self.send(
                    to,
                    from,
                    Message::VoteAnswered {
                        epoch: asked.epoch,
                        pre_vote: asked.pre_vote,
                        answer,
                    },
                );
            }
            Message::VoteAnswered {
                epoch,
                pre_vote,
                answer,
            } => self.handle(
                to,
                Event::VoteAnswered {
                    from,
                    epoch,
                    pre_vote,
                    answer,
                },
            ),
            Message::Fetch(asked) => {
                let (answer, commands) = engine.answer_fetch(asked, &*log, now_ms).expect("read");
                self.execute_commands(to, commands);
                self.send(to, from, Message::FetchAnswered(asked, answer));
            }
            Message::FetchAnswered(asked, answer) => {
                *fetches += 1;
                let number = *fetches;
                let error = answer.error;
                let epoch = answer.epoch;
                let leader_id = answer.leader_id;
                let commands = engine
                    .take_fetched(&asked, answer, log, now_ms)
                    .expect("nothing committed is cut off");
                let is_static = engine.voters().kraft_version() == 0;
                let local = engine.local();
                self.execute_commands(to, commands);

                if is_static && self.random.one_in(5) {
                    self.send(
                        to,
                        from,
                        Message::Report(Voter {
                            key: local,
                            endpoints: Vec::new(),
                            kraft_versions: KRAFT_VERSIONS,
                        }),
                    );
                }

                if error == ErrorCode::NotLeaderOrFollower && epoch == asked.epoch {
                    match leader_id {
                        None => self.handle(
                            to,
                            Event::NoLeaderKnownTo {
                                voter_id: from,
                                epoch,
                            },
                        ),
                        Some(leader_id) if leader_id == from => {
                            self.handle(to, Event::LeaderEnded { leader_id, epoch })
                        }
                        Some(_) => {}
                    }
                }

                let delay_ms = self.random.below(60);
                self.schedule_after(delay_ms, SimEvent::Fetch { id: to, number });
            }
            Message::FetchSnapshot(id) => {
                if snapshots.contains(&id) {
                    self.send(to, from, Message::SnapshotFetched(id));
                }
            }
            Message::SnapshotFetched(id) => {
                let (kraft_version, voters) = self.snapshot_voters[&id].clone();
                let commands = engine
                    .install_snapshot(id, (kraft_version, Some(voters)), log, now_ms)
                    .expect("installed");
                if log.start_offset() == id.end_offset && !snapshots.contains(&id) {
                    *snapshots = vec![id];
                }
                self.execute_commands(to, commands);
            }
            Message::Report(voter) => {
                // Errors are expected: the sender may be an observer, or the receiver a non-leader.
                let _ = engine.note_reported_voter(voter);
            }
            Message::LeaderAnnounced { epoch } => {
                self.handle(
                    to,
                    Event::LeaderAnnounced {
                        leader_id: from,
                        epoch,
                    },
                );
                self.respond_to_epoch_request(to, from, epoch);
            }
            Message::LeaderResigned { epoch, successors } => {
                self.handle(
                    to,
                    Event::LeaderResigned {
                        leader_id: from,
                        epoch,
                        successors,
                    },
                );
                self.respond_to_epoch_request(to, from, epoch);
            }
            Message::AnnouncementAnswered {
                error,
                epoch,
                leader_id,
            } => self.handle(
                to,
                Event::AnnouncementAnswered {
                    error,
                    epoch,
                    leader_id,
                },
            ),
        }
    }

    fn respond_to_epoch_request(&mut self, id: i32, to: i32, asked_epoch: i32) {
        let Some(engine) = self
            .replicas
            .get(&id)
            .and_then(|replica| replica.engine.as_ref())
        else {
            return;
        };
        let error = if asked_epoch < engine.epoch() {
            ErrorCode::FencedLeaderEpoch
        } else {
            ErrorCode::None
        };
        let answer = Message::AnnouncementAnswered {
            error,
            epoch: engine.epoch(),
            leader_id: engine.leader_id(),
        };
        self.send(id, to, answer);
    }

    fn fetch(&mut self, id: i32, number: u64) {
        let Some(replica) = self.replicas.get_mut(&id) else {
            return;
        };
        let Some(engine) = replica
            .engine
            .as_ref()
            .filter(|_| replica.fetches == number)
        else {
            return;
        };

        let target = engine.fetch_target();
        let asked = engine.fetch(500);
        replica.fetches += 1;
        let number = replica.fetches;

        // Retry if no response arrives in time.
        self.schedule_after(500, SimEvent::Fetch { id, number });

        let others: Vec<i32> = self
            .replicas
            .keys()
            .copied()
            .filter(|&other| other != id)
            .collect();
        let any = others[self.random.below(others.len() as u64) as usize];
        match target {
            // An unresponsive leader may have been replaced.
            Some(FetchTarget::Leader(leader)) if !self.random.one_in(10) => {
                self.send(id, leader, Message::Fetch(asked))
            }
            Some(_) => self.send(id, any, Message::Fetch(asked)),
            None => {}
        }
    }

    fn write(&mut self) {
        let is_leader = |replica: &&Replica| replica.engine.as_ref().is_some_and(Engine::is_leader);
        let leaders: Vec<(i32, i32, i64)> = self
            .replicas
            .values()
            .filter(is_leader)
            .map(|replica| {
                (
                    replica.key.id,
                    replica.engine.as_ref().map_or(0, Engine::epoch),
                    replica.log.end_offset(),
                )
            })
            .collect();

        for (id, epoch, end_offset) in leaders {
            self.written += 1;
            let values = (0..1 + self.random.below(3))
                .map(|_| Bytes::copy_from_slice(&self.written.to_be_bytes()))
                .collect::<Vec<_>>();
            let batch = data_batch(end_offset, epoch, 0, values).expect("a batch");
            let commands = self.append(id, epoch, &batch);
            self.execute_commands(id, commands);
        }
    }

    /// Has a random running replica take a snapshot at its high watermark.
    fn take_snapshot(&mut self) {
        let ids: Vec<i32> = self.replicas.keys().copied().collect();
        let id = ids[self.random.below(ids.len() as u64) as usize];
        let Some(replica) = self
            .replicas
            .get_mut(&id)
            .filter(|replica| replica.engine.is_some())
        else {
            return;
        };

        let Some(last) =
            entries(&replica.log).find(|entry| entry.last_offset + 1 == replica.high_watermark)
        else {
            return;
        };

        let snapshot = SnapshotId {
            end_offset: replica.high_watermark,
            epoch: last.epoch,
        };
        if replica
            .snapshots
            .last()
            .is_none_or(|latest| latest.end_offset < snapshot.end_offset)
        {
            let (kraft_version, voters) = replica
                .engine
                .as_ref()
                .expect("it runs")
                .voters()
                .at(snapshot.end_offset - 1);
            let voters = (kraft_version, voters.expect("voters").clone());
            let first = self
                .snapshot_voters
                .entry(snapshot)
                .or_insert_with(|| voters.clone());
            assert_eq!(
                *first, voters,
                "replica {id} has a different voter set at {snapshot:?}"
            );

            replica.snapshots.push(snapshot);
            if self.random.one_in(2) {
                replica.snapshots = vec![snapshot];
                replica
                    .log
                    .delete_before(snapshot.end_offset)
                    .expect("deleted");
            }
            replica.publish_snapshots();
        }
    }

    /// Requests a kraft.version upgrade on every leader. Half of the upgrading leaders then crash.
    fn upgrade(&mut self) {
        let ids: Vec<i32> = self.replicas.keys().copied().collect();
        for id in ids {
            let engine = self
                .replicas
                .get_mut(&id)
                .and_then(|replica| replica.engine.as_mut());
            let Some(Ok(commands)) = engine.map(Engine::upgrade_kraft_version) else {
                continue;
            };
            self.upgrades += 1;
            self.execute_commands(id, commands);
            if self.random.one_in(2) {
                let delay_ms = self.random.below(40);
                self.schedule_after(delay_ms, SimEvent::Crash(id));
            }
        }
    }

    /// Requests a voter change. At least three voters remain, most of them with intact disks.
    fn change_voters(&mut self) {
        let ids: Vec<i32> = self.replicas.keys().copied().collect();
        let candidate = self.replicas[&ids[self.random.below(ids.len() as u64) as usize]].key;
        for id in ids {
            let has_disk = |voter: &&Voter| self.replicas[&voter.key.id].key == voter.key;
            let Some(engine) = self.replicas[&id]
                .engine
                .as_ref()
                .filter(|engine| engine.is_leader())
            else {
                continue;
            };

            let Some(voters) = engine.voters().latest() else {
                continue;
            };
            let mut next = voters.clone();
            let change = match voters.get(candidate.id) {
                Some(voter) => {
                    next.remove(candidate.id);
                    VoterChange::Remove(voter.key)
                }
                None => {
                    let voter = Voter {
                        key: candidate,
                        endpoints: Vec::new(),
                        kraft_versions: (0, 1),
                    };
                    next.insert(voter.clone());
                    VoterChange::Add(voter)
                }
            };

            if next.len() < 3 || next.iter().filter(has_disk).count() < next.majority() {
                continue;
            }

            let now_ms = self.now_ms;
            let engine = self
                .replicas
                .get_mut(&id)
                .and_then(|replica| replica.engine.as_mut());

            if let Some(Ok((_, commands))) =
                engine.map(|engine| engine.change_voters(change, now_ms))
            {
                self.changes += 1;
                self.execute_commands(id, commands);
            }
        }
    }

    fn inject_fault(&mut self) {
        let ids: Vec<i32> = self.replicas.keys().copied().collect();
        let id = ids[self.random.below(ids.len() as u64) as usize];
        match self.random.below(8) {
            0..=2 => {
                self.crash(id);
                let delay_ms = self.random.below(5_000);
                self.schedule_after(delay_ms, SimEvent::Restart(id));
            }
            // Isolate one replica, in one direction or both.
            3 | 4 => {
                let both = self.random.one_in(2);
                for &other in &ids {
                    self.cut.insert((id, other));
                    if both {
                        self.cut.insert((other, id));
                    }
                }
            }
            // Partition the network into two halves.
            5 => {
                let half: BTreeSet<i32> = ids
                    .iter()
                    .copied()
                    .filter(|_| self.random.one_in(2))
                    .collect();
                self.cut = ids
                    .iter()
                    .flat_map(|&a| ids.iter().map(move |&b| (a, b)))
                    .filter(|(a, b)| half.contains(a) != half.contains(b))
                    .collect();
            }
            // A static voter could vote twice after losing its disk.
            6 if !self.has_lost_a_disk && id != OBSERVER_ID && self.first.0 > 0 => {
                self.has_lost_a_disk = true;
                self.crash(id);
                let key = ReplicaKey {
                    id,
                    directory_id: Uuid::from_u128(900),
                };
                self.replicas.insert(id, Replica::new(key));
                self.schedule_after(10, SimEvent::Restart(id));
            }
            _ => self.cut.clear(),
        }

        let delay_ms = 200 + self.random.below(6_000);
        self.schedule_after(delay_ms, SimEvent::Fault);
    }

    /// Runs the queued events up to `end_ms`, or until `is_done` returns true.
    fn run_until(&mut self, end_ms: u64, is_done: impl Fn(&Sim) -> bool) {
        while self
            .event_queue
            .first_key_value()
            .is_some_and(|((at_ms, _), _)| *at_ms <= end_ms)
            && !is_done(self)
        {
            let Some(((at_ms, _), happening)) = self.event_queue.pop_first() else {
                return;
            };
            self.now_ms = at_ms;

            match happening {
                SimEvent::Message { from, to, message } => self.receive(from, to, message),
                SimEvent::Tick(id) => {
                    let is_due = |engine: &Engine| {
                        engine
                            .next_deadline_ms()
                            .is_none_or(|deadline_ms| deadline_ms <= at_ms)
                    };
                    if self
                        .replicas
                        .get(&id)
                        .and_then(|replica| replica.engine.as_ref())
                        .is_some_and(is_due)
                    {
                        self.handle(id, Event::Tick);
                    }
                }
                SimEvent::Fetch { id, number } => self.fetch(id, number),
                SimEvent::Flush(id) => {
                    if let Some(replica) = self
                        .replicas
                        .get_mut(&id)
                        .filter(|replica| replica.engine.is_some())
                    {
                        replica.log.flush().expect("flushed");
                        let end_offset = replica.log.end_offset();
                        self.handle(id, Event::Flushed { end_offset });
                    }
                }
                SimEvent::Write => {
                    self.write();
                    let delay_ms = 20 + self.random.below(400);
                    self.schedule_after(delay_ms, SimEvent::Write);
                }
                SimEvent::Snapshot => {
                    self.take_snapshot();
                    let delay_ms = self.random.below(4_000);
                    self.schedule_after(delay_ms, SimEvent::Snapshot);
                }
                SimEvent::ChangeVoters if self.is_healed => {}
                SimEvent::ChangeVoters => {
                    self.upgrade();
                    self.change_voters();
                    let delay_ms = self.random.below(5_000);
                    self.schedule_after(delay_ms, SimEvent::ChangeVoters);
                }
                SimEvent::Fault if self.is_healed => {}
                SimEvent::Fault => self.inject_fault(),
                SimEvent::Crash(_) if self.is_healed => {}
                SimEvent::Crash(id) => {
                    self.crash(id);
                    let delay_ms = self.random.below(30);
                    self.schedule_after(delay_ms, SimEvent::Restart(id));
                }
                SimEvent::Restart(id) => {
                    if self
                        .replicas
                        .get(&id)
                        .is_some_and(|replica| replica.engine.is_none())
                    {
                        self.start(id);
                    }
                }
            }
        }
    }

    fn heal(&mut self) {
        self.is_healed = true;
        self.cut.clear();
        let down: Vec<i32> = self
            .replicas
            .values()
            .filter(|replica| replica.engine.is_none())
            .map(|replica| replica.key.id)
            .collect();
        down.into_iter().for_each(|id| self.start(id));
    }

    /// Returns whether all replicas agree on the leader and have committed past `end_offset`.
    fn has_converged(&self, end_offset: i64) -> bool {
        let mut leaders = self
            .replicas
            .values()
            .map(|replica| replica.engine.as_ref().and_then(Engine::leader_id));
        let first = leaders.next().flatten();
        first.is_some()
            && leaders.all(|leader| leader == first)
            && self.replicas.values().all(|replica| {
                replica
                    .engine
                    .as_ref()
                    .and_then(Engine::high_watermark)
                    .is_some_and(|high_watermark| high_watermark > end_offset)
            })
    }

    /// Returns whether a lost disk and an uncommitted change of voters allow no leader.
    ///
    /// A candidate must be in the latest voter set of its own log, and needs a majority of it.
    /// A voter rejects a candidate whose log is behind its own. Sources:
    /// `QuorumState.transitionToProspective`, `KafkaRaftClient.handleVoteRequest`.
    fn has_lost_quorum(&self) -> bool {
        let engine = |id: i32| self.replicas[&id].engine.as_ref().expect("it runs");
        let can_win = |candidate: &Engine| {
            let voters = candidate.voter_set();
            let grants_vote = |voter: &&Voter| {
                let engine = engine(voter.key.id);
                voter.key.matches(engine.local()) && engine.log_end() <= candidate.log_end()
            };
            voters.iter().filter(grants_vote).count() >= voters.majority()
        };
        let is_disputed = |candidate: &Engine| {
            let voters = candidate.voter_set();
            voters.iter().any(|voter| {
                let engine = engine(voter.key.id);
                voter.key.matches(engine.local()) && engine.voter_set() != voters
            })
        };

        let replicas = self.replicas.keys().map(|&id| engine(id));
        if replicas.clone().any(Engine::is_leader) {
            return false;
        }

        let mut candidates = replicas.filter(|engine| engine.is_voter());
        self.has_lost_a_disk && candidates.clone().any(is_disputed) && !candidates.any(can_win)
    }

    fn check_single_leader(&mut self, epoch: i32, id: i32) {
        let first = *self.leaders.entry(epoch).or_insert(id);
        assert_eq!(first, id, "two leaders of epoch {epoch}");
    }

    fn check_single_vote(&mut self, key: ReplicaKey, state: QuorumState) {
        if let Some(voted) = state.voted {
            let first = *self.votes.entry((key, state.epoch)).or_insert(voted);
            assert_eq!(first, voted, "{key:?} voted twice in epoch {}", state.epoch);
        }
    }

    /// Checks that committed batches never differ or change, and are durable on a majority.
    fn check_committed_records(&mut self, id: i32, high_watermark: i64) {
        let replica = self.replicas.get_mut(&id).expect("a replica");
        let previous = std::mem::replace(&mut replica.high_watermark, high_watermark);
        assert!(
            high_watermark > previous,
            "the high watermark of replica {id} went from {previous} to {high_watermark}"
        );

        if high_watermark == replica.log.start_offset() {
            // A snapshot was installed.
            assert!(
                self.committed
                    .values()
                    .any(|entry| entry.last_offset + 1 == high_watermark),
                "replica {id} has an unknown snapshot"
            );
            return;
        }

        let newly_committed: Vec<Entry> = entries(&replica.log)
            .filter(|entry| entry.last_offset >= previous && entry.base_offset < high_watermark)
            .collect();
        let mut next_offset = None;
        for &entry in &newly_committed {
            assert!(
                next_offset.is_none_or(|next_offset| next_offset == entry.base_offset),
                "replica {id} has a gap at {next_offset:?}"
            );
            next_offset = Some(entry.last_offset + 1);
            let first = *self.committed.entry(entry.base_offset).or_insert(entry);
            assert_eq!(
                first, entry,
                "replica {id} has a batch that differs from the committed one"
            );
        }

        assert!(
            next_offset.is_some_and(|next_offset| next_offset >= high_watermark),
            "replica {id} is missing committed records"
        );

        // Only the leader knows which voter set committed these records.
        let voters = replica
            .engine
            .as_ref()
            .filter(|engine| engine.is_leader())
            .and_then(|engine| engine.voters().latest())
            .cloned();
        let (Some(&last), Some(voters)) = (newly_committed.last(), voters) else {
            return;
        };

        let stores_last_batch = |voter: &&Voter| {
            let replica = &self.replicas[&voter.key.id];
            let is_in_log = || {
                replica.log.durable_end_offset() > last.last_offset
                    && entries(&replica.log).any(|entry| entry == last)
            };
            voter.key.matches(replica.key)
                && (replica.log.start_offset() > last.last_offset || is_in_log())
        };

        let on_disk = voters.iter().filter(stores_last_batch).count();

        // The majority may have included the replica that lost its disk.
        let lost = usize::from(self.has_lost_a_disk);
        assert!(
            on_disk + lost >= voters.majority(),
            "{last:?} is committed but stored on only {on_disk} disks"
        );
    }
}

/// Runs one simulation with faults, then without, until the replicas converge. Returns `false` if
/// they cannot, because the quorum is lost.
fn run_simulation(seed: u64, kraft_version: i16, broken: Option<BrokenDisk>) -> bool {
    let mut sim = Sim::new(seed, kraft_version, broken);
    sim.run_until(FAULT_PHASE_MS, |_| false);
    sim.heal();
    let end_offset = sim
        .replicas
        .values()
        .map(|replica| replica.log.end_offset())
        .max()
        .unwrap_or(0);
    let deadline_ms = sim.now_ms + CONVERGENCE_TIMEOUT_MS;
    sim.run_until(deadline_ms, |sim| sim.has_converged(end_offset));
    if sim.has_lost_quorum() {
        return false;
    }

    assert!(
        sim.has_converged(end_offset),
        "replicas did not converge within {CONVERGENCE_TIMEOUT_MS} ms of the last fault"
    );
    let engines = sim
        .replicas
        .values()
        .filter_map(|replica| replica.engine.as_ref());
    let voters: Vec<_> = engines
        .map(|engine| (engine.voters().kraft_version(), engine.voters().latest()))
        .collect();
    assert!(
        voters.iter().all(|known| *known == voters[0]),
        "the replicas know different voters: {voters:?}"
    );
    true
}

#[test]
#[ignore = "slow"]
fn replicas_agree_in_random_histories() {
    let test = "raft::cluster_sim::replicas_agree_in_random_histories";
    let mut runs = 0;
    let mut lost = 0;
    histories::play(test, SIMULATION_RUNS, |seed| {
        runs += 1;
        lost += u64::from(!run_simulation(seed, 1, None));
    });

    // About 0.7 % of the histories lose the quorum.
    assert!(lost <= 3 + runs / 50, "{lost} of {runs} lose the quorum");
}

#[test]
fn only_rare_histories_lose_the_quorum() {
    // The voter with the longest log has added a node, and needs its vote. But that node has
    // records of a later epoch, in which it is not a voter.
    assert!(!run_simulation(4_534_344, 1, None));
    // Only the voter that is being removed has that record. So it is no candidate, and its longer
    // log makes it reject the others, which need its vote.
    assert!(!run_simulation(4_534_351, 1, None));
    assert!((0..10).all(|seed| run_simulation(seed, 1, None)));
}

#[test]
fn replicas_agree_in_random_histories_with_an_upgrade() {
    let test = "raft::cluster_sim::replicas_agree_in_random_histories_with_an_upgrade";
    histories::play(test, SIMULATION_RUNS / 2, |seed| {
        assert!(run_simulation(seed, 0, None));
    });
}

#[test]
fn an_upgrade_is_lost_and_repeated_in_the_histories() {
    let is_repeated = |seed| {
        let mut sim = Sim::new(seed, 0, None);
        sim.run_until(FAULT_PHASE_MS, |_| false);
        sim.upgrades > 1 && sim.changes > 0
    };
    assert!((0..4 * SIMULATION_RUNS).any(is_repeated));
}

/// Shows that the invariant checks can fail.
#[test]
#[ignore = "slow"]
fn durability_violations_are_detected_in_random_histories() {
    for broken in [BrokenDisk::ForgetsVotes, BrokenDisk::LosesSyncedRecords] {
        let is_found =
            |seed| std::panic::catch_unwind(|| run_simulation(seed, 1, Some(broken))).is_err();
        assert!(
            (0..40 * SIMULATION_RUNS).any(is_found),
            "{broken:?} makes no difference"
        );
    }
}

#[test]
fn voters_change_in_the_histories() {
    let changes = |seed| {
        let mut sim = Sim::new(seed, 1, None);
        sim.run_until(FAULT_PHASE_MS, |_| false);
        sim.changes
    };
    assert!((0..10).map(changes).sum::<u64>() >= 10);
}
