//! Parses the arguments of `ottla serve` into node properties.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::IsTerminal;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use clap::error::{ContextKind, ErrorKind};
use clap::{Arg, ArgAction, ArgMatches, Command, ValueHint, value_parser};
use ottla_control_plane::config::METRICS_LISTENER;
use ottla_controller::topic_policy;
use ottla_log::settings::is_secret;
use ottla_service::colocated::ColocatedService;
use ottla_service::ports::is_wildcard;
use ottla_service::rest_config::listeners::default_host;
use ottla_sys::dirs;
use ottla_wire::common::address::{BracketMode, split_host_port};
use ottla_wire::common::properties::{self, PropertiesFile};

use super::services::{self, ChosenService};
use super::{listener_names, remote};
use crate::node::missing_disk::FormatPermit;

const DEFAULT_LISTEN: &str = "localhost:9092";

/// The maximum value of `--nodes`.
pub(super) const MAX_NODES: u16 = 9;

/// The data directory that former releases used if there was no home directory.
const LEGACY_DATA_DIR: &str = "ottla-data";

#[derive(Debug, Default)]
pub(super) struct Options {
    data: Option<PathBuf>,
    listen: Option<String>,
    config: Option<PathBuf>,
    overrides: Vec<(String, String)>,
    /// The URL or the absolute directory of `--remote`.
    pub(super) remote: Option<String>,
    pub(super) topics: Option<PathBuf>,
    pub(super) ephemeral: bool,
    new_cluster: bool,
    pub(super) secure: bool,
    pub(super) insecure: bool,
    /// The directory of `--secure DIR`.
    pub(super) certificates: Option<PathBuf>,
    pub(super) json_log: bool,
    pub(super) until_stdin_ends: bool,
    /// The size of a cluster to run on this machine; `None` for one node.
    pub(super) nodes: Option<u16>,
    /// The services of `--with`, and of `ottla.services` once the file is read.
    pub(super) services: Vec<ChosenService>,
}

/// Returns the clap definition of `ottla serve`, also used for completions and the manual.
pub(super) fn command() -> Command {
    Command::new("serve")
        .about("Run a Kafka broker")
        .long_about(
            "Runs a Kafka broker with a built-in controller until SIGTERM or Ctrl-C.\n\nBy \
             default, it listens on localhost:9092 and stores its data in $XDG_DATA_HOME/ottla \
             (usually ~/.local/share/ottla, or %LOCALAPPDATA%\\ottla\\data on Windows), which is \
             formatted on the first start. It prints its address when it is ready for \
             clients.\n\nLogs go to standard error. Set KAFKA_LOG to change the log level \
             (default: info).",
        )
        .arg(
            Arg::new("data")
                .long("data")
                .value_name("DIR")
                .help("Data directory (log.dirs). A new one is formatted automatically")
                .value_parser(value_parser!(PathBuf))
                .value_hint(ValueHint::DirPath)
                .conflicts_with("ephemeral"),
        )
        .arg(
            Arg::new("listen")
                .long("listen")
                .value_name("HOST:PORT")
                .help(
                    "Address to listen on [default: localhost:9092]. Omit the host for all \
                     interfaces, or use port 0 to pick a free port",
                )
                .value_hint(ValueHint::Hostname),
        )
        .arg(
            Arg::new("config")
                .long("config")
                .value_name("FILE")
                .help("Read a server.properties file. Other options take precedence")
                .value_parser(value_parser!(PathBuf))
                .value_hint(ValueHint::FilePath),
        )
        .arg(
            Arg::new("override")
                .long("override")
                .value_name("KEY=VALUE")
                .help(
                    "Override a property. Takes precedence over the file and other options; may be \
                     repeated",
                )
                .action(ArgAction::Append)
                .value_parser(parse_override),
        )
        .arg(
            Arg::new("remote")
                .long("remote")
                .value_name("URL")
                .help(
                    "Enable tiered storage and backups. Applies to new topics; takes \
                     s3://BUCKET/PREFIX, gs://…, az://… or a directory",
                )
                .value_parser(value_parser!(PathBuf))
                .value_hint(ValueHint::DirPath),
        )
        .arg(
            Arg::new("topics")
                .long("topics")
                .value_name("FILE")
                .help("Create missing topics from a YAML or JSON file")
                .long_help(
                    "Create the missing topics of a YAML or JSON file, or a directory of them, at \
                     startup. Existing topics are not changed. A single node lowers replication \
                     factors and min.insync.replicas to 1. See 'ottla topics apply --help' for \
                     the file format",
                )
                .value_parser(value_parser!(PathBuf))
                .value_hint(ValueHint::FilePath),
        )
        .arg(
            Arg::new("log-format")
                .long("log-format")
                .value_name("FORMAT")
                .help("Log format [default: text]")
                .value_parser(["text", "json"]),
        )
        .arg(
            Arg::new("ephemeral")
                .long("ephemeral")
                .help("Use a temporary data directory, deleted on exit")
                .action(ArgAction::SetTrue),
        )
        .arg(
            Arg::new("new-cluster")
                .long("new-cluster")
                .help(
                    "Format an empty data directory even if its disk appears to be missing. Needed \
                     only once",
                )
                .action(ArgAction::SetTrue),
        )
        .arg(
            Arg::new("secure")
                .long("secure")
                .value_name("DIR")
                .help(
                    "Require TLS, authentication and ACLs. Certificates and passwords are created \
                     in DIR [default: next to the data]. A properties file keeps its settings, and \
                     its listener PLAINTEXT becomes SASL_SSL",
                )
                .num_args(0..=1)
                .value_parser(value_parser!(PathBuf))
                .value_hint(ValueHint::DirPath),
        )
        .arg(
            Arg::new("insecure")
                .long("insecure")
                .help(
                    "Disable security for data that was previously served with --secure. Needed \
                     only once",
                )
                .action(ArgAction::SetTrue)
                .conflicts_with("secure"),
        )
        .arg(
            Arg::new("until-stdin-ends")
                .long("until-stdin-ends")
                .help(
                    "Exit when standard input is closed. Use it to stop together with a parent \
                     process",
                )
                .action(ArgAction::SetTrue),
        )
        .arg(
            Arg::new("nodes")
                .long("nodes")
                .value_name("N")
                .help(
                    "Run a local cluster of N nodes. Each is a process with its own ports and data \
                     subdirectory",
                )
                .value_parser(value_parser!(u16).range(2..=i64::from(MAX_NODES)))
                .conflicts_with_all(["config", "file"]),
        )
        .arg(
            Arg::new("file")
                .value_name("FILE")
                .help("Same as --config FILE")
                .value_parser(value_parser!(PathBuf))
                .value_hint(ValueHint::FilePath)
                .conflicts_with("config"),
        )
}

fn parse_override(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if !key.trim().is_empty() => {
            Ok((key.trim().to_owned(), value.to_owned()))
        }
        _ => Err("expected KEY=VALUE".to_owned()),
    }
}

/// Why `ottla serve` exits after parsing its arguments, without starting a node.
pub(super) enum EarlyExit {
    Help(clap::Error),
    /// A usage error, with a one-line message.
    Mistake(String),
}

impl Options {
    pub(super) fn parse(args: impl IntoIterator<Item = OsString>) -> Result<Options, EarlyExit> {
        Options::parse_with(args.into_iter().collect(), &[])
    }

    /// Parses the arguments, accepting the `known` services for `--with`.
    pub(super) fn parse_with(
        args: Vec<OsString>,
        known: &[ColocatedService],
    ) -> Result<Options, EarlyExit> {
        let words = std::iter::once(OsString::from("ottla serve")).chain(args);
        let command = services::add_option(command(), known).bin_name("ottla serve");
        let matches = command.try_get_matches_from(words).map_err(|error| {
            if error.use_stderr() {
                EarlyExit::Mistake(format_usage_error(&error))
            } else {
                EarlyExit::Help(error)
            }
        })?;
        let mut options = Options::from_matches(&matches);

        // The option is not defined if there are no known services.
        let with: Vec<String> = match matches.try_get_many("with") {
            Ok(Some(words)) => words.cloned().collect(),
            Ok(None) | Err(_) => Vec::new(),
        };
        let listen = options.listen.as_deref().unwrap_or(DEFAULT_LISTEN);
        options.services = services::choose(known, &with, listen, &mut options.overrides)
            .map_err(EarlyExit::Mistake)?;
        Ok(options)
    }

    fn from_matches(matches: &ArgMatches) -> Options {
        let path = |name: &str| {
            matches
                .get_one::<PathBuf>(name)
                .map(|path| expand_home(path, home().as_deref()))
        };

        Options {
            data: path("data"),
            listen: matches.get_one("listen").cloned(),
            config: path("config").or_else(|| path("file")),
            overrides: matches
                .get_many("override")
                .into_iter()
                .flatten()
                .cloned()
                .collect(),
            remote: path("remote").map(|url| remote::absolute(&url.to_string_lossy())),
            topics: path("topics"),
            ephemeral: matches.get_flag("ephemeral"),
            new_cluster: matches.get_flag("new-cluster"),
            secure: matches.contains_id("secure"),
            insecure: matches.get_flag("insecure"),
            certificates: path("secure"),
            until_stdin_ends: matches.get_flag("until-stdin-ends"),
            nodes: matches.get_one("nodes").copied(),
            services: Vec::new(),
            json_log: matches
                .get_one::<String>("log-format")
                .is_some_and(|format| format == "json"),
        }
    }

    /// Adds the services that `ottla.services` lists, and moves their settings out of the file.
    pub(super) fn take_services(
        &mut self,
        known: &[ColocatedService],
        file: &mut PropertiesFile,
    ) -> anyhow::Result<()> {
        let listen = self.listen.as_deref().unwrap_or(DEFAULT_LISTEN);
        services::add_listed(known, &mut self.services, listen, &file.properties)?;
        services::take_from_file(&mut self.services, file)
    }

    pub(super) fn has_file(&self) -> bool {
        self.config.is_some()
    }

    /// Returns whether the log leaves out INFO. That is so for a person who tries a broker on a
    /// terminal, and has not asked for a particular log.
    pub(super) fn logs_only_warnings(&self) -> bool {
        let has_levels = std::env::var_os("KAFKA_LOG").is_some_and(|levels| !levels.is_empty());
        !self.has_file() && !self.json_log && !has_levels && std::io::stderr().is_terminal()
    }

    /// Returns whether the options declare that the data directory is intentionally empty.
    pub(super) fn expects_no_data(&self) -> bool {
        self.ephemeral || self.new_cluster
    }

    /// Returns whether this is one of the nodes of `--nodes`.
    pub(super) fn has_parent(&self) -> bool {
        self.until_stdin_ends && std::env::var_os(crate::service_states::READ_STDIN_ENV).is_some()
    }

    /// Returns what the node needs to format the directories that its properties file names.
    pub(super) fn format_permit(&self) -> Option<FormatPermit> {
        let uses_file = self.data.is_none() && !self.ephemeral;
        FormatPermit::beside(self.config.as_deref().filter(|_| uses_file)?)
    }

    /// Makes a temporary directory if `--ephemeral` is set, unless the parent has made it.
    pub(super) fn temporary_dir(&self) -> anyhow::Result<Option<tempfile::TempDir>> {
        (self.ephemeral && !self.has_parent())
            .then(|| tempfile::Builder::new().prefix("ottla-").tempdir())
            .transpose()
            .context("cannot make a temporary directory")
    }

    /// Returns the default name of the client listener.
    pub(super) fn listener_name(&self) -> &'static str {
        if self.secure { "SASL_SSL" } else { "PLAINTEXT" }
    }

    /// Returns the root directory of a local `--nodes` cluster.
    pub(super) fn cluster_dir(&self, ephemeral_dir: Option<&Path>) -> anyhow::Result<PathBuf> {
        match ephemeral_dir.or(self.data.as_deref()) {
            Some(dir) => Ok(std::path::absolute(dir)?),
            None => Ok(default_data_dir()?.with_file_name("ottla-cluster")),
        }
    }

    /// Returns the host and first port of a local `--nodes` cluster.
    pub(super) fn cluster_address(&self) -> anyhow::Result<(String, u16)> {
        let address = listen_address(self.listen.as_deref().unwrap_or(DEFAULT_LISTEN))?;
        match address
            .rsplit_once(':')
            .map(|(host, port)| (host, port.parse()))
        {
            Some((host, Ok(port))) if !host.is_empty() => Ok((host.to_owned(), port)),
            _ => bail!(
                "--listen {address}: the nodes of a cluster need a host to find each other, such \
                 as localhost:{address}"
            ),
        }
    }

    /// Returns the arguments for the node `id` of a local cluster.
    pub(super) fn args_for_node(&self, id: u16) -> Vec<String> {
        let mut words = Vec::new();
        for (key, value) in &self.overrides {
            // The nodes serve their metrics on consecutive ports, as they do their clients.
            let value = if key == METRICS_LISTENER
                && let Some((host, port)) = value.trim().rsplit_once(':')
                && let Ok(port @ 1..) = port.parse::<u16>()
            {
                &format!("{host}:{}", u32::from(port) + u32::from(id) - 1)
            } else {
                value
            };
            words.extend(["--override".to_owned(), format!("{key}={value}")]);
        }
        if self.ephemeral {
            words.push("--ephemeral".to_owned());
        }
        if self.json_log {
            words.extend(["--log-format", "json"].map(str::to_owned));
        }
        words
    }

    pub(super) fn overridden(&self) -> BTreeMap<String, String> {
        self.overrides.iter().cloned().collect()
    }

    /// Returns whether `--override` sets `key`, for the node or for a listener.
    pub(super) fn overrides(&self, key: &str) -> bool {
        self.overrides.iter().any(|(name, _)| name.ends_with(key))
    }

    /// Returns the properties and warnings. Precedence: `--override`, other options, the file.
    pub(super) fn properties(
        &self,
        ephemeral_dir: Option<&Path>,
    ) -> anyhow::Result<PropertiesFile> {
        let mut file = match &self.config {
            Some(path) => read_properties(path)?,
            None => PropertiesFile::default(),
        };
        let properties = &mut file.properties;
        if self.secure {
            listener_names::secure_listeners(properties);
        }

        if self.config.is_none() {
            // Kafka delays a group's first rebalance by 3 s so that more consumers can join. A new
            // user's only consumer would miss the records produced during that delay.
            properties.insert(
                "group.initial.rebalance.delay.ms".to_owned(),
                "0".to_owned(),
            );
        }

        if let Some(dir) = ephemeral_dir.or(self.data.as_deref()) {
            properties.retain(|key, _| {
                !matches!(key.as_str(), "log.dir" | "log.dirs" | "metadata.log.dir")
            });
            properties.insert("log.dirs".to_owned(), dir.display().to_string());
        } else if !self.is_set(properties, "log.dirs") && !self.is_set(properties, "log.dir") {
            properties.insert(
                "log.dirs".to_owned(),
                default_data_dir()?.display().to_string(),
            );
        }

        match &self.listen {
            Some(listen) => self.apply_listen(listen, &mut file)?,
            None => self.add_default_listener(&mut file),
        }
        if let Some(url) = &self.remote {
            remote::add_properties(url, &mut file.properties);
        }

        file.properties.extend(self.overrides.iter().cloned());
        for (key, value) in &self.overrides {
            let is_certificate =
                key.ends_with("ssl.ca.pem") || key.ends_with("ssl.certificate.pem");
            if is_secret(key) && !is_certificate && !value.contains("${") {
                file.warnings.push(format!(
                    "ps shows the value of --override {key} to all users of this machine; put it \
                     into a file, or use ${{file:…}} or ${{env:…}}"
                ));
            }
        }
        Ok(file)
    }

    /// Returns whether the file or `--override` sets `key`.
    fn is_set(&self, file: &BTreeMap<String, String>, key: &str) -> bool {
        file.contains_key(key) || self.overrides.iter().any(|(name, _)| name == key)
    }

    /// Replaces the file's client listeners with the address of `--listen`.
    fn apply_listen(&self, listen: &str, file: &mut PropertiesFile) -> anyhow::Result<()> {
        let properties = &mut file.properties;
        // The file's advertised addresses belong to the replaced listeners.
        properties.remove("advertised.listeners");

        let listeners =
            replace_client_listeners(properties, self.listener_name(), &listen_address(listen)?);
        let drops_some = properties
            .get("listeners")
            .is_some_and(|old| old.split(',').count() > listeners.split(',').count());
        let has_security = properties
            .keys()
            .any(|key| key.contains("ssl.") || key.contains("sasl."));
        if drops_some && has_security {
            file.warnings.push(format!(
                "--listen leaves only {listeners}, which may be less secured than the file's other \
                 listeners; --override listeners=… keeps them"
            ));
        }

        properties.insert("listeners".to_owned(), listeners);
        Ok(())
    }

    /// Sets `listeners`, unless the file has it.
    fn add_default_listener(&self, file: &mut PropertiesFile) {
        let properties = &mut file.properties;
        let has_listeners = self.is_set(properties, "listeners");
        let address = if has_listeners {
            DEFAULT_LISTEN.to_owned()
        } else {
            self.default_address(properties)
        };

        if self.is_set(properties, "process.roles") && !has_listeners && address == DEFAULT_LISTEN {
            file.warnings.push(format!(
                "listeners is not set, so the node listens on {DEFAULT_LISTEN}, where Apache Kafka \
                 listens on all addresses; set listeners=PLAINTEXT://:9092 for that"
            ));
        }
        properties
            .entry("listeners".to_owned())
            .or_insert_with(|| format!("{}://{address}", self.listener_name()));
    }

    /// Returns the listen address to use if `listeners` is unset, based on `advertised.listeners`.
    fn default_address(&self, file: &BTreeMap<String, String>) -> String {
        const KEY: &str = "advertised.listeners";
        const PORT: &str = "9092";
        let given = self
            .overrides
            .iter()
            .rfind(|(name, _)| name == KEY)
            .map(|(_, value)| value)
            .or(file.get(KEY));

        let mut advertised = given
            .into_iter()
            .flat_map(|list| list.split(','))
            .filter_map(|url| url.trim().split_once("://"));
        let own = advertised.find(|(name, _)| name.eq_ignore_ascii_case(self.listener_name()));
        // Ignore addresses with unresolved `${...}` references, which may resolve to localhost.
        let own = own.filter(|(_, address)| !address.contains("${"));
        let (host, port) = own
            .and_then(|(_, address)| split_host_port(address, BracketMode::Any))
            .unzip();
        format!("{}:{PORT}", default_host(KEY, host, port == Some(PORT)))
    }
}

/// Formats a usage error like all other tools: what is wrong, then what to type instead.
fn format_usage_error(error: &clap::Error) -> String {
    let context = |kind| error.get(kind).map(ToString::to_string);
    match (error.kind(), context(ContextKind::InvalidArg)) {
        // kafka-server-start.sh has this option.
        (ErrorKind::UnknownArgument, Some(word)) if word == "-d" || word == "--daemon" => {
            "it always runs in the foreground; to leave it running, start it with nohup or from a \
             service manager"
                .to_owned()
        }
        (ErrorKind::UnknownArgument, Some(word)) => match context(ContextKind::SuggestedArg) {
            Some(near) => format!("unexpected argument '{word}'; did you mean {near}?"),
            None => format!("unexpected argument '{word}'"),
        },
        _ => {
            let rendered = error.render().to_string();
            rendered
                .lines()
                .next()
                .unwrap_or_default()
                .trim_start_matches("error: ")
                .to_owned()
        }
    }
}

/// Replaces all non-controller listeners with a single listener at `address`. It is named after the
/// inter-broker listener, or else after the first replaced listener.
fn replace_client_listeners(
    properties: &BTreeMap<String, String>,
    default_name: &str,
    address: &str,
) -> String {
    let list = |key: &str| {
        let text = properties.get(key).map_or("", String::as_str);
        text.split(',')
            .map(str::trim)
            .filter(|item| !item.is_empty())
            .map(str::to_owned)
            .collect::<Vec<_>>()
    };

    let controllers = list("controller.listener.names");
    let name = |listener: &String| {
        listener
            .split_once("://")
            .map_or("", |(name, _)| name)
            .to_owned()
    };
    let (kept, replaced): (Vec<String>, Vec<String>) = list("listeners")
        .into_iter()
        .partition(|listener| controllers.contains(&name(listener)));

    let inter_broker = properties
        .get("inter.broker.listener.name")
        .map(|name| name.trim().to_owned());
    let client = inter_broker
        .or_else(|| replaced.first().map(name))
        .unwrap_or_else(|| default_name.to_owned());
    let listeners: Vec<String> = std::iter::once(format!("{client}://{address}"))
        .chain(kept)
        .collect();
    listeners.join(",")
}

/// Validates a `HOST:PORT`, `:PORT` or `[IPv6]:PORT` address. Strips a wildcard host such as
/// `0.0.0.0`, because clients cannot connect to it.
fn listen_address(text: &str) -> anyhow::Result<String> {
    match split_host_port(text, BracketMode::Any) {
        Some((host, port)) if port.parse::<u16>().is_ok() && !text.contains("://") => {
            Ok(if host == "*" || is_wildcard(host) {
                format!(":{port}")
            } else {
                text.to_owned()
            })
        }
        _ => bail!("--listen {text}: expected HOST:PORT, such as localhost:9092"),
    }
}

fn read_properties(path: &Path) -> anyhow::Result<PropertiesFile> {
    let bytes = std::fs::read(path).with_context(|| format!("cannot read {}", path.display()))?;
    let mut file =
        properties::read(&bytes).with_context(|| format!("{} is malformed", path.display()))?;

    let text = String::from_utf8_lossy(&bytes);
    file.warnings.extend(topic_policy::warnings_for_file(&text));
    for warning in &mut file.warnings {
        *warning = format!("{}: {warning}", path.display());
    }
    Ok(file)
}

fn home() -> Option<PathBuf> {
    dirs::home_dir(|name| std::env::var_os(name))
}

/// Expands a leading `~/`, which shells leave alone in arguments such as `--data=~/x`. An existing
/// directory literally named `~`, as created by older releases, takes precedence.
fn expand_home(path: &Path, home: Option<&Path>) -> PathBuf {
    match (path.strip_prefix("~"), home) {
        (Ok(below), Some(home)) if !path.exists() => home.join(below),
        _ => path.to_owned(),
    }
}

fn default_data_dir() -> anyhow::Result<PathBuf> {
    match dirs::data_dir(|name| std::env::var_os(name)) {
        Some(dir) => Ok(dir),
        None if Path::new(LEGACY_DATA_DIR).is_dir() => Ok(PathBuf::from(LEGACY_DATA_DIR)),
        None => {
            bail!(
                "{} is not set, so there is no place for the data; say where with --data DIR",
                dirs::BASE_VARIABLE
            )
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_control_plane::config::BrokerConfig;

    fn options(words: &[&str]) -> Options {
        match Options::parse(words.iter().map(OsString::from)) {
            Ok(options) => options,
            Err(_) => panic!("refused: {words:?}"),
        }
    }

    fn parse_error(words: &[&str]) -> String {
        match Options::parse(words.iter().map(OsString::from)) {
            Err(EarlyExit::Mistake(text)) => text,
            _ => panic!("not refused: {words:?}"),
        }
    }

    fn properties(words: &[&str]) -> BTreeMap<String, String> {
        options(words)
            .properties(Some("/data".as_ref()))
            .expect("properties")
            .properties
    }

    #[test]
    fn a_node_listens_where_it_advertises() {
        for (advertised, listened) in [
            ("kafka-1:9092", ":9092"),
            ("kafka-1:443", DEFAULT_LISTEN),
            ("127.0.0.1:9092", DEFAULT_LISTEN),
        ] {
            let all = properties(&[
                "--override",
                &format!("advertised.listeners=PLAINTEXT://{advertised}"),
            ]);
            assert_eq!(all["listeners"], format!("PLAINTEXT://{listened}"));
        }
    }

    #[test]
    fn overrides_beat_options_which_beat_the_file() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let text = "listeners=PLAINTEXT://a:1\nadvertised.listeners=PLAINTEXT://b:2\n\
                    log.dirs=/x\nnum.partitions=5\n";
        std::fs::write(file.path(), text).expect("written");

        let path = file.path().display().to_string();
        for words in [&["--config", &path][..], &[&path]] {
            let from_file = options(words)
                .properties(None)
                .expect("properties")
                .properties;
            assert_eq!(
                (&*from_file["listeners"], &*from_file["log.dirs"]),
                ("PLAINTEXT://a:1", "/x")
            );
        }

        let all = options(&[
            "--config",
            &path,
            "--listen",
            "localhost:0",
            "--data",
            "/y",
            "--override",
            "num.partitions=7",
        ]);

        let all = all.properties(None).expect("properties").properties;
        assert_eq!(
            (
                &*all["listeners"],
                &*all["log.dirs"],
                &*all["num.partitions"]
            ),
            ("PLAINTEXT://localhost:0", "/y", "7")
        );
        assert!(!all.contains_key("advertised.listeners"));
    }

    #[test]
    fn the_initial_rebalance_delay_is_zero_without_a_config_file() {
        const DELAY: &str = "group.initial.rebalance.delay.ms";
        let file = tempfile::NamedTempFile::new().expect("a file");
        assert_eq!(properties(&[])[DELAY], "0");
        assert_eq!(
            properties(&["--override", &format!("{DELAY}=5")])[DELAY],
            "5"
        );
        assert!(!properties(&[&file.path().display().to_string()]).contains_key(DELAY));
    }

    #[test]
    fn the_listen_option_keeps_the_controller_listeners() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let text = "process.roles=broker,controller\nnode.id=1\n\
                    listeners=INSIDE://a:1, CONTROLLER://a:2,OUTSIDE://b:3\n\
                    controller.listener.names=CONTROLLER\ninter.broker.listener.name=INSIDE\n\
                    controller.quorum.voters=1@a:2\n\
                    listener.security.protocol.map=\
                    INSIDE:PLAINTEXT,OUTSIDE:PLAINTEXT,CONTROLLER:PLAINTEXT\n";
        std::fs::write(file.path(), text).expect("written");
        let all = properties(&[
            "--config",
            &file.path().display().to_string(),
            "--listen",
            "localhost:0",
        ]);
        assert_eq!(all["listeners"], "INSIDE://localhost:0,CONTROLLER://a:2");
        BrokerConfig::from_properties(&all).expect("valid");
    }

    #[test]
    fn every_wildcard_address_form_is_accepted() {
        for host in ["", "0.0.0.0", "[::]", "*"] {
            let all = properties(&["--listen", &format!("{host}:9092")]);
            assert_eq!(all["listeners"], "PLAINTEXT://:9092", "{host}");
            BrokerConfig::from_properties(&all).expect("valid");
        }
    }

    #[test]
    fn an_address_to_listen_on_has_a_port() {
        for good in ["localhost:9092", ":0", "[::1]:9092"] {
            assert!(listen_address(good).is_ok(), "{good}");
        }
        for bad in [
            "localhost",
            "localhost:",
            "localhost:99999",
            "PLAINTEXT://x:1",
        ] {
            assert!(listen_address(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn a_malformed_file_is_named_with_its_line() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(file.path(), "a=1\nb=\\u12\n").expect("written");
        let error = read_properties(file.path()).expect_err("malformed");
        assert!(
            format!("{error:#}").contains("is malformed: line 2: malformed \\uXXXX escape"),
            "{error:#}"
        );
    }

    #[test]
    fn a_tilde_is_the_home_directory() {
        let home = Path::new("/home/ann");
        assert_eq!(
            expand_home("~/kafka".as_ref(), Some(home)),
            Path::new("/home/ann/kafka")
        );
        assert_eq!(expand_home("~/kafka".as_ref(), None), Path::new("~/kafka"));
        assert_eq!(
            expand_home("/data/~".as_ref(), Some(home)),
            Path::new("/data/~")
        );
    }

    #[test]
    fn a_usage_error_is_one_line_with_a_suggestion() {
        assert_eq!(
            parse_error(&["--lissen", ":1"]),
            "unexpected argument '--lissen'; did you mean --listen?"
        );
        assert_eq!(
            parse_error(&["--override", "x"]),
            "invalid value 'x' for '--override <KEY=VALUE>': expected KEY=VALUE"
        );
        assert!(parse_error(&["-daemon", "server.properties"]).contains("foreground"));
    }
}
