//! Computes the catalog change of a new or replayed statement, from the catalog alone.

pub(crate) mod change;
pub(crate) mod create;
pub(crate) mod defaults;
mod derive;
mod maintain;
pub(crate) mod upgrade;
pub(crate) mod with_clause;

use ottla_sql_language::ast::{Identifier, Statement};
use ottla_sql_language::{SqlError, SqlResult, quoted};

use self::change::{CatalogChange, StatementEnv};
use self::maintain::QueryAction;
use crate::wording::lowercase_kind;

pub(crate) fn plan_change(
    statement: &Statement,
    situation: StatementEnv<'_>,
) -> SqlResult<CatalogChange> {
    let catalog = situation.catalog;
    match statement {
        Statement::CreateSource(source) => {
            create::plan_create(source, situation).map_err(|error| error.at(source.name.place))
        }
        Statement::CreateAsSelect(create) => {
            derive::create(create, situation).map_err(|error| error.at(create.name.place))
        }
        Statement::InsertInto(insert) => {
            derive::insert(insert, situation).map_err(|error| error.at(insert.target.place))
        }
        Statement::DropSource {
            kind,
            name,
            if_exists,
            delete_topic,
        } => maintain::drop_source(*kind, name, *if_exists, *delete_topic, catalog),
        Statement::AlterSource { kind, name, add } => maintain::alter(*kind, name, add, situation),
        Statement::CreateType {
            name,
            sql_type,
            if_not_exists,
        } => maintain::create_type(name, sql_type, *if_not_exists, catalog),
        Statement::DropType { name, if_exists } => maintain::drop_type(name, *if_exists, catalog),
        Statement::Terminate(id) => {
            maintain::control_queries(QueryAction::Terminate, id.as_ref(), catalog)
        }
        Statement::Pause(id) => maintain::control_queries(QueryAction::Pause, id.as_ref(), catalog),
        Statement::Resume(id) => {
            maintain::control_queries(QueryAction::Resume, id.as_ref(), catalog)
        }
        _ => Err(SqlError::new("Statement not executable")),
    }
}

/// Returns the statement's record key in the command topic.
pub(crate) fn command_id(statement: &Statement) -> String {
    let query = |id: &Option<Identifier>| {
        id.as_ref()
            .map_or("ALL".to_owned(), |id| id.name.to_string())
    };
    let (kind, entity, action) = match statement {
        Statement::CreateSource(create) => (
            lowercase_kind(create.kind),
            quoted(&create.name.name),
            "create",
        ),
        Statement::CreateAsSelect(create) => (
            lowercase_kind(create.kind),
            quoted(&create.name.name),
            "create",
        ),
        Statement::InsertInto(insert) => ("stream", quoted(&insert.target.name), "create"),
        Statement::DropSource { kind, name, .. } => {
            (lowercase_kind(*kind), name.name.to_string(), "drop")
        }
        Statement::AlterSource { kind, name, .. } => {
            (lowercase_kind(*kind), name.name.to_string(), "alter")
        }
        Statement::CreateType { name, .. } => ("type", name.name.to_string(), "create"),
        Statement::DropType { name, .. } => ("type", name.name.to_string(), "drop"),
        Statement::Pause(id) => ("pause", query(id), "execute"),
        Statement::Resume(id) => ("resume", query(id), "execute"),
        Statement::Terminate(id) => ("terminate", query(id), "execute"),
        _ => ("cluster", String::new(), "execute"),
    };

    format!("{kind}/{entity}/{action}")
}
