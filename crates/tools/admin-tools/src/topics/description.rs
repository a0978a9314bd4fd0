//! Prints listed and described topics: Kafka's lines, tables and JSON.
//!
//! Source: `TopicCommand.TopicDescription`, `TopicCommand.PartitionDescription`.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io::Write as _;
use std::time::Duration;

use indicatif::{HumanBytes, HumanCount, HumanDuration};
use ottla_cli::output::{
    Elide, Format, Table, TableCell, Tone, number, or_dash, paint, print_json, printable, text,
};
use ottla_cli::report::Report;
use ottla_cli::session::Session;
use ottla_cli::units;
use ottla_client_core::metadata::{Metadata, TopicMetadata};
use ottla_operations::topics::describe::{Filters, PartitionDescription, TopicDescription};
use ottla_operations::topics::stats::{GroupSummary, TopicStats, Totals};
use ottla_wire::common::topic_owner::TopicOwner;

use ottla_wire::common::errors::pluralize_with_commas;

const MAX_GROUPS: usize = 10;

type Listing<'a> = (&'a TopicMetadata, &'a Totals);

/// Prints the names, or the topics with their statistics. A table has the user's topics, and a
/// second one the internal topics of the brokers and services.
pub(super) fn print_list(
    session: &mut Session,
    names: &[String],
    stats: &BTreeMap<String, TopicStats>,
    metadata: &Metadata,
) -> anyhow::Result<()> {
    let listings = stats
        .iter()
        .filter_map(|(name, stats)| Some((&**metadata.topic(name)?, &stats.totals)));

    match session.format() {
        // Kafka's tool prints an empty line if there is no topic.
        Format::Plain => writeln!(session.out, "{}", names.join("\n"))?,
        Format::Json => list_report(&Vec::from_iter(listings), false).print(session)?,
        Format::Table => {
            let exists = |name: &str| metadata.topic(name).is_some();
            let (internal, own): (Vec<_>, Vec<_>) = listings.partition(|(topic, _)| {
                topic.is_internal || TopicOwner::from_name(&topic.name, &exists).is_some()
            });

            // Without any topic, the first table is printed empty.
            if !own.is_empty() || internal.is_empty() {
                list_report(&own, false).print(session)?;
            }
            if !internal.is_empty() {
                if !own.is_empty() {
                    writeln!(session.out)?;
                }
                list_report(&internal, true).print(session)?;
            }
        }
    }
    Ok(())
}

fn list_report<'a>(topics: &'a [Listing<'a>], are_internal: bool) -> Report<'a, Listing<'a>> {
    let (title, tone) = if are_internal {
        ("INTERNAL TOPIC", Tone::Quiet)
    } else {
        ("TOPIC", Tone::Normal)
    };

    Report::new(topics)
        .column("topic", text(title).cut(Elide::Middle), |(topic, _)| {
            &topic.name
        })
        .shown_as(move |(topic, _)| TableCell::with_tone(&topic.name, tone))
        .json_only("topicId", |(topic, _)| {
            (!topic.id.is_zero()).then(|| topic.id.to_string())
        })
        .column(
            "partitionCount",
            number("PARTITIONS").or("PARTS"),
            |(topic, _)| topic.partitions.len(),
        )
        .column(
            "replicationFactor",
            number("REPLICAS").or("REPL"),
            |(topic, _)| {
                topic
                    .partitions
                    .first()
                    .map_or(0, |info| info.replicas.len())
            },
        )
        .json_only("internal", |(topic, _)| topic.is_internal)
        .column("records", number("RECORDS"), |(_, totals)| totals.records)
        .shown_as(|(_, totals)| or_dash(&totals.records.map(HumanCount)))
        .column("sizeBytes", number("SIZE"), |(_, totals)| totals.size_bytes)
        .shown_as(|(_, totals)| or_dash(&totals.size_bytes.map(format_size)))
}

pub(super) fn print(
    session: &mut Session,
    mut topics: Vec<TopicDescription>,
    filters: &Filters,
) -> anyhow::Result<()> {
    let text = match session.format() {
        Format::Json => return print_json(session, &topics),
        Format::Plain => format_plain(&topics, filters),
        Format::Table => {
            let configs = topics.iter_mut().flat_map(|topic| &mut topic.configs);
            for (name, value) in configs.flatten() {
                let readable = units::format_with_unit(name, value);
                value.extend(readable.map(|readable| format!(" ({readable})")));
            }
            session.complete_commands(&format_table(&topics, session.width(), session.color()))
        }
    };
    Ok(session.out.write_all(text.as_bytes())?)
}

/// Formats the topics as Kafka's tool does. A partition filter omits the topic summary lines.
fn format_plain(topics: &[TopicDescription], filters: &Filters) -> String {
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
fn format_table(topics: &[TopicDescription], width: Option<usize>, color: bool) -> String {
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

        drawn.push_str(&partition_table(topic).render(width, color));
        if let Some(stats) = &topic.stats {
            drawn.push_str(&summary(stats, &topic.topic));
        }
    }
    drawn
}

fn partition_table(topic: &TopicDescription) -> Table {
    let elr = |info: &PartitionDescription| format_ids(info.elr.as_deref().unwrap_or_default());
    let stats = |info: &PartitionDescription| info.stats.unwrap_or_default();
    let has_stats = topic.stats.is_some();

    Report::new(&topic.partitions)
        .table_only(number("PARTITION").or("PART"), |info| info.partition)
        .table_only(number("LEADER"), format_leader)
        .table_only(text("REPLICAS"), |info| format_ids(&info.replicas))
        .table_only(text("ISR"), |info| format_ids(&info.isr))
        .table_only(text("ELR"), elr)
        .shown_if(topic.partitions.iter().any(|info| !elr(info).is_empty()))
        .table_only(number("FIRST"), |info| or_dash(&stats(info).first_offset))
        .shown_if(has_stats)
        .table_only(number("END"), |info| or_dash(&stats(info).end_offset))
        .shown_if(has_stats)
        .table_only(number("SIZE").optional(), |info| {
            or_dash(&stats(info).size_bytes.map(format_size))
        })
        .shown_if(has_stats)
        .table_only(number("LAST-WRITE").optional(), |info| {
            or_dash(&stats(info).age_ms.map(format_age))
        })
        .shown_if(has_stats)
        .table_only(text("STATE"), |info| state(info, topic.min_insync_replicas))
        .table()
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
    } else if partition.isr.len() < partition.effective_min_isr(min_insync_replicas) {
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

/// Returns the lines below a topic's partitions: its totals, and its consumer groups.
fn summary(stats: &TopicStats, topic: &str) -> String {
    let records = match stats.totals.records {
        None => "unknown".to_owned(),
        Some(0) => "no records".to_owned(),
        Some(count) => format!("up to {}", pluralize_with_commas(count, "record")),
    };

    // `None` sorts first, so one unknown age makes the result unknown.
    let newest_age_ms = stats
        .partitions
        .values()
        .filter(|stats| stats.records() != Some(0))
        .map(|stats| stats.age_ms)
        .min()
        .flatten();

    let mut totals = vec![records];
    totals.extend(stats.totals.size_bytes.map(format_size));
    totals.extend(newest_age_ms.map(|ms| format!("last write {}", format_age(ms))));

    let groups = match stats.groups.as_deref() {
        None => format!(" unknown; run 'ottla lag -t {topic}'"),
        Some([]) => " none found".to_owned(),
        Some(groups) => {
            let mut lines: String = groups
                .iter()
                .take(MAX_GROUPS)
                .map(|GroupSummary { group, summary }| {
                    format!("\n  {}: {}", printable(group), printable(summary))
                })
                .collect();
            let more = groups.len().saturating_sub(MAX_GROUPS);
            if more > 0 {
                lines += &format!("\n  and {more} more; run 'ottla lag -t {topic}'");
            }
            lines
        }
    };

    format!("Total: {}\nConsumer groups:{groups}\n", totals.join(", "))
}

fn format_size(bytes: i64) -> String {
    HumanBytes(bytes.max(0).unsigned_abs()).to_string()
}

fn format_age(ms: i64) -> String {
    let duration = HumanDuration(Duration::from_millis(ms.unsigned_abs()));
    if ms <= -1000 {
        format!("in {duration:#}")
    } else {
        format!("{duration:#} ago")
    }
}

#[cfg(test)]
mod tests {
    use ottla_operations::topics::describe::{Reassignment, filter};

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
    fn the_min_isr_is_capped_at_the_number_of_replicas() {
        let mut topic = topic();
        topic.min_insync_replicas = 3;
        topic.partitions.truncate(1);
        assert!(format_table(std::slice::from_ref(&topic), None, false).ends_with(" ok\n"));

        for uncapped_min_isr in [false, true] {
            let filters = Filters {
                under_min_isr: true,
                uncapped_min_isr,
                ..Filters::default()
            };
            let listed = filter(vec![topic.clone()], &filters, &[1, 2].into());
            assert_eq!(!listed.is_empty(), uncapped_min_isr);
        }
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
