//! Tests that the fast path and the operators give the same records, log entries and errors.

use std::sync::Arc;
use std::time::Duration;

use ottla_sql_functions::Budget;
use ottla_streams_core::{Bytes, Counters, RawRecord, RecordHeader, TestDriver};
use ottla_wire::common::random::Random;

use super::rig::{TestEngine, capturing_log};
use crate::run::shortcut::JsonFastPath;
use crate::{Incident, PersistentQuery};

const COLUMNS: &str = "n INT, big BIGINT, s STRING, ok BOOLEAN, d DOUBLE, m DECIMAL(4,1), words \
                       ARRAY<STRING>, t BIGINT";
/// Per source: the columns to prepend to `COLUMNS`, and extra WITH properties.
const SOURCES: [(&str, &str); 9] = [
    ("k STRING KEY,", ""),
    ("k STRING KEY,", ", TIMESTAMP='t'"),
    ("k STRING KEY, h BYTES HEADER('h'),", ""),
    ("k INT KEY,", ""),
    ("k BIGINT KEY,", ", TIMESTAMP='k'"),
    ("k DOUBLE KEY,", ""),
    ("k STRING KEY,", ", KEY_FORMAT='JSON'"),
    (
        "k STRING KEY,",
        ", WINDOW_TYPE='TUMBLING', WINDOW_SIZE='1 SECOND'",
    ),
    ("", ""),
];
/// Query texts to append to `CREATE STREAM o`. `k,` is removed for keyless sources.
const QUERIES: [&str; 10] = [
    "AS SELECT * FROM i WHERE n >= 5",
    "AS SELECT * FROM i",
    "AS SELECT *, ROWTIME AS at_ms FROM i WHERE ok",
    "AS SELECT k, s, n AS renamed, s AS again, m FROM i WHERE s <> 'x' AND big BETWEEN 0 AND 9",
    "AS SELECT k, n, big FROM i WHERE 10 / n > 1",
    "AS SELECT k, s, 10 / n AS part, UCASE(s) AS loud, d * 2 AS twice, CAST(s AS INT) AS number \
     FROM i",
    "AS SELECT k, words, STRUCT(a := n, b := words[1]) AS whole, ROWOFFSET AS place FROM i WHERE \
     ROWTIME > 2",
    "AS SELECT k, s, AS_VALUE(k) AS own FROM i WHERE k IS NOT NULL",
    "WITH (KEY_FORMAT='JSON') AS SELECT k, ok, d FROM i",
    "WITH (KEY_FORMAT='KAFKA') AS SELECT k, t, s FROM i WHERE m IS NULL",
];
const KEYS: [&[u8]; 9] = [
    b"k",
    b"",
    b"\xc3\xa9",
    b"four",
    b"\0\0\0\0\0\0\0\x09",
    b"\xff\xf8\0\0\0\0\0\x01",
    b" \"k\"",
    b"\"k\"\0\0\0\0\0\0\0\x01",
    b"not \xff UTF-8",
];
/// The JSON field name and mostly valid sample values for each of `COLUMNS`.
const MEMBERS: [(&str, &str); 8] = [
    ("n", "0|1|5|7|-0|05|2.9|4294967303|\"6\""),
    ("BIG", "0|3|-3|9223372036854775807|1e0"),
    (
        "s",
        r#""x"|"12"|""|"é😀"|"a\u0041\n"|"a text of forty letters, more or less."|12|{"a": [1]}"#,
    ),
    ("Ok", "true|true|false"),
    ("d", "1|1.50|-0.0|1e300|\"NaN\""),
    ("m", "1|1.25|null"),
    ("words", r#"[]|["a", 1]|[null]"#),
    ("t", "0|4|9|1700000000000|-1"),
];

fn pick<T: Copy>(random: &mut Random, all: &[T]) -> T {
    all[random.below(all.len() as u64) as usize]
}

fn any_value(random: &mut Random) -> Option<Bytes> {
    let mut members = Vec::new();
    for (name, values) in MEMBERS {
        let value = pick(random, &Vec::from_iter(values.split('|')));
        match random.below(60) {
            0 | 1 => {}
            2 => members.push(format!(
                "\"{name}\":{}",
                pick(random, &["null", "\"text\"", "[]", "true", "1000", "1x"])
            )),
            3 => members.extend([
                format!("\"{}\":{value}", name.to_uppercase()),
                format!("\"{}\":null", name.to_lowercase()),
            ]),
            4 | 5 => members.extend([
                r#""other": {"n": 1}"#.to_owned(),
                format!("\"{name}\" : {value} "),
            ]),
            _ => members.push(format!("\"{name}\":{value}")),
        }
    }

    if random.one_in(5) {
        random.shuffle(&mut members);
    }

    let mut value = format!("{{{}}}", members.join(",")).into_bytes();
    match random.below(30) {
        0 => return None,
        1 => value.truncate(random.below(value.len() as u64) as usize),
        2 => value.extend(b" and more"),
        3 => value.extend(b"\xff"),
        _ => {}
    }

    Some(value.into())
}

fn any_record(random: &mut Random) -> RawRecord {
    let key = (!random.one_in(8)).then(|| Bytes::from_static(pick(random, &KEYS)));
    let mut record = RawRecord::new(key, any_value(random), random.below(30) as i64 - 1);
    record
        .headers
        .extend(random.one_in(3).then(|| RecordHeader {
            key: "h".into(),
            value: Some("v".into()),
        }));
    record
}

#[derive(Debug, PartialEq)]
struct Outcome {
    results: Vec<RawRecord>,
    dead_letters: Vec<RawRecord>,
    incidents: Vec<Incident>,
    counters: Counters,
    error: Option<String>,
}

fn run_query(query: &PersistentQuery, has_shortcut: bool, seed: u64) -> Outcome {
    let (incidents, log) = capturing_log();
    let driver = TestDriver::new(|app| {
        if has_shortcut {
            query.build(app, &log)
        } else {
            drop(query.build_operators(app, &log))
        }
    });

    let mut driver = driver
        .partitions(3)
        .property("errors.dead.letter.queue.topic.name", "dead");
    for stage in ["deserialization", "processing"] {
        driver
            .set(
                &format!("{stage}.exception.handler"),
                "LogAndContinueExceptionHandler",
            )
            .unwrap();
    }

    let random = &mut Random::new(seed);
    let error = (0..150)
        .find_map(|_| driver.pipe("i", any_record(random)).err())
        .map(|error| error.to_string());
    let results = driver.records("O").to_vec();
    let dead_letters = driver.records("dead").to_vec();
    let incidents = incidents.lock().clone();
    Outcome {
        results,
        dead_letters,
        incidents,
        counters: driver.counters(),
        error,
    }
}

fn test_engine((columns, properties): (&str, &str)) -> TestEngine {
    TestEngine::from_sql(&format!(
        "CREATE STREAM i ({columns} {COLUMNS}) WITH (KAFKA_TOPIC='i', PARTITIONS=3, \
         VALUE_FORMAT='JSON'{properties});"
    ))
}

fn has_shortcut(query: &PersistentQuery) -> bool {
    JsonFastPath::new(&query.step, query.output.as_ref().unwrap()).is_some()
}

#[test]
#[ignore = "slow"]
fn fast_path_matches_the_operators() {
    let mut seed = 0;
    let mut over_budget = 0;
    for source in SOURCES {
        let has_key = !source.0.is_empty();
        for text in QUERIES
            .into_iter()
            .filter(|text| has_key || !(text.contains("KEY_FORMAT") || text.contains("(k)")))
        {
            for is_strict in [false, true] {
                let mut rig = test_engine(source);
                let text = if has_key {
                    text.to_owned()
                } else {
                    text.replace(" k,", "")
                };

                if is_strict {
                    // Vary the limit, so that for some seeds only rows with long strings exceed it.
                    let budget =
                        Budget::new(40 + seed as usize % 7 * 15, usize::MAX, Duration::MAX);
                    rig.engine = rig.engine.with_budgets(Arc::default(), Arc::new(budget));
                    rig.session
                        .insert("ksql.timestamp.throw.on.invalid".into(), "true".into());
                }

                rig.run(&format!("CREATE STREAM o {text};"));
                let query = rig.engine.queries().next().unwrap();
                assert!(has_shortcut(query), "{source:?} {text}");
                seed += 1;
                let expected = run_query(query, false, seed);
                assert_eq!(
                    run_query(query, true, seed),
                    expected,
                    "seed {seed}: {source:?} {text}"
                );
                assert!(
                    is_strict || !expected.results.is_empty() && !expected.incidents.is_empty(),
                    "{source:?} {text}: {expected:?}"
                );
                over_budget += expected.counters.failed;
            }
        }
    }

    assert!(over_budget > 0);
}

#[test]
fn only_deterministic_json_mappings_use_the_fast_path() {
    for text in [
        "AS SELECT * FROM i WHERE RANDOM() < 0.5",
        "AS SELECT k, UUID() AS id FROM i",
        "AS SELECT * FROM i PARTITION BY n",
        "AS SELECT k, EXPLODE(words) AS item FROM i",
        "WITH (VALUE_FORMAT='AVRO') AS SELECT * FROM i",
        "WITH (WRAP_SINGLE_VALUE=false) AS SELECT k, n FROM i",
        "WITH (TIMESTAMP='t') AS SELECT * FROM i",
    ] {
        let mut rig = test_engine(SOURCES[0]);
        rig.run(&format!("CREATE STREAM o {text};"));
        assert!(
            !has_shortcut(rig.engine.queries().next().unwrap()),
            "{text}"
        );
    }
}
