//! Lists groups.

use std::io::Write;

use ottla_cli::exit::{Exit, Failure};
use ottla_cli::java_exception::CausedBy;
use ottla_cli::output::{Elide, Format, TableCell, Tone, max_width, text};
use ottla_cli::report::Report;
use ottla_cli::session::Session;
use ottla_client_core::ClientError;
use ottla_client_core::admin::{GroupListing, GroupState, GroupType};
use ottla_operations::groups::{GroupError, Kind};

use super::columns::pad_columns;
use super::connection::Connected;
use super::request::List;

/// An unreachable broker is reported and skipped, unless the command stops at the first error.
pub(crate) async fn run(
    session: &mut Session,
    tool: Connected<'_>,
    request: &List,
) -> anyhow::Result<Exit> {
    let listing = tool.admin.list_groups(&request.filter);
    let listing = session
        .with_progress("Listing groups", listing)
        .await
        .map_err(GroupError::Request)?;

    let exit = report_failed_brokers(session, listing.errors, tool.behavior.stops_at_first_error)
        .map_err(GroupError::Request)?;

    if session.format() == Format::Plain {
        let text = list_plain(tool.kind, request, &listing.groups);
        session.out.write_all(text.as_bytes())?;
    } else {
        Report::new(&listing.groups)
            .column("group", text("GROUP").cut(Elide::Middle), |group| {
                &group.group_id
            })
            .column("type", text("TYPE").optional(), type_name)
            .column("state", text("STATE"), state_name)
            .shown_as(|group| state_cell(state_name(group)))
            .print(session)?;
    }
    Ok(exit)
}

/// Reports the brokers whose groups are missing from a list, or returns the first error.
pub(crate) fn report_failed_brokers(
    session: &mut Session,
    errors: Vec<(i32, ClientError)>,
    stops_at_first_error: bool,
) -> Result<Exit, ClientError> {
    let mut exit = Exit::SUCCESS;
    for (broker, error) in errors {
        if stops_at_first_error {
            return Err(error);
        }
        let failure = Failure::new(format!("cannot query broker {broker}: {error}"));
        exit = session.report(&failure.caused_by(&error).into());
    }
    Ok(exit)
}

fn type_name(group: &GroupListing) -> String {
    group.type_.unwrap_or(GroupType::Unknown).to_string()
}

fn state_name(group: &GroupListing) -> &'static str {
    group.state.unwrap_or(GroupState::Unknown).name()
}

pub(crate) fn state_cell(state: &str) -> TableCell {
    let tone = match state {
        "Stable" => Tone::Good,
        "Empty" | "Dead" => Tone::Quiet,
        _ => Tone::Warning,
    };
    TableCell::with_tone(state, tone)
}

/// Formats the list as Kafka's tools do: only the names, unless types or states were requested.
fn list_plain(kind: Kind, request: &List, groups: &[GroupListing]) -> String {
    let names = groups.iter().map(|group| group.group_id.as_str());
    if !request.shows_type && !request.shows_state {
        return names.flat_map(|name| [name, "\n"]).collect();
    }

    let widths = match kind {
        Kind::Consumer => [
            Some(max_width(names, 15) + 10),
            request.shows_type.then_some(20),
            request.shows_state.then_some(20),
        ],
        Kind::Share | Kind::Streams => [Some(max_width(names, 15)), None, Some(0)],
    };
    let line = |cells: [&str; 3]| pad_columns(&cells, &widths) + "\n";

    let mut lines = line(["GROUP", "TYPE", "STATE"]);
    for group in groups {
        lines += &line([&group.group_id, &type_name(group), state_name(group)]);
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn list_columns_match_kafka() {
        let groups = [GroupListing {
            group_id: "g".into(),
            type_: Some(GroupType::Classic),
            protocol: String::new(),
            state: Some(GroupState::Empty),
        }];
        let request = |shows_type| List {
            filter: Kind::Consumer.filter(),
            shows_type,
            shows_state: true,
        };

        assert_eq!(
            list_plain(Kind::Consumer, &request(true), &groups),
            "GROUP                     TYPE                 STATE               \n\
             g                         Classic              Empty               \n"
        );
        assert_eq!(
            list_plain(Kind::Consumer, &request(false), &[]),
            "GROUP                     STATE               \n"
        );
    }
}
