//! Finds the partitions to read, and where reading starts and ends in each.

use std::collections::{BTreeMap, BTreeSet};

use ottla_cli::exit::Failure;
use ottla_cli::session::Session;
use ottla_client_core::admin::OffsetSpec;
use ottla_client_core::cluster::CoordinatorKind;
use ottla_client_core::pool::Use;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::error_code::ErrorCode;
use tokio::time::Instant;

use super::{EndReason, ReadLoop, leaderless_error};
use crate::console_consumer::partitions::{self, FoundPartitions, Source};
use crate::console_consumer::request::{GroupRole, StartPosition};
use crate::console_consumer::tail;
use crate::console_consumer::waiting::TOPIC_POLL_INTERVAL;

impl ReadLoop<'_> {
    /// Finds the partitions and their ends, then subscribes to the topic or assigns the partitions.
    pub(super) async fn begin(
        &mut self,
        session: &mut Session,
        known: Option<FoundPartitions>,
    ) -> Result<(), EndReason> {
        let by_group = self.request.by_group();
        let has_fixed_end = self.request.has_fixed_end();
        let found = if self.request.joins_before_topic_exists() && !has_fixed_end {
            FoundPartitions::default()
        } else {
            self.wait_for_partitions(session, known).await?
        };

        // A member that keeps running may never need most of the leaders.
        if has_fixed_end || !by_group {
            self.open_fetch_connections(&found.all);
        }
        self.init_notices(&found.all).await;

        if by_group {
            if has_fixed_end {
                // This only caches the coordinator. The join reports any error.
                let cluster = self.consumer.cluster();
                let coordinator =
                    cluster.coordinator(CoordinatorKind::Group, self.assignment.group);
                let (resolved, _) = tokio::join!(self.resolve_end_offsets(&found.all), coordinator);
                resolved?;
            }
            self.check_members(session).await?;

            match &self.request.source {
                Source::Topics(topics) => {
                    self.consumer.subscribe(topics.iter().map(String::as_str))?
                }
                Source::Include(pattern) => self.consumer.subscribe_pattern(pattern)?,
            }
            return Ok(());
        }

        if let StartPosition::Tail(count) = self.start {
            return self.print_tail(session, &found, count).await;
        }

        // Assign first, so that the consumer looks up its positions during the lookup of the ends.
        self.assign(session, found.all.iter().cloned().collect())
            .await?;
        if self.request.group == GroupRole::Observer {
            self.start_as_group_would(session, &found.all).await?;
        }

        if has_fixed_end {
            self.resolve_end_offsets(&found.all).await?;
        } else if self.request.is_search && self.printer.progress.is_visible() {
            let ends =
                partitions::list_offsets(self.consumer, &found.all, OffsetSpec::Latest).await?;
            self.add_to_progress_total(&ends.known).await?;
        }
        Ok(())
    }

    /// Starts `--peek` where a member would in the partitions without an offset. Warns if the group
    /// has no offsets at all, as when its name is misspelt.
    async fn start_as_group_would(
        &mut self,
        session: &mut Session,
        partitions: &BTreeSet<TopicPartition>,
    ) -> Result<(), EndReason> {
        let asked = Vec::from_iter(partitions.iter().cloned());
        let committed = self.consumer.committed(&asked).await?;
        if !self.request.config.is_set("auto.offset.reset") {
            let topics = BTreeSet::from_iter(committed.keys().map(|partition| &partition.topic));
            for partition in partitions {
                if topics.contains(&partition.topic) && !committed.contains_key(partition) {
                    self.consumer
                        .seek_to_beginning(std::slice::from_ref(partition))?;
                }
            }
        }

        if !committed.is_empty() {
            self.notices.had_offsets = Some(true);
        } else if !asked.is_empty() && !session.quiet() {
            session.warn(format_args!(
                "group '{}' has no committed offsets for {}, so reading starts at the {} offset",
                self.assignment.group,
                partitions::format_partitions(partitions),
                self.request
                    .config
                    .string("auto.offset.reset")
                    .unwrap_or_default()
            ));
        }
        Ok(())
    }

    /// Connects to the leaders in the background, so that the first fetch waits for no handshake.
    fn open_fetch_connections(&self, partitions: &BTreeSet<TopicPartition>) {
        let metadata = self.consumer.cluster().metadata();
        let leaders = partitions
            .iter()
            .filter_map(|partition| metadata.leader(partition))
            .map(|(leader, _)| leader)
            .collect::<BTreeSet<_>>();

        for leader in leaders {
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
                let log_starts =
                    partitions::list_offsets(self.consumer, &all, OffsetSpec::Earliest)
                        .await?
                        .known;

                let truncated = log_starts
                    .iter()
                    .filter(|(_, log_start)| **log_start > offset)
                    .map(|(partition, _)| partition.clone())
                    .collect::<BTreeSet<_>>();
                if !truncated.is_empty() {
                    session.warn(format_args!(
                        "offset {offset} is deleted in {}; starting at the oldest remaining record",
                        partitions::format_partitions(&truncated)
                    ));
                }

                for partition in &all {
                    match log_starts.get(partition) {
                        Some(log_start) => self.consumer.seek(partition, offset.max(*log_start))?,
                        None => self
                            .consumer
                            .seek_to_beginning(std::slice::from_ref(partition))?,
                    }
                }
            }
            // No seek is needed: the consumer finds its own position from its configuration.
            StartPosition::Configured => {}
            // Not reached: `begin` calls `print_tail` instead, which assigns and seeks itself.
            StartPosition::Tail(_) => {}
        }
        Ok(())
    }

    /// Returns the partitions to read. Waits for named topics, but not for a pattern to match.
    async fn wait_for_partitions(
        &self,
        session: &mut Session,
        mut known: Option<FoundPartitions>,
    ) -> Result<FoundPartitions, EndReason> {
        let waiting_since = Instant::now();
        loop {
            let found = match known.take() {
                Some(known) => Some(known),
                None => self.finder.find(self.consumer).await?,
            };
            if self.request.mode.reports_missing_topics {
                self.report_missing(session, found.as_ref()).await?;
            }

            if let Some(found) = found.filter(|found| !found.all.is_empty()) {
                warn_of_leaderless(session, &found.leaderless);
                return Ok(found);
            }
            if matches!(self.request.source, Source::Include(_)) {
                return Ok(FoundPartitions::default());
            }

            let timeout = self.request.timeout;
            if timeout.is_some_and(|timeout| waiting_since.elapsed() >= timeout) {
                return Err(EndReason::Idle);
            }
            tokio::time::sleep(TOPIC_POLL_INTERVAL).await;
        }
    }

    /// Fails if a requested topic or partition does not exist. If no topic matches the pattern,
    /// only warns, unless the tool is to exit at the end.
    async fn report_missing(
        &self,
        session: &mut Session,
        found: Option<&FoundPartitions>,
    ) -> Result<(), EndReason> {
        let absent = found.and_then(|found| found.absent.as_ref());
        if let Some(TopicPartition { topic, partition }) = absent {
            let failure = Failure::new(format!("topic '{topic}' has no partition {partition}"))
                .with_code(ErrorCode::UnknownTopicOrPartition);
            return Err(failure.advise("partitions are numbered from 0").into());
        }

        let has_partitions = found.is_some_and(|found| !found.all.is_empty());
        match &self.request.source {
            Source::Include(pattern) if !has_partitions => {
                if self.request.exit_at_end {
                    return Err(Failure::new(format!("no topic matches '{pattern}'")).into());
                }
                session.warn(format_args!(
                    "no topic matches '{pattern}' yet, waiting for one"
                ));
                Ok(())
            }
            Source::Topics(_) if found.is_none() => {
                Err(self.finder.missing(self.consumer).await.error().into())
            }
            _ => Ok(()),
        }
    }

    /// Resolves end offsets. Failed lookups are retried later.
    pub(super) async fn resolve_end_offsets(
        &mut self,
        partitions: &BTreeSet<TopicPartition>,
    ) -> Result<(), EndReason> {
        self.ends_requested_at = Instant::now();
        let found = self.fetch_end_offsets(partitions).await?;
        if self.printer.progress.is_visible() {
            self.add_to_progress_total(&found.known).await?;
        }

        self.unknown_ends = found.unknown;
        self.ends.get_or_insert_default().extend(found.known);
        Ok(())
    }

    /// Adds the number of offsets left before `ends` to the progress total.
    async fn add_to_progress_total(
        &mut self,
        ends: &BTreeMap<TopicPartition, i64>,
    ) -> Result<(), EndReason> {
        let (start_spec, min_offset) = match self.start {
            StartPosition::Earliest => (OffsetSpec::Earliest, 0),
            StartPosition::Offset(offset) | StartPosition::AtLeast(offset) => {
                (OffsetSpec::Earliest, offset)
            }
            StartPosition::Time(time) => (OffsetSpec::Timestamp(time), 0),
            StartPosition::Configured | StartPosition::Latest | StartPosition::Tail(_) => {
                return Ok(());
            }
        };

        let starts = partitions::list_offsets(self.consumer, ends.keys(), start_spec)
            .await?
            .known;

        let offsets_left = |(partition, end): (&TopicPartition, &i64)| match starts.get(partition) {
            Some(&start) if start >= 0 => (end - min_offset.max(start)).max(0).unsigned_abs(),
            _ => 0,
        };
        let total = ends.iter().map(offsets_left).sum();
        self.printer.progress.add_to_total(total);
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
        let ends = self.fetch_end_offsets(all).await?;

        let beginnings =
            partitions::list_offsets(self.consumer, ends.known.keys(), OffsetSpec::Earliest)
                .await?;
        let with_end = |(partition, beginning): (TopicPartition, i64)| {
            let end = ends.known.get(&partition).copied().unwrap_or(beginning);
            (partition, beginning..end)
        };
        let bounds = beginnings
            .known
            .into_iter()
            .map(with_end)
            .collect::<BTreeMap<_, _>>();

        let count = usize::try_from(count).unwrap_or_default();
        let filter = self.printer.tail_filter();
        let last = tail::last_records(self.consumer, self.request, &bounds, count, filter).await?;

        // Report and reset the counters now, since printing filters these records again.
        self.print_search_hints(session, false);
        let printed = self.printer.print_all(session, &last).await;
        self.printer.search.restart();
        printed?;

        let missing: BTreeSet<TopicPartition> = all
            .iter()
            .filter(|partition| !bounds.contains_key(partition))
            .cloned()
            .collect();
        if self.request.has_fixed_end() {
            return Err(if missing.is_empty() {
                EndReason::Done
            } else {
                leaderless_error(&missing).into()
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
        for (partition, offsets) in &bounds {
            self.consumer.seek(partition, offsets.end)?;
        }
        for partition in missing {
            self.consumer.seek_to_end(&[partition])?;
        }
        Ok(())
    }
}

fn warn_of_leaderless(session: &mut Session, leaderless: &BTreeSet<TopicPartition>) {
    let (have, their, they_are) = match leaderless.len() {
        0 => return,
        1 => ("has", "its", "it is"),
        _ => ("have", "their", "they are"),
    };

    let names = partitions::format_partitions(leaderless);
    session.warn(format_args!(
        "{names} {have} no leader (is {their} broker down?); {they_are} read as soon as there is \
         one"
    ));
}
