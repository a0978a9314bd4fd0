//! Reads and writes Debezium's offsets.
//!
//! Source: `MongoDbOffsetContext`, `MongoDbPartition`, `ResumeTokens`.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use mongodb::bson::{Document, Timestamp, doc};
use ottla_connect_api::{ConnectError, JsonMap, Offsets, Result};
use serde_json::Value as Json;

use crate::documents;
use crate::stream::token_timestamp;

#[derive(Debug, Default, PartialEq)]
pub(super) struct Position {
    pub(super) token: Option<Document>,
    /// Where the stream begins if there is no token.
    pub(super) time: Option<Timestamp>,
    pub(super) is_copying: bool,
    pub(super) has_incremental_snapshot: bool,
}

impl Position {
    pub(super) fn from_offset(offset: &JsonMap) -> Result<Position> {
        let number = |key| {
            offset
                .get(key)
                .and_then(Json::as_u64)
                .and_then(|number| u32::try_from(number).ok())
        };

        let position = Position {
            token: offset
                .get("resume_token")
                .filter(|token| !token.is_null())
                .map(parse_resume_token)
                .transpose()?,
            time: number("sec")
                .filter(|time| *time > 0)
                .map(|time| Timestamp {
                    time,
                    increment: number("ord").unwrap_or(0),
                }),
            is_copying: offset.get("initsync").is_some_and(|flag| *flag == true),
            has_incremental_snapshot: offset.contains_key("incremental_snapshot_collections"),
        };

        if position.token.is_none() && position.time.is_none() && !position.is_copying {
            return Err(ConnectError::config(
                "the offset has neither resume_token nor sec; stop the connector, and reset its \
                 offsets",
            ));
        }

        Ok(position)
    }
}

/// Parses a resume token: Base64-encoded BSON, or the bare `_data` stored by older releases.
fn parse_resume_token(json: &Json) -> Result<Document> {
    let text = json.as_str().unwrap_or_default();
    if !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return Ok(doc! {"_data": text});
    }
    let token = STANDARD
        .decode(text)
        .ok()
        .and_then(|bytes| documents::parse_bson(&bytes).ok())
        .filter(|token| token.contains_key("_data"));
    token.ok_or_else(|| {
        ConnectError::config(
            "the offset's resume_token is not a token of MongoDB, in Base64 or as its _data",
        )
    })
}

pub(super) fn partition(prefix: &str) -> JsonMap {
    JsonMap::from_iter([("server_id".to_owned(), prefix.into())])
}

pub(super) fn offset(token: &Document, is_copying: bool) -> Result<JsonMap> {
    let (seconds, order) = token_timestamp(token).map_or((-1, -1), |time| {
        (i64::from(time.time), i64::from(time.increment))
    });
    let mut offset = JsonMap::from_iter([
        ("sec".to_owned(), seconds.into()),
        ("ord".to_owned(), order.into()),
    ]);
    offset.extend(is_copying.then(|| ("initsync".to_owned(), true.into())));
    offset.insert(
        "resume_token".to_owned(),
        STANDARD
            .encode(token.to_vec().map_err(ConnectError::failed)?)
            .into(),
    );
    Ok(offset)
}

/// Returns the stored position. Older releases also keyed it by replica set or shard.
pub(super) fn stored_position(prefix: &str, offsets: &Offsets) -> Result<Option<Position>> {
    if let Some(offset) = offsets.get(&partition(prefix)) {
        return Position::from_offset(offset).map(Some);
    }
    let older: Vec<_> = offsets
        .iter()
        .filter(|(partition, _)| partition.get("server_id").is_some_and(|id| *id == prefix))
        .collect();
    match older[..] {
        [] => Ok(None),
        [(_, offset)] => Position::from_offset(offset).map(Some),
        _ => Err(ConnectError::config(
            "the stored offsets are per shard, which is unsupported; stop the connector, and reset \
             its offsets",
        )),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn each_form_of_debeziums_offsets_is_read() {
        let token = doc! {"_data": "8265A1B2C3000000072B0429296E1404"};
        let own = offset(&token, false).unwrap();
        assert_eq!((&own["sec"], &own["ord"]), (&json!(0x65A1_B2C3), &json!(7)));

        let map = |json: Json| json.as_object().unwrap().clone();
        let older =
            map(json!({"sec": -1, "ord": -1, "resume_token": "8265A1B2C3000000072B0429296E1404"}));
        for (partition, offset) in [
            (partition("p"), own),
            (map(json!({"server_id": "p", "rs": "rs0"})), older),
        ] {
            let mut offsets = Offsets::default();
            offsets.insert(partition, offset);
            assert_eq!(
                stored_position("p", &offsets)
                    .unwrap()
                    .unwrap()
                    .token
                    .as_ref(),
                Some(&token)
            );
            assert_eq!(stored_position("other", &offsets), Ok(None));
        }

        assert!(
            Position::from_offset(&map(json!({"sec": -1, "ord": -1, "initsync": true})))
                .unwrap()
                .is_copying
        );
        assert!(Position::from_offset(&map(json!({"sec": -1, "ord": -1}))).is_err());
        assert!(
            Position::from_offset(&map(json!({"sec": 5, "resume_token": "no token"}))).is_err()
        );
    }
}
