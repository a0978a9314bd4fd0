//! Plans a reset of the offsets of consumer, share or streams groups. [`super::offsets::commit`]
//! applies the plan to one group.
//!
//! Source: `resetOffsets` in `ConsumerGroupService`, `ShareGroupService` and `StreamsGroupService`.

use std::collections::{BTreeMap, BTreeSet};

use ottla_client_core::ClientError;
use ottla_client_core::admin::{
    Admin, ConsumerGroupDescription, GroupState, Results, StreamsGroupDescription,
};
use ottla_wire::common::errors::Failure;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::error_code::ErrorCode;

use super::describe::{describe_existing, diagnose, map_results};
use super::error::GroupError;
use super::kind::Kind;
use super::offsets::{
    CommittedOffsets, NewOffsets, OffsetsByGroup, fetch_committed, offsets_to_copy, share_offsets,
};
use super::offsets_file::{self, UnusedRows};
use super::partitions::{Require, Topics, check, topic_names};
use super::select::Groups;
use super::target::{Adjustment, ResetTarget};
use super::{status, streams};

/// A reset of offsets.
pub struct Reset {
    pub kind: Kind,
    pub groups: Groups,
    pub scope: Scope,
    pub destination: Destination,
    /// The topics to delete with the reset of a streams group.
    pub internal_topics: InternalTopics,

    /// Whether a group that does not exist is an error. Otherwise the reset creates it.
    pub requires_groups: bool,
    /// Whether a group that cannot be described ends the plan. Otherwise it is skipped.
    pub stops_at_first_error: bool,
    /// Whether the groups and partitions of a file are checked against the request and the cluster.
    pub checks_file: bool,
    /// Whether naming a partition that a streams group does not read is an error. Otherwise none of
    /// the named partitions is reset.
    pub rejects_unread_topics: bool,
    /// Whether a group with members is planned too, for a preview. Otherwise it is skipped.
    pub plans_active_groups: bool,
    /// Whether to read the offsets that the reset replaces, and to look for reasons against it.
    pub reads_old_offsets: bool,
}

/// The partitions to reset.
pub enum Scope {
    /// Those in which the group has an offset. For a streams group, only those of input topics.
    All,
    /// Those of the topics that a consumer group reads, even without an offset. A set limits them
    /// to these numbers.
    OwnTopics(Option<BTreeSet<i32>>),
    Topics(Topics),
    /// Those in the file of [`ResetTarget::File`].
    File,
    /// Kafka's tools reject this only after they have described the groups.
    Missing,
}

/// Where the new offsets come from.
pub enum Destination {
    Target(ResetTarget),
    /// The committed offsets of this other group.
    Group(String),
    /// Kafka's tools reject this only after they have checked the partitions.
    Missing,
}

pub enum InternalTopics {
    /// All changelog and repartition topics of the group's topology.
    All,
    Named(Vec<String>),
}

/// What planning found, apart from the offsets.
#[derive(Debug)]
pub enum Notice {
    /// The group is skipped, because it has members.
    Active {
        group: String,
        state: GroupState,
        members: usize,
    },
    /// The group has members, so its offsets can be previewed but not yet changed.
    Running {
        group: String,
    },
    /// A group is skipped, because it cannot be described.
    Skipped(GroupError),
    /// The reset creates a group. The error says why there is none yet.
    NewGroup(GroupError),
    Adjusted(Adjustment),
    UnusedRows(UnusedRows),
    /// An unchecked file has no rows for this group.
    NotInFile(String),
    /// This streams group does not read all the named partitions.
    UnreadTopics(String),
    /// A topic of the topology is kept, because it is not named like an internal topic.
    KeptTopic {
        group: String,
        topic: String,
    },
}

#[derive(Default)]
pub struct ResetPlan {
    pub new: OffsetsByGroup,
    /// The offsets that are replaced, if [`Reset::reads_old_offsets`] is set.
    pub old: OffsetsByGroup,
    /// The topics to delete, by group.
    pub internal_topics: BTreeMap<String, Vec<String>>,
    /// The groups that cannot be reset. A notice says why.
    pub skipped: Vec<String>,
    /// The consumer groups whose old offsets were read.
    existing: Vec<ConsumerGroupDescription>,
}

impl ResetPlan {
    /// Returns why the reset may have no effect. Call it before the commit, so that the reset is
    /// not mistaken for a commit of the application.
    pub async fn warnings(&self, admin: &Admin) -> Vec<String> {
        if self.existing.is_empty() {
            return Vec::new();
        }
        status::reset_warnings(admin, self.existing.clone()).await
    }
}

/// What a reset needs to know of a group.
enum Description {
    Consumer(ConsumerGroupDescription),
    Share {
        state: GroupState,
        members: usize,
    },
    Streams(StreamsGroupDescription),
    /// The group does not exist, which is an error only if its topology turns out to be needed.
    Missing(ClientError),
}

impl Description {
    /// Returns the state and the number of members, if the group is active.
    fn activity(&self) -> Option<(GroupState, usize)> {
        let (state, members) = match self {
            Description::Consumer(group) => (group.state, group.members.len()),
            Description::Share { state, members } => (*state, *members),
            Description::Streams(group) => (group.state, group.members.len()),
            Description::Missing(_) => return None,
        };
        (!matches!(state, GroupState::Empty | GroupState::Dead)).then_some((state, members))
    }
}

impl Reset {
    /// Returns a reset of one existing group, with all checks.
    pub fn of_group(kind: Kind, group: &str, scope: Scope, target: ResetTarget) -> Reset {
        Reset {
            kind,
            groups: Groups::Named(vec![group.to_owned()]),
            scope,
            destination: Destination::Target(target),
            internal_topics: InternalTopics::Named(Vec::new()),
            requires_groups: true,
            stops_at_first_error: true,
            checks_file: true,
            rejects_unread_topics: true,
            plans_active_groups: false,
            reads_old_offsets: true,
        }
    }

    pub fn file(&self) -> Option<&OffsetsByGroup> {
        match &self.destination {
            Destination::Target(ResetTarget::File(file)) => Some(file),
            _ => None,
        }
    }

    /// Returns the IDs of the groups to reset, sorted.
    pub async fn select(
        &self,
        admin: &Admin,
        notices: &mut Vec<Notice>,
    ) -> Result<Vec<String>, GroupError> {
        let Some(file) = self.file() else {
            return self.groups.ids(admin, self.kind).await;
        };

        // A pattern that matches no existing group may still match one in the file.
        let ids = self.groups.ids_if_any(admin, self.kind).await?;
        if !self.checks_file {
            return Ok(ids);
        }

        let (ids, unused) = offsets_file::select_groups(admin, file, &self.groups, ids).await?;
        notices.extend(unused.map(Notice::UnusedRows));
        Ok(ids)
    }

    /// Computes the new offsets of these groups. `notices` keeps what was found before an error.
    pub async fn plan(
        &self,
        admin: &Admin,
        ids: &[String],
        notices: &mut Vec<Notice>,
    ) -> Result<ResetPlan, GroupError> {
        let mut plan = ResetPlan::default();

        for (id, described) in self.describe(admin, ids).await {
            let group = match described {
                Ok(group) => group,
                Err(error) if error.is(ErrorCode::GroupIdNotFound) && !self.requires_groups => {
                    Description::Missing(error)
                }
                // Kafka's share groups tool reports a broker's refusal, and fails on other errors.
                Err(error) if self.kind == Kind::Share && !matches!(error, ClientError::Api(_)) => {
                    return Err(GroupError::Describe(error));
                }
                Err(error) if self.stops_at_first_error => return Err(error.into()),
                Err(error) => {
                    notices.push(Notice::Skipped(
                        diagnose(admin, self.kind, &id, error).await,
                    ));
                    plan.skipped.push(id);
                    continue;
                }
            };

            match group.activity() {
                Some(_) if self.plans_active_groups => {
                    notices.push(Notice::Running { group: id.clone() });
                }
                Some((state, members)) => {
                    notices.push(Notice::Active {
                        group: id.clone(),
                        state,
                        members,
                    });
                    plan.skipped.push(id);
                    continue;
                }
                None => {}
            }

            let offsets = self.new_offsets(admin, &id, &group, notices).await?;
            if let Description::Streams(group) = &group {
                let topics = self.topics_to_delete(group, notices);
                plan.internal_topics.insert(id.clone(), topics);
            }
            plan.new.insert(id.clone(), offsets);

            if self.reads_old_offsets {
                self.read_old_offsets(admin, id, group, &mut plan, notices)
                    .await?;
            }
        }

        Ok(plan)
    }

    async fn describe(&self, admin: &Admin, ids: &[String]) -> Results<String, Description> {
        match self.kind {
            Kind::Consumer => {
                map_results(describe_existing(admin, ids).await, Description::Consumer)
            }
            Kind::Share => map_results(admin.describe_share_groups(ids).await, |group| {
                Description::Share {
                    state: group.state,
                    members: group.members.len(),
                }
            }),
            Kind::Streams => map_results(
                admin.describe_streams_groups(ids).await,
                Description::Streams,
            ),
        }
    }

    async fn new_offsets(
        &self,
        admin: &Admin,
        id: &str,
        group: &Description,
        notices: &mut Vec<Notice>,
    ) -> Result<NewOffsets, GroupError> {
        if let Destination::Group(other) = &self.destination {
            let topics = match &self.scope {
                Scope::Topics(topics) => topics,
                _ => &Topics::default(),
            };
            let offsets = offsets_to_copy(admin, other, topics).await?.into_iter();
            return Ok(offsets
                .map(|(partition, it)| (partition, it.offset))
                .collect());
        }

        let partitions = self.partitions(admin, id, group, notices).await?;
        let Destination::Target(target) = &self.destination else {
            return Err(GroupError::NoDestination);
        };
        if let ResetTarget::File(file) = target {
            if self.checks_file {
                self.check_rows(admin, offsets_file::rows_of(file, id)?, &partitions)
                    .await?;
            } else if !file.contains_key(id) {
                notices.push(Notice::NotInFile(id.to_owned()));
            }
        }

        let committed = if target.needs_committed() {
            self.committed(admin, id, group, &partitions).await?
        } else {
            CommittedOffsets::new()
        };

        // A negative offset may stand for the start of the log, so it must not become the end.
        if let (ResetTarget::Current, Kind::Consumer) = (target, self.kind)
            && let Some(partition) = partitions
                .iter()
                .find(|it| committed.get(it) == Some(&None))
        {
            return Err(GroupError::InvalidOffset(partition.clone()));
        }

        let (offsets, adjustments) = target
            .new_offsets(admin, id, &partitions, &committed)
            .await?;
        notices.extend(adjustments.into_iter().map(Notice::Adjusted));
        Ok(offsets)
    }

    /// Returns the partitions of the scope, after checking that they exist.
    async fn partitions(
        &self,
        admin: &Admin,
        id: &str,
        group: &Description,
        notices: &mut Vec<Notice>,
    ) -> Result<BTreeSet<TopicPartition>, GroupError> {
        let partitions = match (&self.scope, self.kind) {
            (Scope::Missing, _) => return Err(GroupError::NoScope),
            (Scope::File, _) => return Ok(BTreeSet::new()),
            (Scope::Topics(topics), _) => topics.resolve(admin).await?,
            (Scope::OwnTopics(numbers), _) => {
                self.own_partitions(admin, id, group, numbers.as_ref())
                    .await?
            }
            (Scope::All, Kind::Consumer) => fetch_committed(admin, id).await?.into_keys().collect(),
            (Scope::All, Kind::Share) => {
                let offsets = share_offsets(admin, id).await;
                offsets
                    .map_err(GroupError::ShareOffsets)?
                    .into_keys()
                    .collect()
            }
            (Scope::All, Kind::Streams) => {
                let inputs = streams::committed_in_inputs(admin, topology(group)?).await?;
                return Ok(inputs.into_keys().collect());
            }
        };
        check(admin, &partitions, Require::Leader).await?;
        if self.kind != Kind::Streams {
            return Ok(partitions);
        }

        let committed = fetch_committed(admin, id).await?;
        let unread = partitions.iter().filter(|it| !committed.contains_key(it));
        let unread: Vec<_> = unread.cloned().collect();
        if unread.is_empty() {
            Ok(partitions)
        } else if self.rejects_unread_topics {
            Err(GroupError::NotRead {
                group: id.to_owned(),
                partitions: unread,
            })
        } else {
            notices.push(Notice::UnreadTopics(id.to_owned()));
            Ok(BTreeSet::new())
        }
    }

    /// Returns the partitions of the topics in which a consumer group has offsets or assignments.
    async fn own_partitions(
        &self,
        admin: &Admin,
        id: &str,
        group: &Description,
        numbers: Option<&BTreeSet<i32>>,
    ) -> Result<BTreeSet<TopicPartition>, GroupError> {
        let mut known: BTreeSet<_> = fetch_committed(admin, id).await?.into_keys().collect();
        let target = match &self.destination {
            Destination::Target(target) => Some(target),
            _ => None,
        };

        // A partition without an offset has nothing to keep or to shift.
        let only_committed = numbers.is_none() && target.is_some_and(ResetTarget::needs_committed);
        if !only_committed && let Description::Consumer(group) = group {
            known.extend(group.members.iter().flat_map(|it| &it.assignment).cloned());
        }
        if known.is_empty() && !self.groups.is_all() {
            return Err(GroupError::NoTopics(id.to_owned()));
        }
        if only_committed {
            return Ok(known);
        }

        let topics = Topics {
            whole: topic_names(&known),
            ..Topics::default()
        };
        let mut partitions = topics.resolve(admin).await?;
        let Some(numbers) = numbers else {
            return Ok(partitions);
        };

        partitions.retain(|it| numbers.contains(&it.partition));
        let found: BTreeSet<i32> = partitions.iter().map(|it| it.partition).collect();
        if let Some(number) = numbers.difference(&found).next() {
            let message = format!("no topic of group '{id}' has partition {number}");
            return Err(Failure::new(message).into());
        }

        // An offset or a shift that is meant for one topic would skip records in another.
        let topics = topic_names(&partitions);
        let is_for_one_topic = matches!(
            target,
            Some(ResetTarget::Offset(_) | ResetTarget::ShiftBy(_))
        );
        if is_for_one_topic && topics.len() > 1 {
            return Err(GroupError::SeveralTopics {
                group: id.to_owned(),
                topics,
            });
        }
        Ok(partitions)
    }

    /// Checks that the partitions in a group's rows exist, and are among the `named` ones, if any.
    async fn check_rows(
        &self,
        admin: &Admin,
        rows: &NewOffsets,
        named: &BTreeSet<TopicPartition>,
    ) -> Result<(), GroupError> {
        if let Scope::Topics(_) = self.scope
            && let Some(partition) = rows.keys().find(|partition| !named.contains(partition))
        {
            return Err(GroupError::OutsideScope(partition.clone()));
        }
        check(admin, &rows.keys().cloned().collect(), Require::Leader).await
    }

    /// Returns the offsets that a relative target starts from.
    async fn committed(
        &self,
        admin: &Admin,
        id: &str,
        group: &Description,
        partitions: &BTreeSet<TopicPartition>,
    ) -> Result<CommittedOffsets, GroupError> {
        match self.kind {
            Kind::Consumer => fetch_committed(admin, id).await,
            Kind::Share => start_offsets(admin, id, partitions)
                .await
                .map_err(GroupError::ShareOffsets),
            Kind::Streams => streams::committed_in_sources(admin, topology(group)?).await,
        }
    }

    fn topics_to_delete(
        &self,
        group: &StreamsGroupDescription,
        notices: &mut Vec<Notice>,
    ) -> Vec<String> {
        if let InternalTopics::Named(topics) = &self.internal_topics {
            return topics.clone();
        }

        let (internal, others) = streams::internal_topics(group);
        notices.extend(others.into_iter().map(|topic| Notice::KeptTopic {
            group: group.group_id.clone(),
            topic,
        }));
        internal
    }

    /// Adds the offsets that the plan replaces in a group.
    async fn read_old_offsets(
        &self,
        admin: &Admin,
        id: String,
        group: Description,
        plan: &mut ResetPlan,
        notices: &mut Vec<Notice>,
    ) -> Result<(), GroupError> {
        let partitions: BTreeSet<_> = plan.new[&id].keys().cloned().collect();
        if partitions.is_empty() {
            return Ok(());
        }

        let committed = match (self.kind, group) {
            // A share group is reset even if its old offsets cannot be read.
            (Kind::Share, _) => match start_offsets(admin, &id, &partitions).await {
                Ok(offsets) => offsets,
                Err(_) => return Ok(()),
            },
            (_, Description::Missing(_)) if self.groups.is_all() => return Ok(()),
            (_, Description::Missing(error)) => {
                notices.push(Notice::NewGroup(
                    diagnose(admin, self.kind, &id, error).await,
                ));
                return Ok(());
            }
            (_, group) => {
                if let Description::Consumer(group) = group {
                    plan.existing.push(group);
                }
                fetch_committed(admin, &id).await?
            }
        };

        let old = committed
            .into_iter()
            .filter(|(partition, _)| partitions.contains(partition))
            .filter_map(|(partition, committed)| Some((partition, committed?.offset)));
        plan.old.insert(id, old.collect());
        Ok(())
    }
}

/// Returns the description of a streams group, or the error if it does not exist.
fn topology(group: &Description) -> Result<&StreamsGroupDescription, ClientError> {
    match group {
        Description::Streams(group) => Ok(group),
        Description::Missing(error) => Err(error.clone()),
        _ => Err(ErrorCode::GroupIdNotFound.into()),
    }
}

/// Returns a share group's start offsets. Fails if any cannot be read, because the reset would
/// otherwise move that partition to the log end.
async fn start_offsets(
    admin: &Admin,
    group: &str,
    partitions: &BTreeSet<TopicPartition>,
) -> Result<CommittedOffsets, ClientError> {
    let mut offsets = CommittedOffsets::new();
    for (partition, offset) in share_offsets(admin, group).await? {
        if partitions.contains(&partition) {
            offsets.insert(partition, offset?.map(|offset| offset.start_offset.into()));
        }
    }
    Ok(offsets)
}

/// Returns the offsets that a user can reset or delete: a share group's start offsets, a streams
/// group's offsets in its input topics, or all offsets of a consumer group.
pub async fn changeable_offsets(
    admin: &Admin,
    kind: Kind,
    group: &str,
) -> Result<CommittedOffsets, GroupError> {
    match kind {
        Kind::Consumer => fetch_committed(admin, group).await,
        Kind::Share => {
            let mut offsets = CommittedOffsets::new();
            for (partition, offset) in share_offsets(admin, group).await? {
                let start = offset.ok().flatten().map(|it| it.start_offset.into());
                offsets.insert(partition, start);
            }
            Ok(offsets)
        }
        Kind::Streams => {
            let described = streams::describe(admin, group).await?;
            streams::committed_in_inputs(admin, &described).await
        }
    }
}
