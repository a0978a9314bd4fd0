//! Generates the shells' completion scripts, and man pages from the same clap definitions that parse
//! the arguments.
//!
//! Invariant: the committed files under `completions/` and `man/` are what [`files`] returns; a test
//! compares them.

mod man;
mod scripts;

use std::ffi::OsString;
use std::fs;
use std::io::Write;
use std::path::Path;

use anyhow::Context;
use clap::{Arg, Command, ValueHint};

use super::exit::{Exit, Usage};
use super::session::Session;
use super::short::SHORT_COMMANDS;
use super::{OwnCommand, TOOLS};
use scripts::SHELLS;

/// Returns the path and the contents of every file.
fn files(own: &[OwnCommand]) -> anyhow::Result<Vec<(String, Vec<u8>)>> {
    let mut files = vec![("man/ottla.1".to_owned(), man::overview(own)?)];
    for (_, file, pattern) in SHELLS {
        files.push((format!("completions/{file}"), scripts::script(pattern).into_bytes()));
    }
    for tool in TOOLS {
        files.push((format!("man/{}.1", tool.name), man::tool_page(tool.name, (tool.command)())?));
    }
    let own = own.iter().map(|own| (own.command)()).map(|command| (command.get_name().to_owned(), command));
    for (words, command) in own.chain(SHORT_COMMANDS.iter().map(|short| (short.name(), short.command()))) {
        files.push((format!("man/{}.1", man::name_of(&words)), man::page(&words, command)?));
    }
    Ok(files)
}

/// Defines the arguments of `ottla generate`. Only developers of this program need it.
pub(super) fn command() -> Command {
    Command::new("generate")
        .about("Write the completions and man pages that packages ship")
        .hide(true)
        .arg(Arg::new("dir").required(true).value_name("DIR").value_hint(ValueHint::DirPath).help("Where completions/ and man/ go"))
}

/// Runs `ottla generate DIR`, which writes `DIR/completions` and `DIR/man`.
pub(super) fn run(session: &mut Session, words: &[OsString], own: &[OwnCommand]) -> anyhow::Result<Exit> {
    let Some(words) = super::operands(session, command(), words)? else { return Ok(Exit::SUCCESS) };
    for (path, content) in files(own)? {
        let path = Path::new(&words[0]).join(path);
        if let Some(parent) = path.parent() {
            fs::create_dir_all(parent).with_context(|| format!("cannot create {}", parent.display()))?;
        }
        fs::write(&path, content).with_context(|| format!("cannot write {}", path.display()))?;
        writeln!(session.out, "{}", path.display())?;
    }
    Ok(Exit::SUCCESS)
}

pub(super) fn completion_command() -> Command {
    Command::new("completion")
        .about("Print the script that completes commands in a shell")
        .arg(Arg::new("shell").required(true).value_name("SHELL").value_parser(SHELLS.map(|(shell, ..)| shell)))
        .after_help(
            "Examples:\n  \
             echo 'source <(ottla completion bash)' >> ~/.bashrc\n  \
             echo 'source <(ottla completion zsh)' >> ~/.zshrc\n  \
             mkdir -p ~/.config/fish/conf.d\n  \
             ottla completion fish > ~/.config/fish/conf.d/ottla.fish\n\n\
             In zsh the line must come after compinit.",
        )
}

/// Runs `ottla completion SHELL`, which prints the script.
pub(super) fn completion(session: &mut Session, words: &[OsString]) -> anyhow::Result<Exit> {
    let Some(words) = super::operands(session, completion_command(), words)? else { return Ok(Exit::SUCCESS) };
    let shell = words[0].to_string_lossy();
    let unknown = || Usage(format!("unknown shell '{shell}'; there are scripts for bash, zsh, fish and powershell"));
    let (.., pattern) = SHELLS.into_iter().find(|(known, ..)| *known == shell).ok_or_else(unknown)?;
    session.out.write_all(scripts::script(pattern).as_bytes())?;
    Ok(Exit::SUCCESS)
}
