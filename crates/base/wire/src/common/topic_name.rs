//! The rules for topic names, and Kafka's internal topics. Source:
//! `org.apache.kafka.common.internals.Topic`.

/// The topic in which groups store their offsets and members.
pub const CONSUMER_OFFSETS: &str = "__consumer_offsets";
/// The topic in which transaction coordinators store their state.
pub const TRANSACTION_STATE: &str = "__transaction_state";
/// The topic in which share groups store their state.
pub const SHARE_GROUP_STATE: &str = "__share_group_state";
/// The metadata log, which clients never see as a topic.
pub const CLUSTER_METADATA: &str = "__cluster_metadata";

/// The name suffixes of Streams' repartition topics, as in Java.
pub const REPARTITION_ENDINGS: [&str; 3] = [
    "-repartition",
    "-subscription-registration-topic",
    "-subscription-response-topic",
];

const MAX_LENGTH: usize = 249;

/// Returns whether a coordinator stores its state in this topic.
pub fn is_internal(name: &str) -> bool {
    matches!(
        name,
        CONSUMER_OFFSETS | TRANSACTION_STATE | SHARE_GROUP_STATE
    )
}

/// Returns Kafka's error text if the name is not valid for a topic.
pub fn validate(name: &str) -> Result<(), String> {
    let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-');
    let reason = match name {
        "" => "the empty string is not allowed".to_owned(),
        "." | ".." => format!("'{name}' is not allowed"),
        // Java counts UTF-16 units. Non-ASCII names are rejected below anyway.
        _ if name.encode_utf16().count() > MAX_LENGTH => {
            format!("the length of '{name}' is longer than the max allowed length {MAX_LENGTH}")
        }
        _ if !name.bytes().all(is_legal) => {
            format!(
                "'{name}' contains one or more characters other than ASCII alphanumerics, '.', '_' \
                 and '-'"
            )
        }
        _ => return Ok(()),
    };
    Err(format!("Topic name is invalid: {reason}"))
}

/// Returns whether the name contains `.` or `_`, which collide in metric names.
pub fn has_collision_characters(name: &str) -> bool {
    name.contains(['_', '.'])
}

/// Replaces `.` with `_`, so that colliding topic names compare equal.
pub fn without_dots(name: &str) -> String {
    name.replace('.', "_")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_letters_digits_dots_underscores_and_dashes() {
        assert_eq!(validate("A.b_c-9"), Ok(()));
        assert_eq!(validate(&"x".repeat(249)), Ok(()));
        assert_eq!(
            validate(""),
            Err("Topic name is invalid: the empty string is not allowed".to_owned())
        );
        assert_eq!(
            validate(".."),
            Err("Topic name is invalid: '..' is not allowed".to_owned())
        );
        assert_eq!(
            validate("a b"),
            Err(
                "Topic name is invalid: 'a b' contains one or more characters other than ASCII \
                 alphanumerics, '.', '_' and '-'"
                    .to_owned()
            )
        );
        assert!(validate(&"x".repeat(250)).is_err());
    }

    #[test]
    fn dots_and_underscores_collide() {
        assert_eq!(without_dots("a.b"), without_dots("a_b"));
        assert!(has_collision_characters("a_b") && !has_collision_characters("a-b"));
    }
}
