//! Warns when committed offsets were lost, for example to `offsets.retention.minutes`.
//!
//! Brokers keep no trace of expired offsets. Only the local offset backup, changelogs and output
//! topics reveal that the application has run before.

use ottla_client_core::TopicPartition;
use ottla_client_core::admin::{IsolationLevel, OffsetSpec};
use ottla_client_core::cluster::AutoCreate;

use super::application::Application;
use super::topology_change::Offsets;
use super::work::{Input, OpenTask};

const RESET_HINT: &str = "To start over, reset the application or create the query again";
/// The maximum number of partitions listed in a warning.
const SHOWN_INPUTS: usize = 8;

/// Whether tasks resume from the local offset file. Stateless programs do not: users reset them by
/// deleting the group, which looks the same as expiry.
pub(super) fn uses_offset_backup(app: &Application) -> bool {
    app.settings.host.is_some()
        || app
            .description()
            .subtopologies
            .iter()
            .any(|subtopology| !subtopology.global && !subtopology.stores.is_empty())
}

/// `in_group` holds the group's offsets, and `copied` the ones found only in the local backup.
pub(super) async fn warn(
    app: &Application,
    active: Vec<&mut OpenTask>,
    in_group: &Offsets,
    copied: &Offsets,
) {
    let mut uncertain = Vec::new();
    for work in active {
        let resumed = Vec::from_iter(
            work.inputs
                .iter()
                .filter(|input| copied.contains_key(&input.partition))
                .map(format_position),
        );
        let has_state = work
            .logs
            .iter()
            .any(|log| !log.is_source && log.position < log.end);

        if !resumed.is_empty() && !uses_offset_backup(app) {
            let last = |input: &Input| {
                Some(format!(
                    "{} at {}",
                    input.partition,
                    copied.get(&input.partition)?.offset
                ))
            };

            let last = Vec::from_iter(work.inputs.iter().filter_map(last));
            work.task.warn(format!(
                "the group has lost offsets of task {}, so records may be repeated or missed: \
                 resuming from {}. This process had committed {}",
                work.id,
                format_list(&resumed),
                format_list(&last)
            ));
        } else if !resumed.is_empty() {
            work.task.warn(format!(
                "the group has lost offsets of task {}, which goes on at this process's copy of \
                 them: {}. Records are repeated only if another process has had the task since, or \
                 this one was killed at work. {RESET_HINT}",
                work.id,
                format_list(&resumed)
            ));
        } else if work
            .inputs
            .iter()
            .any(|input| in_group.contains_key(&input.partition))
        {
            continue;
        } else if has_state {
            work.task.warn(format!(
                "task {} has state but no committed offset, so records may be counted again or \
                 missed: going on with {}. {RESET_HINT}",
                work.id,
                format_list(&Vec::from_iter(work.inputs.iter().map(format_position)))
            ));
        } else {
            uncertain.extend(
                work.inputs
                    .iter()
                    .filter(|input| input.committed.offset < input.first_end)
                    .map(format_position),
            );
        }
    }

    if in_group.is_empty()
        && !uncertain.is_empty()
        && let Some(output) = find_nonempty_output(app).await
    {
        tracing::warn!(
            application = app.id,
            "the group has no offsets, but its output {output} has been written before. Unless \
             this is the first start, the offsets have expired or were deleted, and results are \
             repeated: going on with {}",
            format_list(&uncertain)
        );
    }
}

fn format_position(input: &Input) -> String {
    format!("{} at {}", input.partition, input.committed.offset)
}

fn format_list(places: &[String]) -> String {
    match places.split_at_checked(SHOWN_INPUTS) {
        Some((shown, rest)) if !rest.is_empty() => {
            format!("{} and {} more", shown.join(", "), rest.len())
        }
        _ => places.join(", "),
    }
}

/// Finds an output topic that was ever written to. Lookup errors are left to the writer.
async fn find_nonempty_output(app: &Application) -> Option<&str> {
    for sink in app
        .description()
        .sinks
        .iter()
        .filter(|sink| sink.is_fixed())
    {
        let Ok(topic) = app.cluster.topic(&sink.name, AutoCreate::Never).await else {
            continue;
        };
        let specs = Vec::from_iter(
            (0..topic.partitions.len() as i32)
                .map(|at| (TopicPartition::new(&sink.name, at), OffsetSpec::Latest)),
        );

        if app
            .list_offsets(specs, IsolationLevel::ReadCommitted)
            .await
            .is_ok_and(|ends| ends.values().any(|end| *end > 0))
        {
            return Some(&sink.name);
        }
    }

    None
}
