//! Mocks of MSK and STS. They verify signatures per AWS's docs, sharing no code with our signer.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::{
    MetadataRequest, SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest,
    SaslHandshakeResponse,
};
use ring::{digest, hmac};

use super::web::{HttpRequest, MockHttpServer};
use crate::client::fake_broker::{Action, FakeBroker, FakeBrokerBuilder, metadata};

/// The session token for key ids that start with `ASIA`. Every secret key is `s3cret/ID`.
pub(super) const SESSION_TOKEN: &str = "s3cret+token/a=";

type Fields = BTreeMap<String, String>;

fn hex(bytes: impl AsRef<[u8]>) -> String {
    bytes
        .as_ref()
        .iter()
        .map(|byte| format!("{byte:02x}"))
        .collect()
}

fn hash(text: &str) -> String {
    hex(digest::digest(&digest::SHA256, text.as_bytes()))
}

const ESCAPES: [(&str, &str); 4] = [("/", "%2F"), (":", "%3A"), ("+", "%2B"), ("=", "%3D")];

pub(super) fn fields(query: &str) -> Fields {
    let decode = |text: &str| {
        ESCAPES
            .iter()
            .fold(text.to_owned(), |text, (plain, escape)| {
                text.replace(escape, plain)
            })
    };
    query
        .split('&')
        .filter_map(|field| field.split_once('='))
        .map(|(name, value)| (name.to_owned(), decode(value)))
        .collect()
}

/// Verifies `signature` against the canonical request. Returns `ID REGION` if it is valid.
fn verify(
    canonical: &str,
    credential: &str,
    time: &str,
    token: &str,
    service: &str,
    signature: &str,
) -> Option<String> {
    let [id, date, region, named, "aws4_request"] = credential.split('/').collect::<Vec<_>>()[..]
    else {
        return None;
    };

    let mac = |key: &[u8], text: &str| {
        hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), text.as_bytes())
    };
    let date_key = mac(format!("AWS4s3cret/{id}").as_bytes(), date);
    let signing_key = mac(
        mac(mac(date_key.as_ref(), region).as_ref(), service).as_ref(),
        "aws4_request",
    );
    let text = format!(
        "AWS4-HMAC-SHA256\n{time}\n{date}/{region}/{service}/aws4_request\n{}",
        hash(canonical)
    );
    let is_in_form = named == service && time.len() == 16 && time.starts_with(&format!("{date}T"));
    let has_token = token
        == if id.starts_with("ASIA") {
            SESSION_TOKEN
        } else {
            ""
        };
    (is_in_form && has_token && hex(mac(signing_key.as_ref(), &text)) == signature)
        .then(|| format!("{id} {region}"))
}

/// Verifies a signed login. `fields` uses the key names of the AWS_MSK_IAM JSON payload.
fn verify_connect(host: &str, fields: &Fields) -> Option<String> {
    let field = |name: &str| fields.get(&name.to_lowercase()).map_or("", String::as_str);
    let encode = |text: &str| {
        ESCAPES
            .iter()
            .fold(text.to_owned(), |text, (plain, escape)| {
                text.replace(plain, escape)
            })
    };

    let credential = field("x-amz-credential");
    let time = field("x-amz-date");
    let token = field("x-amz-security-token");
    let fixed = [
        "action",
        "x-amz-algorithm",
        "x-amz-expires",
        "x-amz-signedheaders",
    ]
    .map(field);

    if fixed != ["kafka-cluster:Connect", "AWS4-HMAC-SHA256", "900", "host"]
        || field("user-agent").is_empty()
    {
        return None;
    }

    let query = format!(
        "Action=kafka-cluster%3AConnect&X-Amz-Algorithm=AWS4-HMAC-SHA256&X-Amz-Credential={}&X-Amz-Date={time}&X-Amz-Expires=900{}\
         &X-Amz-SignedHeaders=host",
        encode(credential),
        if token.is_empty() {
            String::new()
        } else {
            format!("&X-Amz-Security-Token={}", encode(token))
        }
    );

    verify(
        &format!("GET\n/\n{query}\nhost:{host}\n\nhost\n{}", hash("")),
        credential,
        time,
        token,
        "kafka-cluster",
        field("x-amz-signature"),
    )
}

/// Verifies the first SASL message of either mechanism for `host`. Returns `ID REGION` if valid.
pub(super) fn verify_login(host: &str, message: &[u8]) -> Option<String> {
    let Some(token) = str::from_utf8(message)
        .ok()?
        .strip_prefix("n,,\x01auth=Bearer ")
    else {
        let fields: Fields = serde_json::from_slice(message).ok()?;
        return verify_connect(host, &fields)
            .filter(|_| fields["version"] == "2020_10_22" && fields["host"] == host);
    };

    let url = String::from_utf8(
        BASE64_URL_SAFE_NO_PAD
            .decode(token.strip_suffix("\x01\x01")?)
            .ok()?,
    )
    .ok()?;
    let (host, query) = url.strip_prefix("https://")?.split_once("/?")?;
    let who = verify_connect(
        host,
        &fields(query)
            .into_iter()
            .map(|(name, value)| (name.to_lowercase(), value))
            .collect(),
    )?;
    (host == format!("kafka.{}.amazonaws.com", who.split_once(' ')?.1)).then_some(who)
}

pub(super) struct Msk {
    pub(super) broker: FakeBroker,
    logins: Arc<Mutex<Vec<String>>>,
}

impl Msk {
    /// Starts the mock MSK broker. `at_login` runs before each authentication response.
    pub(super) async fn start(
        session_lifetime_ms: i64,
        at_login: impl Fn() + Send + 'static,
    ) -> Msk {
        let bound = FakeBrokerBuilder::new().await;
        let logins = Arc::new(Mutex::new(Vec::new()));
        let port = bound.port();
        let seen = Arc::clone(&logins);
        let bound =
            bound.on(|_: SaslHandshakeRequest, _| Action::Answer(SaslHandshakeResponse::default()));
        let bound = bound.on(move |_: MetadataRequest, _| {
            Action::Answer(metadata(&[(1, port)], &[("orders", &[1])], 0))
        });

        let bound = bound.on(move |request: SaslAuthenticateRequest, _| {
            at_login();
            let mut response = SaslAuthenticateResponse {
                session_lifetime_ms,
                ..Default::default()
            };

            match verify_login("127.0.0.1", &request.auth_bytes) {
                Some(who) => seen.lock().expect("not poisoned").push(who),
                None => {
                    (response.error_code, response.error_message) = (
                        ErrorCode::SaslAuthenticationFailed.code(),
                        Some("Access denied".into()),
                    )
                }
            }

            if request.auth_bytes.starts_with(b"{") {
                response.auth_bytes = r#"{"version":"2020_10_22","request-id":"1"}"#.into();
            }

            Action::Answer(response)
        });

        Msk {
            broker: bound.start(),
            logins,
        }
    }

    /// Returns the distinct identities that have authenticated since the last call.
    pub(super) fn take(&self) -> Vec<String> {
        let mut logins = std::mem::take(&mut *self.logins.lock().expect("not poisoned"));
        logins.dedup();
        logins
    }
}

/// Returns `ID REGION` if a request to STS has a valid signature.
pub(super) fn verify_request(asked: &HttpRequest) -> Option<String> {
    let (credential, rest) = asked
        .header("authorization")
        .strip_prefix("AWS4-HMAC-SHA256 Credential=")?
        .split_once(", SignedHeaders=")?;
    let (names, signature) = rest.split_once(", Signature=")?;
    let mut required = asked
        .headers
        .keys()
        .filter(|name| *name == "host" || name.starts_with("x-amz-"));

    if !names.split(';').is_sorted()
        || !required.all(|name| names.split(';').any(|signed| signed == name))
    {
        return None;
    }

    let headers: String = names
        .split(';')
        .map(|name| format!("{name}:{}\n", asked.header(name)))
        .collect();
    let canonical = format!("POST\n/\n\n{headers}\n{names}\n{}", hash(&asked.body));

    verify(
        &canonical,
        credential,
        asked.header("x-amz-date"),
        asked.header("x-amz-security-token"),
        "sts",
        signature,
    )
}

/// Starts an STS that gives role `…/NAME` the key id `ASIA-NAME`, and denies the role `denied`.
pub(super) fn sts() -> MockHttpServer {
    MockHttpServer::start(|asked| {
        let fields = fields(&asked.body);
        let role = fields
            .get("RoleArn")
            .and_then(|arn| arn.rsplit('/').next())
            .unwrap_or_default();
        let is_known = verify_request(asked).is_some()
            || fields
                .get("WebIdentityToken")
                .is_some_and(|token| token == "s3cret.jwt");

        if !is_known || role == "denied" {
            let error = format!(
                "<Code>AccessDenied</Code><Message>You may not &apos;{role}&apos;\n{SESSION_TOKEN}</Message>"
            );
            return (
                403,
                format!("<ErrorResponse><Error>{error}</Error></ErrorResponse>"),
            );
        }

        let credentials = format!(
            "<AccessKeyId>ASIA-{role}</AccessKeyId><SecretAccessKey>s3cret/ASIA-{role}</SecretAccessKey>\
             <SessionToken>\n  {SESSION_TOKEN}\n</SessionToken><Expiration>2999-01-01T00:00:00Z</Expiration>"
        );
        (
            200,
            format!(
                "<Response><Arn>arn:aws:iam::1:user/caller</Arn><Credentials>{credentials}</Credentials></Response>"
            ),
        )
    })
}
