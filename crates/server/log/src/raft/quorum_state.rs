//! The file `quorum-state`: the epoch, its leader and this node's vote, which must survive a crash.
//!
//! Source: Kafka's `FileQuorumStateStore`, `QuorumStateData`. Its version is the kraft.version.

use ottla_wire::common::uuid::Uuid;
use serde_json::{Value, json};

use super::voters::ReplicaKey;

/// The parsed `quorum-state` file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct QuorumState {
    pub epoch: i32,
    pub leader_id: Option<i32>,
    pub voted: Option<ReplicaKey>,
}

/// The `quorum-state` file is malformed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("malformed quorum-state: {0}")]
pub struct QuorumStateError(String);

impl QuorumState {
    /// Serializes the state in the format for `kraft_version`. Only version 0 includes `voters`.
    pub fn to_text(&self, kraft_version: i16, voters: impl Iterator<Item = i32>) -> String {
        let voted = self.voted.map_or(-1, |voted| voted.id);
        let leader = self.leader_id.unwrap_or(-1);
        if kraft_version > 0 {
            let directory = self.voted.map_or(Uuid::ZERO, |voted| voted.directory_id);
            return format!(
                "{{\"leaderId\":{leader},\"leaderEpoch\":{},\"votedId\":{voted},\
                 \"votedDirectoryId\":\"{directory}\",\"data_version\":1}}",
                self.epoch
            );
        }

        let voters: Vec<Value> = voters.map(|id| json!({ "voterId": id })).collect();
        format!(
            "{{\"clusterId\":\"\",\"leaderId\":{leader},\"leaderEpoch\":{},\"votedId\":{voted},\
             \"appliedOffset\":0,\"currentVoters\":{},\"data_version\":0}}",
            self.epoch,
            Value::Array(voters)
        )
    }

    /// Parses version 0 or 1 of the file.
    pub fn parse(text: &str) -> Result<QuorumState, QuorumStateError> {
        let malformed = |what: &str| QuorumStateError(what.to_owned());
        let value: Value =
            serde_json::from_str(text).map_err(|error| QuorumStateError(error.to_string()))?;
        match value.get("data_version").and_then(Value::as_i64) {
            Some(0 | 1) => {}
            Some(version) => {
                return Err(QuorumStateError(format!("unknown data_version {version}")));
            }
            None => return Err(malformed("data_version is missing")),
        }

        let number = |name: &'static str| -> Result<i32, QuorumStateError> {
            let number = value
                .get(name)
                .and_then(Value::as_i64)
                .and_then(|number| i32::try_from(number).ok());
            number.ok_or_else(|| malformed(&format!("{name} is not a number")))
        };

        let directory = match value.get("votedDirectoryId") {
            Some(id) => id
                .as_str()
                .and_then(|id| id.parse().ok())
                .ok_or_else(|| malformed("votedDirectoryId is not a UUID"))?,
            None => Uuid::ZERO,
        };

        let voted = number("votedId")?;
        Ok(QuorumState {
            epoch: number("leaderEpoch")?,
            leader_id: Some(number("leaderId")?).filter(|&id| id >= 0),
            voted: (voted >= 0).then_some(ReplicaKey {
                id: voted,
                directory_id: directory,
            }),
        })
    }

    /// Returns the voter ids listed in the file. Only version 0 stores them.
    pub fn voters(text: &str) -> Vec<i32> {
        let value: Value = serde_json::from_str(text).unwrap_or_default();
        let voters = value
            .get("currentVoters")
            .and_then(Value::as_array)
            .map(Vec::as_slice)
            .unwrap_or_default();
        voters
            .iter()
            .filter_map(|voter| voter.get("voterId")?.as_i64()?.try_into().ok())
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Written by Apache Kafka 4.3.
    const GOLDEN: &str = concat!(
        r#"{"leaderId":1,"leaderEpoch":1,"votedId":-1,"#,
        r#""votedDirectoryId":"AAAAAAAAAAAAAAAAAAAAAA","data_version":1}"#
    );

    #[test]
    fn kafkas_file_round_trips() {
        let state = QuorumState::parse(GOLDEN).expect("parsed");
        assert_eq!(
            state,
            QuorumState {
                epoch: 1,
                leader_id: Some(1),
                voted: None
            }
        );
        assert_eq!(state.to_text(1, std::iter::empty()), GOLDEN);
    }

    #[test]
    fn the_static_quorum_format_round_trips() {
        let voted = Some(ReplicaKey {
            id: 2,
            directory_id: Uuid::ZERO,
        });
        let state = QuorumState {
            epoch: 7,
            leader_id: None,
            voted,
        };
        let text = state.to_text(0, [1, 2].into_iter());
        assert!(
            text.contains(r#""currentVoters":[{"voterId":1},{"voterId":2}]"#),
            "{text}"
        );
        assert_eq!(QuorumState::parse(&text), Ok(state));
        assert_eq!(QuorumState::voters(&text), [1, 2]);
        assert!(QuorumState::voters(GOLDEN).is_empty());
    }

    #[test]
    fn a_malformed_file_is_rejected() {
        for text in [
            "",
            "{}",
            r#"{"data_version":2}"#,
            r#"{"data_version":1,"leaderEpoch":"x","votedId":-1,"leaderId":1}"#,
        ] {
            assert!(QuorumState::parse(text).is_err(), "{text}");
        }
    }
}
