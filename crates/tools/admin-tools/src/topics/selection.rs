//! Finds the topics that a request selects.

use ottla_cli::select::{self, Candidate, Selection};
use ottla_cli::session::Session;
use ottla_client_core::ClientError;
use ottla_client_core::admin::Admin;

use super::request::{Selector, Wanted};

/// Lists all topics of the cluster.
pub(crate) async fn candidates(
    session: &Session,
    admin: &Admin,
) -> Result<Vec<Candidate>, ClientError> {
    let listings = session
        .with_progress("Listing topics", admin.list_topics())
        .await?;

    Ok(listings
        .into_iter()
        .map(|listing| Candidate {
            name: listing.name,
            internal: listing.is_internal,
        })
        .collect())
}

/// Returns all topics, and the selected ones. None is missing if the selector allows that.
pub(super) async fn select_topics(
    session: &Session,
    admin: &Admin,
    selector: &Selector,
) -> anyhow::Result<(Vec<Candidate>, Selection)> {
    let all = candidates(session, admin).await?;

    let exclude_internal = selector.exclude_internal;
    let mut selection = match &selector.wanted {
        Wanted::Topics(texts, rule) => select::select_by(&all, texts, exclude_internal, *rule)?,
        Wanted::Include(expression) => {
            select::include(&all, expression, exclude_internal, selector.may_be_missing)?
        }
    };
    if selector.may_be_missing {
        selection.missing.clear();
    }
    Ok((all, selection))
}
