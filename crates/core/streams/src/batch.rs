//! Runs a topology on the caller's thread, over records that the caller has read.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use ottla_client_core::ConsumerRecord;
use ottla_wire::protocol::batch::Record;

use crate::background::thread_waker;
use crate::byte_store::MemoryStore;
use crate::error::StreamsError;
use crate::plan::Plan;
use crate::record::Destination;
use crate::settings::Settings;
use crate::task::Task;
use crate::topology::Topology;

/// The write buffer size at which a task flushes to its store.
const BUFFERED_BYTES: usize = 4 << 20;

/// Runs a topology once over a finite input, delivering results through closures.
///
/// A single task processes all partitions in the order given, so inputs need not be co-partitioned.
/// State and repartition topics stay in memory, caching is off, the clock is fixed at 0, and
/// nothing is sent to a broker.
pub struct Batch {
    plan: Arc<Plan>,
    /// One task and store per sub-topology.
    tasks: Vec<(Task, Arc<MemoryStore>)>,
    /// The records of repartition topics, each with the index of its sink.
    pending: VecDeque<(usize, Record)>,
    stored_bytes: usize,
}

impl Batch {
    /// Creates a batch run. Only task-level `properties`, such as error handlers, are used. Fails
    /// if the topology writes to a topic or has a global table.
    pub fn new<'a>(
        properties: impl IntoIterator<Item = (&'a str, &'a str)>,
        topology: impl FnOnce(&Topology),
    ) -> Result<Batch, StreamsError> {
        let plan = Topology::build("batch", topology)?;
        let mut settings = Settings::default();

        let description = plan.description.clone();
        if description.sinks.iter().any(|sink| !sink.internal)
            || description.subtopologies.iter().any(|part| part.global)
        {
            return Err(StreamsError::Topology(
                "a batch can neither write a topic nor have a global table".into(),
            ));
        }

        for (name, value) in properties {
            settings.set(name, value)?;
        }

        let settings = Arc::new(Settings {
            cache_bytes: 0,
            logged: false,
            max_task_idle_ms: -1,
            ..settings
        });

        let task = |subtopology| {
            let store = Arc::new(MemoryStore::default());
            let mut task = Task::new(
                plan.clone(),
                subtopology,
                0,
                settings.clone(),
                store.clone(),
                None,
            );
            task.set_async(None, thread_waker());
            (task, store)
        };

        Ok(Batch {
            tasks: (0..description.subtopologies.len()).map(task).collect(),
            plan,
            pending: VecDeque::new(),
            stored_bytes: 0,
        })
    }

    /// Processes a record through the whole topology.
    pub fn process(&mut self, record: &ConsumerRecord) -> Result<(), StreamsError> {
        let ConsumerRecord {
            offset,
            timestamp,
            key,
            value,
            headers,
            ..
        } = record.clone();

        self.deliver(
            &record.topic,
            record.partition,
            Record {
                offset,
                timestamp,
                key,
                value,
                headers,
            },
        )?;

        self.repartition()
    }

    /// Signals end of input, flushing records held by
    /// [`Within::until_end`](crate::Within::until_end).
    pub fn finish(&mut self) -> Result<(), StreamsError> {
        for turn in 0..self.plan.endings {
            for subtopology in 0..self.tasks.len() {
                self.tasks[subtopology].0.end_input(turn)?;
                self.run(subtopology)?;
                self.repartition()?;
            }
        }
        Ok(())
    }

    /// Estimates the state's memory usage. `Batch` itself enforces no limit.
    pub fn state_bytes(&self) -> usize {
        self.stored_bytes
            + self
                .tasks
                .iter()
                .map(|(task, _)| task.written_bytes())
                .sum::<usize>()
    }

    /// Pushes a record to the task that reads `topic`, and runs that task.
    fn deliver(&mut self, topic: &str, partition: i32, record: Record) -> Result<(), StreamsError> {
        let mut subtopologies = self.plan.description.subtopologies.iter().enumerate();
        let reader = subtopologies.find_map(|(id, part)| {
            Some((
                id,
                part.inputs.iter().position(|input| input.name == topic)?,
            ))
        });
        let reader = if reader.is_some() {
            reader
        } else {
            self.plan.description.matching(topic)?
        };
        let (subtopology, source) = reader.ok_or_else(|| {
            StreamsError::Topology(format!("the topology does not read the topic {topic}"))
        })?;
        let task = &mut self.tasks[subtopology].0;
        let input = task.input_for(source, topic);
        task.push_from(partition, input, record);
        self.run(subtopology)
    }

    fn repartition(&mut self) -> Result<(), StreamsError> {
        while let Some((sink, record)) = self.pending.pop_front() {
            self.deliver(&self.plan.clone().description.sinks[sink].name, 0, record)?;
        }
        Ok(())
    }

    /// Runs a task until it is idle and flushed, and queues its sink records in `pending`.
    fn run(&mut self, subtopology: usize) -> Result<(), StreamsError> {
        let (task, store) = &mut self.tasks[subtopology];
        loop {
            let is_done = task.process(0, usize::MAX)? == 0 && task.flush(0)?;
            for output in task.outputs().iter() {
                if let Destination::Sink(sink) = output.destination {
                    let key = output.key.map(Bytes::copy_from_slice);
                    let value = output.value.map(Bytes::copy_from_slice);
                    self.pending.push_back((
                        sink,
                        Record {
                            offset: 0,
                            timestamp: output.timestamp,
                            key,
                            value,
                            headers: output.headers.to_vec(),
                        },
                    ));
                }
            }

            task.outputs().clear();
            if is_done {
                break;
            } else if task.is_waiting() {
                std::thread::park();
            }
        }

        if task.written_bytes() > BUFFERED_BYTES {
            self.stored_bytes = self
                .stored_bytes
                .saturating_add_signed(store.apply(task.take_writes()));
        }

        Ok(())
    }
}
