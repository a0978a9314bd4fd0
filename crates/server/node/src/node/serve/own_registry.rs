//! Tells nodes how to reach the registry of `--with schema-registry`, so that they can validate
//! schemas. Under `--nodes` the parent sends each node the settings as a line on its standard
//! input.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Write};
use std::path::Path;
use std::sync::OnceLock;

use ottla_control_plane::config::schema_validation::REGISTRY_URL;
use ottla_control_plane::schema_validation::registry;
use ottla_service::colocated::Security;
use ottla_wire::common::properties;

pub(super) const SERVICE: &str = "schema-registry";
/// The environment variable that tells a node to expect the settings on standard input.
pub(super) const READ_STDIN_ENV: &str = "OTTLA_REGISTRY_ON_STDIN";
/// Starts the settings line, and replaces the line breaks within it.
const SEPARATOR: &str = "\0";

/// The settings, as the text of a properties file.
static SETTINGS: OnceLock<String> = OnceLock::new();

/// Publishes the registry's connection settings, once its port is open.
pub(super) fn publish_settings(url: String, security: Option<&Security>) {
    let mut settings = BTreeMap::from([(REGISTRY_URL.to_owned(), url)]);
    if let Some(Security {
        trust,
        user,
        password,
        ..
    }) = security
    {
        let prefixed =
            |(name, value): (&String, &String)| (format!("confluent.{name}"), value.clone());
        settings.extend(trust.iter().map(prefixed));
        settings.insert(
            "confluent.basic.auth.user.info".to_owned(),
            format!("{user}:{}", password.expose()),
        );
    }

    registry::use_colocated_registry(&settings);
    let line = |(name, value): (&String, &String)| {
        format!(
            "{name}={}\n",
            value.replace('\\', r"\\").replace('\n', r"\n")
        )
    };
    SETTINGS.get_or_init(|| settings.iter().map(line).collect());
}

/// Returns the registry settings as a line for a node's standard input, once they are known.
pub(super) fn settings_line() -> Option<String> {
    SETTINGS
        .get()
        .map(|text| format!("{SEPARATOR}{}\n", text.replace('\n', SEPARATOR)))
}

/// Parses a line of standard input if it was produced by [`settings_line`].
pub(super) fn parse_settings_line(line: &[u8]) {
    let text = str::from_utf8(line)
        .ok()
        .and_then(|line| line.strip_prefix(SEPARATOR));
    if let Some(text) = text
        && let Ok(settings) = properties::parse(&text.replace(SEPARATOR, "\n"))
    {
        registry::use_colocated_registry(&settings);
    }
}

/// Adds the registry settings to a node's properties file, so that a manual restart keeps them.
pub(super) fn add_to_file(path: &Path) -> io::Result<()> {
    let Some(text) = SETTINGS.get() else {
        return Ok(());
    };
    let mut file = File::options().append(true).open(path)?;
    // The settings may contain a password.
    ottla_sys::files::set_mode(path, 0o600)?;
    file.write_all(text.as_bytes())
}
