//! The copy loop: moves batches from a source to a sink, and retries after transient failures.

use std::cell::Cell;

use super::file_sink::FileSink;
use super::select::PartitionChunk;
use super::source::Source;
use super::topic::RetryBackoff;
use super::topic_sink::TopicSink;

pub enum Sink<'a> {
    Topic(&'a mut TopicSink),
    File(&'a mut FileSink),
}

#[derive(Clone, Copy, Debug, Default)]
pub struct CopyProgress {
    pub records: u64,
    pub bytes: u64,
    /// The number of source offsets left to read.
    pub left: u64,
}

impl Sink<'_> {
    /// Returns the source offset to resume from for each partition.
    fn positions(&self) -> Vec<i64> {
        let position = |partition| match self {
            Sink::Topic(sink) => sink.position(partition),
            Sink::File(sink) => sink.position(partition),
        };
        (0..).map_while(position).collect()
    }

    /// Writes one round of batches. Adds confirmed records to `tally`, even on failure.
    async fn write(
        &mut self,
        pieces: Vec<PartitionChunk>,
        tally: &mut CopyProgress,
    ) -> anyhow::Result<()> {
        // Yield so that the next fetch is sent before this round is processed.
        tokio::task::yield_now().await;
        let (result, (records, bytes)) = match self {
            Sink::Topic(sink) => (sink.write(pieces).await, sink.take_confirmed_counts()),
            Sink::File(sink) => (Ok(()), sink.write(pieces)?),
        };
        (tally.records, tally.bytes) = (tally.records + records, tally.bytes + bytes);
        result
    }
}

/// Copies up to the source's end offsets, or until the end of the round in which `stops` is set.
/// All sink partitions must be started. `show` receives the progress after each round.
pub async fn run_copy(
    source: &mut Source,
    mut sink: Sink<'_>,
    mut backoff: RetryBackoff,
    stops: &Cell<bool>,
    show: &dyn Fn(CopyProgress),
) -> anyhow::Result<()> {
    let mut tally = CopyProgress {
        left: source.count_remaining(&sink.positions()),
        ..CopyProgress::default()
    };

    if let Sink::Topic(sink) = &mut sink {
        // Do not count the records that planning found in the target: an earlier run wrote them.
        sink.take_confirmed_counts();
    }

    while tally.left > 0 && !stops.get() {
        let before = tally.left;
        let attempt = async {
            if let Sink::Topic(sink) = &mut sink {
                sink.settle().await?;
                sink.check_sole_writer()?;
            }

            source.seek(&sink.positions()).await?;
            let mut round = source.next().await?;
            loop {
                // Read the next round while this one is written.
                let (next, written) = tokio::join!(source.next(), sink.write(round, &mut tally));
                tally.left = source.count_remaining(&sink.positions());
                show(tally);
                round = written.and(next)?;
                if round.is_empty() || stops.get() {
                    return anyhow::Ok(());
                }
            }
        };

        match attempt.await {
            Ok(()) => break,
            Err(error) => {
                if tally.left < before {
                    backoff.succeeded();
                }
                backoff.pause(error).await?;
            }
        }
    }

    if let Sink::Topic(sink) = sink {
        sink.journal.sync()
    } else {
        Ok(())
    }
}
