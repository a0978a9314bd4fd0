//! Copies a topic into a file.

use std::path::Path;

use anyhow::Context;
use ottla_cli::exit::{Exit, Failure};
use ottla_cli::session::Session;
use ottla_record_tools::relay::{FileSink, PartitionRange, RetryBackoff, Sink};
use serde_json::json;

use super::origin::CopySource;
use super::plan::Plan;
use super::request::CopyRequest;
use super::running::{self, LazySignals, Outcome};

pub(super) fn plan_copy(
    request: &CopyRequest,
    origin: &CopySource,
    path: &Path,
) -> anyhow::Result<(Plan, FileSink)> {
    let sink = FileSink::open(path, &origin.description, request.overwrites_file)?;
    let mut plan = origin.plan(request, &|partition| {
        sink.position(partition)
            .map(|position| (position, position))
    })?;

    // A file may start after the topic's log start offset only with `--from`.
    let begins_later = |(partition, extent): (i32, &PartitionRange)| {
        Some((
            partition,
            sink.start(partition)
                .filter(|start| *start > extent.start)?,
        ))
    };

    if let Some((partition, start)) = (0..)
        .zip(&origin.description.partitions)
        .find_map(begins_later)
    {
        let text = format!(
            "{} begins partition {partition} at offset {start}, and earlier records cannot be \
             added",
            path.display()
        );
        return Err(Failure::new(text)
            .advise("use the --from that created the file, or another file name")
            .into());
    }

    let state = match (path.exists(), request.overwrites_file) {
        (false, _) => "new",
        (true, false) => "to be extended",
        (true, true) => "to be replaced",
    };
    plan.target = (
        format!("file {}, {state}", path.display()),
        json!({"file": path.to_string_lossy(), "created": !path.exists()}),
    );
    plan.configs = origin.description.configs.clone();
    plan.groups = origin.description.groups.clone();
    Ok((plan, sink))
}

pub(super) async fn copy(
    session: &mut Session,
    origin: &mut CopySource,
    plan: &mut Plan,
    mut sink: FileSink,
    signals: &mut LazySignals,
) -> anyhow::Result<Outcome> {
    sink.begin(&origin.description)?;
    let backoff = RetryBackoff::new(
        origin
            .topic
            .as_ref()
            .context("only a topic can be copied into a file")?,
    );

    match running::run(
        session,
        plan,
        &mut origin.source,
        Sink::File(&mut sink),
        backoff,
        signals.listen()?,
    )
    .await?
    {
        Ok(tally) => sink
            .finish(&origin.description)
            .map(|()| Outcome::Copied(tally, Exit::SUCCESS)),
        Err(exit) => Ok(Outcome::Interrupted(exit)),
    }
}
