//! Locates a stored offset on the current server, or explains why changes would be lost.

use std::sync::Arc;

use ottla_connect_api::{ConnectError, Result};

use super::config::Settings;
use super::dump::{StartPosition, probe};
use super::offset::{Offset, file_number};
use super::server::{Server, ServerInfo};

/// Returns the start position, or the reason why the binlog cannot be resumed at the offset.
pub(super) async fn locate(
    settings: &Arc<Settings>,
    facts: &Arc<ServerInfo>,
    server: &mut Server,
    stored: &Offset,
) -> Result<Result<StartPosition, String>> {
    let mut offset = Offset {
        gtids: stored.gtids.clone().filter(|_| facts.has_gtids),
        ..stored.clone()
    };
    let files = server.files().await?;
    let size = files
        .iter()
        .find(|(name, _)| *name == offset.file)
        .map(|(_, size)| *size);
    let is_purged = files
        .first()
        .is_some_and(|(oldest, _)| file_number(oldest) > file_number(&offset.file));
    // The server that the offset is from, if that is not this one.
    let other_origin = offset
        .origin
        .as_ref()
        .filter(|origin| **origin != facts.origin);

    // A server reuses GTIDs after a reset, so on the same server only the file is reliable.
    let by_gtids = offset
        .gtids
        .as_ref()
        .is_some_and(|gtids| match other_origin {
            Some(_) => !gtids.is_empty(),
            None => offset.origin.is_none() || is_purged,
        });

    if let Some(gtids) = offset.gtids.as_ref().filter(|_| by_gtids) {
        if !server
            .end(facts)
            .await?
            .gtids
            .is_some_and(|present| gtids.is_within(&present))
        {
            return Ok(Err(format!(
                "it lacks some of the transactions {gtids}, so it is another server or has been \
                 reset"
            )));
        }
    } else if let Some(other_origin) = other_origin {
        return Ok(Err(format!(
            "it is another server, {} and not {other_origin}, and there are no GTIDs to locate the \
             position",
            facts.origin
        )));
    } else if is_purged {
        return Ok(Err("that file has been purged".to_owned()));
    } else if size.is_none_or(|size| size < offset.pos) {
        return Ok(Err(
            "its binlog ends before the offset, so it is another server or has been reset"
                .to_owned(),
        ));
    }

    if other_origin.is_some() && offset.event > 0 {
        // A different server may have split the transaction's rows into different events.
        let problem = format!(
            "another server answers, and the offset {offset} is in the middle of a transaction"
        );
        if settings.context.exactly_once {
            return Err(ConnectError::failed(format!(
                "{problem}: remove event and row from the offset to repeat that transaction"
            )));
        }

        settings
            .context
            .warn(&format!("{problem}, which is repeated"));
        offset.event = 0;
        offset.row = 0;
    }

    let start = StartPosition { offset, by_gtids };
    Ok(match probe(settings, facts, &start).await? {
        Err(reason) if is_purged && start.offset.origin.as_ref() == Some(&facts.origin) => {
            Err(format!("that file has been purged: {reason}"))
        }
        Err(reason) => Err(reason),
        Ok(created)
            if !by_gtids
                && start
                    .offset
                    .file_created
                    .is_some_and(|known| known != created) =>
        {
            Err(
                "its file of that name is another one, so it is another server or has been reset"
                    .to_owned(),
            )
        }
        Ok(_) => Ok(start),
    })
}
