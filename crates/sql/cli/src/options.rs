//! The command line of `ottla sql`.

use std::num::{NonZeroU32, NonZeroU64};
use std::time::Duration;

use clap::{Arg, Command, ValueHint};
use ottla_cli::args::{self, Options, file, flag, value};
use ottla_cli::exit::Usage;
use ottla_cli::schema_registry;
use ottla_cli::session::Session;
use ottla_record_tools::formats::PartFormat;
use ottla_service::loggers::LogFormat;
use ottla_sql_server::DEFAULT_PORT;

use crate::backend::BackendChoice;
use crate::cases::Tests;
use crate::direct::DirectSettings;
use crate::remote::ServerAccess;
use crate::screen::ScreenSettings;
use crate::server;
use crate::shell::ShellSettings;

const STATEMENT_FLAGS: &[&str] = &[
    "execute",
    "file",
    "encoding",
    "define",
    "keep-case",
    "query-row-limit",
    "query-timeout",
    "config-file",
    "wait-limit",
];
const REMOTE_FLAGS: &[&str] = &["url", "user", "password-file", "ca"];
const DIRECT_FLAGS: &[&str] = &[
    "bootstrap-server",
    "command-config",
    args::CLIENT_PROPERTY,
    "connect-to",
    "profile",
    "max-memory",
    "key-deserializer",
    "value-deserializer",
    "key-schema",
    "value-schema",
    "key-message",
    "value-message",
    "schema-path",
    "schema-registry",
    "schema-registry-user",
    "schema-registry-password-file",
    "schema-registry-ca",
];
const SHELL_FLAGS: [&[&str]; 3] = [STATEMENT_FLAGS, REMOTE_FLAGS, DIRECT_FLAGS];
const SERVER_FLAGS: &[&str] = &[
    "bootstrap-server",
    "command-config",
    args::CLIENT_PROPERTY,
    "schema-registry",
    "listeners",
    "port",
    "override",
    "queries-file",
    "log-format",
    "from-environment",
    "until-stdin-ends",
];
const TEST_FLAGS: &[&str] = &["filter", "inputs", "outputs"];

/// The default of `--max-memory`.
const MAX_MEMORY_MB: u32 = 1024;

pub(crate) enum Action<'a> {
    Shell(Box<ShellRequest<'a>>),
    Server(server::Request<'a>),
    Test { tests: Tests<'a>, is_ksql: bool },
}

pub(crate) struct ShellRequest<'a> {
    pub(crate) input: Input<'a>,
    pub(crate) backend: BackendChoice,
    pub(crate) server: ServerAccess<'a>,
    pub(crate) direct: DirectSettings,
    pub(crate) shell: ShellSettings<'a>,
}

pub(crate) enum Input<'a> {
    Statements(&'a str),
    File(&'a str),
    Stdin,
    Prompt,
}

pub fn command() -> Command {
    let command = args::command("sql", "Query topics with SQL, or run a SQL server")
        .override_usage(
            "ottla sql [URL] [STATEMENTS]\n       \
             ottla sql server [FILE]\n       \
             ottla sql test PATH...",
        )
        .arg(
            Arg::new("sql-action")
                .value_name("STATEMENTS")
                .num_args(0..)
                .help("Statements to run [default: standard input, or a shell]"),
        )
        .next_help_heading("Query options")
        .args([
            value("execute", "TEXT", "Run these statements and exit").short('e'),
            file("file", "Run the statements in a file and exit").short('f'),
            args::encoding("scripts"),
            value(
                "define",
                "NAME=VALUE",
                "Define a variable for ${NAME}. May be repeated",
            )
            .short('d'),
            flag(
                "keep-case",
                "Spell column and field names as the records do, not in upper case",
            ),
            value("query-row-limit", "COUNT", "Maximum rows per query"),
            value("query-timeout", "MS", "Maximum run time per query"),
            value(
                "max-memory",
                "MB",
                "Memory limit for local aggregations, joins and sorts before \
                 they spill to disk [default: 1024]",
            ),
            file("config-file", "Properties file with TLS and query settings"),
            flag("as-ksql", "Match the output of ksqlDB's tools").hide(true),
        ])
        .next_help_heading("Formats of undeclared topics")
        .args(PartFormat::args())
        .next_help_heading("Server options")
        .args([
            value(
                "listeners",
                "URLS",
                "URLs to listen on, such as http://0.0.0.0:8088 [default: \
                 http://localhost:8088]",
            ),
            value(
                "port",
                "PORT",
                "Port to listen on at localhost. Use 0 to pick a free port",
            ),
            value(
                "override",
                "KEY=VALUE",
                "Override a property. Takes precedence over the file \
                 and other options; may be repeated",
            ),
            file(
                "queries-file",
                "Run this file in headless mode, without a REST API",
            ),
            value("log-format", "FORMAT", "Log format [default: text]")
                .value_parser(["text", "json"]),
            flag(
                "from-environment",
                "Read Confluent's KSQL_* environment variables. They override \
                 the file",
            ),
            flag(
                "until-stdin-ends",
                "Exit when standard input is closed. Use it to stop together \
                 with a parent process",
            ),
        ])
        .next_help_heading("Test options")
        .args([
            value("filter", "REGEX", "Run only tests whose names match"),
            file("inputs", "With --outputs: JSON file with input records"),
            file(
                "outputs",
                "JSON file with the expected output of a single SQL file",
            ),
        ])
        .next_help_heading("Connection")
        .args([
            value(
                "url",
                "URL,...",
                "SQL server URL [default: KSQL_URL, or the profile's]",
            )
            .value_hint(ValueHint::Url),
            value("user", "USER", "SQL server username").short('u'),
            file(
                "password-file",
                "Read the password from a file [default: KSQL_PASSWORD]",
            ),
            file(
                "ca",
                "CA certificate (PEM) for the server [default: system trust store]",
            ),
        ])
        .args(args::connection_args())
        .args(schema_registry::args())
        .arg(args::wait_limit("Request timeout"))
        .mut_arg("bootstrap-server", |brokers| brokers.short('b'))
        .after_help(
            "Commands:\n  \
             server [FILE]  Run a server for continuous queries\n  \
             test PATH...  Run test files\n\n\
             Examples:\n  \
             ottla sql 'SELECT * FROM orders LIMIT 10'\n  \
             ottla sql 'SELECT item, SUM(price) FROM orders GROUP BY item' -b broker:9092\n  \
             ottla serve --with sql\n  \
             ottla sql http://localhost:8088 --file app.sql\n  \
             ottla sql server ksql-server.properties\n  \
             ottla sql test tests/",
        );

    let command = args::with_general_args(command)
        .mut_arg("help", |help| help.short('h'))
        .mut_arg("output", |output| {
            output
                .short('o')
                .value_parser(["plain", "table", "json", "csv"])
        });

    let subcommands = [
        ("server", SERVER_FLAGS.to_vec()),
        ("test", TEST_FLAGS.to_vec()),
    ];
    args::with_subcommands(command, &subcommands, &SHELL_FLAGS.concat())
}

/// Returns the requested action. `names_brokers` says whether a flag, a variable or a profile
/// specifies a cluster.
pub(crate) fn parse<'a>(
    session: &Session,
    options: &'a Options,
    names_brokers: bool,
) -> anyhow::Result<Action<'a>> {
    let words = options.stray();
    let first = words.first().map(String::as_str);
    let operands = words.get(1..).unwrap_or_default();

    let shell_flags = SHELL_FLAGS.concat();
    let (what, allowed_flags) = match first {
        Some("test") => ("test", TEST_FLAGS),
        Some("server") => ("a server", SERVER_FLAGS),
        _ => ("a statement", &shell_flags[..]),
    };
    let mut all_flags = shell_flags.iter().chain(SERVER_FLAGS).chain(TEST_FLAGS);
    if let Some(flag) = all_flags.find(|flag| !allowed_flags.contains(flag) && options.has(flag)) {
        return Err(Usage(format!(
            "{what} does not take --{}",
            options.long_name(flag)
        ))
        .into());
    }

    if !matches!(first, Some("test" | "server")) {
        return Ok(Action::Shell(Box::new(parse_shell(
            session,
            options,
            names_brokers,
        )?)));
    }
    if options.has("output") && options.last("output") == Some("csv") {
        return Err(Usage(format!("{what} does not take --output csv")).into());
    }
    if first == Some("server") {
        return Ok(Action::Server(parse_server(options, operands)?));
    }

    if operands.is_empty() {
        return Err(Usage::new("PATH is missing: ottla sql test PATH...").into());
    }
    options.require_used_with("inputs", &["outputs"])?;
    options.conflict("outputs", &["filter"])?;

    let tests = match (options.value("outputs")?, operands) {
        (None, paths) => Tests::Cases {
            paths,
            filter: options.value("filter")?,
        },
        (Some(outputs), [statements]) => Tests::WithRecords {
            statements,
            inputs: options.value("inputs")?,
            outputs,
        },
        (Some(_), _) => return Err(Usage::new("--outputs requires exactly one SQL file").into()),
    };
    Ok(Action::Test {
        tests,
        is_ksql: options.has("as-ksql"),
    })
}

fn parse_server<'a>(
    options: &'a Options,
    operands: &'a [String],
) -> Result<server::Request<'a>, Usage> {
    if let [_, extra, ..] = operands {
        return Err(Usage(format!(
            "unexpected argument '{extra}': ottla sql server [FILE]"
        )));
    }
    options.conflict("port", &["listeners"])?;

    let mut settings = Vec::new();
    for (flag, key) in [
        ("listeners", "listeners"),
        ("bootstrap-server", "bootstrap.servers"),
        ("schema-registry", "ksql.schema.registry.url"),
        ("queries-file", "ksql.queries.file"),
    ] {
        settings.extend(options.value(flag)?.map(|value| (key, value)));
    }

    let overrides = options.values("override").into_iter().map(|text| {
        text.split_once('=')
            .filter(|(key, _)| !key.trim().is_empty())
            .ok_or_else(|| Usage::new("--override takes KEY=VALUE"))
    });

    Ok(server::Request {
        file: operands.first().map(String::as_str),
        reads_environment: options.has("from-environment"),
        connection: options.connection(),
        port: options.parsed("port")?,
        settings,
        overrides: overrides.collect::<Result<_, _>>()?,
        log_format: match options.last("log-format") {
            Some("json") => LogFormat::Json,
            _ => LogFormat::Text,
        },
        stops_with_stdin: options.has("until-stdin-ends"),
    })
}

fn parse_shell<'a>(
    session: &Session,
    options: &'a Options,
    names_brokers: bool,
) -> anyhow::Result<ShellRequest<'a>> {
    let is_url = |word: &&str| word.starts_with("http://") || word.starts_with("https://");
    let (mut urls, mut statements): (Vec<&str>, Vec<&str>) =
        options.stray().iter().map(String::as_str).partition(is_url);
    urls.extend(options.values("url"));
    statements.extend(options.values("execute"));
    if urls.len() > 1 {
        return Err(Usage::new("specify only one server URL").into());
    }

    let input = choose_input(&statements, options.value("file")?, session.terminals.stdin)?;
    let backend = choose_backend(session, options, urls.pop(), names_brokers)?;
    options.require_used_with("password-file", &["user"])?;

    let config_file = options.value("config-file")?;
    let variables = options.values("define").into_iter().map(|definition| {
        definition
            .split_once('=')
            .ok_or_else(|| Usage::new("--define takes NAME=VALUE"))
    });
    let positive = |flag| {
        options
            .parsed::<NonZeroU64>(flag)
            .map(|number| number.map(u64::from))
    };

    Ok(ShellRequest {
        input,
        backend,
        server: ServerAccess {
            connection: options.connection(),
            config_file,
            ca_file: options.value("ca")?,
            user: options.value("user")?,
            password_file: options.value("password-file")?,
        },
        direct: DirectSettings {
            connection: options.connection().clone(),
            max_memory_mb: options
                .parsed::<NonZeroU32>("max-memory")?
                .map_or(MAX_MEMORY_MB, u32::from),
            formats: PartFormat::from_options(options)?,
        },
        shell: ShellSettings {
            config_file,
            variables: variables.collect::<Result<_, _>>()?,
            screen: ScreenSettings {
                is_csv: options.last("output") == Some("csv"),
                is_ksql: options.has("as-ksql"),
                keeps_case: options.has("keep-case"),
                row_limit: positive("query-row-limit")?,
            },
            query_timeout: positive("query-timeout")?.map(Duration::from_millis),
        },
    })
}

fn choose_input<'a>(
    statements: &[&'a str],
    file: Option<&'a str>,
    has_terminal: bool,
) -> Result<Input<'a>, Usage> {
    match (statements, file) {
        ([_, _, ..], _) => Err(Usage::new(
            "put all statements into one pair of quotes, as in: ottla sql 'SELECT * FROM orders'",
        )),
        ([word], _) if word.ends_with(".sql") && !word.contains(' ') => Err(Usage(format!(
            "use --file to run a SQL file: --file {word}"
        ))),
        ([_], Some(_)) => Err(Usage::new("give either statements or --file")),
        ([statements], None) => Ok(Input::Statements(statements)),
        ([], None) if has_terminal => Ok(Input::Prompt),
        ([], None | Some("-")) => Ok(Input::Stdin),
        ([], Some(path)) => Ok(Input::File(path)),
    }
}

/// Picks a backend from the flags, then the environment, then a profile or the local server.
fn choose_backend(
    session: &Session,
    options: &Options,
    url: Option<&str>,
    names_brokers: bool,
) -> Result<BackendChoice, Usage> {
    // A profile's server counts as auto-detected, like the local one. A client file selects its
    // brokers, but has the credentials for a server that is named beside it.
    let service = ottla_cli::profile::service(session, options.connection(), "sql")
        .ok()
        .flatten();
    let is_of_file = service
        .as_ref()
        .is_some_and(|service| service.profile.is_none());
    let profile_url = service.map(|service| service.url);
    let is_given = |flag: &str| match flag {
        "profile" if profile_url.is_some() => false,
        "command-config" if is_of_file && url.is_some() => false,
        _ => options.has(flag),
    };
    let [remote_flag, direct_flag] =
        [REMOTE_FLAGS, DIRECT_FLAGS].map(|flags| flags.iter().find(|flag| is_given(flag)));
    let wants_server = url.is_some() || remote_flag.is_some();

    if let Some(flag) = direct_flag.filter(|_| wants_server) {
        return Err(Usage(format!(
            "--{flag} is for queries without a server; a server has its own brokers and \
                 registry"
        )));
    }

    let url = url
        .or(session
            .variable("KSQL_URL")
            .filter(|url| !url.is_empty() && !options.has("profile")))
        .map(str::to_owned);

    let is_named = url.is_some() || wants_server;
    if direct_flag.is_some() || (!is_named && profile_url.is_none() && names_brokers) {
        return Ok(BackendChoice::Direct);
    }

    let url = url
        .or(profile_url)
        .unwrap_or_else(|| format!("localhost:{DEFAULT_PORT}"));
    Ok(if is_named {
        BackendChoice::Server(url)
    } else {
        BackendChoice::ServerIfRunning(url)
    })
}
