//! `ottla certificates DIR` creates or renews the security files for a cluster and its clients, and
//! prints where to install them. [`ottla_security::certificates`] writes the files.

use std::ffi::OsString;
use std::io::{self, Write};
use std::path::Path;

use clap::{Arg, Command, ValueHint};
use ottla_admin_tools::cluster::certificate_days;
use ottla_cli::args::{self, value, with_general_args};
use ottla_cli::exit::{Exit, Usage};
use ottla_cli::output::{Format, print_json};
use ottla_cli::session::Session;
use ottla_cli::time::local_minute;
use ottla_security::certificates::{ADMIN, Directory, Request, Validity};
use serde_json::{Value, json};

pub(super) fn command() -> Command {
    with_general_args(
        args::command(
            "certificates",
            "Generate certificates, passwords and configs for a secure cluster",
        )
        .args([
            Arg::new("dir")
                .value_name("DIR")
                .value_hint(ValueHint::DirPath)
                .help("Output directory, new or from an earlier run"),
            value(
                "host",
                "NAME",
                "Add a node's hostname or IP address. localhost and this machine are always \
                 included; may be repeated",
            )
            .value_hint(ValueHint::Hostname),
            value(
                "user",
                "NAME",
                "Add a user with a password and a certificate. admin is always included; may be \
                 repeated",
            ),
            value(
                "revoke",
                "NAME",
                "Remove a user and revoke their certificates. Add --user NAME to issue new ones; \
                 may be repeated",
            ),
            value(
                "days",
                "DAYS",
                "Validity of node and user certificates [default: 730]",
            ),
        ]),
    )
}

pub(super) fn run(session: &mut Session, words: &[OsString]) -> anyhow::Result<Exit> {
    let Some(options) = crate::tool::parse_builtin_args(session, command(), words)? else {
        return Ok(Exit::SUCCESS);
    };
    let path = match options.stray() {
        [path] if !path.is_empty() => Path::new(path),
        [_, extra, ..] => {
            return Err(Usage(format!(
                "unexpected argument '{extra}'; repeat --host or --user for each name"
            ))
            .into());
        }
        _ => return Err(Usage::new("DIR is missing: the directory for the certificates").into()),
    };

    let validity = certificate_days(&options)?.map_or(Request::default().validity, Validity::days);
    let machine = ottla_sys::process::host_name();
    let request = Request {
        hosts: options.values("host"),
        aliases: vec![&machine],
        users: options.values("user"),
        validity,
    };
    let revoked = options.values("revoke");
    let directory = Directory::revoke_and_update(path, &revoked, &request)?;
    for gap in directory.revocation_warnings(&revoked) {
        session.warn(gap);
    }

    if directory.is_new && request.hosts.len() >= 3 {
        session.warn(
            "server.properties describes one node; for a cluster of these hosts, 'ottla cluster \
             init' writes a finished folder for each",
        );
    }

    if session.format() == Format::Json {
        print_json(session, &to_json(&directory, validity, &revoked))?;
    } else {
        print_files(&mut session.out, &directory, validity)?;
        print_next_steps(&mut session.out, &directory, &revoked)?;
    }

    Ok(Exit::SUCCESS)
}

fn to_json(directory: &Directory, validity: Validity, revoked: &[&str]) -> Value {
    let user = |name: &str| {
        json!({
            "name": name,
            "directory": directory.user_folder(name),
            "superUser": name == ADMIN,
        })
    };
    json!({
        "created": directory.is_new,
        "validUntilMs": validity.to_ms,
        "hosts": directory.hosts(),
        "authorityFile": directory.authority_file(),
        "serverDirectory": directory.server_folder(),
        "serverPropertiesEdited": directory.has_edited_properties,
        "users": directory.users().into_iter().map(user).collect::<Vec<_>>(),
        "revoked": revoked,
    })
}

fn print_files(out: &mut impl Write, directory: &Directory, validity: Validity) -> io::Result<()> {
    let done = if directory.is_new {
        "Made an authority and certificates"
    } else {
        "Renewed the certificates"
    };
    writeln!(out, "{done}, valid until {}.", local_minute(validity.to_ms))?;
    writeln!(out, "Hosts: {}", directory.hosts().join(", "))?;
    writeln!(
        out,
        "Users: {} (only {ADMIN} needs no ACLs)\n",
        directory.users().join(", ")
    )?;
    writeln!(
        out,
        "Copy to each node:  {}",
        directory.server_folder().display()
    )?;

    writeln!(
        out,
        "Give to each user:  {}",
        directory.user_folder("NAME").display()
    )?;
    writeln!(
        out,
        "Keep to yourself:   {}\n",
        directory.authority_file().display()
    )
}

fn print_next_steps(
    out: &mut impl Write,
    directory: &Directory,
    revoked: &[&str],
) -> io::Result<()> {
    if directory.is_new {
        writeln!(out, "Start a node:\n  {}", directory.serve_command())?;
        return writeln!(
            out,
            "Connect to it:\n  {}",
            directory.connect_command(&format!("{}:9092", directory.advertised_host()))
        );
    }

    if !revoked.is_empty() {
        writeln!(
            out,
            "Revoked the earlier certificates of {}. Running ottla nodes pick up crl.pem.",
            revoked.join(", ")
        )?;
        return writeln!(
            out,
            "Restart the nodes: until then the old passwords and the open connections still work."
        );
    }

    let kept = if directory.has_edited_properties {
        ", the passwords and your server.properties"
    } else {
        " and the passwords"
    };
    writeln!(out, "The authority{kept} are unchanged.")?;
    writeln!(
        out,
        "Running ottla nodes pick up new certificates. Restart them for a new user's password."
    )
}
