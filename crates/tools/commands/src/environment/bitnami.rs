//! Translates the `bitnami/kafka` image's own settings (users, certificates and id commands) into
//! broker properties.
//!
//! Invariant: if a setting denies a client in Bitnami's image, it does so here too, or the node
//! refuses to start. As in that image, an explicit property variable takes precedence.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Error, bail};
use ottla_cli::session::Session;
use ottla_log::metadata::config::container::{
    ACCOUNT_ENV_VARS, Account, Accounts, ContainerEnv, INITIAL_CONTROLLERS_ENV, SKIP_FORMAT_ENV,
};
use ottla_log::metadata::config::variables::{self, CLUSTER_ID};

use super::Properties;
use super::names::Listener;

const CONFIG_DIR: &str = "KAFKA_MOUNTED_CONF_DIR";
const CLIENT_AUTH: &str = "KAFKA_TLS_CLIENT_AUTH";
const STORE_TYPE: &str = "KAFKA_TLS_TYPE";
const TRUSTSTORE: &str = "KAFKA_TLS_TRUSTSTORE_FILE";
const STORE_PASSWORD: &str = "KAFKA_CERTIFICATE_PASSWORD";
const MECHANISMS: &str = "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512";

/// Variables that hold a shell command whose output becomes a property's value.
const COMMAND_VARIABLES: [(&str, &str); 4] = [
    ("BROKER_ID_COMMAND", "node.id"),
    ("KAFKA_BROKER_ID_COMMAND", "node.id"),
    ("KAFKA_NODE_ID_COMMAND", "node.id"),
    (
        "KAFKA_CONTROLLER_QUORUM_VOTERS_COMMAND",
        "controller.quorum.voters",
    ),
];

/// Deprecated Bitnami variables and their replacements.
const RENAMED_VARIABLES: [(&str, &str); 2] = [
    ("KAFKA_BROKER_USER", "KAFKA_CLIENT_USERS"),
    ("KAFKA_BROKER_PASSWORD", "KAFKA_CLIENT_PASSWORDS"),
];

/// Returns whether this is a Bitnami-specific variable rather than a Kafka property.
pub(super) fn is_special_variable(variable: &str) -> bool {
    let own = [
        CONFIG_DIR,
        CLIENT_AUTH,
        STORE_TYPE,
        TRUSTSTORE,
        STORE_PASSWORD,
        INITIAL_CONTROLLERS_ENV,
        SKIP_FORMAT_ENV,
    ];
    let mut names = own
        .into_iter()
        .chain(ACCOUNT_ENV_VARS)
        .chain(CLUSTER_ID)
        .chain(COMMAND_VARIABLES.map(|(name, _)| name));
    names.any(|name| {
        variable
            .strip_prefix(name)
            .is_some_and(|rest| rest.is_empty() || rest == "_FILE")
    }) || client_auth_listener(variable).is_some()
}

/// Returns `CLIENT` for `KAFKA_TLS_CLIENT_CLIENT_AUTH`.
fn client_auth_listener(variable: &str) -> Option<&str> {
    variable
        .strip_prefix("KAFKA_TLS_")?
        .strip_suffix("_CLIENT_AUTH")
}

/// Returns the directories into which users mount their files.
fn config_dirs(variables: ContainerEnv<'_>) -> [PathBuf; 2] {
    [
        variables
            .0
            .get(CONFIG_DIR)
            .map_or("/bitnami/kafka/config", String::as_str),
        "/opt/bitnami/kafka/config",
    ]
    .map(PathBuf::from)
}

fn mounted_file(variables: ContainerEnv<'_>, name: &str) -> Option<String> {
    config_dirs(variables)
        .into_iter()
        .map(|dir| dir.join(name))
        .find(|path| path.exists())
        .map(|path| path.display().to_string())
}

/// Returns the path at which Bitnami's image expects a mounted `server.properties`.
pub(super) fn properties_file(variables: ContainerEnv<'_>) -> String {
    let [dir, _] = config_dirs(variables);
    dir.join("server.properties").display().to_string()
}

/// Runs the commands in the variables, and returns the properties that they print.
pub(super) fn run_value_commands(variables: ContainerEnv<'_>) -> anyhow::Result<Properties> {
    let mut all = Properties::new();
    for (variable, property) in COMMAND_VARIABLES {
        let Some(line) = variables.get(variable).map_err(Error::msg)? else {
            continue;
        };
        let output = Command::new("bash")
            .args(["-c", &line])
            .stdin(Stdio::null())
            .stderr(Stdio::inherit())
            .output();
        let output = output.with_context(|| format!("cannot run {variable}"))?;
        let value = String::from_utf8_lossy(&output.stdout).trim().to_owned();

        if !output.status.success() || value.is_empty() {
            bail!(
                "{variable} has printed no value for {property} ({})",
                output.status
            );
        }
        all.insert(property.to_owned(), value);
    }

    Ok(all)
}

/// Two property layers: environment variables (mutable), and the mounted file.
struct PropertyLayers<'a> {
    set: &'a mut Properties,
    mounted: &'a Properties,
}

impl PropertyLayers<'_> {
    fn get(&self, name: &str) -> Option<&str> {
        self.set
            .get(name)
            .or_else(|| self.mounted.get(name))
            .map(|value| value.trim())
    }

    /// Returns whether one of these configs is set for a listener, with or without its prefix.
    fn has_any(&self, listener: &Listener, configs: &[&str]) -> bool {
        configs.iter().any(|name| {
            self.get(name)
                .or_else(|| self.get(&format!("listener.name.{}.{name}", listener.name)))
                .is_some()
        })
    }

    /// Adds a property derived from a variable. It takes precedence over the file.
    fn add(&mut self, name: &str, value: &str) {
        self.set
            .entry(name.to_owned())
            .or_insert_with(|| value.to_owned());
    }

    fn add_default(&mut self, name: &str, value: &str) {
        if self.get(name).is_none() {
            self.add(name, value);
        }
    }
}

/// Adds the TLS and SASL properties to `set`, which holds those from the environment. `mounted`
/// holds those from a mounted file.
pub(super) fn configure_security(
    session: &mut Session,
    variables: ContainerEnv<'_>,
    listeners: &[Listener],
    mounted: &Properties,
    set: &mut Properties,
) -> anyhow::Result<()> {
    let is_secured = |listener: &Listener| {
        listener.protocol.contains("SSL") || listener.protocol.contains("SASL")
    };
    if variables
        .flag("ALLOW_PLAINTEXT_LISTENER")
        .map_err(Error::msg)?
        == Some(false)
        && !listeners.iter().any(is_secured)
    {
        bail!(
            "ALLOW_PLAINTEXT_LISTENER forbids it, but no listener has TLS or SASL; see \
             KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP"
        );
    }

    let is_property =
        |variable: &str| variables::property(variable).is_some_and(|name| set.contains_key(&name));
    if let Some((former, current)) = RENAMED_VARIABLES
        .into_iter()
        .find(|(former, _)| is_property(former) && listeners.iter().any(is_secured))
    {
        bail!("{former} is a variable of older images; set {current} instead");
    }

    let mut layers = PropertyLayers { set, mounted };
    configure_tls(variables, listeners, &mut layers)?;

    if !listeners
        .iter()
        .any(|listener| listener.protocol.starts_with("SASL"))
    {
        match Accounts::read(variables) {
            Ok(accounts) if accounts.is_empty() => {}
            Ok(_) => {
                session.warn(
                    "the users in the variables have no effect on this node, because no listener \
                     has SASL_PLAINTEXT or SASL_SSL",
                );
                // Controllers need the mechanisms to create the clients' SCRAM users.
                layers.add_default("sasl.enabled.mechanisms", MECHANISMS);
            }
            Err(problem) => session.warn(format_args!("this node creates no users: {problem}")),
        }
        return Ok(());
    }

    let accounts = Accounts::read(variables).map_err(Error::msg)?;
    if accounts.is_empty() {
        return Ok(());
    }

    layers.add_default("sasl.enabled.mechanisms", MECHANISMS);

    // A mounted JAAS file takes precedence over the credential variables.
    if mounted_file(variables, "kafka_jaas.conf").is_none() {
        for listener in listeners
            .iter()
            .filter(|listener| listener.protocol.starts_with("SASL"))
        {
            add_jaas_entries(listener, &accounts, &mut layers);
        }
    }

    Ok(())
}

/// Translates the client authentication variables and the mounted stores into `ssl.*` properties.
fn configure_tls(
    variables: ContainerEnv<'_>,
    listeners: &[Listener],
    layers: &mut PropertyLayers<'_>,
) -> anyhow::Result<()> {
    let get = |name: &str| variables.get(name).map_err(Error::msg);
    let client_auth = |variable: &str| -> anyhow::Result<Option<String>> {
        match get(variable)? {
            Some(value) if !["none", "requested", "required"].contains(&value.as_str()) => {
                bail!("{variable}={value}: expected none, requested or required")
            }
            value => Ok(value),
        }
    };

    let mut uses_bitnami_tls = false;
    for (variable, name) in variables
        .0
        .keys()
        .filter_map(|variable| Some((variable, client_auth_listener(variable)?.to_lowercase())))
    {
        let Some(value) = client_auth(variable)? else {
            continue;
        };
        // An unknown listener name is passed on for the node to validate.
        let name = listeners
            .iter()
            .find(|listener| listener.name.replace('-', "_") == name)
            .map_or(&name, |listener| &listener.name);
        layers.add(&format!("listener.name.{name}.ssl.client.auth"), &value);
        uses_bitnami_tls = true;
    }

    if let Some(value) = client_auth(CLIENT_AUTH)? {
        layers.add("ssl.client.auth", &value);
        uses_bitnami_tls = true;
    }

    let secured: Vec<&Listener> = listeners
        .iter()
        .filter(|listener| listener.protocol.ends_with("SSL"))
        .collect();
    if secured.is_empty() {
        return Ok(());
    }

    let store_type = get(STORE_TYPE)?.map_or_else(|| "JKS".to_owned(), |text| text.to_uppercase());
    if !["JKS", "PEM"].contains(&store_type.as_str()) {
        bail!("{STORE_TYPE}={store_type}: expected JKS or PEM");
    }

    let extension = store_type.to_lowercase();
    let any_listener_lacks = |layers: &PropertyLayers<'_>, configs: &[&str]| {
        secured
            .iter()
            .any(|listener| !layers.has_any(listener, configs))
    };

    if let Some(keystore) = mounted_file(variables, &format!("certs/kafka.keystore.{extension}")) {
        // Bitnami's image requires client certificates by default, unless a config file is mounted.
        if !Path::new(&properties_file(variables)).exists() {
            layers.add_default("ssl.client.auth", "required");
        }

        uses_bitnami_tls = true;
        if any_listener_lacks(
            layers,
            &[
                "ssl.keystore.location",
                "ssl.keystore.key",
                "ssl.key.location",
                "ssl.key.pem",
            ],
        ) {
            layers.add_default("ssl.keystore.type", &store_type);
            if store_type == "PEM" {
                layers.add(
                    "ssl.key.location",
                    &Path::new(&keystore)
                        .with_extension("key")
                        .display()
                        .to_string(),
                );
                layers.add("ssl.certificate.location", &keystore);
            } else {
                layers.add("ssl.keystore.location", &keystore);
            }
        }
    }

    let truststore_configs = [
        "ssl.truststore.location",
        "ssl.truststore.certificates",
        "ssl.ca.location",
        "ssl.ca.pem",
    ];
    let truststore = get(TRUSTSTORE)?
        .or_else(|| mounted_file(variables, &format!("certs/kafka.truststore.{extension}")));

    if let Some(truststore) = truststore.filter(|_| any_listener_lacks(layers, &truststore_configs))
    {
        layers.add_default("ssl.truststore.type", &store_type);
        layers.add("ssl.truststore.location", &truststore);
    }

    if let Some(password) = get(STORE_PASSWORD)? {
        layers.add("ssl.key.password", &password);
        if store_type == "JKS" {
            layers.add("ssl.keystore.password", &password);
            layers.add("ssl.truststore.password", &password);
        }
    }

    // Without a truststore, the node would accept any certificate from a public CA.
    let wants_certificate = |listener: &Listener| {
        let own = layers.get(&format!("listener.name.{}.ssl.client.auth", listener.name));
        own.or_else(|| {
            layers
                .get("ssl.client.auth")
                .filter(|_| listener.protocol == "SSL")
        })
        .is_some_and(|value| value != "none")
    };

    if let Some(listener) = secured.iter().find(|listener| {
        uses_bitnami_tls
            && wants_certificate(listener)
            && !layers.has_any(listener, &truststore_configs)
    }) {
        bail!(
            "listener {} requests client certificates but has no truststore; mount \
             certs/kafka.truststore.{extension}, set {TRUSTSTORE}, or set {CLIENT_AUTH}=none",
            listener.name.to_uppercase()
        );
    }

    Ok(())
}

/// Adds a listener's JAAS entries. SCRAM users are created by `ottla container`.
fn add_jaas_entries(listener: &Listener, accounts: &Accounts, layers: &mut PropertyLayers<'_>) {
    let prefix = format!("listener.name.{}.", listener.name);
    let enabled = format!("{prefix}sasl.enabled.mechanisms");
    let (node_account, clients) = if listener.is_for_controllers {
        if let Some(mechanism) = layers
            .get("sasl.mechanism.controller.protocol")
            .map(str::to_owned)
        {
            layers.add_default(&enabled, &mechanism);
        }
        (accounts.controller.as_ref(), &[][..])
    } else {
        (
            accounts
                .inter_broker
                .as_ref()
                .filter(|_| listener.is_for_brokers),
            &accounts.clients[..],
        )
    };

    let login = node_account
        .map(|node_account| {
            format!(
                " username={} password={}",
                quote_jaas(&node_account.name),
                quote_jaas(&node_account.password)
            )
        })
        .unwrap_or_default();

    let user = |account: &Account| {
        format!(
            " {}={}",
            quote_jaas(&format!("user_{}", account.name)),
            quote_jaas(&account.password)
        )
    };

    let users: String = clients.iter().chain(node_account).map(user).collect();
    let mechanisms = layers
        .get(&enabled)
        .or_else(|| layers.get("sasl.enabled.mechanisms"))
        .unwrap_or_default()
        .to_lowercase();

    for mechanism in mechanisms.split(',').map(str::trim) {
        let module = match mechanism {
            "plain" if !users.is_empty() => {
                format!("plain.PlainLoginModule required{login}{users}")
            }
            "scram-sha-256" | "scram-sha-512" if node_account.is_some() => {
                format!("scram.ScramLoginModule required{login}")
            }
            _ => continue,
        };
        layers.add(
            &format!("{prefix}{mechanism}.sasl.jaas.config"),
            &format!("org.apache.kafka.common.security.{module};"),
        );
    }
}

fn quote_jaas(text: &str) -> String {
    format!(
        "\"{}\"",
        text.replace('\\', r"\\")
            .replace('"', "\\\"")
            .replace('\n', r"\n")
            .replace('\r', r"\r")
    )
}
