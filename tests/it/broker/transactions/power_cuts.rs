//! Tests of transactions after a power cut, which loses a different tail of each log.

use std::path::PathBuf;

use ottla_log::storage::meta_properties::MetaProperties;
use ottla_wire::common::uuid::Uuid;
use tempfile::TempDir;
use test_support::broker::NO_SYNCS;
use test_support::files::{SyncedLogs, page_cache_file, reboot};
use test_support::wait::{eventually, wait_until};

use super::*;

const STATE_TOPIC: &str = "__transaction_state";
const QUICK_SWEEPS: &str = "transaction.abort.timed.out.transaction.cleanup.interval.ms=50";
const NO_SWEEPS: &str = "transaction.abort.timed.out.transaction.cleanup.interval.ms=3600000";

/// A single node with the topics `t` and `u`.
struct Machine {
    broker: Option<Broker>,
    dir: PathBuf,
    /// Without syncs, which is not the default, any log can lose its tail.
    syncs: bool,
    _keep: TempDir,
}

/// The state of a producer whose connection ends with the broker.
#[derive(Clone, Copy)]
struct Survivor {
    producer_id: i64,
    epoch: i16,
    sequence: i32,
    bumps_epoch: bool,
}

impl Machine {
    fn start() -> Machine {
        Machine::start_with(false)
    }

    fn start_with(syncs: bool) -> Machine {
        let (keep, dir) = data_dir();
        let mut machine = Machine {
            broker: None,
            dir,
            syncs,
            _keep: keep,
        };

        let mut connection = machine.boot(NO_SWEEPS);
        connection.create_topic("t", 1);
        connection.create_topic("u", 1);
        connection.await_coordinator(0, "g");
        wait_until("the boot is noted", || {
            page_cache_file(&machine.dir).exists()
        });
        machine
    }

    fn boot(&mut self, setting: &str) -> Connection {
        let dir = self.dir.display().to_string();
        let mut options = vec!["--data", &dir, "--override", setting];
        // The checkpoint would reveal a cut that is meant to go unnoticed.
        options.extend([
            "--override",
            "replica.high.watermark.checkpoint.interval.ms=3600000",
        ]);
        if !self.syncs {
            options.extend(["--override", NO_SYNCS]);
        }
        let broker = Broker::start_with(&options);
        self.broker.insert(broker).connect()
    }

    fn connect(&self) -> Connection {
        self.broker.as_ref().expect("it runs").connect()
    }

    fn kill(&mut self) {
        self.broker.take().expect("it runs").kill();
    }

    fn stop(&mut self) {
        assert_eq!(self.broker.take().expect("it runs").terminate(), Some(0));
    }

    fn cut_power(&mut self, synced: &SyncedLogs) {
        self.kill();
        synced.lose_later_writes();
    }

    #[cfg(target_os = "linux")]
    fn cut_unnoticed(&mut self, synced: &SyncedLogs) {
        self.kill();
        synced.cut_unnoticed();
    }
}

impl Survivor {
    fn of(producer: &Producer<'_>) -> Survivor {
        Survivor {
            producer_id: producer.producer_id,
            epoch: producer.epoch,
            sequence: producer.sequence,
            bumps_epoch: producer.bumps_epoch,
        }
    }

    /// Waits until the coordinator has loaded the id.
    fn reconnect(self, connection: &mut Connection) -> Producer<'_> {
        let mut producer = Producer {
            connection,
            id: "id",
            producer_id: self.producer_id,
            epoch: self.epoch,
            sequence: self.sequence,
            bumps_epoch: self.bumps_epoch,
        };
        wait_until("the coordinator is loaded", || !producer.state().is_empty());
        producer
    }
}

impl Producer<'_> {
    /// Adds a topic to the transaction, and sends a record to it.
    fn write(&mut self, topic: &str, value: &str) {
        if !self.bumps_epoch {
            wait_until("the partition is added", || {
                self.add(topic, &[0]) == [ErrorCode::None]
            });
        }
        // An older client gets this error in place of CONCURRENT_TRANSACTIONS.
        let error = eventually("the record is verified", || {
            Some(self.send(topic, 0, value)).filter(|error| *error != ErrorCode::NotEnoughReplicas)
        });
        assert_eq!(error, ErrorCode::None, "{value}");
    }

    fn commit(&mut self) {
        self.finish(true);
        self.wait_for("CompleteCommit");
    }

    fn commit_each(&mut self, prefix: &str, count: usize) -> Vec<String> {
        let values: Vec<String> = (0..count).map(|n| format!("{prefix}-{n}")).collect();
        for value in &values {
            self.write("t", value);
            self.commit();
        }
        values
    }
}

/// Asserts that a new producer commits, and that consumers get its records after `earlier`.
fn assert_works_again(machine: &Machine, bumps_epoch: bool, earlier: &[String]) {
    let mut connection = machine.connect();
    let later = Producer::new(&mut connection, "id", bumps_epoch).commit_each("later", 8);

    wait_until("t is stable", || {
        let end = latest_offset(&mut connection, "t", 0);
        latest_offset(&mut connection, "t", READ_COMMITTED) == end
    });
    let (values, _) = read(&mut connection, "t", READ_COMMITTED);
    assert_eq!(values, [earlier, &later].concat());
}

/// Commits `count` transactions with a second producer, which the coordinator then forgets.
fn lose_a_producer(machine: &mut Machine, bumps_epoch: bool, count: usize) -> Vec<String> {
    let mut connection = machine.connect();
    let first = Producer::new(&mut connection, "id", bumps_epoch).commit_each("first", 2);
    let synced = SyncedLogs::of(&machine.dir, STATE_TOPIC);
    let second = Producer::new(&mut connection, "id", bumps_epoch).commit_each("second", count);

    machine.cut_power(&synced);
    [first, second].concat()
}

#[test]
fn a_restarted_producer_stores_what_it_commits() {
    // With few batches the partition has all of them in its cache, and with more only the last.
    for (bumps_epoch, count) in [(false, 3), (false, 12), (true, 12)] {
        let mut machine = Machine::start();
        let earlier = lose_a_producer(&mut machine, bumps_epoch, count);

        machine.boot(NO_SWEEPS);
        assert_works_again(&machine, bumps_epoch, &earlier);
    }
}

#[test]
fn the_loss_is_still_found_after_a_later_clean_restart() {
    for bumps_epoch in [false, true] {
        let mut machine = Machine::start();
        let earlier = lose_a_producer(&mut machine, bumps_epoch, 1);
        machine.boot(NO_SWEEPS);
        machine.stop();

        machine.boot(NO_SWEEPS);
        assert_works_again(&machine, bumps_epoch, &earlier);
    }
}

#[test]
fn a_transaction_completes_although_its_partition_has_a_later_epoch() {
    let mut machine = Machine::start();
    let mut connection = machine.connect();
    let mut producer = Producer::new(&mut connection, "id", true);
    producer.write("t", "first");
    let synced = SyncedLogs::of(&machine.dir, STATE_TOPIC);
    producer.commit();
    let mut earlier = vec!["first".to_owned()];
    earlier.extend(producer.commit_each("second", 5));

    machine.cut_power(&synced);
    machine.boot(NO_SWEEPS);
    assert_works_again(&machine, true, &earlier);
}

#[test]
fn a_transaction_that_its_coordinator_has_forgotten_is_aborted() {
    for bumps_epoch in [false, true] {
        let mut machine = Machine::start();
        let mut connection = machine.connect();
        let mut producer = Producer::new(&mut connection, "id", bumps_epoch);
        let earlier = producer.commit_each("first", 1);
        let synced = SyncedLogs::of(&machine.dir, STATE_TOPIC);
        producer.write("t", "forgotten");
        // The offsets' partition joins the transaction by itself only in the newer protocol.
        producer.bumps_epoch = true;
        assert_eq!(producer.commit_offset("g", "t", 7), ErrorCode::None);

        machine.cut_power(&synced);
        let mut connection = machine.boot(QUICK_SWEEPS);
        let offset = eventually("the group's offsets are stable", || {
            committed_offset(&mut connection, "g", "t", true).ok()
        });
        assert_eq!(offset, -1);
        assert_works_again(&machine, bumps_epoch, &earlier);
    }
}

#[test]
fn a_commit_fails_if_the_coordinator_has_forgotten_one_of_its_partitions() {
    for (bumps_epoch, sweeps) in [(false, NO_SWEEPS), (true, NO_SWEEPS), (false, QUICK_SWEEPS)] {
        let mut machine = Machine::start();
        let mut connection = machine.connect();
        let mut producer = Producer::new(&mut connection, "id", bumps_epoch);
        producer.write("u", "remembered");
        let synced = SyncedLogs::of(&machine.dir, STATE_TOPIC);
        producer.sequence = 0;
        producer.write("t", "forgotten");
        let survivor = Survivor::of(&producer);

        machine.cut_power(&synced);
        let mut connection = machine.boot(sweeps);
        if sweeps == QUICK_SWEEPS {
            wait_until("the transaction is aborted in t", || {
                latest_offset(&mut connection, "t", READ_COMMITTED) == 2
            });
        }
        let ended = survivor.reconnect(&mut connection).end(true);
        assert_eq!(ended.error_code, ErrorCode::ProducerFenced.code());

        machine.stop();
        let mut connection = machine.boot(QUICK_SWEEPS);
        assert_works_again(&machine, bumps_epoch, &[]);
        assert_eq!(read(&mut connection, "u", READ_COMMITTED), (vec![], 2));
    }
}

/// Writes to `t` and `u` in a transaction, and returns its producer and the state of `u` before.
fn open_transaction(machine: &Machine, bumps_epoch: bool) -> (Survivor, SyncedLogs) {
    let mut connection = machine.connect();
    let mut producer = Producer::new(&mut connection, "id", bumps_epoch);
    producer.write("t", "debit");
    let synced = SyncedLogs::of(&machine.dir, "u");
    producer.sequence = 0;
    producer.write("u", "credit");
    (Survivor::of(&producer), synced)
}

#[test]
fn a_commit_fails_if_a_partition_has_lost_its_records() {
    // A synced transaction log is not suspect itself.
    for (bumps_epoch, syncs_state) in [(false, false), (true, false), (true, true)] {
        let mut machine = Machine::start_with(syncs_state);
        if syncs_state {
            let address = machine
                .broker
                .as_ref()
                .expect("it runs")
                .address
                .to_string();
            let config = "flush.messages=1000000";
            let alter = ["--alter", "--topic", "u", "--add-config", config];
            let arguments = [&["--bootstrap-server", &address][..], &alter].concat();
            test_support::programs::tool("kafka-configs", &arguments);
        }
        let (survivor, synced) = open_transaction(&machine, bumps_epoch);

        machine.cut_power(&synced);
        let mut connection = machine.boot(NO_SWEEPS);
        let ended = survivor.reconnect(&mut connection).end(true);
        assert_eq!(ended.error_code, ErrorCode::ProducerFenced.code());
        assert_works_again(&machine, bumps_epoch, &[]);
    }
}

#[test]
fn a_power_failure_of_a_node_with_default_settings_fences_nobody() {
    let mut machine = Machine::start_with(true);
    let (survivor, _) = open_transaction(&machine, true);

    machine.kill();
    reboot(&machine.dir);
    let mut connection = machine.boot(NO_SWEEPS);
    survivor.reconnect(&mut connection).commit();
    assert_eq!(read(&mut connection, "u", READ_COMMITTED).0, ["credit"]);
}

#[test]
fn an_added_log_directory_fences_nobody() {
    let mut machine = Machine::start_with(true);
    let (survivor, _) = open_transaction(&machine, true);

    machine.stop();
    let (_keep, added) = data_dir();
    let meta = MetaProperties {
        directory_id: Some(Uuid::from_u128(1_000)),
        ..MetaProperties::read(&machine.dir)
            .expect("read")
            .expect("formatted")
    };
    std::fs::create_dir_all(&added).expect("created");
    meta.write(&added, "now").expect("written");

    let log_dirs = format!("log.dirs={},{}", machine.dir.display(), added.display());
    let broker = Broker::start_with(&["--override", &log_dirs]);
    let mut connection = broker.connect();
    survivor.reconnect(&mut connection).commit();
    assert_eq!(read(&mut connection, "u", READ_COMMITTED).0, ["credit"]);
}

#[test]
#[cfg(target_os = "linux")]
fn records_whose_abort_marker_is_lost_do_not_join_the_next_transaction() {
    let mut machine = Machine::start();
    let mut connection = machine.connect();
    let mut producer = Producer::new(&mut connection, "id", true);
    producer.write("t", "aborted");
    let synced = SyncedLogs::of(&machine.dir, "t");
    producer.finish(false);
    producer.wait_for("CompleteAbort");
    let survivor = Survivor::of(&producer);

    machine.cut_unnoticed(&synced);
    let mut connection = machine.boot(NO_SWEEPS);
    let committed = survivor.reconnect(&mut connection).commit_each("next", 1);
    assert_eq!(read(&mut connection, "t", READ_COMMITTED).0, committed);
}

#[test]
#[cfg(target_os = "linux")]
fn a_crash_that_loses_nothing_disturbs_no_producer() {
    for bumps_epoch in [false, true] {
        let mut machine = Machine::start();
        let mut connection = machine.connect();
        let mut producer = Producer::new(&mut connection, "id", bumps_epoch);
        producer.write("t", "open");
        let survivor = Survivor::of(&producer);
        // An orphan shows when the sweeps have looked at the open transaction too.
        let mut other = Producer::new(&mut connection, "other", true);
        other.write("u", "orphan");
        let synced = SyncedLogs::of(&machine.dir, "u");
        other.commit();

        machine.cut_unnoticed(&synced);
        let mut connection = machine.boot(QUICK_SWEEPS);
        wait_until("the orphan is aborted", || {
            latest_offset(&mut connection, "u", READ_COMMITTED) == 2
        });
        let mut producer = survivor.reconnect(&mut connection);
        producer.write("t", "continued");
        producer.commit();
        let zombie = Survivor::of(&producer);

        assert_works_again(
            &machine,
            bumps_epoch,
            &["open", "continued"].map(String::from),
        );
        let ended = zombie.reconnect(&mut connection).end(true);
        assert_eq!(ended.error_code, ErrorCode::ProducerFenced.code());
    }
}

#[test]
fn a_clean_restart_keeps_a_running_producer_and_its_producer_id() {
    let mut machine = Machine::start();
    let mut connection = machine.connect();
    let mut producer = Producer::new(&mut connection, "id", true);
    producer.write("t", "open");
    let survivor = Survivor::of(&producer);

    machine.stop();
    reboot(&machine.dir);
    let mut connection = machine.boot(NO_SWEEPS);
    let mut producer = survivor.reconnect(&mut connection);
    producer.commit();
    let before = Survivor::of(&producer);

    let after = Producer::new(&mut connection, "id", true);
    assert_eq!(after.producer_id, before.producer_id);
    assert_eq!(after.epoch, before.epoch + 1);
    assert_works_again(&machine, true, &["open".to_owned()]);
}
