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
use jiff::ZonedDateTime;
use ottla_cli::args::Options;
use ottla_cli::connect;
use ottla_cli::exit::Exit;
use ottla_cli::output::{Format, print_json};
use ottla_cli::session::Session;
use ottla_cli::signals::Signals;
use ottla_cli::tool::{Parser, Tool};
use ottla_client_core::cluster::AutoCreate;
use ottla_client_core::share_consumer::ShareConsumer;
use ottla_wire::common::java::number::fixed;
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::console_share_consumer::unwrap_client_error;
use super::consumer_perf_test::common::{self, Count, POLL_TIMEOUT};
use super::latencies::rounded;
use super::metrics::{self, Metric};
use options::PerfArgs;

pub const TOOL: Tool = Tool {
    name: "kafka-share-consumer-perf-test",
    parser: Parser::Jopt,
    command: options::command,
    run,
};

/// The time limit for committing the last records.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(30);
/// The consumer close timeout, as in Kafka's tool.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(500);

fn run(session: &mut Session, options: &Options) -> anyhow::Result<Exit> {
    let request = PerfArgs::read(session, options)?;
    // With several threads, fetching continues while records are counted.
    common::run(2, async |signals| {
        run_benchmark(session, request, signals).await
    })
}

/// The records that were read during a period.
#[derive(Clone, Debug)]
struct PeriodStats {
    from: ZonedDateTime,
    elapsed: Duration,
    count: Count,
}

impl PeriodStats {
    /// Returns mebibytes and records per second.
    fn rates(&self) -> (f64, f64) {
        self.count.rates(self.elapsed)
    }

    /// Formats Kafka's output columns, taking the totals from `all`.
    fn columns(&self, request: &PerfArgs, all: Count) -> anyhow::Result<String> {
        let to = self.from.checked_add(self.elapsed)?;
        let [from, to] =
            [&self.from, &to].map(|moment| request.report.date_format.format_zoned(moment));
        let (mib, records) = self.rates();
        let amount = fixed(all.mebibytes(), 4);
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
    period: PeriodStats,
    all: Count,
}

async fn run_benchmark(
    session: &mut Session,
    request: PerfArgs,
    signals: &mut Signals,
) -> anyhow::Result<Exit> {
    let request = Arc::new(request);
    if request.report.header && session.format() != Format::Json {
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
    let started = Instant::now();
    let started_at = ZonedDateTime::now();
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
                let Window { consumer, period, all } = window;
                counts[consumer] = all;
                if request.report.detailed && session.format() == Format::Json {
                    let mut window = period.to_json("window");
                    window["consumer"] = json!(consumer + 1);
                    print_json(session, &window)?;
                } else if request.report.detailed {
                    let columns = period.columns(&request, all)?;
                    writeln!(session.out, "{columns} for share consumer {}", consumer + 1)?;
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
                total.fetch_max(request.limits.records, Ordering::Relaxed);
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
        && counts.iter().map(|count| count.records).sum::<u64>() < request.limits.records;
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
    Ok(common::exit_code(&request.limits, interrupted, timed_out))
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
        let by_consumer = counts.iter().enumerate().map(|(number, count)| {
            json!({"clientId": client_id(number), "records": count.records, "bytes": count.bytes})
        });
        result["consumers"] = by_consumer.collect();
        print_json(session, &result)?;
        return Ok(session.out.flush()?);
    }

    if request.by_consumer {
        for (number, count) in counts.iter().enumerate() {
            let id = client_id(number);
            let columns = of(*count).columns(request, *count)?;
            writeln!(
                session.out,
                "Share consumer {} having client id {id} consumption metrics- {columns}",
                number + 1
            )?;
        }
    }

    if timed_out {
        common::print_timeout_warning(session, request.limits.timeout)?;
    }

    writeln!(session.out, "{}", of(all).columns(request, all)?)?;
    if request.report.print_metrics {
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
        let consumer = connect::connect_or_defer::<ShareConsumer>(
            session,
            config,
            Some(request.limits.timeout),
        )
        .await
        .map_err(unwrap_client_error)?;
        consumers.push(Arc::new(consumer));
    }

    let cluster = consumers[0].cluster();
    if request.limits.requires_records
        && let Err(error) = cluster.topic(&request.topic, AutoCreate::Never).await
    {
        return Err(common::topic_error(&request.topic, error.into()));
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
        let mut last_read = Instant::now();
        let mut reported = Instant::now();
        let mut reported_at = ZonedDateTime::now();
        let mut count = Count::default();
        let mut before = Count::default();

        while self.total.load(Ordering::Relaxed) < self.request.limits.records
            && last_read.elapsed() <= self.request.limits.timeout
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
                .map(|delivered| size(&delivered.record.key) + size(&delivered.record.value))
                .sum::<u64>();
            self.total
                .fetch_add(records.len() as u64, Ordering::Relaxed);

            let elapsed = last_read - reported;
            if elapsed >= self.request.limits.reporting_interval {
                let now = ZonedDateTime::now();
                let period = PeriodStats {
                    from: std::mem::replace(&mut reported_at, now),
                    elapsed,
                    count: count.since(before),
                };

                // Ignore errors: the receiver is dropped if another reader fails.
                let _ = windows.send(Window {
                    consumer: self.number,
                    period,
                    all: count,
                });
                reported = last_read;
                before = count;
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
        let period = PeriodStats {
            from: ZonedDateTime::now(),
            elapsed: Duration::from_secs(2),
            count: Count {
                records: 300,
                bytes: 3 << 20,
            },
        };
        assert_eq!(period.rates(), (1.5, 150.0));
        let json = period.to_json("total");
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
