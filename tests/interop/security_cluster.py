"""A cluster of one node of ours and one of Apache Kafka's, with SCRAM over TLS between the brokers, mutual TLS to the controllers, and an authorizer.
Each is the active controller in one test, and the other forwards requests to it."""
import re

from secured import Login, Node, eventually

ALICE, BOB = Login("MUTUAL"), Login("SASL_SSL", "PLAIN", "bob")


def start(active, other):
    # A long timeout keeps Apache's node from winning the election. Ours does not wait for it in a new cluster, so it joins as a broker only.
    voters = [active, other] if other.kind == "apache" else [active]
    shared = {"controller.quorum.voters": ",".join(f"{node.id}@{node.address('CONTROLLER')}" for node in voters),
              "controller.quorum.fetch.timeout.ms": 30_000, "broker.session.timeout.ms": 30_000,
              "offsets.topic.replication.factor": 2, "transaction.state.log.replication.factor": 2, "transaction.state.log.num.partitions": 2}
    if other in voters:
        other.start(shared | {"controller.quorum.election.timeout.ms": 600_000})
    else:
        del other.ports["CONTROLLER"]
        other.start(shared | {"process.roles": "broker"})
    active.start(shared).wait()
    other.wait()
    status = other.tool("metadata-quorum", "describe --status")
    assert re.search(rf"LeaderId:\s+{active.id}\n", status), status


def replication(nodes):
    """Each node leads a topic whose records count only when the other node has them too."""
    records = "".join(f"{number:01000}\n" for number in range(2000))
    for leader, follower in (nodes, nodes[::-1]):
        topic = f"led-by-{leader.kind}"
        leader.give_topic(ALICE, topic, f"--replica-assignment {leader.id}:{follower.id} --config min.insync.replicas=2")
        eventually(lambda: follower.tool("topics", f"--describe --topic {topic}", ALICE))
        leader.tool("console-producer", f"--topic {topic} --command-property acks=all", ALICE, input=records)
        assert leader.tool("console-consumer", f"--topic {topic} --from-beginning --max-messages 2000", ALICE) == records, f"other records in {topic}"
        # Our open segments end with padding.
        copies = [(node.folder / f"data/{topic}-0/{0:020}.log").read_bytes().rstrip(b"\0") for node in nodes]
        assert copies[0] == copies[1], f"the replicas of {topic} differ"
        # The two ids have different coordinators, so one of them sends its markers to the other node.
        for id in "ab":
            leader.tool("producer-perf-test", f"--topic {topic} --num-records 5 --record-size 9 --throughput -1 --transactional-id {id}")
        leader.tool("console-consumer", f"--topic {topic} --from-beginning --max-messages 2010 --isolation-level read_committed", ALICE)


def forwarding(active, other):
    """A change of a broker's configs goes to that broker, which forwards it with the client's principal."""
    change = f"--alter --broker {other.id} --add-config log.cleaner.backoff.ms=12345"
    other.tool("acls", "--add --allow-principal User:* --operation DescribeConfigs --cluster")
    other.tool("acls", "--add --allow-principal User:alice --operation AlterConfigs --cluster")
    eventually(lambda: other.tool("configs", change, ALICE))
    other.refuses("authorization failed", "configs", change.replace("12345", "54321"), BOB)
    token = other.delegation_token()
    eventually(lambda: active.tool("topics", "--describe --topic led-by-ottla", token))


def security_cluster(suite):
    def body(active_kind, other_kind):
        with Node(suite, active_kind, "active", 1) as active, Node(suite, other_kind, "other", 2) as other:
            start(active, other)
            replication([active, other])
            forwarding(active, other)

    for kinds in (("ottla", "apache"), ("apache", "ottla")):
        suite.test(f"security-cluster-led-by-{kinds[0]}", lambda: body(*kinds))
