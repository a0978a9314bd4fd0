//! `--print-offsets` prints where each record was stored.
//!
//! Invariant: lines are printed in input order, although partitions are acknowledged in any order.
//! A record that was not delivered has no line.

use std::io::{self, Write};

use anyhow::Context;
use ottla_cli::output::{Format, or_dash};
use ottla_cli::session::Session;
use ottla_client_core::TopicPartition;
use ottla_client_core::producer::{Delivery, RecordMetadata};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

/// How many records may wait to be printed before sending pauses.
const QUEUE_CAPACITY: usize = 64 << 10;
/// The most lines that are written at once.
const LINES_PER_WRITE: usize = 1024;

/// Prints from a thread of its own, so that neither waiting for input delays the output nor a slow
/// reader of the output blocks the producer's task.
pub(super) struct OffsetPrinter {
    queue: mpsc::Sender<(u64, Delivery)>,
    thread: JoinHandle<io::Result<()>>,
}

impl OffsetPrinter {
    /// Takes the session's standard output.
    pub(super) fn start(session: &mut Session) -> OffsetPrinter {
        let format = session.format();
        let mut out = std::mem::replace(&mut session.out, Box::new(io::sink()));

        let (queue, mut queued) = mpsc::channel::<(u64, Delivery)>(QUEUE_CAPACITY);
        let print_all = async move {
            let mut deliveries = Vec::new();
            while queued.recv_many(&mut deliveries, LINES_PER_WRITE).await > 0 {
                let mut text = String::new();
                for (line, delivery) in deliveries.drain(..) {
                    if let Ok(stored) = delivery.wait().await {
                        text += &describe(format, line, &stored);
                    }
                }
                out.write_all(text.as_bytes())?;
                out.flush()?;
            }
            Ok(())
        };

        let thread = tokio::task::spawn_blocking(|| Handle::current().block_on(print_all));
        OffsetPrinter { queue, thread }
    }

    /// Queues the record of an input line. Sending continues if the output has failed.
    pub(super) async fn add(&self, line: u64, delivery: Delivery) {
        let _ = self.queue.send((line, delivery)).await;
    }

    /// Waits until all queued records are printed.
    pub(super) async fn finish(self) -> anyhow::Result<()> {
        drop(self.queue);
        match self.thread.await? {
            // The reader, such as `head`, has seen enough.
            Err(error) if ottla_sys::streams::is_closed_pipe(&error) => Ok(()),
            printed => printed.context("cannot print the offsets"),
        }
    }
}

/// Waits for a typed record, so that its offset appears before the next prompt.
pub(super) async fn print_typed(session: &mut Session, line: u64, delivery: Delivery) {
    let notice = "the record is not delivered yet; press Ctrl-C to quit";
    if let Ok(stored) = session
        .with_notice("Sending", notice, delivery.wait())
        .await
    {
        print(session, line, &stored);
    }
}

/// Prints a record for which the caller has waited. Sending continues if the output has failed,
/// and the session reports that when it flushes the output at the end.
pub(super) fn print(session: &mut Session, line: u64, stored: &RecordMetadata) {
    let text = describe(session.format(), line, stored);
    let _ = session.out.write_all(text.as_bytes());
    let _ = session.out.flush();
}

fn describe(format: Format, line: u64, stored: &RecordMetadata) -> String {
    let TopicPartition { topic, partition } = &stored.topic_partition;
    if format != Format::Json {
        return format!("{topic}:{partition}:{}\n", or_dash(&stored.offset));
    }

    let object = serde_json::json!({
        "line": line,
        "topic": topic,
        "partition": partition,
        "offset": stored.offset,
        "timestamp": stored.timestamp,
    });
    format!("{object}\n")
}
