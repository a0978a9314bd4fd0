//! Tests of record failures and invalid topologies.

use ottla_streams_core::{RawRecord, Unavailable};

use super::*;

fn record(value: &[u8], timestamp: i64) -> RawRecord {
    RawRecord::new(Some("k".into()), Some(value.to_vec().into()), timestamp)
}

fn driver_skipping_errors(topology: impl FnOnce(&Topology), stage: Stage) -> TestDriver {
    TestDriver::new(topology)
        .on_error(stage, |_| Response::Resume)
        .property("errors.dead.letter.queue.topic.name", "dead")
}

#[test]
fn an_unreadable_record_stops_the_application_or_becomes_a_dead_letter() {
    let topology = |app: &Topology| app.stream(IN).to(OUT);
    let error = TestDriver::new(topology)
        .pipe("in", record(b"abc", 0))
        .unwrap_err();
    assert_eq!(
        error.to_string(),
        "cannot read the record at offset 0 of in-0: an i64 has 8 bytes, not 3"
    );
    let error = TestDriver::new(topology)
        .pipe("in", record(&[0; 8], -1))
        .unwrap_err();
    assert!(
        error
            .to_string()
            .ends_with("record timestamp -1 is negative"),
        "{error}"
    );

    let mut test = driver_skipping_errors(topology, Stage::Deserialization);
    test.send(IN, "k", 1);
    test.pipe("in", record(b"abc", 7)).unwrap();
    test.send(IN, "k", 2);
    assert_eq!(
        (rows(&mut test, OUT), test.counters().unreadable),
        ("k=1 k=2".into(), 1)
    );
    let [letter] = test.records("dead") else {
        panic!("not one dead letter")
    };
    assert_eq!(
        (letter.value.as_deref(), letter.timestamp),
        (Some(&b"abc"[..]), 7)
    );
    let offset = letter
        .headers
        .iter()
        .find(|header| header.key == "__streams.errors.offset");
    assert_eq!(offset.unwrap().value.as_deref(), Some(&b"1"[..]));
}

#[test]
fn an_error_or_a_panic_undoes_the_whole_record() {
    for cache in ["0", "1000000"] {
        let topology = |app: &Topology| {
            let input = app.stream(IN);
            input
                .group_by_key()
                .window(ten_ms_windows())
                .count("counts")
                .to(WINDOWS);

            input
                .try_map(|value| {
                    if value == 2 {
                        Err("two")
                    } else {
                        Ok(100 / value)
                    }
                })
                .to(OUT);
        };

        let mut test = driver_skipping_errors(topology, Stage::Processing)
            .property("statestore.cache.max.bytes", cache)
            .commit_every(100);

        // The last record would be late if failed records had advanced stream time.
        [("k", 1, 1), ("k", 2, 2), ("new", 0, 500), ("k", 4, 3)]
            .into_iter()
            .for_each(|(key, value, time)| test.send_at(IN, key, value, time));
        assert_eq!(
            windows(&mut test),
            if cache == "0" {
                "k[0,10]=1 k[0,10]=2"
            } else {
                "k[0,10]=2"
            }
        );
        assert_eq!(
            (
                rows(&mut test, OUT),
                test.counters().failed,
                test.records("dead").len()
            ),
            ("k=100 k=25".into(), 2, 2)
        );
        assert_eq!(
            test.store::<String, i64>("counts")
                .unwrap()
                .all_windows(..)
                .unwrap()
                .count(),
            1
        );
    }
}

#[test]
fn cached_change_survives_rollback_of_failed_records() {
    const COPY: Topic<String, String> = Topic::new("copy");
    let topology = |app: &Topology| {
        let input = app.stream(TEXTS);
        input.to_table("rows").to(COPY);
        input.try_filter(|text| if text == "bad" { Err("bad") } else { Ok(true) });
    };
    let mut test = driver_skipping_errors(topology, Stage::Processing)
        .property("statestore.cache.max.bytes", "1000000")
        .commit_every(100);
    let long = "x".repeat(1000);
    [long.as_str(), "bad", "bad"]
        .into_iter()
        .for_each(|text| test.send(TEXTS, "k", text));
    assert_eq!(rows(&mut test, COPY), format!("k={long}"));
    assert_eq!(test.records("test-rows-changelog").len(), 1);
}

#[test]
fn restore_from_source_skips_a_record_whose_deserializer_panics() {
    let careless = Format::new(
        |_, number: &i64, out| number.encode(out),
        |_, bytes| Ok(i64::decode(bytes).unwrap()),
    );
    let topology = |app: &Topology| {
        drop(app.table_in(
            IN.value_format(careless),
            Store::named("rows").source_as_changelog(),
        ))
    };
    let mut test = driver_skipping_errors(topology, Stage::Processing);
    test.send(IN, "k", 1);
    test.pipe("in", record(b"abc", 0)).unwrap();
    test.crash_and_restore();
    assert_eq!(
        test.store::<String, i64>("rows").unwrap().get(&"k".into()),
        Ok(Some(1))
    );
}

#[test]
fn a_table_whose_source_is_its_changelog_has_the_same_rows_after_a_restore() {
    for store in [
        Store::named("rows"),
        Store::named("rows").versioned(1.day()),
    ] {
        let topology = |app: &Topology| {
            let rows = app.table_in(IN, store.source_as_changelog());
            rows.changes()
                .try_map(|value| value.filter(|value| *value != 2).ok_or("two"))
                .to(OUT);
        };
        let mut test = driver_skipping_errors(topology, Stage::Processing);
        test.send(IN, "k", 1);
        test.send(IN, "k", 2);

        let row = |test: &mut TestDriver| {
            test.store::<String, i64>("rows")
                .unwrap()
                .get(&"k".into())
                .unwrap()
        };
        let before = row(&mut test);
        test.crash_and_restore();
        assert_eq!(
            (before, row(&mut test), test.records("dead").len()),
            (Some(2), Some(2), 1)
        );
    }
}

#[test]
fn failed_final_result_does_not_affect_other_records() {
    let topology = |app: &Topology| {
        let counts = app
            .stream(IN)
            .group_by_key()
            .window(ten_ms_windows())
            .count("counts")
            .when_closed();
        counts
            .try_map(|count| if count == 2 { Err("two") } else { Ok(count) })
            .to(WINDOWS);
    };

    let mut test = driver_skipping_errors(topology, Stage::Processing);
    send_all(&mut test, "a@1 a@2 b@3 c@15 c@30");
    assert_eq!(windows(&mut test), "b[0,10]=1 c[10,20]=1");
    assert_eq!(
        test.records("dead")
            .iter()
            .map(|letter| letter.key.clone().unwrap())
            .collect::<Vec<_>>(),
        ["a"]
    );
}

#[test]
fn unserializable_result_goes_to_the_production_handler_and_keeps_state() {
    let odd = Format::new(
        |_, count: &i64, out| {
            if count % 2 == 1 {
                count.encode(out)
            } else {
                Err("even".into())
            }
        },
        |_, bytes| i64::decode(bytes),
    );

    let mut test = driver_skipping_errors(
        |app| {
            app.stream(IN)
                .group_by_key()
                .count("counts")
                .to(OUT.value_format(odd))
        },
        Stage::Production,
    );
    send_all(&mut test, "k@0 k@0 k@0");
    assert_eq!(
        (rows(&mut test, OUT), test.counters().unwritten),
        ("k=1 k=3".into(), 1)
    );
}

#[test]
fn no_handler_can_skip_a_record_for_an_outage() {
    let down = Format::new(
        |_, _: &i64, _| Ok(()),
        |_, _| Err(Unavailable::new("the registry is down").into()),
    );
    let mut test = driver_skipping_errors(
        |app| app.stream(IN.value_format(down)).to(OUT),
        Stage::Deserialization,
    );
    assert_eq!(
        test.pipe("in", record(b"", 0)),
        Err(StreamsError::Unavailable("the registry is down".into()))
    );
}

#[test]
fn a_full_buffer_stops_the_application_whatever_the_handler_says() {
    let mut test = driver_skipping_errors(
        |app| {
            app.table(IN)
                .suppress("held", 1.hour(), Buffer::unbounded().max_records(1))
                .to(OUT)
        },
        Stage::Processing,
    );
    test.send(IN, "other", 1);
    assert!(
        test.pipe("in", record(&[0; 8], 0))
            .unwrap_err()
            .to_string()
            .contains("held-store is over its limit")
    );
}

#[test]
fn the_largest_timestamps_and_durations_overflow_nowhere() {
    for length in [10.millis(), std::time::Duration::MAX] {
        let mut test = TestDriver::new(|app| {
            let input = app.stream(IN);
            let groups = app.stream(IN).group_by_key();
            groups
                .window(Tumbling::of(length).grace(length))
                .count("a")
                .when_closed();
            groups
                .window(Sliding::of(length).grace(length))
                .count("b")
                .suppress_until_closed("c", Buffer::unbounded());
            groups
                .sessions(Sessions::with_gap(length).grace(length))
                .count("d")
                .when_closed();
            input.in_order("e", length).outer_join_within(
                "f",
                &input,
                Within::of(length).grace(length),
                format_pair,
            );
            input.to_table(Store::named("g").versioned(length));
        });

        send_all(
            &mut test,
            &format!("k@0 k@{0} k@{1} k@{0} k@1", i64::MAX, i64::MAX - 1),
        );
        test.crash_and_restore();
        assert_eq!((test.counters().processed, test.counters().failed), (5, 0));
    }
}

#[test]
fn a_topology_that_cannot_run_is_refused_with_the_reason() {
    #[derive(Clone)]
    struct Row;
    impl ottla_streams_core::Data for Row {}

    type Case = (fn(&Topology), &'static str);

    let cases: [Case; 9] = [
        (|_| {}, "it reads no topic"),
        (
            |app| drop([app.table_in(IN, "same"), app.table_in(OTHER, "same")]),
            "two stores are named \"same\"",
        ),
        (|app| drop(app.table_in(IN, "a b")), "a b"),
        (
            |app| {
                drop([
                    app.stream(IN).repartition("r"),
                    app.stream(OTHER).repartition("r"),
                ])
            },
            "two operators repartition through app-r-repartition",
        ),
        (
            |app| drop(app.stream(IN).map(|_| Row).to_table("rows")),
            "the store rows needs a format",
        ),
        (|app| drop(app.stream(WINDOWS)), "Topic::windowed"),
        (
            |app| {
                drop(
                    app.stream(IN)
                        .group_by_key()
                        .window(Tumbling::of(0.millis()))
                        .count("c"),
                )
            },
            "a size of at least 1 ms",
        ),
        (
            |app| {
                drop(
                    app.stream(IN)
                        .group_by_key()
                        .window(ten_ms_windows())
                        .count(Store::named("c").retention(14.millis())),
                )
            },
            "need 15 ms",
        ),
        (
            |app| drop((app.stream(IN), app.store::<String, i64>("idle"))),
            "no processor uses the store",
        ),
    ];

    for (topology, reason) in cases {
        let error = Topology::describe("app", topology).unwrap_err().to_string();
        assert!(error.contains(reason), "{error}");
    }

    let mut test = TestDriver::new(|app| {
        app.stream(IN)
            .join("join", &app.table(OTHER), |a, b| a + b)
            .to(OUT)
    })
    .partitions_of("in", 2);
    assert!(
        test.commit()
            .unwrap_err()
            .to_string()
            .contains("other has 1")
    );
}

#[test]
fn no_handler_skips_a_record_for_an_unreadable_row() {
    fn totals<A: ottla_streams_core::Data>(app: &Topology, store: Store<String, A>, initial: A) {
        app.stream(IN)
            .group_by_key()
            .fold(store, initial, |_, _| {});
    }

    let panics = Format::new(|_, _: &i64, _| Ok(()), |_, _| panic!("too short"));
    type Upgrade = Box<dyn FnOnce(&Topology)>;
    let upgrades: [(Upgrade, _); 2] = [
        (
            Box::new(|app| totals(app, "totals".into(), 0_i32)),
            "an i32 has 4 bytes",
        ),
        (
            Box::new(|app| totals(app, Store::named("totals").value_format(panics), 0)),
            "too short",
        ),
    ];

    for (upgrade, cause) in upgrades {
        let original = |app: &Topology| totals(app, "totals".into(), 7_i64);
        let mut test = driver_skipping_errors(original, Stage::Processing)
            .on_error(Stage::Deserialization, |_| Response::Resume);
        test.send(IN, "k", 1);
        test.upgrade(upgrade).unwrap();

        let error = test.pipe("in", record(&[0; 8], 0)).unwrap_err();
        let StreamsError::State(message) = &error else {
            panic!("{error:?}")
        };
        assert!(
            message.contains("the store totals") && message.contains(cause),
            "{message}"
        );
        assert!(test.records("dead").is_empty());
    }
}
