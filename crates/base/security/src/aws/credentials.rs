//! AWS credentials, and parsing of `credential_process` JSON output.

use jiff::Timestamp;
use serde_json::Value;

use crate::secret::Secret;

#[derive(Clone, Debug)]
pub struct AwsCredentials {
    pub access_key_id: String,
    pub secret_access_key: Secret,
    pub session_token: Option<Secret>,
    pub expires_at_ms: Option<i64>,
}

impl AwsCredentials {
    /// Reads credentials from the settings in `names`: key id, secret key and session token.
    /// Returns `None` if neither key is set. Setting only one is an error, to avoid silently
    /// falling back to another identity.
    pub fn named(
        names: [&str; 3],
        value: &dyn Fn(&str) -> Option<String>,
    ) -> Result<Option<AwsCredentials>, String> {
        match names.map(value) {
            [Some(access_key_id), Some(secret), token] => Ok(Some(AwsCredentials {
                access_key_id,
                secret_access_key: Secret::new(secret),
                session_token: token.map(Secret::new),
                expires_at_ms: None,
            })),
            [None, None, _] => Ok(None),
            _ => Err(format!(
                "only one of {} and {} is set: set both",
                names[0], names[1]
            )),
        }
    }

    /// Reads the fields common to an STS response and `credential_process` output.
    pub fn from_fields(
        field: &dyn Fn(&str) -> Option<String>,
    ) -> Result<AwsCredentials, &'static str> {
        let keys = AwsCredentials::named(["AccessKeyId", "SecretAccessKey", "SessionToken"], field);
        let keys = keys
            .ok()
            .flatten()
            .ok_or("no AccessKeyId or no SecretAccessKey")?;
        let expiration = field("Expiration")
            .map(|text| text.parse::<Timestamp>())
            .transpose();
        let expiration = expiration
            .map_err(|_| "an Expiration that is not a time such as 2030-01-31T12:00:00Z")?;
        Ok(AwsCredentials {
            expires_at_ms: expiration.map(Timestamp::as_millisecond),
            ..keys
        })
    }

    /// Parses `credential_process` output. The error is a phrase to append to "it printed".
    pub fn from_process_output(output: &str) -> Result<AwsCredentials, &'static str> {
        let json: Value = serde_json::from_str(output).map_err(|_| "something other than JSON")?;
        if json["Version"] != 1 {
            return Err("JSON without \"Version\": 1");
        }
        AwsCredentials::from_fields(&|name| match &json[name] {
            Value::Null => None,
            Value::String(text) => Some(text.clone()).filter(|text| !text.is_empty()),
            other => Some(other.to_string()),
        })
    }
}
