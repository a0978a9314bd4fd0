//! Loads and saves the user's profiles file.
//!
//! Invariant: the file is owner-only, because it may hold secrets, and is replaced atomically.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use anyhow::Context;
use ottla_sys::dirs;
use ottla_wire::common::{suggest, text};
use ottla_wire::protocol::error_code::ErrorCode;
use serde::{Deserialize, Serialize};

use crate::client_properties::read_properties;
use crate::exit::Failure;
use crate::json_fields::reject_duplicate_keys;
use crate::session::Session;

/// One stored profile.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Entry {
    /// A properties file that is re-read on each run. `properties` override it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file: Option<String>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub properties: BTreeMap<String, String>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub read_only: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ask_first: bool,
}

impl Entry {
    /// Returns all client properties.
    pub fn merged(&self) -> anyhow::Result<BTreeMap<String, String>> {
        let mut merged = match &self.file {
            Some(path) => read_properties(path)?,
            None => BTreeMap::new(),
        };
        merged.extend(self.properties.clone());
        Ok(merged)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Profiles {
    /// The default profile.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub current: Option<String>,
    #[serde(default)]
    pub profiles: BTreeMap<String, Entry>,
}

/// Returns the file's path, in `$KAFKA_CONFIG_DIR` or else `ottla` in the user's config directory.
pub(super) fn path(session: &Session) -> Option<PathBuf> {
    let variable = |name: &str| session.variable(name).filter(|value| !value.is_empty());
    let dir = match variable("KAFKA_CONFIG_DIR") {
        Some(dir) => PathBuf::from(dir),
        None => dirs::config_dir(variable)?,
    };
    Some(dir.join("profiles.json"))
}

/// Atomically writes `content` to a file as JSON.
pub(super) fn replace_json_file(path: &Path, content: &impl Serialize) -> io::Result<()> {
    let dir = path.parent().unwrap_or(Path::new("."));
    fs::create_dir_all(dir)?;
    // The temporary file is created with mode 0600.
    let mut file = tempfile::NamedTempFile::new_in(dir)?;
    serde_json::to_writer_pretty(&mut file, content)?;
    writeln!(file)?;
    file.persist(path)?;
    Ok(())
}

impl Profiles {
    /// Returns the user's profiles, or none if there is no file.
    pub fn load(session: &Session) -> anyhow::Result<Profiles> {
        let Some(path) = path(session) else {
            return Ok(Profiles::default());
        };
        let bytes = match fs::read(&path) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Profiles::default()),
            Err(error) => {
                return Err(error).with_context(|| format!("cannot read {}", path.display()));
            }
        };
        let text = text::decode(&bytes).with_context(|| path.display().to_string())?;
        if text.trim().is_empty() {
            return Ok(Profiles::default());
        }
        let context = || format!("{} is not a list of profiles", path.display());
        let profiles = serde_json::from_str(&text).with_context(context)?;
        reject_duplicate_keys(&text, false).with_context(context)?;
        Ok(profiles)
    }

    pub fn save(&self, session: &Session) -> anyhow::Result<()> {
        let Some(path) = path(session) else {
            return Err(Failure::new("cannot locate the configuration directory")
                .advise(if cfg!(windows) {
                    "set APPDATA or KAFKA_CONFIG_DIR"
                } else {
                    "set HOME or KAFKA_CONFIG_DIR"
                })
                .into());
        };
        // Follow a symlink instead of replacing it: users may keep the file with their dotfiles.
        let path = fs::canonicalize(&path).unwrap_or(path);
        replace_json_file(&path, self).with_context(|| format!("cannot write {}", path.display()))
    }

    pub fn get(&self, name: &str) -> Result<&Entry, Failure> {
        self.profiles.get(name).ok_or_else(|| {
            let failure = Failure::new(format!("there is no profile '{name}'"))
                .with_code(ErrorCode::ResourceNotFound);
            match suggest::closest(name, self.profiles.keys().map(String::as_str)) {
                Some(near) => failure.advise(format!("did you mean '{near}'?")),
                None => failure.advise("create it with 'ottla profile create'"),
            }
        })
    }
}
