//! Tests `kafka-leader-election` against a broker.

use test_support::broker::Broker;
use test_support::call::call;

use super::session;

#[tokio::test]
async fn a_single_broker_needs_no_election() {
    let broker = Broker::start();
    assert_eq!(
        session(
            &broker,
            &[
                "kafka-topics --create --topic t --partitions 2",
                "kafka-leader-election --election-type preferred --topic t --partition 0",
                "kafka-leader-election --election-type PREFERRED --topic t",
                "kafka-leader-election --election-type preferred --all-topic-partitions",
                "kafka-leader-election --election-type preferred --all-topic-partitions --dry-run",
                "kafka-leader-election --election-type unclean --topic t --dry-run",
                "kafka-leader-election --election-type preferred --topic t --partition 1 --output \
                 json",
                "kafka-leader-election --election-type preferred --topic t --partition 7",
                "kafka-leader-election --election-type preferred --topic none --dry-run \
                 --partition 0",
            ]
        )
        .await,
        "$ kafka-topics --create --topic t --partitions 2\n\
         Created topic t.\n\
         $ kafka-leader-election --election-type preferred --topic t --partition 0\n\
         Valid replica already elected for partitions t-0\n\
         $ kafka-leader-election --election-type PREFERRED --topic t\n\
         Valid replica already elected for partitions t-0, t-1\n\
         $ kafka-leader-election --election-type preferred --all-topic-partitions\n\
         $ kafka-leader-election --election-type preferred --all-topic-partitions --dry-run\n\
         No partition needs an election.\n\
         $ kafka-leader-election --election-type unclean --topic t --dry-run\n\
         t-0: leader 1, replicas 1: no election is needed\n\
         t-1: leader 1, replicas 1: no election is needed\n\
         $ kafka-leader-election --election-type preferred --topic t --partition 1 --output json\n\
         [{\"topic\":\"t\",\"partition\":1,\"result\":\"not needed\"}]\n\
         $ kafka-leader-election --election-type preferred --topic t --partition 7\n\
         ! kafka-leader-election: t-7: No such partition as t-7\n\
         exit code 1\n\
         $ kafka-leader-election --election-type preferred --topic none --dry-run --partition 0\n\
         ! kafka-leader-election: there is no partition none-0\n\
         exit code 1\n"
    );
}

#[tokio::test]
async fn usage_errors_name_the_missing_argument() {
    let said = async |arguments: &str| {
        let transcript = call(&format!("kafka-leader-election {arguments}"))
            .transcript()
            .await;
        transcript.lines().nth(1).unwrap_or_default().to_owned()
    };

    for (arguments, message) in [
        (
            "--topic t",
            "--bootstrap-server and --election-type are missing",
        ),
        (
            "--bootstrap-server h:1 --election-type preferred",
            "select partitions with one of --topic, --all-topic-partitions or --path-to-json-file",
        ),
        (
            "--bootstrap-server h:1 --election-type prefered --topic t",
            "--election-type takes preferred or unclean, not 'prefered'; did you mean preferred?",
        ),
        (
            "--bootstrap-server h:1 --election-type preferred --all-topic-partitions --partition 1",
            "--partition works only with --topic",
        ),
    ] {
        assert_eq!(
            said(arguments).await,
            format!("! kafka-leader-election: {message}")
        );
    }
}
