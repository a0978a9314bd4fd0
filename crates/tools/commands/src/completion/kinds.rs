//! Maps each flag and operand to the kind of value to complete.
//!
//! Invariant: every argument has a kind, even if only [`Kind::Free`]; a test checks this for
//! [`kind_of_arg`]. Most kinds follow from the value name, so a new flag that takes a `TOPIC` needs
//! no entry.

use clap::{Arg, ValueHint};
use ottla_client_core::ClientKind;
use ottla_operations::groups::Kind as GroupKind;
use ottla_record_tools::console_producer::{QUICKSTARTS, SERIALIZERS};

use super::cluster::NameKind;

#[derive(Clone, Copy, Debug)]
pub(super) enum Kind {
    /// A number, a pattern or a new name, which cannot be completed.
    Free,
    Files,
    Folders,
    /// The possible values from the clap definition.
    Choices,
    Words(&'static [&'static str]),
    Cluster(NameKind),
    /// The partitions of the topic given on the command line.
    Partitions,
    /// `TOPIC` or `TOPIC:0,1`.
    TopicsWithPartitions,
    Profiles,
    /// The addresses that saved profiles have for this property.
    Addresses(&'static str),
    Subjects,
    /// The versions of the subject given by this flag or by a positional argument.
    Versions(&'static str),
    VersionsOrFiles,
    /// `NAME=SUBJECT`.
    References,
    /// The users in a directory created by `ottla certificates`.
    CertifiedUsers,
    EntityTypes,
    /// Entity types, as spelled in `ottla configs`.
    EntityFlags,
    /// The entities of the type given on the command line.
    Entities,
    /// Config names for the entity type on the command line (by default, topic).
    ConfigNames,
    /// `NAME=VALUE`.
    Pairs(PropertyScope),
    States(GroupKind),
    Operations,
    /// ACL operations, and the roles `produce` and `consume`, for the short commands.
    OperationsAndRoles,
    AclUsers {
        or_resource_types: bool,
    },
    Releases,
    Formatters,
    Deserializers,
    OffsetSpecs,
    SchemaActions,
    /// An `ottla connect` action, or a worker properties file.
    ConnectActions,
    Classes,
}

/// The set of properties to which a `NAME=VALUE` argument belongs.
#[derive(Clone, Copy, Debug)]
pub(super) enum PropertyScope {
    Entity,
    Node,
    Client(ClientKind),
    Formatter,
    Reader,
    Features,
    Selectors,
    Mechanisms,
}

/// The value names that take free-form input and have no completions.
const FREE_FORM_VALUES: &str = "BYTES CONDITION DAYS DURATION FILTER HMAC KEY MB MINUTES MS \
                                NAME:REGEX NAME:VALUE PATTERN PORT RECORDS RECORDS/S REGEX REGEXES \
                                SECONDS TEMPLATE TEXT TIME";

/// Other arguments that take free-form input and have no completions.
const FREE_FORM_ARGUMENTS: &str = "accept-loss add-topic before-offset cluster-id \
                                   coordinator-epoch delegation-token group-instance-id \
                                   initial-controllers key-message key-schema-id listen listeners \
                                   max-messages message-send-max-retries messages metrics nodes \
                                   num-cluster-nodes num-headers num-records \
                                   partition-size-limit-per-response producer-epoch producer-id \
                                   repeating-keys replica-assignment replication-factor \
                                   schema-registry-user shift-by start-offset tail threads \
                                   to-offset value-message value-prefix value-schema-id \
                                   uploads-end warmup-records words";

/// Returns whether the argument takes a comma-separated list.
pub(super) fn is_list(program: &str, arg: &Arg) -> bool {
    let takes_more_than_in_kafka = match arg.get_id().as_str() {
        "id" => program == "cluster",
        "topic" | "partition" => program.ends_with("console-consumer"),
        _ => false,
    };
    value_name(arg).ends_with(",...")
        || arg.get_value_delimiter().is_some()
        || takes_more_than_in_kafka
}

pub(super) fn value_name(arg: &Arg) -> &str {
    arg.get_value_names()
        .and_then(|names| names.first())
        .map_or("", |name| name.as_str())
}

/// Returns the kind of an argument's values. `program` is the word after `ottla`, such as `topics`.
pub(super) fn kind_of_arg(program: &str, arg: &Arg) -> Option<Kind> {
    if !arg.get_possible_values().is_empty() {
        return Some(Kind::Choices);
    }
    match arg.get_value_hint() {
        ValueHint::FilePath | ValueHint::AnyPath => return Some(Kind::Files),
        ValueHint::DirPath => return Some(Kind::Folders),
        _ => {}
    }
    let name = arg.get_long().unwrap_or(arg.get_id().as_str());
    let value = value_name(arg).trim_end_matches(",...");
    let is_free = FREE_FORM_ARGUMENTS.split(' ').any(|free| free == name);
    kind_by_program(program, name, value)
        .or_else(|| kind_by_name(program, name))
        .or(is_free.then_some(Kind::Free))
        .or_else(|| kind_by_value_name(program, value))
}

/// Returns the kind for arguments whose meaning depends on the program.
fn kind_by_program(program: &str, name: &str, value: &str) -> Option<Kind> {
    Some(match (program, name) {
        ("certificates", "user" | "revoke") => Kind::CertifiedUsers,
        ("topics", "partitions") if value == "PARTITION" => Kind::Partitions,
        ("certificates", "host")
        | ("topics", "partitions")
        | ("schemas", "id")
        | ("server-stop", "node-id") => Kind::Free,
        ("schema-registry" | "connect" | "mirror-maker", "override")
        | ("connect", "url" | "user" | "task") => Kind::Free,
        ("connect-mirror-maker" | "mirror-maker", "clusters") => Kind::Free,
        ("ui", "connect" | "connect-user" | "sql" | "sql-user" | "origin") => Kind::Free,
        ("connect", "connect-action") => Kind::ConnectActions,
        ("sql", "override" | "url" | "user" | "define" | "filter" | "query-row-limit") => {
            Kind::Free
        }
        ("ksql", "server" | "user" | "define" | "query-row-limit") => Kind::Free,
        ("sql", "sql-action") => Kind::Words(&["server", "test"]),
        ("client-metrics", "name") => Kind::Cluster(NameKind::ClientMetrics),
        ("cluster", "name" | "remove-host" | "external") => Kind::Free,
        ("cluster", "id") => Kind::Cluster(NameKind::Brokers),
        ("consumer-groups" | "share-groups" | "streams-groups", "topic" | "input-topic") => {
            Kind::TopicsWithPartitions
        }
        (_, "generate") if value == "SOURCE" => Kind::Words(QUICKSTARTS),
        (_, "count" | "seed" | "generate-key" | "key-field" | "header-line" | "columns")
            if program.contains("produce") =>
        {
            Kind::Free
        }
        ("get-offsets", "time") => Kind::OffsetSpecs,
        ("metadata-shell", "command") => Kind::Words(&["cat", "find", "ls", "tree"]),
        ("profile", "connect-url" | "sql-url") => Kind::Free,
        ("profile", "name") => Kind::Profiles,
        ("profile", "password-command" | "token-command") => Kind::Files,
        ("producer-perf-test", "record-key-range" | "random-seed") => Kind::Free,
        ("restore", "brokers" | "of-cluster" | "topic" | "topic-id") => Kind::Free,
        ("run-class", "class") => Kind::Classes,
        ("transactional-message-copier", "input-partition" | "transaction-size") => Kind::Free,
        (_, "broker-list") if value == "ID" => Kind::Cluster(NameKind::Brokers),
        _ => return None,
    })
}

fn kind_by_name(program: &str, name: &str) -> Option<Kind> {
    Some(match name {
        "bootstrap-server" | "to-bootstrap-server" | "broker-list" => {
            Kind::Addresses("bootstrap.servers")
        }
        "connect-to" | "to-connect-to" => Kind::Free,
        "bootstrap-controller" => Kind::Addresses("bootstrap.controllers"),
        "schema-registry" => Kind::Addresses("schema.registry.url"),
        "profile" | "to-profile" => Kind::Profiles,

        "broker" | "broker-id" | "broker-logger" | "can-stop" | "node-id" | "remove-broker"
        | "to-brokers" => Kind::Cluster(NameKind::Brokers),
        "controller-id" => Kind::Cluster(NameKind::Voters),
        "controller-directory-id" => Kind::Cluster(NameKind::VoterDirectories),
        "application-id" => Kind::Cluster(NameKind::Groups(None)),
        "client" => Kind::Cluster(NameKind::WithQuota("client-id")),
        "ip" => Kind::Cluster(NameKind::WithQuota("ip")),
        "allow-host" | "deny-host" | "host" => Kind::Cluster(NameKind::AclHosts),
        "client-metrics" => Kind::Cluster(NameKind::ClientMetrics),
        "topic-id" => Kind::Cluster(NameKind::TopicIds),
        "transactional-id" => Kind::Cluster(NameKind::TransactionalIds),
        "partition" | "partitions" => Kind::Partitions,
        "topic-partitions" => Kind::TopicsWithPartitions,
        "entity-type" => Kind::EntityTypes,
        "entity-name" => Kind::Entities,

        "delete-config" => Kind::ConfigNames,
        "config" | "add-config" | "append-config" | "subtract-config" => {
            Kind::Pairs(PropertyScope::Entity)
        }
        "override" => Kind::Pairs(PropertyScope::Node),
        "command-property"
        | ottla_cli::args::CLIENT_PROPERTY
        | "consumer-property"
        | "producer-property"
        | "producer-props" => Kind::Pairs(PropertyScope::Client(client(program))),
        "reader-property" => Kind::Pairs(PropertyScope::Reader),
        "property" if client(program) == ClientKind::Producer => Kind::Pairs(PropertyScope::Reader),
        "formatter-property" | "property" => Kind::Pairs(PropertyScope::Formatter),
        "feature" => Kind::Pairs(PropertyScope::Features),
        "match" => Kind::Pairs(PropertyScope::Selectors),
        "add-scram" => Kind::Pairs(PropertyScope::Mechanisms),

        "schemas-action" => Kind::SchemaActions,
        "reference" => Kind::References,
        "key-schema-version" => Kind::Versions("key-subject"),
        "value-schema-version" => Kind::Versions("value-subject"),

        "state" => Kind::States(groups(program).unwrap_or(GroupKind::Consumer)),
        "operation" => Kind::Operations,
        "formatter" => Kind::Formatters,
        "key-deserializer" | "value-deserializer" | "headers-deserializer" => Kind::Deserializers,
        "key-serializer" | "value-serializer" => Kind::Words(SERIALIZERS),
        "ack-pattern" => Kind::Words(&["accept", "release", "reject", "renew"]),
        "acknowledgement-mode" => Kind::Words(&["auto", "sync", "async"]),
        "acks" => Kind::Words(&["-1", "0", "1"]),
        "assignment-strategy" => {
            Kind::Words(&["range", "roundrobin", "sticky", "cooperative-sticky"])
        }
        "compression-codec" => Kind::Words(&["none", "gzip", "snappy", "lz4", "zstd"]),
        "election-type" => Kind::Words(&["preferred", "unclean"]),
        "group-protocol" | "type" => Kind::Words(&["classic", "consumer"]),
        "group-remote-assignor" => Kind::Words(&["uniform", "range"]),
        "group-type" => Kind::Words(&["classic", "consumer", "share", "streams"]),
        "isolation-level" => Kind::Words(&["read_committed", "read_uncommitted"]),
        "key-decoder-class" | "value-decoder-class" => Kind::Words(&[
            "StringDecoder",
            "IntegerDecoder",
            "LongDecoder",
            "DefaultDecoder",
        ]),
        "line-reader" => Kind::Words(&["org.apache.kafka.tools.LineMessageReader"]),
        "offset" | "offset-reset-strategy" => Kind::Words(&["earliest", "latest"]),
        "process-role" => Kind::Words(&["broker", "controller"]),
        "producer-acks" => Kind::Words(&["all", "1"]),
        "protocol" => Kind::Words(&["consumer", "connect", "share", "streams"]),
        "request-required-acks" => Kind::Words(&["all", "1", "0"]),
        "reset-policy" => Kind::Words(&["earliest", "latest", "none"]),
        "resource-pattern-type" => Kind::Words(&["literal", "prefixed", "any", "match"]),
        "with" => Kind::Words(&["schema-registry", "connect", "sql", "ui", "all"]),
        _ => return None,
    })
}

/// Returns the completion kind for a value placeholder such as `TOPIC`.
pub(super) fn kind_by_value_name(program: &str, value: &str) -> Option<Kind> {
    Some(match value {
        "TOPIC" | "NEW_TOPIC" => Kind::Cluster(NameKind::Topics),
        "GROUP" => Kind::Cluster(NameKind::Groups(groups(program))),
        "USER" => Kind::Cluster(NameKind::Users),
        "PRINCIPAL" => Kind::Cluster(NameKind::Principals),
        "SUBJECT" => Kind::Subjects,
        "VERSION" => Kind::Versions("subject"),
        "VERSION|FILE" => Kind::VersionsOrFiles,
        "FILE" | "URL|FILE" => Kind::Files,
        "DIR" => Kind::Folders,
        "RELEASE" => Kind::Releases,
        "ENCODING" => Kind::Words(&["utf-8", "utf-16le", "windows-1252", "shift_jis", "gb18030"]),
        "BOOLEAN" => Kind::Words(&["true", "false"]),
        _ if FREE_FORM_VALUES.split(' ').any(|free| free == value) => Kind::Free,
        _ => return None,
    })
}

/// Returns the group type that a tool manages, or `None` for all types.
pub(super) fn groups(program: &str) -> Option<GroupKind> {
    match program {
        "acls" | "configs" => None,
        "streams-groups" => Some(GroupKind::Streams),
        _ if program.contains("share") => Some(GroupKind::Share),
        _ => Some(GroupKind::Consumer),
    }
}

fn client(program: &str) -> ClientKind {
    match program {
        _ if program.contains("produce") => ClientKind::Producer,
        _ if program.contains("consume") && program != "consumer-groups" => ClientKind::Consumer,
        _ => ClientKind::Admin,
    }
}

/// Returns the kind of name to complete for an `--entity-type` value.
pub(super) fn entity_name_kind(type_: &str) -> Option<NameKind> {
    Some(match type_ {
        "topics" => NameKind::Topics,
        "brokers" | "broker-loggers" => NameKind::Brokers,
        "groups" => NameKind::Groups(None),
        "users" => NameKind::Users,
        "clients" => NameKind::WithQuota("client-id"),
        "ips" => NameKind::WithQuota("ip"),
        "client-metrics" => NameKind::ClientMetrics,
        _ => return None,
    })
}
