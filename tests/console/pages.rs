//! Tests of page contents, and that the CLI command shown for a change is equivalent.

use std::process::Command;

use serde_json::{Value, json};
use test_support::programs::ottla;
use test_support::wait::eventually;

use crate::examples::{
    Harness, MARKUP, SECRET, admin_file, authenticated_routes, read_password, record_schema,
};
use crate::fixture::{Browser, Process, closed_address};

fn names(list: &Value) -> Vec<&str> {
    list["rows"]
        .as_array()
        .expect("rows")
        .iter()
        .filter_map(|row| row["name"].as_str())
        .collect()
}

#[test]
#[ignore = "slow"]
fn lists_are_searched_sorted_and_paged_and_have_lag_in_records_and_seconds() {
    let harness = Harness::start();
    let (_console, browser) = harness.console(&[]);
    browser.change(
        "records/import",
        json!({"topic": "orders", "lines": "{\"value\":\"v\"}\n".repeat(9)}),
    );

    let complete = |route: &str, request: Value| {
        eventually("it is whole", || {
            Some(browser.ask(route, request.clone())).filter(|page| page["isPartial"] == false)
        })
    };
    let page = complete(
        "topics",
        json!({"search": "D", "sort": "records", "descending": true, "limit": 1}),
    );
    assert_eq!(
        (
            names(&page),
            &page["rows"][0]["records"],
            &page["rows"][0]["readers"]
        ),
        (vec!["orders"], &json!("10"), &json!(1))
    );
    assert_eq!(
        names(&complete(
            "topics",
            json!({"search": "d", "offset": 1, "limit": 1})
        )),
        ["doomed"]
    );

    // Poll, because the console's lookup of a record's age has a short timeout.
    let group = eventually("the age is known", || {
        Some(complete("group", json!({"group": MARKUP})))
            .filter(|page| page["offsets"][0]["lagSeconds"].is_number())
    });
    assert!(
        group["group"]["lag"] == "10" && group["offsets"][0]["lagSeconds"].as_f64() > Some(0.0),
        "{group}"
    );

    let preview = browser.change(
        "group/reset",
        json!({"group": MARKUP, "to": "shift", "value": "99"}),
    );
    assert_eq!(
        preview["table"]["rows"],
        json!([["orders", "0", "0", "10"]])
    );

    let lags = eventually("the lag is gone", || {
        Some(browser.ask("group", json!({"group": MARKUP})))
            .filter(|page| page["group"]["lag"] == "0")
    })["history"]["lags"]
        .clone();
    assert_eq!(
        (lags.as_array().and_then(|all| all.last()), &lags[0]),
        (Some(&json!(0.0)), &json!(10.0))
    );

    let _member = Process::start(
        ottla(&[
            "console-share-consumer",
            "--group",
            "shared",
            "--topic",
            "orders",
        ])
        .args(["--bootstrap-server", &harness.serve.broker()]),
    );

    let share = eventually("it reads", || {
        Some(browser.post("group", &json!({"group": "shared"})).json())
            .filter(|page| page["members"][0].is_object())
    });
    assert_eq!(share["group"]["type"], "share");
    assert_eq!(
        browser
            .post("group/reset", &json!({"group": "shared", "to": "earliest"}))
            .problem(),
        "failed"
    );

    // Poll, because the overview waits only one second for Connect.
    let overview = eventually("Connect has answered", || {
        Some(complete("overview", json!({}))).filter(|overview| {
            !overview["checks"][9]["notChecked"]
                .to_string()
                .contains("not answered in time")
        })
    });
    assert_eq!(
        (
            &overview["checks"][0]["name"],
            &overview["checks"][9]["summary"]
        ),
        (&json!("nodes"), &json!("1 connector, none failed"))
    );

    // The share state topic is created in the background, and may appear between snapshots.
    let listed = eventually("the share group has its topic", || {
        Some(complete("topics", json!({"internal": true})))
            .filter(|page| names(page).contains(&"__share_group_state"))
    });
    let overview = complete("overview", json!({}));
    let all = overview["partitions"]
        .as_u64()
        .zip(overview["internalPartitions"].as_u64())
        .map(|(own, internal)| own + internal);
    assert_eq!(
        all,
        listed["rows"]
            .as_array()
            .expect("rows")
            .iter()
            .map(|row| row["partitions"].as_u64())
            .sum()
    );

    // Poll, because the search waits only one second for the registry.
    let found = eventually("it has a hit", || {
        Some(browser.ask("find", json!({"text": "TYPED"})))
            .filter(|found| found["hits"][0].is_object())
    });
    assert_eq!(
        found["hits"],
        json!([{"page": "subject", "name": "typed-value"}])
    );

    let may = |name: &str| {
        browser.ask("acls/may", json!({"principal": "User:ann", "operation": "DESCRIBE", "resourceType": "TOPIC", "name": name}))
    };
    assert_eq!(
        (
            &may("other")["rules"][0]["permission"],
            &may("orders")["isAllowed"]
        ),
        (&json!("ALLOW"), &json!(false))
    );

    let check = browser.ask(
        "subject/check",
        record_schema(json!([{"name": "more", "type": "int"}])),
    );
    assert!(
        check["isCompatible"] == false
            && check["reasons"][0]
                .as_str()
                .is_some_and(|reason| reason.contains("more")),
        "{check}"
    );

    let drops = browser.ask(
        "sql/execute",
        json!({"sql": "DROP TYPE t; DROP STREAM s DELETE -- old\n TOPIC;", "preview": true}),
    );
    assert!(
        drops["confirm"] == "T, s" && drops["warnings"][0].to_string().contains("topic of S"),
        "{drops}"
    );

    let events = browser.follow("sql/query", &json!({"sql": "SELECT * FROM s;"}));
    let rows: Value = events
        .flat_map(|event| event["rows"].as_array().cloned().unwrap_or_default())
        .collect();
    assert_eq!(rows, json!([["9223372036854775807", null]]));
    assert_eq!(
        browser.ask("sql/query", json!({"sql": "SHOW STREAMS"}))["rows"],
        json!([["S", "s", "JSON"]])
    );

    let explained = browser.ask("sql/query", json!({"sql": "EXPLAIN q"}));
    eventually("the query is reported", || {
        browser
            .post("overview", &json!({}))
            .body
            .contains("1 query failed or stalled: CSAS_A_1")
            .then_some(())
    });
    eventually("the dropped records are reported", || {
        let overview = browser.post("overview", &json!({})).body;
        overview
            .contains("1 query dropping or skipping records: CTAS_B_2")
            .then_some(())
    });
    assert_eq!(
        explained["rows"][1],
        json!(["overriddenProperties", r#"{"sasl.jaas.config":"[hidden]"}"#])
    );
}

#[test]
#[ignore = "slow"]
fn the_command_of_a_change_runs_in_a_shell() {
    let harness = Harness::start();
    let (_console, browser) = harness.console(&["--allow-connectors"]);

    // Skip commands that need a password prompt or a real SQL server.
    let need_more = ["user/set", "sql/execute"];
    let tools = r#"for tool in $TOOLS; do alias "kafka-$tool=\"$OTTLA\" $tool --yes"; done; ottla() { "$OTTLA" "$@" --yes; }"#;
    for (route, mut request) in authenticated_routes().filter(|(route, _)| {
        route.kind() == ottla_console::Kind::Change && !need_more.contains(&route.name)
    }) {
        request["preview"] = true.into();
        for (file, field) in [("records.jsonl", "lines"), ("schema.txt", "text")] {
            std::fs::write(
                harness.serve.folder.path().join(file),
                request[field].as_str().unwrap_or_default(),
            )
            .expect("written");
        }

        let command = browser.ask(route.name, request)["command"]
            .as_str()
            .expect("a command")
            .to_owned();
        let names: Vec<&str> = command
            .split_whitespace()
            .filter_map(|word| word.strip_prefix("kafka-"))
            .collect();
        let mut shell = Command::new("bash");
        shell
            .args(["-O", "expand_aliases", "-c", &format!("{tools}\n{command}")])
            .env("TOOLS", names.join(" "))
            .current_dir(&harness.serve.folder);

        let output = shell
            .env("OTTLA", env!("CARGO_BIN_EXE_ottla"))
            .env("XDG_CONFIG_HOME", "/nonexistent")
            .output()
            .expect("it runs");
        assert!(
            output.status.success(),
            "{command}: {}",
            String::from_utf8_lossy(&output.stderr)
        );
    }

    assert_eq!(
        harness
            .serve
            .tool(&["get-offsets", "--topic", "new|doomed|orders"]),
        "new:0:0\nnew:1:0\norders:0:4\n"
    );
    assert_eq!(
        [
            &browser.ask("acls", json!({}))["rows"][0]["name"],
            &browser.ask("subjects", json!({}))["all"]
        ],
        [&json!("another"), &json!(0)]
    );
}

#[test]
fn common_changes_preview_the_short_cli_command() {
    let serve = Process::serve(&["--ephemeral", "--with", "ui"]);
    let browser = Browser::open(&serve, None);
    let to = format!(" --bootstrap-server {}", serve.broker());
    let run = |route: &str, mut request: Value| {
        request["preview"] = true.into();
        let command = eventually("it can be planned", || {
            browser.post(route, &request).json()["command"]
                .as_str()
                .map(str::to_owned)
        });
        let mut shell = Command::new("bash");
        shell
            .args([
                "-ec",
                &format!("ottla() {{ \"$OTTLA\" \"$@\"; }}\n{command}"),
            ])
            .env("OTTLA", env!("CARGO_BIN_EXE_ottla"));

        let output = shell
            .env("XDG_CONFIG_HOME", "/nonexistent")
            .output()
            .expect("it runs");
        assert!(
            output.status.success(),
            "{command}: {}",
            String::from_utf8_lossy(&output.stderr)
        );

        command.replace(&to, "")
    };

    let create = json!({"topic": "a.b", "configs": {"retention.ms": "30d"}});
    assert_eq!(
        run("topic/create", create),
        "ottla topics create a.b --config retention.ms=2592000000"
    );

    let changes = json!({"cleanup.policy": "compact,delete", "retention.ms": null});
    assert_eq!(
        run(
            "configs/alter",
            json!({"resource": "topic", "name": "a.b", "changes": changes})
        ),
        "ottla configs set topic a.b cleanup.policy=compact,delete\nottla configs unset topic a.b \
         retention.ms"
    );

    let record = json!({"topic": "a.b", "key": {"text": "k 1"}, "value": {"text": r#"{"n":1}"#}, "headers": [{"name": "h", "value": "a=b,c"}]});
    let command = run("records/produce", record);
    assert!(
        command.starts_with(
            r#"printf '%s\n' '{"n":1}' | ottla produce a.b --key 'k 1' --header h:a=b,c"#
        ),
        "{command}"
    );
    assert_eq!(
        serve.tool(&["consume", "a.b", "--format", "%k|%s|%h"]),
        r#"k 1|{"n":1}|h=a=b,c"#
    );
    assert_eq!(
        run("topic/create", json!({"topic": "-x"})),
        "ottla topics create -- -x"
    );

    run(
        "records/produce",
        json!({"topic": "-x", "value": {"text": "two\nlines"}}),
    );
    assert_eq!(
        run("topic/delete", json!({"topic": "-x"})),
        "ottla topics delete -- -x"
    );
}

#[test]
#[ignore = "slow"]
fn refreshes_do_not_repeat_denied_requests() {
    let serve = Process::serve(&["--secure", "--data", "data", "--with", "ui"]);
    serve.address("ui");

    let file = admin_file(serve.folder.path()).expect("the administrator's file");
    let log_in = |user: &str, password: &str| {
        let mut browser = Browser::open(&serve, Some(&file.with_file_name("ca.pem")));
        eventually("the user is known", || {
            (browser
                .log_in(&json!({"user": user, "password": password}))
                .status
                == 200)
                .then_some(browser.clone())
        })
    };

    let admin = log_in("admin", &read_password(&file));
    admin.change(
        "user/set",
        json!({"user": "ann", "mechanism": "SCRAM-SHA-256", "password": SECRET}),
    );
    admin.change(
        "user/set",
        json!({"user": "ann", "mechanism": "SCRAM-SHA-512", "password": SECRET}),
    );

    let acl = |type_| json!({"principal": "User:ann", "resourceType": type_, "name": "t", "pattern": "PREFIXED", "operation": "DESCRIBE", "permission": "ALLOW"});
    admin.change("acls/create", json!({"acls": [acl("TOPIC"), acl("GROUP")]}));
    admin.change("topic/create", json!({"topic": "t0"}));
    admin.change(
        "records/produce",
        json!({"topic": "t0", "value": {"text": "v"}}),
    );
    admin.change(
        "records/produce",
        json!({"topic": "t0", "value": {"text": "v"}}),
    );

    serve.tool(&[
        "consume",
        "t0",
        "-g",
        "t",
        "-n",
        "1",
        "--command-config",
        file.to_str().expect("text"),
    ]);

    let ann = log_in("ann", SECRET);

    // Seeing each new topic proves that the snapshot was refreshed.
    for topic in ["t1", "t2", "t3"] {
        admin.change(
            "records/produce",
            json!({"topic": "t0", "value": {"text": "v"}}),
        );
        admin.change("topic/create", json!({"topic": topic}));

        let list = eventually("it is listed", || {
            Some(ann.ask("topics", json!({})))
                .filter(|page| page["isPartial"] == false && names(page).contains(&topic))
        });
        assert!(
            ["Sizes are missing", "lack their retention"]
                .iter()
                .all(|gap| list["gaps"].to_string().contains(gap)),
            "{list}"
        );
    }

    let log = serve.read("log");

    // The console asks for its permissions before it fetches.
    for (request, denials) in [
        ("for request = DescribeLogDirs", 1),
        ("t0 for request = DescribeConfigs", 1),
        ("t0 for request = Fetch", 0),
    ] {
        assert_eq!(
            log.lines()
                .filter(|line| line.contains("User:ann is Denied") && line.contains(request))
                .count(),
            denials,
            "{request}: {log}"
        );
    }
}

#[test]
fn a_change_of_one_password_warns_that_the_other_still_logs_in() {
    let serve = Process::serve(&["--ephemeral", "--with", "ui"]);
    let browser = Browser::open(&serve, None);
    for mechanism in ["SCRAM-SHA-256", "SCRAM-SHA-512"] {
        browser.change(
            "user/set",
            json!({"user": "ann", "mechanism": mechanism, "password": "old"}),
        );
    }

    eventually("both are stored", || {
        browser.ask("users", json!({}))["rows"][0]["credentials"][1]
            .as_object()
            .map(drop)
    });

    let set = browser.change(
        "user/set",
        json!({"user": "ann", "mechanism": "SCRAM-SHA-256", "password": "new"}),
    );
    let deleted = browser.change(
        "user/delete",
        json!({"user": "ann", "mechanism": "SCRAM-SHA-256"}),
    );

    for preview in [set, deleted] {
        assert!(
            preview["warnings"]
                .to_string()
                .contains("still log in with the password for SCRAM-SHA-512"),
            "{preview}"
        );
    }
}

#[test]
fn a_restart_of_a_stopped_connector_warns_that_it_stays_so() {
    let harness = Harness::start();
    let browser = &harness.owner;
    browser.change(
        "connector/control",
        json!({"connector": "sink", "action": "stop"}),
    );

    for (route, request) in [
        (
            "connector/control",
            json!({"connector": "sink", "action": "restart", "preview": true}),
        ),
        (
            "connector/configure",
            json!({"connector": "sink", "changes": {"tasks.max": "2"}, "preview": true}),
        ),
    ] {
        eventually("it warns", || {
            (browser.ask(route, request.clone())["warnings"][0]
                == "It stays stopped until you resume it.")
                .then_some(())
        });
    }
}

#[test]
fn a_running_connector_whose_server_is_down_is_not_healthy() {
    let serve = Process::serve(&[
        "--ephemeral",
        "--with",
        "all",
        "--override",
        "ui.allow.connectors=true",
    ]);

    let browser = Browser::open(&serve, None);
    browser.change("topic/create", json!({"topic": "events"}));
    browser.change(
        "records/produce",
        json!({"topic": "events", "value": {"text": "v"}}),
    );

    let (closed, _held) = closed_address();
    let changes = json!({
        "connector.class": "io.confluent.connect.http.HttpSinkConnector", "topics": "events", "http.api.url": format!("http://{closed}/"),
        "value.converter": "org.apache.kafka.connect.storage.StringConverter",
    });
    browser.change(
        "connector/configure",
        json!({"connector": "hook", "changes": changes, "isNew": true}),
    );

    let task =
        || browser.ask("connector", json!({"connector": "hook"}))["connector"]["tasks"][0].clone();
    eventually("it has the error", || {
        Some(task())
            .filter(|task| task["state"] == "RUNNING" && task["lastError"]["message"].is_string())
    });

    let overview = eventually("Connect has answered", || {
        Some(browser.ask("overview", json!({}))).filter(|overview| {
            !overview
                .to_string()
                .contains("Connect has not answered in time")
        })
    });
    let check = overview["checks"]
        .as_array()
        .and_then(|checks| checks.iter().find(|check| check["name"] == "connectors"))
        .expect("a check");
    assert_eq!(
        (&check["status"], &check["findings"][0]["links"][0]["name"]),
        (&json!("warning"), &json!("hook")),
        "{check}"
    );
}

#[test]
fn a_mirror_that_has_lost_its_source_falls_behind() {
    let serve = Process::serve(&[
        "--ephemeral",
        "--with",
        "connect,ui",
        "--override",
        "ui.allow.connectors=true",
    ]);

    let source = Process::serve(&["--ephemeral"]);
    let browser = Browser::open(&serve, None);

    source.tool(&[
        "produce",
        "t",
        "--create",
        "--generate",
        "users",
        "--count",
        "1",
    ]);

    let changes = json!({
        "connector.class": "MirrorSourceConnector", "source.cluster.alias": "edge", "topics": "t",
        "source.cluster.bootstrap.servers": source.broker(), "target.cluster.bootstrap.servers": serve.broker(),
        "key.converter": "ByteArrayConverter", "value.converter": "ByteArrayConverter", "header.converter": "ByteArrayConverter",
    });
    browser.change(
        "connector/configure",
        json!({"connector": "mirror", "changes": changes, "isNew": true}),
    );

    let progress = |name: &str| {
        browser.ask("connectors", json!({}))["rows"][0]["tasks"][0]["progress"][name].as_i64()
    };
    let before = eventually("the record is copied", || {
        progress("recordAgeMs").and(progress("behindMs"))
    });
    drop(source);
    eventually("the delay grows", || {
        progress("behindMs").filter(|now| *now > before + 3000)
    });
}
