//! Loads AWS credentials, and signs and sends requests to services other than S3.
//!
//! Invariant: credentials come only from the config, the environment, a profile or a web identity.
//! No credential process is run, and the instance metadata service is never contacted.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hyper::header::HeaderValue;
use hyper::{HeaderMap, Method};
use jiff::Timestamp;
use ottla_connect_api::{Config, ConfigKey, ConnectError, Result};
use ottla_connector_kit::client::{Client, Reply};
use ottla_connector_kit::keys::{ConfigResult, problem, secret, text};
use ottla_connector_kit::proxy::ProxyKeys;
use ottla_connector_kit::tls::client_tls;
use ottla_connector_kit::url;
use ottla_security::internal::{AwsCredentials, ServerCredentials, SignedRequest, Signer, sts_url};
use ottla_security::secret::Secret;

pub(crate) const CREDENTIALS_HINT: &str = "aws.access.key.id and aws.secret.access.key, or the worker's AWS credentials";
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) const KEYS: &[ConfigKey] = &[
    text("aws.access.key.id", "The id of the access key. Without it, the worker's AWS credentials count."),
    secret("aws.secret.access.key", "The secret of the access key."),
    secret("aws.session.token", "The token of a temporary access key."),
];

/// Returns a key such as `s3.credentials.provider.class`.
pub(crate) const fn provider_key(name: &'static str) -> ConfigKey {
    text(name, "Only the default chain is supported.").check(|class| match class.rsplit('.').next() {
        Some("DefaultAWSCredentialsProviderChain" | "DefaultCredentialsProvider") => Ok(()),
        _ => Err("remove it, and set aws.access.key.id, or the worker's AWS_PROFILE or AWS_WEB_IDENTITY_TOKEN_FILE".to_owned()),
    })
}

/// Returns AWS's own endpoint. The region must have passed [`check_region`].
pub(crate) fn endpoint(service: &str, region: &str) -> String {
    sts_url(Some(region), false).replacen("sts", service, 1)
}

/// Rejects a region name that could redirect the endpoint to a different host.
pub(crate) fn check_region(region: &str) -> Result<(), String> {
    let is_valid = !region.is_empty() && region.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
    if is_valid { Ok(()) } else { Err("expected a region such as eu-west-1".to_owned()) }
}

pub(crate) fn access_key(config: &Config) -> ConfigResult<Option<AwsCredentials>> {
    Ok(match ["aws.access.key.id", "aws.secret.access.key", "aws.session.token"].map(|key| config.optional(key)) {
        [Some(id), Some(secret), token] => Some(AwsCredentials {
            access_key_id: id.to_owned(),
            secret_access_key: Secret::new(secret),
            session_token: token.map(Secret::new),
            expires_at_ms: None,
        }),
        [None, None, None] => None,
        _ => return Err(problem("aws.secret.access.key", "set it together with aws.access.key.id")),
    })
}

#[derive(Clone)]
pub(crate) struct AwsRequest {
    /// Already percent-encoded.
    pub(crate) path: String,
    /// The names are in lower case.
    pub(crate) headers: Vec<(&'static str, String)>,
    pub(crate) body: Bytes,
}

pub(crate) struct Service {
    client: Client,
    keys: Option<AwsCredentials>,
    of_worker: ServerCredentials,
    scope: Arc<SigningScope>,
}

struct SigningScope {
    name: &'static str,
    region: String,
    server: String,
    /// The endpoint URL's path, without a trailing slash.
    prefix: String,
}

impl Service {
    /// `endpoint` is the value of the setting `key`, or the default AWS endpoint.
    pub(crate) fn new(
        config: &Config,
        proxy: &ProxyKeys,
        name: &'static str,
        region: &str,
        (key, endpoint): (&str, &str),
        timeout: Duration,
    ) -> ConfigResult<Service> {
        let endpoint = url::parse_base(endpoint).and_then(|base| url::parse(&base)).map_err(|reason| problem(key, reason))?;
        let keys = access_key(config)?;
        let prefix = endpoint.path().trim_end_matches('/').to_owned();
        Ok(Service {
            client: Client::new(proxy.read(config)?, client_tls(config, "aws.", &[])?, CONNECT_TIMEOUT, timeout),
            keys,
            of_worker: ServerCredentials::from_default_chain(),
            scope: Arc::new(SigningScope { name, region: region.to_owned(), server: url::server(&endpoint), prefix }),
        })
    }

    /// Sends a request once.
    pub(crate) async fn send(&self, call: AwsRequest) -> Result<Reply> {
        let now_ms = Timestamp::now().as_millisecond();
        let credentials = match &self.keys {
            Some(keys) => keys.clone(),
            None => {
                self.of_worker.get(now_ms).await.map_err(|problem| ConnectError::failed(format!("No aws.access.key.id, and {problem}")))?
            }
        };
        let (scope, body) = (Arc::clone(&self.scope), call.body.clone());
        // Sign on a blocking thread, because hashing a large body takes tens of milliseconds.
        let signed = tokio::task::spawn_blocking(move || scope.sign(call, &credentials, now_ms));
        let (url, headers) = signed.await.map_err(ConnectError::failed)??;
        self.client.send(Method::POST, &url, headers, body).await
    }
}

impl SigningScope {
    fn sign(&self, call: AwsRequest, credentials: &AwsCredentials, now_ms: i64) -> Result<(String, HeaderMap)> {
        let AwsRequest { path, mut headers, body } = call;
        let path = format!("{}{path}", self.prefix);
        let url = format!("{}{path}", self.server);
        headers.push(("host", self.server.rsplit('/').next().unwrap_or_default().to_owned()));
        // SigV4 double-encodes the path for all services except S3.
        let canonical = path.replace('%', "%25");
        let request = SignedRequest { method: "POST", path: &canonical, query: Vec::new(), headers: headers.clone(), body: &body };
        headers.extend(Signer { credentials, region: &self.region, service: self.name, now_ms }.sign(request));
        let mut map = HeaderMap::new();
        for (name, value) in headers {
            let invalid = |_| ConnectError::config(format!("A setting has characters that the header {name} cannot hold"));
            map.insert(name, HeaderValue::from_str(&value).map_err(invalid)?);
        }
        Ok((url, map))
    }
}
