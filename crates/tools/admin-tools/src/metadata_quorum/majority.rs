//! Checks that a majority of the new voter set is running. The new voter set must commit the
//! change; without a majority, the quorum loses its leader and no tool can undo the change.

use std::time::Duration;

use ottla_cli::exit::Failure;
use ottla_cli::session::Session;
use ottla_client_core::admin::{Admin, QuorumInfo, QuorumReplica};

/// A leader holds a fetch for up to 500 ms and may timestamp it again on responding. Only a fetch
/// timestamp more than this after the first DescribeQuorum proves that the voter is alive.
const MAX_FETCH_HOLD_MS: i64 = 600;
/// The number of DescribeQuorum polls and their interval. The total time exceeds Kafka's default
/// `controller.quorum.fetch.timeout.ms`.
const MAX_POLLS: usize = 15;
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Waits until a majority of `voters` has fetched from the leader since `quorum` was described. The
/// error lists the inactive voters. `change` is, for example, "removing controller 2".
pub(super) async fn require(
    session: &Session,
    admin: &Admin,
    quorum: &QuorumInfo,
    voters: &[&QuorumReplica],
    change: &str,
) -> anyhow::Result<()> {
    // All timestamps use the leader's clock, so the newest one is the time of the response.
    let described_ms = replicas(quorum)
        .filter_map(|replica| replica.last_fetch_timestamp)
        .max()
        .unwrap_or(0);
    let since_ms = described_ms.saturating_add(MAX_FETCH_HOLD_MS);

    let watching = async {
        let mut silent = inactive_voters(quorum, voters, since_ms);
        for _ in 0..MAX_POLLS {
            if has_majority(voters.len(), silent.len()) {
                break;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
            silent = inactive_voters(&admin.describe_metadata_quorum().await?, voters, since_ms);
        }
        anyhow::Ok(silent)
    };

    let silent = session
        .with_progress("Checking which controllers run", watching)
        .await?;
    if has_majority(voters.len(), silent.len()) {
        return Ok(());
    }

    let ids = silent
        .iter()
        .map(i32::to_string)
        .collect::<Vec<_>>()
        .join(", ");
    let (noun, verb) = if silent.len() == 1 {
        ("controller", "does")
    } else {
        ("controllers", "do")
    };
    let count = voters.len();
    let needed = voters.len() / 2 + 1;
    let text = format!(
        "{change} would stop the quorum: it would need {needed} of {count} voters, and {noun} \
         {ids} {verb} not follow the leader"
    );
    Err(Failure::new(text)
        .advise(format!(
            "start or remove {ids} first, or add --force to continue anyway"
        ))
        .into())
}

fn replicas(quorum: &QuorumInfo) -> impl Iterator<Item = &QuorumReplica> {
    quorum.voters.iter().chain(&quorum.observers)
}

fn has_majority(voters: usize, silent: usize) -> bool {
    voters - silent > voters / 2
}

/// Returns the IDs of the `voters` that are not the leader and have not fetched after `since_ms`. A
/// fetch with a different directory ID does not count.
fn inactive_voters(quorum: &QuorumInfo, voters: &[&QuorumReplica], since_ms: i64) -> Vec<i32> {
    let is_active = |voter: &QuorumReplica| {
        let is_same = |replica: &&QuorumReplica| {
            (replica.replica_id, replica.replica_directory_id)
                == (voter.replica_id, voter.replica_directory_id)
        };
        voter.replica_id == quorum.leader_id
            || replicas(quorum)
                .filter(is_same)
                .any(|replica| replica.last_fetch_timestamp > Some(since_ms))
    };
    voters
        .iter()
        .filter(|voter| !is_active(voter))
        .map(|voter| voter.replica_id)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_wire::common::uuid::Uuid;

    #[test]
    fn only_a_new_fetch_from_the_voters_own_directory_counts() {
        let replica = |replica_id, directory, last_fetch_timestamp| QuorumReplica {
            replica_id,
            replica_directory_id: Uuid::from_u128(directory),
            log_end_offset: 0,
            last_fetch_timestamp,
            last_caught_up_timestamp: None,
        };

        let voters = vec![
            replica(1, 7, Some(0)),
            replica(2, 7, Some(101)),
            replica(3, 7, Some(100)),
            replica(4, 7, None),
        ];
        let quorum = QuorumInfo {
            leader_id: 1,
            voters,
            observers: vec![replica(4, 8, Some(101))],
            ..QuorumInfo::default()
        };
        assert_eq!(
            inactive_voters(&quorum, &quorum.voters.iter().collect::<Vec<_>>(), 100),
            [3, 4]
        );
        assert_eq!(
            [(1, 0), (2, 1), (3, 1), (4, 2), (5, 2)]
                .map(|(voters, silent)| has_majority(voters, silent)),
            [true, false, true, false, true]
        );
    }
}
