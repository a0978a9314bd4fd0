//! The arguments of `kafka-e2e-latency`, including the legacy five or six positional ones.
//!
//! Source: `EndToEndLatency.EndToEndLatencyCommandOptions`, `EndToEndLatency.convertLegacyArgs`.

use std::collections::BTreeMap;
use std::str::FromStr;

use clap::{Arg, Command};
use ottla_cli::args::{self, Options, connection_args, optional_value, value};
use ottla_cli::connect::{self, ConnectError};
use ottla_cli::exit::{Failure, Usage};
use ottla_cli::session::Session;
use ottla_client_core::{ClientConfig, ClientKind};
use ottla_wire::common::clock::{Clock, SystemClock};

const REQUIRED: [&str; 5] = [
    "bootstrap-server",
    "topic",
    "num-records",
    "producer-acks",
    "record-size",
];

pub(super) fn command() -> Command {
    let command = args::command(
        "kafka-e2e-latency",
        "Measure end-to-end latency from producer to consumer",
    )
    .arg(
        Arg::new("words")
            .hide(true)
            .num_args(0..)
            .help("Deprecated form: servers, topic, records, acks, size, config file"),
    )
    .args(connection_args())
    .next_help_heading("Test")
    .args([
        value("topic", "TOPIC", "Topic to use, created if missing"),
        value("num-records", "N", "Number of records to send"),
        value(
            "producer-acks",
            "ACKS",
            "Required acknowledgements: 1 or all",
        ),
    ])
    .next_help_heading("Records")
    .args([
        value("record-size", "BYTES", "Value size"),
        optional_value("record-key-size", "BYTES", "Key size [default: 0]"),
        optional_value("num-headers", "N", "Headers per record [default: 0]"),
        optional_value(
            "record-header-key-size",
            "BYTES",
            "Header key size [default: 0]",
        ),
        optional_value(
            "record-header-size",
            "BYTES",
            "Header value size [default: 0]. Use -1 for null",
        ),
    ])
    .after_help(
        "Examples:\n  kafka-e2e-latency --bootstrap-server localhost:9092 --topic test \
         --num-records 10000 --producer-acks all --record-size 100",
    );

    args::with_general_args(command)
}

pub(super) struct LatencyArgs {
    pub(super) topic: String,
    pub(super) records: u32,
    pub(super) record_size: usize,
    pub(super) key_size: usize,
    pub(super) headers: usize,
    pub(super) header_key_size: usize,
    /// `None` means a null value.
    pub(super) header_value_size: Option<usize>,
    pub(super) producer: ClientConfig,
    pub(super) consumer: ClientConfig,
    pub(super) admin: ClientConfig,
}

/// The values of the arguments, given by name or by position.
struct ArgValues<'a> {
    options: &'a Options,
    /// The positional arguments, if the legacy form was used.
    words: Option<&'a [String]>,
}

impl<'a> ArgValues<'a> {
    fn get(&self, name: &str) -> Result<Option<&'a str>, Usage> {
        let place = REQUIRED
            .iter()
            .chain(&["command-config"])
            .position(|other| *other == name);
        match self
            .words
            .zip(place)
            .and_then(|(words, place)| words.get(place))
        {
            Some(word) => Ok(Some(word)),
            None => Ok(self.options.value(name)?.filter(|value| !value.is_empty())),
        }
    }

    fn number<T: FromStr>(&self, name: &str) -> Result<Option<T>, Usage> {
        self.get(name)?
            .map(|value| {
                value
                    .parse()
                    .map_err(|_| self.options.not_a_number(name, value))
            })
            .transpose()
    }

    /// Returns a size or count, or 0 if it was not given.
    fn size(&self, name: &str) -> Result<usize, Usage> {
        match self.number::<i32>(name)?.unwrap_or_default() {
            size @ 0.. => Ok(size.unsigned_abs() as usize),
            size => {
                let kafkas = format!("Value for --{name} must be a non-negative integer.");
                Err(self
                    .options
                    .mistake(kafkas, format!("--{name} must be at least 0, not {size}")))
            }
        }
    }
}

impl LatencyArgs {
    pub(super) fn read(session: &mut Session, options: &Options) -> anyhow::Result<LatencyArgs> {
        let words = options.stray();
        let by_name = REQUIRED.iter().any(|name| options.has(name));
        let is_positional = !by_name && (session.compat() || !words.is_empty());
        if is_positional && !matches!(words.len(), 5 | 6) {
            let usage = "Usage: bootstrap-server topic num-records producer-acks record-size \
                         [optional] command-config";

            let count = words.len();
            if !session.compat() {
                let message = format!("expected 5 or 6 positional arguments, got {count}");
                return Err(Failure::new(message)
                    .advise(
                        "use named options: --topic, --num-records, --producer-acks, --record-size",
                    )
                    .into());
            }

            let rule = format!(
                "Invalid number of arguments. Expected 5 or 6 positional arguments, but got \
                 {count}. {usage}"
            );
            return Err(Failure::new(rule).into());
        }

        let values = ArgValues {
            options,
            words: (!by_name && !words.is_empty()).then_some(words),
        };
        if by_name && !words.is_empty() && !session.compat() {
            let words = words.join(" ");
            session.warn_unless_scripted(format_args!("unexpected argument '{words}' ignored"));
        }
        if values.words.is_some() {
            session.deprecated(
                "WARNING: Positional argument usage is deprecated and will be removed in Apache \
                 Kafka 5.0. Please use named arguments instead: --bootstrap-server, --topic, \
                 --num-records, --producer-acks, --record-size, --command-config",
            )?;
        }

        for name in REQUIRED {
            let known =
                name == "bootstrap-server" && connect::has_servers(session, options.connection());
            if values.get(name)?.is_none() && !known {
                return Err(options
                    .mistake(
                        format!("Missing required argument \"[{name}]\""),
                        format!("--{name} is missing"),
                    )
                    .into());
            }
        }

        let acks = values.get("producer-acks")?.unwrap_or_default();
        if !["1", "all"].contains(&acks) {
            let kafka_text = "Invalid value for --producer-acks. Latency testing requires \
                              synchronous acknowledgement. Please use '1' or 'all'.";
            let our_text = format!(
                "--producer-acks takes 1 or all, not '{acks}': the test waits until a record has \
                 arrived"
            );
            return Err(options.mistake(kafka_text, our_text).into());
        }

        let records = values.number::<i32>("num-records")?.unwrap_or_default();
        if records <= 0 {
            let kafka_text = "Value for --num-records must be a positive integer.";
            return Err(options
                .mistake(
                    kafka_text,
                    format!("--num-records must be at least 1, not {records}"),
                )
                .into());
        }

        let header_value_size = match values
            .number::<i32>("record-header-size")?
            .unwrap_or_default()
        {
            -1 => None,
            size @ 0.. => Some(size.unsigned_abs() as usize),
            size => {
                let kafka_text = "Value for --record-header-size must be a non-negative integer \
                                  or -1 for null header value.";
                let our_text = format!(
                    "--record-header-size must be at least 0, or -1 for a null value, not {size}"
                );
                return Err(options.mistake(kafka_text, our_text).into());
            }
        };

        let file = match values.get("command-config")? {
            Some(path) => connect::properties_file(session, path)?,
            None => BTreeMap::new(),
        };
        let servers = values.get("bootstrap-server")?;
        let environment = connect::env_servers_unless_compat(session);
        let profile = connect::profile(session)?;
        let typed = options.connection().properties()?;

        let config = |kind, fixed: &[(&str, &str)]| {
            let mut builder = ClientConfig::builder(kind)
                .profile_from(profile.clone())
                .environment(environment.clone())
                .file(file.clone());
            builder = connect::with_properties(builder, &typed);
            for (name, value) in fixed
                .iter()
                .copied()
                .chain(servers.map(|servers| ("bootstrap.servers", servers)))
            {
                builder = builder.flag(name, value);
            }
            builder.build().map_err(ConnectError::from)
        };

        let group = format!("test-group-{}", SystemClock::new().now_ms());
        Ok(LatencyArgs {
            topic: values.get("topic")?.unwrap_or_default().to_owned(),
            records: records.unsigned_abs(),
            record_size: values.size("record-size")?,
            key_size: values.size("record-key-size")?,
            headers: values.size("num-headers")?,
            header_key_size: values.size("record-header-key-size")?,
            header_value_size,
            // These settings disable batching, so each record is sent and fetched at once.
            producer: config(
                ClientKind::Producer,
                &[
                    ("linger.ms", "0"),
                    ("max.block.ms", &i64::MAX.to_string()),
                    ("acks", acks),
                ],
            )?,
            consumer: config(
                ClientKind::Consumer,
                &[
                    ("group.id", &group),
                    ("enable.auto.commit", "false"),
                    ("auto.offset.reset", "latest"),
                    ("fetch.max.wait.ms", "0"),
                ],
            )?,
            admin: config(ClientKind::Admin, &[])?,
        })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    fn read(line: &str) -> Result<LatencyArgs, String> {
        let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
        let options = Options::parse(command(), &words, false).map_err(|error| error.0)?;
        LatencyArgs::read(&mut Session::for_test(BTreeMap::new()), &options)
            .map_err(|error| error.to_string())
    }

    const NAMED: &str =
        "--bootstrap-server h:1 --topic t --num-records 5 --producer-acks all --record-size 7";

    fn parse_error(line: &str) -> String {
        read(line).map(|_| ()).unwrap_err()
    }

    #[test]
    fn legacy_positional_arguments_match_named_flags() {
        for line in [NAMED, "h:1 t 5 all 7"] {
            let request = read(line).unwrap();
            assert_eq!(
                (request.topic.as_str(), request.records, request.record_size),
                ("t", 5, 7)
            );
            assert_eq!(request.producer.string("acks"), Some("all"));
            assert_eq!(request.consumer.bootstrap_servers()[0].to_string(), "h:1");
        }
        assert!(
            parse_error("h:1 t 5 all")
                .starts_with("expected 5 or 6 positional arguments, got 4; use named options: ")
        );
        assert!(parse_error("h:1 t 5 all 7 /no/such/file").contains("/no/such/file"));
    }

    #[test]
    fn numbers_are_checked_as_by_kafka() {
        assert_eq!(parse_error("--topic t"), "--bootstrap-server is missing");
        assert!(
            parse_error(&NAMED.replace("all", "0"))
                .starts_with("--producer-acks takes 1 or all, not '0'")
        );
        assert_eq!(
            parse_error(&NAMED.replace('5', "0")),
            "--num-records must be at least 1, not 0"
        );
        assert_eq!(
            parse_error(&NAMED.replace('5', "five")),
            "--num-records takes a number, not 'five'"
        );
        assert_eq!(
            parse_error(&NAMED.replace('7', "-1")),
            "--record-size must be at least 0, not -1"
        );

        let request = read(&format!(
            "{NAMED} --num-headers 2 --record-header-size=-1 --record-key-size"
        ))
        .unwrap();
        assert_eq!(
            (request.headers, request.header_value_size, request.key_size),
            (2, None, 0)
        );
        assert!(
            parse_error(&format!("{NAMED} --record-header-size=-2"))
                .contains("or -1 for a null value")
        );
    }
}
