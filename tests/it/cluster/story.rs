//! What the logs of a cluster tell about a bad day.

use std::fs::File;
use std::process::Stdio;

use ottla::protocol::messages::CreateTopicsRequest;
use ottla::protocol::messages::create_topics_request::CreatableTopic;
use rustix::process::Signal;

use super::*;

const ALL: &[i32] = &[1, 2, 3];
const SECRET: &str = "hunter2";

impl Cluster {
    /// Returns the command for a node that appends its log to a file.
    fn logging_command(&self, id: i32) -> std::process::Command {
        let log = File::options().create(true).append(true).open(self.dir.path().join(format!("{id}.log"))).expect("opened");
        let mut command = command(&["--config", &self.nodes[id as usize - 1].properties.display().to_string()]);
        command.env("KAFKA_LOG", "info").stderr(log);
        command
    }

    fn start_logging(&mut self, ids: &[i32]) {
        let commands: Vec<_> = ids.iter().map(|&id| self.logging_command(id)).collect();
        let starts: Vec<_> = commands.into_iter().map(|mut it| std::thread::spawn(move || Broker::start_command(&mut it))).collect();
        for (&id, start) in ids.iter().zip(starts) {
            self.nodes[id as usize - 1].process = Some(start.join().expect("started"));
        }
    }

    fn logs(&self, ids: &[i32]) -> String {
        ids.iter().map(|id| std::fs::read_to_string(self.dir.path().join(format!("{id}.log"))).expect("a log")).collect()
    }

    /// Waits until one of these nodes has logged a line with all the `parts`.
    #[track_caller]
    fn logged(&self, ids: &[i32], parts: &[&str]) {
        let end = Instant::now() + PATIENCE;
        loop {
            let logs = self.logs(ids);
            if logs.lines().any(|line| parts.iter().all(|part| line.contains(part))) {
                return;
            }
            assert!(Instant::now() < end, "no line with {parts:?} in\n{logs}");
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    fn tool(&self, name: &str, words: &str) -> String {
        let servers = self.bootstrap();
        tool(name, &["--bootstrap-server", servers.as_str()].into_iter().chain(words.split(' ')).collect::<Vec<_>>())
    }

    fn active_controller(&self) -> i32 {
        let status = self.tool("kafka-metadata-quorum", "describe --status");
        status.split_whitespace().skip_while(|word| *word != "LeaderId:").nth(1).and_then(|id| id.parse().ok()).expect("a leader")
    }
}

fn logging_cluster() -> Cluster {
    let mut cluster = Cluster::planned();
    (1..=3).for_each(|id| cluster.format(id));
    cluster.start_logging(ALL);
    cluster
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_logs_tell_a_bad_day() {
    let mut cluster = logging_cluster();
    cluster.logged(ALL, &["registered broker 2 with epoch", "the broker is new"]);
    cluster.logged(ALL, &["following node", "which leads the metadata quorum"]);
    cluster.create("t", 6).await;
    cluster.whole("t").await;
    cluster.logged(ALL, &["created topic t with 6 partitions and replication factor 3", "the request CreateTopics", "partitions=6"]);

    cluster.tool("kafka-configs", "--alter --entity-type brokers --entity-default --add-config num.replica.fetchers=2");
    cluster.logged(ALL, &["set the config num.replica.fetchers of all brokers to 2"]);
    cluster.logged(&[1], &["WARN", "num.replica.fetchers=2 counts only after a restart"]);
    cluster
        .tool("kafka-configs", &format!("--alter --entity-type users --entity-name alice --add-config SCRAM-SHA-256=[password={SECRET}]"));
    cluster.logged(ALL, &["set the password of alice for SCRAM-SHA-256"]);
    for (change, deed) in [("--add-config cordoned.log.dirs=*", "cordoned"), ("--delete-config cordoned.log.dirs", "reopened")] {
        cluster.tool("kafka-configs", &format!("--alter --entity-type brokers --entity-name 1 {change}"));
        cluster.logged(ALL, &[&format!("{deed} the log directory"), "of broker 1"]);
    }

    let paused = cluster.active_controller() % 3 + 1;
    let process = cluster.take(paused);
    process.signal(Signal::STOP);
    // A shorter pause is not reported.
    tokio::time::sleep(Duration::from_millis(3200)).await;
    cluster.logged(ALL, &["WARN", &format!(" fenced broker {paused}; "), "shrank the ISR of", "no heartbeat for 3000 ms"]);
    process.signal(Signal::CONT);
    cluster.nodes[paused as usize - 1].process = Some(process);
    cluster.logged(&[paused], &["WARN", "this node was paused for at least"]);
    cluster.logged(&[paused], &["the controller has fenced this broker"]);
    cluster.logged(ALL, &["expanded the ISR of", "reported who keeps up"]);
    cluster.whole("t").await;

    let killed = cluster.active_controller();
    cluster.take(killed).kill();
    cluster.logged(ALL, &["leading the metadata quorum", &format!("cause=\"node {killed} ")]);
    cluster.logged(ALL, &["WARN", &format!(" fenced broker {killed}")]);
    cluster.logged(ALL, &["WARN", "could not connect to", "refused"]);
    cluster.start_logging(&[killed]);
    cluster.logged(&[killed], &["the controller has unfenced this broker"]);
    cluster.logged(ALL, &[&format!("registered broker {killed} "), "after an unclean stop"]);
    cluster.whole("t").await;

    cluster.tool("kafka-topics", "--delete --topic t");
    cluster.logged(ALL, &["deleted topic t with 6 partitions"]);
    assert_eq!(cluster.take(killed).terminate(), Some(0));
    cluster.logged(ALL, &["INFO", &format!(" fenced broker {killed}"), "the broker is stopping"]);
    let logs = cluster.logs(ALL);
    assert!(!logs.contains(SECRET) && !logs.contains("has no effect") && !logs.contains("the ISR is"), "{logs}");
}

#[test]
fn a_decision_without_a_majority_is_not_claimed() {
    let mut cluster = logging_cluster();
    let leader = cluster.active_controller();
    let last = cluster.take(leader);
    let mut connection = last.connect();
    for &id in ALL.iter().filter(|&&id| id != leader) {
        cluster.take(id).kill();
    }
    let topic = CreatableTopic { name: "ghost".to_owned(), num_partitions: 1, replication_factor: 1, ..Default::default() };
    let response = connection.call(&CreateTopicsRequest { topics: vec![topic], timeout_ms: 1000, ..Default::default() }, 7);
    assert_ne!(response.topics[0].error_code, 0);
    cluster.logged(&[leader], &["no longer leading the metadata quorum"]);
    let log = cluster.logs(&[leader]);
    assert!(!log.contains("created topic ghost"), "{log}");
}

#[test]
fn a_node_of_another_cluster_says_so() {
    let mut cluster = Cluster::planned();
    (1..=2).for_each(|id| cluster.format(id));
    tool("kafka-storage", &["format", "-t", "AAAAAAAAAAAAAAAAAAAHCQ", "-c", &cluster.nodes[2].properties.display().to_string()]);
    let _stranger = probes::Waiting(cluster.logging_command(3).stdout(Stdio::null()).spawn().expect("started"));
    cluster.start_logging(&[1, 2]);
    cluster.logged(&[3], &["cannot work with the controller at 127.0.0.1:", "it has another cluster.id"]);
}
