//! Tests of `ottla lag`: group statuses, checks, and the output of offset resets.

use ottla::client::{Admin, ClientConfig, ClientKind, TopicPartition};
use ottla::protocol::api_key::ApiKey;
use serde_json::{Value, json};
use test_support::broker::Broker;
use test_support::call::call;
use test_support::records::write_transaction;
use test_support::wait::wait_until_async;

#[cfg(target_os = "linux")]
use super::screen::Screen;
use super::terminal::on_terminal;
use super::{call_at, produce, run_ok};
use crate::client::proxy::{Proxy, ProxyMode};

async fn admin(broker: &Broker) -> Admin {
    Admin::connect(
        &ClientConfig::with_servers(ClientKind::Admin, &broker.address.to_string()).expect("valid"),
    )
    .await
    .expect("connects")
}

/// Commits without joining the group, as Flink does.
async fn commit(admin: &Admin, group: &str, topic: &str, offset: i64) {
    let results = admin
        .alter_group_offsets(
            group,
            &[(TopicPartition::new(topic, 0), offset.into())].into(),
        )
        .await;
    assert!(results.values().all(Result::is_ok), "{results:?}");
}

/// Starts a broker whose topic `t` has ten records, of which the group `g` has read two.
async fn start_with_lagging_group() -> (Broker, Admin) {
    let broker = Broker::start();
    broker.connect().create_topic("t", 1);
    produce(&broker, "t", &"x\n".repeat(10)).await;
    let admin = admin(&broker).await;
    commit(&admin, "g", "t", 2).await;
    (broker, admin)
}

async fn status(broker: &Broker, group: &str) -> Value {
    let text = run_ok(call_at(broker, "ottla lag|--status|--output|json|-g").argument(group)).await;
    serde_json::from_str::<Value>(&text).expect("JSON")[0].take()
}

async fn exit_code_and_stderr(broker: &Broker, words: &str) -> (i32, String) {
    let output = call_at(broker, words).output().await;
    (
        output.status.code().expect("an exit code"),
        String::from_utf8_lossy(&output.stderr).into_owned(),
    )
}

#[tokio::test]
async fn deleted_records_are_reported_and_a_pipe_keeps_kafkas_lag() {
    let (broker, _) = start_with_lagging_group().await;
    run_ok(call_at(
        &broker,
        "kafka-delete-records|--topic|t|--before-offset|7|--yes",
    ))
    .await;
    let group = status(&broker, "g").await;
    assert_eq!(
        [
            &group["totalLag"],
            &group["unread"],
            &group["deletedUnread"]
        ],
        [8, 3, 5]
    );
    for columns in [80, 200] {
        let shown = on_terminal(
            call_at(&broker, "ottla lag")
                .variable("NO_COLOR", "1")
                .command,
            columns,
            "",
        )
        .await;
        assert!(
            shown.contains("g: Empty, lag 3, ")
                && shown.contains("Up to 5 records were deleted")
                && shown.contains("BEHIND"),
            "{shown}"
        );
        assert!(
            shown
                .lines()
                .skip(1)
                .all(|line| line.chars().count() <= columns.into()),
            "{shown}"
        );
    }
    assert_eq!(
        run_ok(call_at(&broker, "ottla lag")).await,
        run_ok(call_at(
            &broker,
            "kafka-consumer-groups|--describe|--group|g"
        ))
        .await
    );
    assert!(
        exit_code_and_stderr(&broker, "ottla lag")
            .await
            .1
            .contains("up to 5 records were deleted")
    );
    #[cfg(target_os = "linux")]
    Screen::start(call_at(
        &broker,
        "ottla lag|--watch|--status|--output|plain",
    ))
    .shows(&["Up to 5 records were deleted"])
    .await;
    assert_eq!(
        exit_code_and_stderr(&broker, "ottla lag|--max|3").await.0,
        1
    );
    assert_eq!(
        exit_code_and_stderr(&broker, "ottla lag|--max-age|1d")
            .await
            .0,
        3
    );
}

#[tokio::test]
async fn lag_excludes_markers_and_aborts_and_reports_open_transactions() {
    let (broker, admin) = start_with_lagging_group().await;
    let servers = broker.address.to_string();
    write_transaction(&servers, "committed", "t", "x", Some(true)).await;
    wait_until_async("the marker is written", async || {
        status(&broker, "g").await["totalLag"] == 10
    })
    .await;
    write_transaction(&servers, "aborted", "t", &"x".repeat(40_000), Some(false)).await;
    commit(&admin, "g", "t", 11).await;
    wait_until_async("both markers are written", async || {
        status(&broker, "g").await["totalLag"] == 3
    })
    .await;
    assert_eq!(status(&broker, "g").await["status"], "caught-up");
    assert_eq!(
        exit_code_and_stderr(&broker, "ottla lag|g|--max|0|--max-age|1s").await,
        (0, String::new())
    );

    write_transaction(&servers, "job-7", "t", "x", None).await;
    produce(&broker, "t", "after\n").await;
    let group = status(&broker, "g").await;
    assert_eq!(
        (
            &group["unread"],
            &group["partitions"][0]["blockedBy"]["transactionalId"]
        ),
        (&json!(2), &json!("job-7")),
        "{group}"
    );
    assert!(
        run_ok(call_at(&broker, "ottla lag|--status"))
            .await
            .contains("waiting for transaction 'job-7' in t-0")
    );
    // A group beyond the last stable offset reads uncommitted records, so nothing blocks it.
    commit(&admin, "uncommitted", "t", 15).await;
    let group = status(&broker, "uncommitted").await;
    assert!(
        group["unread"] == 1
            && group["lagSeconds"].is_number()
            && group["partitions"][0]["blockedBy"].is_null(),
        "{group}"
    );
}

#[tokio::test]
async fn a_check_passes_only_if_the_lag_is_known_to_be_within_the_limits() {
    let (broker, admin) = start_with_lagging_group().await;
    broker.connect().create_topic("old", 2);
    let records =
        "{\"partition\":0,\"timestamp\":1000,\"value\":\"x\"}\n{\"partition\":1,\"value\":\"x\"}\n";
    run_ok(call_at(
        &broker,
        "kafka-configs|--alter|--topic|old|--add-config|retention.ms=-1",
    ))
    .await;
    run_ok(call_at(&broker, "ottla produce|old|--input|json").input(records.as_bytes())).await;
    commit(&admin, "half", "old", 0).await;
    commit(&admin, "half", "t", 10).await;
    for (words, code, reason) in [
        ("g|--max|8|--max-age|1d", 0, ""),
        ("g|--max|7", 1, "has a lag of 8, more than --max 7"),
        ("g|--wait|1s", 1, "more than --max 0"),
        ("half|--max-age|1d", 1, "more than --max-age"),
        ("half|--max|100", 3, "partitions with an unknown lag"),
        ("half|-t|t|--max|0", 0, ""),
        ("g|-t|old|--max|100", 3, "unknown lag"),
        ("-t|t|--max|7", 1, "group 'g'"),
        ("hald|--max|0", 3, "did you mean 'half'?"),
        ("-t|olf|--max|0", 3, "did you mean 'old'?"),
        ("g|--max-age|soon", 2, "not a duration"),
    ] {
        let (exit, errors) = exit_code_and_stderr(&broker, &format!("ottla lag|{words}")).await;
        assert!(
            exit == code && errors.contains(reason),
            "{words}: {exit} {errors}"
        );
    }
    let readers = run_ok(call_at(&broker, "ottla lag|-t|old")).await;
    assert!(
        readers.lines().count() == 3 && readers.contains("half            old "),
        "{readers}"
    );

    #[cfg(target_os = "linux")]
    {
        let mut waiting = Screen::start(call_at(&broker, "ottla lag|new|--wait|5m"));
        waiting.shows(&["group 'new' does not exist"]).await;
        commit(&admin, "new", "t", 9).await;
        waiting.shows(&["has a lag of 1"]).await;
        commit(&admin, "new", "t", 10).await;
        assert_eq!(waiting.ends().await, Some(0));
    }
}

#[tokio::test]
async fn the_last_commit_of_a_group_without_members_is_found() {
    let (broker, admin) = start_with_lagging_group().await;
    run_ok(call_at(
        &broker,
        "ottla consume|t|-g|joined|--max-messages|1",
    ))
    .await;
    let (joined, own) = (status(&broker, "joined").await, status(&broker, "g").await);
    assert!(
        joined["status"] == "inactive" && joined["commitsWithoutMembers"] == false,
        "{joined}"
    );
    assert!(
        own["status"] == "unknown"
            && own["commitsWithoutMembers"] == true
            && own["secondsSinceCommit"].is_number(),
        "{own}"
    );
    assert!(
        !exit_code_and_stderr(&broker, "ottla groups|reset|joined|--to-earliest")
            .await
            .1
            .contains("Flink")
    );
    for offset in 2..6 {
        commit(&admin, "joined", "t", offset).await;
    }
    assert!(
        exit_code_and_stderr(&broker, "ottla groups|reset|joined|--to-earliest")
            .await
            .1
            .contains("Flink")
    );
}

#[tokio::test]
async fn a_reset_shows_the_old_offsets_and_prints_a_command_that_undoes_it() {
    let ((broker, admin), folder) = (
        start_with_lagging_group().await,
        tempfile::tempdir().expect("a folder"),
    );
    let odd = "-it's $a, \"b\"";
    commit(&admin, odd, "t", 4).await;
    let short = format!("ottla groups|reset|--group={odd}");
    for words in [
        &short,
        &format!("kafka-consumer-groups|--reset-offsets|--all-topics|--group|g|--group={odd}"),
    ] {
        let reset = call_at(&broker, &format!("{words}|--to-latest|--execute"))
            .variable("TMPDIR", folder.path().to_str().expect("UTF-8"));
        let shown = on_terminal(reset.variable("NO_COLOR", "1").command, 80, "").await;
        assert!(
            shown.contains("OLD-OFFSET")
                && shown.contains(" 4          10      +6")
                && shown.contains("skips up to"),
            "{shown}"
        );
        assert_eq!(
            status(&broker, "g").await["unread"],
            if *words == short { 8 } else { 0 }
        );
        let undo = shown
            .lines()
            .find_map(|line| Some(line.split_once("to undo it, run: ")?.1))
            .expect("an undo command");
        let mut shell = tokio::process::Command::new("/bin/sh");
        shell
            .args(["-c", undo])
            .env_clear()
            .env("PATH", test_support::programs::directory())
            .env("TMPDIR", folder.path());
        let output = shell.output().await.expect("runs");
        let lags = run_ok(call_at(&broker, "ottla lag|--status")).await;
        assert!(
            lags.contains("\": Empty, lag 6") && lags.contains("g: Empty, lag 8"),
            "{lags} {output:?}"
        );
    }
    commit(&admin, "billing", "t", 0).await;
    let (_, errors) =
        exit_code_and_stderr(&broker, "ottla groups|reset|biling|-t|t|--to-earliest").await;
    assert!(
        errors.contains("creates a new group") && errors.contains("did you mean 'billing'?"),
        "{errors}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn requests_are_batched_and_a_pipe_causes_no_fetch() {
    let (proxy, broker) = Proxy::with_broker(&[]).await;
    broker.connect().create_topic("t", 1);
    produce(&broker, "t", &"x\n".repeat(200)).await;
    let admin = admin(&broker).await;
    for number in 0..200 {
        commit(&admin, &format!("g{number}"), "t", number).await;
    }
    proxy.turn(ProxyMode::Record);
    let lines = run_ok(call(&format!(
        "ottla lag --max-age 1d -b {}",
        proxy.address
    )))
    .await;
    assert_eq!(lines.matches(" behind\n").count(), 200, "{lines}");
    let requests: Vec<i16> = proxy
        .take_requests()
        .iter()
        .map(|request| request.api_key)
        .collect();
    assert!(
        requests.len() < 30 && requests.contains(&ApiKey::Fetch.code()),
        "{requests:?}"
    );
    run_ok(call(&format!("ottla lag -b {}", proxy.address))).await;
    assert!(
        proxy
            .take_requests()
            .iter()
            .all(|request| request.api_key != ApiKey::Fetch.code())
    );
}

#[tokio::test]
async fn a_copy_warns_only_if_offsets_change() {
    let ((broker, _), folder) = (
        start_with_lagging_group().await,
        tempfile::tempdir().expect("a folder"),
    );
    let copy = async |words: &str| {
        exit_code_and_stderr(
            &broker,
            &format!(
                "ottla copy|t|{words}|--all-groups|--journal-dir|{}",
                folder.path().display()
            ),
        )
        .await
    };
    assert_eq!(copy("same").await, (0, String::new()));
    write_transaction(&broker.address.to_string(), "job", "t", "x", Some(true)).await;
    wait_until_async("the marker is predicted", async || {
        copy("marker|--dry-run").await.1.contains("will differ")
    })
    .await;
    produce(&broker, "t", "x\n").await;
    assert!(
        copy("gap")
            .await
            .1
            .contains("the offsets in the target differ")
    );
    run_ok(call_at(
        &broker,
        "kafka-delete-records|--topic|t|--before-offset|1|--yes",
    ))
    .await;
    let (_, errors) = copy("shifted|--dry-run").await;
    assert!(
        errors.contains("will differ") && errors.contains("as Flink does: 'g'"),
        "{errors}"
    );
}
