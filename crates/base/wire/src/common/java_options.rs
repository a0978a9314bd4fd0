//! Reads JVM system properties from Kafka's environment variables. Users keep these variables when
//! they migrate, and some affect security. Sources: `kafka-run-class.sh`, `kafka-server-start.sh`,
//! the `java` manual.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{LazyLock, OnceLock};

/// The environment variables with JVM options, in increasing order of precedence.
pub const VARIABLES: [&str; 10] = [
    "JAVA_TOOL_OPTIONS",
    "JDK_JAVA_OPTIONS",
    "KAFKA_HEAP_OPTS",
    "KAFKA_JVM_PERFORMANCE_OPTS",
    "KAFKA_GC_LOG_OPTS",
    "KAFKA_JMX_OPTS",
    "KAFKA_LOG4J_OPTS",
    "KAFKA_OPTS",
    "EXTRA_ARGS",
    "_JAVA_OPTIONS",
];

const MAX_FILE_BYTES: u64 = 1 << 20;

/// The options including a service-specific variable, such as `KSQL_OPTS`.
static SERVICE_OPTIONS: OnceLock<Result<JavaOptions, String>> = OnceLock::new();

pub fn add_service_variable(variable: &'static str) {
    SERVICE_OPTIONS.get_or_init(|| JavaOptions::from_variables(Some(variable)));
}

/// One `-Dname=value`. It is displayed without its value, which may be a password.
pub struct SystemProperty {
    pub name: String,
    pub value: String,
    variable: &'static str,
}

impl SystemProperty {
    /// Splits the value at commas.
    pub fn list(&self) -> Vec<&str> {
        self.value
            .split(',')
            .map(str::trim)
            .filter(|item| !item.is_empty())
            .collect()
    }

    pub fn is_true(&self) -> bool {
        !self.value.eq_ignore_ascii_case("false")
    }
}

impl fmt::Display for SystemProperty {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "-D{} in {}", self.name.escape_debug(), self.variable)
    }
}

#[derive(Default)]
pub struct JavaOptions(BTreeMap<String, SystemProperty>);

impl JavaOptions {
    /// Reads the JVM options from the environment. Fails on an unreadable options file.
    pub fn from_env() -> Result<&'static JavaOptions, String> {
        static DEFAULT_OPTIONS: LazyLock<Result<JavaOptions, String>> =
            LazyLock::new(|| JavaOptions::from_variables(None));
        SERVICE_OPTIONS
            .get()
            .unwrap_or_else(|| &DEFAULT_OPTIONS)
            .as_ref()
            .map_err(String::clone)
    }

    fn from_variables(own: Option<&'static str>) -> Result<JavaOptions, String> {
        let mut options = JavaOptions::default();
        for variable in VARIABLES.into_iter().chain(own) {
            options.add(
                variable,
                &std::env::var_os(variable)
                    .unwrap_or_default()
                    .to_string_lossy(),
            )?;
        }
        Ok(options)
    }

    /// Parses a variable's value, including any options files that it references.
    pub fn add(&mut self, variable: &'static str, text: &str) -> Result<(), String> {
        for word in words(text) {
            let Some(path) = word
                .strip_prefix('@')
                .or(word.strip_prefix("-XX:VMOptionsFile="))
            else {
                self.add_word(variable, word);
                continue;
            };
            let text = std::fs::File::open(path).and_then(|file| {
                std::io::read_to_string(std::io::Read::take(file, MAX_FILE_BYTES))
            });
            let text = text.map_err(|error| {
                format!("cannot read {path} (referenced by {variable}): {error}")
            })?;
            text.lines()
                .flat_map(|line| words(line).take_while(|word| !word.starts_with('#')))
                .for_each(|word| self.add_word(variable, word));
        }
        Ok(())
    }

    fn add_word(&mut self, variable: &'static str, word: &str) {
        if let Some(property) = word.strip_prefix("-D") {
            let (name, value) = property.split_once('=').unwrap_or((property, ""));
            self.0.insert(
                name.to_owned(),
                SystemProperty {
                    name: name.to_owned(),
                    value: unquoted(value).to_owned(),
                    variable,
                },
            );
        }
    }

    pub fn get(&self, name: &str) -> Option<&SystemProperty> {
        self.0.get(name)
    }

    pub fn iter(&self) -> impl Iterator<Item = &SystemProperty> {
        self.0.values()
    }
}

/// Splits at whitespace even in quotes, like Kafka's scripts, so a stray quote hides no option.
fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split_whitespace().map(unquoted)
}

fn unquoted(text: &str) -> &str {
    text.trim_matches(['"', '\''])
}
