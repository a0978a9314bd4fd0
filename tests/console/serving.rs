//! Tests of console startup, shutdown, and errors when the cluster is unreachable.

use std::io::ErrorKind;
use std::net::TcpListener;

use ottla_console::Kind;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;
use test_support::programs::ottla;
use test_support::wait::eventually;

use crate::examples::authenticated_routes;
use crate::fixture::{Browser, Process};

#[test]
fn an_unused_console_sends_no_requests_to_the_cluster() {
    let cluster = TcpListener::bind("127.0.0.1:0").expect("a port");
    cluster.set_nonblocking(true).expect("set");
    let address = cluster.local_addr().expect("bound").to_string();
    let console = Process::start(&mut ottla(&[
        "ui",
        "--port",
        "0",
        "--bootstrap-server",
        &address,
    ]));
    let browser = Browser::open(&console, None);
    assert_eq!(browser.ask("session", json!({}))["cluster"], address);
    assert_eq!(
        cluster.accept().map(drop).map_err(|error| error.kind()),
        Err(ErrorKind::WouldBlock)
    );
}

#[test]
fn a_login_on_all_addresses_needs_no_certificate_behind_an_https_proxy() {
    let cluster = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = cluster.local_addr().expect("bound").to_string();
    let command = |origin: &str| {
        let mut command = ottla(&["ui", "--login", "--listen", "0.0.0.0:0", "--origin", origin]);
        command.args(["--bootstrap-server", &address]);
        command
    };

    let refused = command("http://kafka.test").output().expect("it runs");
    assert!(String::from_utf8_lossy(&refused.stderr).contains("is reachable from other machines"));

    let console = Process::start(&mut command("https://kafka.test"));
    assert!(console.address("ui").contains("0.0.0.0:"));
}

#[test]
fn an_empty_cluster_a_missing_service_and_a_lost_broker_are_explained() {
    let serve = Process::serve(&["--ephemeral"]);
    let start = || {
        Process::start(&mut ottla(&[
            "ui",
            "--port",
            "0",
            "--timeout",
            "1s",
            "--bootstrap-server",
            &serve.broker(),
        ]))
    };

    let console = start();
    let unvisited = start();
    let browser = Browser::open(&console, None);
    let overview = eventually("it is checked", || {
        Some(browser.post("overview", &json!({})).json())
            .filter(|overview| overview["isPartial"] == false)
    });
    assert_eq!(
        (&overview["topics"], &overview["brokers"]),
        (&json!(0), &json!(1))
    );

    let problem = |route: &str| browser.post(route, &json!({})).json()["problem"].clone();
    assert!(
        problem("subjects")["kind"] == "absent"
            && problem("subjects")["advice"]
                .as_str()
                .is_some_and(|advice| advice.contains("--schema-registry"))
    );

    let acls = eventually("the broker answers in time", || {
        Some(problem("acls")).filter(|problem| problem["kind"] != "unreachable")
    });
    assert_eq!(acls["kind"], "unsupported");

    kill_process(Pid::from_child(&serve.child), Signal::KILL).expect("signalled");
    browser.post("group", &json!({"group": "wakes the sampler"}));
    eventually("the list says why it is old", || {
        (browser.ask("topics", json!({}))["stale"]["kind"] == "unreachable").then_some(())
    });

    let late = Browser::open(&unvisited, None);
    for (route, request) in authenticated_routes()
        .filter(|(route, _)| route.kind() != Kind::Change && route.name != "sql/kind")
    {
        let problem = late.post(route.name, &request).json()["problem"].clone();
        assert!(
            ["unreachable", "absent"]
                .iter()
                .any(|kind| problem["kind"] == *kind)
                && problem["advice"] != "",
            "{}: {problem}",
            route.name
        );
    }
}

#[test]
fn serve_with_all_starts_each_service_and_stops_during_a_live_view() {
    let mut serve = Process::serve(&["--ephemeral", "--with", "all"]);
    let browser = Browser::open(&serve, None);
    let services = browser.ask("session", json!({}))["services"].clone();
    assert_eq!([&services["registry"], &services["connect"]], [true, true]);
    browser.change("topic/create", json!({"topic": "t"}));
    let mut live = browser.follow("records/scan", &json!({"topic": "t", "from": "live"}));
    live.next();
    browser.ask("overview", json!({}));
    kill_process(Pid::from_child(&serve.child), Signal::TERM).expect("signalled");
    assert_eq!(serve.child.wait().expect("ended").code(), Some(0));
    assert!(!serve.read("log").contains("panicked"));
}
