//! AWS credential sources. Only the first configured one is used, so a failure never falls back to
//! another identity.

use std::net::IpAddr;

use hyper::{Request, Uri};
use ottla_security::internal::{
    AwsCredentials, AwsRole, AwsSource, Lease, RenewingCache, ServerCredentials, variable,
};
use ottla_security::secret::Secret;
use ottla_wire::common::properties;

use super::tokens::{METADATA_SERVICE, json, lease, read_file, send_without_proxy};
use crate::error::{Result, denied, excerpt};
use crate::settings::{ROLE_HINT, Settings};

const KEYS: [&str; 3] = [
    "aws.access.key.id",
    "aws.secret.access.key",
    "aws.session.token",
];
const CLASS: &str = "aws.credentials.provider.class";
const FILE: &str = "aws.credentials.file";
const RELATIVE_URI: &str = "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI";
const FULL_URI: &str = "AWS_CONTAINER_CREDENTIALS_FULL_URI";
const METADATA_ENDPOINT: &str = "AWS_EC2_METADATA_SERVICE_ENDPOINT";
/// The credential endpoints of ECS and EKS Pod Identity.
const CONTAINER_AGENT_HOSTS: [&str; 3] = ["169.254.170.2", "169.254.170.23", "fd00:ec2::23"];

pub struct AwsLogin {
    source: Source,
    /// The role to assume with the source's credentials.
    role: Option<AwsRole>,
    held: RenewingCache<Option<AwsCredentials>>,
}

enum Source {
    Anonymous,
    Keys(AwsCredentials),
    File(String),
    Process(Box<ServerCredentials>),
    Container,
    /// The instance role, with an optional custom metadata service URL.
    Instance(Option<String>),
}

impl AwsLogin {
    /// Without `keys`, uses the process's environment variables, web identity or profile.
    pub fn new(keys: Option<AwsCredentials>) -> AwsLogin {
        AwsLogin::from_source(keys.map_or_else(
            || Source::Process(Box::new(ServerCredentials::from_default_chain())),
            Source::Keys,
        ))
    }

    /// Uses the role of the container if it has one, or else that of the instance.
    pub fn from_host_role() -> AwsLogin {
        if variable(RELATIVE_URI).or(variable(FULL_URI)).is_some() {
            AwsLogin::from_container_role()
        } else {
            AwsLogin::from_instance_role()
        }
    }

    pub fn from_container_role() -> AwsLogin {
        AwsLogin::from_source(Source::Container)
    }

    pub fn from_instance_role() -> AwsLogin {
        AwsLogin::from_source(Source::Instance(None))
    }

    /// Uses the default chain. If that is empty, uses a role whose endpoint the environment names.
    pub fn from_environment() -> AwsLogin {
        if [RELATIVE_URI, FULL_URI, METADATA_ENDPOINT]
            .into_iter()
            .any(|name| variable(name).is_some())
            && ServerCredentials::has_default_source() == Ok(false)
        {
            return AwsLogin::from_host_role();
        }
        let chain = &[
            AwsSource::Variables,
            AwsSource::JavaOptions,
            AwsSource::WebIdentity,
            AwsSource::Profile,
        ];
        let lack = "there are no AWS credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, \
                    or AWS_PROFILE; on EC2, set the credentials provider class to \
                    InstanceProfileCredentialsProvider";
        AwsLogin::from_source(Source::Process(Box::new(ServerCredentials::from_sources(
            chain,
            lack.to_owned(),
        ))))
    }

    pub fn with_role(self, role: Option<AwsRole>) -> AwsLogin {
        AwsLogin { role, ..self }
    }

    fn from_source(source: Source) -> AwsLogin {
        AwsLogin {
            source,
            role: None,
            held: RenewingCache::new("key for S3"),
        }
    }

    pub(super) fn read(settings: &mut Settings) -> Result<AwsLogin> {
        settings.check_at_most_one(&[KEYS[0], FILE, CLASS, "credentials"])?;
        if let Some((access_key_id, secret)) = settings.pair(KEYS[0], KEYS[1])? {
            let (secret_access_key, session_token) =
                (Secret::new(secret), settings.text(KEYS[2]).map(Secret::new));
            return Ok(AwsLogin::new(Some(AwsCredentials {
                access_key_id,
                secret_access_key,
                session_token,
                expires_at_ms: None,
            })));
        }
        if let Some(path) = settings.text(FILE) {
            return Ok(AwsLogin::from_source(Source::File(path)));
        }
        let class = settings.text(CLASS);
        let class = match class.as_deref() {
            Some(class) => class.trim_start_matches("software.amazon.awssdk.auth.credentials."),
            None if !settings.uses_role_credentials()? => "DefaultCredentialsProvider",
            None if settings.has("credentials.endpoint") => "InstanceProfileCredentialsProvider",
            None if variable("AWS_WEB_IDENTITY_TOKEN_FILE").is_some() => {
                "WebIdentityTokenFileCredentialsProvider"
            }
            None if variable(RELATIVE_URI).or(variable(FULL_URI)).is_some() => {
                "ContainerCredentialsProvider"
            }
            None => "InstanceProfileCredentialsProvider",
        };
        let among = |places: &'static [AwsSource], what: &str| {
            Source::Process(Box::new(ServerCredentials::from_sources(
                places,
                format!("there are no AWS credentials: set {what}"),
            )))
        };
        Ok(AwsLogin::from_source(match class {
            "DefaultCredentialsProvider" => among(
                &[
                    AwsSource::Variables,
                    AwsSource::JavaOptions,
                    AwsSource::Profile,
                ],
                &format!(
                    "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE; {ROLE_HINT}"
                ),
            ),
            "EnvironmentVariableCredentialsProvider" => among(
                &[AwsSource::Variables],
                "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY",
            ),
            "SystemPropertyCredentialsProvider" => among(
                &[AwsSource::JavaOptions],
                "-Daws.accessKeyId and -Daws.secretAccessKey",
            ),
            "ProfileCredentialsProvider" => among(&[AwsSource::Profile], "AWS_PROFILE"),
            "WebIdentityTokenFileCredentialsProvider" => among(
                &[AwsSource::WebIdentity],
                "AWS_WEB_IDENTITY_TOKEN_FILE and AWS_ROLE_ARN",
            ),
            "ContainerCredentialsProvider" => Source::Container,
            "InstanceProfileCredentialsProvider" => {
                Source::Instance(settings.endpoint("credentials.endpoint")?)
            }
            "AnonymousCredentialsProvider" => Source::Anonymous,
            other => {
                return Err(settings.wrong(
                    CLASS,
                    &format!(
                        "ottla does not support {}; remove it and set access keys; {ROLE_HINT}",
                        excerpt(other)
                    ),
                ));
            }
        }))
    }

    /// Returns `None` if requests are not to be signed.
    pub async fn get(&self) -> Result<Option<AwsCredentials>> {
        let now_ms = crate::now_ms();
        self.held
            .get(now_ms, Box::pin(self.fetch(now_ms)))
            .await
            .map_err(denied)
    }

    async fn fetch(&self, now_ms: i64) -> Result<Lease<Option<AwsCredentials>>, String> {
        let no_role = |owner: &str, problem: String| {
            format!("cannot get the role of this {owner}: {problem}; check that it has one")
        };
        let mut keys = match &self.source {
            Source::Anonymous => return Ok(lease(None, None, now_ms)),
            Source::Keys(keys) => keys.clone(),
            Source::File(path) => read_credentials_file(path)?,
            Source::Process(credentials) => credentials.get(now_ms).await?,
            Source::Container => fetch_container_credentials()
                .await
                .map_err(|problem| no_role("container", problem))?,
            Source::Instance(service) => fetch_instance_credentials(service.clone())
                .await
                .map_err(|problem| no_role("instance", problem))?,
        };
        if let Some(role) = &self.role {
            keys = ServerCredentials::from_role(role.clone(), keys)
                .get(now_ms)
                .await?;
        }
        let expires_at_ms = keys.expires_at_ms;
        Ok(lease(Some(keys), expires_at_ms, now_ms))
    }
}

fn read_credentials_file(path: &str) -> Result<AwsCredentials, String> {
    let all = properties::parse(&read_file(path)?)
        .map_err(|_| format!("{path} is not a valid properties file"))?;
    let value = |key: &str| {
        all.get(&format!("rsm.config.storage.{key}"))
            .or(all.get(key))
            .map(|value| value.trim().to_owned())
    };
    AwsCredentials::named(KEYS, &value)
        .ok()
        .flatten()
        .ok_or_else(|| format!("{path} must set {} and {}", KEYS[0], KEYS[1]))
}

async fn fetch_container_credentials() -> Result<AwsCredentials, String> {
    let url = variable(RELATIVE_URI)
        .map(|path| format!("http://{}{path}", CONTAINER_AGENT_HOSTS[0]))
        .or(variable(FULL_URI));
    let url = url.ok_or_else(|| format!("neither {RELATIVE_URI} nor {FULL_URI} is set"))?;
    if !is_agent(&url) {
        return Err(format!(
            "{FULL_URI} must use https, loopback or the address of the container's agent"
        ));
    }
    let of_file = variable("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE")
        .map(|path| read_file(&path))
        .transpose()?;
    let mut request = Request::get(url);
    if let Some(token) = of_file.or(variable("AWS_CONTAINER_AUTHORIZATION_TOKEN")) {
        request = request.header("authorization", token);
    }
    parse_credentials(&send_without_proxy(request).await?)
}

/// Checks that a credential endpoint would not send secrets over a network unencrypted.
fn is_agent(url: &str) -> bool {
    let Ok(url) = url.parse::<Uri>() else {
        return false;
    };
    let host = url.host().unwrap_or_default().trim_matches(['[', ']']);
    url.scheme_str() == Some("https")
        || host == "localhost"
        || CONTAINER_AGENT_HOSTS.contains(&host)
        || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

/// Fetches the instance role's credentials. Only IMDSv2 is supported.
async fn fetch_instance_credentials(named: Option<String>) -> Result<AwsCredentials, String> {
    if named.is_none()
        && variable("AWS_EC2_METADATA_DISABLED")
            .is_some_and(|value| value.eq_ignore_ascii_case("true"))
    {
        return Err("AWS_EC2_METADATA_DISABLED is true".to_owned());
    }
    let service = named
        .or(variable(METADATA_ENDPOINT))
        .unwrap_or_else(|| METADATA_SERVICE.to_owned());
    let service = service.trim_end_matches('/');
    let session = Request::put(format!("{service}/latest/api/token"))
        .header("x-aws-ec2-metadata-token-ttl-seconds", "60");
    let token = send_without_proxy(session.header("content-length", "0")).await?;
    let request = |role: &str| {
        Request::get(format!(
            "{service}/latest/meta-data/iam/security-credentials/{role}"
        ))
        .header("x-aws-ec2-metadata-token", token.trim())
    };
    let role = send_without_proxy(request("")).await?;
    parse_credentials(&send_without_proxy(request(role.trim())).await?)
}

fn parse_credentials(text: &str) -> Result<AwsCredentials, String> {
    let response = json(text);
    let field = |name: &str| {
        response[if name == "SessionToken" {
            "Token"
        } else {
            name
        }]
        .as_str()
        .map(str::to_owned)
    };
    AwsCredentials::from_fields(&field).map_err(|problem| format!("the response has {problem}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_http_is_allowed_only_for_container_agents() {
        assert!(is_agent("http://[::1]:80/keys") && is_agent("https://agent.invalid/keys"));
        assert!(
            !is_agent("http://agent.invalid/keys") && !is_agent("http://localhost@agent.invalid/")
        );
    }
}
