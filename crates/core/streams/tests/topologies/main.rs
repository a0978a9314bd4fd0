//! Topologies on the test driver, through the public API alone.

mod batch;
mod failures;
mod faults;
mod formats;
mod keys;
mod operators;
#[cfg(feature = "schema-registry")]
mod registry;
mod reports;
mod routing;

use ottla_streams_core::prelude::*;

const IN: Topic<String, i64> = Topic::new("in");
const OTHER: Topic<String, i64> = Topic::new("other");
const OUT: Topic<String, i64> = Topic::new("out");
const TEXTS: Topic<String, String> = Topic::new("texts");
const WINDOWS: Topic<Windowed<String>, i64> = Topic::new("windows");

fn java_compatible_driver(topology: impl FnOnce(&Topology)) -> TestDriver {
    TestDriver::new(topology).property("emit.final.compat", "in_memory")
}

/// Sends records that are written as `key@timestamp`, each with the value 1.
fn send_all(test: &mut TestDriver, records: &str) {
    for (key, timestamp) in records
        .split(' ')
        .filter_map(|record| record.split_once('@'))
    {
        test.send_at(IN, key, 1, timestamp.parse().unwrap());
    }
}

/// The new records of `WINDOWS`, as `key[start,end]=value`.
fn windows(test: &mut TestDriver) -> String {
    let show = |(window, value, _): (Windowed<String>, Option<i64>, i64)| {
        format!(
            "{}[{},{}]={}",
            window.key,
            window.start,
            window.end,
            value.map_or("-".into(), |value| value.to_string())
        )
    };
    test.read(WINDOWS)
        .into_iter()
        .map(show)
        .collect::<Vec<_>>()
        .join(" ")
}

/// The new records of a topic, as `key=value`.
fn rows<V: ottla_streams_core::Data + ToString>(
    test: &mut TestDriver,
    topic: Topic<String, V>,
) -> String {
    let show = |(key, value, _): (String, Option<V>, i64)| {
        format!(
            "{key}={}",
            value.map_or("-".into(), |value| value.to_string())
        )
    };
    test.read(topic)
        .into_iter()
        .map(show)
        .collect::<Vec<_>>()
        .join(" ")
}

#[track_caller]
fn assert_error_contains(outcome: Result<(), StreamsError>, words: &str) {
    let error = outcome.unwrap_err().to_string();
    assert!(error.contains(words), "{error:?} does not say {words:?}");
}

fn format_pair(left: Option<&i64>, right: Option<&i64>) -> String {
    [left, right]
        .map(|side| side.map_or("null".into(), i64::to_string))
        .join("+")
}

/// Windows of 10 ms with 5 ms of grace.
fn ten_ms_windows() -> ottla_streams_core::TimeWindows {
    Tumbling::of(10.millis()).grace(5.millis())
}

fn final_counts(app: &Topology) {
    app.stream(IN)
        .group_by_key()
        .window(ten_ms_windows())
        .count("counts")
        .when_closed()
        .to(WINDOWS);
}
