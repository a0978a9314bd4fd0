//! Runs `describe`, which shows the quorum as its leader sees it.

use std::io::Write;

use ottla_cli::exit::{Exit, Failure};
use ottla_cli::output::{
    Format, Table, TableCell, Tone, format_tab_table, number, print_json, text,
};
use ottla_cli::session::Session;
use ottla_client_core::admin::{Admin, QuorumInfo, QuorumReplica};
use ottla_wire::common::clock::{Clock, SystemClock};
use serde::Serialize;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
enum Role {
    Leader,
    Follower,
    Observer,
}

impl Role {
    fn name(self) -> &'static str {
        match self {
            Role::Leader => "Leader",
            Role::Follower => "Follower",
            Role::Observer => "Observer",
        }
    }
}

/// Returns the leader first, then the other voters, then the observers.
fn replicas(quorum: &QuorumInfo) -> Result<Vec<(Role, &QuorumReplica)>, Failure> {
    let is_leader = |replica: &&QuorumReplica| replica.replica_id == quorum.leader_id;
    let leader = quorum
        .voters
        .iter()
        .find(is_leader)
        .ok_or_else(|| Failure::new("the quorum has no leader at the moment"))?;
    let followers = quorum
        .voters
        .iter()
        .filter(|voter| !is_leader(voter))
        .map(|voter| (Role::Follower, voter));
    let observers = quorum
        .observers
        .iter()
        .map(|observer| (Role::Observer, observer));
    Ok([(Role::Leader, leader)]
        .into_iter()
        .chain(followers)
        .chain(observers)
        .collect())
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ReplicaJson {
    node_id: i32,
    directory_id: String,
    log_end_offset: i64,
    lag: i64,
    last_fetch_timestamp: Option<i64>,
    last_caught_up_timestamp: Option<i64>,
    status: Role,
}

pub(super) async fn replication(
    session: &mut Session,
    admin: &Admin,
    human_readable: bool,
) -> anyhow::Result<Exit> {
    let quorum = admin.describe_metadata_quorum().await?;
    let replicas = replicas(&quorum)?;
    let (_, leader) = replicas[0];
    let rows = replicas.iter().map(|(status, replica)| ReplicaJson {
        node_id: replica.replica_id,
        directory_id: replica.replica_directory_id.to_string(),
        log_end_offset: replica.log_end_offset,
        lag: leader.log_end_offset - replica.log_end_offset,
        last_fetch_timestamp: replica.last_fetch_timestamp,
        last_caught_up_timestamp: replica.last_caught_up_timestamp,
        status: *status,
    });

    let rows: Vec<ReplicaJson> = rows.collect();
    match session.format() {
        Format::Json => print_json(session, &rows)?,
        Format::Plain => {
            let now_ms = SystemClock::new().now_ms();
            let time = |timestamp: Option<i64>, what: &str| match timestamp {
                None => Ok("-1".to_owned()),
                Some(ms) if human_readable => format_age(now_ms, ms, what, session.compat()),
                Some(ms) => Ok(ms.to_string()),
            };

            let headings = [
                "NodeId",
                "DirectoryId",
                "LogEndOffset",
                "Lag",
                "LastFetchTimestamp",
                "LastCaughtUpTimestamp",
                "Status",
            ];

            let mut lines = Vec::new();
            for row in &rows {
                lines.push(vec![
                    row.node_id.to_string(),
                    row.directory_id.clone(),
                    row.log_end_offset.to_string(),
                    row.lag.to_string(),
                    time(row.last_fetch_timestamp, "last fetch")?,
                    time(row.last_caught_up_timestamp, "last caught up")?,
                    row.status.name().to_owned(),
                ]);
            }

            session
                .out
                .write_all(format_tab_table(&headings, &lines).as_bytes())?;
        }
        Format::Table => table(&rows, &quorum).print(session)?,
    }

    Ok(Exit::SUCCESS)
}

/// Formats a timestamp's age. Kafka's tool fails if clock skew puts it in the future.
fn format_age(now_ms: i64, ms: i64, what: &str, kafkas_way: bool) -> Result<String, Failure> {
    if kafkas_way && !(1..=now_ms).contains(&ms) {
        return Err(Failure::new(format!(
            "Error while computing relative time, possible drift in system clock.\n\
             Current timestamp is {now_ms}, {what} timestamp is {ms}"
        )));
    }
    Ok(if ms > now_ms {
        format!("{} ms ahead", ms - now_ms)
    } else {
        format!("{} ms ago", now_ms - ms)
    })
}

fn table(rows: &[ReplicaJson], quorum: &QuorumInfo) -> Table {
    let now_ms = SystemClock::new().now_ms();
    let mut table = Table::new([
        number("NODE"),
        text("STATUS"),
        number("LOG-END-OFFSET").or("END"),
        number("LAG"),
        text("CAUGHT-UP"),
        text("ADDRESS").optional(),
        text("DIRECTORY").optional(),
    ]);

    for row in rows {
        let caught_up = match row.last_caught_up_timestamp {
            _ if row.status == Role::Leader => "-".to_owned(),
            Some(ms) => format_age(now_ms, ms, "", false).unwrap_or_default(),
            None => "never".to_owned(),
        };

        let status = TableCell::with_tone(
            row.status.name(),
            if row.status == Role::Leader {
                Tone::Good
            } else {
                Tone::Normal
            },
        );

        let lag = TableCell::with_tone(
            row.lag,
            if row.lag > 0 {
                Tone::Warning
            } else {
                Tone::Normal
            },
        );

        let address = quorum
            .nodes
            .get(&row.node_id)
            .and_then(|listeners| listeners.first());
        let address = address.map_or_else(
            || "-".to_owned(),
            |listener| format!("{}:{}", listener.host, listener.port),
        );

        table.row([
            row.node_id.into(),
            status,
            row.log_end_offset.into(),
            lag,
            caught_up.into(),
            address.into(),
            row.directory_id.as_str().into(),
        ]);
    }

    table
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Status {
    cluster_id: Option<String>,
    leader_id: i32,
    leader_epoch: i64,
    high_watermark: i64,
    max_follower_lag: i64,
    max_follower_lag_time_ms: i64,
    current_voters: Vec<Node>,
    current_observers: Vec<Node>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Node {
    node_id: i32,
    /// `None` for statically configured voters.
    #[serde(skip_serializing_if = "Option::is_none")]
    directory_id: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    endpoints: Vec<String>,
}

impl Node {
    /// Formats the voter like Kafka's tool: JSON with spaces after separators.
    fn text(&self) -> String {
        let mut text = format!("{{\"id\": {}", self.node_id);
        if let Some(id) = &self.directory_id {
            text.push_str(&format!(", \"directoryId\": \"{id}\""));
        }
        if !self.endpoints.is_empty() {
            text.push_str(&format!(
                ", \"endpoints\": [\"{}\"]",
                self.endpoints.join("\", \"")
            ));
        }
        text.push('}');
        text
    }
}

impl Status {
    fn from_quorum(cluster_id: Option<String>, quorum: &QuorumInfo) -> Result<Status, Failure> {
        // `replicas` lists the leader first.
        let (_, leader) = replicas(quorum)?[0];

        // If several voters are equally far behind, the first one is used.
        let slowest = quorum
            .voters
            .iter()
            .min_by_key(|voter| voter.log_end_offset)
            .unwrap_or(leader);

        let max_follower_lag_time_ms = match (
            leader.last_caught_up_timestamp,
            slowest.last_caught_up_timestamp,
        ) {
            _ if slowest.replica_id == leader.replica_id => 0,
            (Some(leader_ms), Some(slowest_ms)) => leader_ms - slowest_ms,
            _ => -1,
        };

        let node = |replica: &QuorumReplica| Node {
            node_id: replica.replica_id,
            directory_id: (!replica.replica_directory_id.is_zero())
                .then(|| replica.replica_directory_id.to_string()),
            endpoints: quorum
                .nodes
                .get(&replica.replica_id)
                .into_iter()
                .flatten()
                .map(ToString::to_string)
                .collect(),
        };

        Ok(Status {
            cluster_id,
            leader_id: quorum.leader_id,
            leader_epoch: quorum.leader_epoch,
            high_watermark: quorum.high_watermark,
            max_follower_lag: leader.log_end_offset - slowest.log_end_offset,
            max_follower_lag_time_ms,
            current_voters: quorum.voters.iter().map(node).collect(),
            current_observers: quorum.observers.iter().map(node).collect(),
        })
    }
}

pub(super) async fn status(session: &mut Session, admin: &Admin) -> anyhow::Result<Exit> {
    let cluster = admin.describe_cluster(false).await?;
    let status = Status::from_quorum(cluster.cluster_id, &admin.describe_metadata_quorum().await?)?;
    if session.format() == Format::Json {
        print_json(session, &status)?;
        return Ok(Exit::SUCCESS);
    }

    let nodes = |nodes: &[Node]| {
        format!(
            "[{}]",
            nodes.iter().map(Node::text).collect::<Vec<_>>().join(", ")
        )
    };

    writeln!(
        session.out,
        "ClusterId:              {}\n\
         LeaderId:               {}\n\
         LeaderEpoch:            {}\n\
         HighWatermark:          {}\n\
         MaxFollowerLag:         {}\n\
         MaxFollowerLagTimeMs:   {}\n\
         CurrentVoters:          {}\n\
         CurrentObservers:       {}",
        status.cluster_id.as_deref().unwrap_or("null"),
        status.leader_id,
        status.leader_epoch,
        status.high_watermark,
        status.max_follower_lag,
        status.max_follower_lag_time_ms,
        nodes(&status.current_voters),
        nodes(&status.current_observers)
    )?;

    Ok(Exit::SUCCESS)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_client_core::admin::QuorumListener;
    use ottla_wire::common::uuid::Uuid;

    fn replica(replica_id: i32, log_end_offset: i64, caught_up: Option<i64>) -> QuorumReplica {
        QuorumReplica {
            replica_id,
            replica_directory_id: Uuid::from_u128(if replica_id == 9 {
                0
            } else {
                replica_id as u128
            }),
            log_end_offset,
            last_fetch_timestamp: caught_up,
            last_caught_up_timestamp: caught_up,
        }
    }

    fn quorum() -> QuorumInfo {
        QuorumInfo {
            leader_id: 2,
            leader_epoch: 3,
            high_watermark: 90,
            voters: vec![replica(1, 95, Some(1000)), replica(2, 100, Some(5000))],
            observers: vec![replica(9, 80, None)],
            nodes: [(
                1,
                vec![QuorumListener {
                    name: "CONTROLLER".to_owned(),
                    host: "::1".to_owned(),
                    port: 1,
                }],
            )]
            .into(),
        }
    }

    #[test]
    fn leader_is_first_and_slowest_voter_sets_max_lag() {
        let quorum = quorum();
        let roles: Vec<(Role, i32)> = replicas(&quorum)
            .unwrap()
            .iter()
            .map(|(role, replica)| (*role, replica.replica_id))
            .collect();
        assert_eq!(
            roles,
            [(Role::Leader, 2), (Role::Follower, 1), (Role::Observer, 9)]
        );

        let status = Status::from_quorum(None, &quorum).unwrap();
        assert_eq!(
            (status.max_follower_lag, status.max_follower_lag_time_ms),
            (5, 4000)
        );
        assert_eq!(
            status.current_voters[0].text(),
            "{\"id\": 1, \"directoryId\": \"AAAAAAAAAAAAAAAAAAAAAQ\", \"endpoints\": \
             [\"CONTROLLER://[::1]:1\"]}"
        );
        assert_eq!(status.current_observers[0].text(), "{\"id\": 9}");
        assert!(
            replicas(&QuorumInfo {
                leader_id: 7,
                ..quorum
            })
            .is_err()
        );
    }

    #[test]
    fn tolerates_leader_clock_skew() {
        assert_eq!(format_age(10, 4, "", true), Ok("6 ms ago".to_owned()));
        assert_eq!(format_age(10, 14, "", false), Ok("4 ms ahead".to_owned()));
        assert!(format_age(10, 14, "last fetch", true).is_err());
    }
}
