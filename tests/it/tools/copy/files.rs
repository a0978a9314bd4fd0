//! Tests of copy files: extending, resuming, rejecting, and the first release's format.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use ottla_wire::protocol::compression::Compression;
use test_support::broker::Broker;

use super::{UNLIMITED_RETENTION, assert_has, copy, json, read, trim, write};
use crate::tools::{assert_fails, call_at, run_ok};

#[tokio::test(flavor = "multi_thread")]
async fn a_file_is_extended_or_resumed_and_never_lost() {
    let broker = Broker::start();
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("f");
    let partial = dir.path().join("f.partial");
    let copy = |words: &str| copy(dir.path(), &broker, words);
    let mut connection = broker.connect();
    connection.create_topic_with("t", 1, &[UNLIMITED_RETENTION]);
    connection.create_topic("other", 1);
    write(&mut connection, ("t", 0), 0..10, 100, Compression::None);
    run_ok(copy("t --to-file f")).await;

    let first = fs::read(&path).unwrap();
    run_ok(copy("--from-file f restored")).await;
    write(&mut connection, ("t", 0), 10..20, 100, Compression::None);
    let all = read(&mut connection, "t", 0, 0);

    // The file keeps the records that the topic has deleted since.
    trim(dir.path(), &broker, "t", 10).await;
    assert_eq!(json(copy("t --to-file f")).await["copied"]["records"], 10);
    let second = fs::read(&path).unwrap();

    // A copy can be interrupted at any byte, even while it is copying the existing file.
    for length in [0, 7, 500, first.len() + 10, second.len() - 1, second.len()] {
        fs::write(&path, &first)
            .and_then(|()| fs::write(&partial, &second[..length]))
            .unwrap();
        run_ok(copy("t --to-file f")).await;
        assert!(
            fs::read(&path).unwrap() == second && !partial.exists(),
            "after {length} bytes"
        );
    }

    assert_eq!(
        json(copy("--from-file f restored")).await["copied"]["records"],
        10
    );
    assert_has(&mut connection, "restored", 0, &all);

    assert_fails(
        copy("other --to-file f"),
        "f is a copy of topic 't'; choose another name, or add --overwrite",
    )
    .await;

    fs::write(dir.path().join("notes"), "mine")
        .and_then(|()| fs::write(dir.path().join("g.partial"), "mine"))
        .unwrap();
    assert_fails(
        copy("t --to-file notes"),
        "exists and was not written by ottla copy",
    )
    .await;

    for words in ["t --to-file g", "t --to-file g --overwrite"] {
        assert_fails(
            copy(words),
            "g.partial is not an unfinished copy of this topic; move it away",
        )
        .await;
    }

    // The result inherits neither the mode nor the links of an empty partial file.
    let open = dir.path().join("open");
    fs::write(&open, "")
        .and_then(|()| fs::set_permissions(&open, fs::Permissions::from_mode(0o666)))
        .unwrap();
    fs::hard_link(&open, dir.path().join("h.partial")).unwrap();
    run_ok(copy("t --to-file h")).await;
    assert_eq!(
        fs::metadata(dir.path().join("h"))
            .unwrap()
            .permissions()
            .mode()
            & 0o777,
        0o600
    );
    assert!(fs::read(&open).unwrap().is_empty());

    for words in [
        "t --to-file missing/f --dry-run",
        "t --to-file missing/ --dry-run",
    ] {
        assert_fails(copy(words), "cannot write into missing").await;
    }

    assert_fails(
        copy("t --to-file /dev/null --overwrite"),
        "is not a regular file",
    )
    .await;
    assert!(
        fs::read(&path).unwrap() == second
            && fs::read(dir.path().join("notes")).unwrap() == b"mine"
    );

    run_ok(copy("t --to-file notes --overwrite")).await;

    let mut flipped = second.clone();
    flipped[first.len() + 100] ^= 1;

    for (bytes, cause) in [
        (&second[..second.len() - 1], "is truncated"),
        (&flipped[..], "is damaged"),
        (&b"a,b\n"[..], "was not written by ottla copy"),
    ] {
        fs::write(&path, bytes).unwrap();
        assert_fails(copy("--from-file f new"), cause).await;
    }

    fs::write(&path, first).unwrap();
    assert_fails(
        copy("--from-file f restored"),
        "the source is older than the target",
    )
    .await;
    assert!(
        !run_ok(call_at(&broker, "kafka-topics|--list|--exclude-internal"))
            .await
            .contains("new")
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_says_which_records_it_does_not_bring() {
    let broker = Broker::start();
    let dir = tempfile::tempdir().unwrap();
    let copy = |words: &str| copy(dir.path(), &broker, words);
    let mut connection = broker.connect();
    connection.create_topic_with("t", 1, &[UNLIMITED_RETENTION]);
    write(&mut connection, ("t", 0), 0..4, 10, Compression::None);
    run_ok(copy("t --to-file holed")).await;
    write(&mut connection, ("t", 0), 4..10, 10, Compression::None);
    run_ok(copy("t --to-file full")).await;
    let all = read(&mut connection, "t", 0, 0);
    trim(dir.path(), &broker, "t", 8).await;
    run_ok(copy("t --to-file holed --allow-gaps")).await;
    // The gap must persist after a run that extends the file.
    run_ok(copy("t --to-file holed")).await;
    let result = json(copy("--from-file holed a")).await;
    assert_eq!(
        result["gaps"],
        serde_json::json!([{"partition": 0, "start": 4, "end": 8}])
    );
    assert_has(&mut connection, "a", 0, &[&all[..4], &all[8..]].concat());
    run_ok(copy("--from-file holed a")).await;
    assert_fails(
        copy("--from-file full a"),
        "lacks offsets 4 to 7 of partition 0",
    )
    .await;

    run_ok(copy("t --to-file late")).await;
    run_ok(copy("--from-file late b")).await;
    assert_fails(
        copy("--from-file full b"),
        "lacks offsets 0 to 7 of partition 0",
    )
    .await;
    let result = json(copy("--from-file full b --allow-gaps")).await;
    assert!(
        result["warnings"][0]
            .as_str()
            .unwrap()
            .contains("lacks offsets 0 to 7"),
        "{result}"
    );

    run_ok(copy("--from-file full c")).await;
    trim(dir.path(), &broker, "c", 9).await;
    assert_fails(
        copy("--from-file full c"),
        "has deleted 9 records of an earlier run",
    )
    .await;
    run_ok(copy("--from-file full c --allow-cleanup")).await;
    let result = json(copy("t c")).await;
    assert!(
        result["warnings"][0]
            .as_str()
            .unwrap()
            .contains("has deleted 1 record of"),
        "{result}"
    );

    // Records deleted by the target's retention must not block the next restore.
    run_ok(copy(
        "--from-file full d --config retention.ms=86400000 --allow-cleanup",
    ))
    .await;
    trim(dir.path(), &broker, "d", 10).await;
    write(&mut connection, ("t", 0), 10..12, 10, Compression::None);
    run_ok(copy("t --to-file full")).await;
    let result = json(copy("--from-file full d")).await;
    assert_eq!(result["copied"]["records"], 2);
    assert!(
        result["warnings"][0]
            .as_str()
            .unwrap()
            .contains("has deleted 10 records of"),
        "{result}"
    );
}
