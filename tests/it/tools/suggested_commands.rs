//! Tests that a suggested command reaches the cluster that was used, however that was chosen.

use std::path::Path;

use test_support::broker::Broker;
use test_support::call::{Call, call};

use super::{assert_fails, produce, run_ok};

const RESET: &str = "ottla groups reset g -t t --execute --to-offset";

/// Two clusters that both have the group `g`, and a profile for each. `prod` is the current one.
struct Clusters {
    home: tempfile::TempDir,
    prod: Broker,
    staging: Broker,
}

impl Clusters {
    async fn start() -> Clusters {
        let home = tempfile::tempdir().expect("a directory");
        let prod = Broker::start();
        let staging = Broker::start();

        for (name, broker, offset) in [("staging", &staging, 1), ("prod", &prod, 9)] {
            broker.connect().create_topic("t", 1);
            produce(broker, "t", &"x\n".repeat(10)).await;

            let create = format!("ottla profile create {name} --use -b {}", broker.address);
            run_ok(in_home(home.path(), &create)).await;
            run_ok(in_home(home.path(), &format!("{RESET} {offset}"))).await;
        }

        Clusters {
            home,
            prod,
            staging,
        }
    }

    fn call(&self, line: &str) -> Call {
        in_home(self.home.path(), line)
    }

    async fn offset(&self, profile: &str) -> String {
        let describe = format!("kafka-consumer-groups --describe --group g --profile {profile}");
        let table = run_ok(self.call(&describe)).await;
        let row = table.lines().last().expect("a row");
        row.split_whitespace().nth(3).expect("an offset").to_owned()
    }

    /// Runs a command as if it were pasted into a new shell, in another directory.
    async fn paste(&self, command: &str) {
        let mut shell = tokio::process::Command::new("/bin/sh");
        shell
            .args(["-c", command])
            .current_dir("/")
            .env_clear()
            .env("PATH", test_support::programs::directory())
            .env("XDG_CONFIG_HOME", self.home.path());

        let output = shell.output().await.expect("runs");
        assert!(output.status.success(), "{command}: {output:?}");
    }
}

fn in_home(home: &Path, line: &str) -> Call {
    let path = home.to_str().expect("UTF-8");
    call(line)
        .variable("XDG_CONFIG_HOME", path)
        .variable("TMPDIR", path)
        .within(home)
}

async fn stderr(mut call: Call) -> String {
    String::from_utf8_lossy(&call.output().await.stderr).into_owned()
}

async fn undo_command(reset: Call) -> String {
    let said = stderr(reset).await;
    let (_, rest) = said.split_once("to undo it, run: ").expect(&said);
    rest.lines().next().expect("a command").to_owned()
}

#[tokio::test]
async fn an_undo_reaches_the_cluster_of_the_reset() {
    let clusters = Clusters::start().await;
    let address = clusters.staging.address.to_string();
    let property = format!("bootstrap.servers={address}");
    std::fs::write(clusters.home.path().join("it's here"), &property).expect("written");

    let reset = |flags: &str| clusters.call(&format!("{RESET} 5{flags}"));
    for reset in [
        reset("").variable("KAFKA_PROFILE", "staging"),
        reset("").variable("KAFKA_BOOTSTRAP_SERVERS", &address),
        reset(" --profile staging").variable("KAFKA_BOOTSTRAP_SERVERS", "localhost:1"),
        reset(&format!(" -b {address}")),
        reset(&format!(" -X {property}")),
        reset(" --command-config").argument("it's here"),
    ] {
        let undo = undo_command(reset).await;
        assert_eq!(clusters.offset("staging").await, "5", "{undo}");
        assert!(!undo.contains("prod"), "{undo}");

        clusters.paste(&undo).await;
        assert_eq!(clusters.offset("staging").await, "1", "{undo}");
        assert_eq!(clusters.offset("prod").await, "9", "{undo}");
    }

    // The current profile can change before the user pastes the command.
    let undo = undo_command(reset("")).await;
    run_ok(clusters.call("ottla profile use staging")).await;
    clusters.paste(&undo).await;
    assert_eq!(clusters.offset("prod").await, "9");
    assert_eq!(clusters.offset("staging").await, "1");
}

#[tokio::test]
async fn advice_names_the_cluster_and_no_secret() {
    let clusters = Clusters::start().await;
    let secrets = "-X ssl.key.password=s3cret -X sasl.password=s3cret -X linger.ms=1";
    let produce = clusters
        .call(&format!("ottla produce missing {secrets}"))
        .variable("KAFKA_PROFILE", "staging")
        .input(b"x\n");

    let said = stderr(produce).await;
    assert!(said.contains("'ottla topics create"), "{said}");
    assert!(said.contains(" --profile staging "), "{said}");
    assert!(said.contains("'sasl.password=[hidden]'"), "{said}");
    assert!(
        !said.contains("s3cret") && !said.contains("linger"),
        "{said}"
    );
}

/// Returns the first command in single quotes that starts with `start`.
fn quoted<'a>(said: &'a str, start: &str) -> &'a str {
    let rest = &said[said.find(&format!("'{start}")).expect(said) + 1..];
    rest.split_once('\'').expect(said).0
}

#[tokio::test]
async fn advice_to_add_partitions_changes_only_the_cluster_that_lacks_them() {
    let clusters = Clusters::start().await;
    let partitions = async |profile: &str| {
        let line = format!("kafka-get-offsets --topic t --profile {profile}");
        run_ok(clusters.call(&line)).await.lines().count()
    };

    let produce = clusters.call("ottla produce t -p 1").input(b"x\n");
    let said = stderr(produce.variable("KAFKA_PROFILE", "staging")).await;
    clusters.paste(quoted(&said, "ottla topics alter")).await;
    assert_eq!(
        (partitions("staging").await, partitions("prod").await),
        (2, 1)
    );

    // Only a file names the target of this copy.
    let target = format!("bootstrap.servers={}", clusters.staging.address);
    std::fs::write(clusters.home.path().join("target"), target).expect("written");
    run_ok(clusters.call("ottla topics create wide -p 3")).await;

    let said = stderr(clusters.call("ottla copy wide t --to-command-config target")).await;
    clusters.paste(quoted(&said, "kafka-topics")).await;
    assert_eq!(
        (partitions("staging").await, partitions("prod").await),
        (3, 1)
    );
}

#[tokio::test]
async fn a_dry_run_works_with_a_read_only_profile_and_shows_what_would_happen() {
    let clusters = Clusters::start().await;
    run_ok(clusters.call("ottla topics create table -p 6 -c cleanup.policy=compact")).await;
    let address = clusters.prod.address;
    run_ok(clusters.call(&format!(
        "ottla profile create safe --read-only -b {address}"
    )))
    .await;

    let produce = |flags: &str| {
        let line = format!("ottla produce table {flags}");
        clusters.call(&line).input(b"1.5\n")
    };
    let typed = "-k 7 --key-serializer long --value-serializer double --partitioner crc32";
    let preview = run_ok(produce(&format!("{typed} --dry-run --profile safe"))).await;
    let stored = run_ok(produce(&format!("{typed} --print-offsets"))).await;

    let partition = stored.split(':').nth(1).expect("a partition");
    assert_eq!(preview, format!("Partition:{partition}\t7\t1.5\n"));
    assert_fails(produce("--dry-run"), "line 1 has no key").await;
    assert_fails(produce("-k a --profile safe"), "is read-only").await;
}
