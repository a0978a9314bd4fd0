//! Plans a query's joins, from left to right.

use std::sync::Arc;

use ottla_sql_language::ast::{JoinKind, SourceKind};
use ottla_sql_language::{Column, Name, Span, SqlResult, quoted};

use super::context::{
    Context, INFINITE_GRACE_MS, WINDOWED_REPARTITION, compile_term, value_format,
};
use super::join_keys::{JoinKey, KeyedJoin, SideKeyPlan, plan_join_keys, prefix_columns};
use crate::analysis::joins::JoinInfo;
use crate::analysis::scope::AliasedSource;
use crate::analysis::{Analysis, QueryKind};
use crate::source::to_value_column;
use crate::step::{JoinStep, JoinStrategy, Op, Step};
use crate::topics::{Topics, require_topic};
use crate::wording::reject_at;

/// Two sources whose topics must have the same partition count.
pub(crate) struct CopartitionedSources {
    /// The alias and topic of each source.
    sides: [(Name, String); 2],
    place: Span,
}

impl CopartitionedSources {
    /// Checks that both topics have the same number of partitions.
    pub(crate) fn check(&self, topics: &dyn Topics) -> SqlResult<()> {
        let [(left, left_topic), (right, right_topic)] = &self.sides;
        let left = quoted(left);
        let right = quoted(right);
        let a = require_topic(topics, left_topic)?.partitions;
        let b = require_topic(topics, right_topic)?.partitions;
        if a == b {
            return Ok(());
        }
        reject_at(
            self.place,
            format!(
                "Can't join {left} with {right} since the number of partitions don't match. {left} \
                 partitions = {a}; {right} partitions = {b}. Please repartition either one so that \
                 the number of partitions match."
            ),
        )
    }
}

pub(crate) struct JoinPlan {
    pub(crate) step: Step,
    pub(crate) key: JoinKey,
    pub(crate) copartitioned: Vec<CopartitionedSources>,
    pub(crate) warnings: Vec<String>,
}

pub(crate) fn plan(analysis: &Analysis, context: &Context<'_>) -> SqlResult<JoinPlan> {
    let keyed = plan_join_keys(analysis, context)?;
    let sources = &analysis.scope.sources;
    // A join is the left input of the next one, so its names get one `L_` for each later join.
    let prefix = |index: usize| "L_".repeat(keyed.len() - 1 - index);
    let step = plan_join_side(
        context,
        &sources[0],
        &format!("{}Left", prefix(0)),
        keyed[0].sides[0].as_ref(),
        analysis.joins[0].condition,
    )?;

    let mut joined = JoinPlan {
        step,
        key: JoinKey::Synthetic,
        copartitioned: Vec::new(),
        warnings: Vec::new(),
    };

    for (index, (info, keyed)) in analysis.joins.iter().zip(&keyed).enumerate() {
        if matches!(joined.key, JoinKey::Foreign) {
            // The next join looks up rows in this result, so it needs a store.
            joined.step = context.materialize(
                joined.step,
                &format!("{}Join-Materialize", prefix(index - 1)),
            )?;
        }

        let prefix = prefix(index);
        let left = if index == 0 {
            joined.step
        } else {
            rekey(
                context,
                joined.step,
                &format!("{prefix}Left"),
                keyed.sides[0].as_ref(),
                info.condition,
            )?
        };

        let right = plan_join_side(
            context,
            &sources[index + 1],
            &format!("{prefix}Right"),
            keyed.sides[1].as_ref(),
            info.condition,
        )?;

        if !matches!(keyed.key, JoinKey::Foreign) {
            let sides = [0, index + 1].map(|position| {
                (
                    sources[position].alias.clone(),
                    sources[position].source.topic.clone(),
                )
            });
            joined.copartitioned.push(CopartitionedSources {
                sides,
                place: info.place,
            });
        }

        if info.within.is_some_and(|within| within.grace.is_none())
            && context.purpose != QueryKind::OneOff
        {
            joined.warnings.push(missing_grace_warning(info.kind));
        }

        if info.within.is_some()
            && info.kind != JoinKind::Inner
            && context.purpose == QueryKind::OneOff
        {
            joined.warnings.push(OUTER_JOIN_WARNING.to_owned());
        }

        let is_right_reserialized = keyed.sides[1]
            .as_ref()
            .is_some_and(|keying| keying.format.is_some());
        let is_lookup = left.kind == SourceKind::Stream && right.kind == SourceKind::Table;
        if is_lookup
            && is_right_reserialized
            && context.purpose == QueryKind::Persistent
            && !context.settings.waits_for_inputs()
        {
            joined
                .warnings
                .push(table_lag_warning(&sources[index + 1].source.name));
        }

        let table = &sources[index + 1].source;
        let shares_topic = sources.iter().any(|other| {
            other.source.kind == SourceKind::Stream && other.source.topic == table.topic
        });
        if is_lookup && shares_topic && context.purpose == QueryKind::OneOff {
            joined.warnings.push(shared_topic_warning(&table.name));
        }

        let site = JoinPlanner {
            analysis,
            context,
            info,
            keyed,
            name: format!("{prefix}Join"),
            index,
        };
        joined.step = site.join(left, right)?;
        joined.key = keyed.key.clone();
    }

    joined.warnings.dedup();
    Ok(joined)
}

fn missing_grace_warning(kind: JoinKind) -> String {
    let effect = match kind {
        JoinKind::Inner => "keeps its rows for 24 hours",
        _ => "gives a row with NULLs at once, and a second row when the match arrives",
    };
    format!(
        "DEPRECATION NOTICE: Stream-stream joins statements without a GRACE PERIOD will not be \
         accepted in a future ksqlDB version.\n\
         Such a join {effect}. Say how late a row may be, as in WITHIN 1 HOUR GRACE PERIOD 15 \
         MINUTES."
    )
}

/// Builds the warning for a repartitioned table: a task waits for lagging inputs, but not for rows
/// still being repartitioned.
fn table_lag_warning(table: &Name) -> String {
    format!(
        "The table {} goes through an internal topic, because of the format of its key. Rows of \
         the stream can overtake its rows there and then find no match, above all while the query \
         starts. To make them wait, create the query after SET 'max.task.idle.ms'='5000';",
        quoted(table)
    )
}

/// A live query without a server has infinite grace, so a row is never known to be unmatched.
const OUTER_JOIN_WARNING: &str = "Without a server, this outer join shows only the rows that \
                                  match, because a match may come at any time. To see the others \
                                  too, leave out EMIT CHANGES, or run the query on a server.";

/// Builds the warning for a table that shares a stream's topic: each topic is read only once, so
/// the table cannot be loaded first.
fn shared_topic_warning(table: &Name) -> String {
    format!(
        "The table {} has the topic of a stream that it is joined with. So the join does not see \
         its present rows, but those that it had when each record was written.",
        quoted(table)
    )
}

/// Reads a source, rekeys it for its join, and prefixes its columns with its alias.
fn plan_join_side(
    context: &Context<'_>,
    aliased: &AliasedSource,
    name: &str,
    keying: Option<&SideKeyPlan>,
    place: Span,
) -> SqlResult<Step> {
    let step = context.read(&format!("KafkaTopic_{name}"), &aliased.source, true)?;
    let step = context.materialize(
        rekey(context, step, name, keying, place)?,
        &format!("KafkaTopic_{name}-Reduce"),
    )?;
    let schema = prefix_columns(aliased, &step.schema);
    Ok(step.then(format!("PrependAlias{name}"), Op::Rename, schema))
}

/// Gives one side of a join the key and key format that `keying` asks for, if it lacks them.
fn rekey(
    context: &Context<'_>,
    step: Step,
    side: &str,
    keying: Option<&SideKeyPlan>,
    place: Span,
) -> SqlResult<Step> {
    let Some(keying) = keying else {
        return Ok(step);
    };
    let format = keying.format.clone().unwrap_or_else(|| step.key.clone());
    if !keying.changes_key && !keying.is_forced && format == step.key {
        return Ok(step);
    }

    let is_table = step.kind == SourceKind::Table;
    if is_table && keying.changes_key {
        let advice = match &step.key_columns()[..] {
            [only] => format!(
                "make sure that the criteria uses the TABLE's key column {} instead of [{}]",
                only.name, keying.by
            ),
            _ => "joins on tables with multiple columns is not yet supported.".to_owned(),
        };
        return reject_at(
            place,
            format!("Cannot repartition a TABLE source. If this is a join, {advice}"),
        );
    }

    if step.key.window.is_some() && (keying.changes_key || !keying.is_forced) {
        return reject_at(place, WINDOWED_REPARTITION);
    }

    if step.key.window.is_some() && is_table {
        return reject_at(
            place,
            format!(
                "{WINDOWED_REPARTITION} As a result, ksqlDB does not support joins on windowed \
                 sources with Schema-Registry-enabled key formats (AVRO, JSON_SR, PROTOBUF) at \
                 this time. Please repartition your sources to use a different key format before \
                 performing the join."
            ),
        );
    }

    let name = format!("{side}SourceKeyed");
    let mut step = context.rekey(step, &name, std::slice::from_ref(&keying.by), &format)?;
    if is_table {
        step = context.materialize(
            context.repartition(step, &format!("{name}-SelectKey"))?,
            &format!("{name}-Materialize"),
        )?;
    }

    Ok(step)
}

struct JoinPlanner<'a> {
    analysis: &'a Analysis,
    context: &'a Context<'a>,
    info: &'a JoinInfo,
    keyed: &'a KeyedJoin,
    name: String,
    index: usize,
}

impl JoinPlanner<'_> {
    fn join(&self, mut left: Step, mut right: Step) -> SqlResult<Step> {
        let context = self.context;
        let info = self.info;
        let name = &self.name;
        let is_foreign = matches!(self.keyed.key, JoinKey::Foreign);
        if !is_foreign {
            self.check_keys(&left, &right)?;
        }

        self.check_clauses(left.kind, right.kind, is_foreign)?;
        let key = left.key.clone();
        let kind = left.kind;
        let kind_of_join = if info.kind == JoinKind::Right {
            JoinKind::Left
        } else {
            info.kind
        };
        if info.kind == JoinKind::Right {
            std::mem::swap(&mut left, &mut right);
        }

        let mut columns: Vec<Column> = self
            .keyed
            .columns
            .iter()
            .chain(left.schema.value())
            .chain(right.schema.value())
            .cloned()
            .collect();

        // A synthetic key is the first column, and is copied to a value column.
        let copies_key_to = matches!(self.keyed.key, JoinKey::Synthetic).then(|| {
            // Replace an earlier join's key column of the same name.
            let copy = to_value_column(&self.keyed.columns[0]);
            let position = columns[1..]
                .iter()
                .position(|column| column.name == copy.name)
                .unwrap_or(columns.len() - 1);
            columns.splice(1 + position..columns.len().min(2 + position), [copy]);
            position
        });

        let schema = columns.into_iter().collect();
        let how = match info.within {
            Some(within) => {
                (left, right) = (
                    context.repartition(left, &format!("{name}-left"))?,
                    context.repartition(right, &format!("{name}-right"))?,
                );
                let this = if info.kind == JoinKind::Outer {
                    "OUTERTHIS"
                } else {
                    "JOINTHIS"
                };
                let other = if info.kind == JoinKind::Inner {
                    "JOINOTHER"
                } else {
                    "OUTEROTHER"
                };

                let store = |role: &str, number: usize, side: &Step| {
                    context.internal(
                        &format!("KSTREAM-{role}-{number:010}-store"),
                        &side.schema,
                        &key,
                        &value_format(side),
                    )
                };

                let stores = Box::new([
                    store(this, 2 * self.index, &left)?,
                    store(other, 2 * self.index + 1, &right)?,
                ]);
                let grace = if context.purpose == QueryKind::OneOff {
                    Some(INFINITE_GRACE_MS)
                } else {
                    within.grace.map(|grace| grace.millis())
                };

                if [within.before, within.after]
                    .iter()
                    .chain(&within.grace)
                    .any(|length| length.millis() >= INFINITE_GRACE_MS)
                {
                    return reject_at(
                        info.place,
                        format!("WITHIN durations must be less than {INFINITE_GRACE_MS} ms."),
                    );
                }

                JoinStrategy::Streams {
                    before: within.before.millis(),
                    after: within.after.millis(),
                    grace,
                    stores,
                }
            }
            None if kind == SourceKind::Stream => {
                left = context.repartition(left, name)?;
                JoinStrategy::StreamTable
            }
            None if is_foreign => JoinStrategy::ForeignKey(compile_term(
                &context.compiler(&left.schema),
                &self.analysis.scope.flatten(&info.left)?,
                "Left Join Expression",
            )?),
            None => JoinStrategy::Tables,
        };

        let op = Op::Join(Arc::new(JoinStep {
            kind: kind_of_join,
            is_swapped: info.kind == JoinKind::Right,
            how,
            copies_key_to,
        }));

        Ok(Step {
            name: name.clone(),
            op,
            inputs: vec![left, right],
            schema,
            kind,
            key,
        })
    }

    fn check_keys(&self, left: &Step, right: &Step) -> SqlResult<()> {
        let place = self.info.condition;
        match (&left.key_columns()[..], &right.key_columns()[..]) {
            ([a], [b]) if a.sql_type != b.sql_type => reject_at(
                place,
                format!(
                    "Invalid join. Key types differ: {} vs {}",
                    a.sql_type, b.sql_type
                ),
            ),
            ([_], [_]) if left.key.spec == right.key.spec => Ok(()),
            ([_], [_]) => reject_at(
                place,
                format!(
                    "Key format mismatch in join. left: {}, right: {}",
                    left.key.spec.format, right.key.spec.format
                ),
            ),
            _ => reject_at(place, "Multi-key joins not supported"),
        }
    }

    /// Rejects a WITHIN clause or a RIGHT join that does not suit the kinds of the sides.
    /// `is_foreign` means a foreign-key join.
    fn check_clauses(
        &self,
        left: SourceKind,
        right: SourceKind,
        is_foreign: bool,
    ) -> SqlResult<()> {
        let is_right = self.info.kind == JoinKind::Right;
        let problem = match (left, right, self.info.within.is_some()) {
            (_, SourceKind::Stream, false) => {
                "Stream-Stream joins must have a WITHIN clause specified. None was provided. Say \
                 how far apart two rows may be, as in JOIN … WITHIN 1 HOUR GRACE PERIOD 15 MINUTES \
                 ON …"
            }
            (SourceKind::Stream, SourceKind::Table, true) => {
                "A window definition was provided for a Stream-Table join. These joins are not \
                 windowed. Please drop the window definition (ie. the WITHIN clause) and try to \
                 execute your join again."
            }
            (SourceKind::Table, _, true) => {
                "A window definition was provided for a Table-Table join. These joins are not \
                 windowed. Please drop the window definition (i.e. the WITHIN clause) and try to \
                 execute your Table-Table join again."
            }
            (SourceKind::Stream, SourceKind::Table, false) if is_right => {
                "Invalid join type encountered: RIGHT [OUTER] JOIN"
            }
            _ if is_foreign && is_right => "RIGHT OUTER JOIN on a foreign key is not supported",
            _ => return Ok(()),
        };

        reject_at(self.info.place, problem)
    }
}
