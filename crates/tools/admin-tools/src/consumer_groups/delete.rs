//! Runs `--delete` and `--delete-offsets`.

use ottla_cli::args::Options;
use ottla_cli::exit::Exit;
use ottla_cli::session::Session;
use ottla_client_core::admin::Admin;
use ottla_wire::protocol::error_code::ErrorCode;

use crate::group_tools::behavior::Behavior;
use crate::group_tools::{
    Kind, delete_offsets, deletion, describe_existing, explain_error, group_ids,
};

pub(super) async fn groups(
    session: &mut Session,
    behavior: Behavior,
    options: &Options,
    admin: &Admin,
    servers: &str,
) -> anyhow::Result<Exit> {
    let ids = group_ids(session, options, admin, Kind::Consumer).await?;

    if options.is_short() && !options.has("all-groups") {
        // `groups delete readers orders` may be meant to delete the offsets of topic `orders`, so
        // the short command deletes nothing unless every name is a group.
        for (id, description) in describe_existing(admin, &ids).await {
            if let Err(error) = description
                && error.is(ErrorCode::GroupIdNotFound)
            {
                return Err(explain_error(admin, Kind::Consumer, &id, error).await);
            }
        }
    }

    deletion::run(
        session,
        behavior,
        options,
        (admin, servers),
        Kind::Consumer,
        &ids,
        "all committed offsets",
    )
    .await
}

pub(super) async fn offsets(
    session: &mut Session,
    behavior: Behavior,
    options: &Options,
    admin: &Admin,
) -> anyhow::Result<Exit> {
    let group = options.value("group")?.unwrap_or_default();
    let topics = options.values("topic");
    delete_offsets::delete_for_topics(
        session,
        behavior,
        options,
        admin,
        Kind::Consumer,
        group,
        &topics,
    )
    .await
}
