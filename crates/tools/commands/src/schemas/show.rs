//! `ottla schemas show` prints one schema. A pipe gets only the stored text, which is a valid file.
//! Rules and metadata are not part of that text, so a notice names them.

use std::io::Write;

use ottla_cli::args::join_names;
use ottla_cli::exit::{Exit, Failure};
use ottla_cli::output::{Format, Tone, paint, print_json, printable};
use ottla_cli::session::Session;
use ottla_operations::schemas::subjects::{fetch, ignore_not_found, ignore_unsupported, summary};
use ottla_serdes_core::Version;
use ottla_serdes_core::{Reference, RegisteredSchema, Registry, Rule, SchemaId, has_metadata};
use ottla_wire::protocol::error_code::ErrorCode;
use serde_json::{Value, json};

pub(super) enum Wanted {
    Version(String, Version),
    Id {
        id: SchemaId,
        /// The id as the user has written it.
        text: String,
        /// A subject that selects the context.
        subject: Option<String>,
    },
}

pub(super) async fn run(
    session: &mut Session,
    registry: &Registry,
    wanted: &Wanted,
    deleted: bool,
) -> anyhow::Result<Exit> {
    let schema = match wanted {
        Wanted::Id { id, text, subject } => {
            let unknown = || {
                Failure::new(format!(
                    "{} has no schema with the id {text}",
                    registry.url()
                ))
                .with_code(ErrorCode::ResourceNotFound)
            };
            ignore_not_found(registry.schema(*id, subject.as_deref()).await)?.ok_or_else(unknown)?
        }
        Wanted::Version(subject, version) => fetch(registry, subject, *version, deleted).await?,
    };

    if session.format() == Format::Plain {
        // The values stay out of the notice, because metadata can be secret.
        let mut more: Vec<String> = Rule::all(&schema.others)
            .map(|rule| format!("the rule {rule}"))
            .collect();
        more.extend(has_metadata(&schema.others).then(|| "metadata".to_owned()));
        if !more.is_empty() && !session.quiet() {
            session.warn(format_args!(
                "besides its text, this schema has {}; --output json shows all of it",
                join_names(more, "and")
            ));
        }
        writeln!(session.out, "{}", schema.schema.text.trim_end_matches('\n'))?;
        return Ok(Exit::SUCCESS);
    }

    let usages = match (wanted, schema.id) {
        (Wanted::Id { subject, .. }, Some(id)) => {
            ignore_unsupported(registry.usages(id, subject.as_deref(), deleted).await)?
                .unwrap_or_default()
        }
        _ => schema
            .subject
            .clone()
            .zip(schema.version)
            .into_iter()
            .collect(),
    };

    if session.format() == Format::Json {
        let mut result = summary(&schema);
        result["versions"] = usages
            .iter()
            .map(|(subject, version)| json!({"subject": subject, "version": version}))
            .collect();
        result["references"] = schema
            .schema
            .references
            .iter()
            .map(Reference::to_json)
            .collect();
        result["schema"] = Value::from(&*schema.schema.text);
        for (field, value) in schema.others {
            result[field] = value;
        }

        print_json(session, &result)?;
        return Ok(Exit::SUCCESS);
    }

    for (label, text) in summary_fields(&schema, &usages) {
        let label = paint(&format!("{label:<10}"), Tone::Quiet, session.color());
        writeln!(session.out, "{label} {}", printable(&text))?;
    }

    // A schema that cannot be parsed here is shown as it is stored.
    let stored = schema.schema.text.to_string();
    let text = registry
        .resolve(schema)
        .await
        .and_then(|resolved| resolved.parse())
        .map_or(stored, |parsed| parsed.pretty());
    writeln!(session.out, "\n{}", text.trim_end_matches('\n'))?;
    Ok(Exit::SUCCESS)
}

fn summary_fields(
    schema: &RegisteredSchema,
    usages: &[(String, i32)],
) -> Vec<(&'static str, String)> {
    let mut facts: Vec<_> = usages
        .iter()
        .map(|(subject, version)| ("Subject", format!("{subject}, version {version}")))
        .collect();
    facts.extend(schema.id.map(|id| ("Id", id.to_string())));
    facts.extend(schema.guid.map(|guid| ("GUID", guid.to_string())));
    facts.push(("Format", schema.schema.schema_type.to_string()));

    for Reference {
        name,
        subject,
        version,
    } in &schema.schema.references
    {
        facts.push((
            "Reference",
            format!("{name} is {subject}, version {version}"),
        ));
    }

    for (label, field) in [("Metadata", "metadata"), ("Rules", "ruleSet")] {
        facts.extend(
            schema
                .others
                .get(field)
                .filter(|value| !value.is_null())
                .map(|value| (label, value.to_string())),
        );
    }

    facts
}
