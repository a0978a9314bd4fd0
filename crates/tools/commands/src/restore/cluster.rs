//! Restores nodes of a cluster into empty directories, in place of `kafka-storage format`.

use std::path::PathBuf;

use ottla_admin_tools::storage::scram;
use ottla_cli::exit::{Exit, Failure, Usage};
use ottla_cli::session::Session;
use ottla_cli::time::local_text;
use ottla_log::metadata::config::formatting;
use ottla_log::metadata::record::VersionedRecord;
use ottla_tiered_storage::backup::Store;
use ottla_tiered_storage::backup::install::{self, RestoreLock, RestoreState};
use ottla_tiered_storage::backup::partition::check_backups;
use ottla_tiered_storage::backup::plan::{RestorePlan, RestoreRequest, WAS_SECURED_WARNING};
use ottla_tiered_storage::backup::unknown::AddedTopic;
use ottla_wire::common::clock::SystemClock;
use ottla_wire::common::errors::pluralize;
use ottla_wire::common::escape::shell_word;
use ottla_wire::common::random::Random;
use ottla_wire::common::uuid::Uuid;

use super::nodes::Target;
use super::report::Report;

const OLD_RELEASE_NOTICE: &str = "this restore was started by an older release, which did not save \
                                  the retention settings; start the brokers with the original \
                                  settings, or with log.retention.ms=-1";

pub(super) struct Request<'a> {
    /// The id of the restored cluster, as the user has written it.
    pub(super) cluster_id: Option<&'a str>,
    /// The cluster whose backup to restore, if the bucket has several.
    pub(super) of_cluster: Option<&'a str>,
    pub(super) added_users: Vec<&'a str>,
    pub(super) added_topics: Vec<&'a str>,
    /// The directory, the number of nodes and the properties file, for the command that starts
    /// the restored nodes.
    pub(super) data_dir: Option<&'a str>,
    pub(super) node_count: Option<&'a str>,
    pub(super) config_file: Option<&'a str>,
    pub(super) has_remote_config: bool,
    pub(super) keeps_expired: bool,
    pub(super) is_read_only: bool,
    pub(super) is_dry_run: bool,
}

pub(super) async fn run(
    session: &mut Session,
    asked: &Request<'_>,
    store: &Store,
    url: &str,
    target: &Target,
) -> anyhow::Result<Exit> {
    let is_dry = asked.is_dry_run;
    let is_read_only = asked.is_read_only;
    let dirs: Vec<&PathBuf> = target.nodes.iter().flat_map(|node| node.dirs()).collect();
    let found = match install::detect_restore_state(&dirs) {
        Err(error) if is_dry => {
            session.warn(error);
            RestoreState::Nothing
        }
        found => found?,
    };

    let cluster_id = cluster_id(asked, target, &found)?;

    // Seed from the cluster id, so that all voters generate the same SCRAM salts.
    let mut random = Random::new(cluster_id.halves().0.cast_unsigned());
    let users = asked
        .added_users
        .iter()
        .map(|user| Ok(VersionedRecord::new(scram::parse(user, &mut random)?, 0)));
    let users = users.collect::<Result<Vec<_>, Failure>>()?;

    let request = RestoreRequest {
        cluster_id: cluster_id.to_string(),
        of_cluster: asked.of_cluster.map(str::to_owned),
        brokers: target.brokers.clone(),
        keeps_expired: asked.keeps_expired,
        has_properties: asked.config_file.is_some(),
        added_topics: asked
            .added_topics
            .iter()
            .copied()
            .map(parse_added_topic)
            .collect::<Result<_, _>>()?,
        now_ms: SystemClock::shared().now_ms(),
    };

    let saved_plan = RestorePlan::load(store, &request.cluster_id).await?;
    let is_new_plan = saved_plan.is_none();

    let mut plan = match saved_plan {
        Some(plan) => plan,
        None => {
            session
                .with_progress("Reading the bucket", RestorePlan::build(store, &request))
                .await?
        }
    };
    check(store, &plan, &request, target).await?;

    match check_retention(asked, &plan, target) {
        Err(error) if is_dry => session.warn(error),
        checked => checked?,
    }

    if plan.retention.is_none() {
        session.warn(OLD_RELEASE_NOTICE);
    }

    if is_dry {
        session
            .with_progress(
                "Reading the backups",
                check_backups(store, &plan.partitions),
            )
            .await?;
        return report(&plan, target, true).print(session);
    }

    if is_new_plan && !is_read_only && !session.confirm(&confirmation_prompt(&plan), true)? {
        return Ok(Exit::FAILURE);
    }

    // An earlier run may have been interrupted after it restored everything.
    if found == RestoreState::Whole(plan.cluster_id.clone()) && !is_new_plan {
        install::remove_marker_files(&dirs)?;
    } else {
        // Detect an unwritable directory before taking ownership of the bucket.
        let claim = RestoreLock::new(&dirs, &plan.cluster_id)?;

        if is_new_plan && !is_read_only {
            // Another run may have saved its plan first, so check the returned one again.
            plan = plan.save(store).await?;
            check(store, &plan, &request, target).await?;
            check_retention(asked, &plan, target)?;
        }

        if !is_read_only {
            plan = session
                .with_progress(
                    "Taking the bucket",
                    plan.claim_bucket(store, request.now_ms),
                )
                .await?;
        }

        session
            .with_progress(
                "Restoring the logs",
                install::restore(store, &target.nodes, &mut plan, &users, is_read_only),
            )
            .await?;
        claim.finish(&dirs, &plan.cluster_id)?;
    }

    let exit = report(&plan, target, false).print(session)?;
    session.out.flush()?;
    let next = next_step(asked, url, target, &plan)?;
    session.warn(next);
    Ok(exit)
}

fn parse_added_topic(text: &str) -> Result<AddedTopic, Usage> {
    let (id, name) = text
        .split_once('=')
        .map_or((text, None), |(id, name)| (id, Some(name.to_owned())));
    let id = id.parse().map_err(|_| {
        Usage(format!(
            "--add-topic {text}: expected the id of an unknown topic, as a dry run lists it"
        ))
    })?;
    Ok(AddedTopic { id, name })
}

/// Returns the restored cluster's id: the given one, that of an earlier restore, or a new one.
fn cluster_id(asked: &Request<'_>, target: &Target, found: &RestoreState) -> Result<Uuid, Usage> {
    const HINT: &str = "generate one with 'ottla storage random-uuid', and use it on every node";
    let new = Uuid::random(&mut Random::from_entropy());
    let configured = target.properties.get(formatting::CLUSTER_ID);
    // Nodes that are restored separately must be told the same id.
    let needs_given_id = target.is_part && !asked.is_dry_run;
    let configured = configured.filter(|_| needs_given_id);
    match (asked.cluster_id.or(configured.map(|id| id.trim())), found) {
        (Some(text), _) => text
            .parse()
            .map_err(|_| Usage(format!("--cluster-id {text} is not an id; {HINT}"))),
        (None, _) if needs_given_id => Err(Usage(format!(
            "the restored cluster needs a new --cluster-id; {HINT}"
        ))),
        // A copy must not reuse the cluster id of a restore that owns the bucket.
        (None, _) if asked.of_cluster.is_some() || asked.is_read_only => Ok(new),
        (None, RestoreState::Unfinished(id) | RestoreState::Whole(id)) => {
            Ok(id.parse().unwrap_or(new))
        }
        (None, _) => Ok(new),
    }
}

/// Checks that the plan, possibly created by another run, matches this run's options.
async fn check(
    store: &Store,
    plan: &RestorePlan,
    request: &RestoreRequest,
    target: &Target,
) -> anyhow::Result<()> {
    for node in &target.nodes {
        plan.check_is_current(store, node.id).await?;
    }

    let old = &plan.old_cluster_id;
    let brokers = plan
        .brokers
        .iter()
        .map(i32::to_string)
        .collect::<Vec<_>>()
        .join(",");
    let retention = if plan.keeps_expired {
        ""
    } else {
        " and without --keep-expired"
    };
    let has_other_brokers = request
        .brokers
        .as_ref()
        .is_some_and(|asked| !asked.iter().eq(&plan.brokers));

    if has_other_brokers
        || (request.keeps_expired && !plan.keeps_expired)
        || request
            .of_cluster
            .as_ref()
            .is_some_and(|asked| asked != old)
    {
        let failure = Failure::new(format!(
            "the restore as {} was started from the cluster {old}, with the brokers \
             {brokers}{retention}",
            plan.cluster_id
        ));
        return Err(failure
            .advise(format!(
                "use the same settings, or start over with a new --cluster-id and --of-cluster \
                 {old}"
            ))
            .into());
    }

    if let Some(topic) = request
        .added_topics
        .iter()
        .find(|topic| !plan.added_topics.contains(topic))
    {
        let failure = Failure::new(format!(
            "the restore as {} was started without that --add-topic {}",
            plan.cluster_id, topic.id
        ));
        return Err(failure
            .advise(format!(
                "use the same settings, or start over with a new --cluster-id and --of-cluster \
                 {old}"
            ))
            .into());
    }

    if let Some(node) = target
        .nodes
        .iter()
        .find(|node| node.is_broker != plan.brokers.contains(&node.id))
    {
        let role = if node.is_broker {
            "a broker"
        } else {
            "not a broker"
        };
        let failure = Failure::new(format!(
            "node {} is {role}, but the brokers are {brokers}",
            node.id
        ));
        return Err(failure
            .advise("specify the new cluster's brokers with --brokers")
            .into());
    }

    Ok(())
}

/// Rejects broker retention settings that would delete records that the old cluster retained.
fn check_retention(asked: &Request<'_>, plan: &RestorePlan, target: &Target) -> anyhow::Result<()> {
    let (Some(file), Some(retention)) = (asked.config_file, &plan.retention) else {
        return Ok(());
    };
    let missing = retention.unmet_settings(&target.properties);
    if missing.is_empty() || target.nodes.iter().any(|node| !node.is_broker) {
        return Ok(());
    }
    let failure = Failure::new(format!(
        "with the retention settings in {file}, the broker would delete what the old cluster has \
         kept"
    ));
    Err(failure
        .advise(format!("set {} in that file", missing.join(" and ")))
        .into())
}

fn confirmation_prompt(plan: &RestorePlan) -> String {
    let old = &plan.old_cluster_id;
    let time = local_text(plan.metadata.time_ms);
    let owner = plan.old_owner.as_ref().unwrap_or(old);
    let without = match plan.unknown_topics.len() {
        0 => String::new(),
        count => format!(
            ", without the {} that --dry-run lists",
            pluralize(count, "unknown topic")
        ),
    };

    let incomplete = match plan
        .partitions
        .iter()
        .filter(|partition| partition.has_missing_objects)
        .count()
    {
        0 => String::new(),
        count => format!(
            " The bucket lacks objects of {}, which --dry-run names.",
            pluralize(count, "partition")
        ),
    };

    format!(
        "Restore the backup of {time}{without}?{incomplete} If the cluster {owner} still runs, it \
         can no longer upload or delete."
    )
}

fn report<'a>(plan: &'a RestorePlan, target: &Target, is_dry: bool) -> Report<'a> {
    let mut report = Report::from_cluster_plan(plan, is_dry);

    let has_plaintext = |key: &str| {
        let value = target.properties.get(key);
        value.map(|value| value.to_uppercase().contains("PLAINTEXT"))
    };
    // Without the map, a controller's listener is PLAINTEXT.
    let is_secured = has_plaintext("listener.security.protocol.map") == Some(false);
    if is_secured {
        report
            .warnings
            .retain(|warning| warning != WAS_SECURED_WARNING);
    }
    report
}

/// Returns the advice on how to start the restored nodes.
fn next_step(
    asked: &Request<'_>,
    url: &str,
    target: &Target,
    plan: &RestorePlan,
) -> Result<String, Usage> {
    let bucket = target.needs_remote_flag().then_some(url);
    if target.is_part {
        let id = &plan.cluster_id;
        let brokers = plan
            .brokers
            .iter()
            .map(i32::to_string)
            .collect::<Vec<_>>()
            .join(",");
        let flag = bucket
            .map(|url| format!(", this one with --remote {}", shell_word(url)))
            .unwrap_or_default();
        if asked.cluster_id.is_none() && bucket.is_none() {
            return Ok(format!(
                "this node is restored; all controllers and the brokers {brokers} need the same \
                 restore before the cluster {id} is complete"
            ));
        }
        return Ok(format!(
            "restore all controllers and the brokers {brokers} with --cluster-id {id}, then start \
             them{flag}"
        ));
    }

    let mut line = "start it with: ottla serve".to_owned();
    for (flag, value) in [
        ("data", asked.data_dir),
        ("nodes", asked.node_count),
        ("config", asked.config_file),
    ] {
        if let Some(value) = value {
            line.push_str(&format!(" --{flag} {}", shell_word(value)));
        }
    }

    if let Some(url) = bucket {
        line.push_str(&format!(" --remote {}", shell_word(url)));
    }

    if asked.is_read_only {
        line.push_str(" --override remote.backup.enable=false");
    }

    if asked.config_file.is_none() {
        let unlimited = || vec!["log.retention.ms=-1".to_owned()];
        for setting in plan.retention.as_ref().map_or_else(unlimited, |retention| {
            retention.unmet_settings(&target.properties)
        }) {
            line.push_str(&format!(" --override {}", shell_word(&setting)));
        }
    }

    if plan.was_secured() && asked.config_file.is_none() {
        line.push_str(" --secure");
    }

    if asked.has_remote_config {
        line.push_str(", and an --override for each rsm.config.* setting");
    }

    Ok(line)
}
