//! `ottla serve --with NAME`: co-located services, which start after the node and stop before it.
//! [`choice`] parses the option, [`security`] derives what they inherit from the node, and
//! [`supervisor`] keeps each process running.
//!
//! Invariant: a service shares no descriptor, thread or memory with the broker.
//! Invariant: only a service's settings and ports can stop the node.

mod choice;
mod security;
mod supervisor;

use std::collections::BTreeMap;
use std::io::Write;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context, anyhow};
use ottla_control_plane::config::BrokerConfig;
use ottla_security::certificates::Directory;
use ottla_service::colocated::ServiceContext;
use ottla_service::loggers::LogFormat;
use ottla_wire::protocol::service_report::State;
use tokio::runtime::{Builder, Handle};
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;
use tokio::time::{Duration, Instant, timeout_at};

pub(super) use self::choice::{
    ChosenService, add_listed, add_option, choose, has_registry, take_from_file,
};
use ottla_log::metadata::config::container::IN_CONTAINER_ENV;

use self::supervisor::Supervisor;
use super::own_registry;
use crate::service_states;

/// The shutdown timeouts per service and for all services together.
const STOP_TIMEOUT: Duration = Duration::from_secs(15);
const TOTAL_STOP_TIMEOUT: Duration = Duration::from_secs(25);
/// How long the node's ready line waits for services that have not failed. A service may be waiting
/// for a broker that is started only after that line.
const READY_TIMEOUT: Duration = Duration::from_secs(20);

/// The node's settings that co-located services need.
pub(super) struct Host<'a> {
    /// The addresses of the first listener.
    pub(super) bootstrap_servers: &'a str,
    /// The address of each listener by its name. It is empty if there is only one listener.
    pub(super) addresses: &'a BTreeMap<String, String>,
    /// The certificates of `--secure`.
    pub(super) certificates: Option<&'a Directory>,
    pub(super) config: &'a BrokerConfig,
    pub(super) json_log: bool,
}

/// Lists the services as starting. Call it before the node serves, or `ottla health` misses them.
pub(super) fn report_starting(chosen: &[ChosenService]) {
    for service in chosen {
        service_states::set_state(service.colocated.name, State::Starting);
    }
}

/// Returns the host of the first `HOST:PORT` in a list.
fn first_host(addresses: &str) -> &str {
    let first = addresses
        .split(',')
        .next()
        .and_then(|address| address.rsplit_once(':'));
    first.map_or("localhost", |(host, _)| host)
}

/// Replaces a URL's wildcard address with a host.
fn with_host(url: &str, host: &str) -> String {
    let host = format!("://{host}:");
    url.replace("://0.0.0.0:", &host).replace("://[::]:", &host)
}

struct SupervisedService {
    /// Requests a stop, with the deadline at which the process is killed.
    stop: oneshot::Sender<Instant>,
    supervisor: JoinHandle<()>,
}

#[derive(Default)]
pub(super) struct RunningServices {
    services: Vec<SupervisedService>,
    is_stopping: Arc<AtomicBool>,
    /// Each service's ready line, and a note to append to it.
    ready_lines: Vec<(watch::Receiver<Option<String>>, String)>,
    /// The supervisors' runtime, and its shutdown signal.
    thread: Option<(Handle, oneshot::Sender<()>)>,
}

impl RunningServices {
    /// Returns when every service is ready or has failed once, or after [`READY_TIMEOUT`]. Fails
    /// only if a service rejects its settings or cannot open its ports.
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
        let mut waiting = Vec::new();
        for service in chosen {
            let (context_sender, context_receiver) = oneshot::channel();
            let (bound_sender, bound) = oneshot::channel();
            let (stop, stopped) = oneshot::channel();
            let (line_sender, ready_line) = watch::channel(None);
            let supervisor = Supervisor::new(
                service.colocated.name,
                format,
                Arc::clone(&self.is_stopping),
            );
            let supervisor = self.runtime()?.spawn(supervisor.run(
                context_receiver,
                bound_sender,
                line_sender,
                stopped,
            ));
            self.services.push(SupervisedService { stop, supervisor });
            waiting.push((service, context_sender, bound, ready_line));
        }

        // Start them in order, because each learns the URLs of the earlier ones.
        for (service, context_sender, bound, ready_line) in waiting {
            let name = service.colocated.name;
            let (listen, taken_port) = service.free_address(shared.in_container);
            let mut context = ServiceContext {
                listen,
                properties: service.properties.clone(),
                ..shared.clone()
            };
            host.configure(service, chosen, &mut context)
                .context(name)?;

            let _ = context_sender.send(context.clone());
            let bound = bound
                .await
                .context("the service supervisor thread exited")?
                .map_err(|problem| anyhow!("{name}: {problem}"))?;

            let note = taken_port
                .map(|port| format!(" (a free port, because {port} is taken)"))
                .unwrap_or_default();
            self.ready_lines.push((ready_line, note));

            // Only a generated certificate is known to be valid for localhost.
            let url = match &context.broker_host {
                Some(broker)
                    if bound.url.starts_with("https://") && !host.has_generated_certificates() =>
                {
                    with_host(&bound.url, broker)
                }
                _ => bound.url,
            };
            shared.siblings.insert(name.to_owned(), url);
            shared.sibling_topics.extend(bound.topics);
            if name == own_registry::SERVICE
                && let Some(url) = shared.sibling(name)
            {
                own_registry::publish_settings(url, context.security.as_ref());
            }
        }

        // Under `--secure`, write the services' HTTPS URLs to each user's `client.properties`.
        if let Some(directory) = host.certificates {
            // Clients reach a service that listens on all addresses under the broker's name.
            for url in shared.siblings.values_mut() {
                *url = with_host(url, first_host(host.bootstrap_servers));
            }
            shared.siblings.retain(|_, url| url.starts_with("https://"));
            directory.set_services(&host.config.node_id.to_string(), shared.siblings)?;
        }

        let deadline = Instant::now() + READY_TIMEOUT;
        for (line, _) in &mut self.ready_lines {
            let _ = timeout_at(deadline, line.changed()).await;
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
        let handle = runtime.handle().clone();
        let (end, ended) = oneshot::channel();
        std::thread::Builder::new()
            .name("services".to_owned())
            .spawn(move || runtime.block_on(ended))
            .context("cannot start a thread")?;

        self.thread = Some((handle.clone(), end));
        Ok(handle)
    }

    /// Prints the lines of the services that are ready, and that of each other when it is.
    pub(super) fn print_ready(&mut self) {
        for (mut line, note) in std::mem::take(&mut self.ready_lines) {
            let known = line.borrow().clone();
            if let Some(text) = known {
                let _ = writeln!(std::io::stdout(), "{text}{note}");
                continue;
            }

            tokio::spawn(async move {
                let text = line
                    .wait_for(Option::is_some)
                    .await
                    .map(|text| text.clone());
                if let Ok(Some(text)) = text {
                    let _ = writeln!(std::io::stdout(), "{text}{note}");
                }
            });
        }
    }

    pub(super) async fn stop(self) {
        self.is_stopping.store(true, Ordering::Relaxed);

        let latest = Instant::now() + TOTAL_STOP_TIMEOUT;
        for SupervisedService { stop, supervisor } in self.services.into_iter().rev() {
            let _ = stop.send(latest.min(Instant::now() + STOP_TIMEOUT));
            let _ = supervisor.await;
        }
    }
}
