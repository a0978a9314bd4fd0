//! Builds the self-contained client properties that `ottla users` gives to a user.

use std::collections::BTreeMap;
use std::path::Path;

use ottla_cli::args::Options;
use ottla_cli::connect;
use ottla_cli::session::Session;
use ottla_security::internal::{escape_property, password_entry, read_text, service_url_property};
use ottla_wire::common::config_providers;

type Properties = BTreeMap<String, String>;

/// Returns the addresses and CA of the caller's connection, with the user's login.
pub(super) fn properties(
    session: &mut Session,
    options: &Options,
    mechanism: &str,
    user: &str,
    password: &str,
) -> anyhow::Result<Properties> {
    let mut own = connect::resolve_profile(session, options)?.properties;
    config_providers::resolve(&mut own)?;
    let mut file = own.clone();
    let services = ["schema-registry", "connect", "sql", "ui"].map(service_url_property);
    file.retain(|key, url| {
        key == "bootstrap.servers" || (services.contains(key) && !url.contains('@'))
    });
    let mut set = |key: &str, value: &str| drop(file.insert(key.to_owned(), value.to_owned()));
    let has_tls = own
        .get("security.protocol")
        .is_some_and(|protocol| protocol.trim().to_uppercase().ends_with("SSL"));
    set(
        "security.protocol",
        if has_tls {
            "SASL_SSL"
        } else {
            "SASL_PLAINTEXT"
        },
    );
    set("sasl.mechanism", mechanism);
    set(
        "sasl.jaas.config",
        &password_entry(mechanism, user, password),
    );

    let path = own
        .get("ssl.truststore.location")
        .or(own.get("ssl.ca.location"));
    let inline = own
        .get("ssl.truststore.certificates")
        .or(own.get("ssl.ca.pem"))
        .cloned();
    let pem = inline.or_else(|| read_text(Path::new(path?.trim())).ok());
    // A file that is both truststore and keystore has the caller's private key.
    if let Some(pem) =
        pem.filter(|pem| pem.contains("BEGIN CERTIFICATE") && !pem.contains("PRIVATE KEY"))
    {
        set("ssl.truststore.type", "PEM");
        set(
            "ssl.truststore.certificates",
            &pem.split_whitespace().collect::<Vec<_>>().join(" "),
        );
    } else if let Some(path) = path {
        session.warn(format_args!(
            "cannot include the CA from {path}; add ssl.truststore.* to the user's properties"
        ));
    }
    Ok(file)
}

pub(super) fn to_text(properties: &Properties) -> String {
    let lines: String = properties
        .iter()
        .map(|(key, value)| format!("{key}={}\n", escape_property(value)))
        .collect();
    format!(
        "# Keep this file private. To use it: ottla profile create NAME --command-config FILE \
         --use\n{lines}"
    )
}
