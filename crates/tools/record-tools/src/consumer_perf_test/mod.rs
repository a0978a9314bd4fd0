//! `kafka-consumer-perf-test` measures how many records per second a consumer reads.
//!
//! Differs from Kafka's tool unless `KAFKA_CLI_COMPAT` is set: it is an error if the topic or
//! cluster does not exist, or if reading ends before all records were read.
//!
//! Invariant: the test borrows the records ([`Consumer::poll_visit`]), so that it measures reading
//! and not copying. Source: `org.apache.kafka.tools.ConsumerPerformance`.

pub(crate) mod common;
mod options;

use std::collections::HashSet;
use std::io::Write;
use std::sync::Arc;
use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressStyle};
use jiff::ZonedDateTime;
use ottla_cli::args::Options;
use ottla_cli::connect;
use ottla_cli::exit::Exit;
use ottla_cli::output::{Format, print_json};
use ottla_cli::session::Session;
use ottla_cli::signals::Signals;
use ottla_cli::tool::{Parser, Tool};
use ottla_client_core::consumer::{Consumer, RebalanceEvent};
use ottla_wire::common::java::number::fixed;
use ottla_wire::common::topic_partition::TopicPartition;
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::latencies::rounded;
use super::metrics::{self, Metric};
use common::{Count, POLL_TIMEOUT};
use options::{PerfArgs, Topics};

pub const TOOL: Tool = Tool {
    name: "kafka-consumer-perf-test",
    parser: Parser::Jopt,
    command: options::command,
    run,
};

const REDRAW_INTERVAL: Duration = Duration::from_millis(100);
/// The time limit for committing offsets and leaving the group.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(30);
/// The close timeout after the user has pressed Ctrl-C.
const QUICK_CLOSE_TIMEOUT: Duration = Duration::from_millis(1500);

fn run(session: &mut Session, options: &Options) -> anyhow::Result<Exit> {
    let request = PerfArgs::read(session, options)?;
    // The second thread fetches while this one counts records.
    common::run(1, async |signals| {
        run_benchmark(session, &request, signals).await
    })
}

/// Measures the time that this member spends without assigned partitions.
struct RebalanceTimer {
    assigned: HashSet<TopicPartition>,
    since: Instant,
    total: Duration,
    /// The rebalance time in the current reporting window.
    window: Duration,
}

impl RebalanceTimer {
    fn on_rebalance(&mut self, event: &RebalanceEvent) {
        match event {
            RebalanceEvent::Assigned(partitions) => {
                if self.assigned.is_empty() {
                    self.total += self.since.elapsed();
                    self.window += self.since.elapsed();
                    // Restart the timer, so that an ongoing rebalance is not counted twice.
                    self.since = Instant::now();
                }
                self.assigned.extend(partitions.iter().cloned());
            }
            RebalanceEvent::Revoked(partitions) | RebalanceEvent::Lost(partitions) => {
                partitions
                    .iter()
                    .for_each(|partition| _ = self.assigned.remove(partition));
                if self.assigned.is_empty() {
                    self.since = Instant::now();
                }
            }
        }
    }
}

/// The records that were read during a period.
#[derive(Clone, Copy, Debug)]
struct PeriodStats {
    count: Count,
    elapsed: Duration,
    /// The part of `elapsed` spent waiting for partitions to be assigned.
    joining: Duration,
}

impl PeriodStats {
    fn fetch_time(&self) -> Duration {
        self.elapsed.saturating_sub(self.joining)
    }

    /// Formats the columns after the start and end times: amounts (taken from `all`) with their
    /// rates, then times in milliseconds, then the rates while fetching.
    fn columns(&self, all: Count) -> String {
        let (mib, records) = self.count.rates(self.elapsed);
        let (fetch_mib, fetch_records) = match self.fetch_time() {
            Duration::ZERO => (0.0, 0.0),
            fetch_time => self.count.rates(fetch_time),
        };
        format!(
            "{}, {}, {}, {}, {}, {}, {}, {}",
            fixed(all.mebibytes(), 4),
            fixed(mib, 4),
            all.records,
            fixed(records, 4),
            self.joining.as_millis(),
            self.fetch_time().as_millis(),
            fixed(fetch_mib, 4),
            fixed(fetch_records, 4)
        )
    }

    fn to_json(self, kind: &str) -> Value {
        let (mib, records) = self.count.rates(self.elapsed);
        let (fetch_mib, fetch_records) = self.count.rates(self.fetch_time());
        json!({
            "type": kind,
            "records": self.count.records,
            "bytes": self.count.bytes,
            "seconds": rounded(self.elapsed.as_secs_f64()),
            "recordsPerSecond": rounded(records),
            "mebibytesPerSecond": rounded(mib),
            "rebalanceSeconds": rounded(self.joining.as_secs_f64()),
            "fetchSeconds": rounded(self.fetch_time().as_secs_f64()),
            "fetchRecordsPerSecond": rounded(fetch_records),
            "fetchMebibytesPerSecond": rounded(fetch_mib),
        })
    }
}

async fn run_benchmark(
    session: &mut Session,
    request: &PerfArgs,
    signals: &mut Signals,
) -> anyhow::Result<Exit> {
    if request.report.header && session.format() != Format::Json {
        let moments = if request.report.detailed {
            "time, threadId"
        } else {
            "start.time, end.time"
        };
        let columns = "data.consumed.in.MB, MB.sec, data.consumed.in.nMsg, nMsg.sec, \
                       rebalance.time.ms, fetch.time.ms, fetch.MB.sec, fetch.nMsg.sec";
        writeln!(session.out, "{moments}, {columns}")?;
        session.out.flush()?;
    }

    let consumer = tokio::select! {
        consumer = connect(session, request) => consumer?,
        exit = signals.next() => return Ok(exit),
    };
    let _printing = session.report_lost_brokers(consumer.cluster());
    let started = Instant::now();
    let started_at = ZonedDateTime::now();
    let joining = RebalanceTimer {
        assigned: HashSet::new(),
        since: started,
        total: Duration::ZERO,
        window: Duration::ZERO,
    };
    let joining = Arc::new(Mutex::new(joining));
    let listening = Arc::clone(&joining);
    consumer.set_rebalance_listener(Box::new(move |event| listening.lock().on_rebalance(event)));

    match &request.topics {
        Topics::One(topic) => consumer.subscribe([topic.as_str()]),
        Topics::Matching(pattern) => consumer.subscribe_pattern(pattern),
    }
    .map_err(connect::unwrap_client_error)?;

    let mut reading = ConsumeLoop {
        request,
        consumer: &consumer,
        joining: &joining,
        count: Count::default(),
    };
    let progress = progress(request);
    let ended = tokio::select! {
        outcome = reading.run(session, progress.as_ref()) => outcome.map(|()| None),
        exit = signals.next() => Ok(Some(exit)),
    };
    let elapsed = started.elapsed();
    let count = reading.count;
    if let Some(bar) = progress {
        bar.finish_and_clear();
    }

    let interrupted = ended?;
    let timed_out = count.records < request.limits.records && interrupted.is_none();
    let all = PeriodStats {
        count,
        elapsed,
        joining: joining.lock().total,
    };
    print_results(session, request, all, &started_at, timed_out)?;

    let close_timeout = if interrupted.is_some() {
        QUICK_CLOSE_TIMEOUT
    } else {
        CLOSE_TIMEOUT
    };

    tokio::select! {
        closed = consumer.close(close_timeout) => {
            if let Err(error) = closed.map_err(connect::unwrap_client_error)
                && interrupted.is_none()
            {
                return Err(error.context("the offsets were not committed"));
            }
        }
        _ = signals.next() => {}
    }

    Ok(common::exit_code(&request.limits, interrupted, timed_out))
}

fn print_results(
    session: &mut Session,
    request: &PerfArgs,
    all: PeriodStats,
    started_at: &ZonedDateTime,
    timed_out: bool,
) -> anyhow::Result<()> {
    if session.format() == Format::Json {
        let mut result = all.to_json("total");
        result["startTime"] = json!(started_at.timestamp().to_string());
        result["timedOut"] = json!(timed_out);
        print_json(session, &result)?;
    } else {
        if timed_out {
            common::print_timeout_warning(session, request.limits.timeout)?;
        }

        if !request.report.detailed {
            let ended_at = started_at.checked_add(all.elapsed)?;
            let [from, to] = [started_at, &ended_at]
                .map(|moment| request.report.date_format.format_zoned(moment));
            writeln!(session.out, "{from}, {to}, {}", all.columns(all.count))?;
        }

        if request.report.print_metrics {
            let client_id = request.config.client_id(options::CLIENT_ID);
            let read = all.count.records as f64;
            let tags = [("client-id", client_id.as_str())];
            let metrics = vec![Metric::new(
                "consumer-fetch-manager-metrics",
                "records-consumed-total",
                &tags,
                read,
            )];
            metrics::print(&mut session.out, metrics)?;
        }
    }

    Ok(session.out.flush()?)
}

/// Connects, and checks that the topic exists.
async fn connect(session: &mut Session, request: &PerfArgs) -> anyhow::Result<Consumer> {
    let consumer = connect::connect_or_defer::<Consumer>(
        session,
        &request.config,
        Some(request.limits.timeout),
    )
    .await
    .map_err(connect::unwrap_client_error)?;
    if let Topics::One(topic) = &request.topics
        && request.limits.requires_records
        && let Err(error) = consumer.partitions_for(topic).await
    {
        let error = connect::unwrap_client_error(error);
        return Err(common::topic_error(topic, error));
    }
    Ok(consumer)
}

fn progress(request: &PerfArgs) -> Option<ProgressBar> {
    let style = ProgressStyle::with_template("{spinner} {wide_bar} {percent}% {msg}").ok();
    style
        .filter(|_| request.report.shows_progress)
        .map(|style| ProgressBar::new(request.limits.records).with_style(style))
}

struct ConsumeLoop<'a> {
    request: &'a PerfArgs,
    consumer: &'a Consumer,
    joining: &'a Mutex<RebalanceTimer>,
    count: Count,
}

impl ConsumeLoop<'_> {
    /// Consumes until the record count is reached or the idle timeout expires.
    async fn run(
        &mut self,
        session: &mut Session,
        progress: Option<&ProgressBar>,
    ) -> anyhow::Result<()> {
        let began = Instant::now();
        let mut reported = began;
        let mut last_read = began;
        let mut shown = began;
        let mut before = Count::default();

        while self.count.records < self.request.limits.records
            && last_read.elapsed() <= self.request.limits.timeout
        {
            let count = &mut self.count;
            let read = self.consumer.poll_visit(POLL_TIMEOUT, |lent| {
                let record = &lent.record;
                count.records += 1;
                count.bytes += (record.key.map_or(0, <[u8]>::len)
                    + record.value.map_or(0, <[u8]>::len)) as u64;
            });
            if read.await.map_err(connect::unwrap_client_error)? == 0 {
                continue;
            }

            let now = Instant::now();
            last_read = now;

            let elapsed = now - reported;
            if elapsed >= self.request.limits.reporting_interval {
                let joining = std::mem::take(&mut self.joining.lock().window);
                if self.request.report.detailed {
                    let period = PeriodStats {
                        count: self.count.since(before),
                        elapsed,
                        joining,
                    };
                    // `suspend` prints above the progress bar without leaving a stale copy of it.
                    match progress {
                        Some(bar) => bar.suspend(|| self.window(session, &period))?,
                        None => self.window(session, &period)?,
                    }
                }

                reported = now;
                before = self.count;
            }

            if let Some(bar) = progress
                && now - shown >= REDRAW_INTERVAL
            {
                let (mib, records) = self.count.rates(began.elapsed());
                bar.set_position(self.count.records);
                bar.set_message(format!(
                    "{} records/s, {} MB/s",
                    fixed(records, 0),
                    fixed(mib, 1)
                ));
                bar.tick();
                shown = now;
            }
        }

        Ok(())
    }

    fn window(&self, session: &mut Session, window: &PeriodStats) -> anyhow::Result<()> {
        if session.format() == Format::Json {
            print_json(session, &window.to_json("window"))?;
        } else {
            let moment = self
                .request
                .report
                .date_format
                .format_zoned(&ZonedDateTime::now());
            writeln!(session.out, "{moment}, 0, {}", window.columns(self.count))?;
        }
        Ok(session.out.flush()?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_match_kafka() {
        let count = Count {
            records: 300,
            bytes: 3 << 20,
        };
        let period = PeriodStats {
            count,
            elapsed: Duration::from_secs(2),
            joining: Duration::from_millis(500),
        };
        assert_eq!(
            period.columns(count),
            "3.0000, 1.5000, 300, 150.0000, 500, 1500, 2.0000, 200.0000"
        );

        let all = Count {
            records: 900,
            bytes: 9 << 20,
        };
        assert_eq!(
            period.columns(all),
            "9.0000, 1.5000, 900, 150.0000, 500, 1500, 2.0000, 200.0000"
        );

        let joining_only = PeriodStats {
            joining: Duration::from_secs(3),
            ..period
        };
        assert!(
            joining_only
                .columns(count)
                .ends_with(", 3000, 0, 0.0000, 0.0000")
        );

        let json = period.to_json("window");
        assert_eq!(
            (&json["fetchSeconds"], &json["fetchRecordsPerSecond"]),
            (&json!(1.5), &json!(200.0))
        );
        assert_eq!(
            joining_only.to_json("total")["fetchRecordsPerSecond"],
            Value::Null
        );
    }

    #[test]
    fn rebalance_time_counts_until_a_partition_is_assigned() {
        let partition = |number| TopicPartition::new("t", number);
        let since = Instant::now()
            .checked_sub(Duration::from_secs(5))
            .expect("the machine runs for longer");
        let mut joining = RebalanceTimer {
            assigned: HashSet::new(),
            since,
            total: Duration::ZERO,
            window: Duration::ZERO,
        };
        joining.on_rebalance(&RebalanceEvent::Assigned(vec![partition(0)]));
        assert!(joining.total >= Duration::from_secs(5));
        let total = joining.total;
        joining.on_rebalance(&RebalanceEvent::Assigned(vec![partition(1)]));
        joining.on_rebalance(&RebalanceEvent::Revoked(vec![partition(0)]));
        joining.on_rebalance(&RebalanceEvent::Assigned(vec![partition(0)]));
        assert_eq!(joining.total, total, "it had one all the time");
        joining.on_rebalance(&RebalanceEvent::Lost(vec![partition(0), partition(1)]));
        assert!(joining.since > since && joining.assigned.is_empty());
    }
}
