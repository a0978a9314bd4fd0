//! Tests that ottla's flags read local time in every tool, and that Kafka's `--to-datetime` is UTC.

use test_support::broker::Broker;

use super::{call_at, run_ok};

#[tokio::test]
async fn a_date_is_local_except_in_to_datetime() {
    let broker = Broker::start();
    run_ok(call_at(
        &broker,
        "ottla topics create t -p 1 -c retention.ms=-1",
    ))
    .await;
    let in_tokyo = |line: &str| call_at(&broker, line).variable("TZ", "JST-9");

    // The day starts at offset 1 in Tokyo, and at offset 2 in UTC.
    let day = "2026-01-31";
    for time in ["00:00+10:00", "01:00", "12:00"] {
        let line = format!("ottla produce t --timestamp {day}T{time}");
        run_ok(in_tokyo(&line).input(time.as_bytes())).await;
    }

    let reset = "kafka-consumer-groups --group g --topic t --reset-offsets --dry-run --export \
                 --to-datetime";
    for (line, expected) in [
        ("ottla consume t --from", "01:00\n12:00"),
        ("kafka-get-offsets --topic t --time", "t:0:1"),
        ("ottla groups reset g -t t --export --from", "t,0,1"),
        (reset, "t,0,2"),
    ] {
        let output = run_ok(in_tokyo(&format!("{line} {day}"))).await;
        assert_eq!(output.trim_end(), expected, "{line}");
    }

    let delete = format!("kafka-delete-records --topic t --yes --before-time {day}");
    run_ok(in_tokyo(&delete)).await;
    assert_eq!(run_ok(in_tokyo("ottla consume t")).await, "01:00\n12:00\n");
}
