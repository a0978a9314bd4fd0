//! Selects the groups and level of detail of a lag report, and samples them repeatedly.
//!
//! Invariant: piped output has Kafka's values and only consumer groups, unless an ottla-only flag
//! requests the status.

use std::collections::BTreeSet;

use anyhow::Context;
use ottla_cli::args::Options;
use ottla_cli::java_exception;
use ottla_cli::output::Format;
use ottla_cli::session::Session;
use ottla_client::admin::{Admin, ConsumerGroupDescription, GroupState};
use ottla_wire::internal::Collect;
use ottla_wire::protocol::error_code::ErrorCode;

use crate::group_status::{DetailLevel, GroupSampler, GroupStatus, load};
use crate::group_tools::behavior::Behavior;
use crate::group_tools::{Kind, explain_error, selected_group_ids};

/// The flags that print a group's status even in a pipe.
pub(super) const STATUS_FLAGS: [&str; 4] = ["status", "max", "max-age", "wait"];

pub(super) fn wants_status(options: &Options) -> bool {
    options.has("topic") || STATUS_FLAGS.iter().any(|flag| options.has(flag))
}

pub(super) struct GroupSelection<'a> {
    options: &'a Options,
    admin: &'a Admin,
    /// Whether an error about a topic is fatal, as in Kafka's tool.
    stops_at_first_error: bool,
    pub(super) sampler: GroupSampler,
}

impl<'a> GroupSelection<'a> {
    pub(super) fn new(
        session: &Session,
        behavior: Behavior,
        options: &'a Options,
        admin: &'a Admin,
    ) -> GroupSelection<'a> {
        let is_for_terminal = session.terminals.stdout && session.format() != Format::Plain;
        let detail = if wants_status(options) || is_for_terminal {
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
        for (id, described) in admin.describe_consumer_groups(&ids).await {
            let error = match described {
                Ok(group) if group.state == GroupState::Dead => ErrorCode::GroupIdNotFound.into(),
                Ok(group) => {
                    groups.push(group);
                    continue;
                }
                Err(error) => error,
            };

            // Keep watching the other groups if this one does not exist.
            if ids.len() == 1 || !error.is(ErrorCode::GroupIdNotFound) {
                return Err(explain_error(admin, Kind::Consumer, &id, error).await);
            }
        }

        self.sample_groups(groups).await
    }

    /// Samples the selected groups, including share and streams groups.
    async fn sample_all_types(&mut self) -> anyhow::Result<Vec<GroupStatus>> {
        let named: BTreeSet<&str> = self.options.values("group").into_iter().collect_set();
        let topics: BTreeSet<&str> = self.options.values("topic").into_iter().collect_set();

        let (mut groups, list_error) = load::list(self.admin).await;
        groups.retain(|group| {
            if named.is_empty() {
                group.has_consumer_protocol()
            } else {
                named.contains(group.name.as_str())
            }
        });

        // A partial list is enough if it contains all the named groups.
        let is_listed = |name: &str| {
            groups
                .binary_search_by(|group| group.name.as_str().cmp(name))
                .is_ok()
        };
        let missing = named.iter().find(|name| !is_listed(name));
        if let Some(error) = list_error
            && (named.is_empty() || missing.is_some())
        {
            return Err(error).context("cannot list the groups");
        }
        if let Some(&name) = missing {
            // An unlisted group may be unauthorized, so describe it to get the real error.
            let described = self
                .admin
                .describe_consumer_groups(&[name.to_owned()])
                .await;
            let error = described
                .into_values()
                .find_map(Result::err)
                .unwrap_or_else(|| ErrorCode::GroupIdNotFound.into());
            return Err(explain_error(self.admin, Kind::Consumer, name, error).await);
        }

        load::load_members_and_offsets(self.admin, &mut groups)
            .await
            .context("cannot describe the groups")?;
        if !topics.is_empty() {
            groups.retain_mut(|group| group.retain_topics(&topics) || !named.is_empty());
        }

        self.sampler.sample(self.admin, &mut groups).await;
        Ok(groups)
    }
}
