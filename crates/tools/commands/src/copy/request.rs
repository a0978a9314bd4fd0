//! What `ottla copy` was asked to do.

use std::collections::BTreeMap;
use std::path::PathBuf;

use ottla_cli::connect::Connection;
use ottla_record_tools::relay::Period;

use super::selection::Selection;

pub(super) struct CopyRequest {
    /// The source cluster, which is also the target if `target_cluster` is `None`.
    pub(super) connection: Connection,
    pub(super) target_cluster: Option<TargetCluster>,
    pub(super) mode: CopyMode,
    pub(super) period: Period,
    pub(super) groups: GroupChoice,
    /// The configs of a new topic that differ from the source's.
    pub(super) configs: BTreeMap<String, String>,
    pub(super) replication_factor: Option<i16>,
    pub(super) journal_dir: Option<PathBuf>,
    pub(super) copies_configs: bool,
    /// Whether the target may have records that this copy has not written.
    pub(super) appends: bool,
    pub(super) overwrites_file: bool,
    pub(super) overwrites_offsets: bool,
    /// Whether the target's retention or compaction may remove copied records.
    pub(super) allows_cleanup: bool,
    /// Whether the source may have deleted records before they were copied.
    pub(super) allows_gaps: bool,
    pub(super) is_dry_run: bool,
}

#[derive(Default, PartialEq, Eq)]
pub(super) struct TargetCluster {
    pub(super) profile: Option<String>,
    pub(super) servers: Option<String>,
    pub(super) config_file: Option<String>,
}

/// The kind of source and target of a copy.
pub(super) enum CopyMode {
    FromCluster(SourceTopics, Place),
    FromFile {
        path: PathBuf,
        target: Option<String>,
    },
    Groups {
        source: String,
        target: String,
        topic: Option<String>,
    },
    SeveralFromDir(Selection, PathBuf),
}

pub(super) enum SourceTopics {
    One(String),
    Several(Box<Selection>),
}

/// Where the topics of a cluster are copied to.
pub(super) enum Place {
    File(PathBuf),
    Dir(PathBuf),
    /// Holds the name of the target topic, if it is given.
    Cluster(Option<String>),
}

impl CopyMode {
    pub(super) fn is_multi_topic(&self) -> bool {
        matches!(
            self,
            CopyMode::FromCluster(SourceTopics::Several(_), _) | CopyMode::SeveralFromDir(..)
        )
    }
}

/// The groups whose offsets are translated.
#[derive(PartialEq, Eq)]
pub(super) enum GroupChoice {
    /// All or none, depending on the target.
    Default,
    All,
    None,
    Named(Vec<String>),
}

impl GroupChoice {
    pub(super) fn is_requested(&self) -> bool {
        matches!(self, GroupChoice::All | GroupChoice::Named(_))
    }

    /// Returns whether to copy group offsets: `by_default`, unless the user has decided.
    pub(super) fn wants_any(&self, by_default: bool) -> bool {
        self.is_requested() || (by_default && *self == GroupChoice::Default)
    }

    pub(super) fn named(&self) -> Vec<&str> {
        match self {
            GroupChoice::Named(names) => names.iter().map(String::as_str).collect(),
            _ => Vec::new(),
        }
    }
}
