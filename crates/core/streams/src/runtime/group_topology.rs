//! Converts a topology for the StreamsGroupHeartbeat request.
//!
//! The coordinator compares members' topologies field by field, so all lists use Java's order. This
//! lets Java and Rust instances share a group.
//!
//! Source: `StreamThread.initBrokerTopology`, `StreamsGroupHeartbeatRequestManager`.

use ottla_wire::protocol::messages::streams_group_heartbeat_request::{
    CopartitionGroup, KeyValue, Subtopology, TopicInfo, Topology,
};

use super::config::{Config, Properties};
use crate::description::{self, Changelog, Description, StoreDescription};

pub(super) fn group_topology(description: &Description, config: &Config) -> Topology {
    let grouped = description
        .subtopologies
        .iter()
        .enumerate()
        .filter(|(_, subtopology)| !subtopology.global);
    let mut subtopologies: Vec<_> = grouped
        .map(|(id, subtopology)| subtopology_of(id, subtopology, description, config))
        .collect();
    subtopologies.sort_by(|a, b| a.subtopology_id.cmp(&b.subtopology_id));
    Topology {
        epoch: 0,
        subtopologies,
        ..Default::default()
    }
}

fn subtopology_of(
    id: usize,
    subtopology: &description::Subtopology,
    description: &Description,
    config: &Config,
) -> Subtopology {
    let names = |names: &mut dyn Iterator<Item = &String>| {
        Vec::from_iter(names.cloned().collect::<std::collections::BTreeSet<_>>())
    };
    let sorted = |mut topics: Vec<TopicInfo>| {
        topics.sort_by(|a, b| a.name.cmp(&b.name));
        topics
    };
    let source_topics = names(
        &mut subtopology
            .inputs
            .iter()
            .filter(|input| !input.internal)
            .map(|input| &input.name),
    );

    let repartitions = subtopology.inputs.iter().filter(|input| input.internal);
    let repartitions = repartitions.map(|input| {
        topic(
            &input.name,
            input.partitions,
            apply_user_overrides(input.configs(), config),
            config,
        )
    });

    let repartition_source_topics = sorted(repartitions.collect());
    let changelogs = subtopology
        .stores
        .iter()
        .map(|store| &description.stores[*store])
        .filter_map(|store| match &store.changelog {
            Changelog::Own(name) | Changelog::Source(name) => {
                Some(topic(name, None, changelog_configs(store, config), config))
            }
            Changelog::None => None,
        });

    let mut state_changelog_topics = sorted(changelogs.collect());
    state_changelog_topics.dedup_by(|a, b| a.name == b.name);

    let copartition_group = |inputs: &Vec<usize>| {
        let mut group = CopartitionGroup::default();
        let names: Vec<&str> = inputs
            .iter()
            .map(|input| subtopology.inputs[*input].name.as_str())
            .collect();

        for name in to_hash_set_order(names) {
            group.source_topics.extend(
                source_topics
                    .iter()
                    .position(|topic| topic == name)
                    .map(|at| at as i16),
            );
            group.repartition_source_topics.extend(
                repartition_source_topics
                    .iter()
                    .position(|topic| topic.name == name)
                    .map(|at| at as i16),
            );
        }

        group
    };

    let sinks = subtopology
        .sinks
        .iter()
        .map(|sink| &description.sinks[*sink]);
    Subtopology {
        subtopology_id: id.to_string(),
        copartition_groups: subtopology
            .copartitioned
            .iter()
            .map(copartition_group)
            .collect(),
        repartition_sink_topics: names(
            &mut sinks.filter(|sink| sink.internal).map(|sink| &sink.name),
        ),
        source_topics,
        state_changelog_topics,
        repartition_source_topics,
        ..Default::default()
    }
}

/// Sorts topic names in the iteration order of a small Java `HashSet`.
fn to_hash_set_order(mut names: Vec<&str>) -> Vec<&str> {
    let hash = |name: &str| {
        name.bytes().fold(0_u32, |hash, byte| {
            hash.wrapping_mul(31).wrapping_add(byte.into())
        })
    };
    names.sort_by_key(|name| (hash(name) ^ (hash(name) >> 16)) % 16);
    names
}

fn apply_user_overrides(own: Vec<(&'static str, String)>, config: &Config) -> Properties {
    own.into_iter()
        .map(|(key, value)| (key.to_owned(), value))
        .chain(config.topic_configs.clone())
        .collect()
}

pub(super) fn changelog_configs(store: &StoreDescription, config: &Config) -> Properties {
    let mut configs = apply_user_overrides(store.configs(), config);
    // The changelog's retention must cover the store's window retention.
    if let Some(key) = store.retention_config() {
        configs.insert(
            key.to_owned(),
            store
                .retention_ms
                .saturating_add(config.additional_retention_ms)
                .to_string(),
        );
    }
    configs
}

fn topic(name: &str, partitions: Option<i32>, configs: Properties, config: &Config) -> TopicInfo {
    TopicInfo {
        name: name.to_owned(),
        partitions: partitions.unwrap_or(0),
        replication_factor: config.replication_factor,
        topic_configs: configs
            .into_iter()
            .map(|(key, value)| KeyValue {
                key,
                value,
                ..Default::default()
            })
            .collect(),
        ..Default::default()
    }
}
