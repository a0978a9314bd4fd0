//! Tests that restored source connector offsets are never ahead of the restored records.

use std::collections::BTreeMap;

use ottla_client_core::config::ClientKind;
use ottla_client_core::{Producer, ProducerRecord};
use serde_json::{Value, json};

use super::fixture::{BACKUP, COMPACTED, Clients, restore_and_start};
use crate::tiered::fixture::{LATEST_TIERED, TieredCluster, value};

#[test]
fn offsets_that_are_ahead_of_the_output_are_set_back_or_held() {
    let mut tiered = TieredCluster::start(1, &BACKUP);
    ["etl-positions", "etl-status", "lookalike"]
        .iter()
        .for_each(|topic| tiered.create(topic, "1", &COMPACTED));
    tiered.create("torn", "1", &[]);
    tiered.create("whole", "1", &["remote.upload.interval.ms=3600000"]);

    let clients = Clients::new(tiered.bootstrap());
    let producer = clients
        .runtime
        .block_on(Producer::connect(
            &clients.config(ClientKind::Producer, &[]),
        ))
        .expect("connects");

    let write = |topic: &str, minute: i64, key: &str, value: Option<&str>| {
        let key = Some(key.as_bytes());
        let value = value.map(str::as_bytes);
        let timestamp = Some(1_700_000_000_000 + minute * 60_000);
        let record = ProducerRecord {
            topic,
            key,
            value,
            timestamp,
            ..Default::default()
        };

        clients.runtime.block_on(async {
            producer
                .send(record)
                .await
                .expect("sent")
                .wait()
                .await
                .expect("written")
        });
    };

    // The topic `torn` is backed up only through minute 9.
    for minute in 0..15 {
        ["torn", "whole"]
            .iter()
            .for_each(|topic| write(topic, minute, "", Some(&value(minute))));
    }

    for (connector, topic) in [
        ("ahead", "torn"),
        ("fresh", "torn"),
        ("idle", "torn"),
        ("reset", "torn"),
        ("safe", "whole"),
    ] {
        write(
            "etl-status",
            0,
            &format!("status-topic-{topic}:connector-{connector}"),
            Some("{}"),
        );
    }

    ["torn", "whole"].iter().for_each(|topic| {
        write(
            "etl-status",
            0,
            &format!("status-topic-{topic}:connector-mirror"),
            Some("{}"),
        )
    });

    let key = |connector: &str| format!(r#"["{connector}",{{"table":"a"}}]"#);
    let of_mirror =
        |topic: &str| format!(r#"["mirror",{{"cluster":"A","partition":0,"topic":"{topic}"}}]"#);
    let histories = [
        (key("ahead"), vec![2, 8, 12], Some(8)),
        (key("fresh"), vec![12], None),
        (key("idle"), vec![3], Some(3)),
        (key("reset"), vec![3, -10, 12], None),
        (key("safe"), vec![2, 14], Some(14)),
        (key("untracked"), vec![4, 13], Some(4)),
        (of_mirror("torn"), vec![5, 14], Some(5)),
        (of_mirror("whole"), vec![5, 14], Some(14)),
    ];

    for (key, minutes, _) in &histories {
        for &minute in minutes {
            // A negative minute writes a tombstone.
            write(
                "etl-positions",
                i64::abs(minute),
                key,
                (minute > 0)
                    .then(|| json!({"n": minute}).to_string())
                    .as_deref(),
            );
        }
    }

    write("lookalike", 14, &key("nobody"), Some("{}"));
    tiered.await_offset("torn", LATEST_TIERED, 9);
    tiered.take(1).terminate();
    std::fs::remove_dir_all(tiered.data(1)).expect("removed");

    let report = restore_and_start(&mut tiered, &[1]);
    let connectors = report["sourceConnectors"].as_array().expect("a list");
    assert_eq!(
        Vec::from_iter(connectors.iter().map(|row| row["connector"].clone())),
        ["ahead", "fresh", "mirror", "reset", "untracked"]
    );

    let offsets =
        json!([{"partition": {"table": "a"}, "lastOffset": {"n": 12}, "restoredOffset": {"n": 8}}]);
    assert_eq!(
        connectors[0],
        json!({"connector": "ahead", "offsetsTopic": "etl-positions", "topics": ["torn"], "offsets": offsets})
    );
    assert!(
        report["warnings"]
            .to_string()
            .contains("PATCH /connectors/fresh/offsets"),
        "{report}"
    );

    let end = tiered.offset("etl-positions", -1);
    let lines = tiered.tool(&format!(
        "kafka-console-consumer --topic etl-positions --partition 0 --offset 0 --max-messages \
         {end} --formatter-property print.key=true"
    ));
    let stored: BTreeMap<&str, &str> = lines
        .lines()
        .filter_map(|line| line.split_once('\t'))
        .collect();

    for (key, _, expected) in &histories {
        let offset: Value = serde_json::from_str(stored[key.as_str()]).expect("JSON");
        match expected {
            Some(minute) => assert_eq!(offset, json!({"n": minute}), "{key}"),
            None => assert!(
                offset
                    .as_str()
                    .is_some_and(|text| text.ends_with(r#"{"n":12}"#)),
                "{key}: {offset}"
            ),
        }
    }
    assert_eq!(tiered.offset("lookalike", -1), 1);
}
