//! `ottla install-man`, which installs the man pages because `cargo install` does not.

use std::ffi::OsString;
use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};

use anyhow::Context;
use clap::{Arg, Command, ValueHint};
use ottla_cli::exit::{Exit, Failure, Usage};
use ottla_cli::session::Session;

use super::man;
use crate::OwnCommand;

pub(crate) fn command() -> Command {
    let help =
        "Install into DIR/man1 [default: ../share/man, relative to the directory of this program]";
    Command::new("install-man")
        .about("Install the man pages")
        .arg(
            Arg::new("dir")
                .value_name("DIR")
                .value_hint(ValueHint::DirPath)
                .help(help),
        )
        .after_help("Examples:\n  ottla install-man\n  ottla install-man ~/.local/share/man")
}

pub(crate) fn run(
    session: &mut Session,
    words: &[OsString],
    own: &[OwnCommand],
) -> anyhow::Result<Exit> {
    let Some(words) = ottla_cli::help::parse_operands(session, command(), words)? else {
        return Ok(Exit::SUCCESS);
    };
    let root = match words.first() {
        Some(dir) if dir.is_empty() => {
            return Err(Usage::new("DIR is empty; is a variable unset?").into());
        }
        Some(dir) => PathBuf::from(dir),
        None => default_root()?,
    };

    let section = root.join("man1");
    let pages = man::pages(own)?;
    let written = fs::create_dir_all(&section).and_then(|()| {
        pages
            .iter()
            .try_for_each(|(name, text)| fs::write(section.join(name), text))
    });
    written.map_err(|error| {
        Failure::new(format!("cannot write to {}: {error}", section.display()))
            .advise("choose another directory, such as 'ottla install-man ~/.local/share/man'")
    })?;
    writeln!(
        session.out,
        "Installed {} man pages in {}.",
        pages.len(),
        section.display()
    )?;

    session.out.flush()?;
    let root = root.canonicalize()?;
    if is_on_manpath(&root) == Some(false) {
        session.warn(format_args!(
            "man does not search {}; add it to MANPATH",
            root.display()
        ));
    }

    Ok(Exit::SUCCESS)
}

/// Returns `../share/man` relative to the executable, which `man` finds through `PATH`.
fn default_root() -> anyhow::Result<PathBuf> {
    let program =
        ottla_sys::process::executable_path().context("cannot find the current executable")?;
    Ok(program
        .ancestors()
        .nth(2)
        .unwrap_or(Path::new("/"))
        .join("share/man"))
}

/// Returns whether `man` searches this directory, or `None` if `manpath` is unavailable.
fn is_on_manpath(root: &Path) -> Option<bool> {
    let output = std::process::Command::new("manpath")
        .output()
        .ok()
        .filter(|output| output.status.success())?;
    Some(
        String::from_utf8(output.stdout)
            .ok()?
            .trim_end()
            .split(':')
            .any(|dir| fs::canonicalize(dir).is_ok_and(|dir| dir == root)),
    )
}
