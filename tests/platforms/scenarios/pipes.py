"""Standard streams that are pipes and files."""

from __future__ import annotations

import subprocess
import threading

from support import PATIENCE_SECONDS, User, equal, scenario, search, started

LINES = "".join(f"{number:0100}\n" for number in range(20_000))


def read_line(process: subprocess.Popen[bytes]) -> bytes:
    """Reads from a process that goes on running."""
    assert process.stdout
    timer = threading.Timer(PATIENCE_SECONDS, process.kill)
    timer.start()
    try:
        return process.stdout.readline()
    finally:
        timer.cancel()


@scenario
def consumer_feeds_a_producer(user: User) -> None:
    broker = started(user, LINES)
    consumer = user.start("ottla", "consume", "orders", *broker)
    assert consumer.stdout
    producer = user.start("ottla", "produce", "copy", "--create", *broker, stdin=consumer.stdout)
    equal([process.wait(PATIENCE_SECONDS) for process in (consumer, producer)], [0, 0])
    equal(user.run("ottla", "consume", "copy", *broker), LINES)


@scenario
def consumer_ends_when_its_reader_does(user: User) -> None:
    consumer = user.start("ottla", "consume", "orders", "--follow", *started(user, LINES))
    equal(read_line(consumer), LINES[:101].encode())
    assert consumer.stdout
    consumer.stdout.close()
    equal(consumer.wait(PATIENCE_SECONDS), 0)


@scenario
def lines_are_sent_while_the_pipe_is_open(user: User) -> None:
    topic = ["--topic", "orders", *started(user)]
    consumer = user.start("kafka-console-consumer", *topic, "--from-beginning")
    producer = user.start("kafka-console-producer", *topic)
    assert producer.stdin
    for line in (b"first\n", b"second\n"):
        producer.stdin.write(line)
        producer.stdin.flush()
        equal(read_line(consumer), line)

    producer.stdin.close()
    equal(producer.wait(PATIENCE_SECONDS), 0)


@scenario
def killing_a_launcher_ends_its_tool(user: User) -> None:
    consumer = user.start("kafka-console-consumer", "--topic", "orders", "--from-beginning", *started(user, "one\n"))
    equal(read_line(consumer), b"one\n")
    consumer.kill()
    # The pipes end only when no process holds them.
    equal(consumer.communicate(timeout=PATIENCE_SECONDS)[0], b"")


@scenario
def files_are_redirected(user: User) -> None:
    broker, output = started(user), user.new_file()
    with user.write("input", LINES).open("rb") as file:
        equal(user.start("ottla", "produce", "orders", *broker, stdin=file).wait(PATIENCE_SECONDS), 0)
    with output.open("wb") as file:
        equal(user.start("ottla", "consume", "orders", *broker, stdout=file).wait(PATIENCE_SECONDS), 0)
    equal(output.read_bytes(), LINES.encode())


@scenario
def null_device_is_empty_input(user: User) -> None:
    broker = started(user)
    equal(user.start("ottla", "produce", "orders", *broker, stdin=subprocess.DEVNULL).wait(PATIENCE_SECONDS), 0)
    equal(user.run("ottla", "consume", "orders", *broker), "")


@scenario
def every_byte_is_kept(user: User) -> None:
    broker, content = started(user), bytes(range(256)) + b"\r\n\n"
    user.run("ottla", "produce", "orders", "--file", user.write("all bytes.bin", content), *broker)
    equal(user.attempt("ottla", "consume", "orders", "--format", "%s", *broker)[:2], (0, content))


@scenario
def text_that_windows_saved_is_decoded(user: User) -> None:
    broker = started(user)
    for encoding in ("utf-8", "utf-8-sig", "utf-16"):
        user.run("ottla", "produce", "orders", *broker, text="grüße\r\n日本\r\n".encode(encoding))
    equal(user.run("ottla", "consume", "orders", *broker), "grüße\n日本\n" * 3)


@scenario
def launcher_keeps_arguments_and_exit_code(user: User) -> None:
    topic, key = ["--topic", "orders", *started(user)], 'a "b" \\"c\\ %PATH% * é\\'
    user.run("kafka-console-producer", *topic, "--key", key, text="value\n")
    equal(user.run("ottla", "consume", *topic, "--format", "%k"), key)
    search("--no-such-flag", user.fail("kafka-topics", "--no-such-flag"))


@scenario
def topic_is_copied_through_a_file(user: User) -> None:
    broker = started(user, LINES)
    user.run("ottla", "copy", "orders", "--to-file", "saved orders", *broker)

    other = user.serve("--data", "other").flags
    user.run("ottla", "copy", "--from-file", "saved orders", *other)
    equal(user.run("ottla", "consume", "orders", *other), LINES)
