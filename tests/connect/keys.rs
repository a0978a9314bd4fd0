//! Tests of Java configs and variables: deprecated names, ignored keys and their migration hints.

use serde_json::{Map, Value, json};
use test_support::process::Process;
use test_support::programs::ottla;
use test_support::wait::eventually;

use crate::fixture::{Broker, STRING_CONVERTER, Worker, lines_of};

type Config = Map<String, Value>;

fn config(pairs: &str) -> Config {
    pairs
        .split_whitespace()
        .filter_map(|pair| pair.split_once('='))
        .map(|(key, value)| (key.to_owned(), value.into()))
        .collect()
}

struct Validation(Value);

impl Validation {
    /// Validates a config. An invalid `tasks.max` prevents the connector from opening connections.
    fn run(worker: &Worker, config: &Config) -> Validation {
        let mut config = config.clone();
        config.insert("tasks.max".to_owned(), "0".into());
        let path = format!(
            "/connector-plugins/{}/config/validate",
            config["connector.class"].as_str().expect("a class")
        );
        Validation(worker.ask("PUT", &path, Some(&config.into())))
    }

    fn info(&self, key: &str) -> &Value {
        items(&self.0["configs"])
            .iter()
            .find(|info| info["value"]["name"] == key)
            .unwrap_or(&Value::Null)
    }

    fn errors(&self, key: &str) -> Vec<&str> {
        items(&self.info(key)["value"]["errors"])
            .iter()
            .filter_map(Value::as_str)
            .collect()
    }

    /// Returns (key, warning) pairs.
    fn warnings(&self) -> Vec<(&str, &str)> {
        let values = items(&self.0["configs"]).iter().map(|info| &info["value"]);
        values
            .flat_map(|value| {
                items(&value["warnings"])
                    .iter()
                    .filter_map(|message| value["name"].as_str().zip(message.as_str()))
            })
            .collect()
    }

    fn remark(&self, key: &str) -> Option<&str> {
        let warning = self.warnings().into_iter().find(|(name, _)| *name == key);
        warning
            .map(|(_, message)| message)
            .or(self.errors(key).first().copied())
    }
}

fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

/// Applies the fix that a message suggests for a key, and returns the added settings.
fn apply_hint(config: &mut Config, prefix: &str, key: &str, message: &str) -> Config {
    let value = config
        .remove(key)
        .expect("the message is about a key of the config");
    let after = |words: &str| {
        message
            .split_once(words)
            .map(|(_, rest)| rest.trim_end_matches('.').replace(", and set", ""))
    };
    let mut added = Config::new();

    if let Some(rest) = after("Rename it to ") {
        added = self::config(&rest);
        added.insert(rest.split(' ').next().expect("a name").to_owned(), value);
    } else if let Some(rest) = after("Replace it with ") {
        let whole = |name: String| {
            if name.starts_with(prefix) {
                name
            } else {
                format!("{prefix}{name}")
            }
        };
        added = self::config(&rest)
            .into_iter()
            .map(|(name, value)| (whole(name), value))
            .collect();
    }

    config.extend(added.clone());
    added
}

/// Returns a connector config that uses `plugin`, and the prefix of the plugin's config keys.
fn config_with_plugin(plugin: &Value) -> Option<(Config, &'static str)> {
    let class = plugin["class"].as_str()?;
    let sink = "connector.class=FileStreamSink";
    match plugin["type"].as_str()? {
        "source" | "sink" => Some((config(&format!("connector.class={class}")), "")),
        "transformation" => Some((
            config(&format!("{sink} transforms=t transforms.t.type={class}")),
            "transforms.t.",
        )),
        "converter" => Some((
            config(&format!("{sink} value.converter={class}")),
            "value.converter.",
        )),
        _ => None,
    }
}

#[test]
#[ignore = "slow"]
fn each_java_connector_key_gets_a_working_hint() {
    let broker = Broker::start();
    let worker = Worker::standalone(&broker, &[]);
    let mut followed = 0;
    for plugin in items(&worker.get("/connector-plugins?connectorsOnly=false")) {
        let Some((base, prefix)) = config_with_plugin(plugin) else {
            continue;
        };

        let class = plugin["class"].as_str().expect("a class");
        for (name, value) in ottla_connect::samples_of_original_keys(class) {
            let key = format!("{prefix}{name}");
            let mut config = base.clone();
            config.insert(key.clone(), value.into());

            let before = Validation::run(&worker, &config);
            let Some(message) = before.remark(&key) else {
                assert!(
                    before.info(&key)["definition"].is_object(),
                    "{class} says nothing about {key}"
                );
                continue;
            };

            let added = apply_hint(&mut config, prefix, &key, message);
            if added.is_empty() {
                continue;
            }

            let after = Validation::run(&worker, &config);
            assert!(
                after.warnings().is_empty(),
                "{class}: {message} {:?}",
                after.warnings()
            );

            for (new, given) in &added {
                assert!(
                    after.info(new)["definition"].is_object(),
                    "{class} lacks {new}: {message}"
                );
                assert!(
                    given == "7" || after.errors(new).is_empty(),
                    "{class}: {message} {:?}",
                    after.errors(new)
                );
            }
            followed += 1;
        }
    }

    assert!(followed > 20, "{followed}");
}

#[cfg(feature = "mysql")]
#[test]
fn a_config_of_debezium_1_keeps_its_defaults_when_the_advice_is_followed() {
    let broker = Broker::start();
    let worker = Worker::standalone(&broker, &[]);

    let mut config = config(
        "name=n connector.class=MySql database.hostname=127.0.0.1 database.user=u \
         database.server.name=shop table.whitelist=a.b \
         database.history=io.debezium.relational.history.KafkaDatabaseHistory \
         database.history.producer.acks=all database.history.producer.key.serializer=S \
         database.useSSL=false value.converter=io.confluent.connect.avro.AvroConverter \
         value.converter.schema.registry.url=http://127.0.0.1:1 transforms=t \
         transforms.t.type=io.debezium.transforms.UnwrapFromEnvelope",
    );

    let before = Validation::run(&worker, &config);
    assert_eq!(
        (before.0["error_count"].as_u64(), before.warnings().len()),
        (Some(1), 6),
        "{:?}",
        before.warnings()
    );

    before
        .warnings()
        .into_iter()
        .for_each(|(key, message)| drop(apply_hint(&mut config, "", key, message)));
    let after = Validation::run(&worker, &config);
    assert_eq!(
        (after.0["error_count"].as_u64(), after.warnings()),
        (Some(1), vec![])
    );

    let kept = [
        "topic.prefix",
        "schema.name.adjustment.mode",
        "field.name.adjustment.mode",
        "transforms.t.delete.tombstone.handling.mode",
    ];
    assert_eq!(
        kept.map(|key| config[key].as_str()),
        ["shop", "avro", "avro", "drop"].map(Some)
    );

    config.insert(
        "column.mask.hash.SHA-256.with.salt.x".to_owned(),
        "a.b.card".into(),
    );
    assert_eq!(Validation::run(&worker, &config).0["error_count"], 2);
}

#[test]
fn a_filter_under_its_old_name_applies_and_the_status_names_the_new_one() {
    let broker = Broker::start();
    let worker = Worker::standalone(&broker, &[]);
    broker.produce("in", &[r#"{"id":1,"card":"4111"}"#]);
    let config = config(
        "connector.class=FileStreamSink topics=in file=out schemas.enable=false \
         value.converter=Json value.converter.schemas.enable=false transforms=t \
         transforms.t.type=ReplaceField$Value transforms.t.blacklist=card",
    );
    worker.put("sink", &config.into());
    assert_eq!(
        eventually("the sink writes", || lines_of(&worker.path("out")).pop()),
        "{id=1}"
    );

    let warning = worker.wait_for_state("sink", "RUNNING", 1)["connector"]["last_error"]["message"]
        .to_string();
    assert!(
        warning.contains("Rename it to transforms.t.exclude.")
            && warning.contains("schemas.enable has no effect"),
        "{warning}"
    );
    assert_eq!(
        worker.get("/connectors/sink/config")["transforms.t.blacklist"],
        json!("card")
    );
}

#[test]
fn the_variables_of_debeziums_image_start_a_worker() {
    let broker = Broker::start();
    let mut command = ottla(&["connect", "--from-environment"]);
    command.envs([
        ("BOOTSTRAP_SERVERS", broker.address.as_str()),
        ("CONFIG_STORAGE_TOPIC", "my-configs"),
        ("OFFSET_STORAGE_TOPIC", "my-offsets"),
        ("KEY_CONVERTER", STRING_CONVERTER),
        ("CONNECT_LISTENERS", "http://127.0.0.1:0"),
        ("CONNECT_OFFSET_STORAGE_PARTITIONS", "1"),
        (
            "CONNECT_REST_EXTENSION_CLASSES",
            "io.debezium.kcrestextension.DebeziumConnectRestExtension",
        ),
        ("KAFKA_LOG", "error"),
    ]);

    Process::start(&mut command, "connect ready on ");
    let topics = broker.tool(&["topics", "--list"]);
    assert!(
        ["my-configs", "my-offsets", "connect-status"]
            .iter()
            .all(|topic| topics.contains(topic)),
        "{topics}"
    );
}
