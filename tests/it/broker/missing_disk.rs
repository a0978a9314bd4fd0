//! Tests that a node bootstraps a cluster if its data was wiped, but not if its disk is unmounted.
//! A rename simulates the unmount, which would need root.

use std::fs;
use std::io::{BufRead, BufReader};
use std::path::PathBuf;
use std::process::{Command, Stdio};

use tempfile::TempDir;
use test_support::broker::{Broker, command};
use test_support::programs::program;
use test_support::records::batch;

/// A simulated machine: a home directory, and a disk with the data directory `disk/data`.
struct Machine(TempDir);

const CONFIG_FILE_ARGS: &[&str] = &["--config", "server.properties"];
const CLI_OPTION_ARGS: &[&str] = &["--data", "disk/data"];

impl Machine {
    fn new() -> Machine {
        let machine = Machine(tempfile::tempdir().expect("a directory"));
        fs::create_dir(machine.path("home")).expect("created");
        fs::write(
            machine.path("server.properties"),
            "log.dirs=disk/data,disk/more\n",
        )
        .expect("written");
        machine
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn rename(&self, from: &str, to: &str) {
        fs::rename(self.path(from), self.path(to)).expect("renamed");
    }

    fn serve(&self, options: &[&str]) -> Command {
        let mut command = command(options);
        command
            .args(["--listen", "127.0.0.1:0"])
            .current_dir(&self.0);
        command
            .env("HOME", self.path("home"))
            .env_remove("XDG_STATE_HOME")
            .env_remove("XDG_DATA_HOME");
        command
    }

    fn start(&self, options: &[&str]) -> Broker {
        Broker::start_command(&mut self.serve(options))
    }

    /// Runs a node until it is ready or exits. Returns whether it started, and its warnings.
    fn try_start(&self, options: &[&str]) -> (bool, String) {
        let mut node = self.serve(options);
        let log = fs::File::create(self.path("log")).expect("a file");
        node.arg("--until-stdin-ends")
            .env("KAFKA_LOG", "warn")
            .stderr(log);
        let mut node = node
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("it runs");
        let mut ready = String::new();
        let mut out = BufReader::new(node.stdout.take().expect("a pipe"));
        out.read_line(&mut ready).expect("text");
        node.wait().expect("it ends with its input");
        (
            !ready.is_empty(),
            fs::read_to_string(self.path("log")).expect("the log"),
        )
    }

    fn refuses(&self, options: &[&str], words: &str) {
        let (is_ready, said) = self.try_start(options);
        assert!(!is_ready && said.contains(words), "{options:?}: {said}");
    }
}

#[test]
fn a_node_waits_for_its_disk_unless_a_new_cluster_is_asked_for() {
    for options in [CONFIG_FILE_ARGS, CLI_OPTION_ARGS] {
        let machine = Machine::new();
        let broker = machine.start(options);
        broker.connect().create_topic("t", 1);
        assert_eq!(
            broker
                .connect()
                .produce("t", 0, batch(&["kept"]), -1)
                .error_code,
            0
        );
        broker.kill();
        machine.rename("disk", "unmounted");
        machine.refuses(
            options,
            "disk/data is not formatted, and its data was moved or hidden",
        );
        assert!(!machine.path("disk").exists());
        fs::create_dir_all(machine.path("disk/data")).expect("created");
        machine.refuses(options, "run 'ottla serve' once with --new-cluster");

        // A failed start still detects the missing disk next time, and the flag never harms data.
        fs::remove_dir_all(machine.path("disk")).expect("removed");
        machine.rename("unmounted", "disk");
        let on_purpose = [options, &["--new-cluster"]].concat();
        assert_eq!(
            machine.start(&on_purpose).connect().everything("t"),
            [(0, "kept".to_owned())]
        );
        machine.rename("disk", "unmounted");
        let (is_ready, said) = machine.try_start(&on_purpose);
        assert!(is_ready && said.contains("holds cluster"), "{said}");
        machine.start(options).connect().create_topic("t", 1);
    }
}

#[test]
fn a_directory_that_is_formatted_on_purpose_starts() {
    let machine = Machine::new();
    let properties = "process.roles=broker,controller\nnode.id=1\ncontroller.listener.names=C\nlistener.security.protocol.map=C:PLAINTEXT,\
                      PLAINTEXT:PLAINTEXT\nlisteners=PLAINTEXT://127.0.0.1:0,C://127.0.0.1:0\ncontroller.quorum.voters=1@127.0.0.1:0\n\
                      log.dirs=disk/data\n";
    fs::write(machine.path("server.properties"), properties).expect("written");
    machine.start(CONFIG_FILE_ARGS).kill();
    machine.rename("disk", "unmounted");

    machine.refuses(
        &[
            CONFIG_FILE_ARGS,
            &[
                "--override",
                "controller.quorum.voters=1@127.0.0.1:1,2@127.0.0.1:2",
            ],
        ]
        .concat(),
        "or format it with",
    );

    let mut storage = program("ottla");
    storage
        .args([
            "storage",
            "format",
            "-t",
            "Mk3OEYBSD34fcwNTJENDM2",
            "-c",
            "server.properties",
        ])
        .current_dir(&machine.0);

    let format = storage.output().expect("it runs");
    assert!(format.status.success(), "{format:?}");
    assert!(
        machine
            .start(CONFIG_FILE_ARGS)
            .ready
            .contains("Mk3OEYBSD34fcwNTJENDM2")
    );
}

#[test]
fn a_wiped_directory_is_formatted_again() {
    let machine = Machine::new();
    for wipe in [
        "true",
        "rm -rf disk",
        "rm -rf disk/data/* disk/more/*",
        "rm -rf disk/*; mkdir disk/data",
        "rm -rf disk home/.local",
    ] {
        assert!(
            Command::new("sh")
                .args(["-c", wipe])
                .current_dir(&machine.0)
                .status()
                .expect("it runs")
                .success()
        );
        machine
            .start(CONFIG_FILE_ARGS)
            .connect()
            .create_topic("t", 1);
    }
}

#[test]
fn data_location_markers_follow_moves_and_do_not_accumulate() {
    let machine = Machine::new();
    let notes =
        || fs::read_dir(machine.path("home/.local/state/ottla/disks")).map_or(0, Iterator::count);
    assert_eq!(machine.start(&["--ephemeral"]).terminate(), Some(0));
    assert_eq!(notes(), 0);
    machine.start(&["--data", "a"]).kill();
    machine.rename("a", "b");
    machine.start(&["--data", "b"]).kill();
    fs::remove_dir_all(machine.path("b")).expect("removed");
    machine.start(&["--data", "a"]).kill();
    assert_eq!(notes(), 2, "a note and its link");
}

#[test]
fn a_node_starts_without_a_usable_home_for_its_marker() {
    let machine = Machine::new();
    fs::write(machine.path("home/.local"), "").expect("written");
    machine.start(CLI_OPTION_ARGS).kill();
    fs::remove_dir_all(machine.path("home")).expect("removed");
    machine.start(CLI_OPTION_ARGS).kill();
    assert!(!machine.path("home").exists());
    // In the Debian package, the service user's home is the data directory.
    machine.start(&["--data", "home"]).kill();
    machine.start(&["--data", "home"]).kill();
    assert!(!machine.path("home/.local").exists());
}

#[test]
fn no_ca_is_created_for_a_missing_disk_and_a_new_ca_is_announced() {
    let machine = Machine::new();
    let options = [CLI_OPTION_ARGS, &["--secure"]].concat();
    let (is_ready, said) = machine.try_start(&options);
    assert!(is_ready && !said.contains("new authority"), "{said}");
    machine.rename("disk", "unmounted");
    machine.refuses(&options, "its data was moved or hidden");
    assert!(!machine.path("disk").exists());
    machine.rename("unmounted", "disk");
    fs::remove_dir_all(machine.path("disk/data-certificates")).expect("removed");
    let (is_ready, said) = machine.try_start(&options);
    assert!(
        is_ready && said.contains("it has a new authority and new passwords"),
        "{said}"
    );
}

#[test]
fn a_local_cluster_is_not_bootstrapped_while_its_disk_is_missing() {
    let machine = Machine::new();
    let options = [CLI_OPTION_ARGS, &["--nodes", "3"]].concat();
    assert!(machine.try_start(&options).0);
    machine.rename("disk", "unmounted");
    machine.refuses(&options, "its data was moved or hidden");
    machine.rename("unmounted", "disk");
    for node in ["node-1", "node-2"] {
        fs::remove_dir_all(machine.path("disk/data").join(node)).expect("removed");
    }
    machine.refuses(
        &options,
        "node-1/data is missing, but other nodes have data",
    );
    fs::remove_dir_all(machine.path("disk/data")).expect("removed");
    assert!(machine.try_start(&options).0);
}

#[cfg(unix)]
#[test]
fn the_node_of_a_package_formats_only_once() {
    let machine = Machine::new();
    let permit = machine.path("disk/data/.may-format");
    std::os::unix::fs::symlink(&permit, machine.path(".may-format")).expect("linked");
    let allow_formatting = || {
        fs::create_dir_all(machine.path("disk/data")).expect("created");
        fs::write(&permit, "").expect("written");
    };

    allow_formatting();
    let broker = machine.start(CONFIG_FILE_ARGS);
    broker.connect().create_topic("t", 1);
    broker.kill();

    // The location notes were on the missing disk too.
    machine.rename("disk", "unmounted");
    fs::remove_dir_all(machine.path("home")).expect("removed");
    machine.refuses(CONFIG_FILE_ARGS, &format!("'touch {}'", permit.display()));

    machine.rename("unmounted", "disk");
    let broker = machine.start(CONFIG_FILE_ARGS);
    assert_eq!(broker.connect().everything("t"), []);
    broker.kill();

    // A deliberate wipe looks the same, and needs the permit again.
    fs::remove_dir_all(machine.path("disk")).expect("removed");
    machine.refuses(CONFIG_FILE_ARGS, "formats only once");
    allow_formatting();
    let broker = machine.start(CONFIG_FILE_ARGS);
    broker.connect().create_topic("t", 1);
    assert!(!permit.exists());
}
