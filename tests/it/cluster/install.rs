//! Tests the `install` of a node's folder, with stand-ins for systemd.
//! `tests/interop/operations/three_machines.py` runs it under the real one.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::Command;

use test_support::files::repository;
use test_support::programs::{ottla, output_of};

const COPY: &str = "etc/systemd/system/ottla.service";
const DROP_IN: &str = "etc/systemd/system/ottla.service.d/00-cluster.conf";
const PACKAGE_UNIT: &str = "usr/local/lib/systemd/system/ottla.service";
const PROPERTIES: &str = "config/server.properties";

/// The programs that need root or systemd. The files `journal` and `exited` describe the node.
const STAND_INS: [(&str, &str); 9] = [
    ("id", r#"[ "$1" = -g ] && /usr/bin/id -g || echo 0"#),
    ("uname", "echo a"),
    ("ottla", r#"echo "$*" >&2; exit 1"#),
    ("sleep", ""),
    ("setpriv", r#"shift 3; exec "$@""#),
    ("findmnt", r#"cat "$ROOT/mount""#),
    ("journalctl", r#"[ "$1" = --sync ] || cat "$ROOT/journal""#),
    (
        "install",
        r#"exec /usr/bin/install $(echo "$*" | sed 's/-o ottla//')"#,
    ),
    (
        "systemctl",
        r#"case "$*" in
            *is-active*) [ ! -e "$ROOT/exited" ] ;;
            *InvocationID*) echo 1 ;;
            *ExecMainPID*) echo 77 ;;
            *Monotonic*) echo "$(cut -d . -f 1 /proc/uptime)000000" ;;
            *ExecStart*) echo "$ROOT/config/server.properties" ;;
        esac"#,
    ),
];

/// A directory in the place of a machine's root, with a cluster's folders in `c`.
struct Machine(tempfile::TempDir);

impl Machine {
    fn new() -> Machine {
        let machine = Machine(tempfile::tempdir().expect("a directory"));
        let root = machine.0.path().display();
        let line = format!(
            "cluster init {root}/c a b c --data-dir {root}/data --config-dir {root}/config \
             --remote {root}/bucket"
        );
        output_of(&mut ottla(&Vec::from_iter(line.split(' '))));

        let script = machine
            .read("c/nodes/a/install")
            .replace("-le 180", "-le 10")
            .replace("=/etc/systemd", "=$ROOT/etc/systemd")
            .replace("state=/var", "state=$ROOT/var")
            .replace("packaged=/", "packaged=$ROOT/");
        machine.write("c/nodes/a/install", &script);
        for (name, text) in STAND_INS {
            machine.write_script(&format!("bin/{name}"), &format!("#!/bin/sh\n{text}\n"));
        }

        fs::create_dir_all(machine.path("etc/systemd/system")).expect("created");
        machine.write("journal", "ottla ready on a:9092\n");
        machine.write("mount", &root.to_string());
        machine
    }

    fn with_package() -> Machine {
        let machine = Machine::new();
        machine.install_package();
        machine
    }

    fn install_package(&self) {
        self.write(PACKAGE_UNIT, &of_repository("packaging/ottla.service"));
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).expect(name)
    }

    fn write(&self, name: &str, text: &str) {
        fs::create_dir_all(self.path(name).parent().expect("a folder")).expect("created");
        fs::write(self.path(name), text).expect("written");
    }

    fn write_script(&self, name: &str, text: &str) {
        self.write(name, text);
        fs::set_permissions(self.path(name), fs::Permissions::from_mode(0o755)).expect("set");
    }

    /// Runs a shell command, and returns its output as `Ok` if it succeeds.
    fn run(&self, line: &str) -> Result<String, String> {
        let root = self.0.path();
        let output = Command::new("/bin/sh")
            .args(["-c", &format!("exec 2>&1; {line}")])
            .current_dir(root)
            .env("PATH", format!("{}/bin:/usr/bin:/bin", root.display()))
            .env("ROOT", root)
            .output()
            .expect("it runs");

        let said = String::from_utf8_lossy(&output.stdout).into_owned();
        if output.status.success() {
            Ok(said)
        } else {
            Err(said)
        }
    }

    fn install(&self, options: &str) -> Result<String, String> {
        self.run(&format!("sh c/nodes/a/install {options}"))
    }
}

fn of_repository(name: &str) -> String {
    fs::read_to_string(repository().join(name)).expect(name)
}

#[test]
fn install_succeeds_only_if_the_node_runs_or_waits_for_the_others() {
    let machine = Machine::new();
    let waits = "WARN this node is empty and waits for node 2\n";
    assert!(machine.install("").expect("ready").contains("which runs"));

    machine.write("journal", waits);
    assert!(machine.install("").expect("waits").contains("which waits"));

    machine.write("journal", &format!("{waits}INFO registered as broker 1\n"));
    let said = machine.install("").expect_err("it is stuck");
    assert!(said.contains("is not ready after"), "{said}");

    machine.write(
        "journal",
        &format!("{waits}ottla serve: the port is taken\n"),
    );
    machine.write("exited", "");
    let said = machine.install("").expect_err("it has exited");
    assert!(
        said.contains("the port is taken\ninstall: node 1 has exited"),
        "{said}"
    );
}

#[test]
fn install_prints_a_reason_that_the_journal_has_only_under_the_process_id() {
    let machine = Machine::new();
    let journalctl = r#"#!/bin/sh
        case "$*" in
            *_PID=77*) echo the port is taken ;;
            *' INVOCATION_ID=1') echo Main process exited ;;
        esac"#;
    machine.write_script("bin/journalctl", journalctl);
    machine.write("exited", "");

    let said = machine.install("").expect_err("it has exited");

    assert!(said.contains("the port is taken\ninstall:"), "{said}");
}

#[test]
fn install_writes_a_whole_unit_only_if_no_package_has_one() {
    let machine = Machine::new();
    machine.install("").expect("installed");
    assert_eq!(machine.read(COPY), machine.read("c/nodes/a/ottla.service"));
    assert!(!machine.path(DROP_IN).exists());

    let machine = Machine::with_package();
    let said = machine.install("").expect("installed");
    assert!(
        !said.contains("has edits") && !said.contains("hides"),
        "{said}"
    );
    assert!(!machine.path(COPY).exists());
    let root = machine.0.path().display();
    for line in [
        format!("\nRequiresMountsFor={root}/data\n"),
        format!("\nReadWritePaths={root}/data -{root}/bucket\n"),
        format!("\nExecStart=\nExecStart=ottla serve --config {root}/{PROPERTIES}\n"),
    ] {
        assert!(machine.read(DROP_IN).contains(&line), "{line}");
    }
}

#[test]
fn the_edits_of_a_folders_unit_reach_a_machine_without_the_drop_in() {
    for has_drop_in in [false, true] {
        let machine = Machine::with_package();
        if has_drop_in {
            machine.install("").expect("installed");
        }
        let edited = machine
            .read("c/nodes/a/ottla.service")
            .replace("User=", "Nice=1\nUser=");
        machine.write("c/nodes/a/ottla.service", &edited);

        let said = machine.install("").expect("installed");

        assert!(said.contains("has edits"), "{said}");
        assert_eq!(machine.path(DROP_IN).exists(), has_drop_in);
        assert_eq!(
            fs::read_to_string(machine.path(COPY)).ok(),
            (!has_drop_in).then_some(edited)
        );
    }
}

#[test]
fn an_installed_unit_keeps_its_edits_beside_a_package_until_it_is_deleted() {
    let machine = Machine::new();
    machine.install("").expect("installed");
    let edited = machine
        .read(COPY)
        .replace("ottla serve", "ottla serve --secure");
    machine.write(COPY, &edited);
    machine.install_package();

    let said = machine.install("").expect("installed");

    assert!(said.contains("hides the package's unit"), "{said}");
    assert_eq!(machine.read(COPY), edited);
    assert!(!machine.path(DROP_IN).exists(), "it replaces ExecStart");

    fs::remove_file(machine.path(COPY)).expect("removed");
    machine.install("").expect("installed");

    assert!(machine.path(DROP_IN).exists() && !machine.path(COPY).exists());
}

#[test]
fn a_unit_that_the_operator_has_written_stays() {
    let machine = Machine::with_package();
    machine.write(COPY, "[Service]\nExecStart=ottla serve\n");

    let said = machine.install("").expect("installed");

    assert!(said.contains("hides the package's unit"), "{said}");
    assert_eq!(machine.read(COPY), "[Service]\nExecStart=ottla serve\n");
}

#[test]
fn install_never_keeps_the_properties_of_another_node() {
    let machine = Machine::new();
    machine.install("").expect("installed");
    let own = machine.read(PROPERTIES);

    let example = of_repository("packaging/server.properties");
    machine.write(PROPERTIES, &example);
    machine.install("").expect("installed");
    assert_eq!(machine.read(PROPERTIES), own);
    assert_eq!(machine.read(&format!("{PROPERTIES}.old")), example);

    for other in [
        example + "node.id=1\n",
        own.replace("node.id=1", "node.id=2"),
    ] {
        machine.write(PROPERTIES, &other);
        let said = machine.install("").expect_err("another node's");
        assert!(said.contains("is for another node or cluster"), "{said}");
    }

    machine.write(PROPERTIES, &(own + "broker.rack=r\n"));
    assert!(
        machine
            .install("")
            .expect("edited")
            .contains("Kept your edits")
    );
}

#[test]
fn install_forgets_the_old_disk_only_for_an_empty_mount() {
    let machine = Machine::new();
    let note = "var/lib/ottla-state/ottla/disks/note";
    machine.write(note, "");

    machine.install("").expect("installed");
    assert!(
        machine.path(note).exists(),
        "the disk may only be unmounted"
    );

    machine.write("mount", &machine.path("data").to_string_lossy());
    machine.install("").expect("installed");
    assert!(!machine.path(note).exists());
}

#[test]
fn clean_up_deletes_a_copied_folder_and_never_the_original() {
    let machine = Machine::new();
    let said = machine.install("--clean-up").expect_err("the original");
    assert!(said.contains("deletes only a copy"), "{said}");
    assert!(machine.path("c/nodes/a/server.pem").exists());

    let install_copy = |options: &str| {
        machine.run(&format!(
            "mkdir -p home/op && cp -r c/nodes/a home/op && sh home/op/a/install {options}"
        ))
    };
    assert!(
        install_copy("")
            .expect("installed")
            .contains("which has secrets")
    );
    install_copy("--clean-up").expect("installed");
    assert!(!machine.path("home/op/a").exists());

    machine.write("exited", "");
    install_copy("--clean-up").expect_err("the node has exited");
    assert!(!machine.path("home/op/a").exists());
}

#[test]
fn install_starts_the_node_after_a_restore() {
    let machine = Machine::with_package();
    machine.write_script("bin/ottla", "#!/bin/sh\n");

    let said = machine.install("--restore").expect("restored");

    assert!(said.contains("which runs"), "{said}");
    assert!(machine.path(DROP_IN).exists());
}

#[test]
fn install_can_restore_expired_records() {
    let machine = Machine::new();

    // The stand-in for ottla prints its arguments, and fails.
    for (options, text) in [
        ("--restore", "--yes\n"),
        ("--restore --keep-expired", "--yes --keep-expired\n"),
        ("--keep-expired", "--keep-expired needs --restore"),
    ] {
        let said = machine.install(options).expect_err("it fails");
        assert!(said.contains(text), "{options}: {said}");
    }
}
