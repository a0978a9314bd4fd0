//! Tests that commands find a broker and its services on their default ports.
//!
//! Each test runs again in a network namespace of its own, where those ports are free.

use std::io::Write;
use std::time::Duration;

use test_support::call::call;
use tokio::process::{Child, Command};

use super::{README, TUTORIAL, User, run_examples};
use crate::tools::screen::Screen;

/// Returns true inside the namespace. Outside, it runs the calling test there and returns false.
async fn enter_own_network() -> bool {
    const ISOLATED_ENV_VAR: &str = "OTTLA_TEST_HAS_OWN_NETWORK";
    if std::env::var_os(ISOLATED_ENV_VAR).is_some() {
        return true;
    }

    let thread = std::thread::current();
    let test = thread.name().expect("the test's name");
    let probe = in_new_network().arg("true").output().await;
    if !probe.is_ok_and(|output| output.status.success()) {
        // The test harness would hide the output of `eprintln!`, and the gate lists these lines.
        let notice = format!("\nSKIPPED {test}: needs unshare, ip and a network namespace\n");
        std::io::stderr()
            .write_all(notice.as_bytes())
            .expect("written");
        return false;
    }

    let output = in_new_network()
        .arg(std::env::current_exe().expect("this program"))
        .args(["--exact", test])
        .env(ISOLATED_ENV_VAR, "1")
        .output()
        .await
        .expect("it runs");
    let report = String::from_utf8_lossy(&output.stdout);
    assert!(report.contains("ok. 1 passed"), "{report}");
    false
}

fn in_new_network() -> Command {
    let script = r#"PATH=$PATH:/usr/sbin:/sbin ip link set lo up && exec "$@""#;
    let mut command = Command::new("unshare");
    command.args(["--map-root-user", "--net", "sh", "-c", script, "sh"]);
    command
}

/// Waits for a server that has been told to stop.
async fn stop(mut server: Child) {
    tokio::time::timeout(Duration::from_secs(120), server.wait())
        .await
        .expect("it ends")
        .expect("a status");
}

#[tokio::test]
async fn the_readme_works_on_the_default_ports() {
    if !enter_own_network().await {
        return;
    }
    stop(run_examples(README, true).await.1).await;
}

#[tokio::test]
async fn commands_find_the_broker_and_its_registry() {
    if !enter_own_network().await {
        return;
    }
    let (user, server) = run_examples(TUTORIAL, true).await;

    assert!(
        user.types("ottla health")
            .await
            .contains("1 broker running")
    );
    assert!(
        user.types("ottla sql 'SELECT name FROM users' | cat")
            .await
            .contains("|Ada ")
    );
    let decoded = "{\"name\":\"Ada\"}\n";
    let stored = "^@^@^@^@^A^FAda\n";
    for (flags, expected) in [
        ("", decoded),
        ("-b localhost:9092", decoded),
        ("--where '.name == \"Ada\"'", decoded),
        ("-X schema.registry.url=", stored),
        ("--decode never", stored),
    ] {
        let piped = format!("ottla consume users {flags} | cat -v");
        assert_eq!(user.types(&piped).await, expected, "{flags}");
    }

    // Another registry may have given the id of a record in another topic to another schema.
    let notice = "which the local registry has only as users-value";
    user.types(r#"echo '{"value": {"base64": "AAAAAAEGQWRh"}}' | ottla produce other --create --input json"#)
        .await;
    user.types(r#"echo '{"value": {"base64": "AAAAAAEGQWRh"}}' | ottla produce users-dlt --create --input json"#)
        .await;
    for (command, is_noticed) in [
        ("ottla consume users-dlt", false),
        ("ottla consume users", false),
        ("ottla consume other", true),
        ("ottla sql 'SELECT * FROM other'", true),
    ] {
        let shown = user.types(&format!("{command} 2>&1")).await;
        assert_eq!(shown.contains(notice), is_noticed, "{shown}");
    }

    Screen::start(call("ottla browse users"))
        .shows(&[r#"{"name":"Ada"}"#])
        .await;

    stop(server).await;
}

#[tokio::test]
async fn produce_uses_the_local_registry_also_in_a_pipe() {
    if !enter_own_network().await {
        return;
    }
    let (user, server) = run_examples(TUTORIAL, true).await;

    let script = r#"echo '{"name": "Bo"}' | ottla produce local --create --value-schema user.avsc
        echo '{"name": "Cy"}' | ottla produce local --value-subject local-value | cat
        echo '{"name": "Di"}' | ottla produce local --value-schema user.avsc | cat
        echo '{"name": "Ed"}' | ottla produce local | cat
        echo Fe | ottla produce local --value-serializer string
        ottla consume local --decode never | cat -v"#;
    assert_eq!(
        user.types(script).await,
        "^@^@^@^@^A^DBo\n^@^@^@^@^A^DCy\n^@^@^@^@^A^DDi\n^@^@^@^@^A^DEd\nFe\n"
    );

    stop(server).await;
}

#[tokio::test]
async fn bytes_that_only_look_like_a_schema_id_are_not_decoded() {
    if !enter_own_network().await {
        return;
    }
    let (user, server) = run_examples(TUTORIAL, true).await;

    // These bytes are both a long and the name "Ad" encoded with schema id 1.
    let long = r#"echo '{"key": {"base64": "AAAAAAEEQWQ="}, "value": "{\"a\": 1}"}' | ottla produce longs --create --input json"#;
    user.types(long).await;
    assert!(
        user.types("ottla sql 'SELECT * FROM longs' | cat")
            .await
            .contains(&0x0104_4164.to_string())
    );
    assert!(
        user.types("ottla consume longs --format '%k'")
            .await
            .contains(r"\u0001\u0004Ad")
    );

    let script = "echo 20000000 | ottla produce numbers --create --value-serializer long
        ottla consume numbers 2>&1";
    let shown = user.types(script).await;
    assert!(
        shown.contains("as long: 20000000") && !shown.contains("schema"),
        "{shown}"
    );

    // The same bytes are decoded in a topic that has a subject.
    user.types(
        r#"echo '{"value": {"base64": "AAAAAAEEQWQ="}}' | ottla produce users --input json"#,
    )
    .await;
    assert!(
        user.types("ottla consume users | cat")
            .await
            .ends_with("{\"name\":\"Ad\"}\n")
    );

    // These bytes are both a windowed long key and the schema-encoded name "Ada Lovela".
    user.types(r#"echo '{"key": {"base64": "AAAAAAEUQWRhIExvdmVsYQ=="}, "value": "1"}' | ottla produce windows --create --input json"#)
        .await;
    assert!(
        user.types("ottla sql 'SELECT * FROM windows' 2>&1")
            .await
            .contains("give the URL of the registry")
    );

    stop(server).await;
}

#[tokio::test]
async fn the_registry_of_another_cluster_is_not_used() {
    if !enter_own_network().await {
        return;
    }

    // Another cluster's registry maps the same id to a different schema.
    let other = User::new();
    let user = User::new();
    let _other = other
        .serves(
            "ottla serve --listen localhost:0 --with schema-registry=8081",
            2,
        )
        .await;
    let _own = user.serves("ottla serve", 1).await;
    let script = r#"echo '"string"' > a.avsc
        echo '"Ada"' | ottla produce users --create --value-schema a.avsc --schema-registry http://localhost:8081
        ottla consume users | cat -v"#;
    assert_eq!(user.types(script).await, "^@^@^@^@^A^FAda\n");
}

#[tokio::test]
async fn a_topic_without_schemas_sends_nothing_to_the_registrys_port() {
    if !enter_own_network().await {
        return;
    }
    let user = User::new();
    let _server = user.serves("ottla serve", 1).await;
    user.types("echo a | ottla produce t --create").await;

    let silent = std::net::TcpListener::bind("127.0.0.1:8081").expect("a free port");
    silent.set_nonblocking(true).expect("a socket");
    assert_eq!(user.types("ottla consume t | cat").await, "a\n");
    assert!(silent.accept().is_err(), "the consumer has connected");
}
