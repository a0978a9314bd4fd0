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
use super::formatter::{self, Formatter};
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
    if search.flag().is_some() {
        // The formatter prints the warnings about the deserializers.
        let deserializers = formatter::named_deserializers(&properties, kafka_quirks, &mut |_| {})?;
        searched = search.set_deserializers(deserializers)?;
    }

    // The share consumer does not define `--verbose` and `--latest`.
    let has = |flag| !options.occurrences(&[flag]).is_empty();
    let is_json = session.format() == Format::Json;
    let warn = &mut |warning: String| session.warn(warning);
    let mut formatter = if let Some(template) = options.value("format")? {
        options.conflict("format", &["formatter", "output"])?;
        Formatter::from_template(template, properties, kafka_quirks, warn)?
    } else if is_json && class.is_none() {
        for key in properties.keys() {
            warn(format!(
                "{key} has no effect on --output json, which prints records unchanged"
            ));
        }
        Formatter::Json
    } else if has("verbose") {
        Formatter::verbose(properties, warn)?
    } else {
        if has("latest") {
            properties
                .entry("print.key".to_owned())
                .or_insert_with(|| "true".to_owned());
        }
        let class = class.unwrap_or("DefaultMessageFormatter");
        Formatter::new(class, &properties, kafka_quirks, warn)?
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
        decode: match options.last("decode") {
            Some("always") => Decode::Always,
            Some("never") => Decode::Never,
            _ => Decode::Auto,
        },
        files: SchemaFiles::from_options(options)?,
        printed: [
            prints_key || options.has("filter-key"),
            (prints_value && !search.has_selection()) || options.has("filter-value"),
        ],
        searched,
        connection: options.connection(),
        has_url_property: client_properties
            .iter()
            .any(|(_, pair)| pair.starts_with(URL)),
    };
    let decoders = settings.build_decoders(session, &request, &mut formatter)?;
    search.decoding = decoders.searched;
    let mut decoding = decoders.printed;
    if skips_errors && let Some(decoding) = &mut decoding {
        decoding.skip_errors();
    }

    if mode.pretty_prints && session.format() == Format::Table {
        formatter.enable_pretty_output(session.color(), session.terminals.stdout);
    }
    Ok((formatter, decoding))
}
