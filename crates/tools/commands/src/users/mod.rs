//! `ottla users` lists, adds and removes the users in a cluster's SCRAM store, and sets passwords.

mod client_file;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::Write;
use std::path::Path;

use anyhow::{Context, bail};
use clap::{Arg, Command};
use ottla_admin_tools::counts::pluralize;
use ottla_cli::args::{self, Options, file, flag, value};
use ottla_cli::exit::{Exit, Failure, Usage};
use ottla_cli::output::{Format, Table, print_json, text};
use ottla_cli::propagation::CommittedChanges;
use ottla_cli::session::Session;
use ottla_cli::{connect, secret};
use ottla_client_core::Admin;
use ottla_client_core::admin::{
    AclBinding, AclBindingFilter, ClientQuotaAlteration, ClientQuotaFilter, ClientQuotaMatch,
    UserScramCredentialAlteration as Alteration,
};
use ottla_security::command::PASSWORD_COMMAND;
use ottla_security::os_random::random_password;
use ottla_security::sasl::user_and_password;
use ottla_wire::common::escape::{escaped, shell_word};
use ottla_wire::common::scram::Mechanism;
use serde_json::{Value, json};
use tempfile::NamedTempFile;

/// A user's mechanisms, each with its number of iterations.
type Credentials = Vec<(Mechanism, i32)>;

pub(super) fn command() -> Command {
    let command = args::command("users", "Add and remove users, and change passwords").args([
        Arg::new("action")
            .value_name("ACTION")
            .value_parser(["list", "add", "password", "remove"])
            .help("Action to run [default: list]"),
        Arg::new("user").value_name("USER").help("Username"),
        file(
            "file",
            "Write the user's client properties to this file [default: standard output]",
        ),
        value(
            "format",
            "FORMAT",
            "Format of the client file. kcat and confluent-kafka take librdkafka [default: java]",
        )
        .value_parser(["java", "librdkafka"]),
        file(
            "password-file",
            "Read the new password from a file [default: generate one]",
        ),
        flag("acls", "Remove the user's ACLs and quotas too"),
    ]);

    args::with_general_args(
        command
            .args(args::connection_args())
            .arg(args::wait_limit("Request timeout").help_heading("Connection")),
    )
}

pub(super) fn run(session: &mut Session, words: &[OsString]) -> anyhow::Result<Exit> {
    session.default_to_local_broker();
    let Some(options) = crate::tool::parse_builtin_args(session, command(), words)? else {
        return Ok(Exit::SUCCESS);
    };

    let (action, user) = parse_action(&options)?;
    session.set_wait_limit(options.wait_limit()?);

    connect::with_admin(
        session,
        options.connection(),
        "describeUserScramCredentials",
        async |session, admin| {
            let mut users: BTreeMap<String, Credentials> = BTreeMap::new();
            for (name, infos) in admin.describe_user_scram_credentials(&[]).await? {
                users.insert(
                    name,
                    infos?
                        .iter()
                        .filter_map(|info| Some((info.mechanism?, info.iterations)))
                        .collect(),
                );
            }

            match (action, users.get(user)) {
                ("list", _) => list(session, &users)?,
                ("add", Some(_)) => {
                    bail!(
                        Failure::new(format!("user '{user}' already exists"))
                            .advise("'ottla users password' sets a new password")
                    )
                }
                ("add", None) => {
                    set_password(session, &options, admin, user, &[]).await?;
                    CommittedChanges {
                        new_user: Some(user.to_owned()),
                        ..Default::default()
                    }
                    .wait_for_brokers(session, admin)
                    .await;
                }
                ("remove", credentials) => {
                    remove(
                        session,
                        &options,
                        admin,
                        user,
                        credentials.map_or(&[], Vec::as_slice),
                    )
                    .await?
                }
                // The only remaining action is `password`.
                (_, None) => bail!(unknown_user(user)),
                (_, Some(credentials)) => {
                    if session.confirm(
                        &format!(
                            "Replace the password of '{user}'? Clients with the old one can no \
                             longer log in."
                        ),
                        false,
                    )? {
                        set_password(session, &options, admin, user, credentials).await?;
                    }
                }
            }

            Ok(Exit::SUCCESS)
        },
    )
}

/// Returns the action and the user, which is empty for `list`.
fn parse_action(options: &Options) -> Result<(&str, &str), Usage> {
    let words: Vec<&str> = options.stray().iter().map(String::as_str).collect();
    let (action, user, allowed_flags): (_, _, &[&str]) = match words[..] {
        [] | ["list"] => ("list", "", &[]),
        ["list", extra, ..] | [_, _, extra, ..] => {
            return Err(Usage(format!("unexpected argument '{extra}'")));
        }
        [action @ ("add" | "password" | "remove")] | [action, ""] => {
            return Err(Usage(format!("USER is missing: ottla users {action} USER")));
        }
        // HTTP Basic authentication ends a name at the first colon, and ACLs treat `*` as everyone.
        ["add", user]
            if user.contains([':', '*', ','])
                || user.contains(char::is_control)
                || user.trim() != user
                || user == "ANONYMOUS" =>
        {
            return Err(Usage(format!(
                "'{}' is not a valid username; use one such as alice",
                user.escape_debug()
            )));
        }
        [action @ ("add" | "password"), user] => {
            (action, user, &["file", "format", "password-file"])
        }
        ["remove", user] => ("remove", user, &["acls"]),
        [other, ..] => {
            return Err(Usage(format!(
                "unknown action '{other}'; expected list, add, password or remove"
            )));
        }
    };

    match ["file", "format", "password-file", "acls"]
        .into_iter()
        .find(|flag| options.has(flag) && !allowed_flags.contains(flag))
    {
        Some(flag) => Err(Usage(format!("{action} does not take --{flag}"))),
        None => Ok((action, user)),
    }
}

fn unknown_user(user: &str) -> Failure {
    Failure::new(format!("there is no user '{user}'")).advise("'ottla users' lists them")
}

fn list(session: &mut Session, users: &BTreeMap<String, Credentials>) -> anyhow::Result<()> {
    let rows = users.iter().map(|(name, all)| {
        (
            name,
            all.iter()
                .map(|(mechanism, _)| mechanism.name())
                .collect::<Vec<_>>(),
        )
    });

    match session.format() {
        Format::Json => print_json(
            session,
            &rows
                .map(|(name, all)| json!({"name": name, "mechanisms": all}))
                .collect::<Value>(),
        ),
        Format::Plain => Ok(users
            .keys()
            .try_for_each(|name| writeln!(session.out, "{}", escaped(name, &[])))?),
        Format::Table => {
            let mut table = Table::new([text("USER"), text("MECHANISMS")]);
            for (name, mechanisms) in rows {
                table.row([name.into(), mechanisms.join(", ").into()]);
            }
            Ok(table.print(session)?)
        }
    }
}

async fn alter(
    session: &mut Session,
    admin: &Admin,
    user: &str,
    alterations: Vec<Alteration>,
) -> anyhow::Result<()> {
    let has_single_store = admin.has_single_user_store().await?;
    // Other brokers accept only one change per user in a request.
    for chunk in alterations.chunks(if has_single_store { usize::MAX } else { 1 }) {
        for result in admin
            .alter_user_scram_credentials(&[(user.to_owned(), chunk.to_vec())].into())
            .await
            .into_values()
        {
            result?;
        }
    }
    if !has_single_store && !session.quiet() {
        session.warn(
            "this applies only to SCRAM logins, because the cluster does not use the single user \
             store of --secure",
        );
    }
    Ok(())
}

/// Sets a given or random password, and prints or writes the user's client file. `credentials` are
/// the user's current mechanisms with their iteration counts.
async fn set_password(
    session: &mut Session,
    options: &Options,
    admin: &Admin,
    user: &str,
    credentials: &[(Mechanism, i32)],
) -> anyhow::Result<()> {
    let password = options.value("password-file")?.map_or_else(
        || random_password().map_err(anyhow::Error::msg),
        secret::from_file,
    )?;
    let mechanism = credentials
        .last()
        .map_or(Mechanism::ScramSha512, |&(mechanism, _)| mechanism);
    let properties = client_file::properties(session, options, mechanism.name(), user, &password)?;
    let path = options.value("file")?;
    let content = client_file::to_text(options, &properties);

    // Write the file first, so that a wrong path cannot lose a generated password.
    let staged = path
        .map(|path| {
            stage_file(session, Path::new(path), &content)
                .with_context(|| format!("cannot write {path}"))
        })
        .transpose()?;

    // Set both mechanisms, because some clients have only one.
    let upsertions = [Mechanism::ScramSha512, Mechanism::ScramSha256].map(|mechanism| {
        let known = credentials
            .iter()
            .find(|(existing, _)| *existing == mechanism);
        Alteration::Upsertion {
            mechanism,
            iterations: known.map_or(mechanism.min_iterations(), |&(_, count)| count),
            password: password.clone(),
        }
    });
    alter(session, admin, user, upsertions.into()).await?;

    if let Some((path, staged)) = path.zip(staged) {
        let (_, kept) = staged.keep()?;
        std::fs::rename(&kept, path).with_context(|| {
            format!(
                "cannot write {path}, so the new password is in {}",
                kept.display()
            )
        })?;
    }

    // Check this last, because the new file may have replaced the caller's.
    if own_login(session, options)
        .await
        .is_some_and(|(name, own)| name == user && own != password)
    {
        session.warn(
            "your own profile or client file still has the old password; switch to the new \
             properties",
        );
    }

    match (session.format(), path) {
        (Format::Json, Some(path)) => print_json(session, &json!({"name": user, "file": path}))?,
        (Format::Json, None) => print_json(
            session,
            &json!({"name": user, "password": password, "properties": properties}),
        )?,
        (_, Some(path)) => {
            writeln!(
                session.out,
                "The password of {user} is in {path}. With that file, {user} runs:"
            )?;
            let file = shell_word(path);
            if client_file::is_for_librdkafka(options) {
                writeln!(session.out, "  kcat -F {file} -L")?;
            } else {
                writeln!(
                    session.out,
                    "  ottla profile create team --command-config {file} --use"
                )?;
            }
        }
        (_, None) => write!(session.out, "{content}")?,
    }

    Ok(())
}

/// Returns the user and password that the caller's settings now have.
async fn own_login(session: &mut Session, options: &Options) -> Option<(String, String)> {
    let mut properties = connect::resolve_profile(session, options.connection())
        .ok()?
        .properties;
    // A password command may prompt, so do not run it again.
    properties.remove(PASSWORD_COMMAND);
    user_and_password(properties.into_iter().collect())
        .await
        .ok()?
}

/// Writes `content` to an owner-only temporary file next to `path`.
fn stage_file(session: &mut Session, path: &Path, content: &str) -> anyhow::Result<NamedTempFile> {
    if let Ok(existing) = path.symlink_metadata() {
        if !existing.is_file() {
            bail!("it is not a regular file");
        }
        if std::fs::read(path)?.starts_with(b"# `ottla certificates`") {
            bail!("the node overwrites it at each start; choose another file");
        }
        if !session
            .confirm(&format!("Replace {}?", path.display()), true)
            .context("it exists")?
        {
            bail!("it exists");
        }
    }
    let mut file = NamedTempFile::new_in(std::path::absolute(path)?.parent().unwrap_or(path))?;
    file.write_all(content.as_bytes())?;
    Ok(file)
}

/// Removes the quotas of `user`, including those for one of the user's client ids.
async fn remove_quotas(admin: &Admin, user: &str) -> Result<(), ottla_client_core::ClientError> {
    let filter = ClientQuotaFilter {
        components: vec![("user".to_owned(), ClientQuotaMatch::Exact(user.to_owned()))],
        strict: false,
    };
    for (entity, quotas) in admin.describe_client_quotas(&filter).await? {
        let ops = quotas.into_keys().map(|name| (name, None)).collect();
        let removal = [ClientQuotaAlteration { entity, ops }];
        for result in admin
            .alter_client_quotas(&removal, false)
            .await
            .into_values()
        {
            result?;
        }
    }
    Ok(())
}

async fn remove(
    session: &mut Session,
    options: &Options,
    admin: &Admin,
    user: &str,
    credentials: &[(Mechanism, i32)],
) -> anyhow::Result<()> {
    let mut acls = match admin.describe_acls(&AclBindingFilter::ANY).await {
        Err(error) if error.is(ottla_client_core::ErrorCode::SecurityDisabled) => Vec::new(),
        acls => acls?,
    };
    acls.retain(|acl| acl.entry.principal.strip_prefix("User:") == Some(user));

    // Afterwards, `acls` has only those that stay in place.
    let removed = if options.has("acls") {
        std::mem::take(&mut acls)
    } else {
        Vec::new()
    };
    if credentials.is_empty() && removed.is_empty() {
        bail!(unknown_user(user));
    }

    let what = format!("user '{user}' and {}", pluralize(removed.len(), "ACL"));
    if !session.confirm(&format!("Remove {what}?"), false)? {
        return Ok(());
    }

    alter(
        session,
        admin,
        user,
        credentials
            .iter()
            .map(|&(mechanism, _)| Alteration::Deletion { mechanism })
            .collect(),
    )
    .await?;

    let exact = |AclBinding { pattern, entry }| AclBindingFilter {
        resource_type: pattern.resource_type,
        name: Some(pattern.name),
        pattern_type: pattern.pattern_type,
        entry: Some(entry),
    };
    let filters: Vec<AclBindingFilter> = removed.into_iter().map(exact).collect();
    for result in admin.delete_acls(&filters).await.into_values() {
        result?;
    }

    if options.has("acls") {
        match remove_quotas(admin, user).await {
            Err(error) if error.is(ottla_client_core::ErrorCode::ClusterAuthorizationFailed) => {
                session.warn(
                    "any quotas of the user remain; removing them needs DescribeConfigs and \
                 AlterConfigs on the cluster",
                )
            }
            result => result?,
        }
    }

    if !acls.is_empty() {
        session.warn(
            "the user's ACLs still apply to client certificates and other logins; to remove \
             them, repeat this with --acls",
        );
    }

    match session.format() {
        Format::Json => print_json(
            session,
            &json!({"name": user, "removedAcls": filters.len()}),
        ),
        _ => Ok(writeln!(session.out, "Removed {what}.")?),
    }
}
