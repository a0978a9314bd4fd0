//! Tests that every released version of the `ottla copy` file format is still readable.

use serde_json::Value;
use test_support::broker::Broker;
use test_support::programs::{ottla, output_of};

use super::stored;

fn records(lines: &str) -> Vec<[String; 5]> {
    let fields = |line: &str| {
        let record: Value = serde_json::from_str(line).expect("JSON");
        ["partition", "timestamp", "key", "value", "headers"].map(|name| record[name].to_string())
    };
    let mut records: Vec<_> = lines.lines().map(fields).collect();
    records.sort();
    records
}

#[test]
fn a_file_of_version_1_opens_whole() {
    let broker = Broker::start();
    let state = tempfile::tempdir().expect("a directory");
    let address = broker.address.to_string();
    let run = |words: &[&str]| {
        output_of(
            ottla(words)
                .args(["--bootstrap-server", &address])
                .env("XDG_STATE_HOME", state.path()),
        )
    };
    run(&[
        "copy",
        "--from-file",
        &stored("copy/version-1.ottla").to_string_lossy(),
    ]);

    let found = records(&run(&[
        "console-consumer",
        "--topic=orders",
        "--from-beginning",
        "--exit-at-end",
        "--output=json",
    ]));
    let expected = records(&std::fs::read_to_string(stored("copy/version-1.jsonl")).expect("text"));
    assert_eq!((found.len(), found), (9, expected));
    let topic = run(&["topics", "--describe", "--topic=orders"]);
    assert!(topic.contains("retention.ms=-1"), "{topic}");
    let group = run(&["consumer-groups", "--describe", "--group=billing"]);
    assert!(
        group.lines().any(|line| line
            .split_whitespace()
            .take(4)
            .eq(["billing", "orders", "0", "2"])),
        "{group}"
    );
}
