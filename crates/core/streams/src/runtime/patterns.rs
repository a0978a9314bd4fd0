//! Tracks the topics that match a topology's pattern subscriptions.
//!
//! The streams group coordinator rejects patterns, so members send the matching topic names. When
//! the matches change, the threads commit, leave, and rejoin as for a new topology version.
//! `topology_change` replaces the group once all processes have left it.
//!
//! Invariant: in group mode, the matched topics change only while all threads are stopped.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ottla_client_core::cluster::{AutoCreate, Topics};
use ottla_wire::protocol::messages::streams_group_heartbeat_request::Topology;
use tokio::time::{sleep, timeout};

use super::application::{Application, Mode};
use super::fault::client_error;
use super::matched::MatchSnapshot;
use crate::description::TopicDescription;
use crate::error::StreamsError;
use crate::task::Task;

/// The maximum interval between topic list refreshes.
const MAX_REFRESH_INTERVAL: Duration = Duration::from_secs(10);
/// The minimum refresh interval, and the backoff while waiting for other processes.
const REFRESH_BACKOFF: Duration = Duration::from_millis(200);
/// How long a missing source topic is tolerated, so that the application can drop it.
pub(super) const MISSING_TOPIC_GRACE: Duration = Duration::from_secs(20);

/// Resolves the initial matches. In group mode, waits until every sub-topology has a topic.
pub(super) async fn start(app: &Application) -> Result<(), StreamsError> {
    let description = app.description();
    let mut warned = BTreeSet::new();
    loop {
        let found = list_matches(app).await?;
        let mut must_wait = false;
        for (input, _) in description
            .patterns()
            .filter(|(input, _)| !found.matched.values().any(|matched| matched == input))
        {
            let has_named = description.subtopologies[input.0]
                .inputs
                .iter()
                .any(TopicDescription::is_fixed);
            let waits = app.mode == Mode::Grouped
                && !has_named
                && found.matched.values().all(|matched| matched.0 != input.0);

            if warned.insert(input) {
                let action = if waits { "waiting: " } else { "" };
                tracing::warn!(
                    application = app.id,
                    "{action}no topic matches {}",
                    description.pattern_name(input)
                );
            }
            must_wait |= waits;
        }

        if !must_wait {
            *app.patterns.found() = found;
            app.patterns.has_waited.store(false, Ordering::SeqCst);
            app.patterns.was_refused.store(false, Ordering::SeqCst);
            tracing::info!(
                application = app.id,
                topics = app.patterns.topics().join(" "),
                "subscribed by pattern"
            );
            return Ok(());
        }
        pause(app).await;
    }
}

/// Waits until changed matches require a restart. Groupless threads add topics on the fly.
pub(super) async fn await_change(app: &Application) -> Result<(), StreamsError> {
    if app.mode == Mode::UntilEnd {
        return std::future::pending().await;
    }

    loop {
        pause(app).await;
        let found = list_matches(app).await?;
        let mut known = app.patterns.found();
        if app.mode == Mode::Alone {
            if let Some(topic) = known
                .matched
                .keys()
                .find(|topic| !found.matched.contains_key(*topic))
            {
                return Err(StreamsError::Cluster(format!(
                    "the topic {topic} was deleted; start the application again"
                )));
            }
            *known = found;
        } else if known.matched != found.matched {
            return Ok(());
        }
    }
}

async fn pause(app: &Application) {
    sleep(REFRESH_BACKOFF).await;
    let interval = MAX_REFRESH_INTERVAL.min(app.config.input.millis("metadata.max.age.ms"));
    drop(
        timeout(
            interval.saturating_sub(REFRESH_BACKOFF),
            app.patterns.needs_refresh.notified(),
        )
        .await,
    );
}

/// Lists the matching topics, retrying while the brokers are unreachable.
async fn list_matches(app: &Application) -> Result<MatchSnapshot, StreamsError> {
    let response = loop {
        match app
            .cluster
            .refresh(Topics::All, AutoCreate::Never)
            .await
            .map_err(|error| client_error("cannot list the topics", &error))
        {
            Err(StreamsError::Unavailable(reason)) => {
                tracing::warn!(application = app.id, "{reason}")
            }
            response => break response?,
        }
        pause(app).await;
    };

    let mut found = MatchSnapshot::default();
    for topic in response.topics {
        let Some(name) = topic.name else { continue };
        found.matched.extend(
            app.description()
                .matching(&name)?
                .map(|input| (name.clone(), input)),
        );
        found.partitions.insert(name, topic.partitions.len());
    }

    // Under each pattern's name, store the largest partition count among its topics.
    for (topic, input) in &found.matched {
        let count = found.partitions[topic];
        let widest = found
            .partitions
            .entry(app.description().pattern_name(*input).to_owned())
            .or_default();
        *widest = count.max(*widest);
    }

    app.patterns
        .first_topics
        .get_or_init(|| found.matched.keys().cloned().collect());
    Ok(found)
}

/// Whether pinning the partition counts of repartition topics changes the group's topology.
pub(super) fn can_pin(app: &Application) -> bool {
    let description = app.description();
    let is_derived = |sink: &TopicDescription| sink.internal && sink.partitions.is_none();
    description.patterns().next().is_none() && description.sinks.iter().any(is_derived)
}

/// Whether brokers would now derive more partitions for a repartition topic than it has, as of the
/// last [`refresh_partitions`].
pub(super) fn has_grown_input(app: &Application) -> bool {
    let existing = &app.patterns.found().partitions;
    let count_of = |topic: &str| existing.get(topic).copied();
    let derived = app
        .description()
        .partition_counts(|topic| count_of(topic).unwrap_or(1));
    let mut derived = derived.into_iter().flatten();
    derived.any(|(topic, count)| count_of(&topic).is_some_and(|existing| existing < count))
}

/// Fetches the partition counts to pin, for a topology without patterns.
pub(super) async fn refresh_partitions(app: &Application) -> Result<(), StreamsError> {
    let found = list_matches(app).await?;
    *app.patterns.found() = found;
    Ok(())
}

/// Returns the group's topology, with each pattern expanded to its matching topics.
///
/// With patterns or `is_pinned`, repartition topics get a fixed partition count. Otherwise brokers
/// derive it from the largest input, and fail the application when that has more partitions.
pub(super) fn group_topology(app: &Application, is_pinned: bool) -> Topology {
    let description = app.description();
    let found = app.patterns.found();
    let mut topology = app.group_topology.clone();
    if !is_pinned && description.patterns().next().is_none() {
        return topology;
    }

    let existing_partitions = |topic: &str| {
        found
            .partitions
            .get(topic)
            .copied()
            .filter(|count| *count > 0)
    };

    // The brokers report co-partitioning errors.
    let computed_partitions = description
        .partition_counts(|topic| existing_partitions(topic).unwrap_or(1))
        .unwrap_or_default();
    for subtopology in &mut topology.subtopologies {
        let matched = found
            .matched
            .iter()
            .filter(|(_, (id, _))| id.to_string() == subtopology.subtopology_id);
        subtopology.source_topics.retain(|topic| {
            description
                .patterns()
                .all(|(input, _)| description.pattern_name(input) != topic)
        });
        subtopology
            .source_topics
            .extend(matched.map(|(topic, _)| topic.clone()));
        subtopology.source_topics.sort();

        for topic in subtopology
            .repartition_source_topics
            .iter_mut()
            .filter(|topic| topic.partitions == 0)
        {
            topic.partitions = existing_partitions(&topic.name)
                .or(computed_partitions.get(&topic.name).copied())
                .unwrap_or(0) as i32;
        }
    }

    topology
}

/// Adds a task input for each matching topic, and returns all inputs with their indexes.
pub(super) fn inputs(
    app: &Application,
    subtopology: usize,
    task: &mut Task,
) -> Vec<(usize, TopicDescription)> {
    let described = &app.description().subtopologies[subtopology].inputs;
    let mut inputs: Vec<_> = described.iter().cloned().enumerate().collect();
    for (topic, (_, pattern)) in app
        .patterns
        .found()
        .matched
        .iter()
        .filter(|(_, (id, _))| *id == subtopology)
    {
        inputs.push((
            task.input_for(*pattern, topic),
            TopicDescription::external(topic, described[*pattern].shape),
        ));
    }
    inputs
}

/// Records each pattern's task count: the partition count of its largest topic.
pub(super) fn record_task_counts(app: &Application) {
    let (matched, description) = (app.patterns.found().matched.clone(), app.description());
    let partitions = &mut app.status().partitions;
    for (input, _) in description.patterns() {
        let counts = matched
            .iter()
            .filter(|(_, matched)| **matched == input)
            .filter_map(|(topic, _)| partitions.get(topic).copied());
        let widest = counts.max().unwrap_or(1);
        partitions.insert(description.pattern_name(input).to_owned(), widest);
    }
}

/// Backs off and returns true if the members may differ only by a stale list of matching topics.
/// `theirs` are the group's source topics.
pub(super) async fn back_off_if_matches_differ(
    app: &Application,
    theirs: BTreeSet<String>,
) -> bool {
    if app.description().patterns().next().is_none() {
        return false;
    }

    app.patterns.request_refresh();
    let ours: BTreeSet<String> = group_topology(app, true)
        .subtopologies
        .into_iter()
        .flat_map(|part| part.source_topics)
        .collect();

    if ours == theirs
        || !ours
            .symmetric_difference(&theirs)
            .all(|topic| app.description().is_matched(topic))
    {
        // Retry once: other members may have replaced the group since the rejection.
        return !app.patterns.was_refused.swap(true, Ordering::SeqCst);
    }

    if !app.patterns.has_waited.swap(true, Ordering::SeqCst) {
        let topics =
            Vec::from_iter(ours.symmetric_difference(&theirs).map(String::as_str)).join(", ");
        tracing::warn!(
            application = app.id,
            "waiting until all processes agree whether to read {topics}"
        );
    }

    sleep(REFRESH_BACKOFF).await;
    true
}
