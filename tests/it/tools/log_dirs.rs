//! Tests `kafka-log-dirs` against a broker.

use regex::Regex;
use test_support::broker::Broker;
use test_support::call::call;

use super::session;

/// Returns the commands' transcript, with the broker's directory and disk sizes masked.
async fn transcript(broker: &Broker, lines: &[&str]) -> String {
    let text = session(broker, lines).await;
    let text = Regex::new("\"logDir\":\"[^\"]+\"")
        .expect("a pattern")
        .replace_all(&text, "\"logDir\":\"DIR\"")
        .into_owned();
    Regex::new("Bytes\":[0-9]+")
        .expect("a pattern")
        .replace_all(&text, "Bytes\":N")
        .into_owned()
}

#[tokio::test]
async fn json_is_printed_after_kafkas_status_lines_or_alone_with_output_json() {
    let broker = Broker::start();
    let partition = "{\"partition\":\"t-0\",\"size\":0,\"offsetLag\":0,\"isFuture\":false}";
    assert_eq!(
        transcript(
            &broker,
            &[
                "kafka-topics --create --topic t",
                "kafka-topics --create --topic u",
                "kafka-log-dirs --describe --topic-list t",
                "kafka-log-dirs --topic-list t, --broker-list 1 --output json",
                "kafka-log-dirs --describe --topic-list none",
                "kafka-log-dirs --describe --broker-list 1,7",
                "kafka-log-dirs --describe --broker-list one",
            ]
        )
        .await,
        format!(
            "$ kafka-topics --create --topic t\n\
             Created topic t.\n\
             $ kafka-topics --create --topic u\n\
             Created topic u.\n\
             $ kafka-log-dirs --describe --topic-list t\n\
             Querying brokers for log directories information\n\
             Received log directory information from brokers 1\n\
             {{\"brokers\":[{{\"broker\":1,\"logDirs\":[{{\"partitions\":[{partition}],\"error\":null,\"logDir\":\"DIR\"}}]}}],\"version\":1}}\n\
             $ kafka-log-dirs --topic-list t, --broker-list 1 --output json\n\
             {{\"brokers\":[{{\"broker\":1,\"logDirs\":[{{\"partitions\":[{partition}],\"error\":null,\"logDir\":\"DIR\",\"totalBytes\":N,\
             \"usableBytes\":N}}],\"nodeId\":1}}],\"version\":1}}\n\
             $ kafka-log-dirs --describe --topic-list none\n\
             Querying brokers for log directories information\n\
             Received log directory information from brokers 1\n\
             {{\"brokers\":[{{\"broker\":1,\"logDirs\":[{{\"partitions\":[],\"error\":null,\"logDir\":\"DIR\"}}]}}],\"version\":1}}\n\
             ! kafka-log-dirs: no log directory has topic 'none'\n\
             exit code 1\n\
             $ kafka-log-dirs --describe --broker-list 1,7\n\
             ! kafka-log-dirs: the cluster has no broker 7; it has 1\n\
             exit code 1\n\
             $ kafka-log-dirs --describe --broker-list one\n\
             ! kafka-log-dirs: --broker-list takes broker ids, not 'one'\n\
             ! Try 'kafka-log-dirs --help' for the options.\n\
             exit code 1\n"
        )
    );
}

#[tokio::test]
async fn tables_have_totals() {
    let broker = Broker::start();
    session(
        &broker,
        &[
            "kafka-topics --create --topic small --partitions 2",
            "kafka-topics --create --topic large",
        ],
    )
    .await;

    super::produce(&broker, "large", &"a line of some length\n".repeat(50)).await;
    let table = call(&format!(
        "kafka-log-dirs --bootstrap-server {} --output table",
        broker.address
    ))
    .output()
    .await;
    let table = String::from_utf8(table.stdout).expect("UTF-8");
    let lines: Vec<Vec<&str>> = table
        .lines()
        .map(|line| line.split_whitespace().collect())
        .collect();
    assert_eq!(
        lines[0],
        ["BROKER", "LOG-DIR", "REPLICAS", "SIZE", "FREE", "STATE"],
        "{table}"
    );
    assert_eq!((lines[1][0], lines[1][2]), ("1", "3"), "{table}");
    assert_eq!(lines[2][..2], ["TOTAL", "3"], "{table}");
    assert_eq!(lines[4], ["TOPIC", "REPLICAS", "SIZE"], "{table}");

    // The largest topic is listed first, and its size equals the total.
    assert_eq!(
        (&lines[5][..2], &lines[5][2..]),
        (&["large", "1"][..], &lines[2][2..]),
        "{table}"
    );
    assert_eq!(lines[6], ["small", "2", "0", "B"], "{table}");
}
