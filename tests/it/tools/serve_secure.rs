//! Nodes that run with the files of `ottla serve --secure` and `ottla certificates`.

use std::path::Path;
use std::process::Stdio;

use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};

use super::call;
use crate::broker::{Broker, command, data_dir};

/// Starts `ottla serve --secure`, and returns it with the command that it prints.
async fn serve(options: &[&str]) -> (Child, String) {
    let mut command = Command::from(command(&["--secure", "--listen", "127.0.0.1:0"]));
    let mut node = command.args(options).stdout(Stdio::piped()).kill_on_drop(true).spawn().expect("it starts");
    let mut lines = BufReader::new(node.stdout.take().expect("a pipe")).lines();
    let mut next = async || lines.next_line().await.expect("text").expect("a line");
    assert!(next().await.starts_with("ottla ready on "));
    (node, next().await.strip_prefix("connect with: ").expect("a command").to_owned())
}

async fn stop(mut node: Child) {
    let pid = node.id().and_then(|id| rustix::process::Pid::from_raw(id as i32)).expect("it runs");
    rustix::process::kill_process(pid, rustix::process::Signal::TERM).expect("signalled");
    assert!(node.wait().await.expect("it ends").success());
}

async fn succeeds(line: &str) -> String {
    let output = call(line).output().await;
    assert!(output.status.success(), "{line}: {output:?}");
    String::from_utf8(output.stdout).expect("text")
}

#[tokio::test]
async fn the_printed_command_connects_and_nothing_ephemeral_stays() {
    for options in [&["--ephemeral"][..], &["--ephemeral", "--nodes", "3"]] {
        let (node, list) = serve(options).await;
        assert_eq!(succeeds(&list.replace("--list", "--create --topic t")).await, "Created topic t.\n");
        stop(node).await;
        assert!(!Path::new(list.rsplit(' ').next().expect("a file")).exists());
    }
}

#[tokio::test]
async fn an_added_user_gets_in_after_a_restart_and_has_no_rights() {
    let (_keep, data) = data_dir();
    let data = data.display().to_string();
    let (node, list) = serve(&["--data", &data]).await;
    succeeds(&list.replace("--list", "--create --topic t")).await;
    succeeds(&format!("ottla certificates {data}-certificates --user a.b-c")).await;
    stop(node).await;
    let (_node, list) = serve(&["--data", &data]).await;
    assert_eq!(succeeds(&list).await, "t\n");
    assert_eq!(succeeds(&list.replace("/admin/", "/a.b-c/")).await.trim(), "");
    let hidden = call(&list.replace("/admin/", "/a.b-c/").replace("--list", "--describe --topic t")).transcript().await;
    assert!(hidden.contains("not authorized to access topic 't'"), "{hidden}");
}

#[tokio::test]
async fn the_server_properties_let_a_certificate_in() {
    let dir = tempfile::tempdir().expect("a directory");
    let dir = dir.path().display();
    succeeds(&format!("ottla certificates {dir}")).await;
    let mut command = command(&["--ephemeral", &format!("{dir}/server/server.properties"), "--listen", "127.0.0.1:0"]);
    command.args(["--override", "listeners=SSL://127.0.0.1:0,SASL_SSL://127.0.0.1:0,CONTROLLER://127.0.0.1:0"]);
    let broker = Broker::start_command(command.args(["--override", "controller.quorum.voters=1@127.0.0.1:0"]));
    let file = format!("{dir}/users/admin/client-mtls.properties");
    succeeds(&format!("kafka-topics --create --topic t --bootstrap-server {} --command-config {file}", broker.address)).await;
}

#[tokio::test]
async fn certificates_stay_out_of_the_data_directory() {
    let dir = tempfile::tempdir().expect("a directory");
    let said = call("ottla serve --listen 127.0.0.1:0 --data d --secure d/c").within(dir.path()).transcript().await;
    assert!(said.contains("is in the data directory") && !dir.path().join("d").exists(), "{said}");
}
