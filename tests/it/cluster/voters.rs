//! Tests upgrading a static quorum to a dynamic quorum, and then changing its voters.

use test_support::cluster::Cluster;
use test_support::programs::{run, tool};
use test_support::wait::{eventually, wait_until};

use super::*;

fn tool_when_ready(name: &str, words: &[&str]) -> String {
    let last_output =
        std::fmt::from_fn(|f| write!(f, "{name} {words:?} succeeds: {:?}", run(name, words)));
    let output = eventually(last_output, || {
        Some(run(name, words)).filter(|output| output.status.success())
    });
    String::from_utf8(output.stdout).expect("text")
}

fn refused_removal(servers: &str, id: &str, directory: &str, more: &[&str]) -> String {
    let words = [
        &[
            "--bootstrap-server",
            servers,
            "remove-controller",
            "-i",
            id,
            "-d",
            directory,
        ][..],
        more,
    ]
    .concat();
    let output = run("kafka-metadata-quorum", &words);
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    String::from_utf8(output.stderr).expect("text")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_upgraded_quorum_changes_its_members_but_keeps_its_majority() {
    let mut cluster = Cluster::start();
    let servers = cluster.bootstrap();
    let refusal = refused_removal(&servers, "2", "AAAAAAAAAAAAAAAAAAAABw", &[]);
    assert!(
        refusal.contains("kafka-features upgrade --feature kraft.version=1"),
        "{refusal}"
    );

    let upgraded = tool_when_ready(
        "kafka-features",
        &[
            "--bootstrap-server",
            &servers,
            "upgrade",
            "--release-version",
            "4.3",
        ],
    );
    assert!(
        upgraded.contains("kraft.version was upgraded to 1.\n"),
        "{upgraded}"
    );

    let quorum = cluster
        .admin()
        .await
        .describe_metadata_quorum()
        .await
        .expect("described");
    let followers: Vec<_> = quorum
        .voters
        .iter()
        .filter(|voter| voter.replica_id != quorum.leader_id)
        .collect();
    let names = |at: usize| {
        (
            followers[at].replica_id.to_string(),
            followers[at].replica_directory_id.to_string(),
        )
    };
    let (dead, dead_directory) = names(0);

    let (living, living_directory) = names(1);
    cluster.take(followers[0].replica_id).kill();
    let refusal = refused_removal(&servers, &living, &living_directory, &["--dry-run"]);
    assert!(
        refusal.contains(&format!(
            "it would need 2 of 2 voters, and controller {dead} does not follow"
        )),
        "{refusal}"
    );

    let remove = ["--bootstrap-server", &servers, "remove-controller", "-i"];
    tool(
        "kafka-metadata-quorum",
        &[
            &remove[..],
            &[
                living.as_str(),
                "-d",
                &living_directory,
                "--dry-run",
                "--force",
            ][..],
        ]
        .concat(),
    );

    tool(
        "kafka-metadata-quorum",
        &[&remove[..], &[dead.as_str(), "-d", &dead_directory][..]].concat(),
    );

    // The restarted node still lists all three in controller.quorum.voters, but is not a voter.
    let id: u16 = dead.parse().expect("a small id");
    cluster.start_nodes(&[id]);
    assert_eq!(
        cluster
            .admin()
            .await
            .describe_metadata_quorum()
            .await
            .expect("described")
            .voters
            .len(),
        2
    );

    let file = cluster.nodes[usize::from(id) - 1]
        .properties
        .display()
        .to_string();
    tool_when_ready(
        "kafka-metadata-quorum",
        &[
            "--bootstrap-server",
            &servers,
            "--command-config",
            &file,
            "add-controller",
        ],
    );

    // Prove that the new voter counts: the other survivor cannot elect a leader alone.
    cluster.take(quorum.leader_id).kill();

    let new = NewTopic {
        name: "t".to_owned(),
        num_partitions: Some(1),
        replication_factor: Some(1),
        ..Default::default()
    };
    cluster
        .admin()
        .await
        .create_topics(&[new], false)
        .await
        .remove("t")
        .expect("an outcome")
        .expect("created");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn feature_upgrades_wait_for_all_voters_and_allow_unregistering_one() {
    let mut cluster = Cluster::new_unformatted();
    (1..=3).for_each(|id| cluster.format(id));
    cluster.start_nodes(&[1, 2]);

    let servers = cluster.bootstrap();
    let early = run(
        "kafka-features",
        &[
            "--bootstrap-server",
            &servers,
            "upgrade",
            "--feature",
            "metadata.version=33",
        ],
    );
    assert!(
        String::from_utf8_lossy(&early.stderr).contains("controller 3 has not registered"),
        "{early:?}"
    );

    let refusal = refused_removal(&servers, "2", "AAAAAAAAAAAAAAAAAAAABw", &["--unregister"]);
    assert!(
        refusal.contains("needs metadata.version 4.4-IV2")
            && refusal.contains("--feature metadata.version=33"),
        "{refusal}"
    );

    cluster.start_nodes(&[3]);
    tool_when_ready(
        "kafka-features",
        &[
            "--bootstrap-server",
            &servers,
            "upgrade",
            "--release-version",
            "4.4",
        ],
    );

    cluster.sync_metadata();

    let quorum = cluster
        .admin()
        .await
        .describe_metadata_quorum()
        .await
        .expect("described");
    let leaving = quorum
        .voters
        .iter()
        .find(|voter| voter.replica_id != quorum.leader_id)
        .expect("a follower");
    let id = leaving.replica_id.to_string();
    let directory = leaving.replica_directory_id.to_string();

    let leader = format!("127.0.0.1:{}", quorum.nodes[&quorum.leader_id][0].port);
    let wait_for_controllers = |count: usize| {
        let listed = || {
            tool_when_ready(
                "kafka-cluster",
                &["list-endpoints", "--bootstrap-controller", &leader],
            )
            .lines()
            .count()
                - 1
        };
        wait_until("the controllers are listed", || listed() == count);
    };
    wait_for_controllers(3);

    // A running controller re-registers after it is unregistered.
    tool(
        "kafka-cluster",
        &[
            "unregister-controller",
            "--id",
            &id,
            "--bootstrap-server",
            &servers,
        ],
    );

    cluster.sync_metadata();
    wait_for_controllers(3);

    assert_eq!(cluster.take(leaving.replica_id).terminate(), Some(0));

    let words = [
        "--bootstrap-server",
        &servers,
        "remove-controller",
        "-i",
        &id,
        "-d",
        &directory,
        "--unregister",
    ];

    let said = tool("kafka-metadata-quorum", &words);
    assert_eq!(
        said,
        format!(
            "Removed  KRaft controller {id} with directory id {directory}\nUnregistered KRaft \
             controller {id}\n"
        )
    );
    wait_for_controllers(2);
}
