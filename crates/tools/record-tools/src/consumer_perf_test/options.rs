//! Defines and parses the arguments of `kafka-consumer-perf-test`.
//!
//! Differs: in Kafka, flag defaults override some properties (`group.id`,
//! `max.partition.fetch.bytes`, …). Here the configuration file may set them, unless
//! `KAFKA_CLI_COMPAT` is set. Source: `ConsumerPerformance.ConsumerPerfOptions`.

use clap::Command;
use ottla_cli::args::{self, Options, connection_args, flag, value};
use ottla_cli::connect::{self, ConnectError};
use ottla_cli::session::Session;
use ottla_client_core::ClientConfig;
use ottla_wire::common::random::Random;

use super::common::options::{
    self as common, Limits, ReportOptions, consumer_args, require_exactly_one, test_args,
    timeout_arg,
};

pub(super) const CLIENT_ID: &str = "perf-consumer-client";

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
            timeout_arg(),
            flag(
                "from-latest",
                "Start at the end of the topic. Applies only if the group has no committed offsets",
            ),
            flag(
                "show-detailed-stats",
                "Report at every interval. Replaces the final summary; see --reporting-interval",
            ),
        ])
        .args(test_args())
        .next_help_heading("Consumer")
        .args([
            value("group", "GROUP", "Consumer group ID [default: a new group]"),
            value(
                "fetch-size",
                "BYTES",
                "Maximum bytes per partition in a fetch (max.partition.fetch.bytes) [default: \
                 1048576]",
            ),
        ])
        .args(consumer_args())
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
    pub(super) limits: Limits,
    pub(super) report: ReportOptions,
    pub(super) config: ClientConfig,
}

impl PerfArgs {
    pub(super) fn read(session: &mut Session, options: &Options) -> anyhow::Result<PerfArgs> {
        if !connect::has_servers(session, options.connection()) {
            options.require("bootstrap-server")?;
        }
        require_exactly_one(options, ["include", "topic"])?;

        let group = format!("perf-consumer-{}", Random::from_entropy().below(100_000));
        let (limits, report, template) =
            common::parse(session, options, &group, "max.partition.fetch.bytes")?;
        let topics = match (options.value("topic")?, options.value("include")?) {
            (Some(topic), _) => Topics::One(topic.to_owned()),
            (None, pattern) => Topics::Matching(pattern.unwrap_or_default().to_owned()),
        };

        let reset = options.has("from-latest").then_some("latest");
        let template = template.with("auto.offset.reset", reset, "earliest");
        let config = template
            .builder
            .clone()
            .build()
            .and_then(|config| config.or_default("client.id", CLIENT_ID))
            .map_err(ConnectError::from)?;
        let config = template.complete(config)?;
        session.print_config_warnings(config.warnings());

        Ok(PerfArgs {
            topics,
            limits,
            report,
            config,
        })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::time::Duration;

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
            (
                request.topics,
                request.limits.records,
                request.limits.timeout
            ),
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
                    .map(|request| request.report.date_format.format_zoned(&moment)),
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
