//! The content of a command's help, shared by `-h`, `--help` and the man page. It combines the clap
//! definition with the command's entry in `pages.txt`, which describes its own format, and with its
//! sample of JSON in `samples.txt`.

use std::collections::BTreeMap;

use clap::Command;

const PAGES: &str = include_str!("pages.txt");
const SAMPLES: &str = include_str!("samples.txt");

/// Everything in a command's help except its flags.
#[derive(Default)]
pub struct Page {
    pub about: String,
    /// The usage lines, each starting with the command name.
    pub usages: Vec<String>,
    /// The description paragraphs. Indented lines are code; other lines are wrapped.
    pub description: Vec<String>,
    /// The name and summary of each subcommand.
    pub commands: Vec<(String, String)>,
    /// The operands of a subcommand, such as `[TABLE...]` or `list|purge`.
    pub(super) operands: Vec<String>,
    /// The long names of the flags for `-h`, the most important first.
    pub(super) common_flags: Vec<&'static str>,
    pub exit_codes: BTreeMap<u8, &'static str>,
    /// The heading of the examples, such as `Examples:`.
    pub examples_heading: String,
    pub examples: Vec<String>,
}

/// Returns the part of a name that `kafka-topics`, `ottla topics` and `topics` share.
fn entry_key(name: &str) -> &str {
    name.trim_start_matches("kafka-")
        .trim_start_matches("ottla ")
}

/// Looks up a command's entry in `file`.
fn entry(file: &'static str, name: &str) -> Option<&'static str> {
    let mut entries = file
        .split("\n# ")
        .skip(1)
        .filter_map(|entry| entry.split_once('\n'));
    entries
        .find(|(names, _)| {
            names
                .split(", ")
                .any(|listed| entry_key(listed) == entry_key(name))
        })
        .map(|(_, entry)| entry)
}

impl Page {
    /// Returns whether `pages.txt` has an entry for the command.
    pub fn exists(command: &Command) -> bool {
        entry(PAGES, command.get_name()).is_some()
    }

    /// Builds the page. `program` is the command as users type it, such as `ottla topics create`.
    pub fn new(command: &Command, program: &str) -> Page {
        let mut page = Page {
            about: command
                .get_about()
                .map(ToString::to_string)
                .unwrap_or_default(),
            exit_codes: BTreeMap::from([
                (0, "Success."),
                (1, "The command failed, in whole or in part."),
                (130, "Interrupted by Ctrl-C."),
            ]),
            examples_heading: "Examples:".to_owned(),
            ..Page::default()
        };

        let sample = entry(SAMPLES, command.get_name()).unwrap_or_default();
        let entry = entry(PAGES, command.get_name()).unwrap_or_default();
        let mut prose = String::new();
        for line in entry.lines() {
            match line
                .strip_prefix('@')
                .map(|field| field.split_once(' ').unwrap_or((field, "")))
            {
                Some(("usage", usage)) => page.usages.push(format!("{program} {usage}")),
                Some(("flags", flags)) => page.common_flags.extend(flags.split(' ')),
                Some(("example", example)) => page.examples.push(example.to_owned()),
                Some(("server", _)) => {
                    page.exit_codes.extend([
                        (0, "Success, or a clean shutdown after SIGTERM or Ctrl-C."),
                        (130, ""),
                    ]);
                }
                Some((code, meaning)) => page
                    .exit_codes
                    .extend(code.parse().ok().map(|code: u8| (code, meaning))),
                None => prose.extend([line, "\n"]),
            }
        }

        // Kafka's tools have no separate exit code for a usage error.
        if program.starts_with("ottla") {
            page.exit_codes.entry(2).or_insert("Invalid arguments.");
        } else if !entry.contains("@1 ") {
            page.exit_codes.insert(
                1,
                "Invalid arguments, or the command failed in whole or in part.",
            );
        }

        // An empty meaning removes a default exit code.
        page.exit_codes.retain(|_, meaning| !meaning.is_empty());
        if prose.trim().is_empty() {
            prose = command
                .get_long_about()
                .map(ToString::to_string)
                .unwrap_or_default();
        }

        page.add_paragraphs(&prose);
        page.add_paragraphs(sample);
        page.add_paragraphs(
            &command
                .get_after_help()
                .map(ToString::to_string)
                .unwrap_or_default(),
        );

        if page.usages.is_empty() {
            let usage = command
                .clone()
                .bin_name(program.to_owned())
                .render_usage()
                .to_string();
            page.usages = usage
                .trim_start_matches("Usage:")
                .lines()
                .map(|line| line.trim().to_owned())
                .collect();
        }

        page
    }

    /// Builds the page of a subcommand from those parts of its `parent`'s page that name it.
    pub(super) fn of_subcommand(parent: &Command, program: &str, name: &str) -> Page {
        let mut page = Page::new(parent, program);

        // A sentence that is about a subcommand names it among its first words.
        let mentions = |text: &str| {
            let sentences = text.split(". ");
            let mut words = sentences.flat_map(|sentence| sentence.split_whitespace().take(4));
            words.any(|word| word.trim_matches([',', '.', ':', '\'']) == name)
        };
        page.description.retain(|paragraph| mentions(paragraph));
        page.exit_codes
            .retain(|code, meaning| matches!(code, 0..=2 | 130) || mentions(meaning));

        let is_parent = |word: &str| entry_key(word) == entry_key(parent.get_name());
        page.examples.retain(|example| {
            let words = example.split(' ').skip_while(|word| !is_parent(word));
            let words: Vec<&str> = words.collect();
            // The subcommand follows the program, or the value of one of its flags.
            let is_flag = |at: usize| words[at].starts_with('-');
            (1..words.len())
                .find(|&at| !is_flag(at) && !is_flag(at - 1))
                .is_some_and(|at| words[at] == name)
        });

        // A subcommand with actions of its own has a row for each of them.
        let mut rows = std::mem::take(&mut page.commands);
        rows.retain(|(usage, _)| usage.split(' ').next() == Some(name));
        let operands = rows.iter().map(|(usage, _)| usage[name.len()..].trim());
        let operands = Vec::from_iter(operands).join("|");

        page.operands = operands.split_whitespace().map(str::to_owned).collect();
        let usage = format!("{program} {name} {operands}");
        page.usages = vec![format!("{} [OPTIONS]", usage.trim_end())];
        page.common_flags.clear();

        if !rows.is_empty() {
            let abouts = rows.iter().map(|(_, about)| about.as_str());
            page.about = Vec::from_iter(abouts).join(". ");
        }
        page
    }

    /// Sorts paragraphs into the examples, the subcommands and the description.
    fn add_paragraphs(&mut self, text: &str) {
        for paragraph in text
            .replace("\\\n", "")
            .split("\n\n")
            .map(|paragraph| paragraph.trim_matches('\n'))
            .filter(|paragraph| !paragraph.is_empty())
        {
            let (heading, rows) = paragraph.split_once('\n').unwrap_or_default();
            let rows = rows.lines().map(str::trim);
            if heading.starts_with("Example") {
                self.examples_heading = heading.replace("Example:", "Examples:");
                self.examples.extend(rows.map(str::to_owned));
            } else if heading == "Commands:" {
                let rows = rows.filter_map(|row| row.split_once("  "));
                self.commands
                    .extend(rows.map(|(name, about)| (name.to_owned(), about.trim().to_owned())));
            } else {
                // A paragraph with indented lines keeps its line breaks.
                self.description.push(if paragraph.contains("\n  ") {
                    paragraph.to_owned()
                } else {
                    paragraph.replace('\n', " ")
                });
            }
        }
    }
}
