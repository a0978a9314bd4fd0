//! Tests `ottla copy` when it is killed, stopped or disconnected at specific requests.

use std::process::Stdio;
use std::time::{Duration, Instant};

use ottla_wire::common::random::Random;
use ottla_wire::protocol::compression::Compression;
use rustix::process::{Pid, Signal, kill_process};
use test_support::call::Call;
use test_support::records::batch;
use tokio::process::Child;

use super::gate::{Gate, HeldRequest};
use super::{
    UNLIMITED_RETENTION, assert_has, commit, committed, configs, copy, json, read, trim, write,
};
use crate::tools::{assert_fails, call_at, run_ok};

/// Starts a copy, and returns once the gate proxy is holding back one of its requests.
fn run_until_held(gate: &Gate, mut copy: Call, passing: u64) -> (Child, HeldRequest) {
    gate.hold_after(passing);
    let child = copy
        .command
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .expect("starts");
    (child, gate.held())
}

/// Fills a topic with ten-record batches, two of which together exceed its size limit.
fn fill(gate: &Gate, topic: &str, partitions: i32, batches: i64) {
    let mut connection = gate.broker.connect();
    connection.create_topic_with(
        topic,
        partitions,
        &[UNLIMITED_RETENTION, ("max.message.bytes", "8000")],
    );
    for (partition, batch) in
        (0..partitions).flat_map(|partition| (0..batches).map(move |batch| (partition, batch)))
    {
        write(
            &mut connection,
            (topic, partition),
            batch * 10..batch * 10 + 10,
            500,
            Compression::None,
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn kills_and_late_requests_leave_no_duplicate_and_no_gap() {
    let gate = Gate::start();
    let dir = tempfile::tempdir().unwrap();
    fill(&gate, "source", 3, 80);
    commit(&gate.broker, "g", "source", 123).await;

    for seed in 0..3 {
        let mut random = Random::new(seed);
        let target = format!("target-{seed}");
        let copy = || {
            copy(
                dir.path(),
                &gate.broker,
                &format!("source {target} --group g"),
            )
        };

        let mut late: Vec<HeldRequest> = Vec::new();
        for _ in 0..7 {
            let (mut child, held) = run_until_held(
                &gate,
                copy(),
                if random.one_in(2) { 0 } else { random.below(8) },
            );

            // Deliver the killed runs' requests after this run has inspected the target.
            random.shuffle(&mut late);
            late.drain(..random.below(late.len() as u64 + 1) as usize)
                .for_each(|request| request.deliver_without_reply());
            if random.one_in(3) {
                held.deliver_without_reply();
            }

            child.kill().await.unwrap();
            late.push(held);
        }

        // The last run loses its connection and a response, and must recover by itself.
        let (child, held) = run_until_held(&gate, copy(), 0);
        late.iter().for_each(HeldRequest::deliver_without_reply);
        gate.hold_after(2);
        held.pass();
        gate.held().deliver_without_reply();

        let output = child.wait_with_output().await.unwrap();
        assert!(output.status.success(), "seed {seed}: {output:?}");
        late.iter().for_each(HeldRequest::deliver_without_reply);

        let mut connection = gate.broker.connect();
        for partition in 0..3 {
            let expected = read(&mut connection, "source", partition, 0);
            assert_has(&mut connection, &target, partition, &expected);
        }

        assert_eq!(
            committed(&gate.broker, "g", &target).await,
            Some(123),
            "seed {seed}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_goes_on_after_the_broker_has_forgotten_its_producer() {
    let gate = Gate::start_with(&["--override", "producer.id.expiration.check.interval.ms=20"]);
    let dir = tempfile::tempdir().unwrap();
    fill(&gate, "source", 1, 10);
    let (mut child, held) =
        run_until_held(&gate, copy(dir.path(), &gate.broker, "source target"), 1);
    held.deliver_without_reply();
    child.kill().await.unwrap();

    let began = Instant::now();
    while run_ok(call_at(
        &gate.broker,
        "kafka-transactions|describe-producers|--topic=target|--partition=0",
    ))
    .await
    .lines()
    .count()
        > 1
    {
        assert!(
            began.elapsed() < Duration::from_secs(60),
            "the producer does not expire"
        );
    }

    assert_eq!(
        json(copy(dir.path(), &gate.broker, "source target")).await["copied"]["records"],
        80
    );

    let mut connection = gate.broker.connect();
    let expected = read(&mut connection, "source", 0, 0);
    assert_has(&mut connection, "target", 0, &expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_concurrent_run_waits_and_ctrl_c_preserves_timestamps() {
    let gate = Gate::start();
    let dir = tempfile::tempdir().unwrap();
    fill(&gate, "source", 1, 10);
    let copy = || {
        copy(
            dir.path(),
            &gate.broker,
            "source target --config message.timestamp.type=LogAppendTime",
        )
    };

    let (child, held) = run_until_held(&gate, copy(), 3);
    assert_fails(copy(), "another process is making the same copy").await;
    kill_process(
        Pid::from_raw(child.id().unwrap() as i32).unwrap(),
        Signal::INT,
    )
    .unwrap();

    let output = child.wait_with_output().await.unwrap();
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.code() == Some(130)
            && said.contains("its original message.timestamp.type restored"),
        "{output:?}"
    );

    held.deliver_without_reply();
    assert_eq!(json(copy()).await["copied"]["records"], 60);
    let mut connection = gate.broker.connect();
    let expected = read(&mut connection, "source", 0, 0);
    assert_has(&mut connection, "target", 0, &expected);
    assert!(
        configs(&gate.broker, "target")
            .await
            .contains("message.timestamp.type=LogAppendTime")
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_late_request_cannot_take_the_place_of_other_records() {
    let gate = Gate::start();
    let dir = tempfile::tempdir().unwrap();
    fill(&gate, "source", 1, 10);
    let mut connection = gate.broker.connect();
    let all = read(&mut connection, "source", 0, 0);
    let (mut child, late) =
        run_until_held(&gate, copy(dir.path(), &gate.broker, "source target"), 2);
    child.kill().await.unwrap();

    // The in-doubt records are deleted, and later ones must not reuse their sequence numbers.
    trim(dir.path(), &gate.broker, "source", 40).await;
    assert_fails(
        copy(dir.path(), &gate.broker, "source target"),
        "no longer has offsets 20 to 39 of partition 0",
    )
    .await;

    let (child, held) = run_until_held(
        &gate,
        copy(dir.path(), &gate.broker, "source target --allow-gaps"),
        1,
    );
    late.deliver_without_reply();
    held.pass();
    assert!(child.wait_with_output().await.unwrap().status.success());
    assert_has(
        &mut connection,
        "target",
        0,
        &[&all[..20], &all[40..]].concat(),
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_changes_to_the_target_are_detected() {
    let gate = Gate::start();
    let dir = tempfile::tempdir().unwrap();
    fill(&gate, "source", 1, 10);
    let copy = |words: &str| copy(dir.path(), &gate.broker, words);
    let failure = async |child: Child| {
        String::from_utf8(child.wait_with_output().await.unwrap().stderr).unwrap()
    };
    let mut connection = gate.broker.connect();
    let all = read(&mut connection, "source", 0, 0);

    let (child, held) = run_until_held(&gate, copy("source shared"), 0);
    connection.produce("shared", 0, batch(&["foreign"]), -1);
    held.pass();
    assert!(
        failure(child)
            .await
            .contains("shared-0 has records that this copy has not written")
    );
    run_ok(copy("source shared --append")).await;
    let foreign = read(&mut connection, "shared", 0, 0);
    assert_has(
        &mut connection,
        "shared",
        0,
        &[&foreign[..1], &all].concat(),
    );

    let (child, held) = run_until_held(&gate, copy("source reborn"), 1);
    run_ok(call_at(
        &gate.broker,
        "kafka-topics|--delete|--topic=reborn",
    ))
    .await;
    connection.create_topic_with("reborn", 1, &[UNLIMITED_RETENTION]);
    held.pass();
    assert!(
        failure(child)
            .await
            .contains("was deleted and created again")
    );
    run_ok(copy("source reborn")).await;
    assert_has(&mut connection, "reborn", 0, &all);

    let (mut child, _held) = run_until_held(&gate, copy("source emptied"), 1);
    child.kill().await.unwrap();
    trim(dir.path(), &gate.broker, "emptied", 10).await;
    assert_fails(
        copy("source emptied"),
        "has already removed records that show how far the copy got",
    )
    .await;
    let result = json(copy("source emptied --allow-gaps")).await;
    assert!(
        result["warnings"][0]
            .as_str()
            .unwrap()
            .contains("counts 10 records as copied"),
        "{result}"
    );
    assert_eq!(read(&mut connection, "emptied", 0, 10), all[10..]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_older_journal_and_replaced_times_are_found_in_the_target() {
    let gate = Gate::start();
    let dir = tempfile::tempdir().unwrap();
    fill(&gate, "source", 1, 2);
    let copy = |words: &str| copy(dir.path(), &gate.broker, words);
    let mut connection = gate.broker.connect();

    run_ok(copy("source target --journal-dir journals")).await;
    let journal = std::fs::read_dir(dir.path().join("journals"))
        .unwrap()
        .next()
        .unwrap()
        .unwrap()
        .path();
    let older = std::fs::read(&journal).unwrap();
    write(
        &mut connection,
        ("source", 0),
        20..30,
        500,
        Compression::None,
    );
    run_ok(copy("source target --journal-dir journals")).await;
    std::fs::write(&journal, older).unwrap();
    assert_fails(
        copy("source target --journal-dir journals --append"),
        "at offset 20 that its journal does not expect",
    )
    .await;

    let (mut child, held) = run_until_held(&gate, copy("source stamped"), 0);
    child.kill().await.unwrap();
    run_ok(call_at(
        &gate.broker,
        "kafka-configs|--alter|--topic=stamped|--add-config=message.timestamp.type=LogAppendTime",
    ))
    .await;
    let began = Instant::now();
    while connection
        .produce("stamped", 0, batch(&["foreign"]), -1)
        .log_append_time_ms
        < 0
    {
        assert!(
            began.elapsed() < Duration::from_secs(60),
            "the config does not arrive"
        );
    }
    held.deliver_without_reply();
    assert_fails(
        copy("source stamped --append"),
        "overwrote record timestamps",
    )
    .await;
}
