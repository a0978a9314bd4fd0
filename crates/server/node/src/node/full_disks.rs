//! Decides whether a node with a full disk should fail over to other nodes.
//!
//! Differs: Kafka fails every full disk, so all nodes exit when equally sized disks fill together.
//! This broker checks its peers' free space, and keeps serving reads if none can take over.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use ottla_data_plane::context::{Broker, Node};
use ottla_data_plane::inter_broker::InterBrokerClient;
use ottla_log::metadata::image::MetadataImage;
use ottla_log::storage::fs;
use ottla_wire::internal::Collect;
use ottla_wire::protocol::messages::DescribeLogDirsRequest;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::timeout;

/// The free space below which a disk counts as full, because in-flight requests could fill it.
const MIN_FREE_BYTES: u64 = 4 << 20;
/// The timeout for querying a disk, the Raft thread or another broker.
const QUERY_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(super) struct FullDirectories {
    since_ms: Option<u64>,
    /// The directories that had too little free space at the last check.
    short: BTreeSet<PathBuf>,
}

impl FullDirectories {
    /// Takes the full directories offline if other brokers can take over. Called about once a second.
    pub(super) async fn check(&mut self, broker: &Broker) {
        let log_dirs = broker.replicas.log_dirs();
        if !log_dirs.has_full_directory() {
            *self = FullDirectories::default();
            return;
        }
        let online: Vec<PathBuf> = log_dirs.directories().into_iter().filter(|dir| dir.online).map(|dir| dir.path).collect();
        let is_last = online.len() == 1;
        // Query the others first, so that space freed on all nodes meanwhile is seen locally too.
        let others = PeerSpace::query_brokers(broker.node_id(), &broker.image(), &broker.inter_broker).await;
        let is_short = |path: &PathBuf| fs::space(path).is_ok_and(|(_, free)| free < MIN_FREE_BYTES);
        let short = spawn_blocking(move || online.into_iter().filter(is_short).collect_set());
        if let Ok(Ok(short)) = timeout(QUERY_TIMEOUT, short).await {
            // Clear the full state here, because without producers no successful append would clear
            // it.
            self.short.difference(&short).filter_map(|freed| log_dirs.health(freed)).for_each(|health| health.has_space());
            self.short = short;
        }
        let (config, now_ms) = (broker.config(), broker.clock.monotonic_ms());
        let is_overdue = now_ms - *self.since_ms.get_or_insert(now_ms) > u64::try_from(config.broker_session_timeout_ms).unwrap_or(0);
        // Without an active controller, the metadata is stale and no failover is possible.
        let has_controller = broker.controller.leader().borrow().id >= 0;
        if !has_controller || !others.should_hand_over(broker.node_id(), is_overdue) {
            return;
        }
        let ends_node = is_last || self.short.contains(&config.metadata_log_dir);
        if !(ends_node && others.need_vote_of(broker.node_id(), &voters(broker).await)) {
            log_dirs.give_up_full_directories();
        }
    }
}

/// Returns whether the node must exit because its metadata disk is full. It could neither commit
/// changes as the active controller nor receive leadership updates as a broker.
pub(super) async fn must_exit_for_metadata(node: &Node, broker: Option<&Broker>) -> bool {
    let others = match broker {
        Some(broker) => PeerSpace::query_brokers(node.node_id(), &node.image(), &broker.inter_broker).await,
        None => PeerSpace::default(),
    };
    (broker.is_none() || others.should_hand_over(node.node_id(), true)) && !others.need_vote_of(node.node_id(), &voters(node).await)
}

#[derive(Clone, Copy)]
struct Voter {
    id: i32,
    /// Whether it recently fetched the metadata log from this node, the quorum leader.
    is_fetching: bool,
}

async fn voters(node: &Node) -> Vec<Voter> {
    let Ok(Some(quorum)) = timeout(QUERY_TIMEOUT, node.controller.describe_quorum()).await else { return Vec::new() };
    let since_ms = quorum.now_ms - QUERY_TIMEOUT.as_millis() as i64;
    let is_fetching = |id| quorum.voter_states.iter().any(|state| state.key.id == id && state.last_fetch_ms >= since_ms);
    quorum.voters.iter().map(|voter| Voter { id: voter.key.id, is_fetching: is_fetching(voter.key.id) }).collect()
}

/// The other brokers, grouped by whether they have free disk space.
#[derive(Debug, Default, PartialEq, Eq)]
struct PeerSpace {
    /// The brokers with free space, including active ones whose space is unknown.
    with_space: Vec<i32>,
    full: Vec<i32>,
    /// The inactive, unresponsive brokers. They may have exited on a full disk.
    absent: Vec<i32>,
}

impl PeerSpace {
    /// Queries all brokers' free space, even fenced ones: with a full disk, local metadata may be
    /// stale.
    async fn query_brokers(own_id: i32, image: &MetadataImage, brokers: &Arc<InterBrokerClient>) -> PeerSpace {
        let mut answers = JoinSet::new();
        for other in image.cluster.brokers.values().filter(|other| other.id != own_id) {
            let (id, is_active, brokers) = (other.id, other.is_active(), Arc::clone(brokers));
            answers.spawn(async move { (id, is_active, is_full(&brokers, id).await) });
        }
        let mut others = PeerSpace::default();
        while let Some(Ok((id, is_active, is_full))) = answers.join_next().await {
            match is_full {
                Some(true) => others.full.push(id),
                None if !is_active => others.absent.push(id),
                _ => others.with_space.push(id),
            }
        }
        others
    }

    /// Returns whether broker `id` should hand over its partitions. Unresponsive brokers may be
    /// full too, so the one with the lowest id waits one session timeout to see which survive.
    fn should_hand_over(&self, id: i32, is_overdue: bool) -> bool {
        self.with_space.iter().any(|&other| other < id || is_overdue)
    }

    /// Returns whether the quorum would lose its majority if `id` and all full brokers exited.
    /// Inactive brokers that still fetch count as alive: they cannot register while the leader's
    /// disk is full.
    fn need_vote_of(&self, id: i32, voters: &[Voter]) -> bool {
        let stays =
            |voter: &&Voter| voter.id != id && !self.full.contains(&voter.id) && (voter.is_fetching || !self.absent.contains(&voter.id));
        voters.iter().any(|voter| voter.id == id) && 2 * voters.iter().filter(stays).count() <= voters.len()
    }
}

/// Returns whether all of another broker's log directories are full, or `None` without a response.
async fn is_full(brokers: &InterBrokerClient, id: i32) -> Option<bool> {
    let request = DescribeLogDirsRequest { topics: Some(Vec::new()), ..Default::default() };
    let response = timeout(QUERY_TIMEOUT, brokers.call_even_if_fenced(id, &request)).await.ok()??;
    let mut online = response.results.iter().filter(|dir| dir.error_code == 0).peekable();
    Some(online.peek().is_some() && online.all(|dir| u64::try_from(dir.usable_bytes).is_ok_and(|free| free < MIN_FREE_BYTES)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_data_plane::inter_broker::mock::{MockBroker, PEER_BROKER_ID};
    use ottla_wire::protocol::messages::DescribeLogDirsResponse;
    use ottla_wire::protocol::messages::describe_log_dirs_response::DescribeLogDirsResult;

    fn peer_space(with_space: &[i32], full: &[i32]) -> PeerSpace {
        PeerSpace { with_space: with_space.to_vec(), full: full.to_vec(), absent: Vec::new() }
    }

    fn voters(ids: &[i32]) -> Vec<Voter> {
        ids.iter().map(|&id| Voter { id, is_fetching: false }).collect()
    }

    #[tokio::test]
    async fn another_broker_is_full_only_if_it_says_so_of_every_directory() {
        // An empty list models a rejected request, and -1 means that the free space is unknown.
        let cases: [(&'static [i64], bool); 4] = [(&[0, 4096], true), (&[0, 1 << 30], false), (&[-1], false), (&[], false)];
        for (free, is_full) in cases {
            let mock = MockBroker::start(move |_: DescribeLogDirsRequest| async move {
                let results = free.iter().map(|&usable_bytes| DescribeLogDirsResult { usable_bytes, ..Default::default() });
                DescribeLogDirsResponse { results: results.collect(), ..Default::default() }
            })
            .await;
            let expected = if is_full { peer_space(&[], &[PEER_BROKER_ID]) } else { peer_space(&[PEER_BROKER_ID], &[]) };
            assert_eq!(PeerSpace::query_brokers(1, &mock.metadata.image(), &mock.brokers).await, expected, "{free:?}");
        }
    }

    #[tokio::test]
    async fn a_broker_that_answers_counts_although_the_metadata_calls_it_fenced() {
        let mock = MockBroker::start(|_: DescribeLogDirsRequest| async { DescribeLogDirsResponse::default() }).await;
        mock.register(true);
        let others = PeerSpace::query_brokers(1, &mock.metadata.image(), &mock.brokers).await;
        assert!(!others.need_vote_of(1, &voters(&[1, PEER_BROKER_ID, PEER_BROKER_ID + 1])), "{others:?}");
    }

    #[tokio::test]
    async fn a_fenced_and_silent_broker_counts_only_while_it_fetches_the_metadata() {
        let mock = MockBroker::start(|_: DescribeLogDirsRequest| std::future::pending::<DescribeLogDirsResponse>()).await;
        mock.register(true);
        let others = PeerSpace::query_brokers(1, &mock.metadata.image(), &mock.brokers).await;
        let is_needed = |is_fetching| others.need_vote_of(1, &[1, PEER_BROKER_ID, PEER_BROKER_ID + 1].map(|id| Voter { id, is_fetching }));
        assert_eq!([false, true].map(is_needed), [true, false]);
    }

    #[test]
    fn a_full_broker_hands_over_only_if_others_may_have_space() {
        assert!(!peer_space(&[], &[1, 2]).should_hand_over(3, true));
        assert!(peer_space(&[1], &[2]).should_hand_over(3, false));
        assert_eq!([false, true].map(|is_overdue| peer_space(&[2, 3], &[]).should_hand_over(1, is_overdue)), [false, true]);
    }

    #[test]
    fn full_voters_stay_if_the_quorum_needs_them() {
        assert!(!peer_space(&[1, 2], &[]).need_vote_of(3, &voters(&[1, 2, 3])));
        assert!(peer_space(&[1], &[2]).need_vote_of(3, &voters(&[1, 2, 3])));
        assert!(peer_space(&[2], &[]).need_vote_of(1, &voters(&[1])));
        assert!(!peer_space(&[1], &[2]).need_vote_of(3, &voters(&[7])));
    }
}
