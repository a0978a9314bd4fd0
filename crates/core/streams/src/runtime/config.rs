//! The application config, with Java's property names. Unsupported ones are rejected.
//!
//! Source: `StreamsConfig`.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::str::FromStr;
use std::sync::{Arc, Weak};
use std::time::Duration;

use ottla_client_core::admin::IsolationLevel;
use ottla_client_core::{
    ClientConfig, ClientKind, IGNORED_KEYS_WARNING, UNKNOWN_KEYS_WARNING, is_property_of,
    log_config_warnings, properties,
};
use ottla_wire::common::address::{BracketMode, split_host_port};
use ottla_wire::common::escape::line;
use ottla_wire::common::{duration, suggest};
use parking_lot::Mutex;

use super::directory::default_root;
use super::status::Endpoint;
use crate::error::StreamsError;
use crate::settings::Settings;

pub(super) type Properties = BTreeMap<String, String>;

const DAY: Duration = Duration::from_secs(24 * 60 * 60);
const MAX_THREADS: usize = 1024;

/// The known property names, for suggestions.
const KNOWN_KEYS: &[&str] = &[
    "application.id",
    "application.server",
    "commit.interval.ms",
    "deserialization.exception.handler",
    "errors.dead.letter.queue.topic.name",
    "max.task.idle.ms",
    "num.standby.replicas",
    "num.stream.threads",
    "processing.exception.handler",
    "processing.guarantee",
    "production.exception.handler",
    "repartition.purge.interval.ms",
    "replication.factor",
    "state.cleanup.delay.ms",
    "state.dir",
    "statestore.cache.max.bytes",
    "statestore.memory.max.bytes",
    "task.timeout.ms",
    "windowstore.changelog.additional.retention.ms",
];

/// Properties for which only one value is supported.
const FIXED_PROPERTIES: &[(&str, &str)] = &[
    ("allow.auto.create.topics", "false"),
    ("enable.auto.commit", "false"),
    ("ensure.explicit.internal.resource.naming", "true"),
    ("group.protocol", "streams"),
    ("topology.optimization", "none"),
];

/// The unsupported Java properties: a reason, and the name prefixes that it applies to.
const UNSUPPORTED: &[(&str, &[&str])] = &[
    (
        "serdes are chosen by the topic's Rust types",
        &[
            "default.key.serde",
            "default.value.serde",
            "default.list.",
            "window.size.ms",
            "windowed.",
        ],
    ),
    (
        "give a topic its timestamps with Topic::timestamps",
        &["default.timestamp.extractor"],
    ),
    (
        "state is in redb, and statestore.memory.max.bytes limits its memory",
        &["rocksdb.", "default.dsl.store", "dsl.store."],
    ),
    (
        "it derives from the application's id",
        &["group.id", "transactional.id"],
    ),
    (
        "a process that keeps its state.dir is the same member, so it needs no instance id",
        &["group.instance.id"],
    ),
    (
        "the group decides it: set group.streams.session.timeout.ms",
        &["session.timeout.ms"],
    ),
    (
        "the group decides it: set group.streams.heartbeat.interval.ms",
        &["heartbeat.interval.ms"],
    ),
    (
        "the broker assigns the tasks",
        &[
            "acceptable.recovery.lag",
            "max.warmup.",
            "probing.",
            "rack.aware.",
            "task.assignor.",
            "partition.assignment.",
            "group.remote.",
        ],
    ),
    ("keys are always partitioned by murmur2", &["partitioner"]),
    (
        "there is no poll, and max.partition.fetch.bytes limits what is read ahead",
        &["poll.ms", "max.poll.records", "buffered.records."],
    ),
    (
        "commit.interval.ms says when offsets are committed",
        &["auto.commit.", "enable.auto.offset.store"],
    ),
    (
        "it names a Java class",
        &["default.client.supplier", "processor.wrapper.class"],
    ),
    (
        "it would have no effect in this library",
        &[
            "allow.os.",
            "built.in.",
            "exclude.internal.",
            "log.summary.",
            "share.",
            "state.cleanup.dir.",
            "upgrade.from",
        ],
    ),
];

const CLIENT_PREFIXES: [&str; 6] = [
    "main.consumer.",
    "restore.consumer.",
    "global.consumer.",
    "consumer.",
    "producer.",
    "admin.",
];

/// Where to start reading when the committed offset is missing or out of range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[doc(alias = "AutoOffsetReset")]
pub enum OffsetReset {
    /// Start at the oldest record.
    Earliest,
    /// Start at the end.
    Latest,
    /// Do not reset: the application stops.
    None,
    /// Start at the first record that is no older than this duration.
    ByDuration(Duration),
}

pub(super) struct Config {
    pub(super) exactly_once: bool,
    pub(super) commit_interval: Duration,
    pub(super) threads: usize,
    pub(super) server: Option<Endpoint>,
    pub(super) state_dir: PathBuf,
    pub(super) state_cleanup_delay: Duration,
    pub(super) memory_bytes: usize,
    pub(super) purge_interval: Duration,
    pub(super) task_timeout: Duration,
    pub(super) max_poll_interval: Duration,
    pub(super) offset_reset: OffsetReset,
    pub(super) replication_factor: i16,
    pub(super) additional_retention_ms: i64,
    /// How long a compacted changelog retains tombstones.
    pub(super) delete_retention: Duration,
    pub(super) topic_configs: Properties,
    pub(super) group_configs: Properties,
    pub(super) client_tags: Properties,
    pub(super) input: Arc<ClientConfig>,
    pub(super) restore: Arc<ClientConfig>,
    pub(super) global: Arc<ClientConfig>,
    pub(super) producer: Arc<ClientConfig>,
}

/// Builds and shares client configs, so that keys and tokens are loaded only once.
#[derive(Default)]
pub(super) struct ClientConfigs(Mutex<Vec<(Properties, Weak<ClientConfig>)>>);

impl ClientConfigs {
    /// Builds a client config. In increasing precedence: `defaults`, unprefixed properties,
    /// properties with each of `prefixes`, and `fixed`.
    pub(super) fn build(
        &self,
        kind: ClientKind,
        given: &Properties,
        prefixes: &[&str],
        defaults: &[(&str, &str)],
        fixed: &[(&str, &str)],
    ) -> Result<Arc<ClientConfig>, StreamsError> {
        let owned = |(key, value): (&str, &str)| (key.to_owned(), value.to_owned());

        // A busy or loading coordinator recovers much faster than the default 100 ms backoff.
        let mut all: Properties = [("retry.backoff.ms", "20")]
            .iter()
            .chain(defaults)
            .copied()
            .map(owned)
            .collect();

        for prefix in [""].iter().chain(prefixes) {
            let own = given
                .iter()
                .filter_map(|(key, value)| Some((key.strip_prefix(prefix)?, value.as_str())));
            all.extend(
                own.filter(|(key, _)| {
                    is_property_of(kind, key)
                        && FIXED_PROPERTIES.iter().all(|(name, _)| name != key)
                })
                .map(owned),
            );
        }

        all.extend(fixed.iter().copied().map(owned));
        // Share a live config that has the same properties.
        let mut known = self.0.lock();
        known.retain(|(_, config)| config.strong_count() > 0);
        let equal = known
            .iter()
            .filter(|(properties, _)| *properties == all)
            .filter_map(|(_, config)| config.upgrade());
        if let Some(config) = equal.into_iter().find(|config| config.kind() == kind) {
            return Ok(config);
        }

        let config = ClientConfig::builder(kind)
            .file(all.clone())
            .build()
            .map_err(|error| StreamsError::Config(error.to_string()))?;
        for warning in config.warnings() {
            if warning.starts_with(UNKNOWN_KEYS_WARNING)
                || warning.starts_with(IGNORED_KEYS_WARNING)
            {
                return Err(StreamsError::Config(warning.clone()));
            }
        }

        log_config_warnings(config.warnings());
        let config = Arc::new(config);
        known.push((all, Arc::downgrade(&config)));
        Ok(config)
    }
}

pub(super) fn isolation_of(reader: &ClientConfig) -> IsolationLevel {
    if reader.string("isolation.level") == Some("read_committed") {
        IsolationLevel::ReadCommitted
    } else {
        IsolationLevel::ReadUncommitted
    }
}

fn invalid_value(key: &str, value: &str, expected: &str) -> StreamsError {
    StreamsError::Config(format!("{key} must be {expected}, not {value:?}"))
}

fn parse_number<T: FromStr>(
    given: &Properties,
    key: &str,
    default: T,
    is_valid: fn(&T) -> bool,
    expected: &str,
) -> Result<T, StreamsError> {
    given.get(key).map_or(Ok(default), |text| {
        text.trim()
            .parse()
            .ok()
            .filter(is_valid)
            .ok_or_else(|| invalid_value(key, text, expected))
    })
}

fn millis(given: &Properties, key: &str, default: u64) -> Result<Duration, StreamsError> {
    // Clamp the duration, so that adding it to an `Instant` cannot overflow.
    Ok(Duration::from_millis(parse_number(
        given,
        key,
        default,
        |_| true,
        "0 or more milliseconds",
    )?)
    .min(DAY * 36_500))
}

fn offset_reset(text: &str) -> Result<OffsetReset, StreamsError> {
    let by_duration = || {
        let length = duration::parse(text.strip_prefix("by_duration:")?)?;
        Duration::try_from(length).ok().map(OffsetReset::ByDuration)
    };

    match text {
        "earliest" => Ok(OffsetReset::Earliest),
        "latest" => Ok(OffsetReset::Latest),
        "none" => Ok(OffsetReset::None),
        _ => by_duration().ok_or_else(|| {
            invalid_value(
                "auto.offset.reset",
                text,
                "earliest, latest, none or by_duration:PnDTnHnMnS",
            )
        }),
    }
}

fn with_prefix(given: &Properties, prefix: &str) -> Properties {
    given
        .iter()
        .filter_map(|(key, value)| {
            Some((
                key.strip_prefix(prefix)?.to_owned(),
                value.trim().to_owned(),
            ))
        })
        .collect()
}

pub(super) fn threads(given: &Properties) -> Result<usize, StreamsError> {
    parse_number(
        given,
        "num.stream.threads",
        1,
        |count| (1..=MAX_THREADS).contains(count),
        &format!("from 1 to {MAX_THREADS}"),
    )
}

pub(super) fn state_dir(given: &Properties) -> Result<PathBuf, StreamsError> {
    match given.get("state.dir").map(|path| path.trim()) {
        Some("") => Err(invalid_value("state.dir", "", "a directory")),
        path => Ok(path.map_or_else(default_root, PathBuf::from)),
    }
}

/// Rejects unsupported keys, and applies task-level properties to `settings`.
pub(super) fn check_names(given: &Properties, settings: &mut Settings) -> Result<(), StreamsError> {
    for (key, value) in given {
        let has_open_prefix = ["topic.", "client.tag.", "group.streams."]
            .iter()
            .any(|prefix| key.starts_with(prefix));

        // Generated client files have the URLs of services, which only profiles use.
        let is_service_url = key.starts_with("ottla.") && key.ends_with(".url");
        if settings.set(key, value)?
            || has_open_prefix
            || is_service_url
            || KNOWN_KEYS.contains(&key.as_str())
        {
            continue;
        }

        let prefix = CLIENT_PREFIXES
            .into_iter()
            .find(|prefix| key.starts_with(prefix))
            .unwrap_or_default();
        let name = &key[prefix.len()..];

        if let Some((_, only)) = FIXED_PROPERTIES.iter().find(|(fixed, _)| *fixed == name) {
            if !value.trim().eq_ignore_ascii_case(only) {
                return Err(invalid_value(key, value, only));
            }
            continue;
        }

        if let Some((reason, _)) = UNSUPPORTED
            .iter()
            .find(|(_, starts)| starts.iter().any(|start| name.starts_with(start)))
        {
            return Err(StreamsError::Config(format!(
                "{} is not supported: {reason}",
                line(key)
            )));
        }

        let kinds: &[ClientKind] = match prefix {
            "" => &[
                ClientKind::Admin,
                ClientKind::Consumer,
                ClientKind::Producer,
            ],
            "admin." => &[ClientKind::Admin],
            "producer." => &[ClientKind::Producer],
            _ => &[ClientKind::Consumer],
        };

        if !kinds.iter().any(|kind| is_property_of(*kind, name)) {
            let of_clients = kinds
                .iter()
                .flat_map(|kind| properties(*kind))
                .map(|(name, _)| name);
            let near = suggest::closest(
                name,
                KNOWN_KEYS
                    .iter()
                    .copied()
                    .filter(|_| prefix.is_empty())
                    .chain(of_clients),
            );

            let hint = near
                .map(|near| format!("; did you mean {prefix}{near}?"))
                .unwrap_or_default();
            return Err(StreamsError::Config(format!(
                "{} is not a property of Streams{hint}",
                line(key)
            )));
        }

        let is_ignored = match name {
            "auto.offset.reset" | "max.poll.interval.ms" => {
                ["restore.consumer.", "global.consumer."].contains(&prefix)
            }
            "isolation.level" => prefix == "restore.consumer." && value.trim() != "read_committed",
            _ => false,
        };

        if is_ignored {
            return Err(StreamsError::Config(format!(
                "{key} is not supported: set main.consumer.{name} for the inputs"
            )));
        }

        if !prefix.is_empty() && name.starts_with("bootstrap.") {
            return Err(StreamsError::Config(format!(
                "{key} is not supported: an application works on one cluster"
            )));
        }
    }

    Ok(())
}

impl Config {
    /// Reads properties that have passed [`check_names`].
    pub(super) fn new(
        id: &str,
        given: &Properties,
        clients: &ClientConfigs,
    ) -> Result<Config, StreamsError> {
        if let Some(other) = given
            .get("application.id")
            .filter(|other| other.trim() != id)
        {
            return Err(invalid_value(
                "application.id",
                other,
                &format!("{id}, the id set in the program"),
            ));
        }

        let exactly_once = is_exactly_once(given)?;
        let server = given
            .get("application.server")
            .map(|text| text.trim())
            .filter(|text| !text.is_empty())
            .map(parse_endpoint);

        let isolation = if exactly_once {
            "read_committed"
        } else {
            "read_uncommitted"
        };
        let defaults = [
            ("auto.offset.reset", "earliest"),
            ("fetch.max.wait.ms", "5000"),
            ("isolation.level", isolation),
        ];

        let consumer = |prefix, fixed: &[(&str, &str)]| {
            clients.build(
                ClientKind::Consumer,
                given,
                &["consumer.", prefix],
                &defaults,
                fixed,
            )
        };

        // The runtime resolves all offsets itself, so readers must never reset them.
        let no_reset = ("auto.offset.reset", "none");

        // Never auto-create a deleted topic: a changelog would come back without its configs.
        let no_creation = ("allow.auto.create.topics", "false");
        let input = consumer("main.consumer.", &[no_reset, no_creation])?;
        let global = consumer("global.consumer.", &[no_reset, no_creation])?;
        let restore = consumer(
            "restore.consumer.",
            &[no_reset, no_creation, ("isolation.level", "read_committed")],
        )?;
        let reset = ["main.consumer.", "consumer.", ""]
            .iter()
            .find_map(|prefix| given.get(&format!("{prefix}auto.offset.reset")));
        let offset_reset = offset_reset(reset.map_or("earliest", |text| text.trim()))?;
        let defaults = [
            ("batch.size", "65536"),
            ("enable.idempotence", "true"),
            ("transaction.timeout.ms", "10000"),
        ];
        // Only the batch size applies without transactions.
        let defaults = if exactly_once {
            &defaults[..]
        } else {
            &defaults[..1]
        };
        let producer = clients.build(ClientKind::Producer, given, &["producer."], defaults, &[])?;

        let commit_interval = millis(
            given,
            "commit.interval.ms",
            if exactly_once { 100 } else { 1000 },
        )?;

        if exactly_once {
            let conflict = if [&input, &global]
                .iter()
                .any(|reader| reader.string("isolation.level") != Some(isolation))
            {
                Some("isolation.level=read_committed")
            } else if !producer.boolean("enable.idempotence") {
                Some("enable.idempotence=true")
            } else {
                (commit_interval >= producer.millis("transaction.timeout.ms"))
                    .then_some("commit.interval.ms below transaction.timeout.ms")
            };

            if let Some(needed) = conflict {
                return Err(StreamsError::Config(format!(
                    "exactly once needs {needed}; or set processing.guarantee=at_least_once"
                )));
            }
        }

        let mut group_configs = with_prefix(given, "group.");
        group_configs.retain(|key, _| key.starts_with("streams."));

        if given.contains_key("num.standby.replicas") {
            let count: u16 = parse_number(given, "num.standby.replicas", 0, |_| true, "0 or more")?;
            group_configs.insert("streams.num.standby.replicas".to_owned(), count.to_string());
        }

        let retention = "windowstore.changelog.additional.retention.ms";
        Ok(Config {
            exactly_once,
            commit_interval,
            threads: threads(given)?,
            server: server.transpose()?,
            state_dir: state_dir(given)?,
            state_cleanup_delay: millis(given, "state.cleanup.delay.ms", 600_000)?,
            memory_bytes: parse_number(
                given,
                "statestore.memory.max.bytes",
                64 << 20,
                |bytes| *bytes > 0,
                "a number of bytes",
            )?,
            purge_interval: millis(given, "repartition.purge.interval.ms", 30_000)?,
            task_timeout: millis(given, "task.timeout.ms", 300_000)?,
            max_poll_interval: input.millis("max.poll.interval.ms"),
            offset_reset,
            replication_factor: parse_number(
                given,
                "replication.factor",
                -1,
                |count| *count == -1 || *count > 0,
                "-1, or 1 or more",
            )?,
            additional_retention_ms: parse_number(
                given,
                retention,
                DAY.as_millis() as i64,
                |ms| *ms >= 0,
                "0 or more milliseconds",
            )?,
            delete_retention: millis(given, "topic.delete.retention.ms", DAY.as_millis() as u64)?,
            topic_configs: with_prefix(given, "topic."),
            group_configs,
            client_tags: with_prefix(given, "client.tag."),
            input,
            restore,
            global,
            producer,
        })
    }
}

/// Parses `application.server`, which may have a scheme.
fn parse_endpoint(text: &str) -> Result<Endpoint, StreamsError> {
    let address = text.split_once("://").map_or(text, |(_, rest)| rest);
    let endpoint = split_host_port(address, BracketMode::Paired).and_then(|(host, port)| {
        Some(Endpoint {
            host: host.to_owned(),
            port: port.parse().ok()?,
        })
    });

    endpoint
        .filter(|endpoint| !endpoint.host.is_empty())
        .ok_or_else(|| invalid_value("application.server", text, "HOST:PORT"))
}

/// Returns whether `processing.guarantee` is exactly once, which is the default.
fn is_exactly_once(given: &Properties) -> Result<bool, StreamsError> {
    match given.get("processing.guarantee").map(|text| text.trim()) {
        None | Some("exactly_once_v2") => Ok(true),
        Some("at_least_once") => Ok(false),
        Some(other) => Err(invalid_value(
            "processing.guarantee",
            other,
            "exactly_once_v2 or at_least_once",
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(lines: &str) -> Result<Config, String> {
        let given =
            ottla_wire::common::properties::parse(&format!("bootstrap.servers=h:1\n{lines}"))
                .expect("properties");
        let checked = check_names(&given, &mut Settings::default());
        checked
            .and_then(|()| Config::new("app", &given, &ClientConfigs::default()))
            .map_err(|error| error.to_string())
    }

    #[test]
    fn a_longer_prefix_wins() {
        let config =
            config("fetch.min.bytes=2\nconsumer.fetch.min.bytes=3\nrestore.consumer.fetch.min.bytes=4\nlinger.ms=7").expect("valid");
        assert_eq!(
            [&config.input, &config.restore].map(|reader| reader.int("fetch.min.bytes")),
            [3, 4]
        );
        assert_eq!(config.producer.long("linger.ms"), 7);
    }

    #[test]
    fn ineffective_or_unsafe_properties_are_rejected_by_name() {
        for (line, said) in [
            ("comit.interval.ms=5", "did you mean commit.interval.ms?"),
            (
                "consumer.linger.ms=5",
                "consumer.linger.ms is not a property",
            ),
            (
                "consumer.session.timeout.ms=6000",
                "set group.streams.session.timeout.ms",
            ),
            ("group.protocol=classic", "group.protocol must be streams"),
            ("metrics.num.samples=3", "metrics.num.samples"),
            ("application.id=other", "application.id must be app"),
            ("application.server=host", "HOST:PORT"),
            ("num.stream.threads=0", "from 1 to"),
            ("auto.offset.reset=first", "auto.offset.reset"),
            (
                "isolation.level=read_uncommitted",
                "exactly once needs isolation.level",
            ),
            ("commit.interval.ms=30000", "below transaction.timeout.ms"),
            ("acks=1", "acks"),
        ] {
            let error = config(line)
                .err()
                .unwrap_or_else(|| panic!("{line} was accepted"));
            assert!(error.contains(said), "{line}: {error}");
        }

        assert!(config("processing.guarantee=at_least_once\nacks=1\ncommit.interval.ms=30000\ngroup.protocol=STREAMS").is_ok());
    }
}
