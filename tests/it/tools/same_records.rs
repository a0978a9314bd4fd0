//! Runs each command that reads or writes records on a terminal, in a pipe and under its `.sh`
//! name, on seeded data. Every way must find or write the records of an independent model.

use std::collections::BTreeSet;
use std::fs;
use std::process::Stdio;
use std::sync::LazyLock;

use ottla_wire::common::random::Random;
use regex::Regex;
use serde_json::{Value, json};
use test_support::broker::Broker;
use test_support::call::copy_variables;
use test_support::programs::program;
use test_support::records::write_transaction;
use tokio::process::Command;

use super::terminal::on_terminal;

const SEED: u64 = 1;
const SCHEMA: &str = r#"{"type": "record", "name": "Order", "fields": [
    {"name": "id", "type": "string"}, {"name": "amount", "type": "int"}]}"#;
const START_MS: u64 = 1_767_225_600_000;

#[derive(Clone, Copy, Debug)]
enum Way {
    Pipe,
    Terminal,
}

/// A record, which any output shows by its id.
struct Order {
    id: String,
    key: String,
    amount: u64,
    timestamp: u64,
}

impl Order {
    fn value(&self) -> String {
        json!({"id": self.id, "amount": self.amount}).to_string()
    }
}

type Condition<'a> = &'a dyn Fn(&Order) -> bool;

fn orders() -> Vec<Order> {
    let mut random = Random::new(SEED);
    let order = |number| Order {
        id: format!("id{number:03}"),
        key: format!("k{}", random.below(8)),
        amount: random.below(100),
        timestamp: START_MS + random.below(1000),
    };
    (0..40).map(order).collect()
}

fn ids_in(text: &str) -> Vec<String> {
    static ID: LazyLock<Regex> = LazyLock::new(|| Regex::new(r"id\d{3}").unwrap());
    let mut ids: Vec<_> = ID
        .find_iter(text)
        .map(|id| id.as_str().to_owned())
        .collect();
    ids.sort();
    ids
}

/// A broker, its registry, and a directory with the tools under all their names.
struct Fixture {
    broker: Broker,
    registry: String,
    dir: tempfile::TempDir,
}

impl Fixture {
    async fn start() -> Fixture {
        let broker = Broker::start_with(&[
            "--ephemeral",
            "--with=schema-registry=0",
            "--override=log.retention.ms=-1",
            "--override=group.initial.rebalance.delay.ms=0",
        ]);
        let registry = broker.process.word_after("schema-registry ready on ");
        let registry = registry.expect("the registry is ready");
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("order.avsc"), SCHEMA).unwrap();

        let mut links = program("ottla");
        assert!(
            links
                .arg("links")
                .arg(dir.path())
                .output()
                .unwrap()
                .status
                .success()
        );
        Fixture {
            broker,
            registry,
            dir,
        }
    }

    /// Runs a line of shell, and returns its standard output or what the terminal got.
    async fn run(&self, way: Way, line: &str) -> String {
        let path = format!(
            "{}:{}:/usr/bin:/bin",
            self.dir.path().display(),
            test_support::programs::directory().display()
        );
        let mut command = Command::new("/bin/sh");
        copy_variables(&program("ottla"), &mut command);
        command
            .args(["-c", &format!("{line} && echo succeeded")])
            .current_dir(self.dir.path())
            .env("PATH", path)
            .env("XDG_STATE_HOME", self.dir.path())
            .env("KAFKA_BOOTSTRAP_SERVERS", self.broker.address.to_string())
            .env("KAFKA_SCHEMA_REGISTRY_URL", &self.registry);

        let (shown, errors) = match way {
            Way::Terminal => (on_terminal(command, 200, "").await, Vec::new()),
            Way::Pipe => {
                let output = command.stdin(Stdio::null()).output().await.unwrap();
                let shown = String::from_utf8_lossy(&output.stdout).into_owned();
                (shown, output.stderr)
            }
        };
        let errors = String::from_utf8_lossy(&errors);
        let shown = shown.strip_suffix("succeeded\n").ok_or(&shown);
        shown
            .unwrap_or_else(|shown| panic!("{way:?}: {line}: {shown}{errors}"))
            .to_owned()
    }

    fn save(&self, name: &str, lines: impl Iterator<Item = String>) {
        let text: String = lines.map(|line| line + "\n").collect();
        fs::write(self.dir.path().join(name), text).unwrap();
    }

    /// Returns the partition, key and value of each stored record.
    async fn stored(&self, topic: &str) -> BTreeSet<String> {
        let line = format!("ottla consume {topic} --output json");
        let export = self.run(Way::Pipe, &line).await;
        let essence = |line| {
            let record: Value = serde_json::from_str(line).unwrap();
            format!(
                "{} {} {}",
                record["partition"], record["key"], record["value"]
            )
        };
        export.lines().map(essence).collect()
    }
}

#[tokio::test]
async fn every_way_to_read_finds_the_same_records() {
    let (fixture, orders) = (Fixture::start().await, orders());
    let line = |it: &Order| format!("{} {} {}", it.timestamp, it.key, it.value());
    fixture.save("lines", orders.iter().map(line));
    let setup = "ottla topics create plain avro -p 3 && \
                 ottla produce plain -f '%T %k %s' < lines && \
                 ottla produce avro -f '%T %k %s' --value-schema order.avsc < lines";
    fixture.run(Way::Pipe, setup).await;
    let servers = fixture.broker.address.to_string();
    let aborted = r#"{"id": "id999", "amount": 99}"#;
    write_transaction(&servers, "shop", "plain", aborted, Some(false)).await;

    let is_latest = |it: &Order| !orders.iter().any(|new| new.key == it.key && new.id > it.id);
    let range = format!("--from {} --to {}", START_MS + 200, START_MS + 700);
    let searches: [(&str, Condition<'_>); 6] = [
        ("", &|_| true),
        ("--where '.amount > 50'", &|it| it.amount > 50),
        ("--key k3", &|it| it.key == "k3"),
        ("--filter-value 'id.1'", &|it| it.id.starts_with("id01")),
        ("--latest", &is_latest),
        (&range, &|it| {
            (200..700).contains(&(it.timestamp - START_MS))
        }),
    ];

    let mut lines = Vec::new();
    for topic in ["plain", "avro"] {
        for (flags, matches) in searches {
            lines.push((format!("ottla consume {topic} {flags}"), matches));

            let start = if flags == range {
                ""
            } else {
                "--from-beginning"
            };
            for name in ["kafka-console-consumer", "kafka-console-consumer.sh"] {
                let kafkas = "--isolation-level read_committed --exit-at-end";
                let line = format!("{name} --topic {topic} {kafkas} {start} {flags}");
                lines.push((line, matches));
            }
        }

        let query = format!("ottla sql 'SELECT id FROM {topic} WHERE amount > 50'");
        lines.push((query, searches[1].1));
        lines.push((format!("ottla consume {topic} -g g$$"), searches[0].1));
        lines.push((
            format!("ottla consume {topic} --output table"),
            searches[0].1,
        ));
    }

    for (line, matches) in lines {
        let expected = orders.iter().filter(|it| matches(it));
        let expected: Vec<_> = expected.map(|it| it.id.clone()).collect();
        assert!(!expected.is_empty(), "{line} tests nothing");
        for way in [Way::Pipe, Way::Terminal] {
            let shown = fixture.run(way, &line).await;
            assert_eq!(ids_in(&shown), expected, "{way:?}: {line}: {shown}");
        }
    }

    for name in [
        "kafka-console-share-consumer",
        "kafka-console-share-consumer.sh",
    ] {
        for way in [Way::Pipe, Way::Terminal] {
            let line = format!(
                "ottla configs set group s$$ share.auto.offset.reset=earliest && \
                 {name} --topic avro --group s$$ --max-messages 40"
            );
            let shown = fixture.run(way, &line).await;
            assert!(
                ids_in(&shown).iter().eq(orders.iter().map(|it| &it.id)),
                "{shown}"
            );
        }
    }

    // An export is the same text on a terminal, apart from the look of JSON.
    let export = "ottla consume avro -q -p 0 --output json";
    let records = async |way| {
        let shown = fixture.run(way, &format!("NO_COLOR=1 {export}")).await;
        let values = serde_json::Deserializer::from_str(&shown).into_iter::<Value>();
        values.collect::<Result<Vec<_>, _>>().expect(&shown)
    };
    let piped = records(Way::Pipe).await;
    let is_binary = |record: &Value| record["value"]["base64"].is_string();
    assert!(piped.iter().any(is_binary), "{piped:?}");
    assert_eq!(records(Way::Terminal).await, piped);
}

#[tokio::test]
async fn every_way_to_write_stores_the_same_records() {
    let (fixture, orders) = (Fixture::start().await, orders());
    let line = |it: &Order| format!("{} {}", it.key, it.value());
    fixture.save("lines", orders.iter().map(line));
    let record = |it: &Order| json!({"key": it.key, "value": it.value()}).to_string();
    fixture.save("records", orders.iter().map(record));

    // The records that the model expects, written with every flag that matters.
    let setup = "ottla topics create plain avro -p 3 && \
                 ottla produce plain -f '%k %s' --partitioner murmur2 \
                     --value-serializer string < lines && \
                 ottla produce avro -f '%k %s' --partitioner murmur2 --value-schema order.avsc \
                     --schema-registry $KAFKA_SCHEMA_REGISTRY_URL < lines";
    fixture.run(Way::Pipe, setup).await;
    let (plain, avro) = (fixture.stored("plain").await, fixture.stored("avro").await);
    assert!(plain.len() == 40 && avro.len() == 40 && plain.is_disjoint(&avro));

    let keyed = "--reader-property parse.key=true --reader-property 'key.separator= '";
    let mut lines = vec![
        ("ottla produce $T -f '%k %s' < lines".to_owned(), &avro),
        ("cat lines | ottla produce $T -f '%k %s'".to_owned(), &avro),
        ("ottla produce $T --input json < records".to_owned(), &plain),
        ("ottla copy avro $T --yes".to_owned(), &avro),
    ];
    for name in ["kafka-console-producer", "kafka-console-producer.sh"] {
        let line = format!("{name} --topic $T {keyed}");
        lines.push((format!("{line} < lines"), &plain));
        lines.push((format!("{line} --value-schema order.avsc < lines"), &avro));
    }

    // Every topic has a subject, which only `ottla produce` applies by itself.
    for (number, (line, expected)) in lines.iter().enumerate() {
        for way in [Way::Pipe, Way::Terminal] {
            let topic = format!("t{number}-{way:?}");
            let line = format!(
                "T={topic}; ottla topics create $T -p 3 && \
                 ottla schemas register order.avsc --subject $T-value && {line}"
            );
            fixture.run(way, &line).await;
            assert_eq!(&&fixture.stored(&topic).await, expected, "{way:?}: {line}");
        }
    }
}
