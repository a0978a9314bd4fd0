//! A service that processes many records at once, and each of them at least once.
//!
//! `concurrent_service BOOTSTRAP_SERVERS FROM TO GROUP [consumer property=value ...]` copies the
//! records of one topic to another, each in a task of its own. It stores a record's offset only
//! when that record and all earlier ones are done, so a crash repeats work but never skips any.
//! Before a rebalance, and on Ctrl-C or SIGTERM, it finishes the work that it has begun.
//! `tests/it/cluster/concurrent_service.rs` and `tests/interop/run` test this.

#![allow(clippy::print_stderr, reason = "an example prints what it does")]

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, bail};
use ottla::client::consumer::{CLOSE_TIMEOUT, ConsumerEvent, RebalanceEvent};
use ottla::client::{
    ClientConfig, ClientKind, Consumer, ConsumerError, ConsumerRecord, Producer, ProducerRecord,
};
#[cfg(unix)]
use tokio::signal::unix::{SignalKind, signal};
#[cfg(windows)]
use tokio::signal::windows::{ctrl_break, ctrl_c};
use tokio::task::JoinHandle;

/// The service does not poll while it has this many jobs. So they have to finish within
/// `max.poll.interval.ms`; a service with longer jobs pauses its partitions and keeps polling.
const MAX_JOBS: usize = 100;

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    // The clients log outages, rebalances and unknown properties.
    tracing_subscriber::fmt()
        .with_writer(std::io::stderr)
        .init();

    #[cfg(unix)]
    let (mut terminate, mut interrupt) = (
        signal(SignalKind::terminate())?,
        signal(SignalKind::interrupt())?,
    );
    #[cfg(windows)]
    let (mut terminate, mut interrupt) = (ctrl_break()?, ctrl_c()?);
    let shutdown = async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
    };

    let arguments: Vec<String> = std::env::args().skip(1).collect();
    run(&arguments, shutdown).await
}

/// Runs the service until `shutdown` completes or a job fails.
pub(crate) async fn run(
    arguments: &[String],
    shutdown: impl Future<Output = ()>,
) -> anyhow::Result<()> {
    let [servers, from, to, group, properties @ ..] = arguments else {
        bail!("usage: concurrent_service BOOTSTRAP_SERVERS FROM TO GROUP [PROPERTY=VALUE ...]");
    };
    let mut config = ClientConfig::builder(ClientKind::Consumer)
        .property("bootstrap.servers", servers)
        .property("group.id", group)
        .property("enable.auto.offset.store", "false")
        .property("auto.offset.reset", "earliest")
        .property("max.poll.records", "50");
    for property in properties {
        let (key, value) = property
            .split_once('=')
            .context("a property is PROPERTY=VALUE")?;
        config = config.property(key, value);
    }

    let producer_config = ClientConfig::with_servers(ClientKind::Producer, servers)?;
    let mut service = Service {
        consumer: Consumer::new(&config.build()?).await?,
        producer: Arc::new(Producer::connect(&producer_config).await?),
        output_topic: to.clone(),
        jobs: VecDeque::new(),
    };
    service.consumer.subscribe([from.as_str()])?;

    // Closing commits the stored offsets, which are correct after a failure too.
    let outcome = service.serve(shutdown).await;
    if let Err(error) = service.consumer.close(CLOSE_TIMEOUT).await {
        eprintln!("cannot commit, so the last records will be processed again: {error}");
    }
    outcome
}

/// The work on one record. The delay stands for a call to a database or another service.
async fn process(producer: &Producer, topic: &str, record: &ConsumerRecord) -> anyhow::Result<()> {
    tokio::time::sleep(Duration::from_millis(record.offset.unsigned_abs() * 7 % 50)).await;

    let copy = ProducerRecord {
        topic,
        key: record.key.as_deref(),
        value: record.value.as_deref(),
        ..Default::default()
    };
    producer.send(copy).await?.wait().await?;
    Ok(())
}

/// A task that returns its record once that is processed.
type Job = JoinHandle<anyhow::Result<ConsumerRecord>>;

struct Service {
    consumer: Consumer,
    producer: Arc<Producer>,
    output_topic: String,
    /// The jobs in the order of their records. They may finish in any order.
    jobs: VecDeque<Job>,
}

impl Service {
    async fn serve(&mut self, shutdown: impl Future<Output = ()>) -> anyhow::Result<()> {
        let mut shutdown = std::pin::pin!(shutdown);
        loop {
            let has_room = self.jobs.len() < MAX_JOBS;
            tokio::select! {
                () = &mut shutdown => return self.finish_jobs().await,
                Some(record) = finish_oldest(&mut self.jobs) => self.store_offset(&record?)?,
                polled = self.consumer.poll_event(Duration::from_secs(60)), if has_room => {
                    self.handle(polled).await?;
                }
            }
        }
    }

    async fn handle(&mut self, polled: Result<ConsumerEvent, ConsumerError>) -> anyhow::Result<()> {
        match polled {
            Ok(ConsumerEvent::Records(records)) => {
                records.into_iter().for_each(|record| self.start(record));
            }
            // The next poll commits the stored offsets, and hands the partitions over.
            Ok(ConsumerEvent::Rebalance(RebalanceEvent::Revoked(_))) => self.finish_jobs().await?,
            // Other members already repeat this work.
            Ok(ConsumerEvent::Rebalance(RebalanceEvent::Lost(_))) => {
                self.jobs.drain(..).for_each(|job| job.abort());
            }
            Ok(_) => {}
            Err(error) if self.consumer.is_fatal(&error) => return Err(error.into()),
            Err(error) => eprintln!("cannot read: {error}"),
        }
        Ok(())
    }

    fn start(&mut self, record: ConsumerRecord) {
        let producer = Arc::clone(&self.producer);
        let topic = self.output_topic.clone();
        self.jobs.push_back(tokio::spawn(async move {
            process(&producer, &topic, &record).await?;
            Ok(record)
        }));
    }

    async fn finish_jobs(&mut self) -> anyhow::Result<()> {
        while let Some(record) = finish_oldest(&mut self.jobs).await {
            self.store_offset(&record?)?;
        }
        Ok(())
    }

    fn store_offset(&self, record: &ConsumerRecord) -> Result<(), ConsumerError> {
        match self.consumer.store_offset_from_record(record) {
            // The partition was lost, so its new owner processes the record again.
            Err(ConsumerError::NotAssigned(_)) => Ok(()),
            stored => stored,
        }
    }
}

/// Waits for the oldest job, if there is one. The job stays queued if this is cancelled.
async fn finish_oldest(jobs: &mut VecDeque<Job>) -> Option<anyhow::Result<ConsumerRecord>> {
    let joined = jobs.front_mut()?.await;
    jobs.pop_front();
    Some(joined.unwrap_or_else(|panic| Err(panic.into())))
}
