//! Writes and deletes the keys of [`TABLE_TOPIC`] in transactions, under a series of transactional
//! IDs. It also stores offsets and deletes their groups, so that `__consumer_offsets` gets
//! transaction markers and tombstones too.

use std::collections::VecDeque;
use std::time::Duration;

use anyhow::Result;
use ottla_client_core::{Admin, ClientKind, Producer, ProducerRecord, RecordHeader};
use ottla_wire::common::random::Random;

use super::{ClientTask, TABLE_TOPIC, offset_groups, pause, send_offsets, updater_ids};
use crate::chance::pick;

/// The table stays small, so that every pass of the cleaner finds it dirty enough.
const MAX_KEYS: usize = 5;

/// More than a broker writes back at once.
const LARGE_RECORD_BYTES: usize = 520 << 10;

struct Updater<'a> {
    task: &'a ClientTask,
    random: Random,
    /// The keys that this process has written and not deleted, oldest first.
    keys: VecDeque<String>,
    transactions: i64,
}

pub(super) async fn update_table(task: &ClientTask) -> Result<()> {
    let mut updater = Updater {
        task,
        random: Random::from_entropy(),
        keys: VecDeque::new(),
        transactions: 0,
    };
    loop {
        let id = pick(&mut updater.random, &updater_ids());
        updater.work_as(&id).await?;
    }
}

impl Updater<'_> {
    /// Runs a few transactions with a new producer.
    async fn work_as(&mut self, id: &str) -> Result<()> {
        let properties = [
            ("transactional.id", id),
            ("transaction.timeout.ms", "15000"),
            ("max.block.ms", "10000"),
            ("delivery.timeout.ms", "10000"),
            ("linger.ms", "0"),
        ];
        let config = self.task.config(ClientKind::Producer, &properties)?;
        let producer = Producer::connect(&config).await?;
        producer.init_transactions().await?;
        for _ in 0..=self.random.below(8) {
            self.run_transaction(&producer, id).await?;
        }

        if self.random.one_in(2) {
            // The groups may not exist, and their deletion need not succeed.
            let admin = Admin::new(producer.cluster().clone());
            admin.delete_groups(&offset_groups(id)).await;
        }
        // Every record has its result, and faults may keep the close from ending in time.
        drop(producer.close(Duration::from_secs(2)).await);
        Ok(())
    }

    /// Writes, overwrites or deletes one key.
    async fn run_transaction(&mut self, producer: &Producer, id: &str) -> Result<()> {
        self.transactions += 1;
        let value = format!("{}-{}", self.task.name, self.transactions);
        let deletes = self.keys.len() >= MAX_KEYS;
        let key = match self.keys.front() {
            Some(oldest) if deletes || self.random.one_in(3) => oldest.clone(),
            _ => value.clone(),
        };
        // A large record that stays would keep the table from ever being dirty enough.
        let aborts = self.random.one_in(3);
        let padding = (aborts && self.random.one_in(30)).then(|| RecordHeader {
            key: "padding".into(),
            value: Some(vec![0; LARGE_RECORD_BYTES].into()),
        });
        let record = ProducerRecord {
            topic: TABLE_TOPIC,
            partition: Some(0),
            key: Some(key.as_bytes()),
            value: (!deletes).then_some(value.as_bytes()),
            headers: padding.as_slice(),
            ..Default::default()
        };

        producer.begin_transaction()?;
        producer.send(record).await?.await?;
        send_offsets(producer, id, self.transactions).await?;
        // A transaction is open most of the time, so most faults meet one.
        pause(&mut self.random, 1400).await;
        if aborts {
            return Ok(producer.abort_transaction().await?);
        }
        producer.commit_transaction().await?;

        if deletes {
            self.keys.pop_front();
        } else if key == value {
            // A new key equals its first value.
            self.keys.push_back(key);
        }
        Ok(())
    }
}
