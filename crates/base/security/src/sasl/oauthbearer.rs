//! OAUTHBEARER messages (RFC 7628). The client sends a token. If it is invalid, the broker sends a
//! JSON error and fails authentication once the client acknowledges it.
//!
//! Sources: `OAuthBearerClientInitialResponse`, `OAuthBearerSaslServer`.
//!
//! Differs: a client cannot send a new token instead of acknowledging the error, since that would
//! bypass the failed authentication delay.

use super::gs2;
use super::mechanism::Mechanism;
use super::step::{Login, Refusal, check_authorization_id};
use crate::oauth::token_source::is_token;
use crate::oauth::validator::Validator;
use crate::secret::Secret;

/// Terminates each attribute and the message. Sent on its own, it acknowledges an error.
pub(super) const SEPARATOR: &str = "\x01";

pub(super) fn client_message(token: &Secret, extensions: &Secret) -> Result<Vec<u8>, String> {
    if !is_token(token.expose()) {
        return Err(
            "the response of sasl.oauthbearer.token.endpoint.url is not a token: it is empty, or \
             has spaces or quotes"
                .to_owned(),
        );
    }
    Ok([
        gs2::HEADER,
        SEPARATOR,
        "auth=Bearer ",
        token.expose(),
        SEPARATOR,
        extensions.expose(),
        SEPARATOR,
    ]
    .concat()
    .into_bytes())
}

pub(super) enum TokenResult {
    Accepted(Login),
    /// An invalid token. The error is sent as a challenge before authentication fails.
    BadToken(Refusal),
}

pub(super) fn validate_client_message(
    validator: &Validator,
    message: &[u8],
    now_ms: i64,
) -> Result<TokenResult, Refusal> {
    let malformed = || {
        Refusal::invalid_credentials(
            Mechanism::OAuthBearer.name(),
            "the OAUTHBEARER message is malformed",
        )
    };
    let (id, token) = parse(message).ok_or_else(malformed)?;
    let bearer = match validator.validate(token, now_ms) {
        Ok(bearer) => bearer,
        Err(bad) => return Ok(TokenResult::BadToken(Refusal::new(bad.status, bad.reason))),
    };

    check_authorization_id(&id, &bearer.name).map_err(|refusal| {
        let told = format!(
            "Authentication failed: Client requested an authorization id ({id:.1000}) that is \
             different from the token's principal name ({:.1000})",
            bearer.name
        );
        Refusal { told, ..refusal }
    })?;

    Ok(TokenResult::Accepted(Login {
        expires_at_ms: Some(bearer.expires_at_ms),
        ..Login::from_user(&bearer.name)
    }))
}

/// Parses the authorization id and the token, ignoring SASL extensions.
fn parse(message: &[u8]) -> Option<(String, &str)> {
    let (authorization_id, rest) = gs2::split_header(message)?;
    let mut auth = None;
    for part in rest
        .strip_prefix(SEPARATOR)?
        .strip_suffix(SEPARATOR)?
        .strip_suffix(SEPARATOR)?
        .split(SEPARATOR)
    {
        if let ("auth", value) = attribute(part)? {
            auth = Some(value);
        }
    }
    let (scheme, token) = auth?.split_once(' ')?;
    let token = token.trim_start_matches(' ');
    (scheme.eq_ignore_ascii_case("bearer") && is_token(token)).then_some((authorization_id, token))
}

pub(super) fn attribute(text: &str) -> Option<(&str, &str)> {
    gs2::attribute(text).filter(|(_, value)| {
        value
            .bytes()
            .all(|byte| byte.is_ascii_graphic() || b" \t\r\n".contains(&byte))
    })
}
