//! Tests of `ottla sql` and `ksql`: ad-hoc queries, server scripts and the interactive shell.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

use tempfile::TempDir;
use test_support::process::Process;
use test_support::programs::program;
use test_support::wait::{eventually, wait_until};

use crate::fixture::SMALL_INTERNAL_TOPICS;

/// A broker with its services, and a home for the user.
pub(crate) struct TestEnv {
    node: Process,
    pub(crate) brokers: String,
    registry: String,
    server: String,
    home: TempDir,
}

#[derive(Debug)]
pub(crate) struct RunOutput {
    pub(crate) code: Option<i32>,
    pub(crate) out: String,
    pub(crate) err: String,
}

impl TestEnv {
    pub(crate) fn start_with(services: &[&str]) -> TestEnv {
        TestEnv::started(services, &[])
    }

    fn started(services: &[&str], options: &[&str]) -> TestEnv {
        let home = tempfile::tempdir().unwrap();
        let mut command = program("ottla");
        command
            .args(["serve", "--ephemeral", "--listen", "127.0.0.1:0"])
            .args(
                SMALL_INTERNAL_TOPICS
                    .map(|setting| ["--override", setting])
                    .concat(),
            )
            .env("KAFKA_LOG", "error")
            .env("HOME", home.path());
        command
            .args(services.iter().map(|service| format!("--with={service}=0")))
            .args(options)
            .current_dir(home.path());

        let (node, brokers) = Process::start(&mut command, "ottla ready on ");
        let urls: BTreeMap<&str, String> = services
            .iter()
            .map(|&name| {
                (
                    name,
                    node.word_after(&format!("{name} ready on "))
                        .expect("it is ready"),
                )
            })
            .collect();

        let url = |name: &str| urls.get(name).cloned().unwrap_or_default();
        TestEnv {
            brokers,
            registry: url("schema-registry"),
            server: url("sql"),
            node,
            home,
        }
    }

    /// Builds an `sh` command that uses this broker and is isolated from the user's environment.
    fn command(&self, line: &str) -> Command {
        let programs = std::path::Path::new(env!("CARGO_BIN_EXE_ottla"))
            .parent()
            .unwrap()
            .display();
        let mut command = Command::new("sh");
        command
            .args(["-ec", line])
            .current_dir(self.home.path())
            .env_clear()
            .env("PATH", format!("{programs}:/usr/bin:/bin"));
        command
            .env("HOME", self.home.path())
            .env("KAFKA_BOOTSTRAP_SERVERS", &self.brokers)
            .env("TERM", "xterm");
        command
            .env("KAFKA_SCHEMA_REGISTRY_URL", &self.registry)
            .env("SERVER", &self.server)
            .stdin(Stdio::null());
        command
    }

    pub(crate) fn run(&self, line: &str) -> RunOutput {
        let output = self.command(line).output().unwrap();
        let [out, err] =
            [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
        RunOutput {
            code: output.status.code(),
            out,
            err,
        }
    }

    #[track_caller]
    pub(crate) fn ok(&self, line: &str) -> String {
        let ran = self.run(line);
        assert_eq!(ran.code, Some(0), "{line}: {ran:?}");
        ran.out
    }

    /// Creates a topic with records, which are written as `key|value` or as a value alone.
    pub(crate) fn topic(&self, name: &str, partitions: u32, records: &[impl AsRef<str>]) {
        let lines: String = records
            .iter()
            .map(|record| format!("{}\n", record.as_ref()))
            .collect();
        std::fs::write(self.home.path().join("records"), &lines).unwrap();
        let keys = if lines.contains('|') {
            "-f '%k|%s'"
        } else {
            ""
        };
        self.ok(&format!(
            "ottla topics create {name} --partitions {partitions}; ottla produce {name} {keys} \
             <records"
        ));
    }

    pub(crate) fn ask(&self, statements: &str) -> RunOutput {
        std::fs::write(self.home.path().join("question.sql"), statements).unwrap();
        self.run("ottla sql --output json <question.sql")
    }

    /// Returns the rows as JSON without its double quotes, in alphabetical order.
    #[track_caller]
    pub(crate) fn rows(&self, statements: &str) -> Vec<String> {
        let ran = self.ask(statements);
        assert_eq!(ran.code, Some(0), "{statements}: {ran:?}");
        let mut rows: Vec<String> = ran.out.lines().map(|row| row.replace('"', "")).collect();
        rows.sort();
        rows
    }
}

#[test]
fn the_commands_of_the_guides_print_what_they_show() {
    let place = TestEnv::start_with(&["sql"]);
    let page = [
        include_str!("../../docs/sql/ad-hoc.md"),
        include_str!("../../docs/sql/streams.md"),
    ]
    .concat()
    .replace("http://localhost:8088", &place.server);
    let blocks: Vec<&str> = page.split("```").skip(1).step_by(2).collect();

    for (index, block) in blocks.iter().enumerate() {
        let Some(commands) = block.strip_prefix("sh\n") else {
            continue;
        };
        let commands = commands.replace("ottla sql ", "ottla sql --output table ");
        match blocks
            .get(index + 1)
            .and_then(|next| next.strip_prefix("text\n"))
        {
            // Poll, because a persistent query takes a moment to produce results.
            Some(shown) if commands.contains("http") => wait_until(
                std::fmt::from_fn(|f| write!(f, "{shown}, not {:?}", place.run(&commands))),
                || place.run(&commands).out == shown,
            ),
            Some(shown) => {
                let printed = place.ok(&commands);
                assert!(printed.ends_with(shown), "{commands}\n{printed}");
            }
            None => drop(place.ok(&commands)),
        }
    }
}

#[test]
fn a_server_that_lacks_a_source_points_to_the_topic() {
    let place = TestEnv::start_with(&["sql"]);
    let ran = place.run(&format!(
        "ottla sql {} 'SELECT * FROM orders'",
        place.server
    ));
    assert!(
        ran.code == Some(1)
            && ran
                .err
                .contains("ORDERS does not exist. Declare it with CREATE STREAM"),
        "{ran:?}"
    );
}

#[test]
fn the_functions_of_ad_hoc_queries_are_listed() {
    let place = TestEnv::start_with(&[]);
    let listed = place.rows("SHOW FUNCTIONS").concat();
    assert!(
        ["UCASE", "DATE_TRUNC", "MEDIAN", "ROW_NUMBER"]
            .iter()
            .all(|name| listed.contains(name)),
        "{listed}"
    );

    let round = place.rows("DESCRIBE FUNCTION round").concat();
    assert!(
        round.contains("away from zero")
            && round.contains("returnType:BIGINT")
            && !round.contains('|'),
        "{round}"
    );
    assert!(
        place
            .rows("DESCRIBE FUNCTION median")
            .concat()
            .contains("Functions in ad-hoc queries")
    );
}

#[test]
fn a_column_outside_the_sample_can_be_excluded() {
    let place = TestEnv::start_with(&[]);
    let mut records = vec![r#"{"t": 1}"#; 20_002];
    records[10_000] = r#"{"t": 2, "rare": 5}"#;
    place.topic("many", 1, &records);
    assert_eq!(
        place.rows("SELECT * EXCLUDE (rare) FROM many WHERE ROWOFFSET = 10000"),
        ["{T:2}"]
    );
    assert_eq!(place.rows("SELECT MAX(t.rare) AS m FROM many t"), ["{M:5}"]);
}

#[cfg(target_os = "linux")]
#[test]
#[ignore = "slow"]
fn a_filter_with_many_rows_fetches_its_topic_once() {
    let place = TestEnv::start_with(&[]);
    let records = vec![format!(r#"{{"n": 1, "note": "{}"}}"#, "x".repeat(500)); 21_000];
    place.topic("t", 1, &records);

    // The broker reads from its log what it sends.
    let read = || {
        place
            .ok(&format!(
                "sed -n 's/^rchar: //p' /proc/{}/io",
                place.node.id()
            ))
            .trim()
            .parse::<usize>()
            .unwrap()
    };

    let (before, size) = (read(), records.concat().len());
    assert_eq!(place.rows("SELECT n FROM t").len(), records.len());
    let fetched = read() - before;
    assert!(
        (size..size * 3 / 2).contains(&fetched),
        "{fetched} bytes of {size}"
    );
}

#[test]
fn an_aggregate_over_no_records_returns_one_row() {
    let place = TestEnv::start_with(&[]);
    place.topic("one", 1, &[r#"{"n": 1}"#]);
    assert_eq!(
        place.rows("SELECT COUNT(*) + 1 a, COUNT_DISTINCT(n) b, AVG(n) c FROM one WHERE n > 1"),
        ["{A:1,B:0,C:null}"]
    );
    for rest in [
        "WHERE n > 1 GROUP BY n",
        "HAVING COUNT(*) = 0",
        "WHERE n > 1 LIMIT 0",
    ] {
        assert_eq!(
            place.rows(&format!("SELECT COUNT(*) FROM one {rest}")),
            [""; 0],
            "{rest}"
        );
    }
}

#[test]
#[ignore = "slow"]
fn a_query_that_outgrows_its_memory_spills_unless_it_follows_its_topics() {
    let place = TestEnv::start_with(&[]);
    let records: Vec<_> = (0..2_000)
        .map(|n| format!(r#"{{"n": {n}, "same": 1, "text": "{n:01000}"}}"#))
        .collect();
    place.topic("wide", 1, &records);
    place.topic("one", 1, &[r#"{"same": 1}"#]);

    let ask = |query: &str| {
        place.run(&format!(
            "ottla sql --max-memory 1 --output json 'SELECT {query}'"
        ))
    };

    for (query, rows) in [
        ("text, COUNT(*) FROM wide GROUP BY text", 2_000),
        (
            "text FROM wide a JOIN one b ON a.same = b.same WHERE n < b.same - 1",
            0,
        ),
    ] {
        let ran = ask(query);
        assert_eq!(
            (ran.code, ran.out.lines().count()),
            (Some(0), rows),
            "{query}: {}",
            ran.err
        );

        let ran = ask(&format!("{query} EMIT CHANGES"));
        assert!(
            ran.code == Some(1)
                && ran.out.starts_with(r#"{"error":"#)
                && ran.err.contains("needs more than 1 MB of memory"),
            "{query}: {ran:?}"
        );
    }

    assert_eq!(
        ask("same, MAX(text) FROM wide GROUP BY same")
            .out
            .lines()
            .count(),
        1
    );
    assert_eq!(
        ask("EXPLODE(GENERATE_SERIES(1, 20000)) FROM one EMIT CHANGES LIMIT 20000")
            .out
            .lines()
            .count(),
        20_000
    );
    assert_eq!(ask("* FROM wide").out.lines().count(), 2_000);
}

#[test]
fn print_shows_avro_without_the_names_of_its_branches() {
    let place = TestEnv::start_with(&["schema-registry", "sql"]);
    let create = "CREATE STREAM s (n INT, d DECIMAL(4, 2)) WITH (KAFKA_TOPIC='s', \
                  VALUE_FORMAT='AVRO', PARTITIONS=1);";
    let out = place.ok(&format!(r#"ottla sql $SERVER "{create} INSERT INTO s VALUES (1, 23.41); PRINT 's' FROM BEGINNING LIMIT 1""#));
    assert!(
        out.contains(r#"{"N":1,"D":"#) && out.contains("23.41"),
        "{out}"
    );
}

#[test]
fn an_unknown_field_of_protobuf_is_warned_of() {
    let place = TestEnv::start_with(&["schema-registry", "sql"]);
    place.ok(
        "echo 'message M { optional uint64 n = 1; }' >m.proto; ottla schemas register m.proto \
         --subject t-value",
    );

    // The record has the largest uint64, and then a field 2.
    let record = r"\0\0\0\0\1\0\10\377\377\377\377\377\377\377\377\377\1\20\1";
    place.ok(&format!(
        "kafka-topics --create --topic t; printf '{record}\\n' | kafka-console-producer --topic t"
    ));

    let asked = place.run("ottla sql 'SELECT n FROM t'");
    assert!(
        asked.out.contains("18446744073709551615")
            && asked.err.contains("fields that its schema lacks"),
        "{asked:?}"
    );

    let printed = place.run("ottla sql $SERVER 'PRINT t FROM BEGINNING LIMIT 1'");
    assert!(
        printed
            .err
            .contains("a value has fields that its schema lacks")
            && !printed.out.contains("lacks"),
        "{printed:?}"
    );
}

#[test]
fn a_continuous_ad_hoc_query_reads_new_partitions() {
    let place = TestEnv::start_with(&[]);
    place.topic("grows", 1, &[r#"a|{"n": 0}"#]);
    let mut command = place.command(
        "exec ottla sql --output json --query-timeout 60s 'SELECT n FROM grows EMIT CHANGES \
         LIMIT 9'",
    );
    let mut asking = Process::spawn(command.stdout(Stdio::piped()));
    let mut lines = BufReader::new(asking.stdout.take().unwrap())
        .lines()
        .map_while(Result::ok);
    assert!(lines.next().is_some());

    place.ok(
        "kafka-topics --bootstrap-server $KAFKA_BOOTSTRAP_SERVERS --alter --topic grows \
         --partitions 8",
    );
    place.ok(r#"for n in 1 2 3 4 5 6 7 8; do echo "k$n|{\"n\": $n}"; done | ottla produce grows -f '%k|%s'"#);

    let mut rows: Vec<String> = lines.collect();
    rows.sort();
    assert_eq!(
        rows,
        Vec::from_iter((1..=8).map(|n| format!(r#"{{"N":{n}}}"#)))
    );
}

#[test]
fn a_filter_or_projection_keeps_its_meaning_with_emit_changes() {
    let place = TestEnv::start_with(&[]);
    place.topic(
        "a.b",
        1,
        &[
            r#"{"m": {"site": "EN"}, "l": []}"#,
            r#"{"m": {"site": "DE"}, "d": 5, "l": [1, 2]}"#,
        ],
    );

    for (query, rows) in [
        (
            "SELECT d FROM a.b WHERE d NOT IN (1) AND ROWTIME > NOW() - INTERVAL '1 day'",
            &["{D:5}"][..],
        ),
        (
            "WITH t AS (SELECT LOWER(m.site) s FROM a.b) SELECT * FROM t WHERE s ILIKE 'E%'",
            &["{S:en}"],
        ),
        (
            "SELECT x FROM a.b LEFT JOIN UNNEST(l) x ON true",
            &["{X:1}", "{X:2}", "{X:null}"],
        ),
    ] {
        assert_eq!(place.rows(query), rows);
        assert_eq!(
            place.rows(&format!("{query} EMIT CHANGES LIMIT {}", rows.len())),
            rows
        );
    }

    assert!(
        place
            .ask("SELECT d FROM a.b ORDER BY d EMIT CHANGES")
            .err
            .contains("Remove EMIT CHANGES")
    );

    // The later records are newer than the query. One widens the column, and one is skipped.
    let printed = place.ok(
        r#"ottla sql --output csv --query-timeout 60s 'SELECT d FROM a.b WHERE ROWTIME <= NOW() EMIT CHANGES LIMIT 5' >printed &
        until grep -qs 5 printed; do kill -0 $!; sleep 0.02; done
        printf '{"d": 6}\n{"d": 2.5}\n{"d": "x"}\n{"d": 7}\n' | ottla produce a.b; wait $! || cat printed"#,
    );
    assert_eq!(printed, "D\n\n5\n6\n2.5\n7.0\n");
}

#[test]
fn a_query_that_bypasses_the_server_keeps_its_piped_output_and_warns_of_deleted_records() {
    let place = TestEnv::start_with(&["sql"]);
    place.topic("t", 1, &[r#"a|{"n": 1}"#, r#"b|{"n": 2}"#]);
    place.ok(
        "echo ottla.sql.url=$SERVER >p; ottla profile create p --bootstrap-server \
         $KAFKA_BOOTSTRAP_SERVERS --command-config p",
    );

    let with = "WITH (KAFKA_TOPIC='t', VALUE_FORMAT='JSON')";
    place.ok(&format!(r#"ottla sql $SERVER "CREATE STREAM s (n INT) {with}; CREATE SOURCE TABLE u (k STRING PRIMARY KEY, n INT) {with}""#));

    for query in [
        "'SELECT n FROM s'",
        "'SELECT n FROM s LIMIT 1'",
        "--output json 'EXPLAIN SELECT n FROM s EMIT CHANGES'",
    ] {
        assert_eq!(
            place.ok(&format!("ottla sql --profile p {query}")),
            place.ok(&format!("ottla sql $SERVER {query}"))
        );
    }

    assert!(
        place
            .ok("ottla sql --profile p 'SELECT COUNT(*) FROM s'")
            .ends_with("|\n")
    );

    let warnings = || place.run("ottla sql --profile p 'SELECT * FROM u'").err;
    assert_eq!(warnings(), "");
    place.ok(r#"echo '{"partitions": [{"topic": "t", "partition": 0, "offset": 1}]}' >d; kafka-delete-records --offset-json-file d"#);
    assert!(warnings().contains("U may have more rows on the server"));
}

/// Starts a node with SQL, which only the profile `p` names.
fn with_profile() -> TestEnv {
    let place = TestEnv::start_with(&["schema-registry", "sql"]);
    place.ok(
        "echo ottla.sql.url=$SERVER >p; ottla profile create p --bootstrap-server \
         $KAFKA_BOOTSTRAP_SERVERS --command-config p",
    );
    place
}

#[test]
fn a_profile_accepts_the_same_declaration_again() {
    let place = with_profile();
    place.topic("t", 1, &[r#"{"n": 1}"#]);
    let run = |target: &str, column: &str| {
        place.run(&format!(
            r#"ottla sql {target} --output json "CREATE STREAM s ({column}) WITH (KAFKA_TOPIC='t', VALUE_FORMAT='JSON'); SELECT n FROM s""#
        ))
    };
    assert!(
        run("--profile p", "n INT")
            .err
            .contains("S stays on the server")
    );
    assert_eq!(run("--profile p", "N  int").out, "{\"N\":1}\n");
    assert!(
        run("--profile p", "n BIGINT")
            .err
            .contains("already exists")
    );
    assert!(
        run("--profile p", "k STRING KEY, n INT")
            .err
            .contains("already exists")
    );
    assert!(run("$SERVER", "n INT").err.contains("already exists"));
}

#[test]
fn lookups_and_protobuf_tables_take_their_rows_from_the_server() {
    let place = with_profile();
    place.topic("t", 1, &[r#"a'|{"n": 2.6}"#, r#"b|{"n": 1, "s": "x"}"#]);
    place.ok(
        r#"ottla sql $SERVER "SET 'auto.offset.reset'='earliest';
        CREATE SOURCE TABLE u (k STRING PRIMARY KEY, n DOUBLE, s STRING) WITH (KAFKA_TOPIC='t', VALUE_FORMAT='JSON');
        CREATE STREAM e (k STRING KEY, s STRING) WITH (KAFKA_TOPIC='t', VALUE_FORMAT='JSON');
        CREATE TABLE p WITH (VALUE_FORMAT='PROTOBUF') AS SELECT k, LATEST_BY_OFFSET(s) s FROM e GROUP BY k""#,
    );
    let ask = |query: &str| place.run(&format!(r#"ottla sql --profile p --output json "{query}""#));
    for table in ["u", "p"] {
        eventually("both rows in the state", || {
            let rows = place.run(&format!(
                "ottla sql $SERVER --output json 'SELECT k FROM {table}'"
            ));
            (rows.out.lines().count() == 2).then_some(())
        });
    }

    // The server's state has only milliseconds.
    place.topic("times", 1, &[r#"a|{"ts": "2026-05-01T10:00:00.000900Z"}"#]);
    place.ok(r#"ottla sql $SERVER "CREATE SOURCE TABLE v (k STRING PRIMARY KEY, ts TIMESTAMP) WITH (KAFKA_TOPIC='times', VALUE_FORMAT='JSON')""#);
    eventually("the row in the state", || {
        let rows = place.run("ottla sql $SERVER --output json 'SELECT k FROM v'");
        (!rows.out.is_empty()).then_some(())
    });
    assert!(
        ask("SELECT ts FROM v WHERE k = 'a'")
            .out
            .contains(".000900")
    );

    // Only the server still has the rows.
    place.ok(r#"echo '{"partitions": [{"topic": "t", "partition": 0, "offset": 2}]}' >d; kafka-delete-records --offset-json-file d"#);
    for (query, rows) in [
        (
            "SELECT CAST(n AS INT) n FROM u WHERE k = 'a'''",
            "{\"N\":3}\n",
        ),
        (
            "SELECT x.k FROM u x WHERE x.k IN ('a''', 'b') AND n < 2 ORDER BY 1",
            "{\"K\":\"b\"}\n",
        ),
        (
            "SELECT COUNT(*) a, COUNT(s) b FROM p",
            "{\"A\":2,\"B\":1}\n",
        ),
    ] {
        let ran = ask(query);
        assert_eq!((&*ran.out, &*ran.err), (rows, ""), "{query}");
    }
    assert!(
        ask("SELECT k FROM u WHERE k = 'b' OR n > 2")
            .err
            .contains("may have more rows")
    );
    assert!(
        ask("SELECT ROWOFFSET FROM p")
            .err
            .contains("0 or '' for NULL")
    );
}

#[test]
fn piped_results_keep_their_names_and_values_whole() {
    let place = TestEnv::start_with(&[]);
    let long = "x".repeat(200);
    let record = format!(r#"{{"orderId":-7,"lines":[{{"orderID":1}}],"note":"=a\n{long}"}}"#);
    place.topic("t", 1, &[&record]);
    assert_eq!(
        place
            .ok("ottla sql --keep-case --output json 'SELECT * FROM t'")
            .trim(),
        record
    );
    assert!(
        place
            .ok("ottla sql 'SELECT * FROM t'")
            .contains(&format!("|=a\\n{long}|"))
    );

    let csv = place
        .ok("ottla sql --keep-case --output csv 'SELECT orderid, lines, note AS myNote FROM t'");
    assert_eq!(
        Vec::from_iter(csv.lines()),
        [
            "orderId,lines,myNote",
            &format!(r#"-7,"[{{""orderID"":1}}]","'=a\n{long}""#)
        ]
    );
}

#[test]
fn a_declaration_without_a_server_may_state_the_partitions() {
    let place = TestEnv::start_with(&[]);
    place.topic("three", 3, &[r#"a|{"n": 1}"#]);
    let ask = |count: u32| {
        format!(
            "CREATE STREAM s (n INT) WITH (KAFKA_TOPIC='three', PARTITIONS={count}, \
             VALUE_FORMAT='JSON'); SELECT n FROM s;"
        )
    };
    assert_eq!(place.rows(&ask(3)), ["{N:1}"]);
    assert_eq!(place.ask(&ask(3)).err, "");
    assert!(
        place
            .ask(&ask(3).replace("FROM s", "FROM three"))
            .err
            .contains("the declaration of S was not stored")
    );
    assert!(place.ask(&ask(2)).err.contains("(topic has 3)"));
}

#[test]
fn a_query_skips_aborted_records_and_reports_an_open_transaction() {
    use ottla_client_core::{ClientConfig, ClientKind, Producer, ProducerRecord};

    let place = TestEnv::start_with(&[]);
    place.ok("ottla topics create paid --partitions 1");
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()
        .unwrap();
    let _entered = runtime.enter();
    let config = ClientConfig::builder(ClientKind::Producer)
        .property("bootstrap.servers", place.brokers.as_str());
    let config = config
        .property("transactional.id", "till")
        .property("transaction.timeout.ms", "600000")
        .build()
        .unwrap();
    let producer = runtime.block_on(Producer::connect(&config)).unwrap();
    runtime.block_on(producer.init_transactions()).unwrap();

    let begin = |count: usize| {
        runtime.block_on(async {
            producer.begin_transaction().unwrap();
            let record = || ProducerRecord {
                topic: "paid",
                value: Some(br#"{"n": -1}"#.as_slice()),
                ..Default::default()
            };
            for _ in 1..count {
                drop(producer.send(record()).await.unwrap());
            }
            producer.send(record()).await.unwrap().wait().await.unwrap();
        });
    };
    begin(510);

    runtime.block_on(producer.abort_transaction()).unwrap();
    place.ok(r#"echo '{"n": 1}' | ottla produce paid"#);
    begin(510);
    runtime.block_on(producer.abort_transaction()).unwrap();
    begin(1);
    place.ok(r#"echo '{"n": 2}' | ottla produce paid"#);

    let ran = place.ask("SELECT n FROM paid");
    assert_eq!(ran.out, "{\"N\":1}\n", "{ran:?}");
    assert!(
        ran.err.contains("a transaction is still open, at most: 2"),
        "{ran:?}"
    );
}

#[test]
fn a_query_matches_protobuf_fields_by_number() {
    let place = TestEnv::start_with(&["schema-registry"]);
    for (fields, value) in [
        ("string old = 1;", "old"),
        ("string new = 1; int32 n = 2;", "new"),
        ("string old = 1;", "old"),
    ] {
        std::fs::write(
            place.home.path().join("m.proto"),
            format!("syntax = \"proto3\"; message M {{ {fields} }}"),
        )
        .unwrap();
        place.ok(&format!(
            r#"echo '{{"{value}": "x"}}' | ottla produce renamed --create --value-schema m.proto"#
        ));
    }
    assert_eq!(place.rows("SELECT * FROM renamed"), ["{NEW:x,N:0}"; 3]);
    assert_eq!(place.rows("SELECT COUNT(old) n FROM renamed"), ["{N:2}"]);
}

#[test]
fn a_field_of_a_protobuf_key_is_read_beside_the_value_of_its_name() {
    let place = TestEnv::start_with(&["schema-registry"]);
    for (file, message) in [
        ("k.proto", "K { string id = 1; }"),
        ("v.proto", "V { string id = 1; int32 n = 2; }"),
    ] {
        std::fs::write(
            place.home.path().join(file),
            format!("syntax = \"proto3\"; message {message}"),
        )
        .unwrap();
    }

    let produce =
        "ottla produce keyed --create -f '%k|%s' --key-schema k.proto --value-schema v.proto";
    place.ok(&format!(
        r#"echo '{{"id": "key"}}|{{"id": "value", "n": 1}}' | {produce}"#
    ));
    assert_eq!(
        place.rows("SELECT * FROM keyed"),
        ["{ID_:key,ID:value,N:1}"]
    );
    assert_eq!(
        place.rows("SELECT id_, id, SUM(n) n FROM keyed GROUP BY id_, id"),
        ["{ID_:key,ID:value,N:1}"]
    );
}

#[test]
fn a_query_never_silently_omits_fields_of_a_key_or_open_schema() {
    let place = TestEnv::start_with(&["schema-registry"]);
    let keys: Vec<_> = (0..1_300)
        .map(|n| {
            if n == 650 {
                r#"{"id":1,"r":"us"}|{"n":1}"#
            } else {
                r#"{"id":1}|{"n":1}"#
            }
        })
        .collect();
    place.topic("keyed", 1, &keys);
    let rows = place.rows("SELECT rowkey, COUNT(*) n FROM keyed GROUP BY rowkey");
    assert_eq!(
        rows,
        ["{ROWKEY:{ID:1,R:null},N:1299}", "{ROWKEY:{ID:1,R:us},N:1}"]
    );

    let id = r#"{"name": "id", "type": "int"}"#;
    for (more, key) in [
        (
            r#", {"name": "region", "type": "string"}"#,
            r#"{"id": 1, "region": "eu"}"#,
        ),
        ("", r#"{"id": 1}"#),
    ] {
        let schema = format!(r#"{{"type": "record", "name": "K", "fields": [{id}{more}]}}"#);
        std::fs::write(place.home.path().join("k.avsc"), schema).unwrap();
        std::fs::write(place.home.path().join("v.avsc"), r#""int""#).unwrap();
        place.ok(&format!(
            "echo '{key}|1' | ottla produce narrowed --create -f '%k|%s' --key-schema k.avsc \
             --value-schema v.avsc"
        ));
    }
    assert_eq!(
        place.rows("SELECT * FROM narrowed"),
        [
            "{ROWKEY:{ID:1,REGION:eu},ROWVAL:1}",
            "{ROWKEY:{ID:1,REGION:null},ROWVAL:1}"
        ]
    );

    let choice = r#"{"oneOf": [{"type": "object", "properties": {"y": {"type": "integer"}}}, {"type": "string"}]}"#;
    let schema = format!(
        r#"{{"type": "object", "properties": {{"u": {choice}, "m": {{"type": "object"}}}}}}"#
    );
    std::fs::write(place.home.path().join("v.json"), schema).unwrap();
    place.ok(r#"echo '{"u": {"y": 1}, "m": {"x": 1}}' | ottla produce loose --create --value-schema v.json"#);
    assert_eq!(
        place.rows("SELECT m, EXTRACTJSONFIELD(u, '$.y') y FROM loose"),
        ["{M:{X:1},Y:1}"]
    );
}

#[test]
fn a_guessed_column_never_changes_a_value() {
    let place = TestEnv::start_with(&[]);
    let around = |odd: &str, usual: &str, before: usize| {
        [
            vec![usual.to_owned(); before],
            vec![odd.to_owned()],
            vec![usual.to_owned(); 600],
        ]
        .concat()
    };
    place.topic(
        "prices",
        1,
        &around(
            r#"{"n": 2.75, "b": "maybe", "late": 1}"#,
            r#"{"n": 1, "b": true}"#,
            600,
        ),
    );
    assert_eq!(
        place.rows("SELECT SUM(n) AS s FROM prices"),
        ["{S:1202.75}"]
    );
    assert_eq!(
        place.rows("SELECT * FROM prices WHERE ROWOFFSET = 600"),
        ["{N:2.75,B:maybe,LATE:1}"]
    );

    place.topic(
        "long.one",
        1,
        &around(r#"{"n": 99999999999999999999}"#, r#"{"n": 1}"#, 10_001),
    );
    assert_eq!(place.rows("SELECT n FROM long.one").len(), 10_602);

    let ran = place.run(
        "ottla sql --query-timeout 1ms 'SELECT COUNT(*) FROM long.one a, long.one b WHERE a.n <= \
         b.n'",
    );
    assert!(
        ran.code == Some(1) && ran.err.contains("--query-timeout has ended"),
        "{ran:?}"
    );
    let ran = place.ask("SET 'auto.offset.reset' = 'latest'; SELECT * FROM prices");
    assert!(
        ran.code == Some(1) && ran.err.contains("is always earliest"),
        "{ran:?}"
    );

    place.topic(
        "names",
        1,
        &[r#"k|{"id": 1, "ID": 2, "rowtime": 3, "ROWOFFSET": 4, "rowkey": 9007199254740993}"#],
    );
    let ran = place.ask("SELECT * FROM names");
    assert_eq!(
        ran.out.replace('"', ""),
        "{ROWKEY_:k,id:1,ID:2,rowtime:3,ROWKEY:9007199254740993}\n"
    );
    assert!(
        ran.err.contains("the field ROWOFFSET of names is left out"),
        "{}",
        ran.err
    );
}

#[test]
fn a_query_is_read_only_and_complete_regardless_of_time_or_partitioning() {
    let place = TestEnv::start_with(&["schema-registry"]);
    place.topic(
        "clicks",
        3,
        &[
            r#"a|{"u": 1, "t": 9000000000}"#,
            r#"b|{"u": 2, "t": 5}"#,
            r#"c|{"u": 1, "t": 7}"#,
            r#"d|{"u": 3, "t": 8}"#,
        ],
    );

    place.topic(
        "users",
        2,
        &[
            r#"x|{"id": 1, "name": "ann"}"#,
            r#"y|{"id": 2, "name": "bob"}"#,
        ],
    );

    let schema =
        r#"{"type": "record", "name": "Visit", "fields": [{"name": "page", "type": "string"}]}"#;
    place.ok(&format!(
        r#"ottla topics create visits; echo '{{"page": "home"}}' >one
        kafka-avro-console-producer --topic visits --property value.schema='{schema}' <one"#
    ));

    let cluster = || place.ok("kafka-topics --list; kafka-groups --list; ottla schemas");
    let before = cluster();

    let joined = place.rows("SELECT u, name FROM clicks LEFT JOIN users ON u = id");
    assert_eq!(
        joined,
        [
            "{U:1,NAME:ann}",
            "{U:1,NAME:ann}",
            "{U:2,NAME:bob}",
            "{U:3,NAME:null}"
        ]
    );

    let timed = "CREATE STREAM c (u INT, t BIGINT) WITH (KAFKA_TOPIC='clicks', \
                 VALUE_FORMAT='JSON', TIMESTAMP='t');";
    let counted = place.rows(&format!(
        "{timed} SELECT WINDOWSTART AS w, COUNT(*) AS n FROM c WINDOW TUMBLING (SIZE 1 SECOND) \
         GROUP BY u"
    ));
    assert_eq!(
        counted,
        ["{W:0,N:1}", "{W:0,N:1}", "{W:0,N:1}", "{W:9000000000,N:1}"]
    );
    assert_eq!(
        place.rows("SELECT MAX(ROWPARTITION) > 0 AS spread FROM clicks"),
        ["{SPREAD:true}"]
    );
    assert_eq!(
        place.rows("SELECT page, COUNT(*) AS n FROM visits GROUP BY page"),
        ["{PAGE:home,N:1}"]
    );
    assert_eq!(place.rows("SELECT u FROM clicks LIMIT 3").len(), 3);

    for refused in [
        "CREATE STREAM copy AS SELECT * FROM clicks;",
        "CREATE STREAM fresh (a INT) WITH (KAFKA_TOPIC='fresh', PARTITIONS=1, \
         VALUE_FORMAT='AVRO');",
        &format!("{timed} DROP STREAM c DELETE TOPIC;"),
        &format!("{timed} INSERT INTO c (u, t) VALUES (1, 1);"),
    ] {
        assert_eq!(place.ask(refused).code, Some(1), "{refused}");
    }

    place.rows("CREATE STREAM other (a INT) WITH (KAFKA_TOPIC='users', VALUE_FORMAT='AVRO');");
    assert_eq!(cluster(), before);

    let ran = place.ask("SELECT u,\n  nme FROM clicks");
    assert!(
        ran.code == Some(1)
            && ran.err.contains("U BIGINT")
            && ran.err.ends_with("    nme FROM clicks;\n    ^^^\n"),
        "{}",
        ran.err
    );
    assert!(
        place
            .ask("SELECT * FROM clciks")
            .err
            .contains("Did you mean clicks?")
    );
}

#[test]
fn ksql_runs_scripts_and_prints_ksqldbs_tables() {
    let place = TestEnv::start_with(&["sql"]);
    let script = "CREATE STREAM ${name} (id BIGINT, cost DECIMAL(20, 2)) WITH (KAFKA_TOPIC='t', PARTITIONS=1, VALUE_FORMAT='JSON');
        INSERT INTO s VALUES (9007199254740993, 123456789012345678.10);";
    std::fs::write(
        place.home.path().join("app.sql"),
        format!("\u{feff}{}", script.replace('\n', "\r\n")),
    )
    .unwrap();
    assert!(
        place
            .ok("ksql -d name=s -f app.sql $SERVER")
            .starts_with("\n Message        \n----------------\n Stream created \n")
    );

    std::fs::write(
        place.home.path().join("old.sql"),
        b"-- caf\xe9\nSHOW STREAMS;",
    )
    .unwrap();
    let listed = place.ok("ksql --encoding windows-1252 -f old.sql $SERVER");
    assert!(listed.contains("Stream Name"), "{listed}");

    let printed = place
        .ok("printf 'SPOOL copy.txt\\nSET CLI COLUMN-WIDTH 21\\nSELECT * FROM s;' | ksql $SERVER");
    assert!(
        printed.contains("+\n|9007199254740993     |123456789012345678.10|\n"),
        "{printed}"
    );
    assert!(printed.ends_with(&place.ok("cat copy.txt")));
    let first = r#"ottla sql $SERVER --output json --query-row-limit 1 "SET 'auto.offset.reset'='earliest'; SELECT * FROM s EMIT CHANGES""#;
    assert_eq!(
        place.ok(first),
        "{\"ID\":9007199254740993,\"COST\":123456789012345678.10}\n"
    );
    let twice = "SET 'ksql.streams.auto.offset.reset'='latest'; SET \
                 'auto.offset.reset'='earliest'; SHOW PROPERTIES";
    let shown = place.ok(&format!(
        "ottla sql $SERVER --output json \"{twice}\" | tail -n 1"
    ));
    assert!(
        shown.contains("earliest") && !shown.contains("latest"),
        "{shown}"
    );
    assert!(
        place
            .ok("ksql --output JSON -e 'SHOW STREAMS;' -- $SERVER")
            .contains("\n  \"@type\" : \"streams\",\n")
    );

    let ran = place.run(
        "printf 'DROP STREAM s;\\n\\nSELEKT 1;' >slip.sql; ottla sql $SERVER \"RUN SCRIPT \
         'slip.sql'\"",
    );
    assert!(
        ran.code == Some(1)
            && ran.err.starts_with("slip.sql:3: ")
            && ran.err.ends_with("  SELEKT 1;\n  ^^^^^^\n"),
        "{ran:?}"
    );
    let ran = place.run("ottla sql $SERVER 'SELECT id, price FROM s'");
    assert!(
        ran.code == Some(1) && ran.err.ends_with("\n             ^^^^^\n"),
        "{ran:?}"
    );
    assert_eq!(
        place
            .run("ottla sql $SERVER --bootstrap-server $KAFKA_BOOTSTRAP_SERVERS 'SHOW STREAMS'")
            .code,
        Some(2)
    );
}

#[test]
fn print_fails_if_the_server_aborts_it() {
    let place = TestEnv::start_with(&["sql"]);
    place.topic("notes", 1, &["hello"]);
    let ran = place.run(&format!(
        "ottla sql $SERVER 'PRINT notes FROM BEGINNING' >printed &
        until grep -qs hello printed; do kill -0 $!; sleep 0.02; done
        kill {}; wait $!",
        place.node.id()
    ));
    assert!(
        ran.code == Some(1) && ran.err.contains("shutting down"),
        "{ran:?}"
    );
}

#[test]
fn beside_a_secure_broker_the_server_admits_only_the_administrator_and_reaches_its_siblings() {
    let place = TestEnv::started(
        &["schema-registry", "connect", "sql"],
        &["--secure", "certificates"],
    );
    let client = std::fs::read_to_string(
        place
            .home
            .path()
            .join("certificates/users/admin/client.properties"),
    )
    .unwrap();

    let password = client
        .split_once("password=\"")
        .and_then(|(_, rest)| rest.split('"').next())
        .unwrap();
    let sql = "ottla sql $SERVER --ca certificates/users/admin/ca.pem";
    assert!(
        place
            .run(&format!("{sql} 'SHOW STREAMS'"))
            .err
            .contains("needs a login")
    );

    let script =
        "CREATE STREAM s (n INT) WITH (KAFKA_TOPIC='s', PARTITIONS=1, VALUE_FORMAT='AVRO');
        INSERT INTO s VALUES (7); SHOW CONNECTORS; SHOW PROPERTIES; SELECT n FROM s;";
    let printed = place.ok(&format!(
        "KSQL_PASSWORD='{password}' {sql} --user admin --output json \"{script}\""
    ));
    assert!(
        printed.ends_with("{\"N\":7}\n") && !printed.contains(password),
        "{printed}"
    );
}

/// These tests need `setsid`, which macOS lacks.
#[cfg(target_os = "linux")]
mod on_a_terminal {
    use std::fs::File;
    use std::io::{Read, Write};
    use std::num::NonZeroU16;
    use std::sync::{Arc, Mutex};

    use super::*;

    /// A program on a terminal of 60 columns, in a session of its own, so that Ctrl-C is a signal.
    struct Terminal {
        program: Process,
        keyboard: File,
        screen: Arc<Mutex<vt100::Parser>>,
    }

    impl Terminal {
        fn start(place: &TestEnv, line: &str) -> Terminal {
            use rustix::pty::{OpenptFlags, grantpt, openpt, ptsname, unlockpt};

            let outside =
                openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC).unwrap();
            grantpt(&outside).and_then(|()| unlockpt(&outside)).unwrap();

            let inside = File::options()
                .read(true)
                .write(true)
                .open(ptsname(&outside, Vec::new()).unwrap().to_str().unwrap())
                .unwrap();
            rustix::termios::tcsetwinsize(
                &inside,
                rustix::termios::Winsize {
                    ws_row: 99,
                    ws_col: 60,
                    ws_xpixel: 0,
                    ws_ypixel: 0,
                },
            )
            .unwrap();

            let stream = || Stdio::from(inside.try_clone().unwrap());
            let program = Process::spawn(
                place
                    .command(&format!("exec setsid --ctty {line}"))
                    .stdin(stream())
                    .stdout(stream())
                    .stderr(stream()),
            );

            let [rows, columns] = [99, 60].map(|cells| NonZeroU16::new(cells).unwrap());
            let keyboard = File::from(outside);
            let screen = Arc::new(Mutex::new(vt100::Parser::new(rows, columns, 0)));
            let mut output = keyboard.try_clone().unwrap();
            let drawn = screen.clone();
            let mut bytes = [0; 4096];
            std::thread::spawn(move || {
                while let Ok(count @ 1..) = output.read(&mut bytes) {
                    drawn.lock().unwrap().process(&bytes[..count]);
                }
            });
            Terminal {
                program,
                keyboard,
                screen,
            }
        }

        /// Types keys, and waits until the screen ends with a text.
        #[track_caller]
        fn type_until(&self, keys: &str, end: &str) {
            (&self.keyboard).write_all(keys.as_bytes()).unwrap();
            let text = || self.screen.lock().unwrap().screen().contents();
            wait_until(
                std::fmt::from_fn(|f| write!(f, "{end:?} at the end of:\n{}", text())),
                || text().trim_end().ends_with(end),
            );
        }
    }

    #[test]
    fn a_long_query_shows_that_it_works_and_ends_at_ctrl_c() {
        let place = TestEnv::start_with(&[]);
        place.topic(
            "n",
            1,
            &Vec::from_iter((0..1_000).map(|n| format!(r#"{{"n": {n}}}"#))),
        );
        let shell = Terminal::start(&place, "ottla sql");
        shell.type_until("", "sql>");
        shell.type_until("select count(*) from n a, n b, n c, n d;\r", "working");
        shell.type_until("\x03", "sql>");
        shell.type_until("select max(n) from n;\r", "999\n(1 row)\nsql>");
    }

    #[test]
    fn the_shell_has_completion_push_queries_and_history() {
        let place = TestEnv::start_with(&["sql"]);
        place.topic(
            "notes",
            1,
            &[format!(r#"{{"headline": "\u001b[2J{}"}}"#, "x".repeat(60))],
        );
        let mut shell = Terminal::start(&place, "ottla sql");
        shell.type_until("", "sql>");
        shell.type_until("select * from no\t", "from notes");
        shell.type_until("\rwhere len(headl\t", "len(headline");
        shell.type_until(
            ") > 0 emit changes;\r",
            &format!("HEADLINE\n\\u001b[2J{}\n{}", "x".repeat(51), "x".repeat(9)),
        );
        place.ok(r#"echo '{"headline": "news"}' | ottla produce notes"#);
        shell.type_until("", "news");
        shell.type_until("\x03", "(2 rows)\nsql>");
        shell.type_until("define db_password = 'hunter2';\r", "'hunter2';\nsql>");
        shell.type_until("\x04", "");
        assert_eq!(shell.program.wait().unwrap().code(), Some(0));
        let history = place.ok("stat -c %a .local/state/ottla/sql-history; ottla sql history");
        assert!(
            history.starts_with("600\n")
                && history.contains("db_password")
                && !history.contains("hunter2"),
            "{history}"
        );

        place.ok(
            "ottla sql $SERVER \"CREATE STREAM letters (headline STRING) WITH \
             (KAFKA_TOPIC='notes', VALUE_FORMAT='JSON')\"",
        );
        let shell = Terminal::start(&place, "ksql $SERVER");
        shell.type_until("", "ksql>");
        shell.type_until("set 'auto.offset.reset' = 'earliest';\r", "change.\nksql>");
        shell.type_until("select * from let\t", "from letters");
        shell.type_until(" emit changes;\r", "news");
        shell.type_until("\x03", "(2 rows)\nksql>");
    }
}
