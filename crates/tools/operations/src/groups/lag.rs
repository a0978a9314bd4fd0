//! Samples the lag of the groups that a query selects, once or repeatedly.

use anyhow::Context;
use ottla_client_core::ClientError;
use ottla_client_core::admin::{Admin, ConsumerGroupDescription};
use ottla_wire::common::errors::Failure;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::error_code::ErrorCode;

use super::describe::{describe_existing, diagnose};
use super::error::GroupError;
use super::kind::Kind;
use super::partitions::{Require, Topics, check};
use super::select::Groups;
use super::status::{DetailLevel, GroupSampler, GroupStatus, load};

/// What to find out about the lag of groups.
pub struct LagQuery {
    /// Whether share and streams groups are included, besides consumer groups.
    pub includes_all_kinds: bool,
    /// If not empty, only these partitions count. It applies only with `includes_all_kinds`.
    pub topics: Topics,
    pub detail: DetailLevel,
    /// Whether an error about a topic is fatal, as in Kafka's tool.
    pub stops_at_first_error: bool,
}

pub struct LagSampler<'a> {
    pub(super) groups: &'a Groups,
    query: &'a LagQuery,
    pub(super) admin: &'a Admin,
    /// Whether the error for a missing group suggests another name. That lists all groups, so it is
    /// not done for every sample.
    pub suggests_names: bool,
    pub(super) sampler: GroupSampler,
}

impl<'a> LagSampler<'a> {
    /// Fails if a topic of the query does not exist, which would otherwise look like one that no
    /// group reads.
    pub async fn new(
        admin: &'a Admin,
        groups: &'a Groups,
        query: &'a LagQuery,
    ) -> Result<LagSampler<'a>, GroupError> {
        if !query.topics.is_empty() {
            check(
                admin,
                &query.topics.resolve(admin).await?,
                Require::Existence,
            )
            .await?;
        }

        Ok(LagSampler {
            groups,
            query,
            admin,
            suggests_names: true,
            sampler: GroupSampler::new(query.detail),
        })
    }

    /// Takes a sample of consumer groups that have just been described.
    pub async fn sample_groups(
        &mut self,
        described: Vec<ConsumerGroupDescription>,
    ) -> Result<Vec<GroupStatus>, GroupError> {
        let mut groups: Vec<GroupStatus> = described.into_iter().map(GroupStatus::from).collect();
        load::offsets(self.admin, &mut groups).await?;

        match self.sampler.sample(self.admin, &mut groups).await {
            Some(error) if self.query.stops_at_first_error => Err(error.into()),
            _ => Ok(groups),
        }
    }

    /// Samples the selected groups.
    pub async fn sample(&mut self) -> Result<Vec<GroupStatus>, GroupError> {
        if self.query.includes_all_kinds {
            return self.sample_all_kinds().await;
        }

        let ids = self.groups.ids(self.admin, Kind::Consumer).await?;
        let mut groups = Vec::new();
        for (id, described) in describe_existing(self.admin, &ids).await {
            match described {
                Ok(group) => groups.push(group),
                // Keep watching the other groups if this one does not exist.
                Err(error) if ids.len() > 1 && error.is(ErrorCode::GroupIdNotFound) => {}
                Err(error) => return Err(self.explain(&id, error).await),
            }
        }

        self.sample_groups(groups).await
    }

    async fn sample_all_kinds(&mut self) -> Result<Vec<GroupStatus>, GroupError> {
        let (admin, query) = (self.admin, self.query);

        let mut groups = Vec::new();
        let loaded = if let Groups::All(filter) = self.groups {
            let (mut listed, list_error) = load::list(admin).await;
            list_error
                .map_or(Ok(()), Err)
                .context("cannot list the groups")?;
            listed.retain(GroupStatus::has_consumer_protocol);
            groups = filter.apply(listed, |group| &group.name)?;
            filter.require_match(&groups)?;
            load::load_members_and_offsets(admin, &mut groups).await
        } else {
            let ids = self.groups.ids(admin, Kind::Consumer).await?;
            for (id, described) in load::named(admin, &ids).await {
                match described {
                    Ok(group) => groups.push(group),
                    Err(error) => return Err(self.explain(&id, error).await),
                }
            }
            load::offsets(admin, &mut groups).await
        };
        loaded.context("cannot describe the groups")?;

        if query.topics.is_empty() {
            self.sampler.sample(admin, &mut groups).await;
            return Ok(groups);
        }

        // The sample adds the partitions without a committed offset, so select again after it.
        let is_selected = |partition: &TopicPartition| query.topics.contains(partition);
        groups.retain_mut(|group| group.retain(&is_selected) || !self.groups.is_all());
        self.sampler.sample(admin, &mut groups).await;
        for group in &mut groups {
            group.retain(&is_selected);
        }
        Ok(groups)
    }

    async fn explain(&self, id: &str, error: ClientError) -> GroupError {
        if error.is(ErrorCode::GroupIdNotFound) && !self.suggests_names {
            return Failure::new(format!("group '{id}' does not exist"))
                .with_code(ErrorCode::GroupIdNotFound)
                .into();
        }
        diagnose(self.admin, Kind::Consumer, id, error).await
    }
}
