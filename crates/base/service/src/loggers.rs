//! The loggers of this process and their levels, which may change while it runs (KIP-412).
//!
//! Loggers are named after modules, such as `ottla::storage::cleaner`, and inherit the level of
//! their nearest ancestor, up to `root`. `KAFKA_LOG` sets the initial levels, for example
//! `warn,ottla::broker=debug`. As in log4j, a logger is created on first use.
//!
//! Invariant: a process has one set of loggers, because it has one log. Sources: Kafka's
//! `LoggingController`, `RuntimeLoggerManager`.

mod json;
mod warnings;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{IsTerminal, Write};
use std::sync::OnceLock;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;
use tracing::level_filters::LevelFilter;
use tracing::subscriber::Interest;
use tracing::{Metadata, Subscriber};
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::{Layer, SubscriberExt};
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{Registry, fmt, reload};

pub use self::warnings::capture_warnings;
use ottla_wire::common::loggers::{Levels, Line, checked_filter, filter, logger_name};

/// The root logger's name.
pub const ROOT: &str = "root";

/// Kafka's log levels, in the order used in its messages.
pub const LEVELS: [&str; 6] = ["DEBUG", "ERROR", "FATAL", "INFO", "TRACE", "WARN"];

/// The maximum number of tracked logger names. Each module has one.
const MAX_TRACKED_LOGGERS: usize = 4096;

#[derive(Debug)]
struct State {
    root: String,
    /// The explicitly set levels, by logger name.
    levels: BTreeMap<String, String>,
    seen: BTreeSet<String>,
}

#[derive(Debug)]
pub struct Loggers {
    state: Mutex<State>,
    filter: OnceLock<reload::Handle<Levels, Registry>>,
    /// Publishes level changes to the processes that share this log.
    changes: watch::Sender<BTreeMap<String, Option<String>>>,
}

static LOGGERS: OnceLock<Loggers> = OnceLock::new();

pub fn loggers() -> &'static Loggers {
    LOGGERS.get_or_init(|| Loggers::new("INFO"))
}

fn level_name(level: LevelFilter) -> &'static str {
    match level.into_level() {
        None => "OFF",
        Some(tracing::Level::ERROR) => "ERROR",
        Some(tracing::Level::WARN) => "WARN",
        Some(tracing::Level::INFO) => "INFO",
        Some(tracing::Level::DEBUG) => "DEBUG",
        Some(tracing::Level::TRACE) => "TRACE",
    }
}

/// Maps a Kafka log level to a filter. FATAL is the same as ERROR.
fn level_filter(name: &str) -> LevelFilter {
    match name {
        "OFF" => LevelFilter::OFF,
        "FATAL" | "ERROR" => LevelFilter::ERROR,
        "WARN" => LevelFilter::WARN,
        "DEBUG" => LevelFilter::DEBUG,
        "TRACE" => LevelFilter::TRACE,
        _ => LevelFilter::INFO,
    }
}

impl Loggers {
    fn new(root: &str) -> Loggers {
        let state = State {
            root: root.to_owned(),
            levels: BTreeMap::new(),
            seen: BTreeSet::new(),
        };
        Loggers {
            state: Mutex::new(state),
            filter: OnceLock::new(),
            changes: watch::Sender::default(),
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Returns whether this logger or any descendant exists.
    pub fn exists(&self, name: &str) -> bool {
        let state = self.state();
        let below = |seen: &String| {
            seen.strip_prefix(name)
                .is_some_and(|rest| rest.is_empty() || rest.starts_with("::"))
        };
        name == ROOT || state.levels.contains_key(name) || state.seen.iter().any(below)
    }

    /// Returns all used loggers and those in `also`, with their effective levels, sorted by name.
    pub fn list(&self, also: &[&str]) -> Vec<(String, String)> {
        let state = self.state();
        let mut names: BTreeSet<&str> = also
            .iter()
            .copied()
            .chain(state.seen.iter().map(String::as_str))
            .collect();
        names.extend(state.levels.keys().map(String::as_str));
        let mut all: Vec<(String, String)> = names
            .into_iter()
            .map(|name| (name.to_owned(), state.level(name).to_owned()))
            .collect();
        all.push((ROOT.to_owned(), state.root.clone()));
        all.sort();
        all
    }

    /// Sets a logger's level; `None` restores inheritance. The caller validates both arguments.
    pub fn set_level(&self, name: &str, level: Option<&str>) -> Result<(), reload::Error> {
        let levels = {
            let mut state = self.state();
            match (name, level) {
                (ROOT, Some(level)) => state.root = level.to_owned(),
                (ROOT, None) => {}
                (name, Some(level)) => drop(state.levels.insert(name.to_owned(), level.to_owned())),
                (name, None) => drop(state.levels.remove(name)),
            }
            state.targets()
        };
        self.changes
            .send_modify(|changes| drop(changes.insert(name.to_owned(), level.map(str::to_owned))));
        // Reload only after releasing the lock, because reloading may access the logger list.
        self.filter
            .get()
            .map_or(Ok(()), |handle| handle.reload(filter(&levels)))
    }

    pub fn changes(&self) -> watch::Receiver<BTreeMap<String, Option<String>>> {
        self.changes.subscribe()
    }

    /// Returns the loggers that have been used.
    pub(crate) fn seen(&self) -> Vec<String> {
        self.state().seen.iter().cloned().collect()
    }

    /// Registers a logger used by this process, or by a process that shares its log.
    pub fn see(&self, target: &str) {
        let mut state = self.state();
        if state.seen.len() < MAX_TRACKED_LOGGERS && !state.seen.contains(target) {
            state.seen.insert(target.to_owned());
        }
    }
}

impl State {
    /// Returns the effective level of a logger.
    fn level(&self, name: &str) -> &str {
        let mut around = name;
        loop {
            if let Some(level) = self.levels.get(around) {
                return level;
            }
            match around.rsplit_once("::") {
                Some((outer, _)) => around = outer,
                None => return &self.root,
            }
        }
    }

    fn targets(&self) -> Targets {
        let levels = self
            .levels
            .iter()
            .map(|(name, level)| (name.as_str(), level_filter(level)));
        Targets::new()
            .with_default(level_filter(&self.root))
            .with_targets(levels)
    }
}

/// The format of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogFormat {
    /// One readable line for each event.
    Text,
    /// One JSON object in each line, for programs.
    Json,
}

/// A `tracing` layer that registers the logger name of each callsite.
struct LoggerDiscovery;

impl<S: Subscriber> Layer<S> for LoggerDiscovery {
    fn register_callsite(&self, metadata: &'static Metadata<'static>) -> Interest {
        loggers().see(&logger_name(metadata.target()));
        Interest::always()
    }
}

/// Initializes logging to stderr with the levels in `KAFKA_LOG`, and returns an error if they are
/// invalid. Later calls have no effect.
///
/// Text output goes through `stderr`, so that the caller can coordinate it with a progress bar.
pub fn start<W: Write + 'static>(format: LogFormat, stderr: fn() -> W) -> Result<(), String> {
    ottla_client_core::disable_config_logging();
    let text = std::env::var("KAFKA_LOG").unwrap_or_default();
    let targets = match checked_filter(&text)
        .map_err(|problem| format!("KAFKA_LOG: {problem}"))?
        .as_str()
    {
        "" => Targets::new().with_default(LevelFilter::INFO),
        filter => filter.parse().map_err(|error| {
            format!("KAFKA_LOG={text}: {error}; an example is warn,ottla::broker=debug")
        })?,
    };

    let root = targets.default_level().map_or("OFF", level_name);
    {
        let mut state = loggers().state();
        state.root = root.to_owned();
        state.levels = targets
            .iter()
            .map(|(name, level)| (name.to_owned(), level_name(level).to_owned()))
            .collect();
    }

    let (filter, handle) = reload::Layer::new(filter(&targets));
    let _ = loggers().filter.set(handle);
    let colour = std::io::stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none();

    // Ignore write errors (full disk, closed pipe): reporting them on stderr would panic.
    let lines = fmt::layer()
        .event_format(Line)
        .with_writer(stderr)
        .with_ansi(colour)
        .log_internal_errors(false);
    let (plain, objects) = match format {
        LogFormat::Text => (Some(lines), None),
        LogFormat::Json => (None, Some(json::JsonLogLayer)),
    };
    let _ = tracing_subscriber::registry()
        .with(filter)
        .with(plain)
        .with(objects)
        .with(LoggerDiscovery)
        .try_init();
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn level(loggers: &Loggers, name: &str) -> String {
        let all = loggers.list(&["ottla::storage"]);
        all.iter()
            .find(|(listed, _)| listed == name)
            .map(|(_, level)| level.clone())
            .unwrap_or_default()
    }

    #[test]
    fn logger_inherits_level_from_nearest_ancestor() {
        let loggers = Loggers::new("INFO");
        loggers.see("ottla::broker::quota::rate");
        loggers
            .set_level("ottla::broker", Some("DEBUG"))
            .expect("set");
        assert_eq!(level(&loggers, "ottla::broker::quota::rate"), "DEBUG");
        assert_eq!(level(&loggers, "ottla::storage"), "INFO");
        loggers.set_level(ROOT, Some("FATAL")).expect("set");
        assert_eq!(
            (level(&loggers, "ottla::storage"), level(&loggers, ROOT)),
            ("FATAL".to_owned(), "FATAL".to_owned())
        );
        loggers.set_level("ottla::broker", None).expect("set");
        assert_eq!(level(&loggers, "ottla::broker::quota::rate"), "FATAL");
        assert_eq!(
            loggers.state().targets().default_level(),
            Some(LevelFilter::ERROR)
        );
    }

    #[test]
    fn a_logger_that_nobody_uses_does_not_exist() {
        let loggers = Loggers::new("INFO");
        loggers.see("ottla::broker::quota::rate");
        for name in [
            "root",
            "ottla",
            "ottla::broker::quota",
            "ottla::broker::quota::rate",
        ] {
            assert!(loggers.exists(name), "{name}");
        }
        for name in [
            "",
            "kafka.server.KafkaApis",
            "ottla::broker::quo",
            "ottla::nothing",
        ] {
            assert!(!loggers.exists(name), "{name}");
        }
    }
}
