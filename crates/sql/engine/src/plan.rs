//! A validated statement and its side effects on topics and Schema Registry subjects.

use std::sync::Arc;

use ottla_sql_formats::{Part, SchemaText, subject};
use ottla_sql_language::{Span, SqlError, SqlResult};

use crate::command::Command;
use crate::dry_run::DryRunRegistry;
use crate::planner::context::Registry;
use crate::topics::{NewTopic, Topics};

pub struct Plan {
    pub command: Command,
    pub warnings: Vec<String>,
    pub(crate) is_no_op: bool,
    pub(crate) effects: ExternalEffects,
    pub(crate) registry: Registry,
    pub(crate) place: Span,
}

#[derive(Default)]
pub(crate) struct ExternalEffects {
    pub(crate) new_topic: Option<NewTopic>,
    pub(crate) registrations: Vec<SchemaRegistration>,
    /// A topic to delete, and which of its subjects to delete with it.
    pub(crate) deletion: Option<(String, Vec<Part>)>,
}

pub(crate) struct SchemaRegistration {
    pub(crate) topic: String,
    pub(crate) part: Part,
    pub(crate) schema: SchemaText,
    /// The schema id specified in the statement, if any.
    pub(crate) id: Option<i32>,
    pub(crate) is_new_subject: bool,
}

impl Plan {
    /// Whether the plan is a no-op (IF NOT EXISTS on an existing object), as noted in `warnings`.
    pub fn is_empty(&self) -> bool {
        self.is_no_op
    }

    pub fn new_topic(&self) -> Option<&str> {
        self.effects.new_topic.as_ref().map(|topic| &*topic.name)
    }

    pub fn deleted_topic(&self) -> Option<&str> {
        self.effects.deletion.as_ref().map(|(topic, _)| &**topic)
    }

    pub fn topics_with_new_schemas(&self) -> impl Iterator<Item = &str> {
        self.effects
            .registrations
            .iter()
            .map(|registration| &*registration.topic)
    }

    /// Creates the topic and registers the schemas. On failure, deletes the new topic and subjects.
    pub fn perform(&self, topics: &dyn Topics) -> SqlResult<()> {
        self.create_topic(topics)?;
        // New versions of existing subjects cannot be rolled back, so register them last, and the
        // rarely changed key last of all.
        let mut registrations: Vec<_> = self.effects.registrations.iter().collect();
        registrations.sort_by_key(|each| (!each.is_new_subject, each.part == Part::Key));
        let outcome = registrations
            .iter()
            .try_for_each(|each| self.register(each));
        if outcome.is_err() {
            self.roll_back(topics);
        }
        outcome.map_err(|error| error.at(self.place))
    }

    /// Deletes the topic and subjects created by [`Plan::perform`] if storing the command failed.
    pub fn roll_back(&self, topics: &dyn Topics) {
        let subjects = self
            .effects
            .registrations
            .iter()
            .filter(|each| each.is_new_subject)
            .map(|each| subject(&each.topic, each.part));

        let deletions = subjects.filter_map(|subject| {
            Some(
                self.registry
                    .as_ref()?
                    .delete_subject(&subject, false)
                    .map_err(|error| error.to_string()),
            )
        });

        for error in deletions
            .chain(
                self.effects
                    .new_topic
                    .iter()
                    .map(|topic| topics.delete(&topic.name)),
            )
            .filter_map(Result::err)
        {
            tracing::warn!(
                "Could not roll back the rejected statement {}: {error}",
                self.command.id
            );
        }
    }

    /// Performs `DELETE TOPIC`. Call after the command is applied and its queries have stopped.
    pub fn clean_up(&self, topics: &dyn Topics) -> SqlResult<()> {
        self.delete_topic(topics)?;
        let (Some((topic, parts)), Some(registry)) = (&self.effects.deletion, &self.registry)
        else {
            return Ok(());
        };
        let failed = |error| {
            SqlError::new(format!(
                "Could not clean up the schema registry for topic: {topic}: {error}"
            ))
        };
        parts.iter().try_for_each(|part| {
            registry
                .delete_subject(&subject(topic, *part), false)
                .map_err(failed)
        })
    }

    pub(crate) fn create_topic(&self, topics: &dyn Topics) -> SqlResult<()> {
        self.effects
            .new_topic
            .iter()
            .try_for_each(|topic| topics.create(topic))
            .map_err(|error| SqlError::new(error).at(self.place))
    }

    pub(crate) fn delete_topic(&self, topics: &dyn Topics) -> SqlResult<()> {
        let Some((topic, _)) = &self.effects.deletion else {
            return Ok(());
        };
        topics.delete(topic).map_err(|error| {
            SqlError::new(format!(
                "Could not delete the corresponding kafka topic: {topic}: {error}"
            ))
        })
    }

    /// The registry as it would be after this plan.
    pub(crate) fn dry_run_registry(&self) -> Registry {
        // A schema given by id may have references, which only the real registry resolves.
        let own = self
            .effects
            .registrations
            .iter()
            .filter(|each| each.id.is_none());
        let registered =
            own.map(|each| (subject(&each.topic, each.part), Some(each.schema.clone())));
        let deleted = self
            .effects
            .deletion
            .iter()
            .flat_map(|(topic, parts)| parts.iter().map(|part| (subject(topic, *part), None)));
        Some(Arc::new(DryRunRegistry {
            real: self.registry.clone()?,
            changed: registered.chain(deleted).collect(),
        }))
    }

    /// Registers a schema, and fails if it gets another id than the statement gave.
    fn register(&self, registration: &SchemaRegistration) -> SqlResult<()> {
        let SchemaRegistration {
            topic,
            part,
            schema,
            ..
        } = registration;
        let (Some(registry), subject) = (&self.registry, subject(topic, *part)) else {
            return Ok(());
        };

        let id = registry.register(&subject, schema).map_err(|error| {
            SqlError::new(format!(
                "Could not register schema for topic: {topic}: {error}"
            ))
        })?;

        match registration.id {
            Some(stated) if stated != id => Err(SqlError::new(format!(
                "Schema id registered is {id} which is different from provided {}_SCHEMA_ID \
                 {stated}.\nTopic: {topic}\nSubject: {subject}",
                part.name().to_uppercase()
            ))),
            _ => Ok(()),
        }
    }
}
