//! The subjects and Protobuf messages that a topic's records use, and examples of them.

use ottla_generator::{Generator, UnionEncoding};
use ottla_record_tools::readable::{self, Layout};
use ottla_schema::protobuf::{codec, outline};
use ottla_schema::{CodecOptions, SchemaType, limits};
use ottla_serdes_core::{Framed, RegisteredSchema, Registry, ResolvedSchema, SchemaId};
use ottla_wire::common::random::Random;

use crate::problem::Result;

#[derive(Default)]
pub(crate) struct RecordType {
    /// The subjects that have the record's schema.
    pub(crate) subjects: Vec<String>,
    pub(crate) message: Option<String>,
}

impl RecordType {
    /// Looks up the type of a key or value. `subject` selects the registry's context.
    pub(crate) async fn find(
        registry: &Registry,
        subject: &str,
        framed: Framed<'_>,
    ) -> Result<RecordType> {
        let messages = messages(registry, registry.schema(framed.id, Some(subject)).await?).await?;
        let path = framed
            .message(&mut [0; limits::DEPTH])
            .ok()
            .map(|(path, _)| path.to_vec());
        let usages = match framed.id {
            SchemaId::Id(id) => registry
                .usages(id, Some(subject), false)
                .await
                .unwrap_or_default(),
            SchemaId::Guid(_) => Vec::new(),
        };

        let message = messages
            .into_iter()
            .find(|(at, _)| Some(at) == path.as_ref())
            .map(|(_, name)| name);
        Ok(RecordType {
            subjects: usages.into_iter().map(|(subject, _)| subject).collect(),
            message,
        })
    }
}

/// Returns the indexes and names of a Protobuf schema's messages. Other schemas have none.
pub(crate) async fn messages(
    registry: &Registry,
    schema: RegisteredSchema,
) -> Result<Vec<(Vec<i32>, String)>> {
    if schema.schema.schema_type != SchemaType::Protobuf {
        return Ok(Vec::new());
    }
    Ok(outline::all_messages(
        &*registry.resolve(schema).await?.parse()?,
    ))
}

/// Returns an example as indented JSON, in the form in which the console displays records.
pub(crate) fn sample(resolved: &ResolvedSchema, message: Option<&str>) -> anyhow::Result<String> {
    let schema = resolved.parse()?;
    let mut bytes = Vec::new();
    let mut json = Vec::new();

    let codec = schema.codec(&CodecOptions {
        plain_json: true,
        message: message.map(str::to_owned),
        ..CodecOptions::default()
    })?;
    if schema.schema_type() == SchemaType::Protobuf {
        bytes = codec::sample(&outline::resolve_message_types(
            &*schema,
            codec.message_path(),
        )?);
    } else {
        let generator =
            Generator::from_schema(&*schema, &resolved.dependencies, UnionEncoding::Named);
        codec.encode(
            &generator
                .and_then(|mut generator| generator.record(&mut Random::new(1)))
                .map_err(anyhow::Error::msg)?,
            &mut bytes,
        )?;
    }

    codec.decode(&[], &bytes, &mut json)?;
    Ok(readable::render(&json, Layout::Indented))
}
