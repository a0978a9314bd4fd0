//! The check behind a node's `/can-stop`: that of `--can-stop`, for a node that will be stopped
//! whatever the answer is. So it waits for as long as waiting can help, and no longer.
//!
//! Several nodes may ask at once. The one with the highest id goes first, unless all running
//! brokers ask: then the whole cluster is being stopped, and none would return.

use std::collections::BTreeSet;
use std::pin::Pin;

use ottla_client::ClientConfig;
use ottla_wire::internal::notices::ABOUT_TO_STOP;
use tokio::time::{Instant, sleep};

use super::facts::{Broker, Snapshot, Unreachable};
use super::report::Status;
use super::{REQUEST_TIMEOUT, VOTER_SETTLE_TIME, can_stop, gather, poll_interval};

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Decision {
    Stop,
    /// Stopping is not safe, and waiting does not help. The reason names no topic.
    GiveUp(&'static str),
    /// Holds the obstacle's kind and message.
    Wait(&'static str, String),
}

const NO_OTHER_BROKER: Decision = Decision::GiveUp("no other broker stays up");

/// Waits until `node` can stop, and passes each new obstacle to `log`. Returns the reason if
/// stopping is not safe, and waiting does not help.
pub fn wait_until_can_stop(
    config: ClientConfig,
    node: i32,
    log: fn(&str),
) -> Pin<Box<dyn Future<Output = Option<&'static str>> + Send>> {
    Box::pin(poll(config.with_call_timeout(REQUEST_TIMEOUT), node, log))
}

async fn poll(config: ClientConfig, node: i32, log: fn(&str)) -> Option<&'static str> {
    let mut logged = "";
    let mut clear_since: Option<Instant> = None;
    loop {
        let look = Instant::now();
        let decision = match gather::collect_snapshot(&config, REQUEST_TIMEOUT, false).await {
            Ok(Ok(facts)) => decide(facts, node),
            Ok(Err(_)) => NO_OTHER_BROKER,
            Err(error) => {
                log(&format!("cannot check the cluster: {error:#}"));
                Decision::GiveUp("the cluster cannot be checked")
            }
        };

        // An answer must hold until other nodes have had the time to ask, or to be seen as gone.
        let is_settled = clear_since.is_some_and(|since| look >= since + VOTER_SETTLE_TIME);
        match decision {
            Decision::Stop if is_settled => return None,
            Decision::GiveUp(reason) if is_settled => return Some(reason),
            Decision::Stop | Decision::GiveUp(_) => clear_since = clear_since.or(Some(look)),
            Decision::Wait(kind, message) => {
                clear_since = None;
                if kind != logged {
                    log(&format!("waiting: {message}"));
                    logged = kind;
                }
            }
        }
        sleep(poll_interval(look)).await;
    }
}

pub(super) fn decide(mut facts: Snapshot, node: i32) -> Decision {
    let stopping: BTreeSet<i32> = facts
        .notices
        .iter()
        .filter(|[kind, ..]| kind == ABOUT_TO_STOP)
        .filter_map(|[_, id, _]| id.parse().ok())
        .collect();
    let does_any_stay = facts
        .brokers
        .keys()
        .any(|id| *id != node && facts.is_responding(*id) && !stopping.contains(id));
    if !does_any_stay {
        return NO_OTHER_BROKER;
    }

    for id in stopping.into_iter().filter(|id| *id > node) {
        facts
            .brokers
            .insert(id, Broker::Unreachable(Unreachable::default()));
    }
    let mut report = can_stop::evaluate(&facts, node);
    if report.status() == Status::Ok {
        return Decision::Stop;
    }

    // A topic with one replica must not end the wait for the others.
    report.remove_lasting_problems();
    match report.obstacle() {
        Some((kind, message)) => Decision::Wait(kind, message.to_owned()),
        None => Decision::GiveUp(
            "waiting does not help: no replica or voter is spare, or a check fails",
        ),
    }
}
