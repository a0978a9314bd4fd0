//! Escapes untrusted text for terminals, shells and spreadsheets.
//!
//! Clients choose the group names, client ids and record bytes that administrators view.

use std::borrow::Cow;
use std::fmt::Write;

/// Returns whether a character is a control (C0, DEL, C1), line separator or bidirectional control.
pub fn is_terminal_control(character: char) -> bool {
    character.is_control()
        || matches!(
            character,
            '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}'
        )
}

/// Appends a character's escape. The escapes are JSON's, so escaped JSON keeps its meaning.
fn push_escape(out: &mut String, character: char) {
    match character {
        '\n' => out.push_str("\\n"),
        '\r' => out.push_str("\\r"),
        '\t' => out.push_str("\\t"),
        _ => _ = write!(out, "\\u{:04x}", u32::from(character)),
    }
}

/// Replaces terminal control characters with escapes such as `\u001b`, except those in `kept`.
pub fn escaped<'a>(text: &'a str, kept: &[char]) -> Cow<'a, str> {
    let needs_escape =
        |character: char| is_terminal_control(character) && !kept.contains(&character);
    if !text.contains(needs_escape) {
        return text.into();
    }
    let mut out = String::with_capacity(text.len() + 8);
    for character in text.chars() {
        if needs_escape(character) {
            push_escape(&mut out, character)
        } else {
            out.push(character)
        }
    }
    out.into()
}

/// Escapes line breaks and other terminal control characters, except tabs.
pub fn line(text: &str) -> Cow<'_, str> {
    escaped(text, &['\t'])
}

/// Returns the string as one shell word, quoted if necessary. On Windows the shell is PowerShell.
pub fn shell_word(text: &str) -> String {
    if cfg!(windows) {
        powershell_word(text)
    } else {
        posix_word(text)
    }
}

/// Quotes a string for a shell. On Windows the shell is PowerShell.
pub fn shell_quoted(text: &str) -> String {
    if cfg!(windows) {
        powershell_quoted(text)
    } else {
        posix_quoted(text)
    }
}

/// Returns the string as one word of a Unix shell, on every system.
pub fn posix_word(text: &str) -> String {
    // In zsh, a word that begins with `=` stands for the path of a program.
    let is_plain = text
        .chars()
        .all(|letter| letter.is_alphanumeric() || "-_.,:=/@".contains(letter))
        && !text.starts_with('=');
    if is_plain && !text.is_empty() {
        text.to_owned()
    } else {
        posix_quoted(text)
    }
}

fn posix_quoted(text: &str) -> String {
    if !text.contains(is_terminal_control) {
        // Put backslashes outside the quotes, because fish treats them as escapes inside.
        let quoted = |character| {
            if matches!(character, '\'' | '\\') {
                format!("'\\{character}'")
            } else {
                String::from(character)
            }
        };
        return format!("'{}'", text.chars().map(quoted).collect::<String>());
    }

    // `$'…'` needs bash or zsh. With no quote inside, it is harmless in other shells.
    let mut word = "$'".to_owned();
    for character in text.chars() {
        if is_terminal_control(character) || matches!(character, '\'' | '\\') {
            for byte in character.encode_utf8(&mut [0; 4]).bytes() {
                let _ = write!(word, "\\x{byte:02x}");
            }
        } else {
            word.push(character);
        }
    }

    word + "'"
}

fn powershell_word(text: &str) -> String {
    // PowerShell splits a word such as `-a.b` in two.
    let signs = if text.starts_with('-') {
        "-_"
    } else {
        r"-_.:=/\"
    };
    let is_plain = |letter: char| letter.is_alphanumeric() || signs.contains(letter);
    if !text.is_empty() && text.chars().all(is_plain) {
        text.to_owned()
    } else {
        powershell_quoted(text)
    }
}

/// Escapes a quote with a backtick. A doubled one would be ambiguous in a message, which has the
/// whole command in single quotes.
fn powershell_quoted(text: &str) -> String {
    // PowerShell also takes the typographic quotes for quotes.
    let is_single_quote = |character| matches!(character, '\'' | '\u{2018}'..='\u{201b}');
    // The command may be pasted into `cmd`, whose operators only double quotes disable.
    let is_safe_in_cmd = !text.contains(['&', '|', '<', '>', '^', '%', '!'])
        && text.matches('"').count().is_multiple_of(2);
    if is_safe_in_cmd && !text.contains(is_single_quote) && !text.contains(is_terminal_control) {
        return format!("'{text}'");
    }

    let escape = |character| match character {
        '`' | '$' | '\'' | '\u{2018}'..='\u{201e}' => format!("`{character}"),
        _ if is_terminal_control(character) || matches!(character, '"' | '%' | '!') => {
            format!("$([char]{})", u32::from(character))
        }
        _ => character.to_string(),
    };
    format!("\"{}\"", text.chars().map(escape).collect::<String>())
}

/// Returns whether CSV readers trim this character from fields.
fn is_blank(character: char) -> bool {
    character.is_whitespace() || character == '\u{feff}'
}

/// Escapes a name for a CSV cell. A name that looks like a formula, or would not survive CSV
/// parsing, gets a leading apostrophe and escapes.
pub fn escape_csv_cell(name: &str) -> Cow<'_, str> {
    let is_formula = name
        .trim_start_matches('\'')
        .starts_with(['=', '+', '-', '@', '＝', '＋', '－', '＠']);
    let looks_escaped = name.starts_with('\'') && name.contains('\\');
    if !(is_formula
        || looks_escaped
        || name.contains(is_terminal_control)
        || name.trim_matches(is_blank) != name)
    {
        return name.into();
    }

    let mut text = "'".to_owned();
    for (at, character) in name.char_indices() {
        let is_at_an_end = at == 0 || at + character.len_utf8() == name.len();
        match character {
            '\\' => text.push_str(r"\\"),
            _ if is_terminal_control(character) || (is_at_an_end && is_blank(character)) => {
                push_escape(&mut text, character)
            }
            _ => text.push(character),
        }
    }

    text.into()
}

/// Quotes text as a CSV cell that is no formula, even for a spreadsheet that splits on semicolons.
pub fn quote_csv_text(text: &str) -> String {
    let mut cell = escape_csv_cell(text).into_owned();
    let is_formula = |rest: &str| {
        rest.trim_start_matches([' ', '"'])
            .starts_with(['=', '+', '-', '@', '＝', '＋', '－', '＠'])
    };
    if text.split(';').skip(1).any(is_formula) {
        // Only a cell with a leading apostrophe may contain escapes, so convert a plain one first.
        let escaped = if cell == text {
            format!("'{}", text.replace('\\', r"\\"))
        } else {
            cell
        };
        cell = escaped.replace(';', r"\u003b");
    }
    format!("\"{}\"", cell.replace('"', "\"\""))
}

/// The inverse of [`escape_csv_cell`]. Any other string is returned unchanged.
pub fn unescape_csv_cell(text: &str) -> String {
    text.strip_prefix('\'')
        .and_then(unescaped)
        .filter(|name| escape_csv_cell(name) == text)
        .unwrap_or_else(|| text.to_owned())
}

fn unescaped(text: &str) -> Option<String> {
    let mut name = String::new();
    let mut characters = text.chars();
    while let Some(character) = characters.next() {
        name.push(match character {
            '\\' => match characters.next()? {
                'n' => '\n',
                'r' => '\r',
                't' => '\t',
                'u' => char::from_u32(
                    u32::from_str_radix(&characters.by_ref().take(4).collect::<String>(), 16)
                        .ok()?,
                )?,
                other => other,
            },
            other => other,
        });
    }
    Some(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn powershell_takes_every_word_as_text() {
        for (text, expected) in [
            (r"C:\kafka\a.properties", r"C:\kafka\a.properties"),
            ("--group", "--group"),
            ("", "''"),
            ("-a.b", "'-a.b'"),
            ("@a", "'@a'"),
            ("a:1,b:2", "'a:1,b:2'"),
            ("$(calc) `a", "'$(calc) `a'"),
            ("it's $a", "\"it`'s `$a\""),
            ("\u{2019};calc;\u{201d}", "\"`\u{2019};calc;`\u{201d}\""),
            (r#"{"a":1}"#, r#"'{"a":1}'"#),
            ("a&calc", r#""a&calc""#),
            (r#""&calc&""#, r#""$([char]34)&calc&$([char]34)""#),
            (r#"a""#, r#""a$([char]34)""#),
            ("%PATH%", r#""$([char]37)PATH$([char]37)""#),
            ("a\nb`", "\"a$([char]10)b``\""),
        ] {
            assert_eq!(powershell_word(text), expected);
        }
    }
}
