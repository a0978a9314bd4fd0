//! The engine's entry point, which turns statements into plans and queries.

use std::sync::Arc;

use ottla_sql_formats::SchemaRegistry;
use ottla_sql_functions::Budget;
use ottla_sql_language::ast::{Identifier, InsertValues, Query, SourceKind, Statement};
use ottla_sql_language::{Name, SqlError, SqlResult, SqlType, TypeRegistry, parse_statement};

use crate::admission::admit;
use crate::analysis::{Analysis, QueryKind};
use crate::catalog::Catalog;
use crate::command::{Command, InferredSchemas, VERSION};
use crate::explain::Explanation;
use crate::feature_flags;
use crate::insert::{Inserter, NewRecord};
use crate::persistent::PersistentQuery;
use crate::plan::Plan;
use crate::planner::context::{Context, Registry};
use crate::properties::Settings;
use crate::property_map::Properties;
use crate::pull::{self, PullQuery};
use crate::source::Source;
use crate::source_reader::{AdHocSettings, SourceReader};
use crate::statements::change::{AppliedCommand, CatalogChange, StatementEnv};
use crate::statements::plan_change;
use crate::topics::{DryRunTopics, Topics};
use crate::transient::{PlanContext, TransientQuery};

/// Streams, tables, types and persistent queries. A clone is cheap and independent.
#[derive(Clone)]
pub struct Engine {
    catalog: Arc<Catalog>,
    settings: Arc<Settings>,
    registry: Registry,
}

pub enum Select {
    /// EMIT CHANGES or FINAL, or a pull query on a stream.
    Transient(TransientQuery),
    /// A pull query on a table.
    Pull(PullQuery),
}

impl TypeRegistry for Engine {
    fn resolve(&self, name: &str) -> Option<SqlType> {
        self.catalog.metastore.types.get(name).cloned()
    }
}

impl Engine {
    /// Creates an engine from the server properties, ignoring unknown ones.
    pub fn new(
        properties: &Properties,
        registry: Option<Arc<dyn SchemaRegistry>>,
    ) -> SqlResult<Engine> {
        Ok(Engine {
            catalog: Arc::default(),
            settings: Arc::new(Settings::from_server_properties(properties)?),
            registry,
        })
    }

    /// Returns a copy of this engine that uses a different Schema Registry client.
    pub fn with_registry(&self, registry: Option<Arc<dyn SchemaRegistry>>) -> Engine {
        Engine {
            registry,
            ..self.clone()
        }
    }

    /// Sets the memory budgets for later statements. Persistent queries have their own, so that
    /// clients cannot starve them.
    pub fn with_budgets(mut self, of_clients: Arc<Budget>, of_stored: Arc<Budget>) -> Engine {
        let settings = Arc::make_mut(&mut self.settings);
        settings.functions.budget = of_clients;
        settings.stored_budget = of_stored;
        self
    }

    /// Parses one statement with this engine's types.
    pub fn parse(&self, text: &str) -> SqlResult<Statement> {
        parse_statement(text, self)
    }

    /// Checks a CREATE, ALTER, DROP (of sources and types), INSERT INTO … SELECT, TERMINATE, PAUSE
    /// or RESUME, and changes nothing. `text` is the statement after the substitution of variables,
    /// and `statement` its tree.
    pub fn plan(
        &self,
        statement: &Statement,
        text: &str,
        session: &Properties,
        topics: &dyn Topics,
    ) -> SqlResult<Plan> {
        self.admit(statement, text, session, topics)
            .map(|(plan, _)| plan)
    }

    fn admit(
        &self,
        statement: &Statement,
        text: &str,
        session: &Properties,
        topics: &dyn Topics,
    ) -> SqlResult<(Plan, CatalogChange)> {
        let settings = self.settings.with_session(session)?;
        let facts = InferredSchemas::default();
        let situation = StatementEnv {
            catalog: &self.catalog,
            settings: &settings,
            overrides: session,
            facts: &facts,
            registry: &self.registry,
            statement: text,
        };
        admit(statement, situation, topics)
    }

    /// Applies a command, deterministically and without I/O. A command invalidated since it was
    /// planned is rejected and changes nothing.
    pub fn apply(&mut self, command: &Command) -> SqlResult<AppliedCommand> {
        if command.version > VERSION {
            return Err(SqlError::new(format!(
                "The command {} was written by a later release of ottla. Upgrade this server.",
                command.id
            )));
        }

        let settings = self.settings.replay_settings(command)?;
        let Command {
            overrides,
            facts,
            statement,
            text,
            ..
        } = command;

        let situation = StatementEnv {
            catalog: &self.catalog,
            settings: &settings,
            overrides,
            facts,
            registry: &self.registry,
            statement,
        };
        let change = plan_change(&self.parse(text)?, situation)?;
        Ok(change.commit(Arc::make_mut(&mut self.catalog)))
    }

    /// Runs a statement end to end: `plan`, `perform`, `apply` and `clean_up`.
    pub fn execute(
        &mut self,
        statement: &Statement,
        text: &str,
        session: &Properties,
        topics: &dyn Topics,
    ) -> SqlResult<AppliedCommand> {
        let plan = self.plan(statement, text, session, topics)?;
        plan.perform(topics)?;
        let applied = self
            .apply(&plan.command)
            .inspect_err(|_| plan.roll_back(topics))?;
        plan.clean_up(topics)?;
        Ok(applied)
    }

    /// Dry run: plans and applies without registering schemas. Use a clone of the engine to
    /// validate a whole request first.
    pub fn dry_run(
        &mut self,
        statement: &Statement,
        text: &str,
        session: &Properties,
        topics: &DryRunTopics<'_>,
    ) -> SqlResult<AppliedCommand> {
        let plan = self.plan(statement, text, session, topics)?;
        plan.create_topic(topics)?;
        plan.delete_topic(topics)?;
        self.registry = plan.dry_run_registry();
        self.apply(&plan.command)
    }

    /// Builds the record for `INSERT … VALUES`. The timestamp is ROWTIME if given, else `now`.
    pub fn insert_values(
        &self,
        insert: &InsertValues,
        session: &Properties,
        now: i64,
    ) -> SqlResult<NewRecord> {
        let settings = self.settings.with_session(session)?;
        Inserter::new(
            &insert.target,
            &self.catalog.metastore,
            &settings,
            &self.registry,
        )?
        .values(insert, &settings, now)
    }

    /// Creates a reusable row writer for one source, used by `/inserts-stream`.
    pub fn inserter(&self, target: &Identifier, session: &Properties) -> SqlResult<Inserter> {
        Inserter::new(
            target,
            &self.catalog.metastore,
            &self.settings.with_session(session)?,
            &self.registry,
        )
    }

    /// Whether `auto.offset.reset` is `earliest` for the session.
    pub fn starts_at_beginning(&self, session: &Properties) -> SqlResult<bool> {
        Ok(self.settings.with_session(session)?.starts_at_beginning() == Some(true))
    }

    pub fn select(
        &self,
        query: &Query,
        session: &Properties,
        topics: &dyn Topics,
    ) -> SqlResult<Select> {
        let settings = self.settings.with_session(session)?;
        let purpose = if query.is_pull() {
            QueryKind::Pull
        } else {
            QueryKind::Push
        };
        feature_flags::check_query(query, &settings)?;

        let analysis = Analysis::from_query(query, purpose, &self.catalog.metastore)?;
        if query.is_pull() {
            pull::rules::check(query, &analysis, &settings)?;
            if analysis.scope.first().source.kind == SourceKind::Table {
                return PullQuery::new(query, &analysis, &self.catalog, &settings)
                    .map(Select::Pull);
            }
        }

        let plan_context = PlanContext {
            catalog: &self.catalog,
            settings: &settings,
            registry: &self.registry,
            topics,
        };
        TransientQuery::new(query, &analysis, purpose, plan_context).map(Select::Transient)
    }

    /// Plans a SELECT, without its EMIT, that the shell runs on live topics without a server. Any
    /// table can be read, and no row is late.
    pub fn one_off(
        &self,
        query: &Query,
        session: &Properties,
        topics: &dyn Topics,
    ) -> SqlResult<TransientQuery> {
        let settings = self.settings.with_session(session)?;
        feature_flags::check_query(query, &settings)?;
        let analysis = Analysis::from_query(query, QueryKind::OneOff, &self.catalog.metastore)?;
        TransientQuery::new(
            query,
            &analysis,
            QueryKind::OneOff,
            PlanContext {
                catalog: &self.catalog,
                settings: &settings,
                registry: &self.registry,
                topics,
            },
        )
    }

    pub fn ad_hoc_settings(&self, session: &Properties) -> SqlResult<AdHocSettings> {
        Ok(AdHocSettings::from_settings(
            &self.settings.with_session(session)?,
        ))
    }

    /// Creates a record decoder for an ad-hoc query. `used` has one flag per value column.
    pub fn reader(
        &self,
        source: &Arc<Source>,
        used: &[bool],
        session: &Properties,
    ) -> SqlResult<SourceReader> {
        let settings = self.settings.with_session(session)?;
        let mut source = Source::clone(source);
        source.value_format.keeps_microseconds = true;
        Ok(SourceReader::new(
            &Context::new(&settings, QueryKind::OneOff, &self.registry)
                .reading(&Arc::new(source), true)?,
            used,
        ))
    }

    /// Registers a source without a statement. The shell uses this for inferred topic schemas.
    pub fn declare(&mut self, source: Source) {
        Arc::make_mut(&mut self.catalog)
            .metastore
            .sources
            .insert(source.name.clone(), Arc::new(source));
    }

    /// Returns the result of `EXPLAIN statement`.
    pub fn explain(
        &self,
        statement: &Statement,
        text: &str,
        session: &Properties,
        topics: &dyn Topics,
    ) -> SqlResult<Explanation> {
        match statement {
            Statement::Query(query) => Ok(match self.select(query, session, topics)? {
                Select::Transient(query) => query.explain(),
                Select::Pull(query) => query.explain(),
            }),
            Statement::CreateAsSelect(_) | Statement::InsertInto(_) => {
                let (_, change) = self.admit(statement, text, session, topics)?;
                change
                    .started
                    .map(|query| query.explain())
                    .ok_or_else(|| SqlError::new(change.message))
            }
            _ => Err(SqlError::new(
                "The provided statement does not run a ksql query",
            )),
        }
    }

    pub fn source(&self, name: &str) -> Option<&Arc<Source>> {
        self.catalog.metastore.sources.get(name)
    }

    /// Returns a hint listing sources that match `name` ignoring case, or an empty string.
    pub fn did_you_mean(&self, name: &str) -> String {
        self.catalog.metastore.did_you_mean(name, None)
    }

    /// Returns all streams and tables, sorted by name.
    pub fn sources(&self) -> impl Iterator<Item = &Arc<Source>> {
        self.catalog.metastore.sources.values()
    }

    /// The sources derived from this one, which block its DROP.
    pub fn dependents(&self, name: &str) -> Vec<Name> {
        self.catalog.metastore.dependents(name)
    }

    pub fn types(&self) -> impl Iterator<Item = (&Name, &SqlType)> {
        self.catalog.metastore.types.iter()
    }

    pub fn query(&self, id: &str) -> Option<&Arc<PersistentQuery>> {
        self.catalog.query(id)
    }

    /// Returns the persistent queries in creation order.
    pub fn queries(&self) -> impl Iterator<Item = &Arc<PersistentQuery>> {
        self.catalog.queries.values()
    }

    pub fn is_paused(&self, id: &str) -> bool {
        self.catalog.paused.contains(id)
    }
}
