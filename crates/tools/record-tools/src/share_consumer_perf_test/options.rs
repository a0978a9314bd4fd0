//! Defines and parses the arguments of `kafka-share-consumer-perf-test`.
//!
//! Differs: in Kafka, flag defaults override some properties (`group.id`, `fetch.max.bytes`, …).
//! Here the configuration file may set them, unless `KAFKA_CLI_COMPAT` is set. Source:
//! `ShareConsumerPerformance.ShareConsumerPerfOptions`.

use clap::Command;
use ottla_cli::args::{self, Options, connection_args, flag, value};
use ottla_cli::connect::{self, ConnectError};
use ottla_cli::exit::Usage;
use ottla_cli::session::Session;
use ottla_client_core::ClientConfig;

use crate::consumer_perf_test::common::options::{
    self as common, ConfigTemplate, Limits, ReportOptions, consumer_args, test_args, timeout_arg,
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
        timeout_arg(),
        flag(
            "show-detailed-stats",
            "Report on each consumer at every --reporting-interval",
        ),
        flag("show-consumer-stats", "Report on each consumer at the end"),
    ])
    .args(test_args())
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
    ])
    .args(consumer_args())
    .after_help(
        "Examples:\n  kafka-share-consumer-perf-test --bootstrap-server localhost:9092 --topic \
         test --num-records 1000000\n  kafka-share-consumer-perf-test --bootstrap-server \
         localhost:9092 --topic test --num-records 1000000 --threads 4 --output json",
    );

    args::with_general_args(command)
}

pub(super) struct PerfArgs {
    pub(super) topic: String,
    pub(super) limits: Limits,
    pub(super) report: ReportOptions,
    pub(super) by_consumer: bool,
    /// One configuration for each consumer.
    pub(super) configs: Vec<ClientConfig>,
}

impl PerfArgs {
    pub(super) fn read(session: &mut Session, options: &Options) -> anyhow::Result<PerfArgs> {
        options.require("topic")?;
        if !connect::has_servers(session, options.connection()) {
            options.require("bootstrap-server")?;
        }

        let (limits, report, template) =
            common::parse(session, options, "perf-share-consumer", "fetch.max.bytes")?;
        let consumers = options.parsed::<u32>("threads")?.unwrap_or(1);
        if !(1..=MAX_CONSUMERS).contains(&consumers) {
            return Err(Usage(format!(
                "--threads must be between 1 and {MAX_CONSUMERS}, not {consumers}"
            ))
            .into());
        }

        let configs = configs(&template, consumers)?;
        session.print_config_warnings(configs[0].warnings());

        Ok(PerfArgs {
            topic: options.value("topic")?.unwrap_or_default().to_owned(),
            limits,
            report,
            by_consumer: options.has("show-consumer-stats"),
            configs,
        })
    }
}

fn configs(template: &ConfigTemplate, consumers: u32) -> anyhow::Result<Vec<ClientConfig>> {
    let builder = template.builder.clone().of_share_group();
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
        let config = builder
            .clone()
            .flag("client.id", client_id)
            .build()
            .map_err(ConnectError::from)?;
        configs.push(template.complete(config)?);
    }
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
