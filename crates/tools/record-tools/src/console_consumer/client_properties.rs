//! Reads the client properties of the two console consumers by Kafka's rules, and builds a config.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;

use ottla_cli::args::Options;
use ottla_cli::connect::{self, ConnectError};
use ottla_cli::exit::Usage;
use ottla_cli::session::Session;
use ottla_client_core::{ClientConfig, ClientConfigBuilder};

use super::mode::Mode;

pub(crate) struct ClientProperties {
    pub(super) from_file: BTreeMap<String, String>,
    /// The properties on the command line.
    pub(super) typed: BTreeMap<String, String>,
    pub(crate) group: Option<String>,
    servers: Option<String>,
}

impl ClientProperties {
    /// `old_file_flag` is the tool's deprecated name for `--command-config`.
    pub(crate) fn parse(
        session: &mut Session,
        options: &Options,
        old_file_flag: &str,
    ) -> anyhow::Result<ClientProperties> {
        let property_flag =
            resolve_renamed_option(session, options, "consumer-property", "command-property")?;
        let file_flag = resolve_renamed_option(session, options, old_file_flag, "command-config")?;

        let mut from_file: BTreeMap<String, String> = match options.value(file_flag)? {
            Some(path) => connect::properties_file(session, path)?,
            None => BTreeMap::new(),
        };
        if options.is_short() {
            // Ignore the file's group: it is often an application's, whose offsets must not change.
            from_file.remove("group.id");
        }
        let typed = parse_properties(&options.values(property_flag));

        let mut groups: BTreeSet<String> = [&from_file, &typed]
            .into_iter()
            .filter_map(|properties| properties.get("group.id").cloned())
            .chain(options.value("group")?.map(str::to_owned))
            .collect();
        if groups.len() > 1 {
            let found: Vec<String> = groups.iter().map(|group| format!("'{group}'")).collect();
            let found = found.join(", ");
            let kafka_text = format!(
                "The group ids provided in different places (directly using '--group', via \
                 '--consumer-property', or via '--{old_file_flag}') do not match. Detected group \
                 ids: {found}"
            );
            let our_text = format!(
                "--group, --command-property and --command-config name different groups: {found}"
            );
            return Err(options.mistake(kafka_text, our_text).into());
        }

        Ok(ClientProperties {
            from_file,
            typed,
            group: groups.pop_first(),
            servers: options.value("bootstrap-server")?.map(str::to_owned),
        })
    }

    /// Adds these properties to `builder`. The `defaults` apply to those that are still not set.
    pub(crate) fn build(
        self,
        builder: ClientConfigBuilder,
        mode: Mode,
        defaults: &[(&str, &str)],
    ) -> Result<ClientConfig, ConnectError> {
        let mut builder = builder.file(self.from_file);
        for (key, value) in self.typed {
            builder = builder.property(key, value);
        }
        if let Some(group) = self.group {
            builder = builder.flag("group.id", group);
        }
        if let Some(servers) = self.servers {
            builder = builder.flag("bootstrap.servers", servers);
        }

        let mut config = builder.build()?;
        let creates_topics = mode.may_auto_create_topic(&config).to_string();
        config = config.or_default("allow.auto.create.topics", &creates_topics)?;
        for &(key, value) in defaults {
            config = config.or_default(key, value)?;
        }
        if mode.defaults_to_latest {
            config = config.with_kafka_offset_reset();
        }
        Ok(config)
    }
}

/// Picks a renamed option's old or new name. Warns about the old one, and fails if both are set.
pub(super) fn resolve_renamed_option<'a>(
    session: &mut Session,
    options: &Options,
    old: &'a str,
    new: &'a str,
) -> anyhow::Result<&'a str> {
    if options.has(old) && options.has(new) {
        return Err(Usage::new(format!(
            "Options --{old} and --{new} cannot be specified together."
        ))
        .into());
    }
    if !options.has(old) {
        return Ok(new);
    }

    let notice = format!(
        "Option --{old} is deprecated and will be removed in a future version. Use --{new} instead."
    );
    if Mode::of(session).kafka_syntax {
        writeln!(session.out, "{notice}")?;
    } else if !session.quiet() {
        session.warn(notice);
    }
    Ok(old)
}

/// Parses `name=value` pairs. The last duplicate wins, and a missing value is empty.
pub(super) fn parse_properties(texts: &[&str]) -> BTreeMap<String, String> {
    texts
        .iter()
        .map(|text| text.split_once('=').unwrap_or((text, "")))
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .collect()
}
