//! Tests of behavior that Kafka Streams and ksqlDB users have reported as surprising.

use ottla_streams_core::RawRecord;

use super::*;

#[test]
fn a_final_result_comes_with_a_later_record_or_after_idle_time() {
    let mut test = TestDriver::new(final_counts);
    send_all(&mut test, "k@1 k@2");
    test.advance_clock(1.hour());
    assert_eq!(windows(&mut test), "");
    send_all(&mut test, "j@15");
    assert_eq!(windows(&mut test), "k[0,10]=2");

    let idle = ten_ms_windows().close_after_idle(1.second());
    let mut test = TestDriver::new(|app| {
        app.stream(IN)
            .group_by_key()
            .window(idle)
            .count("counts")
            .when_closed()
            .to(WINDOWS)
    });
    send_all(&mut test, "k@1 k@2");
    test.advance_clock(999.millis());
    assert_eq!(windows(&mut test), "");
    test.advance_clock(1.hour());
    assert_eq!(windows(&mut test), "k[0,10]=2");
    // The window stays closed, but idle time must not have closed the next, empty window.
    test.crash_and_restore();
    send_all(&mut test, "k@3 k@11 j@25");
    assert_eq!(
        (windows(&mut test), test.counters().late),
        ("k[10,20]=1".into(), 1)
    );
}

#[test]
fn records_made_late_by_a_future_timestamp_are_counted_kept_and_logged() {
    let mut test = TestDriver::new(|app| {
        app.stream(IN)
            .group_by_key()
            .window(ten_ms_windows())
            .late_to(OUT)
            .count("counts")
            .to(WINDOWS)
    });
    send_all(&mut test, "k@1 j@1000000 k@2 k@12");
    assert_eq!(windows(&mut test), "k[0,10]=1 j[1000000,1000010]=1");
    assert_eq!(
        test.read(OUT),
        [("k".into(), Some(1), 2), ("k".into(), Some(1), 12)]
    );
    assert_eq!(test.counters().late, 2);

    let [warning] = test.warnings()[..] else {
        panic!("{:?}", test.warnings())
    };
    assert!(
        warning.contains("moved to 1000000 by offset 1 of in-0"),
        "{warning}"
    );
}

#[test]
fn only_an_eager_left_join_gives_null_before_the_match() {
    for (within, expected) in [
        (Within::of(10.millis()).eager(), "k=1+null k=1+2"),
        (Within::of(10.millis()), "k=1+2"),
    ] {
        let mut test = TestDriver::new(|app| {
            app.stream(IN)
                .left_join_within("join", &app.stream(OTHER), within, |a, b| {
                    format_pair(Some(a), b)
                })
                .to(TEXTS)
        });
        test.send_at(IN, "k", 1, 0);
        test.send_at(OTHER, "k", 2, 2);
        test.send_at(OTHER, "j", 3, 100);
        assert_eq!(rows(&mut test, TEXTS), expected);
    }
}

#[test]
fn a_null_foreign_key_leaves_no_old_row() {
    for (left, expected) in [(true, "o=0+null"), (false, "o=-")] {
        let mut test = TestDriver::new(|app| {
            let orders = app.table(IN);
            let users = app.table(OTHER);
            let user = |order: &i64| (*order > 0).then(|| "u".to_owned());
            let joined = match left {
                true => orders.left_join_by("join", &users, user, |a, b| format_pair(Some(a), b)),
                false => orders.join_by("join", &users, user, |a, b| format_pair(Some(a), Some(b))),
            };
            joined.to(TEXTS);
        })
        .partitions(3);
        test.send(OTHER, "u", 7);
        test.send(IN, "o", 1);
        assert_eq!(rows(&mut test, TEXTS), "o=1+7");
        test.send(IN, "o", 0);
        test.send(OTHER, "u", 8);
        assert_eq!(rows(&mut test, TEXTS), expected);
    }
}

#[test]
fn table_update_emits_no_intermediate_sum() {
    let mut test = TestDriver::new(|app| {
        app.table(IN)
            .group_by(|_| "all".to_owned())
            .fold(
                "sum",
                0,
                |sum, value| *sum += value,
                |sum, value| *sum -= value,
            )
            .to(OUT);
    });
    [("p", 5), ("q", 3), ("p", 7)]
        .into_iter()
        .for_each(|(key, value)| test.send(IN, key, value));
    assert_eq!(rows(&mut test, OUT), "all=5 all=8 all=10");
}

#[test]
fn a_table_from_another_partitioner_gets_a_warning() {
    let topology = |app: &Topology| {
        app.stream(IN)
            .key_by(i64::to_string)
            .join("join", &app.table(OTHER), |_, row| *row)
            .to(OUT)
    };
    let mut test = TestDriver::new(topology).partitions(2);
    test.send(OTHER, "1", 10);
    assert_eq!(test.warnings(), [""; 0]);
    let mut record = RawRecord::new(Some("1".into()), Some(vec![0; 8].into()), 0);
    record.partition = test.records("other")[0]
        .partition
        .map(|partition| 1 - partition);
    test.pipe("other", record).unwrap();
    assert!(test.warnings()[0].contains("partitioner=murmur2_random"));
    assert_eq!(test.counters().misplaced, 1);
}
