//! Subscriptions by regular expression (RE2 syntax, KIP-848). Sources: `TopicRegexResolver`,
//! `ResolvedRegularExpression`, `maybeUpdateRegularExpressions` and
//! `handleRegularExpressionsResult` of `GroupMetadataManager`.
//!
//! Matching a regex against all topics can be slow, so the shard only requests a resolution
//! ([`RegexResolution`]), which runs outside it ([`resolve_regexes`]). A separate operation then
//! writes the results for all of the group's regexes.
//!
//! Differs: the crate `regex` replaces RE2/J. It has the same syntax except for a few escapes
//! (`\C`, `\Q..\E`), and also runs in linear time.
//!
//! Invariant: a group has at most one resolution in progress.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_log::metadata::image::MetadataImage;
use ottla_wire::protocol::error_code::ErrorCode;

use super::{ConsumerGroup, ConsumerGroupMember, SubscribedTopics, records};
use crate::group::records::GroupRecord;
use crate::group::{Effects, GroupError, GroupShard};
use crate::timers::Now;

/// The minimum interval between refreshes of a group's regexes.
const MIN_REFRESH_INTERVAL_MS: i64 = 10_000;
/// The size limit for a compiled regex, which is untrusted client input.
const SIZE_LIMIT_BYTES: usize = 1 << 20;

/// The topics that a regular expression matched, and the time of the match.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ResolvedRegex {
    pub topics: BTreeSet<String>,
    /// The version of the metadata image.
    pub version: i64,
    pub timestamp_ms: i64,
}

/// A resolution to run with [`resolve_regexes`]. Its result must always be passed to
/// [`GroupShard::regexes_resolved`], even after a failure.
#[derive(Clone, Debug)]
pub struct RegexResolution {
    pub group_id: String,
    pub regexes: BTreeSet<String>,
    pub image: Arc<MetadataImage>,
    pub now_ms: i64,
}

/// How a heartbeat changed its member's subscription regex.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RegexUpdate {
    Unchanged,
    /// The regex changed and still has to be resolved to topics.
    Updated,
    /// The regex changed and is already resolved.
    UpdatedAndResolved,
}

fn compile(regex: &str) -> Result<regex::Regex, regex::Error> {
    // Anchor the regex so that it must match the whole topic name.
    regex::RegexBuilder::new(&format!("^(?:{regex})$"))
        .size_limit(SIZE_LIMIT_BYTES)
        .dfa_size_limit(SIZE_LIMIT_BYTES)
        .build()
}

fn validate_regex(regex: &str) -> Result<(), GroupError> {
    // Compile the bare regex first: the parentheses that `compile` adds could hide a syntax error.
    let bare = regex::RegexBuilder::new(regex)
        .size_limit(SIZE_LIMIT_BYTES)
        .build();
    let Err(error) = bare.and_then(|_| compile(regex)) else {
        return Ok(());
    };

    let reason = match &error {
        // A syntax error has several lines that quote the regex. The last one has the reason.
        regex::Error::Syntax(text) => {
            let last_line = text.lines().last().unwrap_or("");
            last_line.trim_start_matches("error: ").to_owned()
        }
        other => other.to_string(),
    };
    let message =
        format!("SubscribedTopicRegex `{regex}` is not a valid regular expression: {reason}.");
    Err(GroupError::new(
        ErrorCode::InvalidRegularExpression,
        message,
    ))
}

/// Matches the regexes against all topic names. Can be slow.
pub fn resolve_regexes(resolution: &RegexResolution) -> BTreeMap<String, ResolvedRegex> {
    let resolve = |regex: &String| {
        let topics = match compile(regex) {
            Ok(compiled) => resolution
                .image
                .topics
                .iter()
                .filter(|topic| compiled.is_match(&topic.name))
                .map(|topic| topic.name.clone())
                .collect(),
            // Another broker version may have accepted and stored this regex.
            Err(error) => {
                tracing::error!(
                    group = resolution.group_id,
                    regex,
                    %error,
                    "cannot compile the subscription regex; it matches no topics"
                );
                BTreeSet::new()
            }
        };

        let resolved = ResolvedRegex {
            topics,
            version: resolution.image.provenance.offset,
            timestamp_ms: resolution.now_ms,
        };
        (regex.clone(), resolved)
    };

    resolution.regexes.iter().map(resolve).collect()
}

impl GroupShard {
    /// Takes the regex resolution job requested by the last operation. The caller must run it.
    pub fn take_regex_resolution(&mut self) -> Option<RegexResolution> {
        self.requested_resolutions.pop()
    }

    /// Validates a member's new regex, and requests a refresh of the group's regexes if due.
    pub(super) fn update_regexes(
        &mut self,
        now: Now,
        group: &ConsumerGroup,
        old: &ConsumerGroupMember,
        new: &ConsumerGroupMember,
        records: &mut Vec<GroupRecord>,
    ) -> Result<RegexUpdate, GroupError> {
        let group_id = group.group_id();
        let mut update = RegexUpdate::Unchanged;
        let mut has_new_regex = false;
        if old.subscribed_topic_regex != new.subscribed_topic_regex {
            update = RegexUpdate::Updated;
            // This member was the old regex's last subscriber.
            if let Some(regex) = old.regex()
                && group.regex_subscribers(regex) == 1
            {
                records.push(records::regular_expression_tombstone(group_id, regex));
            }

            match new.regex() {
                Some(regex) if group.regex_subscribers(regex) == 0 => {
                    validate_regex(regex)?;
                    has_new_regex = true;
                }
                Some(regex) if group.resolved_regexes.contains_key(regex) => {
                    update = RegexUpdate::UpdatedAndResolved
                }
                // Another member has subscribed to the regex, which is not resolved yet.
                Some(_) => {}
                None if old.regex().is_some() => update = RegexUpdate::UpdatedAndResolved,
                None => {}
            }
        }

        let uses_regexes = has_new_regex || !group.subscribed_regexes.is_empty();
        if !uses_regexes || self.resolving.contains(group_id) {
            return Ok(update);
        }

        // A group's regexes are resolved together, so all have the same time and version.
        let last = group.resolved_regexes.values().next();
        if last.is_some_and(|last| !now.is_past(last.timestamp_ms, MIN_REFRESH_INTERVAL_MS + 1)) {
            return Ok(update);
        }

        let regexes: BTreeSet<String> = group
            .subscribed_regexes_after(old, new)
            .into_keys()
            .collect();
        let refresh_interval_ms = self.config.consumer_regex_refresh_interval_ms;
        let has_unresolved = has_new_regex || regexes.len() != group.resolved_regexes.len();
        let has_new_topics =
            last.map_or(0, |last| last.version) < self.topics.last_version_with_new_topics();
        let has_expired = last.is_none_or(|last| {
            now.is_past(last.timestamp_ms, refresh_interval_ms.saturating_add(1))
        });

        if (has_unresolved || has_new_topics || has_expired) && !regexes.is_empty() {
            self.resolving.insert(group_id.to_owned());
            self.requested_resolutions.push(RegexResolution {
                group_id: group_id.to_owned(),
                regexes,
                image: Arc::clone(self.topics.image()),
                now_ms: now.wall_ms,
            });
        }

        Ok(update)
    }

    /// Handles the result of a resolution, which is `None` if it failed.
    pub fn regexes_resolved(
        &mut self,
        now: Now,
        group_id: &str,
        resolved: Option<BTreeMap<String, ResolvedRegex>>,
    ) -> Effects {
        self.resolving.remove(group_id);
        let mut effects = Effects::replaying(Vec::new());
        let Some(resolved) = resolved else {
            return effects;
        };
        let Ok(mut detached) = self.detach_group(group_id) else {
            return effects;
        };

        let group = &mut detached.group;
        let mut topics: SubscribedTopics = group.common.subscribed_topics().clone();
        let mut topics_changed = false;
        for (regex, resolved) in &resolved {
            if group.regex_subscribers(regex) == 0 {
                continue;
            }
            let old = group.resolved_regexes.get(regex).map(|old| &old.topics);
            if old.unwrap_or(&BTreeSet::new()) != &resolved.topics {
                topics_changed = true;
                topics.add_regex(&resolved.topics);
                topics.remove_regex(old.into_iter().flatten());
            }
            effects
                .records
                .push(records::regular_expression(group_id, regex, resolved));
        }

        let old_hash = group.common.metadata_hash();
        let group_epoch = group.common.group_epoch() + 1;
        let hash = self.topics.group_hash(topics.names());
        if topics_changed || hash != old_hash {
            effects
                .records
                .push(records::group_epoch(group_id, group_epoch, hash));
            group.common.metadata_refreshed(now.wall_ms, group_epoch);
        }

        self.reattach_group(now, detached, true, &mut effects);
        effects
    }
}
