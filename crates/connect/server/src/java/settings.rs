//! The `java.*` settings, which select the Java workers that run jar connectors.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, bail, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hyper::Uri;
use ottla_connect_api::Properties;
use ottla_connect_core::config::{Mode, WorkerConfig};
use ottla_connect_core::storage::InternalTopic;
use ottla_security::tls::ClientTls;

use super::port::JavaClient;
use super::properties::{CHILD_PREFIX, child_properties};

const LIBS_KEY: &str = "java.kafka.libs";
const URL: &str = "java.url";
const USER: &str = "java.user";
const PASSWORD: &str = "java.password";
const GROUP: &str = "java.group.id";
const TLS_PREFIX: &str = "java.ssl.";

pub(crate) fn is_java_key(key: &str) -> bool {
    key == LIBS_KEY || key == URL || is_external_worker_key(key)
}

fn is_external_worker_key(key: &str) -> bool {
    [USER, PASSWORD, GROUP].contains(&key) || key.starts_with(TLS_PREFIX)
}

fn text<'a>(properties: &'a Properties, key: &str) -> Option<&'a str> {
    properties
        .get(key)
        .map(|value| value.trim())
        .filter(|value| !value.is_empty())
}

/// Removes the properties meant only for the child JVM, which may use Java-only config providers.
pub(crate) fn without_keys_of_child(given: &Properties) -> Properties {
    let mut own = given.clone();
    if text(given, LIBS_KEY).is_some() {
        own.retain(|key, _| !key.starts_with("plugin.") && !key.starts_with(CHILD_PREFIX));
    }
    own
}

pub(crate) enum JavaSettings {
    Child(Box<ChildSettings>),
    Existing {
        port: Arc<JavaClient>,
        group: Option<String>,
    },
}

/// The settings of the child Java worker that the leader starts.
pub(crate) struct ChildSettings {
    pub(super) java: PathBuf,
    pub(super) class_path: OsString,
    /// Excludes the port, which changes at each start. References are not resolved.
    pub(super) properties: Properties,
    pub(super) configs: InternalTopic,
    pub(super) statuses: InternalTopic,
    /// The keys overridden by `java.worker.*`.
    pub(super) overridden: Vec<String>,
}

impl JavaSettings {
    /// Returns `None` if Java support is not configured. `given` holds the raw worker properties.
    pub(crate) fn new(
        worker: &WorkerConfig,
        given: &Properties,
        is_rest_key: fn(&str) -> bool,
    ) -> anyhow::Result<Option<JavaSettings>> {
        let resolved = worker.values().originals();
        let libs = text(resolved, LIBS_KEY);

        let urls = text(resolved, URL);
        if let Some(key) = resolved.keys().find(|key| {
            urls.is_none() && is_external_worker_key(key) && text(resolved, key).is_some()
        }) {
            bail!("{key} is for the workers that {URL} names; set that key, or remove this one");
        }

        Ok(match (libs, urls) {
            (None, None) => None,
            (Some(_), Some(_)) => bail!(
                "{LIBS_KEY} starts a Java worker, and {URL} names existing ones; remove one of them"
            ),
            (Some(libs), None) => Some(JavaSettings::Child(Box::new(ChildSettings::new(
                worker,
                given,
                is_rest_key,
                Path::new(libs),
            )?))),
            (None, Some(urls)) => {
                let group = text(resolved, GROUP).map(str::to_owned);
                let is_own = group.is_some() && group.as_deref() == text(resolved, "group.id");
                ensure!(
                    !is_own,
                    "{GROUP} is this worker's own group; give it another group.id, and other \
                     storage topics"
                );
                Some(JavaSettings::Existing {
                    port: Arc::new(external_worker_client(resolved, urls)?),
                    group,
                })
            }
        })
    }
}

fn external_worker_client(properties: &Properties, urls: &str) -> anyhow::Result<JavaClient> {
    ensure!(
        !urls.contains('@'),
        "{URL} has a login; give it with {USER} and {PASSWORD}"
    );
    let urls: Vec<String> = urls
        .split(',')
        .map(|url| url.trim().trim_end_matches('/').to_owned())
        .collect();
    let is_url = |url: &&String| {
        url.parse()
            .is_ok_and(|uri: Uri| matches!(uri.scheme_str(), Some("http" | "https")))
    };
    if let Some(wrong) = urls.iter().find(|url| !is_url(url)) {
        bail!("{URL} has {wrong:?}; expected a URL such as http://localhost:8084");
    }

    let authorization = match (text(properties, USER), text(properties, PASSWORD)) {
        (None, None) => None,
        (Some(user), Some(password)) => Some(format!(
            "Basic {}",
            STANDARD.encode(format!("{user}:{password}"))
        )),
        _ => bail!("set {USER} together with {PASSWORD}"),
    };

    let tls_settings = properties.iter().filter_map(|(key, value)| {
        Some((
            format!("ssl.{}", key.strip_prefix(TLS_PREFIX)?),
            value.clone(),
        ))
    });
    let tls_settings: Vec<(String, String)> = tls_settings.collect();
    ensure!(
        tls_settings.is_empty() || urls.iter().all(|url| url.starts_with("https://")),
        "{TLS_PREFIX}* need a {URL} with https://"
    );

    let tls = (!tls_settings.is_empty())
        .then(|| ClientTls::new(&tls_settings.into_iter().collect()))
        .transpose();
    Ok(JavaClient::new(
        urls,
        tls.with_context(|| format!("{TLS_PREFIX}*"))?,
        authorization,
    ))
}

impl ChildSettings {
    fn new(
        worker: &WorkerConfig,
        given: &Properties,
        is_rest_key: fn(&str) -> bool,
        libs: &Path,
    ) -> anyhow::Result<ChildSettings> {
        ensure!(
            !cfg!(windows),
            "{LIBS_KEY} is not available on Windows; start Java's worker yourself, and set {URL}"
        );
        ensure!(
            worker.mode() == Mode::Distributed,
            "{LIBS_KEY} needs a distributed worker, because two processes cannot share a file of \
             offsets; use --mode distributed, or {URL}"
        );

        let [configs, statuses] = topics_of_child(worker);
        let properties =
            child_properties(worker, given, is_rest_key, &configs.name, &statuses.name)?;
        let overridden = given
            .keys()
            .filter_map(|key| key.strip_prefix(CHILD_PREFIX))
            .map(str::to_owned)
            .collect();

        Ok(ChildSettings {
            class_path: class_path(libs)?,
            java: find_java_binary()?,
            properties,
            configs,
            statuses,
            overridden,
        })
    }
}

pub(crate) fn topics_of_child(worker: &WorkerConfig) -> [InternalTopic; 2] {
    ["config", "status"].map(|store| {
        let own = worker.internal_topic(store);
        InternalTopic {
            name: format!("{}-java", own.name),
            ..own
        }
    })
}

/// `given` is a directory of jars, or the root of a Kafka distribution.
fn class_path(given: &Path) -> anyhow::Result<OsString> {
    let libs = Some(given.join("libs"))
        .filter(|libs| libs.is_dir())
        .unwrap_or_else(|| given.to_owned());
    let files = std::fs::read_dir(&libs)
        .with_context(|| format!("{LIBS_KEY}: cannot read {}", libs.display()))?;
    let has_worker = files.flatten().any(|file| {
        file.file_name()
            .to_string_lossy()
            .starts_with("connect-runtime")
    });
    ensure!(
        has_worker,
        "{LIBS_KEY}: {} has no connect-runtime-*.jar; name the folder libs of Apache Kafka's \
         download",
        libs.display()
    );

    let mut path = libs.join("*").into_os_string();

    // Kafka's scripts add this variable too.
    if let Some(more) = std::env::var_os("CLASSPATH").filter(|more| !more.is_empty()) {
        path.push(":");
        path.push(more);
    }

    Ok(path)
}

fn find_java_binary() -> anyhow::Result<PathBuf> {
    if let Some(home) = std::env::var_os("JAVA_HOME").filter(|home| !home.is_empty()) {
        let java = Path::new(&home).join("bin/java");
        ensure!(
            java.is_file(),
            "{LIBS_KEY} needs Java, but there is no {}; correct JAVA_HOME",
            java.display()
        );
        return Ok(java);
    }
    let path = std::env::var_os("PATH").unwrap_or_default();
    let found = std::env::split_paths(&path)
        .map(|folder| folder.join("java"))
        .find(|java| java.is_file());
    found.with_context(|| {
        format!("{LIBS_KEY} needs Java, but PATH has no java; install it, or set JAVA_HOME")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings_error(mode: Mode, more: &str) -> Option<String> {
        let usual = "bootstrap.servers=b:1 key.converter=Json value.converter=Json \
                     offset.storage.file.filename=f group.id=g config.storage.topic=c \
                     offset.storage.topic=o status.storage.topic=s";
        let pairs = usual
            .split(' ')
            .chain(more.split(' '))
            .filter_map(|pair| pair.split_once('='));
        let given: Properties = pairs
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .collect();
        let worker = WorkerConfig::new(mode, without_keys_of_child(&given), &is_java_key, false)
            .expect("a worker");
        JavaSettings::new(&worker, &given, |_| false)
            .err()
            .map(|error| format!("{error:#}"))
    }

    #[test]
    fn invalid_java_settings_fail_at_startup() {
        for (more, reason) in [
            ("java.kafka.libs=/ java.url=http://a", "remove one of them"),
            ("java.kafka.libs=src", "has no connect-runtime"),
            (
                "java.kafka.libs=/no/such/folder",
                "cannot read /no/such/folder",
            ),
            (
                "java.kafka.libs=src java.worker.listeners=http://:1",
                "java.worker.listeners cannot be set",
            ),
            ("java.url=a:8083", "expected a URL"),
            ("java.url=http://u:p@a", "has a login"),
            ("java.url=http://a java.user=u", "together with"),
            (
                "java.url=http://a java.ssl.truststore.location=t",
                "with https://",
            ),
            ("java.group.id=g", "set that key"),
            (
                "java.url=http://a java.group.id=g",
                "this worker's own group",
            ),
        ] {
            assert!(
                settings_error(Mode::Distributed, more).is_some_and(|said| said.contains(reason)),
                "{more}"
            );
        }

        assert!(
            settings_error(Mode::Standalone, "java.kafka.libs=src")
                .is_some_and(|said| said.contains("needs a distributed worker"))
        );

        for more in [
            "plugin.path=/plugins",
            "java.kafka.libs= java.url= java.user=",
            "java.url=http://a,https://b/connect/",
        ] {
            assert_eq!(settings_error(Mode::Standalone, more), None, "{more}");
        }
    }
}
