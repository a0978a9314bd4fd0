//! Group status: lag, progress and what a group waits for. `lag`, `kafka-consumer-groups`,
//! `browse`, `topics describe`, resets, `copy` and the console all use it.
//!
//! `load` reads members and offsets, and `update` adds data from record fetches and earlier
//! samples. `group` computes the bounds of the lag, which `counting` refines for checks. `rules`
//! classifies the group, and `explain` formats the result. Per-partition lag is computed in the
//! client crate, which the broker's metrics use too.
//!
//! Invariant: only Kafka's protocol is used, and a value that cannot be determined is `None`.
//!
//! Invariant: text states what was observed. It never calls a group stalled or stopped, because a
//! healthy application may commit rarely, or run only now and then.

pub mod commit_log;
pub mod commits;
pub(super) mod counting;
pub mod explain;
pub mod group;
mod lag;
pub mod load;
mod rules;
pub mod samples;
#[cfg(test)]
mod tests;
pub mod trend;
pub mod update;

use std::collections::BTreeSet;

use anyhow::Context;
pub use explain::{Note, duration_text};
pub use group::{GroupStatus, Member, PartitionStatus};
pub use lag::Lag;
pub use rules::Status;
pub use trend::Rates;
pub use update::{DetailLevel, GroupSampler, LookupLimits, update};

use ottla_client_core::admin::{Admin, ConsumerGroupDescription};

/// Returns the status of every group that consumes these topics, restricted to those topics.
pub async fn load_for_topics(admin: &Admin, topics: &[String]) -> anyhow::Result<Vec<GroupStatus>> {
    let (mut groups, error) = load::list(admin).await;
    if let Some(error) = error {
        return Err(error).context("cannot list the groups");
    }

    load::load_members_and_offsets(admin, &mut groups).await?;
    let topics: BTreeSet<&String> = topics.iter().collect();
    groups.retain_mut(|group| group.retain(&|partition| topics.contains(&partition.topic)));

    GroupSampler::new(DetailLevel::Status)
        .sample(admin, &mut groups)
        .await;
    Ok(groups)
}

/// Returns a warning for each group whose application commits offsets without joining. Brokers
/// allow resetting such a group while the application is running.
pub async fn reset_warnings(admin: &Admin, groups: Vec<ConsumerGroupDescription>) -> Vec<String> {
    let mut groups: Vec<GroupStatus> = groups.into_iter().map(GroupStatus::from).collect();
    GroupSampler::new(DetailLevel::Status)
        .lookups
        .last_commits(admin, groups.iter_mut().collect())
        .await;

    groups
        .iter()
        .filter_map(GroupStatus::reset_warning)
        .collect()
}
