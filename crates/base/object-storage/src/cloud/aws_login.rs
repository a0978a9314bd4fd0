//! AWS credential sources. Only the first configured one is used, so a failure never falls back to
//! another identity.

use ottla_security::aws::{AwsCredentials, AwsRole, AwsSource, HostRole, ServerCredentials};
use ottla_security::environment::variable;
use ottla_security::renewal::{Lease, RenewingCache};
use ottla_security::secret::Secret;
use ottla_wire::common::properties;

use super::tokens::{lease, read_file};
use crate::error::{Result, denied, first_line};
use crate::settings::{ROLE_HINT, Settings};

const KEYS: [&str; 3] = [
    "aws.access.key.id",
    "aws.secret.access.key",
    "aws.session.token",
];
const CLASS: &str = "aws.credentials.provider.class";
const FILE: &str = "aws.credentials.file";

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
    Host(HostRole),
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
        AwsLogin::from_source(Source::Host(HostRole::nearest()))
    }

    pub fn from_container_role() -> AwsLogin {
        AwsLogin::from_source(Source::Host(HostRole::Container))
    }

    pub fn from_instance_role() -> AwsLogin {
        AwsLogin::from_source(Source::Host(HostRole::Instance(None)))
    }

    /// Uses the default chain. If that is empty, uses a role whose endpoint the environment names.
    pub fn from_environment() -> AwsLogin {
        if HostRole::has_endpoint_variable() && ServerCredentials::has_default_source() == Ok(false)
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
        let [id_setting, secret_setting, token_setting] = KEYS;
        settings.check_at_most_one(&[id_setting, FILE, CLASS, "credentials"])?;
        if let Some((access_key_id, secret)) = settings.pair(id_setting, secret_setting)? {
            let secret_access_key = Secret::new(secret);
            let session_token = settings.text(token_setting).map(Secret::new);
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
            None if HostRole::nearest() == HostRole::Container => "ContainerCredentialsProvider",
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
            "ContainerCredentialsProvider" => Source::Host(HostRole::Container),
            "InstanceProfileCredentialsProvider" => Source::Host(HostRole::Instance(
                settings.endpoint("credentials.endpoint")?,
            )),
            "AnonymousCredentialsProvider" => Source::Anonymous,
            other => {
                return Err(settings.wrong(
                    CLASS,
                    &format!(
                        "ottla does not support {}; remove it and set access keys; {ROLE_HINT}",
                        first_line(other)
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
        let mut keys = match &self.source {
            Source::Anonymous => return Ok(lease(None, None, now_ms)),
            Source::Keys(keys) => keys.clone(),
            Source::File(path) => read_credentials_file(path)?,
            Source::Process(credentials) => credentials.get(now_ms).await?,
            Source::Host(role) => role.credentials().await?,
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
