//! `ottla restore` brings back a cluster, or one deleted topic, from its bucket.
//!
//! Invariant: all that can be checked is checked before anything changes, and nothing is overwritten
//! but what an interrupted restore has written.

mod cluster;
mod nodes;
mod report;
mod topic;

use std::ffi::OsString;
use std::path::Path;

use clap::{Command, ValueHint};
use ottla_record_tools::remote_options::Remote;
use ottla_remote::backup::Store;
use ottla_remote::backup::partition::Reading;

use crate::args::{self, Options, connection_args, file, flag, value};
use crate::connect;
use crate::exit::{Exit, Usage};
use crate::session::{Session, runtime};
use crate::storage::config::read_properties;

/// The options that only the restore of a whole cluster has.
const OF_CLUSTER: [&str; 11] = [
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
    let command = args::command("restore", "Bring back a cluster, or one deleted topic, from its bucket")
        .args([
            value("from", "URL", "The bucket and prefix, or the directory, of the cluster").value_hint(ValueHint::DirPath),
            file("config", "The server.properties of the node to restore"),
            file("remote-config", "Properties whose rsm.config.* have the bucket's login and encryption keys [default: --config]"),
            flag("keep-expired", "Set retention.ms=-1 on the restored topics, so that an old backup's records are not deleted"),
            flag("dry-run", "Only say where each partition would end, and what the bucket lacks"),
        ])
        .next_help_heading("A cluster")
        .args([
            value("data", "DIR", "Restore into this new directory, for 'ottla serve --data DIR'").value_hint(ValueHint::DirPath),
            value("nodes", "COUNT", "Restore so many nodes into it, for 'ottla serve --nodes COUNT'"),
            flag("read-only", "Make a copy that only reads the bucket, and leave the running cluster alone"),
            value("cluster-id", "ID", "The new cluster's id, the same on all its nodes; see 'ottla storage random-uuid'"),
            value("brokers", "ID,...", "The ids of the new cluster's brokers [default: the old ones]"),
            value("of-cluster", "ID", "The cluster to restore [default: the one that owns the bucket]"),
            value("add-topic", "ID[=NAME]", "Also restore this topic, which the dry run lists as unknown; can be repeated"),
            flag("standalone", "This controller is the only voter of a dynamic quorum"),
            value("initial-controllers", "VOTERS", "The voters of a dynamic quorum, as ID@HOST:PORT:DIRECTORY,..."),
            flag("no-initial-controllers", "This controller joins a dynamic quorum later"),
            value("add-scram", "CREDENTIAL", "A user to add, as for kafka-storage format; the same on all voters"),
        ])
        .next_help_heading("A deleted topic")
        .args([
            value("topic", "TOPIC", "Bring this topic back into the running cluster"),
            value("topic-id", "ID", "Which one, if several of that name were deleted"),
        ])
        .args(connection_args())
        .after_help(
            "Examples:\n  \
             ottla restore --from s3://logs/prod --dry-run\n  \
             ottla restore --from s3://logs/prod --data restored\n  \
             ottla restore --from s3://logs/prod --config server.properties --cluster-id 4L6g3nShT-eMCtK--X86sw\n  \
             ottla restore --from s3://logs/prod --topic orders --bootstrap-server kafka:9092",
        );
    args::with_general_args(command)
}

pub(super) fn run(session: &mut Session, words: &[OsString]) -> anyhow::Result<Exit> {
    session.default_to_local_broker();
    let Some(options) = crate::tool::parse_own(session, command(), words)? else { return Ok(Exit::SUCCESS) };
    if let Some(word) = options.stray().first() {
        return Err(Usage(format!("unexpected argument '{word}'")).into());
    }
    for notice in options.notices() {
        session.warn(notice);
    }
    session.warn_of_secrets(&options);
    options.require("from")?;
    options.conflict("topic", &OF_CLUSTER)?;
    options.conflict("read-only", &["cluster-id"])?;
    ["nodes", "read-only"].iter().try_for_each(|name| options.only_with(name, &["data"]))?;
    ["topic-id", "bootstrap-server", "command-config", "profile"].iter().try_for_each(|name| options.only_with(name, &["topic"]))?;
    let properties = options.value("config")?.map(|path| read_properties(session, Path::new(path))).transpose()?.unwrap_or_default();
    let remote_config = options.value("remote-config")?.or(options.value("config")?);
    let remote = Remote::at(session, options.value("from")?.unwrap_or_default(), remote_config)?;
    if let Some(name) = options.value("topic")? {
        let config = connect::admin_config(session, &options, None)?;
        return connect::with_client(session, &config, async |session, admin| {
            let store = Store::new(remote.open(session).await?);
            topic::run(session, &options, admin, &store, name).await
        });
    }
    let target = nodes::Target::read(&options, properties)?;
    runtime()?.block_on(async {
        let store = Store::new(remote.open(session).await?);
        cluster::run(session, &options, &store, &target).await
    })
}

/// A dry run has time to read everything, and a restore must not take longer for a larger tiered topic.
fn reading(options: &Options) -> Reading {
    if options.has("dry-run") { Reading::All } else { Reading::Least }
}
