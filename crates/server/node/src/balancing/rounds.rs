//! The balancer loop on the active controller. Each round collects broker reports, computes a plan
//! and submits the changes to the controller.
//!
//! Invariant: a replica move is marked and throttled from before it starts until it ends.
//! Invariant: each quorum epoch starts a new balancer, with fresh timers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use indicatif::HumanBytes;
use ottla_balance::{
    ActionDelays, Balancer, Mode, Move, PartitionName, ProduceRateMeter, RoundOutput,
};
use ottla_control_plane::balancing::poll::{BrokerReport, DirectoryReport};
use ottla_control_plane::balancing::status::{BalancerStatus, millis};
use ottla_control_plane::config::balancer::{BalancerConfig, stored_settings_bitmask};
use ottla_controller::balancer::{
    BalancerOutcome, BalancerStep, Reassignment, StoredSettings, Throttles, stored_settings,
};
use ottla_data_plane::context::Node;
use ottla_log::metadata::image::{BrokerRegistration, MetadataImage};
use ottla_server_common::tasks::{is_stopping, spawn_blocking};
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::error_code::ErrorCode;
use tokio::time::{sleep, timeout};
use tracing::error;

use super::journal::Journal;
use super::survey;
use super::throttles::{self, ThrottleNeeds};

/// The pause after a round that started moves. Leader changes complete in the next round.
const SHORT_PAUSE: Duration = Duration::from_millis(200);
/// The minimum pause per partition, with and without active moves: large clusters poll less often.
const BUSY_PAUSE_PER_PARTITION: Duration = Duration::from_micros(20);
const IDLE_PAUSE_PER_PARTITION: Duration = Duration::from_millis(1);
/// The minimum size of stray logs that is reported to the operator.
const MIN_REPORTED_BYTES: u64 = 1 << 20;
/// A round that takes longer is shown as stalled.
const ROUND_STALL_TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) async fn run(node: Arc<Node>) {
    let mut leader = node.controller.leader();
    let mut shutdown = node.shutdown_signal();
    loop {
        let known = leader.borrow_and_update().clone();
        let has_ended = tokio::select! {
            biased;
            _ = shutdown.wait_for(is_stopping) => true,
            has_ended = async { leader.wait_for(|now| (now.id, now.epoch) != (known.id, known.epoch)).await.is_err() } => has_ended,
            () = async { BalancerLoop::new(&node, known.epoch).run().await }, if known.id == node.node_id() => false,
        };
        *node.balancer_status.shown() = BalancerStatus::default();
        if has_ended {
            return;
        }
    }
}

/// The state whose change triggers a round: settings, and brokers' epochs, states and directories.
type RoundTrigger = (
    StoredSettings,
    Vec<(i32, i64, bool, Vec<Uuid>, Option<Vec<Uuid>>)>,
);

fn round_trigger(image: &MetadataImage) -> RoundTrigger {
    let broker = |it: &Arc<BrokerRegistration>| {
        (
            it.id,
            it.epoch,
            it.is_active(),
            it.directories.clone(),
            it.cordoned_directories.clone(),
        )
    };
    (
        stored_settings(image),
        image.cluster.brokers.values().map(broker).collect(),
    )
}

/// Returns whether the cluster has any alternative placement for a replica.
fn can_move_replicas(image: &MetadataImage) -> bool {
    image.cluster.brokers.len() > 1
        || image
            .cluster
            .brokers
            .values()
            .any(|broker| broker.directories.len() > 1)
}

fn stray_notes(
    reports: &BTreeMap<i32, BrokerReport>,
    config: &BalancerConfig,
) -> impl Iterator<Item = String> {
    let could_delete = config.rules.allows_moves() && !config.deletes_strays();
    let hint = if could_delete {
        ", or see balancer.delete.strays"
    } else {
        ""
    };
    let directories = reports
        .iter()
        .flat_map(|(id, report)| report.directories.iter().map(move |it| (id, it)));

    directories
        .filter(|(_, it)| it.stray_bytes >= MIN_REPORTED_BYTES)
        .map(
            move |(
                id,
                DirectoryReport {
                    stray_bytes, path, ..
                },
            )| {
                let size = HumanBytes(*stray_bytes);
                format!(
                    "broker {id} has {size} of quarantined logs in {path}/*-stray; list and purge \
                     them with 'ottla cluster quarantine'{hint}"
                )
            },
        )
}

fn reassignment(one: &Move) -> Reassignment {
    Reassignment {
        name: one.name.clone(),
        from: one.from.clone(),
        to: one.to.clone(),
    }
}

struct BalancerLoop {
    node: Arc<Node>,
    balancer: Balancer,
    meter: ProduceRateMeter,
    journal: Journal,
    config: BalancerConfig,
    /// The stored settings that `config` was built from.
    stored: Option<StoredSettings>,
    last_round_at: Duration,
}

impl BalancerLoop {
    fn new(node: &Arc<Node>, epoch: i32) -> BalancerLoop {
        node.balancer_polls.open(epoch);
        let (balancer, meter, config, stored, last_round_at) = Default::default();
        BalancerLoop {
            node: Arc::clone(node),
            balancer,
            meter,
            journal: Journal::new(Arc::clone(node)),
            config,
            stored,
            last_round_at,
        }
    }

    fn now(&self) -> Duration {
        Duration::from_millis(self.node.clock.monotonic_ms())
    }

    fn publish_round_deadline(&self, pause: Duration) {
        let overdue_at = self
            .now()
            .saturating_add(pause)
            .saturating_add(ROUND_STALL_TIMEOUT);
        self.node.balancer_status.shown().overdue_at_ms = Some(millis(overdue_at));
    }

    async fn run(mut self) {
        self.publish_round_deadline(Duration::ZERO);

        // A no-op step completes once this node has published all records of earlier epochs.
        while self
            .node
            .controller
            .balance(BalancerStep::Throttle(Throttles::default()))
            .await
            .is_err()
        {
            sleep(SHORT_PAUSE).await;
        }

        loop {
            let image = self.node.image();
            let seen = round_trigger(&image);
            self.configure(&seen.0);

            let has_work = self.balancer.running().next().is_some()
                || throttles::has_leftover_throttles(&image);
            let pause =
                if has_work || (self.config.rules.mode != Mode::Off && can_move_replicas(&image)) {
                    drop(image);
                    let outcome = self.round().await;
                    self.journal.set_failure(outcome.as_ref().err().cloned());
                    outcome.unwrap_or(ActionDelays::BUSY_ROUND_INTERVAL)
                } else {
                    drop(image);
                    self.start_over();
                    self.journal
                        .show(&self.balancer, self.config.rules, Vec::new());
                    self.journal.set_failure(None);
                    Duration::from_secs(3600)
                };
            self.publish_round_deadline(pause);

            let _ = timeout(
                pause,
                self.node
                    .metadata
                    .wait_for(|image| round_trigger(image) != seen),
            )
            .await;
        }
    }

    /// Resets all state but the settings. Active moves are recovered from their throttle markers.
    fn start_over(&mut self) {
        (self.balancer, self.meter) = Default::default();
        self.balancer
            .configure(self.config.timers, self.config.rules);
    }

    fn configure(&mut self, stored: &StoredSettings) {
        if self.stored.as_ref() == Some(stored) {
            return;
        }
        match BalancerConfig::with_overrides(
            self.node.dynamic_config.static_config().originals(),
            stored,
        ) {
            Ok(config) => self.config = config,
            Err(error) => {
                error!(
                    "the balancer begins no move, because of {error}; set it again with \
                     kafka-configs"
                );
                self.config.rules.mode = Mode::Off;
            }
        }
        self.stored = Some(stored.clone());
        self.balancer
            .configure(self.config.timers, self.config.rules);
    }

    /// Runs one round, and returns the time until the next.
    async fn round(&mut self) -> Result<Duration, String> {
        let running = self
            .node
            .image()
            .cluster
            .brokers
            .values()
            .filter(|it| it.is_active())
            .map(|it| (it.id, Vec::new()))
            .collect();

        let reports = Arc::new(self.ask(running).await);
        let RoundOutput {
            cancel,
            take_back,
            begin,
            elect,
            events,
            has_other_moves,
        } = self.decide(Arc::clone(&reports)).await?;
        self.journal.tell(events, self.config.rules);

        let changes = !(cancel.is_empty() && begin.is_empty() && elect.is_empty());
        let (mut notes, unthrottled) = match self.throttle(&reports, has_other_moves).await {
            Ok(both) => both,
            Err(failure) => {
                begin
                    .iter()
                    .for_each(|one| self.balancer.on_move_not_sent(&one.name));
                return Err(failure);
            }
        };
        notes.extend(stray_notes(&reports, &self.config));
        self.revert_dir_moves(take_back).await;

        let has_begun = !begin.is_empty();
        let begin = self.prepare(begin, &unthrottled).await;
        let outcome = if changes {
            self.change(&cancel, begin, elect).await
        } else {
            Ok(())
        };
        self.journal.show(&self.balancer, self.config.rules, notes);
        outcome?;

        let is_busy = self.balancer.running().next().is_some()
            || (self.config.rules.allows_moves() && !self.balancer.is_idle());
        let partitions = self
            .node
            .image()
            .topics
            .iter()
            .map(|topic| topic.partition_count())
            .sum::<usize>() as u32;

        let pause = match (has_begun, is_busy) {
            (true, _) => SHORT_PAUSE.max(BUSY_PAUSE_PER_PARTITION * partitions),
            (_, true) => {
                ActionDelays::BUSY_ROUND_INTERVAL.max(BUSY_PAUSE_PER_PARTITION * partitions)
            }
            _ => self
                .config
                .timers
                .idle_interval()
                .max(IDLE_PAUSE_PER_PARTITION * partitions),
        };

        Ok(self
            .balancer
            .next_timer(self.last_round_at)
            .map_or(pause, |at| pause.min(at.saturating_sub(self.now()))))
    }

    async fn decide(
        &mut self,
        reports: Arc<BTreeMap<i32, BrokerReport>>,
    ) -> Result<RoundOutput, String> {
        let mut balancer = std::mem::take(&mut self.balancer);
        let mut meter = std::mem::take(&mut self.meter);
        let image = self.node.image();
        let config = self.config.clone();
        let min_isr = self.node.config().min_insync_replicas;
        let now = self.now();
        let decided = spawn_blocking(move || {
            let cluster =
                survey::build_cluster_model((&image, &reports), &config, min_isr, &mut meter, now);
            (balancer.round(now, &cluster), balancer, meter)
        });
        self.last_round_at = now;
        let (round, balancer, meter) = decided.await.map_err(|_| {
            self.start_over();
            "its plan has failed; please report this with the controller's log"
        })?;
        self.balancer = balancer;
        self.meter = meter;
        Ok(round)
    }

    async fn ask(
        &self,
        orders: BTreeMap<i32, Vec<(PartitionName, String)>>,
    ) -> BTreeMap<i32, BrokerReport> {
        let metadata_offset = self.node.image().provenance.offset;
        let deletes_strays = self
            .stored
            .as_ref()
            .filter(|_| self.config.deletes_strays())
            .map(stored_settings_bitmask);
        self.node
            .balancer_polls
            .ask(orders, deletes_strays, metadata_offset)
            .await
    }

    async fn step(&self, step: BalancerStep) -> Result<BalancerOutcome, String> {
        self.node
            .controller
            .balance(step)
            .await
            .map_err(|code| format!("the controller answers {}", code.name()))
    }

    /// Sets the throttles of all moves and removes stale ones. Returns notes for the operator, and
    /// the topics whose throttle was rejected.
    async fn throttle(
        &self,
        reports: &BTreeMap<i32, BrokerReport>,
        has_other_moves: bool,
    ) -> Result<(Vec<String>, BTreeMap<String, String>), String> {
        let moves = self.balancer.running().map(|(one, _)| one).collect();
        let needs = ThrottleNeeds {
            moves,
            bytes_per_second: self.config.bytes_per_second,
            has_other_moves,
        };
        let (changes, mut notes) = throttles::changes(&self.node.image(), reports, &needs);
        if changes == Throttles::default() {
            return Ok((notes, BTreeMap::new()));
        }

        let refused = self
            .step(BalancerStep::Throttle(changes))
            .await?
            .unthrottled;
        notes.extend(
            refused
                .iter()
                .map(|(topic, why)| format!("the topic {topic} takes no throttle, because {why}")),
        );
        Ok((notes, refused))
    }

    /// Moves replicas back to the given directories. The balancer retries if this has no effect.
    async fn revert_dir_moves(&self, replicas: Vec<(PartitionName, i32, String)>) {
        let mut orders = BTreeMap::<i32, Vec<(PartitionName, String)>>::new();
        replicas
            .into_iter()
            .for_each(|(name, id, path)| orders.entry(id).or_default().push((name, path)));
        if !orders.is_empty() {
            self.ask(orders).await;
        }
    }

    fn abandon(&mut self, one: Move, why: String) {
        self.balancer.refused(self.now(), &one.name);
        self.journal.end(one, Some(why));
    }

    /// Sends brokers the target directories of new replicas. Returns the moves that can start.
    async fn prepare(
        &mut self,
        moves: Vec<Move>,
        unthrottled: &BTreeMap<String, String>,
    ) -> Vec<Move> {
        if self.stored != Some(stored_settings(&self.node.image())) {
            moves
                .iter()
                .for_each(|one| self.balancer.on_move_not_sent(&one.name));
            return Vec::new();
        }

        let mut refusals = BTreeMap::<PartitionName, String>::new();
        let mut orders = BTreeMap::<i32, Vec<(PartitionName, String)>>::new();
        for one in moves.iter().filter(|one| !one.copies.is_empty()) {
            match unthrottled.get(&*one.name.topic) {
                Some(why) => {
                    _ = refusals.insert(
                        one.name.clone(),
                        format!("the topic takes no throttle: {why}"),
                    )
                }
                None => {
                    for (id, path) in one
                        .copies
                        .iter()
                        .filter_map(|copy| Some((copy.broker, copy.directory.clone()?)))
                    {
                        orders.entry(id).or_default().push((one.name.clone(), path));
                    }
                }
            }
        }

        let reports = if orders.is_empty() {
            BTreeMap::new()
        } else {
            self.ask(orders.clone()).await
        };

        for (id, directories) in orders {
            for (at, (name, path)) in directories.into_iter().enumerate() {
                // A broker without the replica returns an error, but remembers the directory. One
                // that timed out may still run the command, so that move keeps its markers.
                let code = reports
                    .get(&id)
                    .and_then(|it| it.error_codes.get(at))
                    .map_or(ErrorCode::None, |code| ErrorCode::from_code(*code));
                if !matches!(code, ErrorCode::None | ErrorCode::ReplicaNotAvailable) {
                    refusals.insert(
                        name,
                        format!("broker {id} answers {} for {path}", code.name()),
                    );
                }
            }
        }

        let (refused, ready): (Vec<Move>, Vec<Move>) = moves
            .into_iter()
            .partition(|one| refusals.contains_key(&one.name));
        for one in refused {
            let why = refusals.remove(&one.name).unwrap_or_default();
            self.abandon(one, why);
        }

        ready
    }

    /// Submits moves and elections. On failure, moves keep their markers: they may have begun.
    async fn change(
        &mut self,
        cancel: &[PartitionName],
        begin: Vec<Move>,
        elect: Vec<PartitionName>,
    ) -> Result<(), String> {
        let step = BalancerStep::Move {
            cancel: self
                .balancer
                .running()
                .filter(|(one, _)| cancel.contains(&one.name))
                .map(|(one, _)| reassignment(one))
                .collect(),
            begin: begin
                .iter()
                .filter(|one| one.from != one.to)
                .map(reassignment)
                .collect(),
            elect,
            settings: Box::new(self.stored.clone().unwrap_or_default()),
        };

        let mut outcome = self.step(step).await?;
        for one in begin {
            if let Some(why) = outcome.refused.remove(&one.name) {
                self.abandon(
                    one,
                    format!(
                        "the controller has refused it: {}",
                        why.trim_end_matches('.')
                    ),
                );
            } else if outcome.outdated.contains(&one.name) {
                self.balancer.on_move_not_sent(&one.name);
            }
        }

        Ok(())
    }
}
