//! Builds the client file that `ottla users` gives to a user, in Java's or librdkafka's format.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, bail};
use ottla_cli::connect::{self, Connection};
use ottla_cli::session::Session;
use ottla_security::certificates::{escape_property, service_url_property};
use ottla_security::jaas::password_entry;
use ottla_security::text_file::read_text;
use ottla_wire::common::config_providers;

type Properties = BTreeMap<String, String>;

const CA_FILE: &str = "kafka-ca.pem";

/// Where a client file goes, and in which format.
pub(super) struct ClientFile {
    /// `None` is standard output.
    pub(super) path: Option<String>,
    pub(super) is_for_librdkafka: bool,
}

/// Returns the addresses and CA of the caller's connection, with the user's login. For librdkafka,
/// it writes the CA to a file.
pub(super) fn properties(
    session: &mut Session,
    connection: &Connection,
    target: &ClientFile,
    mechanism: &str,
    user: &str,
    password: &str,
) -> anyhow::Result<Properties> {
    let mut caller = connect::resolve_profile(session, connection)?.properties;
    config_providers::resolve(&mut caller)?;
    let mut file = caller.clone();
    let services = ["schema-registry", "connect", "sql", "ui"].map(service_url_property);
    file.retain(|key, url| {
        key == "bootstrap.servers" || (services.contains(key) && !url.contains('@'))
    });

    let mut set = |key: &str, value: &str| drop(file.insert(key.to_owned(), value.to_owned()));
    let has_tls = caller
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
    if target.is_for_librdkafka {
        // The format has no quotes or escapes.
        if password.trim() != password || password.contains(char::is_control) {
            bail!(
                "librdkafka's file cannot hold a password with a control character or with a space \
                 at either end; choose another"
            );
        }
        set("sasl.username", user);
        set("sasl.password", password);
        // librdkafka before 2.0 does not check the host name by default.
        set("ssl.endpoint.identification.algorithm", "https");
    } else {
        set(
            "sasl.jaas.config",
            &password_entry(mechanism, user, password),
        );
    }

    let path = caller
        .get("ssl.truststore.location")
        .or(caller.get("ssl.ca.location"));
    let inline = caller
        .get("ssl.truststore.certificates")
        .or(caller.get("ssl.ca.pem"))
        .cloned();
    let pem = inline.or_else(|| read_text(Path::new(path?.trim())).ok());

    // A file that is both truststore and keystore has the caller's private key.
    if let Some(pem) =
        pem.filter(|pem| pem.contains("BEGIN CERTIFICATE") && !pem.contains("PRIVATE KEY"))
    {
        let words: Vec<&str> = pem.split_whitespace().collect();
        if target.is_for_librdkafka {
            // Rebuild the PEM lines: one word each, except for the BEGIN and END markers.
            let pem = words.join("\n").replace("\nCERTIFICATE-", " CERTIFICATE-") + "\n";
            set("ssl.ca.location", &write_ca(target, &pem)?);
        } else {
            set("ssl.truststore.type", "PEM");
            set("ssl.truststore.certificates", &words.join(" "));
        }
    } else if let Some(path) = path {
        session.warn(format_args!(
            "cannot include the CA from {path}; add ssl.truststore.* to the user's properties"
        ));
    }

    Ok(file)
}

/// Writes the CA beside the client file, or to the current directory, and returns its path. A value
/// in librdkafka's files cannot have line breaks, which PEM needs.
fn write_ca(target: &ClientFile, pem: &str) -> anyhow::Result<String> {
    let client_file = target.path.as_deref().unwrap_or(CA_FILE);
    let path = std::path::absolute(client_file)?.with_file_name(CA_FILE);
    let shown = path.display().to_string();

    match std::fs::read(&path) {
        Ok(existing) if existing == pem.as_bytes() => {}
        Ok(_) => bail!("{shown} has another CA; move it, or give --file in another directory"),
        Err(_) => std::fs::write(&path, pem).with_context(|| format!("cannot write {shown}"))?,
    }
    Ok(shown)
}

pub(super) fn to_text(target: &ClientFile, properties: &Properties) -> String {
    let is_java = !target.is_for_librdkafka;
    let mut text = if is_java {
        "# Keep this file private. To use it: ottla profile create NAME --command-config FILE \
         --use\n"
    } else {
        "# Keep this file private. On another machine, copy the CA too and change its path here.\n"
    }
    .to_owned();

    // librdkafka rejects unknown keys, so it gets the services as comments.
    let prefix = if is_java { "" } else { "#! " };
    for (key, value) in properties {
        let value = if is_java {
            escape_property(value)
        } else {
            value.clone()
        };
        text += &if key.starts_with("ottla.") {
            format!("{prefix}{key}={value}\n")
        } else {
            format!("{key}={value}\n")
        };
    }
    text
}
