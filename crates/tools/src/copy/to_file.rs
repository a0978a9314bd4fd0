//! Copies a topic into a file.

use std::path::Path;

use anyhow::Context;
use ottla_record_tools::relay::{FileSink, Patience, Sink};
use serde_json::json;

use super::origin::Origin;
use super::running;
use crate::args::Options;
use crate::exit::Exit;
use crate::session::Session;
use crate::signals::Signals;

pub(super) async fn copy(session: &mut Session, options: &Options, mut origin: Origin, path: &Path) -> anyhow::Result<Exit> {
    let mut sink = FileSink::open(path, &origin.description, options.has("overwrite"))?;
    let mut plan = origin.plan(options, &|partition| sink.position(partition).map(|position| (position, position)))?;
    let state = match (path.exists(), options.has("overwrite")) {
        (false, _) => "new",
        (true, false) => "to be extended",
        (true, true) => "to be replaced",
    };
    plan.target = (format!("file {}, {state}", path.display()), json!({"file": path.to_string_lossy(), "created": !path.exists()}));
    (plan.configs, plan.groups) = (origin.description.configs.clone(), origin.description.groups.clone());
    if let Some(exit) = plan.present(session, options)? {
        return Ok(exit);
    }
    sink.begin(&origin.description)?;
    let patience = Patience::new(origin.topic.as_ref().context("only a topic can be copied into a file")?);
    match running::run(session, &mut plan, &mut origin.source, Sink::File(&mut sink), patience, &mut Signals::listen()?).await? {
        Ok(tally) => sink.finish(&origin.description).map(|()| plan.conclude(session, tally, Exit::SUCCESS)),
        Err(exit) => Ok(exit),
    }
}
