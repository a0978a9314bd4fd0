//! API routes to list groups, show a group's lag, and reset or delete offsets.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ottla_client_core::TopicPartition;
use ottla_client_core::admin::{
    Admin, GroupState, GroupType, IsolationLevel, ListGroupsFilter, OffsetSpec,
};
use ottla_operations::groups::partitions::Topics;
use ottla_operations::groups::reset::{Notice, Reset, ResetPlan, Scope, changeable_offsets};
use ottla_operations::groups::status::{GroupStatus, LookupLimits, PartitionStatus};
use ottla_operations::groups::target::ResetTarget;
use ottla_operations::groups::{GroupError, Kind, offsets};
use ottla_wire::common::topic_partition::by_topic;
use serde_json::{Value, json};

use super::permissions;
use crate::call::ApiCall;
use crate::fields::{Fields, invalid_field, long_as_string};
use crate::list::{self, SortKey};
use crate::plan::{ChangePlan, flag, join_with_commas};
use crate::problem::{Cause, Problem, Result, require_all_ok, single_result};
use crate::snapshot::Group;
use ottla_wire::common::errors::pluralize;

/// The limits for fetching a group's next unread records, if the snapshot lacks them.
const LOOKUP_TIMEOUT: Duration = Duration::from_millis(100);
const LOOKUP_BYTES: usize = 16 << 20;

fn sort_key<'a>(group: &'a Group, field: &str) -> Option<SortKey<'a>> {
    Some(match field {
        "name" => SortKey::Text(&group.name),
        "type" => SortKey::Text(group.kind_name()),
        "protocol" => SortKey::Text(&group.protocol),
        "state" => SortKey::Text(group.label()),
        "members" => group
            .members
            .as_ref()
            .map_or(SortKey::Unknown, |members| SortKey::count(members.len())),
        "topics" => group
            .topics()
            .next()
            .map_or(SortKey::Unknown, SortKey::Text),
        "lag" => SortKey::from_number(group.lag().worst().map(|lag| lag as f64)),
        "lagSeconds" => SortKey::from_number(group.seconds.last()),
        "catchUpSeconds" => SortKey::from_number(group.catch_up_seconds()),
        "rate" => SortKey::from_number(group.rates().consumed_per_second),
        _ => return None,
    })
}

pub(crate) async fn list(call: &ApiCall) -> Result<Value> {
    let kind = call
        .maybe_text("type")?
        .map(|_| call.word("type", &["classic", "consumer", "share", "streams"]))
        .transpose()?;
    let view = call.sampler.view().await?;
    let includes_internal = call.flag("internal")?;
    let groups = || {
        view.snapshot
            .groups
            .iter()
            .filter(|group| includes_internal || !group.is_internal())
    };
    let page = list::paginate(
        call,
        groups()
            .filter(|group| kind.is_none_or(|kind| kind == group.kind_name()))
            .collect(),
        sort_key,
    )?;

    Ok(view.add_freshness(page.answer(
        page.rows.iter().map(|group| group.row()).collect(),
        groups().count(),
    )))
}

fn group_not_found(name: &str) -> Problem {
    Cause::NotFound.because(format!("there is no group '{name}' that this user may see"))
}

fn group_is_active(name: &str, state: GroupState) -> Problem {
    Cause::Failed
        .because(format!(
            "group '{name}' is active: its state is {}",
            state.name()
        ))
        .advise("stop its members first")
}

impl From<GroupError> for Problem {
    fn from(error: GroupError) -> Problem {
        match error {
            GroupError::NothingToShift(_) => {
                let advice = "reset it to the earliest or latest offset, or to a given one";
                error.failure().advise(advice).into()
            }
            error => error.into_general().into(),
        }
    }
}

/// Returns a group's offsets, lag, members and history.
pub(crate) async fn details(call: &ApiCall) -> Result<Value> {
    let name = call.name("group")?;
    let view = call
        .sampler
        .view_with(|snapshot| snapshot.group(name).is_some())
        .await?;
    let group = view
        .snapshot
        .group(name)
        .ok_or_else(|| view.stale.clone().unwrap_or_else(|| group_not_found(name)))?;
    let mut current = GroupStatus::clone(group);

    if view.stale.is_none() {
        let mut lookups = LookupLimits {
            timeout: LOOKUP_TIMEOUT,
            max_bytes: LOOKUP_BYTES,
            denied: view.snapshot.unreadable_topics().clone(),
        };
        lookups
            .next_records(call.admin().await?, std::slice::from_mut(&mut current))
            .await;
    }

    let offset = |(partition, status): &(TopicPartition, PartitionStatus)| {
        let position = &status.position;
        json!({
            "topic": partition.topic,
            "partition": partition.partition,
            "committed": long_as_string(position.committed),
            "end": long_as_string(position.log.end),
            "lag": long_as_string(position.committed.and(position.unread())),
            "maxLag": long_as_string(current.lag_in(position).max.filter(|max| *max >= 0)),
            "firstUnread": long_as_string(position.first_unread()),
            "member": current.member_of(status).map(|member| &member.id),
            "lagSeconds": position
                .committed
                .and(position.lag_ms(current.sampled_ms))
                .map(|ms| ms as f64 / 1000.0),
            "deleted": long_as_string(position.deleted()),
        })
    };

    let history = json!({
        "times": view.snapshot.times,
        "lags": group.lags.to_json(),
        "seconds": group.seconds.to_json(),
    });
    let mut answer = json!({"group": group.row(), "history": history, "notes": current.notes()});
    answer["denied"] = if view.stale.is_none() {
        permissions::denied_on_group(call, name).await
    } else {
        json!([])
    };
    answer["offsets"] = current.partitions.iter().map(offset).collect();
    answer["members"] = Value::from_iter(current.members().iter().map(|member| {
        let assignment = by_topic(
            member
                .assignment
                .iter()
                .map(|partition| (&partition.topic, partition.partition)),
        );
        let assignment: Value = assignment
            .into_iter()
            .map(|(topic, partitions)| {
                json!({
                    "topic": topic,
                    "partitions": partitions,
                })
            })
            .collect();
        json!({
            "id": member.id,
            "clientId": member.client_id,
            "host": member.host,
            "instanceId": member.instance_id,
            "assignment": assignment,
        })
    }));
    Ok(view.add_freshness(answer))
}

/// Returns the group's type. Fails if the group has members.
async fn require_inactive(call: &ApiCall, name: &str) -> Result<GroupType> {
    require_inactive_unless(call, name, &[]).await
}

/// Like [`require_inactive`], but groups of the `exempt` types may have members.
async fn require_inactive_unless(
    call: &ApiCall,
    name: &str,
    exempt: &[GroupType],
) -> Result<GroupType> {
    let listed = call
        .admin()
        .await?
        .list_groups(&ListGroupsFilter::default())
        .await?;
    // If a broker failed to list its groups, the group may exist, so report that error.
    let missing = || {
        listed
            .errors
            .first()
            .map_or_else(|| group_not_found(name), |(_, error)| error.clone().into())
    };
    let group = listed
        .groups
        .iter()
        .find(|group| group.group_id == name)
        .ok_or_else(missing)?;
    let kind = group.type_.unwrap_or(GroupType::Classic);

    if let Some(state) = group.state.filter(|state| {
        !exempt.contains(&kind) && !matches!(state, GroupState::Empty | GroupState::Dead)
    }) {
        return Err(group_is_active(name, state));
    }

    Ok(kind)
}

/// Returns the CLI command for a group change. Only consumer groups have the short `verb` form.
fn cli_command(
    call: &ApiCall,
    kind: GroupType,
    name: &str,
    [verb, action]: [&str; 2],
    flags: &str,
) -> String {
    let tool = match kind {
        GroupType::Share => "kafka-share-groups",
        GroupType::Streams => "kafka-streams-groups",
        _ => return call.short(&format!("groups {verb}"), &[name], flags),
    };
    format!("{}{} {action}{flags}", call.tool(tool), flag("group", name))
}

/// Plans resetting an inactive group's offsets. No offset moves past its previewed value, unless
/// retention has deleted that.
pub(crate) async fn reset(call: &ApiCall) -> Result<ChangePlan<'_>> {
    let name = call.name("group")?;
    let admin = call.admin().await?;

    let (to, target) = reset_target(call)?;
    let kind = require_inactive(call, name).await?;
    if kind == GroupType::Share && matches!(to, ResetTarget::Offset(_) | ResetTarget::ShiftBy(_)) {
        return Err(invalid_field(
            "to",
            "earliest, latest or time for a share group",
        ));
    }

    let (named, scope) = reset_scope(call, kind).await?;
    let (mut plan, notices) = plan_reset(admin, name, kind.into(), named, to).await?;
    let old = plan.old.remove(name).unwrap_or_default();
    let planned = plan.new.remove(name).unwrap_or_default();

    let mut new = BTreeMap::<TopicPartition, i64>::new();
    let mut capped = BTreeMap::new();
    for (partition, offset) in planned {
        let Some(pinned) = call.pinned(&partition, offset)? else {
            continue;
        };
        if pinned < offset {
            capped.insert(partition.clone(), OffsetSpec::Earliest);
        }
        new.insert(partition, pinned);
    }

    // Retention may have deleted the previewed offset, which would then be out of range.
    for (partition, listed) in admin
        .list_offsets(&capped, IsolationLevel::ReadUncommitted)
        .await
    {
        let start = listed?.offset;
        new.entry(partition)
            .and_modify(|offset| *offset = start.max(*offset));
    }

    let shown = new.clone().into_iter().collect();
    if new.is_empty() {
        return Err(Cause::Failed
            .because(format!("group '{name}' has no offsets"))
            .advise("name a topic"));
    }

    let shifts = || {
        new.iter()
            .filter_map(|(partition, offset)| Some(offset.saturating_sub(*old.get(partition)?)))
    };
    // Sum the forward shifts and the backward shifts separately.
    let [skipped, repeated] = [1, -1].map(|sign: i64| {
        shifts()
            .map(|shift| shift.saturating_mul(sign).max(0))
            .fold(0, i64::saturating_add)
    });
    let warnings = [
        (skipped, "will never be read"),
        (repeated, "will be read again"),
    ];
    let warnings = warnings
        .into_iter()
        .filter(|(count, _)| *count > 0)
        .map(|(count, outcome)| format!("At most {} {outcome}", pluralize(count, "record")));

    let redelivery_warning = (kind == GroupType::Share).then_some(
        "All records from the new offsets on are delivered again, also acknowledged ones",
    );
    let state_warning = (kind == GroupType::Streams && repeated > 0).then_some(
        "The application keeps its state, so its counts and sums get these records twice; \
         kafka-streams-application-reset resets that state",
    );

    let old_offset = |partition| old.get(partition).map(i64::to_string).unwrap_or_default();
    let rows = new
        .iter()
        .map(|(partition, offset)| {
            vec![
                partition.topic.clone(),
                partition.partition.to_string(),
                old_offset(partition),
                offset.to_string(),
            ]
        })
        .collect();

    let count = pluralize(new.len(), "partition");
    let effect = format!("Group '{name}' will get new offsets in {count}.");

    let apply = async move {
        require_all_ok(offsets::commit(admin, kind.into(), name, &new).await)?;
        Ok(format!("Group '{name}' has new offsets in {count}."))
    };

    let command = cli_command(
        call,
        kind,
        name,
        ["reset", "--reset-offsets"],
        &format!("{scope}{target} --execute"),
    );

    let plan = ChangePlan::new(effect, command, Box::pin(apply));
    Ok(plan
        .with_table(&["Topic", "Partition", "Offset", "New offset"], rows)
        .warn(warnings)
        .warn(redelivery_warning)
        .warn(state_warning)
        .warn(notices)
        .pin_offsets(shown))
}

/// Returns the plan that the tools would make, and its warnings.
async fn plan_reset(
    admin: &Admin,
    name: &str,
    kind: Kind,
    named: Option<BTreeSet<TopicPartition>>,
    to: ResetTarget,
) -> Result<(ResetPlan, Vec<String>)> {
    // The tool also resets repartition topics, but the console offers only inputs.
    if let (Kind::Streams, Some(named)) = (kind, &named) {
        let inputs = changeable_offsets(admin, kind, name).await?;
        if let Some(foreign) = named.iter().find(|it| !inputs.contains_key(it)) {
            return Err(Cause::Failed
                .because(format!("{foreign} is not an input of group '{name}'"))
                .advise("choose a topic that it reads"));
        }
    }

    let all = match kind {
        Kind::Consumer => Scope::OwnTopics(None),
        Kind::Share | Kind::Streams => Scope::All,
    };
    let scope = named.map_or(all, |partitions| {
        Scope::Topics(Topics {
            partitions,
            ..Topics::default()
        })
    });
    let mut notices = Vec::new();
    let reset = Reset::of_group(kind, name, scope, to);
    let plan = reset
        .plan(admin, reset.groups.named(), &mut notices)
        .await?;

    let mut warnings = Vec::new();
    for notice in notices {
        match notice {
            Notice::Adjusted(adjustment) => warnings.push(adjustment.to_string()),
            // A member has joined since the group was listed.
            Notice::Active { state, .. } => return Err(group_is_active(name, state)),
            // The other notices are about files, several groups or internal topics.
            _ => {}
        }
    }
    warnings.extend(plan.warnings(admin).await);
    Ok((plan, warnings))
}

/// Returns where a reset goes, and the tool's flag for that.
fn reset_target(call: &ApiCall) -> Result<(ResetTarget, String)> {
    let target = match call.word("to", &["earliest", "latest", "offset", "shift", "time"])? {
        "earliest" => (ResetTarget::Earliest, " --to-earliest".to_owned()),
        "latest" => (ResetTarget::Latest, " --to-latest".to_owned()),
        "offset" => call
            .offset("value")
            .map(|offset| (ResetTarget::Offset(offset), flag("to-offset", offset)))?,
        "shift" => call
            .maybe_long("value")?
            .map(|by| (ResetTarget::ShiftBy(by), flag("shift-by", by)))
            .ok_or_else(|| invalid_field("value", "given"))?,
        // For "time", the value is a timestamp in milliseconds.
        _ => call.offset("value").map(|time| {
            (
                ResetTarget::Since(time),
                flag("to-datetime", ottla_cli::time::TimeFormat::Utc.text(time)),
            )
        })?,
    };

    Ok(target)
}

/// Returns the partitions of a reset, or `None` for all, and the tool's flag for them.
async fn reset_scope(
    call: &ApiCall,
    kind: GroupType,
) -> Result<(Option<BTreeSet<TopicPartition>>, String)> {
    let noun = if kind == GroupType::Streams {
        "input-topic"
    } else {
        "topic"
    };
    let mut numbers = call.ints("partitions")?;
    let topic = match call.maybe_name("topic")? {
        Some(topic) => topic,
        None if numbers.is_empty() => return Ok((None, format!(" --all-{noun}s"))),
        None => return Err(invalid_field("topic", "given with partitions")),
    };

    let scope = if numbers.is_empty() {
        let described = call.topic(topic).await?;
        numbers.extend(
            described
                .partitions
                .iter()
                .map(|partition| partition.partition),
        );
        flag(noun, topic)
    } else {
        flag(noun, format!("{topic}:{}", join_with_commas(&numbers)))
    };

    let partitions = numbers
        .into_iter()
        .map(|number| TopicPartition::new(topic, number));
    Ok((Some(partitions.collect::<BTreeSet<_>>()), scope))
}

/// Plans deleting a group's offsets for one topic. A consumer group may be active, as long as no
/// member reads that topic.
pub(crate) async fn delete_offsets(call: &ApiCall) -> Result<ChangePlan<'_>> {
    let name = call.name("group")?;
    let topic = call.name("topic")?;
    let admin = call.admin().await?;
    let consumer_types = [GroupType::Classic, GroupType::Consumer];
    let kind = require_inactive_unless(call, name, &consumer_types).await?;

    if consumer_types.contains(&kind) {
        let members =
            single_result(admin.describe_consumer_groups(&[name.to_owned()]).await)?.members;
        if members
            .iter()
            .flat_map(|member| &member.assignment)
            .any(|partition| partition.topic == topic)
        {
            return Err(Cause::Failed
                .because(format!("group '{name}' is reading '{topic}'"))
                .advise("stop those members first"));
        }
    }

    let offsets = changeable_offsets(admin, kind.into(), name)
        .await?
        .into_iter()
        .filter(|(partition, _)| partition.topic == topic);
    let (rows, partitions): (Vec<_>, Vec<_>) = offsets
        .filter_map(|(at, committed)| {
            Some((
                vec![at.partition.to_string(), committed?.offset.to_string()],
                at,
            ))
        })
        .unzip();

    if partitions.is_empty() {
        return Err(Cause::NotFound.because(format!(
            "group '{name}' has no offsets for the input topic '{topic}'"
        )));
    }

    let apply = async move {
        match kind {
            GroupType::Share => single_result(
                admin
                    .delete_share_group_offsets(name, &[topic.to_owned()])
                    .await,
            )?,
            _ => require_all_ok(admin.delete_group_offsets(name, &partitions).await?)?,
        }
        Ok(format!(
            "The offsets of group '{name}' for topic '{topic}' were deleted."
        ))
    };

    let scope = flag(
        if kind == GroupType::Streams {
            "input-topic"
        } else {
            "topic"
        },
        topic,
    );

    let command = cli_command(
        call,
        kind,
        name,
        ["delete-offsets", "--delete-offsets"],
        &scope,
    );

    Ok(ChangePlan::new(
        format!("The offsets of group '{name}' for topic '{topic}' will be deleted."),
        command,
        Box::pin(apply),
    )
    .with_table(&["Partition", "Offset"], rows)
    .warn([
        "If the group reads this topic again, it skips or repeats records, depending on its offset \
         reset policy",
    ])
    .require_confirmation(topic)
    .about([topic]))
}

pub(crate) async fn delete(call: &ApiCall) -> Result<ChangePlan<'_>> {
    let name = call.name("group")?;
    let admin = call.admin().await?;
    let kind = require_inactive(call, name).await?;
    let apply = async move {
        single_result(admin.delete_groups(&[name.to_owned()]).await)
            .map(|()| format!("Group '{name}' was deleted."))
    };
    let command = cli_command(call, kind, name, ["delete", "--delete"], "");
    let plan = ChangePlan::new(
        format!("Group '{name}' will be deleted, with its offsets."),
        command,
        Box::pin(apply),
    );

    let warning = match kind {
        GroupType::Share => {
            "If its members come back, they skip all unread records, unless the group's config \
             share.auto.offset.reset has them start earlier"
        }
        GroupType::Streams => {
            "The application keeps its state, so by default its counts and sums get all input \
             again if it comes back; kafka-streams-application-reset resets that state"
        }
        _ => {
            "If its members come back, they skip or repeat records, as their auto.offset.reset says"
        }
    };
    Ok(plan.warn([warning]).require_confirmation(name))
}
