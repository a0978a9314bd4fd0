//! `ottla copy` copies a topic to another topic, cluster or file and back, and a group's offsets to
//! another group. It uses only Kafka's protocol, so either side may be Apache Kafka.
//!
//! `origin` describes the source. `to_topic` and `to_file` make the [`plan`] with `configs` and
//! `groups`, and `running` lets [`ottla_record_tools::relay`] move the records.
//!
//! Invariant: everything that can be refused is refused before the plan is printed, and nothing is
//! changed before that.

mod configs;
mod groups;
mod options;
mod origin;
mod plan;
mod running;
mod sides;
mod target;
mod to_file;
mod to_group;
mod to_topic;

use std::ffi::OsString;

use crate::args::Options;
use crate::exit::Exit;
use crate::session::{Session, runtime};
use options::Route;
use origin::Origin;
use sides::Side;

pub(super) use options::command;

pub(super) fn run(session: &mut Session, words: &[OsString]) -> anyhow::Result<Exit> {
    session.default_to_local_broker();
    let Some(options) = crate::tool::parse_own(session, command(), words)? else { return Ok(Exit::SUCCESS) };
    for notice in options.notices() {
        session.warn(notice);
    }
    session.limit_waits(options.wait_limit()?);
    let route = Route::read(&options)?;
    session.log_to_stderr();
    let runtime = runtime()?;
    let result = runtime.block_on(copy(session, &options, route));
    // This does not wait for names that are still being resolved.
    runtime.shutdown_background();
    result
}

async fn copy(session: &mut Session, options: &Options, route: Route) -> anyhow::Result<Exit> {
    let (origin, side, name) = match route {
        Route::Groups { source, target, topic } => {
            let side = Side::first(session, options).await?;
            return to_group::copy(session, options, &side, (&source, &target), topic.as_deref()).await;
        }
        Route::ToFile { source, path } => {
            let side = Side::first(session, options).await?;
            let origin = Origin::of_topic(session, options, &side, &source, true).await?;
            return to_file::copy(session, options, origin, &path).await;
        }
        Route::FromFile { path, target } => {
            let mut origin = Origin::of_file(options, &path)?;
            let side = match Side::other(session, options).await? {
                Some(other) => other,
                None => Side::first(session, options).await?,
            };
            let name = target.unwrap_or_else(|| origin.description.topic.clone());
            let is_beside = side.cluster_id() == origin.description.cluster_id && name != origin.description.topic;
            origin.choose_groups(options, !is_beside)?;
            (origin, side, name)
        }
        Route::Topics { source, target } => {
            let first = Side::first(session, options).await?;
            let side = Side::other(session, options).await?.unwrap_or_else(|| first.clone());
            let is_beside = side.cluster_id() == first.cluster_id() && source != target;
            (Origin::of_topic(session, options, &first, &source, !is_beside).await?, side, target)
        }
    };
    to_topic::copy(session, options, origin, &side, &name).await
}
