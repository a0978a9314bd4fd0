//! Generates the man pages.

use std::io::Write;

use clap::Command;
use clap_mangen::Man;

use crate::short::SHORT_COMMANDS;
use crate::{KAFKA_VERSION, OwnCommand, TOOLS, examples};

/// The sections at the end of every tool's page, as roff.
const COMMON: &str = r#".SH "EXIT STATUS"
.TP
0
Everything was done.
.TP
1
Something failed, if only one item of many; or the arguments are wrong.
.TP
2
The arguments of a command of \fBottla\fR are wrong.
.TP
130
Ended by Ctrl\-C.
.SH ENVIRONMENT
.TP
KAFKA_BOOTSTRAP_SERVERS
The brokers to connect to first, if neither \fB\-\-bootstrap\-server\fR nor the properties file says it.
.TP
KAFKA_OUTPUT
As \fB\-\-output\fR, which goes first.
.TP
KAFKA_LOG
Which log messages to write to standard error, for example debug.
.TP
KAFKA_CLI_COMPAT
Set to 4.3: standard output and exit codes are Apache Kafka's exactly.
.TP
NO_COLOR, CLICOLOR, CLICOLOR_FORCE
Whether to colour; \fB\-\-color\fR goes first.
"#;

/// Roff commands that turn off justified lines and hyphenation.
const NO_HYPHENS: &str = ".nh\n.ad l\n";

const SEE_ALSO: &str = r#".SH "SEE ALSO"
\fBottla\fR(1), \fBkafka\-console\-consumer\fR(1), \fBkafka\-console\-producer\fR(1), \fBkafka\-consumer\-groups\fR(1), \fBkafka\-topics\fR(1)
"#;

/// Returns the page of a tool.
pub(super) fn tool_page(name: &str, command: Command) -> anyhow::Result<Vec<u8>> {
    let mut page = definitions(name, name, command)?;
    page.write_all(COMMON.as_bytes())?;
    page.write_all(SEE_ALSO.as_bytes())?;
    Ok(page)
}

/// Returns the name of the page for the words after `ottla`, such as `ottla-topics-create`.
pub(super) fn name_of(words: &str) -> String {
    format!("ottla-{}", words.replace(' ', "-"))
}

/// Returns the page of a command of `ottla` that is not one of Kafka's tools.
pub(super) fn page(words: &str, command: Command) -> anyhow::Result<Vec<u8>> {
    let mut page = definitions(&name_of(words), &format!("ottla {words}"), command)?;
    page.write_all(SEE_ALSO.as_bytes())?;
    Ok(page)
}

/// Returns the part of a page that comes from the command's definition: name, synopsis, options and
/// examples. `typed` is the name as users type it.
fn definitions(name: &str, typed: &str, command: Command) -> anyhow::Result<Vec<u8>> {
    let mut page = Vec::new();
    // `man` indents the text, and would wrap a longer example without a backslash.
    let command = match command.get_after_help().map(|text| examples::fitted(&text.to_string(), 70)) {
        Some(text) => command.after_help(text),
        None => command,
    };
    let man = Man::new(command.name(name.to_owned()).bin_name(typed.to_owned()).version(None::<&'static str>))
        .title(name.to_uppercase())
        .section("1")
        .source(format!("Kafka {KAFKA_VERSION}"))
        .manual("Kafka tools");
    man.render(&mut page)?;
    let page = String::from_utf8(page)?;
    // If an option were hyphenated at the end of a line, users could neither search for it nor copy
    // it.
    let page = page.replacen("\n.SH NAME\n", &format!("\n{NO_HYPHENS}.SH NAME\n"), 1);
    // In our help, the text after the options contains examples.
    let page = page.replace(".SH EXTRA\nExamples:\n", ".SH EXAMPLES\n").replace(".SH EXTRA\nExample:\n", ".SH EXAMPLES\n");
    Ok(page.replace(".SH EXTRA\nExamples, ", ".SH EXAMPLES\nExamples, ").into_bytes())
}

/// Returns the page of `ottla` itself.
pub(super) fn overview(own: &[OwnCommand]) -> anyhow::Result<Vec<u8>> {
    let mut page = Vec::new();
    writeln!(page, ".TH OTTLA 1 \"\" \"Kafka {KAFKA_VERSION}\" \"Kafka tools\"")?;
    write!(page, "{NO_HYPHENS}")?;
    writeln!(page, ".SH NAME\nottla \\- Kafka as one native program: the broker and its command\\-line tools")?;
    writeln!(page, ".SH SYNOPSIS\n\\fBottla\\fR \\fICOMMAND\\fR [\\fIOPTIONS\\fR]")?;
    writeln!(page, ".SH DESCRIPTION")?;
    writeln!(page, "Each command has a page of its own, and explains itself with \\fB\\-\\-help\\fR.")?;
    writeln!(page, "The tools also go by Kafka's names; \\fBottla links\\fR \\fIDIR\\fR makes links named so.")?;
    let about = |command: &Command| command.get_about().map(ToString::to_string).unwrap_or_default();
    let shorts = SHORT_COMMANDS.iter().map(|short| (short.name(), short.about.to_owned(), name_of(&short.name())));
    let own = own.iter().map(|own| (own.command)()).map(|it| (it.get_name().to_owned(), about(&it), name_of(it.get_name())));
    let tools = TOOLS.iter().map(|tool| (tool.noun().to_owned(), about(&(tool.command)()), tool.name.to_owned()));
    let mut others: Vec<(String, String, String)> = tools.chain(own).collect();
    others.sort();
    for (heading, commands) in [("SHORT COMMANDS", shorts.collect()), ("COMMANDS", others)] {
        writeln!(page, ".SH \"{heading}\"")?;
        for (words, about, name) in commands {
            writeln!(page, ".TP\n{}", format!("{words}\n{about} (\\fB{name}\\fR(1))").replace('-', "\\-"))?;
        }
    }
    page.write_all(COMMON.as_bytes())?;
    page.write_all(SEE_ALSO.as_bytes())?;
    Ok(page)
}
