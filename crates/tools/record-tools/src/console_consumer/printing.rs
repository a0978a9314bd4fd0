//! Parses the output options shared by the console consumer and the console share consumer.

use std::collections::BTreeMap;

use ottla_cli::args::Options;
use ottla_cli::connect;
use ottla_cli::exit::Usage;
use ottla_cli::output::Format;
use ottla_cli::session::Session;
use ottla_schema::SchemaType;
use ottla_serdes_core::URL;

use super::client_properties::{parse_properties, resolve_renamed_option};
use super::decoding::RecordDecoder;
use super::formatter::{self, Formatter, JsonLines, PROPERTY_NAMES};
use super::mode::Mode;
use super::schemas::{Decode, DecodingRequest, Settings};
use super::search::Search;
use crate::formats::SchemaFiles;
use crate::schema_options;

/// Returns the formatter and decoder that the options select, and configures the search to match.
/// `confluent_format` is the schema type if the default formatter is Confluent's.
pub(crate) fn parse_output_options(
    session: &mut Session,
    options: &Options,
    confluent_format: Option<SchemaType>,
    skips_errors: bool,
    search: &mut Search,
) -> anyhow::Result<(Formatter, Option<Box<RecordDecoder>>)> {
    let mode = Mode::of(session);

    // The deserializer flags override the file, and `--formatter-property` overrides both.
    let property_option =
        resolve_renamed_option(session, options, "property", "formatter-property")?;
    let mut properties: BTreeMap<String, String> = match options.value("formatter-config")? {
        Some(path) => connect::properties_file(session, path)?,
        None => BTreeMap::new(),
    };

    for part in ["key", "value", "headers"] {
        let class = options.value(&format!("{part}-deserializer"))?;
        if let Some(class) = class.filter(|class| !class.is_empty()) {
            properties.insert(format!("{part}.deserializer"), class.to_owned());
        }
    }
    properties.extend(parse_properties(&options.values(property_option)));

    let mut class = options.value("formatter")?;
    let confluent_format = match class {
        Some(class) => schema_options::format_of_class(class, "Formatter"),
        None => confluent_format,
    };
    let settings = Settings::extract(&mut properties, confluent_format, mode)?;

    // Confluent's formatters use the default formatter's columns, without Kafka's quirks.
    let kafka_quirks = mode.kafka_formatters && confluent_format.is_none();
    if class.is_some() && confluent_format.is_some() {
        class = Some("DefaultMessageFormatter");
    }

    // `searched` has one flag for the key and one for the value.
    let mut searched = [false; 2];
    let is_json = session.format() == Format::Json && class.is_none() && !options.has("format");
    search.is_exported = is_json;
    if !is_json && !options.has("output") {
        session.omit_json_error();
    }

    if search.flag().is_some() {
        // The formatter prints the warnings about the deserializers.
        let deserializers = formatter::named_deserializers(&properties, kafka_quirks, &mut |_| {})?;
        searched = search.set_deserializers(deserializers)?;
    }

    // The share consumer does not define `--verbose`, `--latest` and `--remote`.
    let has = |flag| !options.occurrences(&[flag]).is_empty();
    let decode = match options.last("decode") {
        Some("always") => Decode::Always,
        Some("never") => Decode::Never,
        _ => Decode::Auto,
    };

    // Kafka's formatters and their properties say exactly what is printed.
    let is_pretty = mode.pretty_prints && session.format() == Format::Table;
    let may_add_metadata = is_pretty
        && class.is_none()
        && confluent_format.is_none()
        && !PROPERTY_NAMES
            .iter()
            .any(|name| properties.contains_key(*name));
    let is_table = may_add_metadata && options.last("output") == Some("table");
    let has_headings = may_add_metadata && options.is_short() && !search.has_selection();

    let screen_width = session.width();
    let warn = &mut |warning: String| session.warn(warning);
    let mut formatter = if let Some(template) = options.value("format")? {
        options.conflict("format", &["formatter", "output"])?;
        Formatter::from_template(template, properties, kafka_quirks, warn)?
    } else if is_json {
        let is_used =
            |key: &&String| matches!(key.as_str(), "key.deserializer" | "value.deserializer");
        for key in properties.keys().filter(|key| !is_used(key)) {
            warn(format!("{key} has no effect on --output json"));
        }

        let decodes_all = decode == Decode::Always;
        let selects_json = search.has_selection() && !options.has("raw-output");
        Formatter::Json(JsonLines {
            deserializers: formatter::named_deserializers(&properties, kafka_quirks, warn)?,
            keeps_bytes: decode == Decode::Never,
            embeds: [decodes_all, decodes_all || selects_json],
        })
    } else if has("verbose") {
        Formatter::verbose(properties, warn)?
    } else {
        if has("latest") {
            properties
                .entry("print.key".to_owned())
                .or_insert_with(|| "true".to_owned());
        }
        let class = class.unwrap_or("DefaultMessageFormatter");
        let formatter = Formatter::new(class, &properties, kafka_quirks, warn)?;

        if is_table {
            formatter.into_table(screen_width)
        } else if has_headings {
            formatter.with_heading(screen_width)
        } else {
            formatter
        }
    };

    let [prints_key, prints_value] = formatter.printed();
    if search.has_selection() && !prints_value {
        return Err(Usage::new(
            "--select replaces the value, but values are not printed with these options",
        )
        .into());
    }

    let client_properties = options.occurrences(&["command-property", "consumer-property"]);
    let request = DecodingRequest {
        decode,
        files: SchemaFiles::from_options(options)?,
        printed: [prints_key, prints_value && !search.has_selection()],
        filtered: [options.has("filter-key"), options.has("filter-value")],
        searched,
        connection: options.connection(),
        has_url_property: client_properties
            .iter()
            .any(|(_, pair)| pair.starts_with(URL)),
        is_short: options.is_short(),
        is_remote: has("remote"),
    };
    let decoders = settings.build_decoders(session, &request, &mut formatter)?;
    search.decoding = decoders.searched;
    let mut decoding = decoders.printed;
    if skips_errors && let Some(decoding) = &mut decoding {
        decoding.skip_errors();
    }

    if is_pretty {
        formatter.enable_pretty_output(session.color(), session.terminals.stdout);
    }
    Ok((formatter, decoding))
}
