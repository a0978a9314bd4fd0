"""Runs MIT's KDC on loopback, with a configuration and a database of its own."""

from __future__ import annotations

import os
import shutil
import subprocess
from pathlib import Path

from .processes import connects, free_port, sh, wait_for
from .suite import Suite, made_once

REALM = "EXAMPLE.COM"
#: The last one lets kcat use GSSAPI.
PACKAGES = ["krb5-kdc", "krb5-admin-server", "krb5-user", "libsasl2-modules-gssapi-mit"]


@made_once
def install_kdc(suite: Suite) -> None:
    """Installs MIT Kerberos, if this is root on Debian."""
    if shutil.which("apt-get") and not os.geteuid():
        listed = subprocess.run(["dpkg", "-s", *PACKAGES], capture_output=True, check=False)
        if listed.returncode:
            suite.system_packages()
            quiet = {**os.environ, "DEBIAN_FRONTEND": "noninteractive"}
            sh("apt-get", "install", "-y", "-q", *PACKAGES, env=quiet)
    suite.need("krb5kdc", "kdb5_util", "kadmin.local", "kinit")


class Kdc:
    """A realm in a directory. Programs that run with `env` know no other realm."""

    def __init__(self, suite: Suite, name: str) -> None:
        install_kdc(suite)
        self.suite, self.dir, self.port = suite, Path(suite.folder(name)), free_port()
        self.dir.mkdir()
        address = f"127.0.0.1:{self.port}"
        conf = self.write(
            "krb5.conf",
            f"[libdefaults]\ndefault_realm = {REALM}\n"
            "dns_lookup_kdc = false\ndns_lookup_realm = false\n"
            'rdns = false\ndns_canonicalize_hostname = false\nqualify_shortname = ""\n'
            f"[realms]\n{REALM} = {{\nkdc = {address}\n}}\n",
        )
        profile = self.write(
            "kdc.conf",
            f"[realms]\n{REALM} = {{\nkdc_listen = {address}\nkdc_tcp_listen = {address}\n"
            f"database_name = {self.dir}/principals\nkey_stash_file = {self.dir}/stash\n"
            "max_renewable_life = 1d\ndefault_principal_flags = +preauth\n}\n"
            "[logging]\ndefault = STDERR\n",
        )
        self.env = os.environ | {
            "KRB5_CONFIG": conf,
            "KRB5_KDC_PROFILE": profile,
            "KRB5CCNAME": f"FILE:{self.dir}/cache",
            "JAVA_TOOL_OPTIONS": f"-Djava.security.krb5.conf={conf}",
        }
        sh("kdb5_util", "create", "-s", "-P", "master-secret", env=self.env)
        self.start()

    def write(self, name: str, text: str) -> str:
        (self.dir / name).write_text(text)
        return str(self.dir / name)

    def start(self) -> None:
        self.process = self.suite.start(["krb5kdc", "-n"], f"{self.dir}/kdc.log", self.env)
        wait_for(lambda: connects(self.port), "the KDC")

    def stop(self) -> None:
        self.process.terminate()
        self.process.wait(60)

    def admin(self, *words: str) -> None:
        sh("kadmin.local", *words, env=self.env)

    def add(self, principal: str, *options: str) -> None:
        self.admin("addprinc", "-randkey", *options, principal)
        self.new_key(principal)

    def new_key(self, principal: str, keytab: str | None = None) -> None:
        """Replaces the key of a principal, and adds the new one to a keytab."""
        self.admin("ktadd", "-k", keytab or self.keytab(principal), principal)

    def keytab(self, principal: str) -> str:
        return f"{self.dir}/{principal.replace('/', '-')}.keytab"

    def kinit(self, principal: str, *options: str) -> None:
        sh("kinit", "-k", "-t", self.keytab(principal), *options, principal, env=self.env)
