//! Determines from the options which nodes to restore, and into which directories.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use ottla_admin_tools::storage::config::NodeConfig;
use ottla_admin_tools::storage::format::{InitialVoters, voters};
use ottla_cli::args::Options;
use ottla_cli::exit::{Failure, Usage};
use ottla_log::raft::voters::{KRAFT_VERSIONS, ReplicaKey, Voter, VoterEndpoint, VoterSet};
use ottla_tiered_storage::backup::install::{Node, QuorumRole};
use ottla_wire::common::random::Random;
use ottla_wire::common::uuid::Uuid;

/// The same limit as in `ottla serve --nodes`.
const MAX_NODES: i32 = 9;
const QUORUM_FLAGS: [&str; 3] = [
    "standalone",
    "initial-controllers",
    "no-initial-controllers",
];
/// The settings after `rsm.config.` that name a store: ottla's, Aiven's and `LocalTieredStorage`'s.
const STORE_SETTINGS: [&str; 3] = ["storage.url", "storage.backend.class", "dir"];

pub(super) struct Target {
    /// The nodes to restore. A dry run may have none.
    pub(super) nodes: Vec<Node>,
    /// The new broker ids, or `None` to keep those of the old cluster.
    pub(super) brokers: Option<BTreeSet<i32>>,
    /// Whether this run may be restoring only some of the cluster's nodes.
    pub(super) is_part: bool,
    /// The properties of `--config`.
    pub(super) properties: BTreeMap<String, String>,
}

impl Target {
    pub(super) fn read(
        options: &Options,
        properties: BTreeMap<String, String>,
    ) -> anyhow::Result<Target> {
        // The quorum flags exclude each other.
        QUORUM_FLAGS
            .iter()
            .enumerate()
            .try_for_each(|(at, name)| options.conflict(name, &QUORUM_FLAGS[at + 1..]))?;
        let brokers = options.value("brokers")?.map(broker_ids).transpose()?;
        let data = options.value("data")?;
        let count = options.parsed::<i32>("nodes")?;
        let property = |names: [&str; 2]| {
            names
                .iter()
                .find_map(|name| properties.get(*name))
                .map(|value| value.trim())
        };

        if data.is_none() && properties.contains_key("process.roles") {
            let config = NodeConfig::from_properties(&properties)?;
            return Ok(Target {
                nodes: vec![node_from_config(
                    config,
                    InitialVoters::read(options),
                    options.has("dry-run"),
                )?],
                brokers,
                is_part: true,
                properties,
            });
        }

        let Some(dirs) = data
            .or(property(["log.dirs", "log.dir"]))
            .filter(|dirs| !dirs.is_empty())
        else {
            return match options.has("dry-run") {
                true => Ok(Target {
                    nodes: Vec::new(),
                    brokers,
                    is_part: false,
                    properties,
                }),
                false => Err(Usage::new(
                    "specify what to restore: --data DIR, --config FILE with log.dirs, or --topic \
                     TOPIC",
                )
                .into()),
            };
        };

        if let Some(name) = QUORUM_FLAGS
            .iter()
            .chain(&["brokers"])
            .find(|name| options.has(name))
        {
            return Err(Usage(format!(
                "--{name} needs a --config with process.roles, and no --data"
            ))
            .into());
        }

        let nodes = match count {
            Some(count) => local_cluster(Path::new(dirs), count)?,
            None => {
                let id = property(["node.id", "broker.id"])
                    .map_or(Some(1), |id| id.parse::<i32>().ok().filter(|id| *id >= 0));
                let id = id.ok_or_else(|| Failure::new("node.id must be a non-negative number"))?;
                let log_dirs: Vec<PathBuf> = dirs.split(',').map(|dir| dir.trim().into()).collect();
                let configured_metadata_dir = properties
                    .get("metadata.log.dir")
                    .filter(|_| data.is_none());
                let metadata_log_dir = configured_metadata_dir
                    .map_or_else(|| log_dirs[0].clone(), |dir| dir.trim().into());
                vec![Node {
                    id,
                    is_broker: true,
                    log_dirs,
                    metadata_log_dir,
                    quorum: sole_voter(id),
                }]
            }
        };

        Ok(Target {
            brokers: Some(nodes.iter().map(|node| node.id).collect()),
            nodes,
            is_part: false,
            properties,
        })
    }

    /// Returns whether a broker needs `--remote`, because its properties lack tiering or a store.
    pub(super) fn needs_remote_flag(&self) -> bool {
        let is_enabled = self
            .properties
            .get("remote.log.storage.system.enable")
            .is_some_and(|value| value.trim().eq_ignore_ascii_case("true"));
        let prefix = self
            .properties
            .get("remote.log.storage.manager.impl.prefix")
            .map_or("rsm.config.", |prefix| prefix.trim());
        let has_store = STORE_SETTINGS
            .iter()
            .any(|name| self.properties.contains_key(&format!("{prefix}{name}")));
        self.nodes.iter().any(|node| node.is_broker) && !(is_enabled && has_store)
    }
}

fn broker_ids(text: &str) -> Result<BTreeSet<i32>, Usage> {
    let ids: Option<BTreeSet<i32>> = text
        .split(',')
        .map(|id| id.trim().parse::<i32>().ok().filter(|id| *id >= 0))
        .collect();
    ids.ok_or_else(|| {
        Usage(format!(
            "--brokers {text}: expected the brokers' ids, as in 1,2,3"
        ))
    })
}

fn node_from_config(
    config: NodeConfig,
    choice: InitialVoters<'_>,
    is_dry_run: bool,
) -> Result<Node, Failure> {
    let is_undecided = is_dry_run && choice == InitialVoters::Configured;
    let voters = if is_undecided {
        None
    } else {
        voters(choice, &config, &mut Random::from_entropy())?
    };
    let quorum = match voters {
        _ if !config.is_controller => QuorumRole::Observer,
        Some(voters) => QuorumRole::Dynamic(voters),
        None if config.has_static_voters => QuorumRole::Static,
        None => QuorumRole::Observer,
    };
    let log_dirs = config.log_dirs.iter().map(PathBuf::from).collect();
    Ok(Node {
        id: config.node_id,
        is_broker: config.is_broker,
        log_dirs,
        metadata_log_dir: config.metadata_log_dir.into(),
        quorum,
    })
}

/// Returns the single-voter quorum that `ottla serve` uses when no roles are configured.
fn sole_voter(id: i32) -> QuorumRole {
    QuorumRole::Dynamic(VoterSet::new([Voter {
        key: ReplicaKey {
            id,
            directory_id: Uuid::random(&mut Random::from_entropy()),
        },
        endpoints: vec![VoterEndpoint {
            name: "CONTROLLER".to_owned(),
            host: "localhost".to_owned(),
            port: 9093,
        }],
        kraft_versions: KRAFT_VERSIONS,
    }]))
}

/// Returns nodes with the directory layout that `ottla serve --nodes` expects.
fn local_cluster(dir: &Path, count: i32) -> anyhow::Result<Vec<Node>> {
    if !(2..=MAX_NODES).contains(&count) {
        return Err(Usage(format!("--nodes {count}: expected 2 to {MAX_NODES}")).into());
    }

    let data = |id: i32| dir.join(format!("node-{id}/data"));
    if let Some(other) = (count + 1..=MAX_NODES)
        .map(data)
        .chain([dir.join("meta.properties")])
        .find(|path| path.exists())
    {
        return Err(
            Failure::new(format!("{} belongs to another cluster", other.display()))
                .advise("specify a new directory")
                .into(),
        );
    }

    Ok((1..=count)
        .map(|id| Node {
            id,
            is_broker: true,
            log_dirs: vec![data(id)],
            metadata_log_dir: data(id),
            quorum: QuorumRole::Static,
        })
        .collect())
}
