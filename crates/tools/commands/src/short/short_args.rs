//! A short command's arguments while they are translated into the flags of a Kafka tool.

use std::collections::VecDeque;

use ottla_cli::exit::Usage;
use ottla_wire::common::topic_name;

/// The remaining operands, and the flags translated so far.
pub(super) struct ShortArgs {
    operands: VecDeque<String>,
    /// Each flag by its long name, with its value.
    flags: Vec<(String, Option<String>)>,
}

impl ShortArgs {
    /// `flags` are `--name` and `--name=value`.
    pub(super) fn new(operands: &[String], flags: &[String]) -> ShortArgs {
        let split = |word: &String| {
            let word = word.trim_start_matches('-');
            match word.split_once('=') {
                Some((name, value)) => (name.to_owned(), Some(value.to_owned())),
                None => (word.to_owned(), None),
            }
        };

        ShortArgs {
            operands: operands.iter().cloned().collect(),
            flags: flags.iter().map(split).collect(),
        }
    }

    /// Returns the flags as `--name` and `--name=value`, or an error if an operand is left.
    pub(super) fn into_words(self) -> Result<Vec<String>, Usage> {
        self.end("quote values that contain spaces")?;

        let word = |(name, value): (String, Option<String>)| {
            value.map_or_else(|| format!("--{name}"), |value| format!("--{name}={value}"))
        };
        Ok(self.flags.into_iter().map(word).collect())
    }

    /// Returns an error with this advice if an operand is left.
    pub(super) fn end(&self, advice: &str) -> Result<(), Usage> {
        let Some(word) = self.operands.front() else {
            return Ok(());
        };

        // Redact the argument, which may contain part of a password.
        let word = ottla_cli::secret_text::redact(word);
        Err(Usage(format!("unexpected argument '{word}'; {advice}")))
    }

    pub(super) fn peek(&self) -> Option<&str> {
        self.operands.front().map(String::as_str)
    }

    /// Consumes the next operand. `what` is its placeholder name for errors.
    pub(super) fn operand(&mut self, what: &str) -> Result<String, Usage> {
        match self.operands.pop_front() {
            Some(word) if word.trim().is_empty() => {
                Err(Usage(format!("{what} is empty; is a variable unset?")))
            }
            Some(word) => Ok(word),
            None => Err(Usage(format!("{what} is missing"))),
        }
    }

    pub(super) fn operands(&mut self, what: &str) -> Result<Vec<String>, Usage> {
        (0..self.operands.len())
            .map(|_| self.operand(what))
            .collect()
    }

    pub(super) fn move_operands_to_flag(&mut self, flag: &str, what: &str) -> Result<(), Usage> {
        for value in self.operands(what)? {
            self.add(flag, value);
        }
        Ok(())
    }

    /// Reports the operand `what` as missing, unless one of `flags` was given.
    pub(super) fn require(&self, flags: &[&str], what: &str) -> Result<(), Usage> {
        if self.has_any(flags) {
            Ok(())
        } else {
            Err(Usage(format!("{what} is missing")))
        }
    }

    pub(super) fn has(&self, flag: &str) -> bool {
        self.flags.iter().any(|(name, _)| name == flag)
    }

    pub(super) fn has_any(&self, flags: &[&str]) -> bool {
        flags.iter().any(|flag| self.has(flag))
    }

    pub(super) fn values(&self, flag: &str) -> Vec<&str> {
        self.flags
            .iter()
            .filter(|(name, _)| name == flag)
            .filter_map(|(_, value)| value.as_deref())
            .collect()
    }

    /// Removes a flag and returns its values. A valueless flag yields an empty string.
    pub(super) fn take(&mut self, flag: &str) -> Vec<String> {
        self.flags
            .extract_if(.., |(name, _)| name == flag)
            .map(|(_, value)| value.unwrap_or_default())
            .collect()
    }

    pub(super) fn add(&mut self, flag: &str, value: impl Into<String>) {
        self.flags.push((flag.to_owned(), Some(value.into())));
    }

    /// Adds a flag without a value.
    pub(super) fn set(&mut self, flag: &str) {
        self.flags.push((flag.to_owned(), None));
    }

    /// Rejects invalid topic names. `for_patterns` is the command to suggest for patterns.
    pub(super) fn check_topics(&self, for_patterns: Option<&str>) -> Result<(), Usage> {
        let is_valid = |topic: &str| topic_name::validate(topic).is_ok();
        let topics = self.values("topic");
        let Some(topic) = topics.into_iter().find(|topic| !is_valid(topic)) else {
            return Ok(());
        };

        let is_list = topic.contains(',') && topic.split(',').all(is_valid);
        let is_pattern = topic.contains(['*', '+', '?', '|', '[', '\\']);
        let advice = match for_patterns {
            _ if is_list => "separate names with spaces".to_owned(),
            Some(command) if is_pattern => format!("for a pattern use '{command} REGEX'"),
            _ => "a name has up to 249 letters, digits, '.', '_' and '-'".to_owned(),
        };

        Err(Usage(format!(
            "'{}' is not a valid topic name; {advice}",
            ottla_cli::exit::excerpt(topic)
        )))
    }
}
