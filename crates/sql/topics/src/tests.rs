//! Unit tests that need no cluster.

use ottla_data::json::DIALECT;
use ottla_java::json::Parser;

use crate::mentions::{ColumnUsage, names_in};
use crate::stand_in::declaration;
use crate::{is_ad_hoc, with_quoted_topics, without_links};

#[test]
fn only_the_names_of_topics_get_quotes() {
    let typed = "SELECT a IS DISTINCT FROM b-1, 'FROM x.y' FROM app.orders-eu o JOIN \
                 users--all\nON o.id = users.id";
    assert_eq!(
        with_quoted_topics(typed),
        typed.replace("app.orders-eu", "`app_orders-eu`")
    );
}

#[test]
fn a_query_is_ad_hoc_unless_it_emits() {
    let statements = [
        "WITH a AS (SELECT 1) SELECT * FROM a",
        "SELECT emit, 'EMIT CHANGES' FROM s",
        "SELECT * FROM s emit changes",
        "SHOW TOPICS",
    ];
    assert_eq!(statements.map(is_ad_hoc), [true, true, false, false]);
}

#[test]
fn link_is_removed_with_its_lead_in() {
    for (message, expected) in [
        (
            "No GROUP BY. See https://cnfl.io/queries for more info.\nAdd EMIT CHANGES.",
            "No GROUP BY.\nAdd EMIT CHANGES.",
        ),
        (
            "Supply one (see https://github.com/confluentinc/ksql/issues/4239). Or cast.",
            "Supply one. Or cast.",
        ),
        (
            "No maps. See https://github.com/confluentinc/ksql/issues/6177.",
            "No maps.",
        ),
        (
            "Type: MAP. See https://github.com/confluentinc/ksql/issues/6621 for more.",
            "Type: MAP.",
        ),
        (
            "https://registry:8081/subjects refuses the login",
            "https://registry:8081/subjects refuses the login",
        ),
    ] {
        assert_eq!(without_links(message), expected);
    }
}

#[test]
fn struct_fields_are_pruned_unless_it_is_used_whole() {
    let is_opened = |text: &str| {
        ColumnUsage::analyze(text, names_in(text))
            .interest
            .opened
            .contains("A")
    };
    assert!(is_opened(
        "SELECT a.x, COUNT(*), SUM(a->y * 2) FROM t GROUP BY a.x"
    ));
    for text in [
        "SELECT a.x, a FROM t",
        "SELECT a.x, a->* FROM t",
        "SELECT a.x FROM t NATURAL JOIN u",
        "WITH w(c) AS (SELECT * FROM t) SELECT c, a.x FROM w, t",
        "SELECT c, a.x FROM t, t s(c)",
    ] {
        assert!(!is_opened(text), "{text}");
    }
}

#[test]
fn a_name_is_uncast_if_it_stands_anywhere_outside_a_cast() {
    let text = "SELECT TRY_CAST(t.a AS INT) AS a, CAST(b AS INT), CAST(1 + c AS INT), d::INT FROM \
                t ORDER BY b";
    let mentions = ColumnUsage::analyze(text, ["A", "B", "C", "D"].map(String::from).into());
    assert_eq!(Vec::from_iter(mentions.uncast), ["B", "C"]);
}

#[cfg(target_os = "linux")]
#[test]
fn a_query_that_writes_too_much_is_stopped() {
    use crate::worker::{Worker, run};

    let job = |worker: &Worker| {
        std::fs::write("/dev/null", [0; 4096])?;
        worker.wait(std::future::pending::<anyhow::Result<()>>())
    };
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    let work = async {
        tokio::time::timeout(
            std::time::Duration::from_secs(60),
            run(Box::new(job), Some(4000), &mut crate::topics::NullSink),
        )
        .await
    };
    assert!(
        runtime
            .block_on(work)
            .expect("it is stopped")
            .unwrap_err()
            .is::<crate::DiskLimitExceeded>()
    );
}

#[test]
fn a_servers_source_is_declared_again_only_if_its_layout_is_known() {
    let declared = |statement: &str, format: &str| {
        let fields = r#"[{"name": "K", "schema": {"type": "STRING"}, "type": "KEY"}, {"name": "n", "schema": {"type": "BIGINT"}}]"#;
        let source = r#""name": "T", "type": "TABLE", "topic": "t", "keyFormat": "KAFKA""#;
        let description = format!(
            r#"{{{source}, "valueFormat": "{format}", "fields": {fields}, "statement": "{statement}"}}"#
        );
        declaration(&Parser::new(&description, DIALECT).value().unwrap())
    };

    let own = declared(
        "CREATE STREAM S (N INTEGER) WITH (CLEANUP_POLICY='delete', KAFKA_TOPIC='t', \
         VALUE_DELIMITER=';');",
        "DELIMITED",
    );
    assert_eq!(
        own.unwrap(),
        "CREATE STREAM S (N INTEGER) WITH (KAFKA_TOPIC='t', VALUE_DELIMITER=';');"
    );

    let derived = "CREATE TABLE T AS SELECT K, COUNT(*) FROM S GROUP BY K;";
    let expected = "CREATE TABLE `T` (`K` STRING PRIMARY KEY, `n` BIGINT) WITH (KAFKA_TOPIC='t', \
                    KEY_FORMAT='KAFKA', VALUE_FORMAT='JSON');";
    assert_eq!(declared(derived, "JSON").unwrap(), expected);
    assert_eq!(declared(derived, "DELIMITED"), None);
    assert_eq!(declared(derived, "PROTOBUF_NOSR"), None);
    assert_eq!(
        declared(
            &derived.replace(" AS ", " WITH (WRAP_SINGLE_VALUE=false) AS "),
            "JSON"
        ),
        None
    );
}
