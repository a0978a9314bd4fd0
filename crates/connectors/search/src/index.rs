//! Derives a topic's index or data stream name, and creates it with its mapping.

use hyper::Method;
use ottla_connect_api::{ConnectError, Result, Schema, Type};
use ottla_connector_kit::url::escape;
use ottla_wire::common::errors::escaped_excerpt;
use serde_json::{Value, json};

use crate::cluster::{Cluster, response_error};
use crate::forms::{self, Encoding, governs_new_fields};
use crate::mapping::mapping;
use crate::settings::{Naming, Settings};

const MAX_NAME_BYTES: usize = 255;
const MAX_NAMESPACE_BYTES: usize = 100;

/// Derives the index name as the Java connectors do. Rejects names that the server would treat as
/// an index list or pattern, because transforms can produce arbitrary topic names.
pub(crate) fn name(naming: &Naming, topic: &str) -> Result<String> {
    let cut = |text: &str, bytes| text[..text.floor_char_boundary(bytes)].to_owned();
    let default_name = || {
        let lower = cut(&topic.to_lowercase(), MAX_NAME_BYTES).replace(':', "_");
        let name = lower.strip_prefix(['-', '_', '+']).unwrap_or(&lower);
        if matches!(name, "." | "..") {
            name.replace('.', "dot")
        } else {
            name.to_owned()
        }
    };

    let name = match naming {
        Naming::Index => default_name(),
        Naming::Mapped(names) => names
            .iter()
            .find(|(mapped, _)| mapped == topic)
            .map_or_else(default_name, |(_, name)| name.clone()),
        Naming::Stream { prefix, namespace } => {
            prefix.clone()
                + &cut(
                    &namespace.replace("${topic}", &topic.to_lowercase()),
                    MAX_NAMESPACE_BYTES,
                )
        }
        Naming::TemplatedStream { prefix, .. } => prefix.clone() + &default_name(),
        Naming::Existing(names) => match names.iter().find(|(mapped, _)| mapped == topic) {
            Some((_, name)) => name.clone(),
            None => {
                return Err(ConnectError::config(format!(
                    "The topic {} is not mapped to a resource",
                    escaped_excerpt(topic)
                )));
            }
        },
    };

    let is_forbidden =
        |character: char| character.is_control() || "\\/*?\"<>|,#: ".contains(character);
    if name.is_empty()
        || name.contains(is_forbidden)
        || name.starts_with(['-', '_', '+'])
        || name == "."
        || name == ".."
    {
        let name = escaped_excerpt(&name);
        return Err(ConnectError::failed(format!(
            "\"{name}\" cannot be the name of an index; rename the topic with RegexRouter"
        )));
    }

    Ok(name)
}

/// Creates a missing index or data stream, and adds a mapping from `schema` if it has none.
pub(crate) async fn ensure_index(
    cluster: &mut Cluster,
    settings: &Settings,
    name: &str,
    schema: Option<&Schema>,
) -> Result<()> {
    let path = format!("/{}", escape(name));
    let found = cluster.call(Method::HEAD, &path, None).await?;
    match (found.status.as_u16(), &settings.naming) {
        (404, Naming::Existing(_)) => {
            return Err(ConnectError::failed(
                "the mapped resource does not exist, and is never created automatically",
            ));
        }
        (404, Naming::Index | Naming::Mapped(_)) => create(cluster, &path, None).await?,
        (404, naming) => {
            if let Naming::TemplatedStream {
                template,
                time_field,
                ..
            } = naming
            {
                let template = template
                    .clone()
                    .unwrap_or_else(|| format!("{name}-connector-data-stream-template"));
                create_template(cluster, &template, name, time_field).await?;
            }
            create(cluster, &format!("/_data_stream{path}"), None).await?;
        }
        _ if found.status.is_success() => {}
        _ => return Err(response_error(&found)),
    }

    let Some(schema) = schema.filter(|schema| matches!(schema.ty, Type::Struct(_))) else {
        return Ok(());
    };

    let path = format!("{path}/_mapping");
    let current = cluster.call(Method::GET, &path, None).await?;
    if !current.status.is_success() {
        return Err(response_error(&current));
    }

    // A new data stream already has a mapping for its timestamp field.
    let own_fields = usize::from(settings.is_stream);
    let is_mapped = |index: &Value| {
        let mappings = &index["mappings"];
        let fields = mappings["properties"]
            .as_object()
            .map_or(0, |fields| fields.len());
        fields > own_fields || governs_new_fields(mappings)
    };

    let current = current.json();
    let indexes = || {
        current
            .as_object()
            .into_iter()
            .flat_map(|indexes| indexes.values())
    };
    if indexes().any(is_mapped) {
        return Ok(());
    }

    let mut mapping = mapping(schema, settings.has_compact_maps);
    if let Some(fields) = mapping["properties"].as_object_mut() {
        fields.retain(|field, _| {
            indexes().all(|index| index["mappings"]["properties"][field].is_null())
        });
    }

    create(cluster, &path, Some(&mapping)).await
}

/// Chooses how to encode a schema's values for an index. With `may_map`, first adds missing
/// mappings for logical types, which dynamic mapping would get wrong.
pub(crate) async fn resolve_encoding(
    cluster: &mut Cluster,
    name: &str,
    schema: &Schema,
    may_map: bool,
) -> Result<Encoding> {
    if !forms::has_logical_types(schema) {
        return Ok(Encoding::Plain);
    }

    let path = format!("/{}/_mapping", escape(name));
    let current = cluster.call(Method::GET, &path, None).await?;
    if current.status == 403 {
        let advice = "so Debezium's dates and decimals keep the form that they have in the record; \
                      let the user read it";
        cluster
            .context
            .warn(&format!("Cannot read the mapping of {name}, {advice}"));
        return Ok(Encoding::Plain);
    } else if !current.status.is_success() {
        return Err(response_error(&current));
    }

    let current = current.json();
    let mapped: Vec<&Value> = current
        .as_object()
        .into_iter()
        .flat_map(|indexes| indexes.values())
        .map(|index| &index["mappings"])
        .collect();
    let mut choice = forms::choose_encoding(name, schema, &mapped, may_map);

    if let Some(missing) = &choice.missing {
        let reply = cluster.call(Method::PUT, &path, Some(missing)).await?;
        if reply.status == 403 {
            choice = forms::choose_encoding(name, schema, &mapped, false);
        } else if !reply.status.is_success() {
            return Err(response_error(&reply));
        }
    }

    if !choice.kept.is_empty() {
        let fields = escaped_excerpt(&choice.kept.join(", "));
        cluster.context.warn(&format!(
            "The mapping of {name} does not take {fields} as dates, times or numbers, so they keep \
             the form that they have in the record; to search them as what they are, delete the \
             index and reset the connector's offsets"
        ));
    }

    Ok(choice.form)
}

/// Creates the index template for a data stream, unless one of that name exists.
async fn create_template(
    cluster: &mut Cluster,
    template: &str,
    stream: &str,
    time_field: &str,
) -> Result<()> {
    let path = format!("/_index_template/{}", escape(template));
    let found = cluster.call(Method::HEAD, &path, None).await?;
    if found.status != 404 {
        return if found.status.is_success() {
            Ok(())
        } else {
            Err(response_error(&found))
        };
    }
    let body = json!({
        "index_patterns": [stream],
        "priority": 200,
        "data_stream": {"timestamp_field": {"name": time_field}},
    });
    create(cluster, &path, Some(&body)).await
}

/// Creates a resource, and tolerates another task having created it first.
async fn create(cluster: &mut Cluster, path: &str, body: Option<&Value>) -> Result<()> {
    let reply = cluster.call(Method::PUT, path, body).await?;
    match reply.status.is_success()
        || reply.json()["error"]["type"] == "resource_already_exists_exception"
    {
        true => Ok(()),
        false => Err(response_error(&reply)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_maps_to_exactly_one_index_or_fails() {
        for (topic, index) in [
            ("Shop.Orders", "shop.orders"),
            ("_all", "all"),
            ("..", "dotdot"),
            ("a:b", "a_b"),
        ] {
            assert_eq!(name(&Naming::Index, topic).unwrap(), index);
        }

        assert_eq!(name(&Naming::Index, &"ü".repeat(200)).unwrap().len(), 254);
        for topic in [
            "",
            "_",
            "__all",
            "a,b",
            "a*",
            "a/_doc",
            "a\"b",
            "a\nb",
            "<a-{now}>",
        ] {
            assert!(name(&Naming::Index, topic).is_err(), "{topic}");
        }

        let stream = Naming::Stream {
            prefix: "logs-app-".to_owned(),
            namespace: "${topic}".to_owned(),
        };
        assert_eq!(name(&stream, "Web").unwrap(), "logs-app-web");

        let mapped = Naming::Mapped(vec![("Web".to_owned(), "pages".to_owned())]);
        assert_eq!(
            ["Web", "Shop"].map(|topic| name(&mapped, topic).unwrap()),
            ["pages", "shop"]
        );
    }
}
