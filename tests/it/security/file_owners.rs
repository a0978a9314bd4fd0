//! Tests that a command run as root leaves its files to the owner of their directory.

use std::fs;
use std::os::unix::fs::{MetadataExt, chown};
use std::path::{Path, PathBuf};
use std::process::Command;

use test_support::broker::Broker;
use test_support::call::call;
use test_support::programs::{self, input, output_of};
use test_support::wait::wait_until;

const OWNER: u32 = 54321;

/// Returns a directory of another user's, or `None` if the tests do not run as root.
#[allow(clippy::print_stderr)]
fn foreign_directory() -> Option<tempfile::TempDir> {
    let dir = tempfile::tempdir().expect("a directory");
    if chown(dir.path(), Some(OWNER), Some(OWNER)).is_err() {
        eprintln!("SKIPPED: only root can create files for another user");
        return None;
    }
    Some(dir)
}

fn ottla(dir: &Path, line: &str) -> Command {
    let mut command = programs::ottla(&Vec::from_iter(line.split_whitespace()));
    command.current_dir(dir);
    command
}

/// Returns all files and directories below `dir`, each with its user and group.
fn owners(dir: &Path) -> Vec<(PathBuf, u32, u32)> {
    let mut found = Vec::new();
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        if let Ok(metadata) = entry.metadata() {
            found.push((entry.path(), metadata.uid(), metadata.gid()));
            found.extend(owners(&entry.path()));
        }
    }
    found
}

fn assert_all_given_away(dir: &Path) {
    let mut kept = owners(dir);
    assert!(!kept.is_empty());
    kept.retain(|(_, user, group)| (*user, *group) != (OWNER, OWNER));
    assert!(kept.is_empty(), "{kept:?}");
}

#[test]
fn a_node_a_restore_and_new_certificates_leave_nothing_to_root() {
    let Some(temporary) = foreign_directory() else {
        return;
    };
    let dir = temporary.path();
    let serve = "serve --data disks/a --listen 127.0.0.1:0 --secure certs --remote bucket \
                 --override remote.backup.interval.ms=1000";
    let node = Broker::start_command(&mut ottla(dir, serve));

    let produce = format!(
        "produce orders --create -b {} --command-config certs/users/admin/client.properties",
        node.address
    );
    output_of(ottla(dir, &produce).stdin(input(b"lamp\n")));
    wait_until("a backup", || {
        let dry_run = ottla(dir, "restore --from bucket --dry-run").output();
        String::from_utf8_lossy(&dry_run.expect("it runs").stdout).contains("orders")
    });
    assert_eq!(node.terminate(), Some(0));

    output_of(&mut ottla(dir, "certificates certs --user alice"));
    output_of(&mut ottla(
        dir,
        "restore --from bucket --data restored --yes",
    ));
    assert_all_given_away(dir);
}

#[test]
fn a_local_cluster_and_a_format_leave_nothing_to_root() {
    let Some(temporary) = foreign_directory() else {
        return;
    };
    let dir = temporary.path();
    let serve = "serve --data cluster --listen 127.0.0.1:0 --nodes 2";
    assert_eq!(
        Broker::start_command(&mut ottla(dir, serve)).terminate(),
        Some(0)
    );

    let config = tempfile::NamedTempFile::new().expect("a file");
    let text = "process.roles=broker,controller\nnode.id=1\ncontroller.listener.names=CONTROLLER\n\
                listeners=PLAINTEXT://localhost:1,CONTROLLER://localhost:2\nlog.dirs=new/a,new/b\n\
                controller.quorum.bootstrap.servers=localhost:2\n";
    fs::write(&config, text).expect("written");
    let format = format!(
        "storage format --standalone --cluster-id 4L6g3nShT-eMCtK--X86sw --config {}",
        config.path().display()
    );
    output_of(&mut ottla(dir, &format));
    assert_all_given_away(dir);
}

#[tokio::test]
async fn a_daemon_leaves_its_output_to_the_owner_of_the_directory() {
    let Some(temporary) = foreign_directory() else {
        return;
    };
    let config = tempfile::NamedTempFile::new().expect("a file");
    let text = "node.id=1\nlisteners=PLAINTEXT://127.0.0.1:0\nlog.dirs=/dev/null/none\n";
    fs::write(&config, text).expect("written");
    let line = format!("kafka-server-start -daemon {}", config.path().display());
    let logs = temporary.path().join("logs").display().to_string();

    let said = call(&line).variable("LOG_DIR", &logs).transcript().await;

    assert!(said.contains("the broker has ended"), "{said}");
    assert_all_given_away(temporary.path());
}
