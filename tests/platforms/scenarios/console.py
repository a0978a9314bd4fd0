"""The tools on a terminal: prompts, keys and Ctrl-C."""

from __future__ import annotations

from functools import partial

from support import User, equal, scenario, search, started, wait_for
from terminal import ENTER, Terminal


@scenario
def topics_are_a_table(user: User) -> None:
    screen = Terminal(user, "kafka-topics", "--list", *started(user, "one\ntwo\n")).end()
    search(r"^TOPIC +PARTITIONS +REPLICAS +RECORDS +SIZE\norders +1 +1 +2 ", screen)


@scenario
def text_is_shown_as_unicode(user: User) -> None:
    search("^grüße Привет$", Terminal(user, "ottla", "consume", "orders", *started(user, "grüße Привет\n")).end())


@scenario
def prompt_sends_each_line_once(user: User) -> None:
    broker = started(user)
    consume = partial(user.run, "ottla", "consume", "orders", *broker)
    terminal = Terminal(user, "kafka-console-producer", "--topic", "orders", *broker)
    terminal.see(">")
    terminal.type(f"grüße{ENTER}")
    wait_for(lambda: consume() == "grüße\n", consume)

    terminal.type(f"twx\x7fo{ENTER}")
    wait_for(lambda: consume() == "grüße\ntwo\n", consume)
    terminal.press_ctrl_c()
    terminal.end(130)
    equal(consume(), "grüße\ntwo\n")


@scenario
def ctrl_c_commits_the_consumers_offsets(user: User) -> None:
    broker = started(user, "one\ntwo\n")
    never = ["--command-property", "auto.commit.interval.ms=3600000"]
    terminal = Terminal(user, "kafka-console-consumer", "--topic", "orders", "--group", "g", "--from-beginning", *never, *broker)
    terminal.see("^two$")
    terminal.press_ctrl_c()
    terminal.end(130)
    search(r"^g +orders +0 +2 +2 +0 +-", user.run("kafka-consumer-groups", "--describe", "--group", "g", *broker))


@scenario
def ctrl_c_shuts_the_broker_down_cleanly(user: User) -> None:
    terminal = Terminal(user, "ottla", "serve", "--data", "data", "--listen", "127.0.0.1:0", stderr=user.new_file())
    address = terminal.see(r"ottla ready on (\S+) ")[1]
    user.run("ottla", "produce", "orders", "--create", "-b", address, text="one\n")
    terminal.press_ctrl_c()
    terminal.end()

    assert (user.folder / "data/.kafka_cleanshutdown").exists(), "the shutdown was not clean"
    equal(user.run("ottla", "consume", "orders", *user.serve("--data", "data").flags), "one\n")


@scenario
def deletion_asks_first(user: User) -> None:
    broker = started(user, "one\n")
    for answer, code, left in (("n", 1, "orders\n"), ("y", 0, "")):
        terminal = Terminal(user, "ottla", "topics", "delete", "orders", *broker)
        terminal.see(r"\[y/N\]")
        terminal.type(answer + ENTER)
        terminal.end(code)
        equal(user.run("kafka-topics", "--list", *broker).strip(), left.strip())


@scenario
def browse_opens_a_topic(user: User) -> None:
    terminal = Terminal(user, "ottla", "browse", *started(user, "first-record\n"))
    terminal.see("orders")
    terminal.type(ENTER)
    terminal.see("first-record")
    terminal.type("q")
    terminal.end()


@scenario
def sql_shell_answers(user: User) -> None:
    terminal = Terminal(user, "ottla", "sql", *started(user, '{"amount": 250}\n{"amount": 40}\n'))
    terminal.see(">$")
    terminal.type(f"SELECT SUM(amount) AS total FROM orders;{ENTER}")
    terminal.see(r"^ *290\n(.*\n)*.*>$")
    terminal.type(f"exit{ENTER}")
    terminal.end()
