//! Handlers for the `/admin/loggers` endpoints.
//!
//! Differs: logger names are ottla's, such as `ottla::connect::worker`, and Java's names are
//! aliases. Source: `LoggingResource`, `Loggers`; KIP-495, KIP-976.

use std::collections::BTreeMap;

use bytes::Bytes;
use hyper::{Response, StatusCode};
use ottla_connect_rest::bodies;
use ottla_service::loggers::{LEVELS, ROOT, loggers};
use ottla_wire::common::clock::SystemClock;
use parking_lot::{Mutex, MutexGuard};
use serde_json::{Map, Value, json};

use super::call::Call;
use super::error::{RestError, Result, empty, ok};
use crate::herder::Herder;

/// Loggers that are listed even before they have logged anything.
const ALWAYS_LISTED: [&str; 3] = ["ottla::client", "ottla::connect", "ottla::connector"];

/// Maps Java packages to the equivalent ottla loggers. The first match wins.
const ALIASES: [(&str, &str); 12] = [
    (
        "org.apache.kafka.connect.runtime.rest",
        "ottla::connect::rest",
    ),
    (
        "org.apache.kafka.connect.runtime.distributed",
        "ottla::connect::herder",
    ),
    (
        "org.apache.kafka.connect.runtime.standalone",
        "ottla::connect::herder",
    ),
    (
        "org.apache.kafka.connect.runtime.errors",
        "ottla::connect::worker::errors",
    ),
    (
        "org.apache.kafka.connect.storage",
        "ottla::connect::storage",
    ),
    (
        "org.apache.kafka.connect.mirror",
        "ottla::connector::mirror",
    ),
    ("org.apache.kafka.connect.file", "ottla::connector::file"),
    ("org.apache.kafka.connect", "ottla::connect"),
    ("org.apache.kafka.clients", "ottla::client"),
    ("io.debezium", "ottla::connector"),
    ("io.confluent.connect", "ottla::connector"),
    ("com.mongodb.kafka", "ottla::connector"),
];

/// When each logger's level last changed. Loggers are process-wide.
static LEVEL_CHANGE_TIMES: Mutex<BTreeMap<String, i64>> = Mutex::new(BTreeMap::new());

fn level_change_times() -> MutexGuard<'static, BTreeMap<String, i64>> {
    LEVEL_CHANGE_TIMES.lock()
}

fn list_logger_levels(known: &[&str]) -> Map<String, Value> {
    let modified = level_change_times();
    let entry = |(name, level): (String, String)| {
        (
            name.clone(),
            json!({"level": level, "last_modified": modified.get(&name)}),
        )
    };
    loggers().list(known).into_iter().map(entry).collect()
}

/// Resolves a logger name or Java alias to a logger in this process.
fn find(name: &str) -> Option<&str> {
    let contains = |package: &str| {
        name.strip_prefix(package)
            .is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
    };
    match name {
        _ if name.eq_ignore_ascii_case(ROOT) => Some(ROOT),
        "org" | "org.apache" | "org.apache.kafka" => Some("ottla"),
        _ if loggers().exists(name) || ALWAYS_LISTED.contains(&name) => Some(name),
        _ => ALIASES
            .iter()
            .find(|(package, _)| contains(package))
            .map(|(_, logger)| *logger),
    }
}

/// Sets the level of a logger and its descendants, and returns the names that changed. A
/// cluster-wide request may name a logger that this worker has not used yet.
pub(crate) fn set_level(logger: &str, level: &str) -> Vec<String> {
    let Some(logger) = find(logger).or(logger.starts_with("ottla::").then_some(logger)) else {
        return Vec::new();
    };

    let level = if level == "ALL" { "TRACE" } else { level };
    let is_below = |name: &str| {
        logger == ROOT
            || name
                .strip_prefix(logger)
                .is_some_and(|rest| rest.is_empty() || rest.starts_with("::"))
    };
    let mut known = ALWAYS_LISTED.to_vec();
    known.extend(Some(logger).filter(|logger| *logger != ROOT));

    let (mut modified, now) = (level_change_times(), SystemClock::shared().now_ms());
    let mut affected = Vec::new();
    for (name, before) in loggers()
        .list(&known)
        .into_iter()
        .filter(|(name, _)| is_below(name))
    {
        // This fails only if logging is not initialized.
        let _ = loggers().set_level(&name, (name == logger).then_some(level));
        if before != level {
            modified.insert(name.clone(), now);
            affected.push(name);
        }
    }

    affected
}

fn unknown_logger_error(name: &str) -> RestError {
    RestError::not_found(format!("Logger {name} not found."))
}

pub(super) fn list() -> Response<Bytes> {
    ok(&Value::Object(list_logger_levels(&ALWAYS_LISTED)))
}

pub(super) fn get(call: &Call<'_>) -> Result<Response<Bytes>> {
    let logger = find(&call.path[2]).ok_or_else(|| unknown_logger_error(&call.path[2]))?;
    let known = Vec::from_iter(Some(logger).filter(|logger| *logger != ROOT));
    list_logger_levels(&known)
        .get(logger)
        .map(ok)
        .ok_or_else(|| unknown_logger_error(logger))
}

pub(super) async fn put(herder: &Herder, call: &Call<'_>) -> Result<Response<Bytes>> {
    let logger = call.path[2].as_str();
    let level = bodies::parse_patch(call.body()?)
        .map_err(RestError::bad_request)?
        .remove("level")
        .flatten();
    let level = level.ok_or_else(|| {
        RestError::bad_request("Desired 'level' parameter was not specified in request.")
    })?;

    if !LEVELS.contains(&level.as_str()) && !["OFF", "ALL"].contains(&level.as_str()) {
        return Err(RestError::not_found(format!(
            "invalid log level '{level}'."
        )));
    }

    if find(logger).is_none() {
        return Err(RestError::not_found(format!(
            "Logger {logger} not found. The worker's own is ottla::connect."
        )));
    }

    match call
        .parameter("scope")
        .unwrap_or("worker")
        .to_ascii_lowercase()
        .as_str()
    {
        "worker" => Ok(ok(&json!(set_level(logger, &level)))),
        "cluster" => Ok(herder
            .set_cluster_log_level(logger, &level)
            .await
            .map(|()| empty(StatusCode::NO_CONTENT))?),
        _ => Err(RestError::bad_request(
            "The parameter scope takes worker or cluster",
        )),
    }
}
