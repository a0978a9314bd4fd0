//! The check behind a node's `/can-stop`: that of `--can-stop`, for a node that will be stopped
//! whatever the answer is. So it waits for as long as waiting can help, and no longer.
//!
//! Several nodes may ask at once. The one with the highest id goes first, unless all running
//! brokers ask: then the whole cluster is being stopped, and none would return.

use std::collections::BTreeSet;
use std::pin::Pin;

use ottla_client_core::ClientConfig;
use ottla_wire::protocol::notices::ABOUT_TO_STOP;
use tokio::time::{Instant, sleep};

use super::facts::{Broker, Snapshot, Unreachable};
use super::report::Status;
use super::{REQUEST_TIMEOUT, VOTER_SETTLE_TIME, can_stop, gather, poll_interval};

#[derive(Debug, PartialEq, Eq)]
pub enum Decision {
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

/// Checks the cluster until waiting is over. Returns `None` if the node can stop safely, and
/// otherwise the reason for giving up.
async fn poll(config: ClientConfig, node: i32, log: fn(&str)) -> Option<&'static str> {
    let mut logged_kind = "";
    let mut not_waiting_since: Option<Instant> = None;
    loop {
        let checked_at = Instant::now();
        let decision = match gather::collect_snapshot(&config, REQUEST_TIMEOUT, false).await {
            Ok(Ok(facts)) => decide(facts, node),
            Ok(Err(_)) => NO_OTHER_BROKER,
            Err(error) => {
                log(&format!("cannot check the cluster: {error:#}"));
                Decision::GiveUp("the cluster cannot be checked")
            }
        };

        // An answer must hold until other nodes have had the time to ask, or to be seen as gone.
        let is_settled =
            not_waiting_since.is_some_and(|since| checked_at >= since + VOTER_SETTLE_TIME);
        match decision {
            Decision::Stop if is_settled => return None,
            Decision::GiveUp(reason) if is_settled => return Some(reason),
            Decision::Stop | Decision::GiveUp(_) => {
                not_waiting_since = not_waiting_since.or(Some(checked_at))
            }
            Decision::Wait(kind, message) => {
                not_waiting_since = None;
                if kind != logged_kind {
                    log(&format!("waiting: {message}"));
                    logged_kind = kind;
                }
            }
        }
        sleep(poll_interval(checked_at)).await;
    }
}

pub fn decide(mut facts: Snapshot, node: i32) -> Decision {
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

    // Of the nodes that are about to stop, the higher IDs go first, so count them as gone.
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
