//! `ottla serve --nodes 3`: runs a local cluster. Each node has its own process and properties
//! file, so it can be killed and restarted as in production.
//!
//! The nodes run in combined mode. The quorum is static, because ports may change on restart.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::thread;
use std::time::Duration;

use anyhow::{Context, bail};
use ottla_control_plane::config::schema_validation::REGISTRY_URL;
use ottla_log::metadata::format::{Formatting, NewDirectory, serve_bootstrap_records};
use ottla_log::storage::fs;
use ottla_log::storage::meta_properties::MetaProperties;
use ottla_service::ports::ChildPorts;
use ottla_service::signals::StopSignals;
use ottla_sys::process;
use ottla_wire::common::escape::shell_word;
use ottla_wire::common::properties;
use ottla_wire::common::random::Random;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::service_report;
use tokio::io::AsyncWriteExt;
use tokio::process::ChildStdin;
use tokio::sync::mpsc::{self, UnboundedReceiver, UnboundedSender};

use super::command_line::{MAX_NODES, Options};
use super::secure::SecureSetup;
use super::services::{Host, RunningServices, has_registry};
use super::{own_registry, remote, secure_properties, stays_secure};
use crate::node::missing_disk;
use crate::service_states;

/// How long to wait for a node to exit before stopping the next one.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);

/// A node prints this line before its ready line if admin's generated password no longer works.
pub(super) const ADMIN_PASSWORD_CHANGED: &str = "admin password changed";

/// A node of the cluster before its process runs.
struct PlannedNode {
    id: u16,
    client_port: u16,
    controller_port: u16,
    /// Holds the node's properties file and its data.
    folder: PathBuf,
}

impl PlannedNode {
    fn properties_file(&self) -> PathBuf {
        self.folder.join("server.properties")
    }

    fn data(&self) -> PathBuf {
        self.folder.join("data")
    }
}

/// A lifecycle event of a node's process.
enum Event {
    AdminPasswordChanged,
    Ready { id: u16, line: String },
    Ended { id: u16, status: ExitStatus },
}

/// Runs a cluster of `count` nodes until a shutdown signal arrives or all nodes have exited.
pub(super) fn run(options: &Options, count: u16, temporary: Option<&Path>) -> anyhow::Result<()> {
    let dir = options.cluster_dir(temporary)?;
    let existing = existing_nodes(&dir)?;
    if existing != 0 && existing != count {
        bail!(
            "{} holds a cluster of {existing} nodes: start it with --nodes {existing}, or a new \
             one with --data DIR",
            dir.display()
        );
    }

    let data: Vec<PathBuf> = (1..=count)
        .map(|id| dir.join(format!("node-{id}/data")))
        .collect();
    if !options.expects_no_data() {
        missing_disk::check(&data, missing_disk::NEW_CLUSTER_HINT)?;
    }

    fs::create_dir_all(&dir).with_context(|| format!("cannot create {}", dir.display()))?;
    let lock = fs::open_or_create(&dir.join(".lock"))
        .with_context(|| format!("cannot write in {}", dir.display()))?;
    if lock.try_lock().is_err() {
        bail!("the cluster in {} runs already", dir.display());
    }

    let (host, first_port) = options.cluster_address()?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context("cannot start the runtime")?;

    // Held until the cluster stops, so that a node that is restarted by hand still has its ports.
    let reserved;
    let ports = if first_port == 0 {
        reserved = runtime
            .block_on(ChildPorts::reserve(&host, count * 2))
            .with_context(|| format!("cannot listen on {host}"))?;
        reserved.ports.clone()
    } else {
        (first_port..).take(usize::from(count) * 2).collect()
    };

    let (client_ports, controller_ports) = ports.split_at(usize::from(count));
    let nodes: Vec<PlannedNode> = (1..=count)
        .zip(client_ports.iter().zip(controller_ports))
        .map(|(id, (&client_port, &controller_port))| PlannedNode {
            id,
            client_port,
            controller_port,
            folder: dir.join(format!("node-{id}")),
        })
        .collect();

    for node in &nodes {
        stays_secure::check_cluster_node(options, &dir, &node.data(), &node.properties_file())?;
    }
    let tiering = prepare_remote(options, &dir, &data, existing == 0)?;
    let secured = options
        .secure
        .then(|| SecureSetup::cluster(options, &dir, &host, &data))
        .transpose()?;
    let security = secured.as_ref().map(|secured| {
        secure_properties::defaults(&secured.directory.server_folder(), &options.overridden())
    });
    format(&nodes, options.ephemeral)?;

    let services = service_states::all();
    let names: Vec<&str> = services.iter().map(|service| &*service.name).collect();
    let expected = (!names.is_empty()).then(|| (service_states::EXPECTED_KEY, names.join(",")));

    let certificates = secured.as_ref().map(SecureSetup::path);
    for node in &nodes {
        stays_secure::update_marker(options, &node.data(), certificates.as_deref())?;
        let lines = node_properties(node, &nodes, options.listener_name(), &host)
            .into_iter()
            .chain(expected.clone())
            .map(|(key, value)| (key.to_owned(), value))
            .chain(tiering.clone())
            .map(|(key, value)| format!("{key}={}\n", value.replace('\\', r"\\")));
        let text: String = lines.chain(security.clone()).collect();
        fs::write(&node.properties_file(), text.as_bytes())
            .with_context(|| format!("cannot write {}", node.properties_file().display()))?;
    }

    runtime.block_on(supervise(options, &nodes, &dir, secured.as_ref()))
}

/// Checks the object store once for all nodes, and returns the properties implied by `--remote`.
fn prepare_remote(
    options: &Options,
    dir: &Path,
    data: &[PathBuf],
    is_new: bool,
) -> anyhow::Result<BTreeMap<String, String>> {
    let url = options.remote.as_deref();
    let mut added = BTreeMap::new();
    if let Some(url) = url {
        remote::add_properties(url, &mut added);
    }

    let mut properties = added.clone();
    properties.extend(options.overridden());

    let start = remote::RemoteStartup {
        url,
        properties: &properties,
        dir,
    };
    if start.check()? {
        // The settings of the store may refer to secrets in files or variables.
        let mut store_settings = properties.clone();
        store_settings
            .retain(|key, _| key.starts_with("rsm.config.") || key.starts_with("config.providers"));
        let resolved = super::parse_config(&store_settings)?;
        let resolved_start = remote::RemoteStartup {
            properties: resolved.originals(),
            ..start
        };
        resolved_start
            .check_store_access(data, is_new)
            .context("--remote")?;
    }

    start.update_marker()?;
    Ok(added)
}

/// Starts the node processes, reports when all are ready, and finally stops them one at a time.
async fn supervise(
    options: &Options,
    nodes: &[PlannedNode],
    dir: &Path,
    secured: Option<&SecureSetup>,
) -> anyhow::Result<()> {
    let mut stop = StopSignals::new(options.until_stdin_ends)?;
    let (event_sender, mut events) = mpsc::unbounded_channel();
    let mut running = BTreeMap::new();
    for node in nodes {
        running.insert(node.id, start(options, node, &event_sender)?);
    }

    let mut addresses = BTreeMap::new();
    let mut services = RunningServices::default();
    let mut is_admin_password_changed = false;
    let result = loop {
        let event = tokio::select! {
            event = events.recv() => event.context("all nodes have ended")?,
            () = stop.received() => break Ok(()),
        };

        match event {
            Event::AdminPasswordChanged => is_admin_password_changed = true,
            Event::Ready { id, line } => {
                // The line begins with `ottla ready on HOST:PORT`.
                addresses.insert(id, line.split(' ').nth(3).unwrap_or_default().to_owned());
                if addresses.len() != nodes.len() {
                    continue;
                }

                let servers: Vec<&str> = addresses.values().map(String::as_str).collect();
                let servers = servers.join(",");
                let starting = start_services(&mut services, options, &nodes[0], &servers, secured);
                let started = tokio::select! {
                    biased;
                    started = starting => started,
                    () = stop.received() => break Ok(()),
                };
                if let Err(error) = started.and_then(|()| share_registry(options, nodes)) {
                    break Err(error);
                }

                let _ = writeln!(
                    std::io::stdout(),
                    "ottla ready on {servers} ({} nodes, data in {})",
                    nodes.len(),
                    dir.display()
                );
                if let Some(secured) = secured {
                    secured.print_how_to_connect(&servers, is_admin_password_changed);
                }
                services.print_ready();
            }
            Event::Ended { id, status } => {
                running.remove(&id);
                // Without this node, the cluster would never be reported as ready.
                if !addresses.contains_key(&id) {
                    break Err(anyhow::anyhow!("node {id} failed to start ({status})"));
                }

                let node = &nodes[usize::from(id) - 1];
                let file = shell_word(&node.properties_file().to_string_lossy());
                let again = format!("start it again with: ottla serve --config {file}");
                let _ = writeln!(std::io::stderr(), "node {id} has ended ({status}); {again}");

                // The services must outlast a rolling restart, which replaces every child process.
                if running.is_empty()
                    && (options.services.is_empty() || !is_any_listening(&addresses).await)
                {
                    bail!(
                        "all nodes have ended; run this command again to start the whole cluster"
                    );
                }
            }
        }
    };

    services.stop().await;
    stop_sequentially(running, &mut events).await;
    result
}

/// Returns whether a node that was started by hand has taken over one of these addresses.
async fn is_any_listening(addresses: &BTreeMap<u16, String>) -> bool {
    for address in addresses.values() {
        if tokio::net::TcpStream::connect(address).await.is_ok() {
            return true;
        }
    }
    false
}

/// Starts the services with the settings of one node, whose security is that of all nodes.
async fn start_services(
    services: &mut RunningServices,
    options: &Options,
    node: &PlannedNode,
    bootstrap_servers: &str,
    secured: Option<&SecureSetup>,
) -> anyhow::Result<()> {
    let mut all = properties::read(&std::fs::read(node.properties_file())?)?.properties;
    all.extend(options.overridden());

    let addresses = BTreeMap::new();
    let config = super::parse_config(&all)?;
    let host = Host {
        bootstrap_servers,
        addresses: &addresses,
        certificates: secured.map(|secured| &secured.directory),
        config: &config,
        json_log: options.json_log,
    };
    services.start(&options.services, host).await
}

/// Points schema validation at the co-located registry, unless another registry is configured.
fn share_registry(options: &Options, nodes: &[PlannedNode]) -> anyhow::Result<()> {
    if options.overrides(REGISTRY_URL) {
        return Ok(());
    }
    service_states::notify_subscribers();
    for file in nodes.iter().map(PlannedNode::properties_file) {
        own_registry::add_to_file(&file)
            .with_context(|| format!("cannot write {}", file.display()))?;
    }
    Ok(())
}

/// Stops the nodes one at a time, so that each can hand over partition leadership.
async fn stop_sequentially(mut running: BTreeMap<u16, u32>, events: &mut UnboundedReceiver<Event>) {
    while let Some((id, pid)) = running.pop_last() {
        let _ = process::request_stop(pid);
        let ends = async {
            while let Some(event) = events.recv().await {
                if let Event::Ended { id: ended, .. } = event {
                    running.remove(&ended);
                    if ended == id {
                        break;
                    }
                }
            }
        };
        if tokio::time::timeout(STOP_TIMEOUT, ends).await.is_err() {
            let _ = process::kill(pid);
        }
    }
}

/// Spawns a node in its own process group, so that Ctrl-C does not stop all nodes at once. The node
/// exits when this process does, because its standard input closes.
fn start(
    options: &Options,
    node: &PlannedNode,
    events: &UnboundedSender<Event>,
) -> anyhow::Result<u32> {
    let program = process::executable_path().context("cannot find the current executable")?;
    let mut command = Command::new(program);
    command
        .arg("serve")
        .arg("--config")
        .arg(node.properties_file())
        .arg("--until-stdin-ends")
        .args(options.args_for_node(node.id));
    if let Some(topics) = &options.topics {
        command.arg("--topics").arg(topics);
    }

    if options.logs_only_warnings() {
        command.env("KAFKA_LOG", "warn");
    }
    command.env(service_states::READ_STDIN_ENV, "1");
    if has_registry(&options.services) {
        command.env(own_registry::READ_STDIN_ENV, "1");
    }

    command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    process::shield_from_ctrl_c(&mut command);

    let mut child = command
        .spawn()
        .with_context(|| format!("cannot start node {}", node.id))?;
    let pid = child.id();
    let id_file = node.folder.join("process-id");
    fs::write(&id_file, format!("{pid}\n").as_bytes())
        .with_context(|| format!("cannot write {}", id_file.display()))?;

    let prefix = if options.json_log {
        String::new()
    } else {
        format!("node {} | ", node.id)
    };
    if let Some(errors) = child.stderr.take() {
        thread::spawn(move || copy_lines(errors, &prefix));
    }

    if let Some(input) = child.stdin.take() {
        tokio::spawn(send_service_states(ChildStdin::from_std(input)?));
    }

    let id = node.id;
    let events = events.clone();
    thread::spawn(move || monitor_child(id, child, &events));
    Ok(pid)
}

/// Keeps a node's standard input open, and writes service states and registry settings to it.
async fn send_service_states(mut input: ChildStdin) {
    let mut states = service_states::subscribe();
    states.mark_changed();
    while states.changed().await.is_ok() {
        let lines = service_report::to_json(&states.borrow_and_update())
            + "\n"
            + &own_registry::settings_line().unwrap_or_default();
        let _ = input.write_all(lines.as_bytes()).await;
    }
}

/// Sends events for a node's ready line and its exit.
fn monitor_child(id: u16, mut child: Child, events: &UnboundedSender<Event>) {
    if let Some(out) = child.stdout.take() {
        for line in BufReader::new(out).lines().map_while(Result::ok) {
            let _ = events.send(if line == ADMIN_PASSWORD_CHANGED {
                Event::AdminPasswordChanged
            } else {
                Event::Ready { id, line }
            });
        }
    }
    if let Ok(status) = child.wait() {
        let _ = events.send(Event::Ended { id, status });
    }
}

fn copy_lines(from: impl Read, prefix: &str) {
    for line in BufReader::new(from).lines().map_while(Result::ok) {
        let _ = writeln!(std::io::stderr(), "{prefix}{line}");
    }
}

/// Returns the number of nodes that a previous run created in `dir`.
fn existing_nodes(dir: &Path) -> anyhow::Result<u16> {
    let data = |id: u16| dir.join(format!("node-{id}/data"));
    let count = (1..=MAX_NODES).rfind(|&id| data(id).exists()).unwrap_or(0);
    // A node with missing data would be formatted as a new cluster, and two of them could form a
    // quorum.
    if let Some(lost) = (1..count).map(data).find(|data| !data.exists()) {
        let lost = lost.display();
        let dir = dir.display();
        bail!(
            "{lost} is missing, but other nodes have data: put it back, or delete {dir} to start a \
             new cluster"
        );
    }
    if count == 0 && MetaProperties::read(dir)?.is_some() {
        bail!(
            "{} holds the data of a single node: start it without --nodes, or a cluster elsewhere \
             with --data DIR",
            dir.display()
        );
    }
    Ok(count)
}

/// Formats the directories of a new cluster with a static quorum.
fn format(nodes: &[PlannedNode], is_ephemeral: bool) -> anyhow::Result<()> {
    let mut random = Random::from_entropy();
    let cluster_id = Uuid::random(&mut random).to_string();
    let bootstrap = serve_bootstrap_records(is_ephemeral, &mut random);
    for node in nodes.iter().filter(|node| !node.data().exists()) {
        let formatting = Formatting {
            cluster_id: cluster_id.clone(),
            node_id: node.id.into(),
            bootstrap: bootstrap.clone(),
            kraft_version: 0,
            voters: None,
            now_ms: ottla_wire::common::clock::SystemClock::shared().now_ms(),
        };
        formatting.write(&[NewDirectory {
            path: node.data(),
            id: Uuid::random(&mut random),
            is_metadata: true,
        }])?;
    }
    Ok(())
}

fn node_properties(
    node: &PlannedNode,
    nodes: &[PlannedNode],
    listener: &str,
    host: &str,
) -> Vec<(&'static str, String)> {
    let voters: Vec<String> = nodes
        .iter()
        .map(|node| format!("{}@{host}:{}", node.id, node.controller_port))
        .collect();
    let replicas = nodes.len().min(3).to_string();
    let in_sync = if nodes.len() > 2 { "2" } else { "1" };

    vec![
        ("process.roles", "broker,controller".to_owned()),
        ("node.id", node.id.to_string()),
        ("controller.quorum.voters", voters.join(",")),
        (
            "listeners",
            format!(
                "{listener}://{host}:{},CONTROLLER://{host}:{}",
                node.client_port, node.controller_port
            ),
        ),
        ("controller.listener.names", "CONTROLLER".to_owned()),
        ("inter.broker.listener.name", listener.to_owned()),
        ("log.dirs", node.data().display().to_string()),
        ("default.replication.factor", replicas.clone()),
        ("min.insync.replicas", in_sync.to_owned()),
        ("offsets.topic.replication.factor", replicas.clone()),
        ("transaction.state.log.replication.factor", replicas.clone()),
        ("transaction.state.log.min.isr", in_sync.to_owned()),
        ("share.coordinator.state.topic.replication.factor", replicas),
        ("share.coordinator.state.topic.min.isr", in_sync.to_owned()),
        ("group.initial.rebalance.delay.ms", "0".to_owned()),
    ]
}
