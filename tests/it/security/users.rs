//! Tests of the single user store: changes of passwords, and what they do to open connections.

use ottla_wire::common::scram::Mechanism;
use ottla_wire::common::scram::Mechanism::{ScramSha256, ScramSha512};
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::AlterUserScramCredentialsRequest;
use ottla_wire::protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use test_support::connection::Connection;

use super::logins::{is_served, log_in, logged_in};
use super::{SecuredBroker, run_ok};

const STORE: &str = "sasl.metadata.users.enable=true\n\
    authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
    allow.everyone.if.no.acl.found=true\nsuper.users=User:root";

/// Changes a user in one request, as any admin client may.
fn alter(
    connection: &mut Connection,
    user: &str,
    deleted: &[Mechanism],
    set: &[(Mechanism, &str)],
) -> ErrorCode {
    let deletions = deleted.iter().map(|mechanism| ScramCredentialDeletion {
        name: user.to_owned(),
        mechanism: mechanism.code(),
        ..Default::default()
    });

    let upsertions = set
        .iter()
        .map(|(mechanism, password)| ScramCredentialUpsertion {
            name: user.to_owned(),
            mechanism: mechanism.code(),
            iterations: 4096,
            salt: "salt".into(),
            salted_password: mechanism.salted_password(password, b"salt", 4096).into(),
            ..Default::default()
        });

    let request = AlterUserScramCredentialsRequest {
        deletions: deletions.collect(),
        upsertions: upsertions.collect(),
        ..Default::default()
    };
    ErrorCode::from_code(connection.call(&request, 0).results[0].error_code)
}

#[track_caller]
fn change(node: &SecuredBroker, user: &str, deleted: &[Mechanism], set: &[(Mechanism, &str)]) {
    let code = alter(&mut node.broker.connect(), user, deleted, set);
    assert_eq!(code, ErrorCode::None);
}

/// Returns whether PLAIN accepts `s3cret-` and the user's first letter.
fn logs_in(node: &SecuredBroker, user: &str) -> bool {
    log_in(&mut Connection::open(node.address("SASL_PLAINTEXT")), user).error_code == 0
}

#[test]
fn only_the_removal_of_a_user_closes_her_connections() {
    let node = SecuredBroker::start(STORE);
    change(&node, "carol", &[], &[(ScramSha256, "s3cret-c")]);
    let mut idle = logged_in(&node, "carol");
    let mut own = logged_in(&node, "carol");

    // Each mechanism keeps its password, and PLAIN accepts both.
    change(&node, "carol", &[], &[(ScramSha512, "other")]);
    assert!(logs_in(&node, "carol"));
    change(&node, "carol", &[ScramSha256], &[]);
    assert!(!logs_in(&node, "carol"));
    change(&node, "carol", &[ScramSha512], &[(ScramSha256, "third")]);
    assert!(is_served(&mut idle));

    // The listener's own alice is not the one in the metadata.
    change(&node, "alice", &[], &[(ScramSha256, "other")]);
    let mut listed = logged_in(&node, "alice");
    change(&node, "alice", &[ScramSha256], &[]);
    assert!(is_served(&mut listed) && is_served(&mut idle));

    assert_eq!(
        alter(&mut own, "carol", &[ScramSha256], &[]),
        ErrorCode::None
    );
    assert!(own.is_closed() && idle.is_closed());
    node.logged(
        "removed the password of carol for SCRAM-SHA-256 cause=\"the request \
         AlterUserScramCredentials by User:carol from 127.0.0.1\"",
    );
}

#[test]
fn the_last_super_user_and_the_nodes_name_are_protected() {
    let node = SecuredBroker::start(STORE);
    let both = [(ScramSha256, "s3cret-r"), (ScramSha512, "s3cret-r")];
    change(&node, "root", &[], &both);
    node.logged("set the password of root for SCRAM-SHA-256 and SCRAM-SHA-512 cause=");

    let mut admin = node.broker.connect();
    let refused = ErrorCode::UnacceptableCredential;
    assert_eq!(alter(&mut admin, "ottla-node", &[], &both), refused);
    assert_eq!(
        alter(&mut admin, "root", &[ScramSha256, ScramSha512], &[]),
        refused
    );
    change(&node, "root", &[ScramSha512], &[]);
    assert_eq!(alter(&mut admin, "root", &[ScramSha256], &[]), refused);
    assert!(logs_in(&node.restart(), "root"));
}

#[test]
fn a_generated_password_outlives_its_file_and_ends_with_any_change() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("logins.properties");
    let logins = "plain=org.apache.kafka.common.security.plain.PlainLoginModule required \
                  user_ottla-node=\"s3cret-o\" user_gina=\"s3cret-g\";";
    std::fs::write(&file, logins).expect("written");
    let setting = format!("sasl.initial.users.file={}", file.display());
    let node = SecuredBroker::start(&format!("{STORE}\n{setting}"));

    let properties = node.dir.path().join("server.properties");
    let text = std::fs::read_to_string(properties).expect("the properties");
    node.write("server.properties", &text.replace(&setting, ""));
    let node = node.restart();
    let mut open = logged_in(&node, "gina");

    change(&node, "gina", &[], &[(ScramSha256, "other")]);
    assert!(!logs_in(&node, "gina") && is_served(&mut open));
    node.logged("set the password of gina for SCRAM-SHA-256 cause=");
}

#[tokio::test]
async fn removing_a_user_removes_her_quotas() {
    let node = SecuredBroker::start(STORE);
    change(&node, "carol", &[], &[(ScramSha256, "s3cret-c")]);
    for entity in ["--user carol", "--user carol --client app", "--user dave"] {
        node.configs(&format!(
            "--alter {entity} --add-config producer_byte_rate=1000"
        ))
        .await
        .expect("a quota");
    }

    run_ok(node.tool("PLAINTEXT", "", "ottla users remove carol")).await;
    let mut left = String::new();
    for types in ["users", "users --entity-type clients"] {
        let words = format!("--describe --entity-type {types}");
        left += &node.configs(&words).await.expect("described");
    }
    assert!(left.contains("dave") && !left.contains("carol"), "{left}");
}
