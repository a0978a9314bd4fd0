//! Splits a command line into words, with the quotes and backslashes of a POSIX shell.
//! On Windows a backslash separates folders, and escapes only a quote within double quotes.
//!
//! No shell is used, so shell metacharacters are rejected rather than silently passed on. Errors
//! never quote the line, because an argument may be a secret.

/// Returns the program and its arguments.
pub fn split_command(line: &str) -> Result<Vec<String>, String> {
    split(line, cfg!(windows))
}

fn split(line: &str, keeps_backslashes: bool) -> Result<Vec<String>, String> {
    let escaped_in_quotes = if keeps_backslashes { "\"" } else { "\"\\$`" };
    let needs_shell = |what: char| {
        format!(
            "no shell runs the command, so {what} has no meaning: quote it, or write sh -c \
             'COMMAND'"
        )
    };
    let mut words = Vec::new();
    let mut word = None::<String>;
    let mut quote = None;
    let mut chars = line.chars().peekable();

    while let Some(next) = chars.next() {
        match (quote, next) {
            (_, '\0') => return Err("the command contains a NUL character: remove it".to_owned()),
            (Some(open), _) if next == open => quote = None,
            (Some('"'), '\\') => word.get_or_insert_default().push(
                chars
                    .next_if(|next| escaped_in_quotes.contains(*next))
                    .unwrap_or('\\'),
            ),
            (Some(_), _) => word.get_or_insert_default().push(next),
            (None, '\'' | '"') => {
                quote = Some(next);
                word.get_or_insert_default();
            }
            (None, '\\') if !keeps_backslashes => word
                .get_or_insert_default()
                .push(chars.next_if(|next| *next != '\0').unwrap_or('\\')),
            (None, '|' | '&' | ';' | '<' | '>' | '$' | '`') => return Err(needs_shell(next)),
            (None, '~') if word.is_none() => return Err(needs_shell(next)),
            (None, _) if next.is_ascii_whitespace() => words.extend(word.take()),
            (None, _) => word.get_or_insert_default().push(next),
        }
    }

    words.extend(word);
    match (quote, words.first()) {
        (Some(open), _) => Err(format!("the command has a {open} that is not closed")),
        (None, Some(program)) if program.contains('=') && !program.contains('/') => Err(
            "no shell runs the command, so it cannot begin with NAME=VALUE: write env before that"
                .to_owned(),
        ),
        (None, Some(program)) if !program.is_empty() => Ok(words),
        (None, _) => Err("the command names no program".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn windows_keeps_the_backslashes_of_paths() {
        let line = r#"C:\tools\token.cmd "\\files\my share\key" C:\keys\ "say \"hi\"""#;
        let words = [
            r"C:\tools\token.cmd",
            r"\\files\my share\key",
            r"C:\keys\",
            r#"say "hi""#,
        ];

        assert_eq!(split(line, true).unwrap(), words);
        assert_eq!(split(r"a\ b", false).unwrap(), ["a b"]);
    }
}
