//! Advice for authorization errors.
//!
//! Many tools convert an error to Kafka's message long before printing it, so this module
//! recognizes authorization errors by the phrases of Kafka's brokers, clients and tools.

const DENIAL_PHRASES: [&str; 5] = [
    "authorization fail",
    "authorization_failed",
    "authorization error",
    "not authorized",
    " permission.",
];

/// Returns advice if the message is an authorization error. `address` is the flag for the cluster;
/// the administrator needs other credentials than the user.
pub(crate) fn advice(message: &str, address: &str) -> Option<String> {
    let message = message
        .to_lowercase()
        .replace("transactional id", "transactional-id");
    DENIAL_PHRASES
        .iter()
        .find(|phrase| message.contains(**phrase))?;
    let is_refused = |kind: &str| {
        message.contains(&format!("{kind} authorization"))
            || message.contains(&format!("to access {kind}"))
    };
    let resource = match ["topic", "group", "transactional-id"]
        .into_iter()
        .find(|kind| is_refused(kind))
    {
        Some(kind) => format!("--{kind} NAME"),
        None if is_refused("cluster") || message.contains("request(") => "--cluster".to_owned(),
        None => "...".to_owned(),
    };
    Some(format!(
        "an administrator can find the missing permission with 'kafka-acls --explain --principal \
         User:NAME {resource}{address}'"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_wire::protocol::error_code::ErrorCode;

    #[test]
    fn the_advice_names_the_type_of_resource() {
        for (message, end) in [
            (
                ErrorCode::TopicAuthorizationFailed.message(),
                "--topic NAME'",
            ),
            (
                ErrorCode::TransactionalIdAuthorizationFailed.message(),
                "--transactional-id NAME'",
            ),
            (
                ErrorCode::ClusterAuthorizationFailed.message(),
                "--cluster'",
            ),
            ("Not authorized to access group: topic", "--group NAME'"),
            (
                "Request Request(processor=1) needs ALTER permission.",
                "--cluster'",
            ),
            ("Authorization failed.", "...'"),
        ] {
            assert!(
                advice(message, "").is_some_and(|advice| advice.ends_with(end)),
                "{message}"
            );
        }
        assert_eq!(advice("cannot read x: Permission denied", ""), None);
    }
}
