//! `ottla connect resend`: writes the dead letters of a sink to their topics again.
//!
//! Invariant: each record is resent exactly once. Records and queue offsets are committed in one
//! transaction, and a second run fences the first.
//! Invariant: all dead letters are validated before any is sent. New arrivals are ignored, so a
//! record that fails again cannot cause a loop.

use std::collections::{BTreeMap, HashSet};
use std::hash::BuildHasher;
use std::io::Write;

use anyhow::Context;
use ottla_cli::args::join_names;
use ottla_cli::connect::{Connection, client_builder, connect_with_retry};
use ottla_cli::exit::{Exit, Failure};
use ottla_cli::output::{Format, print_json};
use ottla_cli::session::Session;
use ottla_client_core::admin::{ConfigResource, ListGroupsFilter};
use ottla_client_core::consumer::ConsumerGroupMetadata;
use ottla_client_core::{ClientKind, ConsumerRecord, Producer, ProducerRecord, RecordHeader};
use ottla_wire::common::escape::{line, shell_word};
use serde_json::json;

use super::queue::{ERROR_HEADER_PREFIX, Queue, header, is_pointer_only, record_time};
use crate::client::Client;
use crate::lag::partitions_of;

const PARTIAL_RESEND_HINT: &str =
    "some dead letters were not sent; run the command again to resume";
const OWN_TOPIC_HINT: &str =
    "subscribe the connector to a dedicated topic, and pass that with --to-topic";
/// The deduplication window, in dead letters. Duplicates further apart are both sent.
const DEDUP_WINDOW_RECORDS: usize = 1_000_000;
/// The default maximum size of a dead-letter record.
const MAX_LETTER_BYTES: &str = "67108864";
/// The maximum number of individual warnings about dead letters that lack their record.
const MAX_WARNINGS: usize = 10;

/// Detects duplicate dead letters. A restarted task writes another one for each bad record since
/// its last commit, which for an object store sink is its last file rotation.
#[derive(Default)]
struct Deduplicator(HashSet<(i64, u64)>);

impl Deduplicator {
    /// Remembers the original record of a dead letter, and returns whether it was seen recently.
    fn is_repeat(&mut self, record: &ConsumerRecord) -> bool {
        let Some(offset) = header(record, "offset").and_then(|offset| offset.parse::<i64>().ok())
        else {
            return false;
        };
        if self.0.len() >= DEDUP_WINDOW_RECORDS {
            self.0.clear();
        }
        // A re-created topic has different records at the same offsets.
        let content = (
            record_time(record),
            record.key.as_deref(),
            record.value.as_deref(),
        );
        let hash = self.0.hasher().hash_one((
            header(record, "topic"),
            header(record, "partition"),
            content,
        ));
        !self.0.insert((offset, hash))
    }
}

/// Warns if the sink fails on bad records, because it then retries them itself.
fn reread_warning(queue: &Queue, plan: &ResendPlan) -> Option<String> {
    let connector = &queue.connector;
    (!queue.is_tolerant && !plan.is_empty()).then(|| {
        format!(
            "'{connector}' lacks errors.tolerance=all, so it reads a bad record again by itself, \
             and would get it twice"
        )
    })
}

#[derive(Default)]
struct TargetTopic {
    count: u64,
    has_keys: bool,
    partitions: usize,
    /// Other consumer groups that have read this topic.
    other_groups: Vec<String>,
}

impl TargetTopic {
    fn duplicate_warning(&self, topic: &str) -> Option<String> {
        let groups = Some(&self.other_groups).filter(|groups| !groups.is_empty())?;
        Some(format!(
            "{} would get these records too, as readers of {topic}",
            join_names(groups, "and")
        ))
    }

    fn upserts(&self, topic: &str) -> Option<String> {
        self.has_keys.then(|| {
            format!(
                "these records are appended to {topic}, so an upsert would replace newer values \
                 with stale ones"
            )
        })
    }
}

type ResendPlan = BTreeMap<String, TargetTopic>;

/// The dead letters that cannot be resent because they only point to their records.
#[derive(Default)]
struct OmittedRecords {
    count: usize,
    /// Commands that print the first few of these records.
    commands: Vec<String>,
}

impl OmittedRecords {
    fn add(&mut self, letter: &ConsumerRecord) {
        self.count += 1;
        if self.commands.len() < MAX_WARNINGS {
            let word = |name| shell_word(&header(letter, name).unwrap_or_default()).to_string();
            let [topic, partition, offset] = ["topic", "partition", "offset"].map(word);
            self.commands.push(format!(
                "ottla consume {topic} --partition {partition} --offset {offset} --max-messages 1"
            ));
        }
    }

    fn warnings(&self) -> impl Iterator<Item = String> {
        let named = self.commands.iter().map(|command| {
            format!(
                "a record was too large for the queue, and is not sent; to see it: {}",
                line(command)
            )
        });
        let more = self.count - self.commands.len();
        named.chain((more > 0).then(|| {
            format!("{more} more are not sent; their dead-letter headers give their offsets")
        }))
    }
}

/// The pending dead letters, validated and ready to resend.
pub struct ResendJob {
    pub queue: Queue,
    plan: ResendPlan,
    omitted: OmittedRecords,
}

impl ResendJob {
    pub async fn plan(mut queue: Queue) -> anyhow::Result<ResendJob> {
        let (plan, omitted) = plan_resend(&mut queue, None).await?;
        Ok(ResendJob {
            queue,
            plan,
            omitted,
        })
    }

    /// Returns the number of records for each topic.
    pub fn counts(&self) -> Vec<(String, u64)> {
        self.plan
            .iter()
            .map(|(topic, target)| (topic.clone(), target.count))
            .collect()
    }

    /// Returns whether resending would deliver duplicates to other groups or to the sink.
    pub fn has_duplicates(&self) -> bool {
        !self.queue.is_tolerant
            || self
                .plan
                .values()
                .any(|target| !target.other_groups.is_empty())
    }

    pub fn warnings(&self) -> Vec<String> {
        let of_topics = self
            .plan
            .iter()
            .flat_map(|(topic, target)| [target.duplicate_warning(topic), target.upserts(topic)]);
        of_topics
            .flatten()
            .chain(reread_warning(&self.queue, &self.plan))
            .chain(self.omitted.warnings())
            .collect()
    }

    /// The producer's transactional id must be the queue's group.
    pub async fn send(&mut self, producer: &Producer) -> anyhow::Result<()> {
        send(&mut self.queue, producer, None, &mut self.plan)
            .await
            .context(PARTIAL_RESEND_HINT)
    }
}

async fn plan_resend(
    queue: &mut Queue,
    to_topic: Option<&str>,
) -> anyhow::Result<(ResendPlan, OmittedRecords)> {
    // The records would go to a topic of the same name in the wrong cluster, and count as sent.
    if queue.subscription.has_own_brokers {
        let connector = &queue.connector;
        let message = format!(
            "'{connector}' has consumer.override.bootstrap.servers, so it may read another cluster \
             than the worker's"
        );
        return Err(Failure::new(message)
            .advise("send its dead letters there with 'ottla copy'")
            .into());
    }
    let (mut plan, omitted) = count_by_topic(queue, to_topic).await?;
    check_target_topics(queue, &mut plan).await?;
    Ok((plan, omitted))
}

#[derive(Clone, Copy)]
pub(crate) struct ResendRequest<'a> {
    pub(crate) connector: &'a str,
    /// `None` sends each record to its original topic.
    pub(crate) to_topic: Option<&'a str>,
    pub(crate) allows_duplicates: bool,
    pub(crate) is_dry_run: bool,
}

pub(crate) async fn resend(
    session: &mut Session,
    connection: &Connection,
    client: &Client,
    request: ResendRequest<'_>,
) -> anyhow::Result<Exit> {
    let ResendRequest {
        connector,
        to_topic,
        allows_duplicates,
        is_dry_run: is_dry,
    } = request;
    let mut queue = Queue::open(session, connection, client, connector).await?;
    let (mut plan, omitted) = plan_resend(&mut queue, to_topic).await?;
    omitted.warnings().for_each(|message| session.warn(message));

    if let Some(message) = reread_warning(&queue, &plan) {
        if !allows_duplicates {
            return Err(Failure::new(message)
                .advise("if it has skipped these records, send them with --allow-duplicates")
                .into());
        }
        session.warn(message);
    }

    for (topic, target) in &plan {
        if let Some(message) = target.duplicate_warning(topic) {
            if !allows_duplicates {
                return Err(Failure::new(message)
                    .advise(format!(
                        "accept that with --allow-duplicates, or {OWN_TOPIC_HINT}"
                    ))
                    .into());
            }
            session.warn(message);
        }
        if let Some(message) = target.upserts(topic).filter(|_| !session.quiet()) {
            session.warn(message);
        }
    }

    if !plan.is_empty() && !is_dry {
        let counts = plan
            .iter()
            .map(|(topic, target)| format!("{} to {topic}", target.count));
        if !session.confirm(
            &format!(
                "Send the dead letters of '{connector}' again: {}?",
                join_names(counts, "and")
            ),
            true,
        )? {
            return Ok(Exit::FAILURE);
        }

        let config = client_builder(session, connection, ClientKind::Producer)?
            .flag("transactional.id", &queue.group);
        let config = config
            .build()?
            .or_default("max.request.size", MAX_LETTER_BYTES)?
            .or_default("buffer.memory", MAX_LETTER_BYTES)?;
        let producer: Producer = connect_with_retry(session, &config).await?;
        send(&mut queue, &producer, to_topic, &mut plan)
            .await
            .context(PARTIAL_RESEND_HINT)?;
    }

    if session.format() == Format::Json {
        let row = |(topic, target): (&String, &TargetTopic)| {
            json!({
                "topic": topic,
                "count": target.count,
                "other_groups": target.other_groups,
                "dry_run": is_dry,
            })
        };
        print_json(session, &plan.iter().map(row).collect::<Vec<_>>())?;
        return Ok(Exit::SUCCESS);
    }

    if plan.is_empty() && omitted.count == 0 {
        session.warn(format_args!(
            "no pending dead letters for '{connector}' in {}",
            queue.topic
        ));
    }

    for (topic, target) in &plan {
        writeln!(
            session.out,
            "{} {} to {}.",
            if is_dry { "Would send" } else { "Sent" },
            target.count,
            line(topic)
        )?;
    }

    Ok(Exit::SUCCESS)
}

/// Returns the topic to resend to. Headers can be forged, so the sink must subscribe to it.
fn target_topic(
    queue: &Queue,
    record: &ConsumerRecord,
    to_topic: Option<&str>,
) -> Result<String, Failure> {
    let place = || format!("the dead letter at {}:{}", record.partition, record.offset);
    let advice = "choose one topic for all records with --to-topic";
    match (to_topic, header(record, "topic")) {
        (Some(topic), _) if topic == queue.topic => Err(Failure::new(format!(
            "{topic} is the dead letter queue itself"
        ))),
        (Some(topic), _) if queue.subscription.has(topic) => Ok(topic.to_owned()),
        (Some(topic), _) => Err(Failure::new(format!(
            "'{}' does not read {topic}",
            queue.connector
        ))
        .advise("add it to the connector's topics first")),
        (None, Some(topic)) if queue.subscription.has(&topic) => Ok(topic.into_owned()),
        (None, Some(topic)) => Err(Failure::new(format!(
            "{} is from {topic}, which the connector does not read",
            place()
        ))
        .advise(advice)),
        (None, None) => Err(Failure::new(format!(
            "{} has no header that names its topic",
            place()
        ))
        .advise(advice)),
    }
}

async fn count_by_topic(
    queue: &mut Queue,
    to_topic: Option<&str>,
) -> anyhow::Result<(ResendPlan, OmittedRecords)> {
    let mut plan = ResendPlan::new();
    let mut omitted = OmittedRecords::default();
    let mut seen = Deduplicator::default();
    queue.rewind(true).await?;
    while let Some(records) = queue.next().await? {
        for record in records.iter().filter(|record| !seen.is_repeat(record)) {
            if is_pointer_only(record) {
                omitted.add(record);
                continue;
            }
            let target = plan
                .entry(target_topic(queue, record, to_topic)?)
                .or_default();
            target.count += 1;
            target.has_keys |= record.key.is_some();
        }
    }
    Ok((plan, omitted))
}

/// Finds other consumers of the topics. Rejects compacted ones, where a resend erases newer data.
async fn check_target_topics(queue: &Queue, plan: &mut ResendPlan) -> anyhow::Result<()> {
    for (topic, target) in plan.iter_mut() {
        target.partitions = partitions_of(&queue.admin, topic)
            .await
            .with_context(|| format!("cannot send to {topic}"))?
            .len();

        for (_, entries) in queue
            .admin
            .describe_configs(&[ConfigResource::topic(topic.as_str())], None, false, false)
            .await
        {
            let entries =
                entries.with_context(|| format!("cannot check whether {topic} is compacted"))?;
            if entries.iter().any(|entry| {
                entry.name == "cleanup.policy"
                    && entry
                        .value
                        .as_ref()
                        .is_some_and(|policy| policy.contains("compact"))
            }) {
                let message = format!(
                    "{topic} is compacted, so a dead letter would erase the newer record of its key"
                );
                return Err(Failure::new(message).advise(OWN_TOPIC_HINT).into());
            }
        }
    }

    if plan.is_empty() {
        return Ok(());
    }

    let listing = queue
        .admin
        .list_groups(&ListGroupsFilter::default())
        .await?;
    if let Some((_, error)) = listing.errors.into_iter().next() {
        return Err(error).context("cannot check who else reads these topics");
    }

    let readers = listing
        .groups
        .into_iter()
        .filter(|group| ["", "consumer", "streams"].contains(&group.protocol.as_str()));
    for group in readers
        .map(|group| group.group_id)
        .filter(|group| *group != queue.subscription.group)
    {
        let offsets = queue
            .admin
            .list_group_offsets(&group, None, false)
            .await
            .with_context(|| format!("cannot check what {group} reads"))?;
        for (_, target) in plan
            .iter_mut()
            .filter(|(topic, _)| offsets.keys().any(|partition| partition.topic == **topic))
        {
            target.other_groups.push(group.clone());
        }
    }

    Ok(())
}

/// Sends the records, and counts them again, because another run may have sent some meanwhile.
async fn send(
    queue: &mut Queue,
    producer: &Producer,
    to_topic: Option<&str>,
    plan: &mut ResendPlan,
) -> anyhow::Result<()> {
    // Fence any earlier run and end its transaction, so that the committed offsets are final.
    producer.init_transactions().await?;
    queue.rewind(true).await?;
    plan.values_mut().for_each(|target| target.count = 0);
    let mut seen = Deduplicator::default();
    while let Some(records) = queue.next().await? {
        if records.is_empty() {
            continue;
        }
        producer.begin_transaction()?;
        let written = write(queue, producer, &records, to_topic, plan, &mut seen).await;
        if written.is_err() {
            // An open transaction would hold up the readers of these topics until it expires.
            let _ = producer.abort_transaction().await;
        }
        written?;
    }
    Ok(())
}

/// Resends `records` in the open transaction, and commits it together with the queue's offsets.
async fn write(
    queue: &Queue,
    producer: &Producer,
    records: &[ConsumerRecord],
    to_topic: Option<&str>,
    plan: &mut ResendPlan,
    seen: &mut Deduplicator,
) -> anyhow::Result<()> {
    for record in records {
        if is_pointer_only(record) || seen.is_repeat(record) {
            continue;
        }

        let topic = target_topic(queue, record, to_topic)?;
        let target = plan.get_mut(&topic).with_context(|| {
            format!("the queue changed during the resend: new dead letter from {topic}")
        })?;
        let original_partition = header(record, "partition")
            .filter(|_| to_topic.is_none())
            .and_then(|partition| partition.parse::<i32>().ok());
        let headers: Vec<RecordHeader> = record
            .headers
            .iter()
            .filter(|header| !header.key.starts_with(ERROR_HEADER_PREFIX.as_bytes()))
            .cloned()
            .collect();

        let resent = ProducerRecord {
            topic: &topic,
            partition: original_partition.filter(|partition| {
                usize::try_from(*partition).is_ok_and(|partition| partition < target.partitions)
            }),
            timestamp: Some(record_time(record)).filter(|timestamp| *timestamp >= 0),
            key: record.key.as_deref(),
            value: record.value.as_deref(),
            headers: &headers,
        };
        // The commit fails if the record does.
        drop(producer.send(resent).await?);
        target.count += 1;
    }

    producer
        .send_offsets_to_transaction(
            &queue.after(records),
            &ConsumerGroupMetadata::new(&queue.group),
        )
        .await?;
    Ok(producer.commit_transaction().await?)
}
