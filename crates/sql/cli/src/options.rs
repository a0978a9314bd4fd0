//! The command line of `ottla sql`.

use clap::{Arg, Command, ValueHint};
use ottla_cli::args::{self, Options, file, flag, value};
use ottla_cli::exit::Usage;
use ottla_cli::schema_registry;
use ottla_record_tools::formats::PartFormat;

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
pub(crate) const REMOTE_FLAGS: &[&str] = &["url", "user", "password-file", "ca"];
pub(crate) const DIRECT_FLAGS: &[&str] = &[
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

pub(crate) enum Action<'a> {
    Shell {
        url: Option<&'a str>,
        statements: Option<&'a str>,
    },
    /// Runs a server, with an optional properties file.
    Server(Option<&'a str>),
    Test(&'a [String]),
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
            "Examples:\n  \
             ottla sql 'SELECT * FROM orders LIMIT 10'\n  \
             ottla sql 'SELECT item, SUM(price) FROM orders GROUP BY item' -b broker:9092\n  \
             ottla serve --with sql\n  \
             ottla sql http://localhost:8088 --file app.sql\n  \
             ottla sql server ksql-server.properties\n  \
             ottla sql test tests/",
        );

    args::with_general_args(command)
        .mut_arg("help", |help| help.short('h'))
        .mut_arg("output", |output| {
            output.value_parser(["plain", "table", "json", "csv"])
        })
}

/// Returns the requested action. Rejects flags that belong to another action.
pub(crate) fn parse_action(options: &Options) -> Result<Action<'_>, Usage> {
    let words = options.stray();
    let (action, what, allowed_flags) = match (
        words.first().map(String::as_str),
        words.get(1..).unwrap_or_default(),
    ) {
        (Some("test"), []) => return Err(Usage::new("PATH is missing: ottla sql test PATH...")),
        (Some("test"), paths) => (Action::Test(paths), "test", TEST_FLAGS.to_vec()),
        (Some("server"), [_, extra, ..]) => {
            return Err(Usage(format!(
                "unexpected argument '{extra}': ottla sql server [FILE]"
            )));
        }
        (Some("server"), file) => (
            Action::Server(file.first().map(String::as_str)),
            "a server",
            SERVER_FLAGS.to_vec(),
        ),
        _ => (
            parse_shell_action(options)?,
            "a statement",
            [STATEMENT_FLAGS, REMOTE_FLAGS, DIRECT_FLAGS].concat(),
        ),
    };

    let all = [
        STATEMENT_FLAGS,
        REMOTE_FLAGS,
        DIRECT_FLAGS,
        SERVER_FLAGS,
        TEST_FLAGS,
    ]
    .concat();

    match all
        .into_iter()
        .find(|flag| !allowed_flags.contains(flag) && options.has(flag))
    {
        Some(flag) => Err(Usage(format!(
            "{what} does not take --{}",
            options.long_name(flag)
        ))),
        None if !matches!(action, Action::Shell { .. })
            && options.has("output")
            && options.last("output") == Some("csv") =>
        {
            Err(Usage(format!("{what} does not take --output csv")))
        }
        None => Ok(action),
    }
}

fn parse_shell_action(options: &Options) -> Result<Action<'_>, Usage> {
    let is_url = |word: &&str| word.starts_with("http://") || word.starts_with("https://");
    let (mut urls, mut statements): (Vec<&str>, Vec<&str>) =
        options.stray().iter().map(String::as_str).partition(is_url);
    urls.extend(options.values("url"));
    statements.extend(options.values("execute"));
    if urls.len() > 1 {
        return Err(Usage::new("specify only one server URL"));
    }

    match statements[..] {
        [_, _, ..] => Err(Usage::new(
            "put all statements into one pair of quotes, as in: ottla sql 'SELECT * FROM orders'",
        )),
        [word] if word.ends_with(".sql") && !word.contains(' ') => Err(Usage(format!(
            "use --file to run a SQL file: --file {word}"
        ))),
        _ => Ok(Action::Shell {
            url: urls.pop(),
            statements: statements.pop(),
        }),
    }
}
