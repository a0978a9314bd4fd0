//! The cluster's config state, built by replaying the config topic. It does no I/O.
//!
//! Task configs take effect atomically at a commit record. If the leader dies before writing it,
//! compaction may remove part of the previously committed set. Readers then see a connector with no
//! tasks until the configs are rewritten: see [`ConfigState::needs_task_configs`].
//!
//! Source: `KafkaConfigBackingStore`, `ClusterConfigState`.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_connect_api::Properties;
use ottla_connect_rest::bodies::TargetState;

use super::config_record::{ConfigRecord, SessionKey};
use super::job::{Job, Jobs};

/// The offset after a config record. Workers exchange it to compare their read positions.
pub type Revision = i64;

#[derive(Clone, Default)]
pub struct StoredConnector {
    pub config: Properties,
    pub revision: Revision,
    /// The task configs. Empty if the last committed set is incomplete.
    pub tasks: Vec<Properties>,
    /// The revision of the last task commit record, or zero.
    pub tasks_revision: Revision,
    is_incomplete: bool,
    /// The connector config at the last task commit, if it has changed since.
    earlier_config: Option<Properties>,
}

impl StoredConnector {
    pub fn config_of_tasks(&self) -> &Properties {
        self.earlier_config.as_ref().unwrap_or(&self.config)
    }

    /// Returns whether the tasks were generated from an older connector config. If their commit
    /// arrived after the new config, only the class in the task configs reveals this.
    pub fn has_outdated_tasks(&self) -> bool {
        let class = self
            .tasks
            .first()
            .and_then(|task| task.get("connector.class"));
        self.earlier_config
            .as_ref()
            .is_some_and(|earlier| *earlier != self.config)
            || class.is_some_and(|class| Some(class) != self.config.get("connector.class"))
    }

    pub fn task_count(&self) -> u32 {
        u32::try_from(self.tasks.len()).unwrap_or(u32::MAX)
    }
}

#[derive(Clone, Copy)]
pub struct TaskCountRecord {
    pub tasks: u32,
    pub revision: Revision,
}

#[derive(Clone, Default)]
pub struct ConfigState {
    /// The revision of the last record applied.
    pub revision: Revision,
    /// The revision of the last record that requires a rebalance.
    pub rebalance_revision: Revision,
    pub connectors: BTreeMap<String, Arc<StoredConnector>>,
    pub session_key: Option<SessionKey>,
    /// Task counts by connector. Kept after deletion, because zombie producers may still exist.
    pub fenced: BTreeMap<String, TaskCountRecord>,
    /// A target state may be written before its connector's config.
    target_states: BTreeMap<String, TargetState>,
    uncommitted: BTreeMap<String, BTreeMap<u32, Properties>>,
}

impl ConfigState {
    pub fn apply(&mut self, revision: Revision, record: ConfigRecord) {
        self.revision = revision;
        match record {
            ConfigRecord::Connector(name, Some(config)) => {
                if !self.connectors.contains_key(&name) {
                    self.rebalance_revision = revision;
                }
                let connector = Arc::make_mut(self.connectors.entry(name).or_default());
                let earlier = std::mem::replace(&mut connector.config, config);
                connector.earlier_config.get_or_insert(earlier);
                connector.revision = revision;
            }
            ConfigRecord::Connector(name, None) => {
                self.uncommitted.remove(&name);
                if self.connectors.remove(&name).is_some() {
                    self.rebalance_revision = revision;
                }
            }
            ConfigRecord::TargetState(name, Some(state)) => {
                self.target_states.insert(name, state);
            }
            ConfigRecord::TargetState(name, None) => drop(self.target_states.remove(&name)),
            ConfigRecord::Task(name, task, config) => drop(
                self.uncommitted
                    .entry(name)
                    .or_default()
                    .insert(task, config),
            ),
            ConfigRecord::Commit(name, count) => self.commit(&name, count),
            ConfigRecord::TaskCount(name, tasks) => drop(
                self.fenced
                    .insert(name, TaskCountRecord { tasks, revision }),
            ),
            ConfigRecord::SessionKey(key) => self.session_key = Some(key),
            ConfigRecord::Restart(_) | ConfigRecord::LogLevel { .. } => {}
        }
    }

    fn commit(&mut self, name: &str, count: u32) {
        // Compaction keeps stale task configs from an earlier commit that had more tasks.
        let mut written = self.uncommitted.remove(name).unwrap_or_default();
        let Some(connector) = self.connectors.get_mut(name).map(Arc::make_mut) else {
            return;
        };
        let tasks: Option<Vec<_>> = (0..count).map(|task| written.remove(&task)).collect();
        connector.is_incomplete = tasks.is_none();
        connector.tasks = tasks.unwrap_or_default();
        connector.tasks_revision = self.revision;
        connector.earlier_config = None;
        self.rebalance_revision = self.revision;
    }

    pub fn target_state(&self, connector: &str) -> TargetState {
        self.target_states
            .get(connector)
            .copied()
            .unwrap_or(TargetState::Started)
    }

    /// Returns whether a target state is stored for this name. A leader crash can leave an orphaned
    /// state, which a new connector would inherit.
    pub fn has_target_state(&self, connector: &str) -> bool {
        self.target_states.contains_key(connector)
    }

    pub fn revision_of(&self, job: &Job) -> Option<Revision> {
        let connector = self.connectors.get(&job.connector)?;
        match job.task {
            None => Some(connector.revision),
            Some(task) => (task < connector.task_count()).then_some(connector.tasks_revision),
        }
    }

    pub fn jobs(&self) -> Jobs {
        let of_connectors = self.connectors.iter().map(|(name, connector)| {
            std::iter::once(Job::connector(name))
                .chain((0..connector.task_count()).map(|task| Job::task(name, task)))
        });
        of_connectors.flatten().collect()
    }

    /// Returns whether the task configs generated by a running connector must be written. Unchanged
    /// ones are rewritten if compaction could hide the stored ones from a new worker, which happens
    /// when a connector record or an uncommitted task record follows them.
    pub fn needs_task_configs(&self, name: &str, configs: &[Properties]) -> bool {
        let Some(connector) = self
            .connectors
            .get(name)
            .filter(|_| self.target_state(name) == TargetState::Started)
        else {
            return false;
        };
        let is_at_risk =
            connector.tasks_revision < connector.revision || self.uncommitted.contains_key(name);
        connector.is_incomplete || connector.tasks != configs || is_at_risk
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::storage::test_log::{TestLog, config, task_records};

    #[test]
    fn task_configs_count_only_after_their_commit() {
        let mut log = TestLog::default();
        log.append([ConfigRecord::Connector("a".into(), Some(config(0)))]);
        log.append(task_records("a", &[config(1), config(2)]));
        log.append([ConfigRecord::Task("a".into(), 0, config(3))]);
        assert_eq!(log.read().connectors["a"].tasks, [config(1), config(2)]);
        assert!(log.read().needs_task_configs("a", &[config(1), config(2)]));
        log.compact();
        assert_eq!(log.read().jobs(), [Job::connector("a")].into());
        assert!(log.read().needs_task_configs("a", &[]));
    }

    #[test]
    fn a_commit_with_a_huge_task_count_is_cheap() {
        let mut log = TestLog::default();
        log.append([
            ConfigRecord::Connector("a".into(), Some(config(0))),
            ConfigRecord::Commit("a".into(), u32::MAX),
        ]);
        assert_eq!(log.read().jobs().len(), 1);
    }

    #[test]
    fn a_recreated_connector_does_not_inherit_old_tasks() {
        let mut log = TestLog::default();
        log.append([ConfigRecord::Connector("a".into(), Some(config(0)))]);
        log.append(task_records("a", &[config(1)]));
        log.append([
            ConfigRecord::Connector("a".into(), None),
            ConfigRecord::Connector("a".into(), Some(config(2))),
        ]);
        assert_eq!(log.read().jobs().len(), 1);
        log.compact();
        assert_eq!(log.read().jobs().len(), 1);
    }

    proptest! {
        /// Each step writes a connector config or a possibly incomplete set of task configs.
        #[test]
        fn compaction_never_mixes_task_config_sets_and_lost_sets_are_rewritten(
            steps in prop::collection::vec((any::<bool>(), 0..4_usize, 0..8_usize), 1..12),
        ) {
            let mut log = TestLog::default();
            log.append([ConfigRecord::Connector("a".into(), Some(config(0)))]);
            for (step, (is_connector, count, arrived)) in (1..).zip(steps) {
                match is_connector {
                    true => log.append([ConfigRecord::Connector("a".into(), Some(config(step)))]),
                    false => log.append(task_records("a", &vec![config(step); count]).into_iter().take(arrived)),
                }
            }
            let whole = log.read();
            log.compact();
            let (tasks, compacted) = (&whole.connectors["a"].tasks, log.read());
            if compacted.connectors["a"].tasks != *tasks {
                prop_assert!(compacted.connectors["a"].tasks.is_empty());
                prop_assert!(whole.needs_task_configs("a", tasks) && compacted.needs_task_configs("a", tasks));
            }
        }
    }
}
