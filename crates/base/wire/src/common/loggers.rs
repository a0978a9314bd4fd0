//! The names of loggers, and the lines of the log.
//!
//! A logger is named after the module that writes to it, as programs see the module:
//! `ottla::broker::connection`, `ottla::client::conn`. The name does not depend on the module's
//! crate, so a level that a user has set keeps working when a module moves.

use std::borrow::Cow;
use std::fmt;

use tracing::{Event, Level, Subscriber};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::registry::LookupSpan;

use super::escape;

/// The crates of the workspace, and the names that programs use for them. The modules of
/// `ottla_cli` and `ottla_record_tools` count among the tools.
const CRATES: &[(&str, &str)] = &[
    ("ottla_bucket", "ottla::bucket"),
    ("ottla_cli", "ottla::tools"),
    ("ottla_client_core", "ottla::client"),
    ("ottla_connect", "ottla::connect"),
    ("ottla_console", "ottla::console"),
    ("ottla_coordinator", "ottla::coordinator"),
    ("ottla_kerberos", "ottla::kerberos"),
    ("ottla_log", "ottla"),
    ("ottla_node", "ottla"),
    ("ottla_record_tools", "ottla::tools"),
    ("ottla_registry", "ottla::registry"),
    ("ottla_security", "ottla::security"),
    ("ottla_service", "ottla::service"),
    ("ottla_sql", "ottla::sql"),
    ("ottla_sql_server", "ottla::sql::server"),
    ("ottla_streams_core", "ottla::streams"),
    ("ottla_tools", "ottla::tools"),
    ("ottla_wire", "ottla"),
];

/// The beginning of the name of a connector's crate. Its loggers are below `ottla::connector`.
const CONNECTOR_CRATE: &str = "ottla_connector_";

/// The top-level modules, and their crates.
const MODULES: [(&str, &str); 8] = [
    ("broker", "ottla_node"),
    ("common", "ottla_wire"),
    ("controller", "ottla_node"),
    ("metadata", "ottla_log"),
    ("protocol", "ottla_wire"),
    ("raft", "ottla_log"),
    ("replication", "ottla_node"),
    ("storage", "ottla_log"),
];

/// Modules that have moved within their crate: the name that their loggers keep, and the path of
/// the module. A level that a user has set for the name keeps working.
pub const MOVED: [(&str, &str); 20] = [
    ("broker::acceptors", "broker::net::acceptors"),
    (
        "broker::auto_topic_creation",
        "broker::coordinators::auto_topic_creation",
    ),
    ("broker::connection", "broker::net::connection"),
    ("broker::coordinator_log", "broker::coordinators::log"),
    ("broker::endpoints", "broker::net::endpoints"),
    ("broker::group_coordinator", "broker::coordinators::group"),
    ("broker::host_name", "broker::net::host_name"),
    ("broker::housekeeping", "broker::node::housekeeping"),
    ("broker::listener", "broker::net::listener"),
    ("broker::loggers", "broker::node::loggers"),
    ("broker::open_connections", "broker::net::open_connections"),
    ("broker::producer_ids", "broker::coordinators::producer_ids"),
    ("broker::replica_moves", "broker::node::replica_moves"),
    ("broker::serve", "broker::node::serve"),
    ("broker::server", "broker::node::server"),
    ("broker::share_coordinator", "broker::coordinators::share"),
    ("broker::share_groups", "broker::share::groups"),
    (
        "broker::streams_topics",
        "broker::coordinators::streams_topics",
    ),
    ("broker::telemetry", "broker::metrics::telemetry"),
    (
        "broker::transaction_coordinator",
        "broker::coordinators::transaction",
    ),
];

/// The original path from which a logger's name derives, and a crate or module that now has that
/// code. Add a line when you move or rename a module that logs.
const RELOCATED: &[(&str, &str)] = &[
    ("ottla_bucket", "ottla_object_storage"),
    (
        "ottla_client_core::consumer::driver::finding",
        "ottla_client_core::consumer::driver::positions",
    ),
    (
        "ottla_client_core::troubles",
        "ottla_client_core::outage_log",
    ),
    ("ottla_connect::config", "ottla_connect_core::config"),
    (
        "ottla_connect::herder::life",
        "ottla_connect::herder::lifecycle",
    ),
    (
        "ottla_connect::herder::upkeep",
        "ottla_connect::herder::reconcile",
    ),
    (
        "ottla_connect::rest::flow_watch",
        "ottla_connect::rest::flow_metrics",
    ),
    ("ottla_connect::storage", "ottla_connect_core::storage"),
    ("ottla_connect::worker", "ottla_connect_worker"),
    (
        "ottla_connector_mysql::capture::schemas::asking",
        "ottla_connector_mysql::capture::schemas::lookup",
    ),
    (
        "ottla_log::storage::log::cut",
        "ottla_log::storage::log::quarantine",
    ),
    ("ottla_node::broker", "ottla_node"),
    ("ottla_node::broker::access", "ottla_data_plane::access"),
    (
        "ottla_node::broker::authentication",
        "ottla_control_plane::authentication",
    ),
    (
        "ottla_node::broker::backup::state",
        "ottla_control_plane::backup_state",
    ),
    ("ottla_node::broker::config", "ottla_control_plane::config"),
    (
        "ottla_node::broker::config::mentions",
        "ottla_control_plane::config::stored_warnings",
    ),
    (
        "ottla_node::broker::controller_link",
        "ottla_control_plane::controller_link",
    ),
    (
        "ottla_node::broker::controller_link::controller_registration",
        "ottla_node::controller_registration",
    ),
    (
        "ottla_node::broker::controller_link::death_watch",
        "ottla_node::death_watch",
    ),
    (
        "ottla_node::broker::coordinators",
        "ottla_data_plane::coordinators",
    ),
    ("ottla_node::broker::metrics", "ottla_data_plane::metrics"),
    (
        "ottla_node::broker::metrics::endpoint",
        "ottla_node::metrics::endpoint",
    ),
    ("ottla_node::broker::net", "ottla_data_plane::net"),
    (
        "ottla_node::broker::net::acceptors",
        "ottla_node::net::acceptors",
    ),
    (
        "ottla_node::broker::net::endpoints",
        "ottla_node::net::endpoints",
    ),
    (
        "ottla_node::broker::net::host_name",
        "ottla_node::net::host_name",
    ),
    (
        "ottla_node::broker::node::loggers",
        "ottla_control_plane::loggers",
    ),
    (
        "ottla_node::broker::node::serve::companions",
        "ottla_node::node::serve::services",
    ),
    ("ottla_node::broker::quorum", "ottla_control_plane::quorum"),
    (
        "ottla_node::broker::quorum::peers::forms",
        "ottla_control_plane::quorum::peers::raft_rpc",
    ),
    (
        "ottla_node::broker::quorum::story",
        "ottla_control_plane::quorum::event_log",
    ),
    ("ottla_node::broker::quota", "ottla_data_plane::quota"),
    (
        "ottla_node::broker::rejected_records",
        "ottla_data_plane::rejected_records",
    ),
    (
        "ottla_node::broker::remote_reads",
        "ottla_data_plane::remote_reads",
    ),
    (
        "ottla_node::broker::remote_reads::account",
        "ottla_data_plane::remote_reads::stats",
    ),
    (
        "ottla_node::broker::schema_validation",
        "ottla_data_plane::schema_validation",
    ),
    (
        "ottla_node::broker::schema_validation::registry",
        "ottla_control_plane::schema_validation::registry",
    ),
    ("ottla_node::broker::share", "ottla_data_plane::share"),
    ("ottla_node::broker::tiering", "ottla_tiering"),
    ("ottla_node::controller", "ottla_controller"),
    ("ottla_node::replication", "ottla_replication"),
    (
        "ottla_node::replication::copies",
        "ottla_replication::fetch_states",
    ),
    (
        "ottla_node::replication::replicas::upload_room",
        "ottla_replication::replicas::disk_reserve",
    ),
    ("ottla_tools::topics", "ottla_admin_tools::topics"),
    ("ottla_tools::verifiable", "ottla_admin_tools::verifiable"),
];

/// Returns `path` with the beginning `from` replaced by `to`, if it is that module or one in it.
fn moved(path: &str, from: &str, to: &str) -> Option<String> {
    let rest = path
        .strip_prefix(from)
        .filter(|rest| rest.is_empty() || rest.starts_with("::"))?;
    Some(format!("{to}{rest}"))
}

/// Returns the logger name of a module. `tracing` knows the module by its path within its crate.
pub fn logger_name(module_path: &str) -> Cow<'_, str> {
    let originals = RELOCATED.iter().filter_map(|(original, current)| {
        Some((current.len(), moved(module_path, current, original)?))
    });
    match originals.max() {
        Some((_, original)) => name_of_original_path(&original).into_owned().into(),
        None => name_of_original_path(module_path),
    }
}

/// Returns the logger's name for a module path as it was before the moves in `RELOCATED`.
fn name_of_original_path(module_path: &str) -> Cow<'_, str> {
    let (owner, path) = module_path.split_once("::").unwrap_or((module_path, ""));
    if let Some(connector) = module_path.strip_prefix(CONNECTOR_CRATE) {
        return format!("ottla::connector::{connector}").into();
    }
    let Some((_, known_as)) = CRATES.iter().find(|(name, _)| *name == owner) else {
        return module_path.into();
    };
    if path.is_empty() {
        return (*known_as).into();
    }
    let kept = MOVED
        .iter()
        .find_map(|(name, place)| moved(path, place, name));
    format!("{known_as}::{}", kept.as_deref().unwrap_or(path)).into()
}

/// Returns the beginning of the module paths that a logger name stands for. Its child loggers may
/// be in other crates, so use [`with_module_paths`] to build a filter.
pub fn module_path(logger: &str) -> Cow<'_, str> {
    let path = original_path(logger);
    let relocated = RELOCATED
        .iter()
        .filter_map(|(original, current)| Some((original.len(), moved(&path, original, current)?)));
    relocated.max().map_or(path, |(_, current)| current.into())
}

/// Returns the module path that a logger stands for, as it was before the moves in `RELOCATED`.
fn original_path(logger: &str) -> Cow<'_, str> {
    let Some(path) = logger.strip_prefix("ottla::") else {
        return logger.into();
    };
    let (module, rest) = path.split_at(path.find("::").unwrap_or(path.len()));
    match module {
        "sql" => moved(rest, "::server", "ottla_sql_server")
            .unwrap_or_else(|| format!("ottla_sql{rest}"))
            .into(),
        "bucket" | "client" | "connect" | "console" | "coordinator" | "kerberos" | "registry"
        | "security" | "service" | "streams" | "tools" => format!("ottla_{module}{rest}").into(),
        "connector" => format!("{CONNECTOR_CRATE}{}", rest.trim_start_matches("::")).into(),
        _ => match MODULES.iter().find(|(name, _)| *name == module) {
            Some((_, owner)) => {
                let place = MOVED
                    .iter()
                    .find_map(|(name, place)| moved(path, name, place));
                format!("{owner}::{}", place.as_deref().unwrap_or(path)).into()
            }
            None => logger.into(),
        },
    }
}

/// Returns the module paths that the loggers stand for, each with its logger's level. If two
/// loggers cover the same path, the more specific one comes later, so that it wins in a filter.
pub fn levels_by_module_path<'a, L: Copy>(
    loggers: impl Iterator<Item = (&'a str, L)>,
) -> Vec<(String, L)> {
    let mut loggers: Vec<_> = loggers
        .map(|(name, level)| (original_path(name), level))
        .collect();
    loggers.sort_by_key(|(path, _)| path.len());

    let mut levels = Vec::new();
    for (path, level) in loggers {
        let relocated =
            RELOCATED
                .iter()
                .filter_map(|(original, current)| match original.starts_with(&*path) {
                    true => (path.contains("::") || !current.starts_with(&*path))
                        .then(|| (*current).to_owned()),
                    false => moved(&path, original, current),
                });

        let of_tools = ["ottla_cli", "ottla_record_tools"]
            .into_iter()
            .filter_map(|owner| moved(&path, "ottla_tools", owner));
        levels.extend(
            [path.to_string()]
                .into_iter()
                .chain(relocated)
                .chain(of_tools)
                .map(|path| (path, level)),
        );
    }

    levels
}

/// Replaces the logger names in a filter such as `warn,ottla::broker=debug` by module paths. A name
/// becomes several paths if its modules are in several crates.
pub fn with_module_paths(filter: &str) -> String {
    let directives = filter
        .split(',')
        .map(|directive| directive.split_at(directive.find('=').unwrap_or(directive.len())));
    let levels = levels_by_module_path(directives.map(|(name, level)| (name.trim(), level)));
    levels
        .into_iter()
        .map(|(path, level)| path + level)
        .collect::<Vec<_>>()
        .join(",")
}

/// Returns a filter such as `WARN,ottla::broker=debug` with log4j's levels replaced by those of
/// `tracing`, or what is wrong with it. Unchecked, a misspelt level would count as a logger's name,
/// and turn all other loggers off.
pub fn checked_filter(filter: &str) -> Result<String, String> {
    let level = |word: &str| {
        let level = word.trim().to_ascii_lowercase();
        match level.as_str() {
            "off" | "error" | "warn" | "info" | "debug" | "trace" | "0" | "1" | "2" | "3" | "4"
            | "5" => Ok(level),
            "fatal" => Ok("error".to_owned()),
            "warning" => Ok("warn".to_owned()),
            "all" => Ok("trace".to_owned()),
            _ => Err(format!(
                "{word:?} is not a log level; the levels are off, error, warn, info, debug and \
                 trace"
            )),
        }
    };

    let directive = |text: &str| match text.rsplit_once('=') {
        Some((name, word)) => Ok(format!("{}={}", name.trim(), level(word)?)),
        // A logger without a level writes everything.
        None if text.contains("::")
            || text == "ottla"
            || text.starts_with("ottla_")
            || text == "kafka.authorizer.logger" =>
        {
            Ok(text.to_owned())
        }
        None => level(text),
    };

    let directives: Result<Vec<String>, String> = filter
        .split(',')
        .map(str::trim)
        .filter(|text| !text.is_empty())
        .map(directive)
        .collect();
    Ok(directives?.join(","))
}

/// Formats an event as a readable line: time, level, logger and message.
pub struct Line;

impl<S, N> FormatEvent<S, N> for Line
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(
        &self,
        context: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let metadata = event.metadata();
        let (dim, plain) = if writer.has_ansi_escapes() {
            ("\x1b[2m", "\x1b[0m")
        } else {
            ("", "")
        };

        let colour = match *metadata.level() {
            _ if dim.is_empty() => "",
            Level::ERROR => "\x1b[31m",
            Level::WARN => "\x1b[33m",
            Level::INFO => "\x1b[32m",
            Level::DEBUG => "\x1b[34m",
            Level::TRACE => "\x1b[35m",
        };

        write!(writer, "{dim}")?;
        SystemTime.format_time(&mut writer)?;
        write!(
            writer,
            "{plain} {colour}{:>5}{plain} {dim}{}:{plain} ",
            metadata.level(),
            logger_name(metadata.target())
        )?;
        context.format_fields(Writer::new(&mut OneLine(writer.by_ref())), event)?;
        writeln!(writer)
    }
}

/// Escapes a message and its fields. They contain names that clients choose, and a line break in
/// one would let a client write lines of its own, also into the audit log.
struct OneLine<'a>(Writer<'a>);

impl fmt::Write for OneLine<'_> {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.0.write_str(&escape::line(text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_logger_is_named_as_programs_name_the_module() {
        let names = [
            ("ottla::broker", "ottla_node"),
            ("ottla::bucket", "ottla_object_storage"),
            ("ottla::controller::topics", "ottla_controller::topics"),
            (
                "ottla::broker::connection",
                "ottla_data_plane::net::connection",
            ),
            ("ottla::broker::share", "ottla_data_plane::share"),
            (
                "ottla::broker::share_groups",
                "ottla_data_plane::share::groups",
            ),
            ("ottla::storage::log", "ottla_log::storage::log"),
            ("ottla::coordinator::group", "ottla_coordinator::group"),
            ("ottla::client::conn", "ottla_client_core::conn"),
            ("ottla::security::tls", "ottla_security::tls"),
            ("ottla::sql::server::rest", "ottla_sql_server::rest"),
            ("ottla::sql::plan", "ottla_sql::plan"),
            ("ottla::streams", "ottla_streams_core"),
            ("ottla::tools", "ottla_tools"),
            ("ottla::common::clock", "ottla_wire::common::clock"),
            ("ottla", "ottla"),
            ("hyper::proto", "hyper::proto"),
        ];

        for (logger, path) in names {
            assert_eq!(
                (logger_name(path), module_path(logger)),
                (logger.into(), path.into())
            );
        }

        assert_eq!(
            with_module_paths("warn, ottla::raft=debug,hyper=off"),
            "warn,hyper=off,ottla_log::raft=debug"
        );
    }

    #[test]
    fn the_most_specific_logger_sets_the_level_in_every_crate() {
        let filter =
            with_module_paths("ottla::broker::quorum=error,ottla::broker=debug,ottla=warn");
        let filter: tracing_subscriber::filter::Targets = filter.parse().unwrap();
        let level = |path| {
            [Level::DEBUG, Level::WARN, Level::ERROR]
                .into_iter()
                .find(|level| filter.would_enable(path, level))
        };

        for path in [
            "ottla_node::node::server",
            "ottla_data_plane::net::connection",
            "ottla_control_plane::config",
            "ottla_tiering",
        ] {
            assert_eq!(level(path), Some(Level::DEBUG), "{path}");
        }

        assert_eq!(
            level("ottla_control_plane::quorum::thread"),
            Some(Level::ERROR)
        );
        assert_eq!(level("ottla_controller::topics"), Some(Level::WARN));
    }

    #[test]
    fn what_the_commands_share_logs_as_part_of_the_tools() {
        assert_eq!(logger_name("ottla_cli::connect"), "ottla::tools::connect");
        assert_eq!(
            with_module_paths("ottla::tools::connect=debug"),
            "ottla_tools::connect=debug,ottla_cli::connect=debug,ottla_record_tools::connect=debug"
        );
    }
}
