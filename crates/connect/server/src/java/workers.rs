//! Queries the Java workers, and caches their state.
//!
//! Invariant: a connector is reported absent only if its group's configs could be read.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use hyper::{Method, StatusCode};
use ottla_connect_api::Properties;
use ottla_connect_core::storage::{ConfigState, ConfigStore, properties};
use ottla_connect_rest::bodies::TargetState;
use ottla_connect_rest::encode_segment;
use parking_lot::Mutex;
use serde_json::Value;
use tokio::sync::{Mutex as TurnLock, OwnedMutexGuard, watch};
use tokio::time::timeout;

use super::log::LogSecrets;
use super::port::{JavaClient, Unavailable, is_addressable};
use super::settings::{ChildSettings, JavaSettings};

/// The read timeout. Short, because a read delays the listing of native connectors too.
const READ_TIMEOUT: Duration = Duration::from_secs(10);
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a change waits for a worker that is starting, or for the configs.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(45);

type Result<T, E = Unavailable> = std::result::Result<T, E>;
type Connectors = BTreeMap<String, JavaConnector>;

#[derive(Clone)]
pub(super) enum LinkState {
    /// The worker is starting and should respond soon.
    Starting(Unavailable),
    Up(Arc<JavaClient>),
    Down(Unavailable),
}

#[derive(Clone)]
pub(crate) struct JavaConnector {
    /// Includes unmasked passwords.
    pub(crate) config: Properties,
    pub(crate) task_count: u32,
    /// `source`, `sink` or `unknown`.
    pub(crate) kind: &'static str,
    /// Known only when read from the config topic.
    pub(crate) target_state: Option<TargetState>,
}

impl JavaConnector {
    fn from_info(info: &Value) -> Option<JavaConnector> {
        let task_count = info["tasks"]
            .as_array()
            .map_or(0, |tasks| u32::try_from(tasks.len()).unwrap_or(u32::MAX));
        let kind = ["source", "sink"]
            .into_iter()
            .find(|kind| info["type"] == *kind)
            .unwrap_or("unknown");
        Some(JavaConnector {
            config: properties(&info["config"])?,
            task_count,
            kind,
            target_state: None,
        })
    }
}

#[derive(Default)]
struct CachedState {
    connectors: Option<Connectors>,
    plugins: Option<Value>,
    /// The password keys of each class.
    passwords: BTreeMap<String, BTreeSet<String>>,
    /// Set after a read times out. Further reads fail fast until a poll succeeds.
    is_silent: bool,
    failures: u64,
}

pub(crate) struct JavaWorkers {
    pub(super) settings: JavaSettings,
    link: watch::Sender<LinkState>,
    /// The config topic of a child's group. It is `None` before the first attempt to open it.
    configs: watch::Sender<Option<Result<Arc<ConfigStore>>>>,
    memory: Mutex<CachedState>,
    pub(super) log_secrets: Arc<LogSecrets>,
    turns: Mutex<BTreeMap<String, Weak<TurnLock<()>>>>,
}

impl JavaWorkers {
    pub(crate) fn new(settings: JavaSettings) -> JavaWorkers {
        let link = match &settings {
            JavaSettings::Child(_) => LinkState::Starting(Unavailable::starting()),
            JavaSettings::Existing { port, .. } => LinkState::Up(Arc::clone(port)),
        };
        let (configs, memory, log_secrets, turns) = Default::default();
        JavaWorkers {
            settings,
            link: watch::Sender::new(link),
            configs,
            memory,
            log_secrets,
            turns,
        }
    }

    fn child(&self) -> Option<&ChildSettings> {
        if let JavaSettings::Child(child) = &self.settings {
            Some(child)
        } else {
            None
        }
    }

    /// Returns whether the Java worker is a child process, which shares our offsets topic.
    pub(crate) fn is_child(&self) -> bool {
        self.child().is_some()
    }

    pub(crate) fn group(&self) -> Option<&str> {
        match &self.settings {
            JavaSettings::Child(child) => child.properties.get("group.id").map(String::as_str),
            JavaSettings::Existing { group, .. } => group.as_deref(),
        }
    }

    pub(crate) fn topics(&self) -> Vec<(String, String)> {
        self.child()
            .into_iter()
            .flat_map(|child| {
                [
                    (&child.configs, "config.storage.topic"),
                    (&child.statuses, "status.storage.topic"),
                ]
            })
            .map(|(topic, key)| (topic.name.clone(), key.to_owned()))
            .collect()
    }

    /// Returns the converter keys whose defaults may differ on the Java workers.
    pub(crate) fn uncertain_converters(&self) -> Vec<&'static str> {
        let Some(child) = self.child() else {
            return vec!["key.converter", "value.converter"];
        };
        let is_overridden = |converter: &&str| {
            child
                .overridden
                .iter()
                .any(|key| key.starts_with(converter))
        };
        ["key.converter", "value.converter", "header.converter"]
            .into_iter()
            .filter(is_overridden)
            .collect()
    }

    pub(crate) fn providers(&self) -> impl Iterator<Item = &str> {
        self.child()
            .and_then(|child| child.properties.get("config.providers"))
            .into_iter()
            .flat_map(|all| all.split(','))
            .map(str::trim)
    }

    pub(crate) fn child_id(&self) -> Option<String> {
        Some(
            self.port()
                .ok()
                .filter(|_| self.is_child())?
                .urls
                .first()?
                .trim_start_matches("https://")
                .to_owned(),
        )
    }

    pub(super) fn set_link(&self, link: LinkState) {
        self.link.send_replace(link);
        // Clear cached plugin data, because the jars may change before the next start.
        let mut memory = self.memory.lock();
        memory.passwords.clear();
        memory.is_silent = false;
    }

    pub(super) fn set_configs(&self, configs: Result<Arc<ConfigStore>>) {
        self.configs.send_replace(Some(configs));
    }

    pub(super) fn count_failure(&self) {
        self.memory.lock().failures += 1;
    }

    /// Returns the number of unexpected child exits.
    pub(crate) fn failures(&self) -> u64 {
        self.memory.lock().failures
    }

    /// Locks a connector name against concurrent changes through this worker.
    pub(crate) async fn turn(&self, name: &str) -> OwnedMutexGuard<()> {
        let turn = {
            let mut turns = self.turns.lock();
            turns.retain(|_, turn| turn.strong_count() > 0);
            let turn = turns.get(name).and_then(Weak::upgrade).unwrap_or_default();
            turns.insert(name.to_owned(), Arc::downgrade(&turn));
            turn
        };
        turn.lock_owned().await
    }

    fn port(&self) -> Result<Arc<JavaClient>> {
        match &*self.link.borrow() {
            LinkState::Up(port) => Ok(Arc::clone(port)),
            LinkState::Starting(reason) | LinkState::Down(reason) => Err(reason.clone()),
        }
    }

    /// Sends a user's request, first waiting for a starting child.
    pub(crate) async fn send(
        &self,
        method: &Method,
        target: &str,
        body: &Value,
    ) -> Result<(StatusCode, Value)> {
        let _ = timeout(
            CHANGE_TIMEOUT,
            self.link
                .subscribe()
                .wait_for(|link| !matches!(link, LinkState::Starting(_))),
        )
        .await;
        self.port()?.send(method, target, body).await
    }

    /// Sends a GET request with a short timeout.
    pub(crate) async fn read(&self, target: &str) -> Result<(StatusCode, Value)> {
        self.with_read_timeout(self.port()?.send(&Method::GET, target, &Value::Null))
            .await
    }

    async fn with_read_timeout<T>(&self, reading: impl Future<Output = Result<T>>) -> Result<T> {
        let is_silent = self.memory.lock().is_silent;
        if is_silent {
            Err(timeout_error())
        } else {
            self.run_with_timeout(reading).await
        }
    }

    async fn run_with_timeout<T>(&self, reading: impl Future<Output = Result<T>>) -> Result<T> {
        let answer = timeout(READ_TIMEOUT, reading).await;
        self.memory.lock().is_silent = answer.is_err();
        answer.map_err(|_| timeout_error())?
    }

    /// Refreshes the connector list, even after a timeout.
    pub(super) async fn poll(&self) -> Result<()> {
        let result = self.run_with_timeout(self.fetch_connectors()).await;
        if result.is_err() {
            self.memory.lock().passwords.clear();
        }
        if let (true, Ok(port)) = (result == Err(timeout_error()), self.port()) {
            port.rotate_urls();
        }
        result
    }

    /// Replaces the cached connector list with the one that the Java workers report.
    async fn fetch_connectors(&self) -> Result<()> {
        let port = self.port()?;
        let mut connectors = list_connectors(&port).await?;
        // A starting worker lists only the connectors that it has read so far.
        let has_all = self
            .memory
            .lock()
            .connectors
            .as_ref()
            .is_some_and(|known| known.keys().all(|name| connectors.contains_key(name)));
        if !has_all {
            port.has_started().await?;
            connectors = list_connectors(&port).await?;
        }
        self.memory.lock().connectors = Some(connectors);
        Ok(())
    }

    /// Caches a connector's info. `None` means that it does not exist.
    pub(crate) fn remember(&self, name: &str, info: Option<&Value>) {
        if let Some(known) = &mut self.memory.lock().connectors {
            match info.and_then(JavaConnector::from_info) {
                Some(connector) => known.insert(name.to_owned(), connector),
                None => known.remove(name),
            };
        }
    }

    fn cached_connector(&self, name: &str) -> Option<JavaConnector> {
        self.memory.lock().connectors.as_ref()?.get(name).cloned()
    }

    async fn store(&self) -> Result<Arc<ConfigStore>> {
        let _ = timeout(
            CHANGE_TIMEOUT,
            self.configs.subscribe().wait_for(Option::is_some),
        )
        .await;
        self.configs
            .borrow()
            .clone()
            .unwrap_or_else(|| Err(config_topic_error()))
    }

    fn stored_connector(&self, configs: &ConfigState, name: &str) -> Option<JavaConnector> {
        let stored = configs.connectors.get(name)?;
        let target_state = Some(configs.target_state(name));
        let kind = self
            .memory
            .lock()
            .connectors
            .as_ref()
            .and_then(|known| known.get(name))
            .map_or("unknown", |known| known.kind);
        Some(JavaConnector {
            config: stored.config.clone(),
            task_count: stored.task_count(),
            kind,
            target_state,
        })
    }

    /// Returns the connectors, falling back to the cached list.
    pub(crate) async fn connectors(&self) -> Result<Connectors> {
        if !self.is_child() {
            let asked = self.with_read_timeout(self.fetch_connectors()).await;
            return self
                .memory
                .lock()
                .connectors
                .clone()
                .ok_or_else(|| asked.err().unwrap_or_else(timeout_error));
        }
        let store = self.store().await?;
        let _ = timeout(CATCH_UP_TIMEOUT, store.refresh()).await;
        let configs = store.snapshot();
        Ok(configs
            .connectors
            .keys()
            .filter_map(|name| Some((name.clone(), self.stored_connector(&configs, name)?)))
            .collect())
    }

    /// Returns a connector from the cache.
    pub(crate) fn known(&self, name: &str) -> Option<JavaConnector> {
        if !self.is_child() {
            return self.cached_connector(name);
        }
        let store = self.configs.borrow().clone()?.ok()?;
        self.stored_connector(&store.snapshot(), name)
    }

    /// Looks up a connector in the latest state of the Java group, rather than in the cache alone.
    pub(crate) async fn find(&self, name: &str) -> Result<Option<JavaConnector>> {
        if self.is_child() {
            let refreshed = timeout(CHANGE_TIMEOUT, self.store().await?.refresh())
                .await
                .map_err(|_| config_topic_error())?;
            refreshed
                .map_err(|cause| Unavailable(format!("Java's connectors are unknown: {cause}")))?;
            return Ok(self.known(name));
        }
        if !is_addressable(name) {
            // The name cannot appear in a URL path, so look for it in the full list.
            return self.poll().await.map(|()| self.cached_connector(name));
        }
        let info = timeout(READ_TIMEOUT, self.port()?.info(name))
            .await
            .map_err(|_| timeout_error())??;
        self.remember(name, info.as_ref());
        Ok(info.as_ref().and_then(JavaConnector::from_info))
    }

    /// Returns all plugins, falling back to the cached list.
    pub(crate) async fn plugins(&self) -> Result<Value> {
        const TARGET: &str = "/connector-plugins?connectorsOnly=false";
        let cached = self.memory.lock().plugins.clone();
        let answer = if cached.is_some() {
            self.read(TARGET).await
        } else {
            self.send(&Method::GET, TARGET, &Value::Null).await
        };
        match answer {
            Ok((StatusCode::OK, plugins)) => Ok(self.memory.lock().plugins.insert(plugins).clone()),
            Ok((status, _)) => cached.ok_or_else(|| {
                Unavailable(format!(
                    "Java's worker answers with HTTP {status} when asked for plugins"
                ))
            }),
            Err(reason) => cached.ok_or(reason),
        }
    }

    pub(crate) async fn has_plugin(&self, class: &str) -> Result<bool> {
        let (status, _) = self
            .send(&Method::GET, &path_of_plugin(class), &Value::Null)
            .await?;
        // A server error means that the plugin exists but failed to describe itself.
        Ok(!status.is_client_error())
    }

    /// Returns a plugin's password keys, or `None` if the Java worker does not report them.
    pub(super) async fn passwords(&self, class: &str) -> Option<BTreeSet<String>> {
        if let Some(known) = self.memory.lock().passwords.get(class) {
            return Some(known.clone());
        }
        let (StatusCode::OK, Value::Array(keys)) = self.read(&path_of_plugin(class)).await.ok()?
        else {
            return None;
        };
        let passwords = keys
            .iter()
            .filter(|key| key["type"] == "PASSWORD")
            .filter_map(|key| key["name"].as_str());
        let passwords: BTreeSet<String> = passwords.map(str::to_owned).collect();
        self.memory
            .lock()
            .passwords
            .insert(class.to_owned(), passwords.clone());
        Some(passwords)
    }
}

async fn list_connectors(port: &JavaClient) -> Result<Connectors> {
    let all = port.get("/connectors?expand=info").await?;
    let all = all.as_object().ok_or_else(|| {
        Unavailable("Java's worker returned no connector list; check java.url".to_owned())
    })?;
    Ok(all
        .iter()
        .filter_map(|(name, expanded)| {
            Some((name.clone(), JavaConnector::from_info(&expanded["info"])?))
        })
        .collect())
}

fn path_of_plugin(class: &str) -> String {
    format!("/connector-plugins/{}/config", encode_segment(class.trim()))
}

fn timeout_error() -> Unavailable {
    Unavailable(format!(
        "Java's worker has not answered within {} seconds",
        READ_TIMEOUT.as_secs()
    ))
}

fn config_topic_error() -> Unavailable {
    Unavailable(
        "Java's connectors are unknown, because their config topic cannot be read; check the \
         brokers"
            .to_owned(),
    )
}
