//! Tests `ottla cluster init`, and a cluster that runs from its folders. The tests on separate
//! machines are in `tests/interop/three_machines.py`.

use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use serde_json::Value;
use test_support::programs::{ottla, output_of};

fn command(within: &Path, line: &str) -> Command {
    let mut command = ottla(&line.split(' ').collect::<Vec<_>>());
    command
        .current_dir(within)
        .env("HOME", within)
        .env("XDG_CONFIG_HOME", within);
    command
}

fn init(within: &Path, words: &str) -> Value {
    let line = format!("cluster init {words} --output json");
    serde_json::from_str(&output_of(&mut command(within, &line))).expect("JSON")
}

fn expect_failure(within: &Path, line: &str, cause: &str) {
    let Output { status, stderr, .. } = command(within, line).output().expect("it runs");
    let said = String::from_utf8_lossy(&stderr);
    assert!(!status.success() && said.contains(cause), "{line}: {said}");
}

#[test]
fn a_second_run_renews_and_adds_and_keeps_the_identity_and_edits() {
    let dir = tempfile::tempdir().expect("a directory");
    let (home, cluster) = (dir.path(), dir.path().join("c"));
    let read = |name: &str| fs::read_to_string(cluster.join(name)).expect("readable");
    expect_failure(home, "cluster init c a b", "needs three hosts");
    assert!(!cluster.exists());

    let first = init(
        home,
        "c a 10.0.0.2 fd00::3 --with sql --override min.insync.replicas=3",
    );
    let [properties, ca, certificate] =
        ["server.properties", "ca.pem", "server.pem"].map(|name| read(&format!("nodes/a/{name}")));
    assert!(properties.contains("\nottla.services=sql=:8088\n"));
    assert!(properties.ends_with("\nmin.insync.replicas=3\n"));
    assert_eq!(properties.matches("min.insync.replicas").count(), 1);
    assert_eq!(
        read("nodes/a/ottla.service").replace("ReadWritePaths=/var/lib/ottla\n", ""),
        include_str!("../../../packaging/ottla.service")
    );

    let authority: Value =
        serde_json::from_str(&read("certificates/authority.json")).expect("JSON");
    let secrets = [&authority["key"], &authority["passwords"]["admin"]];
    for file in fs::read_dir(cluster.join("nodes/a")).expect("a folder") {
        let text = fs::read_to_string(file.expect("a file").path()).expect("readable");
        for secret in secrets {
            assert!(!text.contains(secret.as_str().expect("a secret")));
        }
    }

    let edited = "nodes/10.0.0.2/server.properties";
    let generated = read(edited);
    fs::write(cluster.join(edited), "broker.rack=r").expect("written");
    let second = init(home, "c d");
    assert_eq!(second["clusterId"], first["clusterId"]);
    assert_eq!(
        second["editedFiles"],
        serde_json::json!([format!("c/{edited}")])
    );
    assert_eq!(read(edited), "broker.rack=r");
    assert_eq!(read(&format!("{edited}.new")), generated);
    assert_eq!(read("nodes/a/server.properties"), properties);
    assert_eq!(read("nodes/a/ca.pem"), ca);
    assert_ne!(read("nodes/a/server.pem"), certificate);
    assert!(read("nodes/d/server.properties").contains("\nnode.id=4\nprocess.roles=broker\n"));
    let client = read("admin/client.properties");
    assert!(client.contains("\nbootstrap.servers=a:9092,10.0.0.2:9092,[fd00::3]:9092,d:9092\n"));
    assert!(client.contains("\n#! ottla.sql.url=https://a:8088,https://10.0.0.2:8088,"));

    fs::remove_file(cluster.join("certificates/authority.json")).expect("removed");
    expect_failure(home, "cluster init c", "authority.json is missing");
}

/// Only Linux has more than one loopback address.
#[cfg(target_os = "linux")]
#[test]
fn nodes_format_themselves_and_the_first_returns_with_an_empty_disk() {
    use test_support::process::Process;
    use test_support::wait::wait_until;

    let dir = tempfile::tempdir().expect("a directory");
    let home = dir.path();
    // The ports are fixed, so each run of the tests has its own addresses.
    let [.., high, low] = std::process::id().to_be_bytes();
    let hosts = [1, 2, 3].map(|id| format!("127.{high}.{low}.{}", 100 + id));
    let folder = |id: usize| home.join("c/nodes").join(&hosts[id - 1]);
    let words = format!("c {} --config-dir {}", hosts.join(" "), folder(1).display());
    let cluster_id = init(home, &words)["clusterId"].clone();

    let data = |id: usize| home.join(format!("disk-{id}"));
    for id in 1..=3 {
        let text = fs::read_to_string(folder(id).join("server.properties")).expect("readable");
        let text = text.replace("/var/lib/ottla", &data(id).display().to_string());
        fs::write(home.join(format!("{id}.properties")), text).expect("written");
    }
    let start = |id: usize| {
        let mut serve = command(home, &format!("serve {id}.properties"));
        Process::start(&mut serve, "ottla ready").0
    };
    let ok = |line: &str| output_of(&mut command(home, line));
    let mut nodes = std::thread::scope(|scope| {
        [3, 2, 1]
            .map(|id| scope.spawn(move || start(id)))
            .map(|thread| thread.join().expect("started"))
    });
    for node in &nodes {
        let line = node.line_with("ottla ready").expect("ready");
        assert!(line.contains(cluster_id.as_str().expect("an id")), "{line}");
    }

    ok("profile create admin --command-config c/admin/client.properties --use");
    ok("topics create orders -p 1");
    let is_in_sync = || {
        let topics = ok("topics --describe --topic orders --output json");
        let topics: Value = serde_json::from_str(&topics).expect("JSON");
        topics[0]["partitions"][0]["isr"].as_array().map(Vec::len) == Some(3)
    };
    wait_until("three replicas", is_in_sync);

    // The tool reaches the quorum with a profile, and with the node's file alone.
    let add = "metadata-quorum --command-config 2.properties add-controller --dry-run";
    expect_failure(home, add, "controller 2 is already a voter");
    let direct = format!("{add} --bootstrap-controller {}:9093", hosts[2]);
    expect_failure(home, &direct, "controller 2 is already a voter");

    assert_eq!(nodes[2].end(rustix::process::Signal::TERM), Some(0));
    fs::remove_dir_all(data(1)).expect("removed");
    nodes[2] = start(1);
    wait_until("three replicas again", is_in_sync);

    // Node 2 cannot change the metadata without the vote of the replaced node.
    assert_eq!(nodes[0].end(rustix::process::Signal::TERM), Some(0));
    ok("topics create later --replication-factor 2");
}
