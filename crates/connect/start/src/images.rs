//! Converts the environment variables of the Debezium and Strimzi images to worker properties.
//!
//! Source: `docker-entrypoint.sh` of debezium/connect-base, and Strimzi's
//! `kafka_connect_config_generator.sh`.

use anyhow::{Context, Result, bail};
use ottla_connect_api::Properties;
use ottla_wire::common::properties;
use tracing::warn;

use crate::defaults::{self, DEFAULT_CONVERTER};

/// Shares the worker's logger prefix, so that one level setting covers both.
const LOGGER: &str = "ottla_connect::images";
/// Each variable of Debezium's image, its key, and the image's default if it differs from ours or
/// replaces a `CONNECT_` variable.
const DEBEZIUM_ENV_VARS: [(&str, &str, Option<&str>); 12] = [
    ("BOOTSTRAP_SERVERS", "bootstrap.servers", None),
    ("GROUP_ID", "group.id", Some("1")),
    ("CONFIG_STORAGE_TOPIC", "config.storage.topic", None),
    ("OFFSET_STORAGE_TOPIC", "offset.storage.topic", None),
    ("STATUS_STORAGE_TOPIC", "status.storage.topic", None),
    ("KEY_CONVERTER", "key.converter", Some(DEFAULT_CONVERTER)),
    (
        "VALUE_CONVERTER",
        "value.converter",
        Some(DEFAULT_CONVERTER),
    ),
    ("ADVERTISED_HOST_NAME", "rest.advertised.host.name", None),
    ("ADVERTISED_PORT", "rest.advertised.port", None),
    ("OFFSET_FLUSH_INTERVAL_MS", "offset.flush.interval.ms", None),
    ("OFFSET_FLUSH_TIMEOUT_MS", "offset.flush.timeout.ms", None),
    (
        "SHUTDOWN_TIMEOUT",
        "task.shutdown.graceful.timeout.ms",
        None,
    ),
];

/// Where Strimzi mounts the secrets that its variables name.
const STRIMZI_CERT_DIR: &str = "/opt/kafka/connect-certs";
const STRIMZI_PASSWORD_DIR: &str = "/opt/kafka/connect-password";

pub(crate) struct Container<'a> {
    variable: &'a dyn Fn(&str) -> Option<String>,
    file: &'a dyn Fn(&str) -> std::io::Result<String>,
    /// Lists the file names in a directory.
    folder: &'a dyn Fn(&str) -> std::io::Result<Vec<String>>,
}

impl Container<'_> {
    pub(crate) fn from_process() -> Container<'static> {
        Container {
            variable: &|name| std::env::var(name).ok(),
            file: &|path| std::fs::read_to_string(path),
            folder: &|path| {
                std::fs::read_dir(path)?
                    .map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()))
                    .collect()
            },
        }
    }

    /// Adds Debezium and Strimzi variables to the properties from `CONNECT_*` variables.
    pub(crate) fn complete(&self, mut own: Properties) -> Result<Properties> {
        if self.get("KAFKA_CONNECT_CONFIGURATION").is_some()
            && !own.contains_key("bootstrap.servers")
        {
            let mut all = self.strimzi_properties()?;
            all.extend(own);
            return Ok(all);
        }
        // Debezium's image requires this variable. Its other names are too generic to detect it by.
        let has_debeziums_brokers =
            self.get("BOOTSTRAP_SERVERS").is_some() && !own.contains_key("bootstrap.servers");
        if self.get("CONFIG_STORAGE_TOPIC").is_some()
            && (has_debeziums_brokers || !own.contains_key("config.storage.topic"))
        {
            self.add_debezium_vars(&mut own)?;
        }
        Ok(own)
    }

    fn get(&self, name: &str) -> Option<String> {
        (self.variable)(name).filter(|value| !value.is_empty())
    }

    /// Debezium's variables and their defaults take precedence, as in its image. A replacement
    /// worker must join the same group and write the same format.
    fn add_debezium_vars(&self, all: &mut Properties) -> Result<()> {
        if self.get("APICURIO_REGISTRY").is_some() {
            bail!(
                "APICURIO_REGISTRY asks for Apicurio's converters, which ottla lacks; unset it, \
                 and choose a VALUE_CONVERTER"
            );
        }

        for (variable, key, default) in DEBEZIUM_ENV_VARS {
            let Some(value) = self.get(variable).or(default.map(str::to_owned)) else {
                continue;
            };
            if all
                .insert(key.to_owned(), value.clone())
                .is_some_and(|replaced| replaced != value)
            {
                warn!(target: LOGGER, "{key} is {value}, overriding its CONNECT_ variable as in \
                                       Debezium's image; set {variable} to change it");
            }
        }

        all.entry("status.storage.topic".to_owned())
            .or_insert_with(|| "connect-status".to_owned());
        Ok(())
    }

    fn strimzi_properties(&self) -> Result<Properties> {
        let text = self.get("KAFKA_CONNECT_CONFIGURATION").unwrap_or_default();
        let mut all = properties::read(text.as_bytes())
            .map_err(|error| anyhow::anyhow!("KAFKA_CONNECT_CONFIGURATION: {error}"))?
            .properties;
        for (variable, key) in [
            ("KAFKA_CONNECT_BOOTSTRAP_SERVERS", "bootstrap.servers"),
            ("KAFKA_CONNECT_PLUGIN_PATH", "plugin.path"),
            ("ADVERTISED_HOSTNAME", "rest.advertised.host.name"),
        ] {
            if let Some(value) = self.get(variable) {
                all.entry(key.to_owned()).or_insert(value);
            }
        }
        all.extend(defaults::apply_to_all_clients(&self.strimzi_security()?));
        Ok(all)
    }

    fn strimzi_security(&self) -> Result<Properties> {
        let mut client = Properties::new();
        let mut set = |key: &str, value: &str| client.insert(key.to_owned(), value.to_owned());
        let has_tls = self.get("KAFKA_CONNECT_TLS").as_deref() == Some("true");
        let mechanism = self.get("KAFKA_CONNECT_SASL_MECHANISM");
        match (mechanism.is_some(), has_tls) {
            (false, false) => None,
            (false, true) => set("security.protocol", "SSL"),
            (true, false) => set("security.protocol", "SASL_PLAINTEXT"),
            (true, true) => set("security.protocol", "SASL_SSL"),
        };

        if has_tls
            && let Some(authorities) =
                self.read_listed_files("KAFKA_CONNECT_TRUSTED_CERTS", STRIMZI_CERT_DIR)?
        {
            set("ssl.truststore.type", "PEM");
            set("ssl.truststore.certificates", &authorities);
        }

        if has_tls
            && let Some(chain) =
                self.read_listed_files("KAFKA_CONNECT_TLS_AUTH_CERT", STRIMZI_CERT_DIR)?
        {
            set("ssl.keystore.type", "PEM");
            set("ssl.keystore.certificate.chain", &chain);
            set(
                "ssl.keystore.key",
                &self
                    .read_listed_files("KAFKA_CONNECT_TLS_AUTH_KEY", STRIMZI_CERT_DIR)?
                    .unwrap_or_default(),
            );
        }

        if let Some(mechanism) = mechanism {
            if !["plain", "scram-sha-256", "scram-sha-512"].contains(&mechanism.as_str()) {
                bail!(
                    "KAFKA_CONNECT_SASL_MECHANISM={mechanism} is not supported; unset it, and give \
                     the login with --command-config"
                );
            }

            set("sasl.mechanism", &mechanism.to_ascii_uppercase());
            set(
                "sasl.username",
                &self.get("KAFKA_CONNECT_SASL_USERNAME").unwrap_or_default(),
            );
            set(
                "sasl.password",
                &self
                    .read_listed_files("KAFKA_CONNECT_SASL_PASSWORD_FILE", STRIMZI_PASSWORD_DIR)?
                    .unwrap_or_default(),
            );
        }

        Ok(client)
    }

    /// Returns the contents of the files in a variable's semicolon-separated list.
    fn read_listed_files(&self, variable: &str, folder: &str) -> Result<Option<String>> {
        let Some(names) = self.get(variable) else {
            return Ok(None);
        };
        let mut texts = Vec::new();
        for path in names
            .split(';')
            .flat_map(|name| self.expand_glob(format!("{folder}/{name}")))
        {
            let text = (self.file)(&path)
                .with_context(|| format!("cannot read {path}, which {variable} names"))?;
            texts.push(text.trim_end_matches('\n').to_owned());
        }
        Ok(Some(texts.join("\n")))
    }

    /// Expands a glob such as `ca/*.crt`. As in a shell, one without matches is kept.
    fn expand_glob(&self, path: String) -> Vec<String> {
        let Some((folder, (before, after))) = path
            .rsplit_once('/')
            .and_then(|(folder, name)| Some((folder, name.split_once('*')?)))
        else {
            return vec![path];
        };
        // Skip hidden entries, where Kubernetes stores the versions of a secret.
        let fits = |name: &String| {
            !name.starts_with('.')
                && name
                    .strip_prefix(before)
                    .is_some_and(|rest| rest.ends_with(after))
        };
        let names = (self.folder)(folder).unwrap_or_default();
        let paths: Vec<String> = names
            .into_iter()
            .filter(fits)
            .map(|name| format!("{folder}/{name}"))
            .collect();
        if paths.is_empty() { vec![path] } else { paths }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_properties(text: &str) -> Properties {
        text.split(' ')
            .filter_map(|pair| pair.split_once('='))
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .collect()
    }

    /// In this fake container, each file's content is its own path.
    fn properties_from_env(variables: &str, own: &str) -> Result<Properties> {
        let variables = parse_properties(variables);
        let folder = &|_: &str| {
            Ok(["..data", "ca.crt", "ca.p12", "old.crt"]
                .map(str::to_owned)
                .to_vec())
        };
        Container {
            variable: &|name| variables.get(name).cloned(),
            file: &|path| Ok(format!("{path}\n")),
            folder,
        }
        .complete(parse_properties(own))
    }

    #[test]
    fn a_topic_under_both_names_does_not_hide_debeziums_variables() {
        assert_eq!(
            properties_from_env(
                "BOOTSTRAP_SERVERS=k:1 CONFIG_STORAGE_TOPIC=c",
                "config.storage.topic=c"
            )
            .unwrap()["bootstrap.servers"],
            "k:1"
        );
    }

    #[test]
    fn debeziums_variables_and_defaults_win_as_in_its_image() {
        let all = properties_from_env(
            "BOOTSTRAP_SERVERS=k:1 CONFIG_STORAGE_TOPIC=c OFFSET_STORAGE_TOPIC=o",
            "group.id=g linger.ms=1",
        )
        .unwrap();
        let keys = [
            "bootstrap.servers",
            "group.id",
            "offset.storage.topic",
            "status.storage.topic",
            "linger.ms",
        ];
        assert_eq!(
            keys.map(|key| all[key].as_str()),
            ["k:1", "1", "o", "connect-status", "1"]
        );
    }

    #[test]
    fn unrelated_variables_do_not_override_connect_variables() {
        let own = "bootstrap.servers=k:1 config.storage.topic=c";
        assert_eq!(
            properties_from_env(
                "GROUP_ID=x CONFIG_STORAGE_TOPIC=y KAFKA_CONNECT_CONFIGURATION=z",
                own
            )
            .unwrap(),
            parse_properties(own)
        );
        assert_eq!(
            properties_from_env("GROUP_ID=x BOOTSTRAP_SERVERS=y", "").unwrap(),
            parse_properties("")
        );
    }

    #[test]
    fn strimzi_credentials_apply_to_every_client() {
        let base = "KAFKA_CONNECT_BOOTSTRAP_SERVERS=k:1 \
                    KAFKA_CONNECT_CONFIGURATION=group.id=g\nkey.converter=K KAFKA_CONNECT_TLS=true \
                    KAFKA_CONNECT_TRUSTED_CERTS=a/ca.crt;b/*.crt \
                    KAFKA_CONNECT_SASL_PASSWORD_FILE=u/password KAFKA_CONNECT_SASL_MECHANISM";
        let all = properties_from_env(&format!("{base}=scram-sha-512"), "").unwrap();
        let keys = [
            "key.converter",
            "consumer.security.protocol",
            "admin.sasl.mechanism",
            "producer.sasl.password",
        ];
        assert_eq!(
            keys.map(|key| all[key].as_str()),
            [
                "K",
                "SASL_SSL",
                "SCRAM-SHA-512",
                "/opt/kafka/connect-password/u/password"
            ]
        );
        assert_eq!(all["ssl.truststore.certificates"].lines().count(), 3);
        assert!(properties_from_env(&format!("{base}=oauth"), "").is_err());
    }
}
