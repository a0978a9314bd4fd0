//! `kafka-cluster scrub` makes brokers verify all their batches now, waits for the scrubs and
//! repairs, and shows the damage found. The scrubs continue if the tool is interrupted.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_cli::exit::{Exit, Failure};
use ottla_cli::output::{Format, number, printable};
use ottla_cli::report::Report;
use ottla_cli::session::Session;
use ottla_client_core::admin::Admin;
use ottla_log::storage::damage::report;
use ottla_log::storage::damage::report::DamageReport;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::{
    AlterReplicaLogDirsRequest, DescribeLogDirsRequest, DescribeLogDirsResponse,
};
use serde_json::{Value, json};
use tokio::time::sleep;

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Extra polls after a failed repair, because its source replica may be under repair too.
const POLLS_AFTER_FAILED_REPAIR: u32 = 25;

/// Returns `ids`, or all live brokers if it is empty. Fails if one of `ids` is not running.
pub(super) async fn running_brokers(admin: &Admin, ids: &[i32]) -> anyhow::Result<Vec<i32>> {
    let running: Vec<i32> = admin
        .describe_cluster(false)
        .await?
        .brokers
        .iter()
        .map(|broker| broker.id)
        .collect();
    if let Some(id) = ids.iter().find(|id| !running.contains(id)) {
        return Err(Failure::new(format!("broker {id} is not running"))
            .advise("run 'kafka-cluster list-endpoints' to see the running brokers")
            .into());
    }
    Ok(if ids.is_empty() {
        running
    } else {
        ids.to_vec()
    })
}

/// Scrubs the brokers `ids`, or all live brokers.
pub(super) async fn run(session: &mut Session, admin: &Admin, ids: &[i32]) -> anyhow::Result<Exit> {
    let mut before = BTreeMap::new();
    for id in running_brokers(admin, ids).await? {
        let request = AlterReplicaLogDirsRequest {
            unknown_tagged_fields: report::request(),
            ..Default::default()
        };
        match DamageReport::from_fields(
            &admin
                .cluster()
                .send_to(id, &request)
                .await?
                .unknown_tagged_fields,
        ) {
            Some(report) => drop(before.insert(id, report)),
            // A broker that reports on scrubs supports them, so it has rejected this request.
            None if fetch_report(admin, id).await?.is_some() => {
                return Err(rejection_error(id).into());
            }
            None => session.warn(format_args!(
                "broker {id} is not scrubbed: it is Apache Kafka, or an earlier ottla"
            )),
        }
    }

    if before.is_empty() {
        return Err(Failure::new("no broker supports scrubbing")
            .advise("use 'ottla check DIR' to check the directories of any broker")
            .into());
    }

    let mut outcomes = Vec::new();
    for (id, before) in before {
        outcomes.push((id, wait_for_scrub(admin, id, &before).await?));
    }

    print(session, &outcomes)?;

    let mut exit = Exit::SUCCESS;
    for (id, outcome) in outcomes {
        for dir in describe_log_dirs(admin, id).await?.results {
            if dir.error_code == ErrorCode::KafkaStorageError.code() {
                session.warn(format_args!(
                    "broker {id}: {} is offline, so it may not be scrubbed; repair or replace it, \
                     and restart the broker",
                    printable(&dir.log_dir)
                ));
                exit = Exit::FAILURE;
            }
        }
        if !outcome.damaged.is_empty() {
            exit = Exit::FAILURE;
        }
    }

    Ok(exit)
}

fn rejection_error(id: i32) -> Failure {
    Failure::new(format!("broker {id} rejected the scrub"))
        .advise("grant this user Alter on the cluster")
}

async fn describe_log_dirs(admin: &Admin, id: i32) -> anyhow::Result<DescribeLogDirsResponse> {
    let request = DescribeLogDirsRequest {
        topics: Some(Vec::new()),
        unknown_tagged_fields: report::request(),
    };
    let response = admin.cluster().send_to(id, &request).await?;
    if response.error_code == ErrorCode::ClusterAuthorizationFailed.code() {
        return Err(rejection_error(id).into());
    }
    Ok(response)
}

/// Returns `None` if the broker does not support damage reports.
async fn fetch_report(admin: &Admin, id: i32) -> anyhow::Result<Option<DamageReport>> {
    let response = describe_log_dirs(admin, id).await?;
    Ok(DamageReport::from_fields(&response.unknown_tagged_fields))
}

/// Waits for the requested scrub to finish. The returned counts are relative to `before`.
async fn wait_for_scrub(
    admin: &Admin,
    id: i32,
    before: &DamageReport,
) -> anyhow::Result<DamageReport> {
    let mut pauses_left = POLLS_AFTER_FAILED_REPAIR;
    loop {
        let report = fetch_report(admin, id)
            .await?
            .filter(|report| report.scrubs_requested > before.scrubs_requested);
        let report = report.ok_or_else(|| {
            Failure::new(format!("broker {id} restarted during its scrub")).advise("run this again")
        })?;

        if report.scrubs_answered > before.scrubs_requested
            && report
                .damaged
                .iter()
                .all(|damaged| damaged.advice.is_some())
        {
            if report.damaged.is_empty() || pauses_left == 0 {
                let found = report.found.saturating_sub(before.found);
                let repaired = report.repaired.saturating_sub(before.repaired);
                return Ok(DamageReport {
                    found,
                    repaired,
                    scrubbed_bytes: report.scrubbed_bytes.saturating_sub(before.scrubbed_bytes),
                    ..report
                });
            }
            pauses_left -= 1;
        }

        sleep(POLL_INTERVAL).await;
    }
}

fn print(session: &mut Session, outcomes: &[(i32, DamageReport)]) -> anyhow::Result<()> {
    let damage_json = |outcome: &DamageReport| {
        let entries = outcome.damaged.iter().map(|damage| {
            json!({
                "partition": damage.partition,
                "description": damage.description,
                "advice": damage.advice,
            })
        });
        entries.collect::<Value>()
    };
    Report::new(outcomes)
        .column("nodeId", number("BROKER"), |(id, _)| id)
        .column("bytes", number("BYTES"), |(_, outcome)| {
            outcome.scrubbed_bytes
        })
        .column("found", number("FOUND"), |(_, outcome)| outcome.found)
        .column("repaired", number("REPAIRED"), |(_, outcome)| {
            outcome.repaired
        })
        .column("damaged", number("DAMAGED"), |(_, outcome)| {
            damage_json(outcome)
        })
        .shown_as(|(_, outcome)| outcome.damaged.len().to_string())
        .print(session)?;
    if session.format() == Format::Json {
        return Ok(());
    }

    for (id, outcome) in outcomes {
        for damaged in &outcome.damaged {
            let text = format!(
                "broker {id}: {}; {}",
                damaged.description,
                damaged.advice.as_deref().unwrap_or_default()
            );
            session.warn(format_args!("{}", printable(&text)));
        }
    }

    Ok(())
}
