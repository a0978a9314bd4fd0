//! Adds advice to errors about rejected topic creations, and unknown or unreadable configs.

use ottla_cli::exit::Failure;
use ottla_cli::java_exception::CausedBy;
use ottla_client_core::ClientError;
use ottla_client_core::admin::Admin;
use ottla_log::metadata::config;
use ottla_wire::protocol::error_code::ErrorCode;

use super::{Mode, Request};

/// Appends advice to an error. The broker's message stays first, because scripts may match it.
pub(super) async fn explain(
    error: &ClientError,
    request: &Request,
    admin: &Admin,
) -> anyhow::Error {
    if request.mode == Mode::Compat {
        return error.clone().into();
    }

    let advice = match error.code() {
        Some(ErrorCode::InvalidConfig) if error.to_string().contains("Not a number") => {
            Some("expected a whole number".to_owned())
        }
        Some(ErrorCode::InvalidConfig) => {
            request.configs.keys().find_map(|name| similar_config(name))
        }
        Some(ErrorCode::InvalidReplicationFactor) => replication_advice(request, admin).await,
        Some(ErrorCode::InvalidTopicException) if error.to_string().contains("collides") => Some(
            "choose another name, because metric names treat '.' and '_' as the same".to_owned(),
        ),
        Some(ErrorCode::PolicyViolation) if error.to_string().contains("number of partitions") => {
            Some(
                "create it with fewer partitions, then add more in steps with --alter --partitions"
                    .to_owned(),
            )
        }
        _ => None,
    };

    match advice {
        Some(advice) => Failure::new(error.to_string().trim_end_matches('.'))
            .caused_by(error)
            .advise(advice)
            .into(),
        None => error.clone().into(),
    }
}

/// Says why the cluster rejected a replication factor, if it can be asked for its brokers.
async fn replication_advice(request: &Request, admin: &Admin) -> Option<String> {
    let brokers = admin.describe_cluster(false).await.ok()?.brokers.len();
    let has_enough_brokers = request
        .replication_factor
        .is_some_and(|factor| (1..=brokers).contains(&(factor as usize)));

    Some(if has_enough_brokers {
        "a broker is stopping or cordoned; 'ottla cluster add-broker --id ID' uncordons one"
            .to_owned()
    } else if brokers == 1 {
        "there is 1 broker: use --replication-factor 1".to_owned()
    } else {
        format!("there are {brokers} brokers: use --replication-factor {brokers} or less")
    })
}

/// Returns the error for a topic whose configs cannot be read. It names a missing permission.
pub(super) fn unreadable_configs(topic: &str, error: &ClientError) -> Failure {
    let cause = if error.is(ErrorCode::TopicAuthorizationFailed) {
        "this user lacks DescribeConfigs on it".to_owned()
    } else {
        error.to_string()
    };

    Failure::new(format!(
        "cannot read the configs of topic '{topic}': {cause}"
    ))
    .caused_by(error)
}

/// Suggests a similar name for an unknown topic config.
pub(super) fn similar_config(name: &str) -> Option<String> {
    if config::topic().get(name).is_some() {
        return None;
    }

    config::suggestion(name, config::topic()).map(|near| format!("did you mean '{near}'?"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn config_typo_gets_a_suggestion() {
        assert_eq!(
            similar_config("retention.sm").as_deref(),
            Some("did you mean 'retention.ms'?")
        );
        assert_eq!(similar_config("retention.ms"), None);
        assert_eq!(similar_config("num.io.threads"), None);
    }
}
