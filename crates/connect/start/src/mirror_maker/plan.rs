//! Turns `mm2.properties` into a worker and three connectors per flow, and reports unused keys.
//!
//! Source: `MirrorMakerConfig`.
//!
//! Differs: Java also starts a heartbeat worker for each disabled flow, which creates four topics
//! in a cluster that is otherwise only read from. Here that is opt-in.

use std::collections::BTreeSet;

use anyhow::{bail, ensure};
use ottla_connect::{FlowSettings, is_rest_key, is_source_key};
use ottla_connect_api::Properties;
use ottla_connector_mirror::flow::{Flow, why_unused};
use ottla_connector_mirror::keys::{
    BYTE_CONVERTER, CHECKPOINT_CLASS, HEARTBEAT_CLASS, SOURCE_CLASS, definition, is_connection_key,
    is_connector_key,
};
use ottla_wire::common::config_providers::resolve_strictly;
use ottla_wire::common::suggest::closest;

use super::cycles::{self, FlowEdge};
use super::old_keys;

const METRICS: &str = "metrics.listener";
const INTERNAL_REST: &str = "dedicated.mode.enable.internal.rest";
const ROLES: [&str; 3] = ["consumer.", "producer.", "admin."];
/// Prefixes of the top-level keys that every worker receives.
#[rustfmt::skip]
const WORKER_PREFIXES: [&str; 11] = [
    "offset.storage.", "config.storage.", "status.storage.", "key.converter", "value.converter",
    "header.converter", "task.", "worker.", "config.providers", "connector.tasks.max", "state.dir",
];
/// Bounded because every pair of clusters is examined.
const MAX_CLUSTERS: usize = 200;

pub(super) struct Plan {
    pub(super) flows: Vec<FlowSettings>,
    /// The properties of the internal REST listener, if enabled.
    pub(super) rest: Option<Properties>,
    /// The address of the port for metrics and probes, if there is one.
    pub(super) metrics: Option<String>,
    pub(super) warnings: Vec<String>,
}

struct Mm2Properties<'a> {
    properties: &'a Properties,
    clusters: BTreeSet<&'a str>,
    /// The source and the target of each flow that has a worker, here or in another process.
    pairs: Vec<(&'a str, &'a str)>,
}

impl Plan {
    /// If `targets` is empty, the plan includes the flows to all clusters.
    pub(super) fn new(
        properties: &Properties,
        targets: &[&str],
        like_kafka: bool,
    ) -> anyhow::Result<Plan> {
        let file = Mm2Properties::new(properties, like_kafka)?;
        if let Some(unknown) = targets
            .iter()
            .find(|target| !file.clusters.contains(*target))
        {
            bail!("--clusters names {unknown}, which clusters does not list");
        }

        let has_rest = file.flag(INTERNAL_REST)?.unwrap_or(false);
        let warning = |key: &String| match file.unused_key_reason(key, has_rest) {
            Some(why) => Some(format!("{key} has no effect: {why}")),
            None => file.deprecation_warning(key),
        };
        let warnings: Vec<_> = properties.keys().filter_map(warning).collect();
        file.reject_cycles()?;

        let chosen = file
            .pairs
            .iter()
            .filter(|(_, target)| targets.is_empty() || targets.contains(target));
        let flows = chosen
            .map(|(source, target)| file.settings(source, target))
            .collect::<anyhow::Result<Vec<_>>>()?;

        if flows.is_empty() {
            let hint = warnings
                .iter()
                .find(|warning| warning.contains("->"))
                .map(|warning| format!(" ({warning})"))
                .unwrap_or_default();
            bail!(
                "No source->target replication flows. Add a line such as A->{}.enabled=true{hint}",
                targets.first().unwrap_or(&"B")
            );
        }

        let mut rest = properties.clone();
        rest.retain(|key, _| has_rest && (is_rest_key(key) || key.starts_with("config.providers")));
        resolve_strictly(&mut rest, |_| true)?;
        Ok(Plan {
            flows,
            rest: has_rest.then_some(rest),
            metrics: file.metrics_listener()?,
            warnings,
        })
    }
}

impl<'a> Mm2Properties<'a> {
    fn new(properties: &'a Properties, like_kafka: bool) -> anyhow::Result<Mm2Properties<'a>> {
        let listed = properties.get("clusters").map_or("", String::as_str);
        let clusters: BTreeSet<_> = listed
            .split(',')
            .map(str::trim)
            .filter(|alias| !alias.is_empty())
            .collect();
        ensure!(
            (2..=MAX_CLUSTERS).contains(&clusters.len()),
            "clusters must list from 2 to {MAX_CLUSTERS} aliases, as in clusters=A,B"
        );

        let mut file = Mm2Properties {
            properties,
            clusters: clusters.clone(),
            pairs: Vec::new(),
        };
        let has_heartbeats = file.flag("emit.heartbeats.enabled")?.unwrap_or(like_kafka);

        for source in &clusters {
            for target in clusters.iter().filter(|target| *target != source) {
                let flag = |key| file.flag(&format!("{source}->{target}.{key}"));
                let is_enabled = flag("enabled")?.or(file.flag("enabled")?) == Some(true);
                // A disabled flow still needs a worker if it emits heartbeats.
                if is_enabled || flag("emit.heartbeats.enabled")?.unwrap_or(has_heartbeats) {
                    file.pairs.push((source, target));
                }
            }
        }

        Ok(file)
    }

    fn flag(&self, key: &str) -> anyhow::Result<Option<bool>> {
        let parse = |text: &String| {
            let advice = if text.contains('#') {
                "; a comment needs a line of its own"
            } else {
                ""
            };
            text.trim()
                .to_ascii_lowercase()
                .parse()
                .map_err(|_| anyhow::anyhow!("{key} must be true or false{advice}"))
        };
        self.properties.get(key).map(parse).transpose()
    }

    fn with_prefix(&self, prefix: &str) -> Properties {
        self.properties
            .iter()
            .filter_map(|(key, value)| Some((key.strip_prefix(prefix)?.to_owned(), value.clone())))
            .collect()
    }

    fn select(&self, is_wanted: &dyn Fn(&str) -> bool) -> Properties {
        self.properties
            .iter()
            .filter(|(key, _)| is_wanted(key))
            .map(|(key, value)| (key.clone(), value.clone()))
            .collect()
    }

    /// Returns a cluster's keys without the alias. Top-level connection keys apply to all.
    fn cluster(&self, alias: &str) -> Properties {
        let mut properties = self.select(&is_connection_key);
        properties.extend(self.with_prefix(&format!("{alias}.")));
        properties
    }

    fn settings(&self, source: &str, target: &str) -> anyhow::Result<FlowSettings> {
        for alias in [source, target] {
            ensure!(
                self.cluster(alias).contains_key("bootstrap.servers"),
                "{alias}.bootstrap.servers is missing"
            );
        }

        let mut worker = self.cluster(target);
        for (key, value) in worker
            .clone()
            .into_iter()
            .filter(|(key, _)| is_connection_key(key))
        {
            for role in ROLES {
                worker
                    .entry(format!("{role}{key}"))
                    .or_insert_with(|| value.clone());
            }
        }

        worker.extend(self.select(&|key| {
            WORKER_PREFIXES
                .iter()
                .any(|beginning| key.starts_with(beginning))
        }));

        let topic = |kind| format!("mm2-{kind}.{source}.internal");
        for (key, value) in [
            ("client.id", format!("{source}->{target}")),
            ("group.id", format!("{source}-mm2")),
            ("offset.storage.topic", topic("offsets")),
            ("status.storage.topic", topic("status")),
            ("config.storage.topic", topic("configs")),
            ("key.converter", BYTE_CONVERTER.to_owned()),
            ("value.converter", BYTE_CONVERTER.to_owned()),
            ("header.converter", BYTE_CONVERTER.to_owned()),
        ] {
            worker.entry(key.to_owned()).or_insert(value);
        }

        let connector = |class: &str| {
            let name = class.rsplit('.').next().unwrap_or(class).to_owned();
            let mut config = self.connector(source, target);
            config.extend([
                ("name".to_owned(), name.clone()),
                ("connector.class".to_owned(), class.to_owned()),
            ]);
            if class != SOURCE_CLASS {
                // Only mirrored records have a source offset, which exactly-once requires.
                config.remove("exactly.once.support");
            }
            (name, config)
        };

        let connectors = [SOURCE_CLASS, HEARTBEAT_CLASS, CHECKPOINT_CLASS]
            .map(connector)
            .into();
        Ok(FlowSettings {
            source: source.to_owned(),
            target: target.to_owned(),
            worker,
            connectors,
        })
    }

    /// Rejects the broker's metrics security keys, which would silently not protect this port.
    fn metrics_listener(&self) -> anyhow::Result<Option<String>> {
        let mut own = self.select(&|key| key == METRICS || key.starts_with("config.providers"));
        if !own.contains_key(METRICS) {
            return Ok(None);
        }

        resolve_strictly(&mut own, |_| true)?;
        let Some(address) = own
            .remove(METRICS)
            .filter(|address| !address.trim().is_empty())
        else {
            return Ok(None);
        };

        let is_security_key = |key: &String| {
            ["metrics.username", "metrics.password", "metrics.ssl."]
                .iter()
                .any(|guard| key.starts_with(guard))
        };
        ensure!(
            !self.properties.keys().any(is_security_key)
                && !address.trim().to_ascii_lowercase().starts_with("https:"),
            "{METRICS} has neither TLS nor a login here; for those, remove it and set \
             {INTERNAL_REST}=true, whose listeners serve /metrics too"
        );
        Ok(Some(address))
    }

    /// Returns the config shared by a flow's connectors. Secret references stay unresolved.
    fn connector(&self, source: &str, target: &str) -> Properties {
        let mut config = self.select(&is_shared_connector_key);
        for (side, alias) in [("source", source), ("target", target)] {
            for (key, value) in self.cluster(alias) {
                let has_role = ROLES.iter().any(|role| key.starts_with(role));
                config.insert(
                    if has_role {
                        format!("{side}.{key}")
                    } else {
                        format!("{side}.cluster.{key}")
                    },
                    value,
                );
            }

            let key = format!("{side}.cluster.alias");
            config.insert(
                key.clone(),
                self.properties
                    .get(&key)
                    .map_or(alias, String::as_str)
                    .to_owned(),
            );
        }

        config.extend(self.with_prefix(&format!("{source}->{target}.")));
        old_keys::rename(&mut config);
        config.retain(|key, _| unknown_flow_key_reason(key).is_none());
        config
            .entry("enabled".to_owned())
            .or_insert_with(|| "false".to_owned());
        config
    }

    /// Returns why a key of the file has no effect, or `None` if it is not known to be unused.
    fn unused_key_reason(&self, key: &str, has_rest: bool) -> Option<String> {
        if let Some((source, rest)) = key.split_once("->") {
            let Some((target, own)) = self
                .split_alias(rest)
                .filter(|(target, _)| self.clusters.contains(source) && *target != source)
            else {
                return Some(
                    "a flow needs two different aliases from the clusters property".to_owned(),
                );
            };

            return match own {
                "enabled" | "emit.heartbeats.enabled" => None,
                _ if !self.pairs.contains(&(source, target)) => {
                    Some(format!("{source}->{target}.enabled is not true"))
                }
                _ if own.starts_with("producer.") && !own.starts_with("producer.override.") => {
                    Some(format!(
                        "it applies only to offset syncs; for the records, write {target}.{own}"
                    ))
                }
                _ => unknown_flow_key_reason(old_keys::replacement_key(own).unwrap_or(own)),
            };
        }

        if let Some(why) = old_keys::removal_reason(key) {
            return Some(why.to_owned());
        }

        if ["clusters", INTERNAL_REST, METRICS].contains(&key)
            || is_shared_connector_key(key)
            || is_connection_key(key)
        {
            return None;
        }

        if let Some((alias, own)) = self.split_alias(key) {
            let is_target = self.pairs.iter().any(|(_, target)| *target == alias);
            let has_role_prefix = ROLES.iter().any(|role| own.starts_with(role));
            return match has_role_prefix {
                _ if !is_target && !self.pairs.iter().any(|(source, _)| *source == alias) => {
                    Some(format!("no flow has the cluster {alias}"))
                }
                true => why_unused(&format!("source.{own}")),
                // The worker reports its own unknown keys.
                false if is_target || is_connection_key(own) => None,
                false if is_connector_key(own) => Some(format!(
                    "it is a key of a flow, as in {alias}->TARGET.{own}"
                )),
                false => Some(format!(
                    "{alias} is only a source, so only its address, credentials and consumer., \
                     producer. or admin. keys apply"
                )),
            };
        }

        if WORKER_PREFIXES
            .iter()
            .any(|beginning| key.starts_with(beginning))
        {
            return None;
        }

        if is_rest_key(key) {
            return (!has_rest).then(|| format!("{INTERNAL_REST} is not true"));
        }

        let similar = closest(key, definition().keys().iter().map(|key| key.facts().name))
            .map(|name| format!("did you mean {name}?"));
        Some(similar.unwrap_or_else(|| {
            "client and worker keys need a cluster alias as their prefix".to_owned()
        }))
    }

    /// Returns a warning if `key`, with or without a flow prefix, is the old name of another key.
    fn deprecation_warning(&self, key: &str) -> Option<String> {
        let unprefixed = match key.split_once("->") {
            Some((_, rest)) => self.split_alias(rest)?.1,
            None => key,
        };
        let new = old_keys::replacement_key(unprefixed)?;
        let renamed = format!("{}{new}", key.strip_suffix(unprefixed)?);
        Some(
            match [renamed.as_str(), new]
                .into_iter()
                .find(|new| self.properties.contains_key(*new))
            {
                Some(winner) => {
                    format!("{key} has no effect: it is the old name of {winner}, which is set too")
                }
                None => format!("{key} is obeyed, but Kafka 4 calls it {renamed}; rename it"),
            },
        )
    }

    /// Splits a key into its longest matching cluster alias and the remainder.
    fn split_alias<'k>(&self, key: &'k str) -> Option<(&'a str, &'k str)> {
        self.clusters
            .iter()
            .rev()
            .find_map(|alias| Some((*alias, key.strip_prefix(alias)?.strip_prefix('.')?)))
    }

    fn reject_cycles(&self) -> anyhow::Result<()> {
        let mut edges = Vec::new();
        for &(source, target) in &self.pairs {
            // Connector validation reports errors later, after resolving references.
            let config = definition()
                .parse(&self.connector(source, target))
                .ok()
                .filter(|config| config.boolean("enabled"));
            let flow = config.and_then(|config| Flow::new(&config, &Properties::new()).ok());
            edges.extend(flow.map(|flow| FlowEdge {
                source,
                target,
                flow,
            }));
        }
        cycles::reject_flow_cycles(&edges, self.properties)
    }
}

/// Returns whether an unprefixed key applies to the connectors of all flows.
fn is_shared_connector_key(key: &str) -> bool {
    is_connector_key(key)
        || old_keys::replacement_key(key).is_some()
        || (is_source_key(key)
            && !WORKER_PREFIXES
                .iter()
                .any(|beginning| key.starts_with(beginning)))
}

/// Returns why a key of a flow has no effect, or `None` if it is used.
fn unknown_flow_key_reason(key: &str) -> Option<String> {
    if let Some(why) = old_keys::removal_reason(key) {
        return Some(why.to_owned());
    }
    let definition = definition();
    match is_source_key(key) || definition.has(key) {
        _ if key.starts_with("metric.") => Some("ottla has no JMX".to_owned()),
        true => why_unused(key),
        false => Some(
            match closest(key, definition.keys().iter().map(|key| key.facts().name)) {
                Some(similar) => format!("did you mean {similar}?"),
                None => "a flow has no such key".to_owned(),
            },
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLUSTERS: &str = "clusters=A,B,C A.bootstrap.servers=a:1 B.bootstrap.servers=b:1 \
                            C.bootstrap.servers=c:1 A->B.enabled=true";
    const IDENTITY: &str =
        "replication.policy.class=org.apache.kafka.connect.mirror.IdentityReplicationPolicy";
    const NO_PREFIX: &str =
        "replication.policy.separator= source.cluster.alias= target.cluster.alias=";

    fn plan(lines: &str, targets: &[&str]) -> anyhow::Result<Plan> {
        let pairs = CLUSTERS
            .split(' ')
            .chain(lines.split(' '))
            .filter_map(|line| line.split_once('='));
        Plan::new(
            &pairs
                .map(|(key, value)| (key.to_owned(), value.to_owned()))
                .collect(),
            targets,
            false,
        )
    }

    fn flow_names(lines: &str, targets: &[&str]) -> Vec<String> {
        plan(lines, targets)
            .unwrap()
            .flows
            .iter()
            .map(FlowSettings::name)
            .collect()
    }

    #[test]
    fn only_the_flows_that_were_asked_for_run() {
        assert_eq!(flow_names("", &[]), ["A->B"]);
        assert_eq!(
            flow_names("B->A.emit.heartbeats.enabled=true", &[]),
            ["A->B", "B->A"]
        );
        assert_eq!(flow_names("B->C.enabled=true", &["C"]), ["B->C"]);
        assert!(
            plan("", &["A"]).is_err()
                && plan("", &["D"]).is_err()
                && plan("B->C.enabled=yes", &[]).is_err()
        );
    }

    #[test]
    fn keys_reach_the_worker_and_the_connectors() {
        let plan = plan(
            "topics=a A->B.topics=b tasks.max=3 A.consumer.fetch.min.bytes=2 B.producer.acks=1 \
             sasl.mechanism=PLAIN",
            &[],
        )
        .unwrap();
        let worker = &plan.flows[0].worker;
        let config = &plan.flows[0].connectors[0].1;
        assert_eq!(
            [
                &worker["group.id"],
                &worker["producer.acks"],
                &worker["producer.sasl.mechanism"]
            ],
            ["A-mm2", "1", "PLAIN"]
        );
        assert_eq!(
            [
                &config["topics"],
                &config["tasks.max"],
                &config["source.consumer.fetch.min.bytes"]
            ],
            ["b", "3", "2"]
        );
        assert_eq!(config["source.cluster.sasl.mechanism"], "PLAIN");
    }

    #[test]
    fn a_global_alias_renames_the_cluster_unless_it_hides_a_cycle() {
        let alias = |lines: &str| {
            plan(lines, &[])
                .map(|plan| plan.flows[0].connectors[0].1["source.cluster.alias"].clone())
        };
        assert_eq!(
            alias("source.cluster.alias=prod B->C.enabled=true").unwrap(),
            "prod"
        );
        assert_eq!(alias(NO_PREFIX).unwrap(), "");
        assert!(
            alias("source.cluster.alias=prod B->A.enabled=true")
                .unwrap_err()
                .to_string()
                .contains("the prefix of the flow")
        );
        assert_eq!(
            alias("A->B.source.cluster.alias=prod B->A.enabled=true").unwrap(),
            "prod"
        );
    }

    #[test]
    fn opposite_flows_must_know_the_prefixes_of_each_other() {
        let refusal = |lines: &str| {
            plan(&format!("B->A.enabled=true {lines}"), &[])
                .err()
                .map(|error| error.to_string())
        };
        let is_refused = |lines: &str| {
            refusal(lines).is_some_and(|error| error.contains("each other's prefixes"))
        };
        let renamed = "A->B.source.cluster.alias=prod A->B.target.cluster.alias=dr";
        assert!(is_refused(renamed) && is_refused("A->B.replication.policy.separator=_"));
        assert_eq!(
            refusal(&format!(
                "{renamed} B->A.source.cluster.alias=dr B->A.target.cluster.alias=prod"
            )),
            None
        );

        // Only the heartbeats form a cycle.
        assert!(is_refused(&format!("{renamed} topics=t")));
        assert_eq!(
            refusal(&format!("{renamed} topics=t emit.heartbeats.enabled=false")),
            None
        );
    }

    #[test]
    fn deprecated_keys_apply_with_a_warning() {
        assert_eq!(
            old_keys::replacement_key("topics.blacklist"),
            Some("topics.exclude")
        );

        for (prefix, (old, new)) in ["", "A->B."].into_iter().flat_map(|prefix| {
            old_keys::renamed_key_pairs()
                .into_iter()
                .map(move |keys| (prefix, keys))
        }) {
            let alone = plan(&format!("{prefix}{old}=x"), &[]).unwrap();
            assert_eq!(alone.flows[0].connectors[0].1[new], "x");
            assert!(alone.warnings.contains(&format!(
                "{prefix}{old} is obeyed, but Kafka 4 calls it {prefix}{new}; rename it"
            )));
            let both = plan(&format!("{prefix}{old}=x {new}=y"), &[]).unwrap();
            assert_eq!(both.flows[0].connectors[0].1[new], "y");
            assert!(
                both.warnings
                    .iter()
                    .any(|warning| warning.starts_with(&format!("{prefix}{old} has no effect")))
            );
        }

        for (prefix, (old, why)) in ["", "A->B."]
            .into_iter()
            .flat_map(|prefix| old_keys::REMOVED.map(|keys| (prefix, keys)))
        {
            assert!(
                plan(&format!("{prefix}{old}=x"), &[])
                    .unwrap()
                    .warnings
                    .contains(&format!("{prefix}{old} has no effect: {why}"))
            );
        }
    }

    #[test]
    fn the_metrics_listener_rejects_security_settings() {
        assert_eq!(
            plan("metrics.listener=h:1", &[])
                .unwrap()
                .metrics
                .as_deref(),
            Some("h:1")
        );
        assert!(
            plan("metrics.listener=h:1 metrics.password=p", &[]).is_err()
                && plan("metrics.listener=https://h:1", &[]).is_err()
        );
    }

    #[test]
    fn unused_keys_are_reported() {
        let usual = plan("", &[]).unwrap().warnings.len();
        let keys = "topcs A->B.topcs A->D.topics B->A.topics A.topics A.fetch.min.bytes \
                    A.consumer.fetch.min.byts producer.acks listeners A->B.producer.acks \
                    exactly.once.source.support A->B.source.cluster.linger.ms";
        for key in keys.split(' ') {
            let warnings = plan(&format!("{key}=1"), &[]).unwrap().warnings;
            assert!(
                warnings.len() == usual + 1
                    && warnings
                        .iter()
                        .any(|warning| warning.starts_with(&format!("{key} has no effect"))),
                "{key}"
            );
        }
    }

    #[test]
    fn a_cycle_is_rejected_only_if_a_topic_would_loop_forever() {
        let is_refused = |lines: &str| {
            plan(lines, &[])
                .err()
                .is_some_and(|error| error.to_string().contains("in a circle"))
        };
        assert!(is_refused(&format!("{IDENTITY} B->A.enabled=true")));
        assert!(is_refused(&format!(
            "{IDENTITY} B->C.enabled=true C->A.enabled=true C->A.topics=orders"
        )));
        assert!(is_refused(&format!(
            "{IDENTITY} B->A.enabled=true topics=t[0-9]+"
        )));
        assert!(is_refused(&format!("B->A.{IDENTITY} B->A.enabled=true")));
        assert!(
            is_refused(&format!("{NO_PREFIX} B->A.enabled=true"))
                && is_refused("replication.policy.separator= B->A.enabled=true")
        );
        assert!(is_refused(
            "replication.policy.class=io.strimzi.kafka.connect.mirror.IdentityReplicationPolicy B->A.enabled=true"
        ));
        assert!(!is_refused(&format!(
            "{NO_PREFIX} B->A.enabled=true A->B.topics=a.* B->A.topics=b.*"
        )));
        assert!(!is_refused(&format!(
            "B->A.{IDENTITY} B->A.enabled=true B->A.topics.exclude=A[.].*"
        )));
        assert!(!is_refused(&format!(
            "{IDENTITY} B->A.enabled=true A->B.topics=a.* B->A.topics=b.*"
        )));
        assert!(!is_refused(&format!(
            "{IDENTITY} B->A.enabled=true A->B.topics.exclude=b.* B->A.topics=b.*"
        )));
        assert!(
            !is_refused(&format!("{IDENTITY} B->C.enabled=true A->C.enabled=true"))
                && !is_refused("B->A.enabled=true")
        );
    }
}
