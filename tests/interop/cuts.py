"""A cluster of three nodes on a network of its own, while foreign clients write, one of them in transactions: a leader is killed, the active controller is cut off, and a
broker and then the transaction's coordinator no longer hear the others, though they are heard. Everything that was committed is there once and in order. Needs root, for the network namespaces."""
import os, re, shutil, signal, subprocess, threading

from harness import HERE, Confluent, JavaClient, Skip, by_key, sh, wait_for

# What each client writes with. librdkafka fails when it aborts a transaction whose first partition is still refused with CONCURRENT_TRANSACTIONS, and
# kafka-python when a coordinator is silent for some seconds.
WRITERS = {JavaClient: ["transact"], Confluent: ["produce", "lz4"]}
ROWS = 30_000
PORT, CONTROLLER_PORT = 9092, 9093
# Longer than broker.session.timeout.ms, so that the others go on without the node.
CUT_SECONDS = 12


class Network:
    """Three namespaces on a bridge, in an outer one where clients are. All of it goes with the processes that hold it."""

    def __init__(self, suite):
        if os.geteuid():
            raise Skip("network namespaces need root")
        if not (shutil.which("ip") and shutil.which("iptables")):
            suite.system_packages()
        suite.need("unshare", "nsenter", "ip", "iptables")
        self.suite = suite
        self.outer, *self.inner = (self.hold() for _ in range(4))
        try:
            self.run(self.outer, "ip link set lo up && ip link add bridge type bridge && ip address add 10.77.0.254/24 dev bridge && ip link set bridge up")
        except AssertionError as error:
            raise Skip(f"no bridge can be made: {error}") from None
        for id, holder in enumerate(self.inner, 1):
            self.run(self.outer, f"ip link add node{id} type veth peer name eth0 netns {holder} && ip link set node{id} master bridge up")
            self.run(holder, f"ip link set lo up && ip address add {self.address(id)}/24 dev eth0 && ip link set eth0 up")

    @staticmethod
    def address(id):
        return f"10.77.0.{id}"

    def hold(self):
        process = subprocess.Popen(["unshare", "--net", "sh", "-c", "echo held && exec sleep 3600"], stdout=subprocess.PIPE, text=True)
        self.suite.processes.append(process)
        if process.stdout.readline() != "held\n":
            raise Skip("no network namespace can be made")
        return process.pid

    @staticmethod
    def inside(holder, *words):
        return ["nsenter", "--target", str(holder), "--net", "--", *words]

    def run(self, holder, script):
        return sh(*self.inside(holder, "sh", "-c", script))

    def cut(self, id, both_ways):
        """The node hears the others no more, and they do not hear it if `both_ways`. Clients still reach it."""
        for other in {1, 2, 3} - {id}:
            self.run(self.inner[id - 1], f"iptables -A INPUT -s {self.address(other)} -j DROP")
            if both_ways:
                self.run(self.inner[id - 1], f"iptables -A OUTPUT -d {self.address(other)} -j DROP")

    def heal(self):
        for holder in self.inner:
            self.run(holder, "iptables -F")


class Cluster:
    def __init__(self, suite, name, kinds):
        self.suite, self.network, self.kinds = suite, Network(suite), kinds
        self.bootstrap = ",".join(f"{self.network.address(id)}:{PORT}" for id in (1, 2, 3))
        self.folder, self.processes = suite.folder(name), {}
        voters = ",".join(f"{id}@{self.network.address(id)}:{CONTROLLER_PORT}" for id in (1, 2, 3))
        id = sh(suite.tool("kafka-storage"), "random-uuid").strip()
        for node in (1, 2, 3):
            os.makedirs(f"{self.folder}/{node}", exist_ok=True)
            address = self.network.address(node)
            with open(self.properties(node), "w") as out:
                out.write(f"process.roles=broker,controller\nnode.id={node}\ncontroller.quorum.voters={voters}\nlog.dirs={self.folder}/{node}/data\n"
                          f"listeners=PLAINTEXT://{address}:{PORT},CONTROLLER://{address}:{CONTROLLER_PORT}\ncontroller.listener.names=CONTROLLER\n"
                          "inter.broker.listener.name=PLAINTEXT\ndefault.replication.factor=3\nmin.insync.replicas=2\n"
                          "offsets.topic.num.partitions=3\ntransaction.state.log.num.partitions=3\n")
            sh(suite.tool("kafka-storage"), "format", "--cluster-id", id, "--config", self.properties(node))
        for node in (1, 2, 3):
            self.start(node)
        wait_for(lambda: self.quorum().count('"id"') == 3, "the cluster", 120)

    def properties(self, id):
        return f"{self.folder}/{id}/server.properties"

    def start(self, id):
        serve = [self.suite.tool("ottla"), "serve", "--config"] if self.kinds[id - 1] == "ottla" else [os.path.join(HERE, "kafka"), "serve"]
        words = self.network.inside(self.network.inner[id - 1], *serve, self.properties(id))
        self.processes[id] = self.suite.start(words, f"{self.folder}/{id}/log")

    def tool(self, name, *words):
        """Runs one of our tools where the clients are; what it printed, also if it failed."""
        words = self.network.inside(self.network.outer, self.suite.tool(name), "--bootstrap-server", self.bootstrap, *words)
        return subprocess.run(words, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True, timeout=120).stdout

    def quorum(self):
        return self.tool("kafka-metadata-quorum", "describe", "--status")

    def controller(self):
        return int(re.search(r"LeaderId:\s+(\d)", self.quorum())[1])

    def idle_coordinator(self):
        """The coordinator of the only transactional id, once that has no open transaction."""
        wait_for(lambda: "Complete" in self.tool("kafka-transactions", "list"), "the end of the transaction", 120)
        return int(self.tool("kafka-transactions", "list").splitlines()[1].split()[1])

    def whole(self):
        partitions = re.findall(r"Leader: (\S+)\t.*Isr: ([\d,]*)", self.tool("kafka-topics", "--describe"))
        return partitions and all(leader != "none" and isr.count(",") == 2 for leader, isr in partitions)

    def stop(self):
        for process in self.processes.values():
            process.terminate()
        # The last node has no quorum left that could let it go; Apache's waits for minutes.
        wait_for(lambda: sum(process.poll() is None for process in self.processes.values()) <= 1, "the nodes to stop", 120)
        for process in self.processes.values():
            process.kill()
            process.wait()


def cuts(suite):
    def body(kinds):
        if not suite.only.pattern:
            raise Skip("runs on request: --only cuts")
        suite.need_java()
        cluster = Cluster(suite, f"cuts-{'-'.join(kinds)}", kinds)
        network, source = cluster.network, suite.some_flights(ROWS)
        writers = {}
        if "apache" in kinds:
            # Apache's node comes last, so it never coordinates. Cut off, it would answer the commit of a transaction that began at its successor with
            # INVALID_TXN_STATE, which ends Java's producer.
            create = ["--create", "--topic", "__transaction_state", "--replica-assignment", "2:3:1,3:2:1,2:3:1", "--config", "cleanup.policy=compact"]
            wait_for(lambda: "Created" in cluster.tool("kafka-topics", *create), "the transactions' topic", 120)
        for kind, (verb, *codec) in WRITERS.items():
            client = suite.client(kind)
            topic = f"cuts-{client.name}"
            # This fails until three brokers are there.
            wait_for(lambda: "Created" in cluster.tool("kafka-topics", "--create", "--topic", topic, "--partitions", "3"), topic, 120)
            words = network.inside(network.outer, *client.command, verb, cluster.bootstrap, topic, *codec)
            writers[topic] = subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, **client.options)
            suite.processes.append(writers[topic])
        lines = open(source, "rb").readlines()
        fifth = len(lines) // 5 + 1
        parts = iter([lines[at : at + fifth] for at in range(0, len(lines), fifth)])

        def write_on():
            part = next(parts)
            for topic, writer in writers.items():
                try:
                    writer.stdin.writelines(part)
                    writer.stdin.flush()
                except BrokenPipeError:
                    raise AssertionError(f"{topic}: {writer.stderr.read().decode(errors='replace')[-1500:]}") from None

        write_on()
        victim = next(id for id in (1, 2, 3) if id != cluster.controller())
        cluster.processes[victim].send_signal(signal.SIGKILL)
        cluster.processes[victim].wait()
        write_on()
        cluster.start(victim)
        wait_for(cluster.whole, "the killed node", 120)
        for choose, both_ways in ((cluster.controller, True), (lambda: victim, False), (cluster.idle_coordinator, False)):
            node = choose()
            network.cut(node, both_ways)
            healing = threading.Timer(CUT_SECONDS, network.heal)
            healing.start()
            write_on()
            healing.join()
            if both_ways:
                assert cluster.controller() != node, f"node {node} still leads the quorum, though it was cut off"
            wait_for(cluster.whole, "the node that was cut off", 120)
        for topic, writer in writers.items():
            _, errors = writer.communicate(timeout=240)
            assert writer.returncode == 0, f"{topic}: exit {writer.returncode}\n{errors.decode(errors='replace')[-1500:]}"
            read = network.inside(network.outer, suite.tool("kafka-console-consumer"), "--bootstrap-server", cluster.bootstrap, "--topic", topic,
                                  "--from-beginning", "--exit-at-end", "--isolation-level", "read_committed", "--formatter-property", "print.key=true")
            path = f"{cluster.folder}/{topic}.tsv"
            with open(path, "wb") as out:
                sh(*read, stdout=out)
            assert by_key(path) == suite.expected(source), f"{topic}: other records than were written, or in another order"
        cluster.stop()

    for kinds in (["ottla"] * 3, ["apache", "ottla", "ottla"]):
        suite.test(f"cuts-{'-'.join(kinds)}", lambda: body(kinds))
