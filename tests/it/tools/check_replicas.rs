//! Tests `ottla check` on the data directories of several nodes.

use std::fs;
use std::path::PathBuf;

use test_support::broker::Broker;
use test_support::call::call;
use test_support::files::copy_dir;

use super::check::{damage, positions, stopped_broker_dir};

/// The directories of three stopped nodes with equal replicas.
struct Nodes {
    _dir: tempfile::TempDir,
    /// Node 1's directory. The others are its siblings.
    first: PathBuf,
}

impl Nodes {
    fn new() -> Nodes {
        let (dir, first) = stopped_broker_dir();
        let nodes = Nodes { _dir: dir, first };
        for id in [2, 3] {
            copy_dir(&nodes.first, &nodes.data(id));
            nodes.set_property(id, "node.id", &id.to_string());
        }
        nodes
    }

    fn data(&self, id: u16) -> PathBuf {
        if id == 1 {
            self.first.clone()
        } else {
            self.first.with_file_name(format!("node-{id}"))
        }
    }

    fn set_property(&self, id: u16, key: &str, value: &str) {
        let path = self.data(id).join("meta.properties");
        let text = fs::read_to_string(&path).expect("readable");
        let line = |line: &str| {
            if line.starts_with(key) {
                format!("{key}={value}\n")
            } else {
                format!("{line}\n")
            }
        };
        fs::write(&path, text.lines().map(line).collect::<String>()).expect("written");
    }

    /// Returns the output of `ottla check` (node 1's directory is `DIR-1`) and whether it passed.
    async fn check(&self, flags: &str) -> (String, bool) {
        let mut command = (1..=3).fold(call(&format!("ottla check{flags}")), |call, id| {
            call.argument(&self.data(id).display().to_string())
        });
        let output = command.output().await;
        let said = format!(
            "{}{}",
            String::from_utf8_lossy(&output.stdout),
            String::from_utf8_lossy(&output.stderr)
        );
        let said = (1..=3).fold(said, |said, id| {
            said.replace(&self.data(id).display().to_string(), &format!("DIR-{id}"))
        });
        (said, output.status.success())
    }
}

#[tokio::test]
async fn the_replicas_of_several_nodes_are_compared() {
    let nodes = Nodes::new();
    let (said, is_well) = nodes.check("").await;
    assert!(is_well && said.starts_with("6 logs, "), "{said}");
    assert!(
        said.ends_with(
            ": nothing is wrong, and the replicas on 3 nodes are equal (2 partitions)\n"
        ),
        "{said}"
    );

    let segment = "t-0/00000000000000000000.log";
    let third = positions(&fs::read(nodes.data(1).join(segment)).expect("readable"))[3];
    damage(&nodes.data(3).join(segment), |content| {
        content[third + 65] ^= 4
    });

    let (said, is_well) = nodes.check("").await;
    assert!(
        !is_well
            && said.contains(&format!(
                "DIR-3/{segment}:{third}: the checksum of the batch of offsets 6 to 7 is wrong; "
            )),
        "{said}"
    );

    let finding = "DIR-3/t-0: t-0 on node 3 lacks offsets 6 to 19, unlike nodes 1 and 2; recovery \
                   leaves it as it is\n";
    assert!(said.contains(finding), "{said}");
    let (json, _) = nodes.check(" --output json").await;
    let json: serde_json::Value = serde_json::from_str(&json).expect("JSON");
    let finding = json["findings"]
        .as_array()
        .expect("findings")
        .iter()
        .find(|finding| finding["offset"] == 6)
        .expect("the finding");
    assert_eq!(
        (&finding["topic"], &finding["partition"]),
        (&"t".into(), &0.into())
    );
    assert_eq!(
        (&finding["nodes"], &finding["others"]),
        (&serde_json::json!([3]), &serde_json::json!([1, 2]))
    );
}

#[tokio::test]
async fn self_healing_differences_are_only_notes() {
    let nodes = Nodes::new();
    let log = nodes.data(2).join("t-0/00000000000000000000.log");
    let end = positions(&fs::read(&log).expect("readable"))[9];
    damage(&log, |content| content.truncate(end));

    for name in [
        "replication-offset-checkpoint",
        "recovery-point-offset-checkpoint",
    ] {
        let path = nodes.data(2).join(name);
        let text = fs::read_to_string(&path).expect("readable");
        assert!(text.contains("t 0 20"), "{text}");
        fs::write(&path, text.replace("t 0 20", "t 0 18")).expect("written");
    }

    let repaired = call("ottla check --repair")
        .argument(&nodes.data(2).display().to_string())
        .output()
        .await;
    assert!(repaired.status.success(), "{repaired:?}");

    let (said, is_well) = nodes.check("").await;
    let note = "note: t-0 on node 2 ends at offset 18, and on nodes 1 and 3 at 20: it fetches the \
                rest when the nodes run\n";
    assert!(is_well && said.starts_with(note), "{said}");
    assert!(
        said.ends_with(" the replicas on 3 nodes are equal but for the notes (2 partitions)\n"),
        "{said}"
    );
}

#[tokio::test]
async fn what_cannot_be_compared_is_refused_in_one_line() {
    let nodes = Nodes::new();
    let (said, is_well) = nodes.check(" --repair").await;
    let refusal = "ottla check: --repair works on one node at a time, but these directories belong \
                   to several; repair one node while the others are running, so that it can fetch \
                   the truncated records\n";
    assert!(!is_well && said == refusal, "{said}");

    let broker = Broker::start_in(&nodes.data(1));
    let (said, is_well) = nodes.check("").await;
    assert!(
        !is_well
            && said == "ottla check: DIR-1 is in use; stop all nodes, or check one at a time\n",
        "{said}"
    );

    broker.terminate();
    nodes.set_property(3, "cluster.id", "other");
    let (said, is_well) = nodes.check("").await;
    assert!(
        !is_well
            && said.starts_with("ottla check: DIR-1 belongs to cluster ")
            && said.lines().count() == 1,
        "{said}"
    );
    assert!(
        said.ends_with(", but DIR-3 belongs to cluster other\n"),
        "{said}"
    );
}
