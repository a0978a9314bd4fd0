//! Tests that the cluster, the secured node and the profiles of release b98e06e still load.
//!
//! Nothing expires. Records, offsets and tokens are retained for at least a thousand years.
//! `--secure` renews the node's certificate at each start, and clients use only the stored CA
//! certificate, whose dates TLS does not check because it is the trust anchor.

use std::collections::BTreeMap;
use std::path::Path;

use ottla_client_core::admin::{
    AccessControlEntry, AclBinding, AclBindingFilter, ConfigResource, ConfigResourceType,
    ResourcePattern, ScramCredentialInfo,
};
use ottla_client_core::{Admin, ClientKind, ProducerRecord, TopicPartition};
use ottla_wire::common::scram::Mechanism;
use ottla_wire::protocol::acls::{AclOperation, AclPermissionType, PatternType, ResourceType};
use serde_json::{Value, json};
use test_support::broker::{Broker, command};
use test_support::call::call;
use test_support::wait::{TIMEOUT, wait_until_async};

use super::client::{
    CODECS, Client, TIME, assert_committed, assert_config, assert_has_quota, assert_is_numbered,
};
use super::{OPENINGS, copy_of, output_of, read, stored};

/// What the nodes need: few files, no waiting, and nothing that expires while the tests are in use.
const OVERRIDES: [&str; 13] = [
    "offsets.topic.num.partitions=2",
    "transaction.state.log.num.partitions=1",
    "share.coordinator.state.topic.num.partitions=1",
    "group.initial.rebalance.delay.ms=0",
    "group.share.assignment.interval.ms=0",
    "log.cleaner.backoff.ms=200",
    "log.segment.delete.delay.ms=100",
    "log.initial.task.delay.ms=0",
    "log.retention.ms=-1",
    "offsets.retention.minutes=2147483647",
    "delegation.token.secret.key=only-for-tests",
    "delegation.token.max.lifetime.ms=31536000000000",
    "delegation.token.expiry.time.ms=31536000000000",
];

/// Returns the command that serves `data` on free ports, with the settings that b98e06e needs.
fn serve_command(data: &Path, options: &[&str]) -> std::process::Command {
    let mut command = command(options);
    command
        .args(["--listen", "127.0.0.1:0", "--data"])
        .arg(data);
    command.args(
        OVERRIDES
            .into_iter()
            .flat_map(|setting| ["--override", setting]),
    );
    command
}

fn serve(data: &Path, options: &[&str]) -> Broker {
    Broker::start_command(&mut serve_command(data, options))
}

/// Returns the client that `--secure` has generated for the user `name`.
fn user(broker: &Broker, certificates: &Path, name: &str) -> Client {
    let file = certificates
        .join("users")
        .join(name)
        .join("client.properties");
    let properties = ottla_wire::common::properties::parse(&read(&file)).expect("properties");
    Client(properties).with("bootstrap.servers", &broker.address.to_string())
}

async fn assert_has_records(client: &Client) {
    let names = client.topics().await;
    assert_eq!(names, ["codecs", "compacted", "jobs", "transactions"]);

    let admin = client.admin().await;
    wait_until_async("all replicas are in sync", async || {
        let topics = admin.describe_topics(&names).await.into_values();
        let partitions = topics.flat_map(|topic| topic.expect("a topic").partitions);
        partitions.map(|partition| partition.isr.len()).eq([3; 6])
    })
    .await;

    for partition in 0..3 {
        let records = client.records("codecs", partition).await;

        // The first two records of partition 1 were deleted.
        let first = if partition == 1 { 2 } else { 0 };
        assert!(
            records.iter().map(|it| it.offset).eq(first..20),
            "{records:?}"
        );
        for record in records {
            let n = 3 * record.offset + i64::from(partition);
            assert_is_numbered(&record, n, CODECS[n as usize / 12]);
        }
    }
    assert_eq!(
        client.lines("compacted").await,
        ["1 b=only", "3 a=new", "4 c=null", "5 d=last"]
    );
    assert_eq!(
        client.lines("jobs").await,
        ["0 job=accepted", "1 job=rejected", "2 job=released"]
    );
}

/// Asserts that the producer keeps its ID, and that what it aborts stays invisible.
async fn assert_transactional_producer_continues(client: &Client) {
    let admin = client.admin().await;
    let mut described = admin.describe_transactions(&["payments".to_owned()]).await;
    let known = described
        .remove("payments")
        .expect("an answer")
        .expect("a known ID");

    let payments = client.payments().await;
    payments.begin_transaction().expect("begun");
    let record = ProducerRecord {
        topic: "transactions",
        timestamp: Some(TIME),
        key: Some(b"number"),
        value: Some(b"four"),
        ..Default::default()
    };
    payments
        .send(record)
        .await
        .expect("sent")
        .wait()
        .await
        .expect("delivered");
    payments.abort_transaction().await.expect("aborted");
    payments.close(TIMEOUT).await.expect("closed");

    assert_eq!(
        client.lines("transactions").await,
        ["0 number=one", "4 number=three"]
    );
    let producers = admin
        .describe_producers(&[TopicPartition::new("transactions", 0)])
        .await;
    let producers = producers
        .into_values()
        .flat_map(|it| it.expect("producers"));
    assert_eq!(
        Vec::from_iter(producers.map(|it| it.producer_id)),
        [known.producer_id]
    );
}

async fn assert_has_groups_and_configs(client: &Client) {
    let admin = client.admin().await;
    for group in ["readers", "new readers", "copiers"] {
        assert_committed(&admin, group, "codecs", &[10, 11, 12]).await;
    }

    let share_lag = async || {
        let mut groups = admin
            .list_share_group_offsets(&BTreeMap::from([("workers".to_owned(), None)]))
            .await;
        let mut partitions = groups.remove("workers")?.ok()?;
        partitions
            .remove(&TopicPartition::new("jobs", 0))?
            .ok()??
            .lag
    };
    wait_until_async("only the released job is left", async || {
        share_lag().await == Some(1)
    })
    .await;

    for (type_, resource, name, value) in [
        (
            ConfigResourceType::Topic,
            "codecs",
            "max.message.bytes",
            "123456",
        ),
        (ConfigResourceType::Broker, "", "log.cleaner.threads", "2"),
        (
            ConfigResourceType::Group,
            "workers",
            "share.auto.offset.reset",
            "earliest",
        ),
    ] {
        assert_config(&admin, ConfigResource::new(type_, resource), name, value).await;
    }
    assert_has_quota(&admin).await;
}

/// Alice, bob and carol may read the topics whose names begin with `orders`, but a denial hides one
/// of them from carol.
fn acls() -> Vec<AclBinding> {
    let acl = |user: &str, permission_type, operation, pattern_type, name: &str| AclBinding {
        pattern: ResourcePattern {
            resource_type: ResourceType::Topic,
            name: name.to_owned(),
            pattern_type,
        },
        entry: AccessControlEntry {
            principal: format!("User:{user}"),
            host: "*".to_owned(),
            operation,
            permission_type,
        },
    };
    let allow = |user| {
        acl(
            user,
            AclPermissionType::Allow,
            AclOperation::Read,
            PatternType::Prefixed,
            "orders",
        )
    };
    let deny = acl(
        "carol",
        AclPermissionType::Deny,
        AclOperation::All,
        PatternType::Literal,
        "orders-eu",
    );
    let mut acls = vec![allow("alice"), allow("bob"), allow("carol"), deny];
    acls.sort();
    acls
}

/// Asserts that the ACLs, the token and the SCRAM users are there. `root` is the super user.
async fn assert_has_users(root: &Client) {
    assert_eq!(root.topics().await, ["orders", "orders-eu", "salaries"]);

    let admin = root.admin().await;
    let any = AclBindingFilter {
        resource_type: ResourceType::Any,
        name: None,
        pattern_type: PatternType::Any,
        entry: None,
    };
    let mut found = admin.describe_acls(&any).await.expect("ACLs");
    found.sort();
    assert_eq!(found, acls());

    let tokens = admin
        .describe_delegation_tokens(None)
        .await
        .expect("tokens");
    assert_eq!(
        Vec::from_iter(tokens.iter().map(|token| token.owner.to_string())),
        ["User:admin"]
    );

    for (user, mechanism, name, visible) in [
        (
            "bob",
            Mechanism::ScramSha256,
            "SCRAM-SHA-256",
            &["orders", "orders-eu"][..],
        ),
        (
            "carol",
            Mechanism::ScramSha512,
            "SCRAM-SHA-512",
            &["orders"],
        ),
    ] {
        let mut described = admin
            .describe_user_scram_credentials(&[user.to_owned()])
            .await
            .expect("users");
        let credentials = described.remove(user).expect("an answer").expect("a user");
        assert_eq!(
            credentials,
            [ScramCredentialInfo {
                mechanism: Some(mechanism),
                iterations: 4096
            }]
        );

        let with_password = |password: &str| {
            let login = format!(
                "org.apache.kafka.common.security.scram.ScramLoginModule required \
                 username=\"{user}\" password=\"{password}\";"
            );
            root.with("sasl.mechanism", name)
                .with("sasl.jaas.config", &login)
        };
        let client = with_password(&format!("{user}-secret"));
        assert_eq!(client.topics().await, visible);
        assert_eq!(client.lines("orders").await, ["0 order=tea"]);

        let wrong = with_password("wrong").config(ClientKind::Admin);
        assert!(
            Admin::connect(&wrong).await.is_err(),
            "{user} gets in with a wrong password"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_cluster_of_b98e06e_opens_whole() {
    let (_keep, directory) = copy_of("b98e06e/cluster");
    for _ in 0..OPENINGS {
        output_of(&format!("ottla check {}", directory.display())).await;
        let errors = tempfile::NamedTempFile::new().expect("a file");
        let stderr = errors.reopen().expect("it opens");
        let cluster =
            Broker::start_command(serve_command(&directory, &["--nodes", "3"]).stderr(stderr));
        let client = Client::of(&cluster);
        assert_has_records(&client).await;
        assert_transactional_producer_continues(&client).await;
        assert_has_groups_and_configs(&client).await;
        assert_eq!(cluster.terminate(), Some(0));
        // The node that stopped last is still recorded as the leader at startup.
        let errors = std::fs::read_to_string(errors.path()).expect("text");
        assert!(
            !errors.contains("could not load the coordinator's partition"),
            "{errors}"
        );
    }
    output_of(&format!("ottla check {}", directory.display())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_secured_node_of_b98e06e_opens_whole_and_takes_the_old_files_of_its_users() {
    let (_keep, directory) = copy_of("b98e06e/secure");

    // Use the original client files, as users would. Startup rewrites the files in the copy.
    let handed_out = stored("b98e06e/secure/data-certificates");
    for _ in 0..OPENINGS {
        let broker = serve(&directory.join("data"), &["--secure"]);
        assert_has_users(&user(&broker, &handed_out, "admin")).await;

        let list = call(&format!(
            "kafka-topics --list --bootstrap-server {} --command-config",
            broker.address
        ));
        let listed = list
            .argument(
                &handed_out
                    .join("users/alice/client.properties")
                    .to_string_lossy(),
            )
            .output()
            .await;
        assert_eq!(
            String::from_utf8_lossy(&listed.stdout),
            "orders\norders-eu\n",
            "{listed:?}"
        );
        assert_eq!(broker.terminate(), Some(0));
    }
}

#[tokio::test]
async fn the_secured_node_of_b98e06e_does_not_start_without_security() {
    let (_keep, directory) = copy_of("b98e06e/secure");
    let mut node = tokio::process::Command::from(command(&["--listen", "127.0.0.1:0", "--data"]));
    let ended = node.arg(directory.join("data")).kill_on_drop(true).output();
    let output = tokio::time::timeout(TIMEOUT, ended)
        .await
        .expect("it does not serve")
        .expect("it runs");
    assert!(
        !output.status.success()
            && String::from_utf8_lossy(&output.stderr).contains("start it with --secure"),
        "{output:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn the_profiles_of_b98e06e_keep_their_logins_and_guards() {
    let (keep, directory) = copy_of("b98e06e/secure");
    std::fs::copy(
        stored("b98e06e/profiles.json"),
        keep.path().join("profiles.json"),
    )
    .expect("copied");
    let run = async |line: &str| {
        call(line)
            .variable("KAFKA_CONFIG_DIR", &keep.path().to_string_lossy())
            .output()
            .await
    };

    let listed = run("ottla profile list --output json").await;
    let mut profiles: Value = serde_json::from_slice(&listed.stdout)
        .unwrap_or_else(|error| panic!("{error}: {listed:?}"));
    // The login below verifies the rest of bob's properties.
    assert_eq!(
        profiles[1]["properties"].take()["bootstrap.servers"],
        "127.0.0.1:26110"
    );
    let file = "/srv/secure/data-certificates/users/admin/client.properties";
    let node = json!({ "bootstrap.servers": "127.0.0.1:26110" });
    let cluster = json!({ "bootstrap.servers": "127.0.0.1:26100,127.0.0.1:26101,127.0.0.1:26102" });
    let expected = json!([
        { "name": "admin", "current": false, "readOnly": false, "askFirst": true, "file": file, "properties": node },
        { "name": "bob", "current": false, "readOnly": false, "askFirst": false, "file": null, "properties": null },
        { "name": "prod", "current": true, "readOnly": true, "askFirst": false, "file": null, "properties": cluster },
    ]);
    assert_eq!(profiles, expected);

    // Nothing listens on the profiles' stored addresses, so each command overrides the address.
    let secured = serve(&directory.join("data"), &["--secure"]);
    let topics = run(&format!(
        "kafka-topics --list --profile bob --bootstrap-server {}",
        secured.address
    ))
    .await;
    assert_eq!(
        String::from_utf8_lossy(&topics.stdout),
        "orders\norders-eu\n",
        "{topics:?}"
    );
    let open = Broker::start();
    let refused = run(&format!(
        "kafka-topics --create --topic t --profile prod --bootstrap-server {}",
        open.address
    ))
    .await;
    assert!(
        !refused.status.success() && String::from_utf8_lossy(&refused.stderr).contains("read-only"),
        "{refused:?}"
    );
}
