//! The commands of the shell, with the same output as Kafka's.
//!
//! Source: `org.apache.kafka.shell.command`.

use std::io::{self, Write};
use std::sync::Arc;

use ottla_cli::output::printable;
use ottla_log::metadata::image::MetadataImage;
use ottla_wire::common::escape;

use super::glob::{self, PathMatch};
use super::tree::{Node, Tree};

struct CommandDef {
    name: &'static str,
    about: &'static str,
    operands: &'static str,
    /// The minimum and maximum number of arguments.
    count: (usize, usize),
    shell_only: bool,
}

const fn define_command(
    name: &'static str,
    about: &'static str,
    operands: &'static str,
    count: (usize, usize),
    shell_only: bool,
) -> CommandDef {
    CommandDef {
        name,
        about,
        operands,
        count,
        shell_only,
    }
}

const UNLIMITED_ARGS: usize = usize::MAX;
static COMMANDS: [CommandDef; 10] = [
    define_command(
        "cat",
        "Show the contents of metadata files.",
        " targets [targets ...]",
        (1, UNLIMITED_ARGS),
        false,
    ),
    define_command(
        "cd",
        "Set the current working directory.",
        " [target]",
        (0, 1),
        true,
    ),
    define_command("exit", "Exit the metadata shell.", "", (0, 0), true),
    define_command(
        "find",
        "Search for nodes in the directory hierarchy.",
        " [paths [paths ...]]",
        (0, UNLIMITED_ARGS),
        false,
    ),
    define_command("help", "Display this help message.", "", (0, 0), true),
    define_command(
        "history",
        "Print command history.",
        " [numEntriesToShow]",
        (0, 1),
        true,
    ),
    define_command(
        "ls",
        "List metadata nodes.",
        " [targets [targets ...]]",
        (0, UNLIMITED_ARGS),
        false,
    ),
    define_command(
        "man",
        "Show the help text for a specific command.",
        " cmd",
        (1, 1),
        true,
    ),
    define_command(
        "pwd",
        "Print the current working directory.",
        "",
        (0, 0),
        true,
    ),
    define_command(
        "tree",
        "Show the contents of metadata nodes in a tree structure.",
        " targets [targets ...]",
        (1, UNLIMITED_ARGS),
        false,
    ),
];

/// State that is available only in interactive mode.
pub(super) struct ShellContext<'a> {
    /// The command history, including the current line.
    pub(super) history: &'a [String],
    pub(super) width: Option<usize>,
}

pub(super) struct Shell {
    tree: Tree,
    directory: String,
    is_on_terminal: bool,
    /// Whether the user typed `exit`.
    pub(super) is_over: bool,
}

impl Shell {
    pub(super) fn new(image: Arc<MetadataImage>, is_on_terminal: bool) -> Shell {
        Shell {
            tree: Tree::new(image),
            directory: "/".to_owned(),
            is_on_terminal,
            is_over: false,
        }
    }

    /// Returns a name for printing, escaped on a terminal so that it cannot span lines.
    fn shown(&self, name: &str) -> String {
        if self.is_on_terminal {
            printable(name)
        } else {
            name.to_owned()
        }
    }

    /// Runs a command and prints its result. Errors are part of the output, as in Kafka's shell.
    pub(super) fn run(
        &mut self,
        words: &[String],
        shell: Option<&ShellContext<'_>>,
        out: &mut dyn Write,
    ) -> io::Result<()> {
        // Ignore trailing empty words.
        let words = &words[..words
            .iter()
            .rposition(|word| !word.is_empty())
            .map_or(0, |last| last + 1)];
        let Some((first, operands)) = words.split_first() else {
            return Ok(());
        };

        let known: Vec<&CommandDef> = COMMANDS
            .iter()
            .filter(|kind| shell.is_some() || !kind.shell_only)
            .collect();
        let Some(kind) = known.iter().find(|kind| kind.name == first) else {
            // Abbreviated commands are rejected, but the error suggests the full name.
            return match known
                .iter()
                .filter(|kind| kind.name.starts_with(first.as_str()))
                .collect::<Vec<_>>()[..]
            {
                [near] => writeln!(
                    out,
                    "invalid choice: '{first}': did you mean '{}'?",
                    near.name
                ),
                _ => {
                    let names: Vec<String> = known
                        .iter()
                        .map(|kind| format!("'{}'", kind.name))
                        .collect();
                    writeln!(
                        out,
                        "invalid choice: '{first}' (choose from {})",
                        names.join(", ")
                    )
                }
            };
        };

        let (min_operands, max_operands) = kind.count;
        if operands.len() < min_operands {
            return writeln!(out, "too few arguments");
        }

        if let Some(extra) = operands
            .get(max_operands..)
            .filter(|extra| !extra.is_empty())
        {
            return writeln!(out, "unrecognized arguments: '{}'", extra.join(" "));
        }

        match kind.name {
            "cat" => self.cat(operands, out),
            "cd" => self.cd(operands.first().map_or("/", String::as_str), out),
            "exit" => {
                self.is_over = true;
                Ok(())
            }
            "find" => self.find(operands, out),
            "help" => help(out),
            "history" => history(
                operands.first(),
                shell.map_or(&[][..], |shell| shell.history),
                out,
            ),
            "ls" => self.ls(operands, shell.and_then(|shell| shell.width), out),
            "man" => man(&operands[0], out),
            "pwd" => writeln!(out, "{}", self.directory),
            _ => self.print_trees(operands, out),
        }
    }

    /// Returns full-path completions for the last component of `path`. The line editor prints them
    /// unescaped, so names with control characters are omitted.
    pub(super) fn completions(&self, path: &str) -> Vec<String> {
        let (parent, name_prefix) = path.split_at(path.rfind('/').map_or(0, |slash| slash + 1));
        let Some(PathMatch { node, .. }) = glob::find(
            &self.tree,
            &self.directory,
            if parent.is_empty() { "." } else { parent },
        )
        .pop() else {
            return Vec::new();
        };

        let slash = |name: &str| {
            if self
                .tree
                .child(&node, name)
                .is_some_and(|child| child.is_directory())
            {
                "/"
            } else {
                ""
            }
        };

        let names = self.tree.names(&node).into_iter().filter(|name| {
            name.starts_with(name_prefix) && !name.contains(escape::is_terminal_control)
        });
        names
            .map(|name| format!("{parent}{name}{}", slash(&name)))
            .collect()
    }

    fn cat(&self, targets: &[String], out: &mut dyn Write) -> io::Result<()> {
        for target in targets {
            let found = glob::find(&self.tree, &self.directory, target);
            if found.is_empty() {
                writeln!(out, "cat: {target}: No such file or directory.")?;
            }
            for PathMatch { node, .. } in &found {
                match node {
                    Node::File(text) => writeln!(out, "{text}")?,
                    _ => writeln!(out, "cat: {target}: Is a directory")?,
                }
            }
        }
        Ok(())
    }

    fn cd(&mut self, target: &str, out: &mut dyn Write) -> io::Result<()> {
        let found = glob::find(&self.tree, &self.directory, target);
        if found.is_empty() {
            return writeln!(out, "cd: {target}: no such directory.");
        }
        for found in found {
            if found.node.is_directory() {
                self.directory = format!("/{}", found.path.join("/"));
            } else {
                writeln!(out, "cd: {target}: not a directory.")?;
            }
        }
        Ok(())
    }

    fn find(&self, paths: &[String], out: &mut dyn Write) -> io::Result<()> {
        for path in paths_or_cwd(paths) {
            let found = glob::find(&self.tree, &self.directory, path);
            if found.is_empty() {
                writeln!(out, "find: {path}: no such file or directory.")?;
            }
            for PathMatch { node, .. } in &found {
                self.print_paths(path, node, out)?;
            }
        }
        Ok(())
    }

    fn print_paths(&self, path: &str, node: &Node, out: &mut dyn Write) -> io::Result<()> {
        writeln!(out, "{}", self.shown(path))?;
        for name in self.tree.names(node) {
            let below = if path == "/" {
                format!("/{name}")
            } else {
                format!("{path}/{name}")
            };
            if let Some(child) = self.tree.child(node, &name) {
                self.print_paths(&below, &child, out)?;
            }
        }
        Ok(())
    }

    fn ls(&self, targets: &[String], width: Option<usize>, out: &mut dyn Write) -> io::Result<()> {
        let mut files = Vec::new();
        let mut directories = Vec::new();
        for target in paths_or_cwd(targets) {
            let found = glob::find(&self.tree, &self.directory, target);
            if found.is_empty() {
                writeln!(out, "ls: {target}: no such file or directory.")?;
            }

            for found in found {
                if found.node.is_directory() {
                    let names: Vec<String> = self
                        .tree
                        .names(&found.node)
                        .iter()
                        .map(|name| self.shown(name))
                        .collect();
                    directories.push((self.shown(found.name()), names));
                } else {
                    files.push(self.shown(found.name()));
                }
            }
        }

        print_columns(&files, width, out)?;
        let has_headings = !files.is_empty() || directories.len() > 1;
        let mut is_first = files.is_empty();
        for (name, names) in directories {
            // An empty directory gets no heading, but the next heading still begins with an empty
            // line.
            if has_headings && !names.is_empty() {
                writeln!(out, "{}{name}:", if is_first { "" } else { "\n" })?;
            }
            is_first = false;
            print_columns(&names, width, out)?;
        }

        Ok(())
    }

    fn print_trees(&self, targets: &[String], out: &mut dyn Write) -> io::Result<()> {
        for target in targets {
            let found = glob::find(&self.tree, &self.directory, target);
            if found.is_empty() {
                writeln!(out, "tree: {target}: No such file or directory.")?;
            }
            found
                .iter()
                .try_for_each(|found| self.print_tree(&found.node, 0, out))?;
        }
        Ok(())
    }

    fn print_tree(&self, node: &Node, depth: usize, out: &mut dyn Write) -> io::Result<()> {
        let indent = "  ".repeat(depth);
        if let Node::File(text) = node {
            return writeln!(out, "{indent}{text}");
        }
        for name in self.tree.names(node) {
            writeln!(out, "{indent}{}:", self.shown(&name))?;
            if let Some(child) = self.tree.child(node, &name) {
                self.print_tree(&child, depth + 1, out)?;
            }
        }
        Ok(())
    }
}

fn paths_or_cwd(paths: &[String]) -> Vec<&str> {
    let named: Vec<&str> = paths
        .iter()
        .map(String::as_str)
        .filter(|path| !path.is_empty())
        .collect();
    if named.is_empty() { vec!["."] } else { named }
}

/// Prints names in as many columns as fit, ordered from top to bottom.
fn print_columns(names: &[String], width: Option<usize>, out: &mut dyn Write) -> io::Result<()> {
    if names.is_empty() {
        return Ok(());
    }

    let widths = |columns: usize| -> Vec<usize> {
        let column = |names: &[String]| {
            names
                .iter()
                .map(|name| name.chars().count() + 2)
                .max()
                .unwrap_or(0)
        };
        names
            .chunks(names.len().div_ceil(columns))
            .map(column)
            .collect()
    };

    let max_columns = width.map_or(1, |width| (width / 4).max(1));
    let fits = |columns: &usize| {
        let widths = widths(*columns);
        widths.len() == *columns && widths.iter().sum::<usize>() <= width.unwrap_or(0)
    };
    let columns = (2..=max_columns.min(names.len()))
        .rev()
        .find(fits)
        .unwrap_or(1);
    let widths = widths(columns);
    let lines = names.len().div_ceil(columns);

    for line in 0..lines {
        let cells =
            (0..columns).filter_map(|column| Some((column, names.get(line + column * lines)?)));
        let text: String = cells
            .map(|(column, name)| {
                format!(
                    "{name:<0$}",
                    if column + 1 < columns {
                        widths[column]
                    } else {
                        0
                    }
                )
            })
            .collect();
        writeln!(out, "{text}")?;
    }

    Ok(())
}

/// Prints the last `count` lines of the history with their indexes, or all lines without a count.
fn history(count: Option<&String>, lines: &[String], out: &mut dyn Write) -> io::Result<()> {
    let count = match count.map(|count| (count, count.parse::<i32>())) {
        None => lines.len(),
        Some((_, Ok(count))) => usize::try_from(count).unwrap_or(0).min(lines.len()),
        Some((count, Err(_))) => {
            return writeln!(
                out,
                "argument numEntriesToShow: could not convert '{count}' to Integer (32 bits)"
            );
        }
    };
    lines
        .iter()
        .enumerate()
        .skip(lines.len() - count)
        .try_for_each(|(at, line)| writeln!(out, "{at:>5}  {line}"))
}

fn man(name: &str, out: &mut dyn Write) -> io::Result<()> {
    match COMMANDS.iter().find(|kind| kind.name == name) {
        Some(kind) => writeln!(
            out,
            "{name}: {}\n\nusage: {name}{}",
            kind.about, kind.operands
        ),
        None => writeln!(
            out,
            "man: unknown command {name}. Type help to get a list of commands."
        ),
    }
}

fn help(out: &mut dyn Write) -> io::Result<()> {
    writeln!(out, "Welcome to the Apache Kafka metadata shell.\n")?;
    COMMANDS
        .iter()
        .try_for_each(|kind| writeln!(out, "  {:<9}{}", kind.name, kind.about))?;
    writeln!(
        out,
        "\nPaths may have wildcards: *, ? and {{a,b}}. 'man COMMAND' shows what a command takes."
    )
}

pub(super) fn names() -> impl Iterator<Item = &'static str> {
    COMMANDS.iter().map(|kind| kind.name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_take_the_columns_that_fit() {
        let names: Vec<String> = ["acls", "clientQuotas", "cluster", "configs", "scram"]
            .map(str::to_owned)
            .into();
        let printed = |width| {
            let mut out = Vec::new();
            print_columns(&names, width, &mut out).unwrap();
            String::from_utf8(out).unwrap()
        };
        assert_eq!(
            printed(None),
            "acls\nclientQuotas\ncluster\nconfigs\nscram\n"
        );
        assert_eq!(
            printed(Some(80)),
            "acls  clientQuotas  cluster  configs  scram\n"
        );
        assert_eq!(
            printed(Some(25)),
            "acls          configs\nclientQuotas  scram\ncluster       \n"
        );
        assert_eq!(printed(Some(5)), printed(None));
    }
}
