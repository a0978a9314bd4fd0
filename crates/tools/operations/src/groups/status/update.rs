//! Completes a sample of groups: compares it with the previous one, and looks up next records, open
//! transactions and last commits.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ottla_client_core::admin::{
    Admin, GroupType, IsolationLevel, ListTransactionsFilter, OffsetSpec,
};
use ottla_client_core::lag::{NextRecord, Position, Scanner};
use ottla_client_core::{ClientError, with_latency_allowance};
use ottla_wire::common::clock::{Clock, SystemClock};
use ottla_wire::common::topic_name::CONSUMER_OFFSETS;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::acls::AclOperation;
use ottla_wire::protocol::messages::MetadataRequest;
use ottla_wire::protocol::messages::metadata_request::MetadataRequestTopic;
use tokio::time::timeout;

use super::commit_log;
use super::commits::MIN_TIMEOUT_MS;
use super::group::{GroupStatus, OpenTransaction, StallPeriod, from_start};
use super::load::{self, LogOffsetsByTopic};
use super::trend::Sample;

/// Samples further apart than this are not compared.
const MAX_SAMPLE_INTERVAL_MS: i64 = 2 * MIN_TIMEOUT_MS;
/// The default time limit for each kind of lookup.
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);

/// Time and byte limits per sample for each kind of lookup. Values beyond them stay unknown.
pub struct LookupLimits {
    pub timeout: Duration,
    pub max_bytes: usize,
    /// The topics that the user may not read.
    pub denied: BTreeSet<String>,
}

/// Computes the groups' lag and status. `logs` must be fetched after the committed offsets.
pub async fn update(
    admin: &Admin,
    groups: &mut [GroupStatus],
    logs: &LogOffsetsByTopic,
    previous: &[&GroupStatus],
    lookups: Option<&mut LookupLimits>,
) {
    let previous = previous
        .iter()
        .filter(|group| group.members.is_some())
        .map(|group| (group.name.as_str(), *group))
        .collect::<BTreeMap<_, _>>();
    let now_ms = SystemClock::new().now_ms();

    for group in groups.iter_mut() {
        group.is_inspected = lookups.is_some();
        group.set_log_offsets(logs, previous.get(group.name.as_str()).copied(), now_ms);
    }

    if let Some(lookups) = lookups {
        let limit = with_latency_allowance(admin.cluster(), lookups.timeout);
        let to_fetch = groups
            .iter()
            .flat_map(|group| &group.partitions)
            .filter(|(_, state)| state.position.unread() > Some(0))
            .map(|(partition, _)| partition.topic.as_str())
            .collect::<BTreeSet<_>>();
        let _ = timeout(limit, lookups.check_read_access(admin, to_fetch)).await;

        lookups.next_records(admin, groups).await;
        let _ = timeout(limit, lookup_transactions(admin, groups)).await;
        let _ = timeout(limit, lookup_newest_records(admin, groups)).await;

        let may_be_committing = groups
            .iter_mut()
            .filter(|group| group.commits_without_members() || group.unread() > Some(0));
        lookups
            .last_commits(admin, may_be_committing.collect())
            .await;
    }

    for group in groups {
        group.track_progress(previous.get(group.name.as_str()).copied());
    }
}

impl LookupLimits {
    /// Adds the topics that the user may describe but not read to `denied`. Brokers log a denied
    /// fetch, but not this question. Returns `None` if there is nothing to ask or the request
    /// fails.
    async fn check_read_access(&mut self, admin: &Admin, mut topics: BTreeSet<&str>) -> Option<()> {
        topics.retain(|topic| !self.denied.contains(*topic));
        topics.first()?;

        let topics = topics.into_iter().map(|name| MetadataRequestTopic {
            name: Some(name.to_owned()),
            ..Default::default()
        });
        let request = MetadataRequest {
            topics: Some(topics.collect()),
            allow_auto_topic_creation: false,
            include_topic_authorized_operations: true,
            ..Default::default()
        };

        for topic in admin.cluster().send_to_any(&request).await.ok()?.topics {
            let allows = |operation: AclOperation| {
                topic.topic_authorized_operations & (1 << operation.code()) != 0
            };
            // A broker that omits even Describe does not report the operations.
            if allows(AclOperation::Describe) && !allows(AclOperation::Read) {
                self.denied.extend(topic.name);
            }
        }
        Some(())
    }

    /// Fetches the next unread records, prioritizing each group's largest lag and possible stalls.
    pub async fn next_records(&mut self, admin: &Admin, groups: &mut [GroupStatus]) {
        let mut first = Vec::new();
        let mut rest = Vec::new();
        for group in groups {
            let largest = group
                .positions()
                .enumerate()
                .max_by_key(|(_, position)| position.unread())
                .map(|(index, _)| index);
            for (index, (partition, state)) in group.partitions.iter_mut().enumerate() {
                let queue = if largest == Some(index) || state.stall.is_some() {
                    &mut first
                } else {
                    &mut rest
                };
                queue.push((&*partition, &mut state.position));
            }
        }

        let limit = with_latency_allowance(admin.cluster(), self.timeout);
        let mut scanner = Scanner::new(admin.cluster(), limit, self.max_bytes, &mut self.denied);
        scanner.find_next_records(&mut first).await;
        scanner.find_next_records(&mut rest).await;
    }

    /// Fetches the first records of the partitions without a committed offset. That gives an upper
    /// bound for the age of the unread records.
    pub async fn first_records(&mut self, admin: &Admin, groups: &mut [GroupStatus]) {
        let mut positions: Vec<_> = groups
            .iter_mut()
            .flat_map(|group| &mut group.uncommitted)
            .map(|(partition, position)| (&*partition, position))
            .collect();
        let topics = positions.iter().map(|(partition, _)| &*partition.topic);
        self.check_read_access(admin, topics.collect()).await;

        Scanner::new(
            admin.cluster(),
            self.timeout,
            self.max_bytes,
            &mut self.denied,
        )
        .find_next_records(&mut positions)
        .await;
    }

    /// Reads the last commit times of the groups without members that are due for a check.
    pub async fn last_commits(&mut self, admin: &Admin, mut groups: Vec<&mut GroupStatus>) {
        groups.retain(|group| {
            group.members().is_empty()
                && group.kind != GroupType::Share
                && group.commits.needs_check(group.sampled_ms)
        });
        if groups.is_empty() || self.denied.contains(CONSUMER_OFFSETS) {
            return;
        }

        // Use the short timeout even for a lag check, which can do without the commit times.
        let limit = with_latency_allowance(admin.cluster(), self.timeout.min(REPORT_TIMEOUT));
        let read = async {
            // Brokers log a request that names a hidden topic, but not a request for all topics.
            let is_visible = || admin.cluster().metadata().topic(CONSUMER_OFFSETS).is_some();
            if !is_visible() && admin.list_topics().await.is_ok() && !is_visible() {
                self.denied.insert(CONSUMER_OFFSETS.to_owned());
            }
            self.check_read_access(admin, [CONSUMER_OFFSETS].into())
                .await;

            if !self.denied.contains(CONSUMER_OFFSETS) {
                let mut scanner =
                    Scanner::new(admin.cluster(), limit, self.max_bytes, &mut self.denied);
                commit_log::read_commit_times(admin, &mut scanner, groups).await;
            }
        };
        let _ = timeout(2 * limit, read).await;
    }
}

/// Compares old unread records with the newest ones, which needs Kafka 3.0. Producers choose the
/// timestamps, so an old record may have been written a moment ago.
async fn lookup_newest_records(admin: &Admin, groups: &mut [GroupStatus]) {
    let groups: Vec<_> = groups
        .iter_mut()
        .filter(|group| group.behind_newest_ms.is_none())
        .collect();
    let mut specs = BTreeMap::new();
    for group in &groups {
        for (partition, state) in &group.partitions {
            if state.position.lag_ms(group.sampled_ms) >= Some(MIN_TIMEOUT_MS) {
                specs.insert(partition.clone(), OffsetSpec::MaxTimestamp);
            }
        }
    }
    if specs.is_empty() {
        return;
    }

    let newest = admin
        .list_offsets(&specs, IsolationLevel::ReadUncommitted)
        .await;
    for group in groups {
        let distances = group.partitions.iter().filter_map(|(partition, state)| {
            let newest_ms = newest.get(partition)?.as_ref().ok()?.timestamp;
            let NextRecord::Readable(next) = state.position.next else {
                return None;
            };
            Some(newest_ms.saturating_sub(next.timestamp?).max(0))
        });
        group.behind_newest_ms = distances.max();
    }
}

/// Asks the coordinators for the transactional ids of blocking producers. DescribeProducers would
/// return every producer of the last day.
async fn lookup_transactions(admin: &Admin, groups: &mut [GroupStatus]) {
    let mut unnamed = BTreeMap::<i64, Vec<&mut Option<OpenTransaction>>>::new();
    for (_, state) in groups.iter_mut().flat_map(|group| &mut group.partitions) {
        if state.transaction.is_none()
            && let Some(producer_id) = state.position.blocking_producer_id()
        {
            unnamed
                .entry(producer_id)
                .or_default()
                .push(&mut state.transaction);
        }
    }
    if unnamed.is_empty() {
        return;
    }

    let filter = ListTransactionsFilter {
        producer_ids: unnamed.keys().copied().collect(),
        ..Default::default()
    };
    let listed = admin.list_transactions(&filter).await.unwrap_or_default();
    let ids: Vec<String> = listed
        .into_values()
        .flatten()
        .flatten()
        .map(|listing| listing.transactional_id)
        .collect();

    for (transactional_id, description) in admin.describe_transactions(&ids).await {
        let Ok(description) = description else {
            continue;
        };
        let found = OpenTransaction {
            transactional_id,
            start_ms: description.transaction_start_time_ms,
        };
        for transaction in unnamed.remove(&description.producer_id).unwrap_or_default() {
            *transaction = Some(found.clone());
        }
    }
}

impl GroupStatus {
    /// Sets the log offsets, and carries over the still valid parts of the previous sample.
    pub(super) fn set_log_offsets(
        &mut self,
        logs: &LogOffsetsByTopic,
        previous: Option<&GroupStatus>,
        now_ms: i64,
    ) {
        let mut has_advanced = false;
        for (partition, state) in &mut self.partitions {
            let log = logs
                .get(&partition.topic)
                .and_then(|logs| logs.get(partition.partition as usize));
            let before = previous.and_then(|previous| previous.partition(partition));

            state.position.set_log(
                log.copied().unwrap_or_default(),
                before.map(|before| &before.position),
            );
            let Some(before) = before else { continue };

            has_advanced |= state.position.committed > before.position.committed;
            if state.position.committed == before.position.committed
                && state.member.is_some() == before.member.is_some()
            {
                state.stall = before.stall;
            }
            if state.position.next == before.position.next {
                state.transaction.clone_from(&before.transaction);
            }

            // Records that were there before do not count: the consumer may have begun at the end.
            if state.member.is_some() && state.position.committed.is_none() {
                let stable_offsets = before.position.log.stable.zip(state.position.log.stable);
                let has_grown = stable_offsets.is_some_and(|(old, new)| new > old);
                state.uncommitted_since_ms =
                    before.uncommitted_since_ms.or(has_grown.then_some(now_ms));
            }
        }

        if self.is_inspected {
            self.find_uncommitted(logs);
        }

        self.sampled_ms = now_ms;
        self.behind_newest_ms = previous
            .filter(|previous| previous.positions().eq(self.positions()))
            .and_then(|previous| previous.behind_newest_ms);

        if let Some(previous) = previous
            && self.members().is_empty()
            && now_ms - previous.sampled_ms <= MAX_SAMPLE_INTERVAL_MS
        {
            self.commits = previous.commits.clone();
            if has_advanced {
                self.commits.add(now_ms);
            }

            // If an offset has advanced, a member may have come and gone between the samples.
            self.empty_since_ms = match previous.members() {
                [] => previous.empty_since_ms.filter(|_| !has_advanced),
                _ => Some(now_ms),
            };
        }
    }

    /// Finds the partitions that may have records but have no committed offset. The group's own
    /// list lacks those without a member, such as the ones that were added while it was stopped.
    fn find_uncommitted(&mut self, logs: &LogOffsetsByTopic) {
        let mut uncommitted = Vec::new();
        for topic in self.topics() {
            for (number, log) in (0..).zip(logs.get(topic).into_iter().flatten()) {
                let partition = TopicPartition::new(topic, number);
                let status = self.partition(&partition);
                if !log.is_empty() && status.and_then(|it| it.position.committed).is_none() {
                    uncommitted.push((partition, from_start(*log)));
                }
            }
        }
        self.uncommitted = uncommitted;
    }

    /// Updates stall durations, and adds this sample to the trend.
    pub(super) fn track_progress(&mut self, previous: Option<&GroupStatus>) {
        let now_ms = self.sampled_ms;
        let has_members = !self.members().is_empty();
        let began_earlier =
            previous.is_none_or(|previous| now_ms - previous.sampled_ms > MAX_SAMPLE_INTERVAL_MS);

        for (_, state) in &mut self.partitions {
            let has_work = match state.position.next {
                NextRecord::Readable(record) => record.retry_at_ms <= Some(now_ms),
                NextRecord::Unknown => state.position.unread() > Some(0),
                NextRecord::Nothing | NextRecord::Blocked(_) => false,
            };
            // A group keeps the offsets of topics that its members no longer subscribe to.
            let is_read = state.member.is_some() || !has_members;

            let new_stall = StallPeriod {
                since_ms: now_ms,
                began_earlier,
                first_end: state.position.readable_end(),
            };
            state.stall = (has_work && is_read).then(|| state.stall.unwrap_or(new_stall));
        }

        // Sums over different partitions are not comparable: an offline one would look like
        // progress.
        let known_offsets =
            |position: &Position| (position.committed.is_some(), position.log.end.is_some());
        if let Some(previous) = previous
            && previous
                .positions()
                .map(known_offsets)
                .eq(self.positions().map(known_offsets))
        {
            self.trend = previous.trend.clone();
        }

        let sum = |offset: fn(&Position) -> Option<i64>| {
            self.positions()
                .filter_map(offset)
                .reduce(i64::saturating_add)
        };
        let sample = Sample {
            at_ms: now_ms,
            consumed: sum(|position| position.committed),
            produced: sum(|position| position.log.end),
            lag: self.lag().exact(),
        };
        self.trend.add(sample);
    }
}

/// How much information is loaded for each group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DetailLevel {
    /// Loads only end offsets, sending the same requests as Kafka's tool.
    EndOffsets,
    /// Also loads log start offsets, to detect deleted records.
    StartOffsets,
    /// Also looks up next records, open transactions and last commits.
    Status,
}

/// Samples groups for a command, and keeps each group's previous sample.
pub struct GroupSampler {
    detail: DetailLevel,
    pub lookups: LookupLimits,
    previous: BTreeMap<String, GroupStatus>,
}

impl GroupSampler {
    pub fn new(detail: DetailLevel) -> GroupSampler {
        let lookups = LookupLimits {
            timeout: REPORT_TIMEOUT,
            max_bytes: 64 << 20,
            denied: BTreeSet::new(),
        };
        GroupSampler {
            detail,
            lookups,
            previous: BTreeMap::new(),
        }
    }

    /// Adds log offsets and status to groups with committed offsets. Returns the first topic error.
    pub async fn sample(
        &mut self,
        admin: &Admin,
        groups: &mut [GroupStatus],
    ) -> Option<ClientError> {
        let topics = groups
            .iter()
            .flat_map(GroupStatus::topics)
            .collect::<BTreeSet<_>>();
        let topics: Vec<String> = topics.into_iter().map(str::to_owned).collect();
        let partitions = groups
            .iter()
            .flat_map(|group| &group.partitions)
            .map(|(partition, _)| partition)
            .collect::<BTreeSet<_>>();

        let is_full = self.detail == DetailLevel::Status;
        let queries = match self.detail {
            DetailLevel::EndOffsets => load::END_OFFSET_QUERY,
            DetailLevel::StartOffsets => load::END_AND_START_QUERIES,
            DetailLevel::Status => load::ALL_OFFSETS,
        };
        let is_wanted = |partition: &TopicPartition| is_full || partitions.contains(partition);
        let (logs, error) = load::fetch_log_offsets(admin, &topics, &is_wanted, queries).await;

        let previous: Vec<&GroupStatus> = self.previous.values().collect();
        let lookups = is_full.then_some(&mut self.lookups);
        update(admin, groups, &logs, &previous, lookups).await;

        let now_ms = SystemClock::new().now_ms();
        self.previous
            .retain(|_, group| now_ms - group.sampled_ms < MAX_SAMPLE_INTERVAL_MS);
        for group in groups {
            self.previous.insert(group.name.clone(), group.clone());
        }
        error
    }
}
