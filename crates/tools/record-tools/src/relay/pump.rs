//! Moves rounds from a source to a sink until the end, and starts again after a failure that may pass.

use std::cell::Cell;

use super::file_sink::FileSink;
use super::select::Piece;
use super::source::Source;
use super::topic::Patience;
use super::topic_sink::TopicSink;

pub enum Sink<'a> {
    Topic(&'a mut TopicSink),
    File(&'a mut FileSink),
}

/// How far a run has come.
#[derive(Clone, Copy, Debug, Default)]
pub struct Tally {
    pub records: u64,
    pub bytes: u64,
    /// The number of the source's offsets that are still to be read.
    pub left: u64,
}

impl Sink<'_> {
    /// Returns the source's offset at which each partition continues.
    fn positions(&self) -> Vec<i64> {
        let position = |partition| match self {
            Sink::Topic(sink) => sink.position(partition),
            Sink::File(sink) => sink.position(partition),
        };
        (0..).map_while(position).collect()
    }

    /// Writes a round. Adds what has arrived to the tally, even if the rest fails.
    async fn write(&mut self, pieces: Vec<Piece>, tally: &mut Tally) -> anyhow::Result<()> {
        // This lets the fetch of the next round leave before the work on this one begins.
        tokio::task::yield_now().await;
        let (result, (records, bytes)) = match self {
            Sink::Topic(sink) => (sink.write(pieces).await, sink.take_arrived()),
            Sink::File(sink) => (Ok(()), sink.write(pieces)?),
        };
        (tally.records, tally.bytes) = (tally.records + records, tally.bytes + bytes);
        result
    }
}

/// Copies until the source's ends, or until the round in which `stops` is set. The sink must have
/// begun all partitions. `show` gets the tally after each round.
pub async fn pump(
    source: &mut Source,
    mut sink: Sink<'_>,
    mut patience: Patience,
    stops: &Cell<bool>,
    show: &dyn Fn(Tally),
) -> anyhow::Result<()> {
    let mut tally = Tally { left: source.left_after(&sink.positions()), ..Tally::default() };
    if let Sink::Topic(sink) = &mut sink {
        // What the plan has found in the target belongs to an earlier run.
        sink.take_arrived();
    }
    while tally.left > 0 && !stops.get() {
        let before = tally.left;
        let attempt = async {
            if let Sink::Topic(sink) = &mut sink {
                sink.settle().await?;
                sink.check_alone()?;
            }
            source.seek(&sink.positions()).await?;
            let mut round = source.next().await?;
            loop {
                let (next, written) = tokio::join!(source.next(), sink.write(round, &mut tally));
                tally.left = source.left_after(&sink.positions());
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
                    patience.succeeded();
                }
                patience.pause(error).await?;
            }
        }
    }
    if let Sink::Topic(sink) = sink { sink.journal.sync() } else { Ok(()) }
}
