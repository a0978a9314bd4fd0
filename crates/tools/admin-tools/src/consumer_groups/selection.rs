//! Selects the groups and level of detail of a lag report, and samples them repeatedly.
//!
//! Invariant: plain output has Kafka's values and only consumer groups, unless an ottla-only flag
//! requests the status.

use std::collections::BTreeSet;

use anyhow::Context;
use ottla_cli::args::Options;
use ottla_cli::exit::Failure;
use ottla_cli::java_exception;
use ottla_cli::output::Format;
use ottla_cli::session::Session;
use ottla_client_core::ClientError;
use ottla_client_core::admin::{Admin, ConsumerGroupDescription};
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::error_code::ErrorCode;

use crate::group_status::{DetailLevel, GroupSampler, GroupStatus, load};
use crate::group_tools::behavior::Behavior;
use crate::group_tools::{
    Kind, describe_existing, explain_error, require_included, selected_group_ids,
};
use crate::topic_partitions::topic_partitions;

/// The flags that print a group's status even in a pipe.
pub(super) const STATUS_FLAGS: [&str; 5] = ["status", "max", "max-age", "wait", "catch-up"];

pub(super) fn wants_status(options: &Options) -> bool {
    options.has("topic") || STATUS_FLAGS.iter().any(|flag| options.has(flag))
}

pub(super) struct GroupSelection<'a> {
    options: &'a Options,
    admin: &'a Admin,
    /// Whether an error about a topic is fatal, as in Kafka's tool.
    stops_at_first_error: bool,
    /// Whether the error for a missing group suggests another name. That lists all groups, so it is
    /// not done for every sample.
    pub(super) suggests_names: bool,
    pub(super) sampler: GroupSampler,
}

impl<'a> GroupSelection<'a> {
    pub(super) fn new(
        session: &Session,
        behavior: Behavior,
        options: &'a Options,
        admin: &'a Admin,
    ) -> GroupSelection<'a> {
        let has_totals = matches!(options.value_if_defined("by"), Ok(Some("group" | "topic")));
        let detail = if wants_status(options) || has_totals || session.format() != Format::Plain {
            DetailLevel::Status
        } else if options.is_short() {
            DetailLevel::StartOffsets
        } else {
            DetailLevel::EndOffsets
        };

        GroupSelection {
            options,
            admin,
            stops_at_first_error: behavior.stops_at_first_error,
            suggests_names: true,
            sampler: GroupSampler::new(detail),
        }
    }

    /// Takes a sample of consumer groups that have just been described.
    pub(super) async fn sample_groups(
        &mut self,
        described: Vec<ConsumerGroupDescription>,
    ) -> anyhow::Result<Vec<GroupStatus>> {
        let mut groups: Vec<GroupStatus> = described.into_iter().map(GroupStatus::from).collect();
        load::offsets(self.admin, &mut groups)
            .await
            .map_err(java_exception::wrap_rethrown)?;

        match self.sampler.sample(self.admin, &mut groups).await {
            Some(error) if self.stops_at_first_error => Err(java_exception::wrap_rethrown(error)),
            _ => Ok(groups),
        }
    }

    /// Samples the selected groups. Prints nothing, so it cannot corrupt a full-screen view.
    pub(super) async fn sample(&mut self) -> anyhow::Result<Vec<GroupStatus>> {
        if wants_status(self.options) {
            return self.sample_all_types().await;
        }

        let admin = self.admin;
        let ids = selected_group_ids(self.options, admin, Kind::Consumer).await?;
        let mut groups = Vec::new();
        for (id, described) in describe_existing(admin, &ids).await {
            match described {
                Ok(group) => groups.push(group),
                // Keep watching the other groups if this one does not exist.
                Err(error) if ids.len() > 1 && error.is(ErrorCode::GroupIdNotFound) => {}
                Err(error) => return Err(self.explain(&id, error).await),
            }
        }

        self.sample_groups(groups).await
    }

    /// Samples the selected groups, including share and streams groups.
    async fn sample_all_types(&mut self) -> anyhow::Result<Vec<GroupStatus>> {
        let options = self.options;
        let admin = self.admin;
        let are_named = options.has("group");

        let mut groups = Vec::new();
        let loaded = if are_named {
            let ids = selected_group_ids(options, admin, Kind::Consumer).await?;
            for (id, described) in load::named(admin, &ids).await {
                match described {
                    Ok(group) => groups.push(group),
                    Err(error) => return Err(self.explain(&id, error).await),
                }
            }
            load::offsets(admin, &mut groups).await
        } else {
            let (mut listed, list_error) = load::list(admin).await;
            if let Some(error) = list_error {
                return Err(error).context("cannot list the groups");
            }
            listed.retain(GroupStatus::has_consumer_protocol);
            groups = require_included(options, listed, |group| &group.name)?;
            load::load_members_and_offsets(admin, &mut groups).await
        };
        loaded.context("cannot describe the groups")?;

        if !options.has("topic") {
            self.sampler.sample(admin, &mut groups).await;
            return Ok(groups);
        }

        let topics = options.values("topic");
        let mut partitions = BTreeSet::new();
        for topic in topics.iter().filter(|topic| topic.contains(':')) {
            partitions.extend(topic_partitions(options, topic)?);
        }
        let is_selected = |partition: &TopicPartition| {
            topics.contains(&partition.topic.as_str()) || partitions.contains(partition)
        };

        // The sample adds the partitions without a committed offset, so select again after it.
        groups.retain_mut(|group| group.retain(&is_selected) || are_named);
        self.sampler.sample(admin, &mut groups).await;
        for group in &mut groups {
            group.retain(&is_selected);
        }
        Ok(groups)
    }

    async fn explain(&self, id: &str, error: ClientError) -> anyhow::Error {
        if error.is(ErrorCode::GroupIdNotFound) && !self.suggests_names {
            return Failure::new(format!("group '{id}' does not exist")).into();
        }
        explain_error(self.admin, Kind::Consumer, id, error).await
    }
}
