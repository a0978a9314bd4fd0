//! Gives each user of a release a password and a client file in a secret.
//!
//! Invariant: a password is stored before the cluster gets it. It is set only if it is new in the
//! secret or the user is missing, so an upgrade does not undo `ottla users password`.

use std::collections::BTreeMap;

use anyhow::{Context, bail};
use ottla_client_core::Admin;
use ottla_client_core::admin::UserScramCredentialAlteration as Alteration;
use ottla_security::certificates::{content_hash, escape_property, random_hex};
use ottla_security::jaas::password_entry;
use ottla_wire::common::scram::Mechanism;

use super::api::Api;
use super::release::{Release, User};

const PASSWORD: &str = "password";
/// The key of the hash of the password that the cluster last got.
const APPLIED: &str = "applied-password-hash";

/// Stores each user's password and client file in a secret, and sets the password in the cluster.
pub(super) async fn apply(api: &Api, admin: &Admin, release: &Release) -> anyhow::Result<()> {
    let ca = match &release.ca_file {
        Some(file) => Some(std::fs::read_to_string(file).with_context(|| file.clone())?),
        None => None,
    };
    let existing = admin.describe_user_scram_credentials(&[]).await?;

    for user in &release.users {
        let mut secret = api.secret(&user.secret).await?;
        if let Some(name) = &user.password_secret {
            let own = api.secret(name).await?.get(PASSWORD);
            let own = own.with_context(|| {
                format!("the secret {name} is missing, or lacks the key '{PASSWORD}'")
            })?;
            secret.set(PASSWORD, &own);
        }
        let password = secret.get_or_generate(PASSWORD, || Ok(random_hex()?))?;
        // A secret that was made from a file often ends with a line break.
        let password = password.trim_end_matches(['\r', '\n']);
        if password.is_empty() {
            bail!("the password of {} is empty", user.name);
        }

        secret.set(PASSWORD, password);
        secret.set("username", &user.name);
        let file = client_file(release, user, password, ca.as_deref());
        secret.set("client.properties", &file);
        if let Some(ca) = &ca {
            secret.set("ca.crt", ca);
        }
        api.save(&mut secret).await?;

        // `APPLIED` holds the hash of the last password that the cluster was given.
        let hash = content_hash(password.as_bytes());
        if secret.get(APPLIED).as_ref() != Some(&hash) || !existing.contains_key(&user.name) {
            set_password(admin, &user.name, password).await?;
            secret.set(APPLIED, &hash);
            api.save(&mut secret).await?;
        }
    }
    Ok(())
}

fn client_file(release: &Release, user: &User, password: &str, ca: Option<&str>) -> String {
    let mechanism = Mechanism::ScramSha512.name();
    let login = escape_property(&password_entry(mechanism, &user.name, password));
    let mut text = format!(
        "{}\nsasl.mechanism={mechanism}\nsasl.jaas.config={login}\n",
        release.client_properties.trim_end()
    );

    if let Some(ca) = ca {
        // Put the PEM text on one line, for the properties file.
        let words: Vec<&str> = ca.split_whitespace().collect();
        text += &format!(
            "ssl.truststore.type=PEM\nssl.truststore.certificates={}\n",
            words.join(" ")
        );
    }
    text
}

async fn set_password(admin: &Admin, user: &str, password: &str) -> anyhow::Result<()> {
    let upsertions =
        [Mechanism::ScramSha512, Mechanism::ScramSha256].map(|mechanism| Alteration::Upsertion {
            mechanism,
            iterations: mechanism.min_iterations(),
            password: password.to_owned(),
        });
    let alterations = BTreeMap::from([(user.to_owned(), Vec::from(upsertions))]);

    let results = admin.alter_user_scram_credentials(&alterations).await;
    for result in results.into_values() {
        result.with_context(|| format!("cannot set the password of {user}"))?;
    }
    Ok(())
}
