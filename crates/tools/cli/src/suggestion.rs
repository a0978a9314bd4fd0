//! Completes the commands that messages suggest, so that they reach the same cluster or service.
//!
//! A message has each command in single quotes and without connection flags. The flags come from
//! the resolved connection, whether a flag, a file, a variable or a profile chose it, because the
//! user may run the command later and in another shell or directory.
//!
//! Invariant: the flags never contain a secret.

use std::path::Path;

use ottla_wire::common::escape::shell_word;

use crate::args::{CLIENT_PROPERTY, FORMER_COMMAND_CONFIG, Options};
use crate::secret_text::{HIDDEN, redacted_value};

/// The commands that messages suggest and that connect to a cluster, without `ottla` or `kafka-`.
const CLUSTER_COMMANDS: [&str; 22] = [
    "acls",
    "browse",
    "cluster",
    "configs",
    "consume",
    "consumer-groups",
    "copy",
    "delete-records",
    "features",
    "groups",
    "health",
    "lag",
    "leader-election",
    "log-dirs",
    "metadata-quorum",
    "produce",
    "reassign-partitions",
    "share-groups",
    "streams-groups",
    "topics",
    "transactions",
    "users",
];

/// A command with one of these flags is complete.
const FINAL_FLAGS: [&str; 6] = [
    "--command-config",
    "--help",
    "--bootstrap-",
    "--profile",
    "--url",
    "--schema-registry",
];

/// The prefixes of the client properties that decide where and as whom a client connects.
const CONNECTION_PROPERTIES: [&str; 8] = [
    "bootstrap.",
    "client.dns.",
    "config.providers",
    "connect.to",
    "metadata.broker.list",
    "sasl.",
    "security.",
    "ssl.",
];

/// The flags that name a file of client properties. All but the first are Kafka's older names.
const CONFIG_FILE_FLAGS: [&str; 6] = [
    "command-config",
    FORMER_COMMAND_CONFIG,
    "config-file",
    "consumer-config",
    "consumer.config",
    "producer.config",
];

/// The connection flags for each kind of command, each flag with a leading space. They are empty
/// until the running command has resolved such a connection.
#[derive(Clone, Debug, Default)]
pub struct Suggestions {
    pub cluster: String,
    /// The cluster without the credentials, for a command that somebody else has to run.
    pub address: String,
    /// The user as whom the command has connected to the cluster, if the client knows it.
    pub user: Option<String>,
    pub registry: String,
    pub connect: String,
}

impl Suggestions {
    /// Adds the connection flags to each command in `text`. Returns the new text and its commands.
    pub fn complete(&self, mut text: &str) -> (String, Vec<String>) {
        let mut completed = String::new();
        let mut commands = Vec::new();

        while let Some((before, rest)) = text.split_once('\'') {
            completed.extend([before, "'"]);
            text = rest;

            if let Some(length) = command_length(rest) {
                let command = self.complete_command(&rest[..length]);
                completed.extend([&command, "'"]);
                commands.push(command);
                text = &rest[length + 1..];
            }
        }

        (completed + text, commands)
    }

    fn complete_command(&self, command: &str) -> String {
        let is_final = |word: &str| FINAL_FLAGS.iter().any(|flag| word.starts_with(flag));
        let flags = match noun(command) {
            _ if command.split(' ').any(is_final) => "",
            Some("schemas") => &self.registry,
            Some("connect") if command != "ottla connect" => &self.connect,
            Some(noun) if CLUSTER_COMMANDS.contains(&noun) => &self.cluster,
            _ => "",
        };

        // The words after `--` are operands.
        let (before, operands) = command.split_at(command.find(" -- ").unwrap_or(command.len()));
        format!("{before}{flags}{operands}")
    }
}

/// Returns `topics` for both `ottla topics …` and `kafka-topics …`.
fn noun(text: &str) -> Option<&str> {
    if let Some(words) = text.strip_prefix("ottla ") {
        return words
            .split(|character: char| !character.is_ascii_lowercase() && character != '-')
            .next();
    }

    // Many topics and hosts have a name that starts with `kafka-`.
    let (noun, _) = text.strip_prefix("kafka-")?.split_once(' ')?;
    CLUSTER_COMMANDS.contains(&noun).then_some(noun)
}

/// If `text` starts with a command, returns its length up to the closing quote. Its words may
/// have quotes of their own, as [`shell_word`] writes them.
fn command_length(text: &str) -> Option<usize> {
    // Other quoted text is not a command.
    noun(text)?;

    let mut rest = text;
    loop {
        let (before, after) = rest.split_once('\'')?;
        // PowerShell escapes a quote with a backtick.
        if before.ends_with('`') {
            rest = after;
            continue;
        }

        // A quote after a space, a `$` or the `=` of a value opens a word. Any other ends the
        // command.
        let is_value = before.ends_with('=')
            && after.starts_with(|character| !matches!(character, ' ' | ',' | '.' | ';'));
        if !is_value && !before.ends_with([' ', '$']) {
            return Some(text.len() - after.len() - 1);
        }

        // Skip a quoted word. It continues after an escape, as in `'it'\''s'`.
        rest = after.split_once('\'')?.1;
        while let Some(escaped) = rest.strip_prefix('\\') {
            rest = escaped.get(2..)?.split_once('\'')?.1;
        }
    }
}

/// Writes `kafka-*` commands as `ottla` commands, because ottla need not be installed under
/// Kafka's names.
fn with_ottla_names(text: &str) -> String {
    CLUSTER_COMMANDS.iter().fold(text.to_owned(), |text, noun| {
        text.replace(&format!("'kafka-{noun} "), &format!("'ottla {noun} "))
    })
}

/// Appends the `connection` flags to each command. Returns the new advice and its commands.
pub fn complete_advice(advice: &str, connection: &str) -> (String, Vec<String>) {
    let suggestions = Suggestions {
        cluster: connection.to_owned(),
        connect: connection.to_owned(),
        ..Suggestions::default()
    };

    // A controller may suggest a kafka-* tool.
    suggestions.complete(&with_ottla_names(advice))
}

/// Formats one flag for a shell, with a leading space.
pub fn flag(name: &str, value: &str) -> String {
    format!(" --{name} {}", shell_word(value))
}

/// Repeats those of the flags `ids` that were given, under the names that `ottla` commands use.
pub fn repeat(options: &Options, ids: &[&str]) -> String {
    let mut flags = String::new();

    for id in ids {
        // Flags for the target of a copy become the usual flags of a command for that cluster.
        let name = match id.strip_prefix("to-").unwrap_or(id) {
            name if CONFIG_FILE_FLAGS.contains(&name) => "command-config",
            name if name.ends_with("-property") => "command-property",
            name => name,
        };

        for value in options.values_if_defined(id) {
            flags.extend(repeated_value(name, value).map(|value| flag(name, &value)));
        }
    }
    flags
}

/// Returns the value with which to repeat a flag, or `None` if it does not affect the connection.
pub(crate) fn repeated_value(name: &str, value: &str) -> Option<String> {
    if name == "command-property" {
        let (key, value) = value.split_once('=')?;
        let is_for_connection = CONNECTION_PROPERTIES
            .iter()
            .any(|prefix| key.starts_with(prefix));
        let value = if key.ends_with(".location") && is_reusable(value) {
            file_path(value)
        } else {
            redacted_value(key, value)
        };
        return is_for_connection.then(|| format!("{key}={value}"));
    }

    if let Some((user, _)) = value.split_once(':').filter(|_| name.ends_with("user")) {
        return Some(format!("{user}:{HIDDEN}"));
    }

    let is_file = ["-config", "-file", "ca"]
        .iter()
        .any(|end| name.ends_with(end));
    Some(if is_file {
        file_path(value)
    } else {
        value.to_owned()
    })
}

/// Returns the absolute path. A pipe such as `<(…)` is gone when the command runs, so the user has
/// to fill it in.
fn file_path(path: &str) -> String {
    let path = std::path::absolute(path).ok().filter(|_| is_reusable(path));
    path.map_or("FILE".to_owned(), |path| path.display().to_string())
}

fn is_reusable(path: &str) -> bool {
    let path = Path::new(path);
    path.is_file() && !path.starts_with("/dev/fd") && path != "/dev/stdin"
}

/// The flags of the command line that concern the cluster.
#[derive(Clone, Debug, Default)]
pub(crate) struct TypedFlags {
    address: String,
    /// Whether a file of client properties can be read only once.
    has_pipe: bool,
    /// The flags for credentials and address mappings.
    others: String,
    /// The flags for the target cluster of a copy.
    pub(crate) target: String,
}

impl TypedFlags {
    pub(crate) fn read(options: &Options) -> TypedFlags {
        let has_pipe = CONFIG_FILE_FLAGS
            .iter()
            .flat_map(|id| options.values_if_defined(id))
            .any(|path| !is_reusable(path));

        let others = [
            "command-property",
            CLIENT_PROPERTY,
            "consumer-property",
            "producer-property",
            "connect-to",
        ];
        let target = [
            "to-profile",
            "to-bootstrap-server",
            "to-command-config",
            "to-connect-to",
        ];

        TypedFlags {
            address: repeat(options, &["bootstrap-server", "bootstrap-controller"]),
            has_pipe,
            others: repeat(options, &CONFIG_FILE_FLAGS) + &repeat(options, &others),
            target: repeat(options, &target),
        }
    }

    /// Returns the flag for the address alone. `resolved` is the address in use.
    pub(crate) fn address(&self, resolved: Option<&str>) -> String {
        match resolved.filter(|_| self.address.is_empty()) {
            Some(address) => flag("bootstrap-server", address),
            None => self.address.clone(),
        }
    }

    /// Returns all flags for the resolved cluster.
    ///
    /// - `profile` is the profile whose properties the client uses.
    /// - `named` is the address from the command line or its files.
    /// - `implied` is the address from the environment, or the local default.
    pub(crate) fn for_cluster(
        &self,
        profile: Option<&str>,
        named: Option<&str>,
        implied: Option<&str>,
    ) -> String {
        let flags = profile.map_or(String::new(), |name| flag("profile", name));

        // A file or a property that names the brokers is among the other flags.
        let address = match named {
            Some(named) => self.has_pipe.then_some(named),
            None => implied,
        };

        flags + &self.address(address) + &self.others
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn suggestions() -> Suggestions {
        Suggestions {
            cluster: " -b c".to_owned(),
            address: String::new(),
            user: None,
            registry: " -r".to_owned(),
            connect: " -u".to_owned(),
        }
    }

    #[test]
    fn each_command_gets_the_flags_of_its_kind() {
        for (text, expected) in [
            (
                "it's 'ottla lag' or 'ottla health'",
                "it's 'ottla lag -b c' or 'ottla health -b c'",
            ),
            ("'kafka-acls --list'", "'kafka-acls --list -b c'"),
            ("'ottla schemas list'", "'ottla schemas list -r'"),
            ("'ottla connect status'", "'ottla connect status -u'"),
            ("'ottla lag -- -g'", "'ottla lag -b c -- -g'"),
        ] {
            assert_eq!(suggestions().complete(text).0, expected);
        }
    }

    #[test]
    fn other_text_is_unchanged() {
        for text in [
            "topic 'kafka-topics' has 'a b'",
            "topic 'kafka-events' is empty",
            "start it with 'ottla serve' or 'ottla connect'",
            "see 'ottla topics --help'",
            "run 'ottla lag --profile other'",
            "unclosed 'ottla lag",
        ] {
            assert_eq!(suggestions().complete(text).0, text);
        }
    }

    #[test]
    fn quote_that_is_escaped_for_powershell_does_not_end_the_command() {
        let (text, _) = suggestions().complete("run 'ottla lag \"it`'s `' \"', it's due");
        assert_eq!(text, "run 'ottla lag \"it`'s `' \" -b c', it's due");
    }

    #[test]
    fn quoted_words_stay_whole() {
        for name in [
            "a b", "it's", "'", "''", "a\\", "\\'", "'\\", "a ", "a=", "a\nb", "",
        ] {
            let command = format!("ottla lag {}", shell_word(name));
            let (text, commands) = suggestions().complete(&format!("run '{command}', it's due"));

            assert_eq!(commands, [format!("{command} -b c")]);
            assert_eq!(text, format!("run '{command} -b c', it's due"));
        }
    }
}
