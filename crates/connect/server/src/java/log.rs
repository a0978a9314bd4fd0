//! Forwards the Java worker's output to this worker's log, with levels kept and secrets redacted.

use std::collections::VecDeque;
use std::sync::Arc;

use ottla_connect_core::config::Redactor;
use parking_lot::Mutex;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, BufReader};
use tracing::{Level, debug, error, info, warn};

const MAX_LINE_BYTES: u64 = 16 << 10;
const MAX_CAUSE_CHARS: usize = 500;

/// The log4j configs for Kafka 4 and Kafka 3, each with its JVM option. Only plugins log at INFO,
/// because Apache's own classes log hundreds of lines at startup.
pub(super) const LOG4J_CONFIGS: [(&str, &str, &str); 2] = [
    (
        "log4j2.properties",
        "-Dlog4j2.configurationFile=",
        "appender.out.type=Console\nappender.out.name=out\nappender.out.layout.type=PatternLayout\n\
         appender.out.layout.pattern=%p %X{connector.context}%m (%c)%n\n\
         rootLogger.level=INFO\nrootLogger.appenderRef.out.ref=out\n\
         logger.kafka.name=org.apache.kafka\nlogger.kafka.level=WARN\n\
         logger.jetty.name=org.eclipse.jetty\nlogger.jetty.level=WARN\n",
    ),
    (
        "log4j.properties",
        "-Dlog4j.configuration=file:",
        "log4j.rootLogger=INFO,out\nlog4j.appender.out=org.apache.log4j.ConsoleAppender\n\
         log4j.appender.out.layout=org.apache.log4j.PatternLayout\n\
         log4j.appender.out.layout.ConversionPattern=%p %X{connector.context}%m (%c)%n\n\
         log4j.logger.org.apache.kafka=WARN\n\
         log4j.logger.org.eclipse.jetty=WARN\nlog4j.logger.org.reflections=ERROR\n",
    ),
];

/// The JVM options that configure SLF4J's simple logger and JDK logging.
pub(super) const JVM_LOG_OPTIONS: [&str; 4] = [
    "-Dorg.slf4j.simpleLogger.showThreadName=false",
    "-Dorg.slf4j.simpleLogger.log.org.apache.kafka=warn",
    "-Dorg.slf4j.simpleLogger.log.org.eclipse.jetty=warn",
    "-Djava.util.logging.SimpleFormatter.format=%4$s %5$s%6$s%n",
];

/// How many recent configs stay redacted. The JVM may still log rejected or replaced ones.
const MAX_RECENT_CONFIGS: usize = 64;

#[derive(Default)]
struct Redactors {
    stored: Vec<Redactor>,
    recent: VecDeque<Redactor>,
}

#[derive(Default)]
pub(super) struct LogSecrets(Mutex<Redactors>);

impl LogSecrets {
    pub(super) fn add(&self, redactor: Redactor) {
        let recent = &mut self.0.lock().recent;
        recent.push_front(redactor);
        recent.truncate(MAX_RECENT_CONFIGS);
    }

    pub(super) fn set_stored(&self, stored: Vec<Redactor>) {
        self.0.lock().stored = stored;
    }

    fn redact(&self, line: String) -> String {
        let all = self.0.lock();
        all.recent
            .iter()
            .chain(&all.stored)
            .fold(line, |line, redactor| redactor.redact(&line))
    }
}

struct LogLineParser {
    /// The previous line's level, inherited by lines without one, such as stack traces.
    level: Level,
    /// The last line that may explain why the worker exited.
    cause: Option<String>,
}

impl LogLineParser {
    /// Returns the line without its level. Remembers the level for lines that have none, and the
    /// last unindented error line as the cause.
    fn read<'a>(&mut self, line: &'a str) -> &'a str {
        let (level, text) = match line.split_once(' ') {
            Some(("FATAL" | "ERROR" | "SEVERE", text)) => (Level::ERROR, text),
            Some(("WARN" | "WARNING", text)) => (Level::WARN, text),
            Some(("INFO", text)) => (Level::INFO, text),
            Some(("DEBUG" | "TRACE", text)) => (Level::DEBUG, text),
            _ => (self.level, line),
        };
        self.level = level;
        if level == Level::ERROR && !text.starts_with(char::is_whitespace) {
            self.cause = Some(
                text.trim_start_matches("Caused by: ")
                    .chars()
                    .take(MAX_CAUSE_CHARS)
                    .collect(),
            );
        }
        text
    }
}

/// Logs a stream until EOF, and returns its last error line. `level` is the initial log level.
pub(super) async fn forward_output(
    output: impl AsyncRead + Unpin,
    level: Level,
    secrets: Arc<LogSecrets>,
) -> Option<String> {
    let mut output = BufReader::new(output);
    let mut lines = LogLineParser { level, cause: None };
    let mut bytes = Vec::new();
    while (&mut output)
        .take(MAX_LINE_BYTES)
        .read_until(b'\n', &mut bytes)
        .await
        .is_ok_and(|count| count > 0)
    {
        let line = secrets.redact(String::from_utf8_lossy(&bytes).into_owned());
        bytes.clear();
        if line.trim().is_empty() {
            continue;
        }
        let text = lines.read(line.trim_end()).replace('\t', "    ");
        match lines.level {
            Level::ERROR => error!("{text}"),
            Level::WARN => warn!("{text}"),
            Level::INFO => info!("{text}"),
            _ => debug!("{text}"),
        }
    }

    lines.cause
}

#[cfg(test)]
mod tests {
    use ottla_connect_api::Properties;
    use ottla_connect_core::config::{JavaSecrets, Mode, WorkerConfig};
    use ottla_connect_core::plugins::Plugins;

    use super::*;

    #[tokio::test]
    async fn secrets_are_redacted_in_log_lines() {
        let pairs = |text: &str| -> Properties {
            text.split(' ')
                .filter_map(|pair| pair.split_once('='))
                .map(|(key, value)| (key.to_owned(), value.to_owned()))
                .collect()
        };
        let own = pairs(
            "bootstrap.servers=b:1 key.converter=Json value.converter=Json offset.storage.file.filename=f",
        );
        let worker = WorkerConfig::new(Mode::Standalone, own, &|_| false, false).expect("a worker");
        let plugins = Plugins::new(Vec::new());
        let of_jar = JavaSecrets {
            plugins: &plugins,
            passwords: Some(["pin".to_owned()].into()),
        };

        let config = pairs("pin=first-line\nsecond-line db.password=by-its-name table=customers");
        let secrets = Arc::new(LogSecrets::default());
        secrets.add(of_jar.redactor(&worker, &config).await.expect("a redactor"));
        let cause = forward_output(
            &b"ERROR second-line by-its-name customers"[..],
            Level::INFO,
            secrets,
        )
        .await;
        assert_eq!(cause.as_deref(), Some("[hidden] [hidden] customers"));
    }

    #[tokio::test]
    async fn exit_cause_is_the_innermost_exception_of_the_last_error() {
        let output = b"ERROR Stopping\na.Outer: x\n\tat a.B\nCaused by: a.Inner: full\n\t... 3 more\n\nINFO bye\n\xff more";
        assert_eq!(
            forward_output(&output[..], Level::INFO, Arc::default())
                .await
                .as_deref(),
            Some("a.Inner: full")
        );
        assert_eq!(
            forward_output(&b"WARN slow\nreally"[..], Level::ERROR, Arc::default()).await,
            None
        );
        assert_eq!(
            forward_output(&vec![b'x'; 1 << 16][..], Level::ERROR, Arc::default())
                .await
                .map(|cause| cause.len()),
            Some(MAX_CAUSE_CHARS)
        );
    }
}
