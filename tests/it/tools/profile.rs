//! Profiles: clusters with names, and what they forbid.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use super::call;
use crate::broker::Broker;

/// A call in which the user's folder for configurations is `home`; its transcript, without the program's address and folder.
async fn run(home: &Path, broker: &Broker, line: &str) -> String {
    let address = broker.address.to_string();
    let line = line.replace("BROKER", &address);
    let transcript = call(&line).variable("XDG_CONFIG_HOME", &home.to_string_lossy()).transcript().await;
    transcript.split_once('\n').expect("a line").1.replace(&address, "BROKER").replace(&*home.to_string_lossy(), "HOME")
}

#[tokio::test]
async fn a_cluster_has_a_name() {
    let home = tempfile::tempdir().expect("a directory");
    let (home, broker) = (home.path(), Broker::start());
    broker.connect().create_topic("t", 1);
    let created = run(home, &broker, "ottla profile create dev --bootstrap-server BROKER").await;
    assert_eq!(created, "! ottla profile: created; 'ottla profile use dev' makes it the one that all tools use\n");
    let file = home.join("ottla/profiles.json");
    assert_eq!(std::fs::metadata(&file).expect("a file").permissions().mode() & 0o777, 0o600);
    assert_eq!(run(home, &broker, "kafka-topics --list --profile dev").await, "t\n");
    assert!(run(home, &broker, "kafka-topics --list").await.ends_with("exit code 1\n"));

    assert_eq!(run(home, &broker, "ottla profile use dev").await, "! ottla profile: the tools use profile 'dev' now\n");
    assert_eq!(run(home, &broker, "kafka-topics --list").await, "t\n");
    assert_eq!(run(home, &broker, "kafka-console-consumer --topic t --exit-at-end --quiet").await, "");
    // Flags win.
    assert!(run(home, &broker, "kafka-topics --list --bootstrap-server 127.0.0.1:1 --timeout 300").await.contains("127.0.0.1:1"));

    let secret = "ottla profile create other --bootstrap-server h:1 --command-property sasl.jaas.config=x";
    run(home, &broker, secret).await;
    let shown = "# profile: other\n# changes: allowed\nbootstrap.servers=h:1\nsasl.jaas.config=[hidden]\n";
    assert_eq!(run(home, &broker, "ottla profile show other").await, shown);
    assert_eq!(run(home, &broker, "ottla profile").await, "dev\nother\n");
    assert!(run(home, &broker, "ottla profile list --output json").await.starts_with("[{\"name\":\"dev\",\"current\":true,"));
    let again = "! ottla profile: not done without a confirmation; add --yes to go on without a question\nexit code 1\n";
    assert_eq!(run(home, &broker, "ottla profile create other --bootstrap-server h:2").await, again);
    assert_eq!(run(home, &broker, "ottla profile delete dev").await, "");
    assert_eq!(
        run(home, &broker, "kafka-topics --list --profile oter").await,
        "! kafka-topics: there is no profile 'oter'; did you mean 'other'?\nexit code 1\n"
    );
}

#[tokio::test]
async fn a_properties_file_may_be_a_profile() {
    let home = tempfile::tempdir().expect("a directory");
    let (home, broker) = (home.path(), Broker::start());
    let file = home.join("client.properties");
    std::fs::write(&file, format!("bootstrap.servers={}\n", broker.address)).expect("a file");
    run(home, &broker, &format!("ottla profile create dev --command-config {}", file.display())).await;
    assert_eq!(run(home, &broker, "kafka-topics --create --topic t --profile dev").await, "Created topic t.\n");
    std::fs::write(&file, "bootstrap.servers=127.0.0.1:1\n").expect("a file");
    assert!(run(home, &broker, "kafka-topics --list --profile dev --timeout 300").await.contains("127.0.0.1:1"), "read anew");
}

#[tokio::test]
async fn what_a_profile_forbids_no_tool_does() {
    let home = tempfile::tempdir().expect("a directory");
    let (home, broker) = (home.path(), Broker::start());
    broker.connect().create_topic("t", 1);
    run(home, &broker, "ottla profile create prod --bootstrap-server BROKER --read-only").await;
    run(home, &broker, "ottla profile create careful --bootstrap-server BROKER --ask-first").await;
    for (line, api) in [
        ("kafka-topics --create --topic u", "CreateTopics"),
        ("kafka-topics --delete --topic t", "DeleteTopics"),
        ("kafka-topics --alter --topic t --partitions 3", "CreatePartitions"),
        ("kafka-console-producer --topic t", "Produce"),
        ("kafka-console-consumer --topic t --group g --exit-at-end", "JoinGroup"),
    ] {
        let refused = run(home, &broker, &format!("{line} --profile prod")).await;
        assert!(refused.contains(&format!("profile 'prod' is read-only, and {api} would change the cluster\n")), "{line}: {refused}");
        assert!(refused.ends_with("exit code 1\n"), "{line}: {refused}");
        let asked = run(home, &broker, &format!("{line} --profile careful")).await;
        assert!(asked.contains("profile 'careful' asks before changes; add --yes to go on without a question\n"), "{line}: {asked}");
    }
    // An address of its own lifts nothing.
    let refused = run(home, &broker, "kafka-topics --create --topic u --profile prod --bootstrap-server BROKER").await;
    assert!(refused.contains("is read-only"), "{refused}");
    for line in ["--list", "--describe --topic t", "--create --topic u --dry-run"] {
        let read = run(home, &broker, &format!("kafka-topics {line} --profile prod")).await;
        assert!(!read.contains("exit code"), "{line}: {read}");
    }
    assert_eq!(run(home, &broker, "kafka-topics --create --topic u --profile careful --yes").await, "Created topic u.\n");
    assert_eq!(run(home, &broker, "kafka-topics --list --profile prod").await, "t\nu\n");
}
