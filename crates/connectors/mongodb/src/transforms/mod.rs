//! Debezium's transforms for the events of its MongoDB connector, whose documents are JSON text.

mod extract;
mod outbox;
mod structs;
#[cfg(test)]
mod tests;

use mongodb::bson::{Bson, Document};
use ottla_connect_api::{ConnectError, Factory, Plugin, Properties, Result, Transformation, Value};

use crate::documents::parse;

pub(crate) fn plugins() -> [Plugin; 2] {
    [
        Plugin::transformation(
            "io.debezium.connector.mongodb.transforms.ExtractNewDocumentState",
            extract::config_def,
            |config| Ok(Box::new(extract::ExtractNewDocumentState::new(config)?)),
        ),
        Plugin::transformation(
            "io.debezium.connector.mongodb.transforms.outbox.MongoEventRouter",
            outbox::config_def,
            |config| Ok(Box::new(outbox::MongoEventRouter::new(config)?)),
        ),
    ]
}

/// Creates the transform `class` from `plugins`.
fn delegate(
    plugins: &[Plugin],
    class: &str,
    properties: &Properties,
) -> Result<Box<dyn Transformation>> {
    match plugins
        .iter()
        .map(Plugin::facts)
        .find(|plugin| plugin.class == class)
        .map(|plugin| (plugin.config_def, &plugin.factory))
    {
        Some((config_def, Factory::Transformation(make))) => make(&config_def().parse(properties)?),
        _ => Err(ConnectError::config(format!("this build lacks {class}"))),
    }
}

/// Parses the JSON document in an event field. Returns `None` if the field is null.
fn document(field: Option<&Value>) -> Result<Option<Document>> {
    match field {
        None | Some(Value::Null) => Ok(None),
        Some(Value::String(text)) => match parse(text)? {
            Bson::Document(document) => Ok(Some(document)),
            _ => Err(ConnectError::data("the event's JSON is not a document")),
        },
        Some(_) => Err(ConnectError::config(
            "the event is not MongoDB's; use ExtractNewRecordState or EventRouter for it",
        )),
    }
}

/// Returns an event's collection name, falling back to the topic name.
fn collection_of(event: &Value, topic: &str) -> String {
    let name = |field: &str| event.get("source")?.get(field)?.as_str();
    name("db").zip(name("collection")).map_or_else(
        || topic.to_owned(),
        |(database, collection)| format!("{database}.{collection}"),
    )
}
