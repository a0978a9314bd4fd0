//! Randomized tests with caching, partitions and crashes. `OTTLA_HISTORIES` sets the run count.

use std::collections::BTreeMap;

use ottla_wire::common::random::Random;

use super::*;

/// A test record: (sent to `OTHER`, key, value, timestamp).
type Input = (bool, String, Option<i64>, i64);
type Rows = BTreeMap<String, i64>;

const SIZE: i64 = 10;

fn seeds() -> std::ops::Range<u64> {
    0..std::env::var("OTTLA_HISTORIES").map_or(12, |count| count.parse().unwrap())
}

fn inputs(random: &mut Random) -> Vec<Input> {
    let mut time = 0;
    let mut input = || {
        time += [0, 1, 2, 5, 10][random.below(5) as usize];
        let value = (!random.one_in(5)).then(|| random.below(24) as i64);
        (
            random.one_in(3),
            random.below(4).to_string(),
            value,
            (time - (random.below(3) * random.below(12)) as i64).max(0),
        )
    };
    (0..60).map(|_| input()).collect()
}

fn send(test: &mut TestDriver, (is_other, key, value, time): &Input) {
    test.send_at(
        Topic::<String, Option<i64>>::new(if *is_other { "other" } else { "in" }),
        key,
        *value,
        *time,
    );
}

fn topic_named(name: &str) -> Topic<String, i64> {
    Topic::named(name)
}

fn foreign_key(value: &i64) -> Option<String> {
    (value % 6 < 5).then(|| (value % 6).to_string())
}

fn mix(left: Option<&i64>, right: Option<&i64>) -> i64 {
    left.map_or(0, |left| left + 1) * 1000 + right.map_or(0, |right| right + 1)
}

/// Outputs a table and the sum of its rows, which exposes any incorrect old value.
fn publish<K: ottla_streams_core::Data>(name: &str, table: &Table<K, i64>, key: fn(&K) -> String) {
    table
        .changes()
        .key_by_with_key(move |old, _| key(&old))
        .to(Topic::named(name));
    let sum = table.group_by(|_| "sum".to_owned()).fold(
        format!("{name}-sum"),
        0,
        |sum, value| *sum += value,
        |sum, value| *sum -= value,
    );
    sum.to(topic_named(&format!("{name}-sum")));
}

fn window_key(window: &Windowed<String>) -> String {
    format!("{} {} {}", window.key, window.start, window.end)
}

fn build_full_topology(app: &Topology, grace: std::time::Duration) {
    let size = (SIZE as u64).millis();
    let idle = 1.hour();
    let left = app.table(IN);
    let right = app.table(OTHER);
    let stream = app.stream(IN);
    let counts = stream
        .group_by(|value| (value % 4).to_string())
        .count("counts");
    let sums = stream
        .group_by_key()
        .reduce("sums", |sum, value| *sum += value);

    let tables = [
        ("counts", counts.clone()),
        ("even", sums.filter(|sum| sum % 2 == 0)),
        (
            "inner",
            left.join("inner", &right, |a, b| mix(Some(a), Some(b))),
        ),
        ("outer", counts.outer_join("outer", &right, mix)),
        (
            "views",
            left.filter(|value| value % 2 == 0).outer_join(
                "views",
                &left.filter(|value| value % 3 == 0),
                mix,
            ),
        ),
        (
            "by",
            left.join_by("by", &right, foreign_key, |a, b| mix(Some(a), Some(b))),
        ),
        (
            "left-by",
            left.left_join_by("left-by", &counts, foreign_key, |a, b| mix(Some(a), b)),
        ),
        (
            "held",
            left.suppress("held", size, Buffer::unbounded().release_after_idle(idle)),
        ),
    ];

    tables
        .iter()
        .for_each(|(name, table)| publish(name, table, String::clone));

    let groups = stream.group_by_key();
    let windows = [
        (
            "hopping",
            groups
                .window(
                    Hopping::of(size, 4.millis())
                        .grace(grace)
                        .close_after_idle(idle),
                )
                .count("hopping"),
        ),
        (
            "sliding",
            groups
                .window(Sliding::of(size).grace(grace).close_after_idle(idle))
                .count("sliding"),
        ),
        (
            "sessions",
            groups
                .sessions(Sessions::with_gap(size).grace(grace).close_after_idle(idle))
                .count("sessions"),
        ),
    ];

    for (name, table) in windows {
        publish(name, &table, window_key);
        publish(&format!("final-{name}"), &table.when_closed(), window_key);
    }

    let within = Within::between(size, 3.millis())
        .grace(grace)
        .close_after_idle(idle);
    stream
        .outer_join_within("within", &app.stream(OTHER), within, mix)
        .to(topic_named("within"));
}

/// Computes each table's expected final contents, assuming no late records.
fn expected_tables(inputs: &[Input]) -> BTreeMap<String, Rows> {
    let table = |is_other| -> Rows {
        let last: BTreeMap<_, _> = inputs
            .iter()
            .filter(|input| input.0 == is_other)
            .map(|input| (input.1.clone(), input.2))
            .collect();
        last.into_iter()
            .filter_map(|(key, value)| Some((key, value?)))
            .collect()
    };

    let left = table(false);
    let right = table(true);
    let mut counts = Rows::new();
    let mut sums = Rows::new();
    let mut times = BTreeMap::<_, Vec<i64>>::new();

    for (key, value, time) in records(inputs, false) {
        *counts.entry((value % 4).to_string()).or_default() += 1;
        *sums.entry(key.clone()).or_default() += value;
        times.entry(key).or_default().push(time);
    }

    let only = |rows: &Rows, divisor: i64| -> Rows {
        rows.clone()
            .into_iter()
            .filter(|(_, value)| value % divisor == 0)
            .collect()
    };
    let outer = |a: &Rows, b: &Rows| -> Rows {
        a.keys()
            .chain(b.keys())
            .map(|key| (key.clone(), mix(a.get(key), b.get(key))))
            .collect()
    };

    let by = |other: &Rows, keeps: bool| -> Rows {
        let found = left.iter().map(|(key, value)| {
            (
                key,
                value,
                foreign_key(value).and_then(|key| other.get(&key)),
            )
        });
        found
            .filter(|row| keeps || row.2.is_some())
            .map(|(key, value, row)| (key.clone(), mix(Some(value), row)))
            .collect()
    };

    let mut hopping = Rows::new();
    let mut sliding = Rows::new();
    let mut sessions = Rows::new();
    for (key, mut times) in times {
        times.sort_unstable();
        let add = |rows: &mut Rows, start: i64, end: i64, last: i64| {
            let count = times
                .iter()
                .filter(|time| (start..=last).contains(time))
                .count() as i64;
            rows.extend((count > 0).then(|| (format!("{key} {start} {end}"), count)));
        };

        (0..=times[times.len() - 1])
            .step_by(4)
            .for_each(|start| add(&mut hopping, start, start + SIZE, start + SIZE - 1));
        times
            .iter()
            .flat_map(|time| [(time - SIZE).max(0), time + 1])
            .for_each(|start| add(&mut sliding, start, start + SIZE, start + SIZE));

        times.chunk_by(|a, b| b - a <= SIZE).for_each(|run| {
            add(
                &mut sessions,
                run[0],
                run[run.len() - 1],
                run[run.len() - 1],
            )
        });
    }

    let tables = [
        ("even", only(&sums, 2)),
        (
            "inner",
            outer(&left, &right)
                .into_iter()
                .filter(|(key, _)| left.contains_key(key) && right.contains_key(key))
                .collect(),
        ),
        ("outer", outer(&counts, &right)),
        ("views", outer(&only(&left, 2), &only(&left, 3))),
        ("by", by(&right, false)),
        ("left-by", by(&counts, true)),
        ("counts", counts),
        ("held", left),
    ];

    let windows = [
        ("hopping", hopping),
        ("sliding", sliding),
        ("sessions", sessions),
    ];
    let finals = windows
        .clone()
        .map(|(name, rows)| (format!("final-{name}"), rows));
    tables
        .into_iter()
        .chain(windows)
        .map(|(name, rows)| (name.to_owned(), rows))
        .chain(finals)
        .collect()
}

fn records(inputs: &[Input], is_other: bool) -> Vec<(String, i64, i64)> {
    inputs
        .iter()
        .filter(|input| input.0 == is_other)
        .filter_map(|(_, key, value, time)| Some((key.clone(), (*value)?, *time)))
        .collect()
}

fn expected_join_pairs(inputs: &[Input]) -> Vec<(String, Option<i64>, i64)> {
    let left = records(inputs, false);
    let right = records(inputs, true);
    let mut pairs = Vec::new();
    let near = |a: &(String, i64, i64), b: &(String, i64, i64)| {
        a.0 == b.0 && (a.2 - SIZE..=a.2 + 3).contains(&b.2)
    };

    for a in &left {
        pairs.extend(
            right
                .iter()
                .filter(|b| near(a, b))
                .map(|b| (a.0.clone(), Some(mix(Some(&a.1), Some(&b.1))), a.2.max(b.2))),
        );
        pairs.extend(
            (!right.iter().any(|b| near(a, b)))
                .then(|| (a.0.clone(), Some(mix(Some(&a.1), None)), a.2)),
        );
    }

    pairs.extend(
        right
            .iter()
            .filter(|b| !left.iter().any(|a| near(a, b)))
            .map(|b| (b.0.clone(), Some(mix(None, Some(&b.1))), b.2)),
    );
    pairs
}

#[test]
fn final_tables_match_batch_computation() {
    for seed in seeds() {
        let mut random = Random::new(seed);
        let inputs = inputs(&mut random);
        let mut test = TestDriver::new(|app| build_full_topology(app, 1.second()))
            .partitions(1 + random.below(3) as usize)
            .commit_every([1, 5, 40][random.below(3) as usize])
            .property(
                "statestore.cache.max.bytes",
                ["0", "500", "1000000"][random.below(3) as usize],
            );

        for input in &inputs {
            send(&mut test, input);
            if random.one_in(20) {
                test.crash_and_restore();
            }
        }

        test.advance_clock(1.hour());
        for (name, rows) in expected_tables(&inputs) {
            assert_eq!(
                test.latest(topic_named(&name)),
                rows,
                "{name} with seed {seed}"
            );

            let sum = test
                .latest(topic_named(&format!("{name}-sum")))
                .get("sum")
                .copied()
                .unwrap_or(0);
            assert_eq!(
                sum,
                rows.values().sum::<i64>(),
                "the sum of {name} with seed {seed}"
            );
            assert!(
                !name.starts_with("final") || test.records(&name).len() == rows.len(),
                "{name} repeats a result with seed {seed}"
            );
        }

        let mut pairs = test.read(topic_named("within"));
        for pair in expected_join_pairs(&inputs) {
            pairs.remove(
                pairs
                    .iter()
                    .position(|found| *found == pair)
                    .unwrap_or_else(|| panic!("{pair:?} is missing with seed {seed}")),
            );
        }

        // Like in Java, a record whose window has passed is emitted immediately as unmatched.
        let came_late = |at: usize| {
            inputs[..at]
                .iter()
                .any(|earlier| earlier.3 > inputs[at].3 + 3)
        };

        for (key, value, time) in pairs {
            let is_it = |at: usize| (&inputs[at].1, inputs[at].3) == (&key, time) && came_late(at);
            let is_alone = value.is_some_and(|value| value < 1000 || value % 1000 == 0);
            assert!(
                is_alone && (0..inputs.len()).any(is_it),
                "{key} has {value:?} too with seed {seed}"
            );
        }
    }
}

#[test]
#[ignore = "slow"]
fn output_is_identical_after_crashes_even_with_late_records() {
    for seed in seeds() {
        let mut random = Random::new(seed);
        let [mut calm, mut crashing] =
            [(); 2].map(|()| TestDriver::new(|app| build_full_topology(app, (seed % 3).millis())));
        for input in inputs(&mut random).iter().take(30) {
            send(&mut calm, input);
            send(&mut crashing, input);
            if random.one_in(8) {
                crashing.crash_and_restore();
            }
        }
        for topic in calm.topics() {
            assert_eq!(
                calm.records(topic),
                crashing.records(topic),
                "{topic} with seed {seed}"
            );
        }
    }
}
