//! Rejects log directory names that use shell syntax. A properties file expands nothing, so
//! `~/data` would be a directory called `~`, in a place that depends on where the node was started.
//!
//! Invariant: a directory that exists is accepted, because former releases created such
//! directories.

use std::collections::BTreeMap;
use std::path::Path;

use ottla_wire::common::properties::is_quoted;

use super::ConfigError;
use crate::storage::fs;

/// The configs that name a node's directories.
pub const DIRECTORY_CONFIGS: [&str; 3] = ["log.dirs", "log.dir", "metadata.log.dir"];

/// Returns the configured directories as (config name, path) pairs.
pub fn named(properties: &BTreeMap<String, String>) -> Vec<(&'static str, &str)> {
    let [dirs, dir, metadata] = DIRECTORY_CONFIGS;
    let data = if properties.contains_key(dirs) {
        dirs
    } else {
        dir
    };
    let listed = properties
        .get(data)
        .into_iter()
        .flat_map(|list| list.split(','))
        .map(|name| (data, name.trim()));
    listed
        .chain(properties.get(metadata).map(|name| (metadata, name.trim())))
        .collect()
}

/// Validates the resolved directory names. An existing directory only causes a warning.
pub fn check(properties: &BTreeMap<String, String>) -> Result<Vec<String>, ConfigError> {
    let mut warnings = Vec::new();
    for (config, name) in named(properties) {
        let Some((problem, remedy)) = syntax_problem(name) else {
            continue;
        };
        if !fs::is_dir(Path::new(name)) {
            return Err(ConfigError::Config(format!(
                "{config} names '{name}', and {problem}; {remedy}, or create a directory of that \
                 name"
            )));
        }
        warnings.push(format!(
            "{config}: the data is in a directory that is really called '{name}', because {problem}"
        ));
    }
    Ok(warnings)
}

/// Returns the problem and the fix if `name` uses syntax that properties files do not support.
fn syntax_problem(name: &str) -> Option<(&'static str, &'static str)> {
    let is_variable = |part: &str| {
        part.strip_prefix('$')
            .is_some_and(|rest| rest.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_'))
    };
    if name
        .split_whitespace()
        .skip(1)
        .any(|word| word.starts_with('#'))
    {
        Some((
            "a comment behind a value is a part of the value",
            "put the comment on a line of its own",
        ))
    } else if is_quoted(name) || name.starts_with(['"', '\'']) {
        Some((
            "quotes are a part of the value",
            "write it without the quotes",
        ))
    } else if name.starts_with('~') {
        Some(("only a shell replaces ~", "write the whole path"))
    } else if name.contains("${")
        || name.contains("$(")
        || name.split(['/', '-', '_', '.']).any(is_variable)
    {
        Some((
            "nothing has replaced the variable in it",
            "write the whole path, use ${env:NAME} with config.providers",
        ))
    } else {
        None
    }
}
