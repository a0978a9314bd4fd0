//! `ottla restore` restores a cluster, or one deleted topic, from object storage.
//!
//! Invariant: validation precedes all changes; only an interrupted restore's files are overwritten.

mod cluster;
mod nodes;
mod report;
mod topic;

use std::ffi::OsString;
use std::path::Path;

use clap::{Command, ValueHint};
use ottla_admin_tools::storage::config::read_properties;
use ottla_cli::args::{self, connection_args, file, flag, value};
use ottla_cli::connect;
use ottla_cli::exit::{Exit, Usage};
use ottla_cli::session::{Session, runtime};
use ottla_record_tools::remote_options::RemoteOptions;
use ottla_tiered_storage::backup::Store;

/// The flags that apply only to a full cluster restore.
const CLUSTER_FLAGS: [&str; 11] = [
    "data",
    "nodes",
    "read-only",
    "cluster-id",
    "brokers",
    "of-cluster",
    "standalone",
    "initial-controllers",
    "no-initial-controllers",
    "add-scram",
    "add-topic",
];

pub(super) fn command() -> Command {
    let command = args::command(
        "restore",
        "Restore a cluster or a deleted topic from a backup",
    )
    .args([
        value("from", "URL", "Backup location: bucket URL or directory [default: rsm.config.storage.url of the file]")
            .value_hint(ValueHint::DirPath),
        file("config", "server.properties of the node to restore"),
        file(
            "remote-config",
            "Bucket credentials and encryption keys. A properties file with rsm.config.* [default: \
             --config]",
        ),
        flag(
            "keep-expired",
            "Set retention.ms=-1 on all restored topics, even if the backup is fresh",
        ),
        flag("dry-run", "Show what would be restored and what is missing"),
    ])
    .next_help_heading("Cluster restore")
    .args([
        value(
            "data",
            "DIR",
            "Restore into this new directory. Start it with 'ottla serve --data DIR'",
        )
        .value_hint(ValueHint::DirPath),
        value(
            "nodes",
            "COUNT",
            "Number of nodes to restore, for 'ottla serve --nodes COUNT'",
        ),
        flag(
            "read-only",
            "Create a copy that never writes to the bucket. The running cluster is not affected",
        ),
        value(
            "cluster-id",
            "ID",
            "New cluster ID, the same on all nodes. See 'ottla storage random-uuid'",
        ),
        value(
            "brokers",
            "ID,...",
            "Broker IDs of the new cluster [default: the original IDs]",
        ),
        value(
            "of-cluster",
            "ID",
            "Cluster to restore [default: the owner of the bucket]",
        ),
        value(
            "add-topic",
            "ID[=NAME]",
            "Also restore a topic that --dry-run lists as unknown. May be repeated",
        ),
        flag(
            "standalone",
            "Make this controller the only voter of a dynamic quorum",
        ),
        value(
            "initial-controllers",
            "VOTERS",
            "Initial voters of a dynamic quorum, as ID@HOST:PORT:DIRECTORY,...",
        ),
        flag("no-initial-controllers", "Join a dynamic quorum later"),
        value(
            "add-scram",
            "CREDENTIAL",
            "Add a SCRAM user, as in 'kafka-storage format'. Use the same value on all voters",
        ),
    ])
    .next_help_heading("Topic restore")
    .args([
        value(
            "topic",
            "TOPIC",
            "Restore a deleted topic into the running cluster",
        ),
        value(
            "topic-id",
            "ID",
            "Topic ID, if several deleted topics have the same name",
        ),
    ])
    .args(connection_args())
    .after_help(
        "Examples:\n  ottla restore --from s3://logs/prod --dry-run\n  ottla restore --from \
         s3://logs/prod --data restored\n  ottla restore --from s3://logs/prod --config \
         server.properties --cluster-id 4L6g3nShT-eMCtK--X86sw\n  ottla restore --from \
         s3://logs/prod --topic orders --bootstrap-server kafka:9092",
    );

    args::with_general_args(command)
}

pub(super) fn run(session: &mut Session, words: &[OsString]) -> anyhow::Result<Exit> {
    session.default_to_local_broker();
    let Some(options) = crate::tool::parse_builtin_args(session, command(), words)? else {
        return Ok(Exit::SUCCESS);
    };
    if let Some(word) = options.stray().first() {
        return Err(Usage(format!("unexpected argument '{word}'")).into());
    }

    session.warn_of_secrets(&options);
    options.conflict("topic", &CLUSTER_FLAGS)?;
    options.conflict("read-only", &["cluster-id"])?;
    ["nodes", "read-only"]
        .iter()
        .try_for_each(|name| options.require_used_with(name, &["data"]))?;

    [
        "topic-id",
        "bootstrap-server",
        "command-config",
        args::CLIENT_PROPERTY,
        "connect-to",
        "profile",
    ]
    .iter()
    .try_for_each(|name| options.require_used_with(name, &["topic"]))?;

    let properties = options
        .value("config")?
        .map(|path| read_properties(session, Path::new(path)))
        .transpose()?
        .unwrap_or_default();

    let remote_config = options.value("remote-config")?.or(options.value("config")?);
    let remote = RemoteOptions::from_url(session, options.value("from")?, remote_config)?;
    let keeps_expired = options.has("keep-expired");
    let is_dry_run = options.has("dry-run");

    if let Some(name) = options.value("topic")? {
        let request = topic::Request {
            name,
            id: options.value("topic-id")?,
            keeps_expired,
            is_dry_run,
        };
        let config = connect::admin_config(session, options.connection(), None)?;
        return connect::with_client(session, &config, async |session, admin| {
            let store = Store::new(remote.open(session).await?);
            topic::run(session, admin, &store, &request).await
        });
    }

    ottla_log::storage::privacy::protect_new_files();

    let target = nodes::Target::read(&options, properties)?;
    let request = cluster::Request {
        cluster_id: options.value("cluster-id")?,
        of_cluster: options.value("of-cluster")?,
        added_users: options.values("add-scram"),
        added_topics: options.values("add-topic"),
        data_dir: options.value("data")?,
        node_count: options.value("nodes")?,
        config_file: options.value("config")?,
        has_remote_config: options.has("remote-config"),
        keeps_expired,
        is_read_only: options.has("read-only"),
        is_dry_run,
    };

    runtime()?.block_on(async {
        let store = Store::new(remote.open(session).await?);
        cluster::run(session, &request, &store, remote.url(), &target).await
    })
}
