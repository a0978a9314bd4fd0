//! Tests that a node with `--with schema-registry` validates against it without configuration.

use std::process::{Output, Stdio};

use test_support::programs::program;

use super::Node;

/// Produces an unregistered schema id to a new validating topic, and returns the error.
fn produce_invalid_record(node: &Node, options: &[&str]) -> String {
    let run = |words: &str, input: Stdio| -> Output {
        let mut command = program("ottla");
        command
            .args(words.split(' '))
            .args(["--bootstrap-server", &node.urls["ottla"]])
            .args(options);
        command
            .env("HOME", node.dir.path())
            .env_remove("KAFKA_CLI_COMPAT")
            .stdin(input)
            .output()
            .expect("it runs")
    };

    let created = run(
        "topics --create --topic t --config confluent.value.schema.validation=true",
        Stdio::null(),
    );
    assert!(
        created.status.success(),
        "{}",
        String::from_utf8_lossy(&created.stderr)
    );

    std::fs::write(node.path("record"), b"\0\0\0\0\x07data\n").expect("written");
    let produced = run(
        "console-producer --topic t",
        std::fs::File::open(node.path("record"))
            .expect("a file")
            .into(),
    );
    assert!(!produced.status.success());

    String::from_utf8_lossy(&produced.stderr).into_owned()
}

#[test]
fn a_secured_node_logs_in_to_its_own_registry() {
    let node = Node::start("schema-registry", &["--secure"]);
    let config = node
        .path("data-certificates/users/admin/client.properties")
        .display()
        .to_string();
    let said = produce_invalid_record(&node, &["--command-config", &config]);
    assert!(said.contains("the registry has no schema 7"), "{said}");
}

#[test]
fn the_nodes_of_a_cluster_learn_of_the_registry_from_their_parent() {
    let node = Node::start("schema-registry", &["--nodes", "2"]);
    let said = produce_invalid_record(&node, &[]);
    assert!(said.contains("the registry has no schema 7"), "{said}");
    let url = format!(
        "confluent.schema.registry.url={}\n",
        node.urls["schema-registry"]
    );
    assert!(
        node.read("data/node-2/server.properties").contains(&url),
        "a node that is started again must know it too"
    );
}
