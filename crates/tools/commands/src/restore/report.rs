//! Reports what a restore recovers and what it cannot. A dry run prints the same report.

use std::collections::BTreeSet;
use std::io::{self, Write};

use ottla_cli::exit::Exit;
use ottla_cli::output::{Format, Table, TableCell, number, print_json, printable, text};
use ottla_cli::session::Session;
use ottla_cli::time::local_text;
use ottla_tiered_storage::backup::cluster::Backup;
use ottla_tiered_storage::backup::groups::RewoundOffset;
use ottla_tiered_storage::backup::partial_txns::PartialTxn;
use ottla_tiered_storage::backup::partition::RestoredPartition;
use ottla_tiered_storage::backup::plan::RestorePlan;
use ottla_tiered_storage::backup::sources::{AffectedConnector, SourceOffset};
use ottla_tiered_storage::backup::topic::TopicPlan;
use ottla_tiered_storage::backup::unknown::UnknownTopic;
use ottla_wire::common::errors::pluralize;
use ottla_wire::common::topic_name;
use serde_json::{Value, json};

const UNKNOWN_TOPICS_NOTICE: &str = "the unknown topics are left out, and stay in the bucket; they \
                                     were created or tiered after the last backup of the metadata, \
                                     or deleted long before. To bring one back, restore with \
                                     --add-topic ID[=NAME]";

pub(super) struct Report<'a> {
    is_dry: bool,
    old_cluster_id: &'a str,
    /// `None` in a cluster dry run, because the new id is not chosen yet.
    cluster_id: Option<&'a str>,
    time_ms: i64,
    has_stopped: bool,
    /// The restored partitions, excluding the coordinators' internal topics.
    partitions: Vec<&'a RestoredPartition>,
    groups: Vec<(String, Vec<String>)>,
    rewound: &'a [RewoundOffset],
    torn: &'a [PartialTxn],
    secrets: &'a [String],
    unknown_topics: &'a [UnknownTopic],
    connectors: &'a [AffectedConnector],
    pub(super) warnings: Vec<String>,
}

impl<'a> Report<'a> {
    pub(super) fn from_cluster_plan(plan: &'a RestorePlan, is_dry: bool) -> Report<'a> {
        let (internal, partitions): (Vec<_>, Vec<_>) = plan
            .partitions
            .iter()
            .partition(|partition| topic_name::is_internal(&partition.topic));
        let mut warnings = warnings(&plan.warnings, &plan.partitions);
        let behind: Vec<String> = internal
            .iter()
            .filter(|partition| partition.lost_offsets > 0)
            .map(|partition| partition.name().to_string())
            .collect();

        if !behind.is_empty() {
            warnings.push(format!(
                "the backup lacks the last changes of the groups in {}",
                behind.join(", ")
            ));
        }

        warnings
            .extend((!plan.unknown_topics.is_empty()).then(|| UNKNOWN_TOPICS_NOTICE.to_owned()));
        warnings.extend(plan.connectors.iter().flat_map(connector_warnings));

        Report {
            is_dry,
            has_stopped: plan.has_stopped,
            unknown_topics: &plan.unknown_topics,
            connectors: &plan.connectors,
            old_cluster_id: &plan.old_cluster_id,
            cluster_id: (!is_dry).then_some(plan.cluster_id.as_str()),
            time_ms: plan.metadata.time_ms,
            partitions,
            groups: plan.groups.clone(),
            rewound: &plan.rewound,
            torn: &plan.torn,
            secrets: &plan.metadata.withheld,
            warnings,
        }
    }

    pub(super) fn from_topic_plan(
        backup: &'a Backup,
        plan: &'a TopicPlan,
        is_dry: bool,
    ) -> Report<'a> {
        let groups = plan.offsets.iter().map(|(group, offsets)| {
            (
                group.clone(),
                offsets
                    .iter()
                    .filter(|(_, offset)| offset.has_moved)
                    .map(|(name, _)| name.to_string())
                    .collect(),
            )
        });

        Report {
            is_dry,
            old_cluster_id: &backup.cluster_id,
            cluster_id: Some(&backup.cluster_id),
            time_ms: backup.time_ms(),
            partitions: plan.partitions.iter().collect(),
            groups: groups.collect(),
            rewound: &[],
            torn: &plan.torn,
            secrets: &[],
            has_stopped: false,
            unknown_topics: &[],
            connectors: &[],
            warnings: warnings(
                &[&backup.warnings[..], &plan.warnings].concat(),
                &plan.partitions,
            ),
        }
    }

    fn local_topics(&self) -> BTreeSet<&str> {
        self.partitions
            .iter()
            .filter(|partition| partition.is_only_local)
            .map(|partition| partition.topic.as_str())
            .collect()
    }

    pub(super) fn print(&self, session: &mut Session) -> anyhow::Result<Exit> {
        if session.format() == Format::Json {
            print_json(session, &self.json())?;
            return Ok(Exit::SUCCESS);
        }

        let mut table = Table::new([
            text("TOPIC"),
            number("PARTITION"),
            number("START"),
            number("END"),
            number("LOST"),
            text("SOURCE"),
            text("MORE-LOST"),
        ]);

        for partition in &self.partitions {
            let topic = TableCell::from(&partition.topic);
            table.row([
                topic,
                partition.partition.into(),
                partition.log_start_offset.into(),
                partition.end_offset.into(),
                partition.lost_offsets.into(),
                partition.source().into(),
                (if partition.is_loss_exact {
                    "no"
                } else {
                    "unknown"
                })
                .into(),
            ]);
        }

        table.print(session)?;
        let moved = self
            .groups
            .iter()
            .filter(|(_, moved)| !moved.is_empty())
            .map(|(group, moved)| format!("{group}: {}", moved.join(", ")));
        section(
            session,
            "Groups whose offsets move to the end",
            moved.collect(),
        )?;

        let rewound = self.rewound.iter().map(|offset| {
            format!(
                "{} {}: {} goes back to {}",
                offset.group, offset.partition, offset.last, offset.restored
            )
        });
        section(
            session,
            "Groups that read again, because their output may be lost",
            rewound.collect(),
        )?;
        section(
            session,
            "Torn transactions",
            self.torn.iter().map(format_partial_txn).collect(),
        )?;

        let local = self
            .local_topics()
            .into_iter()
            .map(|topic| format!("the records of {topic}, which is neither tiered nor compacted"));
        let secrets = self
            .secrets
            .iter()
            .map(|secret| format!("{secret}, for lack of an encryption key"));
        section(session, "Not in the bucket", local.chain(secrets).collect())?;

        section(
            session,
            "Unknown topics",
            self.unknown_topics
                .iter()
                .map(format_unknown_topic)
                .collect(),
        )?;

        section(
            session,
            "Offsets of source connectors",
            self.connectors.iter().flat_map(offset_lines).collect(),
        )?;
        section(session, "Warnings", self.warnings.clone())?;

        let verb = if self.is_dry {
            "Would restore"
        } else {
            "Restored"
        };
        let partitions = pluralize(self.partitions.len(), "partition");
        let groups = pluralize(self.groups.len(), "group");
        let cluster = printable(self.old_cluster_id);
        let time = local_text(self.time_ms);
        writeln!(
            session.out,
            "\n{verb} {partitions} and {groups} of the cluster {cluster}, last backed up at {time}."
        )?;

        let since = match self.has_stopped {
            true => {
                "Its brokers stopped cleanly then. If they have run since without reaching the \
                 bucket, what they took is lost too."
            }
            false => "LOST counts only what it had by then, so more may be lost.",
        };
        writeln!(session.out, "{since}")?;
        Ok(Exit::SUCCESS)
    }

    fn json(&self) -> Value {
        let partitions = self.partitions.iter().map(|partition| {
            json!({
                "topic": partition.topic,
                "topicId": partition.topic_id.to_string(),
                "partition": partition.partition,
                "startOffset": partition.log_start_offset,
                "endOffset": partition.end_offset,
                "lostOffsets": partition.lost_offsets,
                "mayHaveLostMore": !partition.is_loss_exact,
                "source": partition.source(),
            })
        });

        let open = |open: &[(String, i64)]| {
            open.iter()
                .map(|(name, offset)| json!({"partition": name, "firstOffset": offset}))
                .collect::<Value>()
        };

        let torn = self.torn.iter().map(|transaction| {
            json!({
                "producerId": transaction.producer_id,
                "transactionalId": transaction.transactional_id,
                "cut": open(&transaction.cut),
                "undecided": open(&transaction.undecided),
                "behind": transaction.behind,
                "aborted": transaction.aborted,
            })
        });

        let rewound = self.rewound.iter().map(|offset| {
            json!({
                "group": offset.group,
                "partition": offset.partition,
                "lastOffset": offset.last,
                "restoredOffset": offset.restored,
            })
        });

        let unknown = |topic: &UnknownTopic| {
            json!({
                "topic": topic.name,
                "topicId": topic.id.to_string(),
                "partitions": topic.partitions,
                "source": topic.source(),
            })
        };
        json!({
            "dryRun": self.is_dry,
            "oldClusterId": self.old_cluster_id,
            "clusterId": self.cluster_id,
            "backupTimestampMs": self.time_ms,
            "stoppedCleanly": self.has_stopped,
            "partitions": partitions.collect::<Value>(),
            "groups": self
                .groups
                .iter()
                .map(|(group, moved)| json!({"group": group, "moved": moved}))
                .collect::<Value>(),
            "rewoundOffsets": rewound.collect::<Value>(),
            "tornTransactions": torn.collect::<Value>(),
            "notInBucket": {"topics": self.local_topics(), "secrets": self.secrets},
            "unknownTopics": self.unknown_topics.iter().map(unknown).collect::<Value>(),
            "sourceConnectors": self.connectors.iter().map(connector_json).collect::<Value>(),
            "warnings": self.warnings,
        })
    }
}

fn warnings(general: &[String], partitions: &[RestoredPartition]) -> Vec<String> {
    let mut all: Vec<String> = general
        .iter()
        .chain(partitions.iter().flat_map(|partition| &partition.warnings))
        .cloned()
        .collect();
    all.dedup();
    all
}

fn section(session: &mut Session, heading: &str, lines: Vec<String>) -> io::Result<()> {
    if !lines.is_empty() {
        writeln!(session.out, "\n{heading}:")?;
    }
    lines
        .iter()
        .try_for_each(|line| writeln!(session.out, "  {}", printable(line)))
}

fn format_unknown_topic(topic: &UnknownTopic) -> String {
    let content = match topic.source() {
        "tiered" => "segments",
        "backup" => "compacted records",
        _ => "no records",
    };
    let name = topic.name.as_deref().unwrap_or("name unknown");
    let partitions = pluralize(topic.partitions as usize, "partition");
    format!(
        "{} ({name}): the bucket has {content} of {partitions}",
        topic.id
    )
}

fn connector_json(connector: &AffectedConnector) -> Value {
    let parsed =
        |text: &String| serde_json::from_str::<Value>(text).unwrap_or_else(|_| json!(text));
    let offset = |entry: &SourceOffset| {
        json!({
            "partition": parsed(&entry.partition),
            "lastOffset": parsed(&entry.last),
            "restoredOffset": entry.restored.as_ref().map(parsed),
        })
    };
    json!({
        "connector": connector.name,
        "offsetsTopic": connector.offsets_topic,
        "topics": connector.topics,
        "offsets": connector.offsets.iter().map(offset).collect::<Value>(),
    })
}

fn offset_lines(connector: &AffectedConnector) -> Vec<String> {
    let line = |entry: &SourceOffset| {
        let change = entry
            .restored
            .as_ref()
            .map_or("is held back".to_owned(), |offset| {
                format!("goes back to {offset}")
            });
        format!(
            "{} {}: {} {change}",
            connector.name, entry.partition, entry.last
        )
    };
    connector.offsets.iter().map(line).collect()
}

fn connector_warnings(connector: &AffectedConnector) -> Vec<String> {
    let AffectedConnector {
        name,
        offsets_topic,
        topics,
        offsets,
    } = connector;
    let named = match topics.len() {
        1..=5 => topics.join(", "),
        _ => "its topics".to_owned(),
    };
    let cause =
        format!("{named} may lack records of the connector {name}, so offsets in {offsets_topic}");
    let set_back =
        format!("{cause} are set back; it writes some records again, if its source still has them");
    let held = format!(
        "{cause} are held back; it fails until you stop it and give it offsets with PATCH \
         /connectors/{name}/offsets. A Java worker only logs an error, and starts as if without \
         them"
    );

    let is_any_set_back = offsets.iter().any(|offset| offset.restored.is_some());
    let is_any_held = offsets.iter().any(|offset| offset.restored.is_none());
    is_any_set_back
        .then_some(set_back)
        .into_iter()
        .chain(is_any_held.then_some(held))
        .collect()
}

fn format_partial_txn(torn: &PartialTxn) -> String {
    let cut = torn
        .cut
        .iter()
        .map(|(name, offset)| format!("{name} ends inside the committed one from offset {offset}"));
    let undecided = torn.undecided.iter().map(|(name, offset)| {
        format!("{name} aborts the one from offset {offset}, whose outcome is unknown")
    });
    let behind = (!torn.behind.is_empty())
        .then(|| format!("{} may lack parts of its last ones", torn.behind.join(", ")));
    let aborted = (!torn.aborted.is_empty())
        .then(|| format!("its last ones are aborted in {}", torn.aborted.join(", ")));
    let name = torn
        .transactional_id
        .clone()
        .unwrap_or_else(|| format!("producer {}", torn.producer_id));
    format!(
        "{name}: {}",
        cut.chain(undecided)
            .chain(behind)
            .chain(aborted)
            .collect::<Vec<_>>()
            .join("; ")
    )
}
