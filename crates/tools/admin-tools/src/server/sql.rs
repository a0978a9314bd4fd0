//! `ksql`, `ksql-server-start`, `ksql-server-stop`, `ksql-test-runner` and `run-ksql-test`, for the
//! scripts and service files of ksqlDB. Each execs `ottla sql`.

use anyhow::Context;
use clap::builder::PossibleValuesParser;
use clap::{Arg, Command, ValueHint};
use ottla_cli::args::{self, Options, file, flag, value};
use ottla_cli::exit::{Exit, Usage};
use ottla_cli::session::Session;
use ottla_cli::tool::{Parser, Tool};
use ottla_sys::process::{ottla_command, run_in_place};

use super::daemon::Daemon;
use super::stop::stop_all;
use crate::java_class;

pub const KSQL: Tool = Tool {
    name: "ksql",
    parser: Parser::JoptWithRequired,
    command: shell_command,
    run: shell,
};
pub const KSQL_START: Tool = Tool {
    name: "ksql-server-start",
    parser: Parser::Jopt,
    command: start_command,
    run: start,
};
pub const KSQL_STOP: Tool = Tool {
    name: "ksql-server-stop",
    parser: Parser::JoptWithRequired,
    command: stop_command,
    run: |session, _| stop_all(session, &SERVER, KSQL_START.name),
};
pub const KSQL_TEST_RUNNER: Tool = Tool {
    name: "ksql-test-runner",
    parser: Parser::Jopt,
    command: runner_command,
    run: run_test_runner,
};
pub const RUN_KSQL_TEST: Tool = Tool {
    name: "run-ksql-test",
    parser: Parser::Jopt,
    command: test_dir_command,
    run: run_test_dir,
};

const SERVER: Daemon = Daemon {
    noun: "server",
    command: "sql",
    ready: "sql ",
    output: "ksql.out",
};

fn shell_command() -> Command {
    let command = args::command(KSQL.name, "Run a ksqlDB-compatible SQL shell")
        .args([
            Arg::new("server")
                .value_name("URL")
                .value_hint(ValueHint::Url)
                .help("Server URL [default: http://localhost:8088]"),
            value("execute", "TEXT", "Run these statements and exit").short('e'),
            file("file", "Run the statements in a file and exit").short('f'),
            args::encoding("scripts"),
            value(
                "define",
                "NAME=VALUE",
                "Define a variable for ${NAME}. May be repeated",
            )
            .short('d'),
            value("query-row-limit", "COUNT", "Maximum rows per query"),
            value("query-timeout", "MS", "Maximum run time per query"),
            file("config-file", "Properties file with TLS and query settings"),
            value("user", "USER", "SQL server username")
                .short('u')
                .alias("confluent-api-key"),
            value("password", "TEXT", "SQL server password")
                .short('p')
                .alias("confluent-api-secret"),
            value(
                "token",
                "TEXT",
                "Bearer token, instead of a username and password",
            )
            .short('t'),
            args::wait_limit("Request timeout"),
        ])
        .after_help(
            "Examples:\n  ksql http://localhost:8088\n  ksql --execute 'SHOW STREAMS;' --output \
             JSON",
        );

    let formats = PossibleValuesParser::new(["plain", "table", "json", "tabular"]);
    args::with_general_args(command)
        .mut_arg("output", |output| {
            output.value_parser(formats).ignore_case(true)
        })
        .mut_arg("help", |help| help.short('h'))
}

fn shell(_: &mut Session, options: &Options) -> anyhow::Result<Exit> {
    let mut words = match options.stray() {
        [] => vec!["--url=http://localhost:8088".to_owned()],
        [server] => vec![format!("--url={server}")],
        [_, extra, ..] => {
            return Err(Usage(format!(
                "unexpected argument '{extra}'; statements go after --execute"
            ))
            .into());
        }
    };

    for name in [
        "execute",
        "file",
        "encoding",
        "define",
        "query-row-limit",
        "query-timeout",
        "config-file",
        "user",
    ] {
        words.extend(
            options
                .values(name)
                .iter()
                .map(|value| format!("--{name}={value}")),
        );
    }

    // Pass secrets in the environment, because other local users can read the command line.
    let secrets = [
        ("KSQL_PASSWORD", options.value("password")?),
        ("KSQL_TOKEN", options.value("token")?),
    ];
    exec_sql(KSQL.name, options, words, &secrets)
}

/// Replaces this process with `ottla sql`. Returns only if that fails.
fn exec_sql(
    tool: &str,
    options: &Options,
    mut words: Vec<String>,
    secrets: &[(&str, Option<&str>)],
) -> anyhow::Result<Exit> {
    let format = options
        .last("output")
        .map(|format| format.to_ascii_lowercase().replace("tabular", "plain"));
    words.extend(format.map(|format| format!("--output={format}")));
    words.extend(options.last("color").map(|when| format!("--color={when}")));
    words.extend(
        options
            .wait_limit()?
            .map(|limit| format!("--timeout={}", limit.as_millis())),
    );
    words.extend(options.has("quiet").then(|| "--quiet".to_owned()));

    let mut command = ottla_command().context("cannot find the current executable")?;
    command
        .args(["sql", "--as-ksql"])
        .args(words)
        .args(java_class::class_args(tool, None))
        .envs(
            secrets
                .iter()
                .filter_map(|(name, value)| Some((name, (*value)?))),
        );

    Err(run_in_place(&mut command)).context("cannot run ottla sql")
}

fn start_command() -> Command {
    let command = args::command(KSQL_START.name, "Run a SQL server with a properties file")
        .args([
            Arg::new("file")
                .value_name("FILE")
                .value_hint(ValueHint::FilePath)
                .help("Path to ksql-server.properties"),
            file(
                "queries-file",
                "Run this file in headless mode, without a REST API",
            ),
            flag("daemon", "Run in the background, and return when ready"),
            args::wait_limit("With -daemon: startup timeout [default: 60000]"),
        ])
        .after_help("Examples:\n  ksql-server-start -daemon ksql-server.properties");
    args::with_general_args(command)
}

fn start(session: &mut Session, options: &Options) -> anyhow::Result<Exit> {
    let [file] = options.stray() else {
        return Err(options
            .mistake(
                "USAGE: [-daemon] ksql-server.properties",
                "specify exactly one properties file",
            )
            .into());
    };
    let queries = options
        .value("queries-file")?
        .into_iter()
        .flat_map(|path| ["--queries-file", path]);
    SERVER.start(
        session,
        KSQL_START.name,
        options,
        ["server", file].into_iter().chain(queries).collect(),
    )
}

fn stop_command() -> Command {
    let command = args::command(KSQL_STOP.name, "Stop servers started by ksql-server-start").arg(
        args::wait_limit("Time to wait for shutdown [default: 20000]"),
    );
    args::with_general_args(command)
}

fn runner_command() -> Command {
    let command = args::command(
        KSQL_TEST_RUNNER.name,
        "Test SQL statements with records from files",
    )
    .args([
        file("sql-file", "File with the SQL statements").short('s'),
        file("input-file", "JSON file with input records").short('i'),
        file("output-file", "JSON file with expected output records").short('o'),
    ])
    .after_help("Examples:\n  ksql-test-runner -s orders.sql -i inputs.json -o outputs.json");
    args::with_general_args(command).mut_arg("help", |help| help.short('h'))
}

fn run_test_runner(_: &mut Session, options: &Options) -> anyhow::Result<Exit> {
    ["sql-file", "output-file"]
        .into_iter()
        .try_for_each(|name| options.require(name))?;
    let mut words = vec!["test".to_owned()];
    for (name, flag) in [("input-file", "inputs"), ("output-file", "outputs")] {
        words.extend(options.value(name)?.map(|path| format!("--{flag}={path}")));
    }
    words.extend(options.value("sql-file")?.map(escape_leading_dash));
    exec_sql(KSQL_TEST_RUNNER.name, options, words, &[])
}

fn test_dir_command() -> Command {
    let folder = |name, alias, help| {
        value(name, "DIR", help)
            .alias(alias)
            .value_hint(ValueHint::DirPath)
    };
    let command = args::command(RUN_KSQL_TEST.name, "Run the SQL tests in a directory")
        .args([
            folder("test-directory", "td", "Directory with .sql test files"),
            folder("temp-folder", "tf", "Ignored, because tests run in memory"),
        ])
        .after_help("Examples:\n  run-ksql-test -td tests -tf /tmp");
    args::with_general_args(command)
}

fn run_test_dir(_: &mut Session, options: &Options) -> anyhow::Result<Exit> {
    options.require("test-directory")?;
    exec_sql(
        RUN_KSQL_TEST.name,
        options,
        ["test".to_owned()]
            .into_iter()
            .chain(options.value("test-directory")?.map(escape_leading_dash))
            .collect(),
        &[],
    )
}

fn escape_leading_dash(path: &str) -> String {
    if path.starts_with('-') {
        format!("./{path}")
    } else {
        path.to_owned()
    }
}
