//! Tests `ottla certificates` and the files that it generates.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use ottla_security::security_protocol::SecurityProtocol;
use ottla_security::settings::Settings;
use ottla_security::tls::{ClientTls, ServerTls, handshake_in_memory};
use ottla_wire::common::properties;
use serde_json::Value;
use test_support::broker::{Broker, command};
use test_support::call::call;

use super::check::contents;

async fn certificates(within: &Path, words: &str) -> String {
    call(&format!("ottla certificates {words}"))
        .within(within)
        .transcript()
        .await
}

fn settings(file: &Path) -> Settings {
    Settings::from_iter(
        properties::read(&fs::read(file).expect("readable"))
            .expect("properties")
            .properties,
    )
}

#[tokio::test]
async fn it_lists_the_files_to_copy_and_makes_secrets_owner_only() {
    let dir = tempfile::tempdir().expect("a directory");
    let said = certificates(dir.path(), "c --host kafka-1 --user alice").await;
    let said = said.replace(
        &dir.path()
            .canonicalize()
            .expect("a path")
            .display()
            .to_string(),
        "",
    );
    assert_eq!(
        said.split_once("kafka-1\n").expect("the hosts").1,
        "Users: admin, alice (only admin needs no ACLs)\n\n\
         Copy to each node:  /c/server\n\
         Give to each user:  /c/users/NAME\n\
         Keep to yourself:   /c/authority.json\n\n\
         Start a node:\n  ottla serve --config /c/server/server.properties\n\
         Connect to it:\n  ottla topics --list --bootstrap-server kafka-1:9092 --command-config /c/users/admin/client.properties\n"
    );

    let modes: Vec<u32> = contents(dir.path())
        .keys()
        .map(|file| file.metadata().expect("a file").permissions().mode() & 0o777)
        .collect();
    assert_eq!(modes, [0o600; 16]);
}

#[tokio::test]
async fn a_second_run_renews_and_adds_and_old_copies_still_work() {
    let dir = tempfile::Builder::new()
        .prefix("für \\ ")
        .tempdir()
        .expect("a directory");
    let file = |name: &str| dir.path().join(name);
    certificates(dir.path(), ". --host kafka-1 --user alice --days 1").await;
    let before = contents(dir.path());
    let node = settings(&file("server/server.properties")).of_listener("SSL");
    let listener = ServerTls::new(&node, SecurityProtocol::Ssl).expect("usable");
    let copy = settings(&file("users/alice/client-mtls.properties"));

    let output = call("ottla certificates . --host 10.0.0.2 --user bob --output json")
        .within(dir.path())
        .output()
        .await;
    let json: Value = serde_json::from_slice(&output.stdout).expect("JSON");
    assert!(
        json["created"] == false
            && json["hosts"]
                .to_string()
                .ends_with(r#""kafka-1","10.0.0.2"]"#),
        "{json}"
    );
    for kept in [
        "server/ca.pem",
        "server/server.properties",
        "users/alice/client.properties",
    ]
    .map(file)
    {
        assert_eq!(fs::read(&kept).expect("readable"), before[&kept]);
    }
    assert_eq!(listener.reload(&node), Ok(true));
    assert_eq!(
        json["validUntilMs"],
        listener.certificates()[0].not_after_ms
    );

    let users = [
        ("alice", copy),
        ("bob", settings(&file("users/bob/client-mtls.properties"))),
    ];
    drop(dir);
    for (user, settings) in users {
        assert_eq!(
            handshake_in_memory(&ClientTls::new(&settings).expect("usable"), &listener)
                .expect("accepted")
                .name,
            user
        );
    }
}

#[tokio::test]
async fn a_secured_node_that_keeps_failing_to_start_does_not_grow_its_ledger() {
    let dir = tempfile::tempdir().expect("a directory");
    let taken = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = taken.local_addr().expect("an address");
    let options = "--data data --secure c --listen";
    let ledger_after_failed_start = async || {
        let mut serve = call(&format!("ottla serve {options} {address}")).within(dir.path());
        assert_eq!(serve.output().await.status.code(), Some(1));
        fs::read_to_string(dir.path().join("c/authority.json")).expect("readable")
    };

    let first = ledger_after_failed_start().await;
    assert_eq!(ledger_after_failed_start().await, first);

    // The kept certificates work.
    let mut serve = command(&Vec::from_iter(options.split(' ')));
    let node = Broker::start_command(serve.arg("127.0.0.1:0").current_dir(dir.path()));
    let list = format!(
        "ottla topics list -b {} --command-config c/users/admin/client.properties",
        node.address
    );
    let listed = call(&list).within(dir.path()).output().await;
    assert!(listed.status.success(), "{listed:?}");
}

#[tokio::test]
async fn server_properties_follow_the_hosts_until_they_are_edited() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("server/server.properties");
    for (words, listener) in [
        (".", "SASL_SSL://localhost:9092,"),
        (
            ". --host *.example --host fd00::1",
            "SASL_SSL://[fd00::1]:9092,",
        ),
    ] {
        certificates(dir.path(), words).await;
        assert!(
            settings(&file)
                .text("advertised.listeners")
                .expect("set")
                .starts_with(listener)
        );
    }

    fs::write(&file, "node.id=2").expect("written");
    for _ in 0..2 {
        assert!(
            certificates(dir.path(), ".")
                .await
                .contains("your server.properties are unchanged")
        );
        assert_eq!(fs::read(&file).expect("readable"), b"node.id=2");
    }
}

#[tokio::test]
async fn three_hosts_give_three_replicas_without_the_lines_for_a_single_node() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("server/server.properties");
    let said = certificates(dir.path(), ". --host a --host b --host c").await;
    assert!(said.contains("'ottla cluster init'"), "{said}");
    certificates(dir.path(), ".").await;
    let replicas = || {
        settings(&file)
            .text("default.replication.factor")
            .map(str::to_owned)
    };
    assert_eq!(replicas().as_deref(), Some("1"));

    let text = fs::read_to_string(&file).expect("readable");
    let paragraphs = text.split_inclusive("\n\n");
    let kept: String = paragraphs
        .filter(|paragraph| !paragraph.contains("remove these lines"))
        .collect();
    fs::write(&file, kept).expect("written");
    assert_eq!(replicas().as_deref(), Some("3"));
}

#[tokio::test]
async fn a_mistake_changes_no_file() {
    let dir = tempfile::tempdir().expect("a directory");
    certificates(dir.path(), "damaged").await;
    fs::write(dir.path().join("damaged/authority.json"), "{").expect("written");
    let before = contents(dir.path());

    for (words, cause) in [
        ("--user a", "DIR is missing"),
        ("c --user a b", "repeat --host or --user"),
        ("c --user ../a", "'../a' cannot be a user"),
        ("c --user ottla-node", "is reserved"),
        ("c --user Admin", "differ only in case"),
        ("c --host kafka:9092", "without a port"),
        ("c --host 0.0.0.0", "clients cannot connect to 0.0.0.0"),
        ("c --days 0", "between 1 and 3650"),
        ("c --revoke a", "nothing to revoke"),
        ("a:b", "choose a path without ':'"),
        (".", "is not empty"),
        ("damaged", "authority.json is malformed"),
        ("damaged/authority.json", "is not a directory"),
    ] {
        let said = certificates(dir.path(), words).await;
        assert!(said.contains(cause) && said.contains("exit code"), "{said}");
    }

    assert_eq!(contents(dir.path()), before);
}

#[tokio::test]
async fn revoking_a_user_ends_the_certificates_of_all_runs() {
    let dir = tempfile::tempdir().expect("a directory");
    let of = |user: &str| {
        settings(
            &dir.path()
                .join(format!("users/{user}/client-mtls.properties")),
        )
    };
    certificates(dir.path(), ". --user alice --user bob").await;

    // Earlier releases kept no list of issued certificates.
    let state = dir.path().join("authority.json");
    let mut json: Value =
        serde_json::from_slice(&fs::read(&state).expect("readable")).expect("JSON");
    json.as_object_mut()
        .expect("an object")
        .remove("issued")
        .expect("a ledger");
    fs::write(state, json.to_string()).expect("written");

    let first = of("alice");
    let bob = of("bob");
    let password = fs::read(dir.path().join("users/admin/client.properties")).expect("readable");
    certificates(dir.path(), ".").await;
    let second = of("alice");
    let admin = of("admin");
    let node = settings(&dir.path().join("server/server.properties")).of_listener("SSL");
    let listener = ServerTls::new(&node, SecurityProtocol::Ssl).expect("usable");

    let before = contents(dir.path());
    assert!(
        certificates(dir.path(), ". --revoke alice --revoke alcie")
            .await
            .contains("'alcie' has no certificate")
    );
    assert_eq!(contents(dir.path()), before);
    assert!(
        certificates(dir.path(), ". --revoke alice --revoke admin")
            .await
            .contains("an older release issued certificates for alice")
    );

    certificates(dir.path(), ".").await;
    assert_eq!(listener.reload(&node), Ok(true));

    let verdict = |settings| {
        handshake_in_memory(&ClientTls::new(&settings).expect("usable"), &listener)
            .map(|principal| principal.name)
    };
    for revoked in [first, second, admin] {
        assert!(
            verdict(revoked)
                .expect_err("refused")
                .ends_with("is revoked")
        );
    }

    assert_eq!(
        [verdict(bob), verdict(of("admin"))],
        [Ok("bob".to_owned()), Ok("admin".to_owned())]
    );
    assert_ne!(
        fs::read(dir.path().join("users/admin/client.properties")).expect("readable"),
        password
    );
    assert!(!dir.path().join("users/alice").exists());
}
