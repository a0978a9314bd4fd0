//! Checks the caller's ACLs for a statement, because queries run as the server's principal.
//!
//! A stream or table uses its topic's ACLs. Changing or dropping it needs `Write`, or a reader
//! could redirect its writers to another topic.

use std::sync::Arc;

use ottla_schema::names;
use ottla_service::caller::AclOperation::{
    self, Alter, Create, Delete, Describe, DescribeConfigs, Read, Write,
};
use ottla_service::caller::{Caller, Resource};
use ottla_sql::{Engine, PersistentQuery, Plan, Source};
use ottla_sql_language::ast::{Listing, Statement};
use ottla_wire::common::topic_owner::TopicOwner;

use crate::api_error::{ApiError, BAD_STATEMENT, NOT_READY, Result};
use crate::kafka::Kafka;
use crate::transients::Transient;

pub(crate) fn authorize_topic(caller: &Caller, operation: AclOperation, topic: &str) -> Result<()> {
    Ok(caller.require(operation, Resource::topic(topic))?)
}

/// Rejects a query on Connect's config topic for any caller, because it would copy the secrets.
pub(crate) async fn check_sources(kafka: &Kafka, sources: &[Arc<Source>]) -> Result<()> {
    for source in sources {
        let owner = kafka
            .admin
            .topic_owner(&source.topic)
            .await
            .map_err(|error| ApiError::new(NOT_READY, error))?;
        if let Some(owner @ TopicOwner::ConnectConfigs) = owner {
            return Err(ApiError::new(
                BAD_STATEMENT,
                owner.query_error(&source.topic),
            ));
        }
    }
    Ok(())
}

fn authorize_cluster(caller: &Caller, operation: AclOperation) -> Result<()> {
    Ok(caller.require(operation, Resource::CLUSTER)?)
}

pub(crate) fn can_see_topic(caller: &Caller, topic: &str) -> bool {
    caller.may(Describe, Resource::topic(topic))
}

/// Whether the caller may see a query, whose text reveals its sources and their columns.
pub(crate) fn can_see_query(caller: &Caller, query: &PersistentQuery) -> bool {
    query
        .sources
        .iter()
        .chain(&query.sink)
        .all(|source| can_see_topic(caller, &source.topic))
}

/// Whether the caller may see and end a push query.
pub(crate) fn can_manage_query(caller: &Caller, transient: &Transient) -> bool {
    transient.owner == caller.holder() || caller.may(Alter, Resource::CLUSTER)
}

pub(crate) fn check_owner(caller: &Caller, transient: &Transient) -> Result<()> {
    if can_manage_query(caller, transient) {
        Ok(())
    } else {
        authorize_cluster(caller, Alter)
    }
}

/// Authorizes the objects a statement references. Commands also need [`check_plan`].
pub(crate) fn check_statement(
    caller: &Caller,
    engine: &Engine,
    statement: &Statement,
) -> Result<()> {
    if caller.is_unrestricted() {
        return Ok(());
    }

    // Unknown sources pass here, because the engine rejects them later.
    let on_source = |operation, name: &str| {
        engine.source(name).map_or(Ok(()), |source| {
            authorize_topic(caller, operation, &source.topic)
        })
    };
    let reads = |query: &ottla_sql_language::ast::Query| {
        let mut relations = [&query.from]
            .into_iter()
            .chain(query.joins.iter().map(|join| &join.relation));
        relations.try_for_each(|relation| on_source(Read, &relation.source.name))
    };

    match statement {
        Statement::Query(query) => reads(query),
        // Require Describe: planning errors reveal a replaced source's columns and dependents.
        Statement::CreateAsSelect(create) => {
            reads(&create.query).and_then(|()| on_source(Describe, &create.name.name))
        }
        Statement::CreateSource(create) => on_source(Describe, &create.name.name),
        Statement::InsertInto(insert) => {
            reads(&insert.query).and_then(|()| on_source(Write, &insert.target.name))
        }
        Statement::InsertValues(insert) => on_source(Write, &insert.target.name),
        Statement::Explain { statement, .. } => check_statement(caller, engine, statement),
        Statement::Print(print) => authorize_topic(caller, Read, &print.topic),
        // To drop or alter a source, `check_plan` also requires Write.
        Statement::Describe { name, .. }
        | Statement::DropSource { name, .. }
        | Statement::AlterSource { name, .. } => on_source(Describe, &name.name),
        Statement::ExplainQuery(id) => {
            let sources = engine
                .query(&id.name)
                .into_iter()
                .flat_map(|query| query.sources.iter().chain(&query.sink));
            sources
                .map(|source| &source.topic)
                .try_for_each(|topic| authorize_topic(caller, Describe, topic))
        }
        Statement::AssertTopic { topic, .. } => authorize_topic(caller, Describe, topic),
        Statement::AssertSchema {
            subject: Some(subject),
            ..
        } => authorize_topic(caller, Describe, names::topic_of(subject)),
        // The permission that Connect itself requires, unless the server has its own credentials.
        Statement::CreateConnector { .. } | Statement::DropConnector { .. } => {
            authorize_cluster(caller, Alter)
        }
        Statement::DescribeConnector(_) | Statement::List(Listing::Connectors(_)) => {
            authorize_cluster(caller, Describe)
        }
        Statement::List(Listing::Properties) => authorize_cluster(caller, DescribeConfigs),
        Statement::CreateType { .. } | Statement::DropType { .. } => {
            authorize_cluster(caller, Alter)
        }
        // TERMINATE, PAUSE and RESUME are authorized by `check_plan` or `check_owner`. Listings of
        // topics, sources and queries are filtered for the caller, and ASSERT SCHEMA by id is left
        // to `assert_schema`. The rest only affect the session, describe functions, types or
        // connector plugins, or are statements that the server rejects.
        _ => Ok(()),
    }
}

/// Authorizes all effects of a command. `before` is the engine that made the plan.
pub(crate) fn check_plan(caller: &Caller, before: &Engine, plan: &Plan) -> Result<()> {
    if caller.is_unrestricted() || plan.is_empty() {
        return Ok(());
    }

    let mut after = before.clone();
    let applied = after.apply(&plan.command)?;
    let is_absent_or_changed_in = |from: &Engine, source: &Arc<Source>| {
        from.source(&source.name)
            .is_none_or(|other| !Arc::ptr_eq(other, source))
    };
    // A dropped or replaced source needs `Write`, and a newly declared one `Read`.
    let mut needs: Vec<(AclOperation, &str)> = Vec::new();
    needs.extend(
        before
            .sources()
            .filter(|source| is_absent_or_changed_in(&after, source))
            .map(|source| (Write, &*source.topic)),
    );
    needs.extend(
        after
            .sources()
            .filter(|source| is_absent_or_changed_in(before, source) && !source.is_derived)
            .map(|source| (Read, &*source.topic)),
    );

    if let Some(query) = &applied.started {
        needs.extend(query.sources.iter().map(|source| (Read, &*source.topic)));
    }

    for query in applied
        .started
        .iter()
        .chain(&applied.terminated)
        .chain(&applied.paused)
        .chain(&applied.resumed)
    {
        needs.extend(
            query
                .sink
                .as_ref()
                .or(query.sources.first())
                .map(|source| (Write, &*source.topic)),
        );
    }

    needs.extend(plan.topics_with_new_schemas().map(|topic| (Write, topic)));
    needs.extend(plan.deleted_topic().map(|topic| (Delete, topic)));
    needs.extend(plan.new_topic().map(|topic| (Create, topic)));

    // As in Kafka, `Create` on the cluster allows creating any topic.
    let may_create_by_cluster_acl = |topic| {
        caller.may(Create, Resource::CLUSTER)
            && (caller.uses_cluster_acls() || caller.may(Create, Resource::topic(topic)))
    };
    needs.retain(|(operation, topic)| *operation != Create || !may_create_by_cluster_acl(topic));
    needs
        .into_iter()
        .try_for_each(|(operation, topic)| authorize_topic(caller, operation, topic))
}
