//! The steps of listing and describing topics.

use std::collections::BTreeMap;

use ottla_cli::exit::{Exit, Failure};
use ottla_cli::session::Session;
use ottla_client_core::admin::Admin;
use ottla_operations::topics::describe::Fetched;
use ottla_operations::topics::stats;
use ottla_wire::protocol::error_code::ErrorCode;

use super::request::{Describe, List};
use super::selection::select_topics;
use super::{description, report};

/// Descriptions omit statistics above this many topics, because each partition costs a disk read.
const MAX_TOPICS_WITH_STATS: usize = 50;

pub(super) async fn list(
    session: &mut Session,
    admin: &Admin,
    request: &List,
) -> anyhow::Result<Exit> {
    let (_, selection) = select_topics(session, admin, &request.topics).await?;
    let names = &selection.names;

    let metadata = admin.cluster().metadata();
    let mut stats = BTreeMap::new();
    if request.with_stats {
        let fetching = stats::fetch(admin, names, false);
        stats = session.with_progress("Reading offsets", fetching).await;
    }

    description::print_list(session, names, &stats, &metadata)?;
    Ok(Exit::SUCCESS)
}

pub(super) async fn describe(
    session: &mut Session,
    admin: &Admin,
    request: &Describe,
) -> anyhow::Result<Exit> {
    let (fetched, exit) = fetch(session, admin, request).await?;
    if let Some(partitions) = &request.filters.partitions
        && let Some(missing) = fetched.first_missing(partitions)
    {
        return Err(report::missing_partition_error(missing).into());
    }

    let described = fetched
        .describe(admin, &request.filters, request.controller_timeout)
        .await?;
    if described.lacks_reassignments {
        session.warn(
            "the controller is not responding, so reassignments are omitted and the rest may be \
             stale; check kafka-metadata-quorum",
        );
    }

    let mut omitted_configs: Vec<Failure> = Vec::new();
    for (topic, error) in described.unreadable_configs {
        if !error.is(ErrorCode::TopicAuthorizationFailed) && !error.is_unsupported_version() {
            return Err(error.into());
        }
        if request.needs_configs {
            return Err(report::required_configs_error(session, &topic, error));
        }
        omitted_configs.push(report::unreadable_configs(&topic, &error));
    }

    let mut topics = described.topics;
    let has_too_many = topics.len() > MAX_TOPICS_WITH_STATS;
    if request.with_stats && !has_too_many {
        let names: Vec<String> = topics.iter().map(|topic| topic.topic.clone()).collect();
        let fetching = stats::fetch(admin, &names, true);
        let mut stats = session.with_progress("Reading offsets", fetching).await;
        for topic in &mut topics {
            if let Some(stats) = stats.remove(&topic.topic) {
                topic.set_stats(stats);
            }
        }
    }

    description::print(session, topics, &request.filters)?;
    let stats_limit = (request.with_stats && has_too_many).then_some(MAX_TOPICS_WITH_STATS);
    report::omissions(session, &omitted_configs, stats_limit)?;
    Ok(exit)
}

/// Fetches the selected topics. The exit code is a failure if a missing topic was reported.
async fn fetch(
    session: &mut Session,
    admin: &Admin,
    request: &Describe,
) -> anyhow::Result<(Fetched, Exit)> {
    let selector = &request.topics;
    if let Some(id) = request.topic_id {
        report::notice_ignored_names(session, selector)?;
        return match Fetched::by_id(admin, id, selector.exclude_internal).await? {
            None if !selector.may_be_missing => Err(report::missing_id_error(session, id).into()),
            fetched => Ok((fetched.unwrap_or_default(), Exit::SUCCESS)),
        };
    }

    let (all, selection) = select_topics(session, admin, selector).await?;
    let names = &selection.names;

    // A missing topic does not keep the others from being shown.
    let mut exit = Exit::SUCCESS;
    for name in &selection.missing {
        let failure = report::missing_topic_error(session, admin, name, &all).await;
        if names.is_empty() && selection.missing.len() == 1 {
            return Err(failure.into());
        }
        exit = session.report(&failure.into());
    }

    let fetching = Fetched::by_name(admin, names, request.partitions_per_response);
    Ok((
        session.with_progress("Describing topics", fetching).await?,
        exit,
    ))
}
