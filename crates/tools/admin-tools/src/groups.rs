//! `kafka-groups` lists groups of every type.
//!
//! Differs from Kafka's tool: the groups are sorted, and unless `KAFKA_CLI_COMPAT` is set, errors
//! go to standard error. Source: `org.apache.kafka.tools.GroupsCommand`.

use std::io::Write;

use clap::Command;
use ottla_cli::args::{self, Options, connection_args, flag, value};
use ottla_cli::connect::{self, ConnectError, Connection};
use ottla_cli::exit::{Exit, Usage, is_broken_pipe, one_line};
use ottla_cli::output::{Elide, Format, max_width, pad, text};
use ottla_cli::report::Report;
use ottla_cli::session::Session;
use ottla_cli::tool::{Parser, Tool};
use ottla_client_core::ClientError;
use ottla_client_core::admin::{
    GroupListing, GroupState, GroupType, ListGroupsFilter, ListedGroups,
};
use ottla_operations::groups::select::NameFilter;

use super::group_tools::arguments::TIMEOUT_MS;
use super::group_tools::list::{report_failed_brokers, state_cell};

pub const TOOL: Tool = Tool {
    name: "kafka-groups",
    parser: Parser::JoptWithRequired,
    command,
    run,
};

fn command() -> Command {
    let command = args::command("kafka-groups", "List groups of every type")
        .args(connection_args())
        .next_help_heading("Actions")
        .args([flag("list", "List groups")])
        .next_help_heading("Which groups")
        .args([
            value(
                "group-type",
                "TYPE",
                "Filter by type: classic, consumer, share or streams",
            ),
            value(
                "protocol",
                "PROTOCOL",
                "Filter by protocol, such as consumer or connect",
            ),
            flag(
                "consumer",
                "List only consumer groups. Includes classic groups whose protocol is consumer or \
                 empty",
            ),
            flag("share", "List only share groups"),
            flag("streams", "List only streams groups"),
        ])
        .after_help(
            "Examples:\n  \
             kafka-groups --bootstrap-server localhost:9092 --list\n  \
             kafka-groups --bootstrap-server localhost:9092 --list --share --output json",
        );

    args::with_general_args(command)
}

const FILTERS: [&str; 5] = ["consumer", "group-type", "protocol", "share", "streams"];

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Filter {
    type_: Option<GroupType>,
    protocol: Option<String>,
    /// Whether `--consumer` was given, which selects groups of more than one type.
    of_consumers: bool,
}

struct Request {
    connection: Connection,
    filter: Filter,
    names: NameFilter,
    /// Whether a broker that cannot be queried ends the command.
    stops_at_first_error: bool,
}

impl Request {
    fn parse(session: &Session, options: &Options) -> Result<Request, Usage> {
        if !connect::has_servers(session, options.connection()) {
            let alternatives = if session.compat() {
                ""
            } else {
                " (or KAFKA_BOOTSTRAP_SERVERS, or bootstrap.servers in the --command-config file)"
            };
            return Err(Usage(format!(
                "Missing required option(s) [bootstrap-server]{alternatives}"
            )));
        }

        if !options.has("list") {
            return Err(Usage::new(
                "Command must include exactly one action: --list.",
            ));
        }

        let type_ = match options.value("group-type")? {
            Some(text) => match GroupType::parse(text) {
                GroupType::Unknown => {
                    let ours = format!(
                        "--group-type takes classic, consumer, share or streams, not '{text}'"
                    );
                    return Err(options.mistake("--group-type must be a valid group type.", ours));
                }
                type_ => Some(type_),
            },
            None => None,
        };

        for only in ["consumer", "share", "streams"] {
            let others: Vec<&str> = FILTERS.into_iter().filter(|other| *other != only).collect();
            options.conflict(only, &others)?;
        }

        let type_flags = [("share", GroupType::Share), ("streams", GroupType::Streams)];
        let filter = Filter {
            type_: type_.or(type_flags
                .into_iter()
                .find(|(name, _)| options.has(name))
                .map(|(_, type_)| type_)),
            protocol: options.value("protocol")?.map(str::to_owned),
            of_consumers: options.has("consumer"),
        };

        // Only the short command has `--include`.
        let patterns = options
            .occurrences(&["include"])
            .into_iter()
            .map(|(_, pattern)| pattern);
        Ok(Request {
            connection: options.connection().clone(),
            filter,
            names: NameFilter::new(patterns).map_err(|error| Usage(error.to_string()))?,
            stops_at_first_error: session.compat(),
        })
    }
}

impl Filter {
    fn passes(&self, group: &GroupListing) -> bool {
        if self.of_consumers {
            return matches!(group.protocol.as_str(), "consumer" | "")
                || group.type_ == Some(GroupType::Consumer);
        }
        self.type_.is_none_or(|type_| group.type_ == Some(type_))
            && self
                .protocol
                .as_ref()
                .is_none_or(|protocol| *protocol == group.protocol)
    }
}

/// Returns the group's type, which is empty if the broker is too old to report it.
fn type_name(group: &GroupListing) -> String {
    group.type_.map_or(String::new(), |type_| type_.to_string())
}

fn state_name(group: &GroupListing) -> Option<&'static str> {
    let known = group.state.filter(|state| *state != GroupState::Unknown);
    known.map(|state| state.name())
}

fn run(session: &mut Session, options: &Options) -> anyhow::Result<Exit> {
    let request = Request::parse(session, options)?;
    match execute(session, &request) {
        // File read errors are excluded, because Kafka's tool reads the file outside its try block.
        Err(error)
            if session.compat()
                && !is_broken_pipe(&error)
                && !matches!(error.downcast_ref(), Some(ConnectError::File { .. })) =>
        {
            writeln!(
                session.out,
                "Error while executing groups command : {}",
                kafka_message(&error)
            )?;
            Ok(session.report(&error))
        }
        other => other,
    }
}

/// Returns the message of the exception that Kafka's tool would have caught.
fn kafka_message(error: &anyhow::Error) -> String {
    if connect::is_unresolvable(error) {
        return connect::ADMIN_CREATION_ERROR.to_owned();
    }
    match (
        error.downcast_ref::<ClientError>(),
        error.downcast_ref::<ConnectError>(),
    ) {
        (Some(ClientError::Api(error)), _) => error.message().to_owned(),
        // Kafka's tool times out with an exception that has no message.
        (Some(ClientError::TimedOut { .. } | ClientError::Connect(_)), _) => "null".to_owned(),
        (_, Some(connect)) => connect.kafka_message(),
        _ => one_line(error),
    }
}

fn execute(session: &mut Session, request: &Request) -> anyhow::Result<Exit> {
    let config = connect::admin_config(session, &request.connection, Some(TIMEOUT_MS))?;
    connect::with_client(session, &config, async |session, admin| {
        // Filter on the client, because brokers before Kafka 3.8 do not support group types.
        let all = ListGroupsFilter::default();
        let listing = session
            .with_progress("Listing groups", admin.list_groups(&all))
            .await?;
        print(session, request, listing)
    })
}

/// Prints the selected groups. A broker that cannot be queried is reported and sets the exit code.
fn print(session: &mut Session, request: &Request, listing: ListedGroups) -> anyhow::Result<Exit> {
    let exit = report_failed_brokers(session, listing.errors, request.stops_at_first_error)?;

    let mut groups = request
        .names
        .apply(listing.groups, |group| &group.group_id)?;
    groups.retain(|group| request.filter.passes(group));

    if session.format() == Format::Plain {
        session.out.write_all(format_plain(&groups).as_bytes())?;
    } else {
        Report::new(&groups)
            .column("group", text("GROUP").cut(Elide::Middle), |row| {
                &row.group_id
            })
            .column("type", text("TYPE"), type_name)
            .column("protocol", text("PROTOCOL").optional(), |row| &row.protocol)
            .column("state", text("STATE").optional(), state_name)
            .shown_as(|row| state_cell(state_name(row).unwrap_or_default()))
            .print(session)?;
    }
    Ok(exit)
}

/// Formats the list as Kafka's tool does. All columns are as wide as the widest cell of any column,
/// and a row has one more space than the heading.
fn format_plain(groups: &[GroupListing]) -> String {
    // No type's name is longer than the minimum width.
    let cells = groups
        .iter()
        .flat_map(|group| [group.group_id.as_str(), &group.protocol]);
    let width = max_width(cells, 20);
    let line = |cells: [&str; 3]| pad(&cells.map(|cell| (cell, width)));

    let mut lines = line(["GROUP", "TYPE", "PROTOCOL"]) + "\n";
    for group in groups {
        lines += &line([&group.group_id, &type_name(group), &group.protocol]);
        lines += " \n";
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    fn group(type_: Option<GroupType>, protocol: &str) -> GroupListing {
        GroupListing {
            group_id: "g".to_owned(),
            type_,
            protocol: protocol.to_owned(),
            state: None,
        }
    }

    #[test]
    fn consumer_filter_matches_classic_and_consumer_types() {
        let filter = Filter {
            of_consumers: true,
            ..Filter::default()
        };
        assert!(filter.passes(&group(Some(GroupType::Consumer), "consumer")));
        assert!(filter.passes(&group(Some(GroupType::Classic), "")));
        assert!(filter.passes(&group(None, "consumer")));
        assert!(!filter.passes(&group(Some(GroupType::Classic), "connect")));
        assert!(!filter.passes(&group(Some(GroupType::Share), "share")));
    }

    #[test]
    fn type_and_protocol_filters_must_both_match() {
        let filter = Filter {
            type_: Some(GroupType::Classic),
            protocol: Some("connect".to_owned()),
            of_consumers: false,
        };
        assert!(filter.passes(&group(Some(GroupType::Classic), "connect")));
        assert!(!filter.passes(&group(Some(GroupType::Classic), "consumer")));
        assert!(!filter.passes(&group(None, "connect")));
    }

    #[test]
    fn columns_match_kafka() {
        let rows = [group(Some(GroupType::Share), "share")];
        assert_eq!(
            format_plain(&rows),
            "GROUP                TYPE                 PROTOCOL            \n\
             g                    Share                share                \n"
        );
    }
}
