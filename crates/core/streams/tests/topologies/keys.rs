//! Tests of null keys and key-preserving processors.

use ottla_streams_core::RawRecord;

use super::*;

fn send_keyless(test: &mut TestDriver, text: &'static str) {
    test.pipe("texts", RawRecord::new(None, Some(text.into()), 0))
        .unwrap();
}

fn records(test: &TestDriver, topic: &str) -> Vec<(bool, String)> {
    let text = |record: &RawRecord| {
        String::from_utf8_lossy(record.value.as_deref().unwrap_or_default()).into_owned()
    };
    test.records(topic)
        .iter()
        .map(|record| (record.key.is_some(), text(record)))
        .collect()
}

#[test]
fn filter_map_drops_and_changes_in_one_step() {
    let mut test = TestDriver::new(|app| {
        app.stream(TEXTS)
            .filter_map(|text| text.parse().ok())
            .to(OUT)
    });
    test.send(TEXTS, "a", "twelve");
    test.send(TEXTS, "b", "12");
    assert_eq!(rows(&mut test, OUT), "b=12");
}

#[test]
fn a_record_without_a_key_passes_every_operator_that_needs_none() {
    let mut test = TestDriver::new(|app| {
        let texts = app
            .stream_at(TEXTS, |_| 7)
            .filter(|_| true)
            .try_filter(|_| Ok::<_, BoxError>(true))
            .inspect(|_, _| {});
        let texts = texts
            .map(|text| text + "!")
            .try_map(Ok::<_, BoxError>)
            .filter_map(Some)
            .flat_map(|text| [text]);
        let (long, short) = texts
            .map_async(1, |text| async { Ok::<_, BoxError>(text) })
            .split(|text| text.len() > 2);
        let texts = long.merge(&short);
        texts.to(Topic::new("copy"));

        texts.route(|_| Topic::new("routed"));
        texts
            .repartition("again")
            .left_join("join", &app.table(OTHER), |text, _| text.clone())
            .to(Topic::new("joined"));
        texts.group_by(String::clone).count("counts").to(OUT);
    });
    send_keyless(&mut test, "a");

    send_keyless(&mut test, "bb");
    assert_eq!(
        test.read(OUT),
        [("a!".into(), Some(1), 7), ("bb!".into(), Some(1), 7)]
    );

    for topic in ["copy", "routed", "joined"] {
        assert_eq!(
            records(&test, topic),
            [(false, "a!".into()), (false, "bb!".into())],
            "{topic}"
        );
    }
    assert_eq!((test.counters().nulls, test.warnings()), (0, vec![]));
}

#[test]
fn an_operator_that_needs_the_key_drops_the_record_and_says_how_to_keep_it() {
    let needs_keys: [fn(&Topology); 5] = [
        |app| {
            app.stream(TEXTS)
                .map_with_key(|key, _| key.len() as i64)
                .to(OUT)
        },
        |app| app.stream(TEXTS).group_by_key().count("counts").to(OUT),
        |app| app.stream(TEXTS).repartition("again").map(|_| 1).to(OUT),
        |app| {
            app.stream(TEXTS.timestamps(|_, _, _| Ok(1)))
                .map(|_| 1)
                .to(OUT)
        },
        |app| app.table(TEXTS).map(|_| 1).to(OUT),
    ];

    for topology in needs_keys {
        let mut test = TestDriver::new(topology);
        send_keyless(&mut test, "a");
        assert_eq!((test.records("out").len(), test.counters().nulls), (0, 1));
        assert!(
            test.warnings()[0].contains("has no key") && test.warnings()[0].contains("key_by"),
            "{:?}",
            test.warnings()
        );
    }
}

#[test]
fn process_values_needs_no_repartition_and_process_keeps_its_own() {
    let by_values = |app: &Topology| {
        let last = app.store::<String, i64>("last");
        let steps = app
            .stream(IN)
            .process_values("steps", &last, |cx, last, key, value| {
                let before = last.get(cx, key)?.unwrap_or(0);
                cx.forward((), value - before);
                last.put(cx, key, &value)
            });
        steps
            .group_by_key()
            .reduce("largest", |largest, step| *largest = *step.max(largest))
            .to(OUT);
    };
    assert_eq!(
        Topology::describe("app", by_values)
            .unwrap()
            .internal_topics(),
        ["app-largest-changelog", "app-last-changelog"]
    );

    let mut test = TestDriver::new(by_values).partitions(3);
    [("a", 1), ("b", 7), ("a", 5), ("a", 6)]
        .into_iter()
        .for_each(|(key, value)| test.send(IN, key, value));
    assert_eq!(rows(&mut test, OUT), "a=1 b=7 a=4 a=4");

    let repartitions = |stream: fn(&Topology) -> Stream<String, i64>| {
        let described = Topology::describe("app", |app| {
            drop(stream(app).group_by_key().count("counts"))
        })
        .unwrap();
        described
            .internal_topics()
            .contains(&"app-counts-repartition")
    };
    assert!(repartitions(|app| Stream::clone(&app.stream(IN).process(
        "p",
        &(),
        |_, _, _, _| Ok(())
    ))));
    assert!(!repartitions(|app| app
        .stream(IN)
        .process("p", &(), |_, _, _, _| Ok(()))
        .assume_partitioned()));
    assert!(repartitions(|app| Stream::clone(
        &app.stream(IN)
            .key_by(i64::to_string)
            .process_values("p", &(), |_, _, _, _| Ok(()))
    )));
}
