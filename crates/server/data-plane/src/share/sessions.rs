//! Share sessions (KIP-932), which cache a member's partitions so that later requests carry only
//! changes. Sources: `ShareSessionCache`, `ShareSession`, `SharePartitionManager.newContext`.
//!
//! Invariants:
//! - There are at most `group.share.max.share.sessions` sessions.
//! - A session's epoch counts its requests, so that the broker notices a repeated or lost request
//!   (INVALID_SHARE_SESSION_EPOCH).
//! - A session ends when its connection closes, or earlier.

use std::collections::{HashMap, HashSet};
use std::net::SocketAddr;

use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::error_code::ErrorCode;
use parking_lot::Mutex;

/// The session epoch that opens a new share session.
pub(crate) const INITIAL_EPOCH: i32 = 0;
/// The session epoch that closes a share session.
pub(crate) const FINAL_EPOCH: i32 = -1;

/// Returns the next session epoch, wrapping around to 1.
fn next_epoch(epoch: i32) -> i32 {
    match epoch {
        ..0 => FINAL_EPOCH,
        i32::MAX => 1,
        epoch => epoch + 1,
    }
}

pub(crate) type TopicIdPartition = (Uuid, i32);

/// Identifies a share session by group and member.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct SessionKey {
    pub(crate) group_id: String,
    pub(crate) member_id: String,
}

#[derive(Debug)]
struct CachedPartition {
    partition: TopicIdPartition,
    /// Whether the next response must include the partition even if nothing changed.
    requires_update: bool,
}

#[derive(Debug)]
struct Session {
    epoch: i32,
    connection: SocketAddr,
    partitions: Vec<CachedPartition>,
}

/// The kind of share session request, derived from its epoch.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum SessionContext {
    /// The session is new, so the response includes every requested partition.
    Initial(Vec<TopicIdPartition>),
    /// The request reads all partitions of the session, and the response includes only those with
    /// updates. `epoch` is the session's epoch after the request, and `added` has its new
    /// partitions.
    Subsequent {
        partitions: Vec<TopicIdPartition>,
        added: Vec<TopicIdPartition>,
        epoch: i32,
    },
    /// The request closes the session and fetches no records.
    Final,
}

#[derive(Debug)]
pub(crate) struct ShareSessions {
    max_sessions: usize,
    sessions: Mutex<HashMap<SessionKey, Session>>,
}

impl ShareSessions {
    pub(crate) fn new(max_sessions: usize) -> ShareSessions {
        ShareSessions {
            max_sessions,
            sessions: Mutex::default(),
        }
    }

    /// Creates or updates the share session for a ShareFetch request, and validates its epoch.
    pub(crate) fn open(
        &self,
        key: &SessionKey,
        epoch: i32,
        connection: SocketAddr,
        requested: &[TopicIdPartition],
        forgotten: &[TopicIdPartition],
        has_acknowledgements: bool,
    ) -> Result<SessionContext, ErrorCode> {
        let mut sessions = self.sessions.lock();
        match epoch {
            FINAL_EPOCH => match sessions.contains_key(key) {
                true => Ok(SessionContext::Final),
                false => Err(ErrorCode::ShareSessionNotFound),
            },
            INITIAL_EPOCH => {
                if has_acknowledgements {
                    return Err(ErrorCode::InvalidRequest);
                }

                sessions.remove(key);
                if sessions.len() >= self.max_sessions {
                    return Err(ErrorCode::ShareSessionLimitReached);
                }

                let mut seen = HashSet::with_capacity(requested.len());
                let partitions: Vec<TopicIdPartition> = requested
                    .iter()
                    .copied()
                    .filter(|partition| seen.insert(*partition))
                    .collect();
                let cached = partitions.iter().map(|&partition| CachedPartition {
                    partition,
                    requires_update: false,
                });

                sessions.insert(
                    key.clone(),
                    Session {
                        epoch: next_epoch(INITIAL_EPOCH),
                        connection,
                        partitions: cached.collect(),
                    },
                );

                Ok(SessionContext::Initial(partitions))
            }
            _ => {
                let session = sessions
                    .get_mut(key)
                    .ok_or(ErrorCode::ShareSessionNotFound)?;
                if session.epoch != epoch {
                    return Err(ErrorCode::InvalidShareSessionEpoch);
                }

                let mut added: Vec<TopicIdPartition> = Vec::new();
                if !requested.is_empty() {
                    let mut known: HashSet<TopicIdPartition> = session
                        .partitions
                        .iter()
                        .map(|cached| cached.partition)
                        .collect();
                    added.extend(
                        requested
                            .iter()
                            .filter(|partition| known.insert(**partition)),
                    );
                    session
                        .partitions
                        .extend(added.iter().map(|&partition| CachedPartition {
                            partition,
                            requires_update: true,
                        }));
                }

                if !forgotten.is_empty() {
                    let forgotten: HashSet<&TopicIdPartition> = forgotten.iter().collect();
                    session
                        .partitions
                        .retain(|cached| !forgotten.contains(&cached.partition));
                }

                session.epoch = next_epoch(session.epoch);
                let partitions = session
                    .partitions
                    .iter()
                    .map(|cached| cached.partition)
                    .collect();
                Ok(SessionContext::Subsequent {
                    partitions,
                    added,
                    epoch: session.epoch,
                })
            }
        }
    }

    /// Validates and advances the session epoch for a ShareAcknowledge request.
    pub(crate) fn acknowledge(&self, key: &SessionKey, epoch: i32) -> Result<(), ErrorCode> {
        if epoch == INITIAL_EPOCH {
            return Err(ErrorCode::InvalidShareSessionEpoch);
        }
        let mut sessions = self.sessions.lock();
        let session = sessions
            .get_mut(key)
            .ok_or(ErrorCode::ShareSessionNotFound)?;
        if epoch == FINAL_EPOCH {
            return Ok(());
        }
        if session.epoch != epoch {
            return Err(ErrorCode::InvalidShareSessionEpoch);
        }
        session.epoch = next_epoch(session.epoch);
        Ok(())
    }

    /// Returns whether to include each (partition, has records, has error) entry in the response,
    /// and moves partitions with records to the back. Fails if the session epoch has changed.
    pub(crate) fn select(
        &self,
        key: &SessionKey,
        epoch: i32,
        answers: &[(TopicIdPartition, bool, bool)],
    ) -> Result<Vec<bool>, ErrorCode> {
        let mut sessions = self.sessions.lock();
        let session = sessions
            .get_mut(key)
            .filter(|session| session.epoch == epoch)
            .ok_or(ErrorCode::InvalidShareSessionEpoch)?;
        let places: HashMap<TopicIdPartition, usize> = session
            .partitions
            .iter()
            .enumerate()
            .map(|(at, cached)| (cached.partition, at))
            .collect();
        let mut had_records = HashSet::new();
        let mut selected = Vec::with_capacity(answers.len());

        for &(partition, has_records, has_error) in answers {
            let Some(cached) = places
                .get(&partition)
                .and_then(|&at| session.partitions.get_mut(at))
            else {
                selected.push(true);
                continue;
            };
            selected.push(has_records || has_error || cached.requires_update);
            cached.requires_update = has_error;
            if has_records {
                had_records.insert(partition);
            }
        }

        // Move partitions that had records to the back. The stable sort preserves relative order.
        session
            .partitions
            .sort_by_key(|cached| had_records.contains(&cached.partition));
        Ok(selected)
    }

    /// Ends a session. Returns its partitions, or `None` if the session does not exist.
    pub(crate) fn remove(&self, key: &SessionKey) -> Option<Vec<TopicIdPartition>> {
        let session = self.sessions.lock().remove(key)?;
        Some(
            session
                .partitions
                .into_iter()
                .map(|cached| cached.partition)
                .collect(),
        )
    }

    pub(crate) fn keys_for_connection(&self, connection: SocketAddr) -> Vec<SessionKey> {
        self.sessions
            .lock()
            .iter()
            .filter(|(_, session)| session.connection == connection)
            .map(|(key, _)| key.clone())
            .collect()
    }

    pub(crate) fn has_group(&self, group_id: &str) -> bool {
        self.sessions
            .lock()
            .keys()
            .any(|key| key.group_id == group_id)
    }

    pub(crate) fn clear(&self) {
        self.sessions.lock().clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: TopicIdPartition = (Uuid::from_u128(1), 0);
    const B: TopicIdPartition = (Uuid::from_u128(1), 1);

    fn key(member: &str) -> SessionKey {
        SessionKey {
            group_id: "g".to_owned(),
            member_id: member.to_owned(),
        }
    }

    fn connection(port: u16) -> SocketAddr {
        SocketAddr::from(([127, 0, 0, 1], port))
    }

    fn open(
        sessions: &ShareSessions,
        epoch: i32,
        requested: &[TopicIdPartition],
        forgotten: &[TopicIdPartition],
    ) -> Result<SessionContext, ErrorCode> {
        sessions.open(&key("m"), epoch, connection(1), requested, forgotten, false)
    }

    #[test]
    fn a_session_remembers_its_partitions_and_counts_its_requests() {
        let sessions = ShareSessions::new(1);
        assert_eq!(
            open(&sessions, 1, &[], &[]),
            Err(ErrorCode::ShareSessionNotFound)
        );
        assert_eq!(
            open(&sessions, 0, &[A], &[]),
            Ok(SessionContext::Initial(vec![A]))
        );
        assert_eq!(
            open(&sessions, 1, &[B], &[]),
            Ok(SessionContext::Subsequent {
                partitions: vec![A, B],
                added: vec![B],
                epoch: 2
            })
        );
        assert_eq!(
            open(&sessions, 1, &[], &[]),
            Err(ErrorCode::InvalidShareSessionEpoch)
        );
        assert_eq!(
            open(&sessions, 2, &[], &[A]),
            Ok(SessionContext::Subsequent {
                partitions: vec![B],
                added: vec![],
                epoch: 3
            })
        );

        assert_eq!(sessions.acknowledge(&key("m"), 3), Ok(()));
        assert_eq!(
            sessions.acknowledge(&key("m"), 3),
            Err(ErrorCode::InvalidShareSessionEpoch)
        );
        assert_eq!(
            sessions.acknowledge(&key("m"), 0),
            Err(ErrorCode::InvalidShareSessionEpoch)
        );
        assert_eq!(open(&sessions, -1, &[], &[]), Ok(SessionContext::Final));
        assert_eq!(sessions.remove(&key("m")), Some(vec![B]));
        assert_eq!(
            open(&sessions, -1, &[], &[]),
            Err(ErrorCode::ShareSessionNotFound)
        );
    }

    #[test]
    fn the_session_count_is_limited() {
        let sessions = ShareSessions::new(1);
        assert!(open(&sessions, 0, &[A], &[]).is_ok());
        assert!(
            open(&sessions, 0, &[A], &[]).is_ok(),
            "the same member again"
        );
        let other = sessions.open(&key("other"), 0, connection(2), &[A], &[], false);
        assert_eq!(other, Err(ErrorCode::ShareSessionLimitReached));
    }

    #[test]
    fn a_session_does_not_begin_with_acknowledgements() {
        let sessions = ShareSessions::new(1);
        assert_eq!(
            sessions.open(&key("m"), 0, connection(1), &[A], &[], true),
            Err(ErrorCode::InvalidRequest)
        );
    }

    #[test]
    fn a_subsequent_response_has_only_changed_partitions() {
        let sessions = ShareSessions::new(1);
        open(&sessions, 0, &[A], &[]).expect("a session");
        open(&sessions, 1, &[B], &[]).expect("one more partition");
        let none = [(A, false, false), (B, false, false)];
        assert_eq!(
            sessions.select(&key("m"), 2, &none),
            Ok(vec![false, true]),
            "a new partition is told of once"
        );
        assert_eq!(sessions.select(&key("m"), 2, &none), Ok(vec![false, false]));
        assert_eq!(
            sessions.select(&key("m"), 2, &[(A, false, true)]),
            Ok(vec![true])
        );
        assert_eq!(
            sessions.select(&key("m"), 2, &[(A, false, false)]),
            Ok(vec![true]),
            "and that its error is gone"
        );
        assert_eq!(
            sessions.select(&key("m"), 1, &none),
            Err(ErrorCode::InvalidShareSessionEpoch)
        );
    }

    #[test]
    fn a_partition_that_returned_records_moves_to_the_back() {
        let sessions = ShareSessions::new(1);
        open(&sessions, 0, &[A, B], &[]).expect("a session");
        sessions
            .select(&key("m"), 1, &[(A, true, false), (B, false, false)])
            .expect("selected");
        assert_eq!(
            open(&sessions, 1, &[], &[]),
            Ok(SessionContext::Subsequent {
                partitions: vec![B, A],
                added: vec![],
                epoch: 2
            })
        );
    }

    #[test]
    fn sessions_belong_to_connections() {
        let sessions = ShareSessions::new(5);
        open(&sessions, 0, &[A], &[]).expect("a session");
        assert_eq!(sessions.keys_for_connection(connection(1)), [key("m")]);
        assert_eq!(sessions.keys_for_connection(connection(2)), []);
        assert!(sessions.has_group("g"));
        sessions.remove(&key("m"));
        assert!(!sessions.has_group("g"));
    }
}
