//! The names of loggers, their levels, and the lines of the log.
//!
//! A logger is named after the component and the module that write to it. So the module
//! `ottla_connect_worker::sink` has the logger `ottla::connect::worker::sink`.

use std::borrow::Cow;
use std::fmt;

use tracing::level_filters::LevelFilter;
use tracing::{Event, Level, Metadata, Subscriber};
use tracing_subscriber::filter::{FilterFn, Targets};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::registry::LookupSpan;

use super::escape;

/// Returns the logger name of a module. Any other `tracing` target is its own name.
pub fn logger_name(module_path: &str) -> Cow<'_, str> {
    let Some(path) = module_path.strip_prefix("ottla_") else {
        return module_path.into();
    };
    let (krate, module) = path.split_at(path.find("::").unwrap_or(path.len()));

    let component = match krate.strip_suffix("_core").unwrap_or(krate) {
        // The top-level modules of these crates are components, such as `storage` and `raft`.
        "log" | "wire" => return format!("ottla{module}").into(),
        "node" | "control_plane" | "data_plane" | "server_common" | "tiering" => "broker",
        "cli" | "admin_tools" | "record_tools" | "operations" => "tools",
        "object_storage" | "tiered_storage" => "bucket",
        other => other,
    };
    format!("ottla::{}{module}", component.replacen('_', "::", 1)).into()
}

/// A filter that gives each event the level of its logger, or of that logger's nearest ancestor.
pub type Levels = FilterFn<Box<dyn Fn(&Metadata<'_>) -> bool + Send + Sync>>;

/// Returns the filter for these levels, whose targets are the names of loggers.
pub fn filter(levels: &Targets) -> Levels {
    let root = levels.default_level().unwrap_or(LevelFilter::OFF);
    let most_verbose = levels.iter().map(|(_, level)| level).fold(root, Ord::max);

    // `Targets` compares prefixes. The separator keeps `ottla::connect` from also selecting
    // `ottla::connector`.
    let prefix = |name: &str| format!("{}::", logger_name(name));
    let prefixes = levels.iter().map(|(name, level)| (prefix(name), level));
    let targets = Targets::new().with_default(root).with_targets(prefixes);

    // The result is cached for each callsite.
    let is_enabled: Box<dyn Fn(&Metadata<'_>) -> bool + Send + Sync> =
        Box::new(move |event| targets.would_enable(&prefix(event.target()), event.level()));
    FilterFn::new(is_enabled).with_max_level_hint(most_verbose)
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
    use tracing::enabled;
    use tracing_subscriber::layer::SubscriberExt;

    use super::*;

    #[test]
    fn a_logger_is_named_after_its_component_and_module() {
        for (module, logger) in [
            ("ottla_node", "ottla::broker"),
            (
                "ottla_data_plane::net::socket",
                "ottla::broker::net::socket",
            ),
            ("ottla_controller::decision", "ottla::controller::decision"),
            ("ottla_log::storage::log", "ottla::storage::log"),
            ("ottla_client_core::conn", "ottla::client::conn"),
            ("ottla_connect_core::storage", "ottla::connect::storage"),
            ("ottla_connect_worker::sink", "ottla::connect::worker::sink"),
            ("ottla_connector_mirror", "ottla::connector::mirror"),
            ("ottla_service::audit", "ottla::service::audit"),
            ("ottla_cli::connect", "ottla::tools::connect"),
            ("kafka.authorizer.logger", "kafka.authorizer.logger"),
        ] {
            assert_eq!(logger_name(module), logger);
        }
    }

    #[test]
    fn the_nearest_ancestor_sets_the_level_in_every_crate() {
        let levels = "warn,ottla::broker=debug,ottla::broker::quorum=error,ottla::connect=debug";
        let subscriber = tracing_subscriber::registry().with(filter(&levels.parse().unwrap()));
        let _guard = tracing::subscriber::set_default(subscriber);

        assert!(enabled!(target: "ottla_node::node::server", Level::DEBUG));
        assert!(enabled!(target: "ottla_data_plane::net", Level::DEBUG));
        assert!(!enabled!(target: "ottla_control_plane::quorum::thread", Level::WARN));
        assert!(enabled!(target: "ottla_connect_worker", Level::DEBUG));
        assert!(!enabled!(target: "ottla_connector_file", Level::INFO));
        assert!(enabled!(target: "ottla_connector_file", Level::WARN));
    }
}
