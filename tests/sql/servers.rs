//! Tests of a SQL service with several servers.

use std::io::{BufRead, BufReader};

use rustix::process::Signal;
use serde_json::{Value, json};
use test_support::wait::eventually;

use crate::fixture::{Broker, CLICKS, TOTALS};

const SHORT_SESSIONS: [&str; 2] = [
    "group.streams.session.timeout.ms=3000",
    "group.streams.heartbeat.interval.ms=100",
];

#[test]
fn both_servers_agree_on_the_winner_of_conflicting_statements() {
    let broker = Broker::start();
    let servers = [broker.server(&[]), broker.server(&[])];
    for round in 0..10 {
        let create = |column: &str| {
            format!(
                "CREATE STREAM s{round} ({column} INT) WITH (KAFKA_TOPIC='t{round}', \
                 FORMAT='JSON', PARTITIONS=1);"
            )
        };
        let results = std::thread::scope(|scope| {
            let first = scope.spawn(|| servers[0].try_run(&create("A")));
            (
                servers[1].try_run(&create("B")).is_ok(),
                first.join().unwrap().is_ok(),
            )
        });
        assert_ne!(results.0, results.1);

        for server in &servers {
            let described =
                &server.run(&format!("DESCRIBE s{round} EXTENDED;"))["sourceDescription"];
            assert_eq!(
                (&described["fields"][0]["name"], &described["partitions"]),
                (&json!(if results.0 { "B" } else { "A" }), &json!(1))
            );
        }
    }
}

#[test]
#[ignore = "slow"]
fn a_pull_query_gives_all_rows_or_an_error_while_a_server_dies() {
    let broker = Broker::start();
    let stays = broker.server(&SHORT_SESSIONS);
    let dies = broker.server(&SHORT_SESSIONS);
    let names = ["a", "b", "c", "d", "e", "f", "g", "h"];
    stays.run(&format!(
        "{CLICKS} {TOTALS} {}",
        names
            .map(|name| format!("INSERT INTO clicks VALUES ('{name}', 1);"))
            .concat()
    ));

    let all: Value = names.iter().map(|name| json!([name, 1])).collect();
    eventually("rows from both servers", || {
        let before = stays.metric("ottla_sql_forwarded_pull_queries_total");
        (stays.rows("SELECT * FROM totals;") == Ok(all.clone())
            && stays.metric("ottla_sql_forwarded_pull_queries_total") > before)
            .then_some(())
    });

    let alive = || {
        stays.get("/clusterStatus")["clusterStatus"]
            .as_object()
            .unwrap()
            .values()
            .filter(|host| host["hostAlive"] == true)
            .count()
    };

    eventually("two servers that answer the probe in time", || {
        (alive() == 2).then_some(())
    });
    drop(dies);
    assert_eq!(alive(), 1);

    eventually("the other server's partitions", || {
        let lookups = names.map(|name| {
            (
                stays.rows(&format!("SELECT * FROM totals WHERE name = '{name}';")),
                json!([[name, 1]]),
            )
        });
        let answers = lookups
            .into_iter()
            .chain([(stays.rows("SELECT * FROM totals;"), all.clone())]);

        let errors = answers.filter(|(answer, expected)| {
            assert!(
                answer.as_ref().map_or_else(
                    |error| error["error_code"] == 50302,
                    |rows| rows == expected
                ),
                "{answer:?}"
            );
            answer.is_err()
        });
        (errors.count() == 0).then_some(())
    });
}

#[test]
fn each_server_shows_the_status_and_the_skipped_records_of_all_servers() {
    let broker = Broker::start();
    let servers = [
        broker.server(&SHORT_SESSIONS),
        broker.server(&SHORT_SESSIONS),
    ];
    servers[0].run(&format!("{CLICKS} {TOTALS}"));
    let await_field = |server: usize, field: &str, expected: Value| {
        eventually(format!("{field} to be {expected}"), || {
            (servers[server].listed("queries", field)[0] == expected).then_some(())
        })
    };
    await_field(0, "statusCount", json!({ "RUNNING": 2 }));
    await_field(0, "recentlyDropped", json!({}));

    broker.tool("produce clicks", "not JSON\n");
    for server in 0..2 {
        await_field(server, "recentlyDropped", json!({ "unreadable": 1 }));
    }
    eventually("both servers in EXPLAIN", || {
        let id = servers[1].listed("queries", "id");
        let explained = servers[1].run(&format!("EXPLAIN {};", id[0].as_str()?));
        let hosts = explained["queryDescription"]["ksqlHostQueryStatus"].as_object()?;
        (hosts.len() == 2).then_some(())
    });

    // A dead server counts only until its session ends.
    servers[1].process.signal(Signal::KILL);
    await_field(0, "statusCount", json!({ "RUNNING": 1 }));
    await_field(0, "state", json!("RUNNING"));
}

#[test]
fn a_pull_query_that_waits_for_a_frozen_server_follows_its_partitions() {
    let broker = Broker::start();
    let patient = "ksql.query.pull.forwarding.timeout.ms=3600000";
    let stays = broker.server(&[SHORT_SESSIONS[0], SHORT_SESSIONS[1], patient]);
    let freezes = broker.server(&SHORT_SESSIONS);
    stays.run(&format!(
        "{CLICKS} {TOTALS} INSERT INTO clicks VALUES ('a', 1);"
    ));

    let forwarded = || stays.metric("ottla_sql_forwarded_pull_queries_total");
    let scan = || stays.rows("SELECT * FROM totals;");
    eventually("the row, with an answer of the other server", || {
        let before = forwarded();
        (scan() == Ok(json!([["a", 1]])) && forwarded() > before).then_some(())
    });

    freezes.process.signal(Signal::STOP);
    // The row may not have been committed, so the new owner may still be about to count it.
    scan().expect("no error");
    stays.await_rows("SELECT * FROM totals;", &json!([["a", 1]]));
}

#[test]
fn a_query_gets_a_short_session_only_if_the_brokers_allow_it_and_nobody_chose_another() {
    let session = |broker_settings: &[&str], properties: &[&str]| {
        let broker = Broker::start_with(broker_settings);
        let server = broker.server(properties);
        server.run(&format!(
            "{CLICKS} {TOTALS} INSERT INTO clicks VALUES ('a', 1);"
        ));
        server.await_rows("SELECT * FROM totals;", &json!([["a", 1]]));

        let configs = broker.tool("configs --describe --entity-type groups", "");
        let (_, rest) = configs.split_once(" streams.session.timeout.ms=")?;
        rest.split_whitespace().next().map(str::to_owned)
    };

    assert_eq!(session(&[], &[]).as_deref(), Some("8000"));
    let forbidden = ["group.streams.min.session.timeout.ms=45000"];
    assert_eq!(session(&forbidden, &[]), None);
    let chosen = ["group.streams.session.timeout.ms=50000"];
    assert_eq!(session(&chosen, &[]), None);
    assert_eq!(session(&[], &chosen).as_deref(), Some("50000"));
}

#[test]
fn a_forwarded_pull_query_returns_the_same_row_as_a_local_one() {
    let broker = Broker::start();
    let servers = [
        broker.server(&SHORT_SESSIONS),
        broker.server(&SHORT_SESSIONS),
    ];
    servers[0].run(&format!(
        "{CLICKS} {TOTALS} INSERT INTO clicks VALUES ('a', 1);"
    ));

    let sql = "SELECT ROUND(9.9) d, FROM_UNIXTIME(-70000000000000) t FROM totals;";
    let forwarded = || {
        servers
            .iter()
            .map(|server| server.metric("ottla_sql_forwarded_pull_queries_total"))
            .collect::<Vec<_>>()
    };

    eventually("the row through both servers", || {
        let before = forwarded();
        let is_same = servers
            .iter()
            .all(|server| server.rows(sql) == Ok(json!([[10, "-0249-10-15T19:33:20.000"]])));
        (is_same
            && forwarded()
                .iter()
                .zip(before)
                .all(|(now, before)| *now > before))
        .then_some(())
    });
}

#[test]
#[ignore = "slow"]
fn a_new_query_sees_the_rows_that_follow_its_statement_on_all_servers() {
    let broker = Broker::start();
    let latest = [SHORT_SESSIONS[1], "auto.offset.reset=latest"];
    let servers = [broker.server(&latest), broker.server(&latest)];
    servers[0].run(CLICKS);
    let names = ["a", "b", "c", "d", "e", "f", "g", "h"];
    let inserts = names
        .map(|name| format!("INSERT INTO clicks VALUES ('{name}', 1);"))
        .concat();
    let all: Value = names.iter().map(|name| json!([name, 1])).collect();
    for (round, server) in servers.iter().cycle().take(4).enumerate() {
        server.run(&format!(
            "CREATE STREAM copy{round} AS SELECT * FROM clicks; {inserts}"
        ));
        server.await_rows(&format!("SELECT * FROM copy{round};"), &all);
        server.run(&format!("DROP STREAM copy{round};"));
    }
}

#[test]
fn termination_ends_all_servers_and_deletes_only_results() {
    let broker = Broker::start();
    let mut servers = [
        broker.server(&SHORT_SESSIONS),
        broker.server(&SHORT_SESSIONS),
    ];
    servers[0].run(&format!("{CLICKS} {TOTALS}"));
    assert_eq!(
        servers[1]
            .send("POST /ksql/terminate", &[], r#"{"deleteTopicList":[".*"]}"#)
            .status,
        200
    );

    for server in &mut servers {
        assert!(eventually("the end", || server.process.try_wait().unwrap()).success());
    }

    assert_eq!(
        broker.tool("topics --list --exclude-internal", ""),
        "clicks\n"
    );
    assert_eq!(broker.server(&[]).listed("streams", "name"), json!([]));
}

#[test]
fn two_servers_may_run_the_same_script_at_once() {
    let broker = Broker::start();
    let servers = [broker.server(&[]), broker.server(&[])];
    for round in 0..10 {
        let create = format!(
            "CREATE STREAM IF NOT EXISTS s{round} (a INT) WITH (KAFKA_TOPIC='t{round}', \
             FORMAT='JSON', PARTITIONS=1);"
        );
        std::thread::scope(|scope| {
            scope.spawn(|| servers[0].run(&create));
            servers[1].run(&create);
        });
    }

    assert_eq!(
        servers[0]
            .listed("topics", "name")
            .as_array()
            .unwrap()
            .len(),
        10
    );
}

#[test]
fn another_service_at_the_address_of_a_dead_server_gives_no_rows() {
    let broker = Broker::start();
    let stays = broker.server(&SHORT_SESSIONS[1..]);
    let dies = broker.server(&SHORT_SESSIONS[1..]);
    let setup = format!("{CLICKS} {TOTALS} INSERT INTO clicks VALUES ('a', 1);");
    stays.run(&setup);
    eventually("rows from both servers", || {
        let before = stays.metric("ottla_sql_forwarded_pull_queries_total");
        (stays.rows("SELECT * FROM totals;").is_ok()
            && stays.metric("ottla_sql_forwarded_pull_queries_total") > before)
            .then_some(())
    });

    let listeners = format!("listeners={}", dies.url);
    drop(dies);
    let other = broker.server(&[&listeners, "ksql.service.id=other"]);
    other.run(&setup);
    other.await_rows("SELECT * FROM totals;", &json!([["a", 2]]));
    assert_eq!(
        stays.rows("SELECT * FROM totals;").unwrap_err()["error_code"],
        50302
    );
}

#[test]
#[ignore = "slow"]
fn a_scan_streams_more_rows_than_a_server_would_buffer() {
    const ROWS: usize = 140;

    let broker = Broker::start();
    let servers = [
        broker.server(&SHORT_SESSIONS[1..]),
        broker.server(&SHORT_SESSIONS[1..]),
    ];
    servers[0].run(&format!("{CLICKS} {TOTALS}"));

    let records: String = (0..ROWS)
        .map(|key| format!("{key}\t{{\"N\":1}}\n"))
        .collect();
    broker.tool(
        "console-producer --topic clicks --reader-property parse.key=true",
        &records,
    );

    let forwarded = || servers[0].metric("ottla_sql_forwarded_pull_queries_total");
    eventually("rows from both servers", || {
        let before = forwarded();
        let rows = servers[0].rows("SELECT name FROM totals;").ok()?;
        (rows.as_array()?.len() == ROWS && forwarded() > before).then_some(())
    });

    let sizes = |width: usize| {
        let reply = servers[0].query(&format!(
            "SELECT LPAD('', {width}, LPAD('', 1000, 'x')) FROM totals;"
        ));
        BufReader::new(reply)
            .lines()
            .skip(1)
            .map(|line| line.unwrap().len() - r#"[""]"#.len())
    };
    assert_eq!(sizes(25_000).collect::<Vec<_>>(), [25_000; ROWS]);

    // The other server has about 100 MB of rows. They must arrive first, before it has sent them
    // all.
    assert_eq!(sizes(1_500_000).take(2).collect::<Vec<_>>(), [1_500_000; 2]);
}
