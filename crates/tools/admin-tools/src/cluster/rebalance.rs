//! `rebalance` replaces lost replicas, frees space on full volumes, and balances racks, leaders and
//! load. It uses only Kafka's requests, so it works on any cluster.
//!
//! The `balance` crate plans the moves. [`collector`] collects the cluster state for it, [`rounds`]
//! executes its actions, and [`show`] prints its plans.
//!
//! A round has three steps:
//! 1. `collector` fetches the metadata, the reassignments, the directories and the offsets, and
//!    builds a `Cluster`.
//! 2. `balance/balancer.rs` takes that `Cluster` and the current time, and returns the moves to
//!    cancel or start and the leaders to elect.
//! 3. `rounds` marks and throttles the moves through `cluster/throttles.rs`, and sends the
//!    requests.
//!
//! Invariant: without `--continuous`, only the displayed moves are executed. Invariant: all state
//! is in the cluster, so rerunning the command resumes an interrupted run.

mod collector;
mod rounds;
mod show;

use std::collections::BTreeSet;
use std::io::Write;
use std::time::Duration;

use ottla_balance::{ActionDelays, Balancer, excluded_topics};
use ottla_cli::args::Options;
use ottla_cli::exit::{Exit, Failure, Usage};
use ottla_cli::output::{Format, print_json};
use ottla_cli::session::Session;
use ottla_cli::signals::Signals;
use ottla_cli::time;
use ottla_client_core::admin::{Admin, ElectionType};
use ottla_operations::reassignment::guard;
use ottla_wire::common::pattern::Pattern;

use super::resize::RESUME_HINT;
use super::throttles::Throttles;
use crate::moves;
use collector::StateCollector;
use ottla_wire::common::errors::pluralize;
use rounds::BalancerLoop;

const DEFAULT_THROTTLE: u64 = 50 << 20;

/// The exit code if the plan completed, but a serious problem could not be repaired.
const EXIT_UNREPAIRED: Exit = Exit(3);

pub(super) struct Request {
    throttle: u64,
    is_leaders_only: bool,
    ignores_racks: bool,
    /// The `--exclude-topics` patterns, as source text and compiled.
    excluded: Vec<(String, Pattern)>,
    is_dry_run: bool,
    /// `None` without `--continuous`.
    timers: Option<ActionDelays>,
}

impl Request {
    pub(super) fn read(options: &Options) -> Result<Request, Usage> {
        options.conflict("continuous", &["dry-run"])?;
        options.conflict("leaders-only", &["throttle", "heal-after"])?;

        let timer = |name: &str, default: Duration| -> Result<Duration, Usage> {
            options.require_used_with(name, &["continuous"])?;
            let Some(text) = options.value(name)? else {
                return Ok(default);
            };
            Ok(Duration::from_millis(
                time::duration_ms(text)
                    .map_err(|why| Usage(format!("--{name}: {why}")))?
                    .unsigned_abs(),
            ))
        };

        let ActionDelays {
            heal_after,
            even_after,
        } = ActionDelays::default();
        let timers = ActionDelays {
            heal_after: timer("heal-after", heal_after)?,
            even_after: timer("even-after", even_after)?,
        };
        let throttle = match moves::parse_rate(options, "throttle")? {
            Some(..=0) => return Err(Usage::new("--throttle must be above 0")),
            rate => rate.map_or(DEFAULT_THROTTLE, i64::unsigned_abs),
        };
        let compile = |text: &str| {
            Ok((
                text.to_owned(),
                Pattern::whole(text)
                    .map_err(|error| Usage(format!("--exclude-topics: {error}")))?,
            ))
        };

        let excluded = options
            .value("exclude-topics")?
            .into_iter()
            .flat_map(excluded_topics)
            .map(compile)
            .collect::<Result<_, Usage>>()?;

        Ok(Request {
            throttle,
            is_leaders_only: options.has("leaders-only"),
            ignores_racks: options.has("disable-rack-aware"),
            excluded,
            is_dry_run: options.has("dry-run"),
            timers: options.has("continuous").then_some(timers),
        })
    }
}

pub(super) async fn run(
    session: &mut Session,
    admin: &Admin,
    request: &Request,
) -> anyhow::Result<Exit> {
    let topics = admin.list_topics().await?;

    // With `--leaders-only`, the reassignments of an interrupted run are treated as external.
    let mut throttles = Throttles::default();
    if !request.is_leaders_only {
        throttles = Throttles::load_for_rebalance(
            admin,
            topics
                .iter()
                .map(|topic| topic.name.as_str())
                .collect::<BTreeSet<_>>(),
            request.throttle,
        )
        .await?;
    }

    if guard::may_have_hidden_topics(admin).await {
        session.warn(
            "no permission to describe all topics; hidden topics are not counted or repaired",
        );
    }

    let collector = StateCollector::new(request, session.wait_limit());
    for (text, _) in request.excluded.iter().filter(|(_, pattern)| {
        !topics
            .iter()
            .any(|topic| pattern.is_match(&topic.name).unwrap_or(true))
    }) {
        let failure = Failure::new(format!("--exclude-topics: '{text}' matches no topic"))
            .advise("it must match a whole name, as 'orders-.*' does");

        // A continuous run may meet such a topic later. A single one would move what was meant.
        if request.timers.is_none() && !request.is_dry_run {
            return Err(failure.into());
        }
        session.warn(failure);
    }

    drop(topics);
    match request.timers {
        None => run_once(session, admin, request, collector, throttles).await,
        Some(timers) => {
            run_continuously(session, admin, request, timers, collector, throttles).await
        }
    }
}

async fn run_once(
    session: &mut Session,
    admin: &Admin,
    request: &Request,
    mut collector: StateCollector,
    throttles: Throttles,
) -> anyhow::Result<Exit> {
    let cluster = session
        .with_progress(
            "Measuring sizes and traffic",
            collector.first_snapshot(admin, &throttles),
        )
        .await?;

    // The throttle markers of an offline broker remain even after a completed run.
    let resumes_earlier_run = throttles
        .brokers()
        .into_iter()
        .any(|id| cluster.is_running(id));
    let (balancer, plan) = Balancer::with_one_off_plan(
        collector.now(),
        &cluster,
        request.is_leaders_only,
        resumes_earlier_run,
    );
    let cost = show::estimate_cost(&plan, &cluster, request.throttle);
    drop(cluster);
    if request.is_dry_run {
        show::preview(session, &plan, &cost, resumes_earlier_run)?;
        return Ok(Exit::SUCCESS);
    }

    show::print_plan(session, &plan, &cost)?;
    let mut rounds = BalancerLoop::new(collector, balancer, throttles, plan.moves.len());
    if resumes_earlier_run || !plan.moves.is_empty() {
        let question = if plan.moves.is_empty() {
            "Remove the throttles of an earlier run?"
        } else {
            "Make these moves?"
        };
        if !session.confirm(question, true)? {
            return Ok(Exit::FAILURE);
        }

        let mut signals = Signals::listen()?;
        let interrupted = tokio::select! {
            exit = signals.next() => Some(exit),
            done = Box::pin(rounds.run_until_done(session, admin)) => done.map(|()| None)?,
        };
        if let Some(exit) = interrupted {
            return Ok(rounds.interrupted(session, exit));
        }
    }

    let unresolved = plan
        .problems
        .iter()
        .filter(|problem| problem.kind.is_serious())
        .count();

    if session.format() == Format::Json {
        let mut result = show::json(&plan, &cost, false);
        result["done"] = rounds.done.into();
        result["givenUp"] = std::mem::take(&mut rounds.given_up).into();
        print_json(session, &result)?;
    } else if plan.moves.is_empty() {
        writeln!(
            session.out,
            "{}",
            if plan.problems.is_empty() {
                "The cluster is balanced."
            } else {
                "Nothing was changed."
            }
        )?;
    } else {
        writeln!(
            session.out,
            "Changed {} of {}.",
            rounds.done,
            pluralize(plan.moves.len(), "partition")
        )?;
    }

    if rounds.failed > 0 {
        return Err(Failure::new(format!(
            "{} of the plan did not end as planned",
            pluralize(rounds.failed, "move")
        ))
        .advise(RESUME_HINT)
        .into());
    }

    Ok(if unresolved > 0 {
        EXIT_UNREPAIRED
    } else {
        Exit::SUCCESS
    })
}

async fn run_continuously(
    session: &mut Session,
    admin: &Admin,
    request: &Request,
    timers: ActionDelays,
    mut collector: StateCollector,
    throttles: Throttles,
) -> anyhow::Result<Exit> {
    collector.look(admin, &throttles).await?;
    let what = if request.is_leaders_only {
        "leaders"
    } else {
        "replicas and leaders"
    };

    if !session.confirm(
        &format!("Move {what} whenever needed, without asking again?"),
        true,
    )? {
        return Ok(Exit::FAILURE);
    }

    // An empty election detects a missing permission at startup, not when a broker fails.
    admin
        .elect_leaders(ElectionType::Preferred, Some(&[]))
        .await?;
    let mut signals = Signals::listen()?;
    if !session.quiet() {
        session.warn("watching the cluster until you stop this command");
    }

    let mut rounds = BalancerLoop::new(
        collector,
        Balancer::continuous(timers, request.is_leaders_only),
        throttles,
        0,
    );
    let exit = tokio::select! {
        exit = signals.next() => exit,
        error = Box::pin(rounds.run_forever(session, admin, timers)) => return Err(error),
    };
    Ok(rounds.interrupted(session, exit))
}
