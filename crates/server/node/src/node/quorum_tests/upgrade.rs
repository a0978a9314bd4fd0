//! Tests of upgrading kraft.version on a static quorum.

use ottla_log::raft::control::{RaftRecord, control_batch, read_batches};
use ottla_wire::protocol::messages::UpdateFeaturesRequest;
use ottla_wire::protocol::messages::update_features_request::FeatureUpdateKey;

use super::*;

const KRAFT_VERSION: (&str, i16) = ("kraft.version", 1);

impl Cluster {
    /// Sends UpdateFeatures to the active controller. Returns the error message if it is rejected.
    async fn upgrade(&self, levels: &[(&str, i16)], validate_only: bool) -> Result<(), String> {
        let updates = levels
            .iter()
            .map(|&(feature, max_version_level)| FeatureUpdateKey {
                feature: feature.to_owned(),
                max_version_level,
                upgrade_type: 1,
                ..Default::default()
            });

        let request = UpdateFeaturesRequest {
            feature_updates: updates.collect(),
            validate_only,
            ..Default::default()
        };
        let leader = self.nodes[self.leader().await].as_ref().expect("it runs");
        let response = leader.controller.update_features(request).await;

        if response.error_code == 0 {
            Ok(())
        } else {
            Err(response.error_message.unwrap_or_default())
        }
    }

    /// Retries the upgrade until all voters have reported their supported kraft.version.
    async fn upgrade_with_retries(&self, validate_only: bool) {
        let upgraded = async {
            while self.upgrade(&[KRAFT_VERSION], validate_only).await.is_err() {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        tokio::time::timeout(TIMEOUT, upgraded)
            .await
            .expect("all voters report");
    }

    async fn all_have(&self, level: i16) {
        let has_it = || {
            self.running()
                .all(|(_, node)| node.controller.kraft_version() == level)
                .then_some(())
        };
        eventually("agreement on kraft.version", has_it).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_static_quorum_is_upgraded_once_all_voters_have_reported() {
    let mut cluster = Cluster::format(3, 1, &[STATIC]).await;
    [0, 1, 3]
        .into_iter()
        .for_each(|index| cluster.start_node(index));
    cluster.write("before").await;
    let refusal = cluster
        .upgrade(&[KRAFT_VERSION], false)
        .await
        .expect_err("node 3 has never run");
    assert!(
        refusal.contains("3 has not reported") || refusal.contains("3 have not reported"),
        "{refusal}"
    );

    cluster.start_node(2);
    cluster.upgrade_with_retries(true).await;
    cluster
        .upgrade(&[KRAFT_VERSION, ("share.version", 9)], false)
        .await
        .expect_err("there is no such level");
    cluster.write("unchanged").await;
    assert!(
        cluster
            .running()
            .all(|(_, node)| node.controller.kraft_version() == 0)
    );

    cluster.upgrade_with_retries(false).await;
    let leader = cluster.leader().await;
    cluster.drop_node(leader).await;
    cluster.write("after").await;
    cluster.start_node(leader);
    cluster.all_have(1).await;
    assert_eq!(
        users(&*cluster.settled().await),
        ["after", "before", "unchanged"]
    );
    let state = cluster
        .path(cluster.leader().await)
        .join("__cluster_metadata-0/quorum-state");
    let state = std::fs::read_to_string(state).expect("read");
    assert!(state.ends_with(r#""data_version":1}"#), "{state}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_uncommitted_upgrade_of_a_dead_leader_is_discarded() {
    let mut cluster = Cluster::start(3, 0, &[STATIC]).await;
    cluster.write("before").await;
    cluster.settled().await;
    let leader = cluster.leader().await;
    let others = [(leader + 1) % 3, (leader + 2) % 3];
    for index in [others[0], others[1], leader] {
        cluster.drop_node(index).await;
    }

    // Simulate a leader that wrote the upgrade batch and crashed before it was replicated.
    let files =
        std::fs::read_dir(cluster.path(leader).join("__cluster_metadata-0")).expect("listed");
    let segments = files
        .map(|file| file.expect("a file").path())
        .filter(|path| path.extension().is_some_and(|extension| extension == "log"));
    let segment = segments.max().expect("a segment");
    let content = bytes::Bytes::from(std::fs::read(&segment).expect("read"));
    let last = read_batches(&content)
        .last()
        .expect("a batch")
        .expect("it is whole");

    let voter = |index: usize| Voter {
        key: ReplicaKey {
            id: index as i32 + 1,
            directory_id: Uuid::from_u128(1000 + index as u128),
        },
        endpoints: vec![VoterEndpoint {
            name: "CONTROLLER".to_owned(),
            host: "127.0.0.1".to_owned(),
            port: cluster.ports[index].number,
        }],
        kraft_versions: (0, 1),
    };

    let records = [
        RaftRecord::KRaftVersion(1),
        RaftRecord::Voters(VoterSet::new((0..3).map(voter))),
    ];
    let batch = control_batch(
        last.last_offset + 1,
        last.epoch,
        last.timestamp_ms,
        &records,
    )
    .expect("a batch");
    std::fs::write(&segment, [&content[..], &batch[..]].concat()).expect("written");

    others
        .into_iter()
        .for_each(|other| cluster.start_node(other));

    cluster.write("without").await;
    cluster.start_node(leader);
    cluster.all_have(0).await;

    // A node reports its supported versions only if it knows that it is a voter.
    cluster.upgrade_with_retries(false).await;
    cluster.all_have(1).await;
    assert_eq!(users(&*cluster.settled().await), ["before", "without"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn upgraded_voters_that_all_move_find_each_other_by_the_configuration() {
    let mut cluster = Cluster::start(3, 1, &[STATIC]).await;
    cluster.upgrade_with_retries(false).await;
    cluster.all_have(1).await;
    // Keep the old ports bound, so that they are not reused.
    let mut old_ports = Vec::new();
    for index in 0..4 {
        cluster.drop_node(index).await;
        old_ports.push(std::mem::replace(
            &mut cluster.ports[index],
            ForwardingPort::open().await,
        ));
    }
    (0..4).for_each(|index| cluster.start_node(index));
    cluster.write("moved").await;
    assert_eq!(users(&*cluster.settled().await), ["moved"]);
    drop(old_ports);
}
