//! Tests of a console that serves several profiles and users.

use std::path::Path;

use ottla_console::Kind;
use serde_json::json;
use test_support::programs::ottla;
use test_support::wait::eventually;

use crate::examples::{SECRET, admin_file, authenticated_routes, read_password};
use crate::fixture::{Browser, Process};

fn create_profile(home: &Path, words: &[&str]) {
    let output = ottla(&["profile", "create"])
        .args(words)
        .env("XDG_CONFIG_HOME", home)
        .output()
        .expect("it runs");
    assert!(output.status.success(), "{output:?}");
}

#[test]
fn each_profile_has_its_own_cluster_services_guards_and_previews() {
    let servers = [(); 2].map(|()| Process::serve(&["--ephemeral", "--with", "schema-registry"]));
    let home = tempfile::tempdir().expect("a folder");
    create_profile(
        home.path(),
        &["dev", "--bootstrap-server", &servers[0].broker()],
    );

    create_profile(
        home.path(),
        &[
            "test",
            "--ask-first",
            "--bootstrap-server",
            &servers[1].broker(),
        ],
    );

    create_profile(
        home.path(),
        &[
            "view",
            "--read-only",
            "--bootstrap-server",
            &servers[1].broker(),
        ],
    );

    let ui = |registry: &str| {
        let mut command = ottla(&[
            "ui",
            "--port",
            "0",
            "--profile",
            "view",
            "--profile",
            "test",
            "--profile",
            "dev",
        ]);

        command
            .args(["--schema-registry", registry])
            .env("XDG_CONFIG_HOME", home.path());
        command
    };

    let registry = servers[0].address("schema-registry");
    assert!(
        String::from_utf8_lossy(&ui(&registry).output().expect("it runs").stderr)
            .contains("must say whose it is")
    );

    let console = Process::start(&mut ui(&format!("dev={registry}")));
    let dev = Browser::open(&console, None);
    let [test, view] = ["test", "view"].map(|cluster| {
        let mut browser = dev.clone();
        browser.cluster = cluster;
        assert_eq!(browser.post("topics", &json!({})).problem(), "login");
        browser.log_in(
            &json!({"token": console.address("ui").split_once("#token=").expect("a token").1}),
        );
        browser
    });

    let facts = [&dev, &test, &view]
        .map(|browser| browser.ask("session", json!({})))
        .map(|session| {
            json!([
                session["cluster"],
                session["isReadOnly"],
                session["startup"]["isProfileReadOnly"],
                session["services"]["registry"]
            ])
        });
    assert_eq!(
        json!(facts),
        json!([
            ["dev", false, false, true],
            ["test", false, false, false],
            ["view", true, true, false]
        ])
    );

    for (route, request) in authenticated_routes().filter(|(route, _)| route.kind() == Kind::Change)
    {
        assert_eq!(
            view.post(route.name, &request).problem(),
            "readOnly",
            "{}",
            route.name
        );
    }

    let preview = dev.change("topic/create", json!({"topic": "t"}));
    assert!(
        preview["confirm"].is_null() && preview["command"].to_string().contains("--profile dev"),
        "{preview}"
    );

    let crossed = test.post(
        "topic/create",
        &json!({"topic": "t", "confirm": "test", "pinned": preview["pinned"]}),
    );
    assert!(
        crossed.body.contains("of another cluster"),
        "{}",
        crossed.body
    );
    assert_eq!(
        test.change("topic/create", json!({"topic": "u"}))["confirm"],
        "test"
    );
    assert_eq!(
        servers
            .each_ref()
            .map(|server| server.tool(&["topics", "--list", "--topic", "t|u"])),
        ["t\n", "u\n"]
    );
    assert_eq!(
        dev.send("POST /api/topics", &[("X-Ottla-Cluster", "absent")], "{}")
            .problem(),
        "notFound"
    );
}

#[test]
fn logins_are_per_profile_and_live_views_are_limited_per_user() {
    let servers = [(); 2].map(|()| Process::serve(&["--secure", "--data", "data"]));
    let home = tempfile::tempdir().expect("a folder");
    let passwords = [("one", &servers[0]), ("two", &servers[1])].map(|(name, serve)| {
        let broker = serve.broker();
        let file = admin_file(serve.folder.path()).expect("the administrator's file");
        create_profile(
            home.path(),
            &[
                name,
                "--bootstrap-server",
                &broker,
                "--command-config",
                file.to_str().expect("text"),
            ],
        );
        read_password(&file)
    });

    let console = Process::start(
        ottla(&[
            "ui",
            "--port",
            "0",
            "--login",
            "--profile",
            "two",
            "--profile",
            "one",
        ])
        .env("XDG_CONFIG_HOME", home.path()),
    );

    let log_in = |cluster, user: &str, password: &str| {
        let mut browser = Browser::open(&console, None);
        browser.cluster = cluster;
        let problem = browser
            .log_in(&json!({"user": user, "password": password}))
            .problem();
        problem.is_empty().then_some(browser)
    };
    assert!(
        log_in("two", "admin", &passwords[0]).is_none()
            && log_in("two", "admin", &passwords[1]).is_some()
    );

    let admin = log_in("one", "admin", &passwords[0]).expect("admitted");
    let mut elsewhere = admin.clone();
    elsewhere.cluster = "two";

    for (route, request) in authenticated_routes() {
        assert_eq!(
            elsewhere.post(route.name, &request).problem(),
            "login",
            "{}",
            route.name
        );
    }

    admin.change("topic/create", json!({"topic": "t"}));
    let acl = json!({"principal": "User:*", "resourceType": "TOPIC", "name": "t", "pattern": "LITERAL", "operation": "READ", "permission": "ALLOW"});
    admin.change("acls/create", json!({"acls": [acl]}));

    let follow_all = |browser: &Browser| {
        let follow = || {
            let mut events = browser.follow("records/scan", &json!({"topic": "t", "from": "live"}));
            events.next().expect("an answer")["problem"]
                .is_null()
                .then_some(events)
        };
        std::iter::from_fn(follow).take(100).collect::<Vec<_>>()
    };

    for user in ["ann", "bob"] {
        admin.change(
            "user/set",
            json!({"user": user, "mechanism": "SCRAM-SHA-512", "password": SECRET}),
        );
    }

    let users = ["ann", "ann", "bob"]
        .map(|user| eventually("the user is known", || log_in("one", user, SECRET)));
    let tabs = [&users[0], &users[1], &users[2], &admin].map(follow_all);
    assert_eq!(tabs.each_ref().map(Vec::len), [8, 0, 8, 2]);
    users[0].ask("records/scan", json!({"topic": "t"}));
}
