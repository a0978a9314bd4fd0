//! Lays out `-h` and `--help` for a terminal.
//!
//! Invariant: `-h` shows only as many flags as fit in [`SUMMARY_LINES`] at 80 columns, so a new
//! flag cannot make it too long. It shows the same flags at every width.

use clap::{Arg, Command};

use super::page::Page;
use crate::output::{Tone, paint, wrap_words};
use crate::{examples, terminal};

const SUMMARY_LINES: usize = 40;
/// The maximum width of the flag name column. Longer names get their own line.
const NAME_COLUMNS: usize = 32;

type Row = (String, String);

pub(super) struct Layout<'a> {
    pub(super) command: &'a Command,
    pub(super) page: &'a Page,
    pub(super) program: &'a str,
    pub(super) width: usize,
    pub(super) color: bool,
}

impl Layout<'_> {
    pub(super) fn full(&self) -> String {
        let page = self.page;
        let flags = self
            .command
            .clone()
            .help_template("{all-args}")
            .term_width(self.width)
            .render_long_help();
        let flags = if self.color {
            terminal::mark_trusted(flags.ansi().to_string().trim_end())
        } else {
            flags.to_string()
        };

        let paragraph = |text: &String| {
            let lines = text.lines().map(|line| {
                if line.starts_with("  ") {
                    line.to_owned()
                } else {
                    self.prose(line)
                }
            });
            lines.collect::<Vec<_>>().join("\n")
        };

        let exit_codes: Vec<Row> = page
            .exit_codes
            .iter()
            .map(|(code, meaning)| (code.to_string(), (*meaning).to_owned()))
            .collect();

        join_sections(&[
            self.prose(&page.about),
            self.usage(),
            page.description
                .iter()
                .map(paragraph)
                .collect::<Vec<_>>()
                .join("\n\n"),
            self.table("Commands:", &page.commands),
            flags
                .lines()
                .map(str::trim_end)
                .collect::<Vec<_>>()
                .join("\n"),
            self.table("Exit status:", &exit_codes),
            self.examples(&page.examples_heading, page.examples.iter()),
        ])
    }

    /// Returns the `-h` text: as many of the common flags as fit, followed by the address and
    /// output flags if the command connects to a cluster.
    pub(super) fn summary(&self) -> String {
        let visible = || {
            self.command
                .get_arguments()
                .filter(|arg| !arg.is_hide_set() && !arg.is_positional())
        };
        let named = |name: &&str| visible().find(|arg| arg.get_long() == Some(*name));
        let mut flags: Vec<&Arg> = self.page.common_flags.iter().filter_map(named).collect();

        if flags.is_empty() {
            flags.extend(
                visible().filter(|arg| {
                    !matches!(arg.get_help_heading(), Some("Connection" | "General"))
                }),
            );
        }

        let connects = named(&"bootstrap-server").is_some();
        let shared: Vec<&Arg> = ["bootstrap-server", "output"]
            .iter()
            .filter(|_| connects)
            .filter_map(named)
            .collect();
        flags.retain(|flag| !shared.contains(flag));

        let first_flags = |count: usize| [&flags[..count], &shared[..]].concat();
        let fits = |count: &usize| {
            Layout { width: 80, ..*self }
                .summary_with(&first_flags(*count))
                .lines()
                .count()
                <= SUMMARY_LINES
        };
        let flag_count = (0..=flags.len()).rev().find(fits).unwrap_or(0);
        self.summary_with(&first_flags(flag_count))
    }

    fn summary_with(&self, flags: &[&Arg]) -> String {
        let page = self.page;
        let operands = self
            .command
            .get_positionals()
            .filter(|arg| !arg.is_hide_set() && page.commands.is_empty());
        let has_short_flags = flags.iter().any(|arg| arg.get_short().is_some());

        // `ottla` subcommands show the equivalent Kafka command after each example.
        let is_ottla_subcommand = self.command.get_name().starts_with("ottla ");
        join_sections(&[
            self.prose(&page.about),
            self.usage(),
            self.table("Commands:", &page.commands),
            self.table(
                "Arguments:",
                &operands.map(|arg| row(arg, false)).collect::<Vec<_>>(),
            ),
            self.table(
                "Options:",
                &flags
                    .iter()
                    .map(|arg| row(arg, has_short_flags))
                    .collect::<Vec<_>>(),
            ),
            self.examples(
                "Examples:",
                page.examples
                    .iter()
                    .filter(|line| !(is_ottla_subcommand && line.starts_with("kafka-")))
                    .take(2),
            ),
            self.prose(&format!(
                "Run '{} --help' for all options and details.",
                self.program
            )),
        ])
    }

    fn prose(&self, text: &str) -> String {
        wrap_words(text, self.width).join("\n")
    }

    fn usage(&self) -> String {
        let usage = |usage: &String| match usage.len() + "Usage: ".len() <= self.width {
            true => usage.clone(),
            false => examples::wrap_command(usage, self.width.saturating_sub(5))
                .trim_start()
                .replace(" \\\n", "\n     "),
        };
        let usages: Vec<String> = self.page.usages.iter().map(usage).collect();
        format!(
            "{} {}",
            paint("Usage:", Tone::Strong, self.color),
            usages.join("\n       ")
        )
    }

    fn examples<'a>(&self, heading: &str, lines: impl Iterator<Item = &'a String>) -> String {
        self.section(
            heading,
            &lines
                .map(|line| examples::wrap_command(line, self.width))
                .collect::<Vec<_>>(),
        )
    }

    /// Formats names and wrapped descriptions in two columns. A name that is too long for its
    /// column gets a line of its own.
    fn table(&self, heading: &str, rows: &[Row]) -> String {
        let name_width = rows
            .iter()
            .map(|(name, _)| name.len())
            .filter(|length| *length <= NAME_COLUMNS.min(self.width / 2))
            .max()
            .unwrap_or(4);
        let mut lines = Vec::new();
        for (name, text) in rows {
            let mut name = name.as_str();
            if name.len() > name_width {
                lines.push(format!("  {}", std::mem::take(&mut name)));
            }
            for line in wrap_words(text, self.width.saturating_sub(name_width + 4)) {
                lines.push(format!(
                    "  {:name_width$}  {line}",
                    std::mem::take(&mut name)
                ));
            }
        }
        self.section(heading, &lines)
    }

    fn section(&self, heading: &str, lines: &[String]) -> String {
        if lines.is_empty() {
            String::new()
        } else {
            format!(
                "{}\n{}",
                paint(heading, Tone::Strong, self.color),
                lines.join("\n")
            )
        }
    }
}

fn join_sections(sections: &[String]) -> String {
    sections
        .iter()
        .map(|section| section.trim_end())
        .filter(|section| !section.is_empty())
        .collect::<Vec<_>>()
        .join("\n\n")
}

/// Returns a flag's usage syntax and the first sentence of its help.
fn row(arg: &Arg, has_letters: bool) -> Row {
    let help = arg.get_help().map(ToString::to_string).unwrap_or_default();
    let mut help = help.split(". ").next().unwrap_or_default().to_owned();
    let choices: Vec<String> = arg
        .get_possible_values()
        .iter()
        .map(|value| value.get_name().to_owned())
        .collect();

    let mentions_all_choices = choices
        .iter()
        .all(|choice| help.to_lowercase().contains(&choice.to_lowercase()));
    if !mentions_all_choices {
        help = format!("{help} ({})", choices.join(", "));
    }

    let value = arg
        .get_value_names()
        .and_then(|names| names.first())
        .map_or("", |name| name.as_str());

    // Shorten this common placeholder to keep the column narrow.
    let value = if value == "HOST:PORT,..." {
        "HOST:PORT"
    } else {
        value
    };
    let Some(long) = arg.get_long() else {
        return (value.to_owned(), help);
    };

    let letter = arg.get_short().map_or_else(
        || if has_letters { "    " } else { "" }.to_owned(),
        |letter| format!("-{letter}, "),
    );
    let name = match value {
        "" => format!("{letter}--{long}"),
        _ if arg
            .get_num_args()
            .is_some_and(|range| range.min_values() == 0) =>
        {
            format!("{letter}--{long} [{value}]")
        }
        _ => format!("{letter}--{long} {value}"),
    };
    (name, help)
}
