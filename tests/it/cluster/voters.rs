//! A static quorum becomes a dynamic one, and then changes its members with the tools.

use super::*;

/// Runs a tool until it succeeds, and returns what it prints.
fn eventually(name: &str, words: &[&str]) -> String {
    let end = Instant::now() + PATIENCE;
    loop {
        let output = run(name, words);
        if output.status.success() {
            return String::from_utf8(output.stdout).expect("text");
        }
        assert!(Instant::now() < end, "{name} {words:?}: {output:?}");
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// Runs `remove-controller`, which must fail, and returns its error.
fn refused_removal(servers: &str, id: &str, directory: &str, more: &[&str]) -> String {
    let words = [&["--bootstrap-server", servers, "remove-controller", "-i", id, "-d", directory][..], more].concat();
    let output = run("kafka-metadata-quorum", &words);
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    String::from_utf8(output.stderr).expect("text")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_upgraded_quorum_changes_its_members_but_keeps_its_majority() {
    let mut cluster = Cluster::start();
    let servers = cluster.bootstrap();
    let refusal = refused_removal(&servers, "2", "AAAAAAAAAAAAAAAAAAAABw", &[]);
    assert!(refusal.contains("kafka-features upgrade --feature kraft.version=1"), "{refusal}");
    let upgraded = eventually("kafka-features", &["--bootstrap-server", &servers, "upgrade", "--release-version", "4.3"]);
    assert!(upgraded.contains("kraft.version was upgraded to 1.\n"), "{upgraded}");

    let quorum = cluster.admin().await.describe_metadata_quorum().await.expect("described");
    let followers: Vec<_> = quorum.voters.iter().filter(|voter| voter.replica_id != quorum.leader_id).collect();
    let names = |at: usize| (followers[at].replica_id.to_string(), followers[at].replica_directory_id.to_string());
    let ((dead, dead_directory), (living, living_directory)) = (names(0), names(1));
    cluster.take(followers[0].replica_id).kill();
    let refusal = refused_removal(&servers, &living, &living_directory, &["--dry-run"]);
    assert!(refusal.contains(&format!("it would need 2 of 2 voters, and controller {dead} does not follow")), "{refusal}");
    let remove = ["--bootstrap-server", &servers, "remove-controller", "-i"];
    tool("kafka-metadata-quorum", &[&remove[..], &[living.as_str(), "-d", &living_directory, "--dry-run", "--force"][..]].concat());
    tool("kafka-metadata-quorum", &[&remove[..], &[dead.as_str(), "-d", &dead_directory][..]].concat());

    // The node comes back with all three in its controller.quorum.voters, and has no vote.
    let id: u16 = dead.parse().expect("a small id");
    cluster.start_nodes(&[id]);
    assert_eq!(cluster.admin().await.describe_metadata_quorum().await.expect("described").voters.len(), 2);
    let file = cluster.nodes[usize::from(id) - 1].properties.display().to_string();
    eventually("kafka-metadata-quorum", &["--bootstrap-server", &servers, "--command-config", &file, "add-controller"]);
    // Its vote counts: the other one that is left could not elect a leader alone.
    cluster.take(quorum.leader_id).kill();
    let new = NewTopic { name: "t".to_owned(), num_partitions: Some(1), replication_factor: Some(1), ..Default::default() };
    cluster.admin().await.create_topics(&[new], false).await.remove("t").expect("an outcome").expect("created");
}
