//! Reads passwords from a file, or from the terminal with echo disabled.

use std::io::{self, BufRead, Write};

use anyhow::Context;
use ottla_sys::terminal::{InputMode, Settings};
use ottla_wire::common::text;

use super::connect_error::ConnectError;
use super::exit::Failure;
use super::session::Session;

/// Reads a password from a single-line file, ignoring a trailing newline.
pub fn from_file(path: &str) -> anyhow::Result<String> {
    let bytes = std::fs::read(path).map_err(|source| ConnectError::File {
        path: path.to_owned(),
        source,
    })?;
    let content = text::decode(&bytes).with_context(|| path.to_owned())?;
    let mut lines = text::lines(&content).filter(|line| !line.is_empty());
    match (lines.next(), lines.next()) {
        (Some(password), None) => Ok(password.to_owned()),
        (None, _) => Err(Failure::new(format!("{path} is empty")).into()),
        (Some(_), Some(_)) => Err(Failure::new(format!("{path} has more than one line"))
            .advise("a password file must contain only the password")
            .into()),
    }
}

/// Asks twice for a new password on the terminal. Returns `None` if the user presses Ctrl-C.
pub fn prompt_new_password(
    session: &mut Session,
    question: &str,
) -> anyhow::Result<Option<String>> {
    if !session.can_prompt() {
        let failure = Failure::new("cannot prompt for a password without a terminal");
        let advice = if cfg!(windows) {
            "use --password-file FILE"
        } else {
            "use --password-file FILE, which may be /dev/stdin"
        };
        return Err(failure.advise(advice).into());
    }
    let Some(password) = read_hidden(session, &format!("{question}: "))? else {
        return Ok(None);
    };
    let Some(repeated) = read_hidden(session, "The same again: ")? else {
        return Ok(None);
    };
    if password == repeated {
        Ok(Some(password))
    } else {
        Err(Failure::new("the passwords do not match; nothing was changed").into())
    }
}

/// Prompts and reads a line with echo disabled. Returns `None` if the user cancels.
fn read_hidden(session: &mut Session, question: &str) -> anyhow::Result<Option<String>> {
    write!(session.err, "{question}")
        .and_then(|()| session.err.flush())
        .context("cannot ask")?;

    let before = Settings::save().context("cannot ask")?;
    before.enter(InputMode::Password).context("cannot ask")?;
    let typed = read_raw_line(io::stdin().lock());
    before.restore();

    writeln!(session.err).context("cannot ask")?;
    typed.context("cannot read the password")
}

/// Reads a line from raw key input. Returns `None` on Ctrl-C, or Ctrl-D on an empty line.
fn read_raw_line(keys: impl BufRead) -> io::Result<Option<String>> {
    let mut line = Vec::new();
    for key in keys.bytes() {
        match key? {
            b'\r' | b'\n' => break,
            // Ctrl-C and Ctrl-D.
            0x03 => return Ok(None),
            0x04 if line.is_empty() => return Ok(None),
            // Backspace removes a whole character, which may have several bytes.
            0x08 | 0x7f => while line.pop().is_some_and(|byte| (0x80..0xc0).contains(&byte)) {},
            // Ctrl-U clears the line.
            0x15 => line.clear(),
            byte => line.push(byte),
        }
    }
    String::from_utf8(line).map(Some).map_err(io::Error::other)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn line_editing_works_without_echo() {
        let typed = |keys: &str| read_raw_line(keys.as_bytes()).unwrap();
        assert_eq!(typed("secret\rrest").as_deref(), Some("secret"));
        assert_eq!(typed("aé\u{7f}b\n").as_deref(), Some("ab"));
        assert_eq!(typed("wrong\u{15}right\r").as_deref(), Some("right"));
        assert_eq!((typed("abc\u{3}"), typed("\u{4}")), (None, None));
    }
}
