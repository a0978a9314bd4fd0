//! A publication's row filter and column list for a table. Snapshots apply them too, or they would
//! emit unpublished data that no later change would correct.

use ottla_connect_api::Result;

use super::catalog::{self, Attribute};
use super::config::Settings;
use super::session::{Session, literal};

#[derive(Default)]
pub(super) struct PublicationFilter {
    /// The condition after `WHERE`.
    pub(super) filter: Option<String>,
    /// The published columns. Empty means all columns.
    columns: Vec<String>,
    /// The columns of `REPLICA IDENTITY USING INDEX`.
    identity: Vec<String>,
}

impl PublicationFilter {
    /// `oid` is the table that changes are published under. The server ignores filters on its
    /// partitions and parents, and on tables whose whole schema is published.
    pub(super) async fn read(
        session: &mut Session,
        settings: &Settings,
        oid: i64,
    ) -> Result<PublicationFilter> {
        if settings.config.string("snapshot.mode") == "initial_only"
            || catalog::version(session).await? < 150_000
        {
            return Ok(PublicationFilter::default());
        }

        let query = format!(
            "SELECT pg_get_expr(prqual, prrelid), CASE WHEN attnum = ANY (prattrs::int2[]) \
             THEN attname END,
               (SELECT attname FROM pg_index WHERE indrelid = attrelid AND indisreplident \
               AND attnum = ANY (indkey[0:indnkeyatts - 1]))
             FROM pg_publication p JOIN pg_publication_rel ON prpubid = p.oid JOIN pg_class c \
             ON c.oid = prrelid
               LEFT JOIN pg_attribute ON attrelid = prrelid AND attnum > 0
             WHERE pubname = {} AND prrelid = {oid}
               AND NOT EXISTS (SELECT FROM pg_publication_namespace WHERE pnpubid = p.oid \
               AND pnnspid = relnamespace)",
            literal(settings.publication())
        );

        let rows = session.query(&query).await?;
        let texts = |column| {
            rows.iter()
                .map(move |row| row.text(column).to_owned())
                .filter(|text| !text.is_empty())
        };
        Ok(PublicationFilter {
            filter: texts(0).next(),
            columns: texts(1).collect(),
            identity: texts(2).collect(),
        })
    }

    /// Uses the replica identity as the key if the column list includes it but not the table's key.
    /// Streamed changes use that key, and would otherwise never match the snapshot's rows.
    pub(super) fn choose_key(&self, attributes: &mut [Attribute]) {
        let lacks_key = attributes.iter().any(|attribute| {
            attribute.key_position.is_some() && !self.columns.contains(&attribute.name)
        });
        if lacks_key
            && !self.identity.is_empty()
            && self.identity.iter().all(|name| self.columns.contains(name))
        {
            for attribute in attributes {
                attribute.key_position = self.identity.contains(&attribute.name).then_some(1);
            }
        }
    }

    /// Key columns are always kept, because nothing else identifies the rows.
    pub(super) fn keeps(&self, attribute: &Attribute) -> bool {
        self.columns.is_empty()
            || attribute.key_position.is_some()
            || self.columns.contains(&attribute.name)
    }
}
