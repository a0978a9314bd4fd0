//! Detects a data volume mounted at another Kafka image's data path, and uses it for `log.dirs`.

use std::path::Path;

use ottla_cli::session::Session;
use ottla_log::metadata::config::directory_names;
use ottla_log::storage::meta_properties::META_PROPERTIES;

use super::Properties;

/// Volume mount points of other Kafka images, with their data directories. The last mounted wins.
const VOLUMES: [(&str, &str); 5] = [
    ("/tmp/kraft-combined-logs", "/tmp/kraft-combined-logs"),
    ("/tmp/kafka-logs", "/tmp/kafka-logs"),
    ("/bitnami", "/bitnami/kafka/data"),
    ("/bitnami/kafka", "/bitnami/kafka/data"),
    ("/bitnami/kafka/data", "/bitnami/kafka/data"),
];

/// Defaults `log.dirs` to a detected volume. A volume that already has data overrides a mounted
/// config file, because earlier releases preferred the volume and ignored Bitnami's file.
pub(super) fn choose(
    session: &mut Session,
    defaults: &mut Properties,
    mounted: &Properties,
    is_bitnamis: bool,
    set: &mut Properties,
) {
    let mounts = std::fs::read_to_string("/proc/mounts").unwrap_or_default();
    let is_mounted = |place: &str| {
        mounts
            .lines()
            .any(|line| line.split(' ').nth(1) == Some(place))
    };
    let Some(default) = defaults
        .get_mut("log.dirs")
        .filter(|_| !set.contains_key("log.dirs"))
    else {
        return;
    };
    match VOLUMES.into_iter().rfind(|(place, _)| is_mounted(place)) {
        Some((_, dir)) => dir.clone_into(default),
        None if is_bitnamis => {}
        None => return,
    }
    let dir = default.as_str();
    if mounted
        .get("log.dirs")
        .is_some_and(|named| named.trim() != dir)
        && Path::new(dir).join(META_PROPERTIES).exists()
    {
        session.warn(format_args!(
            "the data stays in the volume {dir}, although the mounted file names another; \
             KAFKA_LOG_DIRS overrides both"
        ));
        set.insert("log.dirs".to_owned(), dir.to_owned());
    }
}

/// Returns whether the configured log directories are already formatted.
pub(super) fn is_formatted(properties: &Properties) -> bool {
    directory_names::named(properties)
        .into_iter()
        .any(|(_, dir)| Path::new(dir).join(META_PROPERTIES).exists())
}
