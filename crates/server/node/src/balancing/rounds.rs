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
use ottla_control_plane::balancing::poll::BrokerReport;
use ottla_control_plane::balancing::status::{BalancerStatus, millis};
use ottla_control_plane::config::balancer::{BalancerConfig, stored_settings_bitmask};
use ottla_controller::balancer::{
    BalancerOutcome, BalancerStep, Reassignment, StoredSettings, Throttles, stored_settings,
};
use ottla_data_plane::context::Node;
use ottla_log::metadata::image::MetadataImage;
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
        // Waiting for another leader or epoch fails once the quorum has shut down.
        let has_quorum_ended = async {
            let changed = leader.wait_for(|now| (now.id, now.epoch) != (known.id, known.epoch));
            changed.await.is_err()
        };
        let balance = async { BalancerLoop::new(&node, known.epoch).run().await };

        let has_ended = tokio::select! {
            biased;
            _ = shutdown.wait_for(is_stopping) => true,
            has_ended = has_quorum_ended => has_ended,
            () = balance, if known.id == node.node_id() => false,
        };
        *node.balancer_status.shown() = BalancerStatus::default();
        if has_ended {
            return;
        }
    }
}

/// The state whose change triggers a round.
#[derive(PartialEq)]
struct RoundTrigger {
    settings: StoredSettings,
    brokers: Vec<BrokerState>,
}

#[derive(PartialEq)]
struct BrokerState {
    id: i32,
    epoch: i64,
    is_active: bool,
    directories: Vec<Uuid>,
    cordoned_directories: Option<Vec<Uuid>>,
}

fn round_trigger(image: &MetadataImage) -> RoundTrigger {
    let brokers = image.cluster.brokers.values().map(|broker| BrokerState {
        id: broker.id,
        epoch: broker.epoch,
        is_active: broker.is_active(),
        directories: broker.directories.clone(),
        cordoned_directories: broker.cordoned_directories.clone(),
    });
    RoundTrigger {
        settings: stored_settings(image),
        brokers: brokers.collect(),
    }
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

fn stray_notes(reports: &BTreeMap<i32, BrokerReport>, config: &BalancerConfig) -> Vec<String> {
    let could_delete = config.rules.allows_moves() && !config.deletes_strays();
    let hint = if could_delete {
        ", or see balancer.delete.strays"
    } else {
        ""
    };

    let mut notes = Vec::new();
    for (id, report) in reports {
        for dir in &report.directories {
            if dir.stray_bytes >= MIN_REPORTED_BYTES {
                notes.push(format!(
                    "broker {id} has {} of quarantined logs in {}/*-stray; list and purge them \
                     with 'ottla cluster quarantine'{hint}",
                    HumanBytes(dir.stray_bytes),
                    dir.path
                ));
            }
        }
    }
    notes
}

fn reassignment(movement: &Move) -> Reassignment {
    Reassignment {
        name: movement.name.clone(),
        from: movement.from.clone(),
        to: movement.to.clone(),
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
        BalancerLoop {
            node: Arc::clone(node),
            balancer: Balancer::default(),
            meter: ProduceRateMeter::default(),
            journal: Journal::new(Arc::clone(node)),
            config: BalancerConfig::default(),
            stored: None,
            last_round_at: Duration::ZERO,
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
        let no_op = || BalancerStep::Throttle(Throttles::default());
        while self.node.controller.balance(no_op()).await.is_err() {
            sleep(SHORT_PAUSE).await;
        }

        loop {
            let image = self.node.image();
            let seen = round_trigger(&image);
            self.configure(&seen.settings);

            let has_work = self.balancer.running().next().is_some()
                || throttles::has_leftover_throttles(&image);
            let is_needed =
                has_work || (self.config.rules.mode != Mode::Off && can_move_replicas(&image));
            drop(image);

            let pause = if is_needed {
                let outcome = self.round().await;
                self.journal.set_failure(outcome.as_ref().err().cloned());
                outcome.unwrap_or(ActionDelays::BUSY_ROUND_INTERVAL)
            } else {
                self.start_over();
                self.journal
                    .publish_status(&self.balancer, self.config.rules, Vec::new());
                self.journal.set_failure(None);
                Duration::from_secs(3600)
            };
            self.publish_round_deadline(pause);

            let triggered = self
                .node
                .metadata
                .wait_for(|image| round_trigger(image) != seen);
            let _ = timeout(pause, triggered).await;
        }
    }

    /// Resets all state but the settings. Active moves are recovered from their throttle markers.
    fn start_over(&mut self) {
        self.balancer = Balancer::default();
        self.meter = ProduceRateMeter::default();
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
        // A command without directories only asks for a report.
        let commands = self
            .node
            .image()
            .cluster
            .brokers
            .values()
            .filter(|broker| broker.is_active())
            .map(|broker| (broker.id, Vec::new()))
            .collect();

        let reports = Arc::new(self.ask(commands).await);
        let RoundOutput {
            cancel,
            take_back,
            begin,
            elect,
            events,
            has_other_moves,
        } = self.decide(Arc::clone(&reports)).await?;
        self.journal.log_events(events, self.config.rules);

        let has_changes = !(cancel.is_empty() && begin.is_empty() && elect.is_empty());
        let (mut notes, unthrottled) = match self.throttle(&reports, has_other_moves).await {
            Ok(throttled) => throttled,
            Err(failure) => {
                self.mark_not_sent(&begin);
                return Err(failure);
            }
        };
        notes.extend(stray_notes(&reports, &self.config));
        self.revert_dir_moves(take_back).await;

        let has_begun = !begin.is_empty();
        let begin = self.prepare(begin, &unthrottled).await;
        let outcome = if has_changes {
            self.change(&cancel, begin, elect).await
        } else {
            Ok(())
        };
        self.journal
            .publish_status(&self.balancer, self.config.rules, notes);
        outcome?;

        Ok(self.pause_after_round(has_begun))
    }

    /// `has_begun` says whether the round has started moves.
    fn pause_after_round(&self, has_begun: bool) -> Duration {
        let is_busy = self.balancer.running().next().is_some()
            || (self.config.rules.allows_moves() && !self.balancer.is_idle());
        let partitions = self
            .node
            .image()
            .topics
            .iter()
            .map(|topic| topic.partition_count())
            .sum::<usize>() as u32;

        let pause = if has_begun {
            SHORT_PAUSE.max(BUSY_PAUSE_PER_PARTITION * partitions)
        } else if is_busy {
            ActionDelays::BUSY_ROUND_INTERVAL.max(BUSY_PAUSE_PER_PARTITION * partitions)
        } else {
            let interval = self.config.timers.idle_interval();
            interval.max(IDLE_PAUSE_PER_PARTITION * partitions)
        };

        let next_timer = self.balancer.next_timer(self.last_round_at);
        next_timer.map_or(pause, |at| pause.min(at.saturating_sub(self.now())))
    }

    /// Plans a round on a blocking thread, to which it lends the balancer and the meter.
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
                survey::build_cluster_model(&image, &reports, &config, min_isr, &mut meter, now);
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

    /// Sends each broker the directories for its replicas, and returns the brokers' reports.
    async fn ask(
        &self,
        commands: BTreeMap<i32, Vec<(PartitionName, String)>>,
    ) -> BTreeMap<i32, BrokerReport> {
        let metadata_offset = self.node.image().provenance.offset;
        let deletes_strays = self
            .stored
            .as_ref()
            .filter(|_| self.config.deletes_strays())
            .map(stored_settings_bitmask);
        self.node
            .balancer_polls
            .ask(commands, deletes_strays, metadata_offset)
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
        let moves = self
            .balancer
            .running()
            .map(|(movement, _)| movement)
            .collect();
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
        notes.extend(refused.iter().map(|(topic, reason)| {
            format!("the topic {topic} takes no throttle, because {reason}")
        }));
        Ok((notes, refused))
    }

    /// Moves replicas back to the given directories. The balancer retries if this has no effect.
    async fn revert_dir_moves(&self, replicas: Vec<(PartitionName, i32, String)>) {
        let mut commands = BTreeMap::<i32, Vec<(PartitionName, String)>>::new();
        for (name, id, path) in replicas {
            commands.entry(id).or_default().push((name, path));
        }
        if !commands.is_empty() {
            self.ask(commands).await;
        }
    }

    fn mark_not_sent(&mut self, moves: &[Move]) {
        for movement in moves {
            self.balancer.on_move_not_sent(&movement.name);
        }
    }

    fn abandon(&mut self, movement: Move, reason: String) {
        self.balancer.refused(self.now(), &movement.name);
        self.journal.end_move(movement, Some(reason));
    }

    /// Sends brokers the target directories of new replicas. Returns the moves that can start.
    /// `unthrottled` maps each topic whose throttle was rejected to the reason.
    async fn prepare(
        &mut self,
        moves: Vec<Move>,
        unthrottled: &BTreeMap<String, String>,
    ) -> Vec<Move> {
        // The settings have changed since this round's configuration was built from them.
        if self.stored != Some(stored_settings(&self.node.image())) {
            self.mark_not_sent(&moves);
            return Vec::new();
        }

        let mut refusals = BTreeMap::<PartitionName, String>::new();
        let mut commands = BTreeMap::<i32, Vec<(PartitionName, String)>>::new();
        for movement in moves.iter().filter(|movement| !movement.copies.is_empty()) {
            if let Some(reason) = unthrottled.get(&*movement.name.topic) {
                let reason = format!("the topic takes no throttle: {reason}");
                refusals.insert(movement.name.clone(), reason);
                continue;
            }
            for copy in &movement.copies {
                if let Some(path) = copy.directory.clone() {
                    commands
                        .entry(copy.broker)
                        .or_default()
                        .push((movement.name.clone(), path));
                }
            }
        }

        let reports = if commands.is_empty() {
            BTreeMap::new()
        } else {
            self.ask(commands.clone()).await
        };

        for (id, directories) in commands {
            for (index, (name, path)) in directories.into_iter().enumerate() {
                // A broker without the replica returns an error, but remembers the directory. One
                // that timed out may still run the command, so that move keeps its markers.
                let code = reports
                    .get(&id)
                    .and_then(|report| report.error_codes.get(index))
                    .map_or(ErrorCode::None, |code| ErrorCode::from_code(*code));
                if !matches!(code, ErrorCode::None | ErrorCode::ReplicaNotAvailable) {
                    refusals.insert(
                        name,
                        format!("broker {id} answers {} for {path}", code.name()),
                    );
                }
            }
        }

        let mut ready = Vec::new();
        for movement in moves {
            match refusals.get(&movement.name) {
                Some(reason) => self.abandon(movement, reason.clone()),
                None => ready.push(movement),
            }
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
                .filter(|(movement, _)| cancel.contains(&movement.name))
                .map(|(movement, _)| reassignment(movement))
                .collect(),
            begin: begin
                .iter()
                .filter(|movement| movement.from != movement.to)
                .map(reassignment)
                .collect(),
            elect,
            settings: Box::new(self.stored.clone().unwrap_or_default()),
        };

        let mut outcome = self.step(step).await?;
        for movement in begin {
            if let Some(reason) = outcome.refused.remove(&movement.name) {
                let reason = reason.trim_end_matches('.');
                self.abandon(movement, format!("the controller has refused it: {reason}"));
            } else if outcome.outdated.contains(&movement.name) {
                self.balancer.on_move_not_sent(&movement.name);
            }
        }

        Ok(())
    }
}
