//! Parses the output options shared by the console consumer and the console share consumer.

use std::collections::BTreeMap;
use std::io::Write;

use ottla_cli::args::Options;
use ottla_cli::connect;
use ottla_cli::exit::Usage;
use ottla_cli::output::Format;
use ottla_cli::session::Session;
use ottla_schema::SchemaType;
use ottla_wire::internal::Collect;

use super::decoding::RecordDecoder;
use super::formatter::{self, Formatter};
use super::key;
use super::schemas::Settings;
use super::search::Search;
use crate::schema_options;

/// Picks a renamed option's old or new name. Warns about the old one, and fails if both are set.
pub(crate) fn resolve_renamed_option<'a>(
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
    if session.compat() {
        writeln!(session.out, "{notice}")?;
    } else if !session.quiet() {
        session.warn(notice);
    }
    Ok(old)
}

/// Parses `name=value` pairs. The last duplicate wins, and a missing value is empty.
pub(crate) fn parse_properties(texts: &[&str]) -> BTreeMap<String, String> {
    texts
        .iter()
        .map(|text| text.split_once('=').unwrap_or((text, "")))
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .collect_map()
}

/// Returns the formatter and decoder that the options select, and configures the search to match.
/// `confluents` is the schema type if the default formatter is Confluent's.
pub(crate) fn parse_output_options(
    session: &mut Session,
    options: &Options,
    confluents: Option<SchemaType>,
    skips_errors: bool,
    search: &mut Search,
) -> anyhow::Result<(Formatter, Option<Box<RecordDecoder>>)> {
    let property_option =
        resolve_renamed_option(session, options, "property", "formatter-property")?;
    let mut properties: BTreeMap<String, String> = match options.value("formatter-config")? {
        Some(path) => connect::properties_file(session, path)?,
        None => BTreeMap::new(),
    };
    let abbreviated = key::as_deserializer_name(options, session.compat());
    if let Some(class) = abbreviated.filter(|_| !session.quiet()) {
        session.warn(format_args!(
            "--key {class} is read as --key-deserializer {class}; to look for this key, add \
             --key-deserializer string"
        ));
    }
    for (part, abbreviated) in [("key", abbreviated), ("value", None), ("headers", None)] {
        if let Some(class) = options
            .value(&format!("{part}-deserializer"))?
            .or(abbreviated)
            .filter(|class| !class.is_empty())
        {
            properties.insert(format!("{part}.deserializer"), class.to_owned());
        }
    }
    properties.extend(parse_properties(&options.values(property_option)));
    let class = options.value("formatter")?;
    let confluents = class.map_or(confluents, |class| {
        schema_options::format_of_class(class, "Formatter")
    });
    let settings = Settings::extract(&mut properties, confluents, session.compat())?;
    // Confluent's formatters use the default formatter's columns, without Kafka's quirks.
    let class = class.map(|class| {
        if confluents.is_some() {
            "DefaultMessageFormatter"
        } else {
            class
        }
    });
    let compat = session.compat() && confluents.is_none();
    let searched = match search.flag() {
        Some(_) => search.set_deserializers(formatter::named_deserializers(
            &properties,
            compat,
            &mut |_| {},
        )?)?,
        None => [false; 2],
    };
    let mut formatter = read_formatter(session, options, class, properties, compat)?;
    let [prints_key, prints_value] = formatter.printed();
    if search.has_selection() && !prints_value {
        return Err(Usage::new(
            "--select replaces the value, but values are not printed with these options",
        )
        .into());
    }
    let decodings = settings.decodings(
        session,
        options,
        &mut formatter,
        [prints_key, prints_value && !search.has_selection()],
        searched,
    )?;
    let mut decoding = decodings.printed;
    search.decoding = decodings.searched;
    if session.terminals.stdout && session.format() == Format::Table && !session.compat() {
        formatter.enable_pretty_output(session.color());
    }
    if let Some(decoding) = decoding.as_mut().filter(|_| skips_errors) {
        decoding.skip_errors();
    }
    Ok((formatter, decoding))
}

fn read_formatter(
    session: &mut Session,
    options: &Options,
    class: Option<&str>,
    mut properties: BTreeMap<String, String>,
    compat: bool,
) -> anyhow::Result<Formatter> {
    if let Some(template) = options.value("format")? {
        options.conflict("format", &["formatter", "output"])?;
        return Formatter::from_template(template, properties, compat, &mut |warning| {
            session.warn(warning)
        });
    }
    if session.format() == Format::Json && class.is_none() {
        for key in [
            "key.deserializer",
            "value.deserializer",
            "headers.deserializer",
            "timestamp.format",
        ] {
            if properties.contains_key(key) {
                session.warn(format_args!(
                    "{key} has no effect on --output json, which prints records unchanged"
                ));
            }
        }
        return Ok(Formatter::Json);
    }
    if options.last("output") == Some("table") && options.has("output") {
        let text = "--output table is not supported for records; use --output json, or add columns \
                    with --formatter-property print.key=true";
        return Err(Usage::new(text).into());
    }
    // The share consumer does not define these flags.
    let has = |flag| !options.occurrences(&[flag]).is_empty();
    if has("verbose") {
        return Formatter::verbose(properties, &mut |warning| session.warn(warning));
    }
    if has("latest") {
        properties
            .entry("print.key".to_owned())
            .or_insert_with(|| "true".to_owned());
    }
    let formatter = Formatter::new(
        class.unwrap_or("DefaultMessageFormatter"),
        &properties,
        compat,
        &mut |warning| session.warn(warning),
    )?;
    Ok(formatter)
}
