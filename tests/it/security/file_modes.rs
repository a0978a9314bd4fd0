//! Tests that other users of a machine cannot read the files of a node.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use test_support::broker::Broker;
use test_support::files::{copy_dir, repository};
use test_support::programs::{self, input, output_of};
use test_support::wait::wait_until;

const ADMIN: &str = "--command-config data-certificates/users/admin/client.properties";

/// Returns an `ottla` command that runs in `dir` with this umask.
fn ottla(dir: &Path, umask: &str, line: &str) -> Command {
    let mut shell = programs::program("/bin/sh");
    shell
        .args(["-c", &format!("umask {umask}; exec \"$0\" \"$@\"")])
        .arg(programs::path("ottla"))
        .args(line.split_whitespace())
        .current_dir(dir)
        .env("KAFKA_LOG", "error");
    shell
}

fn serve(dir: &Path, umask: &str, options: &str) -> Broker {
    let line = format!("serve --data data --listen 127.0.0.1:0 {options}");
    Broker::start_command(&mut ottla(dir, umask, &line))
}

/// Runs a tool on the node, with one record as its input.
fn run(dir: &Path, node: &Broker, line: &str) -> String {
    let line = format!("{line} --bootstrap-server {}", node.address);
    output_of(ottla(dir, "022", &line).stdin(input(b"salary\n")))
}

fn mode(path: &Path) -> u32 {
    fs::metadata(path).expect("it exists").permissions().mode() & 0o7777
}

fn create_dir(path: &Path, mode: u32) {
    fs::create_dir_all(path).expect("created");
    fs::set_permissions(path, Permissions::from_mode(mode)).expect("set");
}

/// Returns the files below `dir` that another user could read after entering `dir`.
fn readable_by_others(dir: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in fs::read_dir(dir).expect("a directory") {
        let path = entry.expect("an entry").path();
        if path.is_dir() && mode(&path) & 0o001 != 0 {
            files.extend(readable_by_others(&path));
        } else if path.is_file() && mode(&path) & 0o004 != 0 {
            files.push(path);
        }
    }
    files
}

#[test]
fn a_secured_node_and_its_services_create_no_file_for_others() {
    let temporary = tempfile::tempdir().expect("a directory");
    let dir = temporary.path();
    for name in ["data", "bucket"] {
        create_dir(&dir.join(name), 0o755);
    }
    let options = "--secure --remote bucket --with connect=127.0.0.1:0 \
                   --override connect.offset.storage.partitions=1 \
                   --override connect.status.storage.partitions=1 \
                   --override offsets.topic.num.partitions=1 \
                   --override rlmm.config.remote.log.metadata.topic.num.partitions=1";
    let node = serve(dir, "022", options);
    run(dir, &node, &format!("produce payroll --create {ADMIN}"));

    let sink = "name=sink\nconnector.class=FileStreamSink\ntopics=payroll\nfile=payroll.txt\n\
                value.converter=org.apache.kafka.connect.storage.StringConverter\n";
    fs::write(dir.join("sink.properties"), sink).expect("written");
    let create = format!("connect create sink.properties {ADMIN}");
    output_of(&mut ottla(dir, "022", &create));
    fs::remove_file(dir.join("sink.properties")).expect("removed");

    wait_until("the sink has written the record", || {
        fs::read(dir.join("payroll.txt")).is_ok_and(|text| text == b"salary\n")
    });
    assert_eq!(node.terminate(), Some(0));

    assert_eq!(readable_by_others(dir), [] as [PathBuf; 0]);
    assert_eq!(mode(&dir.join("data")), 0o755);
    assert_eq!(mode(&dir.join("data/payroll-0")), 0o750);
    assert_eq!(mode(&dir.join("bucket/ottla")), 0o750);
}

#[test]
fn a_local_cluster_creates_no_file_for_others() {
    let dir = tempfile::tempdir().expect("a directory");

    let cluster = serve(dir.path(), "022", "--nodes 2");
    assert_eq!(cluster.terminate(), Some(0));

    assert_eq!(readable_by_others(dir.path()), [] as [PathBuf; 0]);
}

#[test]
fn existing_records_become_private_at_the_start() {
    let temporary = tempfile::tempdir().expect("a directory");
    let dir = temporary.path();
    let data = dir.join("data");
    let node = serve(dir, "022", "");
    for topic in ["payroll", "of-group", "of-all"] {
        run(dir, &node, &format!("produce {topic} --create"));
    }
    assert_eq!(node.terminate(), Some(0));

    assert_eq!(readable_by_others(dir), [] as [PathBuf; 0]);

    // Apache Kafka and earlier releases leave the modes to the umask.
    create_dir(&data, 0o755);
    create_dir(&data.join("payroll-0"), 0o755);
    create_dir(&data.join("__cluster_metadata-0"), 0o755);
    let readable = Permissions::from_mode(0o644);
    fs::set_permissions(data.join("bootstrap.checkpoint"), readable).expect("set");

    let stray = "old-0.7b005adecc05943e5dfb1339e25933ed-stray";
    create_dir(&data.join(stray), 0o755);
    create_dir(&data.join("of-group-0"), 0o775);
    create_dir(&data.join("of-all-0"), 0o777);
    create_dir(&data.join("lost+found"), 0o755);

    let node = serve(dir, "022", "");
    for (name, expected) in [
        ("payroll-0", 0o750),
        ("__cluster_metadata-0", 0o750),
        ("bootstrap.checkpoint", 0o640),
        (stray, 0o750),
        ("of-group-0", 0o770),
        ("of-all-0", 0o777),
        ("lost+found", 0o755),
        (".", 0o755),
    ] {
        assert_eq!(mode(&data.join(name)), expected, "{name}");
    }

    run(dir, &node, "produce payroll");
    assert_eq!(run(dir, &node, "consume payroll"), "salary\nsalary\n");
}

#[test]
fn a_node_keeps_what_its_umask_grants_or_denies_on_purpose() {
    for (umask, expected) in [("077", 0o700), ("002", 0o770), ("000", 0o777)] {
        let dir = tempfile::tempdir().expect("a directory");

        let _node = serve(dir.path(), umask, "");

        let metadata = dir.path().join("data/__cluster_metadata-0");
        assert_eq!(mode(&metadata), expected, "umask {umask}");
    }
}

#[test]
fn a_restore_creates_no_file_for_others() {
    let dir = tempfile::tempdir().expect("a directory");
    let backup = repository().join("tests/released/c0067251/backup/store");
    copy_dir(&backup, &dir.path().join("store"));
    let data = dir.path().join("data");
    create_dir(&data, 0o755);

    let restore = "restore --from store --data data --yes";
    output_of(&mut ottla(dir.path(), "022", restore));

    assert_eq!(mode(&data.join("state-0")), 0o750);
    assert_eq!(readable_by_others(&data), [] as [PathBuf; 0]);
}
