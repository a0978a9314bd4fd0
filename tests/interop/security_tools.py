"""Apache Kafka's tools on a secured broker of ours, and our tools on a secured broker of Apache's. The tools' side also formats the broker, with its users."""
import contextlib, functools, json
from concurrent.futures import ThreadPoolExecutor

from secured import MODULES, SCRAM, SESSION_MS, Login, Node, eventually

ALICE, BOB = Login("SASL_SSL", "SCRAM-SHA-512", stores="JKS"), Login("SASL_SSL", "PLAIN", "bob")


def acls(node, by):
    rights, create = "--allow-principal User:bob --producer --topic bob- --resource-pattern-type prefixed", "--create --topic bob-1"

    def explained():
        return [answer["allowed"] for answer in json.loads(node.tool("acls", "--explain --principal User:bob --producer --topic bob-1 --output json"))]

    node.refuses("Authorization failed", "topics", create, BOB, by)
    node.tool("acls", f"--add {rights}", by=by)
    eventually(lambda: node.tool("topics", create, BOB))
    assert explained() == [True] * 3
    ours, apache = (sorted(node.tool("acls", "--list --topic bob-1 --resource-pattern-type match", by=kind).split()) for kind in ("ottla", "apache"))
    assert ours == apache and "operation=WRITE," in ours, (ours, apache)
    node.tool("acls", f"--remove --force {rights}", by=by)
    eventually(lambda: node.refuses("Authorization failed", "topics", create, BOB))
    assert explained() == [False] * 3


def users(node, by):
    for mechanism in SCRAM:
        node.tool("topics", "--list", Login("SASL_SSL", mechanism))
    carol = Login("SASL_SSL", "SCRAM-SHA-256", "carol")
    node.tool("configs", f"--alter --user carol --add-config SCRAM-SHA-256=[iterations=8192,password={carol.password}]", by=by)
    eventually(lambda: node.tool("topics", "--list", carol))
    described = node.tool("configs", "--describe --user carol", by=by)
    assert "SCRAM-SHA-256=iterations=8192" in described, described
    node.tool("configs", "--alter --user carol --delete-config SCRAM-SHA-256", by=by)
    eventually(lambda: node.refuses("invalid credentials", "topics", "--list", carol))


def tokens(node, by):
    node.give_topic(ALICE, "by-token")
    token = node.delegation_token(by)
    assert "by-token" in node.tool("topics", "--list", token, by), "the token does not have its owner's rights"
    described = node.tool("delegation-tokens", "--describe --owner-principal User:alice", ALICE, by)
    assert token.password in described, described
    node.tool("delegation-tokens", f"--renew --hmac {token.password} --renew-time-period 600000", ALICE, by)
    node.tool("delegation-tokens", f"--expire --hmac {token.password} --expiry-time-period -1", ALICE, by)
    eventually(lambda: node.refuses("invalid credentials", "topics", "--list", token))


def advice(node):
    """Our tools say what to do about a refusal, in whatever words the broker refuses."""
    node.give_topic(ALICE, "closed")
    for line in ("topics --describe --topic closed", "topics --create --topic other", "console-producer --topic closed", "acls --list",
                 "console-consumer --topic closed", "console-share-consumer --topic closed", "consumer-groups --describe --group g",
                 "consumer-groups --delete --group g", "share-groups --describe --group g", "configs --describe --broker 1", "log-dirs --describe",
                 "configs --alter --user u --add-config producer_byte_rate=1", "leader-election --election-type preferred --all-topic-partitions",
                 "producer-perf-test --topic closed --num-records 1 --record-size 1 --throughput -1", "consumer-perf-test --topic closed --num-records 1",
                 "transactions describe --transactional-id t", "metadata-quorum describe --status", "reassign-partitions --list"):
        node.refuses("kafka-acls --explain", *line.split(" ", 1), BOB)


def logins(node):
    node.give_topic(ALICE, "logins")
    ways = [Login("MUTUAL", stores=kind) for kind in ("JKS", "PKCS12", "PEM")]
    ways += [Login(listener, mechanism) for listener in ("SASL_PLAINTEXT", "SASL_SSL") for mechanism in MODULES]
    for offset, login in enumerate(ways):
        record = login.name * 5000 + "\n"
        node.tool("console-producer", "--topic logins", login, input=record)
        assert node.tool("console-consumer", f"--topic logins --partition 0 --offset {offset} --max-messages 1", login) == record, login.name
    assert node.tool("topics", "--list", Login("SSL", user="ANONYMOUS")).split() == []
    node.refuses("certificate", "topics", "--list", Login("MUTUAL", user="ANONYMOUS"))
    for mechanism in MODULES:
        node.refuses("invalid", "topics", "--list", Login("SASL_SSL", mechanism, password="wrong-secret"))


def sessions(node, by):
    """The perf tools work through four sessions."""
    login, count = Login("BRIEF", "SCRAM-SHA-256"), 4 * SESSION_MS
    node.give_topic(ALICE, "brief")
    with ThreadPoolExecutor() as pool:
        consumer = pool.submit(node.tool, "consumer-perf-test", f"--topic brief --num-records {count} --timeout 60000", login, by)
        node.tool("producer-perf-test", f"--topic brief --num-records {count} --throughput 1000 --payload-monotonic", login, by)
    assert f", {count}, " in consumer.result(), consumer.result()
    numbers = node.tool("console-consumer", "--topic brief --from-beginning --exit-at-end", login).split()
    assert numbers == [str(number) for number in range(count)], f"{len(numbers)} records of {count}, {len(set(numbers))} different"


def security_tools(suite):
    @functools.cache
    def broker(kind, by):
        node = nodes.enter_context(Node(suite, kind, "tools"))
        node.start(formatted_by=by).wait()
        return node

    for kind, by in (("ottla", "apache"), ("apache", "ottla")):
        with contextlib.ExitStack() as nodes:
            for test in (acls, users, tokens, sessions):
                suite.test(f"security-tools-of-{by}-on-{kind}-{test.__name__}", lambda: test(broker(kind, by), by))
            for test in (logins, advice):
                suite.test(f"security-tools-of-ottla-on-{kind}-{test.__name__}", lambda: test(broker(kind, by)))
