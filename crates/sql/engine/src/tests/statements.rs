//! Tests of how statements affect the catalog, topics and subjects.

use std::sync::Arc;

use ottla_sql_formats::SchemaRegistry;
use ottla_sql_language::ast::Statement;

use super::rig::TestEngine;
use crate::{
    Command, DryRunTopics, Engine, ProcessingLog, Properties, QueryStartParams, Topics,
    check_property,
};

const S: &str = "CREATE STREAM s (k STRING KEY, a INT, b STRING) WITH (KAFKA_TOPIC='s', PARTITIONS=2, VALUE_FORMAT='AVRO');
                 CREATE TABLE t (id STRING PRIMARY KEY, c INT) WITH (KAFKA_TOPIC='t', PARTITIONS=3, VALUE_FORMAT='JSON');";

#[test]
fn invalid_statement_reports_its_position_and_changes_nothing() {
    let mut rig = TestEngine::from_sql(S);
    let state = |rig: &TestEngine| {
        (
            rig.topics.all(),
            rig.registry.subjects("").unwrap(),
            rig.engine.sources().count(),
            rig.engine.queries().count(),
        )
    };

    let (before, mut misplaced) = (state(&rig), Vec::new());
    for (statement, word, reason) in [
        (
            "CREATE STREAM o AS SELECT k, nope FROM s;",
            "nope",
            "SELECT column 'NOPE' cannot be resolved",
        ),
        (
            "CREATE STREAM o AS SELECT * FROM nowhere;",
            "nowhere",
            "NOWHERE does not exist",
        ),
        (
            "CREATE STREAM o AS SELECT * FROM s WHERE a + 1;",
            "+ 1",
            "Should evaluate to boolean",
        ),
        (
            "CREATE STREAM o WITH (COLOUR='red') AS SELECT * FROM s;",
            "COLOUR",
            "Invalid config variable(s) in the WITH clause: COLOUR",
        ),
        (
            "CREATE STREAM o WITH (PARTITIONS=0) AS SELECT * FROM s;",
            "PARTITIONS",
            "at least 1",
        ),
        (
            "CREATE STREAM o WITH (KAFKA_TOPIC='no way') AS SELECT * FROM s;",
            "KAFKA_TOPIC",
            "no way",
        ),
        (
            "CREATE STREAM o WITH (KAFKA_TOPIC='t', PARTITIONS=2) AS SELECT * FROM s;",
            "KAFKA_TOPIC",
            "KSQL expects 2 partitions (topic has 3)",
        ),
        (
            "CREATE STREAM o WITH (KAFKA_TOPIC='_schemas') AS SELECT * FROM s;",
            "o",
            "read-only topic",
        ),
        (
            "CREATE STREAM o AS SELECT k, c FROM s JOIN t ON k = id;",
            "JOIN",
            "`S` partitions = 2; `T` partitions = 3",
        ),
        (
            "CREATE STREAM o AS SELECT k, a FROM s HAVING a > 1;",
            "> 1",
            "HAVING requires a GROUP BY",
        ),
        (
            "CREATE TABLE o AS SELECT k, b, SUM(a) FROM s GROUP BY k;",
            "b",
            "not part of GROUP BY: B",
        ),
        (
            "CREATE TABLE o AS SELECT k, SUM(a) FROM s WINDOW HOPPING (SIZE 9 DAYS, ADVANCE BY 1 \
             SECOND) GROUP BY k;",
            "",
            "the limit is 100000",
        ),
        (
            "CREATE TABLE o AS SELECT k, SUM(a) FROM s WINDOW TUMBLING (SIZE 1 HOUR, RETENTION 2 \
             HOURS) GROUP BY k;",
            "",
            "retention period",
        ),
        (
            "CREATE STREAM o (k ARRAY<INT> KEY, v INT) WITH (KAFKA_TOPIC='o', PARTITIONS=1, \
             VALUE_FORMAT='AVRO');",
            "o",
            "does not support type 'ARRAY'",
        ),
        (
            "CREATE STREAM o (v INT) WITH (KAFKA_TOPIC='o', VALUE_FORMAT='AVRO');",
            "KAFKA_TOPIC",
            "Topic 'o' does not exist",
        ),
        (
            "CREATE STREAM o (v STRING) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON', \
             TIMESTAMP_FORMAT='yyyy');",
            "TIMESTAMP_FORMAT",
            "needs TIMESTAMP",
        ),
        ("INSERT INTO s SELECT * FROM s LIMIT 1;", "", "LIMIT"),
        ("DROP TABLE s;", "s", "Incompatible data source type"),
        ("TERMINATE ghost;", "ghost", "Unknown queryId"),
    ] {
        let error = rig
            .execute(statement)
            .err()
            .unwrap_or_else(|| panic!("{statement} was taken"));
        assert!(error.message.contains(reason), "{statement}: {error}");
        let place = error
            .place
            .unwrap_or_else(|| panic!("{statement}: no place"));
        if !statement[place.start as usize..].starts_with(word) {
            misplaced.push(format!("{statement}: at {place}"));
        }
        assert_eq!(state(&rig), before, "{statement}");
    }

    assert_eq!(misplaced, [""; 0]);
}

#[test]
fn a_schema_that_the_registry_refuses_leaves_no_topic_and_no_subject() {
    let mut rig = TestEngine::from_sql(S);
    rig.refuse_schemas("O-key");
    let error = rig
        .execute("CREATE STREAM o WITH (KEY_FORMAT='AVRO') AS SELECT k, b FROM s;")
        .err()
        .unwrap();
    assert!(
        error.message.contains("Could not register schema"),
        "{error}"
    );
    assert_eq!(
        (rig.topics.describe("O"), rig.registry.latest("O-value")),
        (Ok(None), Ok(None))
    );
    assert!(rig.engine.source("O").is_none());
}

#[test]
fn an_incompatible_schema_leaves_the_other_subject_without_a_new_version() {
    for refused in ["O-key", "O-value"] {
        let mut rig = TestEngine::from_sql(&format!(
            "{S} CREATE STREAM o WITH (KEY_FORMAT='AVRO') AS SELECT k, b FROM s; DROP STREAM o;"
        ));
        let latest = |rig: &TestEngine| {
            ["O-key", "O-value"].map(|subject| rig.registry.latest(subject).unwrap().unwrap())
        };
        let before = latest(&rig);
        rig.refuse_schemas(refused);
        rig.assert_rejects(
            "CREATE STREAM o WITH (KEY_FORMAT='AVRO') AS SELECT * FROM s PARTITION BY a;",
            "incompatible",
        );
        assert_eq!(latest(&rig), before);
    }
}

#[test]
fn a_replay_needs_no_cluster_and_ignores_the_other_servers_defaults() {
    let mut rig = TestEngine::from_sql(S);
    rig.session.insert(
        "ksql.persistence.default.format.value".into(),
        "AVRO".into(),
    );
    rig.run(
        "CREATE TYPE pair AS STRUCT<x INT, y INT>; CREATE STREAM again WITH (KAFKA_TOPIC='s');
         CREATE TABLE sums AS SELECT b, SUM(a) n, CAST(NULL AS pair) p FROM again GROUP BY b; TERMINATE CTAS_SUMS_0; DROP TABLE sums;
         CREATE TABLE sums WITH (KAFKA_TOPIC='other') AS SELECT b, MAX(a) n FROM again GROUP BY b; PAUSE ALL;",
    );

    let others = [
        ("ksql.persistence.default.format.key", "JSON"),
        ("ksql.output.topic.name.prefix", "x"),
        ("ksql.persistence.wrap.single.values", "false"),
    ];

    let mut replayed = Engine::new(
        &others
            .iter()
            .map(|(name, value)| (name.to_string(), value.to_string()))
            .collect(),
        None,
    )
    .unwrap();

    for command in &rig.commands {
        replayed
            .apply(&serde_json::from_str(&serde_json::to_string(command).unwrap()).unwrap())
            .unwrap();
    }

    assert!(replayed.sources().eq(rig.engine.sources()));
    assert_eq!(
        replayed.query("CTAS_SUMS_1").unwrap().topics(),
        rig.engine.query("CTAS_SUMS_1").unwrap().topics()
    );
    assert!(replayed.is_paused("CTAS_SUMS_1"));
}

/// If this test fails, state written by earlier releases is no longer usable.
#[test]
fn a_stored_command_keeps_its_names_and_bytes() {
    let command = |text: &str| -> Command {
        let settings = r#"{"ksql.service.id": "shop_", "ksql.persistent.prefix": "query_", "ksql.persistence.default.format.key": "KAFKA"}"#;
        serde_json::from_str(&format!(
            r#"{{"id": "", "statement": "", "version": 1, "text": "{text}", "overrides": {{}}, "settings": {settings}}}"#
        ))
        .unwrap()
    };

    let mut rig = TestEngine::from_sql("");
    rig.engine
        .apply(&command(
            "CREATE STREAM e (k STRING KEY, g STRING, n INT) WITH (KAFKA_TOPIC='e', \
             VALUE_FORMAT='JSON');",
        ))
        .unwrap();
    rig.engine
        .apply(&command(
            "CREATE TABLE o AS SELECT g, AS_VALUE(g) h, COUNT(*) c, AVG(n) FROM e GROUP BY g;",
        ))
        .unwrap();

    let mut run = rig.start("O");
    assert_eq!(
        run.send(r#"e k={"g":"x","n":4}"#),
        [r#"x={"H":"x","C":1,"KSQL_COL_0":4.0}"#]
    );

    let internal = |name: &str| format!("_confluent-ksql-shop_query_CTAS_O_0-Aggregate-{name}");
    assert_eq!(
        run.read(&internal("GroupBy-repartition")),
        [r#"x={"G":"x","N":4}"#]
    );

    let state = r#"x={"G":"x","KSQL_AGG_VARIABLE_0":1,"KSQL_AGG_VARIABLE_1":{"SUM":4,"COUNT":1}}"#;
    assert_eq!(
        run.read(&internal("Aggregate-Materialize-changelog")),
        [state]
    );

    let later = Command {
        version: 2,
        ..command("DROP TABLE o;")
    };
    assert!(
        rig.engine
            .apply(&later)
            .err()
            .unwrap()
            .message
            .contains("later release")
    );
}

#[test]
fn dry_run_sees_its_own_topics_and_schemas_but_creates_none() {
    let rig = TestEngine::from_sql(S);
    let mut engine = rig.engine.clone();
    let sandbox = DryRunTopics::new(&rig.topics);
    for text in [
        "CREATE STREAM o AS SELECT k, a FROM s;",
        "CREATE STREAM p WITH (KAFKA_TOPIC='O', VALUE_FORMAT='AVRO');",
        "DROP TABLE t DELETE TOPIC;",
    ] {
        engine
            .dry_run(
                &engine.parse(text).unwrap(),
                text,
                &Properties::new(),
                &sandbox,
            )
            .unwrap();
    }

    assert_eq!(
        engine.source("P").unwrap().schema.to_string(),
        "`A` INTEGER"
    );
    assert_eq!(
        (
            rig.topics.all().len(),
            rig.registry.subjects("").unwrap(),
            rig.engine.sources().count()
        ),
        (2, vec!["s-value".to_owned()], 2)
    );
}

#[test]
fn dry_run_can_insert_into_a_source_it_created() {
    for format in ["AVRO", "JSON_SR", "PROTOBUF"] {
        let rig = TestEngine::from_sql("");
        let mut engine = rig.engine.clone();
        let sandbox = DryRunTopics::new(&rig.topics);
        for name in ["a", "b"] {
            let text = format!(
                "CREATE STREAM {name} (k INT KEY, v INT) WITH (KAFKA_TOPIC='{name}', PARTITIONS=1, \
                 FORMAT='{format}');"
            );
            engine
                .dry_run(
                    &engine.parse(&text).unwrap(),
                    &text,
                    &Properties::new(),
                    &sandbox,
                )
                .unwrap();
        }

        let Ok(Statement::InsertValues(insert)) = engine.parse("INSERT INTO a VALUES (1, 2);")
        else {
            panic!("it is an INSERT")
        };

        assert_eq!(
            engine
                .insert_values(&insert, &Properties::new(), 0)
                .err()
                .map(|error| error.message),
            None,
            "{format}"
        );
    }
}

#[test]
fn a_source_is_dropped_only_when_nothing_uses_it() {
    let mut rig = TestEngine::from_sql(&format!(
        "{S} CREATE STREAM o AS SELECT * FROM s; INSERT INTO o WITH (QUERY_ID='more') SELECT * \
         FROM s;"
    ));
    rig.assert_rejects(
        "DROP STREAM o;",
        "The following queries write into this source: [MORE]",
    );
    rig.run("TERMINATE more; CREATE STREAM twin WITH (KAFKA_TOPIC='O', VALUE_FORMAT='AVRO');");
    rig.assert_rejects("DROP STREAM s;", "read from this source: [O]");
    rig.assert_rejects(
        "DROP STREAM o DELETE TOPIC;",
        "Found other data sources (TWIN)",
    );
    rig.run("DROP STREAM twin;");
    assert!(rig.topics.describe("O").unwrap().is_some());
    assert_eq!(
        rig.execute("DROP STREAM o DELETE TOPIC;")
            .unwrap()
            .terminated[0]
            .id,
        "CSAS_O_0"
    );

    assert_eq!(
        (rig.topics.describe("O"), rig.registry.latest("O-value")),
        (Ok(None), Ok(None))
    );
    rig.run("DROP STREAM s; DROP STREAM IF EXISTS s;");
}

#[test]
fn an_upgrade_may_change_filters_and_add_columns_but_not_state() {
    let mut rig = TestEngine::from_sql(&format!(
        "{S} CREATE TABLE o AS SELECT b, SUM(a) n FROM s GROUP BY b;"
    ));
    let replace = |select: &str| format!("CREATE OR REPLACE TABLE o AS SELECT {select};");
    let upgraded = rig
        .execute(&replace(
            "b, SUM(a) n, SUM(a) * 2 twice FROM s WHERE a > 0 GROUP BY b HAVING SUM(a) > 1",
        ))
        .unwrap();
    assert_eq!(upgraded.started.unwrap().id, "CTAS_O_0");

    rig.assert_rejects(
        &replace("b, SUM(a) n FROM s GROUP BY b"),
        "missing or reordered: [`TWICE` INTEGER]",
    );
    rig.assert_rejects(
        &replace("b, MAX(a) n, 2 twice FROM s GROUP BY b"),
        "matching aggregate functions",
    );
    rig.assert_rejects(
        &replace("k b, SUM(a) n, 2 twice FROM s GROUP BY k"),
        "matching group by clause",
    );
    rig.assert_rejects(&replace("id b, c n, 2 twice FROM t"), "Cannot upgrade");
    rig.assert_rejects(
        "CREATE OR REPLACE STREAM s (k STRING KEY, a BYTES, b STRING) WITH (KAFKA_TOPIC='s', \
         VALUE_FORMAT='AVRO');",
        "[`A` INTEGER]",
    );

    let windowed = "TABLE w AS SELECT k, SUM(a) n FROM s WINDOW SESSION (1 SECOND) GROUP BY k;";
    rig.run(&format!("CREATE {windowed}"));
    rig.assert_rejects(
        &format!(
            "CREATE OR REPLACE {}",
            windowed.replace("1 SECOND", "2 SECONDS")
        ),
        "Upgrades not yet supported for StreamWindowedAggregate",
    );
}

#[test]
fn an_upgrade_is_refused_if_the_registry_refuses_the_schema_of_its_store() {
    let with = "WITH (KAFKA_TOPIC='t', PARTITIONS=1, VALUE_FORMAT='PROTOBUF')";
    let mut rig = TestEngine::from_sql(&format!(
        "CREATE TABLE t (id STRING PRIMARY KEY, a INT) {with}; CREATE TABLE o AS SELECT * FROM t;
         CREATE OR REPLACE TABLE t (id STRING PRIMARY KEY, a INT, b STRING) {with};"
    ));
    let upgrade = "CREATE OR REPLACE TABLE o AS SELECT * FROM t;";
    let subject = format!(
        "{}-KsqlTopic-Reduce-changelog-value",
        rig.engine.query("CTAS_O_0").unwrap().application_id
    );
    rig.refuse_schemas(&subject);
    rig.assert_rejects(upgrade, &format!("the subject {subject} to NONE"));
    rig.refuse_schemas("");
    rig.run(upgrade);
}

#[test]
fn property_is_applied_or_rejected_by_name() {
    for (name, value) in [
        ("auto.offset.reset", "earliest"),
        ("ksql.streams.commit.interval.ms", "10"),
        ("ksql.functions.collect_list.limit", "3"),
    ] {
        check_property(name, value).unwrap();
    }

    for (name, value) in [
        ("auto.offset.reset", "soon"),
        ("ksql.service.id", "x"),
        ("ksql.lambdas.enabled", "maybe"),
        ("ksql.colour", "red"),
        ("ksql.functions.collect_list.limt", "3"),
        ("colour", "red"),
    ] {
        assert!(
            check_property(name, value)
                .unwrap_err()
                .message
                .contains(name),
            "{name}"
        );
    }

    for name in [
        "bootstrap.servers",
        "ksql.streams.state.dir",
        "application.id",
        "producer.sasl.jaas.config",
    ] {
        assert!(check_property(name, "elsewhere").is_err(), "{name}");
    }

    let mut rig = TestEngine::from_sql(S);
    rig.session
        .insert("ksql.lambdas.enabled".into(), "false".into());
    rig.assert_rejects(
        "CREATE STREAM o AS SELECT k, TRANSFORM(ARRAY[a], x => x) FROM s;",
        "Lambdas are not enabled",
    );
}

#[test]
fn the_statement_that_describe_prints_makes_the_same_source_again() {
    let mut first = TestEngine::from_sql(S);
    let id = first.registry.latest("s-value").unwrap().unwrap().id;
    first.run(&format!(
        "CREATE STREAM inferred WITH (KAFKA_TOPIC='s', VALUE_FORMAT='AVRO');
         CREATE STREAM by_id (k STRING KEY) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='AVRO', VALUE_SCHEMA_ID={id});
         CREATE STREAM copy AS SELECT * FROM s;
         CREATE TABLE sums AS SELECT b, SUM(a) n FROM s GROUP BY b;
         CREATE TABLE hourly AS SELECT b, SUM(a) n FROM s WINDOW TUMBLING (SIZE 1 HOUR, RETENTION 30 DAYS) GROUP BY b;"
    ));

    let engine = Engine::new(&Properties::new(), Some(first.registry.clone())).unwrap();
    let mut second = TestEngine {
        engine,
        commands: Vec::new(),
        ..first
    };
    first
        .commands
        .iter()
        .for_each(|command| second.run(&command.statement));
    assert!(second.engine.sources().eq(first.engine.sources()));

    second.assert_rejects(
        "CREATE STREAM x WITH (CLEANUP_POLICY='compact') AS SELECT * FROM s;",
        "Here it is 'delete'",
    );
    second.assert_rejects(
        "CREATE TABLE x WITH (RETENTION_MS=5) AS SELECT * FROM sums;",
        "do not support retention",
    );

    let other_columns = format!(
        "(z INT) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='AVRO', VALUE_SCHEMA_ID={id}, \
         CLEANUP_POLICY='delete')"
    );
    second.assert_rejects(
        &format!("CREATE STREAM x {other_columns};"),
        "cannot both exist",
    );
}

#[test]
fn an_upgrade_may_copy_the_key_of_an_aggregation_also_into_its_old_rows() {
    let mut rig = TestEngine::from_sql(
        "CREATE STREAM e (a STRING, b STRING) WITH (KAFKA_TOPIC='e', PARTITIONS=1, FORMAT='DELIMITED');
         CREATE TABLE o AS SELECT a, b, COUNT(*) n FROM e GROUP BY a, b;",
    );
    let mut run = rig.start("O");
    let topics = rig.engine.query("CTAS_O_0").unwrap().internal_topics();
    run.send("e null=p,q null=x,y");

    for copies in ["AS_VALUE(b) c", "AS_VALUE(b) c, UCASE(a) d"] {
        rig.run(&format!(
            "CREATE OR REPLACE TABLE o AS SELECT a, b, COUNT(*) n, {copies} FROM e GROUP BY a, b;"
        ));
    }

    let upgraded = rig.engine.query("CTAS_O_0").unwrap();
    let log: ProcessingLog = Arc::new(|incident| panic!("{incident:?}"));
    assert_eq!(upgraded.internal_topics(), topics);
    run.driver.upgrade(|app| upgraded.build(app, &log)).unwrap();
    assert_eq!(run.send("e null=x,y"), ["x,y=2,y,X"]);
    assert_eq!(
        run.pull(&rig.pull("SELECT n, c, d FROM o")),
        ["[1, 'q', 'P']", "[2, 'y', 'X']"]
    );
}

#[test]
fn a_query_has_the_stored_guarantee_unless_one_is_set() {
    let rig = TestEngine::from_sql(&format!("{S} CREATE STREAM o AS SELECT * FROM s;"));
    let is_exactly_once = |stored: Option<bool>, of_server: Option<&str>| {
        let properties = of_server.map(|value| {
            (
                "ksql.streams.processing.guarantee".to_owned(),
                value.to_owned(),
            )
        });
        let mut engine = Engine::new(&properties.into_iter().collect(), None).unwrap();

        for command in &rig.commands {
            let start = stored.map(|is_exactly_once| QueryStartParams {
                is_exactly_once,
                ends: None,
                owner: None,
            });
            let text = serde_json::to_string(&Command {
                start,
                ..command.clone()
            })
            .unwrap();
            engine.apply(&serde_json::from_str(&text).unwrap()).unwrap();
        }

        let query = engine.query("CSAS_O_0").unwrap();
        assert_eq!(query.streams_properties()["commit.interval.ms"], "100");
        query.is_exactly_once()
    };

    assert_eq!(
        [None, Some(false), Some(true)].map(|stored| is_exactly_once(stored, None)),
        [false, false, true]
    );
    assert!(
        is_exactly_once(None, Some("exactly_once_v2"))
            && !is_exactly_once(Some(true), Some("at_least_once"))
    );
}
