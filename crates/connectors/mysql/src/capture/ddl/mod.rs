//! Parses the binlog's SQL statements, as far as they affect tables.
//!
//! The server has already accepted each statement, so this parser does no validation. It skips only
//! syntax known to be irrelevant, and reports the affected table if parsing fails.

mod column;
mod foreign_key;
mod literal;
mod table;
mod tokens;

use ottla_connector_capture::TableId;

pub(super) use self::table::{Changes, NewColumn, Place};
pub(super) use self::tokens::Parsed;
use self::tokens::{STRICT, Token, Tokens};

/// A SQL statement, with the session state needed to interpret it.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Sql {
    pub(super) text: String,
    /// The session's database, or an empty string.
    pub(super) database: String,
    pub(super) sql_mode: u64,
    /// The session's `character_set_server`.
    pub(super) charset: Option<String>,
    /// Whether this may copy a temporary table. MariaDB logs such a copy without its character set,
    /// which row events also omit by default.
    pub(super) may_copy_temporary: bool,
    /// The session's `time_zone`, if the statement has used one other than UTC.
    pub(super) time_zone: Option<String>,
    pub(super) outcome: CreateOutcome,
    /// Whether the text is SHOW CREATE TABLE output.
    pub(super) is_shown: bool,
}

/// The effect of a CREATE … IF NOT EXISTS, which may be logged even as a no-op.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum CreateOutcome {
    /// Not recorded, as in histories written by Debezium or older releases.
    #[default]
    Untold,
    Made,
    Uncertain,
}

/// What ALTER TABLE does to a second table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PartitionMove {
    /// The table swaps its rows with a partition.
    Exchanged,
    /// The table is created from a partition.
    Made,
    /// The table becomes a partition.
    Absorbed,
}

impl Sql {
    pub(super) fn new(database: &str, text: impl Into<String>) -> Sql {
        Sql {
            text: text.into(),
            database: database.to_owned(),
            ..Sql::default()
        }
    }
}

pub(super) enum CreateTableBody {
    Changes(Parsed<Box<Changes>>),
    Like(TableId),
    /// CREATE TABLE … SELECT, whose rows are not in the binlog.
    Query,
    Sequence,
}

pub(super) enum Statement {
    /// `condition` is set only with IF NOT EXISTS. `replaces` means OR REPLACE.
    CreateDatabase {
        name: String,
        charset: Option<String>,
        condition: Option<CreateOutcome>,
        replaces: bool,
    },
    AlterDatabase {
        name: String,
        charset: Option<String>,
    },
    DropDatabase(String),
    CreateTable {
        table: TableId,
        body: CreateTableBody,
        condition: Option<CreateOutcome>,
    },
    AlterTable {
        table: TableId,
        changes: Parsed<Box<Changes>>,
        new_name: Option<TableId>,
        partner: Option<(PartitionMove, TableId)>,
        /// Whether it has IF EXISTS.
        is_conditional: bool,
    },
    RenameTables(Vec<(TableId, TableId)>),
    DropTables(Vec<TableId>),
    Truncate(TableId),
    /// The first statement of a snapshot, which names the server's character set.
    SetCharset(String),
    /// USE, or a statement about a view. It is reported, and changes nothing.
    Remark,
    /// A statement-based write without row events. Holds the possibly affected tables.
    Write(Vec<TableId>),
    Savepoint(String),
    RollbackTo(String),
    Other,
}

impl Statement {
    /// Returns the tables whose definitions this statement changes.
    pub(super) fn tables(&self) -> Vec<&TableId> {
        match self {
            Statement::CreateTable { table, .. } => vec![table],
            Statement::AlterTable {
                table,
                new_name,
                partner,
                ..
            } => [table]
                .into_iter()
                .chain(new_name)
                .chain(partner.iter().map(|(_, partner)| partner))
                .collect(),
            Statement::RenameTables(pairs) => {
                pairs.iter().flat_map(|(old, new)| [old, new]).collect()
            }
            Statement::DropTables(tables) => tables.iter().collect(),
            _ => Vec::new(),
        }
    }

    /// Returns whether this is a CREATE … IF NOT EXISTS that may have been a no-op.
    pub(super) fn may_be_noop(&self) -> bool {
        match self {
            Statement::CreateTable { condition, .. }
            | Statement::CreateDatabase { condition, .. } => {
                *condition == Some(CreateOutcome::Uncertain)
            }
            _ => false,
        }
    }

    /// Returns the database whose definition this statement changes.
    pub(super) fn database(&self) -> Option<&str> {
        match self {
            Statement::CreateDatabase { name, .. }
            | Statement::AlterDatabase { name, .. }
            | Statement::DropDatabase(name) => Some(name),
            _ => None,
        }
    }
}

/// Normalizes a table or database name. `folds` is `lower_case_table_names`.
pub(super) fn fold_case(name: &str, folds: bool) -> String {
    if folds {
        name.to_lowercase()
    } else {
        name.to_owned()
    }
}

/// Fails only if the statement may change a table that cannot be identified.
pub(super) fn parse(sql: &Sql, folds: bool, is_mariadb: bool) -> Parsed<Statement> {
    let mut tokens = Tokens::new(&sql.text, sql.sql_mode, is_mariadb);
    tokens.is_shown = sql.is_shown;
    let mut statement = Parser {
        tokens,
        sql,
        folds,
        is_strict: sql.sql_mode & STRICT != 0,
    }
    .statement()?;

    if let Statement::CreateTable {
        body: CreateTableBody::Changes(changes),
        ..
    } = &mut statement
    {
        let lacks_charset =
            |new: &NewColumn| new.column.kind.has_charset() && new.column.charset.is_none();
        if sql.may_copy_temporary
            && changes.as_ref().is_ok_and(|changes| {
                changes.charset.is_none() && changes.columns.iter().any(lacks_charset)
            })
        {
            *changes =
                Err("it copies a temporary table, whose character set it leaves out".to_owned());
        }
    }

    Ok(statement)
}

/// Returns the UTC offset in seconds of a zone such as `+05:30`, or `None` for a named one.
fn zone_offset_seconds(zone: &str) -> Option<i64> {
    let (hours, minutes) = zone.strip_prefix(['+', '-'])?.split_once(':')?;
    let seconds =
        i64::from(hours.parse::<u8>().ok()?) * 3600 + i64::from(minutes.parse::<u8>().ok()?) * 60;
    Some(if zone.starts_with('-') {
        -seconds
    } else {
        seconds
    })
}

struct Parser<'a> {
    tokens: Tokens<'a>,
    sql: &'a Sql,
    folds: bool,
    is_strict: bool,
}

impl Parser<'_> {
    fn id(&self, (database, name): (Option<String>, String)) -> TableId {
        TableId::new(
            fold_case(
                database.as_deref().unwrap_or(&self.sql.database),
                self.folds,
            ),
            fold_case(&name, self.folds),
        )
    }

    fn table(&mut self) -> Parsed<TableId> {
        let name = self.tokens.qualified()?;
        // MariaDB allows a timeout after the name.
        if self.tokens.eat("WAIT") || self.tokens.is_any("NOWAIT") {
            self.tokens.skip();
        }
        Ok(self.id(name))
    }

    fn condition(&mut self) -> Option<CreateOutcome> {
        self.tokens.eat("IF NOT EXISTS").then_some(self.sql.outcome)
    }

    /// Adds the session's time zone and strictness to `changes`, and qualifies foreign key parents.
    fn apply_session_state(&self, table: &TableId, mut changes: Changes) -> Box<Changes> {
        changes.zone = self
            .sql
            .time_zone
            .as_deref()
            .map_or(Some(0), zone_offset_seconds);
        changes.is_strict = self.is_strict;
        for key in &mut changes.foreign_keys {
            let database = Some(&key.parent.namespace)
                .filter(|name| !name.is_empty())
                .unwrap_or(&table.namespace);
            key.parent = self.id((Some(database.clone()), key.parent.name.clone()));
        }
        Box::new(changes)
    }

    fn skip_to(&mut self, keywords: &str) {
        while self.tokens.peek().is_some() && !self.tokens.eat_any(keywords) {
            self.tokens.skip();
        }
    }

    fn statement(&mut self) -> Parsed<Statement> {
        if self.tokens.eat("SET STATEMENT") {
            // The statement may have an sql_mode of its own.
            self.is_strict = false;
            self.skip_to("FOR");
        }

        let Some(Token::Word(verb)) = self.tokens.take() else {
            return Ok(Statement::Other);
        };
        Ok(match verb.to_ascii_uppercase().as_str() {
            "CREATE" => self.create()?,
            "ALTER" => self.alter()?,
            "DROP" => self.drop()?,
            "RENAME" if self.tokens.eat_any("TABLE TABLES") => {
                self.tokens.eat("IF EXISTS");
                let mut pairs = Vec::new();
                while pairs.is_empty() || self.tokens.eat_symbol(',') {
                    let old = self.table()?;
                    self.tokens.eat("TO");
                    pairs.push((old, self.table()?));
                }
                Statement::RenameTables(pairs)
            }
            "TRUNCATE" => {
                self.tokens.eat("TABLE");
                Statement::Truncate(self.table()?)
            }
            "SET" if self.tokens.eat("character_set_server") && self.tokens.eat_symbol('=') => {
                Statement::SetCharset(self.tokens.name()?)
            }
            "USE" => Statement::Remark,
            "SAVEPOINT" => Statement::Savepoint(self.tokens.name()?.to_lowercase()),
            "ROLLBACK" if self.tokens.eat("TO") => {
                Statement::RollbackTo(self.tokens.name()?.to_lowercase())
            }
            "INSERT" | "REPLACE" => {
                while self
                    .tokens
                    .eat_any("LOW_PRIORITY DELAYED HIGH_PRIORITY IGNORE INTO")
                {}
                Statement::Write(vec![self.table()?])
            }
            "LOAD" => {
                self.skip_to("TABLE");
                Statement::Write(vec![self.table()?])
            }
            "UPDATE" | "DELETE" | "WITH" => Statement::Write(self.names_before("SET WHERE")),
            // These are logged only when they call a function that writes.
            "SELECT" | "DO" => Statement::Write(Vec::new()),
            _ => Statement::Other,
        })
    }

    /// Treats every identifier as a table name, which errs on the safe side.
    fn names_before(&mut self, keywords: &str) -> Vec<TableId> {
        let mut tables = Vec::new();
        while self.tokens.peek().is_some() && !self.tokens.is_any(keywords) {
            if self.tokens.is_symbol('(') {
                self.tokens.skip();
            } else {
                tables.extend(self.table().ok());
            }
        }
        tables
    }

    fn database_name(&mut self) -> Parsed<String> {
        Ok(fold_case(&self.tokens.name()?, self.folds))
    }

    fn database_charset(&mut self) -> Parsed<Option<String>> {
        let mut charset = None;
        while self.tokens.peek().is_some() {
            if !self.tokens.eat_charset(&mut charset)? {
                self.tokens.skip();
            }
        }
        Ok(charset)
    }

    /// Detects view statements, which the binlog writes with the ALGORITHM clause first.
    fn view_or_other(&self) -> Statement {
        if self.tokens.is_any("VIEW ALGORITHM") {
            Statement::Remark
        } else {
            Statement::Other
        }
    }

    fn create(&mut self) -> Parsed<Statement> {
        let replaces = self.tokens.eat("OR REPLACE");
        if self.tokens.eat_any("DATABASE SCHEMA") {
            let condition = self.condition();
            return Ok(Statement::CreateDatabase {
                name: self.database_name()?,
                charset: self.database_charset()?,
                condition,
                replaces,
            });
        }

        let is_sequence = self.tokens.is_any("SEQUENCE");
        if self.tokens.eat_any("TABLE SEQUENCE") {
            let condition = self.condition();
            let table = self.table()?;
            let mut ahead = self.tokens.clone();
            ahead.eat_symbol('(');

            let body = if is_sequence {
                CreateTableBody::Sequence
            } else if ahead.eat("LIKE") {
                CreateTableBody::Like(self.id(ahead.qualified()?))
            } else if has_query(ahead) {
                CreateTableBody::Query
            } else {
                CreateTableBody::Changes(
                    Changes::parse_create(&mut self.tokens)
                        .map(|changes| self.apply_session_state(&table, changes)),
                )
            };

            return Ok(Statement::CreateTable {
                table,
                body,
                condition,
            });
        }

        let is_unique = self.tokens.eat("UNIQUE");
        self.tokens.eat_any("FULLTEXT SPATIAL VECTOR");
        if !self.tokens.eat("INDEX") {
            return Ok(self.view_or_other());
        }

        let mut changes = Box::new(Changes {
            has_conditional_index: self.tokens.eat("IF NOT EXISTS"),
            ..Changes::default()
        });
        let name = self.tokens.unqualified_name()?;
        self.skip_to("ON");

        let table = self.table()?;
        changes
            .dropped_indexes
            .extend(replaces.then(|| name.clone()));
        Ok(index_statement(
            table,
            changes
                .index(&mut self.tokens, name, is_unique)
                .map(|()| changes),
        ))
    }

    fn alter(&mut self) -> Parsed<Statement> {
        if self.tokens.eat_any("DATABASE SCHEMA") {
            let has_no_name = self.tokens.is_any("DEFAULT CHARACTER CHARSET CHAR COLLATE");
            let name = if has_no_name {
                fold_case(&self.sql.database, self.folds)
            } else {
                self.database_name()?
            };
            return Ok(Statement::AlterDatabase {
                name,
                charset: self.database_charset()?,
            });
        }

        while self.tokens.eat_any("ONLINE OFFLINE") {}
        let ignores = self.tokens.eat("IGNORE");
        self.tokens.eat("ONLINE");
        if !self.tokens.eat("TABLE") {
            return Ok(self.view_or_other());
        }

        self.is_strict &= !ignores;
        let is_conditional = self.tokens.eat("IF EXISTS");

        let table = self.table()?;
        let changes = Changes::parse_alter(&mut self.tokens.clone()).map(|changes| {
            // With IGNORE, MariaDB drops each row that breaks a new key or check.
            let moves_rows = changes.moves_rows.or(ignores.then_some("ALTER IGNORE"));
            self.apply_session_state(
                &table,
                Changes {
                    moves_rows,
                    ..changes
                },
            )
        });

        // Find the other affected tables even if an earlier clause cannot be parsed.
        let mut new_name = None;
        let mut partner = None;
        let partition_moves = [
            ("WITH TABLE", PartitionMove::Exchanged),
            ("TO TABLE", PartitionMove::Made),
            ("CONVERT TABLE", PartitionMove::Absorbed),
        ];

        while self.tokens.peek().is_some() {
            if self.tokens.eat_symbol('.') {
                self.tokens.skip();
            } else if self.tokens.eat("RENAME") && !self.tokens.is_any("COLUMN INDEX KEY") {
                let name = table::new_name(&mut self.tokens)?;
                new_name = Some(self.id(name));
            } else if let Some((_, kind)) = partition_moves
                .iter()
                .find(|(phrase, _)| self.tokens.eat(phrase))
            {
                partner = Some((*kind, self.table()?));
            } else {
                self.tokens.skip();
            }
        }

        Ok(Statement::AlterTable {
            table,
            changes,
            new_name,
            partner,
            is_conditional,
        })
    }

    fn drop(&mut self) -> Parsed<Statement> {
        if self.tokens.eat_any("DATABASE SCHEMA") {
            self.tokens.eat("IF EXISTS");
            return Ok(Statement::DropDatabase(self.database_name()?));
        }

        if self.tokens.eat_any("TABLE TABLES SEQUENCE") {
            self.tokens.eat("IF EXISTS");
            let mut tables = vec![self.table()?];
            while self.tokens.eat_symbol(',') {
                tables.push(self.table()?);
            }
            return Ok(Statement::DropTables(tables));
        }

        if !self.tokens.eat("INDEX") {
            return Ok(self.view_or_other());
        }

        self.tokens.eat("IF EXISTS");
        let changes = Changes {
            dropped_indexes: vec![self.tokens.unqualified_name()?],
            ..Changes::default()
        };
        self.tokens.eat("ON");
        Ok(index_statement(self.table()?, Ok(Box::new(changes))))
    }
}

fn index_statement(table: TableId, changes: Parsed<Box<Changes>>) -> Statement {
    Statement::AlterTable {
        table,
        changes,
        new_name: None,
        partner: None,
        is_conditional: false,
    }
}

/// Looks for reserved query keywords, which no column or partition definition contains.
fn has_query(mut tokens: Tokens<'_>) -> bool {
    while !tokens.is_any("SELECT TABLE") {
        // After a dot, a reserved word is an identifier.
        tokens.eat_symbol('.');
        if tokens.take().is_none() {
            return false;
        }
    }
    true
}
