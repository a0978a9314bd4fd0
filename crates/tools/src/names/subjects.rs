//! The subjects of a registry and the operands of `ottla schemas`, for completions.

use std::fs;
use std::path::Path;

use ottla_cli::schema_registry;
use ottla_serdes::internal::Registry;

use super::line::Line;
use crate::args::Options;
use crate::schemas::{self, ACTIONS};
use crate::session::Session;

/// Returns the registry that the line addresses.
pub(super) fn registry(session: &Session, line: &Line) -> Option<Registry> {
    let flags = schema_registry::FLAGS.into_iter().chain(["profile", "command-config"]);
    let words: Vec<String> = flags.filter_map(|flag| Some(format!("--{flag}={}", line.value(flag)?))).collect();
    let options = Options::parse(schemas::command(), &words, false).ok()?;
    let mut silent = Session::unheard(session.variables().clone());
    silent.choose(&options);
    schemas::find_registry(&mut silent, &options).ok().map(|(registry, _)| registry)
}

/// Returns what can stand at the cursor. `subjects` asks the registry.
pub(super) fn operands(line: &Line, subjects: &dyn Fn() -> Vec<String>) -> Vec<String> {
    let words: Vec<String> = line.words.iter().skip_while(|word| *word != "schemas").skip(1).cloned().collect();
    let Ok(options) = Options::parse(schemas::command(), &words, false) else { return Vec::new() };
    let [typed, operands @ ..] = options.stray() else { return ACTIONS.iter().map(|action| action.name.to_owned()).collect() };
    match ACTIONS.iter().find(|action| action.name == typed).and_then(|action| action.operands.get(operands.len())) {
        Some(operand) if operand.contains("SUBJECT") => subjects(),
        Some(operand) if operand.contains("FILE") => files(line.typed()),
        _ => Vec::new(),
    }
}

/// Returns the folders and schema files that begin with `typed`. A folder comes with its contents,
/// because a shell would end the word after a single match.
fn files(typed: &str) -> Vec<String> {
    let mut paths = entries(&typed[..typed.rfind('/').map_or(0, |slash| slash + 1)]);
    paths.retain(|path| path.starts_with(typed));
    if let [folder] = &paths[..]
        && folder.ends_with('/')
    {
        let contents = entries(folder);
        paths.extend(contents);
    }
    paths.sort();
    paths
}

/// `folder` is empty or ends with a slash.
fn entries(folder: &str) -> Vec<String> {
    let entries = fs::read_dir(Path::new(".").join(folder)).into_iter().flatten().flatten();
    let offered = entries.filter_map(|entry| {
        let name = entry.file_name().into_string().ok().filter(|name| !name.starts_with('.'))?;
        if entry.path().is_dir() {
            return Some(format!("{folder}{name}/"));
        }
        [".avsc", ".proto", ".json"].iter().any(|extension| name.ends_with(extension)).then(|| format!("{folder}{name}"))
    });
    offered.collect()
}
