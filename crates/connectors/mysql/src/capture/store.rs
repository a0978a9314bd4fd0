//! Where the schema history is kept: in a topic or in a file.

use std::fmt::{self, Display};
use std::io::{self, Read, Seek, Write};
use std::path::PathBuf;
use std::time::Duration;

use ottla_client_core::admin::{ConfigResource, NewTopic};
use ottla_client_core::cluster::AutoCreate;
use ottla_client_core::{
    Admin, ClientConfig, ClientError, ClientKind, Cluster, CompactedTopic, ErrorCode, Producer,
    ProducerRecord, ReadError, ReadPosition, discard_on_drop, properties,
};
use ottla_connect_api::{Config, ConfigProblem, ConnectError, Result};

use super::config::{FILE_HISTORY, Settings};

const TIMEOUT: &str = "default.api.timeout.ms";

pub(super) enum Store {
    Topic {
        name: String,
        producer: Producer,
        reader: Box<CompactedTopic>,
        /// Whether schema change events are written to the same topic.
        has_events: bool,
    },
    File(PathBuf),
}

/// Returns the history's producer or consumer config. `timeout` is the timeout's key.
fn client_config(settings: &Settings, kind: ClientKind, timeout: &str) -> Result<ClientConfig> {
    let config = &settings.config;
    let client = if kind == ClientKind::Consumer {
        "consumer"
    } else {
        "producer"
    };
    let mut properties = match config.optional("schema.history.internal.kafka.bootstrap.servers") {
        Some(servers) => [("bootstrap.servers".to_owned(), servers.to_owned())].into(),
        None => settings.context.admin.clone(),
    };
    properties.extend(config.with_prefix(&format!("schema.history.internal.{client}.")));

    if let Some(millis) = config.optional_integer(&format!(
        "schema.history.internal.kafka.{timeout}.timeout.ms"
    )) {
        properties.extend(
            [TIMEOUT, "request.timeout.ms"].map(|key| (key.to_owned(), millis.to_string())),
        );
    }

    if kind == ClientKind::Producer {
        properties.insert("acks".to_owned(), "all".to_owned());
    }

    ClientConfig::builder(kind)
        .file(properties)
        .build()
        .map_err(|error| ConnectError::config(error).context(format!("the history's {client}")))
}

/// Reports schema history client properties that would be ignored.
pub(super) fn client_problems(config: &Config) -> Vec<ConfigProblem> {
    let mut problems = Vec::new();
    for (kind, prefix) in [
        (ClientKind::Producer, "schema.history.internal.producer."),
        (ClientKind::Consumer, "schema.history.internal.consumer."),
    ] {
        let known = properties(kind);
        for key in config.with_prefix(prefix).into_keys() {
            if !known.iter().any(|(name, _)| *name == key)
                && !key.starts_with("sasl.")
                && !key.starts_with("ssl.")
            {
                problems.push(ConfigProblem::new(
                    format!("{prefix}{key}"),
                    format!("The history's client does not have {key}. Remove it."),
                ));
            }
        }
    }
    problems
}

fn unavailable_error(error: ClientError) -> ConnectError {
    if matches!(error, ClientError::Api(_)) {
        ConnectError::failed(error)
    } else {
        ConnectError::retriable(error)
    }
}

impl Store {
    pub(super) async fn open(settings: &Settings) -> Result<Store> {
        let config = &settings.config;
        if config.string("schema.history.internal") == FILE_HISTORY {
            return Ok(Store::File(
                config
                    .string("schema.history.internal.file.filename")
                    .into(),
            ));
        }
        let default = format!("schema-history.{}", config.string("topic.prefix"));
        let name = config
            .optional("schema.history.internal.kafka.topic")
            .unwrap_or(&default);
        Store::open_topic(settings, name)
            .await
            .map_err(|error| error.context(format!("cannot open the schema history {name}")))
    }

    async fn open_topic(settings: &Settings, name: &str) -> Result<Store> {
        let admin = Cluster::connect(
            &client_config(settings, ClientKind::Admin, "create")?,
            "schema-history",
        )
        .await
        .map_err(unavailable_error)?;
        let mut topic = NewTopic {
            name: name.to_owned(),
            num_partitions: Some(1),
            ..NewTopic::default()
        };
        let kept = [
            ("cleanup.policy", "delete"),
            ("retention.ms", "-1"),
            ("retention.bytes", "-1"),
        ];
        topic
            .configs
            .extend(kept.map(|(key, value)| (key.to_owned(), value.to_owned())));

        if admin
            .topic(name, AutoCreate::Never)
            .await
            .is_err_and(|error| error.is(ErrorCode::UnknownTopicOrPartition))
        {
            match Admin::new(admin)
                .create_topics(&[topic.clone()], false)
                .await
                .remove(name)
            {
                Some(Err(error)) if !error.is(ErrorCode::TopicAlreadyExists) => {
                    return Err(unavailable_error(error));
                }
                _ => {}
            }
        } else {
            let described = Admin::new(admin)
                .describe_configs(&[ConfigResource::topic(name)], None, false, false)
                .await;
            let mut entries = described.into_values().flatten().flatten();
            let is_at_least_five_years = |value: &str| {
                value
                    .parse::<u64>()
                    .is_ok_and(|number| number >= 5 * 365 * 86_400_000)
            };
            let differs = |key: &str, value: &str| {
                topic
                    .configs
                    .get(key)
                    .is_some_and(|wanted| wanted != value && !is_at_least_five_years(value))
            };

            if let Some(entry) = entries.find(|entry| {
                entry
                    .value
                    .as_deref()
                    .is_some_and(|value| differs(&entry.name, value))
            }) {
                let wanted = &topic.configs[&entry.name];
                settings.context.warn(&format!(
                    "the topic {name} may lose the schema history: set its {} to {wanted}",
                    entry.name
                ));
            }
        }

        let cluster = Cluster::connect(
            &client_config(settings, ClientKind::Consumer, "query")?,
            "schema-history",
        )
        .await
        .map_err(unavailable_error)?;
        let reader = Box::new(
            CompactedTopic::open(&cluster, topic)
                .await
                .map_err(unavailable_error)?,
        );
        let producer = Producer::connect(&client_config(settings, ClientKind::Producer, "query")?)
            .await
            .map(discard_on_drop)
            .map_err(unavailable_error)?;
        Ok(Store::Topic {
            name: name.to_owned(),
            producer,
            reader,
            has_events: name == settings.config.string("topic.prefix"),
        })
    }

    /// Calls `take` for each entry, oldest first.
    pub(super) async fn read(&self, take: &mut (dyn FnMut(&[u8]) + Send)) -> Result<()> {
        let doing = || format!("cannot read the schema history {self}");
        match self {
            Store::File(path) => {
                let path = path.clone();
                let bytes = run_blocking(move || {
                    std::fs::read(path).or_else(|error| {
                        if error.kind() == io::ErrorKind::NotFound {
                            Ok(Vec::new())
                        } else {
                            Err(error)
                        }
                    })
                });

                let bytes = bytes.await.map_err(|error| error.context(doing()))?;

                // An unterminated line was torn by a crash, before any offset depended on it.
                bytes
                    .split_inclusive(|byte| *byte == b'\n')
                    .filter(|line| line.ends_with(b"\n") && !line.trim_ascii().is_empty())
                    .for_each(take);
            }
            Store::Topic {
                reader, has_events, ..
            } => {
                let mut position = ReadPosition::default();
                let mut failures = 0;
                while !position.is_at_end() {
                    let mut apply = |_: &_, records: &[ottla_wire::protocol::batch::Record]| {
                        // Schema change events have keys, and history entries do not.
                        let entries = records
                            .iter()
                            .filter(|record| !*has_events || record.key.is_none());
                        entries
                            .filter_map(|record| record.value.as_deref())
                            .for_each(&mut *take);
                    };

                    match reader.read(&mut position, Duration::ZERO, &mut apply).await {
                        Ok(()) => {}
                        // The partition's leader may have changed.
                        Err(ReadError::Unavailable(_)) if failures < 5 => {
                            failures += 1;
                            tokio::time::sleep(Duration::from_millis(200)).await;
                        }
                        Err(error) => return Err(ConnectError::retriable(error).context(doing())),
                    }
                }
            }
        }

        Ok(())
    }

    /// Returns once the entries are durable.
    pub(super) async fn append(&self, entries: Vec<String>) -> Result<()> {
        let appended = match self {
            Store::File(path) => {
                let path = path.clone();
                run_blocking(move || append_lines(&path, &entries)).await
            }
            Store::Topic { name, producer, .. } => produce(producer, name, &entries)
                .await
                .map_err(unavailable_error),
        };
        appended.map_err(|error| error.context(format!("cannot write the schema history {self}")))
    }
}

async fn produce(producer: &Producer, topic: &str, entries: &[String]) -> Result<(), ClientError> {
    let mut deliveries = Vec::new();
    for entry in entries {
        deliveries.push(
            producer
                .send(ProducerRecord {
                    topic,
                    partition: Some(0),
                    value: Some(entry.as_bytes()),
                    ..Default::default()
                })
                .await?,
        );
    }
    for delivery in deliveries {
        delivery.wait().await?;
    }
    Ok(())
}

/// Appends entries and syncs the file, first removing an entry that a crash left incomplete.
fn append_lines(path: &std::path::Path, entries: &[String]) -> io::Result<()> {
    path.parent().map_or(Ok(()), std::fs::create_dir_all)?;
    let mut file = std::fs::OpenOptions::new()
        .read(true)
        .append(true)
        .create(true)
        .open(path)?;
    let mut last = *b"\n";
    if file.seek(io::SeekFrom::End(-1)).is_ok() {
        file.read_exact(&mut last)?;
    }

    if last != *b"\n" {
        // Only a torn entry may be truncated. Anything else is another program's file.
        let bytes = std::fs::read(path)?;
        let complete_len = bytes
            .iter()
            .rposition(|byte| *byte == b'\n')
            .map_or(0, |place| place + 1);

        if !bytes[complete_len..]
            .iter()
            .zip(br#"{"source":{"server":"#)
            .all(|(byte, expected)| byte == expected)
        {
            return Err(io::Error::other("the file is not a schema history"));
        }

        // Windows cannot truncate a file that is open for appending.
        let writable = std::fs::File::options().write(true).open(path)?;
        writable.set_len(complete_len as u64)?;
    }

    file.write_all(
        entries
            .iter()
            .flat_map(|entry| [entry, "\n"])
            .collect::<String>()
            .as_bytes(),
    )?;

    file.sync_all()
}

async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T> {
    tokio::task::spawn_blocking(work)
        .await
        .map_err(ConnectError::failed)?
        .map_err(ConnectError::failed)
}

impl Display for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Store::Topic { name, .. } => name.fmt(f),
            Store::File(path) => path.display().fmt(f),
        }
    }
}
