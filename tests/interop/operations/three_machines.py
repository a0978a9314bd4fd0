"""Builds the reference cluster from the commands of its page, and runs the page's procedures.

The test runs this file again in its own network, mount and process namespaces, which are the
administrator's machine. Each node's machine has further namespaces, on a bridge that leads nowhere
else. three_machines.sh stands in for ssh, scp, sudo, apt, useradd and systemctl.
"""

import base64
import contextlib
import json
import os
import re
import signal
import socket
import ssl
import subprocess
import sys
import time
import urllib.error
import urllib.request
from pathlib import Path

from harness import HERE, ROOT, Options, Skip, Suite, sh, wait_for

from operations.machines import TOPIC, Load, environment

PAGE = Path(ROOT, "docs/broker/three-machines.md").read_text()
BLOCKS = {
    section.split("\n")[0]: re.findall(r"```sh\n(.*?)```", section, re.DOTALL)
    for section in PAGE.split("\n## ")[1:]
}
BUCKET = "/mnt/bucket"
REGISTRY, CONNECT, SQL, CONSOLE, METRICS = 8081, 8083, 8088, 8080, 9404
HOSTS = "127.0.0.1 localhost\n" + "".join(f"10.87.0.{id} kafka-{id}\n" for id in range(1, 5))
#: Longer than a node with default settings waits for the other voters, and for the quorum.
LATE_SECONDS = 65
UNSHARE = ["unshare", "--net", "--mount", "--pid", "--fork", "--mount-proc", "--kill-child"]

#: Gives a machine its own directories. Its host name does not resolve, so nothing may advertise it.
BOOT = """
"$1" -c 'import socket; socket.sethostname("unresolvable")'
cd "$2"
mount --bind "$3" opt
mount --bind "$4" mnt
for dir in opt mnt home tmp var/lib usr/local/bin etc; do mount -c --rbind "$dir" "/$dir"; done
touch /tmp/booted
exec sleep infinity
"""


def step(text):
    print(f"        three-machines: {time.strftime('%T')} {text}", flush=True)


def retry(action, what, seconds=120):
    """Repeats an action until it does not fail, and otherwise shows its last error."""
    end = time.time() + seconds
    while True:
        try:
            return action()
        except (AssertionError, OSError) as error:
            assert time.time() < end, f"waited {seconds} s for {what}: {error}"
            time.sleep(0.5)


class Site:
    """The administrator's machine, and the machines that it reaches."""

    def __init__(self, suite):
        self.suite, self.home, self.shared = suite, Path(suite.work), Path(suite.work, "shared")
        self.machines, self.used, self.rounds = {}, set(), 0
        for name in ("bin", "bucket"):
            (self.shared / name).mkdir(parents=True)
        (self.shared / "bucket").chmod(0o777)
        script = self.shared / "bin/stand-in"
        script.write_text(Path(HERE, "operations/three_machines.sh").read_text())
        script.chmod(0o755)
        for name in ("ssh", "scp", "sudo", "apt", "useradd", "systemctl"):
            script.with_name(name).symlink_to(script.name)
        self.variables = environment(suite)
        self.variables["PATH"] = f"{script.parent}:{self.variables['PATH']}"

        for name, text in {"ottla.deb": "", "bucket.properties": "", "hosts": HOSTS}.items():
            (self.home / name).write_text(text)
        sh("mount", "--bind", self.home / "hosts", "/etc/hosts")
        self.ask("ip link set lo up; ip link add lan address 02:00:00:00:00:fe type bridge")
        self.ask("ip address add 10.87.0.254/24 dev lan; ip link set lan up")

    # The machines

    def boot(self, id):
        """Switches on an empty machine."""
        root = Path(self.suite.folder(f"kafka-{id}"))
        for name in ("opt", "mnt", "home", "tmp", "var/lib", "usr/local/bin", "etc/systemd/system"):
            (root / name).mkdir(parents=True)
        (root / "tmp").chmod(0o1777)
        files = {"hosts": HOSTS, "name": f"kafka-{id}", "nsswitch.conf": "hosts: files\n"}
        files |= {"passwd": "root:x:0:0::/home:/bin/sh\n", "group": "root:x:0:\n"}
        for name, text in files.items():
            (root / "etc" / name).write_text(text)

        programs = Path(self.suite.tool("ottla")).resolve().parent
        words = ["unshare", "--net", "--mount", "--uts", "sh", "-ec", BOOT, "boot", sys.executable]
        words += map(str, (root, programs, self.shared))
        process = self.suite.start(words, str(self.shared / f"kafka-{id}.log"))
        wait_for((root / "tmp/booted").exists, f"the namespaces of kafka-{id}")
        self.machines[id] = process
        (self.shared / f"kafka-{id}.pid").write_text(str(process.pid))

        inside = f"nsenter -t {process.pid} --net ip"
        self.ask(f"""
            ip link add port{id} type veth peer name eth0 netns {process.pid}
            ip link set port{id} master lan up
            {inside} link set eth0 address 02:00:00:00:00:0{id} up
            {inside} address add 10.87.0.{id}/24 dev eth0
            {inside} link set lo up""")

    def lose(self, id):
        """Cuts a machine's cable, so that it closes no connection, and ends its processes."""
        network = os.readlink(f"/proc/{self.machines.pop(id).pid}/ns/net")
        self.ask(f"ip link delete port{id}")
        # This /proc has only the processes of this test.
        for process in Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError):
                if os.readlink(process / "ns/net") == network:
                    os.kill(int(process.name), signal.SIGKILL)

    def log(self, id):
        return (self.shared / f"kafka-{id}.log").read_text()

    def process_ids(self):
        """Returns the process of each node. Fails if one has exited."""
        command = "'kill -0 $(cat /var/lib/pid) && cat /var/lib/pid'"
        return {self.ask(f"ssh -t kafka-{id} {command}") for id in self.machines}

    # The commands

    def ask(self, command):
        options = {"env": self.variables, "cwd": self.home, "stdin": subprocess.DEVNULL}
        words = ["timeout", "240", "bash", "-ec", command]
        done = subprocess.run(words, capture_output=True, text=True, check=False, **options)
        said = done.stdout + done.stderr
        with open(self.shared / "commands.log", "a") as log:
            log.write(f"{time.strftime('%T')} $ {command}\n{said}\n")
        assert done.returncode == 0, f"{command}: exit {done.returncode}\n{said[-2500:]}"
        return done.stdout

    def run(self, heading, number=0, hosts=("", "")):
        """Runs a block of the page. `hosts` has host names of the block, and their replacement."""
        self.used.add((heading, number))
        block = BLOCKS[heading][number].replace("s3://backups/prod", BUCKET)
        assert hosts[0] in block
        return self.ask(block.replace(*hosts))

    # What the cluster says

    def tls(self):
        return ssl.create_default_context(cafile=self.home / "cluster/admin/ca.pem")

    def password(self, file="cluster/admin/client.properties"):
        return re.search(r'password="(.*)";', (self.home / file).read_text())[1]

    def request(self, id, port, path, body=None, method=None, login=None, headers=(), cookies=None):
        login = base64.b64encode((login or f"admin:{self.password()}").encode()).decode()
        headers = {"Authorization": f"Basic {login}", "Content-Type": "application/json", **dict(headers)}
        url, data = f"https://kafka-{id}:{port}/{path}", None if body is None else json.dumps(body).encode()
        opener = urllib.request.build_opener(
            urllib.request.ProxyHandler({}),
            urllib.request.HTTPSHandler(context=self.tls()),
            urllib.request.HTTPCookieProcessor(cookies),
        )
        try:
            with opener.open(urllib.request.Request(url, data, headers, method=method), timeout=30) as got:
                return got.read().decode()
        except urllib.error.HTTPError as error:
            raise AssertionError(f"{url}: {error.code} {error.read()[:500]}") from None

    def certificate(self, id, port):
        with (
            socket.create_connection((f"kafka-{id}", port), 10) as plain,
            self.tls().wrap_socket(plain, server_hostname=f"kafka-{id}") as secured,
        ):
            return secured.getpeercert(binary_form=True)

    def cluster_id(self):
        return json.loads(self.ask("ottla cluster cluster-id --output json"))["clusterId"]

    def expect_three_voters(self):
        """Checks that the nodes 1 to 3 vote, each with the directory that it has now."""
        own = {}
        for id in (1, 2, 3):
            meta = self.ask(f"ssh -t kafka-{id} cat /var/lib/ottla/metadata/meta.properties")
            own[str(id)] = re.search(r"directory\.id=(.*)", meta)[1]
        rows = self.ask("kafka-metadata-quorum describe --replication").splitlines()[1:]
        voters = sorted(tuple(row.split()[:2]) for row in rows if "Observer" not in row)
        assert voters == sorted(own.items()), f"{voters} vote, and not {own}"

    def expect_services(self):
        """Writes through each service of each running machine, and reads on all of them."""
        self.rounds += 1
        for id in self.machines:
            retry(lambda id=id: self.write(id, f"R{self.rounds}N{id}"), f"writes on kafka-{id}")
        names = [f"R{self.rounds}N{id}" for id in self.machines]
        for id in self.machines:
            retry(lambda id=id: self.read(id, names), f"reads on kafka-{id}")

        # These tools find a running instance through alice's file.
        alice = "--profile alice"
        for command in ("consume shop-orders", "sql 'SELECT item FROM orders'"):
            assert "lamp" in retry(lambda it=command: self.ask(f"ottla {it} {alice}"), command)

    def write(self, id, name):
        self.request(id, REGISTRY, f"subjects/{name}/versions", {"schema": '"string"'})
        source = {"connector.class": "FileStreamSource", "file": "/etc/hosts", "topic": name}
        self.request(id, CONNECT, f"connectors/{name}/config", source, "PUT")
        options = f"KAFKA_TOPIC='{TOPIC}', VALUE_FORMAT='KAFKA'"
        statement = f"CREATE STREAM IF NOT EXISTS {name} (line STRING) WITH ({options});"
        self.request(id, SQL, "ksql", {"ksql": statement})

    def read(self, id, names):
        streams = self.request(id, SQL, "ksql", {"ksql": "SHOW STREAMS;"})
        for name in names:
            assert name in streams, f"no stream {name}"
            self.request(id, REGISTRY, f"subjects/{name}/versions/1")
            status = json.loads(self.request(id, CONNECT, f"connectors/{name}/status"))
            assert [task["state"] for task in status["tasks"]] == ["RUNNING"], status
            assert "localhost" in self.ask(f"ottla consume {name}"), f"{name} has written nothing"
        alice = {"user": "alice", "password": self.password("alice.properties")}
        self.request(id, CONSOLE, "api/login", alice)


def set_up(site):
    step(f"set up, with kafka-1 {LATE_SECONDS} s late")
    for id in (1, 2, 3):
        site.boot(id)
    site.run("Set up")
    site.run("Set up", 1, ("kafka-1 kafka-2 kafka-3", "kafka-3 kafka-2"))
    time.sleep(LATE_SECONDS)
    for id in (2, 3):
        assert "waits for node 1" in site.log(id) and "ready on" not in site.log(id), site.log(id)
    site.run("Set up", 1, ("kafka-1 kafka-2 kafka-3", "kafka-1"))
    site.run("Set up", 2)
    site.expect_three_voters()

    login = "prometheus:" + (site.home / "cluster/admin/metrics-password").read_text()
    assert "kafka_server" in site.request(1, METRICS, "metrics", login=login)
    others = "ssh -t kafka-1 find /etc/ottla /home/kafka-1 -type f -perm /007"
    assert not site.ask(others), "other users can read a node's files"


def add_user(site):
    step("add a user")
    site.run("Add a user")
    schema = {"type": "record", "name": "Order", "fields": [{"name": "item", "type": "string"}]}
    (site.home / "order.avsc").write_text(json.dumps(schema))
    site.ask("ottla profile create alice --command-config alice.properties")
    alice = "--profile alice"
    produce = f"ottla produce shop-orders --create --value-schema order.avsc {alice}"
    retry(lambda: site.ask(f"""echo '{{"item": "lamp"}}' | {produce}"""), "alice's record")
    stream = "CREATE STREAM IF NOT EXISTS orders WITH (KAFKA_TOPIC='shop-orders', VALUE_FORMAT='AVRO')"
    retry(lambda: site.ask(f'ottla sql "{stream}" {alice}'), "alice's stream")
    denial = site.ask(f"! ottla consume {TOPIC} {alice} 2>&1")
    assert re.search("authoriz|permission", denial, re.IGNORECASE), denial
    site.expect_services()


def renew(site):
    step("renew the certificates")
    old, processes = site.certificate(1, 9092), site.process_ids()
    site.ask("ssh -t kafka-2 'echo log.retention.hours=999 >> /etc/ottla/server.properties'")
    site.run("Renew certificates or change settings")
    pem = (site.home / "cluster/nodes/kafka-1/server.pem").read_text()
    new = ssl.PEM_cert_to_DER_cert(pem[pem.index(ssl.PEM_HEADER) :])
    assert new != old
    for id in (1, 2, 3):
        for port in (9092, REGISTRY, CONNECT, SQL, CONSOLE, METRICS):
            what = f"the new certificate on kafka-{id}:{port}"
            wait_for(lambda id=id, port=port: site.certificate(id, port) == new, what, pause=0.2)
    assert site.process_ids() == processes, "a node has restarted"
    site.ask("ssh -t kafka-2 grep hours=999 /etc/ottla/server.properties")


def restart(site):
    step("restart one by one")
    processes = site.process_ids()
    site.run("Restart one by one")
    assert not site.process_ids() & processes, "the loop has ended early; see commands.log"
    site.ask("ottla health --wait")


def replace(site, id):
    step(f"replace kafka-{id}")
    site.boot(id)
    site.run("Replace a machine", hosts=("kafka-2", f"kafka-{id}"))
    site.expect_three_voters()


def add_machine(site):
    step("add kafka-4")
    site.boot(4)
    site.ask("scp -r cluster/nodes/kafka-1 kafka-4:")
    refusal = site.ask("! ssh -t kafka-4 sudo sh kafka-1/install 2>&1")
    assert "this folder is for kafka-1" in refusal, refusal
    site.run("Add a machine")
    topics = json.loads(site.ask(f"kafka-topics --describe --topic {TOPIC} --output json"))
    assert any(4 in it["replicas"] for it in topics[0]["partitions"]), "node 4 has no replica"
    site.expect_three_voters()
    site.expect_services()


def restore(site, load):
    step("wait until the bucket has all records")
    site.ask("ottla configs --alter --broker-defaults --add-config log.remote.upload.interval.ms=1000")
    dry_run = f"ottla restore --from {BUCKET} --config /etc/ottla/server.properties --dry-run"
    count = load.count()

    def expect_uploaded():
        rows = [row.split() for row in site.ask(f"ssh -t kafka-1 {dry_run}").splitlines()]
        ends = [int(row[3]) for row in rows if row[:1] in ([TOPIC], ["shop-orders"])]
        assert sum(ends) == count + 1, f"the bucket has {sum(ends)} of {count + 1} records"

    retry(expect_uploaded, "the uploads")

    step("lose all machines, and restore")
    old_id = site.cluster_id()
    for id in (1, 2, 3, 4):
        site.lose(id)
    for id in (1, 2, 3, 4):
        site.boot(id)
    site.ask("scp -r ottla.deb cluster/nodes/kafka-1 kafka-1:; ssh -t kafka-1 sudo apt install -y ./ottla.deb")
    assert "shop-orders" in site.ask("ssh -t kafka-1 sudo sh kafka-1/install --restore --dry-run")
    site.ask("ssh -t kafka-1 test ! -e /var/lib/ottla/data/meta.properties")
    assert "lets everybody in" not in site.run("Restore from the bucket")
    assert "already restored" in site.ask("ssh -t kafka-1 sudo sh kafka-1/install --restore")
    assert site.cluster_id() != old_id
    load.expect_stored()
    site.expect_services()
    retry(lambda: site.read(1, ["R1N1"]), "the first schema, connector and stream")


def reset_password(site):
    step("reset admin's password")
    old = site.password()
    site.run("Reset admin's password")
    site.ask("ottla cluster init cluster")
    assert site.password() != old
    assert "alice" in retry(lambda: site.ask("ottla users"), "admin's profile")


def follow_page(suite):
    site = Site(suite)
    step(f"the logs are in {site.shared}")
    set_up(site)
    cluster_id = site.cluster_id()
    servers = ",".join(f"kafka-{id}:9092" for id in (1, 2, 3))
    load = Load(suite, site.home, servers, site.home / "cluster/admin/client.properties")

    for procedure in (add_user, renew, restart):
        procedure(site)
        load.goes_on()
    for id in (1, 2, 3):
        step(f"lose kafka-{id}, and use the services without it")
        site.lose(id)
        site.expect_services()
        load.goes_on()
        replace(site, id)
    add_machine(site)
    assert site.cluster_id() == cluster_id
    step("look for each acknowledged record")
    load.check()

    restore(site, load)
    # The folders now have the restored cluster's id.
    site.lose(1)
    replace(site, 1)
    load.expect_stored()
    reset_password(site)
    blocks = {(heading, at) for heading in BLOCKS for at in range(len(BLOCKS[heading]))}
    assert blocks == site.used, f"these blocks were not run: {blocks - site.used}"


def page_is_short():
    assert len(PAGE.split()) <= 800, f"the page has {len(PAGE.split())} words"


def in_namespaces(suite, python, *arguments):
    """Runs a script as the administrator's machine."""
    suite.need("unshare", "nsenter", "setpriv", "ip")
    probe = [*UNSHARE, "ip", "link", "add", "lan", "type", "bridge"]
    if os.geteuid() or subprocess.run(probe, capture_output=True, check=False).returncode:
        raise Skip("network namespaces with a bridge need root")

    # The shell is the first process, which collects the nodes when they exit.
    words = [*UNSHARE, "bash", "-c", '"$@"; exit $?', "init", python, "-B", *arguments]
    process = subprocess.Popen(words, env={**os.environ, "PYTHONPATH": HERE})
    try:
        assert process.wait() == 0, "see the error above"
    finally:
        process.kill()


def three_machines(suite):
    suite.test("three-machines-page-is-short", page_is_short)
    script = [sys.executable, __file__, suite.bin, suite.folder("three-machines")]
    suite.test("three-machines", lambda: in_namespaces(suite, *script))


if __name__ == "__main__":
    assert os.getppid() == 1 and os.getpid() < 10, "run this through tests/interop/run"
    os.umask(0o022)
    # All other processes end with the namespace.
    follow_page(Suite(Options(bin=sys.argv[1], work=sys.argv[2])))
