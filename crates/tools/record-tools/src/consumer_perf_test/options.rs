//! Defines and parses the arguments of `kafka-consumer-perf-test`.
//!
//! Differs: in Kafka, flag defaults override some properties (`group.id`,
//! `max.partition.fetch.bytes`, …). Here the configuration file may set them, unless
//! `KAFKA_CLI_COMPAT` is set. Source: `ConsumerPerformance.ConsumerPerfOptions`.

use std::time::Duration;

use clap::Command;
use ottla_cli::args::{self, Options, connection_args, file, flag, optional_value, value};
use ottla_cli::connect::{self, ConnectError};
use ottla_cli::exit::{Failure, Usage};
use ottla_cli::session::Session;
use ottla_client::{ClientConfig, ClientKind};
use ottla_java::time::SimpleDateFormat;
use ottla_wire::common::random::Random;

pub(super) const CLIENT_ID: &str = "perf-consumer-client";
pub(crate) const TIMEOUT_MS: i64 = 10_000;
pub(crate) const REPORTING_INTERVAL_MS: i64 = 5000;
pub(crate) const DATE_FORMAT: &str = "yyyy-MM-dd HH:mm:ss:SSS";

pub(super) fn command() -> Command {
    let command = args::command("kafka-consumer-perf-test", "Measure consumer throughput")
        .args(connection_args())
        .next_help_heading("Test")
        .args([
            value("topic", "TOPIC", "Topic to read from"),
            value(
                "include",
                "REGEX",
                "Read all topics that match a regular expression",
            ),
            value("num-records", "N", "Number of records to read"),
            optional_value(
                "timeout",
                "MS",
                "Exit if no record arrives for this long. The default is 10000",
            ),
            flag(
                "from-latest",
                "Start at the end of the topic. Applies only if the group has no committed offsets",
            ),
            flag(
                "show-detailed-stats",
                "Report at every interval. Replaces the final summary; see --reporting-interval",
            ),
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
            value("group", "GROUP", "Consumer group ID [default: a new group]"),
            value(
                "fetch-size",
                "BYTES",
                "Maximum bytes per partition in a fetch (max.partition.fetch.bytes) [default: \
                 1048576]",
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
            "Examples:\n  kafka-consumer-perf-test --bootstrap-server localhost:9092 --topic test \
             --num-records 1000000\n  kafka-consumer-perf-test --bootstrap-server localhost:9092 \
             --topic test --num-records 1000000 --output json",
        );
    args::with_general_args(command)
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Topics {
    One(String),
    Matching(String),
}

#[derive(Clone, Debug)]
pub(super) struct PerfArgs {
    pub(super) topics: Topics,
    pub(super) records: u64,
    pub(super) timeout: Duration,
    pub(super) reporting_interval: Duration,
    pub(super) detailed: bool,
    pub(super) header: bool,
    pub(super) date_format: SimpleDateFormat,
    pub(super) print_metrics: bool,
    pub(super) config: ClientConfig,
}

pub(crate) fn require_exactly_one(options: &Options, names: [&str; 2]) -> Result<(), Usage> {
    let given = names.iter().filter(|name| options.has(name)).count();
    if given == 1 {
        return Ok(());
    }
    let [one, other] = names;
    let kafkas = format!("Exactly one of the following arguments is required: [{one}], [{other}]");
    Err(options.mistake(
        kafkas,
        match given {
            0 => format!(
                "--{} is missing",
                if one == "include" { "topic" } else { other }
            ),
            _ => format!("--{one} and --{other} cannot be used together"),
        },
    ))
}

impl PerfArgs {
    pub(super) fn read(session: &mut Session, options: &Options) -> anyhow::Result<PerfArgs> {
        if !connect::has_servers(session, options) {
            options.require("bootstrap-server")?;
        }
        require_exactly_one(options, ["include", "topic"])?;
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
        let pattern = options.value("date-format")?.unwrap_or(DATE_FORMAT);
        let date_format = SimpleDateFormat::new(pattern)
            .map_err(|error| Failure::new(format!("--date-format '{pattern}': {error}")))?;
        let topics = match (options.value("topic")?, options.value("include")?) {
            (Some(topic), _) => Topics::One(topic.to_owned()),
            (None, pattern) => Topics::Matching(pattern.unwrap_or_default().to_owned()),
        };
        Ok(PerfArgs {
            topics,
            records: records.max(0).unsigned_abs(),
            timeout: Duration::from_millis(timeout_ms.max(0).unsigned_abs()),
            reporting_interval: Duration::from_millis(interval_ms.unsigned_abs()),
            detailed: options.has("show-detailed-stats"),
            header: !options.has("hide-header"),
            date_format,
            print_metrics: options.has("print-metrics"),
            config: config(session, options)?,
        })
    }
}

fn config(session: &mut Session, options: &Options) -> anyhow::Result<ClientConfig> {
    let compat = session.compat();
    let mut builder = connect::client_builder(
        session,
        options,
        ClientKind::Consumer,
        ["command-config", "consumer.config"],
    )?;
    for property in options.values("command-property") {
        let (name, value) = property.split_once('=').unwrap_or((property, ""));
        builder = builder.property(name, value);
    }
    let group = format!("perf-consumer-{}", Random::from_entropy().below(100_000));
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
            group.as_str(),
        ),
        (
            "receive.buffer.bytes",
            number("socket-buffer-size")?,
            "2097152",
        ),
        (
            "max.partition.fetch.bytes",
            number("fetch-size")?,
            "1048576",
        ),
        (
            "auto.offset.reset",
            options.has("from-latest").then(|| "latest".to_owned()),
            "earliest",
        ),
        ("check.crcs", None, "false"),
    ];
    for (property, given, otherwise) in &settings {
        if let Some(value) = given.as_deref().or(compat.then_some(*otherwise)) {
            builder = builder.flag(*property, value);
        }
    }
    let mut config = builder
        .build()
        .map_err(ConnectError::from)?
        .or_default("client.id", CLIENT_ID)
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
    session.print_config_warnings(config.warnings());
    Ok(config)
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

    fn parse_error(line: &str) -> String {
        read(line).map(|_| ()).unwrap_err()
    }

    #[test]
    fn exactly_one_topic_option_and_record_count_are_required() {
        assert_eq!(parse_error("--topic t"), "--bootstrap-server is missing");
        let servers = "--bootstrap-server h:1";
        let with = |more: &str| parse_error(&format!("{servers} {more}"));
        assert_eq!(with("--num-records 1"), "--topic is missing");
        assert_eq!(
            with("--topic t --include t --num-records 1"),
            "--include and --topic cannot be used together"
        );
        assert_eq!(with("--topic t"), "--num-records is missing");
        assert_eq!(
            with("--topic t --messages 1 --num-records 1"),
            "--messages and --num-records cannot be used together"
        );
        assert_eq!(
            with("--topic t --messages 1 --reporting-interval 0"),
            "--reporting-interval must be at least 1, not 0"
        );
        assert!(
            parse_error(&format!("{servers} --topic t --messages 1 --date-format b"))
                .ends_with("Illegal pattern character 'b'")
        );
        let request = read(&format!("{servers} --include t.* --messages 7 --timeout")).unwrap();
        assert_eq!(
            (request.topics, request.records, request.timeout),
            (Topics::Matching("t.*".into()), 7, Duration::from_secs(10))
        );
    }

    #[test]
    fn times_are_printed_as_by_java() {
        let with_pattern = |line: &&str| !line.starts_with(r#"["","#);
        for line in include_str!("../../../../../tests/golden/dates/format.jsonl")
            .lines()
            .filter(with_pattern)
        {
            let (pattern, zone, ms, text, _): (
                String,
                String,
                i64,
                Option<String>,
                Option<String>,
            ) = serde_json::from_str(line).unwrap();
            // Skip time zones and years that jiff does not support. Tools only print the current
            // time.
            let Ok(moment) =
                jiff::Timestamp::from_millisecond(ms).and_then(|time| time.in_tz(&zone))
            else {
                continue;
            };
            let words = [
                "--bootstrap-server",
                "h:1",
                "--topic",
                "t",
                "--num-records",
                "1",
                "--date-format",
                &pattern,
            ]
            .map(str::to_owned);
            let request = PerfArgs::read(
                &mut Session::for_test(BTreeMap::new()),
                &Options::parse(command(), &words, false).unwrap(),
            );
            assert_eq!(
                request
                    .ok()
                    .map(|request| request.date_format.format_zoned(&moment)),
                text,
                "{line}"
            );
        }
    }

    #[test]
    fn properties_apply_when_flags_are_absent() {
        let request = read("--bootstrap-server h:1 --topic t --num-records 1").unwrap();
        assert!(
            request
                .config
                .string("group.id")
                .is_some_and(|group| group.starts_with("perf-consumer-"))
        );
        assert_eq!(request.config.string("auto.offset.reset"), Some("earliest"));
        assert_eq!(request.config.int("receive.buffer.bytes"), 2 << 20);
        assert!(!request.config.boolean("check.crcs"));
        let given = "--command-property group.id=g --command-property check.crcs=true --fetch-size \
                     5 --from-latest";
        let request = read(&format!(
            "--bootstrap-server h:1 --topic t --num-records 1 {given}"
        ))
        .unwrap();
        assert_eq!(request.config.string("group.id"), Some("g"));
        assert_eq!(request.config.string("auto.offset.reset"), Some("latest"));
        assert_eq!(request.config.int("max.partition.fetch.bytes"), 5);
        assert!(request.config.boolean("check.crcs"));
    }
}
