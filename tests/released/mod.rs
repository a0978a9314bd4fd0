//! Backward compatibility tests for data and programs from earlier releases.
//!
//! `tests/released/` has a folder per release. Its `program.rs` uses that release's public API, and
//! generated the sibling data directories on that release's nodes. `README.md` has the version of
//! each folder, and the steps to add a release.
//!
//! The directory of 3fbdede was written without a script: `ottla serve --data DIRECTORY --override
//! offsets.topic.num.partitions=4 --override transaction.state.log.num.partitions=2`, then SIGTERM.
//!
//! The files of b98e06e do not expire. Records, offsets and tokens are retained for at least a
//! thousand years. `--secure` renews the node's certificate at each start, and clients use only the
//! stored CA certificate, whose dates TLS does not check because it is the trust anchor.
//!
//! The a6ca858b folder holds service data, which `services.rs` tests.
//!
//! `cargo test` runs this module as part of `it`. The release check builds it as a standalone
//! package, and runs it against the packaged binaries.

mod copy_files;
mod release_14e39628;
mod release_42313e92f;
mod release_69f1d82b;
mod release_c0067251;
mod services;

use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::{Value, json};
use tempfile::TempDir;
use test_support::broker::{Broker, command};
use test_support::call::call;
use test_support::files::{copy_dir, data_dir};

#[path = "3fbdede/program.rs"]
#[allow(unreachable_pub, reason = "the program stays as it was written")]
#[rustfmt::skip]
mod release_3fbdede;
#[path = "a6ca858b/program.rs"]
#[allow(unreachable_pub, reason = "the program stays as it was written")]
#[rustfmt::skip]
mod release_a6ca858b;
#[path = "b98e06e/program.rs"]
#[allow(unreachable_pub, reason = "the program stays as it was written")]
#[rustfmt::skip]
mod release_b98e06e;

fn stored(path: &str) -> PathBuf {
    test_support::files::repository()
        .join("tests/released")
        .join(path)
}

/// Copies a stored directory. The copy is deleted when the returned `TempDir` is dropped.
fn copy_of(path: &str) -> (TempDir, PathBuf) {
    let (temporary, directory) = data_dir();
    copy_dir(&stored(path), &directory);
    (temporary, directory)
}

/// Each directory is opened twice: as the old release left it, and as the current build left it.
const OPENINGS: usize = 2;

#[tokio::test(flavor = "multi_thread")]
async fn the_directory_of_3fbdede_opens_whole() {
    let (_keep, directory) = copy_of("3fbdede/directory");
    for _ in 0..OPENINGS {
        let broker = Broker::start_in(&directory);
        release_3fbdede::check(&broker.address.to_string()).await;
        assert_eq!(broker.terminate(), Some(0));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_program_written_for_3fbdede_works() {
    let broker = Broker::start();
    let servers = broker.address.to_string();
    release_3fbdede::write(&servers).await;
    release_3fbdede::check(&servers).await;
}

/// Returns the command that serves `data` on free ports, with the settings that b98e06e needs.
fn command_b98e06e(data: &Path, options: &[&str]) -> std::process::Command {
    let mut command = command(options);
    command
        .args(["--listen", "127.0.0.1:0", "--data"])
        .arg(data);
    command.args(
        release_b98e06e::OVERRIDES
            .into_iter()
            .flat_map(|setting| ["--override", setting]),
    );
    command
}

fn serve_b98e06e(data: &Path, options: &[&str]) -> Broker {
    Broker::start_command(&mut command_b98e06e(data, options))
}

/// Returns client properties for an unsecured node.
fn anybody(broker: &Broker) -> release_b98e06e::Client {
    [("bootstrap.servers".to_owned(), broker.address.to_string())].into()
}

/// Returns the client properties that `--secure` generated for the user `name`.
fn user(broker: &Broker, certificates: &Path, name: &str) -> release_b98e06e::Client {
    let text = std::fs::read_to_string(
        certificates
            .join("users")
            .join(name)
            .join("client.properties"),
    )
    .expect("a readable file");
    ottla_wire::common::properties::parse(&text)
        .expect("properties")
        .into_iter()
        .chain(anybody(broker))
        .collect()
}

async fn output_of(line: &str) -> String {
    let output = call(line).output().await;
    assert!(output.status.success(), "{line}: {output:?}");
    String::from_utf8(output.stdout).expect("text")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_program_written_for_b98e06e_works() {
    let (_keep, data) = data_dir();
    let broker = serve_b98e06e(&data, &[]);
    release_b98e06e::write(&anybody(&broker)).await;
    release_b98e06e::check(&anybody(&broker), 1).await;

    let (keep, data) = data_dir();
    let broker = serve_b98e06e(&data, &["--secure"]);
    let admin = user(&broker, &keep.path().join("data-certificates"), "admin");
    release_b98e06e::write_secured(&admin).await;
    release_b98e06e::check_secured(&admin).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_cluster_of_b98e06e_opens_whole() {
    let (_keep, directory) = copy_of("b98e06e/cluster");
    for _ in 0..OPENINGS {
        output_of(&format!("ottla check {}", directory.display())).await;
        let errors = tempfile::NamedTempFile::new().expect("a file");
        let stderr = errors.reopen().expect("it opens");
        let cluster =
            Broker::start_command(command_b98e06e(&directory, &["--nodes", "3"]).stderr(stderr));
        release_b98e06e::check(&anybody(&cluster), 3).await;
        assert_eq!(cluster.terminate(), Some(0));
        // The node that stopped last is still recorded as the leader at startup.
        let errors = std::fs::read_to_string(errors.path()).expect("text");
        assert!(
            !errors.contains("could not load the coordinator's partition"),
            "{errors}"
        );
    }
    output_of(&format!("ottla check {}", directory.display())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_secured_node_of_b98e06e_opens_whole_and_takes_the_old_files_of_its_users() {
    let (_keep, directory) = copy_of("b98e06e/secure");

    // Use the original client files, as users would. Startup rewrites the files in the copy.
    let handed_out = stored("b98e06e/secure/data-certificates");
    for _ in 0..OPENINGS {
        let broker = serve_b98e06e(&directory.join("data"), &["--secure"]);
        release_b98e06e::check_secured(&user(&broker, &handed_out, "admin")).await;

        let list = call(&format!(
            "kafka-topics --list --bootstrap-server {} --command-config",
            broker.address
        ));
        let listed = list
            .argument(
                &handed_out
                    .join("users/alice/client.properties")
                    .to_string_lossy(),
            )
            .output()
            .await;
        assert_eq!(
            String::from_utf8_lossy(&listed.stdout),
            "orders\norders-eu\n",
            "{listed:?}"
        );
        assert_eq!(broker.terminate(), Some(0));
    }
}

#[tokio::test]
async fn the_secured_node_of_b98e06e_does_not_start_without_security() {
    let (_keep, directory) = copy_of("b98e06e/secure");
    let mut node = tokio::process::Command::from(command(&["--listen", "127.0.0.1:0", "--data"]));
    let ended = node.arg(directory.join("data")).kill_on_drop(true).output();
    let output = tokio::time::timeout(Duration::from_secs(60), ended)
        .await
        .expect("it does not serve")
        .expect("it runs");
    assert!(
        !output.status.success()
            && String::from_utf8_lossy(&output.stderr).contains("start it with --secure"),
        "{output:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn the_profiles_of_b98e06e_keep_their_logins_and_guards() {
    let (keep, directory) = copy_of("b98e06e/secure");
    std::fs::copy(
        stored("b98e06e/profiles.json"),
        keep.path().join("profiles.json"),
    )
    .expect("copied");
    let run = async |line: &str| {
        call(line)
            .variable("KAFKA_CONFIG_DIR", &keep.path().to_string_lossy())
            .output()
            .await
    };

    let listed = run("ottla profile list --output json").await;
    let mut profiles: Value = serde_json::from_slice(&listed.stdout)
        .unwrap_or_else(|error| panic!("{error}: {listed:?}"));
    // The login below verifies the rest of bob's properties.
    assert_eq!(
        profiles[1]["properties"].take()["bootstrap.servers"],
        "127.0.0.1:26110"
    );
    let file = "/srv/secure/data-certificates/users/admin/client.properties";
    let node = json!({ "bootstrap.servers": "127.0.0.1:26110" });
    let cluster = json!({ "bootstrap.servers": "127.0.0.1:26100,127.0.0.1:26101,127.0.0.1:26102" });
    let expected = json!([
        { "name": "admin", "current": false, "readOnly": false, "askFirst": true, "file": file, "properties": node },
        { "name": "bob", "current": false, "readOnly": false, "askFirst": false, "file": null, "properties": null },
        { "name": "prod", "current": true, "readOnly": true, "askFirst": false, "file": null, "properties": cluster },
    ]);
    assert_eq!(profiles, expected);

    // Nothing listens on the profiles' stored addresses, so each command overrides the address.
    let secured = serve_b98e06e(&directory.join("data"), &["--secure"]);
    let topics = run(&format!(
        "kafka-topics --list --profile bob --bootstrap-server {}",
        secured.address
    ))
    .await;
    assert_eq!(
        String::from_utf8_lossy(&topics.stdout),
        "orders\norders-eu\n",
        "{topics:?}"
    );
    let open = Broker::start();
    let refused = run(&format!(
        "kafka-topics --create --topic t --profile prod --bootstrap-server {}",
        open.address
    ))
    .await;
    assert!(
        !refused.status.success() && String::from_utf8_lossy(&refused.stderr).contains("read-only"),
        "{refused:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_program_written_for_a6ca858b_works() {
    let state = tempfile::tempdir().expect("a directory");
    release_a6ca858b::streams(&state.path().to_string_lossy())
        .await
        .expect("it counts");
    release_a6ca858b::serializers()
        .await
        .expect("the values come back");
    let _: fn() -> std::process::ExitCode = release_a6ca858b::worker;
}

#[test]
fn the_topologies_written_for_a6ca858b_give_the_same_results() {
    release_a6ca858b::topologies();
}
