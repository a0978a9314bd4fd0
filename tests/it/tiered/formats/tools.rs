//! Tests of `ottla consume --remote` and `ottla check --remote`.

use std::ops::Range;
use std::path::Path;

use ottla_object_storage::Bucket;
use ottla_tiered_storage::{Layout, RemoteStorage};
use ottla_wire::common::uuid::Uuid;
use tempfile::TempDir;
use test_support::programs::program;

use super::{GOLDEN, Partition, TIME, convert_to_aiven_manifests, encryption_settings, settings};

#[derive(Debug)]
struct Call {
    is_success: bool,
    out: String,
    err: String,
}

impl Call {
    #[track_caller]
    fn prints(self, out: &str) -> Call {
        assert!(self.is_success && self.out == out, "not {out:?}: {self:?}");
        self
    }

    #[track_caller]
    fn says(self, text: &str) -> Call {
        assert!(
            self.err.contains(text) || self.out.contains(text),
            "no {text:?}: {self:?}"
        );
        self
    }

    #[track_caller]
    fn fails(self, text: &str) -> Call {
        assert!(!self.is_success, "{self:?}");
        self.says(text)
    }
}

fn ottla(bucket: impl AsRef<Path>, line: &str) -> Call {
    let mut command = program("ottla");
    let output = command
        .env_clear()
        .args(line.split_whitespace())
        .arg("--remote")
        .arg(bucket.as_ref())
        .output()
        .expect("runs");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    Call {
        is_success: output.status.success(),
        out: text(&output.stdout),
        err: text(&output.stderr),
    }
}

/// Builds a consume command that prints each record's offset and value.
fn consume(dir: &TempDir, options: &str) -> Call {
    ottla(dir, &format!("consume t --format %o%s {options}"))
}

const UNCOMMITTED: &str = "--isolation-level read_uncommitted";

async fn bucket(
    layout: Layout,
    log: &Partition,
    segments: &[Range<i64>],
) -> (TempDir, RemoteStorage) {
    let dir = tempfile::tempdir().expect("a directory");
    let storage = RemoteStorage::with_bucket(Bucket::directory(dir.path()), layout, &settings(""))
        .expect("valid");
    storage.bucket().create().await.expect("created");
    for offsets in segments {
        log.upload(&storage, offsets.clone()).await;
    }
    (dir, storage)
}

#[test]
fn the_plug_ins_own_objects_are_read_and_checked() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(
        &file,
        format!("node.id=1;{}", encryption_settings()).replace(';', "\nrsm.config."),
    )
    .unwrap();

    let all = (0..20)
        .map(|n| format!("record {n}\n"))
        .collect::<Vec<_>>()
        .concat();
    for name in ["plain", "compressed", "encrypted", "compressed-encrypted"] {
        let dir = format!("{GOLDEN}/{name}");
        let keys = format!("--remote-config {}", file.path().display());
        ottla(&dir, &format!("consume orders {keys}")).prints(&all);
        ottla(&dir, &format!("check {keys}")).prints(
            "orders-0 (topic id z7Z-BUTcSwS8aWN723hcPg): offsets 0 to 19\n1 partition, 1 segment: \
             nothing is wrong\n",
        );
    }

    ottla(format!("{GOLDEN}/encrypted"), "consume orders")
        .fails("is encrypted with the key 'k1'")
        .says("--remote-config");
}

#[tokio::test]
async fn the_usual_options_work_on_overlapping_segments_of_both_layouts() {
    for layout in [Layout::Aiven, Layout::LocalTieredStorage] {
        let (dir, storage) = bucket(
            layout,
            &Partition::new("..-./._-../."),
            &[0..4, 2..7, 3..5, 7..10],
        )
        .await;
        consume(&dir, "")
            .prints("0.1.2-3.4.6-7.8.9.")
            .says("the bucket has the offsets 0 to 9 of t-0");
        consume(&dir, "-o 3..8").prints("3.4.6-7.");
        consume(&dir, "-p 0 -o 5 -n 2").prints("6-7.");
        consume(&dir, &format!("--from {} --to {}", TIME + 3, TIME + 7)).prints("3.4.6-");
        consume(&dir, "--tail 2 --key=-").prints("2-6-");
        Partition {
            number: 2,
            ..Partition::new("+++++++++")
        }
        .upload(&storage, 7..9)
        .await;

        consume(&dir, "--tail 3")
            .prints("8.8+9.")
            .says("no segment of t-1");
        consume(&dir, "--key +").prints("7+8+");
        ottla(&dir, "consume --include t.* -p 2").fails("--partition needs");
        ottla(&dir, "consume --include t.* -o 8.. --format %p").prints("002");
        ottla(&dir, "check").says("2 partitions, 5 segments: nothing is wrong");
    }
}

#[test]
fn broker_only_options_and_missing_data_are_rejected() {
    let dir = format!("{GOLDEN}/plain");
    ottla(&dir, "consume orders -f").fails("--follow needs a broker");
    ottla(&dir, "consume orders -g readers").fails("--remote and --group");
    ottla(&dir, "consume orders -o end").fails("does not wait");
    ottla(&dir, "consume order").fails("has no segment of the topic 'order'");
    ottla(&dir, "consume orders -p 1").fails("no segment of orders-1");
    ottla(&dir, "check --repair").fails("--remote and --repair");
    ottla(GOLDEN, "check").fails("has no segment");
}

#[tokio::test]
async fn no_aborted_record_is_printed_although_its_marker_is_not_uploaded() {
    let log = Partition::new("ab.2.Aba.A2");
    let (dir, storage) = bucket(Layout::Aiven, &log, &[0..2, 2..5, 5..9]).await;
    consume(&dir, UNCOMMITTED).prints("0a1b2.4.6b7a8.");
    consume(&dir, "").prints("1b2.4.6b8.");
    convert_to_aiven_manifests(&storage).await;
    consume(&dir, "")
        .prints("1b2.4.")
        .says("the offsets 6 to 8 of t-0 are left out");
    log.upload(&storage, 9..11).await;
    consume(&dir, "").prints("1b2.4.6b8.");
}

#[tokio::test]
async fn only_the_history_that_survived_an_unclean_election_is_read() {
    // The old leader committed the transaction. The new leader had only three records and aborted
    // it.
    let (dir, storage) = bucket(Layout::Aiven, &Partition::new(".a.1------"), &[0..5, 5..10]).await;
    Partition::new(".a./+A+").upload(&storage, 2..6).await;
    consume(&dir, UNCOMMITTED).prints("0.1a2.3+5+");
    consume(&dir, "").prints("0.2.3+5+");
}

#[tokio::test]
async fn the_tail_option_prints_the_end_of_the_last_leaders_log() {
    let log = Partition::new(&format!("-{}", ".".repeat(39)));
    let segments = Vec::from_iter((0..40).map(|offset| offset..offset + 1));
    let (dir, storage) = bucket(Layout::Aiven, &log, &segments).await;
    consume(&dir, "--tail 1 --key=-")
        .prints("0-")
        .says("the offsets 0 to 39");
    // A new leader's segment starts early. After an unclean election it also ends early.
    Partition::new(&format!("-{}/+", ".".repeat(39)))
        .upload(&storage, 10..41)
        .await;
    consume(&dir, "--tail 2").prints("39.40+");
    Partition::new("-..../+/+").upload(&storage, 5..7).await;
    consume(&dir, "--tail 3").prints("4.5+6+");
}

#[tokio::test]
async fn an_offset_gap_fails_the_command_after_printing_the_rest() {
    let (dir, _) = bucket(
        Layout::LocalTieredStorage,
        &Partition::new(".a.A...."),
        &[0..3, 5..8],
    )
    .await;
    assert_eq!(
        consume(&dir, UNCOMMITTED)
            .fails("the offsets 3 to 4 of t-0 are missing")
            .out,
        "0.1a2.5.6.7."
    );
    assert_eq!(
        consume(&dir, "")
            .fails("the offsets 1 to 2 of t-0 are left out")
            .out,
        "0.5.6.7."
    );

    consume(&dir, &format!("--from {}", TIME + 4)).fails("are missing");
    consume(&dir, "--tail 4").fails("are missing");
    consume(&dir, "--tail 3").prints("5.6.7.");
    consume(&dir, &format!("-n 3 {UNCOMMITTED}")).prints("0.1a2.");
    ottla(&dir, "check").fails("no segment has the offsets 3 to 4");
}

#[tokio::test]
async fn a_lagging_replica_is_read_up_to_its_last_complete_segment() {
    for object in [3, 4] {
        let (dir, storage) = bucket(Layout::Aiven, &Partition::new("..."), &[0..2, 2..3]).await;
        storage
            .bucket()
            .delete(&storage.bucket().list("t-").await.unwrap()[object].key)
            .await
            .unwrap();
        assert_eq!(
            consume(&dir, "--tail 1")
                .fails("from offset 2 on lack objects")
                .out,
            "1."
        );
        consume(&dir, "-o 0..2").prints("0.1.");
        consume(&dir, "-n 1").prints("0.");
    }
}

#[tokio::test]
async fn the_user_chooses_between_topics_of_one_name() {
    let (dir, storage) = bucket(Layout::Aiven, &Partition::new(".."), &[0..1, 1..2]).await;
    let topic_id = Uuid::from_u128(2000);
    Partition {
        topic_id,
        ..Partition::new("+")
    }
    .upload(&storage, 0..1)
    .await;
    consume(&dir, "")
        .fails("--topic-id")
        .says(&topic_id.to_string());
    consume(&dir, &format!("--topic-id {topic_id}")).prints("0+");
}

#[tokio::test]
async fn each_damaged_object_is_named() {
    let (dir, storage) = bucket(
        Layout::Aiven,
        &Partition::new("....."),
        &[0..1, 1..2, 2..3, 3..4, 4..5],
    )
    .await;
    let objects = storage.bucket().list("t-").await.unwrap();
    let logs: Vec<&str> = objects
        .iter()
        .map(|object| object.key.as_str())
        .filter(|key| key.ends_with(".log"))
        .collect();
    let mut bytes = std::fs::read(dir.path().join(logs[1])).unwrap();
    bytes[14] ^= 1;
    std::fs::write(dir.path().join(logs[1]), &bytes).unwrap();

    std::fs::write(dir.path().join(logs[2]), &bytes[..9]).unwrap();
    std::fs::remove_file(dir.path().join(logs[3])).unwrap();
    assert_eq!(consume(&dir, "").fails(logs[1]).out, "0.");
    ottla(&dir, "check")
        .fails("3 findings")
        .says(logs[1])
        .says(logs[2])
        .says(logs[3]);

    let report: serde_json::Value =
        serde_json::from_str(&ottla(&dir, "check --topic t --output json").out).unwrap();
    assert_eq!(
        report["partitions"][0]["findings"]
            .as_array()
            .unwrap()
            .len(),
        3
    );
}
