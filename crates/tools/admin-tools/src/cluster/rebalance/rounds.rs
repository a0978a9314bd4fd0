//! Runs the balancer loop: reads the cluster state, executes the actions, and reports progress.
//!
//! Invariant: a move's throttle and ownership marker are in place for its whole duration.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::time::Duration;

use indicatif::{HumanBytes, HumanDuration};
use ottla_balance::json::move_to_json;
use ottla_balance::{ActionDelays, Balancer, Cause, Event, Move, RoundOutput};
use ottla_cli::exit::{Exit, one_line};
use ottla_cli::output::{Format, printable};
use ottla_cli::session::Session;
use ottla_cli::time::utc_text;
use ottla_client_core::ClientError;
use ottla_client_core::admin::{Admin, ElectionType, TopicPartitionReplica};
use ottla_operations::brokers::RegisteredBrokers;
use ottla_wire::common::clock::{Clock, SystemClock};
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::error_code::ErrorCode;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::collector::{StateCollector, topic_partition};
use super::show;
use crate::cluster::resize::RESUME_HINT;
use crate::cluster::throttles::Throttles;
use crate::moves::progress::{CopyProgress, Progress};
use crate::moves::start::{RETRY_DELAY, start};
use crate::moves::summary;
use ottla_wire::common::errors::pluralize;

const BUSY_INTERVAL: Duration = ActionDelays::BUSY_ROUND_INTERVAL;

/// The retry limit for a round of a one-shot run once moves have started. If a broker failure
/// aborts a round, the retry must keep track of the moves to that broker.
const MAX_ROUND_RETRIES: usize = 2;

pub(super) struct BalancerLoop {
    survey: StateCollector,
    balancer: Balancer,
    throttles: Throttles,
    progress: Progress,
    /// Whether each event is printed as an output line, as with `--continuous`.
    is_logging: bool,
    /// Whether the throttle rates left by an earlier run were updated to this run's value.
    has_set_rates: bool,
    has_other_moves: bool,
    /// Whether the last round removed the throttles of all moves, including rejected ones.
    is_released: bool,
    last_round_at: Duration,
    pub(super) done: usize,
    /// The number of abandoned moves that are still needed.
    pub(super) failed: usize,
    pub(super) given_up: Vec<Value>,
}

fn replica(one: &Move, broker_id: i32) -> TopicPartitionReplica {
    TopicPartitionReplica {
        topic_partition: topic_partition(&one.name),
        broker_id,
    }
}

fn is_permanent(error: &anyhow::Error) -> bool {
    let is_denied = |error: &ClientError| {
        error.authentication().is_some() || error.is(ErrorCode::ClusterAuthorizationFailed)
    };
    error.is::<std::io::Error>() || error.downcast_ref::<ClientError>().is_some_and(is_denied)
}

impl BalancerLoop {
    pub(super) fn new(
        survey: StateCollector,
        balancer: Balancer,
        throttles: Throttles,
        moves: usize,
    ) -> BalancerLoop {
        let progress = Progress::new(moves);
        let given_up = Vec::new();
        BalancerLoop {
            survey,
            balancer,
            throttles,
            progress,
            is_logging: false,
            has_set_rates: false,
            has_other_moves: false,
            is_released: false,
            last_round_at: Duration::ZERO,
            done: 0,
            failed: 0,
            given_up,
        }
    }

    pub(super) async fn run_until_done(
        &mut self,
        session: &mut Session,
        admin: &Admin,
    ) -> anyhow::Result<()> {
        let mut failures = 0;
        let mut has_announced_wait = session.quiet();
        loop {
            let pause = match self
                .round(session, admin)
                .await
                .inspect_err(|_| self.progress.hide())
            {
                Ok(pause) => pause,
                Err(error)
                    if is_permanent(&error)
                        || failures == MAX_ROUND_RETRIES
                        || !self.has_set_rates =>
                {
                    return Err(error);
                }
                Err(error) => {
                    session.warn(format_args!(
                        "a rebalance round failed and will be retried: {}",
                        one_line(&error)
                    ));
                    failures += 1;
                    sleep(BUSY_INTERVAL).await;
                    continue;
                }
            };

            failures = 0;
            if self.balancer.is_idle() && self.balancer.awaits_deletion() {
                // Wait, or a new run would still see full volumes and move more replicas.
                if !std::mem::replace(&mut has_announced_wait, true) {
                    session
                        .warn("waiting up to 2 minutes for the brokers to delete the old replicas");
                }
            } else if self.balancer.is_idle() && self.is_released {
                if self.has_other_moves && !self.throttles.is_empty() {
                    session.warn(
                        "keeping the throttle rates, because other reassignments are running; run \
                         this command again when they finish",
                    );
                }
                return Ok(());
            }

            sleep(pause).await;
        }
    }

    /// Runs rounds until one fails with a non-retriable error.
    pub(super) async fn run_forever(
        &mut self,
        session: &mut Session,
        admin: &Admin,
        timers: ActionDelays,
    ) -> anyhow::Error {
        self.is_logging = true;
        let idle_interval = timers.idle_interval();
        let mut reported_error = None;
        loop {
            match self.round(session, admin).await {
                Ok(pause) => {
                    if reported_error.take().is_some() {
                        session.warn("rebalancing has recovered");
                    }
                    sleep(pause).await;
                    if self.balancer.is_idle() {
                        self.sleep_until_due(admin, idle_interval.saturating_sub(pause))
                            .await;
                    }
                }
                Err(error) if is_permanent(&error) => return error,
                Err(error) => {
                    let line = one_line(&error);
                    if reported_error.as_ref() != Some(&line) {
                        self.progress.hide();
                        session.warn(format_args!(
                            "a rebalance round failed and will be retried: {line}"
                        ));
                    }
                    reported_error = Some(line);
                    sleep(BUSY_INTERVAL).await;
                }
            }
        }
    }

    /// Sleeps for `time`, or until a balancer timer expires or a broker starts or stops.
    async fn sleep_until_due(&self, admin: &Admin, time: Duration) {
        let now = self.survey.now();
        let end = self
            .balancer
            .next_timer(self.last_round_at)
            .map_or(now + time, |at| at.min(now + time));
        while self.survey.now() < end
            && RegisteredBrokers::fetch(admin)
                .await
                .is_ok_and(|brokers| brokers.running() == self.survey.running)
        {
            sleep(end.saturating_sub(self.survey.now()).min(2 * BUSY_INTERVAL)).await;
        }
    }

    pub(super) fn interrupted(&mut self, session: &mut Session, exit: Exit) -> Exit {
        self.progress.hide();
        if !self.balancer.is_idle() {
            session.warn(format_args!(
                "interrupted; moves that have started continue and stay throttled; {RESUME_HINT}"
            ));
        }
        exit
    }

    /// Runs one round, and returns the time until the next.
    async fn round(&mut self, session: &mut Session, admin: &Admin) -> anyhow::Result<Duration> {
        let began = Instant::now();
        let cluster = self
            .survey
            .look(admin, &self.throttles)
            .await
            .inspect_err(|_| self.balancer.reset_timers())?;
        self.last_round_at = self.survey.now();

        let RoundOutput {
            cancel,
            take_back,
            begin,
            elect,
            events,
            has_other_moves,
        } = self.balancer.round(self.last_round_at, &cluster);

        drop(cluster);

        // A large cluster responds more slowly, so poll it less often.
        let pause = if begin.is_empty() && elect.is_empty() && cancel.is_empty() {
            BUSY_INTERVAL
        } else {
            RETRY_DELAY
        }
        .max(began.elapsed());
        self.has_other_moves = has_other_moves;
        self.report_events(session, events)?;

        // A timed-out request may have started its move, so keep the markers for the next round.
        let moving: BTreeSet<TopicPartition> = self
            .balancer
            .running()
            .map(|(running, _)| topic_partition(&running.name))
            .collect();

        // The balancer repeats a cancellation or an election that had no effect.
        if !cancel.is_empty() {
            admin
                .alter_partition_reassignments(
                    &cancel
                        .iter()
                        .map(|name| (topic_partition(name), None))
                        .collect::<BTreeMap<_, _>>(),
                )
                .await;
        }

        if !take_back.is_empty() {
            let order = |(name, broker_id, path)| {
                (
                    TopicPartitionReplica {
                        topic_partition: topic_partition(&name),
                        broker_id,
                    },
                    path,
                )
            };
            admin
                .alter_replica_log_dirs(
                    &take_back.into_iter().map(order).collect::<BTreeMap<_, _>>(),
                )
                .await;
        }

        self.start_moves(session, admin, &begin).await?;
        if !elect.is_empty() {
            let partitions: Vec<TopicPartition> = elect.iter().map(topic_partition).collect();
            admin
                .elect_leaders(ElectionType::Preferred, Some(partitions.as_slice()))
                .await?;
        }

        self.show_progress(session);
        self.throttles
            .release(session, admin, &moving, has_other_moves)
            .await?;
        self.is_released = moving.is_empty();
        Ok(pause)
    }

    /// Throttles the moves, sets their target directories, and starts the reassignments. Gives up
    /// each move that the cluster refuses.
    async fn start_moves(
        &mut self,
        session: &mut Session,
        admin: &Admin,
        moves: &[Move],
    ) -> anyhow::Result<()> {
        let reassigned = moves.iter().filter(|planned| planned.from != planned.to);
        let mut reassigned: Vec<summary::Move> = reassigned
            .map(|planned| {
                summary::Move::with_unknown_size(
                    topic_partition(&planned.name),
                    planned.from.clone(),
                    planned.to.clone(),
                )
            })
            .collect();

        let mut directories = BTreeMap::new();
        // The replicas that move between the log directories of one broker.
        let mut shifts = Vec::new();
        for (one, copy) in moves
            .iter()
            .flat_map(|one| one.copies.iter().map(move |copy| (one, copy)))
        {
            directories.extend(
                copy.directory
                    .clone()
                    .map(|path| (replica(one, copy.broker), path)),
            );
            shifts.extend(
                one.from
                    .contains(&copy.broker)
                    .then(|| replica(one, copy.broker)),
            );
        }

        let mut refusals: BTreeMap<TopicPartition, ClientError> = BTreeMap::new();
        if moves.iter().any(|planned| !planned.copies.is_empty())
            || (!self.has_set_rates && self.balancer.running().next().is_some())
        {
            let topic_errors = match self
                .throttles
                .set_checked(session, admin, &reassigned, &shifts)
                .await
            {
                Ok(topic_errors) => topic_errors,
                Err(error) => {
                    moves.iter().for_each(|planned| {
                        self.balancer.refused(self.survey.now(), &planned.name)
                    });
                    self.give_up(
                        session,
                        &moves.iter().collect::<Vec<_>>(),
                        Cause::Refused,
                        "its throttle could not be set",
                    )?;
                    return Err(error.into());
                }
            };

            let copying = moves.iter().filter(|planned| !planned.copies.is_empty());
            refusals.extend(copying.filter_map(|planned| {
                Some((
                    topic_partition(&planned.name),
                    topic_errors.get(&*planned.name.topic)?.clone(),
                ))
            }));
            self.has_set_rates = true;
        }

        directories.retain(|replica: &TopicPartitionReplica, _| {
            !refusals.contains_key(&replica.topic_partition)
        });

        // A broker without the replica returns an error, but remembers the target directory.
        for (replica, result) in admin.alter_replica_log_dirs(&directories).await {
            let error = result.err().filter(|error| {
                shifts.contains(&replica) || !error.is(ErrorCode::ReplicaNotAvailable)
            });
            refusals.extend(error.map(|error| (replica.topic_partition, error)));
        }

        reassigned.retain(|planned| !refusals.contains_key(&planned.partition));
        if !reassigned.is_empty() {
            // An operator may have started a move since the snapshot. The next round abandons ours.
            let under_way = admin.list_partition_reassignments(None).await?;
            reassigned.retain(|planned| !under_way.contains_key(&planned.partition));
        }

        if !reassigned.is_empty() {
            refusals.append(&mut start(admin, &reassigned).await);
        }

        for one in moves {
            match refusals.get(&topic_partition(&one.name)) {
                None => self.log(
                    session,
                    "begun",
                    move_to_json(one),
                    &format!("{} begins: {}", one.name, show::describe_move(one)),
                )?,
                Some(error) if error.is(ErrorCode::ClusterAuthorizationFailed) => {
                    return Err(error.clone().into());
                }
                Some(error) => {
                    self.balancer.refused(self.survey.now(), &one.name);
                    self.give_up(
                        session,
                        &[one],
                        Cause::Refused,
                        &format!("the cluster has refused it: {error}"),
                    )?;
                }
            }
        }

        Ok(())
    }

    fn report_events(&mut self, session: &mut Session, events: Vec<Event>) -> anyhow::Result<()> {
        let mut given_up: BTreeMap<Cause, Vec<&Move>> = BTreeMap::new();
        for event in &events {
            if let Event::GivenUp(one, cause) = event {
                given_up.entry(*cause).or_default().push(one);
            }
        }

        for (cause, moves) in given_up {
            self.give_up(session, &moves, cause, &show::with_advice(&cause, cause))?;
        }

        for event in &events {
            match event {
                // Reported above, with one warning per cause.
                Event::GivenUp(..) => {}
                Event::Planned { moves, bytes } => {
                    self.progress.hide();
                    self.progress = Progress::new(
                        self.balancer.running().count() + self.balancer.waiting().len(),
                    );
                    let text = format!(
                        "a plan changes {}, and copies {}",
                        pluralize(*moves, "partition"),
                        HumanBytes(*bytes)
                    );
                    self.log(
                        session,
                        "planned",
                        json!({"moves": moves, "bytes": bytes}),
                        &text,
                    )?;
                }
                Event::Done(one) => {
                    self.done += 1;
                    self.log(
                        session,
                        "done",
                        move_to_json(one),
                        &format!("{} is done", one.name),
                    )?;
                }
                Event::Hindered(problem) => self.log(
                    session,
                    "unmended",
                    show::blocker_json(problem),
                    &show::with_advice(problem, problem.cause),
                )?,
                Event::Suspended { broker, limit } => {
                    self.progress.hide();
                    session.warn(format_args!(
                        "broker {broker} is down; the moves to it wait for up to {}",
                        HumanDuration(*limit)
                    ));
                }
                Event::Stalled { name, needs } => {
                    let text = format!(
                        "the move of {name} has made no progress for 10 minutes, while producers \
                         write {}/s to the partitions that share its throttle; run this command \
                         again with a --throttle well above that, or check 'ottla health'",
                        HumanBytes(*needs)
                    );
                    let fields = json!({
                        "topic": &*name.topic,
                        "partition": name.partition,
                        "bytesPerSecond": needs,
                    });
                    self.warn(session, "stalled", fields, &text)?;
                }
            }
        }

        Ok(())
    }

    fn give_up(
        &mut self,
        session: &mut Session,
        moves: &[&Move],
        cause: Cause,
        why: &str,
    ) -> anyhow::Result<()> {
        let Some(first) = moves.first() else {
            return Ok(());
        };

        let to_json = |planned: &&Move| {
            json!({
                "topic": &*planned.name.topic,
                "partition": planned.name.partition,
                "cause": cause.kind(),
                "message": why,
            })
        };
        let all: Vec<Value> = moves.iter().map(to_json).collect();
        if !self.is_logging {
            self.given_up.extend(all.iter().cloned());
            if !matches!(cause, Cause::Deleted | Cause::Returned(_)) {
                self.failed += moves.len();
            }
        }

        self.progress.give_up(
            &moves
                .iter()
                .map(|planned| topic_partition(&planned.name))
                .collect::<BTreeSet<_>>(),
        );

        let others = if moves.len() > 1 {
            format!(" and {} more", moves.len() - 1)
        } else {
            String::new()
        };
        self.warn(
            session,
            "givenUp",
            json!({"moves": all}),
            &format!("gave up the move of {}{others}, because {why}", first.name),
        )
    }

    /// Reports an event that must also be shown without `--continuous`.
    fn warn(
        &mut self,
        session: &mut Session,
        event: &str,
        fields: Value,
        text: &str,
    ) -> anyhow::Result<()> {
        if !self.is_logging {
            self.progress.hide();
            session.warn(text);
        }
        self.log(session, event, fields, text)
    }

    fn log(
        &mut self,
        session: &mut Session,
        event: &str,
        mut fields: Value,
        text: &str,
    ) -> anyhow::Result<()> {
        if !self.is_logging {
            return Ok(());
        }
        self.progress.hide();
        let now_ms = SystemClock::new().now_ms();
        if session.format() == Format::Json {
            fields["event"] = event.into();
            fields["timestamp"] = now_ms.into();
            fields["message"] = text.into();
            writeln!(session.out, "{fields}")?;
        } else {
            writeln!(session.out, "{} {}", utc_text(now_ms), printable(text))?;
        }
        Ok(session.out.flush()?)
    }

    fn show_progress(&mut self, session: &mut Session) {
        let waiting = self
            .balancer
            .waiting()
            .iter()
            .map(|planned| (planned, &[][..]));
        let mut moving = 0;
        let mut copies = BTreeMap::new();
        for (planned, copied) in self.balancer.running().chain(waiting) {
            moving += 1;
            for (at, copy) in planned.copies.iter().enumerate() {
                let done = copied.get(at).copied().unwrap_or(0);
                copies.insert(
                    replica(planned, copy.broker),
                    CopyProgress {
                        done,
                        total: planned.size.max(done),
                    },
                );
            }
        }

        // The event log already has a line per move, so it needs no periodic progress lines.
        if !self.is_logging || (session.terminals.stderr && moving > 0) {
            self.progress.show(session, moving, copies);
        } else {
            self.progress.hide();
        }
    }
}
