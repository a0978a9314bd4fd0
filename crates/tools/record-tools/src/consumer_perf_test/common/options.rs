//! Defines and parses the arguments that the two consumer performance tests share.

use std::time::Duration;

use clap::Arg;
use ottla_cli::args::{Options, file, flag, optional_value, value};
use ottla_cli::connect::{self, ConnectError};
use ottla_cli::exit::{Failure, Usage};
use ottla_cli::session::Session;
use ottla_client_core::{ClientConfig, ClientConfigBuilder, ClientKind};
use ottla_java::time::SimpleDateFormat;

const TIMEOUT_MS: i64 = 10_000;
const REPORTING_INTERVAL_MS: i64 = 5000;
const DATE_FORMAT: &str = "yyyy-MM-dd HH:mm:ss:SSS";

pub(crate) fn timeout_arg() -> Arg {
    optional_value(
        "timeout",
        "MS",
        "Exit if no record arrives for this long. The default is 10000",
    )
}

/// Returns the arguments that end the help's section "Test".
pub(crate) fn test_args() -> [Arg; 5] {
    [
        value(
            "reporting-interval",
            "MS",
            "Interval between reports [default: 5000]",
        ),
        flag("hide-header", "Omit the header row"),
        value(
            "date-format",
            "PATTERN",
            "Timestamp format, as a Java SimpleDateFormat pattern [default: yyyy-MM-dd \
             HH:mm:ss:SSS]",
        ),
        flag("print-metrics", "Print client metrics at the end"),
        value("messages", "N", "Deprecated alias for --num-records").hide(true),
    ]
}

/// Returns the arguments that end the help's section "Consumer".
pub(crate) fn consumer_args() -> [Arg; 3] {
    [
        value(
            "socket-buffer-size",
            "BYTES",
            "Socket receive buffer size (receive.buffer.bytes) [default: 2097152]",
        ),
        value(
            "command-property",
            "NAME=VALUE",
            "Set a consumer property. Overrides --command-config; may be repeated",
        ),
        file("consumer.config", "Deprecated alias for --command-config").hide(true),
    ]
}

pub(crate) fn require_exactly_one(options: &Options, names: [&str; 2]) -> Result<(), Usage> {
    let [one, other] = names;
    let our_text = match (options.has(one), options.has(other)) {
        (false, false) => format!("--{other} is missing"),
        (true, true) => format!("--{one} and --{other} cannot be used together"),
        _ => return Ok(()),
    };

    let kafka_text =
        format!("Exactly one of the following arguments is required: [{one}], [{other}]");
    Err(options.mistake(kafka_text, our_text))
}

/// When a test ends, and how often it reports until then.
#[derive(Clone, Debug)]
pub(crate) struct Limits {
    pub(crate) records: u64,
    /// The longest time to wait for a record.
    pub(crate) timeout: Duration,
    pub(crate) reporting_interval: Duration,
    /// Whether a missing topic and a timeout are failures. Kafka's tools wait, and then succeed.
    pub(crate) requires_records: bool,
}

/// What a test prints.
#[derive(Clone, Debug)]
pub(crate) struct ReportOptions {
    pub(crate) detailed: bool,
    pub(crate) header: bool,
    pub(crate) date_format: SimpleDateFormat,
    pub(crate) print_metrics: bool,
    pub(crate) shows_progress: bool,
}

/// Builds consumer configs from the flags, the properties and the defaults of Kafka's tools.
pub(crate) struct ConfigTemplate {
    pub(crate) builder: ClientConfigBuilder,
    defaults: Vec<(&'static str, String)>,
    /// Whether the defaults override the user's properties, as in Kafka's tools.
    forces_defaults: bool,
}

impl ConfigTemplate {
    /// Sets `property` to the value of its flag if that is `given`, and adds its `default`.
    pub(crate) fn with(
        mut self,
        property: &'static str,
        given: Option<impl ToString>,
        default: &str,
    ) -> ConfigTemplate {
        if let Some(value) = given {
            self.builder = self.builder.flag(property, value.to_string());
        } else if self.forces_defaults {
            self.builder = self.builder.flag(property, default);
        }

        self.defaults.push((property, default.to_owned()));
        self
    }

    /// Fills in the defaults for the properties that `config` does not set.
    pub(crate) fn complete(&self, mut config: ClientConfig) -> Result<ClientConfig, ConnectError> {
        for (property, default) in &self.defaults {
            config = config.or_default(property, default)?;
        }
        Ok(config)
    }
}

/// Reads the arguments that both tests have. `fetch_size_property` is the property that
/// `--fetch-size` sets.
pub(crate) fn parse(
    session: &mut Session,
    options: &Options,
    default_group: &str,
    fetch_size_property: &'static str,
) -> anyhow::Result<(Limits, ReportOptions, ConfigTemplate)> {
    require_exactly_one(options, ["messages", "num-records"])?;
    options.conflict("consumer.config", &["command-config"])?;
    for (old, new) in [
        ("messages", "num-records"),
        ("consumer.config", "command-config"),
    ] {
        if options.has(old) {
            session.deprecated(&format!(
                "Warning: --{old} is deprecated. Use --{new} instead."
            ))?;
        }
    }

    let records = options
        .parsed::<i64>("num-records")?
        .or(options.parsed("messages")?)
        .unwrap_or_default();
    if records <= 0 && !session.compat() {
        return Err(Usage(format!("--num-records must be at least 1, not {records}")).into());
    }

    let timeout_ms = match options.value("timeout")? {
        Some("") | None => TIMEOUT_MS,
        Some(_) => options.parsed("timeout")?.unwrap_or(TIMEOUT_MS),
    };

    let interval_ms = options
        .parsed::<i64>("reporting-interval")?
        .unwrap_or(REPORTING_INTERVAL_MS);
    if interval_ms <= 0 {
        let our_text = format!("--reporting-interval must be at least 1, not {interval_ms}");
        return Err(options
            .mistake("Reporting interval must be greater than 0.", our_text)
            .into());
    }

    let limits = Limits {
        records: records.max(0).unsigned_abs(),
        timeout: Duration::from_millis(timeout_ms.max(0).unsigned_abs()),
        reporting_interval: Duration::from_millis(interval_ms.unsigned_abs()),
        requires_records: !session.compat(),
    };

    let pattern = options.value("date-format")?.unwrap_or(DATE_FORMAT);
    let date_format = SimpleDateFormat::new(pattern)
        .map_err(|error| Failure::new(format!("--date-format '{pattern}': {error}")))?;
    let report = ReportOptions {
        detailed: options.has("show-detailed-stats"),
        header: !options.has("hide-header"),
        date_format,
        print_metrics: options.has("print-metrics"),
        shows_progress: session.terminals.stderr && !session.quiet() && !session.compat(),
    };

    let mut builder = connect::client_builder(session, options.connection(), ClientKind::Consumer)?;
    for property in options.values("command-property") {
        let (name, value) = property.split_once('=').unwrap_or((property, ""));
        builder = builder.property(name, value);
    }

    let mut defaults = Vec::new();
    if !session.compat() {
        // Reading must not create a topic.
        defaults.push(("allow.auto.create.topics", "false".to_owned()));
    }

    let group = options.value("group")?;
    let buffer_size = options.parsed::<i32>("socket-buffer-size")?;
    let fetch_size = options.parsed::<i32>("fetch-size")?;
    let template = ConfigTemplate {
        builder,
        defaults,
        forces_defaults: session.compat(),
    };
    let template = template
        .with("group.id", group, default_group)
        .with("receive.buffer.bytes", buffer_size, "2097152")
        .with(fetch_size_property, fetch_size, "1048576")
        .with("check.crcs", None::<bool>, "false");

    Ok((limits, report, template))
}
