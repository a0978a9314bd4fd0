//! Loads AWS credentials, and signs and sends requests to services other than S3.
//!
//! Invariant: no credential process is run. A metadata service is contacted only if the config or
//! the worker's environment names it.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hyper::{HeaderMap, Method, Request};
use jiff::Timestamp;
use ottla_connect_api::{Config, ConfigKey, ConnectError, Result};
use ottla_connector_kit::client::{Client, Reply};
use ottla_connector_kit::keys::{ConfigResult, problem, secret, text};
use ottla_connector_kit::proxy::ProxyKeys;
use ottla_connector_kit::tls::client_tls;
use ottla_connector_kit::url;
use ottla_object_storage::AwsLogin;
use ottla_security::aws::{AwsCredentials, AwsRole, Signer, sts_url};
use ottla_security::secret::Secret;
use tokio::runtime::Handle;

pub(crate) const CREDENTIALS_HINT: &str =
    "aws.access.key.id and aws.secret.access.key, or the worker's AWS credentials";
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) const KEYS: &[ConfigKey] = &[
    text(
        "aws.access.key.id",
        "The id of the access key. Without it, the worker's AWS credentials count.",
    ),
    secret("aws.secret.access.key", "The secret of the access key."),
    secret("aws.session.token", "The token of a temporary access key."),
];

/// The names of a connector's keys for its credentials provider.
pub(crate) struct ProviderKeys {
    pub(crate) class: &'static str,
    pub(crate) role: &'static str,
    pub(crate) session: &'static str,
    pub(crate) external_id: &'static str,
}

impl ProviderKeys {
    pub(crate) fn keys(&self) -> [ConfigKey; 4] {
        [
            text(
                self.class,
                "The AWS SDK's default, container or instance provider, or Confluent's \
                 AwsAssumeRoleCredentialsProvider.",
            ),
            text(self.role, "The ARN of a role to assume."),
            text(self.session, "The name of that role's session.").default("ottla"),
            secret(self.external_id, "The external id that the role requires."),
        ]
    }

    /// Returns the configured login. An access key takes precedence over the provider class.
    pub(crate) fn read(&self, config: &Config) -> ConfigResult<AwsLogin> {
        let role = config.optional(self.role).map(|arn| AwsRole {
            arn: arn.to_owned(),
            session_name: config.string(self.session).to_owned(),
            external_id: config.optional(self.external_id).map(str::to_owned),
            duration_seconds: None,
        });
        let class = config.string(self.class);

        let of_worker = match class.rsplit('.').next().unwrap_or_default() {
            "" | "DefaultAWSCredentialsProviderChain" | "DefaultCredentialsProvider" => {
                AwsLogin::from_environment()
            }
            "AwsAssumeRoleCredentialsProvider"
                if class.starts_with("io.confluent.") || !class.contains('.') =>
            {
                role.as_ref()
                    .map(|_| AwsLogin::from_environment())
                    .ok_or_else(|| problem(self.role, "the provider needs a role's ARN"))?
            }
            "ContainerCredentialsProvider" => AwsLogin::from_container_role(),
            "InstanceProfileCredentialsProvider" => AwsLogin::from_instance_role(),
            "EC2ContainerCredentialsProviderWrapper" => AwsLogin::from_host_role(),
            _ => {
                return Err(problem(
                    self.class,
                    &format!("the class is not supported; remove it, and set {CREDENTIALS_HINT}"),
                ));
            }
        };

        Ok(access_key(config)?
            .map_or(of_worker, |keys| AwsLogin::new(Some(keys)))
            .with_role(role))
    }
}

/// Returns AWS's own endpoint. The region must have passed [`check_region`].
pub(crate) fn endpoint(service: &str, region: &str) -> String {
    sts_url(Some(region), false).replacen("sts", service, 1)
}

/// Rejects a region name that could redirect the endpoint to a different host.
pub(crate) fn check_region(region: &str) -> Result<(), String> {
    let is_valid = !region.is_empty()
        && region
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
    if is_valid {
        Ok(())
    } else {
        Err("expected a region such as eu-west-1".to_owned())
    }
}

fn access_key(config: &Config) -> ConfigResult<Option<AwsCredentials>> {
    Ok(
        match [
            "aws.access.key.id",
            "aws.secret.access.key",
            "aws.session.token",
        ]
        .map(|key| config.optional(key))
        {
            [Some(id), Some(secret), token] => Some(AwsCredentials {
                access_key_id: id.to_owned(),
                secret_access_key: Secret::new(secret),
                session_token: token.map(Secret::new),
                expires_at_ms: None,
            }),
            [None, None, None] => None,
            _ => {
                return Err(problem(
                    "aws.secret.access.key",
                    "set it together with aws.access.key.id",
                ));
            }
        },
    )
}

pub(crate) struct AwsRequest {
    /// Already percent-encoded.
    pub(crate) path: String,
    /// The names are in lower case.
    pub(crate) headers: Vec<(&'static str, String)>,
    pub(crate) body: Bytes,
}

pub(crate) struct Service {
    client: Client,
    login: AwsLogin,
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
        login: AwsLogin,
        name: &'static str,
        region: &str,
        (key, endpoint): (&str, &str),
        timeout: Duration,
    ) -> ConfigResult<Service> {
        let endpoint = url::parse_base(endpoint)
            .and_then(|base| url::parse(&base))
            .map_err(|reason| problem(key, reason))?;
        let prefix = endpoint.path().trim_end_matches('/').to_owned();
        Ok(Service {
            client: Client::new(
                proxy.read(config)?,
                client_tls(config, "aws.", &[])?,
                CONNECT_TIMEOUT,
                timeout,
            ),
            login,
            scope: Arc::new(SigningScope {
                name,
                region: region.to_owned(),
                server: url::server(&endpoint),
                prefix,
            }),
        })
    }

    /// Sends a request once.
    pub(crate) async fn send(&self, call: AwsRequest) -> Result<Reply> {
        let now_ms = Timestamp::now().as_millisecond();
        let credentials = self
            .login
            .get()
            .await
            .map_err(|error| ConnectError::failed(error).context("Cannot log in to AWS"))?;
        let credentials = credentials.expect("a connector's login is never anonymous");
        let scope = Arc::clone(&self.scope);
        let body = call.body.clone();
        // Sign on a blocking thread, because hashing a large body takes tens of milliseconds.
        let signed = tokio::task::spawn_blocking(move || {
            Handle::current().block_on(scope.sign(call, &credentials, now_ms))
        });
        let (url, headers) = signed.await.map_err(ConnectError::failed)??;
        self.client.send(Method::POST, &url, headers, body).await
    }
}

impl SigningScope {
    /// Returns the request's URL and its headers, including the SigV4 signature.
    async fn sign(
        &self,
        call: AwsRequest,
        credentials: &AwsCredentials,
        now_ms: i64,
    ) -> Result<(String, HeaderMap)> {
        let url = format!("{}{}{}", self.server, self.prefix, call.path);
        let mut request = Request::post(&url);
        for (name, value) in call.headers {
            request = request.header(name, value);
        }

        let signer = Signer {
            credentials,
            region: &self.region,
            service: self.name,
            now_ms,
        };
        let signed = signer
            .sign(request, &call.body, None)
            .await
            .map_err(|error| {
                ConnectError::config(format!(
                    "A setting has characters that AWS's headers cannot hold: {error}"
                ))
            })?;
        Ok((url, signed.headers))
    }
}
