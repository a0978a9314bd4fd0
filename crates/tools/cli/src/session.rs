//! The context of a running tool: its streams, terminal, environment and common options.
//!
//! Invariant: results go to [`Session::out`], and everything else (errors, warnings, prompts,
//! progress) to standard error. `KAFKA_CLI_COMPAT=4.3` uses exactly Kafka's streams and exit codes
//! instead. With `--output json`, a failure also ends the results with an error object.
//!
//! Invariant: control characters written to a terminal are escaped ([`super::terminal`]), and a
//! warning, an error or a prompt is one line.
//!
//! Invoked as a Kafka script, a tool treats a terminal as a pipe ([`Session::enter_script_mode`]).

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::Future;
use std::io::{self, BufRead, BufWriter, IsTerminal, Write};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use ottla_client_core::{
    ADVERTISED_LISTENERS_ADVICE, ClientError, Cluster, Reachability, UNKNOWN_KEYS_WARNING,
    UnreachableListeners, reachability,
};
use ottla_security::tls::READABLE_KEY_WARNING;
use ottla_wire::common::text::Encoding;
use ottla_wire::common::{escape, loggers, retries};
use parking_lot::Mutex;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::{Layer, SubscriberExt};
use tracing_subscriber::util::SubscriberInitExt;

use super::args::Options;
use super::connect_error::{self, ConnectError};
use super::consent::{Consent, is_yes};
use super::exit::{Exit, Failure, Usage, is_broken_pipe};
use super::format::{Format, typed_format, wants_color};
use super::json_error::{JsonError, TrackedStdout};
use super::local_broker::{self, LocalBroker};
use super::progress::{self, BoxedFuture, WithProgress};
pub use super::retry_notices::NOTICE_DELAY;
use super::suggestion::{Suggestions, TypedFlags};
use super::terminal::{EscapingWriter, printable};
use super::{advertised, denied, error_code, java_exception, retry_notices, secret_text};

/// The maximum number of clients whose connection failures a session tracks.
const MAX_TRACKED_CLIENTS: usize = 8;

/// Which of the standard streams are terminals.
#[derive(Clone, Copy, Debug, Default)]
pub struct Terminals {
    pub stdin: bool,
    pub stdout: bool,
    pub stderr: bool,
}

/// The streams, environment and common options of one tool invocation.
pub struct Session {
    /// Standard output. It is `Send`, so that a writer thread can take it.
    pub out: Box<dyn Write + Send>,
    pub err: Box<dyn Write>,
    /// Which streams are treated as terminals. Script mode treats stdout and stderr as pipes.
    pub terminals: Terminals,
    real_terminals: Terminals,
    is_script: bool,
    skips_confirmations: bool,
    environment: BTreeMap<String, String>,
    /// The program name as invoked: `kafka-topics` or `ottla topics`.
    program: String,
    /// The exit code for usage errors: 1 for `kafka-*`, as in Kafka, and 2 for `ottla <noun>`.
    pub usage_exit: Exit,
    compat: bool,
    format: Format,
    color: bool,
    quiet: bool,
    yes: bool,
    /// The `--timeout` value, if given.
    wait_limit: Option<Duration>,
    encoding: Encoding,
    requested_profile: Option<String>,
    /// The mappings of `--connect-to`, separated by commas.
    pub(crate) connect_to: Option<String>,
    /// The mappings of `--to-connect-to`.
    pub(crate) target_connect_to: Option<String>,
    /// Each client's reachability state and address mapping flag, newest first.
    clients: RefCell<Vec<(Arc<Reachability>, &'static str)>>,
    /// The cluster name to show in prompts.
    cluster: Option<String>,
    consent: Arc<Consent>,
    /// `None` in Kafka's tools, which have no default address.
    local_broker: Option<Arc<LocalBroker>>,
    /// Secret parts of the command line with their redacted forms, longest first.
    secrets: Vec<(String, String)>,
    is_short: bool,
    pub(crate) typed_flags: TypedFlags,
    /// The connection flags for suggested commands. Resolving a connection sets them.
    pub suggestions: Arc<Mutex<Suggestions>>,
    /// The resources on the command line, for the advice about a missing permission.
    named_resources: Vec<(&'static str, String)>,
    /// Whether the advice about a missing permission was already printed.
    has_advised: bool,
    pub(crate) json_error: JsonError,
}

fn standard_output(is_terminal: bool) -> Box<dyn Write + Send> {
    let out = BufWriter::new(TrackedStdout(io::stdout()));
    if is_terminal {
        Box::new(EscapingWriter::output(out))
    } else {
        Box::new(out)
    }
}

impl Session {
    /// Creates a session with the streams and the environment of this process.
    ///
    /// Deliberately not generic, so that the stream code is compiled in this speed-optimized crate.
    pub fn from_process(program: String, usage_exit: Exit) -> Session {
        let terminals = Terminals {
            stdin: io::stdin().is_terminal(),
            stdout: io::stdout().is_terminal(),
            stderr: io::stderr().is_terminal(),
        };
        let environment = std::env::vars_os()
            .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
            .collect::<BTreeMap<_, _>>();

        let mut session = Session::new(
            standard_output(terminals.stdout),
            Box::new(io::stderr()),
            terminals,
            environment,
            program,
            usage_exit,
        );

        // Escape standard error even in a pipe, because it usually ends up in a log.
        if terminals.stderr || !session.compat {
            session.err = Box::new(EscapingWriter::errors(io::stderr()));
        }

        // An error in the arguments comes before `choose`, and needs the format too.
        let words = std::env::args_os().map(|word| word.to_string_lossy().into_owned());
        let words: Vec<String> = words.collect();
        let default = session.variable("KAFKA_OUTPUT").filter(|_| !session.compat);
        session.format = Format::choose(typed_format(&words).or(default), false);

        session
    }

    fn new(
        out: Box<dyn Write + Send>,
        err: Box<dyn Write>,
        terminals: Terminals,
        environment: BTreeMap<String, String>,
        program: String,
        usage_exit: Exit,
    ) -> Session {
        let compat = environment
            .get("KAFKA_CLI_COMPAT")
            .is_some_and(|version| !version.is_empty());
        let color = !compat && wants_color(None, terminals.stdout, &environment);

        Session {
            out,
            err,
            terminals,
            real_terminals: terminals,
            is_script: false,
            skips_confirmations: false,
            environment,
            program,
            usage_exit,
            compat,
            format: Format::Plain,
            color,
            quiet: false,
            yes: false,
            wait_limit: None,
            encoding: Encoding::default(),
            requested_profile: None,
            connect_to: None,
            target_connect_to: None,
            clients: RefCell::default(),
            cluster: None,
            consent: Arc::new(Consent::new(terminals.stdin && terminals.stderr)),
            local_broker: None,
            secrets: Vec::new(),
            is_short: false,
            typed_flags: TypedFlags::default(),
            suggestions: Arc::default(),
            named_resources: Vec::new(),
            has_advised: false,
            json_error: JsonError::default(),
        }
    }

    /// Creates a session for tests of arguments. It has no terminal, and its output is discarded.
    pub fn for_test(environment: BTreeMap<String, String>) -> Session {
        Session::new(
            Box::new(io::sink()),
            Box::new(io::sink()),
            Terminals::default(),
            environment,
            "tool".to_owned(),
            Exit::FAILURE,
        )
    }

    /// Treats a terminal as a pipe, without optional notices and confirmations, because `docker
    /// exec -it` gives a terminal to a tool whose output a script reads. Without a terminal this
    /// changes nothing. Profile guards still apply, and still prompt.
    ///
    /// Changes that need confirmation fail without `--yes`, unless `kafka_never_asks` is set
    /// because Kafka's tool does not prompt for them. Call this before [`Session::choose`].
    pub fn enter_script_mode(&mut self, kafka_never_asks: bool) {
        self.is_script = true;
        self.skips_confirmations = kafka_never_asks && self.can_prompt();
        self.terminals = Terminals {
            stdout: false,
            stderr: false,
            ..self.terminals
        };
        self.color = !self.compat && wants_color(None, false, &self.environment);
    }

    /// Returns whether the tool was called as one of Kafka's scripts, such as `kafka-topics.sh`.
    pub fn is_script(&self) -> bool {
        self.is_script
    }

    /// Returns whether a script may be reading standard error mixed into standard output.
    pub fn is_script_on_terminal(&self) -> bool {
        self.is_script && self.real_terminals.stdout && self.real_terminals.stderr
    }

    /// Returns whether notices must match Kafka's wording exactly.
    pub fn prints_kafkas_notices(&self) -> bool {
        self.compat || (self.is_script_on_terminal() && !self.quiet)
    }

    /// Returns whether Java would have a `System.console()`, on which Kafka's tools show their
    /// prompts. Script mode does not change it.
    pub fn has_console(&self) -> bool {
        self.real_terminals.stdin && self.real_terminals.stdout
    }

    /// Returns whether an interactive prompt is possible, regardless of script mode.
    pub(crate) fn can_prompt(&self) -> bool {
        self.real_terminals.stdin && self.real_terminals.stderr
    }

    /// Defaults to the local broker if no flag, file, variable or profile selects a cluster. For
    /// ottla-only commands, so it also turns off `KAFKA_CLI_COMPAT`. Call before
    /// [`Session::choose`].
    pub fn default_to_local_broker(&mut self) {
        self.local_broker = Some(Arc::default());

        // `from_process` has left a piped standard error unescaped in compatibility mode.
        let was_compat = std::mem::take(&mut self.compat);
        if was_compat && !self.terminals.stderr {
            let unescaped = std::mem::replace(&mut self.err, Box::new(io::sink()));
            self.err = Box::new(EscapingWriter::errors(unescaped));
        }
    }

    pub(crate) fn local_broker(&self) -> Option<&Arc<LocalBroker>> {
        self.local_broker.as_ref()
    }

    /// Returns whether the error is a failed connection to the localhost fallback.
    pub(crate) fn lacks_local_broker(&self, error: &ClientError) -> bool {
        self.local_broker
            .as_ref()
            .is_some_and(|local| local.is_absent(error))
    }

    /// Applies the common options (`--output`, `--color`, `--quiet`, `--yes`, `--profile`).
    pub fn choose(&mut self, options: &Options) {
        // Compatibility mode ignores `KAFKA_OUTPUT`, so only the flag counts there.
        let asked = if self.compat && !options.has("output") {
            None
        } else {
            options.last("output")
        };

        if self.is_script {
            self.terminals.stdout = self.real_terminals.stdout && asked == Some("table");
        }
        let is_interactive = self.terminals.stdout && !self.compat;
        self.format = Format::choose(asked, is_interactive);
        self.color = wants_color(options.last("color"), is_interactive, &self.environment);

        self.quiet = options.has("quiet");
        self.yes = options.has("yes");
        if self.yes {
            self.consent.give();
        }

        // The advice after a denial is `--explain`, which must not recommend itself.
        self.has_advised = !options.occurrences(&["explain"]).is_empty();
        self.name_resources(options);
        self.typed_flags = TypedFlags::read(options);
        self.encoding = options.encoding();
        self.requested_profile = options.profile().map(str::to_owned);
        self.connect_to = options.mappings(advertised::FLAG);
        self.target_connect_to = options.mappings(advertised::TARGET_FLAG);
        if let Some(local) = &self.local_broker {
            let flags = ["command-property", "consumer-property", "producer-property"];
            for (_, pair) in options.occurrences(&flags) {
                local.check_property(pair.split('=').next().unwrap_or_default());
            }
        }
    }

    /// Sets the timeout for the initial connection and each later API call.
    pub fn set_wait_limit(&mut self, limit: Option<Duration>) {
        self.wait_limit = limit;
    }

    pub fn wait_limit(&self) -> Option<Duration> {
        self.wait_limit
    }

    /// Returns the encoding of input files. Its errors recommend `--encoding` only if the command
    /// has that flag.
    pub fn encoding(&self) -> Encoding {
        self.encoding
    }

    /// Returns the `--profile` value.
    pub(crate) fn requested_profile(&self) -> Option<&str> {
        self.requested_profile.as_deref()
    }

    /// Sets the cluster name to show in prompts.
    pub fn set_cluster(&mut self, name: Option<&str>) {
        self.cluster = name.map(str::to_owned);
    }

    /// Returns the confirmation state for profiles that require confirming changes.
    pub(crate) fn consent(&self) -> &Arc<Consent> {
        &self.consent
    }

    /// Installs the subscriber that prints the clients' notices. It also writes their logs to
    /// standard error if `KAFKA_LOG` is set, for example to `debug`.
    pub fn log_to_stderr(&mut self) {
        ottla_client_core::disable_config_logging();

        let parse = |filter: String| filter.parse::<Targets>().map_err(|error| error.to_string());
        let chosen = self
            .variable("KAFKA_LOG")
            .filter(|filter| !filter.is_empty())
            .map(|filter| loggers::checked_filter(filter).and_then(parse));
        if let Some(Err(problem)) = &chosen {
            self.warn(format_args!("KAFKA_LOG has no effect: {problem}"));
        }
        let filter = loggers::filter(&chosen.and_then(Result::ok).unwrap_or_default());

        // Write errors are ignored, because reporting them on standard error would panic.
        let log = tracing_subscriber::fmt::layer()
            .event_format(loggers::Line)
            .with_writer(io::stderr)
            .with_ansi(self.terminals.stderr)
            .log_internal_errors(false);
        let notices = Targets::new().with_target(retries::NOTICES, tracing::Level::DEBUG);

        // A test process may call this twice; the first subscriber stays.
        let _ = tracing_subscriber::registry()
            .with(log.with_filter(filter))
            .with(retry_notices::NoticeLayer.with_filter(notices))
            .try_init();
    }

    /// Prints the errors that any client of this process keeps retrying, unless `--quiet` was
    /// given. It needs [`Session::log_to_stderr`].
    pub fn report_retries(&self) {
        if !self.quiet {
            retry_notices::start(self.background_prefix());
        }
    }

    /// Returns the start of a notice from a background task. On a terminal it clears the current
    /// line; any progress bar is redrawn below the notice.
    pub(crate) fn background_prefix(&self) -> String {
        let clear_line = if self.terminals.stderr {
            "\r\x1b[K"
        } else {
            ""
        };
        format!("{clear_line}{}: ", self.program)
    }

    /// Notes that the user has typed a short command, and sets its name for messages.
    pub fn enter_short_command(&mut self, program: Option<String>) {
        if let Some(program) = program {
            self.program = program;
        }
        self.is_short = true;
    }

    /// Returns whether the user has typed a short command, such as `ottla consume orders`.
    pub fn is_short(&self) -> bool {
        self.is_short
    }

    pub fn program(&self) -> &str {
        &self.program
    }

    /// Returns whether standard output and exit codes must be exactly Apache Kafka's.
    pub fn compat(&self) -> bool {
        self.compat
    }

    pub fn format(&self) -> Format {
        self.format
    }

    /// Returns whether the output goes to a terminal or is a table, so that no script parses it.
    pub fn is_for_people(&self) -> bool {
        self.terminals.stdout || self.format == Format::Table
    }

    pub fn color(&self) -> bool {
        self.color
    }

    /// Returns whether to leave out progress and optional notices.
    pub fn quiet(&self) -> bool {
        self.quiet || self.is_script_on_terminal()
    }

    /// Returns whether `--quiet` was given, which also hides the notices that Kafka's tools print.
    pub fn has_quiet_flag(&self) -> bool {
        self.quiet
    }

    /// Returns whether `--yes` was given, so that no confirmation is asked for.
    pub fn has_yes_flag(&self) -> bool {
        self.yes
    }

    pub fn variables(&self) -> &BTreeMap<String, String> {
        &self.environment
    }

    pub fn variable(&self, name: &str) -> Option<&str> {
        if cfg!(windows) {
            // Names ignore letter case there, and PATH is usually spelled `Path`.
            let mut variables = self.environment.iter();
            let (_, value) = variables.find(|(other, _)| other.eq_ignore_ascii_case(name))?;
            return Some(value);
        }
        self.environment.get(name).map(String::as_str)
    }

    /// Returns the width of the terminal in columns, or `None` if standard output is not a
    /// terminal.
    pub fn width(&self) -> Option<usize> {
        self.terminals.stdout.then(ottla_sys::terminal::columns)?
    }

    /// Registers the secrets in these arguments for redaction in warnings and errors.
    pub fn redact_secrets_in(&mut self, words: &[String]) {
        let named = words
            .iter()
            .flat_map(|word| secret_text::secrets(word))
            .map(|(name, rest)| format!("{name}={rest}"));
        self.secrets = named
            .map(|secret| (secret.clone(), secret_text::redact(&secret)))
            .collect();

        let logins = words
            .iter()
            .flat_map(|word| secret_text::url_credentials(word));
        self.secrets
            .extend(logins.map(|login| (login.to_owned(), format!("{}@", secret_text::HIDDEN))));

        // The longest come first, because one secret may contain another.
        self.secrets
            .sort_by_key(|(secret, _)| std::cmp::Reverse(secret.len()));
    }

    /// Warns once if the arguments contain secrets.
    pub fn warn_of_secrets(&mut self, options: &Options) {
        let warning = options
            .occurrences(&secret_text::FLAGS)
            .into_iter()
            .find_map(|(flag, value)| secret_text::warning(flag, value, options.is_short()));
        if let Some(warning) = warning.filter(|_| !self.compat && !self.quiet()) {
            self.warn(warning);
        }
    }

    /// Returns a name for plain output, escaped on a terminal so that it cannot span lines.
    pub fn shown(&self, name: &str) -> String {
        if self.real_terminals.stdout {
            printable(name)
        } else {
            name.to_owned()
        }
    }

    /// Prints a heading and the affected items to stderr before a prompt.
    pub fn announce(
        &mut self,
        heading: &str,
        names: impl IntoIterator<Item = impl AsRef<str>>,
    ) -> io::Result<()> {
        if self.skips_confirmations && self.is_script_on_terminal() {
            return Ok(());
        }

        let names: Vec<String> = names
            .into_iter()
            .map(|name| printable(name.as_ref()))
            .collect();
        writeln!(self.err, "{heading} ({}):", names.len())?;
        names
            .iter()
            .try_for_each(|name| writeln!(self.err, "  {name}"))
    }

    /// Returns the flags that connect a command to this command's cluster, with a leading space.
    pub fn connection_flags(&self) -> String {
        self.suggestions.lock().cluster.clone()
    }

    /// Like [`Session::connection_flags`] for the cluster that the `--to-*` flags name, if any.
    pub fn target_flags(&self) -> &str {
        &self.typed_flags.target
    }

    /// Adds the connection flags to the commands that `text` suggests. Warnings and errors get
    /// them without this call.
    pub fn complete_commands(&self, text: &str) -> String {
        self.unambiguous_suggestions().complete(text).0
    }

    /// Records the resources that the options name, for the advice after a denial.
    pub fn name_resources(&mut self, options: &Options) {
        self.named_resources = denied::named_resources(options);
    }

    /// Returns no flags in a command with two clusters, where only the author of a message knows
    /// which one it is about.
    fn unambiguous_suggestions(&self) -> Suggestions {
        if self.target_flags().is_empty() {
            self.suggestions.lock().clone()
        } else {
            Suggestions::default()
        }
    }

    /// Returns a message on one line, without secrets. The first authorization error gets advice.
    fn user_error(&mut self, message: String) -> Failure {
        let message = self.without_secrets(message);

        let Suggestions { address, user, .. } = self.unambiguous_suggestions();
        let advice = denied::advice(&message, &address, user.as_deref(), &self.named_resources)
            .filter(|_| !self.compat && !self.has_advised);
        self.has_advised |= advice.is_some();

        let message = self.complete_commands(&message);
        Failure {
            message: if self.compat {
                message
            } else {
                escape::line(&message).into_owned()
            },
            advice,
            exception: None,
        }
    }

    fn without_secrets(&self, mut message: String) -> String {
        for (secret, hidden) in &self.secrets {
            message = message.replace(secret, hidden);
        }
        message
    }

    /// Completes an error's line. Kafka-equivalent tools append the Java exception, which scripts
    /// search for; a terminal gets only its name. Compatibility mode keeps Kafka's line unchanged,
    /// and adds a second one in place of the stack trace.
    fn with_exception(&self, line: String, error: &anyhow::Error) -> String {
        let replaces_kafka_tool = self.compat || self.program.starts_with("kafka-");
        let Some(exception) = java_exception::from_error(error).filter(|_| replaces_kafka_tool)
        else {
            return line;
        };

        let exception = self.without_secrets(exception);
        let exception = escape::line(&exception);
        let cause_start = exception.find(java_exception::CAUSED_BY);
        let (thrown, cause) = exception.split_at(cause_start.unwrap_or(exception.len()));
        let (class, reason) = thrown.split_once(": ").unwrap_or((thrown, ""));
        let name = class.rsplit('.').next().unwrap_or_default();

        // Append only what the line does not say already.
        let names_exception = line.contains(name);
        if names_exception && self.compat {
            line + &cause.replacen("; ", "\n", 1)
        } else if names_exception {
            line + cause
        } else if self.compat {
            format!("{line}\nCaused by: {exception}")
        } else if self.terminals.stderr {
            format!("{line} ({name})")
        } else if line.contains(reason.trim_end_matches('.')) {
            format!("{line} ({class}{cause})")
        } else {
            format!("{line} ({exception})")
        }
    }

    /// Prints a non-fatal error.
    pub fn warn_error(&mut self, error: &anyhow::Error) {
        let line = self.user_error(super::exit::one_line(error)).to_string();
        let line = self.with_exception(line, error);
        let _ = writeln!(self.err, "{}: {line}", self.program);
    }

    /// Prints client config warnings. Compatibility mode omits those that Kafka's tools do not
    /// print in the same situation, because scripts count the lines.
    pub fn print_config_warnings<'a>(&mut self, warnings: impl IntoIterator<Item = &'a String>) {
        const ADVISORY_PHRASES: [&str; 2] = [UNKNOWN_KEYS_WARNING, READABLE_KEY_WARNING];
        let wants_advice = (!self.compat || self.terminals.stderr) && !self.is_script_on_terminal();
        for warning in warnings {
            if wants_advice || !ADVISORY_PHRASES.iter().any(|words| warning.contains(words)) {
                self.warn(warning);
            }
        }
    }

    pub fn warn(&mut self, message: impl std::fmt::Display) {
        let message = self.user_error(message.to_string()).to_string();
        // Ignore write errors: stderr may be closed.
        let _ = writeln!(self.err, "{}: {message}", self.program);
        self.json_error.record_warning(message);
    }

    /// Prints an ottla-only warning, unless a script could mistake it for output.
    pub fn warn_unless_scripted(&mut self, message: impl std::fmt::Display) {
        if !self.is_script_on_terminal() {
            self.warn(message);
        }
    }

    /// Registers a client so that later errors can diagnose unreachable advertised addresses.
    pub(crate) fn track_reachability(&self, cluster: &Cluster, flag: &'static str) {
        let client = reachability(cluster);
        let mut clients = self.clients.borrow_mut();

        clients.retain(|(other, _)| !Arc::ptr_eq(other, &client));
        clients.insert(0, (client, flag));
        clients.truncate(MAX_TRACKED_CLIENTS);
    }

    /// Returns why a client cannot reach the advertised addresses, unless already reported.
    fn unreported_diagnosis(&mut self) -> Option<(UnreachableListeners, &'static str)> {
        let affected = self
            .clients
            .get_mut()
            .iter()
            .filter(|(client, _)| client.diagnosis().is_some());
        affected
            .map(|(client, flag)| Some((client.unreported_diagnosis()?, *flag)))
            .collect::<Option<Vec<_>>>()?
            .pop()
    }

    /// Prints an error as one line, plus a help hint for usage errors, and returns its exit code.
    pub fn report(&mut self, error: &anyhow::Error) -> Exit {
        let mut line = self.error_message(error);

        let lacks_broker = error
            .chain()
            .filter_map(|cause| cause.downcast_ref())
            .any(|cause| self.lacks_local_broker(cause));
        let advice = if lacks_broker {
            Some(local_broker::ADVICE)
        } else {
            connect_error::advice(error)
        };

        match self.unreported_diagnosis() {
            // The wrong-cluster error already explains the cause, so do not repeat it.
            Some((problem, flag)) if line.contains(ADVERTISED_LISTENERS_ADVICE) => {
                line = format!("{line}, or {}", advertised::workaround(&problem, flag))
            }
            Some((problem, flag)) => self.warn(advertised::explain(&problem, flag)),
            None => {}
        }

        let has_diagnosis = self
            .clients
            .get_mut()
            .iter()
            .any(|(client, _)| client.diagnosis().is_some());
        if let Some(advice) = advice.filter(|_| !self.compat && !has_diagnosis) {
            line = format!("{line}; {advice}");
        }

        let line = self.user_error(line).to_string();
        self.json_error.record(self.error_code(error), &line);

        // Kafka's tools print the message without a prefix, and scripts may rely on that.
        let prefix = if self.compat {
            String::new()
        } else {
            format!("{}: ", self.program)
        };
        let line = self.with_exception(line, error);
        let _ = writeln!(self.err, "{prefix}{line}");

        if error.downcast_ref::<Usage>().is_none() {
            return Exit::FAILURE;
        }
        let _ = writeln!(self.err, "Try '{} --help' for the options.", self.program);
        self.usage_exit
    }

    /// Records an error for `--output json` that the command prints in a layout of its own.
    pub fn record_error(&mut self, code: &str, message: &str) {
        let message = self.without_secrets(message.replace('\n', " "));
        self.json_error.record(code, &escape::line(&message));
    }

    /// Records that the command fails because it needs `--yes`.
    pub fn record_missing_consent(&self) {
        self.consent.set_missing();
    }

    /// Leaves out the error object, because another flag has made the output text.
    pub fn omit_json_error(&mut self) {
        self.json_error.omit();
    }

    fn error_code(&self, error: &anyhow::Error) -> &'static str {
        match error_code::of(error) {
            error_code::FAILED | error_code::REFUSED_BY_PROFILE if self.consent.is_missing() => {
                error_code::CONFIRMATION_REQUIRED
            }
            code => code,
        }
    }

    /// Returns an error's message. Compatibility mode omits ottla's explanations and advice.
    fn error_message(&self, error: &anyhow::Error) -> String {
        let message = if self.compat {
            error
                .downcast_ref::<Failure>()
                .map(|failure| failure.message.clone())
        } else {
            error
                .downcast_ref::<ConnectError>()
                .map(|error| error.explained().to_string())
        };

        message.unwrap_or_else(|| super::exit::one_line(error))
    }

    /// Finishes a command: flushes output, prints any error, and returns the exit code.
    pub fn conclude(&mut self, result: anyhow::Result<Exit>) -> Exit {
        let exit = self.report_result(result);

        let has_failed = exit != Exit::SUCCESS && !exit.is_from_signal();
        let is_like_kafka = self.compat && !self.program.starts_with("ottla");
        if has_failed && self.format == Format::Json && !is_like_kafka {
            // The session's own stream may have stayed with a thread. The reader may be gone too.
            let mut out = standard_output(self.real_terminals.stdout);
            let _ = self.json_error.write(&mut out);
        }
        exit
    }

    fn report_result(&mut self, result: anyhow::Result<Exit>) -> Exit {
        // Flush stdout first, so that earlier output appears before the error.
        let flushed = self.out.flush();
        let exit = match result.and_then(|exit| Ok(flushed.map(|()| exit)?)) {
            Ok(exit) => exit,
            Err(error) if is_broken_pipe(&error) => return Exit::SUCCESS,
            Err(error) => {
                // The error that ends a command matters more than those of single items.
                self.json_error.forget();
                return self.report(&error);
            }
        };

        if let Some((problem, flag)) = self.unreported_diagnosis()
            && exit != Exit::SUCCESS
        {
            self.warn(advertised::explain(&problem, flag));
        }

        if let Some(cause) = retry_notices::current_cause()
            && exit.is_from_signal()
            && !self.prints_kafkas_notices()
        {
            self.warn(format_args!("interrupted while retrying: {cause}"));
        }

        exit
    }

    /// Returns whether the command was called as `ottla …`, in the short form or with Kafka's
    /// flags. Such a command refuses changes that scripts for Kafka's tools may rely on.
    pub fn is_ottla_command(&self) -> bool {
        !self.compat && self.program.starts_with("ottla")
    }

    /// Prompts before a destructive change, and returns whether to proceed. Without a terminal, it
    /// proceeds as Kafka's tools do, unless `requires_consent` is set, in which case `--yes` is
    /// required.
    pub fn confirm(&mut self, question: &str, requires_consent: bool) -> anyhow::Result<bool> {
        if self.yes || self.compat || self.skips_confirmations {
            return Ok(true);
        }
        if !(self.terminals.stdin && self.terminals.stderr) {
            if requires_consent {
                self.consent.set_missing();
                return Err(Failure::new("confirmation required")
                    .advise("add --yes to proceed")
                    .into());
            }
            return Ok(true);
        }

        let cluster = self
            .cluster
            .as_ref()
            .map(|name| format!("[{name}] "))
            .unwrap_or_default();
        let question = printable(&format!("{cluster}{question}"));
        write!(self.err, "{question} [y/N] ")
            .and_then(|()| self.err.flush())
            .context("cannot ask")?;

        let mut answer = String::new();
        io::stdin()
            .lock()
            .read_line(&mut answer)
            .context("cannot read the answer")?;

        let yes = is_yes(&answer);
        if yes {
            self.consent.give();
        } else {
            writeln!(self.err, "Nothing was changed.")?;
        }
        Ok(yes)
    }

    /// Awaits `work` with a spinner, and prints `notice` on standard error if it is slow.
    pub fn with_notice<'a, T>(
        &'a mut self,
        message: &str,
        notice: &'a str,
        work: impl Future<Output = T> + 'a,
    ) -> WithProgress<'a, T> {
        WithProgress::new(Box::pin(work), self.spinner_then_notice(message, notice))
    }

    fn spinner_then_notice<'a>(
        &'a mut self,
        message: &str,
        notice: &'a str,
    ) -> BoxedFuture<'a, ()> {
        let spinner = self.spinner(message);
        Box::pin(async move {
            // The spinner never completes, so this runs it until the timeout.
            let _ = tokio::time::timeout(NOTICE_DELAY, spinner).await;
            self.warn_unless_scripted(notice);
        })
    }

    /// Prints a deprecation notice. Kafka's tools print these to standard output.
    pub fn deprecated(&mut self, notice: &str) -> io::Result<()> {
        if self.prints_kafkas_notices() {
            writeln!(self.out, "{notice}")?;
        } else if !self.quiet() {
            self.warn(notice);
        }
        Ok(())
    }

    /// Awaits `work`. If it is slow and standard error is a terminal, shows a spinner.
    pub fn with_progress<'a, T>(
        &self,
        message: &str,
        work: impl Future<Output = T> + 'a,
    ) -> WithProgress<'a, T> {
        WithProgress::new(Box::pin(work), self.spinner(message))
    }

    fn spinner(&self, message: &str) -> BoxedFuture<'static, ()> {
        let is_hidden =
            self.quiet || self.compat || !self.terminals.stderr || self.consent.may_prompt();
        progress::spinner((!is_hidden).then(|| printable(message)))
    }
}

/// Creates the single-threaded async runtime for a command.
pub fn runtime() -> anyhow::Result<Runtime> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context("cannot start the runtime")?;
    Ok(Runtime(runtime))
}

/// Tokio's runtime, wrapped so that the code that runs a future is compiled only once. With Tokio's
/// own generic functions, the executable contained most of each tool's code three times.
pub struct Runtime(tokio::runtime::Runtime);

impl Runtime {
    pub fn block_on<F: Future>(&self, future: F) -> F::Output {
        let mut output = None;
        let work: BoxedFuture<'_, ()> = Box::pin(async { output = Some(future.await) });
        self.0.block_on(work);
        output.expect("the future has ended")
    }

    /// Ends the runtime without waiting for blocking calls, such as a read of standard input.
    pub fn shutdown_background(self) {
        self.0.shutdown_background();
    }
}
