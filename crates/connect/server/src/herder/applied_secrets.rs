//! Tracks the resolved secrets that tasks started with, to restart them when a secret changes.
//!
//! Source: `AppliedConnectorConfig`.

use std::collections::BTreeMap;

use ottla_connect_core::storage::Revision;

struct TaskSecrets {
    tasks_revision: Revision,
    /// `None` if the secrets could not be read.
    fingerprint: Option<u64>,
    /// Whether the connector has since started on this worker with different secrets.
    have_changed: bool,
}

#[derive(Default)]
pub(super) struct AppliedSecrets {
    of_tasks: BTreeMap<String, TaskSecrets>,
    /// The revision and the fingerprint with which each connector last started here.
    of_connectors: BTreeMap<String, (Revision, u64)>,
}

impl AppliedSecrets {
    /// Drops the entries of deleted connectors and reconfigured tasks.
    pub(super) fn keep_current(&mut self, tasks_revision: impl Fn(&str) -> Option<Revision>) {
        self.of_tasks
            .retain(|name, noted| tasks_revision(name) == Some(noted.tasks_revision));
        self.of_connectors
            .retain(|name, _| tasks_revision(name).is_some());
    }

    pub(super) fn has_fingerprint(&self, name: &str) -> bool {
        self.of_tasks.contains_key(name)
    }

    /// Records the tasks' secrets fingerprint. A change detected in the meantime is kept.
    pub(super) fn note(&mut self, name: &str, tasks_revision: Revision, fingerprint: Option<u64>) {
        self.of_tasks.entry(name.to_owned()).or_insert(TaskSecrets {
            tasks_revision,
            fingerprint,
            have_changed: false,
        });
    }

    /// Compares the secrets with which a connector starts to those of its tasks.
    ///
    /// The tasks' fingerprint is recorded shortly after they start, so it may be missing or already
    /// new. The connector's previous start predates the tasks, so it is compared too.
    pub(super) fn compare(
        &mut self,
        name: &str,
        revision: Revision,
        tasks_revision: Revision,
        fingerprint: u64,
    ) {
        let previous = self
            .of_connectors
            .insert(name.to_owned(), (revision, fingerprint))
            .filter(|(previous_revision, _)| *previous_revision == revision)
            .map(|(_, previous_fingerprint)| previous_fingerprint);
        let noted = self
            .of_tasks
            .get(name)
            .filter(|noted| noted.tasks_revision == tasks_revision)
            .and_then(|noted| noted.fingerprint);

        let have_changed = previous
            .into_iter()
            .chain(noted)
            .any(|older| older != fingerprint);
        if have_changed {
            self.of_tasks.insert(
                name.to_owned(),
                TaskSecrets {
                    tasks_revision,
                    fingerprint: noted,
                    have_changed: true,
                },
            );
        }
    }

    pub(super) fn have_changed(&self, name: &str, tasks_revision: Revision) -> bool {
        self.of_tasks
            .get(name)
            .is_some_and(|noted| noted.have_changed && noted.tasks_revision == tasks_revision)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OLD: u64 = 1;
    const NEW: u64 = 2;

    /// Returns the state of a worker whose connector has just had its task configs stored.
    fn state_after_start() -> AppliedSecrets {
        let mut secrets = AppliedSecrets::default();
        secrets.compare("c", 10, -1, OLD);
        secrets
    }

    #[test]
    fn a_secret_change_before_fingerprinting_restarts_tasks() {
        let mut noted_first = state_after_start();
        noted_first.note("c", 11, Some(NEW));
        noted_first.compare("c", 10, 11, NEW);
        let mut restarted_first = state_after_start();
        restarted_first.compare("c", 10, 11, NEW);
        restarted_first.note("c", 11, Some(NEW));
        assert!(noted_first.have_changed("c", 11) && restarted_first.have_changed("c", 11));
    }

    #[test]
    fn tasks_restart_once_for_a_change_and_never_without_one() {
        let mut secrets = state_after_start();
        secrets.note("c", 11, Some(OLD));
        secrets.compare("c", 10, 11, OLD);
        assert!(!secrets.have_changed("c", 11));
        secrets.compare("c", 10, 11, NEW);
        secrets.keep_current(|_| Some(12));
        secrets.note("c", 12, Some(NEW));
        secrets.compare("c", 10, 12, NEW);
        assert!(!secrets.have_changed("c", 12));
    }
}
