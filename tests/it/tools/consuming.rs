//! Tests the console consumer's `--verbose` and `--latest` flags, and its notices.

use ottla_client_core::producer::{Producer, ProducerRecord};
use ottla_client_core::{ClientConfig, ClientKind};
use test_support::broker::Broker;

use super::terminal::on_terminal;
use super::{assert_fails, call_at, produce, run_ok};

/// Returns the notices of `ottla consume t`, without their advice.
async fn notices(broker: &Broker, flags: &str) -> String {
    let output = call_at(broker, format!("ottla consume t {flags}").trim_end())
        .output()
        .await;
    assert!(output.status.success(), "{output:?}");
    String::from_utf8_lossy(&output.stderr)
        .lines()
        .filter_map(|line| line.strip_prefix("ottla consume: ")?.split(';').next())
        .collect()
}

#[tokio::test]
async fn verbose_prints_metadata_above_each_value() {
    let broker = Broker::start();
    run_ok(
        call_at(
            &broker,
            "ottla produce t --create -k a\nb -H h=1 --timestamp 5 --allow-cleanup",
        )
        .input(b"[1]"),
    )
    .await;
    let verbose = || call_at(&broker, "ottla consume t -v -q --color never").variable("TZ", "UTC0");
    let metadata =
        "t  partition 0  offset 0  1970-01-01T00:00:00.005+00:00\nkey: a\\nb\nheader: h=1\n";
    assert_eq!(run_ok(verbose()).await, format!("{metadata}[1]\n\n"));
    assert_eq!(
        on_terminal(verbose().command, 80, "").await,
        format!("{metadata}[\n  1\n]\n\n")
    );
}

#[tokio::test]
async fn latest_prints_the_current_value_of_each_key_within_its_memory_limit() {
    let broker = Broker::start();
    broker
        .connect()
        .create_topic_with("t", 2, &[("retention.ms", "-1")]);

    let send = |lines: &str| {
        run_ok(
            call_at(
                &broker,
                "ottla produce t -f %p,%T,%k,%s --reader-property null.marker=-",
            )
            .input(lines.as_bytes()),
        )
    };
    send("0,9,a,old\n0,1,b,old\n0,1,c,old\n0,1,a,new\n0,1,b,-\n0,1,-,x\n1,1,moved,old\n0,2,moved,-\n").await;
    assert_eq!(
        run_ok(call_at(
            &broker,
            "kafka-console-consumer --topic t --latest"
        ))
        .await,
        "c\told\na\tnew\nmoved\told\n"
    );
    assert_eq!(
        run_ok(call_at(
            &broker,
            "ottla consume t --latest --filter-value old"
        ))
        .await,
        "c\told\nmoved\told\n"
    );

    assert!(
        notices(&broker, "--latest")
            .await
            .ends_with("skipped 1 record without a key")
    );
    assert_fails(
        call_at(
            &broker,
            "kafka-console-consumer --topic t --latest --group g",
        ),
        "cannot use a group",
    )
    .await;

    send(&"0,1,a,again\n".repeat(5000)).await;
    assert_eq!(
        run_ok(call_at(
            &broker,
            "ottla consume t --latest --latest-memory 1"
        ))
        .await,
        "c\told\na\tagain\nmoved\told\n"
    );

    send(
        &(0..5000)
            .map(|key| format!("0,1,{key},v\n"))
            .collect::<String>(),
    )
    .await;
    assert_fails(
        call_at(&broker, "ottla consume t --latest --latest-memory 1"),
        "more than 1 MB",
    )
    .await;

    // Put the newest value in each partition in turn, the second time after a later record.
    for (records, value) in [
        ("0,10,k,one\n", "one"),
        ("1,1700000000000,later,x\n1,11,k,two\n", "two"),
    ] {
        send(records).await;
        assert_eq!(
            run_ok(call_at(
                &broker,
                "ottla consume t --latest -k k --to 2020-01-01"
            ))
            .await,
            format!("k\t{value}\n")
        );
    }
}

#[tokio::test]
async fn only_committed_records_are_read_and_an_open_transaction_is_reported() {
    let broker = Broker::start();
    broker.connect().create_topic("t", 1);
    let config = ClientConfig::builder(ClientKind::Producer)
        .flag("bootstrap.servers", broker.address.to_string());
    let producer = Producer::connect(&config.flag("transactional.id", "x").build().expect("valid"))
        .await
        .expect("connects");
    producer.init_transactions().await.expect("ready");

    for value in ["committed", "aborted", "open"] {
        producer.begin_transaction().expect("begins");
        for _ in 0..5 {
            let record = ProducerRecord {
                topic: "t",
                key: Some(b"k"),
                value: Some(value.as_bytes()),
                ..Default::default()
            };
            producer
                .send(record)
                .await
                .expect("sent")
                .wait()
                .await
                .expect("stored");
        }

        match value {
            "committed" => producer.commit_transaction().await.expect("commits"),
            "aborted" => producer.abort_transaction().await.expect("aborts"),
            _ => {}
        }
    }

    let held_back = "an open transaction holds back the last records of t-0";
    for (flags, count, notice) in [
        ("", 5, held_back),
        ("-g printed", 5, held_back),
        ("-g printed", 0, held_back),
        ("--tail 10", 5, held_back),
        ("-n 5", 5, ""),
        ("-o ..3", 3, ""),
        ("--isolation-level read_uncommitted", 15, ""),
        ("-X isolation.level=read_uncommitted", 15, ""),
    ] {
        let line = format!("ottla consume t {flags}");
        let printed = run_ok(call_at(&broker, line.trim_end())).await;
        assert_eq!(printed.lines().count(), count, "{flags}");
        assert_eq!(notices(&broker, flags).await, notice, "{flags}");
    }

    let kafkas = "kafka-console-consumer --topic t --from-beginning --exit-at-end";
    assert_eq!(run_ok(call_at(&broker, kafkas)).await.lines().count(), 15);

    assert_eq!(
        run_ok(call_at(&broker, "ottla consume t --latest")).await,
        "k\tcommitted\n"
    );
}

#[tokio::test]
async fn a_group_is_told_of_records_that_were_deleted_unread() {
    let broker = Broker::start();
    produce(&broker, "t", &"x\n".repeat(10)).await;
    for group in ["slow", "late"] {
        assert_eq!(notices(&broker, &format!("-g {group} -n 1")).await, "");
    }
    run_ok(call_at(
        &broker,
        "kafka-delete-records --topic t --before-offset 8 --yes",
    ))
    .await;
    assert_eq!(
        notices(&broker, "-g slow").await,
        "up to 7 records were deleted before this group read them (t-0)"
    );
    assert_eq!(
        run_ok(call_at(&broker, "ottla consume t -g late -o end")).await,
        "x\nx\n"
    );
    for flags in ["-g slow", "-g new", "-o 50"] {
        assert_eq!(notices(&broker, flags).await, "", "{flags}");
    }
}

#[tokio::test]
async fn a_commit_at_the_limit_has_a_leader_epoch_except_in_kafkas_mode() {
    let broker = Broker::start();
    produce(&broker, "t", &"x\n".repeat(10)).await;

    for (group, compat, expected) in [("ours", "", "0"), ("kafkas", "1", "-")] {
        let line = format!(
            "kafka-console-consumer --topic t --from-beginning --max-messages 4 --group {group}"
        );
        run_ok(call_at(&broker, &line).variable("KAFKA_CLI_COMPAT", compat)).await;

        let line = format!("kafka-consumer-groups --describe --verbose --group {group}");
        let table = run_ok(call_at(&broker, &line).variable("KAFKA_CLI_COMPAT", "1")).await;
        let row = table.lines().find(|row| row.starts_with(group));
        let columns = Vec::from_iter(row.expect("a row").split_whitespace());
        assert_eq!(columns[3..5], [expected, "4"], "{table}");
    }
}

#[tokio::test]
async fn a_pipe_is_told_of_deleted_records_and_of_nothing_else() {
    let broker = Broker::start();
    let stderr = async |flags: &str, compat: &str| {
        let line = format!("kafka-console-consumer --topic t --exit-at-end {flags}");
        let mut call = call_at(&broker, &line).variable("KAFKA_CLI_COMPAT", compat);
        let output = call.output().await;
        assert!(output.status.success(), "{output:?}");
        String::from_utf8_lossy(&output.stderr).into_owned()
    };

    produce(&broker, "t", &"x\n".repeat(10)).await;
    for group in ["slow", "compat"] {
        assert_eq!(notices(&broker, &format!("-g {group} -n 1")).await, "");
    }
    run_ok(call_at(
        &broker,
        "kafka-delete-records --topic t --before-offset 8 --yes",
    ))
    .await;

    let said = stderr("--group slow", "").await;
    let notice = "up to 7 records were deleted before this group read them (t-0); continuing from";
    assert!(said.contains(notice), "{said}");

    for (flags, compat) in [
        ("--group slow", ""),
        ("--group new --from-beginning", ""),
        ("--from-beginning", ""),
        ("--partition 0 --offset 50", ""),
        ("--group compat", "1"),
    ] {
        let said = stderr(flags, compat).await;
        assert!(said.starts_with("Processed a total of"), "{flags}: {said}");
    }
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn empty_output_on_a_terminal_is_explained() {
    let broker = Broker::start();
    broker.connect().create_topic("t", 1);
    let screen = |flags: &str| {
        super::screen::Screen::start(call_at(
            &broker,
            &format!("kafka-console-consumer --topic t{flags}"),
        ))
    };
    screen(" --from-beginning --exit-at-end")
        .shows(&["there are no records in t-0"])
        .await;
    produce(&broker, "t", "x\n").await;
    assert_eq!(
        on_terminal(
            call_at(&broker, "ottla consume t -g g --output plain").command,
            80,
            ""
        )
        .await,
        "x\n"
    );

    screen("").shows(&["reading starts at the end"]).await;
    screen(" --group g --from-beginning")
        .shows(&["group 'g' has no records"])
        .await;
    screen(" --group h")
        .shows(&["the new group 'h' starts"])
        .await;
}
