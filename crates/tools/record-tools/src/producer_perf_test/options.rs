//! Defines and parses the arguments of `kafka-producer-perf-test`.
//!
//! Source: `ProducerPerformance.argParser`, `ProducerPerformance.ConfigPostProcessor`.

use std::fmt::Display;
use std::io::Write;
use std::path::Path;
use std::str::FromStr;
use std::time::Duration;

use bytes::Bytes;
use clap::Command;
use ottla_cli::args::{self, Options, connection_args, file, flag, value, values};
use ottla_cli::connect::{self, ConnectError, Connection};
use ottla_cli::exit::{Failure, Usage};
use ottla_cli::output::Format;
use ottla_cli::session::Session;
use ottla_client_core::{ClientConfig, ClientKind};
use ottla_wire::common::pattern::Pattern;
use ottla_wire::common::random::Random;
use ottla_wire::common::uuid::Uuid;

pub(super) const CLIENT_ID: &str = "perf-producer-client";
const TRANSACTIONAL_ID_PREFIX: &str = "performance-producer-";
const TRANSACTION_DURATION_MS: i64 = 3000;
const REPORTING_INTERVAL_MS: i64 = 5000;

/// Renamed flags as (new, old) pairs.
const RENAMED_FLAGS: [(&str, &str); 2] = [
    ("command-property", "producer-props"),
    ("command-config", "producer.config"),
];
const PAYLOADS: [&str; 3] = ["record-size", "payload-file", "payload-monotonic"];

pub(super) fn command() -> Command {
    let command = args::command(
        "kafka-producer-perf-test",
        "Measure producer throughput and latency",
    )
    .args(connection_args())
    .next_help_heading("Test")
    .args([
        value("topic", "TOPIC", "Topic to write to"),
        value("num-records", "N", "Number of records to send"),
        value(
            "throughput",
            "RECORDS/S",
            "Records per second [default: -1, unlimited]",
        )
        .long_help(
            "Records per second [default: -1, unlimited]. At a fixed rate, latency is measured \
             from the scheduled send time to avoid coordinated omission. With \
             KAFKA_CLI_COMPAT=4.3, it is measured from the actual send time, as in Apache Kafka",
        ),
        value(
            "warmup-records",
            "N",
            "Number of warmup records [default: 0]. They are excluded from the steady-state \
             summary",
        ),
        value(
            "reporting-interval",
            "MS",
            "Interval between reports [default: 5000]",
        ),
        flag("print-metrics", "Print client metrics at the end"),
    ])
    .next_help_heading("Records")
    .args([
        value("record-size", "BYTES", "Send random values of this size"),
        file("payload-file", "Pick values at random from a file"),
        value(
            "payload-delimiter",
            "REGEX",
            "Record delimiter in the payload file [default: newline]",
        ),
        flag(
            "payload-monotonic",
            "Send increasing integers, starting at 0",
        ),
        value(
            "record-key-size",
            "BYTES",
            "Add random keys of this size [default: no key]",
        ),
        value(
            "key-distribution",
            "KIND",
            "Use sequential or random integer keys below --record-key-range [default: none]",
        )
        .value_parser(["none", "range", "random"]),
        value(
            "record-key-range",
            "N",
            "Number of distinct keys for --key-distribution",
        ),
        value(
            "random-seed",
            "N",
            "Seed for random keys and values [default: 0]",
        ),
    ])
    .next_help_heading("Producer")
    .args([
        values(
            "command-property",
            "NAME=VALUE",
            "Set producer properties, such as acks=1. Overrides --command-config",
        ),
        value(
            "transactional-id",
            "ID",
            "Use transactions with this transactional ID",
        ),
        value(
            "transaction-duration-ms",
            "MS",
            "Use transactions and commit at this interval [default: 3000]",
        ),
        values(
            "producer-props",
            "NAME=VALUE",
            "Deprecated alias for --command-property",
        )
        .hide(true),
        file("producer.config", "Deprecated alias for --command-config").hide(true),
    ])
    .after_help(
        "Examples:\n  kafka-producer-perf-test --bootstrap-server localhost:9092 --topic test \
         --num-records 1000000 --record-size 100 --throughput -1\n  kafka-producer-perf-test \
         --bootstrap-server localhost:9092 --topic test --num-records 50000 --record-size 1024 \
         --throughput 5000 --command-property acks=all linger.ms=0 --output json",
    );

    args::with_general_args(command)
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum PayloadSource {
    /// A payload of this many random letters.
    Letters(usize),
    /// One of these payloads, chosen at random.
    Chosen(Vec<Bytes>),
    /// The record's sequence number.
    Monotonic,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum KeyContent {
    None,
    /// A key of this many random letters.
    Letters(usize),
    /// Numeric keys below `range`, either random or sequential.
    Numbers {
        range: u32,
        is_random: bool,
    },
}

#[derive(Clone, Debug)]
pub(super) struct PerfArgs {
    pub(super) config: ClientConfig,
    pub(super) topic: String,
    pub(super) records: u64,
    pub(super) warmup: u64,
    pub(super) content: PayloadSource,
    pub(super) keys: KeyContent,
    pub(super) seed: u64,
    /// The number of records per second, or `None` for as many as possible.
    pub(super) rate: Option<f64>,
    /// The duration of a transaction, if the test uses transactions.
    pub(super) transaction: Option<Duration>,
    pub(super) print_metrics: bool,
    pub(super) reporting_interval: Duration,
    /// Whether latency is measured from a record's scheduled time rather than its send time.
    pub(super) measures_from_due: bool,
    /// Whether random payloads repeat, so that generating them does not limit the rate.
    pub(super) reuses_payloads: bool,
    /// Whether a missing topic, or another error that concerns all records, ends the test. In
    /// Kafka's tool, each record waits and fails separately.
    pub(super) stops_at_fatal_error: bool,
}

fn parse_positive<T: PartialOrd + Default + Display + FromStr>(
    options: &Options,
    name: &str,
) -> Result<Option<T>, Usage> {
    match options.parsed::<T>(name)? {
        Some(number) if number <= T::default() => {
            let kafkas = format!("--{name} should be greater than zero.");
            Err(options.mistake(
                kafkas,
                format!("--{name} must be greater than 0, not {number}"),
            ))
        }
        number => Ok(number),
    }
}

impl PerfArgs {
    /// Reads the arguments and the configuration together, because each influences the other.
    pub(super) fn read(session: &mut Session, options: &Options) -> anyhow::Result<PerfArgs> {
        let compat = session.compat();

        // In Kafka, some of these messages come from argparse4j and some from the tool.
        let mistake = |kafkas: &str, ours: &str| Err(options.mistake(kafkas, ours).into());
        for name in ["topic", "num-records", "throughput"] {
            if !options.has(name) && (compat || name != "throughput") {
                return mistake(
                    &format!("argument --{name} is required"),
                    &format!("--{name} is missing"),
                );
            }
        }

        // Kafka's tool supports only numeric keys.
        if compat && options.has("record-key-size") {
            return Err(Usage::new("unrecognized arguments: '--record-key-size'").into());
        }

        let content: Vec<&str> = PAYLOADS
            .into_iter()
            .filter(|name| options.has(name))
            .collect();
        match content[..] {
            [_] => {}
            [] => {
                let kafkas = "one of the arguments --record-size --payload-file \
                              --payload-monotonic is required";
                return mistake(
                    kafkas,
                    "no payload specified; add --record-size BYTES, --payload-file FILE or \
                     --payload-monotonic",
                );
            }
            [first, second, ..] => {
                let kafkas = format!("argument --{second}: not allowed with argument --{first}");
                return mistake(
                    &kafkas,
                    &format!("--{first} and --{second} cannot be used together"),
                );
            }
        }

        let records = parse_positive::<i64>(options, "num-records")?
            .unwrap_or_default()
            .unsigned_abs();
        let warmup = options
            .parsed::<i64>("warmup-records")?
            .unwrap_or_default()
            .max(0)
            .unsigned_abs();

        if warmup >= records {
            let kafkas = "The value for --warmup-records must be strictly fewer than the number of \
                          records in the test, --num-records.";
            return mistake(
                kafkas,
                &format!(
                    "--warmup-records {warmup} leaves none of the {records} records to measure; \
                     raise --num-records"
                ),
            );
        }

        let size = parse_positive::<i32>(options, "record-size")?;
        let sources = [
            "bootstrap-server",
            "command-property",
            "producer-props",
            "producer.config",
            "command-config",
        ];

        if compat && !sources.iter().any(|name| options.has(name)) {
            let all = "--bootstrap-server, --command-property, --producer-props, --producer.config \
                       or --command-config";
            return Err(Usage(format!("At least one of {all} must be specified.")).into());
        }

        for (new, old) in RENAMED_FLAGS {
            if options.has(new) && options.has(old) {
                let kafkas = format!("--{new} and --{old} cannot be specified together.");
                return mistake(
                    &kafkas,
                    &format!("--{old} is a deprecated alias for --{new}; use only --{new}"),
                );
            }
        }

        let duration_ms = parse_positive::<i64>(options, "transaction-duration-ms")?;
        let interval_ms =
            parse_positive::<i64>(options, "reporting-interval")?.unwrap_or(REPORTING_INTERVAL_MS);

        let rate = match options.parsed::<f64>("throughput")? {
            Some(0.0) => {
                return Err(
                    Usage::new("--throughput 0 would send nothing; use -1 for no limit").into(),
                );
            }
            Some(rate) if rate.is_nan() => {
                return Err(options.not_a_number("throughput", "NaN").into());
            }
            rate => rate.filter(|rate| *rate > 0.0 && rate.is_finite()),
        };

        let content = match (size, options.value("payload-file")?) {
            (Some(size), _) => PayloadSource::Letters(size.unsigned_abs() as usize),
            (None, Some(path)) => PayloadSource::Chosen(payloads(
                session,
                path,
                options.value("payload-delimiter")?,
            )?),
            (None, None) => PayloadSource::Monotonic,
        };

        for (new, old) in RENAMED_FLAGS {
            if options.has(old) {
                let notice = format!(
                    "Option --{old} has been deprecated and will be removed in a future version. \
                     Use --{new} instead."
                );
                session.deprecated(&notice)?;
            }
        }

        let wants_transactions = duration_ms.is_some() || options.has("transactional-id");
        let properties = ["command-property", "producer-props"].map(|flag| options.values(flag));
        let config = config(
            session,
            options.connection(),
            &properties.concat(),
            options.value("transactional-id")?,
            wants_transactions,
        )?;
        let transactional = config.string("transactional.id").is_some();
        let duration_ms = duration_ms
            .unwrap_or(TRANSACTION_DURATION_MS)
            .unsigned_abs();

        options.conflict("record-key-size", &["record-key-range"])?;
        let key_size = parse_positive::<i32>(options, "record-key-size")?;
        let key_range = parse_positive::<i32>(options, "record-key-range")?.map(i32::unsigned_abs);
        let keys = match (
            options.last("key-distribution").unwrap_or("none"),
            key_range,
        ) {
            ("none", None) => key_size.map_or(KeyContent::None, |size| {
                KeyContent::Letters(size.unsigned_abs() as usize)
            }),
            ("none", Some(_)) => {
                return mistake(
                    "--key-distribution must be 'range' or 'random' when --record-key-range is \
                     specified.",
                    "--record-key-range needs --key-distribution range or random",
                );
            }
            (kind, None) => {
                return mistake(
                    "--record-key-range is required when --key-distribution is 'range' or \
                     'random'.",
                    &format!(
                        "--key-distribution {kind} needs the number of keys; add \
                         --record-key-range N"
                    ),
                );
            }
            (kind, Some(range)) => KeyContent::Numbers {
                range,
                is_random: kind == "random",
            },
        };

        Ok(PerfArgs {
            config,
            topic: options.value("topic")?.unwrap_or_default().to_owned(),
            records,
            warmup,
            content,
            keys,
            seed: options
                .parsed::<i64>("random-seed")?
                .unwrap_or_default()
                .cast_unsigned(),
            rate,
            transaction: transactional.then(|| Duration::from_millis(duration_ms)),
            print_metrics: options.has("print-metrics"),
            reporting_interval: Duration::from_millis(interval_ms.unsigned_abs()),
            measures_from_due: !compat,
            reuses_payloads: !compat,
            stops_at_fatal_error: !compat,
        })
    }
}

/// Splits a payload file. Like Java's `Scanner`, ignores a leading or trailing delimiter.
fn payloads(
    session: &mut Session,
    path: &str,
    delimiter: Option<&str>,
) -> anyhow::Result<Vec<Bytes>> {
    let tells = session.compat() || session.format() != Format::Json;
    let absolute = std::path::absolute(path).unwrap_or_else(|_| Path::new(path).to_owned());
    if tells {
        writeln!(session.out, "Reading payloads from: {}", absolute.display())?;
    }

    let delimiter = match delimiter {
        None | Some("\\n") => "\n",
        Some(delimiter) => delimiter,
    };
    let pattern = Pattern::new(delimiter).map_err(|error| {
        Failure::new(format!(
            "--payload-delimiter '{delimiter}' is not a valid regular expression: {error}"
        ))
    })?;

    let content = match std::fs::read(path) {
        Ok(content) if !content.is_empty() => content,
        _ if session.compat() => {
            return Err(Failure::new("File does not exist or empty file provided.").into());
        }
        Ok(_) => return Err(Failure::new(format!("{path} is empty")).into()),
        Err(error) => return Err(Failure::new(format!("cannot read {path}: {error}")).into()),
    };

    let content = if delimiter == "\n" && session.is_ottla_command() {
        let text = session
            .encoding()
            .convert(&content)
            .map_err(|error| error.in_file(path))?;
        Bytes::copy_from_slice(&text)
    } else {
        Bytes::from(content)
    };

    let mut payloads = Vec::new();
    let mut start = 0;
    for delimiter in pattern.find_all(&content)? {
        payloads.push(content.slice(start..delimiter.start));
        start = delimiter.end;
    }

    payloads.push(content.slice(start..));
    if payloads.first().is_some_and(Bytes::is_empty) {
        payloads.remove(0);
    }

    if payloads.last().is_some_and(Bytes::is_empty) {
        payloads.pop();
    }

    if tells {
        writeln!(session.out, "Number of records read: {}", payloads.len())?;
    }

    if payloads.is_empty() {
        return Err(Failure::new(format!("{path} holds no record")).into());
    }

    Ok(payloads)
}

fn config(
    session: &mut Session,
    connection: &Connection,
    properties: &[&str],
    transactional_id: Option<&str>,
    wants_transactions: bool,
) -> anyhow::Result<ClientConfig> {
    let compat = session.compat();
    let mut builder = connect::client_builder(session, connection, ClientKind::Producer)?;

    for property in properties {
        match property.split_once('=') {
            // Kafka's tool does not accept values that contain `=`, such as a JAAS configuration.
            Some((name, value))
                if !name.is_empty() && !(compat && (value.is_empty() || value.contains('='))) =>
            {
                builder = builder.property(name, value);
            }
            _ if compat => return Err(Failure::new(format!("Invalid property: {property}")).into()),
            _ => {
                return Err(Failure::new(format!(
                    "invalid property '{property}'; use NAME=VALUE, such as acks=all"
                ))
                .into());
            }
        }
    }

    if let Some(id) = transactional_id {
        builder = builder.flag("transactional.id", id);
    }

    let mut config = builder
        .build()
        .map_err(ConnectError::from)?
        .or_default("client.id", CLIENT_ID)
        .map_err(ConnectError::from)?;

    if wants_transactions {
        let id = format!(
            "{TRANSACTIONAL_ID_PREFIX}{}",
            Uuid::random(&mut Random::from_entropy())
        );
        config = config
            .or_default("transactional.id", &id)
            .map_err(ConnectError::from)?;
    }

    session.print_config_warnings(config.warnings());
    Ok(config)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    fn session(compat: bool) -> Session {
        let variables = if compat {
            BTreeMap::from([("KAFKA_CLI_COMPAT".to_owned(), "4.3".to_owned())])
        } else {
            BTreeMap::new()
        };
        Session::for_test(variables)
    }

    fn read_as(compat: bool, line: &str) -> Result<PerfArgs, String> {
        let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
        let options = Options::parse(command(), &words, false)
            .map_err(|error| error.0)?
            .with_kafka_errors(compat);
        PerfArgs::read(&mut session(compat), &options).map_err(|error| error.to_string())
    }

    fn read(line: &str) -> Result<PerfArgs, String> {
        read_as(false, line)
    }

    const TARGET_ARGS: &str = "--bootstrap-server localhost:9092 --topic t";

    #[test]
    fn exactly_one_payload_option_is_required() {
        let needed = "no payload specified; add --record-size BYTES, --payload-file FILE or \
                      --payload-monotonic";
        assert_eq!(
            read(&format!("{TARGET_ARGS} --num-records 1")).unwrap_err(),
            needed
        );

        let both = read(&format!(
            "{TARGET_ARGS} --num-records 1 --payload-monotonic --record-size 5"
        ))
        .unwrap_err();
        assert_eq!(
            both,
            "--record-size and --payload-monotonic cannot be used together"
        );

        let request = read(&format!(
            "{TARGET_ARGS} --num-records 3 --record-size 5 --throughput -1"
        ))
        .unwrap();
        assert_eq!(
            (request.content, request.records, request.rate),
            (PayloadSource::Letters(5), 3, None)
        );
        assert_eq!(request.config.string("client.id"), Some(CLIENT_ID));
        assert_eq!(request.transaction, None);
    }

    #[test]
    fn numbers_are_checked_as_by_kafka() {
        let refused =
            |more: &str| read(&format!("{TARGET_ARGS} --payload-monotonic {more}")).unwrap_err();
        assert_eq!(
            refused("--num-records 0"),
            "--num-records must be greater than 0, not 0"
        );
        assert_eq!(
            refused("--num-records x"),
            "--num-records takes a number, not 'x'"
        );
        assert!(
            refused("--num-records 5 --warmup-records 5")
                .starts_with("--warmup-records 5 leaves none of the")
        );
        assert_eq!(
            refused("--num-records 5 --reporting-interval 0"),
            "--reporting-interval must be greater than 0, not 0"
        );
        assert_eq!(
            refused("--num-records 5 --transaction-duration-ms 0"),
            "--transaction-duration-ms must be greater than 0, not 0"
        );
        assert!(
            refused("--num-records 5 --throughput 0")
                .starts_with("--throughput 0 would send nothing")
        );

        let refused = |more: &str| {
            read_as(true, &format!("--topic t --payload-monotonic {more}")).unwrap_err()
        };
        assert_eq!(
            refused("--num-records 5"),
            "argument --throughput is required"
        );
        assert!(
            refused("--num-records 5 --throughput -1")
                .starts_with("At least one of --bootstrap-server, --command-property, ")
        );
    }

    #[test]
    fn property_list_ends_at_the_next_flag() {
        let words = "--num-records 1 --payload-monotonic --topic t --producer-props \
                     bootstrap.servers=h:1 acks=1 --throughput 5.5";
        let request = read(words).unwrap();
        assert_eq!(
            (request.config.string("acks"), request.rate),
            (Some("1"), Some(5.5))
        );
        assert_eq!(request.config.bootstrap_servers()[0].to_string(), "h:1");
        assert_eq!(
            read(&format!(
                "{TARGET_ARGS} --num-records 1 --payload-monotonic --command-property x"
            ))
            .unwrap_err(),
            "invalid property 'x'; use NAME=VALUE, such as acks=all"
        );

        let both = read(&format!("{words} --command-property acks=0")).unwrap_err();
        assert_eq!(
            both,
            "--producer-props is a deprecated alias for --command-property; use only \
             --command-property"
        );
    }

    #[test]
    fn transactional_id_or_duration_enables_transactions() {
        let base = format!("{TARGET_ARGS} --num-records 1 --payload-monotonic");
        let request = read(&format!("{base} --transaction-duration-ms 7")).unwrap();
        assert_eq!(request.transaction, Some(Duration::from_millis(7)));
        assert!(
            request
                .config
                .string("transactional.id")
                .is_some_and(|id| id.starts_with(TRANSACTIONAL_ID_PREFIX))
        );
        let request = read(&format!(
            "{base} --transactional-id a --command-property transactional.id=b"
        ))
        .unwrap();
        assert_eq!(
            (
                request.transaction,
                request.config.string("transactional.id")
            ),
            (Some(Duration::from_secs(3)), Some("a"))
        );
        let request = read(&format!("{base} --command-property transactional.id=b")).unwrap();
        assert!(request.transaction.is_some());
    }

    #[test]
    fn payload_file_is_split_like_javas_scanner() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("f").to_str().unwrap().to_owned();
        let cut = |content: &[u8], delimiter: Option<&str>| {
            std::fs::write(&path, content).unwrap();
            payloads(&mut session(false), &path, delimiter).map_err(|error| error.to_string())
        };
        assert_eq!(cut(b"a\n\nb\n\n", None).unwrap(), ["a", "", "b", ""]);
        assert_eq!(cut(b"\na", Some("\\n")).unwrap(), ["a"]);
        assert_eq!(cut(b"a1b22c", Some("[0-9]+")).unwrap(), ["a", "b", "c"]);
        assert!(cut(b"", None).unwrap_err().ends_with(" is empty"));
        assert!(cut(b"\n", None).unwrap_err().ends_with(" holds no record"));
        assert!(cut(b"a", Some("(")).is_err());
    }
}
