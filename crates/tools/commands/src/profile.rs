//! `ottla profile` manages named cluster connections. They save retyping addresses and properties,
//! and make it harder to mistake production for a test cluster.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::Write;
use std::path::Path;
use std::time::Duration;

use clap::{Arg, Command};
use ottla_cli::args::{self, Options, file, flag, value};
use ottla_cli::exit::{Exit, Failure, Usage};
use ottla_cli::output::{self, Format, Table, TableCell, Tone, text};
use ottla_cli::profile::{Entry, Profiles, active};
use ottla_cli::secret_text::redacted_value;
use ottla_cli::session::{Session, runtime};
use ottla_cli::{connect, schema_registry};
use ottla_client_core::{
    Admin, CONNECT_TO, ClientConfig, ClientKind, prefetch_credentials as prepare_login,
};
use ottla_security::certificates::service_url_property;
use ottla_security::command::{PASSWORD_COMMAND, TOKEN_COMMAND, split_command};
use serde_json::json;

/// How long `create` and `use` wait for the cluster of a read-only or confirm-first profile.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// The flags of `create`, besides those of the registry.
const CREATE_FLAGS: [&str; 11] = [
    "bootstrap-server",
    "command-config",
    "command-property",
    "connect-to",
    "password-command",
    "token-command",
    "connect-url",
    "sql-url",
    "use",
    "read-only",
    "ask-first",
];

/// Connects to a protected profile's cluster to cache its id.
fn cache_cluster_id(session: &mut Session, name: &str, entry: &Entry) -> anyhow::Result<()> {
    let is_protected = entry.read_only || entry.ask_first;
    if !is_protected
        || entry
            .merged()
            .is_ok_and(|properties| is_only_registry(&properties))
    {
        return Ok(());
    }

    let config = active(session, Some(name)).ok().and_then(|profile| {
        ClientConfig::builder(ClientKind::Admin)
            .profile_from(profile)
            .build()
            .ok()
    });
    let runtime = runtime()?;

    let has_connected = config.is_some_and(|config| {
        // A credential command may prompt for a passphrase, and must not outlive this process.
        runtime.block_on(async {
            prepare_login(&config).await.is_ok()
                && matches!(
                    tokio::time::timeout(PROBE_TIMEOUT, Admin::connect(&config)).await,
                    Ok(Ok(_))
                )
        })
    });

    runtime.shutdown_background();
    if !has_connected && !session.quiet() {
        session.warn(format_args!(
            "the cluster of '{name}' is unreachable; until a tool connects, it may be unprotected \
             at other addresses"
        ));
    }

    Ok(())
}

fn is_only_registry(properties: &BTreeMap<String, String>) -> bool {
    let has = |key: &str| properties.contains_key(key);
    has("schema.registry.url")
        && ![
            "bootstrap.servers",
            "metadata.broker.list",
            "bootstrap.controllers",
        ]
        .into_iter()
        .any(has)
}

fn warn_env_overrides(session: &mut Session, profiles: &Profiles) {
    let Some(current) = &profiles.current else {
        return;
    };
    let overriding = ["KAFKA_PROFILE", "KAFKA_BOOTSTRAP_SERVERS"]
        .into_iter()
        .find_map(|name| {
            let value = session
                .variable(name)
                .filter(|value| !value.trim().is_empty() && *value != current.as_str())?;
            Some(format!(
                "{name}={value} overrides profile '{current}'; unset it, or add --profile \
                 {current} to each call"
            ))
        });
    if let Some(warning) = overriding {
        session.warn(warning);
    }
}

pub(super) fn command() -> Command {
    let command = args::command("profile", "Save and switch cluster connections")
        .long_about(
            "Save a cluster's addresses, client properties and services under a name. Every tool \
             takes --profile NAME, and 'ottla profile use NAME' sets the current one. A profile \
             can also make its cluster read-only, or require a confirmation before changes.\n\n\
             Profiles are stored in profiles.json in $KAFKA_CONFIG_DIR, $XDG_CONFIG_HOME/ottla or \
             ~/.config/ottla (on Windows, %APPDATA%\\ottla).",
        )
        .args([
            Arg::new("action")
                .value_name("ACTION")
                .value_parser(["list", "create", "use", "show", "delete"])
                .help("Action to run [default: list]"),
            Arg::new("name").value_name("NAME").help("Profile name"),
        ])
        .next_help_heading("Create options")
        .args([
            value("bootstrap-server", "HOST:PORT,...", "Brokers to connect to"),
            file(
                "command-config",
                "Client properties file, read on every use",
            ),
            value(
                "command-property",
                "NAME=VALUE",
                "Set a client property (also -X; repeatable)",
            ),
            value(
                "password-command",
                "COMMAND",
                "Command that prints the SASL password",
            ),
            value(
                "token-command",
                "COMMAND",
                "Command that prints an OAUTHBEARER token",
            ),
            value(
                "connect-url",
                "URL",
                "Kafka Connect URL. HTTPS uses the brokers' CA and password",
            ),
            value(
                "sql-url",
                "URL",
                "SQL server URL. HTTPS uses the brokers' CA and password",
            ),
            flag("use", "Make it the current profile"),
            flag("read-only", "Reject all changes to the cluster"),
            flag("ask-first", "Confirm before changes; scripts need --yes"),
        ])
        .args(schema_registry::args().map(|arg| arg.help_heading("Create options")))
        .next_help_heading("Use options")
        .arg(flag("none", "Unset the current profile"))
        .after_help(
            "Commands:\n  \
             list  List the profiles (the default)\n  \
             create NAME  Save a connection\n  \
             use NAME  Set the current profile\n  \
             show [NAME]  Show a profile's settings\n  \
             delete NAME  Delete a profile\n\n\
             Examples:\n  \
             ottla profile create prod --bootstrap-server kafka1:9092,kafka2:9092 --read-only\n  \
             ottla profile create test --bootstrap-server localhost:9092 --schema-registry \
             http://localhost:8081\n  \
             ottla profile create cloud --bootstrap-server kafka:9093 \\\n    \
             --token-command 'oidc-token kafka'\n  \
             ottla profile create staging -b kafka:9092 --connect-to kafka:9092=localhost:19092\n  \
             ottla profile use prod\n  \
             ottla profile list\n  \
             ottla profile show prod\n  \
             ottla profile delete test\n  \
             kafka-topics --list --profile prod",
        );

    let command = args::with_general_args(command)
        .mut_arg("connect-to", |arg| arg.help_heading("Create options"));

    let actions = [
        ("list", Vec::new()),
        (
            "create",
            [&CREATE_FLAGS[..], &schema_registry::FLAGS[..]].concat(),
        ),
        ("use", vec!["none"]),
        ("show", Vec::new()),
        ("delete", Vec::new()),
    ];
    args::with_subcommands(command, &actions, &[])
}

pub(super) fn run(session: &mut Session, words: &[OsString]) -> anyhow::Result<Exit> {
    let Some(options) = crate::tool::parse_builtin_args(session, command(), words)? else {
        return Ok(Exit::SUCCESS);
    };
    let mut words = options.stray().iter().map(String::as_str);
    let action = words.next().unwrap_or("list");
    let name = words.next();
    if let Some(extra) = words.next() {
        return Err(Usage(format!("unexpected argument '{extra}'")).into());
    }

    if let Some(flag) = CREATE_FLAGS
        .iter()
        .chain(&schema_registry::FLAGS)
        .find(|flag| action != "create" && options.has(flag))
    {
        return Err(Usage(format!(
            "--{flag} works only with create; to change a profile, create it again"
        ))
        .into());
    }

    if options.has("none") && (action != "use" || name.is_some()) {
        return Err(Usage::new("--none is only valid as 'ottla profile use --none'").into());
    }

    let mut profiles = Profiles::load(session)?;
    let required_name =
        || name.ok_or_else(|| Usage(format!("NAME is missing: ottla profile {action} NAME")));
    match action {
        "list" if name.is_none() => {
            list(session, &profiles)?;
            warn_env_overrides(session, &profiles);
        }
        "list" => {
            return Err(Usage(format!(
                "list takes no name; did you mean 'ottla profile show {}'?",
                name.unwrap_or_default()
            ))
            .into());
        }
        "show" => {
            let current = profiles.current.clone();
            let name = name.map(str::to_owned).or(current).ok_or_else(|| {
                Usage::new("no current profile is set; run 'ottla profile show NAME'")
            })?;
            show(session, &name, profiles.get(&name)?)?;
        }
        "create" => create(session, &options, profiles, required_name()?)?,
        "use" => {
            let name = if options.has("none") {
                None
            } else {
                Some(required_name()?)
            };
            // Fail if the profile does not exist.
            name.map(|name| profiles.get(name)).transpose()?;
            profiles.current = name.map(str::to_owned);
            profiles.save(session)?;

            if !session.quiet() {
                session.warn(
                    name.map_or("the current profile is unset".to_owned(), |name| {
                        format!("switched to profile '{name}'")
                    }),
                );
            }

            warn_env_overrides(session, &profiles);
            if let Some(name) = name {
                cache_cluster_id(session, name, profiles.get(name)?)?;
            }
        }
        "delete" => {
            let name = required_name()?;
            profiles.get(name)?;
            if session.confirm(&format!("Delete profile '{name}'?"), false)? {
                profiles.profiles.remove(name);
                profiles.current.take_if(|current| current == name);
                profiles.save(session)?;
            }
        }
        other => {
            return Err(Usage(format!(
                "unknown action '{other}'; expected list, create, use, show or delete"
            ))
            .into());
        }
    }

    Ok(Exit::SUCCESS)
}

fn create(
    session: &mut Session,
    options: &Options,
    mut profiles: Profiles,
    name: &str,
) -> anyhow::Result<()> {
    if name.is_empty()
        || !name
            .chars()
            .all(|letter| letter.is_alphanumeric() || "-_.".contains(letter))
    {
        return Err(Usage(format!(
            "'{name}' is not a valid profile name: use letters, digits, '-', '_' and '.'"
        ))
        .into());
    }

    session.warn_of_secrets(options);
    let mut properties = BTreeMap::new();
    for text in options.values("command-property") {
        let Some((key, value)) = text.split_once('=') else {
            return Err(Usage(format!("--command-property takes NAME=VALUE, not '{text}'")).into());
        };
        properties.insert(key.to_owned(), value.to_owned());
    }

    if let Some(servers) = options.value("bootstrap-server")? {
        properties.insert("bootstrap.servers".to_owned(), servers.to_owned());
    }

    properties.extend(
        options
            .mappings("connect-to")
            .map(|mappings| (CONNECT_TO.to_owned(), mappings)),
    );
    properties.extend(schema_registry::flag_properties(options.connection())?);
    add_services(options, &mut properties)?;

    // Reading the file prints its warnings. The path must be absolute, because the tools will run
    // in other directories.
    let file = match options.value("command-config")? {
        Some(path) => {
            connect::properties_file(session, path)?;
            Some(std::path::absolute(path)?.to_string_lossy().into_owned())
        }
        None => None,
    };
    let mut entry = Entry {
        file,
        properties,
        read_only: options.has("read-only"),
        ask_first: options.has("ask-first"),
    };
    add_commands(options, &mut entry)?;

    // Validate the profile now rather than on first use.
    let merged = entry.merged()?;

    // A registry changes how records are printed and produced, so a profile never gains one later.
    if let Some(url) = merged
        .get(&service_url_property("schema-registry"))
        .filter(|_| !merged.contains_key("schema.registry.url"))
    {
        entry
            .properties
            .insert("schema.registry.url".to_owned(), url.clone());
    }

    if !is_only_registry(&merged) {
        let config = ClientConfig::builder(ClientKind::Admin)
            .file(merged)
            .build()
            .map_err(connect::ConnectError::from)?;
        for warning in config.warnings() {
            session.warn(warning);
        }
    }

    schema_registry::check_profile(session, options.connection(), entry.merged()?)?;
    if profiles.profiles.contains_key(name)
        && !session.confirm(&format!("Replace profile '{name}'?"), true)?
    {
        return Ok(());
    }

    profiles.profiles.insert(name.to_owned(), entry);
    if options.has("use") {
        profiles.current = Some(name.to_owned());
        warn_env_overrides(session, &profiles);
    }

    let is_first = profiles.profiles.len() == 1 && profiles.current.is_none();
    profiles.save(session)?;

    if is_first && !session.quiet() {
        session.warn(format_args!(
            "created; 'ottla profile use {name}' makes it the default"
        ));
    }

    cache_cluster_id(session, name, profiles.get(name)?)
}

/// Adds `--connect-url` and `--sql-url`. With either, `--schema-registry` shares the brokers' login
/// too.
fn add_services(options: &Options, properties: &mut BTreeMap<String, String>) -> Result<(), Usage> {
    for service in ["connect", "sql"] {
        let Some(url) = options.value(&format!("{service}-url"))? else {
            continue;
        };
        let is_url = |url: &str| url.starts_with("http://") || url.starts_with("https://");
        if url.contains('@') || !url.split(',').map(str::trim).all(is_url) {
            return Err(Usage(format!(
                "--{service}-url takes URLs without credentials, such as \
                 https://HOST:PORT,https://OTHER:PORT"
            )));
        }
        properties.insert(service_url_property(service), url.to_owned());
        let registry = options
            .value("schema-registry")?
            .filter(|url| !url.contains('@'));
        properties
            .extend(registry.map(|url| (service_url_property("schema-registry"), url.to_owned())));
    }
    Ok(())
}

/// Adds the client properties implied by `--password-command` and `--token-command`.
fn add_commands(options: &Options, entry: &mut Entry) -> anyhow::Result<()> {
    for (flag, key) in [
        ("password-command", PASSWORD_COMMAND),
        ("token-command", TOKEN_COMMAND),
    ] {
        let Some(line) = options.value(flag)? else {
            continue;
        };
        let words = split_command(line).map_err(|problem| Usage(format!("--{flag}: {problem}")))?;

        // Reject a relative program path, because tools run from other directories.
        if words[0].contains(std::path::is_separator) && Path::new(&words[0]).is_relative() {
            return Err(Usage(format!("--{flag} has a relative path; use an absolute one")).into());
        }

        let given = entry.merged()?;
        if !given.contains_key("sasl.mechanism") && !given.contains_key("sasl.mechanisms") {
            if key == PASSWORD_COMMAND {
                return Err(Usage(format!(
                    "--{flag} needs a mechanism; add --command-property \
                     sasl.mechanism=SCRAM-SHA-512, or PLAIN"
                ))
                .into());
            }
            entry
                .properties
                .insert("sasl.mechanism".to_owned(), "OAUTHBEARER".to_owned());
        }

        match given.get("security.protocol") {
            None => drop(
                entry
                    .properties
                    .insert("security.protocol".to_owned(), "SASL_SSL".to_owned()),
            ),
            Some(protocol) if protocol.trim().to_uppercase().starts_with("SASL_") => {}
            Some(_) => {
                return Err(Usage(format!(
                    "--{flag} needs security.protocol=SASL_SSL or SASL_PLAINTEXT"
                ))
                .into());
            }
        }

        entry.properties.insert(key.to_owned(), line.to_owned());
    }

    Ok(())
}

fn redact_properties(properties: &BTreeMap<String, String>) -> BTreeMap<&str, String> {
    properties
        .iter()
        .map(|(key, value)| (key.as_str(), redacted_value(key, value)))
        .collect()
}

/// Returns the label and color for a profile's access mode.
fn access_label(entry: &Entry) -> (&'static str, Tone) {
    match (entry.read_only, entry.ask_first) {
        (true, _) => ("read-only", Tone::Good),
        (false, true) => ("ask-first", Tone::Warning),
        (false, false) => ("allowed", Tone::Quiet),
    }
}

fn servers(entry: &Entry) -> String {
    match entry.merged() {
        Ok(properties) => properties
            .get("bootstrap.servers")
            .cloned()
            .unwrap_or_else(|| "-".to_owned()),
        Err(error) => ottla_cli::exit::one_line(&error),
    }
}

fn list(session: &mut Session, profiles: &Profiles) -> anyhow::Result<()> {
    let is_current = |name: &str| profiles.current.as_deref() == Some(name);
    match session.format() {
        Format::Json => {
            let one = |(name, entry): (&String, &Entry)| as_json(name, entry, is_current(name));
            output::print_json(
                session,
                &profiles.profiles.iter().map(one).collect::<Vec<_>>(),
            )
        }
        Format::Plain => {
            for name in profiles.profiles.keys() {
                writeln!(session.out, "{name}")?;
            }
            Ok(())
        }
        Format::Table => {
            if profiles.profiles.is_empty() {
                session.warn(
                    "no profiles found; create one with 'ottla profile create NAME -b HOST:PORT'",
                );
                return Ok(());
            }

            let mut table =
                Table::new([text(""), text("PROFILE"), text("CHANGES"), text("SERVERS")]);
            for (name, entry) in &profiles.profiles {
                let (changes, tone) = access_label(entry);
                let mark = if is_current(name) { "*" } else { "" };
                table.row([
                    mark.into(),
                    name.into(),
                    TableCell::with_tone(changes, tone),
                    servers(entry).into(),
                ]);
            }

            Ok(table.print(session)?)
        }
    }
}

fn as_json(name: &str, entry: &Entry, is_current: bool) -> serde_json::Value {
    json!({
        "name": name,
        "current": is_current,
        "readOnly": entry.read_only,
        "askFirst": entry.ask_first,
        "file": entry.file,
        "properties": redact_properties(&entry.properties),
    })
}

fn show(session: &mut Session, name: &str, entry: &Entry) -> anyhow::Result<()> {
    if session.format() == Format::Json {
        let is_current = Profiles::load(session)?.current.as_deref() == Some(name);
        return output::print_json(session, &as_json(name, entry, is_current));
    }
    // The output is a properties file, with the profile's details as comments.
    writeln!(
        session.out,
        "# profile: {name}\n# changes: {}",
        access_label(entry).0
    )?;
    if let Some(file) = &entry.file {
        writeln!(session.out, "# file: {file}")?;
    }
    let properties = entry
        .merged()
        .map_err(|error| Failure::new(ottla_cli::exit::one_line(&error)))?;
    for (key, value) in redact_properties(&properties) {
        writeln!(session.out, "{key}={value}")?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    /// Finds source files that build a client config without a profile, bypassing its guards.
    fn find_files_ignoring_profile(folder: &Path, found: &mut Vec<String>) {
        for entry in std::fs::read_dir(folder).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                find_files_ignoring_profile(&path, found);
                continue;
            }
            let text = std::fs::read_to_string(&path).unwrap();
            let text = text
                .split("#[cfg(test)]\nmod tests")
                .next()
                .unwrap_or_default();
            if text.contains("ClientConfig::builder(") && !text.contains(".profile_from(") {
                found.push(path.display().to_string());
            }
        }
    }

    #[test]
    fn every_tool_builds_its_clients_with_the_profile() {
        let mut found = Vec::new();
        for folder in [
            "src",
            "../admin-tools/src",
            "../cli/src",
            "../record-tools/src",
        ] {
            find_files_ignoring_profile(
                &Path::new(env!("CARGO_MANIFEST_DIR")).join(folder),
                &mut found,
            );
        }
        // This file builds a configuration only to check a new profile.
        found.retain(|path| !path.ends_with("src/profile.rs"));
        assert!(
            found.is_empty(),
            "use connect::client_builder, or add .profile_from(connect::profile(session)?): \
             {found:?}"
        );
    }
}
