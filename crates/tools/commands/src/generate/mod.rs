//! Generates shell completion scripts, and man pages from the clap definitions.
//!
//! Invariant: the committed files under `completions/` and `man/` are what [`files`] returns; a
//! test compares them.

pub(crate) mod install;
mod man;
mod scripts;

use std::ffi::OsString;
use std::fs;
use std::io::Write;
use std::path::Path;

use anyhow::Context;
use clap::{Arg, Command, ValueHint};
use ottla_cli::exit::{Exit, Usage};
use ottla_cli::session::Session;

use super::OwnCommand;
use scripts::SHELLS;

fn files(own: &[OwnCommand]) -> anyhow::Result<Vec<(String, String)>> {
    let scripts =
        SHELLS.map(|(_, file, pattern)| (format!("completions/{file}"), scripts::script(pattern)));
    Ok(man::pages(own)?
        .into_iter()
        .map(|(file, text)| (format!("man/{file}"), text))
        .chain(scripts)
        .collect())
}

/// Defines the arguments of `ottla generate`, a developer-only command.
pub(super) fn command() -> Command {
    Command::new("generate")
        .about("Write the completions and man pages that packages ship")
        .hide(true)
        .arg(
            Arg::new("dir")
                .required(true)
                .value_name("DIR")
                .value_hint(ValueHint::DirPath)
                .help("Parent directory of completions/ and man/"),
        )
}

/// Runs `ottla generate DIR`, which writes `DIR/completions` and `DIR/man`.
pub(super) fn run(
    session: &mut Session,
    words: &[OsString],
    own: &[OwnCommand],
) -> anyhow::Result<Exit> {
    let Some(words) = ottla_cli::help::parse_operands(session, command(), words)? else {
        return Ok(Exit::SUCCESS);
    };
    for (path, content) in files(own)? {
        let path = Path::new(&words[0]).join(path);
        if let Some(parent) = path.parent() {
            fs::create_dir_all(parent)
                .with_context(|| format!("cannot create {}", parent.display()))?;
        }
        fs::write(&path, content).with_context(|| format!("cannot write {}", path.display()))?;
        writeln!(session.out, "{}", path.display())?;
    }
    Ok(Exit::SUCCESS)
}

pub(super) fn completion_command() -> Command {
    Command::new("completion")
        .about("Print a shell completion script")
        .arg(
            Arg::new("shell")
                .required(true)
                .value_name("SHELL")
                .help("Shell name")
                .value_parser(SHELLS.map(|(shell, ..)| shell)),
        )
        .after_help(
            "Examples:\n  \
             echo 'source <(ottla completion bash)' >> ~/.bashrc\n  \
             echo 'source <(ottla completion zsh)' >> ~/.zshrc\n  \
             mkdir -p ~/.config/fish/conf.d\n  \
             ottla completion fish > ~/.config/fish/conf.d/ottla.fish\n  \
             ottla completion powershell | Out-String | Invoke-Expression\n\n\
             In zsh, load the script after compinit. In PowerShell, put the line in $PROFILE.",
        )
}

/// Runs `ottla completion SHELL`, which prints the script.
pub(super) fn completion(session: &mut Session, words: &[OsString]) -> anyhow::Result<Exit> {
    let Some(words) = ottla_cli::help::parse_operands(session, completion_command(), words)? else {
        return Ok(Exit::SUCCESS);
    };
    let shell = words[0].to_string_lossy();
    let unknown = || {
        Usage(format!(
            "unknown shell '{shell}'; choose bash, zsh, fish or powershell"
        ))
    };
    let (.., pattern) = SHELLS
        .into_iter()
        .find(|(known, ..)| *known == shell)
        .ok_or_else(unknown)?;
    session.out.write_all(scripts::script(pattern).as_bytes())?;
    Ok(Exit::SUCCESS)
}
