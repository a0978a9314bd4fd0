//! Bugs of Kafka Streams 4.3. `java_compatible_driver` reproduces them, and the oracle checks that
//! against Java.

use super::*;

/// Checks the result in both the default and the Java-compatible mode.
fn check(
    topology: impl Fn(&Topology),
    run: impl Fn(&mut TestDriver) -> String,
    ours: &str,
    javas: &str,
) {
    assert_eq!(run(&mut TestDriver::new(&topology)), ours);
    assert_eq!(run(&mut java_compatible_driver(&topology)), javas);
}

fn windows_after(records: &str) -> impl Fn(&mut TestDriver) -> String {
    move |test| {
        send_all(test, records);
        windows(test)
    }
}

#[test]
fn a_final_result_is_not_lost_when_time_jumps() {
    check(final_counts, windows_after("k@1 j@20"), "k[0,10]=1", "");
}

#[test]
fn a_restart_opens_no_closed_window() {
    let mut test = TestDriver::new(|app| {
        app.stream(IN)
            .group_by_key()
            .window(ten_ms_windows())
            .count("counts")
            .to(WINDOWS)
    });
    send_all(&mut test, "k@1 j@16 k@2");
    test.crash_and_restore();
    send_all(&mut test, "k@3");
    assert_eq!(windows(&mut test), "k[0,10]=1 j[10,20]=1");
}

#[test]
fn two_views_of_one_table_join_into_one_row() {
    let mut test = TestDriver::new(|app| {
        let table = app.table(IN);
        let joined =
            table
                .map(|value| value + 1)
                .join("join", &table.map(|value| value * 10), |a, b| {
                    format_pair(Some(a), Some(b))
                });
        joined.to(TEXTS);
        joined.group_by(|_| "all".to_owned()).count("rows").to(OUT);
    });
    test.send(IN, "k", 1);
    test.delete(IN, "k");
    assert_eq!(rows(&mut test, TEXTS), "k=2+10 k=-");
    assert_eq!(rows(&mut test, OUT), "all=1 all=0");
}

#[test]
fn a_new_row_has_no_old_value_to_subtract() {
    let topology = |app: &Topology| {
        app.stream(IN)
            .group_by_key()
            .count("counts")
            .group_by(|_| "keys".to_owned())
            .count("keys")
            .to(OUT)
    };
    let run = |test: &mut TestDriver| {
        send_all(test, "a@0 b@0 c@0");
        rows(test, OUT)
    };
    check(
        topology,
        run,
        "keys=1 keys=2 keys=3",
        "keys=1 keys=1 keys=1",
    );
}

#[test]
fn a_suppression_forwards_the_old_value_that_it_has_emitted() {
    let topology = |app: &Topology| {
        let held = app
            .table(IN)
            .suppress("held", 10.millis(), Buffer::unbounded());
        held.group_by_with_key(|key, _| key.clone())
            .fold(
                "sums",
                0,
                |sum, value| *sum += value,
                |sum, value| *sum -= value,
            )
            .to(OUT);
    };

    let run = |test: &mut TestDriver| {
        [(1, 0), (2, 10), (3, 11), (4, 21)]
            .into_iter()
            .for_each(|(value, timestamp)| test.send_at(IN, "k", value, timestamp));
        rows(test, OUT)
    };
    check(topology, run, "k=2 k=4", "k=2 k=3");
}

#[test]
fn a_session_lives_for_its_whole_gap() {
    let topology = |app: &Topology| {
        app.stream(IN)
            .group_by_key()
            .sessions(Sessions::with_gap(10.millis()))
            .count("visits")
            .to(WINDOWS)
    };
    check(
        topology,
        windows_after("k@0 j@10 k@10"),
        "k[0,0]=1 j[10,10]=1 k[0,0]=- k[0,10]=2",
        "k[0,0]=1 j[10,10]=1 k[10,10]=1",
    );
}

#[test]
fn a_sliding_window_is_suppressed_until_its_last_millisecond() {
    let topology = |app: &Topology| {
        let counts = app
            .stream(IN)
            .group_by_key()
            .window(Sliding::of(10.millis()))
            .count("counts");
        counts
            .suppress_until_closed("held", Buffer::unbounded())
            .to(WINDOWS);
    };
    check(
        topology,
        windows_after("k@20 k@20 j@21"),
        "k[10,20]=2",
        "k[10,20]=1 k[10,20]=2 j[11,21]=1",
    );
}

#[test]
fn unmatched_join_record_is_emitted_when_its_window_closes() {
    let topology = |app: &Topology| {
        app.stream(IN)
            .left_join_within(
                "join",
                &app.stream(OTHER),
                Within::of(10.millis()),
                |a, b| format_pair(Some(a), b),
            )
            .to(TEXTS);
    };
    let run = |test: &mut TestDriver| {
        send_all(test, "a@0 b@5 c@9 d@11 e@16");
        rows(test, TEXTS)
    };
    check(topology, run, "a=1+null b=1+null", "a=1+null");
}

#[test]
fn a_foreign_key_that_moves_to_a_missing_row_deletes_the_result() {
    let topology = |app: &Topology| {
        app.table(IN)
            .join_by(
                "join",
                &app.table(OTHER),
                |value| Some((value / 10).to_string()),
                |a, b| a + b,
            )
            .to(OUT)
    };

    let run = |test: TestDriver| {
        let mut test = test.commit_every(100);
        test.send(OTHER, "1", 100);
        test.send(IN, "k", 10);
        test.commit().unwrap();
        // The second update arrives before the subscription response to the first.
        test.send(IN, "k", 20);
        test.send(IN, "k", 21);
        rows(&mut test, OUT)
    };
    assert_eq!(
        (
            run(TestDriver::new(topology)),
            run(java_compatible_driver(topology))
        ),
        ("k=110 k=-".into(), "k=110".into())
    );
}
