//! Asks for the groups of all four kinds, their members and their offsets.

use std::collections::BTreeMap;
use std::time::Instant;

use futures_util::future::join_all;
use ottla_client::admin::{GroupType, ListGroupsFilter};
use ottla_client::{Admin, ClientError, ErrorCode, TopicPartition};
use ottla_tools::internal::streams_assignment;

use super::model::{Group, Member, Offset, Series, Snapshot, Topic, sum};
use crate::problem::Problem;

const AT_ONCE: usize = 50;
/// The time to catch up is judged from this many samples back.
const WINDOW: usize = 5;
/// Samples are this far apart only if the renewals have rested or failed.
const UNWATCHED_SECONDS: f64 = 120.0;

/// Returns the groups by name, with nothing but what their list tells.
pub(super) async fn list(admin: &Admin, gaps: &mut Vec<Problem>) -> Vec<Group> {
    let listed = admin.list_groups(&ListGroupsFilter::default()).await;
    let (mut listings, error) =
        listed.map_or_else(|error| (Vec::new(), Some(error)), |it| (it.groups, it.errors.into_iter().next().map(|(_, error)| error)));
    gaps.extend(error.map(|error| Problem::from(error).of("groups may be missing")));
    listings.sort_by(|one, other| one.group_id.cmp(&other.group_id));
    listings.dedup_by(|one, other| one.group_id == other.group_id);
    let groups = listings.into_iter().map(|listing| Group {
        name: listing.group_id,
        kind: listing.type_.unwrap_or(GroupType::Classic),
        protocol: listing.protocol,
        state: listing.state.map_or("Unknown", |state| state.name()),
        members: None,
        offsets: Vec::new(),
        rate: None,
        catch_up_seconds: None,
        lags: Series::default(),
        seconds: Series::default(),
    });
    groups.collect()
}

fn is_of_consumers(group: &Group) -> bool {
    group.kind == GroupType::Consumer || (group.kind == GroupType::Classic && matches!(group.protocol.as_str(), "" | "consumer"))
}

type Described = Result<(&'static str, Vec<Member>), ClientError>;

async fn describe(admin: &Admin, groups: &[Group]) -> BTreeMap<String, Described> {
    let names = |is_meant: fn(&Group) -> bool| groups.iter().filter(|it| is_meant(it)).map(|it| it.name.clone()).collect::<Vec<_>>();
    let member = |id, client_id, host, instance_id, assignment| Member { id, client_id, host, instance_id, assignment };
    let mut all: BTreeMap<String, Described> = BTreeMap::new();
    for (name, group) in admin.describe_consumer_groups(&names(is_of_consumers)).await {
        let of =
            |it: ottla_client::admin::MemberDescription| member(it.member_id, it.client_id, it.host, it.group_instance_id, it.assignment);
        all.insert(name, group.map(|group| (group.state.name(), group.members.into_iter().map(of).collect())));
    }
    for (name, group) in admin.describe_classic_groups(&names(|it| it.kind == GroupType::Classic && !is_of_consumers(it))).await {
        let of = |it: ottla_client::admin::ClassicMemberDescription| {
            member(it.member_id, it.client_id, it.host, it.group_instance_id, [].into())
        };
        all.insert(name, group.map(|group| (group.state.name(), group.members.into_iter().map(of).collect())));
    }
    for (name, group) in admin.describe_share_groups(&names(|it| it.kind == GroupType::Share)).await {
        let of = |it: ottla_client::admin::ShareMemberDescription| member(it.member_id, it.client_id, it.host, None, it.assignment);
        all.insert(name, group.map(|group| (group.state.name(), group.members.into_iter().map(of).collect())));
    }
    for (name, group) in admin.describe_streams_groups(&names(|it| it.kind == GroupType::Streams)).await {
        let described = group.map(|group| {
            let members = group.members.iter().map(|it| (it.clone(), streams_assignment(&group, it)));
            (
                group.state.name(),
                members.map(|(it, assignment)| member(it.member_id, it.client_id, it.host, it.instance_id, assignment)).collect(),
            )
        });
        all.insert(name, described);
    }
    all
}

/// A share group's broker tells its lag, because its members leave gaps behind the start offset.
async fn offsets(admin: &Admin, group: &Group) -> Result<BTreeMap<TopicPartition, Offset>, ClientError> {
    let mut offsets = BTreeMap::new();
    if group.kind == GroupType::Share {
        for listed in admin.list_share_group_offsets(&[(group.name.clone(), None)].into()).await.into_values() {
            let known = listed?.into_iter().filter_map(|(partition, it)| Some((partition, it.ok()??)));
            offsets.extend(
                known.map(|(partition, it)| (partition, Offset { committed: Some(it.start_offset), lag: it.lag, ..Offset::default() })),
            );
        }
    } else {
        let known = admin
            .list_group_offsets(&group.name, None, false)
            .await?
            .into_iter()
            .filter_map(|(partition, it)| Some((partition, it.ok()??)));
        offsets.extend(known.map(|(partition, it)| (partition, Offset { committed: Some(it.offset), ..Offset::default() })));
    }
    Ok(offsets)
}

/// Fills in the members and the committed offsets.
pub(super) async fn fill(admin: &Admin, groups: &mut [Group], gaps: &mut Vec<Problem>) {
    let (mut described, mut failure) = (describe(admin, groups).await, None);
    let mut note = |error: ClientError| {
        if !error.is(ErrorCode::GroupIdNotFound) {
            failure.get_or_insert(error);
        }
    };
    for group in groups.iter_mut() {
        match described.remove(&group.name) {
            Some(Ok((state, members))) => (group.state, group.members) = (state, Some(members)),
            Some(Err(error)) => note(error),
            None => {}
        }
    }
    // Groups whose coordinator has just failed to answer would each wait for it again.
    let mut answering: Vec<&mut Group> = groups.iter_mut().filter(|group| group.members.is_some()).collect();
    for some in answering.chunks_mut(AT_ONCE) {
        let answers = join_all(some.iter().map(|group| offsets(admin, group))).await;
        for (group, answer) in some.iter_mut().zip(answers) {
            let mut offsets = answer.map_err(&mut note).unwrap_or_default();
            for (at, member) in group.members.iter().flatten().enumerate() {
                member.assignment.iter().for_each(|partition| offsets.entry(partition.clone()).or_default().member = Some(at));
            }
            group.offsets = offsets.into_iter().collect();
        }
    }
    gaps.extend(failure.map(|error| Problem::from(error).of("some groups lack their members or their lag")));
}

/// Works out the lags and the rate. `seconds` is the time since `old`.
pub(super) fn measure(group: &mut Group, old: Option<&Group>, topics: &mut [Topic], seconds: f64) {
    let (mut advances, mut last_topic) = (Vec::new(), None);
    for (partition, offset) in &mut group.offsets {
        let Ok(at) = topics.binary_search_by(|topic| topic.name().cmp(&partition.topic)) else { continue };
        topics[at].readers += usize::from(last_topic.replace(at) != Some(at));
        let log = topics[at].partition(partition.partition).copied().unwrap_or_default();
        offset.end = log.end;
        // The brokers store a share group's start offset late, so records after it may be done. Only
        // such a group has its lag already.
        let done = log.end.zip(offset.lag).map_or(0, |(end, lag)| end.saturating_sub(lag));
        offset.first_unread = offset.committed.map(|committed| committed.max(log.start.unwrap_or(0)).max(done));
        // After a topic was created again, the committed offset may be beyond its end.
        offset.lag = offset.lag.or(log.end.zip(offset.committed).map(|(end, committed)| end.saturating_sub(committed).max(0)));
        let before = old.and_then(|old| Some(&old.offsets[old.offsets.binary_search_by(|(other, _)| other.cmp(partition)).ok()?].1));
        advances.push(before.and_then(|before| Some(offset.committed?.saturating_sub(before.committed?).max(0))));
        let unmoved = before.filter(|before| before.first_unread == offset.first_unread);
        offset.oldest_ms = unmoved.and_then(|before| before.oldest_ms.filter(|time| time.is_some() || before.end == offset.end));
        if offset.lag > Some(0) && offset.member.is_some() {
            let stuck = before.filter(|it| it.committed == offset.committed && it.stuck_since.is_some());
            offset.stuck_since = stuck.and_then(|it| it.stuck_since).or(Some(Instant::now()));
            offset.was_found_stuck = stuck.map_or(before.is_none() || seconds > UNWATCHED_SECONDS, |it| it.was_found_stuck);
        }
    }
    group.rate = sum(advances.into_iter()).map(|records| records as f64 / seconds);
}

/// Adds the newest values to a group's history.
pub(super) fn record(group: &mut Group, old: Option<&Snapshot>, kept: &[bool], times: &[i64]) {
    let (old, now_ms, lag) = (old.and_then(|old| old.group(&group.name)), times[times.len() - 1], group.lag().map(|lag| lag as f64));
    let oldest = group.offsets.iter().filter_map(|(_, offset)| offset.lag_seconds(now_ms)).reduce(f64::max);
    group.lags = Series::next(old.map(|old| &old.lags), kept, lag);
    group.seconds = Series::next(old.map(|old| &old.seconds), kept, oldest.filter(|seconds| *seconds > 0.0 || lag == Some(0.0)));
    let (then, newest) = (times.len().saturating_sub(WINDOW + 1), times.len() - 1);
    let (shrunk, seconds) = (f64::from(group.lags.0[then] - group.lags.0[newest]), (now_ms - times[then]) as f64 / 1000.0);
    group.catch_up_seconds = lag.filter(|lag| *lag > 0.0 && shrunk > 0.0).map(|lag| (lag * seconds / shrunk).round());
}
