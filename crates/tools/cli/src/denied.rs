//! Advice for authorization errors.
//!
//! Many tools convert an error to Kafka's message long before printing it, so this module
//! recognizes authorization errors by the phrases of Kafka's brokers, clients and tools.

use crate::args::Options;
use crate::suggestion::flag;

const RESOURCE_KINDS: [&str; 3] = ["topic", "group", "transactional-id"];

const DENIAL_PHRASES: [&str; 5] = [
    "authorization fail",
    "authorization_failed",
    "authorization error",
    "not authorized",
    " permission.",
];

/// Returns the kind and name of each resource of which the command line names exactly one.
pub(crate) fn named_resources(options: &Options) -> Vec<(&'static str, String)> {
    let only = |kind: &'static str| match options.occurrences(&[kind])[..] {
        // Some tools take a list or a regular expression.
        [(_, name)] if !name.contains([',', '*', '|', '\\', '[']) => Some((kind, name.to_owned())),
        _ => None,
    };
    RESOURCE_KINDS.into_iter().filter_map(only).collect()
}

/// Returns the first resource of this kind that the message names.
fn name_in<'a>(message: &'a str, kind: &str) -> Option<&'a str> {
    let (_, rest) = message.split_once(&format!("to access {kind}"))?;
    let rest = rest.strip_prefix("s: [").or(rest.strip_prefix(": "))?;
    rest.split([',', ']', ';', ' ']).next()
}

/// Returns advice if the message is an authorization error. `address` is the flag for the cluster;
/// the administrator needs other credentials than the user.
/// `named_resources` has the kind and name of each resource on the command line.
pub(crate) fn advice(
    original_message: &str,
    address: &str,
    user: Option<&str>,
    named_resources: &[(&str, String)],
) -> Option<String> {
    let message = original_message
        .to_lowercase()
        .replace("transactional id", "transactional-id");
    DENIAL_PHRASES
        .iter()
        .find(|phrase| message.contains(**phrase))?;
    let is_refused = |kind: &str| {
        message.contains(&format!("{kind} authorization"))
            || message.contains(&format!("to access {kind}"))
    };
    let resource = match RESOURCE_KINDS.into_iter().find(|kind| is_refused(kind)) {
        Some(kind) => {
            let typed = named_resources
                .iter()
                .find(|(named_kind, _)| *named_kind == kind)
                .map(|(_, name)| name.as_str());
            flag(
                kind,
                name_in(original_message, kind).or(typed).unwrap_or("NAME"),
            )
        }
        // A denied cluster operation may name no resource:
        // "Request Request(processor=1) needs ALTER permission."
        None if is_refused("cluster") || message.contains("request(") => " --cluster".to_owned(),
        None => " ...".to_owned(),
    };

    let principal = flag("principal", &format!("User:{}", user.unwrap_or("NAME")));
    Some(format!(
        "an administrator can find the missing permission with 'kafka-acls \
         --explain{principal}{resource}{address}'"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_wire::protocol::error_code::ErrorCode;

    #[test]
    fn the_advice_names_the_user_and_the_resource() {
        let named = [("topic", "typed".to_owned())];
        for (message, end) in [
            (
                ErrorCode::TopicAuthorizationFailed.message(),
                "User:ann --topic typed'",
            ),
            (
                ErrorCode::TransactionalIdAuthorizationFailed.message(),
                "--transactional-id NAME'",
            ),
            (
                ErrorCode::ClusterAuthorizationFailed.message(),
                "--cluster'",
            ),
            ("Not authorized to access group: topic", "--group topic'"),
            ("Not authorized to access topics: [Hr, b]", "--topic Hr'"),
            (
                "Request Request(processor=1) needs ALTER permission.",
                "--cluster'",
            ),
            ("Authorization failed.", "...'"),
        ] {
            assert!(
                advice(message, "", Some("ann"), &named)
                    .is_some_and(|advice| advice.ends_with(end)),
                "{message}"
            );
        }

        assert_eq!(
            advice("cannot read x: Permission denied", "", None, &[]),
            None
        );
    }
}
