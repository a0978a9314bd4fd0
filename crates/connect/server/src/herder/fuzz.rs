//! The fuzz target for group protocol messages and internal topic records.

use bytes::Bytes;
use ottla_connect_core::storage::{ConfigRecord, ConfigState, StatusRecord};
use serde_json::Value;

use super::group::protocol::{Assignment, Protocol, WorkerState};

/// Decodes the input as group messages and as `KEY VALUE` lines. Panics unless they round-trip.
pub fn fuzz(bytes: &[u8]) {
    if let Ok(state) = WorkerState::decode(Bytes::copy_from_slice(bytes)) {
        assert_eq!(
            state
                .encode(Protocol::Sessioned)
                .ok()
                .map(WorkerState::decode),
            Some(Ok(state))
        );
    }

    if let Ok(assignment) = Assignment::decode(Bytes::copy_from_slice(bytes)) {
        assert_eq!(
            assignment
                .encode(Protocol::Sessioned)
                .ok()
                .map(Assignment::decode),
            Some(Ok(assignment))
        );
    }

    let mut configs = ConfigState::default();
    for line in String::from_utf8_lossy(bytes).lines() {
        let (key, value) = line
            .split_once(' ')
            .map_or((line, None), |(key, value)| (key, Some(value.as_bytes())));
        if let Some(record) = StatusRecord::decode(key.as_bytes(), value) {
            let (key, value) = record.encode();
            assert_eq!(StatusRecord::decode(&key, value.as_deref()), Some(record));
        }

        if let Some(record) = value
            .map_or(Ok(Value::Null), serde_json::from_slice)
            .ok()
            .and_then(|json| ConfigRecord::decode(key, &json))
        {
            configs.apply(configs.revision + 1, record);
        }
    }

    assert!(
        configs
            .jobs()
            .iter()
            .all(|job| configs.revision_of(job).is_some())
    );
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    const KEY: &str =
        "(connector|task|commit|target-state|tasks-fencing|status-task|status-connector)-a(-[01])?";
    const VALUE: &str =
        r#"\{"(properties|tasks|task-count|state)":(\{\}|-?[0-2]|"PAUSED"|null|1e99)\}|.{0,4}"#;

    proptest! {
        #[test]
        fn arbitrary_records_and_bytes_never_panic(
            records in prop::collection::vec((KEY, prop::option::of(VALUE)), 0..12),
            bytes in prop::collection::vec(prop::sample::select(&[0_u8, 0, 0, 0, 1, 2, 255][..]), 0..48),
        ) {
            let lines: Vec<_> = records.into_iter().map(|(key, value)| value.map_or(key.clone(), |value| format!("{key} {value}"))).collect();
            super::fuzz(lines.join("\n").as_bytes());
            super::fuzz(&bytes);
        }
    }
}
