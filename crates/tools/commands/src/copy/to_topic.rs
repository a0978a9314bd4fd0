//! Copies a topic or a file into a topic: checks the target, makes the plan, and carries it out.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context;
use ottla_cli::args::join_names;
use ottla_cli::exit::{Exit, Failure};
use ottla_cli::propagation::{CommittedChanges, ExpectedTopic};
use ottla_cli::session::Session;
use ottla_client_core::admin::IsolationLevel;
use ottla_operations::configs::values::Configs;
use ottla_record_tools::relay::{
    Description, Journal, JournalMeta, RetryBackoff, Sink, Topic, TopicSink, WriteOptions,
};
use ottla_wire::common::clock::{Clock, SystemClock};
use ottla_wire::common::errors::pluralize;
use serde_json::json;

use super::configs::{self, CleanupKind, TIMESTAMP_TYPE};
use super::origin::CopySource;
use super::plan::Plan;
use super::request::{CopyRequest, GroupChoice};
use super::running::{self, LazySignals, Outcome};
use super::sides::ClusterConnection;
use super::target::{self, PlannedTopic};
use super::{groups, renumbering};

enum State {
    Missing(PlannedTopic),
    /// An existing topic, with its end offsets, that this copy has never written to.
    Unused(Topic, Vec<i64>),
    Begun(Box<TopicSink>),
}

struct Target {
    state: State,
    /// The target's effective configs, followed by its topic-level overrides.
    values: Configs,
    own: Configs,
    /// Whether the target contains only records written by this copy.
    is_owned: bool,
}

fn journal_dir(session: &Session, request: &CopyRequest) -> anyhow::Result<PathBuf> {
    let dir = request.journal_dir.clone().or_else(|| {
        let state = ottla_sys::dirs::state_dir(|name| session.variable(name))?;
        state.is_absolute().then(|| state.join("copy"))
    });

    Ok(dir.ok_or_else(|| {
        Failure::new("cannot determine a directory for the copy's journal")
            .advise("add --journal-dir DIR")
    })?)
}

/// Returns the journal's path. It contains both topic ids, so a recreated topic has no journal.
fn journal_path(dir: &Path, source: &Description, target: &Description) -> PathBuf {
    dir.join(format!("{}.{}.journal", source.key(), target.key()))
}

fn write_options(
    request: &CopyRequest,
    side: &ClusterConnection,
    values: &Configs,
) -> WriteOptions {
    WriteOptions {
        max_batch_bytes: configs::max_batch_bytes(values),
        max_request_bytes: side.max_request_bytes,
        appends: request.appends,
        allows_gaps: request.allows_gaps,
    }
}

/// Returns a warning if `--allow-gaps` assumes that unverified records were copied.
fn unverified_warning(records: i64) -> Option<String> {
    let records = usize::try_from(records)
        .ok()
        .filter(|records| *records > 0)?;
    Some(format!(
        "--allow-gaps counts {} as copied, which the target has removed or never got",
        pluralize(records, "record")
    ))
}

/// Rejects a run that would leave source records missing from the target, because a copy cannot
/// backfill. Returns warnings for gaps the user has allowed. `values` are the target's configs.
async fn check_missing_records(
    request: &CopyRequest,
    origin: &CopySource,
    sink: &TopicSink,
    values: &Configs,
) -> anyhow::Result<Vec<String>> {
    let name = &sink.topic.name;
    let mut warnings = Vec::new();
    let refused = |text: String, flag: &str| {
        Failure::new(text).advise(format!(
            "name a new topic, or add {flag} to continue without those records"
        ))
    };

    if let Some((partition, offsets)) = sink.find_skipped_range(&origin.description) {
        let first = offsets.start;
        let last = offsets.end - 1;
        let text = format!(
            "topic '{name}' lacks offsets {first} to {last} of partition {partition}, and its copy \
             is already past them"
        );
        if !request.allows_gaps {
            return Err(refused(text, "--allow-gaps").into());
        }
        warnings.push(text);
    }

    if let deleted @ 1.. = usize::try_from(sink.deleted(&origin.description).await?)? {
        let text = format!(
            "topic '{name}' has deleted {} of an earlier run, and no record is copied twice",
            pluralize(deleted, "record")
        );

        // Allow for the target's retention: equal settings still delete at different times, and a
        // nightly backup file can hold records that the target has already expired.
        let cleanups = configs::find_cleanup_risks(
            values,
            &origin.description,
            false,
            SystemClock::new().now_ms(),
        );
        let is_expected = origin.topic.is_some()
            || cleanups
                .iter()
                .any(|cleanup| cleanup.kind == CleanupKind::Retention);
        if !is_expected && !request.allows_cleanup {
            return Err(refused(text, "--allow-cleanup").into());
        }
        warnings.push(text);
    }

    Ok(warnings)
}

impl Target {
    /// Determines the state of the target topic, and fails if it cannot take the copy. `dir` holds
    /// the journals.
    async fn inspect(
        request: &CopyRequest,
        origin: &CopySource,
        side: &ClusterConnection,
        name: &str,
        dir: &Path,
    ) -> anyhow::Result<Target> {
        let source = &origin.description;
        let given = &request.configs;
        let replicas = request.replication_factor;
        let Some((topic, found)) = side.find(name).await? else {
            let draft = PlannedTopic::new(side, name, source, given, replicas).await?;
            let values = draft.values.clone();
            let own = draft.topic.configs.clone();
            return Ok(Target {
                state: State::Missing(draft),
                values,
                own,
                is_owned: true,
            });
        };

        if origin.topic.is_some() && found.key() == source.key() {
            let failure = Failure::new(format!(
                "topic '{name}' at {} is the source itself",
                side.label
            ));
            return Err(failure
                .advise("name another topic or cluster as the target")
                .into());
        }

        let target_partitions = topic.partitions as usize;
        let source_partitions = source.partitions.len();
        if target_partitions != source_partitions {
            let advice = match target_partitions < source_partitions {
                true => format!(
                    "add partitions with 'kafka-topics --alter --topic {name} --partitions \
                     {source_partitions}{}', or name a new topic",
                    side.flags
                ),
                false => "name a new topic, because a key must stay in its partition".to_owned(),
            };

            return Err(Failure::new(format!(
                "topic '{name}' has {}, and the source {source_partitions}",
                pluralize(target_partitions, "partition")
            ))
            .advise(advice)
            .into());
        }

        let entries = side.configs(name).await?;
        let values = ottla_operations::configs::values::values(&entries);
        let own = ottla_operations::configs::values::topic_overrides(&entries);

        let journal = Journal::open(&journal_path(dir, source, &found))?;
        let is_changed = |name: &String| {
            journal
                .as_ref()
                .is_some_and(|journal| journal.notes().changed_configs.contains_key(name))
        };
        if let Some((config, _)) = given
            .iter()
            .find(|(name, value)| values.get(*name) != Some(value) && !is_changed(name))
        {
            return Err(Failure::new(format!(
                "topic '{name}' already exists with a different {config}"
            ))
            .advise("change it with kafka-configs")
            .into());
        }

        if replicas.is_some_and(|replicas| replicas != found.replication_factor) {
            return Err(Failure::new(format!(
                "topic '{name}' exists, with replication factor {}",
                found.replication_factor
            ))
            .into());
        }

        let Some(journal) = journal else {
            let ranges = topic.ranges(IsolationLevel::ReadUncommitted).await?;
            let is_empty = ranges.iter().all(|range| range.is_empty());
            if !is_empty && !request.appends {
                let text = format!(
                    "topic '{name}' has records, and {} has no journal of a copy from this source",
                    dir.display()
                );
                return Err(Failure::new(text)
                    .advise("name a new topic, or add --append to write all records after them")
                    .into());
            }

            return Ok(Target {
                state: State::Unused(topic, ranges.iter().map(|range| range.end).collect()),
                values,
                own,
                is_owned: is_empty,
            });
        };

        let mut backoff = RetryBackoff::new(&topic);
        let mut sink = TopicSink::new(topic, journal, write_options(request, side, &values));
        while let Err(error) = sink.settle().await {
            backoff.pause(error).await?;
        }

        let is_owned = sink.journal.notes().owns_target && !sink.is_shared();
        Ok(Target {
            state: State::Begun(Box::new(sink)),
            values,
            own,
            is_owned,
        })
    }

    fn sink(&self) -> Option<&TopicSink> {
        if let State::Begun(sink) = &self.state {
            Some(sink)
        } else {
            None
        }
    }

    /// Extends the source's plan with the target's state, its configs and the groups to translate.
    async fn plan(
        &self,
        request: &CopyRequest,
        origin: &CopySource,
        side: &ClusterConnection,
        name: &str,
    ) -> anyhow::Result<Plan> {
        let copied = |partition| {
            self.sink()
                .and_then(|sink| Some((sink.position(partition)?, sink.sent_end_offset(partition))))
        };
        let mut plan = origin.plan(request, &copied)?;

        let state = match &self.state {
            State::Missing(draft) => {
                plan.configs = draft.topic.configs.clone();
                plan.left_out = draft.left_out.clone();
                let partitions = pluralize(origin.description.partitions.len(), "partition");
                format!(
                    "new: {partitions}, replication factor {}",
                    draft.topic.replication_factor.unwrap_or(1)
                )
            }
            State::Unused(..) => "which exists and keeps its configs".to_owned(),
            State::Begun(_) => "after the records of an earlier run".to_owned(),
        };

        let is_new = matches!(self.state, State::Missing(_));
        let target_json = json!({
            "topic": name,
            "clusterId": side.cluster_id(),
            "created": is_new,
            "partitions": origin.description.partitions.len(),
        });
        plan.target = (
            format!("topic '{name}' at {}, {state}", side.label),
            target_json,
        );
        plan.warnings.extend(
            self.sink()
                .and_then(|sink| unverified_warning(sink.assumed)),
        );

        if let Some(sink) = self.sink() {
            plan.warnings
                .extend(check_missing_records(request, origin, sink, &self.values).await?);
        }

        if plan.offsets > 0 {
            self.sink().map_or(Ok(()), TopicSink::check_sole_writer)?;
            self.check_configs(request, origin, name, &mut plan)?;
        }

        let notes = self
            .sink()
            .map(|sink| sink.journal.notes().clone())
            .unwrap_or_default();
        plan.groups = origin.description.groups.clone();

        plan.skipped = groups::find_skipped(
            &side.admin,
            name,
            &plan.groups,
            &notes,
            request.overwrites_offsets,
        )
        .await?;

        if let Some((group, reason)) = plan
            .skipped
            .first_key_value()
            .filter(|_| matches!(request.groups, GroupChoice::Named(_)))
        {
            return Err(Failure::new(format!(
                "cannot set the offsets of group '{group}': {reason}"
            ))
            .into());
        }

        plan.groups
            .retain(|group, _| !plan.skipped.contains_key(group));

        if self.has_foreign_records(request) && !plan.groups.is_empty() {
            if request.groups.is_requested() {
                plan.warnings.push(
                    "a group skips the records that others have written before its new offsets"
                        .to_owned(),
                );
            } else {
                let reason = "it could skip records that others have written to the target; \
                              --group or --all-groups accepts that";
                plan.skipped.extend(
                    std::mem::take(&mut plan.groups)
                        .into_keys()
                        .map(|group| (group, reason.to_owned())),
                );
            }
        }

        let ends = if let State::Unused(_, ends) = &self.state {
            ends.as_slice()
        } else {
            &[]
        };
        let renumbering = renumbering::predict_offset_change(origin, self.sink(), ends).await;
        plan.warns_of_renumbering = renumbering.is_some();
        plan.warnings.extend(renumbering);
        Ok(plan)
    }

    /// Returns whether other producers' records precede, or will precede, this copy's in the
    /// target.
    fn has_foreign_records(&self, request: &CopyRequest) -> bool {
        (!self.is_owned && request.appends)
            || self
                .sink()
                .is_some_and(|sink| !sink.journal.notes().owns_target)
    }

    /// Checks that the target's configs accept the records unchanged, and retain them.
    fn check_configs(
        &self,
        request: &CopyRequest,
        origin: &CopySource,
        name: &str,
        plan: &mut Plan,
    ) -> Result<(), Failure> {
        let now_ms = SystemClock::new().now_ms();
        let needed = configs::timestamp_overrides(&self.values, &origin.description, now_ms);
        if self.is_owned {
            plan.temporary = needed;
        } else if needed.contains_key(TIMESTAMP_TYPE) {
            // Overriding the timestamp type would affect other producers' records, unlike a
            // timestamp limit.
            let failure = Failure::new(format!(
                "topic '{name}' has LogAppendTime, and would replace the times of the records"
            ));
            return Err(failure.advise(format!(
                "set {TIMESTAMP_TYPE}=CreateTime with kafka-configs for the copy"
            )));
        }

        for cleanup in configs::find_cleanup_risks(
            &self.values,
            &origin.description,
            origin.topic.is_some(),
            now_ms,
        ) {
            let is_accepted = cleanup.is_as_source || plan.resumes || request.allows_cleanup;
            if !is_accepted {
                let remedy = cleanup.remedy;
                return Err(Failure::new(cleanup.what).advise(match self.state {
                    State::Missing(_) => {
                        format!("add --config {remedy} to keep them, or --allow-cleanup")
                    }
                    // Without compaction, retention would delete the target's own old records.
                    _ if cleanup.kind == CleanupKind::Compaction => {
                        "copy to a new topic to keep them, or add --allow-cleanup".to_owned()
                    }
                    _ => format!(
                        "set {remedy} with kafka-configs to keep them, or add --allow-cleanup"
                    ),
                }));
            }

            plan.warnings.push(format!(
                "{}{}",
                cleanup.what,
                if cleanup.is_as_source {
                    ", as the source will"
                } else {
                    ""
                }
            ));
        }

        Ok(())
    }

    /// Creates the topic and the journal, unless they exist.
    async fn open(
        self,
        request: &CopyRequest,
        source: &Description,
        side: &ClusterConnection,
        dir: &Path,
    ) -> anyhow::Result<TopicSink> {
        let notes = JournalMeta {
            owns_target: self.is_owned,
            ..target::init_journal_meta(side).await?
        };
        let has_foreign_records = self.has_foreign_records(request);
        let unwritable = |error| {
            Failure::new(format!("cannot write into {}: {error}", dir.display()))
                .advise("add --journal-dir DIR")
        };
        // Check that a journal can be written before creating the topic.
        fs::create_dir_all(dir)
            .and_then(|()| tempfile::tempfile_in(dir))
            .map_err(unwritable)?;

        let (topic, ends) = match self.state {
            State::Missing(draft) => (draft.create(side).await?, vec![0; source.partitions.len()]),
            State::Unused(topic, ends) => (topic, ends),
            State::Begun(mut sink) => {
                // Record this now: a later run detects only foreign records written after this run.
                if has_foreign_records && sink.journal.notes().owns_target {
                    let notes = JournalMeta {
                        owns_target: false,
                        ..sink.journal.notes().clone()
                    };
                    sink.journal.write_meta(notes)?;
                }
                (0..)
                    .zip(&source.partitions)
                    .try_for_each(|(partition, extent)| sink.begin(partition, extent.start))?;
                return Ok(*sink);
            }
        };

        let partitions: Vec<(i64, i64)> = source
            .partitions
            .iter()
            .map(|extent| extent.start)
            .zip(ends)
            .collect();
        let journal = Journal::create(
            &journal_path(dir, source, &side.identify(&topic)),
            notes,
            &partitions,
        )?;
        Ok(TopicSink::new(
            topic,
            journal,
            write_options(request, side, &self.values),
        ))
    }
}

pub(super) struct ValidatedTarget {
    target: Target,
    side: ClusterConnection,
    name: String,
    /// The journal directory.
    dir: PathBuf,
}

pub(super) async fn plan_copy(
    session: &Session,
    request: &CopyRequest,
    origin: &CopySource,
    side: &ClusterConnection,
    name: &str,
) -> anyhow::Result<(Plan, ValidatedTarget)> {
    let dir = journal_dir(session, request)?;
    let target = Target::inspect(request, origin, side, name, &dir).await?;
    let plan = target.plan(request, origin, side, name).await?;
    Ok((
        plan,
        ValidatedTarget {
            target,
            side: side.clone(),
            name: name.to_owned(),
            dir,
        },
    ))
}

/// Carries out the plan: creates the target if needed, copies the records, restores temporary
/// configs and commits group offsets.
pub(super) async fn copy(
    session: &mut Session,
    request: &CopyRequest,
    origin: &mut CopySource,
    plan: &mut Plan,
    ValidatedTarget {
        target,
        side,
        name,
        dir,
    }: ValidatedTarget,
    signals: &mut LazySignals,
) -> anyhow::Result<Outcome> {
    let own = target.own.clone();
    let is_new = matches!(target.state, State::Missing(_));
    let mut sink = target
        .open(request, &origin.description, &side, &dir)
        .await?;

    if is_new {
        CommittedChanges::of_topic(&name, ExpectedTopic::Created(sink.topic.id))
            .wait_for_brokers(session, &side.admin)
            .await;
    }

    if !plan.temporary.is_empty() {
        target::override_configs(&mut sink, &plan.temporary, &own).await?;
    }

    // The plan has already warned about these records.
    sink.assumed = 0;

    let backoff = RetryBackoff::new(&sink.topic);
    let signals = signals.listen()?;
    let ran = running::run(
        session,
        plan,
        &mut origin.source,
        Sink::Topic(&mut sink),
        backoff,
        signals,
    )
    .await;

    if let Some(warning) = unverified_warning(sink.assumed) {
        session.warn(&warning);
        plan.warnings.push(warning);
    }

    let changed = &sink.journal.notes().changed_configs;
    let is_complete = matches!(ran, Ok(Ok(_)));
    if !is_complete && !changed.is_empty() {
        // Keep the temporary configs, because an in-flight request still needs them.
        session.warn(format_args!(
            "topic '{name}' will have its original {} restored when the copy is complete",
            join_names(changed.keys(), "and")
        ));
    }

    let tally = match ran? {
        Ok(tally) => tally,
        Err(exit) => return Ok(Outcome::Interrupted(exit)),
    };

    let finishing = async {
        target::restore_configs(&mut sink).await?;
        groups::commit(&mut sink, &mut plan.groups, request.overwrites_offsets).await
    };

    let (skipped, refused) = match signals
        .run_deferring_signal(running::SHUTDOWN_TIMEOUT, finishing)
        .await
    {
        Ok(finished) => finished.context(
            "all records were copied, but restoring configs or committing group offsets failed; \
             run the same command to finish",
        )?,
        Err(exit) => {
            session.warn("stopped after the last record; run the same command to finish");
            return Ok(Outcome::Interrupted(exit));
        }
    };

    if !plan.warns_of_renumbering && renumbering::offsets_differ(&sink) {
        let warning = renumbering::warning(origin, "differ from the source's").await;
        session.warn(format_args!("{name}: {warning}"));
        plan.warnings.push(warning);
    }

    // The plan included these groups, so skipping one is a failure.
    let exit = if skipped.is_empty() && refused.is_empty() {
        Exit::SUCCESS
    } else {
        Exit::FAILURE
    };
    plan.skipped.extend(skipped.into_iter().chain(refused));

    for (group, reason) in &plan.skipped {
        session.warn(format_args!(
            "the offsets of group '{group}' were not copied: {reason}"
        ));
    }

    Ok(Outcome::Copied(tally, exit))
}
