"""Takes real machines through the life of a package: an upgrade from 0.4.0, a rollback, a removal and
a purge. Then it runs docs/broker/one-node.md, and installs a folder beside the tar.

The old package has the files of tests/machines/0.4.0, around the program that OTTLA_EARLIER names,
or else the program under test.
"""

import json
import os
import shlex
import shutil
from pathlib import Path

from harness import ROOT

from operations.desk import blocks_of, retry
from operations.machines import Load
from operations.site import INSTALL_PACKAGE, follow, step

RELEASED = Path(ROOT, "tests/machines/0.4.0")
UNIT, PROPERTIES = "/etc/systemd/system/ottla.service", "/etc/ottla/server.properties"
CONTROL = "Package: ottla\nVersion: 0.4.0~released\nArchitecture: all\nMaintainer: ottla <ottla@localhost>\nDescription: ottla\n"
MOVED_EDITS = f"""[Service]
TimeoutStopSec=600
PrivateTmp=no
Environment=A=b
ExecStart=
ExecStart=ottla serve --config {PROPERTIES} --override num.partitions=7
"""


def build_released_package(site, program):
    root = site.home / "released"
    for folder, name in {"lib/systemd/system": "ottla.service", "etc/ottla": "server.properties"}.items():
        (root / folder).mkdir(parents=True)
        shutil.copy(RELEASED / name, root / folder)
    (root / "DEBIAN").mkdir()
    (root / "DEBIAN/control").write_text(CONTROL)
    (root / "DEBIAN/conffiles").write_text(f"{PROPERTIES}\n")
    site.ask(f"""
        cp {RELEASED}/postinst {RELEASED}/prerm released/DEBIAN
        install -D {program} released/usr/bin/ottla
        dpkg-deb -Znone --root-owner-group --build released released.deb
        rm -r released""")


def install_as_released(site, id, cluster_id):
    """Installs the old package, and a folder with the script and the unit of 0.4.0."""
    host = f"kafka-{id}"
    folder = shutil.copytree(site.home / "cluster/nodes" / host, site.home / "released-folders" / host)
    script = (RELEASED / "install.template").read_text()
    values = {"HOST": host, "NODE": id, "CLUSTER": cluster_id, "CONFIG": "/etc/ottla", "DATA": "/var/lib/ottla", "REMOTE": "''"}
    for name, value in values.items():
        script = script.replace(f"@{name}@", str(value))
    (folder / "install").write_text(script)
    unit = (RELEASED / "ottla.service").read_text()
    (folder / "ottla.service").write_text(unit.replace("ProtectHome=", "ReadWritePaths=/var/lib/ottla\nProtectHome="))

    site.boot(id)
    site.ask(f"scp -r ottla.deb released.deb {folder} {host}:")
    site.on(id, f"cd /home/op; {INSTALL_PACKAGE} ./released.deb; sh {host}/install; rm -r {host}")


def apt_install(site, id, words="./ottla.deb"):
    """The standard input is empty, so a question of dpkg's fails the command."""
    return site.on(id, f"cd /home/op; {INSTALL_PACKAGE} {words} 2>&1")


def install_folder(site, id, folder="cluster", expect=""):
    site.ask(f"scp -r {folder}/nodes/kafka-{id} kafka-{id}:")
    return site.ask(f"{expect} ssh kafka-{id} sudo sh kafka-{id}/install --clean-up 2>&1")


def expect_reason(site, id, reason):
    """Installs a node that exits. The second time, journald reads its lines only after the exit."""
    said = install_folder(site, id, expect="!")
    assert reason in said and f"node {id} has exited" in said, said

    drop_in, signal = f"{UNIT}.d/late-journal.conf", "systemctl kill systemd-journald --signal"
    wait = "until systemctl show ottla | grep -qx SubState=auto-restart; do sleep 0.2; done"
    site.on(id, f"systemctl stop ottla; systemd-run sh -c '{wait}; {signal} CONT'")
    site.file(id, drop_in).write_text(f"[Service]\nExecStartPre=+{signal} STOP\nRestartSec=1h\n")
    said = install_folder(site, id, expect="!")
    assert reason in said and f"node {id} has exited" in said, said
    site.on(id, f"systemctl stop ottla; rm {drop_in}")


def upgrade(site, load):
    step("upgrade from 0.4.0; kafka-2 has an edited unit, and kafka-3 a drop-in")
    edits = "s/=180/=600/; /^PrivateTmp/d; s/server.properties$/& --override num.partitions=7/; /^User/a Environment=A=b"
    site.on(2, f"sed -i '{edits}' {UNIT}; echo log.retention.hours=999 >> {PROPERTIES}")
    site.on(3, f"mkdir {UNIT}.d; printf '[Service]\\nRestartSec=7\\n' > {UNIT}.d/override.conf")

    for id in (1, 2, 3):
        properties, process = site.file(id, PROPERTIES).read_text(), site.unit(id, "InvocationID")
        site.ask(f"ottla health --can-stop {id} --wait")
        assert "hides the package's unit" in apt_install(site, id)
        site.ask("ottla health --wait")
        assert site.file(id, PROPERTIES).read_text() == properties
        assert site.unit(id, "InvocationID") != process, "the old program still runs"
        load.goes_on()

    def expect_new_unit_and_edits():
        for id in (1, 2, 3):
            assert site.unit(id, "FragmentPath").endswith("/lib/systemd/system/ottla.service")
            assert site.unit(id, "OOMPolicy") == "continue"
            assert site.unit(id, "UnitFileState") == "enabled"
        assert [site.unit(id, "RestartUSec") for id in (1, 2, 3)] == ["5s", "5s", "7s"]
        assert [site.unit(id, "TimeoutStopUSec") for id in (1, 2)] == ["3min", "10min"]
        assert [site.unit(id, "PrivateTmp") for id in (1, 2)] == ["yes", "no"]
        assert set(site.unit(2, "Environment").split()) == {"A=b", "XDG_STATE_HOME=/var/lib/ottla-state"}
        assert "num.partitions=7" in site.unit(2, "ExecStart")

    processes = [site.unit(id, "InvocationID") for id in (1, 2, 3)]
    site.ask("ottla cluster init cluster")
    for id in (1, 2, 3):
        said = install_folder(site, id)
        assert "which runs" in said and "hides the package's unit" in said, said
        assert site.unit(id, "FragmentPath") == UNIT
    assert "num.partitions=7" in site.unit(2, "ExecStart")

    step("move the edits to a drop-in, and switch to the package's unit")
    site.on(2, f"mkdir {UNIT}.d")
    site.file(2, f"{UNIT}.d/override.conf").write_text(MOVED_EDITS)
    for id in (1, 2, 3):
        site.on(id, f"rm {UNIT}")
        assert "which runs" in install_folder(site, id)
    assert [site.unit(id, "InvocationID") for id in (1, 2, 3)] == processes, "install has restarted a node"
    expect_new_unit_and_edits()

    step("reboot kafka-2, roll it back, and upgrade it again")
    site.reboot(2)
    site.ask("ottla health --wait")
    for words in ("--allow-downgrades -o Dpkg::Options::=--force-confold ./released.deb", "./ottla.deb"):
        apt_install(site, 2, words)
        site.ask("ottla health --wait")
    expect_new_unit_and_edits()
    site.on(2, f"grep hours=999 {PROPERTIES}")


def remove_and_purge(site):
    step("remove the package, and install it again")
    site.on(1, "apt-get remove -y ottla; ! pgrep -x ottla")
    apt_install(site, 1)
    site.ask("ottla health --wait")
    assert site.unit(1, "UnitFileState") == "enabled"

    # At the first purge, dpkg still knows the properties from 0.4.0.
    for has_properties in (False, True):
        step("purge the package, and install it again")
        properties = site.file(1, PROPERTIES).read_text()
        site.on(1, "apt-get purge -y ottla")
        assert site.file(1, PROPERTIES).read_text() == properties
        if not has_properties:
            site.on(1, f"rm {PROPERTIES}")
        apt_install(site, 1)
        assert site.file(1, PROPERTIES).exists() == has_properties
        assert site.unit(1, "ActiveState") != "active"
        assert "which runs" in install_folder(site, 1)
        site.ask("ottla health --wait")

    step("give a node the package's example")
    site.on(1, f"cp /usr/share/ottla/server.properties {PROPERTIES}; systemctl restart ottla")
    retry(lambda: site.on(1, 'journalctl -u ottla | grep "has a node.s data"'), "the refusal")
    assert "which runs" in install_folder(site, 1)
    site.on(1, "test ! -e /var/lib/ottla/meta.properties")
    site.ask("ottla health --wait")

    step("install a node that cannot start")
    site.on(1, f"systemctl stop ottla; echo log.retention.ms=abc >> {PROPERTIES}")
    expect_reason(site, 1, "Invalid value abc")
    site.on(1, f"rm {PROPERTIES}")
    assert "which runs" in install_folder(site, 1)
    site.ask("ottla health --wait")


def one_node(site):
    step("run one node, secure it, and reboot it while DNS is down")
    site.boot(4)
    site.ask("scp ottla.deb kafka-4:")
    apt_install(site, 4)
    site.on(4, f"echo log.retention.hours=8760 >> {PROPERTIES}; systemctl enable --now ottla; ottla health --wait")
    site.on(4, "echo lamp | ottla produce orders --create")

    site.add_name(4, "kafka.example.com")
    [properties], [drop_in] = (blocks_of("one-node.md", kind)["Secure it for a team"] for kind in ("properties", "ini"))
    site.on(4, f"sed -i /^listeners=/d {PROPERTIES}; mkdir {UNIT}.d; cat >> {PROPERTIES} << END\n{properties}END")
    site.on(4, f"cat > {UNIT}.d/override.conf << END\n{drop_in}END\nsystemctl daemon-reload; systemctl restart ottla")

    admin = "-b kafka.example.com:9092 --command-config /var/lib/ottla-state/certs/users/admin/client.properties"
    retry(lambda: site.on(4, f"ottla health --wait {admin}"), "the secured node")
    site.on(4, f"ottla check --config {PROPERTIES}")
    with site.without_dns():
        site.reboot(4)

        def expect_restarts():
            assert int(site.unit(4, "NRestarts")) >= 2

        retry(expect_restarts, "failed starts")
    site.on(4, f"ottla health --wait {admin}")
    assert "retention.ms=31536000000" in site.on(4, f"kafka-configs --describe --all --topic orders {admin}")
    assert "lamp" in site.on(4, f"ottla consume orders {admin}")

    step("run that node once as root")
    site.on(4, f"""
        systemctl stop ottla
        {drop_in.split("ExecStart=")[-1].strip()} > /tmp/log 2>&1 &
        ottla health --wait {admin}
        echo desk | ottla produce later --create {admin}
        kill $!; wait $!""")
    assert not site.on(4, "find /var/lib/ottla /var/lib/ottla-state -user root ! -name lost+found")
    site.on(4, f"systemctl start ottla; ottla health --wait {admin}; echo chair | ottla produce later {admin}")
    site.lose(4)


def tar_and_other_directories(site):
    step("install a folder with other directories beside the tar")
    site.start(4)
    site.ask("ottla cluster init other kafka-4 kafka-5 kafka-6 --data-dir /home/kafka --config-dir /opt/ottla")
    site.ask("scp ottla.tar.gz kafka-4:")
    site.on(4, "tar -C /usr/local --strip-components=1 -xzf /home/op/ottla.tar.gz")
    assert "which waits" in install_folder(site, 4, "other")
    assert site.unit(4, "FragmentPath") == "/usr/local/lib/systemd/system/ottla.service"
    site.on(4, "test -e /home/kafka/metadata/meta.properties")


def follow_packages(site):
    step("install 0.4.0")
    earlier = shlex.quote(os.environ.get("OTTLA_EARLIER") or site.suite.tool("ottla"))
    build_released_package(site, earlier)
    cluster_id = json.loads(site.ask(f"{earlier} cluster init cluster kafka-1 kafka-2 kafka-3 --output json"))["clusterId"]
    for id in (1, 2, 3):
        install_as_released(site, id, cluster_id)
    site.ask("ottla profile create admin --command-config cluster/admin/client.properties --use; ottla health --wait")
    load = Load(site.suite, site.home, "kafka-1:9092,kafka-2:9092,kafka-3:9092", site.home / "cluster/admin/client.properties")

    upgrade(site, load)
    remove_and_purge(site)
    load.check()
    for id in (1, 2, 3):
        site.lose(id)

    one_node(site)
    tar_and_other_directories(site)


if __name__ == "__main__":
    follow(follow_packages)
