//! Executes balancing plans, a few moves at a time. Each round takes the time and the cluster
//! state, and returns the requests to send and the events to report.
//!
//! Invariants:
//! - It requests only reassignments that keep the replication factor, log directory moves, their
//!   cancellation, and preferred leader elections. So it never loses a record: a replica is dropped
//!   only when the new ones are in sync.
//! - It cancels only its own moves, which it recognizes by the markers in their throttle configs.
//! - A restart of a broker, or of the balancer itself, cancels no move.
//! - Its timers start when it first observes a condition, so a new balancer restarts them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::band::Threshold;
use crate::cluster::{Cluster, Partition, PartitionName};
use crate::converged::ConvergedState;
use crate::layout::{Layout, PlanScope};
use crate::moving::{self, Blocker, MoveSlots, MoveStage};
use crate::pending_deletes::{PendingDeletes, VolumeKey};
use crate::planner::{self, Move, Plan};
use crate::reasons::{Cause, LoadMetric, PlanProblem, ProblemKind, Reason};
use crate::rules::{ActionDelays, Mode, Rules};

/// The minimum time between two load-balancing moves of the same partition.
const MOVE_COOLDOWN: Duration = Duration::from_secs(6 * 3600);
/// A move that makes no progress for this long is reported as stalled.
const STALL_TIMEOUT: Duration = Duration::from_secs(600);
/// How long to wait for a requested change to appear in the metadata.
const METADATA_TIMEOUT: Duration = Duration::from_secs(30);
/// How long to wait before moving a partition again after a failed move.
const FAILED_MOVE_BACKOFF: Duration = Duration::from_secs(60);
/// How long planned moves wait for disk space or for a replica to catch up, while nothing else
/// moves. Brokers delete a moved replica's files only after a minute.
const BLOCKED_TIMEOUT: Duration = Duration::from_secs(120);
/// A running plan is recomputed after this time, or when the brokers change.
const PLAN_TTL: Duration = Duration::from_secs(300);
/// How long to wait before replanning when all planned moves are blocked.
const BLOCKED_PLAN_TTL: Duration = Duration::from_secs(10);

#[derive(Clone, Debug)]
pub enum Event {
    /// A new plan was computed. Carries its move count and total bytes.
    Planned {
        moves: usize,
        bytes: u64,
    },
    Done(Move),
    /// The move was cancelled, or will not begin.
    GivenUp(Move, Cause),
    /// A broker that receives copies has gone down. Its moves wait for it for `limit`.
    Suspended {
        broker: i32,
        limit: Duration,
    },
    /// The move is stalled. To catch up, replication must exceed `needs` bytes per second.
    Stalled {
        name: PartitionName,
        needs: u64,
    },
    /// The plan cannot fix a problem. Reported once per occurrence.
    Hindered(PlanProblem),
}

/// The requests to send and the events to report after one balancer iteration.
#[derive(Debug, Default)]
pub struct RoundOutput {
    /// The reassignments to cancel.
    pub cancel: Vec<PartitionName>,
    /// The log directory moves to cancel, each by moving the replica to its current directory.
    pub take_back: Vec<(PartitionName, i32, String)>,
    /// The moves to start, after setting their throttles with the balancer's marker.
    pub begin: Vec<Move>,
    /// The partitions whose preferred leaders to elect.
    pub elect: Vec<PartitionName>,
    pub events: Vec<Event>,
    /// Whether external reassignments are running, which may rely on the throttle rates.
    pub has_other_moves: bool,
}

#[derive(Debug)]
struct RunningMove {
    one: Move,
    stage: MoveStage,
    /// When the move entered its stage or, while copying, last made progress.
    since: Duration,
    /// The bytes copied so far to each destination.
    copied: Vec<u64>,
    least_lag: u64,
    is_stalled: bool,
    /// Whether the move has been observed in progress.
    was_seen: bool,
    cancelled: Option<Cause>,
}

impl RunningMove {
    fn new(one: Move, now: Duration) -> RunningMove {
        let copied = vec![0; one.copies.len()];
        RunningMove {
            one,
            stage: MoveStage::Copying,
            since: now,
            copied,
            least_lag: u64::MAX,
            is_stalled: false,
            was_seen: false,
            cancelled: None,
        }
    }

    /// Returns whether an operator seems to have cancelled the move. Stale metadata looks the same.
    fn seems_cancelled(&self) -> bool {
        self.was_seen
            && self.cancelled.is_none()
            && self.stage == MoveStage::Missing(Cause::Changed)
    }
}

/// The inputs whose change invalidates a plan: the replica losses due for repair, why balancing is
/// paused, and for each broker why it is excluded and whether it has a full volume.
type PlanInputs = (
    BTreeSet<Reason>,
    Option<Cause>,
    Vec<(i32, Option<Cause>, bool)>,
);

#[derive(Debug, Default)]
pub struct Balancer {
    /// `None` if the balancer executes only one plan, which the operator has reviewed.
    timers: Option<ActionDelays>,
    rules: Rules,
    is_leaders_only: bool,
    /// When the replicas of each failed broker or disk are due for replacement.
    due_at: BTreeMap<Reason, Duration>,
    /// Since when each broker has been down (false), or running without reporting its disks (true).
    /// `None` if that was already so when a one-off plan was made.
    absent_since: BTreeMap<(i32, bool), Option<Duration>>,
    skewed_since: BTreeMap<LoadMetric, Duration>,
    /// The metrics that the current plan balances.
    balancing: BTreeSet<LoadMetric>,
    /// The current plan's inputs, and when it was made.
    basis: Option<(PlanInputs, Duration)>,
    /// The state in which a plan last found nothing to move, while the cluster stays similar.
    rest: Option<ConvergedState>,
    clearing: PendingDeletes,
    undeleted: BTreeMap<VolumeKey, u64>,
    queue: Vec<Move>,
    blocked_since: Option<Duration>,
    running: BTreeMap<PartitionName, RunningMove>,
    /// The final replicas of recently finished moves, and how long to treat a mismatch as stale.
    ended: BTreeMap<PartitionName, (Vec<i32>, Duration)>,
    cooldown_until: BTreeMap<PartitionName, Duration>,
    /// The running brokers that had no replica in the last round.
    empty: BTreeSet<i32>,
    /// Partitions whose move failed: when the backoff ends, and whether it was a repair.
    backoff_until: BTreeMap<PartitionName, (Duration, bool)>,
    refusing: BTreeSet<(PartitionName, i32)>,
    /// The problems that the plans cannot fix.
    problems: Vec<PlanProblem>,
}

impl Balancer {
    /// Creates a balancer that replans continuously.
    pub fn continuous(timers: ActionDelays, is_leaders_only: bool) -> Balancer {
        Balancer {
            timers: Some(timers),
            is_leaders_only,
            ..Balancer::default()
        }
    }

    /// Makes a one-off plan without waiting for timers, and returns a balancer that executes only
    /// it. `resumes` means that an interrupted earlier run had already started balancing.
    pub fn with_one_off_plan(
        now: Duration,
        cluster: &Cluster,
        is_leaders_only: bool,
        resumes: bool,
    ) -> (Balancer, Plan) {
        let mut balancer = Balancer {
            is_leaders_only,
            ..Balancer::default()
        };
        if !is_leaders_only {
            balancer.due_at = cluster
                .losses()
                .into_iter()
                .map(|loss| (loss, now))
                .collect();
        }

        balancer.absent_since = cluster.absent_brokers().map(|key| (key, None)).collect();
        balancer.adopt_running_moves(now, cluster);
        let mut scope = balancer.scope(now, cluster);

        // Traffic comes from a short sample, so it keeps the higher skew threshold.
        let threshold = if resumes {
            Threshold::Active
        } else {
            Threshold::Low
        };
        scope
            .gates
            .extend([LoadMetric::Bytes, LoadMetric::Replicas].map(|measure| (measure, threshold)));

        let mut plan = planner::plan(cluster, &scope);
        balancer.queue.clone_from(&plan.moves);
        plan.moves.splice(
            ..0,
            balancer.running.values().map(|running| running.one.clone()),
        );
        (balancer, plan)
    }

    /// Reconfigures a continuous balancer. Running timers keep their start time.
    pub fn configure(&mut self, timers: ActionDelays, rules: Rules) {
        let before = self.timers.replace(timers).unwrap_or(timers);
        self.due_at.values_mut().for_each(|at| {
            *at = at
                .saturating_sub(before.heal_after)
                .saturating_add(timers.heal_after)
        });
        self.rules = rules;
        self.basis = None;
        self.rest = None;
        self.blocked_since = None;
        self.queue.clear();
        if matches!(rules.mode, Mode::Off | Mode::Heal) {
            self.balancing.clear();
            self.skewed_since.clear();
        }
        if rules.mode == Mode::Off {
            self.problems.clear();
        }
    }

    /// Returns whether there are no running or queued moves.
    pub fn is_idle(&self) -> bool {
        self.queue.is_empty() && self.running.is_empty()
    }

    /// Returns whether files of moved replicas await deletion. A new balancer would overestimate
    /// the usage of their volume.
    pub fn awaits_deletion(&self) -> bool {
        !self.undeleted.is_empty()
    }

    /// Returns when the next lost replicas are due for replacement.
    pub fn next_timer(&self, now: Duration) -> Option<Duration> {
        self.due_at.values().copied().filter(|at| *at > now).min()
    }

    /// Returns each unrepaired replica loss, with the time at which its repair is due.
    pub fn timers(&self) -> impl Iterator<Item = (Reason, Duration)> {
        self.due_at.iter().map(|(loss, at)| (*loss, *at))
    }

    pub fn problems(&self) -> &[PlanProblem] {
        &self.problems
    }

    pub fn is_stalled(&self, name: &PartitionName) -> bool {
        self.running
            .get(name)
            .is_some_and(|running| running.is_stalled)
    }

    /// Returns the running moves, with the bytes copied to each destination.
    pub fn running(&self) -> impl Iterator<Item = (&Move, &[u64])> {
        self.running
            .values()
            .map(|running| (&running.one, running.copied.as_slice()))
    }

    /// Returns the moves that have not begun.
    pub fn waiting(&self) -> &[Move] {
        &self.queue
    }

    /// Records that the cluster rejected a move from the last round.
    pub fn refused(&mut self, now: Duration, name: &PartitionName) {
        if let Some(running) = self.running.remove(name) {
            self.refusing.extend(
                running
                    .one
                    .copies
                    .iter()
                    .map(|copy| (name.clone(), copy.broker)),
            );
            self.back_off(now, &running.one);
        }
    }

    /// Backs off after a failed move, so that the next plan does not immediately retry it.
    fn back_off(&mut self, now: Duration, one: &Move) {
        self.backoff_until.insert(
            one.name.clone(),
            (now + FAILED_MOVE_BACKOFF, one.reason.is_replica_repair()),
        );
    }

    /// Notes that a move of the last round was not sent. The next round plans again.
    pub fn on_move_not_sent(&mut self, name: &PartitionName) {
        self.running.remove(name);
        self.cooldown_until.remove(name);
        self.basis = None;
    }

    /// Resets the timers after losing contact with the cluster, as brokers may have recovered.
    pub fn reset_timers(&mut self) {
        self.due_at.clear();
        self.absent_since.retain(|_, since| since.is_none());
        self.skewed_since.clear();
    }

    /// Runs one iteration. `now` is monotonic time from any fixed origin.
    pub fn round(&mut self, now: Duration, cluster: &Cluster) -> RoundOutput {
        let mut round = RoundOutput::default();
        let losses = cluster.losses();
        if losses.is_empty() {
            self.refusing.clear();
        }

        let has_too_many_down = cluster.has_too_many_down(&losses);

        // Reset the timers during a likely network outage, so that brokers get time to rejoin.
        self.due_at
            .retain(|loss, _| losses.contains(loss) && !has_too_many_down);

        if let Some(timers) = self
            .timers
            .filter(|_| !self.is_leaders_only && !has_too_many_down)
        {
            for loss in losses {
                self.due_at
                    .entry(loss)
                    .or_insert(now.saturating_add(timers.heal_after));
            }
        }

        self.ended.retain(|_, (_, until)| *until > now);

        // A new broker needs its share of all partitions, including recently moved ones.
        let was_empty = std::mem::replace(&mut self.empty, cluster.empty_brokers());
        let has_newcomer = !self.empty.is_subset(&was_empty);
        self.cooldown_until
            .retain(|_, until| *until > now && !has_newcomer);

        // The backoff of any other move than a repair ends early once its partition loses a
        // replica.
        let has_no_lost_replica = |partition: &Partition| {
            partition
                .replicas
                .iter()
                .all(|id| cluster.loss(partition, *id).is_none())
        };
        self.backoff_until.retain(|name, (until, was_repair)| {
            *until > now
                && (*was_repair
                    || cluster
                        .find(name)
                        .is_some_and(|at| has_no_lost_replica(&cluster.partitions[at])))
        });

        self.adopt_running_moves(now, cluster);
        self.track_absent_brokers(now, cluster, has_too_many_down, &mut round);
        self.undeleted = self.clearing.update(now, cluster, |id| {
            self.running
                .values()
                .any(|running| running.one.from.contains(&id))
        });
        self.update_progress(now, cluster, !has_too_many_down, &mut round);

        let scope = self.scope(now, cluster);
        let mut layout = Layout::new(cluster, &scope);
        round.has_other_moves = layout.has_other_moves;
        if let Some(timers) = self.timers.filter(|_| self.rules.mode != Mode::Off) {
            self.replan(now, &layout, scope, timers, &mut round);
        }

        if self.rules.allows_moves() && !self.running.values().any(RunningMove::seems_cancelled) {
            self.begin(now, &mut layout, &mut round);
        }

        round
    }

    /// Records since when each broker has been absent, and reports a newly stopped broker that a
    /// running move copies to. All timers restart while too many brokers are down.
    fn track_absent_brokers(
        &mut self,
        now: Duration,
        cluster: &Cluster,
        has_too_many_down: bool,
        round: &mut RoundOutput,
    ) {
        let known = std::mem::take(&mut self.absent_since);
        for key @ (broker, is_running) in cluster.absent_brokers() {
            let since = known.get(&key).copied();
            if since.is_none()
                && !is_running
                && self
                    .running
                    .values()
                    .flat_map(|running| &running.one.copies)
                    .any(|copy| copy.broker == broker)
            {
                round.events.push(Event::Suspended {
                    broker,
                    limit: self.timers.unwrap_or_default().heal_after,
                });
            }

            self.absent_since.insert(
                key,
                since.filter(|_| !has_too_many_down).unwrap_or(Some(now)),
            );
        }
    }

    /// Returns whether a broker is down or does not report its disks, but may only be restarting.
    fn is_awaited(&self, now: Duration, cluster: &Cluster, id: i32) -> bool {
        let since = self
            .absent_since
            .get(&(id, cluster.is_running(id)))
            .copied()
            .flatten();
        since.is_some_and(|since| {
            now.saturating_sub(since) < self.timers.unwrap_or_default().heal_after
        })
    }

    /// Returns the constraints that timers, backoffs and current moves put on the next plan.
    fn scope(&self, now: Duration, cluster: &Cluster) -> PlanScope {
        // Stale metadata lists old and new replicas, which would raise the replication factor.
        let is_stale = |name: &PartitionName, to: &[i32]| {
            cluster
                .find(name)
                .map(|at| &cluster.partitions[at])
                .is_some_and(|partition| partition.target.is_none() && partition.replicas != to)
        };
        let unsettled = self
            .ended
            .iter()
            .filter(|(name, (to, _))| is_stale(name, to))
            .map(|(name, _)| name);

        PlanScope {
            is_leaders_only: self.is_leaders_only,
            disk_limit: self.rules.disk_limit,
            due: self
                .due_at
                .iter()
                .filter(|(_, at)| **at <= now)
                .map(|(loss, _)| *loss)
                .collect(),
            own: self.running.keys().chain(unsettled).cloned().collect(),
            cooling_down: self.cooldown_until.keys().cloned().collect(),
            refusing: self.refusing.clone(),
            barred: self.backoff_until.keys().cloned().collect(),
            freeing_space: self
                .queue
                .iter()
                .filter_map(|queued| {
                    if let Reason::VolumeFull(id) = queued.reason {
                        Some(id)
                    } else {
                        None
                    }
                })
                .collect(),
            undeleted: self.undeleted.clone(),
            ..if self.rules.mode == Mode::Heal {
                PlanScope::default()
            } else {
                PlanScope::skew_detection_only()
            }
        }
    }

    fn adopt_running_moves(&mut self, now: Duration, cluster: &Cluster) {
        for (at, one) in moving::find_balancer_moves(cluster) {
            self.running.entry(one.name.clone()).or_insert_with(|| {
                self.clearing
                    .note(now, cluster, at, &one, self.rules.disk_limit);
                RunningMove::new(one, now)
            });
        }
    }

    /// Updates the progress of each running move. Requests elections and cancellations only if
    /// `may_act` is set.
    fn update_progress(
        &mut self,
        now: Duration,
        cluster: &Cluster,
        may_act: bool,
        round: &mut RoundOutput,
    ) {
        let mut stalled = Vec::new();
        let is_repairing = self
            .running
            .values()
            .any(|running| running.stage == MoveStage::Copying && !running.one.lost.is_empty());

        for (name, mut running) in std::mem::take(&mut self.running) {
            let Some(at) = cluster.find(&name) else {
                round
                    .events
                    .push(Event::GivenUp(running.one, Cause::Deleted));
                continue;
            };

            let partition = &cluster.partitions[at];
            let stage = moving::stage(cluster, at, &running.one);
            if std::mem::replace(&mut running.stage, stage) != stage {
                running.since = now;
            }

            let waited = now.saturating_sub(running.since);
            let mut ended = None;
            match stage {
                MoveStage::Done => {
                    self.ended
                        .insert(name, (running.one.to.clone(), now + METADATA_TIMEOUT));
                    round.events.push(Event::Done(running.one));
                    continue;
                }
                MoveStage::Electing if waited > METADATA_TIMEOUT => ended = Some(Cause::NotElected),
                MoveStage::Electing => round.elect.extend(may_act.then(|| name.clone())),
                MoveStage::Missing(Cause::Down(id)) if self.is_awaited(now, cluster, id) => {}
                MoveStage::Missing(cause) => {
                    // Reassignments are listed by the controller, so a different target is never
                    // stale data.
                    let is_rolled_back = running.cancelled.is_some()
                        && partition.replicas.len() == running.one.from.len();
                    // A broker may be slow to report a log directory move.
                    let is_certain = cluster.is_current && partition.replicas != running.one.to;
                    let has_ended = waited > METADATA_TIMEOUT
                        || is_rolled_back
                        || is_certain
                        || partition.target.is_some();
                    ended = has_ended.then(|| running.cancelled.unwrap_or(cause));
                }
                MoveStage::Copying => {
                    running.was_seen = true;
                    if running.one.reason.is_replica_repair() && running.one.lost.is_empty() {
                        running.one.reason =
                            moving::reason_of_adopted_move(cluster, partition, &running.one.to);
                    }

                    let cause = moving::should_cancel(cluster, at, &running.one, |id| {
                        self.is_awaited(now, cluster, id)
                    })
                    .or_else(|| {
                        self.yields_to_repair(now, cluster, at, &running.one, is_repairing)
                    });
                    if let Some(cause) =
                        cause.filter(|_| may_act && moving::may_cancel(cluster, partition))
                    {
                        running.cancelled = Some(cause);
                        round.cancel.push(name.clone());
                    } else if partition.target.is_none() {
                        // Removing its throttle lets a log directory move finish sooner.
                        ended = self.yields_to_repair(now, cluster, at, &running.one, false);
                    }

                    if may_act && matches!(cause, Some(Cause::Full(_))) {
                        let source_dirs = moving::source_dirs(cluster, at, &running.one);
                        running.cancelled = running
                            .cancelled
                            .or(cause.filter(|_| !source_dirs.is_empty()));
                        round.take_back.extend(source_dirs);
                    }

                    running.copied = moving::bytes_copied(cluster, at, &running.one);
                    let lag = running.copied.iter().fold(0, |lag: u64, copied| {
                        lag.saturating_add(partition.size.saturating_sub(*copied))
                    });
                    running.one.size = running.one.size.max(partition.size);

                    let is_progress_unknown = !cluster.has_known_size(partition)
                        || running
                            .one
                            .copies
                            .iter()
                            .any(|copy| cluster.directories(copy.broker).is_empty());
                    if is_progress_unknown {
                        running.since = now;
                    } else if lag < running.least_lag {
                        running.least_lag = lag;
                        running.since = now;
                        running.is_stalled = false;
                    } else if waited >= STALL_TIMEOUT && !running.is_stalled {
                        running.is_stalled = true;
                        stalled.push(name.clone());
                    }
                }
            }

            match ended {
                Some(cause) => self.abandon_move(now, running.one, cause, round),
                None => _ = self.running.insert(name, running),
            }
        }

        round
            .events
            .extend(stalled.into_iter().map(|name| Event::Stalled {
                needs: self.required_rate(cluster, &name),
                name,
            }));
    }

    /// Returns why a move must yield to the repair of lost replicas: it shares their throttle, or
    /// its own partition keeps a lost replica. `heals` means that repairs are running.
    fn yields_to_repair(
        &self,
        now: Duration,
        cluster: &Cluster,
        at: usize,
        one: &Move,
        heals: bool,
    ) -> Option<Cause> {
        let partition = &cluster.partitions[at];
        let is_due = |id: &i32| {
            cluster
                .loss(partition, *id)
                .is_some_and(|loss| self.due_at.get(&loss).is_some_and(|at| *at <= now))
        };
        let is_in_the_way = (heals && one.is_low_priority()) || one.to.iter().any(is_due);
        // Any move that replaces a lost replica counts as a repair, whatever its reason.
        let is_replica_repair = one.reason.is_replica_repair()
            || one
                .from
                .iter()
                .any(|id| !one.to.contains(id) && cluster.loss(partition, *id).is_some());
        (self.timers.is_some() && self.rules.allows_moves() && is_in_the_way && !is_replica_repair)
            .then_some(Cause::Healing)
    }

    /// Reports a move as given up. The partition backs off, unless the cause is a broker going down
    /// or returning, or a repair.
    fn abandon_move(&mut self, now: Duration, one: Move, cause: Cause, round: &mut RoundOutput) {
        if matches!(cause, Cause::Down(_) | Cause::Returned(_) | Cause::Healing) {
            self.cooldown_until.remove(&one.name);
        } else {
            self.back_off(now, &one);
        }
        round.events.push(Event::GivenUp(one, cause));
        self.basis = None;
        // If an operator cancels a move, abandon the rest of the plan too.
        if cause == Cause::Changed {
            round.events.extend(
                self.queue
                    .drain(..)
                    .map(|one| Event::GivenUp(one, Cause::Stopped)),
            );
            self.skewed_since.clear();
        }
    }

    /// Returns the total produce rate of all moves that share a throttle with partition `name`.
    fn required_rate(&self, cluster: &Cluster, name: &PartitionName) -> u64 {
        // A throttle side is a broker id and whether that broker sends the copy.
        let mut rates = BTreeMap::<(i32, bool), u64>::new();
        let mut own_sides = Vec::new();
        for running in self
            .running
            .values()
            .filter(|running| running.stage == MoveStage::Copying)
        {
            let Some(partition) = cluster
                .find(&running.one.name)
                .map(|at| &cluster.partitions[at])
            else {
                continue;
            };

            for copy in &running.one.copies {
                let sender = partition
                    .leader
                    .filter(|_| !running.one.from.contains(&copy.broker));
                for side in sender
                    .map(|id| (id, true))
                    .into_iter()
                    .chain([(copy.broker, false)])
                {
                    let rate = rates.entry(side).or_default();
                    *rate = rate.saturating_add(partition.rate);
                    own_sides.extend((running.one.name == *name).then_some(side));
                }
            }
        }

        own_sides
            .iter()
            .filter_map(|side| rates.get(side))
            .copied()
            .max()
            .unwrap_or(0)
    }

    /// Replaces the queued moves with a new plan, unless the current plan is still valid, and
    /// reports new problems.
    fn replan(
        &mut self,
        now: Duration,
        layout: &Layout<'_>,
        mut scope: PlanScope,
        timers: ActionDelays,
        round: &mut RoundOutput,
    ) {
        let is_full = |volumes: &[usize]| {
            volumes
                .iter()
                .any(|volume| layout.spaces[*volume].room(layout.disk_limit.full()) < 0)
        };

        let basis = (
            scope.due.clone(),
            layout.pause,
            layout
                .nodes
                .iter()
                .map(|node| (node.id, node.obstacle, is_full(&node.volumes)))
                .collect(),
        );

        let ttl = if self.blocked_since.is_some() {
            BLOCKED_PLAN_TTL
        } else {
            PLAN_TTL
        };
        let is_fresh = self
            .basis
            .as_ref()
            .is_some_and(|(known, at)| *known == basis && now.saturating_sub(*at) < ttl);

        // In advisory mode, this check is the only way that a move leaves the plan.
        let is_outdated = |one: &Move| {
            layout
                .cluster
                .find(&one.name)
                .is_none_or(|at| layout.cluster.partitions[at].replicas != one.from)
        };

        if is_fresh
            && !self.is_idle()
            && (self.rules.allows_moves() || !self.queue.iter().any(is_outdated))
        {
            return;
        }

        if self.is_idle() || layout.pause == Some(Cause::OthersMove) {
            self.balancing.clear();
        }

        self.basis = Some((basis, now));
        let present = ConvergedState::from_layout(layout);
        self.rest = self
            .rest
            .take()
            .filter(|rest| layout.pause.is_none() && rest.is_similar_to(&present));

        let is_converged = self.rest.is_some();

        // Leader counts do not fluctuate, so they are checked even when converged.
        scope
            .gates
            .retain(|measure, _| !is_converged || *measure == LoadMetric::Leaders);
        scope.gates.extend(
            self.balancing
                .iter()
                .map(|measure| (*measure, Threshold::Active)),
        );

        let mut plan = planner::plan(layout.cluster, &scope);
        let mut problems = std::mem::take(&mut plan.problems);
        if plan.moves.is_empty() && self.running.is_empty() && layout.pause.is_none() {
            self.rest.get_or_insert(present);
        }

        self.skewed_since
            .retain(|measure, _| plan.evened.contains(measure));

        // A skew is balanced only after it has lasted for `even_after`.
        let mut due = self.balancing.clone();
        let mut not_yet_due = BTreeSet::new();
        for measure in plan.evened.difference(&self.balancing) {
            let since = *self.skewed_since.entry(*measure).or_insert(now);
            if now.saturating_sub(since) >= timers.even_after {
                due.insert(*measure)
            } else {
                not_yet_due.insert(*measure)
            };
        }

        if !not_yet_due.is_empty() {
            // Balancing any metric changes leaders, so rebalance the leaders too.
            scope.gates.retain(|measure, _| {
                due.contains(measure) || (*measure == LoadMetric::Leaders && !due.is_empty())
            });
            plan = planner::plan(layout.cluster, &scope);
            not_yet_due.retain(|measure| !plan.evened.contains(measure));
            let waits = |measure| PlanProblem {
                kind: ProblemKind::Unfixed(Reason::Skew(measure)),
                cause: Cause::Waiting,
                partitions: None,
            };
            problems.extend(not_yet_due.into_iter().map(waits));
        }

        self.skewed_since
            .retain(|measure, _| !plan.evened.contains(measure));
        self.balancing.append(&mut plan.evened);

        let is_among = |all: &[PlanProblem], problem: &PlanProblem| {
            all.iter()
                .any(|other| (other.kind, other.cause) == (problem.kind, problem.cause))
        };
        let mut reported = std::mem::take(&mut self.problems);
        round.events.extend(
            problems
                .iter()
                .filter(|problem| !is_among(&reported, problem))
                .cloned()
                .map(Event::Hindered),
        );

        // Keep reporting skews that were not re-evaluated in this round.
        reported.retain(|problem| {
            is_converged
                && !problem.kind.is_serious()
                && problem.cause != Cause::Waiting
                && !is_among(&problems, problem)
        });
        self.problems = [problems, reported].concat();

        if !plan.moves.is_empty() && plan.moves != self.queue {
            let bytes = plan
                .moves
                .iter()
                .map(Move::bytes)
                .fold(0, u64::saturating_add);
            round.events.push(Event::Planned {
                moves: plan.moves.len(),
                bytes,
            });
        }
        self.queue = plan.moves;
    }

    /// Starts the planned moves that are ready, in order.
    fn begin(&mut self, now: Duration, layout: &mut Layout<'_>, round: &mut RoundOutput) {
        let cluster = layout.cluster;

        // Repairs compete for slots only with other repairs. Balancing moves wait for all repairs.
        let mut all_slots = MoveSlots::new(self.rules.max_moves);
        let mut repair_slots = MoveSlots::new(self.rules.max_moves);
        let mut try_take_slot = |one: &Move, partition: Option<&Partition>, is_running: bool| {
            let leader = partition.and_then(|partition| partition.leader);
            let size = partition
                .filter(|partition| cluster.has_known_size(partition))
                .map(|partition| partition.size);
            let is_free = if one.reason.is_replica_repair() {
                &repair_slots
            } else {
                &all_slots
            }
            .has_capacity_for(one, leader);
            let has_slot =
                is_running || (is_free && (repair_slots.is_empty() || !one.is_low_priority()));

            if has_slot {
                all_slots.take(one, leader, size);
                if one.reason.is_replica_repair() {
                    repair_slots.take(one, leader, size);
                }
            }

            has_slot
        };

        // Running moves occupy their slots even beyond the limit.
        for running in self.running.values() {
            try_take_slot(
                &running.one,
                cluster
                    .find(&running.one.name)
                    .map(|at| &cluster.partitions[at]),
                true,
            );
        }

        let is_blocked_too_long = self
            .blocked_since
            .is_some_and(|since| now.saturating_sub(since) > BLOCKED_TIMEOUT);
        let mut outgoing = self
            .blocked_since
            .and_then(|_| moving::outgoing_bytes(layout, &self.queue))
            .unwrap_or_default();

        for one in std::mem::take(&mut self.queue) {
            let Some(at) = cluster.find(&one.name) else {
                round.events.push(Event::GivenUp(one, Cause::Deleted));
                continue;
            };

            // Without the partition's size and the free space, a copy could exceed the disk limit.
            let leader_without_size = cluster.partitions[at]
                .leader
                .filter(|_| !cluster.has_known_size(&cluster.partitions[at]));
            let awaited = one
                .copies
                .iter()
                .map(|copy| copy.broker)
                .chain(leader_without_size)
                .find(|id| self.is_awaited(now, cluster, *id));
            let ready = moving::may_begin(layout, at, &one, &outgoing);

            match ready.and_then(|volumes| {
                awaited.map_or(Ok(volumes), |id| Err(Blocker::Temporary(Cause::Silent(id))))
            }) {
                Ok(volumes) if try_take_slot(&one, Some(&cluster.partitions[at]), false) => {
                    outgoing.clear();
                    volumes
                        .into_iter()
                        .for_each(|volume| layout.spaces[volume].free -= layout.parts[at].size);
                    if one.is_low_priority() {
                        self.cooldown_until
                            .insert(one.name.clone(), now + MOVE_COOLDOWN);
                    }
                    self.clearing
                        .note(now, cluster, at, &one, self.rules.disk_limit);
                    self.running
                        .insert(one.name.clone(), RunningMove::new(one.clone(), now));
                    round.begin.push(one);
                }
                Err(Blocker::Permanent(cause)) => round.events.push(Event::GivenUp(one, cause)),
                Err(Blocker::Temporary(cause)) if is_blocked_too_long => {
                    self.back_off(now, &one);
                    round.events.push(Event::GivenUp(one, cause));
                }
                Ok(_) | Err(Blocker::Temporary(_)) => self.queue.push(one),
            }
        }

        self.blocked_since = (self.running.is_empty() && !self.queue.is_empty())
            .then(|| self.blocked_since.unwrap_or(now));
    }
}
