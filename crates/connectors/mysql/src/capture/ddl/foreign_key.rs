//! Parses foreign key definitions.

use ottla_connector_capture::TableId;

use super::tokens::{Parsed, Tokens};
use crate::capture::definition::{FkAction, ForeignKey};

/// Parses the clause after FOREIGN KEY. `name` is the CONSTRAINT name, or empty.
pub(super) fn foreign_key(tokens: &mut Tokens<'_>, mut name: String) -> Parsed<ForeignKey> {
    tokens.eat("IF NOT EXISTS");
    if !tokens.is_symbol('(') {
        let index = tokens.unqualified_name()?;
        // MySQL uses this name only for the index, while MariaDB also uses it for the constraint.
        if name.is_empty() && tokens.is_mariadb {
            name = index;
        }
    }
    let columns = columns(tokens)?;
    if !tokens.eat("REFERENCES") {
        return Err("a foreign key has no parent".to_owned());
    }
    parse_references(tokens, name, columns)
}

/// Parses the clause after REFERENCES. An unqualified parent table gets an empty database name.
pub(super) fn parse_references(
    tokens: &mut Tokens<'_>,
    name: String,
    own_columns: Vec<String>,
) -> Parsed<ForeignKey> {
    let (database, table) = tokens.qualified()?;
    let mut key = ForeignKey {
        name,
        columns: own_columns,
        parent: TableId::new(database.unwrap_or_default(), table),
        parent_columns: if tokens.is_symbol('(') {
            columns(tokens)?
        } else {
            Vec::new()
        },
        on_delete: FkAction::Nothing,
        on_update: FkAction::Nothing,
        may_be_ignored: false,
    };

    loop {
        if tokens.eat("MATCH") {
            tokens.skip();
        } else if tokens.eat("ON DELETE") {
            key.on_delete = parse_fk_action(tokens);
        } else if tokens.eat("ON UPDATE") {
            key.on_update = parse_fk_action(tokens);
        } else {
            return Ok(key);
        }
    }
}

fn columns(tokens: &mut Tokens<'_>) -> Parsed<Vec<String>> {
    tokens.expect_symbol('(')?;
    let mut columns = Vec::new();
    while columns.is_empty() || tokens.eat_symbol(',') {
        columns.push(tokens.name()?);
        tokens.skip_item();
    }
    tokens.expect_symbol(')').map(|()| columns)
}

/// InnoDB treats SET DEFAULT as RESTRICT.
fn parse_fk_action(tokens: &mut Tokens<'_>) -> FkAction {
    if tokens.eat("CASCADE") {
        return FkAction::Cascade;
    }
    if tokens.eat("SET NULL") {
        return FkAction::SetNull;
    }
    tokens.eat_any("SET NO");
    tokens.skip();
    FkAction::Nothing
}
