//! Tests of what the Java oracle cannot cover: partitions, caching, clocks, queries and bursts.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::*;

#[test]
fn the_cache_forwards_and_logs_each_keys_last_change_in_the_order_of_last_writes() {
    let test = TestDriver::new(|app| app.stream(IN).group_by_key().count("counts").to(OUT));
    let mut test = test
        .property("statestore.cache.max.bytes", "1000000")
        .commit_every(100);
    send_all(&mut test, "a@1 b@2 a@3 c@4 b@0");
    assert_eq!(
        test.read(OUT),
        [
            ("a".into(), Some(2), 3),
            ("c".into(), Some(1), 4),
            ("b".into(), Some(2), 2)
        ]
    );
    assert_eq!(test.records("test-counts-changelog").len(), 3);
}

#[test]
fn a_stream_that_is_merged_with_itself_gives_each_record_once() {
    let mut test = TestDriver::new(|app| {
        let stream = app.stream(IN);
        stream.merge(&stream).to(OUT);
    });
    test.send(IN, "k", 1);
    assert_eq!(rows(&mut test, OUT), "k=1");
}

#[test]
fn a_window_goes_to_the_partition_of_its_key() {
    let mut test = TestDriver::new(|app| {
        app.stream(IN)
            .group_by_key()
            .window(ten_ms_windows())
            .count("counts")
            .to(WINDOWS)
    })
    .partitions(7);
    send_all(&mut test, "a@1 b@11 a@21 c@31 b@41");
    let partitions = |topic| {
        test.records(topic)
            .iter()
            .map(|record| record.partition)
            .collect::<Vec<_>>()
    };
    assert_eq!(partitions("windows"), partitions("in"));
}

#[test]
fn json_gives_a_record_its_timestamp_and_nulls_are_counted() {
    #[derive(Clone, serde::Serialize, serde::Deserialize)]
    struct Order {
        at: i64,
    }
    impl Json for Order {}
    const ORDERS: Topic<String, Order> = Topic::new("orders");
    let mut test =
        TestDriver::new(|app| app.stream_at(ORDERS, |order| order.at).map(|_| 1).to(OUT));
    test.send(ORDERS, "k", Order { at: 42 });
    test.delete(ORDERS, "k");
    assert_eq!(
        test.records("orders")[0].value.as_deref(),
        Some(&br#"{"at":42}"#[..])
    );
    assert_eq!(
        (test.read(OUT), test.counters().nulls),
        (vec![("k".into(), Some(1), 42)], 1)
    );
}

#[test]
fn a_global_table_has_all_partitions() {
    let topology = |app: &Topology| {
        app.stream(IN)
            .join_global(
                &app.global_table(OTHER, "all"),
                |_, value| Some(value.to_string()),
                |_, row| *row,
            )
            .to(OUT);
    };
    let mut test = TestDriver::new(topology).partitions(4);
    (0..4).for_each(|key| test.send(OTHER, key.to_string(), key * 10));
    (0..5).for_each(|key| test.send(IN, "k", key));
    assert_eq!(rows(&mut test, OUT), "k=0 k=10 k=20 k=30");
}

#[test]
fn a_versioned_table_answers_as_of_the_record_and_forgets_old_versions() {
    let topology = |app: &Topology| {
        let rates = app.table_in(OTHER, Store::named("rates").versioned(20.millis()));
        app.stream(IN)
            .left_join("join", &rates, |_, rate| rate.copied().unwrap_or(0))
            .to(OUT);
    };
    let mut test = TestDriver::new(topology);
    [(1, 10), (3, 30), (2, 20), (4, 45), (9, 5)]
        .into_iter()
        .for_each(|(rate, time)| test.send_at(OTHER, "k", rate, time));
    test.crash_and_restore();
    send_all(&mut test, "k@15 k@25 k@30 k@50");
    assert_eq!(
        (rows(&mut test, OUT), test.counters().late),
        ("k=0 k=2 k=3 k=4".into(), 1)
    );
    assert_eq!(
        test.store::<String, i64>("rates").unwrap().get(&"k".into()),
        Ok(Some(4))
    );
}

#[test]
fn a_source_topic_serves_as_the_changelog() {
    let topology = |app: &Topology| {
        app.table_in(IN, Store::named("rows").source_as_changelog())
            .group_by(|_| "n".to_owned())
            .count("n")
            .to(OUT)
    };
    let mut test = TestDriver::new(topology)
        .commit_every(100)
        .property("deserialization.exception.handler", "resume");
    test.send(IN, "a", 1);
    test.pipe(
        "in",
        ottla_streams_core::RawRecord::new(Some("a".into()), Some("bad".into()), 0),
    )
    .unwrap();

    test.commit().unwrap();
    test.send(IN, "b", 1);
    test.crash_and_restore();
    test.send(IN, "a", 2);
    assert_eq!(test.latest(OUT)["n"], 2);
    assert_eq!(test.records("test-rows-changelog"), []);
}

#[test]
fn timers_skip_missed_intervals_and_keep_their_schedule_after_a_crash() {
    let mut test = TestDriver::new(|app| {
        let timed = app.stream(IN).process("timed", &(), |_, (), _, _| Ok(()));
        let tick = |name: &'static str| {
            move |cx: &mut ottla_streams_core::ProcessorContext<'_, String, i64>, _: &(), time| {
                cx.forward(name.to_owned(), time);
                Ok(())
            }
        };
        timed
            .every(10.millis(), tick("stream"))
            .every_by_clock(100.millis(), tick("clock"))
            .to(OUT);
    });
    send_all(&mut test, "k@3 k@9 k@35");
    test.advance_clock(60.millis());

    test.crash_and_restore();
    send_all(&mut test, "k@39 k@40");
    [40, 250, 49, 1]
        .into_iter()
        .for_each(|by: u64| test.advance_clock(by.millis()));
    assert_eq!(
        rows(&mut test, OUT),
        "stream=3 stream=35 stream=40 clock=100 clock=350 clock=400"
    );
}

#[test]
fn the_timer_that_was_due_first_fires_first() {
    let mut test = TestDriver::new(|app| {
        let tick = |interval: u64| {
            move |cx: &mut ottla_streams_core::ProcessorContext<'_, String, i64>, _: &(), time| {
                cx.forward(interval.to_string(), time);
                Ok(())
            }
        };
        app.stream(IN)
            .process("timed", &(), |_, (), _, _| Ok(()))
            .every(7.millis(), tick(7))
            .every(8.millis(), tick(8))
            .to(OUT);
    });
    send_all(&mut test, "k@22 k@47");
    assert_eq!(rows(&mut test, OUT), "7=22 8=22 8=47 7=47");
}

#[test]
fn a_processors_window_store_expires() {
    let mut test = TestDriver::new(|app| {
        let seen = app.window_store::<String, bool>("seen", 10.millis());
        let firsts = app.stream(IN).process("firsts", &seen, |cx, seen, key, _| {
            let now = cx.record().timestamp();
            if seen.fetch(cx, &key, ..)?.is_empty() {
                seen.put(cx, &key, now, &true)?;
                cx.forward(key, now);
            }
            Ok(())
        });
        firsts.to(OUT);
    });
    send_all(&mut test, "a@0 a@5 b@9");
    test.crash_and_restore();
    send_all(&mut test, "a@9 c@10 a@11 b@12");
    assert_eq!(rows(&mut test, OUT), "a=0 b=9 c=10 a=11");
}

#[test]
fn map_async_is_concurrent_up_to_its_limit_and_keeps_order() {
    let running = Arc::new(AtomicUsize::new(0));
    let most = Arc::new(AtomicUsize::new(0));
    let barrier = Arc::new(tokio::sync::Barrier::new(3));
    let seen = most.clone();

    let call = move |value: i64| {
        let running = running.clone();
        let most = most.clone();
        let barrier = barrier.clone();
        async move {
            most.fetch_max(running.fetch_add(1, Ordering::SeqCst) + 1, Ordering::SeqCst);
            // The barrier requires three calls to be in flight at once.
            barrier.wait().await;
            running.fetch_sub(1, Ordering::SeqCst);
            if value == 4 {
                Err("four")
            } else {
                Ok(12 / (value - 2))
            }
        }
    };

    let test = TestDriver::new(|app| app.stream(IN).map_async(3, call).to(OUT));
    let mut test = test
        .commit_every(100)
        .property("processing.exception.handler", "resume");
    (1..=6).for_each(|value| test.send(IN, "k", value));
    assert_eq!(rows(&mut test, OUT), "k=-12 k=12 k=4 k=3");
    assert_eq!(
        (test.counters().failed, seen.load(Ordering::SeqCst)),
        (2, 3)
    );
}

#[test]
fn idle_time_releases_suppressed_rows_and_unmatched_records() {
    let mut test = TestDriver::new(|app| {
        app.table(OTHER)
            .suppress(
                "held",
                2.seconds(),
                Buffer::unbounded().release_after_idle(1.second()),
            )
            .to(OUT);
        let within = Within::of(2.seconds()).close_after_idle(1.second());
        app.stream(IN)
            .left_join_within("join", &app.stream(Topic::new("none")), within, |a, b| {
                format_pair(Some(a), b)
            })
            .to(TEXTS);
    });
    test.send(OTHER, "k", 1);

    test.send(IN, "k", 2);
    test.advance_clock(1999.millis());
    assert_eq!(
        (rows(&mut test, OUT), rows(&mut test, TEXTS)),
        ("".into(), "".into())
    );

    test.advance_clock(2.millis());
    assert_eq!(
        (rows(&mut test, OUT), rows(&mut test, TEXTS)),
        ("k=1".into(), "k=2+null".into())
    );
}

#[test]
fn a_null_value_does_not_make_later_records_late() {
    let input = Topic::<String, Option<i64>>::new("in");
    let sorted = Topic::<String, Option<i64>>::new("out");
    let mut test = TestDriver::new(|app| {
        app.stream(input.clone())
            .in_order("sorted", 10.millis())
            .to(sorted)
    });
    test.send_at(input, "null", None, 100);
    send_all(&mut test, "b@20 a@15 c@30");
    assert_eq!(rows(&mut test, OUT), "null=- a=1 b=1");
}

#[test]
#[ignore = "slow"]
fn thousands_of_simultaneously_due_rows_are_each_emitted_once() {
    const COUNT: usize = 2_500;

    let named = |name: &str| Topic::<String, i64>::named(name);
    let mut test = TestDriver::new(|app| {
        final_counts(app);
        let stream = app.stream(IN);
        let table = app.table(IN);
        table
            .suppress("held", 50.millis(), Buffer::unbounded())
            .to(named("held"));
        stream.in_order("sorted", 50.millis()).to(named("sorted"));

        stream
            .left_join_within(
                "join",
                &app.stream(named("none")),
                Within::of(50.millis()),
                |a, _| *a,
            )
            .to(named("alone"));

        table
            .join_by(
                "by",
                &app.table(OTHER),
                |_| Some("one".to_owned()),
                |_, b| *b,
            )
            .to(named("by"));
    })
    .commit_every(1_000);
    (0..COUNT).for_each(|key| test.send_at(IN, key.to_string(), 1, 1));
    assert_eq!(
        test.store::<String, i64>("counts")
            .unwrap()
            .all_windows(..)
            .unwrap()
            .count(),
        COUNT
    );

    test.send_at(OTHER, "one", 7, 1);
    assert_eq!(test.read(named("by")).len(), COUNT);
    test.send_at(IN, "last", 1, 100);
    assert_eq!(test.read(WINDOWS).len(), COUNT);

    for topic in ["held", "sorted", "alone"] {
        assert_eq!(
            (test.latest(named(topic)).len(), test.records(topic).len()),
            (COUNT, COUNT),
            "{topic}"
        );
    }

    assert_eq!(
        test.store::<String, i64>("counts")
            .unwrap()
            .all_windows(..)
            .unwrap()
            .count(),
        1
    );
}

#[test]
fn queries_find_keys_ranges_windows_and_sessions() {
    let mut test = TestDriver::new(|app| {
        let groups = app.stream(IN).group_by_key();
        groups.count("counts");
        groups
            .window(ten_ms_windows())
            .count(Store::named("windows").retention(30.millis()));
        groups
            .sessions(Sessions::with_gap(10.millis()))
            .count(Store::named("sessions").retention(1.hour()));
    });
    send_all(&mut test, "a@1 b@11 ab@12 a@15 a@22 a@35");

    let counts = test.store::<String, i64>("counts").unwrap();
    assert_eq!(
        (counts.get(&"a".into()), counts.get(&"z".into())),
        (Ok(Some(4)), Ok(None))
    );

    let keys: Vec<_> = counts
        .range("a".to_owned().."b".to_owned())
        .unwrap()
        .map(|entry| entry.unwrap().key)
        .collect();
    assert_eq!(keys, ["a", "ab"]);

    for (store, expected) in [
        ("windows", [(10, 20, 1), (20, 30, 1)]),
        ("sessions", [(1, 1, 1), (15, 22, 2)]),
    ] {
        let found = test
            .store::<String, i64>(store)
            .unwrap()
            .windows(&"a".into(), ..30)
            .unwrap()
            .map(Result::unwrap);
        assert_eq!(
            found
                .map(|entry| (entry.key.start, entry.key.end, entry.value))
                .collect::<Vec<_>>(),
            expected
        );
    }

    assert!(counts.all_windows(..).is_err() && test.store::<String, i64>("missing").is_err());
}
