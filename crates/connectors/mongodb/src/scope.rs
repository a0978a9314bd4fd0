//! A source's scope (deployment, database or collection), and the collections in it.

use std::fmt::{self, Display};

use mongodb::bson::{Document, doc};
use ottla_connect_api::Result;

use crate::connection::Connection;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Namespace {
    pub(crate) database: String,
    pub(crate) collection: String,
}

impl Namespace {
    pub(crate) fn new(database: &str, collection: &str) -> Namespace {
        Namespace {
            database: database.to_owned(),
            collection: collection.to_owned(),
        }
    }

    /// Reads `DATABASE.COLLECTION`. Only a collection's name can have dots.
    pub(crate) fn parse(name: &str) -> Option<Namespace> {
        let (database, collection) = name
            .split_once('.')
            .filter(|(database, collection)| !database.is_empty() && !collection.is_empty())?;
        Some(Namespace::new(database, collection))
    }

    /// Parses a change event's `ns` or `to` field.
    pub(crate) fn from_event(event: &Document, field: &str) -> Option<Namespace> {
        let parts = event.get_document(field).ok()?;
        Some(Namespace::new(
            parts.get_str("db").ok()?,
            parts.get_str("coll").ok()?,
        ))
    }
}

impl Display for Namespace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.database, self.collection)
    }
}

#[derive(Clone)]
pub(crate) enum Scope {
    Deployment,
    Database(String),
    Collection(Namespace),
}

/// Change streams leave out these databases.
const SYSTEM_DATABASES: [&str; 3] = ["admin", "config", "local"];

impl Scope {
    pub(crate) fn includes(&self, namespace: &Namespace) -> bool {
        let is_inside = match self {
            Scope::Deployment => true,
            Scope::Database(database) => *database == namespace.database,
            Scope::Collection(own) => own == namespace,
        };
        is_inside
            && !SYSTEM_DATABASES.contains(&namespace.database.as_str())
            && !namespace.collection.starts_with("system.")
    }

    pub(crate) async fn databases(&self, connection: &Connection) -> Result<Vec<String>> {
        let mut databases = match self {
            Scope::Deployment => {
                connection
                    .call(connection.client.list_database_names())
                    .await?
            }
            Scope::Database(database) => vec![database.clone()],
            Scope::Collection(own) => vec![own.database.clone()],
        };
        databases.retain(|name| !SYSTEM_DATABASES.contains(&name.as_str()));
        Ok(databases)
    }

    /// Lists a database's namespaces of one kind: `collection`, `view` or `timeseries`. A
    /// single-collection scope skips the listing, for which the user may lack permission.
    pub(crate) async fn list(
        &self,
        connection: &Connection,
        database: &str,
        kind: &str,
    ) -> Result<Vec<Namespace>> {
        if let Scope::Collection(own) = self {
            return Ok(Vec::from_iter((kind == "collection").then(|| own.clone())));
        }
        let names = connection
            .call(
                connection
                    .client
                    .database(database)
                    .list_collection_names()
                    .filter(doc! {"type": kind}),
            )
            .await?;
        Ok(names
            .iter()
            .map(|name| Namespace::new(database, name))
            .filter(|namespace| self.includes(namespace))
            .collect())
    }
}

impl Display for Scope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Scope::Deployment => f.write_str("*.*"),
            Scope::Database(database) => write!(f, "{database}.*"),
            Scope::Collection(namespace) => namespace.fmt(f),
        }
    }
}
