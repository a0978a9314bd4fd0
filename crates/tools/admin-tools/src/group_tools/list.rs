//! Lists groups.

use std::io::Write;

use ottla_cli::args::Options;
use ottla_cli::exit::{Exit, Failure};
use ottla_cli::java_exception;
use ottla_cli::output::{Elide, Format, Table, TableCell, Tone, max_width, pad, print_json, text};
use ottla_cli::session::Session;
use ottla_client::admin::{Admin, GroupState, GroupType, ListGroupsFilter};
use ottla_wire::internal::SharedSort;
use serde::Serialize;

use super::Kind;

#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct GroupListing {
    pub(crate) group: String,
    #[serde(rename = "type")]
    pub(crate) group_type: String,
    pub(crate) state: String,
}

/// Lists the groups, sorted by name. An unreachable broker is reported and skipped.
pub(crate) async fn groups(
    session: &mut Session,
    admin: &Admin,
    filter: &ListGroupsFilter,
) -> anyhow::Result<(Vec<GroupListing>, Exit)> {
    let listed = session
        .with_progress("Listing groups", admin.list_groups(filter))
        .await
        .map_err(java_exception::wrap_rethrown)?;
    let mut exit = Exit::SUCCESS;
    for (broker, error) in listed.errors {
        if session.compat() {
            return Err(java_exception::wrap_rethrown(error));
        }
        exit = session.report(
            &Failure::new(format!("cannot query broker {broker}: {error}"))
                .caused_by(&error)
                .into(),
        );
    }
    let mut groups: Vec<GroupListing> = listed
        .groups
        .into_iter()
        .map(|group| GroupListing {
            group: group.group_id,
            group_type: group.type_.unwrap_or(GroupType::Unknown).to_string(),
            state: group.state.unwrap_or(GroupState::Unknown).to_string(),
        })
        .collect();
    groups.shared_sort_by(|a, b| a.group.cmp(&b.group));
    Ok((groups, exit))
}

/// Runs `--list` for share and streams groups, with `--state` if it was given.
pub(crate) async fn run(
    session: &mut Session,
    options: &Options,
    admin: &Admin,
    kind: Kind,
) -> anyhow::Result<Exit> {
    let mut filter = kind.filter();
    if let Some(text) = options.value("state")?.filter(|text| !text.is_empty()) {
        filter.states = kind.parse_states(text)?;
    }
    let (groups, exit) = groups(session, admin, &filter).await?;
    match session.format() {
        Format::Json => print_json(session, &groups)?,
        Format::Table => list_table(&groups).print(session)?,
        Format::Plain if options.has("state") => {
            let width = max_width(groups.iter().map(|group| group.group.as_str()), 15);
            writeln!(session.out, "{}", pad(&[("GROUP", width), ("STATE", 0)]))?;
            for group in &groups {
                writeln!(
                    session.out,
                    "{}",
                    pad(&[(&group.group, width), (&group.state, 0)])
                )?;
            }
        }
        Format::Plain => {
            for group in &groups {
                writeln!(session.out, "{}", group.group)?;
            }
        }
    }
    Ok(exit)
}

pub(crate) fn state_tone(state: &str) -> Tone {
    match state {
        "Stable" => Tone::Good,
        "Empty" | "Dead" => Tone::Quiet,
        _ => Tone::Warning,
    }
}

pub(crate) fn list_table(groups: &[GroupListing]) -> Table {
    let mut table = Table::new([
        text("GROUP").cut(Elide::Middle),
        text("TYPE").optional(),
        text("STATE"),
    ]);
    for group in groups {
        let state = TableCell::with_tone(&group.state, state_tone(&group.state));
        table.row([
            group.group.as_str().into(),
            group.group_type.as_str().into(),
            state,
        ]);
    }
    table
}
