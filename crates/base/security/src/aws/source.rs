//! Selects the credential source in the order of aws-msk-iam-auth: environment variables, Java
//! system properties, a web identity, the profile, and the role of the container or instance.
//!
//! Invariant: only the first configured source is used. If it fails or is unsupported, that is an
//! error. The Java SDK would fall back to another identity.

use std::path::PathBuf;

use super::credentials::AwsCredentials;
use super::host_role::HostRole;
use super::profiles::{self, AwsProfile, Profiles};
use crate::command::words::split_command;
use crate::environment::variable;
use crate::java_properties;
use crate::quote::quote;

pub(super) const DEFAULT_CHAIN: [AwsSource; 4] = [
    AwsSource::Variables,
    AwsSource::JavaOptions,
    AwsSource::WebIdentity,
    AwsSource::Profile,
];
const MAX_PROFILE_CHAIN: usize = 16;
/// Constant across renewals, because a server may treat a new session name as another principal.
const SESSION_NAME: &str = "ottla";

/// The base credentials, and the chain of roles to assume with them.
pub(crate) struct Source {
    pub(crate) first: BaseSource,
    pub(crate) roles: Vec<Role>,
}

pub(crate) enum BaseSource {
    Keys(AwsCredentials),
    Process(Vec<String>),
    /// A profile whose login needs a browser or a code, and is left to the AWS CLI.
    Cli(String),
    Host(HostRole),
    /// The role of the container or instance, because nothing else is configured.
    Fallback,
    WebIdentity {
        role: Role,
        token_file: PathBuf,
    },
}

/// An IAM role to assume.
#[derive(Clone)]
pub struct Role {
    pub arn: String,
    pub session_name: String,
    pub external_id: Option<String>,
    pub duration_seconds: Option<String>,
}

impl From<BaseSource> for Source {
    fn from(first: BaseSource) -> Source {
        Source {
            first,
            roles: Vec::new(),
        }
    }
}

/// A source of AWS credentials.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AwsSource {
    Variables,
    JavaOptions,
    WebIdentity,
    Profile,
}

impl AwsSource {
    /// Returns `None` if this source is not configured.
    fn read(self, profiles: &Profiles) -> Result<Option<Source>, String> {
        let java = java_properties::all().map_err(|error| error.0)?;
        let option = |name: &str| {
            java.get(name)
                .map(|option| option.value.clone())
                .filter(|value| !value.is_empty())
        };

        let keys = match self {
            AwsSource::Variables => keys_from_env()?,
            AwsSource::JavaOptions => AwsCredentials::named(
                ["aws.accessKeyId", "aws.secretAccessKey", "aws.sessionToken"],
                &option,
            )?,
            AwsSource::WebIdentity => {
                let Some(token_file) = variable("AWS_WEB_IDENTITY_TOKEN_FILE") else {
                    return Ok(None);
                };

                let arn = variable("AWS_ROLE_ARN")
                    .ok_or("AWS_WEB_IDENTITY_TOKEN_FILE is set without AWS_ROLE_ARN: set both")?;
                let session_name =
                    variable("AWS_ROLE_SESSION_NAME").unwrap_or_else(|| SESSION_NAME.to_owned());
                let role = Role {
                    arn,
                    session_name,
                    external_id: None,
                    duration_seconds: None,
                };
                return Ok(Some(
                    BaseSource::WebIdentity {
                        role,
                        token_file: token_file.into(),
                    }
                    .into(),
                ));
            }
            AwsSource::Profile => {
                let chosen = profiles::profile_name_from_env();
                let name = chosen.as_deref().unwrap_or("default");

                // A profile that has only settings, such as a region, names no identity. One that
                // is chosen but missing is an error.
                let is_configured = profiles.get(name).map_or(chosen.is_some(), has_credentials);
                return is_configured
                    .then(|| Source::from_profile(profiles, name))
                    .transpose();
            }
        };

        Ok(keys.map(|keys| BaseSource::Keys(keys).into()))
    }
}

impl Source {
    pub(crate) fn first_configured(
        places: &[AwsSource],
        profiles: &Profiles,
    ) -> Result<Option<Source>, String> {
        places
            .iter()
            .find_map(|place| place.read(profiles).transpose())
            .transpose()
    }

    pub(crate) fn from_default_chain(profiles: &Profiles) -> Result<Source, String> {
        let source = Source::first_configured(&DEFAULT_CHAIN, profiles)?;
        Ok(source.unwrap_or(BaseSource::Fallback.into()))
    }

    pub(crate) fn from_profile(profiles: &Profiles, name: &str) -> Result<Source, String> {
        let mut name = name.to_owned();
        let mut roles = Vec::new();
        for _ in 0..MAX_PROFILE_CHAIN {
            let profile = profiles.get(&name).ok_or_else(|| {
                format!(
                    "there is no AWS profile {} in {}",
                    quote(&name),
                    profiles.files
                )
            })?;

            match read_chain_step(&name, profile, &mut roles)
                .map_err(|problem| format!("the AWS profile {}: {problem}", quote(&name)))?
            {
                ChainStep::End(first) => {
                    return Ok(Source {
                        first,
                        roles: roles.into_iter().rev().collect(),
                    });
                }
                ChainStep::Next(source) => name = source,
            }
        }

        Err(format!(
            "the source_profile of the AWS profile {} forms a cycle, or a chain of over \
             {MAX_PROFILE_CHAIN} profiles",
            quote(&name)
        ))
    }
}

enum ChainStep {
    End(BaseSource),
    /// The name of the source profile.
    Next(String),
}

/// Reads one profile of a chain, and adds its role to `roles`.
fn read_chain_step(
    name: &str,
    profile: &AwsProfile,
    roles: &mut Vec<Role>,
) -> Result<ChainStep, String> {
    let value = |key: &str| profiles::value(profile, key);

    let keys = || {
        AwsCredentials::named(
            [
                "aws_access_key_id",
                "aws_secret_access_key",
                "aws_session_token",
            ],
            &value,
        )
    };

    let Some(arn) = value("role_arn") else {
        if let Some(line) = value("credential_process") {
            return Ok(ChainStep::End(BaseSource::Process(
                split_command(&line).map_err(|problem| format!("credential_process: {problem}"))?,
            )));
        }

        // Static keys in an SSO profile are usually stale, and may belong to another identity.
        if SSO_KEYS.iter().any(|key| value(key).is_some()) {
            return Ok(ChainStep::End(BaseSource::Cli(name.to_owned())));
        }

        let no_keys_message = match has_shell_syntax(profile) {
            true => {
                "its keys are written for a shell: remove export, set or $Env: before their names, \
                 and the quotes"
            }
            false => "it has no credentials: add aws_access_key_id, role_arn or credential_process",
        };
        return Ok(ChainStep::End(BaseSource::Keys(
            keys()?.ok_or(no_keys_message)?,
        )));
    };

    if value("mfa_serial").is_some() {
        return Ok(ChainStep::End(BaseSource::Cli(name.to_owned())));
    }

    let session_name = value("role_session_name").unwrap_or_else(|| SESSION_NAME.to_owned());
    let role = Role {
        arn,
        session_name,
        external_id: value("external_id"),
        duration_seconds: value("duration_seconds"),
    };

    if let Some(token_file) = value("web_identity_token_file") {
        return Ok(ChainStep::End(BaseSource::WebIdentity {
            role,
            token_file: token_file.into(),
        }));
    }

    roles.push(role);
    let keys = match (value("source_profile"), value("credential_source")) {
        (Some(source), None) if source != name => return Ok(ChainStep::Next(source)),
        (Some(_), None) => {
            keys()?.ok_or("the profile is its own source_profile, but has no aws_access_key_id")?
        }
        (None, Some(source)) if source.eq_ignore_ascii_case("Environment") => keys_from_env()?
            .ok_or("credential_source is Environment, but AWS_ACCESS_KEY_ID is not set")?,
        (None, Some(source)) if source.eq_ignore_ascii_case("Ec2InstanceMetadata") => {
            return Ok(ChainStep::End(BaseSource::Host(HostRole::Instance(None))));
        }
        (None, Some(source)) if source.eq_ignore_ascii_case("EcsContainer") => {
            return Ok(ChainStep::End(BaseSource::Host(HostRole::Container)));
        }
        (None, Some(source)) => {
            return Err(format!(
                "the credential_source {} is not supported: use Environment, Ec2InstanceMetadata \
                 or EcsContainer",
                quote(&source)
            ));
        }
        _ => return Err("role_arn needs either source_profile or credential_source".to_owned()),
    };

    Ok(ChainStep::End(BaseSource::Keys(keys)))
}

/// The profile keys that indicate a browser-based AWS CLI login, such as SSO.
const SSO_KEYS: [&str; 4] = [
    "sso_session",
    "sso_start_url",
    "sso_account_id",
    "login_session",
];

fn has_credentials(profile: &AwsProfile) -> bool {
    let others = [
        "role_arn",
        "credential_process",
        "aws_access_key_id",
        "aws_secret_access_key",
    ];
    SSO_KEYS
        .iter()
        .chain(&others)
        .any(|key| profiles::value(profile, key).is_some())
        || has_shell_syntax(profile)
}

/// Detects shell `export` lines, which users paste from the AWS portal into a profile.
fn has_shell_syntax(profile: &AwsProfile) -> bool {
    profile
        .keys()
        .filter_map(|key| key.strip_suffix("aws_access_key_id"))
        .any(|before| before.ends_with([' ', ':']))
}

fn keys_from_env() -> Result<Option<AwsCredentials>, String> {
    AwsCredentials::named(
        [
            "AWS_ACCESS_KEY_ID",
            "AWS_SECRET_ACCESS_KEY",
            "AWS_SESSION_TOKEN",
        ],
        &variable,
    )
}
