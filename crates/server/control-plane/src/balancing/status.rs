//! Shows what the balancer does: as JSON for `ottla cluster balancer status`, `ottla health` and
//! the console, and as metrics.
//!
//! Invariant: a balancer with an overdue round is always reported as stalled.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use indicatif::{HumanBytes, HumanDuration};
use ottla_balance::json::{move_to_json, problem_to_json};
use ottla_balance::{Cause, Mode, Move, PlanProblem, ProblemKind, Reason};
use ottla_controller::balancer::stored_settings;
use ottla_log::metadata::config::ConfigError;
use ottla_log::metadata::image::MetadataImage;
use ottla_service::exposition::{Exposition, Labels};
use ottla_wire::common::errors::pluralize;
use parking_lot::{Mutex, MutexGuard};
use serde_json::{Value, json};

use crate::config::BrokerConfig;
use crate::config::balancer::{BalancerConfig, misspelling_warnings};

/// The maximum length of the lists of planned and finished moves.
pub const MAX_LISTED_MOVES: usize = 100;

pub const ENABLE_HINT: &str = "to let it act, run 'kafka-configs --alter --entity-type brokers \
                               --entity-default --add-config balancer.mode=balance', or heal";

const STATE_NAMES: [&str; 10] = [
    "starting",
    "idle",
    "waiting",
    "advising",
    "moving",
    "blocked",
    "stalled",
    "paused",
    "off",
    "misconfigured",
];

pub fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// A move that has begun.
#[derive(Clone)]
pub struct StartedMove {
    pub one: Move,
    /// The monotonic start time.
    pub since_ms: u64,
    pub copied: u64,
    /// Why the move stalled or was abandoned.
    pub problem: Option<String>,
}

struct FinishedMove {
    begun: StartedMove,
    elapsed_ms: u64,
    timestamp_ms: i64,
}

/// The results of the balancer's last round.
#[derive(Default)]
pub struct RoundSummary {
    pub moving: Vec<StartedMove>,
    /// The first few planned moves. `planned_moves` has the total count.
    pub planned: Vec<Move>,
    pub planned_moves: usize,
    pub planned_bytes: u64,
    pub unresolved: Vec<PlanProblem>,
    /// When re-replication starts for each failure, in monotonic milliseconds.
    pub timers: Vec<(Reason, u64)>,
    pub notes: Vec<String>,
}

#[derive(Default)]
pub struct BalancerStatus {
    /// The next round's monotonic deadline. `None` unless this is the active controller.
    pub overdue_at_ms: Option<u64>,
    /// The summary of the last round, or `None` before the first round.
    pub sight: Option<RoundSummary>,
    /// The error of the last round, if it failed.
    pub failure: Option<String>,
    ended: VecDeque<FinishedMove>,
    /// The number of finished moves, by (reason, final state).
    totals: BTreeMap<(&'static str, &'static str), u64>,
    copied_bytes: u64,
}

#[derive(Default)]
pub struct SharedBalancerStatus(Mutex<BalancerStatus>);

/// Returns whether a problem needs an operator, rather than being transient or just an imbalance.
pub fn needs_operator(problem: &PlanProblem) -> bool {
    problem.kind.is_serious()
        && problem.kind != ProblemKind::Paused
        && !matches!(
            problem.cause,
            Cause::Waiting | Cause::Moving | Cause::OutOfSync
        )
}

fn final_move_state(begun: &StartedMove) -> &'static str {
    if begun.problem.is_some() {
        "abandoned"
    } else {
        "done"
    }
}

impl BalancerStatus {
    pub fn record_finished_move(
        &mut self,
        begun: StartedMove,
        monotonic_ms: u64,
        timestamp_ms: i64,
    ) {
        *self
            .totals
            .entry((begun.one.reason.kind(), final_move_state(&begun)))
            .or_default() += 1;
        self.copied_bytes = self.copied_bytes.saturating_add(begun.copied);
        self.ended
            .drain(..(self.ended.len() + 1).saturating_sub(MAX_LISTED_MOVES));
        self.ended.push_back(FinishedMove {
            elapsed_ms: monotonic_ms.saturating_sub(begun.since_ms),
            begun,
            timestamp_ms,
        });
    }

    /// Returns one of [`STATE_NAMES`], a phrase that completes "The balancer", and advice.
    fn state(
        &self,
        config: &Result<BalancerConfig, ConfigError>,
        now_ms: u64,
    ) -> (&'static str, String, Option<String>) {
        let advice = |text: &str| Some(text.to_owned());
        let rules = match config {
            Ok(config) => config.rules,
            Err(error) => {
                return (
                    "misconfigured",
                    format!("begins no move, because of {error}"),
                    advice("set it again with kafka-configs"),
                );
            }
        };

        if let Some(failure) = &self.failure {
            return (
                "stalled",
                format!("cannot act, because {failure}"),
                advice("see 'ottla health'"),
            );
        } else if self.overdue_at_ms.is_some_and(|at_ms| now_ms > at_ms) {
            return (
                "stalled",
                "is overdue with its round".to_owned(),
                advice("see 'ottla health' and the controller's log"),
            );
        }

        let empty_summary = RoundSummary::default();
        let sight = self.sight.as_ref().unwrap_or(&empty_summary);
        let planned = format!(
            "{} with {} to copy",
            pluralize(sight.planned_moves, "move"),
            HumanBytes(sight.planned_bytes)
        );

        let under_way = if sight.moving.is_empty() {
            String::new()
        } else {
            format!(
                ", and has {} under way",
                pluralize(sight.moving.len(), "move")
            )
        };

        let next_timer = sight
            .timers
            .iter()
            .filter(|(_, at_ms)| *at_ms > now_ms)
            .min_by_key(|(_, at_ms)| *at_ms);

        if let Some((started, problem)) = sight
            .moving
            .iter()
            .find_map(|started| Some((started, started.problem.as_ref()?)))
        {
            (
                "stalled",
                format!("cannot finish the move of {}: {problem}", started.one.name),
                None,
            )
        } else if rules.mode == Mode::Off {
            ("off", format!("is off{under_way}"), None)
        } else if rules.is_paused {
            (
                "paused",
                format!("is paused{under_way}"),
                advice("'ottla cluster balancer resume' lets it go on"),
            )
        } else if self.sight.is_none() {
            ("starting", "has not seen the cluster yet".to_owned(), None)
        } else if rules.mode == Mode::Advise && sight.planned_moves > 0 {
            (
                "advising",
                format!("advises {planned}{under_way}"),
                advice(ENABLE_HINT),
            )
        } else if !sight.moving.is_empty() {
            (
                "moving",
                format!(
                    "has {} under way, and has planned {planned}",
                    pluralize(sight.moving.len(), "move")
                ),
                None,
            )
        } else if let Some(problem) = sight
            .unresolved
            .iter()
            .find(|problem| needs_operator(problem) && rules.allows_moves())
        {
            (
                "blocked",
                format!("cannot mend all: {problem}"),
                problem.cause.controller_advice(),
            )
        } else if let Some((loss, at_ms)) = next_timer {
            let verb = if rules.allows_moves() {
                "replaces"
            } else {
                "only advises, and plans for"
            };
            let left = Duration::from_millis(at_ms - now_ms);
            (
                "waiting",
                format!("{verb} lost replicas in {} ({loss})", HumanDuration(left)),
                advice(ENABLE_HINT).filter(|_| !rules.allows_moves()),
            )
        } else if sight.planned_moves > 0 {
            (
                "waiting",
                format!("waits for room or for replicas to catch up, and has planned {planned}"),
                None,
            )
        } else if sight
            .unresolved
            .iter()
            .any(|problem| problem.kind.is_serious() || problem.cause == Cause::Waiting)
        {
            (
                "waiting",
                format!("moves nothing for now, in the mode {}", rules.mode.name()),
                None,
            )
        } else {
            (
                "idle",
                format!("has nothing to move, in the mode {}", rules.mode.name()),
                None,
            )
        }
    }
}

fn started_move_json(started: &StartedMove, state: &str, elapsed_ms: u64) -> Value {
    let mut fields = move_to_json(&started.one);
    fields["state"] = state.into();
    fields["copiedBytes"] = started.copied.into();
    fields["elapsedMs"] = elapsed_ms.into();
    fields["problem"] = started.problem.clone().into();
    fields
}

impl SharedBalancerStatus {
    pub fn shown(&self) -> MutexGuard<'_, BalancerStatus> {
        self.0.lock()
    }

    /// Returns the status as JSON. Settings are read from `image`, so changes show immediately.
    pub fn to_json(&self, node: &BrokerConfig, image: &MetadataImage, now_ms: u64) -> Value {
        let config = BalancerConfig::with_overrides(node.originals(), &stored_settings(image));
        let shown = self.shown();
        let empty_summary = RoundSummary::default();
        let (state, message, advice) = shown.state(&config, now_ms);
        let sight = shown.sight.as_ref().unwrap_or(&empty_summary);

        let moving = |started: &StartedMove| {
            started_move_json(
                started,
                if started.problem.is_some() {
                    "stalled"
                } else {
                    "moving"
                },
                now_ms.saturating_sub(started.since_ms),
            )
        };

        let planned = |one: &Move| {
            let mut fields = move_to_json(one);
            fields["state"] = "planned".into();
            fields
        };
        let ended = |finished: &FinishedMove| {
            let mut fields = started_move_json(
                &finished.begun,
                final_move_state(&finished.begun),
                finished.elapsed_ms,
            );
            fields["timestamp"] = finished.timestamp_ms.into();
            fields
        };

        json!({
            "controllerId": node.node_id,
            "mode": config.as_ref().ok().map(|config| config.rules.mode.name()),
            "paused": config.as_ref().ok().map(|config| config.rules.is_paused),
            "state": state,
            "message": format!("The balancer {message}."),
            "advice": advice,
            "moving": sight.moving.iter().map(moving).collect::<Value>(),
            "plannedMoves": sight.planned_moves,
            "plannedBytes": sight.planned_bytes,
            "planned": sight.planned.iter().map(planned).collect::<Value>(),
            "ended": shown.ended.iter().map(ended).collect::<Value>(),
            "unmended": sight
                .unresolved
                .iter()
                .map(|problem| {
                    problem_to_json(problem, problem.cause.controller_advice().as_deref())
                })
                .collect::<Value>(),
            "notes": sight
                .notes
                .iter()
                .cloned()
                .chain(misspelling_warnings(image))
                .collect::<Value>(),
        })
    }

    /// Exports the balancer's metrics if this node is the active controller.
    pub fn metrics(
        &self,
        out: &mut Exposition,
        node: &BrokerConfig,
        image: &MetadataImage,
        now_ms: u64,
    ) {
        let (shown, empty_summary) = (self.shown(), RoundSummary::default());
        // Only the active controller has a deadline for its next round.
        if shown.overdue_at_ms.is_none() {
            return;
        }

        let (state, ..) = shown.state(
            &BalancerConfig::with_overrides(node.originals(), &stored_settings(image)),
            now_ms,
        );
        let sight = shown.sight.as_ref().unwrap_or(&empty_summary);
        out.gauge(
            "ottla_balancer_state",
            "1 for the balancer's state.",
            STATE_NAMES.map(|name| (Labels::one("state", name), f64::from(name == state))),
        );
        out.value(
            "ottla_balancer_planned_moves",
            "Moves that are planned or advised, and have not begun.",
            sight.planned_moves as f64,
        );

        out.value(
            "ottla_balancer_planned_bytes",
            "Bytes that the planned moves would copy.",
            sight.planned_bytes as f64,
        );

        let mut unresolved: BTreeMap<(&str, &str), f64> = BTreeMap::new();
        sight.unresolved.iter().for_each(|problem| {
            *unresolved
                .entry((problem.kind.name(), problem.cause.kind()))
                .or_default() += 1.0
        });

        let unresolved = unresolved
            .into_iter()
            .map(|((kind, cause), count)| (Labels::new([("kind", kind), ("cause", cause)]), count));
        out.gauge(
            "ottla_balancer_unmended",
            "Problems that the balancer does not resolve.",
            unresolved,
        );

        let per_move = |value: &dyn Fn(&StartedMove) -> f64| -> Vec<(Labels, f64)> {
            let labels = |Move { name, reason, .. }: &Move| {
                Labels::new([
                    ("topic", &*name.topic),
                    ("partition", name.partition.to_string().as_str()),
                    ("reason", reason.kind()),
                ])
            };
            sight
                .moving
                .iter()
                .map(|started| (labels(&started.one), value(started)))
                .collect()
        };

        out.gauge(
            "ottla_balancer_move_bytes",
            "Total bytes that a running replica move must copy.",
            per_move(&|started| started.one.bytes() as f64),
        );
        out.gauge(
            "ottla_balancer_move_copied_bytes",
            "Bytes that a running replica move has copied.",
            per_move(&|started| started.copied as f64),
        );

        let seconds = per_move(&|started| now_ms.saturating_sub(started.since_ms) as f64 / 1000.0);
        out.gauge(
            "ottla_balancer_move_seconds",
            "The elapsed time of a running replica move.",
            seconds,
        );

        let totals = shown.totals.iter().map(|((reason, state), count)| {
            (
                Labels::new([("reason", *reason), ("state", *state)]),
                *count as f64,
            )
        });
        out.counter(
            "ottla_balancer_moves",
            "Moves that are done or were abandoned.",
            totals,
        );
        out.count(
            "ottla_balancer_copied_bytes",
            "Bytes copied by completed or abandoned replica moves.",
            shown.copied_bytes as f64,
        );
    }
}
