//! Tests of `ottla serve` startup and its error messages.

use std::process::Output;

use test_support::broker::{Broker, command};
use test_support::files::data_dir;
use test_support::ports::free_address;
#[cfg(target_os = "linux")]
use test_support::records::batch;

fn expect_startup_error(options: &[&str]) -> String {
    let Output {
        status,
        stdout,
        stderr,
    } = command(options)
        .env("KAFKA_LOG", "off")
        .output()
        .expect("it runs");
    let stderr = String::from_utf8(stderr).expect("text");
    assert_eq!(status.code(), Some(1), "{stderr}");
    assert_eq!(stdout, b"");
    assert_eq!(stderr.lines().count(), 1, "{stderr}");
    stderr
}

#[test]
fn a_port_in_use_is_reported() {
    let taken = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = taken.local_addr().expect("its address").to_string();
    let error = expect_startup_error(&["--ephemeral", "--listen", &address]);
    assert!(
        error.contains(&address) && error.contains("in use"),
        "{error}"
    );
}

#[test]
fn localhost_is_refused_when_another_broker_has_one_of_its_addresses() {
    let taken = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let port = taken.local_addr().expect("its address").port();
    let error = expect_startup_error(&["--ephemeral", "--listen", &format!("localhost:{port}")]);
    assert!(error.contains("in use (by another broker?)"), "{error}");
    let metrics = format!("metrics.listener=localhost:{port}");
    let error = expect_startup_error(&[
        "--ephemeral",
        "--listen",
        "127.0.0.1:0",
        "--override",
        &metrics,
    ]);
    assert!(error.contains("in use (by another broker?)"), "{error}");
}

#[test]
fn two_listeners_of_one_node_cannot_share_a_port() {
    let free = free_address();
    let metrics = format!("metrics.listener={free}");
    let error = expect_startup_error(&[
        "--ephemeral",
        "--listen",
        &free.to_string(),
        "--override",
        &metrics,
    ]);
    assert!(
        error.contains("this node's listener PLAINTEXT has the port already"),
        "{error}"
    );
}

#[test]
fn a_non_local_address_is_reported() {
    let error = expect_startup_error(&["--ephemeral", "--listen", "192.0.2.1:0"]);
    assert_eq!(
        error,
        "ottla serve: cannot listen on 192.0.2.1:0: this machine has no address 192.0.2.1\n"
    );
}

#[test]
fn a_properties_file_of_an_old_editor_is_read() {
    let (_keep, dir) = data_dir();
    std::fs::create_dir_all(&dir).expect("a directory");
    let file = dir.join("server.properties");
    std::fs::write(
        &file,
        b"# f\xfcr eine Woche\rbroker.rack=Caf\xe9\rnode.id=7\r",
    )
    .expect("written");
    let broker = Broker::start_with(&["--ephemeral", &file.display().to_string()]);
    assert!(broker.ready.contains("node 7"), "{}", broker.ready);
}

#[test]
fn quotes_around_a_number_are_reported() {
    let error = expect_startup_error(&["--ephemeral", "--override", "node.id=\"7\""]);
    assert!(
        error.ends_with("Not a number of type INT; write node.id without the quotes\n"),
        "{error}"
    );
}

#[test]
fn a_directory_in_use_is_reported() {
    let (_keep, dir) = data_dir();
    let _broker = Broker::start_in(&dir);
    let error = expect_startup_error(&[
        "--data",
        &dir.display().to_string(),
        "--listen",
        "127.0.0.1:0",
    ]);
    assert!(
        error.contains(&dir.display().to_string()) && error.contains("another process"),
        "{error}"
    );
}

#[test]
fn a_directory_of_another_node_is_reported() {
    let (_keep, dir) = data_dir();
    assert_eq!(Broker::start_in(&dir).terminate(), Some(0));
    let error = expect_startup_error(&[
        "--data",
        &dir.display().to_string(),
        "--listen",
        "127.0.0.1:0",
        "--override",
        "node.id=7",
    ]);
    assert!(error.contains("node"), "{error}");
}

#[test]
fn a_malformed_properties_file_is_named_with_its_line() {
    let (_keep, dir) = data_dir();
    std::fs::create_dir_all(&dir).expect("a directory");
    let file = dir.join("server.properties");
    std::fs::write(&file, "node.id=1\nbroken=\\uZZZZ\n").expect("written");
    let error = expect_startup_error(&["--ephemeral", "--config", &file.display().to_string()]);
    assert!(
        error.contains("server.properties") && error.contains("line 2"),
        "{error}"
    );
    std::fs::write(&file, "num.partitions=many\n").expect("written");
    let error = expect_startup_error(&["--ephemeral", "--config", &file.display().to_string()]);
    assert!(
        error.contains("num.partitions") && error.contains("many"),
        "{error}"
    );
}

#[test]
fn a_directory_that_cannot_be_created_is_reported() {
    let (_keep, dir) = data_dir();
    std::fs::write(&dir, "a file, not a directory").expect("written");
    let error = expect_startup_error(&[
        "--data",
        &dir.display().to_string(),
        "--listen",
        "127.0.0.1:0",
    ]);
    assert!(error.contains(&dir.display().to_string()), "{error}");
}

#[test]
fn a_file_in_place_of_the_directory_is_named_once() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    let path = file.path().display().to_string();
    for data in [path.clone(), format!("{path}/below")] {
        let error = expect_startup_error(&["--data", &data, "--listen", "127.0.0.1:0"]);
        assert_eq!(
            error,
            format!(
                "ottla serve: {path} is a file, and the data needs a directory; choose another \
                 with --data DIR\n"
            )
        );
    }
}

#[cfg(target_os = "linux")]
#[test]
fn a_log_that_cannot_be_written_does_not_stop_the_broker() {
    let full = std::fs::File::options()
        .write(true)
        .open("/dev/full")
        .expect("a device that is always full");
    let mut command = command(&["--ephemeral", "--listen", "127.0.0.1:0"]);
    let broker = Broker::start_command(command.env("KAFKA_LOG", "info").stderr(full));
    let mut connection = broker.connect();
    connection.create_topic("unlogged", 1);
    assert_eq!(
        connection
            .produce("unlogged", 0, batch(&["x"]), -1)
            .base_offset,
        0
    );
    assert_eq!(broker.terminate(), Some(0));
}

#[test]
fn an_ipv6_address_is_printed_in_brackets() {
    if std::net::TcpListener::bind("[::1]:0").is_err() {
        return;
    }
    let broker = Broker::start_command(command(&["--ephemeral"]).args(["--listen", "[::1]:0"]));
    assert!(broker.ready.contains(" on [::1]:"), "{}", broker.ready);
    let mut connection = broker.connect();
    connection.create_topic("six", 1);
}
