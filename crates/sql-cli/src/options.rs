//! The command line of `ottla sql`.

use clap::{Arg, Command, ValueHint};
use ottla_cli::args::{self, Options, file, flag, value};
use ottla_cli::exit::Usage;
use ottla_cli::schema_registry;

const STATEMENT_FLAGS: &[&str] = &["execute", "file", "define", "query-row-limit", "query-timeout", "config-file", "wait-limit"];
pub(crate) const REMOTE_FLAGS: &[&str] = &["url", "user", "password-file", "ca"];
pub(crate) const DIRECT_FLAGS: &[&str] = &[
    "bootstrap-server",
    "command-config",
    "profile",
    "max-memory",
    "schema-registry",
    "schema-registry-user",
    "schema-registry-password-file",
    "schema-registry-ca",
];
const SERVER_FLAGS: &[&str] = &[
    "bootstrap-server",
    "command-config",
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
    /// With its properties file.
    Server(Option<&'a str>),
    Test(&'a [String]),
}

/// Returns the command line of `ottla sql`.
pub fn command() -> Command {
    let command = args::command("sql", "Query topics with SQL, or run and use a SQL server")
        .override_usage("ottla sql [URL] [STATEMENTS]\n       ottla sql server [FILE]\n       ottla sql test PATH...")
        .arg(
            Arg::new("sql-action")
                .value_name("STATEMENTS")
                .num_args(0..)
                .help("The statements to run [default: standard input, or a shell]"),
        )
        .next_help_heading("For statements")
        .args([
            value("execute", "TEXT", "The statements to run").short('e'),
            file("file", "Run the statements of this file").short('f'),
            value("define", "NAME=VALUE", "Define a variable for ${NAME}; may be repeated").short('d'),
            value("query-row-limit", "COUNT", "End each query after so many rows"),
            value("query-timeout", "MS", "End each query after this time"),
            value(
                "max-memory",
                "MB",
                "Without a server: the memory for groups, joins and sorts, before they spill to disk [default: 1024]",
            ),
            file("config-file", "Properties file with ssl.* for the server's port, and properties for each statement"),
            flag("as-ksql", "Print what ksqlDB's programs print").hide(true),
        ])
        .next_help_heading("For a server")
        .args([
            value("listeners", "URLS", "Listen here, such as http://0.0.0.0:8088 [default: http://localhost:8088]"),
            value("port", "PORT", "Listen on this port of localhost; 0 takes a free one and prints it"),
            value("override", "KEY=VALUE", "Set one property, over the file and the other options; may be repeated"),
            file("queries-file", "Run only the statements of this file, and open no port"),
            value("log-format", "FORMAT", "Write log messages as lines of text (the default) or as one JSON object a line")
                .value_parser(["text", "json"]),
            flag("from-environment", "Read the KSQL_* variables of Confluent's image, over the file"),
            flag("until-stdin-ends", "Stop when standard input ends: then the server does not outlive the program that started it"),
        ])
        .next_help_heading("For tests")
        .args([
            value("filter", "REGEX", "Run only the cases whose names contain this"),
            file("inputs", "With --outputs: JSON with the records that go in"),
            file("outputs", "Run the one file of statements, and expect the records of this JSON"),
        ])
        .next_help_heading("Connection")
        .args([
            value("url", "URL", "The server to ask [default: KSQL_URL]").value_hint(ValueHint::Url),
            value("user", "USER", "The user of that server").short('u'),
            file("password-file", "File with that user's password [default: KSQL_PASSWORD]"),
            file("ca", "PEM file with the authority that signed the server's certificate [default: the system's]"),
        ])
        .args(args::connection_args())
        .args(schema_registry::args())
        .arg(args::wait_limit("The most time to wait for each answer"))
        .mut_arg("bootstrap-server", |brokers| brokers.short('b'))
        .after_help(
            "With a URL, statements go to that server. With brokers or a profile, a SELECT\n\
             reads topics from their start to their present end, and changes nothing. With\n\
             neither, it takes the server on localhost:8088 if one runs, and the broker on\n\
             localhost:9092 otherwise, or for topics that this server does not know.\n\n\
             Examples:\n  \
             ottla sql 'SELECT * FROM orders LIMIT 10'\n  \
             ottla sql 'SELECT item, SUM(price) FROM orders GROUP BY item' -b broker:9092\n  \
             ottla serve --with sql\n  \
             ottla sql http://localhost:8088 --file app.sql\n  \
             ottla sql server ksql-server.properties\n  \
             ottla sql test tests/",
        );
    args::with_general_args(command).mut_arg("help", |help| help.short('h'))
}

/// Returns what the command line asks for. Refuses the flags of the other actions.
pub(crate) fn action(options: &Options) -> Result<Action<'_>, Usage> {
    let words = options.stray();
    let (action, what, own) = match (words.first().map(String::as_str), words.get(1..).unwrap_or_default()) {
        (Some("test"), []) => return Err(Usage::new("PATH is missing: ottla sql test PATH...")),
        (Some("test"), paths) => (Action::Test(paths), "test", TEST_FLAGS.to_vec()),
        (Some("server"), [_, extra, ..]) => return Err(Usage(format!("unexpected argument '{extra}': ottla sql server [FILE]"))),
        (Some("server"), file) => (Action::Server(file.first().map(String::as_str)), "a server", SERVER_FLAGS.to_vec()),
        _ => (shell(options)?, "a statement", [STATEMENT_FLAGS, REMOTE_FLAGS, DIRECT_FLAGS].concat()),
    };
    let all = [STATEMENT_FLAGS, REMOTE_FLAGS, DIRECT_FLAGS, SERVER_FLAGS, TEST_FLAGS].concat();
    match all.into_iter().find(|flag| !own.contains(flag) && options.has(flag)) {
        Some("wait-limit") => Err(Usage(format!("{what} does not take --timeout"))),
        Some(flag) => Err(Usage(format!("{what} does not take --{flag}"))),
        None => Ok(action),
    }
}

fn shell(options: &Options) -> Result<Action<'_>, Usage> {
    let is_url = |word: &&str| word.starts_with("http://") || word.starts_with("https://");
    let (mut urls, mut statements): (Vec<&str>, Vec<&str>) = options.stray().iter().map(String::as_str).partition(is_url);
    urls.extend(options.values("url"));
    statements.extend(options.values("execute"));
    if urls.len() > 1 {
        return Err(Usage::new("name only one server"));
    }
    match statements[..] {
        [_, _, ..] => Err(Usage::new("put all statements into one pair of quotes, as in: ottla sql 'SELECT * FROM orders'")),
        [word] if word.ends_with(".sql") && !word.contains(' ') => {
            Err(Usage(format!("a file of statements goes after --file: --file {word}")))
        }
        _ => Ok(Action::Shell { url: urls.pop(), statements: statements.pop() }),
    }
}
