//! Lists groups.

use std::io::Write;

use ottla_cli::args::Options;
use ottla_cli::exit::{Exit, Failure, Usage};
use ottla_cli::java_exception;
use ottla_cli::java_exception::CausedBy;
use ottla_cli::output::{Elide, Format, Table, TableCell, Tone, max_width, pad, print_json, text};
use ottla_cli::session::Session;
use ottla_client_core::admin::{Admin, GroupState, GroupType, ListGroupsFilter};
use serde::Serialize;

use super::Kind;
use super::behavior::Behavior;

#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct GroupListing {
    pub(crate) group: String,
    #[serde(rename = "type")]
    pub(crate) group_type: String,
    pub(crate) state: String,
}

/// Returns a filter for the groups of this kind, and for the states that `--state` names, if any.
pub(crate) fn filter_by_state(options: &Options, kind: Kind) -> Result<ListGroupsFilter, Usage> {
    let mut filter = kind.filter();
    if let Some(text) = options.value("state")?.filter(|text| !text.is_empty()) {
        filter.states = kind.parse_states(text)?;
    }
    Ok(filter)
}

/// Lists the groups, sorted by name. An unreachable broker is reported and skipped, unless the
/// command stops at the first error.
pub(crate) async fn groups(
    session: &mut Session,
    behavior: Behavior,
    admin: &Admin,
    filter: &ListGroupsFilter,
) -> anyhow::Result<(Vec<GroupListing>, Exit)> {
    let listed = session
        .with_progress("Listing groups", admin.list_groups(filter))
        .await
        .map_err(java_exception::wrap_rethrown)?;

    let mut exit = Exit::SUCCESS;
    for (broker, error) in listed.errors {
        if behavior.stops_at_first_error {
            return Err(java_exception::wrap_rethrown(error));
        }
        let failure = Failure::new(format!("cannot query broker {broker}: {error}"));
        exit = session.report(&failure.caused_by(&error).into());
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
    groups.sort_by(|a, b| a.group.cmp(&b.group));
    Ok((groups, exit))
}

/// Runs `--list` for share and streams groups, with `--state` if it was given.
pub(crate) async fn run(
    session: &mut Session,
    behavior: Behavior,
    options: &Options,
    admin: &Admin,
    kind: Kind,
) -> anyhow::Result<Exit> {
    let filter = filter_by_state(options, kind)?;
    let (groups, exit) = groups(session, behavior, admin, &filter).await?;

    let columns = options.has("state").then(|| {
        let width = max_width(groups.iter().map(|group| group.group.as_str()), 15);
        let line = |group: &str, state: &str| pad(&[(group, width), (state, 0)]) + "\n";
        let rows: String = groups
            .iter()
            .map(|row| line(&row.group, &row.state))
            .collect();
        line("GROUP", "STATE") + &rows
    });
    print(session, &groups, columns)?;
    Ok(exit)
}

/// Prints the groups. Plain output is `columns` if it is given, and otherwise only the names.
pub(crate) fn print(
    session: &mut Session,
    groups: &[GroupListing],
    columns: Option<String>,
) -> anyhow::Result<()> {
    match (session.format(), columns) {
        (Format::Json, _) => print_json(session, &groups)?,
        (Format::Table, _) => list_table(groups).print(session)?,
        (Format::Plain, Some(columns)) => session.out.write_all(columns.as_bytes())?,
        (Format::Plain, None) => {
            for group in groups {
                writeln!(session.out, "{}", group.group)?;
            }
        }
    }
    Ok(())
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
