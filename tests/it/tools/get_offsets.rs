//! Tests `kafka-get-offsets` against a broker.

use test_support::broker::Broker;

use super::{call_at, run_ok, session};

#[tokio::test]
async fn offsets_are_chosen_by_place_time_and_partition() {
    let broker = Broker::start();
    session(
        &broker,
        &[
            "kafka-topics --create --topic a --partitions 2",
            "kafka-topics --create --topic b --partitions 11",
        ],
    )
    .await;

    run_ok(call_at(&broker, "ottla produce a|--partition|0").input(b"1\n2\n3\n")).await;
    let transcript = session(
        &broker,
        &[
            "kafka-get-offsets --topic a --time earliest",
            "kafka-get-offsets --topic a|b --partitions 0,10",
            "kafka-get-offsets --topic-partitions b:9-,a:-1 --time -1",
            "kafka-get-offsets --topic a --partitions 1 --time 4000000000000",
            "kafka-get-offsets --topic a --partitions 1 --time 2100-01-01 --quiet --output json",
            "kafka-get-offsets --topic b --partitions 9-10 --output table",
        ],
    )
    .await;

    assert_eq!(
        transcript,
        "$ kafka-get-offsets --topic a --time earliest\n\
         a:0:0\n\
         a:1:0\n\
         $ kafka-get-offsets --topic a|b --partitions 0,10\n\
         a:0:3\n\
         b:0:0\n\
         b:10:0\n\
         $ kafka-get-offsets --topic-partitions b:9-,a:-1 --time -1\n\
         a:0:3\n\
         b:10:0\n\
         b:9:0\n\
         $ kafka-get-offsets --topic a --partitions 1 --time 4000000000000\n\
         $ kafka-get-offsets --topic a --partitions 1 --time 2100-01-01 --quiet --output json\n\
         [{\"topic\":\"a\",\"partition\":1,\"offset\":null,\"timestamp\":null}]\n\
         $ kafka-get-offsets --topic b --partitions 9-10 --output table\n\
         TOPIC  PARTITION  OFFSET\n\
         b              9       0\n\
         b             10       0\n"
    );
}

#[tokio::test]
async fn missing_items_are_reported_and_the_rest_is_shown() {
    let broker = Broker::start();
    assert_eq!(
        session(
            &broker,
            &[
                "kafka-topics --create --topic orders",
                "kafka-get-offsets --topic oders",
                "kafka-get-offsets --topic orders --partitions 0,7",
                "kafka-get-offsets --topic-partitions orders:x",
                "kafka-get-offsets --topic orders --time soon",
                "kafka-get-offsets --topic orders --time 1769848200",
            ],
        )
        .await,
        "$ kafka-topics --create --topic orders\n\
         Created topic orders.\n\
         $ kafka-get-offsets --topic oders\n\
         ! kafka-get-offsets: topic 'oders' does not exist; did you mean 'orders'?\n\
         exit code 1\n\
         $ kafka-get-offsets --topic orders --partitions 0,7\n\
         orders:0:0\n\
         ! kafka-get-offsets: topic 'orders' has no partition 7; the last partition is 0\n\
         exit code 1\n\
         $ kafka-get-offsets --topic-partitions orders:x\n\
         ! kafka-get-offsets: --topic-partitions: 'orders:x' is not TOPIC:PARTITION, as in \
         orders:0, orders:0-3 or orders\n\
         ! Try 'kafka-get-offsets --help' for the options.\n\
         exit code 1\n\
         $ kafka-get-offsets --topic orders --time soon\n\
         ! kafka-get-offsets: --time: 'soon' is not a time; try -2h, 09:00, yesterday, 2026-01-31, \
         2026-01-31T08:30:00, the same with Z or +02:00, or now; or one of latest, earliest, \
         max-timestamp, earliest-local, latest-tiered or earliest-pending-upload\n\
         ! Try 'kafka-get-offsets --help' for the options.\n\
         exit code 1\n\
         $ kafka-get-offsets --topic orders --time 1769848200\n\
         ! kafka-get-offsets: 1769848200 looks like seconds, but a number counts milliseconds \
         since 1970; did you mean 1769848200000 (2026-01-31T08:30:00+00:00)?\n"
    );

    let seconds = "ottla get-offsets|--topic|orders|--time|1769848200";
    let refused = call_at(&broker, seconds).output().await;
    assert_eq!(refused.status.code(), Some(2), "{refused:?}");
}
