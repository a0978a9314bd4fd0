//! Tests of ad-hoc SQL queries: routing, redaction and limits.

use serde_json::{Value, json};
use test_support::programs::ottla;

use crate::examples::{MARKUP, SECRET, record_schema};
use crate::fixture::{Browser, Process, closed_address};

const README: &str = "SELECT id, amount FROM orders WHERE amount < 100";
const WAITING: &str = "waiting for other queries to end";
const NUMBERS: &str =
    "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 1001)";

struct QueryResult {
    rows: Value,
    warnings: String,
    last: Value,
}

fn run(browser: &Browser, sql: &str) -> QueryResult {
    let reply = browser.post("sql/query", &json!({"sql": sql}));
    let all = |name: &str| {
        reply
            .events()
            .iter()
            .flat_map(|event| event[name].as_array().cloned().unwrap_or_default())
            .collect::<Value>()
    };
    QueryResult {
        rows: all("rows"),
        warnings: all("warnings").to_string(),
        last: reply.json(),
    }
}

#[track_caller]
fn assert_query(browser: &Browser, sql: &str, origin: &str, rows: Value) -> QueryResult {
    let answer = run(browser, sql);
    assert_eq!(
        (&answer.last["origin"], &answer.last["isLast"], &answer.rows),
        (&json!(origin), &json!(true), &rows),
        "{}",
        answer.last
    );
    answer
}

fn produce(browser: &Browser, topic: &str, values: &[&str]) {
    browser.change("topic/create", json!({"topic": topic, "partitions": 1}));
    for value in values {
        browser.change(
            "records/produce",
            json!({"topic": topic, "value": {"text": value}}),
        );
    }
}

fn start_with_orders(services: &str) -> (Process, Browser) {
    let serve = Process::serve(&[
        "--ephemeral",
        "--with",
        services,
        "--override",
        "ui.allow.connectors=true",
    ]);
    let browser = Browser::open(&serve, None);
    produce(
        &browser,
        "orders",
        &[r#"{"id": 1, "amount": 250}"#, r#"{"id": 2, "amount": 40}"#],
    );
    (serve, browser)
}

#[test]
fn queries_work_without_a_server_even_in_read_only_mode() {
    let (serve, owner) = start_with_orders("ui");
    let console = Process::start(&mut ottla(&[
        "ui",
        "--port",
        "0",
        "--read-only",
        "--bootstrap-server",
        &serve.broker(),
    ]));
    let browser = Browser::open(&console, None);
    assert_eq!(
        assert_query(&browser, README, "topics", json!([["2", "40"]])).warnings,
        "[]"
    );
    assert_query(
        &browser,
        "WITH o AS (SELECT * FROM orders) SELECT id FROM o ORDER BY amount; -- last",
        "topics",
        json!([["2"], ["1"]]),
    );
    assert_query(&browser, "SHOW TOPICS", "topics", json!([["orders"]]));

    // A query sees a partition that was added since the previous query.
    owner.change(
        "topic/partitions",
        json!({"topic": "orders", "partitions": 2}),
    );
    owner.change(
        "records/produce",
        json!({"topic": "orders", "partition": 1, "value": {"text": r#"{"id": 3}"#}}),
    );
    assert_query(
        &browser,
        "SELECT COUNT(*) FROM orders",
        "topics",
        json!([["3"]]),
    );

    for topic in ["app.orders-eu", "select", "a--b", "7"] {
        produce(&owner, topic, &[r#"{"n": 1}"#]);
        let offered = owner.ask("topic", json!({"topic": topic}))["query"].take();
        assert_query(
            &browser,
            offered.as_str().expect("a query"),
            "topics",
            json!([["1"]]),
        );
    }
    assert_query(
        &browser,
        "DESCRIBE app.orders-eu",
        "topics",
        json!([["N", "BIGINT", null]]),
    );

    produce(&owner, "lines", &["1,ann"]);
    let declaration = "CREATE STREAM s (n INT, name STRING) WITH (kafka_topic='lines', \
                       value_format='DELIMITED');";
    assert_query(
        &browser,
        &format!("{declaration} SELECT name FROM s"),
        "topics",
        json!([["ann"]]),
    );
    assert_eq!(
        run(&browser, "SELECT name FROM s").last["problem"]["kind"],
        "invalid"
    );
    let creates = "CREATE STREAM s (n INT) WITH (kafka_topic='new', partitions=1, \
                   value_format='JSON'); SELECT * FROM s";
    assert_eq!(run(&owner, creates).last["problem"]["kind"], "invalid");
    assert!(!serve.tool(&["topics", "--list"]).contains("new"));
    assert_query(
        &browser,
        "SELECT n::text FROM app.orders-eu EMIT CHANGES LIMIT 1",
        "topics",
        json!([["1"]]),
    );
    assert_query(
        &browser,
        "SELECT SUM(n) FROM app.orders-eu GROUP BY n EMIT CHANGES LIMIT 1",
        "topics",
        json!([["1"]]),
    );

    let export = json!({"sql": format!("{NUMBERS} SELECT -1 AS n, '=' || REPEAT('x', 3000) AS t \
                                        FROM n"), "asCsv": true});
    let file: String = browser
        .post("sql/query", &export)
        .events()
        .iter()
        .filter_map(|event| event["csv"].as_str())
        .collect();
    assert_eq!(
        file,
        format!(
            "\u{feff}N,T\r\n{}",
            format!("-1,\"'={}\"\r\n", "x".repeat(3000)).repeat(1001)
        )
    );
}

#[test]
fn queries_use_the_servers_columns_with_standard_sql() {
    let (serve, browser) = start_with_orders("all");
    assert_query(&browser, README, "topics", json!([["2", "40"]]));
    browser.change(
        "sql/execute",
        json!({"sql": "CREATE STREAM orders (id INT, amount DOUBLE) WITH (kafka_topic='orders', \
                       value_format='JSON');"}),
    );
    assert_query(&browser, README, "standIn", json!([["2", "40.0"]]));
    for (rest, origin) in [
        ("FROM orders WHERE id::text = '1'", "standIn"),
        (", COUNT(*) FROM orders WHERE id = 1 GROUP BY id", "server"),
    ] {
        let request =
            json!({"sql": format!("SELECT id {rest} EMIT CHANGES LIMIT 1"), "fromStart": true});
        let events = browser.post("sql/query", &request).events();
        assert!(
            events
                .iter()
                .any(|event| event["origin"] == origin && event["rows"][0][0] == "1"),
            "{events:?}"
        );
    }
    assert!(
        run(&browser, "EXPLAIN SELECT id FROM orders ORDER BY amount")
            .rows
            .to_string()
            .contains("Scan ORDERS (ID, AMOUNT)")
    );
    assert!(
        run(&browser, "DESCRIBE FUNCTION stddev_samp")
            .rows
            .to_string()
            .contains("standard deviation")
    );
    assert_query(
        &browser,
        "SELECT amount FROM orders ORDER BY amount",
        "standIn",
        json!([["40.0"], ["250.0"]]),
    );

    browser.change("topic/create", json!({"topic": "typed", "partitions": 1}));
    browser.change(
        "subject/register",
        record_schema(json!([{"name": "n", "type": "long"}])),
    );
    browser.change(
        "records/produce",
        json!({"topic": "typed", "value": {"text": r#"{"n": 2}"#, "as": "schema"}}),
    );
    assert_query(
        &browser,
        "SELECT amount FROM typed JOIN orders ON n = id",
        "standIn",
        json!([["40.0"]]),
    );

    let map_key = "CREATE STREAM m (k MAP<STRING, INT> KEY, v INT) WITH (kafka_topic='orders', \
                   format='JSON');";
    let refusal = browser.post("sql/execute", &json!({"sql": map_key})).body;
    assert!(
        refusal.contains("Map keys") && !refusal.contains("https:"),
        "{refusal}"
    );

    let (closed, _held) = closed_address();
    let console = Process::start(&mut ottla(&[
        "ui",
        "--port",
        "0",
        "--bootstrap-server",
        &serve.broker(),
        "--sql",
        &format!("http://{closed}"),
    ]));
    let answer = assert_query(
        &Browser::open(&console, None),
        README,
        "topics",
        json!([["2", "40"]]),
    );
    assert!(
        answer.warnings.contains("does not answer"),
        "{}",
        answer.warnings
    );
}

#[test]
fn results_keep_precision_and_report_omissions() {
    let (_serve, browser) = start_with_orders("ui");
    let odd = format!(
        r#"{{"n": 9223372036854775807, "list": [9007199254740993], "note": {}}}"#,
        json!(MARKUP)
    );
    produce(&browser, "odd", &[&odd]);
    let sql = "SELECT n, list, CAST(n AS DECIMAL(30, 2)) + 0.01, note, NULLIF(n, n) FROM odd";
    let note = r"<img src=x onerror=alert(1)>\u202e\u001b[2J";
    assert_query(
        &browser,
        sql,
        "topics",
        json!([[
            "9223372036854775807",
            "[9007199254740993]",
            "9223372036854775807.01",
            note,
            null
        ]]),
    );

    produce(&browser, "names", &[r#"{"a\u202e": 1}"#]);
    for sql in ["SELECT * FROM names", "SELECT nope FROM names"] {
        let body = browser.post("sql/query", &json!({"sql": sql})).body;
        assert!(
            body.contains(r"\\u202e") && !body.contains('\u{202e}'),
            "{body}"
        );
    }

    let declaration = "CREATE STREAM s (note INT) WITH (kafka_topic='odd', value_format='JSON');";
    let answer = assert_query(
        &browser,
        &format!("{declaration} SELECT note FROM s"),
        "topics",
        json!([]),
    );
    assert!(
        answer.warnings.contains("the result is incomplete")
            && !answer.warnings.contains('\u{202e}'),
        "{}",
        answer.warnings
    );

    let size = |sql: &str| {
        let answer = run(&browser, &format!("{NUMBERS} {sql}"));
        (
            answer.rows.as_array().map_or(0, Vec::len),
            answer.last["isCut"] == true,
        )
    };
    assert_eq!(
        [
            size("SELECT i FROM n WHERE i > 1"),
            size("SELECT a.i FROM n a, n b, n c")
        ],
        [(1000, false), (1000, true)]
    );
    let (wide_rows, is_cut) = size(&format!(
        "SELECT {} FROM n WHERE i > 1",
        ["REPEAT('x', 3000)"; 4].join(", ")
    ));
    assert!(wide_rows > 0 && wide_rows < 1000 && is_cut, "{wide_rows}");

    for (sql, blamed) in [
        ("-- 🙂\nSELECT '🙂', nope FROM orders", "nope"),
        ("\n\nSELECT * FROM ordres", "ordres"),
        ("/* é */ SELECT id FROM orders ORDER id", "id"),
        ("SHOW TOPICS; -- é\nSELEC 1", "SELEC"),
    ] {
        let problem = run(&browser, sql).last["problem"].take();
        let [start, end] = ["start", "end"].map(|side| {
            problem["place"][side]
                .as_u64()
                .unwrap_or_else(|| panic!("{problem}")) as usize
        });
        assert_eq!(
            String::from_utf16_lossy(&sql.encode_utf16().collect::<Vec<_>>()[start..end]),
            blamed,
            "{problem}"
        );
    }
    for depth in [10, 100, 1000, 100_000] {
        let last = run(
            &browser,
            &format!("SELECT {}1{}", "(SELECT ".repeat(depth), ")".repeat(depth)),
        )
        .last;
        assert!(
            last["isLast"] == true || last["problem"].is_object(),
            "{depth}: {last}"
        );
    }
}

#[test]
fn a_query_cannot_see_or_guess_the_secrets_of_services() {
    // The console learns these names from the node's worker.
    let keys = [
        "group.id=g",
        "config.storage.topic=workers",
        "offset.storage.topic=positions",
        "status.storage.topic=states",
    ];
    let overrides = keys.map(|key| format!("--override=connect.{key}"));
    let serve = Process::serve(
        &[
            &["--ephemeral", "--with", "connect,ui"][..],
            &overrides.each_ref().map(String::as_str),
        ]
        .concat(),
    );

    let browser = Browser::open(&serve, None);
    for topic in ["workers", "positions"] {
        let raw = format!(
            "CREATE STREAM raw (k STRING KEY, v STRING) WITH (kafka_topic='{topic}', \
             format='KAFKA');"
        );
        for sql in [
            format!("SELECT * FROM {topic}"),
            format!("{raw} SELECT COUNT(*) FROM raw WHERE v LIKE '%a%'"),
        ] {
            let last = run(&browser, &sql).last.to_string();
            assert!(last.contains("may contain passwords"), "{sql}: {last}");
        }
    }

    // A user's record that looks like a worker's can be produced, queried and exported.
    let config = json!({"properties": {"connector.class": "Sink", "pin": SECRET}}).to_string();
    browser.change("topic/create", json!({"topic": "jobs", "partitions": 1}));
    browser.change(
        "records/produce",
        json!({"topic": "jobs", "key": {"text": "connector-c"}, "value": {"text": config}}),
    );
    assert!(
        run(&browser, "SELECT * FROM jobs")
            .rows
            .to_string()
            .contains(SECRET)
    );
    assert!(
        browser
            .post("records/export", &json!({"topic": "jobs"}))
            .body
            .contains(SECRET)
    );
}

#[test]
fn queries_queue_and_a_closed_page_releases_its_permit() {
    let (_serve, browser) = start_with_orders("ui");
    let endless = json!({"sql": format!("{NUMBERS} SELECT COUNT(*) FROM n a, n b, n c, n d, n e")});
    let mut running = [(); 2].map(|()| browser.follow("sql/query", &endless));
    for events in &mut running {
        assert!(
            events
                .next()
                .is_some_and(|event| event["isLast"] == false && event["progress"].is_null())
        );
    }
    let mut waiting = browser.follow("sql/query", &json!({"sql": README}));
    assert_eq!(waiting.next().expect("an event")["progress"], WAITING);
    drop(running);
    // A queued query reports every five seconds. The running ones would time out much later.
    let mut after_waiting = waiting
        .enumerate()
        .skip_while(|(count, event)| *count < 12 && event["progress"] == WAITING)
        .map(|(_, event)| event);
    assert!(after_waiting.all(|event| event["progress"] != WAITING && event["problem"].is_null()));
}
