//! Tests the eight rules in docs/internals/testing/console.md against every route.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ottla_console::{Kind, ROUTES};
use serde_json::{Value, json};
use test_support::programs::ottla;
use test_support::wait::eventually;

use crate::examples::{
    Harness, MARKUP, SECRET, acl, admin_file, authenticated_routes, create_example_resources,
    example, read_password,
};
use crate::fixture::{Browser, Ksql, Process};

fn with_field(mut request: Value, field: &str, value: impl Into<Value>) -> Value {
    request[field] = value.into();
    request
}

/// Starts a console without a cluster, for requests that are rejected before they need one.
fn start_without_cluster() -> (Process, Browser) {
    let serve = Process::serve(&["--ephemeral", "--with", "ui"]);
    let browser = Browser::open(&serve, None);
    (serve, browser)
}

#[test]
fn the_page_has_a_function_for_each_route_and_no_other() {
    let client = include_str!("../../crates/console/assets/api.js");
    let calls = regex::Regex::new(r"\b(?:route|stream|post)\('([^']+)'").expect("valid");
    let mut named: Vec<&str> = calls
        .captures_iter(client)
        .filter_map(|call| Some(call.get(1)?.as_str()))
        .collect();
    let mut served: Vec<&str> = ROUTES.iter().map(|route| route.name).collect();
    named.sort_unstable();
    served.sort_unstable();
    assert_eq!(named, served);
}

#[test]
fn rule_1_filters_are_sandboxed_and_terminate() {
    let (_serve, browser) = start_without_cluster();
    browser.change("topic/create", json!({"topic": "orders"}));
    browser.change(
        "records/produce",
        json!({"topic": "orders", "key": {"text": "k"}, "value": {"text": r#"{"a":"found"}"#}}),
    );

    for (route, request) in
        authenticated_routes().filter(|(route, _)| route.fields().any(|field| field == "filter"))
    {
        let filtered = |filter: Value| {
            browser.post(route.name, &with_field(request.clone(), "filter", filter))
        };
        let field = |path: &str, is: &str, value: &str| json!({"field": {"path": path, "is": is, "value": value}});
        assert!(
            filtered(field("a", "==", "found"))
                .body
                .contains("found\\\"}"),
            "{}",
            route.name
        );

        for code in [
            field("a\"] or true or .[\"a", "==", "1"),
            field("a", "==", "1 or true"),
            field("a", "==", "\\(.a)"),
            json!({"text": ".a"}),
        ] {
            let reply = filtered(code);
            assert!(
                reply.problem().is_empty() && !reply.body.contains("found\\\"}"),
                "{}: {}",
                route.name,
                reply.body
            );
        }

        for refused in [
            json!({"script": "true"}),
            field("a", "or", "true"),
            json!({"regex": r"(a*)*\1"}),
        ] {
            assert_eq!(filtered(refused).problem(), "invalid", "{}", route.name);
        }

        assert!(
            filtered(json!({"where": r#".a == "found" and $key == "k""#}))
                .body
                .contains("found\\\"}"),
            "{}",
            route.name
        );

        for (condition, problem) in [
            ("env.HOME", "invalid"),
            ("$ENV", "invalid"),
            (r#"import "a" as a; ."#, "invalid"),
            ("halt", "invalid"),
            ("def f: 1 + f; f", "limit"),
            (r#""x" * 1000000000"#, "limit"),
        ] {
            assert_eq!(
                filtered(json!({"where": condition})).problem(),
                problem,
                "{}: {condition}",
                route.name
            );
        }
    }
}

#[test]
#[ignore = "slow"]
fn rule_2_no_address_path_or_client_setting_comes_from_the_browser() {
    let harness = Harness::start();
    let (_console, browser) = harness.console(&[]);
    let before = harness.state();

    for (route, request) in authenticated_routes() {
        for word in ["address", "bootstrap", "file", "path", "properties", "url"] {
            assert!(
                route
                    .fields()
                    .all(|field| !field.to_lowercase().contains(word)),
                "{}",
                route.name
            );
            assert_eq!(
                browser
                    .post(route.name, &with_field(request.clone(), word, "x"))
                    .problem(),
                "invalid",
                "{}",
                route.name
            );
        }

        if request.to_string().contains("CONNECTOR")
            || (route.name.starts_with("connector")
                && route.fields().any(|field| field == "changes"))
        {
            assert_eq!(
                browser.post(route.name, &request).problem(),
                "readOnly",
                "{}",
                route.name
            );
        }
    }

    assert_eq!(
        browser
            .post(
                "connector/control",
                &json!({"connector": "sink", "action": "delete", "confirm": "sink"})
            )
            .problem(),
        "readOnly"
    );

    let config = json!({"text": r#"{"properties": {"connector.class": "FileStreamSource"}}"#});
    let record =
        json!({"topic": "ottla-connect-configs", "key": {"text": "connector-c"}, "value": config});
    assert_eq!(
        browser.post("records/produce", &record).problem(),
        "readOnly"
    );

    let keystore = json!({"resource": "broker", "name": "1", "changes": {"listener.name.a.ssl.keystore.location": "x"}});
    assert_eq!(
        browser.post("configs/alter", &keystore).problem(),
        "readOnly"
    );

    let reference =
        json!({"resource": "broker", "name": "1", "changes": {"message.max.bytes": "${file:x:y}"}});
    assert_eq!(
        browser.post("configs/alter", &reference).problem(),
        "readOnly"
    );

    for sql in [
        "SET 'bootstrap.servers'='x';",
        "ALTER SYSTEM 'a'='b';",
        "DEFINE a='b';",
        "RUN SCRIPT 'x';",
        "EXPLAIN DROP CONNECTOR c;",
    ] {
        assert_eq!(
            ["sql/execute", "sql/query"]
                .map(|route| browser.post(route, &json!({"sql": sql})).problem()),
            ["invalid"; 2],
            "{sql}"
        );
    }

    assert_eq!(
        (harness.state(), harness.ksql.requests()),
        (before, String::new())
    );
}

#[test]
fn rule_3_nothing_is_open_without_both_halves_of_a_session() {
    let (serve, browser) = start_without_cluster();
    let mut other = Browser::open(&serve, None);
    for (route, request) in authenticated_routes() {
        for headers in [
            &[("Cookie", ""), ("X-Ottla-Key", "")][..],
            &[("Cookie", "")],
            &[("X-Ottla-Key", "")],
            &[("X-Ottla-Key", &other.key)],
        ] {
            assert_eq!(
                browser
                    .send(
                        &format!("POST /api/{}", route.name),
                        headers,
                        &request.to_string()
                    )
                    .status,
                401,
                "{}",
                route.name
            );
        }
    }

    browser.change("topic/create", json!({"topic": "t"}));
    let mut live = other.follow("records/scan", &json!({"topic": "t", "from": "live"}));
    assert_eq!(live.next().expect("an event")["isLast"], false);
    other.ask("logout", json!({}));
    assert_eq!(live.last().expect("an event")["problem"]["kind"], "login");
    assert_eq!(
        (
            other.post("topics", &json!({})).status,
            other.log_in(&json!({"token": "wrong"})).status
        ),
        (401, 401)
    );
    assert_eq!(other.ask("session", json!({}))["bootstrap"], "");

    for more in [&[][..], &["--login"]] {
        let output = ottla(&[
            "ui",
            "--bootstrap-server",
            &serve.broker(),
            "--listen",
            "0.0.0.0:0",
        ])
        .args(more)
        .output()
        .expect("it runs");
        assert!(
            output.status.code() == Some(2)
                && String::from_utf8_lossy(&output.stderr).contains("--no-login"),
            "{output:?}"
        );
    }
}

#[test]
#[ignore = "slow"]
fn rule_4_a_user_has_only_the_rights_that_kafka_gives() {
    let serve = Process::serve(&[
        "--secure",
        "--data",
        "data",
        "--with",
        "all",
        "--override",
        "ui.allow.connectors=true",
    ]);
    serve.address("ui");

    let file = admin_file(serve.folder.path()).expect("the administrator's file");
    let password = read_password(&file);
    let authority = file.with_file_name("ca.pem");
    let authority = authority.to_str().expect("text");
    let mut admin = Browser::open(&serve, Some(authority.as_ref()));
    let cookie = admin
        .log_in(&json!({"user": "admin", "password": password}))
        .header("set-cookie")
        .map(str::to_owned);
    assert!(
        cookie
            .expect("a session")
            .ends_with("; HttpOnly; SameSite=Strict; Secure")
    );

    create_example_resources(&admin);
    admin.change(
        "sql/execute",
        json!({"sql": "CREATE STREAM s (a INT) WITH (KAFKA_TOPIC='orders', VALUE_FORMAT='JSON');"}),
    );

    // This console is given the admin's config file, but must not use its credentials.
    let ksql = Ksql::start(true);
    let open_ksql = Ksql::start(false);
    let [console, with_open_sql] = [&ksql, &open_ksql].map(|ksql| {
        let mut command = ottla(&[
            "ui",
            "--port",
            "0",
            "--login",
            "--allow-connectors",
            "--bootstrap-server",
            &serve.broker(),
            "--sql",
            &ksql.url,
        ]);

        command
            .args([
                "--connect",
                &serve.address("connect"),
                "--connect-ca",
                authority,
                "--command-config",
            ])
            .arg(&file);

        Process::start(command.args([
            "--schema-registry",
            &serve.address("schema-registry"),
            "--schema-registry-ca",
            authority,
        ]))
    });

    let record = STANDARD.encode(MARKUP);
    for (mut ann, has_own_sql) in [
        (admin.clone(), false),
        (Browser::open(&console, None), true),
        (Browser::open(&with_open_sql, None), false),
    ] {
        assert_eq!(
            ann.log_in(&json!({"user": "ann", "password": SECRET}))
                .json()["user"],
            "ann"
        );
        assert!(
            admin
                .ask("topics", json!({}))
                .to_string()
                .contains("orders")
        );

        let ad_hoc = ann.post("sql/query", &json!({"sql": "SELECT * FROM orders"}));
        assert!(!ad_hoc.body.contains(&record), "{}", ad_hoc.body);

        for (route, request) in authenticated_routes() {
            let preview = if route.kind() == Kind::Change {
                ann.post(route.name, &with_field(request.clone(), "preview", true))
                    .json()
            } else {
                json!({})
            };

            let reply = ann.post(
                route.name,
                &if preview["confirm"].is_string() {
                    with_field(request, "confirm", preview["confirm"].clone())
                } else {
                    request
                },
            );

            let problem = reply.problem();
            let name = route.name;

            // These routes need no permission, or return an empty list to this user.
            let is_free = [
                "overview",
                "find",
                "topics",
                "groups",
                "brokers",
                "brokers/elect",
                "transactions",
                "sql/kind",
            ]
            .contains(&name);

            if name == "subjects" {
                assert!(
                    reply.json()["all"] == 0 && admin.ask(name, json!({}))["all"] != 0,
                    "{}",
                    reply.body
                );
            } else if name == "sql/catalog" && !has_own_sql && problem.is_empty() {
                // The co-located SQL server accepts broker users, and lists only the objects they
                // may see.
                assert_eq!(reply.json(), json!({"sources": [], "queries": []}));
            } else if name == "sql/query" && !has_own_sql {
                // The query runs on the topics, and the broker lists none to this user.
                assert!(
                    problem == "invalid" && reply.body.contains("There is no topic s."),
                    "{}",
                    reply.body
                );
            } else if name == "connectors/plugins" {
                // This response is built into the program, so it reveals nothing.
                assert!(problem.is_empty(), "{}", reply.body);
            } else if is_free || (has_own_sql && name.starts_with("sql/")) {
                let names_connector = reply.body.replace("\"sinks\":", "").contains("sink");
                assert!(
                    problem.is_empty() && !reply.body.contains("orders") && !names_connector,
                    "{name}: {}",
                    reply.body
                );
            } else {
                let is_hidden = problem == "notFound" && name.starts_with("group");
                assert!(
                    problem == "denied"
                        || is_hidden
                        || (problem == "absent" && name.starts_with("sql/")),
                    "{name}: {}",
                    reply.body
                );
            }
        }
    }

    // A user who may describe a topic finds it, and still cannot read it.
    let mut ann = Browser::open(&with_open_sql, None);
    ann.log_in(&json!({"user": "ann", "password": SECRET}));

    let query = json!({"sql": "SELECT * FROM orders"});
    for (operation, problem) in [("DESCRIBE", "denied"), ("READ", "")] {
        let mut acls = acl("orders");
        acls[0]["operation"] = operation.into();
        admin.change("acls/create", json!({"acls": acls}));
        let reply = eventually("the ACL holds", || {
            Some(ann.post("sql/query", &query)).filter(|reply| reply.problem() == problem)
        });
        assert_eq!(
            reply.body.contains(&record),
            operation == "READ",
            "{}",
            reply.body
        );
    }

    eventually("she may only read", || {
        (ann.post("topic", &json!({"topic": "orders"})).json()["denied"]
            == json!(["WRITE", "DELETE", "ALTER"]))
        .then_some(())
    });
    assert_eq!(
        Browser::open(&console, None)
            .log_in(&json!({"user": "admin", "password": SECRET}))
            .problem(),
        "login"
    );

    let requests = ksql.requests();
    let anns = format!(
        "authorization: Basic {}",
        STANDARD.encode(format!("ann:{SECRET}"))
    );
    assert!(
        requests.contains(&anns)
            && requests
                .lines()
                .all(|line| !line.starts_with("authorization") || line == anns)
    );
    assert!(!open_ksql.requests().contains("POST"));
    assert!(
        serve
            .read("log")
            .contains("topic/create by User:admin, done")
    );

    // A deleted user's session ends, also during a stream.
    let acl = json!({"principal": "User:ann", "resourceType": "TOPIC", "name": "in", "pattern": "LITERAL", "operation": "READ", "permission": "ALLOW"});
    admin.change("acls/create", json!({"acls": [acl]}));
    let mut ann = Browser::open(&console, None);
    ann.log_in(&json!({"user": "ann", "password": SECRET}));

    let mut live = ann.follow("records/scan", &json!({"topic": "in", "from": "live"}));
    assert_eq!(live.next().expect("an event")["isLast"], false);
    admin.change(
        "user/delete",
        json!({"user": "ann", "mechanism": "SCRAM-SHA-256"}),
    );
    assert_eq!(
        live.take(10).last().expect("an event")["problem"]["kind"],
        "login"
    );

    for (route, request) in authenticated_routes() {
        assert_eq!(
            ann.post(route.name, &request).problem(),
            "login",
            "{}",
            route.name
        );
    }
}

#[test]
#[ignore = "slow"]
fn rule_5_read_only_refuses_every_change_and_reading_leaves_no_trace() {
    let harness = Harness::start();
    let home = tempfile::tempdir().expect("a folder");

    let mut profile = ottla(&[
        "profile",
        "create",
        "prod",
        "--read-only",
        "--bootstrap-server",
        &harness.serve.broker(),
    ]);
    assert!(
        profile
            .env("XDG_CONFIG_HOME", home.path())
            .output()
            .expect("it runs")
            .status
            .success()
    );

    let mut command = ottla(&[
        "ui",
        "--port",
        "0",
        "--profile",
        "prod",
        "--allow-connectors",
        "--sql",
        &harness.ksql.url,
    ]);

    command.args([
        "--schema-registry",
        &harness.serve.address("schema-registry"),
        "--connect",
        &harness.serve.address("connect"),
    ]);

    let by_profile = Process::start(command.env("XDG_CONFIG_HOME", home.path()));
    let (_by_flag, browser) = harness.console(&["--read-only"]);
    let before = harness.state();

    for browser in [browser, Browser::open(&by_profile, None)] {
        for (route, request) in authenticated_routes() {
            let reply = browser.post(route.name, &request);
            let changes = route.kind() == Kind::Change || route.name == "connector/validate";
            assert_eq!(
                reply.problem(),
                if changes { "readOnly" } else { "" },
                "{}: {}",
                route.name,
                reply.body
            );

            if request.get("topic").is_some() {
                assert_ne!(
                    browser
                        .post(route.name, &with_field(request, "topic", "absent"))
                        .problem(),
                    "",
                    "{}",
                    route.name
                );
            }
        }

        for sql in [
            "INSERT INTO s (a) VALUES (1);",
            "SHOW STREAMS; INSERT INTO s SELECT * FROM t;",
        ] {
            assert_eq!(
                browser.post("sql/query", &json!({"sql": sql})).problem(),
                "invalid"
            );
        }
    }

    assert_eq!(harness.state(), before);
}

#[test]
fn rule_6_cross_site_requests_are_rejected() {
    let (_serve, browser) = start_without_cluster();
    let own = format!("http://{}", browser.address);
    for route in ROUTES {
        let path = format!("/api/{}", route.name);
        let body = example(route).to_string();

        // Pages on other ports of this host count as same-site, so they also send the cookie.
        for (method, header, status) in [
            ("POST", ("Origin", "http://127.0.0.1:1"), 403),
            ("POST", ("Origin", "null"), 403),
            ("OPTIONS", ("Origin", "https://other.example"), 403),
            ("POST", ("Host", "other.example"), 403),
            ("POST", ("Content-Type", "text/plain"), 400),
            ("GET", ("Origin", own.as_str()), 400),
        ] {
            let reply = browser.send(&format!("{method} {path}"), &[header], &body);
            assert!(
                reply.status == status && !reply.head.contains("access-control"),
                "{method} {path} {header:?}: {}",
                reply.head
            );
        }
    }

    assert_eq!(
        browser
            .send("POST /api/topics", &[("Origin", &own)], "{}")
            .status,
        200
    );
    assert_eq!(
        browser
            .send("GET /api.js", &[("Host", "other.example")], "")
            .status,
        403
    );
}

#[test]
fn rule_7_record_content_is_treated_as_untrusted() {
    let harness = Harness::start();
    let (_console, browser) = harness.console(&["--read-only"]);
    let replies = authenticated_routes()
        .map(|(route, request)| (Some(route), browser.post(route.name, &request)));
    for (route, reply) in replies.chain(
        ["/", "/api.js", "/absent"]
            .map(|path| (None, browser.send(&format!("GET {path}"), &[], ""))),
    ) {
        let policy = reply.header("content-security-policy").expect("a policy");
        for part in [
            "default-src 'none'",
            "script-src 'self'",
            "frame-ancestors 'none'",
            "require-trusted-types-for 'script'",
        ] {
            assert!(
                policy.contains(part) && !policy.contains("unsafe"),
                "{policy}"
            );
        }

        assert_eq!(reply.header("x-content-type-options"), Some("nosniff"));
        let Some(route) = route else { continue };
        let media_type = reply.header("content-type").expect("a type");
        if route.kind() == Kind::Download {
            assert!(
                reply
                    .header("content-disposition")
                    .expect("a download")
                    .starts_with("attachment")
                    && media_type == "application/octet-stream"
            );
        } else {
            assert!(
                ["application/json", "text/event-stream"].contains(&media_type),
                "{}",
                route.name
            );

            if route.name.starts_with("record") && route.kind() != Kind::Change {
                assert!(
                    reply.body.contains("<img")
                        && reply.body.contains(r"\u202e")
                        && !reply.body.contains('\u{202e}'),
                    "{}",
                    reply.body
                );
            }
        }
    }
}

#[test]
fn rule_8_everything_has_a_limit() {
    let (_serve, browser) = start_without_cluster();
    for route in ROUTES {
        let send = |body: String| {
            browser
                .send(&format!("POST /api/{}", route.name), &[], &body)
                .problem()
        };
        assert_eq!(
            send(format!("{{}}{}", " ".repeat(route.body_bytes.min(2 << 20)))) == "limit",
            route.body_bytes <= 2 << 20,
            "{}",
            route.name
        );
        assert_eq!(
            send(format!("[{}0]", "0,".repeat(60_000))),
            "limit",
            "{}",
            route.name
        );
        assert_eq!(send("[".repeat(5000)), "invalid", "{}", route.name);
    }

    browser.change("topic/create", json!({"topic": "orders"}));
    for (route, request) in
        authenticated_routes().filter(|(route, _)| route.fields().any(|field| field == "limit"))
    {
        assert_ne!(
            browser
                .post(route.name, &with_field(request, "limit", 100_001))
                .problem(),
            "",
            "{}",
            route.name
        );
    }

    let follow = || {
        let mut events =
            browser.follow("records/scan", &json!({"topic": "orders", "from": "live"}));
        events.next().expect("an answer")["problem"]
            .is_null()
            .then_some(events)
    };

    let mut tabs: Vec<_> = std::iter::from_fn(follow).take(100).collect();
    assert_eq!(tabs.len(), 16);
    browser.ask("records/scan", json!({"topic": "orders"}));
    tabs.pop();
    drop(eventually("the closed tab has ended its scan", follow));
}

#[test]
#[ignore = "slow"]
fn rule_8_each_change_has_a_preview_and_a_line_in_the_log_and_no_secret_is_shown() {
    let harness = Harness::start();
    let (console, browser) = harness.console(&["--allow-connectors"]);
    let before = harness.state();

    for (route, request) in authenticated_routes().filter(|(route, _)| route.kind() == Kind::Change)
    {
        let preview = browser.ask(route.name, with_field(request.clone(), "preview", true));
        assert!(
            preview["isDone"] == false
                && preview["sentences"][0].is_string()
                && !preview.to_string().contains(SECRET),
            "{preview}"
        );
        assert!(
            ["kafka-", "ottla "].iter().any(|tool| preview["command"]
                .as_str()
                .is_some_and(|command| command.contains(tool))),
            "{preview}"
        );

        if route.name.ends_with("delete") {
            assert_eq!(
                browser
                    .post(route.name, &with_field(request, "confirm", "something"))
                    .problem(),
                "invalid",
                "{}",
                route.name
            );
        }
    }

    assert_eq!(harness.state(), before);
    assert!(!console.read("log").contains("principal"));

    for (route, request) in authenticated_routes() {
        let answer = if route.kind() == Kind::Change {
            browser.change(route.name, request)
        } else {
            browser.ask(route.name, request)
        };
        assert!(!answer.to_string().contains(SECRET), "{}", route.name);
        assert_eq!(
            console
                .read("log")
                .contains(&format!(" {} by the console's principal, done", route.name)),
            route.kind() == Kind::Change
        );
    }

    for (route, request) in authenticated_routes()
        .filter(|(route, _)| route.name.starts_with("record") && route.kind() != Kind::Change)
    {
        for offset in 0..if request.get("offset").is_some() {
            5
        } else {
            1
        } {
            let request = if request.get("offset").is_some() {
                with_field(request.clone(), "offset", offset)
            } else {
                request.clone()
            };
            let reply = browser.post(
                route.name,
                &with_field(request, "topic", "ottla-connect-configs"),
            );
            assert!(
                !reply.body.contains(SECRET),
                "{}: {}",
                route.name,
                reply.body
            );
        }
    }

    let log = console.read("log");
    assert!(
        !log.contains(SECRET) && !log.contains(MARKUP) && !log.contains(&browser.key),
        "{log}"
    );
}
