//! Logs quorum events: leader changes, election causes and committed voter changes.

use ottla_log::raft::engine::{Engine, Event};
use ottla_log::raft::state::EpochState;
use ottla_log::raft::voters::{Voter, VoterSet};

/// The quorum state that was last logged.
#[derive(Default)]
pub(super) struct QuorumEventLog {
    /// The id and epoch of the last confirmed leader: this node, or a node it fetched from.
    leader: Option<(i32, i32)>,
    /// Why the previous leader was lost, if known.
    ending: Option<&'static str>,
    high_watermark: Option<i64>,
}

impl QuorumEventLog {
    /// Records why the leader was lost, if the event says so.
    pub(super) fn record_leader_loss(&mut self, event: &Event) {
        let (leader, ending) = match *event {
            Event::LeaderResigned {
                leader_id, epoch, ..
            } => ((leader_id, epoch), "resigned"),
            Event::LeaderEnded { leader_id, epoch } => ((leader_id, epoch), "stopped or resigned"),
            _ => return,
        };
        if self.leader == Some(leader) {
            self.ending.get_or_insert(ending);
        }
    }

    /// Returns why this node started the election that it has just won.
    pub(super) fn cause_of_election(&self, local_id: i32) -> String {
        match self.leader {
            None => "this node has found no leader since its start".to_owned(),
            Some((id, _)) if id == local_id => {
                "this node resigned as leader and has found no other leader".to_owned()
            }
            Some((id, _)) => format!(
                "node {id} {}",
                self.ending.unwrap_or("did not answer in time")
            ),
        }
    }

    /// Logs the quorum state changes since the last call.
    pub(super) fn tell(&mut self, engine: &Engine) {
        let epoch = engine.epoch();
        let leader_id = match *engine.state() {
            EpochState::Follower {
                leader_id,
                has_fetched: true,
                ..
            } => Some(leader_id),
            _ => engine.is_leader().then(|| engine.local().id),
        };

        if let Some(id) = leader_id
            && self.leader != Some((id, epoch))
        {
            self.leader = Some((id, epoch));
            self.ending = None;
            if !engine.is_leader() {
                tracing::info!(
                    epoch,
                    "following node {id}, which leads the metadata quorum"
                );
            }
        }

        let Some(end) = engine.high_watermark() else {
            return;
        };
        // The leader logs the voter changes that were committed since the last call.
        let start = self.high_watermark.replace(end).unwrap_or(end);
        if start < end
            && self.leader == Some((engine.local().id, epoch))
            && let ((old_version, Some(old)), (version, Some(new))) =
                (engine.voters().at(start - 1), engine.voters().at(end - 1))
        {
            if old_version != version {
                tracing::info!(
                    cause = "the request UpdateFeatures",
                    "changed the feature kraft.version from {old_version} to {version}"
                );
            }
            for (change, cause) in describe_voter_changes(old, new) {
                let ids: Vec<i32> = new.iter().map(|voter| voter.key.id).collect();
                tracing::info!(cause, "{change}; the voters are {ids:?}");
            }
        }
    }
}

/// Returns each difference between two sets of voters, with its cause.
fn describe_voter_changes(old: &VoterSet, new: &VoterSet) -> Vec<(String, &'static str)> {
    // Static voters gain directory ids on the upgrade to a dynamic quorum, which is not a change.
    let is_same = |old: &Voter, new: &Voter| old.key.directory_id.is_zero() || old.key == new.key;
    let address = |voter: &Voter| {
        voter
            .endpoints
            .first()
            .map(|endpoint| format!("{}:{}", endpoint.host, endpoint.port))
            .unwrap_or_default()
    };

    let mut changes = Vec::new();
    for voter in old
        .iter()
        .filter(|voter| !new.get(voter.key.id).is_some_and(|now| is_same(voter, now)))
    {
        changes.push((
            format!("removed voter {}", voter.key.id),
            "the request RemoveRaftVoter",
        ));
    }

    for voter in new.iter() {
        let id = voter.key.id;
        match old.get(id).filter(|before| is_same(before, voter)) {
            None => changes.push((
                format!("added voter {id} at {}", address(voter)),
                "the request AddRaftVoter",
            )),
            Some(before) if address(before) != address(voter) => {
                changes.push((
                    format!("moved voter {id} to {}", address(voter)),
                    "the voter reported another address",
                ));
            }
            Some(_) => {}
        }
    }

    changes
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_log::raft::voters::{ReplicaKey, VoterEndpoint};
    use ottla_wire::common::uuid::Uuid;

    /// Builds a voter set from (node id, directory id, port) tuples.
    fn voters(voters: &[(i32, u128, u16)]) -> VoterSet {
        VoterSet::new(voters.iter().map(|&(id, directory, port)| Voter {
            key: ReplicaKey {
                id,
                directory_id: Uuid::from_u128(directory),
            },
            endpoints: vec![VoterEndpoint {
                name: "CONTROLLER".to_owned(),
                host: "h".to_owned(),
                port,
            }],
            kraft_versions: (0, 1),
        }))
    }

    #[test]
    fn each_change_of_the_voters_is_named() {
        let told = |old: &[(i32, u128, u16)], new: &[(i32, u128, u16)]| {
            describe_voter_changes(&voters(old), &voters(new))
                .into_iter()
                .map(|(change, _)| change)
                .collect::<Vec<_>>()
                .join("; ")
        };
        assert_eq!(
            told(&[(1, 7, 1)], &[(1, 7, 1), (2, 8, 2)]),
            "added voter 2 at h:2"
        );
        assert_eq!(
            told(&[(1, 7, 1), (2, 8, 2)], &[(2, 8, 2)]),
            "removed voter 1"
        );
        assert_eq!(told(&[(1, 7, 1)], &[(1, 7, 5)]), "moved voter 1 to h:5");
        assert_eq!(
            told(&[(1, 7, 1)], &[(1, 9, 1)]),
            "removed voter 1; added voter 1 at h:1",
            "another disk"
        );
        assert_eq!(
            told(&[(1, 0, 1)], &[(1, 7, 1)]),
            "",
            "a static quorum becomes dynamic"
        );
    }

    #[test]
    fn an_election_is_attributed_to_the_loss_of_the_last_leader() {
        let mut event_log = QuorumEventLog {
            leader: Some((2, 5)),
            ..QuorumEventLog::default()
        };
        event_log.record_leader_loss(&Event::LeaderEnded {
            leader_id: 3,
            epoch: 5,
        });
        assert_eq!(
            event_log.cause_of_election(1),
            "node 2 did not answer in time"
        );

        event_log.record_leader_loss(&Event::LeaderResigned {
            leader_id: 2,
            epoch: 5,
            successors: Vec::new(),
        });
        event_log.record_leader_loss(&Event::LeaderEnded {
            leader_id: 2,
            epoch: 5,
        });
        assert_eq!(event_log.cause_of_election(1), "node 2 resigned");
    }
}
