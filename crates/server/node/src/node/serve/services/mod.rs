//! `ottla serve --with NAME`: co-located services, which start after the node and stop before it.
//! [`choice`] parses the option, and [`supervisor`] keeps each process running.
//!
//! Invariant: a service shares no descriptor, thread or memory with the broker.

mod choice;
mod supervisor;

use std::collections::BTreeMap;
use std::io::Write;

use anyhow::{Context, anyhow};
use ottla_security::acl::{ALLOW_EVERYONE_IF_NO_ACL_FOUND, SUPER_USERS};
use ottla_security::certificates::{ADMIN, Directory};
use ottla_security::internal::NODE_USER;
use ottla_service::cluster_users::with_user_credentials;
use ottla_service::colocated::{Security, ServiceContext};
use ottla_service::loggers::LogFormat;
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::{Duration, Instant};

pub(super) use self::choice::{ChosenService, add_option, choose, has_registry, take_from_file};
use ottla_log::metadata::config::container::IN_CONTAINER_ENV;
use ottla_wire::common::properties;

use self::supervisor::Supervisor;
use super::own_registry;

/// The shutdown timeouts per service and for all services together.
const STOP_TIMEOUT: Duration = Duration::from_secs(15);
const TOTAL_STOP_TIMEOUT: Duration = Duration::from_secs(25);

/// The node's settings that co-located services need.
pub(super) struct Host<'a> {
    pub(super) bootstrap_servers: &'a str,
    /// The certificates of `--secure`.
    pub(super) certificates: Option<&'a Directory>,
    pub(super) properties: &'a BTreeMap<String, String>,
    pub(super) json_log: bool,
}

struct SupervisedService {
    /// Requests a stop, with the deadline at which the process is killed.
    stop: oneshot::Sender<Instant>,
    supervisor: JoinHandle<()>,
}

#[derive(Default)]
pub(super) struct RunningServices {
    services: Vec<SupervisedService>,
    ready_lines: Vec<String>,
    /// The supervisors' runtime, and its shutdown signal.
    thread: Option<(Handle, oneshot::Sender<()>)>,
}

impl RunningServices {
    pub(super) async fn start(
        &mut self,
        chosen: &[ChosenService],
        host: Host<'_>,
    ) -> anyhow::Result<()> {
        let mut shared = ServiceContext {
            bootstrap_servers: host.bootstrap_servers.to_owned(),
            in_container: std::env::var_os(IN_CONTAINER_ENV).is_some(),
            ..ServiceContext::default()
        };
        let format = if host.json_log {
            LogFormat::Json
        } else {
            LogFormat::Text
        };
        // Spawn all processes at once. Each then waits for its signal to start serving.
        let mut turns = Vec::new();
        for service in chosen {
            let ((begin, begun), (told, ready), (stop, stopped)) =
                (oneshot::channel(), oneshot::channel(), oneshot::channel());
            let supervisor = self
                .runtime()?
                .spawn(Supervisor::new(service.colocated.name, format).run(begun, told, stopped));
            self.services.push(SupervisedService { stop, supervisor });
            turns.push((service, begin, ready));
        }
        for (service, begin, ready) in turns {
            let (name, (listen, taken)) =
                (service.colocated.name, service.place(shared.in_container));
            let security = host
                .certificates
                .map(|directory| security(directory, host.properties))
                .transpose()?;
            let _ = begin.send(ServiceContext {
                listen,
                security: security.clone(),
                properties: service.properties.clone(),
                ..shared.clone()
            });
            let ready = ready
                .await
                .context("the service supervisor thread exited")?
                .map_err(|problem| anyhow!("{name}: {problem}"))?;
            let note = taken
                .map(|port| format!(" (a free port, because {port} is taken)"))
                .unwrap_or_default();
            self.ready_lines.push(ready.line + &note);
            shared.siblings.insert(name.to_owned(), ready.url);
            shared.sibling_topics.extend(ready.topics);
            if let Some(url) = shared
                .sibling(name)
                .filter(|_| name == own_registry::SERVICE)
            {
                own_registry::publish_settings(url, security.as_ref());
            }
        }
        if let Some(directory) = host.certificates {
            // Clients reach a service that listens on all addresses under the broker's name.
            let broker = host
                .bootstrap_servers
                .split(',')
                .next()
                .and_then(|address| address.rsplit_once(':'));
            let advertised = format!("://{}:", broker.map_or("localhost", |(name, _)| name));
            for url in shared.siblings.values_mut() {
                *url = url
                    .replace("://0.0.0.0:", &advertised)
                    .replace("://[::]:", &advertised);
            }
            shared.siblings.retain(|_, url| url.starts_with("https://"));
            let node_id = host.properties.get("node.id").map_or("", String::as_str);
            directory.set_services(node_id, shared.siblings)?;
        }
        Ok(())
    }

    /// Returns the supervisors' runtime. It has a dedicated thread, because Linux kills the child
    /// processes when their parent thread exits, and a hung disk or busy broker must not block it.
    fn runtime(&mut self) -> anyhow::Result<Handle> {
        if let Some((handle, _)) = &self.thread {
            return Ok(handle.clone());
        }
        let runtime = Builder::new_current_thread()
            .enable_all()
            .build()
            .context("cannot start the runtime")?;
        let (handle, (end, ended)) = (runtime.handle().clone(), oneshot::channel());
        std::thread::Builder::new()
            .name("services".to_owned())
            .spawn(move || runtime.block_on(ended))
            .context("cannot start a thread")?;
        Ok(self.thread.insert((handle, end)).0.clone())
    }

    pub(super) fn print_ready(&self) {
        for line in &self.ready_lines {
            let _ = writeln!(std::io::stdout(), "{line}");
        }
    }

    pub(super) async fn stop(self) {
        let latest = Instant::now() + TOTAL_STOP_TIMEOUT;
        for SupervisedService { stop, supervisor } in self.services.into_iter().rev() {
            let _ = stop.send(latest.min(Instant::now() + STOP_TIMEOUT));
            let _ = supervisor.await;
        }
    }
}

/// Returns a service's security settings: the node's certificate and identity.
fn security(directory: &Directory, node: &BTreeMap<String, String>) -> anyhow::Result<Security> {
    let file = directory.user_folder(ADMIN).join("client.properties");
    let bytes = std::fs::read(&file).with_context(|| format!("cannot read {}", file.display()))?;
    let client = properties::read(&bytes)?.properties;
    // An overridden list of PLAIN users may have only the administrator.
    let lists = |user: &str| {
        node.iter().any(|(key, list)| {
            key.ends_with(".plain.sasl.jaas.config") && list.contains(&format!("user_{user}"))
        })
    };
    let user = if lists(ADMIN) && !lists(NODE_USER) {
        ADMIN
    } else {
        NODE_USER
    };
    let password = directory
        .password(user)
        .with_context(|| format!("{user} has no password"))?
        .clone();
    let client = with_user_credentials(&client, user, &password, "PLAIN");
    let mut tls = properties::parse(&directory.node_security())?;
    let rule = |key: &str| Some((key.to_owned(), node.get(key).or(tls.get(key))?.clone()));
    let mut rules = BTreeMap::new();
    rules.extend(
        [SUPER_USERS, ALLOW_EVERYONE_IF_NO_ACL_FOUND]
            .into_iter()
            .filter_map(rule),
    );
    tls.retain(|key, _| key.starts_with("ssl.keystore.") || key.starts_with("ssl.truststore."));
    Ok(Security {
        client,
        tls,
        rules,
        user: user.to_owned(),
        password,
    })
}
