//! Runs `--list`, which shows the consumer groups, optionally with their types and states.

use ottla_cli::args::Options;
use ottla_cli::exit::{Exit, Usage};
use ottla_cli::session::Session;
use ottla_client_core::admin::{Admin, GroupType, ListGroupsFilter};

use super::rows;
use crate::group_tools::behavior::Behavior;
use crate::group_tools::{Kind, list};

pub(super) async fn run(
    session: &mut Session,
    behavior: Behavior,
    options: &Options,
    admin: &Admin,
    filter: &ListGroupsFilter,
) -> anyhow::Result<Exit> {
    let (groups, exit) = list::groups(session, behavior, admin, filter).await?;

    let with_type = options.has("type");
    let with_state = options.has("state");
    let columns =
        (with_type || with_state).then(|| rows::list_plain(&groups, with_type, with_state));
    list::print(session, &groups, columns)?;
    Ok(exit)
}

/// Parses the values of `--state` and `--type`. Without a value, these flags only add a column.
pub(super) fn parse_filter(options: &Options) -> Result<ListGroupsFilter, Usage> {
    let mut filter = list::filter_by_state(options, Kind::Consumer)?;

    if let Some(text) = options.value("type")?.filter(|text| !text.is_empty()) {
        let types: Vec<GroupType> = text
            .split(',')
            .map(|name| GroupType::parse(name.trim()))
            .collect();
        let is_valid =
            |type_: &GroupType| matches!(type_, GroupType::Classic | GroupType::Consumer);
        if !types.iter().all(is_valid) {
            return Err(Usage(format!(
                "Invalid types list '{text}'. Valid types are: Classic, Consumer"
            )));
        }
        filter.types = types;
    }

    Ok(filter)
}
