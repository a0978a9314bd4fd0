//! Merges the sources of server properties in order of precedence.

use ottla_service::rest_config::securing;
use ottla_sql::Properties;
use tracing::warn;

use crate::config::STREAMS_PREFIX;

/// The properties that ksqlDB's startup scripts set.
const SCRIPT_KEYS: [&str; 2] = ["ksql.log.dir", "ksql.server.install.dir"];

/// Applies overrides. A key also replaces its `ksql.streams.` form, which would otherwise win. TLS
/// keys do not, because unprefixed they configure the listeners.
pub fn overlay(
    all: &mut Properties,
    above: impl IntoIterator<Item = (String, String)>,
) -> anyhow::Result<()> {
    let above = above.into_iter().collect::<Properties>();
    let mut below = all.clone();
    let is_replaced = |key: &str| {
        key.strip_prefix(STREAMS_PREFIX)
            .is_some_and(|short| above.contains_key(short) && !short.starts_with("ssl."))
    };
    below.extend(
        all.extract_if(.., |key, _| is_replaced(key))
            .map(|(key, value)| (key[STREAMS_PREFIX.len()..].to_owned(), value)),
    );
    securing::check_overlay(&below, &above)?;
    all.extend(above);
    Ok(())
}

/// Returns only the security-related `-D` options. ksqlDB applies all of them, but honoring
/// `ksql.service.id`, for example, would orphan the existing command topic.
pub fn java_properties() -> anyhow::Result<Properties> {
    let is_own = |name: &str| {
        name.starts_with("ksql.")
            || [
                "bootstrap.",
                "listener",
                "sasl.",
                "security.protocol",
                "ssl.",
            ]
            .iter()
            .any(|prefix| name.starts_with(prefix))
    };

    let mut all = securing::java_option_properties(is_own)?;
    let ignored: Vec<String> = all
        .extract_if(.., |name, _| !securing::is_security_key(name))
        .map(|(name, _)| name)
        .collect();

    for name in ignored
        .iter()
        .filter(|name| !SCRIPT_KEYS.contains(&name.as_str()))
    {
        warn!(
            "-D{name} has no effect in Java's options; set it in the server's file, or with \
             --override"
        );
    }

    Ok(all)
}
