//! Quorums whose operator makes a mistake, or whose nodes hang or go silent.

use super::*;

impl Cluster {
    fn node(&self, index: usize) -> &Arc<Node> {
        self.nodes[index].as_ref().expect("it runs")
    }

    /// Gives a node a new disk, as `kafka-storage format --standalone` does.
    async fn format_standalone(&mut self, index: usize) {
        self.drop_node(index).await;
        std::fs::remove_dir_all(self.path(index)).expect("removed");
        let key = ReplicaKey { id: index as i32 + 1, directory_id: Uuid::from_u128(2000) };
        let endpoints = vec![VoterEndpoint { name: "CONTROLLER".to_owned(), host: "127.0.0.1".to_owned(), port: self.ports[index].number }];
        format_node(self.dir.path(), index, key.directory_id, Some(VoterSet::new([Voter { key, endpoints, kraft_versions: (0, 1) }])));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_voter_that_is_formatted_as_standalone_stops_and_the_others_go_on() {
    let mut cluster = Cluster::start(3, 0, &[]).await;
    cluster.write("before").await;
    let lost = cluster.leader().await;
    cluster.format_standalone(lost).await;
    cluster.write("without").await;
    cluster.start_node(lost);
    let reason = tokio::time::timeout(PATIENCE, cluster.node(lost).controller.failed()).await.expect("it stops");
    assert!(reason.contains("--no-initial-controllers"), "{reason}");
    cluster.drop_node(lost).await;
    assert_eq!(cluster.open(lost).err().map(|error| error.to_string()), Some(reason), "it does not start again");
    cluster.write("after").await;
    assert_eq!(users(&*cluster.settled().await), ["after", "before", "without"]);
}
