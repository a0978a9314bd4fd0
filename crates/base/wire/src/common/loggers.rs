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

use super::inert;

/// The crates of the workspace, and the names that programs use for them. The modules of
/// `ottla_cli` and `ottla_record_tools` count among the tools.
const CRATES: &[(&str, &str)] = &[
    ("ottla_object_storage", "ottla::bucket"),
    ("ottla_cli", "ottla::tools"),
    ("ottla_client", "ottla::client"),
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
    ("ottla_streams", "ottla::streams"),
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
    ("broker::auto_topic_creation", "broker::coordinators::auto_topic_creation"),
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
    ("broker::streams_topics", "broker::coordinators::streams_topics"),
    ("broker::telemetry", "broker::metrics::telemetry"),
    ("broker::transaction_coordinator", "broker::coordinators::transaction"),
];

/// Returns `path` with the beginning `from` replaced by `to`, if it is that module or one in it.
fn moved(path: &str, from: &str, to: &str) -> Option<String> {
    let rest = path.strip_prefix(from).filter(|rest| rest.is_empty() || rest.starts_with("::"))?;
    Some(format!("{to}{rest}"))
}

/// Returns the logger name of a module. `tracing` knows the module by its path within its crate.
pub fn logger_name(module_path: &str) -> Cow<'_, str> {
    let (owner, path) = module_path.split_once("::").unwrap_or((module_path, ""));
    if let Some(connector) = module_path.strip_prefix(CONNECTOR_CRATE) {
        return format!("ottla::connector::{connector}").into();
    }
    let Some((_, known_as)) = CRATES.iter().find(|(name, _)| *name == owner) else { return module_path.into() };
    if path.is_empty() {
        return (*known_as).into();
    }
    let kept = MOVED.iter().find_map(|(name, place)| moved(path, place, name));
    format!("{known_as}::{}", kept.as_deref().unwrap_or(path)).into()
}

/// Returns the beginning of the module paths that a logger name stands for.
pub fn module_path(logger: &str) -> Cow<'_, str> {
    let Some(path) = logger.strip_prefix("ottla::") else { return logger.into() };
    let (module, rest) = path.split_at(path.find("::").unwrap_or(path.len()));
    match module {
        "sql" => moved(rest, "::server", "ottla_sql_server").unwrap_or_else(|| format!("ottla_sql{rest}")).into(),
        "bucket" | "client" | "connect" | "console" | "coordinator" | "kerberos" | "registry" | "security" | "service" | "streams"
        | "tools" => format!("ottla_{module}{rest}").into(),
        "connector" => format!("{CONNECTOR_CRATE}{}", rest.trim_start_matches("::")).into(),
        _ => match MODULES.iter().find(|(name, _)| *name == module) {
            Some((_, owner)) => {
                let place = MOVED.iter().find_map(|(name, place)| moved(path, name, place));
                format!("{owner}::{}", place.as_deref().unwrap_or(path)).into()
            }
            None => logger.into(),
        },
    }
}

/// Replaces the logger names in a filter such as `warn,ottla::broker=debug` by module paths. The
/// loggers of the tools are in three crates, so each of their names becomes three paths.
pub fn with_module_paths(filter: &str) -> String {
    let directives = filter.split(',').flat_map(|directive| {
        let (name, level) = directive.split_at(directive.find('=').unwrap_or(directive.len()));
        let of_tools = ["ottla_cli", "ottla_record_tools"].into_iter().filter_map(|owner| moved(name.trim(), "ottla::tools", owner));
        [module_path(name.trim()).into_owned()].into_iter().chain(of_tools).map(move |path| format!("{path}{level}"))
    });
    directives.collect::<Vec<_>>().join(",")
}

/// Returns a filter such as `WARN,ottla::broker=debug` with log4j's levels replaced by those of
/// `tracing`, or what is wrong with it. Unchecked, a misspelt level would count as a logger's name,
/// and turn all other loggers off.
#[doc(hidden)]
pub fn checked_filter(filter: &str) -> Result<String, String> {
    let level = |word: &str| {
        let level = word.trim().to_ascii_lowercase();
        match level.as_str() {
            "off" | "error" | "warn" | "info" | "debug" | "trace" | "0" | "1" | "2" | "3" | "4" | "5" => Ok(level),
            "fatal" => Ok("error".to_owned()),
            "warning" => Ok("warn".to_owned()),
            "all" => Ok("trace".to_owned()),
            _ => Err(format!("{word:?} is not a log level; the levels are off, error, warn, info, debug and trace")),
        }
    };
    let directive = |text: &str| match text.rsplit_once('=') {
        Some((name, word)) => Ok(format!("{}={}", name.trim(), level(word)?)),
        // A logger without a level writes everything.
        None if text.contains("::") || text == "ottla" || text.starts_with("ottla_") || text == "kafka.authorizer.logger" => {
            Ok(text.to_owned())
        }
        None => level(text),
    };
    let directives: Result<Vec<String>, String> = filter.split(',').map(str::trim).filter(|text| !text.is_empty()).map(directive).collect();
    Ok(directives?.join(","))
}

/// Formats an event as a readable line: time, level, logger and message.
pub struct Line;

impl<S, N> FormatEvent<S, N> for Line
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(&self, context: &FmtContext<'_, S, N>, mut writer: Writer<'_>, event: &Event<'_>) -> fmt::Result {
        let metadata = event.metadata();
        let (dim, plain) = if writer.has_ansi_escapes() { ("\x1b[2m", "\x1b[0m") } else { ("", "") };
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
        write!(writer, "{plain} {colour}{:>5}{plain} {dim}{}:{plain} ", metadata.level(), logger_name(metadata.target()))?;
        context.format_fields(Writer::new(&mut OneLine(writer.by_ref())), event)?;
        writeln!(writer)
    }
}

/// Escapes a message and its fields. They contain names that clients choose, and a line break in one
/// would let a client write lines of its own, also into the audit log.
struct OneLine<'a>(Writer<'a>);

impl fmt::Write for OneLine<'_> {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.0.write_str(&inert::line(text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_logger_is_named_as_programs_name_the_module() {
        let names = [
            ("ottla::broker", "ottla_node::broker"),
            ("ottla::broker::connection", "ottla_node::broker::net::connection"),
            ("ottla::broker::share", "ottla_node::broker::share"),
            ("ottla::broker::share_groups", "ottla_node::broker::share::groups"),
            ("ottla::storage::log", "ottla_log::storage::log"),
            ("ottla::coordinator::group", "ottla_coordinator::group"),
            ("ottla::client::conn", "ottla_client::conn"),
            ("ottla::security::tls", "ottla_security::tls"),
            ("ottla::sql::server::rest", "ottla_sql_server::rest"),
            ("ottla::sql::plan", "ottla_sql::plan"),
            ("ottla::streams", "ottla_streams"),
            ("ottla::tools", "ottla_tools"),
            ("ottla::common::clock", "ottla_wire::common::clock"),
            ("ottla", "ottla"),
            ("hyper::proto", "hyper::proto"),
        ];
        for (logger, path) in names {
            assert_eq!((logger_name(path), module_path(logger)), (logger.into(), path.into()));
        }
        assert_eq!(with_module_paths("warn, ottla::raft=debug,hyper=off"), "warn,ottla_log::raft=debug,hyper=off");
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
