//! Tests pasting input at the console producer's prompt.

use std::time::Duration;

use test_support::broker::Broker;
use test_support::call::{Call, call};

use super::screen::{Screen, UP};
use super::terminal::on_terminal;

fn broker() -> Broker {
    let broker = Broker::start();
    broker.connect().create_topic("t", 1);
    broker
}

fn producer(broker: &Broker, line: &str) -> Call {
    call(&format!("{line} --bootstrap-server {}", broker.address))
}

async fn prompt(broker: &Broker, line: &str) -> Screen {
    let screen = Screen::start(producer(broker, line));
    screen.shows(&[" > "]).await;
    screen
}

fn values(broker: &Broker) -> Vec<String> {
    broker
        .connect()
        .everything("t")
        .into_iter()
        .map(|(_, value)| value)
        .collect()
}

async fn await_values(broker: &Broker, expected: &[&str]) {
    let all_arrived = async {
        while values(broker) != expected {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    let arrived = tokio::time::timeout(Duration::from_secs(60), all_arrived).await;
    assert!(arrived.is_ok(), "only these arrived: {:?}", values(broker));
}

#[tokio::test]
async fn pasted_lines_are_shown_and_sent_without_another_key() {
    for (line, sent) in [
        (
            "kafka-console-producer --topic t",
            &["one", "Olá", "", "😀", "five"][..],
        ),
        ("ottla produce t", &["one", "Olá", "😀", "five"]),
    ] {
        let broker = broker();
        let mut screen = prompt(&broker, line).await;
        screen.keys("one\rOlá\r\r😀\r\n\x1b[200~five\runfinished\x1b[201~");
        screen
            .shows(&[" >one \n >Olá \n > \n >😀 \n >five \n >unfinished \n"])
            .await;
        await_values(&broker, sent).await;
        screen.keys(&format!("\r{UP}!\rlast\x04\x04"));
        assert_eq!(screen.ends().await, Some(0));
        assert_eq!(
            values(&broker)[sent.len()..],
            ["unfinished", "unfinished!", "last"]
        );
    }
}

#[tokio::test]
async fn pasted_lines_without_keys_stay_together_as_in_a_pipe() {
    let broker = broker();
    broker.connect().create_topic("three", 3);
    let mut screen = prompt(&broker, "ottla produce three").await;
    screen.keys("1\r2\r3\r4\r\x04");
    assert_eq!(screen.ends().await, Some(0));

    let read = super::call_at(&broker, "ottla consume three");
    assert_eq!(super::run_ok(read).await, "1\n2\n3\n4\n");
}

#[tokio::test]
async fn pasted_control_characters_are_sent_unchanged() {
    let broker = broker();
    let mut screen = prompt(&broker, "kafka-console-producer --topic t").await;
    screen
        .until("bracketed paste", vt100::Screen::bracketed_paste)
        .await;

    // The paste takes many reads, so some of it arrives while a record is being sent.
    let line = "8=FIX.4.4\x019=12\x01\x03\x04\x1a\x1c\x1f\x7f\x1b[A.";
    let lines = [line; 2000];
    screen.keys(&format!("\x1b[200~{}\x1b[201~\r\x04", lines.join("\r")));
    assert_eq!(screen.ends().await, Some(0));
    assert!(values(&broker) == lines, "{:?}", values(&broker).last());
}

#[tokio::test]
async fn pasted_indented_json_is_rejected_whole() {
    let broker = broker();
    let mut screen = prompt(&broker, "ottla produce t").await;
    let document = "\x1b[200~{\r  \"a\": 1\r}\r\x1b[201~";
    screen.keys(&format!("{{\"a\": 1}}\r{document}{document}\x04"));
    assert_eq!(screen.ends().await, Some(0));

    screen
        .shows(&[">{\"a\": 1} \n >{ \n ottla produce: the input is multi-line JSON"])
        .await;
    assert_eq!(values(&broker), ["{\"a\": 1}"]);
}

#[tokio::test]
async fn the_terminal_is_restored_after_a_signal_or_an_unfinished_paste() {
    let broker = broker();
    let mut screen = prompt(&broker, "ottla produce t").await;
    screen.signal(rustix::process::Signal::TERM);
    assert_eq!(screen.ends().await, Some(143));

    let mut screen = prompt(&broker, "ottla produce t").await;
    screen.keys("\x1b[200~half").shows(&[">half"]).await;
    screen.keys("\x03");
    assert_eq!(screen.ends().await, Some(130));
}

#[tokio::test]
async fn thousands_of_lines_and_long_lines_arrive_whole_before_ctrl_d() {
    let broker = broker();
    let long = format!(r#"{{"text": "{}"}}"#, "日本語 é😀".repeat(5000));
    let lines: Vec<String> = (0..3000)
        .map(|number| {
            if number % 1000 == 500 {
                long.clone()
            } else {
                format!("é{number}")
            }
        })
        .collect();

    let pasted = lines.join("\r") + "\r\x04";
    let mut screen = prompt(&broker, "kafka-console-producer --topic t").await;
    screen.keys(&pasted);
    assert_eq!(screen.ends().await, Some(0));
    assert!(
        values(&broker) == lines,
        "{} records",
        values(&broker).len()
    );
    assert!(
        screen.bytes().len() < 3 * pasted.len(),
        "a long line is not redrawn for each row"
    );
}

#[tokio::test]
async fn input_from_before_the_prompt_is_not_lost() {
    let broker = broker();
    on_terminal(
        producer(&broker, "kafka-console-producer --topic t").command,
        80,
        "one\rtwo\x04\x04",
    )
    .await;
    assert_eq!(values(&broker), ["one", "two"]);
}

#[tokio::test]
async fn a_delivery_error_appears_above_the_unfinished_line() {
    let broker = Broker::start();
    broker
        .connect()
        .create_topic_with("t", 1, &[("max.message.bytes", "100")]);
    let mut screen = prompt(&broker, "kafka-console-producer --topic t").await;
    screen.keys(&format!("{}\rhalf", "x".repeat(200)));
    let is_above = |screen: &vt100::Screen| {
        let text = screen.contents();
        text.contains("\nkafka-console-producer: line 1 was not delivered")
            && text.trim_end().ends_with("\n>half")
    };
    screen.until("the error above the prompt", is_above).await;
    screen.keys(" done\r\x04");
    assert_eq!(screen.ends().await, Some(1));
    assert_eq!(values(&broker), ["half done"]);
}

#[tokio::test]
async fn a_line_above_the_limit_fails_alone() {
    let broker = broker();
    let mut screen = prompt(
        &broker,
        "kafka-console-producer --topic t --command-property max.request.size=1000",
    )
    .await;
    screen.keys(&format!("one\r{}\rthree\r\x04", "x".repeat(100_000)));
    assert_eq!(screen.ends().await, Some(1));
    screen.shows(&["line 2 was not delivered"]).await;
    assert_eq!(values(&broker), ["one", "three"]);
}

#[tokio::test]
async fn ctrl_c_ends_the_producer_and_restores_the_terminal() {
    let broker = broker();
    let mut screen = prompt(&broker, "kafka-console-producer --topic t").await;
    screen.keys("one\rtwo").shows(&[">two"]).await;
    await_values(&broker, &["one"]).await;
    screen.keys("\x03");
    assert_eq!(screen.ends().await, Some(130));
    assert_eq!(values(&broker), ["one"]);

    // The producer does not read keystrokes while it waits for the broker.
    let mut screen = prompt(&broker, "kafka-console-producer --topic t --sync").await;
    broker.kill();
    screen.keys("three\r").shows(&[">three"]).await;
    screen
        .until("the finished line", |screen| {
            screen.cursor_position().1 == 0
        })
        .await
        .keys("\x03");
    assert_eq!(screen.ends().await, Some(130));
}

#[tokio::test]
async fn a_dumb_terminal_gets_no_escape_sequences() {
    let broker = broker();
    let mut screen = Screen::start(
        producer(&broker, "kafka-console-producer --topic t").variable("TERM", "dumb"),
    );
    screen.shows(&[" > "]).await.keys("one\rtwo\r\x04");
    assert_eq!(screen.ends().await, Some(0));
    assert_eq!(values(&broker), ["one", "two"]);
    assert!(!screen.bytes().contains(&0x1b));
}
