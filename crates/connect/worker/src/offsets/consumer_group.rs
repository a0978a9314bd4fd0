//! Reads and alters a sink's consumer group offsets.
//!
//! Source: `Worker.modifySinkConnectorOffsets`, `SinkUtils`.

use std::collections::BTreeMap;

use ottla_client_core::admin::OffsetAndMetadata;
use ottla_client_core::{Admin, ClientError, ErrorCode};
use ottla_connect_api::{ConnectError, JsonMap, Result, TopicPartition};
use ottla_connect_core::storage::client_failure;
use serde_json::{Value, json};

use super::records::OffsetChanges;

pub(crate) async fn sink_offsets(admin: &Admin, group: &str) -> Result<Vec<(JsonMap, JsonMap)>> {
    let unreadable = |error: ClientError| {
        client_failure(
            format_args!("cannot read the offsets of the group {group}"),
            &error,
        )
    };
    let mut offsets = Vec::new();

    for (partition, found) in admin
        .list_group_offsets(group, None, false)
        .await
        .map_err(unreadable)?
    {
        let Some(committed) = found.map_err(unreadable)? else {
            continue;
        };
        let fields = [
            ("kafka_partition".to_owned(), json!(partition.partition)),
            ("kafka_topic".to_owned(), json!(partition.topic)),
        ];
        offsets.push((
            JsonMap::from_iter(fields),
            JsonMap::from_iter([("kafka_offset".to_owned(), json!(committed.offset))]),
        ));
    }

    Ok(offsets)
}

/// If `changes` is `None`, deletes the group and all its offsets.
pub(crate) async fn modify_sink_offsets(
    admin: &Admin,
    group: &str,
    changes: Option<OffsetChanges>,
) -> Result<()> {
    let check = |result: Result<(), ClientError>| match result {
        Err(error) if error.is(ErrorCode::GroupIdNotFound) => Ok(()),
        Err(error)
            if [
                ErrorCode::UnknownMemberId,
                ErrorCode::GroupSubscribedToTopic,
                ErrorCode::NonEmptyGroup,
            ]
            .iter()
            .any(|code| error.is(*code)) =>
        {
            Err(ConnectError::failed(format!(
                "cannot change the offsets of the group {group}, because it has members: tasks \
                 have not stopped yet, or the connector was resumed. Try again while it is stopped"
            )))
        }
        result => result.map_err(|error| {
            client_failure(
                format_args!("cannot change the offsets of the group {group}"),
                &error,
            )
        }),
    };

    let Some(changes) = changes else {
        return admin
            .delete_groups(&[group.to_owned()])
            .await
            .into_values()
            .try_for_each(check);
    };

    let mut altered = BTreeMap::new();
    let mut removed = Vec::new();
    for (partition, offset) in &changes {
        match (parse_partition(partition)?, offset) {
            (partition, Some(offset)) => {
                _ = altered.insert(partition, OffsetAndMetadata::from(parse_offset(offset)?))
            }
            (partition, None) => removed.push(partition),
        }
    }

    if !altered.is_empty() {
        admin
            .alter_group_offsets(group, &altered)
            .await
            .into_values()
            .try_for_each(check)?;
    }

    if removed.is_empty() {
        return Ok(());
    }

    match admin.delete_group_offsets(group, &removed).await {
        Ok(results) => results.into_values().try_for_each(check),
        Err(error) => check(Err(error)),
    }
}

/// As in Java, a number may be written as a string.
fn text(value: &Value) -> String {
    value
        .as_str()
        .map_or_else(|| value.to_string(), str::to_owned)
}

fn parse_partition(fields: &JsonMap) -> Result<TopicPartition> {
    let reason = match (fields.get("kafka_topic"), fields.get("kafka_partition")) {
        (Some(Value::Null), Some(_)) => {
            "Kafka topic names must be valid strings and may not be null".to_owned()
        }
        (Some(_), Some(Value::Null)) => {
            "Kafka partitions must be valid numbers and may not be null".to_owned()
        }
        (Some(topic), Some(partition)) => match text(partition).parse() {
            Ok(number @ 0..) => return Ok(TopicPartition::new(text(topic), number)),
            _ => format!(
                "Failed to parse the following Kafka partition value in the provided offsets: \
                 '{}'. Partition values for sink connectors need to be integers.",
                text(partition)
            ),
        },
        _ => "The partition for a sink connector offset must contain the keys 'kafka_topic' and \
              'kafka_partition'"
            .to_owned(),
    };

    Err(ConnectError::config(reason))
}

fn parse_offset(fields: &JsonMap) -> Result<i64> {
    let missing = || {
        ConnectError::config(
            "The offset for a sink connector should either be null or contain the key \
             'kafka_offset'",
        )
    };
    let offset = text(fields.get("kafka_offset").ok_or_else(missing)?);
    offset.parse().ok().filter(|offset| *offset >= 0).ok_or_else(|| {
        ConnectError::config(format!(
            "Failed to parse the following Kafka offset value in the provided offsets: '{offset}'. \
             Offset values for sink connectors need to be integers."
        ))
    })
}
