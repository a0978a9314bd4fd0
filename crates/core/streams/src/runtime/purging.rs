//! Deletes the processed records of repartition topics.
//!
//! Differs: Java deletes them at once from tiered topics too. But a restore from the bucket can
//! abort the transactions of the last hour, which must then read their input again.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use ottla_client_core::admin::{ConfigEntry, ConfigResource};
use ottla_client_core::{ClientError, TopicPartition};
use tokio::time::Instant;

use super::application::Application;

/// As far as a restore goes back, and a margin for the age of its backup.
const TIERED_DELAY: Duration = Duration::from_mins(70);
/// The offsets of this much time share an entry.
const RESOLUTION: Duration = Duration::from_mins(1);

type Offsets = BTreeMap<TopicPartition, i64>;

/// The committed offsets of the last [`TIERED_DELAY`], oldest first.
#[derive(Default)]
pub(super) struct PurgeHistory(VecDeque<(Instant, Offsets)>);

/// The offsets below which records are deleted, depending on whether their topic is tiered.
pub(super) struct Purge {
    if_local: Offsets,
    if_tiered: Offsets,
}

impl PurgeHistory {
    /// Notes the offsets that were committed since the last call, and returns what is due.
    pub(super) fn advance(&mut self, now: Instant, committed: Offsets) -> Purge {
        match self.0.back_mut() {
            Some((since, offsets)) if now < *since + RESOLUTION => {
                offsets.extend(committed.clone())
            }
            _ if committed.is_empty() => {}
            _ => self.0.push_back((now, committed.clone())),
        }

        // One record stays, which tells a restore that the bucket has all later ones that matter.
        let mut if_tiered = Offsets::new();
        while let Some((_, due)) = self
            .0
            .pop_front_if(|(since, _)| now >= *since + TIERED_DELAY)
        {
            if_tiered.extend(due.into_iter().map(|(name, offset)| (name, offset - 1)));
        }

        Purge {
            if_local: committed,
            if_tiered,
        }
    }
}

impl Purge {
    pub(super) async fn run(mut self, app: &Application) {
        let partitions = self.if_local.keys().chain(self.if_tiered.keys());
        let topics = BTreeSet::from_iter(partitions.map(|partition| &partition.topic));
        if topics.is_empty() {
            return;
        }

        let resources = Vec::from_iter(topics.into_iter().map(ConfigResource::topic));
        let keys = ["remote.storage.enable".to_owned()];
        let configs = app
            .admin
            .describe_configs(&resources, Some(&keys), false, false);

        let tiered: BTreeSet<String> = configs
            .await
            .into_iter()
            .filter(|(_, entries)| may_be_tiered(entries))
            .map(|(resource, _)| resource.name)
            .collect();

        self.if_local
            .retain(|name, _| !tiered.contains(&name.topic));
        self.if_tiered
            .retain(|name, _| tiered.contains(&name.topic));
        let mut offsets = self.if_local;
        offsets.append(&mut self.if_tiered);
        if offsets.is_empty() {
            return;
        }

        let mut results = app.admin.delete_records(&offsets).await.into_iter();
        if let Some((partition, Err(error))) = results.find(|(_, result)| result.is_err()) {
            tracing::warn!(
                application = app.id,
                "cannot delete the processed records of {partition}, which keeps growing: {error}"
            );
        }
    }
}

/// Returns whether a topic's `remote.storage.enable` is true or unknown. Records that are deleted
/// too late only take space, but a restore needs those that are deleted too early.
fn may_be_tiered(entries: &Result<Vec<ConfigEntry>, ClientError>) -> bool {
    let Ok(entries) = entries else {
        return true;
    };

    let mut values = entries.iter().filter_map(|entry| entry.value.as_deref());
    values.any(|value| value.eq_ignore_ascii_case("true"))
}

#[cfg(test)]
mod tests {
    use ottla_client_core::ErrorCode;

    use super::*;

    #[test]
    fn a_topic_whose_configs_cannot_be_read_counts_as_tiered() {
        assert!(may_be_tiered(&Err(ErrorCode::RequestTimedOut.into())));
        assert!(!may_be_tiered(&Ok(Vec::new())));
    }

    #[test]
    fn a_tiered_topic_keeps_what_a_restore_may_read_again() {
        let start = Instant::now();
        let at = |offset| Offsets::from([(TopicPartition::new("t", 0), offset)]);
        let mut history = PurgeHistory::default();

        for minute in 0..200 {
            let now = start + Duration::from_mins(minute);
            let offset = 10 * (minute as i64 + 1);
            let purge = history.advance(now, at(offset));

            assert_eq!(purge.if_local, at(offset));
            let expected = if minute < 70 {
                Offsets::new()
            } else {
                at(offset - 701)
            };
            assert_eq!(purge.if_tiered, expected);
        }

        let idle = history.advance(start + Duration::from_hours(5), Offsets::new());
        assert_eq!(idle.if_tiered, at(1999));
        assert!(history.0.is_empty());
    }
}
