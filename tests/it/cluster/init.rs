//! Tests `ottla cluster init`, and a cluster that runs from its folders. The tests on separate
//! machines are in `tests/interop/operations/three_machines.py`.

use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use serde_json::Value;
use test_support::programs::{ottla, output_of};

fn command(within: &Path, line: &str) -> Command {
    let mut command = ottla(&line.split(' ').collect::<Vec<_>>());
    command
        .current_dir(within)
        .env("HOME", within)
        .env("XDG_CONFIG_HOME", within);
    command
}

fn init(within: &Path, words: &str) -> Value {
    let line = format!("cluster init {words} --output json");
    serde_json::from_str(&output_of(&mut command(within, &line))).expect("JSON")
}

fn warnings_of_init(within: &Path, words: &str) -> String {
    let output = command(within, &format!("cluster init {words}"))
        .output()
        .expect("it runs");
    assert!(output.status.success(), "{output:?}");
    String::from_utf8_lossy(&output.stderr).into_owned()
}

fn expect_failure(within: &Path, line: &str, cause: &str) {
    let Output { status, stderr, .. } = command(within, line).output().expect("it runs");
    let said = String::from_utf8_lossy(&stderr);
    assert!(!status.success() && said.contains(cause), "{line}: {said}");
}

#[test]
fn a_second_run_renews_and_adds_and_keeps_the_identity_and_edits() {
    let dir = tempfile::tempdir().expect("a directory");
    let home = dir.path();
    let cluster = dir.path().join("c");
    let read = |name: &str| fs::read_to_string(cluster.join(name)).expect("readable");
    expect_failure(home, "cluster init c a b", "needs three hosts");
    assert!(!cluster.exists());

    let first = init(
        home,
        "c a 10.0.0.2 fd00::3 --with sql --override min.insync.replicas=3",
    );
    let [properties, ca, certificate] =
        ["server.properties", "ca.pem", "server.pem"].map(|name| read(&format!("nodes/a/{name}")));
    assert!(properties.contains("\nottla.services=sql=:8088\n"));
    assert!(properties.contains("\nsql.ksql.streams.state.dir=/var/lib/ottla/sql\n"));
    assert!(properties.ends_with("\nmin.insync.replicas=3\n"));
    assert_eq!(properties.matches("min.insync.replicas").count(), 1);
    assert_eq!(
        read("nodes/a/ottla.service").replace("ReadWritePaths=/var/lib/ottla\n", ""),
        include_str!("../../../packaging/ottla.service")
    );

    let authority: Value =
        serde_json::from_str(&read("certificates/authority.json")).expect("JSON");
    let secrets = [&authority["key"], &authority["passwords"]["admin"]];
    for file in fs::read_dir(cluster.join("nodes/a")).expect("a folder") {
        let text = fs::read_to_string(file.expect("a file").path()).expect("readable");
        for secret in secrets {
            assert!(!text.contains(secret.as_str().expect("a secret")));
        }
    }

    let edited = "nodes/10.0.0.2/server.properties";
    let generated = read(edited);
    fs::write(cluster.join(edited), "broker.rack=r").expect("written");
    let second = init(home, "c d");
    assert_eq!(second["clusterId"], first["clusterId"]);
    assert_eq!(
        second["editedFiles"],
        serde_json::json!([format!("c/{edited}")])
    );
    assert_eq!(read(edited), "broker.rack=r");
    assert_eq!(read(&format!("{edited}.new")), generated);
    assert_eq!(read("nodes/a/server.properties"), properties);
    assert_eq!(read("nodes/a/ca.pem"), ca);
    assert_ne!(read("nodes/a/server.pem"), certificate);
    assert!(read("nodes/d/server.properties").contains("\nnode.id=4\nprocess.roles=broker\n"));
    let client = read("admin/client.properties");
    assert!(client.contains("\nbootstrap.servers=a:9092,10.0.0.2:9092,[fd00::3]:9092,d:9092\n"));
    assert!(client.contains("\nottla.sql.url=https://a:8088,https://10.0.0.2:8088,"));

    fs::remove_file(cluster.join("certificates/authority.json")).expect("removed");
    expect_failure(home, "cluster init c", "authority.json is missing");
}

/// The test above shows that the package has the same unit.
#[test]
fn the_unit_keeps_data_private_and_never_gives_up() {
    let dir = tempfile::tempdir().expect("a directory");
    init(dir.path(), "c a b c --data-dir /data --remote /bucket");
    let unit = fs::read_to_string(dir.path().join("c/nodes/a/ottla.service")).expect("readable");
    let (unit_section, rest) = unit.split_once("[Service]").expect("a section");
    let (service_section, _) = rest.split_once("[Install]").expect("a section");

    // systemd ignores a setting in the wrong section.
    for (section, setting) in [
        (unit_section, "StartLimitIntervalSec=0"),
        (service_section, "RestartSec=5"),
        (service_section, "OOMPolicy=continue"),
        (service_section, "StateDirectoryMode=0750"),
        (service_section, "UMask=0027"),
    ] {
        assert!(section.lines().any(|line| line == setting), "{setting}");
    }
}

#[test]
fn overrides_are_checked_and_an_empty_one_removes_a_generated_line() {
    let dir = tempfile::tempdir().expect("a directory");
    let home = dir.path();
    let read = |name: &str| fs::read_to_string(home.join("c").join(name)).expect("readable");
    let warnings = |words: &str| warnings_of_init(home, words);
    expect_failure(
        home,
        "cluster init a b c",
        "the first argument is the directory",
    );

    let invalid = "cluster init c a b c --override log.retention.ms=abc";
    expect_failure(home, invalid, "Invalid value abc");
    assert!(!home.join("c/nodes").exists());
    let valid = "c a b c --with all --remote /b --override connect.group.id=g \
                 --override metrics.password=${file:/only/there:password}";
    assert_eq!(warnings(valid), "");
    assert_eq!(
        warnings("c --external a=x --external b=y --external c=z"),
        ""
    );
    assert!(warnings("c --override num.partitons=3").contains("did you mean 'num.partitions'"));

    let said = warnings("c --override num.partitons= --override ssl.crl.location= --with sql");
    assert!(
        said.contains("no longer run connect") && !said.contains("run sql"),
        "{said}"
    );
    assert!(said.contains("no longer set ssl.crl.location"), "{said}");
    init(home, "c");
    let properties = read("nodes/a/server.properties");
    assert!(!properties.contains("ssl.crl.location") && !properties.contains("partitons"));
}

#[test]
fn changed_settings_reach_an_edited_file() {
    let dir = tempfile::tempdir().expect("a directory");
    let home = dir.path();
    let file = dir.path().join("c/nodes/a/server.properties");
    let read = || fs::read_to_string(&file).expect("readable");
    init(home, "c a b c --override num.partitions=2");

    let edits = "broker.rack=r\nlog.retention.hours=1";
    fs::write(&file, read() + edits).expect("written");
    init(
        home,
        "c --with sql --override num.partitions= --override log.retention.hours=2",
    );

    let properties = ottla_wire::common::properties::parse(&read()).expect("valid");
    assert_eq!(properties["broker.rack"], "r");
    assert_eq!(properties["log.retention.hours"], "2");
    assert_eq!(properties["ottla.services"], "sql=:8088");
    assert!(!properties.contains_key("num.partitions"));

    let updated = read();
    init(home, "c");
    assert_eq!(read(), updated);
}

#[test]
fn an_edited_file_gets_a_warning_only_for_a_conflict() {
    let dir = tempfile::tempdir().expect("a directory");
    let home = dir.path();
    let name = "c/nodes/a/server.properties";
    let warnings = |words: &str| warnings_of_init(home, words);
    init(home, "c a b c");
    let generated = fs::read_to_string(home.join(name)).expect("readable");
    fs::write(home.join(name), generated + "num.partitions=2\n").expect("written");

    let said = warnings("c --override log.retention.hours=2");
    assert!(!said.contains(name), "{said}");

    let said = warnings("c --override num.partitions=6");
    let expected = format!("the new value of num.partitions replaces your edit in {name}");
    assert!(said.contains(&expected), "{said}");

    let said = warnings("c --override num.partitions=");
    let expected = format!("{name} still sets num.partitions");
    assert!(said.contains(&expected), "{said}");
}

#[test]
fn a_new_id_reaches_edited_files_and_a_removed_host_leaves_no_folder() {
    let dir = tempfile::tempdir().expect("a directory");
    let home = dir.path();
    let cluster = dir.path().join("c");
    let read = |name: &str| fs::read_to_string(cluster.join(name)).expect("readable");
    init(home, "c a b c d e --remote /b --data-dir /home/kafka");
    for file in ["nodes/a/ottla.service", "nodes/a/00-cluster.conf"] {
        assert!(read(file).contains("\nProtectHome=read-only\n"), "{file}");
    }

    let edited = "nodes/a/server.properties";
    fs::write(cluster.join(edited), read(edited) + "broker.rack=r\n").expect("written");
    let second = init(home, "c --new-id --remove-host d");
    assert_eq!(
        read(edited),
        read(&format!("{edited}.new")) + "broker.rack=r\n"
    );
    assert!(read(edited).contains(second["clusterId"].as_str().expect("an id")));

    assert_eq!(second["nodes"][3]["nodeId"], 5);
    assert!(!cluster.join("nodes/d").exists());
    assert!(read("admin/client.properties").contains("=a:9092,b:9092,c:9092,e:9092\n"));
}

/// Writes shell scripts that replace the programs of these names.
fn write_stand_ins(home: &Path, programs: &[(&str, &str)]) {
    use std::os::unix::fs::PermissionsExt;

    for (name, line) in programs {
        fs::write(home.join(name), format!("#!/bin/sh\n{line}\n")).expect("written");
        fs::set_permissions(home.join(name), fs::Permissions::from_mode(0o755)).expect("set");
    }
}

/// Runs a host's install script with the stand-ins, and returns its standard error.
fn run_install(home: &Path, host: &str, options: &[&str]) -> String {
    let output = Command::new("/bin/sh")
        .arg(home.join("c/nodes").join(host).join("install"))
        .args(options)
        .env("PATH", format!("{}:/usr/bin:/bin", home.display()))
        .output()
        .expect("it runs");
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[test]
fn install_refuses_the_folder_of_another_machine() {
    let dir = tempfile::tempdir().expect("a directory");
    let home = dir.path();
    let data = home.join("data");
    let hosts = "kafka-1 kafka-2.example.com kafka-3 192.0.2.3 192.0.2.30";
    let places = format!("--data-dir {0} --config-dir {0}", data.display());
    init(home, &format!("c {hosts} {places}"));

    // The script's first change is a call of `install`, at which these stand-ins end it.
    let programs = [
        ("id", "echo 0"),
        ("ottla", ""),
        ("install", "echo accepted >&2; exit 1"),
        ("uname", "echo Kafka-2"),
        ("ip", "echo '2: eth0 inet 192.0.2.30/24 scope global'"),
        (
            "getent",
            "[ $2 = kafka-3 ] && echo '192.0.2.30 STREAM kafka-3'",
        ),
    ];
    write_stand_ins(home, &programs);
    let expect = |host: &str, options: &[&str], text: &str| {
        let said = run_install(home, host, options);
        assert!(said.contains(text), "{host}: {said}");
    };

    expect("kafka-1", &[], "this folder is for kafka-1");
    expect("192.0.2.3", &[], "this folder is for 192.0.2.3");
    expect("kafka-1", &["--skip-host-check"], "accepted");
    for host in ["kafka-2.example.com", "kafka-3", "192.0.2.30"] {
        expect(host, &[], "accepted");
    }

    // A renewal behind NAT needs no option, because the machine has the node's data.
    let id = init(home, "c")["clusterId"].clone();
    let meta = format!("node.id=1\ncluster.id={}\n", id.as_str().expect("an id"));
    fs::create_dir(&data).expect("created");
    fs::write(data.join("meta.properties"), meta).expect("written");
    expect("kafka-1", &[], "accepted");
    expect("kafka-3", &[], "belongs to another node");
}

/// Only Linux has more than one loopback address.
#[cfg(target_os = "linux")]
#[test]
fn nodes_format_themselves_and_the_first_returns_with_an_empty_disk() {
    use test_support::process::Process;
    use test_support::wait::wait_until;

    let dir = tempfile::tempdir().expect("a directory");
    let home = dir.path();
    // The ports are fixed, so each run of the tests has its own addresses.
    let [.., high, low] = std::process::id().to_be_bytes();
    let hosts = [1, 2, 3].map(|id| format!("127.{high}.{low}.{}", 100 + id));
    let folder = |id: usize| home.join("c/nodes").join(&hosts[id - 1]);
    let words = format!("c {} --config-dir {}", hosts.join(" "), folder(1).display());
    // The external names are further loopback addresses.
    let outside = [1, 2, 3].map(|id| format!("127.{high}.{low}.{}", 200 + id));
    let external = (0..3).map(|at| format!(" --external {}={}", hosts[at], outside[at]));
    let words = words + &String::from_iter(external);
    let cluster_id = init(home, &words)["clusterId"].clone();

    let data = |id: usize| home.join(format!("disk-{id}"));
    for id in 1..=3 {
        let text = fs::read_to_string(folder(id).join("server.properties")).expect("readable");
        let text = text.replace("/var/lib/ottla", &data(id).display().to_string());
        let bound = |host: &str| format!("EXTERNAL://{host}:9094");
        let text = text.replace(&bound(&hosts[id - 1]), &bound(&outside[id - 1]));
        fs::write(home.join(format!("{id}.properties")), text).expect("written");
    }
    let start = |id: usize| {
        let mut serve = command(home, &format!("serve {id}.properties"));
        Process::start(&mut serve, "ottla ready").0
    };
    let ok = |line: &str| output_of(&mut command(home, line));
    let mut nodes = std::thread::scope(|scope| {
        [3, 2, 1]
            .map(|id| scope.spawn(move || start(id)))
            .map(|thread| thread.join().expect("started"))
    });
    for node in &nodes {
        let line = node.line_with("ottla ready").expect("ready");
        assert!(line.contains(cluster_id.as_str().expect("an id")), "{line}");
    }

    ok("profile create admin --command-config c/admin/client.properties --use");
    ok("topics create orders -p 1");
    let is_in_sync = || {
        let topics = ok("topics --describe --topic orders --output json");
        let topics: Value = serde_json::from_str(&topics).expect("JSON");
        topics[0]["partitions"][0]["isr"].as_array().map(Vec::len) == Some(3)
    };
    wait_until("three replicas", is_in_sync);

    // An external client learns only external addresses, and the certificate has their names.
    let brokers = ok("cluster list-endpoints --command-config c/admin/external.properties");
    for (host, name) in hosts.iter().zip(&outside) {
        assert!(
            brokers.contains(name) && !brokers.contains(host),
            "{brokers}"
        );
    }
    ok("consume orders --command-config c/admin/external.properties");

    ok(
        "configs --alter --group g --add-config streams.session.timeout.ms=8000,streams.heartbeat.interval.ms=1000",
    );

    // The tool reaches the quorum with a profile, and with the node's file alone.
    let add = "metadata-quorum --command-config 2.properties add-controller --dry-run";
    expect_failure(home, add, "controller 2 is already a voter");
    let direct = format!("{add} --bootstrap-controller {}:9093", hosts[2]);
    expect_failure(home, &direct, "controller 2 is already a voter");

    // A certificate of a CA without a revocation list needs one more setting.
    ok(&format!("certificates company --host {}", hosts[1]));
    let prefix = "--override listener.name.sasl_ssl.ssl";
    let check = format!(
        "check --config 2.properties {prefix}.keystore.location=company/server/server.pem \
         {prefix}.truststore.location=company/server/ca.pem"
    );
    let findings = command(home, &check).output().expect("it runs").stdout;
    assert!(String::from_utf8_lossy(&findings).contains("set ssl.crl.partial=true"));

    // The profile works with a new password, also after a later run.
    let password = || fs::read(home.join("c/admin/password")).expect("readable");
    let old = password();
    let advice = ok("cluster init c --new-password");
    let (_, reset) = advice.trim().split_once("  ottla ").expect("a command");
    ok(&format!("{reset} --yes"));
    init(home, "c");
    assert_ne!(password(), old);
    wait_until("the new password", || {
        command(home, "users")
            .output()
            .expect("it runs")
            .status
            .success()
    });

    assert_eq!(nodes[2].end(rustix::process::Signal::TERM), Some(0));
    fs::remove_dir_all(data(1)).expect("removed");
    nodes[2] = start(1);
    wait_until("three replicas again", is_in_sync);

    // Node 2 cannot change the metadata without the vote of the replaced node.
    assert_eq!(nodes[0].end(rustix::process::Signal::TERM), Some(0));
    ok("topics create later --replication-factor 2");
}
