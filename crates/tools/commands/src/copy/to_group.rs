//! Copies the offsets of a group to another group of the same cluster.

use std::io::Write;

use ottla_admin_tools::group_tools::behavior::Behavior;
use ottla_admin_tools::group_tools::errors::worded;
use ottla_admin_tools::topic_partitions::parse_topics;
use ottla_cli::exit::{Exit, Failure};
use ottla_cli::output::{Elide, Format, number, print_json, printable, text};
use ottla_cli::report::Report;
use ottla_cli::session::Session;
use ottla_operations::groups::offsets::{all_offsets, offsets_to_copy};
use ottla_wire::common::errors::pluralize;
use serde_json::json;

use super::groups;
use super::request::CopyRequest;
use super::sides::ClusterConnection;

pub(super) async fn copy(
    session: &mut Session,
    request: &CopyRequest,
    side: &ClusterConnection,
    (source, target): (&str, &str),
    topic: Option<&str>,
) -> anyhow::Result<Exit> {
    let topics = parse_topics(topic.as_slice(), false)?;
    let offsets = offsets_to_copy(&side.admin, source, &topics)
        .await
        .map_err(|error| worded(Behavior::of(session), error))?;

    if let Some(reason) = groups::find_active(&side.admin, &[target.to_owned()])
        .await
        .remove(target)
    {
        return Err(Failure::new(format!(
            "cannot set the offsets of group '{target}': {reason}"
        ))
        .into());
    }

    let before = all_offsets(&side.admin, target).await?;
    let rows: Vec<_> = offsets
        .iter()
        .map(|(partition, new)| {
            (
                partition,
                before.get(partition).map(|old| old.offset),
                new.offset,
            )
        })
        .collect();

    let is_dry = request.is_dry_run;
    if let Some((partition, ..)) = rows
        .iter()
        .find(|(_, old, new)| old.is_some_and(|old| old != *new))
        && !request.overwrites_offsets
    {
        let failure = Failure::new(format!(
            "group '{target}' already has an offset for {partition}"
        ));
        return Err(failure
            .advise("add --overwrite-offsets to replace it, and --dry-run to compare first")
            .into());
    }

    let report = Report::new(&rows)
        .column("topic", text("TOPIC").cut(Elide::Middle), |(key, ..)| {
            &key.topic
        })
        .column("partition", number("PARTITION"), |(key, ..)| key.partition)
        .column("oldOffset", number("OLD-OFFSET"), |(_, old, _)| old)
        .column("newOffset", number("NEW-OFFSET"), |(.., new)| new);

    if session.format() != Format::Json {
        // Ignore a closed stdout, which would otherwise exit with success before copying.
        let _ = report
            .table()
            .print(session)
            .and_then(|()| session.out.flush());
    }

    if !is_dry {
        if !session.confirm(&format!("Set these offsets for group '{target}'?"), false)? {
            return Ok(Exit::FAILURE);
        }
        let set = groups::set_offsets(&side.admin, target, &offsets).await;
        set.map_err(|reason| {
            Failure::new(format!(
                "cannot set the offsets of group '{target}': {reason}"
            ))
        })?;
    }

    if session.format() == Format::Json {
        print_json(
            session,
            &json!({
                "dryRun": is_dry,
                "source": {"group": source},
                "target": {"group": target},
                "offsets": report.json(),
            }),
        )?;
    } else if is_dry {
        writeln!(session.out, "This was a dry run, and nothing was changed.")?;
    } else {
        writeln!(
            session.out,
            "Copied {} to group '{}'.",
            pluralize(rows.len(), "offset"),
            printable(target)
        )?;
    }

    Ok(Exit::SUCCESS)
}
