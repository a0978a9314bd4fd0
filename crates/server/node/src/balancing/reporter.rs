//! Long-polls the controller for balancer commands, runs them, and reports the log directories.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ottla_balance::throttle_markers::DIRECTORY;
use ottla_control_plane::balancing::poll::{
    BrokerCommand, BrokerReport, DirectoryReport, Poll, PollResponse, ReplicaReport,
};
use ottla_control_plane::config::balancer::may_delete_strays;
use ottla_control_plane::controller_link::link::QuorumLeader;
use ottla_data_plane::context::Broker;
use ottla_log::storage::fs;
use ottla_log::storage::log::Log;
use ottla_log::storage::log_dirs::LogDir;
use ottla_server_common::tasks::spawn_blocking;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::error_code::ErrorCode;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::handlers::{alter_replica_log_dirs, describe_log_dirs};

const RETRY_DELAY: Duration = Duration::from_secs(1);
/// How long a command waits for the metadata it needs. Short, so that the next report is not late.
const METADATA_TIMEOUT: Duration = Duration::from_secs(2);

/// Polls for balancer commands until cancelled or the metadata quorum shuts down.
pub(crate) async fn run(broker: Arc<Broker>) {
    let (deletes_strays, mut last_command) = watch::channel(None);
    // Runs separately, so that its requests and file deletions do not delay reports.
    let delete_strays = async {
        while last_command.changed().await.is_ok() {
            let may_delete = || {
                let settings = last_command.borrow();
                settings.is_some_and(|settings| may_delete_strays(&broker.image(), settings))
            };
            broker.replicas.delete_replaced_strays(may_delete).await;
        }
    };
    tokio::select! {
        biased;
        () = follow_leader(&broker, &deletes_strays) => {}
        () = delete_strays => {}
    }
}

async fn follow_leader(broker: &Arc<Broker>, deletes_strays: &watch::Sender<Option<i32>>) {
    let mut leader = broker.controller.leader();
    loop {
        let known = leader.borrow_and_update().clone();
        let has_quorum_ended = async { leader.wait_for(|now| *now != known).await.is_err() };
        tokio::select! {
            biased;
            has_ended = has_quorum_ended => if has_ended { return },
            () = serve(broker, &known, deletes_strays) => {}
        }
        // Stop deleting strays: the next controller may forbid it, or have no balancer at all.
        deletes_strays.send_replace(None);
    }
}

/// Polls one quorum leader for commands. Never returns.
async fn serve(
    broker: &Arc<Broker>,
    leader: &QuorumLeader,
    deletes_strays: &watch::Sender<Option<i32>>,
) {
    let mut report = None;
    loop {
        let poll = Poll {
            broker_id: broker.node_id(),
            broker_epoch: broker.controller.broker_epoch(),
            report: report.take(),
        };

        let answer = match &leader.address {
            _ if leader.id == broker.node_id() => {
                broker.balancer_polls.answer(poll, &broker.image()).await.0
            }
            Some(address) => match broker.controller.poll(address, &poll.to_request()).await {
                Some(response) => PollResponse::from_response(&response).0,
                None => Err(ErrorCode::NetworkException),
            },
            None => Err(ErrorCode::UnsupportedVersion),
        };

        match answer {
            Ok(None) => {}
            Ok(Some(command)) => {
                let caught_up = broker
                    .metadata
                    .wait_for(|image| image.provenance.offset >= command.metadata_offset);
                let lags = timeout(METADATA_TIMEOUT, caught_up).await.is_err();
                deletes_strays.send_replace(command.deletes_strays.filter(|_| !lags));
                let broker = Arc::clone(broker);
                report = spawn_blocking(move || execute(&broker, command, lags))
                    .await
                    .ok();
            }
            Err(ErrorCode::UnsupportedVersion) => std::future::pending().await,
            // The heartbeat task already logs controller failures.
            Err(_) => sleep(RETRY_DELAY).await,
        }
    }
}

/// Executes a command. `lags` means its metadata is missing, so a move would start unthrottled.
fn execute(broker: &Broker, command: BrokerCommand, lags: bool) -> BrokerReport {
    let mut error_codes = Vec::new();
    for (name, path) in &command.directories {
        let name = TopicPartition::new(&*name.topic, name.partition);
        let error = if lags {
            ErrorCode::RequestTimedOut
        } else {
            alter_replica_log_dirs::start_replica_move(broker, name, Path::new(path))
        };
        error_codes.push(error.code());
        broker.replica_moves.notify_one();
    }

    BrokerReport {
        number: command.number,
        error_codes,
        min_isr: broker.config().min_insync_replicas,
        has_directory_rate: broker
            .dynamic_config
            .static_config()
            .originals()
            .contains_key(DIRECTORY.rate),
        directories: directories(broker, command.deletes_strays.is_some()),
    }
}

/// Describes the log directories. Returns none if a disk hangs, because reading it could block.
fn directories(broker: &Broker, deletes_strays: bool) -> Vec<DirectoryReport> {
    let log_dirs = broker.replicas.log_dirs();
    let all = log_dirs.directories();
    let hangs = |dir: &LogDir| {
        dir.online
            && log_dirs
                .health(&dir.path)
                .is_some_and(|health| health.may_block())
    };
    if all.iter().any(hangs) {
        return Vec::new();
    }

    let logs = log_dirs.logs();
    let futures = log_dirs.future_replicas();
    let quarantine = broker.replicas.retained_quarantine(deletes_strays);
    let describe = |dir: &LogDir| {
        let mut topics: BTreeMap<&str, Vec<ReplicaReport>> = BTreeMap::new();
        let replicas = logs
            .iter()
            .map(|log| (log.topic_partition(), log, false))
            .chain(
                futures
                    .iter()
                    .map(|future| (&future.topic_partition, &future.log, true)),
            );

        for (name, log, is_future) in
            replicas.filter(|(_, log, _)| dir.online && log.dir().parent() == Some(&dir.path))
        {
            topics
                .entry(&name.topic)
                .or_default()
                .push(replica(name.partition, log, is_future));
        }

        let (total_bytes, usable_bytes) = dir
            .online
            .then(|| fs::space(&dir.path).ok())
            .flatten()
            .unwrap_or_default();
        let path = describe_log_dirs::absolute(&dir.path);
        let topics = topics
            .into_iter()
            .map(|(topic, replicas)| (topic.to_owned(), replicas))
            .collect();
        let stray_bytes = quarantine
            .iter()
            .filter(|stray| stray.path.parent() == Some(&dir.path))
            .map(|stray| stray.bytes)
            .sum();

        DirectoryReport {
            path,
            total_bytes,
            usable_bytes,
            stray_bytes,
            is_offline: !dir.online,
            is_cordoned: dir.cordoned,
            topics,
        }
    };

    all.iter().map(describe).collect()
}

fn replica(partition: i32, log: &Log, is_future: bool) -> ReplicaReport {
    ReplicaReport {
        partition,
        is_future,
        size: log.size_bytes(),
        start: log.local_log_start_offset(),
        end: log.log_end_offset(),
    }
}
