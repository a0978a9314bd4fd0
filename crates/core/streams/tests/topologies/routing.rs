//! Tests of pattern subscriptions, dynamic routing and custom partitioners.

use ottla_streams_core::RawRecord;

use super::*;

fn try_build(topology: impl FnOnce(&Topology)) -> Result<(), StreamsError> {
    Topology::describe("test", topology).map(drop)
}

fn partitions(test: &TestDriver, topic: &str) -> Vec<i32> {
    test.records(topic)
        .iter()
        .filter_map(|record| record.partition)
        .collect()
}

fn key_length_partitioner() -> Partitioner<String> {
    Partitioner::new(|key: &String| key.len() as u32)
}

#[test]
fn a_record_goes_to_its_topic_with_that_topics_format_and_partitioner() {
    let decimal = Format::new(
        |_, value: &i64, out| value.to_string().encode(out),
        |_, bytes| Ok(String::decode(bytes)?.parse()?),
    );
    let large = Topic::new("large")
        .value_format(decimal)
        .partitioner(&key_length_partitioner());

    let mut test = TestDriver::new(|app| {
        app.stream(IN)
            .route(move |value| if *value > 9 { large.clone() } else { OUT });
        app.stream(IN).route_with_context(|key, _, record| {
            Ok(Topic::named(format!("{}-{key}", record.topic())))
        });
    })
    .partitions_of("large", 5);
    test.send(IN, "a", 1);
    test.send(IN, "bbb", 10);
    assert_eq!(
        (
            rows(&mut test, OUT),
            rows::<String>(&mut test, Topic::new("large"))
        ),
        ("a=1".into(), "bbb=10".into())
    );
    assert_eq!(partitions(&test, "large"), [3]);
    assert_eq!(test.topics(), ["in", "in-a", "in-bbb", "large", "out"]);
}

#[test]
fn routed_windowed_record_is_partitioned_by_its_inner_key() {
    let mut test = TestDriver::new(|app| {
        let counts = app
            .stream(IN)
            .group_by_key()
            .window(ten_ms_windows())
            .count("counts");
        counts.changes().route(|_| Topic::new("routed"));
    })
    .partitions(7);
    send_all(&mut test, "a@1 b@11 a@21 c@31 b@41");
    assert_eq!(partitions(&test, "routed"), partitions(&test, "in"));
}

#[test]
fn routing_to_a_forbidden_topic_calls_the_production_handler() {
    let topology = |app: &Topology| {
        app.stream(Topic::<String, String>::pattern("texts.*"))
            .repartition("again")
            .route(|text| Topic::named(text));
    };
    for (name, words) in [
        ("a b", "Topic name is invalid"),
        ("test-again-repartition", "internal topic"),
        ("texts-2", "a pattern"),
    ] {
        let record = || RawRecord::new(Some("k".into()), Some(name.into()), 0);
        assert_error_contains(TestDriver::new(topology).pipe("texts", record()), words);
        let mut test = TestDriver::new(topology).on_error(Stage::Production, |_| Response::Resume);
        assert_eq!(
            (test.pipe("texts", record()), test.counters().unwritten),
            (Ok(()), 1)
        );
    }
}

#[test]
fn pattern_aggregates_across_topics_with_different_partition_counts() {
    let topology = |app: &Topology| {
        let all = app.stream(Topic::<String, i64>::pattern("in.*|test-.*"));
        all.map_with_context(|_, _, record| Ok(record.topic().to_owned()))
            .to(TEXTS);
        all.group_by_key().count("counts").to(OUT);
    };
    let mut test = TestDriver::new(topology)
        .partitions(2)
        .partitions_of("in-wide", 5);

    for topic in ["in-wide", "in", "in-late"] {
        ["a", "b", "c"]
            .into_iter()
            .for_each(|key| test.send(Topic::<String, i64>::new(topic), key, 1));
        test.crash_and_restore();
    }

    test.upgrade(topology).unwrap();
    test.send(IN, "a", 1);
    assert_eq!(Vec::from_iter(test.latest(OUT).into_values()), [4, 3, 3]);
    assert_eq!(
        Vec::from_iter(test.latest(TEXTS).into_values()),
        ["in", "in-late", "in-late"]
    );
    assert_error_contains(
        test.pipe("not-in", RawRecord::default()),
        "does not read the topic not-in",
    );
}

#[test]
fn a_pattern_that_cannot_work_is_refused() {
    let pattern = |expression| Topic::<String, i64>::pattern(expression);
    assert_error_contains(
        try_build(|app| drop(app.stream(pattern("[")))),
        "not a regular expression",
    );
    assert_error_contains(
        try_build(|app| app.stream(pattern("o.*")).to(OUT)),
        "/o.*/ matches out, which the application writes",
    );
    assert_error_contains(
        try_build(|app| drop(app.stream(pattern("i.*")).merge(&app.stream(IN)))),
        "reads by its name",
    );
    assert_error_contains(
        try_build(|app| drop(app.table(pattern("i.*")))),
        "only a stream can read",
    );
    assert_error_contains(
        try_build(|app| app.stream(IN).to(pattern("o.*"))),
        "only a stream can read",
    );
    assert_error_contains(
        try_build(|app| {
            drop(
                app.stream(pattern("i.*"))
                    .assume_partitioned()
                    .to_table("rows"),
            )
        }),
        "repartition first",
    );

    let mut test = TestDriver::new(|app| {
        drop(
            app.stream(pattern("i.*"))
                .merge(&app.stream(pattern(".*n"))),
        )
    });
    assert_error_contains(test.pipe("in", RawRecord::default()), "both match in");
}

#[test]
fn a_partitioner_places_records_and_tombstones() {
    let mut test = TestDriver::new(|app| {
        app.table(IN).to(OUT.partitioner(&key_length_partitioner()));
        app.stream(IN).to_partition(OTHER, |value| *value as u32);
    })
    .partitions(4);
    test.send(IN, "a", 7);
    test.send(IN, "bbbbbb", 0);
    test.delete(IN, "a");
    assert_eq!(
        (partitions(&test, "out"), partitions(&test, "other")),
        (vec![1, 2, 1], vec![3, 0])
    );
}

#[test]
fn a_join_finds_the_rows_that_a_partitioner_has_placed() {
    let partitioner = key_length_partitioner();
    let mut test = TestDriver::new(|app| {
        let placed = app.stream(IN).repartition_by("placed", &partitioner, None);
        placed
            .join(
                "join",
                &app.table(OTHER.partitioner(&partitioner)),
                |left, right| left + right,
            )
            .to(OUT);
    })
    .partitions(5);

    for key in ["a", "bb", "ccc"] {
        test.send(OTHER, key, 10);
        test.send(IN, key, 1);
    }

    assert_eq!(rows(&mut test, OUT), "a=11 bb=11 ccc=11");
    assert_eq!(
        (
            partitions(&test, "other"),
            partitions(&test, "test-placed-repartition")
        ),
        (vec![1, 2, 3], vec![1, 2, 3])
    );
    assert_eq!(test.counters().misplaced, 0);
}

#[test]
fn topics_with_different_partitioners_share_no_state() {
    let placed = || OTHER.partitioner(&key_length_partitioner());
    let refusals = [
        try_build(|app| drop(app.stream(IN).join("join", &app.table(placed()), |_, _| 0))),
        try_build(|app| {
            drop(
                app.stream(IN)
                    .key_by(i64::to_string)
                    .join("join", &app.table(placed()), |_, _| 0),
            )
        }),
        try_build(|app| {
            drop(
                app.stream(IN)
                    .repartition_by("other", &key_length_partitioner(), None)
                    .join("join", &app.table(placed()), |_, _| 0),
            )
        }),
        try_build(|app| {
            drop(app.table(IN).join_by(
                "join",
                &app.table(placed()),
                |value| Some(value.to_string()),
                |_, _| 0,
            ))
        }),
        try_build(|app| {
            drop(
                app.stream(IN)
                    .merge(&app.stream(placed()))
                    .group_by_key()
                    .count("counts"),
            )
        }),
        try_build(|app| drop((app.stream(OTHER), app.stream(placed())))),
    ];

    refusals
        .into_iter()
        .for_each(|refusal| assert_error_contains(refusal, "different partitioners"));
    assert_eq!(
        try_build(|app| drop(
            app.stream(IN)
                .merge(&app.stream(placed()))
                .repartition("same")
                .to_table("rows")
        )),
        Ok(())
    );
}
