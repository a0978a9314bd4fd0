#!/usr/bin/env python3
"""Makes the metrics move on a cluster, and holds each against what the tools, the clients or the kernel say.

Usage: tests/monitoring/metrics.py DIRECTORY_OF_THE_PROGRAMS

It fails if a metric of the alert rules, the dashboard or wanted.txt has not been held at two different values.
"""

import base64
import collections
import json
import os
import re
import resource
import signal
import ssl
import struct
import sys
import tempfile
import time
from pathlib import Path

from cluster import (
    BROKERS,
    CONTROLLERS,
    PATIENCE,
    Cluster,
    batch,
    get,
    one,
    samples,
    string,
    until,
)

ROOT = Path(__file__).resolve().parents[2]
CONTROLLER, REPLICAS = "kafka_controller_kafkacontroller_", "kafka_server_replicamanager_"
TOPICS, REQUESTS = "kafka_server_brokertopicmetrics_", "kafka_network_requestmetrics_"
RAFT, FETCHERS = "kafka_server_raftmetrics_", "kafka_server_replicafetchermanager_"
GROUPS, SESSIONS = "kafka_coordinator_group_groupmetadatamanager_numgroups", "kafka_server_fetchsessioncache_"
IDLE = [
    "kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent",
    "kafka_server_kafkarequesthandlerpool_requesthandleravgidlepercent_oneminuterate",
    "kafka_network_socketserver_networkprocessoravgidle_percent",
    "kafka_network_socketserver_networkprocessoravgidlepercent",
]
# No client or signal causes these faults reliably, so this test holds their metrics only at 0.
AT_REST = [CONTROLLER + "metadataerrorcount", REPLICAS + "failedisrupdates_total", FETCHERS + "failedpartitionscount"]
SIZE = len(batch())
WANTED = (ROOT / "tests/monitoring/wanted.txt").read_text().split()

held = collections.defaultdict(set)


def read(cluster, name, nodes, **labels):
    return [value for node in nodes for value in samples(cluster.get(node, "/metrics")[1], name, labels)]


def hold(cluster, name, truth, nodes=None, **labels):
    """Waits until the sum of a metric over the brokers, or over `nodes`, is the truth.

    The truth is a number, None for no series, a range as (lowest, highest), or a function that returns one of these.
    """
    end = time.monotonic() + PATIENCE
    while True:
        values = read(cluster, name, nodes or cluster.brokers, **labels)
        found, wanted = sum(values) if values else None, truth() if callable(truth) else truth
        if found == wanted or (isinstance(wanted, tuple) and values and wanted[0] <= found <= wanted[1]):
            held[name].add(found)
            if (meter := re.sub("_total$", "persec", name)) != name and meter in WANTED:
                hold(cluster, meter, truth, nodes, **labels)
            return found
        assert time.monotonic() < end, f"{name} {labels} is {found}, but the truth is {wanted}"
        time.sleep(0.05)


def hold_raft(cluster, name, truth, nodes):
    for prefix in (RAFT, "kafka_server_raft_metrics_"):
        hold(cluster, prefix + name, truth, nodes)


def above(value):
    return (value + 1e-9, float("inf"))


def hold_partitions(cluster):
    """Holds all that kafka-topics knows too."""

    def count(test):
        return lambda: sum(test(*it) for it in cluster.partitions().values())

    def listed(flag):
        return lambda: sum("Leader: none" not in line for line in cluster.tool(f"topics --describe --{flag}-partitions").splitlines())

    hold(cluster, REPLICAS + "underreplicatedpartitions", listed("under-replicated"))
    hold(cluster, "kafka_cluster_partition_underreplicated", listed("under-replicated"))
    for name, flag in (("underminisr", "under-min-isr"), ("atminisr", "at-min-isr")):
        hold(cluster, f"{REPLICAS}{name}partitioncount", listed(flag))
        hold(cluster, f"kafka_cluster_partition_{name}", listed(flag))
    hold(cluster, REPLICAS + "leadercount", count(lambda leader, *_: leader >= 0))
    hold(cluster, REPLICAS + "partitioncount", count(lambda _, replicas, __: len(set(replicas) & set(cluster.brokers))))
    hold(cluster, "kafka_cluster_partition_replicascount", count(lambda leader, replicas, _: len(replicas) * (leader >= 0)))
    hold(cluster, "kafka_cluster_partition_insyncreplicascount", count(lambda leader, _, isr: len(isr) * (leader >= 0)))
    hold(cluster, "kafka_topic_partition_replicas", count(lambda _, replicas, __: len(replicas)))
    hold(cluster, "kafka_topic_partition_in_sync_replica", count(lambda _, __, isr: len(isr)))
    hold(cluster, "kafka_topic_partition_under_replicated_partition", count(lambda _, replicas, isr: len(isr) < len(replicas)))
    hold(cluster, "kafka_topic_partition_leader", count(lambda leader, *_: leader))
    hold(cluster, "kafka_topic_partition_leader_is_preferred", count(lambda leader, replicas, _: leader == replicas[0]))
    hold(cluster, "kafka_topic_partitions", count(lambda *_: 1), [4])
    for node in ([1], [4]):
        hold(cluster, CONTROLLER + "globalpartitioncount", count(lambda *_: 1), node)
        hold(cluster, CONTROLLER + "globaltopiccount", lambda: len(cluster.tool("topics --list").split()), node)
        hold(cluster, CONTROLLER + "offlinepartitionscount", count(lambda leader, *_: leader < 0), node)
        hold(cluster, CONTROLLER + "preferredreplicaimbalancecount", count(lambda leader, it, _: leader not in (-1, it[0])), node)
        hold(cluster, CONTROLLER + "activebrokercount", len(cluster.brokers), node)
        hold(cluster, CONTROLLER + "fencedbrokercount", 3 - len(cluster.brokers), node)
        hold(cluster, "kafka_brokers", len(cluster.brokers), node)


def quorum(cluster):
    return {key: int(value) for key, value in re.findall(r"^(\w+):\s+(\d+)$", cluster.tool("metadata-quorum describe --status"), re.MULTILINE)}


def hold_quorum(cluster):
    """Holds all that kafka-metadata-quorum knows too, and returns the leader."""
    before = quorum(cluster)
    leader = before["LeaderId"]
    follower = next(node for node in CONTROLLERS if node != leader and node in cluster.running)
    hold(cluster, CONTROLLER + "activecontrollercount", 1, list(cluster.running))
    for node in (leader, follower, 4):
        hold_raft(cluster, "current_leader", leader, [node])
        hold_raft(cluster, "current_epoch", before["LeaderEpoch"], [node])
        hold_raft(cluster, "high_watermark", lambda: (before["HighWatermark"], quorum(cluster)["HighWatermark"]), [node])
        # The leader may have one record that is not committed yet.
        hold_raft(cluster, "log_end_offset", lambda: (before["HighWatermark"], quorum(cluster)["HighWatermark"] + 1), [node])
        hold(cluster, CONTROLLER + "activecontrollercount", int(node == leader), [node])
        hold(cluster, RAFT + "current_state", 1 if node == leader else None, [node], current_state="leader")
        hold(cluster, "kafka_server_raft_metrics_current_state_info", 1 if node == 4 else None, [node], state="observer")
    hold_raft(cluster, "current_vote", leader, [leader])
    hold_raft(cluster, "current_vote", -1, [4])
    hold_raft(cluster, "number_of_observers", lambda: cluster.tool("metadata-quorum describe --replication").count("Observer"), [leader])
    for name, moves, rests in (("append_records_rate", leader, 0), ("commit_latency_avg", leader, None), ("election_latency_max", leader, None)):
        hold_raft(cluster, name, above(0), [moves])
        hold_raft(cluster, name, rests, [4])
    hold_raft(cluster, "number_of_observers", None, [4])
    hold_raft(cluster, "fetch_records_rate", above(0), [4])
    return leader


def start(cluster):
    cluster.start(4)
    until("/health", lambda: cluster.get(4, "/health")[0] == 200)
    hold(cluster, "kafka_server_kafkaserver_brokerstate", 1)
    for name in (CONTROLLER + "offlinepartitionscount", "kafka_broker_info"):
        hold(cluster, name, None)
    hold_raft(cluster, "fetch_records_rate", 0, [4])
    assert cluster.get(4, "/ready")[0] == cluster.get(4, "/serving")[0] == 503
    cluster.start(1, 2, 3, 5, 6)
    cluster.ready(*CONTROLLERS, *BROKERS)
    hold(cluster, "kafka_server_kafkaserver_brokerstate", 3, [4])
    hold(cluster, "kafka_broker_info", 1, [4], id=5, address=f"127.0.0.1:{cluster.port[5]}")
    cluster.tool("topics --create --topic t --replica-assignment 4:5:6,5:6:4,6:4:5 --config min.insync.replicas=2")
    cluster.tool("topics --create --topic plain --replica-assignment 4")
    for name in AT_REST:
        hold(cluster, name, 0)
    hold_partitions(cluster)
    hold_quorum(cluster)


def log_dirs(cluster, node):
    return json.loads(cluster.tool(f"log-dirs --describe --broker-list {node}").splitlines()[-1])["brokers"][0]["logDirs"]


def traffic(cluster):
    flushes = "kafka_log_logflushstats_logflushrateandtimems"
    for name, labels in ((flushes + "_count", {}), (flushes, {"quantile": "0.99"})):
        hold(cluster, name, 0, **labels)
    client = cluster.connect(4)
    for count in (1, 2):
        assert client.produce("t", batch()) == 0
        assert client.produce("t", batch()[:-1] + b"x") == 2, "CORRUPT_MESSAGE"
        for offset in (count - 1, 99):
            client.fetch("t", offset)
            client.receive()
        each = {"messagesin": 1, "bytesin": SIZE, "bytesout": SIZE, "bytesrejected": SIZE, "totalproducerequests": 2, "totalfetchrequests": 2}
        for name, value in {**each, "failedproducerequests": 1, "failedfetchrequests": 1}.items():
            hold(cluster, f"{TOPICS}{name}_total", count * value, topic="t")
        for name in ("replicationbytesin", "replicationbytesout"):
            hold(cluster, f"{TOPICS}{name}_total", count * 2 * SIZE)
        hold(cluster, REQUESTS + "requests_total", 2 * count, request="Produce")
        hold(cluster, REQUESTS + "requests_total", 2 * count, request="FetchConsumer")
        hold(cluster, REQUESTS + "errors_total", count, request="Produce", error="CORRUPT_MESSAGE")
        hold(cluster, REQUESTS + "totaltimems_bucket", 2 * count, request="Produce", le="+Inf")
        sizes = {it["partition"]: it["size"] for it in log_dirs(cluster, 4)[0]["partitions"]}
        hold(cluster, "kafka_log_log_size", sizes["t-0"], [4], topic="t", partition=0)
        hold(cluster, "kafka_log_logmanager_size_bytes", sum(sizes.values()), [4])
        end = int(cluster.tool("get-offsets --topic-partitions t:0").split(":")[2])
        hold(cluster, "kafka_log_log_logendoffset", 3 * end, topic="t", partition=0)
        hold(cluster, "kafka_topic_partition_current_offset", end, topic="t", partition=0)
    hold(cluster, REQUESTS + "requests_total", above(0), request="FetchFollower")
    for name in ("totaltimems", "localtimems", "remotetimems", "responsesendtimems", "throttletimems"):
        hold(cluster, REQUESTS + name, 0, [5], request="Produce", quantile="0.99")
        hold(cluster, REQUESTS + name, above(0), [4], request="Produce", quantile="0.99")

    # A fetch that waits for 300 ms falls into the bucket from 250 ms on.
    client.fetch("t", 2, wait_ms=300)
    client.receive()
    for name in ("totaltimems", "remotetimems"):
        hold(cluster, REQUESTS + name, above(250), [4], request="FetchConsumer", quantile="0.99")
    cluster.tool("configs --alter --client slow --add-config producer_byte_rate=1")
    until("a throttle", lambda: cluster.connect(4, "slow").produce("plain", batch()) == 0 and throttled(cluster))
    hold(cluster, REQUESTS + "throttletimems", above(1), [4], request="Produce", quantile="0.999")

    records = cluster.work / "delete.json"
    for first in (1, 2):
        records.write_text(json.dumps({"version": 1, "partitions": [{"topic": "t", "partition": 0, "offset": first}]}))
        cluster.tool(f"delete-records --offset-json-file {records}")
        earliest = int(cluster.tool("get-offsets --topic-partitions t:0 --time earliest").split(":")[2])
        hold(cluster, "kafka_log_log_logstartoffset", 3 * earliest, topic="t", partition=0)
        hold(cluster, "kafka_topic_partition_oldest_offset", earliest, topic="t", partition=0)

    cluster.tool("topics --create --topic rolls --replica-assignment 4 --config segment.ms=1 --config flush.messages=1")
    for age_ms in (2000, 1000):
        before = sum(read(cluster, flushes + "_count", [4]))
        until("the topic", lambda age_ms=age_ms: client.produce("rolls", batch(age_ms=age_ms)) == 0)
        hold(cluster, "kafka_log_log_numlogsegments", lambda: len(list(cluster.work.glob("4/rolls-0/*.log"))), topic="rolls")
        hold(cluster, flushes + "_count", above(before), [4])
    hold(cluster, flushes, above(0), [4], quantile="0.99")


def throttled(cluster):
    return sum(read(cluster, REQUESTS + "throttletimems_sum", [4], request="Produce")) > 0


def process(cluster):
    pid = cluster.running[4].pid
    proc = Path(f"/proc/{pid}")

    def established():
        """Counts those too that only the client has closed."""
        rows = [line.split() for line in Path("/proc/net/tcp").read_text().splitlines()[1:]]
        return sum(row[1].endswith(f":{cluster.port[4]:04X}") and row[3] in ("01", "08") for row in rows)

    def stat(field):
        return int((proc / "stat").read_text().rpartition(")")[2].split()[field - 3])

    def around(value, by):
        return (value - by, value + by)

    clients = []
    for limit in (900, 1000):
        clients += [cluster.connect(4) for _ in range(20)]
        for client in clients:
            client.fetch("t", 2, wait_ms=PATIENCE * 1000)
        # Each of the two followers may wait too.
        waiting = (len(clients), len(clients) + 4)
        hold(cluster, "kafka_server_delayedoperationpurgatory_purgatorysize", waiting, [4], delayedOperation="Fetch")
        for group in ("socketservermetrics", "socket_server_metrics"):
            hold(cluster, f"kafka_server_{group}_connection_count", established, [4])
        # The scrape itself has a few files open.
        hold(cluster, "process_open_fds", lambda: around(len(list((proc / "fd").iterdir())), 3), [4])
        resource.prlimit(pid, resource.RLIMIT_NOFILE, (limit, 1000))
        hold(cluster, "process_max_fds", limit, [4])
        spent = stat(14) + stat(15)
        until("work", lambda spent=spent: cluster.get(4, "/metrics") and stat(14) + stat(15) > spent + 1)
        hold(cluster, "process_cpu_seconds_total", lambda: around((stat(14) + stat(15)) / os.sysconf("SC_CLK_TCK"), 0.011), [4])
        for name in IDLE:
            hold(cluster, name, (0, 0.999999), [4])
    for node in (1, 4):
        proc = Path(f"/proc/{cluster.running[node].pid}")
        hold(cluster, "process_resident_memory_bytes", lambda: around(stat(24) * os.sysconf("SC_PAGE_SIZE"), 1 << 20), [node])


def groups(cluster):
    client = cluster.connect(4)
    for offset in ("--to-earliest", "--to-latest"):
        assert client.produce("t", batch()) == 0
        cluster.tool(f"consumer-groups --group g --topic t --topic plain --reset-offsets {offset} --execute")
        rows = [line.split() for line in cluster.tool("consumer-groups --describe --group g").splitlines() if line.startswith("g ")]
        for name, column in (("current_offset", 3), ("lag", 5)):
            for series in (name, name + "_sum"):
                hold(cluster, "kafka_consumergroup_" + series, sum(int(row[column]) for row in rows), consumergroup="g")

    def states():
        def listed(state):
            return lambda: cluster.tool("consumer-groups --list --state").count(state)

        for state in ("PreparingRebalance", "CompletingRebalance", "Stable", "Empty"):
            hold(cluster, GROUPS + state.lower(), listed(state))
        hold(cluster, GROUPS, len(cluster.tool("consumer-groups --list").split()))

    def members(count):
        hold(cluster, "kafka_consumergroup_members", count, consumergroup="g")
        states()

    members(0)
    coordinator = cluster.partitions()["__consumer_offsets", 0][0]
    first, second, other = (cluster.connect(coordinator) for _ in range(3))
    first.join("g")
    joined = first.receive()
    members(1)
    # After the generation and the protocol comes the leader's id, which is this member's.
    member = joined[9 : 11 + struct.unpack_from(">h", joined, 9)[0]]
    first.call(14, 0, string("g") + joined[2:6] + member + bytes(4))
    members(1)
    second.join("g")
    other.join("h")
    other.receive()
    members(2)


def transactions(cluster):
    late = REPLICAS + "partitionswithlatetransactionscount"
    hold(cluster, late, 0)
    client = cluster.connect(4)

    def hold_reader(*truths):
        for name, truth in zip(("unread_records", "deleted_unread_records", "blocked_partitions"), truths):
            hold(cluster, f"kafka_consumergroup_{name}", truth, consumergroup="reader")

    reset = "consumer-groups --reset-offsets --group reader --topic plain:0 --to-latest --execute"
    end = int(cluster.tool(reset).split()[-1])
    hold_reader(0, 0, 0)
    assert client.produce("plain", batch()) == 0
    hold_reader(1, 0, 0)
    cluster.tool(f"delete-records --topic plain --before-offset {end + 1} --yes")
    hold_reader(0, 1, 0)
    until("a coordinator", lambda: client.call(10, 1, string("x") + b"\1")[4:6] == bytes(2))
    coordinator = cluster.connect(cluster.partitions()["__transaction_state", 0][0])
    producer = until("an id", lambda: (it := coordinator.call(22, 0, string("x") + struct.pack(">i", 600000)))[4:6] == bytes(2) and it[6:])
    until("the transaction", lambda: coordinator.call(24, 0, string("x") + producer + one(string("plain") + one(bytes(4))))[-2:] == bytes(2))
    until("its record", lambda: client.produce("plain", batch(producer, age_ms=3_600_000), "x") == 0)
    producers = cluster.tool("transactions describe-producers --topic plain --partition 0").splitlines()[1:]
    hold(cluster, late, sum(line.split()[-1] != "None" for line in producers))
    hold_reader(1, 1, 1)


def scrape_during_a_stall(cluster):
    """A commit waits for a follower that is paused. The scrape shows it, and so has not waited."""
    leader, replicas, _ = cluster.partitions()["__consumer_offsets", 0]
    follower = cluster.running[next(node for node in replicas if node != leader)]
    follower.send_signal(signal.SIGSTOP)
    client = cluster.connect(leader)
    offsets = one(string("t") + one(struct.pack(">iq", 0, 1) + string("")))
    client.send(8, 2, string("stalled") + struct.pack(">i", -1) + string("") + struct.pack(">q", -1) + offsets)
    hold(cluster, "kafka_consumergroup_current_offset", 1, [leader], consumergroup="stalled")
    follower.send_signal(signal.SIGCONT)
    assert client.receive()[-2:] == bytes(2), "the commit has not timed out meanwhile"


def move(cluster):
    cluster.tool("topics --create --topic moved --replica-assignment 4")
    fill(cluster, "moved")
    size = next(it["size"] for it in log_dirs(cluster, 4)[0]["partitions"] if it["partition"] == "moved-0")
    moving = [REPLICAS + "reassigningpartitions", TOPICS + "reassignmentbytesin_total", TOPICS + "reassignmentbytesout_total"]
    for name in moving:
        hold(cluster, name, 0)
    plan = cluster.work / "plan.json"
    plan.write_text(json.dumps({"version": 1, "partitions": [{"topic": "moved", "partition": 0, "replicas": [4, 5]}]}))
    reassign = f"reassign-partitions --reassignment-json-file {plan}"
    cluster.tool(f"{reassign} --execute --throttle 1000")
    hold(cluster, moving[0], cluster.tool("reassign-partitions --list").count("moved-0"))
    hold(cluster, REPLICAS + "underreplicatedpartitions", len(cluster.tool("topics --describe --under-replicated-partitions").splitlines()))
    hold(cluster, FETCHERS + "maxlag", lambda: lacking(cluster, "moved", 5) or -1, [5])
    cluster.ready(5)
    cluster.tool(f"{reassign} --execute --additional --throttle 1000000000")
    hold(cluster, moving[0], 0)
    # Each of the four responses may end with a part of a batch, which the next one repeats.
    for name in moving[1:]:
        hold(cluster, name, (size, size + 4 * size // 400))
    hold(cluster, FETCHERS + "maxlag", 0)
    cluster.tool(f"{reassign} --verify")


def fill(cluster, topic):
    """Writes more than a throttled follower gets at once."""
    cluster.tool(f"producer-perf-test --topic {topic} --num-records 400 --record-size 10000 --throughput -1")


def lacking(cluster, topic, node):
    end = int(cluster.tool(f"get-offsets --topic {topic}").split(":")[2])
    return end - sum(read(cluster, "kafka_log_log_logendoffset", [node], topic=topic))


def deaths(cluster):
    unclean = "kafka_controller_controllerstats_uncleanleaderelections_total"
    cluster.tool("topics --create --topic risky --replica-assignment 5:6 --config unclean.leader.election.enable=true")
    cluster.tool("topics --create --topic lonely --replica-assignment 6")
    # A broker that learns of a partition and of the death at once sees no ISR shrink.
    hold(cluster, REPLICAS + "partitioncount", sum(len(replicas) for _, replicas, _ in cluster.partitions().values()))
    cluster.ready(*BROKERS)
    hold(cluster, unclean, 0, [1])
    hold(cluster, REPLICAS + "isrshrinks_total", 0)
    expands = hold(cluster, REPLICAS + "isrexpands_total", 1, [4])
    shared = sum(6 in replicas and len(replicas) > 1 for _, replicas, _ in cluster.partitions().values())
    cluster.kill(6)
    hold(cluster, REPLICAS + "isrshrinks_total", shared)
    hold_partitions(cluster)
    hold(cluster, "kafka_topic_partition_leader", -1, topic="lonely")
    cluster.ready(4, 5)
    # No throttle holds back a follower that was in sync a moment ago, so this one must never have been.
    cluster.tool("topics --create --topic behind --replica-assignment 4:6")
    fill(cluster, "behind")
    cluster.kill(5)
    hold(cluster, CONTROLLER + "fencedbrokercount", 2, [4])
    hold_partitions(cluster)

    # Consumers take the free sessions, so a follower that returns must evict one.
    client, sessions = cluster.connect(4), []
    evicted = sum(read(cluster, SESSIONS + "incrementalfetchsessionevictions_total", [4]))
    for _ in range(4):
        before = sum(read(cluster, SESSIONS + "numincrementalfetchsessions", [4]))
        client.fetch("plain", 0, session=(0, 0))
        sessions += [it for it in struct.unpack_from(">i", client.receive(), 6) if it]
        hold(cluster, SESSIONS + "numincrementalfetchsessions", min(before + 1, 4), [4])
    hold(cluster, SESSIONS + "incrementalfetchsessionevictions_total", evicted, [4])

    cluster.tool("configs --alter --topic behind --add-config leader.replication.throttled.replicas=*")
    cluster.tool("configs --alter --broker 4 --add-config leader.replication.throttled.rate=1000")
    cluster.start(6)
    until("/ready to name the ISR", lambda: "not in the ISR of 1 of" in cluster.get(6, "/ready")[1])
    assert cluster.get(6, "/serving")[0] == 200
    assert cluster.partitions()["behind", 0][2] == [4]
    cluster.tool("configs --alter --broker 4 --delete-config leader.replication.throttled.rate")
    cluster.ready(6)

    def joined():
        """Broker 4, which the tool asks, may learn of the last ISR later than broker 6."""
        return sum(leader == 4 and 6 in isr for leader, _, isr in cluster.partitions().values())

    hold(cluster, REPLICAS + "isrexpands_total", lambda: expands + joined(), [4])
    cluster.tool("leader-election --election-type unclean --topic risky --partition 0")
    # The other one is that of the topic lonely, whose only replica was killed.
    for node in (1, 4):
        hold(cluster, unclean, 2, [node])
    hold(cluster, SESSIONS + "incrementalfetchsessionevictions_total", above(evicted), [4])
    hold(cluster, SESSIONS + "numincrementalfetchsessions", 0, [6])
    cluster.start(5)
    cluster.ready(*BROKERS)
    hold_partitions(cluster)


def damaged_logs(cluster):
    """Of two damaged logs, the one with another replica is repaired."""
    names = ["kafka_log_logmanager_" + name for name in ("damagedlogcount", "damagedranges_total", "repairedranges_total")]
    for name in names:
        hold(cluster, name, 0)
    for topic, replicas in (("damaged", "4"), ("repaired", "4:5")):
        cluster.tool(f"topics --create --topic {topic} --replica-assignment {replicas}")
        until("a record", lambda topic=topic: cluster.connect(4).produce(topic, batch()) == 0)
        with (cluster.work / f"4/{topic}-0/{0:020}.log").open("r+b") as segment:
            segment.write(bytes(20))
    cluster.tool("cluster scrub --id 4", exit_code=1)
    for name, truth in zip(names, (1, 2, 1), strict=True):
        hold(cluster, name, truth)


def failed_disk(cluster):
    names = ["kafka_log_logmanager_offlinelogdirectorycount", REPLICAS + "offlinereplicacount"]
    for name in names:
        hold(cluster, name, 0)
    lost = next(len(it["partitions"]) for it in log_dirs(cluster, 6) if it["logDir"].endswith("second"))
    (cluster.work / "second").rename(cluster.work / "gone")
    (cluster.work / "second").touch()
    # The new partition goes to the directory that is not cordoned, which fails at that.
    cluster.tool(f"configs --alter --broker 6 --add-config cordoned.log.dirs={cluster.work}/6")
    cluster.tool("topics --create --topic last --replica-assignment 4:6")
    hold(cluster, names[0], lambda: sum(it["error"] is not None for it in log_dirs(cluster, 6)) or -1)
    hold(cluster, names[1], (lost, lost + 1))
    until("/ready to name the directory", lambda: "a log directory has failed" in cluster.get(6, "/ready")[1])


def lost_majority(cluster):
    first = quorum(cluster)["LeaderId"]
    hold(cluster, RAFT + "voter_lag", 0, [first])
    cluster.kill(first)
    until("another leader", lambda: read(cluster, RAFT + "current_leader", [4]) not in ([first], [-1]))
    second = hold_quorum(cluster)

    def lag():
        rows = [line.split() for line in cluster.tool("metadata-quorum describe --replication").splitlines()]
        known = {row[0]: int(row[2]) for row in rows[1:]}
        return known[str(second)] - max(known[str(first)], 0)

    hold(cluster, RAFT + "voter_lag", lag, [second], voter=first)
    cluster.ready(second, 4)
    hold(cluster, CONTROLLER + "lastappliedrecordlagms", 0, [second])
    cluster.kill(second)
    hold(cluster, CONTROLLER + "activecontrollercount", 0, list(cluster.running))
    hold(cluster, CONTROLLER + "lastappliedrecordlagms", above(1500), [4])
    for node in cluster.running:
        until(f"node {node} to be unready", lambda node=node: cluster.get(node, "/ready")[0] == 503)
        assert cluster.get(node, "/health")[0] == 200


def guarded(cluster):
    """A node with TLS, client certificates and a login, whose certificate is renewed while it runs."""
    keys, port = cluster.work / "keys", cluster.http[7]
    cluster.run("ottla", "certificates", "--days", "10", keys)
    stores = re.findall(r"^ssl\.(?:keystore|truststore)\..*\n", (keys / "server/server.properties").read_text(), re.MULTILINE)
    (cluster.work / "7.properties").write_text(
        f"log.dirs={cluster.work}/7\nlisteners=PLAINTEXT://127.0.0.1:{cluster.port[7]}\nmetrics.listener=https://127.0.0.1:{port}\n"
        "metrics.ssl.client.auth=required\nmetrics.username=a\nmetrics.password=b\n" + "".join(f"metrics.{line}" for line in stores)
    )
    cluster.start(7)
    cluster.ready(7)
    url, login = f"https://localhost:{port}/metrics", {"Authorization": "Basic " + base64.b64encode(b"a:b").decode()}
    assert get(f"http://127.0.0.1:{port}/metrics", headers=login)[0] == 403
    context = ssl.create_default_context(cafile=keys / "server/ca.pem")
    assert get(url, context, login)[0] == 0, "a client without a certificate"
    context.load_cert_chain(keys / "users/admin/client.pem")
    assert get(url, context)[0] == 401

    def days_left():
        return min(samples(get(url, context, login)[1], "kafka_server_certificate_expiry_days", {"store": "keystore"}))

    for days in (10, 20):
        until(f"a certificate for {days} days", lambda days=days: round(days_left()) == days)
        held["kafka_server_certificate_expiry_days"].add(days)
        cluster.run("ottla", "certificates", "--days", "20", keys)


def unchecked():
    files = [ROOT / "packaging/monitoring/alerts.yml", ROOT / "packaging/monitoring/dashboard.json", ROOT / "tests/monitoring/wanted.txt"]
    # The tests in tests/connect move the metrics of Connect, and faults.py moves the denials.
    used = {name for file in files for name in re.findall(r"\b(?:kafka(?!_connect_)|process)_\w+", file.read_text())}
    used -= {"kafka_exporter", "kafka_server_authorizer_denials_total"}
    return sorted(name for name in used if len(held[name]) < (1 if name in AT_REST else 2))


STEPS = [start, traffic, process, groups, transactions, scrape_during_a_stall, move, deaths, damaged_logs, failed_disk, lost_majority, guarded]


def main():
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    if sys.platform != "linux":
        print("SKIPPED metrics on a cluster: needs Linux")
        return
    with tempfile.TemporaryDirectory() as work:
        cluster = Cluster(Path(sys.argv[1]).resolve(), Path(work))
        try:
            for step in STEPS:
                print(step.__name__, flush=True)
                step(cluster)
        except BaseException:
            for log in sorted(cluster.work.glob("*.log")):
                print(f"== {log.name}", *log.read_text().splitlines()[-10:], sep="\n")
            raise
        finally:
            cluster.kill(*cluster.running)
    assert not unchecked(), f"these metrics were not held at two values: {unchecked()}"
    print(f"{len(held)} metrics are true")


if __name__ == "__main__":
    main()
