//! What a command line of the consumer, share or streams groups tool asks for.

use std::time::Duration;

use ottla_cli::connect::Connection;
use ottla_client_core::admin::ListGroupsFilter;
use ottla_operations::groups::Kind;
use ottla_operations::groups::partitions::Topics;
use ottla_operations::groups::reset::Reset;
use ottla_operations::groups::select::Groups;

use super::behavior::Behavior;

/// `View` is what the tool can show of a group, which differs for each kind.
pub(crate) struct Request<View> {
    pub(crate) connection: Connection,
    pub(crate) timeout_ms: u64,
    pub(crate) behavior: Behavior,
    pub(crate) kind: Kind,
    pub(crate) action: Action<View>,
}

pub(crate) enum Action<View> {
    List(List),
    Describe(Describe<View>),
    Delete(Delete),
    DeleteOffsets(DeleteOffsets),
    ResetOffsets(ResetOffsets),
}

pub(crate) struct List {
    pub(crate) filter: ListGroupsFilter,
    /// Whether plain output has a column for the type.
    pub(crate) shows_type: bool,
    pub(crate) shows_state: bool,
}

pub(crate) struct Describe<View> {
    pub(crate) groups: Groups,
    pub(crate) view: View,
    pub(crate) verbose: bool,
}

pub(crate) struct Delete {
    pub(crate) groups: Groups,
    /// Whether nothing is deleted unless every name is a group.
    pub(crate) requires_groups: bool,
    /// Whether a streams group's changelog and repartition topics are deleted with it.
    pub(crate) with_internal_topics: bool,
    pub(crate) is_dry_run: bool,
}

pub(crate) struct DeleteOffsets {
    pub(crate) group: String,
    /// `None` stands for all input topics of a streams group.
    pub(crate) topics: Option<Topics>,
    pub(crate) is_dry_run: bool,
}

pub(crate) struct ResetOffsets {
    pub(crate) reset: Reset,
    pub(crate) mode: Mode,
    /// How long to wait for the group's members to leave. [`Duration::MAX`] is no limit.
    pub(crate) wait: Option<Duration>,
    /// Whether it needs consent to create a group whose name is close to that of another.
    pub(crate) confirms_similar_name: bool,
    /// Whether the new offsets are printed as CSV.
    pub(crate) exports: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    Execute,
    DryRun,
    /// A dry run that the user has not asked for, and so is told about.
    DefaultDryRun,
}
