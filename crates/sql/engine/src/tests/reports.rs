//! Tests of behavior that ksqlDB users have reported as surprising. Windows have size 10 and grace
//! period 5.

use ottla_streams_core::RawRecord;

use super::rig::TestEngine;

const EVENTS: &str = "CREATE STREAM e (k STRING KEY, v INT) WITH (KAFKA_TOPIC='e', PARTITIONS=1, \
                      FORMAT='DELIMITED');";
const WINDOW: &str = "WINDOW TUMBLING (SIZE 10 MILLISECONDS, GRACE PERIOD 5 MILLISECONDS)";

#[test]
fn final_result_waits_for_stream_time_and_survives_a_time_jump() {
    let rig = TestEngine::from_sql(&format!(
        "{EVENTS} CREATE TABLE o AS SELECT k, COUNT(*) n FROM e {WINDOW} GROUP BY k EMIT FINAL;"
    ));
    let mut run = rig.start("O");
    assert!(run.send("e k=1@1 k=1@2").is_empty());
    assert_eq!(run.send("e j=1@15"), ["k[0]=2"]);
    assert_eq!(run.send("e j=1@1000"), ["j[10]=1"]);
}

#[test]
fn future_timestamp_makes_rows_late_except_in_one_off_queries() {
    let select = format!("SELECT k, COUNT(*) n FROM e {WINDOW} GROUP BY k");
    let rig = TestEngine::from_sql(&format!("{EVENTS} CREATE TABLE o AS {select};"));
    let records = "e k=1@1 j=1@1000000 k=1@2 k=1@12";
    let mut run = rig.start("O");
    assert_eq!(run.send(records), ["k[0]=1", "j[1000000]=1"]);
    assert_eq!(run.driver.counters().late, 2);
    assert_eq!(
        rig.one_off(&select, &[records]),
        ["['k', 2]", "['j', 1]", "['k', 1]"]
    );
}

#[test]
fn a_left_join_without_grace_warns_and_gives_null_before_the_match() {
    let other = "CREATE STREAM r (k STRING KEY, w INT) WITH (KAFKA_TOPIC='r', PARTITIONS=1, \
                 FORMAT='DELIMITED');";
    for (grace, expected) in [
        ("", &["a=1,", "a=1,2"][..]),
        ("GRACE PERIOD 5 MILLISECONDS", &["a=1,2"]),
    ] {
        let mut rig = TestEngine::from_sql(&format!("{EVENTS} {other}"));
        let applied = rig
            .execute(&format!(
                "CREATE STREAM o AS SELECT e.k, v, w FROM e LEFT JOIN r WITHIN 10 MILLISECONDS \
                 {grace} ON e.k = r.k;"
            ))
            .unwrap();
        assert_eq!(
            applied
                .warnings
                .iter()
                .any(|warning| warning.contains("a second row when the match arrives")),
            grace.is_empty()
        );

        let mut run = rig.start("O");
        assert_eq!(
            [run.send("e a=1@0"), run.send("r a=2@2")].concat(),
            expected
        );
    }
}

#[test]
fn a_join_warns_if_the_stream_can_overtake_its_table() {
    for (format, idle_ms, warns) in [
        ("DELIMITED", "0", false),
        ("AVRO", "0", true),
        ("JSON", "0", true),
        ("AVRO", "5000", false),
    ] {
        let table = format!(
            "CREATE TABLE t (id STRING PRIMARY KEY, w INT) WITH (KAFKA_TOPIC='t', PARTITIONS=1, \
             FORMAT='{format}');"
        );
        let mut rig = TestEngine::from_sql(&format!("{EVENTS} {table}"));
        rig.session
            .insert("max.task.idle.ms".to_owned(), idle_ms.to_owned());

        let applied = rig
            .execute("CREATE STREAM o AS SELECT k, v, w FROM e JOIN t ON k = id;")
            .unwrap();
        assert_eq!(
            applied
                .warnings
                .iter()
                .any(|warning| warning.contains("max.task.idle.ms")),
            warns,
            "{format} {idle_ms}"
        );
    }
}

#[test]
fn null_foreign_key_retracts_the_match() {
    let tables =
        "CREATE TABLE orders (id STRING PRIMARY KEY, buyer STRING, n INT) WITH (KAFKA_TOPIC='orders', PARTITIONS=1, FORMAT='DELIMITED');
                  CREATE TABLE users (uid STRING PRIMARY KEY, name STRING) WITH (KAFKA_TOPIC='users', PARTITIONS=3, FORMAT='DELIMITED');";
    for (kind, expected) in [("LEFT", "o=2,"), ("INNER", "o=null")] {
        let rig = TestEngine::from_sql(&format!(
            "{tables} CREATE TABLE o AS SELECT id, n, name FROM orders {kind} JOIN users ON buyer \
             = uid;"
        ));
        let mut run = rig.start("O");
        run.send("users u=ada");
        assert_eq!(run.send("orders o=u,1"), ["o=1,ada"]);
        assert_eq!(run.send("orders o=,2"), [expected]);
        assert!(run.send("users u=grace").is_empty());
    }
}

#[test]
fn table_update_emits_no_intermediate_sum() {
    let rig = TestEngine::from_sql(
        "CREATE TABLE t (id STRING PRIMARY KEY, g STRING, n INT) WITH (KAFKA_TOPIC='t', PARTITIONS=1, FORMAT='DELIMITED');
         CREATE TABLE o AS SELECT g, SUM(n) total FROM t GROUP BY g;",
    );
    assert_eq!(
        rig.start("O").send("t p=g,5 q=g,3 p=g,7 q=h,3"),
        ["g=5", "g=8", "g=10", "g=7", "h=3"]
    );
}

#[test]
fn a_join_warns_of_a_table_that_another_partitioner_has_written() {
    let rig = TestEngine::from_sql(
        "CREATE STREAM e (k STRING KEY, v STRING) WITH (KAFKA_TOPIC='e', PARTITIONS=4, FORMAT='DELIMITED');
         CREATE TABLE t (id STRING PRIMARY KEY, n INT) WITH (KAFKA_TOPIC='t', PARTITIONS=4, FORMAT='DELIMITED');
         CREATE STREAM o AS SELECT v, n FROM e JOIN t ON v = id;",
    );
    let mut run = rig.start_on("O", 4);
    run.send("t a=1");
    assert_eq!(
        (run.send("e k=a"), run.driver.warnings().len()),
        (vec!["a=1".to_owned()], 0)
    );

    let mut run = rig.start_on("O", 4);
    for key in ["a", "b", "c", "d", "e", "f"] {
        let mut record = RawRecord::new(Some(key.into()), Some("1".into()), 0);
        record.partition = Some(3);
        run.driver.pipe("t", record).unwrap();
    }

    assert!(run.send("e k=a k=b k=c k=d k=e k=f").len() < 6);
    assert!(
        run.driver
            .warnings()
            .iter()
            .any(|warning| warning.contains("partitioner=murmur2_random")),
        "{:?}",
        run.driver.warnings()
    );
}
