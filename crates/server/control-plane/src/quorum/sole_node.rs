//! Checks that a node may run as a single-node quorum. Without `process.roles` it has no controller
//! listener, so in a larger cluster it would wait for votes forever or fork the metadata log. A
//! node must also not bootstrap a cluster that already exists.
//!
//! These checks run before anything is written to the metadata directory.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use ottla_log::metadata::image::MetadataImage;
use ottla_log::raft::quorum_state::QuorumState;
use ottla_log::storage::fs;
use ottla_log::storage::log::parse_topic_partition_name;
use ottla_wire::protocol::messages::LeaderChangeMessage;

use super::metadata_log::METADATA_DIR;

/// The marker file that records that the cluster has another quorum. Apache Kafka ignores it.
const OTHER_QUORUM_MARKER_FILE: &str = "other-quorum";
/// The marker file that records that another process was running as this controller.
const SECOND_PROCESS_MARKER_FILE: &str = "second-process";

/// The error for a standalone node whose data belongs to a multi-node cluster.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{found}; {advice}")]
pub struct OtherNodes {
    /// A description of the evidence.
    found: String,
    advice: String,
}

impl OtherNodes {
    fn with_default_advice(found: String) -> OtherNodes {
        let advice = "start this node with the properties file that it has in its cluster \
                      (--config FILE), or a new cluster in an empty directory (--data DIR)";
        OtherNodes {
            found,
            advice: advice.to_owned(),
        }
    }
}

/// Persists that `leader_id` leads the cluster's real quorum, and returns the error that stops this
/// single voter. Without the marker, each restart would briefly serve an empty cluster and bump
/// this node's epoch towards the real quorum's epoch.
pub(super) fn write_other_quorum_marker(dir: &Path, leader_id: i32) -> OtherNodes {
    let text = format!("Node {leader_id} leads another quorum.\n");
    write_marker(&dir.join(OTHER_QUORUM_MARKER_FILE), &text);
    other_quorum_error(dir)
}

/// Persists that this node duplicates a running controller, and returns the error that stops it.
/// Without the marker, it would take that controller's place at the other's next restart.
pub(super) fn write_second_process_marker(dir: &Path) -> OtherNodes {
    let text = "Another process was running as this controller.\n";
    write_marker(&dir.join(SECOND_PROCESS_MARKER_FILE), text);
    second_process_error(dir)
}

fn write_marker(path: &Path, text: &str) {
    if let Err(error) = fs::write_atomically(path, text.as_bytes()) {
        tracing::error!(%error, "failed to write the marker file that prevents a restart");
    }
}

/// Fails if `dir` has one of the markers that prevent a restart.
pub(super) fn check_no_marker(dir: &Path) -> Result<(), OtherNodes> {
    if fs::exists(&dir.join(OTHER_QUORUM_MARKER_FILE)) {
        Err(other_quorum_error(dir))
    } else if fs::exists(&dir.join(SECOND_PROCESS_MARKER_FILE)) {
        Err(second_process_error(dir))
    } else {
        Ok(())
    }
}

fn second_process_error(dir: &Path) -> OtherNodes {
    OtherNodes {
        found: "another running controller has the same node.id".to_owned(),
        advice: format!(
            "keep this node stopped; or, if it is the right one, stop the other and delete {}",
            dir.join(SECOND_PROCESS_MARKER_FILE).display()
        ),
    }
}

fn other_quorum_error(dir: &Path) -> OtherNodes {
    OtherNodes {
        found: "this node is the only controller of its quorum, but another quorum with its \
                cluster ID counts it among its voters"
            .to_owned(),
        advice: format!(
            "if this node has the cluster's topics, stop the other controllers and delete {}; if \
             they have them, move this node's directories away and run kafka-storage format \
             without --standalone (with --no-initial-controllers, or with all voters in \
             controller.quorum.voters)",
            dir.join(OTHER_QUORUM_MARKER_FILE).display()
        ),
    }
}

/// Returns the error for a node whose `voters` have another metadata history.
pub(super) fn other_history_error(voters: &BTreeSet<i32>, is_voter: bool) -> OtherNodes {
    let nodes = format_nodes(voters);
    let repair = match is_voter {
        true => "move their log directories away, and start this node before them",
        false => "and start a controller that still has the earlier metadata",
    };
    OtherNodes {
        found: format!(
            "found another metadata history on {nodes}: the cluster was started twice from empty \
             directories under one ID"
        ),
        advice: format!(
            "to keep this node's topics, stop all nodes of the other history, {repair}; to keep \
             theirs, move this node's log directories away"
        ),
    }
}

/// Checks that the `quorum-state` file mentions no other node.
pub(super) fn check_quorum_state(
    path: &Path,
    state: &QuorumState,
    voters: &[i32],
    node_id: i32,
) -> Result<(), OtherNodes> {
    let has_other_node = |ids: &[i32]| ids.iter().any(|&id| id != node_id);
    let found = match (state.leader_id, state.voted) {
        _ if has_other_node(voters) => format!(
            "names {} as voters",
            format_nodes(&voters.iter().copied().collect())
        ),
        (Some(leader), _) if leader != node_id => format!("names node {leader} as the leader"),
        (_, Some(voted)) if voted.id != node_id => format!("has a vote for node {}", voted.id),
        _ => return Ok(()),
    };
    Err(OtherNodes::with_default_advice(format!(
        "{} {found}, and this is node {node_id}",
        path.display()
    )))
}

/// Checks that this node was the only voter in the last election. Under kraft.version 0, the
/// LeaderChange record is the log's only list of voters.
pub(super) fn check_last_election(
    dir: &Path,
    election: &LeaderChangeMessage,
    node_id: i32,
) -> Result<(), OtherNodes> {
    let voters: BTreeSet<i32> = election
        .voters
        .iter()
        .map(|voter| voter.voter_id)
        .chain([election.leader_id])
        .collect();
    check_voters(dir, &voters, node_id)
}

/// Checks that this node is the only voter that the metadata log in `dir` names.
pub(super) fn check_voters(
    dir: &Path,
    voters: &BTreeSet<i32>,
    node_id: i32,
) -> Result<(), OtherNodes> {
    if voters.iter().all(|&id| id == node_id) {
        return Ok(());
    }
    let found = format!(
        "the metadata log in {} names {} as voters, and this is node {node_id}",
        dir.display(),
        format_nodes(voters)
    );
    Err(OtherNodes::with_default_advice(found))
}

/// Returns the error for a directory that was formatted without voters. Such a node needs static
/// voters or an existing quorum to join.
pub(super) fn no_voters_error(dir: &Path, node_id: i32) -> OtherNodes {
    OtherNodes {
        found: format!(
            "{} was formatted without controllers, to join those of a cluster",
            dir.display()
        ),
        advice: format!(
            "name them in controller.quorum.bootstrap.servers, or say that this node is the only \
             one with --override controller.quorum.voters={node_id}@localhost:9093"
        ),
    }
}

/// Checks that a node whose metadata log in `dir` is empty holds no partitions in `log_dirs`. It
/// would bootstrap a new cluster, which would mark them all as stray.
pub(super) fn check_no_partitions(dir: &Path, log_dirs: &[PathBuf]) -> Result<(), OtherNodes> {
    // A directory that cannot be listed goes offline later.
    let mut paths = log_dirs
        .iter()
        .flat_map(|log_dir| fs::list_dirs(log_dir).unwrap_or_default());
    let Some(partition) = paths
        .find(|path| !path.ends_with(METADATA_DIR) && parse_topic_partition_name(path).is_some())
    else {
        return Ok(());
    };
    Err(OtherNodes {
        found: format!(
            "the metadata log {} is missing or empty, but there are partitions such as {}",
            dir.display(),
            partition.display()
        ),
        advice: "put the metadata log back (is a disk not mounted?), or move the partitions away \
                 to start an empty cluster"
            .to_owned(),
    })
}

/// Checks that the cluster has no other brokers. Fenced brokers without replicas are ignored,
/// because they were most likely decommissioned.
pub(super) fn check_brokers(
    dir: &Path,
    image: &MetadataImage,
    node_id: i32,
) -> Result<(), OtherNodes> {
    let registered: BTreeSet<i32> = image
        .cluster
        .brokers
        .keys()
        .copied()
        .filter(|&id| id != node_id)
        .collect();
    if registered.is_empty() {
        return Ok(());
    }

    let has_replicas = |id: i32| {
        image.topics.iter().any(|topic| {
            topic
                .partitions
                .values()
                .any(|partition| partition.replicas.contains(&id))
        })
    };

    let is_in_use = |&id: &i32| {
        image
            .cluster
            .broker(id)
            .is_some_and(|broker| !broker.fenced)
            || has_replicas(id)
    };

    let others: BTreeSet<i32> = registered.into_iter().filter(is_in_use).collect();
    if others.is_empty() {
        return Ok(());
    }

    let found = format!(
        "the metadata log in {} also registers {}",
        dir.display(),
        format_nodes(&others)
    );
    Err(OtherNodes::with_default_advice(found))
}

/// Returns, for example, "node 1" or "nodes 1, 2, 3".
pub(super) fn format_nodes(ids: &BTreeSet<i32>) -> String {
    let list = ids
        .iter()
        .map(i32::to_string)
        .collect::<Vec<_>>()
        .join(", ");
    if ids.len() == 1 {
        format!("node {list}")
    } else {
        format!("nodes {list}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_log::raft::voters::ReplicaKey;
    use ottla_wire::common::uuid::Uuid;

    #[test]
    fn a_quorum_state_that_names_other_nodes_is_rejected() {
        let check = |leader_id: Option<i32>, voted: Option<i32>, voters: &[i32]| {
            let voted = voted.map(|id| ReplicaKey {
                id,
                directory_id: Uuid::ZERO,
            });
            check_quorum_state(
                Path::new("D/quorum-state"),
                &QuorumState {
                    epoch: 7,
                    leader_id,
                    voted,
                },
                voters,
                1,
            )
        };

        for (leader, voted, voters) in [
            (None, None, &[][..]),
            (Some(1), None, &[1]),
            (None, Some(1), &[1]),
        ] {
            assert_eq!(check(leader, voted, voters), Ok(()));
        }

        for (leader, voted, voters, found) in [
            (
                Some(1),
                None,
                &[1, 2, 3][..],
                "D/quorum-state names nodes 1, 2, 3 as voters, and this is node 1",
            ),
            (
                Some(3),
                None,
                &[],
                "D/quorum-state names node 3 as the leader, and this is node 1",
            ),
            (
                None,
                Some(2),
                &[1],
                "D/quorum-state has a vote for node 2, and this is node 1",
            ),
        ] {
            let said = check(leader, voted, voters)
                .expect_err("refused")
                .to_string();
            assert!(said.starts_with(found), "{said}");
            assert!(said.ends_with("(--data DIR)"), "{said}");
        }
    }
}
