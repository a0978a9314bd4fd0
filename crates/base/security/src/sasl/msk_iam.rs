//! Amazon MSK IAM authentication, using a signed `kafka-cluster:Connect` request. AWS_MSK_IAM sends
//! it as JSON, and OAUTHBEARER as a base64-encoded URL. Source: aws-msk-iam-auth.
//!
//! Differs: a profile or a role that fails is an error, and never falls back to the default
//! credentials. OAUTHBEARER also derives the region from the broker's host name.

use std::time::Duration;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use hyper::Request;
use hyper::header::HOST;
use serde_json::{Value, json};

use crate::aws::credentials::AwsCredentials;
use crate::aws::provider::{Identity, Provider};
use crate::aws::region;
use crate::aws::signature::Signer;
use crate::aws::source::Role;
use crate::aws::sts::{self, StsOptions};
use crate::jaas::{self, JaasContext, LoginModule};
use crate::java_class::{CLIENT_HANDLER, LOGIN, LOGIN_HANDLER};
use crate::quote::quote;
use crate::renewal::FetchFuture;
use crate::secret::Secret;
use crate::settings::{SettingError, Settings};
use crate::{command, oauth, percent};

pub(super) const MECHANISM: &str = "AWS_MSK_IAM";

const HANDLER: &str = "software.amazon.msk.auth.iam.IAMClientCallbackHandler";
const OAUTH_HANDLER: &str = "software.amazon.msk.auth.iam.IAMOAuthBearerLoginCallbackHandler";
const VERSION: &str = "2020_10_22";
const USER_AGENT: &str = concat!("ottla/", env!("CARGO_PKG_VERSION"));
const SIGNATURE_LIFETIME: Duration = Duration::from_secs(900);

const KEYS: [&str; 3] = [
    "awsRoleAccessKeyId",
    "awsRoleSecretAccessKey",
    "awsRoleSessionToken",
];
const ROLE_OPTIONS: [&str; 5] = [
    "awsRoleSessionName",
    "awsRoleExternalId",
    KEYS[0],
    KEYS[1],
    KEYS[2],
];
const OTHER_OPTIONS: [&str; 8] = [
    "awsProfileName",
    "awsRoleArn",
    "awsStsRegion",
    "awsShouldUseFips",
    "awsMaxRetries",
    "awsMaxBackOffTimeMs",
    "awsDebugCreds",
    "awsAddDefaultProviders",
];

pub(super) struct MskIam(Provider);

impl MskIam {
    /// Returns `None` if the properties do not select MSK IAM authentication.
    pub(super) fn new(
        settings: &Settings,
        mechanism: &str,
    ) -> Result<Option<MskIam>, SettingError> {
        let is_handler = |class| {
            [LOGIN_HANDLER.key, CLIENT_HANDLER.key]
                .iter()
                .any(|key| settings.text(key) == Some(class))
        };

        let handler = match mechanism {
            MECHANISM => HANDLER,
            "OAUTHBEARER" if is_handler(OAUTH_HANDLER) => OAUTH_HANDLER,
            _ if is_handler(HANDLER) => {
                return Err(
                    settings.error("sasl.mechanism", format!("{HANDLER} needs {MECHANISM}"))
                );
            }
            _ => return Ok(None),
        };

        if mechanism == MECHANISM && is_handler(OAUTH_HANDLER) {
            return Err(settings.error(
                "sasl.mechanism",
                format!("{OAUTH_HANDLER} needs OAUTHBEARER"),
            ));
        }

        // Reading a class property rejects an unsupported class.
        for property in [LOGIN, LOGIN_HANDLER, CLIENT_HANDLER]
            .iter()
            .filter(|property| settings.text(property.key) != Some(handler))
        {
            property.read(settings)?;
        }

        command::reject_unused(settings, None)?;
        if handler == OAUTH_HANDLER && settings.text(oauth::TOKEN_URL).is_some() {
            return Err(settings.error(
                oauth::TOKEN_URL,
                "conflicts with the AWS handler, which makes its own tokens: remove one of the two",
            ));
        }

        let context = JaasContext::load_for_client(settings)?;

        // Read both modules' options, since ignoring one could select the wrong identity.
        let mut module = context.module(jaas::OAUTH_MODULE);
        module
            .options
            .extend(context.module(jaas::IAM_MODULE).options);

        let provider = provider(&module, command::time_limit(settings)?)
            .map_err(|problem| settings.error(jaas::PROPERTY, problem))?;
        Ok(Some(MskIam(provider)))
    }

    pub(super) fn credentials(&self, now_ms: i64) -> FetchFuture<'_, AwsCredentials> {
        self.0.credentials(now_ms)
    }

    /// Builds the AWS_MSK_IAM payload for broker `host`.
    pub(super) async fn message(&self, host: &str, now_ms: i64) -> Result<Vec<u8>, String> {
        if host.is_empty() {
            return Err(format!(
                "{MECHANISM} signs the broker's host name, so authentication can only start on a \
                 client connection"
            ));
        }
        let mut message = json!({"version": VERSION, "host": host, "user-agent": USER_AGENT});
        let query = self.presign(host, &self.region(host)?, now_ms).await?;
        for (name, value) in query.split('&').filter_map(|pair| pair.split_once('=')) {
            message[name.to_lowercase()] = percent::decode(value).into();
        }
        Ok(message.to_string().into_bytes())
    }

    /// Builds an OAUTHBEARER token, valid for all brokers in `host`'s region.
    pub(super) async fn token(&self, host: &str, now_ms: i64) -> Result<Secret, String> {
        let region = self.region(host)?;
        let host = format!("kafka.{region}.amazonaws.com");
        let query = self.presign(&host, &region, now_ms).await?;
        let agent = percent::uri_encode(USER_AGENT);
        let url = format!("https://{host}/?{query}&User-Agent={agent}");
        Ok(Secret::new(BASE64_URL_SAFE_NO_PAD.encode(url)))
    }

    fn region(&self, host: &str) -> Result<String, String> {
        let region = region::region_of_host(host)
            .map_or_else(|| self.0.region(), |region| Ok(Some(region)))?;
        region.ok_or_else(|| {
            "the broker's host name contains no AWS region: set AWS_REGION".to_owned()
        })
    }

    /// Returns the query of a presigned request to connect to `host`.
    async fn presign(&self, host: &str, region: &str, now_ms: i64) -> Result<String, String> {
        let signer = Signer {
            credentials: &self.credentials(now_ms).await?,
            region,
            service: "kafka-cluster",
            now_ms,
        };

        // The header is what is signed. A URL could not hold every host, such as an IPv6 address.
        let request =
            Request::get("https://kafka/?Action=kafka-cluster%3AConnect").header(HOST, host);
        let signed = signer
            .sign(request, b"", Some(SIGNATURE_LIFETIME))
            .await
            .map_err(|error| format!("cannot sign the login: {error}"))?;
        Ok(signed.uri.query().unwrap_or_default().to_owned())
    }
}

/// Validates the broker's AWS_MSK_IAM response.
pub(super) fn check_reply(reply: &[u8]) -> Result<(), String> {
    let json: Value = serde_json::from_slice(reply).unwrap_or_default();
    match json["version"] == VERSION {
        true => Ok(()),
        false => Err(format!(
            "the broker's reply is not a valid {MECHANISM} {VERSION} response: {}",
            quote(&String::from_utf8_lossy(reply))
        )),
    }
}

/// Builds the credential provider from the JAAS options of aws-msk-iam-auth.
fn provider(module: &LoginModule, process_limit: Duration) -> Result<Provider, String> {
    // Reject unknown options: a misspelled awsProfileName would select the wrong identity.
    let known = || OTHER_OPTIONS.into_iter().chain(ROLE_OPTIONS);
    if let Some(name) = module
        .options
        .keys()
        .find(|name| !known().any(|known| known == *name))
    {
        let advice = match ottla_wire::common::suggest::closest(name, known()) {
            _ if name.contains("Region") && !name.contains("Sts") => "set AWS_REGION".to_owned(),
            Some(near) => format!("did you mean {near}?"),
            None => "remove it".to_owned(),
        };
        return Err(format!(
            "the option {} is not supported: {advice}",
            quote(name)
        ));
    }

    if let Some(name) = ["awsProfileName", "awsRoleArn"]
        .iter()
        .find(|name| module.options.contains_key(**name) && module.text(name).is_none())
    {
        return Err(format!(
            "{name} is empty: give it a value, or remove it to use the default credentials"
        ));
    }

    let options: Settings = module.below("").collect();
    let flag = |name, default| options.boolean(name, default).map_err(|error| error.0);
    let number = |name, default: u32| options.number(name, default).map_err(|error| error.0);

    let identity = identity(module)?;
    let is_default_chain = matches!(identity, Identity::DefaultChain);
    match (
        flag("awsAddDefaultProviders", is_default_chain)?,
        is_default_chain,
    ) {
        (true, false) => {
            return Err(
                "awsAddDefaultProviders=true is not supported, because it falls back to another \
                 identity"
                    .to_owned(),
            );
        }
        (false, true) => {
            return Err(
                "awsAddDefaultProviders=false needs awsProfileName or awsRoleArn".to_owned(),
            );
        }
        _ => {}
    }

    let region = module
        .text("awsStsRegion")
        .or(module.text("awsRoleArn").map(|_| sts::GLOBAL_REGION));
    let sts = StsOptions {
        region: region
            .map(|region| region::validate_region(region.to_owned()))
            .transpose()?,
        uses_fips: flag("awsShouldUseFips", false)?,
        max_retries: number("awsMaxRetries", 3)?,
        max_backoff: Duration::from_millis(number("awsMaxBackOffTimeMs", 5_000)?.into()),
    };

    Ok(Provider::new(
        identity,
        sts,
        flag("awsDebugCreds", false)?,
        process_limit,
    ))
}

fn identity(module: &LoginModule) -> Result<Identity, String> {
    let text = |name: &str| module.text(name).map(str::to_owned);
    match (text("awsProfileName"), text("awsRoleArn")) {
        // If both are set, Java uses the profile, although most users expect the role.
        (Some(_), Some(_)) => Err(
            "awsProfileName and awsRoleArn name two identities: keep one, or give a profile a \
             role_arn"
                .to_owned(),
        ),
        (None, Some(arn)) => {
            let session_name =
                text("awsRoleSessionName").unwrap_or_else(|| "aws-msk-iam-auth".to_owned());
            let role = Role {
                arn,
                session_name,
                external_id: text("awsRoleExternalId"),
                duration_seconds: None,
            };
            Ok(Identity::Role {
                role,
                keys: AwsCredentials::named(KEYS, &text)?,
            })
        }
        (profile, None) => match ROLE_OPTIONS.into_iter().find(|name| text(name).is_some()) {
            Some(name) => Err(format!("{name} needs awsRoleArn")),
            None => Ok(profile.map_or(Identity::DefaultChain, Identity::Profile)),
        },
    }
}
