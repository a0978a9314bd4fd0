//! Tests of growing aggregate states, including states that exceed the record size limit.

use super::rig::TestEngine;

const LIMIT: usize = 40_000;

fn rig(query: &str) -> TestEngine {
    let mut rig = TestEngine::from_sql(
        "CREATE STREAM j (k STRING KEY, v STRING) WITH (KAFKA_TOPIC='j', PARTITIONS=1, \
         VALUE_FORMAT='JSON');",
    );
    rig.session
        .insert("max.request.size".into(), LIMIT.to_string());
    rig.run(query);
    rig
}

#[test]
fn group_at_the_record_size_limit_skips_rows() {
    for (with, selected, window) in [
        ("", "MAX(v) m, HISTOGRAM(v) a", ""),
        ("", "COLLECT_LIST(v) a", ""),
        ("", "COLLECT_SET(v) a, COLLECT_SET(v) twice", ""),
        (
            "WITH (VALUE_FORMAT='AVRO')",
            "ARRAY_LENGTH(TOPK(v, 99)) a",
            "WINDOW TUMBLING (SIZE 1 DAY)",
        ),
        ("", "LATEST_BY_OFFSET(v, 99) a", "WINDOW SESSION (1 DAY)"),
    ] {
        let rig = rig(&format!(
            "CREATE TABLE o {with} AS SELECT k, COUNT(*) n, {selected} FROM j {window} GROUP BY k;"
        ));
        let mut run = rig.start("O");
        for number in 0..30 {
            run.send(&format!(r#"j busy={{"v":"{number:03000}"}}"#));
        }

        assert_eq!(
            run.pull(&rig.pull("SELECT n FROM o")),
            ["[30]"],
            "{selected}"
        );

        for topic in run
            .driver
            .topics()
            .into_iter()
            .filter(|topic| *topic == "O" || topic.ends_with("changelog"))
        {
            let sizes = run
                .driver
                .records(topic)
                .iter()
                .filter_map(|record| Some(record.value.as_ref()?.len()));
            assert!(sizes.max().unwrap() < LIMIT, "{selected} in {topic}");
        }

        let incidents = run.incidents();
        assert!(
            (10..25).contains(&incidents.len()),
            "{selected}: {}",
            incidents.len()
        );
        assert!(
            incidents[0].message.contains("leaves out the row")
                && incidents[0].message.contains("max.request.size")
        );
    }
}

#[test]
fn a_large_state_is_the_same_after_a_restore() {
    let rig = rig("CREATE TABLE o AS SELECT k, COUNT_DISTINCT(v) n FROM j GROUP BY k;");
    let mut run = rig.start("O");
    for number in (0..200).chain(100..300) {
        run.send(&format!(
            r#"j a={{"v":"{number}"}} b={{"v":"{}"}}"#,
            number / 2
        ));
        if number == 150 {
            run.driver.crash_and_restore();
        }
    }
    assert_eq!(
        run.pull(&rig.pull("SELECT k, n FROM o")),
        ["['a', 300]", "['b', 150]"]
    );
}
