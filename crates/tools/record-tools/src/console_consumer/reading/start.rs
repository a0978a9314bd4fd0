//! Finds the partitions to read, and where reading starts and ends in each.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ottla_cli::exit::Failure;
use ottla_cli::session::Session;
use ottla_client::admin::OffsetSpec;
use ottla_client::cluster::CoordinatorKind;
use ottla_client::pool::Use;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::internal::Collect;
use tokio::time::Instant;

use super::{EndReason, ReadLoop, leaderless_error, now_ms};
use crate::console_consumer::options::StartPosition;
use crate::console_consumer::partitions::{self, FoundPartitions, PartitionChoice, Source};
use crate::console_consumer::tail::{self, OffsetBounds, TailFilter};

/// The poll interval while waiting for a topic in Kafka compatibility mode.
const TOPIC_POLL_INTERVAL: Duration = Duration::from_millis(200);

impl ReadLoop<'_> {
    /// Finds the partitions and their ends, then subscribes to the topic or assigns the partitions.
    pub(super) async fn begin(
        &mut self,
        session: &mut Session,
        known: Option<FoundPartitions>,
    ) -> Result<(), EndReason> {
        let has_fixed_end = self.request.has_fixed_end();
        // Kafka's tool joins the group before the topic exists.
        let found = if self.request.by_group && self.compat && !has_fixed_end {
            FoundPartitions::default()
        } else {
            self.find(session, known).await?
        };
        if found.has_others
            && matches!(self.request.partitions, PartitionChoice::OfKey(_))
            && !session.quiet()
        {
            session.warn(format_args!(
                "reading only {}; add --all-partitions if partitions were added, or another \
                 partitioner has placed this key",
                partitions::format_partitions(&found.all)
            ));
        }
        // A member that keeps running may never need most of the leaders.
        if has_fixed_end || !self.request.by_group {
            self.open_fetch_connections(&found.all);
        }
        self.init_notices(session, &found.all).await;
        if let (StartPosition::Tail(count), false) = (self.start, self.request.by_group) {
            return self.print_tail(session, &found, count).await;
        }

        // Assign first, so that the consumer looks up its positions during the lookup of the ends.
        if !self.request.by_group {
            self.assign(session, found.all.iter().cloned().collect())
                .await?;
        }
        if has_fixed_end && self.request.by_group {
            // This only caches the coordinator. The join reports any error.
            let coordinator = self
                .consumer
                .cluster()
                .coordinator(CoordinatorKind::Group, self.assignment.group);
            let (resolved, _) = tokio::join!(self.resolve_end_offsets(&found.all), coordinator);
            resolved?;
        } else if has_fixed_end {
            self.resolve_end_offsets(&found.all).await?;
        } else if self.request.is_search
            && self.printer.progress.is_visible()
            && !self.request.by_group
        {
            let ends =
                partitions::list_offsets(self.consumer, &found.all, OffsetSpec::Latest).await?;
            self.expect(&ends.known).await?;
        }
        if self.request.by_group {
            match &self.request.source {
                Source::Topics(topics) => {
                    self.consumer.subscribe(topics.iter().map(String::as_str))?
                }
                Source::Include(pattern) => self.consumer.subscribe_pattern(pattern)?,
            }
        }
        Ok(())
    }

    /// Connects to the leaders in the background, so that the first fetch waits for no handshake.
    fn open_fetch_connections(&self, partitions: &BTreeSet<TopicPartition>) {
        let metadata = self.consumer.cluster().metadata();
        for leader in partitions
            .iter()
            .filter_map(|partition| metadata.leader(partition))
            .map(|(leader, _)| leader)
            .collect_set()
        {
            let cluster = self.consumer.cluster().clone();
            // After a failure, the fetch connects again and reports the error.
            tokio::spawn(async move { drop(cluster.connection(leader, Use::Fetch).await) });
        }
    }

    /// Assigns the partitions, and seeks to the start position.
    async fn assign(
        &self,
        session: &mut Session,
        all: Vec<TopicPartition>,
    ) -> Result<(), EndReason> {
        self.consumer.assign(all.iter().cloned());
        // The consumer resolves each partition's offset as soon as it has a leader.
        match self.start {
            // A seek would repeat the lookup that the consumer may have started already.
            StartPosition::Earliest
                if self.request.config.string("auto.offset.reset") == Some("earliest")
                    && self.assignment.group.is_empty() => {}
            StartPosition::Earliest => self.consumer.seek_to_beginning(&all)?,
            StartPosition::Latest => self.consumer.seek_to_end(&all)?,
            StartPosition::Time(time) => self.consumer.seek_to_time(&all, time)?,
            StartPosition::Offset(offset) => all
                .iter()
                .try_for_each(|partition| self.consumer.seek(partition, offset))?,
            StartPosition::AtLeast(offset) => {
                // Seeking to a deleted offset would reset the consumer to the end.
                let firsts = partitions::list_offsets(self.consumer, &all, OffsetSpec::Earliest)
                    .await?
                    .known;
                let shortened = firsts
                    .iter()
                    .filter(|(_, first)| **first > offset)
                    .map(|(partition, _)| partition.clone())
                    .collect_set();
                if !shortened.is_empty() {
                    session.warn(format_args!(
                        "offset {offset} is deleted in {}; starting at the oldest remaining record",
                        partitions::format_partitions(&shortened)
                    ));
                }
                for partition in &all {
                    match firsts.get(partition) {
                        Some(first) => self.consumer.seek(partition, offset.max(*first))?,
                        None => self
                            .consumer
                            .seek_to_beginning(std::slice::from_ref(partition))?,
                    }
                }
            }
            StartPosition::Configured | StartPosition::Tail(_) => {}
        }
        Ok(())
    }

    /// Finds the partitions to read, and reports the reason if there are none.
    async fn find(
        &mut self,
        session: &mut Session,
        mut known: Option<FoundPartitions>,
    ) -> Result<FoundPartitions, EndReason> {
        let waiting_since = Instant::now();
        loop {
            let found = if known.is_some() {
                known.take()
            } else {
                self.finder.find(self.consumer).await?
            };
            match (&self.request.source, found) {
                (
                    _,
                    Some(FoundPartitions {
                        absent: Some(TopicPartition { topic, partition }),
                        ..
                    }),
                ) if !self.compat => {
                    let failure =
                        Failure::new(format!("topic '{topic}' has no partition {partition}"));
                    return Err(EndReason::Failed(
                        failure.advise("partitions are numbered from 0").into(),
                    ));
                }
                (_, Some(found)) if !found.all.is_empty() => {
                    if !found.leaderless.is_empty() {
                        let names = partitions::format_partitions(&found.leaderless);
                        let (have, it, they) = match found.leaderless.len() {
                            1 => ("has", "its", "it is"),
                            _ => ("have", "their", "they are"),
                        };
                        session.warn(format_args!(
                            "{names} {have} no leader (is {it} broker down?); {they} read as soon \
                             as there is one"
                        ));
                    }
                    return Ok(found);
                }
                (Source::Include(_), _) if self.compat => return Ok(FoundPartitions::default()),
                (Source::Include(pattern), _) if self.request.exit_at_end => {
                    return Err(EndReason::Failed(
                        Failure::new(format!("no topic matches '{pattern}'")).into(),
                    ));
                }
                (Source::Include(pattern), _) => {
                    session.warn(format_args!(
                        "no topic matches '{pattern}' yet, waiting for one"
                    ));
                    return Ok(FoundPartitions::default());
                }
                (Source::Topics(_), None) if !self.compat => {
                    return Err(EndReason::Failed(
                        self.finder.missing_topic_error(self.consumer).await,
                    ));
                }
                (Source::Topics(_), _) => {}
            }
            if self
                .request
                .timeout
                .is_some_and(|timeout| waiting_since.elapsed() >= timeout)
            {
                return Err(EndReason::Idle);
            }
            tokio::time::sleep(TOPIC_POLL_INTERVAL).await;
        }
    }

    /// Resolves end offsets, capped by `--to`. Failed lookups are retried later.
    pub(super) async fn resolve_end_offsets(
        &mut self,
        partitions: &BTreeSet<TopicPartition>,
    ) -> Result<(), EndReason> {
        self.asked = Instant::now();
        let found =
            partitions::fetch_end_offsets(self.consumer, partitions, self.request.end_offset)
                .await?;
        if self.printer.progress.is_visible() {
            let likely_ends =
                partitions::offsets_known_before_time(self.consumer, &found.known, self.request.to)
                    .await?;
            self.expect(&likely_ends).await?;
        }
        self.unknown_ends = found.unknown;
        self.ends.get_or_insert_default().extend(found.known);
        Ok(())
    }

    /// Adds the number of offsets left before `ends` to the progress total.
    async fn expect(&mut self, ends: &BTreeMap<TopicPartition, i64>) -> Result<(), EndReason> {
        let (place, least) = match self.start {
            StartPosition::Earliest => (OffsetSpec::Earliest, 0),
            StartPosition::Offset(offset) | StartPosition::AtLeast(offset) => {
                (OffsetSpec::Earliest, offset)
            }
            StartPosition::Time(time) => (OffsetSpec::Timestamp(time), 0),
            StartPosition::Configured | StartPosition::Latest | StartPosition::Tail(_) => {
                return Ok(());
            }
        };
        let starts = partitions::list_offsets(self.consumer, ends.keys(), place)
            .await?
            .known;
        let length = |(partition, end): (&TopicPartition, &i64)| {
            starts
                .get(partition)
                .filter(|start| **start >= 0)
                .map_or(0, |start| (end - least.max(*start)).max(0).unsigned_abs())
        };
        self.printer
            .progress
            .add_to_total(ends.iter().map(length).sum());
        Ok(())
    }

    /// Prints the last records of all partitions together, then sets the positions after them.
    async fn print_tail(
        &mut self,
        session: &mut Session,
        found: &FoundPartitions,
        count: i64,
    ) -> Result<(), EndReason> {
        let all = &found.all;
        let mut ends =
            partitions::fetch_end_offsets(self.consumer, all, self.request.end_offset).await?;
        if let Some(to) = self.request.to.filter(|to| *to <= now_ms()) {
            tail::clamp_ends_to_time(self.consumer, &mut ends.known, to).await?;
        }
        let beginnings =
            partitions::list_offsets(self.consumer, ends.known.keys(), OffsetSpec::Earliest)
                .await?;
        let extent = |(partition, beginning): (TopicPartition, i64)| {
            let end = ends.known.get(&partition).copied().unwrap_or(beginning);
            (partition, OffsetBounds { beginning, end })
        };
        let extents = beginnings.known.into_iter().map(extent).collect_map();
        let count = usize::try_from(count).unwrap_or_default();
        let (decoding, search, progress) = (
            self.printer.decoding.as_deref_mut(),
            &mut self.printer.search,
            &mut self.printer.progress,
        );
        let sieve = TailFilter {
            filter: &self.request.filter,
            decoding,
            search,
            progress,
            skips_errors: self.request.skip_errors,
        };
        let last = tail::last_records(self.consumer, &extents, count, sieve).await?;
        // Report and reset the counters now, since printing filters these records again.
        self.print_search_hints(session, false);
        let printed = self.printer.print_all(session, &last).await;
        self.printer.search.restart();
        printed?;
        let missing: BTreeSet<TopicPartition> = all
            .iter()
            .filter(|partition| !extents.contains_key(partition))
            .cloned()
            .collect_set();
        if self.request.has_fixed_end() {
            return Err(if missing.is_empty() {
                EndReason::Done
            } else {
                EndReason::Failed(leaderless_error(&missing))
            });
        }
        // There was already a warning about leaderless partitions.
        if !missing.is_subset(&found.leaderless) {
            session.warn(format_args!(
                "only new records are read from {}: no leader responded",
                partitions::format_partitions(&missing)
            ));
        }
        self.consumer.assign(all.iter().cloned());
        extents
            .iter()
            .try_for_each(|(partition, extent)| self.consumer.seek(partition, extent.end))?;
        missing
            .into_iter()
            .try_for_each(|partition| self.consumer.seek_to_end(&[partition]))?;
        Ok(())
    }
}
