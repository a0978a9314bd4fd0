//! `kafka-share-consumer-perf-test` measures the throughput of a share group's members.
//!
//! Differs from Kafka's tool: it reads until there are enough records or none has arrived for
//! `--timeout`, while Kafka's tool always stops its consumers after that time. Unless
//! `KAFKA_CLI_COMPAT` is set, it is an error if the topic does not exist, or if reading ends before
//! all records were read. Source: `org.apache.kafka.tools.ShareConsumerPerformance`.

mod options;

use std::io::Write;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::Context;
use jiff::Zoned;
use ottla_cli::args::Options;
use ottla_cli::connect;
use ottla_cli::exit::{Exit, Failure};
use ottla_cli::output::{Format, print_json};
use ottla_cli::session::Session;
use ottla_cli::signals::Signals;
use ottla_cli::tool::{Parser, Tool};
use ottla_client::cluster::AutoCreate;
use ottla_client::share_consumer::ShareConsumer;
use ottla_wire::internal::java::number::fixed;
use ottla_wire::protocol::error_code::ErrorCode;
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::console_share_consumer::unwrap_client_error;
use super::latencies::rounded;
use super::metrics::{self, Metric};
use options::PerfArgs;

pub const TOOL: Tool = Tool {
    name: "kafka-share-consumer-perf-test",
    parser: Parser::Jopt,
    command: options::command,
    run,
};

const POLL_TIMEOUT: Duration = Duration::from_millis(100);
/// The time limit for committing the last records.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(30);
/// The consumer close timeout, as in Kafka's tool.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(500);
const MIB: f64 = 1_048_576.0;

fn run(session: &mut Session, options: &Options) -> anyhow::Result<Exit> {
    let request = PerfArgs::read(session, options)?;
    // With several threads, fetching continues while records are counted.
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .context("cannot start the runtime")?;
    let result = runtime.block_on(async {
        let mut signals = Signals::listen().context("cannot listen for signals")?;
        run_benchmark(session, request, &mut signals).await
    });
    runtime.shutdown_background();
    result
}

/// The number and the size of the records that were read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Count {
    records: u64,
    bytes: u64,
}

/// The records that were read during a period.
#[derive(Clone, Debug)]
struct PeriodStats {
    from: Zoned,
    elapsed: Duration,
    count: Count,
}

impl PeriodStats {
    /// Returns mebibytes and records per second.
    fn rates(&self) -> (f64, f64) {
        let seconds = self.elapsed.as_secs_f64();
        (
            self.count.bytes as f64 / MIB / seconds,
            self.count.records as f64 / seconds,
        )
    }

    /// Formats Kafka's output columns, taking the totals from `all`.
    fn columns(&self, request: &PerfArgs, all: Count) -> anyhow::Result<String> {
        let to = self.from.checked_add(self.elapsed)?;
        let [from, to] = [&self.from, &to].map(|moment| request.date_format.format_zoned(moment));
        let (mib, records) = self.rates();
        let amount = fixed(all.bytes as f64 / MIB, 4);
        let millis = self.elapsed.as_millis();
        Ok(format!(
            "{from}, {to}, {amount}, {}, {}, {}, {millis}",
            fixed(mib, 4),
            fixed(records, 4),
            all.records
        ))
    }

    fn to_json(&self, kind: &str) -> Value {
        let (mib, records) = self.rates();
        json!({
            "type": kind,
            "startTime": self.from.timestamp().to_string(),
            "records": self.count.records,
            "bytes": self.count.bytes,
            "seconds": rounded(self.elapsed.as_secs_f64()),
            "recordsPerSecond": rounded(records),
            "mebibytesPerSecond": rounded(mib),
        })
    }
}

/// The records that one consumer has read since its last report.
struct Window {
    /// The consumer's number, counted from 0.
    consumer: usize,
    stretch: PeriodStats,
    all: Count,
}

async fn run_benchmark(
    session: &mut Session,
    request: PerfArgs,
    signals: &mut Signals,
) -> anyhow::Result<Exit> {
    let request = Arc::new(request);
    if request.header && session.format() != Format::Json {
        let columns = "start.time, end.time, data.consumed.in.MB, MB.sec, nMsg.sec, \
                       data.consumed.in.nMsg, fetch.time.ms";
        writeln!(session.out, "{columns}")?;
        session.out.flush()?;
    }
    let consumers = tokio::select! {
        consumers = connect(session, &request) => consumers?,
        exit = signals.next() => return Ok(exit),
    };
    let _printing = session.report_lost_brokers(consumers[0].cluster());
    let (started, started_at) = (Instant::now(), Zoned::now());
    let total = Arc::new(AtomicU64::new(0));
    let (windows, mut reports) = mpsc::unbounded_channel();
    let mut reading = JoinSet::new();
    for (number, consumer) in consumers.iter().enumerate() {
        let reader = Reader {
            number,
            consumer: Arc::clone(consumer),
            request: Arc::clone(&request),
            total: Arc::clone(&total),
        };
        reading.spawn(reader.run(windows.clone()));
    }
    drop(windows);
    let mut counts = vec![Count::default(); consumers.len()];
    let mut interrupted = None;
    loop {
        tokio::select! {
            biased;
            Some(window) = reports.recv() => {
                let Window { consumer, stretch, all } = window;
                counts[consumer] = all;
                if request.detailed && session.format() == Format::Json {
                    let mut window = stretch.to_json("window");
                    window["consumer"] = json!(consumer + 1);
                    print_json(session, &window)?;
                } else if request.detailed {
                    writeln!(session.out, "{} for share consumer {}", stretch.columns(&request, all)?, consumer + 1)?;
                }
                session.out.flush()?;
            }
            ended = reading.join_next() => match ended {
                Some(Ok(ended)) => {
                    let (number, count) = ended?;
                    counts[number] = count;
                }
                Some(Err(error)) => return Err(error.into()),
                None => break,
            },
            exit = signals.next() => {
                // Stop the readers after their current poll, so that all their records are counted.
                total.fetch_max(request.records, Ordering::Relaxed);
                interrupted = Some(exit);
            }
        }
    }
    let elapsed = started.elapsed();
    if interrupted.is_none() {
        for consumer in &consumers {
            for (partition, outcome) in consumer.commit_sync(COMMIT_TIMEOUT).await {
                outcome.with_context(|| {
                    format!("the last records of {partition} were not accepted")
                })?;
            }
        }
    } else {
        consumers
            .iter()
            .for_each(|consumer| consumer.commit_async());
    }
    let timed_out = interrupted.is_none()
        && counts.iter().map(|count| count.records).sum::<u64>() < request.records;
    print_results(
        session,
        &request,
        &counts,
        &PeriodStats {
            from: started_at,
            elapsed,
            count: Count::default(),
        },
        timed_out,
    )?;
    let mut closing = JoinSet::new();
    for consumer in consumers {
        closing.spawn(async move { consumer.close(CLOSE_TIMEOUT).await });
    }
    while closing.join_next().await.is_some() {}
    match interrupted {
        Some(exit) => Ok(exit),
        None if timed_out && !session.compat() => Ok(Exit::FAILURE),
        None => Ok(Exit::SUCCESS),
    }
}

/// Prints the results. `time` is the duration of the whole test.
fn print_results(
    session: &mut Session,
    request: &PerfArgs,
    counts: &[Count],
    time: &PeriodStats,
    timed_out: bool,
) -> anyhow::Result<()> {
    let of = |count: Count| PeriodStats {
        count,
        ..time.clone()
    };
    let sum = |count: fn(&Count) -> u64| counts.iter().map(count).sum();
    let all = Count {
        records: sum(|count| count.records),
        bytes: sum(|count| count.bytes),
    };
    let client_id = |number: usize| request.configs[number].client_id("");
    if session.format() == Format::Json {
        let mut result = of(all).to_json("total");
        result["timedOut"] = json!(timed_out);
        let by_consumer = counts
            .iter()
            .enumerate()
            .map(|(number, count)| json!({"clientId": client_id(number), "records": count.records, "bytes": count.bytes}));
        result["consumers"] = by_consumer.collect();
        print_json(session, &result)?;
        return Ok(session.out.flush()?);
    }
    if request.by_consumer {
        for (number, count) in counts.iter().enumerate() {
            let (id, columns) = (client_id(number), of(*count).columns(request, *count)?);
            writeln!(
                session.out,
                "Share consumer {} having client id {id} consumption metrics- {columns}",
                number + 1
            )?;
        }
    }
    if timed_out {
        let limit = request.timeout.as_millis();
        let rule = "You can use the --timeout option to increase the timeout.";
        writeln!(
            session.out,
            "WARNING: Exiting before consuming the expected number of records: timeout ({limit} \
             ms) exceeded. {rule}"
        )?;
    }
    writeln!(session.out, "{}", of(all).columns(request, all)?)?;
    if request.print_metrics {
        for (number, count) in counts.iter().enumerate() {
            let id = client_id(number);
            let tags = [("client-id", id.as_str())];
            let read = Metric::new(
                "consumer-share-fetch-manager-metrics",
                "records-consumed-total",
                &tags,
                count.records as f64,
            );
            metrics::print(&mut session.out, vec![read])?;
        }
    }
    Ok(session.out.flush()?)
}

/// Connects all consumers, and checks that the topic exists.
async fn connect(
    session: &mut Session,
    request: &PerfArgs,
) -> anyhow::Result<Vec<Arc<ShareConsumer>>> {
    let mut consumers = Vec::new();
    for config in &request.configs {
        let consumer =
            connect::connect_or_defer::<ShareConsumer>(session, config, Some(request.timeout))
                .await
                .map_err(unwrap_client_error)?;
        consumers.push(Arc::new(consumer));
    }
    if !session.compat() {
        match consumers[0]
            .cluster()
            .topic(&request.topic, AutoCreate::Never)
            .await
        {
            Ok(_) => {}
            Err(error) if error.is(ErrorCode::UnknownTopicOrPartition) => {
                return Err(
                    Failure::new(format!("topic '{}' does not exist", request.topic))
                        .with_code(ErrorCode::UnknownTopicOrPartition)
                        .into(),
                );
            }
            Err(error) => {
                return Err(
                    anyhow::Error::from(error).context(format!("topic '{}'", request.topic))
                );
            }
        }
    }
    for consumer in &consumers {
        consumer.subscribe([request.topic.as_str()]);
    }
    Ok(consumers)
}

struct Reader {
    number: usize,
    consumer: Arc<ShareConsumer>,
    request: Arc<PerfArgs>,
    /// How many records all consumers have read together.
    total: Arc<AtomicU64>,
}

impl Reader {
    /// Reads until there are enough records or the idle timeout expires. Returns its counts.
    async fn run(self, windows: mpsc::UnboundedSender<Window>) -> anyhow::Result<(usize, Count)> {
        let (mut last_read, mut reported, mut reported_at) =
            (Instant::now(), Instant::now(), Zoned::now());
        let (mut count, mut before) = (Count::default(), Count::default());
        while self.total.load(Ordering::Relaxed) < self.request.records
            && last_read.elapsed() <= self.request.timeout
        {
            let records = self
                .consumer
                .poll(POLL_TIMEOUT)
                .await
                .map_err(unwrap_client_error)?;
            if records.is_empty() {
                continue;
            }
            last_read = Instant::now();
            let size =
                |bytes: &Option<bytes::Bytes>| bytes.as_ref().map_or(0, |bytes| bytes.len() as u64);
            count.records += records.len() as u64;
            count.bytes += records
                .iter()
                .map(|it| size(&it.record.key) + size(&it.record.value))
                .sum::<u64>();
            self.total
                .fetch_add(records.len() as u64, Ordering::Relaxed);
            let elapsed = last_read - reported;
            if elapsed >= self.request.reporting_interval {
                let read = Count {
                    records: count.records - before.records,
                    bytes: count.bytes - before.bytes,
                };
                let now = Zoned::now();
                let stretch = PeriodStats {
                    from: std::mem::replace(&mut reported_at, now),
                    elapsed,
                    count: read,
                };
                // Ignore errors: the receiver is dropped if another reader fails.
                let _ = windows.send(Window {
                    consumer: self.number,
                    stretch,
                    all: count,
                });
                (reported, before) = (last_read, count);
            }
        }
        Ok((self.number, count))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_cover_only_the_reporting_period() {
        let stretch = PeriodStats {
            from: Zoned::now(),
            elapsed: Duration::from_secs(2),
            count: Count {
                records: 300,
                bytes: 3 << 20,
            },
        };
        assert_eq!(stretch.rates(), (1.5, 150.0));
        let json = stretch.to_json("total");
        assert_eq!(
            (
                &json["records"],
                &json["recordsPerSecond"],
                &json["mebibytesPerSecond"]
            ),
            (&json!(300), &json!(150.0), &json!(1.5))
        );
    }
}
