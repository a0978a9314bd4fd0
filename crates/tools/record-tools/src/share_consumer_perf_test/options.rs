//! Defines and parses the arguments of `kafka-share-consumer-perf-test`.
//!
//! Differs: in Kafka, flag defaults override some properties (`group.id`, `fetch.max.bytes`, …).
//! Here the configuration file may set them, unless `KAFKA_CLI_COMPAT` is set. Source:
//! `ShareConsumerPerformance.ShareConsumerPerfOptions`.

use std::time::Duration;

use clap::Command;
use ottla_cli::args::{self, Options, connection_args, file, flag, optional_value, value};
use ottla_cli::connect::{self, ConnectError};
use ottla_cli::exit::{Failure, Usage};
use ottla_cli::session::Session;
use ottla_client::{ClientConfig, ClientKind};
use ottla_java::time::SimpleDateFormat;

use crate::consumer_perf_test::options::{
    DATE_FORMAT, REPORTING_INTERVAL_MS, TIMEOUT_MS, require_exactly_one,
};

const CLIENT_ID: &str = "perf-share-consumer-client";
/// With more consumers, the test would only measure how they slow each other down.
const MAX_CONSUMERS: u32 = 1000;

pub(super) fn command() -> Command {
    let command = args::command(
        "kafka-share-consumer-perf-test",
        "Measure share consumer throughput",
    )
    .args(connection_args())
    .next_help_heading("Test")
    .args([
        value("topic", "TOPIC", "Topic to read from"),
        value("num-records", "N", "Total number of records to read"),
        value("threads", "N", "Number of share consumers [default: 1]"),
        optional_value(
            "timeout",
            "MS",
            "Exit if no record arrives for this long. The default is 10000",
        ),
        flag(
            "show-detailed-stats",
            "Report on each consumer at every --reporting-interval",
        ),
        flag("show-consumer-stats", "Report on each consumer at the end"),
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
    ])
    .next_help_heading("Consumer")
    .args([
        value(
            "group",
            "GROUP",
            "Share group ID [default: perf-share-consumer]",
        )
        .long_help(
            "Share group ID [default: perf-share-consumer]. A new group starts at the end of the \
             topic unless its share.auto.offset.reset config is earliest",
        ),
        value(
            "fetch-size",
            "BYTES",
            "Maximum bytes per fetch (fetch.max.bytes) [default: 1048576]",
        ),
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
    ])
    .after_help(
        "Examples:\n  kafka-share-consumer-perf-test --bootstrap-server localhost:9092 --topic \
         test --num-records 1000000\n  kafka-share-consumer-perf-test --bootstrap-server \
         localhost:9092 --topic test --num-records 1000000 --threads 4 --output json",
    );
    args::with_general_args(command)
}

pub(super) struct PerfArgs {
    pub(super) topic: String,
    pub(super) records: u64,
    pub(super) timeout: Duration,
    pub(super) reporting_interval: Duration,
    pub(super) detailed: bool,
    pub(super) by_consumer: bool,
    pub(super) header: bool,
    pub(super) date_format: SimpleDateFormat,
    pub(super) print_metrics: bool,
    /// One configuration for each consumer.
    pub(super) configs: Vec<ClientConfig>,
}

impl PerfArgs {
    pub(super) fn read(session: &mut Session, options: &Options) -> anyhow::Result<PerfArgs> {
        options.require("topic")?;
        if !connect::has_servers(session, options) {
            options.require("bootstrap-server")?;
        }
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
            let ours = format!("--reporting-interval must be at least 1, not {interval_ms}");
            return Err(options
                .mistake("Reporting interval must be greater than 0.", ours)
                .into());
        }
        let consumers = options.parsed::<u32>("threads")?.unwrap_or(1);
        if !(1..=MAX_CONSUMERS).contains(&consumers) {
            return Err(Usage(format!(
                "--threads must be between 1 and {MAX_CONSUMERS}, not {consumers}"
            ))
            .into());
        }
        let pattern = options.value("date-format")?.unwrap_or(DATE_FORMAT);
        let date_format = SimpleDateFormat::new(pattern)
            .map_err(|error| Failure::new(format!("--date-format '{pattern}': {error}")))?;
        Ok(PerfArgs {
            topic: options.value("topic")?.unwrap_or_default().to_owned(),
            records: records.max(0).unsigned_abs(),
            timeout: Duration::from_millis(timeout_ms.max(0).unsigned_abs()),
            reporting_interval: Duration::from_millis(interval_ms.unsigned_abs()),
            detailed: options.has("show-detailed-stats"),
            by_consumer: options.has("show-consumer-stats"),
            header: !options.has("hide-header"),
            date_format,
            print_metrics: options.has("print-metrics"),
            configs: configs(session, options, consumers)?,
        })
    }
}

fn configs(
    session: &mut Session,
    options: &Options,
    consumers: u32,
) -> anyhow::Result<Vec<ClientConfig>> {
    let compat = session.compat();
    let mut builder = connect::client_builder(
        session,
        options,
        ClientKind::Consumer,
        ["command-config", "consumer.config"],
    )?
    .of_share_group();
    for property in options.values("command-property") {
        let (name, value) = property.split_once('=').unwrap_or((property, ""));
        builder = builder.property(name, value);
    }
    let number = |name: &str| {
        Ok::<_, Usage>(
            options
                .parsed::<i32>(name)?
                .map(|number| number.to_string()),
        )
    };
    // Entries are (property, flag value, default in Kafka's tool).
    let settings = [
        (
            "group.id",
            options.value("group")?.map(str::to_owned),
            "perf-share-consumer",
        ),
        (
            "receive.buffer.bytes",
            number("socket-buffer-size")?,
            "2097152",
        ),
        ("fetch.max.bytes", number("fetch-size")?, "1048576"),
        ("check.crcs", None, "false"),
    ];
    for (property, given, otherwise) in &settings {
        if let Some(value) = given.as_deref().or(compat.then_some(*otherwise)) {
            builder = builder.flag(*property, value);
        }
    }
    let client_id = builder
        .clone()
        .build()
        .map_err(ConnectError::from)?
        .client_id(CLIENT_ID);
    let mut configs = Vec::new();
    for number in 1..=consumers {
        let client_id = if consumers == 1 {
            client_id.clone()
        } else {
            format!("{client_id}-{number}")
        };
        let mut config = builder
            .clone()
            .flag("client.id", client_id)
            .build()
            .map_err(ConnectError::from)?;
        for (property, _, otherwise) in &settings {
            config = config
                .or_default(property, otherwise)
                .map_err(ConnectError::from)?;
        }
        if !compat {
            // Reading must not create a topic.
            config = config
                .or_default("allow.auto.create.topics", "false")
                .map_err(ConnectError::from)?;
        }
        configs.push(config);
    }
    session.print_config_warnings(configs[0].warnings());
    Ok(configs)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    fn read(line: &str) -> Result<PerfArgs, String> {
        let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
        let options = Options::parse(command(), &words, false).map_err(|error| error.0)?;
        PerfArgs::read(&mut Session::for_test(BTreeMap::new()), &options)
            .map_err(|error| error.to_string())
    }

    #[test]
    fn each_consumer_has_its_own_client_id() {
        let names = |line: &str| -> Vec<String> {
            read(line)
                .unwrap()
                .configs
                .iter()
                .map(|config| config.string("client.id").unwrap_or_default().to_owned())
                .collect()
        };
        let base = "--bootstrap-server h:1 --topic t --num-records 1";
        assert_eq!(names(base), ["perf-share-consumer-client"]);
        assert_eq!(
            names(&format!(
                "{base} --threads 2 --command-property client.id=c"
            )),
            ["c-1", "c-2"]
        );
    }

    #[test]
    fn properties_apply_when_flags_are_absent() {
        let config = |more: &str| {
            read(&format!(
                "--bootstrap-server h:1 --topic t --messages 1{more}"
            ))
            .unwrap()
            .configs
            .remove(0)
        };
        assert_eq!(
            (
                config("").string("group.id"),
                config("").int("fetch.max.bytes")
            ),
            (Some("perf-share-consumer"), 1 << 20)
        );
        assert_eq!(
            config(" --command-property group.id=g").string("group.id"),
            Some("g")
        );
        assert_eq!(config(" --fetch-size 5").int("fetch.max.bytes"), 5);
    }

    #[test]
    fn topic_and_exactly_one_record_count_are_required() {
        let refused = |line: &str| read(line).map(|_| ()).unwrap_err();
        assert_eq!(
            refused("--bootstrap-server h:1 --num-records 1"),
            "--topic is missing"
        );
        assert_eq!(
            refused("--bootstrap-server h:1 --topic t"),
            "--num-records is missing"
        );
        assert_eq!(
            refused("--bootstrap-server h:1 --topic t --num-records 1 --threads 0"),
            "--threads must be between 1 and 1000, not 0"
        );
    }
}
