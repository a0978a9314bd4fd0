//! Broker-side validation of AlterConfigs and IncrementalAlterConfigs before forwarding: that the
//! request is well-formed, and that this broker can run with the resulting configs.
//!
//! Sources: `ConfigAdminManager`, `RuntimeLoggerManager`.
//!
//! Differs: Kafka tries a broker's new values before authorizing the client. Here authorization
//! comes first, because trying a value may read files.

use std::collections::{BTreeMap, BTreeSet};

use ottla_control_plane::config::{DynamicConfig, references};
use ottla_control_plane::loggers;
use ottla_data_plane::access::{Access, Resource};
use ottla_data_plane::context::Node;
use ottla_log::metadata::config::{self, ConfigError, ConfigType};
use ottla_log::metadata::image::{ConfigResource, ConfigResourceType, MetadataImage};
use ottla_server_common::request_context::{ListenerKind, RequestContext};
use ottla_wire::protocol::acls::AclOperation::{AlterConfigs, ClusterAction};
use ottla_wire::protocol::error_code::ErrorCode;

type Properties = BTreeMap<String, String>;

pub(crate) const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;

pub(crate) struct Change<'a> {
    pub(crate) name: &'a str,
    /// The operation of IncrementalAlterConfigs: 0 sets, 1 deletes, 2 appends, 3 subtracts.
    pub(crate) operation: i8,
    pub(crate) value: Option<&'a str>,
}

/// The changes that a request makes to one resource.
pub(crate) struct Alteration<'a> {
    pub(crate) resource_type: i8,
    pub(crate) resource_name: &'a str,
    /// Whether the changes replace all configs (AlterConfigs) or change the existing ones.
    pub(crate) replaces_all: bool,
    pub(crate) changes: Vec<Change<'a>>,
}

pub(crate) type ResourceResult = (ErrorCode, Option<String>);

/// A request of either API after this node has done its part. The rest is for the controller.
pub(crate) struct Preprocessed<'a> {
    alterations: Vec<Alteration<'a>>,
    /// The result of each alteration, or `None` if the controller must handle it.
    local_results: Vec<Option<ResourceResult>>,
}

impl<'a> Preprocessed<'a> {
    /// Authorizes and validates `alterations`, and applies those of this node's loggers.
    pub(crate) fn new(
        node: &Node,
        ctx: &RequestContext,
        alterations: Vec<Alteration<'a>>,
        validate_only: bool,
    ) -> Preprocessed<'a> {
        let local_results = preprocess(
            &node.dynamic_config,
            RequestRoute::from_context(ctx, &node.image()),
            &alterations,
            &|alteration| authorize(node.access(ctx), ctx.listener_kind, alteration),
        );

        // AlterConfigs never gets this far with a logger: only IncrementalAlterConfigs accepts one.
        for (alteration, result) in alterations.iter().zip(&local_results) {
            if !validate_only
                && alteration.resource_type == ConfigResourceType::BrokerLogger.code()
                && matches!(result, Some((ErrorCode::None, _)))
            {
                alter_loggers(alteration);
            }
        }

        Preprocessed {
            alterations,
            local_results,
        }
    }

    /// Returns those of the request's `resources` that the controller must handle.
    pub(crate) fn remaining<R: Clone>(&self, resources: &[R]) -> Vec<R> {
        resources
            .iter()
            .zip(&self.local_results)
            .filter(|(_, result)| result.is_none())
            .map(|(resource, _)| resource.clone())
            .collect()
    }

    /// Returns each alteration with its result, in the order of the request. The controller's
    /// results are keyed by resource type and name.
    pub(crate) fn merge(
        self,
        mut from_controller: BTreeMap<(i8, String), ResourceResult>,
    ) -> impl Iterator<Item = (Alteration<'a>, ResourceResult)> {
        let results = self.alterations.into_iter().zip(self.local_results);
        results.map(move |(alteration, local_result)| {
            let result = local_result.or_else(|| {
                let name = alteration.resource_name.to_owned();
                from_controller.remove(&(alteration.resource_type, name))
            });
            let missing = ErrorCode::UnknownServerError;
            let result = result.unwrap_or_else(|| (missing, Some(missing.message().to_owned())));
            (alteration, result)
        })
    }
}

/// How a request reached this node, which determines what was already validated.
#[derive(Clone, Copy)]
enum RequestRoute<'a> {
    /// Sent by a client directly to this broker.
    Broker,
    /// Sent by a client directly to this controller.
    Controller(&'a MetadataImage),
    /// Validated by a broker and forwarded to this controller.
    OtherBroker,
}

impl<'a> RequestRoute<'a> {
    fn from_context(ctx: &RequestContext, image: &'a MetadataImage) -> RequestRoute<'a> {
        match ctx.listener_kind {
            ListenerKind::Broker => RequestRoute::Broker,
            ListenerKind::Controller if ctx.forwarded.is_some() => RequestRoute::OtherBroker,
            ListenerKind::Controller => RequestRoute::Controller(image),
        }
    }
}

/// An authorization check for a config change.
type Authorize<'a> = &'a dyn Fn(&Alteration<'_>) -> Result<(), ResourceResult>;

/// Checks that the client is authorized to make a config change on this kind of listener.
fn authorize(
    access: Access<'_>,
    listener: ListenerKind,
    alteration: &Alteration<'_>,
) -> Result<(), ResourceResult> {
    let is_for_loggers = alteration.resource_type == ConfigResourceType::BrokerLogger.code();
    let allowed = match listener {
        ListenerKind::Controller if is_for_loggers => {
            access.check(ClusterAction, Resource::CLUSTER)
        }
        _ => access.check_configs(
            AlterConfigs,
            alteration.resource_type,
            alteration.resource_name,
        ),
    };
    allowed.map_err(|error| (error, (!is_for_loggers).then(|| error.message().to_owned())))
}

/// Returns the local result for each alteration, or `None` if the controller must handle it.
fn preprocess(
    config: &DynamicConfig,
    route: RequestRoute<'_>,
    alterations: &[Alteration<'_>],
    authorize: Authorize<'_>,
) -> Vec<Option<ResourceResult>> {
    let mut seen = BTreeSet::new();
    let mut repeated = BTreeSet::new();
    for alteration in alterations {
        let resource = (alteration.resource_type, alteration.resource_name);
        if !seen.insert(resource) {
            repeated.insert(resource);
        }
    }

    let local_result = |alteration: &Alteration<'_>| {
        if repeated.contains(&(alteration.resource_type, alteration.resource_name)) {
            return Some(invalid_request(
                "Each resource must appear at most once.".to_owned(),
            ));
        }
        check(config, route, alteration, authorize).unwrap_or_else(Some)
    };
    alterations.iter().map(local_result).collect()
}

/// Validates and authorizes one alteration. Returns `None` if the controller must handle it.
fn check(
    config: &DynamicConfig,
    route: RequestRoute<'_>,
    alteration: &Alteration<'_>,
    authorize: Authorize<'_>,
) -> Result<Option<ResourceResult>, ResourceResult> {
    let mut names = BTreeSet::new();
    if !alteration
        .changes
        .iter()
        .all(|change| names.insert(change.name))
    {
        return Err(invalid_request(
            "Error due to duplicate config keys".to_owned(),
        ));
    }

    let is_null = |change: &&Change<'_>| change.operation != DELETE && change.value.is_none();
    let nulls: Vec<&str> = alteration
        .changes
        .iter()
        .filter(is_null)
        .map(|change| change.name)
        .collect();
    if !nulls.is_empty() {
        return Err(invalid_request(format!(
            "Null value not supported for : {}",
            nulls.join(", ")
        )));
    }

    authorize(alteration)?;
    match ConfigResourceType::from_code(alteration.resource_type) {
        Some(ConfigResourceType::Broker) => {
            match route {
                RequestRoute::Broker => validate_broker_change(config, alteration)?,
                RequestRoute::Controller(image) => {
                    validate_on_controller(config, image, alteration)?
                }
                RequestRoute::OtherBroker => {}
            }

            Ok(None)
        }
        Some(ConfigResourceType::BrokerLogger) if !alteration.replaces_all => {
            validate_loggers(config.static_config().node_id, alteration)?;
            Ok(Some((ErrorCode::None, None)))
        }
        Some(
            ConfigResourceType::Topic
            | ConfigResourceType::ClientMetrics
            | ConfigResourceType::Group,
        ) => Ok(None),
        Some(ConfigResourceType::BrokerLogger) | None => Err(invalid_request(format!(
            "Unknown resource type {}",
            alteration.resource_type
        ))),
    }
}

/// Validates a broker config change that a client has sent directly to this controller.
fn validate_on_controller(
    config: &DynamicConfig,
    image: &MetadataImage,
    alteration: &Alteration<'_>,
) -> Result<(), ResourceResult> {
    only_removes_cordoned_directories(image, alteration)?;
    let own = config.static_config();
    let is_other_node = alteration
        .resource_name
        .parse()
        .is_ok_and(|id: i32| id != own.node_id);
    if !is_other_node {
        return validate_broker_change(config, alteration);
    }

    // This node cannot try another node's values.
    for change in &alteration.changes {
        if change.operation != DELETE {
            references::check_numeric_reference(change.name, change.value.unwrap_or_default(), own)
                .map_err(|error| invalid_request(error.to_string()))?;
        }
    }
    Ok(())
}

fn invalid_request(text: String) -> ResourceResult {
    (ErrorCode::InvalidRequest, Some(text))
}

/// Checks that the change adds nothing to `cordoned.log.dirs`, because only the broker itself knows
/// its directories. Source: `ConfigurationControlManager.isCordonedLogDirsInvalid`.
fn only_removes_cordoned_directories(
    image: &MetadataImage,
    alteration: &Alteration<'_>,
) -> Result<(), ResourceResult> {
    const NAME: &str = "cordoned.log.dirs";

    let resource = ConfigResource {
        type_: ConfigResourceType::Broker,
        name: alteration.resource_name.to_owned(),
    };
    let directories = |list: &str| -> BTreeSet<String> {
        list.split(',').map(|dir| dir.trim().to_owned()).collect()
    };
    let current = image
        .configs
        .value(&resource, NAME)
        .map(directories)
        .unwrap_or_default();
    let added = alteration
        .changes
        .iter()
        .filter(|change| change.name == NAME && matches!(change.operation, SET | APPEND));
    let mut wanted = added
        .filter_map(|change| change.value)
        .filter(|list| !list.trim().is_empty())
        .flat_map(directories);
    if wanted.all(|directory| current.contains(&directory)) {
        return Ok(());
    }

    let text = "When updating cordoned.log.dirs via controllers,  the new value must be a subset \
                of the current configuration value.";
    Err((ErrorCode::InvalidConfig, Some(text.to_owned())))
}

/// Checks that the broker's config would still be valid after the change.
fn validate_broker_change(
    config: &DynamicConfig,
    alteration: &Alteration<'_>,
) -> Result<(), ResourceResult> {
    let name = alteration.resource_name;
    let per_broker = !name.is_empty();
    let id = config.static_config().node_id;
    if per_broker {
        match name.parse::<i32>() {
            Ok(given) if given == id => {}
            Ok(_) => {
                return Err(invalid_request(format!(
                    "Unexpected broker id, expected {id}, but received {name}"
                )));
            }
            Err(_) => {
                return Err(invalid_request(format!(
                    "Node id must be an integer, but it is: {name}"
                )));
            }
        }
    }

    let snapshot = config.snapshot();
    let mut configs = match (alteration.replaces_all, per_broker) {
        (true, _) => Properties::new(),
        (false, true) => snapshot.broker.clone(),
        (false, false) => snapshot.defaults.clone(),
    };
    for change in &alteration.changes {
        apply(&mut configs, change)?;
    }

    config
        .validate(&configs, per_broker)
        .map_err(|error| match error {
            ConfigError::InvalidConfiguration(text) => (ErrorCode::InvalidConfig, Some(text)),
            // Kafka reports every other failure as an invalid request (KAFKA-13609).
            error => invalid_request(error.to_string()),
        })
}

/// Applies one incremental change to a broker's `configs`.
fn apply(configs: &mut Properties, change: &Change<'_>) -> Result<(), ResourceResult> {
    let value = change.value.unwrap_or_default();
    match change.operation {
        SET => {
            configs.insert(change.name.to_owned(), value.to_owned());
        }
        DELETE => {
            configs.remove(change.name);
        }
        APPEND | SUBTRACT => {
            let invalid_config = |text: String| (ErrorCode::InvalidConfig, Some(text));
            let definition = config::broker()
                .get(change.name)
                .ok_or_else(|| invalid_config(format!("Unknown config name: {}", change.name)))?;
            if definition.config_type != ConfigType::List {
                let verb = if change.operation == APPEND {
                    "append"
                } else {
                    "subtract"
                };
                return Err(invalid_config(format!(
                    "Config value {verb} is not allowed for config key: {}",
                    change.name
                )));
            }

            let default = definition.default_text().unwrap_or_default();
            let old = configs.get(change.name).map_or(default, String::as_str);
            let mut values: Vec<&str> = old.split(',').filter(|value| !value.is_empty()).collect();

            for value in value.split(',') {
                let at = values.iter().position(|old| *old == value);
                match (change.operation, at) {
                    (APPEND, None) => values.push(value),
                    (SUBTRACT, Some(at)) => drop(values.remove(at)),
                    _ => {}
                }
            }

            let joined = values.join(",");
            configs.insert(change.name.to_owned(), joined);
        }
        unknown => {
            return Err(invalid_request(format!(
                "Unknown operations type {unknown}"
            )));
        }
    }

    Ok(())
}

/// Checks that the loggers and the levels exist.
fn validate_loggers(node_id: i32, alteration: &Alteration<'_>) -> Result<(), ResourceResult> {
    let name = alteration.resource_name;
    match name.parse::<i32>() {
        Ok(id) if id == node_id => {}
        Ok(id) => {
            return Err(invalid_request(format!(
                "Unexpected node id. Expected {node_id}, but received {id}"
            )));
        }
        Err(_) => {
            return Err(invalid_request(format!(
                "Node id must be an integer, but it is: {name}"
            )));
        }
    }

    for change in &alteration.changes {
        let logger = change.name;
        if matches!(change.operation, SET | DELETE) && !loggers::exists(logger) {
            return Err((
                ErrorCode::InvalidConfig,
                Some(format!("Logger {logger} does not exist!")),
            ));
        }

        let level = change.value.unwrap_or_default();
        match change.operation {
            SET if loggers::LEVELS.contains(&level) => {}
            SET => {
                let text = format!(
                    "Cannot set the log level of {logger} to {level} as it is not a supported log \
                     level. Valid log levels are {}",
                    loggers::LEVELS.join(", ")
                );
                return Err((ErrorCode::InvalidConfig, Some(text)));
            }
            DELETE if logger == loggers::ROOT => {
                return Err(invalid_request(
                    "Removing the log level of the root logger is not allowed".to_owned(),
                ));
            }
            DELETE => {}
            APPEND => {
                return Err(invalid_request(
                    "APPEND operation is not allowed for the BROKER_LOGGER resource".to_owned(),
                ));
            }
            SUBTRACT => {
                return Err(invalid_request(
                    "SUBTRACT operation is not allowed for the BROKER_LOGGER resource".to_owned(),
                ));
            }
            unknown => {
                return Err(invalid_request(format!(
                    "Unknown operation type {unknown} is not allowed for the BROKER_LOGGER resource"
                )));
            }
        }
    }

    Ok(())
}

/// Applies log level changes, which the caller must have validated.
fn alter_loggers(alteration: &Alteration<'_>) {
    for change in &alteration.changes {
        let level = if change.operation == SET {
            change.value
        } else {
            None
        };
        loggers::set_level(change.name, level);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use ottla_control_plane::config::BrokerConfig;
    use ottla_log::metadata::delta::MetadataDelta;
    use ottla_log::metadata::image::Provenance;
    use ottla_wire::protocol::messages::ConfigRecord;

    use super::*;

    fn validation_error(
        resource: (i8, &str),
        changes: &[(&str, i8, Option<&str>)],
    ) -> Option<(ErrorCode, String)> {
        let config = DynamicConfig::new(Arc::new(
            BrokerConfig::from_properties(&Properties::new()).expect("valid"),
        ));

        let changes = changes
            .iter()
            .map(|&(name, operation, value)| Change {
                name,
                operation,
                value,
            })
            .collect();

        let alteration = Alteration {
            resource_type: resource.0,
            resource_name: resource.1,
            replaces_all: false,
            changes,
        };

        let [verdict] = &preprocess(&config, RequestRoute::Broker, &[alteration], &|_| Ok(()))[..]
        else {
            panic!("one resource, one verdict")
        };

        verdict
            .clone()
            .map(|(code, text)| (code, text.unwrap_or_default()))
    }

    fn invalid(text: &str) -> Option<(ErrorCode, String)> {
        Some((ErrorCode::InvalidRequest, text.to_owned()))
    }

    #[test]
    fn valid_broker_changes_are_forwarded_to_the_controller() {
        assert_eq!(
            validation_error((4, "1"), &[("log.retention.ms", SET, Some("5"))]),
            None
        );
        assert_eq!(
            validation_error(
                (4, ""),
                &[
                    ("message.max.bytes", SET, Some("5")),
                    ("log.retention.ms", DELETE, None)
                ]
            ),
            None
        );
        assert_eq!(
            validation_error((4, ""), &[("log.cleanup.policy", APPEND, Some("compact"))]),
            None
        );
        assert_eq!(
            validation_error((2, "t"), &[("nonsense", SET, Some("5"))]),
            None
        );
    }

    #[test]
    fn the_scrub_and_the_limit_for_a_hung_disk_change_only_with_a_restart() {
        for name in [
            "log.scrub.interval.ms",
            "log.scrub.io.max.bytes.per.second",
            "log.dir.hang.timeout.ms",
        ] {
            assert_eq!(
                validation_error((4, "1"), &[(name, SET, Some("5000"))]),
                invalid(&format!(
                    "Cannot update these configs dynamically: [{name}]"
                ))
            );
        }
    }

    #[test]
    fn metrics_endpoint_security_configs_need_a_restart() {
        assert_eq!(
            validation_error(
                (4, "1"),
                &[
                    ("metrics.password", SET, Some("new")),
                    ("metrics.ssl.client.auth", SET, Some("required"))
                ]
            ),
            invalid(
                "Cannot update these configs dynamically: [metrics.password, \
                 metrics.ssl.client.auth]"
            )
        );
    }

    #[test]
    fn invalid_broker_changes_are_rejected_with_kafkas_messages() {
        assert_eq!(
            validation_error((4, "1"), &[("num.partitions", SET, Some("5"))]),
            invalid("Cannot update these configs dynamically: [num.partitions]")
        );
        assert_eq!(
            validation_error((4, ""), &[("listeners", SET, Some("PLAINTEXT://:1"))]),
            invalid(
                "Cannot update these configs at default cluster level, broker id must be \
                 specified: [listeners]"
            )
        );
        assert_eq!(
            validation_error((4, "1"), &[("ssl.keystore.type", SET, Some("PEM"))]),
            invalid(
                "These security configs can be dynamically updated only per-listener using the \
                 listener prefix: [ssl.keystore.type]"
            )
        );
        assert_eq!(
            validation_error((4, "1"), &[("message.max.bytes", SET, Some("-1"))]),
            invalid(
                "Invalid value -1 for configuration message.max.bytes: Value must be at least 0"
            )
        );
        assert_eq!(
            validation_error((4, "1"), &[("num.io.threads", SET, Some("100"))]),
            invalid(
                "Invalid value org.apache.kafka.common.config.ConfigException: Dynamic thread \
                 count update validation failed for num.io.threads=100, value should not be \
                 greater than double the current value 8 for configuration Invalid dynamic \
                 configuration"
            )
        );

        assert_eq!(
            validation_error((4, "1"), &[("log.roll.ms", SET, Some("0"))]),
            invalid("requirement failed: log.roll.ms must be greater than or equal to 1")
        );
        assert_eq!(
            validation_error((4, "1"), &[("message.max.bytes", APPEND, Some("1"))]),
            Some((
                ErrorCode::InvalidConfig,
                "Config value append is not allowed for config key: message.max.bytes".to_owned()
            ))
        );
        assert_eq!(
            validation_error((4, "2"), &[]),
            invalid("Unexpected broker id, expected 1, but received 2")
        );
        assert_eq!(
            validation_error((3, "x"), &[]),
            invalid("Unknown resource type 3")
        );
    }

    #[test]
    fn malformed_changes_are_refused() {
        assert_eq!(
            validation_error((2, "t"), &[("a", SET, Some("1")), ("a", DELETE, None)]),
            invalid("Error due to duplicate config keys")
        );
        assert_eq!(
            validation_error((2, "t"), &[("a", SET, None), ("b", APPEND, None)]),
            invalid("Null value not supported for : a, b")
        );
        assert_eq!(
            validation_error((4, "1"), &[("log.retention.ms", 9, Some("1"))]),
            invalid("Unknown operations type 9")
        );
    }

    #[test]
    fn duplicate_resources_are_rejected() {
        let config = DynamicConfig::new(Arc::new(
            BrokerConfig::from_properties(&Properties::new()).expect("valid"),
        ));
        let alteration = |resource_name| Alteration {
            resource_type: 2,
            resource_name,
            replaces_all: true,
            changes: Vec::new(),
        };
        let verdicts = preprocess(
            &config,
            RequestRoute::Broker,
            &[alteration("a"), alteration("b"), alteration("a")],
            &|_| Ok(()),
        );
        assert_eq!(
            verdicts.iter().map(Option::is_some).collect::<Vec<_>>(),
            [true, false, true]
        );
    }

    #[test]
    fn the_root_logger_is_the_only_one() {
        assert_eq!(
            validation_error((8, "1"), &[("root", SET, Some("DEBUG"))]),
            Some((ErrorCode::None, String::new()))
        );
        assert_eq!(
            validation_error((8, "1"), &[("kafka.server", SET, Some("DEBUG"))]),
            Some((
                ErrorCode::InvalidConfig,
                "Logger kafka.server does not exist!".to_owned()
            ))
        );
        assert_eq!(
            validation_error((8, "1"), &[("root", DELETE, None)]),
            invalid("Removing the log level of the root logger is not allowed")
        );
    }

    #[test]
    fn a_controller_skips_broker_validation_but_rejects_cordoning() {
        let config = DynamicConfig::new(Arc::new(
            BrokerConfig::from_properties(&Properties::new()).expect("valid"),
        ));
        let mut image = MetadataImage::default();

        let verdict = |route: RequestRoute<'_>, operation: i8, value: &str| {
            let changes = vec![Change {
                name: "cordoned.log.dirs",
                operation,
                value: Some(value),
            }];
            let alteration = Alteration {
                resource_type: 4,
                resource_name: "9",
                replaces_all: false,
                changes,
            };
            preprocess(&config, route, &[alteration], &|_| Ok(()))
                .remove(0)
                .map(|(code, _)| code)
        };

        assert_eq!(
            verdict(RequestRoute::Broker, SET, "/a"),
            Some(ErrorCode::InvalidRequest),
            "this is not broker 9"
        );
        assert_eq!(verdict(RequestRoute::OtherBroker, SET, "/a"), None);
        assert_eq!(
            verdict(RequestRoute::Controller(&image), SET, "/a"),
            Some(ErrorCode::InvalidConfig)
        );

        let mut delta = MetadataDelta::new(Arc::new(image));
        let cordoned = ConfigRecord {
            resource_type: 4,
            resource_name: "9".to_owned(),
            name: "cordoned.log.dirs".to_owned(),
            value: Some("/a,/b".to_owned()),
            ..Default::default()
        };
        delta.replay(&cordoned.into()).expect("a valid record");
        image = delta.apply(Provenance::default());
        assert_eq!(verdict(RequestRoute::Controller(&image), SET, "/b"), None);
        assert_eq!(
            verdict(RequestRoute::Controller(&image), SUBTRACT, "/c"),
            None
        );
        assert_eq!(
            verdict(RequestRoute::Controller(&image), APPEND, "/c"),
            Some(ErrorCode::InvalidConfig)
        );
    }
}
