//! Collects the [`Snapshot`] for the health checks.
//!
//! Invariant: all brokers are queried concurrently, so unresponsive nodes and a leaderless quorum
//! cost one timeout. Invariant: the full topic metadata is fetched from only one broker.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ottla_client_core::conn::{
    AuthenticationError, Connection, ConnectionOptions, Credentials, RequestError,
};
use ottla_client_core::{ClientConfig, ClientError, Cluster};
use ottla_log::storage::damage::report;
use ottla_log::storage::damage::report::DamageReport;
use ottla_log::storage::quarantine::report as quarantine;
use ottla_log::storage::quarantine::report::ReportedEntry;
use ottla_security::tls::{CertificateInfo, ClientTls};
use ottla_security::transport::TlsStream;
use ottla_security::x509::CERTIFICATE_EXPIRED;
use ottla_tiered_storage::records::METADATA_TOPIC;
use ottla_tiered_storage::report::TierReport;
use ottla_wire::common::clock::{Clock, SystemClock};
use ottla_wire::common::errors::Failure;
use ottla_wire::common::topic_name::CLUSTER_METADATA;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::acls::AclOperation;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use ottla_wire::protocol::messages::metadata_request::MetadataRequestTopic;
use ottla_wire::protocol::messages::{
    DescribeClusterRequest, DescribeLogDirsRequest, DescribeQuorumRequest,
    ListPartitionReassignmentsRequest, MetadataRequest, MetadataResponse,
};
use ottla_wire::protocol::notices::Notice;
use ottla_wire::protocol::service_report::ServiceReport;
use ottla_wire::protocol::{notices, service_report};
use serde_json::Value;
use tokio::net::TcpStream;
use tokio::task::JoinSet;

use super::facts::{
    AddingReplicas, Broker, DataGap, Disk, Fetched, Quorum, Snapshot, Topic, Unreachable,
};
use super::request::{
    DENIED_PREFIX, MAX_ITEMS_PER_REQUEST, UNUSED_NAME, check_error_code, send_once, topic_configs,
};
use super::{hanging, incomplete, uploads};
use crate::reassignment::balancer_status;

const CLIENT_ID: &str = "ottla-health";
const DESCRIBE_CLUSTER: &str = "Describe on the cluster";

/// Returns the snapshot, or why no broker responds. The outer error is non-retriable, such as a
/// wrong password. Without `is_whole`, it omits transactions, uploads and the balancer.
pub(super) async fn collect_snapshot(
    config: &ClientConfig,
    limit: Duration,
    is_whole: bool,
) -> anyhow::Result<Result<Snapshot, Unreachable>> {
    let cluster = match Cluster::connect(config, CLIENT_ID).await {
        Ok(cluster) => cluster,
        Err(error) => return unreachable_or_mistake(error).map(Err),
    };
    cluster.close();

    check_is_of_brokers(&cluster)?;

    let options = ConnectionOptions {
        setup_timeout: limit,
        request_timeout: limit,
        ..ConnectionOptions::new(config, CLIENT_ID)
    };
    let route = |host: &str, port: i32| BrokerConnector {
        cluster: cluster.clone(),
        host: host.to_owned(),
        port,
        options: options.clone(),
        credentials: config.credentials().clone(),
    };

    let routes: Vec<(i32, BrokerConnector)> = cluster
        .metadata()
        .brokers
        .values()
        .map(|broker| (broker.id, route(&broker.host, broker.port)))
        .collect();
    let mut probes = BrokerProbes::default();
    let (quorum, ()) = tokio::join!(quorum(&routes), probes.add(&routes));

    let (source, metadata) = match probes.newest_metadata(&quorum).await {
        Ok(found) => found,
        Err(unreachable) => {
            let problem = ottla_client_core::reachability(&cluster).diagnosis();
            return Ok(Err(Unreachable {
                listeners: problem,
                ..unreachable
            }));
        }
    };

    // Recompute the live brokers, because the bootstrap server's metadata may have been stale.
    let running: BTreeSet<i32> = metadata
        .brokers
        .iter()
        .map(|broker| broker.node_id)
        .collect();
    probes.brokers.retain(|id, _| running.contains(id));
    probes.connections.retain(|id, _| running.contains(id));
    let unvisited = metadata
        .brokers
        .iter()
        .filter(|broker| !probes.brokers.contains_key(&broker.node_id));
    let routes: Vec<(i32, BrokerConnector)> = unvisited
        .map(|broker| (broker.node_id, route(&broker.host, broker.port)))
        .collect();
    probes.add(&routes).await;

    let BrokerProbes {
        mut brokers,
        connections,
        mut stored_topics,
        damage,
        quarantine,
        services,
        notices,
        tiers,
        sizes,
    } = probes;

    let fenced = fenced_brokers(&source).await;
    brokers.extend(fenced.iter().flatten().map(|id| (*id, Broker::Fenced)));

    add_unlisted_brokers(&mut brokers, &metadata, fenced.is_ok());

    // Afterwards, `stored_topics` has only the topics that are on a disk but were not listed.
    let mut topics = Vec::new();
    let mut unlisted_topics = None;
    for topic in metadata.topics {
        let name = topic.name.unwrap_or_default();
        stored_topics.remove(&name);
        for id in topic
            .partitions
            .iter()
            .flat_map(|partition| &partition.replica_nodes)
        {
            brokers.entry(*id).or_insert(Broker::Fenced);
        }
        match check_error_code(topic.error_code, "Describe on some topics") {
            Err(gap) if topic.partitions.is_empty() => unlisted_topics = Some(gap),
            _ => topics.push((name, topic.partitions)),
        }
    }

    // If some disks are unknown, hidden topics may be missed, so probe for wildcard permission.
    if !brokers
        .values()
        .all(|broker| matches!(broker, Broker::Running { disks: Ok(_), .. }))
    {
        stored_topics.insert(UNUSED_NAME.to_owned());
    }

    let unlisted_topics = check_topics_visible(&source, stored_topics)
        .await
        .err()
        .or(unlisted_topics);

    let names: Vec<&str> = topics.iter().map(|(name, _)| name.as_str()).collect();
    let (default_min_isr, min_isrs) = largest_min_isrs(&source, &connections, &names).await;
    let topics = topics
        .into_iter()
        .zip(min_isrs)
        .map(|((name, partitions), min_isr)| Topic {
            name,
            min_isr,
            partitions,
        });

    let mut snapshot = Snapshot {
        now_ms: SystemClock::new().now_ms(),
        cluster_id: metadata.cluster_id,
        brokers,
        racks: metadata
            .brokers
            .into_iter()
            .filter_map(|broker| Some((broker.node_id, broker.rack?)))
            .collect(),
        unlisted_brokers: fenced.err(),
        damage,
        quarantine,
        services,
        notices,
        quorum,
        topics: topics.collect(),
        default_min_isr,
        unlisted_topics,
        adding: Ok(AddingReplicas::new()),
        balancer: Value::Null,
        hanging: Vec::new(),
        unlisted_hanging: None,
        incomplete: Vec::new(),
        tiers,
        uploads: Vec::new(),
        unlisted_uploads: None,
    };

    if is_whole {
        find_transactions(&mut snapshot, &connections, limit).await;

        let has_tiering = !snapshot.tiers.is_empty()
            || snapshot
                .topics
                .iter()
                .any(|topic| topic.name == METADATA_TOPIC);
        if has_tiering {
            (snapshot.uploads, snapshot.unlisted_uploads) =
                uploads::find(&source, &connections, &snapshot, &sizes).await;
        }
    }

    // List reassignments last, because a timeout at the controller closes the connection.
    let controller = connections.get(&metadata.controller_id).unwrap_or(&source);
    find_reassignments(&mut snapshot, &source, controller).await;

    if is_whole && matches!(snapshot.quorum, Quorum::Led(_)) {
        snapshot.balancer = fetch_balancer_status(&source).await;
    }

    mark_withheld(&mut snapshot, &source).await;
    Ok(Ok(snapshot))
}

/// Recognizes a managed cluster, which denies some requests even to a user who has the permission.
async fn mark_withheld(snapshot: &mut Snapshot, source: &Connection) {
    let mut gaps: Vec<&mut DataGap> = snapshot.unlisted_brokers.iter_mut().collect();
    if let Quorum::Unknown(gap) = &mut snapshot.quorum {
        gaps.push(gap);
    }
    for broker in snapshot.brokers.values_mut() {
        if let Broker::Running {
            disks: Err(gap), ..
        } = broker
        {
            gaps.push(gap);
        }
    }
    gaps.retain(|gap| gap.reason.starts_with(DENIED_PREFIX));
    if gaps.is_empty() {
        return;
    }

    let request = DescribeClusterRequest {
        include_cluster_authorized_operations: true,
        ..Default::default()
    };
    let describe_bit = 1 << AclOperation::Describe.code();
    let response = send_once(source, &request).await;
    if response.is_ok_and(|cluster| cluster.cluster_authorized_operations & describe_bit != 0) {
        for gap in gaps {
            *gap = DataGap::unserved("the cluster forbids it, as managed clusters do");
        }
    }
}

/// Separates a cluster that does not answer, which is a finding, from a mistake in the command.
fn unreachable_or_mistake(error: ClientError) -> anyhow::Result<Unreachable> {
    let unreachable = unreachable(&error);
    let is_mistake = error.is_unsupported_version()
        || (error.authentication().is_some() && !unreachable.has_expired);

    if is_mistake {
        Err(error.into())
    } else {
        Ok(unreachable)
    }
}

fn check_is_of_brokers(cluster: &Cluster) -> Result<(), Failure> {
    if cluster.is_of_controllers() {
        return Err(Failure::new("controllers do not describe partitions")
            .advise("specify brokers with --bootstrap-server"));
    }
    Ok(())
}

/// Adds the live brokers that are unlisted because they lack this listener.
///
/// An ISR member is live, unless it is the last member and is listed as fenced.
fn add_unlisted_brokers(
    brokers: &mut BTreeMap<i32, Broker>,
    metadata: &MetadataResponse,
    knows_fenced_brokers: bool,
) {
    for partition in metadata.topics.iter().flat_map(|topic| &topic.partitions) {
        if knows_fenced_brokers || partition.isr_nodes.len() > 1 {
            for id in &partition.isr_nodes {
                brokers.entry(*id).or_insert_with(broker_without_address);
            }
        }
    }
}

/// Adds the transactions that hang, or that their coordinator cannot complete.
async fn find_transactions(
    snapshot: &mut Snapshot,
    connections: &BTreeMap<i32, Connection>,
    limit: Duration,
) {
    (snapshot.hanging, snapshot.unlisted_hanging) = hanging::find(connections, snapshot).await;

    // Markers cannot be written while a broker is down, which is reported already.
    if snapshot
        .brokers
        .keys()
        .all(|&id| snapshot.is_responding(id))
    {
        let (stuck, gap) = incomplete::find(connections, limit).await;
        snapshot.incomplete = stuck;
        snapshot.unlisted_hanging = snapshot.unlisted_hanging.take().or(gap);
    }
}

/// Adds the replicas that are still being copied, if any replica is out of sync.
async fn find_reassignments(snapshot: &mut Snapshot, source: &Connection, controller: &Connection) {
    let is_any_out_of_sync = snapshot
        .partitions()
        .any(|(_, partition)| partition.isr_nodes.len() < partition.replica_nodes.len());
    if !is_any_out_of_sync {
        return;
    }

    snapshot.adding = match snapshot.quorum {
        Quorum::Leaderless(_) => Err(DataGap::transient(
            "only the quorum's leader knows which replicas are being moved",
        )),
        Quorum::Led(_) => adding_replicas(source).await,
        // In ZooKeeper mode, only the controller broker can list reassignments.
        Quorum::Unknown(_) => adding_replicas(controller).await,
    };
}

/// Returns null if the controller has no balancer, or does not answer.
async fn fetch_balancer_status(source: &Connection) -> Value {
    let response = send_once(source, &balancer_status::request()).await.ok();
    response
        .and_then(|response| balancer_status::extract_status(&response))
        .into()
}

fn unreachable(error: &ClientError) -> Unreachable {
    let has_expired = matches!(
        error.authentication(),
        Some(AuthenticationError::Tls(cause)) if cause.contains(CERTIFICATE_EXPIRED)
    );
    Unreachable {
        reason: error.to_string(),
        has_expired,
        listeners: None,
    }
}

fn broker_without_address() -> Broker {
    Broker::Unreachable(Unreachable {
        reason: "it has no address on this listener".to_owned(),
        ..Default::default()
    })
}

#[derive(Clone)]
struct BrokerConnector {
    cluster: Cluster,
    host: String,
    port: i32,
    options: ConnectionOptions,
    credentials: Credentials,
}

impl BrokerConnector {
    async fn connect(&self) -> Result<Connection, Unreachable> {
        let Ok(port) = u16::try_from(self.port) else {
            return Err(Unreachable {
                reason: format!("it advertises the port {}", self.port),
                ..Default::default()
            });
        };
        let connected = ottla_client_core::connect_to_node(
            &self.cluster,
            (&self.host, port),
            &self.options,
            &self.credentials,
        )
        .await;
        connected.map_err(|failures| unreachable(&ClientError::Connect(failures)))
    }

    /// Reads the broker's certificates with an extra TLS handshake; connections do not retain them.
    async fn certificates(
        &self,
        connection: &Connection,
        tls: &ClientTls,
    ) -> Fetched<Vec<CertificateInfo>> {
        let handshake = async {
            TlsStream::connect(
                TcpStream::connect(connection.peer()).await?,
                &self.host,
                tls,
            )
            .await
        };
        match tokio::time::timeout(self.options.setup_timeout, handshake).await {
            Ok(Ok(stream)) => Ok(ottla_security::transport::certificates(&stream, tls)),
            Ok(Err(error)) => Err(DataGap::transient(format!(
                "a handshake with {} failed: {error}",
                connection.peer()
            ))),
            Err(_) => Err(DataGap::transient(format!(
                "{} did not finish a handshake in time",
                connection.peer()
            ))),
        }
    }

    /// Connects to the broker, and reads its state and the contents of its disks.
    async fn probe(&self) -> Result<(Connection, Broker, DiskContents), Unreachable> {
        let connection = self.connect().await?;
        let certificates = match self.credentials.tls() {
            Some(tls) => Some(self.certificates(&connection, tls).await),
            None => None,
        };
        let mut stored = DiskContents::default();
        let disks = disks(&connection, &mut stored).await;
        Ok((
            connection,
            Broker::Running {
                disks,
                certificates,
            },
            stored,
        ))
    }
}

#[derive(Default)]
struct DiskContents {
    topics: Vec<String>,
    damage: DamageReport,
    quarantine: Vec<ReportedEntry>,
    services: Vec<ServiceReport>,
    notices: Vec<Notice>,
    tiers: Option<TierReport>,
    sizes: BTreeMap<TopicPartition, i64>,
}

#[derive(Default)]
struct BrokerProbes {
    brokers: BTreeMap<i32, Broker>,
    connections: BTreeMap<i32, Connection>,
    /// The topics found in log directories, including topics that the user may not describe.
    stored_topics: BTreeSet<String>,
    damage: BTreeMap<i32, DamageReport>,
    quarantine: BTreeMap<i32, Vec<ReportedEntry>>,
    services: BTreeSet<ServiceReport>,
    notices: BTreeSet<Notice>,
    tiers: BTreeMap<i32, TierReport>,
    sizes: BTreeMap<i32, BTreeMap<TopicPartition, i64>>,
}

impl BrokerProbes {
    /// Probes these brokers concurrently, and records their state, or that they are unreachable.
    async fn add(&mut self, routes: &[(i32, BrokerConnector)]) {
        let mut tasks = JoinSet::new();
        for (id, route) in routes {
            let id = *id;
            let route = route.clone();
            tasks.spawn(async move { (id, route.probe().await) });
        }

        for (id, outcome) in tasks.join_all().await {
            let broker = match outcome {
                Ok((connection, broker, stored)) => {
                    self.connections.insert(id, connection);
                    self.stored_topics.extend(stored.topics);
                    self.damage.insert(id, stored.damage);
                    self.quarantine.insert(id, stored.quarantine);
                    self.services.extend(stored.services);
                    self.notices.extend(stored.notices);
                    self.tiers.extend(stored.tiers.map(|report| (id, report)));
                    self.sizes.insert(id, stored.sizes);
                    broker
                }
                Err(unreachable) => Broker::Unreachable(unreachable),
            };
            self.brokers.insert(id, broker);
        }
    }

    /// Fetches all topics from the broker with the highest metadata offset, because a broker
    /// partitioned from the controller would return stale metadata. Also returns its connection.
    async fn newest_metadata(
        &mut self,
        quorum: &Quorum,
    ) -> Result<(Connection, MetadataResponse), Unreachable> {
        let metadata_offset = |id: i32| {
            if let Quorum::Led(leader) = quorum {
                leader.log_end_offset(id)
            } else {
                None
            }
        };

        let open = self
            .connections
            .iter()
            .filter(|(_, connection)| !connection.is_closed());
        let Some(source) = open
            .max_by_key(|(id, _)| metadata_offset(**id))
            .map(|(_, connection)| connection.clone())
        else {
            return Err(match self.brokers.pop_first() {
                Some((_, Broker::Unreachable(unreachable))) => unreachable,
                _ => Unreachable {
                    reason: "the brokers accept connections, but leave requests unanswered"
                        .to_owned(),
                    ..Default::default()
                },
            });
        };

        // In version 0 an empty list means all topics.
        let topics = (source.version_of::<MetadataRequest>() == Ok(0)).then(Vec::new);
        let request = MetadataRequest {
            topics,
            ..Default::default()
        };
        let answer = send_once(&source, &request).await.and_then(|response| {
            check_error_code(response.error_code, DESCRIBE_CLUSTER).map(|()| response)
        });

        match answer {
            Ok(metadata) if !metadata.brokers.is_empty() => Ok((source, metadata)),
            Ok(_) => Err(Unreachable {
                reason: format!("{} knows no broker that serves", source.peer()),
                ..Default::default()
            }),
            Err(gap) => Err(Unreachable {
                reason: gap.reason,
                ..Default::default()
            }),
        }
    }
}

/// Describes a broker's log directories, and adds their contents to `stored`.
async fn disks(connection: &Connection, stored: &mut DiskContents) -> Fetched<Vec<Disk>> {
    let has_tagged_fields = connection
        .version_of::<DescribeLogDirsRequest>()
        .is_ok_and(|version| version >= 2);
    let mut unknown_tagged_fields = Default::default();
    // Ask for ottla's extra reports, which travel in tagged fields.
    if has_tagged_fields {
        unknown_tagged_fields = report::request();
        ottla_tiered_storage::report::add_request_tag(&mut unknown_tagged_fields);
        quarantine::add_field(&mut unknown_tagged_fields, &Value::Null);
    }

    let response = send_once(
        connection,
        &DescribeLogDirsRequest {
            topics: None,
            unknown_tagged_fields,
        },
    )
    .await?;
    stored.damage = DamageReport::from_fields(&response.unknown_tagged_fields).unwrap_or_default();
    stored.quarantine =
        ReportedEntry::from_fields(&response.unknown_tagged_fields).unwrap_or_default();
    stored.services = service_report::from_fields(&response.unknown_tagged_fields);
    stored.notices = notices::from_fields(&response.unknown_tagged_fields);
    stored.tiers = TierReport::from_fields(&response.unknown_tagged_fields);

    // Before version 3, a denied request returns an empty list without an error code.
    let is_refused = response.error_code == 0 && response.results.is_empty();
    check_error_code(
        if is_refused {
            ErrorCode::ClusterAuthorizationFailed.code()
        } else {
            response.error_code
        },
        DESCRIBE_CLUSTER,
    )?;

    let mut disks = Vec::new();
    for result in response.results {
        for topic in &result.topics {
            let current = topic
                .partitions
                .iter()
                .filter(|replica| !replica.is_future_key);
            stored.sizes.extend(current.map(|replica| {
                (
                    TopicPartition::new(topic.name.as_str(), replica.partition_index),
                    replica.partition_size,
                )
            }));
            stored.topics.push(topic.name.clone());
        }

        disks.push(Disk {
            path: result.log_dir,
            is_offline: result.error_code != 0,
            total_bytes: result.total_bytes,
            usable_bytes: result.usable_bytes,
            is_cordoned: result.is_cordoned,
            topics: result.topics,
        });
    }

    Ok(disks)
}

/// Sends DescribeQuorum to every broker, since some may not reach the leader, and returns the best
/// response. Uses separate connections, because the request blocks while there is no leader.
async fn quorum(routes: &[(i32, BrokerConnector)]) -> Quorum {
    let mut tasks = JoinSet::new();
    for (_, route) in routes {
        let route = route.clone();
        tasks.spawn(async move {
            describe_quorum(&route)
                .await
                .unwrap_or_else(Quorum::Unknown)
        });
    }

    // The leader with the highest epoch wins, then a permanent failure, then a missing leader.
    let best = tasks
        .join_all()
        .await
        .into_iter()
        .max_by_key(|quorum| match quorum {
            Quorum::Led(leader) => (3, leader.log.leader_epoch),
            Quorum::Unknown(gap) if !gap.may_pass => (2, 0),
            Quorum::Leaderless(_) => (1, 0),
            Quorum::Unknown(_) => (0, 0),
        });
    best.unwrap_or_else(|| Quorum::Unknown(DataGap::transient("no broker answers")))
}

async fn describe_quorum(route: &BrokerConnector) -> Fetched<Quorum> {
    let connection = route
        .connect()
        .await
        .map_err(|unreachable| DataGap::transient(unreachable.reason))?;
    let partitions = vec![PartitionData::default()];
    let topics = vec![TopicData {
        topic_name: CLUSTER_METADATA.to_owned(),
        partitions,
        ..Default::default()
    }];

    let response = match connection
        .send(&DescribeQuorumRequest {
            topics,
            ..Default::default()
        })
        .await
    {
        Ok(response) => response,
        Err(RequestError::TimedOut { timeout, .. }) => {
            return Ok(Quorum::Leaderless(format!(
                "none answered within {} ms",
                timeout.as_millis()
            )));
        }
        Err(error) if error.is_unsupported_version() => {
            return Err(DataGap::unserved(
                "the brokers do not serve DescribeQuorum; they may use ZooKeeper",
            ));
        }
        Err(error) => return Err(DataGap::transient(error.to_string())),
    };

    let log = response
        .topics
        .into_iter()
        .flat_map(|topic| topic.partitions)
        .next()
        .unwrap_or_default();

    match check_error_code(response.error_code, DESCRIBE_CLUSTER)
        .and_then(|()| check_error_code(log.error_code, DESCRIBE_CLUSTER))
    {
        Ok(()) => Ok(Quorum::from_response(log)),
        Err(gap) if gap.may_pass => Ok(Quorum::Leaderless(gap.reason)),
        Err(gap) => Err(gap),
    }
}

async fn fenced_brokers(source: &Connection) -> Fetched<Vec<i32>> {
    if !source
        .version_of::<DescribeClusterRequest>()
        .is_ok_and(|version| version >= 2)
    {
        return Err(DataGap::unserved(
            "Kafka before 4.0 does not list a fenced broker that has no replicas",
        ));
    }

    let response = send_once(
        source,
        &DescribeClusterRequest {
            include_fenced_brokers: true,
            ..Default::default()
        },
    )
    .await?;
    check_error_code(response.error_code, DESCRIBE_CLUSTER)?;
    Ok(response
        .brokers
        .iter()
        .filter(|broker| broker.is_fenced)
        .map(|broker| broker.broker_id)
        .collect())
}

/// Checks by name whether ACLs hide any of these topics. A full listing silently omits topics that
/// the user may not describe, while a request by name is denied.
async fn check_topics_visible(source: &Connection, names: BTreeSet<String>) -> Fetched<()> {
    if names.is_empty() {
        return Ok(());
    }

    let topics = names
        .into_iter()
        .take(MAX_ITEMS_PER_REQUEST)
        .map(|name| MetadataRequestTopic {
            name: Some(name),
            ..Default::default()
        });

    // Versions that always auto-create topics cannot encode this request, so it is not sent.
    let request = MetadataRequest {
        topics: Some(topics.collect()),
        allow_auto_topic_creation: false,
        ..Default::default()
    };
    let denied = ErrorCode::TopicAuthorizationFailed.code();

    if send_once(source, &request)
        .await?
        .topics
        .iter()
        .any(|topic| topic.error_code == denied)
    {
        return Err(DataGap::permanent(format!(
            "{DENIED_PREFIX} Describe on some topics"
        )));
    }

    Ok(())
}

/// A topic's `min.insync.replicas` on one broker.
#[derive(Clone, Copy)]
struct MinIsr {
    replicas: usize,
    /// Whether the value is the broker default rather than a topic override.
    is_inherited: bool,
}

/// Returns the brokers' `min.insync.replicas`, and that of each topic in the order of `names`.
/// Without ELR the brokers' values may differ, and any replica may lead, so the largest counts.
async fn largest_min_isrs(
    source: &Connection,
    connections: &BTreeMap<i32, Connection>,
    names: &[&str],
) -> (usize, Vec<Fetched<usize>>) {
    let source_values = min_isrs(source, names).await;
    let mut largest_default: Fetched<usize> = Ok(0);

    // Querying one topic without an override is enough to learn each broker's default.
    let inheriting = source_values.iter().position(|answer| {
        matches!(
            answer,
            Ok(MinIsr {
                is_inherited: true,
                ..
            })
        )
    });

    if let Some(inheriting) = inheriting {
        for connection in connections.values() {
            if connection.is_closed() {
                continue;
            }
            for other in min_isrs(connection, &names[inheriting..=inheriting]).await {
                largest_default = largest_default
                    .and_then(|largest| other.map(|min_isr| largest.max(min_isr.replicas)));
            }
        }
    }

    let mut values = Vec::new();
    for min_isr in source_values {
        values.push(match min_isr {
            Ok(MinIsr {
                replicas,
                is_inherited: true,
            }) => largest_default.clone().map(|largest| largest.max(replicas)),
            own => own.map(|min_isr| min_isr.replicas),
        });
    }

    (largest_default.unwrap_or(0), values)
}

/// Returns each topic's `min.insync.replicas` on one broker, in the order of `names`.
async fn min_isrs(source: &Connection, names: &[&str]) -> Vec<Fetched<MinIsr>> {
    const MIN_ISR_KEY: &str = "min.insync.replicas";
    const DYNAMIC_TOPIC_CONFIG: i8 = 1;
    let mut values = Vec::new();
    for configs in topic_configs(source, names, &[MIN_ISR_KEY]).await {
        values.push(configs.and_then(|configs| {
            let config = configs.iter().find(|config| config.name == MIN_ISR_KEY);
            let value = config.and_then(|config| config.value.as_deref()?.parse::<usize>().ok());
            let is_inherited =
                config.is_some_and(|config| config.config_source != DYNAMIC_TOPIC_CONFIG);
            value
                .map(|replicas| MinIsr {
                    replicas,
                    is_inherited,
                })
                .ok_or_else(|| DataGap::unserved(format!("the brokers do not tell {MIN_ISR_KEY}")))
        }));
    }
    values
}

async fn adding_replicas(controller: &Connection) -> Fetched<AddingReplicas> {
    let response = send_once(controller, &ListPartitionReassignmentsRequest::default()).await?;
    check_error_code(
        response.error_code,
        "Describe on the cluster, to see which replicas are being moved",
    )?;
    let mut adding = AddingReplicas::new();
    for topic in response.topics {
        adding.insert(
            topic.name,
            topic
                .partitions
                .into_iter()
                .map(|partition| (partition.partition_index, partition.adding_replicas))
                .collect::<BTreeMap<_, _>>(),
        );
    }
    Ok(adding)
}
