//! The operators of an aggregation.

use std::sync::Arc;

use ottla_sql_language::Row;
use ottla_streams_core::{BoxError, Hopping, Sessions};

use super::data::{Key, Values};
use super::flow::{Flow, repartition_through};
use super::records::{self, duration};
use super::rows::unwrap_or_unwind;
use super::state_limit::{StateLimit, can_grow};
use crate::processing_log::Logger;
use crate::step::Aggregation;

#[derive(Clone)]
struct StateUpdater {
    aggregation: Arc<Aggregation>,
    /// The state size limit. `None` if states always fit in a record or are never produced.
    room: Option<Arc<StateLimit>>,
    log: Logger,
}

impl StateUpdater {
    fn update(
        &self,
        key: Option<&Key>,
        state: &mut Values,
        row: &Values,
        adds: bool,
    ) -> Result<(), BoxError> {
        let before = self.room.as_ref().map(|_| state.0.clone());
        self.aggregation
            .update(&mut state.0, &row.0, adds, &self.log)?;
        self.enforce_limit(key, state, before, row);
        Ok(())
    }

    fn merge(&self, key: Option<&Key>, state: &mut Values, other: &Values) -> Result<(), BoxError> {
        let pick_larger_states = self
            .room
            .as_ref()
            .map(|room| room.pick_larger_states(&state.0, &other.0));
        self.aggregation.merge(&mut state.0, &other.0, &self.log)?;
        self.enforce_limit(key, state, pick_larger_states, other);
        Ok(())
    }

    fn enforce_limit(
        &self,
        key: Option<&Key>,
        state: &mut Values,
        fallback: Option<Row>,
        cause: &Values,
    ) {
        if let (Some(room), Some(key), Some(fallback)) = (&self.room, key, fallback) {
            room.enforce_limit(&self.aggregation, key, &mut state.0, &fallback, |message| {
                self.log.failed(message, &cause.0)
            });
        }
    }
}

pub(super) fn add_aggregation(
    input: Flow,
    aggregation: &Arc<Aggregation>,
    state_limit: Option<Arc<StateLimit>>,
    log: Logger,
) -> Flow {
    let mut store = records::nullable_store(&aggregation.store, &log);
    let empty = Values(aggregation.empty_state());
    let may_be_large = aggregation
        .calls
        .iter()
        .any(|(_, call)| can_grow(call.state_type()));
    if may_be_large {
        store = store.value_format(records::large_state_format(&aggregation.store, &log));
    }

    let updater = StateUpdater {
        aggregation: aggregation.clone(),
        room: state_limit.filter(|_| may_be_large),
        log: log.clone(),
    };
    let update = |adds: bool| {
        let updater = updater.clone();
        move |key: &Option<Key>, state: &mut Values, row: &Values| {
            updater.update(key.as_ref(), state, row, adds)
        }
    };
    let this = aggregation.clone();
    let group_log = log.clone();
    let group = move |row: &Values| unwrap_or_unwind(this.group(&row.0, &group_log));
    let this = aggregation.clone();
    let result = move |key: &Option<Key>, state: Values, window| {
        Values(this.result(key.as_ref(), state.0, window))
    };

    let mut stream = match (input, &aggregation.repartition) {
        (Flow::Table(table), Some(topic)) => {
            let groups = table
                .value_format(records::internal_value_format(topic, &log))
                .group_by(group);
            let groups = groups
                .named(&topic.layout.name)
                .key_format(records::internal_key_format(topic, &log).nullable());
            let states = groups.try_fold(store, empty, update(true), update(false));
            return Flow::Table(states.map_with_key(move |key, state| result(key, state, None)));
        }
        (input, _) if aggregation.by.is_empty() => input.into_stream(),
        (input, _) => input
            .into_stream()
            .filter(Option::is_some)
            .key_by(move |row| row.as_ref().and_then(&group)),
    };

    if let Some(topic) = &aggregation.repartition {
        stream = repartition_through(&stream, topic, &log);
    }

    let groups = stream.group_by_key();
    let update = update(true);
    let add = move |key: &Option<Key>, state: &mut Values, row: &Option<Values>| {
        row.iter().try_for_each(|row| update(key, state, row))
    };

    let Some(window) = aggregation.window else {
        return Flow::Table(
            groups
                .try_fold(store, empty, add)
                .map_with_key(move |key, state| result(key, state, None)),
        );
    };

    if let Some(retention) = window.retention {
        store = store.retention(duration(retention));
    }

    let size = duration(window.size);
    let grace = duration(window.grace);
    let states = match window.advance {
        // A tumbling window advances by its size. Only sessions have no advance.
        Some(advance) => groups
            .window(Hopping::of(size, duration(advance)).grace(grace))
            .try_fold(store, empty, add),
        None => groups
            .sessions(Sessions::with_gap(size).grace(grace))
            .try_fold(store, empty, add, move |key, state, other| {
                updater.merge(key.as_ref(), state, &other)
            }),
    };

    let states = if window.is_final {
        states.when_closed()
    } else {
        (*states).clone()
    };
    Flow::Windows(
        states.map_with_key(move |key, state| result(&key.key, state, Some((key.start, key.end)))),
    )
}
