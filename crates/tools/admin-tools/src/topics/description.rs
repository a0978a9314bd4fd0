//! A described topic, the filters of `--describe`, and its output: Kafka's lines, tables and JSON.
//!
//! Source: `TopicCommand.TopicDescription`, `TopicCommand.PartitionDescription`.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;

use ottla_cli::output::{Table, TableCell, Tone, number, paint, printable, text};
use ottla_client_core::admin::{self, Admin, ConfigEntry};
use ottla_client_core::{ClientError, TopicPartition};
use ottla_wire::protocol::error_code::ErrorCode;
use serde::Serialize;

use super::Filters;
use super::stats::{self, PartitionStats, TopicStats};

const MIN_INSYNC_REPLICAS: &str = "min.insync.replicas";

#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct TopicDescription {
    pub(super) topic: String,
    /// `None` if the brokers predate topic ids.
    topic_id: Option<String>,
    pub(super) partition_count: usize,
    pub(super) replication_factor: usize,
    /// Configs that differ from the default, in the broker's order. `None` if they are unreadable.
    #[serde(serialize_with = "as_map")]
    pub(super) configs: Option<Vec<(String, String)>>,
    #[serde(skip)]
    min_insync_replicas: usize,
    #[serde(flatten)]
    stats: Option<TopicStats>,
    partitions: Vec<PartitionDescription>,
}

#[derive(Clone, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
struct PartitionDescription {
    partition: i32,
    leader: Option<i32>,
    replicas: Vec<i32>,
    isr: Vec<i32>,
    /// Set while the partition is being reassigned.
    #[serde(flatten)]
    reassignment: Option<Reassignment>,
    /// The eligible leader replicas, or `None` if the brokers do not support ELR.
    elr: Option<Vec<i32>>,
    last_known_elr: Option<Vec<i32>>,
    #[serde(flatten)]
    stats: Option<PartitionStats>,
}

#[derive(Clone, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Reassignment {
    #[serde(skip)]
    replicas: Vec<i32>,
    adding_replicas: Vec<i32>,
    removing_replicas: Vec<i32>,
}

fn as_map<S: serde::Serializer>(
    pairs: &Option<Vec<(String, String)>>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    pairs
        .as_ref()
        .map(|pairs| {
            pairs
                .iter()
                .map(|(key, value)| (key, value))
                .collect::<BTreeMap<_, _>>()
        })
        .serialize(serializer)
}

impl TopicDescription {
    /// Combines a topic with its configs, and takes its partitions' entries from `reassignments`.
    pub(super) fn new(
        topic: admin::TopicDescription,
        entries: Option<Vec<ConfigEntry>>,
        stats: Option<TopicStats>,
        reassignments: &mut BTreeMap<TopicPartition, Reassignment>,
    ) -> TopicDescription {
        let min_insync_replicas = entries
            .iter()
            .flatten()
            .find(|entry| entry.name == MIN_INSYNC_REPLICAS)
            .and_then(|entry| entry.value.as_deref()?.parse().ok())
            .unwrap_or(1);
        let configs = entries.map(|entries| {
            entries
                .into_iter()
                .filter(|entry| !entry.is_default())
                // Kafka's tool prints "null" for a sensitive value.
                .map(|entry| (entry.name, entry.value.unwrap_or_else(|| "null".to_owned())))
                .collect()
        });

        let partitions: Vec<PartitionDescription> = topic
            .partitions
            .into_iter()
            .map(|info| PartitionDescription {
                partition: info.partition,
                leader: info.leader,
                replicas: info.replicas,
                isr: info.isr,
                reassignment: reassignments
                    .remove(&TopicPartition::new(&topic.name, info.partition)),
                elr: info.elr,
                last_known_elr: info.last_known_elr,
                stats: stats
                    .as_ref()
                    .and_then(|stats| stats.partitions.get(&info.partition).copied()),
            })
            .collect();

        TopicDescription {
            topic: topic.name,
            topic_id: (!topic.topic_id.is_zero()).then(|| topic.topic_id.to_string()),
            partition_count: partitions.len(),
            replication_factor: partitions
                .first()
                .map_or(0, PartitionDescription::replication_factor),
            configs,
            min_insync_replicas,
            stats,
            partitions,
        }
    }
}

impl PartitionDescription {
    /// Returns the target number of replicas, ignoring the extra ones during a reassignment.
    fn replication_factor(&self) -> usize {
        let Some(reassignment) = &self.reassignment else {
            return self.replicas.len();
        };
        let Reassignment {
            replicas,
            adding_replicas,
            removing_replicas,
        } = reassignment;

        let is_moving = |id: &i32| adding_replicas.contains(id) || removing_replicas.contains(id);
        if self.replicas.iter().any(is_moving) {
            replicas.len().saturating_sub(adding_replicas.len())
        } else {
            self.replicas.len()
        }
    }

    fn is_under_replicated(&self) -> bool {
        self.replication_factor() > self.isr.len()
    }

    fn is_unavailable(&self, live_brokers: &BTreeSet<i32>) -> bool {
        self.leader
            .is_none_or(|leader| !live_brokers.contains(&leader))
    }

    fn is_under_min_isr(&self, min_insync_replicas: usize) -> bool {
        self.leader.is_none() || self.isr.len() < min_insync_replicas
    }

    /// Returns whether the filters of `--describe` select this partition.
    fn passes(
        &self,
        filters: &Filters,
        min_insync_replicas: usize,
        live_brokers: &BTreeSet<i32>,
    ) -> bool {
        let is_selected = filters
            .partitions
            .as_ref()
            .is_none_or(|partitions| partitions.contains(self.partition));
        let has_state = !filters.has_partition_filter()
            || filters.under_replicated && self.is_under_replicated()
            || filters.unavailable && self.is_unavailable(live_brokers)
            || filters.under_min_isr && self.is_under_min_isr(min_insync_replicas)
            || filters.at_min_isr && self.isr.len() == min_insync_replicas;

        is_selected && has_state
    }
}

/// Removes the partitions that do not match the filters, and then topics with nothing to show.
pub(super) fn filter(
    topics: Vec<TopicDescription>,
    filters: &Filters,
    live_brokers: &BTreeSet<i32>,
) -> Vec<TopicDescription> {
    topics
        .into_iter()
        .filter_map(|mut topic| {
            // Show only topics that have config overrides, without their partitions.
            if filters.overrides {
                topic.partitions.clear();
                return (!topic.configs.as_ref()?.is_empty()).then_some(topic);
            }

            let min_insync_replicas = topic.min_insync_replicas;
            topic
                .partitions
                .retain(|partition| partition.passes(filters, min_insync_replicas, live_brokers));
            let is_filtered_out = filters.has_partition_filter() && topic.partitions.is_empty();
            (!is_filtered_out).then_some(topic)
        })
        .collect()
}

/// Returns the ongoing reassignments, or none if the request is unsupported or denied.
pub(super) async fn reassignments(
    admin: &Admin,
    topics: &[admin::TopicDescription],
) -> Result<BTreeMap<TopicPartition, Reassignment>, ClientError> {
    let partitions: Vec<TopicPartition> = topics
        .iter()
        .flat_map(|topic| {
            topic
                .partitions
                .iter()
                .map(|partition| TopicPartition::new(topic.name.clone(), partition.partition))
        })
        .collect();
    if partitions.is_empty() {
        return Ok(BTreeMap::new());
    }

    let ongoing = match admin.list_partition_reassignments(Some(&partitions)).await {
        Ok(ongoing) => ongoing,
        Err(error)
            if error.is_unsupported_version()
                || error.is(ErrorCode::ClusterAuthorizationFailed) =>
        {
            BTreeMap::new()
        }
        Err(error) => return Err(error),
    };

    let reassignments = ongoing.into_iter().map(|(partition, ongoing)| {
        let reassignment = Reassignment {
            replicas: ongoing.replicas,
            adding_replicas: ongoing.adding_replicas,
            removing_replicas: ongoing.removing_replicas,
        };
        (partition, reassignment)
    });
    Ok(reassignments.collect::<BTreeMap<_, _>>())
}

/// Formats the topics as Kafka's tool does. A partition filter omits the topic summary lines.
pub(super) fn format_plain(topics: &[TopicDescription], filters: &Filters) -> String {
    let mut lines = String::new();
    for topic in topics {
        if !filters.has_partition_filter() {
            let configs: Vec<String> = topic
                .configs
                .iter()
                .flatten()
                .map(|(key, value)| format!("{key}={value}"))
                .collect();

            let _ = write!(lines, "Topic: {}", topic.topic);
            if let Some(id) = &topic.topic_id {
                let _ = write!(lines, "\tTopicId: {id}");
            }
            let _ = writeln!(
                lines,
                "\tPartitionCount: {}\tReplicationFactor: {}\tConfigs: {}",
                topic.partition_count,
                topic.replication_factor,
                configs.join(",")
            );
        }

        for partition in &topic.partitions {
            let _ = write!(
                lines,
                "\tTopic: {}\tPartition: {}\tLeader: {}\tReplicas: {}\tIsr: {}",
                topic.topic,
                partition.partition,
                format_leader(partition),
                format_ids(&partition.replicas),
                format_ids(&partition.isr)
            );

            if let Some(reassignment) = &partition.reassignment {
                let adding = format_ids(&reassignment.adding_replicas);
                let removing = format_ids(&reassignment.removing_replicas);
                let _ = write!(
                    lines,
                    "\tAdding Replicas: {adding}\tRemoving Replicas: {removing}"
                );
            }

            let if_known = |ids: Option<&[i32]>| ids.map_or_else(|| "N/A".to_owned(), format_ids);
            let elr = if_known(partition.elr.as_deref());
            let last_known_elr = if_known(partition.last_known_elr.as_deref());
            let _ = writeln!(lines, "\tElr: {elr}\tLastKnownElr: {last_known_elr}");
        }
    }
    lines
}

/// Returns a heading, the configs and a table of the partitions for each topic.
pub(super) fn format_table(
    topics: &[TopicDescription],
    width: Option<usize>,
    color: bool,
) -> String {
    let mut drawn = String::new();
    for (at, topic) in topics.iter().enumerate() {
        if at > 0 {
            drawn.push('\n');
        }

        let _ = writeln!(drawn, "{}", heading(topic, width, color));
        for (key, value) in topic.configs.iter().flatten() {
            let _ = writeln!(drawn, "  {key}={}", printable(value));
        }
        if topic.partitions.is_empty() {
            continue;
        }

        let shows_elr = topic
            .partitions
            .iter()
            .any(|info| info.elr.as_ref().is_some_and(|elr| !elr.is_empty()));

        let mut columns = vec![
            number("PARTITION").or("PART"),
            number("LEADER"),
            text("REPLICAS"),
            text("ISR"),
        ];
        if shows_elr {
            columns.push(text("ELR"));
        }
        if topic.stats.is_some() {
            columns.extend(stats::COLUMNS);
        }
        columns.push(text("STATE"));

        let mut table = Table::new(columns);
        for partition in &topic.partitions {
            let mut cells: Vec<TableCell> = vec![
                partition.partition.into(),
                format_leader(partition).into(),
                format_ids(&partition.replicas).into(),
                format_ids(&partition.isr).into(),
            ];
            if shows_elr {
                let elr = partition.elr.as_deref().unwrap_or_default();
                cells.push(format_ids(elr).into());
            }
            if topic.stats.is_some() {
                cells.extend(partition.stats.unwrap_or_default().cells());
            }
            cells.push(state(partition, topic.min_insync_replicas));

            table.row(cells);
        }

        drawn.push_str(&table.render(width, color));
        if let Some(stats) = &topic.stats {
            drawn.push_str(&stats.summary(&topic.topic));
        }
    }
    drawn
}

/// Returns a heading such as `orders: 3 partitions, replication factor 1, id …`, wrapped to the
/// terminal's width. The name is never truncated, because it may appear in full only here.
fn heading(topic: &TopicDescription, width: Option<usize>, color: bool) -> String {
    let partitions = if topic.partition_count == 1 {
        "partition"
    } else {
        "partitions"
    };
    let mut parts = vec![
        format!("{} {partitions}", topic.partition_count),
        format!("replication factor {}", topic.replication_factor),
    ];
    parts.extend(topic.topic_id.as_ref().map(|id| format!("id {id}")));

    let mut heading = paint(&topic.topic, Tone::Strong, color) + ":";
    let mut used = topic.topic.len() + 1;
    for (at, part) in parts.iter().enumerate() {
        let comma = if at + 1 < parts.len() { "," } else { "" };
        used += 1 + part.len() + comma.len();
        if width.is_some_and(|width| used > width) {
            heading.push_str("\n ");
            used = 2 + part.len() + comma.len();
        }
        heading = heading + " " + part + comma;
    }
    heading
}

/// Returns a short status label for a partition.
fn state(partition: &PartitionDescription, min_insync_replicas: usize) -> TableCell {
    if partition.leader.is_none() {
        TableCell::with_tone("no leader", Tone::Bad)
    } else if partition.isr.len() < min_insync_replicas {
        TableCell::with_tone("under min isr", Tone::Bad)
    } else if partition.reassignment.is_some() {
        TableCell::with_tone("moving", Tone::Warning)
    } else if partition.is_under_replicated() {
        TableCell::with_tone("under replicated", Tone::Warning)
    } else {
        TableCell::with_tone("ok", Tone::Good)
    }
}

fn format_leader(partition: &PartitionDescription) -> String {
    partition
        .leader
        .map_or_else(|| "none".to_owned(), |id| id.to_string())
}

fn format_ids(ids: &[i32]) -> String {
    ids.iter()
        .map(ToString::to_string)
        .collect::<Vec<_>>()
        .join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn topic() -> TopicDescription {
        let healthy = PartitionDescription {
            leader: Some(1),
            replicas: vec![1, 2],
            isr: vec![1, 2],
            elr: Some(vec![]),
            last_known_elr: Some(vec![]),
            ..Default::default()
        };

        TopicDescription {
            topic: "t".into(),
            topic_id: Some("abc".into()),
            partition_count: 3,
            replication_factor: 2,
            configs: Some(vec![
                ("min.insync.replicas".into(), "2".into()),
                ("a".into(), "b".into()),
            ]),
            min_insync_replicas: 2,
            stats: None,
            partitions: vec![
                healthy.clone(),
                PartitionDescription {
                    partition: 1,
                    isr: vec![1],
                    elr: None,
                    last_known_elr: None,
                    ..healthy.clone()
                },
                PartitionDescription {
                    partition: 2,
                    leader: None,
                    isr: vec![],
                    elr: Some(vec![2]),
                    ..healthy
                },
            ],
        }
    }

    fn filtered_partitions(filters: Filters) -> Vec<i32> {
        let topics = filter(vec![topic()], &filters, &[1, 2].into());
        topics
            .iter()
            .flat_map(|topic| topic.partitions.iter().map(|info| info.partition))
            .collect()
    }

    #[test]
    fn plain_output_matches_kafka() {
        assert_eq!(
            format_plain(&[topic()], &Filters::default()),
            "Topic: t\tTopicId: abc\tPartitionCount: 3\tReplicationFactor: 2\tConfigs: \
             min.insync.replicas=2,a=b\n\
             \tTopic: t\tPartition: 0\tLeader: 1\tReplicas: 1,2\tIsr: 1,2\tElr: \tLastKnownElr: \n\
             \tTopic: t\tPartition: 1\tLeader: 1\tReplicas: 1,2\tIsr: 1\tElr: N/A\tLastKnownElr: \
             N/A\n\
             \tTopic: t\tPartition: 2\tLeader: none\tReplicas: 1,2\tIsr: \tElr: 2\tLastKnownElr: \n"
        );
    }

    #[test]
    fn reassigning_replicas_are_shown_but_not_counted() {
        let mut topic = topic();
        topic.partitions.truncate(1);
        topic.partitions[0].replicas = vec![1, 2, 3];
        topic.partitions[0].reassignment = Some(Reassignment {
            replicas: vec![1, 2, 3],
            adding_replicas: vec![3],
            removing_replicas: vec![1],
        });
        assert_eq!(topic.partitions[0].replication_factor(), 2);
        let filters = Filters {
            under_min_isr: true,
            ..Filters::default()
        };
        assert!(
            format_plain(&[topic], &filters)
                .contains("\tIsr: 1,2\tAdding Replicas: 3\tRemoving Replicas: 1\tElr: ")
        );
    }

    #[test]
    fn filters_choose_partitions() {
        assert_eq!(
            filtered_partitions(Filters {
                under_replicated: true,
                ..Filters::default()
            }),
            [1, 2]
        );
        assert_eq!(
            filtered_partitions(Filters {
                unavailable: true,
                ..Filters::default()
            }),
            [2]
        );
        assert_eq!(
            filtered_partitions(Filters {
                under_min_isr: true,
                ..Filters::default()
            }),
            [1, 2]
        );

        assert_eq!(
            filtered_partitions(Filters {
                at_min_isr: true,
                ..Filters::default()
            }),
            [0]
        );
        assert_eq!(
            filtered_partitions(Filters {
                overrides: true,
                ..Filters::default()
            }),
            [0; 0]
        );
    }

    #[test]
    fn heading_wraps_between_fields() {
        assert_eq!(
            heading(&topic(), Some(30), false),
            "t: 3 partitions,\n  replication factor 2, id abc"
        );
        assert_eq!(
            heading(&topic(), Some(12), false),
            "t:\n  3 partitions,\n  replication factor 2,\n  id abc"
        );
    }

    #[test]
    fn table_shows_partition_problems() {
        assert_eq!(
            format_table(&[topic()], None, false),
            "t: 3 partitions, replication factor 2, id abc\n\
             \x20 min.insync.replicas=2\n\
             \x20 a=b\n\
             PARTITION  LEADER  REPLICAS  ISR  ELR  STATE\n\
             \x20       0       1  1,2       1,2       ok\n\
             \x20       1       1  1,2       1         under min isr\n\
             \x20       2    none  1,2            2    no leader\n"
        );
    }

    #[test]
    fn json_keeps_lists_and_maps() {
        let mut topic = topic();
        topic.partitions.truncate(2);
        assert_eq!(
            serde_json::to_string(&topic).unwrap(),
            r#"{"topic":"t","topicId":"abc","partitionCount":3,"replicationFactor":2,"configs":{"a":"b","min.insync.replicas":"2"},"partitions":[{"partition":0,"leader":1,"replicas":[1,2],"isr":[1,2],"elr":[],"lastKnownElr":[]},{"partition":1,"leader":1,"replicas":[1,2],"isr":[1],"elr":null,"lastKnownElr":null}]}"#
        );
    }
}
