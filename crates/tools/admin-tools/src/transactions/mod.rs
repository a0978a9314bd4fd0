//! `kafka-transactions` lists and describes transactions, and aborts hanging transactions.
//!
//! Differs from Kafka's tool unless `KAFKA_CLI_COMPAT` is set: options may appear before or after
//! the command, ending the transaction of an unknown transactional id does not create that id, and
//! `find-hanging` can search the whole cluster. Commands that change something ask on a terminal
//! and have `--dry-run`. Source: `org.apache.kafka.tools.TransactionsCommand`; KIP-664.

mod hanging;
mod report;

use std::fmt::Display;
use std::io::Write;
use std::str::FromStr;

use clap::Command;
use ottla_cli::args::{self, Commands, Options, ToolCommand, connection_args, flag, value};
use ottla_cli::connect::ConnectError;
use ottla_cli::exit::{Exit, Failure, Usage};
use ottla_cli::java_exception::CausedBy;
use ottla_cli::output::{Format, print_json};
use ottla_cli::session::{Session, runtime};
use ottla_cli::tool::{Parser, Tool};
use ottla_cli::{connect, java_exception, time};
use ottla_client_core::admin::{
    AbortTransactionSpec, Admin, ListTransactionsFilter, ProducerState, Results,
    TransactionDescription, TransactionListing,
};
use ottla_client_core::{ApiError, ClientError};
use ottla_wire::common::clock::{Clock, SystemClock};
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::error_code::ErrorCode;
use serde_json::{Value, json};

use report::{Column, number, text, time as time_column};

use crate::offline_brokers::require_online;

pub const TOOL: Tool = Tool {
    name: "kafka-transactions",
    parser: Parser::Argparse4jOrFail,
    command,
    run,
};

const COMMANDS: Commands = Commands {
    shared: &["bootstrap-server", "command-config"],
    commands: &[
        ToolCommand {
            name: "list",
            options: &["duration-filter", "transactional-id-pattern"],
        },
        ToolCommand {
            name: "describe",
            options: &["transactional-id"],
        },
        ToolCommand {
            name: "describe-producers",
            options: &["topic", "partition", "broker-id"],
        },
        ToolCommand {
            name: "abort",
            options: &[
                "topic",
                "partition",
                "start-offset",
                "producer-id",
                "producer-epoch",
                "coordinator-epoch",
                "dry-run",
            ],
        },
        ToolCommand {
            name: "find-hanging",
            options: &["broker-id", "max-transaction-timeout", "topic", "partition"],
        },
        ToolCommand {
            name: "forceTerminateTransaction",
            options: &["transactional-id", "dry-run"],
        },
        ToolCommand {
            name: FORCE_TERMINATE,
            options: &["transactional-id", "dry-run"],
        },
    ],
};

/// An ottla-only alias of `forceTerminateTransaction`, in the style of the other commands.
const FORCE_TERMINATE: &str = "force-terminate";

fn required_flags(command: &str) -> &'static [&'static str] {
    match command {
        "describe" | "forceTerminateTransaction" | FORCE_TERMINATE => &["transactional-id"],
        "describe-producers" | "abort" => &["topic", "partition"],
        _ => &[],
    }
}

fn command() -> Command {
    let command = args::command(
        "kafka-transactions",
        "Inspect transactions and abort hanging ones",
    )
    .args(connection_args())
    .arg(COMMANDS.arg())
    .args([
        value(
            "transactional-id",
            "ID",
            "Transactional ID. For describe and force-terminate",
        )
        .alias("transactionalId"),
        value(
            "topic",
            "TOPIC",
            "Topic name. For describe-producers, abort and find-hanging",
        ),
        value(
            "partition",
            "N",
            "Partition number. For describe-producers, abort and find-hanging",
        ),
        value(
            "broker-id",
            "ID",
            "Broker to query. For describe-producers, which defaults to the leader, and \
             find-hanging",
        ),
        value(
            "start-offset",
            "OFFSET",
            "First offset of the transaction to abort",
        ),
        value(
            "producer-id",
            "ID",
            "Producer ID, instead of --start-offset for brokers before Kafka 3.0 (abort)",
        ),
        value(
            "producer-epoch",
            "N",
            "Producer epoch, with --producer-id (abort)",
        ),
        value(
            "coordinator-epoch",
            "N",
            "Coordinator epoch, with --producer-id (abort)",
        ),
        value(
            "duration-filter",
            "MS",
            "List only transactions running longer than this, in milliseconds or with a unit such \
             as 10m",
        ),
        value(
            "transactional-id-pattern",
            "REGEX",
            "List only transactional IDs that match a regular expression",
        ),
        value(
            "max-transaction-timeout",
            "MINUTES",
            "Minimum age of a hanging transaction, in minutes or with a unit such as 2h \
             (find-hanging) [default: 15]",
        ),
        flag("dry-run", "Preview abort or force-terminate"),
    ])
    .after_help(
        "Examples:\n  kafka-transactions --bootstrap-server localhost:9092 \
         list\n  kafka-transactions --bootstrap-server localhost:9092 find-hanging --topic \
         orders\n  kafka-transactions --bootstrap-server localhost:9092 abort --topic orders \
         --partition 0 --start-offset 42\n  \
         kafka-transactions -b localhost:9092 describe --transactional-id billing\n  \
         kafka-transactions -b localhost:9092 describe-producers --topic orders --partition 0\n  \
         kafka-transactions -b localhost:9092 force-terminate --transactional-id billing",
    );

    let command = args::with_general_args(command).mut_arg("version", |version| version.alias("v"));
    COMMANDS.add_to(command)
}

fn run(session: &mut Session, options: &Options) -> anyhow::Result<Exit> {
    let command = COMMANDS.chosen(options)?;
    if command == FORCE_TERMINATE && session.compat() {
        return Err(Usage(format!("invalid choice: '{command}'")).into());
    }

    if let Some(missing) = required_flags(command)
        .iter()
        .find(|option| !options.has(option))
    {
        return Err(options
            .mistake(
                format!("argument --{missing} is required"),
                format!("--{missing} is missing"),
            )
            .into());
    }

    if !connect::has_servers(session, options.connection()) {
        return Err(Usage::new("argument --bootstrap-server is required").into());
    }

    let action = Action::read(session, options, command)?;
    let config = match connect::admin_config(session, options.connection(), None) {
        Err(error) if session.compat() => return Err(client_creation_error(&error)),
        config => config?,
    };

    let result = runtime()?.block_on(async {
        let admin = connect::admin(session, &config, "listTransactions(api=METADATA)").await?;
        let _printing = session.report_lost_brokers(admin.cluster());

        match action {
            Action::List(filter) => list(session, &admin, &filter).await,
            Action::Describe(id) => describe(session, &admin, &id).await,
            Action::DescribeProducers(partition, broker) => {
                describe_producers(session, &admin, &partition, broker).await
            }
            Action::Abort {
                partition,
                transaction,
                is_dry_run,
            } => abort(session, &admin, partition, transaction, is_dry_run).await,
            Action::FindHanging(search) => hanging::find(session, &admin, &search).await,
            Action::ForceTerminate { id, is_dry_run } => {
                force_terminate(session, &admin, &id, is_dry_run).await
            }
        }
    });

    match result {
        Err(error) if session.compat() && connect::is_unresolvable(&error) => {
            Err(client_creation_error(&error))
        }
        other => other,
    }
}

/// Returns the error that Kafka's tool prints if it cannot create its client.
fn client_creation_error(error: &anyhow::Error) -> anyhow::Error {
    let message = java_exception::message(error);
    let text = match error.downcast_ref::<ConnectError>() {
        Some(ConnectError::File { .. }) => {
            format!("Failed to load admin client properties: {message}. {DEBUG_HINT}")
        }
        _ => format!(
            "Exception in thread \"main\" org.apache.kafka.common.KafkaException: {message}"
        ),
    };
    Failure::new(text)
        .with_java_exception(java_exception::from_error(error))
        .into()
}

const DEBUG_HINT: &str = "Enable debug logging for additional detail.";

enum Transaction {
    StartOffset(i64),
    Producer {
        id: i64,
        epoch: i16,
        coordinator_epoch: i32,
    },
}

enum Action {
    List(ListTransactionsFilter),
    Describe(String),
    DescribeProducers(TopicPartition, Option<i32>),
    Abort {
        partition: TopicPartition,
        transaction: Transaction,
        is_dry_run: bool,
    },
    FindHanging(hanging::Search),
    ForceTerminate {
        id: String,
        is_dry_run: bool,
    },
}

/// Returns the last value of an option as a number, as argparse4j does.
fn parse_number<T: FromStr>(options: &Options, name: &str) -> Result<Option<T>, Usage> {
    options
        .last(name)
        .map(|value| value.parse().map_err(|_| options.not_a_number(name, value)))
        .transpose()
}

/// Parses an option as milliseconds. A plain number is multiplied by `unit_ms`.
fn duration_ms(
    session: &Session,
    options: &Options,
    name: &str,
    unit_ms: i64,
) -> Result<Option<i64>, Usage> {
    let Some(text) = options.last(name) else {
        return Ok(None);
    };
    match text.parse::<i64>() {
        Ok(number) => Ok(Some(number.saturating_mul(unit_ms))),
        Err(_) if session.compat() => Err(options.not_a_number(name, text)),
        Err(_) => time::duration_ms(text)
            .map(Some)
            .map_err(|error| Usage(format!("--{name}: {error}"))),
    }
}

impl Action {
    fn read(session: &Session, options: &Options, command: &str) -> anyhow::Result<Action> {
        let id = || {
            options
                .last("transactional-id")
                .unwrap_or_default()
                .to_owned()
        };
        let partition = parse_number::<i32>(options, "partition")?;
        let topic = options.last("topic").unwrap_or_default();
        let topic_partition = TopicPartition::new(topic, partition.unwrap_or_default());
        let broker = parse_number(options, "broker-id")?;
        let is_dry_run = options.has("dry-run");

        Ok(match command {
            "list" => Action::List(ListTransactionsFilter {
                longer_than_ms: duration_ms(session, options, "duration-filter", 1)?,
                transactional_id_pattern: options
                    .last("transactional-id-pattern")
                    .map(str::to_owned),
                ..Default::default()
            }),
            "describe" => Action::Describe(id()),
            "describe-producers" => Action::DescribeProducers(topic_partition, broker),
            "abort" => Action::Abort {
                partition: topic_partition,
                transaction: Transaction::read(options)?,
                is_dry_run,
            },
            "find-hanging" => {
                let topic = options.last("topic").map(str::to_owned);
                if session.compat() && topic.is_none() && broker.is_none() {
                    let text = "The `find-hanging` command requires either --topic or --broker-id \
                                to limit the scope of the search";
                    return Err(Failure::new(text).into());
                }

                if partition.is_some() && topic.is_none() {
                    return Err(Failure::new(
                        "The --partition argument requires --topic to be provided",
                    )
                    .into());
                }

                let older_than_ms =
                    duration_ms(session, options, "max-transaction-timeout", 60_000)?
                        .unwrap_or(15 * 60_000);
                Action::FindHanging(hanging::Search {
                    topic,
                    partition,
                    broker,
                    older_than_ms,
                })
            }
            _ => Action::ForceTerminate {
                id: id(),
                is_dry_run,
            },
        })
    }
}

impl Transaction {
    fn read(options: &Options) -> anyhow::Result<Transaction> {
        let start_offset = parse_number(options, "start-offset")?;
        let id = parse_number(options, "producer-id")?;
        if let Some(offset) = start_offset {
            return Ok(Transaction::StartOffset(offset));
        }

        let Some(id) = id else {
            let text = "The transaction to abort must be identified either with --start-offset \
                        (for brokers on 3.0 or above) or with --producer-id, --producer-epoch, and \
                        --coordinator-epoch (for older brokers)";
            return Err(Failure::new(text).into());
        };

        let missing = |name: &str| Failure::new(format!("Missing required argument --{name}"));
        let epoch =
            parse_number(options, "producer-epoch")?.ok_or_else(|| missing("producer-epoch"))?;
        let coordinator_epoch: i32 = parse_number(options, "coordinator-epoch")?
            .ok_or_else(|| missing("coordinator-epoch"))?;

        // A producer's first transaction has coordinator epoch -1. Send 0, the lowest valid epoch.
        Ok(Transaction::Producer {
            id,
            epoch,
            coordinator_epoch: coordinator_epoch.max(0),
        })
    }
}

/// Builds the error for the failed operation `what`. `kafkas` is the Java client's message.
fn to_user_error(
    session: &Session,
    what: impl Display,
    error: ClientError,
    kafkas: impl Into<String>,
) -> anyhow::Error {
    if !session.compat() {
        return anyhow::Error::new(error).context(what.to_string());
    }
    Failure::new(format!("{what}: {}. {DEBUG_HINT}", kafkas.into()))
        .caused_by(&error)
        .into()
}

/// Like [`to_user_error`], for a call whose error has the broker's message in Java too.
fn call_error(session: &Session, what: impl Display, error: ClientError) -> anyhow::Error {
    let message = match &error {
        ClientError::Api(error) => error.message().to_owned(),
        other => other.to_string(),
    };
    to_user_error(session, what, error, message)
}

const LIST_COLUMNS: [Column; 4] = [
    text("TransactionalId", "transactionalId", "TRANSACTIONAL-ID"),
    number("Coordinator", "coordinator", "COORDINATOR"),
    number("ProducerId", "producerId", "PRODUCER"),
    text("TransactionState", "state", "STATE"),
];

async fn list(
    session: &mut Session,
    admin: &Admin,
    filter: &ListTransactionsFilter,
) -> anyhow::Result<Exit> {
    let what = "Failed to list transactions";
    let listed = session
        .with_progress("Listing transactions", admin.list_transactions(filter))
        .await;
    let listed = listed.map_err(|error| call_error(session, what, error))?;
    let mut exit = Exit::SUCCESS;
    let mut rows = Vec::new();

    for (broker, result) in listed {
        match result {
            Ok(mut listings) => {
                listings.sort_by(|a, b| a.transactional_id.cmp(&b.transactional_id));
                let row = |transaction: TransactionListing| {
                    vec![
                        json!(transaction.transactional_id),
                        json!(broker),
                        json!(transaction.producer_id),
                        json!(transaction.state.name()),
                    ]
                };
                rows.extend(listings.into_iter().map(row));
            }
            Err(error) if session.compat() => {
                let kafka_message = format!(
                    "ListTransactions request sent to broker {broker} failed with an unexpected \
                     exception"
                );
                return Err(to_user_error(session, what, error, kafka_message));
            }
            Err(error) => {
                exit = session.report(
                    &Failure::new(format!("broker {broker}: {error}"))
                        .caused_by(&error)
                        .into(),
                )
            }
        }
    }

    report::print(session, &LIST_COLUMNS, rows)?;
    Ok(exit)
}

const DESCRIBE_COLUMNS: [Column; 9] = [
    number("CoordinatorId", "coordinator", "COORDINATOR"),
    text("TransactionalId", "transactionalId", "TRANSACTIONAL-ID"),
    number("ProducerId", "producerId", "PRODUCER"),
    number("ProducerEpoch", "producerEpoch", "EPOCH"),
    text("TransactionState", "state", "STATE"),
    number("TransactionTimeoutMs", "timeoutMs", "TIMEOUT-MS").optional(),
    time_column("CurrentTransactionStartTimeMs", "startTimeMs", "STARTED"),
    number("TransactionDurationMs", "durationMs", "DURATION-MS").optional(),
    text("TopicPartitions", "partitions", "PARTITIONS"),
];

async fn fetch_transaction(
    session: &Session,
    admin: &Admin,
    id: &str,
) -> anyhow::Result<TransactionDescription> {
    let ids = [id.to_owned()];
    let mut results = session
        .with_progress("Asking the coordinator", admin.describe_transactions(&ids))
        .await;
    let missing = || Err(ErrorCode::UnknownServerError.into());

    results.remove(id).unwrap_or_else(missing).map_err(|error| {
        if !session.compat() && error.is(ErrorCode::TransactionalIdNotFound) {
            return Failure::new(format!("no transactional id '{id}'"))
                .caused_by(&error)
                .advise("run 'kafka-transactions list' to see the existing ids")
                .into();
        }

        let reason = match error.code() {
            Some(ErrorCode::TransactionalIdAuthorizationFailed) => "due to authorization failure",
            Some(ErrorCode::TransactionalIdNotFound) => "because the ID could not be found",
            _ => "due to unexpected error",
        };
        let kafka_message = match &error {
            ClientError::Api(_) => {
                format!("DescribeTransactions request for transactionalId `{id}` failed {reason}")
            }
            other => other.to_string(),
        };
        to_user_error(
            session,
            format_args!("Failed to describe transaction state of transactional-id `{id}`"),
            error,
            kafka_message,
        )
    })
}

async fn describe(session: &mut Session, admin: &Admin, id: &str) -> anyhow::Result<Exit> {
    let transaction = fetch_transaction(session, admin, id).await?;
    let duration = transaction
        .transaction_start_time_ms
        .map(|start| SystemClock::new().now_ms() - start);
    let partitions: Vec<String> = transaction
        .topic_partitions
        .iter()
        .map(ToString::to_string)
        .collect();

    let row = vec![
        json!(transaction.coordinator_id),
        json!(id),
        json!(transaction.producer_id),
        json!(transaction.producer_epoch),
        json!(transaction.state.name()),
        json!(transaction.transaction_timeout_ms),
        json!(transaction.transaction_start_time_ms),
        json!(duration),
        json!(partitions),
    ];
    report::print(session, &DESCRIBE_COLUMNS, vec![row])?;
    Ok(Exit::SUCCESS)
}

const PRODUCER_COLUMNS: [Column; 6] = [
    number("ProducerId", "producerId", "PRODUCER"),
    number("ProducerEpoch", "producerEpoch", "EPOCH"),
    number(
        "LatestCoordinatorEpoch",
        "coordinatorEpoch",
        "COORDINATOR-EPOCH",
    )
    .or_minus_one()
    .optional(),
    number("LastSequence", "lastSequence", "LAST-SEQUENCE").optional(),
    time_column("LastTimestamp", "lastTimestamp", "LAST-WRITE"),
    number(
        "CurrentTransactionStartOffset",
        "transactionStartOffset",
        "TRANSACTION-START",
    ),
];

/// Returns the message of Kafka's client for a partition whose producers cannot be described.
fn producers_message(
    partition: &TopicPartition,
    broker: Option<i32>,
    error: &ClientError,
) -> String {
    match (error, broker) {
        (
            ClientError::Api(ApiError {
                code: ErrorCode::NotLeaderOrFollower,
                ..
            }),
            Some(broker),
        ) => {
            format!(
                "Failed to describe active producers for partition {partition} on brokerId {broker}"
            )
        }
        (
            ClientError::Api(ApiError {
                code: ErrorCode::TopicAuthorizationFailed,
                ..
            }),
            _,
        ) => {
            let topic = &partition.topic;
            format!(
                "Failed to describe active producers for partition {partition} due to \
                 authorization failure on topic `{topic}`"
            )
        }
        (ClientError::Api(_), _) => format!(
            "Failed to describe active producers for partition {partition} due to unexpected error"
        ),
        (other, _) => other.to_string(),
    }
}

async fn producers(
    admin: &Admin,
    partitions: &[TopicPartition],
    broker: Option<i32>,
) -> Results<TopicPartition, Vec<ProducerState>> {
    match broker {
        Some(broker) => admin.describe_producers_on(broker, partitions).await,
        None => admin.describe_producers(partitions).await,
    }
}

async fn describe_producers(
    session: &mut Session,
    admin: &Admin,
    partition: &TopicPartition,
    broker: Option<i32>,
) -> anyhow::Result<Exit> {
    require_online(session, admin, broker).await?;
    let asking = producers(admin, std::slice::from_ref(partition), broker);
    let mut results = session.with_progress("Asking the broker", asking).await;
    let states = results
        .remove(partition)
        .unwrap_or_else(|| Err(ErrorCode::UnknownServerError.into()))
        .map_err(|error| {
            let place =
                broker.map_or_else(|| "leader".to_owned(), |broker| format!("broker {broker}"));
            let kafka_message = producers_message(partition, broker, &error);
            to_user_error(
                session,
                format_args!("Failed to describe producers for partition {partition} on {place}"),
                error,
                kafka_message,
            )
        })?;

    let row = |producer: &ProducerState| {
        vec![
            json!(producer.producer_id),
            json!(producer.producer_epoch),
            json!(producer.coordinator_epoch),
            json!(producer.last_sequence),
            json!(producer.last_timestamp),
            json!(producer.current_transaction_start_offset),
        ]
    };
    let rows: Vec<Vec<Value>> = states.iter().map(row).collect();
    report::print(session, &PRODUCER_COLUMNS, rows)?;
    Ok(Exit::SUCCESS)
}

async fn abort(
    session: &mut Session,
    admin: &Admin,
    topic_partition: TopicPartition,
    transaction: Transaction,
    is_dry_run: bool,
) -> anyhow::Result<Exit> {
    let (producer_id, producer_epoch, coordinator_epoch) = match transaction {
        Transaction::Producer {
            id,
            epoch,
            coordinator_epoch,
        } => (id, epoch, coordinator_epoch),
        Transaction::StartOffset(offset) => {
            let mut results = producers(admin, std::slice::from_ref(&topic_partition), None).await;
            let states = results
                .remove(&topic_partition)
                .unwrap_or_else(|| Err(ErrorCode::UnknownServerError.into()));
            let states = states.map_err(|error| {
                let kafka_message = producers_message(&topic_partition, None, &error);
                to_user_error(
                    session,
                    format_args!(
                        "Failed to validate producer state for partition {topic_partition}"
                    ),
                    error,
                    kafka_message,
                )
            })?;

            let Some(found) = states
                .iter()
                .find(|state| state.current_transaction_start_offset == Some(offset))
            else {
                let text = format!(
                    "Could not find any open transactions starting at offset {offset} on partition \
                     {topic_partition}"
                );
                let failure = Failure::new(text);
                let open: Vec<String> = states
                    .iter()
                    .filter_map(|state| state.current_transaction_start_offset)
                    .map(|offset| offset.to_string())
                    .collect();
                return Err(match &open[..] {
                    _ if session.compat() => failure,
                    [] => failure.advise("the partition has no open transaction"),
                    _ => failure.advise(format!("open transactions start at {}", open.join(", "))),
                }
                .into());
            };

            (
                found.producer_id,
                found.producer_epoch as i16,
                found.coordinator_epoch.unwrap_or(0),
            )
        }
    };

    let what = format!("the transaction of producer {producer_id} in {topic_partition}");
    if is_dry_run {
        return print_dry_run(session, &what, "aborted");
    }

    if !session.confirm(
        &format!("Abort {what}, regardless of its coordinator's state?"),
        false,
    )? {
        return Ok(Exit::FAILURE);
    }

    let spec = AbortTransactionSpec {
        topic_partition,
        producer_id,
        producer_epoch,
        coordinator_epoch,
    };

    admin.abort_transaction(&spec).await.map_err(|error| {
        let AbortTransactionSpec {
            topic_partition,
            producer_id,
            producer_epoch,
            coordinator_epoch,
        } = &spec;
        let spec = format!(
            "AbortTransactionSpec(topicPartition={topic_partition}, producerId={producer_id}, \
             producerEpoch={producer_epoch}, coordinatorEpoch={coordinator_epoch})"
        );

        let reason = match &error {
            ClientError::Api(error) => match error.code {
                ErrorCode::ClusterAuthorizationFailed => {
                    "due to cluster authorization error".to_owned()
                }
                ErrorCode::InvalidProducerEpoch => "due an invalid producer epoch".to_owned(),
                ErrorCode::TransactionCoordinatorFenced => {
                    format!(
                        "since the provided coordinator epoch {coordinator_epoch} has been fenced \
                         by the active coordinator"
                    )
                }
                _ => format!("due to unexpected error: {}", error.message()),
            },
            other => other.to_string(),
        };
        let kafka_message = format!("WriteTxnMarkers request with {spec} failed {reason}");
        let what = if session.compat() {
            format!("Failed to abort transaction {spec}")
        } else {
            format!("cannot abort {what}")
        };
        to_user_error(session, what, error, kafka_message)
    })?;

    print_done(session, &what, "aborted")
}

async fn force_terminate(
    session: &mut Session,
    admin: &Admin,
    id: &str,
    is_dry_run: bool,
) -> anyhow::Result<Exit> {
    let what = format!("the transaction of '{id}'");
    if !session.compat() {
        // Check that the transactional id exists, because the next request would create it.
        let found = fetch_transaction(session, admin, id).await?;
        if is_dry_run {
            return print_dry_run(
                session,
                &format!("{what}, which is {},", found.state.name()),
                "ended",
            );
        }
    }

    if !session.confirm(&format!("End {what} and fence its producer?"), false)? {
        return Ok(Exit::FAILURE);
    }

    let ending = admin.force_terminate_transaction(id);
    session
        .with_progress("Ending the transaction", ending)
        .await
        .map_err(|error| {
            let reason = match error.code() {
                Some(ErrorCode::ClusterAuthorizationFailed) => {
                    "due to cluster authorization failure"
                }
                Some(ErrorCode::TransactionalIdAuthorizationFailed) => {
                    "due to transactional ID authorization failure"
                }
                _ => "due to unexpected error",
            };

            let kafka_message = match &error {
                ClientError::Api(_) => {
                    format!("InitProducerId request for transactionalId `{id}` failed {reason}")
                }
                other => other.to_string(),
            };
            to_user_error(
                session,
                format_args!("Failed to force terminate transactionalId `{id}`"),
                error,
                kafka_message,
            )
        })?;

    print_done(session, &what, "ended")
}

fn print_dry_run(session: &mut Session, what: &str, change: &str) -> anyhow::Result<Exit> {
    print_change(session, what, change, true)
}

/// Prints a confirmation of the change. Piped output stays empty, as with Kafka's tool.
fn print_done(session: &mut Session, what: &str, change: &str) -> anyhow::Result<Exit> {
    print_change(session, what, change, false)
}

/// Reports that `subject` was changed. `change` is a past participle. A real change prints nothing
/// in the plain format.
fn print_change(
    session: &mut Session,
    subject: &str,
    change: &str,
    is_dry_run: bool,
) -> anyhow::Result<Exit> {
    if session.format() == Format::Json {
        print_json(session, &json!({"change": change, "dryRun": is_dry_run}))?;
    } else if is_dry_run {
        writeln!(session.out, "{} would be {change}.", capitalised(subject))?;
    } else if session.format() == Format::Table {
        writeln!(session.out, "{} is {change}.", capitalised(subject))?;
    }
    Ok(Exit::SUCCESS)
}

fn capitalised(text: &str) -> String {
    let mut characters = text.chars();
    characters
        .next()
        .map(|first| first.to_uppercase().chain(characters).collect())
        .unwrap_or_default()
}
