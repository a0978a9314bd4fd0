//! Reads and rewrites the settings that name listeners, for `--secure`.

use std::collections::BTreeMap;

pub(super) const PROTOCOL_MAP: &str = "listener.security.protocol.map";

/// The settings whose values begin with a listener's name, or list such values.
const LISTENER_SETTINGS: &str = "listeners advertised.listeners inter.broker.listener.name \
                                 security.inter.broker.protocol early.start.listeners \
                                 remote.log.metadata.manager.listener.name";

pub(super) fn items(list: &str) -> impl Iterator<Item = &str> {
    let items = list.split(',').map(str::trim);
    items.filter(|item| !item.is_empty())
}

/// Returns the `NAME` of `NAME://HOST:PORT`, of `NAME:PROTOCOL` or of `NAME`.
pub(super) fn name(item: &str) -> &str {
    item.split_once(':').map_or(item, |(name, _)| name)
}

/// Turns the two unsecured listeners of a usual file, PLAINTEXT and CONTROLLER, into secured ones.
pub(super) fn secure_listeners(file: &mut BTreeMap<String, String>) {
    let listeners = file.get("listeners");
    let is_name_taken = listeners.is_some_and(|list| list.contains("SASL_SSL://"));
    let rename = |item: &str| match item.strip_prefix("PLAINTEXT") {
        Some(rest) if name(rest).is_empty() && !is_name_taken => format!("SASL_SSL{rest}"),
        _ => item.to_owned(),
    };
    for key in LISTENER_SETTINGS.split(' ') {
        if let Some(list) = file.get_mut(key) {
            *list = Vec::from_iter(items(list).map(rename)).join(",");
        }
    }

    if let Some(map) = file.get_mut(PROTOCOL_MAP) {
        let kept = items(map).filter(|entry| *entry != "CONTROLLER:PLAINTEXT");
        *map = Vec::from_iter(kept).join(",");
    }
}
