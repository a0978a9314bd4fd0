//! Tests `kafka-consumer-groups` against a broker.

use bytes::Bytes;
use ottla_wire::protocol::messages::join_group_request::JoinGroupRequestProtocol;
use ottla_wire::protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use ottla_wire::protocol::messages::{JoinGroupRequest, SyncGroupRequest};
use test_support::broker::Broker;
use test_support::call::call;

use super::{assert_fails, call_at, produce, run_ok, session};

const HEADER: &str = "GROUP           TOPIC           PARTITION  CURRENT-OFFSET  LOG-END-OFFSET  LAG             CONSUMER-ID     HOST            CLIENT-ID\n";

#[tokio::test]
async fn offsets_are_set_shown_and_deleted() {
    let broker = Broker::start();
    assert_eq!(
        session(
            &broker,
            &[
                "kafka-topics --create --topic t --partitions 2",
                "kafka-consumer-groups --reset-offsets --group readers --topic t --to-earliest \
                 --execute",
                "kafka-consumer-groups --list --state",
                "kafka-consumer-groups --describe --group readers",
                "kafka-consumer-groups --describe --group readers --group none --output table",
                "kafka-consumer-groups --describe --group readers --members --quiet",
                "kafka-consumer-groups --describe --all-groups --state --verbose --quiet",
                "kafka-consumer-groups --reset-offsets --group readers --all-topics --to-current \
                 --export --dry-run",
                "kafka-consumer-groups --delete-offsets --group readers --topic t:0",
                "kafka-consumer-groups --delete --group reader",
                "kafka-consumer-groups --delete --group readers",
                "kafka-consumer-groups --list",
            ]
        )
        .await,
        format!(
            "$ kafka-topics --create --topic t --partitions 2\n\
             Created topic t.\n\
             $ kafka-consumer-groups --reset-offsets --group readers --topic t --to-earliest --execute\n\
             \n\
             GROUP           TOPIC           PARTITION  NEW-OFFSET\n\
             readers         t               0          0\n\
             readers         t               1          0\n\
             $ kafka-consumer-groups --list --state\n\
             GROUP                     STATE               \n\
             readers                   Empty               \n\
             $ kafka-consumer-groups --describe --group readers\n\
             \n{HEADER}\
             readers         t               0          0               0               0               -               -               -\n\
             readers         t               1          0               0               0               -               -               -\n\
             ! kafka-consumer-groups: Consumer group 'readers' has no active members.\n\
             $ kafka-consumer-groups --describe --group readers --group none --output table\n\
             readers: Empty, lag 0\n\
             TOPIC  PARTITION  CURRENT-OFFSET  LOG-END-OFFSET  LAG  BEHIND\n\
             t              0               0               0    0      0s\n\
             t              1               0               0    0      0s\n\
             TOTAL                                               0\n\
             ! kafka-consumer-groups: group 'none' does not exist\n\
             exit code 1\n\
             $ kafka-consumer-groups --describe --group readers --members --quiet\n\
             \n\
             GROUP           CONSUMER-ID     HOST            CLIENT-ID       #PARTITIONS     \n\
             $ kafka-consumer-groups --describe --all-groups --state --verbose --quiet\n\
             \n\
             GROUP           COORDINATOR (ID)          ASSIGNMENT-STRATEGY  STATE                GROUP-EPOCH     TARGET-ASSIGNMENT-EPOCH   #MEMBERS\n\
             readers         {}  (1) -                    Empty                -               -                         0\n\
             $ kafka-consumer-groups --reset-offsets --group readers --all-topics --to-current --export --dry-run\n\
             t,0,0\n\
             t,1,0\n\
             \n\
             $ kafka-consumer-groups --delete-offsets --group readers --topic t:0\n\
             Request succeeded for deleting offsets from group readers.\n\
             \n\
             TOPIC           PARTITION  STATUS         \n\
             t               0          Successful     \n\
             $ kafka-consumer-groups --delete --group reader\n\
             ! kafka-consumer-groups: group 'reader' does not exist; did you mean 'readers'?\n\
             exit code 1\n\
             $ kafka-consumer-groups --delete --group readers\n\
             Deletion of requested consumer groups ('readers') was successful.\n\
             $ kafka-consumer-groups --list\n",
            "BROKER"
        )
        .replace(
            "BROKER  (1) -",
            &format!("{:<25} -", format!("{}  (1)", broker.address)).replace(&broker.address.to_string(), "BROKER")
        )
    );
}

#[tokio::test]
async fn runtime_errors_fail_the_command() {
    let broker = Broker::start();
    assert_eq!(
        session(
            &broker,
            &[
                "kafka-topics --create --topic orders",
                "kafka-consumer-groups --reset-offsets --group g --topic oders --to-latest \
                 --execute",
                "kafka-consumer-groups --reset-offsets --group g --topic orders:7 --to-latest \
                 --execute",
                "kafka-consumer-groups --reset-offsets --group g --topic orders --to-datetime \
                 soon --execute",
                "kafka-consumer-groups --reset-offsets --group g --topic orders --by-duration P1M \
                 --execute",
                "kafka-consumer-groups --reset-offsets --group g --topic orders --shift-by 1 \
                 --execute",
                "kafka-consumer-groups --reset-offsets --group g --from-file none.csv --execute",
                "kafka-consumer-groups --list",
            ]
        )
        .await,
        "$ kafka-topics --create --topic orders\n\
         Created topic orders.\n\
         $ kafka-consumer-groups --reset-offsets --group g --topic oders --to-latest --execute\n\
         ! kafka-consumer-groups: topic 'oders' does not exist; did you mean 'orders'?\n\
         exit code 1\n\
         $ kafka-consumer-groups --reset-offsets --group g --topic orders:7 --to-latest --execute\n\
         ! kafka-consumer-groups: topic 'orders' has no partition 7; it has only partition 0\n\
         exit code 1\n\
         $ kafka-consumer-groups --reset-offsets --group g --topic orders --to-datetime soon \
         --execute\n\
         ! kafka-consumer-groups: 'soon' is not a time; try -2h, 09:00, yesterday, 2026-01-31, \
         2026-01-31T08:30:00, the same with Z or +02:00, or now\n\
         exit code 1\n\
         $ kafka-consumer-groups --reset-offsets --group g --topic orders --by-duration P1M \
         --execute\n\
         ! kafka-consumer-groups: 'P1M' is not a duration; try 90s, 2h30m, 1d or P1DT2H3M4S\n\
         exit code 1\n\
         $ kafka-consumer-groups --reset-offsets --group g --topic orders --shift-by 1 --execute\n\
         ! kafka-consumer-groups: Cannot shift offset for partition orders-0 since there is no \
         current committed offset; set one with --to-earliest, --to-latest or --to-offset\n\
         exit code 1\n\
         $ kafka-consumer-groups --reset-offsets --group g --from-file none.csv --execute\n\
         ! kafka-consumer-groups: cannot read none.csv: No such file or directory (os error 2)\n\
         exit code 1\n\
         $ kafka-consumer-groups --list\n"
    );
}

#[tokio::test]
async fn a_plan_is_exported_and_read_back() {
    let broker = Broker::start();
    let dir = tempfile::tempdir().expect("a directory");
    let plan = dir.path().join("plan.csv");
    session(&broker, &["kafka-topics --create --topic t --partitions 2"]).await;
    let reset = format!(
        "kafka-consumer-groups --bootstrap-server {} --reset-offsets --group g",
        broker.address
    );
    let exported = call(&format!("{reset} --topic t --to-latest --dry-run --export"))
        .transcript()
        .await;
    std::fs::write(&plan, exported.split_once('\n').expect("a line").1).expect("written");

    let imported = call(&format!("{reset} --execute --output json --from-file"))
        .argument(plan.to_str().expect("UTF-8"))
        .transcript()
        .await;
    assert!(
        imported.ends_with(
            "[{\"group\":\"g\",\"topic\":\"t\",\"partition\":0,\"newOffset\":0},\
             {\"group\":\"g\",\"topic\":\"t\",\"partition\":1,\"newOffset\":0}]\n"
        ),
        "{imported}"
    );
}

#[tokio::test]
async fn a_watch_goes_on_until_it_is_ended() {
    use tokio::io::{AsyncBufReadExt, BufReader};

    let broker = Broker::start();
    session(
        &broker,
        &[
            "kafka-topics --create --topic t",
            "kafka-consumer-groups --reset-offsets --group g --topic t --to-earliest --execute",
        ],
    )
    .await;
    let line = format!(
        "kafka-consumer-groups --bootstrap-server {} --describe --group g --watch 0.1 --output \
         json",
        broker.address
    );
    let mut child = call(&line)
        .command
        .stdout(std::process::Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .expect("starts");
    let mut ticks = BufReader::new(child.stdout.take().expect("piped")).lines();
    for tick in 0..3 {
        let text = ticks.next_line().await.expect("readable").expect("goes on");
        let value: serde_json::Value = serde_json::from_str(&text).expect("JSON");
        assert_eq!(value["groups"][0]["totalLag"], 0, "{text}");
        assert_eq!(
            value["groups"][0]["consumedPerSecond"].is_null(),
            tick == 0,
            "{text}"
        );
    }
    let pid =
        rustix::process::Pid::from_raw(child.id().expect("runs") as i32).expect("a process id");
    rustix::process::kill_process(pid, rustix::process::Signal::INT).expect("signalled");
    assert_eq!(child.wait().await.expect("ended").code(), Some(130));
}

#[tokio::test]
async fn a_group_that_committed_nothing_has_no_lag_of_0() {
    let broker = Broker::start();
    session(&broker, &["kafka-topics --create --topic t"]).await;
    let server = format!("--bootstrap-server {}", broker.address);
    call(&format!("kafka-console-producer {server} --topic t"))
        .input(b"one\ntwo\n")
        .transcript()
        .await;

    let consumer = format!(
        "kafka-console-consumer {server} --topic t --group g --command-property \
         enable.auto.commit=false"
    );
    let _consumer = call(&consumer)
        .command
        .stdout(std::process::Stdio::null())
        .kill_on_drop(true)
        .spawn()
        .expect("starts");

    let describe = format!("kafka-consumer-groups {server} --describe --group g --output");
    loop {
        let output = call(&format!("{describe} json")).output().await;
        let Ok(groups) = serde_json::from_slice::<serde_json::Value>(&output.stdout) else {
            continue;
        };
        assert!(groups[0]["totalLag"].is_null(), "{groups}");
        if groups[0]["partitions"][0]["logEndOffset"] == 2 {
            break;
        }
    }

    let table = call(&format!("{describe} table")).transcript().await;
    assert!(
        table.contains("\ng: Stable, lag unknown until it commits\n"),
        "{table}"
    );
}

#[tokio::test]
async fn a_saved_offsets_file_is_parsed_correctly_or_rejected() {
    let broker = Broker::start();
    session(&broker, &["kafka-topics --create --topic t --partitions 2"]).await;
    let file = tempfile::NamedTempFile::new().expect("a file");
    let path = file.path().to_str().expect("UTF-8");
    let reset = format!(
        "kafka-consumer-groups --bootstrap-server {} --reset-offsets --group g --dry-run --export",
        broker.address
    );

    let utf16: Vec<u8> = "\u{feff}t,0,0\r\nt,1,0\r\n"
        .encode_utf16()
        .flat_map(u16::to_le_bytes)
        .collect();
    let files: [(&[u8], &str); 7] = [
        (
            b"PK\x03\x04\0",
            "! kafka-consumer-groups: FILE is not a text file; export it from the spreadsheet as \
             CSV\nexit code 1\n",
        ),
        (
            "\u{feff}sep=;\r\nt;0;0\r\nt;1;0\r\n".as_bytes(),
            "t,0,0\nt,1,0\n\n",
        ),
        (
            "\u{feff}t;0;0\r\nt;1;0\r\n".as_bytes(),
            "! kafka-consumer-groups: FILE, line 1: not [GROUP,]TOPIC,PARTITION,OFFSET: t;0;0; its \
             columns are separated by semicolons; use commas, or make sep=; the first line\nexit \
             code 1\n",
        ),
        (&utf16, "t,0,0\nt,1,0\n\n"),
        (
            b"t,1\n",
            "! kafka-consumer-groups: FILE, line 1: not [GROUP,]TOPIC,PARTITION,OFFSET: t,1; the \
             offset is missing\nexit code 1\n",
        ),
        (
            b"t,2,0\n",
            "! kafka-consumer-groups: topic 't' has no partition 2; it has 0 to 1\nexit code 1\n",
        ),
        (
            b"other,t,1,0\n",
            "! kafka-consumer-groups: the file has no offsets for group 'g'; it has some for \
             'other'\nexit code 1\n",
        ),
    ];

    for (saved, result) in files {
        std::fs::write(path, saved).expect("written");
        let transcript = call(&reset)
            .argument("--from-file")
            .argument(path)
            .transcript()
            .await
            .replace(path, "FILE");
        assert_eq!(transcript.split_once('\n').expect("a line").1, result);
    }

    std::fs::write(path, &utf16[2..]).expect("written");
    let unmarked = |flags: &str| call(&format!("{reset} {flags}")).argument(path);
    assert_fails(unmarked("--from-file"), "name its encoding with --encoding").await;
    assert_eq!(
        run_ok(unmarked("--encoding utf-16le --from-file")).await,
        "t,0,0\nt,1,0\n\n"
    );

    std::fs::write(path, "t,1\n").expect("written");
    let as_kafka = call(&reset)
        .argument("--from-file")
        .argument(path)
        .variable("KAFKA_CLI_COMPAT", "4.3")
        .transcript()
        .await;
    assert!(as_kafka.ends_with("\nt,1,0\n\n"), "{as_kafka}");
}

#[tokio::test]
async fn a_group_with_an_unreadable_assignment_is_still_described() {
    let broker = Broker::start();
    session(
        &broker,
        &[
            "kafka-topics --create --topic t",
            "kafka-consumer-groups --reset-offsets --group g --topic t --to-earliest --execute",
        ],
    )
    .await;

    let mut member = broker.connect();
    let metadata = Bytes::from_static(b"\0\0\0\0\0\x01\0\x01t\xff\xff\xff\xff");
    let join = JoinGroupRequest {
        group_id: "g".to_owned(),
        session_timeout_ms: 30_000,
        rebalance_timeout_ms: 30_000,
        protocol_type: "consumer".to_owned(),
        protocols: vec![JoinGroupRequestProtocol {
            name: "range".to_owned(),
            metadata,
            ..Default::default()
        }],
        ..Default::default()
    };

    let joined = member.call(&join, 3);

    // An assignment that is truncated inside its topic count.
    let assignment = Bytes::from_static(b"\0\0\0\0\xff\xff");
    let sync = SyncGroupRequest {
        group_id: "g".to_owned(),
        generation_id: joined.generation_id,
        member_id: joined.member_id.clone(),
        assignments: vec![SyncGroupRequestAssignment {
            member_id: joined.member_id,
            assignment,
            ..Default::default()
        }],
        ..Default::default()
    };
    assert_eq!(member.call(&sync, 2).error_code, 0);

    let describe = "kafka-consumer-groups --describe --group g --output json";
    let described = session(&broker, &[describe, &format!("{describe} --state")]).await;
    assert!(
        described.contains("\"totalLag\":0,")
            && described.contains("\"partitions\":[{\"topic\":\"t\",\"partition\":0,"),
        "{described}"
    );
    assert!(described.contains("\"memberCount\":1"), "{described}");
}

#[tokio::test]
async fn a_share_group_is_not_deleted() {
    let broker = Broker::start();
    broker.connect().create_topic("t", 1);
    produce(&broker, "t", "a\n").await;
    run_ok(call_at(&broker, "kafka-verifiable-share-consumer|--topic|t|--group-id|s|--max-messages|1|--offset-reset-strategy|earliest"))
        .await;
    assert_fails(
        call_at(&broker, "kafka-consumer-groups|--delete|--group|s"),
        "group 's' is a share group",
    )
    .await;
    assert_eq!(
        run_ok(call_at(&broker, "kafka-share-groups|--list")).await,
        "s\n"
    );
}
