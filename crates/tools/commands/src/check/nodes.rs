//! Groups the given data directories by node.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use ottla_cli::exit::Failure;
use ottla_log::storage::errors::StorageError;
use ottla_log::storage::fs;
use ottla_log::storage::meta_properties::{META_PROPERTIES, MetaProperties};

pub(super) struct Node {
    /// `None` if no `meta.properties` has a node id.
    pub(super) id: Option<i32>,
    pub(super) directories: Vec<PathBuf>,
}

/// Groups the directories by node. Fails if they belong to different clusters.
pub(super) fn group_by_node(directories: &[PathBuf]) -> anyhow::Result<Vec<Node>> {
    let mut first_cluster: Option<(String, PathBuf)> = None;
    let mut nodes = BTreeMap::<i32, Vec<PathBuf>>::new();
    let mut unknown = Vec::new();
    for directory in directories {
        for directory in log_dirs_in(directory)? {
            // A missing or corrupt `meta.properties` is reported later, by the directory check.
            let Ok(Some(properties)) = MetaProperties::read(&directory) else {
                unknown.push(directory);
                continue;
            };

            let (cluster, first) = first_cluster
                .get_or_insert_with(|| (properties.cluster_id.clone(), directory.clone()));
            if *cluster != properties.cluster_id {
                let first = first.display();
                let other = directory.display();
                let problem = format!(
                    "{first} belongs to cluster {cluster}, but {other} belongs to cluster {}",
                    properties.cluster_id
                );
                return Err(Failure::new(problem).into());
            }
            nodes.entry(properties.node_id).or_default().push(directory);
        }
    }

    let mut nodes: Vec<Node> = nodes
        .into_iter()
        .map(|(id, directories)| Node {
            id: Some(id),
            directories,
        })
        .collect();

    // Unidentified directories belong to the only node, or else form a node without an id.
    match &mut nodes[..] {
        [node] => node.directories.extend(unknown),
        _ if unknown.is_empty() => {}
        _ => nodes.push(Node {
            id: None,
            directories: unknown,
        }),
    }

    Ok(nodes)
}

/// Returns the per-node directories of an `ottla serve --nodes` directory, or else `directory`.
fn log_dirs_in(directory: &Path) -> Result<Vec<PathBuf>, StorageError> {
    let is_formatted = |directory: &PathBuf| fs::exists(&directory.join(META_PROPERTIES));
    let mut found = Vec::new();
    if !is_formatted(&directory.to_owned()) {
        found.extend(
            fs::list_dirs(directory)?
                .into_iter()
                .map(|node| node.join("data"))
                .filter(is_formatted),
        );
    }
    Ok(if found.is_empty() {
        vec![directory.to_owned()]
    } else {
        found
    })
}
