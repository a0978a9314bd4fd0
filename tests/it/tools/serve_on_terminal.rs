//! Tests what `ottla serve` shows on a terminal.

use test_support::call::{Call, call};

use super::screen::Screen;

/// Returns all that a server prints from its start until Ctrl-C has stopped it.
async fn shown_by(serve: Call) -> String {
    let mut screen = Screen::start(serve);
    screen.shows(&["ottla ready on"]).await.keys("\x03");
    assert_eq!(screen.ends().await, Some(0));

    String::from_utf8_lossy(&screen.bytes()).into_owned()
}

#[tokio::test]
async fn a_terminal_gets_the_log_only_on_request() {
    let serve = || call("ottla serve --ephemeral --listen 127.0.0.1:0");

    let shown = shown_by(serve()).await;
    assert!(!shown.contains("INFO"), "{shown}");

    let shown = shown_by(serve().variable("KAFKA_LOG", "info")).await;
    assert!(shown.contains("INFO"), "{shown}");
}
