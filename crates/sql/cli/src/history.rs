//! The shell's history file. Secrets are masked, and only the owner can read it.
//!
//! Each line of the file is a JSON string. Sessions only append, so several can share it.

use std::fs;
use std::io::{self, Write};
use std::path::PathBuf;

use ottla_cli::session::Session;
use ottla_sql_language::mask_secrets;
use ottla_sys::{dirs, files};

pub(crate) const MAX_ENTRIES: usize = 1000;

pub(crate) struct History(Option<PathBuf>);

impl History {
    pub(crate) fn from_session(session: &Session) -> History {
        let variable = |name: &str| {
            session
                .variable(name)
                .filter(|value| !value.is_empty())
                .map(PathBuf::from)
        };

        // Here `XDG_STATE_HOME` may also be relative.
        let dir = variable("XDG_STATE_HOME")
            .map(|dir| dir.join("ottla"))
            .or_else(|| dirs::state_dir(variable));
        History(dir.map(|dir| dir.join("sql-history")))
    }

    /// Loads the most recent entries, and trims the file once it reaches twice the limit.
    pub(crate) fn load(&self) -> Vec<String> {
        let Some((path, text)) = self
            .0
            .as_ref()
            .and_then(|path| Some((path, fs::read_to_string(path).ok()?)))
        else {
            return Vec::new();
        };
        let lines: Vec<&str> = text.lines().collect();
        let kept = &lines[lines.len().saturating_sub(MAX_ENTRIES)..];
        if lines.len() > 2 * MAX_ENTRIES {
            // Trimming is best effort.
            let _ = fs::write(path, kept.join("\n") + "\n");
        }
        kept.iter()
            .filter_map(|line| serde_json::from_str(line).ok())
            .collect()
    }

    pub(crate) fn add(&self, typed: &str) -> io::Result<()> {
        let Some(path) = &self.0 else { return Ok(()) };
        path.parent().into_iter().try_for_each(fs::create_dir_all)?;
        let line =
            serde_json::Value::from(strip_url_credentials(&mask_secrets(typed))).to_string() + "\n";
        files::private_options()
            .create(true)
            .append(true)
            .open(path)?
            .write_all(line.as_bytes())
    }
}

/// Removes the `user:password@` of each URL in `text`.
pub(crate) fn strip_url_credentials(text: &str) -> String {
    // Each part but the first follows a `://`, and so begins with an authority.
    let without_credentials = |(index, part): (usize, &str)| {
        let authority = part
            .split(['/', ' ', '\'', '\n'])
            .next()
            .unwrap_or_default();
        part[authority
            .rfind('@')
            .filter(|_| index > 0)
            .map_or(0, |at| at + 1)..]
            .to_owned()
    };
    text.split("://")
        .enumerate()
        .map(without_credentials)
        .collect::<Vec<_>>()
        .join("://")
}
