//! A program written against release b98e06e, using the library's public names of that day.
//!
//! `write` fills a cluster, and `write_secured` a node of `ottla serve --secure`. `check` and
//! `check_secured` find all of it again. The directories beside this file were written by this
//! program on the nodes of that release.
//! Never edit this file to make it compile: that it does is what it tests.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla::client::admin::{
    AccessControlEntry, AclBinding, AclBindingFilter, AlterConfigOp, AlterConfigOpType, ClientQuotaAlteration, ClientQuotaFilter,
    ConfigResource, ConfigResourceType, IsolationLevel, NewTopic, OffsetSpec, ResourcePattern, ScramCredentialInfo,
    UserScramCredentialAlteration,
};
use ottla::client::consumer::{Consumer, ConsumerGroupMetadata, ConsumerRecord, OffsetAndMetadata, RecordHeader};
use ottla::client::share_consumer::{AcknowledgeType, ShareConsumer};
use ottla::client::{Admin, ClientConfig, ClientConfigBuilder, ClientKind, Producer, ProducerRecord};
use ottla::common::scram::Mechanism;
use ottla::common::topic_partition::TopicPartition;
use ottla::protocol::acls::{AclOperation, AclPermissionType, PatternType, ResourceType};

/// The properties with which a client reaches the cluster and logs in.
pub type Client = BTreeMap<String, String>;

/// What the nodes need: few files, no waiting, and nothing that expires while the tests are in use.
pub const OVERRIDES: [&str; 13] = [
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

const CODECS: [&str; 5] = ["none", "gzip", "snappy", "lz4", "zstd"];
const PATIENCE: Duration = Duration::from_secs(60);
const TIME: i64 = 1_700_000_000_000;
const USERS: [(&str, Mechanism, &str); 2] =
    [("bob", Mechanism::ScramSha256, "SCRAM-SHA-256"), ("carol", Mechanism::ScramSha512, "SCRAM-SHA-512")];

fn at(topic: &str, partition: i32) -> TopicPartition {
    TopicPartition::new(topic, partition)
}

fn builder(kind: ClientKind, client: &Client, properties: &[(&str, &str)]) -> ClientConfigBuilder {
    properties.iter().fold(ClientConfig::builder(kind).file(client), |builder, (key, value)| builder.property(*key, *value))
}

fn config(kind: ClientKind, client: &Client, properties: &[(&str, &str)]) -> ClientConfig {
    builder(kind, client, properties).build().expect("a valid configuration")
}

async fn admin(client: &Client) -> Admin {
    Admin::connect(&config(ClientKind::Admin, client, &[])).await.expect("a connection")
}

async fn producer(client: &Client, properties: &[(&str, &str)]) -> Producer {
    Producer::connect(&config(ClientKind::Producer, client, properties)).await.expect("a producer")
}

/// Repeats a question until it has this answer, because a change reaches the brokers one by one.
async fn becomes<T: PartialEq<U> + std::fmt::Debug, U: std::fmt::Debug>(question: impl AsyncFn() -> T, expected: U) {
    let end = tokio::time::Instant::now() + PATIENCE;
    loop {
        let answer = question().await;
        if answer == expected {
            return;
        }
        assert!(tokio::time::Instant::now() < end, "{answer:?} does not become {expected:?}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Creates a topic with a replica on each broker.
async fn create(admin: &Admin, name: &str, partitions: i32, configs: &[(&str, &str)]) {
    let brokers = admin.describe_cluster(true).await.expect("the brokers").brokers.len();
    let topic = NewTopic {
        name: name.to_owned(),
        num_partitions: Some(partitions),
        replication_factor: Some(brokers as i16),
        configs: configs.iter().map(|&(key, value)| (key.to_owned(), value.to_owned())).collect(),
        ..Default::default()
    };
    admin.create_topics(&[topic], false).await.remove(name).expect("an answer").expect("created");
}

async fn send(producer: &Producer, topic: &str, timestamp: i64, key: &str, value: Option<&str>) {
    let (key, value) = (Some(key.as_bytes()), value.map(str::as_bytes));
    let record = ProducerRecord { topic, timestamp: Some(timestamp), key, value, ..Default::default() };
    producer.send(record).await.expect("sent").wait().await.expect("delivered");
}

fn configs() -> [(ConfigResource, &'static str, &'static str); 3] {
    [
        (ConfigResource::topic("codecs"), "max.message.bytes", "123456"),
        (ConfigResource::new(ConfigResourceType::Broker, ""), "log.cleaner.threads", "2"),
        (ConfigResource::new(ConfigResourceType::Group, "workers"), "share.auto.offset.reset", "earliest"),
    ]
}

fn slow_client() -> BTreeMap<String, Option<String>> {
    BTreeMap::from([("client-id".to_owned(), Some("slow".to_owned()))])
}

pub async fn write(client: &Client) {
    let admin = admin(client).await;
    create(&admin, "codecs", 3, &[]).await;
    for (first, codec) in (0..).step_by(12).zip(CODECS) {
        let producer = producer(client, &[("compression.type", codec), ("linger.ms", "100")]).await;
        for n in first..first + 12 {
            let (key, value) = (format!("key {n}"), format!("value {n} of {codec}"));
            let headers =
                [RecordHeader { key: "n".into(), value: Some(n.to_string().into()) }, RecordHeader { key: "none".into(), value: None }];
            let record = ProducerRecord {
                topic: "codecs",
                partition: Some(n % 3),
                timestamp: Some(TIME + i64::from(n)),
                key: Some(key.as_bytes()),
                value: (n % 10 != 9).then_some(value.as_bytes()),
                headers: &headers,
            };
            producer.send(record).await.expect("sent");
        }
        assert!(producer.close(PATIENCE).await);
    }
    let set = |(resource, name, value): (ConfigResource, &str, &str)| {
        (resource, vec![AlterConfigOp { name: name.to_owned(), type_: AlterConfigOpType::Set, value: Some(value.to_owned()) }])
    };
    for outcome in admin.incremental_alter_configs(&configs().map(set).into(), false).await.into_values() {
        outcome.expect("changed");
    }
    let quota = ClientQuotaAlteration { entity: slow_client(), ops: BTreeMap::from([("producer_byte_rate".to_owned(), Some(1024.0))]) };
    for outcome in admin.alter_client_quotas(&[quota], false).await.into_values() {
        outcome.expect("changed");
    }
    create(&admin, "deleted", 1, &[]).await;
    admin.delete_topics(&["deleted".to_owned()]).await.remove("deleted").expect("an answer").expect("deleted");

    let plain = producer(client, &[]).await;
    let compact = [("cleanup.policy", "compact"), ("segment.ms", "60000"), ("delete.retention.ms", "31536000000000")];
    create(&admin, "compacted", 1, &compact).await;
    for (key, value) in [("a", Some("old")), ("b", Some("only")), ("c", Some("old")), ("a", Some("new")), ("c", None)] {
        send(&plain, "compacted", TIME, key, value).await;
    }
    // This record is so much later that it begins a segment, and the cleaner takes the first one.
    send(&plain, "compacted", TIME + 3_600_000, "d", Some("last")).await;
    create(&admin, "jobs", 1, &[]).await;
    for job in ["accepted", "rejected", "released"] {
        send(&plain, "jobs", TIME, "job", Some(job)).await;
    }
    assert!(plain.close(PATIENCE).await);

    for (protocol, group) in [("classic", "readers"), ("consumer", "new readers")] {
        let properties =
            [("group.id", group), ("group.protocol", protocol), ("auto.offset.reset", "earliest"), ("enable.auto.commit", "false")];
        let consumer = Consumer::new(&config(ClientKind::Consumer, client, &properties)).await.expect("a consumer");
        consumer.subscribe(["codecs"]).expect("subscribed");
        assert!(!consumer.poll(PATIENCE).await.expect("records").is_empty());
        consumer.commit_sync_offsets(&offsets()).await.expect("committed");
        consumer.close(PATIENCE).await.expect("closed");
    }

    create(&admin, "transactions", 1, &[]).await;
    let payments = producer(client, &[("transactional.id", "payments")]).await;
    payments.init_transactions().await.expect("the first epoch");
    let copiers = ConsumerGroupMetadata::new("copiers");
    for (text, is_committed) in [("one", true), ("two", false), ("three", true)] {
        payments.begin_transaction().expect("begun");
        send(&payments, "transactions", TIME, "number", Some(text)).await;
        if is_committed {
            payments.send_offsets_to_transaction(&offsets(), &copiers).await.expect("added");
            payments.commit_transaction().await.expect("committed");
        } else {
            payments.abort_transaction().await.expect("aborted");
        }
    }
    assert!(payments.close(PATIENCE).await);

    let properties = [("group.id", "workers"), ("share.acknowledgement.mode", "explicit")];
    let sharing = builder(ClientKind::Consumer, client, &properties).of_share_group().build().expect("a valid configuration");
    let worker = ShareConsumer::new(&sharing).await.expect("a consumer");
    worker.subscribe(["jobs"]);
    let mut last = -1;
    while last < 2 {
        let jobs = worker.poll(PATIENCE).await.expect("records");
        assert!(!jobs.is_empty());
        for job in jobs {
            last = job.record.offset;
            let verdict = [AcknowledgeType::Accept, AcknowledgeType::Reject, AcknowledgeType::Release][last as usize];
            worker.acknowledge(&job, verdict).expect("in flight");
        }
    }
    for outcome in worker.commit_sync(PATIENCE).await.into_values() {
        outcome.expect("acknowledged");
    }
    worker.close(PATIENCE).await;

    for outcome in admin.delete_records(&BTreeMap::from([(at("codecs", 1), 2)])).await.into_values() {
        outcome.expect("deleted");
    }
    becomes(async || lines(client, "compacted").await.len(), 4).await;
}

/// Returns what each group commits.
fn offsets() -> BTreeMap<TopicPartition, OffsetAndMetadata> {
    let offset = |n| OffsetAndMetadata { offset: 10 + i64::from(n), leader_epoch: None, metadata: "so far".into() };
    (0..3).map(|n| (at("codecs", n), offset(n))).collect()
}

/// Returns the records of a partition, without those of aborted transactions.
async fn all(client: &Client, partition: TopicPartition) -> Vec<ConsumerRecord> {
    let latest = BTreeMap::from([(partition.clone(), OffsetSpec::Latest)]);
    let end = admin(client).await.list_offsets(&latest, IsolationLevel::ReadUncommitted).await;
    let end = end[&partition].as_ref().expect("an offset").offset;
    let properties = [("isolation.level", "read_committed"), ("auto.offset.reset", "earliest")];
    let consumer = Consumer::new(&config(ClientKind::Consumer, client, &properties)).await.expect("a consumer");
    consumer.assign([partition.clone()]);
    let mut records = Vec::new();
    let reading = async {
        while consumer.position(&partition).await.expect("a position") < end {
            records.extend(consumer.poll(Duration::from_millis(100)).await.expect("records"));
        }
    };
    tokio::time::timeout(PATIENCE, reading).await.expect("the end of the partition");
    records
}

/// Returns the records of a topic's first partition as `OFFSET KEY=VALUE`.
async fn lines(client: &Client, topic: &str) -> Vec<String> {
    let text = |bytes: Option<&[u8]>| String::from_utf8_lossy(bytes.unwrap_or(b"null")).into_owned();
    let records = all(client, at(topic, 0)).await;
    records.iter().map(|it| format!("{} {}={}", it.offset, text(it.key.as_deref()), text(it.value.as_deref()))).collect()
}

async fn topics(admin: &Admin) -> Vec<String> {
    let mut names: Vec<_> = admin.list_topics().await.expect("topics").into_iter().filter(|it| !it.is_internal).map(|it| it.name).collect();
    names.sort();
    names
}

pub async fn check(client: &Client, brokers: usize) {
    let admin = admin(client).await;
    let names = topics(&admin).await;
    assert_eq!(names, ["codecs", "compacted", "jobs", "transactions"]);
    let in_sync = async || {
        let described = admin.describe_topics(&names).await.into_values();
        described.flat_map(|topic| topic.expect("a topic").partitions).map(|it| it.isr.len()).collect::<Vec<_>>()
    };
    becomes(in_sync, [brokers; 6]).await;

    for partition in 0..3 {
        let records = all(client, at("codecs", partition)).await;
        // The first two records of partition 1 were deleted.
        let first = if partition == 1 { 2 } else { 0 };
        assert_eq!(records.iter().map(|it| it.offset).collect::<Vec<_>>(), (first..20).collect::<Vec<_>>());
        for record in records {
            let n = 3 * record.offset + i64::from(partition);
            assert_eq!(record.key.as_deref(), Some(format!("key {n}").as_bytes()));
            let value = (n % 10 != 9).then(|| format!("value {n} of {}", CODECS[n as usize / 12]));
            assert_eq!(record.value.as_deref(), value.as_deref().map(str::as_bytes));
            assert_eq!(record.timestamp, TIME + n);
            let headers: Vec<_> = record.headers.iter().map(|it| (it.key.clone(), it.value.clone())).collect();
            assert_eq!(headers, [("n".into(), Some(n.to_string().into())), ("none".into(), None)]);
        }
    }
    assert_eq!(lines(client, "compacted").await, ["1 b=only", "3 a=new", "4 c=null", "5 d=last"]);
    assert_eq!(lines(client, "jobs").await, ["0 job=accepted", "1 job=rejected", "2 job=released"]);

    // The transactional producer goes on with its id. What it aborts stays invisible.
    let id = ["payments".to_owned()];
    let known = admin.describe_transactions(&id).await.remove("payments").expect("an answer").expect("a known id");
    let payments = producer(client, &[("transactional.id", "payments")]).await;
    payments.init_transactions().await.expect("the next epoch");
    payments.begin_transaction().expect("begun");
    send(&payments, "transactions", TIME, "number", Some("four")).await;
    payments.abort_transaction().await.expect("aborted");
    assert!(payments.close(PATIENCE).await);
    assert_eq!(lines(client, "transactions").await, ["0 number=one", "4 number=three"]);
    let producers = admin.describe_producers(&[at("transactions", 0)]).await.into_values().flat_map(|it| it.expect("producers"));
    assert_eq!(producers.map(|it| it.producer_id).collect::<Vec<_>>(), [known.producer_id]);

    for group in ["readers", "new readers", "copiers"] {
        let found = admin.list_group_offsets(group, None, true).await.expect("offsets");
        let found = found.into_iter().map(|(partition, it)| (partition, it.expect("an offset").expect("one that was committed")));
        assert_eq!(found.collect::<BTreeMap<_, _>>(), offsets(), "{group}");
    }
    let shared = async || {
        let mut groups = admin.list_share_group_offsets(&BTreeMap::from([("workers".to_owned(), None)])).await;
        let mut partitions = groups.remove("workers")?.ok()?;
        partitions.remove(&at("jobs", 0))?.ok()??.lag
    };
    // Of the three jobs, only the released one is left.
    becomes(shared, Some(1)).await;

    for (resource, name, value) in configs() {
        let described = admin.describe_configs(std::slice::from_ref(&resource), None, false, false).await;
        let entry = described[&resource].as_ref().expect("configs").iter().find(|entry| entry.name == name).expect(name);
        assert_eq!(entry.value.as_deref(), Some(value));
    }
    let quotas = admin.describe_client_quotas(&ClientQuotaFilter::default()).await.expect("quotas");
    assert_eq!(quotas[&slow_client()]["producer_byte_rate"], 1024.0);
}

/// Alice, bob and carol may read the topics whose names begin with `orders`, but a denial hides one
/// of them from carol.
fn acls() -> Vec<AclBinding> {
    let acl = |user: &str, permission_type, operation, pattern_type, name: &str| AclBinding {
        pattern: ResourcePattern { resource_type: ResourceType::Topic, name: name.to_owned(), pattern_type },
        entry: AccessControlEntry { principal: format!("User:{user}"), host: "*".to_owned(), operation, permission_type },
    };
    let allow = |user| acl(user, AclPermissionType::Allow, AclOperation::Read, PatternType::Prefixed, "orders");
    let deny = acl("carol", AclPermissionType::Deny, AclOperation::All, PatternType::Literal, "orders-eu");
    let mut acls = vec![allow("alice"), allow("bob"), allow("carol"), deny];
    acls.sort();
    acls
}

/// Returns the properties of a client that logs in with SCRAM instead.
fn with_scram(client: &Client, mechanism: &str, user: &str, password: &str) -> Client {
    let module = "org.apache.kafka.common.security.scram.ScramLoginModule";
    let mut client = client.clone();
    client.insert("sasl.mechanism".to_owned(), mechanism.to_owned());
    client.insert("sasl.jaas.config".to_owned(), format!("{module} required username=\"{user}\" password=\"{password}\";"));
    client
}

/// Takes the properties of a super user.
pub async fn write_secured(client: &Client) {
    let admin = admin(client).await;
    let producer = producer(client, &[]).await;
    for topic in ["orders", "orders-eu", "salaries"] {
        create(&admin, topic, 1, &[]).await;
    }
    send(&producer, "orders", TIME, "order", Some("tea")).await;
    assert!(producer.close(PATIENCE).await);
    let users = USERS.map(|(user, mechanism, _)| {
        let password = format!("{user}-secret");
        (user.to_owned(), vec![UserScramCredentialAlteration::Upsertion { mechanism, iterations: 4096, password }])
    });
    for outcome in admin.alter_user_scram_credentials(&users.into()).await.into_values() {
        outcome.expect("a user");
    }
    for outcome in admin.create_acls(&acls()).await.into_values() {
        outcome.expect("an ACL");
    }
    admin.create_delegation_token(None, &[], -1).await.expect("a token");
    becomes(async || admin.describe_delegation_tokens(None).await.expect("tokens").len(), 1).await;
}

/// Takes the properties of the super user who called `write_secured`. The node must offer SCRAM.
pub async fn check_secured(client: &Client) {
    let root = admin(client).await;
    assert_eq!(topics(&root).await, ["orders", "orders-eu", "salaries"]);
    let any = AclBindingFilter { resource_type: ResourceType::Any, name: None, pattern_type: PatternType::Any, entry: None };
    let mut found = root.describe_acls(&any).await.expect("ACLs");
    found.sort();
    assert_eq!(found, acls());
    let tokens = root.describe_delegation_tokens(None).await.expect("tokens");
    assert_eq!(tokens.iter().map(|token| token.owner.to_string()).collect::<Vec<_>>(), ["User:admin"]);

    for ((user, mechanism, name), visible) in USERS.into_iter().zip([&["orders", "orders-eu"][..], &["orders"]]) {
        let mut described = root.describe_user_scram_credentials(&[user.to_owned()]).await.expect("users");
        let credentials = described.remove(user).expect("an answer").expect("a user");
        assert_eq!(credentials, [ScramCredentialInfo { mechanism: Some(mechanism), iterations: 4096 }]);
        let login = with_scram(client, name, user, &format!("{user}-secret"));
        assert_eq!(topics(&admin(&login).await).await, visible);
        assert_eq!(lines(&login, "orders").await, ["0 order=tea"]);
        let wrong = config(ClientKind::Admin, &with_scram(client, name, user, "wrong"), &[]);
        assert!(Admin::connect(&wrong).await.is_err(), "{user} gets in with a wrong password");
    }
}
