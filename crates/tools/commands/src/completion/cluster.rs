//! Fetches names to complete from the cluster or schema registry that the command line selects.
//!
//! Invariant: only read requests are sent. If the line's address or credentials cannot be resolved,
//! nothing is queried, in particular not the default cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use clap::ValueHint;
use ottla_cli::args::{self, FORMER_COMMAND_CONFIG, Options};
use ottla_cli::session::{Session, runtime};
use ottla_cli::{connect, schema_registry};
use ottla_client_core::ClientConfig;
use ottla_client_core::admin::{
    AclBindingFilter, Admin, ClientQuotaFilter, ClientQuotaMatch, ConfigResource,
    ConfigResourceType, ListTransactionsFilter,
};
use ottla_operations::groups::Kind as GroupKind;

use super::cache::{self, UNCACHED_TIMEOUT, run_with_timeout};
use super::line::UNRESOLVED_CHAR;
use crate::schemas;

#[derive(Clone, Copy, Debug)]
pub(super) enum NameKind {
    Topics,
    TopicIds,
    /// The partitions of one topic.
    Partitions,
    /// The groups of one type, or of all types.
    Groups(Option<GroupKind>),
    Brokers,
    /// The loggers of one broker.
    Loggers,
    Voters,
    VoterDirectories,
    Users,
    Principals,
    AclHosts,
    /// The entities of this type that have a quota.
    WithQuota(&'static str),
    ClientMetrics,
    TransactionalIds,
}

/// The connection and authentication settings on the command line.
pub(super) struct ConnectionArgs {
    /// The connection flags, under their canonical names, with their values.
    flags: Vec<(&'static str, String)>,
    variables: BTreeMap<String, String>,
    has_local_broker: bool,
}

impl ConnectionArgs {
    /// `flags` are the ids and values of all flags on the line.
    pub(super) fn new(
        flags: &[(String, String)],
        variables: BTreeMap<String, String>,
        has_local_broker: bool,
    ) -> ConnectionArgs {
        let common_name = |id: &str, value: &str| match id {
            "broker-list" if value.contains(':') => Some("bootstrap-server"),
            FORMER_COMMAND_CONFIG | "consumer.config" | "producer.config" => Some("command-config"),
            args::CLIENT_PROPERTY
            | "consumer-property"
            | "producer-property"
            | "producer-props" => Some("command-property"),
            _ => {
                let own = [
                    "bootstrap-server",
                    "bootstrap-controller",
                    "command-config",
                    "command-property",
                    "connect-to",
                    "profile",
                ];
                own.into_iter()
                    .chain(schema_registry::FLAGS)
                    .find(|name| *name == id)
            }
        };

        let flags = flags
            .iter()
            .filter_map(|(id, value)| Some((common_name(id, value)?, value.clone())))
            .collect();
        ConnectionArgs {
            flags,
            variables,
            has_local_broker,
        }
    }

    /// Returns a session that cannot prompt, and the flags as a tool would read them.
    fn read(self) -> Option<(Session, Options)> {
        let command = args::command("complete", "")
            .args(args::connection_args())
            .args(schema_registry::args());
        let command = args::with_general_args(command.args([
            args::bootstrap_controller(),
            args::value("command-property", "NAME=VALUE", ""),
        ]));
        let mut words = Vec::new();

        for (name, value) in &self.flags {
            let arg = command.get_arguments().find(|arg| arg.get_id() == *name)?;
            // Read only regular files: reading a pipe would consume the real command's input.
            let is_unreadable =
                arg.get_value_hint() == ValueHint::FilePath && !Path::new(value).is_file();
            if value.is_empty() || value.contains(UNRESOLVED_CHAR) || is_unreadable {
                return None;
            }
            words.push(format!("--{name}={value}"));
        }

        let options = Options::parse(command, &words, false).ok()?;
        let mut session = Session::for_test(self.variables);
        if self.has_local_broker {
            session.default_to_local_broker();
        }

        session.choose(&options);
        Some((session, options))
    }

    fn config(self) -> Option<ClientConfig> {
        let (session, options) = self.read()?;
        let file = options
            .last("command-config")
            .map(connect::read_properties)
            .transpose()
            .ok()?;
        let mut builder =
            connect::admin_builder(&session, options.connection(), file.unwrap_or_default())
                .ok()?;
        for (key, value) in options
            .values("command-property")
            .iter()
            .filter_map(|pair| pair.split_once('='))
        {
            builder = builder.property(key, value);
        }
        builder.build().ok()
    }
}

/// Fetches names from the cluster, or returns `None` if no cluster is selected. `owner` is the
/// topic (for partitions) or the broker (for loggers).
pub(super) fn names(
    session: &Session,
    address: ConnectionArgs,
    names: NameKind,
    owner: &str,
) -> Option<Vec<String>> {
    // Add the mappings to the cache key: port-forwarded clusters may share an address.
    let mappings: String = address
        .flags
        .iter()
        .filter(|(name, _)| *name == "connect-to")
        .map(|(_, value)| value.as_str())
        .collect();
    let config = run_with_timeout(UNCACHED_TIMEOUT, Box::new(move || address.config()))?;
    let cache_key = format!(
        "{}{mappings}{} {names:?} {owner}",
        connect::describe_servers(&config),
        config.profile().unwrap_or_default()
    );

    let owner = owner.to_owned();
    let ask = move || {
        let runtime = runtime().ok()?;
        let found = runtime.block_on(async {
            fetch_names(&Admin::connect(&config).await.ok()?, names, owner).await
        });
        runtime.shutdown_background();
        found
    };
    Some(cache::names(session, &cache_key, Box::new(ask)))
}

/// Returns the registry's subjects, or the versions of `subject`.
pub(super) fn registry_names(
    session: &Session,
    address: ConnectionArgs,
    has_local_registry: bool,
    subject: Option<&str>,
) -> Vec<String> {
    let find = move || {
        let (mut session, options) = address.read()?;
        match has_local_registry {
            true => schemas::find_registry(&mut session, &options)
                .ok()
                .map(|(registry, _)| registry),
            false => {
                schema_registry::find(&mut session, options.connection(), &BTreeMap::new()).ok()?
            }
        }
    };
    let Some(registry) = run_with_timeout(UNCACHED_TIMEOUT, Box::new(find)) else {
        return Vec::new();
    };

    let cache_key = format!("{} {subject:?}", registry.url());
    let subject = subject.map(str::to_owned);
    let ask = move || {
        runtime().ok()?.block_on(async {
            match subject {
                Some(subject) => Some(
                    registry
                        .versions(&subject, false)
                        .await
                        .ok()?
                        .iter()
                        .map(i32::to_string)
                        .collect(),
                ),
                None => registry.subjects(None, false).await.ok(),
            }
        })
    };

    cache::names(session, &cache_key, Box::new(ask))
}

/// Returns the sorted, distinct names of one kind. `owner` is the topic for partitions, or the
/// broker for loggers.
async fn fetch_names(admin: &Admin, names: NameKind, owner: String) -> Option<Vec<String>> {
    let found: Vec<String> = match names {
        NameKind::Topics | NameKind::TopicIds => {
            let topics = admin.list_topics().await.ok()?.into_iter();
            topics
                .map(|topic| {
                    if matches!(names, NameKind::Topics) {
                        topic.name
                    } else {
                        topic.topic_id.to_string()
                    }
                })
                .collect()
        }
        NameKind::Partitions => {
            let topic = admin
                .describe_topics(&[owner])
                .await
                .into_values()
                .next()?
                .ok()?;
            topic
                .partitions
                .iter()
                .map(|partition| partition.partition.to_string())
                .collect()
        }
        NameKind::Groups(kind) => {
            let listed = admin
                .list_groups(&kind.map(GroupKind::filter).unwrap_or_default())
                .await
                .ok()?;
            listed
                .groups
                .into_iter()
                .map(|group| group.group_id)
                .collect()
        }
        NameKind::Brokers => admin
            .describe_cluster(false)
            .await
            .ok()?
            .brokers
            .iter()
            .map(|broker| broker.id.to_string())
            .collect(),
        NameKind::Loggers => {
            let broker = [ConfigResource::new(ConfigResourceType::BrokerLogger, owner)];
            let loggers = admin
                .describe_configs(&broker, None, false, false)
                .await
                .into_values()
                .next()?
                .ok()?;
            loggers.into_iter().map(|logger| logger.name).collect()
        }
        NameKind::Voters | NameKind::VoterDirectories => {
            let voters = admin
                .describe_metadata_quorum()
                .await
                .ok()?
                .voters
                .into_iter();
            let is_id = matches!(names, NameKind::Voters);

            voters
                .map(|voter| {
                    if is_id {
                        voter.replica_id.to_string()
                    } else {
                        voter.replica_directory_id.to_string()
                    }
                })
                .collect()
        }
        // The user may have permission for only some of these requests.
        NameKind::Users | NameKind::Principals | NameKind::AclHosts => {
            let acls = admin
                .describe_acls(&AclBindingFilter::ANY)
                .await
                .unwrap_or_default()
                .into_iter()
                .map(|acl| acl.entry);

            if matches!(names, NameKind::AclHosts) {
                return Some(
                    acls.map(|entry| entry.host)
                        .collect::<BTreeSet<_>>()
                        .into_iter()
                        .collect(),
                );
            }

            let mut users = quota_entity_names(admin, "user").await.unwrap_or_default();
            users.extend(
                admin
                    .describe_user_scram_credentials(&[])
                    .await
                    .unwrap_or_default()
                    .into_keys(),
            );

            let principals = users
                .iter()
                .map(|user| format!("User:{user}"))
                .chain(acls.map(|entry| entry.principal));
            match names {
                NameKind::Users => principals
                    .filter_map(|name| {
                        Some(
                            name.strip_prefix("User:")
                                .filter(|user| *user != "*")?
                                .to_owned(),
                        )
                    })
                    .collect(),
                _ => principals.collect(),
            }
        }
        NameKind::WithQuota(type_) => quota_entity_names(admin, type_).await?,
        NameKind::ClientMetrics => admin
            .list_config_resources(ConfigResourceType::ClientMetrics)
            .await
            .ok()?
            .into_iter()
            .map(|resource| resource.name)
            .collect(),
        NameKind::TransactionalIds => {
            let by_broker = admin
                .list_transactions(&ListTransactionsFilter::default())
                .await
                .ok()?;
            by_broker
                .into_values()
                .flatten()
                .flatten()
                .map(|listed| listed.transactional_id)
                .collect()
        }
    };

    Some(
        found
            .into_iter()
            .collect::<BTreeSet<_>>()
            .into_iter()
            .collect(),
    )
}

async fn quota_entity_names(admin: &Admin, type_: &str) -> Option<Vec<String>> {
    let components = vec![(type_.to_owned(), ClientQuotaMatch::Any)];
    let quotas = admin
        .describe_client_quotas(&ClientQuotaFilter {
            components,
            strict: false,
        })
        .await
        .ok()?;
    Some(
        quotas
            .into_keys()
            .filter_map(|mut entity| entity.remove(type_).flatten())
            .collect(),
    )
}
