//! The `ottla ui` command, which serves the console for one cluster or for several profiles.
//!
//! It prints one line to stdout, with the URL to open.

use std::ffi::OsString;
use std::io::Write;
use std::process::ExitCode;

use anyhow::Context;
use clap::{Arg, Command};
use ottla_cli::args::{self, Options, connection_args, file, flag, value};
use ottla_cli::exit::{Exit, Failure, Usage};
use ottla_cli::help::{help, version};
use ottla_cli::profile::{self, ProfileService, Profiles};
use ottla_cli::session::Session;
use ottla_cli::{connect, schema_registry, secret};
use ottla_client_core::Profile;
use ottla_security::secret::Secret;
use ottla_service::http_server::BindError;
use ottla_service::loggers::{self, LogFormat};
use ottla_service::signals::StopSignals;

use crate::server;
use crate::settings::{
    self, CALL_TIMEOUT, Credentials, DEFAULT_PORT, Login, Properties, Service, ServiceGuard,
    Settings,
};

const CONNECT_FLAGS: [&str; 4] = [
    "connect",
    "connect-user",
    "connect-password-file",
    "connect-ca",
];
const SQL_FLAGS: [&str; 4] = ["sql", "sql-user", "sql-password-file", "sql-ca"];

/// Builds a service's four connection flags from their names and the help text of the URL flag.
fn service_args(
    [url, user, password, authority]: [&'static str; 4],
    url_help: &'static str,
) -> [Arg; 4] {
    [
        value(url, "URL", url_help),
        value(user, "USER", "Username for that service"),
        file(password, "Read the password from a file"),
        file(
            authority,
            "CA certificate (PEM) for that service [default: system trust store]",
        ),
    ]
    .map(|arg| arg.help_heading("Connection"))
}

pub fn command() -> Command {
    let command = args::command("ui", "Serve a web console for a cluster")
        .args([
            value(
                "listen",
                "HOST:PORT",
                "Address to listen on. Any host other than localhost requires --login with \
                 --tls-config or an HTTPS --origin, or --no-login",
            ),
            value(
                "port",
                "PORT",
                "Port to listen on [default: 8080]. Binds to localhost; use 0 to pick a free port",
            ),
            flag(
                "login",
                "Require users to log in. They use their SCRAM or PLAIN password and their own \
                 permissions",
            ),
            flag(
                "no-login",
                "Disable authentication. Anyone who can reach the port gets the console's \
                 permissions",
            ),
            file(
                "tls-config",
                "Properties file with ssl.keystore.* settings for HTTPS",
            ),
            value(
                "origin",
                "URL",
                "Public URL of a reverse proxy in front of the console. May be repeated",
            ),
            flag("read-only", "Disable all changes"),
            flag(
                "allow-connectors",
                "Allow users to create, configure and delete connectors. Connectors can access \
                 files and hosts",
            ),
            flag(
                "until-stdin-ends",
                "Exit when standard input is closed. Use it to stop together with a parent process",
            ),
        ])
        .args(connection_args())
        .args(schema_registry::args())
        .args(service_args(CONNECT_FLAGS, "Kafka Connect URL"))
        .args(service_args(
            SQL_FLAGS,
            "URL of an ottla SQL or ksqlDB server",
        ))
        .arg(args::wait_limit("Request timeout [default: 10000]").help_heading("Connection"))
        .after_help(
            "Examples:\n  ottla ui\n  ottla ui --profile prod --read-only\n  ottla ui --profile \
             prod --profile test --connect test=http://kafka:8083\n  ottla ui --bootstrap-server \
             kafka:9092 --schema-registry http://kafka:8081 --connect http://kafka:8083\n  ottla \
             ui --profile prod --listen 0.0.0.0:8443 --login --tls-config tls.properties",
        );

    let help = "Use a saved connection. Repeat it for several clusters; the console opens on the \
                last, and each connection option then takes NAME=VALUE [default: KAFKA_PROFILE, or \
                the current profile]";
    args::with_general_args(command).mut_args(|arg| {
        if arg.get_id() == "profile" {
            arg.help(help)
        } else {
            arg
        }
    })
}

pub fn main(words: Vec<OsString>) -> ExitCode {
    let mut session = Session::from_process("ottla ui".to_owned(), Exit(2));
    let result = run(&mut session, words);
    session.conclude(result).into()
}

fn run(session: &mut Session, words: Vec<OsString>) -> anyhow::Result<Exit> {
    let mut words = args::args_to_utf8(words)?;
    session.redact_secrets_in(&words);

    // Changes are confirmed in the browser, not on this terminal.
    words.insert(0, "--yes".to_owned());
    let options = Options::parse(command(), &words, false)?;
    session.default_to_local_broker();
    session.choose(&options);
    if options.has("help") {
        return help(session, command(), options.typed());
    }
    if options.has("version") {
        return version(session, &words[1..]);
    }

    if let Some(word) = options.stray().first() {
        return Err(Usage(format!("unexpected argument '{word}'")).into());
    }

    for notice in options.notices() {
        session.warn(notice);
    }

    session.warn_of_secrets(&options);
    session.set_wait_limit(options.wait_limit()?);
    ottla_security::allow_commands();
    loggers::start(LogFormat::Text, std::io::stderr).map_err(anyhow::Error::msg)?;

    let mut others = Vec::new();
    for words in args_per_cluster(session, &options, words)? {
        let own = Options::parse(command(), &words, false)?;
        session.choose(&own);
        let settings = read_settings(session, &own, words)?;
        settings
            .check(
                "--login with --tls-config FILE or --origin https://…",
                "--no-login",
            )
            .map_err(|error| Usage(error.to_string()))?;
        others.push(settings);
    }

    // The console opens on the last cluster.
    let settings = others.pop().context("no cluster is configured")?;
    ottla_service::open_files::raise_limit();
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .context("cannot start the runtime")?;
    let result = runtime.block_on(serve(settings, others, options.has("until-stdin-ends")));
    runtime.shutdown_background();

    result
        .map(|()| Exit::SUCCESS)
        .map_err(|error| match error.downcast_ref() {
            Some(BindError::InUse(_)) => Failure::new(error.to_string())
                .advise("stop it, or choose another port with --port PORT")
                .into(),
            _ => error,
        })
}

async fn serve(
    settings: Settings,
    others: Vec<Settings>,
    until_stdin_ends: bool,
) -> anyhow::Result<()> {
    let mut signals = StopSignals::new(until_stdin_ends)?;
    let running = server::start(settings, others, None).await?;
    let _ = writeln!(std::io::stdout(), "{}", running.ready.line);
    signals.received().await;
    tokio::select! {
        () = running.stop => {}
        () = signals.interrupted() => {}
    }
    Ok(())
}

/// Splits the arguments into a standalone command line for each cluster.
fn args_per_cluster(
    session: &Session,
    options: &Options,
    words: Vec<String>,
) -> Result<Vec<Vec<String>>, Usage> {
    const VARIABLE: &str = "KAFKA_SCHEMA_REGISTRY_URL";

    let named = options.values("profile");
    // A repeated profile keeps its last position.
    let profiles: Vec<&str> = (0..named.len())
        .filter(|at| !named[at + 1..].contains(&named[*at]))
        .map(|at| named[at])
        .collect();
    if profiles.len() < 2 {
        return Ok(vec![words]);
    }

    // One registry URL cannot serve several clusters, because schema ids differ between them.
    if session
        .variable(VARIABLE)
        .is_some_and(|url| !url.trim().is_empty())
    {
        return Err(Usage(format!(
            "{VARIABLE} names the registry of one cluster; unset it, and write --schema-registry \
             PROFILE=URL"
        )));
    }

    let per_cluster_flags = [
        &[
            "bootstrap-server",
            "command-config",
            "command-property",
            "connect-to",
        ][..],
        &schema_registry::FLAGS,
        &CONNECT_FLAGS,
        &SQL_FLAGS,
    ]
    .concat();

    let mut lines: Vec<Vec<String>> = profiles
        .iter()
        .map(|name| vec![format!("--profile={name}")])
        .collect();
    for word in options.given() {
        match word.trim_start_matches('-').split_once('=') {
            Some(("profile", _)) => {}
            // The parser has converted the duration, and requires a unit again.
            Some(("timeout", _)) => lines
                .iter_mut()
                .for_each(|line| line.push(format!("{word}ms"))),
            Some((flag, value)) if per_cluster_flags.contains(&flag) => {
                let own = profiles.iter().enumerate().find_map(|(at, name)| {
                    Some((at, value.strip_prefix(name)?.strip_prefix('=')?))
                });
                let unowned = || {
                    Usage(format!(
                        "with several profiles, --{flag} must say whose it is, as in --{flag} {}=…",
                        profiles[0]
                    ))
                };
                let (at, value) = own.ok_or_else(unowned)?;
                lines[at].push(format!("--{flag}={value}"));
            }
            _ => lines.iter_mut().for_each(|line| line.push(word.clone())),
        }
    }

    Ok(lines)
}

/// Builds one cluster's settings from its command line and its profile.
fn read_settings(
    session: &mut Session,
    options: &Options,
    words: Vec<String>,
) -> anyhow::Result<Settings> {
    options.conflict(
        "login",
        &[
            "no-login",
            CONNECT_FLAGS[1],
            SQL_FLAGS[1],
            "schema-registry-user",
        ],
    )?;

    options.conflict("listen", &["port"])?;
    options.conflict("read-only", &["allow-connectors"])?;

    let listen = match options.value("listen")? {
        Some(address)
            if address.contains("://")
                || address
                    .rsplit_once(':')
                    .is_none_or(|(_, port)| port.parse::<u16>().is_err()) =>
        {
            return Err(Usage(format!("--listen takes HOST:PORT, not '{address}'")).into());
        }
        Some(address) => address.to_owned(),
        None => format!(
            "localhost:{}",
            options.parsed::<u16>("port")?.unwrap_or(DEFAULT_PORT)
        ),
    };

    let tls = options
        .value("tls-config")?
        .map(|path| connect::properties_file(session, path))
        .transpose()?;
    if tls.as_ref().is_some_and(Properties::is_empty) {
        return Err(Usage::new("the --tls-config file has no properties").into());
    }

    let Profile {
        name,
        properties: client,
        guard,
        ..
    } = connect::resolve_profile(session, options.connection())?;
    let entry = Profiles::load(session)?
        .profiles
        .remove(&name)
        .unwrap_or_default();

    let registry = match schema_registry::find(session, options.connection(), &Properties::new())? {
        None => None,
        Some(own) => {
            let mut trust = settings::truststore_properties(
                &schema_registry::flag_properties(options.connection())?,
                "schema.registry.",
            );
            if trust.is_empty() && options.has("login") {
                trust = settings::truststore_properties(&client, "schema.registry.");
            }

            let url = own.urls();
            if let Some(service) = ProfileService::from_properties(&client, "schema-registry")
                .filter(|service| trust.is_empty() && service.is_at(&url))
            {
                trust = settings::truststore_properties(&service.tls()?, "");
            }

            Some((own, Service::new(&url, trust, None)?))
        }
    };

    Ok(Settings {
        endpoint: settings::endpoint(&listen, tls.unwrap_or_default())?,
        login: match (options.has("login"), options.has("no-login")) {
            (true, _) => Login::Password,
            (_, true) => Login::None,
            _ => Login::Token,
        },
        origins: options
            .values("origin")
            .into_iter()
            .map(settings::origin_of)
            .collect::<anyhow::Result<_>>()?,
        call_timeout: session.wait_limit().unwrap_or(CALL_TIMEOUT),
        profile: Some(name).filter(|name| !name.is_empty()),
        given_flags: ottla_cli::suggestion::repeat(
            options,
            &["command-config", args::CLIENT_PROPERTY, "connect-to"],
        ),
        service_guard: Some(service_guard(session, words)),
        asks_first: entry.ask_first,
        is_read_only: options.has("read-only") || entry.read_only,
        is_profile_read_only: entry.read_only,
        is_colocated: false,
        allows_connectors: options.has("allow-connectors"),
        connect: read_service_options(session, options, CONNECT_FLAGS)?,
        sql: read_service_options(session, options, SQL_FLAGS)?,
        registry,
        client,
        guard,
    })
}

fn service_guard(session: &Session, words: Vec<String>) -> ServiceGuard {
    let variables = session.variables().clone();
    Box::new(move |cluster_id| {
        let mut session = Session::for_test(variables.clone());
        session.choose(&Options::parse(command(), &words, false).map_err(|usage| usage.0)?);
        profile::allows_service_change(&session, cluster_id, "its services")
            .map_err(|error| error.to_string())
    })
}

/// Reads a service's address and login from the four named flags, or else from the profile.
fn read_service_options(
    session: &Session,
    options: &Options,
    [url, user, password, ca_file]: [&str; 4],
) -> anyhow::Result<Option<Service>> {
    for flag in [user, password, ca_file] {
        options.require_used_with(flag, &[url])?;
    }

    let Some(address) = options.value(url)? else {
        let Some(service) = profile::service(session, options.connection(), url)? else {
            return Ok(None);
        };
        let login = if options.has("login") {
            None
        } else {
            service.login()?
        };
        let login = login.map(|(user, password)| Credentials {
            user,
            password: Secret::new(password),
        });
        return Service::new(
            &service.url,
            settings::truststore_properties(&service.tls()?, ""),
            login,
        )
        .map(Some);
    };

    let login = match (options.value(user)?, options.value(password)?) {
        (None, None) => None,
        (Some(user), Some(path)) => Some(Credentials {
            user: user.to_owned(),
            password: Secret::new(secret::from_file(path)?),
        }),
        _ => {
            return Err(Usage(format!(
                "give --{user} USER together with --{password} FILE"
            ))
            .into());
        }
    };

    let trust = options
        .value(ca_file)?
        .into_iter()
        .flat_map(|path| [("location", path), ("type", "PEM")]);
    let trust: Properties = trust
        .map(|(key, value)| (format!("ssl.truststore.{key}"), value.to_owned()))
        .collect();

    if !trust.is_empty() && !address.starts_with("https://") {
        return Err(Usage(format!("--{ca_file} needs a URL that begins with https://")).into());
    }

    Ok(Some(
        Service::new(address, trust, login).with_context(|| format!("--{url}"))?,
    ))
}
