//! Presents the metadata as directories and files.
//!
//! Invariant: names and file contents are the same as in Kafka, where they come from the `toString`
//! of Java classes. Source: `org.apache.kafka.image.node`.

use std::fmt::Display;
use std::sync::Arc;

use ottla_log::metadata::features::MetadataVersion;
use ottla_log::metadata::image::{
    AccessControlEntry, BrokerRegistration, ClientQuotaEntity, ConfigResource,
    ControllerRegistration, DelegationToken, Endpoint, LeaderRecoveryState, MetadataImage,
    PartitionRegistration, Provenance, ScramCredential, TopicImage,
};
use ottla_wire::common::java::number as java_number;
use ottla_wire::common::uuid::Uuid;

const FINALIZED: &str = "finalized_";
const MECHANISMS: [(&str, i8); 2] = [("SCRAM-SHA-256", 1), ("SCRAM-SHA-512", 2)];

#[derive(Clone, Debug)]
pub(super) enum Node {
    File(String),
    Root,
    Local,
    Image,
    Features,
    Cluster,
    Brokers,
    Controllers,
    Topics,
    TopicsByName,
    TopicsById,
    Topic(Arc<TopicImage>),
    Configs,
    ConfigsOf(ConfigResource),
    ClientQuotas,
    ClientQuotasOf(ClientQuotaEntity),
    ProducerIds,
    Acls,
    AclsById,
    Scram,
    ScramOf(i8),
    DelegationTokens,
}

impl Node {
    pub(super) fn is_directory(&self) -> bool {
        !matches!(self, Node::File(_))
    }
}

pub(super) struct Tree {
    image: Arc<MetadataImage>,
}

impl Tree {
    pub(super) fn new(image: Arc<MetadataImage>) -> Tree {
        Tree { image }
    }

    pub(super) fn names(&self, node: &Node) -> Vec<String> {
        let image = &self.image;
        let fixed = |names: &[&str]| names.iter().map(ToString::to_string).collect();
        let mut names: Vec<String> = match node {
            Node::File(_) => Vec::new(),
            Node::Root => fixed(&["image", "local"]),
            Node::Local => fixed(&["commitId", "version"]),
            Node::Image => fixed(&[
                "acls",
                "clientQuotas",
                "cluster",
                "configs",
                "delegationToken",
                "features",
                "producerIds",
                "provenance",
                "scram",
                "topics",
            ]),
            Node::Features => image
                .features
                .finalized
                .keys()
                .map(|name| format!("{FINALIZED}{name}"))
                .chain(["metadataVersion".to_owned()])
                .collect(),
            Node::Cluster => fixed(&["brokers", "controllers"]),
            Node::Brokers => image
                .cluster
                .brokers
                .keys()
                .map(ToString::to_string)
                .collect(),
            Node::Controllers => image
                .cluster
                .controllers
                .keys()
                .map(ToString::to_string)
                .collect(),
            Node::Topics => fixed(&["byId", "byName"]),
            Node::TopicsByName => image
                .topics
                .iter()
                .map(|topic| topic.name.clone())
                .collect(),
            Node::TopicsById => image
                .topics
                .iter()
                .map(|topic| topic.id.to_string())
                .collect(),
            Node::Topic(topic) => topic
                .partitions
                .keys()
                .map(ToString::to_string)
                .chain(["id".to_owned(), "name".to_owned()])
                .collect(),
            Node::Configs => image
                .configs
                .iter()
                .map(|(resource, _)| resource_name(resource))
                .collect(),
            Node::ConfigsOf(resource) => image
                .configs
                .resource(resource)
                .map(|configs| configs.keys().cloned().collect())
                .unwrap_or_default(),
            Node::ClientQuotas => image
                .client_quotas
                .entities
                .keys()
                .map(entity_name)
                .collect(),
            Node::ClientQuotasOf(entity) => image
                .client_quotas
                .entities
                .get(entity)
                .map(|quotas| quotas.keys().cloned().collect())
                .unwrap_or_default(),
            Node::ProducerIds => fixed(&["nextProducerId"]),
            Node::Acls => fixed(&["byId"]),
            Node::AclsById => image.acls.entries.keys().map(ToString::to_string).collect(),
            Node::Scram => MECHANISMS
                .iter()
                .map(|(name, _)| (*name).to_owned())
                .collect(),
            Node::ScramOf(mechanism) => image
                .scram
                .credentials
                .keys()
                .filter(|(of, _)| of == mechanism)
                .map(|(_, user)| user.clone())
                .collect(),
            Node::DelegationTokens => image.delegation_tokens.tokens.keys().cloned().collect(),
        };
        names.sort();
        names
    }

    pub(super) fn child(&self, node: &Node, name: &str) -> Option<Node> {
        let image = &self.image;
        let file = |text: &dyn Display| Some(Node::File(text.to_string()));
        match (node, name) {
            (Node::Root, "image") => Some(Node::Image),
            (Node::Root, "local") => Some(Node::Local),
            (Node::Local, "commitId") => file(&ottla_cli::help::KAFKA_COMMIT),
            (Node::Local, "version") => file(&ottla_cli::help::KAFKA_VERSION),
            (Node::Image, "acls") => Some(Node::Acls),
            (Node::Image, "clientQuotas") => Some(Node::ClientQuotas),
            (Node::Image, "cluster") => Some(Node::Cluster),
            (Node::Image, "configs") => Some(Node::Configs),
            (Node::Image, "delegationToken") => Some(Node::DelegationTokens),
            (Node::Image, "features") => Some(Node::Features),
            (Node::Image, "producerIds") => Some(Node::ProducerIds),
            (Node::Image, "provenance") => file(&format_provenance(&image.provenance)),
            (Node::Image, "scram") => Some(Node::Scram),
            (Node::Image, "topics") => Some(Node::Topics),
            (Node::Features, "metadataVersion") => {
                let version = image
                    .features
                    .metadata_version
                    .and_then(|level| MetadataVersion(level).name_of_any());
                file(&format_optional(version))
            }
            (Node::Features, name) => file(
                &image
                    .features
                    .finalized
                    .get(name.strip_prefix(FINALIZED)?)
                    .copied()
                    .unwrap_or(0),
            ),
            (Node::Cluster, "brokers") => Some(Node::Brokers),
            (Node::Cluster, "controllers") => Some(Node::Controllers),
            (Node::Brokers, id) => file(&format_broker(
                image.cluster.brokers.get(&id.parse::<i32>().ok()?)?,
            )),
            (Node::Controllers, id) => file(&format_controller(
                image.cluster.controllers.get(&id.parse::<i32>().ok()?)?,
            )),
            (Node::Topics, "byId") => Some(Node::TopicsById),
            (Node::Topics, "byName") => Some(Node::TopicsByName),
            (Node::TopicsByName, name) => image.topics.topic(name).cloned().map(Node::Topic),
            (Node::TopicsById, id) => image
                .topics
                .topic_by_id(id.parse().ok()?)
                .cloned()
                .map(Node::Topic),
            (Node::Topic(topic), "id") => file(&topic.id),
            (Node::Topic(topic), "name") => file(&topic.name),
            (Node::Topic(topic), index) => {
                file(&format_partition(topic.partition(index.parse().ok()?)?))
            }
            (Node::Configs, name) => image
                .configs
                .iter()
                .find(|(resource, _)| resource_name(resource) == name)
                .map(|(resource, _)| Node::ConfigsOf(resource.clone())),
            (Node::ConfigsOf(resource), name) => file(&image.configs.value(resource, name)?),
            // In Kafka's tree the default quotas of clients or users have an empty name, and cannot
            // be opened.
            (Node::ClientQuotas, "") => None,
            (Node::ClientQuotas, name) => image
                .client_quotas
                .entities
                .keys()
                .find(|entity| entity_name(entity) == name)
                .cloned()
                .map(Node::ClientQuotasOf),
            (Node::ClientQuotasOf(entity), name) => file(&java_number::double(
                *image.client_quotas.entities.get(entity)?.get(name)?,
            )),
            (Node::ProducerIds, "nextProducerId") => {
                file(&image.producer_ids.next_producer_id.unwrap_or(-1))
            }
            (Node::Acls, "byId") => Some(Node::AclsById),
            (Node::AclsById, id) => file(&format_acl(
                image.acls.entries.get(&id.parse::<Uuid>().ok()?)?,
            )),
            (Node::Scram, name) => MECHANISMS
                .iter()
                .find(|(known, _)| *known == name)
                .map(|(_, mechanism)| Node::ScramOf(*mechanism)),
            (Node::ScramOf(mechanism), user) => file(&format_credential(
                image
                    .scram
                    .credentials
                    .get(&(*mechanism, user.to_owned()))?,
            )),
            (Node::DelegationTokens, id) => {
                file(&format_token(image.delegation_tokens.tokens.get(id)?))
            }
            _ => None,
        }
    }
}

fn resource_name(resource: &ConfigResource) -> String {
    match resource.name.as_str() {
        "" => resource.type_.name().to_owned(),
        name => format!("{}:{name}", resource.type_.name()),
    }
}

/// Returns the node name of a quota entity, such as `clientId(app)_user(alice)`.
fn entity_name(entity: &ClientQuotaEntity) -> String {
    let escaped = |name: &str| {
        name.replace('\\', "\\\\")
            .replace('(', "\\(")
            .replace(')', "\\)")
    };
    let part = |(key, shown): (&str, &str)| {
        Some(format!(
            "{shown}({})",
            escaped(entity.get(key)?.as_deref()?)
        ))
    };
    let parts: Vec<String> = [("client-id", "clientId"), ("ip", "ip"), ("user", "user")]
        .into_iter()
        .filter_map(part)
        .collect();
    parts.join("_")
}

fn format_optional(value: Option<impl Display>) -> String {
    value.map_or_else(
        || "Optional.empty".to_owned(),
        |value| format!("Optional[{value}]"),
    )
}

fn format_list<T: Display>(items: &[T]) -> String {
    format!("[{}]", join_items(items.iter()))
}

fn join_items(items: impl Iterator<Item = impl Display>) -> String {
    items
        .map(|item| item.to_string())
        .collect::<Vec<_>>()
        .join(", ")
}

/// Formats the metadata's offset, epoch and time, without trailing zeros in the fraction.
fn format_provenance(provenance: &Provenance) -> String {
    let time = jiff::Timestamp::from_millisecond(provenance.timestamp_ms).unwrap_or_default();
    let seconds = time.strftime("%Y-%m-%dT%H:%M:%S");
    let millis = format!("{:03}", provenance.timestamp_ms.rem_euclid(1000));
    let millis = millis.trim_end_matches('0');
    let point = if millis.is_empty() { "" } else { "." };
    format!(
        "offset {}, epoch {}, time {seconds}{point}{millis}Z[UTC]",
        provenance.offset, provenance.epoch
    )
}

fn format_endpoints(listeners: &[Endpoint]) -> String {
    let mut sorted: Vec<&Endpoint> = listeners.iter().collect();
    sorted.sort_by(|a, b| a.name.cmp(&b.name));
    let text = |endpoint: &Endpoint| {
        let protocol = ["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"]
            .get(usize::try_from(endpoint.security_protocol).unwrap_or(usize::MAX));
        let protocol = protocol.unwrap_or(&"UNKNOWN");
        format!(
            "Endpoint(listenerName='{}', securityProtocol={protocol}, host='{}', port={})",
            endpoint.name, endpoint.host, endpoint.port
        )
    };
    join_items(sorted.into_iter().map(text))
}

fn format_features(supported: &std::collections::BTreeMap<String, (i16, i16)>) -> String {
    join_items(supported.iter().map(|(name, (min, max))| match (min, max) {
        (min, max) if min == max => format!("{name}: {min}"),
        (min, &i16::MAX) => format!("{name}: {min}+"),
        (min, max) => format!("{name}: {min}-{max}"),
    }))
}

fn format_broker(broker: &BrokerRegistration) -> String {
    format!(
        "BrokerRegistration(id={}, epoch={}, incarnationId={}, listeners=[{}], \
         supportedFeatures={{{}}}, rack={}, fenced={}, inControlledShutdown={}, \
         isMigratingZkBroker=false, directories={}, cordonedDirectories={})",
        broker.id,
        broker.epoch,
        broker.incarnation_id,
        format_endpoints(&broker.listeners),
        format_features(&broker.supported_features),
        format_optional(broker.rack.as_ref()),
        broker.fenced,
        broker.in_controlled_shutdown,
        format_list(&broker.directories),
        broker
            .cordoned_directories
            .as_deref()
            .map_or_else(|| "null".to_owned(), format_list::<Uuid>)
    )
}

fn format_controller(controller: &ControllerRegistration) -> String {
    format!(
        "ControllerRegistration(id={}, incarnationId={}, zkMigrationReady={}, listeners=[{}], \
         supportedFeatures={{{}}})",
        controller.id,
        controller.incarnation_id,
        controller.zk_migration_ready,
        format_endpoints(&controller.listeners),
        format_features(&controller.supported_features)
    )
}

fn format_partition(partition: &PartitionRegistration) -> String {
    let recovery = match partition.leader_recovery_state {
        LeaderRecoveryState::Recovered => "RECOVERED",
        LeaderRecoveryState::Recovering => "RECOVERING",
    };
    format!(
        "PartitionRegistration(replicas={}, directories={}, isr={}, removingReplicas={}, \
         addingReplicas={}, elr={}, lastKnownElr={}, leader={}, leaderRecoveryState={recovery}, \
         leaderEpoch={}, partitionEpoch={})",
        format_list(&partition.replicas),
        format_list(&partition.directories),
        format_list(&partition.isr),
        format_list(&partition.removing_replicas),
        format_list(&partition.adding_replicas),
        format_list(&partition.elr),
        format_list(&partition.last_known_elr),
        partition.leader,
        partition.leader_epoch,
        partition.partition_epoch
    )
}

fn code_name(names: &'static [&'static str], code: i8) -> &'static str {
    usize::try_from(code)
        .ok()
        .and_then(|code| names.get(code))
        .copied()
        .unwrap_or("UNKNOWN")
}

fn format_acl(acl: &AccessControlEntry) -> String {
    const RESOURCES: &[&str] = &[
        "UNKNOWN",
        "ANY",
        "TOPIC",
        "GROUP",
        "CLUSTER",
        "TRANSACTIONAL_ID",
        "DELEGATION_TOKEN",
        "USER",
    ];

    const PATTERNS: &[&str] = &["UNKNOWN", "ANY", "MATCH", "LITERAL", "PREFIXED"];
    const PERMISSIONS: &[&str] = &["UNKNOWN", "ANY", "DENY", "ALLOW"];

    const OPERATIONS: &[&str] = &[
        "UNKNOWN",
        "ANY",
        "ALL",
        "READ",
        "WRITE",
        "CREATE",
        "DELETE",
        "ALTER",
        "DESCRIBE",
        "CLUSTER_ACTION",
        "DESCRIBE_CONFIGS",
        "ALTER_CONFIGS",
        "IDEMPOTENT_WRITE",
        "CREATE_TOKENS",
        "DESCRIBE_TOKENS",
        "TWO_PHASE_COMMIT",
    ];

    format!(
        "StandardAcl[resourceType={}, resourceName={}, patternType={}, principal={}, host={}, \
         operation={}, permissionType={}]",
        code_name(RESOURCES, acl.resource_type),
        acl.resource_name,
        code_name(PATTERNS, acl.pattern_type),
        acl.principal,
        acl.host,
        code_name(OPERATIONS, acl.operation),
        code_name(PERMISSIONS, acl.permission_type)
    )
}

fn format_credential(credential: &ScramCredential) -> String {
    let hex = |bytes: &[u8]| {
        bytes
            .iter()
            .map(|byte| format!("{byte:02x}"))
            .collect::<String>()
    };
    let salt = hex(&credential.salt);
    let stored = hex(&credential.stored_key);
    let server = hex(&credential.server_key);
    format!(
        "ScramCredentialData(salt={salt}, storedKey={stored}, serverKey={server}, iterations={})",
        credential.iterations
    )
}

/// Formats a token with the same unbalanced parentheses as Kafka.
fn format_token(token: &DelegationToken) -> String {
    format!(
        "DelegationTokenDatatokenId={}(owner={}(tokenRequester={}(renewers={}, issueTimestamp={}, \
         maxTimestamp={}), expiryTimestamp={}",
        token.token_id,
        token.owner,
        token.requester,
        token.renewers.join(" "),
        token.issue_timestamp_ms,
        token.max_timestamp_ms,
        token.expiration_timestamp_ms
    )
}
