//! `kafka-transactional-message-copier` copies keys and values to the same partition of another
//! topic, and commits its offsets in the same transactions. Source: `TransactionalMessageCopier`.
//!
//! Differs: it copies bytes where Kafka's tool decodes text, never exceeds `--max-messages`, and
//! also terminates on an input with gaps in its offsets. It gives up if transactions keep failing.

use std::collections::BTreeMap;
use std::io::Write;
use std::sync::mpsc::{self, Receiver};
use std::time::Duration;

use anyhow::Context;
use clap::Command;
use ottla_cli::args::{self, Options, connection_args, flag, value};
use ottla_cli::connect::{self, ConnectError};
use ottla_cli::exit::{Exit, Usage};
use ottla_cli::java_json;
use ottla_cli::session::Session;
use ottla_cli::signals::Signals;
use ottla_cli::tool::{Parser, Tool};
use ottla_client_core::cluster::AutoCreate;
use ottla_client_core::consumer::{
    CLOSE_TIMEOUT, Consumer, ConsumerGroupMetadata, ConsumerRecord, OffsetAndMetadata,
    RebalanceEvent,
};
use ottla_client_core::producer::{Producer, ProducerRecord};
use ottla_client_core::{ClientConfig, ClientError, ClientKind, TransactionError};
use ottla_wire::common::random::Random;
use ottla_wire::common::topic_partition::TopicPartition;
use serde_json::json;

pub const TOOL: Tool = Tool {
    name: "kafka-transactional-message-copier",
    parser: Parser::Argparse4j,
    command,
    run,
};

const POLL_TIMEOUT: Duration = Duration::from_millis(200);
/// High enough to survive a broker restart, while still giving up on permanent errors.
const MAX_FAILURES_IN_A_ROW: u32 = 20;

fn command() -> Command {
    let command = args::command(
        TOOL.name,
        "Copy a partition in transactions, and print the progress as JSON",
    )
    .args(connection_args())
    .mut_arg("bootstrap-server", |arg| arg.visible_alias("broker-list"))
    .next_help_heading("Records")
    .args([
        value("input-topic", "TOPIC", "Topic to read from"),
        value("input-partition", "N", "Partition to read from"),
        value("output-topic", "TOPIC", "Topic to write to"),
        value(
            "max-messages",
            "N",
            "Exit after this many records. The default, -1, copies up to the current end of the \
             input",
        ),
        value(
            "consumer-group",
            "GROUP",
            "Group for the committed offsets [default: -1]",
        ),
        flag(
            "group-mode",
            "Use the group's assignment instead of --input-partition",
        ),
    ])
    .next_help_heading("Transactions")
    .args([
        value("transactional-id", "ID", "Transactional ID of the producer"),
        value(
            "transaction-size",
            "N",
            "Maximum records per transaction [default: 200]",
        ),
        value(
            "transaction-timeout",
            "MS",
            "Transaction timeout [default: 60000]",
        ),
        flag(
            "enable-random-aborts",
            "Abort and retry a third of the transactions",
        ),
        flag(
            "use-group-metadata",
            "Commit offsets with group metadata, which enables fencing",
        ),
    ])
    .after_help(
        "Example:\n  kafka-transactional-message-copier --broker-list localhost:9092 --input-topic \
         a --input-partition 0 --output-topic b --transactional-id copier",
    );

    args::with_general_args(command)
}

struct Request {
    input: TopicPartition,
    output_topic: String,
    max_messages: i64,
    group: String,
    transactional_id: String,
    is_group_mode: bool,
    has_random_aborts: bool,
    uses_group_metadata: bool,
    producer: ClientConfig,
    consumer: ClientConfig,
}

impl Request {
    fn read(session: &mut Session, options: &Options) -> anyhow::Result<Request> {
        super::require(
            session,
            options,
            &[
                "input-topic",
                "input-partition",
                "output-topic",
                "transactional-id",
            ],
        )?;

        super::require_servers(session, options)?;
        let required =
            |name: &str| Ok::<_, Usage>(options.value(name)?.unwrap_or_default().to_owned());
        let group = options.value("consumer-group")?.unwrap_or("-1").to_owned();
        let transactional_id = required("transactional-id")?;
        let size: i32 = options.parsed("transaction-size")?.unwrap_or(200);
        let timeout_ms: i32 = options.parsed("transaction-timeout")?.unwrap_or(60_000);
        let producer =
            connect::client_builder(session, options.connection(), ClientKind::Producer)?
                .flag("transactional.id", &transactional_id)
                .flag("transaction.timeout.ms", timeout_ms.to_string())
                // Use small batches so that each transaction has several requests in flight.
                .flag("batch.size", "512");

        let consumer =
            connect::client_builder(session, options.connection(), ClientKind::Consumer)?
                .flag("group.id", &group)
                .flag("group.protocol", "classic")
                .flag("isolation.level", "read_committed")
                .flag("enable.auto.commit", "false")
                .flag("auto.offset.reset", "earliest")
                .flag("max.poll.records", size.to_string())
                .flag("max.poll.interval.ms", "180000")
                .flag("session.timeout.ms", "10000")
                // `Copier::rebalances` needs an eager assignor, which reports the full assignment
                // each time.
                .flag(
                    "partition.assignment.strategy",
                    "org.apache.kafka.clients.consumer.RangeAssignor",
                );

        let producer = producer.build().map_err(ConnectError::from)?;
        session.print_config_warnings(producer.warnings());

        Ok(Request {
            input: TopicPartition::new(
                required("input-topic")?,
                options.parsed("input-partition")?.unwrap_or_default(),
            ),
            output_topic: required("output-topic")?,
            max_messages: options
                .parsed("max-messages")?
                .filter(|&count| count != -1)
                .unwrap_or(i64::MAX),
            group,
            transactional_id,
            is_group_mode: options.has("group-mode"),
            has_random_aborts: options.has("enable-random-aborts"),
            uses_group_metadata: options.has("use-group-metadata"),
            producer,
            consumer: consumer.build().map_err(ConnectError::from)?,
        })
    }
}

fn run(session: &mut Session, options: &Options) -> anyhow::Result<Exit> {
    let request = Request::read(session, options)?;
    super::block_on(copy(session, &request))
}

async fn copy(session: &mut Session, request: &Request) -> anyhow::Result<Exit> {
    let mut signals = Signals::listen().context("cannot listen for signals")?;
    let mut copier = tokio::select! {
        copier = Copier::start(session, request) => copier?,
        exit = signals.next() => return Ok(exit),
    };
    let outcome = copier.copy_all(session, &mut signals).await;
    let printed = copier.print(session, "ShutdownComplete");
    tokio::select! {
        // The transactions have committed all offsets, so an error here loses nothing.
        _ = async {
            tokio::join!(copier.producer.close(CLOSE_TIMEOUT), copier.consumer.close(CLOSE_TIMEOUT))
        } => {}
        _ = signals.next() => {}
    }
    let exit = outcome?;
    printed.map(|()| exit)
}

struct Copier<'a> {
    request: &'a Request,
    producer: Producer,
    consumer: Consumer,
    /// Receives the full assignment after each rebalance.
    rebalances: Receiver<Vec<TopicPartition>>,
    /// The end offset of each partition when it was assigned, or `None` before the first rebalance.
    ends: Option<BTreeMap<TopicPartition, i64>>,
    copied: i64,
    copied_since_rebalance: i64,
    remaining: i64,
    failures_in_a_row: u32,
    random: Random,
}

impl<'a> Copier<'a> {
    async fn start(session: &mut Session, request: &'a Request) -> anyhow::Result<Copier<'a>> {
        let producer = connect::connect_or_defer::<Producer>(
            session,
            &request.producer,
            Some(connect::call_timeout(&request.producer)),
        )
        .await?;

        if !session.compat() {
            // Check that the topic exists. Otherwise a typo would auto-create it and copy nothing.
            let topic = &request.input.topic;
            producer
                .cluster()
                .topic(topic, AutoCreate::Never)
                .await
                .with_context(|| format!("cannot read --input-topic {topic}"))?;
        }

        // Complete any previous copier's transaction first, so that its offsets are stable.
        producer.init_transactions().await?;

        let (assigned, rebalances) = mpsc::channel();
        let mut copier = Copier {
            request,
            producer,
            consumer: Consumer::new(&request.consumer).await?,
            rebalances,
            ends: None,
            copied: 0,
            copied_since_rebalance: 0,
            remaining: request.max_messages,
            failures_in_a_row: 0,
            random: Random::from_entropy(),
        };

        if request.is_group_mode {
            copier
                .consumer
                .set_rebalance_listener(Box::new(move |event| {
                    if let RebalanceEvent::Assigned(partitions) = event {
                        let _ = assigned.send(partitions.clone());
                    }
                }));
            copier.consumer.subscribe([request.input.topic.as_str()])?;
        } else {
            copier.consumer.assign([request.input.clone()]);
            copier
                .fetch_end_offsets(std::slice::from_ref(&request.input))
                .await?;
        }

        Ok(copier)
    }

    /// Runs the copy loop. A signal stops it between transactions; a second one interrupts them.
    async fn copy_all(
        &mut self,
        session: &mut Session,
        signals: &mut Signals,
    ) -> anyhow::Result<Exit> {
        while self.remaining > 0 {
            self.print(session, "ProcessLoop")?;
            let records = tokio::select! {
                biased;
                exit = signals.next() => return Ok(exit),
                records = self.next_records(session) => records?,
            };
            let mut interrupted = None;
            let second_signal = async {
                interrupted = Some(signals.next().await);
                signals.next().await
            };
            tokio::select! {
                copied = self.copy_records(session, &records) => copied?,
                _ = second_signal => {}
            }
            if let Some(exit) = interrupted {
                return Ok(exit);
            }
        }

        Ok(Exit::SUCCESS)
    }

    /// Polls for the records of the next transaction, up to the message limit. After a rebalance it
    /// seeks back and returns none.
    async fn next_records(&mut self, session: &mut Session) -> anyhow::Result<Vec<ConsumerRecord>> {
        let mut records = self.consumer.poll(POLL_TIMEOUT).await?;
        if let Some(partitions) = self.rebalances.try_iter().last() {
            self.rewind(&records)?;
            self.copied_since_rebalance = 0;
            self.fetch_end_offsets(&partitions).await?;
            self.print(session, "RebalanceComplete")?;
            return Ok(Vec::new());
        }
        if records.is_empty() {
            self.count_remaining().await?;
        }
        let wanted = usize::try_from(self.request.max_messages - self.copied).unwrap_or(usize::MAX);
        let excess = records.split_off(wanted.min(records.len()));
        self.rewind(&excess)?;
        Ok(records)
    }

    /// Copies the records in one transaction. After a random abort or a recoverable error, it
    /// aborts and seeks back, so that the records are read again.
    async fn copy_records(
        &mut self,
        session: &mut Session,
        records: &[ConsumerRecord],
    ) -> anyhow::Result<()> {
        if records.is_empty() {
            return Ok(());
        }

        let group = match self.request.uses_group_metadata {
            true => self.consumer.group_metadata()?,
            false => ConsumerGroupMetadata::new(&self.request.group),
        };
        let commits = !(self.request.has_random_aborts && self.random.one_in(3));

        match self.write(records, &group, commits).await {
            Ok(()) if commits => {
                self.failures_in_a_row = 0;
                self.copied += records.len() as i64;
                self.copied_since_rebalance += records.len() as i64;
                return self.count_remaining().await;
            }
            // A random abort.
            Ok(()) => {}
            Err(
                error @ ClientError::Transaction(
                    TransactionError::Fenced { .. } | TransactionError::Fatal(_),
                ),
            ) => return Err(error.into()),
            Err(error) if self.failures_in_a_row == MAX_FAILURES_IN_A_ROW => {
                return Err(error.into());
            }
            Err(error) => {
                self.failures_in_a_row += 1;
                session.warn(format_args!("repeating a transaction: {error}"));
            }
        }

        self.producer.abort_transaction().await?;
        self.rewind(records)
    }

    /// Sends the records and their offsets in a new transaction, which stays open unless `commits`
    /// is set.
    async fn write(
        &self,
        records: &[ConsumerRecord],
        group: &ConsumerGroupMetadata,
        commits: bool,
    ) -> Result<(), ClientError> {
        self.producer.begin_transaction()?;
        let mut offsets = BTreeMap::new();
        for record in records {
            let copy = ProducerRecord {
                topic: &self.request.output_topic,
                partition: Some(record.partition),
                key: record.key.as_deref(),
                value: record.value.as_deref(),
                ..Default::default()
            };
            // The commit fails if the record does.
            drop(self.producer.send(copy).await?);
            offsets.insert(
                partition_of(record),
                OffsetAndMetadata::from(record.offset + 1),
            );
        }

        self.producer
            .send_offsets_to_transaction(&offsets, group)
            .await?;

        if commits {
            self.producer.commit_transaction().await
        } else {
            Ok(())
        }
    }

    /// Seeks back to these records. Kafka's tool fetches the committed offsets instead, which a
    /// former coordinator may return stale.
    fn rewind(&self, records: &[ConsumerRecord]) -> anyhow::Result<()> {
        let mut firsts = BTreeMap::new();
        for record in records {
            firsts.entry(partition_of(record)).or_insert(record.offset);
        }
        for (partition, offset) in firsts {
            match self.consumer.seek(&partition, offset) {
                Err(_) if self.has_lost_partition(&partition) => {}
                sought => sought?,
            }
        }
        Ok(())
    }

    async fn fetch_end_offsets(&mut self, partitions: &[TopicPartition]) -> anyhow::Result<()> {
        let mut ends = BTreeMap::new();
        for (partition, end) in self.consumer.end_offsets(partitions).await {
            let end = end.with_context(|| format!("cannot find the end of {partition}"))?;
            ends.insert(partition, end.offset);
        }
        self.ends = Some(ends);
        self.count_remaining().await
    }

    /// Updates the number of offsets left to copy. During a rebalance it keeps the last count.
    async fn count_remaining(&mut self) -> anyhow::Result<()> {
        let Some(ends) = &self.ends else {
            return Ok(());
        };
        let mut remaining = 0;
        for (partition, end) in ends {
            match self.consumer.position(partition).await {
                Err(_) if self.has_lost_partition(partition) => return Ok(()),
                position => remaining += (end - position?).max(0),
            }
        }
        self.remaining = remaining.min(self.request.max_messages - self.copied);
        Ok(())
    }

    fn has_lost_partition(&self, partition: &TopicPartition) -> bool {
        !self.consumer.assignment().contains(partition)
    }

    fn print(&self, session: &mut Session, stage: &str) -> anyhow::Result<()> {
        let status = json!({
            "transactionalId": self.request.transactional_id,
            "stage": stage,
            "time": jiff::ZonedDateTime::now().strftime("%Y/%m/%d %H:%M:%S:%3f").to_string(),
            "totalProcessed": self.copied,
            "consumed": self.copied_since_rebalance,
            "remaining": self.remaining,
        });
        writeln!(session.out, "{}", java_json::text(&status))?;
        Ok(session.out.flush()?)
    }
}

fn partition_of(record: &ConsumerRecord) -> TopicPartition {
    TopicPartition::new(&*record.topic, record.partition)
}
