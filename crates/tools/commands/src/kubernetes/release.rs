//! What the chart tells its hooks about a release. `templates/hooks.yaml` writes it as JSON.

use anyhow::{Context, bail};
use ottla_cli::session::Session;
use ottla_log::start_check::ConfigCheck;
use ottla_wire::common::properties;
use serde::Deserialize;

const VARIABLE: &str = "OTTLA_RELEASE";

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Release {
    pub(super) stateful_set: String,
    /// The number of pods, whose indexes are the node ids.
    pub(super) replicas: i32,
    pub(super) voters: u8,
    /// The secret with the ids and the nodes' passwords.
    pub(super) cluster_secret: String,
    pub(super) has_bucket: bool,
    pub(super) is_secure: bool,
    /// The first node's properties file, without the references that only a node can resolve.
    pub(super) properties: String,
    /// Whether the user has further settings, in references or variables.
    pub(super) has_unknown_settings: bool,
    /// `None` if the user or cert-manager provides the certificate.
    pub(super) tls: Option<GeneratedTls>,
    /// Further arguments of `ottla cluster drain` and `decommission`.
    pub(super) move_arguments: Vec<String>,
    pub(super) users: Vec<User>,
    /// The lines of a user's client file, without the login and the CA.
    pub(super) client_properties: String,
    /// The file with the CA that clients must trust, unless it is a public one.
    pub(super) ca_file: Option<String>,
    /// The arguments of `ottla` commands that run last, for topics and ACLs.
    pub(super) commands: Vec<Vec<String>>,
}

impl Release {
    pub(super) fn from_environment(session: &Session) -> anyhow::Result<Release> {
        serde_json::from_str(session.variable(VARIABLE).unwrap_or_default())
            .with_context(|| format!("{VARIABLE} is missing or malformed"))
    }

    /// Fails if a node would not start with these properties.
    pub(super) fn check_properties(&self, check: ConfigCheck) -> anyhow::Result<()> {
        let settings = properties::parse(&self.properties)?;
        let Err(error) = check(&settings) else {
            return Ok(());
        };

        // An unknown setting may resolve any error but that of a given value.
        let is_invalid = |key: &String| error.contains(&format!(" for configuration {key}:"));
        if !self.has_unknown_settings || settings.keys().any(is_invalid) {
            bail!("{error}; correct the value 'config', and try again");
        }
        Ok(())
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct GeneratedTls {
    pub(super) ca_secret: String,
    pub(super) secret: String,
    pub(super) hosts: Vec<String>,
    pub(super) days: u32,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct User {
    pub(super) name: String,
    /// The secret that gets the password and the client file.
    pub(super) secret: String,
    /// A secret of the user's own, from which the password is copied.
    pub(super) password_secret: Option<String>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn with_unknown_settings_only_a_given_value_is_refused() {
        let check: ConfigCheck = |_| Err("Invalid value x for configuration a: no".to_owned());
        for (text, has_unknown_settings, is_refused) in [
            ("a=x", true, true),
            ("b=x", true, false),
            ("b=x", false, true),
        ] {
            let release = Release {
                properties: text.to_owned(),
                has_unknown_settings,
                ..Release::default()
            };
            assert_eq!(release.check_properties(check).is_err(), is_refused);
        }
    }
}
