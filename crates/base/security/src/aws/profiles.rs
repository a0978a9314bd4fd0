//! Reads the profiles in `~/.aws/config` and `~/.aws/credentials`. Source: "Shared config and
//! credentials files" in the AWS SDKs and Tools Reference Guide.
//!
//! Errors report line numbers but never line content, which may contain a secret key.

use std::collections::BTreeMap;
use std::path::PathBuf;

use crate::environment::variable;
use crate::{java_properties, text_file};

/// A profile's settings, keyed by lowercase name.
pub(crate) type AwsProfile = BTreeMap<String, String>;

pub(crate) struct Profiles {
    by_name: BTreeMap<String, AwsProfile>,
    /// The profile file paths, for error messages.
    pub(crate) files: String,
}

impl Profiles {
    /// Loads both profile files, treating missing ones as empty. The credentials file wins.
    pub(crate) fn load() -> Result<Profiles, String> {
        let mut by_name = BTreeMap::<String, AwsProfile>::new();
        let mut files = Vec::new();
        for (name, usual, is_config) in [
            ("AWS_CONFIG_FILE", "~/.aws/config", true),
            ("AWS_SHARED_CREDENTIALS_FILE", "~/.aws/credentials", false),
        ] {
            let written = variable(name).unwrap_or_else(|| usual.to_owned());
            let path = match (written.strip_prefix("~/"), std::env::home_dir()) {
                (Some(rest), Some(home)) => home.join(rest),
                _ => PathBuf::from(written),
            };
            files.push(path.display().to_string());
            if path.try_exists().is_ok_and(|exists| !exists) {
                continue;
            }

            let parsed = parse_aws_profiles(&text_file::read_text(&path)?, is_config);
            for (name, profile) in
                parsed.map_err(|problem| format!("{}: {problem}", path.display()))?
            {
                by_name.entry(name).or_default().extend(profile);
            }
        }

        Ok(Profiles {
            by_name,
            files: files.join(" and "),
        })
    }

    pub(crate) fn get(&self, name: &str) -> Option<&AwsProfile> {
        self.by_name.get(name)
    }

    /// Returns the first of the environment `variables` that is set, or else the profile's `key`.
    /// The profile is `chosen`, falling back to `AWS_PROFILE` and then the default.
    pub(crate) fn setting(
        &self,
        chosen: Option<&str>,
        variables: &[&str],
        key: &str,
    ) -> Option<String> {
        let name = chosen.map(str::to_owned).or_else(profile_name_from_env);
        variables
            .iter()
            .find_map(|name| variable(name))
            .or_else(|| value(self.get(name.as_deref().unwrap_or("default"))?, key))
    }
}

/// Returns the profile selected by Java system properties or an environment variable.
pub(crate) fn profile_name_from_env() -> Option<String> {
    let of_java = java_properties::get("aws.profile")
        .ok()
        .flatten()
        .map(|option| option.value.clone());
    of_java
        .or_else(|| variable("AWS_PROFILE"))
        .or_else(|| variable("AWS_DEFAULT_PROFILE"))
}

/// Returns a setting unless it is empty.
pub(crate) fn value(profile: &AwsProfile, key: &str) -> Option<String> {
    profile.get(key).filter(|value| !value.is_empty()).cloned()
}

/// Parses an AWS config or credentials file. Config file sections are named `[profile NAME]`.
pub fn parse_aws_profiles(
    text: &str,
    is_config: bool,
) -> Result<BTreeMap<String, AwsProfile>, String> {
    let mut sections = BTreeMap::<String, AwsProfile>::new();
    let mut section = None;
    let mut indent_of_setting = None;
    for (number, raw_line) in (1..).zip(text.lines().flat_map(|line| line.split('\r'))) {
        let line = without_comment(raw_line).trim();
        let indent = raw_line.len() - raw_line.trim_start().len();

        // Skip blank lines and indented sub-settings, such as those under `s3 =`.
        if line.is_empty()
            || (indent_of_setting.is_some_and(|above| indent > above) && !line.starts_with('['))
        {
            continue;
        }

        if let Some((name, _)) = line.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
            let name = name.split_whitespace().collect::<Vec<_>>().join(" ");
            section = Some(sections.entry(name).or_default());
            indent_of_setting = None;
            continue;
        }

        let (Some(section), Some((key, value))) = (section.as_mut(), line.split_once('=')) else {
            return Err(format!(
                "line {number} is neither a [section] nor NAME = VALUE within one"
            ));
        };

        section.insert(key.trim().to_ascii_lowercase(), value.trim().to_owned());
        indent_of_setting = Some(indent);
    }

    if !is_config {
        return Ok(sections);
    }

    let mut profiles = BTreeMap::new();

    // `profile default` sorts after `default`, and replaces it.
    for (name, profile) in sections {
        if let Some(name) = name
            .strip_prefix("profile ")
            .or((name == "default").then_some("default"))
        {
            profiles.insert(name.trim_matches(['"', '\'']).to_owned(), profile);
        }
    }

    Ok(profiles)
}

/// Strips a comment, which starts with `#` or `;` at the line start or after whitespace.
fn without_comment(line: &str) -> &str {
    let mut marks = line.match_indices(['#', ';']).map(|(at, _)| &line[..at]);
    marks
        .find(|before| before.is_empty() || before.ends_with([' ', '\t']))
        .unwrap_or(line)
}
