//! Chooses the output format, and whether to use color.

use std::collections::BTreeMap;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// The same output as Kafka's tool.
    Plain,
    Table,
    Json,
}

impl Format {
    /// Returns the format from `--output` or `KAFKA_OUTPUT`. A terminal defaults to a table.
    pub(crate) fn choose(asked: Option<&str>, terminal: bool) -> Format {
        match asked {
            Some("json") => Format::Json,
            Some("table") => Format::Table,
            Some(_) => Format::Plain,
            None if terminal => Format::Table,
            None => Format::Plain,
        }
    }
}

/// Returns the value of the last `--output` or `-o`, also on a command line that is not valid.
pub fn typed_format(words: &[String]) -> Option<&str> {
    let options = words.split(|word| word == "--").next().unwrap_or_default();

    options.iter().enumerate().rev().find_map(|(at, word)| {
        let attached = ["--output", "-output", "-o"]
            .iter()
            .find_map(|flag| word.strip_prefix(flag))?;
        let value = match attached {
            "" => options.get(at + 1)?.as_str(),
            _ => attached.trim_start_matches('='),
        };

        // In some commands, `-o` also takes an offset.
        matches!(value, "plain" | "table" | "json" | "csv").then_some(value)
    })
}

/// Decides whether to use color. Precedence: `--color`, non-empty NO_COLOR, CLICOLOR_FORCE,
/// CLICOLOR=0, TERM=dumb, then whether stdout is a terminal.
pub(crate) fn wants_color(
    color_flag: Option<&str>,
    is_terminal: bool,
    environment: &BTreeMap<String, String>,
) -> bool {
    let variable = |name: &str| {
        environment
            .get(name)
            .map(String::as_str)
            .filter(|value| !value.is_empty())
    };
    match color_flag {
        Some("always") => true,
        Some("never") => false,
        _ if variable("NO_COLOR").is_some() => false,
        _ if variable("CLICOLOR_FORCE").is_some_and(|value| value != "0") => true,
        _ if variable("CLICOLOR") == Some("0") || variable("TERM") == Some("dumb") => false,
        _ => is_terminal,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn environment(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
        pairs
            .iter()
            .map(|(name, value)| (name.to_string(), value.to_string()))
            .collect()
    }

    #[test]
    fn color_settings_precedence() {
        let color = |asked, terminal, pairs: &[(&str, &str)]| {
            wants_color(asked, terminal, &environment(pairs))
        };
        assert!(color(None, true, &[]));
        assert!(!color(None, false, &[]));
        assert!(!color(
            None,
            true,
            &[("NO_COLOR", "1"), ("CLICOLOR_FORCE", "1")]
        ));
        assert!(color(None, true, &[("NO_COLOR", "")]));
        assert!(color(
            None,
            false,
            &[("CLICOLOR_FORCE", "1"), ("CLICOLOR", "0")]
        ));
        assert!(!color(None, true, &[("CLICOLOR", "0")]));
        assert!(!color(None, true, &[("TERM", "dumb")]));
        assert!(color(Some("always"), false, &[("NO_COLOR", "1")]));
        assert!(!color(Some("never"), true, &[("CLICOLOR_FORCE", "1")]));
    }
}
