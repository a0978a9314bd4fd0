//! `ottla users` lists, adds and removes the users in a cluster's SCRAM store, and sets passwords.

mod client_file;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::Write;
use std::path::Path;

use anyhow::{Context, bail};
use clap::{Arg, Command};
use ottla_cli::args::{self, Options, file, value};
use ottla_cli::connect::{self, Connection};
use ottla_cli::exit::{Exit, Failure, Usage};
use ottla_cli::output::{Format, print_json, text};
use ottla_cli::propagation::CommittedChanges;
use ottla_cli::report::Report;
use ottla_cli::secret;
use ottla_cli::session::Session;
use ottla_client_core::Admin;
use ottla_client_core::admin::{
    AclBindingFilter, ScramCredentialInfo, UserScramCredentialAlteration as Alteration,
};
use ottla_operations::acls::explain::binding_to_acl;
use ottla_operations::acls::text::acl_text;
use ottla_operations::acls::{exact_filter, remove as remove_acls};
use ottla_operations::configs::{credentials, quotas};
use ottla_security::command::PASSWORD_COMMAND;
use ottla_security::os_random::random_password;
use ottla_security::sasl::user_and_password;
use ottla_wire::common::errors::pluralize;
use ottla_wire::common::escape::{escaped, shell_word};
use ottla_wire::common::scram::Mechanism;
use ottla_wire::protocol::acls::AclPermissionType;
use ottla_wire::protocol::error_code::ErrorCode;
use serde_json::json;
use tempfile::NamedTempFile;

use client_file::ClientFile;

struct Request {
    connection: Connection,
    /// Empty for a list.
    user: String,
    action: Action,
}

enum Action {
    List,
    Add(NewPassword),
    ChangePassword(NewPassword),
    Remove,
}

struct NewPassword {
    /// The file with the password. Without it, a password is generated.
    source: Option<String>,
    client_file: ClientFile,
}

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
    ]);

    let command = args::with_general_args(
        command
            .args(args::connection_args())
            .arg(args::wait_limit("Request timeout").help_heading("Connection")),
    );

    let password_flags = vec!["file", "format", "password-file"];
    let actions = [
        ("list", Vec::new()),
        ("add", password_flags.clone()),
        ("password", password_flags),
        ("remove", Vec::new()),
    ];
    args::with_subcommands(command, &actions, &[])
}

pub(super) fn run(session: &mut Session, words: &[OsString]) -> anyhow::Result<Exit> {
    session.default_to_local_broker();
    let Some(options) = crate::tool::parse_builtin_args(session, command(), words)? else {
        return Ok(Exit::SUCCESS);
    };

    let request = parse(&options)?;
    session.set_wait_limit(options.wait_limit()?);

    connect::with_admin(
        session,
        &request.connection,
        "describeUserScramCredentials",
        async |session, admin| {
            execute(session, admin, &request).await?;
            Ok(Exit::SUCCESS)
        },
    )
}

async fn execute(session: &mut Session, admin: &Admin, request: &Request) -> anyhow::Result<()> {
    let user = &request.user;
    let users = credentials::of_all_users(admin).await?;

    match (&request.action, users.get(user)) {
        (Action::List, _) => list(session, &users)?,
        (Action::Add(_), Some(_)) => {
            let failure = Failure::new(format!("user '{user}' already exists"));
            bail!(failure.advise("'ottla users password' sets a new password"))
        }
        (Action::Add(new), None) => {
            set_password(session, admin, request, new, &[]).await?;
            let committed = CommittedChanges {
                new_user: Some(user.clone()),
                ..Default::default()
            };
            committed.wait_for_brokers(session, admin).await;
        }
        (Action::ChangePassword(_), None) => bail!(unknown_user(user)),
        (Action::ChangePassword(new), Some(stored)) => {
            let question = format!(
                "Replace the password of '{user}'? Clients with the old one can no longer log in."
            );
            if session.confirm(&question, false)? {
                set_password(session, admin, request, new, stored).await?;
            }
        }
        (Action::Remove, stored) => {
            let stored = stored.map_or(&[][..], Vec::as_slice);
            remove(session, admin, user, stored).await?;
        }
    }
    Ok(())
}

fn parse(options: &Options) -> Result<Request, Usage> {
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
        ["remove", "*"] => {
            return Err(Usage::new(
                "'*' is not a user; for the ACLs of all users, see 'ottla acls remove --help'",
            ));
        }
        ["remove", user] => ("remove", user, &[]),
        [other, ..] => {
            return Err(Usage(format!(
                "unknown action '{other}'; expected list, add, password or remove"
            )));
        }
    };

    let is_misplaced = |flag: &&str| options.has(flag) && !allowed_flags.contains(flag);
    if let Some(flag) = ["file", "format", "password-file"]
        .into_iter()
        .find(is_misplaced)
    {
        return Err(Usage(format!("{action} does not take --{flag}")));
    }

    let new = NewPassword {
        source: options.value("password-file")?.map(str::to_owned),
        client_file: ClientFile {
            path: options.value("file")?.map(str::to_owned),
            is_for_librdkafka: options.last("format") == Some("librdkafka"),
        },
    };
    Ok(Request {
        connection: options.connection().clone(),
        user: user.to_owned(),
        action: match action {
            "add" => Action::Add(new),
            "password" => Action::ChangePassword(new),
            "remove" => Action::Remove,
            _ => Action::List,
        },
    })
}

fn unknown_user(user: &str) -> Failure {
    Failure::new(format!("there is no user '{user}'"))
        .with_code(ErrorCode::ResourceNotFound)
        .advise("'ottla users' lists them")
}

fn mechanisms(stored: &[ScramCredentialInfo]) -> impl Iterator<Item = Mechanism> {
    stored.iter().filter_map(|info| info.mechanism)
}

fn list(
    session: &mut Session,
    users: &BTreeMap<String, Vec<ScramCredentialInfo>>,
) -> anyhow::Result<()> {
    if session.format() == Format::Plain {
        for name in users.keys() {
            writeln!(session.out, "{}", escaped(name, &[]))?;
        }
        return Ok(());
    }

    let names = |stored: &[_]| Vec::from_iter(mechanisms(stored).map(Mechanism::name));
    Report::new(&Vec::from_iter(users))
        .column("name", text("USER"), |(name, _)| name)
        .column("mechanisms", text("MECHANISMS"), |(_, stored)| {
            names(stored)
        })
        .shown_as(|(_, stored)| names(stored).join(", "))
        .print(session)
}

async fn alter(
    session: &mut Session,
    admin: &Admin,
    user: &str,
    alterations: Vec<Alteration>,
) -> anyhow::Result<()> {
    let has_single_store = admin.has_single_user_store().await?;
    credentials::alter(admin, user, &alterations, has_single_store).await?;

    if !has_single_store && !session.quiet() {
        session.warn(
            "the password applies only to SCRAM logins, because the cluster does not use the \
             single user store of --secure",
        );
    }
    Ok(())
}

/// Sets a given or random password, and prints or writes the user's client file.
async fn set_password(
    session: &mut Session,
    admin: &Admin,
    request: &Request,
    new: &NewPassword,
    stored: &[ScramCredentialInfo],
) -> anyhow::Result<()> {
    let Request {
        connection, user, ..
    } = request;
    let target = &new.client_file;
    let password = match &new.source {
        Some(path) => secret::from_file(path)?,
        None => random_password().map_err(anyhow::Error::msg)?,
    };

    let mechanism = mechanisms(stored).last().unwrap_or(Mechanism::ScramSha512);
    let properties = client_file::properties(
        session,
        connection,
        target,
        mechanism.name(),
        user,
        &password,
    )?;
    let path = target.path.as_deref();
    let content = client_file::to_text(target, &properties);

    // Write the file first, so that a wrong path cannot lose a generated password.
    let staged = path
        .map(|path| {
            stage_file(session, Path::new(path), &content)
                .with_context(|| format!("cannot write {path}"))
        })
        .transpose()?;

    // Set both mechanisms, because some clients have only one.
    let upsertions = [Mechanism::ScramSha512, Mechanism::ScramSha256]
        .map(|mechanism| credentials::new_password(stored, mechanism, &password));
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
    if own_login(session, connection)
        .await
        .is_some_and(|(name, own)| name == *user && own != password)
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
            if target.is_for_librdkafka {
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
async fn own_login(session: &mut Session, connection: &Connection) -> Option<(String, String)> {
    let mut properties = connect::resolve_profile(session, connection)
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

/// Removes a user's password, allow rules and quotas, so that the next user of that name starts
/// with nothing. Deny rules stay, because without them a certificate of that name could do more.
async fn remove(
    session: &mut Session,
    admin: &Admin,
    user: &str,
    stored: &[ScramCredentialInfo],
) -> anyhow::Result<()> {
    let mut allowed = match admin.describe_acls(&AclBindingFilter::ANY).await {
        Err(error) if error.is(ErrorCode::SecurityDisabled) || error.is_unsupported_version() => {
            Vec::new()
        }
        acls => acls?,
    };
    allowed.retain(|acl| {
        acl.entry.principal.strip_prefix("User:") == Some(user)
            && acl.entry.permission_type == AclPermissionType::Allow
    });
    if stored.is_empty() && allowed.is_empty() {
        bail!(unknown_user(user));
    }

    if !allowed.is_empty() && !session.quiet() {
        let lines = allowed.iter().map(|binding| {
            let acl = binding_to_acl(binding.clone());
            format!("{} from {}", acl_text(&acl), acl.host)
        });
        session.announce("These ACLs will be removed", lines)?;
    }

    // A name without a password logs in another way, so this would only take its access away.
    let what = format!("user '{user}' and {}", pluralize(allowed.len(), "ACL"));
    if !session.confirm(&format!("Remove {what}?"), stored.is_empty())? {
        return Ok(());
    }

    if !stored.is_empty() {
        let deletions = mechanisms(stored).map(|mechanism| Alteration::Deletion { mechanism });
        alter(session, admin, user, deletions.collect()).await?;
    }

    let filters: Vec<AclBindingFilter> = allowed.iter().map(exact_filter).collect();
    if let Some(last) = filters.last() {
        remove_acls(admin, &filters).await.with_context(|| {
            format!("'{user}' has no password now, but still has ACLs; run this again with --yes")
        })?;

        // Brokers apply the removals of one request together, so one stands for all.
        let committed = CommittedChanges {
            acls: vec![(last.clone(), false)],
            ..Default::default()
        };
        committed.wait_for_brokers(session, admin).await;
    }

    // Managing users takes only Alter on the cluster, and a quota grants no access.
    match quotas::remove_of_user(admin, user).await {
        Err(error) if error.is(ErrorCode::ClusterAuthorizationFailed) => session.warn(
            "any quotas of the user remain; removing them needs DescribeConfigs and AlterConfigs \
             on the cluster",
        ),
        Err(error) if error.is_unsupported_version() => {}
        result => result?,
    }

    match session.format() {
        Format::Json => print_json(
            session,
            &json!({"name": user, "removedAcls": filters.len()}),
        ),
        _ => Ok(writeln!(session.out, "Removed {what}.")?),
    }
}
