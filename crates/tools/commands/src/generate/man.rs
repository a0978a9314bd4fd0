//! Generates the man pages.

use clap::Command;
use clap_mangen::Man;
use ottla_cli::examples;
use ottla_cli::help::{KAFKA_VERSION, Page};

use crate::short::SHORT_COMMANDS;
use crate::{OwnCommand, TOOLS};

/// Each environment variable, the flags of the commands that read it, and its meaning.
const ENVIRONMENT: &[(&str, &[&str], &str)] = &[
    (
        "KAFKA_BOOTSTRAP_SERVERS",
        &["bootstrap-server", "profile"],
        "Default for --bootstrap-server.",
    ),
    ("KAFKA_PROFILE", &["profile"], "Default for --profile."),
    (
        "KAFKA_SCHEMA_REGISTRY_URL",
        &["schema-registry"],
        "Default for --schema-registry.",
    ),
    ("KAFKA_OUTPUT", &["output"], "Default for --output."),
    (
        "NO_COLOR, CLICOLOR, CLICOLOR_FORCE",
        &["color"],
        "Disable or force color. --color takes precedence.",
    ),
];

/// The environment variables specific to the `kafka-*` tools.
const TOOL_ENVIRONMENT: [(&str, &str); 2] = [
    (
        "KAFKA_LOG",
        "Level of the log messages on standard error, such as debug.",
    ),
    (
        "KAFKA_CLI_COMPAT",
        "Set to 4.3 to make the Kafka tools match the standard output and exit codes of Apache \
         Kafka.",
    ),
];

/// The maximum example width. `man` would wrap longer lines without a continuation backslash.
const EXAMPLE_COLUMNS: usize = 70;

/// Returns the file name and content of every man page.
pub(super) fn pages(own: &[OwnCommand]) -> anyhow::Result<Vec<(String, String)>> {
    let mut commands: Vec<(String, Command)> = SHORT_COMMANDS
        .iter()
        .map(|short| (format!("ottla {}", short.name()), short.command()))
        .collect();
    commands.extend(
        own.iter()
            .map(|own| (own.command)())
            .map(|command| (format!("ottla {}", command.get_name()), command)),
    );
    commands.extend(
        TOOLS
            .iter()
            .map(|tool| (tool.name.to_owned(), (tool.command)())),
    );

    let ottla = Command::new("ottla")
        .about("Kafka as one native program: the broker and its command-line tools");
    let mut overview = Page::new(&ottla, "ottla");
    let mut pages = Vec::new();
    for (program, command) in commands {
        let name = program.replace(' ', "-");
        let page = Page::new(&command, &program);
        pages.push((format!("{name}.1"), render(&program, &page, command)?));
        overview.commands.push((format!("{name}(1)"), page.about));
    }

    pages.push(("ottla.1".to_owned(), render("ottla", &overview, ottla)?));
    Ok(pages)
}

/// Returns the roff source of the man page for `program`.
fn render(program: &str, page: &Page, command: Command) -> anyhow::Result<String> {
    let name = program.replace(' ', "-");
    let usage = |usage: &String| {
        format!(
            ".HP 4\n\\fB{}\\fR{}\n",
            escape_roff(program),
            escape_roff(usage.trim_start_matches(program))
        )
    };

    let paragraph = |text: &String| {
        let line = |line: &str| {
            if line.starts_with("  ") {
                code(line)
            } else {
                escape_roff(line) + "\n"
            }
        };
        format!(".PP\n{}", text.lines().map(line).collect::<String>())
    };

    let has_flag = |flag: &&str| {
        program == "ottla"
            || command
                .get_arguments()
                .any(|arg| arg.get_long() == Some(*flag))
    };
    let variables = ENVIRONMENT
        .iter()
        .filter(|(_, flags, _)| flags.iter().all(has_flag))
        .map(|(name, _, meaning)| (*name, *meaning));
    let variables = list(
        variables.chain(
            TOOL_ENVIRONMENT
                .into_iter()
                .filter(|_| !program.starts_with("ottla ")),
        ),
    );

    let introduction = Some(&page.examples_heading)
        .filter(|heading| *heading != "Examples:")
        .map(paragraph);
    let examples = page.examples.iter().map(|line| {
        format!(
            ".PP\n{}",
            code(&examples::wrap_command(line, EXAMPLE_COLUMNS))
        )
    });

    let sections: [(&str, String); 9] = [
        (
            "NAME",
            escape_roff(&format!("{name} - {}", page.about)) + "\n",
        ),
        ("SYNOPSIS", page.usages.iter().map(usage).collect()),
        (
            "DESCRIPTION",
            page.description.iter().map(paragraph).collect(),
        ),
        (
            "COMMANDS",
            list(
                page.commands
                    .iter()
                    .map(|(name, about)| (name, about.as_str())),
            ),
        ),
        ("OPTIONS", options(command)?),
        (
            "EXIT STATUS",
            list(
                page.exit_codes
                    .iter()
                    .map(|(code, meaning)| (code, *meaning)),
            ),
        ),
        ("ENVIRONMENT", variables),
        (
            "EXAMPLES",
            introduction.into_iter().chain(examples).collect(),
        ),
        ("SEE ALSO", see_also(program)),
    ];

    // Disable hyphenation, which would break searching for and copying flags.
    let mut roff = format!(
        ".TH {} 1 \"\" \"Kafka {KAFKA_VERSION}\" \"Kafka tools\"\n.nh\n.ad l\n",
        name.to_uppercase()
    );
    for (heading, text) in sections.iter().filter(|(_, text)| !text.is_empty()) {
        roff.extend([".SH \"", heading, "\"\n", text.trim_start_matches(".PP\n")]);
    }

    Ok(roff)
}

/// Returns the flags and operands, with a subsection for each heading of the help.
fn options(command: Command) -> anyhow::Result<String> {
    let mut roff = Vec::new();
    // Hide environment variables here, because the ENVIRONMENT section lists them.
    Man::new(command.mut_args(|arg| arg.hide_env(true))).render_options_section(&mut roff)?;
    Ok(String::from_utf8(roff)?
        .replace("\n.SH OPTIONS\n", "\n")
        .replace("\n.SH ", "\n.SS ")
        .replace(".br\n\n.br\n", ".sp\n"))
}

/// Builds the SEE ALSO section, linking a Kafka tool and its `ottla` subcommands.
fn see_also(program: &str) -> String {
    let shorts = || {
        SHORT_COMMANDS
            .iter()
            .map(|short| (format!("ottla {}", short.name()), short.tool.name))
    };
    let tool = shorts()
        .find(|(short, _)| short == program)
        .map_or(program, |(_, tool)| tool);
    let related = ["ottla", tool].map(str::to_owned).into_iter().chain(
        shorts()
            .filter(|(_, short_tool)| *short_tool == tool)
            .map(|(name, _)| name),
    );
    let links: Vec<String> = related
        .filter(|name| name != program)
        .map(|name| format!("\\fB{}\\fR(1)", escape_roff(&name.replace(' ', "-"))))
        .collect();

    if links.is_empty() {
        String::new()
    } else {
        links.join(",\n") + "\n"
    }
}

fn list<'a>(rows: impl Iterator<Item = (impl ToString, &'a str)>) -> String {
    rows.map(|(name, text)| {
        format!(
            ".TP\n\\fB{}\\fR\n{}\n",
            escape_roff(&name.to_string()),
            escape_roff(text)
        )
    })
    .collect()
}

fn code(text: &str) -> String {
    format!(".nf\n{}\n.fi\n", escape_roff(text))
}

/// Escapes roff syntax, and characters that roff would render as non-ASCII punctuation.
fn escape_roff(text: &str) -> String {
    let escapes = [
        ('\\', r"\e"),
        ('-', r"\-"),
        ('\'', r"\(aq"),
        ('`', r"\(ga"),
        ('~', r"\(ti"),
        ('^', r"\(ha"),
    ];
    let text = escapes
        .iter()
        .fold(text.to_owned(), |text, (character, escape)| {
            text.replace(*character, escape)
        });
    if text.starts_with('.') {
        format!(r"\&{text}")
    } else {
        text
    }
}
