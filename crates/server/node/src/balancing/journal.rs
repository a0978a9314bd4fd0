//! Reports balancer actions in the log and the balancer status, suppressing duplicates.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use indicatif::HumanBytes;
use ottla_balance::{Balancer, Cause, Event, Move, PartitionName, Reason, Rules};
use ottla_control_plane::balancing::status::{
    ENABLE_HINT, MAX_LISTED_MOVES, RoundSummary, StartedMove, millis, needs_operator,
};
use ottla_data_plane::context::Node;
use ottla_wire::common::errors::pluralize;
use tracing::{info, warn};

pub(super) struct Journal {
    node: Arc<Node>,
    begun: BTreeMap<PartitionName, StartedMove>,
    /// The reasons for the most recently recommended moves.
    advised: BTreeSet<Reason>,
    notes: Vec<String>,
}

fn with_advice(message: String, cause: Cause) -> String {
    cause
        .controller_advice()
        .map_or_else(|| message.clone(), |advice| format!("{message}; {advice}"))
}

impl Journal {
    pub(super) fn new(node: Arc<Node>) -> Journal {
        Journal {
            node,
            begun: BTreeMap::new(),
            advised: BTreeSet::new(),
            notes: Vec::new(),
        }
    }

    /// Logs the events of a round.
    pub(super) fn log_events(&mut self, events: Vec<Event>, rules: Rules) {
        let mut dropped: BTreeMap<Cause, usize> = BTreeMap::new();
        for event in events {
            match event {
                Event::Planned { moves, bytes } if rules.allows_moves() => {
                    info!(moves, bytes, "the balancer has made a plan")
                }
                Event::Planned { .. } => {}
                Event::Done(movement) => self.end_move(movement, None),
                Event::GivenUp(movement, cause) if self.begun.contains_key(&movement.name) => {
                    self.end_move(movement, Some(with_advice(cause.to_string(), cause)))
                }
                Event::GivenUp(_, cause) => *dropped.entry(cause).or_default() += 1,
                Event::Suspended { broker, limit } => {
                    info!(
                        broker,
                        limit_ms = millis(limit),
                        "the balancer's moves wait for a broker that is down"
                    )
                }
                Event::Stalled { name, needs } => {
                    let problem = format!(
                        "it has gained nothing for 10 minutes, while producers write {}/s to the \
                         partitions that share its throttle; set \
                         balancer.throttle.bytes.per.second and any rate of the brokers' own well \
                         above that, or else see 'ottla health'",
                        HumanBytes(needs)
                    );
                    warn!(partition = %name, "a move of the balancer has stalled: {problem}");
                    self.begun
                        .entry(name)
                        .and_modify(|begun| begun.problem = Some(problem));
                }
                Event::Hindered(hindrance)
                    if needs_operator(&hindrance) && rules.allows_moves() =>
                {
                    warn!(
                        "the balancer cannot repair everything: {}",
                        with_advice(hindrance.to_string(), hindrance.cause)
                    );
                }
                Event::Hindered(hindrance) if rules.allows_moves() => {
                    info!("the balancer takes no action on: {hindrance}")
                }
                Event::Hindered(_) => {}
            }
        }

        for (cause, moves) in dropped {
            info!(
                "the balancer has dropped {} from its plan, because {cause}",
                pluralize(moves, "move")
            );
        }
    }

    /// Records that a replica move completed, or why it was abandoned.
    pub(super) fn end_move(&mut self, movement: Move, problem: Option<String>) {
        let now_ms = self.node.clock.monotonic_ms();
        let known = self.begun.remove(&movement.name);
        let (since_ms, copied) = known.map_or((now_ms, 0), |begun| (begun.since_ms, begun.copied));
        match &problem {
            Some(problem) => {
                warn!(
                    partition = %movement.name,
                    reason = %movement.reason,
                    "the balancer has abandoned a move, because {problem}"
                )
            }
            // The controller already logs leader changes, and a plan may have thousands.
            None if movement.copies.is_empty() => {}
            None => {
                info!(
                    partition = %movement.name,
                    bytes = movement.bytes(),
                    elapsed_ms = now_ms - since_ms,
                    "the balancer has finished a move"
                )
            }
        }

        let copied = if problem.is_none() {
            movement.bytes()
        } else {
            copied
        };

        self.node.balancer_status.shown().record_finished_move(
            StartedMove {
                one: movement,
                since_ms,
                copied,
                problem,
            },
            now_ms,
            self.node.clock.now_ms(),
        );
    }

    /// Publishes the balancer's status after a round.
    pub(super) fn publish_status(&mut self, balancer: &Balancer, rules: Rules, notes: Vec<String>) {
        let now_ms = self.node.clock.monotonic_ms();
        let mut known = std::mem::take(&mut self.begun);
        for (movement, copied) in balancer.running() {
            let mut begun = known.remove(&movement.name).unwrap_or_else(|| {
                if !movement.copies.is_empty() {
                    let partition = &movement.name;
                    let to = movement.destinations();
                    let reason = movement.reason;
                    info!(
                        %partition,
                        from = ?movement.from,
                        to,
                        bytes = movement.bytes(),
                        %reason,
                        "the balancer moves a partition"
                    );
                }
                StartedMove {
                    one: movement.clone(),
                    since_ms: now_ms,
                    copied: 0,
                    problem: None,
                }
            });
            begun.one.reason = movement.reason;

            let problem = begun
                .problem
                .filter(|_| balancer.is_stalled(&movement.name));
            self.begun.insert(
                movement.name.clone(),
                StartedMove {
                    copied: copied.iter().copied().fold(0, u64::saturating_add),
                    problem,
                    ..begun
                },
            );
        }

        let planned = balancer.waiting();
        // A plan that the balancer may not carry out is advice, which is logged once per reason.
        let reasons: BTreeSet<Reason> = planned
            .iter()
            .filter(|_| !rules.allows_moves())
            .map(|movement| movement.reason)
            .collect();

        if let Some(reason) = reasons.difference(&self.advised).next() {
            let advice = if rules.is_paused {
                "'ottla cluster balancer resume' lets it go on"
            } else {
                ENABLE_HINT
            };
            let text = format!(
                "the balancer advises {} ({reason}), which 'ottla cluster balancer status' shows; \
                 {advice}",
                pluralize(planned.len(), "move")
            );

            // The reasons that sort before `Racks` are a broker down, a failed disk, a full volume.
            if *reason < Reason::Racks {
                warn!("{text}")
            } else {
                info!("{text}")
            }
        }

        for note in notes.iter().filter(|note| !self.notes.contains(note)) {
            info!("{note}");
        }
        self.advised = reasons;
        self.notes = notes.clone();

        self.node.balancer_status.shown().sight = Some(RoundSummary {
            moving: self.begun.values().cloned().collect(),
            planned: planned.iter().take(MAX_LISTED_MOVES).cloned().collect(),
            planned_moves: planned.len(),
            planned_bytes: planned.iter().map(Move::bytes).fold(0, u64::saturating_add),
            unresolved: balancer.problems().to_vec(),
            timers: balancer
                .timers()
                .map(|(loss, at)| (loss, millis(at)))
                .collect(),
            notes,
        });
    }

    pub(super) fn set_failure(&self, failure: Option<String>) {
        let mut shown = self.node.balancer_status.shown();
        if shown.failure != failure
            && let Some(failure) = &failure
        {
            warn!("the balancer cannot act, and tries again: {failure}");
        }
        shown.failure = failure;
    }
}
