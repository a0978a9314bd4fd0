//! Tool logic without argument parsing or output, shared so that the web console matches the CLI.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io::{self, Write};
use std::rc::Rc;

pub use crate::health::advice::complete_advice;
pub use crate::schemas::decisions::{
    SchemaVerdict, assess_schema, level_of_subject, preview_schema_deletion, schema_diff,
};
use ottla_admin_tools::moves::guard::{self, Placement};
use ottla_admin_tools::moves::stalls;
use ottla_admin_tools::moves::summary::Move;
use ottla_cli::brokers::RegisteredBrokers;
use ottla_cli::exit::Failure;
use ottla_cli::session::Session;
use ottla_client_core::admin::{Admin, ElectionType, ProducerState, TopicPartitionInfo};
use ottla_client_core::{ClientConfig, TopicPartition};
use serde_json::Value;

/// The minimum age of a hanging transaction, meaning one that no coordinator tracks.
pub const HANGING_TXN_AGE_MS: i64 = crate::health::MIN_HANGING_AGE_MS;

#[derive(Clone, Default)]
struct StderrCapture(Rc<RefCell<Vec<u8>>>);

impl Write for StderrCapture {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.borrow_mut().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl StderrCapture {
    fn session(&self) -> Session {
        let mut session = Session::for_test(BTreeMap::new());
        session.err = Box::new(self.clone());
        session
    }

    /// Returns the captured lines without the program name prefix.
    fn lines(&self) -> Vec<String> {
        let text = String::from_utf8_lossy(&self.0.borrow()).into_owned();
        text.lines()
            .map(|line| {
                line.split_once(": ")
                    .map_or(line, |(_, notice)| notice)
                    .to_owned()
            })
            .collect()
    }
}

/// Returns what `ottla health --output json` prints, if it is run with the `connection` flags.
pub async fn health(config: &ClientConfig, connection: &str) -> anyhow::Result<Value> {
    crate::health::check_once(config, connection).await
}

/// Returns whether a [`health`] report contains an authorization failure.
pub fn health_was_denied(report: &Value) -> bool {
    let mut checks = report["checks"].as_array().into_iter().flatten();
    checks.any(|check| {
        check["notChecked"]
            .to_string()
            .contains(crate::health::DENIED_PREFIX)
    })
}

/// Returns the open transactions that are hanging: no coordinator will complete them.
pub async fn filter_hanging(
    admin: &Admin,
    open: Vec<(TopicPartition, ProducerState)>,
) -> anyhow::Result<Vec<(TopicPartition, ProducerState)>> {
    ottla_admin_tools::transactions::hanging::retain_hanging(
        &StderrCapture::default().session(),
        admin,
        open,
    )
    .await
}

/// Predicts a leader election's outcome, or returns `None` if no election is needed.
pub fn predict_election(
    election_type: ElectionType,
    partition: &TopicPartitionInfo,
) -> Option<String> {
    ottla_admin_tools::leader_election::predict_outcome(election_type, partition)
}

/// Validates reassignments: fails if any would lose a replica, otherwise returns warnings. A move
/// with no target replicas is a cancellation.
pub async fn check_moves(
    admin: &Admin,
    moves: &[(TopicPartition, TopicPartitionInfo, Option<Vec<i32>>)],
) -> anyhow::Result<Vec<String>> {
    let registered = RegisteredBrokers::fetch(admin).await?;
    let running = admin.list_partition_reassignments(None).await?;
    let mut copies = Vec::new();
    for (
        partition,
        TopicPartitionInfo {
            leader,
            replicas,
            isr,
            ..
        },
        targets,
    ) in moves
    {
        let placement = Placement {
            partition: partition.clone(),
            leader: *leader,
            replicas: replicas.clone(),
            isr: isr.clone(),
        };

        match (targets, running.get(partition)) {
            (Some(targets), _) => {
                guard::check_targets(&registered, replicas, targets)?;
                copies.push(Move::with_unknown_size(
                    placement.partition,
                    placement.replicas,
                    targets.clone(),
                ));
            }
            (None, Some(running)) => guard::check_cancel(&placement, &running.adding_replicas)?,
            (None, None) => {
                return Err(Failure::new(format!("{partition} is not being moved")).into());
            }
        }
    }

    let notices = StderrCapture::default();
    stalls::warn(&mut notices.session(), admin, &copies).await;
    Ok(notices.lines())
}
