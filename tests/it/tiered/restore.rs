//! Backups, and `ottla restore` for a cluster that has lost its disks and for a deleted topic.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use ottla::client::admin::{IsolationLevel, NewTopic, OffsetSpec};
use ottla::client::config::{ClientConfig, ClientKind};
use ottla::client::consumer::{Consumer, OffsetAndMetadata};
use ottla::client::{Admin, ClientError, Producer, ProducerRecord};
use ottla::common::random::Random;
use ottla::common::topic_partition::TopicPartition;
use ottla::common::uuid::Uuid;
use ottla::protocol::messages::MetadataRequest;
use serde_json::{Value, json};
use tokio::runtime::Runtime;

use super::fixture::{EARLIEST, LATEST_TIERED, Tiered, files, value, wait_for, wait_until};
use crate::broker::{Broker, command, copy_dir, free_address};

const BACKUP: [&str; 3] = ["remote.backup.enable=true", "remote.backup.interval.ms=200", "remote.log.deleted.topic.retention.ms=3600000"];
const COMPACTED: [&str; 3] = ["remote.storage.enable=false", "local.retention.bytes=-2", "cleanup.policy=compact"];
const WITH_ACLS: [&str; 2] =
    ["authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS"];

fn ottla(line: &str) -> Output {
    Command::new(env!("CARGO_BIN_EXE_ottla")).args(line.split_whitespace()).output().expect("runs")
}

fn succeeded(output: Output) -> String {
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).expect("text")
}

fn assert_refused(output: &Output, reason: &str) {
    assert!(!output.status.success() && String::from_utf8_lossy(&output.stderr).contains(reason), "{reason}: {output:?}");
}

fn try_restore(tiered: &Tiered, options: &str) -> Output {
    ottla(&format!("restore --from {} --output json {options}", tiered.store().display()))
}

fn restore(tiered: &Tiered, options: &str) -> Value {
    serde_json::from_str(&succeeded(try_restore(tiered, &format!("--yes {options}")))).expect("JSON")
}

/// Waits until a dry run says what `holds` waits for.
fn await_backup(tiered: &Tiered, options: &str, holds: impl Fn(&Value) -> bool) -> Value {
    wait_for("a backup", || serde_json::from_slice(&try_restore(tiered, &format!("--dry-run {options}")).stdout).ok().filter(&holds))
}

/// Returns the offsets that a report states for partition 0, unless the bucket has only its end so far.
fn stated(report: &Value, topic: &str) -> Range<i64> {
    let found = report["partitions"].as_array().expect("a list").iter().find(|it| it["topic"] == topic && it["partition"] == 0);
    let is_only_local = report["notInBucket"]["topics"].as_array().expect("a list").contains(&json!(topic));
    let found = found.filter(|it| is_only_local || it["source"] != "none");
    found.map_or(0..0, |it| it["startOffset"].as_i64().expect("a start")..it["endOffset"].as_i64().expect("an end"))
}

fn new_id() -> Uuid {
    Uuid::random(&mut Random::from_entropy())
}

fn lose_disks(tiered: &mut Tiered, ids: &[usize]) {
    ids.iter().for_each(|&id| tiered.take(id).kill());
    ids.iter().for_each(|&id| std::fs::remove_dir_all(tiered.data(id)).expect("removed"));
}

fn restore_and_start(tiered: &mut Tiered, ids: &[usize]) -> Value {
    let cluster_id = new_id();
    let of_node = |&id: &usize| restore(tiered, &format!("--config {} --cluster-id {cluster_id}", tiered.properties(id)));
    let reports: Vec<Value> = ids.iter().map(of_node).collect();
    assert!(reports.iter().all(|report| *report == reports[0]), "{reports:?}");
    ids.iter().for_each(|&id| tiered.start_node(id));
    reports[0].clone()
}

fn content(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    files(dir).into_iter().map(|path| (path.clone(), std::fs::read(path).expect("read"))).collect()
}

fn backup_mentions(tiered: &Tiered, text: &str) -> bool {
    content(&tiered.store()).values().any(|bytes| String::from_utf8_lossy(bytes).contains(text))
}

/// Clients that a test calls without being asynchronous itself.
struct Clients {
    runtime: Runtime,
    servers: String,
}

impl Clients {
    fn of(servers: String) -> Clients {
        Clients { runtime: Runtime::new().expect("a runtime"), servers }
    }

    fn config(&self, kind: ClientKind, properties: &[(&str, &str)]) -> ClientConfig {
        let builder = ClientConfig::builder(kind).flag("bootstrap.servers", self.servers.as_str());
        properties.iter().fold(builder, |builder, (key, value)| builder.property(*key, *value)).build().expect("valid")
    }

    fn admin(&self) -> Admin {
        self.runtime.block_on(Admin::connect(&self.config(ClientKind::Admin, &[]))).expect("connects")
    }

    fn producer(&self, transactional_id: &str) -> Producer {
        let config = self.config(ClientKind::Producer, &[("transactional.id", transactional_id), ("transaction.timeout.ms", "600000")]);
        let producer = self.runtime.block_on(Producer::connect(&config)).expect("connects");
        self.runtime.block_on(producer.init_transactions()).expect("a producer id");
        producer
    }

    /// Writes one transaction, and returns its records by their offsets.
    fn write(&self, topic: &str, numbers: Range<i64>, commits: bool) -> BTreeMap<i64, i64> {
        let producer = self.producer("writer-0");
        producer.begin_transaction().expect("begun");
        let written = numbers.map(|number| (self.runtime.block_on(send(&producer, topic, number)).expect("written"), number)).collect();
        self.runtime.block_on(end(&producer, commits)).expect("ended");
        written
    }

    /// Returns the committed records of partition 0 up to its end, which an open transaction would
    /// keep out of reach. A group begins at its offset.
    fn read(&self, topic: &str, group: Option<&str>) -> BTreeMap<i64, i64> {
        let (name, mut numbers) = (TopicPartition::new(topic, 0), BTreeMap::new());
        let wanted = BTreeMap::from([(name.clone(), OffsetSpec::Latest)]);
        let ends = self.runtime.block_on(self.admin().list_offsets(&wanted, IsolationLevel::ReadUncommitted));
        let end = ends[&name].as_ref().expect("an end").offset;
        let mut properties = vec![("isolation.level", "read_committed"), ("enable.auto.commit", "false")];
        properties
            .extend(group.map_or(vec![("auto.offset.reset", "earliest")], |id| vec![("group.id", id), ("auto.offset.reset", "none")]));
        let consumer = self.runtime.block_on(Consumer::new(&self.config(ClientKind::Consumer, &properties))).expect("connects");
        let _inside = self.runtime.enter();
        match group {
            Some(_) => consumer.subscribe([topic]).expect("a group"),
            None => consumer.assign([name.clone()]),
        }
        wait_until(&format!("{topic} is read up to {end}"), || {
            for record in &self.runtime.block_on(consumer.poll(Duration::from_millis(100))).expect("records") {
                numbers
                    .insert(record.offset, String::from_utf8_lossy(record.value.as_deref().expect("a value")).parse().expect("a number"));
            }
            self.runtime.block_on(consumer.position(&name)).is_ok_and(|position| position >= end)
        });
        numbers
    }

    fn commit(&self, group: &str, topic: &str, offset: i64) {
        let offsets = BTreeMap::from([(TopicPartition::new(topic, 0), OffsetAndMetadata::from(offset))]);
        self.runtime.block_on(self.admin().alter_group_offsets(group, &offsets)).into_values().for_each(|it| it.expect("committed"));
    }

    fn delete_records(&self, topic: &str, offset: i64) {
        let deleted = self.runtime.block_on(self.admin().delete_records(&BTreeMap::from([(TopicPartition::new(topic, 0), offset)])));
        assert!(deleted.values().all(Result::is_ok), "{deleted:?}");
    }
}

/// Each record has its own key, so compaction removes none.
async fn send(producer: &Producer, topic: &str, number: i64) -> Result<i64, ClientError> {
    let (key, text) = (number.to_be_bytes(), value(number));
    let record = ProducerRecord { topic, partition: Some(0), key: Some(&key), value: Some(text.as_bytes()), ..Default::default() };
    Ok(producer.send(record).await?.wait().await?.offset.expect("an offset"))
}

async fn end(producer: &Producer, commits: bool) -> Result<(), ClientError> {
    if commits { producer.commit_transaction().await } else { producer.abort_transaction().await }
}

const LOADED: [&str; 3] = ["orders", "payments", "state"];

/// By topic and offset: the records of the transactions whose commit was asked for.
type Committed = Arc<Mutex<BTreeMap<&'static str, BTreeMap<i64, i64>>>>;

/// Writes transactions over all topics until the cluster is gone, and aborts every third.
async fn load(producer: Producer, first: i64, committed: Committed) -> Result<(), ClientError> {
    for round in 0..2_000 {
        producer.begin_transaction()?;
        let (commits, mut written) = (round % 3 != 0, Vec::new());
        for at in 0..8 {
            let (topic, number) = (LOADED[at as usize % 3], first + round * 8 + at);
            written.push((topic, send(&producer, topic, number).await?, number));
        }
        for (topic, offset, number) in written.into_iter().filter(|_| commits) {
            committed.lock().expect("a lock").entry(topic).or_default().insert(offset, number);
        }
        end(&producer, commits).await?;
    }
    Ok(())
}

fn within(records: &BTreeMap<i64, i64>, offsets: Range<i64>) -> BTreeMap<i64, i64> {
    records.range(offsets).map(|(offset, number)| (*offset, *number)).collect()
}

#[test]
fn three_brokers_under_transactional_load_lose_all_disks_and_come_back_twice() {
    let (mut tiered, all) = (Tiered::start(3, &BACKUP), [0, 1, 2, 3]);
    tiered.create("orders", "1:2:3", &["min.insync.replicas=2"]);
    tiered.create("payments", "2:3:1", &[]);
    tiered.create("state", "3:1:2", &COMPACTED);
    let (clients, committed) = (Clients::of(tiered.bootstrap()), Committed::default());
    let zombie = clients.producer("zombie");
    let start = |n: i64| clients.runtime.spawn(load(clients.producer(&format!("writer-{n}")), n * 100_000, Arc::clone(&committed)));
    let writers = [0, 1].map(start);
    clients.commit("behind", "orders", 20);
    clients.commit("ahead", "orders", 1_000_000);
    await_backup(&tiered, "", |it| LOADED.iter().all(|topic| stated(it, topic).end > 60) && it["groups"][1].is_object());
    clients.delete_records("payments", 13);
    assert!(!writers.iter().any(|writer| writer.is_finished()));
    lose_disks(&mut tiered, &all);
    writers.iter().for_each(|writer| writer.abort());

    let dry = restore(&tiered, "--dry-run");
    let report = restore_and_start(&mut tiered, &all);
    assert_eq!((&report["partitions"], stated(&report, "payments").start), (&dry["partitions"], 13));
    assert_eq!(report["groups"], json!([{"group": "ahead", "moved": ["orders-0"]}, {"group": "behind", "moved": []}]));
    let mut expected = LOADED.map(|topic| within(&committed.lock().expect("a lock")[topic], stated(&report, topic)));
    assert_eq!(LOADED.map(|topic| clients.read(topic, None)), expected);
    assert!(tiered.partition("orders").expect("restored").leader_epoch > 1_000_000);

    // A producer from before is refused, and its transactional id works for a new one.
    zombie.begin_transaction().expect("begun");
    let refusal = format!("{:?}", clients.runtime.block_on(send(&zombie, "orders", 0)));
    assert!(refusal.contains("InvalidProducerIdMapping"), "{refusal}");
    let new = clients.write("orders", 500_000..500_025, true);
    expected[0].extend(new.clone());
    expected[2].extend(clients.write("state", 500_000..500_003, true));
    let described = tiered.tool("kafka-transactions describe --transactional-id writer-0");
    assert!(described.split_whitespace().any(|word| word.parse::<i64>().is_ok_and(|id| id >> 20 == 1 << 20)), "{described}");
    assert_eq!(clients.read("orders", Some("ahead")), new);
    assert_eq!(clients.read("orders", Some("behind")), within(&expected[0], 20..i64::MAX));

    // The restored cluster is lost too, and comes back as a single node.
    await_backup(&tiered, "", |it| ["orders", "state"].iter().all(|topic| stated(it, topic).end > stated(&report, topic).end + 3));
    lose_disks(&mut tiered, &all);
    let data = tiered.dir.path().join("single").display().to_string();
    let second = restore(&tiered, &format!("--data {data}"));
    assert_eq!(second["oldClusterId"], report["clusterId"]);
    let node = serve(&tiered, &["--data", &data]);
    let clients = Clients::of(node.address.to_string());
    for (topic, records) in LOADED.iter().zip(&expected) {
        assert_eq!(clients.read(topic, None), within(records, stated(&second, topic)), "{topic}");
    }
    let mut unread = within(&new, stated(&second, "orders"));
    unread.extend(clients.write("orders", 600_000..600_002, true));
    assert_eq!(clients.read("orders", Some("ahead")), unread);
}

/// Starts `ottla serve` in its short form on the fixture's bucket.
fn serve(tiered: &Tiered, options: &[&str]) -> Broker {
    Broker::start_command(command(options).args(["--listen", "127.0.0.1:0", "--remote"]).arg(tiered.store()))
}

#[test]
fn a_transaction_whose_marker_is_lost_ends_as_it_did_in_a_new_quorum_of_three() {
    let mut tiered = Tiered::start(1, &BACKUP);
    let clients = Clients::of(tiered.bootstrap());
    for (topic, commits) in [("aborted", false), ("committed", true)] {
        tiered.create(topic, "1", &[]);
        clients.write(topic, 0..15, commits);
        tiered.await_offset(topic, LATEST_TIERED, 9);
    }
    let report =
        await_backup(&tiered, "", |it| stated(it, "committed").end == 10 && it["tornTransactions"][0]["transactionalId"] == "writer-0");
    assert_eq!(report["tornTransactions"][0]["cut"], json!([{"partition": "committed-0", "firstOffset": 0}]));
    lose_disks(&mut tiered, &[1]);

    let (cluster_id, controllers) = (new_id(), [4, 5, 6].map(|id| (id, free_address())));
    let voters = controllers.map(|(id, address)| format!("{id}@{address}:{}", new_id())).join(",");
    let servers = controllers.map(|(_, address)| address.to_string()).join(",");
    let starting = controllers.map(|(id, address)| {
        let (file, data) = (tiered.properties(id), tiered.data(id));
        std::fs::copy(tiered.properties(1), &file).expect("copied");
        let own = format!(
            "node.id={id} log.dirs={0}/a,{0}/b metadata.log.dir={0}/metadata listeners=PLAINTEXT://{1},CONTROLLER://{address} \
             controller.quorum.voters= controller.quorum.bootstrap.servers={servers}",
            data.display(),
            free_address()
        );
        tiered.configure(id, &Vec::from_iter(own.split(' ')));
        restore(&tiered, &format!("--config {file} --cluster-id {cluster_id} --brokers 4,5,6 --initial-controllers {voters}"));
        std::thread::spawn(move || Broker::start_command(&mut command(&["--config", &file])))
    });
    let nodes = starting.map(|node| node.join().expect("started"));
    let clients = Clients::of(nodes[0].address.to_string());
    assert_eq!(clients.read("aborted", None), BTreeMap::new());
    assert_eq!(clients.read("committed", None), (0..10).map(|number| (number, number)).collect());
}

#[test]
fn a_broker_that_was_only_formatted_does_not_lead() {
    let mut tiered = Tiered::start(2, &BACKUP);
    tiered.create("t", "1:2", &[]);
    tiered.produce("t", 0..25);
    await_backup(&tiered, "", |it| stated(it, "t").end == 20);
    lose_disks(&mut tiered, &[0, 1, 2]);
    let id = new_id();
    restore(&tiered, &format!("--config {} --cluster-id {id}", tiered.properties(0)));
    succeeded(ottla(&format!("storage format --config {} --cluster-id {id}", tiered.properties(1))));
    (0..2).for_each(|node| tiered.start_node(node));
    assert_eq!(tiered.partition("t").expect("restored").leader_id, -1);
    restore(&tiered, &format!("--config {} --cluster-id {id}", tiered.properties(2)));
    tiered.start_node(2);
    wait_until("both are in sync", || tiered.partition("t").is_some_and(|it| it.isr_nodes.len() == 2));
    tiered.assert_has("t", 0..20);
}

/// Restores a node with all kinds of metadata. Returns the report, and whether the bucket shows the
/// name of a principal in an ACL.
fn restore_metadata(tiered: &mut Tiered) -> (Value, bool) {
    let described = |tiered: &Tiered| {
        ["kafka-acls --list", "kafka-configs --describe --topic local", "kafka-configs --describe --client app"]
            .map(|line| tiered.tool(line))
    };
    tiered.tool("kafka-acls --add --allow-principal User:bernadette --operation Read --topic local");
    tiered.tool("kafka-configs --alter --client app --add-config producer_byte_rate=12345");
    tiered.tool("kafka-configs --alter --user alice --add-config SCRAM-SHA-256=[password=wonderland]");
    tiered.tool("kafka-configs --alter --broker 1 --add-config listener.name.plaintext.ssl.key.password=open-sesame");
    tiered.create("connect-configs", "1", &COMPACTED);
    Clients::of(tiered.bootstrap()).write("connect-configs", 777..778, true);
    tiered.create("local", "1", &COMPACTED[..2]);
    tiered.produce("local", 0..3);
    let before = described(tiered);
    let has_all = |it: &Value| {
        stated(it, "local").end == 3 && (stated(it, "connect-configs") == (0..2) || it["notInBucket"]["secrets"][0].is_string())
    };
    await_backup(tiered, &format!("--config {}", tiered.properties(1)), has_all);
    lose_disks(tiered, &[1]);
    assert!(!["alice\u{1}", "open-sesame", "0000777"].iter().any(|secret| backup_mentions(tiered, secret)));
    let is_plain = backup_mentions(tiered, "bernadette");
    let report = restore_and_start(tiered, &[1]);
    assert_eq!(described(tiered), before);
    assert_eq!((&report["notInBucket"]["topics"], tiered.offset("local", EARLIEST)), (&json!(["local"]), 3));
    (report, is_plain)
}

#[test]
fn without_a_key_secrets_stay_out_of_the_bucket_and_are_named() {
    let (report, is_plain) = restore_metadata(&mut Tiered::start(1, &[&BACKUP[..], &WITH_ACLS[..]].concat()));
    let secrets =
        ["the dynamic config listener.name.plaintext.ssl.key.password", "the password of the user alice", "the records of connect-configs"];
    assert_eq!((&report["notInBucket"]["secrets"], is_plain), (&json!(secrets), true));
}

#[test]
fn with_a_key_all_is_encrypted_and_comes_back() {
    let file = |half: &str| format!("key.pairs.k.{half}.key.file={}/tests/golden/aiven/{half}.pem", env!("CARGO_MANIFEST_DIR"));
    let keys =
        ["enabled=true", "key.pair.id=k", "key.pairs=k", &file("public"), &file("private")].map(|it| format!("rsm.config.encryption.{it}"));
    let mut tiered = Tiered::start(1, &keys.iter().map(String::as_str).chain(BACKUP).chain(WITH_ACLS).collect::<Vec<_>>());
    let (report, is_plain) = restore_metadata(&mut tiered);
    assert_eq!((&report["notInBucket"]["secrets"], is_plain), (&json!([]), false));
    assert!(tiered.tool("kafka-configs --describe --user alice").contains("SCRAM-SHA-256"));
    assert_eq!(Clients::of(tiered.bootstrap()).read("connect-configs", None), BTreeMap::from([(0, 777)]));
    tiered.take(1).kill();
    assert_refused(&try_restore(&tiered, "--dry-run"), "is encrypted");
}

#[test]
fn a_wrong_command_changes_nothing_and_an_interrupted_one_runs_again() {
    let mut tiered = Tiered::formatted(1, &BACKUP);
    // The node gives itself an id that `--cluster-id` accepts.
    std::fs::remove_dir_all(tiered.data(1)).expect("removed");
    tiered.start_node(1);
    tiered.create("state", "1", &COMPACTED);
    let written = Clients::of(tiered.bootstrap()).write("state", 0..70, true);
    let report = await_backup(&tiered, "", |it| stated(it, "state").end == 71);
    tiered.take(1).kill();
    let (before, id, node) = (content(tiered.dir.path()), new_id(), format!("--config {}", tiered.properties(1)));
    let (old_id, elsewhere) = (report["oldClusterId"].as_str().expect("an id"), tiered.data(7).display().to_string());
    for (options, reason) in [
        (format!("--yes {node} --cluster-id {id}"), "is not empty"),
        (format!("--yes --data {}", tiered.store().display()), "is not empty"),
        (format!("--data {elsewhere}"), "--yes"),
        (format!("--yes --data {elsewhere} --cluster-id {old_id}"), "was used before"),
        (format!("--yes --data {elsewhere} --of-cluster {id}"), old_id),
        (format!("--yes --data {elsewhere} --bootstrap-server 127.0.0.1:1"), "--topic"),
        ("--yes".to_owned(), "say what to restore"),
    ] {
        assert_refused(&try_restore(&tiered, &options), reason);
    }
    restore(&tiered, &format!("--dry-run --data {elsewhere}"));
    assert!(content(tiered.dir.path()) == before);
    std::fs::remove_dir_all(tiered.data(1)).expect("removed");
    assert_refused(&try_restore(&tiered, &format!("--yes {node}")), "--cluster-id");
    assert_refused(&try_restore(&tiered, &format!("--yes {node} --cluster-id {id} --brokers 2")), "node 1 is a broker");

    // A damaged piece stops the restore after it has formatted the directory.
    let pieces: Vec<_> = before.iter().filter(|(path, _)| path.to_string_lossy().contains("-piece-")).collect();
    pieces.iter().for_each(|(path, bytes)| std::fs::write(path, &bytes[1..]).expect("written"));
    let whole = format!("{node} --cluster-id {id}");
    assert_refused(&try_restore(&tiered, &format!("--yes {whole}")), "is damaged");
    assert_refused(&ottla(&format!("serve {node}")), "has not finished");
    pieces.iter().for_each(|(path, bytes)| std::fs::write(path, bytes).expect("written"));
    assert_refused(&try_restore(&tiered, &format!("--yes {node} --cluster-id {}", new_id())), &format!("--cluster-id {id}"));
    restore(&tiered, &whole);
    tiered.start_node(1);
    assert_eq!(Clients::of(tiered.bootstrap()).read("state", None), written);

    // The same command would now undo what the cluster has done since.
    tiered.create("later", "1", &COMPACTED[..2]);
    tiered.produce("later", 0..1);
    await_backup(&tiered, "", |it| stated(it, "later").end == 1);
    lose_disks(&mut tiered, &[1]);
    assert_refused(&try_restore(&tiered, &whole), "has run since");
}

#[test]
fn neither_the_old_cluster_nor_an_empty_one_changes_the_bucket() {
    let mut tiered = Tiered::start(1, &BACKUP);
    tiered.create("t", "1", &[]);
    tiered.produce("t", 0..25);
    await_backup(&tiered, "", |it| stated(it, "t").end == 20);
    tiered.take(1).kill();

    // The empty cluster even has the same id, as with an image that formats at each start.
    let (before, aside) = (content(&tiered.store()), tiered.data(8));
    std::fs::rename(tiered.data(1), &aside).expect("moved");
    let old_id = restore(&tiered, "--dry-run")["oldClusterId"].as_str().expect("an id").to_owned();
    succeeded(ottla(&format!("storage format --config {} --cluster-id {old_id}", tiered.properties(1))));
    let is_refused = |tiered: &Tiered| {
        let health = String::from_utf8_lossy(&tiered.try_tool("ottla health").stdout).into_owned();
        health.lines().any(|line| line.contains("cannot back up") && line.contains("remote.log.storage.takeover"))
    };
    tiered.start_node(1);
    wait_until("the empty cluster is refused", || is_refused(&tiered));
    lose_disks(&mut tiered, &[1]);
    assert!(content(&tiered.store()) == before);

    std::fs::rename(aside, tiered.data(1)).expect("moved");
    tiered.start_node(1);
    let data = tiered.data(9).display().to_string();
    restore(&tiered, &format!("--data {data} --nodes 2"));
    Clients::of(tiered.bootstrap()).delete_records("t", 25);
    wait_until("the old cluster is refused", || is_refused(&tiered));
    let nodes = serve(&tiered, &["--data", &data, "--nodes", "2"]);
    assert_eq!(Clients::of(nodes.address.to_string()).read("t", None).len(), 20);
    nodes.terminate();
    assert_eq!(tiered.remote_segments("t"), [0, 10]);
}

#[test]
fn a_node_that_is_formatted_with_the_restored_id_keeps_off_the_backup() {
    let mut tiered = Tiered::start(1, &BACKUP);
    tiered.create("t", "1", &[]);
    tiered.produce("t", 0..15);
    let report = await_backup(&tiered, "", |it| stated(it, "t").end == 10);
    lose_disks(&mut tiered, &[1]);
    let id = new_id();
    restore(&tiered, &format!("--data {} --cluster-id {id}", tiered.data(9).display()));
    succeeded(ottla(&format!("storage format --config {} --cluster-id {id}", tiered.properties(1))));
    tiered.start_node(1);
    wait_until("it is refused", || String::from_utf8_lossy(&tiered.try_tool("ottla health").stdout).contains("but not its past"));
    tiered.take(1).kill();
    for cluster in [id.to_string().as_str(), report["oldClusterId"].as_str().expect("an id")] {
        assert_eq!(stated(&restore(&tiered, &format!("--dry-run --of-cluster {cluster}")), "t"), 0..10);
    }
}

#[test]
fn a_formatted_broker_that_leads_costs_no_record_of_the_bucket() {
    let mut tiered = Tiered::start(2, &BACKUP);
    tiered.tool("kafka-features downgrade --feature eligible.leader.replicas.version=0");
    tiered.fill("t", "1:2");
    tiered.create("state", "1:2", &COMPACTED);
    let state = Clients::of(tiered.bootstrap()).write("state", 0..5, true);
    let old = await_backup(&tiered, "", |it| stated(it, "t").end == 30 && stated(it, "state").end == 6);
    lose_disks(&mut tiered, &[0, 1, 2]);
    let id = new_id();
    for node in [0, 2] {
        restore(&tiered, &format!("--config {} --cluster-id {id}", tiered.properties(node)));
    }
    succeeded(ottla(&format!("storage format --config {} --cluster-id {id}", tiered.properties(1))));
    (0..=2).for_each(|node| tiered.start_node(node));
    assert_eq!(tiered.offset("t", -1), 30);
    tiered.assert_has("t", 0..30);

    Clients::of(tiered.bootstrap()).write("state", 9..10, true);
    wait_until("health warns", || String::from_utf8_lossy(&tiered.try_tool("ottla health").stdout).contains("its log has begun again"));
    lose_disks(&mut tiered, &[0, 1, 2]);
    let data = tiered.data(9).display().to_string();
    restore(&tiered, &format!("--data {data} --of-cluster {}", old["oldClusterId"].as_str().expect("an id")));
    let node = serve(&tiered, &["--data", &data]);
    assert_eq!(Clients::of(node.address.to_string()).read("state", None), state);
}

#[test]
fn a_read_only_copy_leaves_the_bucket_alone() {
    let mut tiered = Tiered::start(1, &BACKUP);
    tiered.create("t", "1", &["retention.ms=9000000000000"]);
    tiered.produce("t", 0..125);
    await_backup(&tiered, "", |it| stated(it, "t").end == 120);
    tiered.take(1).kill();
    let (before, data) = (content(&tiered.store()), tiered.data(9).display().to_string());
    succeeded(try_restore(&tiered, &format!("--data {data} --read-only --keep-expired")));
    let node = serve(&tiered, &["--data", &data]);
    assert_eq!(Clients::of(node.address.to_string()).read("t", None), (0..120).map(|number| (number, number)).collect());
    assert!(succeeded(ottla(&format!("configs --describe --topic t --bootstrap-server {}", node.address))).contains(" retention.ms=-1"));
    node.terminate();
    assert!(content(&tiered.store()) == before);
}

#[test]
fn deleted_topics_come_back_into_the_running_cluster() {
    let mut tiered = Tiered::start(2, &BACKUP);
    let clients = Clients::of(tiered.bootstrap());
    tiered.create("t", "1:2,2:1", &[]);
    tiered.create("state", "2:1", &COMPACTED);
    tiered.produce("t", 0..35);
    let state = clients.write("state", 0..5, true);
    clients.commit("readers", "t", 28);
    await_backup(&tiered, "", |it| stated(it, "t").end == 30 && stated(it, "state").end == 6 && it["groups"][0].is_object());
    clients.delete_records("t", 12);
    let of_topic = |topic: &str| format!("--topic {topic} --bootstrap-server {}", clients.servers);
    assert_refused(&try_restore(&tiered, &of_topic("t")), "exists");
    assert_refused(&try_restore(&tiered, &of_topic("typo")), "no deleted topic typo");
    let configs = tiered.tool("kafka-configs --describe --topic t");
    for (topic, offsets) in [("t", 12..30), ("state", 0..6)] {
        tiered.tool(&format!("kafka-topics --delete --topic {topic}"));
        for id in [1, 2] {
            let known = || tiered.node(id).connect().call(&MetadataRequest { topics: None, ..Default::default() }, 12).topics;
            wait_until("the broker has heard of the deletion", || known().iter().all(|it| it.name.as_deref() != Some(topic)));
        }
        assert_eq!(stated(&await_backup(&tiered, &of_topic(topic), |_| true), topic), offsets);
        assert!(tiered.partition(topic).is_none(), "a dry run changes nothing");
        assert_eq!(stated(&restore(&tiered, &of_topic(topic)), topic), offsets);
        wait_until("both are in sync", || tiered.partition(topic).is_some_and(|it| it.isr_nodes.len() == 2));
    }
    assert_eq!(tiered.tool("kafka-configs --describe --topic t"), configs);
    let group = tiered.tool("kafka-consumer-groups --describe --group readers");
    assert!(group.lines().any(|line| line.split_whitespace().take(5).eq(["readers", "t", "0", "28", "30"])), "{group}");
    tiered.produce("t", 30..45);
    tiered.await_offset("t", LATEST_TIERED, 39);
    for id in [1, 2] {
        tiered.take(id).terminate();
        tiered.start_node(id);
        assert_eq!((tiered.offset("t", EARLIEST), &clients.read("state", None)), (12, &state));
        tiered.assert_has("t", 12..45);
    }

    // After the grace time the backup of a compacted topic goes too.
    let id = await_backup(&tiered, "", |it| stated(it, "state").end == 6)["partitions"][0]["topicId"].as_str().expect("an id").to_owned();
    let folder = tiered.store().join("ottla/backup/logs").join(id);
    assert!(!files(&folder).is_empty());
    tiered.tool("kafka-configs --alter --broker-defaults --add-config remote.log.deleted.topic.retention.ms=500");
    tiered.tool("kafka-topics --delete --topic state");
    wait_until("the backup is gone", || files(&folder).is_empty());
}

#[test]
fn workers_of_any_group_keep_their_passwords_out_and_hear_that_sources_would_skip() {
    let mut tiered = Tiered::start(1, &BACKUP);
    let records = [
        ("etl-offsets", r#"["db",{"table":"t"}]"#, "{}"),
        ("etl-status", "status-connector-db", "{}"),
        ("etl-configs", "connector-db", r#"{"properties":{"password":"open-sesame"}}"#),
        ("sensor-offsets", "a", "1"),
        ("sensor-configs", "a", "1"),
    ];
    let clients = Clients::of(tiered.bootstrap());
    let producer = clients.runtime.block_on(Producer::connect(&clients.config(ClientKind::Producer, &[]))).expect("connects");
    for (topic, key, value) in records {
        tiered.create(topic, "1", &COMPACTED);
        let record = ProducerRecord { topic, key: Some(key.as_bytes()), value: Some(value.as_bytes()), ..Default::default() };
        clients.runtime.block_on(async { producer.send(record).await.expect("sent").wait().await.expect("written") });
    }
    let report =
        await_backup(&tiered, "", |it| ["etl-offsets", "sensor-offsets", "sensor-configs"].iter().all(|topic| stated(it, topic) == (0..1)));
    assert_eq!(report["notInBucket"]["secrets"], json!(["the records of etl-configs"]));
    let warnings = report["warnings"].to_string();
    assert!(warnings.contains("offsets in etl-offsets will skip") && !warnings.contains("offsets in sensor"), "{warnings}");
    tiered.take(1).kill();
    assert!(!backup_mentions(&tiered, "open-sesame"));
}

#[test]
fn a_schema_does_not_wait_for_the_interval() {
    let tiered = Tiered::start(1, &[BACKUP[0], "remote.backup.interval.ms=3600000"]);
    tiered.create("_schemas", "1", &COMPACTED);
    // The cluster has claimed its bucket.
    await_backup(&tiered, "", |_| true);
    Clients::of(tiered.bootstrap()).write("_schemas", 0..1, true);
    await_backup(&tiered, "", |it| stated(it, "_schemas") == (0..2));
}

#[test]
fn health_shows_a_broker_without_backups() {
    let mut tiered = Tiered::formatted(2, &BACKUP);
    tiered.configure(2, &["remote.backup.enable=false"]);
    (0..=2).for_each(|id| tiered.start_node(id));
    let health = || String::from_utf8_lossy(&tiered.try_tool("ottla health --output json").stdout).into_owned();
    wait_until("the broker is named", || health().contains("1 broker without backups: 2"));
}

#[test]
fn a_backup_ages_while_a_transaction_holds_it_back() {
    let tiered = Tiered::start(1, &BACKUP);
    let health = || String::from_utf8_lossy(&tiered.try_tool("ottla health --output json").stdout).into_owned();
    let age_s = || health().split("the backup is ").nth(1).and_then(|rest| rest.split(' ').next()?.parse::<u64>().ok());
    tiered.create("state", "1", &COMPACTED);
    let clients = Clients::of(tiered.bootstrap());
    let producer = clients.producer("slow");
    wait_until("the backup is current", || age_s() == Some(0));
    producer.begin_transaction().expect("begun");
    clients.runtime.block_on(send(&producer, "state", 0)).expect("written");
    wait_until("the backup ages", || age_s() >= Some(2));
    clients.runtime.block_on(end(&producer, true)).expect("ended");
    wait_until("the backup is current again", || age_s() == Some(0));
}

#[test]
fn a_partition_that_has_lost_its_only_replica_does_not_overwrite_its_backup() {
    let mut tiered = Tiered::start(1, &BACKUP);
    tiered.create("state", "1", &COMPACTED);
    let written = Clients::of(tiered.bootstrap()).write("state", 0..5, true);
    let id = await_backup(&tiered, "", |it| stated(it, "state") == (0..6))["partitions"][0]["topicId"].as_str().expect("an id").to_owned();
    tiered.take(1).terminate();
    std::fs::remove_dir_all(tiered.data(1).join("state-0")).expect("removed");
    tiered.start_node(1);
    Clients::of(tiered.bootstrap()).write("state", 9..10, true);
    wait_until("health warns", || String::from_utf8_lossy(&tiered.try_tool("ottla health").stdout).contains("its log has begun again"));

    let data = tiered.data(9).display().to_string();
    restore(&tiered, &format!("--data {data} --read-only"));
    // The folder goes in one step, because the node writes to it as soon as the old index is gone.
    std::fs::rename(tiered.store().join(format!("ottla/backup/logs/{id}/0")), tiered.dir.path().join("given-up")).expect("moved");
    let copy = serve(&tiered, &["--data", &data]);
    assert_eq!(Clients::of(copy.address.to_string()).read("state", None), written);
    await_backup(&tiered, "", |it| stated(it, "state") == (0..2));
}

#[test]
fn a_share_group_goes_on_at_the_restored_end() {
    let mut tiered = Tiered::start(1, &BACKUP);
    tiered.create("t", "1", &[]);
    tiered.produce("t", 0..25);
    tiered.tool("kafka-configs --alter --group queue --add-config share.auto.offset.reset=earliest");
    let consume = |count: usize| format!("kafka-console-share-consumer --topic t --group queue --timeout-ms 60000 --max-messages {count}");
    tiered.tool(&consume(25));
    await_backup(&tiered, "", |it| {
        stated(it, "t").end == 20 && it["groups"] == json!([{"group": "queue", "moved": ["t-0"]}]) && it["warnings"] == json!([])
    });
    lose_disks(&mut tiered, &[1]);
    restore_and_start(&mut tiered, &[1]);
    tiered.produce("t", 100..101);
    assert_eq!(tiered.tool(&consume(1)).trim(), value(100));
}

#[test]
fn the_first_format_stays_readable_and_a_damaged_version_gives_way_to_the_one_before() {
    let mut tiered = Tiered::formatted(1, &BACKUP);
    std::fs::remove_dir_all(tiered.data(1)).expect("removed");
    copy_dir(&Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/backup-v1"), &tiered.store());
    assert_eq!(restore(&tiered, "--dry-run")["warnings"], json!([]));
    let newest = files(&tiered.store()).into_iter().rfind(|path| path.to_string_lossy().contains("/metadata/")).expect("a backup");
    std::fs::write(newest, "ottla-backup").expect("written");
    assert!(restore_and_start(&mut tiered, &[1])["warnings"].to_string().contains("an older version is used"));
    tiered.assert_has("state", 0..5);
    assert_eq!(Clients::of(tiered.bootstrap()).read("t", Some("readers")), BTreeMap::from([(3, 3), (4, 4)]));
}

#[test]
fn only_who_may_alter_the_cluster_restores_a_topic() {
    let tiered = Tiered::start(1, &[&BACKUP[..], &[WITH_ACLS[0], "allow.everyone.if.no.acl.found=true"]].concat());
    tiered.create("t", "1", &[]);
    tiered.produce("t", 0..15);
    let id = await_backup(&tiered, "", |it| stated(it, "t").end == 10)["partitions"][0]["topicId"].as_str().expect("an id").to_owned();
    tiered.tool("kafka-topics --delete --topic t");
    let of_topic = format!("--topic t --bootstrap-server {}", tiered.bootstrap());
    await_backup(&tiered, &of_topic, |_| true);
    let configs = BTreeMap::from([("ottla.restore".to_owned(), format!("{id} 1000000 1:-5"))]);
    let (topics, clients) = ([NewTopic { name: "t".to_owned(), configs, ..Default::default() }], Clients::of(tiered.bootstrap()));
    let create = || format!("{:?}", clients.runtime.block_on(clients.admin().create_topics(&topics, false)));
    assert!(create().contains("has stopped since it built its logs"));
    tiered.tool("kafka-acls --add --allow-principal User:* --cluster --operation Create --operation Describe --operation ClusterAction");
    assert!(create().contains("ClusterAuthorizationFailed"));
    assert_refused(&try_restore(&tiered, &of_topic), "Alter the cluster");
}

#[test]
fn a_node_that_only_tiers_makes_no_backup() {
    let tiered = Tiered::start(1, &[]);
    tiered.create("t", "1", &[]);
    tiered.produce("t", 0..15);
    tiered.await_offset("t", LATEST_TIERED, 9);
    assert!(!tiered.store().join("ottla/backup").exists());
    assert_refused(&try_restore(&tiered, "--dry-run"), "remote.backup.enable=true");
}
