//! Caches the identity of each profile's cluster, so that it is recognized at other addresses.
//!
//! The file is `clusters.json`, separate from the profiles, because earlier releases reject unknown
//! fields there. It is only a cache: without it a cluster is recognized by its addresses.

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::store;
use crate::session::Session;

/// Cluster ids from container images and widely copied compose files, which are not unique.
pub(super) const NON_UNIQUE_CLUSTER_IDS: [&str; 6] = [
    "5L6g3nShT-eMCtK--X86sw",
    "4L6g3nShT-eMCtK--X86sw",
    "MkU3OEVBNTcwNTJENDM2Qk",
    "MkU3OEVBNTcwNTJENDM2Qg",
    "abcdefghijklmnopqrstuv",
    "abcdefghijklmnopqrstug",
];

/// The id and node addresses that a cluster has reported.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ClusterInfo {
    pub(super) id: Option<String>,
    /// The cluster's node addresses, sorted.
    pub(super) nodes: Vec<String>,
}

#[derive(Clone, Debug)]
pub(super) struct ClusterCache {
    path: Option<PathBuf>,
}

impl ClusterCache {
    pub(super) fn new(session: &Session) -> ClusterCache {
        ClusterCache {
            path: store::path(session).map(|profiles| profiles.with_file_name("clusters.json")),
        }
    }

    /// Loads the cached clusters, keyed by profile address.
    pub(super) fn load(&self) -> BTreeMap<String, ClusterInfo> {
        let bytes = self.path.as_ref().and_then(|path| std::fs::read(path).ok());
        bytes
            .and_then(|bytes| serde_json::from_slice(&bytes).ok())
            .unwrap_or_default()
    }

    pub(super) fn remember(&self, addresses: &str, seen: &ClusterInfo) {
        let mut all = self.load();
        if let Some(path) = &self.path
            && all.insert(addresses.to_owned(), seen.clone()).as_ref() != Some(seen)
        {
            // Ignore write errors: the directory may be read-only.
            let _ = store::replace_json_file(path, &all);
        }
    }
}
