//! Snapshots the existing documents of collections.

use std::pin::Pin;
use std::sync::Arc;

use mongodb::bson::{Document, Timestamp};
use mongodb::error::Error;
use mongodb::{ClientSession, Collection, SessionCursor};
use ottla_connect_api::Result;

use crate::connection::Connection;
use crate::scope::Namespace;
use crate::stream::SizedDocument;

pub(crate) struct SnapshotDocument {
    pub(crate) namespace: Arc<Namespace>,
    pub(crate) read: SizedDocument,
    pub(crate) is_last: bool,
}

pub(crate) struct Copy {
    connection: Connection,
    session: ClientSession,
    /// The cursor batch size, or `None` for the server's default.
    batch_size: Option<u32>,
    /// The collections left to read, with their pipelines.
    waiting: std::vec::IntoIter<(Namespace, Vec<Document>)>,
    cursor: Option<(Arc<Namespace>, SessionCursor<Document>)>,
    /// One document of lookahead, to detect the last one.
    ahead: Option<(Arc<Namespace>, SizedDocument)>,
}

impl Copy {
    /// The snapshot includes all changes up to `time`, from which the change stream resumes.
    pub(crate) async fn new(
        connection: &Connection,
        collections: Vec<(Namespace, Vec<Document>)>,
        time: Option<Timestamp>,
        batch_size: Option<u32>,
    ) -> Result<Copy> {
        // A secondary may lag behind the member that issued the token, and must catch up first.
        let may_lag = connection.client.selection_criteria().is_some();
        let mut session = connection
            .call(
                connection
                    .client
                    .start_session()
                    .causal_consistency(may_lag),
            )
            .await?;

        if let Some(time) = time {
            session.advance_operation_time(time);
        }

        Ok(Copy {
            connection: connection.clone(),
            session,
            batch_size,
            waiting: collections.into_iter(),
            cursor: None,
            ahead: None,
        })
    }

    /// Returns the next document, or `None` after the last one.
    pub(crate) async fn next(&mut self) -> Result<Option<SnapshotDocument>> {
        if self.ahead.is_none() {
            self.ahead = self.read().await?;
        }
        let Some((namespace, read)) = self.ahead.take() else {
            return Ok(None);
        };
        self.ahead = self.read().await?;
        Ok(Some(SnapshotDocument {
            namespace,
            read,
            is_last: self.ahead.is_none(),
        }))
    }

    /// Returns the next document, moving on to the next collection when one is exhausted.
    async fn read(&mut self) -> Result<Option<(Arc<Namespace>, SizedDocument)>> {
        loop {
            if let Some((namespace, cursor)) = &mut self.cursor {
                if self
                    .connection
                    .call(cursor.advance(&mut self.session))
                    .await
                    .map_err(|error| error.context(&namespace))?
                {
                    return Ok(Some((
                        namespace.clone(),
                        SizedDocument::from_raw(cursor.current())
                            .map_err(|error| error.context(&namespace))?,
                    )));
                }
                self.cursor = None;
            }

            let Some((namespace, pipeline)) = self.waiting.next() else {
                return Ok(None);
            };
            let collection = self
                .connection
                .client
                .database(&namespace.database)
                .collection::<Document>(&namespace.collection);
            let query = aggregate(&collection, pipeline, self.batch_size, &mut self.session);
            let cursor = self
                .connection
                .call(query)
                .await
                .map_err(|error| error.context(&namespace))?;
            self.cursor = Some((namespace.into(), cursor));
        }
    }
}

/// Boxed, because the compiler cannot prove that callers of the driver's future are `Send`.
fn aggregate<'a>(
    collection: &'a Collection<Document>,
    pipeline: Vec<Document>,
    batch_size: Option<u32>,
    session: &'a mut ClientSession,
) -> Pin<Box<dyn Future<Output = Result<SessionCursor<Document>, Error>> + Send + 'a>> {
    let mut query = collection.aggregate(pipeline).allow_disk_use(true);
    if let Some(size) = batch_size {
        query = query.batch_size(size);
    }
    Box::pin(query.session(session).into_future())
}
