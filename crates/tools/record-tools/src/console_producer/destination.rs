//! Checks that the records' target topics and partitions exist, and would keep the records.
//!
//! Invariant: predictable failures are reported before sending anything, to avoid partial copies.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anyhow::Context;
use ottla_cli::exit::Failure;
use ottla_cli::propagation::{CommittedChanges, ExpectedTopic};
use ottla_cli::retry_notices::{self, RetryKind};
use ottla_cli::session::Session;
use ottla_cli::time;
use ottla_client_core::ClientError;
use ottla_client_core::admin::{Admin, ConfigResource, NewPartitions};
use ottla_client_core::cluster::{AutoCreate, Topics};
use ottla_client_core::metadata::TopicMetadata;
use ottla_client_core::producer::{Producer, ProducerRecord};
use ottla_operations::produce;
use ottla_wire::common::clock::{Clock, SystemClock};
use ottla_wire::common::{suggest, topic_name};
use ottla_wire::protocol::error_code::ErrorCode;

use super::request::{MissingTopic, Request};
use crate::topic_wait::wait_for_topic;

/// The minimum record age that triggers a check of the topic's retention.
const RETENTION_CHECK_AGE_MS: i64 = 60_000;
/// How many topics are looked up one by one.
const MAX_SINGLE_LOOKUPS: usize = 8;

/// A record whose destination must be checked before it is sent.
#[derive(Clone, Copy)]
pub(super) struct PendingRecord<'a> {
    pub(super) record: ProducerRecord<'a>,
    pub(super) line: u64,
    /// The topic that a JSON record was exported from.
    pub(super) exported_from: Option<&'a str>,
    /// The same topic, unless `--partition` overrides the partitions of the input.
    pub(super) partition_source: Option<&'a str>,
    /// How many records were sent before this one.
    pub(super) sent: u64,
    /// How many partitions the whole input needs, if that is known in advance.
    pub(super) needed: Option<i32>,
}

pub(super) struct Destination<'a> {
    producer: &'a Producer,
    request: &'a Request,
    /// Whether to say that the brokers have auto-created a topic.
    announces_creation: bool,
    /// The topic of the last record, and how many partitions it has.
    known: Option<(String, i32)>,
    /// The timestamp below which a record for the current topic needs a retention check.
    oldest: i64,
    /// The retention cutoff timestamp of each topic whose retention is known.
    kept_since: BTreeMap<String, i64>,
    /// Whether each topic that a dry run has looked up is compacted.
    compacted: BTreeMap<String, bool>,
    /// The topics created by this run, to which partitions may be added.
    created: BTreeSet<String>,
    /// How often a topic's metadata was not cached.
    lookups: usize,
}

impl<'a> Destination<'a> {
    pub(super) fn new(
        producer: &'a Producer,
        request: &'a Request,
        announces_creation: bool,
    ) -> Destination<'a> {
        Destination {
            producer,
            request,
            announces_creation,
            known: None,
            oldest: i64::MIN,
            kept_since: BTreeMap::new(),
            compacted: BTreeMap::new(),
            created: BTreeSet::new(),
            lookups: 0,
        }
    }

    /// Returns the partition count of the last record's topic, unless a dry run would create it.
    pub(super) fn known_partition_count(&self) -> Option<usize> {
        let (topic, count) = self.known.as_ref()?;
        (!self.created.contains(topic)).then_some(*count as usize)
    }

    /// Returns whether this run has created the topic, or would do so.
    pub(super) fn is_new(&self, topic: &str) -> bool {
        self.created.contains(topic)
    }

    /// Returns whether the topic is known to be compacted, and so rejects records without a key.
    pub(super) async fn requires_keys(&mut self, topic: &str) -> bool {
        if !self.compacted.contains_key(topic) {
            let is_compacted = produce::is_compacted(&self.admin(), topic).await;
            self.compacted.insert(topic.to_owned(), is_compacted);
        }
        self.compacted[topic]
    }

    /// Returns whether the record can skip the topic, partition and retention checks.
    pub(super) fn is_known(&self, record: &ProducerRecord<'_>) -> bool {
        let Some((topic, count)) = &self.known else {
            return false;
        };

        topic == record.topic
            && record.partition.is_none_or(|partition| partition < *count)
            && record
                .timestamp
                .is_none_or(|timestamp| timestamp >= self.oldest)
    }

    /// Checks that the record's topic and partition exist, fetching metadata once per topic.
    pub(super) async fn check(
        &mut self,
        session: &mut Session,
        pending: &PendingRecord<'_>,
    ) -> anyhow::Result<()> {
        let topic = pending.record.topic;
        self.check_age(pending).await?;

        let mut count = match &self.known {
            Some((name, count)) if name == topic => *count,
            _ => self.find_or_create(session, pending).await?,
        };

        if let Some(partition) = pending.record.partition
            && partition >= count
        {
            // Add partitions only to a topic that this run created, and only for imported records.
            if !self.created.contains(topic) || pending.partition_source.is_none() {
                return Err(
                    too_few_partitions(self.request, pending, count, partition + 1, None).into(),
                );
            }

            count = partition + 1;
            self.add_partitions(session, topic, count).await?;
            if !session.quiet() {
                session.warn(format_args!(
                    "new topic '{topic}' has {count} partitions now, to match the input records"
                ));
            }
        }

        self.known = Some((topic.to_owned(), count));
        self.oldest = self.check_age(pending).await?;
        Ok(())
    }

    /// Refuses a record that is already past its topic's retention, without creating that topic.
    /// Returns the timestamp below which later records must be checked.
    pub(super) async fn check_age(&mut self, pending: &PendingRecord<'_>) -> anyhow::Result<i64> {
        if self.request.allows_cleanup {
            return Ok(i64::MIN);
        }

        let topic = pending.record.topic;
        let now = SystemClock::new().now_ms();
        let timestamp = pending.record.timestamp.unwrap_or(now);
        let known_cutoff = self.kept_since.get(topic).copied();
        let safe_since = known_cutoff.unwrap_or(now - RETENTION_CHECK_AGE_MS);
        if timestamp >= safe_since {
            return Ok(safe_since);
        }

        let admin = self.admin();
        let exists = self.exists(topic).await?;
        let retention_ms = if exists {
            produce::retention_ms(&admin, topic).await
        } else {
            let given = &self.request.topic_configs;
            produce::planned_retention_ms(&admin, topic, pending.exported_from, given).await
        };

        let cutoff_ms = retention_ms.map_or(i64::MIN, |ms| now.saturating_sub(ms));
        if let Some(retention_ms) = retention_ms.filter(|_| timestamp < cutoff_ms) {
            let remedy = match (exists, self.request.suggests_short_commands) {
                (false, _) => "add --config retention.ms=-1".to_owned(),
                (true, true) => format!("run 'ottla configs set topic {topic} retention.ms=-1'"),
                (true, false) => {
                    format!(
                        "run 'kafka-configs --alter --topic {topic} --add-config retention.ms=-1'"
                    )
                }
            };
            let problem = format!(
                "topic '{topic}' would delete the record of {}, which is older than its \
                 retention.ms={retention_ms} ({})",
                time::local_text(timestamp),
                sent_so_far(pending.sent)
            );
            let advice = format!("{remedy} to keep such records, or add --allow-cleanup");
            return Err(Failure::new(problem).advise(advice).into());
        }

        self.kept_since.insert(topic.to_owned(), cutoff_ms);
        Ok(cutoff_ms)
    }

    fn admin(&self) -> Admin {
        Admin::new(self.producer.cluster().clone())
    }

    /// Returns whether the topic exists, or an error if it is missing and must not be created.
    pub(super) async fn exists(&mut self, topic: &str) -> anyhow::Result<bool> {
        let needs_topic = self.request.missing_topic == MissingTopic::Fail;
        match self.look_up(topic).await {
            Err(error) if error.is(ErrorCode::UnknownTopicOrPartition) && needs_topic => {
                let advice = match self.similar_topic(topic).await {
                    Some(similar) => format!("did you mean '{similar}'? If not, add --create"),
                    None => {
                        format!("add --create, or create it with 'ottla topics create {topic}'")
                    }
                };
                Err(Failure::new(format!("topic '{topic}' does not exist"))
                    .with_code(ErrorCode::UnknownTopicOrPartition)
                    .advise(advice)
                    .into())
            }
            Err(error) if error.is(ErrorCode::UnknownTopicOrPartition) => Ok(false),
            // Fail now, because the next request would auto-create a missing topic.
            Err(error) if needs_topic || self.request.is_dry_run => {
                Err(anyhow::Error::from(error).context(format!("topic '{topic}'")))
            }
            // The next request reports other errors.
            Ok(_) | Err(_) => Ok(true),
        }
    }

    /// Returns how many partitions the topic has. Creates a missing topic if the brokers allow it.
    async fn find_or_create(
        &mut self,
        session: &mut Session,
        pending: &PendingRecord<'_>,
    ) -> anyhow::Result<i32> {
        let topic = pending.record.topic;
        let exists = self.exists(topic).await?;
        if self.request.is_dry_run && !exists {
            if self.created.insert(topic.to_owned()) {
                session.warn(format_args!(
                    "would create topic '{topic}', if the brokers allow it"
                ));
            }
            // The partition count of a new topic is not known in advance.
            return Ok(i32::MAX);
        }

        // An internal topic needs the settings that only its coordinator gives it.
        let configs = &self.request.topic_configs;
        let creates_topic =
            self.request.missing_topic == MissingTopic::Create || !configs.is_empty();
        if !exists && creates_topic && !topic_name::is_internal(topic) {
            retry_notices::ignore(RetryKind::MissingTopic);
            Box::pin(produce::create_topic(self.producer, topic, configs))
                .await
                .with_context(|| format!("cannot create topic '{topic}'"))?;
        }
        let max_block = self.request.config.millis("max.block.ms");
        let count = wait_for_topic(session, self.producer, topic, max_block).await?;

        // Records with explicit partitions need the source topic's partition count.
        let source_count = match pending.partition_source {
            Some(source) if pending.record.partition.is_some() && source != topic => {
                self.partition_count(source).await
            }
            _ => None,
        };
        let scanned_count = pending
            .needed
            .filter(|_| pending.partition_source.is_some());
        let larger_count = source_count
            .max(scanned_count)
            .filter(|needed| *needed > count);

        if exists {
            let Some(needed) = larger_count else {
                return Ok(count);
            };
            let source = source_count.and(pending.partition_source);
            return Err(too_few_partitions(self.request, pending, count, needed, source).into());
        }

        // The brokers have just created the topic, so it may be adapted to the records.
        self.created.insert(topic.to_owned());
        // The planned retention was the controller's default, and the brokers may have another.
        self.kept_since.remove(topic);
        if let Some(source) = pending.exported_from
            && source != topic
        {
            self.copy_configs(session, source, topic).await?;
        }

        if let Some(needed) = larger_count {
            self.add_partitions(session, topic, needed).await?;
            if !session.quiet() {
                session.warn(format_args!(
                    "created topic '{topic}' with {needed} partitions, to match the input records"
                ));
            }
            return Ok(needed);
        }

        if self.announces_creation {
            let suggestion = match self.similar_topic(topic).await {
                Some(similar) if pending.partition_source != Some(similar.as_str()) => {
                    format!("; did you mean '{similar}'?")
                }
                _ => String::new(),
            };
            session.warn(format_args!("created topic '{topic}'{suggestion}"));
        }
        Ok(count)
    }

    /// Gives a new topic the configs of the topic that its records were exported from.
    async fn copy_configs(
        &self,
        session: &mut Session,
        source: &str,
        topic: &str,
    ) -> Result<(), Failure> {
        let admin = self.admin();
        let given = &self.request.topic_configs;
        let copied = produce::copy_configs(&admin, source, topic, given).await;
        let changes = copied.map_err(|error| {
            let tool = if self.request.suggests_short_commands {
                "'ottla configs set'"
            } else {
                "kafka-configs"
            };
            Failure::new(format!(
                "failed to copy the configs of '{source}' to new topic '{topic}': {error}"
            ))
            .advise(format!("set them with {tool}, then send the records again"))
        })?;
        if changes.is_empty() {
            return Ok(());
        }

        let names: Vec<&str> = changes.iter().map(|change| &*change.name).collect();
        let names = names.join(", ");
        let committed = CommittedChanges {
            topic_configs: BTreeMap::from([(ConfigResource::topic(topic), changes)]),
            ..Default::default()
        };
        committed.wait_for_brokers(session, &admin).await;

        if !session.quiet() {
            session.warn(format_args!(
                "new topic '{topic}' has the configs of '{source}': {names}"
            ));
        }
        Ok(())
    }

    pub(super) async fn partition_count(&mut self, topic: &str) -> Option<i32> {
        let found = self.look_up(topic).await.ok()?;
        i32::try_from(found.partitions.len()).ok()
    }

    /// Returns a topic's metadata. After several topics it fetches that of all at once, because
    /// each response makes the client copy its whole cache.
    async fn look_up(&mut self, topic: &str) -> Result<Arc<TopicMetadata>, ClientError> {
        let cluster = self.producer.cluster();
        if cluster.metadata().topic(topic).is_none() {
            self.lookups += 1;
            if self.lookups == MAX_SINGLE_LOOKUPS {
                // After an error, the topics are still looked up one by one.
                let _ = cluster.refresh(Topics::All, AutoCreate::Never).await;
            }
        }
        cluster.topic(topic, AutoCreate::Never).await
    }

    /// Returns the existing topic with the most similar name.
    async fn similar_topic(&self, topic: &str) -> Option<String> {
        let known = self.admin().list_topics().await.ok()?;
        let names = known.iter().map(|listing| listing.name.as_str());
        suggest::closest(topic, names.filter(|name| *name != topic)).map(str::to_owned)
    }

    /// Adds partitions to a topic that was created for these records.
    async fn add_partitions(
        &self,
        session: &mut Session,
        topic: &str,
        count: i32,
    ) -> anyhow::Result<()> {
        let new = BTreeMap::from([(
            topic.to_owned(),
            NewPartitions {
                total_count: count,
                assignments: None,
            },
        )]);
        let added = self
            .admin()
            .create_partitions(&new, false)
            .await
            .remove(topic);
        if let Some(Err(error)) = added {
            return Err(anyhow::Error::from(error)
                .context(format!("cannot add partitions to topic '{topic}'")));
        }

        CommittedChanges::of_topic(topic, ExpectedTopic::MinPartitions(count))
            .wait_for_brokers(session, &self.admin())
            .await;
        self.producer.cluster().forget_topic(topic);
        Ok(())
    }
}

/// Returns the error for a topic with `count` partitions. `source` is the topic that the records
/// come from, if its partition count is known.
fn too_few_partitions(
    request: &Request,
    pending: &PendingRecord<'_>,
    count: i32,
    needed: i32,
    source: Option<&str>,
) -> Failure {
    let PendingRecord {
        record, line, sent, ..
    } = pending;
    let topic = record.topic;
    let plural = if count == 1 { "" } else { "s" };

    let so_far = sent_so_far(*sent);

    let why = match source {
        Some(source) => format!("its records come from '{source}', which has {needed}"),
        None if *sent == 0 && pending.partition_source.is_some() => format!(
            "its records name partitions up to {}, counted from 0",
            needed - 1
        ),
        None => format!("line {line} names partition {}, counted from 0", needed - 1),
    };

    let failure = Failure::new(format!(
        "topic '{topic}' has {count} partition{plural}, but {why} ({so_far})"
    ));
    let alter = if request.suggests_short_commands {
        "ottla topics alter"
    } else {
        "kafka-topics --alter --topic"
    };
    let advice = format!("add partitions with '{alter} {topic} --partitions {needed}'");
    failure.advise(if pending.partition_source.is_some() {
        format!("{advice}, or let keys choose them with --repartition")
    } else {
        advice
    })
}

/// Says how much of the input was sent before an error.
pub(super) fn sent_so_far(sent: u64) -> String {
    match sent {
        0 => "nothing was sent".to_owned(),
        1 => "1 record was sent before".to_owned(),
        sent => format!("{sent} records were sent before"),
    }
}
