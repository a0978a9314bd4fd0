//! Tests that `kafka-metadata-shell` matches Kafka's output on a metadata log written by Kafka.

use std::path::Path;

use test_support::broker::Broker;
use test_support::call::call;

const GOLDEN: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden/metadata_shell");

async fn shell(words: &str) -> String {
    let transcript = call(&format!(
        "kafka-metadata-shell --snapshot {GOLDEN}/metadata.log {words}"
    ))
    .transcript()
    .await;
    transcript.split_once('\n').expect("a line").1.to_owned()
}

#[tokio::test]
async fn the_metadata_tree_matches_kafkas() {
    let tree = std::fs::read_to_string(Path::new(GOLDEN).join("tree.txt")).expect("a golden tree");
    assert_eq!(shell("tree /").await, tree);
    // `--snapshot` accepts the log directory as well as a file.
    let printed = call(&format!("kafka-metadata-shell --snapshot {GOLDEN} tree /"))
        .transcript()
        .await;
    assert_eq!(printed.split_once('\n').expect("a line").1, tree);
}

#[tokio::test]
async fn commands_answer_in_json() {
    for (words, expected) in [
        (
            "ls",
            r#"[{"path":"/","isDirectory":true,"names":["image","local"]}]"#,
        ),
        (
            "cat image/features/metadataVersion",
            r#"[{"path":"/image/features/metadataVersion","content":"Optional[4.3-IV0]"}]"#,
        ),
        (
            "find image/features/metadataVersion",
            r#"[{"path":"/image/features/metadataVersion","isDirectory":false}]"#,
        ),
        (
            "tree none",
            "{\"error\":{\"code\":\"FAILED\",\"message\":\"none: no such file or directory\"}}\n\
             ! kafka-metadata-shell: none: no such file or directory\nexit code 1",
        ),
    ] {
        assert_eq!(
            shell(&format!("--output json {words}")).await,
            format!("{expected}\n")
        );
    }
}

#[tokio::test]
async fn shell_commands_print_the_same_output_as_kafkas() {
    for (words, expected) in [
        ("ls", "image\nlocal\n"),
        (
            "ls / image/topics image/topics/by{Name,Id}/* nope",
            "ls: nope: no such file or \
             directory.\n/:\nimage\nlocal\n\ntopics:\nbyId\nbyName\n\nRwtwa9DkTMKLt2Cr2BxkLA:\n0\n1\nid\nname\n\n\
             orders:\n0\n1\nid\nname\n",
        ),
        (
            "cat /image image/features/metadataVersion x",
            "cat: /image: Is a directory\nOptional[4.3-IV0]\ncat: x: No such file or directory.\n",
        ),
        (
            "find image/configs",
            "image/configs\nimage/configs/BROKER\nimage/configs/BROKER/min.insync.replicas\nimage/configs/TOPIC:orders\n\
             image/configs/TOPIC:orders/retention.ms\n",
        ),
        (
            "foo",
            "invalid choice: 'foo' (choose from 'cat', 'find', 'ls', 'tree')\n",
        ),
        ("tr /", "invalid choice: 'tr': did you mean 'tree'?\n"),
        ("cat", "too few arguments\n"),
    ] {
        assert_eq!(shell(words).await, expected, "{words}");
    }
}

#[tokio::test]
async fn commands_are_read_from_piped_stdin() {
    let input =
        b"ls\ncd image\npwd\nfoo\nhistory\ncd nope\ncat features/metadataVersion\nexit\nls\n";
    let call = call(&format!(
        "kafka-metadata-shell --snapshot {GOLDEN}/metadata.log"
    ))
    .input(input);
    assert_eq!(
        call.transcript().await.split_once('\n').expect("a line").1,
        "Loading...\nStarting...\n[ Kafka Metadata Shell ]\n\
         >> image\nlocal\n>> >> /image\n\
         >> invalid choice: 'foo' (choose from 'cat', 'cd', 'exit', 'find', 'help', 'history', 'ls', 'man', 'pwd', 'tree')\n\
         >>     0  ls\n    1  cd image\n    2  pwd\n    3  foo\n    4  history\n\
         >> cd: nope: no such directory.\n>> Optional[4.3-IV0]\n>> "
    );
}

#[tokio::test]
async fn the_shell_reads_the_directory_of_a_running_broker() {
    let dir = tempfile::tempdir().expect("a directory");
    let data = dir.path().join("data");
    let broker = Broker::start_in(&data);
    broker.connect().create_topic("t", 1);
    let line = format!(
        "kafka-metadata-shell --snapshot {} ls /image/topics/byName",
        data.display()
    );
    assert_eq!(call(&line).transcript().await, format!("$ {line}\nt\n"));
    let line = format!(
        "kafka-metadata-shell --snapshot {} ls",
        dir.path().display()
    );
    assert!(
        call(&line)
            .transcript()
            .await
            .contains(" contains no cluster metadata; specify a data directory")
    );
}
