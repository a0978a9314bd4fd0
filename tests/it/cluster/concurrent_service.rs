//! Runs `examples/concurrent_service.rs` through crashes, shutdowns and the loss of a node.

#[path = "../../../examples/concurrent_service.rs"]
#[allow(dead_code, reason = "the test calls `run` instead of `main`")]
mod example;

use std::collections::BTreeSet;
use std::thread::JoinHandle;
use std::time::Duration;

use ottla_client_core::{ClientKind, Consumer, Producer, ProducerRecord, TopicPartition};
use test_support::cluster::Cluster;
use test_support::wait::wait_until_async;
use tokio::sync::oneshot;

const RECORDS_PER_ROUND: usize = 600;

/// For each group: its name, which is also that of its output topic, and its properties.
const GROUPS: [(&str, &[&str]); 2] = [
    (
        "classic",
        &["session.timeout.ms=2000", "heartbeat.interval.ms=100"],
    ),
    ("consumer", &["group.protocol=consumer"]),
];

/// The service on a runtime of its own. Dropping this is a crash: all of its tasks stop at once.
struct Instance {
    shutdown: oneshot::Sender<()>,
    _alive: oneshot::Sender<()>,
    thread: JoinHandle<anyhow::Result<()>>,
}

impl Instance {
    fn start(servers: &str, (group, properties): (&str, &[&str])) -> Instance {
        let fixed = [servers, "in", group, group, "auto.commit.interval.ms=10"];
        let arguments = fixed
            .iter()
            .chain(properties)
            .map(|property| property.to_string());
        let arguments: Vec<String> = arguments.collect();
        let (shutdown, on_shutdown) = oneshot::channel::<()>();
        let (_alive, on_crash) = oneshot::channel::<()>();

        let thread = std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()
                .expect("a runtime");
            let stopped = async {
                if on_shutdown.await.is_err() {
                    std::future::pending::<()>().await;
                }
            };
            runtime.block_on(async {
                tokio::select! {
                    biased;
                    _ = on_crash => Ok(()),
                    outcome = example::run(&arguments, stopped) => outcome,
                }
            })
        });
        Instance {
            shutdown,
            _alive,
            thread,
        }
    }

    fn shut_down(self) {
        self.shutdown.send(()).expect("the service runs");
        let outcome = self.thread.join().expect("no panic");
        outcome.expect("a clean shutdown");
    }
}

/// The distinct records in the output topics.
struct Output {
    consumer: Consumer,
    seen: BTreeSet<(String, usize)>,
}

impl Output {
    /// Reads until each group has written this many of the numbers from `first` on.
    async fn wait_for(&mut self, first: usize, count: usize) {
        wait_until_async(format!("{count} records from {first} on"), async || {
            let polled = self.consumer.poll(Duration::from_millis(10)).await;
            for record in polled.expect("records") {
                let value = record.value.expect("a value");
                let number = String::from_utf8_lossy(&value).parse().expect("a number");
                self.seen.insert((record.topic.to_string(), number));
            }
            GROUPS.iter().all(|(group, _)| {
                let range = (group.to_string(), first)..(group.to_string(), usize::MAX);
                self.seen.range(range).count() >= count
            })
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_record_is_processed_through_crashes_and_rebalances() {
    let mut cluster = Cluster::start_with(
        "group.min.session.timeout.ms=1000\n\
         group.consumer.min.session.timeout.ms=1000\ngroup.consumer.session.timeout.ms=2000\n\
         group.consumer.min.heartbeat.interval.ms=100\ngroup.consumer.heartbeat.interval.ms=100",
    );
    for (topic, partitions) in [("in", 3), ("classic", 1), ("consumer", 1)] {
        cluster.create(topic, partitions).await;
    }
    let producer = Producer::connect(&cluster.config(ClientKind::Producer, &[]))
        .await
        .expect("connects");
    let config = cluster.config(ClientKind::Consumer, &[("auto.offset.reset", "earliest")]);
    let consumer = Consumer::new(&config).await.expect("connects");
    consumer.assign(GROUPS.map(|(group, _)| TopicPartition::new(group, 0)));
    let mut output = Output {
        consumer,
        seen: BTreeSet::new(),
    };

    let servers = cluster.bootstrap();
    let start = || GROUPS.map(|group| Instance::start(&servers, group));
    let mut running = vec![start()];
    let faults = ["crash", "join", "shutdown", "node"];
    for (round, fault) in faults.into_iter().enumerate() {
        let first = round * RECORDS_PER_ROUND;
        for number in first..first + RECORDS_PER_ROUND {
            let text = number.to_string();
            let record = ProducerRecord {
                topic: "in",
                key: Some(text.as_bytes()),
                value: Some(text.as_bytes()),
                ..Default::default()
            };
            drop(producer.send(record).await.expect("accepted"));
        }

        // The fault comes while the round's records are being processed.
        output.wait_for(first, 20).await;
        match fault {
            "crash" => running[0] = start(),
            "join" => running.push(start()),
            "shutdown" => running.remove(0).into_iter().for_each(Instance::shut_down),
            _ => cluster.take(1).kill(),
        }
    }

    output.wait_for(0, faults.len() * RECORDS_PER_ROUND).await;
    running.into_iter().flatten().for_each(Instance::shut_down);
}
