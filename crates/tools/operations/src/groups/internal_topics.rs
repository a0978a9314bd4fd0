//! Identifies a Kafka Streams application's internal topics by name.
//!
//! Source: `StreamsResetter.matchesInternalTopicFormat`,
//! `StreamsGroupService.isInferredInternalTopic`.

pub fn is_internal_topic(topic: &str, application: &str) -> bool {
    let Some(rest) = topic
        .strip_prefix(application)
        .filter(|rest| rest.starts_with('-'))
    else {
        return false;
    };

    const SUFFIXES: [&str; 4] = [
        "-changelog",
        "-repartition",
        "-subscription-registration-topic",
        "-subscription-response-topic",
    ];
    SUFFIXES.iter().any(|end| topic.ends_with(end)) || is_foreign_key_join_topic(rest)
}

/// Returns whether a name has the form
/// `…-KTABLE-FK-JOIN-SUBSCRIPTION-REGISTRATION-0000000014-topic`.
fn is_foreign_key_join_topic(name: &str) -> bool {
    let numbered = || name.strip_suffix("-topic")?.rsplit_once('-');
    let Some((join, number)) = numbered() else {
        return false;
    };

    let joins = [
        "-KTABLE-FK-JOIN-SUBSCRIPTION-REGISTRATION",
        "-KTABLE-FK-JOIN-SUBSCRIPTION-RESPONSE",
    ];
    !number.is_empty()
        && number.bytes().all(|digit| digit.is_ascii_digit())
        && joins.iter().any(|end| join.ends_with(end))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn internal_topics_are_found_by_their_names() {
        for topic in [
            "app-store-changelog",
            "app-KSTREAM-AGGREGATE-STATE-STORE-0000000002-repartition",
            "app-x-subscription-registration-topic",
            "app-KTABLE-FK-JOIN-SUBSCRIPTION-REGISTRATION-0000000014-topic",
            "app-x-KTABLE-FK-JOIN-SUBSCRIPTION-RESPONSE-1-topic",
        ] {
            assert!(is_internal_topic(topic, "app"), "{topic}");
        }
        for topic in [
            "app",
            "app-out",
            "application-store-changelog",
            "app-KTABLE-FK-JOIN-SUBSCRIPTION-RESPONSE-x-topic",
            "x-app-changelog",
        ] {
            assert!(!is_internal_topic(topic, "app"), "{topic}");
        }
    }
}
