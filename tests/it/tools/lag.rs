//! Tests of `ottla lag`: group statuses, checks, and the output of offset resets.

use ottla_client_core::{Admin, ClientConfig, ClientKind, TopicPartition};
use ottla_wire::protocol::api_key::ApiKey;
use ottla_wire::protocol::messages::describe_groups_response::DescribedGroup;
use ottla_wire::protocol::messages::join_group_request::JoinGroupRequestProtocol;
use ottla_wire::protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use ottla_wire::protocol::messages::{
    DescribeGroupsRequest, DescribeGroupsResponse, FindCoordinatorRequest, FindCoordinatorResponse,
    JoinGroupRequest, ListGroupsRequest, MetadataRequest, SyncGroupRequest,
};
use serde_json::{Value, json};
use test_support::broker::Broker;
use test_support::call::call;
use test_support::records::write_transaction;
use test_support::wait::wait_until_async;

#[cfg(target_os = "linux")]
use super::screen::Screen;
use super::terminal::on_terminal;
use super::{assert_fails, call_at, produce, run_ok};
use crate::client::fake_broker::{Action, FakeBrokerBuilder, metadata, metadata_for};
use crate::client::proxy::{Proxy, ProxyMode, RecordedRequest};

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

/// Joins a group as its only member, which has these partitions of a topic and commits nothing.
pub(super) fn join(broker: &Broker, group: &str, topic: &str, partitions: &[i32]) {
    let name = [&(topic.len() as i16).to_be_bytes(), topic.as_bytes()].concat();
    let one_topic = b"\0\0\0\0\0\x01".as_slice();
    let no_user_data = [0xff; 4].as_slice();
    let numbers: Vec<u8> = [partitions.len() as i32]
        .iter()
        .chain(partitions)
        .flat_map(|number| number.to_be_bytes())
        .collect();

    let mut member = broker.connect();
    let request = JoinGroupRequest {
        group_id: group.to_owned(),
        session_timeout_ms: 600_000,
        rebalance_timeout_ms: 30_000,
        protocol_type: "consumer".to_owned(),
        protocols: vec![JoinGroupRequestProtocol {
            name: "range".to_owned(),
            metadata: [one_topic, &name, no_user_data].concat().into(),
            ..Default::default()
        }],
        ..Default::default()
    };
    let joined = member.call(&request, 3);

    let sync = SyncGroupRequest {
        group_id: group.to_owned(),
        generation_id: joined.generation_id,
        member_id: joined.member_id.clone(),
        assignments: vec![SyncGroupRequestAssignment {
            member_id: joined.member_id,
            assignment: [one_topic, &name, &numbers, no_user_data].concat().into(),
            ..Default::default()
        }],
        ..Default::default()
    };
    assert_eq!(member.call(&sync, 2).error_code, 0);
}

async fn assert_checks(broker: &Broker, cases: &[(&str, i32, &str)]) {
    for (words, code, reason) in cases {
        let (exit, errors) = exit_code_and_stderr(broker, &format!("ottla lag|{words}")).await;
        assert!(
            exit == *code && errors.contains(reason),
            "{words}: {exit} {errors}"
        );
    }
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
            call_at(&broker, "ottla lag|g")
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
    assert_checks(
        &broker,
        &[
            ("g|--max|8|--max-age|1d", 0, ""),
            ("g|--max|7", 1, "has a lag of 8, more than --max 7"),
            ("g|--wait|1s", 1, "more than --max 0"),
            ("half|--max-age|1d", 1, "more than --max-age"),
            ("half|--max|2", 0, ""),
            ("half|--max|1", 3, "has a lag of 1 to 2, which may be more"),
            ("half|--max|0", 1, "has a lag of 1 to 2, more than"),
            ("half|-t|old|-p|0|--max|1", 0, ""),
            ("half|-t|old|-p|2|--max|1", 3, "has no partition 2"),
            ("half|-p|0", 2, "with the name of a topic"),
            ("half|-t|t|--max|0", 0, ""),
            ("g|-t|old|--max|100", 3, "unknown lag"),
            ("-t|t|--max|7", 1, "group 'g'"),
            ("hald|--max|0", 3, "did you mean 'half'?"),
            ("-t|olf|--max|0", 3, "did you mean 'old'?"),
            ("g|--max-age|soon", 2, "not a duration"),
            ("half|--max-age|1d", 1, "(0s behind the newest record)"),
            (
                "g|--catch-up|1s",
                1,
                "is at offset 2 of t-0, and has to reach 10",
            ),
            ("half|-t|t|--catch-up|1s", 0, ""),
            ("hald|--catch-up|2s", 3, "did you mean 'half'?"),
            ("g|--catch-up|1s|--wait|1s", 2, "cannot be used together"),
        ],
    )
    .await;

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

    let shown = run_ok(call_at(&broker, "ottla lag|joined|--status")).await;
    assert!(shown.contains(", no members for "), "{shown}");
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
    let (broker, admin) = start_with_lagging_group().await;
    let folder = tempfile::tempdir().expect("a folder");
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

#[cfg(target_os = "linux")]
#[tokio::test]
async fn catching_up_ignores_the_records_that_arrive_meanwhile() {
    let (broker, admin) = start_with_lagging_group().await;
    let mut waiting = Screen::start(call_at(&broker, "ottla lag|g|--catch-up|5m"));
    waiting.shows(&["is at offset 2 of t-0"]).await;

    produce(&broker, "t", "later\n").await;
    commit(&admin, "g", "t", 9).await;
    waiting
        .shows(&["offset 9 of t-0, and has to reach 10"])
        .await;
    commit(&admin, "g", "t", 10).await;
    assert_eq!(waiting.ends().await, Some(0));
}

#[tokio::test]
async fn a_check_names_a_topic_without_members_and_counts_partitions_without_a_commit() {
    let (broker, admin) = start_with_lagging_group().await;
    broker.connect().create_topic("v2", 2);
    for partition in 0..2 {
        run_ok(call_at(&broker, &format!("ottla produce|v2|-p|{partition}")).input(b"x\n")).await;
    }
    for group in ["g", "partial"] {
        commit(&admin, group, "v2", 1).await;
    }
    join(&broker, "g", "v2", &[0, 1]);
    join(&broker, "partial", "v2", &[0]);
    join(&broker, "new", "v2", &[0, 1]);

    let cases = [
        ("g|--max|7", 1, "no member reads topic 't'"),
        ("g|--max|8", 3, "has a lag of 8 to 9"),
        ("g|--max|9|--max-age|1d", 0, ""),
        ("g|-t|v2|--max|0", 3, "never committed in 1 partition"),
        ("g|-t|v2|--wait|1s", 3, "has a lag of 0 to 1"),
        ("g|-t|v2|--max-age|0s", 3, "older than --max-age"),
        ("g|-t|v2|--catch-up|1s", 3, "may not have reached offset 1"),
        ("g|-t|v2|-p|0|--catch-up|1s", 0, ""),
        ("partial|--max|1", 0, ""),
        ("partial|--max|0", 3, "has a lag of 0 to 1"),
        ("new|--max|2", 0, ""),
        ("new|--max|1", 3, "has a lag of 0 to 2"),
    ];
    assert_checks(&broker, &cases).await;
}

#[tokio::test]
async fn compacted_records_count_as_lag_but_aborted_ones_do_not() {
    let broker = Broker::start_with(&["--ephemeral", "--override", "log.cleaner.backoff.ms=100"]);
    let admin = admin(&broker).await;
    run_ok(call_at(
        &broker,
        "ottla topics|create|prices|-c|cleanup.policy=compact|-c|segment.ms=1|-c|\
         min.cleanable.dirty.ratio=0.01",
    ))
    .await;
    let write = async |lines: &str| {
        run_ok(call_at(&broker, "ottla produce|prices|-k|a").input(lines.as_bytes())).await
    };
    write(&"x\n".repeat(100)).await;
    commit(&admin, "dead", "prices", 1).await;
    wait_until_async("the first records are compacted", async || {
        write("x\n").await;
        status(&broker, "dead").await["unread"].as_i64() < Some(50)
    })
    .await;

    broker.connect().create_topic("t", 1);
    commit(&admin, "live", "t", 0).await;
    write_transaction(&broker.address.to_string(), "job", "t", "x", Some(false)).await;
    wait_until_async("the marker is written", async || {
        status(&broker, "live").await["totalLag"] == 2
    })
    .await;
    produce(&broker, "t", "x\n").await;

    let cases = [
        ("dead|--max|50", 1, "including compacted records"),
        ("dead|--catch-up|0s", 1, "is at offset 1 of prices-0"),
        ("dead|--max|100000|--max-age|1d", 0, ""),
        ("live|--max|1", 0, ""),
    ];
    assert_checks(&broker, &cases).await;
}

#[tokio::test]
async fn a_table_has_a_line_for_each_group_with_the_largest_lag_first() {
    let (broker, admin) = start_with_lagging_group().await;
    broker.connect().create_topic("u", 2);
    run_ok(call_at(&broker, "ottla produce|u|-p|1").input(&b"x\n".repeat(20))).await;
    for (group, topic, offset) in [("done", "t", 10), ("new", "t", 9), ("new", "u", 0)] {
        commit(&admin, group, topic, offset).await;
    }

    let columns = async |words: &str, count: usize| {
        let shown = run_ok(call_at(&broker, words)).await;
        let cells = |line: &str| Vec::from_iter(line.split_whitespace().take(count)).join(" ");
        Vec::from_iter(shown.lines().skip(1).map(cells))
    };
    assert_eq!(
        columns("ottla lag|--output|table", 4).await,
        ["new Empty 0 1..21", "g Empty 0 8", "done Empty 0 0"]
    );
    assert_eq!(
        columns("ottla lag|new|g|--by|topic", 5).await,
        ["new u Empty 0 0..20", "g t Empty 0 8", "new t Empty 0 1"]
    );
    for words in [
        "lag|new",
        "lag|--by|partition",
        "groups|describe|--all-groups",
    ] {
        let shown = run_ok(call_at(&broker, &format!("ottla {words}|--output|table"))).await;
        assert!(
            shown.contains("PARTITION") && shown.contains("BEHIND"),
            "{shown}"
        );
    }

    // A pipe gets every field without --status.
    let piped = run_ok(call_at(&broker, "ottla lag|new|--output|json")).await;
    let group = &serde_json::from_str::<Value>(&piped).expect("JSON")[0];
    assert!(
        group["unread"] == 1 && group["maxUnread"] == 21 && group["lagSeconds"].is_number(),
        "{group}"
    );
}

#[tokio::test]
async fn a_file_restores_groups_that_do_not_exist_yet() {
    let (broker, _) = start_with_lagging_group().await;
    run_ok(call_at(
        &broker,
        "kafka-share-groups|--reset-offsets|--group|queue|--topic|t|--to-earliest|--execute",
    ))
    .await;
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("offsets.csv");
    let restore = |words: &str, text: &str| {
        std::fs::write(&path, text).expect("written");
        call_at(&broker, &format!("{words}|--execute|--yes|--from-file"))
            .argument(path.to_str().expect("UTF-8"))
    };
    let all = "kafka-consumer-groups|--reset-offsets|--all-groups";

    let rows = "billing,t,0,4\nshipping,t,0,7\nqueue,t,0,1\n";
    run_ok(restore("ottla groups|reset|--include|ship.*", rows)).await;
    assert_eq!(status(&broker, "shipping").await["unread"], 3);
    assert_fails(call_at(&broker, "ottla lag|billing"), "does not exist").await;

    let said = restore(all, rows).transcript().await;
    assert!(said.contains("such as 'queue', and not used"), "{said}");
    for (group, unread) in [("billing", 6), ("g", 8), ("queue", 10)] {
        assert_eq!(status(&broker, group).await["unread"], unread, "{said}");
    }
    assert_fails(restore(all, ""), "it is empty").await;
}

#[tokio::test]
async fn a_group_with_an_empty_id_is_checked_like_the_others() {
    let (broker, admin) = start_with_lagging_group().await;
    commit(&admin, "", "t", 1).await;
    let cases = [
        ("--max|9", 0, ""),
        ("--max|8", 1, "group '' has a lag of 9"),
    ];
    assert_checks(&broker, &cases).await;
}

#[tokio::test]
async fn a_negative_offset_is_shown_as_no_offset() {
    let (broker, admin) = start_with_lagging_group().await;
    for offset in [-2, -1] {
        commit(&admin, "reset", "t", offset).await;
        let describe = call_at(&broker, "kafka-consumer-groups|--describe|--group|reset");
        let shown = run_ok(describe).await;
        let row: Vec<&str> = shown.split_whitespace().skip(9).collect();
        assert_eq!(row, ["reset", "t", "0", "-", "10", "-", "-", "-", "-"]);

        let keep = call_at(&broker, "ottla groups|reset|reset|--to-current|--execute");
        assert_fails(keep, "Expected a valid current offset").await;
    }
    assert_checks(
        &broker,
        &[("--max|8", 0, ""), ("reset|--max|8", 3, "a lag of 0 to 10")],
    )
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_named_group_is_found_without_a_listing() {
    let (proxy, broker) = Proxy::with_broker(&[]).await;
    broker.connect().create_topic("t", 1);
    commit(&admin(&broker).await, "g", "t", 0).await;

    proxy.turn(ProxyMode::Record);
    for line in [
        "kafka-share-groups --reset-offsets --group s --topic t --to-earliest --execute",
        "ottla lag g --max 0",
        "ottla lag g s --status -t t",
        "ottla groups reset g --to-latest --execute",
        "ottla groups delete g",
        "kafka-share-groups --delete --group s",
    ] {
        run_ok(call(&format!(
            "{line} --bootstrap-server {}",
            proxy.address
        )))
        .await;
        let requests = proxy.take_requests();
        let lists = |request: &&RecordedRequest| request.api_key == ApiKey::ListGroups.code();
        assert_eq!(requests.iter().filter(lists).count(), 0, "{line}");
    }
}

#[tokio::test]
async fn groups_are_selected_by_pattern_but_a_name_is_literal() {
    let (broker, admin) = start_with_lagging_group().await;
    for group in ["a.*", "a1", "ba1"] {
        commit(&admin, group, "t", 10).await;
    }
    let names = async |words: &str| {
        let text = run_ok(call_at(&broker, &format!("ottla {words}|--output|json"))).await;
        let rows: Vec<Value> = serde_json::from_str(&text).expect("JSON");
        let names: Vec<_> = rows
            .iter()
            .filter_map(|row| row["group"].as_str())
            .collect();
        names.join(" ")
    };

    for command in [
        "groups",
        "lag",
        "lag|--max|0",
        "groups|describe|--state",
        "groups|reset|--to-earliest",
        "groups|delete|--dry-run",
    ] {
        assert_eq!(names(&format!("{command}|--include|a.*")).await, "a.* a1");
    }
    assert_eq!(names("lag|a.*").await, "a.*");
    assert_eq!(names("lag|--include|g|--include|b.*").await, "ba1 g");
    assert_eq!(names("groups|--include|x").await, "");

    for (words, code, reason) in [
        ("groups|delete|--include|a.*", 1, "add --yes"),
        (
            "groups|reset|--include|a.*|--to-offset|0|--execute",
            1,
            "add --yes",
        ),
        (
            "groups|delete|g|--include|a.*",
            2,
            "cannot be used with a group",
        ),
        ("groups|delete|--include|x|--yes", 1, "no group matches"),
        ("lag|--include|x|--max|0", 3, "no group matches"),
        (
            "lag|--include|(|--wait|5m",
            2,
            "not a valid regular expression",
        ),
        ("lag|b.*", 1, "--include REGEX"),
    ] {
        let (exit, errors) = exit_code_and_stderr(&broker, &format!("ottla {words}")).await;
        assert!(
            exit == code && errors.contains(reason),
            "{words}: {exit} {errors}"
        );
    }
    assert_eq!(names("groups|delete|--include|a.*|--yes").await, "a.* a1");
    assert_eq!(names("groups").await, "ba1 g");
}

#[tokio::test]
async fn deleting_a_missing_group_asks_nothing() {
    let broker = Broker::start();
    let delete = call_at(&broker, "kafka-consumer-groups|--delete|--group|none");
    let shown = on_terminal(delete.command, 80, "n\n").await;
    assert!(
        shown.contains("does not exist") && !shown.contains("[y/N]"),
        "{shown}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn no_request_is_sent_that_the_broker_would_deny() {
    let (proxy, broker) = Proxy::with_broker(&[
        "--override",
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "--override",
        "allow.everyone.if.no.acl.found=true",
    ])
    .await;
    broker.connect().create_topic("t", 1);
    produce(&broker, "t", "x\n").await;
    commit(&admin(&broker).await, "g", "t", 0).await;

    let allow = async |user: &str, topic: &str| {
        let words = format!("ottla acls|allow|{user}|describe|topic|{topic}");
        run_ok(call_at(&broker, &words)).await;
    };
    let requests = async || {
        proxy.turn(ProxyMode::Record);
        proxy.take_requests();
        run_ok(call(&format!("ottla lag g --max 1 -b {}", proxy.address))).await;

        let requests = proxy.take_requests();
        let names_offsets_topic = |request: &RecordedRequest| {
            String::from_utf8_lossy(&request.body).contains("__consumer_offsets")
        };
        let fetches = requests
            .iter()
            .any(|request| request.api_key == ApiKey::Fetch.code());
        (fetches, requests.iter().any(names_offsets_topic))
    };
    assert_eq!(requests().await, (true, true));

    allow("ANONYMOUS", "t").await;
    allow("other", "__consumer_offsets").await;
    assert_eq!(requests().await, (false, false));
    allow("ANONYMOUS", "__consumer_offsets").await;
    assert_eq!(requests().await, (false, true));
}

#[tokio::test]
async fn a_group_that_an_old_broker_calls_dead_does_not_exist() {
    let bound = FakeBrokerBuilder::new().await;
    let port = bound.port();
    let broker = bound
        .on::<MetadataRequest>(move |request, _| {
            metadata_for(&request, metadata(&[(1, port)], &[], 0))
        })
        .on::<FindCoordinatorRequest>(move |_, _| {
            Action::Answer(FindCoordinatorResponse {
                node_id: 1,
                host: "127.0.0.1".to_owned(),
                port,
                ..Default::default()
            })
        })
        .versions(ApiKey::FindCoordinator, 0, 3)
        .on::<DescribeGroupsRequest>(|_, _| {
            let dead = DescribedGroup {
                group_id: "typo".to_owned(),
                group_state: "Dead".to_owned(),
                ..Default::default()
            };
            Action::Answer(DescribeGroupsResponse {
                groups: vec![dead],
                ..Default::default()
            })
        })
        .versions(ApiKey::DescribeGroups, 0, 5)
        .on::<ListGroupsRequest>(|_, _| Action::Answer(Default::default()))
        .start();

    for words in [
        "groups reset typo --to-earliest --execute",
        "groups delete typo --dry-run",
        "groups describe typo",
        "lag typo --status",
    ] {
        let line = format!("ottla {words} -b {}", broker.address);
        assert_fails(call(&line), "group 'typo' does not exist").await;
    }
    // Such a broker logs a denial for each group that a listing hides.
    assert!(broker.requests::<ListGroupsRequest>().is_empty());
}
