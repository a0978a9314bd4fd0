//! Implements `ottla complete KIND LINE` for completion scripts from earlier releases. Those
//! scripts complete flags themselves, and expect one full value per line.

use std::io::Write;

use ottla_admin_tools::configs;
use ottla_cli::exit::Exit;
use ottla_cli::session::Session;

use super::answer::{Candidates, Completion};
use super::cache::is_safe_completion;
use super::call::Invocation;
use super::cluster::NameKind;
use super::kinds::{self, Kind, PropertyScope};
use super::line::{Line, Shell};
use super::offers::{self, SCHEMA_FILES};
use crate::OwnCommand;

pub(super) fn run(
    session: &mut Session,
    own: &[OwnCommand],
    kind: &str,
    line: &str,
) -> anyhow::Result<Exit> {
    let line = Line::parse(line, Shell::Bash, session.variables());
    let (program, words) = line
        .words
        .split_first()
        .map_or(("", &[][..]), |(program, words)| (program.as_str(), words));
    let call = match crate::find_tool(&program.into()) {
        Some(tool) => Invocation::from_tool(session, tool, words),
        // The script for zsh leaves out the word `ottla`.
        None => (Invocation::read(session, own, &line.words)
            .or_else(|| Invocation::read(session, own, words)))
        .unwrap_or_else(|| Invocation::from_tool(session, &configs::TOOL, words)),
    };

    let value = line
        .last
        .split_once('=')
        .filter(|(flag, _)| flag.starts_with('-'))
        .map_or(line.last.as_str(), |(_, value)| value);

    let mut arg = None;
    let value_kind = match kind {
        "profile-operands" | "schemas-operands" => {
            arg = call.command.get_positionals().next();
            call.next_operand.map_or(Kind::Free, |(kind, _)| kind)
        }
        "configs" => Kind::ConfigNames,
        "new-configs" | "topic-configs" => Kind::Pairs(PropertyScope::Entity),
        "formatter-properties" => Kind::Pairs(PropertyScope::Formatter),
        "reader-properties" => Kind::Pairs(PropertyScope::Reader),
        "profiles" => Kind::Profiles,
        "subjects" => Kind::Subjects,
        "entities" => Kind::Entities,
        "groups" => Kind::Cluster(NameKind::Groups(kinds::groups(&call.program))),
        other => kinds::entity_name_kind(other).map_or(Kind::Free, Kind::Cluster),
    };

    let is_list = matches!(kind, "topics" | "configs" | "new-configs");
    let complete = if is_list {
        offers::complete_list_item
    } else {
        offers::complete_value
    };
    let Some(Completion { typed, offers }) = complete(session, &call, value_kind, arg, value)
    else {
        return Ok(Exit::FAILURE);
    };

    let names = match offers {
        Candidates::Names(offers) => offers.into_iter().map(|offer| offer.text).collect(),
        Candidates::Files | Candidates::Folders => schema_files(typed),
    };
    for name in names.iter().filter(|name| is_safe_completion(name)) {
        writeln!(session.out, "{}{name}", &value[..value.len() - typed.len()])?;
    }

    Ok(Exit::SUCCESS)
}

/// Lists directories and schema files matching the prefix `typed`. Includes directory contents,
/// because legacy scripts append a space after a unique match.
fn schema_files(typed: &str) -> Vec<String> {
    let entries = |typed: &str| {
        offers::paths(typed, SCHEMA_FILES)
            .into_iter()
            .map(|offer| offer.text)
    };
    let mut paths: Vec<String> = entries(typed)
        .filter(|path| path.starts_with(typed))
        .collect();
    if let [folder] = &paths[..]
        && folder.ends_with('/')
    {
        let contents: Vec<String> = entries(folder).collect();
        paths.extend(contents);
    }
    paths.sort();
    paths
}
