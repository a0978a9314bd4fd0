//! Reads and writes the consumer protocol inside classic groups: subscriptions and assignments.
//! Source: `ConsumerProtocol`.
//!
//! Classic groups need only the subscribed topics. These are decoded as version 0, which is a
//! prefix of all later versions. Migration (KIP-848) also needs the newer fields.

use bytes::Bytes;
use ottla_wire::protocol::codec::{Message, Reader, Writer};
use ottla_wire::protocol::messages::{ConsumerProtocolAssignment, ConsumerProtocolSubscription};

/// Returns the version prefix of a subscription or assignment, or `None` if it is invalid.
pub(super) fn version(metadata: &Bytes) -> Option<i16> {
    Reader::new(metadata.clone())
        .i16()
        .ok()
        .filter(|&version| version >= 0)
}

/// Decodes a whole subscription. An unknown version is read as the newest known one.
pub(super) fn subscription(metadata: &Bytes) -> Option<ConsumerProtocolSubscription> {
    decode(metadata)
}

/// Decodes an assignment. An unknown version is read as the newest known one.
pub(super) fn decode_assignment(assignment: &Bytes) -> Option<ConsumerProtocolAssignment> {
    decode(assignment)
}

fn decode<M: Message>(bytes: &Bytes) -> Option<M> {
    let mut reader = Reader::new(bytes.clone());
    let version = reader.i16().ok()?;
    if version < M::VERSIONS.min {
        return None;
    }
    M::decode(&mut reader, version.min(M::VERSIONS.max)).ok()
}

/// Encodes an assignment at `version`, capped at the latest supported version.
pub(super) fn encode_assignment(assignment: &ConsumerProtocolAssignment, version: i16) -> Bytes {
    let version = version.min(ConsumerProtocolAssignment::VERSIONS.max);
    let mut writer = Writer::new();
    writer.i16(version);
    match assignment.encode(&mut writer, version) {
        Ok(()) => writer.into_bytes(),
        // Unreachable in practice: existing topic names and partition numbers always encode.
        Err(error) => {
            tracing::error!(%error, "failed to encode an assignment");
            Bytes::new()
        }
    }
}

/// Returns the topics of a subscription, or `None` if it is unreadable.
pub(super) fn decode_topics(metadata: &Bytes) -> Option<Vec<String>> {
    let mut reader = Reader::new(metadata.clone());
    let version = reader.i16().ok()?;
    if version < 0 {
        return None;
    }

    let subscription = ConsumerProtocolSubscription::decode(&mut reader, 0).ok()?;
    Some(subscription.topics)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_wire::protocol::codec::Writer;

    fn subscription(version: i16, topics: &[&str]) -> Bytes {
        let mut writer = Writer::new();
        writer.i16(version);
        let message = ConsumerProtocolSubscription {
            topics: topics.iter().map(|&topic| topic.to_owned()).collect(),
            ..ConsumerProtocolSubscription::default()
        };
        message
            .encode(&mut writer, version.min(3))
            .expect("a well-formed subscription");
        writer.into_bytes()
    }

    #[test]
    fn topics_of_every_version_are_read() {
        for version in 0..=3 {
            assert_eq!(
                decode_topics(&subscription(version, &["a", "b"])),
                Some(vec!["a".to_owned(), "b".to_owned()])
            );
        }
    }

    #[test]
    fn malformed_subscription_is_rejected() {
        assert_eq!(decode_topics(&Bytes::new()), None);
        assert_eq!(
            decode_topics(&Bytes::from_static(&[0xff, 0xff, 0, 0, 0, 0])),
            None
        );
        assert_eq!(
            decode_topics(&Bytes::from_static(&[0, 0, 0x7f, 0xff, 0xff, 0xff])),
            None
        );
    }
}
