//! Tests of the SQL server's routes, media types and protocols, and of rejected clients.

use std::io::{Read, Write};

use serde_json::{Value, json};
use test_support::wait::eventually;

use crate::fixture::{Broker, CLICKS, TOTALS};

const PUSH: &str = "SELECT * FROM clicks EMIT CHANGES;";

#[test]
fn rows_come_in_every_media_type() {
    let broker = Broker::start();
    let server = broker.server(&[]);
    server.run(&format!("{CLICKS} {TOTALS}"));
    let acks = server.send(
        "POST /inserts-stream",
        &[],
        "{\"target\":\"clicks\"}\n{\"name\":\"a\",\"N\":2}\r\n{\"n\":1}\n{\"name\":\"b\"}",
    );
    let missing = json!({ "status": "error", "seq": 1, "error_code": 40000, "message": "Key field must be specified: NAME" });
    assert_eq!(
        acks.lines().collect::<Vec<_>>(),
        [json!({ "status": "ok", "seq": 0 }), missing]
    );

    server.await_rows("SELECT * FROM totals;", &json!([["a", 2]]));
    let ask = |path: &str, accept: &str, sql: &str| {
        server
            .send(
                &format!("POST {path}"),
                &[accept],
                &json!({ "ksql": sql }).to_string(),
            )
            .json()
    };

    let lookup = "SELECT * FROM totals WHERE name = 'a';";
    let array = ask("/query-stream", "Accept: application/json", lookup);
    assert_eq!(
        (&array[0]["columnTypes"], &array[1]),
        (&json!(["STRING", "INTEGER"]), &json!(["a", 2]))
    );

    let objects = ask("/query", "Accept: */*", lookup);
    assert_eq!(
        (
            &objects[0]["header"]["schema"],
            &objects[1]["row"]["columns"]
        ),
        (
            &json!("`NAME` STRING KEY, `TOTAL` INTEGER"),
            &json!(["a", 2])
        )
    );
    assert_eq!(
        ask(
            "/query-stream",
            "Accept: application/vnd.ksql.v1+protobuf",
            lookup
        )[1]["row"]["protobufBytes"],
        "CgFhEAI="
    );
    assert_eq!(
        ask("/query", "Accept: */*", "SELECT * FROM clicks;")[2]["finalMessage"],
        "Query Completed"
    );
    assert_eq!(
        ask(
            "/query",
            "Accept: */*",
            "SELECT * FROM clicks EMIT CHANGES LIMIT 1;"
        )[2]["finalMessage"],
        "Limit Reached"
    );

    assert_eq!(
        server.get("/status/stream/CLICKS/create")["message"],
        "Stream created"
    );
    assert_eq!(
        server.get("/info")["KsqlServerInfo"]["serverStatus"],
        "RUNNING"
    );

    eventually("a broker that answers the probe in time", || {
        (server.get("/healthcheck")["isHealthy"] == true).then_some(())
    });
}

#[test]
fn a_push_query_ends_with_its_connection_and_their_number_has_a_limit() {
    let broker = Broker::start();
    let server = broker.server(&[
        "ksql.max.concurrent.push.queries=2",
        "auto.offset.reset=latest",
    ]);
    server.run(&format!("{CLICKS} INSERT INTO clicks VALUES ('old', 0);"));

    let mut first = server.query(PUSH).lines();
    let second = server.query(PUSH);
    let id = first.next().unwrap()["queryId"].clone();
    assert_eq!(server.query(PUSH).json()["error_code"], 40003);

    drop(second);
    eventually("the end of the query", || {
        (server.listed("queries", "id") == json!([id])).then_some(())
    });
    server.run("INSERT INTO clicks VALUES ('new', 1);");
    assert_eq!(first.next(), Some(json!(["new", 1])));
    assert_eq!(
        server
            .send(
                "POST /close-query",
                &[],
                &json!({ "queryId": id }).to_string()
            )
            .status,
        200
    );
    assert_eq!(first.next(), None);

    let orphan = server.query(PUSH);
    server.run("DROP STREAM clicks;");
    assert_eq!(
        orphan.lines().last().unwrap()["message"],
        "CLICKS was dropped."
    );
}

#[test]
#[ignore = "slow"]
fn readers_that_do_not_read_hold_up_no_other_query_and_lose_no_row() {
    const ROWS: usize = 1_200;

    let broker = Broker::start();
    let server = broker.server(&[]);
    server.run(CLICKS);

    // Start more queries than the pool has threads, each with more output than its socket buffers.
    let wide = format!(
        "SELECT n, '{}' FROM clicks EMIT CHANGES LIMIT {ROWS};",
        "x".repeat(6_000)
    );
    let mut slow: Vec<_> = (0..=std::thread::available_parallelism().unwrap().get().min(8))
        .map(|_| server.query(&wide))
        .collect();
    let rows = "{\"name\":\"a\",\"n\":1}\n".repeat(ROWS);
    assert_eq!(
        server
            .send(
                "POST /inserts-stream",
                &[],
                &format!("{{\"target\":\"clicks\"}}\n{rows}")
            )
            .lines()
            .count(),
        ROWS
    );

    server.run(TOTALS);
    server.await_rows("SELECT * FROM totals;", &json!([["a", ROWS]]));
    assert_eq!(slow.remove(0).text().lines().count(), 1 + ROWS);
}

/// Returns the payload of the next non-empty HTTP/2 DATA frame on stream 1.
fn read_data_frame(stream: &mut impl Read) -> Value {
    loop {
        let mut head = [0; 9];
        stream.read_exact(&mut head).unwrap();
        let mut payload = vec![0; usize::from(head[1]) << 8 | usize::from(head[2])];
        stream.read_exact(&mut payload).unwrap();
        if head[3] == 0 && head[8] == 1 && !payload.is_empty() {
            return serde_json::from_slice(&payload).unwrap();
        }
    }
}

fn frame(kind: u8, flags: u8, payload: &[u8]) -> Vec<u8> {
    [
        &[0, 0, payload.len() as u8, kind, flags, 0, 0, 0, 1],
        payload,
    ]
    .concat()
}

#[test]
fn http_2_and_websockets_carry_rows_as_they_come() {
    const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
    let broker = Broker::start();
    let server = broker.server(&[]);
    server.run(CLICKS);
    let offer = [
        "Connection: Upgrade, HTTP2-Settings",
        "Upgrade: h2c",
        "HTTP2-Settings: AAMAAABk",
    ];
    let mut upgraded = server.send(
        "POST /query-stream",
        &offer,
        &json!({ "sql": PUSH }).to_string(),
    );
    assert_eq!(upgraded.status, 101);
    upgraded.stream.get_mut().write_all(PREFACE).unwrap();
    assert_eq!(
        read_data_frame(&mut upgraded.stream)["columnNames"],
        json!(["NAME", "N"])
    );

    let offer = [
        "Connection: Upgrade",
        "Upgrade: websocket",
        "Sec-WebSocket-Version: 13",
        "Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==",
    ];
    let mut socket =
        server.send("GET /ws/query?request=%7B%22ksql%22:%22SELECT+n+FROM+clicks+EMIT+CHANGES+LIMIT+1;%22%7D", &offer, "").stream;
    let mut message = || {
        let mut head = [0; 2];
        socket.read_exact(&mut head).unwrap();
        let mut payload = vec![0; usize::from(head[1])];
        socket.read_exact(&mut payload).unwrap();
        (head[0] & 15, String::from_utf8_lossy(&payload).into_owned())
    };
    assert!(message().1.starts_with("[{\"name\":\"N\""));

    // HPACK for POST, http, the path and the host. The request body is left open.
    let headers = frame(1, 4, b"\x83\x86\x04\x0f/inserts-stream\x01\x09localhost");
    let mut direct = server.connect();
    direct
        .write_all(
            &[
                PREFACE,
                &headers,
                &frame(0, 0, b"{\"target\":\"clicks\"}\n{\"name\":\"a\",\"n\":7}\n"),
            ]
            .concat(),
        )
        .unwrap();
    assert_eq!(
        read_data_frame(&mut direct),
        json!({ "status": "ok", "seq": 0 })
    );
    assert_eq!(read_data_frame(&mut upgraded.stream), json!(["a", 7]));
    assert_eq!(
        (message(), message().0),
        ((1, "{\"row\":{\"columns\":[7]}}".to_owned()), 8)
    );
}

#[test]
fn cross_site_and_unauthenticated_requests_are_rejected() {
    let broker = Broker::start();
    let passwords = broker.dir.path().join("passwords");
    std::fs::write(&passwords, "ann: secret").unwrap();
    let open = broker.server(&[]);
    let guarded = broker.server(&[&format!(
        "authentication.password.file={}",
        passwords.display()
    )]);

    let posted = [
        "ksql",
        "query",
        "query-stream",
        "inserts-stream",
        "close-query",
        "ksql/terminate",
    ]
    .map(|path| format!("POST /{path}"));

    let read = [
        "info",
        "status",
        "clusterStatus",
        "ws/query",
        "is_valid_property/a",
        "metrics",
    ]
    .map(|path| format!("GET /{path}"));

    for start in posted.iter().chain(&read) {
        for header in ["Origin: http://page.example", "Host: page.example"] {
            assert_eq!(
                open.send(start, &[header], "{}").status,
                403,
                "{start} with {header}"
            );
        }
        assert_eq!(guarded.send(start, &[], "{}").status, 401, "{start}");
    }

    assert_eq!(
        guarded
            .send("GET /info", &["Authorization: Basic YW5uOnNlY3JldA=="], "")
            .status,
        200
    );
    assert_eq!(guarded.send("GET /healthcheck", &[], "").status, 200);
}

#[test]
fn an_open_stream_of_inserts_takes_a_column_that_was_added() {
    let broker = Broker::start();
    let server = broker.server(&[]);
    server.run(CLICKS);
    let mut stream = server.connect();
    stream.write_all(b"POST /inserts-stream HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n").unwrap();
    let mut send = |lines: &str| write!(stream, "{:x}\r\n{lines}\r\n", lines.len()).unwrap();
    send("{\"target\":\"clicks\"}\n{\"name\":\"a\",\"n\":1}\n");
    server.await_rows("SELECT * FROM clicks;", &json!([["a", 1]]));
    server.run("ALTER STREAM clicks ADD COLUMN page STRING;");
    send("{\"name\":\"b\",\"n\":2,\"page\":\"home\"}\n");
    server.await_rows(
        "SELECT * FROM clicks;",
        &json!([["a", 1, null], ["b", 2, "home"]]),
    );
}

#[test]
fn an_inserted_field_finds_a_column_in_lower_case() {
    let broker = Broker::start();
    let server = broker.server(&[]);
    server.run(
        "CREATE STREAM s (`id` INT, `pair` INT, PAIR INT, s STRUCT<`x` INT>) WITH \
         (KAFKA_TOPIC='s', FORMAT='JSON', PARTITIONS=1);",
    );
    server
        .send(
            "POST /inserts-stream",
            &[],
            "{\"target\":\"s\"}\n{\"id\":1,\"`pair`\":2,\"pair\":3,\"s\":{\"x\":4}}\n",
        )
        .text();
    assert_eq!(
        server.rows("SELECT * FROM s;"),
        Ok(json!([[1, 2, 3, {"x": 4}]]))
    );
}

#[test]
fn a_push_query_fails_when_its_topic_is_deleted() {
    let broker = Broker::start();
    let server = broker.server(&[]);
    server.run(CLICKS);
    let mut lines = server.query("SELECT * FROM clicks EMIT CHANGES;").lines();
    broker.tool("topics --delete --topic clicks", "");
    assert!(
        lines.nth(1).unwrap()["message"]
            .as_str()
            .unwrap()
            .contains("does not exist any more")
    );
}
