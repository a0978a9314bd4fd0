//! The read position in an object, whose rows are ordered by timestamp and id.

use jiff::Timestamp;
use ottla_connect_api::{ConnectError, JsonMap, Result};

use crate::keys::is_soql_identifier;

/// The last row read. If it has no id, no row with this timestamp has been read yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Position {
    pub(crate) time: Timestamp,
    pub(crate) id: Option<String>,
}

/// Object names are case-insensitive, so a change of case must not reset the position.
pub(crate) fn partition(object: &str) -> JsonMap {
    JsonMap::from_iter([("object".to_owned(), object.to_lowercase().into())])
}

impl Position {
    pub(crate) fn from_offset(offset: &JsonMap) -> Result<Position> {
        let time = offset
            .get("time")
            .and_then(|time| time.as_str()?.parse().ok());
        let id = offset
            .get("id")
            .map(|id| id.as_str().filter(|id| is_soql_identifier(id)));
        match (time, id) {
            // The id is optional but must be valid, and no other key is allowed.
            (Some(time), None | Some(Some(_))) if offset.len() == 1 + usize::from(id.is_some()) => {
                Ok(Position {
                    time,
                    id: id.flatten().map(str::to_owned),
                })
            }
            _ => Err(ConnectError::config(
                r#"Expected an offset such as {"time":"2026-01-31T12:00:00Z"}, with or without an "id""#,
            )),
        }
    }

    pub(crate) fn to_offset(&self) -> JsonMap {
        let fields = [
            ("time", Some(self.time.to_string())),
            ("id", self.id.clone()),
        ];
        fields
            .into_iter()
            .filter_map(|(name, value)| Some((name.to_owned(), value?.into())))
            .collect()
    }

    /// Returns the SOQL condition for later rows. Its first term lets Salesforce use the index.
    pub(crate) fn condition(&self, field: &str) -> String {
        match (self.time, &self.id) {
            (time, Some(id)) => {
                format!("{field} >= {time:.3} AND ({field} > {time:.3} OR Id > '{id}')")
            }
            (time, None) => format!("{field} >= {time:.3}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn offsets_round_trip_and_cannot_inject_soql() {
        let read = |offset: serde_json::Value| Position::from_offset(offset.as_object().unwrap());
        let position = read(json!({"time": "2026-01-31T12:00:00.000+0100", "id": "001A"})).unwrap();
        assert_eq!(
            position.condition("T"),
            "T >= 2026-01-31T11:00:00.000Z AND (T > 2026-01-31T11:00:00.000Z OR Id > '001A')"
        );
        assert_eq!(Position::from_offset(&position.to_offset()), Ok(position));
        let time = "2026-01-31T12:00:00Z";
        for wrong in [
            json!({}),
            json!({"time": 1}),
            json!({"time": time, "id": "a' OR"}),
            json!({"time": time, "Id": "a"}),
        ] {
            assert!(read(wrong).is_err());
        }
    }
}
