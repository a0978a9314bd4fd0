//! Tests that secrets are backed up only if an encryption key is configured.

use std::collections::BTreeMap;
use std::path::Path;

use ottla_client_core::config::ClientKind;
use ottla_client_core::{Producer, ProducerRecord};
use serde_json::{Value, json};
use test_support::wait::wait_until;

use super::fixture::{
    BACKUP, COMPACTED, Clients, WITH_ACLS, assert_refused, await_backup, content, lose_disks,
    new_id, reported_range, restore, restore_and_start, try_restore,
};
use crate::tiered::fixture::{EARLIEST, TieredCluster, value};

/// Byte patterns of secrets. A SCRAM record starts with name length, name and mechanism. The length
/// is needed because the list of withheld secrets can end with the name and mechanism.
const SECRETS: [&str; 3] = ["\u{6}alice\u{1}", "open-sesame", "0000777"];

fn any_file_contains(dir: &Path, text: &str) -> bool {
    content(dir)
        .values()
        .any(|bytes| String::from_utf8_lossy(bytes).contains(text))
}

fn assert_no_secrets(tiered: &TieredCluster) {
    SECRETS.iter().for_each(|secret| {
        assert!(
            !any_file_contains(&tiered.store(), secret),
            "the bucket has {secret:?}"
        )
    });
}

/// Restores all kinds of metadata. Returns the report, and whether the bucket exposes a principal.
fn restore_metadata(tiered: &mut TieredCluster) -> (Value, bool) {
    let described = |tiered: &TieredCluster| {
        [
            "kafka-acls --list",
            "kafka-configs --describe --topic local",
            "kafka-configs --describe --client app",
        ]
        .map(|line| tiered.tool(line))
    };

    tiered
        .tool("kafka-acls --add --allow-principal User:bernadette --operation Read --topic local");
    tiered.tool("kafka-configs --alter --client app --add-config producer_byte_rate=12345");
    tiered.tool(
        "kafka-configs --alter --user alice --add-config SCRAM-SHA-256=[password=wonderland]",
    );
    tiered.tool(
        "kafka-configs --alter --broker 1 --add-config \
         listener.name.plaintext.ssl.key.password=open-sesame",
    );
    tiered.create("connect-configs", "1", &COMPACTED);
    Clients::new(tiered.bootstrap()).write("connect-configs", 777..778, true);
    tiered.create("local", "1", &COMPACTED[..2]);
    tiered.produce("local", 0..3);

    let before = described(tiered);
    let has_all = |report: &Value| {
        reported_range(report, "local").end == 3
            && (reported_range(report, "connect-configs") == (0..2)
                || report["notInBucket"]["secrets"][0].is_string())
    };
    await_backup(
        tiered,
        &format!("--config {}", tiered.properties(1)),
        has_all,
    );

    let health = tiered.try_tool("ottla health --output json").stdout;
    let warns = String::from_utf8_lossy(&health).contains("usersNotBackedUp");
    tiered.take(1).kill();
    assert!(
        SECRETS
            .iter()
            .all(|secret| any_file_contains(&tiered.data(1), secret))
    );

    std::fs::remove_dir_all(tiered.data(1)).expect("removed");
    assert_no_secrets(tiered);
    let is_plain = any_file_contains(&tiered.store(), "bernadette");
    assert_eq!(warns, is_plain, "health warns if the backup lacks alice");

    let report = restore_and_start(tiered, &[1]);
    assert_eq!(described(tiered), before);
    assert_eq!(
        (
            &report["notInBucket"]["topics"],
            tiered.offset("local", EARLIEST)
        ),
        (&json!(["local"]), 3)
    );

    (report, is_plain)
}

#[test]
fn without_a_key_secrets_stay_out_of_the_bucket_and_are_named() {
    let (report, is_plain) = restore_metadata(&mut TieredCluster::start(
        1,
        &[&BACKUP[..], &WITH_ACLS[..]].concat(),
    ));
    let secrets = [
        "the dynamic config listener.name.plaintext.ssl.key.password",
        "the password of the user alice",
        "the records of connect-configs",
    ];
    assert_eq!(
        (&report["notInBucket"]["secrets"], is_plain),
        (&json!(secrets), true)
    );
}

fn start_encrypted() -> TieredCluster {
    let file = |half: &str| {
        format!(
            "key.pairs.k.{half}.key.file={}/tests/golden/aiven/{half}.pem",
            env!("CARGO_MANIFEST_DIR")
        )
    };

    let keys = [
        "enabled=true",
        "key.pair.id=k",
        "key.pairs=k",
        &file("public"),
        &file("private"),
    ]
    .map(|setting| format!("rsm.config.encryption.{setting}"));

    TieredCluster::start(
        1,
        &keys
            .iter()
            .map(String::as_str)
            .chain(BACKUP)
            .chain(WITH_ACLS)
            .collect::<Vec<_>>(),
    )
}

#[test]
#[ignore = "slow"]
fn a_restored_broker_without_the_keys_uploads_nothing() {
    let mut tiered = start_encrypted();
    let config = format!("--config {}", tiered.properties(1));
    tiered.create("t", "1", &[]);
    await_backup(&tiered, &config, |report| {
        report["partitions"][0].is_object()
    });
    lose_disks(&mut tiered, &[1]);
    restore(&tiered, &format!("{config} --cluster-id {}", new_id()));
    let before = content(&tiered.store());
    let with_keys = std::fs::read_to_string(tiered.properties(1)).expect("read");
    let without_keys = Vec::from_iter(
        with_keys
            .lines()
            .filter(|line| !line.contains("encryption")),
    )
    .join("\n");
    std::fs::write(tiered.properties(1), &without_keys).expect("written");
    tiered.start_node(1);
    tiered.create("new", "1", &[]);
    tiered.produce("new", 0..25);
    tiered.await_log(1, "restored from an encrypted bucket");
    tiered.take(1).terminate();
    assert!(content(&tiered.store()) == before);

    std::fs::write(tiered.properties(1), with_keys).expect("written");
    tiered.start_node(1);
    tiered.await_remote_segments("new", &[0, 10]);
    tiered.take(1).terminate();
    assert!(!any_file_contains(&tiered.store(), &value(7)));

    // The keys are still required after another start has claimed the bucket.
    std::fs::write(tiered.properties(1), without_keys).expect("written");
    tiered.start_node(1);
    wait_until("the refusal", || {
        String::from_utf8_lossy(&tiered.try_tool("ottla health").stdout)
            .contains("from an encrypted bucket")
    });
}

#[test]
#[ignore = "slow"]
fn with_a_key_the_backup_is_encrypted_and_fully_restored() {
    let mut tiered = start_encrypted();
    let (report, is_plain) = restore_metadata(&mut tiered);
    assert_eq!(
        (&report["notInBucket"]["secrets"], is_plain),
        (&json!([]), false)
    );
    assert!(
        tiered
            .tool("kafka-configs --describe --user alice")
            .contains("SCRAM-SHA-256")
    );
    assert_eq!(
        Clients::new(tiered.bootstrap()).read("connect-configs", None),
        BTreeMap::from([(0, 777)])
    );
    tiered.take(1).kill();
    assert_refused(&try_restore(&tiered, "--dry-run"), "is encrypted");
}

#[test]
fn connect_passwords_are_not_backed_up_for_any_worker_group() {
    let mut tiered = TieredCluster::start(1, &BACKUP);
    let records = [
        ("etl-offsets", r#"["db",{"table":"t"}]"#, "{}"),
        ("etl-status", "status-connector-db", "{}"),
        (
            "etl-configs",
            "connector-db",
            r#"{"properties":{"password":"open-sesame"}}"#,
        ),
        ("sensor-offsets", "a", "1"),
        ("sensor-configs", "a", "1"),
    ];

    let clients = Clients::new(tiered.bootstrap());
    let producer = clients
        .runtime
        .block_on(Producer::connect(
            &clients.config(ClientKind::Producer, &[]),
        ))
        .expect("connects");

    for (topic, key, value) in records {
        tiered.create(topic, "1", &COMPACTED);
        let record = ProducerRecord {
            topic,
            key: Some(key.as_bytes()),
            value: Some(value.as_bytes()),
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
    }

    let report = await_backup(&tiered, "", |report| {
        ["etl-offsets", "sensor-offsets", "sensor-configs"]
            .iter()
            .all(|topic| reported_range(report, topic) == (0..1))
    });
    assert_eq!(
        report["notInBucket"]["secrets"],
        json!(["the records of etl-configs"])
    );

    tiered.take(1).kill();
    assert_no_secrets(&tiered);
}

#[test]
fn a_backup_omits_a_scram_password_and_reports_the_omission() {
    let mut tiered = TieredCluster::start(1, &BACKUP);
    tiered.tool(
        "kafka-configs --alter --user alice --add-config SCRAM-SHA-256=[password=wonderland]",
    );
    await_backup(&tiered, "", |report| {
        report["notInBucket"]["secrets"] == json!(["the password of the user alice"])
    });
    tiered.take(1).kill();
    assert!(any_file_contains(&tiered.store(), "the user alice\u{1}"));
    assert_no_secrets(&tiered);
}
