//! Tests which records ad-hoc queries read, and that schema inference does not affect results.

use ottla_client_core::{ClientConfig, ClientKind, Producer, ProducerRecord, RecordHeader};

use crate::shell::TestEnv;

/// More records than the sample used for schema inference.
const RECORD_COUNT: usize = 21_000;
const MIDDLE: usize = 15_000;

/// Creates a topic filled with the `usual` value, with the `middle` values halfway through.
fn create_topic_with_outliers(place: &TestEnv, topic: &str, usual: &str, middle: &[&str]) {
    let mut records = vec![usual; RECORD_COUNT];
    records[MIDDLE..][..middle.len()].copy_from_slice(middle);
    place.topic(topic, 1, &records);
}

/// Writes (partition, timestamp, value) records with the key `k` and a header.
fn produce(place: &TestEnv, topic: &str, records: &[(i32, i64, Option<&str>)]) {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    runtime.block_on(async {
        let config = ClientConfig::builder(ClientKind::Producer)
            .property("bootstrap.servers", place.brokers.as_str());
        let producer = Producer::connect(&config.build().unwrap()).await.unwrap();
        let headers = [RecordHeader {
            key: "h".into(),
            value: Some("v".into()),
        }];

        for &(partition, timestamp, value) in records {
            let partition = Some(partition);
            let timestamp = Some(timestamp);
            let key = Some(&b"k"[..]);
            let value = value.map(str::as_bytes);
            let record = ProducerRecord {
                topic,
                partition,
                timestamp,
                key,
                value,
                headers: &headers,
            };
            producer.send(record).await.unwrap().wait().await.unwrap();
        }
    });
}

#[test]
#[ignore = "slow"]
fn records_outside_the_sample_decide_the_types_too() {
    let place = TestEnv::start_with(&[]);
    let usual = r#"{"n":1,"r":null,"t":"2024-01-01T10:00:00","o":{"x":1}}"#;
    create_topic_with_outliers(
        &place,
        "t",
        usual,
        &[
            r#"{"n":2.0,"r":9,"late":5,"o":{"x":1,"y":2}}"#,
            r#"{"r":10,"t":"soon"}"#,
        ],
    );
    assert_eq!(
        place.rows("SELECT MAX(r) r, COUNT(late) l, SUM(o.y) y FROM t"),
        ["{R:10,L:1,Y:2}"]
    );
    assert_eq!(
        place.rows("SELECT SUM(y) y FROM (SELECT o.* FROM t) fields"),
        ["{Y:2}"]
    );
    assert_eq!(place.rows("SELECT MIN(n / 2) h FROM t"), ["{H:0.5}"]);

    let ran = place.ask("SELECT MAX(t) t FROM t");
    assert!(
        ran.out == "{\"T\":\"soon\"}\n" && ran.err.contains("TRY_CAST(T AS TIMESTAMP)"),
        "{ran:?}"
    );

    // The first rows are emitted long before the outliers in the middle are read.
    let rows = place.rows("SELECT n FROM t");
    assert_eq!((rows.len(), &*rows[0]), (RECORD_COUNT, "{N:1.0}"));

    // With too little memory to hold the rows, the query checks the records ahead.
    for (column, first) in [("n", "{\"N\":1.0}"), ("o.x", "{\"X\":1}")] {
        let out = place.ok(&format!(
            "ottla sql --max-memory 8 --output json 'SELECT {column} FROM t'"
        ));
        assert_eq!(
            (out.lines().count(), out.lines().next()),
            (RECORD_COUNT, Some(first))
        );
    }

    let ran = place.ask("SELECT n FROM t LIMIT 20000");
    assert_eq!(
        (ran.code, ran.out.lines().count()),
        (Some(1), 20_000),
        "{}",
        ran.err
    );
    assert!(
        ran.err.contains("offset 15000")
            && ran.err.contains("N DOUBLE")
            && ran.err.contains("incomplete"),
        "{}",
        ran.err
    );

    let ran = place.ask("SELECT n / 2 h FROM t LIMIT 1");
    assert!(
        ran.out == "{\"H\":0}\n" && ran.err.contains("N was inferred to be an integer"),
        "{ran:?}"
    );
}

#[test]
#[ignore = "slow"]
fn a_field_that_a_query_does_not_name_does_not_matter() {
    let place = TestEnv::start_with(&["schema-registry"]);
    create_topic_with_outliers(
        &place,
        "t",
        r#"{"n":1,"b":1,"o":{"x":1,"y":1}}"#,
        &[r#"{"n":1,"b":"s","c":1,"o":{"x":1,"y":"s"}}"#],
    );
    let ran = place.ask("SELECT n, o.x FROM t LIMIT 20000");
    assert_eq!((ran.code, &*ran.err), (Some(0), ""));

    // The latest schema uses an integer, which cannot hold the older record's fractional value.
    place.ok("ottla schemas config grown-value --level NONE --allow-new");
    for (sql_type, value) in [("double", "1.5"), ("int", "1")] {
        let fields =
            format!(r#"{{"name": "id", "type": "int"}}, {{"name": "x", "type": "{sql_type}"}}"#);
        let schema = format!(r#"{{"type": "record", "name": "R", "fields": [{fields}]}}"#);
        place.ok(&format!(
            r#"echo '{schema}' >r.avsc; echo '{{"id": 1, "x": {value}}}' | ottla produce grown --create --value-schema r.avsc"#
        ));
    }
    assert_eq!(place.rows("SELECT SUM(id) s FROM grown"), ["{S:2}"]);
    assert_eq!(place.rows("SELECT COUNT(*) n FROM grown"), ["{N:2}"]);
    assert_eq!(place.rows("SELECT x FROM grown"), ["{X:1.0}", "{X:1.5}"]);
}

#[test]
#[ignore = "slow"]
fn mixed_numbers_and_strings_are_not_compared_silently() {
    let place = TestEnv::start_with(&[]);
    create_topic_with_outliers(
        &place,
        "t",
        r#"{"p":"N/A"}"#,
        &[r#"{"p":9}"#, r#"{"p":10}"#],
    );
    let ran = place.ask("SELECT MIN(p) p FROM t");
    assert!(
        ran.err.contains("P of t mixes numbers") && ran.err.contains("TRY_CAST(P AS DOUBLE)"),
        "{ran:?}"
    );
    let ran = place.ask("SELECT MIN(TRY_CAST(p AS DOUBLE)) p FROM t");
    assert_eq!((&*ran.out, &*ran.err), ("{\"P\":9.0}\n", ""));
}

#[test]
fn blank_values_are_ignored_and_invalid_ones_reported() {
    let place = TestEnv::start_with(&[]);
    place.topic(
        "blanks",
        1,
        &[r#"{"a": 1}"#, "", r#"{"a": 1}"#, "  ", r#"{"a": 2}"#],
    );
    assert_eq!(
        place.rows("SELECT a, COUNT(*) n FROM blanks GROUP BY a"),
        ["{A:1,N:2}", "{A:2,N:1}"]
    );
    assert_eq!(
        place.rows("SELECT a FROM blanks EMIT CHANGES LIMIT 3"),
        ["{A:1}", "{A:1}", "{A:2}"]
    );

    place.topic(
        "odd",
        1,
        &[
            r#"{"a": 1}"#,
            r#"{"a": 1, "b": [}"#,
            r#"{"a": 1}"#,
            "junk",
            r#"{"a": 2}"#,
        ],
    );
    let ran = place.ask("SELECT COUNT(*) n FROM odd x JOIN odd y ON x.a = y.a");
    assert!(
        ran.code == Some(1)
            && ran.out == "{\"N\":5}\n"
            && ran.err.ends_with("could not be read: 2\n"),
        "{ran:?}"
    );
    let ran = place.ask("SET 'ksql.fail.on.deserialization.error'='true'; SELECT a FROM odd");
    assert!(
        ran.code == Some(1)
            && ran.out.starts_with(r#"{"error":"#)
            && ran.err.contains("cannot read odd, partition 0, offset 1"),
        "{ran:?}"
    );
}

#[test]
fn lines_of_csv_get_a_declaration_that_works() {
    let place = TestEnv::start_with(&[]);
    place.topic("lines", 1, &["ann;1", "bob;2"]);
    assert!(
        place
            .ask("SELECT name FROM lines")
            .err
            .contains("DELIMITED")
    );
    let hint = place.ask("SELECT * FROM lines").err;
    let declaration = &hint[hint.find("CREATE").expect(&hint)..];
    assert_eq!(
        place.rows(&format!(
            "{declaration} SELECT c2 FROM lines WHERE c1 = 'bob'"
        )),
        ["{C2:2}"]
    );
}

#[test]
fn bounds_prune_reads_without_losing_out_of_order_records() {
    let place = TestEnv::start_with(&[]);
    place.ok("ottla topics create t --partitions 2 --config retention.ms=-1");

    // A query that reads the junk exits with 1.
    let [junk, a, b, c] = ["junk", r#"{"n": 1}"#, r#"{"n": 2}"#, r#"{"n": 3000}"#].map(Some);
    produce(
        &place,
        "t",
        &[
            (0, 1_000, junk),
            (0, 3_000, a),
            (0, 9_000, junk),
            (0, 2_000, b),
            (1, 1_500, c),
        ],
    );
    assert_eq!(place.ask("SELECT n FROM t").code, Some(1));
    assert_eq!(
        place.rows("SELECT n FROM t WHERE ROWTIME BETWEEN 2000 AND 3000"),
        ["{N:1}", "{N:2}"]
    );
    assert_eq!(
        place.rows("SELECT n FROM t WHERE ROWPARTITION = 1"),
        ["{N:3000}"]
    );
    assert_eq!(place.rows("SELECT n FROM t WHERE ROWOFFSET > 2"), ["{N:2}"]);
    assert_eq!(place.rows("SELECT n FROM t WHERE ROWTIME > 9000"), [""; 0]);

    let timed = "CREATE STREAM s (n BIGINT, h BYTES HEADER('h')) WITH (KAFKA_TOPIC='t', \
                 VALUE_FORMAT='JSON', TIMESTAMP='n');";
    assert_eq!(
        place.rows(&format!(
            "{timed} SELECT * FROM s WHERE ROWTIME > 2500 AND ROWPARTITION = 1"
        )),
        ["{N:3000,H:dg==}"]
    );
}

#[test]
#[ignore = "slow"]
fn records_that_are_deleted_ahead_of_a_query_are_not_lost_in_silence() {
    let place = TestEnv::start_with(&[]);
    place.topic("t", 1, &vec!["x".repeat(1_000); RECORD_COUNT]);
    // The query blocks on its output pipe mid-topic until the remaining records are deleted.
    let ran = place.run(
        r#"echo '{"version": 1, "partitions": [{"topic": "t", "partition": 0, "offset": 20900}]}' >offsets.json
        ottla sql --output json 'SELECT * FROM t LIMIT 30000' | {
            read -r first
            kafka-delete-records --bootstrap-server "$KAFKA_BOOTSTRAP_SERVERS" --offset-json-file offsets.json >&2
            wc -l
        }"#,
    );
    assert!(
        ran.out.trim().parse::<usize>().unwrap() < RECORD_COUNT - 1
            && ran.err.contains("were deleted while the query ran"),
        "{ran:?}"
    );
    assert_eq!(place.ask("SELECT COUNT(*) FROM t").err, "");
}

#[test]
fn a_table_has_the_last_record_of_each_key_whatever_the_bounds() {
    let place = TestEnv::start_with(&[]);
    place.ok("ottla topics create t --partitions 1 --config retention.ms=-1");
    let ask = |rest: &str| {
        place.rows(&format!(
            "CREATE TABLE u (k STRING PRIMARY KEY, n INT) WITH (KAFKA_TOPIC='t', \
             VALUE_FORMAT='JSON'); SELECT * FROM u {rest}"
        ))
    };

    produce(
        &place,
        "t",
        &[
            (0, 1_000, Some(r#"{"n": 1}"#)),
            (0, 2_000, Some(r#"{"n": 2}"#)),
        ],
    );
    assert_eq!(
        (ask(""), ask("WHERE ROWTIME < 1500")),
        (vec!["{K:k,N:2}".to_owned()], Vec::new())
    );

    produce(&place, "t", &[(0, 3_000, None)]);
    assert_eq!(ask(""), [""; 0]);
}

#[test]
fn a_script_may_have_standard_sql_and_a_server_points_to_the_topics_for_it() {
    let place = TestEnv::start_with(&["sql"]);
    place.topic("app.orders-eu", 1, &[r#"{"n": 2}"#, r#"{"n": 1}"#]);
    let script = "CREATE TYPE word AS STRING; WITH o AS (SELECT * FROM app.orders-eu) SELECT \
                  CAST(n AS word) w FROM o ORDER BY n LIMIT 1;";
    assert_eq!(place.ask(script).out, "{\"W\":\"1\"}\n");
    let ran = place.ask("SELECT n FROM app.orders-eu; SELECT n FROM app.orders-eu ORDER n;");
    let is_rejected = ran
        .out
        .starts_with(r#"{"error":{"code":"INVALID_STATEMENT""#);
    assert!(ran.code == Some(1) && is_rejected, "{ran:?}");

    place.ok(
        "ottla sql $SERVER \"CREATE STREAM s (n INT) WITH (KAFKA_TOPIC='app.orders-eu', \
         VALUE_FORMAT='JSON')\"",
    );
    for query in [
        "SELECT n, COUNT(*) FROM s GROUP BY n",
        "SELECT n FROM s ORDER BY n",
        "SHOW STREAMS; SELECT DISTINCT n FROM s",
    ] {
        let ran = place.run(&format!("ottla sql $SERVER '{query}'"));
        assert!(
            ran.code == Some(1)
                && ran.err.contains("ottla sql -b")
                && !ran.err.contains("https://"),
            "{ran:?}"
        );
    }
}
