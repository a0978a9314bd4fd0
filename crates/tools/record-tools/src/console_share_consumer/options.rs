//! Defines and validates the arguments of `kafka-console-share-consumer`.
//!
//! Source: `ConsoleShareConsumerOptions`.

use std::time::Duration;

use clap::Command;
use ottla_cli::args::{self, Options, connection_args, file, flag, value};
use ottla_cli::connect::{self, ConnectError};
use ottla_cli::exit::Usage;
use ottla_cli::session::Session;
use ottla_client_core::share_consumer::AcknowledgeType;
use ottla_client_core::{ClientConfig, ClientKind};

use crate::console_consumer::client_properties::ClientProperties;
use crate::console_consumer::decoding::RecordDecoder;
use crate::console_consumer::formatter::{self, Formatter};
use crate::console_consumer::mode::Mode;
use crate::console_consumer::printing::parse_output_options;
use crate::console_consumer::search::{self, Search};
use crate::console_consumer::{deserializer, filter, schemas};

const DEFAULT_GROUP: &str = "console-share-consumer";

pub(super) fn command() -> Command {
    let command = args::command(
        "kafka-console-share-consumer",
        "Read records from a topic in a share group",
    )
    .args(connection_args())
    .args([
        value(
            "command-property",
            "NAME=VALUE",
            "Set a consumer property. Overrides --command-config; may be repeated",
        ),
        value(
            "consumer-property",
            "NAME=VALUE",
            "Deprecated alias for --command-property",
        )
        .hide(true),
        file("consumer-config", "Deprecated alias for --command-config").hide(true),
    ])
    .mut_args(|arg| arg.help_heading("Connection"))
    .next_help_heading("Source")
    .args([
        value("topic", "TOPIC", "Topic name"),
        value(
            "group",
            "GROUP",
            "Share group ID [default: console-share-consumer]",
        )
        .long_help(
            "Share group ID [default: console-share-consumer]. Each record is delivered to one \
             member. A new group starts at the end of the topic unless its share.auto.offset.reset \
             config is earliest",
        ),
    ])
    .next_help_heading("Acknowledgement")
    .args([
        flag(
            "reject",
            "Reject records instead of accepting them. They are not delivered again",
        ),
        flag(
            "release",
            "Release records for redelivery. This counts as a delivery attempt",
        ),
        flag(
            "reject-message-on-error",
            "Reject records that cannot be formatted, and continue",
        ),
    ])
    .next_help_heading("Limits")
    .args([
        value("max-messages", "N", "Exit after this many records"),
        value(
            "timeout-ms",
            "MS",
            "Exit if no record arrives for this long",
        ),
    ])
    .args(
        filter::args()
            .into_iter()
            .chain(search::args())
            .map(|arg| arg.hide(true)),
    )
    .next_help_heading("Formatting")
    .args([
        value(
            "format",
            "TEMPLATE",
            "Output template. Works as in kafka-console-consumer: '%t [%p] %o: %k = %s\\n'",
        ),
        value(
            "formatter-property",
            "NAME=VALUE",
            "Set a formatter property",
        )
        .long_help(
            "Set a formatter property, as in kafka-console-consumer. May be repeated. Use \
             print.delivery=true to print the delivery count",
        ),
        value(
            "property",
            "NAME=VALUE",
            "Deprecated alias for --formatter-property",
        )
        .hide(true),
        file(
            "formatter-config",
            "Properties file for the formatter; --formatter-property overrides it",
        ),
        value(
            "formatter",
            "CLASS",
            "Formatter class [default: DefaultMessageFormatter]",
        )
        .long_help(format!(
            "Formatter class [default: DefaultMessageFormatter]. Others: {}",
            formatter::names()
        )),
        value(
            "key-deserializer",
            "CLASS",
            "Key deserializer, such as long, string, hex or base64",
        ),
        value(
            "value-deserializer",
            "CLASS",
            "Value deserializer, such as long, string, hex or base64",
        )
        .long_help(format!("Value deserializer: {}", deserializer::names())),
        value(
            "headers-deserializer",
            "CLASS",
            "Header value deserializer, such as hex, or mixed for text and numbers",
        ),
        flag(
            "enable-systest-events",
            "Print shutdown_complete at the end",
        )
        .hide(true),
    ])
    .next_help_heading("Schemas")
    .args(schemas::args())
    .after_help(
        "Examples:\n  kafka-console-share-consumer --bootstrap-server localhost:9092 --topic jobs \
         --group workers\n  kafka-console-share-consumer --bootstrap-server localhost:9092 --topic \
         jobs --group workers --max-messages 1 --release\n  kafka-console-share-consumer \
         --bootstrap-server localhost:9092 --topic jobs --group workers --format '%k %s\\n'\n\n\
         To read records without affecting the group, use kafka-console-consumer.",
    );

    args::with_general_args(command)
}

pub(super) struct ShareConsumerArgs {
    pub(super) mode: Mode,
    pub(super) topic: String,
    pub(super) group: String,
    pub(super) max_messages: Option<u64>,
    /// The longest time to wait for a record.
    pub(super) timeout: Option<Duration>,
    /// How printed records are acknowledged.
    pub(super) acknowledge_type: AcknowledgeType,
    /// Whether to stop when a released record returns, before it reaches the delivery limit.
    pub(super) stops_at_redelivery: bool,
    pub(super) reject_on_error: bool,
    /// Whether to tell the user of other members, and why there is nothing to read.
    pub(super) wants_notices: bool,
    pub(super) systest_events: bool,
    pub(super) formatter: Formatter,
    /// The schema decoder, until the read loop takes ownership of it.
    pub(super) decoding: Option<Box<RecordDecoder>>,
    pub(super) config: ClientConfig,
}

impl ShareConsumerArgs {
    /// Reads and checks all arguments in the same order as Kafka's tool.
    pub(super) fn read(
        session: &mut Session,
        options: &Options,
    ) -> anyhow::Result<ShareConsumerArgs> {
        let mode = Mode::of(session);
        if !options.has("topic") && mode.kafka_syntax {
            return Err(Usage::new("--topic is a required argument").into());
        }

        options.require("topic")?;
        if let Some(flag) = filter::FLAGS.into_iter().find(|flag| options.has(flag)) {
            return Err(Usage(format!(
                "--{flag} would use up the delivery attempts of the records it skips, and the \
                 group would lose them; use kafka-console-consumer to filter without affecting the \
                 group"
            ))
            .into());
        }

        if !connect::has_servers(session, options.connection()) {
            options.require("bootstrap-server")?;
        }

        if options.has("reject") && options.has("release") {
            return Err(
                Usage::new("At most one of --reject and --release may be specified.").into(),
            );
        }

        // Report conflicting flags before printing deprecation notices.
        for (old, new) in [
            ("consumer-property", "command-property"),
            ("consumer-config", "command-config"),
        ] {
            if options.has(old) && options.has(new) {
                return Err(Usage(format!(
                    "Options --{old} and --{new} cannot be specified together."
                ))
                .into());
            }
        }

        let mut client = ClientProperties::parse(session, options, "consumer-config")?;
        let group = client
            .group
            .get_or_insert_with(|| DEFAULT_GROUP.to_owned())
            .clone();
        let builder = ClientConfig::builder(ClientKind::Consumer)
            .of_share_group()
            .profile_from(connect::profile(session)?)
            .environment(connect::env_servers_unless_compat(session))
            // Acknowledge explicitly, so that records are accepted only after they are printed.
            .flag("share.acknowledgement.mode", "explicit");
        let mut config = client.build(builder, mode, &[("client.id", "console-share-consumer")])?;

        let releases = options.has("release");
        let max_messages: Option<i32> = options.parsed("max-messages")?;
        if let Some(max) = max_messages.filter(|max| *max > 0 && !session.compat()) {
            config = acquire_at_most(config, max, releases)?;
        }
        session.print_config_warnings(config.warnings());

        let (formatter, decoding) = parse_output_options(
            session,
            options,
            None,
            options.has("reject-message-on-error"),
            &mut Search::default(),
        )?;

        let timeout_ms: Option<i32> = options.parsed("timeout-ms")?;
        Ok(ShareConsumerArgs {
            mode,
            topic: options.value("topic")?.unwrap_or_default().to_owned(),
            group,
            max_messages: max_messages.and_then(|max| u64::try_from(max).ok()),
            timeout: timeout_ms
                .and_then(|ms| u64::try_from(ms).ok())
                .map(Duration::from_millis),
            acknowledge_type: match (options.has("reject"), releases) {
                (true, _) => AcknowledgeType::Reject,
                (_, true) => AcknowledgeType::Release,
                _ => AcknowledgeType::Accept,
            },
            stops_at_redelivery: releases && !session.compat(),
            reject_on_error: options.has("reject-message-on-error"),
            wants_notices: mode.prints_hints && mode.reports_membership && !session.quiet(),
            systest_events: options.has("enable-systest-events"),
            formatter,
            decoding,
            config,
        })
    }
}

/// Sets the defaults with which the consumer acquires no more than `max` records.
fn acquire_at_most(
    mut config: ClientConfig,
    max: i32,
    releases: bool,
) -> Result<ClientConfig, ConnectError> {
    // A fetched but unprinted record uses up a delivery attempt, so small counts are fetched
    // singly. With `--release` they are fetched together, or the first would be redelivered.
    let max_poll_records = config.int("max.poll.records");
    let records_per_poll = if max >= max_poll_records || releases {
        max.min(max_poll_records)
    } else {
        1
    };
    let records_per_poll = records_per_poll.to_string();

    // In this mode brokers are polled one at a time, so an empty one must respond quickly.
    for (key, value) in [
        ("share.acquire.mode", "record_limit"),
        ("max.poll.records", records_per_poll.as_str()),
        ("fetch.max.wait.ms", "50"),
    ] {
        config = config.or_default(key, value)?;
    }
    Ok(config)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    fn read(line: &str) -> Result<ShareConsumerArgs, String> {
        let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
        let options = Options::parse(command(), &words, false).map_err(|error| error.0)?;
        ShareConsumerArgs::read(&mut Session::for_test(BTreeMap::new()), &options)
            .map_err(|error| error.to_string())
    }

    #[test]
    fn group_ids_from_flags_and_properties_must_agree() {
        let base = "--bootstrap-server h:1 --topic t";
        assert_eq!(
            read(base).map(|request| request.group),
            Ok("console-share-consumer".to_owned())
        );
        let both = format!("{base} --group g --command-property group.id=g");
        assert_eq!(read(&both).map(|request| request.group), Ok("g".to_owned()));
        let other = format!("{base} --group g --command-property group.id=h");
        assert!(
            read(&other)
                .map(|request| request.group)
                .unwrap_err()
                .ends_with("name different groups: 'g', 'h'")
        );
    }

    #[test]
    fn reject_and_release_are_mutually_exclusive() {
        let base = "--bootstrap-server h:1 --topic t";
        let asked =
            |flags: &str| read(&format!("{base}{flags}")).map(|request| request.acknowledge_type);
        assert_eq!(asked(""), Ok(AcknowledgeType::Accept));
        assert_eq!(asked(" --reject"), Ok(AcknowledgeType::Reject));
        assert_eq!(asked(" --release"), Ok(AcknowledgeType::Release));
        assert_eq!(
            asked(" --release --reject"),
            Err("At most one of --reject and --release may be specified.".to_owned())
        );
        let isolation = asked(" --command-property isolation.level=read_committed");
        assert_eq!(
            isolation,
            Err("isolation.level cannot be set when using a share group.".to_owned())
        );
    }
}
