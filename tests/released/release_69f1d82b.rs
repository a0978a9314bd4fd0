//! Tests that the data of release 69f1d82b still loads. `tests/released/69f1d82b/make` says what
//! the samples hold. `tests/kubernetes/render` tests the chart's values.
//!
//! Nothing expires. Records are retained forever, and the nodes get a renewed certificate and
//! revocation list. Clients use only the stored CA certificate, whose dates TLS does not check.

use std::fs;
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use serde_json::{Value, json};
use test_support::programs::{self, ottla};

use super::node::Node;
use super::release_14e39628::{await_output, on, serve};
use super::{OPENINGS, copy_of, output_of, read, stored};

const HOSTS: [&str; 3] = ["127.4.0.1", "127.4.0.2", "127.4.0.3"];

/// A key that moved to another partition would lose the order of its stored records.
#[test]
fn the_partitioners_place_keys_as_those_of_69f1d82b() {
    // The node starts with a directory of topic files, which has a topic for each partitioner.
    let (_keep, folder) = copy_of("69f1d82b/inputs");
    let node = Node::start(&folder);

    for (name, partitions) in [
        ("murmur2", ["4", "1", "4", "3", "4", "0"]),
        ("crc32", ["2", "1", "0", "1", "4", "1"]),
        ("fnv1a", ["1", "4", "3", "3", "2", "0"]),
    ] {
        let offsets = node.run(&format!(
            "ottla produce {name} -f '%k:%s' --partitioner {name} --print-offsets < letters.txt"
        ));
        let found = offsets.lines().filter_map(|line| line.split(':').nth(1));
        assert_eq!(Vec::from_iter(found), partitions, "{name}");
    }
    node.stop();
}

/// Returns the node's flags for an offset retention that has begun at this time, in Unix seconds.
fn retention_since(seconds: u64) -> String {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    let minutes = (now.expect("after 1970").as_secs() - seconds) / 60;

    format!(
        "server.properties --data data --override offsets.retention.minutes={minutes} --override \
         offsets.retention.check.interval.ms=100"
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn the_offsets_of_69f1d82b_expire_counted_from_when_the_last_member_left() {
    const START_OF_2024: u64 = 1_704_067_200;
    const START_OF_2026: u64 = 1_767_225_600;
    let (_keep, folder) = copy_of("69f1d82b/offsets");

    // Both groups committed in 2023, so only the stored time of leaving tells them apart.
    for _ in 0..OPENINGS {
        let node = serve(&folder, &retention_since(START_OF_2024));
        let list = on(&node, "consumer-groups --list");
        await_output(&list, |groups| groups == "late\n").await;

        let offsets = output_of(&on(&node, "consumer-groups --describe --group late")).await;
        let mut rows = offsets.lines().map(str::split_whitespace);
        assert!(
            rows.any(|row| row.take(4).eq(["late", "orders", "0", "1"])),
            "{offsets}"
        );
        assert_eq!(node.terminate(), Some(0));
    }

    let node = serve(&folder, &retention_since(START_OF_2026));
    await_output(&on(&node, "consumer-groups --list"), str::is_empty).await;
}

/// Runs `ottla cluster init` again on a copy of the cluster, and returns its report.
fn renew(cluster: &Path) -> Value {
    let mut init = ottla(&["cluster", "init", "folders", "--output", "json"]);
    let report = programs::output_of(init.current_dir(cluster));

    serde_json::from_str(&report).expect("JSON")
}

#[test]
fn init_renews_the_folders_of_69f1d82b_and_keeps_their_identity() {
    let released = stored("69f1d82b/cluster/folders");
    let (_keep, cluster) = copy_of("69f1d82b/cluster");

    let report = renew(&cluster);

    assert_eq!(report["created"], false);
    assert_eq!(report["editedFiles"], json!([]));

    let before = |name: &str| read(&released.join(name));
    let after = |name: &str| read(&cluster.join("folders").join(name));
    for name in ["password", "metrics-password", "ca.pem"] {
        let path = format!("admin/{name}");
        assert_eq!(after(&path), before(&path), "{path}");
    }

    for host in HOSTS {
        let path = |name: &str| format!("nodes/{host}/{name}");
        for name in ["ca.pem", "bucket.pem", "logins.properties"] {
            assert_eq!(after(&path(name)), before(&path(name)), "{host}: {name}");
        }
        assert_ne!(after(&path("server.pem")), before(&path("server.pem")));

        // A later release may add settings.
        let properties = path("server.properties");
        let parse =
            |text: String| ottla_wire::common::properties::parse(&text).expect("properties");
        let renewed = parse(after(&properties));
        for (key, value) in parse(before(&properties)) {
            assert_eq!(renewed.get(&key), Some(&value), "{host}: {key}");
        }
    }
}

/// Writes the released files of a node to `config-ID`, with the paths of the copy `cluster`.
fn install(cluster: &Path, id: usize) -> String {
    let folder = format!("folders/nodes/{}", HOSTS[id - 1]);
    let config = cluster.join(format!("config-{id}"));
    test_support::files::copy_dir(&stored("69f1d82b/cluster").join(&folder), &config);

    let data = cluster.join(format!("node-{id}"));
    let file = config.join("server.properties");
    let properties = read(&file)
        .replace("/etc/ottla", &config.to_string_lossy())
        .replace("/var/lib/ottla", &data.to_string_lossy())
        .replace("/srv/cluster", &cluster.to_string_lossy());
    fs::write(&file, properties).expect("written");

    for name in ["server.pem", "crl.pem"] {
        fs::copy(cluster.join(&folder).join(name), config.join(name)).expect("copied");
    }
    file.display().to_string()
}

#[tokio::test]
async fn the_bucket_of_69f1d82b_opens_with_the_key_in_a_nodes_folder() {
    let (_keep, cluster) = copy_of("69f1d82b/cluster");
    let config = install(&cluster, 1);
    let bucket = cluster.join("bucket");
    let remote = format!("--remote {} --remote-config {config}", bucket.display());

    output_of(&format!("ottla check {remote}")).await;
    let orders = output_of(&format!("ottla consume shop-orders {remote}")).await;

    assert_eq!(orders, "{\"item\":\"lamp\"}\n");
}

/// Only Linux has more than one loopback address.
#[cfg(target_os = "linux")]
mod cluster {
    use std::net::TcpListener;
    use std::process::{Command, Stdio};

    use test_support::process::Process;
    use test_support::wait::{eventually, wait_until};

    use super::*;

    /// Runs the stored cluster. Its clients use the released client files.
    struct Cluster<'a> {
        folder: &'a Path,
        nodes: [Process; 3],
    }

    impl<'a> Cluster<'a> {
        fn start(folder: &'a Path) -> Cluster<'a> {
            let start_node = |id: usize| {
                let config = install(folder, id);
                let mut serve = ottla(&["serve", "--until-stdin-ends", "--config", &config]);
                Process::start(serve.stdin(Stdio::piped()), "sql ready").0
            };

            // No node is ready before the quorum has a leader.
            let nodes = std::thread::scope(|scope| {
                [1, 2, 3]
                    .map(|id| scope.spawn(move || start_node(id)))
                    .map(|thread| thread.join().expect("started"))
            });
            Cluster { folder, nodes }
        }

        fn command(&self, client_file: &str, words: &[&str]) -> Command {
            let mut command = ottla(words);
            command
                .arg("--command-config")
                .arg(stored("69f1d82b/cluster").join(client_file))
                .current_dir(self.folder);
            command
        }

        fn as_admin(&self, line: &str) -> String {
            let words = Vec::from_iter(line.split(' '));
            programs::output_of(&mut self.command("folders/admin/client.properties", &words))
        }

        fn order(&self, item: &str) {
            let record = json!({ "item": item }).to_string();
            let mut produce = self.command("alice.properties", &["produce", "shop-orders"]);
            programs::output_of(produce.stdin(programs::input(record.as_bytes())));
        }

        fn await_copies(&self, items: &[&str]) {
            let copies = items.iter().map(|item| json!({ "ITEM": item }));
            let expected: String = copies.map(|copy| format!("{copy}\n")).collect();

            wait_until(format!("the query has copied {items:?}"), || {
                self.as_admin("consume shop-copy --isolation-level read_committed") == expected
            });
        }

        fn await_in_description(&self, text: &str) {
            let words = ["sql", "--output", "json", "EXPLAIN CSAS_COPIED_0"];
            let server = format!("https://{}:8088", HOSTS[0]);

            wait_until(format!("the query's description has {text:?}"), || {
                let mut explain = self.command("folders/admin/client.properties", &words);
                let output = explain.args(["--url", &server]).output().expect("it runs");
                String::from_utf8_lossy(&output.stdout).contains(text)
            });
        }

        fn stop(mut self) {
            for node in &mut self.nodes {
                drop(node.stdin.take());
            }
            for node in &mut self.nodes {
                assert_eq!(node.wait_for_exit(), Some(0));
            }
        }
    }

    #[test]
    #[ignore = "slow"]
    fn the_cluster_of_69f1d82b_keeps_its_users_and_the_owner_of_its_query() {
        // The metadata log has the voters' addresses, so concurrent runs of the tests take turns.
        let _turn = eventually("no other run uses the addresses", || {
            TcpListener::bind((HOSTS[0], 26150)).ok()
        });
        let (_keep, folder) = copy_of("69f1d82b/cluster");
        renew(&folder);

        let cluster = Cluster::start(&folder);
        assert_eq!(cluster.as_admin("users"), "admin\nalice\n");
        cluster.order("tea");
        cluster.await_copies(&["lamp", "tea"]);
        cluster.stop();

        let cluster = Cluster::start(&folder);
        cluster.as_admin("acls deny alice write topic shop-copy");
        cluster.await_in_description("its owner User:alice lacks Write on the topic shop-copy");
        cluster.order("jam");

        cluster.as_admin("users remove alice --yes");
        cluster.await_in_description("its owner User:alice was removed");

        cluster.as_admin("users add alice");
        cluster.as_admin("acls remove alice write topic shop-copy --deny --yes");
        cluster.as_admin("acls allow alice produce,consume topic shop- group shop- --prefixed");
        cluster.await_copies(&["lamp", "tea", "jam"]);
        cluster.stop();
    }
}
