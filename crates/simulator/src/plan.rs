//! The cluster configuration of a run: machines, settings and topics, chosen by the seed from
//! realistic options. Kafka's intervals are scaled down, so periodic tasks run more often.

use ottla_wire::common::random::Random;
use ottla_wire::common::uuid::Uuid;

use crate::chance::pick;
use crate::kernel::disk::Health;
use crate::kernel::network::{Host, address_of};
use crate::load::{
    DELIVERY_COUNT_LIMIT, INPUT_TOPIC, OUTPUT_TOPIC, Role, SMALL_FETCH_BYTES, TABLE_TOPIC,
};
use crate::store::{STORE, STORE_PORT};

pub(crate) const BROKER_PORT: u16 = 9092;
pub(crate) const CONTROLLER_PORT: u16 = 9093;

pub(crate) const MIN_INSYNC_REPLICAS: usize = 2;
pub(crate) const OFFSETS_PARTITIONS: i32 = 2;

/// A topic with enough partitions on two brokers to exceed every threshold that changes a node's
/// behavior. The highest is 250, for batched leadership handover.
pub(crate) const WIDE_TOPIC: &str = "crowd";
pub(crate) const WIDE_PARTITIONS: usize = 260;

pub(crate) struct Topic {
    pub(crate) name: &'static str,
    pub(crate) partitions: i32,
    pub(crate) replication_factor: u8,
    pub(crate) config: Option<&'static str>,
}

pub(crate) const TOPICS: [Topic; 7] = [
    Topic {
        name: INPUT_TOPIC,
        partitions: 2,
        replication_factor: 3,
        config: None,
    },
    Topic {
        name: OUTPUT_TOPIC,
        partitions: 2,
        replication_factor: 3,
        config: None,
    },
    Topic {
        name: "compacted",
        partitions: 1,
        replication_factor: 3,
        config: Some("cleanup.policy=compact"),
    },
    Topic {
        name: "synced",
        partitions: 1,
        replication_factor: 3,
        config: Some("flush.messages=1"),
    },
    Topic {
        name: "plain",
        partitions: 1,
        replication_factor: 3,
        config: None,
    },
    Topic {
        name: "single",
        partitions: 1,
        replication_factor: 1,
        config: None,
    },
    Topic {
        name: TABLE_TOPIC,
        partitions: 1,
        replication_factor: 3,
        config: Some("cleanup.policy=compact"),
    },
];

const CLIENTS: [Role; 4] = [Role::Writer, Role::Reader, Role::Copier(1), Role::Copier(2)];

/// The tiered storage settings of a run.
#[derive(Clone, Debug)]
pub(crate) struct Tiering {
    /// The topics that start out tiered. Faults may toggle tiering later.
    pub(crate) topics: Vec<&'static str>,
    /// Whether tiering is enabled only after the topics have records.
    pub(crate) has_backlog: bool,
    /// The name and value of the topics' local retention config.
    pub(crate) local_retention: (&'static str, u64),
    settings: Vec<(&'static str, &'static str)>,
}

impl Tiering {
    fn new(random: &mut Random, first_offset: i64) -> Tiering {
        // Usually keep the cache short-lived, so that it does not mask object store faults.
        let cache_ms = pick(random, &["3000", "3000", "600000"]);
        Tiering {
            topics: [INPUT_TOPIC, OUTPUT_TOPIC, "plain"]
                .into_iter()
                .chain(
                    ["synced", "single"]
                        .into_iter()
                        .filter(|_| random.one_in(2)),
                )
                .collect(),
            // A tiered log's start offset is not taken from segment names, so enable tiering later
            // if nonzero.
            has_backlog: random.one_in(5) || first_offset > 0,
            local_retention: pick(
                random,
                &[
                    ("local.retention.ms", 1),
                    ("local.retention.ms", 2000),
                    ("local.retention.bytes", 1000),
                ],
            ),
            settings: vec![
                (
                    "rsm.config.chunk.size",
                    pick(random, &["300", "2000", "4194304"]),
                ),
                ("rsm.config.fetch.manifest.cache.retention.ms", cache_ms),
                ("rsm.config.fetch.indexes.cache.retention.ms", cache_ms),
                ("rsm.config.fetch.chunk.cache.retention.ms", cache_ms),
                ("remote.log.index.file.cache.ttl.ms", cache_ms),
                (
                    "rsm.config.compression.enabled",
                    pick(random, &["false", "false", "true"]),
                ),
                (
                    "rlmm.config.remote.log.metadata.topic.num.partitions",
                    pick(random, &["1", "2"]),
                ),
                (
                    "remote.log.index.file.cache.total.size.bytes",
                    pick(random, &["2000", "1000000"]),
                ),
                ("remote.log.delete.delay.ms", pick(random, &["0", "4000"])),
                (
                    "follower.fetch.last.tiered.offset.enable",
                    pick(random, &["false", "true"]),
                ),
                (
                    "remote.backup.enable",
                    pick(random, &["false", "false", "true"]),
                ),
            ],
        }
    }
}

#[derive(Clone, Debug)]
pub(crate) struct ClusterPlan {
    pub(crate) cluster_id: Uuid,
    /// The controllers' node IDs, which double as host numbers.
    pub(crate) controllers: Vec<Host>,
    pub(crate) brokers: Vec<Host>,
    /// The directory IDs of the initial voters, if the quorum is dynamic.
    pub(crate) dynamic_quorum: Option<Vec<Uuid>>,
    pub(crate) data_disks: usize,
    pub(crate) has_metadata_disk: bool,
    /// Whether the disks are in `/etc/fstab`. Otherwise a node tracks them in a state folder.
    pub(crate) has_fstab: bool,
    /// The features that are not at their default levels.
    pub(crate) features: Vec<&'static str>,
    pub(crate) syncs_all: bool,
    has_hang_timeout: bool,
    /// The offset at which the topics begin.
    pub(crate) first_offset: i64,
    pub(crate) max_open_files: u64,
    pub(crate) worker_threads: &'static str,
    pub(crate) group_protocol: &'static str,
    /// The workload clients. Some runs omit groups and transactions, which dominate the run time.
    pub(crate) clients: Vec<Role>,
    pub(crate) tiering: Option<Tiering>,
    /// Whether the controller's balancer moves replicas, rather than only advising.
    pub(crate) balances: bool,
    settings: Vec<(&'static str, u64)>,
}

impl ClusterPlan {
    pub(crate) fn new(random: &mut Random) -> ClusterPlan {
        let layouts: [(&[Host], &[Host]); 5] = [
            (&[1], &[1, 2, 3]),
            (&[1, 2, 3], &[1, 2, 3]),
            (&[1, 2, 3], &[1, 2, 3, 4]),
            (&[9], &[1, 2, 3]),
            (&[7, 8, 9], &[1, 2, 3]),
        ];

        let (controllers, brokers) = pick(random, &layouts);
        let checkpoint_ms = pick(random, &[3000, 20_000, 60_000]);
        let mut clients = CLIENTS[..pick(random, &[1, 2, 4, 4])].to_vec();
        clients.extend(random.one_in(3).then_some(Role::Sharer));

        ClusterPlan {
            cluster_id: Uuid::random(random),
            dynamic_quorum: random
                .one_in(2)
                .then(|| controllers.iter().map(|_| Uuid::random(random)).collect()),
            controllers: controllers.to_vec(),
            brokers: brokers.to_vec(),
            data_disks: pick(random, &[1, 2, 2, 2]),
            has_metadata_disk: !random.one_in(3),
            has_fstab: random.one_in(2),
            features: [
                "eligible.leader.replicas.version=0",
                "transaction.version=1",
            ]
            .into_iter()
            .filter(|_| random.one_in(3))
            .collect(),
            syncs_all: random.one_in(5),
            has_hang_timeout: random.one_in(8),
            first_offset: pick(random, &[0, 0, 0, 0, (1 << 31) - 40, (1 << 32) - 40]),
            max_open_files: pick(random, &[200, 4096]),
            worker_threads: pick(random, &["1", "2"]),
            group_protocol: pick(random, &["classic", "consumer"]),
            clients,
            tiering: None,
            balances: false,
            settings: vec![
                ("log.roll.ms", pick(random, &[1500, 5000, 15_000])),
                ("log.flush.offset.checkpoint.interval.ms", checkpoint_ms),
                (
                    "log.flush.start.offset.checkpoint.interval.ms",
                    checkpoint_ms,
                ),
                (
                    "replica.high.watermark.checkpoint.interval.ms",
                    pick(random, &[2000, 5000]),
                ),
                (
                    "log.cleaner.backoff.ms",
                    pick(random, &[3000, 8000, 15_000]),
                ),
                (
                    "metadata.log.max.record.bytes.between.snapshots",
                    pick(random, &[1000, 4000]),
                ),
                (
                    "metadata.max.retention.bytes",
                    pick(random, &[1, 1, 20_000]),
                ),
                ("metadata.max.idle.interval.ms", pick(random, &[500, 2000])),
                (
                    "initial.broker.registration.timeout.ms",
                    pick(random, &[8000, 20_000]),
                ),
                (
                    "replica.fetch.max.bytes",
                    pick(random, &[SMALL_FETCH_BYTES as u64, 1 << 20]),
                ),
                (
                    "replica.fetch.response.max.bytes",
                    pick(random, &[2 * SMALL_FETCH_BYTES as u64, 10 << 20, 10 << 20]),
                ),
                ("log.scrub.interval.ms", pick(random, &[10_000, 25_000])),
                (
                    "share.coordinator.snapshot.update.records.per.snapshot",
                    pick(random, &[5, 500]),
                ),
            ],
        }
    }

    pub(crate) fn add_tiering(&mut self, random: &mut Random) {
        self.tiering = Some(Tiering::new(random, self.first_offset));
        // Shorter rolls waste time on fault-free uploads; longer ones rarely overlap a fault.
        self.clamp_setting("log.roll.ms", 3000, 8000);
    }

    /// Adds the updater, and makes markers and tombstones expire within seconds.
    pub(crate) fn add_absences(&mut self, random: &mut Random) {
        self.clients.push(Role::Updater);
        self.clamp_setting("log.roll.ms", 0, 3000);
        self.clamp_setting("log.cleaner.backoff.ms", 0, 3000);
        // One is below `replica.lag.time.max.ms`, and the other above it, as by default.
        let retention_ms = pick(random, &[2000, 10_000]);
        self.settings
            .push(("log.cleaner.delete.retention.ms", retention_ms));

        // Expiry deletes keys of `__transaction_state`, but also replaces an ID that is stuck.
        if random.one_in(2) {
            self.settings.extend([
                ("transactional.id.expiration.ms", 20_000),
                (
                    "transaction.remove.expired.transaction.cleanup.interval.ms",
                    3000,
                ),
            ]);
        }
    }

    pub(crate) fn has_absences(&self) -> bool {
        self.clients.contains(&Role::Updater)
    }

    fn clamp_setting(&mut self, setting: &str, min: u64, max: u64) {
        for (name, value) in &mut self.settings {
            if *name == setting {
                *value = (*value).clamp(min, max);
            }
        }
    }

    /// Returns whether a node may take a disk in this state offline until a restart.
    pub(crate) fn is_disk_failure(&self, health: Health) -> bool {
        matches!(health, Health::ReadOnly | Health::Broken)
            || (health == Health::Hung && self.has_hang_timeout)
    }

    /// Formats the voters for `controller.quorum.voters` or `--initial-controllers`.
    pub(crate) fn voters(&self) -> String {
        let voter = |(index, &id): (usize, &Host)| {
            let directory = self
                .dynamic_quorum
                .as_ref()
                .map_or(String::new(), |ids| format!(":{}", ids[index]));
            format!("{id}@{}:{CONTROLLER_PORT}{directory}", address_of(id))
        };
        self.controllers
            .iter()
            .enumerate()
            .map(voter)
            .collect::<Vec<_>>()
            .join(",")
    }

    /// Returns the `server.properties` of the node `id` on a host.
    pub(crate) fn properties(
        &self,
        id: Host,
        host: Host,
        log_dirs: &[String],
        metadata_dir: &str,
    ) -> String {
        let roles = [
            (&self.brokers, "broker", "PLAINTEXT", BROKER_PORT),
            (
                &self.controllers,
                "controller",
                "CONTROLLER",
                CONTROLLER_PORT,
            ),
        ];

        let roles: Vec<_> = roles
            .into_iter()
            .filter(|(ids, ..)| ids.contains(&id))
            .collect();
        let listeners: Vec<String> = roles
            .iter()
            .map(|(_, _, name, port)| format!("{name}://{}:{port}", address_of(host)))
            .collect();

        let mut lines = vec![
            format!("node.id={id}"),
            format!(
                "process.roles={}",
                roles
                    .iter()
                    .map(|&(_, role, ..)| role)
                    .collect::<Vec<_>>()
                    .join(",")
            ),
            format!("listeners={}", listeners.join(",")),
            format!("log.dirs={}", log_dirs.join(",")),
            format!("metadata.log.dir={metadata_dir}"),
            format!("min.insync.replicas={MIN_INSYNC_REPLICAS}"),
            format!("offsets.topic.num.partitions={OFFSETS_PARTITIONS}"),
            format!("group.share.delivery.count.limit={DELIVERY_COUNT_LIMIT}"),
        ];

        if self.dynamic_quorum.is_some() {
            lines.push(format!(
                "controller.quorum.bootstrap.servers={}",
                servers(&self.controllers, CONTROLLER_PORT)
            ));
            lines.push(format!(
                "controller.quorum.auto.join.enable={}",
                self.controllers.contains(&id)
            ));
        } else {
            lines.push(format!("controller.quorum.voters={}", self.voters()));
        }

        lines.extend(
            self.has_hang_timeout
                .then(|| "log.dir.hang.timeout.ms=5000".to_owned()),
        );
        lines.extend(
            self.syncs_all
                .then(|| "log.flush.interval.messages=1".to_owned()),
        );
        lines.extend(
            (self.balances && self.controllers.contains(&id)).then(|| BALANCER_SETTINGS.to_owned()),
        );
        lines.extend(
            self.settings
                .iter()
                .map(|(name, value)| format!("{name}={value}")),
        );

        if let Some(tiering) = &self.tiering {
            lines.extend(
                tiering
                    .settings
                    .iter()
                    .map(|(name, value)| format!("{name}={value}")),
            );
            lines.push(format!(
                "rsm.config.storage.s3.endpoint.url=http://{}:{STORE_PORT}{TIERED_SETTINGS}",
                address_of(STORE)
            ));
        }

        lines.join("\n") + SETTINGS
    }
}

pub(crate) fn servers(hosts: &[Host], port: u16) -> String {
    hosts
        .iter()
        .map(|&host| format!("{}:{port}", address_of(host)))
        .collect::<Vec<_>>()
        .join(",")
}

const SETTINGS: &str = "
controller.listener.names=CONTROLLER
auto.create.topics.enable=false
offsets.topic.replication.factor=3
transaction.state.log.num.partitions=2
transaction.state.log.replication.factor=3
transaction.state.log.min.isr=2
transaction.abort.timed.out.transaction.cleanup.interval.ms=3000
broker.heartbeat.interval.ms=800
broker.session.timeout.ms=3600
replica.lag.time.max.ms=8000
replica.socket.timeout.ms=8000
request.timeout.ms=8000
socket.connection.setup.timeout.ms=3000
socket.connection.setup.timeout.max.ms=8000
leader.imbalance.check.interval.seconds=20
log.dir.failure.timeout.ms=10000
log.index.interval.bytes=200
log.initial.task.delay.ms=1000
log.retention.check.interval.ms=2000
log.segment.delete.delay.ms=3000
log.cleaner.dedupe.buffer.size=4194304
log.cleaner.min.cleanable.ratio=0.1
metadata.log.segment.ms=3000
group.initial.rebalance.delay.ms=0
group.min.session.timeout.ms=1000
group.consumer.min.session.timeout.ms=4000
group.consumer.session.timeout.ms=4000
group.consumer.min.heartbeat.interval.ms=1000
group.consumer.heartbeat.interval.ms=1000
group.share.min.session.timeout.ms=4000
group.share.session.timeout.ms=4000
group.share.min.heartbeat.interval.ms=1000
group.share.heartbeat.interval.ms=1000
group.share.min.record.lock.duration.ms=4000
group.share.record.lock.duration.ms=4000
group.share.initialize.retry.interval.ms=5000
share.coordinator.state.topic.num.partitions=1
share.coordinator.state.topic.replication.factor=3
share.coordinator.state.topic.min.isr=2
share.coordinator.state.topic.prune.interval.ms=20000
";

const BALANCER_SETTINGS: &str = "balancer.mode=balance
balancer.delete.strays=true
balancer.broker.failure.ms=4000
balancer.skew.ms=8000";

const TIERED_SETTINGS: &str = "
remote.log.storage.system.enable=true
remote.log.storage.manager.class.name=io.aiven.kafka.tieredstorage.RemoteStorageManager
remote.log.metadata.manager.listener.name=PLAINTEXT
remote.log.manager.task.interval.ms=2000
remote.log.deleted.topic.retention.ms=8000
remote.log.sweep.interval.ms=15000
remote.backup.interval.ms=15000
rlmm.config.remote.log.metadata.topic.replication.factor=3
rlmm.config.remote.log.metadata.topic.min.isr=2
rlmm.config.remote.log.metadata.consume.wait.ms=15000
rsm.config.storage.backend.class=io.aiven.kafka.tieredstorage.storage.s3.S3Storage
rsm.config.storage.s3.bucket.name=bucket
rsm.config.storage.s3.region=us-east-1
rsm.config.storage.s3.path.style.access.enabled=true
rsm.config.storage.s3.api.call.attempt.timeout=3000
rsm.config.storage.s3.api.call.timeout=8000
rsm.config.storage.aws.access.key.id=simulated
rsm.config.storage.aws.secret.access.key=simulated
";
