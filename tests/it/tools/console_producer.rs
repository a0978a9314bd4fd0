//! Tests `kafka-console-producer` against a broker.

use std::process::Stdio;

use ottla_wire::protocol::batch::Batches;
use ottla_wire::protocol::compression::Compression;
use ottla_wire::protocol::records::Records;
use test_support::broker::Broker;
use test_support::call::call;
use tokio::io::AsyncWriteExt;

/// Runs the producer with `input` on stdin. Returns the transcript without the broker's address.
async fn send(broker: &Broker, arguments: &[&str], input: &[u8]) -> String {
    let address = broker.address.to_string();
    let mut call = call(&format!(
        "kafka-console-producer --bootstrap-server {address}"
    ));
    for argument in arguments {
        call = call.argument(argument);
    }
    call.input(input)
        .transcript()
        .await
        .replace(&address, "BROKER")
        .replace(" --bootstrap-server BROKER", "")
}

/// Returns a transcript without its command line.
fn printed(transcript: &str) -> &str {
    transcript.split_once('\n').expect("a line").1
}

/// The records of a partition: `offset headers key value`, null as `-`.
fn log(broker: &Broker, topic: &str, partition: i32) -> Vec<String> {
    let data = broker.connect().fetch(topic, partition, 0);
    let bytes = data
        .records
        .as_ref()
        .and_then(Records::as_bytes)
        .cloned()
        .unwrap_or_default();
    let text = |bytes: Option<&[u8]>| {
        bytes.map_or("-".to_owned(), |bytes| {
            format!("'{}'", bytes.escape_ascii())
        })
    };
    let mut records = Vec::new();

    for batch in Batches::new(&bytes) {
        let batch = batch.expect("a whole batch");
        for record in batch.records() {
            let record = record.expect("a record");
            let headers: Vec<String> = record
                .headers
                .iter()
                .map(|header| {
                    format!(
                        "{}={}",
                        text(Some(&header.key)),
                        text(header.value.as_deref())
                    )
                })
                .collect();

            let key = text(record.key.as_deref());
            let value = text(record.value.as_deref());
            records.push(format!(
                "{} [{}] {key} {value}",
                record.offset,
                headers.join(" ")
            ));
        }
    }

    records
}

#[tokio::test]
async fn each_line_is_a_record_and_nothing_is_printed() {
    let broker = Broker::start();
    broker.connect().create_topic("t", 1);
    let input = b"one\n  two words  \n\ntab\there\ndos\r\nold mac\r\xff\xfe\nno end";
    assert_eq!(printed(&send(&broker, &["--topic", "t"], input).await), "");

    let expected = [
        "'one'",
        "'  two words  '",
        "''",
        "'tab\\there'",
        "'dos'",
        "'old mac'",
        "'\\xff\\xfe'",
        "'no end'",
    ];

    let expected: Vec<String> = expected
        .iter()
        .enumerate()
        .map(|(offset, value)| format!("{offset} [] - {value}"))
        .collect();
    assert_eq!(log(&broker, "t", 0), expected);
}

#[tokio::test]
async fn a_template_parses_input_lines() {
    let broker = Broker::start();
    broker.connect().create_topic("t", 2);
    let input = b"1 k a=1,b = v = w\n0 l  = x\n";
    assert_eq!(
        printed(
            &send(
                &broker,
                &["--topic", "t", "--format", "%p %k %h = %s\\n"],
                input
            )
            .await
        ),
        ""
    );
    assert_eq!(log(&broker, "t", 0), ["0 [] 'l' 'x'"]);
    assert_eq!(log(&broker, "t", 1), ["0 ['a'='1' 'b'=-] 'k' 'v = w'"]);

    let failed = send(&broker, &["--format", "%t:%s"], b"t:y\nnone\n").await;
    assert_eq!(
        printed(&failed),
        "! kafka-console-producer: line 2 is not %t:%s: 'none'\nexit code 1\n"
    );

    let clash = send(
        &broker,
        &["--topic", "t", "--key", "k", "--format", "%k:%s"],
        b"",
    )
    .await;
    assert!(printed(&clash).starts_with(
        "! kafka-console-producer: --key cannot be used with %k, which takes it from each line\n"
    ));
}

#[tokio::test]
async fn lines_have_keys_headers_and_nulls() {
    let broker = Broker::start();
    broker.connect().create_topic("t", 1);

    let properties = [
        "--topic",
        "t",
        "--reader-property",
        "parse.key=true",
        "--reader-property",
        "parse.headers=true",
        "--reader-property",
        "key.separator=:",
        "--property=null.marker=NULL",
    ];

    let both = send(&broker, &properties, b"").await;
    assert!(printed(&both).starts_with(
        "! kafka-console-producer: Options --reader-property and --property cannot be specified \
         together.\n"
    ));

    let properties = [
        &properties[..8],
        &["--reader-property=null.marker=NULL", "--header", "all:x"],
    ]
    .concat();
    let input = b"a:1,a:NULL\tk:v\nNULL\tNULL:NULL\nb:\t:\n";
    assert_eq!(printed(&send(&broker, &properties, input).await), "");
    assert_eq!(
        log(&broker, "t", 0),
        [
            "0 ['a'='1' 'a'=- 'all'='x'] 'k' 'v'",
            "1 ['all'='x'] - -",
            "2 ['b'='' 'all'='x'] '' ''"
        ]
    );
}

#[tokio::test]
async fn what_was_read_before_a_bad_line_is_sent() {
    let broker = Broker::start();
    broker.connect().create_topic("t", 1);
    let arguments = ["--topic", "t", "--reader-property", "parse.key=true"];
    let transcript = send(&broker, &arguments, b"k\tv\nnone\nk\tw\n").await;
    assert_eq!(
        printed(&transcript),
        "! kafka-console-producer: line 2 is not KEY<TAB>VALUE: 'none'; for another separator, add \
         for example --reader-property key.separator=:\nexit code 1\n"
    );
    assert_eq!(log(&broker, "t", 0), ["0 [] 'k' 'v'"]);
}

/// Most lines of a block go straight into an open batch, and the others take the general path.
#[tokio::test]
async fn many_lines_keep_their_order_and_their_numbers_in_errors() {
    let broker = Broker::start();
    let mut lines: Vec<String> = (1..=300)
        .map(|number| format!("k{number}\tv{number}\n"))
        .collect();
    lines[99] = format!("large\t{}\n", "x".repeat(900));
    let stored: Vec<String> = (1..=300)
        .filter(|number| *number != 100)
        .enumerate()
        .map(|(offset, number)| format!("{offset} ['h'='1'] 'k{number}' 'v{number}'"))
        .collect();

    // Without compression the main thread sends the batches, and otherwise a second one.
    for codec in ["none", "gzip"] {
        broker.connect().create_topic(codec, 1);
        let flags = format!(
            "--topic {codec} --compression-codec {codec} --batch-size 2000 --header h:1 \
             --reader-property parse.key=true --command-property max.request.size=800"
        );
        let arguments: Vec<&str> = flags.split(' ').collect();

        let transcript = send(&broker, &arguments, lines.concat().as_bytes()).await;
        let report = printed(&transcript);
        assert!(report.contains("line 100 was not delivered"), "{report}");
        assert!(report.ends_with("exit code 1\n"), "{report}");
        assert_eq!(log(&broker, codec, 0), stored);
    }
}

#[tokio::test]
async fn compat_mode_replaces_invalid_utf8_in_every_line() {
    let broker = Broker::start();
    broker.connect().create_topic("t", 1);
    let address = broker.address.to_string();

    call(&format!(
        "kafka-console-producer --topic t --bootstrap-server {address}"
    ))
    .variable("KAFKA_CLI_COMPAT", "4.3")
    .input(b"\xff\nvalid\n\xff\n")
    .transcript()
    .await;
    assert_eq!(
        log(&broker, "t", 0),
        [
            r"0 [] - '\xef\xbf\xbd'",
            "1 [] - 'valid'",
            r"2 [] - '\xef\xbf\xbd'"
        ]
    );
}

#[tokio::test]
async fn every_line_of_a_rejected_batch_is_counted() {
    let broker = Broker::start();
    broker
        .connect()
        .create_topic_with("t", 1, &[("max.message.bytes", "200")]);
    let large = format!("{}\n", "x".repeat(300));
    let input = format!("first\nsecond\n{}last\n", large.repeat(3));

    let transcript = send(&broker, &["--topic", "t"], input.as_bytes()).await;
    let summary = "3 of 6 records were not delivered, beginning with line 3: ";
    assert!(transcript.contains(summary), "{transcript}");
    assert_eq!(
        log(&broker, "t", 0),
        ["0 [] - 'first'", "1 [] - 'second'", "2 [] - 'last'"]
    );
}

#[tokio::test]
async fn undelivered_records_are_reported_and_fail_the_command() {
    let broker = Broker::start();
    broker
        .connect()
        .create_topic_with("t", 1, &[("max.message.bytes", "200")]);
    let mut input = b"short\n".to_vec();
    input.extend([b'x'; 400]);
    input.extend(b"\nshort too\n");

    let lost = "line 2 was not delivered: The request included a message larger than the max \
                message size the server will accept; raise the topic's max.message.bytes";
    let arguments = ["--topic", "t", "--batch-size", "1"];
    let transcript = send(&broker, &arguments, &input).await;
    assert_eq!(
        printed(&transcript),
        format!("! kafka-console-producer: {lost}\nexit code 1\n")
    );
    assert_eq!(
        log(&broker, "t", 0),
        ["0 [] - 'short'", "1 [] - 'short too'"]
    );

    let address = broker.address.to_string();
    let compat = call(&format!(
        "kafka-console-producer --topic t --batch-size 1 --bootstrap-server {address}"
    ));
    let transcript = compat
        .variable("KAFKA_CLI_COMPAT", "4.3")
        .input(&input)
        .transcript()
        .await;
    assert_eq!(
        printed(&transcript),
        format!("! {lost}\n"),
        "with Kafka's exit code"
    );

    let one_by_one = send(&broker, &["--topic", "t", "--sync"], &input).await;
    assert!(
        printed(&one_by_one).starts_with("! kafka-console-producer: line 2 was not delivered: "),
        "{one_by_one}"
    );
    assert_eq!(log(&broker, "t", 0).len(), 5, "the third line was not sent");
}

#[tokio::test]
async fn json_records_arrive_as_they_are_written() {
    let broker = Broker::start();
    broker.connect().create_topic("t", 2);
    broker.connect().create_topic("u", 1);
    let input = concat!(
        r#"{"topic":"t","partition":1,"offset":5,"timestamp":1700000000000,"timestampType":"CreateTime","leaderEpoch":0,"#,
        r#""headers":[{"key":"a","value":"x"},{"key":{"base64":"/w=="},"value":null}],"key":"text","value":null}"#,
        "\n\n",
        r#"{"topic":"u","value":{"base64":"gIE="}}"#,
        "\n"
    );

    let old = ["--input", "json", "--allow-cleanup"];
    assert_eq!(printed(&send(&broker, &old, input.as_bytes()).await), "");
    assert_eq!(log(&broker, "t", 1), ["0 ['a'='x' '\\xff'=-] 'text' -"]);
    assert_eq!(log(&broker, "u", 0), ["0 [] - '\\x80\\x81'"]);

    let fixed = [
        "--input=json",
        "--topic=u",
        "--key=k",
        "--partition=0",
        "--timestamp=5",
        "--allow-cleanup",
    ];
    assert_eq!(printed(&send(&broker, &fixed, input.as_bytes()).await), "");
    assert_eq!(
        log(&broker, "u", 0)[1..],
        ["1 ['a'='x' '\\xff'=-] 'k' -", "2 [] 'k' '\\x80\\x81'"]
    );

    let wrong = send(
        &broker,
        &["--input=json"],
        b"{\"topic\":\"u\",\"value\":\"good\"}\n{\"topic\":\"u\",\"vale\":\"x\"}\n",
    )
    .await;
    assert_eq!(
        printed(&wrong),
        "! kafka-console-producer: line 2: unknown field 'vale'; did you mean 'value'?\nexit code \
         1\n"
    );
    assert_eq!(log(&broker, "u", 0).len(), 3, "nothing was sent");
}

#[tokio::test]
async fn json_files_are_read_leniently() {
    let broker = Broker::start();
    broker.connect().create_topic("t", 1);

    let utf16: Vec<u8> = "\u{feff}{\"value\":\"é\"}\r\n"
        .encode_utf16()
        .flat_map(u16::to_le_bytes)
        .collect();
    for input in [
        "\u{feff}{\"value\":\"a\"}\r\n\r\n{\"value\":{\"id\": 1}}\r\n".as_bytes(),
        b"[{\"value\":\"b\"},\n {\"value\":\"c\"}]\n",
        b"{\n  \"headers\": [\n    {\"key\": \"h\", \"value\": \"x\"}\n  ],\n  \"value\": \"d\"\n}\n{\"value\":\"e\"}\n",
        &utf16,
    ] {
        assert_eq!(printed(&send(&broker, &["--input=json", "--topic=t"], input).await), "");
    }

    let expected = [
        "0 [] - 'a'",
        "1 [] - '{\"id\":1}'",
        "2 [] - 'b'",
        "3 [] - 'c'",
        "4 ['h'='x'] - 'd'",
        "5 [] - 'e'",
        "6 [] - '\\xc3\\xa9'",
    ];

    let written: Vec<String> = log(&broker, "t", 0)
        .into_iter()
        .map(|record| record.replace("\\\"", "\""))
        .collect();
    assert_eq!(written, expected);

    let latin = send(
        &broker,
        &["--input=json", "--topic=t", "--quiet"],
        b"{\"value\":\"\xe9\"}\n",
    )
    .await;
    assert!(
        latin.contains("line 1 is not UTF-8") && latin.contains("--encoding"),
        "{latin}"
    );
    assert_eq!(log(&broker, "t", 0).len(), 7, "nothing was sent");

    let flags = ["--input=json", "--topic=t", "--encoding=latin1"];
    let named = send(&broker, &flags, b"{\"value\":\"\xe9\"}\n").await;
    assert_eq!(printed(&named), "");
    assert!(log(&broker, "t", 0)[7].ends_with("'\\xc3\\xa9'"));

    let broken = send(
        &broker,
        &["--input=json", "--topic=t"],
        b"{\"value\":\"f\"\n{\"value\":\"g\"}\n",
    )
    .await;
    assert_eq!(
        printed(&broken),
        "! kafka-console-producer: the record that begins on line 1 does not end; is a } or a \
         quote missing?\nexit code 1\n"
    );
    assert_eq!(log(&broker, "t", 0).len(), 8);
}

#[tokio::test]
async fn a_topic_copy_completes_or_does_not_start() {
    let broker = Broker::start();
    let mut connection = broker.connect();
    connection.create_topic("three", 3);
    connection.create_topic("one", 1);
    let record = |topic: &str, partition: i32| {
        format!("{{\"topic\":\"{topic}\",\"partition\":{partition},\"value\":\"x\"}}\n")
    };
    let copied = [record("three", 0), record("three", 2)].concat();

    // A missing topic is created to match the records' source topic.
    let notice = |topic: &str| {
        format!(
            "! kafka-console-producer: created topic '{topic}' with 3 partitions, to match the \
             input records\n"
        )
    };
    assert_eq!(
        printed(
            &send(
                &broker,
                &["--input=json", "--topic=copy"],
                copied.as_bytes()
            )
            .await
        ),
        notice("copy")
    );
    assert_eq!(log(&broker, "copy", 2).len(), 1);

    // If the source topic is in another cluster, the new topic gains partitions as needed.
    let elsewhere = [record("elsewhere", 0), record("elsewhere", 2)].concat();
    assert_eq!(
        printed(
            &send(
                &broker,
                &["--input=json", "--topic=other"],
                elsewhere.as_bytes()
            )
            .await
        ),
        notice("other")
    );

    // A topic that already existed is not changed.
    assert_eq!(
        printed(&send(&broker, &["--input=json", "--topic=one"], copied.as_bytes()).await),
        "! kafka-console-producer: topic 'one' has 1 partition, but its records come from 'three', \
         which has 3 (nothing was sent); add partitions with 'kafka-topics --alter --topic one \
         --partitions 3', or let keys choose them with --repartition\nexit code 1\n"
    );

    let unknown = send(
        &broker,
        &["--input=json", "--topic=one"],
        elsewhere.as_bytes(),
    )
    .await;
    assert!(
        printed(&unknown).contains(
            "its records name partitions up to 2, counted from 0 (nothing was sent); add"
        ),
        "{unknown}"
    );
    assert!(log(&broker, "one", 0).is_empty());
    assert_eq!(
        printed(
            &send(
                &broker,
                &["--input=json", "--topic=one", "--repartition"],
                copied.as_bytes()
            )
            .await
        ),
        ""
    );
    assert_eq!(log(&broker, "one", 0).len(), 2);
}

#[tokio::test]
async fn tombstones_are_sent_by_key() {
    let broker = Broker::start();
    broker.connect().create_topic("t", 1);
    assert_eq!(
        printed(&send(&broker, &["--topic", "t", "--tombstone"], b"a\nb\n").await),
        ""
    );
    assert_eq!(
        printed(
            &send(
                &broker,
                &["--topic", "t", "--tombstone", "--key", "c"],
                b"not read\n"
            )
            .await
        ),
        ""
    );
    assert_eq!(
        log(&broker, "t", 0),
        ["0 [] 'a' -", "1 [] 'b' -", "2 [] 'c' -"]
    );
}

#[tokio::test]
async fn settings_reach_the_producer_from_flags_properties_and_files() {
    let broker = Broker::start();
    broker.connect().create_topic("t", 1);
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("client.properties");
    std::fs::write(&file, "compression.type=zstd\nacks = all\n").expect("written");

    let file = file.to_str().expect("UTF-8");
    for arguments in [
        &["--compression-codec"][..],
        &["--command-config", file],
        &[
            "--command-config",
            file,
            "--command-property",
            "compression.type=lz4",
        ],
        &[
            "--command-config",
            file,
            "--compression-codec",
            "none",
            "--request-required-acks",
            "1",
        ],
    ] {
        let arguments = [&["--topic", "t"], arguments].concat();
        assert_eq!(
            printed(&send(&broker, &arguments, &[b'x'; 1000]).await),
            "",
            "{arguments:?}"
        );
    }

    let data = broker.connect().fetch("t", 0, 0);
    let bytes = data
        .records
        .as_ref()
        .and_then(Records::as_bytes)
        .cloned()
        .unwrap_or_default();
    let codecs: Vec<Compression> = Batches::new(&bytes)
        .map(|batch| batch.expect("whole").header().compression().expect("known"))
        .collect();
    assert_eq!(
        codecs,
        [
            Compression::Gzip,
            Compression::Zstd,
            Compression::Lz4,
            Compression::None
        ]
    );
}

#[tokio::test]
async fn a_topic_is_created_on_first_use_and_a_partition_is_not() {
    let broker = Broker::start();
    assert_eq!(printed(&send(&broker, &["--topic", "new"], b"").await), "");
    assert_eq!(
        super::session(&broker, &["kafka-topics --list"]).await,
        "$ kafka-topics --list\n\n",
        "nothing was sent"
    );

    let transcript = send(&broker, &["--topic", "new"], b"x\n").await;
    assert_eq!(
        transcript.lines().last(),
        Some("$ kafka-console-producer '--topic' 'new'")
    );
    assert_eq!(log(&broker, "new", 0), ["0 [] - 'x'"]);
    assert_eq!(
        printed(&send(&broker, &["--topic", "new", "--partition", "7"], b"x\n").await),
        "! kafka-console-producer: topic 'new' has 1 partition, but line 1 names partition 7, \
         counted from 0 (nothing was sent); add partitions with 'kafka-topics --alter --topic new \
         --partitions 8'\nexit code 1\n"
    );
    assert_eq!(
        printed(&send(&broker, &["--topic", "a/b"], b"x\n").await),
        "! kafka-console-producer: topic 'a/b': The request attempted to perform an operation on \
         an invalid topic.\nexit code 1\n"
    );
}

#[tokio::test]
async fn mistakes_in_the_arguments_are_named_in_kafkas_words() {
    let of = async |arguments: &str| {
        let transcript = call(&format!("kafka-console-producer {arguments}"))
            .transcript()
            .await;
        printed(&transcript)
            .lines()
            .next()
            .unwrap_or_default()
            .to_owned()
    };
    assert_eq!(
        of("--bootstrap-server x:1").await,
        "! kafka-console-producer: --topic is missing"
    );
    assert_eq!(
        of("--topic t").await,
        "! kafka-console-producer: no broker to connect to; give --bootstrap-server, \
         KAFKA_BOOTSTRAP_SERVERS, or bootstrap.servers in the --command-config file"
    );
    assert_eq!(
        of("--topic t --bootstrap-server x:1 --command-config a --producer.config b").await,
        "! kafka-console-producer: Options --command-config and --producer.config cannot be \
         specified together."
    );
    assert_eq!(
        of("--topic t --bootstrap-server x:1 --batch-size many").await,
        "! kafka-console-producer: --batch-size takes a number, not 'many'"
    );
    assert_eq!(
        of(
            "--topic t --bootstrap-server x:1 --reader-property pars.key=true --compression-codec \
             rar"
        )
        .await,
        "! kafka-console-producer: the line reader has no property pars.key; did you mean \
         parse.key?"
    );

    assert!(
        of("--topic t --bootstrap-server 127.0.0.1:1 --max-block-ms 300")
            .await
            .contains("is a broker running there?")
    );
}

#[tokio::test]
async fn an_interrupted_call_sends_what_it_read() {
    let broker = Broker::start();
    broker.connect().create_topic("t", 1);
    let address = broker.address.to_string();
    let mut call = call(&format!(
        "kafka-console-producer --topic t --timeout 3600000 --batch-size 2000000 \
         --compression-codec gzip --bootstrap-server {address}"
    ));
    let mut child = call.command.stdin(Stdio::piped()).spawn().expect("starts");
    let mut stdin = child.stdin.take().expect("a pipe");

    // Overfill the pipe and input queue, so that the first line is lingering in the producer.
    let mut lines = b"first\n".to_vec();
    for _ in 0..2000 {
        lines.extend([b'x'; 800]);
        lines.push(b'\n');
    }

    stdin.write_all(&lines).await.expect("it reads");
    assert!(log(&broker, "t", 0).is_empty());
    let pid =
        rustix::process::Pid::from_raw(child.id().expect("it runs") as i32).expect("a process");
    rustix::process::kill_process(pid, rustix::process::Signal::INT).expect("it takes signals");

    let status = child.wait().await.expect("ends");
    assert_eq!(status.code(), Some(130));
    assert_eq!(log(&broker, "t", 0)[0], "0 [] - 'first'");
}

#[tokio::test]
async fn lines_with_a_byte_order_mark_are_sent_as_text() {
    let broker = Broker::start();
    let text = "\u{feff}k:\u{e9}\r\nl:\u{10a}\r\n";
    let little: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let big: Vec<u8> = text.encode_utf16().flat_map(u16::to_be_bytes).collect();
    let whole = [r"- 'k:\xc3\xa9'", r"- 'l:\xc4\x8a'"];
    let split = [r"'k' '\xc3\xa9'", r"'l' '\xc4\x8a'"];
    let keys = [r"'k:\xc3\xa9' -", r"'l:\xc4\x8a' -"];

    let mut number = 0;
    let mut sent = async |program: &str, flags: &str, input: &[u8]| {
        number += 1;
        let topic = format!("t{number}");
        broker.connect().create_topic(&topic, 1);
        let line = format!(
            "{program} --topic {topic} --bootstrap-server {}{flags}",
            broker.address
        );
        let transcript = call(&line).piped_input(input).transcript().await;

        let records = log(&broker, &topic, 0).into_iter();
        let records: Vec<_> = records
            .map(|record| record["0 [] ".len()..].to_owned())
            .collect();
        (records, printed(&transcript).to_owned())
    };

    for input in [text.as_bytes(), &little, &big] {
        for (flags, expected) in [
            ("", whole),
            (" --input lines --file -", whole),
            (" --delimiter \\n", whole),
            (" --format %k:%s", split),
            (
                " --reader-property parse.key=true --reader-property key.separator=:",
                split,
            ),
            (" --tombstone", keys),
        ] {
            let (records, said) = sent("ottla produce", flags, input).await;
            assert_eq!(records, expected, "{flags}");
            assert_eq!(said, "", "{flags}");
        }

        let (records, _) = sent("ottla produce", " --file -", input).await;
        assert_eq!(records, [format!("- '{}'", input.escape_ascii())]);

        for program in ["kafka-console-producer", "ottla kafka-console-producer.sh"] {
            let (records, said) = sent(program, "", input).await;
            let start = format!("- '{}", input[..3].escape_ascii());
            assert!(records[0].starts_with(&start), "{records:?}");
            assert!(said.contains("starts with a byte order mark"), "{said}");

            // Kafka's tool lacks this flag, and a key with other bytes would not be deleted.
            assert_eq!(sent(program, " --tombstone", input).await.0, keys);
        }
    }

    // Without a mark, a NUL does not prove UTF-16.
    let (records, _) = sent("kafka-console-producer", "", b"a\0b\0\n").await;
    assert_eq!(records, [r"- 'a\x00b\x00'"]);
}

#[tokio::test]
async fn only_kafkas_name_sends_empty_lines_and_tolerates_a_mistaken_property() {
    let broker = Broker::start();
    broker.connect().create_topic("t", 1);
    let call = |line: &str| super::call_at(&broker, line).input(b"a\n\nb\n");

    super::run_ok(call("ottla produce t")).await;
    assert_eq!(log(&broker, "t", 0), ["0 [] - 'a'", "1 [] - 'b'"]);

    let mistake = "--topic t --reader-property pars.key=true";
    let refused = call(&format!("ottla produce {mistake}")).transcript().await;
    assert!(refused.contains("did you mean parse.key?"), "{refused}");

    super::run_ok(call(&format!("kafka-console-producer {mistake}"))).await;
    assert_eq!(
        log(&broker, "t", 0)[2..],
        ["2 [] - 'a'", "3 [] - ''", "4 [] - 'b'"]
    );
}

#[tokio::test]
async fn properties_and_operands_without_effect_are_reported() {
    let broker = Broker::start();
    broker.connect().create_topic("t", 1);

    for (line, notice) in [
        (
            "kafka-console-producer --reader-property key.separator=:",
            "key.separator has no effect without parse.key=true",
        ),
        (
            "kafka-console-consumer --exit-at-end --output json --formatter-property print.value=false",
            "print.value has no effect on --output json",
        ),
        (
            "ottla produce --partitioner crc32 -p 0 -k a",
            "--partitioner has no effect with --partition",
        ),
        (
            "kafka-avro-console-consumer --exit-at-end --decode never --key-deserializer long",
            "--key-deserializer has no effect without --verbose",
        ),
        (
            "kafka-e2e-latency --num-records 1 --producer-acks 1 --record-size 1 extra",
            "unexpected argument 'extra' ignored",
        ),
    ] {
        let transcript = super::call_at(&broker, &format!("{line} --topic t"))
            .transcript()
            .await;
        assert!(
            transcript.contains(notice) && !transcript.contains("exit code"),
            "{transcript}"
        );
    }

    // Flags apply beside the positional form too.
    let line = format!(
        "kafka-e2e-latency {} t 1 1 1 --num-headers -1",
        broker.address
    );
    super::assert_fails(call(&line), "--num-headers must be at least 0").await;
}
