//! Runs Apache's Java worker as a child process.
//!
//! Invariant: the child exits when this process does, even after a crash.
//! Invariant: it listens only on loopback, and requires a key generated for this run.

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, anyhow};
use ottla_sys::{files, process};
use tokio::process::{Child, ChildStdin, Command};
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tracing::{Level, warn};

use super::keystore::{HOST, PASSWORD, new_key};
use super::log::{self, LogSecrets};
use super::port::JavaClient;
use super::properties::to_properties_text;
use super::settings::ChildSettings;

const MAIN_CLASS: &str = "org.apache.kafka.connect.cli.ConnectDistributed";
/// Run by a shell that leads the child's process group. When this process closes the pipe or dies,
/// the shell removes the child's directory and kills the group.
const WATCHDOG_SCRIPT: &str =
    r#"trap '' HUP INT TERM; read -r line; rm -rf -- "$1"; kill -s KILL 0"#;
/// The environment variables of Kafka's scripts, with their defaults.
const ENV_DEFAULTS: [(&str, &str); 5] = [
    ("KAFKA_HEAP_OPTS", "-Xmx2G"),
    (
        "KAFKA_JVM_PERFORMANCE_OPTS",
        "-XX:+ExitOnOutOfMemoryError -Djava.awt.headless=true",
    ),
    ("KAFKA_JMX_OPTS", ""),
    (LOG_VARIABLE, ""),
    ("KAFKA_OPTS", ""),
];
const LOG_VARIABLE: &str = "KAFKA_LOG4J_OPTS";
const STOP_TIMEOUT: Duration = Duration::from_secs(30);
/// Limits the wait for EOF, as a process outside the process group may hold the pipes open.
const OUTPUT_TIMEOUT: Duration = Duration::from_secs(2);

/// Dropping it kills the child.
pub(super) struct Process {
    java: Child,
    guard: Child,
    /// The watchdog's stdin. Stored separately, because `wait` would close it.
    guard_input: Option<ChildStdin>,
    /// The tasks that forward stdout and stderr.
    copiers: Vec<JoinHandle<Option<String>>>,
    folder: PrivateDir,
    pub(super) port: Arc<JavaClient>,
}

/// A folder that only this user can read. Dropping it removes it.
struct PrivateDir(PathBuf);

impl PrivateDir {
    fn new() -> anyhow::Result<PrivateDir> {
        let unique =
            getrandom::u64().map_err(|error| anyhow!("cannot get random bytes: {error}"))?;
        let path = std::path::absolute(
            std::env::temp_dir().join(format!("ottla-connect-java-{unique:016x}")),
        )?;
        files::private_dir_builder()
            .create(&path)
            .with_context(|| format!("cannot create {}", path.display()))?;
        Ok(PrivateDir(path))
    }

    fn write(&self, name: &str, content: &[u8]) -> anyhow::Result<PathBuf> {
        let path = self.0.join(name);
        std::fs::write(&path, content)
            .with_context(|| format!("cannot write {}", path.display()))?;
        Ok(path)
    }
}

impl Drop for PrivateDir {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

impl Process {
    pub(super) fn start(
        settings: &ChildSettings,
        secrets: &Arc<LogSecrets>,
    ) -> anyhow::Result<Process> {
        let folder = PrivateDir::new()?;
        let (store, tls) = new_key()?;
        // The guard leads the JVM's process group, and kills the group when its stdin closes.
        let mut guard = Command::new("/bin/sh");
        guard
            .args(["-c", WATCHDOG_SCRIPT, "ottla-java-guard"])
            .arg(&folder.0)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        process::shield_from_ctrl_c(guard.as_std_mut());
        let mut guard = guard.spawn().context("cannot run /bin/sh")?;
        let group = guard.id().context("/bin/sh exited immediately")?;

        // A program that grabs the port meanwhile lacks the key, and the next run picks a new port.
        let address = std::net::TcpListener::bind((HOST, 0))
            .and_then(|socket| socket.local_addr())
            .context("cannot find a free port")?;
        let url = format!("https://{address}");
        let file = folder.write(
            "worker.properties",
            worker_file(settings, &url, &folder.write("worker.jks", &store)?).as_bytes(),
        )?;

        let mut command = Command::new(&settings.java);
        command
            .args(jvm_options(&folder)?)
            .arg("-cp")
            .arg(&settings.class_path)
            .arg(MAIN_CLASS)
            .arg(file);
        command
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true);
        process::join_group(command.as_std_mut(), group);
        let mut java = command
            .spawn()
            .with_context(|| format!("cannot run {}", settings.java.display()))?;
        let mut copiers = Vec::new();
        // The JVM may print startup errors to either stdout or stderr.
        copiers.extend(java.stdout.take().map(|output| {
            tokio::spawn(log::forward_output(
                output,
                Level::ERROR,
                Arc::clone(secrets),
            ))
        }));
        copiers.extend(java.stderr.take().map(|output| {
            tokio::spawn(log::forward_output(
                output,
                Level::ERROR,
                Arc::clone(secrets),
            ))
        }));
        let port = Arc::new(JavaClient::new(vec![url], Some(tls), None));
        Ok(Process {
            java,
            guard_input: guard.stdin.take(),
            guard,
            copiers,
            folder,
            port,
        })
    }

    pub(super) fn id(&self) -> u32 {
        self.java.id().unwrap_or_default()
    }

    /// Waits until the child or its guard exits, and describes the exit for the log.
    pub(super) async fn ended(&mut self) -> String {
        tokio::select! {
            status = self.java.wait() => match status {
                Ok(status) => format!("has ended ({status})"),
                Err(error) => format!("is lost ({error})"),
            },
            _ = self.guard.wait() => "has lost its watchdog shell".to_owned(),
        }
    }

    /// Stops the child gracefully, so that its tasks commit their offsets.
    pub(super) async fn stop(mut self) {
        let _ = self.java.id().map(process::request_stop);
        if timeout(STOP_TIMEOUT, self.java.wait()).await.is_err() {
            warn!(
                "Java's worker did not stop within {} seconds; killing it",
                STOP_TIMEOUT.as_secs()
            );
        }
        self.kill().await;
    }

    /// Kills any remaining processes, and returns the last error in the child's output.
    pub(super) async fn kill(mut self) -> Option<String> {
        let _ = self.java.kill().await;
        drop(self.guard_input);
        let _ = self.guard.wait().await;
        drop(self.folder);
        let mut cause = None;
        for copier in self.copiers {
            cause = cause.or(timeout(OUTPUT_TIMEOUT, copier)
                .await
                .ok()
                .and_then(Result::ok)
                .flatten());
        }
        cause
    }
}

fn worker_file(settings: &ChildSettings, url: &str, store: &Path) -> String {
    let mut properties = settings.properties.clone();
    properties.insert("listeners".to_owned(), url.to_owned());
    let mut set = |key: &str, value: &str| {
        properties.insert(format!("listeners.https.ssl.{key}"), value.to_owned())
    };
    set("client.auth", "required");
    for kind in ["keystore", "truststore"] {
        set(&format!("{kind}.type"), "JKS");
        set(&format!("{kind}.location"), &store.to_string_lossy());
        set(&format!("{kind}.password"), PASSWORD);
    }
    to_properties_text(&properties)
}

/// Returns the JVM's options. Writes log configs to `folder`, unless `LOG_VARIABLE` is set.
fn jvm_options(folder: &PrivateDir) -> anyhow::Result<Vec<String>> {
    let variable = |name: &str| {
        std::env::var(name)
            .ok()
            .filter(|text| !text.trim().is_empty())
    };
    let mut options = log::JVM_LOG_OPTIONS.map(str::to_owned).to_vec();

    for (name, option, content) in log::LOG4J_CONFIGS
        .into_iter()
        .filter(|_| variable(LOG_VARIABLE).is_none())
    {
        options.push(format!(
            "{option}{}",
            folder.write(name, content.as_bytes())?.display()
        ));
    }

    for (name, default) in ENV_DEFAULTS {
        options.extend(
            variable(name)
                .as_deref()
                .unwrap_or(default)
                .split_whitespace()
                .map(str::to_owned),
        );
    }

    Ok(options)
}
