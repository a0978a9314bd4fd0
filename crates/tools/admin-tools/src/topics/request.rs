//! What a `kafka-topics` command line asks for.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_cli::select::NameMatching;
use ottla_client_core::admin::{AlterConfigOp, NewTopic};
use ottla_operations::configs::changes::set_or_delete;
use ottla_operations::topics::describe::Filters;
use ottla_wire::common::uuid::Uuid;

pub(super) enum Request {
    List(List),
    Describe(Describe),
    Create(Create),
    Alter(Alter),
    Delete(Delete),
}

/// Selects existing topics.
pub(super) struct Selector {
    pub(super) wanted: Wanted,
    pub(super) exclude_internal: bool,
    /// Whether a name or a pattern may select no topic.
    pub(super) may_be_missing: bool,
}

/// The topics as the user wrote them. An empty list selects all topics.
pub(super) enum Wanted {
    Topics(Vec<String>, NameMatching),
    /// A regular expression for whole names, which only the short commands have.
    Include(String),
}

pub(super) struct List {
    pub(super) topics: Selector,
    pub(super) with_stats: bool,
}

pub(super) struct Describe {
    pub(super) topics: Selector,
    /// Selects the topic in place of the names of `topics`.
    pub(super) topic_id: Option<Uuid>,
    pub(super) filters: Filters,
    pub(super) partitions_per_response: i32,
    pub(super) controller_timeout: Option<Duration>,
    pub(super) with_stats: bool,
    /// Whether configs that the user may not read fail the command, instead of being omitted.
    pub(super) needs_configs: bool,
}

pub(super) struct Create {
    pub(super) names: Vec<String>,
    /// The settings of every new topic. Its name is not used.
    pub(super) template: NewTopic,
    pub(super) if_not_exists: bool,
    pub(super) dry_run: bool,
}

pub(super) struct Alter {
    pub(super) topics: Selector,
    pub(super) partitions: Option<i32>,
    pub(super) replica_assignment: Option<Vec<Vec<i32>>>,
    pub(super) configs: BTreeMap<String, String>,
    pub(super) deleted_configs: Vec<String>,
    pub(super) dry_run: bool,
}

impl Alter {
    /// Returns the configs to set, followed by those to delete.
    pub(super) fn config_changes(&self) -> Vec<AlterConfigOp> {
        let set = self
            .configs
            .iter()
            .map(|(name, value)| set_or_delete(name, Some(value)));
        let deleted = self
            .deleted_configs
            .iter()
            .map(|name| set_or_delete(name, None));
        set.chain(deleted).collect()
    }
}

pub(super) struct Delete {
    pub(super) topics: Selector,
    pub(super) dry_run: bool,
}
