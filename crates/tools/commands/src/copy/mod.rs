//! `ottla copy` copies topics to other topics, another cluster or files and back, and a group's
//! offsets to another group. It uses only Kafka's protocol, so either side may be Apache Kafka.
//!
//! `options` makes the `request`. A `selection` chooses several topics, and `origin` describes the
//! source of each. `to_topic` and `to_file` make its [`plan`] with `configs` and `groups`. `jobs`
//! shows the plans and carries them out, and `running` lets [`ottla_record_tools::relay`] move the
//! records.
//!
//! Invariant: all validation happens before the plan is printed, and nothing changes before that.

pub(crate) mod configs;
mod groups;
mod jobs;
mod options;
mod origin;
mod plan;
mod renumbering;
mod request;
mod running;
mod selection;
mod sides;
mod target;
mod to_file;
mod to_group;
mod to_topic;

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use ottla_cli::exit::{Exit, Failure};
use ottla_cli::session::{Session, runtime};

use groups::SourceGroups;
use jobs::{Destination, Job};
use origin::CopySource;
use request::{CopyMode, CopyRequest, Place, SourceTopics};
use sides::ClusterConnection;

pub(super) use options::command;

pub(super) fn run(session: &mut Session, words: &[OsString]) -> anyhow::Result<Exit> {
    session.default_to_local_broker();
    let Some(options) = crate::tool::parse_builtin_args(session, command(), words)? else {
        return Ok(Exit::SUCCESS);
    };
    session.set_wait_limit(options.wait_limit()?);
    session.report_retries();
    let request = options::parse(&options)?;
    session.log_to_stderr();
    let runtime = runtime()?;
    let result = runtime.block_on(copy(session, &request));
    // Exit without waiting for pending DNS lookups.
    runtime.shutdown_background();
    result
}

enum CopyTarget {
    File(PathBuf),
    Dir(PathBuf),
    /// A target cluster and optional topic name. By default, topics keep their source names.
    Cluster(ClusterConnection, Option<String>),
}

/// Opens the sources and the target, then plans and runs one job per topic.
async fn copy(session: &mut Session, request: &CopyRequest) -> anyhow::Result<Exit> {
    let is_list = request.mode.is_multi_topic();
    if is_list {
        // Each topic keeps its journal or its file open.
        ottla_sys::limits::raise_open_files();
    }

    let (origins, copy_target) = match &request.mode {
        CopyMode::Groups {
            source,
            target,
            topic,
        } => {
            let side = ClusterConnection::connect_default(session, request).await?;
            return to_group::copy(session, request, &side, (source, target), topic.as_deref())
                .await;
        }
        CopyMode::FromFile { path, target } => {
            let mut origin = CopySource::from_file(request, path)?;
            let side = connect_target(session, request).await?;
            let is_renamed = target
                .as_ref()
                .is_some_and(|name| *name != origin.description.topic);
            let is_within_cluster =
                is_renamed && side.cluster_id() == origin.description.cluster_id;
            origin.choose_groups(request, !is_within_cluster);
            (vec![origin], CopyTarget::Cluster(side, target.clone()))
        }
        CopyMode::FromCluster(topics, place) => {
            open_cluster(session, request, topics, place).await?
        }
        CopyMode::SeveralFromDir(selection, dir) => {
            let origins = open_files(request, dir, &selection.select_in_dir(session, dir)?)?;
            (
                origins,
                CopyTarget::Cluster(connect_target(session, request).await?, None),
            )
        }
    };
    origin::check_named_groups(request, &origins)?;

    let mut planned = Vec::new();
    for origin in origins {
        let topic = origin.description.topic.clone();
        let job = plan_job(session, request, origin, &copy_target).await;
        planned.push(if is_list {
            jobs::add_topic_context(&topic, job.map_err(|error| add_exclude_hint(&topic, error)))?
        } else {
            job?
        });
    }

    jobs::run(session, request, planned, is_list).await
}

/// Adds an `--exclude` hint to an error whose advice assumes a single-topic copy.
fn add_exclude_hint(topic: &str, mut error: anyhow::Error) -> anyhow::Error {
    if let Some(Failure {
        advice: Some(advice),
        ..
    }) = error.downcast_mut::<Failure>()
    {
        advice.push_str(&format!("; --exclude {topic} copies only the others"));
    }
    error
}

async fn plan_job(
    session: &Session,
    request: &CopyRequest,
    mut origin: CopySource,
    target: &CopyTarget,
) -> anyhow::Result<Job> {
    origin.narrow(request.period).await?;
    let topic = &origin.description.topic;
    let into_file = |path: &Path| {
        to_file::plan_copy(request, &origin, path)
            .map(|(plan, sink)| (plan, Destination::File(Box::new(sink))))
    };

    let (plan, destination) = match target {
        CopyTarget::File(path) => into_file(path)?,
        CopyTarget::Dir(dir) => into_file(&selection::topic_file_path(dir, topic))?,
        CopyTarget::Cluster(side, name) => {
            let (plan, prepared) = to_topic::plan_copy(
                session,
                request,
                &origin,
                side,
                name.as_ref().unwrap_or(topic),
            )
            .await?;
            (plan, Destination::Topic(Box::new(prepared)))
        }
    };

    Ok(Job {
        origin,
        plan,
        destination,
    })
}

/// Connects to the target cluster when restoring from files.
async fn connect_target(
    session: &mut Session,
    request: &CopyRequest,
) -> anyhow::Result<ClusterConnection> {
    match ClusterConnection::connect_target(session, request).await? {
        Some(other) => Ok(other),
        None => ClusterConnection::connect_default(session, request).await,
    }
}

/// Opens the target, and the source's topics.
async fn open_cluster(
    session: &mut Session,
    request: &CopyRequest,
    topics: &SourceTopics,
    place: &Place,
) -> anyhow::Result<(Vec<CopySource>, CopyTarget)> {
    if let Place::Dir(dir) = place
        && !dir.is_dir()
    {
        return Err(Failure::new(format!("'{}' is not a folder", dir.display()))
            .advise("create it first")
            .into());
    }

    let source = ClusterConnection::connect_default(session, request).await?;
    let target = match place {
        Place::File(path) => CopyTarget::File(path.clone()),
        Place::Dir(dir) => CopyTarget::Dir(dir.clone()),
        Place::Cluster(name) => {
            let other = ClusterConnection::connect_target(session, request).await?;
            CopyTarget::Cluster(other.unwrap_or_else(|| source.clone()), name.clone())
        }
    };

    let names = match topics {
        SourceTopics::One(name) => vec![name.clone()],
        SourceTopics::Several(selection) => {
            selection
                .select_in_cluster(&source.admin, &source.label)
                .await?
        }
    };
    let is_within_cluster = matches!(
        &target,
        CopyTarget::Cluster(side, Some(name))
            if side.cluster_id() == source.cluster_id() && !names.contains(name)
    );

    let mut groups = SourceGroups::new(&names);
    let mut origins = Vec::new();
    for name in &names {
        origins.push(
            CopySource::from_topic(
                session,
                request,
                &source,
                name,
                !is_within_cluster,
                &mut groups,
            )
            .await?,
        );
    }
    Ok((origins, target))
}

fn open_files(
    request: &CopyRequest,
    dir: &Path,
    names: &[String],
) -> anyhow::Result<Vec<CopySource>> {
    let mut origins = Vec::new();
    for name in names {
        let path = selection::topic_file_path(dir, name);
        let mut origin = CopySource::from_file(request, &path)?;
        if origin.description.topic != *name {
            let failure = Failure::new(format!(
                "{} is a copy of topic '{}'",
                path.display(),
                origin.description.topic
            ));
            return Err(failure
                .advise("rename the file after its topic, or move it elsewhere and use --from-file")
                .into());
        }
        origin.choose_groups(request, true);
        origins.push(origin);
    }
    Ok(origins)
}
