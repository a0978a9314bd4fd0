"""Mistakes, and what a system lacks. Each must end with a message that names the cause."""

from __future__ import annotations

import socket

from support import IS_WINDOWS, User, equal, scenario, search, started, windows_scenario


@scenario
def no_broker_listens(user: User) -> None:
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{unused.getsockname()[1]}"
        search(address, user.fail("kafka-topics", "--list", "--bootstrap-server", address, "--timeout", "5000"))


@scenario
def port_is_taken(user: User) -> None:
    broker = started(user, "one\n")
    search("in use", user.fail("ottla", "serve", "--data", "other", "--listen", broker[1]))
    equal(user.run("ottla", "consume", "orders", *broker), "one\n")


@scenario
def data_directory_is_in_use(user: User) -> None:
    broker = started(user, "one\n")
    search("another process is using", user.fail("ottla", "serve", "--data", "data", "--listen", "127.0.0.1:0"))
    equal(user.run("ottla", "consume", "orders", *broker), "one\n")


@scenario
def file_is_missing(user: User) -> None:
    errors = user.fail("kafka-topics", "--list", "-b", "127.0.0.1:1", "--command-config", "missing.properties")
    search(r"\A.*missing\.properties.*\n\Z", errors)


@scenario
def secret_is_outside_its_directory(user: User) -> None:
    folder = user.folder / "secrets"
    folder.mkdir()
    user.write("secrets/inside", "FOUND")
    outside = user.write("outside", "FOUND")

    for key in ("inside", "../outside", r"..\outside", str(outside)):
        lines = [
            "config.providers=dir",
            "config.providers.dir.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider",
            f"config.providers.dir.param.allowed.paths={folder}",
            f"security.protocol=${{dir:{folder}:{key}}}",
        ]
        file = user.write("client.properties", "\n".join(lines).replace("\\", "\\\\"))
        errors = user.fail("kafka-topics", "--list", "-b", "127.0.0.1:1", "--command-config", file)
        assert ("FOUND" in errors) == (key == "inside"), f"{key}: {errors}"


@scenario
def names_differ_only_in_case(user: User) -> None:
    broker = started(user, "one\n")
    if (user.folder / "DATA").exists():
        search("case", user.fail("ottla", "topics", "create", "ORDERS", *broker))
    else:
        user.run("ottla", "produce", "ORDERS", "--create", *broker, text="two\n")
    equal(user.run("ottla", "consume", "orders", *broker), "one\n")


@scenario
def topic_is_named_like_a_device(user: User) -> None:
    broker = started(user)
    create = ["ottla", "topics", "create", "aux.events", *broker]
    # Windows 11 allows such a file name, and Windows 10 and Wine do not.
    code, _, errors = user.attempt(*create)
    if code:
        assert IS_WINDOWS, errors
        search("reserve", errors)

    topic = "orders" if code else "aux.events"
    user.run("ottla", "produce", topic, *broker, text="one\n")
    equal(user.run("ottla", "consume", topic, *broker), "one\n")


@windows_scenario
def daemon_is_not_available(user: User) -> None:
    file = user.write("server.properties", "log.dirs=data\n")
    search(r"\A.*Windows.*\n\Z", user.fail("kafka-server-start", "-daemon", file))


@windows_scenario
def server_stop_is_not_available(user: User) -> None:
    search(r"\A.*Windows.*\n\Z", user.fail("kafka-server-stop"))
