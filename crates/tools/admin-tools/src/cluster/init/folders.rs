//! Generates the content of the nodes' folders and of the administrator's.

use std::path::Path;

use anyhow::Context;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ottla_client_core::host_and_port;
use ottla_log::metadata::config::formatting::{CLUSTER_ID, INITIAL_CONTROLLERS, SCRAM_CREDENTIALS};
use ottla_security::certificates::{
    ADMIN, Directory, escape_property, node_security_properties, service_line,
};
use ottla_security::sasl::NODE_USER;
use ottla_wire::common::escape::posix_word;
use ottla_wire::common::scram::Mechanism;

use super::plan::{EXTERNAL_PORT, Plan, VOTERS, is_loopback};

/// A copy of `packaging/ottla.service`, because a published crate has only its own files.
const UNIT: &str = include_str!("ottla.service");
const INSTALL_SCRIPT: &str = include_str!("install.sh");

pub(super) const EXTERNAL_CLIENT_FILE: &str = "external.properties";

/// The logins of the listener `EXTERNAL`. The nodes' own password is not among them.
const EXTERNAL_LOGINS: &str = "
# Clients on another network log in like all others.
listener.name.external.plain.sasl.jaas.config=\
org.apache.kafka.common.security.plain.PlainLoginModule required;
listener.name.external.scram-sha-256.sasl.jaas.config=\
org.apache.kafka.common.security.scram.ScramLoginModule required;
listener.name.external.scram-sha-512.sasl.jaas.config=\
org.apache.kafka.common.security.scram.ScramLoginModule required;
";

/// A list of (file name, content) pairs.
pub(super) type Files = Vec<(&'static str, String)>;

pub(super) struct Folders<'a> {
    pub(super) plan: &'a Plan,
    pub(super) certificates: &'a Directory,
}

impl Folders<'_> {
    pub(super) fn of_admin(&self) -> anyhow::Result<Files> {
        let mut files = vec![
            ("client.properties", self.internal_client(ADMIN)?),
            ("password", self.password(ADMIN)?.to_owned()),
            ("metrics-password", self.plan.metrics_password.clone()),
            self.issued("ca.pem")?,
        ];

        let external = Vec::from_iter(self.plan.external.values().cloned());
        if !external.is_empty() {
            files.push((
                EXTERNAL_CLIENT_FILE,
                self.client_properties(ADMIN, &external)?,
            ));
        }
        Ok(files)
    }

    pub(super) fn of_node(&self, id: usize, host: &str) -> anyhow::Result<Files> {
        let password = self.password(NODE_USER)?;
        let logins = format!(
            "plain=org.apache.kafka.common.security.plain.PlainLoginModule required \
             username=\"{NODE_USER}\" password=\"{password}\" user_{NODE_USER}=\"{password}\";\n"
        );

        let mut files = vec![
            ("server.properties", self.server_properties(id, host)?),
            ("logins.properties", logins),
            ("client.properties", self.internal_client(NODE_USER)?),
            ("ottla.service", self.unit()),
            ("00-cluster.conf", self.drop_in()),
            ("install", self.install_script(id, host)),
            self.issued("ca.pem")?,
            self.issued("server.pem")?,
            self.issued("crl.pem")?,
        ];
        files.extend(self.plan.bucket_key.clone().map(|key| ("bucket.pem", key)));
        Ok(files)
    }

    fn issued(&self, name: &'static str) -> anyhow::Result<(&'static str, String)> {
        let path = self.certificates.server_folder().join(name);
        let text = std::fs::read_to_string(&path).with_context(|| path.display().to_string())?;
        Ok((name, text))
    }

    fn password(&self, user: &str) -> anyhow::Result<&str> {
        let password = self.certificates.password(user);
        Ok(password.context("a password is missing")?.expose())
    }

    /// Returns the client file for the nodes' own network.
    fn internal_client(&self, user: &str) -> anyhow::Result<String> {
        let brokers = self.plan.nodes().map(|(_, host)| (host.to_owned(), 9092));
        self.client_properties(user, &Vec::from_iter(brokers))
    }

    fn client_properties(&self, user: &str, brokers: &[(String, u16)]) -> anyhow::Result<String> {
        let servers = brokers
            .iter()
            .map(|(host, port)| host_and_port(host, *port));
        let login = self.certificates.client_properties(user);
        let mut text = format!(
            "# Connects as {user}, who may do everything.\nbootstrap.servers={}\n{}",
            Vec::from_iter(servers).join(","),
            login.context("a password is missing")?
        );

        for (name, port) in &self.plan.services {
            let url = |(host, _): &(String, u16)| format!("https://{}", host_and_port(host, *port));
            let mut urls = Vec::from_iter(brokers.iter().map(url));
            urls.dedup();
            let urls = Vec::from_iter(urls.iter().map(String::as_str));
            text += &service_line(name, &urls);
        }
        Ok(text)
    }

    pub(super) fn server_properties(&self, id: usize, host: &str) -> anyhow::Result<String> {
        let Plan {
            cluster_id,
            config_dir,
            data_dir,
            metrics_password,
            settings,
            ..
        } = self.plan;
        // Nodes on one machine differ only in their loopback addresses.
        let own = in_brackets(host);
        let bound = if is_loopback(host) { own.as_str() } else { "" };
        let metrics_host = if bound.is_empty() { "0.0.0.0" } else { bound };

        let mut security = without_comments(&node_security_properties(Path::new(config_dir)));
        let mut listeners = format!("SASL_SSL://{bound}:9092");
        let mut advertised = format!("SASL_SSL://{own}:9092");
        if let Some((name, port)) = self.plan.external.get(host) {
            listeners += &format!(",EXTERNAL://{bound}:{EXTERNAL_PORT}");
            advertised += &format!(",EXTERNAL://{}", host_and_port(name, *port));
            security = security.replace(",CONTROLLER:SSL", ",CONTROLLER:SSL,EXTERNAL:SASL_SSL");
            security += EXTERNAL_LOGINS;
        }

        let controllers = self.plan.hosts[..VOTERS].iter();
        let controllers =
            Vec::from_iter(controllers.map(|host| host_and_port(host, 9093))).join(",");

        let role = if id <= VOTERS {
            format!(
                "\
process.roles=broker,controller
listeners={listeners},CONTROLLER://{bound}:9093
advertised.listeners={advertised},CONTROLLER://{own}:9093
controller.quorum.auto.join.enable=true
# With an empty disk, this voter starts a new cluster only if all others are empty too.
controller.quorum.bootstrap.timeout.ms=-1
{INITIAL_CONTROLLERS}={}
{SCRAM_CREDENTIALS}={}",
                self.initial_controllers(),
                self.admin_credentials()?
            )
        } else {
            format!(
                "\
process.roles=broker
listeners={listeners}
advertised.listeners={advertised}"
            )
        };

        let mut text = format!(
            "\
# Node {id}, from 'ottla cluster init'. To change a setting on all nodes, run that with --override.
node.id={id}
{role}
controller.listener.names=CONTROLLER
inter.broker.listener.name=SASL_SSL
controller.quorum.bootstrap.servers={controllers}
# The node waits for the quorum instead of exiting.
initial.broker.registration.timeout.ms=2147483647

# The node formats empty directories. The metadata directory keeps its id on a new disk. The
# partitions' directory gets a new one, from which the controller knows that its records are gone.
{CLUSTER_ID}={cluster_id}
metadata.log.dir={data_dir}/metadata
log.dirs={data_dir}/data
default.replication.factor=3
min.insync.replicas=2
# A streams group, such as a SQL query, may choose a short session, to move soon after a failure.
group.streams.min.session.timeout.ms=6000
group.streams.min.heartbeat.interval.ms=1000

metrics.listener=https://{metrics_host}:9404
metrics.username=prometheus
metrics.password={metrics_password}

# Clients log in with a password, and controllers need the nodes' certificate.
sasl.metadata.users.enable=true
{security}"
        );
        text += &self.service_and_bucket_properties(bound);

        // An override replaces the generated line, and an empty one only removes it.
        let mut lines: Vec<String> = text.lines().map(str::to_owned).collect();
        lines.retain(|line| {
            line.split_once('=')
                .is_none_or(|(key, _)| !settings.contains_key(key))
        });
        for (key, value) in settings.iter().filter(|(_, value)| !value.is_empty()) {
            lines.push(format!("{key}={}", escape_property(value)));
        }
        Ok(lines.join("\n") + "\n")
    }

    fn service_and_bucket_properties(&self, bound: &str) -> String {
        let services = self.plan.services.iter();
        let services: Vec<String> = services
            .map(|(name, port)| format!("{name}={bound}:{port}"))
            .collect();
        let mut text = String::new();
        if !services.is_empty() {
            text += &format!("\nottla.services={}\n", services.join(","));
        }
        // The default is in /tmp, which the unit empties at each restart.
        if self.plan.services.iter().any(|(name, _)| name == "sql") {
            text += &format!("sql.ksql.streams.state.dir={}/sql\n", self.plan.data_dir);
        }

        if let Some(url) = &self.plan.remote {
            text += &format!(
                "
# Tiered storage and backups. Only an encrypted backup has the users and the connectors.
remote.log.storage.system.enable=true
log.remote.storage.enable=true
log.remote.upload.interval.ms=600000
remote.backup.enable=true
rsm.config.storage.url={}
rsm.config.encryption.enabled=true
rsm.config.encryption.key.pair.id=k1
rsm.config.encryption.key.pairs=k1
rsm.config.encryption.key.pairs.k1.private.key.file={}/bucket.pem
",
                escape_property(url),
                self.plan.config_dir
            );
        }
        text
    }

    fn initial_controllers(&self) -> String {
        let voters = self.plan.directory_ids.iter().zip(&self.plan.hosts);
        let voters: Vec<String> = voters
            .zip(1_usize..)
            .map(|((directory, host), id)| format!("{id}@{}:9093:{directory}", in_brackets(host)))
            .collect();
        voters.join(",")
    }

    /// Returns admin's salted password. The salt is the same in each run, so the file is too.
    fn admin_credentials(&self) -> anyhow::Result<String> {
        let password = self.password(ADMIN)?;
        let salt = self.plan.directory_ids[0].as_bytes();
        let credentials = [Mechanism::ScramSha512, Mechanism::ScramSha256].map(|mechanism| {
            let iterations = mechanism.min_iterations();
            format!(
                "{}=[name={ADMIN},iterations={iterations},salt={},saltedpassword={}]",
                mechanism.name(),
                STANDARD.encode(salt),
                STANDARD.encode(mechanism.salted_password(password, salt, iterations))
            )
        });
        Ok(credentials.join(" "))
    }

    /// Returns the directories that the node writes, and the value of `ProtectHome`.
    fn sandbox(&self) -> (String, &'static str) {
        let mut writable = self.plan.data_dir.clone();
        if let Some(dir) = self.plan.remote.as_ref().filter(|url| url.starts_with('/')) {
            // With the dash, the node also starts while the bucket's directory is missing.
            writable += &format!(" -{dir}");
        }
        // ProtectHome=true makes home directories empty for the node, despite ReadWritePaths.
        let paths = format!("{writable} {}", self.plan.config_dir);
        let is_in_home = |path: &str| {
            let path = Path::new(path.trim_start_matches('-'));
            ["/home", "/root", "/run/user"]
                .iter()
                .any(|home| path.starts_with(home))
        };
        let protection = if paths.split(' ').any(is_in_home) {
            "read-only"
        } else {
            "true"
        };

        (writable, protection)
    }

    /// Returns the whole systemd unit, for a machine on which no package has installed one.
    fn unit(&self) -> String {
        let (writable, protection) = self.sandbox();

        UNIT.replace("/etc/ottla", &self.plan.config_dir)
            .replace("For=/var/lib/ottla", &format!("For={}", self.plan.data_dir))
            .replace(
                "\nProtectHome=true",
                &format!("\nReadWritePaths={writable}\nProtectHome={protection}"),
            )
    }

    /// Returns the drop-in that gives the package's unit the plan's directories.
    fn drop_in(&self) -> String {
        let Plan {
            config_dir,
            data_dir,
            ..
        } = self.plan;
        let (writable, protection) = self.sandbox();
        let mut text = format!(
            "\
# From 'ottla cluster init'. Make your own changes with 'systemctl edit ottla'.
[Unit]
RequiresMountsFor={data_dir}

[Service]
ReadWritePaths={writable}
"
        );

        if protection != "true" {
            text += &format!("ProtectHome={protection}\n");
        }
        if config_dir != "/etc/ottla" {
            text += &format!(
                "ExecStart=\nExecStart=ottla serve --config {config_dir}/server.properties\n"
            );
        }
        text
    }

    fn install_script(&self, id: usize, host: &str) -> String {
        let remote = posix_word(self.plan.remote.as_deref().unwrap_or_default());
        INSTALL_SCRIPT
            .replace("@HOST@", host)
            .replace("@NODE@", &id.to_string())
            .replace("@CLUSTER@", &self.plan.cluster_id)
            .replace("@CONFIG@", &self.plan.config_dir)
            .replace("@DATA@", &self.plan.data_dir)
            .replace("@UNIT@\n", &self.unit())
            .replace("@REMOTE@", &remote)
    }
}

fn in_brackets(host: &str) -> String {
    if host.contains(':') {
        format!("[{host}]")
    } else {
        host.to_owned()
    }
}

/// Removes the comments of `ottla certificates`, which describe its own directory.
fn without_comments(text: &str) -> String {
    text.split_inclusive('\n')
        .filter(|line| !line.starts_with('#'))
        .collect()
}
