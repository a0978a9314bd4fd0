//! A replication flow between two clusters: its topic and group filters, and its clients.
//!
//! Source: `MirrorConnectorConfig`, `DefaultTopicFilter`, `DefaultGroupFilter`.

use std::fmt::Display;
use std::time::Duration;

use ottla_client_core::{Admin, ClientConfig, ClientKind, Consumer};
use ottla_connect_api::{Config, ConfigProblem, ConnectError, Properties, Result, TopicPartition};
use ottla_wire::common::pattern::Pattern;
use ottla_wire::common::topic_name;

use crate::keys::{CLIENT_PREFIXES, is_connection_key, is_connector_key};
use crate::policy::Policy;

/// The interval used when 0 seconds is configured.
const MIN_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Side {
    Source,
    Target,
}

/// Regular expressions that must match the whole name.
pub(crate) struct NamePatterns(Option<Pattern>);

impl NamePatterns {
    fn new(config: &Config, key: &str) -> Result<NamePatterns, ConfigProblem> {
        let pattern = Some(config.list(key).join("|"))
            .filter(|text| !text.is_empty())
            .map(|text| Pattern::whole(&text));
        pattern.transpose().map(NamePatterns).map_err(|error| {
            ConfigProblem::new(
                key,
                format!("{key} has an invalid regular expression: {error}"),
            )
        })
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        self.0
            .as_ref()
            .is_some_and(|pattern| pattern.is_match(name).unwrap_or(false))
    }
}

pub struct Flow {
    pub config: Config,
    pub policy: Policy,
    pub(crate) excluded_configs: NamePatterns,
    topics: [NamePatterns; 2],
    groups: [NamePatterns; 2],
    /// The worker's connection properties, used if the config has no target cluster.
    worker: Properties,
}

impl Flow {
    pub fn new(config: &Config, worker: &Properties) -> Result<Flow> {
        Flow::read(config, worker).map_err(|problem| ConnectError::config(problem.message))
    }

    fn read(config: &Config, worker: &Properties) -> Result<Flow, ConfigProblem> {
        let names = |key| NamePatterns::new(config, key);
        let flow = Flow {
            config: config.clone(),
            policy: Policy::new(config),
            excluded_configs: names("config.properties.exclude")?,
            topics: [names("topics")?, names("topics.exclude")?],
            groups: [names("groups")?, names("groups.exclude")?],
            worker: worker.clone(),
        };

        for key in [
            "source.cluster.alias",
            "target.cluster.alias",
            "replication.policy.separator",
        ] {
            // The prefix makes an empty value, or one of only dots, a valid name.
            if topic_name::validate(&format!("a{}", config.string(key))).is_err() {
                let message = format!(
                    "{key} becomes part of the names of topics, so it may have only letters, \
                     digits, '.', '_' and '-'"
                );
                return Err(ConfigProblem::new(key, message));
            }
        }

        // Submitting a config must not allow running programs as the worker or reading its secrets.
        let is_worker_only = |key: &&String| {
            (key.ends_with(".command") || key.contains(".config.providers"))
                && client_key(key).is_some()
        };

        match config.originals().keys().find(is_worker_only) {
            Some(key) => Err(ConfigProblem::new(
                key,
                format!(
                    "A connector cannot set {key}: only a worker may name programs and providers."
                ),
            )),
            None => Ok(flow),
        }
    }

    /// Validates a config without contacting a cluster.
    pub(crate) fn problems(config: &Config, reads_source: bool) -> Vec<ConfigProblem> {
        let flow = match Flow::read(config, &Properties::new()) {
            Ok(flow) => flow,
            Err(problem) => return vec![problem],
        };
        let unused = |key: &String| {
            Some(ConfigProblem::new(
                key,
                format!("{key} has no effect: {}.", why_unused(key)?),
            ))
        };
        let mut problems: Vec<_> = config.originals().keys().filter_map(unused).collect();

        for (side, key) in [
            (Side::Source, "source.cluster.bootstrap.servers"),
            (Side::Target, "target.cluster.bootstrap.servers"),
        ] {
            if flow
                .properties(side, ClientKind::Admin)
                .contains_key("bootstrap.servers")
            {
                let kinds = [
                    ClientKind::Admin,
                    ClientKind::Consumer,
                    ClientKind::Producer,
                ];
                let error = kinds
                    .into_iter()
                    .find_map(|kind| flow.client(side, kind, &[], &[]).err());
                problems.extend(error.map(|error| ConfigProblem::new(key, error.to_string())));
            } else if side == Side::Source && reads_source {
                problems.push(ConfigProblem::new(
                    key,
                    format!("Missing required configuration \"{key}\" which has no default value."),
                ));
            }
        }

        problems
    }

    pub fn alias(&self, side: Side) -> &str {
        self.config.string(if side == Side::Source {
            "source.cluster.alias"
        } else {
            "target.cluster.alias"
        })
    }

    pub(crate) fn aliases(&self) -> [String; 2] {
        [Side::Source, Side::Target].map(|side| self.alias(side).to_owned())
    }

    /// Returns a cluster's name for messages, since its alias may be empty.
    pub(crate) fn label(&self, side: Side) -> &str {
        match (self.alias(side), side) {
            ("", Side::Source) => "source",
            ("", Side::Target) => "target",
            (alias, _) => alias,
        }
    }

    pub fn remote_topic(&self, topic: &str) -> String {
        self.policy.remote_topic(self.alias(Side::Source), topic)
    }

    pub(crate) fn remote_partition(&self, original: &TopicPartition) -> TopicPartition {
        TopicPartition::new(self.remote_topic(&original.topic), original.partition)
    }

    /// Returns whether `topics` and `topics.exclude` select a topic.
    pub fn selects_topic(&self, topic: &str) -> bool {
        // `serve --with connect` creates these topics unasked, and they contain passwords.
        let is_excluded_by_default = matches!(
            topic,
            "ottla-connect-configs" | "ottla-connect-configs-java"
        ) && self.config.list("topics") == [".*"]
            && !self.config.is_set("topics.exclude");
        self.topics[0].has(topic) && !self.topics[1].has(topic) && !is_excluded_by_default
    }

    pub(crate) fn selects_group(&self, group: &str) -> bool {
        self.groups[0].has(group) && !self.groups[1].has(group)
    }

    pub fn copies(&self, topic: &str) -> bool {
        let is_heartbeats = self.policy.is_heartbeats(topic);
        // Differs: Java also mirrors unprefixed heartbeat topics, which loop between two flows.
        if is_heartbeats && self.remote_topic(topic) == topic {
            return false;
        }
        ((is_heartbeats && self.config.boolean("heartbeats.replication.enabled"))
            || self.selects_topic(topic))
            && !self.policy.is_internal(topic)
            && !self
                .policy
                .has_upstream_cluster(topic, self.alias(Side::Target))
    }

    /// Returns whether a reverse flow would treat the remote topic as local, and copy it back.
    pub fn hides_origin(&self, topic: &str) -> bool {
        match self.remote_topic(topic) {
            copy if copy == topic => !self.policy.is_heartbeats(topic),
            copy => !self.policy.has_separator() && self.selects_topic(&copy),
        }
    }

    pub(crate) fn reads_only_committed(&self) -> bool {
        let level = self
            .properties(Side::Source, ClientKind::Consumer)
            .remove("isolation.level");
        level.is_none_or(|level| level.trim() == "read_committed")
    }

    /// Returns how often an activity such as `refresh.topics` happens, unless it is turned off.
    pub(crate) fn interval(&self, activity: &str) -> Option<Duration> {
        interval(&self.config, activity)
    }

    /// Returns the cluster and name of the offset-syncs topic.
    pub(crate) fn offset_syncs(&self) -> (Side, String) {
        match self.config.string("offset-syncs.topic.location") {
            "source" => (
                Side::Source,
                self.policy.offset_syncs_topic(self.alias(Side::Target)),
            ),
            _ => (
                Side::Target,
                self.policy.offset_syncs_topic(self.alias(Side::Source)),
            ),
        }
    }

    pub(crate) fn checkpoints_topic(&self) -> String {
        self.policy.checkpoints_topic(self.alias(Side::Source))
    }

    /// Returns the user-configured properties for a client.
    pub fn properties(&self, side: Side, kind: ClientKind) -> Properties {
        let name = if side == Side::Source {
            "source"
        } else {
            "target"
        };
        let role = match kind {
            ClientKind::Admin => "admin",
            ClientKind::Consumer => "consumer",
            ClientKind::Producer => "producer",
        };
        let mut properties = self.config.with_prefix(&format!("{name}.cluster."));
        properties.retain(|key, _| is_connection_key(key));

        let mut shared = self.config.with_prefix(&format!("{role}."));
        shared.retain(|key, _| client_key(&format!("{role}.{key}")).is_some());
        properties.extend(shared);
        properties.extend(self.config.with_prefix(&format!("{name}.{role}.")));

        // The worker's credentials are sent only to the worker's own cluster.
        if side == Side::Target && !properties.contains_key("bootstrap.servers") {
            properties = self
                .worker
                .clone()
                .into_iter()
                .filter(|(key, _)| is_connection_key(key))
                .chain(properties)
                .collect();
        }

        properties
    }

    /// Builds a client config. Precedence, lowest first: `defaults`, user properties, `fixed`.
    pub fn client(
        &self,
        side: Side,
        kind: ClientKind,
        defaults: &[(&str, &str)],
        fixed: &[(&str, &str)],
    ) -> Result<ClientConfig> {
        let mut properties = self.properties(side, kind);
        let name = self
            .config
            .originals()
            .get("name")
            .map_or("", String::as_str);
        let client_id = format!(
            "{}->{}|{name}",
            self.label(Side::Source),
            self.label(Side::Target)
        );

        for (key, value) in defaults.iter().chain(&[("client.id", client_id.as_str())]) {
            properties
                .entry((*key).to_owned())
                .or_insert_with(|| (*value).to_owned());
        }

        properties.extend(
            fixed
                .iter()
                .map(|(key, value)| ((*key).to_owned(), (*value).to_owned())),
        );

        // These clients join no group and write no transaction.
        properties.retain(|key, _| {
            !["group.id", "enable.auto.commit", "transactional.id"].contains(&key.as_str())
        });
        let config = ClientConfig::builder(kind).file(properties).build();
        config.map_err(|error| {
            ConnectError::config(format!(
                "a client of the cluster {}: {error}",
                self.label(side)
            ))
        })
    }

    pub(crate) async fn admin(&self, side: Side) -> Result<Admin> {
        let config = self.client(side, ClientKind::Admin, &[], &[])?;
        let is_own = config.is_set("default.api.timeout.ms");
        let config = if is_own {
            config
        } else {
            config.with_call_timeout(self.config.millis("admin.timeout.ms"))
        };
        Admin::connect(&config)
            .await
            .map_err(|error| self.failure(side, "connect", &error))
    }

    /// Returns a consumer that reports out-of-range offsets, and defaults to `read_committed`.
    pub(crate) async fn consumer(&self, side: Side, fixed: &[(&str, &str)]) -> Result<Consumer> {
        let defaults = [
            ("isolation.level", "read_committed"),
            ("max.poll.records", "2000"),
        ];
        let fixed = [
            &[
                ("auto.offset.reset", "none"),
                ("allow.auto.create.topics", "false"),
            ],
            fixed,
        ]
        .concat();
        let config = self.client(side, ClientKind::Consumer, &defaults, &fixed)?;
        Consumer::new(&config)
            .await
            .map_err(|error| self.failure(side, "connect", &error))
    }

    pub(crate) fn failure(&self, side: Side, doing: &str, error: &dyn Display) -> ConnectError {
        ConnectError::failed(format!(
            "cannot {doing} (cluster {}): {error}",
            self.label(side)
        ))
    }
}

pub(crate) fn cluster_id(admin: &Admin) -> Option<String> {
    admin.cluster().metadata().cluster_id.clone()
}

pub(crate) fn interval(config: &Config, activity: &str) -> Option<Duration> {
    let seconds = u64::try_from(config.integer(&format!("{activity}.interval.seconds"))).ok()?;
    config
        .boolean(&format!("{activity}.enabled"))
        .then(|| Duration::from_secs(seconds).max(MIN_INTERVAL))
}

/// Splits a client config key into its prefix and the client property name.
fn client_key(key: &str) -> Option<(&'static str, &str)> {
    let (prefix, rest) = CLIENT_PREFIXES
        .into_iter()
        .find_map(|prefix| Some((prefix, key.strip_prefix(prefix)?)))?;
    let is_for_worker = rest.starts_with("override.")
        && !prefix.starts_with("source")
        && !prefix.starts_with("target");
    (!is_for_worker && !is_connector_key(key)).then_some((prefix, rest))
}

/// Returns why a client-prefixed key is ignored, if it is.
pub fn why_unused(key: &str) -> Option<String> {
    let (prefix, rest) = client_key(key)?;
    // The prefix ends with a dot, so this is its last word.
    let kind = match prefix.rsplit('.').nth(1) {
        _ if is_connection_key(rest) => return None,
        Some("consumer") => ClientKind::Consumer,
        Some("producer") => ClientKind::Producer,
        Some("admin") => ClientKind::Admin,
        _ => {
            return Some(format!(
                "{prefix} takes only the address and the login, and other keys need consumer., \
                 producer. or admin."
            ));
        }
    };

    if ["group.id", "transactional.id"].contains(&rest) {
        return Some("the worker keeps the positions and the transactions".to_owned());
    }

    // A dummy address, used only to validate the property.
    let probe = || {
        ClientConfig::builder(kind)
            .flag("bootstrap.servers", "localhost:9092")
            .property(rest, "1")
            .build()
            .ok()
    };

    let is_applied = ottla_client_core::properties(kind)
        .iter()
        .any(|(name, _)| *name == rest);
    if is_applied {
        None
    } else {
        probe()?.warnings().first().cloned()
    }
}
